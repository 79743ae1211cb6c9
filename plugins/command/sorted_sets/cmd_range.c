/* This file implements the commands that work on a range of members. A range of scores or names is
 * first converted to a range of ranks, so counting and LIMIT take O(log n) time. */
#include "plugins/command/sorted_sets/sorted_set.h"

#include <math.h>
#include <stdlib.h>
#include <string.h>

enum range_kind { RANGE_UNSPECIFIED, RANGE_RANKS, RANGE_SCORES, RANGE_NAMES };
enum direction { DIRECTION_UNSPECIFIED, DIRECTION_UP, DIRECTION_DOWN };

struct bound {
    int64_t rank;
    double score;
    struct loom_slice name;
    int infinite; /* For a BYLEX bound: -1 for "-", 1 for "+", and otherwise 0. */
    bool excluded;
};

struct range {
    enum range_kind kind;
    enum direction direction;
    struct bound min, max;
    int64_t offset, limit; /* The LIMIT option. A negative limit means no limit. */
    bool with_scores;
};

/* parse_score_bound() is more lenient than the parser for scores: an empty string is 0, and a
 * number that overflows is infinite. */
static bool parse_score_bound(struct loom_slice text, struct bound *ret)
{
    char copy[128], *end;
    ret->excluded = text.len && text.data[0] == '(';
    if (ret->excluded) text = loom_slice_of(text.data + 1, text.len - 1);
    if (loom_slice_to_double(text, &ret->score)) return true;
    if (text.len >= sizeof copy || (text.len && text.data[0] == ' ')) return false;
    if (text.len) memcpy(copy, text.data, text.len);
    copy[text.len] = 0;
    ret->score = strtod(copy, &end);
    return !*end && !isnan(ret->score);
}

static bool parse_name_bound(struct loom_slice text, struct bound *ret)
{
    if (!text.len) return false;
    ret->name = loom_slice_of(text.data + 1, text.len - 1);
    ret->excluded = text.data[0] == '(';
    ret->infinite = text.len > 1 ? 0 : (text.data[0] == '+') - (text.data[0] == '-');
    return ret->infinite || ret->excluded || text.data[0] == '[';
}

static int parse_bounds(struct loom_call *call, uint32_t arg, struct range *range)
{
    bool down = range->direction == DIRECTION_DOWN;
    struct loom_slice min = call->argv[arg + down], max = call->argv[arg + !down];
    if (range->kind == RANGE_SCORES) {
        if (parse_score_bound(min, &range->min) && parse_score_bound(max, &range->max)) return 0;
        return loom_reply_error(call, "ERR min or max is not a float");
    }
    if (range->kind == RANGE_NAMES) {
        if (parse_name_bound(min, &range->min) && parse_name_bound(max, &range->max)) return 0;
        return loom_reply_error(call, "ERR min or max not valid string range item");
    }
    if (loom_parse_int(call, call->argv[arg], &range->min.rank)) return LOOM_E_INVALID;
    return loom_parse_int(call, call->argv[arg + 1], &range->max.rank);
}

/* parse_range() parses the two bounds that start at argument arg, and the options after them. */
static int parse_range(struct loom_call *call, uint32_t arg, bool stores, struct range *range)
{
    range->limit = -1;
    for (uint32_t i = arg + 2; i < call->argc; i++) {
        struct loom_slice word = call->argv[i];
        if (!stores && loom_slice_is(word, "withscores")) {
            range->with_scores = true;
        } else if (loom_slice_is(word, "limit") && i + 2 < call->argc) {
            if (loom_parse_int(call, call->argv[i + 1], &range->offset) ||
                loom_parse_int(call, call->argv[i + 2], &range->limit))
                return LOOM_E_INVALID;
            i += 2;
        } else if (!range->direction && loom_slice_is(word, "rev")) {
            range->direction = DIRECTION_DOWN;
        } else if (!range->kind && loom_slice_is(word, "byscore")) {
            range->kind = RANGE_SCORES;
        } else if (!range->kind && loom_slice_is(word, "bylex")) {
            range->kind = RANGE_NAMES;
        } else {
            return loom_reply_syntax_error(call);
        }
    }
    if (!range->kind) range->kind = RANGE_RANKS;
    if (range->limit != -1 && range->kind == RANGE_RANKS)
        return loom_reply_error(call, "ERR syntax error, LIMIT is only supported in combination "
                                      "with either BYSCORE or BYLEX");
    if (range->with_scores && range->kind == RANGE_NAMES)
        return loom_reply_error(
            call, "ERR syntax error, WITHSCORES not supported in combination with BYLEX");
    return parse_bounds(call, arg, range);
}

