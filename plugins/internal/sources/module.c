/* This file starts and stops the sources together with the node. */
#include <inttypes.h>

#include "core/base/log.h"
#include "plugins/internal/cluster/settings/api.h"
#include "plugins/internal/sources/api.h"
#include "plugins/internal/sources/backlog.h"
#include "plugins/internal/sources/claims.h"
#include "plugins/internal/sources/cmd_source.h"
#include "plugins/internal/sources/command_keys.h"
#include "plugins/internal/sources/guard.h"
#include "plugins/internal/sources/job.h"
#include "plugins/internal/sources/reserve.h"

#define COMMANDS_PER_STEP 1024u /* The batch size of the threads that do not call load or store. */

struct sources sources = {.lock = PTHREAD_MUTEX_INITIALIZER};

uint64_t sources_unique(void)
{
    static uint64_t n_calls;
    uint64_t n = __atomic_add_fetch(&n_calls, 1, __ATOMIC_RELAXED);

    return hash_key((const char *)&n, sizeof n, 0, sources.seed);
}

/* ---- the shutdown phase ---------------------------------------------------------------------- */

static uint32_t begin_drain(struct shutdown *s)
{
    struct config *config = s->server->config;

    STORE_RELAXED(sources.drain_began_ms, clock_boot_ms());
    config_lock(config);
    uint32_t limit_ms =
        ((const struct sources_config *)config_values(config, &sources_options))->drain_ms;

    config_unlock(config);
    return limit_ms;
}

/* is_draining() ignores the writes that other nodes keep sending, and gives up on a database that
 * has stored nothing for a whole timeout. */
static bool is_draining(const struct source *source)
{
    uint64_t oldest_ms = backlog_oldest_ms(source), progress_ms = source->backlog.progress_ms;

    if (progress_ms < oldest_ms) progress_ms = oldest_ms;
    return source->env.stores && oldest_ms != 0 && oldest_ms <= sources.drain_began_ms &&
           clock_boot_ms() <= progress_ms + source->settings.timeout_ms;
}

static bool drain_is_over(struct shutdown *s, bool late)
{
    bool is_over = true;

    pthread_mutex_lock(&sources.lock);
    SOURCES_EACH (source) is_over &= !LOAD_RELAXED(sources.is_serving) || !is_draining(source);
    SOURCES_EACH (source)
        if ((is_over || late) && backlog_oldest_ms(source) != 0)
            LOG_WARN("source",
                     "backlog not drained: source %s has %zu pending writes. The next leader or a "
                     "restart stores them, unless the WAL is lost",
                     source->name, source->backlog.by_name.n);
    pthread_mutex_unlock(&sources.lock);
    shutdown_set_outcome(s, "pending writes left: %" PRId64, LOAD_RELAXED(reserve.n_pending));
    return is_over || late;
}

/* Only a node with a source that can write has this phase. */
static struct shutdown_phase sources_phases[2];

/* ---- starting and stopping ------------------------------------------------------------------- */

static int sources_check_config(const struct config *config, struct error *error)
{
    static const uint64_t now_ms = 0;
    int rc = sources_configure((struct config *)(uintptr_t)config, &now_ms, error);

    sources_free();
    return rc;
}

static int sources_prepare(struct server *server, struct error *error)
{
    sources.server = server;
    key_uses_init();
    if (state_register_type() != 0)
        return error_set(error, LOOM_E_LIMIT,
                         "cannot add the type " SOURCE_STATE_TYPE
                         ": a plugin has that name, or there "
                         "are too many types. Disable a command plugin, or the plugin sources");
    int rc = sources_configure(server->config, &server->now_ms, error);

    if (rc != 0) return rc;
    guard_wrap_commands();
    if (sources.n == 0) return 0;
    sources.exec_by_group = config_find(server->config, "cluster.exec_by_group");
    sources.seed = hash_key(server->run_id, sizeof server->run_id, 0, clock_monotonic_ns());
    SOURCES_EACH (source) {
        LOG_INFO(
            "source", "source configured: %s has the prefix '%s' in database %u and the plugin %s",
            source->name, source->layout->text, source->layout->db, source->instance->plugin->name);
        if (source->env.stores)
            sources_phases[0] = (struct shutdown_phase){SHUTDOWN_DRAIN + 5, "drain the backlog",
                                                        begin_drain, drain_is_over};
    }
    state_init();
    if (command_register(sources_internal_commands) == 0) return 0;
    return error_set(error, LOOM_E_LIMIT,
                     "too many commands to add those of sources. Disable a command plugin");
}

