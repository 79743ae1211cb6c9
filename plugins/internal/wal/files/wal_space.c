/* This file manages the WAL's disk space. It decides whether writes are accepted, preallocates the
 * next segment, deletes released segments and notices lost ones. See wal_private.h. */
#include <errno.h>
#include <inttypes.h>
#include <string.h>

#include "plugins/internal/wal/files/wal_private.h"

/* Under constant load the WAL thread is never idle. A segment that is due for deletion is deleted
 * after this delay even then. */
#define DELETE_LATE_MS 250
#define DELETE_STEP_BYTES (64u << 20) /* One step of maintenance deletes about this much. */
#define CHECK_STEP_SEGMENTS 16u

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
                   wal_loss(wal) == WAL_LOST_NOTHING &&
                   !(prepare_short(&wal->prepare, NULL) && space_is_low(wal));

    wal_flag_set(&wal->accepts, accepts);
}

/* ---- lost files ------------------------------------------------------------------------------ */

enum wal_loss wal_loss(const struct wal *wal) { return LOAD_RELAXED(wal->loss); }

/* is_lost() also sets wal->lost_segment. The caller holds writing. */
static bool is_lost(struct wal *wal, size_t index, uint64_t recovery_from)
{
    const struct segment *segment = &wal->segments[index];
    struct disk *disk = wal->settings.disk;
    bool is_current = index + 1 == wal->n_segments;
    char path[SEGMENT_PATH_BYTES];

    if (disk->ops->size_at == NULL || (!is_current && segment->end <= recovery_from)) return false;
    if (segment_path(path, wal->dir, segment->number, NULL, NULL) != 0) return false;
    int64_t bytes = disk->ops->size_at(disk, path, is_current ? wal->fd : -1);

    /* Other errors, such as ENOMEM or EACCES, prove no loss. */
    if (bytes < 0 ? bytes != -ENOENT && bytes != -ESTALE : (uint64_t)bytes >= segment->bytes)
        return false;
    STORE_RELAXED(wal->lost_segment, segment->number);
    return true;
}

bool wal_has_directory(struct wal *wal)
{
    struct disk *disk = wal->settings.disk;
    int64_t rc = disk->ops->size_at != NULL ? disk->ops->size_at(disk, wal->dir, wal->dir_fd) : 0;

    return rc != -ENOENT && rc != -ESTALE && rc != -ENOTDIR;
}

static enum wal_loss find_loss(struct wal *wal, uint64_t recovery_from)
{
    size_t n = wal->n_segments;

    if (!wal_has_directory(wal)) return WAL_LOST_DIRECTORY;
    if (is_lost(wal, n - 1, recovery_from)) return WAL_LOST_SEGMENT;
    for (size_t i = 0; i < n && wal_loss(wal) == WAL_LOST_SEGMENT; i++)
        if (wal->segments[i].number >= wal->lost_segment && is_lost(wal, i, recovery_from))
            return WAL_LOST_SEGMENT;
    for (size_t i = 0; i < n - 1 && i < CHECK_STEP_SEGMENTS; i++)
        if (is_lost(wal, wal->next_checked++ % (n - 1), recovery_from)) return WAL_LOST_SEGMENT;
    return WAL_LOST_NOTHING;
}

enum wal_loss wal_check_files(struct wal *wal, uint64_t recovery_from)
{
    pthread_mutex_lock(&wal->writing);
    enum wal_loss loss = find_loss(wal, recovery_from);

    STORE_RELAXED(wal->loss, loss);
    wal_accepts_update(wal);
    pthread_mutex_unlock(&wal->writing);
    return loss;
}

/* ---- refusals -------------------------------------------------------------------------------- */

/* The cause of the refusal may have ended by now. In that case the most recent cause is
 * reported. */
