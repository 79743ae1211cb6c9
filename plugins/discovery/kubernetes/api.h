/* A struct api_client sends requests to the Kubernetes API server with the pod's service account.
 * It also schedules its owner's next attempt, and turns failures into messages with a remedy.
 *
 * Thread: [control]. */
#ifndef PLUGINS_DISCOVERY_KUBERNETES_API_H
#define PLUGINS_DISCOVERY_KUBERNETES_API_H

#include <jansson.h>

#include "../../common/http_client.h"

#define API_ACCOUNT_DIRECTORY "/var/run/secrets/kubernetes.io/serviceaccount"
#define API_NAME_BYTES 254 /* The size of the longest name of an object, with its NUL. */
#define API_MESSAGE_BYTES 800

/* These are the options of the plugin. */
struct api_options {
    const char *service, *namespace, *port_name, *peer_port_name, *statefulset;
    const char *server, *token_file, *ca_file;
    uint32_t timeout_ms;
    bool read_replicas;
};

struct api_client {
    /* The owner sets these fields before api_client_init(). */
    const struct api_options *options;
    const char *subject; /* The object for messages, such as "the EndpointSlices". */
    const char *rule;    /* The RBAC rule that the requests need. */
    uint32_t retry_max_ms;
    void (*attempt)(void *arg); /* It is called from a timer, and should call api_get(). */
    void *arg;

    struct http_client http;
    uint64_t timer;
    bool is_due;            /* True from api_schedule() until a request has been sent. */
    uint32_t n_failures;    /* The number of consecutive failures. */
    uintptr_t logged_cause; /* 0 if no failure has been logged since the last success. */
    uint64_t logged_ms;
    char message[API_MESSAGE_BYTES]; /* The description of the last failure. */
    uintptr_t cause; /* The format string of the message, which identifies the kind of failure. */
    char namespace[API_NAME_BYTES];
};

/* api_client_init() schedules the first attempt. It returns 0 or LOOM_E_NOMEM. */
int api_client_init(struct api_client *api, const struct loom_host *host,
                    const struct loom_loop *loop);
/* api_client_fini() accepts a zeroed client. */
void api_client_fini(struct api_client *api);

/* api_get() requests /apis/GROUP/namespaces/NAMESPACE/RESOURCE, and cancels any earlier request.
 * It uses only the time limit and the callbacks of `request`. It returns false, and sets
 * api->message, if the request cannot be sent. */
bool api_get(struct api_client *api, const char *group, const char *resource,
             struct http_client_request request);
/* api_check_result() returns true for a complete response with status 200. Otherwise it sets
 * api->message. */
bool api_check_result(struct api_client *api, const struct http_client_result *result);
/* api_describe() sets api->message to "cannot read SUBJECT: " and the formatted reason. It returns
 * false. */
bool api_describe(struct api_client *api, const char *format, ...) LOOM_PRINTF(2, 3);

/* api_schedule() calls attempt() after `ms` milliseconds, instead of at any earlier planned
 * time. */
void api_schedule(struct api_client *api, uint32_t ms);
/* api_retry() counts a failure, and schedules the next attempt with exponential backoff. */
void api_retry(struct api_client *api);
/* api_is_news() returns true if api->message should be logged, because its cause is new or was
 * last logged five minutes ago. */
bool api_is_news(struct api_client *api);
/* api_succeeded() resets the backoff, and logs the recovery if a failure was logged. */
void api_succeeded(struct api_client *api);

/* api_is_name() returns true if `text` can be the name of an object, and is thus safe in a URL. */
bool api_is_name(const char *text);
/* api_text() returns the string member `key` of `object`, or "" if there is none. */
const char *api_text(const json_t *object, const char *key);

#endif
