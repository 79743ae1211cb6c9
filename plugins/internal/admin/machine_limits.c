/* This file logs the limits of the container, and refuses memory limits for which the node has no
 * addresses. */
#include <inttypes.h>
#include <string.h>
#include <sys/param.h>

#include "core/base/log.h"
#include "core/server/config_core.h"
#include "core/server/sizing.h"
#include "core/store/arena.h"
#include "plugins/internal/admin/admin.h"

#define MIB (UINT64_C(1) << 20)

static int check_data_limit(const struct config *config, const char *name, uint64_t bytes,
                            struct error *error)
{
    uint64_t limit = sizing_address_limit(config);
    uint64_t addressable =
        MIN(sizing_divide(config, limit).data_bytes, sizing_data_in_range(config, limit / 4 * 5));
    uint64_t most = MIN(addressable, sizing_data_in_range(config, sizing_reservation(config)));
    const char *remedy = "restart the node with at least this storage.max_memory";

    if (bytes <= most) return 0;
    if (bytes > sizing_data_in_range(config, config->storage.partitions * ARENA_RANGE_MAX))
        remedy = "restart the node with more storage.partitions";
    if (bytes > addressable) remedy = "give the node more address space (ulimit -v)";
    error_set(error, LOOM_E_CONFIG,
              "memory limit exceeds the reserved address space, which holds %" PRIu64
              " MiB of data. Lower the limit, or %s",
              most / MIB, remedy);
    return config_locate_error(config, name, LOOM_E_CONFIG, error);
}

/* The databases' limits need a check of their own, because storage.max_memory may be 0. */
static int check_data_limits(const struct config *config, struct error *error)
{
    int rc =
        check_data_limit(config, "storage.max_memory", config->storage.max_memory_bytes, error);
    uint64_t sum = 0;
    char name[CONFIG_NAME_MAX];

    for (uint32_t db = 0; db < CONFIG_DATABASES && rc == 0; db++) {
        snprintf(name, sizeof name, "database.%u.max_memory", db);
        const struct config_key *key = config_find(config, name);

        if (key != NULL && config->storage.max_memory_bytes == 0)
            rc = check_data_limit(config, name, sum += key->value.as.integer, error);
    }
    return rc;
}

int machine_limits_check(const struct config *config, struct error *error)
{
    uint64_t most = sizing_address_limit(config), limit = config->server.process_memory_bytes;
    bool maps_storage = strcmp(config->storage.backend, "lmdb") == 0;

    if (most < sizing_least_process_bytes(config))
        return error_set(error, LOOM_E_CONFIG,
                         "address space is too small: the node has %" PRIu64
                         " MiB. Raise ulimit -v, or lower server.threads%s",
                         config->address_bytes / MIB,
                         maps_storage ? " or storage.max_stored, which lmdb maps" : "");
    if (config_is_derived(config_find(config, "server.process_memory_max")) ||
        (limit != 0 ? limit : config->machine_bytes) <= most)
        return check_data_limits(config, error);
    error_set(error, LOOM_E_CONFIG,
              "memory limit exceeds the address space, which allows %" PRIu64
              " MiB. Set it to auto, or give the node more address space (ulimit -v)",
              most / MIB);
    return config_locate_error(config, "server.process_memory_max", LOOM_E_CONFIG, error);
}

void machine_limits_log(const struct config *config)
{
    const struct cgroup_limits *cgroup = &config->cgroup;
    uint64_t most = sizing_address_limit(config);
    bool is_derived = config->storage.max_memory_bytes == sizing_max_memory(config);

    if (cgroup->memory_bytes != 0)
        LOG_INFO("server",
                 "container memory limit: the cgroup allows %" PRIu64
                 " MiB. storage.max_memory is %" PRIu64 " MiB (%s)",
                 cgroup->memory_bytes / MIB, config->storage.max_memory_bytes / MIB,
                 is_derived ? "derived from that limit" : "set explicitly");
    if (cgroup->memory_bytes > most || sizing_given_limit(config) == most)
        LOG_INFO("server",
                 "address space limit: %" PRIu64 " MiB of addresses allow %" PRIu64
                 " MiB of memory. storage.max_memory is %" PRIu64 " MiB",
                 config->address_bytes / MIB, most / MIB, config->storage.max_memory_bytes / MIB);
    if (cgroup->n_cpus != 0)
        LOG_INFO("server",
                 "container CPU quota: the cgroup allows %u processors. server.threads is %u (%s)",
                 cgroup->n_cpus, config_threads(config),
                 config->server.threads == 0 ? "derived from that quota" : "set explicitly");
}
