/* conn_tasks.c - see conn_tasks.h. */
#include "core/server/conn_tasks.h"

#include <string.h>

#include "core/base/log.h"
#include "core/base/mem.h"
#include "core/command/arguments.h"
#include "core/command/stats.h"

/* What one connection may have under way before it is not read any more. */
#define TASKS_MAX 4096u
#define TASKS_BYTES_MAX (32u << 20)
#define ROUNDS_MAX 1024

/* A command that waits, as it came; argc 0: the error in argv[0] that ends the connection. */
struct held {
    struct held *next;
    uint32_t argc;
    struct loom_blob **blobs; /* NULL: none */
    size_t bytes;
    struct slice argv[];
};

struct conn_tasks {
    struct conn *conn;
    struct conn_tasks *next_ready, *next_paused;
    struct task *first, **last;
    struct held *held_first, **held_last;
    uint32_t n;
    size_t bytes;
    bool ready;    /* in the loop's list of those with something to answer */
    bool paused;   /* not read until less is under way */
    bool resuming; /* a held command is being looked at: it may have to go back */
    bool returned; /* and did */
};

/* ---- held commands --------------------------------------------------------------------------- */

static struct held *held_new(const struct call *call)
{
    struct arguments_size size = arguments_size(call);
    struct held *held = mem_alloc(MEM_CONN, sizeof *held + size.bytes);

    if (held == NULL) return NULL;
    held->next = NULL;
    held->argc = call->argc;
    held->bytes = sizeof *held + size.bytes + size.blob_bytes;
    held->blobs = arguments_copy(call, held->argv);
    return held;
}

static struct held *held_words(const char *error)
{
    size_t n = strlen(error);
    struct held *held = mem_zalloc(MEM_CONN, sizeof *held + sizeof(struct slice) + n);

    if (held == NULL) return NULL;
    held->bytes = sizeof *held + sizeof(struct slice) + n;
    held->argv[0] = slice_of(memcpy(held->argv + 1, error, n), n);
    return held;
}

static void held_free(struct held *held)
{
    arguments_drop(held->argc, held->blobs);
    mem_free(MEM_CONN, held);
}

/* ---- hooks ----------------------------------------------------------------------------------- */

static struct conn_tasks *tasks_of(struct conn *conn)
{
    struct conn_tasks *t = conn->tasks;

    if (t != NULL) return t;
    t = mem_zalloc(MEM_CONN, sizeof *t);
    if (t == NULL) return NULL;
    t->conn = conn;
    t->last = &t->first;
    t->held_last = &t->held_first;
    conn->tasks = t;
    return t;
}

static void make_ready(struct conn_tasks *t)
{
    struct loop *loop = t->conn->loop;

    if (t->ready) return;
    t->ready = true;
    t->next_ready = loop->ready;
    loop->ready = t;
}

static void add(struct conn_tasks *t, struct task *task)
{
    task->owner = t;
    task->after = NULL;
    *t->last = task;
    t->last = &task->after;
    t->n++;
    t->bytes += task->bytes;
    if (t->conn->session.waiting == SESSION_CLEAR) t->conn->session.waiting = SESSION_TASKS;
    if (task->done) make_ready(t);
}

static enum execute_way on_propose(void *arg, struct call *call, const struct store_key *key)
{
    struct loop *loop = arg;
    struct conn_tasks *t = tasks_of(conn_of(call->session));
    size_t before = call->reply->bytes;
    struct task *task;
    enum execute_way way;

    if (t == NULL) {
        call_failed(call, LOOM_E_NOMEM);
        return EXECUTE_TAKEN;
    }
    way = lane_propose(loop->lane, call, key, &task);
    if (way == EXECUTE_TAKEN && task != NULL) add(t, task);
    if (way == EXECUTE_TAKEN && task != NULL && task->done) {
        const struct reply reply = task_peek_reply(task);

        stats_count_refusal(call, &reply);
    }
    if (way == EXECUTE_TAKEN && task == NULL && call->reply->bytes == before) {
        call->session->close_after_reply = true; /* not even memory for a refusal */
        LOG_WARN("server", "client %llu: no memory for a reply: closed",
                 (unsigned long long)call->session->id);
    }
    return way;
}

static void hold(struct conn_tasks *t, struct held *held)
{
    struct session *session = &t->conn->session;

    session->waiting = SESSION_HELD;
    if (held == NULL) { /* its reply would be missing from the order */
        session->close_after_reply = true;
        LOG_WARN("server", "client %llu: no memory to keep a command: closed",
                 (unsigned long long)session->id);
        return;
    }
    *t->held_last = held;
    t->held_last = &held->next;
    t->bytes += held->bytes;
}

