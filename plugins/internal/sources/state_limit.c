/* This file divides memory between the backlogs, the dead letters and the marks, and gives the
 * state database a limit of its own that covers them. That limit exists only while the database is
 * reserved, because it would otherwise evict the keys of an application. */
#include <inttypes.h>

#include "core/base/log.h"
#include "core/store/pool.h"
#include "plugins/internal/sources/reserve.h"

#define SHARE_BYTES_MAX (64ull << 20)

/* The limit that this file has given to the state database, or 0, and whether it has chosen the
 * policy. The configuration's lock protects both. */
static uint64_t own_limit_bytes;
static bool has_own_policy;

static struct config_key *database_key(const struct config *config, uint32_t db, const char *key)
{
    char name[CONFIG_NAME_MAX];

    snprintf(name, sizeof name, "database.%u.%s", db, key);
    return config_find(config, name);
}

int state_limit_check_database(const struct config *config, uint32_t db, struct error *error)
{
    const struct config_key *policy = database_key(config, db, "policy");

    if (policy == NULL)
        return error_set(error, LOOM_E_CONFIG,
                         "sources need the pools plugin. Remove it from [plugins] disable");
    if (database_key(config, db, "sharded")->value.as.boolean &&
        (*policy->text == '\0' || slice_begins(slice_of_text(policy->text), "volatile-")))
        return 0;
    return error_set(error, LOOM_E_CONFIG,
                     "[database.%u] holds the pending writes of sources, so it needs a volatile-* "
                     "policy and sharded = true. Leave these settings at their defaults, or change "
                     "[source] state_database",
                     db);
}

static uint64_t share_of_memory(const struct config *config, uint32_t n_parts)
{
    uint64_t bytes = config->storage.max_memory_bytes / n_parts;

    return bytes != 0 && bytes < SHARE_BYTES_MAX ? bytes : SHARE_BYTES_MAX;
}

static uint32_t count_writing_sources(void)
{
    uint32_t n = 0;

    SOURCES_EACH (source) n += source->configured->write != SOURCE_WRITE_NONE;
    return n;
}

static uint64_t backlog_max_of(const struct config *config, const struct source_settings *s)
{
    if (s->write == SOURCE_WRITE_NONE) return 0;
    if (s->backlog_max_bytes != 0) return s->backlog_max_bytes;
    return share_of_memory(config, 16 * count_writing_sources());
}

static uint64_t letters_max_of(const struct config *config)
{
    return share_of_memory(config, 16) / 4;
}

/* state_bytes() covers the marks, the dead letters and all backlogs, with a quarter more of these
 * for the index. */
static uint64_t state_bytes(const struct config *config)
{
    uint64_t bytes =
        share_of_memory(config, 32) + (count_writing_sources() != 0 ? letters_max_of(config) : 0);

    SOURCES_EACH (source) bytes += backlog_max_of(config, source->configured) / 4 * 5;
    return bytes;
}

static bool limit_is_own(const struct config *config)
{
    uint64_t bytes = database_key(config, sources.state_db, "max_memory")->value.as.integer;

    return bytes == 0 || bytes == own_limit_bytes;
}

int state_limit_check_memory(const struct config *config, struct error *error)
{
    uint64_t bytes = state_bytes(config), node_bytes = config->storage.max_memory_bytes, sum = 0;

    for (uint32_t db = 0; db < STORE_DBS && limit_is_own(config); db++)
        sum += db == sources.state_db ? bytes
                                      : database_key(config, db, "max_memory")->value.as.integer;
    if (node_bytes == 0 || (bytes <= node_bytes / 2 && sum <= node_bytes)) return 0;
    return error_set(error, LOOM_E_CONFIG,
                     "the backlogs of the sources need %" PRIu64 " bytes, which is more than half "
                     "of [storage] max_memory, or than the limits of the databases leave. Lower "
                     "backlog_max, or raise max_memory",
                     bytes);
}

void state_limit_divide(const struct config *config)
{
    SOURCES_EACH (source)
        STORE_RELAXED(source->settings.backlog_max_bytes,
                      backlog_max_of(config, source->configured));
    STORE_RELAXED(sources.letters_max_bytes, letters_max_of(config));
}

/* The limit does not fall while the writes of earlier settings may still need it. */
static bool may_limit_fall(uint64_t bytes)
{
    const struct store *store = sources.server->store;
    const struct pool *pool = store_pool(store, sources.state_db);

    return !reserve_has_writes() ||
           pool_usage(pool, 0, store_n_partitions(store)).bytes <= (int64_t)bytes / 2;
}

static uint64_t next_limit_bytes(const struct config *config, bool is_wanted)
{
    uint64_t bytes = is_wanted ? state_bytes(config) : 0;
    struct error ignored;

    if (is_wanted && ((bytes < own_limit_bytes && !may_limit_fall(bytes)) ||
                      state_limit_check_memory(config, &ignored) != 0))
        return own_limit_bytes;
    return bytes;
}

void state_limit_update(struct server *server)
{
    struct config *config = server->config;
    bool is_wanted = LOAD_RELAXED(reserve.is_reserved) && !LOAD_RELAXED(reserve.is_occupied);
    struct error error;
    char text[24];
    int rc = 0;

    config_lock(config);
    struct config_key *limit = database_key(config, sources.state_db, "max_memory");
    struct config_key *policy = database_key(config, sources.state_db, "policy");
    uint64_t old_bytes = limit->value.as.integer;

    if (old_bytes == 0) own_limit_bytes = 0;
    uint64_t bytes = limit_is_own(config) ? next_limit_bytes(config, is_wanted) : old_bytes;
    bool needs_policy = is_wanted && bytes != 0;
    bool changes_policy = needs_policy ? *policy->text == '\0' : has_own_policy;

    state_limit_divide(config);
    snprintf(text, sizeof text, "%" PRIu64, bytes);
    if (bytes != old_bytes && (rc = config_correct_locked(limit, text, &error)) == 0)
        own_limit_bytes = bytes;
    if (rc == 0 && changes_policy &&
        (rc = config_correct_locked(policy, needs_policy ? "volatile-fifo" : "", &error)) == 0)
        has_own_policy = needs_policy;
    if (rc == 0 && (bytes != old_bytes || changes_policy)) rc = limit->def.apply(server, &error);
    config_unlock(config);
    if (rc != 0) LOG_WARN("source", "cannot limit the state database: %s", error.text);
}
