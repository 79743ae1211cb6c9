/* This file writes and reads the crash markers (see crash_marker.h). */
#include "plugins/internal/plugin_safety/crash_marker.h"

#include <fcntl.h>
#include <inttypes.h>
#include <limits.h>
#include <loomcache/eviction.h>
#include <sys/stat.h>
#include <unistd.h>

#include "core/base/log.h"
#include "core/plugin/attribution.h"
#include "plugins/internal/advisor/api.h"
#include "plugins/internal/disk/disk_owned.h"
#include "plugins/internal/plugin_safety/plugin_safety.h"

#define UNFINISHED_STARTS_MAX 2
#define SUBSTITUTED "eviction policy replaced: %s is %s instead of %s, because %s"

static char data_dir[PATH_MAX - 128]; /* It is empty if the node has none. */
static const struct config *running;

/* The settings that crash_marker_substitute() has replaced. */
static struct substitution {
    const struct config_key *key;
    char wanted[CONFIG_POLICY_BYTES];
    const char *used;
    struct error why;
} substitutions[1 + CONFIG_DATABASES];
static size_t n_substitutions;

/* These are the builds that this start has counted. The lock of the configuration protects them. */
static uint64_t counted[2 * (1 + CONFIG_DATABASES)];
static size_t n_counted;
static bool is_starting;
static uint64_t suspect_hash; /* It is accessed atomically. */

/* marker_path() returns false if the build cannot have a marker. */
static bool marker_path(const char *kind, uint64_t content_hash, char ret[PATH_MAX])
{
    snprintf(ret, PATH_MAX, "%s/%.8s-build-%016" PRIx64, data_dir, kind, content_hash);
    return *data_dir != '\0' && content_hash != 0 && !disk_owned_is_foreign(data_dir);
}

static bool is_counted(uint64_t content_hash)
{
    for (size_t i = 0; i < n_counted; i++)
        if (counted[i] == content_hash) return true;
    return false;
}

int crash_marker_check_build(uint64_t content_hash, const char *name, struct error *error)
{
    char path[PATH_MAX];
    struct stat st;

    if (!marker_path("crashed", content_hash, path)) return 0;
    if (access(path, F_OK) != 0 &&
        (is_counted(content_hash) || !marker_path("loading", content_hash, path) ||
         stat(path, &st) != 0 || st.st_size < UNFINISHED_STARTS_MAX))
        return 0;
    return error_set(error, LOOM_E_CONFIG,
                     "this build of the eviction policy %.100s has crashed the node. Swap in a "
                     "corrected build, or delete %.200s to allow this one again",
                     name, path);
}

static uint64_t hash_of_policy(const struct plugin *plugin)
{
    return plugin != NULL && plugin->kind == PLUGIN_EVICTION ? plugin->content_hash : 0;
}

