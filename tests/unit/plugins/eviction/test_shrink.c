/* These tests check that a policy returns the memory of its tables after a mass deletion. */
#include "tests/unit/plugins/eviction/policies.h"

#define KEYS 60000

Test(shrink, tables_are_freed_after_a_mass_deletion)
{
    static const struct policy_name names[] = POLICY_NAMES;

    for (size_t i = 0; i < N_POLICIES; i++) {
        struct policy_kit *kit =
            open_policy(policy_load(names[i].text), &(struct policy_kit_setup){.capacity_bytes = 1500000});

        for (uint64_t key = 0; key < KEYS; key++)
            if (!policy_kit_get(kit, key)) policy_kit_set(kit, key, 8);
        for (uint64_t key = 0; key < KEYS; key++)
            if (key % 200 != 0) policy_kit_remove(kit, key, LOOM_REMOVAL_DELETED);
        policy_kit_verify(kit);
        cr_expect_lt(policy_kit_held_bytes(kit), 65536, "%s holds %lu bytes", names[i].text,
                     policy_kit_held_bytes(kit));
        close_policy(kit);
    }
}
