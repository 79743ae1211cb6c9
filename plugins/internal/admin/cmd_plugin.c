/* This file implements PLUGIN, which lists, describes, loads and swaps plugins.
 *
 * A plugin has either one instance or one per partition. The reported numbers are sums over its
 * instances. */
#include <ctype.h>
#include <stdio.h>
#include <string.h>

#include "core/config/config_builds.h"
#include "core/plugin/attribution.h"
#include "core/plugin/builds.h"
#include "core/plugin/bundled.h"
#include "core/plugin/host.h"
#include "core/plugin/options.h"
#include "core/server/cmd_defs.h"
#include "plugins/internal/admin/admin.h"
#include "plugins/internal/common/reply_helpers.h"
#include "plugins/internal/plugin_safety/libraries.h"

#define SWAP_OPTIONS_MAX 32u

/* ---- sums over the instances ----------------------------------------------------------------- */

struct counted {
    /* This is a copy, because the instance may be destroyed. */
    char name[PLUGIN_COUNTER_NAME_MAX];
    uint64_t value;
};

struct gathered {
    const struct plugin *plugin;
    uint32_t n_instances;
    uint64_t bytes;
    struct counted counters[PLUGIN_COUNTERS_MAX];
    uint32_t n_counters;
    uint64_t n_faults;
};

static void add_counter(struct gathered *g, const struct plugin_counter *counter)
{
    uint32_t i = 0;

    while (i < g->n_counters && strcmp(g->counters[i].name, counter->name) != 0) i++;
    if (i == PLUGIN_COUNTERS_MAX) return;
    if (i == g->n_counters) {
        snprintf(g->counters[i].name, sizeof g->counters[i].name, "%s", counter->name);
        g->n_counters++;
    }
    g->counters[i].value += LOAD_RELAXED(counter->value);
}

static void gather(void *arg, const struct plugin_instance *instance)
{
    struct gathered *g = arg;
    int64_t bytes = LOAD_RELAXED(instance->used_bytes);

    if (instance->plugin != g->plugin) return;
    g->n_instances++;
    g->n_faults += LOAD_RELAXED(instance->n_faults);
    if (bytes > 0) g->bytes += (uint64_t)bytes;
    for (uint32_t i = 0; i < plugin_instance_counters(instance); i++)
        add_counter(g, instance->counters[i]);
}

/* ---- replies --------------------------------------------------------------------------------- */

#define IDENTITY 7
static void reply_identity(struct reply *reply, const struct plugin *plugin)
{
    reply_pair_text(reply, "name", plugin->name);
    reply_pair_text(reply, "kind", plugin_kind_name(plugin->kind));
    reply_pair_text(reply, "version", plugin->version);
    reply_pair_text(reply, "vendor", plugin->vendor);
    reply_pair_text(reply, "license", plugin->license);
    reply_pair_text(reply, "about", plugin->about);
    reply_pair_text(reply, "file", plugin->file);
}

static void reply_options(struct reply *reply, const struct config *config,
                          const struct plugin *plugin)
{
    /* If the options belong to the sections, the plugin itself has no values. */
    size_t n = plugin_kind_has_sections(plugin->kind) ? 0 : options_count(plugin->options);

    reply_map(reply, n);
    for (size_t i = 0; i < n; i++) {
        const struct loom_option *option = &plugin->options[i];
        const struct config_key *key = config_find_in(config, plugin->section, option->key);

        reply_pair_text(reply, option->key,
                        MASKED(option_shown(option, key ? key->text : option->default_value)));
    }
}

static void reply_plugin(struct reply *reply, const struct config *config,
                         const struct plugin *plugin)
{
    struct gathered g = {.plugin = plugin};
    bool is_outdated = registry_is_outdated(plugin);

    plugin_instances_each(config->registry, gather, &g);
    reply_map(reply, IDENTITY + 6u + is_outdated);
    reply_identity(reply, plugin);
    reply_pair_int(reply, "instances", g.n_instances);
    reply_pair_int(reply, "memory-bytes", (int64_t)g.bytes);
    reply_pair_int(reply, "faults", (int64_t)g.n_faults);
    reply_pair_int(reply, "slow-calls", (int64_t)LOAD_RELAXED(attribution_record(plugin)->n_slow));
    reply_text(reply, "options");
    reply_options(reply, config, plugin);
    reply_text(reply, "counters");
    reply_map(reply, g.n_counters);
    for (uint32_t i = 0; i < g.n_counters; i++) {
        reply_pair_int(reply, g.counters[i].name, (int64_t)g.counters[i].value);
    }
    if (is_outdated) reply_pair_int(reply, "file-changed", 1);
}

