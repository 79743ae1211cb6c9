/* This file connects the Raft engine of one group to the node. It passes events to the engine,
 * carries out the resulting updates and applies committed entries.
 *
 *   submit, receive, tick, persisted -> engine -> member_handle_ready(): WAL, queue, messages
 *                                              -> member_advance(): durable, apply, reads
 *
 * The cache (cache.h) holds the group's Raft log. The entries of this node's own batches
 * (group.h) are already in the store. All other entries are applied from their payloads. */

#include <inttypes.h>
#include <stdio.h>

#include "core/base/clock.h"
#include "core/base/mem.h"
#include "core/base/random.h"
#include "plugins/internal/cluster/group/split.h"
#include "plugins/internal/wal/state/apply.h"

/* Payload bytes cached for each group. A node with a single group caches four times as much. */
#define CACHE_BYTES (8u << 20)

static uint64_t cache_bytes_of(const struct wal_node *w)
{
    if (w->settings.cache_bytes != 0) return w->settings.cache_bytes / wal_node_n_groups(w);
    return wal_node_n_groups(w) == 1 ? 4 * CACHE_BYTES : CACHE_BYTES;
}
#define VOTERS_MIN 1u /* Operators may shrink a group to one voter with loomctl cluster. */

/* ---- opening --------------------------------------------------------------------------------- */

static int open_raft(struct group *group, const struct raft_boot *boot, struct raft_update *update,
                     struct error *error)
{
    struct wal_node *w = group->wal_node;
    const struct cluster_settings *s = &w->cluster->settings;
    struct raft_settings settings = {.group = group->index,
                                     .self = w->self,
                                     .election_ms = s->election_ms,
                                     .heartbeat_ms = s->heartbeat_ms,
                                     .voters_min = VOTERS_MIN,
                                     .has_never_left = group->index > wal_node_membership_id(w) &&
                                                       !group->has_left};
    int rc;

    random_entropy(&settings.seed, sizeof settings.seed);
    snprintf(settings.address, sizeof settings.address, "%s", w->node_id);
    rc = raft_open(&settings, &group->raft, error);
    if (rc == 0) rc = raft_start(group->raft, boot, clock_boot_ms(), update, error);
    return rc;
}

static struct member *member_new(struct group *group, struct error *error)
{
    struct member *m = mem_zalloc(MEM_OTHER, sizeof *m);

    if (m == NULL) {
        error_set(error, LOOM_E_NOMEM, "cannot open Raft group %u: out of memory", group->index);
        return NULL;
    }
    entry_cache_init(&m->cache, cache_bytes_of(group->wal_node));
    m->outbox.held_last = &m->outbox.held;
    m->reads.last = &m->reads.first;
    m->is_membership_group = group->index == wal_node_membership_id(group->wal_node);
    return m;
}

int member_open(struct group *group, const struct member_boot *boot, struct error *error)
{
    struct member *m = group->member != NULL ? group->member : member_new(group, error);
    struct raft_boot known = boot->boot;
    struct raft_update update;
    int rc;

    if (m == NULL) return LOOM_E_NOMEM;
    /* Other threads read this pointer without the lock. */
    if (!group->member) __atomic_store_n(&group->member, m, __ATOMIC_RELEASE);
    entry_cache_reset(&m->cache, boot->boot.snapshot_index);
    for (uint64_t i = 0; i < boot->boot.n_entries; i++) {
        const struct raft_entry *e = &boot->boot.entries[i];

        rc = entry_cache_append(&m->cache, e->term, (uint8_t)e->type, e->payload,
                                boot->positions[i], boot->batch_positions[i]);
        if (rc != 0)
            return error_set(error, rc, "cannot load the Raft log of a group: out of memory");
    }
    group->last_index = m->cache.last;
    STORE_RELEASE(group->applied, boot->applied);
    group->applied_term = boot->applied_term;
    m->election.vote = boot->boot.vote;
    m->lease.started_ms = clock_boot_ms();
    /* Applied entries count as committed. Otherwise a snapshot of the applied data would get the
     * configuration of an earlier index. */
    known.commit = boot->applied;
    rc = open_raft(group, &known, &update, error);
    if (rc != 0) return rc;
    group->commit = update.commit;
    m->hinted = group->commit;
    member_read_config(group);
    member_handle_ready(group, &update);
    /* A sole voter has no timer, so this flag triggers the first member_advance(). */
    __atomic_store_n(&group->waiting, 1, __ATOMIC_RELEASE);
    return 0;
}

