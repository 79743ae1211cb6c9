/* A link is the byte stream on one connection between two nodes. This header defines its framing
 * and its send and receive buffers. The link code uses no sockets.
 *
 *   frame:  u32 length of the body | u32 CRC-32C of the body | body
 *   body:   u8 kind | u8 flags | u16 channel | payload
 *   flags:  1: more chunks of this message follow
 *           2: the payload is compressed: u32 uncompressed length, then an LZ4 block
 *           4: this is the first of several chunks: the u32 length of the whole message
 *              precedes the payload, whether or not that is compressed
 *
 * A link multiplexes channels. Messages of one channel stay in order, and channels do not block
 * each other. A message larger than LINK_CHUNK_BYTES is sent in chunks, interleaved with other
 * channels, so a large value does not delay a heartbeat. Small messages are sent in the order in
 * which they were queued. Channels with large messages alternate with the small messages and with
 * each other in round-robin order, LINK_CHUNK_BYTES at a time. Each chunk is compressed separately,
 * so decompression needs a buffer of only one chunk.
 *
 * Integers are little-endian. */
#ifndef PLUGINS_INTERNAL_CLUSTER_TRANSPORT_LINK_H
#define PLUGINS_INTERNAL_CLUSTER_TRANSPORT_LINK_H

#include "core/base/bytes.h"
#include "core/base/error.h"
#include "plugins/internal/common/peer_messages.h"

#define LINK_CHUNK_BYTES (64u << 10)
#define LINK_MESSAGE_MAX (1100u << 20) /* This fits the largest Raft log entry with its header. */
#define LINK_CHANNELS_MAX 1024u
/* A chunk of at least this size is compressed if that saves one eighth. */
#define LINK_COMPRESS_MIN 4096u
#define LINK_HEADER_BYTES 12u
#define LINK_FRAME_MAX (LINK_CHUNK_BYTES + 64u) /* Maximum size of a frame. */
#define LINK_HIGH_MAX (UINT64_C(256) << 20)     /* Maximum high watermark of a send queue. */
/* These factors times the high watermark limit the queued bytes. Replies to forwarded commands have
 * a higher limit, because a client is waiting for them and they occupy memory anyway until they are
 * queued. */
#define LINK_QUEUE_FACTOR 4u
#define LINK_QUEUE_FACTOR_REPLY 8u
/* This limits the total size of partly received messages on a connection. It equals the most that a
 * sender can have queued. */
#define LINK_PARTIAL_BYTES_MAX (LINK_QUEUE_FACTOR_REPLY * LINK_HIGH_MAX + LINK_MESSAGE_MAX)

/* These are the channel numbers. Each Raft group has its own channels, and other messages have one
 * channel per purpose. */
#define LINK_CHANNEL_CONTROL 0u     /* Handshake, gossip and join requests. */
#define LINK_CHANNEL_READS 1u       /* Leadership checks for reads (ReadIndex). */
#define LINK_CHANNEL_LARGE_REPLY 2u /* Large replies to forwarded commands. */
#define LINK_CHANNEL_BROADCAST 3u   /* Broadcasts. Add the enum broadcast_topic. */
#define LINK_CHANNEL_TRIAL 15u      /* The hello of a trial connection (bus.h). */
#define LINK_CHANNEL_GROUP 16u      /* Raft messages. Add the group index. */
#define LINK_CHANNEL_FORWARD 300u   /* Forwarded commands. Add the group index. */
#define LINK_CHANNEL_REPLY 600u     /* Replies to forwarded commands. Add the group index. */
#define LINK_CHANNEL_BULK 900u      /* Snapshots. They are sent only when nothing else is queued. */

LOOM_STATIC_ASSERT(LINK_CHANNEL_BROADCAST + BROADCAST_TOPICS <= LINK_CHANNEL_TRIAL,
                   "no channel is left for the topic: add a subtype to another topic instead");

/* ---- sending --------------------------------------------------------------------------------- */

