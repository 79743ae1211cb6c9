/* This file opens, inspects and closes the replica. */
#include "plugins/internal/wal/replica.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>

#include "core/base/clock.h"
#include "core/base/mem.h"
#include "core/base/mutex.h"
#include "plugins/internal/wal/recovery/identity.h"
#include "plugins/internal/wal/recovery/set_aside.h"
#include "plugins/internal/wal/snapshot/snapshotter.h"
#include "plugins/internal/wal/write/group.h"

/* ---- opening --------------------------------------------------------------------------------- */

static int open_groups(struct replica *r, struct error *error)
{
    uint32_t n_partitions = store_n_partitions(r->store);

    if (checkpoint_attach(r->store) != 0)
        return error_set(error, LOOM_E_NOMEM, "cannot prepare for snapshots: out of memory");
    /* Other threads read the array without a lock, so it includes all possible children. */
    r->groups = mem_zalloc(MEM_OTHER, replica_ids_max(r) * sizeof *r->groups);
    if (r->groups == NULL)
        return error_set(error, LOOM_E_NOMEM, "cannot allocate %u Raft groups: out of memory",
                         r->map.n_groups_max);
    group_map_init(&r->map, r->map.n_initial, r->map.n_groups_max, n_partitions);
    for (uint32_t i = 0; i < replica_ids_max(r); i++) {
        struct group *group = &r->groups[i];
        struct group_range range = {0};

        mutex_init_adaptive(&group->lock);
        versions_init(&group->versions);
        group->replica = r;
        group->index = (uint16_t)i;
        if (i != replica_membership_id(r)) range = group_map_range(&r->map, i, 0);
        group->first_partition = range.first;
        group->n_partitions = i < r->map.n_initial ? range.n : 0;
        group->tail = &group->head;
        group->ready.last = &group->ready.first;
        group->metadata.is_stored = true;
        group->metadata.slot = (uint16_t)(range.first * (HASH_SLOTS / n_partitions));
        pthread_cond_init(&group->worker.is_free, NULL);
    }
    for (uint32_t i = 0; i < n_partitions; i++)
        store_partition(r->store, i)->watch_table = &group_of_partition(r, i)->versions.table;
    for (uint32_t i = 0; i < r->map.n_initial; i++)
        store_partition(r->store, r->groups[i].first_partition)->metadata = &r->groups[i].metadata;
    return 0;
}

static int lock_data_dir(struct replica *r, struct error *error)
{
    int pid = 0, rc = r->disk->ops->make_dir(r->disk, r->dir);

    if (rc != 0)
        return error_set(
            error, LOOM_E_IO,
            "cannot create persistence.dir %s: %s. Create the directory or configure another path",
            r->dir, strerror(-rc));
    rc = disk_lock(r->dir, &pid);
    if (rc == -EWOULDBLOCK)
        return error_set(error, LOOM_E_BUSY,
                         "cannot lock persistence.dir %s: it is in use by process %d. Stop that "
                         "process or give this node its own directory",
                         r->dir, pid);
    if (rc < 0)
        return error_set(
            error, LOOM_E_IO,
            "cannot lock persistence.dir %s: %s. This process needs write access to the directory",
            r->dir, strerror(-rc));
    r->lock_fd = rc;
    return 0;
}

/* replica_new() returns NULL if memory is exhausted. */
static struct replica *replica_new(const struct replica_settings *settings, struct store *store)
{
    struct replica *r = mem_zalloc(MEM_OTHER, sizeof *r);
    uint32_t most =
        settings->n_groups_max != 0 ? settings->n_groups_max : store_n_partitions(store);

    if (r == NULL) return NULL;
    r->settings = *settings;
    r->lock_fd = -1;
    r->store = store;
    /* cluster_open() replaces the sequencer in clustered mode. */
    r->sequencer = &sequencer_standalone;
    r->epochs = *epochs_newest();
    r->disk = settings->disk != NULL ? settings->disk : disk_real();
    disk_watch_init(&r->watch, r->disk);
    r->dir = mem_strdup(MEM_OTHER, settings->dir != NULL ? settings->dir : "");
    r->node_id = mem_strdup(MEM_OTHER, settings->node_id);
    r->map.n_initial = settings->n_groups < most ? settings->n_groups : most;
    r->map.n_groups_max = most;
    r->sync = settings->sync;
    r->snapshot_entries = settings->snapshot_entries;
    r->limits = WAL_LIMITS_NONE;
    pthread_mutex_init(&r->status_lock, NULL);
    if (r->dir != NULL && r->node_id != NULL) return r;
    replica_close(r);
    return NULL;
}

