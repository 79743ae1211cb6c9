/* This file tests the control thread: starting and stopping plugins, peers, health and the memory guard. The test
 * plugins are defined in this file. */
#include <arpa/inet.h>
#include <criterion/criterion.h>
#include <loomcache/discovery.h>
#include <loomcache/exporter.h>
#include <stdio.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/socket.h>
#include <unistd.h>

#include "core/base/clock.h"
#include "core/base/mem.h"
#include "core/base/mem_limit.h"
#include "core/server/process.h"
#include "plugins/internal/cluster/clustering.h"
#include "plugins/internal/common/host_services.h"
#include "plugins/internal/monitoring/health.h"
#include "plugins/internal/monitoring/monitoring.h"
#include "tests/unit/core/server/http_kit.h"
#include "tests/unit/core/server/server_kit.h"

#define GET(path) "GET " path " HTTP/1.1\r\nConnection: close\r\n\r\n"

static struct server_kit kit;
static struct http_client client;
static uint64_t used_before;

/* ---- plugins -------------------------------------------------------------------------------- */

static char story[256]; /* who came and went, in order */

static void tell(const char *what) { strncat(story, what, sizeof story - strlen(story) - 1); }

struct toy {
    const struct loom_host *host;
    const struct loom_loop *loop;
    const struct loom_metrics *source;
    const struct loom_discovery_sink *sink;
    const char *name;
    int n_fired;
};

static struct {
    uint32_t port; /* where toy exporters serve; 0: nowhere */
    int refuse;    /* the init() of exporter b returns this */
    struct toy *discovery;
    const struct loom_peer *peers; /* what discovery finds at once */
    size_t n_peers;
    int n_fired;
} world;

static void fire(void *arg)
{
    ((struct toy *)arg)->n_fired++;
    world.n_fired++;
}

static int page(void *arg, struct loom_writer *out)
{
    struct toy *toy = arg;
    char text[64];
    size_t n;

    toy->source->collect(toy->source->ctx, &n);
    out->write(out, text, (size_t)sprintf(text, "%s %zu", toy->name, n));
    return 200;
}

static int start_exporter(struct toy *toy, const struct loom_host *host, const struct loom_metrics *source,
                          const char *name, const char *path)
{
    const struct loom_http *http = host->extension(host, LOOM_EXT_HTTP);
    char what[8];

    toy->host = host;
    toy->source = source;
    toy->name = name;
    toy->loop = host->extension(host, LOOM_EXT_LOOP);
    cr_assert(http != NULL && toy->loop != NULL);
    cr_assert_null(host->extension(host, "loom.draft.nothing/1"));
    cr_assert_eq(host->partition, LOOM_NODE_WIDE);
    snprintf(what, sizeof what, "+%s", name);
    tell(what);
    if (toy->loop->timer(host, 0, 1, fire, toy) == 0) return LOOM_E_NOMEM; /* never cancelled */
    return http->serve(host, "127.0.0.1", world.port, path, "text/plain", page, toy);
}

static int init_a(void *self, const struct loom_host *host, const struct loom_metrics *source)
{
    return start_exporter(self, host, source, "a", "/a");
}
static int init_b(void *self, const struct loom_host *host, const struct loom_metrics *source)
{
    int rc = start_exporter(self, host, source, "b", "/b");

    if (rc != 0) return rc;
    return world.refuse ? host->set_error(host, world.refuse, NULL, "toy b does not like it here") : 0;
}
static void fini_a(void *self)
{
    (void)self;
    tell("-a");
}
static void fini_b(void *self)
{
    (void)self;
    tell("-b");
}

static int init_d(void *self, const struct loom_host *host, const struct loom_discovery_sink *sink)
{
    struct toy *toy = world.discovery = self;

    toy->sink = sink;
    toy->loop = host->extension(host, LOOM_EXT_LOOP);
    tell("+d");
    if (toy->loop->timer(host, 0, 1, fire, toy) == 0) return LOOM_E_NOMEM;
    sink->set_peers(sink->ctx, world.peers, world.n_peers);
    return 0;
}
static void fini_d(void *self)
{
    (void)self;
    world.discovery = NULL;
    tell("-d");
}

