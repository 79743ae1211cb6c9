/* This file has the checks that look back at elections and restarts, and ahead to reconnections. */
#include <inttypes.h>
#include <string.h>

#include "core/base/clock.h"
#include "core/base/hash.h"
#include "plugins/internal/cluster/clustering.h"
#include "plugins/internal/cluster/commands/topology.h"

#define RESTARTS_WINDOW_MIN 10u

void diagnose_trials(struct diagnosis *d)
{
    struct bus *bus = clustering_of(d->server)->bus;
    struct bus_trials trials = {0};

    if (bus != NULL) bus_trials(bus, &trials);
    if (trials.n_failing == 0) return;
    bool is_tls = strstr(trials.why, "TLS") != NULL || strstr(trials.why, "closed") != NULL;

    d->report(d, is_tls ? FINDING_BAD : FINDING_WARN, NULL,
              "cannot reconnect: a new connection fails to %u connected member%s, such as %s (%s), "
              "so a restart may not rejoin the cluster. %s",
              trials.n_failing, trials.n_failing == 1 ? "" : "s", trials.name, trials.why,
              is_tls ? "See that member's log. Each TLS certificate needs its node's name, "
                       "serverAuth, clientAuth and a CA that all members trust"
                     : "Check its DNS name and the firewalls");
}

/* Only the winner records an election, so that the history of the cluster has it once. */
void record_elections(struct diagnosis *d)
{
    const struct topology *t = diagnosed_topology(d);
    uint64_t *terms = clustering_of(d->server)->observations.led_terms;
    const struct cluster_group *won = NULL;
    uint32_t n = 0;

    for (uint32_t i = 0; t != NULL && i < t->n_groups; i++) {
        const struct cluster_group *g = &t->groups[i];

        if (!g->leads || terms[g->group] == g->term) continue;
        terms[g->group] = g->term;
        if (n++ == 0) won = g;
    }
    if (n == 0) return;
    const char *role = t->view.is_cache ? "became the owner" : "was elected leader";
    const char *name = d->server->config->node.id;

    if (n > 1) d->event(d, "%s %s of %u groups", name, role, n);
    else if (t->view.is_cache) d->event(d, "%s %s of group %u", name, role, won->group);
    else d->event(d, "%s %s of group %u in term %" PRIu64, name, role, won->group, won->term);
}

/* observed() returns the entry of a member. It replaces that of a former member, or is NULL. */
static struct observed_member *observed(struct observations *o, const struct topology *t,
                                        uint64_t id)
{
    struct observed_member *unused = NULL;

    for (struct observed_member *m = o->members; m < o->members + CLUSTER_NODES_MAX; m++) {
        if (m->id == id) return m;
        if (unused == NULL || unused->id != 0)
            if (m->id == 0 || topology_node(t, m->id) == NULL) unused = m;
    }
    if (unused != NULL) *unused = (struct observed_member){.id = id};
    return unused;
}

/* A node in cache mode has no disk on which to record its crashes, so the other members count its
 * restarts. They cannot see the cause, but each restart loses the node's keys. */
void diagnose_restarts(struct diagnosis *d)
{
    const struct topology *t = diagnosed_topology(d);
    uint64_t now_ms = clock_boot_ms();

    for (size_t i = 0; t != NULL && t->view.is_cache && i < t->n_nodes; i++) {
        const struct cluster_node *node = &t->nodes[i];
        struct observed_member *m = observed(&clustering_of(d->server)->observations, t, node->id);
        uint64_t incarnation = hash_key(node->id_text, strlen(node->id_text), 0, 0);

        if (m == NULL || !node->linked || node->self) continue;
        if (m->incarnation != 0 && m->incarnation != incarnation) {
            memmove(m->restarts_ms + 1, m->restarts_ms, sizeof m->restarts_ms - sizeof now_ms);
            m->restarts_ms[0] = now_ms;
        }
        m->incarnation = incarnation;
        uint64_t oldest_ms = m->restarts_ms[RESTARTS_MAX - 1];

        if (oldest_ms != 0 && now_ms - oldest_ms < RESTARTS_WINDOW_MIN * 60000)
            d->report(d, FINDING_WARN, node->name,
                      "repeated restarts or crashes: %s has started at least %u times in %u "
                      "minutes, and lost its keys each time. See its log and its exit codes",
                      node->name, RESTARTS_MAX, RESTARTS_WINDOW_MIN);
    }
}
