/* This file keeps storage.max_memory, which is local, in step with the limits and policies of the
 * databases, which are cluster-wide. One part of an edit without the other could evict keys. */
#include <inttypes.h>
#include <string.h>

#include "core/base/log.h"
#include "core/config/config_builds.h"
#include "core/store/pool.h"
#include "plugins/internal/cluster/settings/settings_private.h"

/* ---- a lower storage.max_memory -------------------------------------------------------------- */

static bool is_limit_or_policy(const char *name)
{
    return slice_begins(slice_of_text(name), "database.") || strcmp(name, "eviction.policy") == 0;
}

static bool has_pending_among(const struct settings *s, const struct text *names)
{
    SETTINGS_EACH (setting, text_bytes(names))
        if (is_limit_or_policy(setting.name) && settings_is_pending(s, setting.name)) return true;
    return false;
}

static bool has_pending_limits(const struct settings *s)
{
    return has_pending_among(s, &s->files) || has_pending_among(s, &s->agreed);
}

static uint64_t digest_of_limits(const struct settings *s)
{
    uint64_t sum = 0;

    SETTINGS_EACH (own, text_bytes(&s->files))
        if (is_limit_or_policy(own.name))
            sum += hash_key(own.value, strlen(own.value), 0,
                            hash_key(own.name, strlen(own.name), 0, 0));
    return sum | 1;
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

static int hold_or_remember(struct settings *s, struct config_key *limit, struct error *error)
{
    struct config *config = s->server->config;
    const struct settings_limits last = s->last_limits;
    const struct settings_limits now = {config->storage.max_memory_bytes, digest_of_limits(s)};
    char text[24];

    /* The subtraction turns 0, which means no limit, into the highest value. */
    if (last.digest == 0 || last.digest == now.digest ||
        now.max_memory_bytes - 1 >= last.max_memory_bytes - 1 || !has_pending_limits(s)) {
        if (memcmp(&now, &last, sizeof now) != 0) s->stored_digest = 0;
        s->last_limits = now;
        return 0;
    }
    snprintf(text, sizeof text, "%" PRIu64, last.max_memory_bytes);
    if (set_limit(config, limit, text, error) != 0)
        return error_wrap(error, "they need the previous storage.max_memory, until a majority of "
                                 "the files has this node's new limits and policies");
    LOG_INFO("config",
             "[storage] max_memory = %s takes effect when a majority of the members has the new "
             "limits and policies. Until then, it stays at %s",
             limit->loaded, limit->text);
    return 0;
}

int settings_hold_limit(struct settings *s, struct error *error)
{
    struct config *config = s->server->config;

    config_lock(config);
    struct config_key *limit = config_find(config, "storage.max_memory");
    bool is_own = limit->origin != CONFIG_FROM_CLIENT && strcmp(limit->text, limit->loaded) == 0;
    int rc = is_own ? hold_or_remember(s, limit, error) : 0;

    config_unlock(config);
    return rc;
}

static void apply_held_limit(struct settings *s, struct config_key *limit)
{
    struct error error;

    settings_read_files(s); /* A reload may have come since the last reading. */
    if (has_pending_limits(s)) return;
    if (set_limit(s->server->config, limit, limit->loaded, &error) == 0)
        LOG_INFO("config", "[storage] max_memory = %s was applied", limit->text);
    else if (s->next_limit_ms == 0)
        LOG_ERROR("config", "[storage] max_memory = %s cannot be applied: %s", limit->loaded,
                  error.text);
    s->next_limit_ms = clock_boot_ms() + SETTINGS_RETRY_MS;
}

void settings_release_limit(struct settings *s)
{
    struct config *config = s->server->config;

    config_lock(config);
    struct config_key *limit = config_find(config, "storage.max_memory");

    if (limit->origin == CONFIG_FROM_CLIENT || strcmp(limit->text, limit->loaded) == 0)
        s->next_limit_ms = 0;
    else if (s->agreed.used > 0 && *s->problem == '\0' && clock_boot_ms() >= s->next_limit_ms)
        apply_held_limit(s, limit);
    config_unlock(config);
}

/* ---- a higher storage.max_memory ------------------------------------------------------------- */

static int64_t limit_bytes_of(const char *text)
{
    struct option_value value = {0};

    option_parse(&(struct loom_option){.type = LOOM_OPT_SIZE}, text, &value, NULL);
    return (int64_t)value.as.integer;
}

int settings_check_capacity(struct settings *s, struct loom_slice changes, struct error *error)
{
    const struct pool *shared = store_pool_at(s->server->store, POOL_SHARED);
    bool lacks_edit = false, has_less = false;
    int64_t rise_bytes = 0;

    SETTINGS_EACH (change, changes) {
        if (*change.author != '\0' || !slice_begins(slice_of_text(change.name), "database.") ||
            strstr(change.name, ".max_memory") == NULL)
            continue;
        rise_bytes += limit_bytes_of(change.value) -
                      limit_bytes_of(setting_find(text_bytes(&s->applied), change.name).value);
        lacks_edit |=
            strcmp(setting_find(text_bytes(&s->files), change.name).value, change.value) != 0;
    }
    SETTINGS_PEERS_EACH (peer, s)
        has_less |= peer->is_voter && peer->has_reported && s->max_memory_bytes != 0 &&
                    (peer->max_memory_bytes == 0 || peer->max_memory_bytes > s->max_memory_bytes);
    if (!s->is_voter || !lacks_edit || !has_less || rise_bytes <= 0 ||
        pool_usage(shared, 0, store_n_partitions(shared->store)).bytes + rise_bytes <=
            LOAD_RELAXED(shared->max_bytes))
        return 0;
    return error_set(error, LOOM_E_CONFIG,
                     "its storage.max_memory is lower than that of another member, and would leave "
                     "too little for the keys of the other databases. Edit its file too");
}
