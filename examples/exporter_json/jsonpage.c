/* This example exporter serves the node's counters and gauges as a JSON page.
 *
 * The host provides the HTTP server, and collects the metrics only when the plugin requests a
 * sample. */
#include <loomcache/exporter.h>

#include <stdio.h>
#include <string.h>

/* This struct is the plugin's instance. A node has one, which is used on the control thread. */
struct exporter {
    uint32_t port; /* The host sets this option. */
    /* CONFIG SET may change this option, so it is read again for each request. */
    const char *prefix;
    const struct loom_metrics *source;
};

static void write_text(struct loom_writer *out, const char *text)
{
    out->write(out, text, strlen(text));
}

/* write_metric() writes one JSON member. It appends the labels, such as policy="sieve", to the
 * member's name, and replaces their double quotes with single quotes. */
static void write_metric(struct loom_writer *out, const struct loom_metric *metric, bool is_first)
{
    char line[1024];
    int n = snprintf(line, sizeof line, "%s\n \"", is_first ? "" : ",");

    snprintf(line + n, sizeof line - (size_t)n, "%.200s%s%.600s", metric->name,
             *metric->labels != '\0' ? " " : "", metric->labels);
    for (; line[n] != '\0'; n++)
        if (line[n] == '"' || line[n] == '\\') line[n] = '\'';
    snprintf(line + n, sizeof line - (size_t)n, "\": %.17g", metric->value);
    write_text(out, line);
}

/* page() writes the response body and returns the HTTP status code. */
static int page(void *self, struct loom_writer *out)
{
    const struct exporter *exporter = self;
    size_t n, n_written = 0;
    const struct loom_metric *const *all = exporter->source->collect(exporter->source->ctx, &n);

    write_text(out, "{");
    for (size_t i = 0; i < n; i++)
        if (all[i]->kind <= LOOM_METRIC_GAUGE &&
            strncmp(all[i]->name, exporter->prefix, strlen(exporter->prefix)) == 0)
            write_metric(out, all[i], n_written++ == 0);
    write_text(out, "\n}\n");
    return 200;
}

static int init(void *self, const struct loom_host *host, const struct loom_metrics *source)
{
    const struct loom_http *http = host->extension(host, LOOM_EXT_HTTP);
    struct exporter *exporter = self;

    if (http == NULL)
        return host->set_error(host, LOOM_E_UNSUPPORTED, NULL,
                               "the host does not provide the extension " LOOM_EXT_HTTP);
    exporter->source = source;
    return http->serve(host, "localhost", exporter->port, "/metrics.json", "application/json", page,
                       exporter);
}

static const struct loom_option options[] = {
    LOOM_OPTION(U32, "port", struct exporter, port, "9091", 1, 65535,
                "The TCP port that serves /metrics.json."),
    LOOM_OPTION_FLAGS(LOOM_OPTION_LIVE | LOOM_OPTION_UNPROTECTED, STR, "prefix", struct exporter,
                      prefix, "", 0, 0,
                      "Only metrics with this name prefix are exported. Empty means all metrics."),
    LOOM_OPTION_END,
};

static const struct loom_exporter_ops ops = {
    .struct_size = sizeof ops,
    .instance_size = sizeof(struct exporter),
    .options = options,
    .init = init,
};

LOOM_PLUGIN("You", "1.0", "Apache-2.0",
            LOOM_PROVIDES_EXPORTER("jsonpage", "Serves the metrics as JSON.", &ops))
