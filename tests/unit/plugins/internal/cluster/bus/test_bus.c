/* This file tests several cluster buses in one process over loopback. The clusters attached to them only receive. */
#include <arpa/inet.h>
#include <criterion/criterion.h>
#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

#include "core/base/clock.h"
#include "core/base/crc32c.h"
#include "core/base/log.h"
#include "core/base/mem.h"
#include "core/base/random.h"
#include "plugins/internal/cluster/bus/bus.h"

#define NODES 4
#define PATIENT 20000 /* ms, for what surely comes */

/* A cluster for the bus to call.  Its lock: what the test looks at while the bus runs. */
struct cluster {
    pthread_mutex_t lock;
    uint32_t id;
    struct link_out *outs[NODES];
    bool linked[NODES], ours[NODES]; /* ours: the link that we dialled */
    uint32_t n_up[NODES], n_down[NODES];
    uint64_t n_frames[NODES], n_bytes[NODES];
    uint32_t crc[NODES]; /* of everything a peer has said */
    struct cluster_target targets[8], discovered[8];
    size_t n_targets, n_discovered;
    uint32_t n_led;    /* groups to hand away */
    bool refuse, hold; /* hold: frame() does not return */
    uint32_t started, n_turns, n_looked_linked;
    char refusal[64];
};

struct node {
    struct cluster cluster;
    struct bus *bus;
};

static void start(struct cluster *c, struct submit_queue *queue, uint64_t now_ms)
{
    (void)queue, (void)now_ms;
    c->started++;
}

static size_t hello(struct cluster *c, const uint8_t nonce[16], char *at, size_t capacity)
{
    (void)nonce;
    return (size_t)snprintf(at, capacity, "node %u", c->id);
}

static enum cluster_hello_result meet(struct cluster *c, struct loom_slice output, bool dialled, uint64_t now_ms,
                                      uint32_t *ret, struct error *error)
{
    char text[32];
    unsigned id;

    (void)now_ms;
    snprintf(text, sizeof text, "%.*s", (int)output.len, output.data);
    if (sscanf(text, "node %u", &id) != 1 || id >= NODES || id == c->id ||
        __atomic_load_n(&c->refuse, __ATOMIC_RELAXED)) {
        error_set(error, LOOM_E_INVALID, "not one of us");
        return CLUSTER_HELLO_REFUSED;
    }
    *ret = id;
    if (c->linked[id] && c->ours[id] != dialled && c->ours[id] == (c->id < id)) return CLUSTER_HELLO_DUPLICATE;
    c->ours[id] = dialled;
    return CLUSTER_HELLO_ACCEPTED;
}

static void link_up(struct cluster *c, uint32_t peer, uint64_t now_ms)
{
    (void)now_ms;
    pthread_mutex_lock(&c->lock);
    c->linked[peer] = true;
    c->n_up[peer]++;
    link_out_open(c->outs[peer]);
    pthread_mutex_unlock(&c->lock);
}

static void link_down(struct cluster *c, uint32_t peer, uint64_t now_ms)
{
    (void)now_ms;
    pthread_mutex_lock(&c->lock);
    c->linked[peer] = false;
    c->n_down[peer]++;
    link_out_close(c->outs[peer]);
    pthread_mutex_unlock(&c->lock);
}

static struct link_out *out(struct cluster *c, uint32_t peer) { return c->outs[peer]; }

static int frame(struct cluster *c, uint32_t peer, uint8_t kind, uint16_t stream, struct loom_slice payload,
                 uint64_t now_ms, struct error *error)
{
    (void)stream, (void)now_ms;
    while (__atomic_load_n(&c->hold, __ATOMIC_ACQUIRE)) usleep(1000);
    if (kind == LINK_BOOTSTRAP) return error_set(error, LOOM_E_INVALID, "a message that nobody understands");
    pthread_mutex_lock(&c->lock);
    c->n_frames[peer]++;
    c->n_bytes[peer] += payload.len;
    c->crc[peer] = crc32c(c->crc[peer], payload.data, payload.len);
    pthread_mutex_unlock(&c->lock);
    return 0;
}

static void discovered(struct cluster *c, const struct cluster_target *all, size_t n)
{
    pthread_mutex_lock(&c->lock);
    memcpy(c->discovered, all, n * sizeof *all);
    c->n_discovered = n;
    pthread_mutex_unlock(&c->lock);
}

