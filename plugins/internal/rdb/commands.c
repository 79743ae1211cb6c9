/* This file implements SYNC and REPLCONF, and the commands that the plugins wal and admin pass on.
 * A client that waits for a dump has a timer on its own loop, and delays no other client. */
#include <fcntl.h>
#include <sys/param.h>
#include <unistd.h>

#include "core/base/mem.h"
#include "core/server/client_ops.h"
#include "core/server/cmd_defs.h"
#include "core/server/conn_requests.h"
#include "plugins/internal/common/may_defer.h"
#include "plugins/internal/rdb/rdb.h"

#define POLL_MS 2
#define CHUNK_BYTES (64u << 10)
#define CHUNKS_PER_POLL 16
#define BEGIN_WAIT_MS 2000u
#define KEEPALIVE_MS 1000u
/* A download keeps its file on the disk, even after a newer dump has replaced it. */
#define DOWNLOADS_MAX 4u
#define DOWNLOAD_IDLE_MS 60000u
#define NO_REPLICAS                                                                                \
    "replication is not supported. Use redis-cli --rdb to download the data, or run a cluster"

/* ---- waiting --------------------------------------------------------------------------------- */

struct waiter {
    uv_timer_t timer; /* This member must be first. */
    struct loop *loop;
    struct rdb *rdb;
    struct conn *conn; /* Use conn_if_open() to read it. */
    struct pending_reply *request;
    struct rdb_job *job; /* It may be NULL. */
    uint64_t sent_bytes, active_ms;
    bool is_sending;
};

static struct conn *conn_if_open(const struct waiter *w)
{
    return w->request->owner != NULL && w->conn->closing != CONN_CLOSED ? w->conn : NULL;
}

static void free_waiter(uv_handle_t *timer) { mem_free(MEM_CONN, timer); }

/* wait_for_dump() requests a dump, unless purposes is 0. The client's later commands must not get
 * into the dump, so they wait too. A disk fault ends the wait, except in a download, which has no
 * place for an error. It returns false after an error reply. */
static bool wait_for_dump(struct call *call, uint32_t purposes, uv_timer_cb poll)
{
    struct waiter *w = mem_zalloc(MEM_CONN, sizeof *w);
    struct rdb *rdb = rdb_of(server_of(call));

    if (w == NULL || (purposes != 0 && (w->job = saver_request(rdb, purposes)) == NULL) ||
        (w->request = purposes & RDB_SEND ? requests_defer(call) : requests_defer_write(call)) ==
            NULL) {
        if (w != NULL) saver_release(w->job);
        mem_free(MEM_CONN, w);
        call_failed(call, LOOM_E_NOMEM);
        return false;
    }
    call->session->waiting = SESSION_HELD;
    w->rdb = rdb;
    w->conn = conn_of(call->session);
    w->loop = w->conn->loop;
    w->active_ms = clock_boot_ms();
    uv_timer_init(&w->loop->uv, &w->timer);
    uv_timer_start(&w->timer, poll, POLL_MS, POLL_MS);
    return true;
}

/* end_wait() replies with `line`, which is an error if it begins with "ERR". */
static void end_wait(struct waiter *w, const char *line)
{
    struct reply reply = {0};

    reply_begin(&reply, 2, 0);
    if (strncmp(line, "ERR", 3) == 0) reply_error(&reply, "%s", line);
    else reply_simple(&reply, line);
    saver_release(w->job);
    uv_close((uv_handle_t *)&w->timer, free_waiter);
    requests_answer(w->request, w->loop, &reply);
}

/* has_ended_early() ends the wait with an error if the dump has failed or will not come. */
static bool has_ended_early(struct waiter *w)
{
    bool is_done = saver_is_done(w->job);
    char line[sizeof w->job->error.text + 32];

    if (is_done ? w->job->error.code == 0
                : !LOAD_RELAXED(w->rdb->server->stopping) && conn_if_open(w) != NULL)
        return false;
    snprintf(line, sizeof line, "ERR the dump failed: %s",
             is_done ? w->job->error.text : "the node is shutting down");
    end_wait(w, line);
    return true;
}

/* ---- SAVE, BGSAVE and BGREWRITEAOF ----------------------------------------------------------- */

static void poll_save(uv_timer_t *timer)
{
    struct waiter *w = (struct waiter *)(void *)timer;
    bool is_done = saver_is_done(w->job);

    if (!has_ended_early(w) && is_done) end_wait(w, "OK");
}

static const char *background_reply(bool is_rewrite, bool has_begun)
{
    if (!is_rewrite) return has_begun ? "Background saving started" : "Background saving scheduled";
    return has_begun ? "Background append only file rewriting started"
                     : "Background append only file rewriting scheduled";
}

