/* This file computes the deterministic cost, in steps and bytes, of each command that a script
 * calls. */
#include "plugins/scripting/budget.h"

#include <stdlib.h>

#include "core/command/admit.h"
#include "core/command/call.h"
#include "core/command/command_api.h"
#include "core/store/digest.h"
#include "core/store/types.h"

/* Bytes charged for a command that adds data, in addition to its arguments. */
#define COMMAND_BYTES 32u
#define ARGUMENT_BYTES 4u /* Additional bytes charged for each argument. */
/* Arguments up to this total size are charged in full, even if they overwrite existing data. */
#define SMALL_BYTES 1024u
/* A run that adds at most this much is exempt from the rate limit, because too few such runs can be
 * queued to matter. */
#define UNACCOUNTED_BYTES 4096u
/* A cost that no script can afford. Estimates saturate at this value. */
#define STEPS_UNAFFORDABLE ((uint64_t)LOOM_SCRIPT_STEPS + 1)

/* The data that a command may iterate over even if its reply is short. A command's sources are its
 * keys, except for the destination key. */
enum walk {
    WALK_NONE,
    WALK_ELEMENTS, /* The elements of the first source, each compared with an argument. */
    WALK_COUNT,    /* As many elements as the COUNT option specifies. */
    WALK_ALL,      /* All elements of every source. */
    WALK_FIRST,    /* The first source, once for each source. */
    WALK_SHORTEST, /* The shortest source, once for each source. */
    WALK_STRINGS,  /* The bytes of all source strings. */
    WALK_PRODUCT,  /* The product of the lengths of two strings. */
    WALK_SOURCES,  /* A fixed amount for each source. */
    WALK_KEYS      /* All keys of the database. */
};
/* The destination key, which receives data that is not contained in the arguments. */
enum target {
    TARGET_NONE,
    TARGET_FIRST,
    TARGET_LAST /* The last key, but only if the command has several keys. */
};

static const struct step_rate {
    const char *name;
    uint8_t walk, target;
    uint16_t n_steps; /* Steps for each element or, for strings, for each 32 bytes. */
} rates[] = {
    /* The entries are sorted by name for bsearch(). */
    {"bitcount", WALK_STRINGS, TARGET_NONE, 1},
    {"bitop", WALK_STRINGS, TARGET_FIRST, 2},
    {"bitpos", WALK_STRINGS, TARGET_NONE, 1},
    {"copy", WALK_NONE, TARGET_LAST, 0},
    {"georadius", WALK_ELEMENTS, TARGET_LAST, 8},
    {"georadius_ro", WALK_ELEMENTS, TARGET_NONE, 8},
    {"georadiusbymember", WALK_ELEMENTS, TARGET_LAST, 8},
    {"georadiusbymember_ro", WALK_ELEMENTS, TARGET_NONE, 8},
    {"geosearch", WALK_ELEMENTS, TARGET_NONE, 8},
    {"geosearchstore", WALK_ELEMENTS, TARGET_FIRST, 8},
    {"hscan", WALK_COUNT, TARGET_NONE, 8},
    {"keys", WALK_KEYS, TARGET_NONE, 8},
    {"lcs", WALK_PRODUCT, TARGET_NONE, 16},
    {"linsert", WALK_ELEMENTS, TARGET_NONE, 2},
    {"lpos", WALK_ELEMENTS, TARGET_NONE, 2},
    {"lrem", WALK_ELEMENTS, TARGET_NONE, 2},
    {"pfcount", WALK_SOURCES, TARGET_NONE, 4000},
    {"pfmerge", WALK_SOURCES, TARGET_FIRST, 8000},
    {"restore", WALK_NONE, TARGET_FIRST, 0},
    {"sdiff", WALK_FIRST, TARGET_NONE, 30},
    {"sdiffstore", WALK_FIRST, TARGET_FIRST, 30},
    {"sinter", WALK_SHORTEST, TARGET_NONE, 30},
    {"sintercard", WALK_SHORTEST, TARGET_NONE, 30},
    {"sinterstore", WALK_SHORTEST, TARGET_FIRST, 30},
    {"sort", WALK_ALL, TARGET_LAST, 100},
    {"sort_ro", WALK_ALL, TARGET_NONE, 100},
    {"sscan", WALK_COUNT, TARGET_NONE, 8},
    {"sunion", WALK_ALL, TARGET_NONE, 50},
    {"sunionstore", WALK_ALL, TARGET_FIRST, 50},
    {"xpending", WALK_ELEMENTS, TARGET_NONE, 1},
    {"zdiff", WALK_FIRST, TARGET_NONE, 50},
    {"zdiffstore", WALK_FIRST, TARGET_FIRST, 50},
    {"zinter", WALK_SHORTEST, TARGET_NONE, 50},
    {"zintercard", WALK_SHORTEST, TARGET_NONE, 50},
    {"zinterstore", WALK_SHORTEST, TARGET_FIRST, 50},
    {"zrangestore", WALK_NONE, TARGET_FIRST, 0},
    {"zscan", WALK_COUNT, TARGET_NONE, 8},
    {"zunion", WALK_ALL, TARGET_NONE, 100},
    {"zunionstore", WALK_ALL, TARGET_FIRST, 100},
};

