/* These functions detect, count and log plugin calls that use more CPU time than the setting
 * plugins.slow.
 *
 * Calls are not timed directly. Each call only sets a thread-local mark and clears it afterward. A
 * timer on the thread's CPU clock sends a signal while the thread is busy, and never while it is
 * idle. If the signal handler finds the mark set, it changes the mark and checks again after the
 * limit. If the changed mark is still present, the same call is still running, and the stack
 * identifies the plugin (attribution.h).
 *
 * A call that is shorter than the limit is therefore never counted. The kernel checks CPU timers
 * only on its tick, every 1 to 10 ms. A call that lasts longer than the limit plus one tick is
 * always counted, and a call between the two durations is sometimes counted. Time in host functions
 * counts toward the call, but time spent waiting does not. */
#ifndef CORE_PLUGIN_SLOW_H
#define CORE_PLUGIN_SLOW_H

#include <time.h>

#include "core/base/metric.h"
#include "core/plugin/attribution.h"

enum slow_mark { SLOW_NO_CALL, SLOW_BEGUN, SLOW_SEEN, SLOW_COUNTED };
/* Each category of calls has its own mark, because a command may call an eviction policy and then
 * continue. */
enum slow_category { SLOW_POLICY, SLOW_FUNCTION, SLOW_CALLED_BACK, SLOW_CATEGORIES };

extern thread_local volatile uint8_t slow_marks[SLOW_CATEGORIES];

#define SLOW_MARKED(category, mark, after, ...)                                                    \
    do {                                                                                           \
        const uint8_t after_ = (after);                                                            \
        STORE_RELAXED(slow_marks[category], mark);                                                 \
        __VA_ARGS__;                                                                               \
        STORE_RELAXED(slow_marks[category], after_);                                               \
    } while (0)
/* Each of these macros runs a statement that calls a plugin. SLOW_POLICY_CALL() is for an eviction
 * policy. SLOW_CALL() is for the function table of any other kind, and may be nested.
 * SLOW_CALLBACK() is for a callback that a discovery plugin or an exporter has registered. */
#define SLOW_POLICY_CALL(...) SLOW_MARKED(SLOW_POLICY, SLOW_BEGUN, SLOW_NO_CALL, __VA_ARGS__)
#define SLOW_CALL(...)                                                                             \
    SLOW_MARKED(SLOW_FUNCTION, SLOW_BEGUN, slow_marks[SLOW_FUNCTION], __VA_ARGS__)
#define SLOW_CALLBACK(...) SLOW_MARKED(SLOW_CALLED_BACK, SLOW_BEGUN, SLOW_NO_CALL, __VA_ARGS__)
/* SLOW_POLICY_SETUP() is for a call such as init(), which may be slow, but must return. */
#define SLOW_POLICY_SETUP(...)                                                                     \
    SLOW_MARKED(SLOW_POLICY, SLOW_COUNTED, SLOW_NO_CALL, attribution_n_returns++; __VA_ARGS__)

/* This struct holds the slow-call timers of one thread. */
struct slow_watch {
    uint64_t limit_ns; /* The limit for one call; 0 disables detection. */
    uint64_t due_ns[SLOW_CATEGORIES];
    timer_t busy, again;
};

/* slow_open() starts detection for the calling thread, which receives the signal signal_number from
 * then on. A limit_ms of 0 disables detection. */
void slow_open(struct slow_watch *watch, uint32_t limit_ms, int signal_number);
void slow_close(struct slow_watch *watch);
/* slow_poll() checks the marks of the current thread. The signal handler must call it. */
void slow_poll(struct slow_watch *watch);
/* slow_report() logs the slow calls that slow_poll() has found, at most once a minute for each
 * plugin. One thread calls it for the whole process. */
void slow_report(void);

#endif
