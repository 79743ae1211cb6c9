/* This header declares the HTTP server for /health, /metrics and other pages that plugins serve on
 * dedicated ports. It is the host side of the extension "loom.http/1".
 *
 * A listener is one address and port, and the paths of any number of owners can share it. The
 * parser is in plugins/internal/common/http.h. This server manages the sockets, and enforces the
 * limits on clients, request size, incomplete requests, slow readers and body size. Each connection
 * carries one request, over TLS if tls.http enables it. The owner of a path either generates a body
 * for GET and HEAD, or has a handler, which also gets POST and may respond later.
 *
 * Thread: [control] for all functions. */
#ifndef PLUGINS_INTERNAL_MONITORING_HTTPD_H
#define PLUGINS_INTERNAL_MONITORING_HTTPD_H

#include <uv.h>

#include "core/base/error.h"
#include "plugins/internal/common/http.h"

#define HTTPD_PATH_MAX 128
#define HTTPD_ROUTES_MAX 64  /* The maximum number of paths per listener. */
#define HTTPD_CLIENTS_MAX 64 /* The maximum number of clients per listener. */
#define HTTPD_LISTENERS_MAX 32

struct httpd;

struct httpd_settings {
    uv_loop_t *uv;
    const struct tls_api *tls;         /* The TLS functions, or NULL if TLS is disabled. */
    struct certificates *certificates; /* The state that the functions in tls operate on. */
    bool allow_open;                   /* True if non-loopback addresses may be bound. */
    /* The client limit per listener. At the limit, the slowest client is closed to admit a new
     * one. */
    uint32_t clients_max;
    /* The time limit for receiving a request. An incomplete request then gets status 408. */
    uint32_t request_ms;
    uint32_t handle_ms; /* The time after which a handler must respond. */
    uint32_t write_ms;  /* The time limit for sending a response. */
    /* The time to wait after the response for the client to close the connection. */
    uint32_t linger_ms;
    uint64_t body_max_bytes; /* A longer body is replaced with status 500. */
};
#define HTTPD_SETTINGS                                                                             \
    {.clients_max = HTTPD_CLIENTS_MAX,                                                             \
     .request_ms = 5000,                                                                           \
     .handle_ms = 10000,                                                                           \
     .write_ms = 10000,                                                                            \
     .linger_ms = 1000,                                                                            \
     .body_max_bytes = 16u << 20}

/* httpd_open() creates the server with a copy of the settings. It does not open any port. */
int httpd_open(const struct httpd_settings *settings, struct httpd **ret, struct error *error);

/* httpd_close() closes every listener and client immediately. No body() callback runs afterwards.
 * The memory is freed when the last handle has closed, so the caller must run the event loop until
 * uv_loop_close() succeeds. httpd may be NULL. */
void httpd_close(struct httpd *httpd);

/* A request that a handler has not answered yet. It is valid until httpd_respond() or abandon(). */
struct httpd_exchange {
    struct http_request request;
    struct sockaddr_storage peer;
    const struct tls_session *tls; /* NULL for plaintext. */
    bool is_late;                  /* True if handle_ms has passed. The handler must respond now. */
    void *state;                   /* This member belongs to the handler. It starts as NULL. */
};
/* httpd_resume() schedules another call of the handler. */
void httpd_resume(struct httpd_exchange *exchange);
/* httpd_respond() sends a copy of the response. Each line of `headers` ends with CRLF. */
void httpd_respond(struct httpd_exchange *exchange, int status, const char *content_type,
                   const char *headers, struct loom_slice body);

/* A route serves one path on one list of addresses and one port. */
struct httpd_route {
    const char *bind; /* The addresses, in the format of config_addresses(). */
    uint32_t port;    /* If the port is 0, httpd_serve() succeeds without serving anything. */
    const char *path; /* The path, such as "/metrics". It is copied. */
    /* This string is borrowed, and must stay valid as long as the route exists. */
    const char *content_type;
    /* body() writes the whole response body and returns the HTTP status. If it returns a negative
     * number, or if the sink refused a write, the client gets status 500. */
    int (*body)(void *arg, struct loom_writer *out);
    /* A route with handle() has no body(), and also serves all paths below its own. The server
     * calls at most one handler per event-loop iteration, so a health probe waits for at most one
     * call. abandon() runs if the client is closed before the response. If the client ports accept
     * TLS, the listeners of such a route do too. */
    void (*handle)(void *arg, struct httpd_exchange *exchange);
    void (*abandon)(struct httpd_exchange *exchange);
    void *arg;
    const void *owner; /* This pointer identifies the route's owner for httpd_remove_routes(). */
};
/* httpd_serve() adds a route, and opens its listeners if necessary. After a failure the route is
 * not served on any address.
 * Errors: LOOM_E_CONFIG if the route is invalid, for example because its path is in use, or because
 * it has a non-loopback address and no password is set. LOOM_E_IO if the port cannot be bound.
 * LOOM_E_LIMIT or LOOM_E_NOMEM if resources run out. */
int httpd_serve(struct httpd *httpd, const struct httpd_route *route, struct error *error);

/* httpd_remove_routes() removes all routes of one owner, and closes the listeners that have no
 * route left. No body() of that owner is called afterwards. */
void httpd_remove_routes(struct httpd *httpd, const void *owner);

struct httpd_stats {
    /* The numbers of requests answered, of clients closed to admit a new client, and of clients
     * that timed out. */
    uint64_t requests, displaced, timeouts;
    uint32_t n_listeners, n_clients;
};
void httpd_stats(const struct httpd *httpd, struct httpd_stats *ret);

#endif