static int rate_compare(const void *name, const void *rate)
{
    return strcmp(name, ((const struct step_rate *)rate)->name);
}

/* ---- value sizes ----------------------------------------------------------------------------- */

/* value_length() returns the number of elements in a value, as counted by its type's length
 * command, such as LLEN. It returns 0 for a string. */
static uint64_t value_length(struct script_run *run, const struct call *call,
                             const struct store_key *key)
{
    static const char *const counters[][2] = {{"hash", "hlen"},
                                              {"list", "llen"},
                                              {"set", "scard"},
                                              {"stream", "xlen"},
                                              {"zset", "zcard"}};
    loom_entry *entry = partition_find(key, STORE_PEEK);
    const struct loom_type *type = entry != NULL ? value_type(entry) : NULL;
    struct slice argv[2] = {{0}, slice_of(key->key.at, key->key.bytes)};
    struct reply *text = &script_reply_of(run)->text;
    struct call counting = *call;
    struct command_api_call api_call;
    uint64_t n = 0;

    for (size_t i = 0; type != NULL && i < sizeof counters / sizeof *counters; i++)
        if (strcmp(type->name, counters[i][0]) == 0)
            argv[0] = slice_of(counters[i][1], strlen(counters[i][1]));
    if (argv[0].at == NULL) return 0;
    counting.command = command_find(argv[0]);
    /* A third-party type may have the name of a disabled bundled type without providing its
     * commands. */
    if (counting.command == NULL || counting.command->type != type) return 0;
    counting.argv = argv;
    counting.argc = 2;
    counting.keys = key;
    counting.n_keys = 1;
    counting.reply = text;
    reply_begin(text, 2, 0);
    command_api_call_begin(&api_call, &counting, EPOCH_OWN_SET);
    api_call.only_peeks = true;
    counting.command->api_def->run(&api_call.public);
    command_api_call_end(&api_call);
    if (text->failed != REPLY_NO_FAILURE) call->executor->n_nomem++;
    else bytes_to_u64(slice_of(text->at + 1, text->bytes - 3), &n);
    return n;
}

/* value_weight() returns the encoded size of a value in bytes. It stops counting at a size that no
 * script could afford. */
static uint64_t value_weight(const struct store_key *key)
{
    return build_quota_value_bytes(key, STEPS_UNAFFORDABLE * LOOM_SCRIPT_STEP_BYTES);
}

/* ---- steps ----------------------------------------------------------------------------------- */

static uint64_t budget_times(uint64_t a, uint64_t b)
{
    return b != 0 && a > STEPS_UNAFFORDABLE / b ? STEPS_UNAFFORDABLE : a * b;
}

static uint64_t estimate_whole_value(struct script_run *run, const struct call *call,
                                     const struct store_key *key, const struct step_rate *rate)
{
    uint64_t n_steps = budget_times(value_length(run, call, key), rate->n_steps);

    return n_steps < STEPS_UNAFFORDABLE ? n_steps + value_weight(key) / LOOM_SCRIPT_STEP_BYTES
                                        : STEPS_UNAFFORDABLE;
}

static uint64_t count_option(const struct call *call)
{
    uint64_t count = 10;

    for (uint32_t i = 3; i + 1 < call->argc; i++)
        if (slice_is(call->argv[i], "count")) bytes_to_u64(call->argv[i + 1], &count);
    return count;
}

static void count_one_key(void *n, loom_entry *entry)
{
    (void)entry;
    ++*(uint64_t *)n;
}

/* estimate_keys() counts the keys that have not expired. Expired keys are excluded, because nodes
 * remove them at different times. */
