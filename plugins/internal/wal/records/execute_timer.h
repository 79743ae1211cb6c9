/* The execute timer measures the duration of commands that a group's worker executes.
 *
 * Thread: the thread that owns the executor. */
#ifndef PLUGINS_INTERNAL_WAL_RECORDS_EXECUTE_TIMER_H
#define PLUGINS_INTERNAL_WAL_RECORDS_EXECUTE_TIMER_H

#include "core/command/execute.h"

/* Call execute_timer_start() before a command runs, and pass its result to execute_timer_ns()
 * afterward, which returns the duration. Only a sample of the fast commands is timed. The others
 * are assigned the duration of the last sample. */
uint64_t execute_timer_start(struct executor *x, const struct command *command);
uint64_t execute_timer_ns(struct executor *x, const struct command *command, uint64_t start_ns);

#endif
