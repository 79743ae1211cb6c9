/* This file implements WAIT and WAITAOF, which report how many nodes have all acknowledged writes.
 *
 * One copy of a group counts as the master's ("local") and the others count as replicas. A
 * standalone node never has replicas, so it waits at most for its own disk. */
#include "core/base/mem.h"
#include "core/server/conn_requests.h"
#include "plugins/internal/cluster/clustering.h"
#include "plugins/internal/common/command_helpers.h"
#include "plugins/internal/common/may_defer.h"
#include "plugins/internal/wal/wal_plugin.h"

#define POLL_MAX_MS 100u

/* The state of a client that is blocked in WAIT or WAITAOF. Other clients are served meanwhile. */
struct waiting {
    uv_timer_t timer;
    struct loop *loop;
    struct pending_reply *request;
    uint64_t n_wanted; /* Required number of copies, including the master's. */
    uint64_t round;    /* Polling round (copies.h), or a WAL position on a standalone node. */
    uint64_t began_ms, timeout_ms;
    bool on_disk;
};

static uint32_t waiting_count(const struct waiting *w)
{
    struct server *server = w->loop->server;

    if (is_replicated(server)) return copies_count(server, w->round, w->on_disk);
    if (!w->on_disk || server->wal_node == NULL) return !w->on_disk;
    return wal_sync_policy(server) == WAL_SYNC_ALWAYS ||
           (w->round != 0 && wal_node_is_synced(server->wal_node, w->round));
}

static void reply_copies(struct reply *reply, bool on_disk, uint32_t n)
{
    if (on_disk) {
        reply_array(reply, 2);
        reply_int(reply, n > 0);
    }
    reply_int(reply, n > 0 ? n - 1 : 0);
}

static void on_waiting_closed(uv_handle_t *timer) { mem_free(MEM_CONN, timer->data); }

/* on_waiting_poll() replies if enough copies exist or the wait has ended. The polling interval
 * grows with the time already waited. */
static void on_waiting_poll(uv_timer_t *timer)
{
    struct waiting *w = timer->data;
    struct server *server = w->loop->server;
    uint64_t waited_ms = clock_boot_ms() - w->began_ms, next_ms = 1 + waited_ms / 8;
    uint32_t n = waiting_count(w);
    struct reply reply = {0};
    bool has_time = w->timeout_ms == 0 || waited_ms < w->timeout_ms;
    bool is_awaited = w->request->owner != NULL && !LOAD_RELAXED(server->stopping);

    if (n < w->n_wanted && is_awaited && has_time) {
        if (is_replicated(server)) copies_poll(server);
        uv_timer_start(timer, on_waiting_poll, next_ms < POLL_MAX_MS ? next_ms : POLL_MAX_MS, 0);
        return;
    }
    reply_copies(&reply, w->on_disk, n);
    requests_answer(w->request, w->loop, &reply);
    uv_close((uv_handle_t *)timer, on_waiting_closed);
}

/* wait_for() replies as soon as `n_wanted` copies exist, or when the timeout expires. Inside a
 * transaction it replies immediately and must not lock any group, because EXEC may hold partition
 * locks. */
static void wait_for(struct call *call, uint64_t n_wanted, bool on_disk, int64_t timeout_ms)
{
    struct loop *loop = conn_of(call->session)->loop;
    struct server *server = server_of(call);
    struct waiting first = {.loop = loop, .on_disk = on_disk}, *w;
    uint32_t n = call->locked && is_replicated(server) ? 0 : waiting_count(&first);

    if (!is_replicated(server) && n_wanted > 1) n_wanted = server->wal_node != NULL;
    if (n >= n_wanted || !requests_may_defer(call)) {
        reply_copies(call->reply, on_disk, n);
        return;
    }
    if ((w = mem_alloc(MEM_CONN, sizeof *w)) == NULL ||
        (first.request = requests_defer(call)) == NULL) {
        mem_free(MEM_CONN, w);
        call_failed(call, LOOM_E_NOMEM);
        return;
    }
    call->session->waiting = SESSION_HELD;
    *w = first;
    w->n_wanted = n_wanted;
    w->round = is_replicated(server) ? copies_begin(server) : wal_node_sync_soon(server->wal_node);
    w->began_ms = clock_boot_ms();
    w->timeout_ms = (uint64_t)timeout_ms;
    uv_timer_init(&loop->uv, &w->timer);
    w->timer.data = w;
    uv_timer_start(&w->timer, on_waiting_poll, 0, 0);
}

static void run_wait(struct call *call)
{
    int64_t n_replicas, timeout_ms;

    if (call_i64(call, 1, &n_replicas) && call_timeout(call, 2, &timeout_ms))
        wait_for(call, n_replicas > 0 ? (uint64_t)n_replicas + 1 : 0, false, timeout_ms);
}

static void run_waitaof(struct call *call)
{
    int64_t local, n_replicas, timeout_ms;

    if (!call_i64(call, 1, &local)) return;
    if (local < 0 || local > 1) {
        call_error(call, "value is out of range, value must between 0 and 1");
    } else if (!bytes_to_i64(call->argv[2], &n_replicas) || n_replicas < 0) {
        call_error(call, "value is out of range, must be positive");
    } else if (!call_timeout(call, 3, &timeout_ms)) {
        return;
    } else if (local != 0 && server_of(call)->wal_node == NULL) {
        call_error(call, "WAITAOF cannot be used when numlocal is set but appendonly is disabled.");
    } else {
        wait_for(call, n_replicas > 0 ? (uint64_t)n_replicas + 1 : (uint64_t)local, true,
                 timeout_ms);
    }
}

const struct command command_defs_wait[] = {
    CMD_DEF("wait", run_wait, 3, 0, "server", "3.0.0", "numreplicas timeout",
            "Waits until the given number of replicas have all acknowledged writes.",
            .acl.categories = LOOM_CATEGORY_CONNECTION | LOOM_CATEGORY_BLOCKING),
    CMD_DEF(
        "waitaof", run_waitaof, 4, 0, "server", "7.2.0", "numlocal numreplicas timeout",
        "Waits until all acknowledged writes are synced to disk, regardless of persistence.sync.",
        .acl.categories = LOOM_CATEGORY_CONNECTION | LOOM_CATEGORY_BLOCKING),
    CMD_END,
};
