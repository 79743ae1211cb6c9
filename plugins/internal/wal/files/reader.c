/* This file reads and validates the frames of one WAL segment. See reader.h. */
#include "plugins/internal/wal/files/reader.h"

#include <inttypes.h>
#include <string.h>

#include "core/base/mem.h"
#include "plugins/internal/wal/files/load_memory.h"

#define READ_BYTES (1u << 20)
#define SECTOR_BYTES 512u
#define ZEROS_MIN 32u /* This many zeros before a sector boundary count as unwritten data. */

int reader_open(struct reader *reader, struct disk *disk, const char *dir, uint64_t number,
                enum disk_open_mode how, struct error *error)
{
    *reader = (struct reader){.disk = disk, .dir = dir, .fd = -1};
    return segment_open(disk, dir, number, how, &reader->segment, &reader->fd, error);
}

void reader_close(struct reader *reader)
{
    if (reader->fd >= 0) reader->disk->ops->close(reader->disk, reader->fd);
    reader->fd = -1;
    mem_free(MEM_LOG, reader->at);
    mem_free(MEM_LOG, reader->unpacked);
    reader->at = reader->unpacked = NULL;
    reader->n = reader->capacity = reader->unpacked_capacity = 0;
}

/* view() makes the file's bytes [offset, offset + bytes) available at *ret. It returns their
 * number, which is smaller at the end of the file, or an error. Pointers from earlier calls become
 * invalid. */
static int64_t view(struct reader *reader, uint64_t offset, uint64_t bytes, const char **ret,
                    struct error *error)
{
    uint64_t size = reader->segment.bytes, have;
    ssize_t n;

    if (offset >= size) return 0;
    if (bytes > size - offset) bytes = size - offset;
    if (offset >= reader->from && offset + bytes <= reader->from + reader->n) {
        *ret = reader->at + (offset - reader->from);
        return (int64_t)bytes;
    }
    have = 0;
    if (offset >= reader->from && offset < reader->from + reader->n)
        have = reader->from + reader->n - offset;
    if (have > 0) memmove(reader->at, reader->at + (offset - reader->from), have);
    reader->from = offset;
    reader->n = have;
    if (reader->capacity < bytes + READ_BYTES && reader->capacity < size) {
        uint64_t ample = bytes + bytes / 2 + READ_BYTES, capacity = ample < size ? ample : size;
        bool fits = bytes <= LOAD_SMALL_BYTES || load_has_memory(capacity);
        char *grown = fits ? mem_realloc(MEM_LOG, reader->at, capacity) : NULL;
        if (grown == NULL)
            return error_set(error, LOOM_E_NOMEM,
                             "cannot read a WAL frame of %" PRIu64 " bytes: out of memory", bytes);
        reader->at = grown;
        reader->capacity = capacity;
    }
    uint64_t want = reader->capacity - have < size - offset - have ? reader->capacity - have
                                                                   : size - offset - have;
    n = disk_read_all(reader->disk, reader->fd, offset + have, reader->at + have, want);
    if (n < 0) {
        reader->n = 0;
        return segment_io_error(error, reader->dir, reader->segment.number, "read", (int)n);
    }
    reader->n = have + (uint64_t)n;
    reader->read_bytes += (uint64_t)n;
    *ret = reader->at;
    return (int64_t)(reader->n < bytes ? reader->n : bytes);
}

static bool all_zero(const char *at, uint64_t bytes)
{
    return bytes == 0 || (at[0] == 0 && memcmp(at, at + 1, bytes - 1) == 0);
}

/* is_head() returns true if at, which holds the file's bytes from offset on, begins with a valid
 * frame head. */
static bool is_head(const struct reader *reader, const char *at, uint64_t offset,
                    struct frame_head *ret)
{
    return frame_head_get(at, reader->segment.seed, segment_position(&reader->segment, offset),
                          ret);
}

int reader_batch(struct reader *reader, uint64_t offset, struct atomic_batch *ret,
                 struct error *error)
{
    uint64_t done = 0;

    *ret = (struct atomic_batch){.end_offset = offset};
    for (;;) {
        const char *at = NULL;
        struct frame_head head;
        int64_t n = view(reader, offset, done + FRAME_HEAD_BYTES, &at, error);
        uint64_t bytes;

        if (n < 0) return (int)n;
        ret->end_offset = offset + done;
        if ((uint64_t)n < done + FRAME_HEAD_BYTES) {
            ret->fault = "the file ends in the middle of a frame";
            break;
        }
        if (!is_head(reader, at + done, offset + done, &head)) {
            ret->fault = all_zero(at + done, FRAME_HEAD_BYTES)
                             ? "found zeros instead of a frame"
                             : "the checksum of a frame's head does not match";
            break;
        }
        if (frame_is_mark(&head)) {
            ret->fault = "an atomic batch of frames is incomplete";
            ret->mark = done == 0;
            ret->head = head;
            break;
        }
        bytes = frame_bytes(head.stored_bytes);
        n = view(reader, offset, done + bytes, &at, error);
        if (n < 0) return (int)n;
        if ((uint64_t)n < done + bytes) {
            ret->fault = "the file ends in the middle of a frame";
            break;
        }
        if (!frame_payload_good(&head, at + done + FRAME_HEAD_BYTES)) {
            ret->fault = "the checksum of a frame's payload does not match";
            break;
        }
        done += bytes;
        ret->n_frames++;
        if (!(head.flags & FRAME_LAST)) continue;
        ret->bytes = done;
        ret->end_offset = offset + done;
        return 0;
    }
    ret->n_frames = 0;
    return 0;
}

