/* This file implements an I/O thread: its startup and shutdown, calls posted by other threads, and
 * periodic housekeeping (see loop.h). */
#include "core/server/loop.h"

#include <errno.h>
#include <stdio.h>
#include <sys/timerfd.h>
#include <unistd.h>

#include "core/base/clock.h"
#include "core/base/mem.h"
#include "core/server/conn.h"
#include "core/server/conn_filter.h"
#include "core/server/conn_memory.h"
#include "core/server/conn_suspend.h"
#include "core/server/conn_unauth.h"
#include "core/server/login.h"
#include "core/server/module.h"
#include "core/server/timekeeping.h"
#include "core/server/watchdog.h"
#include "core/store/compact.h"
#include "core/store/flush.h"
#include "core/store/object.h"

/* The number of allocations freed per step. Each costs one or two cache misses, so a step takes
 * about 0.2 ms. */
#define RECLAIM_STEP 256
#define IDLE_SWEEP 512 /* The number of connections checked for timeouts per tick. */

/* ---- requests from other threads ------------------------------------------------------------- */

static void resume_connections(struct loop *loop)
{
    suspend_collect(loop);
    if (!LIST_EMPTY(&loop->ready)) requests_process(loop);
}

static void on_loop_wake(uv_async_t *wake)
{
    loop_run_posted(wake->data);
    resume_connections(wake->data);
}

static void on_before_sleep(uv_prepare_t *prepare)
{
    uv_prepare_stop(prepare);
    MODULES_NOTIFY(before_sleep, prepare->data);
}

void loop_before_sleep(struct loop *loop)
{
    loop->before_sleep.data = loop;
    if (loop->before_sleep.type == UV_PREPARE && !uv_is_closing((uv_handle_t *)&loop->before_sleep))
        uv_prepare_start(&loop->before_sleep, on_before_sleep);
}

/* ---- housekeeping ---------------------------------------------------------------------------- */

static uint64_t loop_read_clock_ms(struct executor *x)
{
    struct loop *loop = x->hooks.arg;

    uv_update_time(&loop->uv);
    loop_time(loop);
    return loop->now_ms;
}

static void sweep_idle(struct loop *loop)
{
    uint64_t idle_ms = LOAD_RELAXED(loop->server->limits.idle_timeout_ms);
    struct conn *conn = loop->idle_cursor ? loop->idle_cursor : LIST_FIRST(&loop->conns);

    for (int n = 0; conn != NULL && n < IDLE_SWEEP; n++) {
        struct conn *next = LIST_NEXT(conn, link);
        uint64_t quiet_ms = loop->now_ms > conn->active_ms ? loop->now_ms - conn->active_ms : 0;

        conn_sweep(conn, quiet_ms);
        if (conn->unauth.listed) unauth_sweep(conn);
        if (conn->closing != CONN_CLOSED && conn->blocked == NULL && idle_ms != 0 &&
            quiet_ms > idle_ms && !session_is_subscribed(&conn->session) &&
            !conn->session.monitors && !conn_has_requests(conn)) {
            METRIC_ADD(loop->stats.idle_closed, 1);
            conn_close(conn, "idle for longer than server.idle_timeout");
        }
        conn = next;
    }
    loop->idle_cursor = conn;
}

/* on_reclaim() frees large deleted values and flushed keys, and compacts memory in small steps, so
 * that the thread can serve clients between the steps. */
static void on_reclaim(uv_timer_t *timer)
{
    struct loop *loop = timer->data;
    bool has_more =
        objects_reclaim(RECLAIM_STEP) ||
        flush_reclaim(loop->server->store, loop->index, LOAD_RELAXED(loop->server->n_loops));

    has_more |= store_compact(loop->server->store, loop->index, LOAD_RELAXED(loop->server->n_loops),
                              loop->now_ms);
    if (has_more) uv_timer_start(timer, on_reclaim, 1, 0);
}

/* on_housekeeping() removes expired keys and performs deferred eviction in the partitions that are
 * assigned to this loop. */
