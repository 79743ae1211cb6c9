/* This file checks and executes the commands that a script calls. */
#include <stdio.h>

#include "core/base/clock.h"
#include "core/command/pending_reply.h"
#include "core/command/stats.h"
#include "core/store/pool.h"
#include "plugins/internal/acl/renames.h"
#include "plugins/internal/common/command_helpers.h"
#include "plugins/internal/common/command_properties.h"
#include "plugins/internal/scripting/script.h"

bool (*script_audit_flush)(const struct call *call);

/* ---- may it run? ----------------------------------------------------------------------------- */

static bool nested_is(const struct command *def, const char *name)
{
    return strcmp(def->name, name) == 0;
}

/* nested_is_wait() returns true for WAIT and WAITAOF. In a script they return 0 immediately,
 * because a script cannot block and its writes have not been replicated yet. */
static bool nested_is_wait(const struct command *def)
{
    return nested_is(def, "wait") || nested_is(def, "waitaof");
}

/* nested_is_callable() returns true if a script may call a command that accesses no keys. Such a
 * command must need no connection, and must not wait for a thread that may need a partition. */
static bool nested_is_callable(const struct call *call, const struct command *def)
{
    static const char *const anywhere[] = {"time", "select", "ping", "echo", "wait", "waitaof"};
    static const char *const on_server[] = {
        "asking", "cluster",    "command", "commandlog", "info",      "lastsave", "lolwut",
        "memory", "pfselftest", "pubsub",  "readonly",   "readwrite", "slowlog"};
    const struct loom_slice parent = slice_of(def->name, strcspn(def->name, "|"));

    if (def->run == cmd_help) return true;
    for (size_t i = 0; i < sizeof anywhere / sizeof *anywhere; i++)
        if (slice_is(parent, anywhere[i])) return true;
    if (server_of(call) == NULL || (slice_is(parent, "cluster") && (def->flags & COMMAND_ADMIN)))
        return false;
    for (size_t i = 0; i < sizeof on_server / sizeof *on_server; i++)
        if (slice_is(parent, on_server[i])) return true;
    return false;
}

/* nested_refusal() returns an error message if the command may not run in this script, and NULL
 * otherwise. */
static const char *nested_refusal(const struct script_run *run, const struct command *def)
{
    const struct call *call = run->api_call.call;

    if ((def->flags & (COMMAND_NO_SCRIPT | COMMAND_NO_MULTI | COMMAND_UNLOCKED)) ||
        (!(def->flags & (COMMAND_READ | COMMAND_WRITE | COMMAND_PUBLISHES)) &&
         !nested_is_callable(call, def)))
        return "This command is not allowed from script";
    if (run->options.read_only && (def->flags & (COMMAND_WRITE | COMMAND_PUBLISHES)))
        return "Write commands are not allowed from read-only scripts.";
    return NULL;
}

/* nested_translate() gives the call the original name of its command. It returns false if the name
 * selects none, or if it has stopped the script for lack of memory. */
static __attribute__((cold)) bool nested_translate(struct script_run *run, struct call *call)
{
    const struct command *def = renames_find(call->argv[0]);
    const size_t bytes = call->argc * sizeof *call->argv;

    if (def == NULL || slice_is(call->argv[0], def->name)) return def != NULL;
    reply_begin(&run->buffers->renamed_argv, 2, 0);
    struct loom_slice *argv = (void *)reply_reserve(&run->buffers->renamed_argv, bytes);

    if (argv == NULL) {
        script_stop(run, UNIT_NOMEM);
        return false;
    }
    call->argv = memcpy(argv, call->argv, bytes);
    argv[0] = slice_of_text(def->name);
    return true;
}

/* nested_find() sets call->command and checks the number of arguments. It returns an error message,
 * or NULL on success. */
