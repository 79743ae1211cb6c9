/* This file captures the state of all groups for a snapshot (capture.h). */
#include "plugins/internal/wal/snapshot/capture.h"

#include <string.h>

#include "core/base/clock.h"
#include "core/base/mem.h"
#include "plugins/internal/wal/write/worker.h"

#define CONFIG_BYTES 8192u /* This exceeds the size of any encoded Raft configuration. */

/* Writes pause for this long while a checkpoint waits for a busy group or for a commit. The wait
 * for a busy group doubles with every attempt. */
#define TIMEOUT_MS 100u
#define TIMEOUT_MAX_MS 2000u
#define SETTLE_POLL_NS 200000

/* is_held() returns true for a data group that has partitions on this node. A split creates a
 * child only while its parent, which has a lower id, has a worker. */
static bool is_held(const struct group *group) { return LOAD_RELAXED(group->n_partitions) > 0; }

/* ---- the checkpoint -------------------------------------------------------------------------- */

static void drop_sections(struct capture *t, uint32_t group)
{
    dedup_copy_drop(&t->dedup[group]);
    stage_clear(&t->stages[group]);
    metadata_copy_drop(&t->catalogs[group]);
    replies_copy_drop(t->replies[group]);
    t->replies[group] = NULL;
}

void capture_free(struct capture *t)
{
    mem_free(MEM_OTHER, t->configs);
    t->configs = NULL;
    DATA_GROUPS_EACH (i, t->wal_node) drop_sections(t, i);
    checkpoint_records_free(&t->membership);
    checkpoint_records_free(&t->records);
    salvage_clear(&t->salvage);
}

/* record_group() records the position and the Raft configuration of one group. The caller holds the
 * group's lock. */
static int record_group(struct capture *t, struct group *group, struct snapshot_group *g)
{
    uint64_t position = t->wal_node->sequencer->position(group, g);
    char *copy = t->configs + (size_t)(g - t->groups) * CONFIG_BYTES;

    if (position < t->cut.position) t->cut.position = position;
    if (g->config.len > CONFIG_BYTES) return LOOM_E_NOMEM;
    if (g->config.len > 0) g->config.data = memcpy(copy, g->config.data, g->config.len);
    return 0;
}

static int record_positions(struct capture *t, bool *ret_loading)
{
    struct wal_node *w = t->wal_node;
    int rc = 0;

    t->cut.position = wal_position(w->log);
    for (uint32_t i = 0; i < store_n_partitions(w->store); i++)
        t->holders[i] = group_of_partition(w, i)->index;
    for (uint32_t k = 0; k < t->cut.n_groups && rc == 0; k++) {
        uint32_t i = t->groups[k].group;
        struct group *group = &w->groups[i];

        if (w->cluster != NULL && w->sequencer->section->group_is_loading(group))
            *ret_loading = true;
        /* The group may have given up its keys since the snapshot was requested. */
        rc = group->lacks_keys ? LOOM_E_CANCELLED : record_group(t, group, &t->groups[k]);
        if (group_timestamp(group, 0) > t->cut.timestamp_ms)
            t->cut.timestamp_ms = group_timestamp(group, 0);
        t->n_entries[i] = group->n_entries;
        if (i == wal_node_membership_id(w)) continue;
        /* Free the copies left by an earlier attempt that started no checkpoint. */
        drop_sections(t, i);
        dedup_copy(&group->dedup, &t->dedup[i]);
        if (rc == 0) rc = stage_copy(&group->stage, &t->stages[i]);
        if (rc == 0) rc = metadata_copy(&group->metadata, &t->catalogs[i]);
        if (rc == 0) rc = replies_copy(&group->replies, &t->replies[i]);
    }
    t->membership.bytes = t->membership.n = 0;
    if (rc == 0 && w->cluster != NULL && t->groups[wal_node_membership_id(w)].index != 0)
        rc = w->sequencer->section->capture(w->cluster, &t->membership, NULL);
    return rc;
}

/* settle_group() waits until a group's batches are committed, and undoes them after until_ms. The
 * caller is the group's worker. */
