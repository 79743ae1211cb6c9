/* A WAL node is the node's state machine together with its write-ahead log (WAL). A write is
 * proposed, made durable, committed and then applied. After a restart it recovers the data
 * from a snapshot and the WAL.
 *
 *   request (a client's command) -> submit queue (one thread's requests, batched by group)
 *     -> group: one entry in the shared WAL -> durable -> committed -> applied -> reply
 *
 * A standalone node and a cluster differ only in how entries are ordered (state/sequencer.h). This
 * header is the interface that plugins/internal/wal uses. submit_queue.h and request.h describe the
 * path of a command.
 *
 * Locks: The lock order is groups (ascending), then partitions (ascending), then the WAL. */
#ifndef PLUGINS_INTERNAL_WAL_WAL_NODE_H
#define PLUGINS_INTERNAL_WAL_WAL_NODE_H

#include "core/command/execute.h"
#include "plugins/internal/wal/files/snapshot.h"
#include "plugins/internal/wal/files/wal.h"

#define WAL_NODE_GROUPS_MAX 256u
#define WAL_NODE_IDS_MAX (WAL_NODE_GROUPS_MAX + 1) /* The data groups plus the membership group. */
#define WAL_NODE_QUEUES_MAX 65u /* One queue for each I/O thread, plus the cluster's queue. */

struct wal_node_settings {
    const char *dir;
    struct disk *disk; /* Disk implementation. NULL selects the real file system. */
    const char *node_id;
    /* Number of Raft groups at the first start: a power of two, capped at n_groups_max.
     * If the data directory has a different value, that value is used and a warning is logged. */
    uint32_t n_groups;
    uint32_t n_groups_max; /* A power of two up to the number of partitions, which 0 selects. */
    /* Memory for the cached log entries of all groups. 0 selects a fixed size for each group. */
    uint64_t cache_bytes;
    enum wal_sync sync;
    uint32_t interval_ms;
    uint64_t segment_bytes, reserve_bytes, retain_ms, retain_bytes;
    /* Number of entries after which a snapshot starts automatically. 0 disables automatic
     * snapshots. */
    uint64_t snapshot_entries;
    /* Growth of the WAL after which a snapshot is due (snapshot/bound.h). With 0, the size of the
     * WAL is not bounded. */
    uint64_t snapshot_wal_bytes;
    /* If true, the files that a copy of the directory needs are kept while it runs. disk must then
     * be copy_watch_disk(). */
    bool watch_copies;
    /* True if restored keys were protected (core/store/restore.h) when the node last ran. */
    bool has_restored_keys;
    /* Memory limit for the old values (pre-images) that a running snapshot must keep. */
    uint64_t snapshot_memory_bytes;
    /* Limit in bytes per second for writing snapshots. 0 means unlimited. */
    uint64_t snapshot_rate_bytes;
    /* Amount of a group's Raft log that is kept before its snapshot, for members that lag slightly.
     * The limits are a number of entries and a distance in WAL bytes. 0 selects the defaults in
     * capture.c. */
    uint64_t trailing_entries, trailing_bytes;
    bool inline_wal,
        /* If set, the WAL or the snapshots get no background thread. Tests use this, with
         * wal_node_snapshot_step(). */
        inline_snapshots;
    /* fatal() must log the error and exit, because the node cannot continue (for example after a
     * failed fsync). It does not return in production. Any thread may call it. */
    void (*fatal)(void *arg, const struct error *error);
    void *arg;
};

enum wal_node_phase {
    WAL_NODE_OPENING = 0, /* Reading the node identity and the manifests. */
    WAL_NODE_LOADING,     /* Loading a snapshot. */
    WAL_NODE_REPLAYING,   /* Replaying the WAL after the snapshot. */
    WAL_NODE_READY,
    WAL_NODE_FAILED,
    WAL_NODE_CLOSED
};

/* The state of the disk of a data directory, or a loss of its WAL (wal.h). The values are part of
 * the peer protocol. */
enum disk_fault { DISK_FAULT_NONE, DISK_FAULT_FULL, DISK_FAULT_STALLED, DISK_FAULT_LOST };

