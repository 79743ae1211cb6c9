/* This file limits, interrupts and rolls back units (see unit.h). */
#include "core/command/unit.h"

#include <inttypes.h>
#include <unistd.h>

#include "core/base/clock.h"
#include "core/base/log.h"
#include "core/base/mem.h"
#include "core/base/mem_limit.h"
#include "core/base/stall.h"
#include "core/command/blocking.h"
#include "core/command/pending_reply.h"
#include "core/plugin/attribution.h"

#define POLL_EVERY 16u    /* The clock is read after this many fast commands. */
#define HANDOVER_MS 3000u /* A cluster node gets this long to hand over before it exits. */
#define STUCK_EXIT 4      /* The watchdog uses the same exit status. */
/* This much of a write's reply is allocated first. It also holds any error. */
#define FIRST_REPLY_BYTES (LOOM_LATE_REPLY_BYTES + REPLY_HEAD_BYTES + 2)

struct unit_limits unit_limits = {.max_logged_bytes = EFFECTS_BYTES_MAX - (64u << 20),
                                  .poll_bytes = UNIT_POLL_BYTES};
thread_local struct unit *unit_current;

static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER;
static struct slow_unit *slow_units;
static uint64_t last_id;

static struct unit *outermost(struct unit *u)
{
    while (u->outer != NULL) u = u->outer;
    return u;
}

static void start_clock(struct unit *root)
{
    if (root->polled_ms == 0) root->polled_ms = (root->slow.since_ms = clock_boot_ms()) + 1;
}

static bool can_stop(const struct unit *u)
{
    return !u->has_savepoint || effects_can_roll_back(&u->savepoint);
}

/* ---- the list of slow units ------------------------------------------------------------------ */

/* show_unit() makes the list describe u. */
static void show_unit(struct unit *u)
{
    struct slow_unit *slow = &outermost(u)->slow, **at = &slow_units;

    pthread_mutex_lock(&lock);
    if (slow->call == NULL) {
        while (*at != NULL) at = &(*at)->next;
        *at = slow;
    }
    if (slow->call != u->call) slow->id = ++last_id;
    slow->can_stop = can_stop(u);
    slow->is_killed &= slow->call == u->call && slow->can_stop;
    slow->call = u->call;
    slow->kind = u->kind;
    pthread_mutex_unlock(&lock);
}

static void hide_unit(struct slow_unit *slow)
{
    struct slow_unit **at = &slow_units;

    pthread_mutex_lock(&lock);
    while (*at != slow) at = &(*at)->next;
    *at = slow->next;
    pthread_mutex_unlock(&lock);
}

void unit_each_slow(void (*each)(struct slow_unit *slow, void *arg), void *arg)
{
    pthread_mutex_lock(&lock);
    for (struct slow_unit *slow = slow_units; slow != NULL; slow = slow->next) each(slow, arg);
    pthread_mutex_unlock(&lock);
}

const char *unit_busy_text(enum unit_kind kind)
{
#define BUSY_SCRIPT(name)                                                                          \
    "BUSY LoomCache is busy running a script. You can only call " name " or FUNCTION STATS."
    if (kind == UNIT_SCRIPT) return BUSY_SCRIPT("SCRIPT KILL");
    if (kind == UNIT_FUNCTION) return BUSY_SCRIPT("FUNCTION KILL");
    return "BUSY LoomCache is busy running a slow command. Try again later.";
}

const char *unit_busy_error(const struct partition *p)
{
    uint32_t after_ms = LOAD_RELAXED(unit_limits.busy_after_ms);
    uint64_t now_ms = clock_boot_ms();
    const char *error = NULL;

    pthread_mutex_lock(&lock);
    for (const struct slow_unit *s = slow_units; s != NULL && error == NULL; s = s->next)
        if (after_ms != 0 && !s->is_killed && now_ms >= s->since_ms + after_ms &&
            (p == NULL || (p->index >= call_first(s->call) && p->index < call_end(s->call))))
            error = unit_busy_text(s->kind);
    pthread_mutex_unlock(&lock);
    return error;
}

/* ---- polling --------------------------------------------------------------------------------- */

static void log_timeout(struct unit *u, const char *outcome)
{
    const struct call *call = u->call;
    uint64_t ms = clock_boot_ms() - outermost(u)->slow.since_ms;

    LOG_WARN("command",
             "command exceeded server.command_timeout: %s of client %" PRIu64 " at node %" PRIu64
             " (0 is this node) has run for %" PRIu64 " ms. %s",
             call->command->name, call->detached ? store_writer.client : call->session->id,
             call->detached ? store_writer.node : 0, ms, outcome);
}

void unit_exit_stuck(const char *message)
{
    LOG_ERROR("command", "%s", message);
    _exit(STUCK_EXIT);
}

