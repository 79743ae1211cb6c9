/* forward_frame.h - forwarded commands and their answers as bytes, for forward.c and forward_in.c.
 *
 *   LINK_FORWARD  u64 batch | u64 term | u32 n | n x u8 flags | for each that has
 *                 FORWARD_NAMED (protocol 3), u64 its client | a log entry's payload with n records
 *   LINK_FORWARD  u64 stream | u64 number | u32 0: the replies up to it have come (protocol 5)
 *   LINK_REPLY    u64 batch | u32 n | n x (u8 how | u32 bytes | bytes)
 *                 how: 0 answered, in RESP; 1 not taken: nothing was done; 2 answered in chunks;
 *                 3 the next leader knows (of one with a number);
 *                 plus FORWARD_TIMED, if the command had that flag: bytes begin with u64 ns it took
 *   LINK_REPLY    u64 batch | u32 0 | u32 which command | u32 bytes of its answer | u32 offset |
 *                 bytes: such a chunk, on a stream where no small answer waits for it
 *
 * Many answers come in several messages: each goes on where the one before ended.
 */
#ifndef PLUGINS_WAL_REPLICA_CODEC_FORWARD_FRAME_H
#define PLUGINS_WAL_REPLICA_CODEC_FORWARD_FRAME_H

#include "core/base/pack.h"

#define FORWARD_HEAD_BYTES 20u
enum {
    FORWARD_NO_TOUCH = 1,
    FORWARD_FOLLOWS = 2,
    FORWARD_PROTO3 = 4,
    FORWARD_NAMED = 8,
    FORWARD_REPEATED = 16,
    FORWARD_TIMED = 64
};
enum { FORWARD_ANSWERED = 0, FORWARD_NOT_TAKEN = 1, FORWARD_IN_CHUNKS = 2, FORWARD_ASK_AGAIN = 3 };
#define FORWARD_TIME_BYTES 8u

#endif
