/* process.h - this process, as the kernel knows it.  [any-thread]; a few system calls each. */
#ifndef CORE_SERVER_PROCESS_H
#define CORE_SERVER_PROCESS_H

#include <stdint.h>

/* process_rss_bytes - the resident set; 0: the kernel does not say.  About 10 us. */
uint64_t process_rss_bytes(void);
/* process_cpu_seconds - user and system time of all threads. */
double process_cpu_seconds(void);
/* process_max_fds - the limit on open files. */
uint64_t process_max_fds(void);

/* process_keep_arguments - those of main(), for process_restart().  [init] */
void process_keep_arguments(char **argv);
/* process_restart - run the program anew in this process; nothing is flushed.  Returns only if
 * that cannot be done. */
void process_restart(void);

#endif
