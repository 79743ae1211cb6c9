/* This file tests the framing between nodes. Each channel preserves message order, large messages do not block other
 * channels, and all input is validated. */
#include <criterion/criterion.h>
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "core/base/crc32c.h"
#include "core/base/mem.h"
#include "core/base/random.h"
#include "plugins/internal/cluster/transport/link.h"

#define HIGH (UINT64_C(64) << 20)
#define GROUP (LINK_CHANNEL_GROUP + 3)

/* What arrived: a list of (kind, stream, bytes, checksum), and the last payload. */
struct heard {
    size_t n;
    struct {
        uint8_t kind;
        uint16_t stream;
        size_t bytes;
        uint32_t crc;
    } all[4096];
    char last[256];
    int refuse; /* what each() says to all of them */
};

static int hear(void *arg, uint8_t kind, uint16_t stream, struct loom_slice payload, struct error *error)
{
    struct heard *heard = arg;

    cr_assert_lt(heard->n, 4096);
    heard->all[heard->n].kind = kind;
    heard->all[heard->n].stream = stream;
    heard->all[heard->n].bytes = payload.len;
    heard->all[heard->n++].crc = crc32c(0, payload.data, payload.len);
    snprintf(heard->last, sizeof heard->last, "%.*s", payload.len > 200 ? 200 : (int)payload.len, payload.data);
    return heard->refuse ? error_set(error, heard->refuse, "refused by the test") : 0;
}

static bool put(struct link_out *out, uint16_t stream, const void *at, size_t bytes)
{
    struct loom_slice part = slice_of(at, bytes);

    return link_put(out, LINK_RAFT, stream, &part, 1);
}

static struct link_out *opened(uint64_t high)
{
    struct link_out *out = link_out_new(high);

    link_out_open(out);
    return out;
}

/* Bytes that do not pack, and bytes that do. */
static char *noise(size_t bytes, uint64_t seed)
{
    char *at = malloc(bytes + 8);
    struct random random;

    random_seed(&random, seed);
    for (size_t i = 0; i < bytes; i += 8) {
        uint64_t r = random_next(&random);

        memcpy(at + i, &r, 8);
    }
    return at;
}

static char *text(size_t bytes, char c)
{
    char *at = malloc(bytes + 1);

    for (size_t i = 0; i < bytes; i++) at[i] = (char)(c + i % 7);
    return at;
}

/* Everything that waits, as one run of bytes. */
static struct loom_slice drain(struct link_out *out)
{
    static char *all;
    size_t capacity = 8u << 20, bytes = 0, n;

    if (all == NULL) all = malloc(capacity);
    while ((n = link_take(out, all + bytes, capacity - bytes)) > 0) bytes += n;
    cr_assert_not(link_waiting(out));
    return slice_of(all, bytes);
}

static int feed(struct link_in *in, struct loom_slice bytes, struct heard *heard, struct error *error)
{
    return link_feed(in, bytes, LINK_MESSAGE_MAX, hear, heard, error);
}

Test(link, small_messages_come_as_they_were_put)
{
    struct link_out *out = opened(HIGH);
    struct link_in *in = link_in_new();
    struct heard *heard = calloc(1, sizeof *heard);
    struct loom_slice parts[3] = {slice_of("one ", 4), slice_of(NULL, 0), slice_of("message", 7)};
    struct error error;

    cr_assert(link_put(out, LINK_ECHO, GROUP, parts, 3));
    cr_assert(link_waiting(out));
    cr_assert_eq(link_out_bytes(out), 11 + LINK_HEADER_BYTES);
    cr_assert_eq(feed(in, drain(out), heard, &error), 0);
    cr_assert_eq(heard->n, 1);
    cr_assert_eq(heard->all[0].kind, LINK_ECHO);
    cr_assert_eq(heard->all[0].stream, GROUP);
    cr_assert_str_eq(heard->last, "one message");
    cr_assert(put(out, 0, NULL, 0));
    cr_assert_eq(feed(in, drain(out), heard, &error), 0);
    cr_assert_eq(heard->n, 2);
    cr_assert_eq(heard->all[1].bytes, 0);
    link_out_free(out);
    link_in_free(in);
    free(heard);
    cr_assert_eq(mem_used(MEM_LOG), 0);
}

