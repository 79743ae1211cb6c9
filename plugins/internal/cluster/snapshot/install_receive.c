/* This file receives, verifies and loads snapshots of groups (install_private.h). A transfer passes
 * through the states CHUNKS, CHECK and READY, and is then loaded.
 *
 * A partial file is kept when the connection is lost, so that the next offer of the same file can
 * resume it. */
#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <sys/param.h>

#include "core/base/crc32c.h"
#include "core/base/log.h"
#include "core/base/mem.h"
#include "core/base/mem_limit.h"
#include "core/store/pool.h"
#include "core/store/restore.h"
#include "plugins/internal/cluster/check/check.h"
#include "plugins/internal/cluster/snapshot/install_private.h"
#include "plugins/internal/wal/files/load_memory.h"
#include "plugins/internal/wal/records/checkpoint_load.h"
#include "plugins/internal/wal/records/load_eviction.h"
#include "plugins/internal/wal/recovery/fit.h"
#include "plugins/internal/wal/snapshot/snapshotter.h"

/* Number of blocks that the cluster thread reads per tick, about 1 MiB. */
#define RECEIVING_BLOCKS 4u
#define EXCESS_PARTS 8           /* Snapshots may exceed the limit for data by this part of it. */
#define RECORD_OVERHEAD_BYTES 32 /* A key takes at least this much more in memory. */

/* ---- ending ---------------------------------------------------------------------------------- */

/* receiving_close() closes the file and its reader. */
static void receiving_close(struct installs *all, struct receiving *a)
{
    struct disk *disk = all->c->wal_node->disk;

    if (a->fd >= 0) disk->ops->close(disk, a->fd);
    snapshot_reader_close(a->reader);
    a->fd = -1;
    a->reader = NULL;
}

/* receiving_drop() frees the transfer and deletes its file. receiving_refuse() sends the reason to
 * the sender and then does the same. An unfinished transfer must be refused, because a sender that
 * waits for a reply sends this node no snapshot of any other group. */
static void receiving_drop(struct installs *all, struct receiving *a)
{
    struct disk *disk = all->c->wal_node->disk;

    receiving_close(all, a);
    (void)disk->ops->unlink(disk, a->path);
    pthread_mutex_lock(&all->lock);
    all->receiving[a->offer.file.group] = NULL;
    pthread_mutex_unlock(&all->lock);
    mem_free(MEM_BACKGROUND, a);
}

static void receiving_refuse(struct installs *all, struct receiving *a, enum install_refusal why)
{
    install_send_control(a->peer, INSTALL_REFUSE, a->transfer, why);
    receiving_drop(all, a);
}

void receiving_free_all(struct installs *all)
{
    for (uint32_t i = 0; i < CLUSTER_GROUPS_MAX; i++)
        if (all->receiving[i] != NULL) receiving_drop(all, all->receiving[i]);
}

void receiving_peer_lost(struct installs *all, const struct peer *peer)
{
    for (uint32_t i = 0; i < CLUSTER_GROUPS_MAX; i++)
        if (all->receiving[i] != NULL && all->receiving[i]->peer == peer)
            all->receiving[i]->peer = NULL; /* The partial file is kept for receiving_resume(). */
}

const struct sm_state receiving_states[] = {
    [RECEIVING_CHUNKS] = {"receiving", SM_TO(RECEIVING_CHECK)},
    [RECEIVING_CHECK] = {"checking", SM_TO(RECEIVING_READY)},
    [RECEIVING_READY] = {"ready", SM_TO(RECEIVING_CLEAR)},
    [RECEIVING_CLEAR] = {"clearing", SM_TO(RECEIVING_LOAD)},
    [RECEIVING_LOAD] = {"loading", SM_TO(RECEIVING_LOADED)},
    [RECEIVING_LOADED] = {"saving locally", 0},
};

static void receiving_set_state(struct receiving *a, enum receiving_state state, uint64_t now_ms)
{
    ASSERT(a->received_bytes == a->offer.file.file_bytes);
    SM_MOVE(receiving_states, a->state, state);
    a->touched_ms = now_ms;
}

/* ---- offers ---------------------------------------------------------------------------------- */

static bool same_file(const struct install_offer *a, const struct install_offer *b)
{
    return a->last_index == b->last_index && a->last_term == b->last_term &&
           a->config_index == b->config_index && a->file.sequence == b->file.sequence &&
           a->file.crc == b->file.crc && a->file.file_bytes == b->file.file_bytes &&
           a->file.n_records == b->file.n_records && a->file.raw_bytes == b->file.raw_bytes &&
           memcmp(a->file.node_uuid, b->file.node_uuid, 16) == 0 &&
           slice_equal(a->config, b->config);
}

