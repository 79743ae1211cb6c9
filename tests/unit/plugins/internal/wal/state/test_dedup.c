/* This file tests the deduplication table of LOOM.ONCE, and the command on a standalone node and in a cluster that
 * loses its leader. */
#include <criterion/criterion.h>
#include <stdio.h>
#include <string.h>

#include "core/base/mem.h"
#include "core/base/random.h"
#include "plugins/internal/wal/state/apply.h"
#include "plugins/internal/wal/state/node.h"
#include "tests/kit/scratch.h"
#include "tests/unit/plugins/internal/wal/wal_node_kit.h"

#define T0 UINT64_C(1700000000000)

/* come - a token with this stamp; true: it has come before. */
static bool come(struct request_dedup *dedup, const char *token, uint64_t stamp_ms, const char *reply)
{
    struct loom_slice name = slice_of(token, strlen(token)), output;

    if (dedup_find(dedup, name, stamp_ms, &output)) {
        if (reply != NULL) cr_assert(slice_equal(output, slice_of(reply, strlen(reply))));
        else cr_assert_null(output.data);
        return true;
    }
    cr_assert_eq(dedup_reserve(dedup), 0);
    dedup_add(dedup, name, slice_of(reply, reply != NULL ? strlen(reply) : 0));
    return false;
}

static bool come_number(struct request_dedup *dedup, uint64_t i, uint64_t stamp_ms)
{
    char token[24], reply[24];

    snprintf(token, sizeof token, "token%llu", (unsigned long long)i);
    snprintf(reply, sizeof reply, ":%llu\r\n", (unsigned long long)i);
    return come(dedup, token, stamp_ms, reply);
}

Test(dedup, a_token_is_new_once)
{
    struct request_dedup dedup = {0};

    cr_expect(!come(&dedup, "a", T0, ":1\r\n"));
    cr_expect(!come(&dedup, "b", T0, ""));
    cr_expect(come(&dedup, "a", T0 + 1, ":1\r\n"));
    cr_expect(come(&dedup, "b", T0 + 1, ""));
    cr_expect(!come(&dedup, "c", T0 + 1, NULL));
    cr_expect(come(&dedup, "c", T0 + 1, NULL));
    cr_expect_eq(dedup.n, 3);
    dedup_clear(&dedup);
    cr_expect(!come(&dedup, "a", T0, ":1\r\n"));
    dedup_clear(&dedup);
}

Test(dedup, is_forgotten_by_the_logs_own_time)
{
    struct request_dedup dedup = {0};

    come(&dedup, "a", T0, ":1\r\n");
    come(&dedup, "b", T0 + 10, ":2\r\n");
    cr_expect(come(&dedup, "a", T0 + DEDUP_WINDOW_MS - 1, ":1\r\n"));
    cr_expect(!come(&dedup, "a", T0 + DEDUP_WINDOW_MS, ":3\r\n"), "it was the first coming that counts");
    cr_expect(come(&dedup, "b", T0 + DEDUP_WINDOW_MS, ":2\r\n"));
    cr_expect(come(&dedup, "b", T0, ":2\r\n"), "a stamp that goes back is no reason to forget");
    come(&dedup, "c", T0, ":4\r\n");
    cr_expect(come(&dedup, "c", T0 + 2 * DEDUP_WINDOW_MS - 1, ":4\r\n"), "nor to forget sooner");
    cr_expect_eq(dedup.n, 2);
    dedup_clear(&dedup);
}

Test(dedup, is_forgotten_by_number)
{
    struct request_dedup dedup = {0};

    for (uint64_t i = 0; i < DEDUP_ENTRIES_MAX + 50; i++) cr_assert(!come_number(&dedup, i, T0));
    cr_expect_eq(dedup.n, DEDUP_ENTRIES_MAX);
    cr_expect(come_number(&dedup, 50, T0));
    cr_expect(come_number(&dedup, DEDUP_ENTRIES_MAX + 49, T0));
    cr_expect(!come_number(&dedup, 49, T0));
    for (uint64_t i = 0; i < 3 * DEDUP_ENTRIES_MAX; i++) come_number(&dedup, 1000000 + i, T0 + i);
    cr_expect_leq(dedup.n, DEDUP_WINDOW_MS);
    dedup_clear(&dedup);
}

