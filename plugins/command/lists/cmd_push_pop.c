/* This file implements the commands that work on the ends of lists: push, pop and move, and their
 * blocking variants. */
#include "plugins/command/lists/lists.h"

/* All clients that block on a list compete for its elements, so they share one wait queue. */
#define WAIT_QUEUE 1

enum end { LEFT, RIGHT };

static const char *const pushed[] = {"lpush", "rpush"}, *const popped[] = {"lpop", "rpop"};

static int parse_end(struct loom_call *call, uint32_t arg, enum end *ret)
{
    *ret = loom_slice_is(call->argv[arg], "left") ? LEFT : RIGHT;
    return *ret == LEFT || loom_slice_is(call->argv[arg], "right") ? 0
                                                                   : loom_reply_syntax_error(call);
}

/* seek_end() positions *ret at the leftmost of the n elements at the given end. With n = 0, that is
 * the position where a pushed element is inserted. */
static void seek_end(struct collection *list, enum end end, uint64_t n, struct cursor *ret)
{
    collection_seek(list, 0, end == LEFT ? 0 : list_length(list) - n, ret);
}

static int remove_end(struct collection *list, enum end end, uint64_t n)
{
    struct cursor at;

    seek_end(list, end, n, &at);
    int rc = cursor_remove(&at, n);
    return rc != 0 ? rc : collection_commit_as(list, LOOM_EVENT_LIST, popped[end]);
}

/* ---- push ----------------------------------------------------------------------------------- */

static void push(struct loom_call *call, enum end end, bool create)
{
    struct collection list;
    struct cursor at;

    if (list_open(&list, call, 0) != 0) return;
    uint64_t length = list_length(&list);
    if (length == 0 && !create) {
        loom_reply_int(call, 0);
        return;
    }
    seek_end(&list, end, 0, &at);
    for (uint32_t i = 2; i < call->argc; i++) {
        if (end == RIGHT && i > 2) cursor_next(&at);
        if (cursor_insert(&at, &(struct element){.value = call->argv[i]}) != 0) return;
    }
    if (collection_commit_as(&list, LOOM_EVENT_LIST, pushed[end]) == 0)
        loom_reply_int(call, (int64_t)length + call->argc - 2);
}

static void run_lpush(struct loom_call *call) { push(call, LEFT, true); }
static void run_rpush(struct loom_call *call) { push(call, RIGHT, true); }
static void run_lpushx(struct loom_call *call) { push(call, LEFT, false); }
static void run_rpushx(struct loom_call *call) { push(call, RIGHT, false); }

/* ---- pop ------------------------------------------------------------------------------------ */

static void pop_one(struct collection *list, enum end end)
{
    struct cursor at;

    seek_end(list, end, 1, &at);
    list_reply_element(list->call, &at);
    if (!loom_reply_is_full(list->call) && cursor_remove(&at, 1) == 0)
        collection_commit_as(list, LOOM_EVENT_LIST, popped[end]);
}

static void pop_array(struct collection *list, enum end end, uint64_t n)
{
    struct cursor at;

    if (n > list_length(list)) n = list_length(list);
    loom_reply_array(list->call, n);
    seek_end(list, end, 1, &at);
    for (uint64_t i = 0; i < n; i++) {
        list_reply_element(list->call, &at);
        if (end == LEFT) cursor_next(&at);
        else cursor_previous(&at);
    }
    if (!loom_reply_is_full(list->call)) remove_end(list, end, n);
}

static void pop(struct loom_call *call, enum end end)
{
    struct collection list;
    bool counted = call->argc == 3;
    int64_t count = 1;

    if (call->argc > 3) {
        loom_reply_arity_error(call);
        return;
    }
    if (counted && loom_parse_range(call, call->argv[2], 0, INT64_MAX,
                                    "value is out of range, must be positive", &count) != 0)
        return;
    if (list_open(&list, call, 0) != 0) return;
    if (list_length(&list) == 0 && counted) loom_reply_null_array(call);
    else if (list_length(&list) == 0) loom_reply_null(call);
    else if (counted) pop_array(&list, end, (uint64_t)count);
    else pop_one(&list, end);
}

static void run_lpop(struct loom_call *call) { pop(call, LEFT); }
static void run_rpop(struct loom_call *call) { pop(call, RIGHT); }

/* pop_first() pops from the first key that holds a list. The key names start at argument first_key.
 * A count of 0 pops one element and replies with it directly instead of in an array. If no list
 * exists, the client blocks according to `wait`, unless that is NULL. */
static void pop_first(struct loom_call *call, uint32_t first_key, enum end end, uint64_t count,
                      const struct loom_wait *wait)
{
    struct collection list;

    for (uint32_t key = 0; key < call->n_keys; key++) {
        struct loom_slice name = call->argv[first_key + key];

        if (list_open(&list, call, key) != 0) return;
        if (list_length(&list) == 0) continue;
        loom_reply_array(call, 2);
        loom_reply_bulk(call, name.data, name.len);
        if (count == 0) pop_one(&list, end);
        else pop_array(&list, end, count);
        return;
    }
    if (wait != NULL) loom_block(call, wait);
    loom_reply_null_array(call);
}

