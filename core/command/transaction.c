/* This file implements MULTI, EXEC, DISCARD, WATCH and UNWATCH.
 *
 * While commands are queued, the transaction collects the partitions of their keys. The partition
 * of a key does not depend on a sharded database, so the queue may contain SELECT. EXEC locks these
 * partitions, checks that no watched key has changed, and runs the queue. No other client can run a
 * command on them in between. The locks are taken in ascending order, as for every command, so no
 * deadlock is possible. */
#include "core/command/transaction.h"

#include <stdio.h>
#include <string.h>

#include "core/base/clock.h"
#include "core/base/mem.h"
#include "core/base/mem_limit.h"
#include "core/command/admit.h"
#include "core/command/arguments.h"
#include "core/command/execute.h"
#include "core/command/unit.h"
#include "core/store/compact.h"
#include "core/store/extension.h"

/* ---- creation and destruction --------------------------------------------------------------- */

/* transaction_get() returns the session's transaction, and creates it if necessary. It returns NULL
 * if memory is exhausted. */
static struct transaction *transaction_get(struct session *session)
{
    if (session->transaction == NULL)
        STORE_RELAXED(session->transaction, mem_zalloc(MEM_CONN, sizeof *session->transaction));
    return session->transaction;
}

uint32_t transaction_flags(const struct session *session)
{
    return session_in_multi(session) ? session->transaction->flags : 0;
}

/* transaction_trim() follows each change of the session's transaction. It copies the counts for
 * CLIENT LIST, and frees the transaction if neither MULTI nor WATCH is active. */
static void transaction_trim(struct session *session)
{
    struct transaction *t = session->transaction;

    if (t == NULL) return;
    STORE_RELAXED(session->n_queued, t->in_multi ? (int32_t)t->n_commands : -1);
    STORE_RELAXED(session->n_watched, (int32_t)t->watched.n);
    if (!t->in_multi && t->watched.n == 0) transaction_free(session);
}

void transaction_destroy(struct transaction *t)
{
    for (struct queued *q = t->first; q != NULL; q = q->next) arguments_drop(q->argc, q->blobs);
    scratch_reset(&t->scratch, 0);
    mem_free(MEM_CONN, t->keys);
    if (t->watched.slots != NULL) watched_clear(&t->watched, clock_unix_ms(), false);
    mem_free(MEM_CONN, t);
}

void transaction_free(struct session *session)
{
    struct transaction *t = session->transaction;

    if (t == NULL) return;
    STORE_RELAXED(session->n_queued, -1);
    STORE_RELAXED(session->n_watched, 0);
    STORE_RELAXED(session->transaction, NULL);
    transaction_destroy(t);
}

bool session_in_multi(const struct session *session)
{
    return session->transaction != NULL && session->transaction->in_multi;
}

uint32_t session_watched(const struct session *session)
{
    return session->transaction != NULL ? session->transaction->watched.n : 0;
}

/* transaction_refuse() replies that the command is not allowed inside MULTI, and makes EXEC reply
 * -EXECABORT. */
static void transaction_refuse(struct call *call)
{
    call_error(call, "Command not allowed inside a transaction");
    transaction_mark_aborted(call->session);
}

void transaction_mark_aborted(struct session *session)
{
    if (session_in_multi(session)) session->transaction->aborted = true;
}

/* ---- queueing ------------------------------------------------------------------------------- */

/* gather_partitions() adds the partitions that the command needs to the transaction, and grows
 * t->keys. It returns LOOM_E_INVALID if a key is too long, and LOOM_E_NOMEM if memory is
 * exhausted. */
static int gather_partitions(struct transaction *t, const struct call *call)
{
    const struct command *command = call->command;
    struct key_positions positions;

    if (command->flags & (COMMAND_ALL_KEYS | COMMAND_OWN_LOCKS)) {
        t->locks_all = true;
        if ((command->flags & COMMAND_ROUTED) && !(command->flags & COMMAND_SCRIPT))
            t->accesses_all = true;
    }
    /* A malformed command has no keys here. It replies with a syntax error when it runs. */
    command_key_positions(command, call->argc, call->argv, &positions);
    if (positions.n > 1 && (command->flags & COMMAND_EXPANDS) && (t->flags & COMMAND_WRITE))
        t->has_unknown_size = true;
    if (positions.n > t->keys_capacity) {
        void *keys = mem_realloc(MEM_CONN, t->keys, positions.n * sizeof *t->keys);

        if (keys == NULL) return LOOM_E_NOMEM;
        t->keys = keys;
        t->keys_capacity = positions.n;
    }
    for (uint32_t i = 0; i < positions.n; i++) {
        struct loom_slice name = call->argv[key_positions_at(&positions, i)];
        uint16_t slot = store_slot(call->store, name, call->session->db);

        if (name.len > STORE_KEY_MAX) return LOOM_E_INVALID;
        partition_set_add(&t->partitions, store_partition_of_slot(call->store, slot)->index);
    }
    return 0;
}

