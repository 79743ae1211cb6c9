/* This file implements the test helpers that cluster_kit.h declares. */
#include "tests/unit/plugins/internal/cluster/cluster_kit.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>

#include "core/base/clock.h"
#include "core/base/log.h"
#include "core/base/random.h"
#include "core/store/lock_rule.h"
#include "plugins/internal/cluster/group/split.h"
#include "plugins/internal/wal/records/log_entry.h"
#include "plugins/internal/wal/snapshot/snapshotter.h"
#include "plugins/internal/wal/state/delivery.h"
#include "tests/kit/commands_kit.h"
#include "tests/kit/scratch.h"
#include "tests/kit/store_kit.h"

#define STEP_US 2000
#define TICK_US 100000
#define DIAL_US 50000
#define UNIX_US 1700000000000000ull
#define TAKE_BYTES (256u << 10)

static uint64_t on_clock(void *arg) { return ((struct kit *)arg)->now_us; }
static uint64_t now_ms(const struct kit *kit) { return kit->now_us / 1000; }
static uint64_t unix_ms(const struct kit *kit) { return (kit->now_us + UNIX_US) / 1000; }

/* The kit's thread plays both the I/O thread and the cluster thread of each node. */
static struct kit *open_kit;
static bool is_cluster_thread;

static void play_cluster_thread(struct kit_node *node, bool on)
{
    is_cluster_thread = on;
    node->queue->is_worker = !on && !node->has_no_worker;
}

static bool may_wait_for_partition(void)
{
    for (uint32_t i = 0; i < open_kit->n; i++)
        if (open_kit->nodes[i].up && cluster_holds_group_lock(open_kit->nodes[i].cluster)) return false;
    return !is_cluster_thread;
}

static void register_commands(void)
{
    if (command_count() != 0) return;
    commands_kit_register_strings();
    cr_assert_eq(command_register(dedup_command_defs), 0);
}

/* The generator is seeded once per test, so that two clusters of one test get different ids. */
static void simulate_entropy(void)
{
    static struct random entropy;
    static bool is_seeded;
    const char *seed = getenv("LOOM_KIT_SEED");

    if (!is_seeded) random_seed(&entropy, seed != NULL ? strtoull(seed, NULL, 10) : 0);
    is_seeded = true;
    random_simulate(&entropy);
}

void kit_open(struct kit *kit, uint32_t n, struct kit_setup setup)
{
    cr_assert_leq(n, KIT_NODES);
    register_commands();
    memset(kit, 0, sizeof *kit);
    kit->n = n;
    open_kit = kit;
    lock_rule_set(may_wait_for_partition);
    kit->now_us = 1000000000;
    clock_simulate(on_clock, kit, UNIX_US);
    simulate_entropy();
    if (getenv("LOOM_KIT_LOG") == NULL) log_level_set((enum loom_log_level)(LOOM_LOG_ERROR + 1));
    for (uint32_t i = 0; i < n; i++) {
        struct kit_node *node = &kit->nodes[i];

        node->kit = kit;
        node->index = i;
        node->setup = setup;
        node->disk = disk_sim_new();
        snprintf(node->name, sizeof node->name, "node-%c", (char)('a' + i));
        snprintf(node->dir, sizeof node->dir, "%.400s/node-%c", scratch_dir(), (char)('a' + i));
        mkdir(node->dir, 0700);
    }
}

void kit_close(struct kit *kit)
{
    for (uint32_t i = 0; i < kit->n; i++) {
        if (kit->nodes[i].up) kit_stop(kit, i);
        disk_sim_free(kit->nodes[i].disk);
    }
    lock_rule_set(NULL);
    clock_simulate(NULL, NULL, 0);
    random_simulate(NULL);
}

/* ---- connections ----------------------------------------------------------------------------- */

static struct kit_link *link_of(struct kit *kit, uint32_t a, uint32_t b)
{
    return a < b ? &kit->links[a][b] : &kit->links[b][a];
}

static void lose(struct kit *kit, uint32_t a, uint32_t b)
{
    struct kit_link *link = link_of(kit, a, b);
    uint32_t ends[2] = {a < b ? a : b, a < b ? b : a};

    if (!link->open) return;
    link->open = false;
    for (int side = 0; side < 2; side++) {
        struct kit_node *node = &kit->nodes[ends[side]];

        link_in_free(link->in[side]);
        if (node->up) cluster_link_down(node->cluster, link->peer[side], now_ms(kit));
    }
}

