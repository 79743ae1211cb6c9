/* This file implements [plugins] disable. It loads the bundled plugins and refuses the settings of
 * disabled plugins. For example, a node that is configured for persistence must not start silently
 * without the plugin that provides it.
 *
 * Loading the configuration does not open the file of a disabled plugin, so the manifest lists the
 * settings of each plugin. Only --describe opens the files of disabled command plugins. Setting
 * names are compared in the form of environment variables, because every setting has that form. */
#include <string.h>

#include "core/config/config_private.h"
#include "core/plugin/bundled.h"

/* plugins_setting() reads a key of [plugins] directly from the sources, because the keys have no
 * values yet when the plugins are selected. */
static const char *plugins_setting(const struct config *config, const char *key)
{
    const struct ini_entry *entry = ini_find(config_sources(config), "plugins", key);

    return entry != NULL ? entry->value : "";
}

static int refuse_setting(const struct bundled_entry *owner, struct error *error)
{
    return error_set(error, LOOM_E_CONFIG,
                     "this setting needs plugin %s (%s), which is disabled. Remove the setting, or "
                     "remove %s from [plugins] disable",
                     owner->name, owner->file, owner->name);
}

/* next_fixed_setting() parses the next "section.key=value" item in a plugin's list of settings.
 * Such an item names a core setting and the only value that it may have without the plugin. Both
 * are stored in word, and *ret_value points to the value. It returns false at the end of the
 * list. */
static bool next_fixed_setting(const char **rest, char word[CONFIG_NAME_MAX], char **ret_value)
{
    while (option_next_word(rest, word, CONFIG_NAME_MAX)) {
        if ((*ret_value = strchr(word, '=')) == NULL) continue;
        *(*ret_value)++ = '\0';
        return true;
    }
    return false;
}

int config_load_bundled(struct config *config, struct error *error)
{
    const struct ini_entry *disable = ini_find(config_sources(config), "plugins", "disable");
    char name[CONFIG_NAME_MAX], *value;
    int rc = bundled_select(plugins_setting(config, "disable"), plugins_setting(config, "commands"),
                            error);

    if (rc != 0 && disable != NULL)
        option_wrap(error, disable->location, disable->section, disable->key, disable->value);
    if (rc == 0) rc = bundled_load(plugins_setting(config, "path"), error);
    BUNDLED_EACH (entry) {
        const char *rest = bundled_is_left_out(entry) ? entry->settings : "";

        while (rc == 0 && next_fixed_setting(&rest, name, &value))
            if (strcmp(config_find(config, name)->def.option.default_value, value) != 0)
                rc = config_imply(config, name, value, "[plugins] disable", error);
    }
    return rc;
}

int config_check_fixed_settings(const struct config *config, struct error *error)
{
    char name[CONFIG_NAME_MAX], *value;

    BUNDLED_EACH (entry) {
        const char *rest = bundled_is_left_out(entry) ? entry->settings : "";

        while (next_fixed_setting(&rest, name, &value)) {
            if (strcmp(config_find(config, name)->text, value) == 0) continue;
            int rc = refuse_setting(entry, error);

            return config->state->is_loaded ? rc : config_wrap_error(config, name, rc, error);
        }
    }
    return 0;
}

const struct bundled_entry *config_disabled_owner(const char *variable)
{
    char word[CONFIG_NAME_MAX], prefix[CONFIG_NAME_MAX];

    BUNDLED_EACH (entry) {
        const char *rest = bundled_is_left_out(entry) ? entry->settings : "";

        while (option_next_word(&rest, word, sizeof word)) {
            size_t n = strlen(option_env_name(word, "", prefix, sizeof prefix)) - strlen("_");

            if (strncmp(variable, prefix, n) == 0 && (variable[n] == '\0' || variable[n] == '_'))
                return entry;
        }
    }
    return NULL;
}

int config_check_disabled_entry(const struct config *config, const struct ini_entry *entry,
                                struct error *error)
{
    char variable[CONFIG_NAME_MAX];
    const struct bundled_entry *owner = config_disabled_owner(
        option_env_name(entry->section, entry->key, variable, sizeof variable));

    if (owner == NULL || config_find_in(config, entry->section, entry->key) != NULL) return 0;
    refuse_setting(owner, error);
    return option_wrap(error, entry->location, PRINTABLE(64, entry->section), entry->key, NULL);
}

int config_check_disabled_variable(const struct config *config, const char *variable,
                                   struct error *error)
{
    const struct bundled_entry *owner = config_disabled_owner(variable);

    if (owner == NULL || option_lists_word(plugins_setting(config, "optional_variables"), variable))
        return 0;
    refuse_setting(owner, error);
    return error_wrap(error, "environment %s", variable);
}
