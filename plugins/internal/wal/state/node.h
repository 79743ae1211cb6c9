/* This header defines the node's replicated state: struct wal_node and its groups. All higher
 * layers of wal and cluster operate on these structs. */
#ifndef PLUGINS_INTERNAL_WAL_STATE_NODE_H
#define PLUGINS_INTERNAL_WAL_STATE_NODE_H

#include <pthread.h>

#include "core/base/clock.h"
#include "core/store/logged.h"
#include "plugins/internal/common/metadata.h"
#include "plugins/internal/wal/files/disk_watch.h"
#include "plugins/internal/wal/records/checkpoint.h"
#include "plugins/internal/wal/records/forward_record.h"
#include "plugins/internal/wal/records/load_eviction.h"
#include "plugins/internal/wal/records/raft_config.h"
#include "plugins/internal/wal/records/versions.h"
#include "plugins/internal/wal/state/dedup.h"
#include "plugins/internal/wal/state/group_map.h"
#include "plugins/internal/wal/state/replies.h"
#include "plugins/internal/wal/state/request.h"
#include "plugins/internal/wal/state/sequencer.h"
#include "plugins/internal/wal/state/stage.h"
#include "plugins/internal/wal/state/write_wait.h"
#include "plugins/internal/wal/wal_node.h"

#define GROUP_SET_WORDS ((WAL_NODE_IDS_MAX + 63) / 64)

/* A group_set is a bit set of group ids. */
struct group_set {
    uint64_t bits[GROUP_SET_WORDS];
};
static inline void group_set_add(struct group_set *set, uint32_t i)
{
    set->bits[i / 64] |= 1ull << (i % 64);
}
static inline void group_set_remove(struct group_set *set, uint32_t i)
{
    set->bits[i / 64] &= ~(1ull << (i % 64));
}
static inline bool group_set_has(const struct group_set *set, uint32_t i)
{
    return set->bits[i / 64] >> (i % 64) & 1;
}
uint32_t group_set_count(const struct group_set *set);
/* group_set_next() returns the lowest index in the set that is at least i, or WAL_NODE_IDS_MAX if
 * there is none. */
uint32_t group_set_next(const struct group_set *set, uint32_t i);

/* These are the levels of one group (placement/level.h). LEVEL_NONE means no limit. */
struct levels {
    int64_t bytes, items;
    /* Estimated number of keys that fit, while the node is over its capacity. It replaces `bytes`
     * between nodes of which one has a storage backend. */
    int64_t fitting_items;
};

/* This is a group's share of its members' limits (write/share.h). The group's lock protects it. */
struct group_share {
    uint32_t limited; /* The mask of the pools (pool.h) in which any of the levels applies. */
    uint32_t pools;   /* The pools that were in use when the shared pool's levels were computed. */
    /* True in a cluster with several groups, where a group never evicts for the node's excess. */
    bool is_one_of_many;
    struct pool_share {
        struct levels levels;
        bool has_grace;          /* True if the levels were computed in the phase RESTORE_LOADED. */
        enum pool_evicts evicts; /* The class of the policy for which they were computed. */
        int64_t noted_bytes, noted_items; /* The size that share_note_change() last noted. */
        int64_t spare_bytes; /* The open batch may add this much before the group is measured. */
        int64_t opened_bytes,
            opened_items; /* Its size at the batch's start, if it is one of many. */
    } of[STORE_POOLS];
};

/* These are the sizes of this node's copy of a group after some recent entries (share_sample()). */
#define SIZE_SAMPLES 8u
struct size_samples {
    uint32_t newest;
    struct size_sample {
        uint64_t index, term; /* The index is 0 if there is no sample. */
        int64_t bytes[STORE_POOLS];
    } all[SIZE_SAMPLES];
};

/* These relaxed atomics describe the command that a thread runs, or has run last. */
struct running_command {
    const char *name;
    const struct executor *executor;
};

/* This struct says which thread may change a group's data (write/worker.h). */
struct worker {
    bool is_active;
    uint32_t queue;     /* Index of the submit queue that is woken first. */
    uint64_t woken_ms;  /* Time of a wakeup that no thread has answered yet, or 0 (atomic). */
    uint32_t n_waiting; /* Number of threads that wait for is_free in worker_acquire(). */
    pthread_cond_t is_free;
    /* These atomic members describe the running command for forwarding/slow_command.h. n_steps
     * rises before and after each command, so it is odd while one runs. origin_node is 0 unless the
     * command comes from a peer and is not a fast one. */
    uint64_t n_steps, origin_node, origin_number;
    struct running_command running;
};

