/* This file implements the clock, the fault injection and the final checks of the simulation (sim.h). */
#include "tests/sim/sim.h"

#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "core/base/clock.h"
#include "core/base/log.h"
#include "plugins/internal/cluster/group/member.h"
#include "plugins/internal/wal/write/submit_queue.h"
#include "tests/kit/scratch.h"
#include "tests/sim/sim_private.h"

#define DIAL_US 50000
#define GRACE_US 500000
#define SETTLE_MS 3000 /* of the calm time: until then things may still go wrong for clients */

struct sim *sim_current;

void sim_wrong(struct sim *sim, const char *format, ...)
{
    va_list arguments;

    if (sim->result->wrong[0] != 0) return;
    va_start(arguments, format);
    vsnprintf(sim->result->wrong, sizeof sim->result->wrong, format, arguments);
    va_end(arguments);
}

void sim_note(struct sim *sim, uint64_t a, uint64_t b)
{
    uint64_t h = sim->result->digest ^ (a * UINT64_C(0x9e3779b97f4a7c15)) ^ (b << 1) ^ sim->now_us;

    h ^= h >> 29;
    sim->result->digest = h * UINT64_C(0xbf58476d1ce4e5b9);
}

/* ---- events -------------------------------------------------------------------------------------- */

static bool before(const struct sim_event *a, const struct sim_event *b)
{
    return a->at_us != b->at_us ? a->at_us < b->at_us : a->order < b->order;
}

void sim_at(struct sim *sim, uint64_t delay_us, struct sim_event event)
{
    size_t i = sim->n_heap++;

    event.at_us = sim->now_us + delay_us;
    event.order = sim->order++;
    if (sim->n_heap > sim->heap_capacity) {
        sim->heap_capacity = sim->heap_capacity ? sim->heap_capacity * 2 : 1024;
        sim->heap = realloc(sim->heap, sim->heap_capacity * sizeof *sim->heap);
    }
    for (; i > 0 && before(&event, &sim->heap[(i - 1) / 2]); i = (i - 1) / 2) sim->heap[i] = sim->heap[(i - 1) / 2];
    sim->heap[i] = event;
}

static struct sim_event next(struct sim *sim)
{
    struct sim_event first = sim->heap[0], last = sim->heap[--sim->n_heap];
    size_t i = 0;

    for (;;) {
        size_t child = 2 * i + 1;

        if (child >= sim->n_heap) break;
        if (child + 1 < sim->n_heap && before(&sim->heap[child + 1], &sim->heap[child])) child++;
        if (!before(&sim->heap[child], &last)) break;
        sim->heap[i] = sim->heap[child];
        i = child;
    }
    sim->heap[i] = last;
    return first;
}

static uint64_t on_clock(void *arg) { return ((struct sim *)arg)->now_us; }

/* ---- faults --------------------------------------------------------------------------------------- */

enum fault { CRASH, KILL, CUT, ONE_WAY, ISOLATE, FLAP, STALL, PAUSE, FULL, SNAPSHOT, TRANSFER, WORKER, ZONE, N_FAULTS };

static uint32_t rate_of(const struct sim_setup *setup, enum fault fault)
{
    const struct sim_faults *f = &setup->faults;
    const uint32_t rates[N_FAULTS] = {f->crash, f->kill, f->cut,      f->one_way,  f->isolate, f->flap, f->stall,
                                      f->pause, f->full, f->snapshot, f->transfer, f->worker,  f->zone};

    return rates[fault];
}

static void plan(struct sim *sim, enum fault fault)
{
    uint32_t rate = rate_of(&sim->setup, fault);

    if (rate == 0) return;
    sim_at(sim, 1 + sim_below(sim, 2 * 60000000ull / rate), (struct sim_event){.kind = EVENT_FAULT, .other = fault});
}

static void heal_later(struct sim *sim, enum fault fault, uint32_t a, uint32_t b, uint64_t within_us)
{
    sim_at(sim, 1 + sim_below(sim, within_us),
           (struct sim_event){.kind = EVENT_HEAL, .other = fault, .node = a, .life = b});
}

static void stop(struct sim *sim, struct sim_node *node, bool power)
{
    if (!node->up || node_has_paused_worker(node)) return;
    node_host_stop(node, power);
    sim_at(sim, 10000 + sim_below(sim, 4000000),
           (struct sim_event){.kind = EVENT_START, .node = node->index, .life = node->life});
}

