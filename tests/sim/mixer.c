/* This file implements the mixer, a simulated client on each node that sends every data command: directly, in
 * LOOM.ONCE, and in MULTI with WATCH. It uses databases 1 and 2, which are not in the history; replicas.c checks the
 * results. The mixer also increments a counter under WATCH in database 3, where no two EXECs may succeed from the same
 * value. Finally, it watches keys that no other command writes, and only a new leader may abort such an EXEC. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>

#include "core/protocol/inline.h"
#include "plugins/internal/acl/acl.h"
#include "plugins/internal/wal/write/submit_queue.h"
#include "tests/sim/sim_private.h"

#define THINK_US 60000

/* @ a key, $ a value, _ one of which three make a collection a tree, # a small number, % a database, ~ a time soon in
 * ms, ! in seconds, & what DUMP said last, ^ the counter as it was seen, plus 1, ? a key of this plan alone,
 * a lone = the print of the users as this node has them.
 * The letter behind a key keeps the types apart. */
/* clang-format off */
static const char *const strings[] = {
    "GET @", "SET @ $", "SET @ $ PX #1", "SET @ $ NX PXAT ~", "SET @ $ XX GET KEEPTTL", "APPEND @ $", "GETDEL @",
    "GETEX @ PX #1", "GETRANGE @ 0 #", "GETSET @ $", "LCS @ @ LEN", "MGET @ @", "MSET @ $ @ $", "MSETNX @ $ @ $",
    "PSETEX @ #1 $", "SETEX @ 1 $", "SETNX @ $", "SETRANGE @ # $", "STRLEN @", "SUBSTR @ 0 #", "DECR @", "DECRBY @ #",
    "INCR @", "INCRBY @ #", "INCRBYFLOAT @ #.5", "BITCOUNT @", "BITFIELD @ INCRBY u8 # #", "BITFIELD_RO @ GET u8 #",
    "BITOP XOR @ @ @", "BITPOS @ 1", "GETBIT @ #", "SETBIT @ #99 1", "DEL @ @", "UNLINK @", "EXISTS @ @", "TOUCH @",
    "TYPE @", "RENAME @ @", "RENAMENX @ @", "COPY @ @ DB % REPLACE", "MOVE @ %", "SELECT %", "SWAPDB 1 2", "FLUSHDB",
    "FLUSHALL", "EXPIRE @ 1", "PEXPIRE @ #", "EXPIREAT @ !", "PEXPIREAT @ ~", "PERSIST @", "TTL @", "PTTL @",
    "EXPIRETIME @", "PEXPIRETIME @", "SCAN 0 COUNT #", "KEYS *", "RANDOMKEY", "DBSIZE",
    "LOOM.EVICTED", "DUMP @", "LOOM.RESTORE @ 0 & APPEND OFFSET #",
    "RESTORE @ 0 & REPLACE", "OBJECT ENCODING @", "OBJECT REFCOUNT @", "OBJECT FREQ @", "OBJECT IDLETIME @",
    "MEMORY USAGE @", "LOOM.ONCE # INCR @", "LOOM.UNWAIT # @l", "DELIFEQ @ $",
    "DELEX @", "DELEX @ IFNE $", "DELEX @ IFDNE 0123456789abcdef", "DIGEST @", "SET @ $ IFNE $",
    "SET @ $ IFDNE 0123456789abcdef GET", "INCREX @ UBOUND # SATURATE PXAT ~ ENX",
    "MSETEX 2 @ $ @ $ PXAT ~", "MSETEX 1 @ $ XX KEEPTTL", "WATCH @", "UNWATCH",
    /* A generated CAS number depends on the earlier seeds of the process, so these patterns choose their own. */
    "MC.GET @m FULL", "MC.SET @m $ # # NEWCAS 1", "MC.STORE @m _ 0 1 APPEND CREATE # NEWCAS #",
    "MC.STORE @ $ 0 0 PREPEND NEWCAS 2", "MC.ARITH @m # CREATE 0 NEWCAS 3",
    "MC.TOUCH @m TTL # RECACHE # CREATE 1 NEWCAS 4", "MC.INVALIDATE @m STALE NEWCAS #", "MC.DELETE @m", NULL};
