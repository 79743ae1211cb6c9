/* script_call.c - a command that a script calls: what may run, and with which keys. */
#include <stdlib.h>

#include "core/base/mem.h"
#include "core/command/call.h"
#include "core/command/stats.h"
#include "core/protocol/reply_parse.h"
#include "core/store/logged.h"
#include "plugins/acl/category.h"
#include "plugins/scripting/budget.h"

/* Part of what a log means. */
#define COMMAND_STEPS 100
#define RIGHTS_STEP_BYTES 16 /* of a user's rules, for each argument that they are held against */
#define ALL_KEYS_STEPS 100000

#define DEAR_STEPS 2000000 /* of one command: others are told before it runs */
/* A reply beyond it has used up the steps as well, so where exactly it is cut does not matter. */
#define SAID_BYTES_MAX(n_steps) ((size_t)(n_steps) * LOOM_SCRIPT_STEP_BYTES + 4096)

/* ---- may it run? ----------------------------------------------------------------------------- */

static bool nested_is(const struct command *row, const char *name)
{
    return strcmp(row->name, name) == 0;
}

static bool nested_is_wide(const struct command *row)
{
    return row->flags & (COMMAND_ALL_KEYS | COMMAND_OWN_LOCKS);
}

/* nested_is_local - its answer tells of one node's tables, policy or memory. */
static bool nested_is_local(const struct command *row)
{
    return nested_is(row, "scan") || nested_is(row, "randomkey") || nested_is(row, "dbsize") ||
           strncmp(row->name, "object|", 7) == 0 || strncmp(row->name, "memory|", 7) == 0;
}

/* nested_is_wait - a script does not wait, and knows of no copy of what it has written. */
static bool nested_is_wait(const struct script_run *run, const struct command *row)
{
    return !run->terms.is_old && (nested_is(row, "wait") || nested_is(row, "waitaof"));
}

/* nested_refusal - why this row may not run here; NULL: it may. */
static const char *nested_refusal(const struct script_run *run, const struct command *row)
{
    const struct call *call = run->door.call;

    if (!(row->flags & (COMMAND_READ | COMMAND_WRITE | COMMAND_PUBLISHES))) {
        bool is_pure = nested_is(row, "time") || nested_is(row, "select") ||
                       nested_is(row, "ping") || nested_is(row, "echo") || nested_is_wait(run, row);

        return is_pure ? NULL : "This command is not allowed from script";
    }
    if ((row->flags & (COMMAND_NO_SCRIPT | COMMAND_NO_MULTI)) ||
        (nested_is_wide(row) && nested_is(row, "swapdb")))
        return "This command is not allowed from script";
    if (run->terms.read_only && (row->flags & (COMMAND_WRITE | COMMAND_PUBLISHES)))
        return "Write commands are not allowed from read-only scripts.";
    if (run->is_replayed && !(row->flags & COMMAND_WRITE) && nested_is_local(row))
        return "This command is not allowed from a script that goes into the log, since its answer "
               "differs between nodes and restarts: use EVAL_RO, or the flag no-writes";
    if (nested_is_wide(row) && !(row->flags & COMMAND_SCRIPT) &&
        call_end(call) - call_first(call) < store_n_partitions(call->store))
        return "This command is not allowed from script: it is about all keys, and this cluster "
               "has several Raft groups";
    return NULL;
}

/* nested_find - its row.  Returns an error's text, or NULL. */
static const char *nested_find(struct call *call)
{
    if (call->argc == 0) return "Please specify at least one argument for this call";
    if (call->argc > LOOM_SCRIPT_ARGS) return "Too many arguments for a command from script";
    call->command = command_find_in(call->argv[0], call->executor->epochs);
    if (call->command == NULL) return "Unknown command called from script";
    if ((call->command->flags & COMMAND_SUBCOMMANDS) && call->argc > 1) {
        const struct command *child = command_child(call->command, call->argv[1]);

        if (child != NULL && command_in_force(child, call->executor->epochs)) call->command = child;
    }
    return command_takes(call->command, call->argc)
               ? NULL
               : "Wrong number of args calling command from script";
}

static bool nested_is_allowed(struct script_run *run, const struct call *call, struct refusal *ret)
{
    const struct rights *rights = run->session.rights;

    if (rights == NULL) return true;
    loom_spend(&run->public, call->argc * (rights->text.bytes / RIGHTS_STEP_BYTES));
    return rights_allow(rights, call->command, call->argc, call->argv, run->session.db, ret);
}

/* nested_judge - by the rights of the script's caller.  Returns an error's text, or NULL. */
static const char *nested_judge(struct script_run *run, const struct call *call)
{
    const struct execute_hooks *hooks = &call->executor->hooks;
    struct refusal refusal;

    if (nested_is_allowed(run, call, &refusal)) return NULL;
    if (hooks->refused != NULL) hooks->refused(run->door.call, &refusal);
    return refusal_text(&refusal, run->session.rights, false, run->refusal);
}

