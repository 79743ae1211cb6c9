/* The snapshotter is the thread that takes this node's snapshots. Its functions for other
 * components are declared in wal_node.h. */
#ifndef PLUGINS_INTERNAL_WAL_SNAPSHOT_SNAPSHOTTER_H
#define PLUGINS_INTERNAL_WAL_SNAPSHOT_SNAPSHOTTER_H

#include "plugins/internal/wal/state/node.h"

int snapshotter_open(struct wal_node *w, struct error *error);
/* snapshotter_close() stops the thread. snapshotter_free() frees the state later, when the WAL node
 * is freed. */
void snapshotter_close(struct wal_node *w);
void snapshotter_free(struct wal_node *w);
void snapshotter_start_if_due(struct wal_node *w); /* Starts an automatic snapshot if one is due. */
/* snapshotter_request() starts a snapshot now. It returns false if one is in progress or is
 * impossible, or the last one failed recently. snapshotter_idle() returns true if no snapshot is in
 * progress or requested. snapshotter_pin() is like wal_node_snapshot_pin(), but accepts any
 * snapshot in the data directory and does nothing if the pin table is full. [any-thread] */
bool snapshotter_request(struct wal_node *w);
bool snapshotter_idle(struct wal_node *w);
void snapshotter_pin(struct wal_node *w, uint64_t owner, uint64_t sequence, uint64_t lease_ms);
/* snapshotter_pause() returns true if no snapshot is being taken. Otherwise it briefly delays the
 * next one, so that a caller that keeps trying succeeds after the current one. [any-thread] */
bool snapshotter_pause(struct wal_node *w);
/* snapshotter_lend() returns true if the caller may begin a checkpoint of its own. Until
 * snapshotter_take_back(), no snapshot begins, and writes do not wait for one. A caller that keeps
 * trying takes turns with the snapshots, so neither can starve the other. [any-thread] */
bool snapshotter_lend(struct wal_node *w);
void snapshotter_take_back(struct wal_node *w);
/* snapshotter_delay() briefly delays the next snapshot, in favor of such a caller. [any-thread] */
void snapshotter_delay(struct wal_node *w);
/* snapshotter_has_failed() returns true if automatic snapshots are delayed because the last one
 * failed. snapshotter_forget_failure() ends that delay. [any-thread] */
bool snapshotter_has_failed(struct wal_node *w);
void snapshotter_forget_failure(struct wal_node *w);

#endif
