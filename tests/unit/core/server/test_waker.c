/* This file tests that no wake-up is lost, in any state of the event loop. */
#include "core/server/waker.h"

#include <criterion/criterion.h>
#include <pthread.h>
#include <sched.h>

#define CALLERS 3
#define CALLS 20000u

static struct waker waker;
static uint32_t asked[CALLERS], seen[CALLERS], over;
static uint64_t n_runs;

static void look(void *arg)
{
    (void)arg;
    n_runs++;
    for (int i = 0; i < CALLERS; i++)
        __atomic_store_n(&seen[i], __atomic_load_n(&asked[i], __ATOMIC_ACQUIRE), __ATOMIC_RELEASE);
    if (__atomic_load_n(&over, __ATOMIC_ACQUIRE) == CALLERS) waker_close(&waker);
}

static void *call(void *arg)
{
    uint32_t *mine = arg, *answer = &seen[mine - asked];

    for (uint32_t i = 1; i <= CALLS; i++) {
        __atomic_store_n(mine, i, __ATOMIC_RELEASE);
        waker_wake(&waker);
        while (__atomic_load_n(answer, __ATOMIC_ACQUIRE) != i) sched_yield(); /* or for ever */
    }
    __atomic_add_fetch(&over, 1, __ATOMIC_ACQ_REL);
    waker_wake(&waker);
    return NULL;
}

Test(waker, every_call_is_heard, .timeout = 60)
{
    pthread_t threads[CALLERS];
    uv_loop_t loop;

    uv_loop_init(&loop);
    cr_assert_eq(waker_open(&loop, &waker, look, NULL, false), 0);
    for (int i = 0; i < CALLERS; i++) pthread_create(&threads[i], NULL, call, &asked[i]);
    uv_run(&loop, UV_RUN_DEFAULT);
    for (int i = 0; i < CALLERS; i++) pthread_join(threads[i], NULL);
    cr_assert_eq(uv_loop_close(&loop), 0);
    cr_assert_leq(n_runs, CALLERS * (uint64_t)(CALLS + 1), "nobody comes uncalled");
    waker_free(&waker);
}
