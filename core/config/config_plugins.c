/* This file loads the plugins that the settings select, and creates configuration keys for the
 * options of each loaded plugin. */
#include <loomcache/eviction.h>
#include <string.h>
#include <strings.h>

#include "core/base/mem.h"
#include "core/base/metric.h"
#include "core/config/config_private.h"
#include "core/plugin/builds.h"
#include "core/plugin/host.h"
#include "core/plugin/safety.h"

#define VOLATILE "volatile-"
#define ALLKEYS "allkeys-"

/* ---- keys ------------------------------------------------------------------------------------ */

enum config_scope config_scope_of(const struct plugin *plugin, const struct loom_option *option)
{
    if (option->flags & LOOM_OPTION_SECRET) return CONFIG_LOCAL;
    return plugin->kind == PLUGIN_EVICTION || (option->flags & LOOM_OPTION_CLUSTER_WIDE)
               ? CONFIG_CLUSTER_WIDE
               : CONFIG_LOCAL;
}

static int adopt_key(struct config *config, const struct plugin *plugin, struct config_plugin *own,
                     const struct loom_option *option, struct error *error)
{
    const struct config_def def = {.section = plugin->section,
                                   .option = *option,
                                   .scope = config_scope_of(plugin, option),
                                   .with_section = plugin_is_node_wide(plugin),
                                   .secret = (option->flags & LOOM_OPTION_SECRET) != 0};
    struct config_key *key = config_insert_key(config->state, config->state->n_keys, &def);

    if (key == NULL)
        return error_set(
            error, LOOM_E_LIMIT,
            "too many settings: the core and the plugins together exceed the limit of %d",
            CONFIG_KEYS_MAX);
    key->plugin = plugin;
    int rc = config_load_key(key, config->state, error);

    if (rc != 0) config_drop_key(config->state);
    else own->n_keys++;
    return rc;
}

int config_adopt_plugins(struct config *config, struct error *error)
{
    struct config_state *state = config->state;
    int rc = 0;

    for (size_t i = 0; rc == 0 && i < registry_count(config->registry); i++) {
        const struct plugin *plugin = registry_at(config->registry, i);
        /* Options that have a value for each of several sections are not keys. */
        size_t n = plugin_kind_has_sections(plugin->kind) ? 0 : options_count(plugin->options);
        struct config_plugin *own = state->plugins[i];

        if (own == NULL) {
            own = mem_zalloc(MEM_CONFIG, sizeof *own);
            if ((state->plugins[i] = own) == NULL) return config_no_memory(error);
        }
        while (rc == 0 && own->n_keys < n)
            rc = adopt_key(config, plugin, own, &plugin->options[own->n_keys], error);
    }
    return rc;
}

const struct option_setting *config_settings(const struct config *config, enum plugin_kind kind,
                                             const char *name, size_t *ret_n)
{
    const struct config_state *state = config->state;
    const struct plugin *found = NULL;
    struct config_plugin *own = NULL;

    *ret_n = 0;
    for (size_t i = 0; i < registry_count(config->registry); i++) {
        const struct plugin *plugin = registry_at(config->registry, i);

        if (plugin->kind != kind || strcmp(plugin->name, name) != 0) continue;
        found = plugin;
        own = state->plugins[i];
    }
    for (size_t i = state->n_defs; own != NULL && i < state->n_keys; i++) {
        const struct config_key *key = &state->keys[i];

        if (key->plugin != found || key->origin == CONFIG_FROM_DEFAULT) continue;
        const struct ini_entry *entry =
            ini_find(&state->sources, key->def.section, key->def.option.key);

        own->settings[(*ret_n)++] = (struct option_setting){
            key->def.option.key, key->text,
            entry != NULL && key->origin != CONFIG_FROM_CLIENT ? entry->location : "at run time"};
    }
    return *ret_n > 0 ? own->settings : NULL;
}

int config_check_plugin(const struct config *config, const struct plugin *plugin,
                        struct error *error)
{
    size_t n;
    const struct option_setting *settings = config_settings(config, plugin->kind, plugin->name, &n);

    return plugin_check(plugin, settings, n, error);
}

