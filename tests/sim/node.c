/* This file starts, runs and stops one node of the simulation. */
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>

#include "core/base/clock.h"
#include "plugins/internal/cluster/check/check.h"
#include "plugins/internal/wal/state/delivery.h"
#include "plugins/internal/wal/write/submit_queue.h"
#include "tests/kit/scratch.h"
#include "tests/kit/store_kit.h"
#include "tests/sim/sim_private.h"

#define TICK_US 100000

static void on_fatal(void *arg, const struct error *error)
{
    struct sim_node *node = arg;

    if (node->sim->setup.verbose) fprintf(stderr, "%s: fatal: %s\n", node->name, error->text);
    /* A node that is already being stopped may fail to flush its WAL to a full disk. */
    if (node->broken && (error->code == LOOM_E_NOSPACE || error->code == LOOM_E_IO)) return;
    /* A node may stop only if it loses power. */
    if (!disk_sim_dark(node->disk)) sim_wrong(node->sim, "%s ended itself: %s", node->name, error->text);
    node->broken = true;
}

static void on_queue_wake(void *arg)
{
    struct sim_thread *thread = arg;

    thread->is_woken = true;
    node_turn_soon(thread->node, 10 + sim_below(thread->node->sim, 50));
}

static void on_bus_wake(void *arg)
{
    struct sim_node *node = arg;

    node->bus_woken = true;
    node_turn_soon(node, 10 + sim_below(node->sim, 50));
}

static void on_wake(void *arg) { node_turn_soon(arg, 10 + sim_below(((struct sim_node *)arg)->sim, 50)); }

static void on_done(void *arg, struct request *request)
{
    struct sim_thread *thread = arg;
    struct sim_node *node = thread->node;

    if (request->owner == &node->mixer) mixer_done(node);
    else if (request->owner == &thread->probe) probe_done(&thread->probe);
    else client_done(node, request);
}

void node_init(struct sim *sim, uint32_t index)
{
    struct sim_node *node = &sim->nodes[index];

    node->sim = sim;
    node->index = index;
    node->disk = disk_sim_new();
    node->clock_offset_ms = sim->setup.clock_offset_ms != 0 ? sim_below(sim, sim->setup.clock_offset_ms) : 0;
    snprintf(node->name, sizeof node->name, "node%u", index + 1);
    snprintf(node->dir, sizeof node->dir, "%.200s/node%u", scratch_dir(), index + 1);
    mkdir(node->dir, 0700);
}

void node_forget(struct sim_node *node)
{
    if (node->up) node_host_stop(node, false);
    disk_sim_free(node->disk);
}

static int open_wal_node(struct sim_node *node, struct error *error)
{
    const struct sim_setup *setup = &node->sim->setup;
    const struct wal_node_settings settings = {.dir = node->dir,
                                               .disk = disk_sim_disk(node->disk),
                                               .node_id = node->name,
                                               .n_groups = setup->n_groups,
                                               .sync = WAL_SYNC_ALWAYS,
                                               .interval_ms = 100,
                                               .segment_bytes = 256u << 10,
                                               .snapshot_entries = 200,
                                               .trailing_entries = 30,
                                               .trailing_bytes = 64u << 10,
                                               .snapshot_memory_bytes = 16u << 20,
                                               .inline_wal = true,
                                               .inline_snapshots = true,
                                               .fatal = on_fatal,
                                               .arg = node};

    return wal_node_open(&settings, node->store, &node->wal_node, error);
}

static int open_cluster(struct sim_node *node, struct error *error)
{
    const struct sim_setup *setup = &node->sim->setup;
    const struct cluster_settings settings = {
        .host = node->name,
        .peer_port = 17654,
        .client_port = 7654,
        .expect = setup->n_nodes < setup->replicas || setup->n_nodes > 20 ? setup->n_nodes : setup->replicas,
        .replicas = setup->replicas,
        .labels = zones_labels(node),
        .election_ms = 300,
        .heartbeat_ms = 100,
        .wait_ms = SIM_WAIT_MS,
        .max_staleness_ms = 10000,
        .scrub_interval_ms = 700,
        .lease = setup->lease,
        .chunk_bytes = setup->chunk_bytes,
        .wake = on_wake,
        .arg = node};

    return cluster_open(node->wal_node, &settings, &node->cluster, error);
}

static void discover_all_nodes(struct sim_node *node)
{
    struct cluster_target all[SIM_NODES_MAX] = {0};
    size_t n = 0;

    for (uint32_t i = 0; i < node->sim->setup.n_nodes; i++) {
        snprintf(all[n].name, sizeof all[n].name, "%s", node->sim->nodes[i].name);
        snprintf(all[n].host, sizeof all[n].host, "%s", node->sim->nodes[i].name);
        all[n++].port = 17654;
    }
    cluster_discovered(node->cluster, all, n);
}

