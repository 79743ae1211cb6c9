/* This file implements `loomctl cluster restart-lost`, which restarts without keys the Raft groups
 * whose replicas are all lost (plugins/internal/cluster/membership/lost_groups.c). */
#include "tools/loomctl/commands.h"

#include <stdio.h>
#include <unistd.h>

#include "tools/loomctl/cli/confirm.h"
#include "tools/loomctl/cli/interrupt.h"
#include "tools/loomctl/cli/print.h"
#include "tools/loomctl/cluster/cluster_confirm.h"
#include "tools/loomctl/transfer/feed.h"
#include "tools/loomctl/transfer/walk.h"

#define RETRY_PAUSE_MS 250
#define ATTEMPTS_MAX 480 /* Two minutes. A node first waits for ten election timeouts. */

/* ask_restart() returns the restarted groups, or the name of the node that must restart them.
 * `how` is UNSAFE or CHECK. */
static int ask_restart(struct link *link, const char *how, redisReply **ret, struct error *error)
{
    for (unsigned attempt = 1;; attempt++) {
        int rc = link_ask(link, WORDS("LOOM.CLUSTER", "RESTART-LOST", how), ret, error);

        if (!(link->refusal & REFUSAL_TRYAGAIN) || attempt == ATTEMPTS_MAX) return rc;
        if (attempt % 20 == 1) fprintf(stderr, "waiting: %s\n", error->text);
        if ((rc = interrupt_check(error)) != 0) return rc;
        usleep(RETRY_PAUSE_MS * 1000);
    }
}

static int confirm_restart(struct link *link, const struct ctl_args *args, struct error *error)
{
    redisReply *groups = NULL;

    if (!args->unsafe && !args->dry_run)
        return error_set(error, LOOM_E_CONFIG,
                         "cluster restart-lost requires --unsafe: it permanently gives up the keys "
                         "of the groups that no reachable node holds");
    if (!confirm_is_wanted(args))
        return confirm_effects(&(struct confirmation){.needs_yes = true}, args, error);
    int rc = ask_restart(link, "CHECK", &groups, error);

    if (rc == 0) rc = cluster_confirm_restart(link, args, groups, error);
    freeReplyObject(groups);
    return rc;
}

static int open_named(struct link *link, const struct ctl_args *args, struct loom_slice name,
                      struct link *ret, struct error *error)
{
    const redisReply *host = NULL, *port = NULL;
    redisReply *members = NULL;
    int rc = link_ask(link, WORDS("LOOM.CLUSTER", "MEMBERS"), &members, error);

    for (size_t i = 0; rc == 0 && i < members->elements; i++) {
        if (!slice_equal(link_text(members->element[i], "name"), name)) continue;
        host = link_field(members->element[i], "host", REDIS_REPLY_STRING);
        port = link_field(members->element[i], "port", REDIS_REPLY_INTEGER);
    }
    if (rc == 0 && host != NULL && port != NULL)
        rc = link_open(ret, host->str, (uint16_t)port->integer, args->password, error);
    else if (rc == 0) rc = link_unexpected(link, "LOOM.CLUSTER MEMBERS", error);
    freeReplyObject(members);
    return rc == 0 ? 0 : error_wrap(error, "node '%s' must run this command", PLAIN(128, name));
}

static int wait_for_leaders(struct link *link, struct error *error)
{
    for (unsigned attempt = 0; attempt < ATTEMPTS_MAX; attempt++) {
        redisReply *status = NULL;
        int rc = link_ask(link, WORDS("LOOM.CLUSTER", "STATUS"), &status, error);

        if (rc != 0) return rc;
        const redisReply *quorum = link_field(status, "quorum", REDIS_REPLY_INTEGER);
        bool is_led = quorum != NULL && quorum->integer != 0;

        freeReplyObject(status);
        if (is_led) return 0;
        if ((rc = interrupt_check(error)) != 0) return rc;
        usleep(RETRY_PAUSE_MS * 1000);
    }
    return error_set(error, LOOM_E_TIMEOUT,
                     "some groups still have no leader. Check loomctl cluster status, and repeat "
                     "this command");
}

/* copy_libraries() gives the restarted groups the function libraries of group 0. */
static int copy_libraries(struct link *link, struct error *error)
{
    struct feed feed = {.link = link, .error = error};
    redisReply *libraries = NULL;
    int rc = walk_libraries(&(struct walk){.from = link, .error = error}, &libraries);

    if (libraries != NULL) rc = feed_libraries(&feed, bulk_of(libraries), "function libraries");
    freeReplyObject(libraries);
    feed_close(&feed);
    if (rc == 0) return 0;
    return error_wrap(error, "the groups were restarted, but load the function libraries again");
}

static void print_restarted(const redisReply *groups, bool json)
{
    if (json) {
        json_t *list = json_array();

        for (size_t i = 0; i < groups->elements; i++)
            json_push(&list, json_integer(groups->element[i]->integer));
        print_json(JSON_OF({"groups", list}));
    } else {
        fputs("OK. These groups were restarted without keys: ", stdout);
        for (size_t i = 0; i < groups->elements; i++)
            printf("%s%lld", i > 0 ? "," : "", groups->element[i]->integer);
        putchar('\n');
    }
    if (groups->elements > 0 && groups->element[0]->integer == 0)
        fputs("Group 0 was lost. Load the function libraries and repeat the ACL commands.\n",
              stderr);
}

int cluster_run_restart_lost(struct link *link, const struct ctl_args *args, struct error *error)
{
    struct link oldest = {.tls = args->tls, .user = args->user};
    redisReply *reply = NULL;
    int rc = confirm_restart(link, args, error);

    interrupt_watch();
    if (rc == 0) rc = ask_restart(link, "UNSAFE", &reply, error);
    if (rc == 0 && reply->type == REDIS_REPLY_STRING) {
        rc = open_named(link, args, bulk_of(reply), &oldest, error);
        freeReplyObject(reply);
        reply = NULL;
        if (rc == 0) rc = ask_restart(&oldest, "UNSAFE", &reply, error);
        link_close(&oldest);
    }
    if (rc == 0 && reply->type != REDIS_REPLY_ARRAY)
        rc = link_unexpected(link, "LOOM.CLUSTER RESTART-LOST", error);
    if (rc == 0) rc = wait_for_leaders(link, error);
    if (rc == 0) print_restarted(reply, args->json);
    if (rc == 0) rc = copy_libraries(link, error);
    freeReplyObject(reply);
    return rc;
}
