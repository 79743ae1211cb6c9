/* This file tests which commands over several Raft groups are split or refused. The replies must match a standalone
 * node. */
#include <criterion/criterion.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "core/base/clock.h"
#include "core/base/mem.h"
#include "core/base/random.h"
#include "plugins/internal/cluster/forwarding/divide.h"
#include "plugins/internal/cluster/group/member.h"
#include "plugins/internal/common/command_helpers.h"
#include "plugins/internal/wal/write/batch.h"
#include "tests/kit/scratch.h"
#include "tests/unit/plugins/internal/wal/wal_node_kit.h"

TestSuite(scatter, .init = scratch_open, .fini = scratch_close, .timeout = 60);

static struct node node;
static struct disk_sim *sim;
static bool strict;
static struct sequencer sequencer;
static struct member members[NODE_PARTITIONS]; /* which groups are led here: for strict clients */

static void show_members(bool shown)
{
    for (uint32_t i = 0; i < NODE_PARTITIONS; i++) node.wal_node->groups[i].member = shown ? &members[i] : NULL;
}

static bool is_led_here(const struct group *group) { return group->member == NULL || member_leads(group); }

/* What submit_queue_propose() does on a node of a cluster, whose groups are all led here. */
static enum execute_action on_propose(void *arg, struct call *call, const struct store_key *key)
{
    struct request *request = NULL;
    const char *error = NULL;
    enum execute_action way = EXECUTE_TAKEN;
    enum scatter_where where;
    uint32_t group;

    (void)arg;
    show_members(strict);
    if (key != NULL) where = SCATTER_ONE;
    else if (call_is_exec(call)) where = divide_classify(node.queue, call, &group, &error);
    else where = scatter_classify(node.queue, call, strict, &group, &error);
    if (where == SCATTER_REFUSED) submit_queue_refuse(node.queue, call, error, &request);
    if (where == SCATTER_SEVERAL)
        way = (call_is_exec(call) ? divide_propose : scatter_propose)(node.queue, call, strict, &request);
    show_members(false);
    if (where == SCATTER_NOWHERE) return EXECUTE_NOW;
    if (where == SCATTER_ONE) way = submit_queue_propose(node.queue, call, key, &request);
    if (request != NULL && request->done) node.done = request;
    return way;
}

/* The node is standalone, so the requests for all groups go to its only log. */
static void submit_to_first(struct submit_queue *queue, struct group *group, struct request_list *requests)
{
    sequencer_standalone.submit(queue, group->wal_node->groups, requests);
}

static struct request *part_done(struct submit_queue *queue, struct request *part)
{
    return part->origin == REQUEST_OF_EXEC ? divide_done(queue, part) : scatter_done(queue, part);
}

static void start(bool splits)
{
    struct error error = {0};

    sim = disk_sim_new();
    cr_assert_eq(node_start(&node, sim, &error), 0, "%s", error.text);
    if (!splits) return;
    sequencer = sequencer_standalone;
    sequencer.submit = submit_to_first;
    sequencer.part_done = part_done;
    sequencer.leads = is_led_here;
    node.wal_node->sequencer = &sequencer;
    node.executor.hooks.propose = on_propose;
    node.executor.propose_reads = true;
    strict = false;
}

static void stop(void)
{
    node_stop(&node);
    disk_sim_free(sim);
}

static void says(const char *line, const char *reply)
{
    const char *output = node_say(&node, line);

    cr_assert_str_eq(output, reply, "%s: %s", line, output);
}

/* lead - strict clients see a node that leads these groups. */
static void lead(uint32_t mask)
{
    strict = true;
    for (uint32_t i = 0; i < NODE_PARTITIONS; i++) members[i].leads = mask >> i & 1;
}

/* Group 0 has slots 0 to 4095, and so on. */
static uint32_t group_of(const char *key) { return hash_slot(key, strlen(key)) / (16384 / NODE_PARTITIONS); }