Test(dedup, is_forgotten_by_bytes)
{
    static char reply[DEDUP_REPLY_MAX + 2];
    struct request_dedup dedup = {0};
    char token[DEDUP_KEY_MAX + 1];
    uint64_t n = 2 * DEDUP_BYTES_MAX / DEDUP_REPLY_MAX;

    memset(reply, 'x', DEDUP_REPLY_MAX);
    for (uint64_t i = 0; i < n; i++) {
        snprintf(token, sizeof token, "%064llu", (unsigned long long)i);
        cr_assert(!come(&dedup, token, T0, reply));
    }
    cr_expect_leq(dedup.bytes, DEDUP_BYTES_MAX);
    cr_expect_gt(dedup.bytes, DEDUP_BYTES_MAX - 2048);
    cr_expect(come(&dedup, token, T0, reply));
    reply[DEDUP_REPLY_MAX] = 'x';
    cr_expect(!come(&dedup, "long", T0, reply));
    cr_expect(come(&dedup, "long", T0, NULL), "too long to be kept");
    dedup_clear(&dedup);
}

/* ---- captures -------------------------------------------------------------------------------- */

struct pieces {
    struct loom_slice of[300];
    size_t n;
};

static void capture_pieces(struct dedup_copy *capture, struct pieces *ret)
{
    char head[DEDUP_HEAD_BYTES];
    struct loom_slice body;

    ret->n = 0;
    while (dedup_copy_next(capture, head, &body)) {
        char *at = mem_alloc(MEM_OTHER, sizeof head + body.len);

        memcpy(at, head, sizeof head);
        memcpy(at + sizeof head, body.data, body.len);
        ret->of[ret->n++] = slice_of(at, sizeof head + body.len);
        cr_assert_lt(ret->n, 300);
    }
}

static void pieces_free(struct pieces *pieces)
{
    while (pieces->n > 0) mem_free(MEM_OTHER, (void *)(uintptr_t)pieces->of[--pieces->n].data);
}

static void load(struct request_dedup *dedup, const struct pieces *pieces)
{
    struct error error = {0};

    for (size_t i = 0; i < pieces->n; i++) cr_assert_eq(dedup_load(dedup, pieces->of[i], &error), 0, "%s", error.text);
}

/* same - what they do from here on, and say now. */
static void same(struct request_dedup *a, struct request_dedup *b)
{
    struct pieces of[2];
    struct dedup_copy capture;
    char *all[2] = {NULL, NULL};
    size_t bytes[2] = {0, 0};

    for (int k = 0; k < 2; k++) {
        dedup_copy(k == 0 ? a : b, &capture);
        capture_pieces(&capture, &of[k]);
        for (size_t i = 0; i < of[k].n; i++) {
            struct loom_slice body = slice_of(of[k].of[i].data + DEDUP_HEAD_BYTES, of[k].of[i].len - DEDUP_HEAD_BYTES);

            all[k] = mem_realloc(MEM_OTHER, all[k], bytes[k] + body.len + 1);
            memcpy(all[k] + bytes[k], body.data, body.len);
            bytes[k] += body.len;
        }
        pieces_free(&of[k]);
    }
    cr_expect_eq(a->clock_ms, b->clock_ms);
    cr_expect_eq(a->n, b->n);
    cr_expect_eq(a->bytes, b->bytes);
    cr_assert_eq(bytes[0], bytes[1]);
    cr_expect_eq(memcmp(all[0], all[1], bytes[0]), 0);
    mem_free(MEM_OTHER, all[0]);
    mem_free(MEM_OTHER, all[1]);
}

Test(dedup, a_capture_is_of_its_moment)
{
    struct request_dedup dedup = {0}, loaded = {0}, again = {0};
    struct dedup_copy capture;
    struct pieces pieces;

    for (uint64_t i = 0; i < 20000; i++) come_number(&dedup, i, T0 + 5 * i);
    dedup_copy(&dedup, &capture);
    uint64_t n = dedup.n;

    for (uint64_t i = 20000; i < 50000; i++) come_number(&dedup, i, T0 + 5 * i);
    capture_pieces(&capture, &pieces);
    cr_assert_gt(pieces.n, 3);
    load(&loaded, &pieces);
    cr_expect_eq(loaded.n, n);
    cr_expect_eq(loaded.clock_ms, T0 + 5 * 19999);
    for (uint64_t i = 20000; i < 50000; i++) cr_assert(!come_number(&loaded, i, T0 + 5 * i));
    same(&dedup, &loaded);
    load(&again, &pieces);
    cr_expect(come_number(&again, 19999, T0));
    pieces_free(&pieces);
    dedup_clear(&again);
    dedup_clear(&loaded);
    dedup_clear(&dedup);
}

