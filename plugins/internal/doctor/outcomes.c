/* This file has the checks that need only the core: the replies that clients get, the limits, and
 * the plugins on the public API. */
#include <inttypes.h>
#include <stdio.h>

#include "core/base/clock.h"
#include "core/base/log_output.h"
#include "core/base/mem_limit.h"
#include "core/command/stats.h"
#include "core/command/unit.h"
#include "core/plugin/attribution.h"
#include "core/server/loop.h"
#include "core/server/sizing.h"
#include "core/store/policy.h"
#include "core/store/pool.h"
#include "core/store/restore.h"
#include "plugins/internal/doctor/doctor.h"

/* An event must recur in this many of the last TREND_SECONDS, so that a failover is no finding. */
#define LASTING_SECONDS 3u
#define REPLY_SLOW_NS 100000000ull
#define BLOCKED_MS 5000u
#define PARTITION_KEYS_MIN 8
#define NEARLY_FULL 0.9
#define RESTORE_STALL_MS 10000u /* A restore renews its stamp every second while it sends keys. */

/* ---- replies --------------------------------------------------------------------------------- */

/* These are the errors that the server causes, and not the application. */
static const struct {
    const char *code, *remedy;
} server_errors[] = {
    {"BUSY", "A script or a command runs for too long. See loomctl slowlog, or run SCRIPT KILL"},
    {"CLUSTERDOWN", "A group has no leader. Start or reconnect the missing nodes"},
    {"IOERR", "The storage backend or a source fails. Check its disk or its database"},
    {"MISCONF", "The WAL cannot be written. Check the disks of the members"},
    {"NOAUDIT", "The audit log cannot be written. Check the disk of audit.dir"},
    {"OOM", "A memory limit is reached on a member. Raise it, or delete keys"},
    {"TRYAGAIN", "A queue is full, or a change is in progress. The text of the error names it"},
    {"UNCERTAIN", "Writes are not confirmed in time. Check the members' disks and network"},
};

void outcomes_reserve_codes(struct loop *loop, void *arg)
{
    (void)arg;
    for (size_t i = 0; i < sizeof server_errors / sizeof *server_errors; i++)
        error_stats_add(&loop->executor.errors, slice_of_text(server_errors[i].code), 0);
}

static uint64_t count_errors(const struct server *server, const char *code)
{
    uint64_t n = 0;

    for (uint32_t i = 0; i < server->n_loops; i++) {
        const struct error_stats *errors = &server->loops[i]->executor.errors;
        uint32_t n_codes = __atomic_load_n(&errors->n, __ATOMIC_ACQUIRE);

        for (uint32_t k = 0; k < n_codes; k++)
            if (strcmp(errors->all[k].code, code) == 0) n += LOAD_RELAXED(errors->all[k].count);
    }
    return n;
}

static void check_error_replies(struct diagnosis *d)
{
    uint64_t n_commands = 0;

    for (uint32_t i = 0; i < d->server->n_loops; i++)
        n_commands += LOAD_RELAXED(d->server->loops[i]->stats.commands);
    n_commands = d->trend(d, n_commands, "commands").growth;
    for (size_t i = 0; i < sizeof server_errors / sizeof *server_errors; i++) {
        const char *code = server_errors[i].code;
        uint64_t n = count_errors(d->server, code);

        if (n == 0) continue;
        struct trend errors = d->trend(d, n, "%s", code);

        if (errors.n_seconds >= LASTING_SECONDS)
            d->report(d, errors.growth * 100 >= n_commands ? FINDING_BAD : FINDING_WARN, NULL,
                      "error replies: %" PRIu64 " commands got -%s in the last %u s. %s",
                      errors.growth, code, TREND_SECONDS, server_errors[i].remedy);
    }
}

