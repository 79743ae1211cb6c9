/* This file defines the host's keys of a [source.NAME] section, checks them, and applies them at
 * startup and after each change. */
#include <inttypes.h>

#include "core/base/mem.h"
#include "plugins/internal/sources/backlog.h"
#include "plugins/internal/sources/command_keys.h"
#include "plugins/internal/sources/freshness.h"
#include "plugins/internal/sources/reserve.h"

#define LAYOUTS_MAX 10000u /* A source keeps its former layouts until shutdown. */

const struct section_kind source_sections = {PLUGIN_SOURCE, SOURCE_SECTION, &sources_options,
                                             false};

static int key_error(const struct config *config, const char *section, const char *key,
                     const char *message, struct error *error)
{
    error_set(error, LOOM_E_CONFIG, "%s", message);
    return config_locate_error(config, config_find_in(config, section, key)->name, LOOM_E_CONFIG,
                               error);
}

/* ---- checks of the values -------------------------------------------------------------------- */

static bool overlaps_other_section(const struct config *config, const struct source_settings *own)
{
    const struct key_pattern pattern = pattern_parse(own->prefix);
    const struct config_key *key;

    for (size_t at = 0; (key = section_next(&source_sections, config, &at)) != NULL;) {
        const struct source_settings *s = key->values;
        const struct key_pattern other = pattern_parse(s->prefix);

        if (s != own && s->db == own->db && patterns_overlap(&pattern, &other)) return true;
    }
    return false;
}

static int check_section(const struct config *config, const char *section,
                         const struct source_settings *s, struct error *error)
{
    const struct sources_config *own = config_values(config, &sources_options);
    bool writes = s->write != SOURCE_WRITE_NONE, is_on = *s->prefix != '\0';
    const struct {
        bool is_wrong;
        const char *key, *message;
    } rules[] = {
        {is_on && s->db == own->state_db, "database",
         "this database holds the state of all sources. Change [source] state_database"},
        {pattern_fault(s->prefix) != NULL, "prefix", pattern_fault(s->prefix)},
        {overlaps_other_section(config, s), "prefix",
         "the prefix overlaps that of another section. A key can have only one source"},
        {writes && s->type == SOURCE_HASH, "write",
         "hashes cannot be written to the database. Use none, or set type = string"},
        {s->ttl_ms != 0 && s->ttl_ms < 100, "ttl", "expected 0 for no expiry, or at least 100ms"},
        {s->refresh_after_ms != 0 && s->refresh_after_ms >= s->ttl_ms, "refresh_after",
         "expected less than ttl"},
        {writes && !sources_have_wal(config), "write",
         "pending writes must survive a restart. Set [server] persistence_enabled = true, or use a "
         "replicated cluster"},
        {s->deletes_rows && !writes, "delete_rows", "set write to behind or through as well"},
    };

    for (size_t i = 0; i < sizeof rules / sizeof *rules; i++)
        if (rules[i].is_wrong)
            return key_error(config, section, rules[i].key, rules[i].message, error);
    return 0;
}

static int check_source_values(const struct config *config, struct error *error)
{
    const struct sources_config *own = config_values(config, &sources_options);
    const struct config_key *key, *all[SOURCES_MAX];
    size_t n = 0;
    int rc = 0;

    for (size_t at = 0; (key = section_next(&source_sections, config, &at)) != NULL;
         all[n++] = key) {
        const char *name = key->def.section + strlen(SOURCE_SECTION);

        if (n == SOURCES_MAX || *name == '\0' || strspn(name, CONFIG_ID_LETTERS) != strlen(name))
            return key_error(config, key->def.section, "plugin",
                             "expected at most 16 sources, whose names consist of letters, digits, "
                             "'.', '_' and '-'",
                             error);
    }
    if (n != 0) rc = state_limit_check_database(config, own->state_db, error);
    /* Later sections come first, so that an error names the one that was probably added. */
    while (rc == 0 && n-- > 0)
        rc = check_section(config, all[n]->def.section, all[n]->values, error);
    return rc;
}

static int check_names(struct config *config, char *const *environment, struct error *error)
{
    (void)environment;
    return sections_check_names(&source_sections, config, error);
}

