/* This file starts and ends script runs, and provides the host functions
 * of struct loom_script. */
#include "plugins/internal/scripting/script.h"

#include "core/base/clock.h"
#include "core/base/log.h"
#include "core/base/mem.h"
#include "core/base/mem_limit.h"
#include "core/base/pause_point.h"
#include "core/command/script_host.h"
#include "core/protocol/reply_reader.h"
#include "plugins/internal/acl/renames.h"
#include "plugins/internal/common/command_helpers.h"
#include "plugins/internal/scripting/language.h"

#define ANNOUNCE_EVERY_MS 100u

/* The time at which this thread last announced its script to other nodes, or 0 if it has not. */
static thread_local uint64_t announced_ms;
/* The atomic sum of account_memory(). MEM_SCRIPT also counts source texts, which must be kept. */
static uint64_t languages_bytes;

/* ---- polling --------------------------------------------------------------------------------- */

int script_stop(struct script_run *run, enum unit_stop reason)
{
    if (run->has_ended) return LOOM_E_CANCELLED;
    run->has_ended = true;
    if (run->unit.stop == UNIT_RUNS) run->unit.stop = reason;
    /* The script must see a failed call. unit_end() writes the real error. */
    loom_reply_error(&run->api_call.public, "ERR script stopped");
    return LOOM_E_CANCELLED;
}

bool script_move(struct script_run *run, enum script_need need, uint16_t slot)
{
    if (script_scope == NULL || run->unit.stop != UNIT_RUNS) return false;
    for (const struct unit *u = &run->unit; u != NULL; u = u->outer)
        if (u->has_savepoint && !effects_can_roll_back(&u->savepoint)) return false;
    script_scope->need = need;
    script_scope->slot = slot;
    script_stop(run, UNIT_MOVED);
    return true;
}

static int script_poll(struct loom_script *script)
{
    enum unit_stop stop = unit_poll();

    return stop != UNIT_RUNS ? script_stop(script_run_of(script), stop) : 0;
}

static bool script_must_stop(struct loom_script *script)
{
    return script_run_of(script)->has_ended || unit_must_stop();
}

static void script_roll_back(struct loom_script *script)
{
    const struct unit *unit = &script_run_of(script)->unit;

    if (unit->has_savepoint) effects_roll_back(&unit->savepoint);
}

void script_announce(struct server *server)
{
    if (server->cluster == NULL || unit_current == NULL || unit_current->kind < UNIT_SCRIPT) return;
    uint64_t now_ms = clock_boot_ms();

    if (announced_ms != 0 && now_ms < announced_ms + ANNOUNCE_EVERY_MS) return;
    announced_ms = now_ms;
    busy_announce(server);
}

/* ---- random numbers -------------------------------------------------------------------------- */

static uint64_t script_seed(struct loom_script *script)
{
    uint64_t now_ns = clock_monotonic_ns();

    if (script_scope != NULL && script_scope->history.seed != 0)
        return hash_key(&script_scope->history.seed, sizeof(uint64_t), 0, ++script_scope->n_seeds);
    return hash_key(&now_ns, sizeof now_ns, 0, script_run_of(script)->buffers->n_runs);
}

static void script_reseed(struct loom_script *script, uint64_t seed)
{
    random_seed(&script_run_of(script)->api_call.random, seed);
    script_run_of(script)->api_call.seeded = true;
}

/* ---- replies --------------------------------------------------------------------------------- */

static void script_next_item(struct loom_slice *reply, struct loom_reply_item *ret)
{
    struct loom_slice rest = *reply;
    const struct reply_token token = reply_read(&rest);

    ASSERT(reply_token_is_valid(token));
    *reply = rest;
    ret->kind = (enum loom_reply)token.type;
    ret->n = token.n;
    ret->text = token.text;
}