void sim_hand_over(struct sim *sim, uint32_t group)
{
    sim_at(sim, 1, (struct sim_event){.kind = EVENT_HANDOVER, .other = group});
}

/* An operator's request would wait for the next membership tick, by which time the moment of interest has passed. */
static void hand_over(struct sim *sim, uint32_t index)
{
    uint32_t n = sim->setup.n_nodes;

    for (struct sim_node *node = sim->nodes; node < sim->nodes + n; node++) {
        if (!node->up || node->broken || node->paused || !member_leads(&node->wal_node->groups[index])) continue;
        const struct sim_node *target = &sim->nodes[(node->index + 1 + sim_below(sim, n - 1)) % n];

        if (sim->paused != NULL && sim->paused->node != node) target = sim->paused->node;
        submit_queue_set_time(node->bus_queue, node_unix_ms(node));
        member_transfer(node->bus_queue, &node->wal_node->groups[index], target->id, clock_boot_ms(),
                        &(struct error){0});
        node_turn_soon(node, 5);
    }
}

void sim_isolate(struct sim_node *node) { sim_isolate_for(node, 1 + sim_below(node->sim, 1500000)); }

void sim_isolate_for(struct sim_node *node, uint64_t us)
{
    struct sim *sim = node->sim;
    uint32_t a = node->index;

    for (uint32_t i = 0; i < sim->setup.n_nodes; i++) sim->deaf[a][i] = sim->deaf[i][a] = i != a;
    sim_at(sim, us, (struct sim_event){.kind = EVENT_HEAL, .other = ISOLATE, .node = a});
}

static void fail_zone(struct sim *sim, uint32_t zone)
{
    uint32_t n = sim->setup.n_nodes, n_zones = sim->setup.n_zones;
    bool loses_power = sim_below(sim, 2) == 0;

    sim->result->counts[COUNT_ZONE_FAILURES]++;
    for (uint32_t a = zone; a < n; a += n_zones) {
        if (loses_power) stop(sim, &sim->nodes[a], true);
        for (uint32_t b = 0; !loses_power && b < n; b++) sim->deaf[a][b] = sim->deaf[b][a] = b % n_zones != zone;
        if (!loses_power) heal_later(sim, ISOLATE, a, a, 5000000);
    }
}

static void fault(struct sim *sim, enum fault what)
{
    uint32_t n = sim->setup.n_nodes, a = (uint32_t)sim_below(sim, n), b = (a + 1 + (uint32_t)sim_below(sim, n - 1)) % n;
    struct sim_node *node = &sim->nodes[a];

    plan(sim, what);
    if (sim->setup.verbose)
        fprintf(stderr, "%8.3f s: fault %d at %s\n", (double)sim->now_us / 1e6, (int)what, node->name);
    switch (what) {
    case CRASH:
        sim->result->crashes += node->up;
        stop(sim, node, true);
        break;
    case KILL:
        sim->result->kills += node->up;
        stop(sim, node, false);
        break;
    case CUT: sim->deaf[a][b] = sim->deaf[b][a] = true; break;
    case ONE_WAY: sim->deaf[a][b] = true; break;
    case ISOLATE:
        for (uint32_t i = 0; i < n; i++) sim->deaf[a][i] = sim->deaf[i][a] = i != a;
        break;
    case FLAP: net_lose(sim, a, b); break;
    case STALL: node->stalled_until_us = sim->now_us + sim_below(sim, 2000000); break;
    case PAUSE:
        if (node->up) node->paused = true;
        sim->result->pauses++;
        break;
    case FULL: /* a node needs some room for its very first start */
        if (node->id != 0) disk_sim_capacity(node->disk, disk_sim_used(node->disk));
        break;
    case SNAPSHOT:
        if (node->up && !node->broken) wal_node_snapshot_start(node->wal_node, &(struct error){0});
        break;
    case TRANSFER:
        if (node->up && !node->broken)
            cluster_transfer(node->cluster,
                             group_map_id(&node->wal_node->map, (uint32_t)sim_below(sim, sim_max_groups(sim))),
                             sim->nodes[b].name, &(struct error){0});
        break;
    case ZONE: fail_zone(sim, a % sim->setup.n_zones); break;
    case WORKER: sim->due_pauses |= 1u << sim_below(sim, SIM_STEPS); break;
    default: break;
    }
    if (what == CUT || what == ONE_WAY || what == ISOLATE || what == PAUSE || what == FULL) {
        sim->result->cuts += what != PAUSE && what != FULL;
        heal_later(sim, what, a, b, what == PAUSE ? 2000000 : 5000000);
        if (what == FULL) sim->full_until_us = sim->now_us + 5000000;
        /* Connections that say nothing for long are given up. */
    }
}

