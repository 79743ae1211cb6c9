/* This file implements the thread and the event loop of the cluster bus (bus.h).
 *
 * The handles that other threads signal stay alive until bus_close(), which runs after all these
 * threads have exited. bus_wake() and the submit queue's callback therefore need no lock. */
#include "plugins/cluster/mesh.h"

#include <stdarg.h>
#include <stdio.h>
#include <string.h>

#include "core/base/clock.h"
#include "core/base/hash.h"
#include "core/base/mem.h"
#include "core/server/login.h"
#include "core/server/timekeeping.h"
#include "core/server/watchdog.h"
#include "plugins/cluster/mesh_private.h"
#include "plugins/wal/replica/membership/cluster_time.h"

#define TRANSFER_MS 50 /* Interval between attempts to transfer leadership. */
#define STOP_MS 1000   /* Time allowed at shutdown for writing queued messages. */
/* Peers are notified of a busy script once the event loop has been blocked for this long. */
#define STALLED_MS 30
#define GREETER_BYTES 65536
/* Maximum number of 1 ms iterations to wait at close for a pending DNS lookup. */
#define CLOSE_TURNS 2000

const struct mesh_calls mesh_calls_cluster = {.start = cluster_start,
                                              .hello = cluster_hello,
                                              .meet = cluster_meet,
                                              .link_up = cluster_link_up,
                                              .link_down = cluster_link_down,
                                              .out = cluster_out,
                                              .frame = cluster_frame,
                                              .discovered = cluster_discovered,
                                              .targets = cluster_targets,
                                              .turn = cluster_turn,
                                              .transfer_all = cluster_transfer_all};

/* ---- logging --------------------------------------------------------------------------------- */

void mesh_say(struct mesh *mesh, enum loom_log_level level, const char *format, ...)
{
    char text[700];
    uint64_t hash, last_ms;
    uint32_t oldest = 0, i = 0;
    va_list args;

    va_start(args, format);
    vsnprintf(text, sizeof text, format, args);
    va_end(args);
    hash = hash_key(text, strlen(text), 0, 0);
    for (; i < MESH_SAID_MAX && mesh->said[i].hash != hash; i++)
        if (mesh->said[i].last_ms < mesh->said[oldest].last_ms) oldest = i;
    if (i == MESH_SAID_MAX) mesh->said[i = oldest].last_ms = 0;
    last_ms = mesh->said[i].last_ms;
    mesh->said[i].hash = hash;
    mesh->said[i].last_ms = mesh->now_ms;
    if (last_ms == 0 || mesh->now_ms - last_ms >= MESH_SAID_MS) LOG_AT(level, "mesh", "%s", text);
}

/* ---- from other threads ---------------------------------------------------------------------- */

void mesh_wake(void *arg)
{
    struct mesh *mesh = arg;

    waker_wake(&mesh->waker);
}

static void on_queue_wake(void *arg)
{
    struct mesh *mesh = arg;

    __atomic_store_n(&mesh->queue_woken, 1, __ATOMIC_RELEASE);
    waker_wake(&mesh->waker);
}

/* on_queue_done() passes a completed request to the cluster. The submit queue's callback argument
 * is the bus. */
static void on_queue_done(void *arg, struct request *request)
{
    struct mesh *mesh = arg;

    cluster_done(mesh->cluster, request);
}

int mesh_discovered(struct mesh *mesh, const struct cluster_target *all, size_t n)
{
    struct cluster_target *copy = mem_alloc(MEM_OTHER, (n + 1) * sizeof *copy), *was;

    if (copy == NULL) return LOOM_E_NOMEM;
    if (n > 0) memcpy(copy, all, n * sizeof *copy);
    pthread_mutex_lock(&mesh->lock);
    was = mesh->discovered;
    mesh->discovered = copy;
    mesh->n_discovered = n;
    pthread_mutex_unlock(&mesh->lock);
    mem_free(MEM_OTHER, was);
    mesh_wake(mesh);
    return 0;
}

uint32_t mesh_transfer(struct mesh *mesh)
{
    if (!mesh->running) return 0;
    if (!__atomic_exchange_n(&mesh->transferring, 1, __ATOMIC_ACQ_REL)) mesh_wake(mesh);
    return __atomic_load_n(&mesh->n_led, __ATOMIC_ACQUIRE);
}