static void dial(struct kit *kit, uint32_t a, uint32_t b)
{
    struct kit_node *nodes[2] = {&kit->nodes[a], &kit->nodes[b]};
    struct kit_link *link = link_of(kit, a, b);
    struct error error = {0};
    char hello[2][4096];
    size_t bytes[2];

    for (int i = 0; i < 2; i++) {
        uint8_t nonce[16] = {1, (uint8_t)a, (uint8_t)b, (uint8_t)i};

        memcpy(nonce + 8, &kit->now_us, 8);
        bytes[i] = cluster_hello(nodes[i]->cluster, nonce, hello[i], sizeof hello[i]);
        cr_assert_gt(bytes[i], 0);
    }
    for (int i = 0; i < 2; i++) {
        enum cluster_hello_result met = cluster_accept_hello(nodes[i]->cluster, slice_of(hello[1 - i], bytes[1 - i]),
                                                             i == 0, now_ms(kit), &link->peer[i], &error);

        if (met == CLUSTER_HELLO_REFUSED) snprintf(kit->refused, sizeof kit->refused, "%s", error.text);
        if (met != CLUSTER_HELLO_ACCEPTED) return;
    }
    link->open = true;
    for (int i = 0; i < 2; i++) {
        link->in[i] = link_in_new();
        cluster_link_up(nodes[i]->cluster, link->peer[i], now_ms(kit));
    }
}

static void dial_all(struct kit *kit)
{
    for (uint32_t a = 0; a < kit->n; a++)
        for (uint32_t b = a + 1; b < kit->n; b++)
            if (kit->nodes[a].up && kit->nodes[b].up && !kit->cut[a][b] && !kit->links[a][b].open) dial(kit, a, b);
}

struct carried {
    struct kit_node *node;
    uint32_t peer;
};

static int on_message(void *arg, uint8_t kind, uint16_t stream, struct loom_slice payload, struct error *error)
{
    struct carried *to = arg;

    to->node->heard_bytes += payload.len;
    play_cluster_thread(to->node, true);
    int rc = cluster_frame(to->node->cluster, to->peer, kind, stream, payload, now_ms(to->node->kit), error);

    play_cluster_thread(to->node, false);
    return rc;
}

/* carry - what a has for b. */
static void carry(struct kit *kit, uint32_t a, uint32_t b)
{
    static char at[TAKE_BYTES];
    struct kit_link *link = link_of(kit, a, b);
    int from = a < b ? 0 : 1, to = 1 - from;
    struct carried carried = {&kit->nodes[b], link->peer[to]};
    struct error error = {0};

    while (link->open && !kit->nodes[b].dead) {
        struct link_out *out = cluster_out(kit->nodes[a].cluster, link->peer[from]);
        size_t bytes = link_take(out, at, sizeof at);

        if (bytes == 0) return;
        if (link_feed(link->in[to], slice_of(at, bytes), 64u << 20, on_message, &carried, &error) == 0) continue;
        snprintf(kit->refused, sizeof kit->refused, "%s", error.text);
        lose(kit, a, b);
    }
}

void kit_cut(struct kit *kit, uint32_t a, uint32_t b, bool cut)
{
    kit->cut[a][b] = kit->cut[b][a] = cut;
    if (cut) lose(kit, a, b);
}

void kit_isolate(struct kit *kit, uint32_t i, bool cut)
{
    for (uint32_t k = 0; k < kit->n; k++)
        if (k != i) kit_cut(kit, i, k, cut);
}

/* ---- life ------------------------------------------------------------------------------------ */

static void on_fatal(void *arg, const struct error *error)
{
    struct kit_node *node = arg;

    snprintf(node->fatal, sizeof node->fatal, "%s", error->text);
    node->dead = true;
}

static void on_wake(void *arg) { (void)arg; } /* there is a turn every step */
static void on_done(void *arg, struct request *request) { cluster_done(((struct kit_node *)arg)->cluster, request); }