static int sources_open(struct server *server, struct error *error)
{
    (void)error;
    reserve_open(server->store);
    return 0;
}

static int sources_load(struct server *server, struct error *error)
{
    (void)error;
    if (sources.n != 0) server_enable_filter(server, &sources_filter, true);
    return 0;
}

static bool spawn_workers(struct source *source)
{
    const struct source_settings *s = &source->settings;
    bool ok =
        worker_spawn(source, monitor_step, COMMANDS_PER_STEP) &&
        (!source->env.stores || worker_spawn(source, confirmer_step, COMMANDS_PER_STEP)) &&
        (sources.server->cluster == NULL || worker_spawn(source, prober_step, 1)) &&
        (source->ops->listen == NULL || worker_spawn(source, listener_step, COMMANDS_PER_STEP));

    for (uint32_t i = 0; ok && i < s->n_threads; i++)
        ok = worker_spawn(source, loader_step, s->batch_max) &&
             (!source->env.stores || worker_spawn(source, writer_step, s->batch_max));
    return ok;
}

static int sources_serve(struct server *server, struct error *error)
{
    reserve_find_former();
    __atomic_store_n(&sources.is_serving, true, __ATOMIC_RELEASE); /* The tick may now begin. */
    reserve_update();
    if (sources.n != 0) state_limit_update(server);
    if (LOAD_RELAXED(reserve.n_stranded) != 0)
        LOG_WARN("source", RESERVE_STRANDED, LOAD_RELAXED(reserve.n_stranded));
    SOURCES_EACH (source) {
        if (!spawn_workers(source))
            return error_set(error, LOOM_E_NOMEM,
                             "cannot start the threads of [%s]. Lower its setting threads",
                             source->section);
    }
    return 0;
}

static void sources_tick(struct server *server, uint64_t every_ms)
{
    (void)server, (void)every_ms;
    if (!__atomic_load_n(&sources.is_serving, __ATOMIC_ACQUIRE)) return;
    reserve_find_former();
    reserve_update();
}

static void sources_detach(struct server *server)
{
    (void)server;
    /* After this, no worker posts to an I/O thread, which is about to end. */
    pthread_mutex_lock(&sources.lock);
    STORE_RELAXED(sources.is_stopping, true);
    pthread_mutex_unlock(&sources.lock);
}

static void sources_halt(struct server *server)
{
    (void)server;
    workers_join();
}

static void sources_close(struct server *server)
{
    if (server->store != NULL) reserve_close(server->store);
    claims_free();
    SOURCES_EACH (source) {
        job_finish_all(&source->queued);
        job_finish_all(&source->claimed);
        job_finish_all(&source->confirmations);
    }
    sources_free();
}

static bool sources_is_reserved(uint8_t db) { return db == sources.state_db && reserve_applies(); }

const struct module sources_module = {
    .name = "sources",
    .options = &sources_options,
    .commands = (const struct command *const[]){sources_commands, NULL},
    .phases = sources_phases,
    .statistics =
        (const struct statistics_source[]){{STATISTICS_LOOMCACHE, .report = sources_statistics},
                                           {0}},
    .start = {[MODULE_PREPARE] = sources_prepare,
              [MODULE_OPEN] = sources_open,
              [MODULE_LOAD] = sources_load,
              [MODULE_SERVE] = sources_serve},
    .stop = {[MODULE_DETACH] = sources_detach,
             [MODULE_HALT] = sources_halt,
             [MODULE_CLOSE] = sources_close},
    .check_config = sources_check_config,
    .services =
        (const struct service[]){
            {SERVICE_CHECKS, sources_checks},
            {SERVICE_SOURCES, &(const struct sources_api){sources_is_reserved, prober_count_faults,
                                                          prober_forget_failed_stores}},
            {SERVICE_SETTINGS_OBSERVER, &(const struct settings_observer){refusals_update}},
            {0}},
    .tick = sources_tick,
    .client_closed = sources_client_closed,
    .filters = {&refusals_filter, &sources_filter},
};
