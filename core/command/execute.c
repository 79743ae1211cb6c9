/* This file implements the executor, which validates, locks and runs commands (see execute.h). */
#include "core/command/execute.h"

#include <string.h>

#include "core/base/clock.h"
#include "core/base/mem.h"
#include "core/base/mem_limit.h"
#include "core/command/admit.h"
#include "core/command/blocked_priority.h"
#include "core/command/blocking.h"
#include "core/command/call.h"
#include "core/command/normalize.h"
#include "core/command/pending_reply.h"
#include "core/command/prepare.h"
#include "core/command/read_condition.h"
#include "core/command/script_host.h"
#include "core/command/stats.h"
#include "core/command/unit.h"
#include "core/store/compact.h"
#include "core/store/lock_rule.h"
#include "core/store/logged.h"
#include "core/store/observer.h"
#include "core/store/waiter.h"

#define KEPT_KEYS_MAX 4096u

/* ---- statistics ------------------------------------------------------------------------------ */

/* These are the commands of a batch that were timed individually, and their total time. */
struct timed_commands {
    uint64_t n, ns;
    uint32_t above_argc; /* A command with COMMAND_FAST is timed if it has more arguments. */
};

int executor_open(struct executor *x, struct store *store, struct error *error)
{
    size_t n = command_stats_count();

    x->store = store;
    x->epochs = epochs_newest();
    x->slow_ns = UINT64_MAX;
    x->stats = mem_zalloc(MEM_METRIC, n * sizeof *x->stats);
    if (x->stats == NULL)
        return error_set(error, LOOM_E_NOMEM,
                         "out of memory allocating statistics for %zu commands", n);
    return 0;
}

bool executor_keys(struct executor *x, uint32_t n)
{
    if (n <= x->keys_capacity) return true;
    void *to = mem_realloc(MEM_BUFFER, x->keys, n * sizeof *x->keys);
    if (to == NULL) return false;
    x->keys = to;
    x->keys_capacity = n;
    return true;
}

void executor_trim(struct executor *x)
{
    if (x->script != NULL) script_host->trim_buffers(x->script);
    if (x->keys_capacity <= KEPT_KEYS_MAX) return;
    mem_free(MEM_BUFFER, x->keys);
    x->keys = NULL;
    x->keys_capacity = 0;
}

void executor_close(struct executor *x)
{
    effects_free(&x->effects);
    for (size_t i = 0; x->stats != NULL && i < command_stats_count(); i++)
        mem_free(MEM_METRIC, x->stats[i].latency);
    mem_free(MEM_METRIC, x->stats);
    mem_free(MEM_BUFFER, x->keys);
    if (x->script != NULL) script_host->free_buffers(x->script);
    x->script = NULL;
    x->stats = NULL;
    x->keys = NULL;
    x->keys_capacity = 0;
}

/* key_fits() returns false, after writing an error reply, if the name is too long for a key. */
static inline bool key_fits(struct call *call, struct loom_slice name)
{
    if (__builtin_expect(name.len <= STORE_KEY_MAX, 1)) return true;
    return call_error(call, "key is too long: %zu bytes, the limit is %u", name.len, STORE_KEY_MAX);
}

bool execute_hash_keys(struct executor *x, struct call *call)
{
    struct key_positions positions;

    call->n_keys = 0;
    if (!command_key_positions(call->command, call->argc, call->argv, &positions))
        return call_syntax_error(call);
    if (!executor_keys(x, positions.n)) return call_failed(call, LOOM_E_NOMEM);
    for (uint32_t i = 0; i < positions.n; i++) {
        struct loom_slice name = call->argv[key_positions_at(&positions, i)];

        if (!key_fits(call, name)) return false;
        store_key_make(x->store, name, call->session->db, &x->keys[i]);
    }
    call->keys = x->keys;
    call->n_keys = positions.n;
    return true;
}

/* count_batch() updates the statistics for a batch. Commands that were not timed individually get
 * equal shares of the batch's remaining time. */
static void count_batch(struct executor *x, const struct prepared *all, size_t n, uint64_t batch_ns,
                        struct timed_commands timed)
{
    uint64_t mean = n > timed.n && batch_ns > timed.ns ? (batch_ns - timed.ns) / (n - timed.n) : 0;

    for (size_t i = 0, run; i < n; i += run) {
        run = 1;
        if (all[i].command == NULL || all[i].not_run) continue;
        while (i + run < n && all[i + run].command == all[i].command && all[i].ns == 0 &&
               all[i + run].ns == 0 && !all[i + run].not_run)
            run++;
        stats_count_calls(x, all[i].command, all[i].ns ? all[i].ns : mean, run);
    }
}

/* ---- keys and locks -------------------------------------------------------------------------- */

