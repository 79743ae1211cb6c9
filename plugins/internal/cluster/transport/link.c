/* This file implements both sides of a link (link.h). The send queue turns messages into frames.
 *
 *   link_put --small--> [gathering] --swapped--> [draining] --\
 *            --large--> channel: message, message, ...  -------+--> link_take
 *
 * A channel that has its own list of messages is active. An active channel is in a round-robin list
 * (struct link_ring), and every new message for it, even a small one, is appended to the channel's
 * list. The gathering buffer may still hold earlier messages of a newly active channel, so the
 * channel's first chunk waits until these bytes have been taken. */
#include "plugins/internal/cluster/transport/link.h"

#include <inttypes.h>
#include <pthread.h>
#include <string.h>

#include <lz4.h>

#include "core/base/buffer_poison.h"
#include "core/base/crc32c.h"
#include "core/base/mem.h"
#include "core/base/mutex.h"
#include "plugins/internal/wal/files/headroom.h"

static_assert(__BYTE_ORDER__ == __ORDER_LITTLE_ENDIAN__,
              "frame headers are copied without byte swapping");

enum { LINK_MORE = 1, LINK_COMPRESSED = 2, LINK_FIRST = 4, LINK_FLAGS = 7 };

struct link_header {
    uint32_t bytes, crc; /* Length and CRC-32C of the body, which starts at `kind`. */
    uint8_t kind, flags;
    uint16_t channel;
};
static_assert(sizeof(struct link_header) == LINK_HEADER_BYTES,
              "the frame header must have no padding");

#define LINK_BODY_OFFSET 8u /* Offset of the body in a frame. */
#define LINK_BODY_MIN (LINK_HEADER_BYTES - LINK_BODY_OFFSET)
#define LINK_BODY_MAX (LINK_FRAME_MAX - LINK_BODY_OFFSET)

/* A larger buffer is freed when it becomes empty. */
#define BUFFER_KEEP_BYTES (UINT64_C(4) << 20)
#define BUFFER_MIN_BYTES (UINT64_C(16) << 10)
#define BACKLOG_MIN_BYTES (UINT64_C(1) << 20)
/* Raft messages are smaller than this. A larger message holds one large command or reply. */
#define HUGE_BYTES HEADROOM_HUGE_BYTES
#define PREPAY_WAIT_MS 200u
#define NO_CHANNEL LINK_CHANNELS_MAX

struct buffer {
    char *at;
    size_t head, tail, capacity;
};

struct message {
    struct message *next;
    size_t bytes, sent;
    uint8_t kind;
    bool incompressible; /* True if a chunk did not compress, so later chunks are not tried. */
    char payload[];
};

struct channel {
    struct message *head, *tail; /* Queued messages. The channel is active if head is not NULL. */
    uint64_t after;              /* Value that n_taken must reach before this channel may send. */
    uint16_t next;               /* Next channel in the round-robin list. */
};

struct link_ring {
    uint16_t head, tail; /* First and last channel, or NO_CHANNEL if the list is empty. */
};

struct link_out {
    pthread_mutex_t lock;
    uint64_t high_bytes;
    uint64_t waiting_bytes; /* Number of queued bytes. Accessed atomically. */
    bool open;              /* True while connected. Read atomically and written under the lock. */
    uint64_t n_gathered;    /* Total number of bytes appended to `gathering`. */
    struct buffer gathering;
    struct link_ring ring, bulk;
    struct channel channels[LINK_CHANNELS_MAX];
    /* Only the owner thread uses the following members. */
    struct buffer draining;
    uint64_t n_taken; /* Number of the n_gathered bytes that have been taken. */
    bool chunks_next; /* True if large messages are served next, false if small messages are. */
};

struct link_out *link_out_new(uint64_t high_bytes)
{
    struct link_out *out = mem_zalloc(MEM_LOG, sizeof *out);

    ASSERT(high_bytes > 0 && high_bytes <= LINK_HIGH_MAX);
    if (out == NULL) return NULL;
    mutex_init_adaptive(&out->lock);
    out->high_bytes = high_bytes;
    out->ring = out->bulk = (struct link_ring){NO_CHANNEL, NO_CHANNEL};
    return out;
}

