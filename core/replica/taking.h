/* taking.h - one snapshot being taken: where every group stands at its cut, and what each is told
 * once it is safe on disk.  Writing it, and when, is snapshotter.c's.
 *
 * On a node of a cluster there is one group more, the metadata group: its one record is the
 * registry (members.h), which cut.h knows nothing of.
 */
#ifndef CORE_REPLICA_TAKING_H
#define CORE_REPLICA_TAKING_H

#include "core/replica/replica_private.h"

struct taking {
    struct replica *r;
    struct snapshotter *s;
    struct snapshot_cut cut;
    struct snapshot_group groups[REPLICA_GROUPS_MAX + 1];
    uint64_t n_entries[REPLICA_GROUPS_MAX + 1]; /* that were new at the cut */
    char *configs;                              /* of groups in a cluster */
    size_t configs_bytes, configs_room;
    struct cut_records registry; /* the metadata group's state */
    struct once_picture once[REPLICA_GROUPS_MAX];
    struct stage stages[REPLICA_GROUPS_MAX];
    struct taking_versions {
        char *at; /* NULL: none */
        size_t bytes;
    } versions[REPLICA_GROUPS_MAX];
    struct snapshot_writer *writer;
    struct cut_records records;
    uint64_t started_ns, raw_bytes, expected_bytes;
    uint64_t held_ns, held_cpu_ns; /* all groups' locks, at the cut; of it the thread ran */
    bool cut_open;
};

/* taking_cut - where all groups stand, at one moment, and cut_begin().  Takes every group's lock.
 * *ret_loading: nothing was done, the store holds half of a group that another node has sent. */
int taking_cut(struct taking *t, bool *ret_loading, struct error *error);
/* taking_write_sections - what groups remember of LOOM.ONCE and have staged, as at the cut. */
int taking_write_sections(struct taking *t, struct error *error);
/* taking_tell - it is on disk, as the newest.  Takes each group's lock. */
void taking_tell(struct taking *t);
void taking_free(struct taking *t);
/* taking_log_needed - entries that members of a group may ask this node for lie in the log from
 * this position on; UINT64_MAX: nobody can ask.  Takes each group's lock. */
uint64_t taking_log_needed(struct replica *r);

#endif
