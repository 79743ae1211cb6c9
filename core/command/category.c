/* category.c - see category.h. */
#include "core/command/category.h"

#include <string.h>

#include "core/base/metric.h"

#define BIT CATEGORY_BIT
#define COUNT(table) (sizeof(table) / sizeof *(table))

static const char *const names[CATEGORIES] = {
    "@keyspace",   "@read",        "@write",    "@set",         "@sortedset", "@list",
    "@hash",       "@string",      "@bitmap",   "@hyperloglog", "@geo",       "@stream",
    "@pubsub",     "@admin",       "@fast",     "@slow",        "@blocking",  "@dangerous",
    "@connection", "@transaction", "@scripting"};

const char *category_name(enum category category) { return names[category]; }

enum category category_find(struct slice name)
{
    enum category category = 0;

    while (category < CATEGORIES && !slice_is(name, names[category] + 1)) category++;
    return category;
}

/* row_is_among - list: names with a blank between them. */
static bool row_is_among(const struct command *row, const char *list)
{
    size_t bytes = strlen(row->name);

    for (const char *at = list; (at = strstr(at, row->name)) != NULL; at++)
        if ((at == list || at[-1] == ' ') && (at[bytes] == ' ' || at[bytes] == '\0')) return true;
    return false;
}

/* ---- categories ------------------------------------------------------------------------------ */

static uint32_t bits_of_group(const struct command *row)
{
    static const struct {
        const char *group;
        uint32_t bit;
    } groups[] = {{"generic", BIT(KEYSPACE)},
                  {"string", BIT(STRING)},
                  {"bitmap", BIT(BITMAP)},
                  {"hash", BIT(HASH)},
                  {"list", BIT(LIST)},
                  {"set", BIT(SET)},
                  {"sorted-set", BIT(SORTEDSET)},
                  {"sorted_set", BIT(SORTEDSET)},
                  {"stream", BIT(STREAM)},
                  {"geo", BIT(GEO)},
                  {"hyperloglog", BIT(HYPERLOGLOG)},
                  {"pubsub", BIT(PUBSUB)},
                  {"scripting", BIT(SCRIPTING)},
                  {"connection", BIT(CONNECTION)},
                  {"transactions", BIT(TRANSACTION)}};

    for (size_t i = 0; i < COUNT(groups); i++)
        if (strcmp(row->group, groups[i].group) == 0) return groups[i].bit;
    return row->flags & (COMMAND_READ | COMMAND_WRITE) ? BIT(KEYSPACE) : 0;
}

static const struct {
    uint32_t with, without;
    const char *rows;
} exceptions[] = {
    {BIT(SLOW), BIT(FAST), "set setex psetex setbit"},
    {BIT(DANGEROUS), 0, "swapdb flushdb flushall keys restore info"},
    {BIT(ADMIN) | BIT(DANGEROUS), 0,
     "debug lastsave role cluster|replicas cluster|slaves cluster|count-failure-reports"},
    {0, BIT(ADMIN) | BIT(DANGEROUS) | BIT(PUBSUB),
     "config|help latency|help slowlog|help pubsub|help"},
    {BIT(CONNECTION), 0,
     "readonly readwrite asking command command|count command|docs command|getkeys "
     "command|getkeysandflags command|help command|info command|list"},
    {BIT(CONNECTION) | BIT(BLOCKING), 0, "wait waitaof"},
    {BIT(READ), 0, "lolwut"},
    {0, BIT(READ) | BIT(WRITE),
     "eval evalsha fcall eval_ro evalsha_ro fcall_ro script|exists script|flush script|load "
     "script|show function|dump function|list loom.eval_full loom.evalsha_full loom.fcall_full"},
    {BIT(DANGEROUS) | BIT(LIST) | BIT(SET) | BIT(SORTEDSET), BIT(KEYSPACE), "sort sort_ro"},
    {BIT(WRITE), BIT(ADMIN), "migrate"},
    {0, BIT(KEYSPACE), "memory|usage"},
    {0, BIT(KEYSPACE) | BIT(READ) | BIT(WRITE), "loom.users|get loom.users|set"},
};