static void buffer_clear(struct buffer *buffer)
{
    mem_free(MEM_LOG, buffer->at);
    *buffer = (struct buffer){0};
}

/* link_out_clear() discards all queued messages. The caller holds the lock. */
static void link_out_clear(struct link_out *out)
{
    buffer_clear(&out->gathering);
    buffer_clear(&out->draining);
    for (uint32_t i = 0; i < LINK_CHANNELS_MAX; i++)
        for (struct message *m = out->channels[i].head, *next; m != NULL; m = next) {
            next = m->next;
            mem_free(MEM_LOG, m);
        }
    memset(out->channels, 0, sizeof out->channels);
    out->ring = out->bulk = (struct link_ring){NO_CHANNEL, NO_CHANNEL};
    out->n_gathered = out->n_taken = 0;
    __atomic_store_n(&out->waiting_bytes, 0, __ATOMIC_RELAXED);
}

void link_out_free(struct link_out *out)
{
    if (out == NULL) return;
    link_out_clear(out);
    pthread_mutex_destroy(&out->lock);
    mem_free(MEM_LOG, out);
}

static void set_open(struct link_out *out, bool open)
{
    pthread_mutex_lock(&out->lock);
    link_out_clear(out);
    __atomic_store_n(&out->open, open, __ATOMIC_RELAXED);
    pthread_mutex_unlock(&out->lock);
}

void link_out_open(struct link_out *out) { set_open(out, true); }

void link_out_close(struct link_out *out) { set_open(out, false); }

uint64_t link_out_bytes(const struct link_out *out)
{
    return __atomic_load_n(&out->waiting_bytes, __ATOMIC_RELAXED);
}

bool link_waiting(const struct link_out *out) { return link_out_bytes(out) > 0; }

static uint64_t high_watermark(const struct link_out *out)
{
    return headroom_part(4, 4 * BACKLOG_MIN_BYTES, out->high_bytes);
}

bool link_out_full(const struct link_out *out) { return link_out_bytes(out) > high_watermark(out); }

bool link_out_is_backlogged(const struct link_out *out, size_t bytes)
{
    return link_out_bytes(out) / (bytes < LINK_COMPRESS_MIN ? 2 : 1) >
           headroom_part(16, BACKLOG_MIN_BYTES, UINT64_MAX);
}

bool link_out_half_full(const struct link_out *out)
{
    return link_out_bytes(out) > high_watermark(out) / 2;
}

/* ---- queueing -------------------------------------------------------------------------------- */

static bool is_bulk(uint16_t channel) { return channel >= LINK_CHANNEL_BULK; }

bool link_accepts(const struct link_out *out, uint8_t kind)
{
    uint64_t times = kind == LINK_REPLY ? LINK_QUEUE_FACTOR_REPLY : LINK_QUEUE_FACTOR;

    return __atomic_load_n(&out->open, __ATOMIC_RELAXED) &&
           link_out_bytes(out) <= times * out->high_bytes;
}

static bool buffer_reserve(struct buffer *buffer, size_t bytes)
{
    size_t capacity = buffer->capacity ? buffer->capacity : BUFFER_MIN_BYTES;
    char *at;

    if (buffer->capacity - buffer->tail >= bytes) return true;
    while (capacity - buffer->tail < bytes) capacity *= 2;
    at = mem_realloc(MEM_LOG, buffer->at, capacity);
    if (at == NULL) return false;
    buffer->at = at;
    buffer->capacity = capacity;
    return true;
}

static void copy_parts(char *to, const struct loom_slice *parts, size_t n_parts)
{
    for (size_t i = 0; i < n_parts; i++) {
        if (parts[i].len > 0) memcpy(to, parts[i].data, parts[i].len);
        to += parts[i].len;
    }
}

/* put_small() appends a small message to the gathering buffer as one frame. It returns false and
 * does nothing if the channel is active. Otherwise it returns true and sets *ret to true if the
 * message was queued, or to false if it was dropped. */
