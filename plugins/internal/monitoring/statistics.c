/* This file reports the statistics that every node has, about the process, clients, memory, store,
 * commands and plugins. Outside the LoomCache section, INFO fields have Redis' names and formats,
 * because tools parse them. */
#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <sys/resource.h>
#include <sys/utsname.h>
#include <unistd.h>

#include "core/base/log_output.h"
#include "core/base/mem.h"
#include "core/base/mem_limit.h"
#include "core/plugin/attribution.h"
#include "core/plugin/bundled.h"
#include "core/plugin/host.h"
#include "core/store/compact.h"
#include "core/store/policy.h"
#include "core/store/pool.h"
#include "plugins/internal/cluster/client_view_api.h"
#include "plugins/internal/cluster/discovery_api.h"
#include "plugins/internal/monitoring/info.h"
#include "plugins/internal/monitoring/monitoring.h"

struct store_sample {
    struct partition_stats stats;
    uint64_t max_bytes, max_items, n_partitions;
    bool refuses_writes;
};

static struct store_sample sample_store(const struct store *store)
{
    struct store_sample sample = {0};

    if (store == NULL) return sample;
    store_stats(store, &sample.stats);
    sample.max_bytes = store_max_memory(store);
    sample.max_items = store_max_items(store);
    sample.n_partitions = store_n_partitions(store);
    sample.refuses_writes = mem_is_full();
    return sample;
}

static struct compact_stats sample_compaction(const struct store *store)
{
    struct compact_stats stats = {0};

    if (store != NULL) store_compact_stats(store, &stats);
    return stats;
}

/* ---- the process ----------------------------------------------------------------------------- */

static void server_statistics(struct statistics_reader *f)
{
    const struct server *server = f->server;
    const struct config *config = server->config;
    uint64_t up_ms = server_uptime_ms(server);
    struct utsname os = {.sysname = "unknown"};
    struct rlimit files = {0};
    char executable[1024] = "", policy[CONFIG_POLICY_BYTES];

    getrlimit(RLIMIT_NOFILE, &files);
    STATISTIC(f, NULL, 1,
              GAUGE("loomcache_info", "Always 1. The labels give the version, node name, eviction "
                                      "policy and storage backend."),
              LABELS("version,node,policy,storage", LOOM_VERSION, config->node.id,
                     config_policy(config, policy), config->storage.backend));
    STATISTIC(f, NULL, up_ms, .unit = STATISTIC_MS,
              GAUGE("loomcache_uptime_seconds", "Time since the node started."));
    STATISTIC(f, NULL, server->started_ms, .unit = STATISTIC_MS,
              GAUGE("process_start_time_seconds", "Start time of the node, as a Unix time."));
    STATISTIC(f, NULL, files.rlim_cur,
              GAUGE("process_max_fds", "Maximum number of open file descriptors."));
    if (f->info == NULL) return;
    uname(&os);
    uv_exepath(executable, &(size_t){sizeof executable});
    statistics_line(f, "redis_version:" SERVER_REDIS_VERSION);
    /* These are the values of a Redis that was built outside a Git repository. */
    statistics_line(f, "redis_git_sha1:00000000");
    statistics_line(f, "redis_git_dirty:0");
    statistics_line(f, "redis_build_id:%s", bundled_build_id);
    statistics_line(f, "server_name:loomcache");
    statistics_line(f, "loomcache_version:%s", LOOM_VERSION);
    statistics_line(f, "redis_mode:%s", client_mode_name(client_view_mode(f->call)));
    statistics_line(f, "os:%s %s %s", os.sysname, os.release, os.machine);
    STATISTIC(f, "arch_bits", 8 * sizeof(void *));
    statistics_line(f, "monotonic_clock:POSIX clock_gettime");
    statistics_line(f, "multiplexing_api:libuv %s", uv_version_string());
    statistics_line(f, "gcc_version:%d.%d.%d", __GNUC__, __GNUC_MINOR__, __GNUC_PATCHLEVEL__);
    STATISTIC(f, "process_id", getpid());
    statistics_line(f, "run_id:%s", server->run_id);
    statistics_line(f, "availability_zone:%s",
                    discovery_zone(server, (char[DISCOVERY_ZONE_BYTES]){0}));
    STATISTIC(f, "tcp_port", config->server.enabled ? config_client_port(config) : 0);
    STATISTIC(f, "server_time_usec", clock_unix_us());
    STATISTIC(f, "uptime_in_seconds", up_ms / 1000);
    STATISTIC(f, "uptime_in_days", up_ms / 1000 / 86400);
    STATISTIC(f, "hz", info_hz(server));
    STATISTIC(f, "configured_hz", info_hz(server));
    statistics_line(f, "executable:%s", executable);
    statistics_line(f, "config_file:%s", config_file(config) ? config_file(config) : "");
    STATISTIC(f, "io_threads_active", server->n_loops > 1);
}