#define GROUP_CLIENT_SLOTS 512u

/* The lock protects Raft, the queue of batches and the kept replies. It is never held while a
 * command runs. The members marked [worker] belong to the group's worker instead. */
struct group {
    pthread_mutex_t lock;
    struct wal_node *wal_node;
    uint16_t index; /* The group's id (group_map.h). */
    /* The depth and the partitions that the group holds on this node (see group_hold()).
     * n_partitions is 0 for the membership group, and for a child that this node has not opened.
     * first_partition never changes. Threads without the lock read the other two atomically. */
    uint32_t depth, first_partition, n_partitions;
    /* splits[d] is the entry that took the group from depth d to d + 1, or zero if it is unknown or
     * belongs to an ancestor's log. */
    struct split_point splits[SNAPSHOT_DEPTH_MAX];
    bool has_left; /* True if this node has ever dropped its replica of the group. */
    /* True if this member's keys did not fit, so that they may differ from its log. That lasts
     * until another member's snapshot replaces them (cluster/check/check_memory.c), or until it has
     * logged its evictions (check_missing.c). The node takes no snapshot meanwhile, so its disk
     * still has all keys. Threads without the lock read it atomically. */
    bool lacks_keys;
    /* While it lacks keys: false if it has dropped the others too, and applies everything but the
     * keys. The worker changes it, and other threads read it atomically. */
    bool keeps_rest;
    /* While the member awaits keys: an index from which on they fit, or 0, and one at which they
     * did not. Only the cluster thread sets them (membership/awaited_keys.c). */
    uint64_t fitting_index, oversized_index;
    struct raft *raft; /* The Raft engine. It is NULL on a standalone node. */
    struct worker worker;
    /* The unresolved write batches in log order, and the batch that is being executed (group.h). */
    struct write_batch *head, **tail, *open, *spares;
    uint32_t n_spares;
    struct write_batch *garbage; /* Large resolved batches that the worker must free. */
    uint64_t last_batch, unresolved_bytes;
    /* The highest sequence number of a local client's request that has been released (atomic). */
    uint64_t released_number;
    uint64_t client_batches[GROUP_CLIENT_SLOTS]; /* [worker] See write_batch.c. */
    struct request_list ready;    /* On a standalone node: the requests that wait for the worker. */
    struct write_wait write_wait; /* [worker] */
    bool awaits_memory;   /* On a standalone node: true if the first ready request must wait. */
    struct store_log log; /* The clock and the hazards of the group's partitions. */
    uint64_t applied, applied_term, last_index;
    uint64_t commit;
    uint64_t n_entries;              /* Number of entries applied since the last snapshot. */
    uint32_t housekeeping_us;        /* 1 plus the budget of the housekeeping that is due, or 0. */
    uint32_t housekeeping_partition; /* [worker] Housekeeping continues with this partition. */
    bool housekeeping_is_behind;     /* Relaxed atomic. */
    /* [worker] LOOM.ONCE tokens. Like the keys in the store, they are replicated state. */
    struct request_dedup dedup;
    struct stage stage;          /* [worker] Uploaded large values (replicated state). */
    struct versions versions;    /* [worker] Versions of watched keys, at the leader. */
    struct record_buffer buffer; /* For encoding forwarded commands. */
    /* Atomic flag that is 1 while the queue is not empty. In a cluster it is 1 while any entry is
     * not yet durable, reported to the engine, or applied. */
    uint64_t waiting;
    struct member *member; /* Cluster state of the group, or NULL on a standalone node. */
    /* Replicated metadata: scripts, functions and users. The locks of the group's partitions
     * protect it. */
    struct metadata metadata;
    /* Replies kept for resent commands. They are saved in snapshots but may differ between
     * members. */
    struct replies replies;
    struct group_share share;
    struct size_samples sizes;
    /* [worker] The share when the open batch began. It is copied under the lock, which therefore
     * suffices to read all but spare_bytes. */
    struct group_share open_share;
};

/* The limits on the size of the WAL, which snapshot/bound.h explains. All members are relaxed
 * atomics. */
struct wal_limits {
    /* The WAL positions at which a snapshot is due, at which it ignores its rate limit, after which
     * new writes wait, and after which a follower drops entries. */
    uint64_t snapshot_at, hurry_at, writes_until, entries_until;
    uint64_t interval_bytes; /* It is 0 if the WAL is not bounded. */
    uint64_t n_waits;        /* Number of updates of the limits that found writes waiting. */
    uint64_t waited_ms;      /* The clock_boot_ms() time at which a leader last delayed a write. */
};
#define WAL_LIMITS_NONE                                                                            \
    ((struct wal_limits){UINT64_MAX, UINT64_MAX, UINT64_MAX, UINT64_MAX, 0, 0, 0})

