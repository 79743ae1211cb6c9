/* This header defines how commands travel to the owner of their group in cache mode. A message has
 * one batch for each of several groups. Its channel identifies the sender's submit queue.
 *
 *   LINK_FORWARD  u64 awaited version of the metadata | u32 bytes of the batches | batches |
 *                 the records of all commands (plugins/internal/wal/records/forward_record.h)
 *   batch         u16 group | u64 id | u64 generation | u32 n | n x (u8 flags | u64 client)
 *
 *   LINK_REPLY    u64 version of the metadata | results
 *   result        u16 group | u64 id | u32 n | n x (u64 run time in ns | u32 bytes | reply)
 *
 * A result covers the first n commands of its batch. The others were not executed, and the sender
 * routes them again. Integers are little-endian. */
#ifndef PLUGINS_INTERNAL_CLUSTER_CACHE_FORWARD_FRAME_H
#define PLUGINS_INTERNAL_CLUSTER_CACHE_FORWARD_FRAME_H

#include "core/base/pack.h"
#include "core/protocol/reply.h"

enum {
    CACHE_NO_TOUCH = 1,
    CACHE_PROTO3 = 2,
    CACHE_TRACKS = 4,
    CACHE_MONITORED = 8,
    CACHE_REPEATED = 16
};

/* No command or reply is added to a message that has reached this size. */
#define CACHE_MESSAGE_BYTES (4u << 20)

/* cache_put() appends a number of the given width to a message. */
static inline void cache_put(struct reply *message, uint64_t value, size_t bytes)
{
    char *at = reply_reserve(message, bytes);

    if (at != NULL) reply_commit(message, le_put(at, value, bytes));
}

#endif
