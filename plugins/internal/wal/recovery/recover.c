/* This file recovers a node at startup. It loads the newest valid snapshot and then replays the WAL
 * after it.
 *
 * On a standalone node every entry in the WAL is committed, so entries are applied as they are
 * read. The node raises its term and makes it durable before it leads again, because two different
 * entries must never have the same index and term, even across a crash. */
#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "core/base/clock.h"
#include "core/base/log.h"
#include "core/base/mem.h"
#include "core/base/stall.h"
#include "core/store/restore.h"
#include "plugins/internal/wal/files/load_memory.h"
#include "plugins/internal/wal/records/checkpoint_load.h"
#include "plugins/internal/wal/records/load_eviction.h"
#include "plugins/internal/wal/recovery/fit.h"
#include "plugins/internal/wal/recovery/regroup.h"
#include "plugins/internal/wal/recovery/unusable_snapshots.h"
#include "plugins/internal/wal/snapshot/snapshotter.h"
#include "plugins/internal/wal/state/apply.h"
#include "plugins/internal/wal/write/group.h"

#define LOAD_THREADS_MAX 8
#define SNAPSHOT_POLL_MS 100

/* The state of one group of a standalone node while the WAL is read. */
struct past {
    uint64_t index, term; /* Index and term of the last applied entry, or of the snapshot. */
    uint64_t current_term;
    uint64_t skip; /* The snapshot contains the entries up to this index. */
    bool config;   /* True once the group has its initial Raft configuration. */
};

struct recovery {
    struct wal_node *wal_node;
    struct past past[WAL_NODE_IDS_MAX];
    /* A cluster node uses this instead of `past`. NULL on a standalone node. */
    struct history *history;
    uint64_t position; /* WAL position at which the replay starts. */
    uint64_t stamp_ms, sequence;
    uint64_t used;            /* Sequence number of the loaded snapshot, or 0. */
    struct error skip_reason; /* The reason why the first unusable snapshot was skipped. */
    uint64_t started_ns;
    bool is_backup;   /* True if the loaded snapshot comes from a backup. */
    bool has_request; /* True if the options of `loomctl restore` have been read. */
    bool is_out_of_memory;
    uint64_t wal_bytes, replayed_bytes; /* The payloads that have been read, and replayed. */
};

static void set_progress(struct wal_node *w, enum wal_node_phase phase, uint64_t done, uint64_t all)
{
    pthread_mutex_lock(&w->status_lock);
    w->status.done_bytes = done;
    w->status.all_bytes = all;
    if (all > 0 && phase == WAL_NODE_REPLAYING && w->status.snapshot_last_bytes == 0)
        w->status.percent = (uint32_t)(done * 100 / all);
    /* Loading the snapshot counts as the first 50 percent, and replaying the WAL as the second. */
    else if (all > 0)
        w->status.percent = (uint32_t)(done * 50 / all) + (phase == WAL_NODE_REPLAYING ? 50 : 0);
    pthread_mutex_unlock(&w->status_lock);
}

static int check_cancelled(struct wal_node *w, struct error *error)
{
    if (!LOAD_RELAXED(w->cancelled)) return 0;
    return error_set(error, LOOM_E_CANCELLED, "recovery canceled: the node is shutting down");
}

/* A member must later receive keys that fit, and no leader can foresee that for a storage tier. */
static struct load_eviction *eviction_of(struct wal_node *w)
{
    return w->cluster != NULL && store_has_tier(w->store) ? NULL : &w->eviction;
}

static void reset_eviction(struct wal_node *w)
{
    missing_keys_close(&w->eviction.missing);
    w->eviction =
        (struct load_eviction){w->store, .missing.dir = w->cluster != NULL ? w->dir : NULL};
}

/* recovery_memory_error() is load_memory_error(), and counts the evicted keys as not loaded. */
static int recovery_memory_error(const struct wal_node *w, uint64_t start_bytes,
                                 uint64_t done_bytes, uint64_t all_bytes, struct error *error)
{
    if (!w->eviction.has_begun) return load_memory_error(start_bytes, done_bytes, all_bytes, error);
    return load_memory_error(0, 0, all_bytes - done_bytes + w->eviction.bytes, error);
}

