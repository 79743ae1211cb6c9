/* This file replaces plugins with their new builds (see config_builds.h). */
#include "core/config/config_builds.h"

#include <string.h>

#include "core/base/log.h"
#include "core/base/mem.h"
#include "core/config/config_private.h"
#include "core/plugin/builds.h"
#include "core/plugin/safety.h"

/* key_for() finds the key of an option among those of all builds, or adds a hidden one. */
static struct config_key *key_for(struct config_state *state, const struct plugin *build,
                                  const struct loom_option *option)
{
    struct config_key *key;

    for (key = state->keys; key < state->keys + state->n_keys; key++)
        if (key->plugin != NULL && strcmp(key->plugin->section, build->section) == 0 &&
            strcmp(key->def.option.key, option->key) == 0)
            return key;
    key = config_insert_key(state, state->n_keys, &(struct config_def){.option = *option});
    if (key != NULL) key->plugin = build;
    return key;
}

/* stage_option() parses the present value by the rules of another build. */
static int stage_option(struct config_state *state, const struct plugin *build,
                        const struct loom_option *option, struct config_change *ret,
                        char **ret_loaded, struct error *error)
{
    struct config_key *key = key_for(state, build, option), parsed = {.def.option = *option};

    if (key == NULL)
        return error_set(error, LOOM_E_LIMIT, "too many settings: the limit is %d",
                         CONFIG_KEYS_MAX);
    bool is_default = key->origin == CONFIG_FROM_DEFAULT;

    if (config_stage(&parsed, is_default ? option->default_value : key->text, ret, error) != 0)
        return error_wrap(error, "the new build of %s refuses the present value of its option %s",
                          build->section, option->key);
    ret->key = key;
    *ret_loaded = mem_strdup(MEM_CONFIG, is_default ? ret->text : key->loaded);
    return *ret_loaded != NULL ? 0 : config_no_memory(error);
}

/* switch_build() makes `build` the current build of plugin i, or changes nothing. The key of an
 * option that it lacks is only hidden, because the other build may be restored. */
static int switch_build(struct config *config, size_t i, const struct plugin *build,
                        struct error *error)
{
    struct config_state *state = config->state;
    struct config_change changes[OPTIONS_MAX] = {{0}};
    char *loaded[OPTIONS_MAX] = {NULL};
    size_t n = options_count(build->options);
    int rc = 0;

    for (size_t k = 0; rc == 0 && k < n; k++)
        rc = stage_option(state, build, &build->options[k], &changes[k], &loaded[k], error);
    for (size_t k = 0; rc == 0 && k < state->n_keys; k++) {
        if (state->keys[k].plugin != registry_at(config->registry, i)) continue;
        state->keys[k].def.section = NULL;
        state->keys[k].name[0] = '\0';
    }
    for (size_t k = 0; k < n; k++) {
        struct config_key *key = changes[k].key;

        mem_free(MEM_CONFIG, rc == 0 ? key->loaded : loaded[k]);
        if (rc == 0) {
            key->plugin = build;
            key->loaded = loaded[k];
            key->def.section = build->section;
            key->def.option = build->options[k];
            key->def.scope = config_scope_of(build, &build->options[k]);
            key->def.secret |= (build->options[k].flags & LOOM_OPTION_SECRET) != 0;
            snprintf(key->name, sizeof key->name, "%.60s.%.47s", build->section,
                     build->options[k].key);
            config_swap(&changes[k]);
        }
        mem_free(MEM_CONFIG, changes[k].text);
    }
    if (rc != 0) return rc;
    state->plugins[i]->n_keys = n;
    registry_set_build(i, build);
    return 0;
}

enum plugin_kind config_kind_selected(const struct config_key *key)
{
    if (key == NULL || key->def.apply == NULL) return PLUGIN_KINDS;
    if (strcmp(key->name, "discovery.plugin") == 0) return PLUGIN_DISCOVERY;
    if (strcmp(key->name, "exporter.plugins") == 0) return PLUGIN_EXPORTER;
    return option_lists_word("policy, policies", key->def.option.key) ? PLUGIN_EVICTION
                                                                      : PLUGIN_KINDS;
}

