/* This file tests snapshot transfer between two nodes on one thread. The tests deliver the frames by hand. */
#include <criterion/criterion.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "core/base/clock.h"
#include "core/base/mem.h"
#include "core/base/random.h"
#include "core/store/store_private.h"
#include "plugins/internal/cluster/check/check.h"
#include "plugins/internal/cluster/membership/reconciler.h"
#include "plugins/internal/cluster/node/node_layer.h"
#include "plugins/internal/cluster/placement/members.h"
#include "plugins/internal/cluster/snapshot/install_private.h"
#include "plugins/internal/wal/state/sequencer.h"
#include "plugins/internal/wal/write/worker.h"
#include "tests/kit/wal_node_kit.h"
#include "tests/unit/plugins/internal/cluster/cluster_kit.h"

#define GROUPS 4u

TestSuite(install, .timeout = 120);

/* ---- what stands in for the rest of the cluster ---------------------------------------------- */

struct node {
    struct wal_node_kit kit;
    struct cluster_layers layers;
    bool cut;                                 /* nothing gets to it, or from it */
    uint64_t n_frames[INSTALL_INSTALLED + 1]; /* that it has sent */
    uint64_t bytes;                           /* of chunks */
    uint32_t n_uncertain;
};

static struct node nodes[2]; /* the leader; the one that lags behind */
static uint64_t now_us = 1000000000;
static uint64_t spoil; /* this chunk, counted from 1, is damaged on its way */

static uint64_t pretended(void *arg)
{
    (void)arg;
    return __atomic_load_n(&now_us, __ATOMIC_RELAXED);
}

/* ---- nodes ----------------------------------------------------------------------------------- */

static void no_wake(void *arg) { (void)arg; }

/* belong - the directory is that of a member. */
static void belong(struct cluster *c, struct error *error)
{
    cr_assert_eq(cluster_file_open(c, error), 0, "%s", error->text);
    c->membership->identity_file->state = CLUSTER_FILE_STARTED;
    cluster_file_publish(c);
}

static int opened(struct wal_node_kit *kit)
{
    struct node *node = kit->setup.arg, *other = &nodes[node == &nodes[0]];

    memset(&node->layers, 0, sizeof node->layers);
    struct cluster *c = cluster_connect_layers(&node->layers);

    c->wal_node = kit->wal_node;
    c->wal_node->cluster = c;
    c->wal_node->sequencer = &sequencer_replicated;
    c->settings = (struct cluster_settings){.election_ms = 300, .heartbeat_ms = 100, .wait_ms = 1000, .wake = no_wake};
    cr_assert_eq(wal_node_attach_logs(kit->wal_node, &kit->error), 0);
    cr_assert_eq(reconciler_open(c, &kit->error), 0);
    c->groups->record.is_awaited = false; /* These nodes have no membership group that could bring the record. */
    pthread_mutex_init(&c->lock, NULL);
    belong(c, &kit->error);
    peers_open_all(c);
    c->transport->n_peers = 1;
    c->transport->peers[0].out = link_out_new(64u << 20);
    link_out_open(c->transport->peers[0].out);
    c->transport->peers[0].id = other == &nodes[0] ? 1 : 2;
    snprintf(c->transport->peers[0].name, sizeof c->transport->peers[0].name, "%s", other == &nodes[0] ? "one" : "two");
    kit->wal_node->self = node == &nodes[0] ? 1 : 2;
    cr_assert_eq(checks_open(c, &kit->error), 0);
    return installs_open(c, &kit->error);
}

static void closing(struct wal_node_kit *kit)
{
    struct node *node = kit->setup.arg;
    struct cluster *c = &node->layers.cluster;

    for (uint32_t i = 0; i < wal_node_ids_max(c->wal_node); i++) {
        struct group *group = cluster_group_at(c, i);

        member_close(group);
        raft_close(group->raft);
        group->raft = NULL;
    }
    cluster_file_close(c);
    installs_close(c);
    checks_close(c);
    link_out_free(c->transport->peers[0].out);
    reconciler_close(c);
    message_in_free(&c->groups->in);
    c->wal_node->cluster = NULL;
    c->wal_node->sequencer = &sequencer_standalone;
}

