/* A sequencer decides the order of a group's entries.
 *
 *   queued -> executed -> appended -> durable -> committed -> replied
 *
 * Submit queues, entries, the WAL, checkpoints and applying work in the same way on every node with
 * persistence. This function table contains the differences. A standalone node numbers its entries
 * itself and commits them once they are durable (wal/standalone.c). In a cluster Raft decides
 * the order, and a command must first reach the leader (cluster/node/replicated.c).
 *
 * The code of a standalone node reaches the cluster code only through these tables and through
 * request->forget(), so it works without that code. tests/arch/dependencies.py checks this.
 *
 * Both sequencers maintain the invariant applied <= commit <= last_index. */
#ifndef PLUGINS_INTERNAL_WAL_STATE_SEQUENCER_H
#define PLUGINS_INTERNAL_WAL_STATE_SEQUENCER_H

#include "plugins/internal/wal/state/request.h"
#include "plugins/internal/wal/wal_node.h"

struct checkpoint_records;
struct cluster;
struct group;
struct history;
struct raft;

/* These functions rebuild the groups' Raft logs during recovery (cluster/node/history.h). */
struct history_ops {
    struct history *(*open)(struct wal_node *w, struct error *error);
    int (*begin)(struct history *history, const struct snapshot_group *group, bool from_other_node,
                 struct error *error);
    int (*frame)(struct history *history, const struct wal_frame *frame, bool last,
                 uint64_t *ret_stamp_ms, struct error *error);
    bool (*is_sole_copy)(const struct history *history);
    int (*start)(struct history *history, uint64_t *ret_stamp_ms, struct error *error);
    void (*close)(struct history *history);
};

/* These functions are the cluster's part in snapshots. */
struct snapshot_section_ops {
    /* They save and load the records of the membership group (group/membership_table.h). */
    int (*capture)(struct cluster *c, struct checkpoint_records *records, struct error *error);
    int (*load)(struct cluster *c, struct loom_slice records, struct error *error);
    /* group_is_loading() returns true if the group holds only a part of a received snapshot. The
     * caller holds the group's lock. snapshot/install.h describes the other two functions. */
    bool (*group_is_loading)(const struct group *group);
    bool (*installs_loading)(const struct cluster *c);
    bool (*installs_pending)(const struct cluster *c);
};

struct sequencer {
    /* ---- called on a submit queue's thread with no lock held ---- */
    /* propose() decides how a command is executed. See submit_queue_propose(). */
    enum execute_action (*propose)(struct submit_queue *queue, struct call *call,
                                   const struct store_key *key, struct request **ret);
    /* submit() executes or forwards the batched requests of a group, in order. */
    void (*submit)(struct submit_queue *queue, struct group *group, struct request_list *requests);

    /* ---- any thread ---- */
    /* Returns true if this node may propose entries for the group. */
    bool (*leads)(const struct group *group);
    /* Returns true if the group's writes are applied to this node's store. */
    bool (*applies)(const struct group *group);

    /* ---- with the group's lock held ---- */
    /* advance() releases the committed batches, and wakes a worker if there is work. */
    void (*advance)(struct submit_queue *queue, struct group *group);
    /* work() does one step of the worker's work (write/worker.h), and returns false if there is
     * none. It may release the lock meanwhile. */
    bool (*work)(struct submit_queue *queue, struct group *group);
    /* settle() returns true if a checkpoint may begin, because the data match position(). If
     * may_undo is true, it undoes uncommitted batches for that. Only the worker calls it. */
    bool (*settle)(struct group *group, bool may_undo);
    /* position() describes the group's applied state for a checkpoint. The configuration in *ret is
     * valid until the lock is released. It returns the WAL position from which recovery must read,
     * or UINT64_MAX if the group imposes no limit. */
    uint64_t (*position)(struct group *group, struct snapshot_group *ret);
    /* checkpointed() is called once that checkpoint is on disk. */
    int (*checkpointed)(struct group *group, const struct snapshot_group *at, struct error *error);
    /* wal_needed() returns the oldest WAL position from which other members may still need the
     * group's entries, or UINT64_MAX if they need none. */
    uint64_t (*wal_needed)(const struct group *group);

    /* ---- only in a cluster; these members are NULL on a standalone node ---- */
    const struct history_ops *history;
    const struct snapshot_section_ops *section;
    /* term() returns the current term of group->raft. The caller holds the group's lock. */
    uint64_t (*term)(const struct raft *raft);
    /* part_done() takes a finished request whose origin is not a client or a peer. It returns the
     * client's request if that is now finished too, and otherwise NULL. */
    struct request *(*part_done)(struct submit_queue *queue, struct request *part);
    /* before_work() runs on a queue's thread after a wakeup, before it can become a worker. */
    void (*before_work)(struct submit_queue *queue);
    /* reroute() submits the stale and held requests of each closed group that has none out. */
    void (*reroute)(struct submit_queue *queue);
    /* cluster.h describes the following functions under the prefix cluster_. */
    uint64_t (*barrier)(struct cluster *c);
    bool (*barrier_reached)(const struct cluster *c, uint64_t number);
    uint64_t (*barrier_index)(struct cluster *c, uint32_t group);
};

extern const struct sequencer sequencer_standalone, sequencer_replicated;

/* wal_node_sequencer() returns the node's sequencer. Any thread may call it. */
const struct sequencer *wal_node_sequencer(const struct wal_node *w);

#endif