static void heal(struct sim *sim, const struct sim_event *event)
{
    uint32_t n = sim->setup.n_nodes, a = event->node, b = (uint32_t)event->life;
    struct sim_node *node = &sim->nodes[a];

    switch ((enum fault)event->other) {
    case CUT: sim->deaf[a][b] = sim->deaf[b][a] = false; break;
    case ONE_WAY: sim->deaf[a][b] = false; break;
    case ISOLATE:
        for (uint32_t i = 0; i < n; i++) sim->deaf[a][i] = sim->deaf[i][a] = false;
        break;
    case PAUSE:
        node->paused = false;
        if (node->up) node_turn_soon(node, 1);
        if (node->up && node->sync_due) node_sync(node);
        break;
    case FULL: disk_sim_capacity(node->disk, SIZE_MAX); break;
    default: break;
    }
}

/* silence - connections over which nothing can come: after a while both ends give them up. */
static void silence(struct sim *sim)
{
    for (uint32_t a = 0; a < sim->setup.n_nodes; a++)
        for (uint32_t b = a + 1; b < sim->setup.n_nodes; b++)
            if ((sim->deaf[a][b] || sim->deaf[b][a]) && sim_below(sim, 40) == 0) net_lose(sim, a, b);
}

static void calm(struct sim *sim)
{
    sim->calm = true;
    sim->setup.faults = (struct sim_faults){0};
    memset(sim->deaf, 0, sizeof sim->deaf);
    for (uint32_t i = 0; i < sim->setup.n_nodes; i++) {
        struct sim_node *node = &sim->nodes[i];

        disk_sim_capacity(node->disk, SIZE_MAX);
        node->stalled_until_us = 0;
        if (node->paused) {
            node->paused = false;
            node_turn_soon(node, 1);
            if (node->sync_due) node_sync(node);
        }
    }
}

/* ---- the end --------------------------------------------------------------------------------------- */

static bool caught_up(struct sim *sim, uint32_t group, uint64_t *ret_applied)
{
    bool any = false;

    for (uint32_t i = 0; i < sim->setup.n_nodes; i++) {
        struct cluster_group g;

        if (!sim->nodes[i].up || !cluster_group(sim->nodes[i].cluster, group, &g) || !g.member) continue;
        if (g.applied != g.last || (any && g.applied != *ret_applied)) return false;
        *ret_applied = g.applied;
        any = true;
    }
    return any;
}

/* say_behind - which member is. */
static void say_behind(struct sim *sim, uint32_t group)
{
    char text[1000] = "";
    size_t at = 0;

    for (uint32_t i = 0; i < sim->setup.n_nodes; i++) {
        struct cluster_group g = {0};

        if (sim->nodes[i].up) cluster_group(sim->nodes[i].cluster, group, &g);
        if (!g.member || at >= sizeof text) continue;
        at += (size_t)snprintf(text + at, sizeof text - at, "; %s %s, term %llu, applied %llu of %llu",
                               sim->nodes[i].name,
                               g.leads        ? "leads"
                               : g.installing ? "installs"
                               : g.member     ? "follows"
                                              : "is none",
                               (unsigned long long)g.term, (unsigned long long)g.applied, (unsigned long long)g.last);
    }
    sim_wrong(sim, "group %u: its members have not caught up in calm weather%s", group, text);
}

static void check_groups(struct sim *sim)
{
    SIM_GROUPS_EACH (g, sim) {
        uint64_t applied = 0, digest = 0;
        bool any = false;

        if (!caught_up(sim, g, &applied)) {
            say_behind(sim, g);
            return;
        }
        for (uint32_t i = 0; i < sim->setup.n_nodes; i++) {
            struct cluster_group view;

            if (!sim->nodes[i].up || !cluster_group(sim->nodes[i].cluster, g, &view) || !view.member) continue;
            uint64_t d = replicas_digest(&sim->nodes[i], g);

            if (any && d != digest)
                sim_wrong(sim, "group %u: %s holds other data than the others, at entry %llu", g, sim->nodes[i].name,
                          (unsigned long long)applied);
            digest = d;
            any = true;
        }
    }
}

