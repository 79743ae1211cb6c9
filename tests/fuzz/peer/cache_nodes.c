/* This file is the fuzzer's cluster in cache mode. Each input forms a new cluster of three nodes, and keeps the newest
 * message of each row that the first node receives. The changed copies go to that node while the cluster goes on, so
 * that their effects reach the other nodes too. */
#include <stdio.h>
#include <stdlib.h>

#include "core/base/random.h"
#include "core/protocol/inline.h"
#include "plugins/internal/cluster/cache/cache_private.h"
#include "tests/fuzz/peer/peer_fuzz.h"
#include "tests/kit/store_kit.h"

#define CACHE_FUZZ_NODES 3u
#define CACHE_FUZZ_LEASE_MS 400u
#define CACHE_FUZZ_STEP_MS 25u
#define CACHE_FUZZ_MESSAGES 32

static struct cache_world {
    uint64_t now_ms;
    struct random entropy;
    struct world_node {
        char name[8];
        struct store *store;
        struct cache_mode *cache;
        struct cluster *cluster;
        struct executor executor;
        struct submit_queue *queue;
        struct session session;
        struct settings_protocol settings;
        uint32_t peers[CACHE_FUZZ_NODES];
    } nodes[CACHE_FUZZ_NODES];
    struct message kept[CACHE_FUZZ_ROWS]; /* The index is that of the row. */
} world;

static uint64_t world_clock_us(void *unused)
{
    (void)unused;
    return world.now_ms * 1000;
}

static void ignore_wake(void *unused) { (void)unused; }

static void drop_reply(void *unused, struct request *request)
{
    (void)unused;
    request_free(request);
}

static void open_world_node(struct world_node *node)
{
    const struct store_settings store = {.n_partitions = 4, .inline_max = 4096, .hash_seed = 1};
    const struct cluster_settings settings = {.host = node->name,
                                              .peer_port = 17654,
                                              .client_port = 7654,
                                              .expect = CACHE_FUZZ_NODES,
                                              .replicas = 1,
                                              .wait_ms = 1000,
                                              .cache_lease_ms = CACHE_FUZZ_LEASE_MS,
                                              .wake = ignore_wake};
    const struct submit_queue_hooks hooks = {.wake = ignore_wake, .done = drop_reply};
    struct cluster_target targets[CACHE_FUZZ_NODES] = {
        {"n0", "n0", .port = 17654}, {"n1", "n1", .port = 17654}, {"n2", "n2", .port = 17654}};
    struct error error = {0};

    strcpy(node->name, targets[node - world.nodes].name);
    must((node->store = store_kit_open("fifo", &store, &error)) != NULL &&
             cache_mode_open(node->store, node->name, &node->cache, &error) == 0 &&
             executor_open(&node->executor, node->store, &error) == 0 &&
             (node->queue = cache_queue_open(node->cache, &node->executor, &hooks, &error)) != NULL &&
             cache_attach(node->cache, &settings, &node->cluster, &error) == 0,
         "a node of cache mode opens", error.text);
    session_init(&node->session, 1);
    node->session.authenticated = true;
    open_lenient_settings(&node->settings, node->cluster);
    cache_start(node->cluster, NULL, world.now_ms);
    cluster_discovered(node->cluster, targets, CACHE_FUZZ_NODES);
}

static void close_world_node(struct world_node *node)
{
    cache_queue_close(node->queue);
    session_close(&node->session);
    executor_close(&node->executor);
    settings_protocol_close(&node->settings);
    cache_mode_close(node->cache);
    store_close(node->store);
}

/* ---- connections ------------------------------------------------------------------------------------------------- */