int member_bootstrap(struct group *group, const struct raft_config *config, uint64_t term,
                     struct error *error)
{
    struct wal_node *w = group->wal_node;
    char payload[8192];
    size_t bytes = raft_config_encode(config, payload, sizeof payload);
    struct wal_frame frames[2] = {
        {.kind = WAL_META, .group = group->index, .index = 0, .term = term},
        {.kind = WAL_ENTRY,
         .type = RAFT_CONFIG,
         .group = group->index,
         .index = 1,
         .term = term,
         .payload = slice_of(payload, bytes)}};
    const struct raft_entry first = {1, term, RAFT_CONFIG, slice_of(payload, bytes)};
    struct member_boot boot = {.boot = {.current_term = term, .n_entries = 1, .entries = &first}};
    int rc;

    if (bytes == 0)
        return error_set(error, LOOM_E_LIMIT,
                         "cannot bootstrap Raft group %u: the configuration has too many members",
                         group->index);
    if (wal_node_write_durably(w, frames, 2, error) != 0) return LOOM_E_IO;
    boot.positions = &frames[1].position;
    boot.batch_positions = &frames[0].position;
    stall_lock(&group->lock);
    raft_close(group->raft);
    group->raft = NULL;
    rc = member_open(group, &boot, error);
    pthread_mutex_unlock(&group->lock);
    return rc;
}

void member_close(struct group *group)
{
    struct member *m = group->member;

    if (m == NULL) return;
    request_free_all(reads_take(group));
    follower_deny_tickets(&m->follower);
    for (uint32_t i = 0; i <= CLUSTER_NODES_MAX; i++) request_free_all(m->sessions.of[i].first);
    member_drop_held(m);
    entry_cache_free(&m->cache);
    mem_free(MEM_OTHER, m);
    group->member = NULL;
}

/* ---- messages and timers --------------------------------------------------------------------- */

/* renew_lease() computes the time until which a majority of the voters will not elect another
 * leader. Each voter restarted its election timer after the send time that it echoed, and that
 * timer runs for at least one election timeout. */
static void renew_lease(struct group *group)
{
    struct cluster *c = cluster_of(group);
    struct member *m = group->member;
    uint64_t times[RAFT_MEMBERS_MAX], term = raft_term(group->raft);
    uint32_t n = 0, need = member_majority(m) - m->voters.self;
    bool is_caught_up = m->ready_applied != 0 && group->applied >= m->ready_applied;
    bool may_hold_lease =
        c->settings.lease && raft_ready(group->raft) && m->lease.forfeited_term != term;

    if (!may_hold_lease || !is_caught_up || split_is_pending(group)) return;
    for (uint32_t i = 0; i < m->voters.n_others; i++) {
        const struct peer *peer = peer_of_id(c, m->voters.others[i]);

        if (peer == NULL || m->lease.echoes[peer->index].term != term) continue;
        uint64_t ms = m->lease.echoes[peer->index].ms;
        uint32_t k = n++;

        for (; k > 0 && times[k - 1] < ms; k--) times[k] = times[k - 1];
        times[k] = ms;
    }
    if (need == 0 || n < need) return;
    STORE_RELEASE(m->lease.until_ms, times[need - 1] + c->settings.election_ms * 9 / 10 -
                                         c->settings.election_ms / 50);
}

static void note_echo(struct echo *echo, uint64_t term, uint64_t ms)
{
    if (term != echo->term || ms > echo->ms) *echo = (struct echo){term, ms};
}

/* owes_a_lease() returns true if a vote request must be ignored because this node has only just
 * started. A lease that it granted before the restart may still be valid, and voting for another
 * leader would violate that lease. */
