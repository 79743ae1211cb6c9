/* This file starts and stops the sources together with the node. */
#include "core/base/log.h"
#include "plugins/internal/cluster/settings/api.h"
#include "plugins/internal/sources/backlog.h"
#include "plugins/internal/sources/job.h"
#include "plugins/internal/sources/state.h"

struct sources sources = {.lock = PTHREAD_MUTEX_INITIALIZER};

static int sources_check_config(const struct config *config, struct error *error)
{
    static const uint64_t now_ms = 0;
    int rc = sources_configure((struct config *)(uintptr_t)config, &now_ms, error);

    sources_free();
    return rc;
}

static int sources_prepare(struct server *server, struct error *error)
{
    int rc = sources_configure(server->config, &server->plugin_now_ms, error);

    if (rc != 0) return rc;
    guard_wrap_commands();
    if (sources.n == 0) return 0;
    sources.server = server;
    sources.exec_by_group = config_find(server->config, "cluster.exec_by_group");
    sources.seed = hash_key(server->run_id, sizeof server->run_id, 0, clock_monotonic_ns());
    SOURCES_EACH (source) {
        TAILQ_INIT(&source->queued);
        TAILQ_INIT(&source->claimed);
        TAILQ_INIT(&source->confirmations);
        pthread_cond_init(&source->has_loads, NULL);
        pthread_cond_init(&source->has_writes, NULL);
        pthread_cond_init(&source->has_confirmations, NULL);
        LOG_INFO("source",
                 "source configured: %s has the prefix '%s' in database %u and the plugin %s",
                 source->name, source->layout->prefix_text, source->layout->db,
                 source->instance->plugin->name);
    }
    state_init();
    backlog_open(server->store);
    if (command_register(sources_commands) == 0) return 0;
    return error_set(error, LOOM_E_LIMIT,
                     "too many commands to add those of sources. Disable a command plugin");
}

static int sources_load(struct server *server, struct error *error)
{
    (void)error;
    if (sources.n != 0) server_enable_filter(server, &sources_filter, true);
    return 0;
}

static int sources_serve(struct server *server, struct error *error)
{
    (void)server;
    SOURCES_EACH (source) {
        bool ok = !source->env.stores ||
                  (worker_spawn(source, writer_step) && worker_spawn(source, confirmer_step));

        if (!source->env.stores && LOAD_RELAXED(source->backlog.bytes) != 0)
            LOG_WARN("source", SOURCE_STRANDED, source->section);
        for (uint32_t i = 0; ok && i < source->settings.n_threads; i++)
            ok = worker_spawn(source, loader_step);
        if (!ok)
            return error_set(error, LOOM_E_NOMEM,
                             "cannot start the threads of [%s]. Lower its setting threads",
                             source->section);
    }
    return 0;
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
    if (sources.server != NULL) backlog_close(server->store);
    SOURCES_EACH (source) {
        job_finish_all(&source->queued);
        job_finish_all(&source->claimed);
        job_finish_all(&source->confirmations);
    }
    sources_free();
}

const struct module sources_module = {
    .name = "sources",
    .options = &sources_options,
    .statistics =
        (const struct statistics_source[]){{STATISTICS_LOOMCACHE, .report = sources_statistics},
                                           {0}},
    .start = {[MODULE_PREPARE] = sources_prepare,
              [MODULE_LOAD] = sources_load,
              [MODULE_SERVE] = sources_serve},
    .stop = {[MODULE_DETACH] = sources_detach,
             [MODULE_HALT] = sources_halt,
             [MODULE_CLOSE] = sources_close},
    .check_config = sources_check_config,
    .services = (const struct service[]){{SERVICE_CHECKS, sources_checks},
                                         {SERVICE_SETTINGS_OBSERVER,
                                          &(const struct settings_observer){refusals_update}},
                                         {0}},
    .client_closed = sources_client_closed,
    .filters = {&refusals_filter, &sources_filter},
};
