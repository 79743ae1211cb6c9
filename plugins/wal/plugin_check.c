/* This file refuses a start if recovery would need a disabled or replaced plugin. See
 * plugin_check.h. */
#include "plugins/wal/plugin_check.h"

#include <limits.h>
#include <strings.h>
#include <unistd.h>

#include "core/command/command_api.h"
#include "core/plugin/bundled.h"
#include "core/server/module.h"
#include "plugins/wal/options.h"
#include "plugins/wal/plugin_scan.h"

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

/* ---- the configuration ----------------------------------------------------------------------- */

/* check_callee() fails if the plugin caller is enabled while callee, which it can call, is
 * disabled. A call that failed because callee was missing would succeed in a later recovery with
 * callee enabled. A replaced callee is safe, because each log entry lists the third-party plugins
 * of the node that wrote it. */
static int check_callee(const struct config *config, const char *caller,
                        const struct bundled_entry *callee, struct error *error)
{
    if (bundled_is_left_out(bundled_find(caller)) || !is_logged_and_left_out(callee) ||
        is_replaced(config, callee))
        return 0;
    return error_set(error, LOOM_E_CONFIG,
                     "invalid plugin selection: with persistence, plugin %s needs plugin %s (%s), "
                     "which is disabled. Its commands run again during recovery and must have the "
                     "same result. Disable %s too, or remove %s from [plugins] disable",
                     caller, callee->name, callee->file, caller, callee->name);
}

int plugin_check_config(const struct config *config, struct error *error)
{
    if (!config->server.persistence_enabled) return 0;
    BUNDLED_EACH (entry)
        if (check_callee(config, "scripting", entry, error) != 0) return LOOM_E_CONFIG;
    /* SORT can read only types that are loaded, but SORT ... STORE creates a list. */
    return check_callee(config, "sort", bundled_find("lists"), error);
}

/* ---- which plugin is needed ------------------------------------------------------------------ */

static bool command_plugin_provides(const struct loom_command_ops *ops,
                                    const struct plugin_need *need)
{
    if (need->kind == NEED_TYPE)
        return ops->type != NULL && strcmp(ops->type->name, need->name) == 0;
    for (size_t i = 0; ops->commands != NULL && ops->commands[i] != NULL; i++)
        for (const struct loom_command *command = ops->commands[i]; command->name != NULL;
             command = command_api_next_def(ops, command))
            if (strcasecmp(command->name, need->name) == 0) return true;
    return false;
}

static bool module_provides(const struct module *module, const struct plugin_need *need)
{
    if (need->kind != NEED_COMMAND) return false;
    for (size_t i = 0; module->commands != NULL && module->commands[i] != NULL; i++)
        for (const struct command *command = module->commands[i]; command->name != NULL; command++)
            if (strcasecmp(command->name, need->name) == 0) return true;
    return false;
}

/* find_provider() returns the disabled or replaced bundled plugin that provides need. It returns
 * NULL if the provider is a third-party plugin or its file cannot be loaded. */
static const struct bundled_entry *find_provider(const struct config *config,
                                                 const struct plugin_need *need)
{
    if (need->kind == NEED_PLUGIN) return bundled_find(need->name);
    BUNDLED_EACH (entry) {
        struct error ignored;

        if (!is_logged_and_left_out(entry) ||
            bundled_open(entry, config->plugins.path, &ignored) != 0)
            continue;
        const void *ops = bundled_plugin(entry)->ops;

        if (entry->flags & BUNDLED_COMMANDS ? command_plugin_provides(ops, need)
                                            : module_provides(ops, need))
            return entry;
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

    if (rc != 0 || !lacks_logged_plugin() || access(dir, F_OK) != 0) return rc;
    rc = plugin_scan(dir, &need, error);
    if (need.kind == NEED_NOTHING) return rc;
    const struct bundled_entry *provider = find_provider(config, &need);

    return provider != NULL ? refuse_directory(config, provider, need.evidence, error)
                            : refuse_without_provider(config, need.evidence, error);
}
