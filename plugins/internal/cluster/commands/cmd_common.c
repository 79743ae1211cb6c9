/* This file has the checks and replies that CLUSTER, LOOM.CLUSTER and SENTINEL share. */
#include <string.h>

#include "plugins/internal/cluster/clustering.h"

bool require_cluster(struct call *call)
{
    if (server_of(call)->cluster != NULL) return true;
    if (strncmp(call->command->name, "loom.", 5) == 0)
        call_error(call, "cluster mode is disabled on this node (cluster.enabled = no)");
    else call_error(call, "This instance has cluster support disabled");
    return false;
}

bool require_replication(struct call *call)
{
    if (!require_cluster(call)) return false;
    return is_replicated(server_of(call)) ||
           call_error(call, "not available in cache mode: groups have no replicas, and move by "
                            "themselves. To add or remove a node, start or stop it");
}

struct topology *topology_for_call(struct call *call)
{
    struct topology *t;

    if (!require_cluster(call)) return NULL;
    t = topology_new(server_of(call)->cluster);
    if (t == NULL) call_failed(call, LOOM_E_NOMEM);
    return t;
}

void reply_topology(struct call *call, void (*form)(const struct topology *t, struct reply *reply))
{
    struct topology *t = topology_for_call(call);

    if (t != NULL) form(t, call->reply);
    topology_free(t);
}

void reply_outcome(struct call *call, int rc, const struct error *error)
{
    if (rc == 0) reply_ok(call->reply);
    else call_error(call, "%s", error->text);
}
