/* This file sums the counters of the I/O threads, measures memory usage and computes rates for INFO
 * (see info.h). */
#include <pthread.h>
#include <string.h>

#include "core/base/clock.h"
#include "core/base/mem.h"
#include "core/command/stats.h"
#include "core/store/pool.h"
#include "plugins/internal/common/process_rss.h"
#include "plugins/internal/monitoring/monitoring.h"

#define SAMPLE_EVERY_NS 100000000ull
/* Rates are measured over at least this period, if the samples go back that far. */
#define WINDOW_NS 1000000000ull
#define LATENCIES_EVERY_NS 5000000000ull

/* ---- loops and commands ---------------------------------------------------------------------- */

static uint32_t loops_of(const struct server *server)
{
    return __atomic_load_n(&server->n_loops, __ATOMIC_ACQUIRE);
}

static uint32_t *pending_resets_of(const struct server *server, uint32_t loop)
{
    return &monitoring_of(server)->history.n_pending_resets[loop];
}

/* awaits_reset() returns true if a loop's counters are from before the last CONFIG RESETSTAT. */
static bool awaits_reset(const struct server *server, uint32_t loop)
{
    return __atomic_load_n(pending_resets_of(server, loop), __ATOMIC_ACQUIRE) > 0;
}

struct info_totals info_totals(const struct server *server)
{
    struct info_totals sum = {0};

    for (uint32_t i = 0; i < loops_of(server); i++) {
        const struct loop *loop = server->loops[i];

        sum.evicted_clients += LOAD_RELAXED(loop->stats.evicted_clients);
        sum.n_blocked += LOAD_RELAXED(loop->stats.n_blocked);
        sum.query_buffer_bytes += LOAD_RELAXED(loop->stats.query_buffer_bytes);
        if (awaits_reset(server, i)) continue;
        sum.commands += LOAD_RELAXED(loop->stats.commands);
        sum.errors += LOAD_RELAXED(loop->executor.n_errors);
        sum.bytes_in += LOAD_RELAXED(loop->stats.bytes_in);
        sum.bytes_out += LOAD_RELAXED(loop->stats.bytes_out);
        sum.protocol_errors += LOAD_RELAXED(loop->stats.protocol_errors);
        sum.output_overruns += LOAD_RELAXED(loop->stats.output_overruns);
        sum.idle_closed += LOAD_RELAXED(loop->stats.idle_closed);
        uint64_t step_ns = LOAD_RELAXED(loop->stats.eventloop_max_ns);

        if (step_ns > sum.eventloop_max_ns) sum.eventloop_max_ns = step_ns;
    }
    return sum;
}

void info_errors(const struct server *server, struct error_stats *ret)
{
    memset(ret, 0, sizeof *ret);
    for (uint32_t i = 0; i < loops_of(server); i++) {
        const struct error_stats *one = &server->loops[i]->executor.errors;

        if (awaits_reset(server, i)) continue;
        for (uint32_t k = 0; k < __atomic_load_n(&one->n, __ATOMIC_ACQUIRE); k++) {
            char code[sizeof one->all[k].code];
            uint64_t n = LOAD_RELAXED(one->all[k].count);

            /* Without the copy, GCC 14 wrongly warns that strlen() reads beyond one->n. */
            memcpy(code, one->all[k].code, sizeof code);
            if (n > 0) error_stats_add(ret, slice_of_text(code), n);
        }
    }
}

void info_command(const struct server *server, size_t index, struct command_stats *ret,
                  struct histogram *ret_latency)
{
    struct command_stats sum = {0};

    for (uint32_t i = 0; i < loops_of(server); i++) {
        if (awaits_reset(server, i)) continue;
        struct command_stats *one = &server->loops[i]->executor.stats[index];
        struct histogram *latency = __atomic_load_n(&one->latency, __ATOMIC_ACQUIRE);

        sum.calls += LOAD_RELAXED(one->calls);
        sum.rejected += LOAD_RELAXED(one->rejected);
        sum.failed += LOAD_RELAXED(one->failed);
        sum.ns += LOAD_RELAXED(one->ns);
        if (ret_latency != NULL && latency != NULL) histogram_merge(ret_latency, latency);
    }
    *ret = sum;
}

static void sum_latencies(const struct server *server, struct histogram *ret)
{
    *ret = (struct histogram){0};
    for (size_t i = 0; i < command_stats_count(); i++)
        if (command_stats_at(i)->flags & COMMAND_ROUTED)
            info_command(server, i, &(struct command_stats){0}, ret);
}

void info_recent_latency(const struct server *server, struct histogram *ret)
{
    struct info_history *history = &monitoring_of(server)->history;
    const uint64_t *before = history->latencies[0].buckets;

    sum_latencies(server, ret);
    ret->count = 0;
    pthread_mutex_lock(&history->lock);
    for (size_t i = 0; i < HISTOGRAM_BUCKETS; i++) {
        if (ret->buckets[i] >= before[i]) ret->buckets[i] -= before[i];
        ret->count += ret->buckets[i];
    }
    pthread_mutex_unlock(&history->lock);
}

