/* This file doubles the groups of a simulated cluster, and checks the rules of splits after every turn of a node.
 * plugins/internal/wal/REPLICATION.md lists the rules. It also partitions members off at the moments that matter, which
 * random faults would rarely hit. */
#include "plugins/internal/cluster/group/split.h"
#include "plugins/internal/cluster/snapshot/install_private.h"
#include "tests/sim/sim_private.h"

#define ASK_US 100000
#define UNSAVED_US 1500000 /* The snapshot after a split may take this long to begin. */
#define CUT_WRITES 40
#define LAG_US 8000000 /* The others trim their logs within this time. */

void splits_draw(struct sim_setup *setup)
{
    struct random random;

    random_seed(&random, setup->seed ^ UINT64_C(0x5b117));
    if (setup->n_groups == 16 || random_below(&random, 2) == 0) return;
    setup->n_doublings = 1 + (uint32_t)random_below(&random, 2);
    if (setup->n_nodes > setup->replicas) setup->calm_ms = 30000; /* The new groups move to other nodes. */
}

void splits_init(struct sim *sim)
{
    if (sim->setup.n_doublings == 0) return;
    sim_at(sim, 1 + sim_below(sim, sim->setup.run_ms * 800), (struct sim_event){.kind = EVENT_SPLIT});
}

bool splits_has_group(const struct sim *sim, uint32_t id) { return id <= sim->setup.n_groups || sim->depths[id] > 0; }

uint32_t splits_group_of(const struct sim_node *node, const char *key)
{
    struct wal_node *w = node->wal_node;
    uint32_t partition = store_partition_of_slot(w->store, hash_slot(key, strlen(key)))->index, depth = 0;

    while (node->sim->depths[group_map_id_at(&w->map, partition, depth)] > depth) depth++;
    return group_map_id_at(&w->map, partition, depth);
}

/* splits_event() is the operator, who repeats the request until all groups have been split. */
void splits_event(struct sim *sim)
{
    struct sim_node *node = &sim->nodes[sim_below(sim, sim->setup.n_nodes)];

    if (sim->n_splits == sim_max_groups(sim) - sim->setup.n_groups) return;
    sim_at(sim, ASK_US, (struct sim_event){.kind = EVENT_SPLIT});
    if (sim->n_splits == 0 && !sim->calm && sim_below(sim, 8) == 0) sim_isolate_for(node, 1 + sim_below(sim, LAG_US));
    if (!node->up || node->broken || node->paused) return;
    /* The second doubling is requested either together with the first, or while that is in progress. */
    bool is_first = sim->n_splits == 0 && sim->setup.seed % 4 == 0;

    cluster_set_groups(node->cluster, is_first ? 2 * sim->setup.n_groups : sim_max_groups(sim), false,
                       &(struct error){0});
    node_turn_soon(node, 5);
}

/* ---- faults ---------------------------------------------------------------------------------- */

/* is_unlucky() decides on a fault. A run with many splits gets about as many of them as a run with few. */
static bool is_unlucky(struct sim *sim)
{
    return sim->now_us + LAG_US / 2 < SIM_START_US + sim->setup.run_ms * 1000 &&
           sim_below(sim, 2 + sim_max_groups(sim) - sim->setup.n_groups) == 0;
}

/* strand_follower() may cut off a follower that has a split on its disk, and does not know that it is committed. */
static void strand_follower(struct sim_node *node)
{
    SIM_GROUPS_EACH (i, node->sim) {
        const struct group *g = &node->wal_node->groups[i];
        uint64_t last = g->last_index;

        if (last <= g->commit || last == node->stranded[i] || raft_state(g->raft) != RAFT_FOLLOWER ||
            raft_persisted_index(g->raft) < last || !entry_cache_has(&g->member->cache, last))
            continue;
        const struct cached_entry *entry = entry_cache_at(&g->member->cache, last);

        if (entry->type != RAFT_BARRIER || entry->bytes != SPLIT_BYTES) continue;
        node->stranded[i] = last;
        if (is_unlucky(node->sim)) sim_isolate_for(node, LAG_US);
    }
}