static void pop_or_wait(struct loom_call *call, enum end end)
{
    struct loom_wait wait = {.queue_id = WAIT_QUEUE};

    if (loom_parse_timeout(call, call->argv[call->argc - 1], LOOM_UNIT_SECONDS, &wait.timeout_ms) ==
        0)
        pop_first(call, 1, end, 0, &wait);
}

static void run_blpop(struct loom_call *call) { pop_or_wait(call, LEFT); }
static void run_brpop(struct loom_call *call) { pop_or_wait(call, RIGHT); }

static void pop_many(struct loom_call *call, bool blocks)
{
    struct loom_wait wait = {.queue_id = WAIT_QUEUE};
    uint32_t count_at = blocks ? 2 : 1;
    int64_t count;
    bool right;

    if (argument_mpop(call, count_at, "left", "right", &right, &count) != 0) return;
    if (blocks && loom_parse_timeout(call, call->argv[1], LOOM_UNIT_SECONDS, &wait.timeout_ms) != 0)
        return;
    pop_first(call, count_at + 1, right ? RIGHT : LEFT, (uint64_t)count, blocks ? &wait : NULL);
}

static void run_lmpop(struct loom_call *call) { pop_many(call, false); }
static void run_blmpop(struct loom_call *call) { pop_many(call, true); }

/* ---- move ----------------------------------------------------------------------------------- */

static void rotate(struct collection *list, struct cursor *at, enum end from, enum end to)
{
    size_t bytes = at->element.value.len;
    char *copy = loom_temp_alloc(list->call, bytes + 1);

    if (copy == NULL) return;
    struct element element = {.value = {memcpy(copy, at->element.value.data, bytes), bytes}};
    seek_end(list, to, 0, at);
    if (cursor_insert(at, &element) != 0) return;
    loom_key_notify(list->call, 1, LOOM_EVENT_LIST, pushed[to]);
    remove_end(list, from, 1);
}

static void move(struct loom_call *call, enum end from, enum end to, const struct loom_wait *wait)
{
    struct collection source, destination;
    struct cursor at, insert_at;

    if (list_open(&source, call, 0) != 0) return;
    if (list_length(&source) == 0) {
        if (wait != NULL && loom_block(call, wait)) loom_reply_null_array(call);
        else loom_reply_null(call);
        return;
    }
    seek_end(&source, from, 1, &at);
    list_reply_element(call, &at);
    if (loom_slice_equal(call->argv[1], call->argv[2])) {
        rotate(&source, &at, from, to);
        return;
    }
    if (list_open(&destination, call, 1) != 0) return;
    seek_end(&destination, to, 0, &insert_at);
    if (cursor_insert(&insert_at, &at.element) != 0 ||
        collection_commit_as(&destination, LOOM_EVENT_LIST, pushed[to]) != 0)
        return;
    if (cursor_remove(&at, 1) == 0) collection_commit_as(&source, LOOM_EVENT_LIST, popped[from]);
}

static void move_or_wait(struct loom_call *call, enum end from, enum end to)
{
    struct loom_wait wait = {.queue_id = WAIT_QUEUE, .n_keys = 1};

    if (loom_parse_timeout(call, call->argv[call->argc - 1], LOOM_UNIT_SECONDS, &wait.timeout_ms) ==
        0)
        move(call, from, to, &wait);
}

static void run_rpoplpush(struct loom_call *call) { move(call, RIGHT, LEFT, NULL); }
static void run_brpoplpush(struct loom_call *call) { move_or_wait(call, RIGHT, LEFT); }

static void run_lmove(struct loom_call *call)
{
    enum end from, to;

    if (parse_end(call, 3, &from) == 0 && parse_end(call, 4, &to) == 0) move(call, from, to, NULL);
}

static void run_blmove(struct loom_call *call)
{
    enum end from, to;

    if (parse_end(call, 3, &from) == 0 && parse_end(call, 4, &to) == 0)
        move_or_wait(call, from, to);
}

#define UPDATES_TWO {LOOM_KEY(LOOM_KEY_UPDATE, 1), LOOM_KEY(LOOM_KEY_UPDATE, 2)}

