/* This file computes unions, intersections and differences of sorted sets and plain sets. The
 * members of a plain set have the score 1.
 *
 * The result is an array of members with names that point into the inputs, so no name is copied
 * until the result is stored. */
#include "plugins/command/common/charge.h"
#include "plugins/command/common/scan.h"
#include "plugins/command/common/set_layout.h"
#include "plugins/command/sorted_sets/sorted_set.h"

#include <math.h>

enum operation { UNION, INTERSECTION, DIFFERENCE };
enum output { OUTPUT_REPLY, OUTPUT_STORE, OUTPUT_COUNT };
enum aggregate { AGGREGATE_SUM, AGGREGATE_MIN, AGGREGATE_MAX, AGGREGATE_COUNT };

/* Number of members of the first input that are looked up in the other inputs as one batch. */
#define FILTER_BATCH 1024

struct input {
    struct loom_value held;
    uint64_t count;
    double weight;
    uint32_t key;
    bool plain;
};

struct combination {
    struct loom_call *call;
    enum operation operation;
    enum output output;
    enum aggregate aggregate;
    bool with_scores;
    int64_t limit; /* The LIMIT of ZINTERCARD, or 0 for none. */
    struct input *inputs;
    uint32_t n_inputs;
    struct member *members;
    size_t n_members;
};

/* ---- arguments ------------------------------------------------------------------------------ */

static int find_inputs(struct combination *c, uint32_t count_at)
{
    struct loom_call *call = c->call;
    const struct loom_type *set_type = set_layout_type(call);
    int64_t n;
    if (loom_parse_int(call, call->argv[count_at], &n)) return LOOM_E_INVALID;
    if (n < 1)
        return loom_reply_error(call, "ERR at least 1 input key is needed for '%s' command",
                                call->name);
    if (n > call->argc - count_at - 1) return loom_reply_syntax_error(call);
    c->n_inputs = (uint32_t)n;
    if (!(c->inputs = loom_temp_alloc(call, c->n_inputs * sizeof *c->inputs))) return LOOM_E_NOMEM;
    for (uint32_t i = 0; i < c->n_inputs; i++) {
        struct input *input = &c->inputs[i];
        struct collection set;
        *input = (struct input){.weight = 1, .key = i + (c->output == OUTPUT_STORE)};
        input->plain = set_type != NULL && loom_key_has_type(call, input->key, set_type);
        if (loom_value_get(call, input->key, input->plain ? set_type : &sorted_sets_type,
                           &input->held))
            return LOOM_E_INVALID;
        collection_view(&set, call, &input->held);
        input->count = input->plain ? set_size(&set) : sorted_set_count(&set);
    }
    return 0;
}

static int parse_combination(struct combination *c, uint32_t arg)
{
    struct loom_call *call = c->call;
    bool weighs = c->operation != DIFFERENCE && c->output != OUTPUT_COUNT;
    while (arg < call->argc) {
        struct loom_slice word = call->argv[arg++];
        uint32_t left = call->argc - arg;
        if (weighs && left >= c->n_inputs && loom_slice_is(word, "weights")) {
            for (uint32_t i = 0; i < c->n_inputs; i++)
                if (!loom_slice_to_double(call->argv[arg++], &c->inputs[i].weight))
                    return loom_reply_error(call, "ERR weight value is not a float");
        } else if (weighs && left && loom_slice_is(word, "aggregate")) {
            word = call->argv[arg++];
            if (loom_slice_is(word, "sum")) c->aggregate = AGGREGATE_SUM;
            else if (loom_slice_is(word, "min")) c->aggregate = AGGREGATE_MIN;
            else if (loom_slice_is(word, "max")) c->aggregate = AGGREGATE_MAX;
            else if (loom_slice_is(word, "count")) c->aggregate = AGGREGATE_COUNT;
            else return loom_reply_syntax_error(call);
        } else if (c->output == OUTPUT_REPLY && loom_slice_is(word, "withscores")) {
            c->with_scores = true;
        } else if (c->output == OUTPUT_COUNT && left && loom_slice_is(word, "limit")) {
            if (loom_parse_range(call, call->argv[arg++], 0, INT64_MAX, "LIMIT can't be negative",
                                 &c->limit))
                return LOOM_E_INVALID;
        } else {
            return loom_reply_syntax_error(call);
        }
    }
    return 0;
}

/* ---- inputs --------------------------------------------------------------------------------- */

static double or_zero(double score) { return isnan(score) ? 0 : score; }

/* AGGREGATE COUNT is a sum in which every member has the score 1. */
static double weighted_score(const struct combination *c, const struct input *input, double score)
{
    return c->aggregate == AGGREGATE_COUNT ? input->weight : score * input->weight;
}

/* read_input() reads n members of an input into ret, starting at rank `first`, and multiplies their
 * scores by the input's weight. In a plain set, the integer members come after the other
 * members. */