static bool put_small(struct link_out *out, uint16_t channel, const char *head, size_t bytes,
                      const struct loom_slice *parts, size_t n_parts, bool *ret)
{
    bool active;

    pthread_mutex_lock(&out->lock);
    active = out->channels[channel].head != NULL;
    if (!active) {
        *ret = link_accepts(out, (uint8_t)head[LINK_BODY_OFFSET]) &&
               buffer_reserve(&out->gathering, LINK_HEADER_BYTES + bytes);
        if (*ret) {
            char *to = out->gathering.at + out->gathering.tail;

            memcpy(to, head, LINK_HEADER_BYTES);
            copy_parts(to + LINK_HEADER_BYTES, parts, n_parts);
            out->gathering.tail += LINK_HEADER_BYTES + bytes;
            out->n_gathered += LINK_HEADER_BYTES + bytes;
            __atomic_fetch_add(&out->waiting_bytes, LINK_HEADER_BYTES + bytes, __ATOMIC_RELAXED);
        }
    }
    pthread_mutex_unlock(&out->lock);
    return !active;
}

static void ring_push(struct link_out *out, uint16_t id)
{
    struct link_ring *ring = is_bulk(id) ? &out->bulk : &out->ring;

    out->channels[id].next = NO_CHANNEL;
    if (ring->tail == NO_CHANNEL) ring->head = id;
    else out->channels[ring->tail].next = id;
    ring->tail = id;
}

static uint16_t ring_pop(struct link_out *out, struct link_ring *ring)
{
    uint16_t id = ring->head;

    ring->head = out->channels[id].next;
    if (ring->head == NO_CHANNEL) ring->tail = NO_CHANNEL;
    return id;
}

static bool put_message(struct link_out *out, uint16_t id, struct message *message)
{
    struct channel *channel = &out->channels[id];
    bool queued;

    pthread_mutex_lock(&out->lock);
    queued = link_accepts(out, message->kind);
    if (queued) {
        if (channel->head == NULL) {
            channel->head = message;
            channel->after = out->n_gathered;
            ring_push(out, id);
        } else {
            channel->tail->next = message;
        }
        channel->tail = message;
        __atomic_fetch_add(&out->waiting_bytes, LINK_HEADER_BYTES + message->bytes,
                           __ATOMIC_RELAXED);
    }
    pthread_mutex_unlock(&out->lock);
    return queued;
}

bool link_put(struct link_out *out, uint8_t kind, uint16_t channel, const struct loom_slice *parts,
              size_t n_parts)
{
    struct message *message;
    size_t bytes = 0;
    bool queued;

    ASSERT(kind > 0 && kind < LINK_KINDS && channel < LINK_CHANNELS_MAX);
    for (size_t i = 0; i < n_parts; i++) bytes += parts[i].len;
    if (bytes > LINK_MESSAGE_MAX || !link_accepts(out, kind)) return false;
    if (bytes < LINK_COMPRESS_MIN && !is_bulk(channel)) {
        struct link_header head = {
            .bytes = LINK_BODY_MIN + (uint32_t)bytes, .kind = kind, .channel = channel};

        head.crc = crc32c(0, &head.kind, LINK_BODY_MIN);
        for (size_t i = 0; i < n_parts; i++)
            head.crc = crc32c(head.crc, parts[i].data, parts[i].len);
        if (put_small(out, channel, (const char *)&head, bytes, parts, n_parts, &queued))
            return queued;
    }
    if (bytes > HUGE_BYTES && !mem_is_available(bytes)) return false;
    message = mem_alloc(MEM_LOG, sizeof *message + bytes);
    if (message == NULL) return false;
    *message = (struct message){.bytes = bytes, .kind = kind};
    copy_parts(message->payload, parts, n_parts);
    queued = put_message(out, channel, message);
    if (!queued) mem_free(MEM_LOG, message);
    return queued;
}

/* ---- building frames ------------------------------------------------------------------------- */

/* link_refill() swaps the gathering and draining buffers if the draining buffer is empty. It
 * returns true if the draining buffer then holds data. */