static int renew_plugin(struct config *config, size_t i, struct error *error)
{
    const struct plugin *old = registry_at(config->registry, i), *build = NULL;
    struct config_state *state = config->state;

    if (!plugin_can_swap(old) || state->replaced[i] != NULL || !registry_is_outdated(old)) return 0;
    int rc = config_adopt_plugins(config, error);

    if (rc == 0) rc = registry_load_build(old, &build, error);
    if (rc == 0) rc = switch_build(config, i, build, error);
    if (rc == 0) state->replaced[i] = old;
    for (size_t k = 0; rc == 0 && k < state->n_defs; k++)
        state->selects_renewed[k] |= config_kind_selected(&state->keys[k]) == old->kind;
    return rc;
}

int config_renew_named(struct config *config, const struct config_pair *pair, struct error *error)
{
    char word[CONFIG_NAME_MAX] = "", value[OPTION_TEXT_MAX] = "";
    const char *names = value;
    int rc = 0;

    if (pair->name.len >= sizeof word || pair->value.len >= sizeof value) return 0;
    memcpy(word, pair->name.data, pair->name.len);
    memcpy(value, pair->value.data, pair->value.len);
    enum plugin_kind kind = slice_is(pair->name, "maxmemory-policy")
                                ? PLUGIN_EVICTION
                                : config_kind_selected(config_find(config, word));

    while (kind != PLUGIN_KINDS && option_next_word(&names, word, sizeof word))
        for (size_t i = 0; rc == 0 && i < registry_count(config->registry); i++) {
            const struct plugin *plugin = registry_at(config->registry, i);
            const char *name = kind == PLUGIN_EVICTION ? config_policy_plugin(word) : word;

            if (plugin->kind == kind && strcmp(plugin->name, name) == 0)
                rc = renew_plugin(config, i, error);
        }
    return rc;
}

int config_renew_file(struct config *config, const char *file, struct error *error)
{
    int rc = 0;

    /* One invalid file does not keep the others from being loaded. */
    for (size_t i = 0; i < registry_count(config->registry); i++)
        if ((file == NULL || registry_is_from(registry_at(config->registry, i), file)) &&
            renew_plugin(config, i, error) != 0)
            rc = LOOM_E_CONFIG;
    return rc;
}

int config_foresee(struct config *config, struct config_change *changes, size_t n,
                   struct error *error)
{
    const struct config_state *state = config->state;

    if (safety_hooks.foresee == NULL || state->server == NULL) return 0;
    for (size_t i = 0; i < n; i++) config_swap(&changes[i]);
    for (size_t i = 0; i < n; i++)
        if (!option_equal(&changes[i].value, &changes[i].key->value))
            safety_hooks.foresee(config, changes[i].key, error);
    for (size_t i = 0; i < state->n_defs; i++)
        if (state->selects_renewed[i]) safety_hooks.foresee(config, &state->keys[i], error);
    for (size_t i = n; i-- > 0;) config_swap(&changes[i]);
    return safety_hooks.foresee(config, NULL, error);
}

void config_restore_build(struct config *config, const struct plugin *build)
{
    struct error error;
    size_t i = 0;

    while (strcmp(registry_at(config->registry, i)->section, build->section) != 0) i++;
    if (registry_at(config->registry, i) != build && switch_build(config, i, build, &error) != 0)
        LOG_ERROR("plugin", "cannot restore the options of the previous build: %s", error.text);
}

int config_settle_builds(struct config *config, int rc, struct error *error)
{
    struct config_state *state = config->state;

    for (size_t i = 0; rc == 0 && state->server != NULL && i < state->n_defs; i++)
        if (state->selects_renewed[i]) rc = state->keys[i].def.apply(state->server, error);
    memset(state->selects_renewed, 0, sizeof state->selects_renewed);
    for (size_t i = 0; i < registry_count(config->registry); i++) {
        const struct plugin *build = registry_at(config->registry, i), *old = state->replaced[i];

        if (old == NULL) continue;
        state->replaced[i] = NULL;
        if (rc != 0 && !config_uses(config, build)) config_restore_build(config, old);
        else
            LOG_INFO("plugin", "new build loaded: %s version %s from %s", build->section,
                     build->version, build->file);
    }
    return rc;
}