static void on_bus_done(void *arg, struct request *request)
{
    cluster_done(((struct sim_node *)arg)->cluster, request);
}

static int open_queues(struct sim_node *node, struct error *error)
{
    const struct submit_queue_hooks bus = {.wake = on_bus_wake, .done = on_bus_done, .arg = node};

    for (struct sim_thread *thread = node->threads; thread < node->threads + SIM_THREADS; thread++) {
        const struct submit_queue_hooks hooks = {.wake = on_queue_wake, .done = on_done, .arg = thread};

        *thread = (struct sim_thread){.node = node};
        if (executor_open(&thread->executor, node->store, error) != 0) return LOOM_E_NOMEM;
        thread->executor.propose_reads = true;
        thread->queue = submit_queue_open(node->wal_node, &thread->executor, &hooks, error);
        if (thread->queue == NULL) return LOOM_E_NOMEM;
    }
    if (executor_open(&node->bus_executor, node->store, error) != 0) return LOOM_E_NOMEM;
    node->bus_queue = submit_queue_open(node->wal_node, &node->bus_executor, &bus, error);
    return node->bus_queue != NULL ? 0 : LOOM_E_NOMEM;
}

uint32_t node_group_of(const struct sim_node *node, const char *key)
{
    return group_of_slot(node->wal_node, hash_slot(key, strlen(key)))->index;
}

void node_start(struct sim_node *node)
{
    struct sim *sim = node->sim;
    bool odd = sim->setup.mixers && node->index % 2 == 1; /* no setting may decide what a replica holds */
    uint32_t n_partitions = sim->setup.mixers && sim_max_groups(sim) < 16 ? (odd ? 1 : 2) * sim_max_groups(sim) : 16;
    if (n_partitions < sim->setup.n_groups) n_partitions = sim->setup.n_groups;
    const struct store_settings settings = {.n_partitions = n_partitions,
                                            .inline_max = odd ? 64 : 4096,
                                            .compress = odd ? STORE_COMPRESS_LZ4 : STORE_COMPRESS_NONE,
                                            .compress_min = 64,
                                            .hash_seed = 1 + node->index,
                                            .max_items = sim->setup.max_items};
    struct error error = {0};
    int rc = LOOM_E_NOMEM;

    ASSERT(!node->up);
    node->broken = node->paused = node->turn_due = node->sync_due = false;
    node->life++;
    node->store = store_kit_open(odd ? "lru" : "fifo", &settings, &error);
    settings_lose_file(node);
    if (node->store != NULL) rc = open_wal_node(node, &error);
    if (rc == 0) rc = open_cluster(node, &error);
    if (rc == 0) settings_start_node(node);
    if (rc == 0) rc = wal_node_recover(node->wal_node, &error);
    if (rc == 0) rc = open_queues(node, &error);
    if (rc != 0) {
        sim_wrong(sim, "%s does not start: %s", node->name, error.text);
        return;
    }
    memset(node->members, 0, sizeof node->members);
    node->up = true;
    node->id = node->wal_node->self;
    sim->result->starts++;
    discover_all_nodes(node);
    mixer_start(node);
    for (int i = 0; i < SIM_THREADS; i++) probe_start(&node->threads[i]);
    submit_queue_set_time(node->bus_queue, node_unix_ms(node));
    cluster_start(node->cluster, node->bus_queue, clock_boot_ms());
    node_turn_soon(node, 1);
}

/* ---- turns ------------------------------------------------------------------------------------- */

void node_turn_soon(struct sim_node *node, uint64_t delay_us)
{
    uint64_t at_us = node->sim->now_us + delay_us, every_us = node->sim->setup.turn_every_us;

    if (every_us != 0) at_us += every_us - 1 - (at_us + every_us - 1) % every_us;
    if (node->turn_due && node->turn_at_us <= at_us) return;
    node->turn_due = true;
    node->turn_at_us = at_us;
}

static void sync_soon(struct sim_node *node)
{
    struct sim *sim = node->sim;
    uint64_t delay_us = 100 + sim_below(sim, 2000);

    if (node->sync_due || wal_position(node->wal_node->log) == wal_durable_position(node->wal_node->log)) return;
    if (node->stalled_until_us > sim->now_us) delay_us += node->stalled_until_us - sim->now_us;
    node->sync_due = true;
    sim_at(sim, delay_us, (struct sim_event){.kind = EVENT_SYNC, .node = node->index, .life = node->life});
}

void node_sync(struct sim_node *node)
{
    node->sync_due = false;
    if (node->broken) return;
    wal_work_inline(node->wal_node->log);
    if (!node->broken) sync_soon(node);
    node_turn_soon(node, 1);
}

