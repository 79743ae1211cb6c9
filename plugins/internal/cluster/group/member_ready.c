/* This file carries out the updates of a group's Raft engine: it writes entries to the WAL and
 * sends messages. */
#include <inttypes.h>

#include "core/base/log.h"
#include "plugins/internal/cluster/group/split.h"
#include "plugins/internal/wal/write/group.h"

#define BATCH_FRAMES_MAX 64u /* Maximum number of frames in one atomic batch of the WAL. */
#define BATCH_BYTES_MAX (1u << 20)
#define IN_FLIGHT_MAX 1024u /* Maximum number of entries that are proposed but not committed. */

void member_read_config(struct group *group)
{
    struct member *m = group->member;
    struct raft_config config;
    bool belongs = false;

    m->voters.n_others = 0;
    m->voters.self = false;
    raft_config_latest(group->raft, &config);
    for (uint32_t i = 0; i < config.n; i++) {
        bool self = config.members[i].id == group->wal_node->self;

        if (self) belongs = true;
        if (config.members[i].role != RAFT_VOTER) continue;
        if (self) m->voters.self = true;
        else m->voters.others[m->voters.n_others++] = config.members[i].id;
    }
    m->voters.n_learners = 0;
    for (const struct raft_member *at = config.members; at < config.members + config.n; at++)
        if (at->role != RAFT_VOTER && at->id != group->wal_node->self)
            m->voters.others[m->voters.n_others + m->voters.n_learners++] = at->id;
    STORE_RELAXED(m->voters.belongs, belongs);
    STORE_RELEASE(m->voters.sole, m->voters.self && m->voters.n_others == 0);
}

void member_write_meta(struct group *group, uint64_t term, uint64_t vote)
{
    struct wal_frame frame = {.kind = WAL_META, .group = group->index, .index = vote, .term = term};
    struct wal_node *w = group->wal_node;

    group->member->election.vote = vote;
    group->member->outbox.meta_position = wal_append_deferred(w->log, &frame, 1);
    wal_sync_soon(w->log);
}

static bool write_entry_batch(struct group *group, const struct raft_entry *entries, size_t n)
{
    struct wal_frame frames[BATCH_FRAMES_MAX];
    struct entry_cache *cache = &group->member->cache;

    for (size_t i = 0; i < n; i++)
        frames[i] = (struct wal_frame){.kind = WAL_ENTRY,
                                       .type = (uint8_t)entries[i].type,
                                       .group = group->index,
                                       .index = entries[i].index,
                                       .term = entries[i].term,
                                       .payload = entries[i].payload};
    /* The WAL reports the failure itself. */
    if (wal_append_deferred(group->wal_node->log, frames, n) == 0) return false;
    if (group->member->is_membership_group) wal_sync_soon(group->wal_node->log);
    for (size_t i = 0; i < n; i++)
        if (entry_cache_append(cache, entries[i].term, (uint8_t)entries[i].type, entries[i].payload,
                               frames[i].position, frames[0].position) != 0) {
            struct error error;

            error_set(&error, LOOM_E_NOMEM, "cannot cache the Raft log of group %u: out of memory",
                      group->index);
            wal_node_broken(group->wal_node, &error);
            return false;
        }
    return true;
}

static struct write_batch *newest_batch(const struct group *group)
{
    if (group->head == NULL) return NULL;
    return (struct write_batch *)(void *)((char *)group->tail - offsetof(struct write_batch, next));
}

struct write_batch *member_unproposed(const struct group *group)
{
    struct write_batch *batch = newest_batch(group);

    return batch != NULL && batch->index == 0 && !batch->is_abandoned ? batch : NULL;
}

void member_abandon(struct group *group, struct write_batch *batch)
{
    batch->is_abandoned = true;
    for (struct request *t = batch->requests.first; t != NULL; t = t->next)
        t->has_own_reply = t->origin != REQUEST_OF_PEER && request_is_numbered(t);
    forward_sessions_put_back(group, batch->requests.first, true);
    batch->requests = (struct request_list){NULL, &batch->requests.first};
}