const struct mesh_stats *mesh_stats(const struct mesh *mesh) { return &mesh->stats; }

uint16_t mesh_port(const struct mesh *mesh) { return mesh->port; }

/* ---- one event-loop iteration ---------------------------------------------------------------- */

static void hand_over_discovered(struct mesh *mesh)
{
    struct cluster_target *all;
    size_t n;

    pthread_mutex_lock(&mesh->lock);
    all = mesh->discovered;
    n = mesh->n_discovered;
    mesh->discovered = NULL;
    pthread_mutex_unlock(&mesh->lock);
    if (all == NULL) return;
    mesh->calls->discovered(mesh->cluster, all, n);
    mem_free(MEM_OTHER, all);
    mesh->next_look_ms = 0;
}

static void turn_queue(struct mesh *mesh)
{
    struct server *server = mesh->settings.server;

    if (mesh->queue == NULL) return;
    uint64_t steady_ms = clock_steady_ms(server_clock(server), uv_now(&mesh->uv));

    submit_queue_time(mesh->queue, steady_ms);
    if (__atomic_exchange_n(&mesh->queue_woken, 0, __ATOMIC_ACQUIRE)) submit_queue_run(mesh->queue);
    if (mesh->now_ms < mesh->next_tick_ms) return;
    uint32_t budget_us = METRIC_READ(server->expire_paused) ? 0 : pace_budget_us(&mesh->pace);

    pace_stepped(&mesh->pace, submit_queue_tick(mesh->queue, steady_ms, budget_us));
    timekeeping_agree(server, mesh->cluster, cluster_time_turn);
    mesh->next_tick_ms = mesh->now_ms + (mesh->pace.behind ? PACE_BEHIND_MS : MESH_LOOK_MS);
}

static void turn_transfer(struct mesh *mesh)
{
    if (!__atomic_load_n(&mesh->transferring, __ATOMIC_ACQUIRE)) return;
    if (mesh->now_ms < mesh->next_transfer_ms) return;
    mesh->next_transfer_ms = mesh->now_ms + TRANSFER_MS;
    __atomic_store_n(&mesh->n_led, mesh->calls->transfer_all(mesh->cluster, mesh->now_ms),
                     __ATOMIC_RELEASE);
}

static void send_all(struct mesh *mesh)
{
    for (uint32_t i = 0; i < CLUSTER_NODES_MAX; i++)
        if (mesh->links[i] != NULL) mesh_conn_send(mesh->links[i]);
}

/* close_handshake_timeouts() closes the connections that have not completed the handshake in
 * time. */
static void close_late(struct mesh *mesh)
{
    for (struct mesh_conn *conn = LIST_FIRST(&mesh->conns); conn != NULL;
         conn = LIST_NEXT(conn, link))
        if (conn->state == MESH_GREETING && mesh->now_ms >= conn->until_ms)
            mesh_conn_close(conn, "no hello came");
}

/* close_silent() closes the connections that have received nothing for silence_ms. If this thread
 * was paused itself, the timeouts restart, because unread data may be waiting. */
static void close_silent(struct mesh *mesh)
{
    bool paused = mesh->now_ms - mesh->turned_ms > 2 * MESH_LOOK_MS;
    uint64_t silence_ms = mesh->settings.silence_ms;

    mesh->turned_ms = mesh->now_ms;
    for (uint32_t i = 0; silence_ms > 0 && i < CLUSTER_NODES_MAX; i++) {
        struct mesh_conn *conn = mesh->links[i];

        if (conn == NULL) continue;
        if (paused) conn->heard_ms = mesh->now_ms;
        if (mesh->now_ms - conn->heard_ms >= silence_ms)
            mesh_conn_close(conn, "nothing has come from there for too long");
    }
}

static bool all_written(const struct mesh *mesh)
{
    for (uint32_t i = 0; i < CLUSTER_NODES_MAX; i++) {
        const struct mesh_conn *conn = mesh->links[i];

        if (conn == NULL) continue;
        if (conn->n_writes > 0 || link_waiting(mesh->calls->out(mesh->cluster, i))) return false;
    }
    return true;
}