__attribute__((cold, noinline)) static void key_remake(const struct call *call,
                                                       struct store_key *key)
{
    store_key_make(call->store, slice_of(key->key.at, key->key.bytes), call->session->db, key);
}

/* key_refresh() hashes the key again if a SWAPDB ran between hashing and locking. The caller holds
 * the partition's lock. That lock is still the right one, because SWAPDB applies only to sharded
 * databases, in which a key has the same slot. */
static inline void key_refresh(const struct call *call, struct store_key *key)
{
    if (key->key.db != store_db(call->store, call->session->db)) key_remake(call, key);
}

static inline void run_read_or_write(struct call *call)
{
    if (call->command->flags & COMMAND_WRITE) unit_run_write(call);
    else call->command->run(call);
}

/* run_without_touch() runs a command after CLIENT NO-TOUCH. The command does not count as an access
 * for eviction, unless that is its purpose, as with TOUCH. */
__attribute__((noinline)) static void run_without_touch(struct call *call)
{
    bool quiet = !call->command->always_touches;

    for (uint32_t i = 0; i < call->n_keys; i++) partition_quiet(call->keys[i].partition, quiet);
    run_read_or_write(call);
    for (uint32_t i = 0; i < call->n_keys; i++) partition_quiet(call->keys[i].partition, false);
}

/* run_locked() runs a command. The caller has locked the partitions of its keys. */
static inline void run_locked(struct call *call)
{
    if (__builtin_expect(call->session->no_touch, 0)) run_without_touch(call);
    else run_read_or_write(call);
}

uint64_t executor_read_clock(struct executor *x, uint64_t now_ms)
{
    store_has_waited = false;
    return x->now_ms = x->hooks.read_clock_ms != NULL ? x->hooks.read_clock_ms(x) : now_ms;
}

/* time_after_wait() returns the time for a call that has waited, which is at least least_ms. */
__attribute__((noinline)) static uint64_t time_after_wait(struct call *call, uint64_t least_ms)
{
    uint64_t now_ms = executor_read_clock(call->executor, least_ms);

    return call->now_ms = now_ms > least_ms ? now_ms : least_ms;
}

/* take_time() sets the time of a call that has locked p in a logged store. */
static inline void take_time(struct call *call, const struct partition *p)
{
    if (LOAD_ACQUIRE(p->log->is_writable)) call->now_ms = store_log_advance(p->log, call->now_ms);
    if (call->now_ms < p->now_ms) call->now_ms = p->now_ms;
}

void execute_lock(struct call *call, const struct partition_set *set)
{
    partition_set_lock(set, call->store, call->now_ms);
    int pass = store_logged(call->store) ? 0 : store_has_waited ? 1 : 2;

    if (store_has_waited) time_after_wait(call, call->now_ms);
    for (; pass < 2; pass++)
        for (uint32_t w = 0; w < STORE_PARTITIONS_MAX / 64; w++)
            for (uint64_t bits = set->bits[w]; bits != 0; bits &= bits - 1) {
                struct partition *p =
                    store_partition(call->store, w * 64 + (uint32_t)__builtin_ctzll(bits));

                if (pass == 0) take_time(call, p);
                else p->now_ms = call->now_ms;
            }
}

/* meets_hazard() returns true if a client's read must not run now, because an uncommitted write has
 * changed one of its keys. The writer of the log checks the hazards of detached calls itself. */
static bool meets_hazard(struct call *call)
{
    if (call->detached || !(call->command->flags & COMMAND_READ)) return false;
    for (uint32_t i = 0; i < call->n_keys; i++) call->met_hazard |= hazard_of(&call->keys[i]) != 0;
    return call->met_hazard;
}

/* key_meets_hazard() is meets_hazard() for a call with one key. */
static inline bool key_meets_hazard(struct call *call)
{
    if (call->detached || !(call->command->flags & COMMAND_READ)) return false;
    return call->met_hazard |= hazard_of(call->keys) != 0;
}

__attribute__((noinline)) static void run_one_logged_key(struct call *call, struct partition *p)
{
    take_time(call, p);
    p->now_ms = call->now_ms;
    /* Most reads find no uncommitted write at all, and need not look at the key. */
    if (store_log_is_quiet(p->log) || !key_meets_hazard(call)) run_locked(call);
}

/* FLATTEN makes the compiler inline the locking, for the same reason as in prepare_batch(). */
FLATTEN __attribute__((noinline)) static void run_one_key(struct call *call, struct store_key *key)
{
    call->keys = key;
    call->n_keys = 1;
    partition_lock(key->partition, call->now_ms);
    if (__builtin_expect(store_has_waited, 0))
        key->partition->now_ms = time_after_wait(call, key->partition->now_ms);
    key_refresh(call, key);
    if (__builtin_expect(LOAD_ACQUIRE(key->partition->log) != NULL, 0))
        run_one_logged_key(call, key->partition);
    else run_locked(call);
    partition_unlock(key->partition);
}

