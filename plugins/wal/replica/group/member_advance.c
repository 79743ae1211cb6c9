/* This file advances one group on this node. It reports durable entries to the Raft engine, applies
 * committed entries and publishes the state that other threads read. */
#include <inttypes.h>

#include "plugins/wal/replica/check/check.h"
#include "plugins/wal/replica/group/member.h"

/* Maximum number of entries applied before the group's lock is released. */
#define APPLY_BATCH_MAX 512u
#define HINT_EVERY 1024u /* Number of entries between two WAL_COMMIT frames. */

/* ---- durable --------------------------------------------------------------------------------- */

static void report_durable(struct group *group)
{
    const struct cache *cache = &group->member->cache;
    uint64_t durable = wal_stored_position(group->replica->log);
    uint64_t reported = raft_persisted_index(group->raft), index = reported;
    struct raft_update update;
    struct error error;

    while (index < group->last_index &&
           (!cache_has(cache, index + 1) || cache_at(cache, index + 1)->position < durable))
        index++;
    if (raft_installing(group->raft) || index <= reported) return;
    if (raft_persisted(group->raft, index, clock_boot_ms(), &update, &error) != 0)
        replica_broken(group->replica, &error);
    else member_handle_ready(group, &update);
}

/* ---- applying -------------------------------------------------------------------------------- */

static int apply_payload(struct group *group, uint64_t index, struct error *error)
{
    struct member *m = group->member;
    struct slice payload;
    uint64_t timestamp_ms = 0, n = 0;
    int rc = cache_payload(&m->cache, group->replica->log, group->index, index, &payload, error);

    if (rc != 0) return rc;
    if (m->is_membership_group)
        return membership_table_apply(cluster_of(group), index, payload, error);
    applier_set_group(m->applier, group, true);
    rc = applier_run(m->applier, payload, &timestamp_ms, &n, error);
    if (rc != 0)
        return error_wrap(error, "cannot apply Raft log entry: group %u, entry %" PRIu64,
                          group->index, index);
    group_timestamp(group, timestamp_ms);
    __atomic_fetch_add(&group->replica->applied, n, __ATOMIC_RELAXED);
    return 0;
}

/* take_entry() removes and returns the head of the group's queue if it is the entry at index, which
 * means that local requests wait for it. Otherwise it returns NULL. */
static struct entry *take_entry(struct group *group, uint64_t index, uint64_t term)
{
    struct entry *e = group->head;

    if (e == NULL || e->index != index) return NULL;
    LOOM_ASSERT(e->term == term);
    group->head = e->next;
    if (group->head == NULL) group->tail = &group->head;
    return e;
}

static int apply_one(struct submit_queue *queue, struct group *group, uint64_t index,
                     struct error *error)
{
    struct member *m = group->member;
    const struct cached_entry at = *cache_at(&m->cache, index);
    struct entry *e = take_entry(group, index, at.term);
    uint64_t nomem = queue->executor->n_nomem;
    int rc = 0;

    if (e != NULL) reads_before(queue, group, e);
    check_applying(group);
    if (e != NULL && e->requests != NULL) group_apply(queue, group, e);
    else if (at.type == RAFT_COMMAND) rc = apply_payload(group, index, error);
    if (e != NULL) {
        if (e->requests == NULL) group_release(group, e);
        entry_free(e);
    }
    if (rc == 0 && queue->executor->n_nomem != nomem)
        rc = error_set(
            error, LOOM_E_NOMEM,
            "cannot apply Raft log entry: group %u, entry %" PRIu64
            ": out of memory. Continuing would make this node differ from the other members",
            group->index, index);
    if (rc == 0) check_applied(group, index);
    group->applied_term = at.term;
    group_applied(group, index);
    return rc;
}

/* is_paused() returns true if no entries may be applied, because a snapshot is going to replace the
 * data. */
static bool is_paused(const struct group *group)
{
    return member_installing(group->member) || check_awaits_snapshot(group);
}

static void apply_committed(struct submit_queue *queue, struct group *group)
{
    struct member *m = group->member;
    struct error error = {0};

    if (is_paused(group)) return;
    for (uint32_t n = 0; n < APPLY_BATCH_MAX && group->applied < group->commit; n++) {
        if (!cache_has(&m->cache, group->applied + 1)) return;
        if (apply_one(queue, group, group->applied + 1, &error) == 0) continue;
        replica_broken(group->replica, &error);
        return;
    }
}

/* ---- state that other threads read ----------------------------------------------------------- */

static void write_hint(struct group *group)
{
    struct member *m = group->member;
    struct wal_frame frame = {.kind = WAL_COMMIT, .group = group->index, .index = group->commit};

    if (group->commit < m->hinted + HINT_EVERY) return;
    wal_append_deferred(group->replica->log, &frame, 1);
    m->hinted = group->commit;
}

static void member_publish(struct group *group)
{
    struct member *m = group->member;
    bool ready = raft_ready(group->raft), leads;

    if (ready && m->ready_applied == 0) m->ready_applied = group->commit;
    leads = ready && !raft_transferring(group->raft) && !member_installing(m) &&
            group->applied >= m->ready_applied && !check_is_quarantined(group);
    if (leads != m->leads) {
        METRIC_SET(m->leads, leads);
        __atomic_store_n(&cluster_of(group)->gossip_soon, 1, __ATOMIC_RELEASE);
        cluster_wake(cluster_of(group));
        if (leads) reads_ask_again(group);
    }
    if (m->staleness.commit <= group->applied && m->staleness.commit > 0)
        METRIC_SET(m->staleness.fresh_ms, m->staleness.sent_ms);
    bool waiting = m->outbox.held != NULL ||
                   raft_persisted_index(group->raft) < group->last_index ||
                   (group->applied < group->commit && cache_has(&m->cache, group->applied + 1));

    __atomic_store_n(&group->waiting, waiting, __ATOMIC_RELEASE);
    if (group->applied < group->commit && !is_paused(group)) cluster_wake(cluster_of(group));
}

void member_advance(struct submit_queue *queue, struct group *group)
{
    struct member *m = group->member;

    report_durable(group);
    member_send_held(group);
    /* A quarantined member's replies may be wrong, so its requests go to another member. */
    if (check_is_quarantined(group)) member_recall(group);
    if (queue != NULL) {
        follower_commit(group);
        apply_committed(queue, group);
        reads_run(queue, group);
        follower_run(queue, group);
        follower_announce_commit(group);
    }
    if (!raft_ready(group->raft)) member_step_down(group);
    write_hint(group);
    cache_trim(&m->cache, (is_paused(group) ? group->commit : group->applied) + 1);
    member_publish(group);
}