/* A false table can make a node refuse its peer. They then stay disconnected. */
static void accept_world_node(uint32_t at, uint32_t from)
{
    static const uint8_t nonce[16] = {1};
    struct world_node *node = &world.nodes[at];
    char hello[4096];
    size_t bytes = cluster_hello(world.nodes[from].cluster, nonce, hello, sizeof hello);

    if (cluster_accept_hello(node->cluster, slice_of(hello, bytes), at < from, world.now_ms, &node->peers[from],
                             &(struct error){0}) == CLUSTER_HELLO_ACCEPTED)
        cluster_link_up(node->cluster, node->peers[from], world.now_ms);
}

/* deliver_to() returns false if the node has closed the connection, which it then replaces. */
static bool deliver_to(uint32_t to, const struct message *m)
{
    struct world_node *node = &world.nodes[to], *sender = &world.nodes[m->from];

    if (deliver(node->cluster, node->peers[m->from], m, &(bool){false})) return true;
    cache_link_down(node->cluster, node->peers[m->from], world.now_ms);
    cache_link_down(sender->cluster, sender->peers[to], world.now_ms);
    accept_world_node(to, m->from);
    accept_world_node(m->from, to);
    return false;
}

struct direction {
    uint32_t from, to;
    bool is_closed;
};

static int pass_frame(void *arg, uint8_t kind, uint16_t channel, struct loom_slice payload, struct error *error)
{
    struct direction *way = arg;
    const struct message m = {kind, way->from, channel, payload.len, (char *)payload.data};
    struct cluster *c = world.nodes[way->to].cluster;
    const struct peer_message received = {
        c, &c->transport->peers[world.nodes[way->to].peers[way->from]], kind, channel, payload, .error = error};
    const struct peer_row *row = dispatch_find(cache_messages, &received);

    must(row != NULL && row < cache_messages + CACHE_FUZZ_ROWS, "a node sends only messages that have a row", "");
    if (way->to == 0) {
        struct message *kept = &world.kept[row - cache_messages];

        free(kept->at);
        *kept = m;
        kept->at = memcpy(malloc(m.bytes + 1), m.at, m.bytes);
    }
    way->is_closed = way->is_closed || !deliver_to(way->to, &m);
    return 0;
}

static void pass_frames(uint32_t from, uint32_t to)
{
    static char at[4 * LINK_FRAME_MAX];
    struct link_out *out = cluster_out(world.nodes[from].cluster, world.nodes[from].peers[to]);
    struct direction way = {from, to, false};
    struct error error = {0};

    if (!link_waiting(out)) return;
    struct link_in *in = link_in_new();

    for (size_t bytes; (bytes = link_take(out, at, sizeof at)) > 0;)
        must(link_feed(in, slice_of(at, bytes), LINK_MESSAGE_MAX, pass_frame, &way, &error) == 0,
             "a node sends whole frames", error.text);
    link_in_free(in);
}

/* ---- the run ----------------------------------------------------------------------------------------------------- */

static void step_world(uint64_t ms)
{
    world.now_ms += ms;
    for (uint32_t i = 0; i < CACHE_FUZZ_NODES; i++) {
        struct world_node *node = &world.nodes[i];

        cache_run_once(node->cluster, world.now_ms);
        settings_protocol_tick(&node->settings);
        cache_queue_run(node->queue, clock_unix_ms());
        for (uint32_t k = 0; k < CACHE_FUZZ_NODES; k++)
            if (k != i) pass_frames(i, k);
    }
}

static void run_world(uint64_t ms)
{
    for (; ms > CACHE_FUZZ_STEP_MS; ms -= CACHE_FUZZ_STEP_MS) step_world(CACHE_FUZZ_STEP_MS);
    step_world(ms);
}

static enum execute_action propose_in_world(void *queue, struct call *call, const struct store_key *key)
{
    struct request *request;
    enum execute_action action = submit_queue_propose(queue, call, key, &request);

    if (action == EXECUTE_TAKEN && request != NULL && request->done) request_free(request);
    return action;
}

