/* A write batch is the set of requests that a group's worker (worker.h) executes together. Its
 * effects become one log entry, and its replies and messages are held until that entry is
 * committed.
 *
 *   open --seal--> sealed --propose--> proposed --commit--> released
 *
 * In a cluster, two more things can happen to a batch before it is released:
 * - It is abandoned if this node stops leading. Its requests then return to their sessions. The
 *   batch itself stays, because its entry may still be committed.
 * - It is undone if the store must return to the committed state, for another leader's entries or
 *   for a snapshot. If its entry is committed after that, the entry is applied as on a follower.
 *
 * A standalone node has one log for all groups, and keeps its batches in group 0. It undoes them
 * only for a snapshot on a full disk. */
#ifndef PLUGINS_INTERNAL_WAL_WRITE_GROUP_H
#define PLUGINS_INTERNAL_WAL_WRITE_GROUP_H

#include "plugins/internal/wal/state/delivery.h"
#include "plugins/internal/wal/state/node.h"

struct write_batch {
    struct write_batch *next;
    struct write_batch *older; /* The next batch to undo, during an undo. */
    struct effects effects;    /* Once the batch is sealed, effects.redo is the entry's payload. */
    struct epochs epochs;
    struct request_list requests; /* The executed requests whose replies wait for the commit. */
    struct request_list reads;    /* Executed reads that wait for no batch. */
    struct request_list waiting;  /* Executed reads that wait for batch `waiting_for`. */
    uint64_t waiting_for;
    struct staged *uploads;     /* The uploads that the requests have consumed. */
    uint64_t start_ms;          /* No request of the batch ran at an earlier time. */
    size_t head_bytes;          /* The size of the payload's header. */
    uint64_t bytes;             /* The batch's part of group->unresolved_bytes. */
    uint64_t staged_bytes;      /* The size of the group's uploads before the batch. */
    uint64_t session_id;        /* The forwarding session of the latest note. */
    struct record_number local; /* The highest number among the requests of local clients. */
    uint8_t flags;              /* The flags of the log entry. */
    bool has_entry;             /* False if the batch holds only replies. */
    bool is_abandoned, is_undone;
    bool awaits_memory; /* True if the batch has ended before a write that must wait. */
    bool is_broken;     /* True if a rollback has failed, which stops the node. */

    /* The indexes of the first and the last Raft entry of the payload, or 0 until they are
     * proposed. */
    uint64_t first_index, index, term;
    size_t proposed_bytes;
    /* On a standalone node: the WAL positions of the entry and after the entry. */
    uint64_t first_position, position;
};

/* ---- write_batch.c: for the group's worker, without the group's lock
 * -------------------------- */

/* write_batch_execute() executes requests in order. It returns the requests that it has left
 * because the batch is full, or because the first of them must wait (state/write_wait.h). */
struct request *write_batch_execute(struct submit_queue *queue, struct group *group,
                                    struct request *requests);

/* write_batch_seal() completes the payload of the open batch. If memory is exhausted, it undoes the
 * batch and gives its requests an error reply. */
void write_batch_seal(struct submit_queue *queue, struct group *group);

/* write_batch_lock() locks the partitions of a batch for an undo. */
void write_batch_lock(const struct write_batch *batch);
void write_batch_unlock(const struct write_batch *batch);

/* ---- group.c: with the group's lock held
 * ------------------------------------------------------ */

/* group_window_bytes() returns the memory that the group's unresolved batches may use at the
 * moment. It needs no lock. */
uint64_t group_window_bytes(const struct group *group);

/* group_has_capacity() returns false while the unresolved batches use too much memory to open
 * another. */
bool group_has_capacity(const struct group *group);

/* group_open_batch() sets group->open to an empty batch. It returns false if memory is
 * exhausted. */
bool group_open_batch(struct submit_queue *queue, struct group *group);

/* group_close_batch() ends group->open. It queues and returns the batch if it has an entry or held
 * replies, and otherwise frees it and returns NULL. The caller has taken its reads. */
struct write_batch *group_close_batch(struct group *group);

/* group_release_batch() removes the oldest batch, which is committed. It sends the batch's messages
 * and delivers its requests. group_drop_batch() removes it without doing so. */
void group_release_batch(struct submit_queue *queue, struct group *group);
void group_drop_batch(struct group *group);

/* group_undo_batches() takes back the changes of all queued batches. The caller is the group's
 * worker, and the lock is released meanwhile.
 * Errors: LOOM_E_STATE, with nothing changed, if a batch has no undo. After any other error the
 * group's data must not be used. */
int group_undo_batches(struct group *group);

/* group_free_garbage() frees group->garbage, and returns false if there is none. The caller is the
 * group's worker, and the lock is released meanwhile. */
bool group_free_garbage(struct group *group);

/* group_has_changes() returns true if the store holds changes of a queued batch. */
bool group_has_changes(const struct group *group);

/* group_free_batches() frees all batches and their requests when the node stops. */
void group_free_batches(struct group *group);

/* group_applied() records that the log has been applied up to index. */
static inline void group_applied(struct group *group, uint64_t index)
{
    __atomic_store_n(&group->applied, index, __ATOMIC_RELEASE);
    METRIC_ADD(group->n_entries, 1);
    __atomic_fetch_add(&group->wal_node->entries_since_snapshot, 1, __ATOMIC_RELAXED);
}

/* group_refuse_all() completes requests with the error for exhausted memory. */
void group_refuse_all(struct submit_queue *queue, struct request *requests);

#endif
