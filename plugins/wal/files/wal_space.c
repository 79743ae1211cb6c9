/* This file manages the WAL's disk space. It decides whether writes are accepted, preallocates the
 * next segment and deletes released segments. See wal_private.h. */
#include <errno.h>
#include <inttypes.h>
#include <string.h>

#include "plugins/wal/files/wal_private.h"

/* Under constant load the WAL thread is never idle. A segment that is due for deletion is deleted
 * after this delay even then. */
#define DELETE_LATE_MS 250

/* margin_of() returns the bytes set aside for callers that checked wal_accepts() just before it
 * became false. */
static uint64_t margin_of(const struct wal *wal) { return wal->settings.segment_bytes / 4; }

static bool space_is_low(struct wal *wal)
{
    const struct segment *segment = &wal->segments[wal->n_segments - 1];
    uint64_t waiting = wal_atomic_load(&wal->appended) - wal_atomic_load(&wal->written);
    uint64_t free_bytes = segment->bytes - segment_offset(segment, segment->end);

    if (segment->sealed) free_bytes = 0;
    if (free_bytes >= waiting + margin_of(wal)) return false;
    return free_bytes + prepare_ready_bytes(&wal->prepare) < waiting + margin_of(wal);
}

void wal_accepts_update(struct wal *wal)
{
    bool accepts = !wal_failed(wal) && !wal_flag(&wal->below_reserve) && !wal_flag(&wal->stuck) &&
                   !(prepare_short(&wal->prepare, NULL) && space_is_low(wal));

    wal_flag_set(&wal->accepts, accepts);
}

/* The cause of the refusal may have ended by now. In that case the most recent cause is
 * reported. */
void wal_refusal(struct wal *wal, struct error *why)
{
    if (prepare_short(&wal->prepare, why) || (why->code != 0 && !wal_flag(&wal->below_reserve)))
        return;
    if (wal_failed(wal))
        error_set(why, LOOM_E_IO, "WAL write failed in %s: see the server log for the cause",
                  wal->dir);
    else
        error_set(why, LOOM_E_NOSPACE,
                  "not enough disk space for the WAL in %s: less than %" PRIu64
                  " bytes (persistence.reserve) are free. Free some space, or move persistence.dir",
                  wal->dir, wal->settings.reserve_bytes);
}

/* report_space() calls the space() callback if the result of wal_accepts() has changed. Only the
 * WAL thread calls it. */
static void report_space(struct wal *wal)
{
    struct error why = {0};
    bool accepts;

    pthread_mutex_lock(&wal->writing);
    wal_accepts_update(wal);
    accepts = wal_flag(&wal->accepts);
    pthread_mutex_unlock(&wal->writing);
    /* A failure is reported through fatal() instead. */
    if (accepts == wal->reported_accepts || wal_failed(wal)) return;
    wal->reported_accepts = accepts;
    if (wal->settings.space == NULL) return;
    if (!accepts) wal_refusal(wal, &why);
    wal->settings.space(wal->settings.arg, accepts, &why);
}

static void check_reserve(struct wal *wal)
{
    int64_t n_free = wal->settings.disk->ops->free_bytes(wal->settings.disk, wal->dir);

    wal_flag_set(&wal->below_reserve,
                 n_free >= 0 && (uint64_t)n_free < wal->settings.reserve_bytes);
}

/* ---- the next segment ------------------------------------------------------------------------ */

/* prepare_lag() returns the number of bytes by which preallocation is behind schedule. The next
 * file should be filled twice as fast as the current segment, so that it is ready in time. */
static uint64_t prepare_lag(struct wal *wal)
{
    uint64_t used, filled;

    pthread_mutex_lock(&wal->writing);
    used =
        segment_offset(&wal->segments[wal->n_segments - 1], wal->segments[wal->n_segments - 1].end);
    pthread_mutex_unlock(&wal->writing);
    filled = prepare_filled(&wal->prepare);
    return filled < 2 * used ? 2 * used - filled : 0;
}

static int prepare_some(struct wal *wal, bool busy, uint64_t now_ms, uint64_t *next,
                        struct error *error)
{
    uint64_t lag, worth_it = wal->settings.segment_bytes / 4;
    int rc;

    if (wal_flag(&wal->stuck) || prepare_filled(&wal->prepare) == UINT64_MAX) return 0;
    if (now_ms < wal->next_prepare_ms) {
        *next = sooner(*next, wal->next_prepare_ms);
        return 0;
    }
    *next = 0;
    lag = prepare_lag(wal);
    if (worth_it > PREPARE_CHUNK_BYTES) worth_it = PREPARE_CHUNK_BYTES;
    if (busy && lag < worth_it) return 0;
    rc = prepare_step(&wal->prepare, wal->settings.segment_bytes, busy ? lag : 0, error);
    if (rc != LOOM_E_NOSPACE) return rc < 0 ? rc : 0;
    wal->next_prepare_ms = *next = now_ms + WAL_SPACE_CHECK_MS;
    return 0;
}

