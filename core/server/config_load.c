/* config_load.c - from tables and sources to a checked configuration with its plugins loaded. */
#include <stdarg.h>
#include <string.h>
#include <unistd.h>

#include "core/base/mem.h"
#include "core/server/config_private.h"
#include "core/server/module.h"

/* Lost when memory is short: a warning is not worth refusing to start. */
void config_warn(struct config *config, const char *format, ...)
{
    char text[512];
    va_list args;

    if (config->n_warnings == CONFIG_WARNINGS_MAX) return;
    va_start(args, format);
    vsnprintf(text, sizeof text, format, args);
    va_end(args);
    config->warnings[config->n_warnings] = mem_strdup(MEM_CONFIG, text);
    if (config->warnings[config->n_warnings] != NULL) config->n_warnings++;
}

/* --- keys ------------------------------------------------------------------------------------- */

/* A new key at that index; NULL: no memory.  Other keys move. */
static struct config_key *config_insert_key(struct config_state *state, size_t at,
                                            const struct config_row *row)
{
    struct config_key *keys =
        mem_realloc(MEM_CONFIG, state->keys, (state->n_keys + 1) * sizeof *keys);

    if (keys == NULL) return NULL;
    state->keys = keys;
    memmove(&keys[at + 1], &keys[at], (state->n_keys++ - at) * sizeof *keys);
    keys[at] = (struct config_key){.row = *row};
    if (row->section != NULL)
        snprintf(keys[at].name, sizeof keys[at].name, "%s.%s", row->section, row->option.key);
    return &keys[at];
}

static int config_add_table(struct config *config, const struct config_table *table,
                            struct error *error)
{
    struct config_state *state = config->state;
    void *values = state->n_tables == 0 ? config : mem_zalloc(MEM_CONFIG, table->values_bytes);

    if (values == NULL) return config_no_memory(error);
    LOOM_ASSERT(state->n_tables < CONFIG_TABLES_MAX);
    state->tables[state->n_tables] = table;
    state->values[state->n_tables++] = values;
    for (const struct config_row *row = table->rows; row->section != NULL; row++) {
        size_t at = state->n_rows; /* behind the last key of its section, which tables may share */
        for (size_t i = 0; i < state->n_rows; i++)
            if (strcmp(state->keys[i].row.section, row->section) == 0) at = i + 1;
        if (config_insert_key(state, at, row) == NULL) return config_no_memory(error);
        state->keys[at].values = values;
        state->n_rows++;
    }
    LOOM_ASSERT(state->n_rows <= CONFIG_ROWS_MAX);
    return 0;
}

static int config_load_key(struct config_key *key, const struct ini *sources, struct error *error)
{
    const char *text = config_source_text(sources, &key->row, &key->origin);
    bool derived = *text == '\0' && key->row.if_empty != NULL;
    char of_machine[OPTION_TEXT_MAX];
    struct config_change change = {0};
    int rc;

    if (derived) key->row.if_empty(of_machine, (size_t)key->row.option.max + 1);
    rc = config_stage(key, derived ? of_machine : text, &change, error);
    if (rc != 0) return rc;
    config_swap(&change);
    key->loaded = mem_strdup(MEM_CONFIG, derived ? "" : key->text);
    return key->loaded ? 0 : config_no_memory(error);
}

/* --- plugins ---------------------------------------------------------------------------------- */

static int config_choose(struct config *config, const char *name, enum plugin_kind kind,
                         const struct plugin **ret, struct error *error)
{
    int rc = registry_find(config->registry, kind, config_find(config, name)->text, ret, error);

    return config_blame(config, name, rc, error);
}

static int config_add_exporter(struct config *config, const char *name, struct error *error)
{
    const struct plugin *plugin;
    int rc;

    if (config->n_exporters == CONFIG_EXPORTERS_MAX)
        return error_set(error, LOOM_E_CONFIG, "expected at most %d exporters",
                         CONFIG_EXPORTERS_MAX);
    rc = registry_find(config->registry, PLUGIN_EXPORTER, name, &plugin, error);
    if (rc != 0) return rc;
    for (size_t i = 0; i < config->n_exporters; i++)
        if (config->exporter_plugins[i] == plugin)
            return error_set(error, LOOM_E_CONFIG, "expected each exporter once");
    config->exporter_plugins[config->n_exporters++] = plugin;
    return 0;
}

