/* This file contains and tests a complete example module with a setting, a command, a statistic and a shutdown phase.
 * The module runs in a real node that is built without the WAL and cluster modules.
 * docs/development/internal-plugins.md is the guide. */
#include <criterion/criterion.h>
#include <stdio.h>
#include <sys/mman.h>
#include <sys/socket.h>
#include <unistd.h>

#include "core/plugin/bundled.h"
#include "core/server/cmd_defs.h"
#include "core/server/config_core.h"
#include "core/server/listen.h"
#include "core/server/loop.h"
#include "core/server/module.h"
#include "core/server/run.h"
#include "plugins/internal/admin/describe.h"
#include "plugins/internal/monitoring/metrics.h"
#include "tests/kit/scratch.h"

/* ---- the module ------------------------------------------------------------------------------ */

static const struct module bell_module;

struct bell {
    uint32_t n_rings; /* atomic: commands run on any I/O thread */
};

struct bell_config {
    const char *sound;
};

#define CONFIG_VALUES struct bell_config
static const struct config_def bell_defs[] = {
    CONFIG_DEF("bell", "sound", STR, sound, "ding", 1, 16, "What RING replies.", .apply = config_read_on_use),
    {0},
};
static const struct config_table bell_options = {bell_defs, .values_bytes = sizeof(struct bell_config)};

static void run_ring(struct call *call)
{
    struct server *server = server_of(call);
    struct bell *bell = module_state(server, &bell_module);
    const struct bell_config *settings = config_values(server->config, &bell_options);

    __atomic_fetch_add(&bell->n_rings, 1, __ATOMIC_RELAXED);
    config_lock(server->config);
    reply_text(call->reply, settings->sound);
    config_unlock(server->config);
}

static const struct command bell_commands[] = {
    CMD_DEF("ring", run_ring, 1, COMMAND_NO_MULTI, "server", "1.0.0", "", "Rings the bell."),
    CMD_END,
};

static void bell_statistics(struct statistics_reader *f)
{
    const struct bell *bell = module_state(f->server, &bell_module);
    uint32_t n = LOAD_RELAXED(bell->n_rings);

    STATISTIC(f, "bell_rings", n, COUNTER("loomcache_bell_rings_total", "Times that the bell was rung."));
    if (n > 1) statistics_problem(f, PROBLEM_WARNING, "the bell was rung %u times", n);
}

static uint32_t muffle_bell(struct shutdown *s)
{
    const struct bell *bell = module_state(s->server, &bell_module);

    shutdown_set_outcome(s, "rings: %u", LOAD_RELAXED(bell->n_rings));
    return 0;
}

static const struct module bell_module = {
    .name = "bell",
    .state_bytes = sizeof(struct bell),
    .options = &bell_options,
    .commands = (const struct command *const[]){bell_commands, NULL},
    .statistics = (const struct statistics_source[]){{STATISTICS_STATS, bell_statistics, .health = true}, {0}},
    .phases = (const struct shutdown_phase[]){{SHUTDOWN_DRAIN + 1, "muffle the bell", muffle_bell, NULL}, {0}},
};

/* The linker takes this list, and not the library's. */
extern const struct module acl_module, admin_module, keyspace_module, monitoring_module;
#define LINKED(name) {#name, #name ".so", 0, "", "", NULL, &name##_module}
const char bundled_build_id[] = "";
const struct bundled_entry bundled_manifest[] = {LINKED(keyspace), LINKED(admin),      LINKED(acl),
                                                 LINKED(bell),     LINKED(monitoring), {0}};

/* ---- a node with it -------------------------------------------------------------------------- */

static struct server node;
static char heard[8192];

