/* Usage: sim_cache [-n NODES] FROM [TO] [-1]
 *
 * This program simulates a cluster in cache mode for each seed. With -1, it does not repeat the first seed. With -n,
 * it runs a large cluster with few faults instead, and checks its packets while it is idle. */
#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>

#include "core/base/log.h"
#include "plugins/internal/keyspace/keyspace.h"
#include "plugins/internal/scripting/script.h"
#include "plugins/internal/scripting/scripting.h"
#include "tests/kit/commands_kit.h"
#include "tests/sim_cache/sim_cache.h"

#define N_FAULTS 12u
#define RESUME_MS 5000u                /* Writes must resume within this time after the loss of a node. */
#define RECOVER_MS 20000u              /* The cluster must serve all groups within this time after the last fault. */
#define STOP_MS (2000u + 3 * LEASE_MS) /* This is the limit of a graceful stop in scaling.c. */

struct simulation sim;

void report_wrong(const char *format, ...)
{
    va_list args;

    if (sim.wrong[0] != '\0') return;
    int n = snprintf(sim.wrong, sizeof sim.wrong, "at %" PRIu64 " ms: ", sim.now_ms);

    va_start(args, format);
    vsnprintf(sim.wrong + n, sizeof sim.wrong - (size_t)n, format, args);
    va_end(args);
}

/* step() returns the number of groups that have an owner. A paused node counts, because it may continue at once. */
static uint32_t step(void)
{
    uint32_t n_owned = 0;

    nodes_step();
    for (uint32_t group = 0; group < N_GROUPS; group++) {
        uint32_t n = 0;

        for (struct node *node = sim.nodes; node < sim.nodes + sim.n_nodes; node++) {
            if (!node_may_use(node, group)) continue;
            if (settings_sim_is_behind(&node->settings))
                report_wrong("%s holds a lease under version %" PRIu64
                             " of the settings, after an OK for version %" PRIu64,
                             node->name, node->settings.version, sim.settings.ok_version);
            n++;
        }
        if (n > 1) report_wrong("%u nodes hold the lease of group %u", n, group);
        n_owned += n;
    }
    return n_owned;
}

void run_for(uint64_t ms)
{
    for (uint64_t end_ms = sim.now_ms + ms; sim.now_ms < end_ms && sim.wrong[0] == '\0';) step();
}

/* is_settled() returns true if enough nodes vote, and all running nodes have their share of the groups. */
static bool is_settled(void)
{
    uint32_t n_up = 0, least = N_GROUPS, most = 0, n_voters = 0;

    for (struct node *node = sim.nodes; node < sim.nodes + sim.n_nodes; node++) {
        uint32_t n = 0;

        if (!node->is_up) continue;
        for (uint32_t group = 0; group < N_GROUPS; group++) n += node_may_use(node, group);
        least = n < least ? n : least;
        most = n > most ? n : most;
        n_voters += node->cache->nodes[CACHE_SELF].is_voter;
        n_up++;
    }
    return n_up > 0 && (n_voters == n_up || (sim.lists == LISTS_SEEDS && n_voters >= 4)) && most - least <= 1;
}

static void settle(const char *after)
{
    uint64_t start_ms = sim.now_ms, end_ms = start_ms + RECOVER_MS + 3000 * sim.n_nodes;
    uint32_t n_written = 0;

    while (sim.wrong[0] == '\0' && (step() < N_GROUPS || !is_settled() || n_written < N_KEYS)) {
        n_written = 0;
        for (uint32_t key = 0; key < N_KEYS; key++) n_written += sim.written_ms[key] > start_ms;
        if (sim.now_ms > end_ms) report_wrong("the cluster does not recover after %s", after);
    }
}

static void report_settings(const char *text) { report_wrong("%s", text); }

