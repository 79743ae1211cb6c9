/* This file proposes and applies splits, and starts their children (see split.h). */
#include "plugins/internal/cluster/group/split.h"

#include <inttypes.h>

#include "core/base/log.h"
#include "core/base/stall.h"

/* The members apply a split at slightly different times, and ignore the child's messages until
 * then. The first candidate therefore repeats its pre-vote at this interval. */
#define CAMPAIGN_MS 3u

int member_split(struct submit_queue *queue, struct group *group, struct error *error)
{
    uint32_t unsharded = store_unsharded(group->wal_node->store),
             mismatched = store_mismatched(group->wal_node->store);
    int rc = 0;

    if (mismatched != 0)
        return error_set(error, LOOM_E_BUSY,
                         "cannot split group %u now: the nodes have different values of "
                         "[database.%d] sharded",
                         group->index, __builtin_ctz(mismatched));
    stall_lock(&group->lock);
    const char payload[SPLIT_BYTES] = {SPLIT_TAG, (char)(group->depth + 1), (char)unsharded,
                                       (char)(unsharded >> 8)};

    if (!member_leads(group) ||
        !group_map_is_valid(&group->wal_node->map, group->index, group->depth + 1))
        rc = error_set(error, LOOM_E_STATE,
                       "cannot split group %u: this node is not its leader, or has too few "
                       "partitions",
                       group->index);
    else if (split_is_pending(group) || group->member->handover.id != 0 ||
             member_request_barrier(group, slice_of(payload, sizeof payload)) == 0)
        rc = error_set(error, LOOM_E_BUSY,
                       "cannot split group %u now: a split or a leadership transfer is in progress",
                       group->index);
    member_advance(queue, group);
    pthread_mutex_unlock(&group->lock);
    return rc;
}

/* ---- applying the entry ---------------------------------------------------------------------- */

/* hurry_engine() sends a leader's heartbeats, or starts an election, without waiting for a
 * timer. */
static void hurry_engine(struct group *group)
{
    struct raft_update update;
    struct error error;

    if (raft_hurry(group->raft, clock_boot_ms(), &update, &error) != 0)
        wal_node_broken(group->wal_node, &error);
    else member_handle_ready(group, &update);
}

/* write_commit() lets recovery replay the split before it reads any frame of the child. */
static void write_commit(struct group *group, uint64_t index)
{
    struct wal_frame frame = {.kind = WAL_COMMIT, .group = group->index, .index = index};

    wal_append_deferred(group->wal_node->log, &frame, 1);
    if (group->member->hinted < index) group->member->hinted = index;
}

void split_hold(struct group *group, struct group *child, const struct split_point *point)
{
    uint32_t depth = group->depth;

    if (point != NULL) group->splits[depth] = *point;
    group_hold(child, depth + 1);
    group_hold(group, depth + 1);
    hooks_of(group)->split(group, child, point != NULL);
    __atomic_store_n(&cluster_of(group)->groups->split_is_unsaved, true, __ATOMIC_RELEASE);
}

/* start_child() replaces the child's empty Raft engine. The caller holds both locks. */
static int start_child(struct group *group, struct group *child, struct split_point point,
                       struct error *error)
{
    struct member *m = child->member;
    uint64_t started_ms = m->lease.started_ms, now_ms = clock_boot_ms();
    struct raft_config config;
    struct member_boot boot = {.boot = {.current_term = point.term,
                                        .snapshot_index = point.index,
                                        .snapshot_term = point.term},
                               .applied = point.index,
                               .applied_term = point.term};

    boot.boot.config_index = raft_config_committed(group->raft, point.index, &boot.boot.config);
    int rc = raft_boot_config(&boot.boot, &config, error);

    if (rc != 0) return rc;
    if (raft_term(child->raft) >= point.term) {
        boot.boot.current_term = raft_term(child->raft);
        boot.boot.vote = m->election.vote;
    }
    /* A sole voter leads without an election, so it needs a term of its own. */
    if (raft_is_sole_voter(&config, group->wal_node->self)) {
        boot.boot.current_term++;
        boot.boot.vote = group->wal_node->self;
        member_write_meta(child, boot.boot.current_term, boot.boot.vote);
    }
    raft_close(child->raft);
    child->raft = NULL;
    if ((rc = member_open(child, &boot, error)) != 0) return rc;
    m->lease.started_ms = started_ms; /* The child has never granted a lease. */
    m->staleness.sent_ms = now_ms;
    STORE_RELEASE(m->staleness.fresh_ms, group->member->staleness.fresh_ms);
    if (raft_state(group->raft) == RAFT_LEADER)
        STORE_RELAXED(m->split.campaign_until_ms, now_ms + cluster_of(group)->settings.election_ms);
    return 0;
}