/* A link_out is the send queue for one peer. Any thread may queue messages. Only the owner thread
 * opens the queue, closes it and takes frames from it.
 *
 * Cost: A message smaller than LINK_COMPRESS_MIN is appended to a buffer under a lock, and its
 * checksum is computed before the lock is taken. A larger message gets its own allocation, as do
 * the messages queued after it on its channel. The owner thread splits, compresses and checksums
 * these messages without holding the lock. */
struct link_out;
/* link_out_new() creates a send queue with the high watermark `high_bytes`, which is at most
 * LINK_HIGH_MAX. It returns NULL if memory is exhausted. */
struct link_out *link_out_new(uint64_t high_bytes);
void link_out_free(struct link_out *out);
/* link_out_open() marks the queue as connected, and link_out_close() as disconnected. Both discard
 * all queued messages, because a message is valid only for the connection that it was queued for. A
 * disconnected queue drops new messages. [locked] */
void link_out_open(struct link_out *out);
void link_out_close(struct link_out *out);
/* link_put() copies the concatenated `parts` into the queue as one message. It drops the message
 * and returns false if the queue is disconnected, memory is exhausted, the message is too large, or
 * more than LINK_QUEUE_FACTOR times the high watermark is already queued. [any-thread] */
bool link_put(struct link_out *out, uint8_t kind, uint16_t channel, const struct loom_slice *parts,
              size_t n_parts);
/* link_accepts() returns true if the queue is connected and has space for a message of this kind.
 * [any-thread] */
bool link_accepts(const struct link_out *out, uint8_t kind);
/* link_take() moves whole frames from the queue to `to`, for writing to the socket. `capacity` must
 * be at least LINK_FRAME_MAX. It returns the number of bytes, or 0 if nothing is queued.
 * [locked] */
size_t link_take(struct link_out *out, char *to, size_t capacity);
bool link_waiting(const struct link_out *out); /* True if anything is queued. [any-thread] */
/* link_out_full() returns true above the high watermark, or earlier if memory is scarce. Senders
 * that can wait should then do so. [any-thread] */
bool link_out_full(const struct link_out *out);
/* link_out_is_backlogged() returns true if the queue uses so much of the available memory that a
 * log entry or a reply of this size should wait. That happens before the queue is full, and later
 * for small messages than for large messages. [any-thread] */
bool link_out_is_backlogged(const struct link_out *out, size_t bytes);
/* link_out_half_full() returns true above half of the high watermark. [any-thread] */
bool link_out_half_full(const struct link_out *out);
/* link_out_bytes() returns the number of queued bytes. A large message counts in full until its
 * last chunk has been taken. [any-thread] */
uint64_t link_out_bytes(const struct link_out *out);

/* ---- receiving ------------------------------------------------------------------------------- */

/* link_prepay() calls mem_prepay() for a large message that has arrived or is arriving. It waits
 * only briefly, because the thread also sends heartbeats. On failure, the connection must be
 * closed. */
bool link_prepay(uint64_t bytes);

/* A link_in reassembles the messages that arrive on one connection. */
struct link_in;
struct link_in *link_in_new(void);
void link_in_free(struct link_in *in);
/* link_feed() parses received bytes and calls each() for every complete message. The payload may be
 * unaligned and is valid only until each() returns. A non-zero result of each() stops the parsing
 * and is returned. Frames that lie entirely within `bytes` are not copied.
 * Errors: LOOM_E_CORRUPT for a protocol violation or a CRC mismatch, with the offset in the
 * connection. LOOM_E_LIMIT for a message larger than `limit_bytes`, which is small before the
 * handshake. LOOM_E_NOMEM. After any error the caller must close the connection. */
int link_feed(struct link_in *in, struct loom_slice bytes, uint64_t limit_bytes,
              int (*each)(void *arg, uint8_t kind, uint16_t channel, struct loom_slice payload,
                          struct error *error),
              void *arg, struct error *error);

#endif