/* receiving_message() builds the InstallSnapshot message for the Raft engine from an offer. */
static struct raft_message receiving_message(const struct install_offer *offer, uint64_t peer)
{
    return (struct raft_message){.kind = RAFT_INSTALL,
                                 .peer = peer,
                                 .term = offer->term,
                                 .install = {.last_index = offer->last_index,
                                             .last_term = offer->last_term,
                                             .config_index = offer->config_index,
                                             .config = offer->config}};
}

/* reply_up_to_date() handles a snapshot that contains only entries that this node has already
 * committed. The Raft engine refuses it and replies with its own position, which the leader needs.
 * The caller holds the group's lock. */
static void reply_up_to_date(struct group *group, const struct peer *peer,
                             const struct install_offer *offer, uint64_t now_ms)
{
    const struct raft_message message = receiving_message(offer, peer->id);
    struct raft_update update;
    struct error error;
    int rc = raft_install(group->raft, &message, now_ms, &update, &error);

    if (rc == 0 && update.install)
        rc = error_set(&error, LOOM_E_CORRUPT,
                       "inconsistent Raft state: group %u accepted a snapshot up to entry %" PRIu64
                       " although it has committed up to entry %" PRIu64,
                       group->index, offer->last_index, raft_commit_index(group->raft));
    if (rc == LOOM_E_INVALID) LOG_WARN("cluster", "%s", error.text);
    else if (rc != 0) wal_node_broken(group->wal_node, &error);
    else member_handle_ready(group, &update);
}

/* receiving_check_repair() returns 0 if the local log can continue from the repair snapshot, or
 * else the reason to refuse it. The caller holds the group's lock. */
static enum install_refusal receiving_check_repair(const struct group *group,
                                                   const struct install_offer *offer)
{
    if (!check_awaits_snapshot(group) || offer->last_index < group->applied)
        return INSTALL_NOT_NEEDED;
    return offer->last_index > raft_commit_index(group->raft) ? INSTALL_LATER : 0;
}

/* receiving_check_range() returns 0 if the snapshot's range may replace the range that the group
 * has on this node, or else INSTALL_LATER. The caller holds the group's lock. */
static enum install_refusal receiving_check_range(struct group *group,
                                                  const struct install_offer *offer)
{
    bool is_repair = offer->term == INSTALL_TERM_REPAIR;

    if (split_must_apply(group, &offer->splits) || offer->splits.depth < group->depth)
        return INSTALL_LATER;
    return is_repair && offer->splits.depth != group->depth ? INSTALL_LATER : 0;
}

/* growth_bytes() estimates by how much a snapshot exceeds the keys that it replaces. */
static int64_t growth_bytes(struct cluster *c, const struct snapshot_file *file)
{
    struct group *group = cluster_group_at(c, file->group);
    const struct store *store = c->wal_node->store;
    int64_t bytes = (int64_t)MAX(file->raw_bytes + file->n_records * RECORD_OVERHEAD_BYTES,
                                 file->n_records * c->snapshots->deferrals[file->group].key_bytes);

    stall_lock(&group->lock);
    uint32_t first = group->first_partition, n = group->n_partitions;

    pthread_mutex_unlock(&group->lock);
    POOLS_EACH (i, store_pools(store)) bytes -= pool_usage(store_pool_at(store, i), first, n).bytes;
    return n > 0 && bytes > 0 ? bytes : 0;
}

/* check_memory() defers a snapshot that would exhaust the process, together with those that are on
 * their way. The leaders then evict for its keys, and a newer snapshot fits. */