static const char *const hashes[] = {
    "HSET @h # $ # $", "HSET @h # _", "HSET @h # _ # _", "HMSET @h # $", "HSETNX @h # $", "HGET @h #", "HMGET @h # #",
    "HDEL @h # #", "HGETDEL @h FIELDS 1 #", "HLEN @h", "HSTRLEN @h #", "HEXISTS @h #", "HKEYS @h", "HVALS @h",
    "HGETALL @h", "HINCRBY @h # #", "HINCRBYFLOAT @h # #.5", "HRANDFIELD @h -#", "HSCAN @h 0", "COPY @h @h REPLACE",
    "PEXPIRE @h #1", "RENAME @h @", "DUMP @h", "HEXPIRE @h 1 FIELDS 1 #", "HPEXPIRE @h #1 FIELDS 3 # # #",
    "HEXPIREAT @h ! NX FIELDS 1 #", "HPEXPIREAT @h ~ LT FIELDS 2 # #", "HPERSIST @h FIELDS 2 # #", "HTTL @h FIELDS 1 #",
    "HPTTL @h FIELDS 1 #", "HEXPIRETIME @h FIELDS 1 #", "HPEXPIRETIME @h FIELDS 1 #", "HGETEX @h PXAT ~ FIELDS 2 # #",
    "HSETEX @h PX #1 FIELDS 2 # $ # _", "HSETEX @h PX #99 FIELDS 2 # $ # $", NULL};
static const char *const lists[] = {
    "LPUSH @l $ #", "RPUSH @l _ #", "RPUSH @l _ _", "LPUSHX @l $", "RPUSHX @l $", "LPOP @l", "RPOP @l 2", "LLEN @l",
    "LINDEX @l #", "LRANGE @l 0 #", "LSET @l 0 $", "LINSERT @l BEFORE # $", "LREM @l 0 #", "LTRIM @l 1 #",
    "LPOS @l #", "LMOVE @l @l LEFT RIGHT", "RPOPLPUSH @l @l", "LMPOP 2 @l @l LEFT", "BLPOP @l @l 1", "BRPOP @l 1",
    "BLMOVE @l @l LEFT LEFT 1", "BRPOPLPUSH @l @l 1", "BLMPOP 1 1 @l RIGHT", "COPY @l @l REPLACE", "MOVE @l %",
    "SORT @l ALPHA LIMIT 0 # STORE @l", "SORT @l BY a* ALPHA GET b* STORE @l", "SORT_RO @l BY nosort GET a*", NULL};
#define DOCUMENT "'{\"a\":[#,#],\"s\":\"$$\",\"b\":true,\"n\":#}'"
static const char *const sets[] = {
    "SADD @s # # #", "SADD @s _ $ #", "SADD @s _ _", "SREM @s #", "SCARD @s", "SISMEMBER @s #", "SMISMEMBER @s # #",
    "SMEMBERS @s", "SPOP @s", "SPOP @s 2", "SRANDMEMBER @s #", "SMOVE @s @s #", "SINTER @s @s", "SUNION @s @s",
    "SDIFF @s @s", "SINTERCARD 2 @s @s", "SINTERSTORE @s @s @s", "SUNIONSTORE @s @s @s", "SDIFFSTORE @s @s @s",
    "SSCAN @s 0", "PFADD @p # $", "PFCOUNT @p @p", "PFMERGE @p @p", "SORT @s BY nosort STORE @l",
    "BF.RESERVE @f 0.1 #", "BF.ADD @f $", "BF.MADD @f # $", "BF.INSERT @f CAPACITY 1 ITEMS # $", "BF.EXISTS @f #",
    "BF.MEXISTS @f # #", "BF.CARD @f", "BF.INFO @f", "BF.DEBUG @f", "BF.SCANDUMP @f #", "BF.LOADCHUNK @f # $",
    "JSON.SET @j . " DOCUMENT, "JSON.MSET @j . " DOCUMENT " @j . " DOCUMENT, "JSON.MERGE @j . " DOCUMENT,
    "JSON.SET @j ..n #", "JSON.GET @j", "JSON.MGET @j @j .n", "JSON.DEL @j .a[0]", "JSON.FORGET @j", "JSON.TYPE @j",
    "JSON.CLEAR @j .a", "JSON.TOGGLE @j .b", "JSON.NUMINCRBY @j .n #.5", "JSON.NUMMULTBY @j .n #", "JSON.RESP @j",
    "JSON.STRAPPEND @j .s '\"$\"'", "JSON.STRLEN @j .s", "JSON.ARRAPPEND @j .a # #", "JSON.ARRINDEX @j .a #",
    "JSON.ARRINSERT @j .a 0 #", "JSON.ARRLEN @j .a", "JSON.ARRPOP @j .a", "JSON.ARRTRIM @j .a 1 #", "JSON.OBJLEN @j",
    "JSON.OBJKEYS @j", "JSON.DEBUG MEMORY @j", NULL};
