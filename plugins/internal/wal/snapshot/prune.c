/* This file deletes old snapshots and releases old WAL segments (prune.h). */
#include "plugins/internal/wal/snapshot/prune.h"

#include "core/base/clock.h"
#include "plugins/internal/wal/snapshot/capture.h"

#define KEPT 2

uint64_t prune_leave_bytes(const struct wal_node *w)
{
    return wal_accepts(w->log) ? w->settings.reserve_bytes + w->settings.segment_bytes : 0;
}

/* is_low_on_space() returns true if the next snapshot may need the disk space of the old snapshots.
 * It assumes that the next one can be twice as large as the newest. */
static bool is_low_on_space(const struct wal_node *w, const struct snapshot_found *newest)
{
    int64_t n_free = w->disk->ops->free_bytes(w->disk, w->dir);

    return !wal_accepts(w->log) ||
           (n_free >= 0 && (uint64_t)n_free < prune_leave_bytes(w) + 2 * newest->totals.disk_bytes);
}

bool prune_old(struct wal_node *w, enum prune_need (*need_of)(void *arg, uint64_t sequence),
               void *arg)
{
    struct snapshot_found found[SNAPSHOT_FOUND_MAX];
    size_t n = 0;
    uint64_t now_ms = clock_unix_ms(), position = capture_wal_needed(w);
    uint64_t interval = LOAD_RELAXED(w->limits.interval_bytes), obsolete_bytes = 0;
    bool spare = false;

    if (snapshot_list(w->disk, w->dir, found, &n, NULL, NULL, NULL) != 0) return true;
    for (size_t i = KEPT; i < n; i++) obsolete_bytes += found[i].totals.disk_bytes;
    for (size_t i = n; i-- > KEPT;) {
        enum prune_need need = need_of(arg, found[i].cut.sequence);
        bool fresh = found[i - 1].taken_ms + w->settings.retain_ms > now_ms;
        bool wanted =
            need == PRUNE_COPIED || (fresh && (interval == 0 || obsolete_bytes <= interval));

        if (need == PRUNE_PINNED) continue;
        if (wanted && i + 1 < SNAPSHOT_FOUND_MAX && !is_low_on_space(w, &found[0])) {
            spare = true;
            continue;
        }
        obsolete_bytes -= found[i].totals.disk_bytes;
        snapshot_delete(w->disk, w->dir, &found[i]);
    }
    for (size_t i = 0; i < n && i < KEPT; i++)
        if (found[i].cut.position < position) position = found[i].cut.position;
    if (n >= KEPT) wal_release(w->log, position);
    for (size_t i = 0; i < n; i++) snapshot_found_free(&found[i]);
    return spare;
}
