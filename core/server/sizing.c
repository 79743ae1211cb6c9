/* This file derives the memory limits from each other and from the container (see sizing.h). */
#include "core/server/sizing.h"

#include <inttypes.h>

#include "core/base/log.h"
#include "core/config/config_table.h"

#define MIB (UINT64_C(1) << 20)
#define GIB (UINT64_C(1) << 30)
#define MAX_MEMORY_PLAIN GIB /* The default of storage.max_memory outside a container. */
#define MAX_MEMORY_MIN (4 * MIB)
#define CLIENT_MEMORY_MIN (32 * MIB)
#define PROCESS_BYTES (32 * MIB) /* The code, the stacks, and the store's fixed overhead. */
#define WAL_BYTES (32 * MIB)     /* The buffers for writing the WAL and snapshots. */
#define CLUSTER_BYTES (32 * MIB) /* Kept replies and the queues for peers. */
#define LOG_CACHE_MIN (32 * MIB)
#define LOG_CACHE_PER_GROUP (8 * MIB)
#define TRANSACTION_MIN (64 * MIB)
#define LOGGED_WRITE_MIN (8 * MIB)

static uint64_t clamp_bytes(uint64_t bytes, uint64_t least, uint64_t most)
{
    return bytes < least ? least : bytes > most ? most : bytes;
}

static uint64_t share_of(uint64_t max_memory, uint64_t most)
{
    return max_memory == 0 ? most : clamp_bytes(max_memory / 16, MIB, most);
}

uint64_t sizing_share(const struct config *config, uint64_t most)
{
    return share_of(config->storage.max_memory_bytes, most);
}

/* share_setting() returns the value that a setting of a module has with this storage.max_memory. */
static uint64_t share_setting(const struct config *config, const char *name, uint64_t max_memory,
                              uint64_t most)
{
    const struct config_key *key = config_find(config, name);

    if (key == NULL) return 0;
    return config_is_derived(key) ? share_of(max_memory, most) : key->value.as.integer;
}

uint64_t sizing_log_cache(uint64_t max_memory, uint32_t n_groups)
{
    uint64_t full = n_groups == 1 ? LOG_CACHE_MIN : n_groups * LOG_CACHE_PER_GROUP;

    if (max_memory == 0 || full <= LOG_CACHE_MIN) return full;
    return clamp_bytes(max_memory / 8, LOG_CACHE_MIN, full);
}

/* total_without_clients() returns the part of the formula that does not depend on the clients. */
static uint64_t total_without_clients(const struct config *config, uint64_t max_memory)
{
    const struct config_key *groups = config_find(config, "cluster.groups");
    uint32_t n_groups = groups != NULL ? (uint32_t)groups->value.as.integer : 0;
    uint64_t bytes = max_memory + max_memory / 4 + PROCESS_BYTES +
                     share_setting(config, "tracking.max_memory", max_memory, SIZING_TRACKING_MAX);

    if (config->server.persistence_enabled)
        bytes +=
            WAL_BYTES + share_setting(config, "snapshot.memory", max_memory, SIZING_SNAPSHOT_MAX);
    if (config_is_clustered(config))
        bytes += CLUSTER_BYTES + sizing_log_cache(max_memory, n_groups > 0 ? n_groups : 1);
    return bytes;
}

/* total_with() returns the whole formula. The clients get half as much again as their budget,
 * because an evicted client frees its memory only when its thread runs next, and the allocator
 * keeps some of the freed memory. */
static uint64_t total_with(const struct config *config, uint64_t max_memory, uint64_t clients)
{
    return total_without_clients(config, max_memory) + clients + clients / 2;
}

uint64_t sizing_total(const struct config *config)
{
    return total_with(config, config->storage.max_memory_bytes, config->server.client_memory_bytes);
}

/* clients_for() returns the full budget of the clients, which holds the largest possible value. */
static uint64_t clients_for(uint64_t max_memory)
{
    return max_memory > 8 * GIB ? max_memory / 8 : clamp_bytes(max_memory, CLIENT_MEMORY_MIN, GIB);
}