static const char *nested_find(struct script_run *run, struct call *call)
{
    if (call->argc == 0) return "Please specify at least one argument for this call";
    if (call->argc > LOOM_SCRIPT_ARGS) return "Too many arguments for a command from script";
    if (!renames_exist || nested_translate(run, call))
        call->command = command_find_in(call->argv[0], call->executor->epochs);
    if (call->command == NULL) return "Unknown command called from script";
    if ((call->command->flags & COMMAND_SUBCOMMANDS) && call->argc > 1) {
        const struct command *child = command_child(call->command, call->argv[1]);

        if (child != NULL && command_is_active(child, call->executor->epochs))
            call->command = child;
    }
    return command_takes(call->command, call->argc)
               ? NULL
               : "Wrong number of args calling command from script";
}

static bool nested_is_allowed(struct script_run *run, const struct call *call, struct refusal *ret)
{
    const struct permissions *permissions = run->session.permissions;

    if (permissions == NULL) return true;
    return permissions_allow(permissions, call->command, call->argc, call->argv, run->session.db,
                             ret);
}

/* nested_authorize() checks the command against the ACL permissions of the script's caller. It
 * returns an error message, or NULL if the command is allowed. */
static const char *nested_authorize(struct script_run *run, const struct call *call)
{
    const struct execute_hooks *hooks = &call->executor->hooks;
    struct refusal refusal;

    if (nested_is_allowed(run, call, &refusal)) return NULL;
    if (hooks->refused != NULL && !run->is_repeating) hooks->refused(run->api_call.call, &refusal);
    return refusal_text(&refusal, run->session.permissions, false, run->refusal);
}

/* nested_check_follower() ends a script on a follower before it writes or publishes. */
static const char *nested_check_follower(struct script_run *run, const struct command *def)
{
    if (!script_is_on_follower() || !(def->flags & (COMMAND_WRITE | COMMAND_PUBLISHES)))
        return NULL;
    script_move(run, SCRIPT_NEEDS_TO_WRITE, 0);
    return "Write commands are not allowed on a follower";
}

/* nested_audit() records a flush before it runs, like that of a client. A loop of flushes must not
 * displace other events, so a script gets at most one for FLUSHDB and one for FLUSHALL. */
static const char *nested_audit(struct script_run *run, const struct call *call)
{
    if (!command_is_flush(call->command) || script_audit_flush == NULL || script_is_preview() ||
        (run->flush != NULL && (run->flush == call->command || run->flush->shape == SHAPE_ALL_DBS)))
        return NULL;
    run->may_not_flush = run->may_not_flush || !script_audit_flush(call);
    if (run->may_not_flush) return "Cannot write the audit log, and audit.required is set";
    run->flush = call->command;
    return NULL;
}

/* ---- running it ------------------------------------------------------------------------------ */

/* nested_prepare() sets (`on`) or restores the partitions' flags around a command. A script that
 * has already written to a pool may exceed its limit, so that its next write is not refused and
 * none of its keys is evicted while it runs. server.transaction_max limits it instead. */
static void nested_prepare(const struct script_run *run, const struct call *call, bool on)
{
    for (uint32_t i = 0; i < call->n_keys; i++) {
        struct partition *p = call->keys[i].partition;

        p->borrows = !on ? 0 : run->options.allows_oom ? UINT32_MAX : run->written_pools;
    }
}

static bool nested_is_full(const struct script_run *run, const struct call *call)
{
    const struct pool *pool = store_pool(call->store, call->session->db);

    return !(run->written_pools & pool->bit) && pool_is_full(pool);
}

/* nested_answer() replies to commands that the host answers without executing them. It returns true
 * if it has replied. As in Valkey, the time stands still during a script. */
