/* This file checks and executes the commands that a script calls. A script can catch the error
 * texts in this file and store them, so they must be identical on every replica. */
#include <stdlib.h>

#include "core/base/mem.h"
#include "core/command/call.h"
#include "core/command/stats.h"
#include "core/protocol/reply_parse.h"
#include "core/store/logged.h"
#include "plugins/acl/category.h"
#include "plugins/scripting/budget.h"

/* These costs in steps determine how log entries are applied, so they must be the same on every
 * replica. */
#define COMMAND_STEPS 100
/* For each argument, a permission check costs one step per this many bytes of the user's rules. */
#define PERMISSIONS_STEP_BYTES 16
#define ALL_KEYS_STEPS 100000

/* Before a command that costs more steps than this, the thread announces that it will be busy. */
#define EXPENSIVE_STEPS 2000000
/* The size limit of a nested reply. A larger reply also exceeds the remaining steps, so the exact
 * point of truncation cannot affect the result. */
#define RESULT_BYTES_MAX(n_steps) ((size_t)(n_steps) * LOOM_SCRIPT_STEP_BYTES + 4096)

/* ---- may it run? ----------------------------------------------------------------------------- */

static bool nested_is(const struct command *def, const char *name)
{
    return strcmp(def->name, name) == 0;
}

/* nested_is_wide() returns true if the command may access all partitions, as KEYS and FLUSHALL
 * do. */
static bool nested_is_wide(const struct command *def)
{
    return def->flags & (COMMAND_ALL_KEYS | COMMAND_OWN_LOCKS);
}

/* nested_is_local() returns true if the command's reply depends on one node's hash tables, eviction
 * policy or memory. */
static bool nested_is_local(const struct command *def)
{
    return nested_is(def, "scan") || nested_is(def, "randomkey") || nested_is(def, "dbsize") ||
           strncmp(def->name, "object|", 7) == 0 || strncmp(def->name, "memory|", 7) == 0;
}

/* nested_is_wait() returns true for WAIT and WAITAOF. In a script they return 0 immediately,
 * because a script cannot block and its writes have not been replicated yet. */
static bool nested_is_wait(const struct script_run *run, const struct command *def)
{
    return !run->options.is_old && (nested_is(def, "wait") || nested_is(def, "waitaof"));
}

/* nested_refusal() returns an error message if the command may not run in this script, and NULL
 * otherwise. */
static const char *nested_refusal(const struct script_run *run, const struct command *def)
{
    const struct call *call = run->api_call.call;

    if (!(def->flags & (COMMAND_READ | COMMAND_WRITE | COMMAND_PUBLISHES))) {
        bool is_pure = nested_is(def, "time") || nested_is(def, "select") ||
                       nested_is(def, "ping") || nested_is(def, "echo") || nested_is_wait(run, def);

        return is_pure ? NULL : "This command is not allowed from script";
    }
    if ((def->flags & (COMMAND_NO_SCRIPT | COMMAND_NO_MULTI)) ||
        (nested_is_wide(def) && nested_is(def, "swapdb")))
        return "This command is not allowed from script";
    if (run->options.read_only && (def->flags & (COMMAND_WRITE | COMMAND_PUBLISHES)))
        return "Write commands are not allowed from read-only scripts.";
    if (run->is_replayed && !(def->flags & COMMAND_WRITE) && nested_is_local(def))
        return "This command is not allowed from a script that goes into the log, since its answer "
               "differs between nodes and restarts: use EVAL_RO, or the flag no-writes";
    if (nested_is_wide(def) && !(def->flags & COMMAND_SCRIPT) &&
        call_end(call) - call_first(call) < store_n_partitions(call->store))
        return "This command is not allowed from script: it is about all keys, and this cluster "
               "has several Raft groups";
    return NULL;
}

/* nested_find() sets call->command and checks the number of arguments. It returns an error message,
 * or NULL on success. */
static const char *nested_find(struct call *call)
{
    if (call->argc == 0) return "Please specify at least one argument for this call";
    if (call->argc > LOOM_SCRIPT_ARGS) return "Too many arguments for a command from script";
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
    loom_spend(&run->public, call->argc * (permissions->text.bytes / PERMISSIONS_STEP_BYTES));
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
    if (hooks->refused != NULL) hooks->refused(run->api_call.call, &refusal);
    return refusal_text(&refusal, run->session.permissions, false, run->refusal);
}

