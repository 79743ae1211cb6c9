/* This file runs the commands with COMMAND_INSPECTS. They describe this node's copy of the data, in
 * all Raft groups at once, so they cannot go to the worker of a group like other reads.
 *
 * Such a command runs at once. Its reply is held until the batches that it may have seen are
 * resolved, so a steady stream of later writes does not delay it. If anything was rolled back in
 * the meantime, the command runs again. */
#include "core/base/mem.h"
#include "core/command/arguments.h"
#include "core/server/conn_requests.h"
#include "plugins/internal/wal/state/node.h"
#include "plugins/internal/wal/state/sequencer.h"
#include "plugins/internal/wal/wal_plugin.h"

#define POLL_MAX_MS 100u
#define WAIT_MAX_MS 15000u /* A leader without a quorum may never resolve its batches. */

struct inspection {
    uv_timer_t timer;
    struct loop *loop;
    struct pending_reply *request;
    struct session session; /* The client may disconnect, so the call has a session of its own. */
    struct call call;
    struct reply reply;
    uint64_t began_ms;
    uint64_t n_rollbacks;             /* The number of rollbacks before the command ran. */
    uint64_t marks[WAL_NODE_IDS_MAX]; /* The newest batch of each group after it ran. */
    struct loom_slice argv[];
};

static uint64_t count_rollbacks(const struct wal_node *w)
{
    uint64_t n = 0;

    DATA_GROUPS_EACH (i, w) n += __atomic_load_n(&w->groups[i].log.n_rollbacks, __ATOMIC_SEQ_CST);
    return n;
}

static void inspection_execute(struct inspection *in)
{
    const struct wal_node *w = in->loop->server->wal_node;

    in->n_rollbacks = count_rollbacks(w);
    pending_reply_begin(&in->reply, in->session.proto);
    execute_call(&in->loop->executor, &in->call);
    for (uint32_t i = 0; i < wal_node_ids_max(w); i++)
        in->marks[i] = __atomic_load_n(&w->groups[i].log.marked, __ATOMIC_SEQ_CST);
}

static bool inspection_is_resolved(const struct inspection *in)
{
    const struct wal_node *w = in->loop->server->wal_node;

    DATA_GROUPS_EACH (i, w)
        if (in->marks[i] > __atomic_load_n(&w->groups[i].log.resolved, __ATOMIC_ACQUIRE))
            return false;
    return true;
}

static bool inspection_is_committed(const struct inspection *in)
{
    return inspection_is_resolved(in) &&
           in->n_rollbacks == count_rollbacks(in->loop->server->wal_node);
}

static void inspection_free(struct inspection *in)
{
    arguments_drop(in->call.argc, (struct blob **)in->call.blobs);
    reply_free(&in->reply);
    mem_free(MEM_CONN, in);
}

static void on_inspection_closed(uv_handle_t *timer) { inspection_free(timer->data); }

static bool inspection_may_wait(const struct inspection *in, uint64_t waited_ms)
{
    const struct server *server = in->loop->server;
    uint32_t limit_ms = server->request_ops->wait_limit_ms(in->loop->queue);

    return in->request->owner != NULL && !LOAD_RELAXED(server->stopping) &&
           waited_ms < (limit_ms != 0 ? limit_ms : WAIT_MAX_MS);
}

static void on_inspection_poll(uv_timer_t *timer)
{
    struct inspection *in = timer->data;
    uint64_t waited_ms = clock_boot_ms() - in->began_ms, next_ms = 1 + waited_ms / 8;

    if (inspection_is_resolved(in) && !inspection_is_committed(in)) inspection_execute(in);
    if (!inspection_is_committed(in)) {
        if (inspection_may_wait(in, waited_ms)) {
            uv_timer_start(timer, on_inspection_poll, next_ms < POLL_MAX_MS ? next_ms : POLL_MAX_MS,
                           0);
            return;
        }
        pending_reply_begin(&in->reply, in->session.proto);
        reply_error(&in->reply, "TRYAGAIN the data has uncommitted changes");
    }
    requests_answer(in->request, in->loop, &in->reply);
    uv_close((uv_handle_t *)timer, on_inspection_closed);
}

static struct inspection *inspection_new(struct loop *loop, const struct call *call)
{
    struct inspection *in = mem_zalloc(MEM_CONN, sizeof *in + arguments_size(call).bytes);

    if (in == NULL) return NULL;
    in->loop = loop;
    in->began_ms = clock_boot_ms();
    in->session = (struct session){.db = call->session->db, .proto = call->session->proto};
    in->call = *call;
    in->call.session = &in->session;
    in->call.reply = &in->reply;
    in->call.argv = in->argv;
    in->call.blobs = arguments_copy(call, in->argv);
    return in;
}

void inspection_run(void *loop, struct call *call)
{
    struct inspection *in = inspection_new(loop, call);

    if (in == NULL) {
        call_failed(call, LOOM_E_NOMEM);
        return;
    }
    inspection_execute(in);
    if (in->reply.failed == REPLY_NO_FAILURE && inspection_is_committed(in)) {
        reply_move_rest(call->reply, &in->reply, 0);
    } else if (in->reply.failed != REPLY_NO_FAILURE ||
               (in->request = requests_defer(call)) == NULL) {
        call_failed(call, LOOM_E_NOMEM);
    } else {
        call->session->waiting = SESSION_HELD;
        uv_timer_init(&in->loop->uv, &in->timer);
        in->timer.data = in;
        uv_timer_start(&in->timer, on_inspection_poll, 1, 0);
        return;
    }
    inspection_free(in);
}
