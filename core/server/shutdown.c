/* This file runs the shutdown phases, and defines the server's own phases (see shutdown.h). */
#include "core/server/shutdown.h"

#include <inttypes.h>
#include <signal.h>
#include <stdarg.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "core/base/clock.h"
#include "core/base/log.h"
#include "core/base/pause_point.h"
#include "core/server/conn.h"
#include "core/server/listen.h"
#include "core/server/module.h"

#define PHASES_MAX 64
#define POLL_MS 5 /* The interval at which a waiting phase is polled. */
/* The time for active clients to send one more command and be disconnected cleanly with its
 * reply. */
#define LAST_COMMAND_MS 100
/* The time for clients to receive the replies that earlier phases produced, before their
 * connections are closed. */
#define LAST_REPLIES_MS 100
/* The time limit for a running command to finish. It is long, because commands can be slow. */
#define CLIENTS_MS 10000
#define CLEANUP_S 10

/* All phases of this program, sorted by rank. The final cleanup is not in the array. */
static const struct shutdown_phase *phases[PHASES_MAX];
static size_t n_phases;

void shutdown_set_outcome(struct shutdown *s, const char *format, ...)
{
    va_list args;

    va_start(args, format);
    vsnprintf(s->outcome, sizeof s->outcome, format, args);
    va_end(args);
}

static void log_phase(enum loom_log_level level, size_t number, uint64_t begun_ns,
                      const char *outcome)
{
    LOG_AT(level, "server", "shutdown %zu/%zu %s: %" PRIu64 " ms%s%s", number, n_phases + 1,
           number <= n_phases ? phases[number - 1]->name : "final cleanup",
           (clock_monotonic_ns() - begun_ns) / 1000000, *outcome ? ", " : "", outcome);
}

/* exit_on_timeout() ends the process when a phase is stuck, for example on a hung disk or an
 * endless command. Nothing else can be done, and exiting is safe because the WAL is consistent at
 * every moment. */
static void exit_on_timeout(const struct shutdown *s)
{
    log_phase(LOOM_LOG_ERROR, s->n_begun, s->begun_ns, "timed out: exiting immediately");
    _exit(SHUTDOWN_EXIT_LATE);
}

/* ---- the server's own phases ----------------------------------------------------------------- */

static uint32_t stop_accepting(struct shutdown *s)
{
    STORE_RELAXED(s->server->serving, false);
    listeners_close(s->server->listeners);
    s->server->listeners = NULL;
    shutdown_set_outcome(s, "clients connected: %u", LOAD_RELAXED(s->server->n_clients));
    return 0;
}

/* grace_ends() returns true exactly once, when the clients' grace period has passed. */
static bool grace_ends(struct shutdown *s)
{
    if (s->grace_until_ms == 0 || uv_now(&s->server->uv) < s->grace_until_ms) return false;
    s->grace_until_ms = 0;
    return true;
}

/* drain_clients() first lets each active client send one more command, and closes its connection
 * together with the reply. Closing immediately would lose the commands that are in transit. */
static uint32_t drain_clients(struct shutdown *s)
{
    struct server *server = s->server;
    uint32_t limit_ms;

    loop_post_all(server, loop_close_after_next_reply, NULL);
    config_lock(server->config);
    limit_ms = server->config->shutdown.drain_ms;
    config_unlock(server->config);
    s->grace_until_ms =
        uv_now(&server->uv) + (limit_ms / 2 < LAST_COMMAND_MS ? limit_ms / 2 : LAST_COMMAND_MS);
    return limit_ms;
}

static bool clients_drained(struct shutdown *s, bool late)
{
    uint32_t n_clients = LOAD_RELAXED(s->server->n_clients);

    if (n_clients == 0) shutdown_set_outcome(s, "all replies were sent");
    else if (late) shutdown_set_outcome(s, "clients still waiting: %u", n_clients);
    /* A thread that was busy has not read the commands that arrived in time. */
    if (n_clients > 0 && grace_ends(s)) loop_post_all(s->server, loop_drain, s);
    PAUSE_POINT(s->grace_until_ms != 0 ? "pause-drain-during-grace" : "pause-drain-after-grace");
    return n_clients == 0;
}

/* end_housekeeping() stops the loop's periodic work. The loop keeps running, so that its counters
 * can still be read. */
static void end_housekeeping(struct loop *loop, void *arg)
{
    struct shutdown *s = arg;

    uv_poll_stop(&loop->tick_poll);
    uv_timer_stop(&loop->tick);
    __atomic_fetch_sub(&s->n_busy_loops, 1, __ATOMIC_RELEASE);
}

/* close_clients() gives the remaining clients a short time to receive their replies, because
 * flushing the WAL may have completed some of their requests. */
static uint32_t close_clients(struct shutdown *s)
{
    struct server *server = s->server;
    uint32_t n_clients = LOAD_RELAXED(server->n_clients);

    shutdown_set_outcome(s, "clients left: %u", n_clients);
    if (n_clients > 0) loop_post_all(server, loop_drain, NULL);
    for (uint32_t i = 0; i < server->n_loops; i++)
        if (loop_post(server->loops[i], end_housekeeping, s) == 0)
            __atomic_fetch_add(&s->n_busy_loops, 1, __ATOMIC_RELAXED);
    s->grace_until_ms = uv_now(&server->uv) + LAST_REPLIES_MS;
    return LAST_REPLIES_MS + CLIENTS_MS;
}

