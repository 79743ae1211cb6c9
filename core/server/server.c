/* This file opens and closes the components of a node, and applies changes of the server's settings
 * (see server.h). */
#include "core/server/server.h"

#include <inttypes.h>
#include <string.h>
#include <sys/resource.h>

#include "core/base/clock.h"
#include "core/base/log.h"
#include "core/base/mem.h"
#include "core/command/command_api.h"
#include "core/command/pending_reply.h"
#include "core/command/script_host.h"
#include "core/command/unit.h"
#include "core/config/config_table.h"
#include "core/plugin/bundled.h"
#include "core/server/audit.h"
#include "core/server/conn_memory.h"
#include "core/server/listen.h"
#include "core/server/loop.h"
#include "core/server/module.h"
#include "core/server/plugins.h"
#include "core/server/process.h"
#include "core/server/run.h"
#include "core/server/shutdown.h"
#include "core/server/sizing.h"
#include "core/store/waiter.h"

uint64_t server_uptime_ms(const struct server *server)
{
    uint64_t now_ms = clock_unix_ms();

    return now_ms > server->started_ms ? now_ms - server->started_ms : 0;
}

/* ---- live configuration ---------------------------------------------------------------------- */

static uint64_t output_max_of(uint64_t setting)
{
    if (setting == 0) return UINT64_MAX;
    return setting < CONN_REPLY_STEP_BYTES ? CONN_REPLY_STEP_BYTES : setting;
}

int server_apply_limits(struct server *server, struct error *error)
{
    const struct config *config = server->config;
    struct server_limits *limits = &server->limits;

    (void)error;
    STORE_RELAXED(limits->query_buffer_max, config->server.query_buffer_max_bytes);
    STORE_RELAXED(limits->bulk_max, config->server.bulk_max_bytes);
    STORE_RELAXED(limits->inline_max, config->server.inline_max_bytes);
    STORE_RELAXED(limits->output_buffer_max, output_max_of(config->server.output_buffer_max_bytes));
    STORE_RELAXED(limits->output_soft_max[0], config->server.output_soft_bytes);
    STORE_RELAXED(limits->output_soft_ms[0], config->server.output_soft_ms);
    STORE_RELAXED(limits->output_soft_max[1], config->server.subscriber_soft_bytes);
    STORE_RELAXED(limits->output_soft_ms[1], config->server.subscriber_soft_ms);
    STORE_RELAXED(limits->process_memory_max, config->server.process_memory_bytes);
    STORE_RELAXED(limits->client_memory_max, config->server.client_memory_bytes);
    pending_reply_set_limits(config->server.process_memory_bytes, limits->output_buffer_max);
    process_apply_limit(server);
    STORE_RELAXED(unit_limits.timeout_ms, config->server.command_timeout_ms);
    STORE_RELAXED(unit_limits.max_bytes, config->server.transaction_max_bytes);
    STORE_RELAXED(limits->args_max, config->server.args_max);
    STORE_RELAXED(limits->idle_timeout_ms, config->server.idle_timeout_ms);
    STORE_RELAXED(limits->login_timeout_ms, config->server.login_timeout_ms);
    STORE_RELAXED(limits->blocked_priority_max_ms, config->server.blocked_priority_max_ms);
    if (server->store != NULL)
        proxies_set_grace(server->store, config->server.blocked_priority_grace_ms);
    STORE_RELAXED(limits->tcp_keepalive_ms, config->server.tcp_keepalive_ms);
    return 0;
}

/* The number of file descriptors reserved for the node itself. Two more are reserved per Raft
 * group: one for a snapshot that is being written, and one for reading the WAL on behalf of another
 * member. */
#define FILES_OWN 256
#define FILES_PER_THREAD 6 /* An I/O thread opens five, and one with its first client. */
#define FILES_OWN_MIN 20   /* With a low limit, the reserve shrinks, but not below this number. */

/* clients_max() returns the number of clients to allow. That is `wanted`, or fewer if the node
 * would otherwise run out of descriptors for its own files. It first raises the limit on open files
 * as far as is needed and permitted, and stores that limit in *ret_files. */