static void await_settings(void)
{
    uint64_t end_ms = sim.now_ms + RECOVER_MS;

    for (uint32_t i = 0; i < sim.n_nodes && sim.wrong[0] == '\0';) {
        const struct settings_sim_node *node = &sim.nodes[i].settings;

        if (settings_sim_is_settled(node, &sim.nodes[0].settings)) i++;
        else if (sim.now_ms <= end_ms) step();
        else report_wrong("the settings of %s do not follow the files: %s", node->name, node->protocol->obstacle);
    }
    sim.counts[COUNT_SETTINGS_OK] = sim.settings.n_ok;
    sim.counts[COUNT_SETTINGS_REFUSED] = sim.settings.n_refused;
    sim.counts[COUNT_SETTINGS_UNCERTAIN] = sim.settings.n_uncertain;
    sim.counts[COUNT_SETTINGS_EDITS] = sim.settings.n_edits;
}

static void cut(uint32_t mask, bool both_ways, uint64_t ms)
{
    for (uint32_t i = 0; i < sim.n_nodes; i++)
        for (uint32_t k = 0; k < sim.n_nodes; k++)
            if ((mask >> i & 1) != (mask >> k & 1) && (both_ways || (mask >> i & 1)))
                sim.cut_until_ms[i][k] = sim.now_ms + ms;
}

static uint32_t first_nodes(uint32_t n) { return (1u << n) - 1; }

static void list_everywhere(uint32_t listed)
{
    for (uint32_t i = 0; i < sim.n_nodes; i++) node_discover(&sim.nodes[i], listed);
}

/* Three nodes that start and know only each other are a new installation by definition (cluster.expect). So either all
 * erratic lists name the first three nodes, or only two nodes have lists without any rule. */
static void change_list(uint32_t i, uint32_t listed)
{
    if (sim.n_nodes > 3 && sim.has_common_nodes) listed |= first_nodes(3);
    else if (sim.n_nodes > 3 && i >= 2) listed = first_nodes(sim.n_joined);
    node_discover(&sim.nodes[i], listed);
}

static void start_all(void)
{
    for (uint32_t i = 0; i < sim.n_joined; i++) {
        struct node *node = &sim.nodes[i];

        if (node->is_up) continue;
        if (sim.lists == LISTS_SEEDS) node_discover(node, first_nodes(3));
        else if (node->listed == 0 || draw(2)) node_discover(node, first_nodes(sim.n_joined));
        node_boot(node);
    }
}

static void add_nodes(uint32_t n)
{
    sim.n_joined = sim.n_joined + n < sim.n_nodes ? sim.n_joined + n : sim.n_nodes;
    start_all();
}

static void restart_some(uint32_t mask)
{
    sim.counts[COUNT_MAJORITIES] += 2 * (uint32_t)__builtin_popcount(mask) > sim.n_nodes;
    for (uint32_t i = 0; i < sim.n_nodes; i++)
        if (mask >> i & 1) node_end(&sim.nodes[i], false);
    run_for(draw(2) ? 0 : draw(3000));
    start_all();
}

/* divide_for_long() gives each side of a partition the time to change its voters, or to form a cluster. Nodes restart
 * meanwhile, and some of them return on the other side. */
static void divide_for_long(uint32_t side)
{
    for (uint32_t round = 0; round < 2; round++) {
        uint32_t ms = 5000 + draw(10000), moved = 1u << draw(sim.n_joined);

        memset(sim.cut_until_ms, 0, sizeof sim.cut_until_ms);
        cut(side, true, ms + 3000);
        for (uint32_t i = 0; sim.lists == LISTS_ERRATIC && i < sim.n_joined; i++)
            if (draw(4) != 0) change_list(i, side >> i & 1 ? side : ~side);
        add_nodes(draw(5));
        if (draw(2)) restart_some(draw(2) ? side : draw(1u << sim.n_nodes));
        run_for(ms);
        node_end(&sim.nodes[__builtin_ctz(moved)], draw(2));
        side ^= moved;
    }
    start_all();
}

/* outgrow_first_nodes() cuts off some of the first nodes, before or after the cluster grows. Then either they restart,
 * or the others do. Random faults seldom meet in this way. */
static void outgrow_first_nodes(void)
{
    uint32_t side = first_nodes(1 + draw(3));

    if (draw(2)) {
        add_nodes(N_NODES);
        run_for(12000);
    }
    cut(side, true, 12000);
    add_nodes(2 + draw(3));
    restart_some(draw(2) ? side : ~side);
    run_for(9000);
}

