/* link.h - what goes over one connection between two nodes, as bytes; no sockets here.
 *
 *   frame:  u32 bytes of the rest | u32 CRC-32C of the rest | rest
 *   rest:   u8 kind | u8 flags | u16 stream | payload
 *   flags:  1: more pieces of this message follow
 *           2: the payload is packed: u32 its length, then an LZ4 block
 *           4: the first of several pieces: before the payload, packed or not, stands
 *              u32 the message's length
 *
 * Messages of one stream stay in order; streams do not wait for each other: a message of more than
 * LINK_PIECE_BYTES travels in pieces, between which the pieces of others go.  So one large value
 * delays no heartbeat.  Small messages go in the order in which they were put; streams with
 * large ones take turns with them and with each other, LINK_PIECE_BYTES at a time (round robin).
 * Each piece is packed for itself, so that unpacking needs no more room than a piece.
 *
 * Integers are little-endian.
 */
#ifndef PLUGINS_WAL_REPLICA_TRANSPORT_LINK_H
#define PLUGINS_WAL_REPLICA_TRANSPORT_LINK_H

#include "core/base/bytes.h"
#include "core/base/error.h"

#define LINK_PIECE_BYTES (64u << 10)
#define LINK_MESSAGE_MAX (1100u << 20) /* the largest entry of the log, and its head */
#define LINK_STREAMS_MAX 1024u
#define LINK_PACK_MIN 4096u /* a piece at least so large is packed, if that saves an eighth */
#define LINK_HEAD_BYTES 12u
#define LINK_FRAME_MAX (LINK_PIECE_BYTES + 64u) /* no frame is larger */
#define LINK_HIGH_MAX (UINT64_C(256) << 20)     /* of a watermark */
/* What may wait, in watermarks.  Answers have room that other messages do not get: a client waits
 * for them, and what they say is held until they are put. */
#define LINK_TIMES 4u
#define LINK_TIMES_REPLY 8u
/* What may be half arrived, of all streams of a connection: as much as a sender lets wait. */
#define LINK_PARTS_MAX (LINK_TIMES_REPLY * LINK_HIGH_MAX + LINK_MESSAGE_MAX)

/* Streams: a Raft group's messages in its own; everything else by what it is. */
#define LINK_STREAM_CONTROL 0u   /* hello, gossip, joining */
#define LINK_STREAM_READS 1u     /* read rounds */
#define LINK_STREAM_CHUNKS 2u    /* large answers to forwarded commands */
#define LINK_STREAM_BROADCAST 3u /* + enum broadcast_topic */
#define LINK_STREAM_GROUP 16u    /* + group: Raft */
#define LINK_STREAM_FORWARD 300u /* + group: forwarded commands */
#define LINK_STREAM_REPLY 600u   /* + group: their answers */
#define LINK_STREAM_BULK 900u    /* snapshots: only when nothing else waits */

/* What each means, and its payload: message.h.  A new one is agreed upon in the hello. */
enum link_kind {
    LINK_HELLO = 1,
    LINK_RAFT = 2,
    LINK_ECHO = 3,
    LINK_FORWARD = 4,
    LINK_REPLY = 5,
    LINK_GOSSIP = 6,
    LINK_BOOTSTRAP = 7,
    LINK_JOIN = 8,
    LINK_MEMBERS = 9,
    LINK_RECONCILE = 10,
    LINK_SNAPSHOT = 11,
    LINK_READ = 12,
    LINK_TIME = 13,
    LINK_BROADCAST = 14,
    LINK_STALLED = 15, /* cluster_stalled(); no payload */
    LINK_KINDS
};

/* ---- out ------------------------------------------------------------------------------------- */

/* link_out - what waits to go to one peer.  Any thread puts; one, its owner, opens, shuts,
 * takes.
 *
 * Cost: a message of less than LINK_PACK_MIN bytes is one append to a buffer under a lock, its
 * checksum is computed before.  A larger one, and what follows it in its stream, is a block of its
 * own; it is cut, packed and checksummed by the thread that takes it, without the lock. */
struct link_out;
/* link_out_new - link_out_full() above high_bytes, at most LINK_HIGH_MAX.  NULL: no memory. */
struct link_out *link_out_new(uint64_t high_bytes);
void link_out_free(struct link_out *out);
/* link_out_open - a connection is there.  Until then, and after link_out_shut(), what is put is
 * dropped: messages are for the connection of their time.  Both forget what waits.  [owner] */
void link_out_open(struct link_out *out);
void link_out_shut(struct link_out *out);
/* link_put - one message, of several parts in a row (copied).  false: dropped, there is no
 * connection, no memory, it is too large, or far too much waits already: LINK_TIMES the watermark.
 * [any-thread] */
bool link_put(struct link_out *out, uint8_t kind, uint16_t stream, const struct slice *parts,
              size_t n_parts);
/* link_accepts - there is a connection, and room for a message of this kind.  [any-thread] */
bool link_accepts(const struct link_out *out, uint8_t kind);
/* link_take - up to room bytes of frames to be written now, in whole frames; 0: nothing waits.
 * room: at least LINK_FRAME_MAX.  [owner] */
size_t link_take(struct link_out *out, char *to, size_t room);
bool link_waiting(const struct link_out *out); /* [any-thread] is there anything to take? */
/* [any-thread] callers of their own free will hold back */
bool link_out_full(const struct link_out *out);
/* link_out_bytes - what waits; a large message counts until its last piece is taken.  [any-thread]
 */
uint64_t link_out_bytes(const struct link_out *out);

/* ---- in -------------------------------------------------------------------------------------- */

struct link_in;
struct link_in *link_in_new(void);
void link_in_free(struct link_in *in);
/* link_feed - bytes as they came; each() gets whole messages, payload good until it returns, at no
 * particular alignment.  Its non-zero result ends it and is returned.  LOOM_E_CORRUPT: not our
 * protocol, or a CRC that does not fit, with the offset in the connection; LOOM_E_NOMEM;
 * LOOM_E_LIMIT: a message of more than limit_bytes (small before the hello).  Close the connection
 * then.  Whole frames within bytes are not copied. */
int link_feed(struct link_in *in, struct slice bytes, uint64_t limit_bytes,
              int (*each)(void *arg, uint8_t kind, uint16_t stream, struct slice payload,
                          struct error *error),
              void *arg, struct error *error);

#endif
