/* This file implements the translation of replicated commands that translate.h describes. */
#include "tools/loomctl/import/translate.h"

#include "core/base/clock.h"

struct command_words {
    const struct loom_slice *at;
    size_t n;
};

/* A time_unit is one of the options EX, PX, EXAT and PXAT. */
enum time_unit { UNIT_EX, UNIT_PX, UNIT_EXAT, UNIT_PXAT, UNIT_NONE };

struct rule {
    const char *const *names;
    int (*translate)(struct translation *t, const struct rule *rule, struct command_words in);
    size_t n_min; /* translate() may rely on this number of words. */
    size_t key;
    size_t options;   /* The index of the first option. */
    size_t per_field; /* The number of words for each field after FIELDS, or 0. */
};

static bool is_any_of(struct loom_slice word, const char *const *names)
{
    while (*names != NULL && !slice_is(word, *names)) names++;
    return *names != NULL;
}

static int invalid_arguments(const struct translation *t)
{
    return error_set(t->error, LOOM_E_CORRUPT, "the command has invalid arguments");
}

static void note_doubt(struct translation *t, const char *command)
{
    if (t->doubtful == NULL) t->doubtful = command;
}

/* ---- the result ------------------------------------------------------------------------------ */

static void put_words(struct translation *t, const struct loom_slice *words, size_t n)
{
    if (n > 0) text_add_bytes(&t->words, words, n * sizeof *words);
}

static void put_text(struct translation *t, const char *text)
{
    put_words(t, (struct loom_slice[]){WORD(text)}, 1);
}

/* put_time() adds the held Unix time in milliseconds. If a command repeats its option, the last
 * time counts. */
static int put_time(struct translation *t, struct loom_slice word, enum time_unit unit,
                    bool is_field)
{
    const bool is_relative = unit == UNIT_EX || unit == UNIT_PX;
    int64_t ms;

    if (!bytes_to_i64(word, &ms) ||
        __builtin_mul_overflow(ms, unit == UNIT_EX || unit == UNIT_EXAT ? 1000 : 1, &ms) ||
        __builtin_add_overflow(ms, is_relative ? (int64_t)clock_unix_ms() : 0, &ms))
        return invalid_arguments(t);
    t->has_relative_times |= is_relative;
    int rc = hold_time(t->hold, is_field, &ms, t->error);

    put_words(t, (struct loom_slice[]){slice_of(t->time, bytes_from_i64(t->time, ms))}, 1);
    return rc;
}

static int emit_result(struct translation *t, int kind, size_t key)
{
    const struct translated command = {(const void *)t->words.at,
                                       t->words.used / sizeof(struct loom_slice), kind, key};

    if (t->words.failed) return error_set(t->error, LOOM_E_NOMEM, "out of memory");
    t->words.used = 0;
    return t->emit(t->arg, &command);
}

/* put_options() converts the option with a time. It moves the fields to the end, because Redis
 * accepts options after them. */
static int put_options(struct translation *t, struct command_words in, size_t i, size_t per_field)
{
    static const char *const units[] = {"ex", "px", "exat", "pxat"};
    struct command_words fields = {in.at, 0};
    int rc = 0;

    for (size_t n; rc == 0 && i < in.n; i += n) {
        enum time_unit unit = UNIT_EX;
        uint64_t n_fields;

        while (unit < UNIT_NONE && !slice_is(in.at[i], units[unit])) unit++;
        bool is_fields = per_field > 0 && slice_is(in.at[i], "fields");

        n = 1 + (unit != UNIT_NONE || is_fields ||
                 is_any_of(in.at[i], WORDS("ifeq", "ifne", "ifdeq", "ifdne")));
        if (i + n > in.n) return invalid_arguments(t);
        if (is_fields) {
            if (!bytes_to_u64(in.at[i + 1], &n_fields) || n_fields > (in.n - i - n) / per_field)
                return invalid_arguments(t);
            n += n_fields * per_field;
            fields = (struct command_words){in.at + i, n};
        } else if (unit != UNIT_NONE) {
            put_text(t, "PXAT");
            rc = put_time(t, in.at[i + 1], unit, per_field > 0);
        } else {
            put_words(t, in.at + i, n);
        }
    }
    put_words(t, fields.at, fields.n);
    return rc;
}

