/* A capture holds the state of one snapshot in progress. It records the position of every group at
 * the checkpoint, and notifies the groups once the snapshot is durable. snapshotter.c decides when
 * to take a snapshot and writes it.
 *
 * A cluster node has one additional group, the membership group. Its only record is the membership
 * table (members.h), which is not part of the store's checkpoint (checkpoint.h). */
#ifndef PLUGINS_INTERNAL_WAL_SNAPSHOT_CAPTURE_H
#define PLUGINS_INTERNAL_WAL_SNAPSHOT_CAPTURE_H

#include "plugins/internal/wal/snapshot/salvage.h"
#include "plugins/internal/wal/state/node.h"

struct capture {
    struct wal_node *wal_node;
    struct snapshotter *s;
    struct snapshot_cut cut;
    /* The groups that this node held at the checkpoint. The other arrays are indexed by id. */
    struct snapshot_group groups[WAL_NODE_IDS_MAX];
    uint16_t holders[STORE_PARTITIONS_MAX]; /* The group of each partition at the checkpoint. */
    /* For each group, the entries since the previous snapshot, counted at the checkpoint. */
    uint64_t n_entries[WAL_NODE_IDS_MAX];
    char *configs;                        /* Copies of the Raft configurations of the groups. */
    struct checkpoint_records membership; /* State of the membership group. */
    struct dedup_copy dedup[WAL_NODE_IDS_MAX];
    struct stage stages[WAL_NODE_IDS_MAX];
    struct metadata_copy catalogs[WAL_NODE_IDS_MAX];
    struct replies *replies[WAL_NODE_IDS_MAX];
    struct snapshot_writer *writer;
    struct checkpoint_records records;
    struct salvage salvage;
    uint64_t started_ns, raw_bytes, expected_bytes;
    /* Time for which the checkpoint held the locks of all groups, as elapsed time and as CPU
     * time. */
    uint64_t held_ns, held_cpu_ns;
    bool is_stale; /* True if the node tried to catch up with the cluster first, and failed. */
    bool checkpoint_open;
    uint32_t timeout_ms; /* The time for which the next attempt waits for a busy group. */
};

/* capture_begin() becomes the worker of all groups, records their positions and calls
 * checkpoint_begin(). If a group is partly loaded or stays busy, it sets *ret_loading to true and
 * starts no checkpoint. */
int capture_begin(struct capture *t, bool *ret_loading, struct error *error);
/* capture_while_paused() calls run() while the data have exactly the committed writes and cannot
 * change. It holds no lock during that call. It returns false instead if a group stays busy. */
bool capture_while_paused(struct wal_node *w, void (*run)(void *arg), void *arg);
/* capture_write_sections() writes the state that groups keep besides their keys, as of the
 * checkpoint: LOOM.ONCE tokens, staged uploads, scripts and saved replies. */
int capture_write_sections(struct capture *t, struct error *error);
/* capture_notify_groups() notifies every group that the snapshot is durable and is now the newest.
 * It takes each group's lock. */
void capture_notify_groups(struct capture *t);
void capture_free(struct capture *t);
/* capture_wal_needed() returns the oldest WAL position of any entry that a group member may still
 * request from this node, or UINT64_MAX if there is none. It takes each group's lock. */
uint64_t capture_wal_needed(struct wal_node *w);

#endif