/* ---- memory ---------------------------------------------------------------------------------- */

/* info_rss_bytes() returns the cached resident set size. Two threads may refresh it concurrently,
 * which is harmless. */
static uint64_t info_rss_bytes(struct info_history *history)
{
    uint64_t now_ns = clock_monotonic_ns();

    if (now_ns - LOAD_RELAXED(history->rss_read_ns) >= SAMPLE_EVERY_NS) {
        STORE_RELAXED(history->rss_bytes, process_rss_bytes());
        STORE_RELAXED(history->rss_read_ns, now_ns);
    }
    return LOAD_RELAXED(history->rss_bytes);
}

/* A value that was deleted while clients still read it was allocated as data, but is now theirs. */
static void read_accounts(const struct server *server, struct info_memory *m)
{
    uint64_t values = m->arena_used + mem_used(MEM_BLOB) + mem_used(MEM_INDEX);
    uint64_t charged = LOAD_RELAXED(server->client_memory_kib) << 10;
    uint64_t held = values > m->dataset ? values - m->dataset : 0;

    for (enum mem_account i = 0; i < MEM_ACCOUNTS; i++) m->accounts[i] = mem_account_used(i);
    if (held > charged) held = charged;
    if (held > m->accounts[MEM_ACCOUNT_DATA]) return;
    m->accounts[MEM_ACCOUNT_DATA] -= held;
    m->accounts[MEM_ACCOUNT_CLIENTS] += held;
}

struct info_memory info_memory(const struct server *server)
{
    struct info_history *history = &monitoring_of(server)->history;
    struct info_memory m = {.rss = info_rss_bytes(history)};

    if (server->store == NULL) return m;
    for (uint32_t i = 0; i < store_n_partitions(server->store); i++) {
        const struct arena *arena = &store_partition(server->store, i)->arena;

        m.arena_used += LOAD_RELAXED(arena->used_bytes);
        m.arena_spans += LOAD_RELAXED(arena->span_bytes);
    }
    m.used = m.arena_used;
    for (enum mem_purpose i = 0; i < MEM_PURPOSES; i++)
        if (i != MEM_ENTRY && i != MEM_SOCKET) m.used += mem_used(i);
    m.dataset = store_used_bytes(server->store);
    /* The counters were read at different moments while other threads changed them, so make them
     * consistent. */
    if (m.dataset > m.used) m.dataset = m.used;
    if (m.arena_spans < m.arena_used) m.arena_spans = m.arena_used;
    m.active = m.used - m.arena_used + m.arena_spans;
    read_accounts(server, &m);
    pthread_mutex_lock(&history->lock);
    if (history->startup == 0) history->startup = m.used;
    if (m.used > history->peak) history->peak = m.used;
    if (m.dataset > history->dataset_peak) history->dataset_peak = m.dataset;
    m.startup = history->startup;
    m.peak = history->peak;
    m.dataset_peak = history->dataset_peak;
    pthread_mutex_unlock(&history->lock);
    return m;
}

/* ---- rates ----------------------------------------------------------------------------------- */

static struct info_sample sample_now(const struct server *server)
{
    struct info_totals totals = info_totals(server);

    return (struct info_sample){clock_monotonic_ns(), totals.commands, totals.bytes_in,
                                totals.bytes_out};
}

uint32_t info_hz(const struct server *server)
{
    uint64_t ms = LOAD_RELAXED(monitoring_of(server)->history.tick_ms);

    return ms == 0 ? 0 : ms < 1000 ? (uint32_t)(1000 / ms) : 1;
}

void info_tick(struct server *server, uint64_t every_ms)
{
    struct info_history *history = &monitoring_of(server)->history;
    struct info_sample now = sample_now(server);

    STORE_RELAXED(history->tick_ms, every_ms);
    pthread_mutex_lock(&history->lock);
    const struct info_sample *last =
        &history->samples[(history->next + INFO_SAMPLES - 1) % INFO_SAMPLES];
    bool due = history->n == 0 || now.at_ns - last->at_ns >= SAMPLE_EVERY_NS;

    if (due) {
        history->samples[history->next] = now;
        history->next = (history->next + 1) % INFO_SAMPLES;
        if (history->n < INFO_SAMPLES) history->n++;
    }
    if (now.at_ns - history->latencies_ns >= LATENCIES_EVERY_NS) {
        history->latencies_ns = now.at_ns;
        history->latencies[0] = history->latencies[1];
        sum_latencies(server, &history->latencies[1]);
    }
    pthread_mutex_unlock(&history->lock);
    if (due) info_memory(server); /* This call updates the memory peak. */
}

static uint64_t rate(uint64_t before, uint64_t now, uint64_t ns)
{
    if (now <= before || ns == 0) return 0;
    return (uint64_t)((double)(now - before) * 1e9 / (double)ns);
}

/* The rates are measured from the newest sample that is at least WINDOW_NS old, or else from the
 * oldest sample. */
struct info_rates info_rates(const struct server *server)
{
    struct info_history *history = &monitoring_of(server)->history;

