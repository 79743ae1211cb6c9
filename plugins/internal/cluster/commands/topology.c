/* This file builds a topology and implements its lookups (topology.h). topology_redis.c formats
 * it. */
#include "plugins/internal/cluster/commands/topology.h"

#include <string.h>

#include "core/base/mem.h"

const struct topology topology_empty = {0};

static bool votes_in(const struct cluster_group *group, const struct cluster_node *node)
{
    for (uint32_t i = 0; i < group->n_voters && i < group->n_members; i++)
        if (group->members[i] == node->id) return true;
    return false;
}

bool topology_replicates(const struct cluster_group *group, const struct cluster_node *node)
{
    for (uint32_t i = 0; i < group->n_members; i++)
        if (group->members[i] == node->id) return i < group->n_voters || node->labels.is_reader;
    return false;
}

/* choose_serving_node() returns the node to report to clients for a group. It prefers the leader if
 * that is reachable, then this node if it is a voter, and then any connected voter. */
static uint64_t choose_serving_node(const struct topology *t, uint32_t group)
{
    const struct cluster_node *leader = topology_leader(t, group), *self = topology_self(t);

    if (node_is_reachable(leader)) return leader->id;
    if (self != NULL && votes_in(&t->groups[group], self)) return self->id;
    for (size_t i = 0; i < t->n_nodes; i++)
        if (t->nodes[i].linked && votes_in(&t->groups[group], &t->nodes[i])) return t->nodes[i].id;
    if (leader != NULL) return leader->id;
    return self != NULL ? self->id : 0;
}

void topology_choose(struct topology *t)
{
    for (uint32_t i = 0; i < t->n_groups; i++)
        t->serving[i] = t->view.formed ? choose_serving_node(t, i) : 0;
}

struct topology *topology_new(struct cluster *cluster)
{
    struct topology *t = mem_zalloc(MEM_OTHER, sizeof *t);

    if (t == NULL) return NULL;
    cluster_view(cluster, &t->view);
    t->n_nodes = cluster_nodes(cluster, t->nodes, CLUSTER_NODES_MAX);
    t->n_groups = cluster_data_groups(cluster, t->groups);
    cluster_group(cluster, t->view.membership_id, &t->membership_group);
    /* A node that has stepped down remains the last known leader until it learns of the next. */
    for (uint32_t i = 0; i <= t->n_groups && !t->view.quorum; i++) {
        struct cluster_group *group = i < t->n_groups ? &t->groups[i] : &t->membership_group;

        if (group->leader == cluster_self(cluster) && !group->leads) group->leader = 0;
    }
    topology_choose(t);
    return t;
}

void topology_free(struct topology *t) { mem_free(MEM_OTHER, t); }

const struct cluster_node *topology_node(const struct topology *t, uint64_t id)
{
    for (size_t i = 0; i < t->n_nodes; i++)
        if (t->nodes[i].id == id) return &t->nodes[i];
    return NULL;
}

const struct cluster_node *topology_of_id(const struct topology *t, struct loom_slice id_text)
{
    for (size_t i = 0; i < t->n_nodes; i++)
        if (slice_is(id_text, t->nodes[i].id_text)) return &t->nodes[i];
    return NULL;
}

const struct cluster_node *topology_named(const struct topology *t, const char *name)
{
    for (size_t i = 0; i < t->n_nodes; i++)
        if (strcmp(t->nodes[i].name, name) == 0) return &t->nodes[i];
    return NULL;
}

const struct cluster_node *topology_self(const struct topology *t)
{
    for (size_t i = 0; i < t->n_nodes; i++)
        if (t->nodes[i].self) return &t->nodes[i];
    return NULL;
}

const struct cluster_node *topology_leader(const struct topology *t, uint32_t group)
{
    uint64_t id = t->groups[group].leader;

    return id != 0 ? topology_node(t, id) : NULL;
}

uint32_t topology_leads(const struct topology *t, const struct cluster_node *node)
{
    uint32_t n = 0;

    for (uint32_t i = 0; i < t->n_groups; i++) n += t->groups[i].leader == node->id;
    return n;
}

uint32_t topology_serves(const struct topology *t, const struct cluster_node *node)
{
    uint32_t n = 0;

    for (uint32_t i = 0; i < t->n_groups; i++) n += t->serving[i] == node->id;
    return n;
}

const struct cluster_node *topology_own_master(const struct topology *t)
{
    const struct cluster_node *self = topology_self(t);

    return self != NULL ? topology_master(t, self) : NULL;
}

bool topology_follows(const struct topology *t, const struct cluster_node *node,
                      const struct cluster_node *leader)
{
    if (topology_serves(t, node) > 0) return false;
    for (uint32_t i = 0; i < t->n_groups; i++)
        if (t->serving[i] == leader->id && topology_replicates(&t->groups[i], node)) return true;
    return false;
}

const struct cluster_node *topology_master(const struct topology *t,
                                           const struct cluster_node *node)
{
    const struct cluster_node *best = NULL;
    uint32_t most = 0;

    if (topology_serves(t, node) > 0) return NULL;
    for (size_t k = 0; k < t->n_nodes; k++) {
        uint32_t n = 0;

        for (uint32_t i = 0; i < t->n_groups; i++)
            n += t->serving[i] == t->nodes[k].id && topology_replicates(&t->groups[i], node);
        if (n > most) {
            most = n;
            best = &t->nodes[k];
        }
    }
    return best;
}

uint64_t topology_offset(const struct topology *t)
{
    uint64_t sum = 0;

    for (uint32_t i = 0; i < t->n_groups; i++) sum += t->groups[i].commit;
    return sum;
}
