/* sequencer.h - what decides the order of a group's entries.
 *
 *   gathered -> appended -> durable -> committed -> applied -> answered
 *
 * Submit queues, entries, the log, checkpoints and applying are the same on every node that keeps
 * its data.  What differs is behind this table.  A standalone node numbers its entries itself, and
 * what is durable is committed (sequencer/standalone.c); in a cluster Raft decides, and a command
 * must find the leader first (sequencer/replicated.c).
 *
 * Invariant, for both: applied <= commit <= last_index.
 */
#ifndef PLUGINS_WAL_REPLICA_STATE_SEQUENCER_H
#define PLUGINS_WAL_REPLICA_STATE_SEQUENCER_H

#include "plugins/wal/replica/replica.h"
#include "plugins/wal/replica/state/request.h"

struct entry;
struct group;
struct group_set;

struct sequencer {
    /* ---- a submit queue's thread; no lock is held ---- */
    /* What becomes of a command: as submit_queue_propose(). */
    enum execute_way (*propose)(struct submit_queue *queue, struct call *call,
                                const struct store_key *key, struct request **ret);
    /* The requests that were gathered for a group go on their way, in their order. */
    void (*submit)(struct submit_queue *queue, struct group *group, struct request *requests,
                   uint64_t now_ms);

    /* ---- any thread ---- */
    bool (*leads)(const struct group *group);   /* entries may be proposed here */
    bool (*applies)(const struct group *group); /* its changes reach this node's store */

    /* ---- with the group's lock held ---- */
    /* The group's buffer becomes its next entry, which joins its queue.  LOOM_E_BUSY, LOOM_E_STATE:
     * not now, or not here; LOOM_E_IO. */
    int (*append)(struct group *group, struct entry *entry);
    /* An entry of nothing but reads is not logged: they run when those before it are applied. */
    void (*append_reads)(struct submit_queue *queue, struct group *group, struct entry *entry);
    /* What is committed by now is applied.  more: other groups that can go on after that. */
    void (*advance)(struct submit_queue *queue, struct group *group, struct group_set *more);
    /* For a checkpoint: where the group stands, its configuration borrowed until the lock is given
     * up.  Returns the position in the log from which a recovery must read; UINT64_MAX: any. */
    uint64_t (*position)(struct group *group, struct snapshot_group *ret);
    /* That checkpoint is on disk. */
    int (*checkpointed)(struct group *group, const struct snapshot_group *at, struct error *error);
    /* From this position on other members may ask for the group's entries; UINT64_MAX: none can. */
    uint64_t (*log_needed)(const struct group *group);
};

extern const struct sequencer sequencer_standalone, sequencer_replicated;

#endif
