/* This file implements LOOM.FLUSHLATER, for protocols in which a flush can have a delay.
 *
 * The time of the flush exists only in this process. The command is therefore refused on a node
 * whose keys could outlive the process, where an acknowledged flush might never happen. */
#include "core/command/call.h"
#include "core/store/extension.h"
#include "plugins/internal/common/command_helpers.h"
#include "plugins/internal/protocols/protocols.h"

#define FLUSH_DELAY_MAX_S (INT64_C(1) << 40)

/* For each database, this is the atomic time of its flush on the clock of clock_boot_ms(), or 0. */
static uint64_t flush_times_ms[STORE_DBS];

static void run_flush_later(struct call *call)
{
    int64_t delay_s;

    if (!call_i64(call, 1, &delay_s)) return;
    if (delay_s < 0 || delay_s > FLUSH_DELAY_MAX_S) {
        call_error(call, "value is not an integer or out of range");
    } else if (call->detached || conn_of(call->session)->protocol == NULL) {
        call_error(call, "only a protocol plugin can delay a flush. Use FLUSHDB");
    } else if (delay_s > 0 &&
               (server_of(call)->request_ops != NULL || store_has_tier(call->store))) {
        call_error(call, "a flush cannot be delayed with persistence, a storage backend or a "
                         "cluster, because a restart would cancel it. Flush without a delay");
    } else {
        STORE_RELAXED(flush_times_ms[call->session->db],
                      delay_s > 0 ? clock_boot_ms() + (uint64_t)delay_s * 1000 : 0);
        reply_ok(call->reply);
    }
}

/* flush_now() returns false if the flush was refused. */
static bool flush_now(struct loop *loop, uint8_t db)
{
    static const struct loom_slice argv[] = {{"flushdb", 7}, {"async", 5}};
    struct session session = {.db = db, .proto = 2, .authenticated = true};
    struct reply reply = {0};
    struct call call = {.command = command_resolve(2, argv),
                        .executor = &loop->executor,
                        .store = loop->server->store,
                        .session = &session,
                        .reply = &reply,
                        .argc = 2,
                        .argv = argv,
                        .now_ms = loop->now_ms,
                        .detached = true};

    reply_begin(&reply, 2, 0);
    execute_call(&loop->executor, &call);
    bool is_done = reply.bytes == 0 || *reply.at != '-';

    reply_free(&reply);
    return is_done;
}

/* A flush runs at the last tick before its time, so that no key is read after that time. */
void flush_later_tick(struct server *server, uint64_t every_ms)
{
    for (uint8_t db = 0; db < STORE_DBS; db++) {
        uint64_t due_ms = LOAD_RELAXED(flush_times_ms[db]);

        if (due_ms != 0 && due_ms <= clock_boot_ms() + every_ms && flush_now(server->loops[0], db))
            __atomic_compare_exchange_n(&flush_times_ms[db], &due_ms, 0, false, __ATOMIC_RELAXED,
                                        __ATOMIC_RELAXED);
    }
}

const struct command protocol_commands[] = {
    CMD_DEF(
        "loom.flushlater", run_flush_later, 2, COMMAND_NO_MULTI | COMMAND_NO_SCRIPT, "server",
        "1.0.0", "seconds",
        "Replaces the time at which the database of a protocol's port is flushed. 0 cancels it.",
        .acl.categories = LOOM_CATEGORY_ADMIN, .acl.redis_commands = "flushdb"),
    {.name = NULL},
};
