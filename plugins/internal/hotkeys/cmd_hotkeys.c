/* This file implements HOTKEYS, with the syntax, replies and errors of Redis 8.8. In a cluster,
 * each subcommand applies to all nodes.
 *
 *   question   for ASK_MAY_START and ASK_START, the plan
 *   answer     for ASK_GET, the plan, the figures and the rows (rows.h). Otherwise one byte, which
 *              is 1 if the node was measuring, or for ASK_START if it has started. */
#include <stddef.h>

#include "core/command/session.h"
#include "core/server/cmd_defs.h"
#include "plugins/internal/common/reply_helpers.h"
#include "plugins/internal/hotkeys/hotkeys.h"

#define IN_PROGRESS "hotkey tracking session already in progress"
#define QUESTION_BYTES (2 + sizeof(struct measurement_plan))

#define FIELD(type, member) {offsetof(struct type, member), sizeof((struct type *)0)->member}
static const struct pack_field plan_fields[] = {FIELD(measurement_plan, started_ms),
                                                FIELD(measurement_plan, nonce),
                                                FIELD(measurement_plan, duration_s),
                                                FIELD(measurement_plan, sample_ratio),
                                                FIELD(measurement_plan, metrics),
                                                FIELD(measurement_plan, count),
                                                FIELD(measurement_plan, has_slots),
                                                FIELD(measurement_plan, slots),
                                                {0}};
static const struct pack_field figure_fields[] = {FIELD(measurement_figures, exists),
                                                  FIELD(measurement_figures, is_active),
                                                  FIELD(measurement_figures, duration_ms),
                                                  FIELD(measurement_figures, user_us),
                                                  FIELD(measurement_figures, system_us),
                                                  FIELD(measurement_figures, totals),
                                                  {0}};

/* ---- answering ------------------------------------------------------------------------------- */

static void answer_get(struct measurer *measurer, struct text *answer)
{
    struct measurement_plan plan;
    struct measurement_figures figures;
    struct text rows = {0};
    char head[sizeof plan + sizeof figures];
    struct pack p = pack_into(head, sizeof head);

    measurer_read(measurer, &plan, &figures, &rows);
    pack_fields(&p, plan_fields, &plan);
    pack_fields(&p, figure_fields, &figures);
    text_add_bytes(answer, head, packed(&p).len);
    if (rows.used > 0) text_add_bytes(answer, rows.at, rows.used);
    answer->failed |= rows.failed;
    text_free(&rows);
}

static bool is_measuring(struct measurer *measurer)
{
    measurer_tick(measurer);
    return LOAD_RELAXED(measurer->is_active);
}

void hotkeys_answer(struct server *server, enum question_kind kind, struct unpack *question,
                    struct text *answer)
{
    struct measurer *measurer = &hotkeys_of(server)->measurer;
    struct measurement_plan plan = {0};
    uint8_t result = 0;

    switch (kind) {
    case ASK_GET: answer_get(measurer, answer); return;
    case ASK_START:
        unpack_fields(question, plan_fields, &plan);
        question->bad |= plan.sample_ratio == 0;
        result = !question->bad && measurer_start(measurer, &plan);
        break;
    case ASK_STOP: result = measurer_stop(measurer); break;
    case ASK_RESET: measurer_reset(measurer); break;
    default: result = is_measuring(measurer);
    }
    text_add_bytes(answer, &result, 1);
}

/* ---- START, STOP and RESET ------------------------------------------------------------------- */

static bool any_node_confirms(const struct survey *survey)
{
    struct unpack u;

    for (size_t i = 0; i < survey->n_answers; i++)
        if (hotkeys_open_answer(&survey->answers[i], &u) == NULL && unpack_u8(&u) != 0) return true;
    return false;
}

static void finish_change(struct call *call, const struct survey *survey)
{
    enum question_kind kind = (uint8_t)survey->question.data[1];
    bool is_confirmed = any_node_confirms(survey);
    char next[QUESTION_BYTES];

    if (kind == ASK_MAY_START && is_confirmed) {
        call_error(call, IN_PROGRESS);
    } else if (kind == ASK_MAY_RESET && is_confirmed) {
        call_error(call, "hotkey tracking session in progress, stop tracking first");
    } else if (kind == ASK_MAY_START || kind == ASK_MAY_RESET) {
        memcpy(next, survey->question.data, survey->question.len);
        next[1] = kind == ASK_MAY_START ? ASK_START : ASK_RESET;
        survey_run(call, &hotkeys_module, slice_of(next, survey->question.len), false,
                   finish_change);
    } else if (kind == ASK_START && !is_confirmed) {
        call_failed(call, LOOM_E_NOMEM);
    } else if (kind == ASK_STOP && !is_confirmed) {
        reply_null(call->reply);
    } else {
        reply_ok(call->reply);
    }
}

