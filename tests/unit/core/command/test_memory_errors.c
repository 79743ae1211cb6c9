/* This file proves that a memory error means that nothing happened. It runs an example of every write command on
 * values of every shape, in memory and with a log, and fails each allocation in turn. The outcome must be that of the
 * run without a failure, or the memory error with unchanged data and no keyspace event. The environment variable
 * LOOM_EXAMPLE selects the examples that contain its text. */
#include <criterion/criterion.h>
#include <ctype.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "core/base/mem.h"
#include "core/base/mem_limit.h"
#include "core/command/pending_reply.h"
#include "core/command/transaction.h"
#include "core/protocol/inline.h"
#include "core/store/store_private.h"
#include "plugins/internal/keyspace/keyspace.h"
#include "plugins/internal/wal/state/dedup.h"
#include "plugins/internal/wal/state/delivery.h"
#include "tests/kit/effects_kit.h"
#include "tests/kit/store_kit.h"
#include "tests/kit/wal_node_kit.h"

#define COUNT(all) (sizeof(all) / sizeof *(all))
#define NO_MEMORY "-" REQUEST_NO_MEMORY "\r\n"
#define LINE_BYTES (256 << 10)
#define MANY 12               /* An example repeats its elements this often. */
#define LONG_BYTES 5000       /* This is too long for a packed value, an entry and a new reply buffer. */
#define REPLY_LIMIT_BYTES 700 /* This holds an error, but no long element. */

/* ---- examples -------------------------------------------------------------------------------- */

/* A semicolon separates commands. In an example, only the last of them meets failures. The word + repeats the rest of
 * the command, with the number of the repetition in place of #. $ is a long value, ^ a new number, & the dump of the
 * key b, and % its cursor. `create` makes each of the keys a and b in place of @, with its elements in place of _. */
struct family {
    const char *create;
    const char *const *examples;
};
#define EXAMPLES(...)                                                                                                  \
    (const char *const[]) { __VA_ARGS__, NULL }

/* These examples run on the values of every family that is marked with them. */
#define ANY_TYPE                                                                                                       \
    "DEL a", "DEL a b c", "UNLINK a b", "RENAME a b", "RENAME a $", "RENAMENX a c", "COPY a b REPLACE",                \
        "COPY a c DB 1", "MOVE a 1", "EXPIRE a 100", "PEXPIRE b 100", "EXPIREAT a 1", "PEXPIREAT a 1800000000000",     \
        "PERSIST b", "RESTORE a 5000 & REPLACE", "RESTORE c 0 &", "LOOM.RESTORE a 5000 & REPLACE", "SET a v"
#define LIBRARY(name)                                                                                                  \
    "\"\\x23!lua name=" name "\\nredis.register_function('" name "',function(k) "                                      \
    "redis.call('rpush',k[1],'x') return redis.call('lpop',k[2],9) end)\""
#define SCRIPT "\"redis.call('lpop',KEYS[1]) redis.call('rpush',KEYS[2],1,2) return redis.call('rpop',KEYS[1],9)\""
#define SHORT_SCRIPT "return(redis.call([[incr]],KEYS[1]))"
#define SHORT_SCRIPT_SHA "c1d017adb6c15e97a450fde286335bc82d8bd988"