/* wal_node_status is a copy of the node's statistics for INFO, health checks and metrics. */
struct wal_node_status {
    enum wal_node_phase phase;
    uint32_t percent; /* Combined progress of loading and replaying. */
    uint64_t done_bytes, all_bytes, replayed_entries;
    uint64_t recovery_ms; /* Duration of the last recovery. */
    uint64_t torn_bytes, quarantined;
    /* On the first start from a restored backup, the time at which the backup was taken. Otherwise
     * 0. */
    uint64_t restored_ms;
    /* The limit that the recovered data exceeded, or "", and the evictions that the WAL held. */
    char excess[160];
    uint64_t n_replayed_evictions;
    uint32_t n_groups, n_initial_groups; /* The current number, and that of the first start. */
    uint64_t applied;                    /* Number of requests applied. */
    /* Numbers of batches rolled back, and of reads that waited for a
     * commit. */
    uint64_t n_undone, n_waiting_reads;
    uint64_t in_flight_bytes; /* Bytes appended to the WAL that are not yet durable. */
    bool accepts_writes;      /* True if the WAL accepts writes, that is, it has no disk fault. */
    enum disk_fault disk_fault;
    char refusal[256]; /* Reason why writes are refused. */
    /* The following members describe snapshots. */
    bool snapshot_running;
    bool snapshot_awaits_dump;    /* True while a dump keeps any snapshot from beginning. */
    uint64_t snapshot_running_ms; /* Time for which the current snapshot has been running. */
    uint32_t snapshot_percent;
    /* Unix time of the last successful snapshot (LASTSAVE), or 0 if there is none. */
    uint64_t snapshot_last_ms;
    uint64_t snapshot_last_took_ms, snapshot_last_bytes, snapshot_last_records;
    bool snapshot_last_ok;
    uint64_t snapshots, snapshot_failures;
    uint64_t snapshot_last_stale; /* Value of `snapshots` after the last stale snapshot, or 0. */
    /* Lock times of the last snapshot. lock_max is the longest time for which a partition's lock
     * was held. cut is the time for which all groups' locks were held at the start. The cpu values
     * exclude time spent waiting for a processor or a lock. */
    uint64_t snapshot_lock_max_ns, snapshot_lock_max_cpu_ns, snapshot_cut_ns, snapshot_cut_cpu_ns;
    uint64_t snapshot_memory_max_bytes;
    /* Growth of the WAL after which a snapshot is due, and a count that grows while writes wait for
     * a snapshot. */
    uint64_t snapshot_interval_bytes, snapshot_waits;
    uint64_t entries_since_snapshot; /* Number of entries applied since the last snapshot. */
};
struct wal_node_group_status {
    uint64_t term, commit, applied, last;
};

struct wal_node;
/* wal_node_open() locks the data directory and reads the node's identity. The store must be empty,
 * and from now on writes to it go through the WAL. The function returns LOOM_E_BUSY if another
 * process holds the directory. The error message then contains the pid of that process. */
int wal_node_open(const struct wal_node_settings *settings, struct store *store,
                  struct wal_node **ret, struct error *error);
/* wal_node_open_in_memory() creates only the groups, for cache mode. The node has no directory
 * and no WAL, and the store stays unlogged. The node's id is a hash of its name, and its UUID is
 * random. The function returns 0 or LOOM_E_NOMEM. */
int wal_node_open_in_memory(const struct wal_node_settings *settings, struct store *store,
                            struct wal_node **ret, struct error *error);
/* wal_node_recover() loads the snapshot, replays the WAL, opens the WAL for writing and starts the
 * groups. It can take long, so run it on its own thread. Meanwhile other threads may call only
 * wal_node_status() and wal_node_cancel(). */
int wal_node_recover(struct wal_node *wal_node, struct error *error);
/* wal_node_cancel() makes a recovery in progress return LOOM_E_CANCELLED soon. Any thread may call
 * it. */
void wal_node_cancel(struct wal_node *wal_node);
void wal_node_status(const struct wal_node *wal_node, struct wal_node_status *ret);
/* wal_node_watch_disk() must be called several times per second, always by the same thread. It
 * marks the disk as stalled, and returns true, while an operation of the WAL has been running for
 * timeout_ms. wal_node_probe_disk() gives an idle WAL such an operation. Neither function waits for
 * the disk. */
bool wal_node_watch_disk(struct wal_node *wal_node, uint64_t now_ms, uint32_t timeout_ms);
void wal_node_probe_disk(struct wal_node *wal_node);
/* wal_node_check_files() fails if a recovery would not find the WAL. It waits for the disk. */
int wal_node_check_files(struct wal_node *wal_node, struct error *error);
/* wal_node_disk_fault() returns the state of this node's disk. Any thread may call it. */
enum disk_fault wal_node_disk_fault(const struct wal_node *wal_node);
/* wal_node_sync_soon() requests an fsync of the current contents of the WAL, regardless of the sync
 * policy. It returns a non-zero position to pass to wal_node_is_synced(). Any thread may call
 * it. */
