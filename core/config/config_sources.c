/* This file reads the configuration file, the environment and the command line into one list of
 * entries. Each entry has a value as text, a source location and a rank of precedence. Overridden
 * entries are validated too, because the override may be removed later. */
#include <ctype.h>
#include <string.h>

#include "core/config/config_private.h"

#define PREFIX "LOOMCACHE_"
#define STARTS(text, literal) (strncmp(text, literal, sizeof literal - 1) == 0)

const char *config_source_text(const struct ini *sources, const struct config_def *def,
                               enum config_origin *ret_origin)
{
    const struct ini_entry *entry = ini_find(sources, def->section, def->option.key);

    *ret_origin = entry ? (enum config_origin)entry->rank : CONFIG_FROM_DEFAULT;
    return entry ? entry->value : def->option.default_value;
}

const struct ini *config_sources(const struct config *config) { return &config->state->sources; }

int config_imply(struct config *config, const char *name, const char *value, const char *location,
                 struct error *error)
{
    const struct config_def *def = &config_find(config, name)->def;
    struct ini_entry entry = {def->section, def->option.key,     value,
                              location,     CONFIG_FROM_DEFAULT, 0};

    return ini_add(&config->state->sources, &entry, error);
}

int config_wrap_error(const struct config *config, const char *name, int rc, struct error *error)
{
    const struct config_key *key = config_find(config, name);
    const char *section = key->def.section, *own = key->def.option.key;
    const struct ini_entry *entry = ini_find(&config->state->sources, section, own);

    if (rc != 0)
        option_wrap(error, entry ? entry->location : "default", section, own,
                    key->def.secret ? "***" : key->text);
    return rc;
}

int config_locate_error(const struct config *config, const char *name, int rc, struct error *error)
{
    const struct config_key *key = config_find(config, name);
    const struct ini *sources = config->state->reloading;
    const char *section = key->def.section, *own = key->def.option.key;

    if (!config->state->is_loaded) return config_wrap_error(config, name, rc, error);
    const struct ini_entry *entry = sources != NULL ? ini_find(sources, section, own) : NULL;
    const char *shown = key->def.secret ? "***" : MASKED(key->text);

    if (rc != 0 && entry != NULL) option_wrap(error, entry->location, section, own, shown);
    else if (rc != 0) error_wrap(error, "[%s] %s = %s", section, own, shown);
    return rc;
}

/* --- the environment -------------------------------------------------------------------------- */

struct variable {
    char name[CONFIG_NAME_MAX], location[CONFIG_NAME_MAX + 16];
    const char *value;
    bool service_link; /* True for a "tcp://..." value, which Kubernetes sets for a Service. */
    /* The setting that the variable sets, or NULL if it matches none. */
    const struct config_def *def;
    /* The setting's key, with "_file" appended if the variable names a secret's file
     * (config_secret.c). */
    char key[OPTION_KEY_MAX + 8];
};

/* variable_match() assigns the variable to def, if its name is derived from the key of def. */
static void variable_match(struct variable *var, const struct config_def *def)
{
    const char *key = def->option.key;
    char name[CONFIG_NAME_MAX];

    option_env_name(def->section, key, name, sizeof name);
    if (strncmp(name, var->name, strlen(name)) != 0) return;
    const char *rest = var->name + strlen(name);

    if (*rest != '\0' && !(def->secret && strcmp(rest, "_FILE") == 0)) return;
    var->def = def;
    snprintf(var->key, sizeof var->key, "%s%s", key, *rest != '\0' ? "_file" : "");
}

/* variable_parse() parses one NAME=value string of the environment. It returns false if the
 * variable is not a LoomCache configuration variable. */
static bool variable_parse(const struct config_state *state, const char *text, struct variable *ret)
{
    const char *equals = strchr(text, '=');

    if (equals == NULL || !STARTS(text, PREFIX)) return false;
    /* Kubernetes sets these variables if a Service is named loomcache. */
    if (STARTS(text, PREFIX "SERVICE_") || STARTS(text, PREFIX "PORT")) return false;
    *ret = (struct variable){.value = equals + 1, .service_link = STARTS(equals, "=tcp://")};
    snprintf(ret->name, sizeof ret->name, "%.*s", (int)(equals - text), text);
    snprintf(ret->location, sizeof ret->location, "environment %.*s", (int)(equals - text), text);
    for (size_t i = 0; i < state->n_defs && !ret->service_link; i++)
        variable_match(ret, &state->keys[i].def);
    return true;
}

