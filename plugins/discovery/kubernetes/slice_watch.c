/* This file lists and watches the EndpointSlices of a Service (slice_watch.h). */
#include "slice_watch.h"

#include <stdio.h>
#include <string.h>

#define GROUP "discovery.k8s.io/v1"
#define SLICES "endpointslices?labelSelector=kubernetes.io%%2Fservice-name%%3D%s"
#define RULE "{apiGroups: [discovery.k8s.io], resources: [endpointslices], verbs: [list, watch]}"
#define WATCH_RETRY_MAX_MS 10000u
/* A watch that ends sooner is repeated with backoff, so that the plugin cannot flood the server. */
#define WATCH_MIN_MS 900u
#define WATCH_TIMEOUTS 30u /* The duration of a watch, as a multiple of the option timeout. */
#define WATCH_MAX_MS 300000u
#define STATUS_GONE 410
#define VERSION_MAX_BYTES 64

static void log_watch_failure(struct slice_watch *watch)
{
    if (api_is_news(&watch->api))
        watch->sink->failed(watch->sink->ctx, LOOM_E_IO, watch->api.message);
}

static void fail_watch(struct slice_watch *watch)
{
    loom_counter_add(watch->n_failed, 1);
    api_retry(&watch->api);
    log_watch_failure(watch);
}

static bool report_pods(struct slice_watch *watch)
{
    if (watch->endpoints.n > 0)
        return endpoints_report(&watch->endpoints, watch->sink) ||
               api_describe(&watch->api, "out of memory");
    /* The watch continues, because the first pod is listed shortly after it has started. */
    api_describe(&watch->api,
                 "namespace %s has no such Service, or it has no pods yet. If this lasts, check "
                 "discovery.kubernetes.service and the selector of the Service",
                 watch->api.namespace);
    log_watch_failure(watch);
    return true;
}

/* ---- watching -------------------------------------------------------------------------------- */

static bool apply_event(struct slice_watch *watch, const json_t *event)
{
    const char *type = api_text(event, "type");
    const json_t *object = json_object_get(event, "object");

    if (*type == '\0' || !json_is_object(object))
        return api_describe(&watch->api, "the API server sent a malformed event");
    if (strcmp(type, "ERROR") == 0) {
        if (json_integer_value(json_object_get(object, "code")) != STATUS_GONE)
            return api_describe(&watch->api, "the watch failed: %.300s",
                                api_text(object, "message"));
        watch->state = WATCH_EXPIRED;
        return true;
    }
    bool exists = strcmp(type, "ADDED") == 0 || strcmp(type, "MODIFIED") == 0;

    if (!exists && strcmp(type, "DELETED") != 0) return true;
    endpoints_remove_slice(&watch->endpoints, object);
    if (exists && !endpoints_add_slice(&watch->endpoints, object, &watch->api)) return false;
    if (watch->endpoints.n > 0) api_succeeded(&watch->api);
    return report_pods(watch);
}

static bool on_watch_event(void *arg, const char *at, size_t bytes)
{
    struct slice_watch *watch = arg;
    json_t *event = json_loadb(at, bytes, 0, NULL);

    if (!apply_event(watch, event)) watch->state = WATCH_FAILED;
    json_decref(event);
    return watch->state == WATCH_RUNNING;
}

static void on_watch_ended(void *arg, const struct http_client_result *result)
{
    struct slice_watch *watch = arg;
    struct api_client *api = &watch->api;
    uint64_t age_ms = *api->http.host->now_ms - watch->began_ms;

    if (result->status == STATUS_GONE) watch->state = WATCH_EXPIRED;
    if (watch->state == WATCH_RUNNING && !api_check_result(api, result))
        watch->state = WATCH_FAILED;
    watch->has_ended_early = result->status != 200 || age_ms < WATCH_MIN_MS;
    if (!watch->has_ended_early && watch->endpoints.n > 0) api_succeeded(api);
    if (watch->state == WATCH_FAILED) fail_watch(watch);
    else if (watch->has_ended_early) api_retry(api);
    else api_schedule(api, 0);
}

static bool begin_watch(struct slice_watch *watch, const char *version)
{
    const struct api_options *options = watch->api.options;
    char resource[1024], *escaped = curl_easy_escape(NULL, version, 0);
    uint32_t watch_ms = WATCH_TIMEOUTS * options->timeout_ms;

    if (watch_ms > WATCH_MAX_MS) watch_ms = WATCH_MAX_MS;
    if (escaped == NULL) return api_describe(&watch->api, "out of memory");
    snprintf(resource, sizeof resource, SLICES "&watch=true&resourceVersion=%s&timeoutSeconds=%u",
             options->service, escaped, watch_ms / 1000);
    curl_free(escaped);
    watch->state = WATCH_RUNNING;
    watch->began_ms = *watch->api.http.host->now_ms;
    return api_get(&watch->api, GROUP, resource,
                   (struct http_client_request){.timeout_ms = watch_ms + options->timeout_ms,
                                                .line = on_watch_event,
                                                .done = on_watch_ended});
}

/* ---- listing --------------------------------------------------------------------------------- */

static bool apply_list(struct slice_watch *watch, const json_t *list)
{
    const char *version = api_text(json_object_get(list, "metadata"), "resourceVersion");
    const json_t *slices = json_object_get(list, "items");

    if (*version == '\0' || strlen(version) > VERSION_MAX_BYTES)
        return api_describe(&watch->api, "the API server sent a malformed list");
    watch->endpoints.n = 0;
    for (size_t i = 0; i < json_array_size(slices); i++)
        if (!endpoints_add_slice(&watch->endpoints, json_array_get(slices, i), &watch->api))
            return false;
    /* If only the watch fails, a successful list is no recovery. */
    if (watch->endpoints.n > 0 && !watch->has_ended_early) api_succeeded(&watch->api);
    return report_pods(watch) && begin_watch(watch, version);
}

static void on_listed(void *arg, const struct http_client_result *result)
{
    struct slice_watch *watch = arg;
    json_t *list = json_loadb(result->body, result->body_bytes, 0, NULL);

    if (!api_check_result(&watch->api, result) || !apply_list(watch, list)) fail_watch(watch);
    json_decref(list);
}

static void list_slices(void *arg)
{
    struct slice_watch *watch = arg;
    const struct api_options *options = watch->api.options;
    const struct http_client_request request = {.timeout_ms = options->timeout_ms,
                                                .done = on_listed};
    char resource[512];

    loom_counter_add(watch->n_lists, 1);
    snprintf(resource, sizeof resource, SLICES, options->service);
    if (!api_get(&watch->api, GROUP, resource, request)) fail_watch(watch);
}

int slice_watch_start(struct slice_watch *watch, const struct api_options *options,
                      const struct loom_host *host, const struct loom_loop *loop,
                      const struct loom_discovery_sink *sink)
{
    snprintf(watch->subject, sizeof watch->subject, "the EndpointSlices of Service %s",
             options->service);
    watch->sink = sink;
    watch->endpoints.host = host;
    watch->n_lists = host->counter(host, "lists", "Attempts to list the EndpointSlices.");
    watch->n_failed = host->counter(host, "failed", "Lists and watches that failed.");
    watch->api = (struct api_client){.options = options,
                                     .subject = watch->subject,
                                     .rule = RULE,
                                     .retry_max_ms = WATCH_RETRY_MAX_MS,
                                     .attempt = list_slices,
                                     .arg = watch};
    return api_client_init(&watch->api, host, loop);
}

void slice_watch_stop(struct slice_watch *watch)
{
    api_client_fini(&watch->api);
    endpoints_free(&watch->endpoints);
}