static double seconds_of(struct timeval t) { return (double)t.tv_sec + (double)t.tv_usec / 1e6; }

static void cpu_statistics(struct statistics_reader *f)
{
    struct rusage self = {0}, children = {0};

    getrusage(RUSAGE_SELF, &self);
    getrusage(RUSAGE_CHILDREN, &children);
    statistics_line(f, "used_cpu_sys:%f", seconds_of(self.ru_stime));
    statistics_line(f, "used_cpu_user:%f", seconds_of(self.ru_utime));
    statistics_line(f, "used_cpu_sys_children:%f", seconds_of(children.ru_stime));
    statistics_line(f, "used_cpu_user_children:%f", seconds_of(children.ru_utime));
    STATISTIC(f, NULL, seconds_of(self.ru_stime) + seconds_of(self.ru_utime),
              COUNTER("process_cpu_seconds_total", "User and system CPU time of the process."));
}

/* In a database with its own limit, INFO reports that limit and its policy, because client
 * libraries check whether their keys can be evicted. */
static void limit_statistics(struct statistics_reader *f)
{
    const struct store *store = f->server->store;
    uint8_t db = f->call != NULL ? f->call->session->db : 0;
    const struct pool *pool = store != NULL ? store_pool(store, db) : NULL;
    bool is_own = pool != NULL && pool->index != POOL_SHARED;
    uint64_t node_bytes = store != NULL ? store_max_memory(store) - store_lowered_bytes(store) : 0;
    char policy[POOL_POLICY_BYTES];

    STATISTIC(f, "maxmemory", is_own ? (uint64_t)LOAD_RELAXED(pool->max_bytes) : node_bytes,
              .unit = STATISTIC_SIZE);
    STATISTIC(
        f, NULL, node_bytes,
        GAUGE("loomcache_max_bytes", "The limit of the data that is in effect. 0 means no limit."));
    statistics_line(f, "maxmemory_policy:%s",
                    is_own ? config_policy_for_redis(pool_policy(pool, policy))
                           : config_redis_policy(f->server->config, policy));
}

static void account_statistics(struct statistics_reader *f, const struct info_memory *m)
{
    static const char *const names[MEM_ACCOUNTS] = {"server", "data",    "clients",
                                                    "writes", "scripts", "background"};
    const struct mem_limit limit = mem_limit_get();
    int64_t available = limit.limit_bytes != 0 ? mem_available_bytes() : 0;

    STATISTIC(f, "process_memory_max", LOAD_RELAXED(f->server->limits.process_memory_max),
              .unit = STATISTIC_SIZE,
              GAUGE("loomcache_process_memory_max_bytes",
                    "The limit server.process_memory_max. 0 means no limit."));
    for (enum mem_account i = 0; i < MEM_ACCOUNTS; i++) {
        char field[48];

        snprintf(field, sizeof field, "mem_account_%s", names[i]);
        STATISTIC(f, field, m->accounts[i], LABELS("account", names[i]),
                  GAUGE("loomcache_memory_account_bytes", "Allocated memory, by account."));
    }
    STATISTIC(f, "mem_unaccounted", limit.unaccounted_bytes,
              GAUGE("loomcache_memory_unaccounted_bytes",
                    "Resident memory in no account: fragmentation, stacks and libraries."));
    STATISTIC(f, "mem_reserve", limit.reserve_bytes);
    STATISTIC(f, "mem_available", available > 0 ? available : 0,
              GAUGE("loomcache_memory_available_bytes",
                    "Memory that clients, scripts and writes can still take. 0 without a limit."));
    STATISTIC(f, "mem_refused_allocations", limit.n_refusals,
              COUNTER("loomcache_memory_refusals_total",
                      "Allocations refused because of server.process_memory_max."));
}