static void start(struct node *node)
{
    cr_assert_eq(wal_node_kit_start(&node->kit), 0, "%s", node->kit.error.text);
    node->layers.cluster.queue = node->kit.queues[0].queue;
    node->layers.cluster.started = true;
}

static void make(uint32_t i)
{
    wal_node_kit_init(&nodes[i].kit, &(struct wal_node_kit_setup){.n_groups = GROUPS,
                                                                  .n_partitions = 8,
                                                                  .sync = WAL_SYNC_ALWAYS,
                                                                  .segment_bytes = 1u << 20,
                                                                  .node_id = i ? "two" : "one",
                                                                  .opened = opened,
                                                                  .closing = closing,
                                                                  .arg = &nodes[i]});
    nodes[i].kit.settings.inline_wal = nodes[i].kit.settings.inline_snapshots = true;
    nodes[i].kit.settings.trailing_entries = 10;
    start(&nodes[i]);
}

/* begin - the first leads every group, alone; the second is a learner of each, and has nothing. */
static void begin(void)
{
    struct raft_config config = {.n = 2, .members = {{1, RAFT_VOTER, "one"}, {2, RAFT_LEARNER, "two"}}};
    struct error error;

    memset(nodes, 0, sizeof nodes);
    clock_simulate(pretended, NULL, UINT64_C(1700000000000000));
    make(0);
    make(1);
    for (uint32_t i = 0; i <= GROUPS; i++)
        cr_assert_eq(member_bootstrap(cluster_group_at(&nodes[0].layers.cluster, i), &config, 1, &error), 0, "%s",
                     error.text);
}

static void end(void)
{
    for (uint32_t i = 0; i < 2; i++) {
        char dir[256], lock[300];

        snprintf(dir, sizeof dir, "%s", nodes[i].kit.dir);
        snprintf(lock, sizeof lock, "%s/lock", dir);
        wal_node_kit_free(&nodes[i].kit);
        unlink(lock);
        rmdir(dir);
    }
    clock_simulate(NULL, NULL, 0);
}

/* ---- time and frames ------------------------------------------------------------------------- */

static int deliver(void *arg, uint8_t kind, uint16_t stream, struct loom_slice payload, struct error *error)
{
    struct node *from = arg, *to = &nodes[from == &nodes[0]];
    struct cluster *c = &to->layers.cluster;
    char *bytes = (char *)(uintptr_t)payload.data;

    if (kind == LINK_SNAPSHOT) {
        from->n_frames[(uint8_t)bytes[0]]++;
        if (bytes[0] == INSTALL_CHUNK) from->bytes += payload.len - 21;
        if (bytes[0] == INSTALL_CHUNK && from->n_frames[INSTALL_CHUNK] == spoil) bytes[payload.len / 2] ^= 1;
        return install_receive_message(c, &c->transport->peers[0], payload, clock_boot_ms(), error);
    }
    cr_assert_eq(kind, LINK_RAFT);
    return member_receive(c->queue, cluster_group_at(c, stream - LINK_CHANNEL_GROUP), &c->transport->peers[0], payload,
                          clock_boot_ms(), error);
}

/* carry - at most so many bytes of frames from a node; false: there was nothing. */
static bool carry(struct node *from, struct link_in *in)
{
    static char capacity[LINK_CHUNK_BYTES + 64];
    struct error error = {0};
    size_t bytes = link_take(from->layers.cluster.transport->peers[0].out, capacity, sizeof capacity);

    if (bytes == 0) return false;
    cr_assert_eq(link_feed(in, slice_of(capacity, bytes), LINK_MESSAGE_MAX, deliver, from, &error), 0, "%s",
                 error.text);
    return true;
}

static struct link_in *ins[2];