static const struct loom_exporter_ops ops_a = {
    .struct_size = sizeof ops_a, .instance_size = sizeof(struct toy), .init = init_a, .fini = fini_a};
static const struct loom_exporter_ops ops_b = {
    .struct_size = sizeof ops_b, .instance_size = sizeof(struct toy), .init = init_b, .fini = fini_b};
static const struct loom_discovery_ops ops_d = {
    .struct_size = sizeof ops_d, .instance_size = sizeof(struct toy), .init = init_d, .fini = fini_d};

static struct plugin toy_plugin(enum plugin_kind kind, const char *name, const void *ops)
{
    struct plugin toy = {.registry = kit.server.config->registry,
                         .kind = kind,
                         .name = name,
                         .about = "a toy",
                         .ops = ops,
                         .instance_bytes = sizeof(struct toy),
                         .vendor = "",
                         .version = "",
                         .license = "",
                         .file = "toy.so"};

    toy.fini = kind == PLUGIN_EXPORTER ? ((const struct loom_exporter_ops *)ops)->fini
                                       : ((const struct loom_discovery_ops *)ops)->fini;

    snprintf(toy.section, sizeof toy.section, "%s.%s", plugin_kind_name(kind), name);
    return toy;
}

static struct plugin plugin_a, plugin_b, plugin_d;

/* ---- the scene ------------------------------------------------------------------------------ */

static void open_with(const char *const *sets)
{
    struct config *config;

    memset(&world, 0, sizeof world);
    story[0] = '\0';
    used_before = used_bytes();
    server_kit_open(&kit, sets);
    config = kit.server.config;
    plugin_a = toy_plugin(PLUGIN_EXPORTER, "a", &ops_a);
    plugin_b = toy_plugin(PLUGIN_EXPORTER, "b", &ops_b);
    plugin_d = toy_plugin(PLUGIN_DISCOVERY, "d", &ops_d);
    config->exporter_plugins[0] = &plugin_a;
    config->exporter_plugins[1] = &plugin_b;
    config->n_exporters = 2;
    config->discovery_plugin = &plugin_d;
}

/* As server_close() does; the modules are as new afterwards. */
static void stop(void)
{
    for (int step = 0; step < MODULE_STOPS; step++) modules_stop(&kit.server, step);
    uv_run(&kit.server.uv, UV_RUN_DEFAULT);
    MODULES_EACH (module) memset(module_state(&kit.server, module), 0, module->state_bytes);
}

static int start(struct error *error)
{
    *error = (struct error){0};
    int rc = modules_start(&kit.server, MODULE_OPEN, error);

    if (rc == 0) rc = discovery_open(&kit.server, error); /* A standalone node would leave it out. */
    if (rc == 0) rc = modules_start(&kit.server, MODULE_ATTACH, error);
    if (rc != 0) stop();
    return rc;
}

static void must_start(void)
{
    struct error error;

    cr_assert_eq(start(&error), 0, "%s", error.text);
}

static void close_all(void)
{
    stop();
    server_kit_close(&kit);
    cr_assert_eq(used_bytes(), used_before);
}

static void open_plain(void) { open_with(NULL); }

TestSuite(control, .init = open_plain, .fini = close_all);

/* One request to a port of the server's, and the whole answer. */
static int get(uint32_t port, const char *request)
{
    uint64_t until = clock_monotonic_ns() + HTTP_KIT_TIMEOUT_MS * 1000000ull;
    ssize_t n;

    client.n = 0;
    client.in[0] = '\0';
    if (!client_open(&client, "127.0.0.1", port)) return 0;
    cr_assert_eq(send(client.fd, request, strlen(request), MSG_NOSIGNAL), (ssize_t)strlen(request));
    while ((n = recv(client.fd, client.in + client.n, sizeof client.in - 1 - client.n, 0)) != 0) {
        cr_assert(clock_monotonic_ns() < until, "no answer");
        if (n > 0) client.n += (size_t)n;
        else kit_turn(&kit.server.uv, client.fd);
    }
    client.in[client.n] = '\0';
    client_end(&client);
    return status_of(&client);
}

