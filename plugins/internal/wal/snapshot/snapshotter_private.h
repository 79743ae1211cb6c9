/* This header holds the state that snapshotter.c and retention.c share. */
#ifndef PLUGINS_INTERNAL_WAL_SNAPSHOT_SNAPSHOTTER_PRIVATE_H
#define PLUGINS_INTERNAL_WAL_SNAPSHOT_SNAPSHOTTER_PRIVATE_H

#include "plugins/internal/wal/files/copy_watch.h"
#include "plugins/internal/wal/snapshot/bound.h"
#include "plugins/internal/wal/snapshot/capture.h"
#include "plugins/internal/wal/snapshot/pins.h"
#include "plugins/internal/wal/snapshot/retry.h"
#include "plugins/internal/wal/snapshot/snapshotter.h"

/* SNAPSHOT_AGAIN means that the next snapshot was requested just as the running one was
 * finishing. */
enum snapshotter_state { SNAPSHOT_IDLE, SNAPSHOT_WANTED, SNAPSHOT_RUNNING, SNAPSHOT_AGAIN };

struct snapshotter {
    struct wal_node *wal_node;
    pthread_t thread;
    pthread_mutex_t lock;
    pthread_cond_t changed;
    /* SNAPSHOT_WANTED and SNAPSHOT_AGAIN imply status.snapshot_running. */
    enum snapshotter_state state;
    bool stop;              /* Read atomically. */
    bool is_lent;           /* True while a dump has the checkpoint. */
    bool is_owed;           /* True if the requested snapshot has waited for a dump already. */
    bool must_catch_up;     /* True if the requested snapshot first waits for the cluster. */
    struct error result;    /* Result of the last snapshot. */
    struct retry retry;     /* Backoff for automatic snapshots. */
    struct retry repairs;   /* Backoff for the snapshots that damage in the storage tier starts. */
    struct capture capture; /* The snapshot in progress. Only the snapshot thread uses it. */
    /* A requested snapshot does not begin before this time. */
    uint64_t paused_until_ms;
    struct pins pins;
    struct bound bound;
    struct copy_watch *copies; /* NULL if copies of the directory are not detected. */
    /* A copy in progress needs the snapshot with this sequence number and the one before it. The
     * number is 0 if no copy needs a snapshot. */
    uint64_t copied;
    uint64_t newest; /* Sequence number of the newest snapshot taken since startup, or 0. */
    uint64_t wal_position_at_last; /* WAL position of the last checkpoint. */
    uint64_t applied_at_last;      /* Number of commands applied at the last checkpoint. */
    bool spare; /* True if old snapshots may exist that are kept only while disk space allows. */
};

#define SNAPSHOT_UNREADABLE                                                                        \
    "The keys are logged above. Overwrite or delete them, or restart the node, which recovers "    \
    "them from the WAL"

static inline int snapshotter_canceled(struct error *error)
{
    return error_set(error, LOOM_E_CANCELLED, "snapshot canceled: the node is shutting down");
}

/* retention_open() starts to watch for copies of the data directory. A failure is only logged. */
void retention_open(struct snapshotter *s);
/* retention_poll() protects the files of a copy that has begun, and releases those of a copy that
 * has ended. The caller holds s->lock. */
void retention_poll(struct snapshotter *s);
/* retention_prune() deletes the files that are no longer needed. Only the snapshot thread calls it,
 * without s->lock. */
void retention_prune(struct snapshotter *s);

#endif