static uint64_t estimate_keys(const struct call *call)
{
    uint64_t n = 0;

    for (uint32_t i = call_first(call); i < call_end(call); i++) {
        uint64_t cursor = 0;

        do cursor = partition_scan(store_partition(call->store, i), cursor, count_one_key, &n);
        while (cursor != 0);
    }
    return n;
}

static uint64_t estimate_steps(struct script_run *run, const struct call *call,
                               const struct step_rate *rate, const struct store_key *sources,
                               uint32_t n)
{
    uint64_t n_steps = 0, least = UINT64_MAX, length;
    const struct store_key *shortest = sources;

    if (rate->walk == WALK_KEYS) return budget_times(estimate_keys(call), rate->n_steps);
    if (n == 0) return 0;
    switch ((enum walk)rate->walk) {
    case WALK_COUNT: least = count_option(call); /* fall through */
    case WALK_ELEMENTS:
        length = value_length(run, call, sources);
        return budget_times(length < least ? length : least,
                            rate->n_steps + (uint64_t)admit_argument_bytes(call) / 128);
    case WALK_SHORTEST:
        for (uint32_t i = 0; i < n; i++)
            if ((length = value_length(run, call, &sources[i])) < least)
                least = length, shortest = &sources[i];
        /* fall through */
    case WALK_FIRST: return budget_times(estimate_whole_value(run, call, shortest, rate), n);
    case WALK_ALL:
    case WALK_STRINGS:
        for (uint32_t i = 0; i < n && n_steps < STEPS_UNAFFORDABLE; i++)
            n_steps += rate->walk == WALK_ALL ? estimate_whole_value(run, call, &sources[i], rate)
                                              : value_weight(&sources[i]) / 32 * rate->n_steps;
        return n_steps;
    case WALK_PRODUCT:
        return budget_times(value_weight(sources) * value_weight(&sources[n - 1]) / 32,
                            rate->n_steps);
    case WALK_SOURCES: return (uint64_t)n * rate->n_steps;
    default: return 0;
    }
}

/* ---- bytes ----------------------------------------------------------------------------------- */

/* estimate_min_length() returns the length to which SETRANGE, SETBIT or BITFIELD extends its string
 * because of an offset argument. */
static uint64_t estimate_min_length(const struct call *call)
{
    const char *name = call->command->name;
    uint64_t offset = 0, most = 0;

    if (strcmp(name, "setrange") == 0 && call->argv[3].bytes > 0)
        bytes_to_u64(call->argv[2], &most);
    else if (strcmp(name, "setbit") == 0 && bytes_to_u64(call->argv[2], &offset)) most = offset / 8;
    for (uint32_t i = 2; strcmp(name, "bitfield") == 0 && i + 3 < call->argc; i++) {
        struct slice type = call->argv[i + 1], at = call->argv[i + 2];
        uint64_t n_bits = 1;

        if (!slice_is(call->argv[i], "set") && !slice_is(call->argv[i], "incrby")) continue;
        if (at.bytes > 0 && *at.at == '#' && type.bytes > 0) {
            bytes_to_u64(slice_of(type.at + 1, type.bytes - 1), &n_bits);
            at = slice_of(at.at + 1, at.bytes - 1);
        }
        if (bytes_to_u64(at, &offset) && offset * n_bits / 8 > most) most = offset * n_bits / 8;
    }
    return most <= STORE_VALUE_MAX ? most : 0; /* The command rejects a larger offset anyway. */
}

/* find_target() determines the destination key of COPY and SORT. The destination of COPY may be in
 * another database. If SORT has several STORE options, the last one applies. */
static void find_target(const struct call *call, struct command_cost *cost)
{
    bool is_copy = strcmp(call->command->name, "copy") == 0;
    struct slice name = call->argv[2];
    uint64_t db = call->session->db;

    if (!is_copy && strcmp(call->command->name, "sort") != 0) return;
    for (uint32_t i = is_copy ? 3 : 2; i + 1 < call->argc; i++) {
        const struct slice word = call->argv[i];

        if (is_copy && slice_is(word, "db")) bytes_to_u64(call->argv[++i], &db);
        else if (!is_copy && slice_is(word, "store")) name = call->argv[++i];
        else if (slice_is(word, "by") || slice_is(word, "get")) i++;
    }
    /* The command rejects these arguments anyway. */
    if (db >= STORE_DBS || name.bytes > STORE_KEY_MAX) return;
    store_key_make(call->store, name, (uint8_t)db, &cost->named);
    uint32_t index = cost->named.partition->index;

    if (index >= call_first(call) && index < call_end(call)) cost->target = &cost->named;
}

