/* This file changes the cluster-wide settings during a run (tests/kit/settings_sim.h). It checks that a committed
 * record is never lost within its cluster, and adds faults at the moments at which a change is vulnerable. */
#include "tests/sim_cache/sim_cache.h"

#define ISOLATION_MS 4000u

static bool now_and_then(uint32_t n) { return sim.settings.is_active && random_below(&sim.settings.random, n) == 0; }

static void cut_link(const struct node *a, const struct node *b)
{
    uint64_t *there = &sim.cut_until_ms[a - sim.nodes][b - sim.nodes],
             *back = &sim.cut_until_ms[b - sim.nodes][a - sim.nodes];

    if (a != b && *there < sim.now_ms + ISOLATION_MS) *there = sim.now_ms + ISOLATION_MS;
    if (a != b && *back < sim.now_ms + ISOLATION_MS) *back = sim.now_ms + ISOLATION_MS;
}

static void isolate(const struct node *node)
{
    for (uint32_t i = 0; i < sim.n_nodes; i++) cut_link(node, &sim.nodes[i]);
}

static void check_committed(const struct node *node, uint64_t cluster, bool is_coordinator)
{
    const struct cache_table *table = &node->cache->table;
    const struct settings_fields record = settings_record_parse(settings_record_bytes(&table->record));
    struct committed_record *last = &sim.committed;

    if (cluster == last->cluster && !cache_version_is_newer(table->version, last->table)) return;
    if (cluster == last->cluster && record.version <= last->version && record.id != last->id)
        report_wrong("%s has lost a committed record of the settings", node->name);
    if (table->n_voters > 0 && table->committed_id == record.id && (cluster == last->cluster || is_coordinator))
        *last = (struct committed_record){cluster, table->version, record.version, record.id};
}

/* A node that does not vote is dropped from the table when the coordinator misses it, while the voters still extend its
 * leases. It must not hold them under older settings after an OK. */
static void drop_lease_holder(struct node *coordinator)
{
    for (struct node *node = sim.nodes; node < sim.nodes + sim.n_nodes; node++) {
        if (!node->is_up || node->cache->nodes[CACHE_SELF].is_voter) continue;
        bool holds_lease = false;

        for (uint32_t group = 0; group < N_GROUPS; group++) holds_lease |= node_may_use(node, group);
        sim.current = coordinator;
        if (!holds_lease) continue;
        if (cache_table_find(&coordinator->cache->table, node->cache->wal_node->self) != NULL) {
            if (now_and_then(2000)) cut_link(coordinator, node);
        } else if (now_and_then(1)) {
            isolate(node);
            settings_sim_change(&coordinator->settings);
        }
    }
}

void settings_step(struct node *node)
{
    const struct cache_mode *cache = node->cache;
    uint64_t cluster = le_get(cache->table.cluster_id, 8), id = settings_record_id(&cache->table.record);
    bool is_coordinator = clock_boot_ms() < cache->leases[N_GROUPS].until_ms;

    check_committed(node, cluster, is_coordinator);
    if (is_coordinator && id != node->record_id && now_and_then(12)) isolate(node);
    if (is_coordinator) drop_lease_holder(node);
    node->record_id = id;
    settings_sim_step(&node->settings, cluster);
}