static void ask_nodes(struct call *call, enum question_kind kind,
                      const struct measurement_plan *plan,
                      void (*finish)(struct call *call, const struct survey *survey))
{
    char question[QUESTION_BYTES];
    struct pack p = pack_into(question, sizeof question);

    pack_u8(&p, HOTKEYS_FORMAT);
    pack_u8(&p, (uint8_t)kind);
    if (plan != NULL) pack_fields(&p, plan_fields, plan);
    survey_run(call, &hotkeys_module, packed(&p), false, finish);
}

static bool is_in_range(struct loom_slice text, int64_t min, int64_t max, int64_t *ret)
{
    return bytes_to_i64(text, ret) && *ret >= min && *ret <= max;
}

/* parse_metrics() and parse_slots() read an option at *at, and advance past it. */
static bool parse_metrics(struct call *call, uint32_t *at, struct measurement_plan *plan)
{
    static const char *const names[] = {[METRIC_CPU] = "CPU", [METRIC_NET] = "NET"};
    int64_t n;

    if (call->argc < *at + 2 || !slice_is(call->argv[*at], "metrics"))
        return call_error(call, "METRICS parameter is required");
    if (!is_in_range(call->argv[*at + 1], 1, MEASUREMENT_METRICS, &n))
        return call_error(call, "METRICS count must be > 0 and <= %d", MEASUREMENT_METRICS);
    for (*at += 2; n > 0; n--, ++*at) {
        if (*at == call->argc)
            return call_error(call, "METRICS count does not match number of metric types provided");
        bool is_cpu = slice_is(call->argv[*at], "cpu");
        enum measurement_metric metric = is_cpu ? METRIC_CPU : METRIC_NET;

        if (!is_cpu && !slice_is(call->argv[*at], "net")) continue;
        if (plan->metrics >> metric & 1)
            return call_error(call, "METRICS %s defined more than once!", names[metric]);
        plan->metrics |= (uint8_t)(1u << metric);
    }
    return plan->metrics != 0 ||
           call_error(call, "METRICS no valid metrics passed. Supported: CPU|NET");
}

static bool parse_slots(struct call *call, uint32_t *at, struct measurement_plan *plan)
{
    bool has_duplicate = false;
    int64_t n, slot;

    if (server_of(call)->cluster == NULL)
        return call_error(call, "SLOTS parameter cannot be used in non-cluster mode");
    if (plan->has_slots) return call_error(call, "SLOTS parameter already specified");
    if (!is_in_range(call->argv[*at + 1], 1, HASH_SLOTS, &n))
        return call_error(call, "SLOTS count must be between 1 and %u", HASH_SLOTS);
    if (n > call->argc - *at - 2) return call_error(call, "not enough slot numbers provided");
    for (*at += 2; n > 0; n--, ++*at) {
        if (!is_in_range(call->argv[*at], 0, HASH_SLOTS - 1, &slot))
            return call_error(call, "Invalid or out of range slot");
        has_duplicate |= plan->slots[slot / 8] >> slot % 8 & 1;
        plan->slots[slot / 8] |= (uint8_t)(1u << slot % 8);
    }
    plan->has_slots = true;
    return !has_duplicate || call_error(call, "duplicate slot number");
}

static bool parse_option(struct call *call, uint32_t *at, struct measurement_plan *plan)
{
    if (*at + 1 == call->argc) return call_syntax_error(call);
    struct loom_slice name = call->argv[*at], value = call->argv[*at + 1];
    int64_t n;

    if (slice_is(name, "slots")) return parse_slots(call, at, plan);
    if (slice_is(name, "count")) {
        if (!is_in_range(value, 1, 64, &n))
            return call_error(call, "COUNT must be between 1 and 64");
        plan->count = (uint8_t)n;
    } else if (slice_is(name, "duration")) {
        if (!is_in_range(value, 1, 1000000, &n))
            return call_error(call, "DURATION must be between 1 and 1000000");
        plan->duration_s = (uint32_t)n;
    } else if (slice_is(name, "sample")) {
        if (!is_in_range(value, 1, INT32_MAX, &n))
            return call_error(call, "SAMPLE ratio must be positive");
        plan->sample_ratio = (uint32_t)n;
    } else {
        return call_syntax_error(call);
    }
    *at += 2;
    return true;
}

static void run_hotkeys_start(struct call *call)
{
    struct measurement_plan plan = {.started_ms = call->now_ms, .sample_ratio = 1, .count = 10};
    uint32_t at = 2;

    if (is_measuring(&hotkeys_of(server_of(call))->measurer)) {
        call_error(call, IN_PROGRESS);
        return;
    }
    if (!parse_metrics(call, &at, &plan)) return;
    while (at < call->argc)
        if (!parse_option(call, &at, &plan)) return;
    random_entropy(&plan.nonce, sizeof plan.nonce);
    ask_nodes(call, ASK_MAY_START, &plan, finish_change);
}