bool unit_must_stop(void)
{
    struct unit *u = unit_current;
    const struct slow_unit *slow = &outermost(u)->slow;
    uint64_t timeout_ms = LOAD_RELAXED(unit_limits.timeout_ms);

    if (u->stop != UNIT_RUNS || !can_stop(u)) return u->stop != UNIT_RUNS;
    if (slow->call == u->call && LOAD_RELAXED(slow->is_killed)) u->stop = UNIT_KILLED;
    else if (timeout_ms != 0 && clock_boot_ms() - slow->since_ms >= timeout_ms)
        u->stop = UNIT_TIMED_OUT;
    attribution_n_returns++; /* The watchdog leaves a plugin alone that can be interrupted. */
    return u->stop != UNIT_RUNS;
}

enum unit_stop unit_poll(void)
{
    struct unit *u = unit_current, *root = outermost(u);
    uint64_t now_ms = clock_boot_ms(), timeout_ms = LOAD_RELAXED(unit_limits.timeout_ms);

    start_clock(root);
    if (u->stop != UNIT_RUNS || now_ms <= root->polled_ms) return u->stop;
    root->polled_ms = now_ms;
    show_unit(u);
    if (unit_must_stop()) return u->stop;
    if (timeout_ms != 0 && now_ms - root->slow.since_ms >= 2 * timeout_ms + HANDOVER_MS &&
        !can_stop(u) && effects_are_logged()) {
        log_timeout(u, "It cannot be rolled back");
        unit_exit_stuck("command does not return: it has run for twice server.command_timeout. "
                        "Restart the node");
    }
    attribution_n_returns++;
    stall_expect();
    stall_report_progress();
    return UNIT_RUNS;
}

bool unit_charge(uint64_t bytes)
{
    struct unit *u = unit_current;

    if (u == NULL || (u->work_left_bytes -= (int64_t)bytes) >= 0) return false;
    u->work_left_bytes = unit_poll() == UNIT_RUNS ? unit_limits.poll_bytes : -1;
    return u->stop != UNIT_RUNS;
}

/* is_too_large() returns true if u must stop. */
static bool is_too_large(struct unit *u, struct effects *fx)
{
    if (!mem_is_available(0) &&
        effects_size_since(fx, &u->savepoint.position) > EFFECTS_ALWAYS_BYTES)
        effects_fail_for_memory(fx);
    u->has_filled_log = unit_log_is_full(fx);
    if (!can_stop(u)) return u->has_filled_log;
    const struct unit *from =
        u->outer != NULL && u->outer->has_savepoint && can_stop(u->outer) ? u->outer : u;
    uint64_t max_bytes = LOAD_RELAXED(unit_limits.max_bytes);

    return u->has_filled_log ||
           (max_bytes != 0 && effects_size_since(fx, &from->savepoint.position) > max_bytes);
}

enum unit_stop unit_after_command(const struct command *def)
{
    struct unit *u = unit_current;

    if (u->stop == UNIT_RUNS && u->has_savepoint && is_too_large(u, effects_current))
        u->stop = effects_current->lacks_memory ? UNIT_NOMEM : UNIT_TOO_LARGE;
    return (def->flags & COMMAND_FAST) && ++u->n_commands % POLL_EVERY != 0 ? u->stop : unit_poll();
}

/* ---- beginning and end ----------------------------------------------------------------------- */

void unit_begin(struct unit *u, const struct call *call, enum unit_kind kind, bool writes)
{
    *u = (struct unit){.outer = unit_current, .call = call, .kind = kind, .has_savepoint = writes};
    u->had_failed_reply = call->reply->failed;
    if (writes) effects_begin(&u->savepoint, &call->executor->effects, call->store);
    if (u->savepoint.is_outermost) effects_current->command = &u->savepoint.position;
    if (u->outer != NULL && kind == UNIT_COMMAND) return;
    if (kind != UNIT_COMMAND) start_clock(outermost(u));
    unit_current = u;
}

void unit_reply_stopped(const struct unit *u, size_t reply_start, bool is_undone)
{
    struct reply *reply = u->call->reply;

    if (u->had_failed_reply) return;
    reply->failed = REPLY_NO_FAILURE;
    reply_rewind(reply, reply_start);
    if (!is_undone)
        reply_error(reply, "UNCERTAIN the system had no memory to roll the command back, so a part "
                           "of it may have been executed");
    else if (u->stop == UNIT_NOMEM) call_failed(u->call, LOOM_E_NOMEM);
    else if (u->stop == UNIT_KILLED)
        reply_error(reply, "ERR Script killed by user with %s...",
                    u->kind == UNIT_FUNCTION ? "FUNCTION KILL" : "SCRIPT KILL");
    else if (u->stop == UNIT_TIMED_OUT)
        reply_error(reply, REQUEST_TIMED_OUT "it ran for longer than server.command_timeout");
    else if (u->has_filled_log)
        reply_error(reply, REQUEST_ROLLED_BACK "its changes cannot be recorded in one log entry. "
                                               "Split it into smaller parts");
    else reply_error(reply, REQUEST_TOO_LARGE ". Split it into smaller parts");
}

