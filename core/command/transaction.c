/* This file implements MULTI, EXEC and DISCARD.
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
#include "core/command/admit.h"
#include "core/command/arguments.h"
#include "core/command/execute.h"
#include "core/command/unit.h"
#include "core/store/compact.h"
#include "core/store/logged.h"

/* ---- creation and destruction --------------------------------------------------------------- */

struct transaction *transaction_get(struct session *session)
{
    if (session->transaction == NULL)
        STORE_RELAXED(session->transaction, mem_zalloc(MEM_CONN, sizeof *session->transaction));
    return session->transaction;
}

uint32_t transaction_flags(const struct session *session)
{
    return session_in_multi(session) ? session->transaction->flags : 0;
}

static void free_queue(struct transaction *t)
{
    for (struct queued *q = t->first; q != NULL; q = q->next) arguments_drop(q->argc, q->blobs);
    scratch_reset(&t->scratch, 0);
    mem_free(MEM_CONN, t->keys);
    *t = (struct transaction){.watched = t->watched};
}

void transaction_trim(struct session *session)
{
    struct transaction *t = session->transaction;

    if (t == NULL || t->in_multi || t->watched.n > 0) return;
    watched_clear(&t->watched, 0, true); /* This frees the empty hash table. */
    mem_free(MEM_CONN, t);
    STORE_RELAXED(session->transaction, NULL);
}

void transaction_destroy(struct transaction *t)
{
    free_queue(t);
    mem_free(MEM_CONN, t);
}

void transaction_free(struct session *session)
{
    struct transaction *t = session->transaction;

    if (t == NULL) return;
    free_queue(t);
    if (t->watched.n > 0) watched_clear(&t->watched, clock_unix_ms(), false);
    transaction_trim(session);
}

bool session_in_multi(const struct session *session)
{
    return session->transaction != NULL && session->transaction->in_multi;
}

uint32_t session_watched(const struct session *session)
{
    return session->transaction != NULL ? session->transaction->watched.n : 0;
}

void transaction_refuse(struct call *call)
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
    return 0;
}

void transaction_queue(struct call *call)
{
    struct transaction *t = call->session->transaction;
    int rc = 0;

    /* An aborted transaction never runs, so no further commands are stored for it. */
    if ((call->command->flags & COMMAND_GROWS) && !store_can_write(call->store))
        rc = LOOM_E_NOSPACE;
    else if (!t->aborted) rc = over_limit(t, call) ? LOOM_E_LIMIT : transaction_add(t, call);
    if (rc == LOOM_E_LIMIT)
        call_error(call, "transaction is too large (the limits are %u commands and %u bytes)",
                   TRANSACTION_COMMANDS_MAX, TRANSACTION_BYTES_MAX);
    else if (rc == LOOM_E_INVALID)
        call_error(call, "key is too long (the limit is %u bytes)", STORE_KEY_MAX);
    else if (rc != 0) call_failed(call, rc);
    else reply_simple(call->reply, "QUEUED");
    if (rc != 0) transaction_mark_aborted(call->session);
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
                         .detached = exec->detached};
}

