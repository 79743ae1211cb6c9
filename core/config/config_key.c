/* This file locks and looks up keys, parses their values, and applies or rolls back changes. */
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>
#include <time.h>

#include "core/base/clock.h"
#include "core/base/mem.h"
#include "core/config/config_private.h"
#include "core/plugin/builds.h"

void config_lock(struct config *config) { pthread_mutex_lock(&config->state->lock); }
void config_unlock(struct config *config) { pthread_mutex_unlock(&config->state->lock); }

/* This function polls, because ThreadSanitizer does not know pthread_mutex_clocklock(). */
bool config_lock_briefly(struct config *config)
{
    for (int waited_ms = 0; pthread_mutex_trylock(&config->state->lock) != 0; waited_ms++) {
        if (waited_ms == 50) return false;
        nanosleep(&(struct timespec){.tv_nsec = 1000000}, NULL);
    }
    return true;
}

struct config_key *config_find(const struct config *config, const char *name)
{
    for (size_t i = 0; i < config->state->n_keys && *name != '\0'; i++) {
        struct config_key *key = &config->state->keys[i];

        if (strcasecmp(key->name, name) == 0) return key;
    }
    return NULL;
}

struct config_key *config_find_any(const struct config *config, const char *name)
{
    for (size_t i = 0; i < config->state->n_keys; i++) {
        const struct config_def *def = &config->state->keys[i].def;

        if ((def->redis != NULL && strcasecmp(def->redis, name) == 0) ||
            (def->redis_old_name != NULL && strcasecmp(def->redis_old_name, name) == 0))
            return &config->state->keys[i];
    }
    return config_find(config, name);
}

struct config_key *config_find_in(const struct config *config, const char *section, const char *key)
{
    char name[CONFIG_NAME_MAX];

    snprintf(name, sizeof name, "%s.%s", section, key);
    return config_find(config, name);
}

void *config_values(const struct config *config, const struct config_table *table)
{
    for (size_t i = 0;; i++) {
        ASSERT(i < config->state->n_tables);
        if (config->state->tables[i] == table) return config->state->values[i];
    }
}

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

/* --- parsing ---------------------------------------------------------------------------------- */

int config_no_memory(struct error *error)
{
    return error_set(error, LOOM_E_NOMEM, "cannot load the configuration: out of memory");
}

int config_def_parse(const struct config_def *def, const char *text, struct option_value *ret,
                     struct error *error)
{
    /* config_resolve() computes a derived value later, when the other keys are known. */
    if (config_derived_form(def, text) != NULL) {
        *ret = (struct option_value){.type = def->option.type};
        return 0;
    }
    size_t n_digits = strspn(text, "0123456789");

    if (def->takes_percent && n_digits > 0 && strcmp(text + n_digits, "%") == 0)
        return error_set(error, LOOM_E_CONFIG, CONFIG_PERCENT_ERROR);
    struct loom_option option = def->option;

    /* An error uses it as the example. */
    if (def->automatic != NULL)
        option.default_value = option.type != LOOM_OPT_SIZE ? "16"
                               : option.max < (1 << 30)     ? "16KiB"
                                                            : "1GiB";
    int rc = option_parse(&option, text, ret, error);

    return rc == 0 && def->verify != NULL ? def->verify(ret, error) : rc;
}

/* --- changes ---------------------------------------------------------------------------------- */

int config_stage(struct config_key *key, const char *text, struct config_change *ret,
                 struct error *error)
{
    struct option_value value = {0};
    char canonical[OPTION_TEXT_MAX], *copy;
    int rc = config_def_parse(&key->def, text, &value, error);

    if (rc != 0) return rc;
    const char *derived = config_derived_form(&key->def, text);

    copy = mem_strdup(MEM_CONFIG,
                      derived ? derived : option_format(&value, canonical, sizeof canonical));
    if (copy == NULL) return error_set(error, LOOM_E_NOMEM, "out of memory");
    if (value.type == LOOM_OPT_STR) value.as.text = copy;
    *ret = (struct config_change){key, value, copy};
    return 0;
}

