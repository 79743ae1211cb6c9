/* copies.h - how many nodes have all that was answered before a moment: for WAIT and WAITAOF.
 *
 * A majority of each group has, or it would not have been answered.  For more, a round begins: this
 * node asks all nodes, and itself, again and again whether they have passed a barrier of the log
 * (cluster.h) that they set when they heard of the round, and whether that is on their disks.
 *
 *   BROADCAST_WAIT  u8 ASK or HAVE | u64 the sender | u64 the asker's run | u64 round
 *                   HAVE: that round is applied; | u64 the round that is on disk
 *
 * Thread: any.
 */
#ifndef PLUGINS_CLUSTER_COPIES_H
#define PLUGINS_CLUSTER_COPIES_H

#include "plugins/wal/replica/cluster.h"

struct server;

struct copies { /* zeroed is new */
    pthread_mutex_t lock;
    uint64_t run, round; /* a random number, and the newest round of this node */
    uint64_t asked_ms;
    struct copies_node {
        uint64_t id, heard_ms;
        uint64_t applied, synced; /* rounds of ours that it has */
        struct copies_asker {     /* rounds of its own, here */
            uint64_t run, running, barrier, position, applied, synced;
        } asker;
    } nodes[CLUSTER_NODES_MAX + 1];
};

/* copies_begin - a new round. */
uint64_t copies_begin(struct server *server);
/* copies_count - in the group that has the fewest, the voters that are known to have the round;
 * round 0: what was answered, without asking.  Locks groups.  copies_ask - makes a round go on. */
uint32_t copies_count(struct server *server, uint64_t round, bool on_disk);
void copies_ask(struct server *server);
/* copies_heard - the listener of BROADCAST_WAIT; arg is the server. */
int copies_heard(void *arg, struct slice payload);

#endif
