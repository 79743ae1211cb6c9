/* This file formats metrics as StatsD lines. See lines.h. */
#include "lines.h"

#include <math.h>
#include <string.h>

/* These numbers identify the values of a metric that are kept between samples. Bucket i of a
 * histogram is PART_BUCKETS + i. */
enum { PART_VALUE = 0, PART_COUNT, PART_SUM, PART_BUCKETS };

#define NODE_TAG                                                                                   \
    "instance" /* This is the label in Prometheus. loomcache_info has a label "node". */

struct text {
    char at[LINE_MAX_BYTES + 1]; /* The last byte stays NUL. */
    size_t n;
    bool cut;
};

static void put_bytes(struct text *text, const char *at, size_t bytes)
{
    if (text->cut || bytes > LINE_MAX_BYTES - text->n) {
        text->cut = true;
        return;
    }
    memcpy(text->at + text->n, at, bytes);
    text->n += bytes;
}

static void put(struct text *text, const char *string) { put_bytes(text, string, strlen(string)); }

/* put_value() copies a label's value up to its closing quote, and replaces characters that are
 * special in StatsD with '_'. It returns a pointer past the closing quote. */
static const char *put_value(struct text *text, const char *at, bool dogstatsd)
{
    for (; *at != '\0' && *at != '"'; at++) {
        char c = *at;
        bool plain = (c >= 'a' && c <= 'z') || (c >= 'A' && c <= 'Z') || (c >= '0' && c <= '9') ||
                     c == '_' || c == '-';
        bool is_tag_punctuation = c == '.' || c == '/' || c == ':';
        if (c == '\\' && at[1] != '\0') at++; /* An escape sequence becomes one '_'. */
        else if (plain || (dogstatsd && is_tag_punctuation)) {
            put_bytes(text, &c, 1);
            continue;
        }
        put(text, "_");
    }
    return *at == '"' ? at + 1 : at;
}

/* put_labels() converts labels of the form key="value",key="value". */
static void put_labels(struct text *text, const char *labels, const char *between, bool dogstatsd)
{
    while (labels != NULL && *labels != '\0') {
        size_t key = strcspn(labels, "=");
        if (labels[key] == '\0' || labels[key + 1] != '"') return;
        put(text, between);
        if (dogstatsd) {
            put_bytes(text, labels, key);
            put(text, ":");
            between = ",";
        }
        labels = put_value(text, labels + key + 2, dogstatsd);
        labels += *labels == ',';
    }
}

static void put_line(struct lines *lines, struct text *text, const struct loom_metric *m,
                     const char *suffix, double value, const char *type)
{
    static const char ours[] = "loomcache_";
    bool strip = strncmp(m->name, ours, sizeof ours - 1) == 0;
    bool has_node = lines->node[0] != '\0';
    char number[SERIES_NUMBER_MAX];

    put(text, lines->prefix);
    if (has_node && !lines->dogstatsd) {
        put_value(text, lines->node, false);
        put(text, ".");
    }
    put(text, strip ? m->name + sizeof ours - 1 : m->name);
    if (!lines->dogstatsd) put_labels(text, m->labels, ".", false);
    put(text, suffix);
    put(text, ":");
    put(text, series_number(value, number));
    put(text, type);
    if (!lines->dogstatsd) return;
    if (has_node) {
        put(text, "|#" NODE_TAG ":");
        put_value(text, lines->node, true);
    }
    put_labels(text, m->labels, has_node ? "," : "|#", true);
}

static void emit(struct lines *lines, struct text *text)
{
    if (text->cut) lines->n_cut++;
    else lines->emit(lines->arg, text->at, text->n);
}

static void write_counter(struct lines *lines, const struct loom_metric *m, const char *suffix,
                          double value)
{
    struct text text = {};

    put_line(lines, &text, m, suffix, value, "|c");
    emit(lines, &text);
}

static void write_gauge(struct lines *lines, const struct loom_metric *m, const char *suffix,
                        double value)
{
    struct text text = {};

    if (!isfinite(value)) return;
    put_line(lines, &text, m, suffix, 0, "|g");
    if (!text.cut) gauges_note(&lines->gauges, lines->host, text.at, NULL);
    if (value < 0 && !lines->dogstatsd) put(&text, "\n");
    else text.n = 0;
    put_line(lines, &text, m, suffix, value, "|g");
    emit(lines, &text);
}

