/* This file builds a validated configuration from the tables of settings and from the file, the
 * environment and the command line. It also loads the selected plugins. */
#include <stdarg.h>
#include <string.h>
#include <unistd.h>

#include "core/base/mem.h"
#include "core/config/config_private.h"
#include "core/plugin/safety.h"

/* If memory runs out, the warning is dropped, because a lost warning should not prevent startup. */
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

struct config_key *config_insert_key(struct config_state *state, size_t at,
                                     const struct config_def *def)
{
    struct config_key *keys = state->keys;

    if (state->n_keys == CONFIG_KEYS_MAX) return NULL;
    memmove(&keys[at + 1], &keys[at], (state->n_keys++ - at) * sizeof *keys);
    keys[at] = (struct config_key){.def = *def};
    if (def->section != NULL)
        snprintf(keys[at].name, sizeof keys[at].name, "%s.%s", def->section, def->option.key);
    return &keys[at];
}

struct config_key *config_key_at(const struct config *config, size_t index)
{
    return index < config->state->n_keys ? &config->state->keys[index] : NULL;
}

void config_drop_key(struct config_state *state)
{
    struct config_key *key = &state->keys[--state->n_keys];

    if (key->def.secret && key->text != NULL) explicit_bzero(key->text, strlen(key->text));
    mem_free(MEM_CONFIG, key->text);
    mem_free(MEM_CONFIG, key->loaded);
}

/* add_keys() adds the keys of a table. `section` is NULL unless the table is repeated. */
static int add_keys(struct config *config, const struct config_table *table, const char *section,
                    struct error *error)
{
    struct config_state *state = config->state;

    if (state->n_tables == CONFIG_TABLES_MAX)
        return error_set(error, LOOM_E_CONFIG, "too many sections such as [%s]",
                         table->defs->section);
    void *values = state->n_tables == 0 ? config : mem_zalloc(MEM_CONFIG, table->values_bytes);

    if (values == NULL) return config_no_memory(error);
    state->tables[state->n_tables] = table;
    state->values[state->n_tables++] = values;
    for (const struct config_def *next = table->defs; next->section != NULL; next++) {
        struct config_def def = *next;
        size_t at = state->n_defs;

        if (section != NULL) def.section = section, def.is_hidden = true;
        /* Insert the key after the last key of its section. Several tables may share a section. */
        for (size_t i = 0; i < state->n_defs; i++)
            if (strcmp(state->keys[i].def.section, def.section) == 0) at = i + 1;
        if (state->n_defs == CONFIG_DEFS_MAX || config_insert_key(state, at, &def) == NULL)
            return error_set(error, LOOM_E_CONFIG, "too many sections such as [%s]", def.section);
        state->keys[at].values = values;
        state->n_defs++;
    }
    return 0;
}

int config_add_table(struct config *config, const struct config_table *table, struct error *error)
{
    const struct ini *ini = &config->state->sources;
    int rc = add_keys(config, table, NULL, error);

    for (size_t i = 0; rc == 0 && table->repeated != NULL && i < ini->n; i++) {
        const struct config_def *def = table->repeated->defs;
        const char *section = ini->entries[i].section;

        if (strncmp(section, def->section, strlen(def->section) - strlen("NAME")) == 0 &&
            config_find_in(config, section, def->option.key) == NULL)
            rc = add_keys(config, table->repeated, section, error);
    }
    return rc;
}

int config_load_key(struct config_key *key, const struct config_state *state, struct error *error)
{
    const char *text = config_source_text(&state->sources, &key->def, &key->origin);
    bool derived = *text == '\0' && key->def.if_empty != NULL;
    char machine_default[OPTION_TEXT_MAX];
    struct config_change change = {0};
    int rc;

    if (derived) key->def.if_empty(machine_default, (size_t)key->def.option.max + 1);
    rc = config_stage(key, derived ? machine_default : text, &change, error);
    /* An invalid value has been reported. The default lets the remaining checks run. */
    if (rc == LOOM_E_CONFIG && state->errors != NULL && state->errors->n > 0)
        rc = config_stage(key, key->def.option.default_value, &change, error);
    if (rc != 0) return rc;
    config_swap(&change);
    key->loaded_origin = key->origin;
    key->loaded = mem_strdup(MEM_CONFIG, derived ? "" : key->text);
    return key->loaded ? 0 : config_no_memory(error);
}

/* --- read-only Redis settings, which exist only for CONFIG GET and CONFIG SET ----------------- */

static bool config_add_constant(struct config_state *state, struct config_def def, const char *text)
{
    if (def.get == NULL) def.get = config_get_plain;
    struct config_key *key = config_insert_key(state, state->n_keys, &def);

    if (key == NULL) return false;
    key->text = mem_strdup(MEM_CONFIG, text);
    return key->text != NULL;
}

static void get_samples(const struct config *config, const struct config_key *key, char *ret)
{
    char name[CONFIG_NAME_MAX];

    snprintf(name, sizeof name, "eviction.%s.samples", config->eviction_plugin->name);
    key = config_find(config, name);
    snprintf(ret, OPTION_TEXT_MAX, "%s", key != NULL ? key->text : "0");
}

