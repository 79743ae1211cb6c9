/* This file advances one group on this node. It reports durable entries to the Raft engine, applies
 * committed entries and publishes the state that other threads read. */

#include "core/store/waiter.h"
#include "plugins/internal/cluster/group/member.h"
#include "plugins/internal/wal/files/headroom.h"
#include "plugins/internal/wal/write/group.h"
#include "plugins/internal/wal/write/worker.h"

/* Recovery keeps the entries after the last WAL_COMMIT frame in memory. Such a frame is written
 * after this many entries of the group, or this many bytes divided among the groups. */
#define HINT_EVERY 1024u
#define HINT_EVERY_BYTES (4u << 20)
#define CACHE_BYTES_MIN (64u << 10)
/* A follower applies its committed entries after this time, or once there are this many. */
#define APPLY_DELAY_MS 4u
#define APPLY_DELAY_ENTRIES 64u

/* ---- durable --------------------------------------------------------------------------------- */

static void report_durable(struct group *group)
{
    const struct entry_cache *cache = &group->member->cache;
    /* The membership table decides on persistence.sync, and its copies in the files `members` must
     * never be ahead of its log. */
    uint64_t durable = group->member->is_membership_group
                           ? wal_durable_position(group->wal_node->log)
                           : wal_stored_position(group->wal_node->log);
    uint64_t reported = raft_persisted_index(group->raft), index = reported;
    struct raft_update update;
    struct error error;

    while (index < group->last_index && (!entry_cache_has(cache, index + 1) ||
                                         entry_cache_at(cache, index + 1)->position < durable))
        index++;
    if (raft_installing(group->raft) || index <= reported) return;
    if (raft_persisted(group->raft, index, clock_boot_ms(), &update, &error) != 0)
        wal_node_broken(group->wal_node, &error);
    else member_handle_ready(group, &update);
}

/* ---- state that other threads read ----------------------------------------------------------- */

static void write_hint(struct group *group)
{
    struct member *m = group->member;
    struct wal_frame frame = {.kind = WAL_COMMIT, .group = group->index, .index = group->commit};

    if (group->commit <= m->hinted) return;
    if (group->commit < m->hinted + HINT_EVERY &&
        m->cache.appended_bytes <
            m->hinted_bytes + HINT_EVERY_BYTES / wal_node_n_groups(group->wal_node))
        return;
    m->hinted_bytes = m->cache.appended_bytes;
    wal_append_deferred(group->wal_node->log, &frame, 1);
    m->hinted = group->commit;
}

bool member_is_drained(const struct group *group)
{
    if (group->open != NULL) return group->open->is_abandoned;
    return group->head == NULL || group->head->is_abandoned;
}

/* may_apply_later() returns true if no client waits for the committed entries. The leader announces
 * its commit index only if clients are blocked or read stale data. */
static bool may_apply_later(const struct group *group)
{
    const struct member *m = group->member;

    return raft_state(group->raft) == RAFT_FOLLOWER && group->head == NULL && m->follower.n == 0 &&
           m->follower.announced_index <= group->applied &&
           group->commit - group->applied < APPLY_DELAY_ENTRIES &&
           !waiters_expected(group->wal_node->store);
}

/* entries_are_due() returns true if a worker should be woken for the committed entries. Waking a
 * thread costs more than applying a small entry, so a follower collects several entries first. */
static bool entries_are_due(struct group *group)
{
    struct member *m = group->member;
    bool has_entries = member_has_entries(group);

    if (m->memory_wait.retry_ms != 0) {
        STORE_RELAXED(m->apply_due_ms, m->memory_wait.retry_ms);
        return false;
    }
    if (!has_entries || !may_apply_later(group)) {
        STORE_RELAXED(m->apply_due_ms, 0);
        return has_entries;
    }
    uint64_t now_ms = LOAD_RELAXED(cluster_of(group)->now_ms);

    if (m->apply_due_ms == 0) STORE_RELAXED(m->apply_due_ms, now_ms + APPLY_DELAY_MS);
    return now_ms >= m->apply_due_ms;
}

