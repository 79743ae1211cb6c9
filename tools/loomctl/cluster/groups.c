/* This file implements `loomctl cluster groups N`, which splits the Raft groups of a running
 * cluster. The cluster does the work, so the command can be interrupted and repeated. */
#include <inttypes.h>
#include <stdio.h>
#include <time.h>

#include "tools/loomctl/cli/confirm.h"
#include "tools/loomctl/cli/interrupt.h"
#include "tools/loomctl/cli/print.h"
#include "tools/loomctl/cli/progress_bar.h"
#include "tools/loomctl/commands.h"

#define DATABASES 16u
#define POLL_MS 100
/* The command stops waiting after this many polls without progress. The cluster goes on. */
#define STALLED_POLLS 3000

/* ---- requests across slots ------------------------------------------------------------------- */

struct cross_slot_report {
    struct database_use { /* The sums over all nodes, and the most recent request. */
        uint64_t n, n_divisible, last_age_s;
        char last_command[64];
    } dbs[DATABASES];
    uint64_t n;            /* The sum over all databases. */
    uint64_t n_detections; /* The handshakes of clients that act on the mode in INFO. */
    size_t n_silent;       /* The number of nodes that gave no counts. */
};

static uint64_t count_in(struct loom_slice line, const char *name)
{
    uint64_t n;

    return bytes_to_u64(link_value_in(line, name, '=', ','), &n) ? n : 0;
}

static void add_node_counts(struct cross_slot_report *report, struct loom_slice info)
{
    report->n_detections += count_in(link_info_field(info, "mode_detection"), "requests");
    for (unsigned db = 0; db < DATABASES; db++) {
        struct database_use *use = &report->dbs[db];
        char name[16];

        snprintf(name, sizeof name, "db%u", db);
        struct loom_slice line = link_info_field(info, name);
        uint64_t n = count_in(line, "requests"), age_s = count_in(line, "last_age_s");

        if (n == 0) continue;
        if (use->n == 0 || age_s < use->last_age_s) {
            use->last_age_s = age_s;
            print_plain(use->last_command, sizeof use->last_command,
                        link_value_in(line, "last_command", '=', ','));
        }
        use->n += n;
        use->n_divisible += count_in(line, "divisible");
        report->n += n;
    }
}

static int ask_cross_slot(struct link *link, struct cross_slot_report *ret, struct error *error)
{
    redisReply *list = NULL;
    int rc =
        link_ask_for(link, REDIS_REPLY_ARRAY, WORDS("LOOM.CLUSTER", "CROSSSLOT"), &list, error);

    *ret = (struct cross_slot_report){0};
    for (size_t i = 0; rc == 0 && i < list->elements; i++) {
        const redisReply *node = list->element[i];
        struct loom_slice failure = link_text(node, "failure");

        if (failure.len > 0)
            fprintf(stderr, "Node '%s' did not report the requests of its clients (%s).\n",
                    PLAIN(128, link_text(node, "name")), PLAIN(32, failure));
        ret->n_silent += failure.len > 0;
        add_node_counts(ret, link_text(node, "info"));
    }
    freeReplyObject(list);
    return rc;
}

static void print_cross_slot(const struct cross_slot_report *report)
{
    fputs("Since the nodes started, applications have sent atomic requests with keys in several "
          "slots.\nAfter the split, most such requests fail with -CROSSSLOT.\n",
          stderr);
    for (unsigned db = 0; db < DATABASES; db++) {
        const struct database_use *use = &report->dbs[db];

        if (use->n == 0) continue;
        fprintf(stderr, "  Database %u: %" PRIu64 ", most recently %s, %" PRIu64 " s ago.\n", db,
                use->n, use->last_command, use->last_age_s);
        if (use->n_divisible >= use->n)
            fputs("    They would work with cluster.exec_by_group = true.\n", stderr);
        else if (strcmp(use->last_command, "swapdb") == 0)
            fputs("    No setting makes SWAPDB work with several groups.\n", stderr);
        else
            fprintf(stderr, "    They would work with sharded = false in section [database.%u].\n",
                    db);
    }
}

/* confirm_split() reports the requests that the split would break. A script needs --yes if there
 * are any, or if a node's counts are unknown. */