static size_t targets(struct cluster *c, struct cluster_target *ret, size_t capacity)
{
    size_t n;

    pthread_mutex_lock(&c->lock);
    n = c->n_targets < capacity ? c->n_targets : capacity;
    for (size_t i = 0; i < n; i++) {
        ret[i] = c->targets[i];
        ret[i].linked = c->linked[ret[i].name[0] - '0'];
        if (ret[i].linked) METRIC_ADD(c->n_looked_linked, 1);
    }
    pthread_mutex_unlock(&c->lock);
    return n;
}

static uint64_t turn(struct cluster *c, uint64_t now_ms)
{
    __atomic_fetch_add(&c->n_turns, 1, __ATOMIC_RELAXED);
    return now_ms + 1000;
}

static uint32_t transfer_all(struct cluster *c, uint64_t now_ms)
{
    (void)now_ms;
    return c->n_led > 0 ? --c->n_led : 0;
}

static uint32_t announced_pause_ms;

static uint32_t pause_of(struct cluster *c, uint32_t peer)
{
    (void)c, (void)peer;
    return LOAD_RELAXED(announced_pause_ms);
}

static const struct bus_calls calls = {.start = start,
                                       .hello = hello,
                                       .accept_hello = meet,
                                       .link_up = link_up,
                                       .link_down = link_down,
                                       .out = out,
                                       .pause_ms = pause_of,
                                       .frame = frame,
                                       .discovered = discovered,
                                       .targets = targets,
                                       .run_once = turn,
                                       .transfer_all = transfer_all};

/* ---- nodes ------------------------------------------------------------------------------------ */

static uint32_t silence_ms;

static void node_open(struct node *node, uint32_t id, uint16_t port)
{
    const struct bus_settings settings = {.bind = "127.0.0.1", .port = port, .silence_ms = silence_ms, .calls = &calls};
    struct error error = {0};

    memset(node, 0, sizeof *node);
    node->cluster.id = id;
    pthread_mutex_init(&node->cluster.lock, NULL);
    for (int i = 0; i < NODES; i++) node->cluster.outs[i] = link_out_new(16u << 20);
    cr_assert_eq(bus_open(&settings, &node->bus, &error), 0, "%s", error.text);
    cr_assert_eq(bus_attach(node->bus, &node->cluster, &error), 0);
}

static void node_start(struct node *node)
{
    struct error error = {0};

    cr_assert_eq(bus_start(node->bus, &error), 0, "%s", error.text);
}

static void node_close(struct node *node)
{
    bus_close(node->bus);
    for (int i = 0; i < NODES; i++) link_out_free(node->cluster.outs[i]);
}

static void seek_at(struct node *node, uint32_t id, const char *host, uint16_t port)
{
    struct cluster *c = &node->cluster;
    struct cluster_target *target = &c->targets[c->n_targets];

    pthread_mutex_lock(&c->lock);
    *target = (struct cluster_target){.port = port, .wanted = true};
    snprintf(target->name, sizeof target->name, "%u", id);
    snprintf(target->host, sizeof target->host, "%s", host);
    c->n_targets++;
    pthread_mutex_unlock(&c->lock);
}

static void seek(struct node *node, const struct node *other)
{
    seek_at(node, other->cluster.id, "127.0.0.1", bus_port(other->bus));
}