static void memory_statistics(struct statistics_reader *f)
{
    uint64_t pages = (uint64_t)sysconf(_SC_PHYS_PAGES), page = (uint64_t)sysconf(_SC_PAGESIZE);
    const struct info_memory m = info_memory(f->server);
    uint64_t beyond_start = m.used > m.startup ? m.used - m.startup : 0;
    uint64_t charged = LOAD_RELAXED(f->server->client_memory_kib) << 10;
    uint64_t clients = m.accounts[MEM_ACCOUNT_CLIENTS];
    const char *version;

    STATISTIC(f, "used_memory", m.dataset, .unit = STATISTIC_SIZE);
    STATISTIC(f, "used_memory_rss", m.rss, .unit = STATISTIC_SIZE,
              GAUGE("loomcache_rss_bytes", "Resident memory of the process."));
    STATISTIC(f, "used_memory_peak", m.dataset_peak, .unit = STATISTIC_SIZE);
    statistics_line(f, "used_memory_peak_perc:%.2f%%", 100 * info_ratio(m.dataset, m.dataset_peak));
    STATISTIC(f, "used_memory_overhead", m.used - m.dataset);
    STATISTIC(f, "used_memory_startup", m.startup);
    STATISTIC(f, "used_memory_dataset", m.dataset);
    statistics_line(f, "used_memory_dataset_perc:%.2f%%",
                    m.dataset < beyond_start ? 100 * info_ratio(m.dataset, beyond_start) : 100.0);
    STATISTIC(f, "allocator_allocated", m.used);
    STATISTIC(f, "allocator_active", m.active);
    STATISTIC(f, "allocator_resident", m.rss);
    STATISTIC(f, "total_system_memory", pages * page, .unit = STATISTIC_SIZE);
    limit_statistics(f);
    account_statistics(f, &m);
    statistics_line(f, "allocator_frag_ratio:%.2f", info_ratio(m.arena_spans, m.arena_used));
    STATISTIC(f, "allocator_frag_bytes", m.active - m.used);
    statistics_line(f, "mem_fragmentation_ratio:%.2f", info_ratio(m.rss, m.used));
    STATISTIC(f, "mem_fragmentation_bytes", (int64_t)(m.rss - m.used));
    statistics_zeros(f, "mem_not_counted_for_evict mem_replication_backlog mem_clients_slaves");
    STATISTIC(f, "mem_clients_normal", clients > charged ? clients : charged);
    STATISTIC(f, "mem_clients_charged", charged,
              GAUGE("loomcache_client_memory_bytes",
                    "Memory that counts towards server.client_memory_max."));
    STATISTIC(
        f, "maxmemory_clients", LOAD_RELAXED(f->server->limits.client_memory_max),
        GAUGE(
            "loomcache_client_memory_max_bytes",
            "The limit server.client_memory_max. With 0, only the limit of the process applies."));
    statistics_zeros(f, "mem_cluster_links mem_aof_buffer");
    if (mallctl != NULL && mallctl("version", &version, &(size_t){sizeof version}, NULL, 0) == 0)
        statistics_line(f, "mem_allocator:jemalloc-%.*s", (int)strcspn(version, "-"), version);
    else statistics_line(f, "mem_allocator:libc");
    STATISTIC(f, "active_defrag_running", sample_compaction(f->server->store).is_running);
    STATISTIC(f, "lazyfree_pending_objects", sample_store(f->server->store).stats.n_flushed);
}

/* ---- clients and their commands -------------------------------------------------------------- */

/* count_blocking_keys() returns the number of keys that clients of this node are blocked on. With
 * on_removal, it counts only keys with a client that also waits for the key's removal. */
static uint64_t count_blocking_keys(const struct store *store, bool on_removal)
{
    uint64_t n = 0;

    for (uint32_t i = 0; i < store_n_partitions(store); i++)
        n += LOAD_RELAXED(store_partition(store, i)->waiting.n_keys[on_removal]);
    return n;
}

