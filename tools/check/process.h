/* These functions run one check in a child process, and give a result however that process ends.
 * The parent enforces the time limit, because a plugin can block or ignore signals. */
#ifndef TOOLS_CHECK_PROCESS_H
#define TOOLS_CHECK_PROCESS_H

#include "tools/check/conformance.h"

#define CHECK_RESULT_BYTES 1024
#define CHECK_TIMED_OUT "timed out"

struct check_limits {
    uint32_t cpu_s;
    uint32_t stall_s; /* The longest time without a call of conformance_progress(). */
};

/* check_process_run() returns true if the check passed. It writes the check's message to ret. */
bool check_process_run(const struct conformance_check *check, const struct subject *subject,
                       struct check_limits limits, char ret[CHECK_RESULT_BYTES]);

/* check_process_restart() ends a check by executing this program again, with another process id,
 * other addresses and a shifted system clock, and with input_fd as its standard input. */
[[noreturn]] void check_process_restart(const struct subject *subject, int input_fd);
/* check_process_init() is the first call of main(). In a restarted program, it returns the section
 * of the plugin under test, for which main() calls check_process_finish(). Otherwise it returns
 * NULL. */
const char *check_process_init(char **argv);
/* check_process_finish() calls run(), reports its result to the parent, and exits. */
[[noreturn]] void check_process_finish(int (*run)(const struct subject *, struct error *),
                                       const struct subject *subject);

/* clock_shift_set() adds to the system time that this process and its plugins read. */
void clock_shift_set(int64_t seconds);

#endif
