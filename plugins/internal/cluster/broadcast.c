/* This file provides the struct broadcast_ops through which other modules send messages to the
 * other nodes of the cluster. */
#include <string.h>

#include "core/base/hash.h"
#include "plugins/internal/cluster/cache/cache.h"
#include "plugins/internal/cluster/clustering.h"
#include "plugins/internal/cluster/forwarding/slow_command.h"

static size_t list_others(struct cluster *cluster, struct broadcast_node ret[CLUSTER_NODES_MAX])
{
    struct cluster_node all[CLUSTER_NODES_MAX];
    size_t n_all = cluster_nodes(cluster, all, CLUSTER_NODES_MAX), n = 0;

    for (const struct cluster_node *node = all; node < all + n_all; node++)
        if (!node->self) ret[n++] = (struct broadcast_node){node->id, node->linked, node->leaving};
    return n;
}

static bool view_group(struct cluster *cluster, uint32_t index, struct broadcast_group *ret)
{
    struct cluster_group group;

    if (!cluster_nth_group(cluster, index, &group)) return false;
    /* A node that has stepped down remains the last known leader until it learns of the next. */
    if (group.leader == cluster_self(cluster) && !group.leads) group.leader = 0;
    *ret = (struct broadcast_group){.term = group.term,
                                    .leader = group.leader,
                                    .n_voters = group.n_voters,
                                    .is_last = group.slot_last == HASH_SLOTS - 1};
    LOOM_STATIC_ASSERT(sizeof ret->voters <= sizeof group.members,
                       "the voters are copied from the start of group.members");
    memcpy(ret->voters, group.members, sizeof ret->voters);
    return true;
}

const struct broadcast_ops clustering_broadcast = {
    .listen = cluster_listen,
    .to_all = cluster_broadcast,
    .to_one = cluster_send,
    .relay = cluster_relay,
    .is_formed = cluster_is_formed,
    .refusal = cluster_broadcast_refusal,
    .fence_cleared = cluster_fence_cleared,
    .self = cluster_self,
    .others = list_others,
    .leads = cluster_leads,
    .slow_ms = slow_command_ms,
    .copy_users = cache_copy_users,
    .group = view_group,
    .leaders_version = cluster_leaders_version,
    .survey = surveys_ask,
};
