/* modules_left_out.c - a build without a module (LOOM_WITHOUT) refuses what would need it.  A node
 * that was told to keep its data, or to be one of three, must not run as if it did. */
#include <string.h>

#include "core/server/module.h"

#define LEFT_OUT                                                                                   \
    "this program was built without the module %s (LOOM_WITHOUT): remove the setting, "            \
    "or run the full program"

static const struct need {
    const char *module, *section, *variable; /* the last: how the environment's entry begins */
} needs[] = {
    {"durable", "persistence", "LOOMCACHE_PERSISTENCE_"},
    {"durable", "snapshot", "LOOMCACHE_SNAPSHOT_"},
    {"cluster", "cluster", "LOOMCACHE_CLUSTER_"},
    {"cluster", "cluster", "LOOMCACHE_NODES="},
    {"cluster", "cluster", "LOOMCACHE_SEEDS="},
    {"audit", "audit", "LOOMCACHE_AUDIT_"},
};

static bool is_left_out(const char *name)
{
    MODULES_EACH (module)
        if (strcmp(module->name, name) == 0) return false;
    return true;
}

static int refuse_sources(struct config *config, char *const *environment, struct error *error)
{
    const struct ini *sources = config_sources(config);

    for (const struct need *need = needs; need < needs + sizeof needs / sizeof *needs; need++) {
        if (!is_left_out(need->module)) continue;
        for (size_t i = 0; i < sources->n; i++)
            if (strcmp(sources->entries[i].section, need->section) == 0)
                return error_set(error, LOOM_E_CONFIG, "%.200s: [%s]: " LEFT_OUT,
                                 sources->entries[i].place, need->section, need->module);
        for (char *const *at = environment; *at != NULL; at++)
            if (strncmp(*at, need->variable, strlen(need->variable)) == 0)
                return error_set(error, LOOM_E_CONFIG, "environment %.*s: " LEFT_OUT,
                                 (int)strcspn(*at, "="), *at, need->module);
    }
    return 0;
}

static int refuse_key(const struct config *config, const char *key, const char *module,
                      struct error *error)
{
    if (!is_left_out(module)) return 0;
    return config_blame(config, key, error_set(error, LOOM_E_CONFIG, LEFT_OUT, module), error);
}

static int refuse_values(const struct config *config, struct error *error)
{
    int rc = 0;

    if (config->server.persistence_enabled)
        rc = refuse_key(config, "server.persistence_enabled", "durable", error);
    if (rc == 0 && strcmp(config->storage.backend, "memory") != 0)
        rc = refuse_key(config, "storage.backend", "tiering", error);
    return rc;
}

static const struct config_row no_rows[] = {{0}};
static const struct config_table refusals = {
    .rows = no_rows, .prepare = refuse_sources, .check = refuse_values};

const struct module left_out_module = {.name = "left_out", .options = &refusals};
