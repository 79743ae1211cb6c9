/* shutdown.c - see shutdown.h. */
#include "core/server/shutdown.h"

#include <inttypes.h>
#include <signal.h>
#include <stdarg.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "core/base/clock.h"
#include "core/base/log.h"
#include "core/base/mem.h"
#include "core/server/conn.h"
#include "core/server/control.h"
#include "core/server/listen.h"
#include "modules/cluster/mesh.h"
#include "modules/durable/durability.h"

#define PHASES 8
#define LOOK_MS 5  /* how often a phase that waits looks whether it is over */
#define ASK_MS 100 /* for clients to ask once more, and learn that we stop */
#define TRANSFER_MS 2000
#define FLUSH_MS 10000
#define SNAPSHOT_MS 60000 /* of SHUTDOWN SAVE, before the flush */
#define OWED_MS 100       /* for what the flush has answered, before connections are cut */
#define CLIENTS_MS 10000  /* a command that runs now may be a long one */
#define REPLICATION_MS 10000
#define PEERS_MS 3000
#define CLEANUP_S 10

static const char only_voter[] = "this node is the only voter";

struct shutdown {
    struct server *server;
    uv_timer_t timer;
    uv_work_t work;
    int phase;                      /* index; -1: not begun */
    uint64_t begun_ns, deadline_ms; /* the latter by the loop's clock */
    uint64_t ask_until_ms;          /* likewise; 0: over */
    uint32_t n_quiet;               /* atomic: loops that have ended their housekeeping */
    uint32_t n_untold;              /* no memory to tell them */
    bool working, cut;
    bool bad, failed; /* this phase, any */
    char outcome[600];
};

struct phase {
    const char *name;
    uint32_t (*begin)(struct shutdown *s);      /* returns its bound in ms */
    bool (*over)(struct shutdown *s);           /* NULL: when begin() is, and its work */
    void (*work)(struct shutdown *s);           /* on a thread of the pool; begin() asks for it */
    void (*end)(struct shutdown *s, bool late); /* NULL: outcome stands */
};

static void outcome(struct shutdown *s, const char *format, ...) LOOM_PRINTF(2, 3);
static void outcome(struct shutdown *s, const char *format, ...)
{
    va_list args;

    va_start(args, format);
    vsnprintf(s->outcome, sizeof s->outcome, format, args);
    va_end(args);
}

static void say(enum loom_log_level level, int number, const char *name, uint64_t ns,
                const char *how)
{
    LOG_AT(level, "server", "shutdown %d/%d %s: %" PRIu64 " ms%s%s", number, PHASES, name,
           ns / 1000000, *how ? ", " : "", how);
}

/* ---- work on the disk ------------------------------------------------------------------------ */

static void advance(struct shutdown *s);
static const struct phase phases[PHASES - 1];

static void on_work(uv_work_t *work)
{
    struct shutdown *s = work->data;

    phases[s->phase].work(s);
}

static void on_worked(uv_work_t *work, int status)
{
    struct shutdown *s = work->data;

    (void)status;
    s->working = false;
    advance(s);
}

static void set_to_work(struct shutdown *s)
{
    s->work.data = s;
    s->working = true;
    if (uv_queue_work(&s->server->uv, &s->work, on_work, on_worked) == 0) return;
    s->working = false; /* only a missing callback is refused */
}

/* has_log - is there a log that is in use? */
static bool has_log(const struct shutdown *s)
{
    return s->server->replica != NULL && !durability_recovering(s->server) &&
           replica_ready(s->server->replica);
}

/* ---- 1, 2: no new clients, and answers for those there are ----------------------------------- */

static uint32_t stop_accepting(struct shutdown *s)
{
    control_ready(s->server, false);
    listeners_close(s->server->listeners);
    s->server->listeners = NULL;
    outcome(s, "clients connected: %u", METRIC_READ(s->server->n_clients));
    return 0;
}

/* Whoever asks again soon gets the end of the connection with its reply: nothing is lost.  To close
 * at once would drop what is being asked at this moment. */
