/* capture.h - one snapshot being taken: where every group stands at its checkpoint, and what each
 * is told once it is safe on disk.  Writing it, and when, is snapshotter.c's.
 *
 * On a node of a cluster there is one group more, the metadata group: its one record is the
 * registry (members.h), which checkpoint.h knows nothing of.
 */
#ifndef PLUGINS_WAL_REPLICA_SNAPSHOT_CAPTURE_H
#define PLUGINS_WAL_REPLICA_SNAPSHOT_CAPTURE_H

#include "plugins/wal/replica/state/node.h"

struct capture {
    struct replica *r;
    struct snapshotter *s;
    struct snapshot_cut cut;
    struct snapshot_group groups[REPLICA_GROUPS_MAX + 1];
    uint64_t n_entries[REPLICA_GROUPS_MAX + 1]; /* that were new at the checkpoint */
    char *configs;                              /* copies */
    struct checkpoint_records registry;         /* the metadata group's state */
    struct dedup_copy dedup[REPLICA_GROUPS_MAX];
    struct stage stages[REPLICA_GROUPS_MAX];
    struct catalog_copy catalogs[REPLICA_GROUPS_MAX];
    struct replies *replies[REPLICA_GROUPS_MAX];
    struct capture_versions {
        char *at; /* NULL: none */
        size_t bytes;
    } versions[REPLICA_GROUPS_MAX];
    struct snapshot_writer *writer;
    struct checkpoint_records records;
    uint64_t started_ns, raw_bytes, expected_bytes;
    uint64_t held_ns, held_cpu_ns; /* all groups' locks, at the checkpoint; of it the thread ran */
    bool checkpoint_open;
};

/* capture_begin - where all groups stand, at one moment, and checkpoint_begin().  Takes every
 * group's lock.  *ret_loading: nothing was done, the store holds half of a group that another node
 * has sent. */
int capture_begin(struct capture *t, bool *ret_loading, struct error *error);
/* capture_write_sections - what groups remember of LOOM.ONCE, what they have staged, their scripts
 * and kept replies, as at the checkpoint. */
int capture_write_sections(struct capture *t, struct error *error);
/* capture_tell - it is on disk, as the newest.  Takes each group's lock. */
void capture_tell(struct capture *t);
void capture_free(struct capture *t);
/* capture_log_needed - entries that members of a group may ask this node for lie in the log from
 * this position on; UINT64_MAX: no member can ask.  Takes each group's lock. */
uint64_t capture_log_needed(struct replica *r);

#endif
