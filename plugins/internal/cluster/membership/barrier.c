/* A barrier lets a node wait until it has applied every write that any node acknowledged before a
 * given moment. Backups and SAVE use it.
 *
 * For each of its groups, the node requests a barrier from the leader, which appends a no-op entry.
 * Once that entry is applied here, so are all earlier entries. Every write acknowledged before the
 * leader appended the entry precedes it in the log, or the entry could not have been committed in
 * that leader's term.
 *
 *   LINK_RECONCILE  u8 RECONCILE_BARRIER       | u16 group | u64 number
 *                   u8 RECONCILE_BARRIER_REPLY | u16 group | u64 number | u64 term | u64 index
 *
 * One round covers all groups, and only one round runs at a time. A caller that arrives during a
 * round waits for the next round. */
#include "plugins/internal/cluster/membership/reconciler.h"

#include "plugins/internal/cluster/check/check.h"

#define RETRY_INTERVAL_MS 200u

uint64_t cluster_barrier(struct cluster *c)
{
    uint64_t number =
        __atomic_add_fetch(&c->membership->reconciler->barrier.requested, 1, __ATOMIC_ACQ_REL);

    cluster_wake(c);
    return number;
}

bool cluster_barrier_reached(const struct cluster *c, uint64_t number)
{
    return __atomic_load_n(&c->membership->reconciler->barrier.reached, __ATOMIC_ACQUIRE) >= number;
}

uint64_t cluster_barrier_index(struct cluster *c, uint32_t group)
{
    if (check_is_quarantined(cluster_group_at(c, group))) return 0;
    return LOAD_RELAXED(c->membership->reconciler->barrier.passed[group]);
}

/* ---- on the leader --------------------------------------------------------------------------- */

/* write_barrier() returns the index of an entry that is appended from now on, or 0 if this node is
 * not the leader of the group or is not ready yet. */
static uint64_t write_barrier(struct group *group, uint64_t *ret_term)
{
    uint64_t index = 0;

    stall_lock(&group->lock);
    if (group->member != NULL && member_leads(group))
        index = member_request_barrier(group, slice_of(NULL, 0));
    if (index != 0) {
        *ret_term = raft_term(group->raft);
        /* The next event-loop iteration processes the new entry. */
        __atomic_store_n(&group->waiting, 1, __ATOMIC_RELEASE);
    }
    pthread_mutex_unlock(&group->lock);
    return index;
}

void barrier_receive_request(struct cluster *c, struct peer *peer, uint32_t i, uint64_t number)
{
    uint64_t term = 0, index = write_barrier(cluster_group_at(c, i), &term);

    if (index == 0) return; /* The peer will retry. */
    reconciler_send(peer, RECONCILE_BARRIER_REPLY, i, (uint64_t[]){number, term, index}, 3);
}

/* ---- sending requests ------------------------------------------------------------------------ */

void barrier_receive_reply(struct cluster *c, uint32_t i, struct unpack *u)
{
    struct barrier *b = &c->membership->reconciler->barrier;
    uint64_t number = unpack_u64(u), term = unpack_u64(u), index = unpack_u64(u);

    if (u->bad || number != b->running || b->groups[i].index != 0) return;
    b->groups[i].term = term;
    b->groups[i].index = index;
}

static void barrier_request(struct cluster *c, uint32_t i, uint64_t now_ms)
{
    struct barrier_group *state = &c->membership->reconciler->barrier.groups[i];
    uint64_t leader = leader_of(c, i);
    struct peer *peer = peer_of_id(c, leader);

    if (state->requested_ms != 0 && now_ms < state->requested_ms + RETRY_INTERVAL_MS) return;
    state->requested_ms = now_ms;
    if (leader == c->wal_node->self)
        state->index = write_barrier(cluster_group_at(c, i), &state->term);
    else
        reconciler_send(peer, RECONCILE_BARRIER, i, &c->membership->reconciler->barrier.running, 1);
}

/* is_past() returns true if this node has applied the barrier entry of group i. If the term has
 * changed meanwhile, the entry may have been overwritten, so the state is reset and a new barrier
 * is requested. */
static bool is_past(struct cluster *c, uint32_t i)
{
    struct group *group = cluster_group_at(c, i);
    struct barrier_group *state = &c->membership->reconciler->barrier.groups[i];
    bool belongs, past;
    uint64_t term;

    stall_lock(&group->lock);
    belongs = group->member != NULL && LOAD_RELAXED(group->member->voters.belongs);
    past = belongs && state->index != 0 && group->applied >= state->index;
    term = belongs ? group->applied_term : 0;
    pthread_mutex_unlock(&group->lock);
    if (!belongs) return true; /* This node is not a member of the group, so it need not wait. */
    if (past && term != state->term) *state = (struct barrier_group){0};
    state->done = past && term == state->term;
    return state->done;
}

void barrier_tick(struct cluster *c, uint64_t now_ms)
{
    struct barrier *b = &c->membership->reconciler->barrier;
    uint64_t wanted = __atomic_load_n(&b->requested, __ATOMIC_ACQUIRE);
    uint32_t n_done = 0;

    if (b->running == LOAD_RELAXED(b->reached)) {
        if (wanted == b->running) return;
        b->running = wanted;
        memset(b->groups, 0, sizeof b->groups);
    }
    for (uint32_t i = 0; i < wal_node_n_ids(c->wal_node); i++) {
        bool done = b->groups[i].done || is_past(c, i);

        if (!done && b->groups[i].index == 0) barrier_request(c, i, now_ms);
        n_done += done;
    }
    if (n_done != wal_node_n_ids(c->wal_node)) return;
    for (uint32_t i = 0; i < CLUSTER_GROUPS_MAX; i++)
        STORE_RELAXED(b->passed[i], b->groups[i].done ? b->groups[i].index : 0);
    __atomic_store_n(&b->reached, b->running, __ATOMIC_RELEASE);
}
