/* This file checks which threads wait for partition locks (see lock_rule.h). */
#include "core/store/lock_rule.h"

#ifndef LOOM_CHECK_LOCKS
#define LOOM_CHECK_LOCKS 0
#endif

static bool (*rule)(void);

void lock_rule_set(bool (*may_wait)(void)) { __atomic_store_n(&rule, may_wait, __ATOMIC_RELEASE); }

void lock_rule_assert(void)
{
    bool (*may_wait_for_partition)(void) =
        LOOM_CHECK_LOCKS ? __atomic_load_n(&rule, __ATOMIC_ACQUIRE) : NULL;

    ASSERT(may_wait_for_partition == NULL || may_wait_for_partition());
}