static enum install_refusal check_memory(struct installs *all, const struct install_offer *offer,
                                         uint64_t now_ms)
{
    const struct store *store = all->c->wal_node->store;
    struct group *group = cluster_group_at(all->c, offer->file.group);
    struct deferral *deferral = &all->c->snapshots->deferrals[group->index];
    int64_t max = (int64_t)store_max_memory(store), bytes = growth_bytes(all->c, &offer->file);
    int64_t coming_bytes = 0;

    if (bytes == 0 || max == 0 || store_has_tier(store) ||
        store_restore_phase(store) != RESTORE_OFF)
        return 0;
    for (uint32_t i = 0; i < CLUSTER_GROUPS_MAX; i++)
        if (i != group->index && all->receiving[i] != NULL &&
            all->receiving[i]->state < RECEIVING_LOADED)
            coming_bytes += growth_bytes(all->c, &all->receiving[i]->offer.file);
    bytes += coming_bytes;
    /* The entries that follow the snapshot need memory too, until the evictions arrive. */
    if ((int64_t)store_used_bytes(store) + bytes <= max + max / EXCESS_PARTS ||
        !load_is_tight(2 * (uint64_t)bytes))
        return 0;
    if (deferral->until_ms == 0) {
        stall_lock(&group->lock);
        deferral->until_ms = now_ms + DEFERRAL_MS;
        deferral->applied = group->applied;
        group->fitting_index = 0;
        group->oversized_index = offer->last_index;
        pthread_mutex_unlock(&group->lock);
        LOG_INFO("cluster", "snapshot deferred: the keys of group %u do not fit on this node yet",
                 group->index);
    }
    if (now_ms >= deferral->until_ms) return 0;
    if (group->fitting_index == 0 || coming_bytes > 0) return INSTALL_LATER;
    return offer->last_index < group->fitting_index ? INSTALL_TOO_LARGE : 0;
}

/* check_offer() returns 0 if this node should receive the snapshot, or else the reason to refuse
 * it. */
static enum install_refusal check_offer(struct installs *all, const struct peer *peer,
                                        const struct install_offer *offer, uint64_t now_ms)
{
    struct wal_node *w = all->c->wal_node;
    struct group *group = cluster_group_at(all->c, offer->file.group);
    enum install_refusal why = 0;
    int64_t left;

    stall_lock(&group->lock);
    if (group->raft == NULL || group->member == NULL || member_installing(group->member)) {
        why = INSTALL_LATER;
    } else if (offer->term == INSTALL_TERM_REPAIR) {
        why = receiving_check_repair(group, offer);
    } else if (offer->term < raft_term(group->raft)) {
        why = INSTALL_STALE;
    } else if (offer->last_index <= raft_commit_index(group->raft)) {
        why = INSTALL_NOT_NEEDED;
        reply_up_to_date(group, peer, offer, now_ms);
    }
    if (why == 0) why = receiving_check_range(group, offer);
    if (why == 0 && group->lacks_keys && group->fitting_index == 0) why = INSTALL_LATER;
    if (why == 0 && group->lacks_keys && offer->last_index < group->fitting_index)
        why = INSTALL_TOO_LARGE;
    bool is_catch_up = !group->lacks_keys && offer->term != INSTALL_TERM_REPAIR;

    pthread_mutex_unlock(&group->lock);
    if (why == 0 && is_catch_up) why = check_memory(all, offer, now_ms);
    if (why != 0) return why;
    if (LOAD_RELAXED(w->disk_stalled)) return INSTALL_LATER;
    left = w->disk->ops->free_bytes(w->disk, w->dir);
    if (left >= 0 && (uint64_t)left < offer->file.file_bytes + w->settings.reserve_bytes)
        return INSTALL_NO_SPACE;
    return 0;
}

void install_part_path(const struct installs *all, uint32_t group, char ret[INSTALL_PATH_BYTES])
{
    snprintf(ret, INSTALL_PATH_BYTES, "%.4000s/" PART_START "%03u" PART_END, all->c->wal_node->dir,
             group);
}

/* receiving_begin() starts a transfer into a new partial file. It returns 0, or the reason to
 * refuse the snapshot. */
static enum install_refusal receiving_begin(struct installs *all, struct peer *peer,
                                            const struct install_frame *frame, uint64_t now_ms)
{
    struct disk *disk = all->c->wal_node->disk;
    struct receiving *a = mem_zalloc(MEM_BACKGROUND, sizeof *a);
    uint32_t group = frame->offer.file.group;

    if (a == NULL) return INSTALL_LATER;
    a->peer = peer;
    STORE_RELAXED(a->peer_id, peer->id);
    a->transfer = frame->transfer;
    a->offer = frame->offer;
    if (frame->offer.config.len > 0)
        memcpy(a->config, frame->offer.config.data, frame->offer.config.len);
    a->offer.config = slice_of(a->config, frame->offer.config.len);
    install_part_path(all, group, a->path);
    (void)disk->ops->unlink(disk, a->path);
    a->fd = disk->ops->open(disk, a->path, DISK_CREATE);
    if (a->fd < 0) {
        LOG_WARN("cluster", "cannot create snapshot transfer file %s: %s", a->path,
                 strerror(-a->fd));
        mem_free(MEM_BACKGROUND, a);
        return INSTALL_NO_SPACE;
    }
    a->touched_ms = now_ms;
    pthread_mutex_lock(&all->lock);
    all->receiving[group] = a;
    pthread_mutex_unlock(&all->lock);
    LOG_INFO("cluster",
             "receiving snapshot: group %u, up to entry %" PRIu64 ", %" PRIu64
             " bytes, from node %s",
             group, a->offer.last_index, a->offer.file.file_bytes, peer->name);
    install_send_control(peer, INSTALL_RESUME, a->transfer, 0);
    return 0;
}

