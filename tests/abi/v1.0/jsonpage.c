/* jsonpage.c - an exporter of your own: counters and gauges as a page of JSON.
 *
 * The host brings the HTTP server, and gathers the metrics only when they are asked for. */
#include <loomcache/exporter.h>

#include <stdio.h>
#include <string.h>

/* One instance per node, on the control thread. */
struct exporter {
    uint32_t port;      /* option */
    const char *prefix; /* option, which CONFIG SET may change: it is read anew for each page */
    const struct loom_metrics_source *source;
};

static int write_text(const struct loom_sink *out, const char *text)
{
    return out->write(out->to, text, strlen(text));
}

/* Labels come as policy="sieve": here they are part of the name. */
static int write_metric(const struct loom_sink *out, const struct loom_metric *metric,
                        bool is_first)
{
    char line[1024];
    int n = snprintf(line, sizeof line, "%s\n \"", is_first ? "" : ",");

    snprintf(line + n, sizeof line - (size_t)n, "%.200s%s%.600s", metric->name,
             *metric->labels != '\0' ? " " : "", metric->labels);
    for (; line[n] != '\0'; n++)
        if (line[n] == '"' || line[n] == '\\') line[n] = '\'';
    snprintf(line + n, sizeof line - (size_t)n, "\": %.17g", metric->value);
    return write_text(out, line);
}

/* Returns the HTTP status. */
static int page(void *self, const struct loom_sink *out)
{
    const struct exporter *exporter = self;
    size_t n, n_written = 0;
    const struct loom_metric *const *all = exporter->source->sample(exporter->source->from, &n);
    int rc = write_text(out, "{");

    for (size_t i = 0; rc == 0 && i < n; i++)
        if (all[i]->kind <= LOOM_GAUGE &&
            strncmp(all[i]->name, exporter->prefix, strlen(exporter->prefix)) == 0)
            rc = write_metric(out, all[i], n_written++ == 0);
    return rc == 0 && write_text(out, "\n}\n") == 0 ? 200 : 500;
}

static int init(void *self, const struct loom_host *host, const struct loom_metrics_source *source)
{
    const struct loom_http *http = host->extension(host, LOOM_EXT_HTTP);
    struct exporter *exporter = self;

    if (http == NULL) return host->fail(host, LOOM_E_UNSUPPORTED, NULL, "needs " LOOM_EXT_HTTP);
    exporter->source = source;
    return http->serve(host, "localhost", exporter->port, "/metrics.json", "application/json", page,
                       exporter);
}

static void fini(void *self) { (void)self; } /* the host takes the page away */

static const struct loom_option options[] = {
    LOOM_OPTION(U32, "port", struct exporter, port, "9091", 1, 65535, "Port of /metrics.json."),
    LOOM_OPTION_FLAGS(LOOM_LIVE, STR, "prefix", struct exporter, prefix, "", 0, 0,
                      "Only metrics whose names begin with this."),
    LOOM_OPTION_END,
};

static const struct loom_exporter_ops ops = {
    .struct_size = sizeof ops,
    .instance_size = sizeof(struct exporter),
    .options = options,
    .init = init,
    .fini = fini,
};

LOOM_PLUGIN("You", "1.0", "Apache-2.0",
            LOOM_OFFER_EXPORTER("jsonpage", "the metrics as JSON", &ops))