/* delta() returns the increase of a value since the previous sample. A value that is new or has
 * decreased is assumed to have started from 0. For a duplicate series it returns 0. */
static double delta(struct lines *lines, const struct loom_metric *m, uint64_t part, double value)
{
    uint64_t key = series_key(m->name, m->labels, part);
    const struct series_slot *last = series_find(&lines->last, key);

    if (!isfinite(value) || !series_add(&lines->now, key, value)) return 0;
    return last != NULL && last->value <= value ? value - last->value : value;
}

/* --- histograms ------------------------------------------------------------------------------ */

#define QUANTILES 2
static const struct {
    double q;
    const char *suffix;
} quantiles[QUANTILES] = {{0.5, ".p50"}, {0.99, ".p99"}};

/* between() interpolates the value of the given rank between the bounds of bucket i. */
static double between(const struct loom_metric *m, size_t i, double rank, double below,
                      double up_to)
{
    double low = i > 0 ? m->bounds[i - 1] : m->bounds[0] < 0 ? m->bounds[0] : 0;

    if (isinf(m->bounds[i])) return low;
    return low + (m->bounds[i] - low) * (rank - below) / (up_to - below);
}

static void write_histogram(struct lines *lines, const struct loom_metric *m)
{
    double added = delta(lines, m, PART_COUNT, (double)m->count);
    double sum = delta(lines, m, PART_SUM, m->value);
    double up_to = 0, below, at[QUANTILES] = {NAN, NAN};
    size_t n = series_n_buckets(m);

    for (size_t i = 0; i < n; i++) {
        below = up_to;
        up_to = fmax(up_to, delta(lines, m, PART_BUCKETS + i, (double)m->buckets[i]));
        for (size_t q = 0; q < QUANTILES; q++)
            if (isnan(at[q]) && up_to > below && up_to >= quantiles[q].q * added)
                at[q] = between(m, i, quantiles[q].q * added, below, up_to);
    }
    if (added <= 0) return;
    write_counter(lines, m, ".count", added);
    write_counter(lines, m, ".sum", sum);
    /* A quantile above the last bound is reported as that bound. */
    for (size_t q = 0; q < QUANTILES && n > 0; q++)
        write_gauge(lines, m, quantiles[q].suffix, isnan(at[q]) ? m->bounds[n - 1] : at[q]);
}

/* --- samples --------------------------------------------------------------------------------- */

int lines_begin(struct lines *lines, const struct loom_metric *const *all, size_t n)
{
    size_t parts = 0;

    for (size_t i = 0; i < n; i++)
        parts +=
            all[i]->kind == LOOM_METRIC_HISTOGRAM ? PART_BUCKETS + series_n_buckets(all[i]) : 1;
    series_node(lines->host, all, n, lines->node);
    return series_reset(&lines->now, lines->host, parts);
}

void lines_write(struct lines *lines, const struct loom_metric *m)
{
    double added;

    switch (m->kind) {
    case LOOM_METRIC_COUNTER:
        added = delta(lines, m, PART_VALUE, m->value);
        if (added > 0) write_counter(lines, m, "", added);
        break;
    case LOOM_METRIC_GAUGE: write_gauge(lines, m, "", m->value); break;
    case LOOM_METRIC_HISTOGRAM: write_histogram(lines, m); break;
    default: /* Ignore kinds that a newer host may add. */ break;
    }
}

void lines_end(struct lines *lines)
{
    struct series older = lines->last;

    lines->last = lines->now;
    lines->now = older;
}

static void emit_zero(void *arg, const char *line, const char *)
{
    struct lines *lines = arg;

    lines->emit(lines->arg, line, strlen(line));
}

void lines_clear(struct lines *lines, bool is_failing)
{
    gauges_sweep(&lines->gauges, lines->host, is_failing, emit_zero, lines);
}

void lines_free(struct lines *lines)
{
    gauges_free(&lines->gauges, lines->host);
    series_free(&lines->last, lines->host);
    series_free(&lines->now, lines->host);
}
