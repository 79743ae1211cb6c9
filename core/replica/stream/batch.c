/* batch.c - the requests of one turn of a thread, group by group; see route.h. */
#include "core/replica/stream/route.h"

/* An entry is begun anew above this: it bounds what is applied under a group's lock at once. */
#define QUEUE_ENTRY_BYTES (4u << 20)
/* One command, with room for the victims that make room for it. */
#define QUEUE_COMMAND_MAX (LOG_PAYLOAD_MAX - (128u << 20))

static const char too_large[] =
    "ERR the command is larger than an entry of the log may be (896 MiB)";

enum execute_way submit_queue_refuse(struct submit_queue *queue, struct call *call,
                                     const char *error, struct request **ret)
{
    reply_begin(&queue->reply, call->session->proto, 0);
    reply_error(&queue->reply, "%s", error);
    *ret = request_said(queue, &queue->reply, call->silent);
    if (*ret == NULL) call_failed(call, LOOM_E_NOMEM);
    return EXECUTE_TAKEN;
}

struct request *submit_queue_request(struct submit_queue *queue, struct call *call,
                                     const struct store_key *key, struct request **ret_refused)
{
    bool logged = call->command->flags & COMMAND_LOGGED;
    struct request *request = request_new(queue, call, key);

    *ret_refused = NULL;
    if (request == NULL) {
        submit_queue_refuse(queue, call, REQUEST_NO_MEMORY, ret_refused);
        return NULL;
    }
    if (logged && request->bytes > QUEUE_COMMAND_MAX) {
        request_free(request);
        submit_queue_refuse(queue, call, too_large, ret_refused);
        return NULL;
    }
    request->logged = logged;
    request->swaps = key == NULL && strcmp(call->command->name, "swapdb") == 0;
    request->follows = call->session->waiting != SESSION_CLEAR;
    return request;
}

void submit_queue_flush(struct submit_queue *queue, uint32_t i, uint64_t now_ms)
{
    struct request *requests = queue->batches[i].first;

    queue->batch_bytes[i] = 0;
    group_set_remove(&queue->dirty, i);
    if (requests == NULL) return;
    queue->batches[i] = (struct request_list){NULL, &queue->batches[i].first};
    if (queue->replica->cluster != NULL) route(queue, &queue->replica->groups[i], requests, now_ms);
    else group_propose(queue, &queue->replica->groups[i], requests, now_ms);
}

void submit_queue_add(struct submit_queue *queue, struct request *request, uint32_t group,
                      uint64_t now_ms)
{
    if (queue->batch_bytes[group] + request->bytes > QUEUE_ENTRY_BYTES)
        submit_queue_flush(queue, group, now_ms);
    if (queue->replica->cluster != NULL) request_in_group(request, &queue->replica->groups[group]);
    request_list_add(&queue->batches[group], request);
    queue->batch_bytes[group] += request->bytes;
    group_set_add(&queue->dirty, group);
}

void submit_queue_continue(struct submit_queue *queue, struct request *request, uint32_t group)
{
    submit_queue_count(queue, request);
    submit_queue_add(queue, request, group, queue->now_ms);
    submit_queue_wake(queue); /* this turn's requests may have been proposed already */
}
