/* clock.h - time, read at the edges and passed in. */
#ifndef CORE_BASE_CLOCK_H
#define CORE_BASE_CLOCK_H

#include <stdint.h>

uint64_t clock_unix_ms(void); /* wall clock: expiry, TIME, LASTSAVE */
uint64_t clock_unix_us(void);
uint64_t clock_monotonic_ns(void); /* durations */
uint64_t clock_boot_ms(void);      /* the same, also while the machine sleeps */
uint64_t clock_thread_ns(void);    /* that this thread has run: a system call */
/* clock_pretend - every clock above says what this one says: microseconds, of which the unix clock
 * is ahead by so many.  NULL: the machine's again.  Simulations only, with one thread. */
void clock_pretend(uint64_t (*us)(void *arg), void *arg, uint64_t unix_ahead_us);

/* clock_steady - unix milliseconds for stamps: they never go back and never jump.
 *
 * It starts at the wall clock, or later where a log says that it was later once, and from then on
 * advances with clock_boot_ms(): setting the wall clock by an hour neither kills keys nor
 * brings them back.  What the wall clock says from then on is followed slowly, by slewing, as
 * adjtime(2) does:
 *
 *   boot ms    | window | window | window |     aligned to CLOCK_STEADY_WINDOW_MS
 *   steady           runs 10 % fast, slow, or by as little as is needed
 *                    ^ planned before it begins, by clock_steady_slew()
 *
 * A window's slew is decided before the window begins, and then the time is a function of boot_ms
 * alone: threads that read the same boot_ms get the same time, in whichever order they call (and
 * whose reading is no older than a quarter of a window).  So a tenth of the time that passes is the
 * most; a lasting correction is followed at a twentieth, since every other window is spent
 * planning: an hour in twenty.  What is off by CLOCK_STEADY_SLACK_MS or less is left alone.  (The
 * server gives it only fractions of a second to follow: server/timekeeping.h.) */
#define CLOCK_STEADY_WINDOW_MS 1000
#define CLOCK_STEADY_SLACK_MS 2

struct clock_steady {
    uint64_t offset_ms; /* atomic: unix less boot, at the start; may wrap */
    uint64_t plan;      /* atomic: what was slewed before, by how much and in which window next */
};
/* clock_steady_init - starts at wall_ms, or at at_least_ms (the newest stamp of a log; 0: none) if
 * that is later.  boot_ms: clock_boot_ms().  [init] */
void clock_steady_init(struct clock_steady *clock, uint64_t wall_ms, uint64_t boot_ms,
                       uint64_t at_least_ms);
/* clock_steady_ms - [any-thread] never less for a later boot_ms; two relaxed loads. */
uint64_t clock_steady_ms(const struct clock_steady *clock, uint64_t boot_ms);
/* clock_steady_shift - the one jump there is: to the time of another node.  [any-thread] */
void clock_steady_shift(struct clock_steady *clock, int64_t by_ms);
/* clock_steady_slew - compare with the wall clock and plan the next window.  [one thread], about
 * ten times a second, at least once in a day. */
void clock_steady_slew(struct clock_steady *clock, uint64_t wall_ms, uint64_t boot_ms);

#endif
