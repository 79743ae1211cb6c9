/* This header declares the settings of the monitoring module. Fields marked "Live" can change at
 * run time (see config.h). */
#ifndef PLUGINS_INTERNAL_MONITORING_OPTIONS_H
#define PLUGINS_INTERNAL_MONITORING_OPTIONS_H

#include "core/config/config_table.h"

struct observe_config {
    int64_t slowlog_threshold_us;  /* Live. -1 disables the slow log, and 0 logs every command. */
    uint32_t slowlog_len;          /* Live. */
    uint32_t latency_threshold_ms; /* Live. 0 disables the latency monitor. */
    struct {
        uint32_t port; /* The health port, or 0 for none. */
        const char *bind;
    } health;
};

extern const struct config_table monitoring_options;

static inline const struct observe_config *monitoring_config(const struct config *config)
{
    return config_values(config, &monitoring_options);
}

/* monitoring_apply_thresholds() applies the configured thresholds to the slow log, the latency
 * monitor and the I/O threads. */
int monitoring_apply_thresholds(struct server *server, struct error *error);

#endif
