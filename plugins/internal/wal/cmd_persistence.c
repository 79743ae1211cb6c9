/* This file implements LASTSAVE, SAVE, BGSAVE and BGREWRITEAOF.
 *
 * A snapshot serves as both Redis' RDB file and its AOF rewrite, because it allows the WAL before
 * it to be deleted. So BGSAVE and BGREWRITEAOF both start a snapshot. Durability does not depend on
 * snapshots, because the WAL has every write.
 *
 * On a node that writes dumps (dump_api.h), these commands write a dump instead. */
#include "core/base/mem.h"
#include "core/server/cmd_defs.h"
#include "core/server/conn_requests.h"
#include "plugins/internal/wal/snapshot/snapshotter.h"
#include "plugins/internal/wal/wal_plugin.h"

static void run_lastsave(struct call *call)
{
    struct dump_status saves;

    wal_save_status(server_of(call), &saves);
    reply_int(call->reply, (int64_t)(saves.saved_ms / 1000));
}

static bool runs_as_dump(struct call *call, enum dump_command command)
{
    const struct dump_service *dumps = dump_service_of(server_of(call));

    if (dumps != NULL) dumps->run(call, command);
    return dumps != NULL;
}

/* begin_snapshot() starts a snapshot. If it cannot, it replies with an error and returns false.
 * busy is the error text for the case that a snapshot is already in progress. */
static bool begin_snapshot(struct call *call, const char *busy)
{
    struct wal_node *wal_node = server_of(call)->wal_node;
    struct error error = {0};

    if (wal_node == NULL) {
        call_error(call, "cannot save: %s", wal_why_off(server_of(call)));
        return false;
    }
    int rc = wal_node_snapshot_start_current(wal_node, &error);

    if (rc == LOOM_E_BUSY) call_error(call, "%s", busy);
    else if (rc != 0) call_error(call, "%s", error.text[0] != '\0' ? error.text : error_name(rc));
    return rc == 0;
}

static void run_bgsave(struct call *call)
{
    if (call->argc > 2 || (call->argc == 2 && !slice_is(call->argv[1], "schedule"))) {
        call_syntax_error(call);
        return;
    }
    if (runs_as_dump(call, DUMP_BGSAVE)) return;
    if (begin_snapshot(call, "Background save already in progress"))
        reply_simple(call->reply, "Background saving started");
}

static void run_bgrewriteaof(struct call *call)
{
    struct wal_node *wal_node = server_of(call)->wal_node;

    if (!runs_as_dump(call, DUMP_BGREWRITEAOF)) {
        if (begin_snapshot(call, "Background append only file rewriting already in progress"))
            reply_simple(call->reply, "Background append only file rewriting started");
    } else if (wal_node != NULL) {
        /* No other command shortens the WAL of such a node. The dump should begin first. */
        snapshotter_delay(wal_node);
        wal_node_snapshot_start(wal_node, NULL);
    }
}

/* ---- SAVE ------------------------------------------------------------------------------------ */

#define POLL_MS 10

/* This struct is the state of a SAVE command that polls for the end of its snapshot. Other clients
 * are served in the meantime. */
struct saving {
    uv_timer_t timer;
    struct loop *loop;
    struct pending_reply *request;
    uint64_t n_taken, n_failed; /* Numbers of successful and failed snapshots before this one. */
};

static void on_closed(uv_handle_t *handle) { mem_free(MEM_CONN, handle->data); }

static void on_poll(uv_timer_t *timer)
{
    struct saving *saving = timer->data;
    const struct server *server = saving->loop->server;
    bool stopping = LOAD_RELAXED(server->stopping);
    struct wal_node_status status;
    struct reply reply = {0};

    wal_node_status(server->wal_node, &status);
    bool failed = status.snapshot_failures > saving->n_failed;

    bool is_stalled = status.disk_fault == DISK_FAULT_STALLED;
    bool is_running = status.snapshots == saving->n_taken && !failed;

    if (is_running && !stopping && !is_stalled) return;
    reply_begin(&reply, 2, 0);
    if (status.snapshot_last_stale > saving->n_taken) reply_error(&reply, "ERR " SNAPSHOT_STALE);
    else if (status.snapshots > saving->n_taken) reply_ok(&reply);
    else if (failed)
        reply_error(&reply, "ERR the snapshot failed: see the server log for the cause");
    else if (is_stalled)
        reply_error(
            &reply,
            "ERR the snapshot is delayed by a stalled disk: it continues in the background");
    else
        reply_error(&reply, "ERR the snapshot was not completed because the node is shutting down");
    requests_answer(saving->request, saving->loop, &reply);
    uv_close((uv_handle_t *)timer, on_closed);
}

/* wait_for() defers the reply to call until the snapshot that was just started has ended. */
static void wait_for(struct call *call, const struct wal_node_status *before)
{
    struct saving *saving = mem_zalloc(MEM_CONN, sizeof *saving);

    if (saving == NULL || (saving->request = requests_defer(call)) == NULL) {
        mem_free(MEM_CONN, saving);
        call_failed(call, LOOM_E_NOMEM);
        return;
    }
    saving->loop = conn_of(call->session)->loop;
    saving->n_taken = before->snapshots;
    saving->n_failed = before->snapshot_failures;
    uv_timer_init(&saving->loop->uv, &saving->timer);
    saving->timer.data = saving;
    uv_timer_start(&saving->timer, on_poll, POLL_MS, POLL_MS);
}

/* run_save() reads the snapshot counters after its own snapshot has started, so that it cannot
 * mistake the end of an earlier snapshot for its own. */
static void run_save(struct call *call)
{
    struct wal_node_status status;

    if (runs_as_dump(call, DUMP_SAVE)) return;
    if (!begin_snapshot(call, "Background save already in progress")) return;
    wal_node_status(server_of(call)->wal_node, &status);
    if (!status.snapshot_running) { /* The snapshot has already ended and been counted. */
        if (status.snapshot_last_ok) status.snapshots--;
        else status.snapshot_failures--;
    }
    wait_for(call, &status);
}

/* ---- the table ------------------------------------------------------------------------------- */

#define DEF(name, run, arity, flags, since, syntax, ...)                                           \
    CMD_DEF(name, run, arity, flags, "server", since, syntax, __VA_ARGS__)

const struct command command_defs_persistence[] = {
    DEF("lastsave", run_lastsave, 1, COMMAND_FAST | COMMAND_LOADING, "1.0.0", "",
        "Returns the Unix time of the last save, or of the node's start if there was none.",
        .acl.categories = LOOM_CATEGORY_ADMIN | LOOM_CATEGORY_DANGEROUS),
    DEF("save", run_save, 1, COMMAND_ADMIN | COMMAND_NO_MULTI, "1.0.0", "",
        "Takes a snapshot, or writes the launcher's dump.rdb. Other clients are not blocked."),
    DEF("bgsave", run_bgsave, -1, COMMAND_ADMIN, "1.0.0", "[SCHEDULE]",
        "Starts SAVE in the background. Fails if one is in progress."),
    DEF("bgrewriteaof", run_bgrewriteaof, 1, COMMAND_ADMIN, "1.0.0", "",
        "Starts a snapshot, which shortens the WAL. Under the launcher, it also writes a dump."),
    CMD_CONTAINER("loom.backup", cmd_defs_backup, "server", "1.0.0",
                  "Transfers a snapshot to a client. Used by loomctl backup.",
                  .acl.redis_commands = "sync psync acl|list"),
    CMD_END,
};

#undef DEF