Test(link, every_length_around_the_edges_arrives_whole_however_it_is_cut)
{
    static const size_t sizes[] = {1, 4095, 4096, 4097, 65535, 65536, 65537, 131072, 131073, 300000, 2500000};
    struct link_in *in = link_in_new();
    struct heard *heard = calloc(1, sizeof *heard);
    struct random random;
    struct error error;

    random_seed(&random, 7);
    for (int packs = 0; packs < 2; packs++) {
        for (size_t i = 0; i < sizeof sizes / sizeof *sizes; i++) {
            struct link_out *out = opened(HIGH);
            char *what = packs ? text(sizes[i], 'a') : noise(sizes[i], i);
            struct loom_slice all;

            put(out, GROUP, what, sizes[i]);
            all = drain(out);
            if (packs && sizes[i] > 4096) cr_assert_lt(all.len, sizes[i] / 2);
            cr_assert_leq(all.len, sizes[i] + 20 * (sizes[i] / LINK_CHUNK_BYTES + 1));
            heard->n = 0;
            while (all.len > 0) {
                size_t n = 1 + random_below(&random, 1u << random_below(&random, 19));

                if (n > all.len) n = all.len;
                cr_assert_eq(feed(in, slice_of(all.data, n), heard, &error), 0, "%s", error.text);
                all = slice_of(all.data + n, all.len - n);
            }
            cr_assert_eq(heard->n, 1);
            cr_assert_eq(heard->all[0].bytes, sizes[i]);
            cr_assert_eq(heard->all[0].crc, crc32c(0, what, sizes[i]));
            free(what);
            link_out_free(out);
        }
    }
    link_in_free(in);
    free(heard);
}

Test(link, a_large_message_lets_others_pass_and_its_own_stream_waits)
{
    struct link_out *out = opened(HIGH);
    struct link_in *in = link_in_new();
    struct heard *heard = calloc(1, sizeof *heard);
    char *large = noise(1 << 20, 1), *frames = malloc(LINK_FRAME_MAX);
    struct error error;
    size_t n, turns = 0;

    put(out, GROUP, "before", 6);
    put(out, GROUP, large, 1 << 20);
    put(out, GROUP, "after", 5);
    put(out, GROUP + 1, large, 1 << 19);
    while ((n = link_take(out, frames, LINK_FRAME_MAX)) > 0) {
        cr_assert_eq(feed(in, slice_of(frames, n), heard, &error), 0, "%s", error.text);
        if (turns++ == 3) put(out, GROUP + 2, "heartbeat", 9);
    }
    cr_assert_eq(heard->n, 5);
    cr_assert_eq(heard->all[0].bytes, 6);
    cr_assert_eq(heard->all[1].stream, GROUP + 2); /* long before the large ones */
    cr_assert_eq(heard->all[2].stream, GROUP + 1); /* they take turns: the shorter one is first */
    cr_assert_eq(heard->all[3].bytes, 1 << 20);
    cr_assert_eq(heard->all[4].bytes, 5);
    link_out_free(out);
    link_in_free(in);
    free(heard);
    free(large);
    free(frames);
}

Test(link, bulk_goes_when_nothing_else_waits)
{
    struct link_out *out = opened(HIGH);
    struct link_in *in = link_in_new();
    struct heard *heard = calloc(1, sizeof *heard);
    char *large = noise(1 << 18, 1);
    struct error error;

    put(out, LINK_CHANNEL_BULK, "bulk", 4);
    put(out, LINK_CHANNEL_BULK, large, 1 << 18);
    put(out, GROUP, large, 1 << 18);
    put(out, GROUP + 1, "small", 5);
    cr_assert_eq(feed(in, drain(out), heard, &error), 0);
    cr_assert_eq(heard->n, 4);
    cr_assert_eq(heard->all[0].stream, GROUP + 1);
    cr_assert_eq(heard->all[1].stream, GROUP);
    cr_assert_eq(heard->all[2].bytes, 4);
    cr_assert_eq(heard->all[3].bytes, 1 << 18);
    link_out_free(out);
    link_in_free(in);
    free(heard);
    free(large);
}