/* Turn the loop until the condition holds. */
#define UNTIL(condition)                                                                                               \
    do {                                                                                                               \
        uint64_t until_ = clock_monotonic_ns() + HTTP_KIT_TIMEOUT_MS * 1000000ull;                                     \
        while (!(condition) && clock_monotonic_ns() < until_) kit_turn(&kit.server.uv, -1);                            \
        cr_assert(condition);                                                                                          \
    } while (0)

/* ---- plugins --------------------------------------------------------------------------------- */

Test(control, plugins_come_in_order_and_leave_in_reverse)
{
    world.port = free_port();
    must_start();
    cr_assert_str_eq(story, "+d+a+b");
    cr_assert_eq(get(world.port, GET("/a")), 200);
    cr_assert_not_null(strstr(client.in, "\r\n\r\na "), "%s", client.in);
    cr_assert_eq(get(world.port, GET("/b")), 200, "two plugins, one port");
    UNTIL(world.n_fired >= 6);
    world.n_fired = 0;
    stop(); /* ends: nothing is left that could keep the loop turning */
    cr_assert_str_eq(story, "+d+a+b-b-a-d");
    cr_assert_eq(world.n_fired, 0, "timers that were never cancelled went with their plugins");
    cr_assert_not(client_open(&client, "127.0.0.1", world.port));
}

/* One that leaves while the node goes on. */
Test(control, what_a_plugin_used_goes_with_it)
{
    struct httpd_stats stats;
    struct host_services services;
    struct error error = {0};

    world.port = free_port();
    cr_assert_eq(modules_start(&kit.server, MODULE_OPEN, &error), 0);
    cr_assert_eq(host_services_open(&services, &kit.server, &plugin_a, &error), 0, "%s", error.text);
    cr_assert_eq(ops_a.init(services.instance->self, &services.instance->host, NULL), 0);
    UNTIL(world.n_fired >= 3);
    host_services_close(&services);
    world.n_fired = 0;
    uv_run(&kit.server.uv, UV_RUN_DEFAULT);
    cr_assert_eq(world.n_fired, 0);
    httpd_stats(monitoring_of(&kit.server)->httpd, &stats);
    cr_assert_eq(stats.n_listeners, 0u);
    host_services_close(&services); /* empty: nothing happens */
}

Test(control, a_plugin_that_refuses_stops_the_start)
{
    struct error error;

    world.port = free_port();
    world.refuse = LOOM_E_CONFIG;
    cr_assert_eq(start(&error), LOOM_E_CONFIG);
    cr_assert_not_null(strstr(error.text, "toy b does not like it here"), "%s", error.text);
    cr_assert_str_eq(story, "+d+a+b-a-d");
    uv_run(&kit.server.uv, UV_RUN_DEFAULT);
    cr_assert_eq(world.n_fired, 0);
    cr_assert_not(client_open(&client, "127.0.0.1", world.port));
}

Test(control, a_port_that_is_taken_is_told_with_the_plugin)
{
    struct sockaddr_in at = {.sin_family = AF_INET, .sin_addr.s_addr = htonl(INADDR_LOOPBACK)};
    int fd = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);
    socklen_t bytes = sizeof at;
    struct error error;

    cr_assert(bind(fd, (struct sockaddr *)&at, sizeof at) == 0 && listen(fd, 1) == 0);
    cr_assert_eq(getsockname(fd, (struct sockaddr *)&at, &bytes), 0);
    world.port = ntohs(at.sin_port);
    cr_assert_eq(start(&error), LOOM_E_IO);
    cr_assert_not_null(strstr(error.text, "exporter"), "%s", error.text);
    cr_assert_not_null(strstr(error.text, "in use"), "%s", error.text);
    close(fd);
}