int split_apply(struct group *group, uint64_t index, struct error *error)
{
    struct entry_cache *cache = &group->member->cache;
    const struct cached_entry *entry = entry_cache_at(cache, index);
    const struct split_point point = {index, entry->term};
    struct group *child;
    struct loom_slice payload;

    if (entry->type != RAFT_BARRIER || entry->bytes != SPLIT_BYTES) return 0;
    int rc = entry_cache_payload(cache, group->wal_node->log, group->index, index, &payload, error);

    if (rc != 0 || split_depth_of(payload) != group->depth + 1) return rc;
    if ((rc = split_check_unsharded(group, payload, error)) != 0) return rc;
    /* The followers learn the commit index, and apply the split at the same time. */
    if (raft_state(group->raft) == RAFT_LEADER) hurry_engine(group);
    pthread_mutex_unlock(&group->lock);
    rc = split_move_data(group, true, &child, error);
    stall_lock(&group->lock);
    if (rc != 0) return rc;
    write_commit(group, index);
    stall_lock(&child->lock);
    rc = start_child(group, child, point, error);
    if (rc == 0) split_hold(group, child, &point);
    pthread_mutex_unlock(&child->lock);
    if (rc != 0) return rc;
    LOG_INFO("cluster",
             "group split: group %u has given half of its slots to group %u at entry %" PRIu64,
             group->index, child->index, index);
    __atomic_store_n(&cluster_of(group)->transport->gossip_soon, 1, __ATOMIC_RELEASE);
    cluster_wake(cluster_of(group));
    return 0;
}

/* ---- groups without keys --------------------------------------------------------------------- */

int split_without_keys(struct group *group, bool is_saved, struct error *error)
{
    struct group *child;

    pthread_mutex_unlock(&group->lock);
    int rc = split_move_data(group, false, &child, error);

    stall_lock(&group->lock);
    if (rc != 0) return rc;
    stall_lock(&child->lock);
    STORE_RELAXED(child->member->split.is_unsaved, !is_saved);
    split_hold(group, child, NULL);
    pthread_mutex_unlock(&child->lock);
    return 0;
}

static bool has_no_replica(const struct group *group)
{
    return group->last_index == 0 && group->applied == 0 && !member_installing(group->member);
}

void split_empty_group(struct group *group)
{
    struct member *m = group->member;
    struct wal_frame frame = {.kind = WAL_COMMIT, .group = group->index, .term = group->depth + 1};
    struct error error;

    if (!has_no_replica(group) || m->split.is_unsaved || group->depth >= m->split.wanted_depth)
        return;
    /* The group must not accept its first entries while the lock is released. */
    m->split.is_halving = true;
    wal_append_deferred(group->wal_node->log, &frame, 1);
    if (split_without_keys(group, true, &error) != 0) wal_node_broken(group->wal_node, &error);
    m->split.is_halving = false;
}

bool split_reach(struct cluster *c, uint32_t id, uint32_t depth)
{
    struct group *wanted = cluster_group_at(c, id);
    struct group *holder = group_of_partition(c->wal_node, wanted->first_partition);

    stall_lock(&holder->lock);
    bool is_reached = holder == wanted && holder->depth >= depth;

    if (holder->depth < depth && has_no_replica(holder)) {
        holder->member->split.wanted_depth = holder->depth + 1;
        member_add_job(holder, JOB_SPLIT);
    }
    pthread_mutex_unlock(&holder->lock);
    return is_reached;
}

bool split_admits(struct group *group)
{
    const struct group_map *map = &group->wal_node->map;

    if (group->member == NULL) return false;
    if (group->member->is_membership_group) return true;
    if (__atomic_load_n(&group->n_partitions, __ATOMIC_ACQUIRE) == 0 &&
        !split_reach(cluster_of(group), group->index, group_map_first_depth(map, group->index)))
        return false;
    return !LOAD_RELAXED(group->member->split.is_unsaved);
}

/* ---- members that lag ------------------------------------------------------------------------ */

bool split_must_apply(struct group *group, const struct split_history *history)
{
    struct member *m = group->member;
    struct raft_update update;
    struct error error;

    if (history->depth <= group->depth) return false;
    const struct split_point next = history->points[group->depth];

    if (next.index <= group->applied || !entry_cache_has(&m->cache, next.index) ||
        entry_cache_at(&m->cache, next.index)->term != next.term)
        return false;
    m->split.needed_index = next.index;
    if (raft_learn_commit(group->raft, next.index, next.term, clock_boot_ms(), &update, &error) !=
        0)
        wal_node_broken(group->wal_node, &error);
    else member_handle_ready(group, &update);
    member_advance(NULL, group);
    return true;
}

/* ---- periodic work --------------------------------------------------------------------------- */

/* campaign_again() returns true if the group still waits for its first leader. */
static bool campaign_again(struct cluster *c, struct group *group, uint64_t now_ms)
{
    struct member_split *split = &group->member->split;

    stall_lock(&group->lock);
    bool waits = now_ms < split->campaign_until_ms && raft_leader(group->raft) == 0;

    if (!waits) STORE_RELAXED(split->campaign_until_ms, 0);
    if (waits && now_ms >= split->campaign_ms + CAMPAIGN_MS) {
        split->campaign_ms = now_ms;
        hurry_engine(group);
        member_advance(c->queue, group);
    }
    pthread_mutex_unlock(&group->lock);
    return waits;
}

uint64_t split_poll(struct cluster *c, uint64_t now_ms)
{
    uint64_t next_ms = UINT64_MAX;

    for (uint32_t i = wal_node_membership_id(c->wal_node) + 1; i < wal_node_n_ids(c->wal_node);
         i++) {
        struct group *group = cluster_group_at(c, i);

        if (LOAD_RELAXED(group->member->split.campaign_until_ms) != 0 &&
            campaign_again(c, group, now_ms))
            next_ms = now_ms + CAMPAIGN_MS;
    }
    return next_ms;
}
