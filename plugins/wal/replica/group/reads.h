/* reads.h - linearizable reads at the leader: by a round (ReadIndex), or by its lease. */
#ifndef PLUGINS_WAL_REPLICA_GROUP_READS_H
#define PLUGINS_WAL_REPLICA_GROUP_READS_H

#include "plugins/wal/replica/cluster_private.h"
#include "plugins/wal/replica/group/group.h"

struct reads {
    struct read_batch *first, **last;
    uint64_t confirmed_round; /* the newest that a majority has answered in our term */
};

int rounds_open(struct cluster *c, struct error *error);
void rounds_close(struct cluster *c);
/* reads_add - group locked, it leads: requests (reads, in order) run once leadership since now is
 * confirmed.  follows: and what has been proposed is applied. */
void reads_add(struct submit_queue *queue, struct group *group, struct request *requests,
               bool follows);
/* reads_confirm - the same for a follower that says it is in our term: follower_answer() then. */
void reads_confirm(struct submit_queue *queue, struct group *group, struct peer *peer,
                   uint64_t number);
/* reads_run - group locked: those whose time has come. */
void reads_run(struct submit_queue *queue, struct group *group);
/* All with the group locked.  reads_before - those that came before an entry of the queue, which is
 * applied now.  reads_ask_again - it leads, again: waiting reads need a new round.  reads_take -
 * all of them, to be routed again. */
void reads_before(struct submit_queue *queue, struct group *group, const struct entry *entry);
void reads_ask_again(struct group *group);
struct request *reads_take(struct group *group);
/* reads_turn - begin a round, if one is wanted.  Returns when to come again; UINT64_MAX: never. */
uint64_t reads_turn(struct cluster *c, uint64_t now_ms);
int reads_heard(struct cluster *c, struct peer *peer, struct slice payload, uint64_t now_ms,
                struct error *error); /* LINK_ECHO */
/* reads_lease - may a read run here and now, without a round?  [any-thread] */
bool reads_lease(const struct group *group, uint64_t now_ms);

#endif
