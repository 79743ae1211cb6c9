/* This file records the history of the node's main figures (see history.h). */
#include "plugins/internal/console/history.h"

#include <math.h>
#include <sys/resource.h>

#include "core/base/mem.h"
#include "core/server/statistics.h"
#include "core/server/watchdog.h"

#define UNKNOWN ((double)NAN)

struct history_counters {
    /* This member must be first, because note_metric() casts it. */
    struct statistics_reader reader;
    uint64_t at_ns, cpu_us;
    struct info_totals totals;
    struct partition_stats store;
    struct histogram latency, fsync;
    bool has_wal, is_leader;
    uint64_t written_bytes, disk_bytes, lag;
};

struct history_ring {
    uv_timer_t timer; /* This member must be first, because the callbacks cast it. */
    struct server *server;
    const struct monitoring_api *monitoring;
    uint32_t interval_ms;
    bool is_half_closed;  /* True once either the timer or the owner has finished with the ring. */
    uint64_t last_period; /* The Unix time of the latest point, divided by the interval. */
    struct history_counters last;
    struct {
        uint64_t evictions, expired;
    } last_of[STORE_PARTITIONS_MAX];
    pthread_mutex_t lock; /* A leaf lock that protects the remaining members. */
    uint64_t n_added;
    struct history_point points[HISTORY_POINTS]; /* The times are those of clock_boot_ms(). */
};

/* ---- measuring ------------------------------------------------------------------------------- */

/* growth() returns the increase of a counter. CONFIG RESETSTAT restarts the counters at 0. */
static uint64_t growth(uint64_t before, uint64_t now) { return now >= before ? now - before : now; }

/* The plugins of the WAL and the cluster can be disabled, so their figures are read as metrics. */
static void note_metric(struct statistics_reader *reader, const struct statistic *statistic)
{
    struct history_counters *counters = (struct history_counters *)reader;
    const char *name = statistic->metric;
    uint64_t value = statistic->value > 0 ? (uint64_t)statistic->value : 0;

    if (strcmp(name, "loomcache_wal_bytes_total") == 0) {
        counters->has_wal = true;
        counters->written_bytes = value;
    } else if (strcmp(name, "loomcache_wal_fsync_seconds") == 0) {
        histogram_merge(&counters->fsync, statistic->histogram);
    } else if (strcmp(name, "loomcache_wal_disk_bytes") == 0 ||
               strcmp(name, "loomcache_snapshot_bytes") == 0) {
        counters->disk_bytes += value;
    } else if (strcmp(name, "loomcache_raft_leader") == 0) {
        counters->is_leader |= value != 0;
    } else if (strcmp(name, "loomcache_raft_replication_lag") == 0 && value > counters->lag) {
        counters->lag = value;
    }
}

static void read_counters(const struct history_ring *history, struct history_counters *ret)
{
    struct command_stats unused;
    struct rusage usage = {0};

    getrusage(RUSAGE_SELF, &usage);
    ret->at_ns = clock_monotonic_ns();
    ret->cpu_us = (uint64_t)(usage.ru_utime.tv_sec + usage.ru_stime.tv_sec) * 1000000 +
                  (uint64_t)(usage.ru_utime.tv_usec + usage.ru_stime.tv_usec);
    ret->totals = history->monitoring->totals(history->server);
    ret->reader = (struct statistics_reader){history->server, .metric = note_metric};
    /* The sources may need a lock that a stuck thread holds. */
    if (!watchdog_is_stuck((char[ATTRIBUTION_TEXT_BYTES]){0})) {
        statistics_read(&ret->reader, STATISTICS_PERSISTENCE);
        if (ret->has_wal) statistics_read(&ret->reader, STATISTICS_CLUSTER);
    }
    store_stats(history->server->store, &ret->store);
    /* Administrative commands, such as the console's own, would dominate an idle node. */
    for (size_t i = 0; i < command_stats_count(); i++)
        if (!(command_stats_at(i)->flags & (COMMAND_ADMIN | COMMAND_LOADING)))
            history->monitoring->command(history->server, i, &unused, &ret->latency);
}

/* recent_quantile_us() returns a quantile of the values that a histogram has gained. */
static double recent_quantile_us(const struct histogram *before, const struct histogram *now,
                                 double quantile)
{
    struct histogram recent = {.max = now->max};

    for (size_t i = 0; i < HISTOGRAM_BUCKETS; i++) {
        recent.buckets[i] = growth(before->buckets[i], now->buckets[i]);
        recent.count += recent.buckets[i];
    }
    return recent.count ? (double)histogram_quantile(&recent, quantile) / 1000 : UNKNOWN;
}

/* take_increase() ignores a decrease, which the rollback of an eviction causes. */
static double take_increase(uint64_t *last, uint64_t now)
{
    uint64_t increase = now > *last ? now - *last : 0;

    *last = now;
    return (double)increase;
}

static void measure_partitions(struct history_ring *history, double seconds, double point[COLUMNS])
{
    const struct store *store = history->server->store;

    for (uint32_t i = 0, n = store_n_partitions(store); i < n; i++) {
        const struct partition *p = store_partition(store, i);
        double evictions =
            take_increase(&history->last_of[i].evictions, LOAD_RELAXED(p->stats.evictions));
        double expired =
            take_increase(&history->last_of[i].expired, LOAD_RELAXED(p->stats.expired));

        point[COLUMN_EVICTIONS] += evictions / seconds;
        point[COLUMN_EXPIRATIONS] += expired / seconds;
        if (!history_is_led(history->server, p)) continue;
        point[COLUMN_LED_EVICTIONS] += evictions / seconds;
        point[COLUMN_LED_EXPIRATIONS] += expired / seconds;
        point[COLUMN_LED_KEYS] += (double)LOAD_RELAXED(p->stats.n_items);
        point[COLUMN_LED_SHARE] += 1.0 / n;
    }
}

