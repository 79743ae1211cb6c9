/* watchdog.h - a plugin that does not return is named, and ends the node.
 *
 * A thread of its own looks at the processor time of each thread that has an event loop, not at the
 * clock: one that is starved is not at fault.  After every quarter of a second of it, a signal asks
 * that thread whether its loop has turned since, and if not, where it is (core/plugin/blame.h).
 * After a second in a plugin there is a line in the log, and the probes fail; after
 * plugins.watchdog the process ends, since a lock is held that no other thread can release.
 * The same threads are watched for slow calls (core/plugin/slow.h).
 *
 * Not watched: the threads of a storage backend, which may block; no client stands behind them.
 */
#ifndef CORE_SERVER_WATCHDOG_H
#define CORE_SERVER_WATCHDOG_H

#include <uv.h>

#include "core/plugin/blame.h"

#define WATCHDOG_EXIT 4

/* watchdog_start - limit_ms 0: it never ends the process.  Once in a process. */
int watchdog_start(uint32_t limit_ms, uint32_t slow_ms, struct error *error);
void watchdog_stop(void);
/* watchdog_run - uv_run() to the end, watched. */
void watchdog_run(uv_loop_t *uv);
/* watchdog_is_stuck - some thread has been for over a second in what ret names.  [any-thread] */
bool watchdog_is_stuck(char ret[BLAME_TEXT_BYTES]);

#endif