/* nested_make_keys() sets call->keys. The keys need not be declared, but they must be in the locked
 * partitions. It returns an error message, or NULL on success. */
static const char *nested_make_keys(struct script_run *run, struct call *call)
{
    struct executor *x = call->executor;
    struct key_positions positions;

    if (!command_key_positions(call->command, call->argc, call->argv, &positions) ||
        positions.n > LOOM_SCRIPT_ARGS)
        return "syntax error";
    if (!executor_keys(x, positions.n)) return script_stop(run, SCRIPT_NOMEM), "out of memory";
    for (uint32_t i = 0; i < positions.n; i++) {
        struct slice name = call->argv[key_positions_at(&positions, i)];

        if (name.bytes > STORE_KEY_MAX) return "key is too long";
        store_key_make(call->store, name, call->session->db, &x->keys[i]);
        uint32_t partition = x->keys[i].partition->index;

        if (partition < call_first(call) || partition >= call_end(call))
            return "Script attempted to access a non local key: it is in another Raft group than "
                   "the script's KEYS; give them the same {hash tag}";
    }
    call->keys = x->keys;
    call->n_keys = positions.n;
    return NULL;
}

/* ---- running it ------------------------------------------------------------------------------ */

/* nested_string_bytes() returns the length of the string at the first key, or 0 if that key holds
 * no string. */
static uint64_t nested_string_bytes(const struct call *call)
{
    loom_entry *entry = partition_find(&call->keys[0], STORE_PEEK);

    return entry != NULL && call_is_string(entry) ? value_bytes(entry) : 0;
}

/* nested_prepare() sets (`on`) or restores the partitions' flags around a command. As in EXEC, a
 * read from a log entry does not remove expired keys. A script that has already written may exceed
 * the memory limit, so that it is not stopped halfway and none of its keys is evicted while it
 * runs. */
static void nested_prepare(const struct script_run *run, const struct call *call, bool on)
{
    for (uint32_t i = 0; i < call->n_keys; i++) {
        struct partition *p = call->keys[i].partition;

        if (call->applying) partition_freeze(p, on && !(call->command->flags & COMMAND_WRITE));
        p->borrows = on && (run->has_written || run->options.allows_oom);
    }
}

/* nested_execute() runs the command and charges its cost. It disables the clock skew correction, so
 * that all times follow the log's timestamps. The offset to the system clock differs between
 * nodes. */
static void nested_execute(struct script_run *run, struct call *call)
{
    struct executor *x = call->executor;
    int64_t (*skew)(const struct executor *x) = x->hooks.clock_skew_s;
    bool is_old = run->options.is_old;
    bool expands = is_old && call->n_keys > 0 && (call->command->flags & COMMAND_EXPANDS);
    uint64_t before = expands ? nested_string_bytes(call) : 0, n_nomem = x->n_nomem;
    struct command_cost cost = {0};

    x->hooks.clock_skew_s = NULL;
    nested_prepare(run, call, true);
    bool runs = is_old || budget_estimate(run, call, &cost);

    if (runs && cost.n_steps > EXPENSIVE_STEPS) stall_announce();
    if (runs) execute_locked(x, call);
    if (runs) budget_measure(call, &cost);
    nested_prepare(run, call, false);
    x->hooks.clock_skew_s = skew;
    if (x->n_nomem != n_nomem) script_stop(run, SCRIPT_NOMEM);
    else budget_charge(run, &cost, runs);
    uint64_t after = expands ? nested_string_bytes(call) : 0;

    if (after > before) loom_spend(&run->public, (after - before) / LOOM_SCRIPT_STEP_BYTES);
}

/* nested_answer() replies to commands that the host answers without executing them. It returns true
 * if it has replied. */