uint64_t sizing_max_memory(const struct config *config)
{
    const struct config_key *clients = config_find(config, "server.client_memory_max");
    uint64_t fixed = config_is_derived(clients) ? 0 : config->server.client_memory_bytes;
    uint64_t limit = config->cgroup.memory_bytes, fits = MAX_MEMORY_MIN / MIB, over = limit / MIB;

    if (limit == 0) return MAX_MEMORY_PLAIN;
    /* The total grows with max_memory, so a binary search finds the largest size that fits. */
    while (fits + 1 < over) {
        uint64_t middle = fits + (over - fits) / 2, usual = clients_for(middle * MIB);

        if (total_with(config, middle * MIB, fixed > usual ? fixed : usual) <= limit) fits = middle;
        else over = middle;
    }
    /* In a tiny container the fixed parts leave nothing. sizing_misfit() then reports that. */
    return clamp_bytes(fits * MIB, limit / 8 / MIB * MIB, UINT64_MAX);
}

uint64_t sizing_client_memory(const struct config *config)
{
    uint64_t max_memory = config->storage.max_memory_bytes, limit = config->cgroup.memory_bytes;
    uint64_t others = total_without_clients(config, max_memory);

    if (limit == 0) return max_memory == 0 ? 0 : clients_for(max_memory);
    if (max_memory == 0) return clients_for(limit / 4);
    uint64_t left = limit > others ? (limit - others) / 3 * 2 / MIB * MIB : 0;

    return clamp_bytes(left, CLIENT_MEMORY_MIN / 2, clients_for(max_memory));
}

uint64_t sizing_transaction_max(const struct config *config)
{
    uint64_t max_memory = config->storage.max_memory_bytes;

    return max_memory == 0 ? GIB : clamp_bytes(max_memory, TRANSACTION_MIN, GIB);
}

uint64_t sizing_transfer_max(const struct config *config)
{
    uint64_t max_memory = config->storage.max_memory_bytes;
    uint64_t bytes = max_memory == 0 ? GIB : clamp_bytes(max_memory, CLIENT_MEMORY_MIN, GIB);

    if (bytes < config->server.client_memory_bytes) bytes = config->server.client_memory_bytes;
    return bytes + bytes / 8; /* The eighth is for the protocol's framing. */
}

uint64_t sizing_logged_write_max(const struct config *config)
{
    uint64_t limit = config->cgroup.memory_bytes;
    uint64_t others = total_without_clients(config, config->storage.max_memory_bytes);

    if (limit == 0 || config->server.client_memory_bytes == 0) return 0;
    /* The copies are the request, the log entry and the WAL's buffer. The last quarter is for
     * the other clients. */
    return clamp_bytes(limit > others ? (limit - others) / 4 : 0, LOGGED_WRITE_MIN, UINT64_MAX);
}

bool sizing_misfit(const struct config *config, char *ret, size_t capacity)
{
    uint64_t limit = config->cgroup.memory_bytes, max_memory = config->storage.max_memory_bytes;
    bool is_unlimited = max_memory == 0 || config->server.client_memory_bytes == 0;
    char need[48] = "any amount";

    if (limit == 0 || (!is_unlimited && sizing_total(config) <= limit)) return false;
    if (!is_unlimited)
        snprintf(need, sizeof need, "%" PRIu64 " MiB", (sizing_total(config) + MIB - 1) / MIB);
    snprintf(ret, capacity,
             "memory limit does not fit in the container: with storage.max_memory = %" PRIu64
             " MiB and server.client_memory_max = %" PRIu64 " MiB the node can need %s, but its "
             "cgroup allows %" PRIu64 " MiB, so the kernel may kill it. Give the container more "
             "memory, or lower these settings or set them to auto",
             max_memory / MIB, config->server.client_memory_bytes / MIB, need, limit / MIB);
    return true;
}

void sizing_log(const struct config *config, uint32_t n_threads)
{
    const struct cgroup_limits *cgroup = &config->cgroup;
    bool is_derived = config_is_derived(config_find(config, "storage.max_memory"));

    if (cgroup->memory_bytes != 0)
        LOG_INFO("server",
                 "container memory limit: the cgroup allows %" PRIu64
                 " MiB. storage.max_memory is %" PRIu64
                 " MiB (%s), and server.client_memory_max is %" PRIu64 " MiB",
                 cgroup->memory_bytes / MIB, config->storage.max_memory_bytes / MIB,
                 is_derived ? "derived from that limit" : "set explicitly",
                 config->server.client_memory_bytes / MIB);
    if (cgroup->n_cpus != 0)
        LOG_INFO("server",
                 "container CPU quota: the cgroup allows %u processors. server.threads is %u (%s)",
                 cgroup->n_cpus, n_threads,
                 config->server.threads == 0 ? "derived from that quota" : "set explicitly");
}