/* key_in - the n-th of key:0, key:1 ... that is in the group. */
static const char *key_in(uint32_t group, int n)
{
    static char key[4][16];
    static int next;
    char *at = key[next++ % 4];

    for (int i = 0;; i++) {
        snprintf(at, 16, "key:%d", i);
        if (group_of(at) == group && n-- == 0) return at;
    }
}

#define CROSSSLOT "-CROSSSLOT Keys in request don't hash to the same slot\r\n"

/* ---- the same answers ---------------------------------------------------------------------- */

static const char *const lines[] = {
    "MGET a b c",
    "MSET a 1 b 2 c 3 d 4 e 5 f 6 g 7 h 8",
    "MGET a b c d e f g h nothing",
    "MGET nothing a a nothing b",
    "MGET h g f e d c b a",
    "EXISTS a b c nothing a",
    "TOUCH a b nothing c",
    "DBSIZE",
    "KEYS *",
    "KEYS [a-d]",
    "KEYS nothing",
    "MSET a 1 b",
    "MSET a",
    "MGET",
    "DEL a b nothing",
    "UNLINK c d nothing c",
    "EXISTS a b c d e f g h",
    "DBSIZE",
    "DBSIZE x",
    "KEYS",
    "MSET e eeeeeeeeeeeeeeeeeeeeeeeeeeeeeeeeeeeeeeeeeeeeeeeeeeeeeeeeeeeeeeeeeeeeeeeeeeeeeeeeeeeeee f 1",
    "MGET f e f e",
    "MSET {x}a 1 {x}b 2",
    "MGET {x}a {x}b",
    "RENAME {x}a {x}c",
    "MSETNX {x}d 1 {x}e 2",
    "FLUSHDB SYNC",
    "DBSIZE",
    "MSET a 1 b 2 c 3",
    "FLUSHALL nonsense",
    "DBSIZE",
    "FLUSHALL",
    "DBSIZE",
    "RANDOMKEY",
    "SCAN 0",
    "SCAN nonsense",
    "SCAN 0 COUNT 0",
};
#define N_LINES (sizeof lines / sizeof lines[0])

Test(scatter, answers_are_those_of_a_node_of_its_own)
{
    for (uint8_t proto = 2; proto <= 3; proto++) {
        char *output[N_LINES];

        start(false);
        node.session.proto = proto;
        for (size_t i = 0; i < N_LINES; i++) output[i] = strdup(node_say(&node, lines[i]));
        stop();
        start(true);
        node.session.proto = proto;
        for (size_t i = 0; i < N_LINES; i++) {
            if (strncmp(lines[i], "SCAN 0", 6) != 0 || output[i][0] == '-') says(lines[i], output[i]);
            free(output[i]);
        }
        stop();
        cr_assert_eq(mem_used(MEM_CONN), 0);
    }
}

/* Large values are blobs: between the bytes of a part's reply, and of the whole's. */
Test(scatter, large_values)
{
    char line[900], large[401];

    start(true);
    memset(large, 'v', 400);
    large[400] = '\0';
    for (uint32_t g = 0; g < NODE_PARTITIONS; g++) {
        snprintf(line, sizeof line, "MSET %s %s %s small", key_in(g, 0), large, key_in((g + 1) % NODE_PARTITIONS, 1));
        says(line, "+OK\r\n");
    }
    snprintf(line, sizeof line, "MGET %s %s %s", key_in(2, 0), key_in(1, 1), key_in(0, 0));
    const char *output = node_say(&node, line);

    cr_assert_eq(strlen(output), 4 + 2 * (6 + 400 + 2) + 11);
    cr_assert_eq(strncmp(output, "*3\r\n$400\r\nvvv", 13), 0);
    stop();
}

Test(scatter, a_random_key_is_one_of_them)
{
    char line[64], want[64];

    start(true);
    says("RANDOMKEY", "$-1\r\n");
    snprintf(line, sizeof line, "SET %s v", key_in(2, 0));
    says(line, "+OK\r\n");
    snprintf(want, sizeof want, "$%zu\r\n%s\r\n", strlen(key_in(2, 0)), key_in(2, 0));
    for (int i = 0; i < 10; i++) says("RANDOMKEY", want);
    stop();
}