/* ---- the snapshot ---------------------------------------------------------------------------- */

struct load {
    struct recovery *recovery;
    const struct snapshot_found *found;
    uint32_t next;      /* Index of the next group to load. Atomic. */
    uint64_t bytes;     /* Total size of the loaded records. Atomic. */
    int rc;             /* Code of the first error. Atomic. */
    struct error error; /* Written only by the thread that set rc. */
};

static int load_section(void *arg, struct loom_slice section, struct error *error)
{
    return group_load_section(arg, section, error);
}

static int load_block(void *arg, uint16_t group, struct loom_slice records, uint64_t n,
                      struct error *error)
{
    struct load *load = arg;
    struct wal_node *w = load->recovery->wal_node;
    int rc = check_cancelled(w, error);

    if (rc == 0 && group == wal_node_membership_id(w))
        return w->cluster != NULL ? w->sequencer->section->load(w->cluster, records, error) : 0;
    struct group *g = &w->groups[group];

    /* A standalone node has no unsharded databases, but can load the snapshot of a cluster. */
    if (rc == 0 && w->cluster == NULL)
        rc = checkpoint_load(w->store, records, n, load_section, g, error);
    else if (rc == 0)
        rc = checkpoint_load_group(w->store, g->first_partition, g->n_partitions, records, n,
                                   load_section, g, error);
    if (rc == 0)
        set_progress(w, WAL_NODE_LOADING,
                     __atomic_add_fetch(&load->bytes, records.len, __ATOMIC_RELAXED),
                     load->found->totals.raw_bytes);
    return rc;
}

static void *load_groups(void *arg)
{
    struct load *load = arg;
    struct wal_node *w = load->recovery->wal_node;
    struct error error = {0};

    load_eviction_current = eviction_of(w);
    for (;;) {
        uint32_t i = __atomic_fetch_add(&load->next, 1, __ATOMIC_RELAXED);
        int rc;

        if (i >= load->found->cut.n_groups || __atomic_load_n(&load->rc, __ATOMIC_ACQUIRE) != 0)
            return NULL;
        rc = snapshot_load(&w->watch.disk, w->dir, load->found, load->found->cut.groups[i].group,
                           load_block, load, &error);
        if (rc != 0 && __atomic_compare_exchange_n(&load->rc, &(int){0}, rc, false,
                                                   __ATOMIC_ACQ_REL, __ATOMIC_ACQUIRE))
            load->error = error;
    }
}

static int load_snapshot(struct recovery *recovery, const struct snapshot_found *found,
                         struct error *error)
{
    struct load load = {.recovery = recovery, .found = found};
    pthread_t threads[LOAD_THREADS_MAX];
    long n_cpus = sysconf(_SC_NPROCESSORS_ONLN);
    uint32_t n = 0, n_threads = n_cpus < 1                  ? 1
                                : n_cpus > LOAD_THREADS_MAX ? LOAD_THREADS_MAX
                                                            : (uint32_t)n_cpus;

    /* A simulation must be single-threaded. */
    if (recovery->wal_node->settings.inline_snapshots) n_threads = 1;
    while (n + 1 < n_threads && pthread_create(&threads[n], NULL, load_groups, &load) == 0) n++;
    load_groups(&load);
    for (uint32_t i = 0; i < n; i++) pthread_join(threads[i], NULL);
    if (load.rc != 0 && error != NULL) *error = load.error;
    return load.rc == LOOM_E_NOMEM ? recovery_memory_error(recovery->wal_node, 0, load.bytes,
                                                           found->totals.raw_bytes, error)
                                   : load.rc;
}

/* is_from_other_node() returns true if another node took the snapshot. The data directory was then
 * restored from a backup, and this node has taken no snapshot since. */
static bool is_from_other_node(const struct wal_node *w, const struct snapshot_found *found)
{
    return memcmp(found->cut.node_uuid, w->uuid, sizeof w->uuid) != 0;
}

