/* This file manages the WAL's disk space. It decides whether writes are accepted, preallocates the
 * next segment and deletes released segments. See wal_private.h. */
#include <errno.h>
#include <inttypes.h>
#include <string.h>

#include "plugins/wal/journal/log_private.h"

/* Under constant load the WAL thread is never idle. A segment that is due for deletion is deleted
 * after this delay even then. */
#define DELETE_LATE_MS 250

/* margin_of() returns the bytes set aside for callers that checked wal_accepts() just before it
 * became false. */
static uint64_t margin_of(const struct log *log) { return log->settings.segment_bytes / 4; }

static bool room_is_low(struct log *log)
{
    const struct segment *segment = &log->segments[log->n_segments - 1];
    uint64_t waiting = log_load(&log->appended) - log_load(&log->written);
    uint64_t room = segment->bytes - segment_offset(segment, segment->end);

    if (segment->sealed) room = 0;
    if (room >= waiting + margin_of(log)) return false;
    return room + prepare_ready_bytes(&log->prepare) < waiting + margin_of(log);
}

void log_accepts_update(struct log *log)
{
    bool accepts = !log_failed(log) && !log_flag(&log->below_reserve) && !log_flag(&log->stuck) &&
                   !(prepare_short(&log->prepare, NULL) && room_is_low(log));

    log_flag_set(&log->accepts, accepts);
}

/* The cause of the refusal may have ended by now. In that case the most recent cause is
 * reported. */
void log_refusal(struct log *log, struct error *why)
{
    if (prepare_short(&log->prepare, why) || (why->code != 0 && !log_flag(&log->below_reserve)))
        return;
    if (log_failed(log)) error_set(why, LOOM_E_IO, "%s: a write has failed", log->dir);
    else
        error_set(why, LOOM_E_NOSPACE,
                  "%s: less than %" PRIu64 " bytes are free on this disk, which is what "
                  "persistence.reserve keeps back: free some, or move persistence.dir",
                  log->dir, log->settings.reserve_bytes);
}

/* report_space() calls the space() callback if the result of wal_accepts() has changed. Only the
 * WAL thread calls it. */
static void report_space(struct log *log)
{
    struct error why = {0};
    bool accepts;

    pthread_mutex_lock(&log->writing);
    log_accepts_update(log);
    accepts = log_flag(&log->accepts);
    pthread_mutex_unlock(&log->writing);
    /* A failure is reported through fatal() instead. */
    if (accepts == log->told_accepts || log_failed(log)) return;
    log->told_accepts = accepts;
    if (log->settings.space == NULL) return;
    if (!accepts) log_refusal(log, &why);
    log->settings.space(log->settings.arg, accepts, &why);
}

static void check_reserve(struct log *log)
{
    int64_t n_free = log->settings.disk->ops->free_bytes(log->settings.disk, log->dir);

    log_flag_set(&log->below_reserve,
                 n_free >= 0 && (uint64_t)n_free < log->settings.reserve_bytes);
}

/* ---- the next segment ------------------------------------------------------------------------ */

/* prepare_lag() returns the number of bytes by which preallocation is behind schedule. The next
 * file should be filled twice as fast as the current segment, so that it is ready in time. */
static uint64_t prepare_lag(struct log *log)
{
    uint64_t used, filled;

    pthread_mutex_lock(&log->writing);
    used =
        segment_offset(&log->segments[log->n_segments - 1], log->segments[log->n_segments - 1].end);
    pthread_mutex_unlock(&log->writing);
    filled = prepare_filled(&log->prepare);
    return filled < 2 * used ? 2 * used - filled : 0;
}

static int prepare_some(struct log *log, bool busy, uint64_t now_ms, uint64_t *next,
                        struct error *error)
{
    uint64_t lag, worth_it = log->settings.segment_bytes / 4;
    int rc;

    if (log_flag(&log->stuck) || prepare_filled(&log->prepare) == UINT64_MAX) return 0;
    if (now_ms < log->next_prepare_ms) {
        *next = sooner(*next, log->next_prepare_ms);
        return 0;
    }
    *next = 0;
    lag = prepare_lag(log);
    if (worth_it > PREPARE_PIECE_BYTES) worth_it = PREPARE_PIECE_BYTES;
    if (busy && lag < worth_it) return 0;
    rc = prepare_step(&log->prepare, log->settings.segment_bytes, busy ? lag : 0, error);
    if (rc != LOOM_E_NOSPACE) return rc < 0 ? rc : 0;
    log->next_prepare_ms = *next = now_ms + LOG_SPACE_CHECK_MS;
    return 0;
}