static void run_many_keys(struct executor *x, struct call *call)
{
    struct partition_set set = {{0}};

    if (!execute_hash_keys(x, call)) return;
    prepare_keys(call);
    for (uint32_t i = 0; i < call->n_keys; i++)
        partition_set_add(&set, call->keys[i].partition->index);
    execute_lock(call, &set);
    for (uint32_t i = 0; i < call->n_keys; i++) key_refresh(call, &x->keys[i]);
    if (!store_logged(x->store) || !meets_hazard(call)) run_locked(call);
    partition_set_unlock(&set, x->store);
}

/* meets_any_hazard() is meets_hazard() for a read that may see any key. */
static bool meets_any_hazard(struct call *call)
{
    if (call->detached || !(call->command->flags & COMMAND_READ)) return false;
    for (uint32_t i = call_first(call); i < call_end(call); i++)
        call->met_hazard |= !store_log_is_quiet(LOAD_ACQUIRE(store_partition(call->store, i)->log));
    return call->met_hazard;
}

void execute_with_locks(struct call *call, const struct partition_set *set)
{
    execute_lock(call, set);
    if (!store_logged(call->store) || !meets_any_hazard(call)) run_read_or_write(call);
    partition_set_unlock(set, call->store);
}

static void lock_and_run(struct executor *x, struct call *call)
{
    const struct command *command = call->command;

    if (command_runs_script(command)) {
        script_host->execute(call);
    } else if (command->flags & COMMAND_ALL_KEYS) {
        struct partition_set all = {{0}};

        for (uint32_t i = call_first(call); i < call_end(call); i++) partition_set_add(&all, i);
        execute_with_locks(call, &all);
    } else if (command->first_key == 0 || (command->flags & COMMAND_OWN_LOCKS)) {
        command->run(call);
    } else if (one_key(command, call->argc)) {
        struct loom_slice name = call->argv[command->first_key];
        struct store_key key;

        if (!key_fits(call, name)) return;
        store_key_make(x->store, name, call->session->db, &key);
        run_one_key(call, &key);
    } else {
        run_many_keys(x, call);
    }
    if (command->flags & COMMAND_WRITE) store_finish_write(x->store, call->now_ms);
}

/* Writes, transactions and the command API begin their own units, and only where they need one. */
void execute_call(struct executor *x, struct call *call)
{
    const struct command *def = call->command;
    const size_t reply_start = call->reply->bytes;
    const bool is_unit = def->api_def == NULL && !command_runs_script(def) &&
                         !(def->flags & (COMMAND_FAST | COMMAND_IN_MULTI | COMMAND_WRITE));
    struct unit unit;

    if (is_unit) unit_begin(&unit, call, UNIT_COMMAND, false);
    lock_and_run(x, call);
    if (is_unit) unit_end(&unit, reply_start);
}

/* ---- checks ---------------------------------------------------------------------------------- */

/* validate_call() resolves a subcommand, and returns true if the call may run or be queued.
 * Otherwise, it writes an error reply and returns false. It runs on the connection's loop, before
 * the command is authorized, and is inline because every command passes it. */
static inline bool validate_call(struct call *call, struct prepared *prepared)
{
    const struct command *command = call->command;

    if (command == NULL) return call_unknown(call);
    if (command->flags & COMMAND_SUBCOMMANDS && call->argc > 1) {
        const struct command *child = command_child(command, call->argv[1]);

        if (child == NULL) return call_unknown(call);
        prepared->command = call->command = command = child;
    }
    if (!command_takes(command, call->argc)) {
        call_wrong_args(call);
        return false;
    }
    if (!call->session->authenticated && !(command->flags & COMMAND_NO_AUTH)) {
        reply_error(call->reply, "NOAUTH Authentication required.");
        filters_report_error(call, slice_of("NOAUTH", 6));
        return false;
    }
    if (__builtin_expect(session_is_resp2_subscriber(call->session), 0) &&
        !(command->flags & COMMAND_SUBSCRIBED))
        return call_error(call, "Can't execute '%s': only %s are allowed in this context",
                          command->name, call->executor->subscriber_commands);
    if (__builtin_expect(LOAD_RELAXED(call->executor->loading), 0) &&
        !(command->flags & COMMAND_LOADING)) {
        reply_error(call->reply, "LOADING LoomCache is loading the dataset in memory");
        return false;
    }
    return true;
}

/* reject() records that a command was refused, and aborts an open transaction. `def` is the
 * definition that the rejection is counted for, or NULL for an unknown command. */
