/* This file implements LOOM.CLUSTER, the server side of loomctl cluster. The replies are maps,
 * arrays of maps, or lines of text for the operator. */
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "plugins/internal/cluster/cache/cache.h"
#include "plugins/internal/cluster/check/check.h"
#include "plugins/internal/cluster/clustering.h"
#include "plugins/internal/cluster/membership/membership.h"
#include "plugins/internal/cluster/placement/ring.h"
#include "plugins/internal/cluster/settings/settings.h"
#include "plugins/internal/cluster/snapshot/install.h"
#include "plugins/internal/common/reply_helpers.h"

#define INSTALLS_SHOWN 8

/* ---- STATUS, MEMBERS ----------------------------------------------------------------------- */

/* accept_check() returns true if the call has n_words words, and at most the word CHECK after them.
 * With that word, a subcommand only validates the request. Otherwise it replies with an error. */
static bool accept_check(struct call *call, uint32_t n_words)
{
    if (call->argc <= n_words + (uint32_t)slice_is(call->argv[call->argc - 1], "check"))
        return true;
    call_syntax_error(call);
    return false;
}

static void cmd_cluster_replicas(struct call *call)
{
    const struct config_pair pair = {slice_of_text("cluster.replicas"), call->argv[2], false};
    struct error error = {0};
    int64_t n;

    if (!require_replication(call) || !accept_check(call, 3)) return;
    if (!bytes_to_i64(call->argv[2], &n) || n < 1 || n > RING_REPLICAS_MAX) {
        call_error(call, "invalid number of replicas: expected a number from 1 to %d",
                   RING_REPLICAS_MAX);
        return;
    }
    if (call->argc == 3) settings_service.change(call, &pair, 1, 0);
    else
        reply_outcome(call, cluster_check_replicas(server_of(call)->cluster, (uint32_t)n, &error),
                      &error);
}

/* reply_proposed() replies to a subcommand that has proposed a change, or only checked it. */
static void reply_proposed(struct call *call, int rc, const struct error *error,
                           bool (*is_committed)(struct cluster *, const char *word))
{
    if (rc == 0 && call->argc == 3) settings_await_proposal(call, is_committed);
    else reply_outcome(call, rc, error);
}

static bool are_groups_wished(struct cluster *c, const char *count)
{
    struct cluster_view view;

    cluster_view(c, &view);
    return view.groups_wished >= strtoul(count, NULL, 10);
}

static void cmd_cluster_groups(struct call *call)
{
    struct cluster *c = server_of(call)->cluster;
    struct error error = {0};
    uint64_t n;

    if (!require_replication(call) || !accept_check(call, 3)) return;
    if (!bytes_to_u64(call->argv[2], &n) || n == 0 || n > WAL_NODE_GROUPS_MAX)
        call_error(call, "invalid number of groups: expected 1 to %u", WAL_NODE_GROUPS_MAX);
    else
        reply_proposed(call, cluster_set_groups(c, (uint32_t)n, call->argc > 3, &error), &error,
                       are_groups_wished);
}

static const char *state_of(const struct cluster_node *node)
{
    if (node->leaving) return "leaving";
    if (node->joining) return "joining";
    if (node->disk_fault == DISK_FAULT_FULL) return "disk full";
    if (node->disk_fault == DISK_FAULT_STALLED) return "disk stalled";
    if (node->disk_fault == DISK_FAULT_LOST) return "WAL lost";
    if (node->self) return "this node";
    if (!node->linked) return "unreachable";
    return node->phi >= SUSPECT_PHI ? "suspected" : "up";
}

static void reply_member(const struct topology *t, const struct cluster_node *node,
                         struct reply *reply)
{
    char phi[32];

