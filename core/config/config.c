/* This file implements CONFIG SET and the lookup of the client ports. */
#include <inttypes.h>
#include <string.h>
#include <strings.h>

#include "core/base/log.h"
#include "core/base/mem.h"
#include "core/config/config_builds.h"
#include "core/config/config_private.h"

#define PAIRS_MAX 64

const char *config_file(const struct config *config) { return config->state->sources.file; }
const char *config_working_dir(const struct config *config) { return config->state->working_dir; }

void config_on_change(struct config *config,
                      int (*on_change)(void *arg, const struct config_key *key,
                                       struct error *error),
                      void *arg)
{
    config_lock(config);
    config->state->on_change = on_change;
    config->state->arg = arg;
    config_unlock(config);
}

/* --- CONFIG SET ------------------------------------------------------------------------------- */

/* The changes of one CONFIG SET command. pair_of maps each change to the index of its name-value
 * pair. */
struct config_batch {
    struct config_change changes[CONFIG_DEFS_MAX];
    size_t pair_of[CONFIG_DEFS_MAX], n;
};

bool config_redis_size(const char *text, uint64_t *ret)
{
    struct option_value value = {0};
    int rc = option_parse(&(struct loom_option){.type = LOOM_OPT_SIZE}, text, &value, NULL);

    *ret = value.as.integer;
    return rc == 0;
}

/* config_translate() converts the Redis value of one key. A setting that Redis' name cannot
 * change still accepts its present value. The result is then 0, with has_only_also set. */
static int config_translate(const struct config *config, const struct config_key *key,
                            const char *value, struct config_translation *ret, struct error *error)
{
    const struct config_def *def = &key->def;
    uint64_t n;

    if (def->set != NULL && (def->settable == NULL || def->settable(config)))
        return def->set(value, ret, error);
    if (def->set == NULL && (def->get == NULL || def->takes_percent)) {
        bool is_size = def->option.type == LOOM_OPT_SIZE;

        /* Under a Redis name, a number needs no unit. */
        if ((is_size || def->option.type == LOOM_OPT_MS) && bytes_to_u64(slice_of_text(value), &n))
            snprintf(ret->text, sizeof ret->text, "%" PRIu64 "%s", n, is_size ? "B" : "ms");
        return 0;
    }
    def->get(config, key, ret->text);
    ret->has_only_also = true;
    if (strcasecmp(ret->text, value) == 0) return 0;
    if (def->ignores_set) {
        LOG_WARN("config", "CONFIG SET has no effect: %s is always %.64s", def->redis, ret->text);
        return 0;
    }
    return error_set(error, LOOM_E_CONFIG,
                     "can't set immutable config: this setting is \"%s\" and cannot be changed at "
                     "run time",
                     PRINTABLE(64, ret->text));
}

static int refuse_unknown_setting(const struct config *config, const char *name,
                                  struct error *error)
{
    char suggestion[CONFIG_NAME_MAX] = "";

    for (size_t i = 0; i < config->state->n_keys; i++) {
        const struct config_key *key = &config->state->keys[i];
        bytes_suggest(name, key->name, suggestion, sizeof suggestion);
        if (key->def.redis != NULL)
            bytes_suggest(name, key->def.redis, suggestion, sizeof suggestion);
    }
    return error_set(error, LOOM_E_UNSUPPORTED, "unknown setting '%s'%s%s%s", PRINTABLE(64, name),
                     DID_YOU_MEAN(suggestion));
}

/* config_encode() converts the bytes that a client sent to the text form of the value. name is the
 * LoomCache or Redis name of the key. */
static int config_encode(const struct config *config, const char *name, struct loom_slice bytes,
                         char ret[OPTION_TEXT_MAX], struct error *error)
{
    const struct config_key *key = config_find_any(config, name);

    if (key != NULL && key->def.encode != NULL && key->def.encode(bytes, ret)) return 0;
    if (bytes.len >= OPTION_TEXT_MAX || memchr(bytes.data, '\0', bytes.len))
        return error_set(error, LOOM_E_CONFIG, "expected text of at most %d bytes without NUL",
                         OPTION_TEXT_MAX - 1);
    snprintf(ret, OPTION_TEXT_MAX, "%.*s", (int)bytes.len, bytes.data);
    return 0;
}