static void reject(struct executor *x, struct call *call, const struct command *def,
                   struct prepared *prepared)
{
    prepared->not_run = true;
    call->session->admin_filtered = false;
    transaction_mark_aborted(call->session);
    /* A filter may have been holding the command, and must not take the next one for it. */
    if (x->filters.reviewing != 0 && call->session->waiting == SESSION_CLEAR)
        filters_review(call, slice_of("", 0));
    if (def != NULL) METRIC_ADD(x->stats[command_stats_index(def)].rejected, 1);
}

/* can_join_pending() returns true if the command may be submitted while earlier requests of its
 * session are still pending. A command that would be answered immediately must wait instead, so
 * that replies stay in order. That includes commands that validate_call() or run_checked() would
 * refuse. */
static bool can_join_pending(const struct call *call)
{
    const struct command *command = call->command;

    if (command != NULL && (command->flags & COMMAND_SUBCOMMANDS)) {
        command = command_resolve(call->argc, call->argv);
        if (command == NULL || command->first_key == 0) return false;
    }
    return call->session->waiting == SESSION_REQUESTS && !session_in_multi(call->session) &&
           !session_is_resp2_subscriber(call->session) && command != NULL &&
           (command->flags & (COMMAND_READ | COMMAND_WRITE)) &&
           !(command->flags & (COMMAND_SUBCOMMANDS | COMMAND_OWN_LOCKS)) &&
           (!(command->flags & COMMAND_GROWS) || !mem_is_short()) &&
           (!call->session->holds_writes || command_only_reads(command)) &&
           command_takes(command, call->argc);
}

static void hold_call(struct executor *x, struct call *call)
{
    /* A preceding CLIENT REPLY SKIP must still apply to this command when it is retried. */
    call->session->reply_skip_next = call->silent && !call->session->reply_off;
    call->session->admin_filtered |= call->admin_filtered;
    x->hooks.hold(x->hooks.arg, call);
}

void execute_hold(struct call *call)
{
    call->session->filtered = filters_enabled(&call->executor->filters) != 0;
    hold_call(call->executor, call);
}

/* deferred() offers the command to hooks.propose, which must exist. It returns true if the command
 * was taken over or held, and false if it must run now. */
static bool deferred(struct executor *x, struct call *call, struct prepared *prepared)
{
    /* The reply to a write waits for its invalidations only if the write is a request. */
    if (prepared->hashed && executor_has_lease(x, &prepared->key) &&
        call->session->waiting == SESSION_CLEAR &&
        !LOAD_RELAXED(prepared->key.partition->notifies_changes))
        return false;
    if (!(call->command->flags & COMMAND_WRITE) && call->session->waiting == SESSION_CLEAR &&
        !call->met_hazard && !(x->propose_reads && (call->command->flags & COMMAND_ROUTED)))
        return false;
    enum execute_action action =
        x->hooks.propose(x->hooks.arg, call, prepared->hashed ? &prepared->key : NULL);

    if (action == EXECUTE_NOW) return false;
    if (action == EXECUTE_HOLD) execute_hold(call);
    prepared->not_run = true;
    return true;
}

/* run_refused() follows a refusal for memory, and implements LOOM_CMD_SEES_REFUSAL. */
__attribute__((cold, noinline)) static void run_refused(struct executor *x, const struct call *call)
{
    struct reply discarded = {0};
    struct call shortened = *call;

    if (!(call->command->properties & LOOM_CMD_SEES_REFUSAL)) return;
    shortened.argc = 2, shortened.reply = &discarded;
    execute_call(x, &shortened);
    reply_free(&discarded);
}

/* run_blocking() runs a blocking command. If the reply is a would-block marker, it suspends the
 * client and removes the marker from the output. The call is then counted when the wait ends. */
static void run_blocking(struct executor *x, struct call *call, struct prepared *prepared)
{
    struct reply *reply = call->reply;
    size_t before = reply->bytes, offset = reply_waiting(reply);

    execute_call(x, call);
    if (reply->bytes == before || reply->at[before] != BLOCKING_MARK[0]) return;
    bool parked = x->hooks.block != NULL && x->hooks.block(x->hooks.arg, call, offset);

    reply_rewind(reply, before);
    if (parked) prepared->not_run = true;
    else call_failed(call, LOOM_E_NOMEM);
}

/* sum_of_marks() returns a number that grows when any batch begins to change the store. It sets
 * *ret_is_quiet to false if a batch is unresolved. */
static uint64_t sum_of_marks(const struct store *store, bool *ret_is_quiet)
{
    uint64_t sum = 0;

    for (uint32_t i = 0; i < store_n_partitions(store); i++) {
        const struct store_log *log = LOAD_ACQUIRE(store_partition(store, i)->log);

        sum += __atomic_load_n(&log->marked, __ATOMIC_SEQ_CST);
        *ret_is_quiet &= store_log_is_quiet(log);
    }
    return sum;
}

