/* This file finds the zones and machines on which Raft groups depend, and the read replicas that
 * are misconfigured (doctor_zones.h). */
#include "plugins/internal/cluster/commands/doctor_zones.h"

#include <stdio.h>
#include <string.h>

#include "core/base/hash.h"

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

uint32_t doctor_zones(const struct topology *t, struct reply *reply)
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

/* ---- read replicas --------------------------------------------------------------------------- */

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

uint32_t doctor_readers(const struct topology *t, struct reply *reply)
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