static bool nested_answer(const struct script_run *run, struct call *call)
{
    const struct command *def = call->command;

    if (call->n_keys == 0 && nested_is(def, "time")) {
        reply_array(call->reply, 2);
        reply_bulk_int(call->reply, (int64_t)(call->now_ms / 1000));
        reply_bulk_int(call->reply, (int64_t)(call->now_ms % 1000 * 1000));
    } else if (call->n_keys == 0 && nested_is_wait(run, def)) {
        const char *none = nested_is(def, "wait") ? ":0\r\n" : "*2\r\n:0\r\n:0\r\n";

        reply_raw(call->reply, none, strlen(none));
    } else if ((def->flags & COMMAND_GROWS) && run->options.is_full && !run->options.allows_oom &&
               !run->has_written &&
               /* Before epoch 2, SMOVE was not refused when memory was full. */
               (epochs_load(call->executor->epochs).of[EPOCH_OWN_SET] >= 2 ||
                !nested_is(def, "smove"))) {
        call_failed(call, LOOM_E_NOSPACE);
    } else {
        return false;
    }
    return true;
}

static void nested_run(struct script_run *run, struct call *call)
{
    const uint32_t flags = call->command->flags;
    const bool has_effects = flags & (COMMAND_WRITE | COMMAND_PUBLISHES);

    reply_begin(
        call->reply, call->session->proto,
        RESULT_BYTES_MAX(run->options.is_old ? 2 * LOOM_SCRIPT_STEPS : run->public.steps_left));
    if (nested_answer(run, call)) return;
    if (run->busy.call != NULL && !run->has_written && has_effects &&
        !busy_begin_write(&run->busy)) {
        script_stop(run, SCRIPT_KILLED);
        return;
    }
    /* Record the write now, because the script may become busy during this very command. */
    if (run->busy.call == NULL && has_effects) run->busy.has_effects = true;
    nested_execute(run, call);
    if (run->has_ended || call->reply->failed != REPLY_NO_FAILURE || *call->reply->at == '-')
        return;
    if (flags & COMMAND_WRITE) run->has_written = true;
    if ((flags & COMMAND_PUBLISHES) && run->is_replayed) {
        /* Return 0, because the number of subscribers differs between nodes. */
        reply_rewind(call->reply, 0);
        reply_int(call->reply, 0);
    }
}

/* ---- its reply ------------------------------------------------------------------------------- */

/* result_flatten() copies a reply that references blobs into one buffer. It costs no steps, because
 * a node's own settings decide which values are blobs. */
static void result_flatten(const struct reply *result, struct reply *to)
{
    struct iovec iovecs[64];

    reply_begin(to, 2, 0);
    while (to->failed == REPLY_NO_FAILURE && to->bytes < reply_waiting(result)) {
        size_t n = reply_iovecs(result, to->bytes, iovecs, 64);

        for (size_t i = 0; i < n; i++) reply_raw(to, iovecs[i].iov_base, iovecs[i].iov_len);
    }
}

static int result_compare(const void *left, const void *right)
{
    const struct loom_span *a = left, *b = right;
    int order = memcmp(a->at, b->at, a->bytes < b->bytes ? a->bytes : b->bytes);

    return order != 0 ? order : (a->bytes > b->bytes) - (a->bytes < b->bytes);
}

/* result_sort() sorts the array of strings that KEYS returned, because its order depends on one
 * node's hash tables. */
static void result_sort(const struct reply *result, struct reply *to)
{
    struct loom_span rest = {result->at, result->bytes};
    struct loom_element element;

    reply_parse_next(&rest, &element);
    const size_t n = (size_t)element.n;
    struct loom_span *all = mem_alloc(MEM_BUFFER, (n + 1) * sizeof *all);

    reply_begin(to, 2, 0);
    if (all == NULL) {
        to->failed = REPLY_NOMEM;
        return;
    }
    for (size_t i = 0; i < n; all[i++] = element.text) reply_parse_next(&rest, &element);
    qsort(all, n, sizeof *all, result_compare);
    reply_array(to, n);
    for (size_t i = 0; i < n; i++) reply_bulk(to, all[i].at, all[i].bytes);
    mem_free(MEM_BUFFER, all);
}

/* nested_result() charges the steps for the command's reply and returns the reply as one contiguous
 * buffer. */