static bool owes_a_lease(const struct group *group, const struct message_in *in, uint64_t now_ms)
{
    const struct cluster_settings *s = &cluster_of(group)->settings;

    return s->lease && in->message.kind == RAFT_VOTE && !in->message.vote.disrupt &&
           now_ms < group->member->lease.started_ms + s->election_ms + s->election_ms / 20;
}

/* local_send_time_ms() returns the time at which the leader sent a message, by the local clock. The
 * offset between the two clocks is estimated from the fastest message, allowing for a drift of 1 ms
 * per second. Using the arrival time instead would make a delayed message look recent. */
static uint64_t local_send_time_ms(struct clock_offset *offset, const struct message_in *in,
                                   uint64_t now_ms)
{
    uint64_t ms = now_ms - in->sent_ms, most_ms = offset->ms + (now_ms - offset->since_ms) / 1000;

    if (offset->term == in->message.term && (int64_t)(ms - most_ms) > 0)
        return in->sent_ms + most_ms;
    *offset = (struct clock_offset){.term = in->message.term, .ms = ms, .since_ms = now_ms};
    return now_ms;
}

/* may_follow_part() returns true unless entry i of a message is known to begin a payload. */
static bool may_follow_part(const struct group *group, const struct raft_message *message,
                            uint32_t i)
{
    const struct entry_cache *cache = &group->member->cache;
    uint64_t previous = message->append.prev_index;

    if (i == 0 && (!entry_cache_has(cache, previous) ||
                   entry_cache_at(cache, previous)->term != message->append.prev_term))
        return true;
    uint8_t type = i > 0 ? (uint8_t)message->append.entries[i - 1].type
                         : entry_cache_at(cache, previous)->type;

    return type == RAFT_PART || type == RAFT_CONFIG;
}

/* member_check() validates the entries of an AppendEntries message before they enter the log. A
 * malformed entry that was committed could never be applied, and it would stop this node now and at
 * every restart. */
static int member_check(struct group *group, const struct peer *peer,
                        const struct raft_message *message, struct error *error)
{
    struct members_command command;
    struct error why = {0};
    int rc = 0;

    if (message->kind != RAFT_APPEND) return 0;
    for (uint32_t i = 0; i < message->append.n; i++) {
        const struct raft_entry *entry = &message->append.entries[i];

        /* The last part of a payload cannot be checked without the other parts. */
        if (entry->type != RAFT_COMMAND ||
            (!group->member->is_membership_group && may_follow_part(group, message, i)))
            continue;
        rc = group->member->is_membership_group
                 ? members_command_decode(entry->payload, &command, &why)
                 : apply_check(entry->payload, &why);
        if (rc == LOOM_E_NOMEM) return error_set(error, rc, "%s", why.text);
        if (rc != 0)
            return error_set(error, LOOM_E_INVALID,
                             "invalid Raft entry in group %u: peer '%s' sent entry %" PRIu64
                             ", which no node can apply: %s",
                             group->index, peer->name, entry->index, why.text);
    }
    return 0;
}

static int member_step(struct group *group, struct peer *peer, const struct message_in *in,
                       uint64_t now_ms, struct error *error)
{
    struct member *m = group->member;
    struct raft_update update;
    int rc;

    if (owes_a_lease(group, in, now_ms) || m->split.is_halving) return 0;
    /* A stuck node takes no group over. It still campaigns, because its log may be the longest. */
    if (in->message.kind == RAFT_TIMEOUT_NOW && now_ms < cluster_of(group)->groups->stuck_until_ms)
        return 0;
    /* The start of the log belongs to a wider range, so only a snapshot fits. */
    if (group->depth > 0 && raft_has_first_entry(&in->message)) return 0;
    rc = member_check(group, peer, &in->message, error);
    if (rc != 0) return rc;
    if (in->message.kind == RAFT_APPEND && in->message.term >= raft_term(group->raft))
        note_echo(&m->lease.echo, in->message.term, in->sent_ms);
    if (in->message.kind == RAFT_APPEND_RESULT)
        note_echo(&m->lease.echoes[peer->index], in->echo_term, in->echo_ms);
    /* The next leader's own clock may be behind, and must not revive a key that has expired. */
    if (in->message.kind == RAFT_TIMEOUT_NOW) group_timestamp(group, in->sent_ms);
    rc = raft_receive(group->raft, &in->message, now_ms, &update, error);
    if (rc == LOOM_E_INVALID) return rc;
    if (rc != 0) {
        wal_node_broken(group->wal_node, error);
        return rc;
    }
    if (in->message.kind == RAFT_APPEND && in->message.term == raft_term(group->raft)) {
        m->staleness.commit = in->message.append.commit;
        m->staleness.sent_ms = local_send_time_ms(&m->staleness.offset, in, now_ms);
    }
    member_handle_ready(group, &update);
    if (in->message.kind == RAFT_APPEND_RESULT) renew_lease(group);
    return 0;
}