Test(control, any_allocation_may_fail)
{
    static const struct loom_peer peers[] = {LOOM_PEER("n1", "h1", 1), LOOM_PEER("n2", "h2", 2)};
    uint64_t used = used_bytes(), k = 0, n;
    struct error error;
    int rc;

    world.peers = peers;
    world.n_peers = 2;
    do {
        story[0] = '\0';
        world.port = free_port();
        mem_fail_at(++k);
        rc = start(&error);
        n = mem_count();
        if (rc != 0) cr_assert_eq(rc, LOOM_E_NOMEM, "k %d: %s", (int)k, error.text);
        stop();
        uv_run(&kit.server.uv, UV_RUN_DEFAULT);
        cr_assert_eq(used_bytes(), used, "k %d", (int)k);
    } while (k <= n);
    cr_assert_eq(rc, 0);
    cr_assert_geq(k, 10u);
    mem_fail_at(0);
}

/* ---- peers ---------------------------------------------------------------------------------- */

static char listed[512];

static void list(const struct loom_peer *peer)
{
    size_t n = strlen(listed);

    snprintf(listed + n, sizeof listed - n, "%s=%s:%u ", peer->name, peer->host, peer->port);
}

static const char *peers_now(void)
{
    const struct peers *peers = &clustering_of(&kit.server)->peers;

    listed[0] = '\0';
    for (size_t i = 0; i < peers->n; i++) list(&peers->all[i]);
    return listed;
}

static void found(const struct loom_peer *all, size_t n)
{
    world.discovery->sink->set_peers(world.discovery->sink->ctx, all, n);
}

Test(control, peers_are_the_last_good_answer)
{
    static char long_name[300];
    const struct loom_peer first[] = {LOOM_PEER("b", "hb", 0), LOOM_PEER("a", "ha", 7000), LOOM_PEER("b", "hb", 7654)};
    const struct loom_peer bad[] = {LOOM_PEER("", "h", 1), LOOM_PEER(NULL, "h", 1), LOOM_PEER("x", NULL, 1),
                                    LOOM_PEER(long_name, "h", 1), LOOM_PEER("c", "hc", 1)};

    world.peers = first;
    world.n_peers = 2;
    must_start();
    cr_assert_str_eq(peers_now(), "a=ha:7000 b=hb:7654 ", "found while it was being started");
    world.discovery->sink->failed(world.discovery->sink->ctx, LOOM_E_IO, "no answer");
    world.discovery->sink->failed(world.discovery->sink->ctx, LOOM_E_IO, NULL);
    cr_assert_str_eq(peers_now(), "a=ha:7000 b=hb:7654 ");
    mem_fail_at(1);
    found(bad, 5);
    cr_assert_str_eq(peers_now(), "a=ha:7000 b=hb:7654 ", "no memory is no answer");
    memset(long_name, 'x', sizeof long_name - 1);
    found(bad, 5);
    cr_assert_str_eq(peers_now(), "c=hc:1 ");
    found(first, 3);
    cr_assert_eq(clustering_of(&kit.server)->peers.n, 2u, "a peer is there once");
    found(NULL, 0);
    cr_assert_str_eq(peers_now(), "", "an empty set is an answer too");
}

/* As with Docker's DNS: one name, an address for each node. */
Test(control, peers_may_share_a_name)
{
    const struct loom_peer three[] = {LOOM_PEER("all", "10.0.0.3", 7654), LOOM_PEER("all", "10.0.0.1", 7654),
                                      LOOM_PEER("all", "10.0.0.2", 7654), LOOM_PEER("one", "h", 1)};
    const struct loom_peer later[] = {LOOM_PEER("all", "10.0.0.2", 7654), LOOM_PEER("all", "10.0.0.9", 7654),
                                      LOOM_PEER("one", "other", 1), LOOM_PEER("all", "10.0.0.2", 7655)};

    must_start();
    found(three, 4);
    cr_assert_str_eq(peers_now(), "all=10.0.0.1:7654 all=10.0.0.2:7654 all=10.0.0.3:7654 one=h:1 ");
    found(later, 4);
    cr_assert_str_eq(peers_now(), "all=10.0.0.2:7654 all=10.0.0.2:7655 all=10.0.0.9:7654 one=other:1 ");
}