static bool clients_closed(struct shutdown *s, bool late)
{
    struct server *server = s->server;
    uint32_t n_clients = LOAD_RELAXED(server->n_clients);

    if (n_clients == 0 && __atomic_load_n(&s->n_busy_loops, __ATOMIC_ACQUIRE) == 0) return true;
    /* An endless command occupies its thread, and the later phases need all I/O threads to be
     * idle. */
    if (late) exit_on_timeout(s);
    if (n_clients == 0 || !grace_ends(s)) return false;
    shutdown_set_outcome(s, "clients forcibly disconnected: %u", n_clients);
    loop_post_all(server, loop_close_connections, NULL);
    return false;
}

static const struct shutdown_phase own_phases[] = {
    {SHUTDOWN_STOP_ACCEPTING, "stop accepting", stop_accepting, NULL},
    {SHUTDOWN_DRAIN, "drain in-flight requests", drain_clients, clients_drained},
    {SHUTDOWN_CLOSE_CLIENTS, "close client connections", close_clients, clients_closed},
    {0},
};

/* ---- running the phases ---------------------------------------------------------------------- */

static void begin_phase(struct shutdown *s)
{
    s->outcome[0] = '\0';
    s->phase_failed = false;
    s->begun_ns = clock_monotonic_ns();
    uv_update_time(&s->server->uv);
    s->deadline_ms = uv_now(&s->server->uv) + phases[s->n_begun++]->begin(s);
}

/* advance_phases() ends the current phase if it is complete and begins the next, until a phase has
 * to wait. */
static void advance_phases(uv_timer_t *timer)
{
    struct shutdown *s = timer->data;

    for (;; begin_phase(s)) {
        const struct shutdown_phase *phase = phases[s->n_begun - 1];
        bool late = uv_now(&s->server->uv) >= s->deadline_ms;

        if (s->work != NULL && late) exit_on_timeout(s);
        if (s->work != NULL) return;
        if (phase->is_over != NULL && !phase->is_over(s, late) && !late) return;
        s->failed |= s->phase_failed;
        log_phase(s->phase_failed ? LOOM_LOG_ERROR : LOOM_LOG_INFO, s->n_begun, s->begun_ns,
                  s->outcome);
        if (s->n_begun == n_phases) break;
    }
    uv_timer_stop(timer);
    uv_stop(&s->server->uv);
}

static void on_work(uv_work_t *request)
{
    struct shutdown *s = request->data;

    s->work(s);
}

static void on_worked(uv_work_t *request, int status)
{
    struct shutdown *s = request->data;

    (void)status;
    s->work = NULL;
    advance_phases(&s->timer);
}

void shutdown_work(struct shutdown *s, void (*work)(struct shutdown *s))
{
    s->work = work;
    /* uv_queue_work() fails only if its work callback is NULL. */
    uv_queue_work(&s->server->uv, &s->request, on_work, on_worked);
}

static void insert_phases(const struct shutdown_phase *phase)
{
    for (; phase != NULL && phase->name != NULL; phase++) {
        size_t i = n_phases++;

        ASSERT(i < PHASES_MAX);
        for (; i > 0 && phases[i - 1]->rank > phase->rank; i--) phases[i] = phases[i - 1];
        phases[i] = phase;
    }
}

void shutdown_init(struct shutdown *s, struct server *server)
{
    *s = (struct shutdown){.server = server};
    uv_timer_init(&server->uv, &s->timer);
    s->timer.data = s->request.data = s;
    n_phases = 0;
    insert_phases(own_phases);
    MODULES_EACH (module) insert_phases(module->phases);
}

void shutdown_begin(struct shutdown *s)
{
    if (s->n_begun > 0) return;
    modules_stop(s->server, MODULE_CANCEL);
    begin_phase(s);
    uv_timer_start(&s->timer, advance_phases, POLL_MS, POLL_MS);
    advance_phases(&s->timer);
}

/* ---- a stop before the event loop runs ------------------------------------------------------- */

static void on_startup_signal(int number)
{
    static const char message[] = "loomcache: shutdown signal received during startup: exiting\n";
    ssize_t ignored = write(STDERR_FILENO, message, sizeof message - 1);

    (void)number, (void)ignored;
    _exit(0);
}

void shutdown_watch_startup(void)
{
    signal(SIGTERM, on_startup_signal);
    signal(SIGINT, on_startup_signal);
}

/* ---- the final cleanup ----------------------------------------------------------------------- */

static volatile sig_atomic_t late_code = SHUTDOWN_EXIT_LATE;

static void on_cleanup_signal(int number)
{
    const char *message = number == SIGALRM
                              ? "loomcache: shutdown: final cleanup timed out: exiting\n"
                              : "loomcache: second shutdown signal received: exiting immediately\n";
    ssize_t ignored = write(STDERR_FILENO, message, strlen(message));

    (void)ignored;
    _exit(number == SIGALRM ? late_code : SHUTDOWN_EXIT_SIGNAL);
}

uint64_t shutdown_cleanup_begin(void)
{
    signal(SIGTERM, on_cleanup_signal);
    signal(SIGINT, on_cleanup_signal);
    signal(SIGALRM, on_cleanup_signal);
    alarm(CLEANUP_S);
    return clock_monotonic_ns();
}

void shutdown_prolong(uint32_t ms)
{
    if (alarm(0) != 0) alarm(CLEANUP_S + ms / 1000);
}

void shutdown_mark_data_safe(void) { late_code = 0; }

void shutdown_cleanup_end(uint64_t began_ns)
{
    log_phase(LOOM_LOG_INFO, n_phases + 1, began_ns, "");
}