/* interrupt_split() may stop a node between a split and the snapshot that includes it. */
static void interrupt_split(struct sim_node *node)
{
    struct sim *sim = node->sim;

    if (!node->is_cut_due && is_unlucky(sim)) {
        node->is_cut_due = true;
        disk_sim_cut(node->disk, 1 + sim_below(sim, CUT_WRITES));
    }
    if (!is_unlucky(sim)) return;
    node->no_snapshot_until_us = sim->now_us + sim_below(sim, UNSAVED_US);
    sim_at(sim, 1 + sim_below(sim, UNSAVED_US),
           (struct sim_event){.kind = EVENT_KILL, .node = node->index, .life = node->life});
}

/* ---- the rules ------------------------------------------------------------------------------- */

static bool has_entry(const struct group *g, struct split_point point)
{
    const struct entry_cache *cache = &g->member->cache;

    return point.index != 0 && entry_cache_has(cache, point.index) &&
           entry_cache_at(cache, point.index)->term == point.term;
}

/* note_entries() remembers the committed splits that a node has on its disk and has not applied. */
static void note_entries(struct sim_node *node)
{
    SIM_GROUPS_EACH (i, node->sim) {
        const struct group *g = &node->wal_node->groups[i];
        const struct split_point point = node->sim->splits[i][g->depth];

        if (g->n_partitions > 0 && has_entry(g, point) && raft_persisted_index(g->raft) >= point.index) {
            node->owed[i].node_id = node->id;
            node->owed[i].depth = g->depth + 1;
        }
    }
}

void splits_applying(struct sim_node *node, const struct group *g, uint32_t child)
{
    struct sim *sim = node->sim;
    const struct split_point point = {g->applied + 1, entry_cache_at(&g->member->cache, g->applied + 1)->term};
    struct split_point *known = &sim->splits[g->index][g->depth];

    if (known->index != 0 && (known->index != point.index || known->term != point.term))
        sim_wrong(sim, "group %u: %s splits it at another entry than the others", g->index, node->name);
    interrupt_split(node);
    if (known->index != 0) return;
    *known = point;
    sim->depths[g->index] = sim->depths[child] = g->depth + 1;
    sim->n_splits++;
    sim->result->counts[COUNT_SPLITS]++;
    for (struct sim_node *other = sim->nodes; other < sim->nodes + sim->setup.n_nodes; other++)
        if (other->up && !other->broken) note_entries(other);
}

/* check_ranges() checks that each partition has one group, and that a group without partitions takes no part. */
static void check_ranges(struct sim_node *node)
{
    struct wal_node *w = node->wal_node;
    uint32_t n_held = 0;

    SIM_GROUPS_EACH (i, node->sim) {
        const struct group *g = &w->groups[i];

        n_held += g->n_partitions;
        for (uint32_t k = g->first_partition; k < g->first_partition + g->n_partitions; k++)
            if (group_of_partition(w, k) != g || (store_partition(w->store, k)->log != &g->log && !g->worker.is_active))
                sim_wrong(node->sim, "group %u: another group of %s has its partition %u", i, node->name, k);
        if (g->n_partitions == 0 &&
            (raft_term(g->raft) != 0 || node->cluster->snapshots->installs->receiving[i] != NULL))
            sim_wrong(node->sim, "group %u: %s takes part while a wider group has its slots", i, node->name);
    }
    if (n_held != store_n_partitions(w->store))
        sim_wrong(node->sim, "the groups of %s have %u partitions in total", node->name, n_held);
}

/* check_owed() checks that a node which has had a committed split on its disk keeps it until it has applied it. */
static void check_owed(struct sim_node *node)
{
    SIM_GROUPS_EACH (i, node->sim) {
        const struct group *g = &node->wal_node->groups[i];
        uint32_t depth = node->owed[i].depth;

        if (depth == 0 || node->owed[i].node_id != node->id) continue;
        const struct group *child = &node->wal_node->groups[group_map_child(&node->wal_node->map, i, depth - 1)];

        if (g->depth < depth ? !has_entry(g, node->sim->splits[i][depth - 1]) : child->applied == 0 && !child->has_left)
            sim_wrong(node->sim, "group %u: %s has discarded a committed split without applying it", i, node->name);
    }
}

void splits_check(struct sim_node *node)
{
    if (node->sim->setup.n_doublings == 0) return;
    check_ranges(node);
    check_owed(node);
    note_entries(node);
    strand_follower(node);
}

void splits_check_end(struct sim *sim)
{
    if (sim->n_splits != sim_max_groups(sim) - sim->setup.n_groups)
        sim_wrong(sim, "the cluster has %u groups after the faults have ended, but should have %u",
                  sim->setup.n_groups + sim->n_splits, sim_max_groups(sim));
}
