/* This file starts command plugins, and swaps and reconfigures plugins at run time (see
 * plugins.h). */
#include "core/server/plugins.h"

#include "core/base/log.h"
#include "core/command/command_api.h"
#include "core/plugin/builds.h"
#include "core/plugin/safety.h"
#include "core/server/module.h"
#include "core/server/sizing.h"
#include "core/store/policy.h"
#include "core/store/pool.h"

#define SWAP_POLL_MS 100u
/* The number of steps of a policy swap per timer callback. The control thread then gets 1 ms for
 * other work. */
#define STEPS_PER_ITERATION 4u

/* ---- setters --------------------------------------------------------------------------------- */

struct store_policy plugins_policy(const struct config *config)
{
    struct store_policy choice = {.plugin = config->eviction_plugin,
                                  .only_expiring = config->only_expiring};

    choice.settings =
        config_settings(config, PLUGIN_EVICTION, choice.plugin->name, &choice.n_settings);
    return choice;
}

/* choose_policy() finds and checks the configured policy. It returns 1 if that is in use. */
static int choose_policy(struct config *config, struct store_policy *ret, struct error *error)
{
    int rc = config_find_policy(config, &ret->plugin, &ret->only_expiring, error);

    if (rc != 0) return rc;
    if (ret->plugin == config->eviction_plugin && ret->only_expiring == config->only_expiring)
        return 1;
    ret->settings = config_settings(config, PLUGIN_EVICTION, ret->plugin->name, &ret->n_settings);
    rc = SAFETY_CALL(check_plugin, config, ret->plugin, error);
    return rc != 0 ? rc : plugin_check(ret->plugin, ret->settings, ret->n_settings, error);
}

int plugins_can_apply_policy(struct server *server, struct error *error)
{
    int rc = choose_policy(server->config, &(struct store_policy){0}, error);

    return rc < 0 ? rc : 0;
}

static int swap_policy(struct server *server, const struct store_policy *choice,
                       struct error *error)
{
    struct config *config = server->config;
    char name[CONFIG_POLICY_BYTES];
    int rc = store_swap_policy(server->store, choice, error);

    if (rc != 0) return rc;
    __atomic_store_n(&config->eviction_plugin, choice->plugin, __ATOMIC_RELEASE);
    STORE_RELAXED(config->only_expiring, choice->only_expiring);
    LOG_INFO("plugin", "eviction policy changed: now %s", config_policy(config, name));
    return 0;
}

int plugins_apply_eviction(struct server *server,
                           int (*set_pools)(struct server *server, struct error *error),
                           struct error *error)
{
    struct config *config = server->config;
    /* config_derive() follows a new limit of the process only after the setters, which is too late
     * for the policy. */
    uint64_t max_bytes = sizing_fit_max_memory(
        config, config_requested(config, config_find(config, "storage.max_memory")));
    uint64_t max_items = config->storage.max_items;
    struct store *store = server->store;
    struct store_policy choice = {0};
    int rc = error != NULL ? sizing_check(config, error) : 0;

    if (rc == 0) rc = choose_policy(config, &choice, error);
    if (rc < 0) return rc;
    store_hold_swaps(store, true);
    rc = rc == 0 ? swap_policy(server, &choice, error) : 0;
    if (rc == 0 && set_pools != NULL) rc = set_pools(server, error);
    if (rc == 0 && (max_bytes != store_max_memory(store) || max_items != store_max_items(store)))
        store_set_limits(store, max_bytes, max_items);
    store_hold_swaps(store, false);
    return rc;
}

static pthread_t control_thread;

static int update_node_wide(struct server *server, struct error *error)
{
    int rc = 0;

    MODULES_EACH (module)
        if (rc == 0 && module->plugins_changed != NULL) rc = module->plugins_changed(server, error);
    return rc;
}

int plugins_apply_node_wide(struct server *server, struct error *error)
{
    if (!pthread_equal(pthread_self(), control_thread))
        return error_set(error, LOOM_E_STATE, "change this setting in a command of its own");
    return config_choose_node_wide(server->config, update_node_wide, error);
}

/* restart_policy() swaps a policy with a new instance of itself, which has the present options. */
static int restart_policy(struct server *server, const struct plugin *plugin, struct error *error)
{
    struct store_policy choice = {.plugin = plugin};
    int rc = 0;

    choice.settings =
        config_settings(server->config, PLUGIN_EVICTION, plugin->name, &choice.n_settings);
    POOLS_EACH (i, store_pools(server->store)) {
        struct pool *pool = store_pool_at(server->store, i);

        choice.only_expiring = pool->only_expiring;
        if (rc == 0 && pool->plugin == plugin) rc = pool_set_policy(pool, &choice, error);
    }
    return rc;
}

