/* This file records the history of the node's main figures (see history.h). */
#include "plugins/internal/console/history.h"

#include <math.h>

#include "core/base/mem.h"
#include "plugins/internal/common/process_rss.h"

#define UNKNOWN ((double)NAN) /* json_of_decimal() converts this value to null. */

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
        [COLUMN_CLIENTS] = LOAD_RELAXED(history->server->n_clients)};

    compute_latency(&last->latency, &now.latency, point);
    history->last = now;
    history->due_ns += history->interval_ns;
    if (history->due_ns <= now_ns) history->due_ns = now_ns + history->interval_ns;
    pthread_mutex_lock(&history->lock);
    memcpy(history->points[history->n_added++ % HISTORY_POINTS], point, sizeof point);
    pthread_mutex_unlock(&history->lock);
}

static json_t *emit_current_figures(const struct history_ring *history)
{
    const struct server *server = history->server;
    uint64_t n_clients = LOAD_RELAXED(server->n_clients);
    struct partition_stats stats;

    store_stats(server->store, &stats);
    /* The connection of the request itself is not counted. */
    n_clients -= n_clients > 0;
    return JSON_OF({"keys", json_of_u64(stats.n_items)}, {"clients", json_of_u64(n_clients)},
                   {"memory_bytes", json_of_u64(store_used_bytes(server->store))},
                   {"max_memory_bytes", json_of_u64(store_max_memory(server->store))},
                   {"rss_bytes", json_of_u64(process_rss_bytes())},
                   {"requests", json_of_u64(history->monitoring->totals(server).commands)},
                   {"hits", json_of_u64(stats.hits)}, {"misses", json_of_u64(stats.misses)},
                   {"evictions", json_of_u64(stats.evictions)},
                   {"expirations", json_of_u64(stats.expired)});
}

void history_ring_emit(struct history_ring *history, uint64_t since_ms, json_t **object)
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
    json_t *columns = copy.failed ? NULL : json_object();

    for (size_t column = 0; column < COLUMNS; column++) {
        json_t *series = json_array();

        for (size_t i = column; i < copy.used / sizeof *values; i += COLUMNS)
            json_push(&series, json_of_decimal(values[i], 4));
        json_put(&columns, names[column], series);
    }
    *object = JSON_WITH(*object, {"interval_ms", json_of_u64(history->interval_ns / 1000000)},
                        {"now", emit_current_figures(history)}, {"history", columns});
    text_free(&copy);
}