/* loaded_plugin_at() returns the i-th loaded plugin, or NULL after the last. The registry's plugins
 * come before the bundled ones. */
static const struct plugin *loaded_plugin_at(const struct config *config, size_t i)
{
    if (i < registry_count(config->registry)) return registry_at(config->registry, i);
    i -= registry_count(config->registry);
    BUNDLED_EACH (entry)
        if (bundled_plugin(entry) != NULL && i-- == 0) return bundled_plugin(entry);
    return NULL;
}

static void run_list(struct call *call)
{
    struct config *config = server_of(call)->config;
    size_t n = 0;

    config_lock(config);
    while (loaded_plugin_at(config, n) != NULL) n++;
    reply_array(call->reply, n);
    for (size_t i = 0; i < n; i++) {
        reply_map(call->reply, IDENTITY);
        reply_identity(call->reply, loaded_plugin_at(config, i));
    }
    config_unlock(config);
}

/* A plugin can be named as "sieve" or as "eviction.sieve". */
static bool is_named(const struct plugin *plugin, struct loom_slice name)
{
    return slice_is(name, plugin->name) || slice_is(name, plugin->section);
}

static void run_plugin_info(struct call *call)
{
    struct config *config = server_of(call)->config;
    const struct plugin *found = NULL;
    struct loom_slice name = call->argv[2];

    config_lock(config);
    for (size_t i = 0; (found = loaded_plugin_at(config, i)) != NULL; i++)
        if (is_named(found, name)) break;
    if (found != NULL) reply_plugin(call->reply, config, found);
    else call_error(call, "No such plugin '%.*s'", CMD_SHOWN(name, 128));
    config_unlock(config);
}

/* ---- loading and swapping -------------------------------------------------------------------- */

/* take_word() accepts only a plain name, so that a client can load only the files that the operator
 * put in plugins.path. */
static bool take_word(struct call *call, uint32_t arg, char ret[OPTION_KEY_MAX * 2])
{
    struct loom_slice word = call->argv[arg];

    snprintf(ret, OPTION_KEY_MAX * 2, "%.*s", CMD_SHOWN(word, OPTION_KEY_MAX * 2 - 1));
    if (strspn(ret, CONFIG_ID_LETTERS) == word.len) return true;
    call_error(call,
               "invalid name '%s': expected letters, digits, dots, dashes and underscores. A "
               "plugin's file must be in a directory of plugins.path",
               ret);
    return false;
}

/* check_started() fails if the file has a plugin that does not run and cannot be swapped in. */
static int check_started(const struct config *config, const char *file, struct error *error)
{
    static const char *const settings[PLUGIN_KINDS] = {[PLUGIN_STORAGE] = "[storage] backend",
                                                       [PLUGIN_COMMAND] = "[plugins] commands",
                                                       [PLUGIN_SOURCE] = "[source.NAME] plugin",
                                                       [PLUGIN_PROTOCOL] =
                                                           "[protocol.NAME] plugin"};

    for (size_t i = 0; i < registry_count(config->registry); i++) {
        const struct plugin *plugin = registry_at(config->registry, i);
        struct gathered g = {.plugin = plugin};

        if (plugin_can_swap(plugin) || !registry_is_from(plugin, file)) continue;
        plugin_instances_each(config->registry, gather, &g);
        if (g.n_instances == 0)
            return error_set(error, LOOM_E_UNSUPPORTED,
                             "restart needed: the file is loaded, but %s %s cannot start at run "
                             "time. Name it in %s and the file in [plugins] load, and restart the "
                             "node",
                             plugin_kind_noun(plugin->kind), plugin->name, settings[plugin->kind]);
        if (registry_is_outdated(plugin))
            return error_set(error, LOOM_E_UNSUPPORTED,
                             "restart needed: %s %s cannot be replaced at run time, so its "
                             "previous build is still in use",
                             plugin_kind_noun(plugin->kind), plugin->name);
    }
    return 0;
}