static void inject_fault(void)
{
    uint32_t i = draw(sim.n_joined), mask = draw(1u << sim.n_nodes), ms = draw(2) ? draw(2500) : draw(7000);

    if (sim.lists == LISTS_ERRATIC) change_list(draw(sim.n_joined), draw(1u << sim.n_nodes));
    switch (draw(sim.lists == LISTS_COMPLETE ? 11 : 14)) {
    case 0: sim.nodes[i].paused_until_ms = sim.now_ms + ms; break;
    case 1: cut(1u << i, true, ms); break;
    case 2: cut(mask, draw(2), ms); break;
    case 3: sim.cut_until_ms[i][draw(sim.n_nodes)] = sim.now_ms + 2 * ms; break;
    case 4:
        for (uint32_t k = 0; k < sim.n_nodes; k++) sim.nodes[k].paused_until_ms = sim.now_ms + ms;
        break;
    case 5: /* The other nodes take over the groups of a paused node, and then forget that. */
        sim.nodes[i].paused_until_ms = sim.now_ms + 4000 + ms;
        run_for(4000);
        restart_some(((1u << sim.n_nodes) - 1) & ~(1u << i));
        break;
    case 7:
    case 8: /* Two nodes compete for a lease, and the nodes between them forget which of them has it. */
        mask = draw(sim.n_nodes);
        sim.cut_until_ms[i][mask] = sim.cut_until_ms[mask][i] = sim.now_ms + 4000 + ms;
        run_for(3000);
        restart_some(((1u << sim.n_nodes) - 1) & ~(1u << i | 1u << mask));
        break;
    case 6: node_end(&sim.nodes[i], draw(2)); break;
    case 9:
    case 10: restart_some(mask); break;
    case 11: add_nodes(1 + draw(4)); break;
    default: divide_for_long(draw(2) ? mask : first_nodes(1 + draw(3)));
    }
}

/* force_formation() is the operator's remedy once the missing nodes are known to have stopped. */
static void force_formation(void)
{
    run_for(3 * LEASE_MS);
    sim.counts[COUNT_FORCED] += cache_force_formation(sim.nodes[0].cluster, false, &(struct error){0}) == 0;
}

void await_owners(void)
{
    for (uint64_t lost_ms = sim.now_ms; sim.wrong[0] == '\0' && step() < N_GROUPS;)
        if (sim.now_ms > lost_ms + RESUME_MS) report_wrong("a group has no owner 5 s after the loss of a node");
}

static void lose_one_node(void)
{
    uint32_t i = draw(sim.n_nodes);

    if (draw(2)) cut(1u << i, true, 2 * RESUME_MS);
    node_end(&sim.nodes[i], false);
    await_owners();
    settle("the loss of a node");
}

/* replace_first_node() returns while both the new node and its lost predecessor are voters. */
static void replace_first_node(void)
{
    struct node *node = &sim.nodes[0];

    node_end(node, false);
    node->name[0] = 'r';
    node_boot(node);
    list_everywhere(first_nodes(sim.n_nodes));
    for (uint64_t end_ms = sim.now_ms + RECOVER_MS; sim.wrong[0] == '\0' && !node->cache->nodes[CACHE_SELF].is_voter;) {
        step();
        if (sim.now_ms > end_ms) report_wrong("a node with a new name does not become a voter");
    }
}

/* Most nodes return under new names, as the pods of a Deployment do, so the old voters never have a majority again.
 * Unless they have announced their stop, that looks like a partition. */
static void replace_most_nodes(void)
{
    bool is_graceful = draw(2);

    start_all();
    run_for(2 * RESUME_MS); /* The last cut ends meanwhile. */
    settle("the return of a node");
    if (!is_graceful && draw(2)) replace_first_node();
    for (uint32_t i = 1 + draw((sim.n_nodes - 1) / 2); i < sim.n_nodes; i++) {
        node_end(&sim.nodes[i], is_graceful);
        sim.nodes[i].name[0] = 'r';
    }
    run_for(draw(8000));
    start_all();
    list_everywhere(first_nodes(sim.n_nodes));
    if (!is_graceful) force_formation();
    settle("the replacement of most nodes");
}