static bool nested_answer(struct script_run *run, struct call *call)
{
    const struct command *def = call->command;

    if (call->n_keys == 0 && nested_is(def, "time")) {
        uint64_t *time_us = script_scope != NULL ? &script_scope->history.time_us : &run->time_us;

        if (*time_us == 0) script_locks_note_time(*time_us = clock_unix_us());
        reply_array(call->reply, 2);
        reply_bulk_int(call->reply, (int64_t)(*time_us / 1000000));
        reply_bulk_int(call->reply, (int64_t)(*time_us % 1000000));
    } else if (call->n_keys == 0 && nested_is_wait(def)) {
        const char *none = nested_is(def, "wait") ? ":0\r\n" : "*2\r\n:0\r\n:0\r\n";

        reply_raw(call->reply, none, strlen(none));
    } else if ((def->flags & COMMAND_GROWS) && !run->options.allows_oom &&
               nested_is_full(run, call)) {
        call_failed(call, LOOM_E_NOSPACE);
    } else {
        return false;
    }
    return true;
}

/* nested_execute() reports a slow command under the name of the script's client. Like the executor,
 * it times a fast command only if the threshold is low. */
static void nested_execute(const struct script_run *run, struct call *call)
{
    const struct call *outer = run->api_call.call;
    uint64_t slow_ns = LOAD_RELAXED(call->executor->slow_ns);
    bool is_timed = !(call->command->flags & COMMAND_FAST) || slow_ns < EXECUTE_TIME_ALL_NS;
    uint64_t start_ns = is_timed ? clock_monotonic_ns() : 0;

    execute_locked(call->executor, call);
    uint64_t ns = is_timed ? clock_monotonic_ns() - start_ns : 0;

    if (!is_timed || ns < slow_ns) return;
    struct call reported = *call;

    reported.session = outer->session;
    reported.detached = outer->detached;
    filters_report_slow(&reported, ns);
}

/* nested_run() runs the command, and stops the script if it has reached a limit. The reply may be
 * as large as a reply to a client. */
static void nested_run(struct script_run *run, struct call *call)
{
    const struct reply *result = call->reply;
    struct executor *x = call->executor;

    reply_begin(call->reply, call->session->proto, pending_reply_limit());
    if (!nested_answer(run, call)) {
        /* A forwarded script may be tracked or monitored although no local client is. */
        if ((store_writer.tracks || store_writer.is_monitored) && !filters_enabled(&x->filters))
            FILTERS_NOTIFY(&x->filters, nested, call);
        nested_prepare(run, call, true);
        nested_execute(run, call);
        nested_prepare(run, call, false);
    }
    enum unit_stop stop = unit_after_command(call->command);

    if (stop == UNIT_RUNS && (result->failed || x->n_nomem != run->n_nomem)) stop = UNIT_NOMEM;
    if (stop != UNIT_RUNS) script_stop(run, stop);
    else if ((call->command->flags & COMMAND_WRITE) && *result->at != '-' &&
             script_locks_check_growth(run))
        run->written_pools |= store_pool(call->store, call->session->db)->bit;
}

/* ---- its reply ------------------------------------------------------------------------------- */

/* result_flatten() copies a reply that references blobs into one buffer. */
static void result_flatten(const struct reply *result, struct reply *to)
{
    struct iovec iovecs[64];

    reply_begin(to, 2, 0);
    while (to->failed == REPLY_NO_FAILURE && to->bytes < reply_waiting(result)) {
        size_t n = reply_iovecs(result, to->bytes, iovecs, 64);

        for (size_t i = 0; i < n; i++) reply_raw(to, iovecs[i].iov_base, iovecs[i].iov_len);
    }
}

/* nested_result() returns the command's reply as one contiguous buffer. */
static int nested_result(struct script_run *run, const struct call *call, struct loom_slice *ret)
{
    struct reply *text = &script_reply_of(run)->text;

    if (run->has_ended) return LOOM_E_CANCELLED;
    if (call->reply->n_blobs > 0) result_flatten(call->reply, text);
    else text = call->reply;
    *ret = (struct loom_slice){text->at, text->bytes};
    return text->failed == REPLY_NO_FAILURE ? 0 : script_stop(run, UNIT_NOMEM);
}

/* ---- for the script -------------------------------------------------------------------------- */

static struct call nested_make(struct script_run *run, uint32_t argc, const struct loom_slice *argv)
{
    const struct call *outer = run->api_call.call;

