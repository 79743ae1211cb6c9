/* execute_timer.h - measures the duration of commands that are applied from the log.
 *
 * Thread: that of the executor.
 */
#ifndef PLUGINS_WAL_EXECUTE_TIMER_H
#define PLUGINS_WAL_EXECUTE_TIMER_H

#include "core/command/execute.h"

/* Call these before and after execute_apply().  Only a sample of the fast commands is timed; the
 * others count with the duration of the last sample. */
uint64_t execute_timer_start(struct executor *x, const struct command *command);
uint64_t execute_timer_ns(struct executor *x, const struct command *command, uint64_t start_ns);

#endif
