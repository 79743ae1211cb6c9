/* This header computes node-wide totals for INFO and the metrics: sums over the I/O threads,
 * per-command statistics, memory usage, and rates derived from periodic samples.
 *
 * Each thread has its own counters, and the reader sums them. No partition is locked, so INFO works
 * inside EXEC and while a partition is busy.
 *
 * Thread: [any-thread], unless marked otherwise. */
#ifndef PLUGINS_INTERNAL_MONITORING_INFO_H
#define PLUGINS_INTERNAL_MONITORING_INFO_H

#include "core/base/mem.h"
#include "core/server/loop.h"

#define INFO_SAMPLES 32

struct info_sample {
    uint64_t at_ns; /* The time of the sample on the monotonic clock. */
    uint64_t commands, bytes_in, bytes_out;
};

/* The recent samples and baselines, which are stored in the module's state. */
struct info_history {
    uint64_t tick_ms, rss_bytes, rss_read_ns; /* These three members are accessed atomically. */
    /* For each loop: the resets that were posted to it and have not run. Accessed atomically. */
    uint32_t n_pending_resets[SERVER_LOOPS_MAX];
    /* This lock protects the members below. --describe relies on a zeroed mutex being unlocked,
     * which is true on Linux. */
    pthread_mutex_t lock;
    struct info_sample samples[INFO_SAMPLES];
    uint32_t n, next;
    uint64_t peak, dataset_peak, startup;
    /* The connection counters at the last CONFIG RESETSTAT. */
    uint64_t received_before, rejected_before;
    /* The latencies of the data commands at the last two samples, the older first. */
    struct histogram latencies[2];
    uint64_t latencies_ns; /* The time of the newer sample. */
};

/* This is a function of jemalloc. The weak symbol is NULL if jemalloc is not linked in. */
extern int mallctl(const char *name, void *old, size_t *old_bytes, void *new, size_t new_bytes)
    __attribute__((weak));

static inline double info_ratio(uint64_t a, uint64_t b) { return b ? (double)a / (double)b : 0; }

/* info_tick() records a sample for the rates and the memory peak, at most ten times per second.
 * Housekeeping calls it, and every_ms is the housekeeping interval. */
void info_tick(struct server *server, uint64_t every_ms);
/* info_hz() returns the number of housekeeping ticks per second. */
uint32_t info_hz(const struct server *server);
/* info_reset() implements CONFIG RESETSTAT. own is the calling thread's loop, which is reset
 * immediately. The other loops are reset asynchronously, and the sums omit them until then. It
 * returns LOOM_E_NOMEM if one of them could not be notified. */
int info_reset(struct server *server, struct loop *own);

/* ---- sums ------------------------------------------------------------------------------------ */

struct info_totals { /* The counters of all loops, summed. */
    uint64_t commands, errors, bytes_in, bytes_out;
    uint64_t protocol_errors, output_overruns, idle_closed, evicted_clients;
    uint64_t query_buffer_bytes, n_blocked;
    uint64_t eventloop_max_ns;
};
struct info_totals info_totals(const struct server *server);
/* info_errors() sums the counts of error replies over all loops. */
void info_errors(const struct server *server, struct error_stats *ret);
/* info_command() sums the statistics of one command over all loops. Unless ret_latency is NULL, it
 * also adds the command's latencies to that histogram. */
void info_command(const struct server *server, size_t index, struct command_stats *ret,
                  struct histogram *ret_latency);
/* info_recent_latency() sets the buckets and the count of ret to the latencies of the data commands
 * of the last 5 to 10 seconds. */
void info_recent_latency(const struct server *server, struct histogram *ret);

struct info_memory {
    uint64_t used;    /* All allocated bytes, excluding the allocator's overhead. */
    uint64_t peak;    /* The highest sampled value of used. */
    uint64_t startup; /* The value of used at the first sample. */
    /* The bytes that count toward the memory limit: entries, blobs, index and eviction policies. */
    uint64_t dataset, dataset_peak;
    uint64_t active; /* The value of used plus the free space in the pages that hold entries. */
    uint64_t accounts[MEM_ACCOUNTS];
    uint64_t rss; /* The resident set size, which is read at most every 100 ms. */
    /* The bytes used by entries, and the bytes of the pages that hold them. */
    uint64_t arena_used, arena_spans;
};
struct info_memory info_memory(const struct server *server);

struct info_rates { /* Rates per second, measured over the last one to two seconds. */
    uint64_t commands, bytes_in, bytes_out;
};
struct info_rates info_rates(const struct server *server);
/* info_connections() returns the numbers of connections received and rejected since the last CONFIG
 * RESETSTAT. */
void info_connections(const struct server *server, uint64_t *ret_received, uint64_t *ret_rejected);

#endif