/* clang-format off */
static const struct family families[] = {
    {"SET @ _", EXAMPLES(
        ANY_TYPE, "SET a $", "SET a $ GET EX 9", "SET a v NX GET", "SET b v XX KEEPTTL", "SETNX a $", "SETEX a 9 $",
        "PSETEX a 9 v", "GETSET a v", "GETDEL a", "GETEX a EX 9", "GETEX b PERSIST", "GETEX a PXAT 1", "APPEND a $",
        "APPEND a v", "SETRANGE a 2 $", "SETRANGE a 0 v", "DELEX a IFNE v", "DELIFEQ a _", "MSET a $",
        "MSET a v b $ + k# v", "MSETNX c $ + k# v", "MSETEX 2 a $ b v EX 9", "SETBIT a 90000 1", "BITOP XOR a a b",
        "BITFIELD a SET u8 0 1 + INCRBY u8 1#000 1", "FLUSHALL", "FLUSHDB ASYNC", "SWAPDB 0 1", "LOOM.RESTORING OFF",
        "LOOM.RESTORE a 9000 & APPEND OFFSET 3", "LOOM.UNWAIT 2 a b", "LOOM.ONCE t^ GETSET a v",
        "MULTI;APPEND a v;GETDEL b;MSET c $ d v;EXEC", "MULTI;DEL b;GET a;EXEC")},
    {"SET @ 5", EXAMPLES(
        "INCR a", "DECR a", "INCRBY a 1000000000", "DECRBY b 9", "INCRBYFLOAT a 1e2000", "INCREX a BYINT 2 EX 9",
        "MC.ARITH a 1 CREATE 0 TTL 9 NEWCAS 3")},
    {"MC.SET @ _ 1 0 NEWCAS 1", EXAMPLES(
        "MC.SET a $ 1 9 NEWCAS 2", "MC.SET a v 0 0 WITHCAS NEWCAS 2", "MC.STORE a $ 0 1 APPEND CREATE 9 NEWCAS 2",
        "MC.STORE a v 0 0 PREPEND NEWCAS 2", "MC.TOUCH a TTL 9 RECACHE 99 CREATE 1 NEWCAS 4", "MC.TOUCH a TTL 9",
        "MC.INVALIDATE a STALE NEWCAS 5", "MC.DELETE a")},
    {"HSET @ + # _", EXAMPLES(
        ANY_TYPE, "HSET a new v", "HSET a 0 $", "HSET a + #0 v", "HMSET a new $", "HMSET a 0 $ new $", "HSETNX a new $",
        "HINCRBY a new 1", "HINCRBYFLOAT a new 1e2000", "HDEL a 0", "HDEL a + #0 #", "HGETDEL a FIELDS 2 0 1",
        "HEXPIRE a 9 FIELDS 2 0 1", "HPEXPIRE a 9 FIELDS 1 0", "HEXPIREAT a 1 FIELDS 2 0 1",
        "HPEXPIREAT a 1800000000000 FIELDS 2 0 1", "HSETEX a EX 9 FIELDS 2 0 $ new v", "HGETEX a EX 9 FIELDS 2 0 1")},
    {"HSET @ + # _;HPEXPIRE @ 9000 FIELDS 3 0 1 2", EXAMPLES(
        "HSET a 0 v", "HSET a 0 $", "HSET a new $", "HSETNX a new v", "HINCRBY a 0 1", "HDEL a 0", "HDEL a 0 1",
        "HPERSIST a FIELDS 2 0 1", "HGETEX a PERSIST FIELDS 2 0 1", "EXPIRE a 1", "PERSIST b", "RENAME a c",
        "RESTORE a 5000 & REPLACE")},
    {"RPUSH @ + #_", EXAMPLES(
        ANY_TYPE, "LPUSH a v", "RPUSH a $", "LPUSHX a $", "RPUSHX a v", "LPUSH a $ + #", "RPUSH a $ $", "LPOP a",
        "RPOP a", "LPOP a 2", "RPOP a 250", "BLPOP c a 1", "BRPOP a 1", "LMPOP 2 c a LEFT COUNT 99",
        "BLMPOP 1 1 a RIGHT", "LSET a 0 $", "LINSERT a AFTER 0_ $", "LREM a 0 0_", "LTRIM a 1 -2", "LTRIM a 99 199",
        "LMOVE a b LEFT RIGHT", "LMOVE a a LEFT RIGHT", "RPOPLPUSH a c", "BLMOVE a b RIGHT LEFT 1", "BRPOPLPUSH a b 1",
        "SORT a ALPHA DESC STORE b", "SORT a ALPHA LIMIT 0 9", "EVAL " SCRIPT " 2 a b",
        "EVAL \"redis.pcall('rpush',KEYS[1],ARGV[1],ARGV[1]) return 1\" 1 a $",
        "FUNCTION LOAD REPLACE " LIBRARY("f") ";FCALL f 2 a b",
        "MULTI;LPOP a;EVAL " SCRIPT " 2 a b;RPUSH b $;EXEC")},
    {"SADD @ + #_", EXAMPLES(
        ANY_TYPE, "SADD a new", "SADD a $", "SADD a 77777", "SADD a $ + new#", "SREM a 0_", "SREM a + #_", "SPOP a",
        "SPOP a 2", "SPOP a 999", "SMOVE a c 0_", "SREM b 0_;SMOVE a b 0_", "SADD b new;SUNIONSTORE a a b",
        "SINTERSTORE c a b", "SREM b 0_;SDIFFSTORE b a b")},
    {"ZADD @ + # #_", EXAMPLES(
        ANY_TYPE, "ZADD a 1 new", "ZADD a 1 $", "ZADD a 999 0_", "ZADD a GT 999 0_", "ZADD a INCR 0.5 0_",
        "ZADD a 2 0_",
        "ZADD a 1 $ + # new#", "ZINCRBY a 200.5 0_", "ZINCRBY a 1 $", "ZREM a 0_", "ZREM a + #_", "ZPOPMIN a",
        "ZPOPMAX a", "ZPOPMIN a 99", "BZPOPMIN c a 1", "BZPOPMAX a 1", "ZMPOP 2 c a MIN COUNT 2", "BZMPOP 1 1 a MAX",
        "ZREMRANGEBYRANK a 1 99", "ZREMRANGEBYSCORE a 0 1", "ZREMRANGEBYLEX a - +", "ZRANGESTORE b a 0 199",
        "ZUNIONSTORE a 2 a b", "ZINTERSTORE c 2 a b", "ZDIFFSTORE b 1 a")},
    {"GEOADD @ + 10.# 40 #_", EXAMPLES(
        "GEOADD a 11 41 $ 12 42 0_", "GEOSEARCHSTORE b a FROMLONLAT 10 40 BYRADIUS 20 km",
        "GEORADIUS a 10 40 20 km STORE b", "GEORADIUSBYMEMBER a 0_ 20 km STOREDIST b")},
    {"XADD @ 1-1 f _;XADD @ 1-2 + # _;XADD @ 1-3 f _;XGROUP CREATE @ g 0;XREADGROUP GROUP g c COUNT 2 STREAMS @ >",
     EXAMPLES(
        ANY_TYPE, "XADD a 2-1 f v", "XADD a 2-1 f $", "XADD a MAXLEN 1 2-1 f $", "XDEL a 1-1 1-3", "XTRIM a MAXLEN 1",
        "XSETID a 9-9", "XDELEX a DELREF IDS 2 1-1 1-2", "XACK a g 1-1 1-2", "XACKDEL a g IDS 2 1-1 1-2",
        "XREADGROUP GROUP g d STREAMS a b > >", "XREADGROUP GROUP g c STREAMS a 0", "XCLAIM a g d 0 1-1 1-2",
        "XAUTOCLAIM a g d 0 0", "XGROUP CREATE a $ 0 MKSTREAM", "XGROUP SETID a g 0", "XGROUP DESTROY a g",
        "XGROUP CREATECONSUMER a g $", "XGROUP DELCONSUMER a g c")},
    {"PFADD @ + @#", EXAMPLES("PFADD a new", "PFADD a + new#", "PFMERGE a b", "RESTORE a 5000 & REPLACE")},
    {"BF.INSERT @ CAPACITY 3 EXPANSION 40 ITEMS + #", EXAMPLES(
        "BF.ADD a new", "BF.MADD a + new#", "BF.INSERT a CAPACITY 2 ITEMS + new#", "BF.RESERVE c 0.01 9000",
        "BF.ADD b new;BF.LOADCHUNK a % &", "RESTORE a 5000 & REPLACE")},
    {"JSON.SET @ . '{\"l\":[],\"s\":\"_\",\"b\":true,\"n\":1}';JSON.ARRAPPEND @ .l + '\"_\"'", EXAMPLES(
        "JSON.SET a .s '\"$\"'", "JSON.MSET a . '\"$\"' b . 1", "JSON.MERGE a . '{\"s\":null,\"t\":\"$\"}'",
        "JSON.DEL a .l[0]", "JSON.FORGET a", "JSON.CLEAR a .l", "JSON.TOGGLE a .b", "JSON.NUMINCRBY a .n 1.5",
        "JSON.NUMMULTBY a .n 2", "JSON.STRAPPEND a .s '\"$\"'", "JSON.ARRAPPEND a .l + #", "JSON.ARRPOP a .l",
        "JSON.ARRINSERT a .l 0 '\"$\"'", "JSON.ARRTRIM a .l 1 9", "RESTORE a 5000 & REPLACE")},
    {NULL, EXAMPLES(
        "SCRIPT LOAD " SHORT_SCRIPT ";EVALSHA " SHORT_SCRIPT_SHA " 1 a", "SCRIPT FLUSH;SCRIPT LOAD " SCRIPT,
        "SCRIPT LOAD " SCRIPT ";SCRIPT FLUSH", "FUNCTION LOAD " LIBRARY("f") ";FUNCTION LOAD REPLACE " LIBRARY("f"),
        "FUNCTION LOAD " LIBRARY("f") ";FUNCTION DELETE f", "FUNCTION LOAD " LIBRARY("f") ";FUNCTION FLUSH",
        "FUNCTION LOAD " LIBRARY("f") ";FUNCTION LOAD " LIBRARY("g") ";FUNCTION RESTORE & REPLACE")},
};
/* clang-format on */

