/* This file implements linearizable reads, which see every write that was acknowledged before they
 * began (Ongaro's dissertation, 6.4).
 *
 * With ReadIndex, a majority of the voters must confirm, after the read arrived, that they are
 * still in our term. No node can then have led in a later term before the read arrived, so no newer
 * entry was committed at that time. Most reads wait for that with a ticket (read_ticket.h), and run
 * afterward. A read that goes to the worker runs at once instead. Its reply waits for the
 * confirmation, and for the commit of any write that it has seen.
 *
 *   reads of one iteration -> batch for the next round -> PING: (group, term) ...
 *                                                         PONG: the groups that are in that term
 *
 * A round first queries only as many peers as are needed for a majority in every group, and it
 * prefers peers that responded quickly before. It queries the others only if the first peers do not
 * respond soon or are no longer in our term.
 *
 * One round serves all groups and all reads that arrived before it began. The next round begins
 * when it ends. ReadIndex does not rely on clocks.
 *
 * With cluster.lease, the leader relies on a majority having restarted its election timers after
 * the leader read its own clock. That majority elects no other leader for one election timeout, so
 * reads run immediately during nine tenths of that time. This assumes that clock rates differ by at
 * most a few percent, and that a node is not suspended between checking the clock and reading. See
 * docs/concepts/consistency.md. */

#include <string.h>

#include "core/base/clock.h"
#include "core/base/mem.h"
#include "core/base/mutex.h"
#include "plugins/internal/cluster/group/member.h"
#include "plugins/internal/wal/write/group.h"

/* Time to wait for the first peers before the other peers are queried too. */
#define OTHERS_MS 3u

/* A peer_set has one bit for each index in cluster->transport->peers. */
__extension__ typedef unsigned __int128 peer_set;
LOOM_STATIC_ASSERT(CLUSTER_NODES_MAX <= 128, "a peer_set has one bit per node");
#define PEER_BIT(index) ((peer_set)1 << (index))

struct read_batch {
    struct read_batch *next;
    struct request *requests;
    uint64_t round;       /* Round that must be confirmed, or 0 if no round is needed. */
    uint64_t awaited;     /* Write batch that must be resolved, or 0. */
    uint64_t executed_in; /* Write batch in which the requests were executed. */
    uint64_t index; /* For a ticket or a follower's request: the index that must be applied. */
    uint64_t now_ms, safe_ms;   /* For a follower's request: the times of the answer. */
    struct read_ticket *ticket; /* If this is set, requests is NULL. */
    /* If the batch is a follower's read-index request, the follower and the request's number.
     * requests is then NULL. */
    struct peer *peer;
    uint64_t number;
};

struct rounds {
    pthread_mutex_t lock;
    uint64_t current; /* Number of the round in progress, or 0. It changes only under the lock. */
    uint64_t next;    /* Number of the next round. */
    uint64_t began_ms;
    /* Bit sets of the peers that were queried, that have responded, and that responded in the
     * previous round. */
    peer_set peers, answered, quick;
    struct group_set wanted; /* Groups that wait for the next round. Protected by lock. */
    /* Groups that the current round has not confirmed yet. Only the cluster thread uses this
     * set. */
    struct group_set asked;
    uint64_t terms[WAL_NODE_IDS_MAX]; /* Term of each queried group when the round began. */
};

int rounds_open(struct cluster *c, struct error *error)
{
    c->groups->rounds = mem_zalloc(MEM_OTHER, sizeof *c->groups->rounds);
    if (c->groups->rounds == NULL)
        return error_set(error, LOOM_E_NOMEM, "cannot open the cluster: out of memory");
    mutex_init_adaptive(&c->groups->rounds->lock);
    c->groups->rounds->next = 1;
    return 0;
}

void rounds_close(struct cluster *c)
{
    if (c->groups->rounds == NULL) return;
    pthread_mutex_destroy(&c->groups->rounds->lock);
    mem_free(MEM_OTHER, c->groups->rounds);
    c->groups->rounds = NULL;
}

/* ---- batches --------------------------------------------------------------------------------- */

static uint64_t want_round(struct cluster *c, uint32_t group)
{
    struct rounds *rounds = c->groups->rounds;
    uint64_t round;
    bool idle;

    pthread_mutex_lock(&rounds->lock);
    group_set_add(&rounds->wanted, group);
    round = rounds->next;
    idle = rounds->current == 0;
    pthread_mutex_unlock(&rounds->lock);
    if (idle) cluster_wake(c); /* If a round is in progress, its end starts the next round. */
    return round;
}