static void on_hold(void *arg, struct call *call)
{
    struct conn *conn = conn_of(call->session);
    struct conn_tasks *t = conn->tasks;

    (void)arg;
    if (t->resuming) { /* it is in our hands: it goes back to the front */
        conn->session.waiting = SESSION_HELD;
        t->returned = true;
        return;
    }
    hold(t, held_new(call));
}

/* count_task - also when its client has gone meanwhile. */
static void count_task(struct loop *loop, struct task *task)
{
    struct conn_tasks *t = task->owner;
    const struct reply reply = task_peek_reply(task);
    const struct call call = {.command = task->command,
                              .executor = &loop->executor,
                              .session = t != NULL ? &t->conn->session : NULL,
                              .argc = task->argc,
                              .argv = task->argv,
                              .now_ms = loop->now_ms,
                              .detached = t == NULL};

    stats_count_reply(&call, task->transaction, &reply, task->took_ns);
}

static void on_done(void *arg, struct task *task)
{
    if (task->command != NULL) count_task(arg, task);
    if (task->owner != NULL) make_ready(task->owner);
    else task_free(task);
}

static bool is_alone(void *arg)
{
    const struct loop *loop = arg;

    return METRIC_READ(loop->n_conns) == 1;
}

static void on_wake(void *arg)
{
    struct loop *loop = arg;

    waker_wake(&loop->lane_waker);
}

/* ---- answering ------------------------------------------------------------------------------- */

void tasks_after_serve(struct conn *conn, bool had_tasks)
{
    struct conn_tasks *t = conn->tasks;
    struct reply *reply = &conn->loop->reply;

    if (t == NULL || t->first == NULL || reply_waiting(reply) == 0 || reply->failed) return;
    struct task *said = task_said(conn->loop->lane, reply, false);

    if (said == NULL) {
        conn_close(conn, "no memory to keep its replies in order");
        return;
    }
    if (had_tasks) {
        add(t, said);
        return;
    }
    said->owner = t;
    said->after = t->first;
    t->first = said;
    t->n++;
    t->bytes += said->bytes;
    make_ready(t);
}

/* answer - the replies that are next in order.  true: nothing is under way any more. */
static bool answer(struct conn_tasks *t, struct reply *reply)
{
    while (t->first != NULL && t->first->done) {
        struct task *task = t->first;

        t->first = task->after;
        if (t->first == NULL) t->last = &t->first;
        t->n--;
        t->bytes -= task->bytes;
        task_conclude(task, &t->conn->session);
        task_reply(task, reply);
        task_free(task);
    }
    return t->first == NULL;
}

void tasks_last_words(struct conn *conn, const char *error)
{
    hold(conn->tasks, held_words(error));
}

/* go_on - with a held command.  false: it must still wait. */
static bool go_on(struct conn_tasks *t, struct held *held, struct reply *reply)
{
    struct conn *conn = t->conn;
    const struct execute_item item = {held->argc, held->argv, held->blobs};

    if (held->argc == 0 && conn->session.waiting != SESSION_CLEAR) {
        conn->session.waiting = SESSION_HELD;
        return false;
    }
    if (held->argc == 0) {
        reply_error(reply, "%.*s", (int)held->argv[0].bytes, held->argv[0].at);
        conn->session.close_after_reply = true;
        return true;
    }
    t->resuming = true;
    t->returned = false;
    execute_batch(&conn->loop->executor, &conn->session, reply, &item, 1, conn->loop->now_ms);
    t->resuming = false;
    return !t->returned;
}

/* resume - held commands, one after the other, until one must wait again. */
static void resume(struct conn_tasks *t, struct reply *reply)
{
    struct conn *conn = t->conn;
    struct session *session = &conn->session;

    session->waiting = t->first != NULL ? SESSION_TASKS : SESSION_CLEAR;
    while (t->held_first != NULL && session->waiting != SESSION_HELD &&
           !session->close_after_reply && !reply->failed) {
        struct held *held = t->held_first;

        if (!go_on(t, held, reply)) return;
        t->held_first = held->next;
        if (t->held_first == NULL) t->held_last = &t->held_first;
        t->bytes -= held->bytes;
        held_free(held);
    }
}

static bool may_go_on(const struct conn_tasks *t)
{
    return t->n <= TASKS_MAX / 2 && t->bytes <= TASKS_BYTES_MAX / 2 &&
           !lane_congested(t->conn->loop->lane);
}

/* resume_paused - who has less under way by now is read again. */
static void resume_paused(struct loop *loop)
{
    struct conn_tasks *list = loop->paused;

    loop->paused = NULL;
    while (list != NULL) {
        struct conn_tasks *t = list;

        list = t->next_paused;
        if (may_go_on(t)) {
            t->paused = false;
            conn_resume_reading(t->conn); /* which may close it */
        } else {
            t->next_paused = loop->paused;
            loop->paused = t;
        }
    }
}

