/* This header declares the output of the diagnostic log. It keeps a stalled disk, or a pipe that
 * is not being read, from stopping the threads that log.
 *
 * After log_output_start(), a dedicated thread writes the lines. A thread that logs still waits for
 * its line, so that the line is not lost if the process exits next. But it waits for at most
 * LOG_OUTPUT_WAIT_MS, and after one such timeout no thread waits until the output has caught up.
 * Meanwhile lines are kept in a buffer of fixed size, and those that do not fit are dropped.
 *
 * Thread: any. */
#ifndef CORE_BASE_LOG_OUTPUT_H
#define CORE_BASE_LOG_OUTPUT_H

#include <stddef.h>
#include <stdint.h>

#include "core/base/error.h"

#define LOG_OUTPUT_WAIT_MS 500u

/* log_output_start() starts the thread. Without it, each caller writes its own lines. [control] */
void log_output_start(void);
/* log_output_open() selects a file, or standard error if the path is NULL or empty. The thread
 * opens the file again whenever it has been rotated. Errors: LOOM_E_IO. [control] */
int log_output_open(const char *path, struct error *error);
/* log_output_write() writes one line. */
void log_output_write(const char *line, size_t bytes);
/* log_output_is_failing() returns true while the output is stalled or its last write has failed. */
bool log_output_is_failing(void);
/* log_output_dropped() returns the number of lines that were dropped or could not be written. */
uint64_t log_output_dropped(void);

#endif
