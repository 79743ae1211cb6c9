/* This file tests that a state machine permits only its declared transitions. */
#include <criterion/criterion.h>
#include <criterion/redirect.h>
#include <signal.h>

#include "core/base/sm.h"

enum door { OPEN, SHUT, LOCKED };
static const struct sm_state door_states[] = {
    [OPEN] = {"open", SM_TO(SHUT)},
    [SHUT] = {"shut", SM_TO(OPEN) | SM_TO(LOCKED)},
    [LOCKED] = {"locked", SM_TO(SHUT)},
};

Test(sm, declared_moves_are_made)
{
    enum door door = OPEN;

    SM_MOVE(door_states, door, SHUT);
    SM_MOVE(door_states, door, LOCKED);
    cr_assert_eq(door, LOCKED);
}

Test(sm, another_move_ends_the_process, .init = cr_redirect_stderr, .signal = SIGABRT)
{
    enum door door = LOCKED;

    SM_MOVE(door_states, door, OPEN);
}