static uint32_t bits_of_row(const struct command *row)
{
    uint32_t bits = bits_of_group(row) | (row->flags & COMMAND_FAST ? BIT(FAST) : BIT(SLOW));

    if (row->flags & COMMAND_READ) bits |= BIT(READ);
    if (row->flags & COMMAND_WRITE) bits |= BIT(WRITE);
    if (row->flags & COMMAND_ADMIN) bits |= BIT(ADMIN) | BIT(DANGEROUS);
    if (row->flags & COMMAND_BLOCKS) bits |= BIT(BLOCKING);
    if (row->door != NULL && (row->flags & COMMAND_SCRIPT)) bits |= BIT(SCRIPTING);
    if (row->children != NULL) bits = BIT(SLOW); /* each subcommand has its own */
    for (size_t i = 0; i < COUNT(exceptions); i++)
        if (row_is_among(row, exceptions[i].rows))
            bits = (bits | exceptions[i].with) & ~exceptions[i].without;
    return bits;
}

/* ---- what is kept of a row ------------------------------------------------------------------- */

/* Where the row's word on its keys, read or updated or overwritten, is too coarse. */
enum key_use { USE_AS_SAID, USE_MEASURES, USE_WRITES, USE_MOVES, USE_MERGES, USE_READS };

static const char *const uses[] = {
    [USE_MEASURES] = "strlen exists touch type watch hexists hstrlen hlen llen scard sismember "
                     "zcard xlen memory|usage object|encoding object|refcount object|idletime "
                     "object|freq",
    [USE_WRITES] =
        "set setnx setex psetex mset msetex msetnx append setrange restore del unlink delifeq "
        "expire pexpire expireat pexpireat persist hset hmset hsetnx hsetex hdel hexpire hpexpire "
        "hexpireat hpexpireat hpersist lpush rpush lpushx rpushx linsert lset ltrim lrem sadd srem "
        "zadd zrem zremrangebyrank zremrangebyscore zremrangebylex geoadd pfadd xadd xtrim xdel "
        "xdelex xack xackdel xclaim xautoclaim xsetid xgroup|create xgroup|createconsumer "
        "xgroup|delconsumer xgroup|destroy xgroup|setid",
    [USE_MOVES] = "rename renamenx rpoplpush brpoplpush lmove blmove smove",
    [USE_MERGES] = "pfmerge",
    [USE_READS] = "xreadgroup"};

static const char *const shapes[SHAPES] = {
    [SHAPE_SET] = "set",
    [SHAPE_BITFIELD] = "bitfield",
    [SHAPE_SORT] = "sort sort_ro",
    [SHAPE_MIGRATE] = "migrate",
    [SHAPE_CHANNEL] = "publish spublish",
    [SHAPE_CHANNELS] = "subscribe ssubscribe",
    [SHAPE_PATTERNS] = "psubscribe",
    [SHAPE_SELECT] = "select",
    [SHAPE_SWAPDB] = "swapdb",
    [SHAPE_MOVE] = "move",
    [SHAPE_COPY] = "copy",
    [SHAPE_FLUSHALL] = "flushall",
    [SHAPE_ONCE] = "loom.once",
    [SHAPE_FULL] = ("loom.eval_full loom.evalsha_full loom.fcall_full")};

/* One word: the categories, never none; above them the shape and the use. */
#define SHAPE_SHIFT 24
#define USE_SHIFT 28
LOOM_STATIC_ASSERT(CATEGORIES <= SHAPE_SHIFT && SHAPES <= 16, "a row's traits fit one word");

static uint32_t place_among(const struct command *row, const char *const *lists, uint32_t n)
{
    while (--n > 0 && !row_is_among(row, lists[n])) continue;
    return n;
}

static uint32_t traits_of(const struct command *row)
{
    static uint32_t known[COMMANDS_MAX];
    size_t i = command_index(row);
    bool is_kept = command_at(i) == row;
    uint32_t traits = is_kept ? METRIC_READ(known[i]) : 0;

    if (traits != 0) return traits;
    traits = bits_of_row(row) | place_among(row, shapes, SHAPES) << SHAPE_SHIFT |
             place_among(row, uses, COUNT(uses)) << USE_SHIFT;
    if (is_kept) METRIC_SET(known[i], traits);
    return traits;
}

uint32_t category_bits(const struct command *row)
{
    return traits_of(row) & ((1u << CATEGORIES) - 1);
}

enum category_shape category_shape(const struct command *row)
{
    return (enum category_shape)(traits_of(row) >> SHAPE_SHIFT & 15);
}

/* ---- keys ------------------------------------------------------------------------------------ */

static bool has_word_from(uint32_t first, uint32_t argc, const struct slice *argv, const char *word)
{
    while (first < argc && !slice_is(argv[first], word)) first++;
    return first < argc;
}