/* A shared value has a copy under another key. The key b always has a TTL. */
static const struct shape {
    const char *name;
    int n_elements, element_bytes;
    bool is_shared;
} shapes[] = {{"missing", 0, 0, false},
              {"packed", 3, 1, false},
              {"packed with long elements", 3, 1100, false},
              {"packed to its limit", 128, 1, false},
              {"one long element", 1, LONG_BYTES, false},
              {"long elements", 3, LONG_BYTES, false},
              {"tree", 150, 80, false},
              {"shared tree", 150, 80, true},
              {"shared long elements", 3, LONG_BYTES, true}};

/* ---- the node -------------------------------------------------------------------------------- */

enum failure { ONE_ALLOCATION, ALL_LATER_ALLOCATIONS, REPLY_LIMIT };

static bool has_log, compresses, is_read;
static struct wal_node_kit kit;
/* Without a log, this client runs every command. With one, it runs only DUMP. */
static struct {
    struct store *store;
    struct metadata metadata;
    struct executor executor;
    struct session session;
    struct reply reply;
} node;
static uint64_t events; /* A hash of the keyspace events, in order. */

static void note_event(void *arg, const struct key_event *event)
{
    (void)arg;
    events = hash_key(event->name, strlen(event->name), 0, hash_key(event->key.data, event->key.len, 0, events));
}

