/* This file prepares Criterion's runner process, which starts a process for each test. */
#include <criterion/criterion.h>
#include <criterion/hooks.h>
#include <criterion/internal/ordered-set.h>
#include <stdlib.h>

#define EMULATION_SLOWDOWN 8 /* The end-to-end tests use the same factor. */

extern void __lsan_disable(void) __attribute__((weak));

static void extend_timeouts(struct criterion_suite_set *suite)
{
    if (suite->suite.data != NULL) suite->suite.data->timeout *= EMULATION_SLOWDOWN;
    if (suite->tests == NULL) return;
    FOREACH_SET(struct criterion_test * test, suite->tests) test->data->timeout *= EMULATION_SLOWDOWN;
}

ReportHook(PRE_ALL)(struct criterion_test_set *tests)
{
    /* The runner leaks 48 bytes for some tests with a timeout. The process of each test is still checked. A suppression
     * for the library would hide the leaks of the tests too, because Criterion is in their stack traces. */
    if (__lsan_disable != NULL) __lsan_disable();
    if (getenv("LOOM_EMULATED") == NULL) return;
    FOREACH_SET(struct criterion_suite_set * suite, tests->suites) extend_timeouts(suite);
}