/* load_file() also adds the file to plugins.load, so that CONFIG REWRITE saves it. */
static int load_file(struct config *config, const struct config_pair *pair, size_t n_pairs,
                     size_t *ret_at, struct error *error)
{
    const char *file = pair->name.data;
    char files[OPTION_TEXT_MAX + OPTION_KEY_MAX * 2 + 2];
    int rc = 0;

    (void)n_pairs, (void)ret_at;
    config_lock(config);
    struct config_key *key = config_find(config, "plugins.load");
    bool is_new = !option_lists_word(key->text, file);

    snprintf(files, sizeof files, "%s%s%s", key->text, *key->text ? ", " : "", file);
    if (is_new && option_parse(&key->def.option, files, &(struct option_value){0}, error) != 0)
        rc = error_wrap(error, "cannot add %s to [plugins] load", file);
    if (rc == 0) rc = registry_load(config->registry, file, error);
    if (rc == 0) rc = config_adopt_plugins(config, error);
    if (rc == 0) rc = config_renew_file(config, file, error);
    if (rc == 0) rc = config_foresee(config, NULL, 0, error);
    rc = config_settle_builds(config, rc, error);
    if (rc == 0 && is_new && (rc = config_correct_text(config, key->name, files, error)) == 0)
        key->origin = CONFIG_FROM_CLIENT;
    if (rc == 0) rc = check_started(config, file, error);
    config_unlock(config);
    return rc;
}

static void run_plugin_load(struct call *call)
{
    char file[OPTION_KEY_MAX * 2];
    struct control_result r;

    if (!take_word(call, 2, file)) return;
    const struct config_pair pair = {slice_of_text(file), slice_of("", 0), false};

    if (!control_run(call, &(struct control_change){load_file, &pair, 1, true}, &r)) return;
    if (r.rc == 0) reply_ok(call->reply);
    else call_error(call, "%s", r.error.text);
}

/* set_plugin() applies a plugin's options and the last pair, which selects it, as one change. It
 * adds an exporter to the others, and renews only the named plugin. */
static int set_plugin(struct config *config, const struct config_pair *given, size_t n,
                      size_t *ret_at, struct error *error)
{
    struct config_pair pairs[SWAP_OPTIONS_MAX + 1], *choice = &pairs[n - 1];
    const char *name = given[n - 1].value.data;
    const struct plugin *plugin;
    char names[OPTION_TEXT_MAX];

    memcpy(pairs, given, n * sizeof *pairs);
    *ret_at = n - 1;
    config_lock(config);
    enum plugin_kind kind = config_kind_selected(config_find(config, choice->name.data));
    const char *listed = config->exporter.plugins;
    bool is_new = !option_lists_word(listed, name);
    int rc = config_load_plugin(
        config, kind, kind == PLUGIN_EVICTION ? config_policy_plugin(name) : name, &plugin, error);

    /* A swap to the running plugin asks for its new code, even if its own file is the same. */
    if (rc == 0 && !registry_is_outdated(plugin)) rc = libraries_check(plugin, error);
    if (rc == 0) rc = config_renew_named(config, choice, error);
    snprintf(names, sizeof names, "%s%s%s", listed, is_new && *listed != '\0' ? "," : "",
             is_new ? name : "");
    if (kind == PLUGIN_EXPORTER) choice->value = slice_of_text(names);
    if (rc == 0) rc = config_set_loaded(config, pairs, n, ret_at, error);
    config_unlock(config);
    return rc;
}