static int variable_add(struct config *config, const struct variable *var, const char *section,
                        const char *key, struct error *error)
{
    struct ini_entry entry = {section, key, var->value, var->location, CONFIG_FROM_ENVIRONMENT, 0};

    return ini_add(&config->state->sources, &entry, error);
}

static void variable_warn_unknown(struct config *config, const char *unknown)
{
    char name[CONFIG_NAME_MAX], suggestion[CONFIG_NAME_MAX] = "";

    for (size_t i = 0; i < config->state->n_defs; i++) {
        const struct config_def *def = &config->state->keys[i].def;
        option_env_name(def->section, def->option.key, name, sizeof name);
        bytes_suggest(unknown, name, suggestion, sizeof suggestion);
    }
    for (size_t i = 0; i < registry_count(config->registry); i++) {
        const struct plugin *plugin = registry_at(config->registry, i);
        for (const struct loom_option *o = plugin->options; o != NULL && o->key != NULL; o++)
            bytes_suggest(unknown, option_env_name(plugin->section, o->key, name, sizeof name),
                          suggestion, sizeof suggestion);
    }
    bytes_suggest(unknown, PREFIX "NODES", suggestion, sizeof suggestion);
    bytes_suggest(unknown, PREFIX "SEEDS", suggestion, sizeof suggestion);
    config_warn(config, "unknown environment variable %s is ignored%s%s%s", unknown,
                DID_YOU_MEAN(suggestion));
}

/* variable_named_section() returns the longest section such as [source.NAME] with which the name of
 * a variable begins, or NULL. */
static const char *variable_named_section(const struct ini *sources, const char *variable)
{
    const char *best = NULL;
    char name[CONFIG_NAME_MAX];

    for (size_t i = 0; i < sources->n; i++) {
        const char *section = sources->entries[i].section;
        enum plugin_kind kind;

        option_env_name(section, "", name, sizeof name);
        if (config_section_plugin(section, &kind) != NULL && plugin_kind_has_sections(kind) &&
            strncmp(variable, name, strlen(name)) == 0 &&
            (best == NULL || strlen(section) > strlen(best)))
            best = section;
    }
    return best;
}

/* variable_add_for_plugin() maps a variable such as LOOMCACHE_EVICTION_LRU_SAMPLED_SAMPLES to a
 * plugin's option. Both plugin names and keys may contain underscores. It therefore tries each
 * underscore as the separator, until it finds a plugin that has the remainder as a key. */
static int variable_add_for_plugin(struct config *config, const struct variable *var,
                                   struct error *error)
{
    char lower[CONFIG_NAME_MAX] = "", *name = lower + strlen(PREFIX);
    const struct plugin *plugin;
    enum plugin_kind kind;

    for (size_t i = 0; var->name[i] != '\0'; i++) lower[i] = (char)tolower((uint8_t)var->name[i]);
    const char *section = variable_named_section(&config->state->sources, var->name);

    if (section != NULL)
        return variable_add(config, var, section, name + strlen(section) + 1, error);
    bool has_kind = plugin_kind_of(strsep(&name, "_"), &kind) && name != NULL &&
                    !plugin_kind_has_sections(kind);

    for (size_t end = has_kind ? strlen(name) : 0; end-- > 0;) {
        const char *key = name + end + 1;
        if (name[end] != '_') continue;
        name[end] = '\0';
        if (registry_has(config->registry, kind, name)) {
            int rc = registry_find(config->registry, kind, name, &plugin, error);
            if (rc != 0) {
                error_wrap(error, "%s", var->location);
                return rc;
            }
            if (options_find(plugin->options, key) != NULL || config_names_secret_file(plugin, key))
                return variable_add(config, var, plugin->section, key, error);
        }
        name[end] = '_';
    }
    variable_warn_unknown(config, var->name);
    return 0;
}