/* advance_shutdown() stops listening, waits for the queued messages to be written, and then closes
 * all connections. It returns true when the event loop can stop. */
static bool turn_stop(struct mesh *mesh)
{
    if (mesh->stop_until_ms == 0) {
        mesh->stop_until_ms = mesh->now_ms + STOP_MS;
        mesh_listen_close(mesh);
    }
    if (!mesh->closed_all) {
        if (!all_written(mesh) && mesh->now_ms < mesh->stop_until_ms) return false;
        mesh->closed_all = true;
        mesh_dial_stop(mesh);
        for (struct mesh_conn *conn = LIST_FIRST(&mesh->conns); conn != NULL;
             conn = LIST_NEXT(conn, link))
            mesh_conn_close(conn, NULL);
    }
    return LIST_EMPTY(&mesh->conns);
}

static uint64_t min_of(uint64_t a, uint64_t b) { return a < b ? a : b; }

/* run_timers() does all time-based work. It returns the time when it must be called again. */
static uint64_t look_around(struct mesh *mesh)
{
    hand_over_discovered(mesh);
    turn_transfer(mesh);
    close_late(mesh);
    close_silent(mesh);
    mesh_tls_review(mesh);
    if (!__atomic_load_n(&mesh->stopping, __ATOMIC_ACQUIRE)) return mesh_dial_turn(mesh);
    if (turn_stop(mesh)) uv_stop(&mesh->uv);
    return mesh->now_ms + 10;
}

static void on_timer(uv_timer_t *timer) { (void)timer; /* The timer only wakes the event loop. */ }

/* run_iteration() runs just before the event loop polls, so that the timer that it sets limits the
 * poll. If it ran after the poll, the timer could fire before the next poll, and nothing would wake
 * the loop. */
static void turn(void *arg)
{
    struct mesh *mesh = arg;
    uint64_t next_ms;

    mesh->now_ms = clock_boot_ms();
    turn_queue(mesh);
    next_ms = mesh->calls->turn(mesh->cluster, mesh->now_ms);
    send_all(mesh);
    /* Under load there are many iterations per millisecond. Run the timers only once in each. */
    next_ms =
        min_of(next_ms, mesh->now_ms == mesh->turned_ms ? mesh->now_ms + 1 : look_around(mesh));
    if (mesh->pace.behind) next_ms = min_of(next_ms, mesh->next_tick_ms);
    next_ms = next_ms > mesh->now_ms ? min_of(next_ms - mesh->now_ms, MESH_LOOK_MS) : 1;
    uv_timer_start(&mesh->timer, on_timer, next_ms, 0);
}

/* ---- the thread ------------------------------------------------------------------------------ */

/* on_busy_script() is called while a script blocks this thread, and notifies the peers. bus->now_ms
 * is the time when the thread last left its event loop. */
static void on_stall(void *arg, bool is_announced)
{
    struct mesh *mesh = arg;
    uint64_t now_ms = clock_boot_ms();

    if (!is_announced && now_ms < mesh->now_ms + STALLED_MS) return;
    cluster_stalled(mesh->cluster, now_ms);
    mesh->is_stalled = true;
    send_all(mesh);
    mesh->is_stalled = false;
}

static void *run(void *arg)
{
    struct mesh *mesh = arg;

    pthread_setname_np(pthread_self(), "peers");
    mesh->now_ms = clock_boot_ms();
    mesh->calls->start(mesh->cluster, mesh->queue, mesh->now_ms);
    if (mesh->queue != NULL) stall_attend_with(on_stall, mesh);
    watchdog_run(&mesh->uv);
    __atomic_store_n(&mesh->ended, 1, __ATOMIC_RELEASE);
    return NULL;
}

static int init(struct mesh *mesh, struct error *error)
{
    int rc;

    mesh->read_buffer = mem_alloc(MEM_BUFFER, MESH_READ_BYTES);
    mesh->greeter = link_out_new(GREETER_BYTES);
    if (mesh->read_buffer == NULL || mesh->greeter == NULL)
        return error_set(error, LOOM_E_NOMEM, "no memory for the peers' connections");
    random_entropy(&mesh->random, sizeof mesh->random);
    rc = waker_open(&mesh->uv, &mesh->waker, turn, mesh, true);
    if (rc != 0)
        return error_set(error, LOOM_E_IO, "no wake-up for the peers' thread: %s", uv_strerror(rc));
    return mesh_listen_open(mesh, error);
}

