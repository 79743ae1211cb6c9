/* This file implements `loomctl copy`, which copies all keys to another node or cluster with SCAN,
 * DUMP, PTTL and RESTORE. Because it uses only client commands, the source and target may differ in
 * any setting, including their number of Raft groups.
 *
 * The copy is not a snapshot, so it may miss concurrent writes to the source. It replaces keys of
 * the same name, so a failed copy can be run again. */
#include "tools/loomctl/commands.h"

#include <inttypes.h>
#include <stdlib.h>

#include "tools/loomctl/cli/interrupt.h"
#include "tools/loomctl/cli/print.h"
#include "tools/loomctl/transfer/evictions.h"
#include "tools/loomctl/transfer/feed.h"
#include "tools/loomctl/transfer/walk.h"

struct copy {
    struct walk walk;
    struct link to;
    struct ctl_args to_args; /* Only the credentials for the target are set. */
    struct feed feed;
    uint64_t bytes;
};

static int copy_key(void *arg, const struct walk_key *key)
{
    struct copy *c = arg;
    char origin[FEED_ORIGIN_BYTES];

    snprintf(origin, sizeof origin, "database %u, key \"%s\"", key->db, PLAIN(80, key->name));
    c->bytes += key->name.len + key->payload.len;
    return feed_restore(&c->feed, &(struct feed_key){key->db, key->name, key->payload,
                                                     key->expiry_ms, false, origin});
}

static int copy_all(struct copy *c, const struct ctl_args *args)
{
    struct error *error = c->walk.error;
    redisReply *libraries = NULL;
    int rc = link_prepare_bulk(c->walk.from, error);

    if (rc == 0) rc = link_prepare_bulk(&c->to, error);
    if (rc == 0) rc = walk_count(&c->walk);
    c->feed = (struct feed){.link = &c->to, .error = error};
    if (rc == 0) rc = feed_check_target(&c->feed, &c->to_args);
    if (rc == 0) rc = walk_skip_sources(&c->walk, args);
    for (unsigned db = 0; rc == 0 && db < WALK_DATABASES; db++)
        if (c->walk.n_keys[db] > 0) rc = feed_check_database(&c->feed, db);
    if (rc == 0) rc = feed_confirm(&c->feed, args, FEED_MERGES);
    if (rc != 0) return rc;
    interrupt_watch();
    rc = feed_begin(&c->feed, args);
    if (rc == 0) rc = walk_libraries(&c->walk, &libraries);
    if (libraries != NULL) rc = feed_libraries(&c->feed, bulk_of(libraries), "function libraries");
    freeReplyObject(libraries);
    if (rc == 0) rc = walk_run(&c->walk, "copying");
    if (rc == 0) rc = feed_check(&c->feed);
    if (rc == 0 && args->dry_run) rc = feed_report_dry_run(&c->feed, args, FEED_MERGES);
    feed_close(&c->feed);
    if (rc >= 0) return rc;
    return error_wrap(error, "copy failed after %" PRIu64 " of %" PRIu64 " keys", c->feed.n_done,
                      c->walk.n_expected);
}

int copy_run(struct link *link, const struct ctl_args *args, struct error *error)
{
    const char *password = getenv("LOOMCTL_TARGET_PASSWORD");
    struct copy c = {.walk = {.from = link, .visit = copy_key, .arg = &c, .error = error}};
    int rc;

    c.to.user = getenv("LOOMCTL_TARGET_USER");
    if (c.to.user == NULL && password == NULL) c.to.user = args->user;
    if (password == NULL) password = args->password;
    c.to.tls = args->tls;
    c.to.tls.sni = NULL;
    link_tls_from_environment(&c.to.tls, "LOOMCTL_TARGET");
    c.to_args = (struct ctl_args){.user = c.to.user, .password = password, .tls = c.to.tls};
    if (link_open(&c.to, args->other.host, args->other.port, password, error) != 0)
        /* A refused password must not give the exit code for invalid usage. */
        return error->code = LOOM_E_IO;
    rc = copy_all(&c, args);
    link_close(&c.to);
    if (rc != 0) return rc;
    if (args->json)
        print_json(evictions_json(&c.feed.evictions, JSON_OF({"keys", json_of_u64(c.feed.n_done)},
                                                             {"bytes", json_of_u64(c.bytes)})));
    else
        printf("%" PRIu64 " keys, %s, copied to %s%s\n", c.feed.n_done, print_bytes(c.bytes).text,
               c.to.where, evictions_suffix(&c.feed.evictions).text);
    return 0;
}