/* stop_scaled_away() ends the nodes beyond `count` that no longer vote, and returns the number that still run. */
static uint32_t stop_scaled_away(uint32_t count)
{
    uint32_t n_up = 0;

    for (struct node *node = sim.nodes + count; node < sim.nodes + sim.n_nodes; node++) {
        sim.current = node;
        if (node->is_up && cache_release_all(node->cluster, clock_boot_ms()) == 0) node_end(node, true);
        n_up += node->is_up;
    }
    return n_up;
}

/* start_anew() forms a cluster of the first n nodes, with numbered names and complete lists. */
static void start_anew(uint32_t n)
{
    for (uint32_t i = 0; i < sim.n_nodes; i++) {
        node_end(&sim.nodes[i], false);
        snprintf(sim.nodes[i].name, sizeof sim.nodes[i].name, "n%u", i);
    }
    sim.lists = LISTS_COMPLETE;
    sim.n_joined = n;
    list_everywhere(first_nodes(n));
    memset(sim.cut_until_ms, 0, sizeof sim.cut_until_ms);
    start_all();
    settle("its second start");
}

/* terminate() stops a node as SIGTERM does. */
static void terminate(struct node *node)
{
    for (uint64_t end_ms = sim.now_ms + STOP_MS; sim.now_ms < end_ms && sim.wrong[0] == '\0'; run_for(50)) {
        sim.current = node;
        if (cache_release_all(node->cluster, clock_boot_ms()) == 0) break;
    }
    node_end(node, true);
}

/* restart_in_turn() gives the kept nodes a list of only themselves. */
static void restart_in_turn(uint32_t kept, bool must_serve, const char *after)
{
    for (uint32_t i = 0; i < sim.n_nodes; i++) {
        if (!(kept >> i & 1)) continue;
        terminate(&sim.nodes[i]);
        node_discover(&sim.nodes[i], kept);
        node_boot(&sim.nodes[i]);
        if (must_serve) settle(after);
        else run_for(draw(3000));
    }
}

/* shorten_lists() stops all but three nodes, and restarts these in turn with the shorter list. A cluster of four must
 * continue, even if the fourth node has crashed. A larger one must form again without an operator. */
static void shorten_lists(void)
{
    uint32_t n = draw(2) ? 4 : sim.n_nodes, kept = first_nodes(n);

    start_anew(n);
    while (__builtin_popcount(kept) > 3) kept &= ~(1u << draw(n));
    for (uint32_t i = 0; i < n; i++) {
        if (kept >> i & 1) continue;
        if (n == 4 && draw(2)) node_end(&sim.nodes[i], false);
        else terminate(&sim.nodes[i]);
    }
    run_for(draw(2) ? 200 : 200 + draw(4000));
    restart_in_turn(kept, n == 4, "a restart with a shorter list");
    settle("all lists were shortened");
}

/* outgrow_suspended_seed() adds nodes while a seed is suspended. Then the seeds restart behind a partition. */
static void outgrow_suspended_seed(void)
{
    start_anew(3);
    sim.lists = LISTS_SEEDS;
    add_nodes(1);
    settle("the start of a fourth node");
    terminate(&sim.nodes[draw(3)]);
    while (sim.n_joined < sim.n_nodes) node_boot(&sim.nodes[sim.n_joined++]);
    run_for(8000);
    cut(first_nodes(3), true, 7000);
    restart_some(first_nodes(3));
    run_for(6000);
}

/* scale_down() starts a cluster with numbered names, and stops any number of its nodes at once. Without a partition,
 * the others must serve although discovery still lists all nodes. */
static void scale_down(void)
{
    const struct cluster_scale scale = {.prefix = "n", .count = 1 + draw(sim.n_nodes - 1)};
    bool has_partition = draw(2);

    start_anew(sim.n_nodes);
    for (uint32_t i = 0; i < sim.n_nodes; i++) cluster_scaled(sim.nodes[i].cluster, &scale);
    for (uint64_t end_ms = sim.now_ms + 120000; sim.wrong[0] == '\0' && stop_scaled_away(scale.count) > 0;) {
        if (has_partition && draw(100) == 0) cut(draw(1u << sim.n_nodes), draw(2), draw(4000));
        run_for(50);
        if (sim.now_ms > end_ms) report_wrong("the nodes that were scaled away do not leave");
    }
    if (has_partition) list_everywhere(first_nodes(scale.count));
    if (has_partition) force_formation();
    settle("a scale-down");
}