static void client_statistics(struct statistics_reader *f)
{
    uint32_t n = LOAD_RELAXED(f->server->n_clients),
             max = LOAD_RELAXED(f->server->limits.max_clients);

    STATISTIC(f, "connected_clients", n,
              GAUGE("loomcache_connections", "Number of connected clients."));
    statistics_zeros(f, "cluster_connections");
    STATISTIC(f, "maxclients", max, GAUGE("loomcache_max_connections", "server.max_clients."));
    STATISTIC(
        f, "client_query_buffer_bytes", info_totals(f->server).query_buffer_bytes,
        GAUGE("loomcache_query_buffer_bytes", "Memory held by incompletely received commands."));
    STATISTIC(
        f, "blocked_clients", info_totals(f->server).n_blocked,
        GAUGE("loomcache_blocked_clients", "Number of clients waiting in a blocking command."));
    STATISTIC(
        f, "total_blocking_keys", f->describing ? 0 : count_blocking_keys(f->server->store, false),
        GAUGE("loomcache_blocking_keys", "Number of keys that blocked clients are waiting for."));
    STATISTIC(
        f, "total_blocking_keys_on_nokey",
        f->describing ? 0 : count_blocking_keys(f->server->store, true),
        GAUGE("loomcache_blocking_keys_on_removal",
              "Number of keys with a blocked client that is unblocked if the key is deleted."));
    statistics_zeros(f, "clients_in_timeout_table");
}

#define NETWORK_BYTES                                                                              \
    COUNTER("loomcache_network_bytes_total", "Bytes received from (in) and sent to (out) "         \
                                             "clients.")

static void general_statistics(struct statistics_reader *f)
{
    const struct server *server = f->server;
    const struct partition_stats s = sample_store(server->store).stats;
    const struct info_totals t = info_totals(server);
    const struct info_rates rates = info_rates(server);
    /* These two count from the last CONFIG RESETSTAT. The corresponding metrics are never reset. */
    uint64_t received, rejected;

    info_connections(server, &received, &rejected);
    STATISTIC(f, "total_connections_received", received);
    STATISTIC(f, NULL, LOAD_RELAXED(server->stats.connections_received),
              COUNTER("loomcache_connections_received_total",
                      "Client connections accepted by the listeners."));
    STATISTIC(f, "total_commands_processed", t.commands);
    STATISTIC(f, "instantaneous_ops_per_sec", rates.commands);
    STATISTIC(f, "total_net_input_bytes", t.bytes_in, NETWORK_BYTES, LABELS("direction", "in"));
    STATISTIC(f, "total_net_output_bytes", t.bytes_out, NETWORK_BYTES, LABELS("direction", "out"));
    statistics_zeros(f, "total_net_repl_input_bytes total_net_repl_output_bytes");
    statistics_line(f, "instantaneous_input_kbps:%.2f", (double)rates.bytes_in / 1024);
    statistics_line(f, "instantaneous_output_kbps:%.2f", (double)rates.bytes_out / 1024);
    STATISTIC(f, "rejected_connections", rejected);
    STATISTIC(f, NULL, LOAD_RELAXED(server->stats.connections_rejected),
              COUNTER("loomcache_connections_rejected_total",
                      "Client connections refused because of server.max_clients or a lack of file "
                      "descriptors."));
    statistics_zeros(f, "sync_full sync_partial_ok sync_partial_err");
    STATISTIC(f, "expired_keys", s.expired,
              COUNTER("loomcache_expired_total", "Keys removed because their TTL expired."));
    STATISTIC(f, "expired_fields", s.expired_elements,
              COUNTER("loomcache_expired_fields_total",
                      "Hash fields removed because their TTL expired."));
    STATISTIC(
        f, "evicted_keys", s.evictions,
        LABELS("policy", config_policy(server->config, (char[CONFIG_POLICY_BYTES]){0})),
        COUNTER("loomcache_evictions_total", "Keys evicted because of the memory or item limit."));
    STATISTIC(f, "evicted_clients", info_totals(server).evicted_clients,
              COUNTER("loomcache_evicted_clients_total",
                      "Clients disconnected because they held too much memory."));
    STATISTIC(
        f, "keyspace_hits", s.hits,
        COUNTER("loomcache_cache_hits_total", "Key lookups by read commands that found the key."));
    STATISTIC(f, "keyspace_misses", s.misses,
              COUNTER("loomcache_cache_misses_total",
                      "Key lookups by read commands that did not find the key."));
    STATISTIC(f, NULL, s.inserts, COUNTER("loomcache_inserts_total", "New keys stored."));
    STATISTIC(f, NULL, s.overwrites,
              COUNTER("loomcache_overwrites_total",
                      "Writes that replaced the value of an existing key."));
    STATISTIC(f, NULL, s.deletes, COUNTER("loomcache_deletes_total", "Keys removed by a command."));
    statistics_zeros(f, "latest_fork_usec total_forks");
    statistics_zeros(f, "migrate_cached_sockets");
    STATISTIC(f, "total_error_replies", t.errors);
    STATISTIC(f, "client_output_buffer_limit_disconnections", t.output_overruns,
              COUNTER("loomcache_output_overruns_total",
                      "Clients disconnected because their unsent "
                      "replies exceeded server.output_buffer_max."));
}