/* receiving_resume() continues a transfer when the same file is offered again, on a new connection
 * or with a newer term. */
static void receiving_resume(struct receiving *a, struct peer *peer,
                             const struct install_frame *frame, uint64_t now_ms)
{
    if (frame->offer.term > a->offer.term) a->offer.term = frame->offer.term;
    a->peer = peer;
    STORE_RELAXED(a->peer_id, peer->id);
    a->transfer = frame->transfer;
    a->touched_ms = now_ms;
    if (a->state >= RECEIVING_READY) install_send_control(peer, INSTALL_VERIFIED, a->transfer, 0);
    else install_send_control(peer, INSTALL_RESUME, a->transfer, a->received_bytes);
}

static void on_begin(struct installs *all, struct peer *peer, const struct install_frame *frame,
                     uint64_t now_ms)
{
    struct receiving *a = all->receiving[frame->offer.file.group];
    enum install_refusal why;

    if (a != NULL && same_file(&a->offer, &frame->offer)) {
        receiving_resume(a, peer, frame, now_ms);
        return;
    }
    if (!member_admits_messages(cluster_group_at(all->c, frame->offer.file.group)) ||
        (a != NULL && a->state >= RECEIVING_CLEAR))
        why = INSTALL_LATER;
    else if (a != NULL && frame->offer.term < a->offer.term) why = INSTALL_STALE;
    else why = check_offer(all, peer, &frame->offer, now_ms);
    if (why == 0) {
        /* The existing transfer is from an older leader or of an older snapshot. */
        if (a != NULL) receiving_refuse(all, a, INSTALL_LATER);
        why = receiving_begin(all, peer, frame, now_ms);
    }
    if (why != 0) install_send_control(peer, INSTALL_REFUSE, frame->transfer, why);
}

/* ---- incoming messages ----------------------------------------------------------------------- */

static struct receiving *receiving_find(struct installs *all, const struct peer *peer,
                                        uint64_t transfer)
{
    for (uint32_t i = 0; i < CLUSTER_GROUPS_MAX; i++)
        if (all->receiving[i] != NULL && all->receiving[i]->peer == peer &&
            all->receiving[i]->transfer == transfer)
            return all->receiving[i];
    return NULL;
}

static int on_chunk(struct installs *all, struct receiving *a, const struct install_frame *frame,
                    uint64_t now_ms, struct error *error)
{
    struct disk *disk = all->c->wal_node->disk;
    uint64_t left = a->offer.file.file_bytes - a->received_bytes;
    int rc;

    /* Ignore a chunk from an earlier attempt. */
    if (a->state != RECEIVING_CHUNKS || frame->offset != a->received_bytes) return 0;
    if (frame->bytes.len > left)
        return error_set(error, LOOM_E_INVALID,
                         "invalid snapshot chunk: peer %s sent more data than it announced",
                         a->peer->name);
    if (crc32c(0, frame->bytes.data, frame->bytes.len) != frame->crc) {
        LOG_WARN("cluster",
                 "corrupt snapshot chunk: group %u, from node %s, CRC mismatch at offset %" PRIu64,
                 a->offer.file.group, a->peer->name, frame->offset);
        receiving_refuse(all, a, INSTALL_DAMAGED);
        return 0;
    }
    rc = disk_write_all(disk, a->fd, a->received_bytes, frame->bytes.data, frame->bytes.len);
    if (rc != 0) {
        LOG_WARN("cluster", "cannot write snapshot transfer file %s: %s", a->path, strerror(-rc));
        receiving_refuse(all, a, INSTALL_NO_SPACE);
        return 0;
    }
    STORE_RELAXED(a->received_bytes, a->received_bytes + frame->bytes.len);
    a->touched_ms = now_ms;
    install_send_control(a->peer, INSTALL_ACK, a->transfer, a->received_bytes);
    return 0;
}

static void refuse_damaged(struct installs *all, struct receiving *a, const struct error *error)
{
    LOG_WARN("cluster", "invalid snapshot received for group %u: %s", a->offer.file.group,
             error->text);
    receiving_refuse(all, a, INSTALL_DAMAGED);
}

