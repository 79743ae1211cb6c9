/* This file implements the requests to the Kubernetes API server (api.h). */
#include "api.h"

#include <errno.h>
#include <fcntl.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/random.h>
#include <unistd.h>

#define TOKEN_BYTES 16384
#define RESPONSE_MAX_BYTES (8u << 20) /* An endpoint takes about 400 bytes. */
#define RETRY_MIN_MS 250u
#define LOG_AGAIN_MS 300000u
#define BEARER "Authorization: Bearer "

bool api_is_name(const char *text)
{
    size_t n = strspn(text, "abcdefghijklmnopqrstuvwxyz0123456789-.");

    return n > 0 && n < API_NAME_BYTES && text[n] == '\0' && text[0] != '.';
}

const char *api_text(const json_t *object, const char *key)
{
    const char *text = json_string_value(json_object_get(object, key));

    return text != NULL ? text : "";
}

bool api_describe(struct api_client *api, const char *format, ...)
{
    int n = snprintf(api->message, sizeof api->message, "cannot read %s: ", api->subject);
    va_list args;

    va_start(args, format);
    vsnprintf(api->message + n, sizeof api->message - (size_t)n, format, args);
    va_end(args);
    api->cause = (uintptr_t)format;
    return false;
}

/* ---- requests -------------------------------------------------------------------------------- */

/* read_account_file() reads the first line of a file of the service account. */
static bool read_account_file(struct api_client *api, const char *path, char *ret, size_t capacity)
{
    int fd = open(path, O_RDONLY | O_CLOEXEC | O_NONBLOCK);
    ssize_t n = fd >= 0 ? read(fd, ret, capacity) : -1;
    const char *why = n < 0 ? strerror(errno) : "the file is empty or too long";

    if (fd >= 0) close(fd);
    /* The value of token_file may be the token itself. */
    if (fd < 0 && *path != '/') path = "token_file";
    if (n <= 0 || (size_t)n == capacity)
        return api_describe(api, "%s: %s. Set automountServiceAccountToken: true in the pod", path,
                            why);
    ret[n] = '\0';
    ret[strcspn(ret, "\r\n")] = '\0';
    return true;
}

static bool find_namespace(struct api_client *api)
{
    const char *path = API_ACCOUNT_DIRECTORY "/namespace";

    snprintf(api->namespace, sizeof api->namespace, "%s", api->options->namespace);
    if (*api->namespace != '\0') return true;
    if (!read_account_file(api, path, api->namespace, sizeof api->namespace)) return false;
    return api_is_name(api->namespace) || api_describe(api, "%s contains no valid name", path);
}

static bool find_server(struct api_client *api, char *ret, size_t capacity)
{
    const char *host = getenv("KUBERNETES_SERVICE_HOST"), *port = getenv("KUBERNETES_SERVICE_PORT");
    const char *server = api->options->server;
    size_t n = strlen(server);

    if (n > 0) snprintf(ret, capacity, "%.*s", (int)(n - (server[n - 1] == '/')), server);
    else if (host == NULL || port == NULL)
        return api_describe(api, "KUBERNETES_SERVICE_HOST or KUBERNETES_SERVICE_PORT is not set. "
                                 "Run the node in a pod, or set discovery.kubernetes.api_server");
    else if (strchr(host, ':') != NULL) snprintf(ret, capacity, "https://[%s]:%s", host, port);
    else snprintf(ret, capacity, "https://%s:%s", host, port);
    return true;
}

bool api_get(struct api_client *api, const char *group, const char *resource,
             struct http_client_request request)
{
    char server[512], url[2048], authorization[TOKEN_BYTES] = BEARER;

    http_client_cancel(&api->http);
    if (!find_server(api, server, sizeof server) || !find_namespace(api)) return false;
    if (!read_account_file(api, api->options->token_file, authorization + strlen(BEARER),
                           sizeof authorization - strlen(BEARER)))
        return false;
    snprintf(url, sizeof url, "%s/apis/%s/namespaces/%s/%s", server, group, api->namespace,
             resource);
    request.url = url;
    request.headers = (const char *const[]){authorization, "Accept: application/json", NULL};
    request.ca_file = api->options->ca_file;
    request.response_max_bytes = RESPONSE_MAX_BYTES;
    /* Requests are rare, and an idle connection may lead to an API server that no longer exists. */
    request.is_direct = true;
    request.arg = api->arg;
    if (http_client_start(&api->http, &request) != 0) return api_describe(api, "out of memory");
    api->is_due = false;
    return true;
}

bool api_check_result(struct api_client *api, const struct http_client_result *result)
{
    if (result->error != NULL)
        return api_describe(api, "the request to the API server failed: %s", result->error);
    if (result->status == 200) return true;
    json_t *status = json_loadb(result->body, result->body_bytes, 0, NULL);
    const char *reason = api_text(status, "message");

    if (result->status == 403)
        api_describe(api,
                     "permission denied. Add the rule %s to a Role in namespace %s, and bind it to "
                     "the pod's service account. The API server replied: %.300s",
                     api->rule, api->namespace, reason);
    else if (result->status == 401)
        api_describe(api,
                     "the API server rejected the token in %s. Check that the pod's service "
                     "account still exists",
                     api->options->token_file);
    else
        api_describe(api, "the API server replied with status %ld: %.300s", result->status, reason);
    json_decref(status);
    return false;
}

/* ---- attempts -------------------------------------------------------------------------------- */

static void on_attempt_timer(void *arg)
{
    struct api_client *api = arg;

    if (api->is_due) api->attempt(api->arg);
}

void api_schedule(struct api_client *api, uint32_t ms)
{
    const struct http_client *http = &api->http;
    uint64_t timer = http->loop->timer(http->host, ms, api->retry_max_ms, on_attempt_timer, api);

    api->is_due = true;
    /* The previous timer repeats, so a lack of memory only delays the attempt. */
    if (timer == 0) return;
    http->loop->cancel(http->host, api->timer);
    api->timer = timer;
}

void api_retry(struct api_client *api)
{
    uint32_t ms = RETRY_MIN_MS << (api->n_failures < 10 ? api->n_failures : 10), jitter;

    if (ms > api->retry_max_ms) ms = api->retry_max_ms;
    if (getrandom(&jitter, sizeof jitter, GRND_NONBLOCK) != sizeof jitter) jitter = 0;
    api->n_failures++;
    api_schedule(api, ms - jitter % (ms / 2));
}

bool api_is_news(struct api_client *api)
{
    uint64_t now_ms = *api->http.host->now_ms;

    if (api->cause == api->logged_cause && now_ms - api->logged_ms < LOG_AGAIN_MS) return false;
    api->logged_cause = api->cause;
    api->logged_ms = now_ms;
    return true;
}

void api_succeeded(struct api_client *api)
{
    const struct loom_host *host = api->http.host;

    if (api->logged_cause != 0)
        host->log(host, LOOM_LOG_INFO, "reading from Kubernetes resumed: %s", api->subject);
    api->logged_cause = 0;
    api->n_failures = 0;
}

int api_client_init(struct api_client *api, const struct loom_host *host,
                    const struct loom_loop *loop)
{
    if (http_client_init(&api->http, host, loop) != 0) return LOOM_E_NOMEM;
    api_schedule(api, 0);
    return api->timer != 0 ? 0 : LOOM_E_NOMEM;
}

void api_client_fini(struct api_client *api)
{
    if (api->timer != 0) api->http.loop->cancel(api->http.host, api->timer);
    http_client_fini(&api->http);
}
