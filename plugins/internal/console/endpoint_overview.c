/* This file implements the overview. It combines the answers of LOOM.FIGURES (figures.h) into the
 * figures of the cluster or of one node. A standalone node is a cluster of one.
 *
 * A node that has not answered contributes nothing, and makes the result partial. */
#include <math.h>

#include "core/base/mem.h"
#include "plugins/internal/console/console.h"
#include "plugins/internal/console/figures.h"

/* The nodes that a set of figures covers: all of them, or a single one. */
struct scope {
    const struct node_figures *nodes;
    size_t n_nodes;
    bool is_cluster; /* True if a key counts once, and not once for each copy. */
};

#define ANSWERS_EACH(node, scope)                                                                  \
    for (const struct node_figures *node = (scope)->nodes;                                         \
         node < (scope)->nodes + (scope)->n_nodes; node++)                                         \
        if (node->failure.len == 0)

/* ---- current values -------------------------------------------------------------------------- */

static void add_partition(struct figures_partition *sum, struct figures_partition p)
{
    sum->is_led &= p.is_led;
    sum->keys += p.keys;
    sum->evictions += p.evictions;
    sum->expirations += p.expirations;
}

/* add_up_partitions() takes each range of slots from its leader. If no leader has answered, it
 * takes the largest copy, and the result has is_led = false. The nodes may have different numbers
 * of partitions, so the ranges are the partitions of the node that has the fewest. */
static struct figures_partition add_up_partitions(const struct scope *scope)
{
    struct figures_partition best[STORE_PARTITIONS_MAX] = {{0}}, sum = {.is_led = true};
    uint32_t n_ranges = STORE_PARTITIONS_MAX;

    ANSWERS_EACH (node, scope)
        if (node->n_partitions < n_ranges) n_ranges = node->n_partitions;
    ANSWERS_EACH (node, scope) {
        struct unpack partitions = node->partitions;

        for (uint32_t i = 0; i < n_ranges; i++) {
            struct figures_partition range = {.is_led = true};

            for (uint32_t k = 0; k < node->n_partitions / n_ranges; k++)
                add_partition(&range, figures_next_partition(&partitions));
            if (range.is_led != best[i].is_led ? range.is_led : range.keys >= best[i].keys)
                best[i] = range;
        }
    }
    for (uint32_t i = 0; i < n_ranges; i++) add_partition(&sum, best[i]);
    return sum;
}

static size_t count_answers(const struct scope *scope)
{
    size_t n = 0;

    ANSWERS_EACH (node, scope) n++;
    return n;
}

static json_t *emit_now(const struct scope *scope)
{
    static const char *const names[FIGURES] = {"clients",   "memory_bytes", "max_memory_bytes",
                                               "rss_bytes", "requests",     "errors",
                                               "hits",      "misses"};
    struct figures_partition data = add_up_partitions(scope);
    uint64_t sums[FIGURES] = {0};
    bool is_unlimited = false;

    if (count_answers(scope) == 0) return json_null();
    json_t *now = JSON_OF({"keys", json_of_u64(data.keys)});

    ANSWERS_EACH (node, scope) {
        for (size_t i = 0; i < FIGURES; i++) sums[i] += node->values[i];
        is_unlimited |= node->values[FIGURE_MAX_MEMORY] == 0;
    }
    if (is_unlimited) sums[FIGURE_MAX_MEMORY] = 0;
    for (size_t i = 0; i < FIGURES; i++) json_put(&now, names[i], json_of_u64(sums[i]));
    return JSON_WITH(now, {"evictions", json_of_u64(data.evictions)},
                     {"expirations", json_of_u64(data.expirations)});
}

static double fill_of(const struct figures_pool *pool)
{
    return pool->max_bytes > 0 ? (double)pool->used_bytes / (double)pool->max_bytes : 0;
}

