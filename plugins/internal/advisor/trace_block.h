/* This header defines the format of a trace, which is a sequence of blocks. A node sends one block
 * in each reply, and a trace file contains blocks and nothing else. Numbers are little-endian.
 *
 *   block   "LOOMTRAC" | u32 version | u32 one_in | u64 max_memory | u64 max_items |
 *           u64 hits | u64 misses | u64 dropped | u32 n | n x event | u32 CRC-32C of the rest
 *   event   u64 hash | u64 time_ms | u64 expires_ms | u32 charged_bytes | u8 kind | u8 db
 *
 * A trace contains no byte of a key or a value (see trace_recorder.h).
 *
 * Thread: any. The functions have no global state. */
#ifndef PLUGINS_INTERNAL_ADVISOR_TRACE_BLOCK_H
#define PLUGINS_INTERNAL_ADVISOR_TRACE_BLOCK_H

#include "core/base/text.h"
#include "plugins/internal/advisor/event.h"

#define TRACE_MAGIC "LOOMTRAC"
#define TRACE_VERSION 2u
#define TRACE_HEAD_BYTES 60u
#define TRACE_EVENTS_MAX (1u << 20) /* The maximum number of events in a block. */
#define TRACE_ONE_IN_MAX (1u << 30)

struct trace_head {
    uint32_t one_in; /* The events are those of one in this many keys. */
    /* The part of the limits that the traced Raft groups have, or 0 for no limit. */
    uint64_t max_bytes, max_items;
    uint64_t n_hits, n_misses; /* All reads since the previous block, sampled or not. */
    uint64_t n_dropped;        /* The events that were lost since the previous block. */
    uint32_t n_events;
};

/* A block is written with trace_block_begin(), one trace_block_add() for each event, and
 * trace_block_end(). `out` must be empty at first. */
void trace_block_begin(struct text *out, const struct trace_head *head);
void trace_block_add(struct text *out, const struct advisor_event *event);
void trace_block_end(struct text *out);

/* trace_block_head() reads the head at the start of `bytes`. trace_block_check() also validates the
 * rest, and requires `bytes` to be exactly one block. Both return 0 or LOOM_E_CORRUPT. */
int trace_block_head(struct loom_slice bytes, struct trace_head *ret, struct error *error);
int trace_block_check(struct loom_slice bytes, struct trace_head *ret, struct error *error);
/* trace_block_bytes() returns the size of the whole block. */
size_t trace_block_bytes(const struct trace_head *head);
/* trace_block_event() returns event i of a valid block. Its key consists of the bytes of its
 * hash. */
struct advisor_event trace_block_event(struct loom_slice block, uint32_t i);

#endif
