/* This file keeps the node's limits, which are local, in step with the policies and the limits of
 * the databases, which are cluster-wide. One part of an edit without the other could evict keys. */
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

#include "core/base/log.h"
#include "core/config/config_builds.h"
#include "core/store/pool.h"
#include "plugins/internal/cluster/settings/settings_private.h"

static const char *const limit_names[SETTINGS_LIMITS] = {"storage.max_memory", "storage.max_items"};

/* The subtraction turns 0, which means no limit, into the highest value. */
static bool is_lower(uint64_t limit, uint64_t other) { return limit - 1 < other - 1; }

static bool is_of_database(const char *name)
{
    return slice_begins(slice_of_text(name), "database.");
}

static bool is_limit_or_policy(const char *name)
{
    return is_of_database(name) || strcmp(name, "eviction.policy") == 0;
}

/* ---- a lower limit waits for the cluster ----------------------------------------------------- */

/* policy_evicts() needs the lock of the configuration. */
static enum pool_evicts policy_evicts(struct config *config, const char *policy)
{
    const struct plugin *plugin;

    if (config_load_plugin(config, PLUGIN_EVICTION, config_policy_plugin(policy), &plugin,
                           &(struct error){0}) == 0 &&
        ((const struct loom_eviction_ops *)plugin->ops)->evict == NULL)
        return EVICTS_NOTHING;
    return slice_begins(slice_of_text(policy), "volatile-") ? EVICTS_EXPIRING : EVICTS_ALL;
}

static bool has_pending_database(const struct settings *s, const struct text *names)
{
    SETTINGS_EACH (setting, text_bytes(names))
        if (is_of_database(setting.name) && settings_is_pending(s, setting.name)) return true;
    return false;
}

/* must_wait() returns true if this node's file has pending values that may keep keys which a lower
 * limit alone would evict. It needs the lock of the configuration. */
static bool must_wait(const struct settings *s)
{
    struct config *config = s->server->config;

    return has_pending_database(s, &s->files) || has_pending_database(s, &s->agreed) ||
           (settings_is_pending(s, "eviction.policy") &&
            policy_evicts(config, config_find(config, "eviction.policy")->loaded) <
                policy_evicts(config,
                              setting_find(text_bytes(&s->agreed), "eviction.policy").value));
}

/* set_limit() keeps the origin, because no client has asked for the value. It needs the lock. */
static int set_limit(struct config *config, struct config_key *limit, const char *text,
                     struct error *error)
{
    const struct config_pair pair = {slice_of_text(limit->name), slice_of_text(text)};
    enum config_origin origin = limit->origin;
    size_t at;
    int rc = config_set_loaded(config, &pair, 1, &at, error);

    limit->origin = origin;
    return rc;
}

static int hold_limit(struct config *config, struct config_key *limit, uint64_t previous,
                      struct error *error)
{
    char text[24];

    snprintf(text, sizeof text, "%" PRIu64, previous);
    if (set_limit(config, limit, text, error) != 0)
        return error_wrap(error, "they need the previous value of %s", limit->name);
    LOG_INFO("config",
             "%s = %s takes effect once the cluster uses this file's database limits and policies. "
             "Until then, it stays at %s",
             limit->name, limit->loaded, limit->text);
    return 0;
}

int settings_track_limits(struct settings *s, struct error *error)
{
    struct config *config = s->server->config;
    int rc = 0;

    config_lock(config);
    for (size_t i = 0; i < SETTINGS_LIMITS && rc == 0; i++) {
        struct config_key *limit = config_find(config, limit_names[i]);

        if (s->has_restarted && is_lower(limit->value.as.integer, s->limits[i]) && must_wait(s))
            rc = hold_limit(config, limit, s->limits[i], error);
        if (rc != 0 || limit->value.as.integer == s->limits[i]) continue;
        s->limits[i] = limit->value.as.integer;
        s->stored_digest = s->next_report_ms = 0;
    }
    s->has_restarted &= rc != 0;
    config_unlock(config);
    return rc;
}