/* ---- the rules ------------------------------------------------------------------------------- */

static int keep_command(struct translation *t, const struct rule *rule, struct command_words in)
{
    return t->emit(t->arg, &(struct translated){in.at, in.n, TRANSLATED_WRITE, rule->key});
}

static int drop_command(struct translation *t, const struct rule *rule, struct command_words in)
{
    (void)rule;
    t->has_idempotence |= is_any_of(in.at[0], WORDS("xcfgset", "xidmprecord"));
    return 0;
}

static int convert_options(struct translation *t, const struct rule *rule, struct command_words in)
{
    put_words(t, in.at, rule->options);
    int rc = put_options(t, in, rule->options, rule->per_field);

    return rc != 0 ? rc : emit_result(t, TRANSLATED_WRITE, 1);
}

/* The names of these rules are in the order of enum time_unit. */
static enum time_unit unit_of_name(const struct rule *rule, struct loom_slice name)
{
    enum time_unit unit = UNIT_EX;

    while (!slice_is(name, rule->names[unit])) unit++;
    return unit;
}

static int convert_expire(struct translation *t, const struct rule *rule, struct command_words in)
{
    put_text(t, rule->names[UNIT_PXAT]);
    put_words(t, in.at + 1, 1);
    int rc = put_time(t, in.at[2], unit_of_name(rule, in.at[0]), rule->per_field > 0);

    if (rc == 0) rc = put_options(t, in, 3, rule->per_field);
    return rc != 0 ? rc : emit_result(t, TRANSLATED_WRITE, 1);
}

static int convert_setex(struct translation *t, const struct rule *rule, struct command_words in)
{
    put_words(t, (struct loom_slice[]){WORD("SET"), in.at[1], in.at[3], WORD("PXAT")}, 4);
    int rc = put_time(t, in.at[2], unit_of_name(rule, in.at[0]), false);

    return rc != 0 ? rc : emit_result(t, TRANSLATED_WRITE, 1);
}

static int convert_restore(struct translation *t, const struct rule *rule, struct command_words in)
{
    struct loom_slice payload = in.at[3];
    enum time_unit unit = UNIT_PX;
    int rc = hold_payload(t->hold, &payload, t->error);

    (void)rule;
    for (size_t i = 4; i < in.n; i++)
        if (slice_is(in.at[i], "absttl")) unit = UNIT_PXAT;
    put_words(t, (struct loom_slice[]){WORD("RESTORE"), in.at[1]}, 2);
    if (slice_is(in.at[2], "0")) put_text(t, "0");
    else if (rc == 0) rc = put_time(t, in.at[2], unit, false);
    put_words(t, &payload, 1);
    put_words(t, in.at + 4, in.n - 4);
    if (unit != UNIT_PXAT) put_text(t, "ABSTTL");
    return rc != 0 ? rc : emit_result(t, TRANSLATED_WRITE, 1);
}

static int split_delete(struct translation *t, const struct rule *rule, struct command_words in)
{
    int rc = 0;

    if (!t->splits) return keep_command(t, rule, in);
    for (size_t i = 1; rc == 0 && i < in.n; i++) {
        put_words(t, (struct loom_slice[]){in.at[0], in.at[i]}, 2);
        rc = emit_result(t, TRANSLATED_WRITE, 1);
    }
    return rc;
}

static int split_documents(struct translation *t, const struct rule *rule, struct command_words in)
{
    int rc = 0;

    if (in.n % 3 != 1) return invalid_arguments(t);
    if (!t->splits) return keep_command(t, rule, in);
    for (size_t i = 1; rc == 0 && i < in.n; i += 3) {
        put_words(t, in.at, 1);
        put_words(t, in.at + i, 3);
        rc = emit_result(t, TRANSLATED_WRITE, 1);
    }
    return rc;
}

