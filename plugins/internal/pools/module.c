/* This file applies the [database.N] sections to the store, at startup and after each change. */
#include <inttypes.h>
#include <string.h>

#include "core/base/log.h"
#include "core/plugin/safety.h"
#include "core/server/plugins.h"
#include "plugins/internal/pools/pools.h"

#define VOLATILE "volatile-"

/* policy_error() prefixes an error with the database's policy setting, and returns rc. */
static int policy_error(const struct config *config, uint32_t db, bool is_running, int rc,
                        struct error *error)
{
    char name[CONFIG_NAME_MAX];

    pools_key_name(db, "policy", name);
    return (is_running ? config_locate_error : config_wrap_error)(config, name, rc, error);
}

/* choose_policy() loads and validates the policy of one database. A plugin that a running node does
 * not use yet must also pass the pre-flight check. */
static int choose_policy(struct config *config, uint32_t db, bool is_running,
                         struct store_policy *ret, struct error *error)
{
    const char *name = pools_config(config)->policy[db];
    int rc = 0;

    *ret = (struct store_policy){.plugin = config->eviction_plugin,
                                 .only_expiring = config->only_expiring};
    if (*name != '\0') {
        ret->only_expiring = strncmp(name, VOLATILE, strlen(VOLATILE)) == 0;
        rc = config_load_plugin(config, PLUGIN_EVICTION, config_policy_plugin(name), &ret->plugin,
                                error);
    }
    if (rc == 0)
        ret->settings =
            config_settings(config, PLUGIN_EVICTION, ret->plugin->name, &ret->n_settings);
    if (rc != 0 || config_uses(config, ret->plugin)) return rc;
    if (is_running) rc = SAFETY_CALL(check_plugin, config, ret->plugin, error);
    return rc != 0 ? rc : plugin_check(ret->plugin, ret->settings, ret->n_settings, error);
}

static int choose_policies(struct config *config, bool is_running,
                           struct store_policy ret[STORE_DBS], struct error *error)
{
    int rc = 0;

    for (uint32_t db = 0; rc == 0 && db < STORE_DBS; db++)
        if (pools_config(config)->max_memory_bytes[db] != 0)
            rc = policy_error(config, db, is_running,
                              choose_policy(config, db, is_running, &ret[db], error), error);
    return rc;
}

static void log_pool(const struct store *store, uint8_t db)
{
    const struct pool *pool = store_pool(store, db);
    char policy[POOL_POLICY_BYTES];

    if (pool->index == POOL_SHARED)
        LOG_INFO("storage", "database limit removed: database %u shares the node's memory", db);
    else
        LOG_INFO("storage", "database limit set: database %u has %" PRId64 " bytes and policy %s",
                 db, LOAD_RELAXED(pool->max_bytes), pool_policy(pool, policy));
}

static int set_pools(struct server *server, struct error *error)
{
    struct config *config = server->config;
    const struct pools_config *own = pools_config(config);
    struct store_policy choices[STORE_DBS] = {{0}};
    uint32_t changed_dbs = 0;
    int rc = choose_policies(config, false, choices, error);

    for (uint8_t db = 0; rc == 0 && db < STORE_DBS; db++) {
        struct pool *pool = store_pool_at(server->store, db + 1u);
        bool is_in_use = store_pool(server->store, db) == pool;

        if (own->max_memory_bytes[db] != (is_in_use ? (uint64_t)pool->max_bytes : 0))
            changed_dbs |= 1u << db;
        config->database_policies[db] = *own->policy[db] != '\0' ? choices[db].plugin : NULL;
        STORE_RELAXED(pool->follows_node, *own->policy[db] == '\0');
        if (own->max_memory_bytes[db] == 0 || (is_in_use && pool->plugin == choices[db].plugin &&
                                               pool->only_expiring == choices[db].only_expiring))
            continue;
        rc = policy_error(config, db, false, pool_set_policy(pool, &choices[db], error), error);
        changed_dbs |= 1u << db;
    }
    if (rc != 0 || changed_dbs == 0) return rc;
    store_set_pools(server->store, config->storage.max_memory_bytes, own->max_memory_bytes);
    for (uint8_t db = 0; db < STORE_DBS; db++)
        if (changed_dbs >> db & 1) log_pool(server->store, db);
    return 0;
}

int pools_can_apply(struct server *server, struct error *error)
{
    struct store_policy choices[STORE_DBS];

    return choose_policies(server->config, true, choices, error);
}

/* This setter runs before those of the node's limits and policy, and applies their values too, so
 * that no database is exposed to a mixture of the old and the new settings. */
int pools_apply(struct server *server, struct error *error)
{
    struct error ignored;

    if (error == NULL) error = &ignored;
    int rc = pools_can_apply(server, error);

    return rc != 0 ? rc : plugins_apply_eviction(server, set_pools, error);
}

static int pools_check_config(const struct config *config, struct error *error)
{
    struct store_policy choices[STORE_DBS];

    return choose_policies((struct config *)(uintptr_t)config, false, choices, error);
}

static int pools_prepare(struct server *server, struct error *error)
{
    return pools_check_config(server->config, error);
}

static int pools_open(struct server *server, struct error *error)
{
    uint32_t unsharded = 0;

    for (uint32_t db = 0; db < STORE_DBS; db++)
        if (!pools_config(server->config)->is_sharded[db]) unsharded |= 1u << db;
    /* A standalone node can combine any keys already, and would only lose parallelism. */
    if (config_is_clustered(server->config)) store_set_unsharded(server->store, unsharded);
    return set_pools(server, error);
}

const struct module pools_module = {
    .name = "pools",
    .options = &pools_options,
    .statistics =
        (const struct statistics_source[]){{STATISTICS_LOOMCACHE, .report = pools_statistics}, {0}},
    .start = {[MODULE_PREPARE] = pools_prepare, [MODULE_OPEN] = pools_open},
    .check_config = pools_check_config,
};