    snprintf(phi, sizeof phi, "%.2f", node->phi);
    reply_map(reply, 14);
    reply_pair_text(reply, "name", node->name);
    reply_pair_text(reply, "id", node->id_text);
    reply_pair_text(reply, "host", node->host);
    reply_pair_int(reply, "port", node->client_port);
    reply_pair_int(reply, "peer_port", node->peer_port);
    reply_pair_text(reply, "state", state_of(node));
    reply_pair_text(reply, "role", node->labels.is_reader ? "reader" : "voter");
    reply_pair_text(reply, "zone", node->labels.zone);
    reply_pair_text(reply, "machine", node->labels.machine);
    reply_pair_int(reply, "leads", topology_leads(t, node));
    reply_pair_int(reply, "groups", node->n_member);
    reply_pair_int(reply, "lag", node->lag);
    reply_pair_text(reply, "phi", phi);
    reply_pair_text(reply, "breaker", node->is_breaker_open ? "open" : "closed");
}

static void reply_members(const struct topology *t, struct reply *reply)
{
    reply_array(reply, t->n_nodes);
    for (size_t i = 0; i < t->n_nodes; i++) reply_member(t, &t->nodes[i], reply);
}

static void run_members(struct call *call) { reply_topology(call, reply_members); }

static const char *name_of(const struct topology *t, uint64_t id)
{
    const struct cluster_node *node = id != 0 ? topology_node(t, id) : NULL;

    return node != NULL ? node->name : "";
}

static void reply_group(const struct topology *t, const struct cluster_group *group,
                        struct reply *reply)
{
    uint32_t n = group->n_members;
    const char *node_name = name_of(t, group->plan_node);
    char plan[CLUSTER_NAME_BYTES + 100];

    snprintf(plan, sizeof plan, "%s%s%s", group->plan, *node_name != '\0' ? ": " : "", node_name);
    reply_map(reply, 10);
    reply_pair_int(reply, "group", group->group);
    reply_pair_text(reply, "leader", name_of(t, group->leader));
    reply_pair_int(reply, "term", group->term);
    reply_pair_int(reply, "commit", group->commit);
    reply_pair_int(reply, "applied", group->applied);
    reply_pair_int(reply, "first_slot", group->slot_first);
    reply_pair_int(reply, "last_slot", group->slot_last);
    reply_pair_text(reply, "plan", plan);
    reply_text(reply, "voters");
    reply_array(reply, group->n_voters < n ? group->n_voters : n);
    for (uint32_t i = 0; i < n && i < group->n_voters; i++)
        reply_text(reply, name_of(t, group->members[i]));
    reply_text(reply, "learners");
    reply_array(reply, n > group->n_voters ? n - group->n_voters : 0);
    for (uint32_t i = group->n_voters; i < n; i++) reply_text(reply, name_of(t, group->members[i]));
}

/* write_installs() describes the snapshot transfers from and to this node. */
static void write_installs(struct cluster *cluster, const struct topology *t, struct text *out)
{
    struct cluster_install all[INSTALLS_SHOWN];
    size_t n = cluster_installs(cluster, all, INSTALLS_SHOWN);

    for (size_t i = 0; i < n; i++) {
        uint64_t percent = all[i].all_bytes ? all[i].done_bytes * 100 / all[i].all_bytes : 0;

        text_add(out, "snapshot transfer of group %u %s %s: %s, %" PRIu64 " %% of %.1f MiB\n",
                 all[i].group, all[i].sending ? "to" : "from", name_of(t, all[i].peer),
                 all[i].phase, percent, (double)all[i].all_bytes / (1 << 20));
    }
}

/* write_progress() writes one line for each kind of reconfiguration that is in progress. */
static void write_progress(struct cluster *cluster, const struct topology *t, struct text *out)
{
    struct cluster_progress now;

    cluster_progress(cluster, &now);
    if (now.n_joining > 0)
        text_add(out, "%u %s\n", now.n_joining,
                 now.n_joining > 1 ? "nodes are joining" : "node is joining");
    if (now.n_leaving > 0)
        text_add(out, "%u %s\n", now.n_leaving,
                 now.n_leaving > 1 ? "nodes are leaving" : "node is leaving");
    if (t->view.groups_wished > t->view.n_groups)
        text_add(out, "splitting: %u of %u groups exist\n", t->view.n_groups,
                 t->view.groups_wished);
    if (now.n_moving > 0) text_add(out, "groups changing their members: %u\n", now.n_moving);
    if (now.n_off_preferred_leader > 0)
        text_add(out, "groups not led by their preferred leader: %u\n", now.n_off_preferred_leader);
    if (now.n_unknown > 0)
        text_add(out, "groups without a recent status report: %u\n", now.n_unknown);
    write_installs(cluster, t, out);
}