/* swap_plugin() takes the options from the call's words after the name. */
static void swap_plugin(struct call *call, enum plugin_kind kind, const char *name)
{
    static const char *const choosers[PLUGIN_KINDS] = {[PLUGIN_EVICTION] = "eviction.policy",
                                                       [PLUGIN_DISCOVERY] = "discovery.plugin",
                                                       [PLUGIN_EXPORTER] = "exporter.plugins"};
    struct config_pair pairs[SWAP_OPTIONS_MAX + 1];
    char keys[SWAP_OPTIONS_MAX][CONFIG_NAME_MAX];
    struct control_result r;
    size_t n = 0;

    if (choosers[kind] == NULL) {
        call_error(
            call,
            "the %s cannot be swapped at run time: set it in the configuration file and restart",
            plugin_kind_noun(kind));
        return;
    }
    for (uint32_t i = 4; i < call->argc; i += 2, n++) {
        snprintf(keys[n], sizeof keys[n], "%s.%s.%.*s", plugin_kind_name(kind),
                 kind == PLUGIN_EVICTION ? config_policy_plugin(name) : name,
                 CMD_SHOWN(call->argv[i], OPTION_KEY_MAX));
        pairs[n] = (struct config_pair){slice_of_text(keys[n]), call->argv[i + 1],
                                        admin_is_privileged(call)};
    }
    pairs[n++] = (struct config_pair){slice_of_text(choosers[kind]), slice_of_text(name), false};
    if (!control_run(call, &(struct control_change){set_plugin, pairs, n, kind != PLUGIN_EVICTION},
                     &r))
        return;
    if (r.rc == CONFIG_E_AGREEMENT) admin_settings()->change(call, pairs, n, SETTINGS_REPEATED);
    else if (r.rc == 0 && kind == PLUGIN_DISCOVERY) control_reply(call, r.n_earlier_swaps);
    else if (r.rc == 0) reply_ok(call->reply);
    else if (r.at + 1 < n) call_error(call, "%s: %s", keys[r.at], r.error.text);
    else call_error(call, "%s", r.error.text);
}

static void run_plugin_swap(struct call *call)
{
    char kind_name[OPTION_KEY_MAX * 2], name[OPTION_KEY_MAX * 2];
    enum plugin_kind kind;

    if (!take_word(call, 2, kind_name) || !take_word(call, 3, name)) return;
    for (char *c = kind_name; *c != '\0'; c++) *c = (char)tolower((unsigned char)*c);
    uint32_t n_words = call->argc - 4;

    if (!plugin_kind_of(kind_name, &kind) || n_words % 2 != 0 || n_words > 2 * SWAP_OPTIONS_MAX) {
        call_error(call,
                   "invalid arguments for PLUGIN SWAP: expected eviction, discovery or exporter, a "
                   "plugin name, and up to %u pairs of words such as: depth 2",
                   SWAP_OPTIONS_MAX);
        return;
    }
    swap_plugin(call, kind, name);
}

/* These commands are not allowed in MULTI, because the configuration lock must be taken before
 * partition locks. */
#define SUBCOMMAND(name, run, arity, flags, syntax, ...)                                           \
    CMD_DEF("plugin|" name, run, arity,                                                            \
            COMMAND_ADMIN | COMMAND_LOADING | COMMAND_NO_MULTI | (flags), "server", "1.0.0",       \
            syntax, __VA_ARGS__)

const struct command plugin_subcommands[] = {
    SUBCOMMAND("help", cmd_help, 2, 0, "", "Lists the subcommands."),
    SUBCOMMAND("info", run_plugin_info, 3, 0, "name",
               "Returns a plugin's options, memory use and counters. The name is sieve or "
               "eviction.sieve, for example.",
               .acl.redis_commands = "module|list config|get"),
    SUBCOMMAND("list", run_list, 2, 0, "", "Lists the loaded plugins.",
               .acl.redis_commands = "module|list"),
    SUBCOMMAND("load", run_plugin_load, 3, 0, "file",
               "Loads a shared object from plugins.path, so that its plugins can be selected.",
               .acl.redis_commands = "module|load module|loadex"),
    SUBCOMMAND("swap", run_plugin_swap, -4, COMMAND_NO_SLOWLOG,
               "kind name [option value [option value ...]]",
               "Replaces the eviction policy of every node, or this node's discovery plugin, or "
               "starts one exporter beside the others.",
               .acl.redis_commands = "config|set"),
    CMD_END,
};

#undef SUBCOMMAND