    return (struct call){.executor = outer->executor,
                         .store = outer->store,
                         .session = &run->session,
                         .reply = &script_reply_of(run)->result,
                         .argc = argc,
                         .argv = argv,
                         .now_ms = outer->now_ms,
                         .first_partition = outer->first_partition,
                         .n_partitions = outer->n_partitions,
                         .locked = true,
                         .is_from_script = true,
                         .detached = true};
}

void script_count_error(struct script_run *run)
{
    if (run->last_error[0] == '\0') return;
    stats_count_error(run->api_call.call->executor, NULL,
                      slice_of(run->last_error, strlen(run->last_error)));
    run->last_error[0] = '\0';
}

/* nested_count() updates the command statistics of the node that runs the script. result.data is
 * NULL if the command was refused. The command's time is attributed to the script. */
static void nested_count(struct script_run *run, const struct call *call, struct loom_slice result)
{
    struct loom_slice error = {0};

    if (run->is_repeating) return;
    if (script_scope != NULL) script_scope->history.n_commands = script_scope->n_commands;
    if (result.data == NULL) error = slice_of("ERR", 3);
    else if (*result.data == '-') error = slice_of(result.data + 1, result.len - 1);
    bool is_oom = error.len > 4 && memcmp(error.data, "OOM ", 4) == 0;

    if (call->command != NULL) {
        struct command_stats *stats = &call->executor->stats[command_stats_index(call->command)];
        bool has_run = result.data != NULL && !is_oom;

        if (has_run) METRIC_ADD(stats->calls, 1);
        else METRIC_ADD(stats->rejected, 1);
        if (has_run && error.data != NULL) METRIC_ADD(stats->failed, 1);
    }
    script_count_error(run);
    if (error.data != NULL)
        snprintf(run->last_error, sizeof run->last_error, "%.*s",
                 CMD_SHOWN(error, sizeof run->last_error - 1));
}

int script_may_call(struct loom_script *script, uint32_t argc, const struct loom_slice *argv)
{
    struct script_run *run = script_run_of(script);
    struct call call = nested_make(run, argc, argv);
    /* A script may never call LOOM.ONCE. */
    bool may = nested_find(run, &call) == NULL && call.command->shape != SHAPE_WRAPPER &&
               nested_is_allowed(run, &call, &(struct refusal){0});

    return run->has_ended ? LOOM_E_CANCELLED : may;
}

int script_call(struct loom_script *script, uint32_t argc, const struct loom_slice *argv,
                bool resp3, struct loom_slice *ret)
{
    struct script_run *run = script_run_of(script);

    run->n_commands++;
    run->session.proto = resp3 ? 3 : 2;
    if (run->has_ended) return LOOM_E_CANCELLED;
    struct call call = nested_make(run, argc, argv);
    const char *error = run->options.only_compiles ? "No command runs while code is compiled"
                                                   : nested_find(run, &call);

    bool is_denied = false;

    run->is_repeating =
        script_scope != NULL && (script_scope->is_preview ||
                                 ++script_scope->n_commands <= script_scope->history.n_commands);
    if (error == NULL) error = nested_refusal(run, call.command);
    if (error == NULL) is_denied = (error = nested_authorize(run, &call)) != NULL;
    if (error == NULL) error = script_check_keys(run, &call);
    if (error == NULL) error = nested_check_follower(run, call.command);
    if (error != NULL) script->poll(script);
    else if (!run->has_ended) script_locks_extend(run, &call);
    if (run->has_ended) return LOOM_E_CANCELLED;
    if (error == NULL) error = nested_audit(run, &call);
    if (error != NULL) {
        nested_count(run, &call, (struct loom_slice){0});
        *ret = (struct loom_slice){error, strlen(error)};
        return is_denied ? LOOM_E_DENIED : LOOM_E_INVALID;
    }
    call.suppress_events = run->is_repeating;
    nested_run(run, &call);
    int rc = nested_result(run, &call, ret);

    if (rc == 0) nested_count(run, &call, *ret);
    return rc;
}
