/* This file implements LOOM.FIGURES, and writes and reads the answer of a node (see figures.h). */
#include "plugins/internal/console/figures.h"

#include "core/server/cmd_defs.h"
#include "core/server/statistics.h"
#include "plugins/internal/common/process_rss.h"
#include "plugins/internal/console/console.h"

#define NAME_BYTES 128
#define PARTITION_BYTES 25
#define POINT_BYTES (4 + 4 * COLUMNS)
/* The points of all nodes must leave space for their other figures in the replies of a channel. */
#define ALL_POINTS_BYTES (CHANNEL_REPLIES_BYTES / 2)

/* ---- answering ------------------------------------------------------------------------------- */

static void add_number(struct text *answer, uint64_t value, size_t bytes)
{
    char *at = text_extend(answer, bytes);

    if (at != NULL) le_put(at, value, bytes);
}

static void add_policy(struct text *answer, const char *policy)
{
    char at[POOL_POLICY_BYTES + 8];
    struct pack p = pack_into(at, sizeof at);

    pack_text(&p, policy);
    text_add_bytes(answer, at, packed(&p).len);
}

/* add_persistence() reads the fields of INFO, because only the control thread may read metrics. */
static void add_persistence(struct server *server, struct text *answer)
{
    struct text info = {0};
    uint64_t backup_ms = 0;
    bool has_wal = false;

    statistics_read(&(struct statistics_reader){server, .info = &info}, STATISTICS_PERSISTENCE);
    for (struct loom_slice lines = text_bytes(&info); lines.len > 0;) {
        struct loom_slice line = slice_cut(&lines, '\n');

        if (slice_take(&line, "aof_enabled:1")) has_wal = true;
        else if (slice_take(&line, "backup_last_success_ms:"))
            bytes_to_u64(slice_cut(&line, '\r'), &backup_ms);
    }
    add_number(answer, has_wal, 1);
    add_number(answer, backup_ms, 8);
    answer->failed |= info.failed;
    text_free(&info);
}

static void add_current_values(struct server *server, struct text *answer)
{
    struct info_totals totals = console_of(server)->monitoring->totals(server);
    struct partition_stats stats;

    store_stats(server->store, &stats);
    const uint64_t values[FIGURES] = {[FIGURE_CLIENTS] = LOAD_RELAXED(server->n_clients),
                                      [FIGURE_MEMORY] = store_used_bytes(server->store),
                                      [FIGURE_MAX_MEMORY] = store_max_memory(server->store),
                                      [FIGURE_RSS] = process_rss_bytes(),
                                      [FIGURE_REQUESTS] = totals.commands,
                                      [FIGURE_ERRORS] = totals.errors,
                                      [FIGURE_HITS] = stats.hits,
                                      [FIGURE_MISSES] = stats.misses};

    for (size_t i = 0; i < FIGURES; i++) add_number(answer, values[i], 8);
}

static void add_partitions_and_pools(const struct server *server, struct text *answer)
{
    const struct store *store = server->store;
    uint32_t n = store_n_partitions(store), pools = store_pools(store);

    add_number(answer, n, 2);
    for (uint32_t i = 0; i < n; i++) {
        const struct partition *p = store_partition(store, i);

        add_number(answer, history_is_led(server, p), 1);
        add_number(answer, LOAD_RELAXED(p->stats.n_items), 8);
        add_number(answer, LOAD_RELAXED(p->stats.evictions), 8);
        add_number(answer, LOAD_RELAXED(p->stats.expired), 8);
    }
    add_number(answer, (uint64_t)__builtin_popcount(pools), 1);
    POOLS_EACH (i, pools) {
        const struct pool *pool = store_pool_at(store, i);
        struct pool_usage usage = pool_usage(pool, 0, n);

        add_number(answer, i, 1);
        add_number(answer, pool_evicts(pool) || pool_uses_tier(pool), 1);
        add_number(answer, usage.bytes > 0 ? (uint64_t)usage.bytes : 0, 8);
        add_number(answer, (uint64_t)LOAD_RELAXED(pool->max_bytes), 8);
        add_number(answer, usage.oom, 8);
        add_policy(answer, pool_policy(pool, (char[POOL_POLICY_BYTES]){0}));
    }
}

