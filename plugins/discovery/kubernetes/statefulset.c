/* This file reads the replica count of a StatefulSet (statefulset.h). */
#include "statefulset.h"

#include <stdio.h>
#include <string.h>
#include <unistd.h>

#define RETRY_MAX_MS 30000u
#define STATUS_NOT_FOUND 404
/* The random suffix of a Deployment's pod has five characters, which can all be digits. */
#define ORDINAL_DIGITS_MAX 4

static void fail_statefulset(struct statefulset *set)
{
    const struct loom_host *host = set->api.http.host;

    api_retry(&set->api);
    if (api_is_news(&set->api))
        host->log(host, LOOM_LOG_WARN, "%s. Until then, scaling down removes no member",
                  set->api.message);
}

static bool is_count(json_int_t number) { return number >= 0 && number <= INT32_MAX; }

static void send_scale(const struct statefulset *set, uint32_t first, uint32_t count)
{
    char prefix[API_NAME_BYTES + 1];

    snprintf(prefix, sizeof prefix, "%s-", set->name);
    set->sink->set_scale(set->sink->ctx, &(struct loom_scale)LOOM_SCALE(prefix, first, count));
}

static bool report_scale(struct statefulset *set, const json_t *object)
{
    const json_t *spec = json_object_get(object, "spec");
    const json_t *replicas = json_object_get(spec, "replicas");
    json_int_t count = json_integer_value(replicas);
    json_int_t first =
        json_integer_value(json_object_get(json_object_get(spec, "ordinals"), "start"));

    if (!json_is_integer(replicas) || !is_count(count) || !is_count(first))
        return api_describe(&set->api, "the API server sent a malformed StatefulSet");
    api_succeeded(&set->api);
    /* The pods of a deleted StatefulSet may return with their volumes, so they stay members. */
    if (*api_text(json_object_get(object, "metadata"), "deletionTimestamp") != '\0') count = 0;
    send_scale(set, (uint32_t)first, (uint32_t)count);
    return true;
}

static void on_statefulset(void *arg, const struct http_client_result *result)
{
    struct statefulset *set = arg;
    json_t *object = json_loadb(result->body, result->body_bytes, 0, NULL);

    if (!api_check_result(&set->api, result) || !report_scale(set, object)) fail_statefulset(set);
    if (result->status == STATUS_NOT_FOUND) send_scale(set, 0, 0);
    json_decref(object);
}

static void get_statefulset(void *arg)
{
    struct statefulset *set = arg;
    const struct http_client_request request = {.timeout_ms = set->api.options->timeout_ms,
                                                .done = on_statefulset};
    char resource[API_NAME_BYTES + 16];

    snprintf(resource, sizeof resource, "statefulsets/%s", set->name);
    if (!api_get(&set->api, "apps/v1", resource, request)) fail_statefulset(set);
}

/* name_from_host_name() stores "cache" on the host "cache-2", and "" if there is no ordinal. */
static void name_from_host_name(char ret[API_NAME_BYTES])
{
    if (gethostname(ret, API_NAME_BYTES - 1) != 0) *ret = '\0';
    ret[strcspn(ret, ".")] = '\0';
    char *dash = strrchr(ret, '-');
    size_t n = dash != NULL ? strspn(dash + 1, "0123456789") : 0;
    bool ends_with_ordinal = n > 0 && n <= ORDINAL_DIGITS_MAX && dash[1 + n] == '\0';

    if (ends_with_ordinal && api_is_name(ret)) *dash = '\0';
    else *ret = '\0';
}

int statefulset_start(struct statefulset *set, const struct api_options *options,
                      const struct loom_host *host, const struct loom_loop *loop,
                      const struct loom_discovery_sink *sink)
{
    if (!options->read_replicas) return 0;
    snprintf(set->name, sizeof set->name, "%s", options->statefulset);
    if (*set->name == '\0') name_from_host_name(set->name);
    if (*set->name == '\0') return 0;
    snprintf(set->subject, sizeof set->subject, "the replica count of StatefulSet %s", set->name);
    snprintf(set->rule, sizeof set->rule,
             "{apiGroups: [apps], resources: [statefulsets], resourceNames: [%s], verbs: [get]}",
             set->name);
    set->sink = sink;
    set->api = (struct api_client){.options = options,
                                   .subject = set->subject,
                                   .rule = set->rule,
                                   .retry_max_ms = RETRY_MAX_MS,
                                   .attempt = get_statefulset,
                                   .arg = set};
    return api_client_init(&set->api, host, loop);
}

void statefulset_refresh(struct statefulset *set)
{
    if (*set->name == '\0') return;
    set->api.n_failures = 0; /* A stopping node waits only briefly, so retry soon. */
    /* If each call canceled the request in progress, a slow server could never answer. */
    if (!http_client_is_busy(&set->api.http)) get_statefulset(set);
}

void statefulset_stop(struct statefulset *set) { api_client_fini(&set->api); }
