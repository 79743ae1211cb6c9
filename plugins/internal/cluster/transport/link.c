/* This file implements the send queue of a link, which turns messages into frames (link.h).
 * link_in.c implements the receiving side.
 *
 *   link_put --small--> [gathering] --swapped--> [draining] --\
 *            --large--> channel: message, message, ...  -------+--> link_take
 *
 * A channel that has its own list of messages is active. An active channel is in a round-robin list
 * (struct link_ring), and every new message for it, even a small one, is appended to the channel's
 * list. The gathering buffer may still hold earlier messages of a newly active channel, so the
 * channel's first chunk waits until these bytes have been taken. */
#include <lz4.h>
#include <pthread.h>
#include <string.h>

#include "core/base/crc32c.h"
#include "core/base/mem.h"
#include "core/base/mutex.h"
#include "plugins/internal/cluster/transport/link_frame.h"

/* A larger buffer is freed when it becomes empty. */
#define BUFFER_KEEP_BYTES (UINT64_C(4) << 20)
#define BUFFER_MIN_BYTES (UINT64_C(16) << 10)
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
    struct link_out *out = mem_zalloc(MEM_BUFFER, sizeof *out);

    ASSERT(high_bytes > 0 && high_bytes <= LINK_HIGH_MAX);
    if (out == NULL) return NULL;
    mutex_init_adaptive(&out->lock);
    out->high_bytes = high_bytes;
    out->ring = out->bulk = (struct link_ring){NO_CHANNEL, NO_CHANNEL};
    return out;
}

static void buffer_clear(struct buffer *buffer)
{
    mem_free(MEM_BUFFER, buffer->at);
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
            mem_free(MEM_BUFFER, m);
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
    mem_free(MEM_BUFFER, out);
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

bool link_out_full(const struct link_out *out) { return link_out_bytes(out) > out->high_bytes; }

bool link_out_half_full(const struct link_out *out)
{
    return link_out_bytes(out) > out->high_bytes / 2;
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
    at = mem_realloc(MEM_BUFFER, buffer->at, capacity);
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
    message = mem_alloc(MEM_BUFFER, sizeof *message + bytes);
    if (message == NULL) return false;
    *message = (struct message){.bytes = bytes, .kind = kind};
    copy_parts(message->payload, parts, n_parts);
    queued = put_message(out, channel, message);
    if (!queued) mem_free(MEM_BUFFER, message);
    return queued;
}

/* ---- building frames ------------------------------------------------------------------------- */

/* link_refill() swaps the gathering and draining buffers if the draining buffer is empty. It
 * returns true if the draining buffer then holds data. */
static bool link_refill(struct link_out *out)
{
    struct buffer empty = out->draining;

    if (empty.head < empty.tail) return true;
    if (empty.capacity > BUFFER_KEEP_BYTES) buffer_clear(&empty);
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
    mem_free(MEM_BUFFER, done);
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
