/* This file implements the commands that work on individual members of a sorted set: adding,
 * removing, scores, ranks, random members and ZSCAN. */
#include "plugins/command/common/scan.h"
#include "plugins/command/sorted_sets/sorted_set.h"

/* ---- ZADD, ZINCRBY, ZREM -------------------------------------------------------------------- */

static int check_add_options(struct loom_call *call, unsigned options, uint32_t n_words)
{
    unsigned exclusive = options & (PUT_NX | PUT_GT | PUT_LT);
    if (n_words % 2 || !n_words) return loom_reply_syntax_error(call);
    if (options & PUT_NX && options & PUT_XX)
        return loom_reply_error(call, "ERR XX and NX options at the same time are not compatible");
    if (exclusive & (exclusive - 1))
        return loom_reply_error(
            call, "ERR GT, LT, and/or NX options at the same time are not compatible");
    if (options & PUT_INCR && n_words > 2)
        return loom_reply_error(call, "ERR INCR option supports a single increment-element pair");
    return 0;
}

static void add_members(struct loom_call *call, unsigned options)
{
    bool count_changes = false;
    uint32_t first = 2;
    for (; first < call->argc; first++) {
        struct loom_slice word = call->argv[first];
        if (word.len && word.data[0] <= '9') break;
        if (loom_slice_is(word, "nx")) options |= PUT_NX;
        else if (loom_slice_is(word, "xx")) options |= PUT_XX;
        else if (loom_slice_is(word, "gt")) options |= PUT_GT;
        else if (loom_slice_is(word, "lt")) options |= PUT_LT;
        else if (loom_slice_is(word, "incr")) options |= PUT_INCR;
        else if (loom_slice_is(word, "ch")) count_changes = true;
        else break;
    }
    if (check_add_options(call, options, call->argc - first)) return;

    uint32_t n = (call->argc - first) / 2;
    double few[16], *scores = n <= 16 ? few : loom_temp_alloc(call, n * sizeof *scores);
    if (!scores) return;
    for (uint32_t i = 0; i < n; i++)
        if (loom_parse_double(call, call->argv[first + 2 * i], &scores[i])) return;

    struct collection set;
    struct member member = {0};
    int outcome = PUT_REFUSED;
    int64_t counted = 0;
    if (sorted_set_open(&set, call, 0)) return;
    for (uint32_t i = 0; i < n; i++) {
        member = (struct member){call->argv[first + 2 * i + 1], scores[i]};
        if ((outcome = sorted_set_put(&set, &member, options)) < 0) return;
        counted += outcome == PUT_ADDED || (count_changes && outcome == PUT_UPDATED);
    }
    if (collection_commit_as(&set, LOOM_EVENT_SORTED_SET, options & PUT_INCR ? "zincr" : "zadd"))
        return;
    if (!(options & PUT_INCR)) loom_reply_int(call, counted);
    else if (outcome == PUT_REFUSED) loom_reply_null(call);
    else score_reply(call, member.score);
}

static void run_zadd(struct loom_call *call) { add_members(call, 0); }
static void run_zincrby(struct loom_call *call) { add_members(call, PUT_INCR); }

static void run_zrem(struct loom_call *call)
{
    struct collection set;
    int64_t removed = 0;
    if (sorted_set_open(&set, call, 0)) return;
    for (uint32_t arg = 2; arg < call->argc; arg++) {
        int rc = sorted_set_remove(&set, call->argv[arg]);
        if (rc < 0) return;
        removed += rc;
    }
    if (!collection_commit_as(&set, LOOM_EVENT_SORTED_SET, "zrem")) loom_reply_int(call, removed);
}

/* ---- ZCARD, ZSCORE, ZRANK ------------------------------------------------------------------- */

static void run_zcard(struct loom_call *call)
{
    struct collection set;
    if (!sorted_set_open(&set, call, 0)) loom_reply_int(call, (int64_t)sorted_set_count(&set));
}

static void reply_scores(struct loom_call *call, bool as_array)
{
    struct collection set;
    if (sorted_set_open(&set, call, 0)) return;
    if (as_array) loom_reply_array(call, call->argc - 2);
    for (uint32_t arg = 2; arg < call->argc; arg++) {
        double score;
        if (sorted_set_score(&set, call->argv[arg], &score)) score_reply(call, score);
        else loom_reply_null(call);
    }
}

static void run_zscore(struct loom_call *call) { reply_scores(call, false); }
static void run_zmscore(struct loom_call *call) { reply_scores(call, true); }

static void reply_rank(struct loom_call *call, bool reverse)
{
    struct member member = {.name = call->argv[2]};
    struct collection set;
    bool with_score = call->argc == 4;
    uint64_t rank;
    if (call->argc > 4) {
        loom_reply_arity_error(call);
        return;
    }
    if (with_score && !loom_slice_is(call->argv[3], "withscore")) {
        loom_reply_syntax_error(call);
        return;
    }
    if (sorted_set_open(&set, call, 0)) return;
    if (!sorted_set_score(&set, member.name, &member.score) ||
        !sorted_set_rank(&set, member, &rank)) {
        if (with_score) loom_reply_null_array(call);
        else loom_reply_null(call);
        return;
    }
    if (with_score) loom_reply_array(call, 2);
    loom_reply_int(call, (int64_t)(reverse ? sorted_set_count(&set) - 1 - rank : rank));
    if (with_score) score_reply(call, member.score);
}

