/* This file delays a client's command until its values have been read from the storage backend into
 * memory. The waiting command holds no lock and blocks no thread. A command that uses more memory
 * also waits while the tier's writer thread has a backlog. */
#include <string.h>

#include "core/command/transaction.h"
#include "core/server/conn_requests.h"
#include "core/server/conn_suspend.h"
#include "core/store/pool.h"
#include "plugins/internal/common/command_helpers.h"
#include "plugins/internal/tiering/fetch.h"
#include "plugins/internal/tiering/tiering.h"

/* A setback occurs when fetched values are evicted again before the command runs. After this many
 * setbacks the command runs anyway and reads the values synchronously. */
#define SETBACKS_MAX 16

enum fetch_decision { RUNS, WAITS, REFUSED };

static bool adds_too_much(const struct call *call)
{
    if (!tier_is_behind(call->store) ||
        store_pool(call->store, call->session->db)->index != POOL_SHARED)
        return false;
    if (call_ends_multi(call)) return (transaction_flags(call->session) & COMMAND_GROWS) != 0;
    return !session_in_multi(call->session) && (call->command->flags & COMMAND_GROWS);
}

/* refuse() rejects a command with IOERR before it has been run or logged. EXEC is allowed to run,
 * because it reports the discarded transaction itself. */
static enum fetch_decision refuse(struct call *call, const char *why)
{
    /* Wait for the earlier commands, so that the replies stay in order. */
    if (call->session->waiting != SESSION_CLEAR) return WAITS;
    transaction_mark_aborted(call->session);
    if (call_ends_multi(call)) return RUNS;
    reply_error(call->reply, "IOERR storage backend %s %s; the command was not run",
                server_of(call)->config->storage.backend, why);
    return REFUSED;
}

/* The fetches of one event-loop iteration reach a reader thread together, as one batch. A
 * held command may be resumed after before_sleep has run, so it cannot rely on that hook. */
static struct fetched queue_fetches(const struct call *call)
{
    const struct fetched fetched = fetch_call(call);
    const struct conn *conn = conn_of(call->session);

    if (fetched.n_missing == 0) return fetched;
    if (conn->requests != NULL && conn->requests->resuming) tier_wake_reader(call->store);
    else loop_before_sleep(conn->loop);
    return fetched;
}

void waiting_before_sleep(struct loop *loop)
{
    if (store_has_tier(loop->server->store)) tier_wake_reader(loop->server->store);
}

static enum fetch_decision decide(struct call *call)
{
    struct session *session = call->session;
    const struct fetched now =
        session->fetching.n_setbacks < SETBACKS_MAX ? queue_fetches(call) : (struct fetched){0};
    uint32_t now_ms = (uint32_t)call->now_ms, n_before = session->fetching.n_missing;

    if (now.worst == TIER_READY) return adds_too_much(call) ? WAITS : RUNS;
    if (now.worst == TIER_FAILED) return refuse(call, "failed to read a value");
    if (now.n_missing != n_before || now.worst == TIER_FETCH_STARTED)
        session->fetching.since_ms = now_ms;
    if (n_before != 0 && now.n_missing >= n_before && now.worst == TIER_FETCH_STARTED)
        session->fetching.n_setbacks++;
    session->fetching.n_missing = now.n_missing;
    if (now_ms - session->fetching.since_ms <= tiering_config(server_of(call)->config)->timeout_ms)
        return WAITS;
    return refuse(call, "timed out (storage.timeout)");
}

static bool waiting_arrived(struct call *call, bool again)
{
    struct session *session = call->session;

    if (again || !store_has_tier(call->store)) return true;
    enum fetch_decision decision = decide(call);

    if (decision == WAITS && !requests_expect_wake(conn_of(session)->loop)) decision = decide(call);
    if (decision == WAITS) session->fetching.waits = true;
    else memset(&session->fetching, 0, sizeof session->fetching);
    return decision == RUNS;
}

/* Fetching ahead lets the backend read the values of a whole pipeline concurrently. */
static void waiting_held(const struct call *call)
{
    const struct command *command = call->command;

    if (!store_has_tier(call->store) || !call->session->authenticated || command == NULL ||
        !command_takes(command, call->argc))
        return;
    /* The open transaction belongs to an earlier EXEC that still waits. fetch_call() would skip
     * this command's keys, and would scan that transaction again for every later EXEC. */
    if (session_in_multi(call->session))
        fetch_ahead(call->store, command, call->argc, call->argv, call->session->db, call->now_ms);
    else queue_fetches(call);
}

const struct command_filter waiting_filter = {.before = waiting_arrived, .held = waiting_held};