/* key_needs - of key i, which the row says is used so. */
static unsigned key_needs(const struct command *row, uint32_t argc, const struct slice *argv,
                          uint32_t i, uint8_t access)
{
    enum category_shape shape = category_shape(row);

    if (shape == SHAPE_SET && has_word_from(3, argc, argv, "get")) return KEY_BOTH;
    if (shape == SHAPE_COPY) return i == 0 ? KEY_READ : KEY_WRITE;
    if (shape == SHAPE_BITFIELD && !has_word_from(2, argc, argv, "set") &&
        !has_word_from(2, argc, argv, "incrby"))
        return KEY_READ;
    switch ((enum key_use)(traits_of(row) >> USE_SHIFT)) {
    case USE_MEASURES: return 0;
    case USE_WRITES: return KEY_WRITE;
    case USE_MOVES: return i == 0 ? KEY_BOTH : KEY_WRITE;
    case USE_MERGES: return i == 0 ? KEY_BOTH : KEY_READ;
    case USE_READS: return KEY_READ;
    case USE_AS_SAID: break;
    }
    return access == LOOM_KEY_READ ? KEY_READ : access == LOOM_KEY_UPDATE ? KEY_BOTH : KEY_WRITE;
}

/* sort_next_option - as SORT itself steps: a pattern may be called "store". */
static uint32_t sort_next_option(const struct slice *argv, uint32_t i)
{
    if (slice_is(argv[i], "limit")) return i + 3;
    return i + 1 +
           (slice_is(argv[i], "by") || slice_is(argv[i], "get") || slice_is(argv[i], "store"));
}

uint32_t category_key_pattern(const struct command *row, uint32_t argc, const struct slice *argv)
{
    if (category_shape(row) != SHAPE_SORT) return 0;
    for (uint32_t i = 2; i + 1 < argc; i = sort_next_option(argv, i))
        if (slice_is(argv[i], "get") || (slice_is(argv[i], "by") && argv[i + 1].bytes > 0 &&
                                         memchr(argv[i + 1].at, '*', argv[i + 1].bytes) != NULL))
            return i;
    return 0;
}

/* migrate_first_key - all arguments from there on are keys; 3: that one alone is. */
static uint32_t migrate_first_key(uint32_t argc, const struct slice *argv)
{
    for (uint32_t i = 6; i < argc && argv[3].bytes == 0; i++) {
        if (slice_is(argv[i], "keys")) return i + 1;
        i += slice_is(argv[i], "auth") ? 1 : slice_is(argv[i], "auth2") ? 2 : 0;
    }
    return 3;
}

uint32_t category_refused_key(const struct command *row, uint32_t argc, const struct slice *argv,
                              bool (*allows)(const void *arg, struct slice key, unsigned needs),
                              const void *arg)
{
    enum category_shape shape = category_shape(row);
    const struct loom_keys *groups = row->door != NULL ? row->door->keys : row->key_groups;
    struct command by_groups = *row; /* a door's plain range may have several uses */
    struct key_places places;

    if (shape == SHAPE_MIGRATE) {
        uint32_t first = migrate_first_key(argc, argv);

        for (uint32_t i = first; i < (first == 3 ? 4 : argc); i++)
            if (!allows(arg, argv[i], KEY_BOTH)) return i;
        return 0;
    }
    if (shape == SHAPE_SORT) {
        if (!allows(arg, argv[1], KEY_READ)) return 1;
        for (uint32_t i = 2; i + 1 < argc; i = sort_next_option(argv, i))
            if (slice_is(argv[i], "store") && !allows(arg, argv[i + 1], KEY_WRITE)) return i + 1;
        return 0;
    }
    by_groups.key_groups = groups;
    command_key_places(&by_groups, argc, argv, &places);
    for (uint32_t run = 0, i = 0; run < LOOM_KEY_GROUPS; run++) {
        uint8_t plain = row->flags & COMMAND_WRITE ? LOOM_KEY_UPDATE : LOOM_KEY_READ;
        uint8_t access = groups != NULL ? groups[run].access : plain;

        for (uint32_t k = 0; k < places.runs[run].n; k++, i++) {
            uint32_t at = places.runs[run].first + k * places.step;

            if (!allows(arg, argv[at], key_needs(row, argc, argv, i, access))) return at;
        }
    }
    return 0;
}
