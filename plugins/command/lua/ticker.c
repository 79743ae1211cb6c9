/* This file implements the timer that ticker.h describes. */
#include "plugins/command/lua/ticker.h"

#include <errno.h>
#include <pthread.h>
#include <signal.h>
#include <time.h>
#include <unistd.h>

#define TICK_SIGNAL SIGVTALRM /* Debuggers pass this signal on without stopping. */

/* The volatile members are shared between a thread and its own signal handler. */
struct ticker {
    timer_t timer;
    bool has_timer;
    volatile sig_atomic_t is_armed, is_running;
    volatile sig_atomic_t is_new; /* True if the script started after the timer was armed. */
    void (*volatile on_tick)(void *arg);
    void *volatile arg;
};

static _Thread_local struct ticker own;
static pthread_key_t at_thread_exit;
static bool is_installed;

static void ticker_arm(struct ticker *t)
{
    static const struct itimerspec once = {.it_value.tv_nsec = TICKER_MS * 1000000L};

    t->is_new = false;
    t->is_armed = true;
    timer_settime(t->timer, 0, &once, NULL);
}

/* ticker_on_signal() takes the ticker from the signal, because access to a library's thread-local
 * variable is not async-signal-safe. */
static void ticker_on_signal(int number, siginfo_t *info, void *context)
{
    (void)number, (void)context;
    if (info->si_code != SI_TIMER) return;
    struct ticker *t = info->si_value.sival_ptr;
    const int saved_errno = errno;

    t->is_armed = false;
    if (!t->is_running) return;
    if (!t->is_new) t->on_tick(t->arg);
    ticker_arm(t);
    errno = saved_errno;
}

static void ticker_delete(void *arg)
{
    struct ticker *t = arg;

    timer_delete(t->timer);
    t->has_timer = false;
    t->is_armed = false;
}

static void ticker_install(void)
{
    /* Without SA_NODEFER, the signal would stay blocked after a longjmp() from the handler. */
    const struct sigaction action = {.sa_sigaction = ticker_on_signal,
                                     .sa_flags = SA_SIGINFO | SA_RESTART | SA_NODEFER};

    is_installed = pthread_key_create(&at_thread_exit, ticker_delete) == 0 &&
                   sigaction(TICK_SIGNAL, &action, NULL) == 0;
}

static bool ticker_create(struct ticker *t)
{
    static pthread_once_t once = PTHREAD_ONCE_INIT;
    struct sigevent event = {
        .sigev_notify = SIGEV_THREAD_ID, .sigev_signo = TICK_SIGNAL, .sigev_value.sival_ptr = t};
    sigset_t signals;

    event._sigev_un._tid = gettid(); /* Debian 12's glibc has no other name for this member. */
    pthread_once(&once, ticker_install);
    if (!is_installed || timer_create(CLOCK_THREAD_CPUTIME_ID, &event, &t->timer) != 0)
        return false;
    t->has_timer = pthread_setspecific(at_thread_exit, t) == 0;
    if (!t->has_timer) ticker_delete(t);
    sigemptyset(&signals);
    sigaddset(&signals, TICK_SIGNAL);
    pthread_sigmask(SIG_UNBLOCK, &signals, NULL);
    return t->has_timer;
}

bool ticker_start(void (*on_tick)(void *arg), void *arg)
{
    struct ticker *t = &own;

    if (!t->has_timer && !ticker_create(t)) return false;
    t->on_tick = on_tick;
    t->arg = arg;
    t->is_new = true;
    t->is_running = true;
    if (!t->is_armed) ticker_arm(t);
    return true;
}

void ticker_stop(void) { own.is_running = false; }
