/* A node shuts down in phases. Each phase has a time limit and writes one line to the log.
 *
 * The server has three phases of its own. The modules declare further phases between them, and
 * server_close() is the last phase. docs/guides/installation.md lists all phases.
 *
 * A phase never blocks the control thread. It either polls from the event loop or runs on libuv's
 * thread pool. A second signal is therefore handled at any time, and the health and metrics ports
 * respond until the last phase. Clients that have not read their replies in time are disconnected.
 * If the disk hangs or a command does not finish, the process exits with SHUTDOWN_EXIT_LATE. That
 * is safe, because the WAL is consistent at every moment.
 *
 * Thread: [control]. */
#ifndef CORE_SERVER_SHUTDOWN_H
#define CORE_SERVER_SHUTDOWN_H

#include "core/server/server.h"

#define SHUTDOWN_EXIT_LATE 4     /* The exit code if a phase timed out or failed. */
#define SHUTDOWN_EXIT_SIGNAL 130 /* The exit code after a second signal. */

/* These are the ranks of the server's own phases. */
enum { SHUTDOWN_STOP_ACCEPTING = 100, SHUTDOWN_DRAIN = 200, SHUTDOWN_CLOSE_CLIENTS = 300 };

struct shutdown;
struct shutdown_phase {
    int rank; /* Phases run in ascending rank. Phases of equal rank run in module order. */
    const char *name;
    /* begin() starts the phase, and returns its time limit in milliseconds. */
    uint32_t (*begin)(struct shutdown *s);
    /* is_over() is polled every few milliseconds once begin() and its background work have
     * finished. At the time limit it is called one last time, with late set to true. It may be NULL
     * if there is nothing to wait for. */
    bool (*is_over)(struct shutdown *s, bool late);
};

/* The state of a shutdown. A phase may use server and phase_failed. The other members are private
 * to shutdown.c. */
struct shutdown {
    struct server *server;
    /* True if the current phase, or any phase, has failed. The exit code is then not 0. */
    bool phase_failed, failed;
    size_t n_begun;
    uv_timer_t timer;
    uv_work_t request;
    void (*work)(struct shutdown *s); /* The background work in progress, or NULL. */
    /* The start of the current phase, and its deadline on the uv_now() clock. */
    uint64_t begun_ns, deadline_ms;
    /* The end of the clients' grace period on the uv_now() clock, or 0 once it has ended. */
    uint64_t grace_until_ms;
    /* The atomic number of loops that have not yet stopped their housekeeping. */
    uint32_t n_busy_loops;
    char outcome[600];
};

/* shutdown_set_outcome() sets the text at the end of the current phase's log line. */
void shutdown_set_outcome(struct shutdown *s, const char *format, ...) LOOM_PRINTF(2, 3);
/* shutdown_work() runs a blocking function on libuv's thread pool. Call it from begin(). The
 * process exits if the function has not returned by the phase's time limit. */
void shutdown_work(struct shutdown *s, void (*work)(struct shutdown *s));

/* shutdown_watch_startup() makes SIGTERM and SIGINT end the process with code 0 until server_run()
 * takes them over. No write is accepted before that. Without a handler, the first process of a
 * container would ignore the signals. */
void shutdown_watch_startup(void);
/* shutdown_init() collects the phases. It cannot fail. The caller must close s->timer. */
void shutdown_init(struct shutdown *s, struct server *server);
/* shutdown_begin() starts running all phases except the last. uv_stop() is called when they are
 * complete. */
void shutdown_begin(struct shutdown *s);

/* shutdown_cleanup_begin() starts the last phase, server_close(), and returns its start time. The
 * event loop no longer runs, so signal handlers take over the time limit and the handling of a
 * second signal. */
uint64_t shutdown_cleanup_begin(void);
/* shutdown_prolong() restarts the time limit of the last phase, extended by ms. */
void shutdown_prolong(uint32_t ms);
/* shutdown_mark_data_safe() declares that the remaining work only frees memory. A timeout after
 * this call exits with code 0. */
void shutdown_mark_data_safe(void);
/* shutdown_cleanup_end() logs the duration of the last phase. began_ns is the result of
 * shutdown_cleanup_begin(). */
void shutdown_cleanup_end(uint64_t began_ns);

#endif