static bool settle_group(struct group *group, uint64_t until_ms)
{
    const struct wal_node *w = group->wal_node;

    for (;; nanosleep(&(struct timespec){.tv_nsec = SETTLE_POLL_NS}, NULL)) {
        bool is_last = w->settings.inline_snapshots || clock_boot_ms() >= until_ms;

        stall_lock(&group->lock);
        bool is_settled = w->sequencer->settle(group, is_last);

        pthread_mutex_unlock(&group->lock);
        if (is_settled || is_last) return is_settled;
    }
}

/* pause_groups() becomes the worker of every data group, and brings their data to a position in
 * their logs. It returns false if that fails. The groups that it has added to t->cut must be
 * released in any case. */
static bool pause_groups(struct capture *t)
{
    struct wal_node *w = t->wal_node;
    bool is_paused = true;

    t->timeout_ms = 2 * t->timeout_ms + TIMEOUT_MS;
    if (t->timeout_ms > TIMEOUT_MAX_MS) t->timeout_ms = TIMEOUT_MAX_MS;
    for (uint32_t i = 0; is_paused && i < wal_node_n_ids(w); i++) {
        struct group *group = &w->groups[i];

        if (is_held(group)) {
            stall_lock(&group->lock);
            is_paused = worker_acquire(group, t->timeout_ms);
            pthread_mutex_unlock(&group->lock);
        } else if (w->cluster == NULL || i != wal_node_membership_id(w)) {
            continue;
        }
        if (is_paused) t->groups[t->cut.n_groups++].group = group->index;
    }
    uint64_t until_ms = clock_boot_ms() + TIMEOUT_MS;

    for (uint32_t k = 0; is_paused && k < t->cut.n_groups; k++)
        if (is_held(&w->groups[t->groups[k].group]))
            is_paused = settle_group(&w->groups[t->groups[k].group], until_ms);
    return is_paused;
}

static void resume_groups(struct capture *t)
{
    for (uint32_t k = 0; k < t->cut.n_groups; k++) {
        struct group *group = &t->wal_node->groups[t->groups[k].group];

        if (!is_held(group)) continue;
        stall_lock(&group->lock);
        worker_release(group);
        pthread_mutex_unlock(&group->lock);
    }
}

bool capture_while_paused(struct wal_node *w, void (*run)(void *arg), void *arg)
{
    struct capture *t = mem_zalloc(MEM_OTHER, sizeof *t);

    if (t == NULL) return false;
    t->wal_node = w;
    t->timeout_ms = TIMEOUT_MS;
    bool is_paused = pause_groups(t);

    if (is_paused) run(arg);
    resume_groups(t);
    mem_free(MEM_OTHER, t);
    return is_paused;
}

int capture_begin(struct capture *t, bool *ret_loading, struct error *error)
{
    struct wal_node *w = t->wal_node;
    int rc = 0;

    if (t->configs == NULL) {
        uint32_t n_max = w->cluster != NULL ? wal_node_ids_max(w) : w->map.n_initial;

        t->configs = mem_alloc(MEM_OTHER, n_max * (size_t)CONFIG_BYTES);
        if (t->configs == NULL) rc = LOOM_E_NOMEM;
    }
    t->cut = (struct snapshot_cut){.sequence = w->sequence + 1, .groups = t->groups};
    if (w->cluster != NULL) t->cut.membership_id = (uint16_t)wal_node_membership_id(w);
    memcpy(t->cut.node_uuid, w->uuid, sizeof w->uuid);
    *ret_loading = !pause_groups(t);
    uint32_t n = t->cut.n_groups;
    uint64_t cpu_ns = clock_thread_ns(), start_ns = clock_monotonic_ns();

    for (uint32_t k = 0; k < n; k++) stall_lock(&w->groups[t->groups[k].group].lock);
    if (rc == 0 && !*ret_loading) rc = record_positions(t, ret_loading);
    for (uint32_t k = n; k > 0; k--) pthread_mutex_unlock(&w->groups[t->groups[k - 1].group].lock);
    /* The data still match these positions, because this thread is the worker of every group. */
    if (rc == 0 && !*ret_loading) rc = checkpoint_begin(w->store);
    resume_groups(t);
    t->held_ns = clock_monotonic_ns() - start_ns;
    t->held_cpu_ns = clock_thread_ns() - cpu_ns;
    if (rc != 0) return error_set(error, rc, "cannot start snapshot: %s", error_name(rc));
    t->checkpoint_open = !*ret_loading;
    return 0;
}

