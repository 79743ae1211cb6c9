/* This file implements reads at a follower, including the leader's side of the exchange. */
#include "plugins/internal/cluster/group/follower.h"

#include "core/base/random.h"
#include "core/command/prepare.h"
#include "core/store/waiter.h"
#include "plugins/internal/cluster/group/member.h"
#include "plugins/internal/cluster/group/read_report.h"
#include "plugins/internal/common/command_properties.h"
#include "plugins/internal/wal/write/share.h"

/* Maximum size of a read-index request. Tickets whose keys do not fit wait for the next request. */
#define ASK_BYTES (READ_TICKET_KEY_BYTES_MAX + 64u)
#define PAUSE_MS 1000u
#define READONLY_LINGER_MS 10000u /* A read report causes commit announcements for this long. */

/* ---- which reads ----------------------------------------------------------------------------- */

/* A read of the plugin API sees nothing but its keys, so it has the same result on every member. */
static bool is_same_on_every_member(const struct request *request)
{
    const struct command *command = request->command;

    if (command->api_def == NULL) return command->properties & PROPERTY_RUNS_AT_FOLLOWER;
    if (command->properties & LOOM_CMD_SPLITS) return command->flags & COMMAND_READ;
    return command->first_key == 1 && one_key(command, request->argc);
}

/* A tracking client must not read the value from before an uncommitted write, because that write
 * sends no invalidation if it was executed before the cluster had a tracking client. */
bool follower_may_serve(const struct request *request)
{
    return !request->tracks && request->bytes <= READ_TICKET_KEY_BYTES_MAX &&
           is_same_on_every_member(request);
}

bool follower_pack_keys(struct pack *p, const struct request *request)
{
    struct key_positions keys;
    struct pack longer = *p;

    if (request->no_touch || (request->command->properties & PROPERTY_NO_ACCESS)) return true;
    command_key_positions(request->command, request->argc, request->argv, &keys);
    for (uint32_t i = 0; i < keys.n; i++) {
        struct loom_slice name = request->argv[key_positions_at(&keys, i)];

        if (name.len > STORE_KEY_MAX) continue; /* The read will be refused. */
        if ((size_t)(longer.end - longer.at) < READ_KEY_HEAD_BYTES + name.len) return false;
        read_report_pack_key(&longer, request->db, name);
    }
    *p = longer;
    return true;
}

static bool follows_in(const struct group *group, uint64_t term)
{
    const struct member *m = group->member;

    if (hooks_of(group)->is_quarantined(group)) return false;
    return m->voters.belongs && !member_installing(m) && group->raft != NULL &&
           raft_term(group->raft) == term && raft_state(group->raft) == RAFT_FOLLOWER &&
           raft_leader(group->raft) != 0;
}

bool follower_is_fresh(const struct group *group, uint64_t now_ms)
{
    const struct member *m = group->member;

    return LOAD_RELAXED(m->voters.belongs) && !member_installing(m) &&
           !hooks_of(group)->is_quarantined(group) &&
           LOAD_ACQUIRE(m->staleness.fresh_ms) +
                   group->wal_node->cluster->settings.max_staleness_ms >=
               now_ms;
}

/* ---- the queue ------------------------------------------------------------------------------- */

bool follower_takes_tickets(const struct group *group)
{
    const struct member *m = group->member;

    return LOAD_RELAXED(m->voters.belongs) &&
           LOAD_RELAXED(cluster_of(group)->now_ms) >= LOAD_RELAXED(m->follower.pause_until_ms);
}

/* reachable_leader() returns the leader on which the tickets rely, or NULL. */
static struct peer *reachable_leader(const struct group *group)
{
    if (!follows_in(group, group->member->follower.term)) return NULL;
    struct peer *leader = peer_of_id(cluster_of(group), raft_leader(group->raft));

    return peer_reachable(leader) ? leader : NULL;
}

bool follower_add_ticket(struct group *group, struct read_ticket *ticket)
{
    struct follower *f = &group->member->follower;

    if (f->n == 0 && group->raft != NULL) f->term = raft_term(group->raft);
    if (reachable_leader(group) == NULL) return false;
    if (f->first == NULL) f->first = &ticket->request;
    else f->last->next = &ticket->request;
    f->last = &ticket->request;
    STORE_RELAXED(f->n, f->n + 1);
    if (f->n_asked == 0) cluster_wake(cluster_of(group));
    return true;
}

static struct read_ticket *pop_ticket(struct follower *f)
{
    STORE_RELAXED(f->n, f->n - 1);
    return read_ticket_of(request_pop(&f->first));
}

void follower_deny_tickets(struct follower *f)
{
    while (f->n > 0) request_deliver(NULL, &pop_ticket(f)->request);
    f->n_asked = 0;
}