static uint64_t count_below(struct collection *set, enum range_kind kind, const struct bound *bound,
                            bool or_equal)
{
    if (kind == RANGE_SCORES) return sorted_set_below(set, bound->score, or_equal);
    if (bound->infinite) return bound->infinite < 0 ? 0 : sorted_set_count(set);
    return sorted_set_below_name(set, bound->name, or_equal);
}

/* resolve_range() returns the number of members in the range, and stores their lowest rank in
 * *ret_first. */
static uint64_t resolve_range(struct collection *set, const struct range *range,
                              uint64_t *ret_first)
{
    bool down = range->direction == DIRECTION_DOWN;
    *ret_first = 0;
    if (range->kind == RANGE_RANKS) {
        uint64_t count = sorted_set_count(set);
        uint64_t n = argument_ranks(range->min.rank, range->max.rank, count, ret_first);
        if (down) *ret_first = count - *ret_first - n;
        return n;
    }
    uint64_t first = count_below(set, range->kind, &range->min, range->min.excluded);
    uint64_t end = count_below(set, range->kind, &range->max, !range->max.excluded);
    /* A negative offset becomes huge and selects nothing. */
    uint64_t offset = (uint64_t)range->offset;
    if (end <= first || offset >= end - first) return 0;
    uint64_t n = end - first - offset;
    if (n > (uint64_t)range->limit) n = (uint64_t)range->limit;
    *ret_first = down ? end - offset - n : first + offset;
    return n;
}

static void reply_range(struct loom_call *call, enum range_kind kind, enum direction direction)
{
    struct range range = {.kind = kind, .direction = direction};
    struct collection set;
    uint64_t first;
    if (parse_range(call, 2, false, &range) || sorted_set_open(&set, call, 0)) return;
    uint64_t n = resolve_range(&set, &range, &first);
    sorted_set_reply(&set, first, n, range.direction == DIRECTION_DOWN,
                     member_form_of(call, range.with_scores));
}

static void run_zrangestore(struct loom_call *call)
{
    struct range range = {0};
    struct collection set;
    struct cursor at;
    uint64_t first;
    if (parse_range(call, 3, true, &range) || sorted_set_open(&set, call, 1)) return;
    uint64_t n = resolve_range(&set, &range, &first);
    struct member *members = loom_temp_alloc(call, (n + 1) * sizeof *members);
    if (!members) return;
    collection_seek(&set, SORTED_SET_BY_SCORE, first, &at);
    for (uint64_t i = 0; i < n; i++, cursor_next(&at)) members[i] = member_at(&at);
    sorted_set_store(call, 0, members, n, call->name);
}

static void count_range(struct loom_call *call, enum range_kind kind, bool removes)
{
    struct range range = {.kind = kind, .limit = -1};
    struct collection set;
    uint64_t first;
    if (parse_bounds(call, 2, &range) || sorted_set_open(&set, call, 0)) return;
    uint64_t n = resolve_range(&set, &range, &first);
    if (!removes || !sorted_set_cut(&set, 0, first, n, call->name))
        loom_reply_int(call, (int64_t)n);
}

/* clang-format off */
static void run_zrange(struct loom_call *c)
{
    reply_range(c, RANGE_UNSPECIFIED, DIRECTION_UNSPECIFIED);
}
static void run_zrevrange(struct loom_call *c) { reply_range(c, RANGE_RANKS, DIRECTION_DOWN); }
static void run_byscore(struct loom_call *c) { reply_range(c, RANGE_SCORES, DIRECTION_UP); }
static void run_revbyscore(struct loom_call *c) { reply_range(c, RANGE_SCORES, DIRECTION_DOWN); }
static void run_bylex(struct loom_call *c) { reply_range(c, RANGE_NAMES, DIRECTION_UP); }
static void run_revbylex(struct loom_call *c) { reply_range(c, RANGE_NAMES, DIRECTION_DOWN); }
static void run_zcount(struct loom_call *c) { count_range(c, RANGE_SCORES, false); }
static void run_zlexcount(struct loom_call *c) { count_range(c, RANGE_NAMES, false); }
static void run_rembyrank(struct loom_call *c) { count_range(c, RANGE_RANKS, true); }
static void run_rembyscore(struct loom_call *c) { count_range(c, RANGE_SCORES, true); }
static void run_rembylex(struct loom_call *c) { count_range(c, RANGE_NAMES, true); }

