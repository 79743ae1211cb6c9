/* This file implements LOOM.CLUSTER REPLICAS and LOOM.CLUSTER GROUPS. */
#include "plugins/internal/cluster/clustering.h"
#include "plugins/internal/cluster/placement/ring.h"

void cmd_cluster_replicas(struct call *call)
{
    struct error error = {0};
    int64_t n;

    if (!require_replication(call)) return;
    if (!bytes_to_i64(call->argv[2], &n) || n < 1 || n > RING_REPLICAS_MAX) {
        call_error(call, "invalid number of replicas: expected a number from 1 to %d",
                   RING_REPLICAS_MAX);
        return;
    }
    reply_outcome(call, cluster_set_replicas(server_of(call)->cluster, (uint32_t)n, &error),
                  &error);
}

void cmd_cluster_groups(struct call *call)
{
    struct cluster *c = server_of(call)->cluster;
    struct error error = {0};
    uint64_t n;

    if (!require_replication(call)) return;
    if (call->argc > 3 + (uint32_t)slice_is(call->argv[call->argc - 1], "check"))
        call_syntax_error(call);
    else if (!bytes_to_u64(call->argv[2], &n) || n == 0 || n > REPLICA_GROUPS_MAX)
        call_error(call, "invalid number of groups: expected 1 to %u", REPLICA_GROUPS_MAX);
    else reply_outcome(call, cluster_set_groups(c, (uint32_t)n, call->argc > 3, &error), &error);
}