static void run_zrank(struct loom_call *call) { reply_rank(call, false); }
static void run_zrevrank(struct loom_call *call) { reply_rank(call, true); }

/* ---- ZRANDMEMBER ---------------------------------------------------------------------------- */

static void reply_at_rank(struct collection *set, uint64_t rank, enum member_form form)
{
    struct cursor at;
    collection_seek(set, SORTED_SET_BY_SCORE, rank, &at);
    member_reply(set->call, member_at(&at), form);
}

static void run_zrandmember(struct loom_call *call)
{
    enum member_form form = member_form_of(call, call->argc == 4);
    struct collection set;
    int64_t n = 1;
    if ((call->argc > 2 && argument_random_count(call, "withscores", &n)) ||
        sorted_set_open(&set, call, 0))
        return;
    uint64_t count = sorted_set_count(&set);
    if (call->argc == 2) {
        if (count) reply_at_rank(&set, loom_random(call) % count, form);
        else loom_reply_null(call);
        return;
    }
    const uint64_t *ranks = NULL;
    if ((n = collection_random_ranks(call, n, count, &ranks)) < 0) return;
    member_reply_begin(call, (uint64_t)n, form);
    for (int64_t i = 0; i < n && !loom_reply_is_full(call); i++)
        reply_at_rank(&set, ranks ? ranks[i] : loom_random(call) % count, form);
}

/* ---- ZSCAN ---------------------------------------------------------------------------------- */

static void reply_scanned_score(struct loom_call *call, const struct element *element, bool packed)
{
    char text[SCORE_TEXT_BYTES];
    struct loom_slice score = score_to_text(
        text, sorted_set_score_at(element, packed ? SORTED_SET_BY_SCORE : SORTED_SET_BY_NAME));
    /* ZSCAN returns a score as a bulk string, even in RESP3. */
    loom_reply_bulk(call, score.data, score.len);
}

static void run_zscan(struct loom_call *call)
{
    static const struct scan_shape shape = {.type = &sorted_sets_type,
                                            .packed_sequence = SORTED_SET_BY_SCORE,
                                            .tree_sequence = SORTED_SET_BY_NAME,
                                            .without_values = "noscores",
                                            .reply_value = reply_scanned_score,
                                            .tree_name = sorted_set_name_at};
    scan_run(call, &shape);
}

/* clang-format off */
const struct loom_command sorted_set_member_commands[] = {
    {.name = "zadd", .run = run_zadd, .arity = -4, .flags = LOOM_CMD_FAST,
     .growth = LOOM_GROWTH_BY_ARGS, .keys = UPDATES, .since = "1.2.0",
     .syntax = "key [NX|XX] [GT|LT] [CH] [INCR] score member [score member ...]",
     .summary = "Adds members to a sorted set, or changes their scores.",
     LOOM_PERMS(LOOM_PERM_WRITE), .no_undo_argc = 5},
    {.name = "zincrby", .run = run_zincrby, .arity = 4, .flags = LOOM_CMD_FAST,
     .growth = LOOM_GROWTH_BY_ARGS, .keys = UPDATES, .since = "1.2.0",
     .syntax = "key increment member",
     .summary = "Adds a number to the score of a member of a sorted set.", .no_undo_argc = 4},
    {.name = "zrem", .run = run_zrem, .arity = -3, .flags = LOOM_CMD_FAST, .keys = UPDATES,
     .since = "1.2.0", .syntax = "key member [member ...]",
     .summary = "Removes members from a sorted set.", LOOM_PERMS(LOOM_PERM_WRITE),
     .no_undo_argc = 3},
    {.name = "zcard", .run = run_zcard, .arity = 2, .flags = LOOM_CMD_FAST, .keys = READS,
     .since = "1.2.0", .syntax = "key",
     .summary = "Counts the members of a sorted set.", LOOM_PERMS(LOOM_PERM_METADATA)},
    {.name = "zscore", .run = run_zscore, .arity = 3, .flags = LOOM_CMD_FAST, .keys = READS,
     .since = "1.2.0", .syntax = "key member",
     .summary = "Returns the score that a sorted set holds for one member."},
    {.name = "zmscore", .run = run_zmscore, .arity = -3, .flags = LOOM_CMD_FAST, .keys = READS,
     .since = "6.2.0", .syntax = "key member [member ...]",
     .summary = "Returns the scores that a sorted set holds for the given members."},
    {.name = "zrank", .run = run_zrank, .arity = -3, .flags = LOOM_CMD_FAST, .keys = READS,
     .since = "2.0.0", .syntax = "key member [WITHSCORE]",
     .summary = "Returns the rank of a member of a sorted set, counted from the lowest score."},
    {.name = "zrevrank", .run = run_zrevrank, .arity = -3, .flags = LOOM_CMD_FAST, .keys = READS,
     .since = "2.0.0", .syntax = "key member [WITHSCORE]",
     .summary = "Returns the rank of a member of a sorted set, counted from the highest score."},
    {.name = "zrandmember", .run = run_zrandmember, .arity = -2, .keys = READS, .since = "6.2.0",
     .syntax = "key [count [WITHSCORES]]",
     .summary = "Returns randomly chosen members of a sorted set."},
    {.name = "zscan", .run = run_zscan, .arity = -3, .keys = READS, .since = "2.8.0",
     .syntax = "key cursor [MATCH pattern] [COUNT count] [NOSCORES]",
     .summary = "Returns the next batch of members of a sorted set, and a cursor to continue "
                "from."},
    {0},
};
/* clang-format on */