/* ---- the run ---------------------------------------------------------------------------------------- */

static void do_event(struct sim *sim, struct sim_event *event)
{
    struct sim_node *node = &sim->nodes[event->node % SIM_NODES_MAX];

    switch (event->kind) {
    case EVENT_SYNC:
        if (node->up && event->life == node->life && node->sync_due) {
            if (node->paused) break; /* node_sync() comes when it goes on */
            node_sync(node);
        }
        break;
    case EVENT_BYTES: net_arrive(sim, event); break;
    case EVENT_BACKLOG: net_backlog(sim, event); break;
    case EVENT_FRAME: net_frame(sim, event); break;
    case EVENT_DIAL:
        silence(sim);
        net_dial(sim);
        sim_at(sim, DIAL_US, (struct sim_event){.kind = EVENT_DIAL});
        break;
    case EVENT_CLIENT:
        if (!sim->calm || sim->now_us + 2000000 < sim->end_us) client_event(sim, event);
        break;
    case EVENT_MIXER:
        if (node->up && event->life == node->life && !sim->calm) mixer_event(node);
        break;
    case EVENT_PROBE:
        if (event->life == node->threads[event->other].probe.number && !sim->calm)
            probe_event(&node->threads[event->other].probe);
        break;
    case EVENT_FAULT:
        if (!sim->calm) fault(sim, (enum fault)event->other);
        break;
    case EVENT_HEAL: heal(sim, event); break;
    case EVENT_HANDOVER: hand_over(sim, event->other); break;
    case EVENT_KILL:
        if (event->life == node->life && !sim->calm) stop(sim, node, false);
        break;
    case EVENT_START:
        if (!node->up && event->life == node->life) node_start(node);
        break;
    case EVENT_CALM: calm(sim); break;
    case EVENT_SPLIT: splits_event(sim); break;
    case EVENT_MOVE: moves_event(sim); break;
    }
}

/* next_turn() returns the node whose turn comes before all events, or NULL. Turns are moved so often that they are not
 * kept in the heap. */
static struct sim_node *next_turn(struct sim *sim, uint64_t *ret_us)
{
    struct sim_node *first = NULL;

    *ret_us = sim->heap[0].at_us;
    for (struct sim_node *node = sim->nodes; node < sim->nodes + sim->setup.n_nodes; node++)
        if (node->up && node->turn_due && node->turn_at_us < *ret_us) first = node, *ret_us = node->turn_at_us;
    return first;
}

/* run_event() runs the next turn or event, unless it is later than until_us. Only a turn changes a node's data. */
static bool run_event(struct sim *sim, uint64_t until_us)
{
    uint64_t at_us;
    struct sim_node *node = next_turn(sim, &at_us);

    if (at_us > until_us || sim->result->wrong[0] != 0) return false;
    if (at_us > sim->now_us) sim->now_us = at_us; /* A slow script may have moved the clock. */
    sim->result->events++;
    if (node != NULL) {
        node_turn(node);
        if (!node->broken) replicas_compare(node);
        if (!node->broken) zones_check(node);
        if (node->up && !node->broken) splits_check(node);
    } else {
        struct sim_event event = next(sim);

        do_event(sim, &event);
        if (event.kind == EVENT_FRAME) free(event.data);
    }
    /* The process ends by itself when its log fails. */
    for (node = sim->nodes; node < sim->nodes + sim->setup.n_nodes; node++)
        if (node->up && node->broken) stop(sim, node, true);
    return true;
}

void sim_run_for(struct sim *sim, uint64_t duration_us)
{
    uint64_t until_us = sim->now_us + duration_us;

    while (run_event(sim, until_us)) continue;
}

/* who_misses_a_leader - a node that knows of none for some group; NULL: nobody. */
static struct sim_node *who_misses_a_leader(struct sim *sim, struct cluster_view *ret)
{
    for (uint32_t i = 0; i < sim->setup.n_nodes; i++) {
        if (!sim->nodes[i].up) continue;
        cluster_view(sim->nodes[i].cluster, ret);
        if (!ret->quorum) return &sim->nodes[i];
    }
    return NULL;
}

static bool is_at_rest(struct sim *sim)
{
    struct cluster_view view;
    uint64_t applied = 0;

    SIM_GROUPS_EACH (i, sim)
        if (!caught_up(sim, i, &applied)) return false;
    return who_misses_a_leader(sim, &view) == NULL && settings_unsettled(sim) == NULL;
}