/* over_limit() returns true if queuing this command would exceed a limit on the size of a
 * transaction. */
static bool over_limit(const struct transaction *t, const struct call *call)
{
    struct arguments_size size = arguments_size(call);

    return t->n_commands >= TRANSACTION_COMMANDS_MAX ||
           t->scratch.held_bytes + sizeof(struct queued) + size.bytes > TRANSACTION_BYTES_MAX ||
           t->blob_bytes + size.blob_bytes > TRANSACTION_BLOB_BYTES_MAX;
}

int transaction_add(struct transaction *t, const struct call *call)
{
    struct arguments_size size = arguments_size(call);
    struct queued *q;
    int rc = gather_partitions(t, call);

    if (rc != 0) return rc;
    q = scratch_take(&t->scratch, sizeof *q + size.bytes);
    if (q == NULL) return LOOM_E_NOMEM;
    q->next = NULL;
    q->command = call->command;
    q->has_reply = false;
    q->db = call->session->db;
    q->argc = call->argc;
    q->blobs = arguments_copy(call, q->argv);
    if (t->last != NULL) t->last->next = q;
    else t->first = q;
    t->last = q;
    t->n_commands++;
    t->blob_bytes += size.blob_bytes;
    t->flags |= call->command->flags;
    t->runs_once = !(t->flags & COMMAND_ROUTED) || (t->flags & COMMAND_MODIFIER);
    return 0;
}

void transaction_queue(struct call *call)
{
    struct transaction *t = call->session->transaction;
    int rc = 0;

    /* An aborted transaction never runs, so no further commands are stored for it. */
    if ((call->command->flags & COMMAND_GROWS) && mem_is_full()) rc = LOOM_E_NOSPACE;
    else if (!t->aborted) rc = over_limit(t, call) ? LOOM_E_LIMIT : transaction_add(t, call);
    if (rc == LOOM_E_LIMIT)
        call_error(call, "transaction is too large (the limits are %u commands and %u bytes)",
                   TRANSACTION_COMMANDS_MAX, TRANSACTION_BYTES_MAX);
    else if (rc == LOOM_E_INVALID)
        call_error(call, "key is too long (the limit is %u bytes)", STORE_KEY_MAX);
    else if (rc != 0) call_failed(call, rc);
    else reply_simple(call->reply, "QUEUED");
    if (rc != 0) transaction_mark_aborted(call->session);
    transaction_trim(call->session);
}

/* ---- running -------------------------------------------------------------------------------- */

/* queued_call() builds the call for a queued command. The caller sets its keys. */
static struct call queued_call(const struct call *exec, const struct queued *q)
{
    return (struct call){.command = q->command,
                         .executor = exec->executor,
                         .store = exec->store,
                         .session = exec->session,
                         .reply = exec->reply,
                         .argc = q->argc,
                         .argv = q->argv,
                         .blobs = q->blobs,
                         .now_ms = exec->now_ms,
                         .first_partition = exec->first_partition,
                         .n_partitions = exec->n_partitions,
                         .is_queued = true,
                         .detached = exec->detached};
}

/* is_deferred() returns true for a command such as CONFIG SET or SUBSCRIBE, which runs only once
 * the transaction can no longer be rolled back. A report must not overtake CONFIG. */
static bool is_deferred(const struct transaction *t, const struct queued *q)
{
    const struct command *def = q->command;

    if ((def->flags & COMMAND_REPORTS) && !(t->flags & COMMAND_UNLOCKED)) return false;
    return t->defers && !q->has_reply && def->first_key == 0 && def->shape != SHAPE_CHOOSES_DB &&
           !(def->flags & (COMMAND_ROUTED | COMMAND_PUBLISHES | COMMAND_INSPECTS |
                           COMMAND_ALL_KEYS | COMMAND_MODIFIER));
}