static int adopt_snapshot(struct recovery *recovery, const struct snapshot_found *found,
                          struct error *error)
{
    struct wal_node *w = recovery->wal_node;
    int rc = 0;

    for (uint32_t i = 0; i < found->cut.n_groups; i++) {
        const struct snapshot_group *g = &found->cut.groups[i];
        struct past *past = &recovery->past[g->group];

        *past = (struct past){.index = g->index,
                              .term = g->term,
                              .current_term = g->current_term,
                              .skip = g->index,
                              .config = g->index > 0};
        bool has_history = g->index > 0 || g->depth > 0;

        if (rc == 0 && recovery->history != NULL && has_history)
            rc = w->sequencer->history->begin(recovery->history, g, is_from_other_node(w, found),
                                              error);
    }
    recovery->is_backup = is_from_other_node(w, found);
    recovery->position = found->cut.position;
    recovery->stamp_ms = found->cut.timestamp_ms;
    pthread_mutex_lock(&w->status_lock);
    w->status.snapshot_last_ms = found->taken_ms;
    w->status.snapshot_last_bytes = found->totals.disk_bytes;
    w->status.snapshot_last_records = found->totals.n_records;
    w->status.snapshot_last_ok = true;
    pthread_mutex_unlock(&w->status_lock);
    return rc;
}

static int check_groups(const struct wal_node *w, const struct snapshot_found *found,
                        struct error *error)
{
    uint32_t n = found->cut.n_groups;

    /* The children of splits follow the membership group. wal_node_hold_groups() checks them. */
    if (w->cluster != NULL && n > w->map.n_initial + 1) n = w->map.n_initial + 1;
    /* A standalone node may start from a snapshot of a cluster member, but not from its data
     * directory. */
    bool may_have_membership = w->cluster != NULL || is_from_other_node(w, found);
    bool has_membership =
        may_have_membership && found->cut.membership_id == wal_node_membership_id(w);

    /* The groups are in ascending order, so if the last one has the right number, all do. */
    if (n == w->map.n_initial + has_membership && found->cut.groups[n - 1].group == n - 1) return 0;
    return error_set(
        error, LOOM_E_CORRUPT,
        "snapshot group count mismatch: %s/%s has %u groups, but this data directory has %u",
        w->dir, found->name, n, w->map.n_initial);
}

/* try_snapshot() loads a snapshot and sets recovery->used. It also returns 0 if it skipped a
 * corrupt or unreadable snapshot. */
static int try_snapshot(struct recovery *recovery, const struct snapshot_found *found,
                        struct error *error)
{
    struct wal_node *w = recovery->wal_node;
    struct error why = {0};
    int rc = check_groups(w, found, &why);

    bool has_splits = rc == 0 && w->cluster != NULL && found->cut.n_groups > w->map.n_initial + 1;

    if (has_splits) rc = wal_node_hold_groups(w, &found->cut, &why);
    if (rc == 0) rc = load_snapshot(recovery, found, &why);
    if (rc == 0) {
        rc = adopt_snapshot(recovery, found, error);
        if (rc != 0) return rc;
        recovery->used = found->cut.sequence;
        LOG_INFO("wal", "snapshot loaded: %s, %" PRIu64 " records, %" PRIu64 " bytes", found->name,
                 found->totals.n_records, found->totals.raw_bytes);
        return 0;
    }
    if (rc == LOOM_E_CONFIG)
        error_wrap(&why, "cannot load snapshot %.120s/%s", w->dir, found->name);
    if (rc != LOOM_E_CORRUPT && rc != LOOM_E_IO) return error_set(error, rc, "%s", why.text);
    unusable_snapshots_skip(&recovery->skip_reason, why.text);
    DATA_GROUPS_EACH (i, w) group_clear(&w->groups[i]);
    reset_eviction(w);
    return has_splits ? wal_node_hold_groups(w, NULL, error) : 0;
}

/* newest_snapshot() loads the newest snapshot that is intact. It is not an error to have none if
 * the WAL is complete from its first entry. */
