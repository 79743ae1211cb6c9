/* This file computes the intersection, union and difference of sets. The result is returned,
 * counted or stored, depending on the command. */
#include "plugins/command/sets/sets.h"

enum operation { INTERSECTION, UNION, DIFFERENCE };

/* The state of one set operation. Nothing is stored until the result is complete, so the
 * destination key may also be a source. */
struct algebra {
    struct loom_call *call;
    struct loom_value *sources;
    uint32_t n_sources;
    struct collection *result; /* Set that collects the result, or NULL if none is built. */
    bool replies_directly; /* True if each member is sent to the client as soon as it is found. */
    uint64_t count, limit; /* Number of members found so far, and the LIMIT (0 for none). */
};

/* load_sources() looks up the source keys, starting at first_key. Every source must be a set or
 * missing, even if an earlier source already determines the result. */
static int load_sources(struct algebra *a, uint32_t first_key)
{
    a->n_sources = a->call->n_keys - first_key;
    a->sources = loom_temp_alloc(a->call, a->n_sources * sizeof *a->sources);
    if (a->sources == NULL) return LOOM_E_NOMEM;
    for (uint32_t i = 0; i < a->n_sources; i++)
        if (loom_value_get(a->call, first_key + i, &set_type, &a->sources[i]) != 0)
            return LOOM_E_INVALID;
    return 0;
}

static void put_smallest_first(struct algebra *a)
{
    uint64_t least = UINT64_MAX;
    struct collection set;

    for (uint32_t i = 0; i < a->n_sources; i++) {
        struct loom_value held = a->sources[i];

        collection_view(&set, a->call, &held);
        if (set_size(&set) >= least) continue;
        least = set_size(&set);
        a->sources[i] = a->sources[0];
        a->sources[0] = held;
    }
}

/* others_agree() checks the sources other than the first. It returns true if all of them contain
 * the member (`wanted` is true), or if none does (`wanted` is false). */
static bool others_agree(const struct algebra *a, struct loom_slice member, bool wanted)
{
    struct collection set;
    struct cursor at;

    for (uint32_t i = 1; i < a->n_sources; i++) {
        collection_view(&set, a->call, &a->sources[i]);
        if (set_find(&set, member, &at) != wanted) return false;
    }
    return true;
}

static int walk_source(struct algebra *a, uint32_t source, enum operation operation)
{
    struct collection set;
    struct member member;

    collection_view(&set, a->call, &a->sources[source]);
    for (bool more = member_seek(&set, 0, &member); more; more = member_next(&set, &member)) {
        if (operation != UNION && !others_agree(a, member.text, operation == INTERSECTION))
            continue;
        if (a->result != NULL && set_add(a->result, member.text) < 0) return LOOM_E_NOMEM;
        if (a->replies_directly) loom_reply_bulk(a->call, member.text.data, member.text.len);
        if (++a->count == a->limit || (a->replies_directly && loom_reply_is_full(a->call))) break;
    }
    return 0;
}

static int compute(struct algebra *a, uint32_t first_key, enum operation operation)
{
    int rc = load_sources(a, first_key);

    if (rc == 0 && operation == INTERSECTION) put_smallest_first(a);
    for (uint32_t i = 0; rc == 0 && i < (operation == UNION ? a->n_sources : 1); i++)
        rc = walk_source(a, i, operation);
    return rc;
}

static void run_sinter(struct loom_call *call)
{
    struct algebra a = {.call = call, .replies_directly = true};
    size_t deferred = loom_reply_defer_len(call);

    if (compute(&a, 0, INTERSECTION) == 0)
        loom_reply_set_len(call, deferred, LOOM_REPLY_SET, a.count);
}

/* reply_result() builds the result in a temporary set before replying, so that a result of integers
 * is returned in sorted order. */
static void reply_result(struct loom_call *call, enum operation operation)
{
    struct collection result;
    struct algebra a = {.call = call, .result = &result};

    collection_new(&result, call, &set_type);
    if (compute(&a, 0, operation) == 0) set_reply(&result, true);
}

static void run_sunion(struct loom_call *call) { reply_result(call, UNION); }
static void run_sdiff(struct loom_call *call) { reply_result(call, DIFFERENCE); }

