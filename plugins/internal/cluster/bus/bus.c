/* This file implements the thread and the event loop of the cluster bus (bus.h).
 *
 * The handles that other threads signal stay alive until bus_close(), which runs after all these
 * threads have exited. bus_wake() and the submit queue's callback therefore need no lock. */
#include "plugins/internal/cluster/bus/bus.h"

#include <stdarg.h>
#include <stdio.h>
#include <string.h>

#include "core/base/clock.h"
#include "core/base/hash.h"
#include "core/base/mem.h"
#include "core/server/login.h"
#include "core/server/timekeeping.h"
#include "core/server/watchdog.h"
#include "core/store/lock_rule.h"
#include "plugins/internal/cluster/bus/bus_private.h"
#include "plugins/internal/cluster/membership/cluster_time.h"
#include "plugins/internal/wal/state/wakeups.h"

#define TRANSFER_MS 50 /* Interval between attempts to transfer leadership. */
#define STOP_MS 1000   /* Time allowed at shutdown for writing queued messages. */
#define RERUNS_MAX 3u
#define HELLO_QUEUE_BYTES 65536
/* Maximum number of 1 ms iterations to wait at close for a pending DNS lookup. */
#define CLOSE_ITERATIONS 2000

const struct bus_calls bus_calls_cluster = {.start = cluster_start,
                                            .hello = cluster_hello,
                                            .accept_hello = cluster_accept_hello,
                                            .peer_address = cluster_peer_address,
                                            .link_up = cluster_link_up,
                                            .link_down = cluster_link_down,
                                            .out = cluster_out,
                                            .pause_ms = cluster_pause_ms,
                                            .frame = cluster_frame,
                                            .discovered = cluster_discovered,
                                            .targets = cluster_targets,
                                            .run_once = cluster_run_once,
                                            .transfer_all = cluster_transfer_all};

/* ---- logging --------------------------------------------------------------------------------- */

void bus_log(struct bus *bus, enum loom_log_level level, const char *format, ...)
{
    char text[700];
    uint64_t hash, last_ms;
    uint32_t oldest = 0, i = 0;
    va_list args;

    va_start(args, format);
    vsnprintf(text, sizeof text, format, args);
    va_end(args);
    hash = hash_key(text, strlen(text), 0, 0);
    for (; i < BUS_LOG_RECENT_MAX && bus->recent_logs[i].hash != hash; i++)
        if (bus->recent_logs[i].last_ms < bus->recent_logs[oldest].last_ms) oldest = i;
    if (i == BUS_LOG_RECENT_MAX) bus->recent_logs[i = oldest].last_ms = 0;
    last_ms = bus->recent_logs[i].last_ms;
    bus->recent_logs[i].hash = hash;
    bus->recent_logs[i].last_ms = bus->now_ms;
    if (last_ms == 0 || bus->now_ms - last_ms >= BUS_LOG_REPEAT_MS)
        LOG_AT(level, "cluster", "%s", text);
}

/* ---- from other threads ---------------------------------------------------------------------- */

void bus_wake(void *arg)
{
    struct bus *bus = arg;

    if (!wakeups_defer(WAKEUP_CLUSTER_THREAD, bus_wake, bus)) waker_wake(&bus->waker);
}

static void on_queue_wake(void *arg)
{
    struct bus *bus = arg;

    __atomic_store_n(&bus->queue_woken, 1, __ATOMIC_RELEASE);
    bus_wake(bus);
}

/* on_queue_done() passes a completed request to the cluster. The submit queue's callback argument
 * is the bus. */
static void on_queue_done(void *arg, struct request *request)
{
    struct bus *bus = arg;

    cluster_done(bus->cluster, request);
}

int bus_discovered(struct bus *bus, const struct cluster_target *all, size_t n)
{
    struct cluster_target *copy = mem_alloc(MEM_OTHER, (n + 1) * sizeof *copy), *previous;

    if (copy == NULL) return LOOM_E_NOMEM;
    if (n > 0) memcpy(copy, all, n * sizeof *copy);
    pthread_mutex_lock(&bus->lock);
    previous = bus->discovered;
    bus->discovered = copy;
    bus->n_discovered = n;
    pthread_mutex_unlock(&bus->lock);
    mem_free(MEM_OTHER, previous);
    bus_wake(bus);
    return 0;
}

uint32_t bus_transfer(struct bus *bus)
{
    if (!bus->running) return 0;
    if (!__atomic_exchange_n(&bus->transferring, 1, __ATOMIC_ACQ_REL)) bus_wake(bus);
    return __atomic_load_n(&bus->n_led, __ATOMIC_ACQUIRE);
}