static void register_commands(void)
{
    effects_kit_register();
    cr_assert(command_register(command_defs_transaction) == 0 && command_register(command_defs_blocking) == 0 &&
              command_register(keyspace_restoring_commands) == 0 && command_register(dedup_command_defs) == 0);
}

static void start_node(void)
{
    const struct store_settings settings = {.n_partitions = 2,
                                            .inline_max = 4096,
                                            .compress = compresses ? STORE_COMPRESS_LZ4 : STORE_COMPRESS_NONE,
                                            .compress_min = 64,
                                            .hash_seed = 1};

    if (has_log) {
        wal_node_kit_init(&kit, &(struct wal_node_kit_setup){.sync = WAL_SYNC_NEVER, .n_groups = 1, .n_partitions = 2});
        cr_assert_eq(wal_node_kit_start(&kit), 0, "%s", kit.error.text);
    }
    node.store = has_log ? kit.store : store_kit_open("lru", &settings, NULL);
    if (!has_log) metadata_install(&node.metadata, node.store);
    cr_assert_eq(executor_open(&node.executor, node.store, &(struct error){0}), 0);
    session_init(&node.session, 9);
    node.session.authenticated = true;
    store_observers(node.store)->event = note_event;
    store_enable_events(node.store, ~(uint32_t)EVENT_MISS);
}