int reader_frame(struct reader *reader, uint64_t *offset, struct wal_frame *ret)
{
    const char *at = reader->at + (*offset - reader->from);
    struct frame_head head;

    ASSERT(*offset >= reader->from && *offset + FRAME_HEAD_BYTES <= reader->from + reader->n);
    ASSERT(is_head(reader, at, *offset, &head));
    int rc = frame_unpack(&head, at + FRAME_HEAD_BYTES, &reader->unpacked,
                          &reader->unpacked_capacity, ret);

    ret->position = segment_position(&reader->segment, *offset);
    if (rc == 0) *offset += frame_bytes(head.stored_bytes);
    return rc;
}

/* tail_frame() verifies the payload of the valid head at offset. If the payload is valid too, it
 * records the frame in *ret and sets *ret_step to the frame's size, so that the scan continues
 * after it. */
static int tail_frame(struct reader *reader, uint64_t offset, const struct frame_head *head,
                      bool first, struct segment_tail *ret, uint64_t *ret_step, struct error *error)
{
    uint64_t position = segment_position(&reader->segment, offset);
    uint64_t bytes = frame_bytes(head->stored_bytes), synced = frame_synced(head, position);
    const char *at;
    int64_t n = view(reader, offset, bytes, &at, error);

    if (n < 0) return (int)n;
    if ((uint64_t)n < bytes || !frame_payload_good(head, at + FRAME_HEAD_BYTES)) return 0;
    *ret_step = bytes;
    ret->n_frames++;
    if (head->kind == FRAME_SEAL) ret->sealed = true;
    if (head->kind == FRAME_CLOSE && !first) ret->closed = true;
    if (synced > ret->synced) ret->synced = synced;
    return 0;
}

int reader_scan_tail(struct reader *reader, uint64_t offset, struct segment_tail *ret,
                     struct error *error)
{
    uint64_t start = offset, base = segment_position(&reader->segment, offset);

    *ret = (struct segment_tail){.used_end = offset};
    while (offset < reader->segment.bytes) {
        const char *at = NULL;
        struct frame_head head;
        uint64_t step = 8;
        int64_t n = view(reader, offset, READ_BYTES, &at, error);

        if (n <= 0) return (int)n;
        /* Most of the tail is zeros, so skip them a block at a time. */
        while (n >= 4096 && all_zero(at, 4096)) at += 4096, offset += 4096, n -= 4096;
        while (n >= 8 && all_zero(at, 8)) at += 8, offset += 8, n -= 8;
        if (n == 0) continue;
        if (n >= FRAME_HEAD_BYTES && is_head(reader, at, offset, &head)) {
            int rc = tail_frame(reader, offset, &head, offset == start, ret, &step, error);
            if (rc != 0) return rc;
            if (ret->synced > base && ret->synced_offset == 0) ret->synced_offset = offset;
        } else if (n < 8 && all_zero(at, (uint64_t)n)) {
            break;
        }
        offset += step;
        ret->used_end = offset < reader->segment.bytes ? offset : reader->segment.bytes;
    }
    return 0;
}

int reader_unwritten(struct reader *reader, uint64_t offset, bool *ret, struct error *error)
{
    struct frame_head head;
    const char *at = NULL;
    int64_t n = view(reader, offset, 2 * FRAME_HEAD_BYTES, &at, error);
    uint64_t boundary, bytes;

    *ret = false;
    if (n < 0) return (int)n;
    /* The close mark of the previous shutdown may not have been overwritten yet. */
    if (n >= FRAME_HEAD_BYTES && is_head(reader, at, offset, &head) && frame_is_mark(&head))
        return reader_unwritten(reader, offset + FRAME_HEAD_BYTES, ret, error);
    boundary = offset / SECTOR_BYTES * SECTOR_BYTES + SECTOR_BYTES;
    bytes = boundary - offset < FRAME_HEAD_BYTES ? boundary - offset : FRAME_HEAD_BYTES;
    if ((uint64_t)n >= bytes && all_zero(at, bytes)) {
        *ret = true;
        return 0;
    }
    if (n < FRAME_HEAD_BYTES || !is_head(reader, at, offset, &head)) return 0;
    /* The head is valid, so check whether a part of the payload is unwritten. */
    bytes = frame_bytes(head.stored_bytes);
    n = view(reader, offset, bytes, &at, error);
    if (n < 0) return (int)n;
    for (; boundary <= offset + (uint64_t)n && !*ret; boundary += SECTOR_BYTES) {
        uint64_t end = boundary - offset;
        if (end >= FRAME_HEAD_BYTES + ZEROS_MIN) *ret = all_zero(at + end - ZEROS_MIN, ZEROS_MIN);
    }
    return 0;
}
