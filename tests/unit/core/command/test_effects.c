/* This file tests the recorded effects of generated commands. Undo must restore the data and keep the memory accounts
 * correct. A differently configured store that applies the redo records must end up with the same data. */
#include <criterion/criterion.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "core/base/mem.h"
#include "core/base/random.h"
#include "core/store/object.h"
#include "tests/kit/effects_kit.h"
#include "tests/kit/store_kit.h"

#define NOW_MS UINT64_C(1700000000000)
#define WORDS_MAX 24000
#define COUNT(all) (sizeof(all) / sizeof *(all))

/* In a pattern, @ is a key, # a number below 300, % is 0 or 1, ~ a time soon and $ a value of any size. The word & is
 * the last reply of DUMP. The word * repeats the rest of the pattern many times. ^ stands for a space. */
/* clang-format off */
static const char *const strings[] = {
    "SET @ $", "SET @ $ PX 1#", "SET @ $ KEEPTTL", "APPEND @ $", "SETRANGE @ #% $", "GETDEL @", "GETEX @ PERSIST",
    "MSET @ $ @ $", "SET @ #", "INCRBY @ -#", "INCRBYFLOAT @ #.5", "SETBIT @ 1##% %", "BITOP XOR @ @ @",
    "BITFIELD @ INCRBY u13 1# #", "BITFIELD @ SET i64 1# -# GET u8 0 SET u9 9#%% #", "PFADD @p #", "PFADD @p * $#",
    "PFMERGE @p @p", "PFCOUNT @p", "BF.INSERT @f CAPACITY 2 EXPANSION 7000 ITEMS ## ##", "BF.MADD @f * ##",
    "COPY @f @f REPLACE", NULL};
static const char *const hashes[] = {
    "HSET @h # $", "HSET @h * ## #", "HSET @h # $ # $", "HDEL @h # #", "HDEL @h * #", "HINCRBY @h # #",
    "HGETDEL @h FIELDS 1 #", "HPEXPIRE @h 1# FIELDS 3 # # #", "HPEXPIREAT @h ~ FIELDS 2 % %",
    "HPERSIST @h FIELDS 2 % #", "HSETEX @h PX 1# FIELDS 2 % $ # $", "HSETEX @h PXAT ~ FIELDS 1 % #",
    "HGETEX @h PX 9 FIELDS 1 %", NULL};
static const char *const lists[] = {
    "LPUSH @l $ #", "RPUSH @l * #", "RPUSH @l $", "LPOP @l", "RPOP @l #", "LPOP @l 9#%", "LSET @l # $", "LSET @l -1 $",
    "LINSERT @l BEFORE # $", "LREM @l 0 #", "LTRIM @l # -1#", "LTRIM @l % #", "LMOVE @l @l LEFT RIGHT",
    "SORT @l ALPHA LIMIT 0 # STORE @l", NULL};
static const char *const sets[] = {
    "SADD @s # #", "SADD @s $", "SADD @s * 1##", "SREM @s * #", "SPOP @s", "SPOP @s #", "SMOVE @s @s #",
    "SUNIONSTORE @s @s @s", "SDIFFSTORE @s @s @s", "SINTERSTORE @s @s @s", NULL};
static const char *const sorted_sets[] = {
    "ZADD @z # # #.5 $", "ZADD @z * # ##", "ZINCRBY @z # #", "ZREM @z # #", "ZPOPMIN @z", "ZPOPMAX @z #",
    "ZREMRANGEBYRANK @z # -1#", "ZREMRANGEBYSCORE @z # #", "ZUNIONSTORE @z 2 @z @s", "ZRANGESTORE @z @z 0 #",
    "GEOADD @z 1%.# 4%.# #", "GEOSEARCHSTORE @z @z FROMLONLAT 10 40 BYRADIUS 1# km STOREDIST", NULL};
static const char *const streams[] = {
    "XADD @x ~-# f $", "XADD @x ~-# f #", "XADD @x ~-# g # f #", "XADD @x ~-0 f #", "XADD @x ~-0 f $",
    "XADD @x MAXLEN # ~-# f $", "XDEL @x * ~-0", "XTRIM @x MAXLEN 1#", "XGROUP CREATE @x g% 0 MKSTREAM",
    "XGROUP DELCONSUMER @x g% c%", "XREADGROUP GROUP g% c% COUNT 1% STREAMS @x >", "XACK @x g% * ~-0",
    "XAUTOCLAIM @x g% c% % 0", "XACKDEL @x g% DELREF IDS 1 ~-0", "XTRIM @x MAXLEN % ACKED",
    "XTRIM @x MAXLEN % DELREF", "XGROUP DESTROY @x g0", NULL};
