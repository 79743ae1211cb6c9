/* dispatch.c - a command that a script calls: what may run, and with which keys. */
#include <stdlib.h>

#include "core/command/call.h"
#include "core/server/login.h"
#include "core/store/logged.h"
#include "modules/scripting/budget.h"
#include "modules/scripting/convert.h"
#include "modules/scripting/library.h"

#define COMMAND_STEPS 100
#define ARGUMENT_STEPS 5
#define RIGHTS_STEP_BYTES 16 /* of a user's rules, for each argument that they are held against */
#define DEAR_STEPS 2000000   /* of one command: others are told before it runs */
#define ALL_KEYS_STEPS 100000
/* A reply beyond it has used up the steps as well, so where exactly it is cut does not matter. */
#define SAID_BYTES_MAX(n_steps) ((size_t)(n_steps) * ENGINE_STEP_BYTES + 4096)

static bool dispatch_is(const struct command *row, const char *name)
{
    return strcmp(row->name, name) == 0;
}

static bool dispatch_is_wide(const struct command *row)
{
    return row->flags & (COMMAND_ALL_KEYS | COMMAND_OWN_LOCKS);
}

/* dispatch_is_local - its answer tells of one node's tables, policy or memory. */
static bool dispatch_is_local(const struct command *row)
{
    return dispatch_is(row, "scan") || dispatch_is(row, "randomkey") ||
           dispatch_is(row, "dbsize") || strncmp(row->name, "object|", 7) == 0 ||
           strncmp(row->name, "memory|", 7) == 0;
}

/* dispatch_is_wait - a script does not wait, and knows of no copy of what it has written. */
static bool dispatch_is_wait(const struct run *run, const struct command *row)
{
    return !run->script->is_old && (dispatch_is(row, "wait") || dispatch_is(row, "waitaof"));
}

/* dispatch_refusal - why this row may not run here; NULL: it may. */
static const char *dispatch_refusal(const struct run *run, const struct command *row)
{
    const struct call *call = run->call;

    if (!(row->flags & (COMMAND_READ | COMMAND_WRITE | COMMAND_PUBLISHES))) {
        bool is_pure = dispatch_is(row, "time") || dispatch_is(row, "select") ||
                       dispatch_is(row, "ping") || dispatch_is(row, "echo") ||
                       dispatch_is_wait(run, row);

        return is_pure ? NULL : "This command is not allowed from script";
    }
    if ((row->flags & (COMMAND_NO_SCRIPT | COMMAND_NO_MULTI)) ||
        (dispatch_is_wide(row) && dispatch_is(row, "swapdb")))
        return "This command is not allowed from script";
    if (run->script->read_only && (row->flags & (COMMAND_WRITE | COMMAND_PUBLISHES)))
        return "Write commands are not allowed from read-only scripts.";
    if (run->is_replayed && !(row->flags & COMMAND_WRITE) && dispatch_is_local(row))
        return "This command is not allowed from a script that goes into the log, since its answer "
               "differs between nodes and restarts: use EVAL_RO, or the flag no-writes";
    if (dispatch_is_wide(row) && !(row->flags & COMMAND_SCRIPT) &&
        call_end(call) - call_first(call) < store_n_partitions(call->store))
        return "This command is not allowed from script: it is about all keys, and this cluster "
               "has several Raft groups";
    return NULL;
}

/* dispatch_push_digits - a number as an argument: whole, or as short as reads back the same. */
static void dispatch_push_digits(lua_State *lua, double x)
{
    char text[32];

    if (x != x) {
        lua_pushliteral(lua, "nan");
    } else if (fabs(x) < 0x1p62 && x == (double)(int64_t)x) {
        lua_pushlstring(lua, text, bytes_from_i64(text, (int64_t)x));
    } else {
        engine_charge(engine_of(lua), 4 * COMMAND_STEPS);
        for (int n_digits = 15; n_digits <= 17; n_digits++) {
            snprintf(text, sizeof text, "%.*g", n_digits, x);
            if (strtod(text, NULL) == x) break;
        }
        lua_pushstring(lua, text);
    }
}

/* dispatch_parse - the stack into call; they stay on it.  Returns an error's text, or NULL. */
static const char *dispatch_parse(lua_State *lua, struct engine *e, struct call *call)
{
    int n = lua_gettop(lua);

    if (n == 0) return "Please specify at least one argument for this call";
    if (n > ENGINE_ARGS_MAX) return "Too many arguments for a command from script";
    for (int i = 1; i <= n; i++) {
        if (lua_type(lua, i) == LUA_TNUMBER) {
            dispatch_push_digits(lua, lua_tonumber(lua, i));
            lua_replace(lua, i);
        }
        e->argv[i - 1].at = lua_tolstring(lua, i, &e->argv[i - 1].bytes);
        if (e->argv[i - 1].at == NULL) return "Command arguments must be strings or integers";
        engine_charge(e, ARGUMENT_STEPS + e->argv[i - 1].bytes / ENGINE_STEP_BYTES);
    }
    call->argc = (uint32_t)n;
    call->command = command_find_in(e->argv[0], call->executor->epochs);
    if (call->command != NULL && (call->command->flags & COMMAND_SUBCOMMANDS) && n > 1) {
        const struct command *child = command_child(call->command, e->argv[1]);

        if (child != NULL && command_in_force(child, call->executor->epochs)) call->command = child;
    }
    if (call->command == NULL) return "Unknown command called from script";
    if (!command_takes(call->command, call->argc))
        return "Wrong number of args calling command from script";
    return dispatch_refusal(&e->run, call->command);
}