/* ---- what is refused ----------------------------------------------------------------------- */

Test(scatter, what_wants_one_group)
{
    static const char *const wide[] = {"RENAME a b",     "RENAMENX a b",    "COPY a b",
                                       "MSETNX a 1 b 2", "BITOP AND a b c", "LCS a b"};

    start(true);
    for (size_t i = 0; i < sizeof wide / sizeof wide[0]; i++) says(wide[i], CROSSSLOT);
    says("SWAPDB 0 1", "-ERR SWAPDB is not supported in a cluster with more than one Raft group\r\n");
    says("BITOP AND {x}a {x}b {x}c", ":0\r\n");
    stop();
}

Test(scatter, two_slots_of_one_group_go_together)
{
    char line[64];

    start(true);
    snprintf(line, sizeof line, "RENAME %s %s", key_in(1, 0), key_in(1, 1));
    cr_assert_neq(hash_slot(key_in(1, 0), strlen(key_in(1, 0))), hash_slot(key_in(1, 1), strlen(key_in(1, 1))));
    says(line, "-ERR no such key\r\n");
    snprintf(line, sizeof line, "MSET %s 1 %s 2", key_in(1, 0), key_in(1, 1));
    says(line, "+OK\r\n");
    lead(15);
    says(line, "+OK\r\n");
    says("MGET a b", CROSSSLOT);
    says("DEL a b", CROSSSLOT);
    says("MGET {x}a {x}b", "*2\r\n$-1\r\n$-1\r\n");
    stop();
}

Test(scatter, transactions_have_one_group)
{
    start(true);
    says("MULTI", "+OK\r\n");
    says("SET a 1", "+QUEUED\r\n");
    says("SET b 2", "+QUEUED\r\n");
    says("EXEC", CROSSSLOT);
    says("EXEC", "-ERR EXEC without MULTI\r\n");
    says("EXISTS a b", ":0\r\n");
    says("MULTI", "+OK\r\n");
    says("SET {x}a 1", "+QUEUED\r\n");
    says("MGET {x}a {x}b", "+QUEUED\r\n");
    says("EXEC", "*2\r\n+OK\r\n*2\r\n$1\r\n1\r\n$-1\r\n");
    says("WATCH b", "+OK\r\n");
    says("MULTI", "+OK\r\n");
    says("SET {x}a 2", "+QUEUED\r\n");
    says("EXEC", CROSSSLOT);
    says("WATCH {x}b", "+OK\r\n");
    says("MULTI", "+OK\r\n");
    says("SET {x}a 2", "+QUEUED\r\n");
    says("EXEC", "*1\r\n+OK\r\n");
    says("MULTI", "+OK\r\n");
    says("SET a 1", "+QUEUED\r\n");
    says("FLUSHALL", "+QUEUED\r\n");
    says("EXEC", CROSSSLOT);
    says("MULTI", "+OK\r\n");
    says("DBSIZE", "+QUEUED\r\n");
    says("FLUSHALL", "+QUEUED\r\n");
    says("DBSIZE", "+QUEUED\r\n");
    says("EXEC", "*3\r\n:1\r\n+OK\r\n:0\r\n");
    says("MULTI", "+OK\r\n");
    says("EXEC", "*0\r\n");
    stop();
}

/* ---- without keys -------------------------------------------------------------------------- */

static void fill(int n)
{
    char line[64];

    for (int i = 0; i < n; i++) {
        snprintf(line, sizeof line, "SET key:%d v", i);
        says(line, "+OK\r\n");
    }
}