/* A source replicates a command only if its condition held, so the parts need no condition. */
static int split_set(struct translation *t, const struct rule *rule, struct command_words in)
{
    uint64_t n_keys = (in.n - 1) / 2;
    bool is_valid = rule->key == 1 ? in.n % 2 == 1
                                   : bytes_to_u64(in.at[1], &n_keys) && n_keys <= (in.n - 2) / 2;
    const size_t end = rule->key + 2 * n_keys;
    int rc = 0;

    if (!is_valid) return invalid_arguments(t);
    if (!t->splits) {
        put_words(t, in.at, end);
        rc = put_options(t, in, end, 0);
        return rc != 0 ? rc : emit_result(t, TRANSLATED_WRITE, rule->key);
    }
    for (size_t i = rule->key; rc == 0 && i < end; i += 2) {
        put_words(t, (struct loom_slice[]){WORD("SET"), in.at[i], in.at[i + 1]}, 3);
        for (size_t k = end, n; rc == 0 && k < in.n; k += n) {
            n = k + 1 == in.n || is_any_of(in.at[k], WORDS("nx", "xx", "keepttl")) ? 1 : 2;
            if (!is_any_of(in.at[k], WORDS("nx", "xx")))
                rc = put_options(t, (struct command_words){in.at, k + n}, k, 0);
        }
        if (rc == 0) rc = emit_result(t, TRANSLATED_WRITE, 1);
    }
    return rc;
}

/* A source replaces "~" by the exact result of the trimming, but leaves LIMIT in the command. With
 * DELREF or ACKED, Redis 8.8 sometimes reports a lower MINID than it has used. */
static int convert_trim(struct translation *t, const struct rule *rule, struct command_words in)
{
    bool is_exact = true, is_idempotent = false, has_id_limit = false, has_policy = false;
    size_t i = 2;

    put_words(t, in.at, i);
    for (size_t n; i < in.n; i += n) {
        const struct loom_slice word = in.at[i], next = i + 1 < in.n ? in.at[i + 1] : WORD("");

        if (is_any_of(word, WORDS("maxlen", "minid"))) n = 2 + is_any_of(next, WORDS("=", "~"));
        else if (is_any_of(word, WORDS("nomkstream", "keepref", "delref", "acked"))) n = 1;
        else if (is_any_of(word, WORDS("limit", "idmpauto"))) n = 2;
        else if (slice_is(word, "idmp")) n = 3;
        else break;
        if (i + n > in.n) return invalid_arguments(t);
        is_exact &= !(is_any_of(word, WORDS("maxlen", "minid")) && slice_is(next, "~"));
        has_id_limit |= slice_is(word, "minid");
        has_policy |= is_any_of(word, WORDS("delref", "acked"));
        if (is_any_of(word, WORDS("idmp", "idmpauto"))) is_idempotent = true;
        else if (!is_any_of(word, WORDS("limit", "keepref"))) put_words(t, in.at + i, n);
    }
    const bool lacks_id = i < in.n && memchr(in.at[i].data, '*', in.at[i].len) != NULL;

    t->has_idempotence |= is_idempotent;
    /* Redis also replicates a duplicate, which has added nothing and therefore has no ID. */
    if (is_idempotent && lacks_id) return 0;
    if (!is_exact || lacks_id)
        return error_set(t->error, LOOM_E_UNSUPPORTED,
                         "cannot replay the command exactly, because it has ~ or *");
    if (has_id_limit && has_policy) note_doubt(t, "MINID with DELREF or ACKED");
    put_words(t, in.at + i, in.n - i);
    return emit_result(t, TRANSLATED_WRITE, rule->key);
}

/* Redis leaves the order of equal text weights to its sorting algorithm, and replicates the command
 * instead of the result. */
