/* This file has the health checks of the cluster, and implements LOOM.CLUSTER CHECK. */
#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>
#include <string.h>

#include "core/base/hash.h"
#include "plugins/internal/acl/unconfirmed.h"
#include "plugins/internal/cluster/check/check.h"
#include "plugins/internal/cluster/clustering.h"
#include "plugins/internal/cluster/commands/topology.h"
#include "plugins/internal/cluster/membership/membership.h"

#define LAG_MANY 10000u
#define SUBJECT_BYTES 64

/* A busy machine can be silent for a moment, and a node that restarts is refused once. */
#define LASTS_MS 2000u
#define JOIN_MS 10000u

const struct topology *diagnosed_topology(struct diagnosis *d)
{
    struct clustering *c = clustering_of(d->server);

    if (d->server->cluster != NULL && c->diagnosed_run != d->run) {
        topology_free(c->diagnosed);
        c->diagnosed = topology_new(d->server->cluster);
        c->diagnosed_run = d->run;
    }
    return c->diagnosed;
}

/* ---- zones, machines and read replicas ------------------------------------------------------- */

/* This section finds the zones and machines on which Raft groups depend, and the read replicas that
 * are misconfigured. */

static const char *domain_name(const struct cluster_node *node, bool is_zone)
{
    return node == NULL ? "" : is_zone ? node->labels.zone : node->labels.machine;
}

/* is_fatal() returns true if the voters with this label are so many that the group cannot lose
 * them, although it could lose one voter. */
static bool is_fatal(const struct topology *t, const struct cluster_group *g, const char *label,
                     bool is_zone)
{
    uint32_t n = 0;

    for (uint32_t i = 0; i < g->n_voters; i++)
        n += strcmp(domain_name(topology_node(t, g->members[i]), is_zone), label) == 0;
    return n > 1 && 2 * n >= g->n_voters;
}

/* is_first() returns true if the node is the first voting node with its label. */
static bool is_first(const struct topology *t, const struct cluster_node *node, bool is_zone)
{
    for (const struct cluster_node *at = t->nodes; at < node; at++)
        if (!at->labels.is_reader &&
            strcmp(domain_name(at, is_zone), domain_name(node, is_zone)) == 0)
            return false;
    return !node->labels.is_reader && *domain_name(node, is_zone) != '\0';
}

static void report_majorities(struct diagnosis *d, const struct topology *t, bool is_zone)
{
    const char *kind = is_zone ? "zone" : "machine";

    for (const struct cluster_node *node = t->nodes; node < t->nodes + t->n_nodes; node++) {
        if (!is_first(t, node, is_zone)) continue;
        const char *label = domain_name(node, is_zone);
        uint32_t n = is_fatal(t, &t->membership_group, label, is_zone);

        for (uint32_t k = 0; k < t->n_groups; k++) n += is_fatal(t, &t->groups[k], label, is_zone);
        if (n > 0)
            d->report(d, FINDING_WARN, "",
                      "majority in one %s: %u Raft groups have at least half of their voters in "
                      "%s %s, and become unavailable if it fails. Spread the nodes evenly over "
                      "three or more %ss",
                      kind, n, kind, label, kind);
    }
}

static void diagnose_zones(struct diagnosis *d)
{
    const struct topology *t = diagnosed_topology(d);
    uint32_t n_zones = 0;

    if (t == NULL || t->view.is_cache) return;
    report_majorities(d, t, true);
    report_majorities(d, t, false);
    for (size_t i = 0; i < t->n_nodes; i++) n_zones += is_first(t, &t->nodes[i], true);
    if (n_zones == 2) d->report(d, FINDING_WARN, "", "two zones: " CLUSTER_TWO_ZONES);
    for (const struct cluster_node *node = t->nodes; node < t->nodes + t->n_nodes; node++)
        if (n_zones > 0 && *node->labels.zone == '\0' && !node->labels.is_reader && !node->joining)
            d->report(d, FINDING_WARN, node->name,
                      "zone unknown: %s has no zone, but other nodes do. Set node.zone there",
                      node->name);
}

