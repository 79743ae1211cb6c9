/* This file implements the memory check for large writes that admit.h declares. */
#include "core/command/admit.h"

#include "core/base/mem_limit.h"
#include "core/command/call.h"
#include "core/command/transaction.h"
#include "core/command/unit.h"
#include "core/store/compact.h"
#include "core/store/pool.h"

/* admit_dry_run() adds the memory that a call with COMMAND_GROWS would need now to *dry. Unless
 * call->locked, it locks the keys. It changes no data, updates no statistics and writes no reply.
 * It does not run scripts. */
static void admit_dry_run(const struct call *call, struct dry_run *dry)
{
    struct executor *x = call->executor;
    struct reply discarded = {0};
    struct partition_set set = {{0}};
    struct call copy = *call;

    if (call->command->flags & COMMAND_SCRIPT) return;
    /* With a limit of one byte, the reply overflows immediately, so no data are copied into it. */
    reply_begin(&discarded, 2, 1);
    copy.reply = &discarded;
    copy.may_yield = false;
    copy.executor = NULL; /* A failure in a dry run is not counted. */
    if (execute_hash_keys(x, &copy) && copy.n_keys > 0) {
        for (uint32_t i = 0; i < copy.n_keys; i++)
            partition_set_add(&set, copy.keys[i].partition->index);
        if (!call->locked) partition_set_lock(&set, copy.store, copy.now_ms);
        dry_run_attach_all(copy.store, &set, dry);
        copy.command->run(&copy);
        dry_run_attach_all(copy.store, &set, NULL);
        if (!call->locked) partition_set_unlock(&set, copy.store);
    }
    reply_free(&discarded);
}

static bool admit_dry(const struct call *call, const struct dry_run *dry)
{
    return dry_run_admit(call->store, dry, call->now_ms) == 0 || call_failed(call, LOOM_E_NOSPACE);
}

/* admit_measured() is not inlined, so that a small write does not pay for its stack frame. */
static __attribute__((noinline)) bool admit_measured(const struct call *call)
{
    struct dry_run dry;
    struct unit unit;

    dry_run_init(&dry);
    unit_begin(&unit, call, UNIT_COMMAND, false);
    admit_dry_run(call, &dry);
    return unit_end(&unit, call->reply->bytes) == UNIT_RUNS && admit_dry(call, &dry);
}

bool admit_call(const struct call *call)
{
    const struct pool *pool = store_pool(call->store, call->session->db);
    int64_t large_bytes = LOAD_RELAXED(pool->large_bytes);

    if (large_bytes == INT64_MAX) return true;
    /* Even a small addition to a large collection can be a large write if keys must be evicted for
     * it. Commands of data types therefore skip the dry run only while enough memory is free. */
    if (!(call->command->flags & COMMAND_EXPANDS) && admit_argument_bytes(call) <= large_bytes &&
        (!command_is_of_type(call->command) || pool_has_space(pool, large_bytes)))
        return true;
    return admit_measured(call);
}

/* admit_queued() does a dry run of every queued command of the transaction t that may add data.
 * `exec` is the call of EXEC. It returns false, after an error reply, if they time out together. */
static bool admit_queued(const struct call *exec, const struct transaction *t, struct dry_run *dry)
{
    struct session session = {0};
    struct call call = *exec;
    struct unit unit;

    call.session = &session, call.locked = true;
    unit_begin(&unit, exec, UNIT_TRANSACTION, false);
    for (struct transaction_cursor at = {0}; unit.stop == UNIT_RUNS && transaction_next(t, &at);) {
        const struct queued *q = at.q;

        if (q->has_reply || !(q->command->flags & COMMAND_WRITE)) continue;
        session.db = at.db;
        call.command = q->command;
        call.argc = q->argc;
        call.argv = q->argv;
        call.blobs = q->blobs;
        if (q->command->flags & COMMAND_GROWS) admit_dry_run(&call, dry);
        unit_after_command(q->command);
    }
    return unit_end(&unit, exec->reply->bytes) == UNIT_RUNS;
}

bool admit_transaction(struct call *exec, const struct transaction *t)
{
    struct partition_set set = t->partitions;
    struct dry_run dry;

    if (!(t->flags & COMMAND_GROWS) ||
        LOAD_RELAXED(store_pool(exec->store, 0)->large_bytes) == INT64_MAX)
        return true;
    if (t->n_fingerprints == 0 && watched_changed_now(&t->watched, exec->store, exec->now_ms))
        return true; /* EXEC will abort anyway. */
    dry_run_init(&dry);
    partition_set_lock(&set, exec->store, exec->now_ms); /* The wait must not count as its time. */
    bool is_in_time = admit_queued(exec, t, &dry);

    partition_set_unlock(&set, exec->store);
    return is_in_time && admit_dry(exec, &dry);
}

bool admit_despite_shortage(struct call *call)
{
    store_make_space(call->store, call->now_ms);
    return !mem_is_short() || call_failed(call, mem_is_full() ? LOOM_E_NOSPACE : LOOM_E_NOMEM);
}