uint64_t wal_node_sync_soon(struct wal_node *wal_node);
bool wal_node_is_synced(const struct wal_node *wal_node, uint64_t position);
void wal_node_group_status(const struct wal_node *wal_node, uint32_t group,
                           struct wal_node_group_status *ret);
/* wal_node_log_stats() returns the WAL's statistics, or NULL before WAL_NODE_READY. */
const struct wal_stats *wal_node_log_stats(const struct wal_node *wal_node);
bool wal_node_ready(const struct wal_node *wal_node);
/* wal_node_newest_timestamp_ms() returns the newest timestamp among the recovered entries. The
 * node's clock must not start before that time. */
uint64_t wal_node_newest_timestamp_ms(const struct wal_node *wal_node);
/* wal_node_set_sync() and wal_node_set_snapshot_entries() change settings at run time. */
void wal_node_set_sync(struct wal_node *wal_node, enum wal_sync sync, uint32_t interval_ms);
void wal_node_set_snapshot_entries(struct wal_node *wal_node, uint64_t entries);

/* wal_node_snapshot_start() starts a snapshot in the background. It returns LOOM_E_BUSY if a
 * snapshot is already running.
 *
 * wal_node_snapshot_wait() waits for the running snapshot and returns its result. It returns
 * LOOM_E_TIMEOUT if the snapshot has not finished within timeout_ms. With a timeout of 0 it does
 * not block. */
int wal_node_snapshot_start(struct wal_node *wal_node, struct error *error);
int wal_node_snapshot_wait(struct wal_node *wal_node, uint64_t timeout_ms, struct error *error);

/* wal_node_snapshot_start_current() is like wal_node_snapshot_start(), but the snapshot thread of a
 * cluster member first waits for the writes that any node has acknowledged. If that times out, the
 * snapshot is still taken, and is reported as stale. Do not use it with inline_snapshots. */
int wal_node_snapshot_start_current(struct wal_node *wal_node, struct error *error);
#define SNAPSHOT_STALE                                                                             \
    "the snapshot was written but may lack acknowledged writes: this node could not catch up "     \
    "with the cluster. Check `loomctl cluster status`, and run SAVE again"

/* wal_node_snapshot_step() takes a requested snapshot synchronously, for use with inline_snapshots.
 * It returns false if no snapshot is requested, if the snapshot must wait, or if it failed. */
bool wal_node_snapshot_step(struct wal_node *wal_node);

/* wal_node_snapshot_pin() protects a snapshot's files from deletion for lease_ms (pins.h). A
 * sequence of 0 pins the newest snapshot taken since startup. Another sequence renews the owner's
 * existing pin. owner must not be 0, and each owner has one pin. The function does no disk I/O, and
 * any thread may call it.
 * Errors: LOOM_E_INVALID if the snapshot does not exist or its lease has expired, and LOOM_E_LIMIT
 * if there are too many owners.
 *
 * wal_node_snapshot_unpin() releases the owner's pin, so that the next snapshot may replace the
 * files. */
int wal_node_snapshot_pin(struct wal_node *wal_node, uint64_t owner, uint64_t sequence,
                          uint64_t lease_ms, uint64_t *ret_sequence, struct error *error);
void wal_node_snapshot_unpin(struct wal_node *wal_node, uint64_t owner);

/* wal_node_flush() waits until all entries proposed so far are durable. Do not call it on the
 * thread of a submit queue. */
int wal_node_flush(struct wal_node *wal_node, uint64_t timeout_ms, struct error *error);
/* wal_node_stop() refuses all further proposals and snapshots. The submit queues must have
 * drained. */
void wal_node_stop(struct wal_node *wal_node);
/* wal_node_halt() flushes and closes the WAL, after which no thread is woken any more. The threads
 * of all submit queues must have ended. Afterwards call submit_queue_close() and then
 * wal_node_close(). */
void wal_node_halt(struct wal_node *wal_node);
/* wal_node_close() flushes and closes the WAL, unlocks the data directory and frees the node. */
void wal_node_close(struct wal_node *wal_node);

#endif