static void on_end(struct installs *all, struct receiving *a, uint64_t now_ms)
{
    struct disk *disk = all->c->wal_node->disk;
    struct error error = {0};

    if (a->state != RECEIVING_CHUNKS) return;
    if (a->received_bytes != a->offer.file.file_bytes) {
        receiving_refuse(all, a, INSTALL_DAMAGED);
        return;
    }
    disk->ops->close(disk, a->fd);
    a->fd = -1;
    if (snapshot_reader_open(disk, a->path, &a->offer.file, NULL, NULL, &a->reader, &error) != 0) {
        refuse_damaged(all, a, &error);
        return;
    }
    receiving_set_state(a, RECEIVING_CHECK, now_ms);
    cluster_wake(all->c);
}

int receiving_on_message(struct installs *all, struct peer *peer, const struct install_frame *frame,
                         uint64_t now_ms, struct error *error)
{
    struct receiving *a;

    if (frame->kind == INSTALL_BEGIN) {
        if (frame->offer.file.group >= wal_node_ids_max(all->c->wal_node))
            return error_set(error, LOOM_E_INVALID,
                             "invalid snapshot offer: peer %s named group %u, which does not exist",
                             peer->name, frame->offer.file.group);
        on_begin(all, peer, frame, now_ms);
        return 0;
    }
    a = receiving_find(all, peer, frame->transfer);
    if (a == NULL) return 0; /* The transfer was refused or aborted. */
    if (frame->kind == INSTALL_CHUNK) return on_chunk(all, a, frame, now_ms, error);
    on_end(all, a, now_ms);
    return 0;
}

/* ---- checking -------------------------------------------------------------------------------- */

/* receiving_verify() verifies the next few blocks of a transfer in RECEIVING_CHECK. It frees `a` if
 * the file is corrupt. */
static void receiving_verify(struct installs *all, struct receiving *a, uint64_t now_ms)
{
    struct error error = {0};
    bool more = true;
    int rc = 0;

    for (uint32_t i = 0; i < RECEIVING_BLOCKS && rc == 0 && more; i++)
        rc = snapshot_reader_step(a->reader, &more, &error);
    if (rc != 0) {
        refuse_damaged(all, a, &error);
        return;
    }
    cluster_wake(all->c);
    if (more) return;
    receiving_close(all, a);
    a->ready_ms = now_ms;
    receiving_set_state(a, RECEIVING_READY, now_ms);
    install_send_control(a->peer, INSTALL_VERIFIED, a->transfer, 0);
}

/* ---- installing ------------------------------------------------------------------------------ */

/* The following sections replace the data of a group with a received snapshot (install_private.h).
 *
 * A transfer passes through the states READY, CLEAR, LOAD and LOADED, and is then freed. It leaves
 * READY only when no local snapshot is in progress. From CLEAR on, the group counts as installing.
 *
 * Loading a group invalidates any local checkpoint that began earlier, and requires a new one
 * afterwards. Complete transfers therefore wait briefly for each other and are loaded together.
 *
 * The group's worker clears and loads the data in short steps. The cluster thread changes the
 * states. */

/* The first complete transfer waits at most this long for the others. */
#define BATCH_WAIT_MS 10000u
#define IDLE_MS 600000u /* A partial file is deleted if no sender resumes it within this time. */
#define TICK_INTERVAL_MS 100u

/* ---- accepting ------------------------------------------------------------------------------- */

static void member_set_data(struct member *m, enum member_data data)
{
    static const struct sm_state states[] = {
        [DATA_LIVE] = {"live", SM_TO(DATA_LOADING)},
        [DATA_LOADING] = {"loading", SM_TO(DATA_UNSAVED)},
        [DATA_UNSAVED] = {"unsaved", SM_TO(DATA_LIVE)},
    };

    ASSERT(!m->leads); /* A node must not lead a group while its data is being replaced. */
    SM_MOVE(states, m->data, data);
}

/* restart_log() resets the group's Raft log, so that it begins after the snapshot. The caller holds
 * the group's lock. */
static void restart_log(struct group *group, const struct install_offer *offer)
{
    struct wal_frame reset = {.kind = WAL_RESET,
                              .group = group->index,
                              .index = offer->last_index,
                              .term = offer->last_term};

    wal_append_deferred(group->wal_node->log, &reset, 1);
    entry_cache_reset(&group->member->cache, offer->last_index);
    group->last_index = offer->last_index;
    STORE_RELEASE(group->commit, offer->last_index);
    group->member->hinted = offer->last_index;
}

