/* This file rebuilds a group's data from the local snapshot and Raft log (see member.h).
 *
 *   clear the partitions -> load the snapshot -> apply the entries up to group->applied again
 *
 * group->applied does not change meanwhile, and neither do the kept replies, which never depend on
 * an uncommitted batch. The member counts as installing, so the log is not trimmed and no snapshot
 * begins. Nothing is written to disk, and a crash therefore needs no special recovery. */
#include "plugins/internal/cluster/group/member.h"

#include <inttypes.h>
#include <stdio.h>

#include "core/base/log.h"
#include "core/base/mem.h"
#include "core/base/stall.h"
#include "plugins/internal/wal/records/checkpoint_load.h"
#include "plugins/internal/wal/write/group.h"

void member_begin_reload(struct group *group)
{
    struct member *m = group->member;

    member_recall(group);
    for (struct write_batch *batch = group->head; batch != NULL; batch = batch->next) {
        if (!batch->is_undone) __atomic_fetch_add(&group->replica->n_undone, 1, __ATOMIC_RELAXED);
        batch->is_undone = true;
    }
    STORE_RELAXED(group->log.is_writable, false);
    STORE_RELAXED(m->leads, 0);
    STORE_RELAXED(m->data, DATA_RELOADING);
    m->reload = (struct reload){0};
    member_add_job(group, JOB_RELOAD);
    __atomic_fetch_add(&group->replica->n_reloads, 1, __ATOMIC_RELAXED);
    LOG_WARN("replica",
             "reloading group %u from the local snapshot and WAL: its uncommitted changes cannot "
             "be rolled back in memory. Other members serve the group meanwhile",
             group->index);
}

/* lock_metadata() keeps readers away from the group's metadata, and returns the locked
 * partition. */
static struct partition *lock_metadata(const struct group *group)
{
    struct partition *p = store_partition(group->replica->store, group->first_partition);

    partition_apply(p, 0);
    return p;
}

static int reload_section(void *group, struct loom_slice section, struct error *error)
{
    if (section.len > 0 && section.data[0] == REPLIES_TAG) return 0;
    struct partition *locked = lock_metadata(group);
    int rc = group_load_section(group, section, error);

    partition_unlock(locked);
    return rc;
}

static int reload_block(void *arg, uint16_t index, struct loom_slice records, uint64_t n,
                        struct error *error)
{
    struct group *group = arg;

    (void)index;
    return checkpoint_load(group->replica->store, records, n, reload_section, group, error);
}

/* index_in() returns the last entry of a group that a snapshot contains. It returns 0 if the
 * snapshot does not have the group with its present range. */
static uint64_t index_in(const struct snapshot_found *found, const struct group *group)
{
    for (uint32_t i = 0; i < found->cut.n_groups; i++) {
        bool is_same_range = found->cut.groups[i].group == group->index &&
                             found->cut.groups[i].depth == group->depth;

        if (member_may_use_snapshot(group, found->cut.groups[i].term) && is_same_range)
            return found->cut.groups[i].index;
    }
    return 0;
}

/* open_snapshot() opens the newest snapshot that the entries from `first` to `last` continue. It
 * opens none if there is none and the log is complete. */
static int open_snapshot(struct group *group, uint64_t first, uint64_t last, struct error *error)
{
    const struct replica *r = group->replica;
    struct reload *reload = &group->member->reload;
    struct snapshot_found *found = mem_alloc(MEM_OTHER, SNAPSHOT_FOUND_MAX * sizeof *found);
    char name[SNAPSHOT_FILE_NAME_BYTES], path[4096];
    size_t n = 0;

    if (found == NULL) return error_set(error, LOOM_E_NOMEM, "out of memory");
    int rc = snapshot_list(r->disk, r->dir, found, &n, NULL, NULL, error);

    for (size_t i = 0; rc == 0 && i < n && reload->index == 0; i++) {
        const struct snapshot_file *file = snapshot_manifest_file(&found[i], group->index);
        uint64_t index = index_in(&found[i], group);
        bool joins_log = index != 0 && index + 1 >= first && index <= last;

        if (file == NULL || !joins_log) continue;
        reload->index = index;
        reload->file = *file;
        snapshot_file_name(file, name);
        snprintf(path, sizeof path, "%.4000s/%s", r->dir, name);
        rc = snapshot_reader_open(r->disk, path, &reload->file, reload_block, group,
                                  &reload->reader, error);
    }
    for (size_t i = 0; i < n; i++) snapshot_found_free(&found[i]);
    mem_free(MEM_OTHER, found);
    if (rc == 0 && reload->index == 0 && group->depth > 0)
        return error_set(error, LOOM_E_BUSY,
                         "no snapshot has been taken since its split. Restart the node, which "
                         "then recovers the group from the WAL");
    if (rc == 0 && reload->index + 1 < first)
        return error_set(error, LOOM_E_STATE, "no snapshot reaches entry %" PRIu64, first - 1);
    return rc;
}

/* load_next() clears one partition or loads one block, without the group's lock. */
static int load_next(struct group *group, struct error *error)
{
    struct reload *reload = &group->member->reload;
    uint64_t first = group->member->cache.first, last = group->applied;
    bool has_more = true;
    int rc = 0;

    pthread_mutex_unlock(&group->lock);
    if (reload->reader != NULL) {
        rc = snapshot_reader_step(reload->reader, &has_more, error);
    } else if (reload->n_cleared < group->n_partitions) {
        group_clear_partition(group, reload->n_cleared++);
    } else {
        struct partition *locked = lock_metadata(group);

        group_clear_worker_sections(group);
        partition_unlock(locked);
        rc = open_snapshot(group, first, last, error);
        has_more = reload->reader != NULL;
    }
    if (!has_more) {
        snapshot_reader_close(reload->reader);
        reload->reader = NULL;
        reload->is_loaded = true;
    }
    stall_lock(&group->lock);
    return rc;
}

void member_reload_step(struct group *group)
{
    ASSERT(group->worker.is_active);
    struct member *m = group->member;
    struct error error;
    int rc = m->reload.is_loaded ? member_apply_again(group, &m->reload.index, &error)
                                 : load_next(group, &error);

    if (rc != 0) {
        error_wrap(&error, "cannot reload group %u", group->index);
        replica_broken(group->replica, &error);
    } else if (!m->reload.is_loaded || m->reload.index < group->applied) {
        member_add_job(group, JOB_RELOAD);
    } else {
        STORE_RELAXED(m->data, DATA_LIVE);
        LOG_INFO("replica", "reload complete: group %u, up to entry %" PRIu64, group->index,
                 group->applied);
    }
}
