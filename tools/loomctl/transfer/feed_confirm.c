/* This file implements the checks of the target, the confirmation and the dry run of copy, import
 * and restore (feed.h). */
#include <inttypes.h>

#include "tools/loomctl/cli/confirm.h"
#include "tools/loomctl/cli/print.h"
#include "tools/loomctl/transfer/feed.h"
#include "tools/loomctl/transfer/source_state.h"
#include "tools/loomctl/transfer/target.h"
#include "tools/loomctl/transfer/walk.h"

int feed_check_target(struct feed *feed, const struct ctl_args *args)
{
    int rc = target_check_sources(feed->link, feed->error);

    if (rc != 0) return rc;
    return source_state_find(feed->link, args, true, &feed->state_db, &feed->is_reserved,
                             feed->error);
}

int feed_check_database(const struct feed *feed, uint64_t db)
{
    if (!feed->is_reserved || db != feed->state_db) return 0;
    return error_set(feed->error, LOOM_E_STATE,
                     "there are keys for database %" PRIu64 ", which %s has reserved for the "
                     "pending writes and dead letters of sources. Store or discard these first. "
                     "See: loomctl help source",
                     db, feed->link->where);
}

/* count_target_keys() selects database 0, in which a feed begins. */
static int count_target_keys(struct feed *feed, uint64_t *ret)
{
    struct walk walk = {.from = feed->link, .error = feed->error};
    int rc = walk_count(&walk);

    *ret = walk.n_expected;
    return rc;
}

int feed_confirm(struct feed *feed, const struct ctl_args *args, enum feed_kind kind)
{
    struct confirmation confirmation = {0};
    struct text *effects = &confirmation.effects;
    const char *where = feed->link->where;
    bool asks = confirm_is_wanted(args);
    redisReply *libraries = NULL;
    uint64_t n_keys;

    if (args->dry_run || args->yes || (!asks && kind == FEED_MERGES)) return 0;
    int rc = count_target_keys(feed, &n_keys);

    if (rc == 0 && !asks && n_keys > 0)
        return error_set(
            feed->error, LOOM_E_INVALID,
            "cannot load keys into %s: it already has %" PRIu64
            " keys, and any that the source lacks would remain. Run FLUSHALL on it, or use --yes",
            where, n_keys);
    if (rc == 0 && asks)
        rc = walk_libraries(&(struct walk){.from = feed->link, .error = feed->error}, &libraries);
    if (rc != 0 || !asks) return rc;
    if (n_keys > 0)
        text_add(effects,
                 "%s has %" PRIu64 " keys. Each key that the source also has will be replaced, "
                 "and the other keys will remain. Use --dry-run to count them.\n",
                 where, n_keys);
    if (libraries != NULL)
        text_add(effects, "Function libraries of the same names will be replaced on %s.\n", where);
    if (kind == FEED_MIRRORS_USERS)
        text_add(effects, "ACL users of the same names will be replaced on %s.\n", where);
    freeReplyObject(libraries);
    confirmation.is_harmless = effects->used == 0;
    return confirm_effects(&confirmation, args, feed->error);
}

static void describe_feed_memory(struct feed *feed, struct text *effects, bool may_evict)
{
    uint64_t limit = 0;

    link_ask_info(feed->link, "memory", "maxmemory", &limit, &(struct error){0});
    text_add(effects, "The keys will need roughly %s.", print_bytes(feed->done_bytes).text);
    if (limit != 0)
        text_add(effects, " The node uses %s of %s. If the keys do not fit, %s.",
                 print_bytes(feed->start_bytes).text, print_bytes(limit).text,
                 may_evict ? "the target will evict keys" : "the command will fail");
    text_add(effects, "\n");
}

int feed_report_dry_run(struct feed *feed, const struct ctl_args *args, enum feed_kind kind)
{
    struct confirmation confirmation = {0};
    struct text *effects = &confirmation.effects;
    uint64_t n_keys;
    int rc = count_target_keys(feed, &n_keys);

    if (rc != 0) return rc;
    confirmation.needs_yes = kind != FEED_MERGES && n_keys > 0;
    text_add(effects,
             "%" PRIu64 " keys will be written to %s, and %" PRIu64 " records will be skipped.\n",
             feed->n_done, feed->link->where, feed->n_skipped);
    text_add(effects, "%" PRIu64 " of the target's %" PRIu64 " keys will be replaced",
             feed->n_replaced, n_keys);
    if (feed->replaced.used > 0)
        text_add(effects, "%s %s", feed->n_replaced > FEED_NAMED_MAX ? ", such as" : ":",
                 feed->replaced.at);
    text_add(effects, ".\n");
    if (feed->n_commands > 0)
        text_add(effects, "Then %" PRIu64 " commands will run, which may change any key.\n",
                 feed->n_commands);
    if (feed->keyless.used > 0)
        text_add(effects, "These will be added, or will replace those of the same names: %s.\n",
                 feed->keyless.at);
    describe_feed_memory(feed, effects, args->evict);
    effects->failed |= feed->replaced.failed || feed->keyless.failed;
    return confirm_effects(&confirmation, args, feed->error);
}