/* until - wait for something that comes. */
#define until(condition)                                                                                               \
    do {                                                                                                               \
        uint64_t end_ = clock_boot_ms() + PATIENT;                                                                     \
        while (!(condition)) {                                                                                         \
            cr_assert_lt(clock_boot_ms(), end_, "it does not come: %s", #condition);                                   \
            usleep(500);                                                                                               \
        }                                                                                                              \
    } while (0)

static bool linked(struct node *node, uint32_t peer)
{
    bool is;

    pthread_mutex_lock(&node->cluster.lock);
    is = node->cluster.linked[peer];
    pthread_mutex_unlock(&node->cluster.lock);
    return is;
}

#define LOCKED(type, field)                                                                                            \
    static type field##_of(struct node *node, uint32_t peer)                                                           \
    {                                                                                                                  \
        type value;                                                                                                    \
        pthread_mutex_lock(&node->cluster.lock);                                                                       \
        value = node->cluster.field[peer];                                                                             \
        pthread_mutex_unlock(&node->cluster.lock);                                                                     \
        return value;                                                                                                  \
    }
LOCKED(uint32_t, n_up)
LOCKED(uint32_t, n_down)
LOCKED(uint64_t, n_frames)
LOCKED(uint64_t, n_bytes)
LOCKED(uint32_t, crc)

static bool say(struct node *node, uint32_t peer, uint8_t kind, const void *at, size_t bytes)
{
    struct loom_slice part = slice_of(at, bytes);
    bool good = link_put(node->cluster.outs[peer], kind, LINK_CHANNEL_GROUP, &part, 1);

    bus_wake(node->bus);
    return good;
}

static struct node a, b;

static void open_two(void)
{
    log_level_set(getenv("MESHLOG") ? LOOM_LOG_DEBUG : LOOM_LOG_ERROR);
    node_open(&a, 1, 0);
    node_open(&b, 2, 0);
}

static void close_two(void)
{
    node_close(&a);
    node_close(&b);
    cr_expect_eq(mem_used(MEM_LOG), 0);
}

TestSuite(bus, .init = open_two, .fini = close_two, .timeout = 60);

/* ---- links ------------------------------------------------------------------------------------ */

Test(bus, two_nodes_that_seek_each_other_have_one_link)
{
    char block[1000];
    uint32_t crc = 0, i = 0;

    seek(&a, &b);
    seek(&b, &a);
    node_start(&a);
    node_start(&b);
    /* What arrives shows that both ends are of one connection. */
    memset(block, 'x', sizeof block);
    until(linked(&a, 2) && linked(&b, 1) && say(&a, 2, LINK_RAFT, "?", 1) && n_frames_of(&b, 1) > 0);
    until(LOAD_RELAXED(bus_stats(a.bus)->n_links) == 1 && LOAD_RELAXED(bus_stats(b.bus)->n_links) == 1);
    until(link_out_bytes(a.cluster.outs[2]) == 0);
    until(n_up_of(&a, 2) - n_down_of(&a, 2) == 1 && n_up_of(&b, 1) - n_down_of(&b, 1) == 1);
    cr_assert_eq(a.cluster.started, 1);
    crc = crc_of(&a, 2);
    for (; i < 1000; i++) {
        memcpy(block, &i, sizeof i);
        crc = crc32c(crc, block, sizeof block);
        cr_assert(say(&b, 1, LINK_RAFT, block, sizeof block));
    }
    until(n_bytes_of(&a, 2) >= 1000 * sizeof block);
    cr_assert_eq(crc_of(&a, 2), crc);
}

Test(bus, a_large_message_arrives)
{
    size_t bytes = 40u << 20;
    char *block = malloc(bytes);

    for (size_t i = 0; i < bytes; i++) block[i] = (char)(i * 2654435761u >> 13);
    seek(&a, &b);
    node_start(&a);
    node_start(&b);
    until(linked(&a, 2) && linked(&b, 1));
    cr_assert(say(&a, 2, LINK_RAFT, block, bytes));
    until(n_bytes_of(&b, 1) == bytes);
    cr_assert_eq(crc_of(&b, 1), crc32c(0, block, bytes));
    free(block);
}

Test(bus, a_peer_that_does_not_read_is_waited_for_within_bounds)
{
    static uint64_t blocks[64][250]; /* each wakes the bus: small writes must not pile up either */
    uint64_t sent = 0, waiting;

    /* Made beforehand: the kernel ends a link whose peer has not read for some seconds. */
    for (size_t i = 0; i < 64; i++) random_entropy(blocks[i], sizeof blocks[i]);
    seek(&a, &b);
    node_start(&a);
    node_start(&b);
    until(linked(&a, 2) && linked(&b, 1));
    __atomic_store_n(&b.cluster.hold, true, __ATOMIC_RELEASE);
    while (sent < (200u << 20) && !link_out_full(a.cluster.outs[2])) {
        cr_assert(say(&a, 2, LINK_RAFT, blocks[sent / sizeof blocks[0] % 64], sizeof blocks[0]));
        sent += sizeof blocks[0];
    }
    cr_assert(link_out_full(a.cluster.outs[2]));
    waiting = link_out_bytes(a.cluster.outs[2]); /* from here on only less */
    /* One buffer is filled while the other one is sent: each may be as large as what waits. */
    cr_assert_lt(mem_used(MEM_LOG), 2 * waiting + (12u << 20), "%" PRIu64 " bytes, %" PRIu64 " wait", mem_used(MEM_LOG),
                 waiting);
    __atomic_store_n(&b.cluster.hold, false, __ATOMIC_RELEASE);
    until(n_bytes_of(&b, 1) == sent);
}

Test(bus, a_node_that_comes_back_is_linked_again)
{
    uint16_t port = bus_port(b.bus);

    seek(&a, &b);
    node_start(&a);
    node_start(&b);
    until(linked(&a, 2) && linked(&b, 1));
    node_close(&b);
    until(!linked(&a, 2));
    node_open(&b, 2, port);
    node_start(&b);
    until(linked(&a, 2) && linked(&b, 1));
    cr_assert_eq(n_down_of(&a, 2), 1);
}

/* Both would dial at once, and of two links one goes, with what is on it. */
Test(bus, whose_connections_stay_dials_first)
{
    uint64_t began_ms;

    seek(&b, &a);
    b.cluster.targets[0].dials = true;
    node_start(&a);
    node_start(&b);
    until(linked(&a, 2) && linked(&b, 1));
    until(LOAD_RELAXED(b.cluster.n_looked_linked) > 0); /* it knows that there was a link */
    began_ms = clock_boot_ms();
    cr_assert(say(&b, 1, LINK_BOOTSTRAP, "?", 1)); /* which ends the link */
    until(n_down_of(&b, 1) == 1);
    until(linked(&a, 2) && linked(&b, 1));
    cr_assert_geq(clock_boot_ms() - began_ms, 500);
}

Test(bus, nobody_there_is_tried_again_and_again_but_not_too_often)
{
    uint64_t tries, began_ms = clock_boot_ms();

    seek(&a, &b); /* its port is taken, but nobody listens */
    node_start(&a);
    until((tries = LOAD_RELAXED(bus_stats(a.bus)->connect_attempts)) >= 6);
    /* 50, 100, 200, 400, 500: each at least half of it. */
    cr_assert_geq(clock_boot_ms() - began_ms, 600);
    node_start(&b);
    until(linked(&a, 2) && linked(&b, 1));
}

Test(bus, every_address_of_a_name_is_tried)
{
    seek_at(&a, 2, "localhost", bus_port(b.bus)); /* ::1 too, in many places: nobody is there */
    node_start(&a);
    node_start(&b);
    until(linked(&a, 2) && linked(&b, 1));
}

Test(bus, a_name_without_an_address_is_no_end)
{
    seek_at(&a, 3, "no-such-host.invalid", 7);
    seek(&a, &b);
    node_start(&a);
    node_start(&b);
    until(linked(&a, 2) && linked(&b, 1));
}

Test(bus, who_is_refused_does_not_get_in)
{
    __atomic_store_n(&b.cluster.refuse, true, __ATOMIC_RELAXED);
    seek(&a, &b);
    node_start(&a);
    node_start(&b);
    until(LOAD_RELAXED(bus_stats(b.bus)->refused) >= 3);
    cr_assert_eq(n_up_of(&b, 1), 0);
    __atomic_store_n(&b.cluster.refuse, false, __ATOMIC_RELAXED);
    until(linked(&a, 2) && linked(&b, 1));
}

Test(bus, what_nobody_understands_ends_the_link)
{
    seek(&a, &b);
    node_start(&a);
    node_start(&b);
    until(linked(&a, 2) && linked(&b, 1));
    cr_assert(say(&a, 2, LINK_BOOTSTRAP, "?", 1));
    until(n_down_of(&b, 1) == 1 && n_down_of(&a, 2) == 1);
    until(linked(&a, 2) && linked(&b, 1));
}

Test(bus, SLOW_a_link_on_which_nothing_comes_is_closed)
{
    uint64_t end_ms = clock_boot_ms() + 5000;

    node_close(&a);
    silence_ms = 3000; /* A stall of the process must not count as silence. */
    node_open(&a, 1, 0);
    seek(&a, &b);
    node_start(&a);
    node_start(&b);
    until(linked(&a, 2) && linked(&b, 1));
    for (; clock_boot_ms() < end_ms; usleep(20000)) cr_assert(say(&b, 1, LINK_RAFT, "?", 1));
    cr_assert_eq(n_down_of(&a, 2), 0, "what comes keeps it open");
    until(n_down_of(&a, 2) > 0);
    until(linked(&a, 2) && linked(&b, 1));
}

Test(bus, an_announced_pause_is_no_silence)
{
    node_close(&a);
    silence_ms = 100;
    announced_pause_ms = 600000;
    node_open(&a, 1, 0);
    seek(&a, &b);
    node_start(&a);
    node_start(&b);
    until(linked(&a, 2) && linked(&b, 1));
    uint64_t end_ms = clock_boot_ms() + 5 * silence_ms;

    until(clock_boot_ms() > end_ms);
    cr_assert_eq(n_down_of(&a, 2), 0);
    STORE_RELAXED(announced_pause_ms, 0);
    until(n_down_of(&a, 2) > 0);
}

Test(bus, it_hands_over_what_was_discovered_and_leadership)
{
    struct cluster_target found = {.name = "3", .host = "127.0.0.1", .port = 9};

    cr_assert_eq(bus_transfer(a.bus), 0); /* it does not run */
    node_start(&a);
    a.cluster.n_led = 3;
    until(bus_transfer(a.bus) == 0);
    cr_assert_eq(a.cluster.n_led, 0);
    cr_assert_eq(bus_discovered(a.bus, &found, 1), 0);
    for (size_t n = 0; n == 0; usleep(500)) {
        pthread_mutex_lock(&a.cluster.lock);
        n = a.cluster.n_discovered;
        pthread_mutex_unlock(&a.cluster.lock);
    }
    cr_assert_str_eq(a.cluster.discovered[0].name, "3");
}

Test(bus, it_ends_after_what_was_put_before)
{
    static char block[100000];

    seek(&a, &b);
    node_start(&a);
    node_start(&b);
    until(linked(&a, 2) && linked(&b, 1));
    for (int i = 0; i < 50; i++) cr_assert(say(&a, 2, LINK_RAFT, block, sizeof block));
    bus_stop(a.bus);
    until(bus_ended(a.bus));
    until(n_bytes_of(&b, 1) == 50 * sizeof block);
    until(!linked(&b, 1));
}

/* ---- unauthenticated peers -------------------------------------------------------------------------------- */

static int unauthenticated(const struct node *node)
{
    struct sockaddr_in at = {.sin_family = AF_INET, .sin_port = htons(bus_port(node->bus))};
    int fd = socket(AF_INET, SOCK_STREAM, 0);

    inet_pton(AF_INET, "127.0.0.1", &at.sin_addr);
    cr_assert_eq(connect(fd, (struct sockaddr *)&at, sizeof at), 0, "%s", strerror(errno));
    return fd;
}

/* It is closed, whatever it was told before. */
static void must_be_closed(int fd)
{
    char bytes[512];
    struct timeval patient = {.tv_sec = 20};
    ssize_t n;

    setsockopt(fd, SOL_SOCKET, SO_RCVTIMEO, &patient, sizeof patient);
    while ((n = recv(fd, bytes, sizeof bytes, 0)) > 0 || (n < 0 && errno == EINTR)) continue;
    cr_assert(n == 0 || errno == ECONNRESET, "%s", strerror(errno));
    close(fd);
}

Test(bus, unauthenticated_connections_are_closed)
{
    static const char *const output[] = {"*1\r\n$4\r\nPING\r\n", "GET / HTTP/1.1\r\n\r\n", "\0\0\0\0"};
    struct link_out *frames = link_out_new(1 << 20);
    struct loom_slice part = slice_of("node 2", 6);
    char bytes[LINK_FRAME_MAX];
    size_t n;
    int fd, silent;

    node_start(&a);
    silent = unauthenticated(&a);
    for (size_t i = 0; i < sizeof output / sizeof *output; i++) {
        fd = unauthenticated(&a);
        cr_assert_gt(send(fd, output[i], i == 2 ? 4 : strlen(output[i]), 0), 0);
        must_be_closed(fd);
    }
    link_out_open(frames);
    link_put(frames, LINK_RAFT, 0, &part, 1); /* no hello */
    n = link_take(frames, bytes, sizeof bytes);
    fd = unauthenticated(&a);
    cr_assert_gt(send(fd, bytes, n, 0), 0);
    must_be_closed(fd);
    cr_assert_eq(n_up_of(&a, 2), 0);
    must_be_closed(silent); /* after three seconds */
    link_out_free(frames);
}

Test(bus, unauthenticated_connections_are_limited)
{
    int fds[4 * CLUSTER_NODES_MAX + 8];
    size_t n = sizeof fds / sizeof *fds;

    node_start(&a);
    for (size_t i = 0; i < n; i++) {
        fds[i] = unauthenticated(&a);
        until(LOAD_RELAXED(bus_stats(a.bus)->accepted) > i / 2); /* the backlog is short */
    }
    until(LOAD_RELAXED(bus_stats(a.bus)->refused) >= 8);
    seek(&b, &a); /* the oldest makes way for it */
    node_start(&b);
    until(linked(&a, 2));
    for (size_t i = 0; i < n; i++) close(fds[i]);
}

Test(bus, a_port_in_use_is_reported)
{
    const struct bus_settings settings = {.bind = "127.0.0.1", .port = bus_port(a.bus), .calls = &calls};
    struct bus *second;
    struct error error = {0};
    int rc;

    node_start(&a);
    rc = bus_open(&settings, &second, &error);
    cr_assert_eq(rc, LOOM_E_IO);
    cr_assert(strstr(error.text, "cluster.port") != NULL, "%s", error.text);
}