int config_read_bundled_variables(struct config *config, char *const *environment,
                                  struct error *error)
{
    struct variable var;
    int rc = 0;

    for (; *environment != NULL && rc == 0; environment++) {
        if (!variable_parse(config->state, *environment, &var) || var.service_link) continue;
        if (var.def == NULL && *var.value != '\0')
            rc = config_collect(config, config_check_disabled_variable(config, var.name, error),
                                error);
        else if (var.def != NULL &&
                 config_find_in(config, var.def->section, var.def->option.key)->values != config)
            rc = variable_add(config, &var, var.def->section, var.key, error);
    }
    return rc;
}

int config_read_plugin_variables(struct config *config, char *const *environment,
                                 struct error *error)
{
    struct variable var;
    int rc = 0;

    for (; *environment != NULL && rc == 0; environment++) {
        if (!variable_parse(config->state, *environment, &var) || var.def != NULL) continue;
        if (STARTS(*environment, PREFIX "NODES=") || STARTS(*environment, PREFIX "SEEDS="))
            continue; /* The env discovery plugin reads these two variables itself. */
        /* A disabled plugin's variable gets here only if it is empty or optional. */
        if (config_disabled_owner(var.name) != NULL) continue;
        if (!var.service_link)
            rc = config_collect(config, variable_add_for_plugin(config, &var, error), error);
        else
            config_warn(config,
                        "ignoring environment variable %s: its value looks like a Kubernetes "
                        "service link. Rename the Service, or set enableServiceLinks: false",
                        var.name);
    }
    return rc;
}

/* --- reading all sources ---------------------------------------------------------------------- */

/* config_read_set() parses an argument of --set, such as "eviction.s3fifo.small_ratio=0.1". The key
 * is the part of the name after its last dot. */
static int config_read_set(struct ini *sources, const char *set, struct error *error)
{
    const char *equals = strchr(set, '=');
    const char *dot = equals ? memrchr(set, '.', (size_t)(equals - set)) : NULL;
    char section[2 * OPTION_KEY_MAX], key[OPTION_KEY_MAX];

    if (dot == NULL || dot == set || equals == dot + 1 || (size_t)(dot - set) >= sizeof section ||
        equals - dot > OPTION_KEY_MAX)
        return error_set(error, LOOM_E_CONFIG,
                         "invalid command line: --set %.*s: expected section.key=value, such as "
                         "--set server.port=7654",
                         (int)strspn(set, CONFIG_ID_LETTERS), set);
    snprintf(section, sizeof section, "%.*s", (int)(dot - set), set);
    snprintf(key, sizeof key, "%.*s", (int)(equals - dot - 1), dot + 1);
    struct ini_entry entry = {section, key, equals + 1, "command line", CONFIG_FROM_COMMAND_LINE,
                              0};

    return ini_add(sources, &entry, error);
}

int config_read_sources(struct config *config, const struct config_args *args,
                        char *const *environment, struct error *error)
{
    int rc = args->file ? ini_load(args->file, args->errors, &config->state->sources, error) : 0;
    struct variable var;

    for (; *environment != NULL && rc == 0; environment++)
        if (variable_parse(config->state, *environment, &var) && var.def != NULL)
            rc = variable_add(config, &var, var.def->section, var.key, error);
    for (size_t i = 0; i < args->n_sets && rc == 0; i++)
        rc = config_collect(config, config_read_set(&config->state->sources, args->sets[i], error),
                            error);
    return rc;
}

/* --- checks ----------------------------------------------------------------------------------- */

const char *config_section_plugin(const char *section, enum plugin_kind *ret_kind)
{
    const char *dot = strchr(section, '.');
    char kind[16];

    if (dot == NULL || dot[1] == '\0') return NULL;
    snprintf(kind, sizeof kind, "%.*s", (int)(dot - section), section);
    return plugin_kind_of(kind, ret_kind) ? dot + 1 : NULL;
}

static int section_unknown(const struct config_state *state, const struct ini_entry *entry,
                           struct error *error)
{
    char shown[64], suggestion[CONFIG_NAME_MAX] = "";