static void release_limit(struct settings *s, struct config_key *limit, struct error *error)
{
    settings_read_files(s); /* A reload may have come since the last reading. */
    if (*s->problem != '\0' || must_wait(s))
        error_set(error, LOOM_E_BUSY,
                  "%s = %s waits until the cluster uses this file's database limits and policies, "
                  "and stays at %s",
                  limit->name, limit->loaded, limit->text);
    else if (set_limit(s->server->config, limit, limit->loaded, error) == 0)
        LOG_INFO("config", "[%s] %s = %s was applied", limit->def.section, limit->def.option.key,
                 limit->text);
    else error_wrap(error, "%s = %s", limit->name, limit->loaded);
}

void settings_release_limits(struct settings *s)
{
    struct config *config = s->server->config;
    struct error error = {0};
    struct config_key *key;

    if (clock_boot_ms() < s->next_limit_ms) return;
    config_lock(config);
    for (size_t i = 0; (key = config_key_at(config, i)) != NULL; i++)
        if (config_is_held(key)) release_limit(s, key, &error);
    config_unlock(config);
    if (error.code != 0 && error.code != LOOM_E_BUSY) {
        s->next_limit_ms = clock_boot_ms() + SETTINGS_RETRY_MS;
        if (strncmp(s->limit_problem, error.text, sizeof s->limit_problem - 1) != 0)
            LOG_ERROR("config", "cannot apply the file's limit: %s", error.text);
    }
    pthread_mutex_lock(&s->lock);
    snprintf(s->limit_problem, sizeof s->limit_problem, "%.*s", (int)sizeof s->limit_problem - 1,
             error.text);
    pthread_mutex_unlock(&s->lock);
}

/* ---- the cluster waits for a higher limit ---------------------------------------------------- */

static int64_t limit_bytes_of(const char *text)
{
    struct option_value value = {0};

    option_parse(&(struct loom_option){.type = LOOM_OPT_SIZE}, text, &value, NULL);
    return (int64_t)value.as.integer;
}

static uint8_t database_of(const char *name)
{
    return (uint8_t)(strtoul(name + strlen("database."), NULL, 10) % STORE_DBS);
}

/* ends_protection() returns true if a change replaces a policy that never evicts some keys. */
static bool ends_protection(const struct store *store, const struct setting *change)
{
    const char *name = change->name;
    uint32_t pool = POOL_SHARED;

    if (strstr(name, ".policy") == NULL || strcmp(change->value, "none") == 0) return false;
    if (is_of_database(name)) pool = store_pool(store, database_of(name))->index;
    return LOAD_RELAXED(store_partition(store, 0)->parts[pool]->evicts) != EVICTS_ALL;
}

static bool would_evict(const struct settings *s, struct loom_slice changes)
{
    const struct store *store = s->server->store;
    const struct pool *shared = store_pool_at(store, POOL_SHARED);
    int64_t rise_bytes = 0;

    SETTINGS_EACH (change, changes) {
        if (!is_limit_or_policy(change.name)) continue;
        if (ends_protection(store, &change)) return true;
        if (strstr(change.name, ".max_memory") == NULL) continue;
        rise_bytes += limit_bytes_of(change.value) -
                      limit_bytes_of(setting_find(text_bytes(&s->applied), change.name).value);
    }
    return rise_bytes > 0 && s->limits[0] != 0 &&
           pool_usage(shared, 0, store_n_partitions(store)).bytes + rise_bytes >
               LOAD_RELAXED(shared->max_bytes);
}

int settings_check_capacity(struct settings *s, struct loom_slice changes, struct error *error)
{
    const char *lower = NULL;
    bool lacks_edit = false;

    SETTINGS_EACH (change, changes)
        lacks_edit |=
            *change.author == '\0' && is_limit_or_policy(change.name) &&
            strcmp(setting_find(text_bytes(&s->files), change.name).value, change.value) != 0;
    SETTINGS_PEERS_EACH (peer, s)
        for (size_t i = 0; i < SETTINGS_LIMITS && peer->is_voter && peer->has_reported; i++)
            if (is_lower(s->limits[i], peer->limits[i])) lower = limit_names[i];
    if (!s->is_voter || !lacks_edit || lower == NULL || !would_evict(s, changes)) return 0;
    return error_set(error, LOOM_E_CONFIG,
                     "its %s is lower than that of another member, so it would evict keys that the "
                     "others can keep. Edit its file too",
                     lower);
}
