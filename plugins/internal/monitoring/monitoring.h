/* This header declares the state and the functions that the files of the monitoring module
 * share. */
#ifndef PLUGINS_INTERNAL_MONITORING_MONITORING_H
#define PLUGINS_INTERNAL_MONITORING_MONITORING_H

#include "core/server/module.h"
#include "plugins/internal/common/host_services.h"
#include "plugins/internal/monitoring/events.h"
#include "plugins/internal/monitoring/httpd.h"
#include "plugins/internal/monitoring/info.h"
#include "plugins/internal/monitoring/metrics.h"

#define HEALTH_PATHS 3

struct health_page {
    struct server *server;
    const char *path;
};

struct monitoring {
    struct events events;
    struct info_history history;
    struct httpd *httpd;
    struct health_page pages[HEALTH_PATHS];
    struct metrics metrics;
    struct loom_metrics source; /* The exporters borrow this struct until their fini(). */
    /* The exporter slots. During a swap they hold both the old and the new exporters. */
    struct host_services exporters[2 * CONFIG_EXPORTERS_MAX];
};

extern const struct module monitoring_module;
extern const struct statistics_source monitoring_statistics[];
extern const struct command cmd_defs_latency[], cmd_defs_memory[], cmd_defs_slowlog[];

static inline struct monitoring *monitoring_of(const struct server *server)
{
    return module_state(server, &monitoring_module);
}

/* monitoring_lock_events() locks and returns the recorded events. The caller must unlock
 * events->lock. */
static inline struct events *monitoring_lock_events(const struct call *call)
{
    struct events *events = &monitoring_of(server_of(call))->events;

    pthread_mutex_lock(&events->lock);
    return events;
}

/* info_run() implements the INFO command. */
void info_run(struct call *call);

#endif