    for (size_t i = 0; i < state->n_defs; i++)
        bytes_suggest(entry->section, state->keys[i].def.section, suggestion, sizeof suggestion);
    option_printable(entry->section, shown, sizeof shown);
    if (*suggestion != '\0')
        return error_set(error, LOOM_E_CONFIG, "%.200s: unknown section [%s]; did you mean [%s]?",
                         entry->location, shown, suggestion);
    return error_set(
        error, LOOM_E_CONFIG,
        "%.200s: unknown section [%s]. A plugin's section must be named [eviction.<name>], "
        "[storage.<name>], [discovery.<name>], [exporter.<name>], [source.<name>], "
        "[protocol.<name>] or [command.<name>]",
        entry->location, shown);
}

static int config_check_entry(const struct config_state *state, const struct ini_entry *entry,
                              struct error *error)
{
    const struct config_def *found = NULL, *meant = NULL;
    char suggestion[CONFIG_NAME_MAX] = "";
    struct option_value value;
    bool has_section = false;

    for (size_t i = 0; i < state->n_tables; i++) {
        const struct config_table *table = state->tables[i];

        if (table->open_section == NULL || strcmp(table->open_section, entry->section) != 0)
            continue;
        if (table->check_entry(entry, error) == 0) return 0;
        option_wrap(error, entry->location, entry->section, entry->key, "***");
        return LOOM_E_CONFIG;
    }
    for (size_t i = 0; i < state->n_defs; i++) {
        const struct config_def *def = &state->keys[i].def;
        if (def->redis != NULL && strcmp(def->redis, entry->key) == 0) meant = def;
        if (strcmp(def->section, entry->section) != 0) continue;
        has_section = true;
        if (strcmp(def->option.key, entry->key) == 0) found = def;
        else bytes_suggest(entry->key, def->option.key, suggestion, sizeof suggestion);
    }
    if (!has_section) return section_unknown(state, entry, error);
    if (found == NULL && meant != NULL)
        error_set(error, LOOM_E_CONFIG, "unknown key; this setting of Redis is [%s] %s",
                  meant->section, meant->option.key);
    else if (found == NULL && *suggestion != '\0')
        error_set(error, LOOM_E_CONFIG, "unknown key; did you mean %s?", suggestion);
    else if (found == NULL)
        error_set(error, LOOM_E_CONFIG, "unknown key; `loomcache --describe` lists all keys");
    else if (config_def_parse(found, entry->value, &value, error) == 0) return 0;
    option_wrap(error, entry->location, entry->section, entry->key,
                found == NULL   ? NULL
                : found->secret ? "***"
                                : entry->value);
    return LOOM_E_CONFIG;
}

int config_check_entries(const struct config *config, const struct ini *sources,
                         struct error *error)
{
    enum plugin_kind kind;
    int rc = 0;

    for (size_t i = 0; i < sources->n && rc == 0; i++) {
        const struct ini_entry *entry = &sources->entries[i];
        const struct config_key *key = config_find_in(config, entry->section, entry->key);

        rc = config_check_disabled_entry(config, entry, error);
        if (rc == 0 &&
            (config_section_plugin(entry->section, &kind) == NULL || (key && key->values)) &&
            !config_is_secret_file(config, entry))
            rc = config_check_entry(config->state, entry, error);
        rc = config_collect(config, rc, error);
    }
    return rc;
}

int config_check_plugins(const struct config *config, const struct ini *sources,
                         struct error *error)
{
    const struct plugin *plugin;
    enum plugin_kind kind;
    int rc = 0;

    for (size_t i = 0; i < sources->n && rc == 0; i++) {
        const struct ini_entry *entry = &sources->entries[i];
        const struct option_setting setting = {entry->key, entry->value, entry->location};
        const char *name = config_section_plugin(entry->section, &kind);

        if (name == NULL || plugin_kind_has_sections(kind) ||
            config_is_secret_file(config, entry) ||
            config_check_disabled_entry(config, entry, NULL) != 0)
            continue;
        rc = registry_find(config->registry, kind, name, &plugin, error);
        if (rc == 0) rc = options_apply(plugin->options, entry->section, &setting, 1, NULL, error);
        else error_wrap(error, "%.200s: [%.100s]", entry->location, entry->section);
        rc = config_collect(config, rc, error);
    }
    return rc;
}
