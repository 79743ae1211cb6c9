/* This file is the entry point of the advisor plugin. It has the command LOOM.ADVISOR, the
 * statistics, and the hooks that drive the worker and the trace recorder. */
#include "core/server/module.h"
#include "core/base/mem.h"
#include "core/server/cmd_defs.h"
#include "plugins/internal/advisor/advice.h"
#include "plugins/internal/advisor/api.h"
#include "plugins/internal/advisor/options.h"
#include "plugins/internal/advisor/trace_recorder.h"
#include "plugins/internal/advisor/worker.h"
#include "plugins/internal/common/command_helpers.h"
#include "plugins/internal/common/peer_messages.h"

extern const struct module advisor_module;

struct advising {
    struct advisor_worker worker;
    struct trace_recorder recorder;
};

static struct advising *advising_of(const struct server *server)
{
    return module_state(server, &advisor_module);
}

/* ---- commands -------------------------------------------------------------------------------- */

static void reply_advice(struct call *call,
                         void (*write)(const struct advice *, bool is_cluster, struct text *),
                         struct text *out)
{
    const struct server *server = server_of(call);
    bool local = call->argc == 3;
    struct advice advice;
    size_t n;
    struct estimates *nodes = advisor_worker_estimates(&advising_of(server)->worker, local, &n);

    out->failed = nodes == NULL;
    if (nodes == NULL) return;
    advice_make(nodes, n, &advice);
    write(&advice, !local && server->cluster != NULL, out);
    mem_free(MEM_OTHER, nodes);
}

static bool has_valid_scope(struct call *call)
{
    if (call->argc == 2 || (call->argc == 3 && slice_is(call->argv[2], "local"))) return true;
    call_syntax_error(call);
    return false;
}

static void reply_bulk_text(struct call *call, struct text *text)
{
    if (text->failed) call_failed(call, LOOM_E_NOMEM);
    else reply_bulk(call->reply, text->at, text->used);
    text_free(text);
}

static void run_advisor_report(struct call *call)
{
    struct text out = {0};

    if (!has_valid_scope(call)) return;
    reply_advice(call, advice_write_json, &out);
    reply_bulk_text(call, &out);
}

static void run_advisor_show(struct call *call)
{
    struct text out = {0};

    if (!has_valid_scope(call)) return;
    reply_advice(call, advice_write_text, &out);
    text_reply(call, &out);
}

static void run_trace_start(struct call *call)
{
    const struct server *server = server_of(call);
    const struct advisor_scope scope = advisor_scope_of(server->store);
    uint64_t one_in = 0;

    if (call->argc > 3) {
        call_wrong_args(call);
        return;
    }
    bool has_invalid_interval = call->argc == 3 && (!bytes_to_u64(call->argv[2], &one_in) ||
                                                    one_in == 0 || one_in > TRACE_ONE_IN_MAX);

    if (has_invalid_interval) {
        call_error(call, "invalid sampling interval: expected a number from 1 to %u",
                   TRACE_ONE_IN_MAX);
        return;
    }
    int rc = trace_recorder_start(&advising_of(server)->recorder, server->store, &scope,
                                  call->session->id, (uint32_t)one_in);

    if (rc == 0) reply_ok(call->reply);
    else if (rc != LOOM_E_STATE) call_failed(call, rc);
    else
        call_error(call, "cannot start a trace: this node is already recording one. Wait until "
                         "that trace has ended");
}

static void run_trace_read(struct call *call)
{
    const struct advisor_scope scope = advisor_scope_of(server_of(call)->store);
    struct text out = {0};

    if (trace_recorder_collect(&advising_of(server_of(call))->recorder, &scope, call->session->id,
                               &out))
        reply_bulk_text(call, &out);
    else
        call_error(call,
                   "this connection records no trace. Send LOOM.ADVISOR TRACESTART, and then read "
                   "at least every %u seconds",
                   TRACE_IDLE_MS / 1000);
}

