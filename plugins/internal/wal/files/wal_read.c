/* This file implements wal_read(), which reads frames back while the WAL is being written. A frame
 * is in a segment file, in the write buffer or in the append buffer:
 *
 *   released | in files ............... | write buffer | append buffer
 *            ^ oldest            written ^                             ^ appended */
#include <inttypes.h>
#include <string.h>
#include <sys/param.h>

#include "core/base/crc32c.h"
#include "core/base/mem.h"
#include "plugins/internal/wal/files/wal_private.h"

#define AHEAD_BYTES (128u << 10)

void wal_cursor_free(struct wal_cursor *reading)
{
    if (reading->open) reading->disk->ops->close(reading->disk, reading->fd);
    mem_free(MEM_LOG, reading->at);
    mem_free(MEM_LOG, reading->unpacked);
    *reading = (struct wal_cursor){0};
}

static int reserve_reading(struct wal_cursor *reading, size_t bytes)
{
    char *grown;

    if (bytes <= reading->capacity) return 0;
    grown = mem_realloc(MEM_LOG, reading->at, bytes);
    if (grown == NULL) return LOOM_E_NOMEM;
    reading->at = grown;
    reading->capacity = bytes;
    return 0;
}

static int reading_no_memory(struct error *error)
{
    return error_set(error, LOOM_E_NOMEM, "cannot read the WAL: out of memory");
}

/* unpack() verifies and decodes the complete frame at at into reading->frame. */
static int unpack(struct wal_cursor *reading, const char *at, const struct frame_head *head,
                  uint64_t position, struct error *error)
{
    if (!frame_payload_good(head, at + FRAME_HEAD_BYTES) ||
        frame_unpack(head, at + FRAME_HEAD_BYTES, &reading->unpacked, &reading->unpacked_capacity,
                     &reading->frame) != 0)
        return error_set(error, LOOM_E_CORRUPT,
                         "corrupt WAL frame at position %" PRIu64 ": invalid payload", position);
    reading->frame.position = position;
    reading->next = position + frame_bytes(head->stored_bytes);
    return 0;
}

/* ---- reading from the memory buffers --------------------------------------------------------- */

/* copy_frame() copies the frame at offset in buffer into reading. It returns 1 or LOOM_E_NOMEM. The
 * caller holds both mutexes. */
static int copy_frame(struct wal_cursor *reading, const struct wal_buffer *buffer, size_t offset)
{
    uint64_t bytes = frame_bytes(frame_head_peek(buffer->at + offset).stored_bytes);

    reading->n = 0; /* The copy overwrites the read-ahead data. */
    if (reserve_reading(reading, bytes) != 0) return LOOM_E_NOMEM;
    memcpy(reading->at, buffer->at + offset, bytes);
    return 1;
}

/* from_memory() copies the frame at position if it is still in a memory buffer. It returns 1 if it
 * did, 0 if the frame is in a file, or an error. The caller holds wal->writing. */
static int from_memory(struct wal *wal, uint64_t position, struct wal_cursor *reading)
{
    uint64_t written = wal_atomic_load(&wal->written), left = wal->write.used - wal->write_at;
    int rc = 0;

    if (position < written) return 0;
    pthread_mutex_lock(&wal->lock);
    if (position - written < left)
        rc = copy_frame(reading, &wal->write, wal->write_at + (position - written));
    else if (position < wal->appended)
        rc = copy_frame(reading, &wal->append, position - written - left);
    else rc = LOOM_E_INVALID;
    pthread_mutex_unlock(&wal->lock);
    return rc;
}

/* ---- reading from segment files -------------------------------------------------------------- */

/* find() returns the segment that contains position, or NULL. The caller holds wal->writing. */
static const struct segment *find(const struct wal *wal, uint64_t position)
{
    for (size_t i = wal->n_segments; i > 0; i--)
        if (wal->segments[i - 1].first <= position && position < wal->segments[i - 1].end)
            return &wal->segments[i - 1];
    return NULL;
}

static int open_segment(struct wal *wal, const struct segment *segment, struct wal_cursor *reading,
                        struct error *error)
{
    struct segment opened;
    int rc;

    if (reading->open && reading->segment == segment->number) return 0;
    if (reading->open) reading->disk->ops->close(reading->disk, reading->fd);
    reading->open = false;
    reading->n = 0;
    rc = segment_open(wal->settings.disk, wal->dir, segment->number, DISK_READ, &opened,
                      &reading->fd, error);
    if (rc != 0) return rc;
    reading->disk = wal->settings.disk;
    reading->open = true;
    reading->segment = opened.number;
    reading->first = opened.first;
    reading->seed = opened.seed;
    return 0;
}

/* need_wal_bytes() makes sure that the bytes [offset, offset + bytes) of the file are in the
 * buffer. It reads ahead, but keeps nothing past the file offset end, because that part had not
 * been written yet. */
static int need_wal_bytes(struct wal_cursor *reading, uint64_t offset, size_t bytes, uint64_t end,
                          struct error *error)
{
    size_t want = bytes > AHEAD_BYTES ? bytes : AHEAD_BYTES;
    ssize_t got;