static void run_queued(struct call *exec, struct transaction *t, struct queued *q)
{
    struct call call = queued_call(exec, q);
    struct key_positions positions;

    if (is_deferred(t, q)) {
        q->reply_at = reply_waiting(call.reply);
        q->db = call.session->db;
        return;
    }
    if (q->has_reply) {
        reply_raw(call.reply, q->argv[0].data, q->argv[0].len);
        return;
    }
    if (exec->detached) exec->session->db = q->db;
    if (!command_key_positions(q->command, q->argc, q->argv, &positions)) {
        call_syntax_error(&call);
        return;
    }
    call.locked = true;
    call.keys = t->keys;
    call.n_keys = positions.n;
    for (uint32_t i = 0; i < positions.n; i++)
        store_key_make(call.store, call.argv[key_positions_at(&positions, i)], call.session->db,
                       &t->keys[i]);
    execute_locked(call.executor, &call);
}

bool transaction_run(struct call *exec, struct transaction *t)
{
    const size_t reply_start = exec->reply->bytes;
    const uint8_t db = exec->session->db;
    const uint64_t n_nomem = exec->executor->n_nomem;
    struct unit unit;

    /* A read can time out, and the messages before it must then not have been sent. */
    bool holds_messages = (t->flags & COMMAND_PUBLISHES) && (t->flags & COMMAND_READ);
    /* Commands without data cannot be rolled back, so each gets an error of its own. */
    bool is_final = !(t->flags & (COMMAND_ROUTED | COMMAND_SCRIPT));

    unit_begin(&unit, exec, UNIT_TRANSACTION, (t->flags & COMMAND_WRITE) || holds_messages);
    reply_array(exec->reply, t->n_commands);
    for (struct queued *q = t->first; q != NULL && (is_final || !unit.stop); q = q->next) {
        const size_t own_start = exec->reply->bytes;

        if (unit.stop == UNIT_RUNS) run_queued(exec, t, q);
        if (is_final && unit.stop != UNIT_RUNS) unit_reply_stopped(&unit, own_start, true);
        unit_after_command(q->command);
        if (exec->executor->n_nomem != n_nomem && (t->flags & COMMAND_READ)) unit.stop = UNIT_NOMEM;
    }
    if ((unit_end(&unit, is_final ? UNIT_KEEPS_REPLY : reply_start) == UNIT_RUNS || is_final) &&
        !exec->reply->failed)
        return true;
    exec->session->db = db;
    return false;
}

struct command_wrapper command_wrapper = {.transaction = transaction_run};

/* run_deferred() runs the deferred commands, and inserts their replies. The reply of EXEC begins at
 * the position `start`, where reply_waiting() was `offset`. */
static void run_deferred(struct call *exec, struct transaction *t, size_t start, size_t offset)
{
    struct reply *reply = exec->reply, rest = {0};
    struct queued *q = t->first;
    const uint8_t db = exec->session->db;
    struct unit unit;

    while (q != NULL && !is_deferred(t, q)) q = q->next;
    if (q == NULL) return;
    exec->may_run_again = false;
    reply_begin(&rest, reply->proto, 0);
    reply_copy(&rest, reply, offset, reply_waiting(reply) - offset);
    reply_rewind(reply, start);
    unit_begin(&unit, exec, UNIT_COMMAND, false);
    for (; q != NULL; q = q->next) {
        struct call call = queued_call(exec, q);

        if (!is_deferred(t, q)) continue;
        if (!reply->failed && !rest.failed) reply_move_front(reply, &rest, q->reply_at - offset);
        offset = q->reply_at;
        call.locked = !(t->flags & COMMAND_UNLOCKED) ||
                      !(q->command->flags & (COMMAND_UNLOCKED | COMMAND_OWN_LOCKS));
        STORE_RELAXED(call.session->db, q->db);
        const size_t own_start = reply->bytes;

        if (unit_poll() == UNIT_RUNS) execute_locked(exec->executor, &call);
        if (unit.stop != UNIT_RUNS) unit_reply_stopped(&unit, own_start, true);
    }
    unit_end(&unit, UNIT_KEEPS_REPLY);
    STORE_RELAXED(exec->session->db, db);
    if (rest.failed) reply->failed = rest.failed;
    else reply_move_front(reply, &rest, reply_waiting(&rest));
    reply_free(&rest);
}