static int open_node(struct kit_node *node, struct error *error)
{
    const struct wal_node_settings settings = {.dir = node->dir,
                                               .disk = disk_sim_disk(node->disk),
                                               .node_id = node->name,
                                               .n_groups = node->setup.n_groups,
                                               .sync = node->setup.lazy ? WAL_SYNC_INTERVAL : WAL_SYNC_ALWAYS,
                                               .interval_ms = 100,
                                               .segment_bytes = 256u << 10,
                                               .reserve_bytes = node->setup.reserve_bytes,
                                               .trailing_bytes = node->setup.trailing_bytes,
                                               .snapshot_entries = 1000,
                                               .snapshot_wal_bytes = node->setup.snapshot_wal_bytes,
                                               .snapshot_memory_bytes = 16u << 20,
                                               .inline_wal = true,
                                               .inline_snapshots = true,
                                               .fatal = on_fatal,
                                               .arg = node};
    const struct cluster_settings cluster = {.host = node->name,
                                             .peer_port = 17654,
                                             .client_port = 7654,
                                             .expect = node->setup.expect,
                                             .replicas = node->setup.replicas,
                                             .labels = node->setup.labels,
                                             .election_ms = 300,
                                             .heartbeat_ms = 100,
                                             .wait_ms = 3000,
                                             .max_staleness_ms = 10000,
                                             .replace_after_ms = node->setup.replace_after_ms,
                                             .scrub_interval_ms = node->setup.scrub_interval_ms,
                                             .lease = node->setup.lease,
                                             .secret = node->secret,
                                             .wake = on_wake,
                                             .arg = node};
    int rc = wal_node_open(&settings, node->store, &node->wal_node, error);

    if (rc == 0) rc = cluster_open(node->wal_node, &cluster, &node->cluster, error);
    return rc == 0 ? wal_node_recover(node->wal_node, error) : rc;
}

static void close_node(struct kit_node *node)
{
    node->up = false;
    wal_node_stop(node->wal_node);
    if (node->queue != NULL) submit_queue_mute(node->queue);
    wal_node_halt(node->wal_node);
    if (node->queue != NULL) submit_queue_close(node->queue);
    executor_close(&node->executor);
    if (node->cluster != NULL) cluster_close(node->cluster);
    wal_node_close(node->wal_node);
    store_close(node->store);
    node->cluster = NULL;
    node->queue = NULL;
}

static struct store *open_store(const struct kit_setup *setup, struct error *error)
{
    const struct store_settings settings = {.n_partitions = 16,
                                            .max_memory = setup->max_memory,
                                            .max_items = setup->max_items,
                                            .inline_max = 4096,
                                            .hash_seed = 1};
    const char *policy = setup->policy != NULL ? setup->policy : "fifo";

    return setup->only_expiring ? store_kit_open_expiring(policy, &settings, error)
                                : store_kit_open(policy, &settings, error);
}

/* start - false: its disk has failed. */
static bool start(struct kit *kit, uint32_t i, struct error *error)
{
    const struct submit_queue_hooks hooks = {.wake = on_wake, .done = on_done, .arg = &kit->nodes[i]};
    struct kit_node *node = &kit->nodes[i];

    node->dead = false;
    node->fatal[0] = '\0';
    node->store = open_store(&node->setup, error);
    cr_assert_not_null(node->store);
    node->wal_node = NULL;
    if (open_node(node, error) != 0) {
        if (node->cluster != NULL) cluster_close(node->cluster);
        if (node->wal_node != NULL) wal_node_close(node->wal_node);
        store_close(node->store);
        node->cluster = NULL;
        return false;
    }
    cr_assert_eq(executor_open(&node->executor, node->store, error), 0);
    node->queue = submit_queue_open(node->wal_node, &node->executor, &hooks, error);
    cr_assert_not_null(node->queue);
    node->up = true;
    submit_queue_set_time(node->queue, unix_ms(kit));
    cluster_start(node->cluster, node->queue, now_ms(kit));
    play_cluster_thread(node, false);
    return true;
}

void kit_start(struct kit *kit, uint32_t i)
{
    struct error error = {0};

    cr_assert(start(kit, i, &error), "%s: %s", kit->nodes[i].name, error.text);
}

void kit_try_start(struct kit *kit, uint32_t i) { start(kit, i, &(struct error){0}); }

void kit_start_all(struct kit *kit)
{
    for (uint32_t i = 0; i < kit->n; i++)
        if (!kit->nodes[i].up && !kit->nodes[i].kept_back) kit_start(kit, i);
}

void kit_stop(struct kit *kit, uint32_t i)
{
    for (uint32_t k = 0; k < kit->n; k++)
        if (k != i) lose(kit, i, k);
    close_node(&kit->nodes[i]);
}