static void run_hotkeys_stop(struct call *call) { ask_nodes(call, ASK_STOP, NULL, finish_change); }

static void run_hotkeys_reset(struct call *call)
{
    ask_nodes(call, ASK_MAY_RESET, NULL, finish_change);
}

/* ---- GET ------------------------------------------------------------------------------------- */

/* The sum of the nodes that take part in the latest measurement. */
struct measurement_sum {
    struct measurement_plan plan;
    struct measurement_figures figures;
    struct text rows;
    bool is_counted[CLUSTER_NODES_MAX + 1];
};

static void add_measurement(struct measurement_sum *sum, const struct survey_answer *answer,
                            size_t i)
{
    struct measurement_figures *to = &sum->figures, figures = {0};
    struct measurement_plan plan = {0};
    struct unpack u;

    if (hotkeys_open_answer(answer, &u) != NULL) return;
    unpack_fields(&u, plan_fields, &plan);
    unpack_fields(&u, figure_fields, &figures);
    if (u.bad || !figures.exists || measurement_plan_is_later(&sum->plan, &plan)) return;
    if (measurement_plan_is_later(&plan, &sum->plan)) {
        text_free(&sum->rows);
        *sum = (struct measurement_sum){.plan = plan};
    }
    if (!rows_unpack(&sum->rows, &u)) return;
    sum->is_counted[i] = true;
    to->exists = true;
    to->is_active |= figures.is_active != 0;
    if (figures.duration_ms > to->duration_ms) to->duration_ms = figures.duration_ms;
    to->user_us += figures.user_us;
    to->system_us += figures.system_us;
    for (uint32_t total = 0; total < MEASUREMENT_TOTALS; total++)
        for (uint32_t metric = 0; metric < MEASUREMENT_METRICS; metric++)
            to->totals[total][metric] += figures.totals[total][metric];
}

static bool has_slot(const struct measurement_plan *plan, uint32_t slot)
{
    return slot < HASH_SLOTS && (!plan->has_slots || (plan->slots[slot / 8] >> slot % 8 & 1));
}

static void reply_slot_ranges(struct reply *reply, const struct measurement_plan *plan)
{
    size_t header = reply_later(reply), n = 0;

    for (uint32_t first = 0, last; first < HASH_SLOTS; first = last + 1) {
        if (!has_slot(plan, last = first)) continue;
        while (has_slot(plan, last + 1)) last++;
        reply_array(reply, last > first ? 2 : 1);
        reply_int(reply, first);
        if (last > first) reply_int(reply, last);
        n++;
    }
    reply_array_at(reply, header, n);
}

/* in_reply_unit() converts nanoseconds to microseconds. It rounds up, so that no key shows 0. */
static int64_t in_reply_unit(enum measurement_metric metric, uint64_t value)
{
    return (int64_t)(metric == METRIC_CPU ? (value + 999) / 1000 : value);
}

/* reply_totals() and reply_figures() write pairs of a map, and return their number. */
static uint32_t reply_totals(struct reply *reply, const struct measurement_sum *sum)
{
    static const char *const names[MEASUREMENT_METRICS][MEASUREMENT_TOTALS] = {
        {"all-commands-all-slots-us", "all-commands-selected-slots-us",
         "sampled-commands-selected-slots-us"},
        {"net-bytes-all-commands-all-slots", "net-bytes-all-commands-selected-slots",
         "net-bytes-sampled-commands-selected-slots"}};
    uint32_t n = !sum->plan.has_slots ? 1 : sum->plan.sample_ratio == 1 ? 2 : 3;

    for (uint32_t metric = 0; metric < MEASUREMENT_METRICS; metric++)
        for (uint32_t total = n; total-- > 0;)
            reply_pair_int(reply, names[metric][total],
                           in_reply_unit(metric, sum->figures.totals[total][metric]));
    return MEASUREMENT_METRICS * n;
}

static uint32_t reply_figures(struct reply *reply, const struct measurement_sum *sum)
{
    const struct measurement_figures *figures = &sum->figures;
    uint32_t n = 5;

    reply_pair_int(reply, "tracking-active", figures->is_active);
    reply_pair_int(reply, "sample-ratio", sum->plan.sample_ratio);
    reply_text(reply, "selected-slots");
    reply_slot_ranges(reply, &sum->plan);
    n += reply_totals(reply, sum);
    reply_pair_int(reply, "collection-start-time-unix-ms", (int64_t)sum->plan.started_ms);
    reply_pair_int(reply, "collection-duration-ms", (int64_t)figures->duration_ms);
    if (sum->plan.metrics >> METRIC_CPU & 1) {
        reply_pair_int(reply, "total-cpu-time-user-ms", (int64_t)(figures->user_us / 1000));
        reply_pair_int(reply, "total-cpu-time-sys-ms", (int64_t)(figures->system_us / 1000));
        n += 2;
    }
    if (sum->plan.metrics >> METRIC_NET & 1) {
        reply_pair_int(reply, "total-net-bytes",
                       (int64_t)figures->totals[TOTAL_SAMPLED][METRIC_NET]);
        n++;
    }
    return n;
}

