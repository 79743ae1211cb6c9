/* This file tests the WAL frame format. The encoding is fixed, a frame is valid only at its own position, and corrupt
 * frames are safe to read. */
#include <criterion/criterion.h>
#include <stdlib.h>
#include <string.h>

#include "core/base/mem.h"
#include "plugins/internal/wal/files/segment.h"
#include "tests/kit/disk_sim.h"

/* What release 1.0 writes; it must be read for ever.  Changing these bytes is changing the format. */
static const unsigned char pinned[] = {
    0x44, 0x1d, 0xda, 0x91, 0xe6, 0xca, 0x06, 0x2d, 0x0d, 0x00, 0x00, 0x00, 0x60, 0x00, 0x00, 0x00, 0x01, 0x01, 0x00,
    0x01, 0x01, 0x00, 0x00, 0x00, 0x4d, 0x00, 0x00, 0x00, 0x00, 0x00, 0x00, 0x00, 0x05, 0x00, 0x00, 0x00, 0x00, 0x00,
    0x00, 0x00, 0x53, 0x45, 0x54, 0x20, 0x6b, 0x65, 0x79, 0x20, 0x76, 0x61, 0x6c, 0x75, 0x65, 0x00, 0x00, 0x00};

static size_t make(char *at, struct loom_slice payload, uint32_t seed, uint64_t position, uint64_t synced)
{
    struct wal_frame frame = {.kind = WAL_ENTRY, .type = 1, .group = 256, .index = 77, .term = 5, .payload = payload};
    static char scratch[1 << 16];
    struct frame_packed packed;
    uint64_t bytes;

    frame_pack(payload, scratch, &packed);
    bytes = frame_put(at, &frame, &packed, true);
    frame_finish(at, seed, position, synced);
    return bytes;
}

Test(frame, its_bytes_are_pinned)
{
    char at[128];
    struct frame_head head;
    size_t bytes = make(at, slice_of("SET key value", 13), 0x12345678, 4096, 4000);

    cr_assert_eq(bytes, sizeof pinned);
    cr_assert_eq(memcmp(at, pinned, bytes), 0);
    cr_assert(frame_head_get((const char *)pinned, 0x12345678, 4096, &head));
    cr_assert_eq(frame_synced(&head, 4096), 4000);
}

Test(frame, comes_back_as_it_was)
{
    static char payload[20000], at[24000];
    char *scratch = NULL;
    size_t capacity = 0;

    for (size_t bytes = 0; bytes < sizeof payload; bytes += 1 + bytes / 3) {
        for (int noise = 0; noise < 2; noise++) {
            struct frame_head head;
            struct wal_frame frame;
            for (size_t i = 0; i < bytes; i++) payload[i] = noise ? (char)rand() : (char)('a' + i % 5);
            size_t stored = make(at, slice_of(payload, bytes), 9, 800, 0);
            cr_assert_eq(stored % 8, 0);
            cr_assert(frame_head_get(at, 9, 800, &head));
            cr_assert_eq(frame_bytes(head.stored_bytes), stored);
            cr_assert(frame_payload_good(&head, at + FRAME_HEAD_BYTES));
            cr_assert_eq(frame_unpack(&head, at + FRAME_HEAD_BYTES, &scratch, &capacity, &frame), 0);
            cr_assert_eq(frame.payload.len, bytes);
            cr_assert_eq(memcmp(frame.payload.data, payload, bytes), 0);
            cr_assert_eq(frame.group, 256);
            cr_assert_eq(frame.index, 77);
            cr_assert_eq((head.flags & FRAME_LZ4) != 0, !noise && bytes >= FRAME_LZ4_MIN);
        }
    }
    mem_free(MEM_LOG, scratch);
}

