/* This file writes and parses the would-block marker (blocking.h), and implements LOOM.UNWAIT. */
#include "core/command/blocking.h"

#include <string.h>

#include "core/base/int_encoding.h"
#include "core/base/mem.h"
#include "core/protocol/reply_reader.h"
#include "core/store/effects.h"
#include "core/store/types.h"
#include "core/store/waiter.h"

#define HEAD_BYTES 21
#define ELEMENT_MIN_BYTES 6 /* The size of an empty bulk string: "$0", CRLF, CRLF. */

static void log_waiter(const struct store_key *key, enum effect_kind kind, uint64_t wait_id)
{
    if (effects_are_logged()) effects_add_for(key, kind, wait_id, slice_of("", 0));
}

static void log_new_waiter(const struct store_key *key, const struct waiter *waiter,
                           uint64_t timeout_ms)
{
    char body[17 + TYPES_NAME_MAX], *end = body;

    if (!effects_are_logged()) return;
    end = le_put(le_put(le_put(end, waiter->queue_id, 8), timeout_ms, 8), waiter->on_removal, 1);
    if (waiter->type != NULL) end = mempcpy(end, waiter->type->name, strlen(waiter->type->name));
    effects_add_for(key, EFFECT_WAITER_ADD, waiter->wait_id, slice_of(body, (size_t)(end - body)));
}

static void join_wait_queues(const struct call *call, const struct loom_wait *wait)
{
    const struct waiter waiter = {.type = call->command->type,
                                  .queue_id = wait->queue_id,
                                  .wait_id = call->wait_id & ~BLOCKING_RETRY,
                                  .on_removal = wait->wake_on_delete};

    for (uint32_t i = 0; i < call->n_keys && (wait->n_keys == 0 || i < wait->n_keys); i++) {
        if (call->wait_id & BLOCKING_RETRY) {
            proxy_clear_signal(&call->keys[i], waiter.wait_id);
            log_waiter(&call->keys[i], EFFECT_WAITER_RETRY, waiter.wait_id);
        } else {
            proxy_add(&waiter, &call->keys[i], wait->timeout_ms);
            log_new_waiter(&call->keys[i], &waiter, wait->timeout_ms);
        }
    }
}

static void leave_wait_queues(const struct call *call, uint64_t wait_id)
{
    for (uint32_t i = 0; i < call->n_keys; i++) {
        proxy_remove(&call->keys[i], wait_id & ~BLOCKING_RETRY);
        log_waiter(&call->keys[i], EFFECT_WAITER_REMOVE, wait_id & ~BLOCKING_RETRY);
    }
}

void blocking_served(const struct call *call, size_t reply_start)
{
    const struct reply *reply = call->reply;

    if (reply->bytes > reply_start && reply->at[reply_start] != BLOCKING_MARK[0])
        leave_wait_queues(call, call->wait_id);
}

static void run_unwait(struct call *call)
{
    int64_t wait_id;

    if (!call_i64(call, 1, &wait_id)) return;
    leave_wait_queues(call, (uint64_t)wait_id);
    reply_ok(call->reply);
}

/* LOOM.UNWAIT may free a watch, which must not happen within a savepoint (effects_keep_watch()). */
const struct command command_defs_blocking[] = {
    CMD_DEF(BLOCKING_UNWAIT, run_unwait, -3,
            COMMAND_WRITE | COMMAND_FAST | COMMAND_NO_SCRIPT | COMMAND_NO_MULTI | COMMAND_INTERNAL,
            "cluster", "1.0.0", "wait-id key [key ...]",
            "Internal command that a node sends to remove its blocked client from the wait queues "
            "of the keys.",
            CMD_KEYS(2, -1, 1), .no_undo_argc = LOOM_ANY_ARGC, .acl.redis_commands = ""),
    {.name = NULL},
};

void blocking_begin(struct call *call, const struct loom_wait *wait)
{
    uint32_t argc = wait->argc != 0 ? wait->argc : call->argc;
    char head[HEAD_BYTES];

    waiters_expect(call->store);
    if (call->wait_id != 0 && wait->queue_id != 0) join_wait_queues(call, wait);
    le_put(head, wait->timeout_ms, 8);
    le_put(head + 8, wait->queue_id, 8);
    le_put(head + 16, wait->n_keys, 4);
    head[20] = (char)wait->wake_on_delete;
    reply_head_only(call->reply, BLOCKING_MARK[0], argc + 2);
    reply_bulk(call->reply, head, sizeof head);
    for (uint32_t i = 0; i < argc; i++) {
        if (wait->argc != 0) reply_bulk(call->reply, wait->argv[i].data, wait->argv[i].len);
        else reply_bulk(call->reply, call->argv[i].data, call->argv[i].len);
    }
}

static bool parse_bulk(struct loom_slice *rest, struct loom_slice *ret)
{
    const struct reply_token token = reply_read(rest);

    *ret = token.text;
    return token.type == '$';
}

struct blocking_marker *blocking_parse(const struct reply *reply, size_t offset)
{
    size_t bytes = reply_waiting(reply) - offset;
    char first[REPLY_HEAD_BYTES];
    struct loom_slice rest = slice_of(first, bytes < sizeof first ? bytes : sizeof first), head;
    struct blocking_marker *marker;

    reply_flatten(reply, offset, first, rest.len);
    const struct reply_token list = reply_read(&rest);
    uint64_t n = list.type == BLOCKING_MARK[0] ? list.n_elements : 0;

    if (reply->failed || n < 3 || n > bytes / ELEMENT_MIN_BYTES) return NULL;
    marker = mem_alloc(MEM_CONN, sizeof *marker + (n - 2) * sizeof *marker->argv + bytes);
    if (marker == NULL) return NULL;
    uint32_t argc = (uint32_t)(n - 2);

    rest = slice_of(marker->argv + argc, bytes);
    reply_flatten(reply, offset, (char *)(marker->argv + argc), bytes);
    reply_read(&rest);
    bool is_valid = parse_bulk(&rest, &head) && head.len == HEAD_BYTES;

    for (uint32_t i = 0; is_valid && i < argc; i++) is_valid = parse_bulk(&rest, &marker->argv[i]);
    if (!is_valid) {
        mem_free(MEM_CONN, marker);
        return NULL;
    }
    marker->wait = (struct loom_wait){.timeout_ms = le_get(head.data, 8),
                                      .queue_id = le_get(head.data + 8, 8),
                                      .n_keys = (uint32_t)le_get(head.data + 16, 4),
                                      .wake_on_delete = head.data[20] != 0,
                                      .argc = argc};
    marker->timeout_reply = rest;
    return marker;
}