static int config_load_plugins(struct config *c, struct error *error)
{
    const char *files = c->plugins.load, *exporters = c->exporter.plugins;
    char file[PATH_MAX], name[OPTION_KEY_MAX + 16];
    int rc = registry_create(c->plugins.path, &c->registry, error);

    if (rc == LOOM_E_CONFIG) return config_blame(c, "plugins.path", rc, error);
    while (rc == 0 && config_next_word(&files, file, sizeof file))
        rc = config_blame(c, "plugins.load", registry_load(c->registry, file, error), error);
    if (rc == 0)
        rc = config_choose(c, "storage.backend", PLUGIN_STORAGE, &c->storage_plugin, error);
    if (rc == 0)
        rc = config_choose(c, "eviction.policy", PLUGIN_EVICTION, &c->eviction_plugin, error);
    if (rc == 0)
        rc = config_choose(c, "discovery.plugin", PLUGIN_DISCOVERY, &c->discovery_plugin, error);
    while (rc == 0 && config_next_word(&exporters, name, sizeof name))
        rc = config_blame(c, "exporter.plugins", config_add_exporter(c, name, error), error);
    return rc;
}

/* Fills settings and settings_of.  false: no memory. */
static bool config_gather_settings(struct config *config)
{
    struct config_state *state = config->state;
    char section[2 * OPTION_KEY_MAX];
    uint16_t n = 0;

    state->settings = mem_alloc(MEM_CONFIG, (state->sources.n + 1) * sizeof *state->settings);
    if (state->settings == NULL) return false;
    for (size_t i = 0; i < registry_count(config->registry); i++) {
        const struct plugin *plugin = registry_at(config->registry, i);
        config_plugin_section(plugin, section);
        state->settings_of[i].first = n;
        for (const struct loom_option *o = plugin->options; o != NULL && o->key != NULL; o++) {
            const struct ini_entry *entry = ini_find(&state->sources, section, o->key);
            if (entry == NULL) continue;
            state->settings[n++] = (struct option_setting){entry->key, entry->value, entry->place};
            state->settings_of[i].n++;
        }
    }
    return true;
}

const struct option_setting *config_settings(const struct config *config, enum plugin_kind kind,
                                             const char *name, size_t *ret_n)
{
    *ret_n = 0;
    for (size_t i = 0; i < registry_count(config->registry); i++) {
        const struct plugin *plugin = registry_at(config->registry, i);
        if (plugin->kind != kind || strcmp(plugin->name, name) != 0) continue;
        *ret_n = config->state->settings_of[i].n;
        if (*ret_n > 0) return &config->state->settings[config->state->settings_of[i].first];
    }
    return NULL;
}

/* --- constants, which only CONFIG knows; false: no memory ------------------------------------- */

static bool config_add_constant(struct config_state *state, const char *name, const char *redis,
                                const char *text)
{
    const struct config_row row = {.redis = redis, .get = config_get_plain};
    struct config_key *key = config_insert_key(state, state->n_keys, &row);

    if (key == NULL) return false;
    snprintf(key->name, sizeof key->name, "%s", name);
    key->text = mem_strdup(MEM_CONFIG, text);
    return key->text != NULL;
}

static bool config_add_plugin_keys(struct config_state *state, const struct plugin *plugin)
{
    char section[2 * OPTION_KEY_MAX], name[CONFIG_NAME_MAX];

    config_plugin_section(plugin, section);
    for (const struct loom_option *o = plugin->options; o != NULL && o->key != NULL; o++) {
        const struct ini_entry *entry = ini_find(&state->sources, section, o->key);
        snprintf(name, sizeof name, "%s.%s", section, o->key);
        if (!config_add_constant(state, name, NULL, entry ? entry->value : o->preset)) return false;
    }
    return true;
}

