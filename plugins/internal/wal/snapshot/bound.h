/* The bound limits the size of the WAL in bytes. All its limits are multiples of one figure, the
 * interval. That is snapshot.wal_size or the size of a snapshot, whichever is larger, and less on a
 * disk that has too little space for the following limits.
 *
 * - A snapshot is due when the WAL has grown by one interval since the last snapshot began.
 * - Recovery may need the WAL from the older of the two kept snapshots on. When that part reaches
 *   three intervals, the snapshot ignores snapshot.rate, and writes proceed in step with it. At
 *   four intervals they wait until it is complete. Every snapshot admits at least a quarter of an
 *   interval, so that a WAL that is already too long does not stop all writes.
 * - A follower cannot delay the writes of its leader. It drops entries half an interval later.
 * - Obsolete segments are kept only while all segments together fit into four intervals.
 *
 * Writes never wait while snapshots fail or are disabled, while the disk is full, or while a dump
 * has the checkpoint. They also stop waiting for a snapshot that has made no progress for
 * BOUND_STUCK_MS.
 *
 * Thread: The caller holds the snapshotter's lock. The results are published in r->limits, which
 * any thread may read.
 * Cost: The functions do no I/O. */
#ifndef PLUGINS_INTERNAL_WAL_SNAPSHOT_BOUND_H
#define PLUGINS_INTERNAL_WAL_SNAPSHOT_BOUND_H

#include "plugins/internal/wal/state/node.h"

#define BOUND_INTERVALS 4u
#define BOUND_STUCK_MS 10000u

struct bound {
    /* WAL positions at which the running, the newest and the second newest snapshot began. */
    uint64_t running, newest, older;
    uint32_t percent; /* Progress of the running snapshot. */
    /* The limit at which writes are waiting, or 0, and the time at which they began to wait. */
    uint64_t waiting_at, waiting_since_ms;
};

enum bound_mode {
    BOUND_OFF,      /* No snapshot will shorten the WAL, so writes must not wait for one. */
    BOUND_IDLE,     /* A snapshot can start now. */
    BOUND_DELAYED,  /* A snapshot can start soon. */
    BOUND_SNAPSHOT, /* A snapshot is requested or running. */
};

/* bound_resize() computes the interval from the size of the last snapshot and from the disk space.
 * Do not call it during a snapshot, whose unfinished files would count as missing space. */
void bound_resize(struct wal_node *w, uint64_t snapshot_bytes);
/* bound_publish() updates r->limits, and wakes the submit queues if waiting writes may proceed.
 * now_ms is a monotonic time. */
void bound_publish(struct bound *bound, struct wal_node *w, enum bound_mode mode, uint64_t now_ms);
void bound_wake_writers(struct wal_node *w); /* Any thread may call this without a lock. */

#endif
