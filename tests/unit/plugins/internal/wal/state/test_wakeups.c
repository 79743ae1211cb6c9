/* This file tests the collecting of wakeups. */
#include <criterion/criterion.h>

#include "plugins/internal/wal/state/wakeups.h"

static void count(void *n) { ++*(int *)n; }

Test(wakeups, only_the_collected_kind_is_deferred)
{
    int n = 0;

    cr_assert_not(wakeups_defer(WAKEUP_IO_THREAD, count, &n));
    wakeups_collect(WAKEUP_CLUSTER_THREAD);
    cr_assert_not(wakeups_defer(WAKEUP_IO_THREAD, count, &n));
    cr_assert(wakeups_defer(WAKEUP_CLUSTER_THREAD, count, &n));
    wakeups_send();
    cr_assert_eq(n, 1);
    cr_assert_not(wakeups_defer(WAKEUP_CLUSTER_THREAD, count, &n));
}

Test(wakeups, each_thread_is_woken_once_and_none_is_lost)
{
    int n[64] = {0};

    wakeups_collect(WAKEUP_IO_THREAD);
    for (int i = 0; i < 64; i++)
        if (!wakeups_defer(WAKEUP_IO_THREAD, count, &n[i])) count(&n[i]);
    cr_assert(wakeups_defer(WAKEUP_IO_THREAD, count, &n[0]));
    cr_assert_eq(n[0], 0);
    wakeups_send();
    wakeups_send();
    for (int i = 0; i < 64; i++) cr_assert_eq(n[i], 1, "thread %d", i);
}
