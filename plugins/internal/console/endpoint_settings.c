/* This file implements the endpoints for eviction policies, plugins and settings. */
#include <dirent.h>
#include <limits.h>
#include <stdlib.h>

#include "core/server/config_core.h"
#include "core/server/module.h"
#include "plugins/common/array_sort.h"
#include "plugins/internal/console/console.h"

#define POLICIES_MAX 256

/* ---- policies -------------------------------------------------------------------------------- */

static void add_policy_files(struct text *policies, const char *directory, uint32_t *n_found)
{
    struct dirent **files = NULL;
    int n = scandir(directory, &files, NULL, alphasort);

    for (int i = 0; i < n; i++) {
        struct loom_slice name = WORD(files[i]->d_name);
        bool is_policy = slice_take(&name, "eviction_") && name.len > 3 &&
                         strcmp(name.data + name.len - 3, ".so") == 0;

        if (is_policy && (*n_found)++ < POLICIES_MAX) {
            text_add_bytes(policies, name.data, name.len - 3);
            text_add_bytes(policies, "", 1);
        }
        free(files[i]);
    }
    free(files);
}

void console_find_policies(struct console *console)
{
    char directory[PATH_MAX];
    uint32_t n_found = 0;

    for (const char *at = console->server->config->plugins.path; *at != '\0'; at += *at == ':') {
        size_t n = strcspn(at, ":");

        snprintf(directory, sizeof directory, "%.*s", (int)n, at);
        add_policy_files(&console->policies, directory, &n_found);
        at += n;
    }
}

static int compare_policies(const void *a, const void *b)
{
    return slice_compare_nocase(*(const struct loom_slice *)a, *(const struct loom_slice *)b);
}

/* take_loaded_policy() removes one map of PLUGIN LIST. It returns the plugin's name if the plugin
 * is an eviction policy, and otherwise an empty slice. */
static struct loom_slice take_loaded_policy(struct loom_slice *replies)
{
    struct loom_slice name = WORD("");
    bool is_policy = false;

    for (uint64_t n = reply_read(replies).n_elements; n >= 2; n -= 2) {
        struct loom_slice field = reply_read(replies).text, value = reply_read(replies).text;

        if (slice_equal_text(field, "name")) name = value;
        if (slice_equal_text(field, "kind")) is_policy = slice_equal_text(value, "eviction");
    }
    return is_policy ? name : WORD("");
}

static void emit_policies(struct console_request *request)
{
    const struct text *files = &request->console->policies;
    struct loom_slice names[2 * POLICIES_MAX];
    char current[CONFIG_POLICY_BYTES];
    struct reply_token list;
    size_t n = 0;

    if (!console_take_reply(request, &list)) return;
    for (size_t at = 0; !files->failed && at < files->used; at += names[n++].len + 1)
        names[n] = WORD(files->at + at);
    for (uint64_t i = 0; i < list.n_elements && n < sizeof names / sizeof *names; i++) {
        names[n] = take_loaded_policy(&request->replies);
        n += names[n].len > 0;
    }
    array_sort(names, n, sizeof *names, compare_policies);
    json_t *policies = json_array();

    for (size_t i = 0; i < n; i++)
        if (i == 0 || !slice_equal(names[i], names[i - 1]))
            json_push(&policies, json_of_text(names[i]));
    request->body =
        JSON_OF({"current", json_of_string(config_policy(request->server->config, current))},
                {"policies", policies});
}

void console_get_policies(struct console_request *request)
{
    ASK(request, WORD("PLUGIN"), WORD("LIST"));
    console_then(request, emit_policies);
}

void console_post_policy(struct console_request *request)
{
    struct loom_slice name;

    if (!console_required(request, "name", &name)) return;
    ASK(request, WORD("PLUGIN"), WORD("SWAP"), WORD("eviction"), name);
    console_then(request, console_confirm);
}

/* ---- plugins --------------------------------------------------------------------------------- */

/* emit_listed_plugin() copies one map of PLUGIN LIST. The directory of the file is the setting
 * plugins.path, so it is not among the figures. */