int config_check_option(const struct config *config, const struct config_key *key,
                        struct error *error)
{
    bool restarts = plugin_can_swap(key->plugin) && !(key->def.option.flags & LOOM_OPTION_LIVE);
    int rc = restarts && error != NULL ? SAFETY_CALL(check_plugin, config, key->plugin, error) : 0;

    return rc != 0 ? rc : config_check_plugin(config, key->plugin, error);
}

static bool is_among(const struct plugin *plugin, const struct plugin *const *all, size_t n)
{
    while (n-- > 0)
        if (all[n] == plugin) return true;
    return false;
}

bool config_uses(const struct config *config, const struct plugin *plugin)
{
    return plugin == config->storage_plugin || plugin == config->eviction_plugin ||
           plugin == config->discovery_plugin ||
           is_among(plugin, config->database_policies, CONFIG_DATABASES) ||
           is_among(plugin, config->exporter_plugins, config->n_exporters) ||
           is_among(plugin, config->command_plugins, config->n_commands);
}

int config_load_plugin(struct config *config, enum plugin_kind kind, const char *name,
                       const struct plugin **ret, struct error *error)
{
    if (kind == PLUGIN_EVICTION && strcmp(name, "auto") == 0)
        return error_set(error, LOOM_E_CONFIG,
                         "there is no automatic choice of the eviction policy. Name a policy, such "
                         "as wtinylfu. loomctl advise compares the policies on your traffic");
    int rc = registry_find(config->registry, kind, name, ret, error);

    /* During startup the keys are created later, after the plugins' environment variables have been
     * read. */
    return rc == 0 && config->state->is_loaded ? config_adopt_plugins(config, error) : rc;
}

/* ---- Redis' names of policies ---------------------------------------------------------------- */

const char *config_policy_of_redis(const char *name)
{
    if (strcasecmp(name, "noeviction") == 0) return "none";
    if (strcasecmp(name, ALLKEYS "lru") == 0) return "lru_sampled";
    return strncasecmp(name, ALLKEYS, strlen(ALLKEYS)) == 0 ? name + strlen(ALLKEYS) : name;
}

const char *config_policy_plugin(const char *policy)
{
    bool only_expiring = strncmp(policy, VOLATILE, strlen(VOLATILE)) == 0;

    return only_expiring ? policy + strlen(VOLATILE) : config_policy_of_redis(policy);
}

int config_find_policy(struct config *config, const struct plugin **ret, bool *ret_only_expiring,
                       struct error *error)
{
    const char *name = config->eviction.policy;

    *ret_only_expiring = strncmp(name, VOLATILE, strlen(VOLATILE)) == 0;
    return config_load_plugin(config, PLUGIN_EVICTION, config_policy_plugin(name), ret, error);
}

const char *config_policy(const struct config *config, char ret[CONFIG_POLICY_BYTES])
{
    snprintf(ret, CONFIG_POLICY_BYTES, "%s%s", LOAD_RELAXED(config->only_expiring) ? VOLATILE : "",
             __atomic_load_n(&config->eviction_plugin, __ATOMIC_ACQUIRE)->name);
    return ret;
}

const char *config_redis_policy(const struct config *config, char ret[CONFIG_POLICY_BYTES])
{
    return config_policy_for_redis(config_policy(config, ret));
}

const char *config_policy_for_redis(const char *policy)
{
    static const char *const names[] = {"noeviction", ALLKEYS "lru", ALLKEYS "lfu",
                                        ALLKEYS "random"};

    for (size_t i = 0; i < sizeof names / sizeof *names; i++)
        if (strcmp(config_policy_of_redis(names[i]), policy) == 0) return names[i];
    return policy;
}

/* ---- choosing -------------------------------------------------------------------------------- */

static int choose_list(struct config *config, enum plugin_kind kind, const char *names, size_t max,
                       const struct plugin **ret, size_t *ret_n, struct error *error)
{
    char name[OPTION_KEY_MAX + 16];

    for (*ret_n = 0; option_next_word(&names, name, sizeof name); ++*ret_n) {
        if (*ret_n == max)
            return error_set(error, LOOM_E_CONFIG, "expected at most %zu %ss", max,
                             plugin_kind_noun(kind));
        int rc = config_load_plugin(config, kind, name, &ret[*ret_n], error);

        if (rc != 0) return rc;
        if (is_among(ret[*ret_n], ret, *ret_n))
            return error_set(error, LOOM_E_CONFIG, "expected each %s once", plugin_kind_noun(kind));
    }
    return 0;
}

