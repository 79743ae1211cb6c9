/* forward_frame.h - forwarded commands and their answers as bytes, for forward.c and forward_in.c.
 *
 *   LINK_FORWARD  u64 batch | u64 term | u32 n | n x u8 flags | a log entry's payload with
 *                 n records
 *   LINK_REPLY    u64 batch | u32 n | n x (u8 how | u32 bytes | bytes)
 *                 how: 0 answered, in RESP; 1 not taken: nothing was done; 2 answered in chunks;
 *                 plus FORWARD_TIMED, if the command had that flag: bytes begin with u64 ns it took
 *   LINK_REPLY    u64 batch | u32 0 | u32 which command | u32 bytes of its answer | u32 offset |
 *                 bytes: such a chunk, on a stream where no small answer waits for it
 *
 * Many answers come in several messages: each goes on where the one before ended.
 */
#ifndef CORE_REPLICA_CODEC_FORWARD_FRAME_H
#define CORE_REPLICA_CODEC_FORWARD_FRAME_H

#include "core/replica/cluster_private.h"

#define FORWARD_HEAD_BYTES 20u
enum { FORWARD_NO_TOUCH = 1, FORWARD_FOLLOWS = 2, FORWARD_PROTO3 = 4, FORWARD_TIMED = 64 };
enum { FORWARD_ANSWERED = 0, FORWARD_NOT_TAKEN = 1, FORWARD_IN_CHUNKS = 2 };
#define FORWARD_TIME_BYTES 8u

static inline char *put(char *at, uint64_t value, size_t bytes)
{
    for (size_t i = 0; i < bytes; i++) at[i] = (char)(value >> (8 * i));
    return at + bytes;
}

static inline uint64_t get(const char *at, size_t bytes)
{
    uint64_t value = 0;

    for (size_t i = 0; i < bytes; i++) value |= (uint64_t)(uint8_t)at[i] << (8 * i);
    return value;
}

/* forward_take - a LINK_FORWARD came: its commands become requests of the cluster's submit
 * queue. */
int forward_take(struct cluster *c, struct peer *peer, uint32_t group, struct slice in,
                 struct error *error);
/* forward_answer - what is done, and found no room in its link until now. */
void forward_answer(struct cluster *c);

#endif