Test(dedup, a_capture_outlives_what_it_shows)
{
    struct request_dedup dedup = {0}, loaded = {0};
    struct dedup_copy capture, none;
    struct pieces pieces;

    dedup_copy(&dedup, &none);
    for (uint64_t i = 0; i < 5000; i++) come_number(&dedup, i, T0);
    dedup_copy(&dedup, &capture);
    dedup_clear(&dedup);
    capture_pieces(&capture, &pieces);
    load(&loaded, &pieces);
    cr_expect_eq(loaded.n, 5000);
    pieces_free(&pieces);
    capture_pieces(&none, &pieces);
    cr_expect_eq(pieces.n, 0);
    dedup_copy(&loaded, &capture);
    dedup_copy_drop(&capture);
    dedup_clear(&loaded);
}

Test(dedup, the_time_is_kept_when_nothing_else_is)
{
    struct request_dedup dedup = {0}, loaded = {0};
    struct dedup_copy capture;
    struct pieces pieces;
    struct loom_slice output;

    come(&dedup, "a", T0, ":1\r\n");
    dedup_find(&dedup, slice_of("b", 1), T0 + DEDUP_WINDOW_MS, &output);
    cr_expect_eq(dedup.n, 0);
    dedup_copy(&dedup, &capture);
    capture_pieces(&capture, &pieces);
    load(&loaded, &pieces);
    same(&dedup, &loaded);
    pieces_free(&pieces);
    dedup_clear(&dedup);
    dedup_clear(&loaded);
}

Test(dedup, every_truncation_and_every_bit_is_survived)
{
    struct request_dedup dedup = {0}, loaded = {0};
    struct dedup_copy capture;
    struct pieces pieces;
    struct error error = {0};

    come(&dedup, "abc", T0, ":1\r\n");
    come(&dedup, "def", T0 + 1, NULL);
    come(&dedup, "ghi", T0 + 2, "+OK\r\n");
    dedup_copy(&dedup, &capture);
    capture_pieces(&capture, &pieces);
    cr_assert_eq(pieces.n, 1);
    size_t bytes = pieces.of[0].len, whole = 0;

    for (size_t n = 0; n < bytes; n++) {
        char *exact = mem_alloc(MEM_OTHER, n + 1);

        memcpy(exact, pieces.of[0].data, n);
        int rc = dedup_load(&loaded, slice_of(exact, n), &error);

        cr_expect(rc == 0 || rc == LOOM_E_CORRUPT);
        whole += rc == 0; /* cut between two entries */
        dedup_clear(&loaded);
        mem_free(MEM_OTHER, exact);
    }
    cr_expect_eq(whole, 3);
    for (size_t bit = 0; bit < bytes * 8; bit++) {
        char *at = (char *)(uintptr_t)pieces.of[0].data;
        int rc;

        at[bit / 8] ^= (char)(1 << (bit % 8));
        rc = dedup_load(&loaded, pieces.of[0], &error);
        cr_expect(rc == 0 || rc == LOOM_E_CORRUPT);
        dedup_clear(&loaded);
        at[bit / 8] ^= (char)(1 << (bit % 8));
    }
    cr_expect_eq(dedup_load(&loaded, pieces.of[0], &error), 0);
    cr_expect_eq(dedup_load(&loaded, pieces.of[0], &error), LOOM_E_CORRUPT, "tokens come twice");
    dedup_clear(&loaded);
    pieces_free(&pieces);
    dedup_clear(&dedup);
}

/* against a model: an array that is searched from its end. */
Test(dedup, does_what_a_list_would)
{
    enum { TOKENS = 3000, STEPS = 200000 };
    static uint64_t came_ms[TOKENS]; /* 0: not */
    struct random random;
    struct request_dedup dedup = {0};
    uint64_t now_ms = T0;

    random_seed(&random, 7);
    for (int i = 0; i < STEPS; i++) {
        uint64_t k = random_below(&random, TOKENS);

        now_ms += random_below(&random, 40);
        bool known = came_ms[k] != 0 && came_ms[k] + DEDUP_WINDOW_MS > now_ms;

        cr_assert_eq(come_number(&dedup, k, now_ms), known, "step %d", i);
        if (!known) came_ms[k] = now_ms;
    }
    dedup_clear(&dedup);
}

/* ---- the command ----------------------------------------------------------------------------- */

static void starts(struct node *node, struct disk_sim *sim)
{
    struct error error = {0};

    cr_assert_eq(node_start(node, sim, &error), 0, "%s", error.text);
}

