/* This file reads the [source.NAME] sections. Each mixes the host's keys with the options of its
 * plugin. */
#include <inttypes.h>

#include "core/base/mem.h"
#include "core/base/secret.h"
#include "plugins/internal/sources/sources.h"

#define SECTION_PREFIX "source."
#define FILE_SUFFIX "_file"
#define SHARE_BYTES_MAX (64ull << 20)
#define SETTING(T, key, field, ...) LOOM_OPTION(T, key, struct source_settings, field, __VA_ARGS__)

struct sources_config {
    uint32_t state_db;
};

static const char *const write_modes[] = {"none", "behind", "through", NULL};

/* docs/guides/sources.md has the same table for operators. */
static const struct loom_option host_options[] = {
    LOOM_OPTION_FLAGS(LOOM_OPTION_REQUIRED, STR, "plugin", struct source_settings, plugin,
                      "postgres", 1, OPTION_KEY_MAX - 1, "The name of the source plugin."),
    LOOM_OPTION_FLAGS(LOOM_OPTION_REQUIRED, STR, "prefix", struct source_settings, prefix,
                      "user:", 1, 256, "The beginning of all keys of this source."),
    SETTING(U32, "database", db, "0", 0, STORE_DBS - 1, "The database of these keys."),
    SETTING(MS, "ttl", ttl_ms, "5min", 0, 30 * DAY_MS, "The time to live of a loaded value."),
    SETTING(MS, "refresh_after", refresh_after_ms, "0", 0, 30 * DAY_MS,
            "The age at which a hit starts a load in the background."),
    SETTING(MS, "absent_ttl", absent_ttl_ms, "30s", 100, 30 * DAY_MS,
            "The time for which a missing row is remembered."),
    SETTING(MS, "stale_for", stale_for_ms, "0", 0, 30 * DAY_MS,
            "The time for which an expired value is served while loads fail."),
    SETTING(MS, "timeout", timeout_ms, "2s", 10, MINUTE_MS, "The time limit of one query."),
    SETTING(U32, "threads", n_threads, "8", 1, 256, "The number of concurrent loads."),
    SETTING(U32, "batch_max", batch_max, "256", 1, 4096, "The number of rows per query."),
    SETTING(SIZE, "value_max", value_max_bytes, "1MiB", 1, 64 * MIB_BYTES, "The largest value."),
    LOOM_OPTION_CHOICE(0, "write", struct source_settings, write, "none", write_modes,
                       "Whether writes go to the database, and whether their replies wait."),
    SETTING(BOOL, "delete_rows", deletes_rows, "false", 0, 0, "Whether DEL deletes the row."),
    SETTING(SIZE, "backlog_max", backlog_max_bytes, "0", 0, TIB_BYTES,
            "The memory for pending writes."),
    SETTING(STR, "dead_letter", dead_letter, "loom:dead-letter", 1, 256,
            "The stream that receives rejected writes."),
    LOOM_OPTION_END};

static bool is_source_section(const char *section)
{
    return strncmp(section, SECTION_PREFIX, strlen(SECTION_PREFIX)) == 0;
}

/* section_error() sets an error about one key of a section, and returns its code. */
static int section_error(const struct ini *ini, const struct source *source, const char *key,
                         const char *message, struct error *error)
{
    const struct ini_entry *entry = ini_find(ini, source->section, key);

    if (entry == NULL) entry = ini_find(ini, source->section, "plugin");
    if (message != NULL) error_set(error, LOOM_E_CONFIG, "%s", message);
    return option_wrap(error, entry->location, source->section, entry->key, entry->value);
}

/* section_entries() collects the effective entries of either the host or the plugin. Entries beyond
 * the capacity are omitted, but some collected key is then unknown and causes an error. */
static size_t section_entries(const struct ini *ini, const char *section, bool of_host,
                              struct option_setting ret[2 * OPTIONS_MAX + 1])
{
    size_t n = 0;