static int read_input(const struct combination *c, const struct input *input, uint64_t first,
                      size_t n, struct member *ret)
{
    struct loom_call *call = c->call;
    struct collection set;
    struct cursor at;
    size_t i = 0;
    collection_view(&set, call, &input->held);
    collection_seek(&set, input->plain ? SET_NAMES : SORTED_SET_BY_SCORE, first, &at);
    for (; i < n && at.valid; i++, cursor_next(&at)) {
        ret[i] = input->plain ? (struct member){at.element.name, 1} : member_at(&at);
        ret[i].score = or_zero(weighted_score(c, input, ret[i].score));
    }
    if (i == n) return 0;
    char *digits = loom_temp_alloc(call, (n - i) * INT_TEXT_BYTES);
    if (!digits) return LOOM_E_NOMEM;
    collection_seek(&set, SET_NUMBERS, first + i - collection_count(&set, SET_NAMES), &at);
    for (; i < n; i++, cursor_next(&at), digits += INT_TEXT_BYTES)
        ret[i] = (struct member){slice_from_int(digits, scan_number_of(at.element.order)),
                                 input->weight};
    return 0;
}

static double aggregate_scores(enum aggregate aggregate, double so_far, double score)
{
    if (aggregate == AGGREGATE_MIN) return score < so_far ? score : so_far;
    if (aggregate == AGGREGATE_MAX) return score > so_far ? score : so_far;
    return or_zero(so_far + score);
}

/* compare_inputs() sorts the inputs by size, and then by argument position. A floating-point sum
 * depends on the order of its terms, so this order must be total and must match Valkey's. */
static int compare_inputs(const void *left, const void *right)
{
    const struct input *a = left, *b = right;
    if (a->count != b->count) return a->count < b->count ? -1 : 1;
    return (a->key > b->key) - (a->key < b->key);
}

/* ---- results -------------------------------------------------------------------------------- */

/* filter_members() keeps the members that are in the input (intersection) or are not in it
 * (difference). It returns the number kept. */
static size_t filter_members(const struct combination *c, const struct input *input,
                             struct member *members, size_t n)
{
    struct collection set;
    size_t n_kept = 0;
    collection_view(&set, c->call, &input->held);
    for (size_t i = 0; i < n; i++) {
        struct member member = members[i];
        struct cursor at;
        double score = 1;
        bool found = input->plain ? set_find(&set, member.name, &at)
                                  : sorted_set_score(&set, member.name, &score);
        if (found != (c->operation == INTERSECTION)) continue;
        if (found)
            member.score =
                aggregate_scores(c->aggregate, member.score, weighted_score(c, input, score));
        members[n_kept++] = member;
    }
    return n_kept;
}

static int filter_first(struct combination *c)
{
    bool counts = c->output == OUTPUT_COUNT;
    uint64_t count = c->inputs[0].count,
             capacity = counts && count > FILTER_BATCH ? FILTER_BATCH : count;
    uint64_t limit = c->limit ? (uint64_t)c->limit : UINT64_MAX;
    if (!(c->members = loom_temp_alloc(c->call, (capacity + 1) * sizeof *c->members)))
        return LOOM_E_NOMEM;
    for (uint64_t first = 0; first < count && c->n_members < limit; first += FILTER_BATCH) {
        struct member *batch = c->members + (counts ? 0 : c->n_members);
        size_t n = count - first < FILTER_BATCH ? count - first : FILTER_BATCH;
        if (read_input(c, &c->inputs[0], first, n, batch)) return LOOM_E_NOMEM;
        for (uint32_t i = 1; n && i < c->n_inputs; i++)
            n = filter_members(c, &c->inputs[i], batch, n);
        c->n_members += n;
    }
    if (c->n_members > limit) c->n_members = limit;
    return 0;
}

struct occurrence {
    struct member member;
    /* Hash of the name in the high 32 bits, and index of the input in the low 32 bits. */
    uint64_t order;
};

static inline int compare_occurrences(const void *left, const void *right)
{
    const struct occurrence *a = left, *b = right;
    int by_name = (a->order ^ b->order) >> 32 ? 0 : slice_compare(a->member.name, b->member.name);
    return by_name ? by_name : (a->order > b->order) - (a->order < b->order);
}

/* unite() computes a union by sorting. A hash table would be open to hash flooding, because the
 * hash must be the same on every node. */
static int unite(struct combination *c)
{
    size_t n = 1;
    for (uint32_t i = 0; i < c->n_inputs; i++) n += c->inputs[i].count;
    struct occurrence *all = loom_temp_alloc(c->call, n * sizeof *all);
    if (!all || !(c->members = loom_temp_alloc(c->call, n * sizeof *c->members)))
        return LOOM_E_NOMEM;
    n = 0;
    for (uint32_t i = 0; i < c->n_inputs; i++) {
        if (read_input(c, &c->inputs[i], 0, c->inputs[i].count, c->members)) return LOOM_E_NOMEM;
        for (size_t j = 0; j < c->inputs[i].count; j++)
            all[n++] =
                (struct occurrence){c->members[j], collection_hash(c->members[j].name) << 32 | i};
    }
    charged_sort(c->call, all, n, sizeof *all, compare_occurrences);
    for (size_t i = 0; i < n;) {
        struct member member = all[i].member;
        while (++i < n && loom_slice_equal(all[i].member.name, member.name))
            member.score = aggregate_scores(c->aggregate, member.score, all[i].member.score);
        c->members[c->n_members++] = member;
    }
    return 0;
}

