/* This header has functions that limit and restart the current process. Each costs a few system
 * calls, and any thread may call them unless marked otherwise. */
#ifndef CORE_SERVER_PROCESS_H
#define CORE_SERVER_PROCESS_H

#include "core/server/server.h"

/* process_apply_limit() passes server.process_memory_max to the allocator (mem_limit.h). The caller
 * holds the lock of the configuration. */
void process_apply_limit(const struct server *server);
/* process_watch_memory() starts server->memory_timer, which repeats that call. The caller closes
 * the timer. [control] */
void process_watch_memory(struct server *server);

/* process_keep_arguments() saves the argv of main() for process_restart(). [init] */
void process_keep_arguments(char **argv);
/* process_restart() executes the program again in this process, without flushing anything. It
 * returns only on failure. */
void process_restart(void);

#endif