void kit_crash(struct kit *kit, uint32_t i)
{
    struct kit_node *node = &kit->nodes[i];

    if (!disk_sim_dark(node->disk)) disk_sim_cut(node->disk, 1);
    kit_stop(kit, i);
    if (!disk_sim_dark(node->disk)) disk_sim_cut(node->disk, 0);
    disk_sim_reboot(node->disk, kit->now_us);
}

void kit_wipe(struct kit *kit, uint32_t i)
{
    cr_assert(!kit->nodes[i].up);
    disk_sim_free(kit->nodes[i].disk);
    kit->nodes[i].disk = disk_sim_new();
}

/* ---- time ------------------------------------------------------------------------------------ */

static void turn(struct kit_node *node)
{
    struct kit *kit = node->kit;

    submit_queue_set_time(node->queue, unix_ms(kit));
    play_cluster_thread(node, false);
    submit_queue_flush_all(node->queue, unix_ms(kit));
    submit_queue_run(node->queue);
    if (!node->dead && node->setup.housekeeping && kit->now_us % TICK_US < STEP_US)
        submit_queue_tick(node->queue, unix_ms(kit), 1000);
    play_cluster_thread(node, true);
    if (!node->dead) cluster_run_once(node->cluster, now_ms(kit));
    play_cluster_thread(node, false);
    if (!node->dead) submit_queue_run(node->queue);
    if (!node->dead && node->setup.snapshot_wal_bytes != 0) snapshotter_start_if_due(node->wal_node);
    if (!node->dead) wal_node_snapshot_step(node->wal_node);
    if (!node->dead && !node->has_no_sync) wal_work_inline(node->wal_node->log);
}

static void step(struct kit *kit)
{
    kit->now_us += STEP_US;
    if (kit->now_us % DIAL_US < STEP_US) dial_all(kit);
    for (uint32_t i = 0; i < kit->n; i++)
        if (kit->nodes[i].up && !kit->nodes[i].dead) turn(&kit->nodes[i]);
    for (uint32_t a = 0; a < kit->n; a++)
        for (uint32_t b = 0; b < kit->n; b++)
            if (a != b && kit->nodes[a].up && kit->nodes[b].up) carry(kit, a, b);
    for (uint32_t i = 0; i < kit->n; i++) /* a process that cannot go on is gone */
        if (kit->nodes[i].up && kit->nodes[i].dead)
            for (uint32_t k = 0; k < kit->n; k++)
                if (k != i) lose(kit, i, k);
}

void kit_run(struct kit *kit, uint64_t ms)
{
    for (uint64_t end_us = kit->now_us + ms * 1000; kit->now_us < end_us;) step(kit);
}

bool kit_becomes(struct kit *kit, bool (*is_so)(struct kit *kit), uint64_t ms)
{
    for (uint64_t end_us = kit->now_us + ms * 1000; kit->now_us < end_us;) {
        kit_run(kit, 20);
        if (is_so(kit)) return true;
    }
    return false;
}

static void describe(struct kit *kit)
{
    for (uint32_t i = 0; i < kit->n; i++) {
        struct kit_node *node = &kit->nodes[i];
        struct cluster_progress p = {0};
        struct cluster_view view;

        if (!node->up) continue;
        cluster_view(node->cluster, &view);
        cluster_progress(node->cluster, &p);
        fprintf(stderr,
                "%s%s: form %d, cluster %.8s, epoch %llu, moving %u unknown %u away %u joining %u leaving %u; "
                "%s%s\n",
                node->name, node->dead ? " (dead)" : "", bootstrap_state(node->cluster), view.id_text,
                (unsigned long long)view.epoch, p.n_moving, p.n_unknown, p.n_off_preferred_leader, p.n_joining,
                p.n_leaving, view.why, node->fatal);
    }
    fprintf(stderr, "refused: %s\n", kit->refused);
}

void kit_until(struct kit *kit, bool (*is_so)(struct kit *kit), uint64_t ms)
{
    if (kit_becomes(kit, is_so, ms)) return;
    describe(kit);
    cr_assert_fail("it did not come to that within %llu ms", (unsigned long long)ms);
}

/* ---- looking --------------------------------------------------------------------------------- */

