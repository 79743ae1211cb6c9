/* This file locks the partitions that a script uses (see script_locks.h). */
#include "plugins/internal/scripting/script_locks.h"

#include "core/base/clock.h"
#include "core/base/pause_point.h"
#include "core/store/lock_rule.h"
#include "core/store/logged.h"
#include "core/store/pool.h"
#include "plugins/internal/scripting/script.h"

/* Most commands release a lock within this time. A longer wait would prolong each deadlock. */
#define TRY_NS 20000u
#define WAIT_NS 10000000u /* A wait for a further lock may outdate a script's time by this much. */
/* A script that has conflicts all the time wastes one run in this many. */
#define RUNS_AFTER_CONFLICT 256u

static uint64_t latest_time_us; /* Atomic: the latest reply to TIME in any script. */
uint64_t script_locks_n_conflicts;

/* ---- conflicts ------------------------------------------------------------------------------- */

/* Only a failed allocation can have made a change without undo. */
static bool stop_for_conflict(struct script_run *run)
{
    const struct unit *unit = &run->unit;
    bool can_undo = !unit->has_savepoint || effects_can_roll_back(&unit->savepoint);

    script_stop(run, can_undo ? UNIT_MOVED : UNIT_NOMEM);
    run->locks->has_conflict = unit->stop == UNIT_MOVED;
    run->locks->run_ms = clock_boot_ms() - unit->slow.since_ms;
    return false;
}

void script_locks_note_time(uint64_t time_us)
{
    uint64_t latest_us = LOAD_RELAXED(latest_time_us);

    while (latest_us < time_us &&
           !__atomic_compare_exchange_n(&latest_time_us, &latest_us, time_us, true,
                                        __ATOMIC_RELAXED, __ATOMIC_RELAXED))
        continue;
}

/* is_ahead() returns true if a partition may have lost keys that the script must still see, or
 * may hold a timestamp that is later than the script's TIME. */
static bool is_ahead(const struct call *script, const struct partition *p)
{
    uint64_t time_us = script_scope->history.time_us;

    return p->expired_ms > script->now_ms ||
           (time_us != 0 && LOAD_RELAXED(latest_time_us) > time_us);
}

/* A script outside a write batch must not see uncommitted writes. Another client may have been told
 * that a key has expired although it is still stored, and the script must not revive that key. */
static bool may_use_late_key(const struct script_run *run, const struct store_key *key)
{
    const struct call *script = run->api_call.call;

    if (!script->detached && key->partition->log != NULL && hazard_of(key) != 0) return false;
    return run->locks->late_ms <= script->now_ms ||
           !partition_expires_within(key, script->now_ms, run->locks->late_ms);
}

static bool may_use_all_keys(const struct script_run *run)
{
    const struct call *script = run->api_call.call;

    for (uint32_t i = call_first(script); !script->detached && i < call_end(script); i++) {
        const struct partition *p = store_partition(script->store, i);

        if (p->log != NULL && !store_log_is_quiet(p->log)) return false;
    }
    return run->locks->late_ms <= script->now_ms;
}

/* ---- further locks --------------------------------------------------------------------------- */

static bool try_briefly(struct partition *p, uint64_t now_ms)
{
    for (uint64_t until_ns = 0; !partition_try_lock(p, now_ms);) {
        if (until_ns == 0) until_ns = clock_monotonic_ns() + TRY_NS;
        else if (clock_monotonic_ns() > until_ns) return false;
    }
    return true;
}

static void release_provisional(struct script_locks *locks)
{
    uint32_t i = locks->provisional->index;

    locks->held.bits[i / 64] &= ~(1ull << i % 64);
    partition_unlock(locks->provisional);
}

/* The script's time cannot change, so a script that has waited long must run again. */
static bool wait_briefly(struct partition *p, uint64_t now_ms)
{
    if (partition_try_lock(p, now_ms)) return true;
    uint64_t until_ns = clock_monotonic_ns() + WAIT_NS;

    partition_lock(p, now_ms);
    if (clock_monotonic_ns() <= until_ns) return true;
    partition_unlock(p);
    return false;
}

/* lock_late() returns false in case of a conflict. */
static bool lock_late(struct script_run *run, struct partition *p)
{
    struct script_locks *locks = run->locks;
    const struct call *script = run->api_call.call;

    if (p == locks->provisional) locks->provisional = NULL;
    if (partition_set_has(&locks->held, p->index)) return true;
    if (!(p->index > locks->highest ? wait_briefly : try_briefly)(p, script->now_ms)) return false;
    if (locks->provisional != NULL) release_provisional(locks);
    if (locks->provisional != NULL || p->index > locks->highest) locks->highest = p->index;
    locks->provisional = NULL;
    partition_set_add(&locks->held, p->index);
    partition_set_add(&locks->late, p->index);
    /* In a logged store, locking has set the partition's time to the clock of the log. */
    if (p->now_ms > locks->late_ms) locks->late_ms = p->now_ms;
    if (p->expired_ms > locks->late_ms) locks->late_ms = p->expired_ms;
    p->now_ms = script->now_ms;
    return !is_ahead(script, p) &&
           (!script_is_on_follower() || script_scope->is_readable(script_scope->arg));
}

static bool lock_the_rest(struct script_run *run)
{
    const struct call *script = run->api_call.call;

    run->locks->provisional = NULL;
    for (uint32_t i = call_first(script); i < call_end(script); i++)
        if (!lock_late(run, store_partition(script->store, i))) return false;
    return true;
}