static void run_all(struct call *exec, struct transaction *t)
{
    const size_t start = exec->reply->bytes, offset = reply_waiting(exec->reply);
    struct partition_set set = t->partitions;

    if (!admit_transaction(exec, t)) return;
    /* Nothing is evicted for an open transaction, so only one may exceed the limit by much. */
    if (t->locks_all || dry_run_owed_pools != 0 ||
        (t->has_unknown_size && LOAD_RELAXED(store_pool(exec->store, 0)->large_bytes) != INT64_MAX))
        partition_set_all(&set, exec->store);
    watched_partitions(&t->watched, &set);
    execute_lock(exec, &set);
    bool changed = watched_changed(&t->watched, exec->now_ms);

    t->defers = t->flags & (COMMAND_READ | COMMAND_WRITE | COMMAND_SCRIPT | COMMAND_UNLOCKED);
    if (changed) reply_null_array(exec->reply);
    bool has_run = !changed && command_wrapper.transaction(exec, t);

    /* A transaction that has lacked memory keeps its watches, because it may run again. */
    if (has_run) watched_clear(&t->watched, exec->now_ms, true);
    /* No client may react to the writes before a SUBSCRIBE has taken effect. */
    if (has_run && !(t->flags & COMMAND_UNLOCKED)) run_deferred(exec, t, start, offset);
    partition_set_unlock(&set, exec->store);
    store_finish_write(exec->store, exec->now_ms);
    if (has_run && (t->flags & COMMAND_UNLOCKED)) run_deferred(exec, t, start, offset);
}

static void run_exec(struct call *call)
{
    struct session *session = call->session;
    struct transaction *t = session->transaction;

    if (!session_in_multi(session)) {
        call_error(call, "EXEC without MULTI");
        return;
    }
    if (t->aborted) {
        reply_error(call->reply, "EXECABORT Transaction discarded because of previous errors.");
    } else if ((t->flags & COMMAND_GROWS) && mem_is_full()) {
        reply_error(call->reply, "EXECABORT Transaction discarded because of: OOM command not "
                                 "allowed when used memory > 'server.process_memory_max'.");
    } else {
        const struct execute_hooks *hooks = &call->executor->hooks;
        size_t before = call->reply->bytes;
        enum execute_action action = EXECUTE_NOW;

        call->may_run_again = !t->runs_once;
        if (hooks->propose != NULL &&
            ((t->flags & (COMMAND_ROUTED | COMMAND_INSPECTS)) || call->executor->propose_reads))
            action = hooks->propose(hooks->arg, call, NULL);
        if (action == EXECUTE_HOLD) {
            execute_hold(call);
            return;
        }
        if (action == EXECUTE_NOW) {
            /* The queued commands must see a session that is outside MULTI. */
            STORE_RELAXED(session->transaction, NULL);
            run_all(call, t);
            STORE_RELAXED(session->transaction, t);
            if (execute_waits_for_memory(call, before)) return;
        }
        call->may_run_again = false;
    }
    transaction_free(session); /* One that propose() has accepted has already left the session. */
}

static void run_multi(struct call *call)
{
    struct transaction *t = transaction_get(call->session);

    if (t == NULL) {
        call_failed(call, LOOM_E_NOMEM);
    } else if (t->in_multi) {
        transaction_refuse(call);
    } else {
        t->in_multi = true;
        transaction_trim(call->session);
        reply_ok(call->reply);
    }
}

static void run_discard(struct call *call)
{
    if (!session_in_multi(call->session)) {
        call_error(call, "DISCARD without MULTI");
        return;
    }
    transaction_free(call->session);
    reply_ok(call->reply);
}

/* ---- the set of keys that must not change before EXEC ---------------------------------------- */

#define SLOTS_MIN 8u

/* watched_slot() returns the slot that holds this watch, or the free slot in which it would be
 * inserted. */
static struct watched *watched_slot(const struct watched_set *set, const struct watch *watch)
{
    uint32_t i = (uint32_t)watch_hash(watch) & (set->capacity - 1);

    while (set->slots[i].watch != NULL && set->slots[i].watch != watch)
        i = (i + 1) & (set->capacity - 1);
    return &set->slots[i];
}