/* check_latency() judges reads or writes alone, so that many fast reads hide no slow writes. */
static void check_latency(struct diagnosis *d, bool is_write)
{
    const char *kind = is_write ? "writes" : "reads";
    struct histogram ns = {0};

    for (size_t i = 0; i < command_stats_count(); i++) {
        uint32_t flags = command_stats_at(i)->flags;

        if (!(flags & COMMAND_ROUTED) || ((flags & COMMAND_WRITE) != 0) != is_write) continue;
        for (uint32_t k = 0; k < d->server->n_loops; k++) {
            const struct histogram *one =
                __atomic_load_n(&d->server->loops[k]->executor.stats[i].latency, __ATOMIC_ACQUIRE);

            if (one != NULL) histogram_merge(&ns, one);
        }
    }
    if (ns.max <= REPLY_SLOW_NS) return;
    uint64_t n = histogram_up_to(&ns, UINT64_MAX);
    struct trend all = d->trend(d, n, "%s", kind);
    struct trend slow = d->trend(d, n - histogram_up_to(&ns, REPLY_SLOW_NS), "slow %s", kind);

    /* Replies that take seconds arrive in few seconds, so a majority of them needs only two. */
    if ((slow.n_seconds >= LASTING_SECONDS && slow.growth * 100 >= all.growth) ||
        (slow.n_seconds >= 2 && slow.growth * 2 >= all.growth))
        d->report(d, FINDING_WARN, NULL,
                  "slow replies: %" PRIu64 " of %" PRIu64
                  " %s took over %llu ms in the last %u s. Check the disks, the load and the "
                  "network of the members, and loomctl slowlog",
                  slow.growth, all.growth, kind, REPLY_SLOW_NS / 1000000, TREND_SECONDS);
}

static void check_slow_replies(struct diagnosis *d)
{
    check_latency(d, false);
    check_latency(d, true);
}

/* A command that is never answered appears in no latency, so its causes need their own check. */
static void note_unit(struct slow_unit *slow, void *arg)
{
    struct slow_unit *oldest = arg;

    if (slow->since_ms < oldest->since_ms) *oldest = *slow;
}

static void check_blocked_clients(struct diagnosis *d)
{
    uint64_t now_ms = clock_boot_ms(), paused_until_ms = LOAD_RELAXED(d->server->paused_until_ms);
    struct slow_unit oldest = {.since_ms = now_ms};

    unit_each_slow(note_unit, &oldest);
    if (now_ms - oldest.since_ms >= BLOCKED_MS)
        d->report(d, FINDING_BAD, NULL,
                  "clients blocked: a command has been running for %" PRIu64 " s. %s",
                  (now_ms - oldest.since_ms) / 1000,
                  oldest.kind == UNIT_SCRIPT     ? "Run SCRIPT KILL"
                  : oldest.kind == UNIT_FUNCTION ? "Run FUNCTION KILL"
                                                 : "Wait for it, and then see loomctl slowlog");
    if (paused_until_ms > now_ms && d->trend(d, 0, "pause").unchanged_ms >= BLOCKED_MS)
        d->report(d, FINDING_BAD, NULL,
                  "clients blocked: CLIENT PAUSE holds commands for another %" PRIu64
                  " s. Wait, or run CLIENT UNPAUSE",
                  (paused_until_ms - now_ms + 999) / 1000);
}

/* ---- limits ---------------------------------------------------------------------------------- */

static void check_pool(struct diagnosis *d, const struct pool *pool, bool is_only)
{
    struct pool_usage used = pool_usage(pool, 0, store_n_partitions(pool->store));
    int64_t max_bytes = LOAD_RELAXED(pool->max_bytes), max_items = LOAD_RELAXED(pool->max_items);
    double by_bytes = max_bytes > 0 && !pool_uses_tier(pool) ? (double)used.bytes / max_bytes : 0;
    double by_items = max_items > 0 ? (double)used.items / max_items : 0;
    double share = by_items > by_bytes ? by_items : by_bytes;
    struct trend refused = d->trend(d, used.oom, "%u", pool->index);
    char name[48], setting[48], policy[POOL_POLICY_BYTES];

    if (share < NEARLY_FULL || pool_evicts(pool)) return;
    /* The last write that fits leaves a little space. */
    bool is_full = pool_is_full(pool) || refused.growth > 0;

    /* Rounding must not turn "nearly full" into 100 %. */
    if (!is_full && share > 0.99) share = 0.99;
    if (pool->index != POOL_SHARED) {
        snprintf(name, sizeof name, "database %u has", pool->index - 1);
        snprintf(setting, sizeof setting, "database.%u.max_memory", pool->index - 1);
    } else {
        strcpy(name, is_only ? "the databases have" : "the databases without a limit have");
        strcpy(setting, by_items > by_bytes ? "storage.max_items" : "storage.max_memory");
    }
    d->report(d, is_full ? FINDING_BAD : FINDING_WARN, NULL,
              "database %s: %s used %.0f %% of %s, and the policy %s can evict nothing, so writes "
              "%s refused. Delete keys, raise the limit, or choose another policy",
              is_full ? "full" : "nearly full", name, 100 * share, setting,
              pool_policy(pool, policy), is_full ? "are" : "will be");
}