/* await_contact() returns as soon as each of the first n nodes has a heartbeat of all of them. */
static void await_contact(uint32_t n)
{
    uint64_t end_ms = sim.now_ms + RECOVER_MS;

    for (uint32_t i = 0; i < n && sim.wrong[0] == '\0';) {
        sim.current = &sim.nodes[i];
        if (cache_count_nodes(sim.current->cache, 0, clock_boot_ms()) >= n) i++;
        else step();
        if (sim.now_ms > end_ms) report_wrong("the nodes do not reach each other");
    }
}

/* remove_voter() stops one of the first three of four nodes, and at once begins to restart the others. */
static void remove_voter(const char *after)
{
    uint32_t i = draw(3);

    terminate(&sim.nodes[i]);
    run_for(70);
    restart_in_turn(first_nodes(4) & ~(1u << i), true, after);
}

/* The fourth node loses its vote behind a partition, and has not regained it when a voter stops. */
static void stop_before_voter_is_added(void)
{
    start_anew(3);
    add_nodes(1);
    if (draw(4) == 3) list_everywhere(first_nodes(4)); /* A listed node is suspended instead of removed. */
    settle("the start of a fourth node");
    run_for(LEASE_MS);
    cut(1u << 3, draw(2), RECOVER_MS);
    for (uint32_t i = 0; i < RECOVER_MS / STEP_MS && sim.nodes[0].cache->table.n_voters > 3; i++) step();
    memset(sim.cut_until_ms, 0, sizeof sim.cut_until_ms);
    await_contact(4);
    run_for(draw(1000));
    remove_voter("a stop before a voter was added");
}

static void stop_before_majority_returns(void)
{
    start_anew(4);
    cut(first_nodes(2), true, 2 * LEASE_MS);
    run_for(2 * LEASE_MS - draw(300));
    remove_voter("a stop at the end of a partition");
}

static void stop_before_voter_is_admitted(void)
{
    start_anew(3);
    terminate(&sim.nodes[0]);
    node_boot(&sim.nodes[0]);
    await_contact(3);
    run_for(draw(1000));
    terminate(&sim.nodes[1 + draw(2)]);
    settle("a stop before a restarted voter was admitted");
}

/* A new node makes the coordinator add the suspended voter again, which a stopping voter must prevent. */
static void restart_while_node_joins(void)
{
    start_anew(4);
    terminate(&sim.nodes[0]);
    run_for(2 * LEASE_MS);
    node_boot(&sim.nodes[sim.n_joined++]);
    run_for(LEASE_MS - draw(1000));
    node_end(&sim.nodes[1], true);
    run_for(LEASE_MS);
    node_boot(&sim.nodes[1]);
    settle("a restart while a node joined");
}

/* stop_without_delay() stops a healthy cluster, at once or in turn. Only one of four voters has a reason to wait. */
static void stop_without_delay(void)
{
    uint32_t n = 3 + draw(sim.n_nodes - 2), pause_ms = draw(2) * draw(2500);

    start_anew(n);
    run_for(LEASE_MS);
    for (uint32_t i = 0; (n == 4 || pause_ms == 0) && i < n; i++) {
        sim.current = &sim.nodes[i];
        cache_release_all(sim.current->cluster, clock_boot_ms());
    }
    for (uint32_t i = 0; i < n; i++) {
        uint64_t start_ms = sim.now_ms;

        terminate(&sim.nodes[i]);
        if (sim.now_ms > start_ms + 300) report_wrong("node %u of %u delays a full stop", i + 1, n);
        run_for(pause_ms);
    }
}

/* stop_gracefully() stops voters at moments at which the cluster needs them for a little longer. */
static void stop_gracefully(uint64_t seed)
{
    static void (*const cases[])(void) = {restart_while_node_joins, stop_before_voter_is_added,
                                          stop_before_voter_is_admitted, stop_before_majority_returns,
                                          stop_without_delay};

    while (sim.n_nodes < 5) sim.nodes[sim.n_nodes++].rate_percent = 100;
    cases[seed % (sizeof cases / sizeof *cases)]();
}