static int sources_check_entries(struct config *config, struct ini_errors *errors,
                                 struct error *error)
{
    return sections_check_entries(&source_sections, config, errors, error);
}

static int sources_reloaded(struct server *server, const struct ini *ini, struct error *error)
{
    return sections_reloaded(&source_sections, server->config, ini, error);
}

/* ---- checks of the node ---------------------------------------------------------------------- */

static int check_instances(const struct config *config, struct error *error)
{
    SOURCES_EACH (source) {
        const struct source_settings *s = source->configured;

        if (s->write != SOURCE_WRITE_NONE && !source->env.stores)
            return key_error(config, source->section, "write",
                             source->ops->store == NULL
                                 ? "this plugin cannot write. Use none"
                                 : "the plugin cannot write with the options that this node has "
                                   "started with. Complete the section, and restart the node",
                             error);
        if (s->deletes_rows && !source->env.deletes)
            return key_error(config, source->section, "delete_rows",
                             "the plugin cannot delete with the options that this node has started "
                             "with. Complete the section, and restart the node",
                             error);
        if (s->type == SOURCE_HASH && !LOOM_HAS(source->ops, loads_fields))
            return key_error(config, source->section, "type",
                             "this plugin cannot load hashes. Use string", error);
        if (s->type == SOURCE_HASH && sources.server != NULL && key_uses_hash_type() == NULL)
            return key_error(config, source->section, "type",
                             "hashes are disabled. Remove them from [plugins] disable", error);
        if (s->listens && source->ops->listen == NULL)
            return key_error(config, source->section, "listen",
                             "this plugin cannot receive notifications. Use false", error);
    }
    return state_limit_check_memory(config, error);
}

static bool moves_keys(const struct source *source)
{
    return source->layout->db != source->configured->db ||
           source->layout->type != source->configured->type ||
           strcmp(source->layout->text, source->configured->prefix) != 0;
}

/* Pending writes are stored after any change, but only by a leader that has the section, and loads
 * wait for them. The database must therefore be taking writes when their settings end. */
static int sources_can_apply(struct server *server, struct error *error)
{
    SOURCES_EACH (source) {
        bool stops_writing = source->configured->write == SOURCE_WRITE_NONE &&
                             source->settings.write != SOURCE_WRITE_NONE;

        pthread_mutex_lock(&sources.lock);
        /* Once the source is off, nodes without its section may lead again. */
        bool is_stalled = backlog_is_stalled(source) ||
                          (*source->configured->prefix == '\0' && !backlog_is_moving(source));

        pthread_mutex_unlock(&sources.lock);
        if (reserve_is_still_occupied() && !source_is_on(source) &&
            *source->configured->prefix != '\0')
            return error_set(error, LOOM_E_CONFIG, RESERVE_OCCUPIED, sources.state_db);
        if (is_stalled && (moves_keys(source) || stops_writing))
            return error_set(error, LOOM_E_CONFIG,
                             "source %s has pending writes that its database is not taking. "
                             "Wait until its backlog is being stored",
                             source->name);
    }
    return check_instances(server->config, error);
}

/* ---- applying -------------------------------------------------------------------------------- */

/* next_layout() returns the present layout if that is still right, or NULL at the limit. */
static struct source_layout *next_layout(const struct source *source)
{
    const struct source_settings *s = source->configured;
    struct source_layout *layout = source->layout;
    uint32_t n = 0;

    if (layout != NULL && !moves_keys(source)) return layout;
    for (; layout != NULL; layout = layout->previous) n++;
    if (n == LAYOUTS_MAX || (layout = mem_alloc(MEM_CONFIG, sizeof *layout)) == NULL) return NULL;
    *layout = (struct source_layout){
        .previous = source->layout, .db = (uint8_t)s->db, .type = (uint8_t)s->type};
    snprintf(layout->text, sizeof layout->text, "%s", s->prefix);
    layout->pattern = pattern_parse(layout->text);
    snprintf(layout->id, sizeof layout->id, "%08" PRIx32 "%03x%03x%x", source->name_crc,
             (unsigned)layout->pattern.prefix.len & 0xfff,
             (unsigned)layout->pattern.suffix.len & 0xfff, layout->db & 0xfu);
    return layout;
}