static void open_node(void)
{
    char path[1024];
    const struct config_args args = {
        .sets = {path, "server.port=0", "server.threads=1", "health.port=0", "exporter.plugins=", "bell.sound=dong"},
        .n_sets = 6};
    struct config *config;
    struct error error = {0};

    snprintf(path, sizeof path, "plugins.path=%s", plugins_path());
    cr_assert_eq(config_load(&args, NULL, &config, &error), 0, "%s", error.text);
    cr_assert_eq(server_open(&node, config, &error), 0, "%s", error.text);
}

static void close_node(void)
{
    server_close(&node);
    alarm(0); /* the bound of the final cleanup: this process goes on */
    config_free(node.config);
}

static const char *read_and_close(int fd)
{
    size_t used = 0;

    for (ssize_t n; (n = read(fd, heard + used, sizeof heard - 1 - used)) > 0;) used += (size_t)n;
    heard[used] = '\0';
    close(fd);
    return heard;
}

/* All that the node answers on a new connection. */
static const char *ask(const char *lines)
{
    int fds[2];

    cr_assert_eq(socketpair(AF_UNIX, SOCK_STREAM, 0, fds), 0);
    cr_assert_gt(dprintf(fds[1], "%s\r\n", lines), 0);
    shutdown(fds[1], SHUT_WR);
    listen_pass_to(node.loops[0], fds[0]);
    return read_and_close(fds[1]);
}

TestSuite(example, .init = open_node, .fini = close_node);

Test(example, adds_a_command_and_a_setting)
{
    cr_expect_str_eq(ask("RING"), "$4\r\ndong\r\n");
    cr_expect_str_eq(ask("CONFIG SET bell.sound clang\r\nRING"), "+OK\r\n$5\r\nclang\r\n");
    cr_expect_not_null(strstr(ask("BGSAVE"), "unknown command"), "of a module that is left out: %s", heard);
}

Test(example, adds_a_statistic_that_every_reader_sees)
{
    static const char name[] = "loomcache_bell_rings_total";
    struct metrics metrics = {0};
    size_t n, n_sampled = 0, n_described = 0;

    ask("RING\r\nRING");
    cr_expect_not_null(strstr(ask("INFO stats"), "\r\nbell_rings:2\r\n"), "%s", heard);
    cr_expect_null(strstr(ask("INFO memory"), "bell"), "%s", heard);
    cr_expect_not_null(strstr(ask("GET /health HTTP/1.1\r\n"), ",\"the bell was rung 2 times\"]"), "%s", heard);

    const struct loom_metric *const *sample = metrics_sample(&metrics, &node, &n);

    for (size_t i = 0; i < n; i++) n_sampled += strcmp(sample[i]->name, name) == 0 && sample[i]->value == 2;
    cr_expect_eq(n_sampled, 1);
    metrics_free(&metrics);

    const struct describe_metric *described = describe_list_metrics(node.config, &n);

    for (size_t i = 0; i < n; i++) n_described += strcmp(described[i].name, name) == 0;
    cr_expect_eq(n_described, 1);
}

static void stop_node(uv_timer_t *timer)
{
    uv_close((uv_handle_t *)timer, NULL);
    server_stop(&node, "the test is over");
}

Test(example, adds_a_phase_of_the_shutdown_at_its_rank)
{
    static uv_timer_t timer;
    int log = memfd_create("log", 0), saved = dup(STDERR_FILENO), code;

    ask("RING");
    uv_timer_init(&node.uv, &timer);
    uv_timer_start(&timer, stop_node, 0, 0);
    dup2(log, STDERR_FILENO);
    code = server_run(&node);
    dup2(saved, STDERR_FILENO);
    close(saved);
    lseek(log, 0, SEEK_SET);
    read_and_close(log);
    cr_expect_eq(code, 0);
    cr_expect_not_null(strstr(heard, "shutdown 3/5 muffle the bell: "), "%s", heard);
    cr_expect_not_null(strstr(heard, " ms, rings: 1\n"), "%s", heard);
    cr_expect_not_null(strstr(heard, "shutdown 4/5 close client connections"), "%s", heard);
}