struct wal_node {
    struct wal_node_settings settings;
    char *dir, *node_id;
    struct disk *disk;
    struct store *store;
    struct wal *log;
    int lock_fd;
    uint8_t uuid[16];
    uint64_t self; /* This node's Raft id. */
    char config_payload[RAFT_ADDRESS_BYTES + 64];
    size_t config_bytes;
    struct group_map map;
    enum wal_sync sync;   /* The fsync policy (relaxed atomic). */
    struct group *groups; /* Indexed by id. It has wal_node_ids_max() elements. */
    struct submit_queue *queues[WAL_NODE_QUEUES_MAX];
    uint32_t n_queues;
    /* The active command epochs. Access them with epochs_load() and epochs_raise(). */
    struct epochs epochs;
    uint64_t n_undone; /* Number of write batches that were undone (atomic). */
    /* Number of reads that waited for a commit (atomic). */
    uint64_t n_waiting_reads;
    uint64_t newest_timestamp_ms; /* Newest timestamp among the recovered entries (atomic). */
    /* Numbers of applied requests and of replayed entries (atomic). */
    uint64_t applied, replayed;
    /* Number of entries applied since the last snapshot (atomic). */
    uint64_t entries_since_snapshot;
    uint64_t snapshot_entries; /* Number of entries that triggers a snapshot (relaxed atomic). */
    struct wal_limits limits;
    struct load_eviction eviction; /* The evictions of the recovery. */
    uint64_t recovery_from;        /* The WAL position of the newest snapshot, or 0 (atomic). */
    uint64_t sequence; /* Sequence number of the newest snapshot. The snapshotter owns it. */
    struct wal_node_status status; /* Protected by status_lock. */
    /* Start of the running snapshot, by clock_boot_ms(). Protected by status_lock. */
    uint64_t snapshot_began_ms;
    pthread_mutex_t status_lock;
    uint32_t cancelled, stopping, phase; /* These flags and the phase are atomic. */
    struct snapshotter *snapshotter, *snapshotter_ended;
    /* Atomic flag for snapshotter_start_if_due(). It is set when the disk becomes full or has free
     * space again. */
    uint32_t disk_space_changed;
    bool disk_stalled; /* True while an operation of the WAL does not return (relaxed atomic). */
    /* In a cluster: true while disk faults may leave a group without a majority that can store
     * entries (relaxed atomic). */
    bool majority_at_fault;
    struct disk_watch watch; /* The WAL reaches the disk through this wrapper. */
    const struct sequencer *sequencer;
    struct cluster *cluster; /* NULL on a standalone node. */
};

static inline uint32_t wal_node_membership_id(const struct wal_node *w) { return w->map.n_initial; }
/* wal_node_n_groups() returns the number of data groups. While groups are being split, it includes
 * the children that the current doubling has yet to create. It can rise at any time. */
static inline uint32_t wal_node_n_groups(const struct wal_node *w)
{
    return __atomic_load_n(&w->map.n_groups, __ATOMIC_ACQUIRE);
}
/* The ids of those groups and of the membership group are 0 to wal_node_n_ids() - 1. It never
 * exceeds wal_node_ids_max(), which is the size for arrays that are indexed by id. */
static inline uint32_t wal_node_n_ids(const struct wal_node *w) { return wal_node_n_groups(w) + 1; }
static inline uint32_t wal_node_ids_max(const struct wal_node *w)
{
    return w->map.n_groups_max + 1;
}
static inline bool wal_node_is_data_group(const struct wal_node *w, uint32_t id)
{
    return id != wal_node_membership_id(w) && id < wal_node_n_ids(w);
}
/* DATA_GROUPS_EACH() loops over the ids of the groups that wal_node_n_groups() counts. */
#define DATA_GROUPS_EACH(i, w)                                                                     \
    for (uint32_t i = 0; i < wal_node_n_ids(w); i += 1 + (i + 1 == wal_node_membership_id(w)))

static inline bool wal_node_lacks_keys(const struct wal_node *w)
{
    for (uint32_t i = 0; w->cluster != NULL && i < wal_node_ids_max(w); i++)
        if (LOAD_ACQUIRE(w->groups[i].lacks_keys)) return true;
    return false;
}
#define WAL_NODE_LACKS_KEYS "this node waits for a copy of its keys that fits in its memory"

