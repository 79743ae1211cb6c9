/* This header defines the wire format of forwarded commands and their replies (forward.c,
 * forward_in.c).
 *
 * A batch of commands has a client id for each command with FORWARD_NAMED:
 *   LINK_FORWARD  u64 batch | u64 term | u32 n | n x u8 flags | u64 client id ... |
 *                 n x u8 depth | the records of n commands (forward_record.h)
 *
 * A depth is the number of the group's splits that were known when the command was routed.
 *
 * An acknowledgment confirms that the replies up to a sequence number have arrived:
 *   LINK_FORWARD  u64 session | u64 number | u32 0
 *
 * A cancellation drops the unsent replies to a batch, except those whose bits are set:
 *   LINK_FORWARD  u64 batch | u64 0 | u32 0 | at least one byte, with the lowest bit first
 *
 * The replies to a batch may span several messages, each of which continues the previous message:
 *   LINK_REPLY    u64 batch | u32 n | n x (u8 status | u32 bytes | bytes)
 *
 * The bytes begin with the execution time as u64 nanoseconds. The status values are:
 * - 0: The bytes are the reply in RESP.
 * - 1: The command was not accepted and had no effect.
 * - 2: The reply is sent in chunks.
 * - 3: The numbered command must be sent to the next leader, which can determine its outcome.
 * - 4: The command had no effect, because the group has been split since it was routed.
 *
 * The chunks of a large reply use a separate channel, so that they do not delay small replies:
 *   LINK_REPLY    u64 batch | u32 0 | u32 command index | u32 reply size | u32 offset | bytes */
#ifndef PLUGINS_INTERNAL_CLUSTER_TRANSPORT_FORWARD_FRAME_H
#define PLUGINS_INTERNAL_CLUSTER_TRANSPORT_FORWARD_FRAME_H

#include "plugins/common/pack.h"

#define FORWARD_HEAD_BYTES 20u
#define FORWARD_REQUESTS_MAX 65536u /* The limit for one batch. */
enum {
    FORWARD_NO_TOUCH = 1,
    FORWARD_FOLLOWS = 2,
    FORWARD_PROTO3 = 4,
    FORWARD_NAMED = 8,
    FORWARD_REPEATED = 16,
    FORWARD_SUSPECT =
        32,              /* The leader may return a kept reply, but must not execute the command. */
    FORWARD_TRACKS = 64, /* The client uses tracking. */
    FORWARD_FANNED_OUT = 128 /* The client sends the command to every node. */
};
/* This bit of a client id is set if the client's node has a MONITOR. */
#define FORWARD_MONITORED (UINT64_C(1) << 63)
enum {
    FORWARD_ANSWERED = 0,
    FORWARD_NOT_TAKEN = 1,
    FORWARD_IN_CHUNKS = 2,
    FORWARD_ASK_AGAIN = 3,
    FORWARD_STALE = 4
};
#define FORWARD_TIME_BYTES 8u

#endif
