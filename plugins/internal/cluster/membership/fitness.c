/* This file compares what this node can do with what the other members can do (fitness.h). */
#include <string.h>

#include "core/base/log.h"
#include "plugins/internal/cluster/membership/membership_layer.h"

#define COMPARE_EVERY_MS 200u
/* A step is limited, because a pause of this process shows nothing about the others. */
#define STEP_MAX_MS 2000u

uint64_t fitness_encode(const struct cluster *c)
{
    const struct fitness_report *r = &c->membership->fitness.own;

    return (uint64_t)r->is_stuck << 42 | (uint64_t)r->is_withdrawn << 41 |
           (uint64_t)r->is_on_probation << 40 | (uint64_t)r->n_unserved << 24 |
           (uint64_t)r->n_databases << 16 | (uint64_t)r->n_unreachable << 8 | r->n_leader_sources;
}

void fitness_receive(struct cluster *c, const struct peer *peer, uint64_t encoded)
{
    pthread_mutex_lock(&c->lock);
    c->membership->fitness.peers[peer->index] =
        (struct fitness_report){.is_stuck = encoded >> 42 & 1,
                                .is_withdrawn = encoded >> 41 & 1,
                                .is_on_probation = encoded >> 40 & 1,
                                .n_unserved = (uint16_t)(encoded >> 24),
                                .n_databases = (uint8_t)(encoded >> 16),
                                .n_unreachable = (uint8_t)(encoded >> 8),
                                .n_leader_sources = (uint8_t)encoded};
    pthread_mutex_unlock(&c->lock);
}

/* ---- comparing, with c->lock held ------------------------------------------------------------ */

static uint32_t accumulate(uint32_t ms, bool holds, uint32_t step_ms, uint32_t limit_ms)
{
    uint32_t fall_ms = step_ms * limit_ms / FITNESS_FORGET_MS;

    if (holds) return ms + step_ms < limit_ms ? ms + step_ms : limit_ms;
    return ms > fall_ms ? ms - fall_ms : 0;
}

bool fitness_has_lower_penalty(const struct cluster *c, const struct peer *peer)
{
    return peer_reachable(peer) && fitness_penalty(&c->membership->fitness.peers[peer->index]) <
                                       fitness_penalty(&c->membership->fitness.own);
}

bool fitness_is_fitter(const struct cluster *c, const struct peer *peer)
{
    return fitness_has_lower_penalty(c, peer) &&
           c->membership->fitness.fitter_ms[peer->index] == FITNESS_YIELD_MS;
}

static void compare_penalties(struct cluster *c, uint32_t step_ms, uint64_t now_ms)
{
    struct fitness *f = &c->membership->fitness;
    bool is_worse = false, yields = false;

    for (const struct peer *peer = c->transport->peers;
         peer < c->transport->peers + c->transport->n_peers; peer++) {
        const struct members_node *member =
            fitness_has_lower_penalty(c, peer) ? members_find(c->members, peer->id) : NULL;
        bool is_lower = member != NULL && !member->labels.is_reader;

        f->fitter_ms[peer->index] =
            accumulate(f->fitter_ms[peer->index], is_lower, step_ms, FITNESS_YIELD_MS);
        is_worse |= is_lower;
        yields |= fitness_is_fitter(c, peer);
    }
    /* If a database is down for everyone, the groups must not go back to a node that has tried. */
    bool has_cause = is_worse || f->own.n_leader_sources > 0;

    if (yields || (has_cause && now_ms < f->probation_until_ms))
        f->probation_until_ms = now_ms + FITNESS_PROBATION_MS;
    f->own.is_on_probation = now_ms < f->probation_until_ms;
    f->is_impaired = f->own.is_on_probation && is_worse;
}

static uint32_t shortfall_of(const struct fitness_report *report)
{
    return (uint32_t)report->n_unserved << 8 | report->n_databases;
}