bool member_recall(struct group *group)
{
    for (struct write_batch *batch = group->head; batch != NULL; batch = batch->next)
        member_abandon(group, batch);
    forward_sessions_put_back(group, reads_take(group), true);
    if (group->open != NULL) group->open->is_abandoned = true;
    return group->open == NULL;
}

void member_drop_batches(struct group *group)
{
    /* This comes first, because dropping a batch ends its hazards while its changes stay. */
    __atomic_fetch_add(&group->member->n_resets, 1, __ATOMIC_SEQ_CST);
    member_recall(group);
    while (group->head != NULL) group_drop_batch(group);
}

static void take_entries(struct group *group, const struct raft_update *update)
{
    const struct raft_entry *entries = update->entries;
    size_t i = 0;

    /* A committed entry is never replaced. */
    ASSERT(entries[0].index > group->commit);
    /* A new leader's entries overwrite the end of our log. */
    if (entries[0].index <= group->last_index) {
        member_recall(group);
        entry_cache_truncate(&group->member->cache, entries[0].index);
    }
    while (i < update->n_entries) {
        size_t n = 0, bytes = 0;

        while (i + n < update->n_entries && n < BATCH_FRAMES_MAX &&
               (n == 0 || bytes + entries[i + n].payload.len <= BATCH_BYTES_MAX))
            bytes += entries[i + n++].payload.len;
        if (!write_entry_batch(group, entries + i, n)) return;
        i += n;
    }
    group->last_index = group->member->cache.last;
}

/* count_election() counts each election that this node starts, whether it wins or loses.
 *
 * An election begins with a pre-vote, which is repeated until a majority agrees. The real vote that
 * follows belongs to the same election. Any other new term in which the node is a candidate counts
 * as a further election. */
static void count_election(struct group *group, const struct raft_update *update)
{
    struct member *m = group->member;
    enum raft_state state = raft_state(group->raft);
    bool campaigns = state != RAFT_FOLLOWER && update->term > m->election.term;
    bool starts_pre_vote = state == RAFT_CANDIDATE && update->state;

    if ((campaigns || starts_pre_vote) && !m->election.pre_voting)
        __atomic_fetch_add(&group->wal_node->cluster->groups->n_elections, 1, __ATOMIC_RELAXED);
    m->election.pre_voting =
        state == RAFT_CANDIDATE && !campaigns && (starts_pre_vote || m->election.pre_voting);
}

static void on_state(struct group *group)
{
    struct cluster *c = cluster_of(group);
    enum raft_state state = raft_state(group->raft);
    uint64_t term = raft_term(group->raft);

    if (state == RAFT_LEADER) {
        group->member->ready_applied = group->member->barrier_index = 0;
        group->member->split.proposed_index = 0;
        for (uint32_t i = 0; i <= CLUSTER_NODES_MAX; i++) group->member->sessions.of[i].batch = 0;
        LOG_INFO("cluster", "elected leader of group %u in term %" PRIu64, group->index, term);
    } else {
        STORE_RELEASE(group->member->lease.until_ms, 0);
    }
    __atomic_store_n(&c->transport->gossip_soon, 1, __ATOMIC_RELEASE);
    cluster_wake(c);
}

static void report_leader(struct group *group)
{
    struct member *m = group->member;
    uint64_t id = raft_leader(group->raft), term = raft_term(group->raft);

    if (id == 0 || (id == m->election.reported.id && term == m->election.reported.term)) return;
    m->election.reported = (struct leader_hint){term, id};
    leader_update(cluster_of(group), group->index, term, id);
    if (m->sessions.n_waiting > 0) cluster_wake(cluster_of(group));
}