static void stop_node(void)
{
    session_close(&node.session);
    executor_close(&node.executor);
    if (has_log) wal_node_kit_free(&kit);
    else metadata_clear(&node.metadata), store_close(node.store);
    node.executor = (struct executor){0};
}

static void run_directly(char *line, size_t reply_limit)
{
    static struct loom_slice argv[2048];
    const struct execute_item item = {(uint32_t)inline_split(line, strlen(line), argv), argv, NULL};

    reply_begin(&node.reply, 2, reply_limit);
    execute_batch(&node.executor, &node.session, &node.reply, &item, 1, WAL_NODE_KIT_NOW_MS);
}

static char *flatten_reply(void)
{
    static char text[LINE_BYTES];
    size_t bytes = reply_waiting(&node.reply);

    if (node.reply.failed) return strcpy(text, "(the connection is closed)");
    cr_assert_lt(bytes, sizeof text);
    reply_flatten(&node.reply, 0, text, bytes);
    text[bytes] = '\0';
    return text;
}

/* put_dump() writes the last element of the reply to the DUMP command that belongs to `line`. If wants_cursor is true,
 * it writes the first element. */
static char *put_dump(char *to, const char *line, bool wants_cursor)
{
    const char *command = line[0] == 'F' ? "FUNCTION DUMP" : line[0] == 'B' ? "BF.SCANDUMP b 1" : "DUMP b";

    run_directly(strcpy((char[16]){0}, command), 0);
    const char *text = flatten_reply(), *length = strchr(text, '$');

    if (length == NULL) return stpcpy(to, "0");
    if (wants_cursor) return to + sprintf(to, "%d", atoi(strchr(text, ':') + 1));
    const char *at = strchr(length, '\n') + 1;

    *to++ = '"';
    for (int n = atoi(length + 1); n > 0; n--) to += sprintf(to, "\\x%02x", (uint8_t)*at++);
    return stpcpy(to, "\"");
}

/* expand() returns the command at *pattern, and advances *pattern to the next one, or to NULL. */
static char *expand(const char **pattern, char key, int n_repeats, const struct shape *shape)
{
    static char line[LINE_BYTES];
    static unsigned n_tokens;
    const char *at = *pattern, *end = at + strcspn(at, ";"), *again = NULL;
    char *to = line;

    for (int i = 0; at < end; at++) {
        if (strncmp(at, " + ", 3) == 0) again = ++at;
        else if (*at == '#') to += sprintf(to, "%d", i);
        else if (*at == '^') to += sprintf(to, "%u", n_tokens++);
        else if (*at == '&' || *at == '%') to = put_dump(to, line, *at == '%');
        else if (*at == '$') to += sprintf(to, "%0*d", LONG_BYTES, 7);
        else if (*at == '_' && !isalpha(at[-1])) to += sprintf(to, "%0*d", shape->element_bytes, 1);
        else *to++ = *at == '@' ? key : *at;
        if (at + 1 == end && again != NULL && ++i < n_repeats) at = again;
    }
    *to = '\0';
    *pattern = *end != '\0' ? end + 1 : NULL;
    return line;
}

