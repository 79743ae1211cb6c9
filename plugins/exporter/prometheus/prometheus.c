/* This plugin serves the metrics over HTTP in Prometheus' text format 0.0.4:
 *
 *   # HELP name description
 *   # TYPE name counter|gauge|histogram
 *   name{labels} value
 *
 * Prometheus rejects a whole page if one line is invalid. So metrics with an invalid name, an
 * unknown kind, or a duplicate name or series are omitted and counted. The host provides the HTTP
 * listener, the request parser and their limits. Only the table that detects duplicates is kept
 * between scrapes.
 *
 * Thread: the control thread.
 * Cost: one sample of the metrics and O(series) work per scrape. */
#include <loomcache/exporter.h>

#include <string.h>

#include "../common/series.h"

#define CONTENT_TYPE "text/plain; version=0.0.4; charset=utf-8"

struct prometheus {
    /* These fields are set from the options. */
    uint32_t port;
    const char *bind, *path;

    const struct loom_host *host;
    const struct loom_metric *const *(*sample)(void *from, size_t *ret_n);
    void *from;
    uint64_t *n_scrapes, *n_refused;
    struct series seen; /* Names and series already written to the current page. */
};

/* --- a page ---------------------------------------------------------------------------------- */

struct page {
    struct loom_writer *out;
    size_t n;
    char buffer[4096];
    /* Most histograms have the bounds of the previous one, and formatting them is expensive. */
    struct bound {
        double value;
        char text[SERIES_NUMBER_MAX];
    } bounds[32];
};

static void flush(struct page *page)
{
    if (page->n != 0) page->out->write(page->out, page->buffer, page->n);
    page->n = 0;
}

static void put_bytes(struct page *page, const char *at, size_t bytes)
{
    while (bytes != 0) {
        size_t fits = sizeof page->buffer - page->n;
        if (fits > bytes) fits = bytes;
        memcpy(page->buffer + page->n, at, fits);
        page->n += fits;
        at += fits;
        bytes -= fits;
        if (page->n == sizeof page->buffer) flush(page);
    }
}

static void put(struct page *page, const char *text) { put_bytes(page, text, strlen(text)); }

static void put_help(struct page *page, const char *help)
{
    for (size_t plain; *help != '\0'; help += plain + 1) {
        plain = strcspn(help, "\\\n");
        put_bytes(page, help, plain);
        if (help[plain] == '\0') return;
        put(page, help[plain] == '\n' ? "\\n" : "\\\\");
    }
}

/* put_line() writes one sample. le is the upper bound for a histogram bucket, and otherwise
 * NULL. */
static void put_line(struct page *page, const struct loom_metric *m, const char *suffix,
                     const char *le, double value)
{
    bool labels = m->labels != NULL && m->labels[0] != '\0';
    char number[SERIES_NUMBER_MAX];

    put(page, m->name);
    put(page, suffix);
    if (labels || le != NULL) put(page, "{");
    if (labels) put(page, m->labels);
    if (le != NULL) {
        put(page, labels ? ",le=\"" : "le=\"");
        put(page, le);
        put(page, "\"");
    }
    put(page, labels || le != NULL ? "} " : " ");
    put(page, series_number(value, number));
    put(page, "\n");
}

static const char *bound_text(struct page *page, size_t i, double value)
{
    struct bound *bound = &page->bounds[i % (sizeof page->bounds / sizeof *page->bounds)];

    if (*bound->text != '\0' && bound->value == value) return bound->text;
    bound->value = value;
    return series_number(value, bound->text);
}

/* Other threads update the buckets while they are sampled. So put_histogram() forces the cumulative
 * counts to be non-decreasing, up to and including the total. */
static void put_histogram(struct page *page, const struct loom_metric *m)
{
    size_t n = series_n_buckets(m);
    uint64_t up_to = 0;

    for (size_t i = 0; i < n; i++) {
        const char *bound = bound_text(page, i, m->bounds[i]);

        if (m->buckets[i] > up_to) up_to = m->buckets[i];
        if (strcmp(bound, "+Inf") != 0) put_line(page, m, "_bucket", bound, (double)up_to);
    }
    if (m->count > up_to) up_to = m->count;
    put_line(page, m, "_bucket", "+Inf", (double)up_to);
    put_line(page, m, "_sum", NULL, m->value);
    put_line(page, m, "_count", NULL, (double)up_to);
}

/* --- the sample ------------------------------------------------------------------------------ */

static const char *type_of(const struct loom_metric *m)
{
    switch (m->kind) {
    case LOOM_METRIC_COUNTER: return "counter";
    case LOOM_METRIC_GAUGE: return "gauge";
    case LOOM_METRIC_HISTOGRAM: return "histogram";
    default: return NULL;
    }
}