static bool config_add_constants(struct config *config)
{
    /* These settings belong to Redis features that LoomCache lacks. They exist because programs
     * read them, or set them to these values. */
    static const char *const fixed[][2] = {
        {"daemonize", "no"}, {"stop-writes-on-bgsave-error", "no"}, {"databases", "16"}};
    /* In Redis, these thresholds select the encoding of a value. LoomCache accepts and ignores
     * them. Its encoding is part of the replicated data, so a setting of one node must not affect
     * it. Only the reply of OBJECT ENCODING depends on the encoding. Applications also set
     * lazyfree-* when they start. A large value is always freed in steps. */
    static const char *const ignored[][2] = {
        {"hash-max-listpack-entries", "128"}, {"hash-max-ziplist-entries", "128"},
        {"hash-max-listpack-value", "4096"},  {"hash-max-ziplist-value", "4096"},
        {"zset-max-listpack-entries", "128"}, {"zset-max-ziplist-entries", "128"},
        {"zset-max-listpack-value", "4096"},  {"zset-max-ziplist-value", "4096"},
        {"set-max-listpack-entries", "128"},  {"set-max-intset-entries", "512"},
        {"set-max-listpack-value", "4096"},   {"list-compress-depth", "0"},
        {"list-max-listpack-size", "128"},    {"list-max-ziplist-size", "128"},
        {"stream-node-max-entries", "100"},   {"stream-node-max-bytes", "4096"},
        {"lazyfree-lazy-eviction", "yes"},    {"lazyfree-lazy-expire", "yes"},
        {"lazyfree-lazy-server-del", "yes"},  {"lazyfree-lazy-user-del", "yes"},
        {"lazyfree-lazy-user-flush", "no"}};
    struct config_state *state = config->state;
    bool ok = config_add_constant(
        state, (struct config_def){.redis = "maxmemory-samples", .get = get_samples}, "");

    for (size_t i = 0; i < sizeof fixed / sizeof *fixed && ok; i++)
        ok = config_add_constant(state, (struct config_def){.redis = fixed[i][0]}, fixed[i][1]);
    for (size_t i = 0; i < sizeof ignored / sizeof *ignored && ok; i++)
        ok = config_add_constant(
            state, (struct config_def){.redis = ignored[i][0], .ignores_set = true}, ignored[i][1]);
    return ok;
}

/* --- loading and freeing ---------------------------------------------------------------------- */

static int config_fill(struct config *config, const struct config_owner *owner,
                       const struct config_args *args, char *const *environment,
                       struct error *error)
{
    struct config_state *state = config->state;
    const struct config_table *const *tables = state->tables;
    int rc = config_add_table(config, owner->core_table, error);

    /* The sources select the bundled plugins, and these plugins add more keys. */
    if (rc == 0) rc = config_read_sources(config, args, environment, error);
    if (rc == 0) rc = config_load_bundled(config, error);
    if (rc == 0) rc = owner->add_plugin_tables(config, error);
    if (rc == 0) rc = config_read_bundled_variables(config, environment, error);
    for (size_t i = 0; i < state->n_tables && rc == 0; i++)
        if (tables[i]->prepare != NULL) rc = tables[i]->prepare(config, environment, error);

    if (rc == 0) rc = config_read_secrets(config, &state->sources, error);
    if (rc == 0) rc = config_check_entries(config, &state->sources, error);
    for (size_t i = 0; i < state->n_defs && rc == 0; i++)
        rc = config_load_key(&state->keys[i], state, error);
    config->node.mode = config->server.persistence_enabled ? NODE_DURABLE : NODE_MEMORY;
    for (size_t i = 0; i < state->n_tables && rc == 0; i++)
        if (tables[i]->loaded != NULL) tables[i]->loaded(config);
    if (rc == 0) config_derive(config);
    if (rc == 0) rc = config_verify(config, NULL, 0, error);

    if (rc == 0) rc = config_choose_plugins(config, error);
    if (rc == 0) rc = config_read_plugin_variables(config, environment, error);
    /* This second call reads the secrets of the plugins that were just loaded. */
    if (rc == 0) rc = config_read_secrets(config, &state->sources, error);
    if (rc == 0) rc = config_check_plugins(config, &state->sources, error);
    if (rc == 0 && !config_add_constants(config)) rc = config_no_memory(error);
    if (rc == 0) rc = config_adopt_plugins(config, error);
    if (rc == 0) rc = SAFETY_CALL(substitute, config, error);
    if (rc == 0) rc = config_check_chosen(config, error);
    for (size_t i = 0; i < state->n_tables && rc == 0; i++)
        if (tables[i]->check_sections != NULL)
            rc = tables[i]->check_sections(config, args->errors, error);
    rc = ini_errors_end(args->errors, rc, error);
    for (size_t i = state->n_tables; i-- > 0 && rc == 0;)
        if (tables[i]->warn != NULL) tables[i]->warn(config);
    state->errors = NULL;
    state->is_loaded = true;
    return rc;
}

int config_open(const struct config_owner *owner, const struct config_args *args,
                char *const *environment, struct config **ret, struct error *error)
{
    static char *const none[] = {NULL};
    struct config *config = mem_zalloc(MEM_CONFIG, sizeof *config + sizeof *config->state);
    pthread_mutexattr_t recursive;
    int rc;

    if (config == NULL) return config_no_memory(error);
    config->state = (void *)(config + 1);
    config->state->errors = args->errors;
    pthread_mutexattr_init(&recursive);
    pthread_mutexattr_settype(&recursive, PTHREAD_MUTEX_RECURSIVE);
    pthread_mutex_init(&config->state->lock, &recursive);
    if (getcwd(config->state->working_dir, PATH_MAX) == NULL)
        strcpy(config->state->working_dir, "/");
    rc = config_fill(config, owner, args, environment ? environment : none, error);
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
    while (state->n_keys > 0) config_drop_key(state);
    for (size_t i = 1; i < state->n_tables; i++) mem_free(MEM_CONFIG, state->values[i]);
    for (size_t i = 0; i < REGISTRY_PLUGINS_MAX; i++) mem_free(MEM_CONFIG, state->plugins[i]);
    ini_free(&state->sources);
    pthread_mutex_destroy(&state->lock);
    mem_free(MEM_CONFIG, config);
}