static int newest_snapshot(struct recovery *recovery, struct error *error)
{
    struct wal_node *w = recovery->wal_node;
    struct snapshot_found found[SNAPSHOT_FOUND_MAX];
    size_t n = 0;
    int rc = snapshot_list(&w->watch.disk, w->dir, found, &n, unusable_snapshots_skip,
                           &recovery->skip_reason, error);

    for (size_t i = 0; rc == 0 && i < n && recovery->used == 0; i++) {
        if (found[i].cut.sequence > recovery->sequence) recovery->sequence = found[i].cut.sequence;
        rc = try_snapshot(recovery, &found[i], error);
    }
    for (size_t i = 0; i < n; i++) snapshot_found_free(&found[i]);
    if (rc == 0 && recovery->used == 0)
        rc = unusable_snapshots_check(&w->watch.disk, w->dir, &recovery->skip_reason, error);
    return rc;
}

/* ---- the WAL --------------------------------------------------------------------------------- */

static int replay_entry(struct recovery *recovery, const struct wal_frame *frame,
                        struct error *error)
{
    struct past *past = &recovery->past[frame->group];
    struct applied applied = {0};
    int rc = 0;

    if (frame->index <= past->skip) return 0;
    if (frame->index > past->index + 1)
        return error_set(error, LOOM_E_CORRUPT,
                         "corrupt WAL: entries are missing in group %u, where entry %" PRIu64
                         " follows entry %" PRIu64,
                         frame->group, frame->index, past->index);
    if (frame->index <= past->index)
        return error_set(error, LOOM_E_CORRUPT,
                         "cannot replay the WAL on a standalone node: group %u has entry %" PRIu64
                         " twice, so a cluster node wrote this data directory",
                         frame->group, frame->index);
    if (frame->type == RAFT_COMMAND)
        rc = apply_log_entry(&recovery->wal_node->groups[frame->group], false, frame->payload,
                             &applied, error);
    if (rc == 0 && applied.mismatches != 0)
        rc = error_set(error, LOOM_E_CORRUPT,
                       "corrupt WAL: a record does not match the value that it changes");
    /* Each group has its own timestamps, so the last entry in the WAL does not always have the
     * newest. */
    if (applied.timestamp_ms > recovery->stamp_ms) recovery->stamp_ms = applied.timestamp_ms;
    if (rc != 0)
        return error_wrap(error, "cannot replay group %u, entry %" PRIu64, frame->group,
                          frame->index);
    if (frame->type == RAFT_CONFIG) past->config = true;
    past->index = frame->index;
    past->term = frame->term;
    recovery->wal_node->groups[frame->group].n_entries++;
    METRIC_ADD(recovery->wal_node->entries_since_snapshot, 1);
    METRIC_ADD(recovery->wal_node->replayed, applied.n_records);
    return 0;
}

static int replay_frame(void *arg, const struct wal_frame *frame, uint64_t position, bool last,
                        struct error *error)
{
    struct recovery *recovery = arg;
    struct past *past = &recovery->past[frame->group];

    (void)position;
    if (frame->group >= (recovery->history != NULL ? wal_node_ids_max(recovery->wal_node)
                                                   : recovery->wal_node->map.n_initial))
        return error_set(
            error, LOOM_E_CORRUPT,
            "invalid WAL frame: it belongs to group %u, but this data directory has %u groups",
            frame->group, recovery->wal_node->map.n_initial);
    if (LOAD_RELAXED(recovery->wal_node->cancelled))
        return check_cancelled(recovery->wal_node, error);
    if (recovery->history != NULL)
        return recovery->wal_node->sequencer->history->frame(recovery->history, frame, last,
                                                             &recovery->stamp_ms, error);
    switch (frame->kind) {
    case WAL_ENTRY: return replay_entry(recovery, frame, error);
    case WAL_META: past->current_term = frame->term; return 0;
    case WAL_COMMIT: return 0;
    default:
        return error_set(error, LOOM_E_CORRUPT,
                         "invalid WAL frame: a standalone node never writes frames of kind %u",
                         frame->kind);
    }
}