const struct bus_stats *bus_stats(const struct bus *bus) { return &bus->stats; }

uint16_t bus_port(const struct bus *bus) { return bus->port; }

/* ---- one event-loop iteration ---------------------------------------------------------------- */

static void hand_over_discovered(struct bus *bus)
{
    struct cluster_target *all;
    size_t n;

    pthread_mutex_lock(&bus->lock);
    all = bus->discovered;
    n = bus->n_discovered;
    bus->discovered = NULL;
    pthread_mutex_unlock(&bus->lock);
    if (all == NULL) return;
    bus->calls->discovered(bus->cluster, all, n);
    mem_free(MEM_OTHER, all);
    bus->next_refresh_ms = 0;
}

static void run_queue(struct bus *bus)
{
    struct server *server = bus->settings.server;

    if (bus->queue == NULL) return;
    uint64_t steady_ms = clock_steady_ms(server_clock(server), uv_now(&bus->uv));

    submit_queue_set_time(bus->queue, steady_ms);
    if (__atomic_exchange_n(&bus->queue_woken, 0, __ATOMIC_ACQUIRE)) submit_queue_run(bus->queue);
    if (bus->now_ms < bus->next_tick_ms) return;
    uint32_t budget_us = LOAD_RELAXED(server->expire_paused) ? 0 : pace_budget_us(&bus->pace);

    pace_stepped(&bus->pace, submit_queue_tick(bus->queue, steady_ms, budget_us));
    executor_trim(&bus->executor);
    timekeeping_agree(server, bus->cluster, cluster_time_tick);
    bus->next_tick_ms = bus->now_ms + (bus->pace.has_backlog ? PACE_BACKLOG_MS : BUS_TICK_MS);
}

static void transfer_leadership(struct bus *bus)
{
    if (!__atomic_load_n(&bus->transferring, __ATOMIC_ACQUIRE)) return;
    if (bus->now_ms < bus->next_transfer_ms) return;
    bus->next_transfer_ms = bus->now_ms + TRANSFER_MS;
    __atomic_store_n(&bus->n_led, bus->calls->transfer_all(bus->cluster, bus->now_ms),
                     __ATOMIC_RELEASE);
}

static void send_all(struct bus *bus)
{
    for (uint32_t i = 0; i < CLUSTER_NODES_MAX; i++)
        if (bus->links[i] != NULL) bus_conn_send(bus->links[i]);
}

/* close_handshake_timeouts() closes the connections that have not completed the handshake in
 * time. */
static void close_handshake_timeouts(struct bus *bus)
{
    for (struct bus_conn *conn = LIST_FIRST(&bus->conns); conn != NULL;
         conn = LIST_NEXT(conn, link))
        if (conn->state == BUS_HANDSHAKE && bus->now_ms >= conn->until_ms)
            bus_conn_close(conn, "timed out waiting for the hello message");
}

/* close_silent() closes the connections that have received nothing for silence_ms. If this thread
 * was paused itself, the timeouts restart, because unread data may be waiting. */
static void close_silent(struct bus *bus)
{
    bool paused = bus->now_ms - bus->timers_ran_ms > 2 * BUS_TICK_MS;
    uint64_t silence_ms = bus->settings.silence_ms;

    bus->timers_ran_ms = bus->now_ms;
    for (uint32_t i = 0; silence_ms > 0 && i < CLUSTER_NODES_MAX; i++) {
        struct bus_conn *conn = bus->links[i];

        if (conn == NULL) continue;
        if (paused) conn->last_read_ms = bus->now_ms;
        uint32_t pause_ms = bus->calls->pause_ms ? bus->calls->pause_ms(bus->cluster, i) : 0;

        if (bus->now_ms - conn->last_read_ms >= silence_ms + pause_ms)
            bus_conn_close(conn, "timed out: no data was received from the peer");
    }
}

/* review_secrets() closes the connections to peers that have none of this node's new secrets. */
static void review_secrets(struct bus *bus)
{
    struct error error;

    if (!bus->settings.has_secret || !cluster_take_secrets(bus->cluster)) return;
    for (uint32_t i = 0; i < CLUSTER_NODES_MAX; i++)
        if (bus->links[i] != NULL && cluster_review_proof(bus->cluster, i, &error) != 0)
            bus_conn_close(bus->links[i], error.text);
}

static bool all_written(const struct bus *bus)
{
    for (uint32_t i = 0; i < CLUSTER_NODES_MAX; i++) {
        const struct bus_conn *conn = bus->links[i];

        if (conn == NULL) continue;
        if (conn->n_writes > 0 || link_waiting(bus->calls->out(bus->cluster, i))) return false;
    }
    return true;
}

