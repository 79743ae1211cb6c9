/* This file implements LOOM.RESTORING, and ends the phases of a restore (core/store/restore.h). */
#include "core/base/log.h"
#include "core/command/call.h"
#include "core/store/restore.h"
#include "plugins/internal/common/command_properties.h"
#include "plugins/internal/keyspace/keyspace.h"

/* Eviction resumes this long after the last BEGIN, because the client may have been killed. */
#define LEASE_MS 30000u
#define SETTLE_MS 1000u  /* A member may still be applying restored keys for this long. */
#define GROWTH_PARTS 256 /* The size changes by less than 1/256 without any write. */

static void run_restoring(struct call *call)
{
    static const char *const words[] = {
        [RESTORE_OFF] = "off", [RESTORE_LOADING] = "begin", [RESTORE_LOADED] = "end"};

    for (enum restore_phase phase = RESTORE_OFF; phase <= RESTORE_LOADED; phase++) {
        if (!slice_is(call->argv[1], words[phase])) continue;
        store_set_restore(call->store, phase, call->now_ms);
        reply_ok(call->reply);
        return;
    }
    call_syntax_error(call);
}

/* ends_grace() returns true if an amount is over its limit for another reason than the restore. */
static bool ends_grace(struct restored_amount *was, int64_t used, int64_t max, bool is_settled)
{
    bool is_lowered = was->max == 0 || max < was->max;
    bool has_grown = is_settled && used > was->used + was->used / GROWTH_PARTS;

    if (!is_settled || used < was->used) was->used = used;
    was->max = max;
    return max != 0 && used > max && (is_lowered || has_grown);
}

void restoring_tick(struct restoring *r, struct store *store, uint64_t every_ms)
{
    uint64_t stamp = store_restore_stamp(store);

    r->age_ms = stamp == r->stamp ? r->age_ms + every_ms : 0;
    r->stamp = stamp;
    if (RESTORE_PHASE(stamp) == RESTORE_LOADING && r->age_ms >= LEASE_MS) {
        LOG_WARN("keyspace", "restore abandoned: no LOOM.RESTORING for %u s, so eviction resumes",
                 LEASE_MS / 1000);
        store_set_restore(store, RESTORE_LOADED, 0);
    }
    if (RESTORE_PHASE(stamp) != RESTORE_LOADED) return;
    int64_t cluster_items = LOAD_RELAXED(store_extensions(store)->cluster_items);

    if (r->age_ms < SETTLE_MS) r->cluster_items = cluster_items;
    /* A member also grows when it catches up or receives a group, but the cluster does not. A node
     * that has only heard of the restore may not have known the size of the cluster. */
    bool is_settled = r->age_ms >= SETTLE_MS &&
                      LOAD_RELAXED(store_extensions(store)->has_set_restore) &&
                      (cluster_items == 0 || cluster_items > r->cluster_items);
    bool ends = false;

    POOLS_EACH (i, store_pools(store)) {
        const struct pool *pool = store_pool_at(store, i);
        struct pool_usage used = pool_usage(pool, 0, store_n_partitions(store));
        /* The memory in use does not show how full a storage tier is, so any new keys count. */
        bool has_tier = i == POOL_SHARED && store_has_tier(store);

        ends |= ends_grace(&r->bytes[i], used.bytes, has_tier ? 0 : LOAD_RELAXED(pool->max_bytes),
                           is_settled);
        ends |= ends_grace(&r->items[i], used.items, has_tier ? 1 : LOAD_RELAXED(pool->max_items),
                           is_settled);
    }
    if (ends && r->age_ms > 0) store_merge_restore(store, (stamp / 4 + 1) * 4 + RESTORE_OFF);
}

/* The command counts as a write, so that it runs at the leader of every group. */
const struct command keyspace_restoring_commands[] = {
    CMD_DEF(
        "loom.restoring", run_restoring, 2,
        COMMAND_WRITE | COMMAND_ADMIN | COMMAND_ALL_KEYS | COMMAND_NO_MULTI | COMMAND_NO_SCRIPT,
        "server", "1.0.0", "BEGIN | END | OFF",
        "Suspends eviction for 30 seconds, resumes it, or ends the protection of restored keys.",
        .shape = SHAPE_ALL_DBS, .acl.redis_commands = "config|set", CMD_SPLIT(ALL_GROUPS, OK)),
    {.name = NULL},
};
