/* This file lets a node with unusable data join its cluster again as a new node
 * (cluster.auto_rejoin). The node requests that its files are set aside, and restarts. */
#include "core/base/log.h"
#include "plugins/internal/cluster/membership/membership.h"
#include "plugins/internal/wal/recovery/set_aside.h"

void cluster_forbid_restart(struct cluster *c)
{
    STORE_RELAXED(c->membership->must_not_restart, true);
}

void rejoin_as_new(struct cluster *c, const char *reason)
{
    struct error error;

    if (!c->settings.auto_rejoin || LOAD_RELAXED(c->membership->must_not_restart) ||
        cluster_is_scaled_away(c))
        return;
    cluster_forbid_restart(c);
    if (set_aside_request(c->wal_node, &error) != 0) {
        LOG_ERROR("cluster", "cannot rejoin the cluster: %s", error.text);
        return;
    }
    LOG_WARN("cluster", "restarting to join as a new node: %s", reason);
    if (c->settings.restart != NULL) c->settings.restart();
    error_set(&error, LOOM_E_CONFIG,
              "restart required: %s. Start the node again, and it joins as a new node", reason);
    wal_node_broken(c->wal_node, &error);
}