/* The letter ? is replaced with the suffix of any type. */
static const char *const keys[] = {
    "DEL @?", "RENAME @? @?", "COPY @? @? REPLACE", "COPY @? @? DB % REPLACE", "MOVE @? %", "SWAPDB 0 1",
    "PEXPIRE @? 1#", "PEXPIRE @? 9##", "PERSIST @?", "DUMP @?", "RESTORE @? %00 & REPLACE", NULL};
#define LIBRARY "\a!lua^name=l%\nredis.register_function('f%',function(k)redis.call('rpush',k[1],math.random(#+1))end)"
static const char *const scripts[] = {
    "SCRIPT LOAD return^#", "SCRIPT FLUSH", "FUNCTION LOAD REPLACE " LIBRARY, "FUNCTION DELETE l%", "FUNCTION FLUSH",
    "FCALL f% 1 @l", "FUNCTION DUMP", "FUNCTION RESTORE & REPLACE",
    "EVAL redis.call('lpop',KEYS[1],#)redis.call('copy',KEYS[1],KEYS[2],'replace')"
    "redis.call('rpush',KEYS[1],1) 2 @l @l",
    "EVAL redis.call('append',KEYS[1],'a')redis.call('rename',KEYS[1],KEYS[2])error('#') 2 @ @", NULL};
/* clang-format on */
static const char *const *const tables[] = {strings, hashes, lists, sets, sorted_sets, streams, keys, scripts};

static struct effects_node leader, follower;
static struct random chance;
static const char *pattern;
static char text[4 << 20], dumped[1 << 20];
static struct loom_slice argv[WORDS_MAX], dump = {"", 0};

static uint64_t below(uint64_t n) { return random_below(&chance, n); }

static void open_pair(uint64_t seed, struct store_settings first, struct store_settings second)
{
    effects_kit_register();
    random_seed(&chance, getenv("LOOM_SEED") != NULL ? strtoull(getenv("LOOM_SEED"), NULL, 10) : seed);
    effects_node_open(&leader, store_kit_open("lru", &first, NULL), NOW_MS);
    effects_node_open(&follower, store_kit_open("s3fifo", &second, NULL), NOW_MS);
}

static void close_pair(void)
{
    effects_node_close(&leader);
    effects_node_close(&follower);
    while (objects_reclaim(UINT32_MAX)) continue;
    cr_assert_eq(mem_used(MEM_BLOB), 0, "some value was not freed");
}

/* ---- generated commands ---------------------------------------------------------------------- */

static char *put_value(char *to, bool is_small)
{
    static const uint32_t most_bytes[] = {4, 30, 30, 30, 300, 300, 3000, 20000};
    size_t bytes = below(most_bytes[below(is_small ? 2 : COUNT(most_bytes))]);

    memset(to, 'v', bytes);
    for (uint64_t n = bytes != 0 ? below(4) : 0; n > 0; n--) to[below(bytes)] = (char)below(256);
    return to + bytes;
}

static char *put_word(char *to, struct loom_slice word, char suffix, bool is_small)
{
    for (const char *c = word.data; c < word.data + word.len; c++) {
        if (*c == '@') *to++ = (char)('a' + below(2));
        else if (*c == '?') to = suffix != 0 ? mempcpy(to, &suffix, 1) : to;
        else if (*c == '#') to += sprintf(to, "%d", (int)below(300));
        else if (*c == '%') *to++ = (char)('0' + below(2));
        else if (*c == '~')
            to += sprintf(to, "%llu", (unsigned long long)(leader.now_ms + 9 - below(is_small ? 200 : 2)));
        else if (*c == '$') to = put_value(to, is_small);
        else *to++ = *c == '^' ? ' ' : *c == '\a' ? '#' : *c;
    }
    return to;
}

static uint32_t draw_command(void)
{
    const char *const *table = tables[below(COUNT(tables))], *again = NULL;
    uint64_t n = 0, n_repeats = below(12) == 0 ? 10000 : below(200);
    char *to = text, suffix = "hlszx"[below(6)];
    uint32_t argc = 0;

    while (table[n] != NULL) n++;
    pattern = below(400) == 0 ? "FLUSHDB" : table[below(n)];
    for (const char *at = pattern; *at != '\0';) {
        struct loom_slice word = slice_of(at, strcspn(at, " "));
        char *begin = to;

        at += word.len + (at[word.len] == ' ');
        if (*word.data == '*') again = at;
        else if (*word.data == '&') argv[argc++] = dump;
        else to = put_word(to, word, suffix, again != NULL), argv[argc++] = slice_of(begin, (size_t)(to - begin));
        if (*at == '\0' && again != NULL && n_repeats-- > 0) at = again;
    }
    return argc;
}

