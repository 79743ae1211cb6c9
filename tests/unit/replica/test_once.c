/* test_once.c - what a group remembers of LOOM.ONCE, the command itself on a node of its own, and
 * in a cluster that loses its leader. */
#include <criterion/criterion.h>
#include <stdio.h>
#include <string.h>

#include "core/base/mem.h"
#include "core/base/random.h"
#include "core/replica/replica_private.h"
#include "tests/kit/scratch.h"
#include "tests/unit/replica/replica_kit.h"

#define T0 UINT64_C(1700000000000)

/* come - a token with this stamp; true: it has come before. */
static bool come(struct once *once, const char *token, uint64_t stamp_ms, const char *reply)
{
    struct slice name = slice_of(token, strlen(token)), said;

    if (once_find(once, name, stamp_ms, &said)) {
        if (reply != NULL) cr_assert(slice_equal(said, slice_of(reply, strlen(reply))));
        else cr_assert_null(said.at);
        return true;
    }
    cr_assert_eq(once_reserve(once), 0);
    once_add(once, name, slice_of(reply, reply != NULL ? strlen(reply) : 0));
    return false;
}

static bool come_number(struct once *once, uint64_t i, uint64_t stamp_ms)
{
    char token[24], reply[24];

    snprintf(token, sizeof token, "token%llu", (unsigned long long)i);
    snprintf(reply, sizeof reply, ":%llu\r\n", (unsigned long long)i);
    return come(once, token, stamp_ms, reply);
}

Test(once, a_token_is_new_once)
{
    struct once once = {0};

    cr_expect(!come(&once, "a", T0, ":1\r\n"));
    cr_expect(!come(&once, "b", T0, ""));
    cr_expect(come(&once, "a", T0 + 1, ":1\r\n"));
    cr_expect(come(&once, "b", T0 + 1, ""));
    cr_expect(!come(&once, "c", T0 + 1, NULL));
    cr_expect(come(&once, "c", T0 + 1, NULL));
    cr_expect_eq(once.n, 3);
    once_clear(&once);
    cr_expect(!come(&once, "a", T0, ":1\r\n"));
    once_clear(&once);
}

Test(once, is_forgotten_by_the_logs_own_time)
{
    struct once once = {0};

    come(&once, "a", T0, ":1\r\n");
    come(&once, "b", T0 + 10, ":2\r\n");
    cr_expect(come(&once, "a", T0 + ONCE_WINDOW_MS - 1, ":1\r\n"));
    cr_expect(!come(&once, "a", T0 + ONCE_WINDOW_MS, ":3\r\n"), "it was the first coming that counts");
    cr_expect(come(&once, "b", T0 + ONCE_WINDOW_MS, ":2\r\n"));
    cr_expect(come(&once, "b", T0, ":2\r\n"), "a stamp that goes back is no reason to forget");
    come(&once, "c", T0, ":4\r\n");
    cr_expect(come(&once, "c", T0 + 2 * ONCE_WINDOW_MS - 1, ":4\r\n"), "nor to forget sooner");
    cr_expect_eq(once.n, 2);
    once_clear(&once);
}

Test(once, is_forgotten_by_number)
{
    struct once once = {0};

    for (uint64_t i = 0; i < ONCE_ENTRIES_MAX + 50; i++) cr_assert(!come_number(&once, i, T0));
    cr_expect_eq(once.n, ONCE_ENTRIES_MAX);
    cr_expect(come_number(&once, 50, T0));
    cr_expect(come_number(&once, ONCE_ENTRIES_MAX + 49, T0));
    cr_expect(!come_number(&once, 49, T0));
    for (uint64_t i = 0; i < 3 * ONCE_ENTRIES_MAX; i++) come_number(&once, 1000000 + i, T0 + i);
    cr_expect_leq(once.n, ONCE_WINDOW_MS);
    once_clear(&once);
}

Test(once, is_forgotten_by_bytes)
{
    static char reply[ONCE_REPLY_MAX + 2];
    struct once once = {0};
    char token[ONCE_TOKEN_MAX + 1];
    uint64_t n = 2 * ONCE_BYTES_MAX / ONCE_REPLY_MAX;

    memset(reply, 'x', ONCE_REPLY_MAX);
    for (uint64_t i = 0; i < n; i++) {
        snprintf(token, sizeof token, "%064llu", (unsigned long long)i);
        cr_assert(!come(&once, token, T0, reply));
    }
    cr_expect_leq(once.bytes, ONCE_BYTES_MAX);
    cr_expect_gt(once.bytes, ONCE_BYTES_MAX - 2048);
    cr_expect(come(&once, token, T0, reply));
    reply[ONCE_REPLY_MAX] = 'x';
    cr_expect(!come(&once, "long", T0, reply));
    cr_expect(come(&once, "long", T0, NULL), "too long to be kept");
    once_clear(&once);
}

/* ---- pictures -------------------------------------------------------------------------------- */

struct pieces {
    struct slice of[300];
    size_t n;
};

