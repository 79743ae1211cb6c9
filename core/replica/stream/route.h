/* route.h - from a thread's batches to the node that leads their group. */
#ifndef CORE_REPLICA_STREAM_ROUTE_H
#define CORE_REPLICA_STREAM_ROUTE_H

#include "core/replica/group/member.h"

/* route - requests of one group, in their order, to wherever they go.  No lock is held. */
void route(struct submit_queue *queue, struct group *group, struct request *requests,
           uint64_t now_ms);
/* route_parked - group's parked requests get another try, or are told that there is no leader.  No
 * lock is held. */
void route_parked(struct submit_queue *queue, struct group *group, uint64_t now_ms);
/* route_look - what becomes of a command that touches these groups.  exec: it is EXEC or WATCH,
 * which belong to their connection and are never redirected. */
enum route_way {
    ROUTE_ON,      /* a request, on its way */
    ROUTE_NOW,     /* read it here, now */
    ROUTE_SCATTER, /* it is for several groups */
    ROUTE_REFUSED  /* with what why says */
};
enum route_way route_look(struct submit_queue *queue, const struct call *call, bool exec,
                          const struct group_set *groups, char *why, size_t room);

/* ---- batch.c --------------------------------------------------------------------------------- */

/* submit_queue_request - a request of this call.  NULL: it is refused, *ret_refused is the answer;
 * where that is NULL too, the reply has been written. */
struct request *submit_queue_request(struct submit_queue *queue, struct call *call,
                                     const struct store_key *key, struct request **ret_refused);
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