    pthread_mutex_lock(&history->lock);
    struct info_sample now = sample_now(server), before = now;

    for (uint32_t i = 1; i <= history->n && now.at_ns - before.at_ns < WINDOW_NS; i++)
        before = history->samples[(history->next + INFO_SAMPLES - i) % INFO_SAMPLES];
    pthread_mutex_unlock(&history->lock);
    uint64_t ns = now.at_ns - before.at_ns;

    return (struct info_rates){rate(before.commands, now.commands, ns),
                               rate(before.bytes_in, now.bytes_in, ns),
                               rate(before.bytes_out, now.bytes_out, ns)};
}

/* ---- resetting the counters ------------------------------------------------------------------ */

void info_connections(const struct server *server, uint64_t *ret_received, uint64_t *ret_rejected)
{
    struct info_history *history = &monitoring_of(server)->history;

    pthread_mutex_lock(&history->lock);
    *ret_received = LOAD_RELAXED(server->stats.connections_received) - history->received_before;
    *ret_rejected = LOAD_RELAXED(server->stats.connections_rejected) - history->rejected_before;
    pthread_mutex_unlock(&history->lock);
}

static void reset_histogram(struct histogram *histogram)
{
    STORE_RELAXED(histogram->count, 0);
    STORE_RELAXED(histogram->sum, 0);
    STORE_RELAXED(histogram->max, 0);
    for (size_t i = 0; i < HISTOGRAM_BUCKETS; i++) STORE_RELAXED(histogram->buckets[i], 0);
}

/* reset_loop() must run on the loop's own thread, because its counters have a single writer. */
static void reset_loop(struct loop *loop, void *n_pending)
{
    STORE_RELAXED(loop->stats.commands, 0);
    STORE_RELAXED(loop->stats.bytes_in, 0);
    STORE_RELAXED(loop->stats.bytes_out, 0);
    STORE_RELAXED(loop->stats.protocol_errors, 0);
    STORE_RELAXED(loop->stats.output_overruns, 0);
    STORE_RELAXED(loop->stats.idle_closed, 0);
    STORE_RELAXED(loop->stats.eventloop_max_ns, 0);
    STORE_RELAXED(loop->executor.n_errors, 0);
    for (uint32_t i = 0; i < ERROR_STATS_MAX; i++)
        STORE_RELAXED(loop->executor.errors.all[i].count, 0);
    for (size_t i = 0; i < command_stats_count(); i++) {
        struct command_stats *stats = &loop->executor.stats[i];

        STORE_RELAXED(stats->calls, 0);
        STORE_RELAXED(stats->rejected, 0);
        STORE_RELAXED(stats->failed, 0);
        STORE_RELAXED(stats->ns, 0);
        if (stats->latency != NULL) reset_histogram(stats->latency);
    }
    __atomic_sub_fetch((uint32_t *)n_pending, 1, __ATOMIC_RELEASE);
}

static void reset_store_counters(struct store *store)
{
    for (uint32_t i = 0; i < store_n_partitions(store); i++) {
        struct partition *p = store_partition(store, i);

        stall_lock(&p->lock);
        STORE_RELAXED(p->stats.hits, 0);
        STORE_RELAXED(p->stats.misses, 0);
        STORE_RELAXED(p->stats.evictions, 0);
        STORE_RELAXED(p->stats.expired, 0);
        STORE_RELAXED(p->stats.expired_elements, 0);
        STORE_RELAXED(p->stats.oom, 0);
        STORE_RELAXED(p->stats.lock_max_ns, 0);
        STORE_RELAXED(p->compaction.step_max_ns, 0);
        POOLS_EACH (k, store_pools(store)) {
            STORE_RELAXED(p->parts[k]->evictions, 0);
            STORE_RELAXED(p->parts[k]->oom, 0);
        }
        pthread_mutex_unlock(&p->lock);
    }
}

int info_reset(struct server *server, struct loop *own)
{
    struct info_history *history = &monitoring_of(server)->history;
    int rc = 0;

    reset_store_counters(server->store);
    for (uint32_t i = 0; i < loops_of(server); i++) {
        struct loop *loop = server->loops[i];
        uint32_t *n_pending = pending_resets_of(server, i);

        __atomic_add_fetch(n_pending, 1, __ATOMIC_RELAXED);
        if (loop == own) {
            reset_loop(loop, n_pending);
        } else if (loop_post(loop, reset_loop, n_pending) != 0) {
            __atomic_sub_fetch(n_pending, 1, __ATOMIC_RELAXED);
            rc = LOOM_E_NOMEM;
        }
    }
    pthread_mutex_lock(&history->lock);
    history->n = history->next = 0;
    memset(history->latencies, 0, sizeof history->latencies);
    history->peak = history->dataset_peak = 0;
    history->received_before = LOAD_RELAXED(server->stats.connections_received);
    history->rejected_before = LOAD_RELAXED(server->stats.connections_rejected);
    pthread_mutex_unlock(&history->lock);
    return rc;
}