/* begin_loading() resets the group's state to the position of the snapshot. The caller holds the
 * group's lock. */
static void begin_loading(struct installs *all, struct group *group,
                          const struct install_offer *offer)
{
    struct member *m = group->member;

    ASSERT(!group->worker.is_active && group->open == NULL);
    STORE_RELEASE(m->leads, 0);
    member_set_data(m, DATA_LOADING);
    STORE_RELEASE(group->lacks_keys, false);
    member_drop_batches(group);
    group_clear_sections(group);
    if (raft_installing(group->raft)) restart_log(group, offer);
    STORE_RELEASE(group->applied, offer->last_index);
    group->applied_term = offer->last_term;
    memcpy(group->splits, offer->splits.points, sizeof group->splits);
    group_timestamp(group, offer->stamp_ms);
    __atomic_fetch_add(&all->n_loading, 1, __ATOMIC_RELAXED);
    __atomic_fetch_add(&all->n_waiting, 1, __ATOMIC_RELAXED);
}

/* offer_to_engine() passes the snapshot to the Raft engine and returns true if the engine accepts
 * it. The caller holds the group's lock. */
static bool offer_to_engine(struct group *group, struct receiving *a, uint64_t now_ms)
{
    const struct raft_message message = receiving_message(&a->offer, a->peer_id);
    struct raft_update update;
    struct error error;
    int rc = raft_install(group->raft, &message, now_ms, &update, &error);

    if (rc != 0) {
        if (rc == LOOM_E_INVALID) LOG_WARN("cluster", "%s", error.text);
        else wal_node_broken(group->wal_node, &error);
        return false;
    }
    member_handle_ready(group, &update);
    return update.install;
}

static void receiving_accept(struct installs *all, struct receiving *a, uint64_t now_ms)
{
    struct group *group = cluster_group_at(all->c, a->offer.file.group);
    enum install_refusal why = 0;

    stall_lock(&group->lock);
    /* The next tick tries again. */
    if (group->worker.is_active || member_installing(group->member)) {
        pthread_mutex_unlock(&group->lock);
        return;
    }
    /* A repair may leave the applied index unchanged. No local snapshot may be running, or its
     * checkpoint of the old data could be mistaken for the repaired data. */
    if (receiving_check_range(group, &a->offer) != 0) why = INSTALL_LATER;
    else if (a->offer.term == INSTALL_TERM_REPAIR)
        why = snapshotter_pause(group->wal_node) ? receiving_check_repair(group, &a->offer)
                                                 : INSTALL_LATER;
    else if (raft_term(group->raft) > a->offer.term) why = INSTALL_STALE;
    else if (!offer_to_engine(group, a, now_ms)) why = INSTALL_NOT_NEEDED;
    if (why == 0) {
        begin_loading(all, group, &a->offer);
        receiving_set_state(a, RECEIVING_CLEAR, now_ms);
        a->next_partition = 0;
        a->reached = RECEIVING_CLEAR;
        if (group->n_partitions > 0) member_add_job(group, JOB_INSTALL);
        LOG_INFO("cluster",
                 "installing snapshot: group %u, up to entry %" PRIu64 ", replacing the local data",
                 group->index, a->offer.last_index);
    }
    member_advance(all->c->queue, group);
    pthread_mutex_unlock(&group->lock);
    if (why == 0) return;
    /* Keep the file after a stale term. If the sender is elected again, it offers the same file. */
    if (why == INSTALL_STALE) install_send_control(a->peer, INSTALL_REFUSE, a->transfer, why);
    else receiving_refuse(all, a, why);
    if (why == INSTALL_STALE) a->peer = NULL;
}

/* ---- loading --------------------------------------------------------------------------------- */

static int load_section(void *arg, struct loom_slice section, struct error *error)
{
    struct group *group = arg;
    int rc;

    stall_lock(&group->lock);
    rc = group_load_section(group, section, error);
    pthread_mutex_unlock(&group->lock);
    return rc;
}

static int load_block(void *arg, uint16_t group, struct loom_slice records, uint64_t n,
                      struct error *error)
{
    struct cluster *c = arg;

    if (group == wal_node_membership_id(c->wal_node))
        return membership_table_load(c, records, error);
    struct group *g = cluster_group_at(c, group);

    return checkpoint_load_group(c->wal_node->store, g->first_partition, g->n_partitions, records,
                                 n, load_section, g, error);
}