static const char *const sorted_sets[] = {
    "ZADD @z # # #.5 $", "ZADD @z # _ # _", "ZADD @z GT CH # _", "ZINCRBY @z # #", "ZREM @z #", "ZCARD @z",
    "ZSCORE @z #", "ZMSCORE @z # #", "ZRANK @z #", "ZREVRANK @z #", "ZCOUNT @z 0 #", "ZLEXCOUNT @z - +",
    "ZRANGE @z 0 #", "ZREVRANGE @z 0 #", "ZRANGEBYSCORE @z 0 #", "ZREVRANGEBYSCORE @z # 0", "ZRANGEBYLEX @z - +",
    "ZREVRANGEBYLEX @z + -", "ZRANGESTORE @z @z 0 #", "ZRANGESTORE @z @z [# + BYLEX", "ZREMRANGEBYRANK @z # -1",
    "ZREMRANGEBYSCORE @z # +inf", "ZREMRANGEBYLEX @z [# +", "ZPOPMIN @z", "ZPOPMAX @z 2", "ZMPOP 2 @z @z MIN",
    "BZPOPMIN @z 1", "BZPOPMAX @z @z 1", "BZMPOP 1 1 @z MAX", "ZRANDMEMBER @z #", "ZSCAN @z 0", "ZUNION 2 @z @s",
    "ZINTER 2 @z @z", "ZDIFF 2 @z @z", "ZINTERCARD 2 @z @z", "ZUNIONSTORE @z 2 @z @s", "ZINTERSTORE @z 2 @z @z",
    "ZDIFFSTORE @z 2 @z @z", "GEOADD @z # # #", "GEOPOS @z #", "GEODIST @z # #", "GEOHASH @z #",
    "GEOSEARCH @z FROMLONLAT # # BYRADIUS #00 km", "GEOSEARCHSTORE @z @z FROMLONLAT # # BYBOX #00 #00 km",
    "GEORADIUS @z # # #00 km STORE @z", "GEORADIUS_RO @z # # # km", "GEORADIUSBYMEMBER @z # #00 km",
    "GEORADIUSBYMEMBER_RO @z # # km", NULL};
static const char *const streams[] = {
    "XADD @x * f $", "XADD @x * f _", "XADD @x MAXLEN # * f _ g _", "XLEN @x", "XRANGE @x - +", "XREVRANGE @x + -",
    "XDEL @x ~-0", "XTRIM @x MAXLEN #", "XSETID @x ~-5", "XREAD STREAMS @x 0", "XREAD BLOCK 1 STREAMS @x ~",
    "XGROUP CREATE @x g% 0 MKSTREAM", "XGROUP CREATE @x g% 0 MKSTREAM", "XGROUP DELCONSUMER @x g% c%",
    "XGROUP SETID @x g% 0", "XREADGROUP GROUP g% c% COUNT 2 BLOCK 1 STREAMS @x >",
    "XREADGROUP GROUP g% c% STREAMS @x 0", "XACK @x g% ~-0", "XPENDING @x g%", "XCLAIM @x g% c% # ~-0 FORCE",
    "XDELEX @x DELREF IDS 1 ~-0", "XACKDEL @x g% ACKED IDS 1 ~-0", "XTRIM @x MAXLEN # ACKED",
    "XADD @x DELREF MAXLEN # * f $",
    "XAUTOCLAIM @x g% c% # 0", "XINFO STREAM @x FULL", "COPY @x @x REPLACE", NULL};