/* command_statistics() reports only commands that have been used. The others would add hundreds of
 * series that stay at zero. */
static void command_statistics(struct statistics_reader *f)
{
    STATISTICS_EACH (f, i, command_stats_count()) {
        const char *name = f->describing ? "" : command_stats_at(i)->name;
        struct command_stats sum;

        info_command(f->server, i, &sum, NULL);
        if (!statistics_if(f, sum.calls + sum.rejected + sum.failed > 0)) continue;
        statistics_line(f,
                        "cmdstat_%s:calls=%" PRIu64 ",usec=%" PRIu64 ",usec_per_call=%.2f,"
                        "rejected_calls=%" PRIu64 ",failed_calls=%" PRIu64,
                        name, sum.calls, sum.ns / 1000, info_ratio(sum.ns, sum.calls) / 1000,
                        sum.rejected, sum.failed);
        STATISTIC(f, NULL, sum.calls, LABELS("command", name),
                  COUNTER("loomcache_commands_total", "Commands executed, by command name."));
        STATISTIC(f, NULL, sum.failed, LABELS("command", name),
                  COUNTER("loomcache_command_failures_total",
                          "Commands that were executed and replied with an error."));
        STATISTIC(f, NULL, sum.rejected, LABELS("command", name),
                  COUNTER("loomcache_command_rejections_total",
                          "Commands refused before execution, for example for wrong arguments or "
                          "missing authentication."));
    }
}

static void duration_statistics(struct statistics_reader *f)
{
    static const uint64_t bounds_ns[STATISTIC_BOUNDS] = {1e3, 5e3,  25e3, 1e5,  25e4, 1e6,
                                                         5e6, 25e6, 1e8,  25e7, 1e9,  5e9};

    STATISTICS_EACH (f, i, command_stats_count()) {
        const char *name = f->describing ? "" : command_stats_at(i)->name;
        struct histogram ns = {0};
        struct command_stats sum;

        info_command(f->server, i, &sum, &ns);
        if (!statistics_if(f, ns.count > 0)) continue;
        statistics_line(f, "latency_percentiles_usec_%s:p50=%.3f,p99=%.3f,p99.9=%.3f", name,
                        histogram_quantile(&ns, 0.5) / 1e3, histogram_quantile(&ns, 0.99) / 1e3,
                        histogram_quantile(&ns, 0.999) / 1e3);
        STATISTIC(f, NULL, 0, .histogram = &ns, .bounds = bounds_ns, .unit = STATISTIC_NS,
                  LABELS("command", name),
                  HISTOGRAM("loomcache_command_duration_seconds",
                            "Time from request to reply, with the waits for the disk and for other "
                            "nodes. Short commands in one batch share their total."));
    }
}