static void load_finish(struct installs *all, struct receiving *a, uint64_t now_ms)
{
    struct group *group = cluster_group_at(all->c, a->offer.file.group);
    struct disk *disk = all->c->wal_node->disk;

    receiving_close(all, a);
    (void)disk->ops->unlink(disk, a->path);
    stall_lock(&group->lock);
    member_set_data(group->member, DATA_UNSAVED);
    receiving_set_state(a, RECEIVING_LOADED, now_ms);
    pthread_mutex_unlock(&group->lock);
    __atomic_fetch_sub(&all->n_loading, 1, __ATOMIC_RELAXED);
    snapshotter_forget_failure(all->c->wal_node); /* The replaced data may have caused it. */
}

/* check_restored_fit() keeps a new member from causing the eviction of restored keys. The leader
 * cannot foresee that for a storage tier, or for a limit that only this node has. */
static int check_restored_fit(const struct group *group, struct error *error)
{
    const struct store *store = group->wal_node->store;

    if (store_restore_phase(store) != RESTORE_LOADED || group->member->voters.self ||
        fit_check(store, RESTORE_LOADED, error) == 0)
        return 0;
    return error_wrap(error, "node too small for the restored keys. Raise its limits, or accept "
                             "evictions with LOOM.RESTORING OFF");
}

void install_load_step(struct group *group)
{
    struct cluster *c = cluster_of(group);
    struct receiving *a = c->snapshots->installs->receiving[group->index];
    struct error why = {0}, error;
    bool more = true;
    int rc = 0;

    if (a->reader != NULL && group->n_partitions > 0 &&
        !member_prepay(group, snapshot_reader_pending_bytes(a->reader), 0)) {
        group->member->memory_wait.jobs |= JOB_INSTALL;
        return;
    }
    /* The whole old range has been cleared, so the children of the missed splits start empty. */
    while (rc == 0 && a->next_partition >= group->n_partitions &&
           group->depth < a->offer.splits.depth)
        rc = split_without_keys(group, false, &error);
    if (rc != 0) {
        wal_node_broken(group->wal_node, &error);
        return;
    }
    pthread_mutex_unlock(&group->lock);
    if (a->reader != NULL) rc = snapshot_reader_step(a->reader, &more, &why);
    else if (a->next_partition < group->n_partitions)
        group_clear_partition(group, a->next_partition++);
    else
        rc = snapshot_reader_open(group->wal_node->disk, a->path, &a->offer.file, load_block, c,
                                  &a->reader, &why);
    mem_prepay_end();
    stall_lock(&group->lock);
    if (rc == 0 && !more) rc = check_restored_fit(group, &why);
    /* The group is now only partly loaded, so the node must stop. A restart recovers the old
     * data. */
    if (rc == LOOM_E_NOMEM) load_memory_error(0, 0, a->offer.file.raw_bytes, &why);
    if (rc != 0) {
        error_set(&error, why.code, "cannot load received snapshot of group %u: %s", group->index,
                  why.text);
        wal_node_broken(group->wal_node, &error);
        return;
    }
    if (a->reader != NULL) a->reached = more ? RECEIVING_LOAD : RECEIVING_LOADED;
    if (more && group->n_partitions > 0) member_add_job(group, JOB_INSTALL);
    else cluster_wake(c);
}

/* follow_load() moves a transfer to the state that the worker has reached. The membership group has
 * no worker and no partitions, so the cluster thread loads it. */
static void follow_load(struct installs *all, struct receiving *a, uint64_t now_ms)
{
    struct group *group = cluster_group_at(all->c, a->offer.file.group);

    stall_lock(&group->lock);
    for (uint32_t i = 0;
         group->n_partitions == 0 && i < RECEIVING_BLOCKS && a->reached != RECEIVING_LOADED; i++)
        install_load_step(group);
    enum receiving_state reached = a->reached;

    pthread_mutex_unlock(&group->lock);
    if (a->state == RECEIVING_CLEAR && reached != RECEIVING_CLEAR)
        receiving_set_state(a, RECEIVING_LOAD, now_ms);
    if (reached == RECEIVING_LOADED) load_finish(all, a, now_ms);
}

/* ---- completing the installation ------------------------------------------------------------- */

