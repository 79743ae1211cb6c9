/* This file defines the host's keys of a [source.NAME] section, checks them, and applies them at
 * startup and after each change. */
#include <inttypes.h>

#include "core/base/mem.h"
#include "plugins/internal/sources/backlog.h"

#define SHARE_BYTES_MAX (64ull << 20)
#define LAYOUTS_MAX 10000u /* A source keeps its former layouts until shutdown. */

struct sources_config {
    uint32_t state_db;
};

/* The limit that this file has given to the state database, or 0 if the operator has set one. */
static uint64_t own_limit_bytes;

const struct config_key *sources_next_section(const struct config *config, size_t *at)
{
    const struct config_key *key;

    while ((key = config_key_at(config, (*at)++)) != NULL && key->values != NULL)
        if (slice_begins(slice_of_text(key->def.section), SOURCE_SECTION) &&
            strcmp(key->def.option.key, "plugin") == 0)
            return key;
    return NULL;
}

static int key_error(const struct config *config, const char *section, const char *key,
                     const char *message, struct error *error)
{
    error_set(error, LOOM_E_CONFIG, "%s", message);
    return config_locate_error(config, config_find_in(config, section, key)->name, LOOM_E_CONFIG,
                               error);
}

/* ---- the state database ---------------------------------------------------------------------- */

static struct config_key *database_key(const struct config *config, uint32_t db, const char *key)
{
    char name[CONFIG_NAME_MAX];

    snprintf(name, sizeof name, "database.%u.%s", db, key);
    return config_find(config, name);
}

static int check_state_database(const struct config *config, struct error *error)
{
    if (sources.n == 0) return 0;
    const struct config_key *policy = database_key(config, sources.state_db, "policy");

    if (database_key(config, sources.state_db, "sharded")->value.as.boolean &&
        database_key(config, sources.state_db, "max_memory")->value.as.integer != 0 &&
        slice_begins(slice_of_text(policy->text), "volatile-"))
        return 0;
    return error_set(error, LOOM_E_CONFIG,
                     "[database.%u] holds the pending writes of sources, so it needs a limit, a "
                     "volatile-* policy and sharded = true. Leave these settings at their "
                     "defaults, or change [source] state_database",
                     sources.state_db);
}

static uint64_t share_of_memory(const struct config *config, uint32_t n_parts)
{
    uint64_t bytes = config->storage.max_memory_bytes / n_parts;

    return bytes != 0 && bytes < SHARE_BYTES_MAX ? bytes : SHARE_BYTES_MAX;
}

static uint64_t backlog_max_of(const struct config *config, const struct source_settings *s)
{
    uint32_t n_writing = 0;

    if (s->write == SOURCE_WRITE_NONE) return 0;
    if (s->backlog_max_bytes != 0) return s->backlog_max_bytes;
    SOURCES_EACH (source) n_writing += source->configured->write != SOURCE_WRITE_NONE;
    return share_of_memory(config, 16 * (n_writing != 0 ? n_writing : 1));
}

/* state_bytes() covers the marks and all backlogs, with a quarter more for the index. */
static uint64_t state_bytes(const struct config *config)
{
    uint64_t bytes = share_of_memory(config, 32);

    SOURCES_EACH (source) bytes += backlog_max_of(config, source->configured) / 4 * 5;
    return bytes;
}

/* The limit never falls at run time, because the backlog of an earlier mode may still need it. */
static bool limit_must_rise(const struct config *config)
{
    return database_key(config, sources.state_db, "max_memory")->value.as.integer ==
               own_limit_bytes &&
           state_bytes(config) > own_limit_bytes;
}

static int check_memory(const struct config *config, struct error *error)
{
    uint64_t bytes = state_bytes(config), node_bytes = config->storage.max_memory_bytes, sum = 0;

    for (uint32_t db = 0; db < STORE_DBS && limit_must_rise(config); db++)
        sum += db == sources.state_db ? bytes
                                      : database_key(config, db, "max_memory")->value.as.integer;
    if (node_bytes == 0 || (bytes <= node_bytes / 2 && sum <= node_bytes)) return 0;
    return error_set(error, LOOM_E_CONFIG,
                     "the backlogs of the sources need %" PRIu64 " bytes, which is more than half "
                     "of [storage] max_memory, or than the limits of the databases leave. Lower "
                     "backlog_max, or raise max_memory",
                     bytes);
}

