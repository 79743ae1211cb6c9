/* This file tests the backoff between retries after a failure. */
#include <criterion/criterion.h>

#include "plugins/internal/wal/snapshot/retry.h"

TestSuite(retry);

/* How long it is not due, from now on. */
static uint64_t pause_of(const struct retry *retry, uint64_t now_ms)
{
    uint64_t pause_ms = 0;

    while (!retry_due(retry, now_ms + pause_ms)) pause_ms++;
    return pause_ms;
}

Test(retry, is_due_at_first)
{
    cr_assert(retry_due(&(struct retry){0}, 0));
    cr_assert(retry_due(&(struct retry){0}, 1));
}

Test(retry, waits_twice_as_long_each_time)
{
    static const uint64_t pauses_s[] = {5, 10, 20, 40, 80, 160, 300, 300, 300};
    struct retry retry = {0};
    uint64_t now_ms = 1000;

    for (unsigned i = 0; i < sizeof pauses_s / sizeof pauses_s[0]; i++) {
        retry_failed(&retry, now_ms);
        cr_assert_eq(pause_of(&retry, now_ms), pauses_s[i] * 1000, "failure %u", i);
        now_ms += 400000;
    }
    retry = (struct retry){0};
    cr_assert(retry_due(&retry, now_ms));
    retry_failed(&retry, now_ms);
    cr_assert_eq(pause_of(&retry, now_ms), 5000, "after a success it begins anew");
}

Test(retry, waits_a_moment_after_a_cancellation)
{
    struct retry retry = {0};

    for (int i = 0; i < 3; i++) {
        retry_cancelled(&retry, 1000);
        cr_assert_eq(pause_of(&retry, 1000), 1000);
    }
    retry_failed(&retry, 1000);
    retry_cancelled(&retry, 1000);
    retry_failed(&retry, 1000);
    cr_assert_eq(pause_of(&retry, 1000), 10000, "what failed before is remembered");
}
