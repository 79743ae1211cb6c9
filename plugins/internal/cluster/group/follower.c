/* This file implements reads at a follower, including the leader's side of the exchange. */
#include "plugins/internal/cluster/group/follower.h"

#include "core/base/random.h"
#include "core/store/waiter.h"
#include "plugins/internal/cluster/check/check.h"
#include "plugins/internal/cluster/group/member.h"
#include "plugins/internal/cluster/group/read_report.h"
#include "plugins/internal/wal/state/request_execute.h"
#include "plugins/internal/wal/write/share.h"

#define READS_MAX 4096u /* Maximum number of waiting reads. Further reads are forwarded. */
#define READ_BYTES_MAX (64u << 10)
/* Maximum size of a read-index request. Reads whose keys do not fit wait for the next request. */
#define ASK_BYTES (READ_BYTES_MAX + 64u)
#define PAUSE_MS 1000u
#define READONLY_LINGER_MS 10000u /* A read report causes commit announcements for this long. */

/* ---- which reads ----------------------------------------------------------------------------- */

/* These commands give the same result on every member. SCAN and OBJECT are excluded, because their
 * results depend on the local store. */
static const struct local_read {
    const char *name;
    bool hits; /* True if the command counts as an access for the eviction policy. */
} local_reads[] = {
    {"get", true},         {"mget", true},         {"exists", false},     {"ttl", false},
    {"pttl", false},       {"type", false},        {"strlen", true},      {"getrange", true},
    {"substr", true},      {"getbit", true},       {"bitcount", true},    {"bitpos", true},
    {"bitfield_ro", true}, {"pexpiretime", false}, {"expiretime", false}, {"dump", true}};

static const struct local_read *local_read_of(const struct request *request)
{
    static const struct local_read of_type = {"", true};
    const struct command *command = request->command;

    if (command_is_of_type(command))
        return request->hashed && command->first_key == 1 ? &of_type : NULL;
    for (size_t i = 0; i < sizeof local_reads / sizeof local_reads[0]; i++)
        if (strcmp(local_reads[i].name, request->command->name) == 0) return &local_reads[i];
    return NULL;
}

/* may_stay() returns true if this follower may serve the request. A resent request is excluded
 * because it has already waited, possibly in this queue. A tracking client must not read the value
 * from before an uncommitted write, because that write sends no invalidation if it was executed
 * before the cluster had a tracking client. */
static bool may_stay(const struct request *request)
{
    return !request->logged && !request->once && !request->repeated && !request->tracks &&
           request->bytes <= READ_BYTES_MAX && local_read_of(request) != NULL;
}

static bool follows_in(const struct group *group, uint64_t term)
{
    const struct member *m = group->member;

    if (check_is_quarantined(group)) return false;
    return m->voters.belongs && !member_installing(m) && group->raft != NULL &&
           raft_term(group->raft) == term && raft_state(group->raft) == RAFT_FOLLOWER &&
           raft_leader(group->raft) != 0;
}

bool follower_is_fresh(const struct group *group, uint64_t now_ms)
{
    const struct member *m = group->member;

    return LOAD_RELAXED(m->voters.belongs) && !member_installing(m) &&
           !check_is_quarantined(group) &&
           LOAD_RELAXED(m->staleness.fresh_ms) +
                   group->replica->cluster->settings.max_staleness_ms >=
               now_ms;
}

/* ---- the queue ------------------------------------------------------------------------------- */

static void queue_read(struct follower *f, struct request *request)
{
    request->next = NULL;
    if (f->first == NULL) f->first = request;
    else f->last->next = request;
    f->last = request;
    f->n_of_client[request->client % FOLLOWER_CLIENTS]++;
    STORE_RELAXED(f->n, f->n + 1);
}

/* unqueue_read() moves the read at *at to the end of the list `to`. */
static void unqueue_read(struct follower *f, struct request **at, struct request_list *to)
{
    struct request *request = *at;

    *at = request->next;
    f->n_of_client[request->client % FOLLOWER_CLIENTS]--;
    STORE_RELAXED(f->n, f->n - 1);
    request_list_add(to, request);
}