/* replay_or_measure() goes on reading after memory has run out, to find out how much is needed. */
static int replay_or_measure(void *arg, const struct wal_frame *frame, uint64_t position, bool last,
                             struct error *error)
{
    struct recovery *recovery = arg;
    bool fits = !recovery->is_out_of_memory && load_find_memory(frame->payload.len);
    int rc = fits ? replay_frame(arg, frame, position, last, error) : LOOM_E_NOMEM;

    recovery->wal_bytes += frame->payload.len;
    if (rc == 0) recovery->replayed_bytes = recovery->wal_bytes;
    if (rc != LOOM_E_NOMEM || mem_limit_get().limit_bytes == 0) return rc;
    recovery->is_out_of_memory = true;
    return check_cancelled(recovery->wal_node, error);
}

static void on_replayed(void *arg, uint64_t done, uint64_t all)
{
    set_progress(((struct recovery *)arg)->wal_node, WAL_NODE_REPLAYING, done, all);
}

static void on_durable(void *arg, uint64_t position)
{
    struct wal_node *w = arg;
    uint32_t n = __atomic_load_n(&w->n_queues, __ATOMIC_ACQUIRE);

    (void)position;
    for (uint32_t i = 0; i < n; i++) submit_queue_wake(w->queues[i]);
}

static void on_written(void *arg) { on_durable(arg, 0); }

static void on_fatal(void *arg, const struct error *error) { wal_node_broken(arg, error); }

static void on_space(void *arg, bool accepts, const struct error *why)
{
    struct wal_node *w = arg;

    pthread_mutex_lock(&w->status_lock);
    snprintf(w->status.refusal, sizeof w->status.refusal, "%.*s", (int)sizeof w->status.refusal - 1,
             accepts || why == NULL ? "" : why->text);
    pthread_mutex_unlock(&w->status_lock);
    __atomic_store_n(&w->disk_space_changed, 1, __ATOMIC_RELEASE);
    /* Replies may have been held back while the disk was full. */
    if (accepts) on_durable(arg, 0);
    if (accepts) LOG_INFO("wal", "writes are accepted again");
    else LOG_ERROR("wal", "writes are refused: %s", why != NULL ? why->text : "the disk is full");
}

static int open_wal(struct recovery *recovery, struct error *error)
{
    struct wal_node *w = recovery->wal_node;
    const struct wal_node_settings *s = &w->settings;
    struct wal_settings settings = {.disk = &w->watch.disk,
                                    .dir = w->dir,
                                    .inline_only = s->inline_wal,
                                    .segment_bytes = s->segment_bytes,
                                    .reserve_bytes = s->reserve_bytes,
                                    .retain_ms = s->retain_ms,
                                    .retain_bytes = s->retain_bytes,
                                    .durable = on_durable,
                                    .written = on_written,
                                    .fatal = on_fatal,
                                    .space = on_space,
                                    .arg = w};
    const struct wal_recovery from = {.from = recovery->position,
                                      .each = replay_or_measure,
                                      .progress = on_replayed,
                                      .arg = recovery};
    struct wal_report report = {0};

    w->recovery_from = recovery->position;
    memcpy(settings.node_uuid, w->uuid, sizeof settings.node_uuid);
    pthread_mutex_lock(&w->status_lock);
    settings.sync = s->sync;
    settings.interval_ms = s->interval_ms;
    pthread_mutex_unlock(&w->status_lock);
    uint64_t start_bytes = mem_account_used(MEM_ACCOUNT_DATA);
    int rc = wal_open(&settings, &from, &w->log, &report, error);

    if (rc == LOOM_E_NOMEM || (rc == 0 && recovery->is_out_of_memory))
        return recovery_memory_error(w, start_bytes, recovery->replayed_bytes, recovery->wal_bytes,
                                     error);
    if (rc == LOOM_E_CONFIG) return error_wrap(error, "data directory %.120s", w->dir);
    if (rc != 0) return rc;
    pthread_mutex_lock(&w->status_lock);
    w->status.torn_bytes = report.torn_bytes;
    w->status.quarantined = report.n_quarantined;
    pthread_mutex_unlock(&w->status_lock);
    if (report.covered.code != 0) LOG_WARN("wal", "%s", report.covered.text);
    if (report.note[0] != '\0') LOG_WARN("wal", "%s", report.note);
    return 0;
}