static uint32_t drain(struct shutdown *s)
{
    struct server *server = s->server;
    uint32_t limit_ms;

    for (uint32_t i = 0; i < server->n_loops; i++) loop_leave(server->loops[i]);
    config_lock(server->config);
    limit_ms = server->config->shutdown.drain_ms;
    config_unlock(server->config);
    s->ask_until_ms = uv_now(&server->uv) + (limit_ms / 2 < ASK_MS ? limit_ms / 2 : ASK_MS);
    return limit_ms;
}

static bool no_clients(struct shutdown *s) { return METRIC_READ(s->server->n_clients) == 0; }

static bool drained(struct shutdown *s)
{
    struct server *server = s->server;

    if (no_clients(s)) return true;
    if (s->ask_until_ms == 0 || uv_now(&server->uv) < s->ask_until_ms) return false;
    s->ask_until_ms = 0;
    for (uint32_t i = 0; i < server->n_loops; i++) loop_drain(server->loops[i]);
    return false;
}

static void end_drain(struct shutdown *s, bool late)
{
    if (late) outcome(s, "clients still waiting: %u", METRIC_READ(s->server->n_clients));
    else outcome(s, "every reply is out");
}

/* ---- 3, 4: leadership, the log --------------------------------------------------------------- */

/* On a node of a cluster the mesh's thread does it; without the data it leads nothing. */
static bool in_cluster(const struct shutdown *s) { return s->server->mesh != NULL; }

static uint32_t transfer(struct shutdown *s)
{
    if (in_cluster(s)) {
        mesh_transfer(s->server->mesh);
        return TRANSFER_MS;
    }
    if (has_log(s)) set_to_work(s);
    else outcome(s, only_voter);
    return TRANSFER_MS + 1000;
}

static bool transferred(struct shutdown *s)
{
    return !in_cluster(s) || mesh_transfer(s->server->mesh) == 0;
}

static void end_transfer(struct shutdown *s, bool late)
{
    uint32_t n = in_cluster(s) && late ? mesh_transfer(s->server->mesh) : 0;

    if (!in_cluster(s)) return;
    if (n == UINT32_MAX) outcome(s, "nothing is known of it");
    else if (n > 0) outcome(s, "%u groups are still led here, the others elect", n);
    else outcome(s, "nothing is led here");
}

static void work_transfer(struct shutdown *s)
{
    uint32_t n = replica_transfer(s->server->replica, TRANSFER_MS);

    if (n == 0) outcome(s, only_voter);
    else outcome(s, "%u groups were handed over", n);
}

static bool wants_snapshot(const struct shutdown *s) { return METRIC_READ(s->server->stop_save); }

static uint32_t flush(struct shutdown *s)
{
    if (has_log(s)) set_to_work(s);
    else if (s->server->replica == NULL) outcome(s, "nothing is kept on disk");
    else outcome(s, "the data had not been read yet, nothing was written");
    return FLUSH_MS + 1000 + (wants_snapshot(s) ? SNAPSHOT_MS : 0);
}

/* SHUTDOWN SAVE.  The log has everything that a snapshot has: its failure is no reason to stay. */
static void take_snapshot(struct shutdown *s)
{
    struct replica *replica = s->server->replica;
    struct error error = {0};
    int rc = replica_snapshot_start(replica, &error);

    if (rc == 0 || rc == LOOM_E_BUSY) rc = replica_snapshot_wait(replica, SNAPSHOT_MS, &error);
    if (rc == 0) return;
    LOG_ERROR("server", "SHUTDOWN SAVE took no snapshot: %s", error.text);
    s->bad = true;
}

static void work_flush(struct shutdown *s)
{
    struct error error = {0};

    if (wants_snapshot(s)) take_snapshot(s);
    if (replica_flush(s->server->replica, FLUSH_MS, &error) == 0) {
        outcome(s, "everything is on disk");
        return;
    }
    outcome(s, "failed: %s", error.text);
    s->bad = true;
}

/* ---- 5: the connections ---------------------------------------------------------------------- */

/* The loop goes on, so that its counters can be read, but does nothing by itself any more. */
static void end_housekeeping(struct loop *loop, void *arg)
{
    struct shutdown *s = arg;

    uv_timer_stop(&loop->tick);
    __atomic_fetch_add(&s->n_quiet, 1, __ATOMIC_RELEASE);
}

