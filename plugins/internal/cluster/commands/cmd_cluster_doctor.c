/* This file implements LOOM.CLUSTER DOCTOR and CHECK, which diagnose the cluster. */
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

/* A reply under construction that consists of lines beginning with ok, note, warn or bad. */
struct findings {
    struct reply *reply;
    uint64_t n;
};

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

static uint32_t report_majorities(const struct topology *t, bool is_zone, struct reply *reply)
{
    const char *kind = is_zone ? "zone" : "machine";
    uint32_t n_lines = 0;
    char line[400];

    for (const struct cluster_node *node = t->nodes; node < t->nodes + t->n_nodes; node++) {
        if (!is_first(t, node, is_zone)) continue;
        const char *label = domain_name(node, is_zone);
        uint32_t n = is_fatal(t, &t->membership_group, label, is_zone);

        for (uint32_t k = 0; k < t->n_groups; k++) n += is_fatal(t, &t->groups[k], label, is_zone);
        if (n == 0) continue;
        snprintf(line, sizeof line,
                 "warn majority in one %s: %u Raft groups have at least half of their voters in "
                 "%s %s, and become unavailable if it fails. Spread the nodes evenly over three "
                 "or more %ss",
                 kind, n, kind, label, kind);
        reply_text(reply, line);
        n_lines++;
    }
    return n_lines;
}

/* doctor_zones() and doctor_readers() add one line to the reply for each finding, and return their
 * number. Any thread may call them. */