/* "started" means that later writes are not in the dump. A snapshot can delay that moment. */
static void end_if_begun(struct waiter *w, bool is_rewrite)
{
    bool has_begun = LOAD_RELAXED(w->job->has_begun);

    if (has_begun || (!has_ended_early(w) && clock_boot_ms() >= w->active_ms + BEGIN_WAIT_MS))
        end_wait(w, background_reply(is_rewrite, has_begun));
}

static void poll_bgsave(uv_timer_t *timer) { end_if_begun((void *)timer, false); }
static void poll_rewrite(uv_timer_t *timer) { end_if_begun((void *)timer, true); }

void rdb_run_save(struct call *call, enum dump_command command)
{
    bool is_rewrite = command == DUMP_BGREWRITEAOF;
    uint32_t purposes = RDB_PUBLISH | (is_rewrite ? RDB_AS_AOF : 0);
    struct dump_status status;
    struct rdb_job *job;

    saver_status(server_of(call), &status);
    if (status.is_running && !is_rewrite) {
        call_error(call, "Background save already in progress");
    } else if (command == DUMP_SAVE) {
        wait_for_dump(call, purposes, poll_save);
    } else if (!status.is_running && requests_may_defer(call)) {
        wait_for_dump(call, purposes, is_rewrite ? poll_rewrite : poll_bgsave);
    } else if ((job = saver_request(rdb_of(server_of(call)), purposes)) != NULL) {
        reply_simple(call->reply, background_reply(is_rewrite, false));
        saver_release(job);
    } else {
        call_failed(call, LOOM_E_NOMEM);
    }
}

/* ---- SHUTDOWN -------------------------------------------------------------------------------- */

/* A client takes the end of its connection to mean that the file is complete. The connection must
 * close before the last dump, so a copy of its socket stays open until the process exits. */
static void poll_shutdown(uv_timer_t *timer)
{
    struct waiter *w = (struct waiter *)(void *)timer;
    struct server *server = w->rdb->server;
    struct conn *conn = conn_if_open(w);

    if (w->job != NULL && !LOAD_RELAXED(server->stopping)) {
        if (!saver_is_done(w->job)) return;
        if (w->job->error.code != 0) {
            end_wait(w, RDB_SHUTDOWN_FAILED);
            return;
        }
    }
    if (conn != NULL) {
        int fd = fcntl(conn->fd, F_DUPFD_CLOEXEC, 0);

        if (conn->filter == NULL) STORE_RELAXED(w->rdb->stopper_fd, fd);
        requests_drop(conn);
        pthread_mutex_lock(&w->loop->conns_lock);
        conn->fd = -1; /* Otherwise TLS would announce the end of the connection. */
        pthread_mutex_unlock(&w->loop->conns_lock);
        conn_close(conn, "waiting for the shutdown");
    }
    STORE_RELAXED(server->stop_save, 1);
    server_stop(server, "SHUTDOWN command");
    end_wait(w, "OK"); /* The request has no client any more. */
}

bool rdb_run_shutdown(struct call *call, int32_t save, bool is_forced)
{
    struct server *server = server_of(call);

    if (save < 0 || !requests_may_defer(call) || !LOAD_RELAXED(rdb_of(server)->is_serving) ||
        (save == 0 && !saver_has_rules(rdb_of(server))))
        return false;
    /* Without a WAL, a stop whose dump fails would lose the data. So a first dump tries it out. */
    wait_for_dump(call, server->wal_node == NULL && !is_forced ? RDB_PUBLISH : 0, poll_shutdown);
    return true;
}

/* ---- SYNC ------------------------------------------------------------------------------------ */

/* send_chunk() sends the next part of the file, after its size if that is the first. It returns
 * false if the file is unreadable. */
static bool send_chunk(struct waiter *w, struct conn *conn)
{
    struct reply *reply = &w->loop->reply;
    size_t bytes = MIN(CHUNK_BYTES, w->job->bytes - w->sent_bytes);

    if (!conn_begin_reply(conn)) return true;
    if (!w->is_sending) reply_head_only(reply, '$', w->job->bytes);
    char *at = reply_reserve(reply, bytes);
    bool is_read =
        at != NULL && pread(w->job->fd, at, bytes, (off_t)w->sent_bytes) == (ssize_t)bytes;

    if (is_read) reply_commit(reply, at + bytes);
    w->is_sending = true;
    w->sent_bytes += bytes;
    w->active_ms = clock_boot_ms();
    conn_send_reply(conn, false);
    return is_read;
}