static bool watched_reserve(struct watched_set *set)
{
    struct watched_set to = *set;

    if (2 * (set->n + 1) <= set->capacity) return true;
    to.capacity = set->capacity != 0 ? set->capacity * 2 : SLOTS_MIN;
    to.slots = mem_zalloc(MEM_CONN, to.capacity * sizeof *to.slots);
    if (to.slots == NULL) return false;
    for (uint32_t i = 0; i < set->capacity; i++)
        if (set->slots[i].watch != NULL) *watched_slot(&to, set->slots[i].watch) = set->slots[i];
    mem_free(MEM_CONN, set->slots);
    *set = to;
    return true;
}

/* watched_add() adds a key to the set. The caller holds the lock of its partition. `as` supplies
 * the kind, the database and the expiry. The function returns 0, LOOM_E_NOMEM or LOOM_E_LIMIT. */
static int watched_add(struct watched_set *set, const struct store_key *key, struct watched as)
{
    struct watched *slot;
    struct watch *watch;

    if (!watched_reserve(set)) return LOOM_E_NOMEM;
    watch = partition_watch(key);
    if (watch == NULL) return LOOM_E_NOMEM;
    slot = watched_slot(set, watch);
    /* The key is already watched, and its state at the first WATCH applies. */
    if (slot->watch != NULL) {
        if (slot->kind == WATCHED_LOGGED && slot->db != as.db)
            slot->version = VERSIONS_NEVER; /* A SWAPDB ran between the two WATCH commands. */
        partition_unwatch(key->partition, watch);
        return 0;
    }
    if (set->n >= TRANSACTION_WATCHED_MAX ||
        set->name_bytes + key->key.bytes > TRANSACTION_WATCHED_BYTES_MAX) {
        partition_unwatch(key->partition, watch);
        return LOOM_E_LIMIT;
    }
    as.watch = watch;
    as.partition = key->partition;
    as.version = as.kind == WATCHED_LOCAL ? watch_version(watch) : VERSIONS_NEVER;
    *slot = as;
    set->n++;
    set->name_bytes += key->key.bytes;
    return 0;
}

bool watched_changed(const struct watched_set *set, uint64_t now_ms)
{
    for (uint32_t i = 0; i < set->capacity; i++) {
        const struct watched *w = &set->slots[i];

        if (w->watch == NULL) continue;
        if (w->kind == WATCHED_LOCAL ? w->version != watch_version(w->watch)
                                     : w->version == VERSIONS_NEVER)
            return true;
        if (w->expires_ms != 0 && w->expires_ms <= now_ms) return true;
    }
    return false;
}

void watched_partitions(const struct watched_set *set, struct partition_set *ret)
{
    for (uint32_t i = 0; i < set->capacity; i++)
        if (set->slots[i].watch != NULL) partition_set_add(ret, set->slots[i].partition->index);
}

bool watched_changed_now(const struct watched_set *set, struct store *store, uint64_t now_ms)
{
    struct partition_set partitions = {{0}};

    watched_partitions(set, &partitions);
    partition_set_lock(&partitions, store, now_ms);
    bool changed = watched_changed(set, now_ms);

    partition_set_unlock(&partitions, store);
    return changed;
}

void watched_clear(struct watched_set *set, uint64_t now_ms, bool locked)
{
    for (uint32_t i = 0; i < set->capacity; i++) {
        struct watched *w = &set->slots[i];

        if (w->watch == NULL) continue;
        if (!locked) partition_lock(w->partition, now_ms);
        partition_unwatch(w->partition, w->watch);
        if (!locked) partition_unlock(w->partition);
    }
    mem_free(MEM_CONN, set->slots);
    *set = (struct watched_set){0};
}

/* ---- WATCH and UNWATCH ----------------------------------------------------------------------- */

/* watch_keys() adds the call's keys to the watched keys of its session. On failure, it writes an
 * error reply and returns false. Keys before the failed one stay watched, which at worst aborts the
 * next EXEC. */
