/* This file implements the commands that find the elements of a list by index or by value. */
#include "plugins/command/lists/lists.h"

/* LTRIM copies the kept elements instead of trimming if the list is longer than this and very few
 * are kept. */
#define TRIM_MANY 16384

/* seek_index() positions *ret at a list index. A negative index counts from the end. It returns
 * false if the index is out of range. */
static bool seek_index(struct collection *list, int64_t index, struct cursor *ret)
{
    return collection_seek(list, 0, (uint64_t)index + (index < 0 ? list_length(list) : 0), ret);
}

static bool advance(struct cursor *at, bool backwards)
{
    return backwards ? cursor_previous(at) : cursor_next(at);
}

/* open_range() parses the arguments "key start stop" and opens the list. It returns the number of
 * elements in the range, or a negative LOOM_E_* code. */
static int64_t open_range(struct collection *list, struct loom_call *call, uint64_t *ret_first)
{
    int64_t start, stop;

    if (loom_parse_int(call, call->argv[2], &start) != 0 ||
        loom_parse_int(call, call->argv[3], &stop) != 0 || list_open(list, call, 0) != 0)
        return LOOM_E_INVALID;
    return (int64_t)argument_ranks(start, stop, list_length(list), ret_first);
}

static void run_llen(struct loom_call *call)
{
    struct collection list;

    if (list_open(&list, call, 0) == 0) loom_reply_int(call, (int64_t)list_length(&list));
}

static void run_lindex(struct loom_call *call)
{
    struct collection list;
    struct cursor at;
    int64_t index = 0;

    if (list_open(&list, call, 0) != 0) return;
    if (list_length(&list) > 0 && loom_parse_int(call, call->argv[2], &index) != 0) return;
    if (seek_index(&list, index, &at)) list_reply_element(call, &at);
    else loom_reply_null(call);
}

static void run_lrange(struct loom_call *call)
{
    struct collection list;
    struct cursor at;
    uint64_t first;
    int64_t n = open_range(&list, call, &first);

    if (n < 0) return;
    loom_reply_array(call, (uint64_t)n);
    for (collection_seek(&list, 0, first, &at); n > 0 && !loom_reply_is_full(call);
         n--, cursor_next(&at))
        list_reply_element(call, &at);
}

static void run_lset(struct loom_call *call)
{
    struct collection list;
    struct cursor at;
    int64_t index;

    if (list_open(&list, call, 0) != 0) return;
    if (list_length(&list) == 0) {
        loom_reply_error(call, "ERR no such key");
        return;
    }
    if (loom_parse_int(call, call->argv[2], &index) != 0) return;
    if (!seek_index(&list, index, &at)) loom_reply_error(call, "ERR index out of range");
    else if (cursor_set_value(&at, call->argv[3]) == 0 &&
             collection_commit_as(&list, LOOM_EVENT_LIST, "lset") == 0)
        loom_reply_ok(call);
}

static void run_linsert(struct loom_call *call)
{
    bool after = loom_slice_is(call->argv[2], "after");
    struct collection list;
    struct cursor at;

    if (!after && !loom_slice_is(call->argv[2], "before")) {
        loom_reply_syntax_error(call);
        return;
    }
    if (list_open(&list, call, 0) != 0) return;
    collection_seek(&list, 0, 0, &at);
    while (at.valid && !loom_slice_equal(at.element.value, call->argv[3])) cursor_next(&at);
    if (!at.valid) {
        loom_reply_int(call, list_length(&list) > 0 ? -1 : 0);
        return;
    }
    if (after) cursor_next(&at);
    if (cursor_insert(&at, &(struct element){.value = call->argv[4]}) == 0 &&
        collection_commit_as(&list, LOOM_EVENT_LIST, "linsert") == 0)
        loom_reply_int(call, (int64_t)list_length(&list));
}

/* keep_few() copies the n elements that LTRIM keeps into a new list, which replaces the old list.
 * The core frees the old list incrementally. */
static int keep_few(struct collection *list, uint64_t first, uint64_t n)
{
    struct collection kept;
    struct cursor at;

    collection_new(&kept, list->call, &list_type);
    for (collection_seek(list, 0, first, &at); n > 0; n--, cursor_next(&at))
        if (collection_append(&kept, 0, &at.element) != 0) return LOOM_E_NOMEM;
    return collection_store(&kept, 0, LOOM_KEEP_TTL);
}

static int keep_range(struct collection *list, uint64_t first, uint64_t n)
{
    struct cursor at;

    if (list_length(list) > TRIM_MANY && n < list_length(list) / 256)
        return keep_few(list, first, n);
    collection_seek(list, 0, first + n, &at);
    if (cursor_remove(&at, UINT64_MAX) != 0) return LOOM_E_NOMEM;
    collection_seek(list, 0, 0, &at);
    return cursor_remove(&at, first) != 0 ? LOOM_E_NOMEM : collection_commit(list);
}

static void run_ltrim(struct loom_call *call)
{
    struct collection list;
    uint64_t first;
    int64_t n = open_range(&list, call, &first);

    if (n < 0) return;
    bool exists = list_length(&list) > 0;

    if (keep_range(&list, first, (uint64_t)n) != 0) return;
    if (exists) loom_key_notify(call, 0, LOOM_EVENT_LIST, "ltrim");
    loom_reply_ok(call);
}

