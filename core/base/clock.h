/* This header declares the clocks. Outer layers read the time and pass it to inner layers as an
 * argument. */
#ifndef CORE_BASE_CLOCK_H
#define CORE_BASE_CLOCK_H

#include <stdint.h>

uint64_t clock_unix_ms(void); /* Wall clock, for expiry, TIME and LASTSAVE. */
uint64_t clock_unix_us(void);
uint64_t clock_monotonic_ns(void); /* Monotonic clock, for measuring durations. */
/* Monotonic clock that also advances while the machine is suspended. */
uint64_t clock_boot_ms(void);
uint64_t clock_thread_ns(void); /* CPU time of the calling thread. Reading it is a system call. */
/* clock_simulate() replaces all the clocks above with the function us(), which returns
 * microseconds. The Unix clock is unix_ahead_us ahead of it. Pass NULL to restore the real clocks.
 * It is only for single-threaded simulations. */
void clock_simulate(uint64_t (*us)(void *arg), void *arg, uint64_t unix_ahead_us);

/* The steady clock provides Unix time in milliseconds for timestamps. It never goes backward and
 * never jumps.
 *
 * It starts at the wall clock, or at the newest timestamp in the Raft log if that is later. From
 * then on it advances with clock_boot_ms(), so changing the wall clock by an hour neither expires
 * keys nor revives them. It follows later wall-clock changes slowly by slewing, like adjtime(2):
 *
 *   boot ms    | window | window | window |     aligned to CLOCK_STEADY_WINDOW_MS
 *   steady           runs 10 % fast, slow, or by as little as is needed
 *                    ^ planned before it begins, by clock_steady_slew()
 *
 * The slew of a window is decided before the window begins, so the time is a function of boot_ms
 * alone. Threads that pass the same boot_ms get the same time in any order of calls, provided that
 * boot_ms is no older than a quarter of a window. The maximum slew rate is 10 %. A sustained
 * correction proceeds at 5 % (one hour in twenty), because every other window is spent on planning.
 * An error of at most CLOCK_STEADY_SLACK_MS is not corrected. The server uses slewing only for
 * errors below a second (server/timekeeping.h). */
#define CLOCK_STEADY_WINDOW_MS 1000
#define CLOCK_STEADY_SLACK_MS 2

struct clock_steady {
    uint64_t offset_ms; /* Atomic. Unix time minus boot time at the start. It may wrap around. */
    /* Atomic. The total slew so far, and the amount and window of the next slew. */
    uint64_t plan;
};
/* clock_steady_init() starts the clock at the later of wall_ms and at_least_ms. at_least_ms is the
 * newest timestamp in the Raft log, or 0. boot_ms comes from clock_boot_ms(). Call it during
 * initialization. */
void clock_steady_init(struct clock_steady *clock, uint64_t wall_ms, uint64_t boot_ms,
                       uint64_t at_least_ms);
/* clock_steady_ms() returns the steady time at boot_ms. The result never decreases as boot_ms
 * increases. It costs two relaxed loads, and any thread may call it. */
uint64_t clock_steady_ms(const struct clock_steady *clock, uint64_t boot_ms);
/* clock_steady_shift() moves the clock by by_ms to adopt the time of another node. It is the only
 * way to make the clock jump. Any thread may call it. */
void clock_steady_shift(struct clock_steady *clock, int64_t by_ms);
/* clock_steady_slew() compares the clock with the wall clock and plans the slew of the next window.
 * One thread should call it about ten times per second, and must call it at least once a day. */
void clock_steady_slew(struct clock_steady *clock, uint64_t wall_ms, uint64_t boot_ms);

#endif
