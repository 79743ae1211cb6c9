/* This file defines the settings of the storage tier. The core defines storage.backend, because it
 * loads that plugin. */
#include <string.h>

#include "plugins/internal/tiering/tier.h"
#include "plugins/internal/tiering/tiering.h"

static const char *tiering_why_unused(const struct config *config, const struct config_key *key)
{
    if (config->server.persistence_enabled && strcmp(key->name, "storage.save_within") == 0)
        return "[server] persistence_enabled is true";
    return strcmp(config->storage.backend, "memory") == 0 ? "[storage] backend is memory" : NULL;
}

#define CONFIG_VALUES struct tiering_config
/* clang-format off */
static const struct config_def tiering_defs[] = {
    CONFIG_DEF("storage", "max_stored", SIZE, max_stored_bytes, "10GiB", 8 * MIB_BYTES,
        1024 * TIB_BYTES,
        "The maximum disk space that the storage backend may use."),
    CONFIG_DEF("storage", "readers", U32, readers, "4", 1, TIER_READERS_MAX,
        "The number of threads that read from the storage backend. With the backend file, each "
        "thread keeps up to 32 reads in progress, and with lmdb, one."),
    CONFIG_DEF("storage", "timeout", MS, timeout_ms, "5s", 10, MINUTE_MS,
        "A command that has waited this long for a value from the storage backend fails with "
        "-IOERR."),
    CONFIG_DEF("storage", "save_within", MS, save_within_ms, "10s", 0, 60 * MINUTE_MS,
        "At shutdown, a node without persistence spends at most this long saving its values to "
        "the storage backend, so that it has them after a restart. With 0, it restarts empty."),
    {0}};
/* clang-format on */

const struct config_table tiering_options = {.defs = tiering_defs,
                                             .values_bytes = sizeof(struct tiering_config),
                                             .why_unused = tiering_why_unused};