/* config_batch_stage() adds the change of one key to the batch, unless it has no effect. */
static int config_batch_stage(const struct config *config, struct config_batch *batch,
                              struct config_key *key, const char *text, size_t at,
                              struct error *error)
{
    struct config_change change = {0};
    bool is_live = config_is_live(config, key);
    int rc = config_stage(key, text, &change, error);

    if (rc == 0) config_resolve(config, &change);
    if (rc == 0 && !is_live && !option_equal(&key->value, &change.value))
        rc = error_set(error, LOOM_E_CONFIG, "[%s] %s cannot be changed %s", key->def.section,
                       key->def.option.key,
                       key->def.is_permanent
                           ? "after the first start"
                           : "at run time. Set it in the configuration file and restart the node");
    if (rc == 0 && batch->n == CONFIG_DEFS_MAX)
        rc = error_set(error, LOOM_E_LIMIT, "too many settings in one change");
    for (size_t i = 0; i < batch->n && rc == 0; i++)
        if (batch->changes[i].key == key)
            rc = error_set(error, LOOM_E_CONFIG, "duplicate parameter");
    if (rc == 0 && config_needs_agreement(config, key) && !config->state->is_agreed)
        rc = error_set(error, CONFIG_E_AGREEMENT, "%s is a cluster-wide setting", key->name);
    if (rc == 0 && is_live) {
        batch->pair_of[batch->n] = at;
        batch->changes[batch->n++] = change;
    } else {
        mem_free(MEM_CONFIG, change.text);
    }
    return rc;
}

/* config_name_own_setting() appends LoomCache's name of the key to an error about a Redis name. */
static void config_name_own_setting(const struct config_key *key, struct error *error)
{
    if (error == NULL || key == NULL || *key->name == '\0') return;
    if (strcmp(error->text, CONFIG_PERCENT_ERROR) == 0) return;
    size_t used = strlen(error->text);

    snprintf(error->text + used, sizeof error->text - used, " (the LoomCache setting is %s)",
             key->name);
}

static int config_batch_add(const struct config *config, struct config_batch *batch,
                            const struct config_pair *pair, size_t at, struct error *error)
{
    char name[CONFIG_NAME_MAX] = "", value[OPTION_TEXT_MAX];
    struct config_translation translated = {.config = config};

    if (pair->name.len < sizeof name) memcpy(name, pair->name.data, pair->name.len);
    int rc = config_encode(config, name, pair->value, value, error);
    struct config_key *key = config_find(config, name);

    if (rc != 0) return rc;
    if (key != NULL) return config_batch_stage(config, batch, key, value, at, error);
    if ((key = config_find_any(config, name)) == NULL)
        return refuse_unknown_setting(config, name, error);
    memcpy(translated.text, value, strlen(value));
    rc = config_translate(config, key, value, &translated, error);
    if (rc == 0 && !translated.has_only_also)
        rc = config_batch_stage(config, batch, key, translated.text, at, error);
    for (size_t i = 0; i < CONFIG_ALSO_MAX && rc == 0; i++) {
        if (translated.also[i].name.len == 0) continue;
        key = config_find(config, translated.also[i].name.data);
        rc = config_batch_add(config, batch, &translated.also[i], at, error);
    }
    if (rc != 0) config_name_own_setting(key, error);
    return rc;
}

/* check_protected() accepts the present value, with which a client has a certificate read again.
 * It does not accept the present secret, because the reply would confirm a guess. */
static int check_protected(const struct config *config, const struct config_pair *pair,
                           struct error *error)
{
    char name[CONFIG_NAME_MAX] = "";

    if (pair->name.len < sizeof name) memcpy(name, pair->name.data, pair->name.len);
    const struct config_key *key = config_find_any(config, name);

    if (key == NULL || pair->is_privileged || !config_is_protected(key->plugin, &key->def.option) ||
        !config_is_live(config, key) || /* config_batch_stage() then refuses any change. */
        (slice_equal(pair->value, slice_of_text(key->text)) && !(key->def.secret && *key->text)))
        return 0;
    return error_set(error, LOOM_E_CONFIG, CONFIG_PROTECTED_ERROR, key->name);
}