static double row_cost(const struct top_row *row) { return row->values[0]; }

static void reply_keys(struct reply *reply, struct measurement_sum *sum,
                       enum measurement_metric metric)
{
    size_t n;
    const struct top_row *rows = rows_rank(&sum->rows, LIST_BY_CPU + metric, row_cost, &n);

    if (n > sum->plan.count) n = sum->plan.count;
    reply_text(reply, metric == METRIC_CPU ? "by-cpu-time-us" : "by-net-bytes");
    reply_array(reply, 2 * n);
    for (size_t i = 0; i < n; i++) {
        reply_bulk(reply, rows[i].name.start.data, rows[i].name.start.len);
        reply_int(reply, in_reply_unit(metric, rows[i].rank < 9e18 ? (uint64_t)rows[i].rank : 0));
    }
}

/* reply_missing_nodes() writes a pair that Redis does not have, if some node is not counted. */
static uint32_t reply_missing_nodes(struct reply *reply, const struct measurement_sum *sum,
                                    const struct survey *survey)
{
    size_t n = 0;

    for (size_t i = 0; i < survey->n_answers; i++) n += !sum->is_counted[i];
    if (n == 0) return 0;
    reply_text(reply, "missing-nodes");
    reply_array(reply, n);
    for (size_t i = 0; i < survey->n_answers; i++)
        if (!sum->is_counted[i]) reply_text(reply, survey->answers[i].node);
    return 1;
}

static void reply_measurement(struct call *call, struct measurement_sum *sum,
                              const struct survey *survey)
{
    rows_keep_readable(&sum->rows, call->session->permissions);
    /* The reply has no databases, so equal names in several databases are one key. */
    for (size_t i = 0; i < rows_count(&sum->rows); i++) rows_at(&sum->rows)[i].name.db = 0;
    rows_combine(&sum->rows);
    reply_array(call->reply, 1);
    size_t header = reply_later(call->reply);
    uint32_t n = reply_figures(call->reply, sum);

    for (uint32_t metric = 0; metric < MEASUREMENT_METRICS; metric++) {
        if (!(sum->plan.metrics >> metric & 1)) continue;
        reply_keys(call->reply, sum, metric);
        n++;
    }
    n += reply_missing_nodes(call->reply, sum, survey);
    reply_map_at(call->reply, header, n);
}

static void finish_get(struct call *call, const struct survey *survey)
{
    struct measurement_sum sum = {0};

    for (size_t i = 0; i < survey->n_answers; i++) add_measurement(&sum, &survey->answers[i], i);
    if (sum.rows.failed) call_failed(call, LOOM_E_NOMEM);
    else if (!sum.figures.exists) reply_null(call->reply);
    else reply_measurement(call, &sum, survey);
    text_free(&sum.rows);
}

static void run_hotkeys_get(struct call *call) { ask_nodes(call, ASK_GET, NULL, finish_get); }

#define SUBCOMMAND(name, run, arity, syntax, summary)                                              \
    CMD_DEF("hotkeys|" name, run, arity, COMMAND_ADMIN | COMMAND_NO_SCRIPT, "server", "8.6.0",     \
            syntax, summary)

static const struct command hotkeys_subcommands[] = {
    SUBCOMMAND("start", run_hotkeys_start, -2,
               "METRICS count [CPU] [NET] [COUNT k] [DURATION seconds] [SAMPLE ratio] "
               "[SLOTS count slot [slot ...]]",
               "Starts measuring the run time and the network bytes of each key, on all nodes."),
    SUBCOMMAND("stop", run_hotkeys_stop, 2, "", "Ends the measurement, and keeps its results."),
    SUBCOMMAND("get", run_hotkeys_get, 2, "",
               "Returns the keys with the most run time and the most network bytes."),
    SUBCOMMAND("reset", run_hotkeys_reset, 2, "",
               "Discards the results of a measurement that has ended."),
    CMD_DEF("hotkeys|help", cmd_help, 2, COMMAND_LOADING, "server", "8.6.0", "",
            "Lists the subcommands."),
    CMD_END,
};

const struct command command_defs_hotkeys[] = {
    CMD_DEF("hotkeys", NULL, -2, COMMAND_SUBCOMMANDS, "server", "8.6.0", "subcommand",
            "Finds the keys that use the most CPU time and network traffic.",
            .children = hotkeys_subcommands),
    CMD_END,
};
