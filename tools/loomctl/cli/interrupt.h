/* These functions handle Ctrl-C during a long job, so that the job can finish its current step and
 * clean up. */
#ifndef TOOLS_LOOMCTL_CLI_INTERRUPT_H
#define TOOLS_LOOMCTL_CLI_INTERRUPT_H

#include "core/base/error.h"

/* interrupt_watch() makes the first SIGINT, SIGTERM or SIGHUP only set a flag. A second one
 * terminates the program as usual. */
void interrupt_watch(void);
/* interrupt_is_noted() returns the flag. It is for a job that reports the interruption with its own
 * message. */
bool interrupt_is_noted(void);
/* interrupt_check() returns 0, or LOOM_E_CANCELLED with error set if a signal has arrived. */
int interrupt_check(struct error *error);

#endif