static void run_lrem(struct loom_call *call)
{
    struct collection list;
    struct cursor at;
    int64_t count, removed = 0;

    if (loom_parse_range(call, call->argv[2], -INT64_MAX, INT64_MAX, NULL, &count) != 0 ||
        list_open(&list, call, 0) != 0)
        return;
    bool backwards = count < 0;
    int64_t most = count == 0 ? INT64_MAX : backwards ? -count : count;
    for (seek_index(&list, backwards ? -1 : 0, &at); at.valid && removed < most;) {
        bool found = loom_slice_equal(at.element.value, call->argv[3]);

        if (found && cursor_remove(&at, 1) != 0) return;
        removed += found;
        if (!found || backwards) advance(&at, backwards);
    }
    if (collection_commit_as(&list, LOOM_EVENT_LIST, "lrem") == 0) loom_reply_int(call, removed);
}

struct lpos {
    int64_t rank, count, most_compared; /* The RANK, COUNT (-1 if absent) and MAXLEN options. */
};

static int parse_lpos(struct loom_call *call, struct lpos *ret)
{
    int rc = 0;

    *ret = (struct lpos){1, -1, 0};
    for (uint32_t i = 3; i < call->argc && rc == 0; i += 2) {
        struct loom_slice word = i + 1 < call->argc ? call->argv[i] : loom_slice_of("", 0);

        if (loom_slice_is(word, "rank"))
            rc = loom_parse_range(call, call->argv[i + 1], -INT64_MAX, INT64_MAX, NULL, &ret->rank);
        else if (loom_slice_is(word, "count"))
            rc = loom_parse_range(call, call->argv[i + 1], 0, INT64_MAX, "COUNT can't be negative",
                                  &ret->count);
        else if (loom_slice_is(word, "maxlen"))
            rc = loom_parse_range(call, call->argv[i + 1], 0, INT64_MAX, "MAXLEN can't be negative",
                                  &ret->most_compared);
        else rc = loom_reply_syntax_error(call);
        if (rc == 0 && ret->rank == 0)
            rc = loom_reply_error(call,
                                  "ERR RANK can't be zero: use 1 to start from the first match, "
                                  "2 from the second ... or use negative to start from the "
                                  "end of the list");
    }
    return rc;
}

static void run_lpos(struct loom_call *call)
{
    struct collection list;
    struct cursor at;
    struct lpos lpos;

    if (parse_lpos(call, &lpos) != 0 || list_open(&list, call, 0) != 0) return;
    bool backwards = lpos.rank < 0, array = lpos.count >= 0;
    int64_t skip = (backwards ? -lpos.rank : lpos.rank) - 1, found = 0;
    int64_t wanted = !array ? 1 : lpos.count ? lpos.count : INT64_MAX;
    int64_t left = lpos.most_compared ? lpos.most_compared : INT64_MAX;
    size_t deferred = array ? loom_reply_defer_len(call) : 0;
    seek_index(&list, backwards ? -1 : 0, &at);
    for (; at.valid && left > 0 && found < wanted; left--, advance(&at, backwards)) {
        if (!loom_slice_equal(at.element.value, call->argv[2]) || skip-- > 0) continue;
        loom_reply_int(call, (int64_t)at.rank);
        found++;
    }
    if (array) loom_reply_set_len(call, deferred, LOOM_REPLY_ARRAY, (uint64_t)found);
    else if (found == 0) loom_reply_null(call);
}

/* clang-format off */
const struct loom_command list_index_defs[] = {
    {.name = "llen", .run = run_llen, .arity = 2, .flags = LOOM_CMD_FAST, .keys = READS,
     .since = "1.0.0", .syntax = "key",
     .summary = "Counts the elements of a list.", LOOM_PERMS(LOOM_PERM_METADATA)},
    {.name = "lindex", .run = run_lindex, .arity = 3, .keys = READS, .since = "1.0.0",
     .syntax = "key index",
     .summary = "Returns the element at an index of a list."},
    {.name = "lrange", .run = run_lrange, .arity = 4, .keys = READS, .since = "1.0.0",
     .syntax = "key start stop",
     .summary = "Returns the elements of a list between two indexes, inclusive."},
    {.name = "lpos", .run = run_lpos, .arity = -3, .keys = READS, .since = "6.0.6",
     .syntax = "key element [RANK rank] [COUNT num-matches] [MAXLEN len]",
     .summary = "Returns the indexes at which an element occurs in a list."},
    {.name = "lset", .run = run_lset, .arity = 4, .growth = LOOM_GROWTH_BY_ARGS, .keys = UPDATES,
     .since = "1.0.0", .syntax = "key index element",
     .summary = "Replaces the element at an index of a list.", LOOM_PERMS(LOOM_PERM_WRITE)},
    {.name = "linsert", .run = run_linsert, .arity = 5, .growth = LOOM_GROWTH_BY_ARGS,
     .keys = UPDATES, .since = "2.2.0", .syntax = "key BEFORE|AFTER pivot element",
     .summary = "Inserts an element next to the first occurrence of a pivot element in a list.",
     LOOM_PERMS(LOOM_PERM_WRITE)},
    {.name = "ltrim", .run = run_ltrim, .arity = 4, .keys = UPDATES, .since = "1.0.0",
     .syntax = "key start stop",
     .summary = "Keeps only the elements of a list between two indexes, inclusive.",
     LOOM_PERMS(LOOM_PERM_WRITE)},
    {.name = "lrem", .run = run_lrem, .arity = 4, .keys = UPDATES, .since = "1.0.0",
     .syntax = "key count element",
     .summary = "Removes occurrences of an element from a list.", LOOM_PERMS(LOOM_PERM_WRITE)},
    {0},
};
/* clang-format on */