/* set_pairs() needs the lock. It checks the protection of all pairs before it stages any, because
 * the first cluster-wide key passes the whole change to the cluster plugin. */
static int set_pairs(struct config *config, const struct config_pair *pairs, size_t n_pairs,
                     bool renews, const struct config_trial *trial, size_t *ret_at,
                     struct error *error)
{
    struct config_batch batch = {0};
    size_t at;
    int rc = 0;

    for (at = 0; renews && at < n_pairs && rc == 0; at++)
        if ((rc = config_renew_named(config, &pairs[at], error)) != 0) *ret_at = at;
    for (at = 0; !config->state->is_agreed && at < n_pairs && rc == 0; at++)
        if ((rc = check_protected(config, &pairs[at], error)) != 0) *ret_at = at;
    for (at = 0; at < n_pairs && rc == 0; at++)
        if ((rc = config_batch_add(config, &batch, &pairs[at], at, error)) != 0) *ret_at = at;
    if (rc == 0 && (rc = config_foresee(config, batch.changes, batch.n, error)) != 0) *ret_at = 0;
    if (rc == 0 && batch.n > 0) {
        rc = config_commit(config, batch.changes, batch.n, CONFIG_FROM_CLIENT, &at, error);
        if (rc != 0) *ret_at = batch.pair_of[at];
    }
    for (size_t i = 0; rc == 0 && trial != NULL && trial->staged != NULL && i < batch.n; i++)
        trial->staged(trial->arg, batch.changes[i].key, batch.changes[i].text);
    if (rc != 0 || trial != NULL) config_settle_builds(config, LOOM_E_CANCELLED, error);
    else if ((rc = config_settle_builds(config, 0, error)) != 0) *ret_at = n_pairs - 1;
    for (size_t i = 0; i < batch.n; i++) mem_free(MEM_CONFIG, batch.changes[i].text);
    return rc;
}

int config_set(struct config *config, const struct config_pair *pairs, size_t n_pairs,
               size_t *ret_at, struct error *error)
{
    if (n_pairs > PAIRS_MAX) {
        *ret_at = PAIRS_MAX;
        return error_set(error, LOOM_E_LIMIT, "expected at most %d settings in one command",
                         PAIRS_MAX);
    }
    config_lock(config);
    int rc = set_pairs(config, pairs, n_pairs, true, NULL, ret_at, error);

    config_unlock(config);
    return rc;
}

int config_set_agreed(struct config *config, const struct config_pair *pairs, size_t n_pairs,
                      const struct config_trial *trial, size_t *ret_at, struct error *error)
{
    config_lock(config);
    config->state->is_agreed = true;
    config->state->is_trial = trial != NULL;
    int rc = set_pairs(config, pairs, n_pairs, true, trial, ret_at, error);

    config->state->is_agreed = config->state->is_trial = false;
    config_unlock(config);
    return rc;
}

int config_set_loaded(struct config *config, const struct config_pair *pairs, size_t n_pairs,
                      size_t *ret_at, struct error *error)
{
    return set_pairs(config, pairs, n_pairs, false, NULL, ret_at, error);
}

uint32_t config_second_port(const struct config *config)
{
    return config->second_port != NULL ? (uint32_t)config->second_port->value.as.integer : 0;
}

void config_add_port(struct config *config, const struct config_key *key)
{
    size_t n = 0;

    while (config->extra_ports[n] != NULL) n++;
    if (key->value.as.integer != 0 && n < CONFIG_EXTRA_PORTS_MAX) config->extra_ports[n] = key;
}

uint32_t config_first_port(const struct config *config)
{
    const struct config_key *extra = config->extra_ports[0];
    uint32_t port = config_client_port(config);

    return port == 0 && extra != NULL ? (uint32_t)extra->value.as.integer : port;
}

uint32_t config_client_port(const struct config *config)
{
    return config->server.port != 0 ? config->server.port : config_second_port(config);
}
