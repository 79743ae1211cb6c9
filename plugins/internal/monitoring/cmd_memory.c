/* This file implements MEMORY, which reports memory usage and gives advice. MEMORY USAGE reads a
 * key, so its function is in core/command. */
#include <malloc.h>
#include <stdio.h>
#include <stdlib.h>

#include "core/base/mem_limit.h"
#include "core/base/text.h"
#include "core/server/cmd_defs.h"
#include "plugins/internal/common/command_helpers.h"
#include "plugins/internal/common/reply_helpers.h"
#include "plugins/internal/keyspace/keyspace.h"
#include "plugins/internal/monitoring/info.h"

/* This is a function of jemalloc. The weak symbol is NULL if jemalloc is not linked in. */
extern void malloc_stats_print(void (*write)(void *arg, const char *text), void *arg,
                               const char *options) __attribute__((weak));

#define EVERY_ARENA 4096 /* This is the value of jemalloc's MALLCTL_ARENAS_ALL. */

/* ---- STATS ----------------------------------------------------------------------------------- */

static void stat_double(struct reply *reply, const char *name, double value)
{
    reply_text(reply, name);
    reply_double(reply, value);
}

static uint64_t count_keys(const struct call *call)
{
    uint64_t n = 0;

    for (uint32_t i = call_first(call); i < call_end(call); i++) {
        struct partition *p = store_partition(call->store, i);

        call_lock(call, p);
        n += p->stats.n_items;
        call_unlock(call, p);
    }
    return n;
}

static void reply_stats(struct call *call)
{
    struct reply *reply = call->reply;
    uint64_t n_keys = count_keys(call);
    const struct info_memory m = info_memory(server_of(call));

    reply_map(reply, 21);
    reply_pair_int(reply, "peak.allocated", m.peak);
    reply_pair_int(reply, "total.allocated", m.used);
    reply_pair_int(reply, "startup.allocated", m.startup);
    reply_pair_int(reply, "replication.backlog", 0);
    reply_pair_int(reply, "clients.slaves", 0);
    reply_pair_int(reply, "clients.normal", m.accounts[MEM_ACCOUNT_CLIENTS]);
    reply_pair_int(reply, "cluster.links", 0);
    reply_pair_int(reply, "aof.buffer", 0);
    reply_pair_int(reply, "overhead.total", m.used - m.dataset);
    reply_pair_int(reply, "keys.count", n_keys);
    reply_pair_int(reply, "keys.bytes-per-key", n_keys ? m.dataset / n_keys : 0);
    reply_pair_int(reply, "dataset.bytes", m.dataset);
    stat_double(reply, "dataset.percentage", 100 * info_ratio(m.dataset, m.used));
    stat_double(reply, "peak.percentage", 100 * info_ratio(m.used, m.peak));
    reply_pair_int(reply, "allocator.allocated", m.used);
    reply_pair_int(reply, "allocator.active", m.active);
    reply_pair_int(reply, "allocator.resident", m.rss);
    stat_double(reply, "allocator-fragmentation.ratio", info_ratio(m.active, m.used));
    reply_pair_int(reply, "allocator-fragmentation.bytes", m.arena_spans - m.arena_used);
    stat_double(reply, "fragmentation", info_ratio(m.rss, m.used));
    reply_pair_int(reply, "fragmentation.bytes", m.rss > m.used ? m.rss - m.used : 0);
}

static void run_stats(struct call *call) { call_lock_all(call, reply_stats); }

/* ---- DOCTOR ---------------------------------------------------------------------------------- */

#define LITTLE_BYTES (5u << 20)