Test(link, large_streams_are_not_starved_by_small_messages)
{
    struct link_out *out = opened(HIGH);
    char *large = noise(1 << 20, 1), *frames = malloc(LINK_FRAME_MAX), small[2000] = {0};
    int turns = 0;

    put(out, GROUP, large, 1 << 20);
    while (link_out_bytes(out) > (1 << 20) || turns == 0) {
        for (int i = 0; i < 40; i++) put(out, GROUP + 1, small, sizeof small); /* more than a turn */
        link_take(out, frames, LINK_FRAME_MAX);
        cr_assert_lt(++turns, 100);
        if (turns > 33) break;
    }
    /* 16 pieces, every second turn: it is gone, and what waits is small. */
    cr_assert_lt(link_out_bytes(out), 40u * (uint64_t)turns * (sizeof small + LINK_HEADER_BYTES));
    link_out_free(out);
    free(large);
    free(frames);
}

Test(link, nothing_is_kept_for_another_connection)
{
    struct link_out *out = link_out_new(HIGH);
    char *large = noise(1 << 18, 1), *frames = malloc(LINK_FRAME_MAX);

    cr_assert_not(put(out, 0, "early", 5));
    link_out_open(out);
    cr_assert(put(out, 0, "x", 1));
    cr_assert(put(out, GROUP, large, 1 << 18));
    cr_assert_gt(link_take(out, frames, LINK_FRAME_MAX), 0);
    link_out_close(out);
    cr_assert_not(link_waiting(out));
    cr_assert_not(put(out, 0, "late", 4));
    link_out_open(out);
    cr_assert_eq(link_take(out, frames, LINK_FRAME_MAX), 0);
    cr_assert(put(out, GROUP, "again", 5));
    cr_assert_eq(link_take(out, frames, LINK_FRAME_MAX), 5 + LINK_HEADER_BYTES);
    link_out_free(out);
    free(large);
    free(frames);
    cr_assert_eq(mem_used(MEM_LOG), 0);
}

Test(link, what_waits_is_bounded)
{
    struct link_out *out = opened(10000);
    char block[4000] = {0}, *large = noise(1 << 20, 1);
    int n = 0;

    while (put(out, 0, block, sizeof block)) {
        cr_assert_eq(link_out_full(out), ++n * (sizeof block + LINK_HEADER_BYTES) > 10000);
        cr_assert_lt(n, 20);
    }
    cr_assert_eq(n, 10);
    cr_assert_not(put(out, GROUP, large, 1 << 20));
    const struct loom_slice answer = slice_of(block, sizeof block);

    while (link_put(out, LINK_REPLY, 0, &answer, 1)) cr_assert_lt(++n, 40);
    cr_assert_eq(n, 20, "somebody waits for answers: for them there is more room");
    cr_assert_not(link_accepts(out, LINK_REPLY));
    drain(out);
    cr_assert(put(out, GROUP, large, 1 << 20)); /* one is always let in */
    cr_assert_not(put(out, 0, "x", 1));
    drain(out);
    cr_assert(put(out, 0, "x", 1));
    link_out_free(out);
    free(large);
}

/* ---- in ----------------------------------------------------------------------------------- */

/* A stream with small, packed and large messages. */
static struct loom_slice sample(void)
{
    struct link_out *out = opened(HIGH);
    char *large = noise(70000, 3), *packs = text(9000, 'k');
    struct loom_slice all;