static void cut_off(struct loop *loop, void *arg)
{
    (void)arg;
    for (struct conn *conn = loop->conns, *next; conn != NULL; conn = next) {
        next = conn->next;
        conn_close(conn, "the server stops");
    }
}

/* The flush may have answered some: they get a moment to take it. */
static uint32_t close_clients(struct shutdown *s)
{
    struct server *server = s->server;

    outcome(s, "clients left: %u", METRIC_READ(server->n_clients));
    for (uint32_t i = 0; i < server->n_loops; i++) {
        if (!no_clients(s)) loop_drain(server->loops[i]);
        if (loop_post(server->loops[i], end_housekeeping, s) != 0) s->n_untold++;
    }
    return OWED_MS + CLIENTS_MS;
}

static bool clients_closed(struct shutdown *s)
{
    struct server *server = s->server;
    uint32_t n_quiet = __atomic_load_n(&s->n_quiet, __ATOMIC_ACQUIRE);

    if (no_clients(s)) return n_quiet + s->n_untold >= server->n_loops;
    if (s->cut || uv_now(&server->uv) + CLIENTS_MS < s->deadline_ms) return false;
    s->cut = true;
    outcome(s, "clients cut off: %u", METRIC_READ(server->n_clients));
    for (uint32_t i = 0; i < server->n_loops; i++) loop_post(server->loops[i], cut_off, NULL);
    return false;
}

static void give_up(const struct shutdown *s);

/* A command that does not end holds its thread, and what comes next wants all of them at rest. */
static void end_clients(struct shutdown *s, bool late)
{
    if (late) give_up(s);
}

/* ---- 6, 7: the others ------------------------------------------------------------------------ */

static uint32_t stop_replication(struct shutdown *s)
{
    if (has_log(s)) set_to_work(s);
    else if (s->server->replica != NULL) outcome(s, "the log was never in use");
    else outcome(s, only_voter);
    return REPLICATION_MS;
}

static bool recovery_ended(struct shutdown *s) { return !durability_recovering(s->server); }

static void work_stop_replication(struct shutdown *s)
{
    struct replica_status status;

    replica_status(s->server->replica, &status);
    replica_stop(s->server->replica);
    outcome(s, "%u group%s", status.n_groups, status.n_groups == 1 ? "" : "s");
}

static void end_replication(struct shutdown *s, bool late)
{
    if (!late) return;
    outcome(s, "the recovery does not end");
    s->bad = true;
}

static uint32_t close_peers(struct shutdown *s)
{
    if (in_cluster(s)) {
        outcome(s, "links: %u", METRIC_READ(mesh_stats(s->server->mesh)->n_links));
        mesh_stop(s->server->mesh);
        return PEERS_MS;
    }
    outcome(s, only_voter);
    return 0;
}

static bool peers_closed(struct shutdown *s)
{
    return !in_cluster(s) || mesh_ended(s->server->mesh);
}

static void end_peers(struct shutdown *s, bool late)
{
    if (late) outcome(s, "the peers' thread does not end");
    s->bad = s->bad || late;
}

/* ---- one after the other --------------------------------------------------------------------- */

static const struct phase phases[PHASES - 1] = {
    {"stop accepting", stop_accepting, NULL, NULL, NULL},
    {"drain in-flight requests", drain, drained, NULL, end_drain},
    {"transfer leadership", transfer, transferred, work_transfer, end_transfer},
    {"flush pending log entries", flush, NULL, work_flush, NULL},
    {"close client connections", close_clients, clients_closed, NULL, end_clients},
    {"stop Raft replication", stop_replication, recovery_ended, work_stop_replication,
     end_replication},
    {"close peer connections", close_peers, peers_closed, NULL, end_peers},
};