/* ---- the groups ------------------------------------------------------------------------------ */

static int encode_config(struct wal_node *w, struct error *error)
{
    struct raft_config config = {.n = 1, .members = {{.id = w->self, .role = RAFT_VOTER}}};

    snprintf(config.members[0].address, RAFT_ADDRESS_BYTES, "%s", w->node_id);
    w->config_bytes = raft_config_encode(&config, w->config_payload, sizeof w->config_payload);
    if (w->config_bytes == 0)
        return error_set(error, LOOM_E_CONFIG, "invalid node.id: it exceeds the limit of %u bytes",
                         RAFT_ADDRESS_BYTES - 1);
    return 0;
}

/* start_groups() starts the groups of a standalone node with one atomic WAL batch. For each group
 * it writes the initial Raft configuration if there is none yet, a new term, and a no-op entry in
 * that term. */
static int start_groups(struct recovery *recovery, struct error *error)
{
    struct wal_node *w = recovery->wal_node;
    struct wal_frame *frames = mem_zalloc(MEM_OTHER, 3 * w->map.n_initial * sizeof *frames);
    size_t n = 0;

    if (frames == NULL)
        return error_set(error, LOOM_E_NOMEM, "cannot start the Raft groups: out of memory");
    for (uint16_t i = 0; i < w->map.n_initial; i++) {
        struct past *past = &recovery->past[i];
        struct group *group = &w->groups[i];
        struct wal_frame entry = {.kind = WAL_ENTRY, .group = i};

        if (!past->config) {
            frames[n] = entry;
            frames[n].type = RAFT_CONFIG;
            frames[n].index = frames[n].term = past->index = past->term = 1;
            frames[n++].payload = slice_of(w->config_payload, w->config_bytes);
        }
        entry.type = RAFT_BARRIER;
        entry.term = 1 + (past->current_term > past->term ? past->current_term : past->term);
        entry.index = past->index + 1;
        frames[n++] =
            (struct wal_frame){.kind = WAL_META, .group = i, .index = w->self, .term = entry.term};
        frames[n++] = entry;
        group->applied = group->commit = group->last_index = entry.index;
        group->applied_term = entry.term;
        group_timestamp(group, recovery->stamp_ms);
        /* Saved replies can only come from a cluster's backup, and its nodes will never request
         * them. */
        replies_clear(&group->replies);
    }
    int rc = wal_node_write_durably(w, frames, n, error);

    mem_free(MEM_OTHER, frames);
    return rc;
}

/* ---- the whole recovery ---------------------------------------------------------------------- */

/* quarantine_skipped() moves the skipped snapshots to the quarantine directory. Otherwise pruning
 * would count them among the snapshots to keep, and would delete the valid snapshot instead. */
static void quarantine_skipped(struct recovery *recovery)
{
    struct wal_node *w = recovery->wal_node;
    struct error error = {0};
    uint32_t n = 0;

    if (recovery->skip_reason.text[0] == '\0') return;
    if (unusable_snapshots_quarantine(&w->watch.disk, w->dir, recovery->used, &n,
                                      &recovery->sequence, &error) != 0)
        LOG_WARN("wal",
                 "cannot quarantine a corrupt snapshot in %s; move its files away manually: %s",
                 w->dir, error.text);
    if (n == 0) return;
    pthread_mutex_lock(&w->status_lock);
    w->status.quarantined += n;
    pthread_mutex_unlock(&w->status_lock);
    LOG_WARN("wal", "invalid snapshots quarantined: %u files were moved to %s/quarantine", n,
             w->dir);
}

/* protect_restored() refuses to evict the keys of a backup, or the keys with which this node forms
 * a cluster. Nothing has been written yet, so the next start comes to the same result. */