void wal_refusal(struct wal *wal, struct error *why)
{
    char name[SEGMENT_NAME_BYTES];

    if (wal_loss(wal) != WAL_LOST_NOTHING) {
        bool is_segment = wal_loss(wal) == WAL_LOST_SEGMENT;

        segment_name(name, LOAD_RELAXED(wal->lost_segment));
        error_set(why, LOOM_E_IO, "WAL lost: %.150s%s%s was deleted, moved or replaced", wal->dir,
                  is_segment ? "/" : " (persistence.dir)", is_segment ? name : "");
        return;
    }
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
    uint64_t next = prepare_filled(&wal->prepare);

    if (next == UINT64_MAX) next = wal->settings.segment_bytes;
    wal_atomic_store(&wal->space_bytes,
                     n_free < 0 ? UINT64_MAX
                                : (uint64_t)n_free + LOAD_RELAXED(wal->stats.disk_bytes) + next);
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

/* This struct describes the released segments. */
struct released {
    uint64_t copy_bytes, other_bytes; /* Size of those that a copy needs, and of the others. */
    size_t first_other;               /* Index of the oldest of the others. */
};

static struct released released_segments(struct wal *wal, uint64_t now_ms)
{
    uint64_t position = wal_atomic_load(&wal->released);
    struct released found = {0};

    pthread_mutex_lock(&wal->lock);
    uint64_t from = wal->copy_from, to = wal->copy_to;

    pthread_mutex_unlock(&wal->lock);
    for (size_t i = 0; i + 1 < wal->n_segments && wal->segments[i].end <= position; i++) {
        struct segment *segment = &wal->segments[i];

        if (segment->released_ms == 0) segment->released_ms = now_ms;
        if (segment->end > from && segment->first <= to) {
            found.copy_bytes += segment->bytes;
            continue;
        }
        if (found.other_bytes == 0) found.first_other = i;
        found.other_bytes += segment->bytes;
    }
    return found;
}

enum deletion { DELETE_NOTHING, DELETE_WHEN_IDLE, DELETE_NOW };

/* choose_deletion() decides whether a segment is deleted, and sets *ret_index to that segment. If
 * a released segment is still retained, *next is lowered to the end of its retention time. The
 * caller holds writing. */
static enum deletion choose_deletion(struct wal *wal, uint64_t now_ms, uint64_t *next,
                                     size_t *ret_index)
{
    struct released found = released_segments(wal, now_ms);
    uint64_t bytes = found.copy_bytes + found.other_bytes, due;
    bool is_short = prepare_short(&wal->prepare, NULL) || wal_flag(&wal->below_reserve);

    /* The segments of a copy are deleted last. Without others, the index is that of the oldest. */
    *ret_index = found.first_other;
    if (bytes == 0) return DELETE_NOTHING;
    bool exceeds_limit = bytes > wal->settings.retain_bytes ||
                         found.copy_bytes > wal_atomic_load(&wal->copy_max_bytes);

    if (is_short || wal_flag(&wal->stuck) || exceeds_limit) return DELETE_NOW;
    if (found.other_bytes == 0) return DELETE_NOTHING;
    if (LOAD_RELAXED(wal->stats.disk_bytes) > wal_atomic_load(&wal->total_max_bytes))
        return DELETE_NOW;
    due = wal->segments[found.first_other].released_ms + wal->settings.retain_ms;
    if (now_ms >= due) return DELETE_WHEN_IDLE;
    *next = sooner(*next, due);
    return DELETE_NOTHING;
}

/* delete_segment() deletes a released segment and syncs the directory. Only the WAL thread removes
 * segments from the table, so the index stays valid without the mutex. */
static int delete_segment(struct wal *wal, size_t index, struct error *error)
{
    char path[SEGMENT_PATH_BYTES];

    pthread_mutex_lock(&wal->writing);
    /* The current segment is never deleted. */
    ASSERT(index + 1 < wal->n_segments);
    const struct segment segment = wal->segments[index];

    pthread_mutex_unlock(&wal->writing);
    int rc = segment_path(path, wal->dir, segment.number, NULL, error);

    if (rc != 0) return rc;
    rc = wal->settings.disk->ops->unlink(wal->settings.disk, path);
    /* ENOENT is not an error: an operator may have deleted the file to free space. */
    if (rc != 0 && rc != -ENOENT)
        return segment_io_error(error, wal->dir, segment.number, "delete", rc);
    if ((rc = wal_sync_dir(wal, error)) != 0) return rc;
    pthread_mutex_lock(&wal->writing);
    wal->n_segments--;
    memmove(wal->segments + index, wal->segments + index + 1,
            (wal->n_segments - index) * sizeof *wal->segments);
    wal_atomic_store(&wal->oldest, wal->segments[0].first);
    STORE_RELAXED(wal->stats.segments, wal->n_segments);
    METRIC_ADD(wal->stats.disk_bytes, -segment.bytes);
    pthread_mutex_unlock(&wal->writing);
    METRIC_ADD(wal->stats.segments_deleted, 1);
    wal->next_prepare_ms = 0; /* The deletion freed space, so retry preallocation immediately. */
    return 0;
}

/* delete_some() deletes one segment whose retention time has ended, or several that exceed a limit.
 * One at a time would not keep up with writers that fill several between two calls. */
static int delete_some(struct wal *wal, bool busy, uint64_t now_ms, uint64_t *next,
                       struct error *error)
{
    for (uint64_t n = 0; n * wal->settings.segment_bytes < DELETE_STEP_BYTES; n++) {
        size_t index;

        pthread_mutex_lock(&wal->writing);
        enum deletion deletion = choose_deletion(wal, now_ms, next, &index);

        pthread_mutex_unlock(&wal->writing);
        if (deletion == DELETE_NOTHING) break;
        if (wal->delete_by_ms == 0) wal->delete_by_ms = now_ms + DELETE_LATE_MS;
        *next = 0;
        if (deletion == DELETE_WHEN_IDLE && busy && now_ms < wal->delete_by_ms) return 0;
        int rc = delete_segment(wal, index, error);

        if (rc != 0) return rc;
        if (deletion == DELETE_WHEN_IDLE) break;
    }
    wal->delete_by_ms = 0;
    return 0;
}

int wal_maintain(struct wal *wal, bool busy, uint64_t now_ms, uint64_t *ret_next_ms,
                 struct error *error)
{
    uint64_t next = WAL_NEVER, written = wal_atomic_load(&wal->written);
    bool refuses = !wal->reported_accepts || wal_flag(&wal->stuck);
    int rc = 0;

    if (refuses || written != wal->checked_position) {
        if (now_ms >= wal->next_space_ms) {
            check_reserve(wal);
            wal_atomic_store(&wal->checked_position, written);
            wal_atomic_store(&wal->next_space_ms, now_ms + WAL_SPACE_CHECK_MS);
        }
        if (refuses || written != wal->checked_position) next = wal->next_space_ms;
    }
    if (wal_loss(wal) != WAL_LOST_DIRECTORY) {
        rc = delete_some(wal, busy, now_ms, &next, error);
        if (rc == 0) rc = prepare_some(wal, busy, now_ms, &next, error);
    }
    if (rc == 0) report_space(wal);
    /* While writes are refused, no writer triggers a check of the free space. So the WAL thread
     * must schedule the next check itself. */
    if (!wal->reported_accepts) next = sooner(next, wal->next_space_ms);
    *ret_next_ms = next;
    return rc;
}