static uint32_t clients_max(const struct server *server, uint32_t wanted, uint64_t *ret_files)
{
    /* The data directory may have more Raft groups than cluster.groups, but never more groups than
     * partitions. */
    rlim_t for_threads = FILES_PER_THREAD * config_threads(server->config);
    rlim_t own = FILES_OWN + 2 * server->config->storage.partitions + for_threads;
    rlim_t files = wanted + own;
    struct rlimit limit;

    *ret_files = 0;
    if (getrlimit(RLIMIT_NOFILE, &limit) != 0) return wanted;
    if (limit.rlim_cur < files && limit.rlim_cur < limit.rlim_max) {
        limit.rlim_cur = files < limit.rlim_max ? files : limit.rlim_max;
        setrlimit(RLIMIT_NOFILE, &limit);
        getrlimit(RLIMIT_NOFILE, &limit);
    }
    *ret_files = limit.rlim_cur;
    if (limit.rlim_cur >= files) return wanted;
    if (own > limit.rlim_cur / 2) own = limit.rlim_cur / 2;
    if (own < FILES_OWN_MIN + for_threads) own = FILES_OWN_MIN + for_threads;
    if (own >= limit.rlim_cur) return 0;
    return limit.rlim_cur - own < wanted ? (uint32_t)(limit.rlim_cur - own) : wanted;
}

static int open_clients_max(struct server *server, struct error *error)
{
    uint32_t wanted = server->config->server.max_clients;
    uint64_t files;
    uint32_t most = clients_max(server, wanted, &files);

    if (most == 0)
        return error_set(error, LOOM_E_LIMIT,
                         "cannot accept any client: the limit on open files is only %" PRIu64
                         ". Raise the limit (ulimit -n), or lower server.threads",
                         files);
    STORE_RELAXED(server->limits.max_clients, most);
    if (most < wanted) config_correct(server->config, "server.max_clients", most, NULL);
    if (most < wanted)
        LOG_WARN("server",
                 "cannot allow server.max_clients connections: the limit on open files is %" PRIu64
                 ", which allows %u clients instead of %u. Raise the limit (ulimit -n)",
                 files, most, wanted);
    return 0;
}

int server_apply_max_clients(struct server *server, struct error *error)
{
    uint32_t wanted = server->config->server.max_clients;
    uint64_t files;
    uint32_t most = clients_max(server, wanted, &files);

    if (most < wanted)
        return error_set(
            error, LOOM_E_LIMIT,
            "the limit on open files is %" PRIu64
            ", which allows only %u clients. Raise the limit (ulimit -n), or choose a lower value",
            files, most);
    STORE_RELAXED(server->limits.max_clients, wanted);
    return 0;
}

int server_apply_log(struct server *server, struct error *error)
{
    const struct config *config = server->config;
    const struct log_setup settings = {
        .level = config->log.level, .format = config->log.format, .file = config->log.file};

    return log_setup(&settings, error);
}

static int server_apply(void *server, const struct config_key *key, struct error *error)
{
    int rc = key->plugin != NULL ? plugins_apply_option(server, key, error)
                                 : key->def.apply(server, error);

    audit_report(
        server, &(struct audit_event){AUDIT_CONFIG, .outcome = rc == 0 ? AUDIT_DONE : AUDIT_FAILED},
        "%s = %s%s", key->name, key->def.secret && *key->text != '\0' ? "***" : MASKED(key->text),
        error == NULL ? ", by a rollback" : "");
    return rc;
}

/* ---- opening --------------------------------------------------------------------------------- */

static int open_store(struct server *server, struct error *error)
{
    struct config *config = server->config;
    const struct store_settings settings = {
        .address_bytes = config->reserved_bytes = sizing_reservation(config),
        .n_partitions = config->storage.partitions,
        .max_memory = config->storage.max_memory_bytes,
        .max_items = config->storage.max_items,
        .inline_max = (uint32_t)config->storage.inline_max_bytes,
        .compress = (enum store_compress)config->storage.compress,
        .compact = config->storage.compact ? STORE_COMPACT_ON : STORE_COMPACT_OFF,
        .track_access = config->storage.track_access,
        .compress_min = config->storage.compress_min_bytes};
    const struct store_policy policy = plugins_policy(config);

    if (config->storage.compact) mem_disable_huge_pages();

    server->store = store_open(&settings, &policy, error);
    if (server->store == NULL) return error->code;
    proxies_set_grace(server->store, config->server.blocked_priority_grace_ms);
    return 0;
}

static int start_loops(struct server *server, struct error *error)
{
    uint32_t n = config_threads(server->config);

    for (uint32_t i = 0; i < n; i++) {
        server->loops[i] = loop_start(server, i, error);
        if (server->loops[i] == NULL) return error->code;
        __atomic_store_n(&server->n_loops, i + 1, __ATOMIC_RELEASE);
    }
    return 0;
}