/* walk - a whole SCAN; counts what it returns, by number. */
static void walk(uint8_t *seen, int n)
{
    uint64_t cursor = 0;
    int calls = 0;

    memset(seen, 0, (size_t)n);
    do {
        char line[64];

        snprintf(line, sizeof line, "SCAN %lu COUNT 7", (unsigned long)cursor);
        const char *at = node_say(&node, line);

        cr_assert_eq(strncmp(at, "*2\r\n$", 5), 0, "%s", at);
        cursor = strtoull(strchr(at + 5, '\n') + 1, NULL, 10);
        cr_assert_lt(cursor, 1ull << 53);
        cr_assert(cursor == 0 || atoi(strchr(at + 1, '*') + 1) >= 7, "a short page: %s", at);
        for (at = strstr(at, "\nkey:"); at != NULL; at = strstr(at + 1, "\nkey:")) seen[atoi(at + 5)]++;
        cr_assert_lt(calls++, 10000);
    } while (cursor != 0);
}

Test(scatter, a_scan_comes_through_every_group)
{
    enum { N = 500 };
    uint8_t seen[N];

    start(true);
    fill(N);
    walk(seen, N);
    for (int i = 0; i < N; i++) cr_assert_eq(seen[i], 1, "key:%d", i);
    lead(0x6); /* groups 1 and 2 */
    walk(seen, N);
    for (int i = 0; i < N; i++) {
        char key[16];

        snprintf(key, sizeof key, "key:%d", i);
        cr_assert_eq(seen[i], group_of(key) == 1 || group_of(key) == 2, "key:%d", i);
    }
    lead(0);
    walk(seen, N);
    for (int i = 0; i < N; i++) cr_assert_eq(seen[i], 1, "key:%d", i);
    says("SCAN 9007199254740992", "-ERR invalid cursor\r\n"); /* 2^53 */
    stop();
}

Test(scatter, a_page_of_a_scan_is_filled_from_several_groups)
{
    start(true);
    says("SCAN 0", "*2\r\n$1\r\n0\r\n*0\r\n");
    fill(30);
    says("SCAN 0 MATCH key:17 COUNT 100", "*2\r\n$1\r\n0\r\n*1\r\n$6\r\nkey:17\r\n");
    cr_assert_eq(strncmp(node_say(&node, "SCAN 0 COUNT 31"), "*2\r\n$1\r\n0\r\n*30\r\n", 16), 0);
    says("SCAN 0 COUNT", "-ERR syntax error\r\n");
    stop();
}

/* A cursor of another store: the partition begins again, so that nothing is missing. */
Test(scatter, a_scan_goes_on_at_another_leader)
{
    char line[64];

    start(true);
    fill(300);
    const char *output = node_say(&node, "SCAN 0 COUNT 3");
    uint64_t cursor = strtoull(strchr(output + 5, '\n') + 1, NULL, 10);

    cr_assert_neq(cursor & ((1ull << 20) - 1), 0);
    snprintf(line, sizeof line, "SCAN %lu COUNT 3", (unsigned long)cursor);
    char *next = strdup(node_say(&node, line));
    char *first = strdup(node_say(&node, "SCAN 0 COUNT 3"));

    cr_assert_str_neq(next, first);
    for (int bit = 20; bit < 53; bit++) {
        if (bit >= 40 && bit < 48) continue; /* These bits are the position, and the other 25 are the mark. */
        snprintf(line, sizeof line, "SCAN %lu COUNT 3", (unsigned long)(cursor ^ 1ull << bit));
        says(line, first);
    }
    free(next);
    free(first);
    stop();
}

Test(scatter, who_knows_the_nodes_asks_each_for_its_own)
{
    char want[16];
    int n[NODE_PARTITIONS] = {0};

    start(true);
    fill(100);
    for (int i = 0; i < 100; i++) {
        char key[16];

        snprintf(key, sizeof key, "key:%d", i);
        n[group_of(key)]++;
    }
    says("DBSIZE", ":100\r\n");
    lead(0x5);
    snprintf(want, sizeof want, ":%d\r\n", n[0] + n[2]);
    says("DBSIZE", want);
    lead(0xa);
    says("FLUSHALL", "+OK\r\n");
    strict = false;
    says("DBSIZE", ":0\r\n"); /* A write covers the groups of the other nodes too. */
    stop();
}

