/* sm.h - declared state machines, after dqlite's sm.h.
 *
 * A machine is an enum, a table with a row for each of its states, and one function that moves it
 * and asserts its invariant.  A move that the table does not allow is a programmer's error and ends
 * the process, so input must be checked against the state before it leads to a move.
 */
#ifndef CORE_BASE_SM_H
#define CORE_BASE_SM_H

#include <stdint.h>
#include <stdio.h>

#include "core/base/error.h"

struct sm_state {
    const char *name;
    uint32_t moves; /* SM_TO(a) | SM_TO(b): the states that may follow */
};
#define SM_TO(state) (1u << (state))

/* SM_MOVE - by one thread at a time; others may load the state atomically.  Its arguments are
 * evaluated twice. */
#define SM_MOVE(table, state, to)                                                                  \
    (sm_check(table, __atomic_load_n(&(state), __ATOMIC_RELAXED), to, __FILE__, __LINE__),         \
     __atomic_store_n(&(state), to, __ATOMIC_RELEASE))

static inline void sm_check(const struct sm_state *table, unsigned from, unsigned to,
                            const char *file, int line)
{
    char text[128];

    if (table[from].moves & SM_TO(to)) return;
    snprintf(text, sizeof text, "state '%s' may follow '%s'", table[to].name, table[from].name);
    error_assert_failed(text, file, line);
}

#endif