/* As in Redis, empty lines keep the connection alive until the file is ready. */
static void keep_alive(struct waiter *w, struct conn *conn)
{
    if (clock_boot_ms() < w->active_ms + KEEPALIVE_MS || !conn_begin_reply(conn)) return;
    w->active_ms = clock_boot_ms();
    reply_raw(&w->loop->reply, "\n", 1);
    conn_send_reply(conn, false);
}

/* continue_download() returns false when the download is over. No commands follow the file, so the
 * connection ends with it. */
static bool continue_download(struct waiter *w)
{
    bool is_healthy = !LOAD_RELAXED(w->rdb->server->stopping) &&
                      (!w->is_sending || clock_boot_ms() < w->active_ms + DOWNLOAD_IDLE_MS);
    struct conn *conn;

    for (int n = 0; (conn = conn_if_open(w)) != NULL && is_healthy; n++) {
        if (w->sent_bytes == w->job->bytes) break;
        if (conn->output != NULL || n == CHUNKS_PER_POLL) return true;
        is_healthy = send_chunk(w, conn);
    }
    if (conn != NULL) requests_drop(conn);
    if (conn != NULL && is_healthy) conn_finish(conn);
    else if (conn != NULL) conn_close(conn, "the download was aborted");
    end_wait(w, "OK"); /* The request has no client any more. */
    return false;
}

static void poll_sync(uv_timer_t *timer)
{
    struct waiter *w = (struct waiter *)(void *)timer;
    struct rdb *rdb = w->rdb;
    bool is_done = saver_is_done(w->job);

    /* A download does not depend on the file in dir. */
    if (is_done && w->job->is_written ? !continue_download(w) : has_ended_early(w))
        __atomic_fetch_sub(&rdb->n_downloads, 1, __ATOMIC_RELAXED);
    else if (!is_done && conn_if_open(w) != NULL) keep_alive(w, w->conn);
}

static void run_sync(struct call *call)
{
    struct server *server = server_of(call);
    struct rdb *rdb = rdb_of(server);

    if (!rdb->is_used) {
        call_error(call,
                   "SYNC works only under the launcher. Use loomctl backup or loomctl export");
        return;
    }
    const struct conn *conn = requests_may_defer(call) ? conn_of(call->session) : NULL;

    /* Any other reply or message would be mixed into the file. */
    if (conn == NULL || requests_are_pending(conn) || client_used_slots(conn) != 0) {
        call_error(call, "SYNC and PSYNC are invalid with pending output");
        return;
    }
    /* A file beside a node without a WAL would turn persistence on at its next start. */
    uint32_t purposes = RDB_SEND | (server->wal_node != NULL ? RDB_PUBLISH : 0);

    if (__atomic_fetch_add(&rdb->n_downloads, 1, __ATOMIC_RELAXED) >= DOWNLOADS_MAX)
        call_error(call, "too many downloads: at most %u can run at a time", DOWNLOADS_MAX);
    else if (wait_for_dump(call, purposes, poll_sync)) return;
    __atomic_fetch_sub(&rdb->n_downloads, 1, __ATOMIC_RELAXED);
}

/* A replica announces its port, and falls back to SYNC when PSYNC fails. It would then serve a copy
 * that is never updated, so its connection ends here. */
static void run_replconf(struct call *call)
{
    if (call->argc % 2 == 0) {
        call_syntax_error(call);
        return;
    }
    for (uint32_t i = 1; i < call->argc; i += 2) {
        const struct loom_slice option = call->argv[i];

        if (slice_is(option, "capa") || slice_is(option, "rdb-only")) continue;
        if (!slice_is(option, "listening-port")) {
            call_error(call, "Unrecognized REPLCONF option: %.*s", CMD_SHOWN(option, 64));
            return;
        }
        call_error(call, NO_REPLICAS);
        call->session->close_after_reply = true;
        return;
    }
    reply_ok(call->reply);
}

const struct command rdb_commands[] = {
    CMD_DEF(
        "sync", run_sync, 1, COMMAND_ADMIN | COMMAND_NO_MULTI | COMMAND_NO_SCRIPT, "server",
        "1.0.0", "",
        "Sends an RDB file for redis-cli --rdb, and closes the connection. Needs the launcher."),
    CMD_DEF("replconf", run_replconf, -1, COMMAND_ADMIN | COMMAND_LOADING | COMMAND_NO_SCRIPT,
            "server", "3.0.0", "[option value ...]",
            "Accepts the options of redis-cli --rdb, and refuses a replica."),
    CMD_END,
};
