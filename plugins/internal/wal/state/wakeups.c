/* This file collects the wakeups that one thread sends to others (see wakeups.h). */
#include "plugins/internal/wal/state/wakeups.h"

#include <stdint.h>

/* Further wakeups are sent at once. A small list is enough, because it matters on few cores. */
#define COLLECTED_MAX 8u

static thread_local struct collected {
    enum wakeup_target target;
    uint32_t n;
    struct wakeup {
        void (*wake)(void *arg);
        void *arg;
    } at[COLLECTED_MAX];
} collected;

void wakeups_collect(enum wakeup_target target) { collected.target = target; }

bool wakeups_defer(enum wakeup_target target, void (*wake)(void *arg), void *arg)
{
    struct collected *c = &collected;

    if (c->target != target) return false;
    for (uint32_t i = 0; i < c->n; i++)
        if (c->at[i].arg == arg) return true;
    if (c->n == COLLECTED_MAX) return false;
    c->at[c->n++] = (struct wakeup){wake, arg};
    return true;
}

void wakeups_send(void)
{
    struct collected *c = &collected;

    c->target = WAKEUP_NONE;
    for (uint32_t i = 0; i < c->n; i++) c->at[i].wake(c->at[i].arg);
    c->n = 0;
}
