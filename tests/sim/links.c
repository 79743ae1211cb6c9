/* This file breaks one link of a calm cluster, permanently or repeatedly. Leadership must move to the nodes that reach
 * both ends, without moving back and forth, and must return when the link works again. */
#include "plugins/internal/cluster/placement/plan.h"
#include "tests/sim/sim_private.h"

#define SECOND_US UINT64_C(1000000)
#define HEAL_US (20 * SECOND_US)   /* All nodes must serve this long after a cut. */
#define SILENCE_US (5 * SECOND_US) /* The cluster bus closes a dead connection within this time. */
#define SERVE_US (4 * SECOND_US)
#define FLAP_US (45 * SECOND_US)
#define RETURN_US ((FITNESS_PROBATION_MS + 15000) * UINT64_C(1000))
#define WATCH_US 100000u

struct link {
    uint32_t a, b;
    /* For each group, its last leader and the times of its last two changes. */
    struct sim_node *leaders[SIM_IDS_MAX];
    uint64_t changed_us[SIM_IDS_MAX][2];
};

uint64_t links_cut_us(const struct sim_setup *setup) { return setup->link == SIM_LINK_CUT ? HEAL_US + SERVE_US : 0; }

static struct sim_node *leading_node(struct sim *sim, uint32_t group)
{
    struct cluster_group view;

    for (struct sim_node *node = sim->nodes; node < sim->nodes + sim->setup.n_nodes; node++)
        if (node->up && cluster_group(node->cluster, group, &view) && view.leads) return node;
    return NULL;
}

/* choose_link() begins at the leader of the first group, so that there is something to move. */
static struct link choose_link(struct sim *sim)
{
    const struct sim_node *leader = leading_node(sim, 0);
    uint32_t n = sim->setup.n_nodes, a = leader != NULL ? leader->index : 0;

    return (struct link){.a = a, .b = (a + 1 + (uint32_t)sim_below(sim, n - 1)) % n};
}

static void set_link(struct sim *sim, const struct link *link, bool is_cut)
{
    sim->deaf[link->a][link->b] = sim->deaf[link->b][link->a] = is_cut;
}

static void watch_leaders(struct sim *sim, struct link *link, uint64_t duration_us)
{
    for (uint64_t us = 0; us < duration_us && sim->result->wrong[0] == 0; us += WATCH_US) {
        sim_run_for(sim, WATCH_US);
        for (uint32_t group = 0; group <= sim_max_groups(sim); group++) {
            struct sim_node *leader = leading_node(sim, group), *former = link->leaders[group];
            uint64_t *changed_us = link->changed_us[group];

            if (leader == NULL || leader == former) continue;
            link->leaders[group] = leader;
            if (former == NULL) continue;
            if (changed_us[0] != 0 && sim->now_us < changed_us[0] + 60 * SECOND_US)
                sim_wrong(sim, "group %u changes its leader three times in a minute", group);
            changed_us[0] = changed_us[1];
            changed_us[1] = sim->now_us;
        }
    }
}

static void check_all_serve(struct sim *sim, const struct link *link)
{
    for (struct sim_node *node = sim->nodes; node < sim->nodes + sim->setup.n_nodes; node++) {
        struct cluster_view view;

        if (!node->up) continue;
        cluster_view(node->cluster, &view);
        if (!view.quorum || fitness_of(node->cluster, node->id).is_withdrawn)
            sim_wrong(sim, "%s does not serve while the link between %s and %s is broken: %s", node->name,
                      sim->nodes[link->a].name, sim->nodes[link->b].name, view.why);
    }
}

void links_cut(struct sim *sim)
{
    struct link link = choose_link(sim);
    const struct sim_result *result = sim->result;

    set_link(sim, &link, true);
    if (sim_below(sim, 4) == 0) sim->deaf[link.a][link.b] = false; /* It fails in one direction. */
    watch_leaders(sim, &link, SILENCE_US);
    net_lose(sim, link.a, link.b);
    watch_leaders(sim, &link, HEAL_US - SILENCE_US);
    uint64_t n_answered = result->answered, n_failed = result->failed + result->unknown;

    check_all_serve(sim, &link);
    watch_leaders(sim, &link, SERVE_US);
    if (result->answered == n_answered || result->failed + result->unknown != n_failed)
        sim_wrong(sim, "commands fail 20 s after one link has broken");
    sim->result->counts[COUNT_BROKEN_LINKS]++;
}

/* Half of the links are never down for as long as a leader waits before it yields. */
void links_flap(struct sim *sim)
{
    struct link link = choose_link(sim);
    uint64_t down_us = (sim->setup.seed % 2 == 0 ? 4 : 7 + sim_below(sim, 3)) * SECOND_US;
    uint64_t up_us = 3 * SECOND_US + sim_below(sim, down_us - 3 * SECOND_US);

    for (uint64_t us = 0; us < FLAP_US; us += down_us + up_us) {
        set_link(sim, &link, true);
        watch_leaders(sim, &link, down_us);
        if (us >= HEAL_US) check_all_serve(sim, &link);
        set_link(sim, &link, false);
        watch_leaders(sim, &link, up_us);
    }
    watch_leaders(sim, &link, RETURN_US);
    for (uint32_t group = 0; group <= sim_max_groups(sim); group++) {
        struct cluster_group view;

        if (link.leaders[group] != NULL && cluster_group(link.leaders[group]->cluster, group, &view) &&
            view.plan_step != PLAN_DONE && view.plan_step != PLAN_WAIT_OPERATOR)
            sim_wrong(sim, "group %u does not return to its preferred leader: it %s", group, view.plan);
    }
    sim->result->counts[COUNT_FLAPPING_LINKS]++;
}
