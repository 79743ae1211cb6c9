/* interrupt.h - control-C during a long job: finish the step at hand, tidy up, say so. */
#ifndef TOOLS_LOOMCTL_INTERRUPT_H
#define TOOLS_LOOMCTL_INTERRUPT_H

#include <stdbool.h>

#include "core/base/error.h"

/* interrupt_watch - from now on SIGINT, SIGTERM and SIGHUP only make a note; a second one ends the
 * program as usual. */
void interrupt_watch(void);
/* interrupt_is_noted - for a job that removes nothing, and has its own words. */
bool interrupt_is_noted(void);
/* interrupt_check - 0, or LOOM_E_CANCELLED with a sentence. */
int interrupt_check(struct error *error);

#endif
