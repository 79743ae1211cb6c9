/* This file defines the module "scripting": its setting, its statistics and its hooks. */
#include "core/server/module.h"
#include "core/server/audit.h"

#include "plugins/internal/scripting/api.h"
#include "plugins/internal/scripting/script.h"
#include "plugins/internal/scripting/scripting.h"

extern const struct module scripting_module;

struct local_scripts *local_scripts_of(const struct server *server)
{
    return module_state(server, &scripting_module);
}

struct scripting_config {
    uint32_t busy_after_ms;
};

static int scripting_apply_options(struct server *server, struct error *error)
{
    const struct scripting_config *settings =
        config_values(server->config, scripting_module.options);

    (void)error;
    STORE_RELAXED(unit_limits.busy_after_ms, settings->busy_after_ms);
    return 0;
}

static int set_milliseconds(const char *value, struct config_translation *ret, struct error *error)
{
    uint64_t n;

    if (!bytes_to_u64(slice_of(value, strlen(value)), &n))
        return error_set(error, LOOM_E_CONFIG, "expected a whole number of milliseconds");
    snprintf(ret->text, sizeof ret->text, "%llums", (unsigned long long)n);
    return 0;
}

#define CONFIG_VALUES struct scripting_config
/* clang-format off */
static const struct config_def scripting_settings[] = {
    CONFIG_DEF("server", "script_busy_after", MS, busy_after_ms, "5s", 0, DAY_MS,
        "If a script, a transaction or a command runs for longer than this, other clients get a "
        "-BUSY error until it ends. 0 makes them wait instead.",
        .apply = scripting_apply_options, .redis = "busy-reply-threshold",
        .redis_old_name = "lua-time-limit", .set = set_milliseconds, .scope = CONFIG_CLUSTER_WIDE),
    {0},
};
/* clang-format on */

static int scripting_receive(void *cache, struct loom_slice message)
{
    if (message.len != 1 || *message.data != SCRIPT_MESSAGE_FLUSH) return busy_receive(message);
    local_scripts_clear(cache);
    return 0;
}

/* The audit plugin sees only the commands of clients. A script's client may be on another node. */
static bool scripting_audit_flush(const struct call *call)
{
    const struct audit_event event = {AUDIT_COMMAND, .outcome = AUDIT_ACCEPTED};

    return server_of(call) == NULL ||
           audit_report(server_of(call), &event, "in a script: %s", call->command->name);
}

static int scripting_attach(struct server *server, struct error *error)
{
    script_audit_flush = scripting_audit_flush;
    if (server->cluster != NULL)
        server->broadcast->listen(server->cluster, BROADCAST_SCRIPT, scripting_receive,
                                  local_scripts_of(server));
    return scripting_apply_options(server, error);
}

/* A thread that runs no more scripts would never return its cache by itself. */
static void scripting_tick(struct server *server, uint64_t every_ms)
{
    (void)server, (void)every_ms;
    if (script_memory_is_scarce()) languages_drop_caches();
}

static void scripting_close(struct server *server)
{
    local_scripts_clear(local_scripts_of(server));
    languages_drop_caches();
}

static void scripting_memory_statistics(struct statistics_reader *f)
{
    const struct metadata *local = &local_scripts_of(f->server)->store;
    const struct script_cache_totals count = script_cache_totals(f->server->store);

    STATISTIC(
        f, "used_memory_lua", languages_cached_bytes(), .unit = STATISTIC_SIZE,
        GAUGE("loomcache_script_image_bytes", "Memory used by cached compiled scripts, in bytes."));
    STATISTIC(f, "used_memory_scripts", count.bytes + LOAD_RELAXED(local->script_bytes),
              GAUGE("loomcache_script_text_bytes",
                    "Memory used by the source code of cached scripts and libraries, in bytes."));
    STATISTIC(f, "number_of_cached_scripts",
              count.n[METADATA_EVAL] + count.n[METADATA_LOAD] +
                  LOAD_RELAXED(local->n[METADATA_EVAL]) + LOAD_RELAXED(local->n[METADATA_LOAD]));
    STATISTIC(f, "number_of_functions", count.n[METADATA_FUNCTION]);
    STATISTIC(f, "number_of_libraries", count.n[METADATA_LIBRARY]);
}

static void scripting_statistics(struct statistics_reader *f)
{
    STATISTIC(f, "script_lock_conflicts", LOAD_RELAXED(script_locks_n_conflicts),
              COUNTER("loomcache_script_lock_conflicts_total",
                      "Number of scripts that were rolled back and run again with all partitions "
                      "locked, because they used undeclared keys."));
    STATISTIC(f, "evicted_scripts",
              script_cache_totals(f->server->store).n_evicted +
                  LOAD_RELAXED(local_scripts_of(f->server)->store.n_evicted));
}

const struct module scripting_module = {
    .name = "scripting",
    .state_bytes = sizeof(struct local_scripts),
    .commands = (const struct command *const[]){command_defs_eval, command_defs_script,
                                                command_defs_function, NULL},
    .statistics =
        (const struct statistics_source[]){
            {.section = STATISTICS_MEMORY, .report = scripting_memory_statistics},
            {.section = STATISTICS_STATS, .report = scripting_statistics},
            {0}},
    .options = &(const struct config_table){scripting_settings,
                                            .values_bytes = sizeof(struct scripting_config)},
    .services = (const struct service[]){{SERVICE_SCRIPT_HOST, &scripting_host},
                                         {SERVICE_SCRIPTING,
                                          &(const struct scripting_api){script_declares_no_writes}},
                                         {0}},
    .tick = scripting_tick,
    .script_busy = scripting_on_busy,
    .filters = {&busy_filter},
    .start = {[MODULE_ATTACH] = scripting_attach},
    .stop = {[MODULE_CLOSE] = scripting_close},
};