static bool lock_for(struct script_run *run, const struct call *call)
{
    if (call->command->flags & (COMMAND_ALL_KEYS | COMMAND_OWN_LOCKS))
        return lock_the_rest(run) && may_use_all_keys(run);
    for (const struct store_key *key = call->keys; key < call->keys + call->n_keys; key++)
        if (!lock_late(run, key->partition) ||
            (partition_set_has(&run->locks->late, key->partition->index) &&
             !may_use_late_key(run, key)))
            return false;
    return true;
}

bool script_locks_extend(struct script_run *run, const struct call *call)
{
    return run->locks == NULL || lock_for(run, call) || stop_for_conflict(run);
}

/* Nothing is evicted for a running script, so only one at a time may exceed the limit by much. */
bool script_locks_check_growth(struct script_run *run)
{
    if (run->locks == NULL || !run->unit.has_savepoint || effects_are_logged()) return true;
    const struct pool *pool = store_pool(run->api_call.call->store, run->session.db);

    return effects_current->added_bytes <= (uint64_t)LOAD_RELAXED(pool->large_bytes) ||
           lock_the_rest(run) || stop_for_conflict(run);
}

/* ---- the first locks ------------------------------------------------------------------------- */

/* A low partition lets the script wait for most other partitions. */
static struct partition *first_free_partition(const struct call *call)
{
    for (uint32_t i = call_first(call); i < call_end(call); i++) {
        struct partition *p = store_partition(call->store, i);

        if (pthread_mutex_trylock(&p->lock) != 0) continue;
        partition_unlock(p);
        return p;
    }
    return store_partition(call->store, call_first(call));
}

static void add_partition(struct script_locks *locks, const struct partition *p)
{
    partition_set_add(&locks->held, p->index);
    if (p->index > locks->highest) locks->highest = p->index;
}

static void choose_first_locks(const struct call *call, struct script_locks *locks)
{
    struct key_positions declared;
    bool has_key = false;

    command_key_positions(call->command, call->argc, call->argv, &declared);
    for (uint32_t i = 0; i < declared.n; i++) {
        struct loom_slice name = call->argv[key_positions_at(&declared, i)];
        const struct partition *p =
            store_partition_of_slot(call->store, store_slot(call->store, name, call->session->db));

        if (!call_covers(call, p)) continue;
        add_partition(locks, p);
        has_key = true;
    }
    if (!has_key) add_partition(locks, locks->provisional = first_free_partition(call));
}

/* ---- running --------------------------------------------------------------------------------- */

static void run_with_all_locks(struct call *call)
{
    struct partition_set all = {{0}};

    for (uint32_t i = call_first(call); i < call_end(call); i++) partition_set_add(&all, i);
    execute_with_locks(call, &all);
}

/* run_with_few_locks() returns false, and has had no effect, if the script had a conflict. */
static bool run_with_few_locks(struct call *call, struct script_buffers *buffers)
{
    const size_t reply_start = call->reply->bytes;
    const struct script_scope before = *script_scope;
    struct script_locks locks = {0};

    choose_first_locks(call, &locks);
    buffers->locks = &locks;
    execute_with_locks(call, &locks.held);
    buffers->locks = NULL;
    if (!locks.has_conflict) return true;
    const struct script_history reported = script_scope->history;

    reply_rewind(call->reply, reply_start);
    call->now_ms += locks.run_ms;
    if (call->now_ms < locks.late_ms) call->now_ms = locks.late_ms;
    *script_scope = before;
    script_scope->history.n_commands = reported.n_commands;
    script_scope->history.n_lines = reported.n_lines;
    buffers->reported = script_scope->history;
    __atomic_fetch_add(&script_locks_n_conflicts, 1, __ATOMIC_RELAXED);
    PAUSE_POINT("pause-script-after-conflict");
    store_has_waited = true;
    return false;
}

/* The first argument is the text, the SHA-1 or the function, except for a plugin's command. */
static uint64_t script_hash_of(const struct call *call)
{
    if (call->command->api_def != NULL) return command_stats_index(call->command);
    return hash_key(call->argv[1].data, call->argv[1].len, 0, 0);
}

static void run_in_scope(struct call *call, struct script_buffers *buffers)
{
    const uint64_t hash = script_hash_of(call);
    struct script_conflict *conflict = &buffers->conflicts[hash % SCRIPT_CONFLICTS_MAX];

    if (conflict->script_hash == hash && conflict->n_runs_left > 0) conflict->n_runs_left--;
    else if (run_with_few_locks(call, buffers)) return;
    else *conflict = (struct script_conflict){hash, RUNS_AFTER_CONFLICT};
    run_with_all_locks(call);
}

void script_locks_execute(struct call *call)
{
    struct script_buffers *buffers = script_buffers_of(call->executor);
    struct script_scope own = {.has_group = true}, *given = script_scope;

    if (buffers != NULL) buffers->reported = (struct script_history){0};
    if (buffers == NULL || script_covers_node() || call_end(call) - call_first(call) == 1) {
        run_with_all_locks(call);
        return;
    }
    /* The scope counts the commands and log lines that a second run must not report again. */
    if (given == NULL) script_scope = &own;
    run_in_scope(call, buffers);
    script_scope = given;
}

const struct script_history *script_locks_history_of(const struct call *call)
{
    static const struct script_history none;

    return call->executor->script != NULL ? &call->executor->script->reported : &none;
}
