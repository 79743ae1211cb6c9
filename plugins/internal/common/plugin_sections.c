/* This file checks sections such as [source.NAME], and creates their plugin instances. */
#include "plugins/internal/common/plugin_sections.h"

#include <string.h>

#include "core/base/bytes.h"
#include "core/base/mem.h"
#include "core/base/secret.h"

#define FILE_SUFFIX "_file"

const struct config_key *section_next(const struct section_kind *kind, const struct config *config,
                                      size_t *at)
{
    const struct config_key *key;

    while ((key = config_key_at(config, (*at)++)) != NULL && key->values != NULL)
        if (slice_begins(slice_of_text(key->def.section), kind->prefix) &&
            strcmp(key->def.option.key, "plugin") == 0)
            return key;
    return NULL;
}

const char *section_plugin_name(const struct section_kind *kind, const struct config *config,
                                const char *section)
{
    const struct ini_entry *entry = ini_find(config_sources(config), section, "plugin");

    if (entry != NULL) return entry->value;
    return kind->plugin_defaults_to_name ? section + strlen(kind->prefix) : NULL;
}

const char *section_location(const struct config *config, const char *section)
{
    const struct ini_entry *first = config_sources(config)->entries;

    while (strcmp(first->section, section) != 0) first++;
    return first->location;
}

/* ---- instances ------------------------------------------------------------------------------- */

/* plugin_entries() collects the options of a section's plugin. Entries beyond the capacity are
 * omitted, but some collected key is then unknown and causes an error. */
static size_t plugin_entries(const struct config *config, const char *section,
                             struct option_setting ret[2 * OPTIONS_MAX + 1])
{
    const struct ini *ini = config_sources(config);
    size_t n = 0;

    for (const struct ini_entry *e = ini->entries; e < ini->entries + ini->n; e++)
        if (n <= 2 * OPTIONS_MAX && ini_find(ini, section, e->key) == e &&
            config_find_in(config, section, e->key) == NULL)
            ret[n++] = (struct option_setting){e->key, e->value, e->location};
    return n;
}

/* secret_of_file() returns the secret option KEY if `key` is KEY_file, or else NULL. */
static const struct loom_option *secret_of_file(const struct plugin *plugin, const char *key)
{
    for (const struct loom_option *o = plugin->options; o != NULL && o->key != NULL; o++)
        if ((o->flags & LOOM_OPTION_SECRET) && strncmp(key, o->key, strlen(o->key)) == 0 &&
            strcmp(key + strlen(o->key), FILE_SUFFIX) == 0)
            return o;
    return NULL;
}

/* resolve_setting() replaces KEY_file with KEY, and refuses an unknown key. */
static int resolve_setting(const struct section_kind *kind, const struct plugin *plugin,
                           struct option_setting *setting, char secret[OPTION_TEXT_MAX],
                           struct error *error)
{
    struct loom_option known[2 * OPTIONS_MAX] = {{0}};
    const struct loom_option *option = secret_of_file(plugin, setting->key);
    size_t n = options_count(plugin->options);

    if (options_find(plugin->options, setting->key) != NULL) return 0;
    if (option == NULL) {
        for (size_t i = 0; i < n; i++) known[i] = plugin->options[i];
        for (const struct config_def *def = kind->table->repeated->defs; def->section; def++) {
            known[n] = def->option;
            known[n++].struct_size = sizeof *known;
        }
        return options_unknown(known, setting->key, error);
    }
    int rc = secret_read(setting->value, secret, OPTION_TEXT_MAX, error);

    if (rc == 0) *setting = (struct option_setting){option->key, secret, setting->location};
    return rc;
}

int section_create_instance(const struct section_kind *kind, const struct config *config,
                            const char *section, const struct plugin *plugin,
                            const uint64_t *now_ms, struct plugin_instance **ret,
                            struct error *error)
{
    const struct plugin_env env = {
        .partition = LOOM_NODE_WIDE, .now_ms = now_ms, .section = section};
    struct option_setting all[2 * OPTIONS_MAX + 1];
    size_t n = plugin_entries(config, section, all);
    char *secrets = mem_alloc(MEM_CONFIG, n * OPTION_TEXT_MAX + 1);
    int rc = 0;