static void turn(struct node *node)
{
    struct cluster *c = &node->layers.cluster;

    cr_assert_eq(wal_flush(node->kit.wal_node->log, 20000), 0);
    for (uint32_t i = 0; i < wal_node_n_ids(c->wal_node); i++)
        member_tick(c->queue, cluster_group_at(c, i), clock_boot_ms());
    /* Each worker does one step per turn, so that a test can interrupt an installation. */
    for (uint32_t i = 0; i < GROUPS; i++) {
        struct group *group = cluster_group_at(c, i);

        pthread_mutex_lock(&group->lock);
        cr_assert(worker_acquire(group, 0));
        sequencer_replicated.work(c->queue, group);
        worker_release(group);
        member_advance(c->queue, group);
        pthread_mutex_unlock(&group->lock);
    }
    installs_tick(c, clock_boot_ms());
    wal_node_snapshot_step(node->kit.wal_node);
    cr_assert_eq(node->kit.n_fatal, 0, "%s", node->kit.fatal.text);
}

/* pass - so much time, in steps of 10 ms, until done() says so.  true: it did. */
static bool pass(uint32_t ms, bool (*done)(void))
{
    for (uint32_t i = 0; i < ms / 10; i++) {
        __atomic_add_fetch(&now_us, 10000, __ATOMIC_RELAXED);
        for (uint32_t k = 0; k < 2; k++)
            if (nodes[k].kit.wal_node != NULL) turn(&nodes[k]);
        for (uint32_t k = 0; k < 2; k++)
            if (ins[k] != NULL)
                while (carry(&nodes[k], ins[k])) continue;
        if (done != NULL && done()) return true;
    }
    return false;
}

static void cut_link(void)
{
    for (uint32_t k = 0; k < 2; k++) {
        struct peer *peer = &nodes[k].layers.cluster.transport->peers[0];

        if (ins[k] == NULL) continue;
        link_in_free(ins[k]);
        ins[k] = NULL;
        peer->link = PEER_DOWN;
        link_out_close(peer->out);
        if (nodes[k].kit.wal_node != NULL) install_peer_lost(&nodes[k].layers.cluster, peer);
    }
}

static void join_link(void)
{
    for (uint32_t k = 0; k < 2; k++) {
        ins[k] = link_in_new();
        link_out_open(nodes[k].layers.cluster.transport->peers[0].out);
        nodes[k].layers.cluster.transport->peers[0].link = PEER_LINKED;
    }
}

/* ---- data ------------------------------------------------------------------------------------ */

/* set - on the leader, without a client. */
static void set(uint32_t group, uint32_t i, uint32_t bytes)
{
    struct wal_node *w = nodes[0].kit.wal_node;
    struct store_key key;
    struct group *g;
    char name[40], *value = calloc(1, bytes + 1);

    for (uint32_t k = 0;; k++) { /* a name that lies in this group */
        snprintf(name, sizeof name, "key:%u:%u", i, k);
        store_key_make(w->store, slice_of(name, strlen(name)), 0, &key);
        g = group_of_partition(w, key.partition->index);
        if (g->index == group) break;
    }
    struct random random;

    random_seed(&random, i);
    for (uint32_t k = 0; k < bytes; k++) value[k] = (char)random_below(&random, 256);
    const struct loom_slice argv[3] = {slice_of("SET", 3), slice_of(name, strlen(name)), slice_of(value, bytes)};

    pthread_mutex_lock(&g->lock);
    cr_assert_eq(kit_submit_string(g, argv[1], argv[2], group_timestamp(g, clock_unix_ms())), 0);
    pthread_mutex_unlock(&g->lock);
    free(value);
}

static void fill(uint32_t group, uint32_t first, uint32_t n, uint32_t bytes)
{
    for (uint32_t i = 0; i < n; i++) {
        set(group, first + i, bytes);
        if (i % 100 == 99) pass(10, NULL);
    }
    pass(50, NULL);
}

