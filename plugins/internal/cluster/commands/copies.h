/* These functions count the nodes that have every write acknowledged before a given moment. WAIT
 * and WAITAOF use them.
 *
 * A majority of each group always has these writes, or they would not have been acknowledged. To
 * count more nodes, this node starts a round. When a node learns of the round, it requests a
 * barrier in the Raft log (cluster.h). This node then repeatedly polls all nodes, including itself,
 * for whether they have applied their barrier and whether it is on their disk.
 *
 *   BROADCAST_WAIT  u8 COPIES_QUERY | u64 sender | u64 run id of the querying node | u64 round
 *                   u8 COPIES_REPLY | u64 sender | u64 run id of the querying node |
 *                   u64 last round applied | u64 last round on disk
 *
 * Thread: Any thread. */
#ifndef PLUGINS_INTERNAL_CLUSTER_COMMANDS_COPIES_H
#define PLUGINS_INTERNAL_CLUSTER_COMMANDS_COPIES_H

#include "plugins/internal/cluster/node/cluster.h"

struct server;

struct copies { /* A zeroed struct is ready for use. */
    pthread_mutex_t lock;
    uint64_t run, round; /* Random id of this run of the process, and its latest round. */
    uint64_t polled_ms;
    struct copies_node {
        uint64_t id, last_seen_ms;
        /* The latest rounds of this node that the other node has applied and synced. */
        uint64_t applied, synced;
        struct copies_progress { /* The progress of this node on the rounds of the other node. */
            uint64_t run, running, barrier, position, applied, synced;
        } progress;
    } nodes[CLUSTER_NODES_MAX + 1];
};

/* copies_begin() starts a new round and returns its number. */
uint64_t copies_begin(struct server *server);
/* copies_count() returns the number of voters known to have completed `round`, in the group that
 * has the fewest. With round 0 it returns the number that acknowledgment alone guarantees. It takes
 * group locks. copies_poll() queries all nodes to advance the current round. */
uint32_t copies_count(struct server *server, uint64_t round, bool on_disk);
void copies_poll(struct server *server);
/* copies_receive() handles a BROADCAST_WAIT message. `arg` is the server. */
int copies_receive(void *arg, struct loom_slice payload);

#endif
