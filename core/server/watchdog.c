/* This file implements the watchdog for plugin calls that do not return (see watchdog.h). */
#include "core/server/watchdog.h"

#include <errno.h>
#include <signal.h>
#include <string.h>
#include <unistd.h>

#include "core/base/log.h"
#include "core/plugin/slow.h"

#define LOOK_MS 250u
#define ASK_EVERY_NS 250000000u
#define STUCK_NS 1000000000u
#define ASK_SIGNAL SIGURG /* SIGURG is used because debuggers pass it on without stopping. */

enum answer { ANSWER_AWAITED, ANSWER_TURNED, ANSWER_IN_CORE, ANSWER_IN_PLUGIN };

struct watched_thread {
    struct watched_thread *next;
    pthread_t thread;
    clockid_t clock;
    /* The monitored thread owns these members. The watchdog may read `where` once `answer` is
     * ANSWER_IN_PLUGIN. */
    uv_loop_t *uv;
    uint64_t turn_ms;
    uint32_t n_returns;
    char where[BLAME_TEXT_BYTES];
    enum answer answer; /* The result of the last probe, accessed atomically. */
    struct slow_watch slow;
    /* The watchdog's lock protects the members below. */
    bool is_asked;
    uint64_t asked_ns, step_ns, stuck_ns;
    char stuck_in[BLAME_TEXT_BYTES];
};

static struct {
    pthread_mutex_t lock;
    pthread_cond_t wake;
    pthread_t thread;
    struct watched_thread *first;
    uint64_t limit_ns;
    uint32_t slow_ms;
    bool is_running;
} dog = {.lock = PTHREAD_MUTEX_INITIALIZER, .wake = PTHREAD_COND_INITIALIZER};

static _Thread_local struct watched_thread *watched;

static void give_answer(struct watched_thread *t)
{
    enum answer answer = ANSWER_TURNED;

    if (uv_now(t->uv) == t->turn_ms && blame_n_returns == t->n_returns) {
        const struct plugin *plugin = blame_stack(t->where);

        answer = plugin != NULL ? ANSWER_IN_PLUGIN : ANSWER_IN_CORE;
    }
    t->turn_ms = uv_now(t->uv);
    t->n_returns = blame_n_returns;
    __atomic_store_n(&t->answer, answer, __ATOMIC_RELEASE);
}

/* on_probe_signal() handles the signal from the watchdog and from the timer of slow.h. It does the
 * work for both, because two signals may be merged into one. */
static void on_asked(int number)
{
    struct watched_thread *t = watched;
    int saved = errno;

    (void)number;
    if (t == NULL) return;
    slow_look(&t->slow);
    if (__atomic_load_n(&t->answer, __ATOMIC_ACQUIRE) == ANSWER_AWAITED) give_answer(t);
    errno = saved;
}

static void take_answer(struct watched_thread *t, enum answer answer)
{
    bool was_stuck = t->stuck_ns >= STUCK_NS;

    t->is_asked = false;
    t->stuck_ns = answer == ANSWER_IN_PLUGIN ? t->stuck_ns + t->step_ns : 0;
    if (t->stuck_ns < STUCK_NS) return;
    memcpy(t->stuck_in, t->where, sizeof t->stuck_in);
    if (!was_stuck)
        LOG_WARN("plugin", "%s has computed for %.1f s and not returned", t->stuck_in,
                 (double)t->stuck_ns / 1e9);
    if (dog.limit_ns == 0 || t->stuck_ns < dog.limit_ns) return;
    LOG_ERROR("plugin",
              "%s has computed for %.1f s and not returned: the node ends (plugins.watchdog); "
              "start it without that plugin",
              t->stuck_in, (double)t->stuck_ns / 1e9);
    _exit(WATCHDOG_EXIT);
}

static void look_at(struct watched_thread *t)
{
    enum answer answer = __atomic_load_n(&t->answer, __ATOMIC_ACQUIRE);
    struct timespec used;

    if (t->is_asked && answer == ANSWER_AWAITED) return;
    if (t->is_asked) take_answer(t, answer);
    if (clock_gettime(t->clock, &used) != 0) return;
    uint64_t used_ns = (uint64_t)used.tv_sec * 1000000000u + (uint64_t)used.tv_nsec;

    /* A thread that was last seen in a plugin is probed regardless of its CPU time, because it may
     * have returned and be idle. */
    if (used_ns - t->asked_ns < ASK_EVERY_NS && t->stuck_ns == 0) return;
    t->step_ns = used_ns - t->asked_ns;
    t->asked_ns = used_ns;
    t->is_asked = true;
    __atomic_store_n(&t->answer, ANSWER_AWAITED, __ATOMIC_RELEASE);
    pthread_kill(t->thread, ASK_SIGNAL);
}

static void *watchdog_main(void *arg)
{

    pthread_setname_np(pthread_self(), "watchdog");
    pthread_mutex_lock(&dog.lock);
    while (dog.is_running) {
        for (struct watched_thread *t = dog.first; t != NULL; t = t->next) look_at(t);
        slow_say();
        uint64_t ns = uv_hrtime() + LOOK_MS * UINT64_C(1000000);
        const struct timespec until = {(time_t)(ns / 1000000000), (long)(ns % 1000000000)};

        pthread_cond_clockwait(&dog.wake, &dog.lock, CLOCK_MONOTONIC, &until);
    }
    pthread_mutex_unlock(&dog.lock);
    return arg;
}

int watchdog_start(uint32_t limit_ms, uint32_t slow_ms, struct error *error)
{
    const struct sigaction action = {.sa_handler = on_asked, .sa_flags = SA_RESTART};

    blame_crashes();
    sigaction(ASK_SIGNAL, &action, NULL);
    dog.limit_ns = limit_ms * 1000000ull;
    dog.slow_ms = slow_ms;
    dog.is_running = true;
    if (pthread_create(&dog.thread, NULL, watchdog_main, NULL) == 0) return 0;
    dog.is_running = false;
    return error_set(error, LOOM_E_NOMEM, "no thread for the watchdog");
}

void watchdog_stop(void)
{
    pthread_mutex_lock(&dog.lock);
    bool was_running = dog.is_running;

    dog.is_running = false;
    pthread_cond_signal(&dog.wake);
    pthread_mutex_unlock(&dog.lock);
    if (was_running) pthread_join(dog.thread, NULL);
}

void watchdog_run(uv_loop_t *uv)
{
    struct watched_thread self = {.thread = pthread_self(), .uv = uv, .answer = ANSWER_TURNED};
    struct watched_thread **at = &dog.first;

    pthread_getcpuclockid(self.thread, &self.clock);
    slow_open(&self.slow, dog.slow_ms, ASK_SIGNAL);
    watched = &self;
    pthread_mutex_lock(&dog.lock);
    self.next = dog.first;
    dog.first = &self;
    pthread_mutex_unlock(&dog.lock);
    uv_run(uv, UV_RUN_DEFAULT);
    pthread_mutex_lock(&dog.lock);
    while (*at != &self) at = &(*at)->next;
    *at = self.next;
    pthread_mutex_unlock(&dog.lock);
    watched = NULL;
    slow_close(&self.slow);
}

bool watchdog_is_stuck(char ret[BLAME_TEXT_BYTES])
{
    const struct watched_thread *t;

    pthread_mutex_lock(&dog.lock);
    for (t = dog.first; t != NULL && t->stuck_ns < STUCK_NS;) t = t->next;
    if (t != NULL) memcpy(ret, t->stuck_in, BLAME_TEXT_BYTES);
    pthread_mutex_unlock(&dog.lock);
    return t != NULL;
}