/* clang-format off */
const struct loom_command list_push_pop_defs[] = {
    {.name = "lpush", .run = run_lpush, .arity = -3, .flags = LOOM_CMD_FAST,
     .growth = LOOM_GROWTH_BY_ARGS, .keys = UPDATES, .since = "1.0.0",
     .syntax = "key element [element ...]",
     .summary = "Adds elements at the head of a list.", LOOM_PERMS(LOOM_PERM_WRITE),
     .no_undo_argc = 3},
    {.name = "rpush", .run = run_rpush, .arity = -3, .flags = LOOM_CMD_FAST,
     .growth = LOOM_GROWTH_BY_ARGS, .keys = UPDATES, .since = "1.0.0",
     .syntax = "key element [element ...]",
     .summary = "Adds elements at the tail of a list.", LOOM_PERMS(LOOM_PERM_WRITE),
     .no_undo_argc = 3},
    {.name = "lpushx", .run = run_lpushx, .arity = -3, .flags = LOOM_CMD_FAST,
     .growth = LOOM_GROWTH_BY_ARGS, .keys = UPDATES, .since = "2.2.0",
     .syntax = "key element [element ...]",
     .summary = "Adds elements at the head of a list, but only if the list exists.",
     LOOM_PERMS(LOOM_PERM_WRITE), .no_undo_argc = 3},
    {.name = "rpushx", .run = run_rpushx, .arity = -3, .flags = LOOM_CMD_FAST,
     .growth = LOOM_GROWTH_BY_ARGS, .keys = UPDATES, .since = "2.2.0",
     .syntax = "key element [element ...]",
     .summary = "Adds elements at the tail of a list, but only if the list exists.",
     LOOM_PERMS(LOOM_PERM_WRITE), .no_undo_argc = 3},
    {.name = "lpop", .run = run_lpop, .arity = -2, .flags = LOOM_CMD_FAST, .keys = UPDATES,
     .since = "1.0.0", .syntax = "key [count]",
     .summary = "Removes and returns elements from the head of a list.", .no_undo_argc = 2},
    {.name = "rpop", .run = run_rpop, .arity = -2, .flags = LOOM_CMD_FAST, .keys = UPDATES,
     .since = "1.0.0", .syntax = "key [count]",
     .summary = "Removes and returns elements from the tail of a list.", .no_undo_argc = 2},
    {.name = "blpop", .run = run_blpop, .arity = -3,
     .flags = LOOM_CMD_BLOCKING | LOOM_CMD_POPS_IN_ORDER,
     .keys = {LOOM_KEYS(LOOM_KEY_UPDATE, 1, -2)}, .since = "2.0.0",
     .syntax = "key [key ...] timeout",
     .summary = "Pops the head of the first non-empty list, blocking while all lists are empty.",
     .no_undo_argc = LOOM_ANY_ARGC},
    {.name = "brpop", .run = run_brpop, .arity = -3,
     .flags = LOOM_CMD_BLOCKING | LOOM_CMD_POPS_IN_ORDER,
     .keys = {LOOM_KEYS(LOOM_KEY_UPDATE, 1, -2)}, .since = "2.0.0",
     .syntax = "key [key ...] timeout",
     .summary = "Pops the tail of the first non-empty list, blocking while all lists are empty.",
     .no_undo_argc = LOOM_ANY_ARGC},
    {.name = "lmpop", .run = run_lmpop, .arity = -4,
     .keys = {LOOM_KEYS_COUNTED(LOOM_KEY_UPDATE, 1)}, .since = "7.0.0",
     .syntax = "numkeys key [key ...] LEFT|RIGHT [COUNT count]",
     .summary = "Removes and returns elements from one end of the first non-empty list."},
    {.name = "blmpop", .run = run_blmpop, .arity = -5, .flags = LOOM_CMD_BLOCKING,
     .keys = {LOOM_KEYS_COUNTED(LOOM_KEY_UPDATE, 2)}, .since = "7.0.0",
     .syntax = "timeout numkeys key [key ...] LEFT|RIGHT [COUNT count]",
     .summary = "Pops elements from the first non-empty list, blocking while all lists are empty."},
    {.name = "rpoplpush", .run = run_rpoplpush, .arity = 3, .growth = LOOM_GROWTH_BY_ARGS,
     .keys = UPDATES_TWO, .since = "1.2.0", .syntax = "source destination",
     .summary = "Moves the last element of a list to the head of another list.",
     LOOM_PERMS_BY_KEY(LOOM_PERM_READ_WRITE, LOOM_PERM_WRITE)},
    {.name = "brpoplpush", .run = run_brpoplpush, .arity = 4, .flags = LOOM_CMD_BLOCKING,
     .growth = LOOM_GROWTH_BY_ARGS, .keys = UPDATES_TWO, .since = "2.2.0",
     .syntax = "source destination timeout",
     .summary = "Works like RPOPLPUSH, but blocks while the source list is empty.",
     LOOM_PERMS_BY_KEY(LOOM_PERM_READ_WRITE, LOOM_PERM_WRITE)},
    {.name = "lmove", .run = run_lmove, .arity = 5, .growth = LOOM_GROWTH_BY_ARGS,
     .keys = UPDATES_TWO, .since = "6.2.0", .syntax = "source destination LEFT|RIGHT LEFT|RIGHT",
     .summary = "Moves an element from either end of a list to either end of another list.",
     LOOM_PERMS_BY_KEY(LOOM_PERM_READ_WRITE, LOOM_PERM_WRITE)},
    {.name = "blmove", .run = run_blmove, .arity = 6, .flags = LOOM_CMD_BLOCKING,
     .growth = LOOM_GROWTH_BY_ARGS, .keys = UPDATES_TWO, .since = "6.2.0",
     .syntax = "source destination LEFT|RIGHT LEFT|RIGHT timeout",
     .summary = "Moves an element between the ends of two lists, blocking while the source is "
                "empty.",
     LOOM_PERMS_BY_KEY(LOOM_PERM_READ_WRITE, LOOM_PERM_WRITE)},
    {0},
};
/* clang-format on */
