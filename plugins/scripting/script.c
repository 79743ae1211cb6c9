/* This file starts and ends script runs, enforces the step limit, and provides the host functions
 * of struct loom_script. */
#include "plugins/scripting/script.h"

#include "core/base/log.h"
#include "core/base/mem.h"
#include "core/command/script_host.h"
#include "core/plugin/attribution.h"
#include "core/protocol/reply_parse.h"
#include "core/store/types.h"
#include "plugins/scripting/budget.h"
#include "plugins/scripting/language.h"

/* Steps between two checks for SCRIPT KILL and progress reports, which is about one millisecond. */
#define CHECK_STEPS 250000
#define RECOUNTS_MAX 8u
/* Estimated overhead of a run in steps, in addition to the steps that it counts. */
#define RUN_STEPS 1000

/* ---- steps ----------------------------------------------------------------------------------- */

int script_stop(struct script_run *run, enum script_stop reason)
{
    static const char rest[] = "its earlier writes were not rolled back";
    struct loom_call *call = &run->api_call.public;

    if (run->has_ended) return LOOM_E_CANCELLED;
    run->has_ended = true;
    run->public.steps_due = INT64_MAX;
    if (reason == SCRIPT_NOMEM) loom_reply_nomem(call);
    else if (reason == SCRIPT_KILLED)
        loom_reply_error(call, "ERR Script killed by user with %s KILL...",
                         run->options.is_function ? "FUNCTION" : "SCRIPT");
    else if (reason == SCRIPT_OUT_OF_STEPS)
        loom_reply_error(call, "ERR script step limit exceeded: stopped after %d steps; %s",
                         LOOM_SCRIPT_STEPS, rest);
    else
        loom_reply_error(call, "ERR script data limit exceeded: stopped at %u MiB of new data; %s",
                         BUDGET_BYTES_MAX >> 20, rest);
    return LOOM_E_CANCELLED;
}

static void script_set_due(struct loom_script *script)
{
    script->steps_due = script->steps_left > CHECK_STEPS ? script->steps_left - CHECK_STEPS : 0;
}

static void script_count_from(struct loom_script *script, int64_t n_steps)
{
    struct script_run *run = script_run_of(script);

    if (run->n_commands > 0 || run->has_ended || run->n_recounts == RECOUNTS_MAX) return;
    run->n_recounts++;
    script->steps_left = n_steps < LOOM_SCRIPT_STEPS ? n_steps : LOOM_SCRIPT_STEPS;
    script_set_due(script);
}

static int script_continue(struct loom_script *script)
{
    struct script_run *run = script_run_of(script);
    const struct call *call = run->api_call.call;
    bool is_logged = call->applying && (call->command->flags & COMMAND_WRITE);

    if (run->has_ended || script->steps_left < 0) return script_stop(run, SCRIPT_OUT_OF_STEPS);
    script_set_due(script);
    if (!run->options.only_compiles &&
        !busy_check(&run->busy, call, run->options.is_function, is_logged || run->has_written))
        return script_stop(run, SCRIPT_KILLED);
    /* Report progress to the watchdog. A plugin that counts its steps is bound to finish. */
    attribution_n_returns++;
    stall_report_progress();
    return 0;
}

/* ---- random numbers -------------------------------------------------------------------------- */

/* script_key_state() returns a number that changes when the value of the script's first declared
 * key changes. */
static uint64_t script_key_state(struct script_run *run)
{
    const struct call *call = run->api_call.call;
    struct store_key key;
    uint32_t first;
    uint64_t hash = 0;

    if (command_keys(call->command, call->argc, call->argv, &first, 1) < 1 ||
        call->argv[first].bytes > STORE_KEY_MAX)
        return 0;
    store_key_make(call->store, call->argv[first], call->session->db, &key);
    if (key.partition->index < call_first(call) || key.partition->index >= call_end(call)) return 0;
    loom_entry *entry = partition_find(&key, STORE_PEEK);

    if (entry == NULL) return 0;
    if (loom_entry_type(entry) == LOOM_TYPE_OBJECT) return object_of(entry)->generation + 1;
    if (value_hash(key.partition, entry, 0, &hash) != 0) script_stop(run, SCRIPT_NOMEM);
    return hash;
}

/* script_seed() returns a deterministic random seed. The scripts of one log entry share a
 * timestamp, so the seed also depends on the arguments and the data. */
static uint64_t script_seed(struct loom_script *script)
{
    struct script_run *run = script_run_of(script);
    const struct call *call = run->api_call.call;
    uint64_t seed = run->is_replayed ? script_key_state(run) : run->buffers->n_runs;

    seed = hash_key(&call->now_ms, sizeof call->now_ms, 0, seed);
    for (uint32_t i = 1; i < call->argc; i++)
        seed = hash_key(call->argv[i].at, call->argv[i].bytes, 0, seed);
    return seed;
}

static void script_reseed(struct loom_script *script, uint64_t seed)
{
    random_seed(&script_run_of(script)->api_call.random, seed);
    script_run_of(script)->api_call.seeded = true;
}

/* ---- replies --------------------------------------------------------------------------------- */

