/* This header declares the HTTP server for /health, /metrics and other pages that plugins serve on
 * dedicated ports. It is the host side of the extension "loom.http/1".
 *
 * A listener is one address and port, and the paths of any number of owners can share it. The
 * parser is in core/protocol/http.h. This server manages the sockets, and enforces the limits on
 * clients, request size, incomplete requests, slow readers and body size. Each connection carries
 * one request, over TLS if tls.http enables it. Only GET and HEAD are supported, and the owner of a
 * path generates its body.
 *
 * Thread: [control] for all functions. */
#ifndef PLUGINS_MONITORING_HTTPD_H
#define PLUGINS_MONITORING_HTTPD_H

#include <loomcache/http.h>
#include <uv.h>

#include "core/base/error.h"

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
    uint32_t write_ms; /* The time limit for sending a response. */
    /* The time to wait after the response for the client to close the connection. */
    uint32_t linger_ms;
    uint64_t body_max_bytes; /* A longer body is replaced with status 500. */
};
#define HTTPD_SETTINGS                                                                             \
    {.clients_max = HTTPD_CLIENTS_MAX,                                                             \
     .request_ms = 5000,                                                                           \
     .write_ms = 10000,                                                                            \
     .linger_ms = 1000,                                                                            \
     .body_max_bytes = 16u << 20}

/* httpd_open() creates the server with a copy of the settings. It does not open any port. */
int httpd_open(const struct httpd_settings *settings, struct httpd **ret, struct error *error);

/* httpd_close() closes every listener and client immediately. No body() callback runs afterwards.
 * The memory is freed when the last handle has closed, so the caller must run the event loop until
 * uv_loop_close() succeeds. httpd may be NULL. */
void httpd_close(struct httpd *httpd);

/* A route serves one path on one list of addresses and one port. */
struct httpd_route {
    const char *bind; /* The addresses, in the format of config_addresses(). */
    uint32_t port;    /* If the port is 0, httpd_serve() succeeds without serving anything. */
    const char *path; /* The path, such as "/metrics". It is copied. */
    /* This string is borrowed, and must stay valid as long as the route exists. */
    const char *content_type;
    /* body() writes the whole response body and returns the HTTP status. If it returns a negative
     * number, or if the sink refused a write, the client gets status 500. */
    int (*body)(void *arg, const struct loom_sink *out);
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
