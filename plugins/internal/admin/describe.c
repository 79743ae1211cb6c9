/* This file prints the output of `loomcache --describe` as text or JSON (see describe.h). */
#include "plugins/internal/admin/describe.h"

#include "core/plugin/builds.h"
#include "core/server/module.h"
#include "plugins/internal/common/json_build.h"
#include "plugins/internal/common/stub_host.h"

/* --- writing ---------------------------------------------------------------------------------- */

const char *describe_scope(enum config_scope scope)
{
    return scope == CONFIG_CLUSTER_WIDE ? "cluster" : scope == CONFIG_LOCAL ? "node" : "alike";
}

bool describe_option(FILE *out, enum describe_format format, const struct describe_option *option)
{
    char own[160], env[160];
    const struct loom_option *o = option->option;
    const char *form = option->form ? option->form : option_accepts(o, own, sizeof own);

    option_env_name(option->section, o->key, env, sizeof env);
    if (format == DESCRIBE_TEXT) {
        fprintf(out, "[%s] %s =%s%s\n    %s\n    Accepts %s.\n    %s", option->section, o->key,
                *o->default_value ? " " : "", o->default_value, o->help, form, env);
        if (option->redis != NULL) fprintf(out, ", CONFIG %s", option->redis);
        fprintf(out, ", %s%s%s%s\n", option->live ? "at run time" : "at start",
                option->live && option->is_protected ? ", protected" : "",
                o->flags & LOOM_OPTION_REQUIRED ? ", required" : "",
                option->scope == CONFIG_CLUSTER_WIDE ? ", cluster-wide" : "");
        return true;
    }
    json_t *line =
        JSON_OF({"type", json_of_string("option")}, {"section", json_of_string(option->section)},
                {"key", json_of_string(o->key)}, {"default", json_of_string(o->default_value)},
                {"accepts", json_of_string(form)}, {"help", json_of_string(o->help)},
                {"environment", json_of_string(env)});

    if (option->redis != NULL) json_put(&line, "redis", json_of_string(option->redis));
    if (o->flags & LOOM_OPTION_REQUIRED) json_put(&line, "required", json_true());
    if (option->is_protected) json_put(&line, "protected", json_true());
    json_put(&line, "scope", json_of_string(describe_scope(option->scope)));
    json_put(&line, "live", json_boolean(option->live));
    return json_print(line, out);
}

bool describe_metric(FILE *out, enum describe_format format, const struct describe_metric *metric)
{
    const char *labels = metric->labels ? metric->labels : "";

    if (format == DESCRIBE_TEXT) {
        fprintf(out, "%s%s%s%s  %s\n    %s\n", metric->name, *labels ? "{" : "", labels,
                *labels ? "}" : "", metric->kind, metric->help);
        return true;
    }
    json_t *line =
        JSON_OF({"type", json_of_string("metric")}, {"name", json_of_string(metric->name)},
                {"kind", json_of_string(metric->kind)}, {"labels", json_of_string(labels)},
                {"help", json_of_string(metric->help)});

    return json_print(line, out);
}

static bool describe_head(FILE *out, enum describe_format format, const struct plugin *plugin)
{
    if (format == DESCRIBE_TEXT) {
        fprintf(out, "plugin %s %s %s (%s, %s)\n    %s\n", plugin_kind_name(plugin->kind),
                plugin->name, plugin->version, plugin->vendor, plugin->license, plugin->about);
        return true;
    }
    json_t *line = JSON_OF(
        {"type", json_of_string("plugin")},
        {"kind", json_of_string(plugin_kind_name(plugin->kind))},
        {"id", json_of_string(plugin_kind_id(plugin->kind))},
        {"name", json_of_string(plugin->name)}, {"about", json_of_string(plugin->about)},
        {"vendor", json_of_string(plugin->vendor)}, {"version", json_of_string(plugin->version)},
        {"license", json_of_string(plugin->license)});

    return json_print(line, out);
}

static bool describe_counters(FILE *out, enum describe_format format,
                              const struct plugin_instance *instance)
{
    uint32_t n = plugin_instance_counters(instance);
    char name[200];
    bool ok = true;

    for (uint32_t i = 0; i < n; i++) {
        const struct plugin_counter *counter = instance->counters[i];

        snprintf(name, sizeof name, "loomcache_plugin_%s_%s%s", instance->plugin->name,
                 counter->name, counter->is_gauge ? "" : "_total");
        ok &=
            describe_metric(out, format,
                            &(struct describe_metric){name, counter->is_gauge ? "gauge" : "counter",
                                                      counter->help, "kind"});
    }
    return ok;
}

int describe_plugin(FILE *out, enum describe_format format, const struct plugin *plugin,
                    struct error *error)
{
    const struct loom_option *table = plugin->options;
    struct option_setting examples[OPTIONS_MAX];
    size_t n = options_count(table);
    struct plugin_instance *instance;
    bool ok = describe_head(out, format, plugin);

    for (size_t i = 0; i < n; i++) {
        struct describe_option option = {.section = plugin->section,
                                         .option = &table[i],
                                         .scope = config_scope_of(plugin, &table[i]),
                                         .is_protected = config_is_protected(plugin, &table[i])};

        option.live = (table[i].flags & LOOM_OPTION_LIVE) || option.scope == CONFIG_CLUSTER_WIDE ||
                      plugin_is_node_wide(plugin);
        ok &= describe_option(out, format, &option);
        examples[i] = (struct option_setting){table[i].key, table[i].default_value, "default"};
    }
    /* The fini() of a third party's discovery plugin could deregister a running node. */
    bool may_start = plugin->kind != PLUGIN_DISCOVERY || plugin->content_hash == 0;
    int rc = may_start ? stub_host_open(plugin, examples, n, &instance, error) : LOOM_E_STATE;

    if (rc == LOOM_E_NOMEM) return rc;
    if (rc == 0) {
        rc = stub_host_start(instance);
        ok &= describe_counters(out, format, instance);
        if (rc == 0) plugin_instance_stop(instance);
        plugin_instance_destroy(instance);
    }
    if (ok) return 0;
    return error_set(error, LOOM_E_NOMEM, "cannot describe plugin %s: out of memory", plugin->name);
}

/* --- the metrics of the modules --------------------------------------------------------------- */

#define DESCRIBED_MAX 512

static struct describe_metric described[DESCRIBED_MAX];
static size_t n_described;

static void describe_statistic(struct statistics_reader *reader, const struct statistic *statistic)
{
    static const char *const kinds[] = {[LOOM_METRIC_COUNTER] = "counter",
                                        [LOOM_METRIC_GAUGE] = "gauge",
                                        [LOOM_METRIC_HISTOGRAM] = "histogram"};

    (void)reader;
    for (size_t i = 0; statistic->labels != NULL && i < n_described; i++)
        /* This is another series of a metric that is already described. */
        if (strcmp(described[i].name, statistic->metric) == 0) return;
    ASSERT(n_described < DESCRIBED_MAX);
    described[n_described++] =
        (struct describe_metric){statistic->metric, kinds[statistic->kind], statistic->help,
                                 statistic->labels ? statistic->labels : ""};
}

const struct describe_metric *describe_list_metrics(struct config *config, size_t *ret_n)
{
    struct server blank = {.config = config};
    struct statistics_reader reader = {
        .server = &blank, .metric = describe_statistic, .describing = true};
    int rc = modules_create(&blank, NULL);

    n_described = 0;
    for (int i = 0; rc == 0 && i < STATISTICS_SECTIONS; i++) statistics_read(&reader, i);
    modules_free(&blank);
    *ret_n = n_described;
    return rc == 0 ? described : NULL;
}
