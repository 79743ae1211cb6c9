/* This file submits commands that stay within one group (submit_call.h). */
#include "plugins/internal/cluster/forwarding/submit_call.h"

#include <stdio.h>

#include "core/command/transaction.h"
#include "plugins/internal/cluster/forwarding/upload.h"
#include "plugins/internal/common/command_helpers.h"
#include "plugins/internal/wal/write/batch.h"

enum execute_action submit_call(struct submit_queue *queue, struct call *call,
                                const struct store_key *key, uint32_t group, struct request **ret)
{
    struct group_set groups;
    struct request *request = call_is_exec(call) ? submit_queue_exec(queue, call, &groups)
                                                 : submit_queue_request(queue, call, key, ret);

    if (request == NULL) return EXECUTE_TAKEN;
    *ret = request;
    if (upload_begin(queue, call, request, group)) return EXECUTE_TAKEN;
    submit_queue_count(queue, request);
    submit_queue_add(queue, request, group, call->now_ms);
    return EXECUTE_TAKEN;
}

enum execute_action submit_watch(struct submit_queue *queue, struct call *call, uint32_t group,
                                 const char *refusal, struct request **ret)
{
    if (transaction_watch_begin(call)) {
        if (refusal != NULL) submit_queue_refuse(queue, call, refusal, ret);
        else submit_call(queue, call, NULL, group, ret);
    }
    if (*ret != NULL) (*ret)->concludes = true;
    else transaction_watch_complete(call->session, VERSIONS_NEVER);
    return EXECUTE_TAKEN;
}

bool submit_describe_move(struct cluster *c, const struct call *call, const struct peer *peer,
                          char *why, size_t capacity)
{
    uint32_t few[1];

    /* The slot map does not show where the keys of an unsharded database are. */
    if (peer == NULL || (store_unsharded(call->store) >> call->session->db & 1) ||
        command_keys(call->command, call->argc, call->argv, few, 1) < 1)
        return false;
    struct loom_slice key = call->argv[few[0]];

    pthread_mutex_lock(&c->lock);
    snprintf(why, capacity, "MOVED %u %s:%u", hash_slot(key.data, key.len), peer->host,
             peer->client_port);
    pthread_mutex_unlock(&c->lock);
    return true;
}
