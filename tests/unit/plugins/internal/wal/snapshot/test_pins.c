/* This file tests snapshot pins, which are expiring leases. Each owner has one pin, and the number of pins is
 * limited. */
#include <criterion/criterion.h>

#include "core/base/error.h"
#include "plugins/internal/wal/snapshot/pins.h"

Test(pins, hold_prolong_drop)
{
    struct pins pins = {0};

    cr_assert(!pins_held(&pins, 0, 0) && !pins_held(&pins, 5, 0));
    cr_assert_eq(pins_hold(&pins, 1, 5, 100, 0), 0);
    cr_assert(pins_held(&pins, 5, 99) && !pins_held(&pins, 5, 100) && !pins_held(&pins, 6, 0));
    cr_assert_eq(pins_of(&pins, 1, 99), 5);
    cr_assert_eq(pins_of(&pins, 1, 100), 0, "the lease is over");
    cr_assert_eq(pins_of(&pins, 2, 0), 0);
    cr_assert_eq(pins_hold(&pins, 1, 5, 200, 90), 0);
    cr_assert(pins_held(&pins, 5, 150));
    cr_assert_eq(pins_hold(&pins, 1, 6, 300, 150), 0);
    cr_assert(!pins_held(&pins, 5, 150) && pins_held(&pins, 6, 150), "one per owner");
    cr_assert_eq(pins_hold(&pins, 2, 6, 300, 150), 0);
    pins_drop(&pins, 1);
    cr_assert(pins_held(&pins, 6, 150), "the other owner keeps it");
    pins_drop(&pins, 2);
    cr_assert(!pins_held(&pins, 6, 150));
}

Test(pins, bounded)
{
    struct pins pins = {0};

    for (uint64_t owner = 1; owner <= PINS_MAX; owner++)
        cr_assert_eq(pins_hold(&pins, owner, owner, 100 + owner, 0), 0);
    cr_assert_eq(pins_hold(&pins, 99, 7, 500, 100), LOOM_E_LIMIT);
    cr_assert_eq(pins_hold(&pins, 3, 30, 500, 100), 0, "an owner that is there needs no new place");
    cr_assert_eq(pins_hold(&pins, 99, 7, 500, 101), 0, "the first lease has ended");
    cr_assert_eq(pins_of(&pins, 1, 100), 0);
    cr_assert_eq(pins_of(&pins, 99, 101), 7);
    cr_assert_eq(pins_of(&pins, 3, 101), 30);
}
