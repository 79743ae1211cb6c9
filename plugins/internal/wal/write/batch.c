/* This file creates requests and batches them by group. */
#include "plugins/internal/wal/write/batch.h"

#include "core/base/mem_limit.h"
#include "core/command/arguments.h"
#include "core/command/transaction.h"
#include "core/server/conn_memory.h"
#include "plugins/internal/acl/permissions.h"
#include "plugins/internal/common/command_helpers.h"
#include "plugins/internal/wal/records/transaction_log.h"

/* A batch is flushed when it exceeds this size. This limits the work done in one hold of the
 * group's lock. */
#define QUEUE_ENTRY_BYTES (4u << 20)
/* This is the size limit of one command. The rest of the entry is reserved for the eviction records
 * that the command causes. */
#define QUEUE_COMMAND_MAX (WAL_PAYLOAD_MAX - (128u << 20))

static const char too_large[] = "ERR the command exceeds the maximum size of a WAL entry (896 MiB)";

enum execute_action submit_queue_refuse(struct submit_queue *queue, struct call *call,
                                        const char *error, struct request **ret)
{
    reply_begin(&queue->reply, call->session->proto, 0);
    reply_error(&queue->reply, "%s", error);
    *ret = request_new_completed(queue, &queue->reply, call->silent);
    if (*ret == NULL) call_failed(call, LOOM_E_NOMEM);
    return EXECUTE_TAKEN;
}

/* request_in_reserve() is for a large command whose copy was refused after its upload had been
 * admitted. To wait again, it would need a copy too. The copy replaces the input buffer, so the
 * reserve is needed only briefly. */
static __attribute__((noinline, cold)) struct request *
request_in_reserve(struct submit_queue *queue, const struct call *call, const struct store_key *key)
{
    uint64_t bytes = arguments_size(call).bytes;

    if (bytes < CONN_ORDINARY_BYTES || bytes > mem_limit_get().reserve_bytes / 2) return NULL;
    bool was_refusable = mem_set_refusable(false);
    struct request *request = request_new(queue, call, key);

    mem_set_refusable(was_refusable);
    return request;
}

struct request *submit_queue_request(struct submit_queue *queue, struct call *call,
                                     const struct store_key *key, struct request **ret_refused)
{
    bool logged = call->command->flags & COMMAND_LOGGED;
    struct request *request = request_new(queue, call, key);

    *ret_refused = NULL;
    if (request == NULL && (request = request_in_reserve(queue, call, key)) == NULL) {
        submit_queue_refuse(queue, call, REQUEST_NO_MEMORY, ret_refused);
        return NULL;
    }
    if (logged && request->bytes > QUEUE_COMMAND_MAX) {
        request_free(request);
        submit_queue_refuse(queue, call, too_large, ret_refused);
        return NULL;
    }
    request->logged = logged;
    request->follows = call->session->waiting != SESSION_CLEAR;
    return request;
}

/* permissions_to_attach() returns the ACL permissions that restrict the scripts of this command or
 * EXEC, or NULL if none are needed. */
static struct permissions *permissions_to_attach(const struct call *call)
{
    if (call->session->permissions == NULL) return NULL;
    if (!call_is_exec(call))
        return permissions_are_forwarded(call->command) ? call->session->permissions : NULL;
    for (const struct queued *q = call->session->transaction->first; q != NULL; q = q->next)
        if (permissions_are_forwarded(q->command)) return call->session->permissions;
    return NULL;
}

struct request *submit_queue_exec(struct submit_queue *queue, struct call *call,
                                  struct group_set *ret_groups)
{
    struct partition_set partitions;
    struct permissions *permissions = permissions_hold(permissions_to_attach(call));
    struct transaction *t = transaction_take(call, &partitions);

    if (t == NULL) {
        permissions_drop(permissions);
        return NULL;
    }
    struct request *request = request_new(queue, call, NULL);

    if (request == NULL) {
        permissions_drop(permissions);
        transaction_destroy(t);
        call_failed(call, LOOM_E_NOMEM);
        return NULL;
    }
    request_set_transaction(request, t);
    request->permissions = permissions;
    if (permissions != NULL) request->bytes += permissions->text.len;
    *ret_groups = queue_groups_of(queue, &partitions);
    if (group_set_next(ret_groups, 0) == WAL_NODE_IDS_MAX) group_set_add(ret_groups, 0);
    request->follows = call->session->waiting != SESSION_CLEAR;
    /* Later commands depend on the local commands, such as SELECT. */
    request->concludes = transaction_has_local_commands(t);
    if (request->concludes) call->session->waiting = SESSION_HELD;
    return request;
}

void submit_queue_flush(struct submit_queue *queue, uint32_t i, uint64_t now_ms)
{
    struct request_list requests = queue->batches[i];

    queue->batch_bytes[i] = 0;
    group_set_remove(&queue->dirty, i);
    if (requests.first == NULL) return;
    queue->batches[i] = (struct request_list){NULL, &queue->batches[i].first};
    ASSERT(requests.first->queue == queue && !requests.first->done);
    queue->batch += 2;
    if (queue->now_ms < now_ms) queue->now_ms = now_ms;
    /* A full batch is flushed in the middle of a client's command, but holds those of others. */
    bool was_refusable = mem_set_refusable(false);

    queue->wal_node->sequencer->submit(queue, &queue->wal_node->groups[i], &requests);
    mem_set_refusable(was_refusable);
}

void submit_queue_add(struct submit_queue *queue, struct request *request, uint32_t group,
                      uint64_t now_ms)
{
    request_list_add(&queue->batches[group], request);
    queue->batch_bytes[group] += request->bytes;
    group_set_add(&queue->dirty, group);
    if (queue->batch_bytes[group] > QUEUE_ENTRY_BYTES) submit_queue_flush(queue, group, now_ms);
}

void submit_queue_continue(struct submit_queue *queue, struct request *request, uint32_t group)
{
    submit_queue_count(queue, request);
    submit_queue_add(queue, request, group, queue->now_ms);
    /* The batches of this event-loop iteration may already have been flushed. */
    submit_queue_wake(queue);
}