const struct loom_command sorted_set_range_commands[] = {
    {.name = "zrange", .run = run_zrange, .arity = -4, .keys = READS, .since = "1.2.0",
     .syntax = "key start stop [BYSCORE|BYLEX] [REV] [LIMIT offset count] [WITHSCORES]",
     .summary = "Returns the members of a sorted set in a range of ranks, scores or names."},
    {.name = "zrangestore", .run = run_zrangestore, .arity = -5, .growth = LOOM_GROWTH_MEASURED,
     .keys = {LOOM_KEY(LOOM_KEY_OVERWRITE, 1), LOOM_KEY(LOOM_KEY_READ, 2)}, .since = "6.2.0",
     .syntax = "destination source start stop [BYSCORE|BYLEX] [REV] [LIMIT offset count]",
     .summary = "Copies a range of members of a sorted set to the destination key."},
    {.name = "zrevrange", .run = run_zrevrange, .arity = -4, .keys = READS, .since = "1.2.0",
     .syntax = "key start stop [WITHSCORES]",
     .summary = "Returns the members in a range of ranks, starting with the highest score."},
    {.name = "zrangebyscore", .run = run_byscore, .arity = -4, .keys = READS, .since = "1.0.5",
     .syntax = "key min max [WITHSCORES] [LIMIT offset count]",
     .summary = "Returns the members in a range of scores, starting with the lowest score."},
    {.name = "zrevrangebyscore", .run = run_revbyscore, .arity = -4, .keys = READS,
     .since = "2.2.0", .syntax = "key max min [WITHSCORES] [LIMIT offset count]",
     .summary = "Returns the members in a range of scores, starting with the highest score."},
    {.name = "zrangebylex", .run = run_bylex, .arity = -4, .keys = READS, .since = "2.8.9",
     .syntax = "key min max [LIMIT offset count]",
     .summary = "Returns the members in a lexicographic range, in ascending order."},
    {.name = "zrevrangebylex", .run = run_revbylex, .arity = -4, .keys = READS, .since = "2.8.9",
     .syntax = "key max min [LIMIT offset count]",
     .summary = "Returns the members in a lexicographic range, in descending order."},
    {.name = "zcount", .run = run_zcount, .arity = 4, .flags = LOOM_CMD_FAST, .keys = READS,
     .since = "2.0.0", .syntax = "key min max",
     .summary = "Counts the members of a sorted set in a range of scores."},
    {.name = "zlexcount", .run = run_zlexcount, .arity = 4, .flags = LOOM_CMD_FAST, .keys = READS,
     .since = "2.8.9", .syntax = "key min max",
     .summary = "Counts the members of a sorted set in a lexicographic range."},
    {.name = "zremrangebyrank", .run = run_rembyrank, .arity = 4, .keys = UPDATES, .since = "2.0.0",
     .syntax = "key start stop",
     .summary = "Removes the members in a range of ranks from a sorted set.",
     LOOM_PERMS(LOOM_PERM_WRITE)},
    {.name = "zremrangebyscore", .run = run_rembyscore, .arity = 4, .keys = UPDATES,
     .since = "1.2.0", .syntax = "key min max",
     .summary = "Removes the members in a range of scores from a sorted set.",
     LOOM_PERMS(LOOM_PERM_WRITE)},
    {.name = "zremrangebylex", .run = run_rembylex, .arity = 4, .keys = UPDATES, .since = "2.8.9",
     .syntax = "key min max",
     .summary = "Removes the members in a lexicographic range from a sorted set.",
     LOOM_PERMS(LOOM_PERM_WRITE)},
    {0},
};
/* clang-format on */