static int confirm_split(struct link *link, const struct ctl_args *args, uint64_t n_before,
                         uint64_t n, struct error *error)
{
    struct confirmation confirmation = {.word = "split", .is_harmless = n == n_before};
    struct cross_slot_report report;

    if (n == n_before) {
        text_add(&confirmation.effects, "The number of groups will stay %" PRIu64 ".\n", n);
        return confirm_effects(&confirmation, args, error);
    }
    int rc = ask_cross_slot(link, &report, error);

    if (rc != 0) return rc;
    confirmation.needs_yes = report.n > 0 || report.n_detections > 0 || report.n_silent > 0;
    if (report.n_detections > 0)
        fputs("A client that detects the kind of server, such as StackExchange.Redis, is in use.\n"
              "After the split, it refuses databases other than 0, and keys in several slots.\n"
              "    It would keep working with cluster.client_view = standalone on every node.\n",
              stderr);
    if (report.n > 0) print_cross_slot(&report);
    else if (!confirmation.needs_yes)
        fputs("Since the nodes started, no application has sent a request that a split would "
              "break.\n",
              stderr);
    text_add(&confirmation.effects,
             "The number of groups will change from %" PRIu64 " to %" PRIu64
             ". Groups are never merged.\n"
             "Requests with keys in several slots, which will mostly fail: %" PRIu64 " so far.\n",
             n_before, n, report.n);
    return confirm_effects(&confirmation, args, error);
}

/* ---- the split ------------------------------------------------------------------------------- */

struct group_counts {
    size_t n, n_led;   /* The data groups that the node knows, and how many have a leader. */
    uint64_t n_wished; /* The number of groups that the membership table asks for. */
};

static int ask_group_counts(struct link *link, struct group_counts *ret, struct error *error)
{
    redisReply *status = NULL;
    int rc = link_ask_for(link, REDIS_REPLY_ARRAY, WORDS("LOOM.CLUSTER", "STATUS"), &status, error);
    const redisReply *groups = rc == 0 ? link_field(status, "groups", REDIS_REPLY_ARRAY) : NULL;
    const redisReply *wished =
        rc == 0 ? link_field(status, "groups_wished", REDIS_REPLY_INTEGER) : NULL;

    *ret = (struct group_counts){0};
    if (groups != NULL && wished != NULL) {
        ret->n = groups->elements;
        ret->n_wished = (uint64_t)wished->integer;
        for (size_t i = 0; i < groups->elements; i++)
            ret->n_led += link_text(groups->element[i], "leader").len > 0;
    } else if (rc == 0) {
        rc = link_unexpected(link, "LOOM.CLUSTER STATUS", error);
    }
    freeReplyObject(status);
    return rc;
}

/* await_split() shows the progress until the cluster has `n` groups, each with a leader. */
static int await_split(struct link *link, const char *n_text, uint64_t n, struct error *error)
{
    struct group_counts now, before = {0};
    struct progress_bar progress;
    unsigned n_idle_polls = 0;
    char line[96];
    int rc;

    progress_bar_begin(&progress, "splitting");
    while ((rc = ask_group_counts(link, &now, error)) == 0 && (now.n < n || now.n_led < now.n)) {
        n_idle_polls = now.n > before.n ? 0 : n_idle_polls + 1;
        before = now;
        if (interrupt_is_noted() || n_idle_polls >= STALLED_POLLS) {
            rc = error_set(error, LOOM_E_CANCELLED,
                           "stopped waiting at %zu of %s groups. The split continues in the "
                           "background. Follow it with: loomctl cluster status",
                           now.n, n_text);
            break;
        }
        snprintf(line, sizeof line, "splitting: %zu of %s groups exist, and %zu have a leader",
                 now.n, n_text, now.n_led);
        progress_bar_show_line(&progress, line);
        nanosleep(&(struct timespec){.tv_nsec = POLL_MS * 1000000L}, NULL);
    }
    progress_bar_clear(&progress);
    return rc;
}

int cluster_run_groups(struct link *link, const struct ctl_args *args, struct error *error)
{
    const char *n_text = args->words[0];
    struct group_counts now;
    char done[200];
    uint64_t n;

    if (!bytes_to_u64(slice_of(n_text, strlen(n_text)), &n))
        return error_set(error, LOOM_E_CONFIG,
                         "invalid number of groups '%s': expected a power of two, such as 16",
                         n_text);
    int rc = ask_group_counts(link, &now, error);

    /* The operator is not asked to confirm a request that is invalid, or has been made before. */
    if (rc == 0) rc = link_run(link, WORDS("LOOM.CLUSTER", "GROUPS", n_text, "CHECK"), error);
    if (rc == 0) rc = confirm_split(link, args, now.n_wished, n, error);
    if (rc == 0) rc = cluster_request_change(link, "GROUPS", n_text, error);
    if (rc != 0) return rc;
    interrupt_watch();
    rc = await_split(link, n_text, n, error);
    if (rc != 0) return rc;
    if (n == 1) return print_done(args->json, "OK. The cluster already has 1 group.");
    snprintf(done, sizeof done,
             "OK. The cluster has %s groups. They move to their nodes in the background. Follow "
             "that with: loomctl cluster status",
             n_text);
    return print_done(args->json, done);
}
