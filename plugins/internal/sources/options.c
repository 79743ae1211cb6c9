/* This file creates a source and a plugin instance for each [source.NAME] section. A section mixes
 * the host's keys (settings.c) with the options of its plugin. */
#include "core/base/crc32c.h"
#include "core/base/mem.h"
#include "core/base/secret.h"
#include "plugins/internal/sources/backlog.h"

#define FILE_SUFFIX "_file"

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
static int resolve_setting(const struct plugin *plugin, struct option_setting *setting,
                           char secret[OPTION_TEXT_MAX], struct error *error)
{
    struct loom_option known[2 * OPTIONS_MAX] = {{0}};
    const struct loom_option *option = secret_of_file(plugin, setting->key);
    size_t n = options_count(plugin->options);

    if (options_find(plugin->options, setting->key) != NULL) return 0;
    if (option == NULL) {
        for (size_t i = 0; i < n; i++) known[i] = plugin->options[i];
        for (const struct config_def *def = sources_options.repeated->defs; def->section; def++) {
            known[n] = def->option;
            known[n++].struct_size = sizeof *known;
        }
        return options_unknown(known, setting->key, error);
    }
    int rc = secret_read(setting->value, secret, OPTION_TEXT_MAX, error);

    if (rc == 0) *setting = (struct option_setting){option->key, secret, setting->location};
    return rc;
}

static int create_instance(const struct config *config, struct source *source,
                           const struct plugin *plugin, const uint64_t *now_ms, struct error *error)
{
    const struct plugin_env env = {
        .partition = LOOM_NODE_WIDE, .now_ms = now_ms, .section = source->section};
    struct option_setting all[2 * OPTIONS_MAX + 1];
    size_t n = plugin_entries(config, source->section, all);
    char *secrets = mem_alloc(MEM_CONFIG, n * OPTION_TEXT_MAX + 1);
    struct plugin_instance *instance = NULL;
    int rc = 0;

    if (secrets == NULL) return error_set(error, LOOM_E_NOMEM, "out of memory for a source");
    for (size_t i = 0; rc == 0 && i < n; i++)
        if ((rc = resolve_setting(plugin, &all[i], secrets + i * OPTION_TEXT_MAX, error)) != 0)
            error_wrap(error, "%.150s: [%s] %s", all[i].location, source->section, all[i].key);
    if (rc == 0) rc = plugin_instance_create(plugin, all, n, &env, &instance, error);
    explicit_bzero(secrets, n * OPTION_TEXT_MAX);
    mem_free(MEM_CONFIG, secrets);
    if (rc != 0) return rc;
    if (source->ops->init != NULL &&
        (rc = source->ops->init(instance->self, &instance->host, &source->env)) != 0)
        return plugin_instance_failed(instance, rc, error);
    source->instance = instance;
    return 0;
}

/* start_plugin() creates the most capable instance that the plugin's options allow, because the
 * write mode can change at run time. Only the last attempt, for the configured mode, must work. */
static int start_plugin(const struct config *config, struct source *source,
                        const struct plugin *plugin, const uint64_t *now_ms, struct error *error)
{
    enum { LOADS, STORES, DELETES };
    const struct source_settings *s = source->configured;
    bool can_store = source->ops->store != NULL && sources_have_wal(config);
    int needed = !can_store ? LOADS : (s->write != SOURCE_WRITE_NONE) + s->deletes_rows;

    for (int level = can_store ? DELETES : LOADS;; level--) {
        source->env = (struct loom_source_env){sizeof source->env, level >= STORES,
                                               level >= DELETES, source->name, s->value_max_bytes};
        int rc = create_instance(config, source, plugin, now_ms, error);

        if (rc == 0 || level == needed) return rc;
    }
}