static bool watch_keys(struct call *call, enum watched_kind kind)
{
    struct transaction *t = transaction_get(call->session);
    struct watched as = {.kind = (uint8_t)kind, .db = call->session->db};
    int rc = t != NULL ? 0 : LOOM_E_NOMEM;

    for (uint32_t i = 1; rc == 0 && i < call->argc; i++) {
        if (kind == WATCHED_LOCAL) { /* The executor has already hashed and locked the keys. */
            const loom_entry *e = partition_find(&call->keys[i - 1], STORE_PEEK);

            as.expires_ms = e != NULL ? entry_deadline_ms(e) : 0;
            rc = watched_add(&t->watched, &call->keys[i - 1], as);
        } else {
            struct store_key key;

            store_key_make(call->store, call->argv[i], as.db, &key);
            partition_lock(key.partition, call->now_ms);
            rc = watched_add(&t->watched, &key, as);
            partition_unlock(key.partition);
        }
    }
    if (rc == LOOM_E_LIMIT)
        call_error(call, "too many watched keys (the limits are %u keys and %u bytes of names)",
                   TRANSACTION_WATCHED_MAX, TRANSACTION_WATCHED_BYTES_MAX);
    else if (rc != 0) call_failed(call, rc);
    transaction_trim(call->session);
    return rc == 0;
}

bool transaction_watch_begin(struct call *call) { return watch_keys(call, WATCHED_PENDING); }

void transaction_watch_complete(struct session *session, uint64_t version)
{
    const struct transaction *t = session->transaction;

    for (uint32_t i = 0; t != NULL && i < t->watched.capacity; i++) {
        struct watched *w = &t->watched.slots[i];

        if (w->watch == NULL || w->kind != WATCHED_PENDING) continue;
        w->kind = WATCHED_LOGGED;
        w->version = version;
    }
}

/* watch_apply() executes a WATCH at the leader of the Raft group to which all its keys belong.
 * It replies with their version, which the client's node uses internally. */
static void watch_apply(struct call *call)
{
    struct watch_table *table = call->keys[0].partition->watch_table;
    int rc = table != NULL ? 0 : LOOM_E_UNSUPPORTED;

    for (uint32_t i = 0; rc == 0 && i < call->n_keys; i++)
        rc = table->add(table, call->argv[i + 1], call->session->db,
                        partition_find(&call->keys[i], STORE_PEEK) != NULL);
    if (rc != 0) call_failed(call, rc);
    else reply_int(call->reply, (int64_t)table->clock);
}

static void transaction_run_watch(struct call *call)
{
    if (call->detached) watch_apply(call);
    else if (session_in_multi(call->session)) transaction_refuse(call);
    else if (watch_keys(call, WATCHED_LOCAL)) reply_ok(call->reply);
}

/* Inside EXEC, UNWATCH has nothing to do, because EXEC checks and releases the watches. */
static void transaction_run_unwatch(struct call *call)
{
    struct transaction *t = call->session->transaction;

    if (t != NULL) watched_clear(&t->watched, call->now_ms, call->locked);
    transaction_trim(call->session);
    reply_ok(call->reply);
}

/* ---- command definitions -------------------------------------------------------------------- */

const struct command command_defs_transaction[] = {
    CMD_DEF("multi", run_multi, 1, COMMAND_FAST | COMMAND_LOADING | COMMAND_IN_MULTI,
            "transactions", "1.2.0", "",
            "Starts a transaction: later commands are queued until EXEC or DISCARD."),
    CMD_DEF("exec", run_exec, 1,
            COMMAND_LOADING | COMMAND_IN_MULTI | COMMAND_OWN_LOCKS | COMMAND_NO_SLOWLOG,
            "transactions", "1.2.0", "",
            "Executes all queued commands atomically, unless a watched key has changed."),
    CMD_DEF("discard", run_discard, 1,
            COMMAND_FAST | COMMAND_LOADING | COMMAND_IN_MULTI | COMMAND_OWN_LOCKS, "transactions",
            "2.0.0", "", "Discards all queued commands and unwatches all keys."),
    CMD_DEF("watch", transaction_run_watch, -2,
            COMMAND_FAST | COMMAND_LOADING | COMMAND_IN_MULTI | COMMAND_WATCHES, "transactions",
            "2.2.0", "key [key ...]",
            "Watches keys, so that the next EXEC is aborted if any of them has changed.",
            CMD_KEYS(1, -1, 1), LOOM_PERMS(LOOM_PERM_METADATA)),
    CMD_DEF("unwatch", transaction_run_unwatch, 1,
            COMMAND_FAST | COMMAND_LOADING | COMMAND_OWN_LOCKS, "transactions", "2.2.0", "",
            "Stops watching all keys."),
    {.name = NULL},
};