/* ---- requesting the read index --------------------------------------------------------------- */

static bool ask_index(struct group *group, struct peer *leader, uint64_t now_ms)
{
    struct follower *f = &group->member->follower;
    char at[ASK_BYTES];
    struct pack p = pack_into(at, sizeof at);

    /* The numbers start at a random value. Otherwise a response to a request from before a restart
     * could be mistaken for the response to this request. */
    if (f->number == 0) random_entropy(&f->number, sizeof f->number);
    f->asked_ms = now_ms;
    f->index = 0;
    pack_u8(&p, READ_ASK);
    pack_u16(&p, group->index);
    pack_u64(&p, ++f->number);
    pack_u64(&p, f->term);
    for (struct request *t = f->first; t != NULL; t = t->next, f->n_asked++) {
        const struct read_ticket *ticket = read_ticket_of(t);

        if ((size_t)(p.end - p.at) < ticket->key_bytes) break;
        pack_bytes(&p, ticket->keys, ticket->key_bytes);
    }
    return peer_send_control(leader, LINK_READ, packed(&p));
}

/* keep_waiting() sends a read-index request if none is in flight. It returns false if the waiting
 * tickets should be denied instead. */
static bool keep_waiting(struct cluster *c, struct group *group, uint64_t now_ms)
{
    struct follower *f = &group->member->follower;
    struct peer *leader = reachable_leader(group);

    if (leader == NULL) return false;
    if (f->n_asked == 0) return ask_index(group, leader, now_ms);
    if (now_ms < f->asked_ms + c->settings.heartbeat_ms) return true;
    STORE_RELAXED(f->pause_until_ms, now_ms + PAUSE_MS);
    return false;
}

void follower_poll(struct cluster *c, struct group *group, uint64_t now_ms)
{
    struct follower *f = &group->member->follower;

    stall_lock(&group->lock);
    if (f->n > 0 && !keep_waiting(c, group, now_ms)) follower_deny_tickets(f);
    pthread_mutex_unlock(&group->lock);
}

/* ---- reading --------------------------------------------------------------------------------- */

static bool has_index(const struct group *group)
{
    const struct follower *f = &group->member->follower;

    return f->n_asked > 0 && f->index != 0 && follows_in(group, f->term);
}

/* commit_entry() passes the leader's commit index to the engine as a synthetic heartbeat, once that
 * entry is durable here. The next real heartbeat would carry the same information, but up to one
 * heartbeat interval later. */
static void commit_entry(struct group *group, uint64_t index, uint64_t index_term)
{
    const struct member *m = group->member;
    const struct raft_message heartbeat = {
        .kind = RAFT_APPEND,
        .peer = raft_leader(group->raft),
        .term = raft_term(group->raft),
        .append = {.prev_index = index, .prev_term = index_term, .commit = index}};
    struct raft_update update;
    struct error error;
    int rc;

    if (raft_persisted_index(group->raft) < index || !entry_cache_has(&m->cache, index) ||
        entry_cache_at(&m->cache, index)->term != index_term)
        return;
    rc = raft_receive(group->raft, &heartbeat, clock_boot_ms(), &update, &error);
    if (rc == 0) member_handle_ready(group, &update);
    else if (rc != LOOM_E_INVALID) wal_node_broken(group->wal_node, &error);
}

void follower_commit(struct group *group)
{
    const struct follower *f = &group->member->follower;

    if (has_index(group) && group->commit < f->index) commit_entry(group, f->index, f->index_term);
    if (group->commit < f->announced_index && follows_in(group, f->announced_term))
        commit_entry(group, f->announced_index, f->announced_term);
}

void follower_grant_tickets(struct submit_queue *queue, struct group *group)
{
    struct cluster *c = cluster_of(group);
    struct follower *f = &group->member->follower;

    if (!has_index(group) || group->applied < f->index) return;
    for (; f->n_asked > 0; f->n_asked--) {
        struct read_ticket *ticket = pop_ticket(f);

        ticket->now_ms = group_timestamp(group, f->unix_ms);
        ticket->safe_ms = f->safe_ms;
        reads_grant(queue, group, ticket);
    }
    __atomic_fetch_add(&c->groups->n_reads_index, 1, __ATOMIC_RELAXED);
    if (f->n > 0) cluster_wake(c);
}

static void on_read_index(struct submit_queue *queue, struct group *group, uint64_t number,
                          struct unpack *u)
{
    struct follower *f = &group->member->follower;
    uint64_t index = unpack_u64(u), term = unpack_u64(u), unix_ms = unpack_u64(u),
             safe_ms = unpack_u64(u);

