/* This file opens, inspects and closes the WAL node. */
#include "plugins/internal/wal/wal_node.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>

#include "core/base/clock.h"
#include "core/base/mem.h"
#include "core/base/mutex.h"
#include "plugins/internal/common/state_file.h"
#include "plugins/internal/wal/recovery/identity.h"
#include "plugins/internal/wal/recovery/set_aside.h"
#include "plugins/internal/wal/snapshot/snapshotter.h"
#include "plugins/internal/wal/write/group.h"

/* ---- opening --------------------------------------------------------------------------------- */

static int open_groups(struct wal_node *w, struct error *error)
{
    uint32_t n_partitions = store_n_partitions(w->store);

    if (checkpoint_attach(w->store) != 0)
        return error_set(error, LOOM_E_NOMEM, "cannot prepare for snapshots: out of memory");
    /* Other threads read the array without a lock, so it includes all possible children. */
    w->groups = mem_zalloc(MEM_OTHER, wal_node_ids_max(w) * sizeof *w->groups);
    if (w->groups == NULL)
        return error_set(error, LOOM_E_NOMEM, "cannot allocate %u Raft groups: out of memory",
                         w->map.n_groups_max);
    group_map_init(&w->map, w->map.n_initial, w->map.n_groups_max, n_partitions);
    for (uint32_t i = 0; i < wal_node_ids_max(w); i++) {
        struct group *group = &w->groups[i];
        struct group_range range = {0};

        mutex_init_adaptive(&group->lock);
        versions_init(&group->versions);
        group->wal_node = w;
        group->index = (uint16_t)i;
        if (i != wal_node_membership_id(w)) range = group_map_range(&w->map, i, 0);
        group->first_partition = range.first;
        group->n_partitions = i < w->map.n_initial ? range.n : 0;
        group->tail = &group->head;
        group->ready.last = &group->ready.first;
        group->metadata.is_stored = true;
        group->metadata.slot = (uint16_t)(range.first * (HASH_SLOTS / n_partitions));
        pthread_cond_init(&group->worker.is_free, NULL);
    }
    for (uint32_t i = 0; i < n_partitions; i++)
        store_partition(w->store, i)->watch_table = &group_of_partition(w, i)->versions.table;
    for (uint32_t i = 0; i < w->map.n_initial; i++)
        store_partition(w->store, w->groups[i].first_partition)->metadata = &w->groups[i].metadata;
    return 0;
}

static int lock_data_dir(struct wal_node *w, struct error *error)
{
    int pid = 0, rc = w->disk->ops->make_dir(w->disk, w->dir);

    if (rc != 0)
        return error_set(
            error, LOOM_E_IO,
            "cannot create persistence.dir %s: %s. Create the directory or configure another path",
            w->dir, strerror(-rc));
    rc = disk_lock(w->dir, &pid);
    if (rc == -EWOULDBLOCK)
        return error_set(error, LOOM_E_BUSY,
                         "cannot lock persistence.dir %s: it is in use by process %d. Stop that "
                         "process or give this node its own directory",
                         w->dir, pid);
    if (rc < 0)
        return error_set(
            error, LOOM_E_IO,
            "cannot lock persistence.dir %s: %s. This process needs write access to the directory",
            w->dir, strerror(-rc));
    w->lock_fd = rc;
    return 0;
}

/* wal_node_new() returns NULL if memory is exhausted. */
static struct wal_node *wal_node_new(const struct wal_node_settings *settings, struct store *store)
{
    struct wal_node *w = mem_zalloc(MEM_OTHER, sizeof *w);
    uint32_t most =
        settings->n_groups_max != 0 ? settings->n_groups_max : store_n_partitions(store);

    if (w == NULL) return NULL;
    w->settings = *settings;
    w->lock_fd = -1;
    w->store = store;
    /* cluster_open() replaces the sequencer in clustered mode. */
    w->sequencer = &sequencer_standalone;
    w->epochs = *epochs_newest();
    w->disk = settings->disk != NULL ? settings->disk : disk_real();
    disk_watch_init(&w->watch, w->disk);
    w->dir = mem_strdup(MEM_OTHER, settings->dir != NULL ? settings->dir : "");
    w->node_id = mem_strdup(MEM_OTHER, settings->node_id);
    w->map.n_initial = settings->n_groups < most ? settings->n_groups : most;
    w->map.n_groups_max = most;
    w->sync = settings->sync;
    w->snapshot_entries = settings->snapshot_entries;
    w->limits = WAL_LIMITS_NONE;
    pthread_mutex_init(&w->status_lock, NULL);
    if (w->dir != NULL && w->node_id != NULL) return w;
    wal_node_close(w);
    return NULL;
}