static bool link_refill(struct link_out *out)
{
    struct buffer empty = out->draining;

    if (empty.head < empty.tail) return true;
    if (empty.capacity > LINK_CHUNK_BYTES &&
        empty.capacity > headroom_part(128, 0, BUFFER_KEEP_BYTES))
        buffer_clear(&empty);
    empty.head = empty.tail = 0;
    pthread_mutex_lock(&out->lock);
    out->draining = out->gathering;
    out->gathering = empty;
    pthread_mutex_unlock(&out->lock);
    return out->draining.tail > 0;
}

/* take_small() copies whole frames of small messages to `to`, at most LINK_FRAME_MAX bytes. */
static size_t take_small(struct link_out *out, char *to)
{
    struct buffer *from = &out->draining;
    size_t bytes = 0;

    if (!link_refill(out)) return 0;
    while (from->head + bytes < from->tail) {
        struct link_header head;

        memcpy(&head, from->at + from->head + bytes, sizeof head);
        if (bytes + LINK_BODY_OFFSET + head.bytes > LINK_FRAME_MAX) break;
        bytes += LINK_BODY_OFFSET + head.bytes;
    }
    memcpy(to, from->at + from->head, bytes);
    from->head += bytes;
    out->n_taken += bytes;
    __atomic_fetch_sub(&out->waiting_bytes, bytes, __ATOMIC_RELAXED);
    return bytes;
}

/* compress_chunk() writes the chunk's u32 length and its LZ4 block to `to`. It returns their size,
 * or 0 if compression saves less than one eighth. */
static size_t compress_chunk(struct loom_slice chunk, char *to)
{
    uint32_t raw_bytes = (uint32_t)chunk.len;
    size_t capacity = chunk.len - chunk.len / 8 - sizeof raw_bytes;
    int packed =
        LZ4_compress_default(chunk.data, to + sizeof raw_bytes, (int)chunk.len, (int)capacity);

    if (packed <= 0) return 0;
    memcpy(to, &raw_bytes, sizeof raw_bytes);
    return sizeof raw_bytes + (size_t)packed;
}

/* write_chunk() writes the next frame of a message to `to`. It returns the size of the frame, which
 * is at most LINK_FRAME_MAX. */
static size_t write_chunk(struct message *message, uint16_t channel, char *to)
{
    struct loom_slice chunk =
        slice_of(message->payload + message->sent, message->bytes - message->sent);
    struct link_header head = {.kind = message->kind, .channel = channel};
    size_t at = sizeof head, packed = 0;

    if (chunk.len > LINK_CHUNK_BYTES) {
        chunk.len = LINK_CHUNK_BYTES;
        head.flags |= LINK_MORE;
        if (message->sent == 0) {
            uint32_t total = (uint32_t)message->bytes;

            head.flags |= LINK_FIRST;
            memcpy(to + at, &total, sizeof total);
            at += sizeof total;
        }
    }
    /* The bulk channels carry snapshots, which are already compressed. */
    if (chunk.len >= LINK_COMPRESS_MIN && !message->incompressible && !is_bulk(channel)) {
        packed = compress_chunk(chunk, to + at);
        if (packed > 0) head.flags |= LINK_COMPRESSED;
        else message->incompressible = true;
    }
    if (packed == 0 && chunk.len > 0) memcpy(to + at, chunk.data, chunk.len);
    at += packed > 0 ? packed : chunk.len;
    message->sent += chunk.len;
    head.bytes = (uint32_t)(at - LINK_BODY_OFFSET);
    memcpy(to, &head, sizeof head);
    head.crc = crc32c(0, to + LINK_BODY_OFFSET, head.bytes);
    memcpy(to, &head, sizeof head);
    return at;
}

/* next_channel() removes the next channel from its round-robin list and returns it, or NO_CHANNEL.
 * The channel stays active. A bulk channel is chosen only if nothing else is queued. */