/* A limit applies to each node, so a database is shown as it is on the node where it is fullest. */
static json_t *emit_databases(const struct scope *scope)
{
    struct figures_pool fullest[STORE_POOLS];
    const struct node_figures *where[STORE_POOLS] = {0};
    uint64_t rejected[STORE_POOLS] = {0};
    json_t *all = json_array();

    ANSWERS_EACH (node, scope) {
        struct unpack pools = node->pools;

        for (uint32_t i = 0; i < node->n_pools; i++) {
            struct figures_pool pool = figures_next_pool(&pools);

            rejected[pool.index] += pool.rejected_writes;
            if (where[pool.index] != NULL && fill_of(&pool) <= fill_of(&fullest[pool.index]))
                continue;
            fullest[pool.index] = pool;
            where[pool.index] = node;
        }
    }
    for (uint32_t i = 0; i < STORE_POOLS; i++)
        if (where[i] != NULL)
            json_push(&all, JSON_OF({"db", i == POOL_SHARED ? json_null() : json_of_u64(i - 1)},
                                    {"node", json_of_text(where[i]->name)},
                                    {"used_bytes", json_of_u64(fullest[i].used_bytes)},
                                    {"max_bytes", json_of_u64(fullest[i].max_bytes)},
                                    {"policy", json_of_string(fullest[i].policy)},
                                    {"evicts", json_boolean(fullest[i].evicts)},
                                    {"rejected_writes", json_of_u64(rejected[i])}));
    return all;
}

static json_t *emit_last_backup(const struct scope *scope)
{
    const struct node_figures *latest = NULL;

    ANSWERS_EACH (node, scope)
        if (node->backup_ms > (latest != NULL ? latest->backup_ms : 0)) latest = node;
    if (latest == NULL) return json_null();
    return JSON_OF({"time_ms", json_of_u64(latest->backup_ms)},
                   {"node", json_of_text(latest->name)});
}

/* ---- the history ----------------------------------------------------------------------------- */

/* The arrays of the response. The hit ratio takes the place of the hits. */
static const struct {
    const char *name;
    enum history_column of_node, of_cluster;
    unsigned n_decimals;
} series[] = {{"requests", COLUMN_REQUESTS, COLUMN_REQUESTS, 2},
              {"errors", COLUMN_ERRORS, COLUMN_ERRORS, 2},
              {"hit_ratio", COLUMN_HITS, COLUMN_HITS, 4},
              {"latency_p50_us", COLUMN_P50, COLUMN_P50, 2},
              {"latency_p99_us", COLUMN_P99, COLUMN_P99, 2},
              {"memory_bytes", COLUMN_MEMORY, COLUMN_MEMORY, 0},
              {"max_memory_bytes", COLUMN_MAX_MEMORY, COLUMN_MAX_MEMORY, 0},
              {"evictions", COLUMN_EVICTIONS, COLUMN_LED_EVICTIONS, 2},
              {"expirations", COLUMN_EXPIRATIONS, COLUMN_LED_EXPIRATIONS, 2},
              {"keys", COLUMN_KEYS, COLUMN_LED_KEYS, 0},
              {"clients", COLUMN_CLIENTS, COLUMN_CLIENTS, 0},
              {"cpu", COLUMN_CPU, COLUMN_CPU, 4},
              {"disk_written_bytes", COLUMN_DISK_WRITES, COLUMN_DISK_WRITES, 0},
              {"fsync_p99_us", COLUMN_FSYNC_P99, COLUMN_FSYNC_P99, 0},
              {"disk_bytes", COLUMN_DISK_BYTES, COLUMN_DISK_BYTES, 0},
              {"replication_lag", COLUMN_LAG, COLUMN_LAG, 0}};
#define SERIES (sizeof series / sizeof *series)

struct combined_point {
    size_t n_nodes;
    double values[COLUMNS];
};

/* Quantiles and lags cannot be added up, so the worst node stands for the cluster. */
static void combine_point(struct combined_point *sum, const struct node_figures *node, uint32_t i)
{
    double values[COLUMNS];

    figures_values(node, i, values);
    if (values[COLUMN_MAX_MEMORY] == 0) values[COLUMN_MAX_MEMORY] = INFINITY;
    for (size_t c = 0; c < COLUMNS; c++) {
        double *to = &sum->values[c];
        bool is_maximum =
            c == COLUMN_P50 || c == COLUMN_P99 || c == COLUMN_FSYNC_P99 || c == COLUMN_LAG;

        if (sum->n_nodes == 0 || isnan(*to) || (is_maximum && values[c] > *to)) *to = values[c];
        else if (!is_maximum && !isnan(values[c])) *to += values[c];
    }
    sum->n_nodes++;
}