int wal_node_open_in_memory(const struct wal_node_settings *settings, struct store *store,
                            struct wal_node **ret, struct error *error)
{
    struct wal_node *w = wal_node_new(settings, store);

    if (w == NULL || open_groups(w, error) != 0) {
        wal_node_close(w);
        return error_set(error, LOOM_E_NOMEM, "cannot allocate the groups: out of memory");
    }
    random_entropy(w->uuid, sizeof w->uuid);
    w->self = hash_key(w->node_id, strlen(w->node_id), 0, 0) >> 1 | 1;
    *ret = w;
    return 0;
}

int wal_node_open(const struct wal_node_settings *settings, struct store *store,
                  struct wal_node **ret, struct error *error)
{
    struct wal_node *w = wal_node_new(settings, store);

    if (w == NULL) return error_set(error, LOOM_E_NOMEM, "cannot open the WAL: out of memory");
    int rc = lock_data_dir(w, error);

    if (rc == 0) state_file_repair_markers(w->disk, w->dir);
    if (rc == 0) rc = set_aside_if_requested(w, error);
    if (rc == 0) rc = identity_open(w, error);
    if (rc == 0) rc = open_groups(w, error);
    if (rc == 0) store_set_logged(store);
    if (rc == 0) rc = wal_node_attach_logs(w, error);
    if (rc != 0) {
        wal_node_close(w);
        return rc;
    }
    checkpoint_set_bound(store, settings->snapshot_memory_bytes);
    *ret = w;
    return 0;
}

/* ---- status and settings --------------------------------------------------------------------- */

void wal_node_status(const struct wal_node *w, struct wal_node_status *ret)
{
    pthread_mutex_t *lock = (pthread_mutex_t *)(uintptr_t)&w->status_lock;

    pthread_mutex_lock(lock);
    *ret = w->status;
    if (ret->snapshot_running) ret->snapshot_running_ms = clock_boot_ms() - w->snapshot_began_ms;
    pthread_mutex_unlock(lock);
    ret->phase = (enum wal_node_phase)__atomic_load_n(&w->phase, __ATOMIC_ACQUIRE);
    ret->n_groups = wal_node_n_groups(w);
    ret->n_initial_groups = w->map.n_initial;
    ret->applied = LOAD_RELAXED(w->applied);
    ret->n_undone = LOAD_RELAXED(w->n_undone);
    ret->n_waiting_reads = LOAD_RELAXED(w->n_waiting_reads);
    ret->replayed_entries = LOAD_RELAXED(w->replayed);
    ret->entries_since_snapshot = LOAD_RELAXED(w->entries_since_snapshot);
    ret->snapshot_interval_bytes = LOAD_RELAXED(w->limits.interval_bytes);
    ret->snapshot_waits = LOAD_RELAXED(w->limits.n_waits);
    ret->accepts_writes = true;
    ret->disk_fault = wal_node_disk_fault(w);
    if (ret->disk_fault == DISK_FAULT_STALLED)
        snprintf(ret->refusal, sizeof ret->refusal, WAL_NODE_STALLED, w->dir);
    if (ret->phase != WAL_NODE_READY) return;
    if (ret->disk_fault == DISK_FAULT_LOST) {
        struct error why = {0};

        wal_refusal(w->log, &why);
        snprintf(ret->refusal, sizeof ret->refusal, "%.255s", why.text);
    }
    ret->in_flight_bytes = wal_position(w->log) - wal_durable_position(w->log);
    ret->accepts_writes = ret->disk_fault == DISK_FAULT_NONE;
}

bool wal_node_watch_disk(struct wal_node *w, uint64_t now_ms, uint32_t timeout_ms)
{
    bool is_stalled = disk_watch_observe(&w->watch, now_ms) >= timeout_ms;

    STORE_RELAXED(w->disk_stalled, is_stalled);
    return is_stalled;
}

void wal_node_probe_disk(struct wal_node *w)
{
    if (wal_node_ready(w)) wal_probe_soon(w->log, LOAD_RELAXED(w->recovery_from));
}

int wal_node_check_files(struct wal_node *w, struct error *error)
{
    if (wal_check_files(w->log, LOAD_RELAXED(w->recovery_from)) == WAL_LOST_NOTHING) return 0;
    wal_refusal(w->log, error);
    return error->code;
}