static void on_housekeeping(uv_timer_t *timer)
{
    struct loop *loop = timer->data;
    struct store *store = loop->server->store;
    uint32_t n_loops = LOAD_RELAXED(loop->server->n_loops), n = store_n_partitions(store);
    bool paused = LOAD_RELAXED(loop->server->expire_paused) ||
                  clock_boot_ms() < LOAD_RELAXED(loop->server->paused_until_ms);
    uint32_t budget_us = paused ? 0 : pace_budget_us(&loop->pace);
    uint64_t start_ns = clock_monotonic_ns(), expired = 0;
    bool has_backlog = false;

    loop_read_clock_ms(&loop->executor);
    for (uint32_t i = loop->index; i < n; i += n_loops) {
        expired += store_tick(store, i, loop->now_ms, budget_us / ((n + n_loops - 1) / n_loops));
        has_backlog |= LOAD_RELAXED(store_partition(store, i)->expire_behind);
    }
    if (loop->queue != NULL) /* On a node with a WAL, keys are removed through WAL entries. */
        has_backlog = requests_tick(loop, budget_us);
    pace_stepped(&loop->pace, has_backlog);
    if (has_backlog) uv_timer_start(&loop->catch_up, on_housekeeping, PACE_BACKLOG_MS, 0);
    uint64_t ns = loop->pace.ended_ns - start_ns;

    if (ns > LOAD_RELAXED(loop->stats.eventloop_max_ns))
        STORE_RELAXED(loop->stats.eventloop_max_ns, ns);
    const struct latency_service *latency = expired > 0 ? service_find(SERVICE_LATENCY) : NULL;

    if (latency != NULL) latency->record(loop->server, "expire-cycle", ns);
}

static void on_tick(uv_timer_t *timer)
{
    struct loop *loop = timer->data;
    struct server *server = loop->server;

    /* During startup, the control thread still sets up the state that a tick reads. */
    if (!__atomic_load_n(&server->is_attached, __ATOMIC_ACQUIRE)) return;
    if (loop->index == 0) timekeeping_tick(server);
    on_housekeeping(timer);
    sweep_idle(loop);
    executor_trim(&loop->executor);
    if (loop->index == 0) conn_memory_tick(server, loop->now_ms);
    on_reclaim(&loop->reclaim);
    resume_connections(loop);
    if (loop->index == 0) MODULES_NOTIFY(tick, server, loop->tick_ms);
}

/* on_tick_due() lets the tick run after the input of this iteration has been served. */
static void on_tick_due(uv_poll_t *poll, int status, int events)
{
    struct loop *loop = poll->data;
    uint64_t n;

    (void)status, (void)events;
    if (read(loop->tick_fd, &n, sizeof n) > 0) uv_timer_start(&loop->tick, on_tick, 0, 0);
}

void loop_set_tick(struct loop *loop, void *arg)
{
    uint64_t ms = loop->tick_ms = (uintptr_t)arg;
    const struct timespec every = {(time_t)(ms / 1000), (long)(ms % 1000 * 1000000)};

    timerfd_settime(loop->tick_fd, 0, &(struct itimerspec){every, every}, NULL);
}

static void on_busy_script(void *loop) { MODULES_NOTIFY(script_busy, loop); }

void server_enable_filter(struct server *server, const struct command_filter *filter, bool on)
{
    ASSERT(filter->selects == FILTER_ALL);
    for (uint32_t i = 0; i < LOAD_RELAXED(server->n_loops); i++) {
        struct filter_list *list = &server->loops[i]->executor.filters;
        uint32_t bit = filters_bit(list, filter);

        if (on) __atomic_fetch_or(&list->enabled, bit, __ATOMIC_SEQ_CST);
        else __atomic_fetch_and(&list->enabled, ~bit, __ATOMIC_SEQ_CST);
    }
}

/* ---- the thread ------------------------------------------------------------------------------ */

static void *loop_main(void *arg)
{
    struct loop *loop = arg;
    char name[16];

    snprintf(name, sizeof name, "io %u", loop->index);
    pthread_setname_np(pthread_self(), name);
    stall_set_callback(on_busy_script, loop);
    watchdog_run(&loop->uv);
    return NULL;
}