static json_t *emit_listed_plugin(struct console_request *request)
{
    struct loom_slice *replies = &request->replies;
    json_t *plugin = json_object();

    for (uint64_t n = reply_read(replies).n_elements; n >= 2; n -= 2) {
        struct loom_slice field = reply_read(replies).text;

        if (request->access == CONSOLE_FULL || !slice_equal_text(field, "file")) {
            json_put_named(&plugin, field, emit_reply(replies));
            continue;
        }
        struct loom_slice path = reply_read(replies).text;
        size_t start = path.len;

        while (start > 0 && path.data[start - 1] != '/') start--;
        json_put(&plugin, "file", json_of_text(slice_of(path.data + start, path.len - start)));
    }
    return plugin;
}

static void emit_plugins(struct console_request *request)
{
    struct reply_token list;

    if (!console_take_reply(request, &list)) return;
    json_t *plugins = json_array();

    for (uint64_t i = 0; i < list.n_elements; i++) json_push(&plugins, emit_listed_plugin(request));
    request->body = JSON_OF({"plugins", plugins});
}

void console_get_plugins(struct console_request *request)
{
    ASK(request, WORD("PLUGIN"), WORD("LIST"));
    console_then(request, emit_plugins);
}

static void emit_plugin(struct console_request *request)
{
    if (console_check_reply(request)) request->body = emit_reply(&request->replies);
}

void console_get_plugin(struct console_request *request)
{
    struct loom_slice name;

    if (!console_required(request, "name", &name)) return;
    ASK(request, WORD("PLUGIN"), WORD("INFO"), name);
    console_then(request, emit_plugin);
}

/* ---- settings -------------------------------------------------------------------------------- */

static const struct config_def *find_in_table(const struct config_table *table,
                                              struct loom_slice name)
{
    if (table == NULL) return NULL;
    for (const struct config_def *def = table->defs; def->section != NULL; def++) {
        struct loom_slice rest = name;

        if (slice_take(&rest, def->section) && slice_take(&rest, ".") &&
            slice_equal_text(rest, def->option.key))
            return def;
    }
    return NULL;
}

/* find_setting() returns NULL for an option of a public plugin. It searches the constant tables,
 * because config_find() needs the lock of the configuration. */
static const struct config_def *find_setting(struct loom_slice name)
{
    const struct config_def *def = find_in_table(&config_core_table, name);

    MODULES_EACH (module)
        if (def == NULL) def = find_in_table(module->options, name);
    return def;
}

/* The options of all eviction policies are cluster-wide. Those of other plugins are not known. */
static json_t *emit_is_cluster_wide(const struct config_def *def, struct loom_slice name)
{
    if (def != NULL) return json_boolean(def->scope == CONFIG_CLUSTER_WIDE);
    return slice_take(&name, "eviction.") ? json_true() : json_null();
}

static json_t *emit_setting(struct loom_slice name, struct loom_slice value)
{
    static const struct config_def plugin_option = {.option = {.default_value = "", .help = ""}};
    const struct config_def *found = find_setting(name), *def = found ? found : &plugin_option;
    json_t *choices = def->option.choices != NULL ? json_array() : json_null();

    for (const char *const *choice = def->option.choices; choice && *choice != NULL; choice++)
        json_push(&choices, json_of_string(*choice));
    /* CONFIG GET hides every secret except server.requirepass. */
    return JSON_OF(
        {"name", json_of_text(name)}, {"value", def->secret ? json_null() : json_of_text(value)},
        {"default",
         json_of_string(def->option.default_value != NULL ? def->option.default_value : "")},
        {"help", json_of_string(def->option.help)},
        {"live", json_boolean(found == NULL || def->apply != NULL)},
        {"cluster_wide", emit_is_cluster_wide(found, name)}, {"secret", json_boolean(def->secret)},
        {"choices", choices});
}

static void emit_settings(struct console_request *request)
{
    struct reply_token map;

    if (!console_take_reply(request, &map)) return;
    json_t *settings = json_array();

    for (uint64_t i = 0; i < map.n_elements; i += 2) {
        struct loom_slice name = reply_read(&request->replies).text;

        json_push(&settings, emit_setting(name, reply_read(&request->replies).text));
    }
    request->body = JSON_OF({"settings", settings});
}

void console_get_settings(struct console_request *request)
{
    /* The pattern omits the Redis names, which have no dot. */
    ASK(request, WORD("CONFIG"), WORD("GET"), WORD("*.*"));
    console_then(request, emit_settings);
}

void console_post_setting(struct console_request *request)
{
    struct loom_slice name, value;

    if (!console_required(request, "name", &name) || !console_required(request, "value", &value))
        return;
    ASK(request, WORD("CONFIG"), WORD("SET"), name, value);
    console_then(request, console_confirm);
}