#define COUNT "return(redis.call([[incr]],KEYS[1]))"
#define COUNT_SHA "c1d017adb6c15e97a450fde286335bc82d8bd988"
#define APPEND "return(redis.call([[append]],KEYS[1],1))"
#define APPEND_SHA "9637b8a2e57cc786b4bd942799af590d28af7641"
#define LIBRARY(body) "\"\\x23\\x21lua name=l%\\nredis.register_function('f%',function(k)" body "end)\""
static const char *const scripts[] = {
    "SCRIPT LOAD " COUNT, "FUNCTION LOAD REPLACE " LIBRARY("redis.call('set',k[1],math.random(99)+#)"),
    "EVAL " APPEND " 1 @", "EVALSHA " COUNT_SHA " 1 @", "EVALSHA " APPEND_SHA " 1 @", "FCALL f% 1 @", "FCALL f% 1 @",
    "FUNCTION LOAD " LIBRARY("redis.call('setrange',k[1],#000,1)"), "FUNCTION DELETE l%", "FUNCTION FLUSH",
    "FUNCTION LIST", "FUNCTION DUMP", "FUNCTION RESTORE & REPLACE", "FCALL_RO f% 0", "LOOM.FCALL_FULL f% 1 @",
    "SCRIPT FLUSH", "SCRIPT EXISTS " COUNT_SHA " " APPEND_SHA, "SCRIPT SHOW " COUNT_SHA,
    "LOOM.EVALSHA_FULL " COUNT_SHA " 1 @",
    "EVAL redis.call([[set]],KEYS[1],math.random(999999)) 1 @",
    "EVAL redis.call([[set]],KEYS[1],redis.call([[keys]],[[*]])[1]or[[0]],[[px]],#1) 1 @",
    "EVAL redis.call([[set]],KEYS[1],redis.call([[pttl]],ARGV[1])) 1 @ @",
    "EVAL redis.call([[set]],KEYS[1],redis.sha1hex(cjson.encode(redis.call([[hscan]],ARGV[1],0)))) 1 @ @h",
    "EVAL redis.call([[set]],KEYS[1],redis.sha1hex(redis.call([[dump]],ARGV[1])or[[]])) 1 @ @h",
    "EVAL redis.call([[rpush]],KEYS[1],0,unpack(redis.call([[srandmember]],ARGV[1],2))) 1 @l @s",
    "EVAL_RO return(redis.call([[get]],ARGV[1])) 1 @ @", "EVALSHA_RO $ 0",
    "LOOM.USERS SET = 0 0 $", "LOOM.USERS SET = 1 1 #", "LOOM.USERS GET #",
    "EVAL redis.pcall([[incr]],KEYS[1])redis.call([[del]],ARGV[1]) 1 @ @", NULL};
/* clang-format on */
static const char *const *const tables[] = {strings, hashes, lists, sets, sorted_sets, streams, scripts};
#define N_TABLES (sizeof tables / sizeof tables[0])
#define LONG_VALUE_BYTES 1500

static void mixer_later(struct sim_node *node, uint64_t within_us)
{
    sim_at(node->sim, 1 + sim_below(node->sim, within_us),
           (struct sim_event){.kind = EVENT_MIXER, .node = node->index, .life = node->life});
}

static bool has_pattern(const char *name)
{
    for (size_t i = 0; i < N_TABLES; i++)
        for (const char *const *at = tables[i]; *at != NULL; at++)
            if (strcspn(*at, " ") == strlen(name) && strncasecmp(*at, name, strlen(name)) == 0) return true;
    return false;
}

void mixer_start(struct sim_node *node)
{
    node->mixer = (struct sim_mixer){0};
    session_init(&node->mixer.session, 50 + node->index);
    node->mixer.session.authenticated = true;
    if (!node->sim->setup.mixers) return;
    for (size_t i = 0; i < command_count(); i++)
        if ((command_at(i)->flags & COMMAND_ROUTED) && !has_pattern(command_at(i)->name))
            sim_wrong(node->sim, "nobody sends '%s': add it to the patterns of mixer.c", command_at(i)->name);
    mixer_later(node, THINK_US);
}

void mixer_stop(struct sim_node *node)
{
    if (node->mixer.request != NULL) node->mixer.request->owner = NULL;
    session_close(&node->mixer.session);
}

/* ---- what is sent ---------------------------------------------------------------------------- */

static const char *any_pattern(struct sim *sim, const char *const *table)
{
    size_t n = 0;

    while (table[n] != NULL) n++;
    /* The first few of a type's table are those that make its values. */
    const char *pattern = table[sim_below(sim, table != strings && sim_below(sim, 3) == 0 ? 3 : n)];

    if (strcmp(pattern, "FLUSHALL") != 0) return pattern;
    /* Where nothing is evicted the history of database 0 is checked; elsewhere the store must get full. */
    return sim->setup.max_items > 0 && sim_below(sim, 8) == 0 ? pattern : "SET @ $";
}