/* run_if_committed() runs a read that may see any key of a logged store. It discards the reply if
 * the read may have seen an uncommitted write. */
__attribute__((noinline)) static void run_if_committed(struct executor *x, struct call *call)
{
    size_t before = call->reply->bytes;
    bool is_quiet = true;
    uint64_t sum = sum_of_marks(x->store, &is_quiet);

    if (is_quiet) execute_call(x, call);
    call->met_hazard = !is_quiet || sum_of_marks(x->store, &is_quiet) != sum;
    if (call->met_hazard) reply_rewind(call->reply, before);
}

/* defer_read() passes a read that met a hazard to hooks.propose, so that it waits for the write.
 * The hook declines a command that has no destination, usually because its arguments are invalid.
 * Such a command may report its error, but no data. */
__attribute__((noinline)) static void defer_read(struct executor *x, struct call *call,
                                                 struct prepared *prepared)
{
    struct reply *reply = call->reply;
    size_t before = reply->bytes;
    bool is_taken = x->hooks.propose != NULL && deferred(x, call, prepared);

    if (!is_taken) execute_call(x, call);
    call->met_hazard = false;
    if (is_taken || (reply->bytes > before && reply->at[before] == '-')) return;
    reply_rewind(reply, before);
    reply_error(reply, "TRYAGAIN the data has uncommitted changes");
}

/* run_checked() is compiled without a stack protector, which would slow down every command. This is
 * safe because no client data are copied into its frame. */
__attribute__((no_stack_protector)) static void run_checked(struct executor *x, struct call *call,
                                                            struct prepared *prepared)
{
    const struct command *command = call->command;

    if (__builtin_expect(session_in_multi(call->session), 0) &&
        !(command->flags & COMMAND_IN_MULTI)) {
        if (command->flags & COMMAND_NO_MULTI) {
            call_error(call, "Command not allowed inside a transaction");
            reject(x, call, command, prepared);
        } else {
            prepared->not_run = true;
            transaction_queue(call);
        }
        return;
    }
    /* With a log, only the worker may run a refused command, and it repeats this check. */
    bool is_short = (command->flags & COMMAND_GROWS) && mem_is_short() &&
                    !(x->hooks.propose != NULL && (command->properties & LOOM_CMD_SEES_REFUSAL)) &&
                    !admit_despite_shortage(call);

    if (!is_short && x->hooks.propose != NULL && deferred(x, call, prepared)) return;
    if (is_short || ((command->flags & COMMAND_GROWS) && !admit_call(call))) {
        run_refused(x, call);
    } else if (prepared->hashed) {
        run_one_key(call, &prepared->key);
        if (command->flags & COMMAND_WRITE) store_finish_write(x->store, call->now_ms);
    } else if (command->flags & COMMAND_BLOCKS) {
        run_blocking(x, call, prepared);
    } else if ((command->flags & (COMMAND_READ | COMMAND_ALL_KEYS)) == COMMAND_READ &&
               store_logged(x->store) &&
               (command->first_key == 0 || (command->flags & COMMAND_OWN_LOCKS))) {
        run_if_committed(x, call);
    } else if ((command->flags & COMMAND_INSPECTS) && x->hooks.inspect != NULL) {
        x->hooks.inspect(x->hooks.arg, call);
    } else {
        execute_call(x, call);
        prepared->not_run |= call->postponed; /* EXEC can be held after it has begun. */
    }
}

static void run_normalized(struct executor *x, struct call *call, struct prepared *prepared)
{
    struct normalized normalized;

    if (normalize_begin(call, &normalized) == 0) {
        run_checked(x, call, prepared);
        if (call->met_hazard) defer_read(x, call, prepared);
    } else {
        transaction_mark_aborted(call->session);
        call_failed(call, LOOM_E_NOMEM);
    }
    normalize_end(call, &normalized);
}

/* run_after_blocked_clients() runs a command on a node that has had blocked clients. It holds the
 * command if such clients have priority on one of its keys. */
__attribute__((noinline)) static void
run_after_blocked_clients(struct executor *x, struct call *call, struct prepared *prepared)
{
    bool normalized = call->command->flags & COMMAND_NORMALIZED;

    if (x->hooks.yield == NULL ||
        !priority_yields(call, prepared->hashed ? &prepared->key : NULL)) {
        call->may_yield = x->hooks.yield != NULL;
        if (normalized) run_normalized(x, call, prepared);
        else run_checked(x, call, prepared);
    }
    if (!call->yielded) return;
    execute_hold(call);
    prepared->not_run = true;
}

