/* This file has the health checks of the disk and of snapshots. A full or stalled disk changes the
 * status of the health probes, so statistics.c reports it. */
#include <inttypes.h>

#include "plugins/internal/wal/wal_plugin.h"

#define SYNC_SLOW_NS 100000000ull
#define SNAPSHOT_STALL_MS 10000u
/* Progress is known only in percent, and a snapshot writes at least this fast. */
#define SNAPSHOT_BYTES_PER_MS 5000u

static void check_sync_time(struct diagnosis *d)
{
    const struct wal_node *wal_node = d->server->wal_node;
    const struct wal_stats *wal = wal_node != NULL ? wal_node_log_stats(wal_node) : NULL;
    struct histogram ns = {0};

    if (wal == NULL) return;
    histogram_merge(&ns, &wal->sync_ns);
    uint64_t n = histogram_up_to(&ns, UINT64_MAX), n_fast = histogram_up_to(&ns, SYNC_SLOW_NS);
    struct trend all = d->trend(d, n, "all");
    struct trend slow = d->trend(d, n - n_fast, "slow");

    if (slow.n_seconds >= 3 && slow.growth * 20 >= all.growth)
        d->report(d, FINDING_WARN, NULL,
                  "disk slow: %" PRIu64 " of the %" PRIu64
                  " syncs of the WAL in the last %u s took over %llu ms. Check the disk of "
                  "persistence.dir and its other users",
                  slow.growth, all.growth, TREND_SECONDS, SYNC_SLOW_NS / 1000000);
}

static void check_snapshots(struct diagnosis *d)
{
    struct wal_node_status s;

    if (d->server->wal_node == NULL) return;
    wal_node_status(d->server->wal_node, &s);
    if (s.snapshot_failures > 0 && !s.snapshot_last_ok)
        d->report(d, FINDING_BAD, NULL,
                  "snapshot failed: the WAL grows until a snapshot succeeds. See the log for the "
                  "cause, and then run BGREWRITEAOF");
    if (!s.snapshot_running || s.snapshot_awaits_dump) return;
    uint64_t progress = (s.snapshots + s.snapshot_failures) * 100 + s.snapshot_percent;
    uint64_t bytes = store_used_bytes(d->server->store);
    uint64_t ms = d->trend(d, progress, "percent").unchanged_ms;

    if (s.snapshot_last_bytes > bytes) bytes = s.snapshot_last_bytes;
    if (ms >= SNAPSHOT_STALL_MS + bytes / 100 / SNAPSHOT_BYTES_PER_MS)
        d->report(d, FINDING_BAD, NULL,
                  "snapshot stalled: it has stood at %u %% for %" PRIu64
                  " s. Check the disk of persistence.dir, and the log",
                  s.snapshot_percent, ms / 1000);
}

const struct doctor_check wal_checks[] = {
    {"disk_slow", .run = check_sync_time},
    {"snapshot_failing", .run = check_snapshots},
    {0},
};