Test(scatter, a_node_that_leads_nothing_answers_for_the_whole_cluster)
{
    start(true);
    fill(1);
    lead(0);
    says("DBSIZE", ":1\r\n");
    says("KEYS *", "*1\r\n$5\r\nkey:0\r\n");
    says("RANDOMKEY", "$5\r\nkey:0\r\n");
    says("FLUSHALL", "+OK\r\n");
    says("GET key:0", "$-1\r\n");
    stop();
}

/* ---- every row ----------------------------------------------------------------------------- */

/* Whoever adds a command on data without keys has to say how it is split. */
Test(scatter, every_command_on_data_has_its_way)
{
    start(true);
    for (size_t i = 0; i < command_count(); i++) {
        const struct command *c = command_at(i);
        struct loom_slice argv[8] = {slice_of(c->name, strlen(c->name))};
        struct call call = {.command = c, .session = &node.session, .argv = argv};
        const char *error;
        uint32_t group;

        call.argc = c->arity > 0 ? (uint32_t)c->arity : (uint32_t)-c->arity;
        for (uint32_t a = 1; a < call.argc; a++) argv[a] = slice_of("1", 1);
        if (!(c->flags & (COMMAND_READ | COMMAND_WRITE)) || c->first_key != 0) continue;
        cr_assert_neq(scatter_classify(node.queue, &call, false, &group, &error), SCATTER_NOWHERE, "%s", c->name);
    }
    stop();
}

/* ---- failing ------------------------------------------------------------------------------- */

Test(scatter, memory_may_fail_anywhere)
{
    bool went = false;

    for (uint64_t k = 1; !went; k++) {
        start(true);
        says("MSET a 1 b 2 c 3", "+OK\r\n");
        struct loom_slice argv[] = {slice_of("mget", 4), slice_of("a", 1), slice_of("b", 1), slice_of("c", 1)};
        struct reply reply = {0};
        struct call call = {.command = command_find(argv[0]),
                            .executor = &node.executor,
                            .store = node.store,
                            .session = &node.session,
                            .reply = &reply,
                            .argc = 4,
                            .argv = argv,
                            .now_ms = clock_unix_ms()};
        struct request *request;

        cr_assert_lt(k, 100);
        reply_begin(&reply, 2, 0);
        mem_fail_at(k);
        cr_assert_eq(scatter_propose(node.queue, &call, false, &request), EXECUTE_TAKEN);
        submit_queue_flush_all(node.queue, call.now_ms);
        went = mem_count() < k;
        mem_fail_at(0);
        if (request != NULL) {
            cr_assert(request->done);
            request_reply(request, &reply);
            request_free(request);
        }
        node.done = NULL;
        cr_assert(reply.failed || reply_waiting(&reply) > 0);
        if (went) cr_assert_eq(memcmp(reply.at + reply.start, "*3\r\n$1\r\n1\r\n", 11), 0);
        reply_free(&reply);
        stop();
        cr_assert_eq(mem_used(MEM_CONN), 0, "allocation %lu", (unsigned long)k);
    }
}

/* The node stops while parts are in progress: nothing is left behind, and nobody is answered. */
Test(scatter, parts_may_be_forgotten)
{
    struct loom_slice argv[] = {slice_of("mget", 4), slice_of("a", 1), slice_of("b", 1), slice_of("c", 1)};
    struct reply reply = {0};
    struct request *request;

    start(true);
    struct call call = {.command = command_find(argv[0]),
                        .executor = &node.executor,
                        .store = node.store,
                        .session = &node.session,
                        .reply = &reply,
                        .argc = 4,
                        .argv = argv,
                        .now_ms = clock_unix_ms()};

    cr_assert_eq(scatter_propose(node.queue, &call, false, &request), EXECUTE_TAKEN);
    cr_assert_not_null(request);
    cr_assert(!request->done);
    stop();
    cr_assert_eq(mem_used(MEM_CONN), 0);
}