static bool needs_worker(struct group *group)
{
    const struct member *m = group->member;

    if (entries_are_due(group)) return true;
    if (m->jobs != 0 || group->garbage != NULL) return true;
    if (!member_leads(group) || member_is_yielding(group)) return false;
    bool has_work =
        member_unproposed(group) != NULL || m->wanted_barrier.term != 0 ||
        ((m->sessions.n_waiting > 0 || group->housekeeping_us != 0) && member_may_execute(group));

    return (has_work && clock_boot_ms() >= m->sessions.retry_ms) ||
           (group->head != NULL && group->head->is_abandoned && group->applied >= m->barrier_index);
}

static void member_publish(struct group *group)
{
    struct member *m = group->member;
    bool ready = raft_ready(group->raft), leads;

    if (ready && m->ready_applied == 0) m->ready_applied = group->commit;
    leads = ready && !raft_transferring(group->raft) && !member_installing(m) &&
            group->applied >= m->ready_applied && !hooks_of(group)->is_quarantined(group) &&
            cluster_may_join_group(cluster_of(group), group->index);
    if (leads != m->leads) {
        METRIC_ADD(group->log.n_role_changes, 1);
        STORE_RELEASE(group->log.is_writable, leads);
        STORE_RELEASE(m->leads, leads);
        __atomic_store_n(&cluster_of(group)->transport->gossip_soon, 1, __ATOMIC_RELEASE);
        cluster_wake(cluster_of(group));
        if (leads) reads_ask_again(group);
    }
    if (m->staleness.commit <= group->applied && m->staleness.commit > 0)
        STORE_RELEASE(m->staleness.fresh_ms, m->staleness.sent_ms);
    bool has_work = needs_worker(group);
    bool waiting = has_work || m->outbox.held != NULL || member_unproposed(group) != NULL ||
                   raft_persisted_index(group->raft) < group->last_index || m->handover.id != 0 ||
                   m->memory_wait.retry_ms != 0;

    __atomic_store_n(&group->waiting, waiting || group->applied < group->commit, __ATOMIC_RELEASE);
    if (has_work) worker_wake(group);
    if (m->handover.id != 0 && member_is_drained(group)) cluster_wake(cluster_of(group));
}

/* assert_indexes() compares with the engine, because group->last_index lags after a WAL failure. */
static void assert_indexes(const struct group *group)
{
    const struct entry_cache *cache = &group->member->cache;

    ASSERT(group->applied <= group->commit);
    ASSERT(group->commit <= raft_last_index(group->raft));
    ASSERT(cache->first <= cache->kept_from && cache->kept_from <= cache->last + 1);
}

/* trim_cache() frees applied payloads. If memory is scarce, it also frees those that will have to
 * be read back from the WAL, unless the worker may be reading one. */
static void trim_cache(struct group *group)
{
    struct member *m = group->member;
    struct entry_cache *cache = &m->cache;

    cache->affordable_bytes =
        headroom_part(8 * wal_node_n_groups(group->wal_node), CACHE_BYTES_MIN, UINT64_MAX);
    entry_cache_trim(
        cache, (member_is_paused(group) && !m->is_applying ? group->commit : group->applied) + 1);
    if (!m->is_applying && entry_cache_is_overfull(cache)) entry_cache_trim(cache, cache->last + 1);
}

void member_advance(struct submit_queue *queue, struct group *group)
{
    report_durable(group);
    member_send_held(group);
    /* A quarantined member's replies may be wrong, so its requests go to another member. */
    if (hooks_of(group)->is_quarantined(group)) member_recall(group);
    if (queue != NULL) {
        follower_commit(group);
        member_pass_committed(queue, group);
        reads_run(queue, group);
        follower_announce_commit(group);
    }
    follower_grant_tickets(queue, group);
    if (!raft_ready(group->raft)) member_recall(group);
    write_hint(group);
    trim_cache(group);
    assert_indexes(group);
    member_publish(group);
}
