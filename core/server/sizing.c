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
#define SMALL_PROCESS_BYTES (256 * MIB) /* Below this limit, the fixed amounts shrink with it. */
#define CLUSTER_BYTES (32 * MIB)        /* Kept replies and the queues for peers. */
#define CONTAINER_MIN (48 * MIB)        /* Each I/O thread needs 1 MiB more. */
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

/* ---- the parts of a process ------------------------------------------------------------------ */

static uint64_t part_of(uint64_t limit, uint64_t fixed_mib, uint32_t n_parts)
{
    return fixed_mib * (MIN(limit, SMALL_PROCESS_BYTES) / 256) + limit / n_parts;
}

struct sizing_parts sizing_divide(const struct config *config, uint64_t limit)
{
    bool has_wal = config->server.persistence_enabled, has_peers = config_is_clustered(config);
    struct sizing_parts parts = {
        .kernel_bytes = MIN(16 * MIB, limit / 4) + limit / 128,
        .waste_bytes = part_of(limit, 8, 40),
        /* A write that is logged or forwarded exists several times. */
        .work_bytes = part_of(limit, has_wal && has_peers ? 48 : 24, has_wal || has_peers ? 8 : 16),
        /* A cluster node cannot refuse the messages that its peers have in flight. */
        .reserve_bytes = has_peers ? part_of(limit, 16, 32) : part_of(limit, 4, 64)};
    uint64_t others = parts.kernel_bytes + 8 * MIB + config_threads(config) * MIB / 4 +
                      parts.waste_bytes + parts.work_bytes + parts.reserve_bytes;

    parts.data_bytes = MAX(MAX(limit - MIN(others, limit), limit / 8) / MIB * MIB, MAX_MEMORY_MIN);
    return parts;
}

/* total_for() returns the limit of a process that has no container. It leaves enough for the
 * largest value that the data can hold. */
static uint64_t total_for(const struct config *config, uint64_t max_memory)
{
    uint64_t clients = MAX(clamp_bytes(max_memory, CLIENT_MEMORY_MIN, GIB), max_memory / 8);

    if (!config_is_derived(config_find(config, "server.client_memory_max")))
        clients = MAX(clients, config->server.client_memory_bytes);
    return max_memory / 3 * 4 + clients / 2 * 3 +
           (32 + 32 * config->server.persistence_enabled + 64 * config_is_clustered(config)) * MIB;
}

/* container_limit() returns the limit that the operator has given to the process, or 0. */
static uint64_t container_limit(const struct config *config)
{
    if (!config_is_derived(config_find(config, "server.process_memory_max")))
        return config->server.process_memory_bytes;
    return MIN(config->cgroup.memory_bytes, sizing_address_limit(config));
}

uint64_t sizing_given_limit(const struct config *config)
{
    uint64_t max_memory = config->storage.max_memory_bytes, most = sizing_address_limit(config);

    if (container_limit(config) != 0 ||
        !config_is_derived(config_find(config, "server.process_memory_max")))
        return container_limit(config);
    return (max_memory != 0 ? total_for(config, max_memory) : config->machine_bytes) > most ? most
                                                                                            : 0;
}

uint64_t sizing_process_memory(const struct config *config)
{
    uint64_t max_memory = config->storage.max_memory_bytes, given = sizing_given_limit(config);
    uint32_t n_threads = config_threads(config);

    if (given != 0 || max_memory == 0) return given;
    /* A lowered limit may leave too little for the partly used pages of many partitions. */
    uint64_t pages = (MAX(config->storage.partitions, 16) - 16) * MIB / 2;
    uint64_t bytes = total_for(config, max_memory) + pages - MIN(pages, max_memory / 8);

    return (bytes / MIB + (n_threads > 16 ? n_threads - 16 : 0)) * MIB;
}

uint64_t sizing_max_memory(const struct config *config)
{
    uint64_t limit = container_limit(config), most = sizing_address_limit(config);
    uint64_t bytes = sizing_divide(config, limit != 0 ? limit : most).data_bytes;
    uint64_t in_range = MAX(sizing_data_in_range(config, most / 4 * 5) / MIB * MIB, MAX_MEMORY_MIN);

    return MIN(limit != 0 ? bytes : MIN(bytes, MAX_MEMORY_PLAIN), in_range);
}

