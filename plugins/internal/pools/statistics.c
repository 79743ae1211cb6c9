/* This file reports the INFO fields and the metrics of each pool. */
#include <inttypes.h>

#include "plugins/internal/pools/pools.h"

/* report_pool() reports a pool, or only describes the metrics if pool is NULL. */
static void report_pool(struct statistics_reader *f, const struct pool *pool)
{
    struct pool_usage usage = {0};
    int64_t max_bytes = 0;
    char db[16] = "shared", policy[POOL_POLICY_BYTES] = "";

    if (pool != NULL) {
        usage = pool_usage(pool, 0, store_n_partitions(pool->store));
        max_bytes = LOAD_RELAXED(pool->max_bytes);
        pool_policy(pool, policy);
        if (pool->index != POOL_SHARED) snprintf(db, sizeof db, "%u", pool->index - 1);
    }
    statistics_line(f,
                    "database_%s:used_bytes=%" PRId64 ",max_bytes=%" PRId64
                    ",policy=%s,keys=%" PRId64 ",evicted_keys=%" PRIu64 ",rejected_writes=%" PRIu64,
                    db, usage.bytes, max_bytes, policy, usage.items, usage.evictions, usage.oom);
    STATISTIC(
        f, NULL, 1, LABELS("db,policy", db, policy),
        GAUGE("loomcache_database_info",
              "Always 1. The labels name a database with its own limit and its eviction policy. "
              "In these metrics, the db shared stands for all databases without one."));
    STATISTIC(f, NULL, usage.bytes, LABELS("db", db),
              GAUGE("loomcache_database_used_bytes",
                    "Memory that counts toward the limit of a database."));
    STATISTIC(
        f, NULL, max_bytes, LABELS("db", db),
        GAUGE("loomcache_database_max_bytes", "The memory limit of a database. 0 means no limit."));
    STATISTIC(f, NULL, usage.items, LABELS("db", db),
              GAUGE("loomcache_database_items",
                    "Number of keys that count toward the limit of a database."));
    STATISTIC(
        f, NULL, usage.evictions, LABELS("db", db),
        COUNTER("loomcache_database_evictions_total", "Keys that were evicted from a database."));
    STATISTIC(f, NULL, usage.oom, LABELS("db", db),
              COUNTER("loomcache_database_rejected_writes_total",
                      "Writes that were refused because of the limit of a database."));
}

void pools_statistics(struct statistics_reader *f)
{
    const struct store *store = f->server->store;

    if (store == NULL) {
        if (f->describing) report_pool(f, NULL);
        return;
    }
    uint32_t pools = store_pools(store);

    /* On a node without such sections, the fields of INFO would only repeat other fields. */
    if (f->info != NULL && pools == 1u << POOL_SHARED) return;
    STATISTIC(f, "node_max_memory", store_max_memory(store));
    POOLS_EACH (i, pools) report_pool(f, store_pool_at(store, i));
}