static int protect_restored(struct recovery *recovery, struct error *error)
{
    struct wal_node *w = recovery->wal_node;
    bool is_backup = recovery->is_backup && w->replayed == 0;
    bool is_sole_copy = recovery->history != NULL && (recovery->used != 0 || w->replayed != 0) &&
                        w->sequencer->history->is_sole_copy(recovery->history);
    struct regroup_request request = {0};
    int rc = is_backup ? regroup_requested(w, 0, &request, error) : 0;

    recovery->has_request = is_backup;
    if (rc == 0 && is_sole_copy && w->eviction.has_begun) return LOOM_E_NOMEM;
    if (rc != 0 || request.may_evict || !(is_backup || is_sole_copy)) return rc;
    struct error why;

    fit_settle(w->store);
    if (w->eviction.has_begun) {
        error_set(&why, LOOM_E_CONFIG, "the keys need storage.max_memory = %" PRIu64 "MiB",
                  ((store_used_bytes(w->store) + w->eviction.bytes) >> 20) + 1);
    } else if (fit_check(w->store, RESTORE_LOADING, &why) == 0) {
        store_set_restore(w->store, RESTORE_LOADED, recovery->stamp_ms);
        return 0;
    }
    if (!is_backup)
        return error_set(error, LOOM_E_CONFIG,
                         "cannot form a cluster without evicting: %.160s. Raise the limit. To "
                         "evict keys, lower it again when the node is running",
                         why.text);
    return error_set(error, LOOM_E_CONFIG,
                     "backup too large for this node: %.160s. Raise the limit, or start an empty "
                     "cluster and run `loomctl restore FILE` without a directory. To accept "
                     "evictions, restore again with --evict",
                     why.text);
}

/* resume_protection() continues the protection of restored keys after a restart, unless a limit has
 * been lowered. Its stamp is older than that of any peer. A member grows while it catches up, which
 * must not end the protection, so it acts like a node that has only heard of the restore. */
static void resume_protection(struct wal_node *w)
{
    if (!w->settings.has_restored_keys || fit_check(w->store, RESTORE_LOADED, NULL) != 0) return;
    if (w->cluster != NULL) store_merge_restore(w->store, RESTORE_LOADED);
    else store_set_restore(w->store, RESTORE_LOADED, 0);
}

/* mark_lacking() is for a member that has evicted while it loaded. The members' data must stay
 * identical, so it cannot serve these keys yet (cluster/check/check_missing.c). The load has shown
 * whether the keys that no leader may evict will fit. */
static int mark_lacking(struct wal_node *w)
{
    if (load_exceeds_limit(w->store)) return LOOM_E_NOMEM;
    for (struct group *g = w->groups; g < w->groups + wal_node_ids_max(w); g++) {
        g->keeps_rest = true;
        STORE_RELEASE(g->lacks_keys, g->n_partitions > 0);
    }
    return 0;
}

/* save_evictions() is for a standalone node that has evicted while it loaded. A DEL of an evicted
 * key logs nothing, so the key would return after a restart unless a snapshot is taken first.
 *
 * The evictions count as an entry that only this snapshot has. The gap in the WAL keeps a later
 * recovery from falling back to an older snapshot, and the next snapshot replaces that one. */
static int save_evictions(struct wal_node *w, struct error *error)
{
    struct group *group = &w->groups[0];
    struct wal_node_status status = {.snapshot_running = true};

    LOG_WARN("wal",
             "the data do not fit in the process: %" PRIu64 " keys were evicted while they were "
             "loaded, including those that the WAL removes later. The node takes a snapshot "
             "before it serves",
             w->eviction.n_keys);
    stall_lock(&group->lock);
    group->applied = group->commit = ++group->last_index;
    pthread_mutex_unlock(&group->lock);
    int rc = wal_node_snapshot_start(w, error);

    while (rc == 0 && status.snapshot_running && (rc = check_cancelled(w, error)) == 0) {
        wal_node_snapshot_wait(w, SNAPSHOT_POLL_MS, error);
        pthread_mutex_lock(&w->status_lock);
        status = w->status;
        pthread_mutex_unlock(&w->status_lock);
    }
    if (rc == 0) rc = wal_node_snapshot_wait(w, UINT32_MAX, error);
    if (rc != 0) return error_wrap(error, "cannot save the keys that fit, so nothing was evicted");
    snapshotter_request(w);
    return 0;
}