static void run_all(const char *pattern, char key, const struct shape *shape)
{
    while (pattern != NULL) {
        char *line = expand(&pattern, key, shape->n_elements, shape);

        if (has_log) wal_node_kit_say(&kit, 0, line);
        else run_directly(line, 0);
    }
}

/* ---- one run --------------------------------------------------------------------------------- */

struct outcome {
    uint64_t before, after, events;
    char *reply;     /* NULL if the node has stopped, because the system had no memory for its WAL. */
    bool has_failed; /* True if the run has reached the allocation that fails. */
};

/* prepare() creates the data, runs all commands of the example but the last, and returns that one. */
static char *prepare(const struct family *family, const char *example, const struct shape *shape)
{
    run_all("FLUSHALL;FUNCTION FLUSH", 0, shape);
    for (char key = 'a'; key <= 'b' && shape->n_elements > 0; key++) run_all(family->create, key, shape);
    run_all(shape->is_shared ? "EXPIRE b 99;COPY a A;COPY b B" : "EXPIRE b 99", 0, shape);
    for (;;) {
        char *line = expand(&example, 0, MANY, shape);

        if (example == NULL) return line;
        if (has_log) wal_node_kit_say(&kit, 0, line);
        else run_directly(line, 0);
    }
}

static struct outcome run_once(char *line, enum failure failure, uint64_t k)
{
    struct outcome outcome = {.before = effects_kit_digest(node.store)};

    /* Buffers that earlier commands have left would hide allocations. A read has no error for a failed reply. */
    if (!is_read) reply_free(has_log ? &kit.queues[0].queue->reply : &node.reply);
    effects_free(&node.executor.effects);
    for (uint32_t i = 0; i < store_n_partitions(node.store); i++)
        random_seed(&store_partition(node.store, i)->random, 1);
    events = 0;
    if (has_log) wal_node_kit_send(&kit, 0, line);
    pending_reply_set_limits(0, failure == REPLY_LIMIT && has_log ? REPLY_LIMIT_BYTES : 0);
    mem_keeps_failing = failure == ALL_LATER_ALLOCATIONS;
    mem_fail_at(k);
    mem_set_refusable(true);
    if (has_log) wal_node_kit_turn(&kit, 0);
    else run_directly(line, failure == REPLY_LIMIT ? REPLY_LIMIT_BYTES : 0);
    mem_set_refusable(false);
    outcome.has_failed = k != 0 && mem_count() >= k;
    mem_fail_at(0);
    const char *reply = has_log ? wal_node_kit_wait(&kit, 0) : flatten_reply();

    pending_reply_set_limits(0, 0);
    if (reply == NULL) return outcome;
    outcome.reply = strdup(reply);
    outcome.events = events;
    outcome.after = effects_kit_digest(node.store);
    return outcome;
}

/* ---- the sweep ------------------------------------------------------------------------------- */

static const char *fault_of(const struct outcome *got, const struct outcome *normal)
{
    if (strcmp(got->reply, NO_MEMORY) == 0)
        return got->after != got->before ? "was refused but changed data"
               : got->events != 0        ? "was refused but published an event"
                                         : NULL;
    return strcmp(got->reply, normal->reply) != 0 ? "has another reply"
           : got->after != normal->after          ? "has left other data"
           : got->events != normal->events        ? "has published other events"
                                                  : NULL;
}

/* sweep_example() returns true if the example changes values of this shape. */
static bool sweep_example(const struct family *family, const char *example, const struct shape *shape)
{
    /* The first run fills the script cache, which a refused EVAL may do too. */
    free(run_once(prepare(family, example, shape), ONE_ALLOCATION, 0).reply);
    const struct outcome normal = run_once(prepare(family, example, shape), ONE_ALLOCATION, 0);
    const char *fault = NULL;

    for (enum failure failure = 0; failure <= (is_read ? ONE_ALLOCATION : REPLY_LIMIT) && fault == NULL; failure++)
        for (uint64_t k = failure != REPLY_LIMIT, goes_on = true; goes_on && fault == NULL; k++) {
            const struct outcome got = run_once(prepare(family, example, shape), failure, k);

            goes_on = got.has_failed;
            if (got.reply == NULL) {
                stop_node();
                start_node();
                free(run_once(prepare(family, example, shape), ONE_ALLOCATION, 0).reply);
            } else if ((fault = fault_of(&got, &normal)) != NULL) {
                cr_expect_fail("%.70s (%s, failure %d, allocation %d) %s: %.90s", example, shape->name, failure, (int)k,
                               fault, got.reply);
            }
            free(got.reply);
        }
    free(normal.reply);
    return normal.after != normal.before;
}