static uint16_t next_channel(struct link_out *out)
{
    uint16_t id = NO_CHANNEL;
    bool small = out->draining.head < out->draining.tail;

    pthread_mutex_lock(&out->lock);
    small = small || out->gathering.tail > 0;
    if (out->ring.head != NO_CHANNEL) {
        if (out->channels[out->ring.head].after <= out->n_taken) id = ring_pop(out, &out->ring);
    } else if (out->bulk.head != NO_CHANNEL && !small) {
        id = ring_pop(out, &out->bulk);
    }
    pthread_mutex_unlock(&out->lock);
    return id;
}

/* message_done() frees the first message of a channel after its last chunk was taken. It returns
 * the next message, or NULL. */
static struct message *message_done(struct link_out *out, struct channel *channel)
{
    struct message *done = channel->head, *next;

    pthread_mutex_lock(&out->lock);
    next = channel->head = done->next;
    pthread_mutex_unlock(&out->lock);
    __atomic_fetch_sub(&out->waiting_bytes, LINK_HEADER_BYTES + done->bytes, __ATOMIC_RELAXED);
    mem_free(MEM_LOG, done);
    return next;
}

/* take_chunks() serves the next active channel. It writes one chunk, or several messages that
 * together fit into LINK_FRAME_MAX bytes. */
static size_t take_chunks(struct link_out *out, char *to)
{
    uint16_t id = next_channel(out);
    struct channel *channel;
    struct message *message;
    size_t bytes = 0;

    if (id == NO_CHANNEL) return 0;
    channel = &out->channels[id];
    message = channel->head;
    do {
        bytes += write_chunk(message, id, to + bytes);
        if (message->sent == message->bytes) message = message_done(out, channel);
    } while (message != NULL && message->sent == 0 &&
             bytes + LINK_HEADER_BYTES + message->bytes <= LINK_FRAME_MAX);
    if (message == NULL) return bytes;
    pthread_mutex_lock(&out->lock);
    ring_push(out, id);
    pthread_mutex_unlock(&out->lock);
    return bytes;
}

size_t link_take(struct link_out *out, char *to, size_t capacity)
{
    size_t bytes = 0, taken;

    ASSERT(capacity >= LINK_FRAME_MAX);
    while (capacity - bytes >= LINK_FRAME_MAX && link_waiting(out)) {
        taken = out->chunks_next ? take_chunks(out, to + bytes) : take_small(out, to + bytes);
        out->chunks_next = !out->chunks_next;
        if (taken == 0)
            taken = out->chunks_next ? take_chunks(out, to + bytes) : take_small(out, to + bytes);
        if (taken == 0) break;
        bytes += taken;
    }
    return bytes;
}

/* ---- receiving ------------------------------------------------------------------------------- */

/* The receiving side splits bytes into frames and
 * reassembles frames into messages.
 *
 * The input is untrusted. A length is validated before its data is awaited. The buffer of a message
 * grows only as its data arrives. The total size of partly received messages on a connection is
 * limited. */

#define LENGTHS_BYTES 8u /* Maximum size of the length fields that precede a payload. */
/* Initial buffer size for a chunked message, allocated before its data arrives. */
#define GROWS_FROM_BYTES (UINT64_C(1) << 20)

/* A message that has been received in part. */
struct partial {
    char *at;
    /* Announced, received and allocated sizes. total_bytes is 0 if no message is in progress. */
    uint32_t total_bytes, bytes, capacity;
    uint8_t kind;
};

struct link_in {
    char *frame; /* Buffer for a frame that has been received only in part. */
    size_t frame_bytes, frame_capacity;
    char *unpacked;         /* Decompression buffer of LINK_CHUNK_BYTES, allocated on first use. */
    uint64_t offset;        /* Offset of the current frame in the connection. */
    uint64_t partial_bytes; /* Sum of the announced sizes of all partial messages. */
    struct partial partials[LINK_CHANNELS_MAX];
};

/* The arguments of one link_feed() call. */
struct feed {
    struct link_in *in;
    uint64_t limit_bytes;
    int (*each)(void *arg, uint8_t kind, uint16_t channel, struct loom_slice payload,
                struct error *error);
    void *arg;
    struct error *error;
};