static void estimate_growth(const struct call *call, struct command_cost *cost)
{
    const struct command *def = call->command;
    uint64_t bytes = (uint64_t)admit_argument_bytes(call);

    if (cost->target == NULL && call->n_keys == 1 && !command_is_of_type(def) &&
        ((def->flags & COMMAND_EXPANDS) || bytes > SMALL_BYTES))
        cost->target = call->keys;
    if (cost->target == NULL) {
        cost->bytes = COMMAND_BYTES + bytes + ARGUMENT_BYTES * call->argc;
        return;
    }
    uint64_t min_length = estimate_min_length(call);

    cost->target_bytes = value_weight(cost->target);
    cost->bytes = min_length > cost->target_bytes ? min_length - cost->target_bytes : 0;
}

bool budget_estimate(struct script_run *run, const struct call *call, struct command_cost *ret)
{
    const struct command *def = call->command;
    const struct step_rate *rate = NULL;

    *ret = (struct command_cost){0};
    if (!(def->flags & COMMAND_FAST))
        rate = bsearch(def->name, rates, sizeof rates / sizeof *rates, sizeof *rates, rate_compare);
    if (rate != NULL) {
        bool first = rate->target == TARGET_FIRST && call->n_keys > 0;
        bool last = rate->target == TARGET_LAST && call->n_keys > 1;

        if (first || last) ret->target = &call->keys[last ? call->n_keys - 1 : 0];
        if (last) find_target(call, ret);
        ret->n_steps =
            estimate_steps(run, call, rate, call->keys + first, call->n_keys - first - last);
    }
    if (def->flags & COMMAND_GROWS) estimate_growth(call, ret);
    return (int64_t)ret->n_steps <= run->public.steps_left &&
           (int64_t)ret->bytes <= run->bytes_left;
}

void budget_measure(const struct call *call, struct command_cost *cost)
{
    if (cost->target == NULL) return;
    uint64_t after = value_weight(cost->target), before = cost->target_bytes;

    cost->bytes = after > before ? after - before : 0;
    if (before == 0 && after > 0) cost->bytes += COMMAND_BYTES + cost->target->key.bytes;
    /* A string that is modified in place costs steps only for its growth. A value that replaces
     * another costs steps for the size of both. */
    loom_entry *entry = partition_find(cost->target, STORE_PEEK);
    bool is_in_place = call->n_keys == 1 && entry != NULL && call_is_string(entry);

    cost->n_steps += (is_in_place ? cost->bytes : after + before) / LOOM_SCRIPT_STEP_BYTES;
}

void budget_charge(struct script_run *run, const struct command_cost *cost, bool has_run)
{
    bool is_within_budget = (int64_t)cost->bytes <= run->bytes_left;

    if (has_run) run->bytes_left -= (int64_t)cost->bytes;
    loom_spend(&run->public, cost->n_steps);
    if (!is_within_budget) script_stop(run, SCRIPT_OUT_OF_BYTES);
}

/* ---- a run's budget and the group's rate limit ----------------------------------------------- */

bool budget_admits(struct call *call, const struct script_options *options)
{
    if (!call->applying || options->read_only || options->is_old ||
        metadata_of(call)->settled_us <=
            call->now_ms * 1000 + BUDGET_BYTES_MAX / BUDGET_BYTES_PER_US)
        return true;
    reply_error(call->reply, "TRYAGAIN script write rate exceeded: scripts are adding data faster "
                             "than the memory limit can be enforced");
    return false;
}

void budget_open(struct script_run *run)
{
    run->bytes_left = BUDGET_BYTES_MAX + admit_argument_bytes(run->api_call.call);
}

void budget_close(const struct script_run *run)
{
    const struct call *call = run->api_call.call;
    /* The arguments are excluded, because the memory limit has already accounted for them. */
    int64_t bytes = BUDGET_BYTES_MAX - run->bytes_left;

    if (!run->is_replayed || bytes <= UNACCOUNTED_BYTES) return;
    struct metadata *c = metadata_of(call);

    if (c->settled_us < call->now_ms * 1000) c->settled_us = call->now_ms * 1000;
    c->settled_us += (uint64_t)bytes / BUDGET_BYTES_PER_US;
    digest_add_metadata(store_partition(call->store, call_first(call)));
}