static bool applied(void)
{
    for (uint32_t i = 0; i <= GROUPS; i++) {
        const struct group *one = cluster_group_at(&nodes[0].layers.cluster, i);
        const struct group *two = cluster_group_at(&nodes[1].layers.cluster, i);

        if (two->applied != one->last_index || member_installing(two->member)) return false;
    }
    return true;
}

static void same(void)
{
    for (uint32_t i = 0; i < GROUPS; i++)
        cr_assert_eq(wal_node_kit_digest(&nodes[0].kit, i), wal_node_kit_digest(&nodes[1].kit, i), "group %u", i);
    cr_assert_eq(wal_node_kit_items(&nodes[0].kit), wal_node_kit_items(&nodes[1].kit));
    cr_assert_eq(memcmp(nodes[1].layers.cluster.members, nodes[0].layers.cluster.members, sizeof(struct members)), 0);
    cr_assert_eq(nodes[1].layers.cluster.members->epoch, 1);
}

static void snapshot(struct node *node)
{
    struct error error = {0};

    cr_assert_eq(wal_node_snapshot_start(node->kit.wal_node, &error), 0, "%s", error.text);
    cr_assert(wal_node_snapshot_step(node->kit.wal_node));
}

/* submit - to a group of the leader. */
static void submit(struct group *group, enum raft_entry_type type, struct loom_slice payload)
{
    const struct raft_entry entry = {.type = type, .payload = payload};
    struct raft_update update;
    struct error error;

    pthread_mutex_lock(&group->lock);
    cr_assert_eq(raft_submit(group->raft, &entry, 1, clock_boot_ms(), &update, &error), 0);
    member_handle_ready(group, &update);
    pthread_mutex_unlock(&group->lock);
}

/* found - a registry with something in it. */
static void found(void)
{
    struct members_command command = {.kind = MEMBERS_DETACH,
                                      .id = 1,
                                      .name = "a",
                                      .peer = "h:1",
                                      .text = "bootstrap",
                                      .n_groups = GROUPS,
                                      .replicas = 2,
                                      .cluster = {1, 2, 3}};
    char bytes[MEMBERS_COMMAND_BYTES];
    struct error error;
    int n = members_command_encode(&command, bytes, &error);

    cr_assert_gt(n, 0, "%s", error.text);
    submit(cluster_group_at(&nodes[0].layers.cluster, GROUPS), RAFT_COMMAND, slice_of(bytes, (size_t)n));
}

/* lag - the leader has data that its log does not hold any more. */
static void lag(uint32_t n, uint32_t bytes)
{
    struct group *metadata;

    begin();
    pass(200, NULL);
    metadata = cluster_group_at(&nodes[0].layers.cluster, GROUPS);
    for (uint32_t g = 0; g < 2; g++) fill(g, 0, n, bytes);
    found();
    for (uint32_t i = 0; i < 20; i++) submit(metadata, RAFT_BARRIER, (struct loom_slice){0});
    pass(100, NULL);
    snapshot(&nodes[0]);
    cr_assert_gt(raft_first_index(cluster_group_at(&nodes[0].layers.cluster, 0)->raft), n - 10);
}

static size_t n_parts(const struct node *node)
{
    size_t n = 0;

    while (disk_sim_find(node->kit.sim, "transfer-g", n) != NULL) n++;
    return n;
}

static size_t file_bytes(const struct node *node, uint32_t group)
{
    char name[40];
    size_t bytes = 0;

    snprintf(name, sizeof name, "-g%03u.snap", group);
    cr_assert_not_null(disk_sim_find(node->kit.sim, name, 0));
    disk_sim_data(node->kit.sim, disk_sim_find(node->kit.sim, name, 0), &bytes);
    return bytes;
}

/* ---- tests ----------------------------------------------------------------------------------- */

Test(install, waits_for_the_settings_record)
{
    lag(300, 3000);
    nodes[1].layers.cluster.groups->record.is_awaited = true;
    join_link();
    cr_assert_not(pass(2000, applied));
    cr_assert_eq(nodes[1].n_frames[INSTALL_VERIFIED], 1, "only the membership group");
    nodes[1].layers.cluster.groups->record.is_awaited = false;
    cr_assert(pass(20000, applied));
    same();
}

