/* This file implements SENTINEL for clients that are configured for Redis Sentinel.
 *
 * Every node acts as a sentinel for one master, named by cluster.sentinel_name. The master is the
 * leader of the first group, or the node itself if it is standalone. Its replicas are the nodes
 * that ROLE reports as its replicas. A client that stays connected to a former master pays only an
 * extra network hop, because that node forwards its commands. During an election, the master is a
 * substitute (topology.h). A node that is cut off reports the master as down, so that clients ask
 * the next sentinel.
 *
 * SENTINEL works on every client port. On cluster.sentinel_port, the other sentinels are the
 * Sentinel ports of the other nodes, and elsewhere they are their client ports. */
#include <stdio.h>
#include <stdlib.h>

#include "core/server/conn.h"
#include "plugins/internal/cluster/clustering.h"
#include "plugins/internal/cluster/options.h"
#include "plugins/internal/common/reply_helpers.h"
#include "plugins/internal/pubsub/api.h"

/* The data from which one SENTINEL command is answered. */
struct sentinel_view {
    struct reply *reply;
    const char *name;
    bool is_on_sentinel_port, is_cut_off;
    const struct topology *t;
    struct topology *own; /* The topology that this view owns, or NULL on a standalone node. */
    const struct cluster_node *master; /* NULL if the cluster has not formed. */
    struct cluster_node itself;        /* Description of a standalone node. */
};

static const char *sentinel_name(const struct server *server)
{
    return cluster_config(server->config)->sentinel_name;
}

/* describe_self() describes a standalone node. Its address is the local address of the client's
 * connection, unless cluster.host is set. */
static void describe_self(const struct call *call, struct cluster_node *ret)
{
    const struct server *server = server_of(call);
    const char *host = cluster_config(server->config)->host;
    char local[64] = "localhost:0";

    if (!call->detached) conn_local(conn_of(call->session), local, sizeof local);
    char *colon = strrchr(local, ':');

    ret->self = true;
    ret->client_port = (uint16_t)strtoul(colon + 1, NULL, 10);
    if (call->detached || is_on_sentinel_port(call))
        ret->client_port = (uint16_t)config_client_port(server->config);
    colon[local[0] == '[' ? -1 : 0] = '\0';
    snprintf(ret->host, sizeof ret->host, "%s", *host != '\0' ? host : local + (local[0] == '['));
    memcpy(ret->id_text, server->run_id, sizeof ret->id_text);
}

/* sentinel_is_cut_off() returns true if this node reaches no leader, and at most half of the nodes
 * that could elect one. */
static bool sentinel_is_cut_off(const struct topology *t)
{
    uint32_t n_voters = 0, n_reachable = 0;

    for (const struct cluster_node *node = t->nodes; node < t->nodes + t->n_nodes; node++) {
        if (node->labels.is_reader) continue;
        n_voters++;
        n_reachable += node_is_reachable(node);
    }
    return !t->view.ready && 2 * n_reachable <= n_voters;
}

/* sentinel_view_open() returns false if memory is exhausted. The caller frees ret->own. */
static bool sentinel_view_open(const struct call *call, struct sentinel_view *ret)
{
    struct server *server = server_of(call);

    *ret = (struct sentinel_view){call->reply, sentinel_name(server), is_on_sentinel_port(call),
                                  .t = &topology_empty};
    if (server->cluster == NULL) {
        describe_self(call, &ret->itself);
        ret->master = &ret->itself;
        return true;
    }
    if ((ret->t = ret->own = topology_new(server->cluster)) == NULL) return false;
    ret->master = topology_node(ret->t, ret->t->serving[0]);
    ret->is_cut_off = sentinel_is_cut_off(ret->t);
    return true;
}

/* other_sentinel_port() returns the port at which the client finds another sentinel, or 0 if the
 * node is none. */
static uint16_t other_sentinel_port(const struct sentinel_view *v, const struct cluster_node *node)
{
    if (node->self) return 0;
    return v->is_on_sentinel_port ? node->sentinel_port : node->client_port;
}

static uint32_t view_count_other_sentinels(const struct sentinel_view *v)
{
    uint32_t n = 0;

    for (size_t i = 0; i < v->t->n_nodes; i++) n += other_sentinel_port(v, &v->t->nodes[i]) != 0;
    return n;
}

static uint32_t view_count_replicas(const struct sentinel_view *v)
{
    uint32_t n = 0;

    for (size_t i = 0; i < v->t->n_nodes; i++)
        n += topology_follows(v->t, &v->t->nodes[i], v->master);
    return n;
}

/* reply_with_view() builds the view and calls `form` to write the reply. If argument 2 is present,
 * it must be the name of the master. */
