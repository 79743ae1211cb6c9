/* parking.h - requests that wait for a leader, and those that are with one on another node: what
 * keeps a connection's order when the leader changes (README.md, "Order across a failover").
 *
 * Thread: under the group's lock, unless said.
 */
#ifndef CORE_REPLICA_GROUP_PARKING_H
#define CORE_REPLICA_GROUP_PARKING_H

#include "core/replica/state/delivery.h"

#define AWAY_CLIENTS 64u

struct parking {
    struct request *first, *last; /* in their order */
    struct request *newest;       /* the one that was parked last */
    uint64_t n;                   /* atomic */
    uint64_t until_ms;            /* atomic: when one of them has waited for too long; 0: none */
    uint64_t retry_ms;            /* they are tried again then */
    uint64_t last_order;          /* given to a request */
    bool has_foreign;             /* some are other nodes' */
    bool moving;                  /* they are being sent on their way */
};
/* parking_add - each at its place in the order.  parking_take_expired - the others stay. */
void parking_add(struct group *group, struct request *requests);
struct request *parking_take_expired(struct parking *p, uint64_t now_ms);
struct request *parking_take_all(struct parking *p);

struct away {            /* requests of this node's clients that were sent to other nodes */
    uint64_t id, term;   /* where the last ones went: to which node, as the leader of which term */
    uint64_t way;        /* counts changes of that */
    uint64_t n, n_there; /* not answered; those of them that went there */
    /* by client: the last change that it sent behind other commands, answered or not */
    uint64_t changes[AWAY_CLIENTS];
};
/* away_add - these are sent to a peer.  Returns their way. */
uint64_t away_add(struct away *away, uint64_t id, uint64_t term, const struct request *requests);
/* away_return - n requests of that way are answered, or are these and want another one.  Takes the
 * lock. */
void away_return(struct group *group, uint64_t way, uint32_t n, struct request *requests);
/* away_may_repeat - a read of which nothing was heard: it may go another way now, unless its
 * client has sent a change behind it, which it would see.  [any-thread] */
bool away_may_repeat(const struct group *group, const struct request *request);

/* The leader was lost: a change may have happened; a read would see what came behind it. */
void request_fail_uncertain(struct submit_queue *queue, struct request *request);
void request_fail_overtaken(struct submit_queue *queue, struct request *request);

#endif
