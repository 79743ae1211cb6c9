/* This file passes the faults that other plugins know of to the comparison of the members
 * (membership/fitness.h), and shows its result in /readyz and in the doctor. */
#include "plugins/internal/acl/unconfirmed.h"
#include "plugins/internal/cluster/clustering.h"
#include "plugins/internal/cluster/membership/fitness.h"
#include "plugins/internal/sources/api.h"

#define COLLECT_EVERY_MS 1000u

void faults_statistics(struct statistics_reader *f)
{
    struct cluster *c = f->server->cluster;

    if (f->problem == NULL || c == NULL) return;
    const struct fitness_report own = fitness_of(c, cluster_self(c));

    if (!own.is_withdrawn) return;
    statistics_problem(f, PROBLEM_WAITING,
                       "readiness withdrawn: other members can serve more keys, because this node "
                       "%s",
                       own.n_unserved == UINT16_MAX
                           ? "cannot confirm its ACL users or serve any group"
                       : own.n_unserved != 0  ? "cannot reach some leaders or owners"
                       : own.n_databases != 0 ? "cannot reach the database of a source"
                                              : "has had a fault within the last 20 s");
}

struct readiness {
    struct statistics_reader reader; /* This member must be first, because note_unready() casts. */
    bool is_unready;
};

static void note_unready(struct statistics_reader *reader, enum health_problem problem,
                         const char *message)
{
    (void)message;
    ((struct readiness *)reader)->is_unready |= problem >= PROBLEM_WAITING;
}

static bool is_otherwise_unready(struct server *server)
{
    struct readiness readiness = {{server, .problem = note_unready}, false};

    if (!LOAD_RELAXED(server->serving) || LOAD_RELAXED(server->stopping)) return true;
    MODULES_EACH (module)
        for (const struct statistics_source *s = module->statistics; s && s->report != NULL; s++)
            if (s->health && s->report != faults_statistics) s->report(&readiness.reader);
    return readiness.is_unready;
}

void faults_tick(struct server *server)
{
    uint64_t *next_ms = &clustering_of(server)->next_faults_ms, now_ms = clock_boot_ms();

    /* The nodes that have withdrawn must learn at once that this one stops. */
    if (server->cluster == NULL || (now_ms < *next_ms && !LOAD_RELAXED(server->stopping))) return;
    const struct sources_api *sources = service_find(SERVICE_SOURCES);
    struct node_faults faults = {.is_unready = is_otherwise_unready(server),
                                 .lacks_users = acl_lacks_lease(server)};
    bool is_retry = fitness_take_retry(server->cluster);

    if (is_retry && sources != NULL) sources->forget_failed_stores();
    if (sources != NULL && LOAD_RELAXED(server->serving))
        sources->count_faults(fitness_is_impaired(server->cluster), &faults.n_leader_sources,
                              &faults.n_databases);
    fitness_set_faults(server->cluster, faults, is_retry);
    *next_ms = now_ms + COLLECT_EVERY_MS;
}

void diagnose_impairment(struct diagnosis *d)
{
    const struct topology *t = diagnosed_topology(d);
    struct text names = {0};

    if (t == NULL || !fitness_is_impaired(d->server->cluster)) return;
    const char *effect = t->view.is_cache ? "" : ", so leadership moves away from it";

    for (const struct cluster_node *node = t->nodes; node < t->nodes + t->n_nodes; node++)
        if (node->is_breaker_open) text_add(&names, "%s%s", names.used > 0 ? ", " : "", node->name);
    if (names.used > 0 && !names.failed)
        d->report(d, FINDING_BAD, NULL,
                  "link broken: this node cannot reach %.*s, although another member reaches more "
                  "nodes%s. Check the network between them",
                  (int)names.used, names.at, effect);
    if (fitness_of(d->server->cluster, t->nodes[0].id).n_leader_sources > 0)
        d->report(d, FINDING_BAD, NULL,
                  "source unusable: this node lacks a source or cannot write to its database%s. "
                  "Check its section and its connection%s",
                  effect, t->view.is_cache ? "" : ", and then run loomctl cluster rebalance");
    text_free(&names);
}