static void reply_with_view(struct call *call, void (*form)(const struct sentinel_view *v))
{
    struct sentinel_view v;

    STORE_RELAXED(clustering_of(server_of(call))->has_sentinel_clients, true);
    if (!sentinel_view_open(call, &v)) {
        call_failed(call, LOOM_E_NOMEM);
        return;
    }
    if (v.master != NULL && (call->argc < 3 || slice_equal_text(call->argv[2], v.name))) form(&v);
    else if (call->argc < 3) reply_array(call->reply, 0);
    else if (slice_is(call->argv[1], "get-master-addr-by-name") ||
             slice_is(call->argv[1], "get-primary-addr-by-name"))
        reply_null_array(call->reply);
    else call_error(call, "No such master with that name");
    topology_free(v.own);
}

/* ---- Sentinel reply formats: every value is a string ----------------------------------------- */

static void reply_number(struct reply *reply, const char *name, uint64_t value)
{
    reply_text(reply, name);
    reply_bulk_int(reply, (int64_t)value);
}

/* reply_instance() starts a map with the five fields common to all instances. The caller adds
 * `n_more` fields. */
static void reply_instance(const struct sentinel_view *v, const struct cluster_node *node,
                           uint16_t port, const char *name, const char *role, uint32_t n_more)
{
    struct reply *reply = v->reply;
    bool is_up = node_is_reachable(node) && !(node == v->master && v->is_cut_off);
    char flags[40];

    snprintf(flags, sizeof flags, is_up ? "%s" : "s_down,%s,disconnected", role);
    reply_map(reply, 5 + n_more);
    reply_pair_text(reply, "name", name);
    reply_pair_text(reply, "ip", node->host);
    reply_number(reply, "port", port);
    reply_pair_text(reply, "runid", node->id_text);
    reply_pair_text(reply, "flags", flags);
}

static uint64_t view_quorum(const struct sentinel_view *v)
{
    return v->own != NULL ? v->t->groups[0].n_voters / 2 + 1 : 1;
}

static void form_master(const struct sentinel_view *v)
{
    reply_instance(v, v->master, v->master->client_port, v->name, "master", 5);
    reply_pair_text(v->reply, "role-reported", "master");
    reply_number(v->reply, "config-epoch", v->t->groups[0].term);
    reply_number(v->reply, "num-slaves", view_count_replicas(v));
    reply_number(v->reply, "num-other-sentinels", view_count_other_sentinels(v));
    reply_number(v->reply, "quorum", view_quorum(v));
}

static void form_masters(const struct sentinel_view *v)
{
    reply_array(v->reply, 1);
    form_master(v);
}

static void form_address(const struct sentinel_view *v)
{
    if (v->is_cut_off) {
        reply_null_array(v->reply);
        return;
    }
    reply_array(v->reply, 2);
    reply_text(v->reply, v->master->host);
    reply_bulk_int(v->reply, v->master->client_port);
}

static void form_replicas(const struct sentinel_view *v)
{
    size_t header = reply_later(v->reply), n = 0;
    char name[CLUSTER_HOST_BYTES + 8];

    for (const struct cluster_node *node = v->t->nodes; node < v->t->nodes + v->t->n_nodes;
         node++) {
        if (!topology_follows(v->t, node, v->master)) continue;
        snprintf(name, sizeof name, "%s:%u", node->host, node->client_port);
        reply_instance(v, node, node->client_port, name, "slave", 5);
        reply_pair_text(v->reply, "role-reported", "slave");
        reply_pair_text(v->reply, "master-link-status", node_is_reachable(node) ? "ok" : "err");
        reply_pair_text(v->reply, "master-host", v->master->host);
        reply_number(v->reply, "master-port", v->master->client_port);
        reply_number(v->reply, "slave-priority", 100);
        n++;
    }
    reply_array_at(v->reply, header, n);
}

static void form_sentinels(const struct sentinel_view *v)
{
    reply_array(v->reply, view_count_other_sentinels(v));
    for (size_t i = 0; i < v->t->n_nodes; i++) {
        const struct cluster_node *node = &v->t->nodes[i];
        uint16_t port = other_sentinel_port(v, node);

        if (port != 0) reply_instance(v, node, port, node->id_text, "sentinel", 0);
    }
}

static void form_quorum(const struct sentinel_view *v)
{
    if (v->own == NULL || v->t->view.quorum)
        reply_simple(v->reply, "OK Quorum and failover authorization can be reached");
    else reply_error(v->reply, "NOQUORUM %s", v->t->view.why);
}