/* advance_shutdown() stops listening, waits for the queued messages to be written, and then closes
 * all connections. It returns true when the event loop can stop. */
static bool advance_shutdown(struct bus *bus)
{
    if (bus->stop_until_ms == 0) {
        bus->stop_until_ms = bus->now_ms + STOP_MS;
        bus_listen_close(bus);
    }
    if (!bus->closed_all) {
        if (!all_written(bus) && bus->now_ms < bus->stop_until_ms) return false;
        bus->closed_all = true;
        bus_dial_stop(bus);
        for (struct bus_conn *conn = LIST_FIRST(&bus->conns); conn != NULL;
             conn = LIST_NEXT(conn, link))
            bus_conn_close(conn, NULL);
    }
    return LIST_EMPTY(&bus->conns);
}

static uint64_t min_of(uint64_t a, uint64_t b) { return a < b ? a : b; }

/* run_timers() does all time-based work. It returns the time when it must be called again. */
static uint64_t run_timers(struct bus *bus)
{
    hand_over_discovered(bus);
    transfer_leadership(bus);
    close_handshake_timeouts(bus);
    close_silent(bus);
    bus_tls_review(bus);
    review_secrets(bus);
    if (!__atomic_load_n(&bus->stopping, __ATOMIC_ACQUIRE)) return bus_dial_tick(bus);
    if (advance_shutdown(bus)) uv_stop(&bus->uv);
    return bus->now_ms + 10;
}

/* Under load there are many iterations per millisecond, and the timers run only in the first. After
 * a sleep they also run in the next few, which is cheaper than waking again for them. */
static bool may_run_timers(struct bus *bus)
{
    if (bus->now_ms == bus->timers_ran_ms) return bus->n_reruns > 0 && bus->n_reruns-- > 0;
    bus->n_reruns = bus->now_ms > bus->timers_ran_ms + 1 ? RERUNS_MAX : 0;
    return true;
}

static void on_timer(uv_timer_t *timer) { (void)timer; /* The timer only wakes the event loop. */ }

/* run_iteration() runs just before the event loop polls, so that the timer that it sets limits the
 * poll. If it ran after the poll, the timer could fire before the next poll, and nothing would wake
 * the loop. */
static void run_iteration(void *arg)
{
    struct bus *bus = arg;
    uint64_t next_ms;

    bus->now_ms = clock_boot_ms();
    run_queue(bus);
    next_ms = bus->calls->run_once(bus->cluster, bus->now_ms);
    send_all(bus);
    next_ms = min_of(next_ms, may_run_timers(bus) ? run_timers(bus) : bus->now_ms + 1);
    if (bus->pace.has_backlog) next_ms = min_of(next_ms, bus->next_tick_ms);
    next_ms = next_ms > bus->now_ms ? min_of(next_ms - bus->now_ms, BUS_TICK_MS) : 1;
    uv_timer_start(&bus->timer, on_timer, next_ms, 0);
    wakeups_send();
    wakeups_collect(WAKEUP_IO_THREAD); /* This includes the frames that the poll will read. */
}

/* ---- the thread ------------------------------------------------------------------------------ */

static const struct cluster *checked_cluster;
static thread_local bool is_cluster_thread;

/* may_wait_for_partition() states the rule that keeps elections independent of slow commands. */
static bool may_wait_for_partition(void)
{
    return !is_cluster_thread && !cluster_holds_group_lock(checked_cluster);
}

static void *run(void *arg)
{
    struct bus *bus = arg;

    pthread_setname_np(pthread_self(), "peers");
    bus->now_ms = clock_boot_ms();
    bus->calls->start(bus->cluster, bus->queue, bus->now_ms);
    is_cluster_thread = true;
    if (bus->queue != NULL) {
        checked_cluster = bus->cluster;
        lock_rule_set(may_wait_for_partition);
    }
    watchdog_run(&bus->uv);
    wakeups_send();
    lock_rule_set(NULL);
    __atomic_store_n(&bus->ended, 1, __ATOMIC_RELEASE);
    return NULL;
}

static int init(struct bus *bus, struct error *error)
{
    int rc;

    bus->read_buffer = mem_alloc(MEM_LOG, BUS_READ_BYTES);
    bus->hello_queue = link_out_new(HELLO_QUEUE_BYTES);
    if (bus->read_buffer == NULL || bus->hello_queue == NULL)
        return error_set(error, LOOM_E_NOMEM, "cannot initialize the cluster bus: out of memory");
    random_entropy(&bus->random, sizeof bus->random);
    rc = waker_open(&bus->uv, &bus->waker, run_iteration, bus, true);
    if (rc != 0)
        return error_set(error, LOOM_E_IO,
                         "cannot create the wake-up handle of the cluster bus: %s",
                         uv_strerror(rc));
    return bus_listen_open(bus, error);
}