int replica_open_in_memory(const struct replica_settings *settings, struct store *store,
                           struct replica **ret, struct error *error)
{
    struct replica *r = replica_new(settings, store);

    if (r == NULL || open_groups(r, error) != 0) {
        replica_close(r);
        return error_set(error, LOOM_E_NOMEM, "cannot allocate the groups: out of memory");
    }
    random_entropy(r->uuid, sizeof r->uuid);
    r->self = hash_key(r->node_id, strlen(r->node_id), 0, 0) >> 1 | 1;
    *ret = r;
    return 0;
}

int replica_open(const struct replica_settings *settings, struct store *store, struct replica **ret,
                 struct error *error)
{
    struct replica *r = replica_new(settings, store);

    if (r == NULL) return error_set(error, LOOM_E_NOMEM, "cannot open the WAL: out of memory");
    int rc = lock_data_dir(r, error);

    if (rc == 0) rc = set_aside_if_requested(r, error);
    if (rc == 0) rc = identity_open(r, error);
    if (rc == 0) rc = open_groups(r, error);
    if (rc == 0) store_set_logged(store);
    if (rc == 0) rc = replica_attach_logs(r, error);
    if (rc != 0) {
        replica_close(r);
        return rc;
    }
    checkpoint_set_bound(store, settings->snapshot_memory_bytes);
    *ret = r;
    return 0;
}

/* ---- status and settings --------------------------------------------------------------------- */

void replica_status(const struct replica *r, struct replica_status *ret)
{
    pthread_mutex_t *lock = (pthread_mutex_t *)(uintptr_t)&r->status_lock;

    pthread_mutex_lock(lock);
    *ret = r->status;
    if (ret->snapshot_running) ret->snapshot_running_ms = clock_boot_ms() - r->snapshot_began_ms;
    pthread_mutex_unlock(lock);
    ret->phase = (enum replica_phase)__atomic_load_n(&r->phase, __ATOMIC_ACQUIRE);
    ret->n_groups = replica_n_groups(r);
    ret->n_initial_groups = r->map.n_initial;
    ret->applied = LOAD_RELAXED(r->applied);
    ret->n_undone = LOAD_RELAXED(r->n_undone);
    ret->n_waiting_reads = LOAD_RELAXED(r->n_waiting_reads);
    ret->replayed_entries = LOAD_RELAXED(r->replayed);
    ret->entries_since_snapshot = LOAD_RELAXED(r->entries_since_snapshot);
    ret->snapshot_interval_bytes = LOAD_RELAXED(r->limits.interval_bytes);
    ret->snapshot_waits = LOAD_RELAXED(r->limits.n_waits);
    ret->accepts_writes = true;
    ret->disk_fault = replica_disk_fault(r);
    if (ret->disk_fault == DISK_FAULT_STALLED)
        snprintf(ret->refusal, sizeof ret->refusal, REPLICA_STALLED, r->dir);
    if (ret->phase != REPLICA_READY) return;
    ret->in_flight_bytes = wal_position(r->log) - wal_durable_position(r->log);
    ret->accepts_writes = ret->disk_fault == DISK_FAULT_NONE;
}

bool replica_watch_disk(struct replica *r, uint64_t now_ms, uint32_t timeout_ms)
{
    bool is_stalled = disk_watch_observe(&r->watch, now_ms) >= timeout_ms;

    STORE_RELAXED(r->disk_stalled, is_stalled);
    return is_stalled;
}

void replica_probe_disk(struct replica *r)
{
    if (replica_ready(r)) wal_probe_soon(r->log);
}