int log_room(struct log *log, struct error *error)
{
    int rc = 0;

    if (!room_is_low(log)) return 0;
    if (!prepare_short(&log->prepare, NULL))
        rc = prepare_step(&log->prepare, log->settings.segment_bytes, UINT64_MAX, error);
    log_accepts_update(log);
    return rc == LOOM_E_IO ? rc : 0;
}

/* ---- segments that are released -------------------------------------------------------------- */

/* may_delete() returns true and sets *ret if the oldest segment may be deleted now. If the segment
 * is released but still retained, *next is lowered to the end of its retention time. */
static bool may_delete(struct log *log, uint64_t now_ms, uint64_t *next, struct segment *ret)
{
    uint64_t released = log_load(&log->released), waiting = 0, due;

    for (size_t i = 0; i + 1 < log->n_segments && log->segments[i].end <= released; i++) {
        if (log->segments[i].released_ms == 0) log->segments[i].released_ms = now_ms;
        waiting += log->segments[i].bytes;
    }
    if (waiting == 0) return false;
    due = log->segments[0].released_ms + log->settings.retain_ms;
    if (now_ms < due && waiting <= log->settings.retain_bytes &&
        !prepare_short(&log->prepare, NULL) && !log_flag(&log->below_reserve)) {
        *next = sooner(*next, due);
        return false;
    }
    *ret = log->segments[0];
    return true;
}

/* delete_one() deletes at most one segment and then syncs the directory. Deletions must reach the
 * disk in order, because recovery treats a gap in the segment numbers as data loss. */
static int delete_one(struct log *log, bool busy, uint64_t now_ms, uint64_t *next,
                      struct error *error)
{
    char path[SEGMENT_PATH_BYTES];
    struct segment segment;
    bool may;
    int rc;

    pthread_mutex_lock(&log->writing);
    may = may_delete(log, now_ms, next, &segment);
    pthread_mutex_unlock(&log->writing);
    if (!may || log->delete_by_ms == 0) log->delete_by_ms = may ? now_ms + DELETE_LATE_MS : 0;
    if (!may) return 0;
    *next = 0;
    if (busy && !log_flag(&log->stuck) && now_ms < log->delete_by_ms) return 0;
    log->delete_by_ms = 0;
    rc = segment_path(path, log->dir, segment.number, NULL, error);
    if (rc != 0) return rc;
    rc = log->settings.disk->ops->unlink(log->settings.disk, path);
    /* ENOENT is not an error: an operator may have deleted the file to free space. */
    if (rc != 0 && rc != -ENOENT)
        return segment_io(error, log->dir, segment.number, "cannot be deleted", rc);
    if ((rc = log_sync_names(log, error)) != 0) return rc;
    pthread_mutex_lock(&log->writing);
    log->n_segments--;
    memmove(log->segments, log->segments + 1, log->n_segments * sizeof *log->segments);
    log_store(&log->oldest, log->segments[0].first);
    METRIC_SET(log->stats.segments, log->n_segments);
    METRIC_ADD(log->stats.disk_bytes, -segment.bytes);
    pthread_mutex_unlock(&log->writing);
    METRIC_ADD(log->stats.segments_deleted, 1);
    log->next_prepare_ms = 0; /* The deletion freed space, so retry preallocation immediately. */
    return 0;
}

int log_chores(struct log *log, bool busy, uint64_t now_ms, uint64_t *ret_next_ms,
               struct error *error)
{
    uint64_t next = LOG_NEVER, written = log_load(&log->written);
    bool refuses = !log->told_accepts || log_flag(&log->stuck);
    int rc;

    if (refuses || written != log->checked_position) {
        if (now_ms >= log->next_space_ms) {
            check_reserve(log);
            log_store(&log->checked_position, written);
            log_store(&log->next_space_ms, now_ms + LOG_SPACE_CHECK_MS);
        }
        if (refuses || written != log->checked_position) next = log->next_space_ms;
    }
    rc = delete_one(log, busy, now_ms, &next, error);
    if (rc == 0) rc = prepare_some(log, busy, now_ms, &next, error);
    if (rc == 0) report_space(log);
    /* While writes are refused, no writer triggers a check of the free space. So the WAL thread
     * must schedule the next check itself. */
    if (!log->told_accepts) next = sooner(next, log->next_space_ms);
    *ret_next_ms = next;
    return rc;
}
