/* replica.h - the node's state machine behind its log: what is proposed, made durable, committed
 * and then applied, and what a restart brings back.
 *
 *   request (a client's command) -> submit queue (a thread's requests of this turn, by group)
 *     -> group: one entry in the shared log -> durable -> committed -> applied -> reply
 *
 * A single node and a cluster differ in what decides the order: state/sequencer.h.  This file
 * is what plugins/wal sees of it; submit_queue.h and request.h are the path of a command.
 *
 * Order of locks: groups (ascending) -> partitions (ascending) -> log.
 */
#ifndef PLUGINS_WAL_REPLICA_REPLICA_H
#define PLUGINS_WAL_REPLICA_REPLICA_H

#include "core/command/execute.h"
#include "core/store/store.h"
#include "plugins/wal/journal/log.h"
#include "plugins/wal/journal/snapshot.h"

#define REPLICA_GROUPS_MAX 256u
#define REPLICA_QUEUES_MAX 65u /* one for each I/O thread, and the cluster's */

struct replica_settings {
    const char *dir;
    struct disk *disk; /* NULL: the real one */
    const char *node_id;
    uint32_t n_groups; /* power of two; lowered to the number of partitions.  Fixed by the first
                        * start: a folder that says otherwise wins, with a warning */
    enum log_sync sync;
    uint32_t interval_ms;
    uint64_t segment_bytes, reserve_bytes, retain_ms, retain_bytes;
    uint64_t snapshot_entries;      /* 0: never by itself */
    uint64_t snapshot_memory_bytes; /* of pre-images */
    uint64_t snapshot_rate_bytes;   /* a second; 0: no limit */
    /* Of a group's log, at hand before its snapshot for members of a cluster that are a little
     * behind: entries, and how far back in the log; 0: as capture.c has them. */
    uint64_t trailing_entries, trailing_bytes;
    bool inline_log,
        inline_snapshots; /* no threads for them: replica_snapshot_step().  For tests */
    /* [any thread] the node cannot go on (fsync failed): say so and exit.  Does not return in
     * production. */
    void (*fatal)(void *arg, const struct error *error);
    void *arg;
};

enum replica_phase {
    REPLICA_OPENING = 0, /* reading identity and manifests */
    REPLICA_LOADING,     /* a snapshot */
    REPLICA_REPLAYING,   /* the log after it */
    REPLICA_READY,
    REPLICA_FAILED,
    REPLICA_CLOSED
};

/* For INFO, health and metrics; every number a plain copy. */
struct replica_status {
    enum replica_phase phase;
    uint32_t percent; /* of loading and replaying together */
    uint64_t done_bytes, all_bytes, replayed_entries;
    uint64_t recovery_ms; /* how long the last recovery took */
    uint64_t torn_bytes, quarantined;
    uint64_t restored_ms; /* first start on a restored backup: when that was taken; else 0 */
    uint32_t n_groups;
    uint64_t applied;         /* requests */
    uint64_t in_flight_bytes; /* appended, not yet durable */
    bool accepts_writes;      /* the disk has room */
    char refusal[256];        /* why not */
    /* snapshots */
    bool snapshot_running;
    uint64_t snapshot_running_ms; /* for so long */
    uint32_t snapshot_percent;
    uint64_t snapshot_last_ms; /* unix, of the last good one (LASTSAVE); 0: none */
    uint64_t snapshot_last_took_ms, snapshot_last_bytes, snapshot_last_records;
    bool snapshot_last_ok;
    uint64_t snapshots, snapshot_failures;
    /* Of the last one: the longest hold of a partition's lock, and the one hold of all groups'
     * locks at its beginning; how much of each was work, not waiting for a processor or a lock. */
    uint64_t snapshot_lock_max_ns, snapshot_lock_max_cpu_ns, snapshot_cut_ns, snapshot_cut_cpu_ns;
    uint64_t snapshot_memory_max_bytes;
    uint64_t entries_since_snapshot; /* writes since then */
};
struct replica_group_status {
    uint64_t term, commit, applied, last;
};

struct replica;
/* replica_open - lock the folder, read who we are.  The store is empty, and logged from now on.
 * LOOM_E_BUSY: another process holds the folder (its pid is in the sentence). */
int replica_open(const struct replica_settings *settings, struct store *store, struct replica **ret,
                 struct error *error);
/* replica_recover - load and replay, then open the log and start the groups.  Long: on a thread of
 * its own; replica_status() may be asked meanwhile, nothing else. */
int replica_recover(struct replica *replica, struct error *error);
/* replica_cancel - make a recovery under way return LOOM_E_CANCELLED soon.  [any-thread] */
void replica_cancel(struct replica *replica);
void replica_status(const struct replica *replica, struct replica_status *ret);
/* replica_sync_soon - what the log holds now goes to the disk, whatever sync says.  Returns what to
 * ask replica_is_synced() for; not 0.  [any-thread] */
uint64_t replica_sync_soon(struct replica *replica);
bool replica_is_synced(const struct replica *replica, uint64_t position);
void replica_group_status(const struct replica *replica, uint32_t group,
                          struct replica_group_status *ret);
const struct log_stats *replica_log_stats(const struct replica *replica); /* NULL before READY */
bool replica_ready(const struct replica *replica);
/* replica_newest_stamp_ms - of the recovered entries: the node's clock must not start before it. */
uint64_t replica_newest_stamp_ms(const struct replica *replica);
/* replica_set_sync, replica_set_snapshot_entries - live configuration. */
void replica_set_sync(struct replica *replica, enum log_sync sync, uint32_t interval_ms);
void replica_set_snapshot_entries(struct replica *replica, uint64_t entries);

/* replica_snapshot_start - begin one in the background.  LOOM_E_BUSY: one is running.
 * replica_snapshot_wait - until the one running is over; its result, with a sentence.
 * LOOM_E_TIMEOUT: it is not; with timeout_ms 0 at once. */
int replica_snapshot_start(struct replica *replica, struct error *error);
int replica_snapshot_wait(struct replica *replica, uint64_t timeout_ms, struct error *error);

/* replica_snapshot_step - with inline_snapshots: take the one that is wanted, here and now.  false:
 * none is, or it must wait, or it failed. */
bool replica_snapshot_step(struct replica *replica);

/* replica_snapshot_pin - keep a snapshot's files from being deleted for lease_ms (pins.h): the
 * newest one taken since the start with sequence 0, or again the one that the owner has pinned.
 * owner: not 0, one pin each.  Quick, no disk.  LOOM_E_INVALID: there is none, or its lease is
 * over; LOOM_E_LIMIT: too many owners.  [any-thread] replica_snapshot_unpin - the owner has
 * finished: the next snapshot may replace it. */
int replica_snapshot_pin(struct replica *replica, uint64_t owner, uint64_t sequence,
                         uint64_t lease_ms, uint64_t *ret_sequence, struct error *error);
void replica_snapshot_unpin(struct replica *replica, uint64_t owner);

/* replica_flush - everything proposed so far is durable.  Not on a submit queue's thread. */
int replica_flush(struct replica *replica, uint64_t timeout_ms, struct error *error);
/* replica_stop - no more proposals, no more snapshots; submit queues must have drained. */
void replica_stop(struct replica *replica);
/* replica_halt - every submit queue's thread has ended: the log is flushed and closed, no thread is
 * woken any more.  Then submit_queue_close(), then replica_close(). */
void replica_halt(struct replica *replica);
/* replica_close - flush, close the log, unlock the folder. */
void replica_close(struct replica *replica);

#endif