bool kit_all_formed(struct kit *kit)
{
    for (uint32_t i = 0; i < kit->n; i++)
        if (kit->nodes[i].up && bootstrap_state(kit->nodes[i].cluster) != BOOTSTRAP_FORMED) return false;
    return true;
}

/* A leader is known to all nodes a moment before it has committed an entry of its term. */
static bool has_unready_leader(struct cluster *c)
{
    for (uint32_t i = 0; i < wal_node_n_ids(c->wal_node); i++)
        if (leader_of(c, i) == c->wal_node->self && !member_leads(cluster_group_at(c, i))) return true;
    return false;
}

bool kit_all_led(struct kit *kit)
{
    const uint8_t *id = NULL;
    struct cluster_view view;

    for (uint32_t i = 0; i < kit->n; i++) {
        if (!kit->nodes[i].up) continue;
        cluster_view(kit->nodes[i].cluster, &view);
        if (!view.formed || !view.quorum || has_unready_leader(kit->nodes[i].cluster)) return false;
        if (id != NULL && memcmp(id, kit->nodes[i].cluster->id, 16) != 0) return false;
        id = kit->nodes[i].cluster->id;
    }
    return true;
}

bool kit_settled(struct kit *kit)
{
    struct cluster_progress p;

    if (!kit_all_led(kit)) return false;
    for (uint32_t i = 0; i < kit->n; i++) {
        if (!kit->nodes[i].up) continue;
        cluster_progress(kit->nodes[i].cluster, &p);
        if (p.n_moving + p.n_unknown + p.n_off_preferred_leader + p.n_joining + p.n_leaving > 0) return false;
        if (membership_table_epoch(kit->nodes[i].cluster) == 0) return false;
    }
    return true;
}

void kit_same_cluster(struct kit *kit)
{
    const uint8_t *id = NULL;

    for (uint32_t i = 0; i < kit->n; i++) {
        if (!kit->nodes[i].up) continue;
        cr_assert_eq(bootstrap_state(kit->nodes[i].cluster), BOOTSTRAP_FORMED, "%s", kit->nodes[i].name);
        if (id != NULL) cr_assert_arr_eq(kit->nodes[i].cluster->id, id, 16);
        id = kit->nodes[i].cluster->id;
    }
}

/* ---- data ------------------------------------------------------------------------------------ */

static struct group *group_of(struct kit_node *node, const char *name, struct store_key *key)
{
    store_key_make(node->store, slice_of(name, strlen(name)), 0, key);
    return group_of_partition(node->wal_node, key->partition->index);
}

bool kit_set(struct kit *kit, const char *name, const char *value)
{
    struct store_key key;

    for (uint32_t i = 0; i < kit->n; i++) {
        struct kit_node *node = &kit->nodes[i];
        struct group *group;
        uint64_t index;
        int rc;

        if (!node->up || bootstrap_state(node->cluster) != BOOTSTRAP_FORMED) continue;
        group = group_of(node, name, &key);
        if (!member_leads(group) || split_is_pending(group)) continue;
        pthread_mutex_lock(&group->lock);
        rc = kit_submit_string(group, slice_of(name, strlen(name)), slice_of(value, strlen(value)), unix_ms(kit));
        index = group->last_index;
        __atomic_store_n(&group->waiting, 1, __ATOMIC_RELEASE);
        pthread_mutex_unlock(&group->lock);
        for (int k = 0; rc == 0 && k < 100 && group->applied < index; k++) kit_run(kit, 20);
        return rc == 0 && group->applied >= index;
    }
    return false;
}

bool kit_has(struct kit *kit, uint32_t i, const char *name)
{
    struct store_key key;
    bool has;

    group_of(&kit->nodes[i], name, &key);
    partition_lock(key.partition, unix_ms(kit));
    has = partition_find(&key, STORE_PEEK) != NULL;
    partition_unlock(key.partition);
    return has;
}

int kit_submit_string(struct group *group, struct loom_slice key, struct loom_slice value, uint64_t now_ms)
{
    struct effects fx = {.log = &group->log};

    log_entry_begin(&fx, &group->wal_node->epochs);
    effects_add(&fx, &(struct effect_record){.kind = EFFECT_STRING, .key = key, .body = value});
    log_entry_finish(&fx, now_ms, 0);
    int rc = member_submit(group, RAFT_COMMAND, slice_of(fx.redo.at, fx.redo.bytes));

    effects_free(&fx);
    return rc;
}
