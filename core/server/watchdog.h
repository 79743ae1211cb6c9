/* The watchdog detects a call into a plugin that does not return. It logs the plugin's name and
 * ends the process.
 *
 * A dedicated thread monitors the CPU time of every thread that has an event loop. It does not use
 * wall-clock time, because a thread that is starved of CPU is not at fault. After each 250 ms of
 * CPU time, the watchdog sends the thread a signal. The handler checks whether the event loop has
 * advanced, and if not, which plugin is running (core/plugin/attribution.h). After one second in a
 * plugin, a warning is logged and the health probes fail. After plugins.watchdog the process exits,
 * because the thread holds a lock that no other thread can release. The same threads are monitored
 * for slow calls (core/plugin/slow.h).
 *
 * Other threads may block, so they are probed only inside an eviction policy, as during recovery.
 * A policy must never sleep, so that time counts too. */
#ifndef CORE_SERVER_WATCHDOG_H
#define CORE_SERVER_WATCHDOG_H

#include <uv.h>

#include "core/plugin/attribution.h"

#define WATCHDOG_EXIT 4

/* watchdog_start() starts the watchdog thread. Call it once per process. If limit_ms is 0, the
 * watchdog never ends the process. slow_ms is the threshold for slow calls. */
int watchdog_start(uint32_t limit_ms, uint32_t slow_ms, struct error *error);
void watchdog_stop(void);
/* watchdog_run() calls uv_run() until the loop ends, and monitors the calling thread meanwhile. */
void watchdog_run(uv_loop_t *uv);
/* watchdog_watch_thread() begins or ends the monitoring of the calling thread, which has no event
 * loop. It must end before the thread does. */
void watchdog_watch_thread(bool is_watched);
/* watchdog_is_stuck() returns true if a thread has been in one plugin call for more than a second.
 * It then writes a description of that call to ret. [any-thread] */
bool watchdog_is_stuck(char ret[ATTRIBUTION_TEXT_BYTES]);

#endif