    put(out, GROUP, "first", 5);
    put(out, GROUP + 1, packs, 9000);
    put(out, GROUP + 2, large, 70000);
    all = drain(out);
    link_out_free(out);
    free(large);
    free(packs);
    return all;
}

Test(link, no_corrupt_byte_passes)
{
    struct loom_slice all = sample();
    struct heard *heard = calloc(1, sizeof *heard);
    char *bytes = malloc(all.len);
    struct error error;

    for (size_t i = 0; i < all.len; i += i < 400 ? 1 : 997) {
        struct link_in *in = link_in_new();
        int rc;

        memcpy(bytes, all.data, all.len);
        bytes[i] = (char)(bytes[i] ^ (1 << i % 8));
        heard->n = 0;
        rc = feed(in, slice_of(bytes, all.len), heard, &error);
        /* A length that has become longer waits for more; everything else is seen. */
        cr_assert(rc == LOOM_E_CORRUPT || (rc == 0 && heard->n < 3), "byte %zu: %d", i, rc);
        if (rc) cr_assert(strstr(error.text, "at byte "), "%s", error.text);
        link_in_free(in);
    }
    free(bytes);
    free(heard);
}

Test(link, what_is_cut_off_at_any_byte_waits)
{
    struct loom_slice all = sample();
    struct heard *heard = calloc(1, sizeof *heard);
    struct error error;

    for (size_t i = 0; i < all.len; i += i < 400 ? 1 : 499) {
        struct link_in *in = link_in_new();
        size_t n;

        heard->n = 0;
        cr_assert_eq(feed(in, slice_of(all.data, i), heard, &error), 0);
        n = heard->n;
        cr_assert_lt(n, 3);
        cr_assert_eq(feed(in, slice_of(all.data + i, all.len - i), heard, &error), 0, "%s", error.text);
        cr_assert_eq(heard->n, 3);
        link_in_free(in);
    }
    free(heard);
    cr_assert_eq(mem_used(MEM_LOG), 0);
}

/* A frame as an unauthenticated peer would make it, with a checksum that fits. */
static struct loom_slice forged(char *at, uint8_t kind, uint8_t flags, uint16_t stream, const void *payload,
                                size_t bytes)
{
    uint32_t rest = (uint32_t)bytes + 4, crc;

    memcpy(at, &rest, 4);
    at[8] = (char)kind;
    at[9] = (char)flags;
    memcpy(at + 10, &stream, 2);
    if (bytes > 0) memcpy(at + 12, payload, bytes);
    crc = crc32c(0, at + 8, rest);
    memcpy(at + 4, &crc, 4);
    return slice_of(at, 12 + bytes);
}