Test(control, peers_are_bounded)
{
    static struct loom_peer many[PEERS_MAX + 100];
    static char names[PEERS_MAX + 100][16];

    for (size_t i = 0; i < PEERS_MAX + 100; i++) {
        snprintf(names[i], sizeof names[i], "n%zu", i);
        many[i] = (struct loom_peer)LOOM_PEER(names[i], "host", 1);
    }
    must_start();
    found(many, PEERS_MAX + 100);
    cr_assert_eq(clustering_of(&kit.server)->peers.n, PEERS_MAX);
}

Test(control, without_discovery_a_node_is_alone)
{
    kit.server.config->discovery_plugin = NULL;
    must_start();
    cr_assert_eq(clustering_of(&kit.server)->peers.n, 0u);
}

/* ---- health --------------------------------------------------------------------------------- */

static uint32_t health_port;

static void open_health_as(const char *bind, const char *more)
{
    static char port[64], address[64];

    health_port = free_port();
    snprintf(port, sizeof port, "health.port=%u", health_port);
    snprintf(address, sizeof address, "health.bind=%s", bind);
    open_with((const char *const[]){port, address, more, NULL});
}
static void open_health(void) { open_health_as("localhost", NULL); }

TestSuite(health, .init = open_health, .fini = close_all);

static const char *body(void)
{
    const char *at = strstr(client.in, "\r\n\r\n");

    return at ? at + 4 : "";
}

Test(health, follows_the_life_of_the_node)
{
    must_start();
    cr_assert_eq(get(health_port, GET("/livez")), 200);
    cr_assert_eq(get(health_port, GET("/readyz")), 503);
    cr_assert_eq(get(health_port, GET("/health")), 503);
    cr_assert_not_null(strstr(body(), "\"status\":\"starting\""), "%s", body());
    kit.server.serving = true;
    cr_assert_eq(get(health_port, GET("/livez")), 200);
    cr_assert_eq(get(health_port, GET("/readyz")), 200);
    cr_assert_eq(get(health_port, GET("/health")), 200);
    cr_assert_not_null(strstr(client.in, "Content-Type: application/json\r\n"));
    cr_assert_eq(strncmp(body(), "{\"status\":\"ok\",\"node\":\"kit\",\"version\":\"", 35), 0, "%s", body());
    cr_assert_not_null(strstr(body(), ",\"uptime_seconds\":"), "%s", body());
    cr_assert_not_null(strstr(body(), ",\"reasons\":[]}"), "%s", body());
    STORE_RELAXED(kit.server.stopping, 1);
    cr_assert_eq(get(health_port, GET("/livez")), 200);
    cr_assert_eq(get(health_port, GET("/readyz")), 503);
    cr_assert_eq(get(health_port, GET("/health")), 503);
    cr_assert_not_null(strstr(body(), "\"status\":\"stopping\""), "%s", body());
    cr_assert_not_null(strstr(body(), "shutting down"), "%s", body());
    cr_assert_eq(get(health_port, GET("/other")), 404);
}

Test(health, gives_reasons_while_it_serves)
{
    must_start();
    kit.server.serving = true;
    mem_limit_set(1, 0);
    kit.server.limits.max_clients = kit.server.n_clients = 7;
    cr_assert_eq(get(health_port, GET("/health")), 200, "a restart would not help");
    cr_assert_not_null(strstr(body(), "reached server.process_memory_max"), "%s", body());
    cr_assert_not_null(strstr(body(), "all 7 client connections"), "%s", body());
}

static char rendered[HEALTH_BODY_BYTES];

static void write_text(struct loom_writer *writer, const void *data, size_t len)
{
    (void)writer;
    cr_assert_lt(len, sizeof rendered);
    memcpy(rendered, data, len);
    rendered[len] = '\0';
}

