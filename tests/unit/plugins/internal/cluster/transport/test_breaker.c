/* This file tests every state transition of the circuit breaker. */
#include <criterion/criterion.h>

#include "plugins/internal/cluster/transport/breaker.h"

TestSuite(breaker);

static struct breaker breaker;

static void begin(void) { breaker = (struct breaker){0}; }

static void fail(int n, uint64_t now_ms)
{
    for (int i = 0; i < n; i++) breaker_failure(&breaker, now_ms);
}

/* How long nothing is let through, from now on. */
static uint64_t shut_ms(uint64_t now_ms)
{
    uint64_t ms = 0;

    for (struct breaker copy = breaker; !breaker_allows(&copy, now_ms + ms); copy = breaker) ms++;
    return ms;
}

Test(breaker, closed_while_all_is_well)
{
    begin();
    for (uint64_t now_ms = 0; now_ms < 100; now_ms++) {
        cr_assert(breaker_allows(&breaker, now_ms));
        breaker_success(&breaker, now_ms);
    }
    cr_assert_eq(breaker.state, BREAKER_CLOSED);
}

Test(breaker, opens_after_failures_in_a_row)
{
    begin();
    for (int i = 0; i < 10; i++) {
        fail(4, 0);
        cr_assert_eq(breaker.state, BREAKER_CLOSED);
        breaker_success(&breaker, 0);
    }
    fail(4, 0);
    cr_assert(breaker_allows(&breaker, 0));
    fail(1, 50);
    cr_assert_eq(breaker.state, BREAKER_OPEN);
    cr_assert_eq(shut_ms(50), 1000);
    cr_assert_eq(breaker.state, BREAKER_OPEN);
}

Test(breaker, what_comes_late_does_not_count)
{
    begin();
    fail(5, 0);
    fail(50, 900);
    for (int i = 0; i < 10; i++) breaker_success(&breaker, 900);
    cr_assert_eq(breaker.state, BREAKER_OPEN);
    cr_assert_eq(shut_ms(0), 1000);
}

Test(breaker, lets_a_few_probes_through_and_closes)
{
    begin();
    fail(5, 0);
    for (int i = 0; i < 3; i++) cr_assert(breaker_allows(&breaker, 1000));
    cr_assert_eq(breaker.state, BREAKER_HALF_OPEN);
    cr_assert(!breaker_allows(&breaker, 1000), "three are on their way");
    breaker_success(&breaker, 1010);
    breaker_success(&breaker, 1010);
    cr_assert(!breaker_allows(&breaker, 1010), "the third is still missing");
    cr_assert_eq(breaker.state, BREAKER_HALF_OPEN);
    breaker_success(&breaker, 1020);
    cr_assert_eq(breaker.state, BREAKER_CLOSED);
    fail(4, 1030);
    cr_assert_eq(breaker.state, BREAKER_CLOSED, "counting begins anew");
}

Test(breaker, waits_twice_as_long_after_each_failed_probe)
{
    static const uint64_t expected_ms[] = {1000, 2000, 4000, 8000, 16000, 30000, 30000, 30000};
    uint64_t now_ms = 0;

    begin();
    fail(5, now_ms);
    for (int i = 0; i < 8; i++) {
        cr_assert_eq(shut_ms(now_ms), expected_ms[i], "round %d", i);
        now_ms += expected_ms[i];
        cr_assert(breaker_allows(&breaker, now_ms));
        cr_assert(breaker_allows(&breaker, now_ms));
        breaker_success(&breaker, now_ms);
        breaker_failure(&breaker, now_ms);
        cr_assert_eq(breaker.state, BREAKER_OPEN);
    }
    now_ms += 30000;
    for (int i = 0; i < 3; i++) {
        cr_assert(breaker_allows(&breaker, now_ms));
        breaker_success(&breaker, now_ms);
    }
    cr_assert_eq(breaker.state, BREAKER_CLOSED);
    fail(5, now_ms);
    cr_assert_eq(shut_ms(now_ms), 1000, "after a recovery it begins anew");
}

Test(breaker, lost_probes_do_not_block_it)
{
    begin();
    fail(5, 0);
    for (int i = 0; i < 3; i++) cr_assert(breaker_allows(&breaker, 1000));
    cr_assert_eq(shut_ms(1000), 1000);
    for (int i = 0; i < 3; i++) cr_assert(breaker_allows(&breaker, 2000));
    cr_assert(!breaker_allows(&breaker, 2000));
    for (int i = 0; i < 3; i++) breaker_success(&breaker, 2001);
    cr_assert_eq(breaker.state, BREAKER_CLOSED);
}

Test(breaker, bears_a_clock_that_goes_back)
{
    begin();
    fail(5, 5000);
    cr_assert(!breaker_allows(&breaker, 0));
    cr_assert(!breaker_allows(&breaker, 5999));
    cr_assert(breaker_allows(&breaker, 6000));
}