static void add_points(struct history_ring *history, uint64_t age_max_ms, uint32_t n_max,
                       struct text *answer)
{
    struct text copy = {0};
    struct history_point point;

    history_ring_copy(history, age_max_ms, n_max, &copy);
    for (size_t at = 0; at < copy.used; at += sizeof point) {
        char *to = text_extend(answer, POINT_BYTES);
        uint32_t bits[COLUMNS];

        if (to == NULL) break;
        memcpy(&point, copy.at + at, sizeof point);
        memcpy(bits, point.values, sizeof bits);
        to = le_put(to, point.time_ms, 4);
        for (size_t i = 0; i < COLUMNS; i++) to = le_put(to, bits[i], 4);
    }
    answer->failed |= copy.failed;
    text_free(&copy);
}

/* A node that keeps no history, or does not understand the question, gives an empty answer. */
void figures_surveyed(struct server *server, struct loom_slice question, struct text *answer)
{
    struct history_ring *history = __atomic_load_n(&console_of(server)->history, __ATOMIC_ACQUIRE);
    struct unpack u = unpack_of(question);
    uint8_t format = unpack_u8(&u);
    uint64_t age_ms = unpack_u32(&u);
    uint32_t n_points = unpack_u16(&u);
    struct loom_slice only = unpack_rest(&u);

    if (history == NULL || u.bad || format != FIGURES_FORMAT) return;
    uint32_t interval_ms = history_ring_interval_ms(history);

    add_number(answer, FIGURES_FORMAT, 1);
    add_number(answer, clock_unix_ms(), 8);
    add_number(answer, server_uptime_ms(server) / 1000, 8);
    add_number(answer, interval_ms, 4);
    add_policy(answer, config_policy(server->config, (char[CONFIG_POLICY_BYTES]){0}));
    add_persistence(server, answer);
    add_current_values(server, answer);
    add_partitions_and_pools(server, answer);
    /* The margin covers the delay of the question, and the latest point, which is always sent. */
    add_points(history, age_ms + SURVEY_TIMEOUT_MS + 2ull * interval_ms,
               only.len == 0 || slice_equal_text(only, server->config->node.id) ? n_points : 1,
               answer);
}

/* ---- the command ----------------------------------------------------------------------------- */

static void reply_with_answers(struct call *call, const struct survey *survey)
{
    reply_array(call->reply, survey->n_answers);
    for (size_t i = 0; i < survey->n_answers; i++) {
        const struct survey_answer *answer = &survey->answers[i];
        const char *name = i == 0 ? server_of(call)->config->node.id : answer->node;
        const char *failure = answer->failure != NULL ? answer->failure : "";

        reply_array(call->reply, 3);
        reply_bulk(call->reply, name, strlen(name));
        reply_bulk(call->reply, failure, strlen(failure));
        reply_bulk(call->reply, answer->bytes.data, answer->bytes.len);
    }
}

static void run_figures(struct call *call)
{
    const struct server *server = server_of(call);
    /* The cluster bus does not run before the data is loaded. */
    bool is_local = server->cluster == NULL || !LOAD_RELAXED(server->serving);
    struct broadcast_node others[CLUSTER_NODES_MAX];
    char question[8 + NAME_BYTES];
    struct pack p = pack_into(question, sizeof question);
    struct loom_slice only = call->argc == 3 ? call->argv[2] : WORD("");
    uint64_t age_ms;

    if (call->argc > 3 || !bytes_to_u64(call->argv[1], &age_ms) || only.len >= NAME_BYTES) {
        call_error(call, "syntax error: expected LOOM.FIGURES milliseconds [node]");
        return;
    }
    size_t n_histories =
        is_local || only.len > 0 ? 1 : 1 + server->broadcast->others(server->cluster, others);

    pack_u8(&p, FIGURES_FORMAT);
    pack_u32(&p, age_ms < INT32_MAX ? (uint32_t)age_ms : INT32_MAX);
    pack_u16(&p, (uint16_t)(ALL_POINTS_BYTES / POINT_BYTES / n_histories));
    pack_bytes(&p, only.data, only.len);
    survey_run(call, &console_module, packed(&p), is_local, reply_with_answers);
}