static json_t *emit_series_value(const struct combined_point *point, size_t i, bool is_cluster)
{
    enum history_column column = is_cluster ? series[i].of_cluster : series[i].of_node;
    const double *values = point->values;
    double value = values[column];

    /* The keys are unknown unless every partition had exactly one leader. */
    if (point->n_nodes == 0 || (column == COLUMN_LED_KEYS && values[COLUMN_LED_SHARE] != 1))
        return json_null();
    if (column == COLUMN_HITS)
        value = value > 0 || values[COLUMN_MISSES] > 0 ? value / (value + values[COLUMN_MISSES])
                                                       : (double)NAN;
    if (column == COLUMN_MAX_MEMORY && isinf(value)) value = 0;
    return json_of_decimal(value, series[i].n_decimals);
}

static int64_t time_of(const struct node_figures *node, uint32_t i)
{
    return (int64_t)node->time_ms - figures_age_ms(node, i);
}

/* add_nearest_point() adds the point of a node that is nearest to a time, if there is one. *next is
 * the position of the search, which only advances. */
static void add_nearest_point(struct combined_point *sum, const struct node_figures *node,
                              int64_t time_ms, uint32_t *next)
{
    int64_t half_ms = node->interval_ms / 2;

    if (node->n_points == 0) return;
    while (*next + 1 < node->n_points && time_of(node, *next) < time_ms - half_ms) ++*next;
    int64_t early_ms = time_ms - time_of(node, *next);

    /* The latest point stands in until the next one is due, if the node has a longer interval. */
    if (early_ms >= -half_ms && early_ms <= 2 * half_ms) combine_point(sum, node, *next);
}

/* history_end_ms() returns the time up to which every node has its points. The browser requests
 * each point only once, so a point must wait for the nodes that measure slightly later. */
static int64_t history_end_ms(const struct scope *scope, int64_t now_ms, int64_t interval_ms)
{
    int64_t end_ms = now_ms;

    ANSWERS_EACH (node, scope) {
        int64_t known_ms =
            node->n_points > 0 ? time_of(node, node->n_points - 1) + node->interval_ms / 2 : 0;

        if (known_ms < end_ms) end_ms = known_ms;
    }
    return end_ms > now_ms - interval_ms ? end_ms : now_ms - interval_ms;
}

static json_t *emit_history(const struct scope *scope, int64_t since_ms, int64_t now_ms,
                            int64_t interval_ms)
{
    int64_t last = history_end_ms(scope, now_ms, interval_ms) / interval_ms;
    int64_t first = since_ms / interval_ms + 1;
    uint32_t next[CLUSTER_NODES_MAX + 1] = {0};
    json_t *times = json_array(), *counts = json_array(), *partial = json_array(), *arrays[SERIES];

    for (size_t i = 0; i < SERIES; i++) arrays[i] = json_array();
    if (first <= last - HISTORY_POINTS) first = last - HISTORY_POINTS + 1;
    for (int64_t period = first; period <= last; period++) {
        struct combined_point point = {0};

        ANSWERS_EACH (node, scope)
            add_nearest_point(&point, node, period * interval_ms, &next[node - scope->nodes]);
        if (point.n_nodes == 0 && json_array_size(times) == 0) continue;
        json_push(&times, json_integer(period * interval_ms));
        json_push(&counts, json_of_u64(point.n_nodes));
        json_push(&partial, json_boolean(point.n_nodes < scope->n_nodes));
        for (size_t i = 0; i < SERIES; i++)
            json_push(&arrays[i], emit_series_value(&point, i, scope->is_cluster));
    }
    json_t *history = JSON_OF({"time_ms", times}, {"nodes", counts}, {"partial", partial});

    for (size_t i = 0; i < SERIES; i++) json_put(&history, series[i].name, arrays[i]);
    return history;
}

/* ---- the response ---------------------------------------------------------------------------- */