bool member_admits_messages(struct group *group)
{
    return split_admits(group) && cluster_may_join_group(cluster_of(group), group->index);
}

int member_receive(struct submit_queue *queue, struct group *group, struct peer *peer,
                   struct loom_slice payload, uint64_t now_ms, struct error *error)
{
    struct message_in *in = &cluster_of(group)->groups->in;
    int rc = message_parse(payload, in, error);

    if (rc != 0) return rc;
    in->message.peer = peer->id;
    if (in->message.kind != RAFT_APPEND && in->message.kind != RAFT_APPEND_RESULT)
        cluster_disturb(cluster_of(group));
    /* install.c handles InstallSnapshot together with the snapshot file. */
    if (in->message.kind == RAFT_INSTALL) return 0;
    stall_lock(&group->lock);
    if (group->raft != NULL) {
        rc = member_step(group, peer, in, now_ms, error);
        member_advance(queue, group);
    }
    pthread_mutex_unlock(&group->lock);
    return rc;
}

/* begin_transfer() also ends the wait of a handover. */
static int begin_transfer(struct group *group, uint64_t id, uint64_t now_ms, struct error *error)
{
    struct raft_update update;
    int rc = raft_transfer(group->raft, id, now_ms, &update, error);

    group->member->handover = (struct handover){0};
    if (rc != 0) return rc;
    /* From now on a delayed TimeoutNow can end our leadership at any time, so the lease is void. */
    group->member->lease.forfeited_term = raft_term(group->raft);
    STORE_RELEASE(group->member->lease.until_ms, 0);
    member_handle_ready(group, &update);
    return 0;
}

/* review_planned_handover() keeps a planned transfer waiting while a batch is being executed or
 * proposed. That can take long enough for the target to fail. */
static void review_planned_handover(struct group *group, uint64_t now_ms)
{
    struct handover *handover = &group->member->handover;
    const struct peer *target = peer_of_id(cluster_of(group), handover->id);

    if (!peer_reachable(target) || peer_disk_fault(target) != DISK_FAULT_NONE) handover->id = 0;
    else if (group->open != NULL || member_unproposed(group) != NULL)
        handover->until_ms = now_ms + cluster_of(group)->settings.election_ms;
}

/* continue_handover() begins a waiting transfer if it is due. The engine refuses it if the leader
 * or the members have changed, and the caller of member_transfer() then decides again. */
static void continue_handover(struct group *group, uint64_t now_ms)
{
    const struct handover *handover = &group->member->handover;
    struct error error;

    if (handover->id != 0 && !handover->is_urgent) review_planned_handover(group, now_ms);
    if (handover->id == 0 || (!member_is_drained(group) && now_ms < handover->until_ms)) return;
    int rc = begin_transfer(group, handover->id, now_ms, &error);
    bool is_refusal = rc == LOOM_E_BUSY || rc == LOOM_E_STATE || rc == LOOM_E_INVALID;

    if (rc != 0 && !is_refusal) wal_node_broken(group->wal_node, &error);
}

