/* This header declares the internal functions of the tiering plugin, which is active when
 * storage.backend is not "memory". */
#ifndef PLUGINS_INTERNAL_TIERING_TIERING_H
#define PLUGINS_INTERNAL_TIERING_TIERING_H

#include "core/server/module.h"
#include "plugins/internal/doctor/api.h"

/* These are the plugin's settings in [storage]. None of them changes at run time. */
struct tiering_config {
    uint64_t max_stored_bytes;
    uint32_t readers, timeout_ms, save_within_ms;
};
extern const struct config_table tiering_options;

static inline const struct tiering_config *tiering_config(const struct config *config)
{
    return config_values(config, &tiering_options);
}

/* This filter, in waiting.c, holds a command until its values are in memory. It also starts to
 * fetch the values of a pipelined command that cannot run yet. */
extern const struct command_filter waiting_filter;
/* waiting_before_sleep() starts the reads that the filter has queued. */
void waiting_before_sleep(struct loop *loop);

/* This function reports the backend's INFO fields, metrics and health problems. */
void tiering_statistics(struct statistics_reader *f);
void tiering_check(struct diagnosis *d);

#endif
