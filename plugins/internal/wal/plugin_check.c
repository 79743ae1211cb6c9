/* This file refuses a start if recovery would need a disabled plugin or an earlier release. See
 * plugin_check.h. */
#include "plugins/internal/wal/plugin_check.h"

#include <limits.h>
#include <string.h>
#include <unistd.h>

#include "core/command/command_api.h"
#include "core/plugin/bundled.h"
#include "plugins/internal/wal/options.h"
#include "plugins/internal/wal/plugin_scan.h"

static bool is_logged_and_left_out(const struct bundled_entry *entry)
{
    return (entry->flags & BUNDLED_LOGGED) && bundled_is_left_out(entry);
}

static bool is_replaced(const struct config *config, const struct bundled_entry *entry)
{
    for (size_t i = 0; (entry->flags & BUNDLED_COMMANDS) && i < config->n_commands; i++)
        if (bundled_find(config->command_plugins[i]->name) == entry) return true;
    return false;
}

/* ---- which plugin is needed ------------------------------------------------------------------ */

/* find_provider() returns the disabled or replaced bundled plugin that provides need. It returns
 * NULL if the provider is a third-party plugin or its file cannot be loaded. */
static const struct bundled_entry *find_provider(const struct config *config,
                                                 const struct plugin_need *need)
{
    if (need->kind == NEED_PLUGIN) return bundled_find(need->name);
    BUNDLED_EACH (entry) {
        struct error ignored;

        if (need->kind != NEED_TYPE || !(entry->flags & BUNDLED_COMMANDS) ||
            !bundled_is_left_out(entry) || bundled_open(entry, config->plugins.path, &ignored) != 0)
            continue;
        const struct loom_command_ops *ops = bundled_plugin(entry)->ops;

        if (ops->type != NULL && strcmp(ops->type->name, need->name) == 0) return entry;
    }
    return NULL;
}

/* ---- the data directory ---------------------------------------------------------------------- */

static int refuse_directory(const struct config *config, const struct bundled_entry *needed,
                            const char *evidence, struct error *error)
{
    bool replaced = is_replaced(config, needed);

    return error_set(error, LOOM_E_CONFIG,
                     "cannot start: data directory %.160s needs plugin %s (%s), which is %s: %s. "
                     "Remove %s from [plugins] %s, or use another directory. Nothing was changed",
                     wal_config(config)->persistence.dir, needed->name, needed->file,
                     replaced ? "replaced by a third-party plugin" : "disabled", evidence,
                     needed->name, replaced ? "commands" : "disable");
}

static int refuse_without_provider(const struct config *config, const char *evidence,
                                   struct error *error)
{
    return error_set(
        error, LOOM_E_CONFIG,
        "cannot start: data directory %.120s needs a plugin that is not loaded: %s. Install the "
        "plugin, and check [plugins] commands and [plugins] disable = %.120s. Nothing was changed",
        wal_config(config)->persistence.dir, evidence, config->plugins.disable);
}

static int refuse_commands(const char *dir, struct error *error)
{
    return error_set(error, LOOM_E_CONFIG,
                     "cannot start: the WAL holds commands of an earlier release, which this "
                     "release does not replay: data directory %.160s. Start the earlier release, "
                     "stop its clients, and run DEBUG SET-ACTIVE-EXPIRE 0 and then SHUTDOWN SAVE. "
                     "For a cluster, see docs/guides/upgrading.md. Nothing was changed",
                     dir);
}

/* is_member() returns true for a member of a cluster, which has every data type. It stores the
 * scripts of other members even if it cannot run them. */
static bool is_member(const struct config *config)
{
    const struct config_key *key = config_find(config, "cluster.enabled");

    return key != NULL && key->value.as.boolean;
}

static int check_membership(const struct config *config, const char *dir, struct error *error)
{
    const struct bundled_entry *cluster = bundled_find("cluster");
    char path[PATH_MAX];

    snprintf(path, sizeof path, "%s/cluster", dir);
    if (!bundled_is_left_out(cluster) || access(path, F_OK) != 0) return 0;
    return refuse_directory(config, cluster, "it belongs to a member of a cluster", error);
}

static bool lacks_logged_plugin(void)
{
    BUNDLED_EACH (entry)
        if (is_logged_and_left_out(entry)) return true;
    return false;
}

int plugin_check_directory(const struct config *config, struct error *error)
{
    const char *dir = wal_config(config)->persistence.dir;
    struct plugin_need need;

    if (!config->server.persistence_enabled) return 0;
    int rc = check_membership(config, dir, error);

    if (rc != 0 || access(dir, F_OK) != 0) return rc;
    if (plugin_scan_finds_commands(dir)) return refuse_commands(dir, error);
    if (!lacks_logged_plugin() || is_member(config)) return 0;
    rc = plugin_scan(dir, &need, error);
    if (need.kind == NEED_NOTHING) return rc;
    const struct bundled_entry *provider = find_provider(config, &need);

    return provider != NULL ? refuse_directory(config, provider, need.evidence, error)
                            : refuse_without_provider(config, need.evidence, error);
}
