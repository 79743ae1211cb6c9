/* log_space.c - see log_private.h: is there room, what is prepared, what may be deleted. */
#include <errno.h>
#include <inttypes.h>
#include <string.h>

#include "plugins/wal/journal/log_private.h"

/* Clients may never leave the log's thread a pause: a segment is deleted all the same. */
#define DELETE_LATE_MS 250

/* Bytes that may be accepted by callers who asked before the answer changed. */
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

/* The reason may be over by now: then it is the last one that there was. */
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

/* The owner's callback runs, on this thread alone. */
static void report_space(struct log *log)
{
    struct error why = {0};
    bool accepts;

    pthread_mutex_lock(&log->writing);
    log_accepts_update(log);
    accepts = log_flag(&log->accepts);
    pthread_mutex_unlock(&log->writing);
    if (accepts == log->told_accepts || log_failed(log)) return; /* fatal() says more */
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

/* The next file should grow twice as fast as this one is used, so that it is there in time: by how
 * many bytes does it lag? */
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

/* The oldest segment, if it may go now; else when it may. */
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

/* One at a time, each name gone from the disk before the next: a gap would be taken for a loss. */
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
    /* An operator may have made room by hand: it is gone, as it should be. */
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
    log->next_prepare_ms = 0; /* there may be space now */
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
    /* From now on this thread may be the only one that looks whether there is room again. */
    if (!log->told_accepts) next = sooner(next, log->next_space_ms);
    *ret_next_ms = next;
    return rc;
}