static bool replied(const struct unit *u, size_t reply_start, const char *prefix)
{
    const struct reply *reply = u->call->reply;

    return reply->bytes > reply_start && reply->at[reply_start] == '-' &&
           slice_begins(slice_of(reply->at + reply_start, reply->bytes - reply_start), prefix);
}

/* grew_while_full() is for a command such as XREADGROUP, which may add data without saying so. */
static bool grew_while_full(const struct unit *u)
{
    const struct command *def = u->call->command;

    return mem_is_full() && u->kind == UNIT_COMMAND && def->api_def != NULL &&
           !(def->flags & COMMAND_GROWS) &&
           effects_current->added_bytes != u->savepoint.position.added_bytes;
}

/* check_outcome() stops a unit that has run to its end, but must not keep its changes. The text of
 * the reply counts too, because a script or a plugin can write any error. */
static void check_outcome(struct unit *u, size_t reply_start)
{
    if (grew_while_full(u)) {
        reply_rewind(u->call->reply, reply_start);
        call_failed(u->call, LOOM_E_NOSPACE);
    }
    if (effects_have_failed()) {
        u->stop = effects_current->lacks_memory ? UNIT_NOMEM : UNIT_TOO_LARGE;
        u->has_filled_log = true;
    } else if (u->call->reply->failed || replied(u, reply_start, "-" REQUEST_NO_MEMORY)) {
        u->stop = UNIT_NOMEM;
    } else if (u->kind == UNIT_COMMAND && replied(u, reply_start, "-OOM ")) {
        /* The limit of the data refuses only this command, and not its script or transaction. */
        if (!effects_roll_back(&u->savepoint)) u->stop = UNIT_NOMEM;
    }
}

enum unit_stop unit_end(struct unit *u, size_t reply_start)
{
    struct unit *outer = u->outer;

    if (unit_current != u) u->stop = outer->stop;
    if (u->stop == UNIT_RUNS && u->has_savepoint) check_outcome(u, reply_start);
    if (u->stop != UNIT_RUNS && reply_start != UNIT_KEEPS_REPLY)
        unit_reply_stopped(u, reply_start, !u->has_savepoint || effects_roll_back(&u->savepoint));
    else if (u->has_savepoint && outer != NULL && outer->has_savepoint)
        effects_merge_undo(&u->savepoint, &outer->savepoint);
    if (u->has_savepoint) effects_end(&u->savepoint);
    if (unit_current != u) return u->stop;
    unit_current = outer;
    if (outer == NULL) {
        if (u->stop == UNIT_TIMED_OUT) log_timeout(u, "It was interrupted");
        if (u->slow.call != NULL) hide_unit(&u->slow);
        store_has_waited |=
            u->slow.call != NULL; /* Even a command with COMMAND_FAST may be slow. */
        return u->stop;
    }
    /* The limits apply to the whole transaction, but a kill ends only the script. */
    if (u->stop != UNIT_KILLED && can_stop(outer)) outer->stop = u->stop;
    outer->has_filled_log = u->has_filled_log;
    if (outer->slow.call != NULL) show_unit(outer);
    return u->stop;
}

/* ---- writes ---------------------------------------------------------------------------------- */

static __attribute__((noinline)) void run_with_undo(struct call *call, size_t reply_start)
{
    struct unit unit;

    unit_begin(&unit, call, UNIT_COMMAND, true);
    call->command->run(call);
    unit_end(&unit, reply_start);
}

static __attribute__((noinline, cold)) void refuse_for_reply(struct call *call, size_t reply_start)
{
    call->reply->failed = REPLY_NO_FAILURE;
    reply_rewind(call->reply, reply_start);
    call_failed(call, LOOM_E_NOMEM);
}

/* After an earlier reply has failed, no client would learn of the write, so it does not run. */
static __attribute__((noinline, cold)) bool grow_first_reply(struct call *call)
{
    if (call->reply->failed) return false;
    if (reply_grow(call->reply, FIRST_REPLY_BYTES) != NULL) return true;
    refuse_for_reply(call, call->reply->bytes);
    return false;
}

/* The function is not inlined, so that a read saves no registers for it. */
__attribute__((noinline)) void unit_run_write(struct call *call)
{
    /* A removal must work on a full node. It gets a whole step of unchecked allocations. */
    if (!(call->command->flags & COMMAND_GROWS) && !mem_is_available(0)) mem_report_change();
    const size_t reply_start = call->reply->bytes;

    if (call->reply->end - reply_start < FIRST_REPLY_BYTES && !grow_first_reply(call)) return;
    /* A script begins its own unit, because it decides about its locks as it runs. */
    if (call->argc <= call->command->no_undo_argc || command_runs_script(call->command))
        call->command->run(call);
    else run_with_undo(call, reply_start);
    if (__builtin_expect(call->wait_id & BLOCKING_RETRY, 0)) blocking_served(call, reply_start);
    if (call->reply->failed) refuse_for_reply(call, reply_start);
}