/* voters_capacity() returns the bytes at which the first voter is full, or 0 if it is unknown. */
static double voters_capacity(const struct topology *t)
{
    double least = 0;

    for (const struct cluster_node *node = t->nodes; node < t->nodes + t->n_nodes; node++) {
        uint32_t n_slots = 0;

        for (const struct cluster_group *g = t->groups; g < t->groups + t->n_groups; g++)
            for (uint32_t i = 0; i < g->n_voters; i++)
                if (g->members[i] == node->id) n_slots += 1u + g->slot_last - g->slot_first;
        if (n_slots == 0 || node->memory_limit == 0) continue;
        double bytes = (double)node->memory_limit * HASH_SLOTS / n_slots;

        if (least == 0 || bytes < least) least = bytes;
    }
    return least;
}

static void diagnose_readers(struct diagnosis *d)
{
    const struct topology *t = diagnosed_topology(d);

    if (t == NULL || t->view.is_cache) return;
    for (const struct cluster_node *node = t->nodes; node < t->nodes + t->n_nodes; node++) {
        if (!node->wants_reader || node->joining || node->leaving) continue;
        double capacity = voters_capacity(t), limit = (double)node->memory_limit;

        if (!node->labels.is_reader)
            d->report(d, FINDING_WARN, node->name,
                      "role not applied: %s has node.role = reader, but is still a voter. A read "
                      "replica needs another voting node and fewer than %d other read replicas",
                      node->name, MEMBERS_READERS_MAX);
        else if (limit != 0 && capacity > CLUSTER_READER_MARGIN * limit)
            d->report(d, FINDING_WARN, node->name,
                      "read replica too small: %s must hold all keys, but its limit is %.0f MiB "
                      "while the voters can hold %.0f MiB. Raise its storage.max_memory, or "
                      "remove it",
                      node->name, limit / (1 << 20), capacity / (1 << 20));
    }
}

/* ---- nodes ----------------------------------------------------------------------------------- */

/* next_dropped_node() finds the dead members that a cache cluster has dropped, which it does once
 * another node has replaced them as voters. */
static bool next_dropped_node(struct diagnosis *d, const struct topology *t, size_t *cursor,
                              struct cluster_target *ret)
{
    while (t->view.is_cache && cluster_next_lost_target(d->server->cluster, cursor, ret))
        if (topology_named(t, ret->name) == NULL) return true;
    return false;
}

static void diagnose_unreachable(struct diagnosis *d)
{
    const struct topology *t = diagnosed_topology(d);
    struct cluster_target lost;

    if (t == NULL) return;
    for (const struct cluster_node *node = t->nodes; node < t->nodes + t->n_nodes; node++)
        if (!node_is_reachable(node))
            d->report(
                d, FINDING_BAD, node->name,
                "node unreachable: %s (%s:%u). Check that it is running and that its peer port is "
                "open. If so, run loomctl doctor there, because its disk may be stalled",
                node->name, node->host, node->peer_port);
    for (size_t cursor = 0; next_dropped_node(d, t, &cursor, &lost);)
        d->report(d, FINDING_BAD, lost.name,
                  "node unreachable: %s (%s:%u) is no longer a member, but discovery lists it. "
                  "Start it, or take it out of the lists",
                  lost.name, lost.host, lost.port);
}

static void diagnose_suspected(struct diagnosis *d)
{
    const struct topology *t = diagnosed_topology(d);

    for (size_t i = 0; t != NULL && i < t->n_nodes; i++) {
        const struct cluster_node *node = &t->nodes[i];

        if (node_is_reachable(node) && node->phi >= SUSPECT_PHI &&
            d->trend(d, 0, "%s", node->name).unchanged_ms >= LASTS_MS)
            d->report(d, FINDING_WARN, node->name,
                      "node suspected: %s has been silent for longer than usual (phi %.1f). Check "
                      "its load and its network connection",
                      node->name, node->phi);
    }
}