int bus_open(const struct bus_settings *settings, struct bus **ret, struct error *error)
{
    struct bus *bus = mem_zalloc(MEM_OTHER, sizeof *bus);
    int rc;

    if (bus == NULL || (rc = uv_loop_init(&bus->uv)) != 0) {
        mem_free(MEM_OTHER, bus);
        return error_set(error, LOOM_E_NOMEM, "cannot create the event loop of the cluster bus");
    }
    bus->settings = *settings;
    bus->calls = settings->calls;
    bus->n_led = UINT32_MAX;
    uv_timer_init(&bus->uv, &bus->timer);
    pthread_mutex_init(&bus->lock, NULL);
    rc = init(bus, error);
    if (rc == 0) *ret = bus;
    else bus_close(bus);
    return rc;
}

static uint64_t bus_read_clock_ms(struct executor *x)
{
    return clock_steady_ms(server_clock(x->owner), uv_hrtime() / 1000000);
}

int bus_attach(struct bus *bus, struct cluster *cluster, struct error *error)
{
    struct server *server = bus->settings.server;
    const struct submit_queue_hooks hooks = {
        .wake = on_queue_wake, .done = on_queue_done, .arg = bus};
    int rc;

    bus->cluster = cluster;
    if (server == NULL || server->wal_node == NULL) return 0; /* Cache mode needs no queue here. */
    rc = executor_open(&bus->executor, server->store, error);
    if (rc != 0) return rc;
    bus->executor.owner = server;
    bus->executor.hooks.refused = login_script_refused;
    bus->executor.hooks.clock_skew_s = timekeeping_skew_s;
    bus->executor.hooks.read_clock_ms = bus_read_clock_ms;
    bus->queue = submit_queue_open(server->wal_node, &bus->executor, &hooks, error);
    if (bus->queue != NULL) return 0;
    executor_close(&bus->executor);
    return error->code;
}

int bus_start(struct bus *bus, struct error *error)
{
    int rc = bus_listen_start(bus, error);

    ASSERT(!bus->running);
    if (rc != 0) return rc;
    if (pthread_create(&bus->thread, NULL, run, bus) != 0)
        return error_set(
            error, LOOM_E_IO,
            "cannot start the cluster bus thread. Check the limit on the number of threads");
    bus->running = true;
    return 0;
}

/* ---- shutdown -------------------------------------------------------------------------------- */

void bus_stop(struct bus *bus)
{
    __atomic_store_n(&bus->stopping, 1, __ATOMIC_RELEASE);
    bus_wake(bus);
}

bool bus_ended(struct bus *bus)
{
    if (!bus->running) return true;
    if (!__atomic_load_n(&bus->ended, __ATOMIC_ACQUIRE)) return false;
    pthread_join(bus->thread, NULL);
    bus->running = false;
    return true;
}

/* close_loop() closes all handles and runs their callbacks. It returns false if a DNS lookup does
 * not finish. The bus must then not be freed, because the lookup will still write to it. */
static bool close_loop(struct bus *bus)
{
    bus_listen_close(bus);
    waker_close(&bus->waker);
    uv_close((uv_handle_t *)&bus->timer, NULL);
    for (int i = 0; i < CLOSE_ITERATIONS; i++) {
        uv_run(&bus->uv, UV_RUN_NOWAIT);
        if (uv_loop_close(&bus->uv) == 0) return true;
        uv_sleep(1);
    }
    return false;
}

void bus_close(struct bus *bus)
{
    if (bus == NULL) return;
    if (bus->running) {
        bus_stop(bus);
        pthread_join(bus->thread, NULL);
        bus->running = false;
    }
    if (bus->queue != NULL) {
        submit_queue_close(bus->queue);
        executor_close(&bus->executor);
    }
    if (!close_loop(bus)) {
        /* A leak checker must see that this memory is kept on purpose. */
        static struct bus *volatile awaits_lookup __attribute__((unused));

        awaits_lookup = bus;
        return;
    }
    waker_free(&bus->waker);
    bus_dial_free(bus);
    bus_writes_free(bus);
    link_out_free(bus->hello_queue);
    mem_free(MEM_LOG, bus->read_buffer);
    mem_free(MEM_OTHER, bus->discovered);
    pthread_mutex_destroy(&bus->lock);
    mem_free(MEM_OTHER, bus);
}