void config_swap(struct config_change *change)
{
    struct config_key *key = change->key;
    struct config_change previous = {key, key->value, key->text};

    key->value = change->value;
    key->text = change->text;
    if (key->values != NULL) option_store(&key->def.option, key->values, &key->value);
    *change = previous;
}

int config_correct(struct config *config, const char *name, uint64_t value, struct error *error)
{
    struct option_value typed = {config_find(config, name)->def.option.type, .as.integer = value};
    char text[32];

    return config_correct_text(config, name, option_format(&typed, text, sizeof text), error);
}

int config_correct_locked(struct config_key *key, const char *text, struct error *error)
{
    struct config_change change;
    int rc = config_stage(key, text, &change, error);

    if (rc == 0) config_swap(&change);
    if (rc == 0) mem_free(MEM_CONFIG, change.text);
    return rc;
}

int config_correct_text(struct config *config, const char *name, const char *text,
                        struct error *error)
{
    config_lock(config);
    int rc = config_correct_locked(config_find(config, name), text, error);

    config_unlock(config);
    return rc;
}

bool config_is_live(const struct config *config, const struct config_key *key)
{
    if (key->plugin == NULL) return key->def.apply != NULL;
    if (plugin_is_node_wide(key->plugin)) return true; /* A new instance replaces the old one. */
    return key->def.scope == CONFIG_CLUSTER_WIDE || (key->def.option.flags & LOOM_OPTION_LIVE) ||
           !config_uses(config, key->plugin);
}

const char *config_why_unused(const struct config *config, const struct config_key *key)
{
    const struct config_state *state = config->state;

    for (size_t i = 0; i < state->n_tables; i++)
        if (state->values[i] == key->values && state->tables[i]->why_unused != NULL)
            return state->tables[i]->why_unused(config, key);
    return NULL;
}

/* config_check_used() refuses a change that would have no effect. */
static int config_check_used(const struct config *config, const struct config_change *change,
                             struct error *error)
{
    const char *why = config_why_unused(config, change->key);

    if (why == NULL || option_equal(&change->value, &change->key->value)) return 0;
    return error_set(error, LOOM_E_CONFIG, "[%s] %s has no effect, because %s",
                     change->key->def.section, change->key->def.option.key, why);
}

int config_verify(struct config *config, struct config_change *changes, size_t n,
                  struct error *error)
{
    const struct config_state *state = config->state;
    struct config_change limit = {.key = config_find(config, "storage.max_memory")};
    int rc;

    for (size_t i = 0; i < n; i++) config_swap(&changes[i]);
    if (limit.key != NULL) { /* The checks must see the limit that the changes lead to. */
        limit = (struct config_change){limit.key, limit.key->value, limit.key->text};
        config_resolve(config, &limit);
        config_swap(&limit);
    }
    rc = config_collect(config, config_check_fixed_settings(config, error), error);
    for (size_t i = 0; i < state->n_tables && rc == 0; i++)
        if (state->tables[i]->check != NULL)
            rc = config_collect(config, state->tables[i]->check(config, error), error);
    if (limit.key != NULL) config_swap(&limit);
    for (size_t i = 0; i < n; i++) config_swap(&changes[i]);
    return rc;
}

static int config_try_key(const struct config *config, const struct config_key *key,
                          struct error *error)
{
    if (key->plugin != NULL && config_uses(config, key->plugin))
        return config_check_option(config, key, error);
    return key->def.can_apply != NULL ? key->def.can_apply(config->state->server, error) : 0;
}

static int config_notify_change(const struct config *config, const struct config_change *change,
                                struct error *error)
{
    const struct config_state *state = config->state;

    if (state->on_change == NULL) return 0;
    /* A rollback passes no error, and must not try a new build again. */
    if (option_equal(&change->value, &change->key->value) && !change->key->def.always_applied &&
        (error == NULL || !state->selects_renewed[change->key - state->keys]))
        return 0;
    if (state->is_trial) return error != NULL ? config_try_key(config, change->key, error) : 0;
    return state->on_change(state->arg, change->key, error);
}

/* setter_turn() orders the setters of one change. The setters of limits and policies come last. A
 * section's setter precedes the others of its kind, because it may apply related keys with it. */