static void loop_free(struct loop *loop)
{
    if (loop->tick_fd >= 0) close(loop->tick_fd);
    executor_close(&loop->executor);
    resp_batch_free(&loop->batch);
    reply_free(&loop->reply);
    mem_free(MEM_BUFFER, loop->read_buffer);
    pthread_mutex_destroy(&loop->post_lock);
    pthread_mutex_destroy(&loop->conns_lock);
    mem_free(MEM_OTHER, loop);
}

static int loop_init(struct loop *loop, struct server *server, struct error *error)
{
    loop->server = server;
    loop->tick_fd = -1;
    loop->reply.extend = conn_memory_extend;
    loop->reply_step_bytes = CONN_REPLY_STEP_BYTES;
    loop->posted_tail = &loop->posted;
    TAILQ_INIT(&loop->unauth.list);
    TAILQ_INIT(&loop->woken);
    pthread_mutex_init(&loop->post_lock, NULL);
    pthread_mutex_init(&loop->conns_lock, NULL);
    loop->read_buffer = mem_alloc(MEM_BUFFER, LOOP_BUFFER_BYTES);
    if (loop->read_buffer == NULL)
        return error_set(error, LOOM_E_NOMEM, "cannot allocate memory for a read buffer");
    int rc = executor_open(&loop->executor, server->store, error);

    if (rc != 0) return rc;
    loop->executor.owner = server;
    loop->executor.loading = server->n_loading > 0;
    MODULES_EACH (module)
        for (size_t i = 0; i < MODULE_FILTERS_MAX && module->filters[i] != NULL; i++)
            filters_add(&loop->executor.filters, module->filters[i]);
    loop->executor.hooks.arg = loop;
    loop->executor.hooks.refused = login_script_refused;
    loop->executor.hooks.clock_skew_s = timekeeping_skew_s;
    loop->executor.hooks.read_clock_ms = loop_read_clock_ms;
    loop->tick_fd = timerfd_create(CLOCK_MONOTONIC, TFD_CLOEXEC | TFD_NONBLOCK);
    rc = loop->tick_fd >= 0 ? uv_loop_init(&loop->uv) : uv_translate_sys_error(errno);
    if (rc == 0) rc = uv_poll_init(&loop->uv, &loop->tick_poll, loop->tick_fd);
    if (rc == 0) rc = uv_async_init(&loop->uv, &loop->wake, on_loop_wake);
    if (rc == 0) rc = uv_timer_init(&loop->uv, &loop->tick);
    if (rc == 0) rc = uv_timer_init(&loop->uv, &loop->catch_up);
    if (rc == 0) rc = uv_timer_init(&loop->uv, &loop->reclaim);
    if (rc == 0) rc = uv_prepare_init(&loop->uv, &loop->before_sleep);
    if (rc == 0) rc = uv_check_init(&loop->uv, &loop->iteration_end);
    if (rc != 0)
        return error_set(error, LOOM_E_IO, "cannot create the event loop of I/O thread %u: %s",
                         loop->index, uv_strerror(rc));
    loop->wake.data = loop->tick.data = loop->catch_up.data = loop->iteration_end.data = loop;
    loop->reclaim.data = loop->tick_poll.data = loop;
    uv_check_start(&loop->iteration_end, conn_on_iteration_end);
    loop_time(loop);
    if (requests_open(loop, error) != 0) return error->code;
    uv_poll_start(&loop->tick_poll, UV_READABLE, on_tick_due);
    loop_set_tick(loop, (void *)(uintptr_t)server->config->storage.expire_interval_ms);
    return 0;
}

struct loop *loop_start(struct server *server, uint32_t index, struct error *error)
{
    struct loop *loop = mem_zalloc(MEM_OTHER, sizeof *loop);

    if (loop == NULL) {
        error_set(error, LOOM_E_NOMEM, "cannot allocate memory for an I/O thread");
        return NULL;
    }
    loop->index = index;
    int rc = loop_init(loop, server, error);

    if (rc == 0 && pthread_create(&loop->thread, NULL, loop_main, loop) != 0)
        rc = error_set(error, LOOM_E_IO,
                       "cannot start I/O thread %u. Check the limit on threads (ulimit -u), or "
                       "lower server.threads",
                       index);
    if (rc == 0) return loop;
    loop_free(loop);
    return NULL;
}