static int check_sort(struct translation *t, const struct rule *rule, struct command_words in)
{
    bool is_alpha = false, has_weights = false;

    for (size_t i = 2; i < in.n; i += 1 + is_any_of(in.at[i], WORDS("by", "get", "store"))) {
        is_alpha |= slice_is(in.at[i], "alpha");
        if (slice_is(in.at[i], "by") && i + 1 < in.n)
            has_weights |= memchr(in.at[i + 1].data, '*', in.at[i + 1].len) != NULL;
    }
    if (!is_alpha || !has_weights) return keep_command(t, rule, in);
    return error_set(t->error, LOOM_E_UNSUPPORTED,
                     "cannot replay BY with ALPHA exactly, because equal weights have no defined "
                     "order. Import an RDB file, or run BGREWRITEAOF on the source");
}

/* If COUNT ends among members at the same distance, Redis leaves the choice to its sorting
 * algorithm. That is rare, so the command is not refused. */
static int check_search(struct translation *t, const struct rule *rule, struct command_words in)
{
    for (size_t i = 3; i + 1 < in.n; i++)
        if (slice_is(in.at[i], "count")) note_doubt(t, "a geospatial search with COUNT");
    return keep_command(t, rule, in);
}

/* The result of a lexicographic range is undefined if the members have different scores. */
static int check_member_range(struct translation *t, const struct rule *rule,
                              struct command_words in)
{
    bool is_lexicographic = slice_is(in.at[0], "zremrangebylex");

    for (size_t i = 5; i < in.n; i++) is_lexicographic |= slice_is(in.at[i], "bylex");
    if (is_lexicographic) note_doubt(t, "a lexicographic range over different scores");
    return keep_command(t, rule, in);
}

/* A source skips a field that has expired but is not removed yet, and does not replicate that. */
static int check_expired_fields(struct translation *t, const struct rule *rule,
                                struct command_words in)
{
    if (t->hold->has_fields) note_doubt(t, "HEXPIRE, HPERSIST or COPY that meets an expired field");
    return (rule->per_field > 0 ? convert_expire : keep_command)(t, rule, in);
}

/* The counter of a group can overflow on the source. -1 means that it is unknown. */
static int convert_group(struct translation *t, const struct rule *rule, struct command_words in)
{
    const bool has_overflowed =
        in.n > 6 && slice_is(in.at[in.n - 2], "entriesread") && slice_begins(in.at[in.n - 1], "-");

    put_words(t, in.at, in.n - has_overflowed);
    if (has_overflowed) put_text(t, "-1");
    return emit_result(t, TRANSLATED_WRITE, rule->key);
}

static int convert_flush(struct translation *t, const struct rule *rule, struct command_words in)
{
    put_words(t, in.at, 1);
    return emit_result(t, TRANSLATED_FLUSH, rule->key);
}

/* A command that succeeded without REPLACE has the same effect with it, and can then be
 * repeated. */
static int convert_function(struct translation *t, const struct rule *rule, struct command_words in)
{
    if (slice_is(in.at[1], "load") && in.n == 3) {
        put_words(t, (struct loom_slice[]){in.at[0], in.at[1], WORD("REPLACE"), in.at[2]}, 4);
    } else if (slice_is(in.at[1], "restore") && in.n >= 3 && !slice_is(in.at[in.n - 1], "flush")) {
        put_words(t, in.at, 3);
        put_text(t, "REPLACE");
    } else {
        put_words(t, in.at, in.n);
    }
    return emit_result(t, TRANSLATED_FUNCTION, rule->key);
}

static int refuse_script(struct translation *t, const struct rule *rule, struct command_words in)
{
    (void)rule, (void)in;
    return error_set(t->error, LOOM_E_UNSUPPORTED,
                     "cannot replay a script exactly. On the source, set lua-replicate-commands to "
                     "yes and run BGREWRITEAOF, or import an RDB file");
}

