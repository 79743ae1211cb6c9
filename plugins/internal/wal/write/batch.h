/* These functions turn a client's commands into requests and batch them by group until the end of
 * the event-loop iteration.
 *
 * Thread: They run on the submit queue's thread. */
#ifndef PLUGINS_INTERNAL_WAL_WRITE_BATCH_H
#define PLUGINS_INTERNAL_WAL_WRITE_BATCH_H

#include "plugins/internal/wal/state/delivery.h"

/* submit_queue_request() creates a request for a call. It returns NULL if the call is refused.
 * *ret_refused is then a completed request with the error, or NULL if the error reply has been
 * written directly. */
struct request *submit_queue_request(struct submit_queue *queue, struct call *call,
                                     const struct store_key *key, struct request **ret_refused);
/* submit_queue_exec() creates a request for an EXEC and moves the session's transaction into it. It
 * stores the groups that the transaction touches in *ret_groups. If it returns NULL, the reply has
 * already been written. */
struct request *submit_queue_exec(struct submit_queue *queue, struct call *call,
                                  struct group_set *ret_groups);

/* here_or_held() decides how to execute a command that needs no request. The command runs
 * immediately unless its client has earlier requests in flight. */
static inline enum execute_action here_or_held(const struct call *call)
{
    return call->session->waiting == SESSION_CLEAR ? EXECUTE_NOW : EXECUTE_HOLD;
}
/* submit_queue_refuse() stores in *ret a completed request with an error reply, so that the error
 * stays in order with the client's other replies. If memory is exhausted, *ret is NULL and an error
 * has been written directly. The function returns EXECUTE_TAKEN. */
enum execute_action submit_queue_refuse(struct submit_queue *queue, struct call *call,
                                        const char *error, struct request **ret);
/* submit_queue_add() adds a request to the batch of a group. submit_queue_flush() passes the batch
 * of group i to the sequencer. */
void submit_queue_add(struct submit_queue *queue, struct request *request, uint32_t group,
                      uint64_t now_ms);
void submit_queue_flush(struct submit_queue *queue, uint32_t i, uint64_t now_ms);
/* submit_queue_continue() counts and adds a request that is the next step of a command. It may be
 * called at any point of the event-loop iteration. */
void submit_queue_continue(struct submit_queue *queue, struct request *request, uint32_t group);

#endif