struct link_in *link_in_new(void) { return mem_zalloc(MEM_LOG, sizeof(struct link_in)); }

void link_in_free(struct link_in *in)
{
    if (in == NULL) return;
    for (uint32_t i = 0; i < LINK_CHANNELS_MAX; i++) mem_free(MEM_LOG, in->partials[i].at);
    mem_free(MEM_LOG, in->frame);
    mem_free(MEM_LOG, in->unpacked);
    mem_free(MEM_LOG, in);
}

static int link_corrupt(const struct feed *feed, const char *reason)
{
    return error_set(feed->error, LOOM_E_CORRUPT,
                     "corrupt frame from peer: %s (at byte %" PRIu64 " of the connection)", reason,
                     feed->in->offset);
}

static int no_memory(const struct feed *feed, uint64_t bytes)
{
    return error_set(feed->error, LOOM_E_NOMEM,
                     "cannot receive peer message of %" PRIu64 " bytes: out of memory", bytes);
}

static int too_large(const struct feed *feed, uint64_t bytes)
{
    return error_set(feed->error, LOOM_E_LIMIT,
                     "peer message size limit exceeded: %" PRIu64 " bytes, limit %" PRIu64, bytes,
                     feed->limit_bytes);
}

/* ---- chunked messages ------------------------------------------------------------------------ */

static int partial_begin(const struct feed *feed, struct partial *partial, uint8_t kind,
                         struct loom_slice *payload)
{
    struct link_in *in = feed->in;
    uint32_t total;

    if (partial->total_bytes > 0)
        return link_corrupt(feed, "a message starts before the previous one is complete");
    if (payload->len < sizeof total) return link_corrupt(feed, "the frame is too short");
    memcpy(&total, payload->data, sizeof total);
    *payload = slice_of(payload->data + sizeof total, payload->len - sizeof total);
    if (total <= LINK_CHUNK_BYTES)
        return link_corrupt(feed, "a small message is split into chunks");
    if (total > feed->limit_bytes) return too_large(feed, total);
    if (in->partial_bytes + total > LINK_PARTIAL_BYTES_MAX)
        return error_set(feed->error, LOOM_E_LIMIT,
                         "limit on partly received peer messages exceeded: %" PRIu64 " bytes",
                         in->partial_bytes + total);
    in->partial_bytes += total;
    *partial = (struct partial){.total_bytes = total, .kind = kind};
    return 0;
}

bool link_prepay(uint64_t bytes)
{
    return bytes <= HUGE_BYTES || mem_prepay(bytes, PREPAY_WAIT_MS);
}

/* partial_reserve() grows the message buffer for `bytes` more bytes and returns the position to
 * write them at. It returns NULL if memory is exhausted. */
static char *partial_reserve(struct partial *partial, uint32_t bytes)
{
    uint64_t capacity = partial->capacity ? partial->capacity * UINT64_C(2) : GROWS_FROM_BYTES;
    char *at;

    if (partial->capacity - partial->bytes >= bytes) return partial->at + partial->bytes;
    /* Further doubling would need space for two large buffers at once. */
    if (capacity > partial->total_bytes || capacity > 2 * HUGE_BYTES)
        capacity = partial->total_bytes;
    if (!link_prepay(capacity)) return NULL;
    at = mem_realloc(MEM_LOG, partial->at, capacity);
    mem_prepay_end();
    if (at == NULL) return NULL;
    partial->at = at;
    partial->capacity = (uint32_t)capacity;
    return at + partial->bytes;
}

static int partial_end(const struct feed *feed, struct partial *partial, uint16_t channel)
{
    struct partial whole = *partial;
    int rc;

    *partial = (struct partial){0};
    feed->in->partial_bytes -= whole.total_bytes;
    rc = feed->each(feed->arg, whole.kind, channel, slice_of(whole.at, whole.bytes), feed->error);
    mem_free(MEM_LOG, whole.at);
    return rc;
}

/* ---- a frame ------------------------------------------------------------------------------ */

