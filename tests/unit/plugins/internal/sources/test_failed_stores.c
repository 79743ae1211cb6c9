/* This file tests when failed stores count as a fault, and for how long. */
#include <criterion/criterion.h>

#include "plugins/internal/sources/failed_stores.h"

#define MINUTE_MS 60000u

static struct failed_stores failed;
static uint64_t now_ms = 1;

/* fail_for() lets one store fail each second, taking turns among n_rows. It returns true as soon as that is a fault. */
static bool fail_for(uint32_t seconds, uint32_t n_rows, bool is_first_attempt)
{
    for (uint32_t i = 0; i < seconds; i++, now_ms += 1000) {
        failed_stores_add(&failed, (struct failed_store){i % n_rows, is_first_attempt, false}, now_ms);
        if (failed_stores_tick(&failed, true, now_ms)) return true;
    }
    return false;
}

/* pass_pause() returns the time until the fault ends, but at most an hour. */
static uint64_t pass_pause(bool is_impaired)
{
    uint64_t start_ms = now_ms;

    while (failed_stores_tick(&failed, is_impaired, now_ms) && now_ms < start_ms + 60 * MINUTE_MS) now_ms += 1000;
    return now_ms - start_ms;
}

Test(failed_stores, the_pause_doubles_up_to_30_minutes)
{
    static const uint64_t minutes[] = {1, 2, 4, 8, 16, 30, 30};

    for (size_t i = 0; i < sizeof minutes / sizeof *minutes; i++) {
        cr_assert(fail_for(4, 2, true));
        cr_expect_eq(pass_pause(true), minutes[i] * MINUTE_MS, "pause %zu", i);
    }
}

Test(failed_stores, the_pause_begins_when_a_voter_does_better)
{
    cr_assert(fail_for(4, 2, true));
    for (int i = 0; i < 200; i++) cr_assert(failed_stores_tick(&failed, false, now_ms += 1000));
    cr_expect_eq(pass_pause(true), MINUTE_MS);
}

Test(failed_stores, the_pause_begins_after_5_minutes_if_all_voters_have_failed)
{
    cr_assert(fail_for(4, 2, true));
    cr_expect_eq(pass_pause(false), 6 * MINUTE_MS);
}

Test(failed_stores, one_row_is_no_fault) { cr_expect_not(fail_for(600, 1, true)); }

Test(failed_stores, retries_begin_no_fault) { cr_expect_not(fail_for(600, 2, false)); }

Test(failed_stores, brief_failures_do_not_add_up)
{
    for (int i = 0; i < 10; i++, now_ms += MINUTE_MS) cr_assert_not(fail_for(3, 2, true));
}