static void break_link(uint64_t seed)
{
    if (seed % 3 == 0) return;
    start_anew(3 + draw(sim.n_nodes - 2));
    run_for(2 * LEASE_MS);
    if (seed % 3 == 1) links_cut();
    else links_flap();
}

static void run_seed(uint64_t seed)
{
    memset(&sim, 0, sizeof sim);
    random_seed(&sim.random, seed);
    sim.now_ms = 10000;
    sim.n_nodes = 3 + draw(N_NODES - 2);
    sim.lists = seed % LISTS;
    sim.n_joined = sim.lists == LISTS_COMPLETE ? sim.n_nodes : 3;
    sim.has_common_nodes = draw(2);
    clients_reset();
    settings_sim_init(&sim.settings, seed, report_settings);
    for (uint32_t i = 0; i < sim.n_nodes; i++) {
        snprintf(sim.nodes[i].name, sizeof sim.nodes[i].name, "n%u-%u", i, draw(1000));
        sim.nodes[i].rate_percent = draw(2) ? 90 + 20 * draw(2) : 90 + draw(21);
    }
    start_all();
    settle("its start");
    sim.settings.is_active = true;
    if (sim.n_joined < sim.n_nodes && draw(2)) outgrow_first_nodes();
    for (uint32_t i = 0; i < N_FAULTS; i++) {
        inject_fault();
        run_for(draw(5000));
    }
    sim.settings.is_active = false;
    add_nodes(N_NODES);
    if (sim.lists != LISTS_SEEDS) list_everywhere(first_nodes(sim.n_nodes));
    run_for(14000); /* The last fault ends meanwhile. */
    settle("the faults");
    await_settings();
    lose_one_node();
    if (sim.lists != LISTS_SEEDS) replace_most_nodes();
    if (sim.lists == LISTS_COMPLETE) scale_down();
    else if (sim.lists == LISTS_SEEDS && sim.n_nodes > 5) outgrow_suspended_seed();
    else if (sim.n_nodes > 3) shorten_lists();
    stop_gracefully(seed);
    break_link(seed);
    for (uint32_t i = 0; i < sim.n_nodes; i++) node_end(&sim.nodes[i], false);
}

/* ---- a large cluster --------------------------------------------------------------------------------------------- */

/* count_idle_packets() expects three packets for each pair of nodes and each interval, and no gap in any lease. */
static void count_idle_packets(void)
{
    uint32_t n = sim.n_nodes, limit = n >= 20 ? 9 * (n - 1) / 2 : 90;

    sim.is_idle = true;
    run_for(LEASE_MS);
    sim.n_packets = 0;
    for (uint32_t ms = 0; ms < 6000; ms += STEP_MS)
        if (step() < N_GROUPS) report_wrong("a lease of an idle cluster has expired");
    printf("       an idle node sends %" PRIu64 " packets per second\n", sim.n_packets / 6 / n);
    if (sim.n_packets / 6 / n > limit) report_wrong("an idle node sends more than %u packets per second", limit);
}

static bool all_route_around(const struct node *lost, uint32_t group)
{
    for (const struct node *node = sim.nodes; node < sim.nodes + sim.n_nodes; node++) {
        if (node == lost) continue;
        uint64_t id = leader_of(node->cluster, group);

        if (id == 0 || id == lost->cache->wal_node->self) return false;
    }
    return true;
}

/* pause_owner() expects a successor when the grants have expired. A coordinator must be replaced first. */
static void pause_owner(uint32_t group)
{
    struct node *owner = sim.nodes;
    uint64_t start_ms = sim.now_ms;

    for (struct node *node = sim.nodes; node < sim.nodes + sim.n_nodes; node++)
        if (node_may_use(node, group)) owner = node;
    uint64_t limit_ms = owner->cache->leases[N_GROUPS].is_wanted ? RESUME_MS : LEASE_MS * 5 / 4 + 200;

    owner->paused_until_ms = start_ms + RESUME_MS;
    while (sim.wrong[0] == '\0' && !all_route_around(owner, group)) {
        step();
        if (sim.now_ms > start_ms + limit_ms)
            report_wrong("a paused owner is not replaced in %" PRIu64 " ms", limit_ms);
    }
    printf("       a paused owner is replaced after %" PRIu64 " ms\n", sim.now_ms - start_ms);
    run_for(owner->paused_until_ms - sim.now_ms);
}

