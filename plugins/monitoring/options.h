/* options.h - this module's settings; those marked * are live: see config.h. */
#ifndef PLUGINS_MONITORING_OPTIONS_H
#define PLUGINS_MONITORING_OPTIONS_H

#include "core/config/config_table.h"

struct observe_config {
    int64_t slowlog_threshold_us;  /* * -1: off; 0: everything */
    uint32_t slowlog_len;          /* * */
    uint32_t latency_threshold_ms; /* * 0: off */
    struct {
        uint32_t port; /* 0: no health listener */
        const char *bind;
    } health;
};

extern const struct config_table observe_options;

static inline const struct observe_config *observe_config(const struct config *config)
{
    return config_values(config, &observe_options);
}

/* observe_apply_thresholds - to the slow log, the latency monitor and the I/O threads. */
int observe_apply_thresholds(struct server *server, struct error *error);

#endif