static void keep_dump(void)
{
    size_t bytes = reply_waiting(&leader.reply);

    if (strstr(pattern, "DUMP") == NULL || leader.reply.failed || bytes > sizeof dumped || bytes < 12) return;
    reply_flatten(&leader.reply, 0, dumped, bytes);
    const char *at = (const char *)memchr(dumped, '\n', bytes) + 1;

    dump = dumped[0] == '$' ? slice_of(at, (size_t)(dumped + bytes - 2 - at)) : slice_of("", 0);
}

/* run_step() runs one command, or the removal of expired keys and fields. */
static void run_step(bool allocations_fail)
{
    uint32_t argc = draw_command();

    leader.session.db = below(8) == 0;
    if (allocations_fail) mem_fail_at(below(12));
    if (below(16) != 0) {
        effects_node_run(&leader, argc, argv);
    } else {
        pattern = "(expiry)";
        effects_current = &leader.fx;
        for (uint32_t i = 0; i < store_n_partitions(leader.store); i++)
            store_expire(leader.store, i, leader.now_ms, 1000000);
        effects_current = NULL;
    }
    mem_fail_at(0);
    keep_dump();
}

/* roll_back() returns false if some change since the position has no undo. */
static bool roll_back(const struct effects_position *to, uint64_t digest, int batch)
{
    int rc = effects_node_roll_back(&leader, to);

    if (rc == LOOM_E_STATE) return false;
    cr_assert_eq(rc, 0, "batch %d: undo returned %d after %s", batch, rc, pattern);
    cr_assert_eq(effects_node_digest(&leader), digest, "batch %d: undo has not restored the data after %s", batch,
                 pattern);
    return true;
}

static void replicate(int batch)
{
    uint32_t mismatches;
    int rc = effects_node_apply(&follower, effects_node_seal(&leader), &mismatches);

    cr_assert(rc == 0 && mismatches == 0, "batch %d: redo returned %d, mismatches %u, after %s", batch, rc, mismatches,
              pattern);
}

static void run_batches(int n_batches, bool allocations_fail)
{
    uint64_t digest = effects_node_digest(&leader);
    int n_undone = 0;

    for (int batch = 0; batch < n_batches; batch++, leader.now_ms += below(6)) {
        effects_node_begin(&leader);
        struct effects_position savepoint = effects_position(&leader.fx);

        for (uint64_t n = 1 + below(4); n > 0; n--) {
            run_step(allocations_fail);
            if (leader.fx.has_failed || below(6) == 0) {
                n_undone += roll_back(&savepoint, digest, batch);
                /* A node would stop here, because it can neither log nor undo the change. */
                if (leader.fx.has_failed)
                    cr_assert_fail("batch %d: one failure lost both records of %s", batch, pattern);
            } else if (below(6) == 0 || leader.fx.n_losses != savepoint.n_losses) {
                savepoint = effects_position(&leader.fx);
                digest = effects_node_digest(&leader);
            }
            if (leader.fx.n_losses == savepoint.n_losses) continue;
            savepoint = effects_position(&leader.fx);
            digest = effects_node_digest(&leader);
        }
        replicate(batch);
        digest = effects_node_digest(&leader);
        cr_assert_eq(effects_node_digest(&follower), digest, "batch %d: the stores differ after %s", batch, pattern);
    }
    cr_assert_gt(n_undone, n_batches / 4);
}

#define PLAIN ((struct store_settings){.n_partitions = 1, .inline_max = 16384, .hash_seed = 1})
#define COMPRESSED                                                                                                     \
    ((struct store_settings){                                                                                          \
        .n_partitions = 4, .inline_max = 256, .compress = STORE_COMPRESS_LZ4, .compress_min = 64, .hash_seed = 2})

Test(effects, undo_and_redo_of_generated_commands)
{
    open_pair(1, PLAIN, COMPRESSED);
    run_batches(1500, false);
    close_pair();
}