static void mixer_plan(struct sim *sim, struct sim_mixer *m)
{
    static const char *const count[] = {"UNWATCH", "SELECT 3",      "WATCH counter", "GET counter",
                                        "MULTI",   "SET counter ^", "EXEC"};
    static const char *const own[] = {"UNWATCH", "SELECT 3", "SET ? 1", "WATCH ?", "MULTI", "DEL ?", "EXEC"};
    uint64_t dice = sim_below(sim, 5);

    m->next = m->n = 0;
    m->seen = -1;
    m->tag = (char)('a' + sim_below(sim, 2));
    m->counts = dice == 0;
    m->own_key = dice == 4 && sim->setup.max_items == 0 ? ++sim->n_own_keys : 0;
    if (m->counts || m->own_key != 0) {
        _Static_assert(sizeof count == sizeof own, "one loop copies either");
        for (; m->n < sizeof count / sizeof count[0]; m->n++) m->plan[m->n] = (m->counts ? count : own)[m->n];
        return;
    }
    /* A seed has strings and one other type: its few commands are not spread over all of them. */
    const char *const *table = tables[sim_below(sim, 3) == 0 ? 0 : 1 + sim->setup.seed % (N_TABLES - 1)];

    m->plan[m->n++] = "SELECT %";
    if (dice == 1) m->plan[m->n++] = "WATCH @ @";
    if (dice <= 2) m->plan[m->n++] = "MULTI";
    for (int i = 0; i < 3; i++) m->plan[m->n++] = any_pattern(sim, table);
    if (dice <= 2) m->plan[m->n++] = sim_below(sim, 10) == 0 ? "DISCARD" : "EXEC";
}

static void mixer_fill(struct sim *sim, const struct sim_mixer *m, const char *pattern, char *at)
{
    unsigned long long now_ms = SIM_UNIX_MS + sim->now_us / 1000;

    if (!m->counts && strchr(pattern, '@') != NULL && !session_in_multi(&m->session) && sim_below(sim, 6) == 0)
        at += sprintf(at, "LOOM.ONCE m%u ", (unsigned)sim_below(sim, 500));
    for (; *pattern != '\0'; pattern++) {
        unsigned n = (unsigned)sim_below(sim, 12);

        if (*pattern == '@') at += sprintf(at, sim_max_groups(sim) > 1 ? "{%c}%u" : "%c%u", m->tag, n % 3);
        else if (*pattern == '$') at += sprintf(at, "%0*u", n < 4 && sim->setup.chunk_bytes != 1 ? 90 : 1, n);
        else if (*pattern == '_' && pattern[-1] == ' ')
            at += sprintf(at, "%0*u", sim->setup.chunk_bytes != 1 ? LONG_VALUE_BYTES : 1, n);
        else if (*pattern == '#') at += sprintf(at, "%u", n + 1);
        else if (*pattern == '%') at += sprintf(at, "%u", 1 + n % 2);
        else if (*pattern == '~') at += sprintf(at, "%llu", now_ms + n * 10);
        else if (*pattern == '!') at += sprintf(at, "%llu", now_ms / 1000 + 1);
        else if (*pattern == '^') at += sprintf(at, "%d", m->seen + 1);
        else if (*pattern == '?') at += sprintf(at, "own%u", m->own_key);
        else *at++ = *pattern;
    }
    *at = '\0';
}

/* ---- what is answered ------------------------------------------------------------------------ */

static uint64_t own_term(const struct sim_node *node)
{
    char key[16];

    snprintf(key, sizeof key, "own%u", node->mixer.own_key);
    /* A split forgets the watched keys, as a new leader does. */
    return node->sim->terms[splits_group_of(node, key)] + ((uint64_t)node->sim->n_splits << 32);
}