Test(frame, is_good_in_one_place_only)
{
    char at[128];
    struct frame_head head;

    make(at, slice_of("x", 1), 7, 4096, 4096);
    cr_assert(frame_head_get(at, 7, 4096, &head));
    cr_assert_not(frame_head_get(at, 8, 4096, &head));
    cr_assert_not(frame_head_get(at, 7, 4104, &head));
    cr_assert_not(frame_head_get(at, 7, 4096 + (UINT64_C(1) << 40), &head));
    for (size_t bit = 0; bit < 8 * FRAME_HEAD_BYTES; bit++) {
        at[bit / 8] ^= (char)(1 << bit % 8);
        cr_assert_not(frame_head_get(at, 7, 4096, &head), "bit %zu", bit);
        at[bit / 8] ^= (char)(1 << bit % 8);
    }
    at[FRAME_HEAD_BYTES] ^= 1;
    cr_assert(frame_head_get(at, 7, 4096, &head));
    cr_assert_not(frame_payload_good(&head, at + FRAME_HEAD_BYTES));
}

Test(frame, what_was_not_synced_saturates)
{
    char at[128];
    struct frame_head head;
    uint64_t position = UINT64_C(20) << 30;

    make(at, slice_of("x", 1), 7, position, 8);
    cr_assert(frame_head_get(at, 7, position, &head));
    cr_assert_eq(frame_synced(&head, position), position - UINT32_MAX, "it never claims too much");
}

/* Heads that check out, with LZ4 that does not: never more memory than the bytes could hold. */
Test(frame, lies_about_a_payload_are_found)
{
    char payload[64] = {0}, *scratch = NULL;
    struct frame_head head = {.kind = WAL_ENTRY, .flags = FRAME_LZ4 | FRAME_LAST};
    struct wal_frame frame;
    size_t capacity = 0;
    uint32_t lies[] = {0, 1, 100, 1000, 14000, 15000, FRAME_LZ4_MAX, UINT32_MAX};

    for (size_t i = 0; i < sizeof lies / sizeof *lies; i++) {
        for (uint32_t bytes = 0; bytes <= sizeof payload; bytes++) {
            memset(payload, 0xff, sizeof payload);
            memcpy(payload, &lies[i], sizeof lies[i]);
            head.stored_bytes = bytes;
            cr_assert_eq(frame_unpack(&head, payload, &scratch, &capacity, &frame), LOOM_E_CORRUPT);
            cr_assert_leq(capacity, 64 * FRAME_LZ4_RATIO_MAX + FRAME_LZ4_RATIO_MAX);
        }
    }
    mem_free(MEM_LOG, scratch);
}

Test(frame, a_segment_header_with_any_bit_flipped_is_refused)
{
    struct disk_sim *sim = disk_sim_new();
    struct disk *disk = disk_sim_disk(sim);
    struct segment segment = {.number = 3, .first = 8000, .synced = 7000, .node_uuid = {9}}, again;
    struct error error;
    size_t bytes;
    char *at;
    int fd;

    disk_sim_put(sim, "/d/0000000000000003.dat", NULL, 0);
    fd = disk->ops->open(disk, "/d/0000000000000003.dat", DISK_WRITE);
    cr_assert_eq(segment_begin(disk, fd, &segment), 0);
    disk->ops->close(disk, fd);
    cr_assert_eq(segment_open(disk, "/d", 3, DISK_READ, &again, &fd, &error), 0, "%s", error.text);
    disk->ops->close(disk, fd);
    cr_assert_eq(again.first, 8000);
    cr_assert_eq(again.synced, 7000);
    cr_assert_eq(again.seed, segment.seed);
    cr_assert_not(again.copied);
    at = disk_sim_data(sim, "/d/0000000000000003.dat", &bytes);
    cr_assert_eq(bytes, SEGMENT_HEADER_BYTES);
    for (size_t bit = 0; bit < 8 * bytes; bit++) {
        at[bit / 8] ^= (char)(1 << bit % 8);
        cr_assert_eq(segment_open(disk, "/d", 3, DISK_READ, &again, &fd, &error), LOOM_E_CORRUPT);
        cr_assert(strstr(error.text, "/d/0000000000000003.dat: offset 0: ") != NULL, "%s", error.text);
        at[bit / 8] ^= (char)(1 << bit % 8);
    }
    disk_sim_free(sim);
}
