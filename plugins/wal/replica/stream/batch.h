/* batch.h - a client's commands become requests, which are gathered by group until the end of their
 * thread's turn.  Thread: the submit queue's. */
#ifndef PLUGINS_WAL_REPLICA_STREAM_BATCH_H
#define PLUGINS_WAL_REPLICA_STREAM_BATCH_H

#include "plugins/wal/replica/state/delivery.h"

/* submit_queue_request - a request of this call.  NULL: it is refused, *ret_refused is the answer;
 * where that is NULL too, the reply has been written. */
struct request *submit_queue_request(struct submit_queue *queue, struct call *call,
                                     const struct store_key *key, struct request **ret_refused);
/* submit_queue_exec - the same of an EXEC, whose transaction is taken off its session, with the
 * groups that it touches.  NULL: the reply has been written. */
struct request *submit_queue_exec(struct submit_queue *queue, struct call *call,
                                  struct group_set *ret_groups);
/* rights_to_carry - those that the scripts of this command, or of this EXEC, must keep within. */
struct rights *rights_to_carry(const struct call *call);
static inline bool call_is_exec(const struct call *call)
{
    return !(call->command->flags & COMMAND_ROUTED);
}
/* here_or_held - what becomes of a command that needs no request. */
static inline enum execute_way here_or_held(const struct call *call)
{
    return call->session->waiting == SESSION_CLEAR ? EXECUTE_NOW : EXECUTE_HOLD;
}
/* submit_queue_refuse - the answer is there already, and keeps its place all the same: *ret.  NULL:
 * the reply has been written.  Returns EXECUTE_TAKEN. */
enum execute_way submit_queue_refuse(struct submit_queue *queue, struct call *call,
                                     const char *error, struct request **ret);
/* submit_queue_add - to the group's batch; submit_queue_flush() sends that on its way. */
void submit_queue_add(struct submit_queue *queue, struct request *request, uint32_t group,
                      uint64_t now_ms);
void submit_queue_flush(struct submit_queue *queue, uint32_t i, uint64_t now_ms);
/* submit_queue_continue - count and add, for the next step of a command, at any moment. */
void submit_queue_continue(struct submit_queue *queue, struct request *request, uint32_t group);

#endif