Test(health, renders_any_node_name_into_its_bound)
{
    static char name[4000];
    const char *text = rendered;
    const char *saved = kit.server.config->node.id;
    struct loom_writer out = {sizeof out, write_text};

    memset(name, '\x01', sizeof name - 1);
    name[0] = '"';
    name[1] = '\\';
    kit.server.config->node.id = name;
    cr_assert_eq(health_render(&kit.server, slice_of("/livez", 6), &out), 200);
    cr_assert_not_null(strstr(text, "\"node\":\"\\\"\\\\\\u0001"), "%s", text);
    cr_assert_eq(text[strlen(text) - 2], '}', "%s", text);
    kit.server.config->node.id = saved;
}

static void open_health_wide(void) { open_health_as("*", NULL); }
TestSuite(health_open, .init = open_health_wide, .fini = close_all);

Test(health_open, is_refused_without_a_password)
{
    struct error error;

    cr_assert_eq(start(&error), LOOM_E_CONFIG);
    cr_assert_eq(strncmp(error.text, "[health]: ", 10), 0, "%s", error.text);
    cr_assert_not_null(strstr(error.text, "server.allow_open"), "%s", error.text);
}

Test(health_open, is_fine_with_one)
{
    kit.server.password_required = true;
    must_start();
    cr_assert_eq(get(health_port, GET("/livez")), 200);
}

/* ---- the guard on memory -------------------------------------------------------------------- */

static void open_guarded(void) { open_with((const char *const[]){"server.process_memory_max=64KiB", NULL}); }
TestSuite(rss, .init = open_guarded, .fini = close_all);

Test(rss, writes_are_refused_while_the_process_is_too_large)
{
    const struct config_pair off = {slice_of_text("server.process_memory_max"), slice_of("0", 1), false};
    const struct config_pair much = {slice_of_text("server.process_memory_max"), slice_of("4GiB", 4), false};
    const struct config_pair little = {slice_of_text("server.process_memory_max"), slice_of("64KiB", 5), false};
    struct error error = {0};
    size_t at;

    process_watch_memory(&kit.server);
    UNTIL(mem_is_full());
    cr_assert_eq(config_set(kit.server.config, &much, 1, &at, &error), 0, "%s", error.text);
    UNTIL(!mem_is_full());
    cr_assert_eq(config_set(kit.server.config, &little, 1, &at, &error), 0, "%s", error.text);
    UNTIL(mem_is_full());
    cr_assert_eq(config_set(kit.server.config, &off, 1, &at, &error), 0, "%s", error.text);
    UNTIL(!mem_is_full());
    uv_close((uv_handle_t *)&kit.server.memory_timer, NULL);
}

/* The mapping stands for pages that another thread is purging. They are resident, but the allocator reports them
 * neither as used nor as free. */
Test(rss, a_lowered_limit_waits_until_the_kernel_has_the_freed_pages)
{
    const struct config_pair much = {slice_of_text("server.process_memory_max"), slice_of_text("1GiB"), false};
    const struct config_pair less = {slice_of_text("server.process_memory_max"), slice_of_text("128MiB"), false};
    const size_t bytes = 128 << 20;
    struct mem_waste waste;
    struct error error = {0};
    size_t at;

    if (!mem_measure_waste(&waste)) cr_skip_test("a sanitizer has its own allocator");
    cr_assert_eq(config_set(kit.server.config, &much, 1, &at, &error), 0, "%s", error.text);
    process_apply_limit(&kit.server);
    void *pages = mmap(NULL, bytes, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS | MAP_POPULATE, -1, 0);

    cr_assert_neq(pages, MAP_FAILED);
    process_apply_limit(&kit.server);
    cr_assert_eq(config_set(kit.server.config, &less, 1, &at, &error), 0, "%s", error.text);
    process_apply_limit(&kit.server);
    cr_assert(!mem_is_short());

    munmap(pages, bytes);
    process_watch_memory(&kit.server);
    UNTIL(mem_limit_get().limit_bytes <= bytes);
    cr_assert(!mem_is_short());
    uv_close((uv_handle_t *)&kit.server.memory_timer, NULL);
}