void execute_detached(struct executor *x, struct call *call, struct store_key *key)
{
    bool grows = call->command->flags & COMMAND_GROWS;

    if (grows && ((mem_is_short() && !admit_despite_shortage(call)) || !admit_call(call))) {
        run_refused(x, call);
    } else if (key == NULL) {
        execute_call(x, call);
    } else {
        run_one_key(call, key);
        if (call->command->flags & COMMAND_WRITE) store_finish_write(x->store, call->now_ms);
    }
}

bool execute_read_if(struct call *call, struct store_key *key, struct read_condition *condition)
{
    struct partition_set wanted = {{0}}, locked = {{0}};
    bool runs = true;

    if (key != NULL) call->keys = key, call->n_keys = 1;
    else if (execute_hash_keys(call->executor, call)) key = call->executor->keys;
    else return true;
    prepare_keys(call);
    for (uint32_t i = 0; i < call->n_keys; i++) partition_set_add(&wanted, key[i].partition->index);
    for (uint32_t w = 0; w < STORE_PARTITIONS_MAX / 64; w++)
        for (uint64_t bits = wanted.bits[w]; runs && bits != 0; bits &= bits - 1) {
            struct partition *p =
                store_partition(call->store, w * 64 + (uint32_t)__builtin_ctzll(bits));

            if (!(runs = partition_lock_within(p, call->now_ms, &condition->wait_ms))) break;
            partition_set_add(&locked, p->index);
            call->now_ms = p->now_ms;
        }
    for (uint32_t i = 0; runs && i < call->n_keys; i++) {
        key_refresh(call, &key[i]);
        key[i].partition->now_ms = call->now_ms;
    }
    if ((runs = runs && condition->holds(condition, call))) run_locked(call);
    partition_set_unlock(&locked, call->store);
    return runs;
}

/* run_nested() is the part of execute_locked() that runs a command while a filter is enabled. */
static __attribute__((cold, noinline)) void run_nested(struct executor *x, struct call *call)
{
    FILTERS_NOTIFY(&x->filters, nested, call);
    const struct measured_start start = stats_measure_begin(call);

    run_locked(call);
    stats_measure_end(call, start);
}

void execute_locked(struct executor *x, struct call *call)
{
    size_t before = call->reply->bytes;
    uint64_t start_ns = call->detached ? 0 : clock_monotonic_ns();

    prepare_keys(call);
    if (command_wrapper.nested != NULL) command_wrapper.nested(call);
    if (__builtin_expect(filters_enabled(&x->filters), 0)) run_nested(x, call);
    else run_locked(call);
    if (call->detached) return;
    stats_count_run(call, slice_of("", 0), clock_monotonic_ns() - start_ns);
    stats_count_if_error(x, call->command, call->reply, before);
}

/* passes_filters() returns false if a filter refuses, holds or answers the command. */
static bool passes_filters(struct executor *x, struct call *call, struct prepared *prepared)
{
    struct session *session = call->session;
    bool again = session->filtered || session->is_unblocking;
    size_t before = call->reply->bytes;

    if (x->hooks.propose == NULL) store_writer.client = session->id;
    session->filtered = false;
    if (filters_before(call, FILTER_ALL, again)) return true;
    prepared->not_run = call->postponed = call->reply->bytes == before;
    if (call->postponed) hold_call(x, call);
    else if (call->reply->at[before] == '-') reject(x, call, prepared->command, prepared);
    return false;
}

/* review_now() lets a filter review the reply that the command has written at the offset `before`.
 * It returns true if the reply was taken back and the command is held. */
static bool review_now(struct executor *x, struct call *call, size_t before)
{
    struct reply *reply = call->reply;

    if (call->session->waiting != SESSION_CLEAR) return false;
    /* Only a logged write can be delayed, so any other reply is final. */
    if (!slice_begins(slice_of(reply->at + before, reply->bytes - before), "-" CALL_RETRY)) {
        filters_review(call, slice_of("", 0));
        return false;
    }
    reply_rewind(reply, before);
    call->postponed = filters_review(call, slice_of_text(CALL_RETRY)) == REVIEW_RETRY;
    if (call->postponed) hold_call(x, call);
    return call->postponed;
}

/* is_plain_read() returns true for a single-key read that is neither queued nor deferred. Such a
 * command can skip run_checked(). */
static inline bool is_plain_read(const struct executor *x, const struct call *call,
                                 const struct prepared *prepared)
{
    return !(call->command->flags & (COMMAND_WRITE | COMMAND_GROWS)) && prepared->hashed &&
           !session_in_multi(call->session) && call->session->waiting == SESSION_CLEAR &&
           (!x->propose_reads || executor_has_lease(x, &prepared->key));
}

/* lacks_time_option() returns true for a command such as a plain SET, whose only time would be an
 * option for which it has too few arguments. Normalization would not change it. */
