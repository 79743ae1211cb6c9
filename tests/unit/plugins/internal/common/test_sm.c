/* This file tests that a state machine permits only its declared transitions. */
#include <criterion/criterion.h>
#include <criterion/redirect.h>
#include <signal.h>

#include "plugins/internal/common/sm.h"

enum valve { OPEN, SHUT, LOCKED };
static const struct sm_state valve_states[] = {
    [OPEN] = {"open", SM_TO(SHUT)},
    [SHUT] = {"shut", SM_TO(OPEN) | SM_TO(LOCKED)},
    [LOCKED] = {"locked", SM_TO(SHUT)},
};

Test(sm, declared_moves_are_made)
{
    enum valve valve = OPEN;

    SM_MOVE(valve_states, valve, SHUT);
    SM_MOVE(valve_states, valve, LOCKED);
    cr_assert_eq(valve, LOCKED);
}

Test(sm, another_move_ends_the_process, .init = cr_redirect_stderr, .signal = SIGABRT)
{
    enum valve valve = LOCKED;

    SM_MOVE(valve_states, valve, OPEN);
}
