/* This file prepares every thread of the process, including those of plugins and their libraries,
 * for a crash or a hang. It gets a signal stack, on which a stack overflow can be reported, and the
 * watchdog monitors it. */
#include <errno.h>
#include <signal.h>
#include <stdlib.h>
#include <sys/mman.h>

#include "core/plugin/slow.h"
#include "core/server/watchdog.h"
#include "plugins/internal/plugin_safety/plugin_safety.h"

struct thread_start {
    char signal_stack[SIGNAL_STACK_BYTES];
    void *(*run)(void *arg), *arg;
};

static void end_thread(void *start)
{
    /* A policy has called pthread_exit(), so its partition would stay locked. */
    if (slow_marks[SLOW_POLICY] != SLOW_NO_CALL) abort();
    watchdog_watch_thread(false);
    sigaltstack(&(stack_t){.ss_flags = SS_DISABLE}, NULL);
    munmap(start, sizeof(struct thread_start));
}

static void *run_thread(void *arg)
{
    struct thread_start *start = arg;
    void *result;
    sigset_t faults;

    /* The kernel kills the process without a handler if the thread has blocked such a signal. */
    sigemptyset(&faults);
    for (const int *n = (int[]){SIGSEGV, SIGBUS, SIGFPE, SIGILL, SIGTRAP, 0}; *n != 0; n++)
        sigaddset(&faults, *n);
    pthread_sigmask(SIG_UNBLOCK, &faults, NULL);
    sigaltstack(&(stack_t){.ss_sp = start->signal_stack, .ss_size = SIGNAL_STACK_BYTES}, NULL);
    watchdog_watch_thread(true);
    pthread_cleanup_push(end_thread, start);
    result = start->run(start->arg);
    pthread_cleanup_pop(true);
    return result;
}

int threads_create(typeof(pthread_create) *create, pthread_t *ret, const pthread_attr_t *attributes,
                   void *(*run)(void *), void *arg)
{
    /* The allocator itself may start a thread, and untouched pages cost nothing. */
    struct thread_start *start =
        mmap(NULL, sizeof *start, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);

    if (start == MAP_FAILED) return EAGAIN;
    start->run = run;
    start->arg = arg;
    int rc = create(ret, attributes, run_thread, start);

    if (rc != 0) munmap(start, sizeof *start);
    return rc;
}