static void run_status(struct call *call)
{
    struct topology *t = topology_for_call(call);
    struct reply *reply = call->reply;
    struct text progress = {0};

    if (t == NULL) return;
    const struct cluster_view *v = &t->view;

    write_progress(server_of(call)->cluster, t, &progress);
    reply_map(reply, 18);
    reply_pair_text(reply, "cluster", v->id_text);
    reply_pair_text(reply, "mode", v->is_cache ? "cache" : "replicated");
    reply_pair_int(reply, "formed", v->formed);
    reply_pair_int(reply, "quorum", v->quorum);
    reply_pair_text(reply, "why", v->why);
    reply_pair_int(reply, "epoch", v->epoch);
    reply_pair_int(reply, "replicas", v->replicas);
    reply_pair_int(reply, "elections", v->elections);
    reply_pair_int(reply, "forwards", v->forwards);
    reply_pair_int(reply, "transfers", v->transfers);
    reply_pair_int(reply, "reads_index", v->reads_index);
    reply_pair_int(reply, "reads_lease", v->reads_lease);
    reply_pair_int(reply, "uncertain", v->uncertain);
    reply_pair_int(reply, "groups_wished", v->groups_wished);
    reply_text(reply, "progress");
    reply_bulk(reply, progress.at, progress.failed ? 0 : progress.used);
    text_free(&progress);
    reply_text(reply, "nodes");
    reply_members(t, reply);
    reply_text(reply, "groups");
    reply_array(reply, t->n_groups);
    for (uint32_t i = 0; i < t->n_groups; i++) reply_group(t, &t->groups[i], reply);
    /* This is the membership group. It is an array of one, so that it has the same shape as
     * "groups". */
    reply_text(reply, "registry");
    reply_array(reply, 1);
    reply_group(t, &t->membership_group, reply);
    topology_free(t);
}

/* ---- operator actions ------------------------------------------------------------------------ */

static const char *text_of(struct loom_slice from, char at[CLUSTER_NAME_BYTES])
{
    snprintf(at, CLUSTER_NAME_BYTES, "%.*s", CMD_SHOWN(from, CLUSTER_NAME_BYTES));
    return at;
}

static void run_remove(struct call *call)
{
    char name[CLUSTER_NAME_BYTES];
    struct error error = {0};

    if (!require_replication(call) || !accept_check(call, 3)) return;
    struct cluster *c = server_of(call)->cluster;

    text_of(call->argv[2], name);
    int rc = call->argc > 3 ? cluster_check_leave(c, name, &error) : cluster_leave(c, name, &error);

    reply_proposed(call, rc, &error, cluster_is_leaving);
}

/* may_lead() returns true if the named node is a voter of the group, or if the voters are unknown.
 * Otherwise it replies with an error that lists the voters. */
static bool may_lead(struct call *call, uint32_t group, const char *name)
{
    struct topology *t = topology_for_call(call);
    struct text members = {0};
    uint32_t at = 0;

    if (t == NULL) return false;
    while (at < t->n_groups && t->groups[at].group != group) at++;
    bool may = at == t->n_groups || t->groups[at].n_voters == 0;

    for (uint32_t i = 0; !may && i < t->groups[at].n_voters; i++) {
        const char *member = name_of(t, t->groups[at].members[i]);

        may = strcmp(member, name) == 0;
        text_add(&members, "%s'%s'", i > 0 ? ", " : "", member);
    }
    if (!may && topology_named(t, name) == NULL)
        call_error(call, "unknown node: no cluster member is named '%s'", name);
    else if (!may)
        call_error(call,
                   "cannot transfer leadership: '%s' is not a voter of group %u. The voters are %s",
                   name, group, members.failed ? "" : members.at);
    text_free(&members);
    topology_free(t);
    return may;
}

