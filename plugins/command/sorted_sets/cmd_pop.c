/* This file implements the commands that pop the members with the lowest or highest scores, and
 * their blocking variants. */
#include "plugins/command/sorted_sets/sorted_set.h"

/* All clients that block on a sorted set compete for its members, so they share one wait queue. */
#define WAIT_QUEUE 'z'

/* pop_members() sends the reply before it removes the members, because their names point into the
 * set. */
static void pop_members(struct collection *set, uint32_t key, bool highest, uint64_t max_count,
                        enum member_form form)
{
    uint64_t count = sorted_set_count(set), n = max_count < count ? max_count : count;
    uint64_t first = highest ? count - n : 0;
    sorted_set_reply(set, first, n, highest, form);
    if (!loom_reply_is_full(set->call))
        sorted_set_cut(set, key, first, n, highest ? "zpopmax" : "zpopmin");
}

static void pop_from_key(struct loom_call *call, bool highest)
{
    struct collection set;
    int64_t max_count = 1;
    if (call->argc > 3) {
        loom_reply_syntax_error(call);
        return;
    }
    if (call->argc == 3 && loom_parse_range(call, call->argv[2], 0, INT64_MAX,
                                            "value is out of range, must be positive", &max_count))
        return;
    if (sorted_set_open(&set, call, 0)) return;
    pop_members(&set, 0, highest, (uint64_t)max_count,
                call->argc == 3 ? member_form_of(call, true) : MEMBER_SCORED);
}

/* open_first() opens the first key that has members. If it returns false, it has already replied
 * with an error or a null array, and has blocked the client if `wait` allows that. */
static bool open_first(struct loom_call *call, const struct loom_wait *wait, struct collection *set,
                       uint32_t *ret_key)
{
    for (*ret_key = 0; *ret_key < call->n_keys; ++*ret_key) {
        if (sorted_set_open(set, call, *ret_key)) return false;
        if (sorted_set_count(set)) return true;
    }
    if (wait) loom_block(call, wait);
    loom_reply_null_array(call);
    return false;
}

static void pop_one_or_wait(struct loom_call *call, bool highest)
{
    struct loom_wait wait = {.queue_id = WAIT_QUEUE};
    struct collection set;
    struct cursor at;
    uint32_t key;
    if (loom_parse_timeout(call, call->argv[call->argc - 1], LOOM_UNIT_SECONDS, &wait.timeout_ms))
        return;
    if (!open_first(call, &wait, &set, &key)) return;
    uint64_t rank = highest ? sorted_set_count(&set) - 1 : 0;
    collection_seek(&set, SORTED_SET_BY_SCORE, rank, &at);
    loom_reply_array(call, 3);
    loom_reply_bulk(call, call->argv[1 + key].data, call->argv[1 + key].len);
    member_reply(call, member_at(&at), MEMBER_SCORED);
    if (!loom_reply_is_full(call))
        sorted_set_cut(&set, key, rank, 1, highest ? "zpopmax" : "zpopmin");
}

static void pop_many(struct loom_call *call, bool blocks)
{
    struct loom_wait wait = {.queue_id = WAIT_QUEUE};
    struct collection set;
    uint32_t count_at = blocks ? 2 : 1, key;
    int64_t max_count;
    bool highest;
    if (argument_mpop(call, count_at, "min", "max", &highest, &max_count)) return;
    if (blocks && loom_parse_timeout(call, call->argv[1], LOOM_UNIT_SECONDS, &wait.timeout_ms))
        return;
    if (!open_first(call, blocks ? &wait : NULL, &set, &key)) return;
    struct loom_slice name = call->argv[count_at + 1 + key];
    loom_reply_array(call, 2);
    loom_reply_bulk(call, name.data, name.len);
    pop_members(&set, key, highest, (uint64_t)max_count, MEMBER_PAIRED);
}

static void run_zpopmin(struct loom_call *call) { pop_from_key(call, false); }
static void run_zpopmax(struct loom_call *call) { pop_from_key(call, true); }
static void run_bzpopmin(struct loom_call *call) { pop_one_or_wait(call, false); }
static void run_bzpopmax(struct loom_call *call) { pop_one_or_wait(call, true); }
static void run_zmpop(struct loom_call *call) { pop_many(call, false); }
static void run_bzmpop(struct loom_call *call) { pop_many(call, true); }

/* clang-format off */
const struct loom_command sorted_set_pop_commands[] = {
    {.name = "zpopmin", .run = run_zpopmin, .arity = -2, .flags = LOOM_CMD_FAST, .keys = UPDATES,
     .since = "5.0.0", .syntax = "key [count]",
     .summary = "Removes and returns the members of a sorted set that have the lowest scores.",
     .no_undo_argc = 2},
    {.name = "zpopmax", .run = run_zpopmax, .arity = -2, .flags = LOOM_CMD_FAST, .keys = UPDATES,
     .since = "5.0.0", .syntax = "key [count]",
     .summary = "Removes and returns the members of a sorted set that have the highest scores.",
     .no_undo_argc = 2},
    {.name = "bzpopmin", .run = run_bzpopmin, .arity = -3,
     .keys = {LOOM_KEYS(LOOM_KEY_UPDATE, 1, -2)},
     .flags = LOOM_CMD_FAST | LOOM_CMD_BLOCKING | LOOM_CMD_POPS_IN_ORDER,
     .since = "5.0.0", .syntax = "key [key ...] timeout",
     .summary = "Pops the member with the lowest score, blocking while all given sorted sets are "
                "empty.", .no_undo_argc = LOOM_ANY_ARGC},
    {.name = "bzpopmax", .run = run_bzpopmax, .arity = -3,
     .keys = {LOOM_KEYS(LOOM_KEY_UPDATE, 1, -2)},
     .flags = LOOM_CMD_FAST | LOOM_CMD_BLOCKING | LOOM_CMD_POPS_IN_ORDER,
     .since = "5.0.0", .syntax = "key [key ...] timeout",
     .summary = "Pops the member with the highest score, blocking while all given sorted sets are "
                "empty.", .no_undo_argc = LOOM_ANY_ARGC},
    {.name = "zmpop", .run = run_zmpop, .arity = -4,
     .keys = {LOOM_KEYS_COUNTED(LOOM_KEY_UPDATE, 1)}, .since = "7.0.0",
     .syntax = "numkeys key [key ...] MIN|MAX [COUNT count]",
     .summary = "Pops the lowest or highest members from the first non-empty sorted set."},
    {.name = "bzmpop", .run = run_bzmpop, .arity = -5, .flags = LOOM_CMD_BLOCKING,
     .keys = {LOOM_KEYS_COUNTED(LOOM_KEY_UPDATE, 2)}, .since = "7.0.0",
     .syntax = "timeout numkeys key [key ...] MIN|MAX [COUNT count]",
     .summary = "Pops members from the first non-empty sorted set, blocking while all are empty."},
    {0},
};
/* clang-format on */
