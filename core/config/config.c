/* This file implements CONFIG GET, CONFIG SET and the lock of the configuration. */
#include <inttypes.h>
#include <string.h>
#include <strings.h>

#include "core/base/glob.h"
#include "core/base/log.h"
#include "core/base/mem.h"
#include "core/config/config_private.h"

#define PAIRS_MAX 64

void config_lock(struct config *config) { pthread_mutex_lock(&config->state->lock); }
void config_unlock(struct config *config) { pthread_mutex_unlock(&config->state->lock); }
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

/* --- CONFIG GET ------------------------------------------------------------------------------- */

void config_get_plain(const struct config *config, const struct config_key *key, char *ret)
{
    (void)config;
    switch (key->value.type) {
    case LOOM_OPT_BOOL: strcpy(ret, key->value.as.boolean ? "yes" : "no"); break;
    case OPTION_US: snprintf(ret, OPTION_TEXT_MAX, "%" PRId64, key->value.as.us); break;
    case LOOM_OPT_SIZE:
    case LOOM_OPT_MS: snprintf(ret, OPTION_TEXT_MAX, "%" PRIu64, key->value.as.integer); break;
    default: snprintf(ret, OPTION_TEXT_MAX, "%s", key->text);
    }
}

static bool config_name_matches(struct glob *glob, const char *name)
{
    return name != NULL && *name != '\0' && glob_match(glob, slice_of_text(name));
}

#define HIDDEN "******"

/* is_hidden() returns true if CONFIG GET must mask the value. All secrets are masked except
 * requirepass, which Redis shows too. */
static bool is_hidden(const struct config_key *key)
{
    return key->def.secret && *key->text != '\0' && strcmp(key->name, "server.requirepass") != 0;
}

int config_get(struct config *config, struct slice glob,
               void (*each)(void *arg, const char *name, const char *value), void *arg)
{
    struct config_key *first = config->state->keys, *end;
    struct glob *wanted = glob_compile(glob, CONFIG_NAME_MAX, true);
    char value[OPTION_TEXT_MAX], former[CONFIG_NAME_MAX];

    if (wanted == NULL) return LOOM_E_NOMEM;
    config_lock(config);
    end = first + config->state->n_keys;
    for (struct config_key *key = first; key < end; key++) {
        const char *text = is_hidden(key) ? HIDDEN : key->text;

        /* A deprecated name is listed only if the pattern does not match the current name. */
        if (config_name_matches(wanted, key->name)) {
            each(arg, key->name, text);
        } else if (config_name_matches(wanted, config_former_name(key, former))) {
            config_log_deprecated(key, "CONFIG GET");
            each(arg, former, text);
        }
    }
    for (const struct config_key *key = first; key < end; key++) {
        const char *const names[] = {key->def.redis, key->def.redis_old_name};

        for (size_t i = 0; i < sizeof names / sizeof *names; i++) {
            if (!config_name_matches(wanted, names[i])) continue;
            (key->def.get ? key->def.get : config_get_plain)(config, key, value);
            each(arg, names[i], is_hidden(key) ? HIDDEN : value);
        }
    }
    config_unlock(config);
    glob_free(wanted);
    return 0;
}

/* --- CONFIG SET ------------------------------------------------------------------------------- */

/* The changes of one CONFIG SET command. pair_of maps each change to the index of its name-value
 * pair. */
struct config_batch {
    struct config_change changes[CONFIG_DEFS_MAX];
    size_t pair_of[CONFIG_DEFS_MAX], n;
};

/* config_translate() converts a Redis name and value to a LoomCache key and value. It leaves
 * *ret_key unchanged, and succeeds, if the name is read-only and the request has no effect. */
static int config_translate(const struct config *config, const char *name, const char *value,
                            struct config_key **ret_key, struct config_translation *ret,
                            struct error *error)
{
    char suggestion[CONFIG_NAME_MAX] = "";