/* raise_limit() takes NULL for the server at startup, when pools has yet to read the limit. */
static int raise_limit(struct config *config, struct server *server, struct error *error)
{
    struct config_key *limit = database_key(config, sources.state_db, "max_memory");
    char text[24];

    if (!limit_must_rise(config)) return 0;
    snprintf(text, sizeof text, "%" PRIu64, state_bytes(config));
    int rc = config_correct_locked(limit, text, error);

    own_limit_bytes = limit->value.as.integer;
    return rc != 0 || server == NULL ? rc : limit->def.apply(server, error);
}

/* ---- checks of the values -------------------------------------------------------------------- */

/* covers_key() returns true if a section other than `except` has a prefix of this text. */
static bool covers_key(const struct config *config, const char *text, uint32_t db,
                       const struct source_settings *except)
{
    const struct config_key *key;

    for (size_t at = 0; (key = sources_next_section(config, &at)) != NULL;) {
        const struct source_settings *s = key->values;

        if (s != except && s->db == db && *s->prefix != '\0' &&
            slice_begins(slice_of_text(text), s->prefix))
            return true;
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
        {covers_key(config, s->prefix, s->db, s), "prefix",
         "the prefix overlaps that of another section. A key can have only one source"},
        {is_on && s->prefix[strlen(s->prefix) - 1] == '*', "prefix",
         "a prefix is not a pattern. Remove the *"},
        {s->ttl_ms != 0 && s->ttl_ms < 100, "ttl", "expected 0 for no expiry, or at least 100ms"},
        {s->refresh_after_ms != 0 && s->refresh_after_ms >= s->ttl_ms, "refresh_after",
         "expected less than ttl"},
        {writes && !sources_have_wal(config), "write",
         "pending writes must survive a restart. Set [server] persistence_enabled = true, or use a "
         "replicated cluster"},
        {s->deletes_rows && !writes, "delete_rows", "set write to behind or through as well"},
        {writes && covers_key(config, s->dead_letter, s->db, NULL), "dead_letter",
         "set dead_letter to a key without the prefix of any source"},
    };

    for (size_t i = 0; i < sizeof rules / sizeof *rules; i++)
        if (rules[i].is_wrong)
            return key_error(config, section, rules[i].key, rules[i].message, error);
    return 0;
}

static int check_source_values(const struct config *config, struct error *error)
{
    const struct config_key *key, *all[SOURCES_MAX];
    size_t n = 0;
    int rc = 0;

    for (size_t at = 0; (key = sources_next_section(config, &at)) != NULL; all[n++] = key) {
        const char *name = key->def.section + strlen(SOURCE_SECTION);

        if (n == SOURCES_MAX || *name == '\0' || strspn(name, CONFIG_ID_LETTERS) != strlen(name))
            return key_error(config, key->def.section, "plugin",
                             "expected at most 16 sources, whose names consist of letters, digits, "
                             "'.', '_' and '-'",
                             error);
    }
    /* Later sections come first, so that an error names the one that was probably added. */
    while (rc == 0 && n-- > 0)
        rc = check_section(config, all[n]->def.section, all[n]->values, error);
    return rc != 0 ? rc : check_state_database(config, error);
}

/* The names of keys ignore case, so two such sections would share their keys. */
static int check_names(struct config *config, char *const *environment, struct error *error)
{
    const struct ini *ini = config_sources(config);

    (void)environment;
    for (const struct ini_entry *e = ini->entries; e < ini->entries + ini->n; e++) {
        if (!slice_begins(slice_of_text(e->section), SOURCE_SECTION)) continue;
        if (strcmp(config_find_in(config, e->section, "plugin")->def.section, e->section) != 0)
            return error_set(error, LOOM_E_CONFIG,
                             "%.150s: [%s]: the name differs from that of another source only in "
                             "its case",
                             e->location, e->section);
    }
    return 0;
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
    }
    return check_memory(config, error);
}

static bool moves_keys(const struct source *source)
{
    return source->layout->db != source->configured->db ||
           strcmp(source->layout->prefix_text, source->configured->prefix) != 0;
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

    if (layout != NULL && !moves_keys(source) && strcmp(layout->dead_letter, s->dead_letter) == 0)
        return layout;
    for (; layout != NULL; layout = layout->previous) n++;
    if (n == LAYOUTS_MAX || (layout = mem_alloc(MEM_CONFIG, sizeof *layout)) == NULL) return NULL;
    *layout = (struct source_layout){.previous = source->layout, .db = (uint8_t)s->db};
    snprintf(layout->prefix_text, sizeof layout->prefix_text, "%s", s->prefix);
    snprintf(layout->dead_letter, sizeof layout->dead_letter, "%s", s->dead_letter);
    layout->prefix = slice_of_text(layout->prefix_text);
    snprintf(layout->id, sizeof layout->id, "%08" PRIx32 "%03x", source->name_crc,
             (unsigned)layout->prefix.len & 0xfff);
    return layout;
}

