/* This header provides state machines with declared transitions, modeled on dqlite's sm.h.
 *
 * A state machine consists of an enum, a table with one element per state, and one function that
 * performs transitions and asserts the invariant. A transition that the table does not allow is a
 * programming error and aborts the process. Input must therefore be validated against the state
 * before it causes a transition. */
#ifndef PLUGINS_INTERNAL_COMMON_SM_H
#define PLUGINS_INTERNAL_COMMON_SM_H

#include <stdint.h>
#include <stdio.h>

#include "core/base/error.h"

struct sm_state {
    const char *name;
    uint32_t moves; /* The allowed next states, as SM_TO(a) | SM_TO(b). */
};
#define SM_TO(state) (1u << (state))

/* SM_MOVE() performs a checked transition. Only one thread at a time may use it on a state, but
 * other threads may load the state atomically. It evaluates its arguments twice. */
#define SM_MOVE(table, state, to)                                                                  \
    (sm_check(table, __atomic_load_n(&(state), __ATOMIC_RELAXED), to, __FILE__, __LINE__),         \
     __atomic_store_n(&(state), to, __ATOMIC_RELEASE))

static inline void sm_check(const struct sm_state *table, unsigned from, unsigned to,
                            const char *file, int line)
{
    char text[128];

    if (table[from].moves & SM_TO(to)) return;
    snprintf(text, sizeof text, "invalid transition to state '%s' from '%s'", table[to].name,
             table[from].name);
    error_assert_failed(text, file, line);
}

#endif