static void store_result(struct loom_call *call, enum operation operation)
{
    struct collection result;
    struct algebra a = {.call = call, .result = &result};

    collection_new(&result, call, &set_type);
    if (compute(&a, 1, operation) != 0 || collection_store(&result, 0, 0) != 0) return;
    if (set_size(&result) > 0) loom_key_notify(call, 0, LOOM_EVENT_SET, call->name);
    loom_reply_int(call, (int64_t)set_size(&result));
}

static void run_sinterstore(struct loom_call *call) { store_result(call, INTERSECTION); }
static void run_sunionstore(struct loom_call *call) { store_result(call, UNION); }
static void run_sdiffstore(struct loom_call *call) { store_result(call, DIFFERENCE); }

static int parse_intercard(struct loom_call *call, int64_t *ret_limit)
{
    int64_t n_keys;
    int rc = loom_parse_range(call, call->argv[1], 1, INT64_MAX, "numkeys should be greater than 0",
                              &n_keys);

    if (rc != 0) return rc;
    if (n_keys > call->argc - 2)
        return loom_reply_error(call, "ERR Number of keys can't be greater than number of args");
    for (uint32_t i = 2 + (uint32_t)n_keys; i < call->argc && rc == 0; i += 2) {
        if (i + 1 == call->argc || !loom_slice_is(call->argv[i], "limit"))
            return loom_reply_syntax_error(call);
        rc = loom_parse_range(call, call->argv[i + 1], 0, INT64_MAX, "LIMIT can't be negative",
                              ret_limit);
    }
    return rc;
}

static void run_sintercard(struct loom_call *call)
{
    int64_t limit = 0;

    if (parse_intercard(call, &limit) != 0) return;
    struct algebra a = {.call = call, .limit = (uint64_t)limit};
    if (compute(&a, 0, INTERSECTION) == 0) loom_reply_int(call, (int64_t)a.count);
}

#define READ {LOOM_KEYS(LOOM_KEY_READ, 1, -1)}
#define STORE {LOOM_KEY(LOOM_KEY_OVERWRITE, 1), LOOM_KEYS(LOOM_KEY_READ, 2, -1)}

/* clang-format off */
const struct loom_command set_algebra_defs[] = {
    {.name = "sinter", .run = run_sinter, .arity = -2, .keys = READ, .since = "1.0.0",
     .syntax = "key [key ...]",
     .summary = "Returns the members that are in all of the given sets."},
    {.name = "sunion", .run = run_sunion, .arity = -2, .keys = READ, .since = "1.0.0",
     .syntax = "key [key ...]",
     .summary = "Returns the members that are in at least one of the given sets."},
    {.name = "sdiff", .run = run_sdiff, .arity = -2, .keys = READ, .since = "1.0.0",
     .syntax = "key [key ...]",
     .summary = "Returns the members of the first set that are in none of the other sets."},
    {.name = "sinterstore", .run = run_sinterstore, .arity = -3, .growth = LOOM_GROWTH_MEASURED,
     .keys = STORE, .since = "1.0.0", .syntax = "destination key [key ...]",
     .summary = "Computes the intersection of sets and stores it under the destination key."},
    {.name = "sunionstore", .run = run_sunionstore, .arity = -3, .growth = LOOM_GROWTH_MEASURED,
     .keys = STORE, .since = "1.0.0", .syntax = "destination key [key ...]",
     .summary = "Computes the union of sets and stores it under the destination key."},
    {.name = "sdiffstore", .run = run_sdiffstore, .arity = -3, .growth = LOOM_GROWTH_MEASURED,
     .keys = STORE, .since = "1.0.0", .syntax = "destination key [key ...]",
     .summary = "Computes the difference of sets and stores it under the destination key."},
    {.name = "sintercard", .run = run_sintercard, .arity = -3,
     .keys = {LOOM_KEYS_COUNTED(LOOM_KEY_READ, 1)}, .since = "7.0.0",
     .syntax = "numkeys key [key ...] [LIMIT limit]",
     .summary = "Counts the members that are in all of the given sets."},
    {0},
};
/* clang-format on */
