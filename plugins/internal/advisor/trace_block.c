/* This file encodes and decodes the blocks of a trace (see trace_block.h). */
#include "plugins/internal/advisor/trace_block.h"

#include "core/base/crc32c.h"
#include "plugins/common/pack.h"

#define MAGIC_BYTES 8u
#define EVENT_BYTES 30u
#define CRC_BYTES 4u
#define DBS 16u

void trace_block_begin(struct text *out, const struct trace_head *head)
{
    char bytes[TRACE_HEAD_BYTES];
    struct pack p = pack_into(bytes, sizeof bytes);

    pack_bytes(&p, TRACE_MAGIC, MAGIC_BYTES);
    pack_u32(&p, TRACE_VERSION);
    pack_u32(&p, head->one_in);
    pack_u64(&p, head->max_bytes);
    pack_u64(&p, head->max_items);
    pack_u64(&p, head->n_hits);
    pack_u64(&p, head->n_misses);
    pack_u64(&p, head->n_dropped);
    pack_u32(&p, head->n_events);
    text_add_bytes(out, bytes, sizeof bytes);
}

void trace_block_add(struct text *out, const struct advisor_event *event)
{
    char bytes[EVENT_BYTES];
    struct pack p = pack_into(bytes, sizeof bytes);

    pack_u64(&p, event->hash);
    pack_u64(&p, event->time_ms);
    pack_u64(&p, event->expires_ms);
    pack_u32(&p, event->charged_bytes);
    pack_u8(&p, event->kind);
    pack_u8(&p, event->db);
    text_add_bytes(out, bytes, sizeof bytes);
}

void trace_block_end(struct text *out)
{
    char bytes[CRC_BYTES];

    le_put(bytes, crc32c(0, text_bytes(out).data, out->used), sizeof bytes);
    text_add_bytes(out, bytes, sizeof bytes);
}

size_t trace_block_bytes(const struct trace_head *head)
{
    return TRACE_HEAD_BYTES + (size_t)head->n_events * EVENT_BYTES + CRC_BYTES;
}

int trace_block_head(struct loom_slice bytes, struct trace_head *ret, struct error *error)
{
    struct unpack u = unpack_of(bytes);

    if (!slice_equal_text(unpack_slice(&u, MAGIC_BYTES), TRACE_MAGIC))
        return error_set(error, LOOM_E_CORRUPT, "expected a block that loomctl trace has written");
    uint32_t version = unpack_u32(&u);

    if (!u.bad && version != TRACE_VERSION)
        return error_set(error, LOOM_E_CORRUPT,
                         "unsupported version %u, expected %u. Use the tools of the release "
                         "that recorded the trace",
                         version, TRACE_VERSION);
    ret->one_in = unpack_u32(&u);
    ret->max_bytes = unpack_u64(&u);
    ret->max_items = unpack_u64(&u);
    ret->n_hits = unpack_u64(&u);
    ret->n_misses = unpack_u64(&u);
    ret->n_dropped = unpack_u64(&u);
    ret->n_events = unpack_u32(&u);
    bool has_valid_interval = ret->one_in != 0 && ret->one_in <= TRACE_ONE_IN_MAX;

    if (u.bad || !has_valid_interval || ret->n_events > TRACE_EVENTS_MAX)
        return error_set(error, LOOM_E_CORRUPT, "the head of the block is truncated or damaged");
    return 0;
}

int trace_block_check(struct loom_slice bytes, struct trace_head *ret, struct error *error)
{
    int rc = trace_block_head(bytes, ret, error);

    if (rc != 0) return rc;
    if (bytes.len != trace_block_bytes(ret))
        return error_set(error, LOOM_E_CORRUPT, "the block has %zu bytes, expected %zu",
                         (size_t)bytes.len, trace_block_bytes(ret));
    size_t covered = bytes.len - CRC_BYTES;

    if (crc32c(0, bytes.data, covered) != le_get(bytes.data + covered, CRC_BYTES))
        return error_set(error, LOOM_E_CORRUPT, "the checksum of the block is wrong");
    for (uint32_t i = 0; i < ret->n_events; i++) {
        const struct advisor_event event = trace_block_event(bytes, i);
        bool clears_all = event.kind == ADVISOR_CLEAR && event.db == ADVISOR_ALL_DBS;

        if (event.kind >= ADVISOR_EVENT_KINDS || (event.db >= DBS && !clears_all))
            return error_set(error, LOOM_E_CORRUPT, "event %u has an invalid kind or database", i);
    }
    return 0;
}

struct advisor_event trace_block_event(struct loom_slice block, uint32_t i)
{
    struct unpack u =
        unpack_of(slice_of(block.data + TRACE_HEAD_BYTES + (size_t)i * EVENT_BYTES, EVENT_BYTES));
    struct advisor_event event = {.key_bytes = sizeof event.hash};

    event.hash = unpack_u64(&u);
    event.time_ms = unpack_u64(&u);
    event.expires_ms = unpack_u64(&u);
    event.charged_bytes = unpack_u32(&u);
    event.kind = unpack_u8(&u);
    event.db = unpack_u8(&u);
    le_put(event.key, event.hash, sizeof event.hash);
    return event;
}