static void script_forward_reply(struct loom_script *script, struct loom_slice *reply)
{
    struct loom_call *call = &script_run_of(script)->api_call.public;
    struct loom_reply_item e;

    for (int64_t n_left = 1; n_left > 0; n_left--) {
        bool is_array = reply->len > 0 && *reply->data == LOOM_REPLY_ARRAY;

        script_next_item(reply, &e);
        if (e.kind == LOOM_REPLY_ARRAY || e.kind == LOOM_REPLY_SET || e.kind == LOOM_REPLY_MAP) {
            call->host->reply_begin(call, e.kind, (uint64_t)e.n);
            n_left += e.kind == LOOM_REPLY_MAP ? 2 * e.n : e.n;
        } else if (e.kind == LOOM_REPLY_NULL) {
            call->host->reply_null(call, is_array ? LOOM_REPLY_ARRAY : LOOM_REPLY_BULK);
        } else if (e.kind == LOOM_REPLY_INT) {
            loom_reply_int(call, e.n);
        } else if (e.kind == LOOM_REPLY_BOOL) {
            loom_reply_bool(call, e.n != 0);
        } else {
            call->host->reply_bytes(call, e.kind, e.text.data, e.text.len);
        }
    }
}

/* ---- other host functions -------------------------------------------------------------------- */

static bool script_has_command(struct loom_script *script, struct loom_slice command)
{
    const struct command *def = renames_find(command);

    return def != NULL &&
           command_is_active(def, script_run_of(script)->api_call.call->executor->epochs);
}

/* is_new_line() returns false for a line that another attempt of the script logs. */
static bool is_new_line(struct script_scope *scope)
{
    if (scope->is_preview || scope->need != SCRIPT_NEEDS_NOTHING ||
        ++scope->n_lines <= scope->history.n_lines)
        return false;
    scope->history.n_lines = scope->n_lines;
    return true;
}

static void script_log(struct loom_script *script, enum loom_log_level level, const char *line)
{
    if (script_scope != NULL && !is_new_line(script_scope)) return;
    if (script_run_of(script)->api_call.call->executor->owner == NULL) return;
    if (level >= LOOM_LOG_WARN) LOG_WARN("script", "%s", line);
    else if (level == LOOM_LOG_INFO) LOG_INFO("script", "%s", line);
    else LOG_DEBUG("script", "%s", line);
    PAUSE_POINT("pause-script-after-log");
}

bool script_memory_is_scarce(void) { return !mem_is_available(2 * LOAD_RELAXED(languages_bytes)); }

static int script_account_memory(int64_t bytes)
{
    if (bytes == 0) return script_memory_is_scarce() ? LOOM_E_NOMEM : 0;
    if (bytes < 0) mem_charge(MEM_SCRIPT, bytes);
    else if (!mem_try_charge(MEM_SCRIPT, (size_t)bytes)) return LOOM_E_NOMEM;
    __atomic_fetch_add(&languages_bytes, (uint64_t)bytes, __ATOMIC_RELAXED);
    return 0;
}

static void *script_alloc(struct loom_heap *heap, size_t bytes)
{
    (void)heap;
    return mem_alloc(MEM_SCRIPT, bytes);
}

static void script_free(struct loom_heap *heap, void *at, size_t bytes)
{
    (void)heap, (void)bytes;
    mem_free(MEM_SCRIPT, at);
}

/* ---- a run ----------------------------------------------------------------------------------- */

/* follower_may_run() returns false, after noting why, if the script must go to the leader. */
static bool follower_may_run(struct call *call, struct script_options options)
{
    if (options.declares_writes) script_scope->need = SCRIPT_NEEDS_TO_WRITE;
    else if (!script_scope->is_readable(script_scope->arg))
        script_scope->need = SCRIPT_NEEDS_LEADER;
    return script_scope->need == SCRIPT_NEEDS_NOTHING ||
           call_error(call, "the script must run on the leader");
}

struct script_buffers *script_buffers_of(struct executor *x)
{
    if (x->script == NULL) x->script = mem_zalloc(MEM_BUFFER, sizeof *x->script);
    return x->script;
}

/* A script that only reads needs a savepoint to hold the events for its misses, if it may run
 * again. */
static bool needs_savepoint(const struct script_run *run, const struct call *call)
{
    if (run->options.only_compiles) return false;
    if (!run->options.read_only && !script_is_on_follower()) return true;
    return run->locks != NULL &&
           observer_is_enabled(store_partition(call->store, call_first(call)), EVENT_MISS);
}

bool script_begin(struct script_run *run, struct call *call, uint8_t set,
                  struct script_options options)
{
    static struct loom_heap heap = {
        .struct_size = sizeof heap, .alloc = script_alloc, .free = script_free};
    const struct session *client = call->session;
    struct executor *x = call->executor;

