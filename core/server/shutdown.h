/* shutdown.h - how a node stops: eight phases, each with a bound, each with a line in the log.
 *
 *   1 stop accepting           5 close client connections
 *   2 drain in-flight requests 6 stop Raft replication
 *   3 transfer leadership      7 close peer connections
 *   4 flush pending log entries 8 final cleanup: server_close()
 *
 * What waits, waits in turns of the control loop or on a thread of libuv's pool: a second signal is
 * heard at any time, and health and metrics answer until phase eight.  What does not end in time:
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

struct shutdown;

/* shutdown_open - what the phases need, so that nothing can be missing when they come. */
int shutdown_open(struct server *server, struct shutdown **ret, struct error *error);
/* shutdown_begin - phases one to seven, then uv_stop(). */
void shutdown_begin(struct shutdown *shutdown);
/* shutdown_failed - has something not been done that the end of a node should do: its exit code is
 * not 0. */
bool shutdown_failed(const struct shutdown *shutdown);
/* shutdown_close - its handles close in the loop's next turns.  NULL is fine. */
void shutdown_close(struct shutdown *shutdown);

/* shutdown_last - phase eight begins: the loop does not turn any more, so signals and the bound are
 * seen to by handlers.  shutdown_safe - from now on only memory is given back: being late is no
 * fault.  shutdown_over - says how long it took; began_ns: what shutdown_last() returned. */
uint64_t shutdown_last(void);
void shutdown_safe(void);
void shutdown_over(uint64_t began_ns);

#endif