    for (const struct ini_entry *e = ini->entries; e < ini->entries + ini->n; e++)
        if (n <= 2 * OPTIONS_MAX && ini_find(ini, section, e->key) == e &&
            (options_find(host_options, e->key) != NULL) == of_host)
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
    struct loom_option known[sizeof host_options / sizeof *host_options + OPTIONS_MAX];
    const struct loom_option *option = secret_of_file(plugin, setting->key);
    size_t n = options_count(plugin->options);

    if (options_find(plugin->options, setting->key) != NULL) return 0;
    if (option == NULL) {
        for (size_t i = 0; i < n; i++) known[i] = plugin->options[i];
        memcpy(known + n, host_options, sizeof host_options);
        return options_unknown(known, setting->key, error);
    }
    int rc = secret_read(setting->value, secret, OPTION_TEXT_MAX, error);

    if (rc == 0) *setting = (struct option_setting){option->key, secret, setting->location};
    return rc;
}

static int create_instance(const struct ini *ini, struct source *source,
                           const struct plugin *plugin, const uint64_t *now_ms, struct error *error)
{
    const struct plugin_env env = {
        .partition = LOOM_NODE_WIDE, .now_ms = now_ms, .section = source->section};
    struct option_setting all[2 * OPTIONS_MAX + 1];
    size_t n = section_entries(ini, source->section, false, all);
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
    source->env = (struct loom_source_env){
        sizeof source->env, source->settings.write != SOURCE_WRITE_NONE,
        source->settings.deletes_rows, source->name, source->settings.value_max_bytes};
    if (source->ops->init != NULL &&
        (rc = source->ops->init(instance->self, &instance->host, &source->env)) != 0)
        return plugin_instance_failed(instance, rc, error);
    source->instance = instance;
    return 0;
}

static bool has_wal(const struct config *config)
{
    return config->node.mode == NODE_DURABLE || config->node.mode == NODE_REPLICATED;
}

static bool overlaps_another(const struct source *source)
{
    SOURCES_EACH (other)
        if (other != source && other->settings.db == source->settings.db &&
            (slice_begins(source->prefix, other->settings.prefix) ||
             slice_begins(other->prefix, source->settings.prefix)))
            return true;
    return false;
}

static int check_settings(const struct config *config, const struct source *source,
                          struct error *error)
{
    const struct source_settings *s = &source->settings;
    bool writes = s->write != SOURCE_WRITE_NONE;
    const struct {
        bool is_wrong;
        const char *key, *message;
    } rules[] = {
        {s->db == sources.state_db, "database",
         "this database holds the state of all sources. Change [source] state_database"},
        {overlaps_another(source), "prefix",
         "the prefix overlaps that of an earlier section. A key can have only one source"},
        {source->prefix.data[source->prefix.len - 1] == '*', "prefix",
         "a prefix is not a pattern. Remove the *"},
        {s->ttl_ms != 0 && s->ttl_ms < 100, "ttl", "expected 0 for no expiry, or at least 100ms"},
        {s->refresh_after_ms != 0 && s->refresh_after_ms >= s->ttl_ms, "refresh_after",
         "expected less than ttl"},
        {writes && source->ops->store == NULL, "write", "this plugin cannot write. Use none"},
        {writes && !has_wal(config), "write",
         "pending writes must survive a restart. Set [server] persistence_enabled = true, or use a "
         "replicated cluster"},
        {s->deletes_rows && !writes, "delete_rows", "set write to behind or through as well"},
    };

    for (size_t i = 0; i < sizeof rules / sizeof *rules; i++)
        if (rules[i].is_wrong)
            return section_error(config_sources(config), source, rules[i].key, rules[i].message,
                                 error);
    return 0;
}

static int add_source(struct config *config, const struct ini_entry *first, const uint64_t *now_ms,
                      struct error *error)
{
    const struct ini *ini = config_sources(config);
    const char *name = first->section + strlen(SECTION_PREFIX);
    struct option_setting own[2 * OPTIONS_MAX + 1];
    const struct plugin *plugin;