static json_t *emit_node(const struct node_figures *node)
{
    struct combined_point point = {0};
    json_t *entry = JSON_OF({"name", json_of_text(node->name)},
                            {"answered", json_boolean(node->failure.len == 0)});

    if (node->failure.len > 0) return JSON_WITH(entry, {"reason", json_of_text(node->failure)});
    json_t *latest = json_object();

    if (node->n_points > 0) combine_point(&point, node, node->n_points - 1);
    for (size_t i = 0; i < SERIES; i++)
        json_put(&latest, series[i].name, emit_series_value(&point, i, false));
    return JSON_WITH(entry, {"uptime_seconds", json_of_u64(node->uptime_seconds)},
                     {"policy", json_of_string(node->policy)},
                     {"persistent", json_boolean(node->has_wal)},
                     {"now", emit_now(&(struct scope){node, 1, false})}, {"latest", latest});
}

static void read_nodes(struct console_request *request, struct node_figures *nodes, size_t n,
                       uint64_t now_ms)
{
    for (struct node_figures *node = nodes; node < nodes + n; node++) {
        figures_read_node(&request->replies, node);
        uint64_t own_ms = node->time_ms;

        /* The node answered between these two times, whatever its own clock shows. */
        if (node->time_ms < request->asked_ms) node->time_ms = request->asked_ms;
        if (node->time_ms > now_ms) node->time_ms = now_ms;
        if (node->backup_ms != 0) node->backup_ms += node->time_ms - own_ms;
    }
    /* The connection of the request itself is not counted. */
    nodes[0].values[FIGURE_CLIENTS] -= nodes[0].values[FIGURE_CLIENTS] > 0;
}

static void emit_scope(struct console_request *request, const struct scope *all,
                       const struct scope *scope, uint64_t now_ms)
{
    const struct server *server = request->server;
    uint32_t interval_ms = history_ring_interval_ms(request->console->history);
    bool is_partial = count_answers(scope) < scope->n_nodes ||
                      (scope->is_cluster && !add_up_partitions(scope).is_led);
    json_t *nodes = json_array();
    uint64_t since_ms = 0;

    console_number(request, "since", 0, INT64_MAX, &since_ms);
    for (size_t i = 0; i < all->n_nodes; i++) json_push(&nodes, emit_node(&all->nodes[i]));
    request->body = JSON_OF(
        {"node", json_of_string(server->config->node.id)}, {"time_ms", json_of_u64(now_ms)},
        {"uptime_seconds", json_of_u64(server_uptime_ms(server) / 1000)},
        {"policy", json_of_string(config_policy(server->config, (char[CONFIG_POLICY_BYTES]){0}))},
        {"interval_ms", json_of_u64(interval_ms)}, {"partial", json_boolean(is_partial)},
        {"now", emit_now(scope)}, {"databases", emit_databases(scope)},
        {"last_backup", emit_last_backup(all)}, {"nodes", nodes},
        {"history", emit_history(scope, (int64_t)since_ms, (int64_t)now_ms, interval_ms)});
}

static void emit_overview(struct console_request *request)
{
    struct loom_slice only = form_get(&request->form, "node", "");
    uint64_t now_ms = clock_unix_ms();
    struct reply_token list;

    if (!console_take_reply(request, &list)) return;
    struct node_figures *nodes = mem_alloc(MEM_OTHER, list.n_elements * sizeof *nodes);
    const struct scope all = {nodes, list.n_elements, true};
    size_t i = 0;

    if (nodes == NULL) return;
    read_nodes(request, nodes, all.n_nodes, now_ms);
    while (i < all.n_nodes && !slice_equal(nodes[i].name, only)) i++;
    if (only.len == 0) emit_scope(request, &all, &all, now_ms);
    else if (i < all.n_nodes)
        emit_scope(request, &all, &(struct scope){&nodes[i], 1, false}, now_ms);
    else
        console_fail(request, 404, "not_found", "unknown node: %.*s is not a member", (int)only.len,
                     only.data);
    mem_free(MEM_OTHER, nodes);
}

void console_get_overview(struct console_request *request)
{
    uint64_t since_ms = 0;
    char digits[24];

    if (!console_number(request, "since", 0, INT64_MAX, &since_ms)) return;
    request->asked_ms = clock_unix_ms();
    uint64_t age_ms = request->asked_ms > since_ms ? request->asked_ms - since_ms : 0;

    ASK(request, WORD("LOOM.FIGURES"), slice_of(digits, bytes_from_u64(digits, age_ms)),
        form_get(&request->form, "node", ""));
    console_then(request, emit_overview);
}