static void use_settings(struct source *source, struct source_layout *layout)
{
    const struct source_settings *from = source->configured;
    struct source_settings *to = &source->settings;

    if (layout != source->layout || to->listens != from->listens ||
        source_writes(source) != (from->write != SOURCE_WRITE_NONE))
        freshness_reset(source);
    to->listens = from->listens;
    to->max_staleness_ms = from->max_staleness_ms;
    freshness_limit(source);
    to->ttl_ms = from->ttl_ms;
    to->refresh_after_ms = from->refresh_after_ms;
    to->absent_ttl_ms = from->absent_ttl_ms;
    to->stale_for_ms = from->stale_for_ms;
    STORE_RELAXED(to->write, from->write);
    STORE_RELAXED(to->deletes_rows, from->deletes_rows);
    if (layout == source->layout) return;
    __atomic_store_n(&source->layout, layout, __ATOMIC_RELEASE);
    backlog_count_former(source);
}

/* switch_sources() changes all sources at once, between two commands. store is NULL at startup. */
static int switch_sources(const struct config *config, struct store *store, struct error *error)
{
    struct source_layout *layouts[SOURCES_MAX];
    struct partition_set all = {{0}};
    const uint32_t n = sources.n;

    for (uint32_t i = 0; i < n; i++) {
        if ((layouts[i] = next_layout(sources.all[i])) != NULL) continue;
        while (i-- > 0)
            if (layouts[i] != sources.all[i]->layout) mem_free(MEM_CONFIG, layouts[i]);
        return error_set(error, LOOM_E_NOMEM,
                         "out of memory for another prefix of a source. Restart the node");
    }
    if (store != NULL) partition_set_all(&all, store);
    if (store != NULL) partition_set_lock(&all, store, clock_unix_ms());
    pthread_mutex_lock(&sources.lock);
    for (uint32_t i = 0; i < n; i++) use_settings(sources.all[i], layouts[i]);
    state_limit_divide(config);
    pthread_mutex_unlock(&sources.lock);
    if (store != NULL) partition_set_unlock(&all, store);
    return 0;
}

/* A member follows a change that the cluster has tried, whatever its backlog has become since. */
static int sources_apply(struct server *server, struct error *error)
{
    struct config *config = server->config;
    struct error ignored;
    int rc = error == NULL                 ? 0
             : config_is_clustered(config) ? check_instances(config, error)
                                           : sources_can_apply(server, error);

    if (error == NULL) error = &ignored;
    if (rc == 0) rc = switch_sources(config, server->store, error);
    if (LOAD_RELAXED(sources.is_serving)) reserve_update();
    return rc;
}

int sources_adopt_settings(struct config *config, struct error *error)
{
    const struct sources_config *own = config_values(config, &sources_options);

    sources.state_db = (uint8_t)own->state_db;
    if (sources.n == 0) return 0;
    SOURCES_EACH (source) {
        const struct source_settings *s = source->configured;

        source->settings = (struct source_settings){.n_threads = s->n_threads,
                                                    .batch_max = s->batch_max,
                                                    .timeout_ms = s->timeout_ms,
                                                    .value_max_bytes = s->value_max_bytes};
    }
    int rc = check_instances(config, error);

    return rc != 0 ? rc : switch_sources(config, NULL, error);
}

/* ---- the keys -------------------------------------------------------------------------------- */

static const char *const write_modes[] = {"none", "behind", "through", NULL};
static const char *const row_types[] = {"string", "hash", NULL};

#define CONFIG_VALUES struct source_settings
#define SECTION_DEF(...) CONFIG_DEF(SOURCE_SECTION "NAME", __VA_ARGS__)
#define AGREED                                                                                     \
    .apply = sources_apply, .can_apply = sources_can_apply, .with_section = true,                  \
    .scope = CONFIG_CLUSTER_WIDE

