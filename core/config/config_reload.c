/* This file reloads the configuration file on SIGHUP. Each changed setting is applied, or is
 * reported as needing a restart. */
#include <string.h>

#include "core/base/mem.h"
#include "core/base/text.h"
#include "core/config/config_builds.h"
#include "core/config/config_private.h"
#include "core/plugin/builds.h"

struct reload {
    struct config *config;
    /* The current file, plus the environment and command line from startup. */
    struct ini sources;
    /* The keys that have a different value in these sources. */
    struct config_change changes[CONFIG_KEYS_MAX];
    enum config_origin origins[CONFIG_KEYS_MAX];
    size_t n;
    struct text applied; /* The reports of the applied changes, each with its NUL. */
    void (*report)(void *arg, enum loom_log_level level, const char *message);
    void *arg;
};

/* reload_stage() collects the changed keys. It validates all live changes together before any of
 * them is applied. */
static int reload_stage(struct reload *r, struct error *error)
{
    struct config_change live[CONFIG_DEFS_MAX];
    size_t n_live = 0;
    struct config_change own_limit = {0};
    const struct config_state *state = r->config->state;

    /* Start with the plugins' keys, so that a newly selected plugin starts with its new options. */
    for (size_t i = 0; i < state->n_keys; i++) {
        struct config_key *key = &r->config->state->keys[(state->n_defs + i) % state->n_keys];
        if (key->def.section == NULL) continue;
        struct config_change *change = &r->changes[r->n];
        const char *text = config_source_text(&r->sources, &key->def, &r->origins[r->n]);
        int rc = config_stage(key, text, change, error);
        if (rc == LOOM_E_CONFIG && state->errors->n > 0) continue; /* It has been reported. */
        if (rc != 0) return rc;
        /* The cluster may use other values than the file, which must be valid by itself. */
        bool is_in_doubt =
            config_needs_agreement(r->config, key) &&
            (key->origin | key->loaded_origin | r->origins[r->n]) != CONFIG_FROM_DEFAULT;

        if (strcmp(change->text, key->loaded) == 0 && !is_in_doubt) {
            /* Record the origin even though the value is unchanged. A required option may be set to
             * exactly its example value, and must then count as set. */
            if (key->plugin != NULL && key->origin == CONFIG_FROM_DEFAULT)
                key->origin = r->origins[r->n];
            /* The file's database limits must fit its own limit, and not that of a CONFIG SET. */
            if (config_is_clustered(r->config) && strcmp(key->name, "storage.max_memory") == 0) {
                config_resolve(r->config, change);
                own_limit = (struct config_change){key, change->value, key->loaded};
            }
            mem_free(MEM_CONFIG, change->text);
            continue;
        }
        if (key->def.apply != NULL) live[n_live++] = *change;
        r->n++;
    }
    if (own_limit.key != NULL) live[n_live++] = own_limit;
    return config_verify(r->config, live, n_live, error);
}

static int reload_remember(struct config_key *key, const char *text, enum config_origin origin,
                           struct error *error)
{
    char *loaded = mem_strdup(MEM_CONFIG, text);

    if (loaded == NULL) return config_no_memory(error);
    mem_free(MEM_CONFIG, key->loaded);
    key->loaded = loaded;
    key->loaded_origin = origin;
    return 0;
}

static bool is_lower_limit(const struct config *config, struct config_change change)
{
    if (!change.key->def.can_evict || change.key->def.option.type == LOOM_OPT_STR) return false;
    config_resolve(config, &change);
    /* The subtraction turns 0, which means no limit, into the highest value. */
    return change.value.as.integer - 1 < change.key->value.as.integer - 1;
}

/* reload_check_agreed() refuses an unknown policy. It also refuses a member's lower limit, which
 * takes effect at once, while a policy or a database limit that may keep its keys still waits. */
static int reload_check_agreed(const struct reload *r, struct error *error)
{
    const struct config_key *lower = NULL, *agreed = NULL;

    for (const struct config_change *change = r->changes; change < r->changes + r->n; change++) {
        const struct config_key *key = change->key;
        const struct ini_entry *at = ini_find(&r->sources, key->def.section, key->def.option.key);
        const char *text = change->text;

        if (!config_needs_agreement(r->config, key) && is_lower_limit(r->config, *change))
            lower = key;
        if (!config_needs_agreement(r->config, key) || !key->def.can_evict) continue;
        if (strcmp(text, key->text) != 0 && (key->is_pending || strcmp(text, key->loaded) != 0))
            agreed = key;
        if (at != NULL && key->def.option.type == LOOM_OPT_STR && *text != '\0' &&
            config_load_plugin(r->config, PLUGIN_EVICTION, config_policy_plugin(text),
                               &(const struct plugin *){0}, error))
            return option_wrap(error, at->location, key->def.section, key->def.option.key, text);
    }
    if (lower == NULL || agreed == NULL) return 0;
    return error_set(error, LOOM_E_CONFIG,
                     "the lower %s would take effect at once, and could evict keys before the "
                     "cluster uses the new %s. Use two steps: first change %s on all members, and "
                     "then lower %s",
                     lower->name, agreed->name, agreed->name, lower->name);
}