static bool holds_lease(const struct group *group, uint64_t now_ms)
{
    const struct member *m = group->member;

    if (!member_leads(group)) return false;
    if (LOAD_ACQUIRE(m->voters.sole)) return true;
    return now_ms < LOAD_ACQUIRE(m->lease.until_ms);
}

/* add_batch() queues a new batch of reads. agreed is true if a majority is already known to be in
 * our term. The function returns NULL if memory is exhausted. */
static struct read_batch *add_batch(struct group *group, bool agreed)
{
    struct member *m = group->member;
    struct read_batch *batch = mem_zalloc(MEM_CONN, sizeof *batch);

    if (batch == NULL) return NULL;
    if (!agreed && !holds_lease(group, clock_boot_ms()))
        batch->round = want_round(group->wal_node->cluster, group->index);
    *m->reads.last = batch;
    m->reads.last = &batch->next;
    return batch;
}

void reads_add(struct submit_queue *queue, struct group *group, struct request *requests,
               uint64_t awaited)
{
    if (requests == NULL) return;
    struct read_batch *batch = add_batch(group, false);

    if (batch == NULL) {
        while (requests != NULL) request_fail(queue, request_pop(&requests), REQUEST_NO_MEMORY);
        return;
    }
    batch->requests = requests;
    batch->awaited = awaited;
    batch->executed_in = group->last_batch;
}

/* The clock moves before the round begins. A later write runs at that time or after it, and a read
 * of a key with an earlier write finds that write or its hazard. */
bool reads_add_ticket(struct submit_queue *queue, struct group *group, struct read_ticket *ticket)
{
    ticket->now_ms = ticket->safe_ms = group_timestamp(group, queue->now_ms);
    struct read_batch *batch = add_batch(group, false);

    if (batch == NULL) return false;
    batch->ticket = ticket;
    batch->index = group->commit;
    return true;
}

void reads_grant(struct submit_queue *queue, const struct group *group, struct read_ticket *ticket)
{
    ticket->is_granted = true;
    ticket->n_resets = group->member->n_resets;
    request_deliver(queue, &ticket->request);
}

/* The follower was in our term after its reads arrived, and so is this node. With three voters,
 * these two are already a majority. */
void reads_confirm(struct submit_queue *queue, struct group *group, struct peer *peer,
                   uint64_t number)
{
    const struct member *m = group->member;
    const struct write_batch *oldest = group->head != NULL ? group->head : group->open;
    uint32_t n_agreed = m->voters.self;

    for (uint32_t i = 0; i < m->voters.n_others; i++) n_agreed += m->voters.others[i] == peer->id;
    struct read_batch *batch = add_batch(group, n_agreed >= member_majority(m));

    if (batch == NULL) return; /* The follower will time out and forward its reads. */
    batch->peer = peer;
    batch->number = number;
    batch->index = group->commit;
    batch->now_ms = group_timestamp(group, queue->now_ms);
    batch->safe_ms = oldest != NULL ? oldest->start_ms : batch->now_ms;
}

static struct request *take_batch(struct reads *reads, struct read_batch **at)
{
    struct read_batch *batch = *at;
    struct request *requests = batch->requests;

    if ((*at = batch->next) == NULL) reads->last = at;
    mem_free(MEM_CONN, batch);
    return requests;
}

void reads_run(struct submit_queue *queue, struct group *group)
{
    struct reads *reads = &group->member->reads;

    for (struct read_batch **at = &reads->first, *batch;
         (batch = *at) != NULL && member_leads(group);) {
        if (batch->round > reads->confirmed_round) return;
        if (batch->index > group->applied || batch->awaited > LOAD_RELAXED(group->log.resolved)) {
            at = &batch->next;
            continue;
        }
        if (batch->round != 0)
            __atomic_fetch_add(&group->wal_node->cluster->groups->n_reads_index, 1,
                               __ATOMIC_RELAXED);
        if (batch->peer != NULL)
            follower_answer(group, batch->peer, batch->number, batch->now_ms, batch->safe_ms);
        if (batch->ticket != NULL) reads_grant(queue, group, batch->ticket);
        request_deliver_all(queue, take_batch(reads, at));
    }
}

void reads_release_through(struct submit_queue *queue, struct group *group, uint64_t committed)
{
    struct reads *reads = &group->member->reads;

    for (struct read_batch **at = &reads->first, *batch; (batch = *at) != NULL;) {
        if (batch->executed_in > committed) return;
        if (batch->requests == NULL) at = &batch->next;
        else request_deliver_all(queue, take_batch(reads, at));
    }
}

void reads_ask_again(struct group *group)
{
    for (struct read_batch *batch = group->member->reads.first; batch != NULL; batch = batch->next)
        if (batch->round != 0) batch->round = want_round(group->wal_node->cluster, group->index);
}