Test(link, an_unauthenticated_peer_is_refused)
{
    static const uint32_t huge = UINT32_MAX, long_one = 100000, whole = 1000;
    static char block[70000];
    static const struct {
        const char *what;
        uint8_t kind, flags;
        uint16_t stream;
        const void *payload;
        size_t bytes;
        int rc;
    } cases[] = {
        {"no kind", 0, 0, 0, "", 0, LOOM_E_CORRUPT},
        {"unknown kind", LINK_KINDS, 0, 0, "", 0, LOOM_E_CORRUPT},
        {"unknown flag", LINK_RAFT, 8, 0, "", 0, LOOM_E_CORRUPT},
        {"unknown stream", LINK_RAFT, 0, 1024, "", 0, LOOM_E_CORRUPT},
        {"first, no length", LINK_RAFT, 5, 0, "abc", 3, LOOM_E_CORRUPT},
        {"first, nothing follows", LINK_RAFT, 4, 0, &long_one, 4, LOOM_E_CORRUPT},
        {"first, no bytes", LINK_RAFT, 5, 0, &long_one, 4, LOOM_E_CORRUPT},
        {"first, too long", LINK_RAFT, 5, 0, &huge, 4, LOOM_E_LIMIT},
        {"first, too short", LINK_RAFT, 5, 0, &whole, 4, LOOM_E_CORRUPT},
        {"more, no first", LINK_RAFT, 1, 0, "abc", 3, LOOM_E_CORRUPT},
        {"packed, nothing", LINK_RAFT, 2, 0, "", 0, LOOM_E_CORRUPT},
        {"packed, no block", LINK_RAFT, 2, 0, &whole, 4, LOOM_E_CORRUPT},
        {"packed, huge", LINK_RAFT, 2, 0, "\xff\xff\xff\xff????", 8, LOOM_E_CORRUPT},
        {"packed, no LZ4", LINK_RAFT, 2, 0, "\x10\x27\0\0????", 8, LOOM_E_CORRUPT},
        {"too much for a frame", LINK_RAFT, 0, 0, block, 65600, LOOM_E_CORRUPT},
        {"too much unpacked", LINK_RAFT, 0, 0, block, 65540, LOOM_E_CORRUPT},
    };
    struct heard *heard = calloc(1, sizeof *heard);
    char *at = malloc(80000);
    struct error error;

    for (size_t i = 0; i < sizeof cases / sizeof *cases; i++) {
        struct link_in *in = link_in_new();
        struct loom_slice frame =
            forged(at, cases[i].kind, cases[i].flags, cases[i].stream, cases[i].payload, cases[i].bytes);

        cr_assert_eq(feed(in, frame, heard, &error), cases[i].rc, "%s", cases[i].what);
        link_in_free(in);
    }
    cr_assert_eq(heard->n, 0);
    for (size_t i = 0; i < 2; i++) {
        static const char *const other[] = {"*1\r\n$4\r\nPING\r\n", "GET / HTTP/1.1\r\n\r\n"};
        struct link_in *in = link_in_new();

        cr_assert_eq(feed(in, slice_of(other[i], strlen(other[i])), heard, &error), LOOM_E_CORRUPT);
        link_in_free(in);
    }
    free(at);
    free(heard);
    cr_assert_eq(mem_used(MEM_LOG), 0);
}

Test(link, the_limit_holds_before_anything_is_kept)
{
    struct link_out *out = opened(HIGH);
    struct link_in *in = link_in_new();
    struct heard *heard = calloc(1, sizeof *heard);
    char block[2000] = {1};
    struct loom_slice all;
    struct error error;

    put(out, 0, block, 1000);
    put(out, 0, block, 1001);
    all = drain(out);
    cr_assert_eq(link_feed(in, all, 1000, hear, heard, &error), LOOM_E_LIMIT);
    cr_assert_eq(heard->n, 1);
    link_in_free(in);
    in = link_in_new();
    put(out, 0, block, 2000);
    cr_assert_eq(link_feed(in, slice_of(drain(out).data, 4), 1000, hear, heard, &error), LOOM_E_LIMIT);
    link_in_free(in);
    link_out_free(out);
    free(heard);
}

Test(link, half_arrived_messages_are_bounded_together)
{
    struct link_in *in = link_in_new();
    struct heard *heard = calloc(1, sizeof *heard);
    uint32_t total = 600u << 20;
    char at[64], payload[5] = {0};
    struct error error = {0};
    int rc = 0;
    uint16_t n = 0;

    memcpy(payload, &total, 4);
    while (rc == 0 && n < 20) rc = feed(in, forged(at, LINK_RAFT, 5, n++, payload, 5), heard, &error);
    cr_assert_eq(rc, LOOM_E_LIMIT);
    cr_assert_eq(n, 6);
    cr_assert_leq(mem_used(MEM_LOG), 7u << 20); /* announced is not believed */
    link_in_free(in);
    free(heard);
}

Test(link, what_each_says_ends_it)
{
    struct loom_slice all = sample();
    struct link_in *in = link_in_new();
    struct heard *heard = calloc(1, sizeof *heard);
    struct error error;

    heard->refuse = LOOM_E_INVALID;
    cr_assert_eq(feed(in, all, heard, &error), LOOM_E_INVALID);
    cr_assert_eq(heard->n, 1);
    link_in_free(in);
    free(heard);
}