static void check_databases(struct diagnosis *d)
{
    uint32_t pools = store_pools(d->server->store);

    POOLS_EACH (i, pools)
        check_pool(d, store_pool_at(d->server->store, i), pools == 1u << POOL_SHARED);
}

/* A lowered limit or large values can leave a policy too few keys to choose from. An explicit
 * number of partitions may be needed for the Raft groups, so only "auto" is reported. */
static void check_partitions(struct diagnosis *d)
{
    struct config *config = d->server->config;

    POOLS_EACH (i, store_pools(d->server->store)) {
        const struct pool *pool = store_pool_at(d->server->store, i);
        uint32_t n = store_n_partitions(pool->store), n_used = 0;
        struct pool_usage used = pool_usage(pool, 0, n);

        for (uint32_t k = 0; k < n; k++) n_used += pool_usage(pool, k, 1).items > 0;
        if (d->trend(d, used.evictions, "%u", i).growth == 0 || n_used <= STORE_PARTITIONS_BASE ||
            used.items >= PARTITION_KEYS_MIN * n_used || !config_lock_briefly(config))
            continue;
        bool is_auto = config_is_derived(config_find(config, "storage.partitions"));

        config_unlock(config);
        if (is_auto)
            d->report(d, FINDING_WARN, NULL,
                      "too many partitions: a limit holds only %" PRId64 " keys in %u partitions, "
                      "which raises the miss ratio. Raise the limit, or restart the node with "
                      "storage.partitions = %u",
                      used.items, n, STORE_PARTITIONS_BASE);
    }
}

static void check_process_memory(struct diagnosis *d)
{
    if (mem_is_full())
        d->report(d, FINDING_BAD, NULL,
                  "the process has reached server.process_memory_max: growing writes are refused. "
                  "Raise it, or find the largest mem_account in INFO memory");
}

static void check_lowered_limit(struct diagnosis *d)
{
    struct config *config = d->server->config;
    char warning[512];

    if (!config_lock_briefly(config)) return;
    bool is_misfit = sizing_misfit(config, warning, sizeof warning);

    config_unlock(config);
    if (is_misfit) d->report(d, FINDING_WARN, NULL, "%s", warning);
}

static void check_connections(struct diagnosis *d)
{
    uint32_t max = LOAD_RELAXED(d->server->limits.max_clients);

    if (max > 0 && LOAD_RELAXED(d->server->n_clients) >= max)
        d->report(d, FINDING_BAD, NULL,
                  "all %u client connections (server.max_clients) are in use. Raise the limit, or "
                  "find a leak with loomctl clients",
                  max);
}

static void check_log_output(struct diagnosis *d)
{
    if (log_output_is_failing())
        d->report(d, FINDING_BAD, NULL,
                  "cannot write the server log: its output is full or stalled. Check the disk of "
                  "log.file, or the reader of standard error");
}

static void check_restore(struct diagnosis *d)
{
    uint64_t stamp = store_restore_stamp(d->server->store);

    if (RESTORE_PHASE(stamp) == RESTORE_LOADING &&
        d->trend(d, stamp, "stamp").unchanged_ms >= RESTORE_STALL_MS)
        d->report(d, FINDING_WARN, "",
                  "restore stalled: a restore or an import has suspended eviction, and sends no "
                  "more keys. Check its loomctl, and run it again if it has ended");
}