static void picture_pieces(struct once_picture *picture, struct pieces *ret)
{
    char head[ONCE_HEAD_BYTES];
    struct slice body;

    ret->n = 0;
    while (once_picture_next(picture, head, &body)) {
        char *at = mem_alloc(MEM_OTHER, sizeof head + body.bytes);

        memcpy(at, head, sizeof head);
        memcpy(at + sizeof head, body.at, body.bytes);
        ret->of[ret->n++] = slice_of(at, sizeof head + body.bytes);
        cr_assert_lt(ret->n, 300);
    }
}

static void pieces_free(struct pieces *pieces)
{
    while (pieces->n > 0) mem_free(MEM_OTHER, (void *)(uintptr_t)pieces->of[--pieces->n].at);
}

static void load(struct once *once, const struct pieces *pieces)
{
    struct error error = {0};

    for (size_t i = 0; i < pieces->n; i++) cr_assert_eq(once_load(once, pieces->of[i], &error), 0, "%s", error.text);
}

/* same - what they do from here on, and say now. */
static void same(struct once *a, struct once *b)
{
    struct pieces of[2];
    struct once_picture picture;
    char *all[2] = {NULL, NULL};
    size_t bytes[2] = {0, 0};

    for (int k = 0; k < 2; k++) {
        once_take_picture(k == 0 ? a : b, &picture);
        picture_pieces(&picture, &of[k]);
        for (size_t i = 0; i < of[k].n; i++) {
            struct slice body = slice_of(of[k].of[i].at + ONCE_HEAD_BYTES, of[k].of[i].bytes - ONCE_HEAD_BYTES);

            all[k] = mem_realloc(MEM_OTHER, all[k], bytes[k] + body.bytes + 1);
            memcpy(all[k] + bytes[k], body.at, body.bytes);
            bytes[k] += body.bytes;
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

Test(once, a_picture_is_of_its_moment)
{
    struct once once = {0}, loaded = {0}, again = {0};
    struct once_picture picture;
    struct pieces pieces;

    for (uint64_t i = 0; i < 20000; i++) come_number(&once, i, T0 + 5 * i);
    once_take_picture(&once, &picture);
    uint64_t n = once.n;

    for (uint64_t i = 20000; i < 50000; i++) come_number(&once, i, T0 + 5 * i);
    picture_pieces(&picture, &pieces);
    cr_assert_gt(pieces.n, 3);
    load(&loaded, &pieces);
    cr_expect_eq(loaded.n, n);
    cr_expect_eq(loaded.clock_ms, T0 + 5 * 19999);
    for (uint64_t i = 20000; i < 50000; i++) cr_assert(!come_number(&loaded, i, T0 + 5 * i));
    same(&once, &loaded);
    load(&again, &pieces);
    cr_expect(come_number(&again, 19999, T0));
    pieces_free(&pieces);
    once_clear(&again);
    once_clear(&loaded);
    once_clear(&once);
}

Test(once, a_picture_outlives_what_it_shows)
{
    struct once once = {0}, loaded = {0};
    struct once_picture picture, none;
    struct pieces pieces;

    once_take_picture(&once, &none);
    for (uint64_t i = 0; i < 5000; i++) come_number(&once, i, T0);
    once_take_picture(&once, &picture);
    once_clear(&once);
    picture_pieces(&picture, &pieces);
    load(&loaded, &pieces);
    cr_expect_eq(loaded.n, 5000);
    pieces_free(&pieces);
    picture_pieces(&none, &pieces);
    cr_expect_eq(pieces.n, 0);
    once_take_picture(&loaded, &picture);
    once_picture_drop(&picture);
    once_clear(&loaded);
}

Test(once, the_time_is_kept_when_nothing_else_is)
{
    struct once once = {0}, loaded = {0};
    struct once_picture picture;
    struct pieces pieces;
    struct slice said;

    come(&once, "a", T0, ":1\r\n");
    once_find(&once, slice_of("b", 1), T0 + ONCE_WINDOW_MS, &said);
    cr_expect_eq(once.n, 0);
    once_take_picture(&once, &picture);
    picture_pieces(&picture, &pieces);
    load(&loaded, &pieces);
    same(&once, &loaded);
    pieces_free(&pieces);
    once_clear(&once);
    once_clear(&loaded);
}

Test(once, every_truncation_and_every_bit_is_survived)
{
    struct once once = {0}, loaded = {0};
    struct once_picture picture;
    struct pieces pieces;
    struct error error = {0};

    come(&once, "abc", T0, ":1\r\n");
    come(&once, "def", T0 + 1, NULL);
    come(&once, "ghi", T0 + 2, "+OK\r\n");
    once_take_picture(&once, &picture);
    picture_pieces(&picture, &pieces);
    cr_assert_eq(pieces.n, 1);
    size_t bytes = pieces.of[0].bytes, whole = 0;

    for (size_t n = 0; n < bytes; n++) {
        char *exact = mem_alloc(MEM_OTHER, n + 1);

        memcpy(exact, pieces.of[0].at, n);
        int rc = once_load(&loaded, slice_of(exact, n), &error);

        cr_expect(rc == 0 || rc == LOOM_E_CORRUPT);
        whole += rc == 0; /* cut between two entries */
        once_clear(&loaded);
        mem_free(MEM_OTHER, exact);
    }
    cr_expect_eq(whole, 3);
    for (size_t bit = 0; bit < bytes * 8; bit++) {
        char *at = (char *)(uintptr_t)pieces.of[0].at;
        int rc;

        at[bit / 8] ^= (char)(1 << (bit % 8));
        rc = once_load(&loaded, pieces.of[0], &error);
        cr_expect(rc == 0 || rc == LOOM_E_CORRUPT);
        once_clear(&loaded);
        at[bit / 8] ^= (char)(1 << (bit % 8));
    }
    cr_expect_eq(once_load(&loaded, pieces.of[0], &error), 0);
    cr_expect_eq(once_load(&loaded, pieces.of[0], &error), LOOM_E_CORRUPT, "tokens come twice");
    once_clear(&loaded);
    pieces_free(&pieces);
    once_clear(&once);
}

/* against a model: an array that is searched from its end. */
Test(once, does_what_a_list_would)
{
    enum { TOKENS = 3000, STEPS = 200000 };
    static uint64_t came_ms[TOKENS]; /* 0: not */
    struct random random;
    struct once once = {0};
    uint64_t now_ms = T0;

    random_seed(&random, 7);
    for (int i = 0; i < STEPS; i++) {
        uint64_t k = random_below(&random, TOKENS);

        now_ms += random_below(&random, 40);
        bool known = came_ms[k] != 0 && came_ms[k] + ONCE_WINDOW_MS > now_ms;

        cr_assert_eq(come_number(&once, k, now_ms), known, "step %d", i);
        if (!known) came_ms[k] = now_ms;
    }
    once_clear(&once);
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

Test(once, a_command_that_comes_again_is_not_applied)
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

Test(once, a_long_reply_is_not_kept)
{
    struct disk_sim *sim = disk_sim_new();
    struct node node;
    char line[400];

    scratch_open();
    starts(&node, sim);
    snprintf(line, sizeof line, "APPEND k %0300d", 7);
    for (int i = 0; i < 5; i++) node_say(&node, line);
    cr_expect_eq(strlen(node_say(&node, "LOOM.ONCE t GETDEL k")), 1500 + 9);
    says(&node, "LOOM.ONCE t GETDEL k", "-DUPLICATE applied before, its reply was too long to keep\r\n");
    node_stop(&node);
    starts(&node, sim);
    says(&node, "LOOM.ONCE t GETDEL k", "-DUPLICATE applied before, its reply was too long to keep\r\n");
    node_stop(&node);
    disk_sim_free(sim);
    scratch_close();
}

Test(once, what_it_does_not_carry_is_refused)
{
    struct disk_sim *sim = disk_sim_new();
    struct node node;
    char line[200];

    scratch_open();
    starts(&node, sim);
    says(&node, "LOOM.ONCE t INCR", "-ERR wrong number of arguments for 'loom.once' command\r\n");
    says(&node, "LOOM.ONCE t SET k", "-ERR wrong number of arguments for 'set' command\r\n");
    says(&node, "LOOM.ONCE t NONSENSE k", "-ERR LOOM.ONCE carries an unknown command 'NONSENSE'\r\n");
    static const char *const others[] = {"get k",  "mset a 1 b 2",   "del a b",      "rename a b", "loom.once u incr k",
                                         "scan 0", "flushall async", "bitop not a b"};

    for (size_t i = 0; i < sizeof others / sizeof *others; i++) {
        snprintf(line, sizeof line, "LOOM.ONCE t %s", others[i]);
        cr_expect(strstr(node_say(&node, line), "-ERR LOOM.ONCE carries commands that change one "
                                                "key") == node.text,
                  "%s: %s", line, node.text);
    }
    snprintf(line, sizeof line, "LOOM.ONCE %065d INCR k", 1);
    says(&node, line, "-ERR a token of LOOM.ONCE has 1 to 64 bytes, not 65\r\n");
    says(&node, "EXISTS k", ":0\r\n");
    says(&node, "MULTI", "+OK\r\n");
    says(&node, "LOOM.ONCE t INCR k", "-ERR Command not allowed inside a transaction\r\n");
    node_stop(&node);
    disk_sim_free(sim);
    scratch_close();
}

/* What a log says is not what a client has said. */
Test(once, an_entry_that_carries_something_else_is_refused)
{
    struct disk_sim *sim = disk_sim_new();
    struct error error = {0};
    struct node node;
    struct once once = {0};

    scratch_open();
    starts(&node, sim);
    struct applier *applier = applier_open(node.store, &error);
    static const struct slice argv[] = {{"loom.once", 9}, {"t", 1}, {"get", 3}, {"k", 1}};
    struct record_buffer b = {0};
    uint64_t stamp_ms = 0, n = 0;

    record_begin(&b, T0);
    record_command(&b, 0, 4, argv);
    applier_set_once(applier, &once);
    cr_expect_eq(applier_run(applier, slice_of(b.at, b.bytes), &stamp_ms, &n, &error), LOOM_E_CORRUPT);
    record_free(&b);
    applier_close(applier);
    node_stop(&node);
    disk_sim_free(sim);
    scratch_close();
}
