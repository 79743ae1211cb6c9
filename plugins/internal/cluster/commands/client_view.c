/* This file decides which mode and role a connection sees (client_view_api.h).
 *
 * The answers describe what the connection can do. A node that forwards the connection's writes is
 * a master, and a cluster in which all keys can be used together is one standalone server. */
#include <stdlib.h>
#include <string.h>

#include "core/server/conn.h"
#include "plugins/internal/cluster/clustering.h"
#include "plugins/internal/cluster/options.h"

#define DISCONNECTS_PER_TICK 256u

bool is_on_sentinel_port(const struct call *call)
{
    uint32_t port = cluster_config(server_of(call)->config)->sentinel_port;
    char local[64];

    if (port == 0 || call->detached) return false;
    conn_local(conn_of(call->session), local, sizeof local);
    return strtoul(strrchr(local, ':') + 1, NULL, 10) == port;
}

/* detects_mode() returns true for a client that has no setting for the kind of server. Such a
 * client tries both SENTINEL MASTERS and CLUSTER NODES. StackExchange.Redis is also recognized by
 * its name, because an ACL may deny SENTINEL. */
static bool detects_mode(const struct call *call)
{
    static const char prefix[] = "SE.Redis";
    const struct session *session = call->session;

    if (call->detached) return false;
    return session->detects_mode ||
           (session->lib_name != NULL && strncmp(session->lib_name, prefix, strlen(prefix)) == 0);
}

/* is_redirected() returns true if the connection gets MOVED instead of being forwarded. */
static bool is_redirected(const struct call *call)
{
    bool is_for_all = cluster_config(server_of(call)->config)->routing == CONFIG_ROUTING_REDIRECT;

    if (call->detached) return is_for_all;
    return call->session->cluster_client || (is_for_all && !call->session->needs_forwarding);
}

static uint32_t configured_view(const struct call *call)
{
    return LOAD_RELAXED(clustering_of(server_of(call))->client_view);
}

static enum client_mode reported_mode(const struct call *call)
{
    struct server *server = server_of(call);
    struct cluster_view view;

    if (is_on_sentinel_port(call)) return CLIENT_MODE_SENTINEL;
    if (server->cluster == NULL) return CLIENT_MODE_STANDALONE;
    if (is_redirected(call)) return CLIENT_MODE_CLUSTER;
    if (configured_view(call) == CONFIG_VIEW_STANDALONE) return CLIENT_MODE_STANDALONE;
    /* A client that was refused the slot map stays a standalone client, also after a split. */
    if (detects_mode(call) && call->session->needs_forwarding) return CLIENT_MODE_STANDALONE;
    cluster_view(server->cluster, &view);
    return view.n_groups > 1 ? CLIENT_MODE_CLUSTER : CLIENT_MODE_STANDALONE;
}

static bool shows_raft_role(const struct call *call)
{
    if (configured_view(call) == CONFIG_VIEW_RAFT || is_redirected(call)) return true;
    /* After READONLY, a follower redirects writes. */
    if (!call->detached && call->session->readonly) return true;
    /* This client is about to become a cluster client, and reads the role before the slot map. */
    return detects_mode(call) && reported_mode(call) == CLIENT_MODE_CLUSTER;
}

/* leaders_hash() returns a number that changes with the leader of any group, and is never 0. */
static uint64_t leaders_hash(const struct topology *t)
{
    uint64_t hash = 0;

    for (uint32_t i = 0; i < t->n_groups; i++) hash = hash * 31 + t->groups[i].leader;
    return hash != 0 ? hash : 1;
}

bool client_view_report_replica(const struct call *call, const struct topology *t)
{
    bool is_replica = topology_own_master(t) != NULL && shows_raft_role(call);

    if (!detects_mode(call)) return is_replica;
    STORE_RELAXED(call->session->sees_replica, is_replica);
    if (is_replica)
        __atomic_compare_exchange_n(&clustering_of(server_of(call))->seen_leaders, &(uint64_t){0},
                                    leaders_hash(t), false, __ATOMIC_RELEASE, __ATOMIC_RELAXED);
    return is_replica;
}

bool client_view_allows_map(struct call *call)
{
    if (is_on_sentinel_port(call))
        return call_error(call, "no slot map on the Sentinel port: connect to server.port");
    if (!detects_mode(call) || reported_mode(call) == CLIENT_MODE_CLUSTER) return true;
    call->session->needs_forwarding = true;
    __atomic_fetch_add(&clustering_of(server_of(call))->n_maps_refused, 1, __ATOMIC_RELAXED);
    return call_error(call,
                      "This instance has cluster support disabled for a client that detects "
                      "the kind of server with SENTINEL MASTERS, as StackExchange.Redis does");
}

static bool is_reported_as_replica(const struct call *call)
{
    struct cluster *cluster = server_of(call)->cluster;

    if (cluster == NULL || !shows_raft_role(call)) return false;
    struct topology *t = topology_new(cluster);
    bool is_replica = t != NULL && client_view_report_replica(call, t);

    topology_free(t);
    return is_replica;
}

struct outdated_clients {
    uint32_t n;
    uint64_t ids[DISCONNECTS_PER_TICK];
};

static void collect_outdated(void *arg, struct conn *conn)
{
    struct outdated_clients *found = arg;

    if (found->n < DISCONNECTS_PER_TICK && LOAD_RELAXED(conn->session.sees_replica))
        found->ids[found->n++] = conn->session.id;
}

/* StackExchange.Redis reads the role and the slot map when it connects, and then rarely. Its writes
 * fail meanwhile. Redis Sentinel also disconnects the clients of all replicas in a failover. */
void client_view_tick(struct server *server)
{
    uint64_t *seen_leaders = &clustering_of(server)->seen_leaders;
    uint64_t seen = LOAD_RELAXED(*seen_leaders);
    struct topology *t = seen != 0 ? topology_new(server->cluster) : NULL;

    if (t == NULL) return;
    /* During an election, a client that reconnects would see only a substitute for the leader. */
    bool is_settled = t->view.quorum || topology_leads(t, topology_self(t)) > 0;
    bool has_changed = leaders_hash(t) != seen;

    topology_free(t);
    if (!is_settled || !has_changed) return;
    struct outdated_clients found = {0};

    __atomic_exchange_n(seen_leaders, 0, __ATOMIC_ACQUIRE);
    conn_each(server, collect_outdated, &found);
    for (uint32_t i = 0; i < found.n; i++) conn_kill(server, found.ids[i]);
    if (found.n == DISCONNECTS_PER_TICK) STORE_RELAXED(*seen_leaders, seen);
}

/* A client behind a load balancer can send an ID to any node, where it must not name another
 * client. The IDs stay below 2^53, so that JavaScript represents them exactly. */
void client_view_start(struct server *server)
{
    uint64_t random;

    random_entropy(&random, sizeof random);
    STORE_RELAXED(server->next_client_id, random >> 12);
}

int client_view_apply(struct server *server, struct error *error)
{
    (void)error;
    STORE_RELAXED(clustering_of(server)->client_view, cluster_config(server->config)->client_view);
    return 0;
}

const struct client_view_service client_view_service = {reported_mode, is_reported_as_replica,
                                                        is_redirected};
