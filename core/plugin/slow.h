/* slow.h - a call of a plugin that computes for longer than plugins.slow is counted and named.
 *
 * No call is timed: it sets a mark, and clears it.  A timer of the thread's processor time
 * interrupts a busy thread, an idle one never.  Where it finds the mark it changes it, and looks
 * again after the limit; if that is still there it is the same call, and the stack says whose
 * (blame.h).  So no shorter call is ever counted.  The kernel looks at such timers with its tick,
 * every 1 to 10 ms: a call of the limit and one tick is always counted, one between the two now and
 * then.  What the host does for a call is that call's time; waiting is not.
 */
#ifndef CORE_PLUGIN_SLOW_H
#define CORE_PLUGIN_SLOW_H

#include <time.h>

#include "core/plugin/blame.h"

enum slow_mark { SLOW_NO_CALL, SLOW_BEGUN, SLOW_SEEN, SLOW_COUNTED };
/* A mark for each: a command may call a policy, and go on. */
enum slow_sort { SLOW_POLICY, SLOW_FUNCTION, SLOW_CALLED_BACK, SLOW_SORTS };

extern _Thread_local volatile uint8_t slow_marks[SLOW_SORTS];

#define SLOW_MARKED(sort, after, ...)                                                              \
    do {                                                                                           \
        const uint8_t after_ = (after);                                                            \
        slow_marks[sort] = SLOW_BEGUN;                                                             \
        __VA_ARGS__;                                                                               \
        slow_marks[sort] = after_;                                                                 \
    } while (0)
/* Each runs a statement that calls a plugin: a policy; a function of another kind's table, which
 * may nest; one that a discovery or an exporter has handed to the host. */
#define SLOW_POLICY_CALL(...) SLOW_MARKED(SLOW_POLICY, SLOW_NO_CALL, __VA_ARGS__)
#define SLOW_CALL(...) SLOW_MARKED(SLOW_FUNCTION, slow_marks[SLOW_FUNCTION], __VA_ARGS__)
#define SLOW_CALLBACK(...) SLOW_MARKED(SLOW_CALLED_BACK, SLOW_NO_CALL, __VA_ARGS__)

/* One thread's own. */
struct slow_watch {
    uint64_t limit_ns; /* 0: it is not watched */
    uint64_t due_ns[SLOW_SORTS];
    timer_t busy, again;
};

/* slow_open - for the calling thread, which from now on gets that signal.  limit_ms 0: not. */
void slow_open(struct slow_watch *watch, uint32_t limit_ms, int signal_number);
void slow_close(struct slow_watch *watch);
/* slow_look - in the signal's handler. */
void slow_look(struct slow_watch *watch);
/* slow_say - log what that has found: once a minute for each plugin.  One thread for all. */
void slow_say(void);

#endif