/* decompress_chunk() decompresses into `to`, or into the connection's own buffer if `to` is
 * NULL. */
static int decompress_chunk(const struct feed *feed, struct loom_slice packed, char *to,
                            struct loom_slice *ret)
{
    struct link_in *in = feed->in;
    uint32_t bytes;

    memcpy(&bytes, packed.data, sizeof bytes);
    if (to == NULL) {
        if (in->unpacked == NULL) in->unpacked = mem_alloc(MEM_LOG, LINK_CHUNK_BYTES);
        if (in->unpacked == NULL) return no_memory(feed, LINK_CHUNK_BYTES);
        to = in->unpacked;
    }
    if (LZ4_decompress_safe(packed.data + sizeof bytes, to, (int)(packed.len - sizeof bytes),
                            (int)bytes) != (int)bytes)
        return link_corrupt(feed, "LZ4 decompression failed");
    *ret = slice_of(to, bytes);
    return 0;
}

/* unpacked_bytes() returns the uncompressed size of a payload. It returns 0 for a compressed
 * payload that is too short. */
static uint32_t unpacked_bytes(const struct link_header *head, struct loom_slice payload)
{
    uint32_t bytes;

    if (!(head->flags & LINK_COMPRESSED)) return (uint32_t)payload.len;
    if (payload.len <= sizeof bytes) return 0;
    memcpy(&bytes, payload.data, sizeof bytes);
    return bytes;
}

static int receive_chunk(const struct feed *feed, const struct link_header *head,
                         struct loom_slice payload)
{
    struct partial *partial = &feed->in->partials[head->channel];
    bool more = (head->flags & LINK_MORE) != 0;
    uint32_t bytes;
    char *to;
    int rc;

    if (head->flags & LINK_FIRST) {
        rc = partial_begin(feed, partial, head->kind, &payload);
        if (rc) return rc;
    }
    bytes = unpacked_bytes(head, payload);
    if (partial->total_bytes == 0 || partial->kind != head->kind)
        return link_corrupt(feed, "a chunk belongs to no message");
    bool has_invalid_size =
        bytes == 0 || bytes > LINK_CHUNK_BYTES || bytes > partial->total_bytes - partial->bytes;

    if (has_invalid_size || more == (bytes == partial->total_bytes - partial->bytes))
        return link_corrupt(feed, "a chunk does not match the length of its message");
    to = partial_reserve(partial, bytes);
    if (to == NULL) return no_memory(feed, partial->total_bytes);
    if (head->flags & LINK_COMPRESSED) {
        rc = decompress_chunk(feed, payload, to, &payload);
        if (rc) return rc;
    } else {
        memcpy(to, payload.data, bytes);
    }
    partial->bytes += bytes;
    return more ? 0 : partial_end(feed, partial, head->channel);
}

static int receive_whole(const struct feed *feed, const struct link_header *head,
                         struct loom_slice payload)
{
    uint32_t bytes = unpacked_bytes(head, payload);
    int rc;

    if (bytes > LINK_CHUNK_BYTES || (bytes == 0 && (head->flags & LINK_COMPRESSED)))
        return link_corrupt(feed, "the payload length is invalid");
    if (bytes > feed->limit_bytes) return too_large(feed, bytes);
    if (head->flags & LINK_COMPRESSED) {
        rc = decompress_chunk(feed, payload, NULL, &payload);
        if (rc) return rc;
    }
    struct loom_slice borrowed = buffer_borrow(payload);

    rc = feed->each(feed->arg, head->kind, head->channel, borrowed, feed->error);
    buffer_return(borrowed, payload);
    return rc;
}