/* clang-format off */
static const struct config_def section_defs[] = {
    SECTION_DEF("plugin", STR, plugin, "", 0, OPTION_KEY_MAX - 1,
        "The name of the source plugin, such as postgres. Every section needs this key.",
        .scope = CONFIG_LOCAL_ALIKE),
    SECTION_DEF("prefix", STR, prefix, "", 0, PATTERN_BYTES_MAX,
        "The beginning of all keys of this source, such as user:, or a pattern such as user:{id}, "
        "in which the id has no colon. Every section needs this key. If it is empty, the source "
        "is off.", AGREED,
        .option.flags = LOOM_OPTION_UNPROTECTED),
    SECTION_DEF("type", CHOICE, type, "string", 0, 0, "The type of these keys.",
        .option.choices = row_types, AGREED),
    SECTION_DEF("database", U32, db, "0", 0, STORE_DBS - 1, "The database of these keys.", AGREED),
    SECTION_DEF("ttl", MS, ttl_ms, "5min", 0, 30 * DAY_MS,
        "The time to live of a loaded or written value, or 0 for no expiry.", AGREED),
    SECTION_DEF("refresh_after", MS, refresh_after_ms, "0", 0, 30 * DAY_MS,
        "The age at which a hit starts a load in the background, or 0 for never.", AGREED),
    SECTION_DEF("absent_ttl", MS, absent_ttl_ms, "30s", 100, 30 * DAY_MS,
        "The time for which a missing row is remembered.", AGREED),
    SECTION_DEF("stale_for", MS, stale_for_ms, "0", 0, 30 * DAY_MS,
        "The time for which an expired value is served while loads fail.", AGREED),
    SECTION_DEF("listen", BOOL, listens, "false", 0, 0,
        "Whether the database reports changed rows, whose keys are then invalidated.", AGREED),
    SECTION_DEF("max_staleness", MS, max_staleness_ms, "5s", 250, DAY_MS,
        "With listen, the longest time for which a changed row can be served if its notification "
        "is late or lost.", AGREED),
    SECTION_DEF("write", CHOICE, write, "none", 0, 0,
        "Whether writes go to the database, and whether their replies wait for that.",
        .option.choices = write_modes, AGREED),
    SECTION_DEF("delete_rows", BOOL, deletes_rows, "false", 0, 0, "Whether DEL deletes the row.",
        AGREED),
    SECTION_DEF("timeout", MS, timeout_ms, "2s", 10, MINUTE_MS, "The time limit of one query."),
    SECTION_DEF("threads", U32, n_threads, "8", 1, 256,
        "The number of concurrent loads, and that of concurrent writes."),
    SECTION_DEF("batch_max", U32, batch_max, "256", 1, 4096, "The number of rows per query."),
    SECTION_DEF("value_max", SIZE, value_max_bytes, "1MiB", 1, 64 * MIB_BYTES,
        "The largest value that is loaded or stored.", .scope = CONFIG_LOCAL_ALIKE),
    SECTION_DEF("backlog_max", SIZE, backlog_max_bytes, "0", 0, TIB_BYTES,
        "The memory for pending writes. With 0, it is a share of storage.max_memory."),
    {0}};
/* clang-format on */

#undef CONFIG_VALUES
#define CONFIG_VALUES struct sources_config

static const struct config_def defs[] = {
    CONFIG_DEF("source", "state_database", U32, state_db, "15", 0, STORE_DBS - 1,
               "The database in which sources keep their pending writes and remember absent rows. "
               "It is reserved while a source is on, and while it holds writes.",
               .scope = CONFIG_LOCAL_ALIKE),
    CONFIG_DEF("source", "drain", MS, drain_ms, "5s", 0, 10 * MINUTE_MS,
               "At shutdown, the node waits at most this long for its pending writes to reach "
               "their databases.",
               .apply = config_read_on_use),
    {0}};

const struct config_table sources_options = {
    .defs = defs,
    .values_bytes = sizeof(struct sources_config),
    .prepare = check_names,
    .check = check_source_values,
    .check_sections = sources_check_entries,
    .reloaded = sources_reloaded,
    .repeated = &(const struct config_table){.defs = section_defs,
                                             .values_bytes = sizeof(struct source_settings)}};