static void check_answers(struct sim *sim, uint64_t answered_when_calm)
{
    struct cluster_view view;
    const struct sim_node *node = who_misses_a_leader(sim, &view);

    if (sim->result->answered <= answered_when_calm) sim_wrong(sim, "nobody is answered in calm weather");
    if (node != NULL) sim_wrong(sim, "%s in calm weather: %s", node->name, view.why);
    if ((node = settings_unsettled(sim)) != NULL)
        sim_wrong(sim, "the settings of %s do not follow the files: %s", node->name, node->settings.protocol->obstacle);
}

static void run(struct sim *sim)
{
    sim_run_for(sim, (sim->setup.run_ms + SETTLE_MS) * 1000);
    uint64_t answered = sim->result->answered;

    if (sim->setup.link == SIM_LINK_CUT) {
        sim_run_for(sim, (sim->setup.calm_ms - 2 * SETTLE_MS) * 1000);
        links_cut(sim);
    }
    while (run_event(sim, sim->end_us)) continue;
    /* A group may have been handed over at the last moment. */
    while (!is_at_rest(sim) && run_event(sim, sim->end_us + GRACE_US)) continue;
    if (sim->result->wrong[0] == 0) check_answers(sim, answered);
    if (sim->result->wrong[0] == 0) splits_check_end(sim);
    if (sim->result->wrong[0] == 0) moves_check(sim);
    if (sim->result->wrong[0] == 0) check_groups(sim);
    if (sim->result->wrong[0] == 0 && sim->setup.link == SIM_LINK_FLAPS) links_flap(sim);
}

void sim_run(const struct sim_setup *setup, struct sim_result *ret)
{
    static struct sim sim_the;
    struct sim *sim = &sim_the;

    memset(sim, 0, sizeof *sim);
    memset(ret, 0, sizeof *ret);
    sim->setup = *setup;
    sim->result = ret;
    sim->may_lack_memory = setup->faults.no_memory != 0;
    sim_current = sim;
    random_seed(&sim->random, setup->seed);
    random_seed(&sim->entropy, setup->seed ^ UINT64_C(0x5eed));
    sim->now_us = SIM_START_US;
    sim->calm_us = sim->now_us + setup->run_ms * 1000;
    sim->end_us = sim->calm_us + setup->calm_ms * 1000 + links_cut_us(setup);
    log_level_set(setup->verbose ? LOOM_LOG_DEBUG : (enum loom_log_level)(LOOM_LOG_ERROR + 1));
    clock_simulate(on_clock, sim, SIM_UNIX_MS * 1000);
    random_simulate(&sim->entropy);
    scratch_open();
    settings_init(sim);
    for (uint32_t i = 0; i < setup->n_nodes; i++) node_init(sim, i);
    for (uint32_t i = 0; i < setup->n_nodes; i++) node_start(&sim->nodes[i]);
    clients_init(sim);
    sim_at(sim, 1, (struct sim_event){.kind = EVENT_DIAL});
    sim_at(sim, setup->run_ms * 1000, (struct sim_event){.kind = EVENT_CALM});
    for (int i = 0; i < N_FAULTS; i++) plan(sim, (enum fault)i);
    moves_init(sim);
    splits_init(sim);
    run(sim);
    if (ret->wrong[0] == 0) clients_check(sim);
    if (ret->wrong[0] == 0 && setup->idles) idle_check(sim);
    if (ret->wrong[0] == 0 && setup->n_zones > 0) zones_lose_one(sim);
    ret->counts[COUNT_SETTINGS_OK] = sim->settings.n_ok;
    ret->counts[COUNT_SETTINGS_REFUSED] = sim->settings.n_refused;
    ret->counts[COUNT_SETTINGS_UNCERTAIN] = sim->settings.n_uncertain;
    ret->counts[COUNT_SETTINGS_EDITS] = sim->settings.n_edits;
    ret->now_ms = (sim->now_us - SIM_START_US) / 1000;
    for (uint32_t i = 0; i < setup->n_nodes; i++) node_forget(&sim->nodes[i]);
    if (ret->expired == 0 || (ret->evicted == 0) != (setup->max_items == 0))
        sim_wrong(sim, "%llu keys have expired, %llu were evicted: that is no test", (unsigned long long)ret->expired,
                  (unsigned long long)ret->evicted);
    for (size_t i = 0; i < sim->n_heap; i++) free(sim->heap[i].data);
    clients_free(sim);
    free(sim->states);
    free(sim->heap);
    scratch_close();
    sim_current = NULL;
    random_simulate(NULL);
    clock_simulate(NULL, NULL, 0);
}