static bool dispatch_is_allowed(struct engine *e, const struct call *call, struct refusal *ret)
{
    const struct rights *rights = e->run.session.rights;

    if (rights == NULL) return true;
    engine_charge(e, call->argc * (rights->text.bytes / RIGHTS_STEP_BYTES));
    return rights_allow(rights, call->command, call->argc, call->argv, e->run.session.db, ret);
}

/* dispatch_judge - by the rights of the script's caller.  Returns an error's text, or NULL. */
static const char *dispatch_judge(lua_State *lua, struct engine *e, const struct call *call)
{
    char text[REFUSAL_TEXT_BYTES];
    struct refusal refusal;

    if (dispatch_is_allowed(e, call, &refusal)) return NULL;
    login_script_refused(e->run.call, &refusal);
    return lua_pushfstring(lua, "%s%s",
                           refusal.kind == REFUSED_PATTERN ? "" : "ACL failure in script: ",
                           refusal_text(&refusal, e->run.session.rights, false, text));
}

/* dispatch_make_keys - declared or not, they must lie in the partitions that are locked. */
static const char *dispatch_make_keys(struct engine *e, struct call *call)
{
    int n = command_keys(call->command, call->argc, call->argv, e->indexes, ENGINE_ARGS_MAX);

    if (n < 0 || n > ENGINE_ARGS_MAX) return "syntax error";
    for (int i = 0; i < n; i++) {
        struct slice name = call->argv[e->indexes[i]];

        if (name.bytes > STORE_KEY_MAX) return "key is too long";
        store_key_make(call->store, name, call->session->db, &e->keys[i]);
        uint32_t partition = e->keys[i].partition->index;

        if (partition < call_first(call) || partition >= call_end(call))
            return "Script attempted to access a non local key: it is in another Raft group than "
                   "the script's KEYS; give them the same {hash tag}";
    }
    call->n_keys = (uint32_t)n;
    return NULL;
}

/* dispatch_string_bytes - the length of the first key's string; 0: it has none. */
static uint64_t dispatch_string_bytes(const struct call *call)
{
    loom_entry *entry = partition_find(&call->keys[0], STORE_PEEK);

    return entry != NULL && call_is_string(entry) ? value_bytes(call->keys[0].partition, entry) : 0;
}

/* dispatch_prepare - what only reads leaves what has expired, as it does in EXEC.  A script that
 * has written is not stopped half way by the limit, and none of its keys is evicted under it. */
static void dispatch_prepare(const struct run *run, const struct call *call, bool on)
{
    for (uint32_t i = 0; i < call->n_keys; i++) {
        struct partition *p = call->keys[i].partition;

        if (call->applying) partition_freeze(p, on && !(call->command->flags & COMMAND_WRITE));
        p->borrows = on && (run->has_written || run->script->allows_oom);
    }
}

/* dispatch_execute - all times are by the clock of the stamps: the distance to the system's clock
 * is a node's own. */
static void dispatch_execute(struct engine *e, struct call *call)
{
    struct executor *x = call->executor;
    int64_t (*skew)(const struct executor *x) = x->hooks.clock_skew_s;
    bool is_old = e->run.script->is_old;
    bool expands = is_old && call->n_keys > 0 && (call->command->flags & COMMAND_EXPANDS);
    uint64_t before = expands ? dispatch_string_bytes(call) : 0, n_nomem = x->n_nomem;
    struct bill bill = {0};

    x->hooks.clock_skew_s = NULL;
    dispatch_prepare(&e->run, call, true);
    bool runs = is_old || budget_quote(e, call, &bill);

    if (runs && bill.n_steps > DEAR_STEPS) stall_announce();
    if (runs) execute_locked(x, call);
    if (runs) budget_measure(call, &bill);
    dispatch_prepare(&e->run, call, false);
    x->hooks.clock_skew_s = skew;
    if (x->n_nomem != n_nomem) engine_abort(e, ENGINE_NOMEM);
    budget_pay(e, &bill, runs);
    uint64_t after = expands ? dispatch_string_bytes(call) : 0;

    if (after > before) engine_charge(e, (after - before) / ENGINE_STEP_BYTES);
}

/* dispatch_said - the reply in one piece, paid for. */
static struct slice dispatch_said(struct engine *e)
{
    const struct reply *said = &e->said;
    size_t bytes = reply_waiting(said);
    struct iovec pieces[64];

