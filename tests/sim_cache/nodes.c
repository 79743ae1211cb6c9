/* This file runs the nodes of the simulation, and takes the place of their cluster bus. */
#include "core/base/mem.h"
#include "tests/kit/store_kit.h"
#include "tests/sim_cache/sim_cache.h"

uint64_t node_clock_us(void *unused)
{
    (void)unused;
    return sim.now_ms * 10 * (sim.current != NULL ? sim.current->rate_percent : 100);
}

static uint32_t index_of(const struct node *node) { return (uint32_t)(node - sim.nodes); }
static bool runs(const struct node *node) { return node->is_up && sim.now_ms >= node->paused_until_ms; }
static bool is_cut(uint32_t from, uint32_t to) { return sim.now_ms < sim.cut_until_ms[from][to]; }
static void wake_node(void *node) { ((struct node *)node)->is_woken = true; }
static void wake_thread(void *thread) { ((struct thread *)thread)->is_woken = true; }

/* ---- connections ------------------------------------------------------------------------------------------------- */

static void close_end(struct node *node, struct end *end)
{
    if (!end->is_open) return;
    sim.current = node;
    cache_link_down(node->cluster, end->peer, clock_boot_ms());
    link_in_free(end->in);
    for (struct packet *packet; (packet = end->arriving) != NULL; mem_free(MEM_OTHER, packet))
        end->arriving = packet->next;
    end->is_open = false;
}

/* knows_address() returns true if the cluster bus of a node would connect to the other node. */
static bool knows_address(const struct node *node, const struct node *other)
{
    struct cluster_target targets[2 * NODES_MAX]; /* A node has at most two names in one cluster. */
    size_t n = cluster_targets(node->cluster, targets, 2 * NODES_MAX);

    for (size_t i = 0; i < n; i++)
        if (strcmp(targets[i].host, other->name) == 0) return true;
    return false;
}

static void connect_nodes(struct node *pair[2])
{
    static const uint8_t nonce[16] = {1};
    char hellos[2][4096];
    size_t bytes[2];
    uint32_t peers[2];
    struct error error = {0};

    for (int i = 0; i < 2; i++) bytes[i] = cluster_hello(pair[i]->cluster, nonce, hellos[i], sizeof hellos[i]);
    for (int i = 0; i < 2; i++) {
        struct end *end = &pair[i]->ends[index_of(pair[!i])];

        sim.current = pair[i];
        if (cluster_accept_hello(pair[i]->cluster, slice_of(hellos[!i], bytes[!i]), i == 0, clock_boot_ms(), &peers[i],
                                 &error) != CLUSTER_HELLO_ACCEPTED) {
            report_wrong("%s refuses %s: %s", pair[i]->name, pair[!i]->name, error.text);
            return;
        }
        *end = (struct end){.is_open = true, .peer = peers[i], .read_ms = sim.now_ms, .in = link_in_new()};
        cluster_link_up(pair[i]->cluster, peers[i], clock_boot_ms());
    }
}

static void send_bytes(struct node *node, uint32_t to)
{
    static char at[2 * LINK_FRAME_MAX];
    const struct end *own = &node->ends[to];
    struct end *other = &sim.nodes[to].ends[index_of(node)];

    for (size_t n; own->is_open && (n = link_take(cluster_out(node->cluster, own->peer), at, sizeof at)) > 0;) {
        if (!other->is_open) continue;
        sim.n_packets++;
        struct packet *packet = mem_alloc(MEM_OTHER, sizeof *packet + n), **last = &other->arriving;

        *packet = (struct packet){.due_ms = sim.now_ms + (draw(200) == 0 ? draw(100) : draw(8)), .bytes = n};
        memcpy(packet->at, at, n);
        while (*last != NULL) last = &(*last)->next;
        *last = packet;
    }
}

static int on_frame(void *arg, uint8_t kind, uint16_t channel, struct loom_slice payload, struct error *error)
{
    const struct end *end = arg;

    sim.current->is_woken = true;
    return cache_frame(sim.current->cluster, end->peer, kind, channel, payload, clock_boot_ms(), error);
}

/* As with TCP, a cut delays the packets, and a node notices late that the other end has closed. */
static void receive_bytes(struct node *node, uint32_t from)
{
    struct end *end = &node->ends[from];
    bool is_passable = !is_cut(from, index_of(node));
    struct error error = {0};

    for (struct packet *p; is_passable && (p = end->arriving) != NULL && p->due_ms <= sim.now_ms;) {
        end->arriving = p->next;
        end->read_ms = sim.now_ms;
        if (link_feed(end->in, slice_of(p->at, p->bytes), LINK_MESSAGE_MAX, on_frame, end, &error) != 0)
            report_wrong("%s refuses a frame: %s", node->name, error.text);
        mem_free(MEM_OTHER, p);
    }
    if (sim.now_ms > end->read_ms + LEASE_MS ||
        (is_passable && end->arriving == NULL && !sim.nodes[from].ends[index_of(node)].is_open))
        close_end(node, end);
}