/* send_commands() makes a node forward commands for keys of all groups. No client waits for the replies. */
static void send_commands(struct world_node *node)
{
    struct reply reply = {0};

    node->executor.propose_reads = true;
    node->executor.hooks = (struct execute_hooks){.propose = propose_in_world, .arg = node->queue};
    for (int i = 0; i < 12; i++) {
        struct loom_slice argv[4];
        char line[16];
        int bytes = snprintf(line, sizeof line, i % 2 ? "GET k%d" : "SET k%d 1", i);
        const struct execute_item item = {(uint32_t)inline_split(line, (size_t)bytes, argv), argv, NULL};

        reply_begin(&reply, 2, 0);
        execute_batch(&node->executor, &node->session, &reply, &item, 1, clock_unix_ms());
    }
    reply_free(&reply);
    cache_queue_flush(node->queue, clock_unix_ms());
}

static bool world_is_ready(void)
{
    for (uint32_t i = 0; i < CACHE_FUZZ_NODES; i++) {
        struct cluster_view view;

        cluster_view(world.nodes[i].cluster, &view);
        if (!view.quorum) return false;
    }
    return true;
}

static void form_world(void)
{
    for (uint32_t i = 0; i < CACHE_FUZZ_NODES; i++) open_world_node(&world.nodes[i]);
    listeners_attach(world.nodes[0].cluster);
    for (uint32_t i = 0; i < CACHE_FUZZ_NODES * CACHE_FUZZ_NODES; i++)
        if (i / CACHE_FUZZ_NODES != i % CACHE_FUZZ_NODES) accept_world_node(i / CACHE_FUZZ_NODES, i % CACHE_FUZZ_NODES);
    for (int i = 0; i < 200 && !world_is_ready(); i++) step_world(CACHE_FUZZ_STEP_MS);
    must(world_is_ready(), "the nodes of cache mode form a cluster", world.nodes[0].cache->problem);
    struct world_node *second = &world.nodes[1];

    must(cache_publish_metadata(second->cache, clock_unix_ms()) == 0, "a node publishes its metadata", "");
    cache_send_table(second->cache, &second->cluster->transport->peers[second->peers[0]]);
    for (uint32_t i = 0; i < CACHE_FUZZ_NODES; i++) send_commands(&world.nodes[i]);
    run_world(4 * CACHE_FUZZ_STEP_MS);
    send_commands(&world.nodes[0]); /* These commands are still in flight when the first message arrives. */
}

static void send_changed_message(struct input *in)
{
    size_t type = input_byte(in) % (CACHE_FUZZ_ROWS + samples_count());
    struct world_node *node = &world.nodes[0];
    char at[SAMPLE_BYTES];
    uint64_t ms;

    if (input_byte(in) & 1) send_commands(node);
    struct message original = type < CACHE_FUZZ_ROWS ? world.kept[type] : (struct message){0};

    if (original.at == NULL) {
        original = sample_message((type - CACHE_FUZZ_ROWS) % samples_count(), node->cluster, node->peers[1], at);
        original.from = 1;
    }
    struct message m = mutate(in, &original, &ms);

    m.from = 1 + (m.from - 1) % (CACHE_FUZZ_NODES - 1);
    deliver_to(0, &m);
    free(m.at);
    run_world(ms);
}

void cache_nodes_run(struct input *in)
{
    memset(&world, 0, sizeof world);
    world.now_ms = 1000000;
    random_seed(&world.entropy, 1);
    clock_simulate(world_clock_us, NULL, UINT64_C(1700000000000000));
    random_simulate(&world.entropy);
    form_world();
    for (int i = 0; i < CACHE_FUZZ_MESSAGES && in->at < in->end; i++) send_changed_message(in);
    run_world(2 * CACHE_FUZZ_LEASE_MS);
    for (uint32_t i = 0; i < CACHE_FUZZ_NODES; i++) close_world_node(&world.nodes[i]);
    for (uint32_t i = 0; i < CACHE_FUZZ_ROWS; i++) free(world.kept[i].at);
    random_simulate(NULL);
    clock_simulate(NULL, NULL, 0);
    listeners_detach();
}