Test(install, brings_a_lagging_member_up_to_date)
{
    lag(300, 3000);
    cr_assert_eq(nodes[1].layers.cluster.members->epoch, 0);
    join_link();
    cr_assert(pass(20000, applied));
    same();
    cr_assert_eq(nodes[1].n_frames[INSTALL_VERIFIED], 3, "two groups with data, and the registry");
    cr_assert_eq(nodes[1].layers.cluster.snapshots->n_transfers, 3);
    cr_assert_eq(n_parts(&nodes[1]), 0);
    cr_assert(wal_node_kit_verify(&nodes[1].kit));
    /* From here on the log is enough, also for what was written meanwhile. */
    fill(0, 1000, 50, 100);
    fill(3, 1000, 5, 100);
    cr_assert(pass(5000, applied));
    same();
    cr_assert_eq(nodes[0].n_frames[INSTALL_BEGIN], 3);
    /* And it survives. */
    cut_link();
    wal_node_kit_stop(&nodes[1].kit);
    start(&nodes[1]);
    join_link();
    cr_assert(pass(5000, applied));
    same();
    cr_assert_eq(nodes[0].n_frames[INSTALL_BEGIN], 3, "it needs none");
    cut_link();
    end();
}

static bool some_chunks(void) { return nodes[0].n_frames[INSTALL_CHUNK] >= 3; }

Test(install, goes_on_where_a_lost_link_left_it)
{
    uint64_t size, bytes, n_begun;

    lag(1000, 3000);
    size = 0;
    nodes[0].layers.cluster.settings.transfer_rate_bytes = 5000000;
    join_link();
    cr_assert(pass(20000, some_chunks));
    for (uint32_t i = 0; i < CLUSTER_GROUPS_MAX; i++)
        if (nodes[1].layers.cluster.snapshots->installs->receiving[i] != NULL)
            size += nodes[1].layers.cluster.snapshots->installs->receiving[i]->offer.file.file_bytes;
    cut_link();
    bytes = nodes[0].bytes;
    n_begun = nodes[0].n_frames[INSTALL_BEGIN]; /* the registry's, too, if its heartbeat came first */
    cr_assert_gt(bytes, 0);
    cr_assert_lt(bytes, size);
    cr_assert_eq(n_parts(&nodes[1]), 1);
    size = 0;
    pass(500, NULL);
    join_link();
    cr_assert(pass(20000, applied));
    same();
    /* The membership group may have been transferred before the link was lost. */
    cr_assert(nodes[0].n_frames[INSTALL_BEGIN] >= n_begun + 2 && nodes[0].n_frames[INSTALL_BEGIN] <= n_begun + 3);
    for (size_t i = 0; i < 2; i++) size += file_bytes(&nodes[0], (uint32_t)i);
    cr_assert_lt(nodes[0].bytes, size + 5000, "nothing was sent twice");
    cut_link();
    end();
}

/* The first sender would otherwise wait for a reply, and hold back the snapshots of its other groups. */
Test(install, tells_a_sender_that_another_offer_has_replaced_its_transfer)
{
    struct peer new_leader = {.id = 3, .name = "three"};
    struct install_frame frame = {.kind = INSTALL_BEGIN, .transfer = 1};
    struct error error;

    lag(1000, 3000);
    nodes[0].layers.cluster.settings.transfer_rate_bytes = 5000000;
    join_link();
    cr_assert(pass(20000, some_chunks));
    struct installs *all = nodes[1].layers.cluster.snapshots->installs;
    const struct receiving *first = all->receiving[all->receiving[0] != NULL ? 0 : 1];

    cr_assert_not_null(first);
    frame.offer = first->offer;
    frame.offer.config = (struct loom_slice){0};
    frame.offer.term++;
    cr_assert_eq(receiving_on_message(all, &new_leader, &frame, clock_boot_ms(), &error), 0);
    cr_assert_eq(all->receiving[frame.offer.file.group]->peer, &new_leader);
    pass(10, NULL);
    cr_assert_eq(nodes[1].n_frames[INSTALL_REFUSE], 1);
    cr_assert_eq(install_first_needed(&nodes[0].layers.cluster, frame.offer.file.group), UINT64_MAX,
                 "the sender has stopped");
    cut_link();
    end();
}