/* These examples change nothing that a digest covers. */
static bool changes_no_data(const char *example)
{
    return strstr(example, "LOOM.UNWAIT") || strstr(example, "LOOM.RESTORING") || strstr(example, "LIMIT 0 9") ||
           strstr(example, "REPLACE \"\\x23") || strstr(example, "FUNCTION RESTORE") ||
           strstr(example, "g c STREAMS") || (strstr(example, "LOOM.ONCE") && !has_log);
}

#ifdef __SANITIZE_THREAD__ /* The sweep has one thread, and all of it would take over ten minutes. */
#define EXAMPLE_STRIDE 16
#else
#define EXAMPLE_STRIDE 1
#endif

static void sweep(bool with_log)
{
    size_t n_seen = 0;

    has_log = with_log;
    register_commands();
    for (const struct family *family = families; family < families + COUNT(families); family++)
        for (const char *const *example = family->examples; *example != NULL; example++) {
            bool has_effect = changes_no_data(*example);

            if (getenv("LOOM_EXAMPLE") != NULL && strstr(*example, getenv("LOOM_EXAMPLE")) == NULL) continue;
            if (n_seen++ % EXAMPLE_STRIDE != 0) continue;
            start_node();
            for (size_t i = 0; i < (family->create != NULL ? COUNT(shapes) : 1); i++)
                has_effect |= sweep_example(family, *example, &shapes[i]);
            stop_node();
            cr_expect(has_effect, "the example changes nothing: %s", *example);
        }
}

Test(memory_errors, SLOW_each_allocation_of_each_write_in_memory, .timeout = 600) { sweep(false); }
Test(memory_errors, LONG_each_allocation_of_each_write_with_a_log, .timeout = 600) { sweep(true); }

/* Even a read of a compressed string allocates. Its error must not become an element of an array. */
Test(memory_errors, each_allocation_for_compressed_strings)
{
    const struct shape shape = {"compressed", 1, LONG_BYTES, false};

    compresses = true;
    register_commands();
    start_node();
    for (const char *const *example = families[0].examples; *example != NULL; example++)
        sweep_example(&families[0], *example, &shape);
    is_read = true;
    sweep_example(&families[0], "MGET a c b a", &shape);
    sweep_example(&families[0], "MULTI;GET a;MGET a b;EXEC", &shape);
    sweep_example(&families[0], "GETRANGE a 1 -2", &shape);
    stop_node();
}

static bool has_example(const struct command *command)
{
    for (const struct family *family = families; family < families + COUNT(families); family++)
        for (const char *const *example = family->examples; *example != NULL; example++) {
            const char *at = strrchr(*example, ';') != NULL ? strrchr(*example, ';') + 1 : *example;
            const char *name = command->name;

            while (*name != '\0' && tolower(*at) == (*name == '|' ? ' ' : *name)) at++, name++;
            if (*name == '\0' && (*at == ' ' || *at == '\0')) return true;
        }
    return false;
}

Test(memory_errors, every_write_has_an_example)
{
    register_commands();
    for (size_t i = 0; i < command_stats_count(); i++) {
        const struct command *command = command_stats_at(i);

        cr_expect(!(command->flags & COMMAND_WRITE) || command->children != NULL || has_example(command),
                  "add an example of %s to this file", command->name);
    }
}
