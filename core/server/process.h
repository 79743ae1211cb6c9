/* This header has functions that limit the memory of the process. They may purge the allocator,
 * which takes milliseconds. Any thread may call them unless marked otherwise. */
#ifndef CORE_SERVER_PROCESS_H
#define CORE_SERVER_PROCESS_H

#include "core/server/server.h"

/* process_apply_limit() passes server.process_memory_max to the allocator (mem_limit.h). A lowered
 * limit falls as the data shrinks. The caller holds the lock of the configuration. */
void process_apply_limit(const struct server *server);
/* process_watch_memory() starts server->memory_timer, which repeats that call. The caller closes
 * the timer. [control] */
void process_watch_memory(struct server *server);

extern char **process_argv; /* The arguments of main(), or NULL in another program. */

#endif