void member_tick(struct submit_queue *queue, struct group *group, uint64_t now_ms)
{
    struct memory_wait *wait = &group->member->memory_wait;
    struct raft_update update;
    struct error error;

    stall_lock(&group->lock);
    group->member->awaits_tick = false;
    if (now_ms >= wait->retry_ms) {
        group->member->jobs |= wait->jobs;
        wait->retry_ms = wait->jobs = 0;
    }
    if (group->raft != NULL && now_ms >= group->member->election.deadline_ms) {
        if (raft_tick(group->raft, now_ms, &update, &error) != 0)
            wal_node_broken(group->wal_node, &error);
        else member_handle_ready(group, &update);
    }
    if (group->raft != NULL) {
        continue_handover(group, now_ms);
        member_advance(queue, group);
    }
    pthread_mutex_unlock(&group->lock);
}

/* ---- members --------------------------------------------------------------------------------- */

int member_change(struct submit_queue *queue, struct group *group, enum raft_change change,
                  const struct raft_member *member, uint64_t now_ms, struct error *error)
{
    struct raft_update update;
    int rc;

    stall_lock(&group->lock);
    rc = raft_change(group->raft, change, member, now_ms, &update, error);
    if (rc == 0) {
        member_handle_ready(group, &update);
        member_advance(queue, group);
    }
    pthread_mutex_unlock(&group->lock);
    return rc;
}

static int request_transfer(struct submit_queue *queue, struct group *group, uint64_t id,
                            bool is_urgent, uint64_t now_ms, struct error *error)
{
    struct handover *handover = &group->member->handover;
    int rc = 0;

    stall_lock(&group->lock);
    if (member_is_drained(group)) {
        rc = begin_transfer(group, id, now_ms, error);
    } else if (is_urgent || !handover->is_urgent) {
        if (handover->id == 0)
            handover->until_ms = now_ms + cluster_of(group)->settings.election_ms;
        handover->id = id;
        handover->is_urgent = is_urgent;
    }
    member_advance(queue, group);
    pthread_mutex_unlock(&group->lock);
    return rc;
}

int member_transfer(struct submit_queue *queue, struct group *group, uint64_t id, uint64_t now_ms,
                    struct error *error)
{
    return request_transfer(queue, group, id, true, now_ms, error);
}

int member_transfer_planned(struct submit_queue *queue, struct group *group, uint64_t id,
                            uint64_t now_ms, struct error *error)
{
    return request_transfer(queue, group, id, false, now_ms, error);
}

int member_forget(struct submit_queue *queue, struct group *group, struct error *error)
{
    struct wal_node *w = group->wal_node;
    struct wal_frame reset = {.kind = WAL_RESET, .group = group->index};
    struct member_boot nothing = {0};
    int rc;

    stall_lock(&group->lock);
    /* The term and vote are kept, as they are in the WAL (history.c). A member that forgot its vote
     * could vote twice in one term. */
    nothing.boot.current_term = raft_term(group->raft);
    nothing.boot.vote = group->member->election.vote;
    /* A snapshot is being installed or the worker is busy, which will end soon. */
    if (member_installing(group->member) || group->worker.is_active) {
        pthread_mutex_unlock(&group->lock);
        return error_set(error, LOOM_E_BUSY,
                         "cannot drop group %u: its data are being changed on this node",
                         group->index);
    }
    /* In a WAL_RESET frame, the term field holds the last index (see history.c). */
    reset.term = group->last_index;
    group->has_left = true;
    group->member->split.proposed_index = group->member->split.needed_index = 0;
    member_drop_batches(group);
    /* This stops stale reads. Otherwise a READONLY client would find the group empty. */
    STORE_RELAXED(group->member->voters.belongs, false);
    STORE_RELEASE(group->member->staleness.fresh_ms, 0);
    entry_cache_reset(&group->member->cache, 0);
    group_clear_sections(group);
    if (group->n_partitions > 0) member_add_job(group, JOB_CLEAR);
    if (group->member->is_membership_group)
        membership_table_load(w->cluster, slice_of("", 0), NULL);
    wal_append(w->log, &reset, 1);
    raft_close(group->raft);
    group->raft = NULL;
    group->commit = group->last_index = 0;
    STORE_RELEASE(group->applied, 0);
    member_drop_held(group->member);
    rc = member_open(group, &nothing, error);
    if (rc == 0) {
        hooks_of(group)->replaced(group);
        member_advance(queue, group);
    }
    pthread_mutex_unlock(&group->lock);
    return rc;
}
