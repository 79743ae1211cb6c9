/* This file replaces the data of a group with a received snapshot (install_private.h).
 *
 * A transfer passes through the states READY, CLEAR, LOAD and LOADED, and is then freed. It leaves
 * READY only when no local snapshot is in progress. From CLEAR on, the group counts as installing.
 *
 * Loading a group invalidates any local checkpoint that began earlier, and requires a new one
 * afterwards. Complete transfers therefore wait briefly for each other and are loaded together.
 *
 * The group's worker clears and loads the data in short steps. The cluster thread changes the
 * states. */
#include "plugins/internal/cluster/snapshot/install_private.h"

#include <inttypes.h>

#include "core/base/log.h"
#include "plugins/internal/cluster/check/check.h"
#include "plugins/internal/wal/records/checkpoint_load.h"
#include "plugins/internal/wal/snapshot/snapshotter.h"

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

    wal_append_deferred(group->replica->log, &reset, 1);
    entry_cache_reset(&group->member->cache, offer->last_index);
    group->last_index = offer->last_index;
    STORE_RELAXED(group->commit, offer->last_index);
    group->member->hinted = offer->last_index;
}

/* begin_loading() resets the group's state to the position of the snapshot. The caller holds the
 * group's lock. */
static void begin_loading(struct installs *all, struct group *group,
                          const struct install_offer *offer)
{
    struct member *m = group->member;

    ASSERT(!group->worker.is_active && group->open == NULL);
    STORE_RELAXED(m->leads, 0);
    member_set_data(m, DATA_LOADING);
    member_drop_batches(group);
    group_clear_sections(group);
    if (raft_installing(group->raft)) restart_log(group, offer);
    STORE_RELAXED(group->applied, offer->last_index);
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
        if (rc == LOOM_E_INVALID) LOG_WARN("replica", "%s", error.text);
        else replica_broken(group->replica, &error);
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
        why = snapshotter_idle(group->replica) ? receiving_check_repair(group, &a->offer)
                                               : INSTALL_LATER;
    else if (raft_term(group->raft) > a->offer.term) why = INSTALL_STALE;
    else if (!offer_to_engine(group, a, now_ms)) why = INSTALL_NOT_NEEDED;
    if (why == 0) {
        begin_loading(all, group, &a->offer);
        receiving_set_state(a, RECEIVING_CLEAR, now_ms);
        a->next_partition = 0;
        a->reached = RECEIVING_CLEAR;
        if (group->n_partitions > 0) member_add_job(group, JOB_INSTALL);
        LOG_INFO("replica",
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

    if (group == replica_membership_id(c->replica)) return membership_table_load(c, records, error);
    struct group *g = cluster_group_at(c, group);

    return checkpoint_load_group(c->replica->store, g->first_partition, g->n_partitions, records, n,
                                 load_section, g, error);
}

static void load_finish(struct installs *all, struct receiving *a, uint64_t now_ms)
{
    struct group *group = cluster_group_at(all->c, a->offer.file.group);
    struct disk *disk = all->c->replica->disk;

    receiving_close(all, a);
    (void)disk->ops->unlink(disk, a->path);
    stall_lock(&group->lock);
    member_set_data(group->member, DATA_UNSAVED);
    receiving_set_state(a, RECEIVING_LOADED, now_ms);
    pthread_mutex_unlock(&group->lock);
    __atomic_fetch_sub(&all->n_loading, 1, __ATOMIC_RELAXED);
}

void install_load_step(struct group *group)
{
    struct cluster *c = cluster_of(group);
    struct receiving *a = c->installs->receiving[group->index];
    struct error why = {0}, error;
    bool more = true;
    int rc = 0;

    /* The whole old range has been cleared, so the children of the missed splits start empty. */
    while (rc == 0 && a->next_partition >= group->n_partitions &&
           group->depth < a->offer.splits.depth)
        rc = split_without_keys(group, false, &error);
    if (rc != 0) {
        replica_broken(group->replica, &error);
        return;
    }
    pthread_mutex_unlock(&group->lock);
    if (a->reader != NULL) rc = snapshot_reader_step(a->reader, &more, &why);
    else if (a->next_partition < group->n_partitions)
        group_clear_partition(group, a->next_partition++);
    else
        rc = snapshot_reader_open(group->replica->disk, a->path, &a->offer.file, load_block, c,
                                  &a->reader, &why);
    stall_lock(&group->lock);
    /* The group is now only partly loaded, so the node must stop. A restart recovers the old
     * data. */
    if (rc != 0) {
        error_set(&error, why.code, "cannot load received snapshot of group %u: %s", group->index,
                  why.text);
        replica_broken(group->replica, &error);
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
    struct receiving *a = c->installs->receiving[group->index];
    struct raft_update update;
    struct error error;
    bool awaits_snapshot = a != NULL && a->state == RECEIVING_LOADED && !a->installed;

    if (!awaits_snapshot || index < a->offer.last_index) return;
    bool repair = !raft_installing(group->raft);

    if (!repair && raft_installed(group->raft, clock_boot_ms(), &update, &error) != 0) {
        replica_broken(group->replica, &error);
        return;
    }
    member_set_data(group->member, DATA_LIVE);
    if (!repair) member_handle_ready(group, &update);
    check_replaced(group);
    member_advance(NULL, group);
    /* After this store, the cluster thread may free `a`. */
    __atomic_store_n(&a->installed, 1, __ATOMIC_RELEASE);
    __atomic_fetch_sub(&c->installs->n_waiting, 1, __ATOMIC_RELAXED);
    __atomic_fetch_add(&c->n_transfers, 1, __ATOMIC_RELAXED);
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
        LOG_INFO("replica", "snapshot installed: group %u continues with log replication",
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
    bool is_due = tally->n_ready > 0 && tally->n_loading + tally->n_loaded == 0 && !awaits_more;

    if (!is_due || !snapshotter_idle(all->c->replica) || LOAD_RELAXED(all->c->replica->stopping))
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
    if (tally.n_loading == 0 && tally.n_loaded > 0) snapshotter_request(all->c->replica);
    return now_ms + TICK_INTERVAL_MS;
}