static int nested_result(struct script_run *run, const struct call *call, struct loom_span *ret)
{
    const struct reply *result = call->reply;
    struct reply *text = &script_reply_of(run)->text;

    if (run->has_ended || result->failed != REPLY_NO_FAILURE)
        return script_stop(run, result->failed == REPLY_NOMEM ? SCRIPT_NOMEM : SCRIPT_OUT_OF_STEPS);
    if (loom_spend(&run->public, reply_waiting(result) / LOOM_SCRIPT_STEP_BYTES) != 0)
        return LOOM_E_CANCELLED;
    if (result->n_blobs > 0) result_flatten(result, text);
    else if (call->n_keys == 0 && *result->at == '*' && nested_is(call->command, "keys"))
        result_sort(result, text);
    else text = call->reply;
    *ret = (struct loom_span){text->at, text->bytes};
    return text->failed == REPLY_NO_FAILURE ? 0 : script_stop(run, SCRIPT_NOMEM);
}

/* ---- for the script -------------------------------------------------------------------------- */

static struct call nested_make(struct script_run *run, uint32_t argc, const struct loom_span *argv)
{
    const struct call *outer = run->api_call.call;

    return (struct call){.executor = outer->executor,
                         .store = outer->store,
                         .session = &run->session,
                         .reply = &script_reply_of(run)->result,
                         .argc = argc,
                         .argv = (const struct slice *)(const void *)argv,
                         .now_ms = outer->now_ms,
                         .first_partition = outer->first_partition,
                         .n_partitions = outer->n_partitions,
                         .ordinal = run->n_commands,
                         .locked = true,
                         .applying = outer->applying,
                         .detached = true};
}

/* nested_count() updates the command statistics, but only on the thread of the script's client.
 * result.at is NULL if the command was refused. */
static void nested_count(struct script_run *run, const struct call *call, struct loom_span result)
{
    struct slice error = {0};

    if (run->api_call.call->detached) return;
    if (result.at == NULL) error = slice_of("ERR", 3);
    else if (*result.at == '-') error = slice_of(result.at + 1, result.bytes - 1);
    bool is_oom = error.bytes > 4 && memcmp(error.at, "OOM ", 4) == 0;

    stats_count_nested(call->executor, call->command, error, result.at != NULL && !is_oom);
    run->has_counted_error = error.at != NULL;
}

int script_may_call(struct loom_script *script, uint32_t argc, const struct loom_span *argv)
{
    struct script_run *run = script_run_of(script);
    struct call call = nested_make(run, argc, argv);
    /* A script may never call LOOM.ONCE. Its wrapped command is not checked, because it may exist
     * on only one replica. */
    bool may = nested_find(&call) == NULL && call.command->shape != SHAPE_WRAPPER &&
               nested_is_allowed(run, &call, &(struct refusal){0});

    return run->has_ended ? LOOM_E_CANCELLED : may;
}

int script_call(struct loom_script *script, uint32_t argc, const struct loom_span *argv, bool resp3,
                struct loom_span *ret)
{
    struct script_run *run = script_run_of(script);

    run->n_commands++;
    run->session.proto = resp3 ? 3 : 2;
    if (loom_spend(script, COMMAND_STEPS) != 0) return LOOM_E_CANCELLED;
    struct call call = nested_make(run, argc, argv);
    const char *error =
        run->options.only_compiles ? "No command runs while code is compiled" : nested_find(&call);

    if (error == NULL) error = nested_refusal(run, call.command);
    if (error == NULL) error = nested_authorize(run, &call);
    if (error == NULL) error = nested_make_keys(run, &call);
    if (error == NULL && nested_is_wide(call.command)) loom_spend(script, ALL_KEYS_STEPS);
    if (run->has_ended) return LOOM_E_CANCELLED;
    if (error != NULL) {
        nested_count(run, &call, (struct loom_span){0});
        *ret = (struct loom_span){error, strlen(error)};
        return error == run->refusal ? LOOM_E_DENIED : LOOM_E_INVALID;
    }
    nested_run(run, &call);
    int rc = nested_result(run, &call, ret);

    if (rc == 0) nested_count(run, &call, *ret);
    return rc;
}
