/* This file implements the watchdog for plugin calls that do not return (see watchdog.h). */
#include "core/server/watchdog.h"

#include <errno.h>
#include <signal.h>
#include <string.h>
#include <sys/param.h>
#include <unistd.h>

#include "core/base/log.h"
#include "core/plugin/safety.h"
#include "core/plugin/slow.h"

#define CHECK_INTERVAL_MS 250u
#define PROBE_INTERVAL_NS 250000000u
#define STUCK_NS 1000000000u
#define PROBE_SIGNAL SIGURG /* SIGURG is used because debuggers pass it on without stopping. */

enum answer { ANSWER_AWAITED, ANSWER_ADVANCED, ANSWER_IN_CORE, ANSWER_IN_PLUGIN };

struct watched_thread {
    struct watched_thread *next;
    pthread_t thread;
    clockid_t clock;
    const volatile uint8_t *policy_mark;
    /* The monitored thread owns these members. The watchdog may read `plugin` and `where` once
     * `answer` is ANSWER_IN_PLUGIN. */
    uv_loop_t *uv; /* It is NULL for a thread without an event loop. */
    const struct plugin *plugin;
    uint64_t loop_time_ms;
    uint32_t n_returns;
    char where[ATTRIBUTION_TEXT_BYTES];
    enum answer answer; /* The result of the last probe, accessed atomically. */
    struct slow_watch slow;
    /* The watchdog's lock protects the members below. */
    bool is_probed, is_asleep;
    uint64_t probed_ns, step_ns, stuck_ns;
    char stuck_in[ATTRIBUTION_TEXT_BYTES];
};

static struct {
    pthread_mutex_t lock;
    pthread_cond_t wake;
    pthread_t thread;
    struct watched_thread *first;
    uint64_t limit_ns;
    uint32_t slow_ms;
    bool is_running;
} watchdog = {.lock = PTHREAD_MUTEX_INITIALIZER, .wake = PTHREAD_COND_INITIALIZER};

static thread_local struct watched_thread *watched;

static void give_answer(struct watched_thread *t)
{
    enum answer answer = ANSWER_ADVANCED;
    /* Without an event loop, only the mark that the last probe has left identifies one call. */
    bool is_same_call = attribution_n_returns == t->n_returns &&
                        (t->uv == NULL ? slow_marks[SLOW_POLICY] == SLOW_COUNTED
                                       : uv_now(t->uv) == t->loop_time_ms);

    if (is_same_call) {
        /* A tail call into a library leaves no frame of the policy on the stack. */
        strcpy(t->where, "a call into an eviction policy");
        t->plugin = attribution_find(t->where);
        answer = t->plugin != NULL || slow_marks[SLOW_POLICY] != SLOW_NO_CALL ? ANSWER_IN_PLUGIN
                                                                              : ANSWER_IN_CORE;
    }
    if (t->uv != NULL) t->loop_time_ms = uv_now(t->uv);
    else if (slow_marks[SLOW_POLICY] == SLOW_BEGUN)
        STORE_RELAXED(slow_marks[SLOW_POLICY], SLOW_COUNTED);
    t->n_returns = attribution_n_returns;
    __atomic_store_n(&t->answer, answer, __ATOMIC_RELEASE);
}

/* on_probe_signal() handles the signal from the watchdog and from the timer of slow.h. It does the
 * work for both, because two signals may be merged into one. */
static void on_probe_signal(int number)
{
    struct watched_thread *t = watched;
    int saved = errno;

    (void)number;
    if (t == NULL) return;
    slow_poll(&t->slow);
    if (__atomic_load_n(&t->answer, __ATOMIC_ACQUIRE) == ANSWER_AWAITED) give_answer(t);
    errno = saved;
}

static void take_answer(struct watched_thread *t, enum answer answer)
{
    bool was_stuck = t->stuck_ns >= STUCK_NS;

    t->is_probed = false;
    /* A bundled policy sleeps only if memory is short, and it is not at fault then. */
    if (answer == ANSWER_IN_PLUGIN && t->is_asleep && t->plugin && t->plugin->content_hash == 0)
        answer = ANSWER_IN_CORE;
    t->stuck_ns = answer == ANSWER_IN_PLUGIN ? t->stuck_ns + t->step_ns : 0;
    if (t->stuck_ns < STUCK_NS) return;
    memcpy(t->stuck_in, t->where, sizeof t->stuck_in);
    if (!was_stuck)
        LOG_WARN("plugin", "plugin call is stuck: %s has failed to return for %.1f s", t->stuck_in,
                 (double)t->stuck_ns / 1e9);
    if (watchdog.limit_ns == 0 || t->stuck_ns < watchdog.limit_ns) return;
    LOG_ERROR("plugin",
              "plugin call exceeded plugins.watchdog: %s has not returned for %.1f s. Exiting",
              t->stuck_in, (double)t->stuck_ns / 1e9);
    if (safety_hooks.blame != NULL) safety_hooks.blame(t->plugin);
    _exit(WATCHDOG_EXIT);
}