static void thread_turn(struct sim_thread *thread)
{
    struct sim_node *node = thread->node;
    struct sim *sim = node->sim;

    if (!thread_can_run(thread)) return;
    sim->running = thread;
    submit_queue_set_time(thread->queue, node_unix_ms(node));
    if (thread->is_woken) {
        thread->is_woken = false;
        submit_queue_run(thread->queue);
    }
    submit_queue_flush_all(thread->queue, node_unix_ms(node));
    if (sim->now_us >= thread->next_tick_us && !node->broken) {
        thread->next_tick_us = sim->now_us + TICK_US;
        submit_queue_tick(thread->queue, node_unix_ms(node), 1000);
    }
    sim->running = NULL;
}

void node_turn(struct sim_node *node)
{
    struct sim *sim = node->sim;
    uint64_t next_ms;

    node->turn_due = false;
    if (node->broken || node->paused) return;
    /* A scrub's barrier is an entry, and at the end all members are to stand at the same one. */
    if (sim->calm && sim->now_us + 2000000 > sim->end_us) node->cluster->settings.scrub_interval_ms = 600000;
    for (int i = 0; i < SIM_THREADS; i++) thread_turn(&node->threads[i]);
    submit_queue_set_time(node->bus_queue, node_unix_ms(node));
    if (node->bus_woken) {
        node->bus_woken = false;
        submit_queue_run(node->bus_queue);
    }
    if (sim->now_us >= node->next_tick_us && !node->broken) {
        node->next_tick_us = sim->now_us + TICK_US;
        submit_queue_tick(node->bus_queue, node_unix_ms(node), 1000);
    }
    if (node->broken) return;
    settings_turn(node);
    next_ms = cluster_run_once(node->cluster, clock_boot_ms());
    /* A snapshot would wait in real time for the paused worker. */
    if (!node->broken && !node_has_paused_worker(node) && sim->now_us >= node->no_snapshot_until_us &&
        wal_node_snapshot_step(node->wal_node))
        sim->result->snapshots++;
    if (node->broken) return;
    net_send(node);
    sync_soon(node);
    uint64_t next_us = next_ms * 1000, wait_us = next_us > sim->now_us ? next_us - sim->now_us : 1000;

    node_turn_soon(node, wait_us > TICK_US ? TICK_US : wait_us);
}

/* ---- the end ----------------------------------------------------------------------------------- */

static void count(struct sim_node *node)
{
    struct partition_stats stats;
    struct cluster_view view;
    char evidence[CHECK_EVIDENCE_BYTES];

    /* Nothing here damages data: a member that heals itself has hidden a defect. */
    if (check_evidence(node->cluster, 0, evidence)) sim_wrong(node->sim, "%s: %s", node->name, evidence);
    store_stats(node->store, &stats);
    node->sim->result->evicted += stats.evictions;
    node->sim->result->expired += stats.expired;
    cluster_view(node->cluster, &view);
    node->sim->result->elections += view.elections;
    node->sim->result->forwards += view.forwards;
    node->sim->result->transfers += view.transfers;
    node->sim->result->reads_index += view.reads_index;
    if (zones_labels(node).is_reader) node->sim->result->counts[COUNT_READER_READS] += view.reads_index;
    node->sim->result->reads_lease += view.reads_lease;
    node->sim->result->uncertain += view.uncertain;
}

void node_host_stop(struct sim_node *node, bool power)
{
    struct disk_sim *keep = NULL;

    ASSERT(node->up);
    count(node);
    node->broken = true; /* what the end says is not heard */
    power |= node->is_cut_due;
    node->is_cut_due = false;
    if (power) disk_sim_cut(node->disk, 1);
    else keep = disk_sim_clone(node->disk);
    net_lose_all(node);
    clients_lost(node);
    mixer_stop(node);
    for (int i = 0; i < SIM_THREADS; i++) probe_stop(&node->threads[i].probe);
    wal_node_stop(node->wal_node);
    for (int i = 0; i < SIM_THREADS; i++) submit_queue_mute(node->threads[i].queue);
    submit_queue_mute(node->bus_queue);
    wal_node_halt(node->wal_node);
    for (int i = 0; i < SIM_THREADS; i++) submit_queue_close(node->threads[i].queue);
    submit_queue_close(node->bus_queue);
    reply_free(&node->reply);
    for (int i = 0; i < SIM_THREADS; i++) executor_close(&node->threads[i].executor);
    executor_close(&node->bus_executor);
    settings_sim_stop(&node->settings);
    cluster_close(node->cluster);
    wal_node_close(node->wal_node);
    store_close(node->store);
    node->cluster = NULL;
    node->wal_node = NULL;
    node->store = NULL;
    node->up = false;
    node->life++;
    if (power) {
        if (!disk_sim_dark(node->disk)) disk_sim_cut(node->disk, 0);
        disk_sim_reboot(node->disk, sim_below(node->sim, UINT32_MAX));
    } else {
        disk_sim_free(node->disk);
        node->disk = keep;
    }
}