int mesh_open(const struct mesh_settings *settings, struct mesh **ret, struct error *error)
{
    struct mesh *mesh = mem_zalloc(MEM_OTHER, sizeof *mesh);
    int rc;

    if (mesh == NULL || (rc = uv_loop_init(&mesh->uv)) != 0) {
        mem_free(MEM_OTHER, mesh);
        return error_set(error, LOOM_E_NOMEM, "no event loop for the peers' connections");
    }
    mesh->settings = *settings;
    mesh->calls = settings->calls;
    mesh->n_led = UINT32_MAX;
    uv_timer_init(&mesh->uv, &mesh->timer);
    pthread_mutex_init(&mesh->lock, NULL);
    rc = init(mesh, error);
    if (rc == 0) *ret = mesh;
    else mesh_close(mesh);
    return rc;
}

int mesh_attach(struct mesh *mesh, struct cluster *cluster, struct error *error)
{
    struct server *server = mesh->settings.server;
    const struct submit_queue_hooks hooks = {
        .wake = on_queue_wake, .done = on_queue_done, .arg = mesh};
    int rc;

    mesh->cluster = cluster;
    if (server == NULL) return 0;
    rc = executor_open(&mesh->executor, server->store, error);
    if (rc != 0) return rc;
    mesh->executor.owner = server;
    mesh->executor.hooks.refused = login_script_refused;
    mesh->executor.hooks.clock_skew_s = timekeeping_skew_s;
    mesh->queue = submit_queue_open(server->replica, &mesh->executor, &hooks, error);
    if (mesh->queue != NULL) return 0;
    executor_close(&mesh->executor);
    return error->code;
}

int mesh_start(struct mesh *mesh, struct error *error)
{
    int rc = mesh_listen_start(mesh, error);

    LOOM_ASSERT(!mesh->running);
    if (rc != 0) return rc;
    if (pthread_create(&mesh->thread, NULL, run, mesh) != 0)
        return error_set(error, LOOM_E_IO, "cannot start the peers' thread: the limit on threads?");
    mesh->running = true;
    return 0;
}

/* ---- shutdown -------------------------------------------------------------------------------- */

void mesh_stop(struct mesh *mesh)
{
    __atomic_store_n(&mesh->stopping, 1, __ATOMIC_RELEASE);
    mesh_wake(mesh);
}

bool mesh_ended(struct mesh *mesh)
{
    if (!mesh->running) return true;
    if (!__atomic_load_n(&mesh->ended, __ATOMIC_ACQUIRE)) return false;
    pthread_join(mesh->thread, NULL);
    mesh->running = false;
    return true;
}

/* close_loop() closes all handles and runs their callbacks. It returns false if a DNS lookup does
 * not finish. The bus must then not be freed, because the lookup will still write to it. */
static bool close_loop(struct mesh *mesh)
{
    mesh_listen_close(mesh);
    waker_close(&mesh->waker);
    uv_close((uv_handle_t *)&mesh->timer, NULL);
    for (int i = 0; i < CLOSE_TURNS; i++) {
        uv_run(&mesh->uv, UV_RUN_NOWAIT);
        if (uv_loop_close(&mesh->uv) == 0) return true;
        uv_sleep(1);
    }
    return false;
}

void mesh_close(struct mesh *mesh)
{
    if (mesh == NULL) return;
    if (mesh->running) {
        mesh_stop(mesh);
        pthread_join(mesh->thread, NULL);
        mesh->running = false;
    }
    if (mesh->queue != NULL) {
        submit_queue_close(mesh->queue);
        executor_close(&mesh->executor);
    }
    if (!close_loop(mesh)) return;
    waker_free(&mesh->waker);
    mesh_dial_free(mesh);
    mesh_writes_free(mesh);
    link_out_free(mesh->greeter);
    mem_free(MEM_BUFFER, mesh->read_buffer);
    mem_free(MEM_OTHER, mesh->discovered);
    pthread_mutex_destroy(&mesh->lock);
    mem_free(MEM_OTHER, mesh);
}
