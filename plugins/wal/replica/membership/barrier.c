/* barrier.c - has this node applied everything that was answered before now, by whichever node?
 *
 * For each of its groups the leader is asked for a barrier: an entry that changes nothing.  Once
 * that entry is applied here, so is everything before it; and whatever was answered before the
 * leader wrote it stands before it, or the entry would never have been committed in its leader's
 * term.
 *
 *   LINK_RECONCILE  u8 RECONCILE_BARRIER    | u16 group | u64 number
 *                   u8 RECONCILE_BARRIER_AT | u16 group | u64 number | u64 term | u64 index
 *
 * One round for all groups at a time; a caller that asks while one is under way waits for the next.
 */
#include "plugins/wal/replica/membership/reconciler.h"

#define ASK_EVERY_MS 200u

uint64_t cluster_barrier(struct cluster *c)
{
    uint64_t number = __atomic_add_fetch(&c->reconciler->barrier.wanted, 1, __ATOMIC_ACQ_REL);

    cluster_wake(c);
    return number;
}

bool cluster_barrier_reached(const struct cluster *c, uint64_t number)
{
    return __atomic_load_n(&c->reconciler->barrier.reached, __ATOMIC_ACQUIRE) >= number;
}

/* ---- the leader's part ----------------------------------------------------------------------- */

/* write_barrier - returns its index; 0: this node does not lead the group, or not yet. */
static uint64_t write_barrier(struct group *group, uint64_t *ret_term)
{
    uint64_t index = 0;

    stall_lock(&group->lock);
    if (group->member != NULL && member_leads(group))
        index = member_submit_barrier(group, slice_of(NULL, 0));
    if (index != 0) {
        *ret_term = adapter_term(group->adapter);
        __atomic_store_n(&group->waiting, 1, __ATOMIC_RELEASE); /* the next turn looks after it */
    }
    pthread_mutex_unlock(&group->lock);
    return index;
}

void barrier_asked(struct cluster *c, struct peer *peer, uint32_t i, uint64_t number)
{
    uint64_t term = 0, index = write_barrier(cluster_group_at(c, i), &term);

    if (index == 0) return; /* it asks again */
    reconcile_tell(peer, RECONCILE_BARRIER_AT, i, (uint64_t[]){number, term, index}, 3);
}

/* ---- asking ---------------------------------------------------------------------------------- */

void barrier_heard(struct cluster *c, uint32_t i, struct unpack *u)
{
    struct barrier *b = &c->reconciler->barrier;
    uint64_t number = unpack_u64(u), term = unpack_u64(u), index = unpack_u64(u);

    if (u->bad || number != b->running || b->places[i].index != 0) return;
    b->places[i].term = term;
    b->places[i].index = index;
}

static void barrier_ask(struct cluster *c, uint32_t i, uint64_t now_ms)
{
    struct barrier_place *place = &c->reconciler->barrier.places[i];
    uint64_t leader = leader_of(c, i);
    struct peer *peer = peer_of_id(c, leader);

    if (place->asked_ms != 0 && now_ms < place->asked_ms + ASK_EVERY_MS) return;
    place->asked_ms = now_ms;
    if (leader == c->replica->self)
        place->index = write_barrier(cluster_group_at(c, i), &place->term);
    else reconcile_tell(peer, RECONCILE_BARRIER, i, &c->reconciler->barrier.running, 1);
}

/* is_past - group i has gone beyond it; if that was under another leader, the entry may have been
 * void, and a new one is asked for. */
static bool is_past(struct cluster *c, uint32_t i)
{
    struct group *group = cluster_group_at(c, i);
    struct barrier_place *place = &c->reconciler->barrier.places[i];
    bool belongs, past;
    uint64_t term;

    stall_lock(&group->lock);
    belongs = group->member != NULL && METRIC_READ(group->member->voters.belongs);
    past = belongs && place->index != 0 && group->applied >= place->index;
    term = belongs ? group->applied_term : 0;
    pthread_mutex_unlock(&group->lock);
    if (!belongs) return true; /* nothing of it is here to be waited for, so far */
    if (past && term != place->term) *place = (struct barrier_place){0};
    place->done = past && term == place->term;
    return place->done;
}

void barrier_turn(struct cluster *c, uint64_t now_ms)
{
    struct barrier *b = &c->reconciler->barrier;
    uint64_t wanted = __atomic_load_n(&b->wanted, __ATOMIC_ACQUIRE);
    uint32_t n_done = 0;

    if (b->running == METRIC_READ(b->reached)) {
        if (wanted == b->running) return;
        b->running = wanted;
        memset(b->places, 0, sizeof b->places);
    }
    for (uint32_t i = 0; i < c->n_all; i++) {
        bool done = b->places[i].done || is_past(c, i);

        if (!done && b->places[i].index == 0) barrier_ask(c, i, now_ms);
        n_done += done;
    }
    if (n_done == c->n_all) __atomic_store_n(&b->reached, b->running, __ATOMIC_RELEASE);
}