/* ---- nodes ------------------------------------------------------------------------------------------------------- */

void node_discover(struct node *node, uint64_t listed)
{
    struct cluster_target targets[NODES_MAX] = {0};
    uint32_t n = 0;

    sim.counts[COUNT_NEW_LISTS] += node->listed != 0 && node->listed != listed;
    node->listed = listed;
    sim.current = node;
    for (uint32_t i = 0; i < sim.n_nodes; i++) {
        if (!(listed >> i & 1)) continue;
        strcpy(targets[n].name, sim.nodes[i].name);
        strcpy(targets[n].host, sim.nodes[i].name);
        targets[n++].port = 17654;
    }
    if (node->is_up) cluster_discovered(node->cluster, targets, n);
}

void node_boot(struct node *node)
{
    const struct store_settings store = {.n_partitions = N_GROUPS, .inline_max = 4096, .hash_seed = 1};
    const struct cluster_settings settings = {.host = node->name,
                                              .peer_port = 17654,
                                              .client_port = 7654,
                                              .expect = 3,
                                              .replicas = 1,
                                              .wait_ms = 3000,
                                              .cache_lease_ms = LEASE_MS,
                                              .wake = wake_node,
                                              .arg = node};
    struct error error = {0};

    sim.current = node;
    node->store = store_kit_open("fifo", &store, &error);
    int rc = node->store != NULL ? cache_mode_open(node->store, node->name, &node->cache, &error) : LOOM_E_NOMEM;

    for (struct thread *t = node->threads; rc == 0 && t < node->threads + N_THREADS; t++) {
        const struct submit_queue_hooks hooks = {.wake = wake_thread, .done = client_finish, .arg = t};

        *t = (struct thread){0};
        rc = executor_open(&t->executor, node->store, &error);
        if (rc == 0 && (t->queue = cache_queue_open(node->cache, &t->executor, &hooks, &error)) == NULL)
            rc = error.code;
        client_hooks(t);
    }
    if (rc == 0) rc = cache_attach(node->cache, &settings, &node->cluster, &error);
    ASSERT(rc == 0);
    settings_sim_start(&sim.settings, &node->settings, node->name, node->cluster, NULL, NULL);
    cache_start(node->cluster, NULL, clock_boot_ms());
    node->is_up = true;
    node_discover(node, node->listed);
    node->paused_until_ms = 0;
}

void node_end(struct node *node, bool is_graceful)
{
    if (!node->is_up) return;
    sim.current = node;
    if (is_graceful) cache_release_all(node->cluster, clock_boot_ms());
    for (uint32_t i = 0; i < sim.n_nodes; i++) {
        if (is_graceful) send_bytes(node, i);
        close_end(node, &node->ends[i]);
    }
    sim.counts[COUNT_GENERATIONS] += node->cache->n_cleared;
    sim.counts[COUNT_RESUMED] += node->cache->n_resumed;
    for (struct thread *t = node->threads; t < node->threads + N_THREADS; t++) {
        cache_queue_close(t->queue);
        executor_close(&t->executor);
    }
    settings_sim_stop(&node->settings);
    cache_mode_close(node->cache);
    store_close(node->store);
    node->is_up = false;
}

bool node_may_use(struct node *node, uint32_t group)
{
    sim.current = node;
    return node->is_up && cache_may_use(node->cache, group, clock_boot_ms());
}

/* The clients come first, so that after a pause they run before the node has noticed anything. */
static void step_node(struct node *node)
{
    uint32_t self = index_of(node);
    uint64_t voters_id = node->cache->table.voters_id;

    sim.current = node;
    for (struct thread *t = node->threads; t < node->threads + N_THREADS; t++) client_step(t);
    for (uint32_t i = 0; i < sim.n_nodes; i++) {
        struct node *other = &sim.nodes[i];

        if (node->ends[i].is_open) receive_bytes(node, i);
        else if (i > self && runs(other) && !other->ends[self].is_open && !is_cut(self, i) && !is_cut(i, self) &&
                 draw(10) == 0 && (knows_address(node, other) || knows_address(other, node)))
            connect_nodes((struct node *[]){node, other});
        sim.current = node;
    }
    if (node->is_woken || clock_boot_ms() >= node->next_ms) {
        node->is_woken = false;
        node->next_ms = cache_run_once(node->cluster, clock_boot_ms());
    }
    settings_step(node);
    for (struct thread *t = node->threads; t < node->threads + N_THREADS; t++) {
        if (!t->is_woken || draw(4) == 0) continue;
        t->is_woken = false;
        cache_queue_run(t->queue, clock_unix_ms());
    }
    for (uint32_t i = 0; i < sim.n_nodes; i++) send_bytes(node, i);
    sim.counts[COUNT_VOTER_CHANGES] += voters_id != 0 && voters_id != node->cache->table.voters_id;
}

void nodes_step(void)
{
    sim.now_ms += STEP_MS;
    for (struct node *node = sim.nodes; node < sim.nodes + sim.n_nodes; node++)
        if (runs(node)) step_node(node);
}
