/* This file defines the module "scripting": its setting, its statistics and its hooks. */
#include "core/server/module.h"

#include "plugins/scripting/scripting.h"

extern const struct module scripting_module;

struct known *known_of(const struct server *server)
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
    busy_set_threshold(settings->busy_after_ms);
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
static const struct config_row scripting_settings[] = {
    CONFIG_ROW("server", "script_busy_after", MS, busy_after_ms, "5s", 0, DAY_MS,
        "If a script runs for longer than this, other clients get a -BUSY error until it ends. 0 "
        "makes them wait instead.",
        .apply = scripting_apply_options, .redis = "busy-reply-threshold",
        .redis_before = "lua-time-limit", .set = set_milliseconds),
    {0},
};
/* clang-format on */

static int scripting_attach(struct server *server, struct error *error)
{
    if (server->cluster != NULL)
        server->broadcast->listen(server->cluster, BROADCAST_SCRIPT, known_heard, known_of(server));
    return scripting_apply_options(server, error);
}

static void scripting_close(struct server *server)
{
    known_clear(known_of(server));
    languages_drop_caches();
}

static void scripting_memory_statistics(struct facts *f)
{
    const struct catalog *local = &known_of(f->server)->catalog;
    const struct catalogs_count count = catalogs_count(f->server->store);

    FACT(
        f, "used_memory_lua", languages_cached_bytes(),
        GAUGE("loomcache_script_image_bytes", "Memory used by cached compiled scripts, in bytes."));
    FACT(f, "used_memory_scripts", count.bytes + METRIC_READ(local->script_bytes),
         GAUGE("loomcache_script_text_bytes",
               "Memory used by the source code of cached scripts and libraries, in bytes."));
    FACT(f, "number_of_cached_scripts",
         count.n[CATALOG_EVAL] + count.n[CATALOG_LOAD] + METRIC_READ(local->n[CATALOG_EVAL]) +
             METRIC_READ(local->n[CATALOG_LOAD]));
    FACT(f, "number_of_functions", count.n[CATALOG_FUNCTION]);
    FACT(f, "number_of_libraries", count.n[CATALOG_LIBRARY]);
}

static void scripting_statistics(struct facts *f)
{
    FACT(f, "evicted_scripts",
         catalogs_count(f->server->store).n_evicted +
             METRIC_READ(known_of(f->server)->catalog.n_evicted));
}

const struct module scripting_module = {
    .name = "scripting",
    .state_bytes = sizeof(struct known),
    .commands = (const struct command *const[]){command_rows_eval, command_rows_script,
                                                command_rows_function, NULL},
    .facts = (const struct fact_source[]){{.section = FACTS_MEMORY,
                                           .state = scripting_memory_statistics},
                                          {.section = FACTS_STATS, .state = scripting_statistics},
                                          {0}},
    .options = &(const struct config_table){scripting_settings,
                                            .values_bytes = sizeof(struct scripting_config)},
    .install = script_host_install,
    .stalled = scripting_stalled,
    .start = {[MODULE_ATTACH] = scripting_attach},
    .stop = {[MODULE_CLOSE] = scripting_close},
};