    if (offset >= reading->from && offset + bytes <= reading->from + reading->n) return 0;
    if (reserve_reading(reading, want) != 0) return reading_no_memory(error);
    reading->n = 0;
    got = disk_read_all(reading->disk, reading->fd, offset, reading->at, want);
    if (got < 0)
        return error_set(error, LOOM_E_IO, "cannot read WAL segment %" PRIu64 ": %s",
                         reading->segment, strerror((int)-got));
    if ((uint64_t)got > end - offset) got = (ssize_t)(end - offset);
    reading->from = offset;
    reading->n = (size_t)got;
    if ((size_t)got >= bytes) return 0;
    return error_set(error, LOOM_E_CORRUPT,
                     "corrupt WAL segment %" PRIu64 ": unexpected end of file", reading->segment);
}

static int from_file(struct wal_cursor *reading, uint64_t position, uint64_t written,
                     struct error *error)
{
    uint64_t offset = SEGMENT_HEADER_BYTES + (position - reading->first);
    uint64_t end = SEGMENT_HEADER_BYTES + (written - reading->first);
    struct frame_head head;
    int rc = need_wal_bytes(reading, offset, FRAME_HEAD_BYTES, end, error);

    if (rc == 0 &&
        !frame_head_get(reading->at + (offset - reading->from), reading->seed, position, &head))
        rc = error_set(error, LOOM_E_CORRUPT,
                       "invalid WAL position %" PRIu64 ": no frame begins there", position);
    if (rc == 0) rc = need_wal_bytes(reading, offset, frame_bytes(head.stored_bytes), end, error);
    if (rc == 0)
        rc = unpack(reading, reading->at + (offset - reading->from), &head, position, error);
    return rc;
}

/* lock_files() takes wal->writing. It returns false if that takes too long. */
static bool lock_files(struct wal *wal, const struct wal_cursor *reading)
{
    const struct timespec pause = wal_timespec(1);

    if (reading->wait_max_ms == 0) return pthread_mutex_lock(&wal->writing) == 0;
    for (uint32_t i = 0; pthread_mutex_trylock(&wal->writing) != 0; i++) {
        if (i == reading->wait_max_ms) return false;
        nanosleep(&pause, NULL);
    }
    return true;
}

int wal_read(struct wal *wal, uint64_t position, struct wal_cursor *reading, struct error *error)
{
    const struct segment *segment = NULL;
    struct frame_head head;
    uint64_t written;
    int rc;

    if (!lock_files(wal, reading))
        return error_set(error, LOOM_E_BUSY, "cannot read the WAL now: a write is in progress");
    written = wal_atomic_load(&wal->written);
    rc = from_memory(wal, position, reading);
    if (rc == 0) {
        segment = find(wal, position);
        if (segment == NULL) rc = LOOM_E_INVALID;
        else rc = open_segment(wal, segment, reading, error);
    }
    pthread_mutex_unlock(&wal->writing);
    if (rc == LOOM_E_INVALID)
        return error_set(
            error, rc, "WAL position not available: the oldest is %" PRIu64 ", requested %" PRIu64,
            wal_oldest(wal), position);
    if (rc == LOOM_E_NOMEM) return reading_no_memory(error);
    if (rc < 0) return rc;
    if (rc == 0) return from_file(reading, position, written, error);
    head = frame_head_peek(reading->at);
    return unpack(reading, reading->at, &head, position, error);
}

/* ---- scrubbing ------------------------------------------------------------------------------- */

/* scrub_frame() verifies the frame at *position of the open segment, which ends at `end`. */
static int scrub_frame(struct wal_cursor *reading, uint64_t *position, uint64_t end,
                       struct error *error)
{
    uint64_t offset = SEGMENT_HEADER_BYTES + (*position - reading->first);
    uint64_t end_offset = SEGMENT_HEADER_BYTES + (end - reading->first);
    struct frame_head head = {0};
    uint32_t crc = 0;
    int rc = need_wal_bytes(reading, offset, FRAME_HEAD_BYTES, end_offset, error);
    bool is_valid = rc == 0 && frame_head_get(reading->at + (offset - reading->from), reading->seed,
                                              *position, &head);

    for (uint64_t done = 0, n; rc == 0 && is_valid && done < head.stored_bytes; done += n) {
        uint64_t at = offset + FRAME_HEAD_BYTES + done;

        n = MIN(head.stored_bytes - done, AHEAD_BYTES);
        rc = need_wal_bytes(reading, at, n, end_offset, error);
        if (rc == 0) crc = crc32c(crc, reading->at + (at - reading->from), n);
    }
    if (rc != 0) return rc;
    if (!is_valid || crc != head.payload_crc)
        return error_set(error, LOOM_E_CORRUPT,
                         "corrupt WAL segment %016" PRIx64 ".dat: offset %" PRIu64,
                         reading->segment, offset);
    *position += frame_bytes(head.stored_bytes);
    return 0;
}

int wal_scrub(struct wal *wal, uint64_t *position, uint64_t until, struct error *error)
{
    struct wal_cursor reading = {0};
    int rc = 0;

    until = MIN(until, wal_atomic_load(&wal->written));
    while (rc == 0 && *position < until) {
        pthread_mutex_lock(&wal->writing);
        const struct segment *found = find(wal, *position);
        const struct segment segment = found != NULL ? *found : (struct segment){0};

        pthread_mutex_unlock(&wal->writing);
        rc = found != NULL
                 ? open_segment(wal, &segment, &reading, error)
                 : error_set(error, LOOM_E_INVALID, "no segment has position %" PRIu64, *position);
        if (rc == LOOM_E_IO) rc = LOOM_E_BUSY;
        while (rc == 0 && *position < MIN(until, segment.end))
            rc = scrub_frame(&reading, position, segment.end, error);
    }
    wal_cursor_free(&reading);
    return rc;
}