static void run_large(uint64_t seed, uint32_t n_nodes)
{
    memset(&sim, 0, sizeof sim);
    random_seed(&sim.random, seed);
    sim.now_ms = 10000;
    sim.n_nodes = n_nodes;
    clients_reset();
    settings_sim_init(&sim.settings, seed, report_settings);
    for (uint32_t i = 0; i < n_nodes; i++) {
        snprintf(sim.nodes[i].name, sizeof sim.nodes[i].name, "n%u-%u", i, draw(1000));
        sim.nodes[i].rate_percent = 100;
    }
    for (struct node *node = sim.nodes; node < sim.nodes + n_nodes; node++) {
        node_discover(node, (UINT64_C(1) << n_nodes) - 1);
        node_boot(node);
    }
    settle("its start");
    count_idle_packets();
    pause_owner(draw(N_GROUPS));
    sim.is_idle = false;
    settle("a pause");
    node_end(&sim.nodes[draw(n_nodes)], false);
    settle("the loss of a node");
    for (uint32_t i = 0; i < n_nodes; i++) node_end(&sim.nodes[i], false);
}

static void run_any(uint64_t seed, uint32_t n_nodes) { n_nodes != 0 ? run_large(seed, n_nodes) : run_seed(seed); }

int main(int argc, char **argv)
{
    static const char *const names[COUNTS] = {"reads with a value",
                                              "new generations",
                                              "resumed generations",
                                              "uncertain writes",
                                              "changes of voters",
                                              "restarts of a majority",
                                              "changes of a list",
                                              "forced formations",
                                              "changed settings",
                                              "refused changes of settings",
                                              "uncertain changes of settings",
                                              "edits of settings",
                                              "permanently broken links",
                                              "flapping links"};
    uint32_t n_nodes = argc > 2 && strcmp(argv[1], "-n") == 0 ? (uint32_t)atoi(argv[2]) : 0;

    if (n_nodes != 0) argc -= 2, argv += 2;
    if (n_nodes != 0 && (n_nodes < 3 || n_nodes > NODES_MAX)) {
        fprintf(stderr, "sim_cache: -n expects a number from 3 to %u\n", NODES_MAX);
        return 2;
    }
    bool repeats = strcmp(argv[argc - 1], "-1") != 0;
    uint64_t from = argc > 1 ? strtoull(argv[1], NULL, 10) : 1, counts[COUNTS] = {0}, n_bad = 0, all_ms = 0;
    uint64_t to = argc - !repeats > 2 ? strtoull(argv[2], NULL, 10) : from;

    log_level_set(LOOM_LOG_ERROR);
    script_host = &scripting_host;
    command_register(keyspace_key_commands);
    commands_kit_register_all();
    clock_simulate(node_clock_us, NULL, UINT64_C(1700000000000000));
    random_simulate(&sim.random);
    for (uint64_t seed = from; seed <= to; seed++) {
        run_any(seed, n_nodes);
        uint64_t digest = sim.digest;

        if (repeats && seed == from && sim.wrong[0] == '\0') run_any(seed, n_nodes);
        if (sim.digest != digest) report_wrong("the same seed went another way");
        printf("%s seed %" PRIu64 ": %u nodes, lists of kind %u\n", sim.wrong[0] ? "not ok" : "ok    ", seed,
               sim.n_nodes, (unsigned)(seed % LISTS));
        if (sim.wrong[0] != '\0') printf("       %s\n", sim.wrong);
        fflush(stdout);
        n_bad += sim.wrong[0] != '\0';
        all_ms += sim.now_ms;
        for (int i = 0; i < COUNTS; i++) counts[i] += sim.counts[i];
    }
    for (int i = 0; i < COUNTS; i++) printf("count of %s: %" PRIu64 "\n", names[i], counts[i]);
    printf("%" PRIu64 " simulated seconds\n%" PRIu64 " passed, %" PRIu64 " failed\n", all_ms / 1000,
           to - from + 1 - n_bad, n_bad);
    return n_bad != 0;
}
