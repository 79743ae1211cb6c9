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
 * One round for all groups at a time; who asks while one is under way waits for the next.
 */
#include "core/replica/membership/reconciler.h"

#include <stdio.h>

#include "core/base/mem.h"

#define ASK_EVERY_MS 200u

struct place {
    uint64_t asked_ms, term, index; /* index 0: the leader has not answered */
    bool done;
};

struct barrier {
    uint64_t wanted, reached; /* atomic: numbers of rounds */
    uint64_t running;         /* the cluster's thread's; it is over when it is reached */
    struct place places[CLUSTER_GROUPS_MAX];
};

int barrier_open(struct cluster *c, struct error *error)
{
    c->barrier = mem_zalloc(MEM_OTHER, sizeof *c->barrier);
    return c->barrier != NULL ? 0 : error_set(error, LOOM_E_NOMEM, "no memory for the cluster");
}

void barrier_close(struct cluster *c)
{
    mem_free(MEM_OTHER, c->barrier);
    c->barrier = NULL;
}

uint64_t cluster_barrier(struct cluster *c)
{
    uint64_t number = __atomic_add_fetch(&c->barrier->wanted, 1, __ATOMIC_ACQ_REL);

    cluster_wake(c);
    return number;
}

bool cluster_barrier_reached(const struct cluster *c, uint64_t number)
{
    return __atomic_load_n(&c->barrier->reached, __ATOMIC_ACQUIRE) >= number;
}

/* ---- the leader's part ----------------------------------------------------------------------- */

/* write_barrier - false: we do not lead the group, or not yet. */
static bool write_barrier(struct cluster *c, uint32_t i, uint64_t *ret_term, uint64_t *ret_index)
{
    static const struct adapter_entry barrier = {.type = ADAPTER_BARRIER};
    struct group *group = cluster_group_at(c, i);
    struct adapter_update update;
    struct error error;
    bool done;

    pthread_mutex_lock(&group->lock);
    done = group->member != NULL && member_leads(group) &&
           adapter_submit(group->adapter, &barrier, 1, group_now_ms(), &update, &error) == 0;
    if (done) {
        *ret_term = update.entries[0].term;
        *ret_index = update.entries[0].index;
        member_handle_ready(c->queue, group, &update, NULL);
        __atomic_store_n(&group->waiting, 1, __ATOMIC_RELEASE); /* the next turn looks after it */
    }
    pthread_mutex_unlock(&group->lock);
    return done;
}

void barrier_asked(struct cluster *c, struct peer *peer, uint32_t i, uint64_t number)
{
    char at[32];
    struct pack p = pack_into(at, sizeof at);
    struct slice part;
    uint64_t term, index;

    if (!write_barrier(c, i, &term, &index)) return; /* it asks again */
    pack_u8(&p, RECONCILE_BARRIER_AT);
    pack_u16(&p, (uint16_t)i);
    pack_u64(&p, number);
    pack_u64(&p, term);
    pack_u64(&p, index);
    part = slice_of(at, pack_done(&p, at));
    peer_send(peer, LINK_RECONCILE, LINK_STREAM_CONTROL, &part, 1);
}

/* ---- who asks -------------------------------------------------------------------------------- */

void barrier_heard(struct cluster *c, uint32_t i, struct unpack *u)
{
    struct barrier *b = c->barrier;
    uint64_t number = unpack_u64(u), term = unpack_u64(u), index = unpack_u64(u);

    if (u->bad || number != b->running || b->places[i].index != 0) return;
    b->places[i].term = term;
    b->places[i].index = index;
}