    if (secrets == NULL) return error_set(error, LOOM_E_NOMEM, "out of memory for [%s]", section);
    for (size_t i = 0; rc == 0 && i < n; i++)
        if ((rc = resolve_setting(kind, plugin, &all[i], secrets + i * OPTION_TEXT_MAX, error)) !=
            0)
            error_wrap(error, "%.150s: [%s] %s", all[i].location, section, all[i].key);
    if (rc == 0) rc = plugin_instance_create(plugin, all, n, &env, ret, error);
    explicit_bzero(secrets, n * OPTION_TEXT_MAX);
    mem_free(MEM_CONFIG, secrets);
    return rc;
}

/* ---- checks ---------------------------------------------------------------------------------- */

/* The names of keys ignore case, so two such sections would share their keys. */
int sections_check_names(const struct section_kind *kind, const struct config *config,
                         struct error *error)
{
    const struct ini *ini = config_sources(config);

    for (const struct ini_entry *e = ini->entries; e < ini->entries + ini->n; e++) {
        if (!slice_begins(slice_of_text(e->section), kind->prefix)) continue;
        if (strcmp(config_find_in(config, e->section, "plugin")->def.section, e->section) != 0)
            return error_set(error, LOOM_E_CONFIG,
                             "%.150s: [%s]: the name differs from that of another %s only in its "
                             "case",
                             e->location, e->section, plugin_kind_noun(kind->kind));
    }
    return 0;
}

/* check_section_entry() checks a plugin's name or option, without reading a secret's file. */
static int check_section_entry(const struct section_kind *kind, struct config *config,
                               const struct ini_entry *entry, struct error *error)
{
    const struct ini *ini = config_sources(config);
    const char *name = section_plugin_name(kind, config, entry->section);
    bool is_name = entry == ini_find(ini, entry->section, "plugin");
    struct option_setting setting = {entry->key, entry->value, entry->location};
    const struct plugin *plugin;

    if (!is_name && config_find_in(config, entry->section, entry->key) != NULL) return 0;
    if (name == NULL) return 0;
    if (config_load_plugin(config, kind->kind, name, &plugin, error) != 0)
        return is_name ? option_wrap(error, entry->location, entry->section, entry->key, name) : 0;
    if (is_name || secret_of_file(plugin, entry->key) != NULL) return 0;
    if (resolve_setting(kind, plugin, &setting, (char[OPTION_TEXT_MAX]){0}, error) != 0)
        return option_wrap(error, entry->location, entry->section, entry->key, NULL);
    return options_apply(plugin->options, entry->section, &setting, 1, NULL, error);
}

int sections_check_entries(const struct section_kind *kind, struct config *config,
                           struct ini_errors *errors, struct error *error)
{
    const struct ini *ini = config_sources(config);
    int rc = 0;

    for (size_t i = 0; rc == 0 && i < ini->n; i++)
        if (slice_begins(slice_of_text(ini->entries[i].section), kind->prefix))
            rc = ini_errors_add(errors, check_section_entry(kind, config, &ini->entries[i], error),
                                error);
    return rc;
}

/* changed_entry() returns an entry of a section in `a` that `b` lacks or changes, unless
 * it is a key of the configuration. */
static const struct ini_entry *changed_entry(const struct section_kind *kind,
                                             const struct config *config, const struct ini *a,
                                             const struct ini *b)
{
    for (const struct ini_entry *e = a->entries; e < a->entries + a->n; e++) {
        if (!slice_begins(slice_of_text(e->section), kind->prefix) ||
            ini_find(a, e->section, e->key) != e || config_find_in(config, e->section, e->key))
            continue;
        const struct ini_entry *other = ini_find(b, e->section, e->key);

        if (other == NULL || strcmp(other->value, e->value) != 0) return e;
    }
    return NULL;
}

int sections_reloaded(const struct section_kind *kind, const struct config *config,
                      const struct ini *ini, struct error *error)
{
    const struct ini *at_start = config_sources(config);
    const struct ini_entry *e = changed_entry(kind, config, ini, at_start);

    if (e == NULL && (e = changed_entry(kind, config, at_start, ini)) == NULL) return 0;
    return error_set(error, LOOM_E_CONFIG,
                     "configuration reload: [%s] %s cannot be applied without a restart",
                     e->section, e->key);
}
