/* This file tests the clocks: their units and their handling of jumps and drift. */
#include <criterion/criterion.h>
#include <stdlib.h>
#include <time.h>

#include "core/base/clock.h"

Test(clock, wall)
{
    uint64_t before = (uint64_t)time(NULL), us = clock_unix_us(), ms = clock_unix_ms();

    cr_assert_geq(us / 1000000 + 1, before); /* time() may lag by a tick */
    cr_assert_leq(us / 1000000, before + 60);
    cr_assert_geq(ms, us / 1000);
    cr_assert_leq(ms, us / 1000 + 60000);
}

Test(clock, monotonic)
{
    uint64_t a = clock_monotonic_ns(), b = a, wall = clock_unix_us();

    while (clock_unix_us() < wall + 2000) {
        uint64_t now = clock_monotonic_ns();
        cr_assert_geq(now, b);
        b = now;
    }
    cr_assert_geq(clock_monotonic_ns() - a, 1000000u);
}

/* ---- the steady clock ------------------------------------------------------------------------ */

#define WALL UINT64_C(1700000000000)

struct steady {
    struct clock_steady clock;
    uint64_t boot_ms, wall_ms, last_ms, started_ms;
};

static void start(struct steady *s, uint64_t boot_ms, uint64_t at_least_ms)
{
    *s = (struct steady){.boot_ms = boot_ms, .wall_ms = WALL};
    clock_steady_init(&s->clock, s->wall_ms, s->boot_ms, at_least_ms);
    s->last_ms = s->started_ms = clock_steady_ms(&s->clock, s->boot_ms);
}

/* run - every millisecond read, and a tick every tick_ms; the wall clock goes along. */
static void run(struct steady *s, uint64_t ms, uint64_t tick_ms)
{
    for (uint64_t i = 0; i < ms; i++) {
        s->boot_ms++;
        s->wall_ms++;
        if (s->boot_ms % tick_ms == 0) clock_steady_slew(&s->clock, s->wall_ms, s->boot_ms);
        uint64_t now_ms = clock_steady_ms(&s->clock, s->boot_ms);

        cr_assert(now_ms >= s->last_ms && now_ms <= s->last_ms + 2, "from %lu to %lu", (unsigned long)s->last_ms,
                  (unsigned long)now_ms);
        s->last_ms = now_ms;
    }
}

static int64_t behind(const struct steady *s) { return (int64_t)(s->wall_ms - s->last_ms); }

Test(clock_steady, starts_at_the_wall_or_the_newest_stamp)
{
    struct steady s;

    start(&s, 12345, 0);
    cr_expect_eq(s.last_ms, WALL);
    start(&s, 12345, WALL - 1);
    cr_expect_eq(s.last_ms, WALL);
    start(&s, 12345, WALL + 5000);
    cr_expect_eq(s.last_ms, WALL + 5000);
    start(&s, WALL + 999, 0); /* a machine that has been up since 1970 */
    cr_expect_eq(s.last_ms, WALL);
    run(&s, 5000, 100);
    cr_expect_eq(behind(&s), 0);
}

Test(clock_steady, a_jump_forward_is_followed_slowly)
{
    struct steady s;

    start(&s, 777, 0);
    s.wall_ms += 3600000;
    run(&s, 100000, 100);
    int64_t gained = 3600000 - behind(&s);

    cr_expect(gained >= 4500 && gained <= 10000, "%ld ms in 100 s", (long)gained);
    s.wall_ms -= 3600000; /* it was a mistake */
    run(&s, 400000, 100);
    cr_expect_leq(labs(behind(&s)), CLOCK_STEADY_SLACK_MS);
}

Test(clock_steady, a_jump_back_is_followed_slowly_and_time_goes_on)
{
    struct steady s;

    start(&s, 1ull << 40, 0);
    s.wall_ms -= 3600000;
    run(&s, 100000, 70);
    int64_t lost = 3600000 + behind(&s);

    cr_expect(lost >= 4500 && lost <= 10000, "%ld ms in 100 s", (long)lost);
    cr_expect_geq(s.last_ms - s.started_ms, 90000);
}