static void script_pass(struct loom_script *script, struct loom_span *reply)
{
    struct loom_call *call = &script_run_of(script)->api_call.public;
    struct loom_element e;

    for (int64_t n_left = 1; n_left > 0; n_left--) {
        bool is_array = reply->bytes > 0 && *reply->at == LOOM_ARRAY;

        reply_parse_next(reply, &e);
        if (e.kind == LOOM_ARRAY || e.kind == LOOM_SET || e.kind == LOOM_MAP) {
            call->host->reply_begin(call, e.kind, (uint64_t)e.n);
            n_left += e.kind == LOOM_MAP ? 2 * e.n : e.n;
        } else if (e.kind == LOOM_NULL) {
            call->host->reply_null(call, is_array ? LOOM_ARRAY : LOOM_BULK);
        } else if (e.kind == LOOM_INT) {
            loom_reply_int(call, e.n);
        } else if (e.kind == LOOM_BOOL) {
            loom_reply_bool(call, e.n != 0);
        } else {
            call->host->reply_bytes(call, e.kind, e.text.at, e.text.bytes);
        }
    }
}

/* ---- other host functions -------------------------------------------------------------------- */

static bool script_has_command(struct loom_script *script, struct loom_span command)
{
    return command_find_in(slice_of(command.at, command.bytes),
                           script_run_of(script)->api_call.call->executor->epochs) != NULL;
}

static void script_log(struct loom_script *script, enum loom_log_level level, const char *line)
{
    if (script_run_of(script)->api_call.call->executor->owner == NULL) return;
    if (level >= LOOM_LOG_WARN) LOG_WARN("script", "%s", line);
    else if (level == LOOM_LOG_INFO) LOG_INFO("script", "%s", line);
    else LOG_DEBUG("script", "%s", line);
}

static void *script_alloc(struct loom_heap *heap, size_t bytes)
{
    (void)heap;
    return mem_alloc(MEM_OTHER, bytes);
}

static void script_free(struct loom_heap *heap, void *at, size_t bytes)
{
    (void)heap, (void)bytes;
    mem_free(MEM_OTHER, at);
}

/* ---- a run ----------------------------------------------------------------------------------- */

bool script_begin(struct script_run *run, struct call *call, uint8_t set,
                  struct script_options options)
{
    static struct loom_heap heap = {sizeof heap, script_alloc, script_free, NULL, NULL};
    const struct session *client = call->session;
    struct executor *x = call->executor;

    if (!options.only_compiles && !budget_admits(call, &options)) return false;
    if (x->script == NULL && (x->script = mem_zalloc(MEM_BUFFER, sizeof *x->script)) == NULL)
        return call_failed(call, LOOM_E_NOMEM);
    memset(run, 0, offsetof(struct script_run, refusal));
    run->public = (struct loom_script){.struct_size = sizeof run->public,
                                       .is_restricted = client->permissions != NULL,
                                       .steps_left = LOOM_SCRIPT_STEPS,
                                       .heap = &heap,
                                       .run = script_call,
                                       .take = reply_parse_next,
                                       .pass = script_pass,
                                       .knows = script_has_command,
                                       .may_run = script_may_call,
                                       .go_on = script_continue,
                                       .count_from = script_count_from,
                                       .seed = script_reseed,
                                       .log = script_log};
    command_api_call_begin(&run->api_call, call, set);
    run->api_call.public.script = &run->public;
    run->api_call.public.n_keys = 0;
    /* Always use RESP2, because the log does not record the client's protocol version. */
    run->api_call.public.resp3 = false;
    run->options = options;
    run->buffers = x->script;
    run->buffers->n_runs++;
    run->is_replayed = call->applying && !options.read_only && !options.only_compiles;
    run->session = (struct session){.db = client->db,
                                    .permissions = client->permissions,
                                    .authenticated = true,
                                    .no_touch = client->no_touch,
                                    .one_db = client->one_db};
    script_set_due(&run->public);
    stall_expect();
    budget_open(run);
    return true;
}

void script_end(struct script_run *run)
{
    const struct reply *reply = run->api_call.call->reply;
    struct script_buffers *b = run->buffers;

    budget_close(run);
    busy_leave(&run->busy);
    command_api_call_end(&run->api_call);
    run->api_call.call->executor->error_is_counted = run->has_counted_error &&
                                                     reply->bytes > run->api_call.reply_start &&
                                                     reply->at[run->api_call.reply_start] == '-';
    /* Resetting the replies releases their blobs and any large buffers. */
    for (size_t i = 0; i < 2; i++) {
        reply_begin(&b->replies[i].result, 2, 0);
        if (b->replies[i].text.at != NULL) reply_begin(&b->replies[i].text, 2, 0);
    }
    b->n_steps += (uint64_t)(LOOM_SCRIPT_STEPS - run->public.steps_left + RUN_STEPS);
    /* Report progress between runs too, because one log entry may contain thousands of short
     * scripts. */
    if (b->n_steps > CHECK_STEPS) {
        b->n_steps = 0;
        stall_report_progress();
    }
}

static void script_buffers_free(struct script_buffers *buffers)
{
    for (size_t i = 0; i < 2; i++) {
        reply_free(&buffers->replies[i].result);
        reply_free(&buffers->replies[i].text);
    }
    mem_free(MEM_BUFFER, buffers);
}

static void script_run_command(struct call *call)
{
    const struct script_options options = {.read_only = !(call->command->flags & COMMAND_WRITE),
                                           .is_full = script_is_full(call)};
    struct script_run run;

    if (!script_begin(&run, call, call->command->set, options)) return;
    command_api_enter(&run.api_call);
    script_end(&run);
}

void script_host_install(void)
{
    static const struct script_host host = {.register_language = language_register,
                                            .run_command = script_run_command,
                                            .random_seed = script_seed,
                                            .free_buffers = script_buffers_free};

    script_host = &host;
}