static void check_thread(struct watched_thread *t)
{
    enum answer answer = __atomic_load_n(&t->answer, __ATOMIC_ACQUIRE);
    struct timespec used;

    if (t->is_probed && answer == ANSWER_AWAITED) return;
    if (t->is_probed) take_answer(t, answer);
    if (clock_gettime(t->clock, &used) != 0) return;
    uint64_t used_ns = (uint64_t)used.tv_sec * 1000000000u + (uint64_t)used.tv_nsec;

    /* A thread that was last seen in a plugin is probed regardless of its CPU time, because it may
     * have returned and be idle. */
    bool is_in_policy = LOAD_RELAXED(*t->policy_mark) != SLOW_NO_CALL;
    bool is_busy = t->uv != NULL && used_ns - t->probed_ns >= PROBE_INTERVAL_NS;

    if (!is_busy && t->stuck_ns == 0 && !is_in_policy) return;
    t->step_ns = MIN(used_ns - t->probed_ns, STUCK_NS);
    t->is_asleep = t->step_ns < PROBE_INTERVAL_NS / 100 && is_in_policy;
    if (t->is_asleep) t->step_ns = PROBE_INTERVAL_NS;
    t->probed_ns = used_ns;
    t->is_probed = true;
    __atomic_store_n(&t->answer, ANSWER_AWAITED, __ATOMIC_RELEASE);
    pthread_kill(t->thread, PROBE_SIGNAL);
}

static void *watchdog_main(void *arg)
{

    pthread_setname_np(pthread_self(), "watchdog");
    pthread_mutex_lock(&watchdog.lock);
    while (watchdog.is_running) {
        for (struct watched_thread *t = watchdog.first; t != NULL; t = t->next) check_thread(t);
        slow_report();
        uint64_t ns = uv_hrtime() + CHECK_INTERVAL_MS * UINT64_C(1000000);
        const struct timespec until = {(time_t)(ns / 1000000000), (long)(ns % 1000000000)};

        pthread_cond_clockwait(&watchdog.wake, &watchdog.lock, CLOCK_MONOTONIC, &until);
    }
    pthread_mutex_unlock(&watchdog.lock);
    return arg;
}

int watchdog_start(uint32_t limit_ms, uint32_t slow_ms, struct error *error)
{
    struct sigaction action = {.sa_handler = on_probe_signal, .sa_flags = SA_RESTART};

    sigfillset(&action.sa_mask); /* A plugin's signal handler might leave with a longjmp(). */
    sigaction(PROBE_SIGNAL, &action, NULL);
    watchdog.limit_ns = limit_ms * 1000000ull;
    watchdog.slow_ms = slow_ms;
    watchdog.is_running = true;
    watchdog_watch_thread(true);
    if (pthread_create(&watchdog.thread, NULL, watchdog_main, NULL) == 0) return 0;
    watchdog.is_running = false;
    return error_set(error, LOOM_E_NOMEM, "cannot start the watchdog thread");
}

void watchdog_stop(void)
{
    pthread_mutex_lock(&watchdog.lock);
    bool was_running = watchdog.is_running;

    watchdog.is_running = false;
    pthread_cond_signal(&watchdog.wake);
    pthread_mutex_unlock(&watchdog.lock);
    if (was_running) pthread_join(watchdog.thread, NULL);
    watchdog_watch_thread(false);
}

static void watch_begin(struct watched_thread *t)
{
    t->thread = pthread_self();
    t->answer = ANSWER_ADVANCED;
    t->policy_mark = &slow_marks[SLOW_POLICY];
    pthread_getcpuclockid(t->thread, &t->clock);
    watched = t;
    pthread_mutex_lock(&watchdog.lock);
    t->next = watchdog.first;
    watchdog.first = t;
    pthread_mutex_unlock(&watchdog.lock);
}

static void watch_end(struct watched_thread *t)
{
    struct watched_thread **at = &watchdog.first;

    pthread_mutex_lock(&watchdog.lock);
    while (*at != NULL && *at != t) at = &(*at)->next;
    if (*at != NULL) *at = t->next;
    pthread_mutex_unlock(&watchdog.lock);
    watched = NULL;
}

void watchdog_run(uv_loop_t *uv)
{
    struct watched_thread self = {.uv = uv};

    watchdog_watch_thread(false);
    slow_open(&self.slow, watchdog.slow_ms, PROBE_SIGNAL);
    watch_begin(&self);
    uv_run(uv, UV_RUN_DEFAULT);
    watch_end(&self);
    slow_close(&self.slow);
}

void watchdog_watch_thread(bool is_watched)
{
    static thread_local struct watched_thread self;

    watch_end(&self);
    if (is_watched) watch_begin(&self);
}

bool watchdog_is_stuck(char ret[ATTRIBUTION_TEXT_BYTES])
{
    const struct watched_thread *t;

    pthread_mutex_lock(&watchdog.lock);
    for (t = watchdog.first; t != NULL && t->stuck_ns < STUCK_NS;) t = t->next;
    if (t != NULL) memcpy(ret, t->stuck_in, ATTRIBUTION_TEXT_BYTES);
    pthread_mutex_unlock(&watchdog.lock);
    return t != NULL;
}