static void diagnose_lag(struct diagnosis *d)
{
    const struct topology *t = diagnosed_topology(d);

    for (size_t i = 0; t != NULL && i < t->n_nodes; i++)
        if (t->nodes[i].lag >= LAG_MANY && node_is_reachable(&t->nodes[i]))
            d->report(d, FINDING_WARN, t->nodes[i].name,
                      "replication lag: %s is %" PRIu64
                      " entries behind. Check its disk and its network connection",
                      t->nodes[i].name, t->nodes[i].lag);
}

static void diagnose_refusals(struct diagnosis *d)
{
    struct cluster_refusal all[CLUSTER_REFUSALS_MAX];
    const struct topology *t = diagnosed_topology(d);

    if (t == NULL) return;
    size_t n = cluster_refusals(d->server->cluster, all);

    /* A node that refuses to join sends no reason, and answers no survey. */
    for (const struct cluster_node *node = t->nodes + 1; node < t->nodes + t->n_nodes; node++)
        if (t->view.formed && node->linked && node->joining && node->n_member == 0 &&
            d->trend(d, 0, "%s", node->name).unchanged_ms >= JOIN_MS)
            d->report(d, FINDING_BAD, node->name,
                      "node not joining: %s is connected, but does not become a member. For the "
                      "reason, run loomctl doctor at %s port %u",
                      node->name, node->host, node->client_port);
    /* Bytes that are no frames can also come from a port scanner. */
    for (const struct cluster_refusal *r = all; r < all + n; r++)
        if (r->last_ms - r->first_ms >= LASTS_MS)
            d->report(d, r->code == LOOM_E_CORRUPT ? FINDING_WARN : FINDING_BAD, "",
                      "node refused: %s: %s. Correct this, or stop that node", r->peer, r->reason);
}

static void diagnose_discovery_list(struct diagnosis *d)
{
    const struct topology *t = diagnosed_topology(d);
    struct cluster_target lost;

    if (t == NULL || !t->view.is_cache) return;
    size_t n_known = t->n_nodes, n_listed = targets_n_discovered(d->server->cluster);

    for (size_t cursor = 0; next_dropped_node(d, t, &cursor, &lost);) n_known++;
    /* An address that was never connected may belong to a running node, so it is not named. */
    if (n_listed > n_known)
        d->report(d, FINDING_WARN, "",
                  "nodes missing: discovery lists %zu nodes, but only %zu are known. The others "
                  "would keep a cluster from forming. Start them, or take them out of the lists",
                  n_listed, n_known);
    if (t->view.lists_too_few)
        d->report(d, FINDING_WARN, NULL,
                  "discovery incomplete: it lists fewer than half of the voters, so nodes that "
                  "restart during a partition could form a second cluster. List all nodes, or the "
                  "same three on every node");
}

/* ---- groups ---------------------------------------------------------------------------------- */

/* The number of groups that have one kind of problem, and the first such group. */
struct group_problem {
    uint32_t n, first;
};

static void count_problem(struct group_problem *problem, uint32_t group)
{
    if (problem->n++ == 0) problem->first = group;
}

/* groups_have() writes the subject and the verb of a finding, and returns ret. */
static const char *groups_have(struct group_problem problem, char ret[SUBJECT_BYTES])
{
    if (problem.n == 1) snprintf(ret, SUBJECT_BYTES, "group %u has", problem.first);
    else
        snprintf(ret, SUBJECT_BYTES, "%u groups, such as group %u, have", problem.n, problem.first);
    return ret;
}

#define GROUPS_HAVE(problem) groups_have(problem, (char[SUBJECT_BYTES]){0})

static uint32_t reachable_voters(const struct topology *t, const struct cluster_group *g)
{
    uint32_t n = 0;

    for (uint32_t i = 0; i < g->n_voters && i < g->n_members; i++)
        n += node_is_reachable(topology_node(t, g->members[i]));
    return n;
}

