/* This file implements the progress bar that meter.h describes. */
#include "tools/loomctl/meter.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "core/base/clock.h"
#include "tools/loomctl/print.h"

#define BAR_CELLS 24
#define QUIET_NS 500000000ull  /* A shorter job shows no progress. */
#define REDRAW_NS 100000000ull /* Interval between updates on a terminal. */
#define LINE_NS 10000000000ull /* Interval between lines without a terminal. */

void meter_begin(struct meter *meter, const char *what)
{
    const char *term = getenv("TERM");
    uint64_t now_ns = clock_monotonic_ns();

    *meter = (struct meter){.what = what, .began_ns = now_ns, .shown_ns = now_ns};
    meter->terminal = isatty(STDERR_FILENO) && term != NULL && strcmp(term, "dumb") != 0;
}

/* bar() formats a line such as "verifying [######..................]  25%". */
static int bar(char *at, size_t room, const char *what, double share)
{
    char cells[BAR_CELLS + 1];

    if (share > 1) share = 1;
    memset(cells, '.', BAR_CELLS);
    memset(cells, '#', (size_t)(share * BAR_CELLS));
    cells[BAR_CELLS] = '\0';
    return snprintf(at, room, "%s [%s] %3.0f%%", what, cells, 100 * share);
}

char *meter_line(char *at, size_t room, const char *what, uint64_t done, uint64_t all,
                 uint64_t took_ns)
{
    int n = all == 0 ? snprintf(at, room, "%s: %s", what, print_bytes(done).text)
                     : bar(at, room, what, (double)done / (double)all);

    if (all != 0 && n > 0 && (size_t)n < room)
        n += snprintf(at + n, room - (size_t)n, "  %s of %s", print_bytes(done).text,
                      print_bytes(all).text);
    if (took_ns > 0 && n > 0 && (size_t)n < room)
        snprintf(at + n, room - (size_t)n, ", %s/s",
                 print_bytes((uint64_t)((double)done * 1e9 / (double)took_ns)).text);
    return at;
}

/* is_due() returns true if it is time for the next update. */
static bool is_due(struct meter *meter, uint64_t now_ns)
{
    uint64_t wait_ns = !meter->terminal ? LINE_NS : meter->drawn ? REDRAW_NS : QUIET_NS;

    if (now_ns - meter->shown_ns < wait_ns) return false;
    meter->shown_ns = now_ns;
    return true;
}

static void draw(struct meter *meter, const char *line)
{
    if (meter->terminal) fprintf(stderr, "\r\033[K%s", line);
    else fprintf(stderr, "%s\n", line);
    fflush(stderr);
    meter->drawn = meter->terminal;
}

void meter_show(struct meter *meter, uint64_t done, uint64_t all)
{
    uint64_t now_ns = clock_monotonic_ns();
    char line[160];

    if (!is_due(meter, now_ns)) return;
    draw(meter, meter_line(line, sizeof line, meter->what, done, all, now_ns - meter->began_ns));
}

void meter_progress(void *meter, uint64_t done, uint64_t all) { meter_show(meter, done, all); }

void meter_percent(struct meter *meter, unsigned percent)
{
    char line[160];

    if (!is_due(meter, clock_monotonic_ns())) return;
    bar(line, sizeof line, meter->what, percent / 100.0);
    draw(meter, line);
}

void meter_say(struct meter *meter, const char *line)
{
    if (is_due(meter, clock_monotonic_ns())) draw(meter, line);
}

void meter_clear(struct meter *meter)
{
    if (!meter->drawn) return;
    fputs("\r\033[K", stderr);
    fflush(stderr);
    meter->drawn = false;
}