int server_register_commands(struct error *error)
{
    static const struct command *const tables[] = {command_defs_blocking, command_defs_transaction};

    if (command_count() > 0) return 0; /* Tests run several servers in one process. */
    /* Load the bundled plugins, unless loading a configuration has already done so. */
    if (bundled_load("", error) != 0) return error->code;
    modules_collect();
    int rc = 0;

    script_host = service_find(SERVICE_SCRIPT_HOST);
    for (size_t i = 0; rc == 0 && i < sizeof tables / sizeof *tables; i++)
        rc = command_register(tables[i]);
    if (rc == 0) rc = command_api_register_bundled();
    MODULES_EACH (module)
        for (size_t i = 0; rc == 0 && module->commands != NULL && module->commands[i] != NULL; i++)
            rc = command_register(module->commands[i]);
    if (rc == LOOM_E_UNSUPPORTED) return error_set(error, LOOM_E_CONFIG, SCRIPT_HOST_MISSING);
    return rc ? error_set(error, rc,
                          "cannot register the built-in commands: duplicate name, or the command "
                          "table is full")
              : 0;
}

static void generate_run_id(struct server *server)
{
    uint8_t bytes[20];

    random_entropy(bytes, sizeof bytes);
    bytes_to_hex(server->run_id, bytes, sizeof bytes);
}

int server_open(struct server *server, struct config *config, struct error *error)
{
    int rc;

    memset(server, 0, sizeof *server);
    server->config = config;
    pthread_mutex_init(&server->memory_queue.lock, NULL);
    TAILQ_INIT(&server->memory_queue.all);
    server->started_ms = clock_unix_ms();
    clock_steady_init(&server->clocks[0], server->started_ms, uv_hrtime() / 1000000, 0);
    generate_run_id(server);
    server_apply_limits(server, NULL);
    rc = uv_loop_init(&server->uv);
    if (rc != 0)
        return error_set(error, LOOM_E_IO, "cannot create the event loop of the control thread: %s",
                         uv_strerror(rc));
    rc = server_register_commands(error);
    if (rc == 0) rc = open_clients_max(server, error);
    if (rc == 0) rc = plugins_open(server, error);
    if (rc == 0) rc = open_store(server, error);
    if (rc == 0) rc = modules_create(server, error);
    if (rc == 0) rc = modules_start(server, MODULE_PREPARE, error);
    /* The ACL plugin is always loaded, and it has set logins. */
    ASSERT(rc != 0 || server->logins != NULL);
    /* Open the ports before starting the threads, so that a port in use is reported early. */
    if (rc == 0) rc = listeners_open(server, &server->listeners, error);
    if (rc == 0) rc = modules_start(server, MODULE_OPEN, error);
    if (rc == 0) rc = start_loops(server, error);
    if (rc == 0) rc = modules_start(server, MODULE_ATTACH, error);
    if (rc == 0) __atomic_store_n(&server->is_attached, true, __ATOMIC_RELEASE);
    if (rc == 0) process_watch_memory(server);
    if (rc == 0) config_on_change(config, server_apply, server);
    if (rc == 0) config_on_reload(config, server);
    return rc;
}

/* ---- closing --------------------------------------------------------------------------------- */

void server_close(struct server *server)
{
    bool stopping = LOAD_RELAXED(server->stopping);
    uint64_t began_ns = stopping ? shutdown_cleanup_begin() : 0;

    config_on_change(server->config, NULL, NULL);
    config_on_reload(server->config, NULL);
    listeners_close(server->listeners);
    server->listeners = NULL;
    if (server->memory_timer.data != NULL) uv_close((uv_handle_t *)&server->memory_timer, NULL);
    plugins_stop(server);
    modules_stop(server, MODULE_DETACH);
    /* The WAL thread wakes the loops, and the loops wake each other. No loop is therefore freed
     * until all of these threads have ended. */
    for (uint32_t i = 0; i < server->n_loops; i++) loop_join(server->loops[i]);
    modules_stop(server, MODULE_HALT);
    for (uint32_t i = 0; i < server->n_loops; i++) loop_release(server->loops[i]);
    server->n_loops = 0;
    modules_stop(server, MODULE_CLOSE);
    shutdown_mark_data_safe();
    /* Let libuv finish closing the handles. */
    while (uv_run(&server->uv, UV_RUN_NOWAIT) != 0) continue;
    modules_free(server);
    store_close(server->store);
    plugins_close(server);
    uv_loop_close(&server->uv);
    if (stopping) shutdown_cleanup_end(began_ns);
}