/* draw_zones() has its own random numbers, so that it does not change the other draws of a seed. */
static void draw_zones(struct sim_setup *setup)
{
    static const uint32_t sizes[] = {4, 5, 5, 6, 6, 6, 9, 12};
    struct random random;

    random_seed(&random, setup->seed ^ UINT64_C(0x20e5));
    if (random_below(&random, 6) == 0) {
        setup->n_zones = 3;
        setup->n_nodes = sizes[random_below(&random, 8)];
        if (setup->n_nodes < setup->replicas) setup->replicas = 3;
        setup->faults.zone = 6;
    }
    if (random_below(&random, 6) == 0) setup->n_readers = 1 + (uint32_t)random_below(&random, 2);
    if (setup->n_zones + setup->n_readers == 0) return;
    setup->n_nodes += setup->n_readers;
    setup->n_clients = setup->n_nodes > 6 ? 1 : 2;
    setup->calm_ms = 30000;
    /* Each node must hold enough keys to reach the limit. */
    if (setup->n_nodes > 5) setup->max_items = 0;
}

struct sim_setup sim_setup_large(uint64_t seed, uint32_t n_nodes)
{
    return (struct sim_setup){.seed = seed,
                              .n_nodes = n_nodes,
                              /* The partitions of all nodes share one address space. */
                              .n_groups = n_nodes > 100 ? 16 : 32,
                              .n_clients = 1,
                              .replicas = 3,
                              .n_zones = 3,
                              .n_keys = 256,
                              .turn_every_us = 5000,
                              .idles = true,
                              .run_ms = 5000,
                              .calm_ms = 9000,
                              .faults = {.crash = 30, .cut = 30}};
}

struct sim_setup sim_setup_of(uint64_t seed)
{
    struct random random;
    struct sim_setup setup = {.seed = seed,
                              .n_nodes = 3,
                              .n_clients = 3,
                              .n_keys = 12,
                              .replicas = 3,
                              .run_ms = 30000,
                              .calm_ms = 12000,
                              .mixers = true,
                              .changes_settings = true};
    static const uint32_t groups[] = {1, 2, 4, 4, 16};

    random_seed(&random, seed ^ UINT64_C(0xfa0175));
    setup.n_groups = groups[random_below(&random, 5)];
    if (random_below(&random, 4) == 0) {
        setup.n_nodes = 5;
        setup.replicas = random_below(&random, 2) == 0 ? 5 : 3;
    }
    setup.lease = random_below(&random, 3) == 0;
#define SOMETIMES(n, rate) (random_below(&random, n) == 0 ? (rate) : 0)
    setup.faults = (struct sim_faults){.crash = SOMETIMES(2, 8),
                                       .kill = SOMETIMES(2, 8),
                                       .cut = SOMETIMES(2, 20),
                                       .one_way = SOMETIMES(3, 15),
                                       .isolate = SOMETIMES(2, 10),
                                       .flap = SOMETIMES(2, 60),
                                       .stall = SOMETIMES(2, 15),
                                       .pause = SOMETIMES(3, 12),
                                       .full = SOMETIMES(4, 4),
                                       .snapshot = SOMETIMES(2, 60),
                                       .repeat = SOMETIMES(2, 50),
                                       .transfer = SOMETIMES(3, 60)};
    setup.max_items = SOMETIMES(6, 30);
    if (random_below(&random, 3) == 0) {
        setup.faults.move = 10;
        setup.calm_ms = 30000;
    }
    setup.chunk_bytes = SOMETIMES(3, random_below(&random, 2) == 0 ? 1 : 200);
    setup.faults.worker = random_below(&random, 4) != 0 ? 300 : 0;
    setup.faults.no_memory = SOMETIMES(4, 1000);
    setup.clock_offset_ms = SOMETIMES(2, 100);
#undef SOMETIMES
    draw_zones(&setup);
    splits_draw(&setup);
    setup.link = seed % 5 == 1 ? SIM_LINK_CUT : seed % 5 == 2 ? SIM_LINK_FLAPS : SIM_LINK_WORKS;
    return setup;
}