static inline bool lacks_time_option(const struct call *call)
{
    const struct command *def = call->command;

    return call->argc <= 3 && def->normalize == NULL &&
           !(def->properties & (LOOM_CMD_UNIXTIME_S | LOOM_CMD_UNIXTIME_MS));
}

__attribute__((always_inline)) static inline void
run_authorized(struct executor *x, struct call *call, struct prepared *prepared)
{
    if (__builtin_expect(waiters_expected(x->store), 0))
        run_after_blocked_clients(x, call, prepared);
    else if ((call->command->flags & COMMAND_NORMALIZED) && !lacks_time_option(call))
        run_normalized(x, call, prepared);
    else if (is_plain_read(x, call, prepared)) run_one_key(call, &prepared->key);
    else run_checked(x, call, prepared);
    if (__builtin_expect(call->met_hazard, 0) && !prepared->not_run) defer_read(x, call, prepared);
}

/* run_administrative() runs a command that has COMMAND_ADMIN or COMMAND_ALL_KEYS, and passes it to
 * their filters. Scripts also have COMMAND_ALL_KEYS, but they declare their keys and skip these
 * filters. */
static __attribute__((noinline)) void run_administrative(struct executor *x, struct call *call,
                                                         struct prepared *prepared)
{
    struct reply *reply = call->reply;
    size_t before = reply->bytes;
    bool again = call->session->admin_filtered;

    call->session->admin_filtered = false;
    call->admin_filtered = (call->command->flags & COMMAND_ADMIN) || call->command->first_key == 0;
    if (call->admin_filtered && !filters_before(call, FILTER_ADMINISTRATIVE, again)) {
        reject(x, call, prepared->command, prepared);
        return;
    }
    run_authorized(x, call, prepared);
    if (call->admin_filtered && reply->bytes > before && reply->at[before] == '-')
        filters_report_error(call, slice_of(reply->at + before + 1, reply->bytes - before - 1));
}

/* is_unauthorized() returns true if the user may not run the command, or if the decision must
 * wait. */
static __attribute__((noinline)) bool is_unauthorized(struct executor *x, struct call *call,
                                                      struct prepared *prepared)
{
    if (call->session->begun == call->command) return false;
    enum execute_action action =
        x->hooks.authorize ? x->hooks.authorize(x->hooks.arg, call) : EXECUTE_NOW;

    if (action == EXECUTE_TAKEN) reject(x, call, call->command, prepared);
    return action != EXECUTE_NOW;
}

/* run_filtered() runs a command while a filter is enabled. A command that runs later is
 * measured when its reply arrives (stats.h). */
static __attribute__((noinline)) void run_filtered(struct executor *x, struct call *call,
                                                   struct prepared *prepared)
{
    if (!passes_filters(x, call, prepared)) return;
    const struct measured_start start = stats_measure_begin(call);
    size_t before = call->reply->bytes;

    store_writer.keeps_expired = call->keeps_expired && x->hooks.propose == NULL;
    if (call->command->flags & (COMMAND_ADMIN | COMMAND_ALL_KEYS))
        run_administrative(x, call, prepared);
    else run_authorized(x, call, prepared);
    store_writer.keeps_expired = false;
    if (call->review != 0 && call->reply->bytes > before && review_now(x, call, before))
        prepared->not_run = true;
    if (!prepared->not_run) stats_measure_end(call, start);
}

bool execute_waits_for_memory(struct call *call, size_t before)
{
    struct executor *x = call->executor;
    struct reply *reply = call->reply;
    bool lacks_memory =
        reply->failed ||
        slice_begins(slice_of(reply->at + before, reply->bytes - before), "-" REQUEST_NO_MEMORY);

    if (!lacks_memory || x->hooks.wait == NULL || !call_may_run_again(call) ||
        !x->hooks.wait(x->hooks.arg, call))
        return false;
    bool was_refusable = mem_set_refusable(false); /* The copy replaces the request. */

    reply->failed = REPLY_NO_FAILURE;
    reply_rewind(reply, before);
    execute_hold(call);
    mem_set_refusable(was_refusable);
    return true;
}

/* end_with_error() is for a command whose reply is an error or has failed. */
static __attribute__((noinline)) void end_with_error(struct call *call, struct prepared *prepared,
                                                     size_t before)
{
    prepared->not_run |= execute_waits_for_memory(call, before);
    stats_count_if_error(call->executor, prepared->not_run ? NULL : prepared->command, call->reply,
                         before);
    /* The next command would take the failure for its own. */
    if (call->reply->failed && call->executor->hooks.wait != NULL)
        call->session->close_after_reply = true;
}

