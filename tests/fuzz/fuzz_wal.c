/* This fuzz target tests the WAL segment reader. Any input must open as a segment or produce an error message. A WAL
 * that opens must reopen with the same frames and accept appends, and offline inspection must agree.
 *
 * The first byte holds flags: 1 corrects the checksums of frame headers, 2 corrects those of payloads, 4 adds a second
 * segment, and 8 treats the files as a copy. The remaining bytes follow the segment header.
 */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "core/base/crc32c.h"
#include "plugins/internal/wal/files/segment.h"
#include "tests/kit/disk_sim.h"

#define INPUT_MAX (32u << 10)
#define SEGMENT_BYTES 8192u
#define ONE "/wal/0000000000000001.dat"
#define TWO "/wal/0000000000000002.dat"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

struct sum {
    uint64_t n, position;
    uint32_t crc;
};

static int each(void *arg, const struct wal_frame *frame, uint64_t position, bool last, struct error *error)
{
    struct sum *sum = arg;

    (void)last;
    (void)error;
    ASSERT(frame->kind >= WAL_ENTRY && frame->kind <= WAL_COMMIT);
    ASSERT(frame->group < WAL_GROUPS_MAX);
    ASSERT(position > sum->position);
    sum->n++;
    sum->position = position;
    sum->crc = crc32c(sum->crc, &frame->index, sizeof frame->index);
    sum->crc = crc32c(sum->crc, frame->payload.data, frame->payload.len);
    return 0;
}

static void fatal(void *arg, const struct error *error)
{
    (void)arg;
    fprintf(stderr, "%s\n", error->text);
    abort();
}

/* Heads one after the other, as their lengths say; the checksums made right. */
static void put_right(char *at, size_t size, const struct segment *segment, bool payloads)
{
    size_t offset = SEGMENT_HEADER_BYTES;

    while (offset + FRAME_HEAD_BYTES <= size) {
        uint32_t stored, unsynced;
        memcpy(&stored, at + offset + 8, 4);
        memcpy(&unsynced, at + offset + 12, 4);
        if (stored > size) break;
        if (payloads && offset + FRAME_HEAD_BYTES + stored <= size) {
            uint32_t crc = crc32c(0, at + offset + FRAME_HEAD_BYTES, stored);
            memcpy(at + offset + 4, &crc, 4);
        }
        uint64_t position = segment_position(segment, offset);
        frame_finish(at + offset, segment->seed, position, position - (unsynced < position ? unsynced : position));
        offset += frame_bytes(stored);
    }
}

static void put_segment(struct disk_sim *sim, uint64_t number, uint64_t first, const uint8_t *data, size_t size,
                        unsigned flags)
{
    const char *path = number == 1 ? ONE : TWO;
    struct segment segment = {.number = number, .first = first, .synced = first};
    struct disk *disk = disk_sim_disk(sim);
    char *whole = calloc(1, SEGMENT_HEADER_BYTES + size + 1), *at;
    size_t bytes;
    int fd;

    disk_sim_put(sim, path, whole, SEGMENT_HEADER_BYTES + size);
    fd = disk->ops->open(disk, path, DISK_WRITE);
    ASSERT(segment_begin(disk, fd, &segment) == 0);
    disk->ops->sync(disk, fd);
    disk->ops->close(disk, fd);
    at = disk_sim_data(sim, path, &bytes);
    if (size > 0) memcpy(at + SEGMENT_HEADER_BYTES, data, size);
    if (flags & 1) put_right(at, bytes, &segment, flags & 2);
    if (flags & 8) { /* another file with the same bytes */
        memcpy(whole, at, bytes);
        disk_sim_put(sim, path, whole, bytes);
    }
    free(whole);
}

static int open_once(struct disk_sim *sim, struct wal **ret, struct sum *ret_sum)
{
    struct wal_settings settings = {
        .disk = disk_sim_disk(sim), .dir = "/wal", .segment_bytes = SEGMENT_BYTES, .fatal = fatal};
    struct wal_recovery recovery = {.each = each, .arg = ret_sum};
    struct wal_report report;
    struct error error = {0};
    int rc = wal_open(&settings, &recovery, ret, &report, &error);

    ASSERT(rc == 0 || rc == LOOM_E_CORRUPT);
    if (rc != 0) ASSERT(strstr(error.text, "/wal/000000000000000") != NULL);
    if (rc != 0) ASSERT(strstr(error.text, "offset ") != NULL);
    return rc;
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct wal_frame frame = {.kind = WAL_ENTRY, .index = 1, .payload = slice_of("more", 4)};
    struct disk_sim *sim;
    struct sum before = {0}, after = {0};
    struct wal *log;
    unsigned flags;
    int judged;

    if (size < 1 || size > INPUT_MAX) return 0;
    flags = data[0];
    sim = disk_sim_new();
    data++, size--;
    put_segment(sim, 1, 0, data, flags & 4 ? size / 2 : size, flags);
    if (flags & 4) put_segment(sim, 2, size > 0 ? data[0] * 8u : 0, data + size / 2, size - size / 2, flags);
    judged = wal_verify(disk_sim_disk(sim), "/wal", 0, NULL, NULL, NULL, NULL, NULL);
    int rc = open_once(sim, &log, &before);
    ASSERT((rc == 0) == (judged == 0));
    if (rc == 0) {
        ASSERT(wal_position(log) == before.position);
        ASSERT(wal_append(log, &frame, 1) == before.position + frame_bytes(4));
        wal_close(log);
        ASSERT(open_once(sim, &log, &after) == 0);
        each(&before, &frame, before.position + frame_bytes(4), true, NULL);
        ASSERT(after.n == before.n && after.crc == before.crc);
        ASSERT(after.position == before.position);
        wal_close(log);
        ASSERT(wal_verify(disk_sim_disk(sim), "/wal", 0, NULL, NULL, NULL, NULL, NULL) == 0);
    }
    disk_sim_free(sim);
    return 0;
}