static void ask(struct cluster *c, uint32_t i, uint64_t now_ms)
{
    struct place *place = &c->barrier->places[i];
    uint64_t leader = leader_of(c, i);
    struct peer *peer = peer_of_id(c, leader);
    char at[16];
    struct pack p = pack_into(at, sizeof at);
    struct slice part;

    if (place->asked_ms != 0 && now_ms < place->asked_ms + ASK_EVERY_MS) return;
    place->asked_ms = now_ms;
    if (leader == c->replica->self) {
        write_barrier(c, i, &place->term, &place->index);
        return;
    }
    if (peer == NULL) return;
    pack_u8(&p, RECONCILE_BARRIER);
    pack_u16(&p, (uint16_t)i);
    pack_u64(&p, c->barrier->running);
    part = slice_of(at, pack_done(&p, at));
    peer_send(peer, LINK_RECONCILE, LINK_STREAM_CONTROL, &part, 1);
}

/* is_past - group i has gone beyond it; if that was under another leader, the entry may have been
 * void, and a new one is asked for. */
static bool is_past(struct cluster *c, uint32_t i)
{
    struct group *group = cluster_group_at(c, i);
    struct place *place = &c->barrier->places[i];
    bool belongs, past;
    uint64_t term;

    pthread_mutex_lock(&group->lock);
    belongs = group->member != NULL && __atomic_load_n(&group->member->belongs, __ATOMIC_RELAXED);
    past = belongs && place->index != 0 && group->applied >= place->index;
    term = belongs ? group->member->applied_term : 0;
    pthread_mutex_unlock(&group->lock);
    if (!belongs) return true; /* nothing of it is here to be waited for, so far */
    if (past && term != place->term) *place = (struct place){0};
    place->done = past && term == place->term;
    return place->done;
}

void barrier_turn(struct cluster *c, uint64_t now_ms)
{
    struct barrier *b = c->barrier;
    uint64_t wanted = __atomic_load_n(&b->wanted, __ATOMIC_ACQUIRE);
    uint32_t n_done = 0;

    if (b->running == __atomic_load_n(&b->reached, __ATOMIC_RELAXED)) {
        if (wanted == b->running) return;
        b->running = wanted;
        memset(b->places, 0, sizeof b->places);
    }
    for (uint32_t i = 0; i < c->n_all; i++) {
        bool done = b->places[i].done || is_past(c, i);

        if (!done && b->places[i].index == 0) ask(c, i, now_ms);
        n_done += done;
    }
    if (n_done == c->n_all) __atomic_store_n(&b->reached, b->running, __ATOMIC_RELEASE);
}

/* ---- is all of the cluster here? ------------------------------------------------------------- */

/* has_all - is the node a member of every data group, as far as their leaders have said? */
static bool has_all(const struct cluster *c, uint64_t id)
{
    for (uint32_t i = 0; i < c->replica->n_groups; i++) {
        const struct report *report = &c->reconciler->reports[i];
        bool has = false;

        for (uint32_t k = 0; k < report->n; k++) has |= report->ids[k] == id;
        if (!has) return false;
    }
    return true;
}

int cluster_holds_all(struct cluster *c, struct error *error)
{
    char who[CLUSTER_NAME_BYTES + 40] = "no node holds all";
    uint32_t n = 0;

    if (bootstrap_state(c) != BOOTSTRAP_FORMED)
        return error_set(error, LOOM_E_STATE, "this node belongs to no cluster yet");
    for (uint32_t i = 0; i < c->replica->n_groups; i++) {
        const struct member *m = cluster_group_at(c, i)->member;

        if (check_is_quarantined(cluster_group_at(c, i)))
            return error_set(error, LOOM_E_STATE,
                             "group %u differs here from the other members: ask one of them", i);
        n += m != NULL && __atomic_load_n(&m->belongs, __ATOMIC_RELAXED);
    }
    if (n == c->replica->n_groups) return 0;
    pthread_mutex_lock(&c->lock);
    for (uint32_t i = 0; i < c->members->n; i++)
        if (has_all(c, c->members->all[i].id))
            snprintf(who, sizeof who, "'%s' holds all: ask that one", c->members->all[i].name);
    pthread_mutex_unlock(&c->lock);
    return error_set(
        error, LOOM_E_STATE,
        "this node holds %u of the cluster's %u groups; %s; --partial takes what is here", n,
        c->replica->n_groups, who);
}