static void combine(struct loom_call *call, enum operation operation, enum output output)
{
    struct combination c = {.call = call, .operation = operation, .output = output};
    uint32_t count_at = output == OUTPUT_STORE ? 2 : 1;
    if (find_inputs(&c, count_at) || parse_combination(&c, count_at + 1 + c.n_inputs)) return;
    if (operation != DIFFERENCE)
        charged_sort(call, c.inputs, c.n_inputs, sizeof *c.inputs, compare_inputs);
    if (operation == UNION ? unite(&c) : filter_first(&c)) return;
    if (output == OUTPUT_COUNT) {
        loom_reply_int(call, (int64_t)c.n_members);
        return;
    }
    charged_sort(call, c.members, c.n_members, sizeof *c.members, member_compare);
    if (output == OUTPUT_STORE) {
        sorted_set_store(call, 0, c.members, c.n_members, call->name);
        return;
    }
    enum member_form form = member_form_of(call, c.with_scores);
    member_reply_begin(call, c.n_members, form);
    for (size_t i = 0; i < c.n_members; i++) member_reply(call, c.members[i], form);
}

static void run_zunion(struct loom_call *call) { combine(call, UNION, OUTPUT_REPLY); }
static void run_zinter(struct loom_call *call) { combine(call, INTERSECTION, OUTPUT_REPLY); }
static void run_zdiff(struct loom_call *call) { combine(call, DIFFERENCE, OUTPUT_REPLY); }
static void run_zunionstore(struct loom_call *call) { combine(call, UNION, OUTPUT_STORE); }
static void run_zinterstore(struct loom_call *call) { combine(call, INTERSECTION, OUTPUT_STORE); }
static void run_zdiffstore(struct loom_call *call) { combine(call, DIFFERENCE, OUTPUT_STORE); }
static void run_zintercard(struct loom_call *call) { combine(call, INTERSECTION, OUTPUT_COUNT); }

#define READS_COUNTED {LOOM_KEYS_COUNTED(LOOM_KEY_READ, 1)}
#define STORES {LOOM_KEY(LOOM_KEY_OVERWRITE, 1), LOOM_KEYS_COUNTED(LOOM_KEY_READ, 2)}
#define WEIGHTED_KEYS                                                                              \
    "numkeys key [key ...] [WEIGHTS weight [weight ...]] [AGGREGATE SUM|MIN|MAX|COUNT]"
/* clang-format off */
const struct loom_command sorted_set_combine_commands[] = {
    {.name = "zunion", .run = run_zunion, .arity = -3, .keys = READS_COUNTED, .since = "6.2.0",
     .syntax = WEIGHTED_KEYS " [WITHSCORES]",
     .summary = "Returns the members that are in at least one of the given sorted sets."},
    {.name = "zinter", .run = run_zinter, .arity = -3, .keys = READS_COUNTED, .since = "6.2.0",
     .syntax = WEIGHTED_KEYS " [WITHSCORES]",
     .summary = "Returns the members that are in all of the given sorted sets."},
    {.name = "zdiff", .run = run_zdiff, .arity = -3, .keys = READS_COUNTED, .since = "6.2.0",
     .syntax = "numkeys key [key ...] [WITHSCORES]",
     .summary = "Returns the members of the first sorted set that are in none of the others."},
    {.name = "zunionstore", .run = run_zunionstore, .arity = -4, .growth = LOOM_GROWTH_MEASURED,
     .keys = STORES, .since = "2.0.0", .syntax = "destination " WEIGHTED_KEYS,
     .summary = "Computes the union of sorted sets and stores it under the destination key."},
    {.name = "zinterstore", .run = run_zinterstore, .arity = -4, .growth = LOOM_GROWTH_MEASURED,
     .keys = STORES, .since = "2.0.0", .syntax = "destination " WEIGHTED_KEYS,
     .summary = "Computes the intersection of sorted sets and stores it under the destination "
                "key."},
    {.name = "zdiffstore", .run = run_zdiffstore, .arity = -4, .growth = LOOM_GROWTH_MEASURED,
     .keys = STORES, .since = "6.2.0", .syntax = "destination numkeys key [key ...]",
     .summary = "Computes the difference of sorted sets and stores it under the destination key."},
    {.name = "zintercard", .run = run_zintercard, .arity = -3, .keys = READS_COUNTED,
     .since = "7.0.0", .syntax = "numkeys key [key ...] [LIMIT limit]",
     .summary = "Counts the members that are in all of the given sorted sets."},
    {0},
};
/* clang-format on */