static bool any_install(void)
{
    for (uint32_t i = 0; i < GROUPS; i++)
        if (member_installing(cluster_group_at(&nodes[1].layers.cluster, i)->member)) return true;
    return false;
}

static bool any_load(void)
{
    for (uint32_t i = 0; i < CLUSTER_GROUPS_MAX; i++)
        if (nodes[1].layers.cluster.snapshots->installs->receiving[i] != NULL &&
            nodes[1].layers.cluster.snapshots->installs->receiving[i]->state == RECEIVING_LOAD)
            return true;
    return false;
}

/* The power goes while a group is half loaded: the old state is there, and it begins again. */
Test(install, begins_again_after_a_crash)
{
    for (int half = 0; half < 2; half++) {
        lag(300, 3000);
        join_link();
        cr_assert(pass(20000, half ? any_load : any_install));
        cut_link();
        disk_sim_cut(nodes[1].kit.sim, 1);
        wal_node_kit_stop(&nodes[1].kit);
        disk_sim_reboot(nodes[1].kit.sim, 7);
        start(&nodes[1]);
        cr_assert_eq(n_parts(&nodes[1]), 0, "swept");
        cr_assert_eq(wal_node_kit_items(&nodes[1].kit), 0);
        for (uint32_t i = 0; i < 2; i++) cr_assert_eq(cluster_group_at(&nodes[1].layers.cluster, i)->applied, 0);
        join_link();
        cr_assert(pass(20000, applied));
        same();
        cut_link();
        end();
    }
}

Test(install, refuses_what_is_damaged)
{
    lag(300, 3000);
    spoil = 2;
    join_link();
    cr_assert(pass(40000, applied));
    same();
    cr_assert_eq(nodes[1].n_frames[INSTALL_REFUSE], 1);
    cr_assert_eq(nodes[1].n_frames[INSTALL_VERIFIED], 3);
    cut_link();
    end();
}

/* A file that was damaged before it was sent: every piece is as it was read. */
Test(install, checks_the_whole_file)
{
    const char *path;
    char name[300];
    size_t bytes;

    lag(300, 3000);
    path = disk_sim_find(nodes[0].kit.sim, "-g000.snap", 0);
    cr_assert_not_null(path);
    snprintf(name, sizeof name, "%s", path);
    disk_sim_data(nodes[0].kit.sim, name, &bytes)[bytes / 2] ^= 1;
    join_link();
    pass(3000, NULL);
    cr_assert_geq(nodes[1].n_frames[INSTALL_REFUSE], 1);
    cr_assert(!member_installing(cluster_group_at(&nodes[1].layers.cluster, 0)->member));
    cr_assert_eq(cluster_group_at(&nodes[1].layers.cluster, 0)->applied, 0);
    fill(0, 5000, 10, 10);
    snapshot(&nodes[0]); /* a newer one is good */
    cr_assert(pass(40000, applied));
    same();
    cut_link();
    end();
}

Test(install, is_no_faster_than_asked)
{
    uint64_t before_us;

    lag(400, 3000);
    nodes[0].layers.cluster.settings.transfer_rate_bytes = 500000;
    join_link();
    before_us = now_us;
    cr_assert(pass(60000, applied));
    same();
    cr_assert_gt(nodes[0].bytes, 2000000);
    cr_assert_gt((now_us - before_us) / 1000, (nodes[0].bytes - 2 * INSTALL_CHUNK_BYTES) / 500);
    cut_link();
    end();
}

/* Snapshots that the leader takes meanwhile do not take the log from under who is being sent one.
 */
