/* process.h - this process, as the kernel knows it.  [any-thread]; a few system calls each. */
#ifndef CORE_SERVER_PROCESS_H
#define CORE_SERVER_PROCESS_H

#include "core/server/server.h"

/* process_rss_bytes - the resident set; 0: the kernel does not say.  About 10 us. */
uint64_t process_rss_bytes(void);
/* process_guard_rss - until server->rss_guard is closed, have the store refuse writes while the
 * resident set is over storage.rss_max.  [control] */
void process_guard_rss(struct server *server);

/* process_keep_arguments - those of main(), for process_restart().  [init] */
void process_keep_arguments(char **argv);
/* process_restart - run the program anew in this process; nothing is flushed.  Returns only if
 * that cannot be done. */
void process_restart(void);

#endif