uint64_t sizing_fit_max_memory(const struct config *config, uint64_t bytes)
{
    if (container_limit(config) == 0) return bytes;
    return bytes != 0 ? MIN(bytes, sizing_max_memory(config)) : sizing_max_memory(config);
}

uint64_t sizing_share(const struct config *config, uint64_t most)
{
    uint64_t max_memory = config->storage.max_memory_bytes, limit = container_limit(config);

    if (limit != 0) most = clamp_bytes(sizing_divide(config, limit).work_bytes / 4, MIB, most);
    return max_memory == 0 ? most : clamp_bytes(max_memory / 16, MIB, most);
}

/* size_setting() returns the value of a module's setting, or 0 if the module is disabled. */
static uint64_t size_setting(const struct config *config, const char *name)
{
    const struct config_key *key = config_find(config, name);

    return key != NULL ? key->value.as.integer : 0;
}

/* ---- addresses, partitions and other derived settings ---------------------------------------- */

/* Entries, the heap and scripts cannot use each other's free addresses, so a quarter is usable. */
uint64_t sizing_address_limit(const struct config *config)
{
    uint64_t fixed = FIXED_ADDRESSES + config_threads(config) * THREAD_ADDRESSES;

    if (strcmp(config->storage.backend, "lmdb") == 0) /* It maps its whole capacity. */
        fixed += size_setting(config, "storage.max_stored");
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

uint64_t sizing_partitions(const struct config *config)
{
    uint64_t rest = config->storage.max_memory_bytes, n = STORE_PARTITIONS_BASE;
    uint64_t most = config->server.persistence_enabled ? PARTITIONS_WAL_MAX : STORE_PARTITIONS_MAX;
    char name[CONFIG_NAME_MAX];

    for (uint32_t db = 0; db < CONFIG_DATABASES; db++) {
        snprintf(name, sizeof name, "database.%u.max_memory", db);
        uint64_t bytes = size_setting(config, name);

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

uint64_t sizing_transaction_max(const struct config *config)
{
    uint64_t max_memory = config->storage.max_memory_bytes;

    return max_memory == 0 ? GIB : clamp_bytes(max_memory, TRANSACTION_MIN, GIB);
}

bool sizing_misfit(const struct config *config, char *ret, size_t capacity)
{
    const struct config_key *key = config_find(config, "storage.max_memory");
    uint64_t bytes = config_requested(config, key), fitting = sizing_fit_max_memory(config, bytes);
    uint64_t limit = container_limit(config), least = sizing_least_process_bytes(config);

    snprintf(ret, capacity,
             "process memory limit is too low: raise server.process_memory_max to %" PRIu64 " MiB",
             least / MIB);
    if (bytes <= fitting) return limit != 0 && limit < least;
    snprintf(ret, capacity,
             "memory limit does not fit in the container: storage.max_memory is lowered from %s to "
             "%" PRIu64 " MiB, because the process has only %" PRIu64
             " MiB. Give it more memory, or set storage.max_memory to auto",
             key->text, fitting / MIB, limit / MIB);
    return true;
}

int sizing_check(const struct config *config, struct error *error)
{
    uint64_t cgroup = config->cgroup.memory_bytes, limit = container_limit(config);
    uint64_t least = sizing_least_process_bytes(config);

    if (cgroup == 0 || (cgroup >= least && limit != 0 && limit <= cgroup)) return 0;
    if (cgroup >= least)
        return error_set(error, LOOM_E_CONFIG,
                         "memory limit does not fit in the container: server.process_memory_max "
                         "is 0 or exceeds the %" PRIu64 " MiB that the cgroup allowed at startup, "
                         "so the kernel may kill the node. Set it to auto",
                         cgroup / MIB);
    return error_set(error, LOOM_E_CONFIG,
                     "container is too small: the cgroup allows %" PRIu64
                     " MiB, but this node needs %" PRIu64
                     " MiB with server.threads = %u. Give it more memory",
                     cgroup / MIB, least / MIB, config_threads(config));
}