Test(clock_steady, a_lasting_correction_arrives_and_stays)
{
    struct steady s;

    start(&s, 999, 0);
    s.wall_ms += 2345;
    run(&s, 120000, 100);
    cr_expect_leq(labs(behind(&s)), CLOCK_STEADY_SLACK_MS, "%ld behind", (long)behind(&s));
    s.wall_ms -= 2345;
    run(&s, 120000, 1000); /* who ticks once a second, at the edge of a window, gets there too */
    cr_expect_leq(labs(behind(&s)), CLOCK_STEADY_SLACK_MS, "%ld behind", (long)behind(&s));
}

Test(clock_steady, a_tiny_drift_is_kept_up_with)
{
    struct steady s;

    start(&s, 4321, 0);
    for (int i = 0; i < 200; i++) {
        run(&s, 10000, 100);
        s.wall_ms += i < 100 ? 1 : (uint64_t)-1; /* 100 ppm */
        cr_assert_leq(labs(behind(&s)), CLOCK_STEADY_SLACK_MS + 1, "%ld behind", (long)behind(&s));
    }
}

/* However the ticks and readings fall, and however old a reading is: time depends on boot_ms alone,
 * and a tenth is the most. */
Test(clock_steady, threads_agree)
{
    struct steady s;
    uint64_t seed = 1, old_ms[200] = {0};

    start(&s, 250, 0);
    for (int i = 0; i < 300000; i++) {
        s.boot_ms++;
        old_ms[s.boot_ms % 200] = clock_steady_ms(&s.clock, s.boot_ms);
        seed = seed * 6364136223846793005u + 1442695040888963407u;
        uint64_t dice = seed >> 33;

        if (dice % 2000 == 0) s.wall_ms += dice % 7919;
        if (dice % 2000 == 1) s.wall_ms -= dice % 7919;
        s.wall_ms++;
        if (dice % 700 == 2) { /* the ticker's readings are as old as anybody's */
            uint64_t age = dice / 700 % 200;

            clock_steady_slew(&s.clock, s.wall_ms - age, s.boot_ms - age);
        }
        for (uint64_t age = 0; age < 200 && i >= 200; age += 7)
            cr_assert_eq(clock_steady_ms(&s.clock, s.boot_ms - age), old_ms[(s.boot_ms - age) % 200],
                         "a reading %lu ms old means another time", (unsigned long)age);
        if (s.boot_ms % CLOCK_STEADY_WINDOW_MS == 0) {
            uint64_t now_ms = clock_steady_ms(&s.clock, s.boot_ms), passed = now_ms - s.last_ms;

            if (i > 1000) cr_assert(passed >= 899 && passed <= 1101, "%lu", (unsigned long)passed);
            s.last_ms = now_ms;
        }
    }
}

/* A process that was stopped for hours: what was planned is done, not more. */
Test(clock_steady, a_long_sleep)
{
    struct steady s;

    start(&s, 100, 0);
    s.wall_ms += 50000;
    run(&s, 1500, 100);
    uint64_t before = clock_steady_ms(&s.clock, s.boot_ms);

    for (uint64_t hours = 1; hours <= 24; hours++) {
        uint64_t slept_ms = clock_steady_ms(&s.clock, s.boot_ms + hours * 3600000) - before;

        cr_expect(slept_ms >= hours * 3600000 && slept_ms <= hours * 3600000 + 100);
    }
}

Test(clock_steady, boot_time_goes_on)
{
    uint64_t monotonic = clock_monotonic_ns() / 1000000, a = clock_boot_ms();

    cr_expect_geq(a + 1, monotonic);
    cr_expect_geq(clock_boot_ms(), a);
}
