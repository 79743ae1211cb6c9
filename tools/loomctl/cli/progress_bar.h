/* A progress bar shows the progress of a long job. If standard error is not a terminal, it prints a
 * line every ten seconds instead.
 *
 * It writes to standard error, so that standard output holds only results. A job that takes less
 * than half a second shows nothing. */
#ifndef TOOLS_LOOMCTL_CLI_PROGRESS_BAR_H
#define TOOLS_LOOMCTL_CLI_PROGRESS_BAR_H

#include <stddef.h>
#include <stdint.h>

struct progress_bar {
    const char *label; /* A static string such as "verifying". */
    bool terminal, drawn;
    uint64_t began_ns, shown_ns;
};

void progress_bar_begin(struct progress_bar *progress, const char *label);
/* progress_bar_show() reports that `done` of `all` bytes are done. It is cheap to call often. If
 * the total is unknown, all is 0. */
void progress_bar_show(struct progress_bar *progress, uint64_t done, uint64_t all);
/* progress_bar_callback() is progress_bar_show() with the signature of a callback. */
void progress_bar_callback(void *progress, uint64_t done, uint64_t all);
/* progress_bar_percent() reports the progress of a job that is not measured in bytes. */
void progress_bar_percent(struct progress_bar *progress, unsigned percent);
/* progress_bar_show_line() shows an arbitrary status line, for a job that has no end. */
void progress_bar_show_line(struct progress_bar *progress, const char *line);
/* progress_bar_clear() erases the bar. Call it before printing a line, and when the job ends. */
void progress_bar_clear(struct progress_bar *progress);
/* progress_bar_line() writes the text that progress_bar_show() would print into at, as a C string,
 * and returns at. If took_ns is 0, the text has no transfer rate. */
char *progress_bar_line(char *at, size_t capacity, const char *label, uint64_t done, uint64_t all,
                        uint64_t took_ns);

#endif