Test(link, without_memory_nothing_is_half_done)
{
    struct heard *heard = calloc(1, sizeof *heard);
    struct loom_slice all = sample();
    struct error error;
    char *large = noise(70000, 3);

    for (uint64_t k = 1; k < 10; k++) {
        struct link_in *in = link_in_new();
        size_t n = 0;
        int rc = 0;

        heard->n = 0;
        mem_fail_at(k);
        for (; rc == 0 && n < all.len; n += 900)
            rc = feed(in, slice_of(all.data + n, all.len - n < 900 ? all.len - n : 900), heard, &error);
        mem_fail_at(0);
        cr_assert(rc == LOOM_E_NOMEM || (rc == 0 && heard->n == 3), "%d", rc);
        link_in_free(in);
    }
    for (uint64_t k = 1; k < 4; k++) {
        struct link_out *out = opened(HIGH);
        struct link_in *in = link_in_new();
        size_t n = 0;

        mem_fail_at(k);
        n += put(out, 0, "small", 5);
        n += put(out, GROUP, large, 70000);
        n += put(out, GROUP, "small", 5);
        mem_fail_at(0);
        cr_assert_eq(n, 2);
        heard->n = 0;
        cr_assert_eq(feed(in, drain(out), heard, &error), 0);
        cr_assert_eq(heard->n, 2);
        link_out_free(out);
        link_in_free(in);
    }
    free(large);
    free(heard);
    cr_assert_eq(mem_used(MEM_LOG), 0);
}

/* ---- threads ------------------------------------------------------------------------------ */

#define PUTTERS 3
#define EACH_PUTS 3000u

struct putter {
    struct link_out *out;
    uint16_t stream;
};

/* Numbered messages, of which some are large: each stream's numbers must arrive in order. */
static void *putter_run(void *arg)
{
    struct putter *putter = arg;
    char *block = noise(200000, putter->stream);

    for (uint32_t i = 0; i < EACH_PUTS; i++) {
        size_t bytes = i % 100 == 99 ? 200000 : i % 37 == 5 ? 6000 : 50 + i % 1000;

        memcpy(block, &i, sizeof i);
        while (!put(putter->out, putter->stream, block, bytes)) sched_yield();
    }
    free(block);
    return NULL;
}

static int hear_number(void *arg, uint8_t kind, uint16_t stream, struct loom_slice payload, struct error *error)
{
    uint32_t *next = arg, i;

    (void)kind, (void)error;
    memcpy(&i, payload.data, sizeof i);
    cr_assert_eq(i, next[stream - GROUP], "stream %u: %u instead of %u", stream, i, next[stream - GROUP]);
    next[stream - GROUP]++;
    return 0;
}

Test(link, threads_put_while_one_takes)
{
    struct link_out *out = opened(1 << 20);
    struct link_in *in = link_in_new();
    struct putter putters[PUTTERS];
    pthread_t threads[PUTTERS];
    uint32_t next[PUTTERS] = {0};
    char *frames = malloc(1 << 18);
    struct error error;

    for (uint16_t i = 0; i < PUTTERS; i++) {
        putters[i] = (struct putter){out, (uint16_t)(GROUP + i)};
        cr_assert_eq(pthread_create(&threads[i], NULL, putter_run, &putters[i]), 0);
    }
    while (next[0] + next[1] + next[2] < PUTTERS * EACH_PUTS) {
        size_t n = link_take(out, frames, 1 << 18);

        if (n == 0) sched_yield();
        cr_assert_eq(link_feed(in, slice_of(frames, n), LINK_MESSAGE_MAX, hear_number, next, &error), 0, "%s",
                     error.text);
    }
    for (int i = 0; i < PUTTERS; i++) pthread_join(threads[i], NULL);
    link_out_free(out);
    link_in_free(in);
    free(frames);
}