/* reload_defer() takes the keys that wait for an agreement out of the changes. The cluster plugin
 * finds their new values in `loaded`. */
static int reload_defer(struct reload *r, struct error *error)
{
    size_t n_left = 0;
    char message[512];
    int rc = 0;

    for (size_t i = 0; i < r->n; i++) {
        struct config_change change = r->changes[i];

        if (!config_needs_agreement(r->config, change.key)) {
            r->origins[n_left] = r->origins[i];
            r->changes[n_left++] = change;
            continue;
        }
        bool is_new = strcmp(change.text, change.key->loaded) != 0 ||
                      change.key->loaded_origin != r->origins[i];

        snprintf(message, sizeof message,
                 "configuration reload: [%s] %s = %.200s was read as a cluster-wide edit",
                 change.key->def.section, change.key->def.option.key, change.text);
        change.key->is_pending |= is_new;
        if (rc == 0 && is_new &&
            (rc = reload_remember(change.key, change.text, r->origins[i], error)) == 0)
            r->report(r->arg, LOOM_LOG_INFO, message);
        mem_free(MEM_CONFIG, change.text);
    }
    r->n = n_left;
    return rc;
}

/* reload_span() returns the number of changes, starting at `first`, that must be applied together,
 * such as a certificate and its private key, or the options of an exporter. */
static size_t reload_span(const struct reload *r, size_t first, size_t n)
{
    size_t end = first;

    while (end < n && r->changes[end].key->def.with_section &&
           strcmp(r->changes[end].key->def.section, r->changes[first].key->def.section) == 0)
        end++;
    return end > first ? end - first : 1;
}

/* reload_apply() applies n changes together and reports the outcome. It fails only with
 * LOOM_E_NOMEM. A refused change is only reported, and the next reload tries it again. */
static int reload_apply(struct reload *r, size_t first, size_t n, struct error *error)
{
    struct config_change *changes = &r->changes[first];
    enum loom_log_level level = LOOM_LOG_WARN;
    const char *outcome = changes->key->def.is_permanent
                              ? "cannot be applied: the first start has fixed this setting"
                              : "cannot be applied without a restart";
    struct error why = {0};
    char message[768];
    size_t at;

    if (config_is_live(r->config, changes->key)) {
        int rc = config_commit(r->config, changes, n, r->origins[first], &at, &why);
        level = rc == 0 ? LOOM_LOG_INFO : LOOM_LOG_ERROR;
        outcome = rc == 0 ? "was applied" : "cannot be applied: ";
    }
    for (size_t i = 0; i < n; i++) {
        struct config_key *key = changes[i].key;
        const char *text = level == LOOM_LOG_INFO ? key->text : changes[i].text;

        snprintf(message, sizeof message, "configuration reload: [%s] %s = %.200s %s%.300s",
                 key->def.section, key->def.option.key, key->def.secret ? "***" : MASKED(text),
                 outcome, why.text);
        if (level != LOOM_LOG_INFO) {
            r->report(r->arg, level, message);
            continue;
        }
        text_add_bytes(&r->applied, message, strlen(message) + 1);
        key->origin = r->origins[first + i];
        if (reload_remember(key, text, key->origin, error) != 0) return LOOM_E_NOMEM;
    }
    return why.code == LOOM_E_NOMEM ? config_no_memory(error) : 0;
}

static int reload_apply_each(struct reload *r, size_t first, size_t end, struct error *error)
{
    int rc = 0;

    for (size_t i = first; i < end && rc == 0; i += reload_span(r, i, end))
        rc = reload_apply(r, i, reload_span(r, i, end), error);
    return rc;
}

/* reload_apply_all() applies the limits and policies together, because one of these changes without
 * the others could evict keys that must be kept. Other keys must fit into the limits, so they come
 * before a lower limit and after a higher one. The options of plugins always come first. */
