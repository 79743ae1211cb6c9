/* This file implements the receiving side of a link (link.h). It splits bytes into frames and
 * reassembles frames into messages.
 *
 * The input is untrusted. A length is validated before its data is awaited. The buffer of a message
 * grows only as its data arrives. The total size of partly received messages on a connection is
 * limited. */
#include <inttypes.h>
#include <lz4.h>
#include <string.h>

#include "core/base/buffer_poison.h"
#include "core/base/crc32c.h"
#include "core/base/mem.h"
#include "plugins/internal/cluster/transport/link_frame.h"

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

struct link_in *link_in_new(void) { return mem_zalloc(MEM_BUFFER, sizeof(struct link_in)); }

void link_in_free(struct link_in *in)
{
    if (in == NULL) return;
    for (uint32_t i = 0; i < LINK_CHANNELS_MAX; i++) mem_free(MEM_BUFFER, in->partials[i].at);
    mem_free(MEM_BUFFER, in->frame);
    mem_free(MEM_BUFFER, in->unpacked);
    mem_free(MEM_BUFFER, in);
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

/* partial_reserve() grows the message buffer for `bytes` more bytes and returns the position to
 * write them at. It returns NULL if memory is exhausted. */
static char *partial_reserve(struct partial *partial, uint32_t bytes)
{
    uint64_t capacity = partial->capacity ? partial->capacity * UINT64_C(2) : GROWS_FROM_BYTES;
    char *at;

    if (partial->capacity - partial->bytes >= bytes) return partial->at + partial->bytes;
    if (capacity > partial->total_bytes) capacity = partial->total_bytes;
    at = mem_realloc(MEM_BUFFER, partial->at, capacity);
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
    mem_free(MEM_BUFFER, whole.at);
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
        if (in->unpacked == NULL) in->unpacked = mem_alloc(MEM_BUFFER, LINK_CHUNK_BYTES);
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
        char *at = mem_realloc(MEM_BUFFER, in->frame, upto);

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