static int add_source(struct config *config, const struct config_key *plugin_key,
                      const uint64_t *now_ms, struct error *error)
{
    const struct ini_entry *first = config_sources(config)->entries;
    const char *section = plugin_key->def.section;
    const struct plugin *plugin;

    while (strcmp(first->section, section) != 0) first++;
    if (plugin_key->origin == CONFIG_FROM_DEFAULT ||
        config_find_in(config, section, "prefix")->origin == CONFIG_FROM_DEFAULT)
        return error_set(error, LOOM_E_CONFIG,
                         "%.150s: [%s]: expected both the keys plugin and prefix in this section",
                         first->location, section);
    struct source *source = mem_zalloc(MEM_CONFIG, sizeof *source);

    if (source == NULL) return error_set(error, LOOM_E_NOMEM, "out of memory for a source");
    sources.all[sources.n++] = source;
    backlog_open(source);
    TAILQ_INIT(&source->queued);
    TAILQ_INIT(&source->claimed);
    TAILQ_INIT(&source->confirmations);
    pthread_cond_init(&source->has_confirmations, NULL);
    pthread_cond_init(&source->has_news, NULL);
    source->section = section;
    source->name = source->section + strlen(SOURCE_SECTION);
    source->name_crc = crc32c(0, source->name, strlen(source->name));
    source->configured = plugin_key->values;
    int rc = config_load_plugin(config, PLUGIN_SOURCE, plugin_key->text, &plugin, error);

    SOURCES_EACH (other)
        if (rc == 0 && other != source && other->name_crc == source->name_crc)
            rc = error_set(error, LOOM_E_CONFIG,
                           "the name has the checksum of [%s]. Choose another", other->section);
    if (rc != 0) return config_wrap_error(config, plugin_key->name, rc, error);
    source->ops = plugin->ops;
    return start_plugin(config, source, plugin, now_ms, error);
}

/* check_source_entry() checks a plugin's name or option, without reading a secret's file. */
static int check_source_entry(struct config *config, const struct ini_entry *entry,
                              struct error *error)
{
    const struct ini_entry *name = ini_find(config_sources(config), entry->section, "plugin");
    struct option_setting setting = {entry->key, entry->value, entry->location};
    const struct plugin *plugin;

    if (entry != name && config_find_in(config, entry->section, entry->key) != NULL) return 0;
    if (name == NULL) return 0;
    if (config_load_plugin(config, PLUGIN_SOURCE, name->value, &plugin, error) != 0)
        return entry != name
                   ? 0
                   : option_wrap(error, name->location, name->section, name->key, name->value);
    if (entry == name || secret_of_file(plugin, entry->key) != NULL) return 0;
    if (resolve_setting(plugin, &setting, (char[OPTION_TEXT_MAX]){0}, error) != 0)
        return option_wrap(error, entry->location, entry->section, entry->key, NULL);
    return options_apply(plugin->options, entry->section, &setting, 1, NULL, error);
}

int sources_check_entries(struct config *config, struct ini_errors *errors, struct error *error)
{
    const struct ini *ini = config_sources(config);
    int rc = 0;

    for (size_t i = 0; rc == 0 && i < ini->n; i++)
        if (slice_begins(slice_of_text(ini->entries[i].section), SOURCE_SECTION))
            rc = ini_errors_add(errors, check_source_entry(config, &ini->entries[i], error), error);
    return rc;
}

int sources_configure(struct config *config, const uint64_t *now_ms, struct error *error)
{
    const struct config_key *key;
    int rc = 0;

    for (size_t at = 0; rc == 0 && (key = sources_next_section(config, &at)) != NULL;)
        rc = add_source(config, key, now_ms, error);
    return rc != 0 ? rc : sources_adopt_settings(config, error);
}

void sources_free(void)
{
    SOURCES_EACH (source) {
        if (source->instance != NULL) plugin_instance_stop(source->instance);
        plugin_instance_destroy(source->instance);
        for (struct source_layout *layout; (layout = source->layout) != NULL;) {
            source->layout = layout->previous;
            mem_free(MEM_CONFIG, layout);
        }
        mem_free(MEM_CONFIG, source);
    }
    sources.n = 0;
}

/* changed_entry() returns an entry of a source's section in `a` that `b` lacks or changes, unless
 * it is a key of the configuration. */
static const struct ini_entry *changed_entry(const struct config *config, const struct ini *a,
                                             const struct ini *b)
{
    for (const struct ini_entry *e = a->entries; e < a->entries + a->n; e++) {
        if (!slice_begins(slice_of_text(e->section), SOURCE_SECTION) ||
            ini_find(a, e->section, e->key) != e || config_find_in(config, e->section, e->key))
            continue;
        const struct ini_entry *other = ini_find(b, e->section, e->key);

        if (other == NULL || strcmp(other->value, e->value) != 0) return e;
    }
    return NULL;
}

int sources_reloaded(struct server *server, const struct ini *ini, struct error *error)
{
    const struct ini *at_start = config_sources(server->config);
    const struct ini_entry *e = changed_entry(server->config, ini, at_start);

    if (e == NULL && (e = changed_entry(server->config, at_start, ini)) == NULL) return 0;
    return error_set(error, LOOM_E_CONFIG,
                     "configuration reload: [%s] %s cannot be applied without a restart",
                     e->section, e->key);
}