static struct request *unqueue_first(struct follower *f, uint32_t n)
{
    struct request_list taken = {NULL, &taken.first};

    for (; n > 0; n--) unqueue_read(f, &f->first, &taken);
    f->n_asked = 0;
    return taken.first;
}

struct request *follower_take(struct follower *f) { return unqueue_first(f, f->n); }

/* recall_reads() moves the waiting reads of one client to the list `to`, for forwarding. Otherwise
 * a read could see newer data than a later read on the same connection. */
static void recall_reads(struct follower *f, uint64_t client, struct request_list *to)
{
    uint32_t n_kept = 0;

    if (f->n_of_client[client % FOLLOWER_CLIENTS] == 0) return;
    for (struct request **at = &f->first; *at != NULL;) {
        if ((*at)->client == client) {
            if (n_kept < f->n_asked) f->n_asked--;
            unqueue_read(f, at, to);
        } else {
            f->last = *at;
            at = &(*at)->next;
            n_kept++;
        }
    }
}

/* all_may_stay() returns true if this follower may serve the first request and all consecutive
 * requests of the same client. */
static bool all_may_stay(const struct follower *f, const struct request *first)
{
    uint32_t n = f->n;

    for (const struct request *t = first; t != NULL && t->client == first->client; t = t->next)
        if (++n > READS_MAX || !may_stay(t)) return false;
    return true;
}

struct request *follower_keep_reads(struct group *group, uint64_t term, struct request *requests)
{
    struct cluster *c = group->replica->cluster;
    struct follower *f = &group->member->follower;
    struct request_list forwarded = {NULL, &forwarded.first};
    bool open = follows_in(group, term) && (f->n == 0 || f->term == term) &&
                LOAD_RELAXED(c->now_ms) >= f->pause_until_ms;

    if (open) f->term = term;
    while (requests != NULL) {
        uint64_t client = requests->client;
        /* The client's earlier requests may be in flight at the leader, and they must run first. */
        bool must_follow =
            requests->follows && (group->member->sessions.n_batches > 0 || forwarded.first != NULL);
        bool stay = open && !must_follow && all_may_stay(f, requests);

        if (!stay && requests->follows) recall_reads(f, client, &forwarded);
        while (requests != NULL && requests->client == client) {
            if (stay) queue_read(f, request_pop(&requests));
            else request_list_add(&forwarded, request_pop(&requests));
        }
    }
    if (f->n > 0 && f->n_asked == 0) cluster_wake(c);
    return forwarded.first;
}

/* ---- requesting the read index --------------------------------------------------------------- */

/* pack_keys() appends the keys that a read accesses. It returns false if some did not fit. */
static bool pack_keys(struct pack *p, const struct request *request)
{
    uint32_t end = request->command->last_key < 0 ? request->argc : 2;

    if (request->no_touch || !local_read_of(request)->hits) return true;
    for (uint32_t i = 1; i < end; i++) {
        if (request->argv[i].len > STORE_KEY_MAX) continue; /* The read will be refused. */
        if ((size_t)(p->end - p->at) < READ_KEY_HEAD_BYTES + request->argv[i].len) return false;
        read_report_pack_key(p, request->db, request->argv[i]);
    }
    return true;
}

/* pack_reads() appends the keys of as many waiting reads as fit, and returns the number of these
 * reads. The first read is always included. */
static uint32_t pack_reads(struct pack *p, const struct follower *f)
{
    uint32_t n = 0;

    for (const struct request *request = f->first; request != NULL; request = request->next, n++) {
        struct pack longer = *p;

        if (!pack_keys(&longer, request) && n > 0) break;
        *p = longer;
    }
    return n;
}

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
    f->n_asked = pack_reads(&p, f);
    return peer_send_control(leader, LINK_READ, packed(&p));
}

/* keep_waiting() sends a read-index request if none is in flight. It returns false if the waiting
 * reads should be forwarded instead. */
