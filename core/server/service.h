/* A service is a table of functions that one module provides, and that the core or another module
 * finds by its id. Its user therefore also works while the provider is disabled.
 *
 * This header declares the small services that the core uses. Others have their own headers, such
 * as login.h. A service whose id begins with "loom." is an extension for plugins on the public API
 * (plugins/internal/common/host_services.h). */
#ifndef CORE_SERVER_SERVICE_H
#define CORE_SERVER_SERVICE_H

#include "core/server/server.h"

struct audit_event;
struct conn;

struct service {
    const char *id;
    const void *table;
};

/* service_find() returns a static table, or NULL if no loaded module provides it. It needs no
 * server, and searches all modules, so a hot path must keep its result. [any-thread] */
const void *service_find(const char *id);

#define SERVICE_AUDIT "audit"
struct audit_service {
    /* record() receives an event with every field filled in. Its result has the same meaning as
     * that of audit_report(). [any-thread] */
    bool (*record)(struct server *server, const struct audit_event *event);
};

/* This service always exists. */
#define SERVICE_COMMAND_LINE "command_line"
struct command_line_service {
    /* run() implements the modes of the program that start no node, such as --check-config. config
     * is NULL for --commands. It returns 0 or an error code. [init] */
    int (*run)(const struct config_args *args, struct config *config, FILE *out,
               struct error *error);
};

#define SERVICE_HTTP "http"
struct http_service {
    /* respond() writes the response to an HTTP request line from the client port into loop->reply.
     * It runs on the connection's loop. */
    void (*respond)(struct conn *conn, struct loom_slice line);
    /* remove_routes() removes the pages of a struct host_services that is being closed.
     * [control] */
    void (*remove_routes)(struct server *server, const void *owner);
};

#define SERVICE_LATENCY "latency_monitor"
struct latency_service {
    /* record() reports work that has delayed clients. The name of the event is static.
     * [any-thread] */
    void (*record)(struct server *server, const char *event, uint64_t took_ns);
};

#endif