/* ---- plugins --------------------------------------------------------------------------------- */

struct plugin_sums {
    const struct plugin *plugin;
    uint64_t n_faults;
    bool is_failing, is_disabled;
};

static void add_instance(void *arg, const struct plugin_instance *instance)
{
    struct plugin_sums *sums = arg;

    if (instance->plugin != sums->plugin || instance->env.quiet) return;
    uint64_t n_faults = LOAD_RELAXED(instance->n_faults);

    sums->n_faults += n_faults;
    sums->is_disabled |= sums->plugin->kind == PLUGIN_EVICTION && n_faults >= POLICY_FAULTS_MAX;
    for (uint32_t i = 0; i < plugin_instance_counters(instance); i++) {
        const struct plugin_counter *counter = instance->counters[i];

        sums->is_failing |= counter->is_gauge && LOAD_RELAXED(counter->value) != 0 &&
                            strcmp(counter->name, "failing") == 0;
    }
}

static void check_plugin(void *arg, const struct plugin *plugin)
{
    const char *kind = plugin_kind_name(plugin->kind), *name = plugin->name;
    struct plugin_sums sums = {.plugin = plugin};
    struct diagnosis *d = arg;

    plugin_instances_each(d->server->config->registry, add_instance, &sums);
    uint64_t n_slow = LOAD_RELAXED(attribution_record(plugin)->n_slow);

    if (!sums.is_failing && sums.n_faults + n_slow == 0) return;
    struct trend faults = d->trend(d, sums.n_faults, "faults %p", (const void *)plugin);
    struct trend slow = d->trend(d, n_slow, "slow %p", (const void *)plugin);

    if (sums.is_failing)
        d->report(d, FINDING_WARN, NULL,
                  "plugin failing: the %s plugin %s cannot do its work. See the log for the cause, "
                  "and check its settings",
                  kind, name);
    if (sums.is_disabled)
        d->report(
            d, FINDING_WARN, NULL,
            "plugin failing: the eviction policy %s is disabled for its invalid results, so keys "
            "are evicted at random. Choose another policy",
            name);
    else if (faults.n_seconds >= LASTING_SECONDS)
        d->report(d, FINDING_WARN, NULL,
                  "plugin failing: the %s plugin %s has returned %" PRIu64
                  " invalid results in the last %u s. Replace it",
                  kind, name, faults.growth, TREND_SECONDS);
    if (plugin->kind != PLUGIN_STORAGE && slow.n_seconds >= TREND_SECONDS - 2)
        d->report(d, FINDING_WARN, NULL,
                  "plugin slow: %" PRIu64 " calls into the %s plugin %s exceeded plugins.slow in "
                  "the last %u s. The log names the function",
                  slow.growth, kind, name, TREND_SECONDS);
}

static void check_plugins(struct diagnosis *d)
{
    attribution_each(d->server->config->registry, check_plugin, d);
}

const struct doctor_check outcome_checks[] = {
    {"error_replies", .run = check_error_replies},
    {"slow_replies", .run = check_slow_replies},
    {"clients_blocked", .run = check_blocked_clients},
    {"database_full", .run = check_databases},
    {"too_many_partitions", .run = check_partitions},
    {"max_memory_lowered", .run = check_lowered_limit},
    {"process_memory_full", .run = check_process_memory, .is_probed = true},
    {"connections_full", .run = check_connections, .is_probed = true},
    {"log_failing", .run = check_log_output, .is_probed = true},
    {"restore_stalled", .run = check_restore},
    {"plugin_failing", .run = check_plugins},
    /* diagnosis.c reports these itself. The metric needs their names. */
    {"disk_full", .run = NULL},
    {"disk_stalled", .run = NULL},
    {"wal_lost", .run = NULL},
    {"restart_unchecked", .run = NULL},
    {"not_serving", .run = NULL},
    {"node_silent", .run = NULL},
    {0},
};