static void run_trace_stop(struct call *call)
{
    trace_recorder_stop(&advising_of(server_of(call))->recorder, call->session->id);
    reply_ok(call->reply);
}

/* These commands are not allowed in MULTI or scripts, because a trace locks the partitions. */
#define SUBCOMMAND(name, run, arity, syntax, ...)                                                  \
    CMD_DEF("loom.advisor|" name, run, arity,                                                      \
            COMMAND_ADMIN | COMMAND_LOADING | COMMAND_NO_MULTI | COMMAND_NO_SCRIPT, "server",      \
            "1.0.0", syntax, __VA_ARGS__)

static const struct command advisor_subcommands[] = {
    SUBCOMMAND("help", cmd_help, 2, "", "Lists the subcommands."),
    SUBCOMMAND("report", run_advisor_report, -2, "[LOCAL]",
               "Returns the estimated miss ratios of other policies and memory limits, and one "
               "recommendation, as JSON. It covers the whole cluster unless LOCAL is given.",
               .acl.redis_commands = ""),
    SUBCOMMAND("show", run_advisor_show, -2, "[LOCAL]",
               "Returns the same report as a table with a bar chart.", .acl.redis_commands = ""),
    SUBCOMMAND("traceread", run_trace_read, 2, "",
               "Returns the events that this connection's trace has recorded since the last call, "
               "as one binary block.",
               .acl.redis_commands = "monitor"),
    SUBCOMMAND("tracestart", run_trace_start, -2, "[n]",
               "Starts to record the hashes of one in n keys of the Raft groups that this node "
               "leads. The trace ends when the connection closes.",
               .acl.redis_commands = "monitor"),
    SUBCOMMAND("tracestop", run_trace_stop, 2, "", "Ends this connection's trace.",
               .acl.redis_commands = "monitor"),
    CMD_END,
};

static const struct command advisor_commands[] = {
    CMD_CONTAINER("loom.advisor", advisor_subcommands, "server", "1.0.0",
                  "A container for the commands that loomctl advise and loomctl trace use."),
    CMD_END,
};

/* ---- statistics ------------------------------------------------------------------------------ */

static void add_ratio_metric(struct statistics_reader *f, const char *policy, uint32_t point,
                             double ratio)
{
    static const char *const scales[CURVE_POINTS] = {"0.25", "0.5", "1", "2", "4"};

    STATISTIC(f, NULL, ratio, .unit = STATISTIC_RATIO,
              GAUGE("loomcache_advisor_miss_ratio",
                    "Estimated miss ratio of the whole cache with this eviction policy and this "
                    "multiple of the memory limit. It is absent until there is enough traffic."),
              LABELS("policy,scale", policy, scales[point]));
}

static void report_estimates(struct statistics_reader *f, struct advisor_worker *w)
{
    struct advice advice = {0};
    const struct estimates *total = &advice.total;
    size_t n;
    /* The worker has no server until MODULE_PREPARE. */
    struct estimates *nodes = w->server != NULL ? advisor_worker_estimates(w, false, &n) : NULL;

    if (nodes != NULL) advice_make(nodes, n, &advice);
    mem_free(MEM_OTHER, nodes);
    statistics_line(f, "advisor_state:%s", advice_state_name(total->state));
    STATISTIC(f, NULL, total->state != ADVISOR_READY,
              GAUGE("loomcache_advisor_provisional",
                    "1 while loomcache_advisor_miss_ratio is provisional or absent, and 0 once the "
                    "evidence supports advice."));
    STATISTICS_EACH (f, i, total->n_policies)
        add_ratio_metric(f, total->policies[i].name, CURVE_CURRENT, total->policies[i].miss_ratio);
    for (uint32_t i = 0; total->has_curve && i < CURVE_POINTS; i++)
        if (i != CURVE_CURRENT) add_ratio_metric(f, total->policy, i, total->curve[i]);
}