static bool parse_group(struct call *call, int64_t *ret)
{
    if (bytes_to_i64(call->argv[2], ret) && *ret >= 0 && *ret < WAL_NODE_IDS_MAX) return true;
    call_error(call, "invalid group: expected a number from 0 to %u", WAL_NODE_IDS_MAX - 1);
    return false;
}

static void run_transfer(struct call *call)
{
    char name[CLUSTER_NAME_BYTES];
    struct error error = {0};
    int64_t group;

    if (!require_replication(call) || !parse_group(call, &group)) return;
    text_of(call->argv[3], name);
    if (!may_lead(call, (uint32_t)group, name)) return;
    reply_outcome(call, cluster_transfer(server_of(call)->cluster, (uint32_t)group, name, &error),
                  &error);
}

static void run_rebalance(struct call *call)
{
    struct error error = {0};

    if (!require_replication(call)) return;
    reply_outcome(call, cluster_rebalance(server_of(call)->cluster, &error), &error);
}

static void run_drain(struct call *call)
{
    char name[CLUSTER_NAME_BYTES];
    struct error error = {0};
    bool on = slice_is(call->argv[3], "on");

    if (!require_replication(call)) return;
    if (!on && !slice_is(call->argv[3], "off")) {
        call_syntax_error(call);
        return;
    }
    text_of(call->argv[2], name);
    reply_outcome(call, cluster_drain(server_of(call)->cluster, name, on, &error), &error);
}

static void run_scrub(struct call *call)
{
    if (!require_replication(call)) return;
    check_request_scrub(server_of(call)->cluster);
    reply_ok(call->reply);
}

static void run_reinstall(struct call *call)
{
    char name[CLUSTER_NAME_BYTES];
    struct error error = {0};
    int64_t group;
    int rc;

    if (!require_replication(call) || !accept_check(call, 4) || !parse_group(call, &group)) return;
    struct topology *t = topology_for_call(call);

    if (t == NULL) return;
    const struct cluster_node *source = topology_named(t, text_of(call->argv[3], name));

    if (source == NULL)
        rc = error_set(&error, LOOM_E_INVALID, "unknown node: no cluster member is named '%s'",
                       name);
    else
        rc = check_request_reinstall(server_of(call)->cluster, (uint32_t)group, source->id,
                                     call->argc > 4, &error);
    reply_outcome(call, rc, &error);
    topology_free(t);
}

static void reply_lost_groups(struct call *call, const struct lost_groups *lost)
{
    reply_array(call->reply, lost->n);
    for (uint32_t i = 0; i < lost->n; i++) reply_int(call->reply, lost->ids[i]);
}

static void check_recover(struct call *call, bool partial)
{
    struct cluster *c = server_of(call)->cluster;
    struct lost_groups lost = {0};
    struct error error = {0};
    int rc = is_replicated(server_of(call)) ? cluster_check_recover(c, partial, &lost, &error)
                                            : cache_force_formation(c, true, &error);

    if (rc == 0) reply_lost_groups(call, &lost);
    else reply_outcome(call, rc, &error);
}

static void run_recover(struct call *call)
{
    struct error error = {0};

    if (!require_cluster(call)) return;
    bool partial = call->argc == 4 && slice_is(call->argv[3], "partial");

    if (call->argc > 4 || (call->argc == 4 && !partial)) {
        call_syntax_error(call);
        return;
    }
    if (slice_is(call->argv[2], "check")) {
        check_recover(call, partial);
        return;
    }
    if (!slice_is(call->argv[2], "unsafe")) {
        call_error(call, "confirmation required: RECOVER permanently discards writes that only the "
                         "lost nodes have. Add UNSAFE to proceed");
        return;
    }
    struct cluster *c = server_of(call)->cluster;

    reply_outcome(call,
                  is_replicated(server_of(call)) ? cluster_recover_unsafe(c, partial, &error)
                                                 : cache_force_formation(c, false, &error),
                  &error);
}

