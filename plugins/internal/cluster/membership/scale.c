/* This file stores the scale that discovery reports, and compares node names with it (scale.h). */
#include "plugins/internal/cluster/membership/scale.h"

#include <stdlib.h>

#include "plugins/internal/cluster/membership/reconciler.h"

#define TOLERANT_VOTERS 3u /* The fewest voters that survive the loss of one. */
#define DIGITS_MAX 9u

/* number_of() returns the number in a node's name, or -1 if the scale does not cover the name. */
static int64_t number_of(const struct cluster_scale *scale, const char *name)
{
    size_t n = strlen(scale->prefix);

    if (scale->count == 0 || strncmp(name, scale->prefix, n) != 0) return -1;
    size_t n_digits = strspn(name + n, "0123456789");

    if (n_digits == 0 || n_digits > DIGITS_MAX || name[n + n_digits] != '\0') return -1;
    return strtol(name + n, NULL, 10);
}

bool scale_includes(const struct cluster_scale *scale, const char *name)
{
    int64_t number = number_of(scale, name);

    return number >= scale->first && number - scale->first < scale->count;
}

bool scale_excludes(const struct cluster_scale *scale, const char *name)
{
    return number_of(scale, name) >= 0 && !scale_includes(scale, name);
}

struct cluster_scale scale_of(struct cluster *c)
{
    pthread_mutex_lock(&c->lock);
    struct cluster_scale scale = c->membership->scale;
    pthread_mutex_unlock(&c->lock);
    return scale;
}

bool scale_has_first_node(struct cluster *c)
{
    const struct cluster_scale scale = scale_of(c);
    int64_t own = number_of(&scale, c->wal_node->node_id);

    for (const struct peer *peer = c->transport->peers;
         peer < c->transport->peers + cluster_n_peers(c); peer++)
        if (peer_is_linked(peer) && number_of(&scale, peer->name) == scale.first) return true;
    return own < 0 || own == scale.first;
}

void cluster_scaled(struct cluster *c, const struct cluster_scale *scale)
{
    pthread_mutex_lock(&c->lock);
    c->membership->scale = *scale;
    pthread_mutex_unlock(&c->lock);
    cluster_wake(c);
}

bool cluster_is_scaled_away(struct cluster *c)
{
    const struct cluster_scale scale = scale_of(c);

    return scale_excludes(&scale, c->wal_node->node_id);
}

bool cluster_misses_member(struct cluster *c)
{
    bool misses = false;

    pthread_mutex_lock(&c->lock);
    for (const struct members_node *node = c->members->all; node < c->members->all + c->members->n;
         node++) {
        const struct peer *peer = peer_of_id(c, node->id);

        misses |= node->id != c->wal_node->self &&
                  (!peer_is_linked(peer) || LOAD_RELAXED(peer->stopping));
    }
    pthread_mutex_unlock(&c->lock);
    return misses;
}

bool cluster_awaits_voters(struct cluster *c)
{
    bool awaits = false;

    if (cluster_is_cache(c) || cluster_misses_member(c)) return false;
    pthread_mutex_lock(&c->lock);
    bool may_grow = c->members->replicas >= TOLERANT_VOTERS &&
                    members_n_voting(c->members, 0) >= TOLERANT_VOTERS;

    for (uint32_t i = 0; may_grow && i < wal_node_n_ids(c->wal_node); i++) {
        const struct report *report = &c->membership->reconciler->reports[i];

        /* From PLAN_WAIT_NODE on, a step waits for something that may never happen. */
        awaits |= report->n_voters > 0 && report->n_voters < TOLERANT_VOTERS &&
                  report->plan.step < PLAN_WAIT_NODE;
    }
    pthread_mutex_unlock(&c->lock);
    return awaits;
}