static void advisor_statistics(struct statistics_reader *f)
{
    struct advisor_worker *w = &advising_of(f->server)->worker;

    report_estimates(f, w);
    STATISTIC(f, "advisor_events", LOAD_RELAXED(w->n_events),
              COUNTER("loomcache_advisor_events_total",
                      "Sampled operations that the advisor has simulated."));
    STATISTIC(f, "advisor_dropped_events", LOAD_RELAXED(w->n_dropped),
              COUNTER("loomcache_advisor_dropped_events_total",
                      "Sampled operations that were dropped because the advisor was behind."));
    STATISTIC(f, "advisor_cpu_us", LOAD_RELAXED(w->cpu_ns), .unit = STATISTIC_NS,
              COUNTER("loomcache_advisor_cpu_seconds_total", "CPU time of the advisor's thread."));
    STATISTIC(f, "advisor_memory", LOAD_RELAXED(w->memory_bytes),
              GAUGE("loomcache_advisor_memory_bytes",
                    "Memory of the advisor's simulations, which is outside the memory limit."));
}

/* ---- hooks ----------------------------------------------------------------------------------- */

static int advisor_prepare(struct server *server, struct error *error)
{
    struct advising *advising = advising_of(server);

    pthread_mutex_init(&advising->worker.lock, NULL);
    pthread_cond_init(&advising->worker.woken, NULL);
    pthread_mutex_init(&advising->worker.board.lock, NULL);
    pthread_mutex_init(&advising->recorder.lock, NULL);
    advising->worker.server = server;
    config_lock(server->config);
    advisor_apply_enabled(server, error);
    int rc = config_wrap_error(server->config, "advisor.policies",
                               advisor_check_listed(server, error), error);

    config_unlock(server->config);
    return rc;
}

static int on_peer_estimates(void *board, struct loom_slice message)
{
    board_receive(board, message, clock_boot_ms());
    return 0;
}

static int advisor_attach(struct server *server, struct error *error)
{
    (void)error;
    if (server->cluster != NULL)
        server->broadcast->listen(server->cluster, BROADCAST_ESTIMATES, on_peer_estimates,
                                  &advising_of(server)->worker.board);
    return 0;
}

static void advisor_halt(struct server *server)
{
    struct advising *advising = advising_of(server);

    advisor_worker_stop(&advising->worker);
    trace_recorder_stop(&advising->recorder, LOAD_RELAXED(advising->recorder.client_id));
}

static void advisor_close(struct server *server) { board_free(&advising_of(server)->worker.board); }

static void advisor_tick(struct server *server, uint64_t every_ms)
{
    (void)every_ms;
    if (!LOAD_RELAXED(server->serving) || advising_of(server)->worker.server == NULL) return;
    advisor_worker_tick(&advising_of(server)->worker);
    trace_recorder_tick(&advising_of(server)->recorder);
}

static void advisor_client_closed(struct server *server, uint64_t client_id)
{
    trace_recorder_client_closed(&advising_of(server)->recorder, client_id);
}

static int advisor_reset_stats(struct server *server, struct loop *own)
{
    (void)own;
    advisor_worker_reset(&advising_of(server)->worker);
    return 0;
}

const struct module advisor_module = {
    .name = "advisor",
    .state_bytes = sizeof(struct advising),
    .options = &advisor_options,
    .commands = (const struct command *const[]){advisor_commands, NULL},
    .statistics =
        (const struct statistics_source[]){{STATISTICS_LOOMCACHE, .report = advisor_statistics},
                                           {0}},
    .services =
        (const struct service[]){
            {SERVICE_ADVISOR, &(const struct advisor_service){advisor_worker_has_policies}}, {0}},
    .start = {[MODULE_PREPARE] = advisor_prepare, [MODULE_ATTACH] = advisor_attach},
    .stop = {[MODULE_HALT] = advisor_halt, [MODULE_CLOSE] = advisor_close},
    .tick = advisor_tick,
    .client_closed = advisor_client_closed,
    .reset_stats = advisor_reset_stats,
};
