/* This file implements the progress bar that progress_bar.h describes. */
#include "tools/loomctl/cli/progress_bar.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "core/base/clock.h"
#include "tools/loomctl/cli/print.h"

#define BAR_CELLS 24
#define QUIET_NS 500000000ull  /* A shorter job shows no progress. */
#define REDRAW_NS 100000000ull /* Interval between updates on a terminal. */
#define LINE_NS 10000000000ull /* Interval between lines without a terminal. */

void progress_bar_begin(struct progress_bar *progress, const char *label)
{
    const char *term = getenv("TERM");
    uint64_t now_ns = clock_monotonic_ns();

    *progress = (struct progress_bar){.label = label, .began_ns = now_ns, .shown_ns = now_ns};
    progress->terminal = isatty(STDERR_FILENO) && term != NULL && strcmp(term, "dumb") != 0;
}

/* bar() formats a line such as "verifying [######..................]  25%". */
static int bar(char *at, size_t capacity, const char *label, double share)
{
    char cells[BAR_CELLS + 1];

    if (share > 1) share = 1;
    memset(cells, '.', BAR_CELLS);
    memset(cells, '#', (size_t)(share * BAR_CELLS));
    cells[BAR_CELLS] = '\0';
    return snprintf(at, capacity, "%s [%s] %3.0f%%", label, cells, 100 * share);
}

char *progress_bar_line(char *at, size_t capacity, const char *label, uint64_t done, uint64_t all,
                        uint64_t took_ns)
{
    int n = all == 0 ? snprintf(at, capacity, "%s: %s", label, print_bytes(done).text)
                     : bar(at, capacity, label, (double)done / (double)all);

    if (all != 0 && n > 0 && (size_t)n < capacity)
        n += snprintf(at + n, capacity - (size_t)n, "  %s of %s", print_bytes(done).text,
                      print_bytes(all).text);
    if (took_ns > 0 && n > 0 && (size_t)n < capacity)
        snprintf(at + n, capacity - (size_t)n, ", %s/s",
                 print_bytes((uint64_t)((double)done * 1e9 / (double)took_ns)).text);
    return at;
}

/* is_due() returns true if it is time for the next update. */
static bool is_due(struct progress_bar *progress, uint64_t now_ns)
{
    uint64_t wait_ns = !progress->terminal ? LINE_NS : progress->drawn ? REDRAW_NS : QUIET_NS;

    if (now_ns - progress->shown_ns < wait_ns) return false;
    progress->shown_ns = now_ns;
    return true;
}

static void draw(struct progress_bar *progress, const char *line)
{
    if (progress->terminal) fprintf(stderr, "\r\033[K%s", line);
    else fprintf(stderr, "%s\n", line);
    fflush(stderr);
    progress->drawn = progress->terminal;
}

void progress_bar_show(struct progress_bar *progress, uint64_t done, uint64_t all)
{
    uint64_t now_ns = clock_monotonic_ns();
    char line[160];

    if (!is_due(progress, now_ns)) return;
    draw(progress, progress_bar_line(line, sizeof line, progress->label, done, all,
                                     now_ns - progress->began_ns));
}

void progress_bar_callback(void *progress, uint64_t done, uint64_t all)
{
    progress_bar_show(progress, done, all);
}

void progress_bar_percent(struct progress_bar *progress, unsigned percent)
{
    char line[160];

    if (!is_due(progress, clock_monotonic_ns())) return;
    bar(line, sizeof line, progress->label, percent / 100.0);
    draw(progress, line);
}

void progress_bar_show_line(struct progress_bar *progress, const char *line)
{
    if (is_due(progress, clock_monotonic_ns())) draw(progress, line);
}

void progress_bar_clear(struct progress_bar *progress)
{
    if (!progress->drawn) return;
    fputs("\r\033[K", stderr);
    fflush(stderr);
    progress->drawn = false;
}