    if (sources.n == SOURCES_MAX || strspn(name, CONFIG_ID_LETTERS) != strlen(name))
        return error_set(error, LOOM_E_CONFIG,
                         "%.150s: [%s]: expected at most %u sources, whose names consist of "
                         "letters, digits, '.', '_' and '-'",
                         first->location, first->section, SOURCES_MAX);
    if (ini_find(ini, first->section, "plugin") == NULL ||
        ini_find(ini, first->section, "prefix") == NULL)
        return error_set(error, LOOM_E_CONFIG,
                         "%.150s: [%s]: expected both the keys plugin and prefix in this section",
                         first->location, first->section);
    struct source *source = mem_zalloc(MEM_CONFIG, sizeof *source);

    if (source == NULL) return error_set(error, LOOM_E_NOMEM, "out of memory for a source");
    sources.all[sources.n++] = source;
    source->section = first->section;
    source->name = name;
    int rc =
        options_apply(host_options, source->section, own,
                      section_entries(ini, source->section, true, own), &source->settings, error);

    if (rc != 0) return rc;
    source->prefix = slice_of_text(source->settings.prefix);
    if (config_load_plugin(config, PLUGIN_SOURCE, source->settings.plugin, &plugin, error) != 0)
        return section_error(ini, source, "plugin", NULL, error);
    source->ops = plugin->ops;
    rc = check_settings(config, source, error);
    return rc != 0 ? rc : create_instance(ini, source, plugin, now_ms, error);
}

/* ---- the state database ---------------------------------------------------------------------- */

static const struct config_key *state_setting(const struct config *config, const char *key)
{
    char name[CONFIG_NAME_MAX];

    snprintf(name, sizeof name, "database.%u.%s", sources.state_db, key);
    return config_find(config, name);
}

static uint64_t share_of_memory(const struct config *config, uint32_t n_parts)
{
    uint64_t bytes = config->storage.max_memory_bytes / n_parts;

    return bytes != 0 && bytes < SHARE_BYTES_MAX ? bytes : SHARE_BYTES_MAX;
}

/* check_state_database() also runs before each change of the configuration. */
static int check_state_database(const struct config *config, struct error *error)
{
    if (sources.n == 0) return 0;
    const struct config_key *policy = state_setting(config, "policy");

    if (state_setting(config, "sharded")->value.as.boolean &&
        state_setting(config, "max_memory")->value.as.integer != 0 &&
        slice_begins(slice_of_text(policy->text), "volatile-"))
        return 0;
    return error_set(error, LOOM_E_CONFIG,
                     "[database.%u] holds the pending writes of sources, so it needs a limit, a "
                     "volatile-* policy and sharded = true. Leave these settings at their "
                     "defaults, or change [source] state_database",
                     sources.state_db);
}

/* The limit covers the marks and all backlogs, with a quarter more for the index. */
static int limit_state_database(struct config *config, struct error *error)
{
    const struct config_key *limit = state_setting(config, "max_memory");
    const struct config_key *policy = state_setting(config, "policy");
    uint64_t bytes = share_of_memory(config, 32), node_bytes = config->storage.max_memory_bytes;
    uint32_t n_writing = 0;
    int rc = 0;

    if (limit == NULL)
        return error_set(error, LOOM_E_CONFIG,
                         "sources need the pools plugin. Remove it from [plugins] disable");
    SOURCES_EACH (source) n_writing += source->env.stores;
    SOURCES_EACH (source) {
        uint64_t *max = &source->settings.backlog_max_bytes;

        if (!source->env.stores) *max = 0;
        else if (*max == 0) *max = share_of_memory(config, 16 * n_writing);
        bytes += *max + *max / 4;
    }
    if (node_bytes != 0 && bytes > node_bytes / 2)
        return error_set(error, LOOM_E_CONFIG,
                         "the backlogs of the sources need %" PRIu64 " bytes, which is more than "
                         "half of [storage] max_memory. Lower backlog_max, or raise max_memory",
                         bytes);
    if (limit->value.as.integer == 0) rc = config_correct(config, limit->name, bytes, error);
    if (rc == 0 && *policy->text == '\0')
        rc = config_correct_text(config, policy->name, "volatile-fifo", error);
    return rc != 0 ? rc : check_state_database(config, error);
}