static int write_section(struct capture *t, uint16_t group, struct loom_slice head,
                         struct loom_slice body, struct error *error)
{
    t->records.bytes = t->records.n = 0;
    if (checkpoint_records_other(&t->records, head, body) != 0)
        return error_set(error, LOOM_E_NOMEM, "cannot write snapshot: out of memory");
    t->raw_bytes += t->records.bytes;
    return snapshot_add(t->writer, group, slice_of(t->records.at, t->records.bytes), t->records.n,
                        error);
}

static int write_stage(struct capture *t, uint16_t group, struct error *error)
{
    struct staged_cursor cursor = {0};
    int rc = 0;

    while (rc == 0 && t->stages[group].first != NULL) {
        t->records.bytes = t->records.n = 0;
        rc = stage_save(&t->stages[group], &cursor, &t->records);
        if (rc != 0) return error_set(error, rc, "cannot write snapshot: out of memory");
        rc = snapshot_add(t->writer, group, slice_of(t->records.at, t->records.bytes), t->records.n,
                          error);
    }
    return rc;
}

static int write_replies(struct capture *t, uint16_t group, struct error *error)
{
    if (t->replies[group] == NULL) return 0;
    char *section = mem_alloc(MEM_BACKGROUND, REPLIES_SECTION_BYTES);
    int rc = section != NULL
                 ? 0
                 : error_set(error, LOOM_E_NOMEM, "cannot write snapshot: out of memory");

    for (size_t bytes; rc == 0 && (bytes = replies_save(t->replies[group], section)) > 0;)
        rc = write_section(t, group, slice_of("", 0), slice_of(section, bytes), error);
    mem_free(MEM_BACKGROUND, section);
    return rc;
}

int capture_write_sections(struct capture *t, struct error *error)
{
    int rc = 0;

    DATA_GROUPS_EACH (i, t->wal_node) {
        char head[DEDUP_HEAD_BYTES];
        struct loom_slice body;

        while (rc == 0 && dedup_copy_next(&t->dedup[i], head, &body))
            rc = write_section(t, (uint16_t)i, slice_of(head, sizeof head), body, error);
        if (rc == 0) rc = write_stage(t, (uint16_t)i, error);
        if (rc == 0) rc = write_replies(t, (uint16_t)i, error);
        for (size_t k = 0; rc == 0 && k < t->catalogs[i].n_items; k++)
            rc = write_section(t, (uint16_t)i, slice_of("", 0),
                               metadata_copy_section(&t->catalogs[i], k), error);
    }
    return rc;
}

/* ---- after the snapshot is durable ----------------------------------------------------------- */

void capture_notify_groups(struct capture *t)
{
    struct wal_node *w = t->wal_node;

    for (const struct snapshot_group *g = t->groups; g < t->groups + t->cut.n_groups; g++) {
        uint32_t i = g->group;
        struct group *group = &w->groups[i];
        struct error error;
        int rc;

        stall_lock(&group->lock);
        METRIC_ADD(group->n_entries, 0 - t->n_entries[i]);
        __atomic_fetch_sub(&w->entries_since_snapshot, t->n_entries[i], __ATOMIC_RELAXED);
        rc = w->sequencer->checkpointed(group, g, &error);
        pthread_mutex_unlock(&group->lock);
        if (rc != 0) wal_node_broken(w, &error);
    }
}

uint64_t capture_wal_needed(struct wal_node *w)
{
    uint64_t position = UINT64_MAX;

    for (uint32_t i = 0; i < wal_node_n_ids(w); i++) {
        stall_lock(&w->groups[i].lock);
        uint64_t needed = w->sequencer->wal_needed(&w->groups[i]);

        pthread_mutex_unlock(&w->groups[i].lock);
        if (needed < position) position = needed;
    }
    return position;
}