void member_handle_ready(struct group *group, const struct raft_update *update)
{
    struct member *m = group->member;
    bool config = update->config;

    /* The configuration can change if an entry adds a new configuration or overwrites an old
     * entry. */
    for (size_t i = 0; i < update->n_entries; i++)
        config |=
            update->entries[i].type == RAFT_CONFIG || update->entries[i].index <= group->last_index;
    if (update->meta) member_write_meta(group, update->term, update->vote);
    if (update->n_entries > 0) take_entries(group, update);
    if (update->commit > group->commit) {
        if (member_leads(group))
            __atomic_fetch_add(&cluster_of(group)->groups->n_commits,
                               update->commit - group->commit, __ATOMIC_RELAXED);
        STORE_RELEASE(group->commit, update->commit);
    }
    count_election(group, update);
    /* The term is published before anything is sent. After a peer has received our vote, a
     * ReadIndex round must not confirm the previous term. */
    STORE_SEQ_CST(m->election.term, update->term);
    for (size_t i = 0; i < update->n_messages; i++) member_send(group, &update->messages[i]);
    if (group->applied != group->last_index) cluster_disturb(cluster_of(group));
    if (update->n_messages > 0) cluster_wake_to_send(cluster_of(group));
    if (config) member_read_config(group);
    STORE_RELAXED(m->election.deadline_ms, update->deadline_ms);
    if (update->state) on_state(group);
    report_leader(group);
}

int member_submit(struct group *group, enum raft_entry_type type, struct loom_slice payload)
{
    const struct raft_entry proposed = {.type = type, .payload = payload};
    struct raft_update update;
    struct error error;
    int rc;

    if (group->last_index - group->commit > IN_FLIGHT_MAX) return LOOM_E_BUSY;
    rc = raft_submit(group->raft, &proposed, 1, clock_boot_ms(), &update, &error);
    if (rc == LOOM_E_BUSY || rc == LOOM_E_STATE) return rc;
    if (rc != 0) {
        wal_node_broken(group->wal_node, &error);
        return rc;
    }
    member_handle_ready(group, &update);
    return 0;
}

uint64_t member_submit_barrier(struct group *group, struct loom_slice payload)
{
    const struct raft_entry barrier = {.type = RAFT_BARRIER, .payload = payload};
    struct raft_update update;
    struct error error;

    /* A barrier must not separate a batch from its position in the log, or from its own parts. */
    if (group->open != NULL || member_unproposed(group) != NULL) return 0;
    if (raft_submit(group->raft, &barrier, 1, clock_boot_ms(), &update, &error) != 0) return 0;
    uint64_t index = update.entries[0].index;

    if (payload.len > 0) group->member->barrier_index = index;
    /* The child may accept writes as soon as the split is committed. */
    if (split_depth_of(payload) != 0) {
        group->member->split.proposed_index = index;
        STORE_RELEASE(group->member->lease.until_ms, 0);
    }
    member_handle_ready(group, &update);
    return index;
}

uint64_t member_request_barrier(struct group *group, struct loom_slice payload)
{
    struct wanted_barrier *wanted = &group->member->wanted_barrier;
    uint64_t term = raft_term(group->raft);

    if (group->open == NULL && member_unproposed(group) == NULL)
        return member_submit_barrier(group, payload);
    if (payload.len > sizeof wanted->payload) return 0;
    /* A barrier with a payload also serves the callers that need only an entry. */
    if (wanted->term != term || payload.len > 0) wanted->bytes = payload.len;
    if (payload.len > 0) memcpy(wanted->payload, payload.data, payload.len);
    wanted->term = term;
    return group->last_index + 1;
}

bool member_propose_barrier(struct group *group)
{
    struct wanted_barrier *wanted = &group->member->wanted_barrier;

    if (wanted->term == 0 || !member_leads(group)) return false;
    bool is_current = wanted->term == raft_term(group->raft);

    if (is_current && member_submit_barrier(group, slice_of(wanted->payload, wanted->bytes)) == 0)
        return false;
    wanted->term = 0;
    return is_current;
}