    if (said->failed == REPLY_OVER_LIMIT) engine_abort(e, ENGINE_OUT_OF_STEPS);
    engine_check(e, said);
    engine_charge(e, bytes / ENGINE_STEP_BYTES);
    if (said->n_blobs == 0) return slice_of(said->at, bytes);
    reply_begin(&e->text, 2, 0); /* which values are blobs is a node's setting: no steps for this */
    while (e->text.bytes < bytes) {
        size_t n = reply_iovecs(said, e->text.bytes, pieces, 64);

        for (size_t i = 0; i < n; i++) reply_raw(&e->text, pieces[i].iov_base, pieces[i].iov_len);
        engine_check(e, &e->text);
    }
    return slice_of(e->text.at, bytes);
}

static void dispatch_run(struct engine *e, struct call *call)
{
    struct run *run = &e->run;
    uint32_t flags = call->command->flags;

    reply_begin(call->reply, call->session->proto,
                SAID_BYTES_MAX(run->script->is_old ? 2 * ENGINE_STEPS_MAX : run->steps_left));
    if (call->n_keys == 0 && dispatch_is(call->command, "time")) {
        reply_array(call->reply, 2);
        reply_bulk_int(call->reply, (int64_t)(call->now_ms / 1000));
        reply_bulk_int(call->reply, (int64_t)(call->now_ms % 1000 * 1000));
        return;
    }
    if (call->n_keys == 0 && dispatch_is_wait(run, call->command)) {
        const char *none = dispatch_is(call->command, "wait") ? ":0\r\n" : "*2\r\n:0\r\n:0\r\n";

        reply_raw(call->reply, none, strlen(none));
        return;
    }
    if ((flags & COMMAND_GROWS) && run->script->is_full && !run->script->allows_oom &&
        !run->has_written &&
        (epochs_load(call->executor->epochs).of[EPOCH_OWN_SET] >=
             2 || /* before, SMOVE did not count */
         strcmp(call->command->name, "smove") != 0)) {
        call_failed(call, LOOM_E_NOSPACE);
        return;
    }
    if (run->busy.call != NULL && !run->has_written &&
        (flags & (COMMAND_WRITE | COMMAND_PUBLISHES)) && !busy_writes(&run->busy))
        engine_abort(e, ENGINE_KILLED);
    if (run->busy.call == NULL && (flags & (COMMAND_WRITE | COMMAND_PUBLISHES)))
        run->busy.has_effects = true; /* it may become busy while it pays for this very command */
    dispatch_execute(e, call);
    if (call->reply->failed != REPLY_WELL || *call->reply->at == '-') return;
    if (flags & COMMAND_WRITE) run->has_written = true;
    if ((flags & COMMAND_PUBLISHES) && run->is_replayed) {
        reply_rewind(call->reply, 0); /* each node has other subscribers */
        reply_int(call->reply, 0);
    }
}

bool dispatch_would_allow(lua_State *lua)
{
    struct engine *e = engine_of(lua);
    struct call call = {.executor = e->run.call->executor, .argv = e->argv};

    if (e->run.session.rights == NULL) return true;
    dispatch_parse(lua, e, &call);
    /* No script may call LOOM.ONCE, and what that carries may be known to one replica alone. */
    return call.command != NULL && command_takes(call.command, call.argc) &&
           category_shape(call.command) != SHAPE_ONCE &&
           dispatch_is_allowed(e, &call, &(struct refusal){0});
}

bool dispatch_command(lua_State *lua)
{
    struct engine *e = engine_of(lua);
    const struct call *outer = e->run.call;
    struct call call = {.executor = outer->executor,
                        .store = outer->store,
                        .session = &e->run.session,
                        .reply = &e->said,
                        .argv = e->argv,
                        .now_ms = outer->now_ms,
                        .keys = e->keys,
                        .first_partition = outer->first_partition,
                        .n_partitions = outer->n_partitions,
                        .ordinal = ++e->run.n_commands,
                        .locked = true,
                        .applying = outer->applying,
                        .detached = true};
    const char *error = dispatch_parse(lua, e, &call);

    engine_charge(e, COMMAND_STEPS);
    if (error == NULL) error = dispatch_judge(lua, e, &call);
    if (error == NULL) error = dispatch_make_keys(e, &call);
    if (error != NULL) {
        lua_pushfstring(lua, "ERR %s", error);
        convert_wrap(lua, "err");
        return false;
    }
    if (dispatch_is_wide(call.command)) engine_charge(e, ALL_KEYS_STEPS);
    dispatch_run(e, &call);
    struct slice said = dispatch_said(e);
    bool good = *said.at != '-';

    lua_settop(lua, 0);
    if (good && call.n_keys == 0 && dispatch_is(call.command, "keys"))
        convert_from_sorted(lua, said);
    else convert_from_reply(lua, &said);
    return good;
}
