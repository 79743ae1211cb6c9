/* info.h - the sums behind the facts: of loops, commands and memory; rates from samples of them.
 *
 * Every thread counts in blocks of its own; the reader adds them up.  No partition is locked, so
 * INFO works inside EXEC and while a partition is busy.
 *
 * Thread: [any-thread], but for what is marked.
 */
#ifndef PLUGINS_MONITORING_INFO_H
#define PLUGINS_MONITORING_INFO_H

#include "core/server/loop.h"

#define INFO_SAMPLES 32

struct info_sample {
    uint64_t at_ns; /* monotonic */
    uint64_t commands, bytes_in, bytes_out;
};

struct info_history {                         /* in the module's state */
    uint64_t tick_ms, rss_bytes, rss_read_ns; /* atomic */
    pthread_mutex_t lock; /* of the rest; zeroed is unlocked on Linux, as --describe needs it */
    struct info_sample samples[INFO_SAMPLES];
    uint32_t n, next;
    uint64_t peak, startup;
    uint64_t received_before, rejected_before; /* the last reset */
};

/* jemalloc's, when it is linked in. */
extern int mallctl(const char *name, void *old, size_t *old_bytes, void *new, size_t new_bytes)
    __attribute__((weak));

static inline double info_ratio(uint64_t a, uint64_t b) { return b ? (double)a / (double)b : 0; }

/* info_tick - housekeeping came round, as it does every so often: remember a sample for the rates
 * and the peak, at most ten times a second. */
void info_tick(struct server *server, uint64_t every_ms);
/* info_hz - how often that is, per second. */
uint32_t info_hz(const struct server *server);
/* info_reset - CONFIG RESETSTAT.  own: the calling thread's loop, at zero at once; the others are a
 * moment later.  LOOM_E_NOMEM: one of those was not told. */
int info_reset(struct server *server, struct loop *own);

/* ---- sums ------------------------------------------------------------------------------------ */

struct info_totals { /* of all loops */
    uint64_t commands, errors, bytes_in, bytes_out;
    uint64_t protocol_errors, output_overruns, idle_closed;
    uint64_t query_buffer_bytes, n_blocked;
    uint64_t turn_max_ns;
};
struct info_totals info_totals(const struct server *server);
void info_errors(const struct server *server, struct error_stats *ret); /* of all loops */
/* info_command - of all loops; ret_latency may be NULL, else it is added to. */
void info_command(const struct server *server, size_t index, struct command_stats *ret,
                  struct histogram *ret_latency);

struct info_memory {
    uint64_t used;                    /* everything but the allocator's own waste */
    uint64_t peak;                    /* of used, as far as it was sampled */
    uint64_t startup;                 /* of used, at the first sample */
    uint64_t dataset;                 /* what the limit counts: entries, blobs, index, policies */
    uint64_t active;                  /* used, and what lies idle in the pages of entries */
    uint64_t clients;                 /* connections and their buffers */
    uint64_t rss;                     /* the system is asked at most every 100 ms */
    uint64_t arena_used, arena_spans; /* blocks of entries; the pages taken for them */
};
struct info_memory info_memory(const struct server *server);

struct info_rates { /* per second, over the last one to two */
    uint64_t commands, bytes_in, bytes_out;
};
struct info_rates info_rates(const struct server *server);
/* info_connections - received and rejected since the last reset. */
void info_connections(const struct server *server, uint64_t *ret_received, uint64_t *ret_rejected);

#endif
