/* This file prints the output of `loomcache --describe` as text or JSON (see describe.h). */
#include "plugins/internal/admin/describe.h"

#include "core/base/json.h"
#include "core/server/module.h"
#include "plugins/internal/common/stub_host.h"

/* --- writing ---------------------------------------------------------------------------------- */

static void print_member(FILE *out, const char *name, const char *text)
{
    struct json json = json_to_file(out, JSON_UTF8);

    json_member(&json, name, slice_of_text(text));
}

void describe_option(FILE *out, enum describe_format format, const struct describe_option *option)
{
    char own[160], env[160];
    const struct loom_option *o = option->option;
    const char *form = option->form ? option->form : option_accepts(o, own, sizeof own);

    option_env_name(option->section, o->key, env, sizeof env);
    if (format == DESCRIBE_TEXT) {
        fprintf(out, "[%s] %s =%s%s\n    %s\n    Accepts %s.\n    %s", option->section, o->key,
                *o->default_value ? " " : "", o->default_value, o->help, form, env);
        if (option->redis != NULL) fprintf(out, ", CONFIG %s", option->redis);
        fprintf(out, ", %s%s%s\n", option->live ? "at run time" : "at start",
                o->flags & LOOM_OPTION_REQUIRED ? ", required" : "",
                o->flags & LOOM_OPTION_CLUSTER_WIDE ? ", cluster-wide" : "");
        if (option->former_key != NULL)
            fprintf(out, "    Deprecated name: %s\n", option->former_key);
        return;
    }
    fputs("{\"type\":\"option\"", out);
    print_member(out, "section", option->section);
    print_member(out, "key", o->key);
    print_member(out, "default", o->default_value);
    print_member(out, "accepts", form);
    print_member(out, "help", o->help);
    print_member(out, "environment", env);
    if (option->redis != NULL) print_member(out, "redis", option->redis);
    if (option->former_key != NULL) print_member(out, "former_key", option->former_key);
    if (o->flags & LOOM_OPTION_REQUIRED) fputs(",\"required\":true", out);
    if (o->flags & LOOM_OPTION_CLUSTER_WIDE) fputs(",\"cluster\":true", out);
    fprintf(out, ",\"live\":%s}\n", option->live ? "true" : "false");
}

void describe_metric(FILE *out, enum describe_format format, const struct describe_metric *metric)
{
    const char *labels = metric->labels ? metric->labels : "";

    if (format == DESCRIBE_TEXT) {
        fprintf(out, "%s%s%s%s  %s\n    %s\n", metric->name, *labels ? "{" : "", labels,
                *labels ? "}" : "", metric->kind, metric->help);
        return;
    }
    fputs("{\"type\":\"metric\"", out);
    print_member(out, "name", metric->name);
    print_member(out, "kind", metric->kind);
    print_member(out, "labels", labels);
    print_member(out, "help", metric->help);
    fputs("}\n", out);
}

static void describe_head(FILE *out, enum describe_format format, const struct plugin *plugin)
{
    if (format == DESCRIBE_TEXT) {
        fprintf(out, "plugin %s %s %s (%s, %s)\n    %s\n", plugin_kind_name(plugin->kind),
                plugin->name, plugin->version, plugin->vendor, plugin->license, plugin->about);
        return;
    }
    fputs("{\"type\":\"plugin\"", out);
    print_member(out, "kind", plugin_kind_name(plugin->kind));
    print_member(out, "id", plugin_kind_id(plugin->kind));
    print_member(out, "name", plugin->name);
    print_member(out, "about", plugin->about);
    print_member(out, "vendor", plugin->vendor);
    print_member(out, "version", plugin->version);
    print_member(out, "license", plugin->license);
    fputs("}\n", out);
}

static void describe_counters(FILE *out, enum describe_format format,
                              const struct plugin_instance *instance)
{
    uint32_t n = plugin_instance_counters(instance);
    char name[200];

    for (uint32_t i = 0; i < n; i++) {
        const struct plugin_counter *counter = instance->counters[i];

        snprintf(name, sizeof name, "loomcache_plugin_%s_%s%s", instance->plugin->name,
                 counter->name, counter->is_gauge ? "" : "_total");
        describe_metric(out, format,
                        &(struct describe_metric){name, counter->is_gauge ? "gauge" : "counter",
                                                  counter->help, "kind"});
    }
}

int describe_plugin(FILE *out, enum describe_format format, const struct plugin *plugin,
                    struct error *error)
{
    const struct loom_option *table = plugin->options;
    struct option_setting examples[OPTIONS_MAX];
    size_t n = options_count(table);
    struct plugin_instance *instance;

    describe_head(out, format, plugin);
    for (size_t i = 0; i < n; i++) {
        describe_option(
            out, format,
            &(struct describe_option){.section = plugin->section,
                                      .option = &table[i],
                                      .live = (table[i].flags & LOOM_OPTION_LIVE) != 0});
        examples[i] = (struct option_setting){table[i].key, table[i].default_value, "default"};
    }
    int rc = stub_host_open(plugin, examples, n, &instance, error);

    if (rc != 0) return rc == LOOM_E_NOMEM ? rc : 0;
    rc = stub_host_start(instance);
    describe_counters(out, format, instance);
    if (rc == 0) plugin_instance_stop(instance);
    plugin_instance_destroy(instance);
    return 0;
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
    LOOM_ASSERT(n_described < DESCRIBED_MAX);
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
