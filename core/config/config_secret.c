/* This file reads secrets from files. Every secret setting KEY, including a plugin's, can be given
 * as KEY_file instead.
 *
 * A KEY_file entry in the sources produces an entry for KEY with the file's contents. All other
 * code skips the KEY_file entry. KEY_file is not a configuration key, so a client can neither read
 * it nor use it to make the node read a file. */
#include <string.h>

#include "core/base/secret.h"
#include "core/config/config_private.h"

#define SUFFIX "_file"

/* key_before_suffix() copies the key without its "_file" suffix to ret, for example "requirepass"
 * for "requirepass_file". It returns false if the key has no such suffix. */
static bool key_before_suffix(const char *key, char ret[CONFIG_NAME_MAX])
{
    size_t n = strlen(key);

    if (n < sizeof SUFFIX || strcmp(key + n - strlen(SUFFIX), SUFFIX) != 0) return false;
    snprintf(ret, CONFIG_NAME_MAX, "%.*s", (int)(n - strlen(SUFFIX)), key);
    return true;
}

bool config_names_secret_file(const struct plugin *plugin, const char *key)
{
    char own[CONFIG_NAME_MAX];
    const struct loom_option *option =
        key_before_suffix(key, own) ? options_find(plugin->options, own) : NULL;

    return option != NULL && (option->flags & LOOM_OPTION_SECRET) &&
           !options_find(plugin->options, key);
}

bool config_is_secret_file(const struct config *config, const struct ini_entry *entry)
{
    char own[CONFIG_NAME_MAX];
    const struct plugin *plugin;
    enum plugin_kind kind;
    const char *plugin_name = config_section_plugin(entry->section, &kind);

    if (!key_before_suffix(entry->key, own)) return false;
    if (plugin_name != NULL)
        return config->registry != NULL && !plugin_kind_has_sections(kind) &&
               registry_find(config->registry, kind, plugin_name, &plugin, &(struct error){0}) ==
                   0 &&
               config_names_secret_file(plugin, entry->key);
    const struct config_key *key = config_find_in(config, entry->section, own);

    return key != NULL && key->def.secret && !config_find_in(config, entry->section, entry->key);
}

int config_read_secrets(const struct config *config, struct ini *sources, struct error *error)
{
    int rc = 0;

    for (size_t i = 0; i < sources->n && rc == 0; i++) {
        const struct ini_entry *entry = &sources->entries[i];
        char own[CONFIG_NAME_MAX], text[OPTION_TEXT_MAX];

        if (!key_before_suffix(entry->key, own) || !config_is_secret_file(config, entry)) continue;
        const struct ini_entry *plain = ini_find(sources, entry->section, own);
        /* A non-empty KEY in the same or a higher-ranking source overrides KEY_file, because CONFIG
         * REWRITE writes a changed secret as KEY. */
        bool is_outranked = plain != NULL && plain->rank >= entry->rank && *plain->value != '\0';

        rc = is_outranked ? 0 : secret_read(entry->value, text, sizeof text, error);
        if (rc != 0) {
            error_wrap(error, "%.150s: [%s] %s", entry->location, entry->section, entry->key);
            rc = config_collect(config, rc, error);
            strcpy(text, "this-text-lets-the-remaining-checks-run");
        }
        if (rc == 0 && !is_outranked)
            rc = ini_add(sources,
                         &(struct ini_entry){entry->section, own, text, entry->location,
                                             entry->rank, CONFIG_SECRET_LINE},
                         error);
        explicit_bzero(text, sizeof text);
    }
    return rc;
}