static bool keep_waiting(struct cluster *c, struct group *group, uint64_t now_ms)
{
    struct follower *f = &group->member->follower;
    struct peer *leader =
        follows_in(group, f->term) ? peer_of_id(c, raft_leader(group->raft)) : NULL;

    if (!peer_reachable(leader)) return false;
    if (f->n_asked == 0) return ask_index(group, leader, now_ms);
    if (now_ms < f->asked_ms + c->settings.heartbeat_ms) return true;
    f->pause_until_ms = now_ms + PAUSE_MS;
    return false;
}

void follower_poll(struct cluster *c, struct group *group, uint64_t now_ms)
{
    struct follower *f = &group->member->follower;

    stall_lock(&group->lock);
    if (f->n > 0 && !keep_waiting(c, group, now_ms))
        forward_sessions_put_back(group, follower_take(f), true);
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
    else if (rc != LOOM_E_INVALID) replica_broken(group->replica, &error);
}

void follower_commit(struct group *group)
{
    const struct follower *f = &group->member->follower;

    if (has_index(group) && group->commit < f->index) commit_entry(group, f->index, f->index_term);
    if (group->commit < f->announced_index && follows_in(group, f->announced_term))
        commit_entry(group, f->announced_index, f->announced_term);
}

bool follower_is_ready(const struct group *group)
{
    return has_index(group) && group->applied >= group->member->follower.index;
}

struct read_times {
    uint64_t safe_ms, now_ms;
};

static bool may_be_renewed(const struct store_key *key, void *arg)
{
    const struct read_times *times = arg;

    partition_lock(key->partition, times->now_ms);
    bool expires = partition_expires_within(key, times->safe_ms, times->now_ms);

    partition_unlock(key->partition);
    return expires;
}

/* run_reads() executes and delivers reads. It stops at a read that only the leader can answer, and
 * returns that read and all later reads. That includes a read from before a split, because this
 * group's index says nothing about the writes of the child. */
static struct request *run_reads(struct submit_queue *queue, struct group *group,
                                 struct request *requests, struct read_times times)
{
    struct request_list done = {NULL, &done.first};

    while (requests != NULL && requests->depth == group->depth &&
           !(times.safe_ms < times.now_ms && request_each_key(requests, may_be_renewed, &times))) {
        request_execute(queue, requests, NULL, times.now_ms);
        /* The group's clock moves if this node is becoming the leader. The read may then have run
         * at a later time than the one for which its keys were checked. */
        if (group_timestamp(group, 0) != times.now_ms) break;
        request_keep_reply(requests, &queue->reply);
        request_list_add(&done, request_pop(&requests));
    }
    request_deliver_all(queue, done.first);
    return requests;
}

void follower_run(struct submit_queue *queue, struct group *group)
{
    struct cluster *c = group->replica->cluster;
    struct follower *f = &group->member->follower;
    struct request *requests = unqueue_first(f, f->n_asked);
    const struct read_times times = {f->safe_ms, group_timestamp(group, f->unix_ms)};

    ASSERT(group->worker.is_active && !f->is_running);
    f->is_running = true;
    pthread_mutex_unlock(&group->lock);
    requests = run_reads(queue, group, requests, times);
    stall_lock(&group->lock);
    f->is_running = false;
    forward_sessions_put_back(group, requests, true);
    if (requests != NULL) forward_sessions_put_back(group, follower_take(f), true);
    __atomic_fetch_add(&c->n_reads_index, 1, __ATOMIC_RELAXED);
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
    cluster_wake(group->replica->cluster);
}

void follower_announce_commit(struct group *group)
{
    struct cluster *c = group->replica->cluster;
    struct follower *f = &group->member->follower;
    char at[24];
    struct pack p = pack_into(at, sizeof at);
    bool has_news = group->applied == group->last_index && group->applied != f->announced_index;

    if (!has_news || group->member->is_membership_group || !member_leads(group)) return;
    uint64_t now_ms = LOAD_RELAXED(c->now_ms);
    bool to_voters = waiters_expected(group->replica->store) ||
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
    read_report_record(c, u, term == READ_REPORT_TERM && number == READ_REPORT_MISSES);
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
