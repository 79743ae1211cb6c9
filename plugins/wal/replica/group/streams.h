/* streams.h - the commands of each node for one group, in the order that this node gave them.
 *
 *   at the client's node   waiting --send, or propose--> out --answer--> done
 *                             ^                           |
 *                             '--- the leader is another, or its link is: all of them, repeated
 *
 * A command that is repeated is done once all the same: its number says whether the log has it
 * (state/replies.h).  What moves them is stream/route.c.
 *
 * Thread: under the group's lock, unless said.
 */
#ifndef PLUGINS_WAL_REPLICA_GROUP_STREAMS_H
#define PLUGINS_WAL_REPLICA_GROUP_STREAMS_H

#include "plugins/wal/replica/cluster.h"
#include "plugins/wal/replica/state/delivery.h"

#define STREAM_OWN 0u /* of this node's clients; a peer's is at its index + 1 */
/* A leader that is there and does not answer for so long, or cluster.wait, is asked again. */
#define STREAM_ANSWER_MS 10000u

struct stream {
    struct request *first, *last; /* that wait, by their order */
    struct request *put_back;     /* the last one that was: the next belongs behind it, as a rule */
    uint64_t taken, index; /* at the leader: the last number that went into an entry, and which */
};

/* Where this node's own commands go: to the leader of a term, over one connection. */
struct way {
    uint64_t id; /* 0: nowhere */
    uint64_t term, epoch;
};

struct streams { /* zeroed is empty */
    struct stream of[1 + CLUSTER_NODES_MAX];
    uint64_t n_waiting; /* atomic reads */
    uint64_t last_order;
    uint64_t retry_ms; /* the log or the link had no room: not before then */
    struct way way;
    struct way refused; /* that node has said that it does not lead in that term, and never will */
    /* forward.c: what is out at another node, oldest first */
    struct forward_batch *batches, *last_batch;
    uint32_t n_batches;         /* atomic reads */
    uint64_t look_ms, sweep_ms; /* the cluster's thread's: route_turn() */
};

/* streams_add - one that has just come gets its order, and waits behind the others. */
void streams_add(struct streams *all, struct request *request);
struct request *streams_pop(struct streams *all, struct stream *stream);
/* streams_put_back - each waits at its place again.  was_out: they may have run, or may yet; the
 * time to find a leader begins anew, once. */
void streams_put_back(struct group *group, struct request *requests, bool was_out);

#endif