/* receive_frame() validates and processes one complete frame. */
static int receive_frame(const struct feed *feed, struct loom_slice bytes)
{
    struct link_header head;
    struct loom_slice payload =
        slice_of(bytes.data + LINK_HEADER_BYTES, bytes.len - LINK_HEADER_BYTES);
    int rc;

    memcpy(&head, bytes.data, sizeof head);
    if (crc32c(0, bytes.data + LINK_BODY_OFFSET, head.bytes) != head.crc)
        return link_corrupt(feed, "checksum mismatch");
    bool has_unknown_kind = head.kind == 0 || head.kind >= LINK_KINDS;

    if (has_unknown_kind || head.channel >= LINK_CHANNELS_MAX || (head.flags & ~LINK_FLAGS) != 0)
        return link_corrupt(feed, "unknown message kind, channel or flags");
    if ((head.flags & (LINK_FIRST | LINK_MORE)) != 0 ||
        feed->in->partials[head.channel].total_bytes > 0)
        rc = receive_chunk(feed, &head, payload);
    else rc = receive_whole(feed, &head, payload);
    feed->in->offset += bytes.len;
    return rc;
}

/* ---- bytes -------------------------------------------------------------------------------- */

/* frame_size() validates the length field at `at` and stores the size of the whole frame in *ret.
 * At least four bytes must be readable. */
static int frame_size(const struct feed *feed, const char *at, size_t *ret)
{
    uint32_t body_bytes;

    memcpy(&body_bytes, at, sizeof body_bytes);
    if (body_bytes < LINK_BODY_MIN || body_bytes > LINK_BODY_MAX)
        return link_corrupt(
            feed, "invalid frame length; the sender may not be using the cluster bus protocol");
    if (body_bytes > LINK_BODY_MIN + LENGTHS_BYTES &&
        body_bytes - LINK_BODY_MIN - LENGTHS_BYTES > feed->limit_bytes)
        return too_large(feed, body_bytes - LINK_BODY_MIN);
    *ret = LINK_BODY_OFFSET + body_bytes;
    return 0;
}

/* fill_partial() moves input into the buffer of the incomplete frame until it holds `upto` bytes or
 * the input is used up. */
static int fill_partial(const struct feed *feed, struct loom_slice *bytes, size_t upto)
{
    struct link_in *in = feed->in;
    size_t n = upto - in->frame_bytes;

    if (upto > in->frame_capacity) {
        char *at = mem_realloc(MEM_LOG, in->frame, upto);

        if (at == NULL) return no_memory(feed, upto);
        in->frame = at;
        in->frame_capacity = upto;
    }
    if (n > bytes->len) n = bytes->len;
    memcpy(in->frame + in->frame_bytes, bytes->data, n);
    in->frame_bytes += n;
    *bytes = slice_of(bytes->data + n, bytes->len - n);
    return 0;
}

/* continue_partial() adds input to an incomplete frame and processes the frame once it is
 * complete. */
static int continue_partial(const struct feed *feed, struct loom_slice *bytes)
{
    struct link_in *in = feed->in;
    size_t size = 0;
    int rc = 0;

    if (in->frame_bytes < sizeof(uint32_t)) rc = fill_partial(feed, bytes, sizeof(uint32_t));
    if (rc || in->frame_bytes < sizeof(uint32_t)) return rc;
    rc = frame_size(feed, in->frame, &size);
    if (rc == 0) rc = fill_partial(feed, bytes, size);
    if (rc || in->frame_bytes < size) return rc;
    in->frame_bytes = 0;
    return receive_frame(feed, slice_of(in->frame, size));
}

int link_feed(struct link_in *in, struct loom_slice bytes, uint64_t limit_bytes,
              int (*each)(void *arg, uint8_t kind, uint16_t channel, struct loom_slice payload,
                          struct error *error),
              void *arg, struct error *error)
{
    struct feed feed = {in, limit_bytes, each, arg, error};
    size_t size = 0;
    int rc = 0;

    while (rc == 0 && bytes.len > 0) {
        if (in->frame_bytes > 0 || bytes.len < sizeof(uint32_t)) {
            rc = continue_partial(&feed, &bytes);
            continue;
        }
        rc = frame_size(&feed, bytes.data, &size);
        if (rc) break;
        if (size > bytes.len) {
            rc = fill_partial(&feed, &bytes, size);
            continue;
        }
        rc = receive_frame(&feed, slice_of(bytes.data, size));
        bytes = slice_of(bytes.data + size, bytes.len - size);
    }
    return rc;
}
