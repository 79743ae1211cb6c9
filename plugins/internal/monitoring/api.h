/* This header lets another internal plugin use this plugin without naming it in NEEDS, so that
 * `monitoring` can still be disabled alone. */
#ifndef PLUGINS_INTERNAL_MONITORING_API_H
#define PLUGINS_INTERNAL_MONITORING_API_H

#include "plugins/internal/monitoring/httpd.h"
#include "plugins/internal/monitoring/info.h"

#define SERVICE_MONITORING "monitoring"
struct monitoring_api {
    /* serve() adds a route to the health port, and ignores its bind and port. It returns 1, or 0 if
     * the port is disabled, or an error of httpd_serve(). Call it in MODULE_ATTACH or later. */
    int (*serve)(struct server *server, const struct httpd_route *route, struct error *error);
    void (*remove_routes)(struct server *server, const void *owner);
    /* add_url() appends the scheme, host and port of the health port, for a local browser. */
    void (*add_url)(const struct server *server, struct text *url);
    /* Each member NAME points to httpd_NAME() of httpd.h or to info_NAME() of info.h. */
    void (*resume)(struct httpd_exchange *exchange);
    void (*respond)(struct httpd_exchange *exchange, int status, const char *content_type,
                    const char *headers, struct loom_slice body);
    struct info_totals (*totals)(const struct server *server);
    void (*command)(const struct server *server, size_t index, struct command_stats *ret,
                    struct histogram *ret_latency);
};

#endif