/* ---- all sections ---------------------------------------------------------------------------- */

/* check_source_entry() checks an entry on its own, without reading the file of a secret. */
static int check_source_entry(struct config *config, const struct ini_entry *entry,
                              struct error *error)
{
    const struct ini_entry *name = ini_find(config_sources(config), entry->section, "plugin");
    struct option_setting setting = {entry->key, entry->value, entry->location};
    const struct plugin *plugin;

    if (entry != name && options_find(host_options, entry->key) != NULL)
        return options_apply(host_options, entry->section, &setting, 1, NULL, error);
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

/* check_source_entries() lets these errors be reported together with those of other sections. */
static int check_source_entries(struct config *config, struct ini_errors *errors,
                                struct error *error)
{
    const struct ini *ini = config_sources(config);
    int rc = 0;

    for (size_t i = 0; rc == 0 && i < ini->n; i++)
        if (is_source_section(ini->entries[i].section))
            rc = ini_errors_add(errors, check_source_entry(config, &ini->entries[i], error), error);
    return rc;
}

int sources_configure(struct config *config, const uint64_t *now_ms, struct error *error)
{
    const struct sources_config *own = config_values(config, &sources_options);
    const struct ini *ini = config_sources(config);
    int rc = 0;

    sources.state_db = (uint8_t)own->state_db;
    for (size_t i = 0; rc == 0 && i < ini->n; i++) {
        bool is_new = is_source_section(ini->entries[i].section);

        SOURCES_EACH (source) is_new &= strcmp(source->section, ini->entries[i].section) != 0;
        if (is_new) rc = add_source(config, &ini->entries[i], now_ms, error);
    }
    if (rc != 0 || sources.n == 0) return rc;
    SOURCES_EACH (source)
        if (source->env.stores && source_of(slice_of_text(source->settings.dead_letter),
                                            (uint8_t)source->settings.db) != NULL)
            return section_error(ini, source, "dead_letter",
                                 "set dead_letter to a key without the prefix of any source",
                                 error);
    return limit_state_database(config, error);
}

void sources_free(void)
{
    SOURCES_EACH (source) {
        if (source->instance != NULL) plugin_instance_stop(source->instance);
        plugin_instance_destroy(source->instance);
        mem_free(MEM_CONFIG, source);
    }
    sources.n = 0;
}

/* changed_entry() returns an entry of a source's section in `a` that `b` lacks or changes. */
static const struct ini_entry *changed_entry(const struct ini *a, const struct ini *b)
{
    for (size_t i = 0; i < a->n; i++) {
        const struct ini_entry *e = &a->entries[i];

        if (!is_source_section(e->section) || ini_find(a, e->section, e->key) != e) continue;
        const struct ini_entry *other = ini_find(b, e->section, e->key);

        if (other == NULL || strcmp(other->value, e->value) != 0) return e;
    }
    return NULL;
}

static int sources_reloaded(struct server *server, const struct ini *ini, struct error *error)
{
    const struct ini_entry *e = changed_entry(ini, config_sources(server->config));

    if (e == NULL && (e = changed_entry(config_sources(server->config), ini)) == NULL) return 0;
    return error_set(error, LOOM_E_CONFIG,
                     "configuration reload: [%s] %s cannot be applied without a restart",
                     e->section, e->key);
}

#define CONFIG_VALUES struct sources_config

static const struct config_def defs[] = {
    CONFIG_DEF("source", "state_database", U32, state_db, "15", 0, STORE_DBS - 1,
               "The database in which sources keep their pending writes and remember absent rows. "
               "Applications must not use it once a [source.NAME] section exists."),
    {0}};

const struct config_table sources_options = {.defs = defs,
                                             .values_bytes = sizeof(struct sources_config),
                                             .check = check_state_database,
                                             .check_sections = check_source_entries,
                                             .reloaded = sources_reloaded};
