/* This file implements the commands that add, remove, test and pick the members of a set. */
#include "plugins/command/common/scan.h"
#include "plugins/command/sets/sets.h"

static void run_sadd(struct loom_call *call)
{
    struct collection set;
    int64_t added = 0;

    if (set_open(&set, call, 0) != 0) return;
    for (uint32_t i = 2; i < call->argc; i++) {
        int rc = set_add(&set, call->argv[i]);

        if (rc < 0) return;
        added += rc;
    }
    if (collection_commit_as(&set, LOOM_EVENT_SET, "sadd") == 0) loom_reply_int(call, added);
}

static void run_srem(struct loom_call *call)
{
    struct collection set;
    struct cursor at;
    int64_t removed = 0;

    if (set_open(&set, call, 0) != 0) return;
    for (uint32_t i = 2; i < call->argc; i++) {
        if (!set_find(&set, call->argv[i], &at)) continue;
        if (cursor_remove(&at, 1) != 0) return;
        removed++;
    }
    if (collection_commit_as(&set, LOOM_EVENT_SET, "srem") == 0) loom_reply_int(call, removed);
}

static void run_smove(struct loom_call *call)
{
    struct loom_slice member = call->argv[3];
    struct collection source, destination;
    struct cursor at;

    /* Without a source set, the destination's type is not checked. */
    if (!loom_key_has_type(call, 0, &set_type)) {
        if (set_open(&source, call, 0) == 0) loom_reply_int(call, 0);
        return;
    }
    if (set_open(&source, call, 0) != 0 || set_open(&destination, call, 1) != 0) return;
    bool found = set_find(&source, member, &at);
    loom_reply_int(call, found);
    if (!found || loom_slice_equal(call->argv[1], call->argv[2])) return;
    int added = set_add(&destination, member);
    if (added < 0 || collection_commit(&destination) != 0) return;
    if (cursor_remove(&at, 1) != 0 || collection_commit_as(&source, LOOM_EVENT_SET, "srem") != 0)
        return;
    if (added) loom_key_notify(call, 1, LOOM_EVENT_SET, "sadd");
}

static void run_scard(struct loom_call *call)
{
    struct collection set;

    if (set_open(&set, call, 0) == 0) loom_reply_int(call, (int64_t)set_size(&set));
}

static void run_sismember(struct loom_call *call)
{
    struct collection set;
    struct cursor at;

    if (set_open(&set, call, 0) == 0) loom_reply_int(call, set_find(&set, call->argv[2], &at));
}

static void run_smismember(struct loom_call *call)
{
    struct collection set;
    struct cursor at;

    if (set_open(&set, call, 0) != 0) return;
    loom_reply_array(call, call->argc - 2);
    for (uint32_t i = 2; i < call->argc; i++)
        loom_reply_int(call, set_find(&set, call->argv[i], &at));
}

static void run_smembers(struct loom_call *call)
{
    struct collection set;

    if (set_open(&set, call, 0) == 0) set_reply(&set, true);
}

static void run_sscan(struct loom_call *call)
{
    static const struct scan_shape shape = {.type = &set_type, .number_sequence = SET_NUMBERS};

    scan_run(call, &shape);
}

/* ---- random members ------------------------------------------------------------------------- */

static void reply_rank(struct collection *set, uint64_t rank, struct member *ret)
{
    member_seek(set, rank, ret);
    loom_reply_bulk(set->call, ret->text.data, ret->text.len);
}

/* reply_any() replies with one random member. If the set is empty, it replies with null and returns
 * false. */
static bool reply_any(struct collection *set, struct member *ret)
{
    uint64_t size = set_size(set);

    if (size == 0) loom_reply_null(set->call);
    else reply_rank(set, loom_random(set->call) % size, ret);
    return size > 0;
}

/* open_counted() parses the arguments "key [count]" and opens the set. `error` is the reply text
 * for a count below `least`, as in loom_parse_range(). */
static int open_counted(struct collection *set, struct loom_call *call, int64_t least,
                        const char *error, int64_t *ret_count)
{
    *ret_count = 0;
    if (call->argc > 3) loom_reply_syntax_error(call);
    else if (call->argc == 2 ||
             loom_parse_range(call, call->argv[2], least, INT64_MAX, error, ret_count) == 0)
        return set_open(set, call, 0);
    return LOOM_E_INVALID;
}

/* With a negative count, SRANDMEMBER may return a member more than once. */
static void run_srandmember(struct loom_call *call)
{
    const uint64_t *ranks = NULL;
    struct collection set;
    struct member member;
    int64_t count;

    if (open_counted(&set, call, -INT64_MAX, NULL, &count) != 0) return;
    if (call->argc == 2) {
        reply_any(&set, &member);
        return;
    }
    uint64_t size = set_size(&set);
    int64_t n = collection_random_ranks(call, count, size, &ranks);
    if (n < 0) return;
    loom_reply_array(call, (uint64_t)n);
    for (int64_t i = 0; i < n && !loom_reply_is_full(call); i++)
        reply_rank(&set, ranks ? ranks[i] : loom_random(call) % size, &member);
}