void tasks_pause_if_full(struct conn *conn)
{
    struct conn_tasks *t = conn->tasks;
    struct loop *loop = conn->loop;

    if (t == NULL || t->paused || conn->closing != CONN_OPEN) return;
    if (t->n <= TASKS_MAX && t->bytes <= TASKS_BYTES_MAX && !lane_congested(loop->lane)) return;
    t->paused = true;
    conn_pause_reading(conn);
    t->next_paused = loop->paused;
    loop->paused = t;
}

static void settle(struct conn_tasks *t)
{
    struct conn *conn = t->conn;
    struct loop *loop = conn->loop;
    bool close;

    conn_begin_reply(conn);
    if (answer(t, &loop->reply)) resume(t, &loop->reply);
    close = conn->session.close_after_reply && t->first == NULL;
    conn_send_reply(conn, close);
    tasks_pause_if_full(conn);
}

static void settle_ready(struct loop *loop)
{
    while (loop->ready != NULL) {
        struct conn_tasks *t = loop->ready;

        loop->ready = t->next_ready;
        t->ready = false;
        if (t->conn->closing != CONN_CLOSED) settle(t);
    }
}

void tasks_turn(struct loop *loop)
{
    for (int i = 0; i < ROUNDS_MAX; i++) {
        lane_turn(loop->lane, loop->now_ms);
        if (loop->ready == NULL) break;
        settle_ready(loop);
    }
    if (loop->ready != NULL) waker_wake(&loop->lane_waker); /* the rest in the next turn */
    if (loop->paused != NULL) resume_paused(loop);
}

static void on_lane_wake(void *arg)
{
    struct loop *loop = arg;

    loop_time(loop);
    lane_time(loop->lane, loop->now_ms);
    lane_run(loop->lane);
    tasks_turn(loop);
}

bool tasks_tick(struct loop *loop, uint32_t budget_us)
{
    bool behind = lane_tick(loop->lane, loop->now_ms, budget_us);

    tasks_turn(loop);
    return behind;
}

/* ---- answers that come later ----------------------------------------------------------------- */

struct task *tasks_defer(const struct call *call)
{
    struct conn *conn = conn_of(call->session);
    struct conn_tasks *t = tasks_of(conn);
    struct reply nothing = {0};
    struct task *task = t != NULL ? task_said(conn->loop->lane, &nothing, true) : NULL;

    if (task == NULL) return NULL;
    task->done = false;
    task->silent = call->silent;
    add(t, task);
    return task;
}

void tasks_answer(struct task *task, struct loop *loop, struct reply *reply)
{
    task_keep_reply(task, reply);
    task->done = true;
    on_done(loop, task);
    tasks_turn(loop);
}

/* ---- coming and going ------------------------------------------------------------------------ */

static void leave_lists(struct conn_tasks *t)
{
    struct loop *loop = t->conn->loop;

    for (struct conn_tasks **at = &loop->ready; *at != NULL; at = &(*at)->next_ready)
        if (*at == t) {
            *at = t->next_ready;
            break;
        }
    for (struct conn_tasks **at = &loop->paused; *at != NULL; at = &(*at)->next_paused)
        if (*at == t) {
            *at = t->next_paused;
            break;
        }
}

void tasks_drop(struct conn *conn)
{
    struct conn_tasks *t = conn->tasks;

    if (t == NULL) return;
    leave_lists(t);
    for (struct task *task = t->first, *next; task != NULL; task = next) {
        next = task->after;
        if (task->done) task_free(task);
        else task->owner = NULL;
    }
    for (struct held *held = t->held_first, *next; held != NULL; held = next) {
        next = held->next;
        held_free(held);
    }
    mem_free(MEM_CONN, t);
    conn->tasks = NULL;
}

int tasks_open(struct loop *loop, struct error *error)
{
    const struct lane_hooks hooks = {
        .wake = on_wake, .done = on_done, .alone = is_alone, .arg = loop};
    int rc = waker_open(&loop->uv, &loop->lane_waker, on_lane_wake, loop, false);

    if (rc != 0)
        return error_set(error, LOOM_E_IO, "I/O thread %u: no wake-up: %s", loop->index,
                         uv_strerror(rc));
    loop->lane = lane_open(loop->server->replica, &loop->executor, &hooks, error);
    if (loop->lane == NULL) return error->code;
    loop->executor.hooks.propose = on_propose;
    loop->executor.hooks.hold = on_hold;
    loop->executor.propose_reads = loop->server->config->cluster.enabled;
    return 0;
}

void tasks_close_handles(struct loop *loop)
{
    if (loop->lane == NULL) return;
    lane_mute(loop->lane);
    waker_close(&loop->lane_waker);
}

void tasks_close(struct loop *loop)
{
    lane_close(loop->lane);
    waker_free(&loop->lane_waker);
}
