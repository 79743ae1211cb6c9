/* This header declares the settings of the wal plugin. CONFIG SET can change a setting that is
 * marked "live" at run time; see config.h. */
#ifndef PLUGINS_INTERNAL_WAL_OPTIONS_H
#define PLUGINS_INTERNAL_WAL_OPTIONS_H

#include "core/config/config_table.h"
#include "plugins/internal/wal/files/wal.h"

struct wal_config {
    struct { /* These settings apply only if server.persistence_enabled is true. */
        const char *dir;
        uint32_t sync;        /* Sync policy, an enum wal_sync value (live). */
        uint32_t interval_ms; /* Time between syncs with sync = interval (live). */
        uint64_t segment_bytes;
        uint64_t reserve_bytes;    /* Free space to leave on the disk. */
        uint32_t retain_ms;        /* Time for which an obsolete WAL segment is kept. */
        uint64_t retain_bytes;     /* Maximum total size of the obsolete segments that are kept. */
        uint32_t stall_timeout_ms; /* Duration of one operation at which the disk is stalled. */
    } persistence;
    struct {
        uint32_t entries;   /* Entries between automatic snapshots; 0 disables them (live). */
        uint64_t wal_bytes; /* Growth of the WAL after which a snapshot is due. */
        uint64_t memory_bytes;
        uint64_t rate_bytes; /* Write limit in bytes per second; 0 means no limit. */
    } snapshot;
    /* Number of Raft groups, a power of two. A standalone node has groups too. */
    uint32_t groups;
};

extern const struct config_table wal_options;

static inline const struct wal_config *wal_config(const struct config *config)
{
    return config_values(config, &wal_options);
}

/* wal_groups_max() returns the most Raft groups that storage.partitions allows. That never depends
 * on the machine, so that a data directory or a cluster can move to a smaller one. */
uint32_t wal_groups_max(const struct config *config);

/* wal_verify_rate() validates a rate setting in bytes per second. It returns LOOM_E_CONFIG unless
 * the value is 0 or at least 1 MiB. */
int wal_verify_rate(const struct option_value *value, struct error *error);
#define WAL_ACCEPTS_RATE "0, or a size of at least 1MiB"

#endif
