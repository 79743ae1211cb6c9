/* This plugin periodically sends the metrics to an OpenTelemetry receiver. README.md explains the
 * design.
 *
 *   timer -> sample -> JSON (encode.h) -> one non-blocking POST request (common/http_client.h) */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "../../common/http_client.h"
#include "../../common/pairs.h"
#include "encode.h"

#define RESPONSE_MAX_BYTES 65536
#define REASON_BYTES 400

struct otlp {
    /* These fields are set from the options. */
    const char *endpoint, *headers, *attributes, *ca_file;
    uint32_t interval_ms, timeout_ms;

    const struct loom_host *host;
    const struct loom_metrics *source;
    struct http_client http;
    struct gauges gauges;
    uint64_t timer;
    uint64_t *n_sent, *n_failed, *n_skipped, *n_omitted, *failing;
    char *body; /* The body of the request in progress, or NULL. */
    size_t body_bytes;
    /* The HTTP status of the logged failure, 0 if it had none, or -1 if the last export worked. */
    long failed_status;
};

/* ---- the result of an export ----------------------------------------------------------------- */

static void free_body(struct otlp *otlp)
{
    free(otlp->body);
    otlp->host->account_memory(otlp->host, -(int64_t)otlp->body_bytes);
    otlp->body = NULL;
    otlp->body_bytes = 0;
}

static void fail_export(struct otlp *otlp, long status, const char *reason)
{
    loom_counter_add(otlp->n_failed, 1);
    loom_gauge_set(otlp->failing, 1);
    if (status != otlp->failed_status)
        otlp->host->log(otlp->host, LOOM_LOG_WARN,
                        "cannot send metrics with OTLP to %s: %s. The next export includes all "
                        "counts",
                        otlp->endpoint, reason);
    otlp->failed_status = status;
}

/* has_rejected_points() returns true for a response that reports a partial success. */
static bool has_rejected_points(const struct http_client_result *result)
{
    json_t *response = json_loadb(result->body, result->body_bytes, 0, NULL);
    json_t *n = json_object_get(json_object_get(response, "partialSuccess"), "rejectedDataPoints");
    bool has =
        json_is_string(n) ? strcmp(json_string_value(n), "0") != 0 : json_number_value(n) > 0;

    json_decref(response);
    return has;
}

static void describe_response(const struct http_client_result *result, char ret[REASON_BYTES])
{
    size_t n = (size_t)snprintf(ret, REASON_BYTES,
                                "the receiver replied with status %ld: ", result->status);

    for (size_t i = 0; i < result->body_bytes && n < REASON_BYTES - 1; i++)
        if (result->body[i] >= ' ' && result->body[i] <= '~') ret[n++] = result->body[i];
    ret[n] = '\0';
}

static void on_exported(void *arg, const struct http_client_result *result)
{
    struct otlp *otlp = arg;
    char reason[REASON_BYTES];

    free_body(otlp);
    if (result->error != NULL) {
        fail_export(otlp, 0, result->error);
    } else if (result->status / 100 != 2 || has_rejected_points(result)) {
        describe_response(result, reason);
        fail_export(otlp, result->status, reason);
    } else {
        loom_counter_add(otlp->n_sent, 1);
        loom_gauge_set(otlp->failing, 0);
        if (otlp->failed_status >= 0)
            otlp->host->log(otlp->host, LOOM_LOG_INFO, "sending metrics with OTLP resumed: %s",
                            otlp->endpoint);
        otlp->failed_status = -1;
    }
}

/* ---- sending --------------------------------------------------------------------------------- */

static bool encode_body(struct otlp *otlp)
{
    struct otlp_sample sample = {.host = otlp->host,
                                 .gauges = &otlp->gauges,
                                 .is_failing = otlp->failed_status >= 0,
                                 .now_ms = *otlp->host->now_ms};
    struct pairs attributes;

    pairs_parse(&attributes, otlp->attributes);
    sample.all = otlp->source->collect(otlp->source->ctx, &sample.n);
    if (sample.all != NULL) otlp->body = otlp_encode(&sample, &attributes);
    if (otlp->body == NULL) return false;
    loom_counter_add(otlp->n_omitted, sample.n_omitted);
    otlp->body_bytes = strlen(otlp->body);
    otlp->host->account_memory(otlp->host, (int64_t)otlp->body_bytes);
    return true;
}

static int post_body(struct otlp *otlp)
{
    /* The empty Expect header keeps libcurl from waiting for "100 Continue". */
    const char *headers[PAIRS_MAX + 3] = {"Content-Type: application/json", "Expect:"};
    char lines[PAIRS_TEXT_BYTES + PAIRS_MAX], *at = lines;
    struct pairs pairs;

    pairs_parse(&pairs, otlp->headers);
    for (size_t i = 0; i < pairs.n; i++) {
        headers[2 + i] = at;
        at = stpcpy(stpcpy(stpcpy(at, pairs.keys[i]), ": "), pairs.values[i]) + 1;
    }
    const struct http_client_request request = {.url = otlp->endpoint,
                                                .headers = headers,
                                                .body = otlp->body,
                                                .body_bytes = otlp->body_bytes,
                                                .ca_file = otlp->ca_file,
                                                .timeout_ms = otlp->timeout_ms,
                                                .response_max_bytes = RESPONSE_MAX_BYTES,
                                                .done = on_exported,
                                                .arg = otlp};

    return http_client_start(&otlp->http, &request);
}