static void run_restart_lost(struct call *call)
{
    struct error error = {0};
    struct lost_groups lost;
    bool only_check = slice_is(call->argv[2], "check");

    if (!require_replication(call)) return;
    if (!only_check && !slice_is(call->argv[2], "unsafe")) {
        call_error(call, "confirmation required: RESTART-LOST permanently gives up the keys of "
                         "lost groups. Add UNSAFE to proceed");
        return;
    }
    struct cluster *c = server_of(call)->cluster;
    int rc = only_check ? cluster_check_restart_lost(c, &lost, &error)
                        : cluster_restart_lost(c, &lost, &error);

    if (rc != 0) {
        reply_error(call->reply, "%s %s", rc == LOOM_E_BUSY ? "TRYAGAIN" : "ERR", error.text);
    } else if (*lost.node != '\0') {
        reply_text(call->reply, lost.node);
    } else {
        reply_lost_groups(call, &lost);
    }
}

/* ---- the table ----------------------------------------------------------------------------- */

#define SUBCOMMAND(name, run, arity, syntax, ...)                                                  \
    CMD_DEF("loom.cluster|" name, run, arity, COMMAND_ADMIN | COMMAND_LOADING | COMMAND_NO_MULTI,  \
            "cluster", "1.0.0", syntax, __VA_ARGS__)

const struct command loom_cluster_subcommands[] = {
    SUBCOMMAND("status", run_status, 2, "",
               "Returns the nodes, the groups and the changes in progress.",
               .acl.redis_commands = "cluster|nodes"),
    SUBCOMMAND("members", run_members, 2, "", "Returns the details of each node.",
               .acl.redis_commands = "cluster|nodes"),
    SUBCOMMAND("crossslot", cross_slot_run, 2, "",
               "Returns each node's counts of the requests that a split would break.",
               .acl.redis_commands = ""),
    SUBCOMMAND("check", cmd_cluster_check, 2, "",
               "Reports replicas on this node that differ from other members.",
               .acl.redis_commands = ""),
    SUBCOMMAND("scrub", run_scrub, 2, "",
               "Starts comparing the data of this node's groups with the other members.",
               .acl.redis_commands = ""),
    SUBCOMMAND("reinstall", run_reinstall, -4, "group name [CHECK]",
               "Replaces this node's diverged copy of a group with that of the named member.",
               .acl.redis_commands = "replicaof slaveof cluster|replicate"),
    SUBCOMMAND("remove", run_remove, -3, "name [CHECK]",
               "Starts the permanent removal of a member from the cluster.",
               .acl.redis_commands = "cluster|forget"),
    SUBCOMMAND("transfer", run_transfer, 4, "group name",
               "Asks the leader of a group to transfer the leadership to a member.",
               .acl.redis_commands = "failover cluster|failover"),
    SUBCOMMAND("drain", run_drain, 4, "name <ON | OFF>",
               "Asks a member to give up all leadership, until OFF.",
               .acl.redis_commands = "failover cluster|failover"),
    SUBCOMMAND("rebalance", run_rebalance, 2, "",
               "Asks the leader of each group to transfer the leadership to the preferred leader.",
               .acl.redis_commands = "failover cluster|failover"),
    SUBCOMMAND("replicas", cmd_cluster_replicas, -3, "count [CHECK]",
               "Changes the number of voters of each group.",
               .acl.redis_commands = "config|set cluster|replicate"),
    SUBCOMMAND("groups", cmd_cluster_groups, -3, "count [CHECK]",
               "Starts splitting the Raft groups until there are this many. This cannot be undone.",
               .acl.redis_commands = "cluster|setslot"),
    SUBCOMMAND("recover", run_recover, -3, "<UNSAFE | CHECK> [PARTIAL]",
               "Forces this node to continue without the lost members. May lose writes.",
               .acl.redis_commands = "replicaof slaveof cluster|failover cluster|reset"),
    SUBCOMMAND("restart-lost", run_restart_lost, 3, "<UNSAFE | CHECK>",
               "Restarts lost groups without keys, or returns the name of the node that can.",
               .acl.redis_commands = "cluster|addslots cluster|reset"),
    SUBCOMMAND("help", cmd_help, 2, "", "Lists the subcommands."),
    CMD_END,
};
#undef SUBCOMMAND