#define SETTER_TURNS 4
static int setter_turn(const struct config_def *def)
{
    return (def->can_evict ? 2 : 0) + (def->with_section ? 0 : 1);
}

int config_commit(struct config *config, struct config_change *changes, size_t n,
                  enum config_origin origin, size_t *ret_at, struct error *error)
{
    for (size_t i = 0; i < n; i++) config_resolve(config, &changes[i]);
    int rc = config_verify(config, changes, n, error);
    enum config_origin old_origins[CONFIG_DEFS_MAX];
    size_t order[CONFIG_DEFS_MAX], n_ordered = 0, n_notified = 0;

    *ret_at = n - 1;
    for (size_t i = 0; i < n && rc == 0; i++)
        if ((rc = config_check_used(config, &changes[i], error)) != 0) *ret_at = i;
    if (rc != 0) return rc;
    for (size_t i = 0; i < n; i++) {
        config_swap(&changes[i]);
        old_origins[i] = changes[i].key->origin;
        changes[i].key->origin = origin;
    }
    for (int turn = 0; turn < SETTER_TURNS; turn++)
        for (size_t i = 0; i < n; i++)
            if (setter_turn(&changes[i].key->def) == turn) order[n_ordered++] = i;
    while (n_notified < n_ordered && rc == 0)
        rc = config_notify_change(config, &changes[order[n_notified++]], error);
    if (rc == 0 && !config->state->is_trial) {
        config_derive(config);
        return 0;
    }
    for (size_t i = 0; i < n; i++) {
        config_swap(&changes[i]);
        changes[i].key->origin = old_origins[i];
    }
    for (size_t i = 0; i < n_notified; i++) config_notify_change(config, &changes[order[i]], NULL);
    *ret_at = order[n_notified - 1];
    return rc;
}

/* --- settings whose value is "auto" or a percentage (see automatic() in config_table.h) ------- */

#define AUTO "auto"

/* percent_of() returns the number of a text such as "10%", or -1 if the text has another form. */
static int percent_of(const char *text)
{
    size_t n = strspn(text, "0123456789");
    long percent = n >= 1 && n <= 3 && strcmp(text + n, "%") == 0 ? strtol(text, NULL, 10) : -1;

    return percent <= 100 ? (int)percent : -1;
}

const char *config_derived_form(const struct config_def *def, const char *text)
{
    if (def->automatic != NULL && strcasecmp(text, AUTO) == 0) return AUTO;
    return def->takes_percent && percent_of(text) >= 0 ? text : NULL;
}

bool config_is_derived(const struct config_key *key)
{
    return config_derived_form(&key->def, key->text) != NULL;
}

static uint64_t requested_by(const struct config *config, const struct config_def *def,
                             const char *text)
{
    struct option_value value = {0};
    int percent = percent_of(text);

    if (config_derived_form(def, text) != NULL)
        return percent < 0 ? def->automatic(config)
                           : config->storage.max_memory_bytes * (uint64_t)percent / 100;
    config_def_parse(def, text, &value, &(struct error){0});
    return value.as.integer;
}

uint64_t config_requested(const struct config *config, const struct config_key *key)
{
    return requested_by(config, &key->def, key->text);
}

void config_resolve(const struct config *config, struct config_change *change)
{
    const struct config_def *def = &change->key->def;

    if (config_derived_form(def, change->text) == NULL && def->fit == NULL) return;
    uint64_t value = requested_by(config, def, change->text);

    change->value.as.integer = def->fit != NULL ? def->fit(config, value) : value;
}

static void derive_key(struct config *config, struct config_key *key)
{
    const struct config_state *state = config->state;
    struct config_change change = {key, key->value, key->text};

    if (state->is_loaded && key->def.apply == NULL) return;
    config_resolve(config, &change);
    if (option_equal(&change.value, &key->value)) return;
    config_swap(&change);
    if (state->server != NULL) key->def.apply(state->server, NULL);
}

void config_derive(struct config *config)
{
    struct config_key *first = config_find(config, "storage.max_memory");

    if (first != NULL) derive_key(config, first); /* The other keys depend on this one. */
    for (size_t i = 0; i < config->state->n_defs; i++) derive_key(config, &config->state->keys[i]);
}