static void compare_shortfalls(struct cluster *c, uint32_t step_ms)
{
    struct fitness *f = &c->membership->fitness;
    uint32_t n = 0, n_better = 0, n_substitutes = 0;

    for (const struct members_node *at = c->members->all; at < c->members->all + c->members->n;
         at++) {
        const struct peer *peer = peer_of_id(c, at->id);

        if (at->labels.is_reader != c->settings.labels.is_reader) continue;
        n++;
        if (!peer_reachable(peer)) continue;
        const struct fitness_report *other = &f->peers[peer->index];

        if (other->n_unserved == UINT16_MAX) continue;
        n_better += shortfall_of(other) < shortfall_of(&f->own);
        n_substitutes += shortfall_of(other) <= shortfall_of(&f->own) && !other->is_withdrawn;
    }
    /* A node that is unready anyway, as during its start, must be ready as soon as that ends. */
    bool is_outranked = n_better > 0 && 3 * n_better >= n && !f->faults.is_unready;
    bool is_replaced = n_substitutes > 0 && 3 * n_substitutes >= n;

    f->outranked_ms = accumulate(f->outranked_ms, is_outranked, step_ms, FITNESS_WITHDRAW_MS);
    f->own.is_withdrawn =
        is_replaced &&
        (f->own.is_withdrawn ? f->outranked_ms > 0 : f->outranked_ms == FITNESS_WITHDRAW_MS);
}

static void measure_own(struct cluster *c, const struct cluster_view *view)
{
    struct fitness *f = &c->membership->fitness;
    bool serves = view->ready && !f->faults.is_unready && !f->faults.lacks_users;

    f->own.n_unserved = serves ? (uint16_t)view->n_unserved : UINT16_MAX;
    f->own.n_leader_sources = f->faults.n_leader_sources;
    f->own.n_databases = f->faults.n_databases;
    f->own.n_unreachable = 0;
    for (uint32_t i = 0; i < c->members->n; i++) {
        uint64_t id = c->members->all[i].id;

        f->own.n_unreachable += id != c->wal_node->self && !peer_reachable(peer_of_id(c, id));
    }
}

static void log_changes(const struct cluster *c, const struct fitness_report *old)
{
    const struct fitness_report *own = &c->membership->fitness.own;

    if (own->is_on_probation && !old->is_on_probation && !own->is_stuck)
        LOG_WARN("cluster",
                 "node impaired: it cannot reach %u members and cannot serve %u sources, while "
                 "another member can do more. Run loomctl doctor",
                 own->n_unreachable, own->n_leader_sources);
    if (own->is_withdrawn && !old->is_withdrawn)
        LOG_WARN("cluster", "readiness withdrawn: other members can serve more keys");
    if (!own->is_withdrawn && old->is_withdrawn)
        LOG_INFO("cluster", "readiness restored: this node may get clients again");
}

bool fitness_tick(struct cluster *c, uint64_t now_ms)
{
    struct fitness *f = &c->membership->fitness;
    struct cluster_view view;

    if (now_ms < f->ran_ms + COMPARE_EVERY_MS) return false;
    uint32_t step_ms =
        now_ms < f->ran_ms + STEP_MAX_MS ? (uint32_t)(now_ms - f->ran_ms) : STEP_MAX_MS;
    const struct fitness_report old = f->own;
    uint64_t announced = fitness_encode(c);

    cluster_view(c, &view);
    pthread_mutex_lock(&c->lock);
    f->ran_ms = now_ms;
    f->own.is_stuck = now_ms < c->groups->stuck_until_ms;
    measure_own(c, &view);
    compare_penalties(c, step_ms, now_ms);
    compare_shortfalls(c, step_ms);
    pthread_mutex_unlock(&c->lock);
    log_changes(c, &old);
    return fitness_encode(c) != announced;
}

/* ---- other threads --------------------------------------------------------------------------- */

void fitness_set_faults(struct cluster *c, struct node_faults faults, bool is_retry)
{
    pthread_mutex_lock(&c->lock);
    c->membership->fitness.faults = faults;
    if (is_retry) c->membership->fitness.probation_until_ms = 0;
    pthread_mutex_unlock(&c->lock);
}

struct fitness_report fitness_of(struct cluster *c, uint64_t id)
{
    const struct peer *peer = peer_of_id(c, id);
    struct fitness_report report = {0};

    pthread_mutex_lock(&c->lock);
    if (id == c->wal_node->self) report = c->membership->fitness.own;
    else if (peer != NULL) report = c->membership->fitness.peers[peer->index];
    pthread_mutex_unlock(&c->lock);
    return report;
}

bool fitness_is_impaired(struct cluster *c)
{
    pthread_mutex_lock(&c->lock);
    bool is_impaired = c->membership->fitness.is_impaired;

    pthread_mutex_unlock(&c->lock);
    return is_impaired;
}

void fitness_request_retry(struct cluster *c)
{
    STORE_RELAXED(c->membership->fitness.wants_retry, true);
}

bool fitness_take_retry(struct cluster *c)
{
    return __atomic_exchange_n(&c->membership->fitness.wants_retry, false, __ATOMIC_RELAXED);
}