Test(install, keeps_the_entries_behind_it)
{
    uint64_t index;
    struct group *group;

    lag(1000, 3000);
    group = cluster_group_at(&nodes[0].layers.cluster, 0);
    index = group->applied;
    nodes[0].layers.cluster.settings.transfer_rate_bytes = 500000;
    join_link();
    cr_assert(pass(20000, some_chunks));
    cr_assert_neq(install_first_needed(&nodes[0].layers.cluster, 0) == UINT64_MAX,
                  install_first_needed(&nodes[0].layers.cluster, 1) == UINT64_MAX, "one at a time");
    for (uint32_t i = 0; i < 3; i++) {
        for (uint32_t g = 0; g < 2; g++) fill(g, 2000 + 100 * i, 50, 100);
        snapshot(&nodes[0]);
    }
    if (install_first_needed(&nodes[0].layers.cluster, 0) != UINT64_MAX)
        cr_assert_leq(raft_first_index(group->raft), index + 1);
    cr_assert(pass(60000, applied));
    same();
    cut_link();
    end();
}

Test(install, shows_what_is_in_progress)
{
    struct cluster_install views[8];
    size_t n;

    lag(1000, 3000);
    nodes[0].layers.cluster.settings.transfer_rate_bytes = 5000000;
    join_link();
    cr_assert(pass(20000, some_chunks));
    n = cluster_installs(&nodes[0].layers.cluster, views, 8);
    cr_assert_geq(n, 1);
    for (size_t i = 0; i < n; i++) {
        cr_assert(views[i].sending);
        cr_assert_eq(views[i].peer, 2);
        cr_assert_leq(views[i].done_bytes, views[i].all_bytes);
    }
    n = cluster_installs(&nodes[1].layers.cluster, views, 8);
    cr_assert_geq(n, 1);
    cr_assert(!views[0].sending);
    cr_assert_gt(views[0].done_bytes, 0);
    cr_assert_str_eq(views[0].phase, "receiving");
    cut_link();
    end();
}

/* The log is released, also where a group idles. */
Test(install, lets_the_log_go)
{
    struct group *idle;
    uint64_t oldest, index;

    lag(100, 100);
    idle = cluster_group_at(&nodes[0].layers.cluster, 0);
    index = idle->applied;
    oldest = wal_oldest(nodes[0].kit.wal_node->log);
    for (uint32_t i = 0; i < 4; i++) {
        fill(1, 1000 + 1000 * i, 600, 3000);
        snapshot(&nodes[0]);
    }
    cr_assert_eq(wal_oldest(nodes[0].kit.wal_node->log), oldest, "it has entries at hand there");
    cr_assert_eq(idle->last_index, index);
    nodes[0].kit.wal_node->settings.trailing_bytes = 1u << 20;
    for (uint32_t i = 0; i < 4; i++) {
        fill(1, 10000 + 1000 * i, 600, 3000);
        snapshot(&nodes[0]);
    }
    cr_assert_leq(idle->last_index, index + 4);
    pass(100, NULL);
    cr_assert_gt(wal_oldest(nodes[0].kit.wal_node->log), oldest + (4u << 20));
    join_link();
    cr_assert(pass(20000, applied));
    same();
    cut_link();
    end();
}

Test(install, takes_no_nonsense)
{
    struct install_frame frame;
    struct error error;
    char bytes[200];

    for (size_t n = 0; n < sizeof bytes; n++)
        for (int what = 0; what < 12; what++) {
            memset(bytes, 0, sizeof bytes);
            bytes[0] = (char)what;
            int rc = install_frame_parse(slice_of(bytes, n), &frame, &error);

            if (rc != 0) cr_assert_eq(rc, LOOM_E_INVALID);
            if (what == 0 || what > INSTALL_INSTALLED || n < 9) cr_assert_neq(rc, 0);
            if (rc == 0) cr_assert_neq(frame.kind, INSTALL_BEGIN, "of format 0");
        }
}