/* pop_some() removes and returns n random members. */
static void pop_some(struct collection *set, uint64_t n)
{
    const uint64_t *ranks = collection_sample(set->call, n, set_size(set));
    struct member member;

    if (ranks == NULL) return;
    loom_reply_set(set->call, n);
    for (uint64_t i = 0; i < n; i++) reply_rank(set, ranks[i], &member);
    while (n-- > 0)
        if (member_seek(set, ranks[n], &member) && cursor_remove(&member.at, 1) != 0) return;
    collection_commit_as(set, LOOM_EVENT_SET, "spop");
}

static void run_spop(struct loom_call *call)
{
    struct collection set;
    struct member member;
    int64_t count;

    if (open_counted(&set, call, 0, "value is out of range, must be positive", &count) != 0) return;
    if (call->argc == 2) {
        if (reply_any(&set, &member) && !loom_reply_is_full(call) &&
            cursor_remove(&member.at, 1) == 0)
            collection_commit_as(&set, LOOM_EVENT_SET, "spop");
    } else if (count == 0) {
        loom_reply_set(call, 0);
    } else if ((uint64_t)count < set_size(&set)) {
        pop_some(&set, (uint64_t)count);
    } else {
        set_reply(&set, false);
        if (loom_key_delete(call, 0)) loom_key_notify(call, 0, LOOM_EVENT_SET, "spop");
    }
}

/* clang-format off */
const struct loom_command set_member_defs[] = {
    {.name = "sadd", .run = run_sadd, .arity = -3, .flags = LOOM_CMD_FAST,
     .growth = LOOM_GROWTH_BY_ARGS, .keys = UPDATES, .since = "1.0.0",
     .syntax = "key member [member ...]",
     .summary = "Adds members to a set, and returns the number of members that are new.",
     LOOM_PERMS(LOOM_PERM_WRITE), .no_undo_argc = 3},
    {.name = "srem", .run = run_srem, .arity = -3, .flags = LOOM_CMD_FAST, .keys = UPDATES,
     .since = "1.0.0", .syntax = "key member [member ...]",
     .summary = "Removes members from a set.", LOOM_PERMS(LOOM_PERM_WRITE), .no_undo_argc = 3},
    {.name = "smove", .run = run_smove, .arity = 4, .flags = LOOM_CMD_FAST,
     .growth = LOOM_GROWTH_BY_ARGS,
     .keys = {LOOM_KEY(LOOM_KEY_UPDATE, 1), LOOM_KEY(LOOM_KEY_UPDATE, 2)}, .since = "1.0.0",
     .syntax = "source destination member",
     .summary = "Removes a member from the source set and adds it to the destination set.",
     LOOM_PERMS_BY_KEY(LOOM_PERM_READ_WRITE, LOOM_PERM_WRITE)},
    {.name = "spop", .run = run_spop, .arity = -2, .flags = LOOM_CMD_FAST, .keys = UPDATES,
     .since = "1.0.0", .syntax = "key [count]",
     .summary = "Removes and returns randomly chosen members of a set.", .no_undo_argc = 2},
    {.name = "scard", .run = run_scard, .arity = 2, .flags = LOOM_CMD_FAST, .keys = READS,
     .since = "1.0.0", .syntax = "key",
     .summary = "Counts the members of a set.", LOOM_PERMS(LOOM_PERM_METADATA)},
    {.name = "sismember", .run = run_sismember, .arity = 3, .flags = LOOM_CMD_FAST, .keys = READS,
     .since = "1.0.0", .syntax = "key member",
     .summary = "Tests whether a set contains a member.", LOOM_PERMS(LOOM_PERM_METADATA)},
    {.name = "smismember", .run = run_smismember, .arity = -3, .flags = LOOM_CMD_FAST,
     .keys = READS, .since = "6.2.0", .syntax = "key member [member ...]",
     .summary = "Tests, for each given member, whether a set contains it."},
    {.name = "smembers", .run = run_smembers, .arity = 2, .keys = READS, .since = "1.0.0",
     .syntax = "key",
     .summary = "Returns every member of a set."},
    {.name = "srandmember", .run = run_srandmember, .arity = -2, .keys = READS, .since = "1.0.0",
     .syntax = "key [count]",
     .summary = "Returns randomly chosen members of a set without removing them."},
    {.name = "sscan", .run = run_sscan, .arity = -3, .keys = READS, .since = "2.8.0",
     .syntax = "key cursor [MATCH pattern] [COUNT count]",
     .summary = "Returns the next batch of members of a set, and a cursor to continue from."},
    {0},
};
/* clang-format on */
