/* This file derives the memory limits from each other and from the container (see sizing.h). */
#include "core/server/sizing.h"

#include <inttypes.h>
#include <string.h>
#include <sys/param.h>

#include "core/config/config_table.h"
#include "core/store/store.h"

#define MIB (UINT64_C(1) << 20)
#define GIB (UINT64_C(1) << 30)
#define MAX_MEMORY_PLAIN GIB /* The default of storage.max_memory outside a container. */
#define MAX_MEMORY_MIN (4 * MIB)
#define CLIENT_MEMORY_MIN (32 * MIB)
#define PROCESS_BYTES (32 * MIB) /* The code, the stacks, and the store's fixed overhead. */
#define WAL_BYTES (32 * MIB)     /* The buffers for writing the WAL and snapshots. */
#define CLUSTER_BYTES (32 * MIB) /* Kept replies and the queues for peers. */
#define CONTAINER_MIN (48 * MIB) /* Each I/O thread needs 1 MiB more. */
#define LOG_CACHE_MIN (32 * MIB)
#define LOG_CACHE_PER_GROUP (8 * MIB)
#define TRANSACTION_MIN (64 * MIB)
#define PARTITION_BYTES (8 * MIB) /* A policy needs this share of a limit, or KEYS_MIN keys. */
#define KEYS_MIN 1024
#define PROCESS_PARTITION_BYTES (16 * MIB) /* A partition's partly used pages take about 3 %. */
#define PARTITIONS_WAL_MAX 64       /* A follower locks all partitions for many log entries. */
#define FIXED_ADDRESSES (368 * MIB) /* The libraries, and 24 threads beside the I/O threads. */
#define THREAD_ADDRESSES (10 * MIB) /* The stack, and the allocator's tables. */
#define SMALL_SPANS_BYTES (80 * MIB / 64) /* 80 size classes up to 1 KiB, in spans of 16 KiB. */
#define DOUBLING_SPANS_BYTES (2 * MIB)    /* 16 more classes per doubling, in spans of 128 KiB. */
#define PACKED_BYTES 4096u /* A packed collection is inline whatever storage.inline_max is. */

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

/* clients_for() returns the space for clients, which holds the largest possible value. */
static uint64_t clients_for(const struct config *config, uint64_t max_memory)
{
    uint64_t usual =
        max_memory > 8 * GIB ? max_memory / 8 : clamp_bytes(max_memory, CLIENT_MEMORY_MIN, GIB);

    if (config_is_derived(config_find(config, "server.client_memory_max"))) return usual;
    return clamp_bytes(usual, config->server.client_memory_bytes, UINT64_MAX);
}

/* total_for() returns the limit of the process that belongs to this storage.max_memory. */
static uint64_t total_for(const struct config *config, uint64_t max_memory)
{
    return total_without_clients(config, max_memory) + clients_for(config, max_memory) / 2 * 3;
}

/* Entries, the heap and scripts cannot use each other's free addresses, so a quarter is usable. */
uint64_t sizing_address_limit(const struct config *config)
{
    uint64_t fixed = FIXED_ADDRESSES + config_threads(config) * THREAD_ADDRESSES;

    if (strcmp(config->storage.backend, "lmdb") == 0) /* It maps its whole capacity. */
        fixed += share_setting(config, "storage.max_stored", 0, 0);
    return (config->address_bytes - MIN(fixed, config->address_bytes)) / 4 / MIB * MIB;
}

uint64_t sizing_reservation(const struct config *config)
{
    uint64_t wanted = MAX(config->storage.max_memory_bytes, config->machine_bytes) * 2;

    if (config->reserved_bytes != 0) return config->reserved_bytes;
    return MIN(clamp_bytes(wanted, ARENA_RANGE_MAX, config->storage.partitions * ARENA_RANGE_MAX),
               sizing_address_limit(config) / 4 * 5);
}

/* Each partition may have a nearly empty span of every size class (arena.h). A fifth of the rest is
 * left for holes. */
uint64_t sizing_data_in_range(const struct config *config, uint64_t address_bytes)
{
    uint64_t spans = SMALL_SPANS_BYTES;

    for (uint64_t n = 1024; n < MAX(config->storage.inline_max_bytes, PACKED_BYTES); n *= 2)
        spans += DOUBLING_SPANS_BYTES;
    spans *= MAX(config->storage.partitions, STORE_PARTITIONS_BASE);
    return (address_bytes - MIN(spans, address_bytes)) / 5 * 4;
}

uint64_t sizing_least_process_bytes(const struct config *config)
{
    return CONTAINER_MIN + config_threads(config) * MIB +
           (config_is_clustered(config) ? CLUSTER_BYTES : 0);
}

/* outer_limit() returns the limit that the container or the address space imposes, or 0. */
static uint64_t outer_limit(const struct config *config, uint64_t max_memory)
{
    uint64_t most = sizing_address_limit(config);
    uint64_t wanted = max_memory != 0 ? total_for(config, max_memory) : config->machine_bytes;

    if (config->cgroup.memory_bytes != 0) return MIN(config->cgroup.memory_bytes, most);
    return wanted > most ? most : 0;
}

uint64_t sizing_given_limit(const struct config *config)
{
    if (config_is_derived(config_find(config, "server.process_memory_max")))
        return outer_limit(config, config->storage.max_memory_bytes);
    return config->server.process_memory_bytes;
}