/* validate_node_wide() calls the plugin's validate_options(). If the plugin is not in use yet, it
 * first runs the pre-flight check in a separate process. */
static int validate_node_wide(const struct config *c, const struct plugin *plugin,
                              struct error *error)
{
    int rc = config_uses(c, plugin) ? 0 : SAFETY_CALL(check_plugin, c, plugin, error);

    return rc != 0 ? rc : config_check_plugin(c, plugin, error);
}

int config_choose_node_wide(struct config *c,
                            int (*start)(struct server *server, struct error *error),
                            struct error *error)
{
    const struct plugin *discovery, *exporters[CONFIG_EXPORTERS_MAX];
    size_t n;
    int rc = config_load_plugin(c, PLUGIN_DISCOVERY, c->discovery.plugin, &discovery, error);

    if (rc == 0) rc = validate_node_wide(c, discovery, error);
    if (rc == 0)
        rc = choose_list(c, PLUGIN_EXPORTER, c->exporter.plugins, CONFIG_EXPORTERS_MAX, exporters,
                         &n, error);
    for (size_t i = 0; rc == 0 && i < n; i++) rc = validate_node_wide(c, exporters[i], error);
    if (rc != 0) return rc;
    const struct config before = *c;

    c->discovery_plugin = discovery;
    c->n_exporters = n;
    for (size_t i = 0; i < n; i++) c->exporter_plugins[i] = exporters[i];
    if ((rc = start(c->state->server, error)) == 0) return 0;
    c->discovery_plugin = before.discovery_plugin;
    c->n_exporters = before.n_exporters;
    memcpy(c->exporter_plugins, before.exporter_plugins, sizeof c->exporter_plugins);
    return rc;
}

static int collect_choice(const struct config *c, const char *key, int rc, struct error *error)
{
    return config_collect(c, config_wrap_error(c, key, rc, error), error);
}

int config_choose_plugins(struct config *c, struct error *error)
{
    const char *files = c->plugins.load;
    char file[PATH_MAX];
    int rc = registry_create(c->plugins.path, &c->registry, error);

    if (rc == LOOM_E_CONFIG) return config_wrap_error(c, "plugins.path", rc, error);
    while (rc == 0 && option_next_word(&files, file, sizeof file))
        rc = collect_choice(c, "plugins.load", registry_load(c->registry, file, error), error);
    if (rc != 0) return rc;
    if (strcmp(c->storage.backend, "memory") != 0)
        rc = config_load_plugin(c, PLUGIN_STORAGE, c->storage.backend, &c->storage_plugin, error);
    if ((rc = collect_choice(c, "storage.backend", rc, error)) != 0) return rc;
    rc = config_find_policy(c, &c->eviction_plugin, &c->only_expiring, error);
    if ((rc = collect_choice(c, "eviction.policy", rc, error)) != 0) return rc;
    rc = config_load_plugin(c, PLUGIN_DISCOVERY, c->discovery.plugin, &c->discovery_plugin, error);
    if ((rc = collect_choice(c, "discovery.plugin", rc, error)) != 0) return rc;
    rc = choose_list(c, PLUGIN_EXPORTER, c->exporter.plugins, CONFIG_EXPORTERS_MAX,
                     c->exporter_plugins, &c->n_exporters, error);
    if ((rc = collect_choice(c, "exporter.plugins", rc, error)) != 0) return rc;
    rc = choose_list(c, PLUGIN_COMMAND, c->plugins.commands, CONFIG_COMMANDS_MAX,
                     c->command_plugins, &c->n_commands, error);
    return collect_choice(c, "plugins.commands", rc, error);
}

int config_check_chosen(const struct config *config, struct error *error)
{
    int rc = 0;

    for (size_t i = 0; rc == 0 && i < registry_count(config->registry); i++) {
        const struct plugin *plugin = registry_at(config->registry, i);

        if (config_uses(config, plugin))
            rc = config_collect(config, config_check_plugin(config, plugin, error), error);
    }
    return rc;
}