static int reload_apply_all(struct reload *r, struct error *error)
{
    size_t end = r->n, n_before = 0;
    bool has_lower = false;

    for (size_t i = r->n; i-- > 0;) {
        const struct config_change change = r->changes[i];
        enum config_origin origin = r->origins[i];

        if (!change.key->def.can_evict) continue;
        has_lower |= is_lower_limit(r->config, change);
        end--;
        memmove(&r->changes[i], &r->changes[i + 1], (end - i) * sizeof change);
        memmove(&r->origins[i], &r->origins[i + 1], (end - i) * sizeof origin);
        r->changes[end] = change;
        r->origins[end] = origin;
    }
    while (n_before < end && (has_lower || r->changes[n_before].key->plugin != NULL)) n_before++;
    int rc = reload_apply_each(r, 0, n_before, error);

    if (rc == 0 && end < r->n) rc = reload_apply(r, end, r->n - end, error);
    return rc != 0 ? rc : reload_apply_each(r, n_before, end, error);
}

static void report_old_build(const struct reload *r, struct error *why)
{
    error_wrap(why, "configuration reload: the previous build of a plugin is still in use");
    r->report(r->arg, LOOM_LOG_WARN, why->text);
}

/* reload_builds() loads the rebuilt plugins. A build that is refused does not stop the reload. */
static void reload_builds(const struct reload *r)
{
    struct error why;

    if (config_renew_file(r->config, NULL, &why) != 0) report_old_build(r, &why);
    for (size_t i = 0; i < registry_count(r->config->registry); i++) {
        const struct plugin *plugin = registry_at(r->config->registry, i);

        if (plugin_can_swap(plugin) || !registry_is_outdated(plugin)) continue;
        error_set(&why, LOOM_E_STATE, "the new build of %s needs a restart", plugin->section);
        report_old_build(r, &why);
    }
}

/* reload_finish() reports the applied changes last, because a module completes some of them. */
static void reload_finish(struct reload *r, bool has_succeeded)
{
    const struct config_state *state = r->config->state;
    struct error why;

    for (size_t i = 0; i < state->n_tables && has_succeeded; i++)
        if (state->tables[i]->reloaded != NULL && state->server != NULL &&
            state->tables[i]->reloaded(state->server, &r->sources, &why) != 0)
            r->report(r->arg, LOOM_LOG_ERROR, why.text);
    for (size_t at = 0; at < r->applied.used; at += strlen(r->applied.at + at) + 1)
        r->report(r->arg, LOOM_LOG_INFO, r->applied.at + at);
    text_free(&r->applied);
}

void config_on_reload(struct config *config, struct server *server)
{
    config->state->server = server;
}

int config_reload(struct config *config,
                  void (*report)(void *arg, enum loom_log_level level, const char *message),
                  void *arg, struct error *error)
{
    const struct ini *at_start = &config->state->sources;
    struct reload r = {.config = config, .report = report, .arg = arg};
    struct ini_errors errors = {.report = report, .arg = arg};
    struct error refusal;
    int rc;

    config_lock(config);
    config->state->reloading = &r.sources;
    config->state->errors = &errors;
    rc = at_start->file ? ini_load(at_start->file, &errors, &r.sources, error) : 0;
    for (size_t i = 0; i < at_start->n && rc == 0; i++)
        if (at_start->entries[i].rank != CONFIG_FROM_FILE &&
            at_start->entries[i].line != CONFIG_SECRET_LINE)
            rc = ini_add(&r.sources, &at_start->entries[i], error);
    if (rc == 0) reload_builds(&r);
    if (rc == 0) rc = config_read_secrets(config, &r.sources, error);
    if (rc == 0) rc = config_check_entries(config, &r.sources, error);
    if (rc == 0) rc = config_check_plugins(config, &r.sources, error);
    if (rc == 0) rc = config_adopt_plugins(config, error);
    if (rc == 0) rc = reload_stage(&r, error);
    rc = ini_errors_end(&errors, rc, error);
    config->state->errors = NULL;
    if (rc == 0) rc = reload_check_agreed(&r, error);
    if (rc == 0) rc = config_foresee(config, r.changes, r.n, error);
    if (rc == 0) rc = reload_defer(&r, error);
    if (rc == 0) rc = reload_apply_all(&r, error);
    if (config_settle_builds(config, rc, &refusal) != rc) report_old_build(&r, &refusal);
    reload_finish(&r, rc == 0);
    config->state->reloading = NULL;
    config_unlock(config);
    for (size_t i = 0; i < r.n; i++) mem_free(MEM_CONFIG, r.changes[i].text);
    ini_free(&r.sources);
    return rc;
}
