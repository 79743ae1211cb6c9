/* This file computes the limits on the size of the WAL (bound.h). */
#include "plugins/internal/wal/snapshot/bound.h"

#include "core/base/log.h"
#include "plugins/internal/wal/state/delivery.h"

#define INTERVAL_MIN_BYTES (1ull << 20)
/* The WAL's files can take this many intervals, if the writes in flight are included. */
#define PEAK_INTERVALS (BOUND_INTERVALS + 1)
/* The first and the last segment are partly unused, the next one is preallocated, and a snapshot
 * leaves space for one more. */
#define EXTRA_SEGMENTS 4u

static uint64_t smaller(uint64_t a, uint64_t b) { return a < b ? a : b; }
static uint64_t larger(uint64_t a, uint64_t b) { return a > b ? a : b; }
static uint64_t minus(uint64_t a, uint64_t b) { return a > b ? a - b : 0; }

void bound_resize(struct wal_node *w, uint64_t snapshot_bytes)
{
    const struct wal_node_settings *s = &w->settings;

    if (s->snapshot_wal_bytes == 0) return;
    uint64_t space = minus(wal_space_bytes(w->log),
                           snapshot_bytes + s->reserve_bytes + EXTRA_SEGMENTS * s->segment_bytes);
    /* Half of the space is left for a copy of the directory, unless the snapshots would then write
     * more than the WAL. */
    uint64_t fits =
        larger(space / (2 * PEAK_INTERVALS), smaller(snapshot_bytes, space / PEAK_INTERVALS));
    uint64_t interval = smaller(larger(s->snapshot_wal_bytes, snapshot_bytes), fits);

    /* On a disk that is too small, more snapshots than this would only keep the node busy. */
    interval = larger(interval, larger(INTERVAL_MIN_BYTES, snapshot_bytes / 8));
    STORE_RELAXED(w->limits.interval_bytes, interval);
    wal_set_retention(w->log, BOUND_INTERVALS * interval, minus(space, PEAK_INTERVALS * interval));
}

void bound_wake_writers(struct wal_node *w)
{
    uint32_t n = __atomic_load_n(&w->n_queues, __ATOMIC_ACQUIRE);

    for (uint32_t i = 0; i < n; i++) submit_queue_wake(w->queues[i]);
}

/* first_counted() returns the position from which the WAL counts towards the bound. Entries that
 * are kept for other members count for at most one interval, because a snapshot may be unable to
 * release them. */
static uint64_t first_counted(const struct bound *bound, const struct wal_node *w,
                              uint64_t interval)
{
    return smaller(bound->older, larger(wal_released(w->log), minus(bound->older, interval)));
}

/* is_stuck() returns true if writes have been waiting at the same limit for too long. */
static bool is_stuck(struct bound *bound, const struct wal_node *w, uint64_t limit, uint64_t now_ms)
{
    if (wal_position(w->log) <= limit) limit = 0;
    if (limit != bound->waiting_at) bound->waiting_since_ms = now_ms;
    bound->waiting_at = limit;
    if (limit == 0 || now_ms < bound->waiting_since_ms + BOUND_STUCK_MS) return false;
    if (LOAD_RELAXED(w->limits.writes_until) != UINT64_MAX)
        LOG_WARN("wal",
                 "snapshot makes no progress: writes have waited %u ms for it and now continue, so "
                 "the WAL grows beyond its bound. Check the disk of %s",
                 BOUND_STUCK_MS, w->dir);
    return true;
}

void bound_publish(struct bound *bound, struct wal_node *w, enum bound_mode mode, uint64_t now_ms)
{
    uint64_t interval = LOAD_RELAXED(w->limits.interval_bytes);
    uint64_t limit = first_counted(bound, w, interval) + BOUND_INTERVALS * interval;
    uint64_t due = smaller(bound->newest + interval, limit - interval), writes = limit;
    uint64_t hurry = limit - interval, entries;
    bool waited = wal_node_writes_wait(w);

    if (mode == BOUND_SNAPSHOT) {
        limit = larger(limit, bound->running + interval / 4);
        writes = limit - smaller(interval, limit - bound->running) / 100 * (100 - bound->percent);
    }
    entries = limit + interval / 2;
    if (mode == BOUND_OFF || interval == 0) due = hurry = writes = entries = UINT64_MAX;
    if (is_stuck(bound, w, writes, now_ms)) writes = entries = UINT64_MAX;
    STORE_RELAXED(w->limits.snapshot_at, mode == BOUND_IDLE ? due : UINT64_MAX);
    STORE_RELAXED(w->limits.hurry_at, hurry);
    STORE_RELAXED(w->limits.writes_until, writes);
    STORE_RELAXED(w->limits.entries_until, entries);
    if (!waited) return;
    METRIC_ADD(w->limits.n_waits, 1);
    if (!wal_node_writes_wait(w)) bound_wake_writers(w);
}