int crash_marker_check(const struct plugin *plugin, struct error *error)
{
    uint64_t content_hash = hash_of_policy(plugin);

    return content_hash != 0 ? crash_marker_check_build(content_hash, plugin->name, error) : 0;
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

/* ---- starts that do not finish --------------------------------------------------------------- */

/* No handler sees SIGKILL or _exit(), so each start appends a byte to a file until it serves. */
static void count_start(uint64_t content_hash)
{
    char path[PATH_MAX];

    if (!is_starting || !marker_path("loading", content_hash, path) || is_counted(content_hash) ||
        n_counted == sizeof counted / sizeof *counted)
        return;
    int fd = open(path, O_WRONLY | O_CREAT | O_APPEND | O_CLOEXEC, 0600);

    if (fd < 0) return; /* The directory does not exist yet, so there is nothing to load. */
    if (write(fd, "\n", 1) == 1) counted[n_counted++] = content_hash;
    close(fd);
}

int crash_marker_begin_start(struct server *server, struct error *error)
{
    (void)error;
    is_starting = true;
    count_start(hash_of_policy(server->config->eviction_plugin));
    for (size_t db = 0; db < CONFIG_DATABASES; db++)
        count_start(hash_of_policy(server->config->database_policies[db]));
    return 0;
}

int crash_marker_end_start(struct server *server, struct error *error)
{
    char path[PATH_MAX];

    (void)error;
    config_lock(server->config);
    is_starting = false;
    while (n_counted > 0)
        if (marker_path("loading", counted[--n_counted], path)) unlink(path);
    config_unlock(server->config);
    return 0;
}

void crash_marker_suspect(uint64_t content_hash)
{
    STORE_RELAXED(suspect_hash, content_hash);
    if (content_hash != 0) count_start(content_hash);
}

/* ---- crashes --------------------------------------------------------------------------------- */

/* The file is not synced. It survives the process, and a power loss costs only one more crash. */
static void write_marker(uint64_t content_hash)
{
    char path[PATH_MAX];

    if (!marker_path("crashed", content_hash, path) || access(path, F_OK) == 0) return;
    int fd = open(path, O_WRONLY | O_CREAT | O_CLOEXEC, 0600);

    if (fd < 0) {
        LOG_ERROR("plugin", "cannot record the crash in %s: %m", path);
        return;
    }
    close(fd);
    LOG_ERROR("plugin", "crash recorded: the next start replaces the eviction policy (%s)", path);
    if (marker_path("loading", content_hash, path)) unlink(path);
}

/* The plugins of one file may share code, so the stack does not prove which of them was called. */
static void mark_same_build(void *content_hash, const struct plugin *plugin)
{
    if (hash_of_policy(plugin) == *(uint64_t *)content_hash) write_marker(plugin->content_hash);
}

static void mark_simulated(void)
{
    const struct advisor_service *advisor = service_find(SERVICE_ADVISOR);

    if (advisor == NULL || !advisor->has_policies()) return;
    for (size_t i = 0; i < registry_count(running->registry); i++)
        if (plugin_is_simulated(running, registry_at(running->registry, i)))
            write_marker(registry_at(running->registry, i)->content_hash);
}

void crash_marker_blame(const struct plugin *plugin)
{
    if (plugin_is_third_party(plugin)) {
        uint64_t content_hash = plugin->content_hash;

        attribution_each(NULL, mark_same_build, &content_hash);
    } else if (running != NULL) {
        write_marker(LOAD_RELAXED(suspect_hash));
        write_marker(hash_of_policy(running->eviction_plugin));
        for (size_t db = 0; db < CONFIG_DATABASES; db++)
            write_marker(hash_of_policy(running->database_policies[db]));
        mark_simulated();
    }
}

/* ---- substitutes ----------------------------------------------------------------------------- */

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

void crash_marker_open(struct config *config)
{
    const struct config_key *dir = config_find(config, "persistence.dir");

    snprintf(data_dir, sizeof data_dir, "%s",
             dir != NULL && config->server.persistence_enabled ? dir->text : "");
}

int crash_marker_substitute(struct config *config, struct error *error)
{
    struct config_key *key;
    int rc = 0;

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
    crash_marker_end_start(server, NULL);
    running = NULL;
}

static void report_substitutions(struct diagnosis *d)
{
    for (const struct substitution *s = substitutions; s < substitutions + n_substitutions; s++)
        if (s->key->origin != CONFIG_FROM_CLIENT && strcmp(s->key->text, s->used) == 0 &&
            strcmp(s->key->loaded, s->wanted) == 0)
            d->report(d, FINDING_WARN, NULL, SUBSTITUTED, s->key->name, s->used, s->wanted,
                      s->why.text);
}

void crash_marker_diagnose(struct diagnosis *d)
{
    struct config *config = d->server->config;
    struct error why;

    if (*data_dir == '\0' || !config_lock_briefly(config)) return;
    /* On a member, the cluster's settings decide the policy, and report their own substitutes. */
    if (!config_is_clustered(config)) report_substitutions(d);
    for (size_t i = 0; i < registry_count(config->registry); i++) {
        const struct plugin *plugin = registry_at(config->registry, i);

        if (plugin_is_simulated(config, plugin) && crash_marker_check(plugin, &why) != 0)
            d->report(d, FINDING_WARN, NULL, "policy not simulated by the advisor: %s", why.text);
    }
    config_unlock(config);
}