/* nested_make_keys - declared or not, they must lie in the partitions that are locked. */
static const char *nested_make_keys(struct script_run *run, struct call *call)
{
    struct executor *x = call->executor;
    struct key_places places;

    if (!command_key_places(call->command, call->argc, call->argv, &places) ||
        places.n > LOOM_SCRIPT_ARGS)
        return "syntax error";
    if (!executor_keys(x, places.n)) return script_stop(run, SCRIPT_NOMEM), "out of memory";
    for (uint32_t i = 0; i < places.n; i++) {
        struct slice name = call->argv[key_places_at(&places, i)];

        if (name.bytes > STORE_KEY_MAX) return "key is too long";
        store_key_make(call->store, name, call->session->db, &x->keys[i]);
        uint32_t partition = x->keys[i].partition->index;

        if (partition < call_first(call) || partition >= call_end(call))
            return "Script attempted to access a non local key: it is in another Raft group than "
                   "the script's KEYS; give them the same {hash tag}";
    }
    call->keys = x->keys;
    call->n_keys = places.n;
    return NULL;
}

/* ---- running it ------------------------------------------------------------------------------ */

/* nested_string_bytes - the length of the first key's string; 0: it has none. */
static uint64_t nested_string_bytes(const struct call *call)
{
    loom_entry *entry = partition_find(&call->keys[0], STORE_PEEK);

    return entry != NULL && call_is_string(entry) ? value_bytes(entry) : 0;
}

/* nested_prepare - what only reads leaves what has expired, as it does in EXEC.  A script that
 * has written is not stopped half way by the limit, and none of its keys is evicted under it. */
static void nested_prepare(const struct script_run *run, const struct call *call, bool on)
{
    for (uint32_t i = 0; i < call->n_keys; i++) {
        struct partition *p = call->keys[i].partition;

        if (call->applying) partition_freeze(p, on && !(call->command->flags & COMMAND_WRITE));
        p->borrows = on && (run->has_written || run->terms.allows_oom);
    }
}

/* nested_execute - all times are by the clock of the stamps: the distance to the system's clock is
 * a node's own. */
static void nested_execute(struct script_run *run, struct call *call)
{
    struct executor *x = call->executor;
    int64_t (*skew)(const struct executor *x) = x->hooks.clock_skew_s;
    bool is_old = run->terms.is_old;
    bool expands = is_old && call->n_keys > 0 && (call->command->flags & COMMAND_EXPANDS);
    uint64_t before = expands ? nested_string_bytes(call) : 0, n_nomem = x->n_nomem;
    struct bill bill = {0};

    x->hooks.clock_skew_s = NULL;
    nested_prepare(run, call, true);
    bool runs = is_old || budget_quote(run, call, &bill);

    if (runs && bill.n_steps > DEAR_STEPS) stall_announce();
    if (runs) execute_locked(x, call);
    if (runs) budget_measure(call, &bill);
    nested_prepare(run, call, false);
    x->hooks.clock_skew_s = skew;
    if (x->n_nomem != n_nomem) script_stop(run, SCRIPT_NOMEM);
    else budget_pay(run, &bill, runs);
    uint64_t after = expands ? nested_string_bytes(call) : 0;

    if (after > before) loom_spend(&run->public, (after - before) / LOOM_SCRIPT_STEP_BYTES);
}

