/* This file warns about settings that have no effect because of other settings.
 *
 * CONFIG SET refuses a key for which its own table has a why_unused() reason. It accepts the keys
 * that this file adds, because an operator may prepare them before turning their feature on. */
#include <fnmatch.h>
#include <stdlib.h>
#include <string.h>

#include "core/base/log.h"
#include "plugins/internal/admin/admin.h"
#include "plugins/internal/common/option_default.h"

#define WITHOUT_EFFECT "setting without effect: "

/* The keys that match one of the patterns have no effect if all conditions hold. The key of a
 * condition may belong to a disabled plugin, and the condition then holds. */
static const struct unused_rule {
    const char *patterns, *conditions;
} unused_rules[] = {
    {"discovery.*, tls.peers, tracking.lease", "cluster.enabled = false"},
    {"database.*.sharded", "cluster.enabled = false, server.persistence_enabled = false"},
    {"tls.peer_*", "tls.peers = off, tls.migrate = false"},
    /* The tls plugin has its own warning for cert_file and key_file. */
    {"tls.auth_*, tls.ca_file, tls.crl_file, tls.key_password, tls.protocols, tls.cipher*, "
     "tls.groups, tls.prefer_*",
     "tls.port = 0, tls.clients = off, tls.peers = off, tls.http = off, tls.migrate = false"},
    {"persistence.interval", "persistence.sync = always"},
    {"persistence.interval", "persistence.sync = never"},
    {"snapshot.wal_size", "snapshot.entries = 0"},
    {"storage.compress_min", "storage.compress = none"},
    {"server.output_buffer_soft_time", "server.output_buffer_soft_max = 0"},
    {"server.subscriber_buffer_soft_time", "server.subscriber_buffer_soft_max = 0"},
    {"server.backlog, server.tcp_keepalive", "server.enabled = false"},
    {"health.bind, console.*", "health.port = 0"},
    {"exporter.prometheus.bind, exporter.prometheus.path", "exporter.prometheus.port = 0"},
    {"advisor.[!e]*", "advisor.enabled = false"},
    {"hotkeys.half_life, hotkeys.separators, hotkeys.prefix_depth", "hotkeys.sketches = false"},
};

static bool conditions_hold(const struct config *config, const char *conditions)
{
    char condition[CONFIG_NAME_MAX];

    while (option_next_word(&conditions, condition, sizeof condition)) {
        char *value = strstr(condition, " = ");

        *value = '\0';
        const struct config_key *key = config_find(config, condition);

        if (key != NULL && strcmp(key->text, value + strlen(" = ")) != 0) return false;
    }
    return true;
}

static bool matches_pattern(const char *patterns, const char *name)
{
    char pattern[CONFIG_NAME_MAX];

    while (option_next_word(&patterns, pattern, sizeof pattern))
        if (fnmatch(pattern, name, 0) == 0) return true;
    return false;
}

/* is_policy_named() returns true if a database or the advisor may use the policy. */
static bool is_policy_named(const struct config *config, const struct plugin *plugin)
{
    const struct config_key *key;
    char word[CONFIG_POLICY_BYTES];

    for (size_t i = 0; (key = config_key_at(config, i)) != NULL; i++) {
        if (!matches_pattern("database.*.policy, advisor.policies", key->name)) continue;
        for (const char *rest = key->text; option_next_word(&rest, word, sizeof word);)
            if (strcmp(config_policy_plugin(word), plugin->name) == 0) return true;
    }
    return false;
}

/* unused_reason() returns the reason why a key has no effect, or NULL if it has one. */
static const char *unused_reason(const struct config *config, const struct config_key *key)
{
    static const char *const unselected[PLUGIN_KINDS] = {
        [PLUGIN_EVICTION] = "[eviction] policy selects another policy",
        [PLUGIN_STORAGE] = "[storage] backend selects another backend",
        [PLUGIN_DISCOVERY] = "[discovery] plugin selects another plugin",
        [PLUGIN_EXPORTER] = "[exporter] plugins does not list this exporter",
        [PLUGIN_COMMAND] = "[plugins] commands does not list this plugin"};
    const struct plugin *plugin = key->plugin;
    const char *why = config_why_unused(config, key);

    if (why != NULL) return why;
    for (size_t i = 0; i < sizeof unused_rules / sizeof *unused_rules; i++)
        if (matches_pattern(unused_rules[i].patterns, key->name) &&
            conditions_hold(config, unused_rules[i].conditions))
            return unused_rules[i].conditions;
    if (plugin == NULL || config_uses(config, plugin)) return NULL;
    if (plugin->kind == PLUGIN_EVICTION && is_policy_named(config, plugin)) return NULL;
    return unselected[plugin->kind];
}

/* is_chosen_value() returns true if the operator has given the key a value that says something. The
 * defaults of a container image and the default values in a sample file do not. */
static bool is_chosen_value(const struct config *config, const struct config_key *key)
{
    char variable[CONFIG_NAME_MAX];

    if (key->def.section == NULL || key->origin == CONFIG_FROM_DEFAULT) return false;
    option_env_name(key->def.section, key->def.option.key, variable, sizeof variable);
    if (key->origin == CONFIG_FROM_ENVIRONMENT &&
        option_lists_word(config->plugins.optional_variables, variable))
        return false;
    return strcmp(key->text, key->def.option.default_value) != 0 &&
           !option_is_default(&key->def.option, &key->value);
}

static void each_unused(struct config *config,
                        void (*warn)(struct config *config, const char *text))
{
    const struct config_key *key;
    char text[400];

    for (size_t i = 0; (key = config_key_at(config, i)) != NULL; i++) {
        const char *why = is_chosen_value(config, key) ? unused_reason(config, key) : NULL;

        if (why == NULL) continue;
        snprintf(text, sizeof text, WITHOUT_EFFECT "[%s] %s is ignored, because %s",
                 key->def.section, key->def.option.key, why);
        warn(config, text);
    }
    /* The env discovery plugin reads these variables itself, so they are not keys. */
    for (const char *const *name =
             (const char *const[]){"LOOMCACHE_NODES", "LOOMCACHE_SEEDS", NULL};
         *name != NULL; name++) {
        if (getenv(*name) == NULL || *getenv(*name) == '\0') continue;
        if (option_lists_word(config->plugins.optional_variables, *name)) continue;
        if (config_is_clustered(config) && strcmp(config->discovery.plugin, "env") == 0) continue;
        snprintf(text, sizeof text, WITHOUT_EFFECT "the peers in %s are ignored, because %s", *name,
                 config_is_clustered(config) ? "[discovery] plugin is not env"
                                             : "cluster.enabled = false");
        warn(config, text);
    }
}

static void record_warning(struct config *config, const char *text)
{
    config_warn(config, "%s", text);
}

static void log_warning(struct config *config, const char *text)
{
    (void)config;
    LOG_WARN("config", "%s", text);
}

void unused_settings_warn(struct config *config) { each_unused(config, record_warning); }

int unused_settings_log(struct server *server, struct error *error)
{
    (void)error;
    config_lock(server->config);
    each_unused(server->config, log_warning);
    config_unlock(server->config);
    return 0;
}