static void recent_latency_statistics(struct statistics_reader *f)
{
    struct histogram ns;

    if (f->info == NULL) return;
    info_recent_latency(f->server, &ns);
    STATISTIC(f, "recent_latency_commands", ns.count);
    STATISTIC(f, "recent_latency_p50_usec", histogram_quantile(&ns, 0.5), .unit = STATISTIC_NS);
    STATISTIC(f, "recent_latency_p99_usec", histogram_quantile(&ns, 0.99), .unit = STATISTIC_NS);
}

static void error_statistics(struct statistics_reader *f)
{
    struct error_stats sum;

    info_errors(f->server, &sum);
    for (uint32_t i = 0; i < sum.n; i++)
        statistics_line(f, "errorstat_%s:count=%" PRIu64, sum.all[i].code, sum.all[i].count);
}

/* ---- the store ------------------------------------------------------------------------------- */

static void keyspace_statistics(struct statistics_reader *f)
{
    for (uint8_t db = 0; f->info != NULL && db < STORE_DBS; db++) {
        uint64_t expiring, n = store_db_items(f->server->store, db, &expiring);

        if (n > 0)
            statistics_line(f, "db%u:keys=%" PRIu64 ",expires=%" PRIu64 ",avg_ttl=0", db, n,
                            expiring);
    }
}

#define ARENA_BYTES                                                                                \
    GAUGE("loomcache_arena_bytes", "Memory for entries: the bytes that they use (used), and the "  \
                                   "bytes allocated from the system to hold them (span).")

#define WASTE_BYTES                                                                                \
    GAUGE("loomcache_fragmented_bytes",                                                            \
          "Resident memory that holds no data, between entries (arena) and between other "         \
          "allocations (heap).")

static void compaction_statistics(struct statistics_reader *f)
{
    const struct compact_stats s = sample_compaction(f->server->store);

    STATISTIC(f, "arena_fragmented_bytes", s.arena_waste_bytes, WASTE_BYTES,
              LABELS("area", "arena"));
    STATISTIC(f, "heap_fragmented_bytes", s.heap_waste_bytes, WASTE_BYTES, LABELS("area", "heap"));
    STATISTIC(f, "compaction_moves", s.n_moved,
              COUNTER("loomcache_compaction_moves_total",
                      "Entries and other allocations that compaction has moved."));
    STATISTIC(
        f, "compaction_moved_bytes", s.moved_bytes,
        COUNTER("loomcache_compaction_moved_bytes_total", "Bytes that compaction has moved."));
    STATISTIC(f, "compaction_cpu_ms", s.cpu_ns / 1000000, .unit = STATISTIC_MS,
              COUNTER("loomcache_compaction_cpu_seconds_total",
                      "CPU time for which compaction has held partition locks."));
    STATISTIC(f, "compaction_lock_max_us", s.step_max_ns / 1000);
}

static void compression_statistics(struct statistics_reader *f, const struct partition_stats *s)
{
    STATISTIC(f, "compressed_raw_bytes", s->raw_bytes,
              GAUGE("loomcache_compressed_raw_bytes",
                    "Original size of the values that are stored compressed."));
    STATISTIC(f, "compressed_packed_bytes", s->packed_bytes,
              GAUGE("loomcache_compressed_packed_bytes",
                    "Compressed size of the values that are stored compressed."));
    STATISTIC(
        f, "compression_ratio", s->packed_bytes ? info_ratio(s->raw_bytes, s->packed_bytes) : 1,
        .unit = STATISTIC_RATIO,
        GAUGE("loomcache_compression_ratio",
              "Original size divided by compressed size of the values that are stored compressed, "
              "or 1 if there are none."));
}

/* longest_swap_step_ns() returns the longest CPU time for which a swap step has held a lock. */
static uint64_t longest_swap_step_ns(const struct store *store)
{
    uint64_t most = 0;

    for (uint32_t i = 0; i < store_n_partitions(store); i++)
        if (LOAD_RELAXED(store_partition(store, i)->swap_step_max_ns) > most)
            most = LOAD_RELAXED(store_partition(store, i)->swap_step_max_ns);
    return most;
}