static void run_queued(struct call *exec, struct transaction *t, const struct queued *q)
{
    struct call call = queued_call(exec, q);
    struct key_positions positions;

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

bool (*transaction_guard)(struct call *exec, const struct transaction *t);

void transaction_run(struct call *exec, struct transaction *t)
{
    const size_t reply_start = exec->reply->bytes;
    const uint8_t db = exec->session->db;
    struct unit unit;

    if (transaction_guard != NULL && !transaction_guard(exec, t)) return;
    unit_begin(&unit, exec, UNIT_TRANSACTION, t->flags & COMMAND_WRITE);
    reply_array(exec->reply, t->n_commands);
    for (const struct queued *q = t->first; q != NULL && unit.stop == UNIT_RUNS; q = q->next) {
        run_queued(exec, t, q);
        unit_after_command(q->command);
    }
    if (unit_end(&unit, reply_start) != UNIT_RUNS) exec->session->db = db;
}

int transaction_run_early(struct call *exec, struct transaction *t, struct queued *q)
{
    struct call call = queued_call(exec, q);
    struct reply side = {0};
    int rc = 0;

    call.reply = &side;
    reply_begin(&side, exec->reply->proto, 0);
    execute_locked(exec->executor, &call);
    size_t bytes = reply_waiting(&side);
    char *text = scratch_take(&t->scratch, bytes + 1);

    if (text == NULL || side.failed || side.n_blobs > 0) rc = LOOM_E_NOMEM;
    else if (bytes != 0) memcpy(text, side.at + side.start, bytes);
    q->has_reply = true;
    q->argv[0] = slice_of(text, bytes);
    reply_free(&side);
    return rc;
}

int transaction_set_error(struct transaction *t, struct queued *q, const char *error)
{
    char *text = scratch_take(&t->scratch, strlen(error) + 4);

    if (text == NULL) return LOOM_E_NOMEM;
    arguments_drop(q->argc, q->blobs);
    q->blobs = NULL;
    q->argc = 1;
    /* Any command that accesses no data works as a placeholder. */
    q->command = command_find(slice_of("multi", 5));
    q->has_reply = true;
    q->argv[0] = slice_of(text, (size_t)sprintf(text, "-%s\r\n", error));
    return 0;
}

/* run_unlocked() runs the queued commands that have COMMAND_UNLOCKED, such as CONFIG. If a watched
 * key has already changed, it returns LOOM_E_CANCELLED instead. */
static int run_unlocked(struct call *exec, struct transaction *t)
{
    int rc = 0;

    if (watched_changed_now(&t->watched, exec->store, exec->now_ms)) return LOOM_E_CANCELLED;
    for (struct queued *q = t->first; rc == 0 && q != NULL; q = q->next)
        if (q->command->flags & COMMAND_UNLOCKED) rc = transaction_run_early(exec, t, q);
    return rc;
}

static void run_all(struct call *exec, struct transaction *t)
{
    struct partition_set set = t->partitions;
    int rc = admit_transaction(exec, t) != 0 ? LOOM_E_NOSPACE : 0;

    if (rc == 0 && (t->flags & COMMAND_UNLOCKED)) rc = run_unlocked(exec, t);
    if (rc != 0 && rc != LOOM_E_CANCELLED) {
        call_failed(exec, rc);
        return;
    }
    if (t->locks_all) partition_set_all(&set, exec->store);
    watched_partitions(&t->watched, &set);
    partition_set_lock(&set, exec->store, exec->now_ms);
    bool changed = rc != 0 || watched_changed(&t->watched, exec->now_ms);

    watched_clear(&t->watched, exec->now_ms, true);
    if (changed) {
        reply_null_array(exec->reply);
    } else {
        transaction_run(exec, t);
    }
    partition_set_unlock(&set, exec->store);
    store_finish_write(exec->store, exec->now_ms);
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
    } else if ((t->flags & COMMAND_GROWS) && !store_can_write(call->store)) {
        reply_error(call->reply, "EXECABORT Transaction discarded because of: OOM command not "
                                 "allowed when used memory > 'maxmemory'.");
    } else {
        const struct execute_hooks *hooks = &call->executor->hooks;

        if (((t->flags & (COMMAND_ROUTED | COMMAND_INSPECTS)) || call->executor->propose_reads) &&
            hooks->propose != NULL && hooks->propose(hooks->arg, call, NULL) != EXECUTE_NOW) {
            /* This frees a refused transaction. An accepted one no longer belongs to the
             * session. */
            transaction_free(session);
            return;
        }
        /* The queued commands must see a session that is outside MULTI. */
        STORE_RELAXED(session->transaction, NULL);
        run_all(call, t);
        STORE_RELAXED(session->transaction, t);
    }
    transaction_free(session);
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