static void says(struct node *node, const char *line, const char *reply)
{
    cr_expect_str_eq(node_say(node, line), reply, "%s", line);
}

Test(dedup, a_command_that_comes_again_is_not_applied)
{
    struct disk_sim *sim = disk_sim_new();
    struct node node;

    scratch_open();
    starts(&node, sim);
    says(&node, "LOOM.ONCE t1 INCR n", ":1\r\n");
    says(&node, "LOOM.ONCE t1 INCR n", ":1\r\n");
    says(&node, "LOOM.ONCE t2 INCR n", ":2\r\n");
    says(&node, "INCR n", ":3\r\n");
    says(&node, "loom.once t3 set k v get", "$-1\r\n");
    says(&node, "SET k w", "+OK\r\n");
    says(&node, "loom.once t3 set k v get", "$-1\r\n");
    says(&node, "GET k", "$1\r\nw\r\n");
    says(&node, "LOOM.ONCE t4 INCR k", "-ERR value is not an integer or out of range\r\n");
    says(&node, "SET k 1", "+OK\r\n");
    says(&node, "LOOM.ONCE t4 INCR k", "-ERR value is not an integer or out of range\r\n");
    says(&node, "LOOM.ONCE t5 DEL k", ":1\r\n");
    says(&node, "LOOM.ONCE t5 DEL k", ":1\r\n");
    for (int round = 0; round < 3; round++) { /* out of the log, of a snapshot, of both */
        if (round > 0) node_save(&node);
        node_stop(&node);
        starts(&node, sim);
        says(&node, "LOOM.ONCE t1 INCR n", ":1\r\n");
        says(&node, "LOOM.ONCE t5 DEL k", ":1\r\n");
        says(&node, "LOOM.ONCE t4 INCR k", "-ERR value is not an integer or out of range\r\n");
        says(&node, "GET n", "$1\r\n3\r\n");
    }
    node_stop(&node);
    disk_sim_free(sim);
    scratch_close();
}

Test(dedup, a_long_reply_is_not_kept)
{
    struct disk_sim *sim = disk_sim_new();
    struct node node;
    char line[400];

    scratch_open();
    starts(&node, sim);
    snprintf(line, sizeof line, "APPEND k %0300d", 7);
    for (int i = 0; i < 5; i++) node_say(&node, line);
    cr_expect_eq(strlen(node_say(&node, "LOOM.ONCE t GETDEL k")), 1500 + 9);
    says(&node, "LOOM.ONCE t GETDEL k",
         "-DUPLICATE the command was already executed with this token, but its reply was too long to keep\r\n");
    node_stop(&node);
    starts(&node, sim);
    says(&node, "LOOM.ONCE t GETDEL k",
         "-DUPLICATE the command was already executed with this token, but its reply was too long to keep\r\n");
    node_stop(&node);
    disk_sim_free(sim);
    scratch_close();
}

Test(dedup, what_it_does_not_carry_is_refused)
{
    struct disk_sim *sim = disk_sim_new();
    struct node node;
    char line[200];

    scratch_open();
    starts(&node, sim);
    says(&node, "LOOM.ONCE t INCR", "-ERR wrong number of arguments for 'loom.once' command\r\n");
    says(&node, "LOOM.ONCE t SET k", "-ERR wrong number of arguments for 'set' command\r\n");
    says(&node, "LOOM.ONCE t NONSENSE k", "-ERR LOOM.ONCE cannot run unknown command 'NONSENSE'\r\n");
    static const char *const others[] = {"get k",  "mset a 1 b 2",   "del a b",      "rename a b", "loom.once u incr k",
                                         "scan 0", "flushall async", "bitop not a b"};

    for (size_t i = 0; i < sizeof others / sizeof *others; i++) {
        snprintf(line, sizeof line, "LOOM.ONCE t %s", others[i]);
        cr_expect(strstr(node_say(&node, line), "-ERR LOOM.ONCE cannot run '") == node.text &&
                      strstr(node.text, "only writes to a single key") != NULL,
                  "%s: %s", line, node.text);
    }
    snprintf(line, sizeof line, "LOOM.ONCE %065d INCR k", 1);
    says(&node, line, "-ERR invalid LOOM.ONCE token: it must have 1 to 64 bytes, not 65\r\n");
    says(&node, "EXISTS k", ":0\r\n");
    says(&node, "MULTI", "+OK\r\n");
    says(&node, "LOOM.ONCE t INCR k", "-ERR Command not allowed inside a transaction\r\n");
    node_stop(&node);
    disk_sim_free(sim);
    scratch_close();
}