static void loomcache_statistics(struct statistics_reader *f)
{
    const struct server *server = f->server;
    const struct store_sample store = sample_store(server->store);
    const struct partition_stats *s = &store.stats;
    const struct info_memory m = info_memory(server);
    const struct info_totals t = info_totals(server);

    statistics_line(f, "node_id:%s", server->config->node.id);
    statistics_line(f, "eviction_policy:%s",
                    config_policy(server->config, (char[CONFIG_POLICY_BYTES]){0}));
    STATISTIC(f, "eviction_swap_left", server->store != NULL ? store_swap_left(server->store) : 0,
              GAUGE("loomcache_eviction_swap_left", "Entries that have not yet been moved from the "
                                                    "previous eviction policy to the new one."));
    STATISTIC(f, "eviction_swap_lock_max_us",
              server->store != NULL ? longest_swap_step_ns(server->store) / 1000 : 0);
    statistics_line(f, "storage_backend:%s", server->config->storage.backend);
    STATISTIC(f, "io_threads", server->n_loops);
    STATISTIC(f, "partitions", store.n_partitions);
    STATISTIC(
        f, "items", s->n_items,
        GAUGE("loomcache_items",
              "Number of stored keys, including expired keys that have not been removed yet."));
    STATISTIC(f, "items_expiring", s->n_expiring,
              GAUGE("loomcache_items_expiring", "Number of stored keys that have a TTL."));
    STATISTIC(f, "max_items", store.max_items,
              GAUGE("loomcache_max_items", "The item limit, storage.max_items. 0 means no limit."));
    STATISTIC(
        f, "stored_bytes", s->used_bytes,
        GAUGE("loomcache_used_bytes",
              "Memory that counts toward the memory limit: entries, large values and the index."));
    STATISTIC(f, "arena_used_bytes", m.arena_used, ARENA_BYTES, LABELS("state", "used"));
    STATISTIC(f, "arena_span_bytes", m.arena_spans, ARENA_BYTES, LABELS("state", "span"));
    STATISTIC(f, "arena_fragmentation_ratio",
              m.arena_used ? info_ratio(m.arena_spans, m.arena_used) : 1, .unit = STATISTIC_RATIO);
    compaction_statistics(f);
    compression_statistics(f, s);
    STATISTIC(
        f, "evict_fallbacks", s->evict_fallbacks,
        COUNTER("loomcache_evict_fallback_total",
                "Evictions of a random key because the eviction policy did not supply a victim."));
    STATISTIC(
        f, "oom_errors", s->oom,
        COUNTER("loomcache_oom_total", "Writes refused because not enough memory was available."));
    STATISTIC(f, "writes_refused", store.refuses_writes,
              GAUGE("loomcache_writes_refused",
                    "1 while writes are refused because the process "
                    "has reached server.process_memory_max, otherwise 0."));
    STATISTIC(f, "protocol_errors", t.protocol_errors,
              COUNTER("loomcache_protocol_errors_total",
                      "Connections closed because of malformed requests."));
    STATISTIC(f, "idle_closed", t.idle_closed,
              COUNTER("loomcache_connections_idle_closed_total",
                      "Client connections closed after server.idle_timeout."));
    STATISTIC(f, "eventloop_max_usec", t.eventloop_max_ns, .unit = STATISTIC_NS,
              GAUGE("loomcache_eventloop_max_seconds",
                    "Longest time that one housekeeping step, such as key expiry, has blocked the "
                    "event loop of an I/O thread. Time spent on commands is not included."));
    STATISTIC(f, "lock_max_usec", s->lock_max_ns, .unit = STATISTIC_NS,
              GAUGE("loomcache_lock_hold_max_seconds",
                    "Longest time that housekeeping has held a partition's lock."));
    STATISTIC(
        f, "audit_events", LOAD_RELAXED(server->stats.audit_events),
        COUNTER(
            "loomcache_audit_events_total",
            "Audit events: logins, denials, configuration changes and administrative commands."));
}

static void log_output_statistics(struct statistics_reader *f)
{
    bool is_failing = log_output_is_failing();

    STATISTIC(f, "log_failing", is_failing,
              GAUGE("loomcache_log_failing",
                    "1 while the server log is stalled or its last line could not be "
                    "written, otherwise 0."));
    STATISTIC(f, "log_dropped_lines", log_output_dropped(),
              COUNTER("loomcache_log_dropped_lines_total",
                      "Log lines that were lost because the output was full or stalled."));
}