uint64_t sizing_max_memory(const struct config *config)
{
    bool is_auto = config_is_derived(config_find(config, "server.process_memory_max"));
    uint64_t limit = is_auto ? outer_limit(config, MAX_MEMORY_PLAIN) : sizing_given_limit(config);
    uint64_t fits = MAX_MEMORY_MIN / MIB, over = limit / MIB;
    uint64_t in_range = sizing_data_in_range(config, sizing_address_limit(config) / 4 * 5);
    uint64_t most = MAX(in_range / MIB * MIB, MAX_MEMORY_MIN);

    if (limit == 0) return MIN(MAX_MEMORY_PLAIN, most);
    /* The total grows with max_memory, so a binary search finds the largest size that fits. */
    while (fits + 1 < over) {
        uint64_t middle = fits + (over - fits) / 2;

        if (total_for(config, middle * MIB) <= limit) fits = middle;
        else over = middle;
    }
    /* In a tiny container the fixed parts leave nothing. sizing_misfit() then reports that. */
    return MIN(MAX(fits, limit / 8 / MIB) * MIB, most);
}

uint64_t sizing_partitions(const struct config *config)
{
    uint64_t rest = config->storage.max_memory_bytes, n = STORE_PARTITIONS_BASE;
    uint64_t most = config->server.persistence_enabled ? PARTITIONS_WAL_MAX : STORE_PARTITIONS_MAX;
    char name[CONFIG_NAME_MAX];

    for (uint32_t db = 0; db < CONFIG_DATABASES; db++) {
        snprintf(name, sizeof name, "database.%u.max_memory", db);
        uint64_t bytes = share_setting(config, name, 0, 0);

        if (bytes != 0) most = MIN(most, bytes / PARTITION_BYTES), rest -= MIN(rest, bytes);
    }
    if (rest != 0) most = MIN(most, rest / PARTITION_BYTES);
    if (sizing_given_limit(config) != 0)
        most = MIN(most, sizing_given_limit(config) / PROCESS_PARTITION_BYTES);
    if (config->storage.max_items != 0) most = MIN(most, config->storage.max_items / KEYS_MIN);
    uint64_t n_for_data = config->storage.max_memory_bytes / (ARENA_RANGE_MAX / 4 * 3) + 1;

    while (n < MAX(4 * config_threads(config), n_for_data) && 2 * n <= most) n *= 2;
    return n;
}

/* If addresses are scarce, fewer size classes leave more of them for the data. */
uint64_t sizing_inline_max(const struct config *config)
{
    return sizing_reservation(config) < config->storage.partitions * 64 * MIB ? PACKED_BYTES
                                                                              : 16384;
}

uint64_t sizing_process_memory(const struct config *config)
{
    uint64_t max_memory = config->storage.max_memory_bytes, outer = outer_limit(config, max_memory);
    uint32_t n_threads = config_threads(config);

    if (outer != 0 || max_memory == 0) return outer;
    /* A lowered limit may leave too little for the partly used pages of many partitions. */
    uint64_t pages = (MAX(config->storage.partitions, 16) - 16) * MIB / 2;
    uint64_t bytes = total_for(config, max_memory) + pages - MIN(pages, max_memory / 8);

    return (bytes / MIB + (n_threads > 16 ? n_threads - 16 : 0)) * MIB;
}

uint64_t sizing_kernel_share(const struct config *config)
{
    uint64_t limit = config->server.process_memory_bytes;

    return clamp_bytes(limit / 16, limit < 64 * MIB ? limit / 4 : 16 * MIB, GIB);
}

uint64_t sizing_reserve(const struct config *config)
{
    /* A cluster node also needs space for the messages that its peers have in flight. */
    return clamp_bytes(config->server.process_memory_bytes / (config_is_clustered(config) ? 8 : 16),
                       0, GIB);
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

bool sizing_misfit(const struct config *config, char *ret, size_t capacity)
{
    uint64_t limit = sizing_given_limit(config), max_memory = config->storage.max_memory_bytes;
    uint64_t need = total_without_clients(config, max_memory) + CLIENT_MEMORY_MIN;
    uint64_t cgroup = config->cgroup.memory_bytes;

    if (cgroup != 0 && (limit == 0 || limit > cgroup))
        snprintf(ret, capacity,
                 "memory limit does not fit in the container: server.process_memory_max exceeds "
                 "the %" PRIu64 " MiB that the cgroup allowed at startup, so the kernel may kill "
                 "the node. Set it to auto",
                 cgroup / MIB);
    else if (limit != 0 && max_memory != 0 && need > limit)
        snprintf(ret, capacity,
                 "memory limit does not fit in the container: storage.max_memory = %" PRIu64
                 " MiB needs %" PRIu64 " MiB, but server.process_memory_max is %" PRIu64
                 " MiB, so the node may refuse writes instead of evicting keys. Give it more "
                 "memory%s",
                 max_memory / MIB, need / MIB + 1, limit / MIB,
                 max_memory > sizing_max_memory(config)
                     ? ", or lower storage.max_memory or set it to auto"
                     : "");
    else return false;
    return true;
}

int sizing_check(const struct config *config, struct error *error)
{
    uint64_t cgroup = config->cgroup.memory_bytes, limit = sizing_given_limit(config);
    uint64_t least = sizing_least_process_bytes(config);

    if (cgroup == 0 || (cgroup >= least && limit != 0 && limit <= cgroup)) return 0;
    if (cgroup >= least && sizing_misfit(config, error->text, sizeof error->text))
        return error->code = LOOM_E_CONFIG;
    return error_set(error, LOOM_E_CONFIG,
                     "container is too small: the cgroup allows %" PRIu64
                     " MiB, but this node needs "
                     "%" PRIu64 " MiB with server.threads = %u. Give it more memory",
                     cgroup / MIB, least / MIB, config_threads(config));
}
