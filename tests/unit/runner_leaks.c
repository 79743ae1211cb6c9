/* This file turns off the leak check in Criterion's runner process, which leaks 48 bytes for some tests with a timeout.
 * Each test has a process of its own, which is still checked. A suppression for the library would hide the leaks of
 * the tests too, because Criterion is in their stack traces. */
#include <criterion/criterion.h>
#include <criterion/hooks.h>

extern void __lsan_disable(void) __attribute__((weak));

ReportHook(PRE_ALL)(struct criterion_test_set *tests)
{
    (void)tests;
    if (__lsan_disable != NULL) __lsan_disable();
}
