/* This fuzz target tests the framing of peer connections. link_in must not crash or leak, and must produce the same
 * messages however the input is split. It must also decode all output of link_out.
 *
 *   byte 0   bit 0: correct the checksum of every frame
 *            bit 1: the data is a list of messages to send (channel, length / 256) instead of frames
 *            bits 2 to 3: the size limit
 *   byte 1   seed for the split points
 *   rest     the data
 */
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "core/base/crc32c.h"
#include "core/base/mem.h"
#include "core/base/random.h"
#include "plugins/internal/cluster/transport/link.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

/* What was heard, as one number a stream: order within each counts, not between them. */
struct heard {
    uint32_t streams[LINK_CHANNELS_MAX];
    uint64_t n, bytes;
};

static void add(struct heard *heard, uint8_t kind, uint16_t stream, const char *at, size_t bytes)
{
    uint32_t *sum = &heard->streams[stream];

    *sum = crc32c(*sum, &kind, 1);
    *sum = crc32c(*sum, &bytes, sizeof bytes);
    *sum = crc32c(*sum, at, bytes);
    heard->n++;
    heard->bytes += bytes;
}

static int hear(void *arg, uint8_t kind, uint16_t stream, struct loom_slice payload, struct error *error)
{
    (void)error;
    add(arg, kind, stream, payload.data, payload.len);
    return 0;
}

static void must(bool holds, const char *what)
{
    if (holds) return;
    fprintf(stderr, "broken promise: %s\n", what);
    abort();
}

/* Pieces of exactly their size, so that a sanitizer sees what reads past them. */
static int feed(struct loom_slice all, uint64_t limit, struct random *cuts, struct heard *heard)
{
    struct link_in *in = link_in_new();
    struct error error = {0};
    int rc = 0;

    while (rc == 0 && all.len > 0) {
        size_t n = cuts ? 1 + random_below(cuts, UINT64_C(1) << random_below(cuts, 14)) : all.len;
        char *piece;

        if (n > all.len) n = all.len;
        piece = malloc(n);
        memcpy(piece, all.data, n);
        rc = link_feed(in, slice_of(piece, n), limit, hear, heard, &error);
        must(rc == error.code, "a code and its sentence go together");
        free(piece);
        all = slice_of(all.data + n, all.len - n);
    }
    link_in_free(in);
    return rc;
}

static void make_good(char *at, size_t bytes)
{
    uint32_t rest, crc;

    for (size_t i = 0; bytes - i >= 12; i += 8 + rest) {
        memcpy(&rest, at + i, sizeof rest);
        if (rest < 4 || rest > bytes - i - 8) return;
        crc = crc32c(0, at + i + 8, rest);
        memcpy(at + i + 4, &crc, sizeof crc);
    }
}

/* Messages of few streams and many lengths, taken as it happens. */
static void there_and_back(const uint8_t *data, size_t size)
{
    static char block[256 * 600], frames[4 * LINK_FRAME_MAX];
    struct link_out *out = link_out_new(LINK_HIGH_MAX);
    struct link_in *in = link_in_new();
    struct heard put = {0}, heard = {0};
    struct error error;
    size_t n;

    link_out_open(out);
    for (size_t i = 0; i + 2 < size && put.bytes < (1u << 20); i += 3) {
        uint16_t stream = (uint16_t)(data[i] % 4 == 3 ? LINK_CHANNEL_BULK : data[i] % 4);
        size_t bytes = data[i + 1] * (data[i] & 64 ? 600u : 16u);

        if (data[i] & 128) {
            n = link_take(out, frames, LINK_FRAME_MAX + data[i + 2] * (size_t)700);
            must(link_feed(in, slice_of(frames, n), UINT32_MAX, hear, &heard, &error) == 0, "what is taken is good");
        }
        memset(block, data[i + 2], bytes);
        for (size_t j = 0; data[i + 2] % 2 && j < bytes; j++) block[j] = (char)(j * 2654435761u >> 11);
        must(link_put(out, LINK_RAFT, stream, &(struct loom_slice){block, bytes}, 1), "it is taken");
        add(&put, LINK_RAFT, stream, block, bytes);
    }
    while ((n = link_take(out, frames, sizeof frames)) > 0)
        must(link_feed(in, slice_of(frames, n), UINT32_MAX, hear, &heard, &error) == 0, "what is taken is good");
    must(!link_waiting(out), "nothing is left");
    must(memcmp(&put, &heard, sizeof put) == 0, "what is put arrives, in order");
    link_out_free(out);
    link_in_free(in);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    static const uint64_t limits[] = {100, 5000, 200000, LINK_MESSAGE_MAX};
    struct heard whole = {0}, cut = {0};
    struct random random;
    uint64_t limit;
    char *bytes;
    int rc;

    if (size < 2) return 0;
    limit = limits[data[0] >> 2 & 3];
    random_seed(&random, data[1]);
    bytes = malloc(size);
    memcpy(bytes, data + 2, size - 2);
    if (data[0] & 2) {
        there_and_back(data + 2, size - 2);
    } else {
        if (data[0] & 1) make_good(bytes, size - 2);
        rc = feed(slice_of(bytes, size - 2), limit, NULL, &whole);
        must(feed(slice_of(bytes, size - 2), limit, &random, &cut) == rc, "cuts change nothing");
        must(memcmp(&whole, &cut, sizeof whole) == 0, "the same messages, however they are cut");
    }
    free(bytes);
    must(mem_used(MEM_LOG) == 0, "nothing is left");
    return 0;
}