static const struct rule rules[] = {
    {WORDS("set"), convert_options, 3, .options = 3},
    {WORDS("del", "unlink"), split_delete, 2, .key = 1},
    {WORDS("EXPIRE", "PEXPIRE", "EXPIREAT", "PEXPIREAT"), convert_expire, 3, .key = 1},
    {WORDS("append", "bitfield", "decr", "decrby", "delex", "delifeq", "getdel", "getset", "incr",
           "incrby", "incrbyfloat", "move", "persist", "pfadd", "pfmerge", "rename", "renamenx",
           "setbit", "setnx", "setrange", "hdel", "hgetdel", "hincrby", "hincrbyfloat", "hmset",
           "hset", "hsetnx", "linsert", "lmove", "lpop", "lpush", "lpushx", "lrem", "lset", "ltrim",
           "rpop", "rpoplpush", "rpush", "rpushx", "sadd", "sdiffstore", "sinterstore", "smove",
           "srem", "sunionstore", "zadd", "zdiffstore", "zincrby", "zinterstore", "zpopmax",
           "zpopmin", "zrem", "zremrangebyrank", "zremrangebyscore", "zunionstore", "geoadd",
           "xack", "xackdel", "xclaim", "xdel", "xdelex", "xsetid", "bf.add", "bf.insert",
           "bf.madd", "bf.reserve", "json.arrappend", "json.arrinsert", "json.arrpop",
           "json.arrtrim", "json.clear", "json.del", "json.forget", "json.merge", "json.numincrby",
           "json.nummultby", "json.set", "json.strappend", "json.toggle"),
     keep_command, 2, .key = 1},
    {WORDS("bitop", "lmpop", "zmpop"), keep_command, 3, .key = 2},
    {WORDS("xgroup"), convert_group, 3, .key = 2},
    {WORDS("sort"), check_sort, 2, .key = 1},
    {WORDS("georadius", "georadiusbymember", "geosearchstore"), check_search, 2, .key = 1},
    {WORDS("zrangestore", "zremrangebylex"), check_member_range, 2, .key = 1},
    {WORDS("swapdb"), keep_command, 3, .key = 0},
    {WORDS("xadd", "xtrim"), convert_trim, 4, .key = 1},
    {WORDS("mset", "msetnx"), split_set, 3, .key = 1},
    {WORDS("json.mset"), split_documents, 4, .key = 1},
    {WORDS("msetex"), split_set, 4, .key = 2},
    {WORDS("setex", "psetex"), convert_setex, 4, .key = 1},
    {WORDS("getex", "increx"), convert_options, 2, .options = 2},
    {WORDS("HEXPIRE", "HPEXPIRE", "HEXPIREAT", "HPEXPIREAT"), check_expired_fields, 6,
     .per_field = 1},
    {WORDS("hpersist", "copy"), check_expired_fields, 2, .key = 1},
    {WORDS("hgetex"), convert_options, 5, .options = 2, .per_field = 1},
    {WORDS("hsetex"), convert_options, 6, .options = 2, .per_field = 2},
    {WORDS("restore", "restore-asking"), convert_restore, 4, .key = 1},
    {WORDS("flushall", "flushdb"), convert_flush, 1, .key = 0},
    {WORDS("function"), convert_function, 2, .key = 0},
    /* The subscribers of a message are connected to the source. PFCOUNT and PFDEBUG change only the
     * encoding of a value, and SCRIPT only the cache. */
    {WORDS("ping", "replconf", "publish", "spublish", "pfcount", "pfdebug", "script", "xcfgset",
           "xidmprecord"),
     drop_command, 1, .key = 0},
    {WORDS("eval", "evalsha"), refuse_script, 1, .key = 0},
};

int translate_command(struct translation *t, size_t n_words, const struct loom_slice *words)
{
    t->words.used = 0;
    for (const struct rule *rule = rules; rule < rules + sizeof rules / sizeof *rules; rule++) {
        if (!is_any_of(words[0], rule->names)) continue;
        if (n_words < rule->n_min) return invalid_arguments(t);
        return rule->translate(t, rule, (struct command_words){words, n_words});
    }
    return error_set(t->error, LOOM_E_UNSUPPORTED, "the command is not supported");
}

void translate_close(struct translation *t) { text_free(&t->words); }