static void recovery_finished(struct recovery *recovery)
{
    struct wal_node *w = recovery->wal_node;
    uint64_t took_ms = (clock_monotonic_ns() - recovery->started_ns) / 1000000;

    STORE_RELAXED(w->newest_timestamp_ms, recovery->stamp_ms);
    fit_settle(w->store);
    resume_protection(w);
    if (recovery->has_request) regroup_forget(w);
    struct partition_stats stats;
    struct error excess = {0};

    store_stats(w->store, &stats);
    if (store_restore_phase(w->store) == RESTORE_OFF) fit_check(w->store, RESTORE_OFF, &excess);
    pthread_mutex_lock(&w->status_lock);
    snprintf(w->status.excess, sizeof w->status.excess, "%.159s", excess.text);
    w->status.n_replayed_evictions = stats.evictions;
    w->status.recovery_ms = took_ms;
    w->status.percent = 100;
    pthread_mutex_unlock(&w->status_lock);
    LOG_INFO("wal",
             "WAL replay complete: recovery took %" PRIu64 " ms and applied %" PRIu64 " commands",
             took_ms, w->replayed);
}

int wal_node_recover(struct wal_node *w, struct error *error)
{
    struct recovery *recovery = mem_zalloc(MEM_OTHER, sizeof *recovery);
    int rc;

    if (recovery == NULL) return error_set(error, LOOM_E_NOMEM, "recovery failed: out of memory");
    recovery->wal_node = w;
    recovery->started_ns = clock_monotonic_ns();
    reset_eviction(w);
    load_eviction_current = eviction_of(w);
    rc = encode_config(w, error);
    if (rc == 0 && w->cluster != NULL) {
        recovery->history = w->sequencer->history->open(w, error);
        if (recovery->history == NULL) rc = LOOM_E_NOMEM;
    }
    if (rc == 0) {
        wal_node_set_phase(w, WAL_NODE_LOADING);
        rc = newest_snapshot(recovery, error);
    }
    /* Delete files without a manifest only now, because until here they were evidence of a lost
     * snapshot. */
    if (rc == 0) {
        snapshot_sweep(&w->watch.disk, w->dir);
        wal_node_set_phase(w, WAL_NODE_REPLAYING);
        rc = open_wal(recovery, error);
    }
    load_eviction_current = NULL;
    if (rc == 0) rc = protect_restored(recovery, error);
    if (rc == 0 && w->eviction.has_begun && w->cluster != NULL) rc = mark_lacking(w);
    if (rc == 0)
        rc = recovery->history != NULL
                 ? w->sequencer->history->start(recovery->history, &recovery->stamp_ms, error)
                 : start_groups(recovery, error);
    if (rc == LOOM_E_NOMEM) rc = recovery_memory_error(w, 0, 0, 0, error);
    /* Do this only now that all data of the skipped snapshots has been recovered. */
    if (rc == 0) quarantine_skipped(recovery);
    w->sequence = recovery->sequence;
    if (rc == 0) rc = snapshotter_open(w, error);
    if (rc == 0 && w->eviction.has_begun && w->cluster == NULL) rc = save_evictions(w, error);
    if (rc == 0) recovery_finished(recovery);
    if (recovery->history != NULL) w->sequencer->history->close(recovery->history);
    mem_free(MEM_OTHER, recovery);
    /* The sync settings may have changed while the WAL was being read. */
    pthread_mutex_lock(&w->status_lock);
    if (rc == 0) wal_set_sync(w->log, w->settings.sync, w->settings.interval_ms);
    wal_node_set_phase(w, rc == 0 ? WAL_NODE_READY : WAL_NODE_FAILED);
    pthread_mutex_unlock(&w->status_lock);
    return rc;
}
