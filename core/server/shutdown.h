/* shutdown.h - how a node stops: in phases, each with a bound, each with a line in the log.
 *
 * The server has three phases of its own, the modules declare theirs between them, and
 * server_close() is the last.  docs/operations.md lists those of the program loomcache.
 *
 * What waits, waits in turns of the control loop or on a thread of libuv's pool: a second signal is
 * heard at any time, and health and metrics answer until the last one. What does not end in time:
 * clients that do not read are cut off; for a disk that does not answer or a command that does not
 * end the process exits with SHUTDOWN_EXIT_LATE, as the log is whole at every moment.
 *
 * Thread: [control].
 */
#ifndef CORE_SERVER_SHUTDOWN_H
#define CORE_SERVER_SHUTDOWN_H

#include "core/server/server.h"

#define SHUTDOWN_EXIT_LATE 4     /* exit code: a phase did not end */
#define SHUTDOWN_EXIT_SIGNAL 130 /* exit code: a second signal */

/* The ranks of the server's own phases. */
enum { SHUTDOWN_STOP_ACCEPTING = 100, SHUTDOWN_DRAIN = 200, SHUTDOWN_CLOSE_CLIENTS = 300 };

struct shutdown;
struct shutdown_phase {
    int rank; /* phases run by rising rank; equal ones in the order of the modules */
    const char *name;
    uint32_t (*begin)(struct shutdown *s); /* returns the phase's bound in ms */
    /* Asked every few ms after begin() and its work; with late, at the bound, for the last time.
     * NULL: there is nothing more to wait for. */
    bool (*is_over)(struct shutdown *s, bool late);
};

struct shutdown { /* a phase uses server and phase_failed; the rest is shutdown.c's */
    struct server *server;
    bool phase_failed, failed; /* this one, any: the exit code is not 0 */
    size_t n_begun;
    uv_timer_t timer;
    uv_work_t request;
    void (*work)(struct shutdown *s); /* NULL: none is under way */
    uint64_t begun_ns, deadline_ms;   /* the latter by the loop's clock */
    uint64_t grace_until_ms;          /* likewise, for clients; 0: over */
    uint32_t n_busy_loops;            /* atomic: they have not ended their housekeeping yet */
    char outcome[600];
};

/* shutdown_say - what the phase's line in the log ends with. */
void shutdown_say(struct shutdown *s, const char *format, ...) LOOM_PRINTF(2, 3);
/* shutdown_work - from begin(): run what blocks on a thread of the pool.  If that is not over at
 * the bound, the process exits. */
void shutdown_work(struct shutdown *s, void (*work)(struct shutdown *s));

/* shutdown_init - cannot fail; the caller closes the timer. */
void shutdown_init(struct shutdown *s, struct server *server);
/* shutdown_begin - all phases but the last, then uv_stop(). */
void shutdown_begin(struct shutdown *s);

/* shutdown_last - server_close() begins: the loop turns no more, so signals and the bound are
 * seen to by handlers.  shutdown_safe - from now on only memory is given back: being late is no
 * fault.  shutdown_over - says how long it took; began_ns: what shutdown_last() returned. */
uint64_t shutdown_last(void);
void shutdown_prolong(uint32_t ms); /* its bound begins anew, longer by so much */
void shutdown_safe(void);
void shutdown_over(uint64_t began_ns);

#endif
