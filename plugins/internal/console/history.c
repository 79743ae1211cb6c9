/* This file records the history of the node's main figures (see history.h). */
#include "plugins/internal/console/history.h"

#include "core/base/mem.h"
#include "core/server/process.h"
#include "plugins/internal/console/emit.h"

#define UNKNOWN (-1.0) /* emit_decimal() writes this value as null. */

enum history_column {
    COLUMN_TIME,
    COLUMN_REQUESTS,
    COLUMN_HIT_RATIO,
    COLUMN_P50,
    COLUMN_P99,
    COLUMN_MEMORY,
    COLUMN_MAX_MEMORY,
    COLUMN_EVICTIONS,
    COLUMN_EXPIRATIONS,
    COLUMN_KEYS,
    COLUMN_CLIENTS,
    COLUMNS
};

struct history_counters {
    uint64_t at_ns, requests;
    struct partition_stats store;
    struct histogram latency;
};

struct history_ring {
    const struct server *server;
    const struct monitoring_api *monitoring;
    uint64_t interval_ns, due_ns;
    struct history_counters last;
    pthread_mutex_t lock; /* A leaf lock that protects the remaining members. */
    uint64_t n_added;
    double points[HISTORY_POINTS][COLUMNS];
};

struct history_ring *history_ring_open(const struct server *server,
                                       const struct monitoring_api *monitoring, uint32_t span_ms)
{
    struct history_ring *history = mem_zalloc(MEM_METRIC, sizeof *history);

    if (history == NULL) return NULL;
    history->server = server;
    history->monitoring = monitoring;
    history->interval_ns = (uint64_t)(span_ms / HISTORY_POINTS) * 1000000;
    history->last.at_ns = clock_monotonic_ns();
    history->due_ns = history->last.at_ns + history->interval_ns;
    pthread_mutex_init(&history->lock, NULL);
    return history;
}

void history_ring_close(struct history_ring *history)
{
    if (history != NULL) pthread_mutex_destroy(&history->lock);
    mem_free(MEM_METRIC, history);
}

/* growth() returns the increase of a counter. CONFIG RESETSTAT restarts the counters at 0. */
static uint64_t growth(uint64_t before, uint64_t now) { return now >= before ? now - before : now; }

static void read_counters(const struct history_ring *history, struct history_counters *ret)
{
    struct command_stats unused;

    ret->requests = history->monitoring->totals(history->server).commands;
    store_stats(history->server->store, &ret->store);
    /* Administrative commands, such as the console's own, would dominate an idle node. */
    for (size_t i = 0; i < command_count(); i++)
        if (!(command_at(i)->flags & (COMMAND_ADMIN | COMMAND_LOADING)))
            history->monitoring->command(history->server, i, &unused, &ret->latency);
}

static void compute_latency(const struct histogram *before, const struct histogram *now,
                            double point[COLUMNS])
{
    struct histogram recent = {.max = now->max};

    for (size_t i = 0; i < HISTOGRAM_BUCKETS; i++) {
        recent.buckets[i] = growth(before->buckets[i], now->buckets[i]);
        recent.count += recent.buckets[i];
    }
    point[COLUMN_P50] = recent.count ? (double)histogram_quantile(&recent, 0.5) / 1000 : UNKNOWN;
    point[COLUMN_P99] = recent.count ? (double)histogram_quantile(&recent, 0.99) / 1000 : UNKNOWN;
}

void history_ring_tick(struct history_ring *history)
{
    const struct history_counters *last = &history->last;
    uint64_t now_ns = clock_monotonic_ns();

    if (now_ns < history->due_ns) return;
    struct history_counters now = {.at_ns = now_ns};

    read_counters(history, &now);
    double seconds = (double)(now_ns - last->at_ns) / 1e9;
    double hits = (double)growth(last->store.hits, now.store.hits);
    double reads = hits + (double)growth(last->store.misses, now.store.misses);
    double point[COLUMNS] = {
        [COLUMN_TIME] = (double)clock_unix_ms(),
        [COLUMN_REQUESTS] = (double)growth(last->requests, now.requests) / seconds,
        [COLUMN_HIT_RATIO] = reads > 0 ? hits / reads : UNKNOWN,
        [COLUMN_MEMORY] = (double)store_used_bytes(history->server->store),
        [COLUMN_MAX_MEMORY] = (double)store_max_memory(history->server->store),
        [COLUMN_EVICTIONS] = (double)growth(last->store.evictions, now.store.evictions) / seconds,
        [COLUMN_EXPIRATIONS] = (double)growth(last->store.expired, now.store.expired) / seconds,
        [COLUMN_KEYS] = (double)now.store.n_items,
        [COLUMN_CLIENTS] = METRIC_READ(history->server->n_clients)};

    compute_latency(&last->latency, &now.latency, point);
    history->last = now;
    history->due_ns += history->interval_ns;
    if (history->due_ns <= now_ns) history->due_ns = now_ns + history->interval_ns;
    pthread_mutex_lock(&history->lock);
    memcpy(history->points[history->n_added++ % HISTORY_POINTS], point, sizeof point);
    pthread_mutex_unlock(&history->lock);
}

static void emit_current_figures(const struct history_ring *history, struct text *out)
{
    const struct server *server = history->server;
    uint64_t n_clients = METRIC_READ(server->n_clients);
    struct partition_stats stats;

    store_stats(server->store, &stats);
    emit_raw(out, "now", "{");
    emit_u64(out, "keys", stats.n_items);
    /* The connection of the request itself is not counted. */
    emit_u64(out, "clients", n_clients - (n_clients > 0));
    emit_u64(out, "memory_bytes", store_used_bytes(server->store));
    emit_u64(out, "max_memory_bytes", store_max_memory(server->store));
    emit_u64(out, "rss_bytes", process_rss_bytes());
    emit_u64(out, "requests", history->monitoring->totals(server).commands);
    emit_u64(out, "hits", stats.hits);
    emit_u64(out, "misses", stats.misses);
    emit_u64(out, "evictions", stats.evictions);
    emit_u64(out, "expirations", stats.expired);
    emit_close(out, "}");
}

void history_ring_emit(struct history_ring *history, uint64_t since_ms, struct text *out)
{
    static const char *const names[COLUMNS] = {
        "time_ms",        "requests",     "hit_ratio",        "latency_p50_us",
        "latency_p99_us", "memory_bytes", "max_memory_bytes", "evictions",
        "expirations",    "keys",         "clients"};
    struct text copy = {0};

    /* The points are copied first, so that the I/O thread does not wait for the formatting. */
    pthread_mutex_lock(&history->lock);
    uint64_t n = history->n_added;

    for (uint64_t i = n > HISTORY_POINTS ? n - HISTORY_POINTS : 0; i < n; i++)
        if (history->points[i % HISTORY_POINTS][COLUMN_TIME] > (double)since_ms)
            text_add_bytes(&copy, history->points[i % HISTORY_POINTS], sizeof *history->points);
    pthread_mutex_unlock(&history->lock);
    const double *values = (const double *)(const void *)copy.at;

    emit_u64(out, "interval_ms", history->interval_ns / 1000000);
    emit_current_figures(history, out);
    emit_raw(out, "history", "{");
    for (size_t column = 0; column < COLUMNS; column++) {
        emit_raw(out, names[column], "[");
        for (size_t i = column; i < copy.used / sizeof *values; i += COLUMNS)
            emit_decimal(out, NULL, values[i]);
        emit_close(out, "]");
    }
    emit_close(out, "}");
    out->failed |= copy.failed;
    text_free(&copy);
}