static void mixer_hears(struct sim_node *node)
{
    struct sim *sim = node->sim;
    struct sim_mixer *m = &node->mixer;
    const char *pattern = m->plan[m->next++];
    char output[sizeof m->dump] = "";
    size_t bytes = node->reply.bytes - node->reply.start;

    if (bytes > 0)
        memcpy(output, node->reply.at + node->reply.start, bytes < sizeof output ? bytes : sizeof output - 1);
    if (strstr(output, "ERR forwarded command refused") != NULL)
        sim_wrong(sim, "%s: %s: %s", node->name, pattern, output);
    bool dumps = strcmp(pattern, "DUMP @") == 0 || strcmp(pattern, "FUNCTION DUMP") == 0;

    if (dumps && output[0] == '$' && output[1] != '-' &&
        reply_waiting(&node->reply) < (*pattern == 'D' ? 32 : sizeof output)) {
        m->dump_bytes = (size_t)atoi(output + 1);
        memcpy(m->dump, strchr(output, '\n') + 1, m->dump_bytes);
    } else if (strcmp(pattern, "GET counter") == 0) {
        if (output[0] == '$') m->seen = atoi(strchr(output, '\n') + 1);
        else m->next = m->n;
    } else if (m->own_key != 0) {
        if (output[0] == '-' && !session_in_multi(&m->session)) m->next = m->n; /* the SET may still be on its way */
        if (strncmp(output, "*-1", 3) == 0 && m->own_term == own_term(node))
            sim_wrong(sim, "%s: EXEC was refused, though own%u had not changed", node->name, m->own_key);
    } else if (m->counts && strncmp(output, "*1\r\n+OK", 7) == 0 && sim->setup.max_items == 0) {
        ASSERT(m->seen >= 0 && (size_t)m->seen < sizeof sim->counted);
        if (sim->counted[m->seen]) sim_wrong(sim, "two transactions under WATCH counted up from %d", m->seen);
        sim->counted[m->seen] = true;
    }
    reply_begin(&node->reply, 2, 0);
    mixer_later(node, m->next == m->n ? THINK_US : THINK_US / 4);
}

void mixer_done(struct sim_node *node)
{
    struct sim_mixer *m = &node->mixer;

    reply_begin(&node->reply, 2, 0);
    request_conclude(m->request, &m->session);
    request_reply(m->request, &node->reply);
    request_free(m->request);
    m->request = NULL;
    m->session.waiting = SESSION_CLEAR;
    mixer_hears(node);
}

static enum execute_action mixer_propose(void *arg, struct call *call, const struct store_key *key)
{
    struct sim_node *node = arg;
    enum execute_action way = submit_queue_propose(node->threads[0].queue, call, key, &node->mixer.request);

    if (node->mixer.request != NULL) node->mixer.request->owner = &node->mixer;
    return way;
}

/* Waiting is a matter of connections, which are not simulated: the plan goes on. */
static bool mixer_block(void *arg, struct call *call, size_t offset)
{
    (void)arg, (void)call, (void)offset;
    return true;
}

static uint64_t users_print(const struct sim_node *node)
{
    const struct metadata_item *users = node->wal_node->groups[0].metadata.users;
    uint64_t version = 0;

    return users != NULL && bytes_to_u64(users->name, &version) ? acl_state_fingerprint(version, users->body) : 0;
}

static struct permissions *few_permissions(void)
{
    static const char text[] = "few ~*[01]* %R~* +@all -append";
    static struct permissions *permissions;

    if (permissions == NULL) ASSERT(permissions_parse(slice_of(text, sizeof text - 1), &permissions) == 0);
    return permissions;
}

void mixer_event(struct sim_node *node)
{
    struct sim_mixer *m = &node->mixer;
    struct loom_slice argv[32];
    char line[400 + 2 * LONG_VALUE_BYTES], print[24];

    if (!thread_can_run(&node->threads[0])) {
        mixer_later(node, THINK_US);
        return;
    }
    if (m->next == m->n) {
        mixer_plan(node->sim, m);
        m->own_term = own_term(node);
    }
    mixer_fill(node->sim, m, m->plan[m->next], line);
    const struct execute_item item = {(uint32_t)inline_split(line, strlen(line), argv), argv, NULL};

    for (uint32_t i = 0; i < item.argc; i++)
        if (slice_is(argv[i], "&")) argv[i] = slice_of(m->dump, m->dump_bytes);
        else if (slice_is(argv[i], "=")) argv[i] = slice_of(print, bytes_from_u64(print, users_print(node)));
    /* Every other node's scripts are refused some keys and commands: its replicas must refuse the same. */
    m->session.permissions = node->index % 2 == 1 ? few_permissions() : NULL;
    reply_begin(&node->reply, 2, 0);
    node->threads[0].executor.hooks =
        (struct execute_hooks){.propose = mixer_propose, .block = mixer_block, .arg = node};
    execute_batch(&node->threads[0].executor, &m->session, &node->reply, &item, 1, node_unix_ms(node));
    node->threads[0].executor.hooks = (struct execute_hooks){0};
    if (m->request == NULL) mixer_hears(node);
    else if (m->request->done) mixer_done(node);
    else node_turn_soon(node, 5);
}
