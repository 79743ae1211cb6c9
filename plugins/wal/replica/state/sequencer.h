/* A sequencer decides the order of a group's entries.
 *
 *   batched -> appended -> durable -> committed -> applied -> replied
 *
 * Submit queues, entries, the WAL, checkpoints and applying work in the same way on every node with
 * persistence. This function table contains the differences. A standalone node numbers its entries
 * itself and commits them once they are durable (sequencer/standalone.c). In a cluster Raft decides
 * the order, and a command must first reach the leader (sequencer/replicated.c).
 *
 * Both sequencers maintain the invariant applied <= commit <= last_index. */
#ifndef PLUGINS_WAL_REPLICA_STATE_SEQUENCER_H
#define PLUGINS_WAL_REPLICA_STATE_SEQUENCER_H

#include "plugins/wal/replica/replica.h"
#include "plugins/wal/replica/state/request.h"

struct entry;
struct group;
struct group_set;

struct sequencer {
    /* ---- called on a submit queue's thread with no lock held ---- */
    /* propose() decides how a command is executed. See submit_queue_propose(). */
    enum execute_action (*propose)(struct submit_queue *queue, struct call *call,
                                   const struct store_key *key, struct request **ret);
    /* submit() proposes or forwards the batched requests of a group, in order. */
    void (*submit)(struct submit_queue *queue, struct group *group, struct request *requests,
                   uint64_t now_ms);

    /* ---- any thread ---- */
    /* Returns true if this node may propose entries for the group. */
    bool (*leads)(const struct group *group);
    /* Returns true if the group's writes are applied to this node's store. */
    bool (*applies)(const struct group *group);

    /* ---- with the group's lock held ---- */
    /* append() makes the group's buffer the next log entry and adds entry to the group's queue. It
     * returns LOOM_E_BUSY or LOOM_E_STATE if this node cannot propose at the moment, and LOOM_E_IO
     * if the WAL has failed. */
    int (*append)(struct group *group, struct entry *entry);
    /* append_reads() queues an entry that contains only reads. It is not logged, and its reads run
     * once the preceding entries are applied. */
    void (*append_reads)(struct submit_queue *queue, struct group *group, struct entry *entry);
    /* advance() applies the committed entries. It adds to `more` any other groups that can advance
     * as a result. */
    void (*advance)(struct submit_queue *queue, struct group *group, struct group_set *more);
    /* position() describes the group's applied state for a checkpoint. The configuration in *ret is
     * valid until the lock is released. It returns the WAL position from which recovery must read,
     * or UINT64_MAX if the group imposes no limit. */
    uint64_t (*position)(struct group *group, struct snapshot_group *ret);
    /* checkpointed() is called once that checkpoint is on disk. */
    int (*checkpointed)(struct group *group, const struct snapshot_group *at, struct error *error);
    /* wal_needed() returns the oldest WAL position from which other members may still need the
     * group's entries, or UINT64_MAX if they need none. */
    uint64_t (*wal_needed)(const struct group *group);
};

extern const struct sequencer sequencer_standalone, sequencer_replicated;

#endif
