/* metrics_durable.c - see metrics_durable.h. */
#include "modules/durable/metrics_durable.h"

#include <stdio.h>

#include "core/base/clock.h"
#include "core/base/mem.h"
#include "core/replica/replica.h"

#define BOUNDS 12
#define SERIES 16 /* beside those of groups */
#define LABEL_BYTES 16

static const uint64_t sync_bounds_ns[BOUNDS] = {50000,    100000,    250000,    500000,
                                                1000000,  2500000,   5000000,   10000000,
                                                25000000, 100000000, 250000000, 1000000000};
static const double sync_bounds_s[BOUNDS] = {5e-5, 1e-4, 2.5e-4, 5e-4, 1e-3,   2.5e-3,
                                             5e-3, 1e-2, 2.5e-2, 1e-1, 2.5e-1, 1};
static const uint64_t batch_bounds[BOUNDS] = {1, 2, 4, 8, 16, 32, 64, 128, 256, 512, 1024, 4096};
static const double batch_bounds_n[BOUNDS] = {1, 2, 4, 8, 16, 32, 64, 128, 256, 512, 1024, 4096};

struct metrics_durable {
    const struct server *server;
    char labels[REPLICA_GROUPS_MAX][LABEL_BYTES];
    struct histogram scratch;
    uint64_t sync_buckets[BOUNDS], batch_buckets[BOUNDS];
};

int metrics_durable_open(const struct server *server, struct metrics_durable **ret)
{
    struct metrics_durable *d;

    *ret = NULL;
    if (!server->config->server.persistence_enabled) return 0;
    d = mem_zalloc(MEM_METRIC, sizeof *d);
    if (d == NULL) return LOOM_E_NOMEM;
    d->server = server;
    for (uint32_t i = 0; i < REPLICA_GROUPS_MAX; i++)
        snprintf(d->labels[i], sizeof d->labels[i], "group=\"%u\"", i);
    *ret = d;
    return 0;
}

void metrics_durable_free(struct metrics_durable *d) { mem_free(MEM_METRIC, d); }

/* The folder may have been made with more groups than the configuration says. */
size_t metrics_durable_series(const struct metrics_durable *d)
{
    return d == NULL ? 0 : SERIES + 2 * (size_t)REPLICA_GROUPS_MAX;
}

static void put(struct metrics *m, enum metrics_id id, double value)
{
    metrics_push(m, id, "", value);
}

/* Series of one name stand together: two rounds. */
static void put_groups(struct metrics_durable *d, const struct replica_status *status,
                       struct metrics *m)
{
    struct replica_group_status group;

    if (status->phase != REPLICA_READY) return;
    for (uint32_t i = 0; i < status->n_groups && i < REPLICA_GROUPS_MAX; i++) {
        replica_group_status(d->server->replica, i, &group);
        metrics_push(m, METRICS_RAFT_TERM, d->labels[i], (double)group.term);
    }
    for (uint32_t i = 0; i < status->n_groups && i < REPLICA_GROUPS_MAX; i++) {
        replica_group_status(d->server->replica, i, &group);
        metrics_push(m, METRICS_RAFT_COMMIT_INDEX, d->labels[i], (double)group.commit);
    }
}

/* put_histogram - count and buckets of the same look: no bucket may hold more than the whole. */
static void put_histogram(struct metrics_durable *d, struct metrics *m, enum metrics_id id,
                          const struct histogram *from, double unit, const uint64_t *edges,
                          const double *bounds, uint64_t *buckets)
{
    struct loom_metric *metric;

    d->scratch = (struct histogram){0};
    histogram_merge(&d->scratch, from);
    metric = metrics_push(m, id, "", (double)d->scratch.sum * unit);
    if (metric == NULL) return;
    for (int i = 0; i < BOUNDS; i++) buckets[i] = histogram_up_to(&d->scratch, edges[i]);
    metric->count = histogram_up_to(&d->scratch, UINT64_MAX);
    metric->bounds = bounds;
    metric->buckets = buckets;
    metric->n_buckets = BOUNDS;
}

static void put_log(struct metrics_durable *d, const struct replica_status *status,
                    struct metrics *m)
{
    const struct log_stats *log = replica_log_stats(d->server->replica);

    if (log == NULL) return;
    put(m, METRICS_WAL_BYTES, (double)METRIC_READ(log->bytes));
    put_histogram(d, m, METRICS_WAL_FSYNC, &log->sync_ns, 1e-9, sync_bounds_ns, sync_bounds_s,
                  d->sync_buckets);
    put_histogram(d, m, METRICS_WAL_BATCH, &log->batch_frames, 1, batch_bounds, batch_bounds_n,
                  d->batch_buckets);
    put(m, METRICS_WAL_DISK_BYTES, (double)METRIC_READ(log->disk_bytes));
    put(m, METRICS_WAL_ACCEPTS, status->accepts_writes);
}

/* Of the last one where it says so; there may be none yet. */
static void put_snapshots(const struct replica_status *status, struct metrics *m)
{
    uint64_t now_ms = clock_unix_ms(), at_ms = status->snapshot_last_ms;

    if (at_ms != 0) {
        put(m, METRICS_SNAPSHOT_DURATION, (double)status->snapshot_last_took_ms * 1e-3);
        put(m, METRICS_SNAPSHOT_AGE, now_ms > at_ms ? (double)(now_ms - at_ms) * 1e-3 : 0);
        put(m, METRICS_SNAPSHOT_BYTES, (double)status->snapshot_last_bytes);
    }
    put(m, METRICS_SNAPSHOTS, (double)status->snapshots);
    put(m, METRICS_SNAPSHOT_FAILURES, (double)status->snapshot_failures);
}

void metrics_durable_put(struct metrics_durable *d, struct metrics *m)
{
    struct replica_status status;

    if (d == NULL || d->server->replica == NULL) return;
    replica_status(d->server->replica, &status);
    put_groups(d, &status, m);
    put_log(d, &status, m);
    put_snapshots(&status, m);
    put(m, METRICS_RECOVERY_PROGRESS,
        status.phase == REPLICA_READY ? 1 : (double)status.percent * 1e-2);
    if (status.phase == REPLICA_READY) put(m, METRICS_RECOVERY, (double)status.recovery_ms * 1e-3);
}