static uint32_t doctor_zones(const struct topology *t, struct reply *reply)
{
    uint32_t n_lines = report_majorities(t, true, reply) + report_majorities(t, false, reply);
    uint32_t n_zones = 0;
    char line[400];

    for (size_t i = 0; i < t->n_nodes; i++) n_zones += is_first(t, &t->nodes[i], true);
    if (n_zones == 2) reply_text(reply, "warn two zones: " CLUSTER_TWO_ZONES);
    for (const struct cluster_node *node = t->nodes; node < t->nodes + t->n_nodes; node++) {
        bool needs_zone = !node->labels.is_reader && !node->joining;

        if (n_zones == 0 || *node->labels.zone != '\0' || !needs_zone) continue;
        snprintf(line, sizeof line,
                 "warn zone unknown: %s has no zone, but other nodes do. Set node.zone there",
                 node->name);
        reply_text(reply, line);
        n_lines++;
    }
    return n_lines + (n_zones == 2);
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

static uint32_t doctor_readers(const struct topology *t, struct reply *reply)
{
    double capacity = voters_capacity(t);
    uint32_t n_lines = 0;
    char line[600];

    for (const struct cluster_node *node = t->nodes; node < t->nodes + t->n_nodes; node++) {
        if (!node->wants_reader || node->joining || node->leaving) continue;
        if (!node->labels.is_reader)
            snprintf(line, sizeof line,
                     "warn role not applied: %s has node.role = reader, but is still a voter. "
                     "A read replica needs another voting node and "
                     "fewer than %d other read replicas",
                     node->name, MEMBERS_READERS_MAX);
        else if (node->memory_limit != 0 &&
                 capacity > CLUSTER_READER_MARGIN * (double)node->memory_limit)
            snprintf(
                line, sizeof line,
                "warn read replica too small: %s must hold all keys, but its limit is %.0f MiB "
                "while the voters can hold %.0f MiB. Raise its storage.max_memory, or "
                "remove it",
                node->name, (double)node->memory_limit / (1 << 20), capacity / (1 << 20));
        else continue;
        reply_text(reply, line);
        n_lines++;
    }
    return n_lines;
}

/* ---- the other findings ---------------------------------------------------------------------- */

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

static void diagnose_disks(struct findings *f, const struct cluster_node *node)
{
    if (node->disk_fault == DISK_FAULT_FULL)
        report(f,
               "bad disk full: %s has no space for its WAL, so it cannot lead or store writes. "
               "Free some space in its persistence.dir",
               node->name);
    if (node->disk_fault == DISK_FAULT_STALLED)
        report(f,
               "bad disk stalled: the disk of %s does not respond, so the node cannot lead or "
               "store writes. Check the device and the kernel's log",
               node->name);
    if (node->file_faults & FILE_FAULT_STORAGE)
        report(f,
               "bad storage backend failing: the backend of %s is full, failing or not "
               "responding. Check its disk",
               node->name);
    if (node->file_faults & FILE_FAULT_AUDIT)
        report(f, "bad audit log failing: %s cannot write to audit.dir. Check that disk",
               node->name);
    if (node->file_faults & FILE_FAULT_LOG)
        report(f,
               "bad server log failing: %s cannot write its log. Check the disk of "
               "log.file, or the reader of its standard error",
               node->name);
}

static void diagnose_nodes(struct findings *f, const struct topology *t)
{
    for (size_t i = 0; i < t->n_nodes; i++) {
        const struct cluster_node *node = &t->nodes[i];

        if (!node_is_reachable(node))
            report(f,
                   "bad node unreachable: %s (%s:%u). Check that it is running and that its peer "
                   "port is open",
                   node->name, node->host, node->peer_port);
        else if (node->phi >= SUSPECT_PHI)
            report(f, "warn node suspected: %s has been silent for longer than usual (phi %.1f)",
                   node->name, node->phi);
        diagnose_disks(f, node);
        if (node->lag >= LAG_MANY)
            report(f,
                   "warn replication lag: %s is %" PRIu64
                   " entries behind. Check its disk and its network connection",
                   node->name, node->lag);
        if (node->breaker == 1)
            report(f,
                   "warn circuit breaker open: commands are temporarily not forwarded to %s, "
                   "because too many have failed",
                   node->name);
    }
}

/* A cache cluster drops a dead member once another node has replaced it as a voter. */
static void diagnose_dropped_nodes(struct findings *f, const struct topology *t,
                                   struct cluster *cluster)
{
    struct cluster_target lost;
    size_t n_known = t->n_nodes, n_listed = targets_n_discovered(cluster);

    for (size_t cursor = 0; cluster_next_lost_target(cluster, &cursor, &lost);) {
        if (topology_named(t, lost.name) != NULL) continue;
        n_known++;
        report(f,
               "bad node unreachable: %s (%s:%u) is no longer a member, but discovery lists it. "
               "Start it, or take it out of the lists",
               lost.name, lost.host, lost.port);
    }
    /* An address that was never connected may belong to a running node, so it is not named. */
    if (n_listed > n_known)
        report(f,
               "warn nodes missing: discovery lists %zu nodes, but only %zu are known. The others "
               "would keep a cluster from forming. Start them, or take them out of the lists",
               n_listed, n_known);
    if (t->view.lists_too_few)
        report(f, "warn discovery incomplete: it lists fewer than half of the voters, so nodes "
                  "that restart during a partition could form a second cluster. List all "
                  "nodes, or the same three on every node");
}

/* The number of groups that have one kind of problem, and the first such group. */
struct group_problem {
    uint32_t n, first;
};

static void count_problem(struct group_problem *problem, uint32_t group)
{
    if (problem->n++ == 0) problem->first = group;
}

static void diagnose_groups(struct findings *f, const struct topology *t)
{
    struct group_problem no_leader = {0}, bare_majority = {0}, two_voters = {0};

    for (uint32_t k = 0; k < t->n_groups; k++) {
        const struct cluster_group *g = &t->groups[k];
        uint32_t up = 0;

        for (uint32_t i = 0; i < g->n_voters && i < g->n_members; i++)
            up += node_is_reachable(topology_node(t, g->members[i]));
        const struct cluster_node *leader = topology_leader(t, k);

        if (!node_is_reachable(leader) || (g->n_voters > 0 && up <= g->n_voters / 2))
            count_problem(&no_leader, g->group);
        if (g->n_voters > 1 && up == g->n_voters / 2 + 1 && up < g->n_voters)
            count_problem(&bare_majority, g->group);
        if (g->n_voters == 2) count_problem(&two_voters, g->group);
    }
    if (no_leader.n > 0)
        report(f,
               "bad groups unavailable: %u groups have no reachable leader or majority (the first "
               "is group %u), so their keys cannot be accessed",
               no_leader.n, no_leader.first);
    if (no_leader.n > 0 && t->view.formed && !t->view.is_cache)
        report(f, "note if every replica of a group is permanently lost, restore a backup, or "
                  "restart the group without keys: loomctl cluster restart-lost --unsafe. Do "
                  "neither if a node can return with its data");
    if (bare_majority.n > 0)
        report(f,
               "warn no fault tolerance: %u groups (the first is group %u) have only a bare "
               "majority reachable. One more failure makes them unavailable",
               bare_majority.n, bare_majority.first);
    if (two_voters.n > 0)
        report(f,
               "warn no fault tolerance: %u groups (the first is group %u) have two voters, and "
               "become unavailable if either fails",
               two_voters.n, two_voters.first);
}

static void diagnose_balance(struct findings *f, const struct topology *t)
{
    uint32_t least = UINT32_MAX, most = 0, n_nodes = 0;

    for (size_t i = 0; i < t->n_nodes; i++) {
        uint32_t n = topology_leads(t, &t->nodes[i]);
        bool is_in_transition = t->nodes[i].leaving || t->nodes[i].joining;

        if (is_in_transition || t->nodes[i].labels.is_reader || !node_is_reachable(&t->nodes[i]))
            continue;
        n_nodes++;
        if (n < least) least = n;
        if (n > most) most = n;
    }
    if (n_nodes > 1 && most - least > 2 + t->n_groups / n_nodes / 2)
        report(f,
               "warn leaders unbalanced: nodes lead between %u and %u groups each. Run loomctl "
               "cluster rebalance",
               least, most);
}

static void diagnose_replicas(struct findings *f, const struct check_view *view)
{
    for (uint32_t i = 0; i < REPLICA_IDS_MAX; i++) {
        if (view->states[i] == CHECK_QUARANTINED)
            report(f,
                   "bad replica quarantined: this node's copy of group %u differs from the "
                   "majority. It serves no requests until it is reinstalled, which needs a "
                   "reachable majority with identical data",
                   i);
        if (view->states[i] == CHECK_DISPUTED)
            report(
                f,
                "bad replicas diverged: the members of group %u differ and no majority agrees. No "
                "copy is overwritten automatically. Choose one with loomctl cluster reinstall",
                i);
    }
}

void cmd_cluster_check(struct call *call)
{
    struct findings f = {.reply = call->reply};
    char line[CHECK_EVIDENCE_BYTES];
    struct check_view view;

    if (!require_replication(call)) return;
    size_t header = reply_later(call->reply);

    check_view(server_of(call)->cluster, &view);
    diagnose_replicas(&f, &view);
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

void cmd_cluster_doctor(struct call *call)
{
    struct topology *t = topology_for_call(call);
    struct findings f = {.reply = call->reply};
    struct check_view checks;

    if (t == NULL) return;
    size_t header = reply_later(call->reply);

    if (!t->view.formed || (t->view.is_cache && !t->view.ready)) report(&f, "bad %s", t->view.why);
    diagnose_nodes(&f, t);
    if (t->view.is_cache) diagnose_dropped_nodes(&f, t, server_of(call)->cluster);
    diagnose_groups(&f, t);
    if (!t->view.is_cache) {
        f.n += doctor_zones(t, call->reply);
        f.n += doctor_readers(t, call->reply);
        diagnose_balance(&f, t);
    }
    check_view(server_of(call)->cluster, &checks);
    diagnose_replicas(&f, &checks);
    if (checks.n_divergences > 0)
        report(&f, "warn divergence detected: this node's data has differed from other members "
                   "since startup. Run loomctl cluster check for details");
    if (t->view.uncertain > 0)
        report(&f,
               "warn uncertain results: %" PRIu64
               " commands got an UNCERTAIN error since startup, because the leader was lost while "
               "they were in progress",
               t->view.uncertain);
    if (f.n == 0)
        report(&f, "ok %zu nodes, %u %s with a leader; no problems found", t->n_nodes, t->n_groups,
               t->n_groups == 1 ? "group" : "groups, each");
    reply_array_at(call->reply, header, f.n);
    topology_free(t);
}