static void diagnose_unavailable(struct diagnosis *d)
{
    const struct topology *t = diagnosed_topology(d);
    struct group_problem lost = {0};

    for (uint32_t k = 0; t != NULL && k < t->n_groups; k++) {
        const struct cluster_group *g = &t->groups[k];

        if (!node_is_reachable(topology_leader(t, k)) ||
            (g->n_voters > 0 && reachable_voters(t, g) <= g->n_voters / 2))
            count_problem(&lost, g->group);
    }
    if (lost.n == 0) return;
    d->report(d, FINDING_BAD, "",
              "groups unavailable: %s no reachable leader or majority, so %s keys cannot be "
              "accessed. Start or reconnect the missing nodes",
              GROUPS_HAVE(lost), lost.n == 1 ? "its" : "their");
    if (t->view.formed && !t->view.is_cache)
        d->report(d, FINDING_NOTE, "",
                  "if a majority is permanently lost, continue with a survivor: loomctl cluster "
                  "recover --unsafe. If every replica of a group is lost, restore a backup, or "
                  "restart the group without keys: loomctl cluster restart-lost --unsafe. Do none "
                  "of this if a node can return with its data");
}

static void diagnose_copies(struct diagnosis *d)
{
    const struct topology *t = diagnosed_topology(d);
    struct group_problem lacking = {0};
    uint32_t least = UINT32_MAX;

    if (t == NULL || t->view.is_cache || !t->view.formed) return;
    for (const struct cluster_group *g = t->groups; g < t->groups + t->n_groups; g++) {
        uint32_t n = reachable_voters(t, g);

        if (g->n_voters == 0 || n >= t->view.replicas) continue;
        count_problem(&lacking, g->group);
        if (n < least) least = n;
    }
    if (lacking.n > 0)
        d->report(d, least > 1 ? FINDING_WARN : FINDING_BAD, "",
                  "copies missing: %s %s %u of %u copies. Start the missing nodes, add nodes, or "
                  "accept fewer copies with loomctl cluster replicas",
                  GROUPS_HAVE(lacking), lacking.n == 1 ? "only" : "as few as", least,
                  t->view.replicas);
}

static void diagnose_tolerance(struct diagnosis *d)
{
    const struct topology *t = diagnosed_topology(d);
    struct group_problem bare_majority = {0}, two_voters = {0};

    if (t == NULL) return;
    if (t->view.is_cache && t->view.n_nodes > 1 && t->view.n_voting == t->view.n_voters / 2 + 1)
        d->report(d, FINDING_WARN, "",
                  "no fault tolerance: only %u of the %u nodes vote, and the cluster stops if one "
                  "of them fails. Run at least three nodes, and wait until they have become voters",
                  t->view.n_voting, t->view.n_nodes);
    for (const struct cluster_group *g = t->groups; g < t->groups + t->n_groups; g++) {
        uint32_t up = reachable_voters(t, g);

        if (g->n_voters > 1 && up == g->n_voters / 2 + 1 && up < g->n_voters)
            count_problem(&bare_majority, g->group);
        if (g->n_voters == 2) count_problem(&two_voters, g->group);
    }
    if (bare_majority.n > 0)
        d->report(
            d, FINDING_WARN, "",
            "no fault tolerance: %s only a bare majority, and cannot survive another failure. "
            "Start the missing nodes",
            GROUPS_HAVE(bare_majority));
    if (two_voters.n > 0)
        d->report(
            d, FINDING_WARN, "",
            "no fault tolerance: %s two voters, and cannot survive the failure of either. Use "
            "three nodes and three replicas",
            GROUPS_HAVE(two_voters));
}

/* ---- the comparison of replicas -------------------------------------------------------------- */