/* change_commands() applies all options at once, so that no command sees half of a change. */
static int change_commands(struct server *server, const struct plugin *plugin, struct error *error)
{
    struct option_value values[OPTIONS_MAX];

    for (size_t i = 0; i < options_count(plugin->options); i++)
        values[i] = config_find_in(server->config, plugin->section, plugin->options[i].key)->value;
    for (size_t i = 0; i < server->n_command_plugins; i++)
        if (server->command_plugins[i]->plugin == plugin &&
            plugin_instance_copy(server->command_plugins[i], values) != 0)
            return error_set(error, LOOM_E_NOMEM,
                             "cannot allocate memory for the new value. Restart the node");
    return 0;
}

int plugins_apply_option(struct server *server, const struct config_key *key, struct error *error)
{
    const struct plugin *plugin = key->plugin;
    const struct loom_option *option = options_find(plugin->options, key->def.option.key);

    /* An unused plugin is validated later, when it is selected. By then all of its keys have been
     * set. */
    if (!config_uses(server->config, plugin)) return 0;
    int rc = config_check_option(server->config, key, error);

    if (rc != 0) return rc;
    if (plugin_is_node_wide(plugin) && !(option->flags & LOOM_OPTION_LIVE))
        return plugins_apply_node_wide(server, error);
    if (plugin->kind == PLUGIN_COMMAND) return change_commands(server, plugin, error);
    if (plugin->kind != PLUGIN_EVICTION) STORE_RELAXED(server->plugins_changed, true);
    else if (!(option->flags & LOOM_OPTION_LIVE)) return restart_policy(server, plugin, error);
    else if (store_change_option(server->store, plugin, option, &key->value) != 0)
        return error_set(error, LOOM_E_NOMEM, "cannot allocate memory for the new value");
    return 0;
}

/* ---- the control thread's part --------------------------------------------------------------- */

int plugins_settle(struct server *server, struct error *error)
{
    int rc = update_node_wide(server, error);

    if (rc != 0) LOG_ERROR("plugin", "a configured plugin is not running: %s", error->text);
    return rc;
}

static void on_plugins_timer(uv_timer_t *timer)
{
    struct server *server = timer->data;
    uint32_t n = store_n_partitions(server->store), n_steps = 0;

    server->plugin_now_ms = clock_unix_ms();
    if (__atomic_exchange_n(&server->plugins_changed, false, __ATOMIC_RELAXED))
        plugins_settle(server, &(struct error){0});
    for (uint32_t i = 0; i < n && n_steps < STEPS_PER_ITERATION; i++) {
        server->next_to_swap = (server->next_to_swap + 1) % n;
        n_steps += store_swap_step(server->store, server->next_to_swap, clock_unix_ms());
    }
    uv_update_time(timer->loop);
    uv_timer_start(timer, on_plugins_timer, n_steps > 0 ? 1 : SWAP_POLL_MS, 0);
}

/* ---- commands -------------------------------------------------------------------------------- */

static int open_commands(struct server *server, const struct plugin *plugin, struct error *error)
{
    const struct plugin_env env = {.partition = LOOM_NODE_WIDE, .now_ms = &server->now_ms};
    const struct loom_command_ops *ops = plugin->ops;
    struct plugin_instance *instance;
    size_t n;
    const struct option_setting *settings =
        config_settings(server->config, PLUGIN_COMMAND, plugin->name, &n);
    int rc = plugin_instance_create(plugin, settings, n, &env, &instance, error);

    if (rc != 0) return rc;
    if (ops->init != NULL && (rc = ops->init(instance->self, &instance->host)) != 0)
        return plugin_instance_failed(instance, rc, error);
    server->command_plugins[server->n_command_plugins++] = instance;
    return command_api_register_plugin(instance, error);
}

int plugins_open(struct server *server, struct error *error)
{
    int rc = 0;

    control_thread = pthread_self();
    server->now_ms = server->plugin_now_ms = clock_unix_ms();
    for (size_t i = 0; rc == 0 && i < server->config->n_commands; i++)
        rc = open_commands(server, server->config->command_plugins[i], error);
    uv_timer_init(&server->uv, &server->plugins_timer);
    server->plugins_timer.data = server;
    if (rc == 0) uv_timer_start(&server->plugins_timer, on_plugins_timer, SWAP_POLL_MS, 0);
    return rc;
}

void plugins_stop(struct server *server)
{
    if (server->plugins_timer.data != NULL) uv_close((uv_handle_t *)&server->plugins_timer, NULL);
}

void plugins_close(struct server *server)
{
    while (server->n_command_plugins > 0) {
        struct plugin_instance *instance = server->command_plugins[--server->n_command_plugins];

        plugin_instance_stop(instance);
        plugin_instance_destroy(instance);
    }
}
