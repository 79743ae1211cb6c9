/* This file writes and reads the crash markers (see crash_marker.h). */
#include "plugins/internal/plugin_safety/crash_marker.h"

#include <fcntl.h>
#include <inttypes.h>
#include <limits.h>
#include <loomcache/eviction.h>
#include <unistd.h>

#include "core/base/log.h"
#include "core/plugin/attribution.h"
#include "plugins/internal/plugin_safety/plugin_safety.h"

#define SUBSTITUTED "eviction policy replaced: %s is %s instead of %s, because %s"

static char data_dir[PATH_MAX - 128]; /* It is empty if the node has none. */
static const struct config *running;

/* The settings that crash_marker_open() has replaced. */
static struct substitution {
    const struct config_key *key;
    char wanted[CONFIG_POLICY_BYTES];
    const char *used;
    struct error why;
} substitutions[1 + CONFIG_DATABASES];
static size_t n_substitutions;

/* marker_path() returns false for a plugin that cannot have a marker. */
static bool marker_path(const struct plugin *plugin, char ret[PATH_MAX])
{
    if (*data_dir == '\0' || !plugin_is_third_party(plugin) || plugin->kind != PLUGIN_EVICTION)
        return false;
    snprintf(ret, PATH_MAX, "%s/crashed-build-%016" PRIx64, data_dir, plugin->content_hash);
    return true;
}

int crash_marker_check(const struct plugin *plugin, struct error *error)
{
    char path[PATH_MAX];

    if (!marker_path(plugin, path) || access(path, F_OK) != 0) return 0;
    return error_set(error, LOOM_E_CONFIG,
                     "this build of the eviction policy %s has crashed the node. Swap in a "
                     "corrected build, or delete %.200s to allow this one again",
                     plugin->name, path);
}

int crash_marker_check_name(const struct plugin *plugin, struct error *error)
{
    if (plugin->kind != PLUGIN_EVICTION || strcmp(plugin->vendor, "LoomCache") == 0 ||
        !option_lists_word("lru, none", plugin->name))
        return 0;
    return error_set(error, LOOM_E_CONFIG,
                     "reserved name: %.300s provides the eviction policy %s, but the node needs "
                     "its own as the substitute for a policy that has crashed. Rename yours",
                     plugin->file, plugin->name);
}

/* The file is not synced. It survives the process, and a power loss costs only one more crash. */
static void write_marker(const struct plugin *plugin)
{
    char path[PATH_MAX];

    if (!marker_path(plugin, path) || access(path, F_OK) == 0) return;
    int fd = open(path, O_WRONLY | O_CREAT | O_CLOEXEC, 0600);

    if (fd < 0) {
        LOG_ERROR("plugin", "cannot record the crash in %s: %m", path);
        return;
    }
    close(fd);
    LOG_ERROR("plugin", "crash recorded: the next start replaces the eviction policy of %s (%s)",
              plugin->file, path);
}

/* The plugins of one file may share code, so the stack does not prove which of them was called. */
static void mark_same_build(void *content_hash, const struct plugin *plugin)
{
    if (plugin->content_hash == *(uint64_t *)content_hash) write_marker(plugin);
}

void crash_marker_blame(const struct plugin *plugin)
{
    if (plugin_is_third_party(plugin)) {
        attribution_each(NULL, mark_same_build, &(uint64_t){plugin->content_hash});
    } else if (running != NULL) {
        write_marker(running->eviction_plugin);
        for (size_t db = 0; db < CONFIG_DATABASES; db++)
            write_marker(running->database_policies[db]);
    }
}

/* A policy that cannot be loaded is left to the owner of the setting, which reports that. */
static int substitute_key(struct config *config, struct config_key *key, struct error *error)
{
    struct substitution *s = &substitutions[n_substitutions];
    const struct plugin *plugin;

    if (config_load_plugin(config, PLUGIN_EVICTION, config_policy_plugin(key->text), &plugin,
                           &s->why) != 0 ||
        crash_marker_check(plugin, &s->why) == 0)
        return 0;
    n_substitutions++;
    s->key = key;
    s->used = substitute_policy(key->text, !((const struct loom_eviction_ops *)plugin->ops)->evict);
    snprintf(s->wanted, sizeof s->wanted, "%s", key->text);
    config_warn(config, SUBSTITUTED, key->name, s->used, s->wanted, s->why.text);
    int rc = config_correct_locked(key, s->used, error);

    if (rc != 0) return rc;
    /* A database's policy is only loaded later. */
    if (strcmp(key->name, "eviction.policy") != 0) return 0;
    return config_find_policy(config, &config->eviction_plugin, &config->only_expiring, error);
}

int crash_marker_open(struct config *config, struct ini_errors *errors, struct error *error)
{
    const struct config_key *dir = config_find(config, "persistence.dir");
    struct config_key *key;
    int rc = 0;

    (void)errors;
    snprintf(data_dir, sizeof data_dir, "%s",
             dir != NULL && config->server.persistence_enabled ? dir->text : "");
    running = config;
    n_substitutions = 0;
    for (size_t i = 0; rc == 0 && config->registry && i < registry_count(config->registry); i++)
        rc = crash_marker_check_name(registry_at(config->registry, i), error);
    for (size_t i = 0; rc == 0 && *data_dir != '\0' && (key = config_key_at(config, i)); i++)
        if (key->def.can_evict && key->def.option.type == LOOM_OPT_STR && *key->text != '\0')
            rc = substitute_key(config, key, error);
    return rc;
}

void crash_marker_close(struct server *server)
{
    (void)server;
    running = NULL;
}

/* On a member, the cluster's settings decide the policy, and report their own substitutes. */
void crash_marker_diagnose(struct diagnosis *d)
{
    struct config *config = d->server->config;

    if (n_substitutions == 0 || config_is_clustered(config) || !config_lock_briefly(config)) return;
    for (const struct substitution *s = substitutions; s < substitutions + n_substitutions; s++)
        if (s->key->origin != CONFIG_FROM_CLIENT && strcmp(s->key->text, s->used) == 0 &&
            strcmp(s->key->loaded, s->wanted) == 0)
            d->report(d, FINDING_WARN, NULL, SUBSTITUTED, s->key->name, s->used, s->wanted,
                      s->why.text);
    config_unlock(config);
}
