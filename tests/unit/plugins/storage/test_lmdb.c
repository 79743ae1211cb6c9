/* This file tests that the signal guard catches faults in LMDB and no other faults. */
#include <signal.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <sys/prctl.h>
#include <sys/wait.h>
#include <unistd.h>

#include "backends.h"

#define EXIT_HANDLED 7

TestSuite(lmdb, .init = scratch_open, .fini = scratch_close);

static struct sigaction displaced;

static void leave(int number) { _exit(number == SIGSEGV ? EXIT_HANDLED : EXIT_FAILURE); }
static void hand_back(int number) { sigaction(number, &displaced, NULL); }

/* crash - in a child, with a handler of its own that was set after init(); returns how it ended. */
static int crash(void (*handler)(int number))
{
    int status;
    pid_t pid = fork();

    if (pid == 0) {
        alarm(60);
        prctl(PR_SET_DUMPABLE, 0L);
        sigaction(SIGSEGV, &(struct sigaction){.sa_handler = handler}, &displaced);
        t.ops->tick(t.instance->self);
        *(volatile char *)mmap(NULL, 1, PROT_NONE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0) = 1;
        _exit(EXIT_SUCCESS);
    }
    cr_assert_eq(waitpid(pid, &status, 0), pid);
    return status;
}

Test(lmdb, a_crash_elsewhere_stays_a_crash)
{
    backend_choose("lmdb", 8 * MIB);
    cr_assert(backend_begin(false) == 0 && values_put(1, 1) == 0);
    cr_assert_eq(WEXITSTATUS(crash(leave)), EXIT_HANDLED);
    cr_assert_eq(WTERMSIG(crash(hand_back)), SIGSEGV);
    backend_end();
}

Test(lmdb, a_database_above_the_capacity_is_given_up)
{
    backend_choose("lmdb", 64 * MIB);
    backend_begin_warm();
    cr_assert(values_put(1, 5 * MIB) == 0 && backend_save() == 0);
    backend_end();
    t.env.capacity_bytes = 8 * MIB;
    cr_assert(backend_begin(true) == 0 && t.n_found == 0 && files_bytes() < MIB);
    backend_end();
}
