/* The leader serves linearizable reads either after a ReadIndex round, in which a majority confirms
 * its term, or under its lease. */
#ifndef PLUGINS_INTERNAL_CLUSTER_GROUP_READS_H
#define PLUGINS_INTERNAL_CLUSTER_GROUP_READS_H

#include "plugins/internal/cluster/group/group_layer.h"
#include "plugins/internal/cluster/group/read_ticket.h"
#include "plugins/internal/wal/write/group.h"

struct reads {
    struct read_batch *first, **last;
    /* Number of the newest round that a majority has confirmed in our term. */
    uint64_t confirmed_round;
};

int rounds_open(struct cluster *c, struct error *error);
void rounds_close(struct cluster *c);
/* reads_add() queues a list of executed reads on the leader. Their replies are delivered once
 * leadership has been confirmed after this call, and write batch `awaited` is resolved. awaited may
 * be 0. The caller holds the group's lock. */
void reads_add(struct submit_queue *queue, struct group *group, struct request *requests,
               uint64_t awaited);
/* reads_add_ticket() queues a ticket on the leader. reads_run() grants it once leadership has been
 * confirmed after this call, and the present commit index is applied. The caller holds the group's
 * lock. The function returns false if memory is exhausted. */
bool reads_add_ticket(struct submit_queue *queue, struct group *group, struct read_ticket *ticket);
/* reads_grant() returns a ticket whose read index is applied to its thread. The caller holds the
 * group's lock. queue may be NULL. */
void reads_grant(struct submit_queue *queue, const struct group *group, struct read_ticket *ticket);
/* reads_confirm() queues a follower's read-index request in the same way. The follower has reported
 * that it is in our term. Once leadership is confirmed, follower_answer() is called. */
void reads_confirm(struct submit_queue *queue, struct group *group, struct peer *peer,
                   uint64_t number);
/* reads_run() delivers the queued reads that need not wait any longer. The caller holds the group's
 * lock. */
void reads_run(struct submit_queue *queue, struct group *group);
/* reads_release_through() delivers the reads that were executed in a committed write batch or
 * before it. The commit proves that this node was still the leader after them. They must not stay
 * behind, because the batch may hold a later script of the same client, and a read that is executed
 * again would see newer data than that script. The caller holds the group's lock. */
void reads_release_through(struct submit_queue *queue, struct group *group, uint64_t committed);
/* The caller of the next two functions holds the group's lock.
 * - reads_ask_again() requests a new round for the waiting reads after this node has become leader
 *   again.
 * - reads_take() removes and returns all waiting reads, so that they can be routed again. It
 *   denies the waiting tickets. */
void reads_ask_again(struct group *group);
struct request *reads_take(struct group *group);
/* reads_poll() ends a finished round and begins a new round if reads wait for it. It returns the
 * time at which it must be called again, or UINT64_MAX. */
uint64_t reads_poll(struct cluster *c, uint64_t now_ms);
/* reads_receive() processes a LINK_ECHO frame. */
int reads_receive(struct cluster *c, struct peer *peer, struct loom_slice payload, uint64_t now_ms,
                  struct error *error);
/* reads_lease() returns true if a read may run on this node immediately, without a round. Any
 * thread may call it. */
bool reads_lease(const struct group *group, uint64_t now_ms);

#endif