struct request *reads_take(struct group *group)
{
    struct request *requests = NULL, **last = &requests;

    while (group->member->reads.first != NULL) {
        struct read_ticket *ticket = group->member->reads.first->ticket;

        if (ticket != NULL) request_deliver(NULL, &ticket->request);
        *last = take_batch(&group->member->reads, &group->member->reads.first);
        while (*last != NULL) last = &(*last)->next;
    }
    return requests;
}

/* A lease read also requires all committed entries to be applied. A client may already have read a
 * committed write at a follower before it is applied here. */
bool reads_lease(const struct group *group, uint64_t now_ms)
{
    if (!holds_lease(group, now_ms)) return false;
    uint64_t commit = __atomic_load_n(&group->commit, __ATOMIC_ACQUIRE);

    return __atomic_load_n(&group->applied, __ATOMIC_ACQUIRE) >= commit;
}

/* ---- rounds ---------------------------------------------------------------------------------- */

/* round_count() counts the voters, including this node, that have confirmed our term. With a
 * majority, it runs the reads that arrived before the round began. It returns true if the round is
 * over for this group. The caller holds the group's lock. */
static bool round_count(struct cluster *c, struct group *group)
{
    struct rounds *rounds = c->groups->rounds;
    struct member *m = group->member;
    uint32_t n_agreed = m->voters.self;

    if (raft_term(group->raft) == rounds->terms[group->index] && member_leads(group)) {
        for (uint32_t i = 0; i < m->voters.n_others; i++) {
            const struct peer *peer = peer_of_id(c, m->voters.others[i]);

            n_agreed += peer != NULL && peer->read_round == rounds->current &&
                        group_set_has(&peer->read_agreed, group->index);
        }
        if (n_agreed < member_majority(m)) return false;
        m->reads.confirmed_round = rounds->current;
        reads_run(c->queue, group);
    }
    group_set_remove(&rounds->asked, group->index);
    return true;
}

/* choose_peers() adds to the bit set `asked` the fewest peers that form a majority of the group
 * with this node. It prefers peers that are already in the set, and then peers that responded in
 * the previous round. The caller holds the group's lock. */
static peer_set choose_peers(struct cluster *c, const struct group *group, peer_set asked)
{
    const struct member *m = group->member;
    const peer_set preferred[] = {asked, c->groups->rounds->quick, ~(peer_set)0};
    uint32_t need = member_majority(m) - m->voters.self;

    for (size_t k = 0; k < 3; k++)
        for (uint32_t i = 0; i < m->voters.n_others && need > 0; i++) {
            const struct peer *peer = peer_of_id(c, m->voters.others[i]);
            peer_set bit = peer != NULL ? PEER_BIT(peer->index) : 0;
            bool is_asked = k > 0 && asked & bit;

            if (!(preferred[k] & bit) || is_asked || !peer_reachable(peer)) continue;
            asked |= bit;
            need--;
        }
    return asked;
}

/* round_ping() queries the given peers about every group that is not confirmed yet. */
static void round_ping(struct cluster *c, peer_set peers)
{
    const struct rounds *rounds = c->groups->rounds;
    char at[9 + WAL_NODE_GROUPS_MAX * 10];
    struct pack p = pack_into(at, sizeof at);

    pack_u8(&p, ECHO_PING);
    pack_u64(&p, rounds->current);
    DATA_GROUPS_EACH (i, c->wal_node) {
        if (!group_set_has(&rounds->asked, i)) continue;
        pack_u16(&p, (uint16_t)i);
        pack_u64(&p, rounds->terms[i]);
    }
    for (uint32_t i = 0; peers != 0; i++, peers >>= 1)
        if (peers & 1) peer_send_control(&c->transport->peers[i], LINK_ECHO, packed(&p));
}

static void begin_round(struct cluster *c, uint64_t now_ms)
{
    struct rounds *rounds = c->groups->rounds;
    peer_set peers = 0;

    pthread_mutex_lock(&rounds->lock);
    rounds->asked = rounds->wanted;
    memset(&rounds->wanted, 0, sizeof rounds->wanted);
    rounds->current = rounds->next++;
    pthread_mutex_unlock(&rounds->lock);
    rounds->began_ms = now_ms;
    rounds->answered = 0;
    for (uint32_t i = group_set_next(&rounds->asked, 0); i < WAL_NODE_IDS_MAX;
         i = group_set_next(&rounds->asked, i + 1)) {
        struct group *group = cluster_group_at(c, i);

        stall_lock(&group->lock);
        rounds->terms[i] = raft_term(group->raft);
        /* A sole voter has its majority immediately. */
        if (!round_count(c, group)) peers = choose_peers(c, group, peers);
        pthread_mutex_unlock(&group->lock);
    }
    rounds->peers = peers;
    if (peers != 0) round_ping(c, peers);
}