Test(effects, undo_and_redo_with_eviction_and_compression)
{
    struct store_settings limited = COMPRESSED;
    struct partition_stats stats;

    limited.max_memory = 400 << 10;
    limited.max_items = 16;
    open_pair(2, limited, PLAIN);
    run_batches(1500, false);
    store_stats(leader.store, &stats);
    cr_assert_gt(stats.evictions, 50);
    close_pair();
}

Test(effects, undo_and_redo_when_allocations_fail)
{
    open_pair(3, COMPRESSED, PLAIN);
    run_batches(1500, true);
    close_pair();
}

/* From 1 MiB of undo records on, an old packed value is kept as a delta. */
Test(effects, undo_of_many_changes_to_a_packed_value_is_small)
{
    open_pair(5, PLAIN, COMPRESSED);
    uint64_t digest = effects_node_digest(&leader);

    pattern = "HSET";
    effects_node_begin(&leader);
    const struct effects_position start = effects_position(&leader.fx);

    for (int i = 0; i < 5000; i++) {
        snprintf(text, sizeof text, "HSET h field%d %0*d", i % 100, 10 + i % 7, i);
        effects_node_say(&leader, text);
    }
    cr_assert_lt(leader.fx.undo.bytes, 2u << 20);
    cr_assert(roll_back(&start, digest, 0));
    close_pair();
}

/* ---- the size of the records ----------------------------------------------------------------- */

/* fill() runs a command n times. Each run has its own number in place of the two %d. */
static void fill(const char *format, int n)
{
    effects_node_begin(&leader);
    for (int i = 1; i <= n; i++) {
        snprintf(text, sizeof text, format, i, i);
        effects_node_say(&leader, text);
    }
    replicate(0);
}

/* expect_small() checks the size of a command's records, and that they work in both directions. */
static void expect_small(const char *line, size_t most_bytes)
{
    uint64_t digest = effects_node_digest(&leader);

    pattern = line;
    effects_node_begin(&leader);
    const struct effects_position start = effects_position(&leader.fx);

    effects_node_say(&leader, line);
    cr_expect_leq(leader.fx.redo.bytes - start.redo, most_bytes, "%s logs %zu bytes", line,
                  leader.fx.redo.bytes - start.redo);
    /* Many removed elements stay in a shared copy, which also counts for the pages that the object has replaced. */
    uint64_t copy_bytes = leader.fx.removed_bytes != 0 ? leader.fx.removed_bytes + 8192 : 0;

    cr_expect_leq(leader.fx.undo.bytes + leader.fx.retained_bytes - copy_bytes, 600, "%s keeps %zu bytes", line,
                  leader.fx.undo.bytes);
    cr_assert_neq(effects_node_digest(&leader), digest, "%s changes nothing", line);
    cr_assert(roll_back(&start, digest, 0));
    effects_node_say(&leader, line);
    replicate(0);
    cr_assert_eq(effects_node_digest(&follower), effects_node_digest(&leader), "%s", line);
}

Test(effects, small_changes_to_large_values_have_small_records)
{
    open_pair(4, PLAIN, COMPRESSED);
    fill("HSET h field%d %d", 3000);
    fill("RPUSH l %d %d", 10000);
    fill("SADD s m%d %d", 3000);
    fill("ZADD z %d m%d", 10000);
    fill("XADD x %d-1 field some-longer-value-%d", 3050);
    fill("XGROUP CREATE x g 0", 1);
    fill("XREADGROUP GROUP g c COUNT 2000 STREAMS x >", 1);
    fill("XADD y %d-1 field %d", 9000);
    fill("XGROUP CREATE y g 0", 1);
    fill("XREADGROUP GROUP g c STREAMS y >", 1);
    fill("SETBIT b 8000000 1", 1);
    expect_small("HSET h field7 new", 48);
    expect_small("HDEL h field8", 32);
    expect_small("LPUSH l a", 32);
    expect_small("LTRIM l 15000 -1", 32);
    expect_small("SADD s new", 40);
    expect_small("ZINCRBY z 1 m5", 96);
    expect_small("ZREMRANGEBYRANK z 0 8999", 9000 * 10);
    expect_small("XADD x 9999-1 field value", 104);
    expect_small("XDEL x 1550-1", 96);
    expect_small("XACK x g 77-1", 64);
    expect_small("XGROUP DELCONSUMER y g c", 9000 * 18);
    expect_small("SETBIT b 4000000 1", 32);
    expect_small("BITFIELD b SET u8 8 1 SET u8 7000000 1", 64);
    close_pair();
}