static void run_master(struct call *call) { reply_with_view(call, form_master); }
static void run_master_address(struct call *call) { reply_with_view(call, form_address); }
static void run_sentinel_replicas(struct call *call) { reply_with_view(call, form_replicas); }
static void run_sentinels(struct call *call) { reply_with_view(call, form_sentinels); }
static void run_ckquorum(struct call *call) { reply_with_view(call, form_quorum); }

static void run_masters(struct call *call)
{
    call->session->detects_mode = true;
    reply_with_view(call, form_masters);
}

/* ---- ROLE and INFO on the Sentinel port ------------------------------------------------------ */

void sentinel_reply_role(struct call *call)
{
    reply_array(call->reply, 2);
    reply_text(call->reply, "sentinel");
    reply_array(call->reply, 1);
    reply_text(call->reply, sentinel_name(server_of(call)));
}

void sentinel_statistics(struct statistics_reader *f)
{
    struct sentinel_view v;

    if (f->info == NULL || !sentinel_view_open(f->call, &v)) return;
    STATISTIC(f, "sentinel_masters", v.master != NULL);
    statistics_zeros(f, "sentinel_tilt sentinel_running_scripts sentinel_scripts_queue_length");
    if (v.master != NULL)
        statistics_line(f, "master0:name=%s,status=%s,address=%s:%u,slaves=%u,sentinels=%u", v.name,
                        v.own == NULL || v.t->view.quorum ? "ok" : "odown", v.master->host,
                        v.master->client_port, view_count_replicas(&v),
                        view_count_other_sentinels(&v) + 1);
    topology_free(v.own);
}

/* ---- +switch-master -------------------------------------------------------------------------- */

void sentinel_tick(struct server *server)
{
    struct clustering *own = clustering_of(server);
    char address[sizeof own->master_address], text[3 * sizeof address];

    if (server->cluster == NULL || !LOAD_RELAXED(server->serving) ||
        cluster_leader(server->cluster, 0) == own->master_id)
        return;
    struct topology *t = topology_new(server->cluster);
    const struct cluster_node *leader = t != NULL ? topology_leader(t, 0) : NULL;

    if (node_is_reachable(leader) && leader->id != own->master_id) {
        const struct pubsub_api *pubsub = service_find(SERVICE_PUBSUB);
        bool is_wanted = LOAD_RELAXED(own->has_sentinel_clients) ||
                         cluster_config(server->config)->sentinel_port != 0;

        snprintf(address, sizeof address, "%s %u", leader->host, leader->client_port);
        snprintf(text, sizeof text, "%s %s %s", sentinel_name(server), own->master_address,
                 address);
        if (own->master_id != 0 && is_wanted && pubsub != NULL)
            pubsub->publish(server, "+switch-master", text);
        own->master_id = leader->id;
        memcpy(own->master_address, address, sizeof address);
    }
    topology_free(t);
}

#define SUBCOMMAND(name, run, arity, syntax, summary)                                              \
    CMD_DEF("sentinel|" name, run, arity, COMMAND_LOADING, "sentinel", "2.8.4", syntax, summary)

static const struct command sentinel_subcommands[] = {
    SUBCOMMAND("ckquorum", run_ckquorum, 3, "master-name",
               "Returns OK if every group has a leader."),
    SUBCOMMAND("get-master-addr-by-name", run_master_address, 3, "master-name",
               "Returns the host and port of the first group's leader."),
    SUBCOMMAND("get-primary-addr-by-name", run_master_address, 3, "master-name",
               "An alias of SENTINEL GET-MASTER-ADDR-BY-NAME."),
    SUBCOMMAND("help", cmd_help, 2, "", "Lists the subcommands."),
    SUBCOMMAND("master", run_master, 3, "master-name",
               "Describes the master, which is the first group's leader."),
    SUBCOMMAND("masters", run_masters, 2, "", "Lists the masters, of which there is only one."),
    SUBCOMMAND("primaries", run_masters, 2, "", "An alias of SENTINEL MASTERS."),
    SUBCOMMAND("primary", run_master, 3, "master-name", "An alias of SENTINEL MASTER."),
    SUBCOMMAND("replicas", run_sentinel_replicas, 3, "master-name",
               "Describes the replicas of the master."),
    SUBCOMMAND("sentinels", run_sentinels, 3, "master-name",
               "Describes all other nodes, which act as sentinels."),
    SUBCOMMAND("slaves", run_sentinel_replicas, 3, "master-name", "An alias of SENTINEL REPLICAS."),
    CMD_END,
};

const struct command command_defs_sentinel[] = {
    CMD_CONTAINER(
        "sentinel", sentinel_subcommands, "sentinel", "2.8.4",
        "A container for Redis Sentinel commands. The master is named by cluster.sentinel_name."),
    CMD_END,
};

#undef SUBCOMMAND
