/* This file carries out the updates of a group's Raft engine: it writes entries to the WAL and
 * sends messages. */
#include <inttypes.h>

#include "core/base/log.h"
#include "plugins/wal/replica/group/member.h"
#include "plugins/wal/transaction_log.h"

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
        bool self = config.members[i].id == group->replica->self;

        if (self) belongs = true;
        if (config.members[i].role != RAFT_VOTER) continue;
        if (self) m->voters.self = true;
        else m->voters.others[m->voters.n_others++] = config.members[i].id;
    }
    METRIC_SET(m->voters.belongs, belongs);
    METRIC_SET(m->voters.sole, m->voters.self && m->voters.n_others == 0);
}

static void write_meta(struct group *group, const struct raft_update *update)
{
    struct wal_frame frame = {
        .kind = WAL_META, .group = group->index, .index = update->vote, .term = update->term};
    struct replica *r = group->replica;

    group->member->election.vote = update->vote;
    group->member->outbox.meta_position = wal_append_deferred(r->log, &frame, 1);
    wal_sync_soon(r->log);
}

static bool write_entry_batch(struct group *group, const struct raft_entry *entries, size_t n)
{
    struct wal_frame frames[BATCH_FRAMES_MAX];
    struct cache *cache = &group->member->cache;

    for (size_t i = 0; i < n; i++)
        frames[i] = (struct wal_frame){.kind = WAL_ENTRY,
                                       .type = (uint8_t)entries[i].type,
                                       .group = group->index,
                                       .index = entries[i].index,
                                       .term = entries[i].term,
                                       .payload = entries[i].payload};
    /* The WAL reports the failure itself. */
    if (wal_append_deferred(group->replica->log, frames, n) == 0) return false;
    for (size_t i = 0; i < n; i++)
        if (cache_append(cache, entries[i].term, (uint8_t)entries[i].type, entries[i].payload,
                         frames[i].position, frames[0].position) != 0) {
            struct error error;

            error_set(&error, LOOM_E_NOMEM, "cannot cache the Raft log of group %u: out of memory",
                      group->index);
            replica_broken(group->replica, &error);
            return false;
        }
    return true;
}

/* recall_requests() returns requests to their forwarding sessions. has_unnumbered is true if some
 * write has no sequence number and so will not be sent again. The accompanying reads must then not
 * be sent again either, because they might see that write. */
static void recall_requests(struct group *group, struct request *requests, bool has_unnumbered)
{
    for (struct request *t = requests; has_unnumbered && t != NULL; t = t->next)
        t->once |= t->session_id == 0;
    forward_sessions_put_back(group, requests, true);
}

void member_recall(struct group *group)
{
    bool has_unnumbered = false;

    for (const struct entry *e = group->head; e != NULL; e = e->next)
        for (const struct request *t = e->requests; t != NULL; t = t->next)
            has_unnumbered |= t->once && t->session_id == 0;
    for (struct entry *e; (e = group->head) != NULL;) {
        group->head = e->next;
        recall_requests(group, group_put_back(group, e), has_unnumbered);
    }
    group->tail = &group->head;
    recall_requests(group, reads_take(group), has_unnumbered);
}

/* needs_proposer() returns true if no other leader can complete the request. A write without a
 * sequence number cannot be sent again safely, and pub/sub messages are published only by the node
 * that replies. */
static bool needs_proposer(const struct request *t)
{
    uint32_t flags = t->transaction != NULL ? transaction_flags_of(t->transaction)
                     : t->command != NULL   ? t->command->flags
                                            : 0;

    return t->once && (t->session_id == 0 || (flags & (COMMAND_PUBLISHES | COMMAND_SCRIPT)));
}

bool member_step_down(struct group *group)
{
    for (const struct entry *e = group->head; e != NULL; e = e->next)
        for (const struct request *t = e->requests; t != NULL; t = t->next)
            if (needs_proposer(t) && clock_boot_ms() <= t->until_ms) return false;
    member_recall(group);
    return true;
}

static void take_entries(struct group *group, const struct raft_update *update)
{
    const struct raft_entry *entries = update->entries;
    size_t i = 0;

    /* A new leader's entries overwrite the end of our log. */
    if (entries[0].index <= group->last_index) {
        member_recall(group);
        cache_truncate(&group->member->cache, entries[0].index);
    }
    while (i < update->n_entries) {
        size_t n = 0, bytes = 0;

        while (i + n < update->n_entries && n < BATCH_FRAMES_MAX &&
               (n == 0 || bytes + entries[i + n].payload.bytes <= BATCH_BYTES_MAX))
            bytes += entries[i + n++].payload.bytes;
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
        __atomic_fetch_add(&group->replica->cluster->n_elections, 1, __ATOMIC_RELAXED);
    m->election.pre_voting =
        state == RAFT_CANDIDATE && !campaigns && (starts_pre_vote || m->election.pre_voting);
}

static void on_state(struct group *group)
{
    struct cluster *c = cluster_of(group);
    enum raft_state state = raft_state(group->raft);
    uint64_t term = raft_term(group->raft);

    if (state == RAFT_LEADER) {
        group->member->ready_applied = 0;
        for (uint32_t i = 0; i <= CLUSTER_NODES_MAX; i++) group->member->sessions.of[i].index = 0;
        LOG_INFO("replica", "elected leader of group %u in term %" PRIu64, group->index, term);
    } else {
        METRIC_SET(group->member->lease.until_ms, 0);
    }
    __atomic_store_n(&c->gossip_soon, 1, __ATOMIC_RELEASE);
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
    if (update->meta) write_meta(group, update);
    if (update->n_entries > 0) take_entries(group, update);
    if (update->commit > group->commit) METRIC_SET(group->commit, update->commit);
    count_election(group, update);
    /* The term is published before anything is sent. After a peer has received our vote, a
     * ReadIndex round must not confirm the previous term. */
    __atomic_store_n(&m->election.term, update->term, __ATOMIC_SEQ_CST);
    for (size_t i = 0; i < update->n_messages; i++) member_send(group, &update->messages[i]);
    if (update->n_messages > 0) cluster_wake(cluster_of(group));
    if (config) member_read_config(group);
    METRIC_SET(m->election.deadline_ms, update->deadline_ms);
    if (update->state) on_state(group);
    report_leader(group);
}

int member_submit(struct group *group, struct slice payload, struct entry *entry)
{
    const struct raft_entry proposed = {.type = RAFT_COMMAND, .payload = payload};
    struct raft_update update;
    struct error error;
    int rc;

    if (group->last_index - group->commit > IN_FLIGHT_MAX) return LOOM_E_BUSY;
    rc = raft_submit(group->raft, &proposed, 1, clock_boot_ms(), &update, &error);
    if (rc == LOOM_E_BUSY || rc == LOOM_E_STATE) return rc;
    if (rc != 0) {
        replica_broken(group->replica, &error);
        return rc;
    }
    if (entry != NULL) {
        entry->index = update.entries[0].index;
        entry->term = update.entries[0].term;
        group_push(group, entry);
    }
    member_handle_ready(group, &update);
    return 0;
}

uint64_t member_submit_barrier(struct group *group, struct slice payload)
{
    const struct raft_entry barrier = {.type = RAFT_BARRIER, .payload = payload};
    struct raft_update update;
    struct error error;

    if (raft_submit(group->raft, &barrier, 1, clock_boot_ms(), &update, &error) != 0) return 0;
    uint64_t index = update.entries[0].index;

    member_handle_ready(group, &update);
    return index;
}