/* describe_replica() returns false if this node's copy of the group has not diverged. */
static bool describe_replica(const struct check_view *view, uint32_t group,
                             char ret[FINDING_TEXT_BYTES])
{
    if (view->awaits_keys[group])
        snprintf(ret, FINDING_TEXT_BYTES,
                 "replica quarantined: the keys of group %u did not fit in this node's memory. "
                 "Another member sends them when the leader has evicted enough",
                 group);
    else if (view->states[group] == CHECK_QUARANTINED)
        snprintf(ret, FINDING_TEXT_BYTES,
                 "replica quarantined: this node's copy of group %u differs from the majority. It "
                 "serves no requests until it is reinstalled, which needs a reachable majority "
                 "with identical data",
                 group);
    else if (view->states[group] == CHECK_DISPUTED)
        snprintf(ret, FINDING_TEXT_BYTES,
                 "replicas diverged: the members of group %u differ and no majority agrees. No "
                 "copy is overwritten automatically. Choose one with loomctl cluster reinstall",
                 group);
    else return false;
    return true;
}

static void diagnose_replicas(struct diagnosis *d)
{
    char text[FINDING_TEXT_BYTES];
    struct check_view view;

    if (!is_replicated(d->server)) return;
    check_view(d->server->cluster, &view);
    for (uint32_t i = 0; i < WAL_NODE_IDS_MAX; i++)
        if (describe_replica(&view, i, text)) d->report(d, FINDING_BAD, NULL, "%s", text);
}

/* A reply under construction that consists of lines beginning with ok, note or bad. */
struct findings {
    struct reply *reply;
    uint64_t n;
};

static void report(struct findings *f, const char *format, ...) LOOM_PRINTF(2, 3);
static void report(struct findings *f, const char *format, ...)
{
    char line[512];
    va_list args;

    va_start(args, format);
    vsnprintf(line, sizeof line, format, args);
    va_end(args);
    reply_text(f->reply, line);
    f->n++;
}

void cmd_cluster_check(struct call *call)
{
    struct findings f = {.reply = call->reply};
    char line[CHECK_EVIDENCE_BYTES], text[FINDING_TEXT_BYTES];
    struct check_view view;

    if (!require_replication(call)) return;
    size_t header = reply_later(call->reply);

    check_view(server_of(call)->cluster, &view);
    for (uint32_t i = 0; i < WAL_NODE_IDS_MAX; i++)
        if (describe_replica(&view, i, text)) report(&f, "bad %s", text);
    if (f.n == 0)
        report(&f,
               "ok no divergence detected on this node: %" PRIu64 " entry checksums and %" PRIu64
               " scrubs have matched since startup",
               view.n_compared, view.n_scrubs);
    for (uint32_t i = 0; check_evidence(server_of(call)->cluster, i, line); i++) {
        if (auth_is_unconfirmed(call)) {
            report(&f, "note evidence withheld: it may name keys, and this node cannot confirm "
                       "your user. Use a credential from the node's own configuration");
            break;
        }
        report(&f, "note %s", line);
    }
    reply_array_at(call->reply, header, f.n);
}

const struct doctor_check cluster_checks[] = {
    {"node_unreachable", .run = diagnose_unreachable},
    {"node_suspected", .run = diagnose_suspected},
    {"node_impaired", .run = diagnose_impairment},
    {"node_refused", .run = diagnose_refusals},
    {"reconnect_failing", .run = diagnose_trials},
    {"repeated_crashes", .run = diagnose_restarts},
    {"election", .run = record_elections},
    {"groups_unavailable", .run = diagnose_unavailable},
    {"copies_missing", .run = diagnose_copies},
    {"no_fault_tolerance", .run = diagnose_tolerance},
    {"replicas_differ", .run = diagnose_replicas},
    {"replication_lag", .run = diagnose_lag},
    {"transfer_stalled", .run = diagnose_transfers},
    {"move_stalled", .run = diagnose_moves},
    {"node_too_small", .run = diagnose_small_nodes},
    {"leaders_unbalanced", .run = diagnose_balance},
    {"failure_domains", .run = diagnose_zones},
    {"read_replica", .run = diagnose_readers},
    {"discovery_failing", .run = discovery_diagnose},
    {"discovery_incomplete", .run = diagnose_discovery_list},
    {0},
};