static void export_metrics(void *arg)
{
    struct otlp *otlp = arg;

    if (http_client_is_busy(&otlp->http)) {
        loom_counter_add(otlp->n_skipped, 1);
    } else if (!encode_body(otlp) || post_body(otlp) != 0) {
        free_body(otlp);
        fail_export(otlp, 0, "out of memory");
    }
}

/* ---- the plugin ------------------------------------------------------------------------------ */

static int validate_options(const void *self, const struct loom_host *host)
{
    const struct otlp *otlp = self;
    struct pairs pairs;

    if (!http_client_is_url(otlp->endpoint))
        return host->set_error(host, LOOM_E_CONFIG, "endpoint",
                               "expected a URL such as http://localhost:4318/v1/metrics. Put "
                               "credentials into the option headers");
    if (!pairs_parse(&pairs, otlp->headers))
        return host->set_error(host, LOOM_E_CONFIG, "headers", PAIRS_FORM);
    json_t *resource = pairs_parse(&pairs, otlp->attributes) ? otlp_attributes(&pairs) : NULL;

    if (resource == NULL) return host->set_error(host, LOOM_E_CONFIG, "attributes", PAIRS_FORM);
    json_decref(resource);
    return 0;
}

static void fini(void *self)
{
    struct otlp *otlp = self;

    if (otlp->timer != 0) otlp->http.loop->cancel(otlp->host, otlp->timer);
    http_client_fini(&otlp->http);
    gauges_free(&otlp->gauges, otlp->host);
    free_body(otlp);
}

static int init(void *self, const struct loom_host *host, const struct loom_metrics *source)
{
    struct otlp *otlp = self;
    const struct loom_loop *loop = host->extension(host, LOOM_EXT_LOOP);

    if (loop == NULL)
        return host->set_error(host, LOOM_E_UNSUPPORTED, NULL,
                               "the server does not support the required extension " LOOM_EXT_LOOP);
    otlp->host = host;
    otlp->source = source;
    otlp->failed_status = -1;
    otlp->n_sent = host->counter(host, "exports_sent", "Exports that the receiver accepted.");
    otlp->failing = host->gauge(host, "failing", "1 if the last export has failed.");
    otlp->n_failed = host->counter(host, "exports_failed",
                                   "Exports that failed, or that the receiver rejected in part.");
    otlp->n_skipped = host->counter(host, "exports_skipped",
                                    "Exports skipped because the previous one was in progress.");
    otlp->n_omitted =
        host->counter(host, "series_omitted", "Series omitted because they could not be encoded.");
    if (http_client_init(&otlp->http, host, loop) == 0)
        otlp->timer = loop->timer(host, otlp->interval_ms, otlp->interval_ms, export_metrics, otlp);
    if (otlp->timer != 0) return 0;
    fini(otlp);
    return host->set_error(host, LOOM_E_NOMEM, NULL, "out of memory");
}

/* The live options are read for each export, so the plugin needs no option_changed() callback. */
static const struct loom_option options[] = {
    LOOM_OPTION_FLAGS(LOOM_OPTION_LIVE, STR, "endpoint", struct otlp, endpoint,
                      "http://localhost:4318/v1/metrics", 0, 0,
                      "Complete URL at which the receiver accepts metrics with OTLP over HTTP."),
    LOOM_OPTION(MS, "interval", struct otlp, interval_ms, "15s", 100, 3600000,
                "Time between two exports."),
    LOOM_OPTION_FLAGS(LOOM_OPTION_LIVE, MS, "timeout", struct otlp, timeout_ms, "10s", 100, 600000,
                      "Time limit for one export."),
    LOOM_OPTION_FLAGS(LOOM_OPTION_LIVE | LOOM_OPTION_SECRET, STR, "headers", struct otlp, headers,
                      "", 0, 0,
                      "Additional HTTP headers, as a comma-separated list of name=value."),
    LOOM_OPTION_FLAGS(LOOM_OPTION_LIVE | LOOM_OPTION_UNPROTECTED, STR, "attributes", struct otlp,
                      attributes, "", 0, 0,
                      "Resource attributes, as a comma-separated list of key=value. By default, "
                      "service.name is loomcache and service.instance.id is node.id."),
    LOOM_OPTION_FLAGS(LOOM_OPTION_LIVE, STR, "ca_file", struct otlp, ca_file, "", 0, 0,
                      "File with the CA certificates that verify an HTTPS receiver. If it is "
                      "empty, the system's certificates are used."),
    LOOM_OPTION_END};

static const struct loom_exporter_ops ops = {.struct_size = sizeof ops,
                                             .instance_size = sizeof(struct otlp),
                                             .options = options,
                                             .validate_options = validate_options,
                                             .init = init,
                                             .fini = fini};

LOOM_PLUGIN("LoomCache", LOOM_VERSION, "Apache-2.0",
            LOOM_PROVIDES_EXPORTER("otlp",
                                   "sends the metrics to an OpenTelemetry receiver over HTTP",
                                   &ops))