const struct command figures_commands[] = {
    CMD_DEF("loom.figures", run_figures, -2, COMMAND_LOADING | COMMAND_NO_MULTI | COMMAND_NO_SCRIPT,
            "server", "1.0.0", "milliseconds [node]",
            "Returns the recent figures of every node, in the internal format of the web console.",
            .acl.categories = LOOM_CATEGORY_ADMIN, .acl.redis_commands = "info"),
    CMD_END,
};

/* ---- reading an answer ----------------------------------------------------------------------- */

struct figures_partition figures_next_partition(struct unpack *partitions)
{
    struct figures_partition partition = {.is_led = unpack_u8(partitions)};

    partition.keys = unpack_u64(partitions);
    partition.evictions = unpack_u64(partitions);
    partition.expirations = unpack_u64(partitions);
    return partition;
}

struct figures_pool figures_next_pool(struct unpack *pools)
{
    struct figures_pool pool = {.index = unpack_u8(pools)};

    pool.evicts = unpack_u8(pools);
    pool.used_bytes = unpack_u64(pools);
    pool.max_bytes = unpack_u64(pools);
    pool.rejected_writes = unpack_u64(pools);
    unpack_text(pools, pool.policy, sizeof pool.policy);
    pools->bad |= pool.index >= STORE_POOLS;
    return pool;
}

static bool read_answer(struct unpack *u, struct node_figures *ret)
{
    if (unpack_u8(u) != FIGURES_FORMAT) return false;
    ret->time_ms = unpack_u64(u);
    ret->uptime_seconds = unpack_u64(u);
    ret->interval_ms = unpack_u32(u);
    unpack_text(u, ret->policy, sizeof ret->policy);
    ret->has_wal = unpack_u8(u);
    ret->backup_ms = unpack_u64(u);
    for (size_t i = 0; i < FIGURES; i++) ret->values[i] = unpack_u64(u);
    ret->n_partitions = unpack_u16(u);
    u->bad |=
        __builtin_popcount(ret->n_partitions) != 1 || ret->n_partitions > STORE_PARTITIONS_MAX;
    ret->partitions = unpack_of(unpack_slice(u, (uint64_t)ret->n_partitions * PARTITION_BYTES));
    ret->n_pools = unpack_u8(u);
    ret->pools = *u;
    for (uint32_t i = 0; i < ret->n_pools; i++) figures_next_pool(u);
    ret->points = unpack_rest(u);
    ret->n_points = (uint32_t)(ret->points.len / POINT_BYTES);
    return !u->bad && ret->points.len % POINT_BYTES == 0 && ret->n_points <= HISTORY_POINTS;
}

void figures_read_node(struct loom_slice *replies, struct node_figures *ret)
{
    *ret = (struct node_figures){0};
    reply_read(replies);
    ret->name = reply_read(replies).text;
    ret->failure = reply_read(replies).text;
    struct unpack u = unpack_of(reply_read(replies).text);

    if (ret->failure.len == 0 && !read_answer(&u, ret)) ret->failure = WORD("unsupported");
}

uint32_t figures_age_ms(const struct node_figures *node, uint32_t i)
{
    return (uint32_t)le_get(node->points.data + (size_t)i * POINT_BYTES, 4);
}

void figures_values(const struct node_figures *node, uint32_t i, double ret[COLUMNS])
{
    for (size_t column = 0; column < COLUMNS; column++) {
        uint32_t bits =
            (uint32_t)le_get(node->points.data + (size_t)i * POINT_BYTES + 4 + 4 * column, 4);
        float value;

        memcpy(&value, &bits, sizeof value);
        ret[column] = value;
    }
}