void loop_close_after_next_reply(struct loop *loop, void *arg)
{
    struct conn *conn;

    (void)arg;
    LIST_FOREACH (conn, &loop->conns, link) conn_close_after_next_reply(conn);
}

void loop_drain(struct loop *loop, void *skips_unread)
{
    conn_serve_reads(loop); /* Serve the commands that have already been read. */
    for (struct conn *conn = LIST_FIRST(&loop->conns), *next; conn != NULL; conn = next) {
        next = LIST_NEXT(conn, link);
        if (skips_unread == NULL || !conn_has_unread_input(conn)) conn_finish(conn);
    }
}

void loop_close_connections(struct loop *loop, void *arg)
{
    (void)arg;
    for (struct conn *conn = LIST_FIRST(&loop->conns), *next; conn != NULL; conn = next) {
        next = LIST_NEXT(conn, link);
        conn_close(conn, "the server is shutting down");
    }
}

static void stop_here(struct loop *loop, void *arg)
{
    loop_close_connections(loop, arg);
    if (loop->filter != NULL) loop->server->filter->stop_loop(loop);
    requests_close_handles(loop);
    uv_close((uv_handle_t *)&loop->tick_poll, NULL);
    uv_close((uv_handle_t *)&loop->tick, NULL);
    uv_close((uv_handle_t *)&loop->catch_up, NULL);
    uv_close((uv_handle_t *)&loop->reclaim, NULL);
    uv_close((uv_handle_t *)&loop->wake, NULL);
    uv_close((uv_handle_t *)&loop->iteration_end, NULL);
    uv_close((uv_handle_t *)&loop->before_sleep, NULL);
}

void loop_join(struct loop *loop)
{
    while (loop_post(loop, stop_here, NULL) != 0) sched_yield();
    pthread_join(loop->thread, NULL);
}

void loop_release(struct loop *loop)
{
    uv_loop_close(&loop->uv);
    requests_close(loop);
    loop_free(loop);
}

struct loop_request {
    struct loop_request *next;
    void (*run)(struct loop *loop, void *arg);
    void *arg;
};

int loop_post(struct loop *loop, void (*run)(struct loop *loop, void *arg), void *arg)
{
    struct loop_request *request = mem_alloc(MEM_OTHER, sizeof *request);

    if (request == NULL) return LOOM_E_NOMEM;
    *request = (struct loop_request){NULL, run, arg};
    pthread_mutex_lock(&loop->post_lock);
    *loop->posted_tail = request;
    loop->posted_tail = &request->next;
    pthread_mutex_unlock(&loop->post_lock);
    uv_async_send(&loop->wake);
    return 0;
}

void loop_post_all(struct server *server, void (*run)(struct loop *loop, void *arg), void *arg)
{
    for (uint32_t i = 0; i < server->n_loops; i++) loop_post(server->loops[i], run, arg);
}

void loop_run_posted(struct loop *loop)
{
    struct loop_request *request;

    pthread_mutex_lock(&loop->post_lock);
    request = loop->posted;
    loop->posted = NULL;
    loop->posted_tail = &loop->posted;
    pthread_mutex_unlock(&loop->post_lock);
    loop_time(loop);
    while (request != NULL) {
        struct loop_request *next = request->next;

        request->run(loop, request->arg);
        mem_free(MEM_OTHER, request);
        request = next;
    }
}

void loop_count_client(struct loop *loop, int change)
{
    __atomic_fetch_add(&loop->n_conns, (uint32_t)change, __ATOMIC_RELAXED);
    __atomic_fetch_add(&loop->server->n_clients, (uint32_t)change, __ATOMIC_RELAXED);
}

bool loop_run_posted_early(struct loop *loop, void (*run)(struct loop *loop, void *arg))
{
    struct loop_request **at = &loop->posted, *request;

    pthread_mutex_lock(&loop->post_lock);
    while ((request = *at) != NULL && request->run != run) at = &request->next;
    if (request != NULL && (*at = request->next) == NULL) loop->posted_tail = at;
    pthread_mutex_unlock(&loop->post_lock);
    if (request == NULL) return false;
    run(loop, request->arg);
    mem_free(MEM_OTHER, request);
    return true;
}