static void use_settings(const struct config *config, struct source *source,
                         struct source_layout *layout)
{
    const struct source_settings *from = source->configured;
    struct source_settings *to = &source->settings;

    to->ttl_ms = from->ttl_ms;
    to->refresh_after_ms = from->refresh_after_ms;
    to->absent_ttl_ms = from->absent_ttl_ms;
    to->stale_for_ms = from->stale_for_ms;
    STORE_RELAXED(to->write, from->write);
    STORE_RELAXED(to->deletes_rows, from->deletes_rows);
    STORE_RELAXED(to->backlog_max_bytes, backlog_max_of(config, from));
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
    for (uint32_t i = 0; i < n; i++) use_settings(config, sources.all[i], layouts[i]);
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
    if (rc == 0) rc = raise_limit(config, server, error);
    return rc != 0 ? rc : switch_sources(config, server->store, error);
}

int sources_adopt_settings(struct config *config, struct error *error)
{
    const struct sources_config *own = config_values(config, &sources_options);
    struct config_key *policy = database_key(config, own->state_db, "policy");

    if (policy == NULL)
        return error_set(error, LOOM_E_CONFIG,
                         "sources need the pools plugin. Remove it from [plugins] disable");
    sources.state_db = (uint8_t)own->state_db;
    own_limit_bytes = 0;
    SOURCES_EACH (source) {
        const struct source_settings *s = source->configured;

        source->settings = (struct source_settings){.n_threads = s->n_threads,
                                                    .batch_max = s->batch_max,
                                                    .timeout_ms = s->timeout_ms,
                                                    .value_max_bytes = s->value_max_bytes};
    }
    int rc = check_instances(config, error);

    if (rc == 0) rc = raise_limit(config, NULL, error);
    if (rc == 0 && *policy->text == '\0')
        rc = config_correct_locked(policy, "volatile-fifo", error);
    if (rc == 0) rc = check_state_database(config, error);
    return rc != 0 ? rc : switch_sources(config, NULL, error);
}

/* ---- the keys -------------------------------------------------------------------------------- */

static const char *const write_modes[] = {"none", "behind", "through", NULL};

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
    SECTION_DEF("prefix", STR, prefix, "", 0, SOURCE_PREFIX_MAX,
        "The beginning of all keys of this source, such as user:. Every section needs this key. If "
        "it is empty, the source is off.", AGREED),
    SECTION_DEF("database", U32, db, "0", 0, STORE_DBS - 1, "The database of these keys.", AGREED),
    SECTION_DEF("ttl", MS, ttl_ms, "5min", 0, 30 * DAY_MS,
        "The time to live of a loaded value, or 0 for no expiry.", AGREED),
    SECTION_DEF("refresh_after", MS, refresh_after_ms, "0", 0, 30 * DAY_MS,
        "The age at which a hit starts a load in the background, or 0 for never.", AGREED),
    SECTION_DEF("absent_ttl", MS, absent_ttl_ms, "30s", 100, 30 * DAY_MS,
        "The time for which a missing row is remembered.", AGREED),
    SECTION_DEF("stale_for", MS, stale_for_ms, "0", 0, 30 * DAY_MS,
        "The time for which an expired value is served while loads fail.", AGREED),
    SECTION_DEF("write", CHOICE, write, "none", 0, 0,
        "Whether writes go to the database, and whether their replies wait for that.",
        .option.choices = write_modes, AGREED),
    SECTION_DEF("delete_rows", BOOL, deletes_rows, "false", 0, 0, "Whether DEL deletes the row.",
        AGREED),
    SECTION_DEF("dead_letter", STR, dead_letter, "loom:dead-letter", 1, SOURCE_PREFIX_MAX,
        "The stream that receives rejected writes.", AGREED),
    SECTION_DEF("timeout", MS, timeout_ms, "2s", 10, MINUTE_MS, "The time limit of one query."),
    SECTION_DEF("threads", U32, n_threads, "8", 1, 256, "The number of concurrent loads."),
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
               "Applications must not use it once a [source.NAME] section exists.",
               .scope = CONFIG_LOCAL_ALIKE),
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
