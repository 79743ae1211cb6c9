/* This file breaks one link of a healthy cluster, permanently or repeatedly. No group may move, because that would
 * empty it. Each node must serve all groups or withdraw from the load balancers, and its readiness must not flap. */
#include "tests/sim_cache/sim_cache.h"

#define WITHDRAW_MS 20000u
#define FLAP_MS 50000u
#define RESTORE_MS 30000u

struct link {
    uint32_t a, b;
    uint64_t owners[N_GROUPS];
    bool is_withdrawn[N_NODES];
    uint32_t n_withdrawals[N_NODES];
};

static bool is_withdrawn(const struct node *node) { return node->cluster->membership->fitness.own.is_withdrawn; }

static void watch_nodes(struct link *link, uint64_t duration_ms)
{
    for (uint64_t ms = 0; ms < duration_ms && sim.wrong[0] == '\0'; ms += 100) {
        uint32_t n_ready = 0;

        run_for(100);
        for (uint32_t i = 0; i < sim.n_joined; i++) {
            const struct node *node = &sim.nodes[i];

            n_ready += !is_withdrawn(node);
            if (is_withdrawn(node) && !link->is_withdrawn[i] && ++link->n_withdrawals[i] > 1)
                report_wrong("the readiness of node %u flaps", i);
            link->is_withdrawn[i] = is_withdrawn(node);
            if (memcmp(link->owners, node->cache->table.owners, sizeof link->owners) != 0)
                report_wrong("a broken link has moved a group");
        }
        if (3 * n_ready < sim.n_joined) report_wrong("only %u nodes are ready", n_ready);
    }
}

/* Half of the links end at the coordinator, to which the other end seems to be lost. */
static struct link choose_link(void)
{
    struct link link = {.a = draw(sim.n_joined)};
    bool is_at_coordinator = draw(2);

    for (uint32_t i = 0; is_at_coordinator && i < sim.n_joined; i++)
        if (sim.nodes[i].cache->leases[N_GROUPS].generation != 0) link.a = i;
    link.b = (link.a + 1 + draw(sim.n_joined - 1)) % sim.n_joined;
    memcpy(link.owners, sim.nodes[0].cache->table.owners, sizeof link.owners);
    return link;
}

static void cut_link(const struct link *link, uint64_t until_ms)
{
    sim.cut_until_ms[link->a][link->b] = sim.cut_until_ms[link->b][link->a] = until_ms;
}

static void check_ready_nodes(void)
{
    for (uint32_t i = 0; i < sim.n_joined; i++) {
        struct cluster_view view;

        sim.current = &sim.nodes[i];
        cluster_view(sim.current->cluster, &view);
        if (view.quorum == is_withdrawn(sim.current))
            report_wrong("node %u is %s, but: %s", i, view.quorum ? "not ready" : "ready",
                         view.quorum ? "it serves all groups" : view.why);
    }
}

/* The coordinator must not stay behind the broken link, because it must replace the next node that is lost. */
void links_cut(void)
{
    struct link link = choose_link();
    uint32_t lost = 0;

    cut_link(&link, UINT64_MAX);
    watch_nodes(&link, WITHDRAW_MS);
    check_ready_nodes();
    sim.counts[COUNT_BROKEN_LINKS]++;
    if (sim.n_joined < 5) return;
    while (lost == link.a || lost == link.b) lost++;
    node_end(&sim.nodes[lost], false);
    await_owners();
}

void links_flap(void)
{
    struct link link = choose_link();
    uint64_t down_ms = 3000 + draw(12000), up_ms = 1000 + draw((uint32_t)down_ms - 1000);

    for (uint64_t ms = 0; ms < FLAP_MS; ms += down_ms + up_ms) {
        cut_link(&link, sim.now_ms + down_ms);
        watch_nodes(&link, down_ms + up_ms);
    }
    watch_nodes(&link, RESTORE_MS);
    check_ready_nodes();
    sim.counts[COUNT_FLAPPING_LINKS]++;
}