static void run_item(struct executor *x, struct call *call, struct prepared *prepared,
                     uint64_t batch_ns, struct timed_commands *all_timed)
{
    struct session *session = call->session;
    struct reply *reply = call->reply;
    size_t before = reply->bytes;
    const struct command *def = call->command;

    if (__builtin_expect(session->waiting != SESSION_CLEAR, 0) && !can_join_pending(call)) {
        x->hooks.hold(x->hooks.arg, call);
        prepared->not_run = true;
        return;
    }
    bool skip = session->reply_skip_next;
    bool timed =
        def != NULL && (!(def->flags & COMMAND_FAST) || call->argc > all_timed->above_argc);
    uint64_t start_ns = timed ? clock_monotonic_ns() : 0;

    call->silent = skip || session->reply_off;
    session->reply_skip_next = false;
    reply->proto = session->proto;
    if (!validate_call(call, prepared)) reject(x, call, call->command, prepared);
    else if (__builtin_expect(batch_ns >= session->authorize_from_ns, 0) &&
             is_unauthorized(x, call, prepared))
        prepared->not_run = true;
    else if (__builtin_expect(filters_enabled(&x->filters), 0)) run_filtered(x, call, prepared);
    else if (__builtin_expect(call->command->flags & (COMMAND_ADMIN | COMMAND_ALL_KEYS), 0))
        run_administrative(x, call, prepared);
    else run_authorized(x, call, prepared);
    if (timed) {
        prepared->ns = clock_monotonic_ns() - start_ns + 1;
        all_timed->n++;
        all_timed->ns += prepared->ns;
        executor_follow_clock(x, start_ns + prepared->ns);
        if (prepared->ns >= LOAD_RELAXED(x->slow_ns) && !prepared->not_run)
            filters_report_slow(call, prepared->ns);
    }
    if (__builtin_expect(reply->failed || (reply->bytes != before && reply->at[before] == '-'), 0))
        end_with_error(call, prepared, before);
    /* reply_off is read again after the command has run, so that CLIENT REPLY ON receives its
     * reply. */
    if (__builtin_expect(skip || session->reply_off, 0) && (call->silent || session->reply_off))
        reply_rewind(reply, before);
}

/* ---- the batch ------------------------------------------------------------------------------- */

#define CALL_ZEROED_FROM offsetof(struct call, n_keys)
LOOM_STATIC_ASSERT(CALL_ZEROED_FROM <= 9 * sizeof(uint64_t),
                   "run_chunk() must set every member of struct call before n_keys");

static size_t run_chunk(struct executor *x, struct session *session, struct reply *reply,
                        const struct execute_item *items, size_t n)
{
    struct prepared all[EXECUTE_BATCH];
    uint64_t start_ns = clock_monotonic_ns();
    struct timed_commands timed = {
        .above_argc = LOAD_RELAXED(x->slow_ns) < EXECUTE_TIME_ALL_NS ? 0 : EXECUTE_FAST_ARGC_MAX};
    uint8_t db = session->db;
    struct call call;
    size_t i = 0;

    if (__builtin_expect(x->leases_ms != NULL, 0)) x->batch_ms = clock_boot_ms();
    pthread_mutex_t *batch_lock = prepare_batch(x, db, items, n, all);

    executor_follow_clock(x, start_ns);
    if (batch_lock != NULL) store_lock(batch_lock);
    x->running = &call;
    for (; i < n && !session->close_after_reply; i++) {
        /* For an initializer, GCC would clear the struct with a slow string instruction. */
        memset((char *)&call + CALL_ZEROED_FROM, 0, sizeof call - CALL_ZEROED_FROM);
        call.command = all[i].command;
        call.executor = x;
        call.store = x->store;
        call.session = session;
        call.reply = reply;
        call.argc = items[i].argc;
        call.argv = items[i].argv;
        call.blobs = items[i].blobs;
        call.now_ms = x->now_ms;
        /* An earlier SELECT changed the database. */
        if (session->db != db) all[i].hashed = false;
        run_item(x, &call, &all[i], start_ns, &timed);
    }
    x->running = NULL;
    if (batch_lock != NULL) pthread_mutex_unlock(batch_lock);
    if (i > 0 && all[i - 1].command != NULL)
        STORE_RELAXED(session->last_command, all[i - 1].command);
    uint64_t ns = clock_monotonic_ns() - start_ns;

    count_batch(x, all, i, ns, timed);
    return i;
}

size_t execute_batch(struct executor *x, struct session *session, struct reply *reply,
                     const struct execute_item *items, size_t n, uint64_t now_ms)
{
    size_t done = 0;

    x->now_ms = now_ms;
    while (done < n && !session->close_after_reply) {
        size_t chunk = n - done < EXECUTE_BATCH ? n - done : EXECUTE_BATCH;

        done += run_chunk(x, session, reply, items + done, chunk);
    }
    return done;
}