    if (u->bad || number != f->number || f->n_asked == 0) return;
    f->index = index;
    f->index_term = term;
    f->unix_ms = unix_ms;
    f->safe_ms = safe_ms;
    member_advance(queue, group);
}

static void on_commit_index(struct submit_queue *queue, struct group *group, uint64_t index,
                            struct unpack *u)
{
    struct follower *f = &group->member->follower;
    uint64_t term = unpack_u64(u);

    if (u->bad || index <= f->announced_index) return;
    f->announced_index = index;
    f->announced_term = term;
    member_advance(queue, group);
}

/* ---- the leader's part ----------------------------------------------------------------------- */

void follower_answer(const struct group *group, struct peer *peer, uint64_t number,
                     uint64_t unix_ms, uint64_t safe_ms)
{
    char at[48];
    struct pack p = pack_into(at, sizeof at);

    pack_u8(&p, READ_INDEX);
    pack_u16(&p, group->index);
    pack_u64(&p, number);
    pack_u64(&p, group->applied);
    pack_u64(&p, group->applied_term);
    pack_u64(&p, unix_ms);
    pack_u64(&p, safe_ms);
    peer_send_control(peer, LINK_READ, packed(&p));
    cluster_wake(group->wal_node->cluster);
}

void follower_announce_commit(struct group *group)
{
    struct cluster *c = group->wal_node->cluster;
    struct follower *f = &group->member->follower;
    char at[24];
    struct pack p = pack_into(at, sizeof at);
    bool has_news = group->applied == group->last_index && group->applied != f->announced_index;

    if (!has_news || group->member->is_membership_group || !member_leads(group)) return;
    uint64_t now_ms = LOAD_RELAXED(c->now_ms);
    bool to_voters = waiters_expected(group->wal_node->store) ||
                     now_ms < LOAD_RELAXED(f->readonly_until_ms) || share_note_change(group);

    if (!to_voters && group->member->voters.n_learners == 0) return;
    f->announced_index = group->applied;
    pack_u8(&p, READ_COMMIT);
    pack_u16(&p, group->index);
    pack_u64(&p, group->applied);
    pack_u64(&p, group->applied_term);
    const struct voters *voters = &group->member->voters;

    for (uint32_t i = 0; i < voters->n_others + voters->n_learners; i++) {
        struct peer *peer = peer_of_id(c, voters->others[i]);

        if (i < voters->n_others ? to_voters : peer != NULL && LOAD_RELAXED(peer->is_reader))
            peer_send_control(peer, LINK_READ, packed(&p));
    }
    cluster_wake(c);
}

/* on_ask() processes a read-index request or a read report. It takes the group's lock. */
static void on_ask(struct cluster *c, struct group *group, struct peer *peer, uint64_t number,
                   struct unpack *u)
{
    uint64_t term = unpack_u64(u);

    if (u->bad || !member_leads(group)) return;
    /* The keys are queued before the answer, and so before any write that follows the reads. */
    read_report_add(c, unpack_rest(u), term == READ_REPORT_TERM && number == READ_REPORT_MISSES);
    if (term == READ_REPORT_TERM) {
        STORE_RELAXED(group->member->follower.readonly_until_ms,
                      LOAD_RELAXED(c->now_ms) + READONLY_LINGER_MS);
    } else {
        stall_lock(&group->lock);
        if (member_leads(group) && raft_term(group->raft) == term) {
            reads_confirm(c->queue, group, peer, number);
            reads_run(c->queue, group);
        }
        pthread_mutex_unlock(&group->lock);
    }
}

int follower_receive(struct cluster *c, struct peer *peer, struct loom_slice payload,
                     struct error *error)
{
    struct unpack u = unpack_of(payload);
    uint8_t kind = unpack_u8(&u);
    uint16_t i = unpack_u16(&u);
    uint64_t number = unpack_u64(&u);

    if (!cluster_may_have_data_group(c, i) || kind < READ_ASK || kind > READ_COMMIT) u.bad = true;
    struct group *group = u.bad ? NULL : cluster_group_at(c, i);

    if (group != NULL && group->member == NULL) return 0; /* The group has not started yet. */
    if (group != NULL && kind == READ_ASK) {
        on_ask(c, group, peer, number, &u);
    } else if (group != NULL) {
        stall_lock(&group->lock);
        if (kind == READ_INDEX) on_read_index(c->queue, group, number, &u);
        else on_commit_index(c->queue, group, number, &u);
        pthread_mutex_unlock(&group->lock);
    }
    if (!u.bad) return 0;
    return error_set(error, LOOM_E_INVALID, "invalid read-index message from peer '%s'",
                     peer->name);
}