static void add_point(struct history_ring *history, uint64_t time_ms)
{
    const struct server *server = history->server;
    const struct history_counters *last = &history->last;
    struct history_counters now = {0};

    read_counters(history, &now);
    double seconds = (double)(now.at_ns - last->at_ns) / 1e9;
    double written = (double)growth(last->written_bytes, now.written_bytes);
    double values[COLUMNS] = {
        [COLUMN_REQUESTS] = (double)growth(last->totals.commands, now.totals.commands) / seconds,
        [COLUMN_ERRORS] = (double)growth(last->totals.errors, now.totals.errors) / seconds,
        [COLUMN_HITS] = (double)growth(last->store.hits, now.store.hits) / seconds,
        [COLUMN_MISSES] = (double)growth(last->store.misses, now.store.misses) / seconds,
        [COLUMN_P50] = recent_quantile_us(&last->latency, &now.latency, 0.5),
        [COLUMN_P99] = recent_quantile_us(&last->latency, &now.latency, 0.99),
        [COLUMN_MEMORY] = (double)store_used_bytes(server->store),
        [COLUMN_MAX_MEMORY] = (double)store_max_memory(server->store),
        [COLUMN_KEYS] = (double)now.store.n_items,
        [COLUMN_CLIENTS] = LOAD_RELAXED(server->n_clients),
        [COLUMN_CPU] = (double)growth(last->cpu_us, now.cpu_us) / 1e6 / seconds,
        [COLUMN_DISK_WRITES] = now.has_wal && last->has_wal ? written / seconds : UNKNOWN,
        [COLUMN_FSYNC_P99] = recent_quantile_us(&last->fsync, &now.fsync, 0.99),
        [COLUMN_DISK_BYTES] = now.has_wal ? (double)now.disk_bytes : UNKNOWN,
        [COLUMN_LAG] = now.is_leader ? (double)now.lag : UNKNOWN};
    struct history_point point = {.time_ms = time_ms};

    measure_partitions(history, seconds, values);
    for (size_t i = 0; i < COLUMNS; i++) point.values[i] = (float)values[i];
    history->last = now;
    pthread_mutex_lock(&history->lock);
    history->points[history->n_added++ % HISTORY_POINTS] = point;
    pthread_mutex_unlock(&history->lock);
}

/* ---- the ring -------------------------------------------------------------------------------- */

static void on_history_timer(uv_timer_t *timer)
{
    struct history_ring *history = (struct history_ring *)timer;
    uint64_t unix_ms = clock_unix_ms(), late_ms = unix_ms % history->interval_ms;

    /* A late point gets the time at which it was due. The timer may also fire slightly early. */
    if (unix_ms / history->interval_ms != history->last_period)
        add_point(history, clock_boot_ms() - late_ms);
    history->last_period = unix_ms / history->interval_ms;
    uv_timer_start(timer, on_history_timer, history->interval_ms - late_ms + 1, 0);
}

struct history_ring *history_ring_open(struct server *server,
                                       const struct monitoring_api *monitoring, uint32_t span_ms)
{
    struct history_ring *history = mem_zalloc(MEM_METRIC, sizeof *history);

    if (history == NULL) return NULL;
    history->server = server;
    history->monitoring = monitoring;
    history->interval_ms = span_ms / HISTORY_POINTS;
    history->last_period = clock_unix_ms() / history->interval_ms;
    read_counters(history, &history->last);
    pthread_mutex_init(&history->lock, NULL);
    uv_timer_init(&server->uv, &history->timer);
    on_history_timer(&history->timer);
    return history;
}

void history_ring_close(struct history_ring *history)
{
    if (history == NULL) return;
    history->is_half_closed = !history->is_half_closed;
    if (history->is_half_closed) return;
    pthread_mutex_destroy(&history->lock);
    mem_free(MEM_METRIC, history);
}

static void on_history_timer_closed(uv_handle_t *timer)
{
    history_ring_close((struct history_ring *)timer);
}

void history_ring_stop(struct history_ring *history)
{
    if (history != NULL) uv_close((uv_handle_t *)&history->timer, on_history_timer_closed);
}

uint32_t history_ring_interval_ms(const struct history_ring *history)
{
    return history->interval_ms;
}

void history_ring_copy(struct history_ring *history, uint64_t age_max_ms, uint32_t n_max,
                       struct text *ret)
{
    if (n_max > HISTORY_POINTS) n_max = HISTORY_POINTS;
    pthread_mutex_lock(&history->lock);
    uint64_t n = history->n_added, now_ms = clock_boot_ms();

    for (uint64_t i = n > n_max ? n - n_max : 0; i < n; i++) {
        struct history_point point = history->points[i % HISTORY_POINTS];

        point.time_ms = now_ms - point.time_ms;
        if (point.time_ms <= age_max_ms) text_add_bytes(ret, &point, sizeof point);
    }
    pthread_mutex_unlock(&history->lock);
}
