/* options.h - this module's settings; those marked * are live: see config.h. */
#ifndef PLUGINS_WAL_OPTIONS_H
#define PLUGINS_WAL_OPTIONS_H

#include "core/config/config_table.h"
#include "plugins/wal/journal/log.h"

struct durable_config {
    struct { /* of no effect unless server.persistence_enabled */
        const char *dir;
        uint32_t sync;        /* * enum log_sync */
        uint32_t interval_ms; /* * */
        uint64_t segment_bytes;
        uint64_t reserve_bytes; /* free space to leave on the disk */
        uint32_t retain_ms;     /* how long an obsolete segment is kept */
        uint64_t retain_bytes;  /* and how many bytes of them */
    } persistence;
    struct {
        uint32_t entries; /* * 0: only when asked for */
        uint64_t memory_bytes;
        uint64_t rate_bytes; /* a second; 0: no limit */
    } snapshot;
    uint32_t groups; /* a power of two; a standalone node has them too */
};

extern const struct config_table durable_options;

static inline const struct durable_config *durable_config(const struct config *config)
{
    return config_values(config, &durable_options);
}

int durable_verify_rate(const struct option_value *value, struct error *error);
#define DURABLE_ACCEPTS_RATE "0, or a size of at least 1MiB"

#endif