static bool config_add_constants(struct config *config)
{
    /* Features of Redis that we do not have; tools ask for them. */
    static const char *const absent[][2] = {{"lazyfree-lazy-eviction", "no"},
                                            {"lazyfree-lazy-expire", "no"},
                                            {"lazyfree-lazy-server-del", "no"},
                                            {"lazyfree-lazy-user-del", "no"},
                                            {"lazyfree-lazy-user-flush", "no"},
                                            {"activedefrag", "no"},
                                            {"daemonize", "no"}};
    /* When Redis changes a value's encoding.  Ours is part of the data, so no node's setting may
     * decide it; and no reply but OBJECT ENCODING's depends on it. */
    static const char *const advice[][2] = {
        {"hash-max-listpack-entries", "128"}, {"hash-max-ziplist-entries", "128"},
        {"hash-max-listpack-value", "4096"},  {"hash-max-ziplist-value", "4096"},
        {"zset-max-listpack-entries", "128"}, {"zset-max-ziplist-entries", "128"},
        {"zset-max-listpack-value", "4096"},  {"zset-max-ziplist-value", "4096"},
        {"set-max-listpack-entries", "128"},  {"set-max-intset-entries", "128"},
        {"set-max-listpack-value", "4096"},   {"list-compress-depth", "0"},
        {"list-max-listpack-size", "128"},    {"list-max-ziplist-size", "128"},
        {"stream-node-max-entries", "100"},   {"stream-node-max-bytes", "4096"}};
    struct config_state *state = config->state;
    const struct config_key *samples;
    char name[CONFIG_NAME_MAX];
    bool ok = config_add_plugin_keys(state, config->storage_plugin) &&
              config_add_plugin_keys(state, config->eviction_plugin) &&
              config_add_plugin_keys(state, config->discovery_plugin);

    for (size_t i = 0; i < config->n_exporters && ok; i++)
        ok = config_add_plugin_keys(state, config->exporter_plugins[i]);
    for (size_t i = 0; i < sizeof absent / sizeof *absent && ok; i++)
        ok = config_add_constant(state, "", absent[i][0], absent[i][1]);
    for (size_t i = 0; i < sizeof advice / sizeof *advice && ok; i++) {
        ok = config_add_constant(state, "", advice[i][0], advice[i][1]);
        if (ok) state->keys[state->n_keys - 1].row.advice = true;
    }
    snprintf(name, sizeof name, "eviction.%s.samples", config->eviction_plugin->name);
    samples = config_find(config, name);
    return ok && config_add_constant(state, "", "maxmemory-samples", samples ? samples->text : "0");
}

/* --- the whole -------------------------------------------------------------------------------- */

static int config_fill(struct config *config, const struct config_args *args,
                       char *const *environment, struct error *error)
{
    struct config_state *state = config->state;
    const struct config_table *const *tables = state->tables;
    int rc = config_add_table(config, &config_core_table, error);

    MODULES_EACH (module)
        if (rc == 0 && module->options != NULL)
            rc = config_add_table(config, module->options, error);
    if (rc == 0) rc = config_read_sources(config, args, environment, error);
    for (size_t i = 0; i < state->n_tables && rc == 0; i++)
        if (tables[i]->prepare != NULL) rc = tables[i]->prepare(config, environment, error);

    if (rc == 0) rc = config_check_rows(config, &state->sources, error);
    for (size_t i = 0; i < state->n_rows && rc == 0; i++)
        rc = config_load_key(&state->keys[i], &state->sources, error);
    if (rc == 0) rc = config_verify(config, NULL, 0, error);
    for (size_t i = state->n_tables; i-- > 0 && rc == 0;)
        if (tables[i]->warn != NULL) tables[i]->warn(config);

    if (rc == 0) rc = config_load_plugins(config, error);
    if (rc == 0) rc = config_read_plugin_variables(config, environment, error);
    if (rc == 0) rc = config_check_plugins(config, &state->sources, error);
    if (rc == 0 && !(config_gather_settings(config) && config_add_constants(config)))
        rc = config_no_memory(error);
    return rc;
}

int config_load(const struct config_args *args, char *const *environment, struct config **ret,
                struct error *error)
{
    static char *const none[] = {NULL};
    struct config *config = mem_zalloc(MEM_CONFIG, sizeof *config + sizeof *config->state);
    int rc;

    if (config == NULL) return config_no_memory(error);
    config->state = (void *)(config + 1);
    pthread_mutex_init(&config->state->lock, NULL);
    if (getcwd(config->state->folder, PATH_MAX) == NULL) strcpy(config->state->folder, "/");
    rc = config_fill(config, args, environment ? environment : none, error);
    if (rc == 0) *ret = config;
    else config_free(config);
    return rc;
}

void config_free(struct config *config)
{
    if (config == NULL) return;
    struct config_state *state = config->state;

    registry_destroy(config->registry);
    for (size_t i = 0; i < config->n_warnings; i++) mem_free(MEM_CONFIG, config->warnings[i]);
    for (size_t i = 0; i < state->n_keys; i++) {
        mem_free(MEM_CONFIG, state->keys[i].text);
        mem_free(MEM_CONFIG, state->keys[i].loaded);
    }
    for (size_t i = 1; i < state->n_tables; i++) mem_free(MEM_CONFIG, state->values[i]);
    mem_free(MEM_CONFIG, state->keys);
    mem_free(MEM_CONFIG, state->settings);
    ini_free(&state->sources);
    pthread_mutex_destroy(&state->lock);
    mem_free(MEM_CONFIG, config);
}
