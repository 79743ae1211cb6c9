/* This file tests the failure detector: its estimates, when it suspects a peer, and that its output is always valid. */
#include <criterion/criterion.h>
#include <math.h>

#include "core/base/random.h"
#include "plugins/internal/cluster/transport/detector.h"

/* Asserted very often: what Criterion tells its parent about each would take most of the time. */
#define MUST(condition, ...)                                                                                           \
    do {                                                                                                               \
        if (!(condition)) cr_assert(false, "" __VA_ARGS__);                                                            \
    } while (0)

TestSuite(detector);

static struct detector detector;

static void begin(void) { detector = (struct detector){0}; }

/* Milliseconds of silence after which it suspects. */
static uint64_t timeout_ms(uint64_t last_ms)
{
    uint64_t silence_ms = 0;

    while (!detector_suspects(&detector, last_ms + silence_ms)) silence_ms++;
    return silence_ms;
}

/* n heartbeats, each after what the one before it was; when the last one came. */
static uint64_t beat(uint64_t now_ms, int n, uint32_t interval_ms)
{
    for (int i = 0; i < n; i++) detector_heartbeat(&detector, now_ms += interval_ms);
    return now_ms;
}

Test(detector, an_announced_pause_delays_the_suspicion_and_is_not_learned)
{
    begin();
    uint64_t now_ms = beat(1000, 300, 100), usual_ms = timeout_ms(now_ms);

    detector.pause_ms = 900;
    cr_assert_eq(timeout_ms(now_ms), usual_ms + 900);
    now_ms = beat(beat(now_ms, 50, 1000), 50, 20);
    detector.pause_ms = 0;
    cr_assert_eq(timeout_ms(now_ms), usual_ms);
}

Test(detector, knows_nothing_at_first)
{
    begin();
    cr_assert_eq(detector_phi(&detector, 0), 0);
    cr_assert_eq(detector_phi(&detector, UINT64_MAX), 0);
    cr_assert(!detector_suspects(&detector, UINT64_MAX));
    cr_assert_eq(detector_mean_ms(&detector), 0);
}

Test(detector, estimates_after_the_first_heartbeat)
{
    begin();
    detector_heartbeat(&detector, 1000);
    cr_assert_eq(detector_mean_ms(&detector), 500);
    uint64_t timeout = timeout_ms(1000);
    cr_assert(timeout > 800 && timeout < 1800, "%lu", timeout);
}

Test(detector, suspects_a_regular_peer_that_stopped)
{
    begin();
    uint64_t now_ms = beat(0, 1000, 100);

    cr_assert_eq(detector_mean_ms(&detector), 100);
    cr_assert_lt(detector_phi(&detector, now_ms + 100), 0.01);
    uint64_t timeout = timeout_ms(now_ms);
    /* 100 usual, 300 of pause, 5.6 deviations of 50 */
    cr_assert(timeout > 650 && timeout < 700, "%lu", timeout);
}

/* The definition: phi = -log10 of the probability that it comes later still. */
Test(detector, is_the_tail_of_the_normal_distribution)
{
    begin();
    uint64_t now_ms = beat(0, 1000, 100);

    for (uint64_t silence_ms = 350; silence_ms <= 550; silence_ms += 10) {
        double later = 0.5 * erfc(((double)silence_ms - 400) / 50 / sqrt(2));
        cr_assert_float_eq(detector_phi(&detector, now_ms + silence_ms), -log10(later), 0.05, "after %lu", silence_ms);
    }
}

Test(detector, grows_while_nothing_comes)
{
    begin();
    uint64_t now_ms = beat(0, 50, 100);
    double last = 0;

    for (uint64_t silence_ms = 0; silence_ms < 5000; silence_ms++) {
        double phi = detector_phi(&detector, now_ms + silence_ms);
        MUST(phi >= last);
        last = phi;
    }
    MUST(last == DETECTOR_PHI_MAX);
}

Test(detector, is_more_patient_with_a_jittery_peer)
{
    struct random random;

    random_seed(&random, 7);
    begin();
    uint64_t now_ms = 0;
    for (int i = 0; i < 1000; i++) {
        uint64_t interval_ms = 20 + random_below(&random, 400);
        MUST(!detector_suspects(&detector, now_ms + interval_ms), "after %lu", interval_ms);
        detector_heartbeat(&detector, now_ms += interval_ms);
    }
    uint64_t timeout = timeout_ms(now_ms);
    MUST(timeout > 900 && timeout < 1600, "%lu", timeout);
}

Test(detector, forgets_what_has_left_the_window)
{
    begin();
    uint64_t now_ms = beat(0, 3 * DETECTOR_WINDOW, 1000);

    cr_assert_eq(detector_mean_ms(&detector), 1000);
    beat(now_ms, DETECTOR_WINDOW, 100);
    cr_assert_eq(detector_mean_ms(&detector), 100);
    cr_assert_eq(detector.n, DETECTOR_WINDOW);
    cr_assert_eq(detector.sum_squares, 10000u * DETECTOR_WINDOW);
}

Test(detector, learns_little_from_an_outage_and_all_of_a_slow_link)
{
    begin();
    uint64_t now_ms = beat(0, 300, 100);

    detector_heartbeat(&detector, now_ms += 3600000);
    cr_assert(!detector_suspects(&detector, now_ms));
    cr_assert_lt(detector_mean_ms(&detector), 102);
    cr_assert_lt(timeout_ms(now_ms), 750);
    now_ms = beat(now_ms, 3 * DETECTOR_WINDOW, 2000);
    cr_assert_eq(detector_mean_ms(&detector), 2000);
    cr_assert(!detector_suspects(&detector, now_ms + 2000));
}

Test(detector, bears_a_clock_that_stands_still_or_goes_back)
{
    begin();
    uint64_t now_ms = beat(0, 100, 100);
    double mean_ms = detector_mean_ms(&detector);

    for (int i = 0; i < 10000; i++) detector_heartbeat(&detector, now_ms);
    cr_assert_eq(detector_mean_ms(&detector), mean_ms, "one heartbeat a millisecond");
    cr_assert_eq(detector_phi(&detector, now_ms), 0);
    detector_heartbeat(&detector, now_ms - 50);
    cr_assert_eq(detector_phi(&detector, now_ms - 50), 0);
    cr_assert_eq(detector_mean_ms(&detector), mean_ms);
    cr_assert(detector_suspects(&detector, now_ms + 5000));
}

Test(detector, is_always_a_number)
{
    struct random random;

    random_seed(&random, 11);
    for (int round = 0; round < 200; round++) {
        begin();
        for (int i = 0; i < 500; i++) {
            uint64_t now_ms = random_next(&random) >> random_below(&random, 64);
            double phi = detector_phi(&detector, now_ms);
            MUST(isfinite(phi) && phi >= 0 && phi <= DETECTOR_PHI_MAX, "%g", phi);
            if (random_below(&random, 3) != 0) continue;
            detector_heartbeat(&detector, now_ms);
            if (random_below(&random, 8) == 0) beat(now_ms, 250, (uint32_t)i);
        }
        MUST(detector.n <= DETECTOR_WINDOW && isfinite(detector_mean_ms(&detector)));
    }
}
