/* This is a non-blocking HTTP client, which runs libcurl on the host's event loop (loop.h). A
 * client has at most one request in progress. Every request has a time limit, and the memory for
 * its response is limited. The client never follows a redirect, because that could reveal the
 * credentials to another server. This code is compiled into each plugin that uses it.
 *
 * Thread: [control]. */
#ifndef PLUGINS_COMMON_HTTP_CLIENT_H
#define PLUGINS_COMMON_HTTP_CLIENT_H

#include <loomcache/loop.h>

#include <curl/curl.h>

#define HTTP_CLIENT_SOCKETS_MAX 8 /* libcurl tries several addresses at the same time. */

struct http_client_result {
    long status;       /* The HTTP status, or 0 if no response arrived. */
    const char *error; /* NULL if the response is complete, else the reason why it is not. */
    const char *body;  /* The body, or the part after the last line that line() has received. */
    size_t body_bytes;
};

struct http_client_request {
    const char *url;
    const char *const *headers; /* Lines such as "Accept: text/plain", followed by NULL. */
    /* The body of a POST request, or NULL for GET. It is borrowed until the request ends. */
    const char *body;
    size_t body_bytes;
    const char *ca_file;       /* The only trusted certificates, or "" for those of the system. */
    uint32_t timeout_ms;       /* The time limit of the whole request. */
    size_t response_max_bytes; /* The limit for the response, or for one line with line(). */
    bool is_direct; /* If true, the request uses a new connection, and ignores proxy variables. */
    /* line() is optional. It receives each line of a response with status 200 as it arrives, and
     * returns false to end the request. It must not call the client. */
    bool (*line)(void *arg, const char *at, size_t bytes);
    /* done() is called once, from the event loop. It may start the next request, after which the
     * result is no longer valid. */
    void (*done)(void *arg, const struct http_client_result *result);
    void *arg;
};

struct http_client {
    const struct loom_host *host;
    const struct loom_loop *loop;
    CURLM *multi;
    CURL *easy; /* The request in progress, or NULL. */
    struct curl_slist *headers;
    struct http_client_request request;
    uint64_t timer, watches[HTTP_CLIENT_SOCKETS_MAX];
    int sockets[HTTP_CLIENT_SOCKETS_MAX]; /* sockets[i] is valid if watches[i] is not 0. */
    char *response;
    size_t response_bytes, response_capacity;
    const char *refusal; /* The reason why the client itself ended the request, or NULL. */
    char error[CURL_ERROR_SIZE];
};

/* http_client_init() prepares a client, which must not move afterwards. It returns 0 or
 * LOOM_E_NOMEM. */
int http_client_init(struct http_client *client, const struct loom_host *host,
                     const struct loom_loop *loop);
/* http_client_fini() cancels the request and frees the client. It accepts a zeroed client. */
void http_client_fini(struct http_client *client);

/* http_client_cancel() ends the request in progress, if any, without calling done(). */
void http_client_cancel(struct http_client *client);
/* http_client_start() cancels the request in progress and starts another. It copies the strings,
 * except for the body. It returns 0, or LOOM_E_NOMEM, after which done() is not called. */
int http_client_start(struct http_client *client, const struct http_client_request *request);

static inline bool http_client_is_busy(const struct http_client *client)
{
    return client->easy != NULL;
}

/* http_client_is_url() returns true for an HTTP or HTTPS URL without a user name or password,
 * which would appear in log messages. [any-thread] */
bool http_client_is_url(const char *text);

/* The remaining functions are for a plugin that runs libcurl itself. [any-thread] */

/* http_client_new_multi() initializes libcurl if necessary, and calls curl_multi_init(). */
CURLM *http_client_new_multi(void);
/* http_client_configure() sets the connection options of `easy` from the request's ca_file,
 * timeout_ms and is_direct. It returns false if memory is exhausted. */
bool http_client_configure(CURL *easy, const struct http_client_request *request);
/* http_client_status() returns the HTTP status of the response, or 0 if none has arrived. */
long http_client_status(CURL *easy);

#endif
