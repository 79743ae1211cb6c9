/* This file encodes and decodes WAL frames (see frame.h). Integers are stored in native byte order,
 * which is little-endian on every supported machine. */
#include "plugins/internal/wal/files/frame.h"

#include <lz4.h>

#include "core/base/crc32c.h"
#include "core/base/mem.h"
#include "plugins/internal/wal/files/load_memory.h"

static_assert(__BYTE_ORDER__ == __ORDER_LITTLE_ENDIAN__,
              "frames are stored in native byte order, which must be little-endian");
static_assert(sizeof(struct frame_head) == FRAME_HEAD_BYTES,
              "struct frame_head must have no padding");

size_t frame_pack_scratch_bytes(struct loom_slice payload)
{
    if (payload.len < FRAME_LZ4_MIN || payload.len > FRAME_LZ4_MAX) return 0;
    return payload.len - payload.len / 8;
}

size_t frame_pack(struct loom_slice payload, char *scratch, struct frame_packed *ret)
{
    size_t capacity = frame_pack_scratch_bytes(payload);
    uint32_t raw_bytes = (uint32_t)payload.len;
    int packed = 0;

    *ret = (struct frame_packed){.stored = payload};
    /* Compression is optional, so it is skipped without a scratch buffer. */
    if (capacity > 0 && scratch != NULL)
        packed = LZ4_compress_fast(payload.data, scratch + sizeof raw_bytes, (int)payload.len,
                                   (int)(capacity - sizeof raw_bytes), FRAME_LZ4_ACCELERATION);
    if (packed > 0) {
        memcpy(scratch, &raw_bytes, sizeof raw_bytes);
        ret->stored = slice_of(scratch, sizeof raw_bytes + (size_t)packed);
        ret->flags = FRAME_LZ4;
    }
    ret->crc = crc32c(0, ret->stored.data, ret->stored.len);
    return packed > 0 ? ret->stored.len : 0;
}

uint64_t frame_put(char *at, const struct wal_frame *frame, const struct frame_packed *packed,
                   bool last)
{
    uint64_t bytes = frame_bytes(packed->stored.len);
    struct frame_head head = {.payload_crc = packed->crc,
                              .stored_bytes = (uint32_t)packed->stored.len,
                              .kind = frame->kind,
                              .type = frame->type,
                              .group = frame->group,
                              .flags = (uint8_t)(packed->flags | (last ? FRAME_LAST : 0)),
                              .index = frame->index,
                              .term = frame->term};

    memset(at + bytes - 8, 0, 8);
    memcpy(at, &head, sizeof head);
    if (packed->stored.len > 0) memcpy(at + sizeof head, packed->stored.data, packed->stored.len);
    return bytes;
}

void frame_put_mark(char *at, enum frame_kind kind, uint64_t index, uint64_t term)
{
    struct frame_head head = {
        .kind = (uint8_t)kind, .flags = FRAME_LAST, .index = index, .term = term};

    memcpy(at, &head, sizeof head);
}

/* head_crc() computes the checksum of the frame's location (seed and position) and of all fields of
 * the head after crc. */
static uint32_t head_crc(const struct frame_head *head, uint32_t seed, uint64_t position)
{
    return crc32c(crc32c(seed, &position, sizeof position), (const char *)head + sizeof head->crc,
                  sizeof *head - sizeof head->crc);
}

void frame_finish(char *at, uint32_t seed, uint64_t position, uint64_t synced)
{
    struct frame_head head = frame_head_peek(at);
    uint64_t unsynced = position - synced;

    head.unsynced_bytes = unsynced > UINT32_MAX ? UINT32_MAX : (uint32_t)unsynced;
    head.crc = head_crc(&head, seed, position);
    memcpy(at, &head, sizeof head);
}

static bool kind_known(uint8_t kind)
{
    return (kind >= WAL_ENTRY && kind <= WAL_COMMIT) || kind == FRAME_SEAL || kind == FRAME_CLOSE;
}

bool frame_head_get(const char *at, uint32_t seed, uint64_t position, struct frame_head *ret)
{
    struct frame_head head = frame_head_peek(at);

    /* Impossible field values are rejected before the checksum is computed, because a scan for
     * frames calls this function at every eighth byte. */
    bool is_out_of_range = head.group >= WAL_GROUPS_MAX || head.stored_bytes > WAL_PAYLOAD_MAX ||
                           head.flags > (FRAME_LAST | FRAME_LZ4);

    if (!kind_known(head.kind) || head.zero[0] | head.zero[1] | head.zero[2] || is_out_of_range)
        return false;
    if (head.crc != head_crc(&head, seed, position)) return false;
    *ret = head;
    return true;
}

bool frame_is_mark(const struct frame_head *head)
{
    return head->kind == FRAME_SEAL || head->kind == FRAME_CLOSE;
}

bool frame_payload_good(const struct frame_head *head, const char *payload)
{
    return crc32c(0, payload, head->stored_bytes) == head->payload_crc;
}

int frame_unpack(const struct frame_head *head, const char *payload, char **scratch,
                 size_t *capacity, struct wal_frame *ret)
{
    uint32_t raw_bytes = 0, packed_bytes = head->stored_bytes - (uint32_t)sizeof raw_bytes;

    *ret = (struct wal_frame){.kind = head->kind,
                              .type = head->type,
                              .group = head->group,
                              .index = head->index,
                              .term = head->term,
                              .payload = slice_of(payload, head->stored_bytes)};
    if (!(head->flags & FRAME_LZ4)) return 0;
    if (head->stored_bytes < sizeof raw_bytes) return LOOM_E_CORRUPT;
    memcpy(&raw_bytes, payload, sizeof raw_bytes);
    if (raw_bytes > FRAME_LZ4_MAX || raw_bytes / FRAME_LZ4_RATIO_MAX > packed_bytes)
        return LOOM_E_CORRUPT;
    if (*capacity < raw_bytes) {
        if (raw_bytes > LOAD_SMALL_BYTES && !load_has_memory(raw_bytes)) return LOOM_E_NOMEM;
        char *grown = mem_realloc(MEM_LOG, *scratch, raw_bytes);
        if (grown == NULL) return LOOM_E_NOMEM;
        *scratch = grown;
        *capacity = raw_bytes;
    }
    if (LZ4_decompress_safe(payload + sizeof raw_bytes, *scratch, (int)packed_bytes,
                            (int)raw_bytes) != (int)raw_bytes)
        return LOOM_E_CORRUPT;
    ret->payload = slice_of(*scratch, raw_bytes);
    return 0;
}