    if (script_is_on_follower() && !follower_may_run(call, options)) return false;
    if (script_buffers_of(x) == NULL) return call_failed(call, LOOM_E_NOMEM);
    memset(run, 0, offsetof(struct script_run, refusal));
    run->public = (struct loom_script){.struct_size = sizeof run->public,
                                       .is_restricted = client->permissions != NULL,
                                       .heap = &heap,
                                       .call = script_call,
                                       .next_item = script_next_item,
                                       .forward_reply = script_forward_reply,
                                       .command_exists = script_has_command,
                                       .acl_check = script_may_call,
                                       .poll = script_poll,
                                       .must_stop = script_must_stop,
                                       .seed = script_reseed,
                                       .log = script_log,
                                       .roll_back = script_roll_back,
                                       .account_memory = script_account_memory};
    command_api_call_begin(&run->api_call, call, set);
    run->api_call.public.script = &run->public;
    run->api_call.public.n_keys = 0;
    run->n_nomem = x->n_nomem;
    run->options = options;
    run->buffers = x->script;
    run->buffers->n_runs++;
    run->locks = run->buffers->locks;
    run->session = (struct session){.db = client->db,
                                    .permissions = client->permissions,
                                    .authenticated = true,
                                    .no_touch = client->no_touch};
    stall_expect();
    unit_begin(&run->unit, call, options.is_function ? UNIT_FUNCTION : UNIT_SCRIPT,
               needs_savepoint(run, call));
    return true;
}

/* SCRIPT KILL has replied OK, so a script that had a conflict before it noticed must not run
 * again. */
static void reply_killed(struct script_run *run)
{
    run->locks->has_conflict = false;
    run->unit.stop = UNIT_KILLED;
    unit_reply_stopped(&run->unit, run->api_call.reply_start, true);
}

void script_end(struct script_run *run)
{
    const struct call *call = run->api_call.call;
    const size_t start = run->api_call.reply_start;
    struct script_buffers *b = run->buffers;

    command_api_call_end(&run->api_call);
    if (!call->detached) METRIC_ADD(call->session->n_commands, run->n_commands);
    if (call->executor->n_nomem != run->n_nomem) script_stop(run, UNIT_NOMEM);
    if (script_is_preview() && run->unit.stop == UNIT_RUNS) {
        script_roll_back(&run->public);
        script_scope->is_preview = false;
    }
    if (unit_end(&run->unit, start) != UNIT_RUNS) run->api_call.failed = true;
    if (run->locks != NULL && run->locks->has_conflict && run->unit.slow.is_killed)
        reply_killed(run);
    if (call->reply->bytes == start || call->reply->at[start] != '-') script_count_error(run);
    if (announced_ms != 0) busy_announce(server_of(call));
    announced_ms = 0;
    /* Resetting the replies releases their blobs and any large buffers. */
    for (size_t i = 0; i < 2; i++) {
        reply_begin(&b->replies[i].result, 2, 0);
        if (b->replies[i].text.at != NULL) reply_begin(&b->replies[i].text, 2, 0);
    }
}

static void script_buffers_trim(struct script_buffers *buffers)
{
    for (struct recent_item *at = buffers->recent; at < buffers->recent + SCRIPT_RECENT_MAX; at++) {
        metadata_drop(at->item);
        at->item = NULL;
    }
}

static void script_buffers_free(struct script_buffers *buffers)
{
    script_buffers_trim(buffers);
    for (size_t i = 0; i < 2; i++) {
        reply_free(&buffers->replies[i].result);
        reply_free(&buffers->replies[i].text);
    }
    reply_free(&buffers->renamed_argv);
    mem_free(MEM_BUFFER, buffers);
}

static void script_run_command(struct call *call)
{
    bool writes = call->command->flags & COMMAND_WRITE;
    const struct script_options options = {.read_only = !writes, .declares_writes = writes};
    struct script_run run;

    if (!script_begin(&run, call, call->command->set, options)) return;
    command_api_enter(&run.api_call);
    script_end(&run);
}

const struct script_host scripting_host = {.register_language = language_register,
                                           .execute = script_locks_execute,
                                           .history_of = script_locks_history_of,
                                           .trim_buffers = script_buffers_trim,
                                           .run_command = script_run_command,
                                           .random_seed = script_seed,
                                           .free_buffers = script_buffers_free};
