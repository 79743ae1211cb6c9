/* This file implements the deprecated names of renamed settings (former_key in config_table.h). */
#include <string.h>

#include "core/base/log.h"
#include "core/config/config_private.h"

#define WARNING_BYTES 512

const char *config_former_name(const struct config_key *key, char ret[CONFIG_NAME_MAX])
{
    if (key->def.former_key == NULL) return NULL;
    snprintf(ret, CONFIG_NAME_MAX, "%s.%s", key->def.section, key->def.former_key);
    return ret;
}

/* deprecation_warning() formats the warning. It returns false if the key has already caused one. */
static bool deprecation_warning(struct config_key *key, const char *location,
                                char ret[WARNING_BYTES])
{
    if (key->is_deprecation_logged) return false;
    key->is_deprecation_logged = true;
    snprintf(ret, WARNING_BYTES, "deprecated setting name: %s.%s (%.200s). Use %s instead",
             key->def.section, key->def.former_key, location, key->name);
    return true;
}

void config_log_deprecated(struct config_key *key, const char *location)
{
    char warning[WARNING_BYTES];

    if (deprecation_warning(key, location, warning)) LOG_WARN("config", "%s", warning);
}

/* find_renamed() returns the key that the entry sets by its deprecated name, or NULL. */
static struct config_key *find_renamed(struct config_state *state, const struct ini_entry *entry)
{
    for (struct config_key *key = state->keys; key < state->keys + state->n_defs; key++)
        if (key->def.former_key != NULL && strcmp(key->def.section, entry->section) == 0 &&
            strcmp(key->def.former_key, entry->key) == 0)
            return key;
    return NULL;
}

/* has_entry() returns true if one of the first n entries has the section, key and rank of like. */
static bool has_entry(const struct ini *sources, size_t n, const struct ini_entry *like)
{
    for (const struct ini_entry *e = sources->entries; e < sources->entries + n; e++)
        if (e->rank == like->rank && strcmp(e->section, like->section) == 0 &&
            strcmp(e->key, like->key) == 0)
            return true;
    return false;
}

int config_resolve_aliases(struct config *config, struct ini *sources,
                           void (*report)(void *arg, enum loom_log_level level,
                                          const char *message),
                           void *arg, struct error *error)
{
    size_t n = sources->n;
    int rc = 0;

    for (size_t i = 0; i < n && rc == 0; i++) {
        struct ini_entry entry = sources->entries[i];
        struct config_key *key = find_renamed(config->state, &entry);
        char warning[WARNING_BYTES];

        if (key == NULL) continue;
        if (deprecation_warning(key, entry.location, warning)) report(arg, LOOM_LOG_WARN, warning);
        entry.key = key->def.option.key;
        if (!has_entry(sources, n, &entry)) rc = ini_add(sources, &entry, error);
    }
    return rc;
}
