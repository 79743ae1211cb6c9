/* A progress bar shows the progress of a long job. If standard error is not a terminal, it prints a
 * line every ten seconds instead.
 *
 * It writes to standard error, so that standard output holds only results. A job that takes less
 * than half a second shows nothing. */
#ifndef TOOLS_LOOMCTL_METER_H
#define TOOLS_LOOMCTL_METER_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

struct meter {
    const char *what; /* A static string such as "verifying". */
    bool terminal, drawn;
    uint64_t began_ns, shown_ns;
};

void meter_begin(struct meter *progress, const char *label);
/* meter_show() reports that `done` of `all` bytes are done. It is cheap to call often. If the total
 * is unknown, all is 0. */
void meter_show(struct meter *progress, uint64_t done, uint64_t all);
/* meter_progress() is meter_show() with the signature of a callback. */
void meter_progress(void *progress, uint64_t done, uint64_t all);
/* meter_percent() reports the progress of a job that is not measured in bytes. */
void meter_percent(struct meter *progress, unsigned percent);
/* meter_say() shows an arbitrary status line, for a job that has no end. */
void meter_say(struct meter *progress, const char *line);
/* meter_clear() erases the bar. Call it before printing a line, and when the job ends. */
void meter_clear(struct meter *progress);
/* meter_line() writes the text that meter_show() would print into at, as a C string, and returns
 * at. If took_ns is 0, the text has no transfer rate. */
char *meter_line(char *at, size_t capacity, const char *label, uint64_t done, uint64_t all,
                 uint64_t took_ns);

#endif