/* nested_answer - true: it is one that is answered without being run. */
static bool nested_answer(const struct script_run *run, struct call *call)
{
    const struct command *row = call->command;

    if (call->n_keys == 0 && nested_is(row, "time")) {
        reply_array(call->reply, 2);
        reply_bulk_int(call->reply, (int64_t)(call->now_ms / 1000));
        reply_bulk_int(call->reply, (int64_t)(call->now_ms % 1000 * 1000));
    } else if (call->n_keys == 0 && nested_is_wait(run, row)) {
        const char *none = nested_is(row, "wait") ? ":0\r\n" : "*2\r\n:0\r\n:0\r\n";

        reply_raw(call->reply, none, strlen(none));
    } else if ((row->flags & COMMAND_GROWS) && run->terms.is_full && !run->terms.allows_oom &&
               !run->has_written &&
               /* before epoch 2, SMOVE did not count */
               (epochs_load(call->executor->epochs).of[EPOCH_OWN_SET] >= 2 ||
                !nested_is(row, "smove"))) {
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

    reply_begin(call->reply, call->session->proto,
                SAID_BYTES_MAX(run->terms.is_old ? 2 * LOOM_SCRIPT_STEPS : run->public.steps_left));
    if (nested_answer(run, call)) return;
    if (run->busy.call != NULL && !run->has_written && has_effects && !busy_writes(&run->busy)) {
        script_stop(run, SCRIPT_KILLED);
        return;
    }
    if (run->busy.call == NULL && has_effects)
        run->busy.has_effects = true; /* it may become busy while it pays for this very command */
    nested_execute(run, call);
    if (run->has_ended || call->reply->failed != REPLY_WELL || *call->reply->at == '-') return;
    if (flags & COMMAND_WRITE) run->has_written = true;
    if ((flags & COMMAND_PUBLISHES) && run->is_replayed) {
        reply_rewind(call->reply, 0); /* each node has other subscribers */
        reply_int(call->reply, 0);
    }
}

/* ---- its reply ------------------------------------------------------------------------------- */

/* said_join - which values are blobs is a node's setting: no steps for this. */
static void said_join(const struct reply *said, struct reply *to)
{
    struct iovec pieces[64];

    reply_begin(to, 2, 0);
    while (to->failed == REPLY_WELL && to->bytes < reply_waiting(said)) {
        size_t n = reply_iovecs(said, to->bytes, pieces, 64);

        for (size_t i = 0; i < n; i++) reply_raw(to, pieces[i].iov_base, pieces[i].iov_len);
    }
}

static int said_compare(const void *left, const void *right)
{
    const struct loom_span *a = left, *b = right;
    int order = memcmp(a->at, b->at, a->bytes < b->bytes ? a->bytes : b->bytes);

    return order != 0 ? order : (a->bytes > b->bytes) - (a->bytes < b->bytes);
}

/* said_sort - an array of strings: KEYS finds them in the order of one node's tables. */
static void said_sort(const struct reply *said, struct reply *to)
{
    struct loom_span rest = {said->at, said->bytes};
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
    qsort(all, n, sizeof *all, said_compare);
    reply_array(to, n);
    for (size_t i = 0; i < n; i++) reply_bulk(to, all[i].at, all[i].bytes);
    mem_free(MEM_BUFFER, all);
}

/* nested_said - the reply in one piece, paid for. */
static int nested_said(struct script_run *run, const struct call *call, struct loom_span *ret)
{
    const struct reply *said = call->reply;
    struct reply *text = &script_reply_of(run)->text;

    if (run->has_ended || said->failed != REPLY_WELL)
        return script_stop(run, said->failed == REPLY_NOMEM ? SCRIPT_NOMEM : SCRIPT_OUT_OF_STEPS);
    if (loom_spend(&run->public, reply_waiting(said) / LOOM_SCRIPT_STEP_BYTES) != 0)
        return LOOM_E_CANCELLED;
    if (said->n_blobs > 0) said_join(said, text);
    else if (call->n_keys == 0 && *said->at == '*' && nested_is(call->command, "keys"))
        said_sort(said, text);
    else text = call->reply;
    *ret = (struct loom_span){text->at, text->bytes};
    return text->failed == REPLY_WELL ? 0 : script_stop(run, SCRIPT_NOMEM);
}

/* ---- for the script -------------------------------------------------------------------------- */

static struct call nested_make(struct script_run *run, uint32_t argc, const struct loom_span *argv)
{
    const struct call *outer = run->door.call;

    return (struct call){.executor = outer->executor,
                         .store = outer->store,
                         .session = &run->session,
                         .reply = &script_reply_of(run)->said,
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

/* nested_count - only where the script's client is.  said.at NULL: it was refused. */
static void nested_count(struct script_run *run, const struct call *call, struct loom_span said)
{
    struct slice error = {0};

    if (run->door.call->detached) return;
    if (said.at == NULL) error = slice_of("ERR", 3);
    else if (*said.at == '-') error = slice_of(said.at + 1, said.bytes - 1);
    bool is_oom = error.bytes > 4 && memcmp(error.at, "OOM ", 4) == 0;

    stats_count_nested(call->executor, call->command, error, said.at != NULL && !is_oom);
    run->has_counted_error = error.at != NULL;
}

int script_may_call(struct loom_script *script, uint32_t argc, const struct loom_span *argv)
{
    struct script_run *run = script_run_of(script);
    struct call call = nested_make(run, argc, argv);
    /* No script may call LOOM.ONCE, and what that carries may be known to one replica alone. */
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
        run->terms.only_compiles ? "No command runs while code is compiled" : nested_find(&call);

    if (error == NULL) error = nested_refusal(run, call.command);
    if (error == NULL) error = nested_judge(run, &call);
    if (error == NULL) error = nested_make_keys(run, &call);
    if (error == NULL && nested_is_wide(call.command)) loom_spend(script, ALL_KEYS_STEPS);
    if (run->has_ended) return LOOM_E_CANCELLED;
    if (error != NULL) {
        nested_count(run, &call, (struct loom_span){0});
        *ret = (struct loom_span){error, strlen(error)};
        return error == run->refusal ? LOOM_E_DENIED : LOOM_E_INVALID;
    }
    nested_run(run, &call);
    int rc = nested_said(run, &call, ret);

    if (rc == 0) nested_count(run, &call, *ret);
    return rc;
}