/* wal_node_writes_wait() returns true while new writes must wait for a snapshot to shorten the
 * WAL. */
static inline bool wal_node_writes_wait(const struct wal_node *w)
{
    return wal_position(w->log) > LOAD_RELAXED(w->limits.writes_until);
}

/* group_hold() makes a data group the holder of its range at the given depth, and updates the
 * routes. For a split, call it for the child and then for the parent. It only changes the tables:
 * the caller attaches the log, the versions and the metadata to the partitions. The caller holds
 * the group's lock and is its worker, or is the recovery. */
void group_hold(struct group *group, uint32_t depth);

/* These functions return the holder of a partition or slot, which is not always its route. */
static inline struct group *group_of_partition(struct wal_node *w, uint32_t partition)
{
    return &w->groups[__atomic_load_n(&w->map.holders[partition], __ATOMIC_ACQUIRE)];
}

static inline struct group *group_of_slot(struct wal_node *w, uint16_t slot)
{
    return group_of_partition(w, store_partition_of_slot(w->store, slot)->index);
}

/* group_timestamp() moves the group's clock forward to now_ms and returns it. Any thread may call
 * it. The caller of the other group functions holds the group's lock. */
static inline uint64_t group_timestamp(struct group *group, uint64_t now_ms)
{
    return store_log_advance(&group->log, now_ms);
}
/* A group's state outside the store is saved in sections of its snapshot. group_load_section()
 * loads one section. It fails with LOOM_E_CORRUPT or LOOM_E_NOMEM. */
int group_load_section(struct group *group, struct loom_slice section, struct error *error);
void group_clear_sections(struct group *group);
/* group_clear_partition() removes all keys from the group's i-th partition. The group's worker
 * calls it without the group's lock. */
void group_clear_partition(struct group *group, uint32_t i);
/* group_keeps_rest() drops the remaining keys of a group that lacks some if they have outgrown the
 * process, and returns group->keeps_rest. The group's worker calls it without the group's lock. */
bool group_keeps_rest(struct group *group);
/* group_clear() empties all sections and partitions of the group during recovery. */
void group_clear(struct group *group);

/* wal_node_attach_logs() gives each group of a cluster its own log. On a standalone node, all
 * partitions share the log of group 0. Call it during initialization. */
int wal_node_attach_logs(struct wal_node *w, struct error *error);

/* group_attach() connects the n partitions from the group's first one on to its log, versions and
 * metadata. It takes their locks, and fails with LOOM_E_NOMEM. The caller is the worker of their
 * present holder, or is the recovery. */
int group_attach(struct group *group, uint32_t n, struct error *error);
/* wal_node_hold_groups() gives the groups of a cluster the ranges that a snapshot records, or their
 * first ranges if cut is NULL. Recovery calls it while the store is empty.
 * Errors: LOOM_E_CONFIG if the store has too few partitions, LOOM_E_CORRUPT, LOOM_E_NOMEM. */
int wal_node_hold_groups(struct wal_node *w, const struct snapshot_cut *cut, struct error *error);

/* wal_node_broken() reports an error after which the node cannot continue. It calls
 * settings.fatal(). Any thread may call it. */
void wal_node_broken(struct wal_node *w, const struct error *error);
void wal_node_set_phase(struct wal_node *w, enum wal_node_phase phase);
/* The reason why a node with a stalled disk refuses writes. The argument is the data directory. */
#define WAL_NODE_STALLED                                                                           \
    "disk stalled: an operation in %.150s does not return. Check the device and the kernel's log"
/* wal_node_is_blocked() returns true if disk faults keep this node's writes from being
 * committed. */
bool wal_node_is_blocked(const struct wal_node *w);
/* wal_node_refusal() returns the error reply for writes if they are currently refused, and
 * otherwise NULL. It may format the reply in buffer. */
const char *wal_node_refusal(struct wal_node *w, char *buffer, size_t bytes);

/* wal_node_write_durably() appends frames to the WAL as one atomic batch and waits until they are
 * durable. It is used when a group starts. */
int wal_node_write_durably(struct wal_node *w, struct wal_frame *frames, size_t n,
                           struct error *error);

/* id_text() formats a disk's UUID or a cluster id as 32 hex digits. id_parse() parses that form and
 * returns false if the text is invalid. */
#define ID_TEXT_BYTES 33
void id_text(const uint8_t id[16], char ret[ID_TEXT_BYTES]);
bool id_parse(const char *text, uint8_t ret[16]);

#endif
