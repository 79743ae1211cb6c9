/* This file implements the JSON encoding of OTLP (encode.h). Jansson's functions accept NULL and
 * then fail, so a failed allocation needs to be checked only where a value is stored. */
#include "encode.h"

#include <inttypes.h>
#include <math.h>
#include <stdio.h>
#include <string.h>

#include "../common/series.h"

#define CUMULATIVE 2        /* AGGREGATION_TEMPORALITY_CUMULATIVE */
#define NO_RECORDED_VALUE 1 /* DATA_POINT_FLAGS_NO_RECORDED_VALUE_MASK */
#define LABELS_BYTES 4096
#define NS_PER_MS 1000000u

/* OTLP writes 64-bit integers, and numbers that are not finite, as strings. */
static json_t *encode_count(uint64_t count) { return json_sprintf("%" PRIu64, count); }

static json_t *encode_number(double value)
{
    if (isfinite(value)) return json_real(value);
    return json_string(isnan(value) ? "NaN" : value > 0 ? "Infinity" : "-Infinity");
}

static bool add_attribute(json_t *attributes, const char *key, const char *value)
{
    json_t *pair = json_pack("{s:s, s:{s:s}}", "key", key, "value", "stringValue", value);

    return json_array_append_new(attributes, pair) == 0;
}

/* unquote_label() decodes in place a label value that begins after its opening quote. It returns
 * the position after the closing quote, or NULL if there is none. */
static char *unquote_label(char *from)
{
    char *to = from;

    for (; *from != '"'; from++) {
        bool is_escaped = *from == '\\';

        if (*(from += is_escaped) == '\0') return NULL;
        *to++ = is_escaped && *from == 'n' ? '\n' : *from;
    }
    *to = '\0';
    return from + 1;
}

/* add_labels() converts labels such as policy="sieve",partition="3" to attributes. */
static bool add_labels(json_t *attributes, const char *labels)
{
    char text[LABELS_BYTES];

    if (snprintf(text, sizeof text, "%s", labels != NULL ? labels : "") >= LABELS_BYTES)
        return false;
    for (char *key = text; *key != '\0';) {
        char *equals = strstr(key, "=\""), *end = equals != NULL ? unquote_label(equals + 2) : NULL;

        if (end == NULL) return false;
        *equals = '\0';
        if (!add_attribute(attributes, key, equals + 2)) return false;
        key = end + (*end == ',');
    }
    return true;
}

/* The buckets of OTLP are not cumulative, and the last one counts the values above all bounds. */
static bool add_histogram(json_t *point, const struct loom_metric *series)
{
    json_t *bounds = json_array(), *counts = json_array();
    uint64_t below = 0;
    int failed = 0;

    for (size_t i = 0; i < series_n_buckets(series) && isfinite(series->bounds[i]); i++) {
        uint64_t n = series->buckets[i] > below ? series->buckets[i] - below : 0;

        failed |= json_array_append_new(bounds, json_real(series->bounds[i]));
        failed |= json_array_append_new(counts, encode_count(n));
        below += n;
    }
    uint64_t total = series->count > below ? series->count : below;

    failed |= json_array_append_new(counts, encode_count(total - below));
    failed |= json_object_set_new(point, "explicitBounds", bounds);
    failed |= json_object_set_new(point, "bucketCounts", counts);
    failed |= json_object_set_new(point, "count", encode_count(total));
    failed |= json_object_set_new(point, "sum", encode_number(series->value));
    return failed == 0;
}

static json_t *encode_point(const struct otlp_sample *sample, const struct loom_metric *series)
{
    json_t *point = json_pack("{s:[], s:o, s:o}", "attributes", "startTimeUnixNano",
                              encode_count(sample->start_ms * NS_PER_MS), "timeUnixNano",
                              encode_count(sample->now_ms * NS_PER_MS));
    bool has_value =
        series->kind == LOOM_METRIC_HISTOGRAM
            ? add_histogram(point, series)
            : json_object_set_new(point, "asDouble", encode_number(series->value)) == 0;

    if (has_value && add_labels(json_object_get(point, "attributes"), series->labels)) return point;
    json_decref(point);
    return NULL;
}

/* encode_metric() takes ownership of `points`. */
static json_t *encode_metric(const struct loom_metric *series, json_t *points)
{
    json_t *data = json_pack("{s:o}", "dataPoints", points);
    const char *kind = series->kind == LOOM_METRIC_COUNTER     ? "sum"
                       : series->kind == LOOM_METRIC_HISTOGRAM ? "histogram"
                                                               : "gauge";
    int failed = 0;

    if (series->kind == LOOM_METRIC_COUNTER)
        failed |= json_object_set_new(data, "isMonotonic", json_true());
    if (series->kind == LOOM_METRIC_COUNTER || series->kind == LOOM_METRIC_HISTOGRAM)
        failed |= json_object_set_new(data, "aggregationTemporality", json_integer(CUMULATIVE));
    if (failed == 0)
        return json_pack("{s:s, s:s*, s:o}", "name", series->name, "description", series->help,
                         kind, data);
    json_decref(data);
    return NULL;
}