int wal_ensure_space(struct wal *wal, struct error *error)
{
    int rc = 0;

    if (!space_is_low(wal)) return 0;
    if (!prepare_short(&wal->prepare, NULL))
        rc = prepare_step(&wal->prepare, wal->settings.segment_bytes, UINT64_MAX, error);
    wal_accepts_update(wal);
    return rc == LOOM_E_IO ? rc : 0;
}

/* ---- segments that are released -------------------------------------------------------------- */

/* may_delete() returns true and sets *ret if the oldest segment may be deleted now. If the segment
 * is released but still retained, *next is lowered to the end of its retention time. */
static bool may_delete(struct wal *wal, uint64_t now_ms, uint64_t *next, struct segment *ret)
{
    uint64_t released = wal_atomic_load(&wal->released), waiting = 0, due;

    for (size_t i = 0; i + 1 < wal->n_segments && wal->segments[i].end <= released; i++) {
        if (wal->segments[i].released_ms == 0) wal->segments[i].released_ms = now_ms;
        waiting += wal->segments[i].bytes;
    }
    if (waiting == 0) return false;
    due = wal->segments[0].released_ms + wal->settings.retain_ms;
    if (now_ms < due && waiting <= wal->settings.retain_bytes &&
        !prepare_short(&wal->prepare, NULL) && !wal_flag(&wal->below_reserve)) {
        *next = sooner(*next, due);
        return false;
    }
    *ret = wal->segments[0];
    return true;
}

/* delete_one() deletes at most one segment and then syncs the directory. Deletions must reach the
 * disk in order, because recovery treats a gap in the segment numbers as data loss. */
static int delete_one(struct wal *wal, bool busy, uint64_t now_ms, uint64_t *next,
                      struct error *error)
{
    char path[SEGMENT_PATH_BYTES];
    struct segment segment;
    bool may;
    int rc;

    pthread_mutex_lock(&wal->writing);
    may = may_delete(wal, now_ms, next, &segment);
    pthread_mutex_unlock(&wal->writing);
    if (!may || wal->delete_by_ms == 0) wal->delete_by_ms = may ? now_ms + DELETE_LATE_MS : 0;
    if (!may) return 0;
    *next = 0;
    if (busy && !wal_flag(&wal->stuck) && now_ms < wal->delete_by_ms) return 0;
    wal->delete_by_ms = 0;
    rc = segment_path(path, wal->dir, segment.number, NULL, error);
    if (rc != 0) return rc;
    rc = wal->settings.disk->ops->unlink(wal->settings.disk, path);
    /* ENOENT is not an error: an operator may have deleted the file to free space. */
    if (rc != 0 && rc != -ENOENT)
        return segment_io_error(error, wal->dir, segment.number, "delete", rc);
    if ((rc = wal_sync_dir(wal, error)) != 0) return rc;
    pthread_mutex_lock(&wal->writing);
    wal->n_segments--;
    memmove(wal->segments, wal->segments + 1, wal->n_segments * sizeof *wal->segments);
    wal_atomic_store(&wal->oldest, wal->segments[0].first);
    METRIC_SET(wal->stats.segments, wal->n_segments);
    METRIC_ADD(wal->stats.disk_bytes, -segment.bytes);
    pthread_mutex_unlock(&wal->writing);
    METRIC_ADD(wal->stats.segments_deleted, 1);
    wal->next_prepare_ms = 0; /* The deletion freed space, so retry preallocation immediately. */
    return 0;
}

int wal_maintain(struct wal *wal, bool busy, uint64_t now_ms, uint64_t *ret_next_ms,
                 struct error *error)
{
    uint64_t next = WAL_NEVER, written = wal_atomic_load(&wal->written);
    bool refuses = !wal->reported_accepts || wal_flag(&wal->stuck);
    int rc;

    if (refuses || written != wal->checked_position) {
        if (now_ms >= wal->next_space_ms) {
            check_reserve(wal);
            wal_atomic_store(&wal->checked_position, written);
            wal_atomic_store(&wal->next_space_ms, now_ms + WAL_SPACE_CHECK_MS);
        }
        if (refuses || written != wal->checked_position) next = wal->next_space_ms;
    }
    rc = delete_one(wal, busy, now_ms, &next, error);
    if (rc == 0) rc = prepare_some(wal, busy, now_ms, &next, error);
    if (rc == 0) report_space(wal);
    /* While writes are refused, no writer triggers a check of the free space. So the WAL thread
     * must schedule the next check itself. */
    if (!wal->reported_accepts) next = sooner(next, wal->next_space_ms);
    *ret_next_ms = next;
    return rc;
}