static bool is_name(const char *text)
{
    size_t n = strspn(text, "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789_:");

    return n != 0 && text[n] == '\0' && !(text[0] >= '0' && text[0] <= '9');
}

/* put_group() writes n metrics that share a name, with their HELP and TYPE lines. */
static void put_group(struct prometheus *prometheus, struct page *page,
                      const struct loom_metric *const *group, size_t n)
{
    const struct loom_metric *first = group[0];
    const char *type = type_of(first);
    bool check = prometheus->seen.capacity != 0;

    if (type == NULL || !is_name(first->name) ||
        (check && !series_add(&prometheus->seen, series_key(first->name, NULL, 0), 0))) {
        loom_counter_add(prometheus->n_refused, n);
        return;
    }
    put(page, "# HELP ");
    put(page, first->name);
    put(page, " ");
    put_help(page, first->help != NULL ? first->help : "");
    put(page, "\n# TYPE ");
    put(page, first->name);
    put(page, " ");
    put(page, type);
    put(page, "\n");
    for (size_t i = 0; i < n; i++) {
        const struct loom_metric *m = group[i];
        const char *labels = m->labels != NULL ? m->labels : "";
        if (m->kind != first->kind ||
            (check && !series_add(&prometheus->seen, series_key(m->name, labels, 0), 0)))
            loom_counter_add(prometheus->n_refused, 1);
        else if (m->kind == LOOM_METRIC_HISTOGRAM) put_histogram(page, m);
        else put_line(page, m, "", NULL, m->value);
    }
}

static int body(void *arg, struct loom_writer *out)
{
    struct prometheus *prometheus = arg;
    struct page page = {.out = out};
    size_t n = 0, end;
    const struct loom_metric *const *all = prometheus->sample(prometheus->from, &n);

    loom_counter_add(prometheus->n_scrapes, 1);
    if (all == NULL) {
        put(&page, "cannot collect the metrics: out of memory\n");
        flush(&page);
        return 503;
    }
    /* If the table cannot be allocated, the page is written without the check for duplicates. */
    (void)series_reset(&prometheus->seen, prometheus->host, 2 * n);
    for (size_t i = 0; i < n; i = end) {
        for (end = i + 1; end < n && strcmp(all[end]->name, all[i]->name) == 0;) end++;
        put_group(prometheus, &page, all + i, end - i);
    }
    flush(&page);
    return 200;
}

/* --- the plugin ------------------------------------------------------------------------------ */

static int validate_options(const void *self, const struct loom_host *host)
{
    const struct prometheus *prometheus = self;

    if (prometheus->path[0] == '/') return 0;
    return host->set_error(host, LOOM_E_CONFIG, "path",
                           "expected a path that starts with '/', such as /metrics");
}

static int init(void *self, const struct loom_host *host, const struct loom_metrics *source)
{
    struct prometheus *prometheus = self;
    const struct loom_http *http;

    prometheus->host = host;
    prometheus->sample = source->collect;
    prometheus->from = source->ctx;
    prometheus->n_scrapes = host->counter(host, "scrapes", "Requests for the metrics page.");
    prometheus->n_refused = host->counter(
        host, "refused",
        "Series omitted from the metrics page because they are invalid or duplicates.");
    http = host->extension(host, LOOM_EXT_HTTP);
    if (http == NULL)
        return host->set_error(host, LOOM_E_UNSUPPORTED, NULL,
                               "the server does not support the required extension " LOOM_EXT_HTTP);
    return http->serve(host, prometheus->bind, prometheus->port, prometheus->path, CONTENT_TYPE,
                       body, prometheus);
}

static void fini(void *self)
{
    struct prometheus *prometheus = self;

    series_free(&prometheus->seen, prometheus->host);
}

static const struct loom_option options[] = {
    LOOM_OPTION(U32, "port", struct prometheus, port, "9090", 0, 65535,
                "TCP port of the metrics endpoint. 0 disables it."),
    LOOM_OPTION(STR, "bind", struct prometheus, bind, "localhost", 0, 0,
                "Addresses on which the metrics endpoint listens, in the syntax of [server] bind."),
    LOOM_OPTION(STR, "path", struct prometheus, path, "/metrics", 0, 0,
                "URL path of the metrics endpoint."),
    LOOM_OPTION_END};

static const struct loom_exporter_ops ops = {.struct_size = sizeof ops,
                                             .instance_size = sizeof(struct prometheus),
                                             .options = options,
                                             .validate_options = validate_options,
                                             .init = init,
                                             .fini = fini};

LOOM_PLUGIN("LoomCache", LOOM_VERSION, "Apache-2.0",
            LOOM_PROVIDES_EXPORTER("prometheus", "serves the metrics over HTTP for Prometheus",
                                   &ops))