struct ended_gauges {
    struct otlp_sample *sample;
    json_t *metrics;
};

/* points_of_gauge() returns the points of a gauge, which it adds to the metrics if necessary. */
static json_t *points_of_gauge(json_t *metrics, const struct loom_metric *series)
{
    size_t i = 0;

    for (; i < json_array_size(metrics); i++)
        if (strcmp(json_string_value(json_object_get(json_array_get(metrics, i), "name")),
                   series->name) == 0)
            break;
    if (i == json_array_size(metrics))
        json_array_append_new(metrics, encode_metric(series, json_array()));
    return json_object_get(json_object_get(json_array_get(metrics, i), "gauge"), "dataPoints");
}

/* A receiver that ignores the flag reads the value 0. */
static void add_ended_gauge(void *arg, const char *name, const char *labels)
{
    const struct loom_metric series = {.kind = LOOM_METRIC_GAUGE, .name = name, .labels = labels};
    struct ended_gauges *ended = arg;
    json_t *point = encode_point(ended->sample, &series);

    json_object_set_new(point, "flags", json_integer(NO_RECORDED_VALUE));
    if (json_array_append_new(points_of_gauge(ended->metrics, &series), point) != 0)
        ended->sample->n_omitted++;
}

static json_t *encode_metrics(struct otlp_sample *sample)
{
    const struct loom_metric *const *all = sample->all;
    json_t *metrics = json_array();

    for (size_t first = 0, end; first < sample->n; first = end) {
        json_t *points = json_array();

        for (end = first; end < sample->n && strcmp(all[end]->name, all[first]->name) == 0; end++)
            if (json_array_append_new(points, encode_point(sample, all[end])) != 0)
                sample->n_omitted++;
        size_t n_points = json_array_size(points);

        if (n_points == 0) json_decref(points);
        else if (json_array_append_new(metrics, encode_metric(all[first], points)) != 0)
            sample->n_omitted += n_points;
    }
    for (size_t i = 0; i < sample->n; i++)
        if (all[i]->kind == LOOM_METRIC_GAUGE)
            gauges_note(sample->gauges, sample->host, all[i]->name, all[i]->labels);
    gauges_sweep(sample->gauges, sample->host, sample->is_failing, add_ended_gauge,
                 &(struct ended_gauges){sample, metrics});
    return metrics;
}

/* ---- the resource ---------------------------------------------------------------------------- */

json_t *otlp_attributes(const struct pairs *pairs)
{
    json_t *attributes = json_array();

    for (size_t i = 0; i < pairs->n; i++) {
        if (add_attribute(attributes, pairs->keys[i], pairs->values[i])) continue;
        json_decref(attributes);
        return NULL;
    }
    return attributes;
}

/* attribute_value() returns the value of an attribute, or NULL if there is none. */
static const char *attribute_value(const json_t *attributes, const char *key)
{
    for (size_t i = 0; i < json_array_size(attributes); i++) {
        const json_t *pair = json_array_get(attributes, i);

        if (strcmp(json_string_value(json_object_get(pair, "key")), key) == 0)
            return json_string_value(
                json_object_get(json_object_get(pair, "value"), "stringValue"));
    }
    return NULL;
}

static bool add_default(json_t *attributes, const char *key, const char *value)
{
    return attribute_value(attributes, key) != NULL || add_attribute(attributes, key, value);
}

static const struct loom_metric *find_series(const struct otlp_sample *sample, const char *name)
{
    for (size_t i = 0; i < sample->n; i++)
        if (strcmp(sample->all[i]->name, name) == 0) return sample->all[i];
    return NULL;
}

/* The node's version is available to an exporter only as a label of loomcache_info. */
static json_t *encode_resource(const struct otlp_sample *sample, const struct pairs *pairs)
{
    const struct loom_metric *info = find_series(sample, "loomcache_info");
    json_t *attributes = otlp_attributes(pairs), *labels = json_array();
    char node[SERIES_NODE_MAX];

    series_node(sample->host, sample->all, sample->n, node);
    bool is_complete = add_default(attributes, "service.name", "loomcache") &&
                       (info == NULL || (add_labels(labels, info->labels) &&
                                         add_default(attributes, "service.instance.id", node) &&
                                         add_default(attributes, "service.version",
                                                     attribute_value(labels, "version"))));

    json_decref(labels);
    if (is_complete) return json_pack("{s:o}", "attributes", attributes);
    json_decref(attributes);
    return NULL;
}

char *otlp_encode(struct otlp_sample *sample, const struct pairs *attributes)
{
    const struct loom_metric *start = find_series(sample, "process_start_time_seconds");

    sample->start_ms = start != NULL ? (uint64_t)(start->value * 1000) : 0;
    sample->n_omitted = 0;
    json_t *scope = json_pack("{s:{s:s}, s:o}", "scope", "name", "loomcache", "metrics",
                              encode_metrics(sample));
    json_t *request = json_pack("{s:[{s:o, s:[o]}]}", "resourceMetrics", "resource",
                                encode_resource(sample, attributes), "scopeMetrics", scope);
    char *text = json_dumps(request, JSON_COMPACT);

    json_decref(request);
    return text;
}
