/* This file catches faults inside LMDB. See guard.h. */
#include "guard.h"

#include <setjmp.h>
#include <signal.h>
#include <stddef.h>

static const int signals[] = {SIGBUS, SIGSEGV};
static struct sigaction previous_actions[2];
/* The initial-exec TLS model is required, because other models may allocate memory on the first
 * access, which may be in a signal handler. */
static _Thread_local sigjmp_buf *volatile jump_target __attribute__((tls_model("initial-exec")));

static void on_fault(int number, siginfo_t *info, void *context)
{
    struct sigaction *next = &previous_actions[number == SIGSEGV];
    sigset_t until_return;

    (void)context;
    if (jump_target != NULL && info->si_code > 0) siglongjmp(*jump_target, 1);
    /* Reinstall the previous handler and let the instruction fault again. Calling the handler
     * directly would put this plugin on the stack, and the node would attribute the crash to it. */
    sigaction(number, next, NULL);
    /* That handler may pass the signal back to this one. */
    *next = (struct sigaction){.sa_handler = SIG_DFL};
    if (info->si_code > 0) return;
    sigemptyset(&until_return);
    sigaddset(&until_return, number);
    pthread_sigmask(SIG_BLOCK, &until_return, NULL);
    raise(number);
}

void guard_install(void)
{
    /* With SA_NODEFER, siglongjmp() need not restore the signal mask. Saving the mask would cost a
     * system call in every guard_run(). */
    struct sigaction own = {.sa_sigaction = on_fault,
                            .sa_flags = SA_SIGINFO | SA_NODEFER | SA_ONSTACK};

    for (size_t i = 0; i < sizeof signals / sizeof *signals; i++) {
        struct sigaction now;

        if (sigaction(signals[i], NULL, &now) != 0 || now.sa_sigaction == on_fault) continue;
        previous_actions[i] = now;
        sigaction(signals[i], &own, NULL);
    }
}

int guard_run(int (*work)(void *arg), void *arg)
{
    sigjmp_buf here;

    if (sigsetjmp(here, 0) != 0) {
        jump_target = NULL;
        return GUARD_FAULT;
    }
    jump_target = &here;
    int rc = work(arg);

    jump_target = NULL;
    return rc;
}

void guard_assertion(MDB_env *env, const char *text)
{
    (void)env, (void)text;
    if (jump_target != NULL) siglongjmp(*jump_target, 1);
}