void wal_node_group_status(const struct wal_node *w, uint32_t group,
                           struct wal_node_group_status *ret)
{
    struct group *g = &w->groups[group];

    memset(ret, 0, sizeof *ret);
    if (!wal_node_ready(w)) return;
    pthread_mutex_lock(&g->lock);
    ret->term = g->raft != NULL ? w->sequencer->term(g->raft) : g->applied_term;
    ret->commit = g->commit;
    ret->applied = g->applied;
    ret->last = g->last_index;
    pthread_mutex_unlock(&g->lock);
}

const struct wal_stats *wal_node_log_stats(const struct wal_node *w)
{
    return wal_node_ready(w) ? wal_stats(w->log) : NULL;
}

uint64_t wal_node_newest_timestamp_ms(const struct wal_node *w)
{
    return LOAD_RELAXED(w->newest_timestamp_ms);
}

const struct sequencer *wal_node_sequencer(const struct wal_node *w) { return w->sequencer; }

void wal_node_cancel(struct wal_node *w) { __atomic_store_n(&w->cancelled, 1, __ATOMIC_RELEASE); }

void wal_node_set_sync(struct wal_node *w, enum wal_sync sync, uint32_t interval_ms)
{
    pthread_mutex_lock(&w->status_lock);
    STORE_RELAXED(w->sync, sync);
    w->settings.sync = sync;
    w->settings.interval_ms = interval_ms;
    if (wal_node_ready(w)) wal_set_sync(w->log, sync, interval_ms);
    pthread_mutex_unlock(&w->status_lock);
}

void wal_node_set_snapshot_entries(struct wal_node *w, uint64_t entries)
{
    STORE_RELAXED(w->snapshot_entries, entries);
}

/* ---- stopping -------------------------------------------------------------------------------- */

int wal_node_flush(struct wal_node *w, uint64_t timeout_ms, struct error *error)
{
    int rc;

    if (!wal_node_ready(w)) return 0;
    rc = wal_flush(w->log, timeout_ms);
    if (rc == 0) return 0;
    return error_set(error, rc, "cannot flush the WAL in %s: %s", w->dir, error_name(rc));
}

void wal_node_stop(struct wal_node *w)
{
    __atomic_store_n(&w->stopping, 1, __ATOMIC_RELEASE);
    snapshotter_close(w);
}

void wal_node_halt(struct wal_node *w)
{
    if (LOAD_RELAXED(w->phase) == WAL_NODE_LOADING || LOAD_RELAXED(w->phase) == WAL_NODE_REPLAYING)
        /* The recovery thread still owns the WAL, and the submit queues have no requests in
         * flight. */
        return;
    snapshotter_close(w);
    wal_node_set_phase(w, WAL_NODE_CLOSED);
    wal_close(w->log);
    w->log = NULL;
}

void wal_node_close(struct wal_node *w)
{
    if (w == NULL) return;
    wal_node_halt(w);
    snapshotter_free(w);
    missing_keys_close(&w->eviction.missing);
    for (uint32_t i = 0; w->groups != NULL && i < wal_node_ids_max(w); i++) {
        group_free_batches(&w->groups[i]);
        store_log_detach(&w->groups[i].log, w->store);
        pthread_cond_destroy(&w->groups[i].worker.is_free);
        record_free(&w->groups[i].buffer);
        group_clear_sections(&w->groups[i]);
        pthread_mutex_destroy(&w->groups[i].lock);
    }
    for (uint32_t i = 0; i < w->n_queues; i++) submit_queue_free(w->queues[i]);
    for (uint32_t i = 0; w->groups != NULL && i < store_n_partitions(w->store); i++) {
        store_partition(w->store, i)->watch_table = NULL;
        store_partition(w->store, i)->metadata = NULL;
    }
    if (w->groups != NULL) group_map_destroy(&w->map);
    mem_free(MEM_OTHER, w->groups);
    if (w->lock_fd >= 0) disk_unlock(w->lock_fd);
    pthread_mutex_destroy(&w->status_lock);
    mem_free(MEM_OTHER, w->dir);
    mem_free(MEM_OTHER, w->node_id);
    mem_free(MEM_OTHER, w);
}

uint64_t wal_node_sync_soon(struct wal_node *w)
{
    uint64_t position = wal_position(w->log);

    wal_sync_soon(w->log);
    return position + 1;
}

bool wal_node_is_synced(const struct wal_node *w, uint64_t position)
{
    return wal_durable_position(w->log) + 1 >= position;
}