/* round_widen() extends an unconfirmed round to the remaining peers when that is due. It returns
 * true if the round should be abandoned and repeated, and false if the caller should keep
 * waiting. */
static bool round_widen(struct cluster *c, uint64_t now_ms)
{
    struct rounds *rounds = c->groups->rounds;
    bool all_responded = (rounds->peers & ~rounds->answered) == 0;
    peer_set others = 0;

    if (!all_responded && now_ms < rounds->began_ms + OTHERS_MS) return false;
    for (uint32_t i = 0; i < cluster_n_peers(c); i++)
        if (peer_is_linked(&c->transport->peers[i])) others |= PEER_BIT(i) & ~rounds->peers;
    if (others != 0) {
        rounds->peers |= others;
        round_ping(c, others);
        return false;
    }
    return all_responded || now_ms > rounds->began_ms + c->settings.heartbeat_ms;
}

static void end_round(struct rounds *rounds)
{
    if (rounds->answered != 0) rounds->quick = rounds->answered;
    pthread_mutex_lock(&rounds->lock);
    for (size_t w = 0; w < GROUP_SET_WORDS; w++) rounds->wanted.bits[w] |= rounds->asked.bits[w];
    rounds->current = 0;
    pthread_mutex_unlock(&rounds->lock);
    memset(&rounds->asked, 0, sizeof rounds->asked);
}

uint64_t reads_poll(struct cluster *c, uint64_t now_ms)
{
    struct rounds *rounds = c->groups->rounds;
    bool wanted;

    if (rounds->current != 0 &&
        (group_set_next(&rounds->asked, 0) == WAL_NODE_IDS_MAX || round_widen(c, now_ms)))
        end_round(rounds);
    pthread_mutex_lock(&rounds->lock);
    wanted = group_set_next(&rounds->wanted, 0) != WAL_NODE_IDS_MAX;
    pthread_mutex_unlock(&rounds->lock);
    if (wanted && rounds->current == 0) begin_round(c, now_ms);
    return rounds->current != 0 ? now_ms + OTHERS_MS : UINT64_MAX;
}

static void answer_ping(struct cluster *c, struct peer *peer, uint64_t round, struct unpack *u)
{
    char at[9 + WAL_NODE_GROUPS_MAX * 2];
    struct pack p = pack_into(at, sizeof at);

    pack_u8(&p, ECHO_PONG);
    pack_u64(&p, round);
    while (unpack_left(u) >= 10 && p.at < p.end) {
        uint16_t i = unpack_u16(u);
        uint64_t term = unpack_u64(u);

        if (cluster_may_have_data_group(c, i) &&
            LOAD_RELAXED(cluster_group_at(c, i)->member->election.term) == term)
            pack_u16(&p, i);
    }
    peer_send_control(peer, LINK_ECHO, packed(&p));
}

int reads_receive(struct cluster *c, struct peer *peer, struct loom_slice payload, uint64_t now_ms,
                  struct error *error)
{
    struct unpack u = unpack_of(payload);
    uint8_t kind = unpack_u8(&u);
    uint64_t round = unpack_u64(&u);

    if (u.bad || (kind != ECHO_PING && kind != ECHO_PONG))
        return error_set(error, LOOM_E_INVALID, "invalid ReadIndex round message of %zu bytes",
                         payload.len);
    if (kind == ECHO_PING) {
        answer_ping(c, peer, round, &u);
        return 0;
    }
    /* The response belongs to a round that has ended. */
    if (round != c->groups->rounds->current) return 0;
    peer->read_round = c->groups->rounds->current;
    c->groups->rounds->answered |= PEER_BIT(peer->index);
    memset(&peer->read_agreed, 0, sizeof peer->read_agreed);
    while (unpack_left(&u) >= 2) {
        uint16_t group = unpack_u16(&u);

        if (cluster_may_have_data_group(c, group)) group_set_add(&peer->read_agreed, group);
    }
    DATA_GROUPS_EACH (i, c->wal_node) {
        if (!group_set_has(&c->groups->rounds->asked, i)) continue;
        stall_lock(&cluster_group_at(c, i)->lock);
        round_count(c, cluster_group_at(c, i));
        pthread_mutex_unlock(&cluster_group_at(c, i)->lock);
    }
    reads_poll(c, now_ms);
    return 0;
}