void install_snapshot_done(struct cluster *c, struct group *group, uint64_t index)
{
    struct receiving *a = c->snapshots->installs->receiving[group->index];
    struct raft_update update;
    struct error error;
    bool awaits_snapshot = a != NULL && a->state == RECEIVING_LOADED && !a->installed;

    if (!awaits_snapshot || index < a->offer.last_index) return;
    bool repair = !raft_installing(group->raft);

    if (!repair && raft_installed(group->raft, clock_boot_ms(), &update, &error) != 0) {
        wal_node_broken(group->wal_node, &error);
        return;
    }
    member_set_data(group->member, DATA_LIVE);
    if (!repair) member_handle_ready(group, &update);
    check_replaced(group);
    member_advance(NULL, group);
    /* After this store, the cluster thread may free `a`. */
    __atomic_store_n(&a->installed, 1, __ATOMIC_RELEASE);
    __atomic_fetch_sub(&c->snapshots->installs->n_waiting, 1, __ATOMIC_RELAXED);
    __atomic_fetch_add(&c->snapshots->n_transfers, 1, __ATOMIC_RELAXED);
    cluster_wake(c);
}

/* ---- periodic work --------------------------------------------------------------------------- */

struct tally {
    /* Number of transfers, in total and by state. n_coming and n_ready count only transfers with a
     * connected sender. */
    uint32_t n, n_coming, n_ready, n_loading, n_loaded;
    uint64_t first_ready_ms;
};

static void receiving_tally(struct installs *all, struct tally *ret)
{
    *ret = (struct tally){.first_ready_ms = UINT64_MAX};
    for (uint32_t i = 0; i < CLUSTER_GROUPS_MAX; i++) {
        const struct receiving *a = all->receiving[i];

        if (a == NULL) continue;
        ret->n++;
        if (a->state <= RECEIVING_CHECK) ret->n_coming += a->peer != NULL;
        else if (a->state == RECEIVING_READY) ret->n_ready += a->peer != NULL;
        else if (a->state < RECEIVING_LOADED) ret->n_loading++;
        else ret->n_loaded++;
        if (a->state == RECEIVING_READY && a->ready_ms < ret->first_ready_ms)
            ret->first_ready_ms = a->ready_ms;
    }
}

static void receiving_step(struct installs *all, struct receiving *a, uint64_t now_ms)
{
    switch (a->state) {
    case RECEIVING_CHECK: receiving_verify(all, a, now_ms); break;
    case RECEIVING_CLEAR:
    case RECEIVING_LOAD: follow_load(all, a, now_ms); break;
    case RECEIVING_LOADED:
        if (!__atomic_load_n(&a->installed, __ATOMIC_ACQUIRE)) break;
        LOG_INFO("cluster", "snapshot installed: group %u continues with log replication",
                 a->offer.file.group);
        install_send_control(a->peer, INSTALL_INSTALLED, a->transfer, 0);
        receiving_drop(all, a);
        break;
    /* A complete transfer with a connected sender never times out, because it is waiting for this
     * node. */
    default:
        if (now_ms > a->touched_ms + IDLE_MS && (a->state == RECEIVING_CHUNKS || a->peer == NULL))
            receiving_refuse(all, a, INSTALL_LATER);
    }
}

/* accept_all() starts loading all complete transfers, unless it is better to wait for others that
 * are still being received. */
static void accept_all(struct installs *all, const struct tally *tally, uint64_t now_ms)
{
    bool awaits_more = tally->n_coming > 0 && now_ms < tally->first_ready_ms + BATCH_WAIT_MS;
    /* The snapshot that the loaded groups wait for may fail until another group is repaired. */
    bool awaits_snapshot = tally->n_loaded > 0 && !snapshotter_has_failed(all->c->wal_node) &&
                           !wal_node_lacks_keys(all->c->wal_node);
    bool is_due = tally->n_ready > 0 && tally->n_loading == 0 && !awaits_snapshot && !awaits_more;

    if (!is_due || !snapshotter_pause(all->c->wal_node) || LOAD_RELAXED(all->c->wal_node->stopping))
        return;
    for (uint32_t i = 0; i < CLUSTER_GROUPS_MAX; i++)
        if (all->receiving[i] != NULL && all->receiving[i]->state == RECEIVING_READY &&
            all->receiving[i]->peer != NULL)
            receiving_accept(all, all->receiving[i], now_ms);
    cluster_wake(all->c);
}

uint64_t receiving_tick(struct installs *all, uint64_t now_ms)
{
    struct tally tally;

    receiving_tally(all, &tally);
    if (tally.n == 0) return UINT64_MAX;
    for (uint32_t i = 0; i < CLUSTER_GROUPS_MAX; i++)
        if (all->receiving[i] != NULL) receiving_step(all, all->receiving[i], now_ms);
    receiving_tally(all, &tally);
    accept_all(all, &tally, now_ms);
    if (tally.n_loading == 0 && tally.n_loaded > 0) snapshotter_request(all->c->wal_node);
    return now_ms + TICK_INTERVAL_MS;
}