static void begin_next(struct shutdown *s)
{
    uint32_t limit_ms;

    s->phase++;
    if (s->phase == PHASES - 1) return;
    s->outcome[0] = '\0';
    s->bad = false;
    s->begun_ns = clock_monotonic_ns();
    uv_update_time(&s->server->uv);
    s->deadline_ms = UINT64_MAX;
    limit_ms = phases[s->phase].begin(s);
    s->deadline_ms = uv_now(&s->server->uv) + limit_ms;
}

/* A disk that does not answer, a command that does not end: the log is whole at every moment, and
 * more than waiting cannot be done. */
static void give_up(const struct shutdown *s)
{
    say(LOOM_LOG_ERROR, s->phase + 1, phases[s->phase].name, clock_monotonic_ns() - s->begun_ns,
        "it does not end: exiting at once");
    _exit(SHUTDOWN_EXIT_LATE);
}

/* end_if_over - end the phase that is under way, if it may. */
static bool end_if_over(struct shutdown *s)
{
    const struct phase *phase = &phases[s->phase];
    bool late = uv_now(&s->server->uv) >= s->deadline_ms;

    if (s->working && late) give_up(s);
    if (s->working) return false;
    if (phase->over != NULL && phase->over(s)) late = false;
    else if (phase->over != NULL && !late) return false;
    if (phase->end != NULL) phase->end(s, late && phase->over != NULL);
    s->failed = s->failed || s->bad;
    say(s->bad ? LOOM_LOG_ERROR : LOOM_LOG_INFO, s->phase + 1, phase->name,
        clock_monotonic_ns() - s->begun_ns, s->outcome);
    return true;
}

static void advance(struct shutdown *s)
{
    while (s->phase < PHASES - 1 && end_if_over(s)) begin_next(s);
    if (s->phase < PHASES - 1) return;
    uv_timer_stop(&s->timer);
    uv_stop(&s->server->uv);
}

static void on_look(uv_timer_t *timer) { advance(timer->data); }

/* ---- from outside ---------------------------------------------------------------------------- */

int shutdown_open(struct server *server, struct shutdown **ret, struct error *error)
{
    struct shutdown *s = mem_zalloc(MEM_OTHER, sizeof *s);

    if (s == NULL) return error_set(error, LOOM_E_NOMEM, "no memory for the end of the node");
    s->server = server;
    s->phase = -1;
    uv_timer_init(&server->uv, &s->timer);
    s->timer.data = s;
    *ret = s;
    return 0;
}

void shutdown_begin(struct shutdown *s)
{
    if (s->phase >= 0) return;
    durability_cancel(s->server);
    begin_next(s);
    uv_timer_start(&s->timer, on_look, LOOK_MS, LOOK_MS);
    advance(s);
}

bool shutdown_failed(const struct shutdown *s) { return s->failed; }

static void on_closed(uv_handle_t *handle) { mem_free(MEM_OTHER, handle->data); }

void shutdown_close(struct shutdown *s)
{
    if (s != NULL) uv_close((uv_handle_t *)&s->timer, on_closed);
}

/* ---- 8 --------------------------------------------------------------------------------------- */

static volatile sig_atomic_t late_code = SHUTDOWN_EXIT_LATE;

static void leave(const char *sentence, size_t bytes, int code)
{
    ssize_t ignored = write(STDERR_FILENO, sentence, bytes);

    (void)ignored;
    _exit(code);
}

static void on_signal(int number)
{
    static const char again[] = "loomcache: a second signal: exiting at once\n";
    static const char late[] = "loomcache: shutdown 8/8 final cleanup does not end: exiting\n";

    if (number == SIGALRM) leave(late, sizeof late - 1, late_code);
    leave(again, sizeof again - 1, SHUTDOWN_EXIT_SIGNAL);
}

uint64_t shutdown_last(void)
{
    struct sigaction action = {.sa_handler = on_signal};

    sigaction(SIGTERM, &action, NULL);
    sigaction(SIGINT, &action, NULL);
    sigaction(SIGALRM, &action, NULL);
    alarm(CLEANUP_S);
    return clock_monotonic_ns();
}

void shutdown_safe(void) { late_code = 0; }

void shutdown_over(uint64_t began_ns)
{
    say(LOOM_LOG_INFO, PHASES, "final cleanup", clock_monotonic_ns() - began_ns, "");
}