static void run_memory_doctor(struct call *call)
{
    uint64_t limit = store_max_memory(call->store);
    struct partition_stats stats;
    const struct info_memory m = info_memory(server_of(call));
    struct text text = {0};

    store_stats(call->store, &stats);
    if (mem_is_full())
        text_add(&text,
                 " * Writes are refused: the process has reached server.process_memory_max.\n");
    if (stats.oom > 0)
        text_add(&text,
                 " * %llu writes were refused because the memory limit was reached and nothing "
                 "could be evicted. Raise maxmemory, or choose a policy that evicts keys.\n",
                 (unsigned long long)stats.oom);
    if (limit > 0 && stats.used_bytes > limit)
        text_add(
            &text,
            " * The stored data exceeds maxmemory. Writes are evicting keys to free memory.\n");
    if (m.dataset > LITTLE_BYTES && m.arena_spans > m.arena_used + m.arena_used / 2)
        text_add(
            &text,
            " * High fragmentation: entries fill less than two thirds of their pages, because "
            "value sizes have changed over time. Overwriting or deleting old keys frees pages.\n");
    if (m.used > LITTLE_BYTES && m.rss > m.used + m.used / 2)
        text_add(&text, " * The resident memory is much larger than the memory in use. MEMORY "
                        "PURGE returns unused pages to the system.\n");
    if (m.peak > m.used + m.used / 2 && m.peak > LITTLE_BYTES)
        text_add(&text, " * Peak memory usage was more than 150%% of the current usage. Part of "
                        "the resident memory may be left over from that peak.\n");
    if (text.used == 0 && !text.failed) text_add(&text, "No memory problems were found.\n");
    text_reply(call, &text);
}

/* ---- the allocator --------------------------------------------------------------------------- */

static void run_purge(struct call *call)
{
    char name[32];

    if (mallctl != NULL) {
        snprintf(name, sizeof name, "arena.%d.purge", EVERY_ARENA);
        if (mallctl(name, NULL, NULL, NULL, 0) != 0) {
            call_error(call, "Error purging dirty pages");
            return;
        }
    } else {
        malloc_trim(0);
    }
    reply_ok(call->reply);
}

static void add_stats(void *arg, const char *line) { text_add(arg, "%s", line); }

static ssize_t add_info(void *arg, const char *from, size_t bytes)
{
    text_add_bytes(arg, from, bytes);
    return (ssize_t)bytes;
}

static void run_malloc_stats(struct call *call)
{
    struct text text = {0};
    FILE *out;

    if (malloc_stats_print != NULL) {
        malloc_stats_print(add_stats, &text, NULL);
    } else if ((out = fopencookie(&text, "w", (cookie_io_functions_t){.write = add_info})) !=
               NULL) {
        malloc_info(0, out);
        fclose(out);
    }
    text_reply(call, &text);
}

#define SUBCOMMAND(name, run, since, summary)                                                      \
    CMD_DEF("memory|" name, run, 2, 0, "server", since, "", summary)

const struct command cmd_defs_memory[] = {
    SUBCOMMAND("doctor", run_memory_doctor, "4.0.0",
               "Returns a human-readable report of memory problems."),
    CMD_DEF("memory|help", cmd_help, 2, COMMAND_LOADING, "server", "4.0.0", "",
            "Lists the subcommands."),
    SUBCOMMAND("malloc-stats", run_malloc_stats, "4.0.0",
               "Returns the internal statistics of the memory allocator."),
    SUBCOMMAND("purge", run_purge, "4.0.0", "Returns unused memory pages to the operating system."),
    CMD_DEF("memory|stats", run_stats, 2, COMMAND_OWN_LOCKS | COMMAND_INSPECTS, "server", "4.0.0",
            "", "Returns a breakdown of the node's memory usage."),
    CMD_DEF("memory|usage", command_memory_usage, -3, COMMAND_READ, "server", "4.0.0",
            "key [SAMPLES count]", "Returns the number of bytes that a key and its value use.",
            CMD_KEYS(2, 2, 1), LOOM_PERMS(LOOM_PERM_METADATA),
            .excluded_categories = LOOM_CATEGORY_KEYSPACE),
    CMD_END,
};

#undef SUBCOMMAND
