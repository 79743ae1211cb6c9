/* forward.h - commands for other nodes, and theirs for this one.  Thread: the cluster's, except
 * for the first three. */
#ifndef CORE_REPLICA_STREAM_FORWARD_H
#define CORE_REPLICA_STREAM_FORWARD_H

#include "core/replica/codec/forward_frame.h"
#include "core/replica/group/member.h"

/* forward_send - to the leader of a term.  Returns those that are not sent. */
struct forward_way {
    uint64_t term, way; /* way: for away_return() */
};
struct request *forward_send(struct submit_queue *queue, struct peer *peer, uint32_t group,
                             const struct forward_way *way, struct request *requests);
/* forward_term - of a request that another node has sent: the term whose leader it wants. */
uint64_t forward_term(const struct request *request);
/* forward_forget - such a request is freed without having been done: this node is going. */
void forward_forget(struct request *request);
void forward_close(struct cluster *c);                   /* drop the answers that are not sent */
void forward_lost(struct cluster *c, struct peer *peer); /* its link is gone */
void forward_turn(struct cluster *c, uint64_t now_ms);   /* those without an answer for too long */

int forward_replied(struct cluster *c, struct peer *peer, struct slice in, uint64_t now_ms,
                    struct error *error); /* LINK_REPLY */
/* forward_take - a LINK_FORWARD came: its commands become requests of the cluster's submit
 * queue. */
int forward_take(struct cluster *c, struct peer *peer, uint16_t stream, struct slice in,
                 struct error *error);
/* forward_answer - what is done, and found no room in its link until now. */
void forward_answer(struct cluster *c);
void forward_done(struct cluster *c, struct request *request); /* one of those */

#endif
