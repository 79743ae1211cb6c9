/* This file checks zones and read replicas in the simulation. No zone may hold a majority of a placed group, and a read
 * replica must never vote. At the end a whole zone loses power, and every group must elect a leader without it. */
#include <stdio.h>

#include "plugins/internal/cluster/membership/reconciler.h"
#include "tests/sim/sim_private.h"

#define ELECTION_US 5000000

struct node_labels zones_labels(const struct sim_node *node)
{
    const struct sim_setup *setup = &node->sim->setup;
    struct node_labels labels = {.is_reader = node->index >= setup->n_nodes - setup->n_readers};

    if (setup->n_zones > 0) snprintf(labels.zone, sizeof labels.zone, "%c", 'a' + node->index % setup->n_zones);
    return labels;
}

/* can_spread() returns true if the table knows enough voting nodes in enough zones for a group of this size. */
static bool can_spread(const struct members *m, uint32_t n_voters)
{
    uint32_t used[26] = {0}, n_usable = 0, n_zones = 0;

    for (const struct members_node *at = m->all; at < m->all + m->n; at++) {
        if (at->labels.zone[0] == '\0') return false;
        if (at->labels.is_reader || at->state == MEMBER_LEAVING) continue;
        n_zones += used[at->labels.zone[0] - 'a'] == 0;
        n_usable += used[at->labels.zone[0] - 'a']++ < n_voters / 2;
    }
    return n_zones >= 3 && n_usable >= n_voters;
}

static void check_voters_of(struct sim_node *node, uint32_t group, const struct report *report)
{
    const struct cluster *c = node->cluster;
    bool is_spread = report->done && c->membership->reconciler->placed_epoch == c->members->epoch &&
                     can_spread(c->members, report->n_voters);
    uint32_t n_in_zone[26] = {0};

    for (uint32_t i = 0; i < report->n_voters; i++) {
        const struct members_node *voter = members_find(c->members, report->ids[i]);

        if (voter == NULL) continue;
        if (voter->labels.is_reader) sim_wrong(node->sim, "group %u: the read replica %s votes", group, voter->name);
        if (is_spread && 2 * ++n_in_zone[voter->labels.zone[0] - 'a'] > report->n_voters)
            sim_wrong(node->sim, "group %u: zone %s holds a majority", group, voter->labels.zone);
    }
}

void zones_check(struct sim_node *node)
{
    if (node->sim->setup.n_zones + node->sim->setup.n_readers == 0) return;
    for (uint32_t i = 0; i < wal_node_n_ids(node->wal_node); i++)
        check_voters_of(node, i, &node->cluster->membership->reconciler->changes[i].report);
}

void zones_lose_one(struct sim *sim)
{
    struct sim_node *end = sim->nodes + sim->setup.n_nodes;
    uint32_t zone = (uint32_t)(sim->setup.seed % sim->setup.n_zones);
    struct cluster_view view;

    memset(sim->deaf, 0, sizeof sim->deaf); /* A link may still be broken. */
    for (struct sim_node *node = sim->nodes; node < end; node++)
        if (node->up && node->index % sim->setup.n_zones == zone) node_host_stop(node, true);
    sim_run_for(sim, ELECTION_US);
    for (struct sim_node *node = sim->nodes; node < end; node++) {
        if (!node->up) continue;
        cluster_view(node->cluster, &view);
        if (!view.quorum) sim_wrong(sim, "%s after the loss of zone %c: %s", node->name, 'a' + zone, view.why);
    }
}