void replica_group_status(const struct replica *r, uint32_t group, struct replica_group_status *ret)
{
    struct group *g = &r->groups[group];

    memset(ret, 0, sizeof *ret);
    if (!replica_ready(r)) return;
    pthread_mutex_lock(&g->lock);
    ret->term = g->raft != NULL ? r->sequencer->term(g->raft) : g->applied_term;
    ret->commit = g->commit;
    ret->applied = g->applied;
    ret->last = g->last_index;
    pthread_mutex_unlock(&g->lock);
}

const struct wal_stats *replica_log_stats(const struct replica *r)
{
    return replica_ready(r) ? wal_stats(r->log) : NULL;
}

uint64_t replica_newest_timestamp_ms(const struct replica *r)
{
    return LOAD_RELAXED(r->newest_timestamp_ms);
}

const struct sequencer *replica_sequencer(const struct replica *r) { return r->sequencer; }

void replica_cancel(struct replica *r) { __atomic_store_n(&r->cancelled, 1, __ATOMIC_RELEASE); }

void replica_set_sync(struct replica *r, enum wal_sync sync, uint32_t interval_ms)
{
    pthread_mutex_lock(&r->status_lock);
    STORE_RELAXED(r->sync, sync);
    r->settings.sync = sync;
    r->settings.interval_ms = interval_ms;
    if (replica_ready(r)) wal_set_sync(r->log, sync, interval_ms);
    pthread_mutex_unlock(&r->status_lock);
}

void replica_set_snapshot_entries(struct replica *r, uint64_t entries)
{
    STORE_RELAXED(r->snapshot_entries, entries);
}

/* ---- stopping -------------------------------------------------------------------------------- */

int replica_flush(struct replica *r, uint64_t timeout_ms, struct error *error)
{
    int rc;

    if (!replica_ready(r)) return 0;
    rc = wal_flush(r->log, timeout_ms);
    if (rc == 0) return 0;
    return error_set(error, rc, "cannot flush the WAL in %s: %s", r->dir, error_name(rc));
}

void replica_stop(struct replica *r)
{
    __atomic_store_n(&r->stopping, 1, __ATOMIC_RELEASE);
    snapshotter_close(r);
}

void replica_halt(struct replica *r)
{
    if (LOAD_RELAXED(r->phase) == REPLICA_LOADING || LOAD_RELAXED(r->phase) == REPLICA_REPLAYING)
        /* The recovery thread still owns the WAL, and the submit queues have no requests in
         * flight. */
        return;
    snapshotter_close(r);
    replica_set_phase(r, REPLICA_CLOSED);
    wal_close(r->log);
    r->log = NULL;
}

void replica_close(struct replica *r)
{
    if (r == NULL) return;
    replica_halt(r);
    snapshotter_free(r);
    missing_keys_close(&r->eviction.missing);
    for (uint32_t i = 0; r->groups != NULL && i < replica_ids_max(r); i++) {
        group_free_batches(&r->groups[i]);
        store_log_detach(&r->groups[i].log, r->store);
        pthread_cond_destroy(&r->groups[i].worker.is_free);
        record_free(&r->groups[i].buffer);
        group_clear_sections(&r->groups[i]);
        pthread_mutex_destroy(&r->groups[i].lock);
    }
    for (uint32_t i = 0; i < r->n_queues; i++) submit_queue_free(r->queues[i]);
    for (uint32_t i = 0; r->groups != NULL && i < store_n_partitions(r->store); i++) {
        store_partition(r->store, i)->watch_table = NULL;
        store_partition(r->store, i)->metadata = NULL;
    }
    if (r->groups != NULL) group_map_destroy(&r->map);
    mem_free(MEM_OTHER, r->groups);
    if (r->lock_fd >= 0) disk_unlock(r->lock_fd);
    pthread_mutex_destroy(&r->status_lock);
    mem_free(MEM_OTHER, r->dir);
    mem_free(MEM_OTHER, r->node_id);
    mem_free(MEM_OTHER, r);
}

uint64_t replica_sync_soon(struct replica *r)
{
    uint64_t position = wal_position(r->log);

    wal_sync_soon(r->log);
    return position + 1;
}

bool replica_is_synced(const struct replica *r, uint64_t position)
{
    return wal_durable_position(r->log) + 1 >= position;
}