static void purpose_statistics(struct statistics_reader *f)
{
    for (enum mem_purpose i = 0; i < MEM_PURPOSES; i++) {
        char field[48];

        snprintf(field, sizeof field, "memory_%s", mem_purpose_name(i));
        STATISTIC(f, field, mem_used(i), LABELS("purpose", mem_purpose_name(i)),
                  GAUGE("loomcache_memory_bytes", "Allocated memory, by purpose."));
    }
}

/* ---- plugins --------------------------------------------------------------------------------- */

/* All instances of a plugin have the same labels, so their values are summed. */
static void instance_statistics(void *reader, const struct plugin_instance *instance)
{
    const char *kind = plugin_kind_name(instance->plugin->kind), *plugin = instance->plugin->name;
    char name[160];

    if (instance->env.quiet) return;
    STATISTIC(reader, NULL, LOAD_RELAXED(instance->used_bytes), LABELS("kind,plugin", kind, plugin),
              GAUGE("loomcache_plugin_memory_bytes", "Memory held by the instances of a plugin."));
    STATISTIC(
        reader, NULL, LOAD_RELAXED(instance->n_faults), LABELS("kind,plugin", kind, plugin),
        COUNTER("loomcache_plugin_faults_total",
                "Invalid eviction victims and replies from a plugin that the node rejected."));
    for (uint32_t i = 0; i < plugin_instance_counters(instance); i++) {
        const struct plugin_counter *counter = instance->counters[i];

        uint64_t value = LOAD_RELAXED(counter->value);

        snprintf(name, sizeof name, "loomcache_plugin_%.64s_%s%s", plugin, counter->name,
                 counter->is_gauge ? "" : "_total");
        if (counter->is_gauge)
            STATISTIC(reader, NULL, value, LABELS("kind", kind), GAUGE(name, counter->help));
        else STATISTIC(reader, NULL, value, LABELS("kind", kind), COUNTER(name, counter->help));
    }
}

static void slow_call_statistics(void *reader, const struct plugin *plugin)
{
    if (plugin->kind == PLUGIN_STORAGE) return;
    STATISTIC(reader, NULL, LOAD_RELAXED(attribution_record(plugin)->n_slow),
              LABELS("kind,plugin", plugin_kind_name(plugin->kind), plugin->name),
              COUNTER("loomcache_plugin_slow_total",
                      "Calls into a plugin that used more CPU time than plugins.slow."));
}

static void plugin_statistics(struct statistics_reader *f)
{
    static const struct plugin any = {.name = ""};

    if (f->describing) {
        instance_statistics(f, &(struct plugin_instance){.plugin = &any});
        slow_call_statistics(f, &any);
    } else if (f->metric != NULL) {
        plugin_instances_each(f->server->config->registry, instance_statistics, f);
        attribution_each(f->server->config->registry, slow_call_statistics, f);
    }
}

const struct statistics_source monitoring_statistics[] = {
    {STATISTICS_SERVER, .report = server_statistics, .is_first = true},
    {STATISTICS_LOOMCACHE, .report = loomcache_statistics},
    {STATISTICS_LOOMCACHE, .report = recent_latency_statistics},
    {STATISTICS_LOOMCACHE, .report = log_output_statistics},
    {STATISTICS_LOOMCACHE, .report = purpose_statistics},
    {STATISTICS_LOOMCACHE, .report = plugin_statistics},
    {STATISTICS_CLIENTS, .report = client_statistics, .is_first = true},
    {STATISTICS_MEMORY, .report = memory_statistics, .is_first = true},
    {STATISTICS_STATS, .report = general_statistics, .is_first = true},
    {STATISTICS_CPU, .report = cpu_statistics},
    {STATISTICS_COMMANDSTATS, .report = command_statistics},
    {STATISTICS_ERRORSTATS, .report = error_statistics},
    {STATISTICS_LATENCYSTATS, .report = duration_statistics},
    {STATISTICS_KEYSPACE, .report = keyspace_statistics},
    {0},
};