    for (size_t i = 0; i < config->state->n_keys; i++) {
        struct config_key *key = &config->state->keys[i];
        const struct config_def *def = &key->def;
        bool is_old_name =
            def->redis_old_name != NULL && strcasecmp(def->redis_old_name, name) == 0;

        if (!is_old_name && (def->redis == NULL || strcasecmp(def->redis, name) != 0)) continue;
        if (def->get == NULL || (def->set && (def->settable == NULL || def->settable(config)))) {
            *ret_key = key;
            return def->set ? def->set(value, ret, error) : 0;
        }
        def->get(config, key, ret->text);
        if (strcasecmp(ret->text, value) == 0) return 0;
        if (def->ignores_set) {
            LOG_WARN("config", "CONFIG SET has no effect: %s is always %.64s", def->redis,
                     ret->text);
            return 0;
        }
        return error_set(error, LOOM_E_CONFIG,
                         "this setting is \"%s\" and cannot be changed at run time",
                         PRINTABLE(64, ret->text));
    }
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
static int config_encode(const struct config *config, const char *name, struct slice bytes,
                         char ret[OPTION_TEXT_MAX], struct error *error)
{
    const struct config_key *named = config_find(config, name);

    for (size_t i = 0; i < config->state->n_defs; i++) {
        const struct config_key *key = &config->state->keys[i];
        bool is_named =
            key == named || (key->def.redis != NULL && strcasecmp(key->def.redis, name) == 0);

        if (is_named && key->def.encode != NULL && key->def.encode(bytes, ret)) return 0;
    }
    if (bytes.bytes >= OPTION_TEXT_MAX || memchr(bytes.at, '\0', bytes.bytes))
        return error_set(error, LOOM_E_CONFIG, "expected text of at most %d bytes without NUL",
                         OPTION_TEXT_MAX - 1);
    snprintf(ret, OPTION_TEXT_MAX, "%.*s", (int)bytes.bytes, bytes.at);
    return 0;
}

static int config_batch_add(const struct config *config, struct config_batch *batch,
                            const struct config_pair *pair, size_t at, struct error *error)
{
    char name[CONFIG_NAME_MAX] = "", value[OPTION_TEXT_MAX];
    struct config_translation translated = {.config = config};
    struct config_change change = {0};
    struct config_key *key;
    int rc;

    if (pair->name.bytes < sizeof name) memcpy(name, pair->name.at, pair->name.bytes);
    rc = config_encode(config, name, pair->value, value, error);
    if (rc != 0) return rc;
    memcpy(translated.text, value, strlen(value));
    key = config_find(config, name);
    if (key != NULL && strcasecmp(key->name, name) != 0) config_log_deprecated(key, "CONFIG SET");
    if (key == NULL) rc = config_translate(config, name, value, &key, &translated, error);
    if (rc != 0 || key == NULL) return rc;
    bool is_live = config_is_live(config, key);

    rc = config_stage(key, translated.text, &change, error);
    if (rc == 0 && !is_live && !option_equal(&key->value, &change.value))
        rc = error_set(error, LOOM_E_CONFIG, "[%s] %s cannot be changed %s", key->def.section,
                       key->def.option.key,
                       key->def.is_permanent
                           ? "after the first start"
                           : "at run time. Set it in the configuration file and restart the node");
    for (size_t i = 0; i < batch->n && rc == 0; i++)
        if (batch->changes[i].key == key)
            rc = error_set(error, LOOM_E_CONFIG, "the same setting is given twice");
    if (rc == 0 && is_live) {
        batch->pair_of[batch->n] = at;
        batch->changes[batch->n++] = change;
    } else {
        mem_free(MEM_CONFIG, change.text);
    }
    if (rc != 0 || translated.also.name.bytes == 0) return rc;
    return config_batch_add(config, batch, &translated.also, at, error);
}

int config_set(struct config *config, const struct config_pair *pairs, size_t n_pairs,
               size_t *ret_at, struct error *error)
{
    struct config_batch batch = {0};
    size_t at;
    int rc = 0;

    if (n_pairs > PAIRS_MAX) {
        *ret_at = PAIRS_MAX;
        return error_set(error, LOOM_E_LIMIT, "expected at most %d settings in one command",
                         PAIRS_MAX);
    }
    config_lock(config);
    for (at = 0; at < n_pairs && rc == 0; at++) {
        rc = config_batch_add(config, &batch, &pairs[at], at, error);
        if (rc != 0) *ret_at = at;
    }
    if (rc == 0 && batch.n > 0) {
        rc = config_commit(config, batch.changes, batch.n, CONFIG_FROM_CLIENT, &at, error);
        if (rc != 0) *ret_at = batch.pair_of[at];
    }
    config_unlock(config);
    for (size_t i = 0; i < batch.n; i++) mem_free(MEM_CONFIG, batch.changes[i].text);
    return rc;
}
