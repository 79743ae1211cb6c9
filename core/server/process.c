/* This file limits the resident memory of the process (see process.h). */
#include "core/server/process.h"

#include <sys/param.h>

#include "core/base/log.h"
#include "core/base/mem.h"
#include "core/base/mem_limit.h"
#include "core/server/sizing.h"
#include "core/store/compact.h"
#include "core/store/pool.h"

#define MEASURE_INTERVAL_MS 100
#define STALL_MS 10000 /* A failover may interrupt the evictions for less than this time. */
#define SOCKET_BYTES UINT64_C(2048) /* The kernel's memory for a socket, without its buffers. */

char **process_argv;

static uint64_t excess_of(uint64_t bytes, uint64_t most) { return bytes > most ? bytes - most : 0; }

/* can_shrink() returns true if the data can be brought within the operator's limit. */
static bool can_shrink(const struct store *store, const struct config *config)
{
    POOLS_EACH (i, store_pools(store))
        if (pool_evicts(store_pool_at(store, i)) || pool_uses_tier(store_pool_at(store, i)))
            return sizing_given_limit(config) >= sizing_least_process_bytes(config);
    return false;
}

/* grace_bytes() returns the amount that is added to a lowered limit until the data fits, so that
 * writes go on. A limit that the operator has given gets it only while the data shrinks. */
static uint64_t grace_bytes(const struct server *server, uint64_t limit, uint64_t spare_bytes)
{
    static uint64_t least_bytes, shrank_ms; /* The smallest size during the grace, and its time. */
    const struct mem_limit now = mem_limit_get();
    uint64_t bytes = mem_account_used(MEM_ACCOUNT_DATA) + now.unaccounted_bytes +
                     mem_used(MEM_EFFECT); /* An evicted value is kept until the commit. */
    uint64_t above = now.limit_bytes != 0 ? excess_of(now.limit_bytes, limit) : UINT64_MAX;

    if (bytes < least_bytes) least_bytes = bytes, shrank_ms = clock_boot_ms();
    /* Freed pages count until the kernel has them, and another thread may be slow to purge. */
    if (limit != 0 && above != 0 && bytes + spare_bytes <= limit) mem_purge();
    bytes += excess_of(now.resident_bytes, mem_total_used() + now.unaccounted_bytes);
    if (limit != 0 && above != 0 && server->store != NULL && bytes + spare_bytes > limit &&
        (sizing_given_limit(server->config) == 0 ||
         (can_shrink(server->store, server->config) && clock_boot_ms() < shrank_ms + STALL_MS)))
        return MIN(bytes, above);
    least_bytes = UINT64_MAX;
    return 0;
}

void process_apply_limit(const struct server *server)
{
    const struct config *config = server->config;
    const struct sizing_parts parts = sizing_divide(config, config->server.process_memory_bytes);
    uint64_t limit = config->server.process_memory_bytes - parts.kernel_bytes;
    uint64_t unused = excess_of(parts.data_bytes, config->storage.max_memory_bytes);

    if (config->server.persistence_enabled)
        STORE_RELAXED(mem_value_max_bytes, limit != 0 ? parts.work_bytes + unused : INT64_MAX / 8);
    limit += grace_bytes(server, limit, parts.work_bytes + parts.reserve_bytes);
    mem_limit_set(limit, limit != 0 ? parts.reserve_bytes : 0);
}

/* charge_sockets() counts the kernel's memory for sockets as far as no client is charged for it,
 * and the fixed part does not cover it. */
static void charge_sockets(struct server *server, uint64_t bytes, const struct sizing_parts *parts)
{
    uint64_t charged = excess_of(mem_used(MEM_SOCKET), server->socket_bytes);

    bytes = MIN(excess_of(bytes, charged + parts->kernel_bytes / 2), parts->data_bytes);
    mem_charge(MEM_SOCKET, (int64_t)(bytes - server->socket_bytes));
    server->socket_bytes = bytes;
}

/* yield_to_waste() lowers the limit of the data by the waste that fits nowhere else. The limit
 * moves in steps, because each change reaches the other members of a cluster. */
static void yield_to_waste(const struct server *server, const struct sizing_parts *parts)
{
    uint64_t max_bytes = server->config->storage.max_memory_bytes, step = max_bytes / 256 + 1;
    uint64_t space = parts->waste_bytes + excess_of(parts->data_bytes, max_bytes);
    uint64_t bytes = excess_of(store_lasting_waste_bytes(server->store), space);
    uint64_t lowered = store_lowered_bytes(server->store);

    if (sizing_given_limit(server->config) == 0) bytes = 0;
    if (bytes > lowered || bytes + 2 * step < lowered || bytes == 0)
        store_lower_limit(server->store, (bytes + step - 1) / step * step);
}

static void on_memory_timer(uv_timer_t *timer)
{
    struct server *server = timer->data;
    struct config *config = server->config;
    uint64_t socket_bytes = cgroup_socket_bytes(&config->cgroup);

    if (config->cgroup.memory_bytes != 0)
        socket_bytes += SOCKET_BYTES * LOAD_RELAXED(server->n_clients);
    if (!config_lock_briefly(config)) return;
    const struct sizing_parts parts = sizing_divide(config, config->server.process_memory_bytes);

    charge_sockets(server, socket_bytes, &parts);
    yield_to_waste(server, &parts);
    process_apply_limit(server);
    config_unlock(config);
    if (mem_is_full() == server->was_full) return;
    server->was_full = !server->was_full;
    if (server->was_full)
        LOG_WARN("server", "process memory limit reached: writes that add data are refused. See "
                           "the accounts in INFO memory, and lower storage.max_memory or enlarge "
                           "the container or server.process_memory_max");
    else LOG_INFO("server", "process memory is available again: writes are accepted");
}

void process_watch_memory(struct server *server)
{
    uv_timer_init(&server->uv, &server->memory_timer);
    server->memory_timer.data = server;
    uv_timer_start(&server->memory_timer, on_memory_timer, 0, MEASURE_INTERVAL_MS);
}
