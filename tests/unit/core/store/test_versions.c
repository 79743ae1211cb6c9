/* This file tests the versions of watched keys and their limit. */
#include <criterion/criterion.h>

#include "core/store/versions.h"

Test(versions, the_oldest_generation_goes)
{
    const uint32_t n = 2 * VERSIONS_GENERATION_KEYS + 10;
    struct versions v = {0};
    uint32_t n_wrong = 0;

    for (uint32_t i = 0; i < n; i++) n_wrong += versions_note(&v, slice_of(&i, 4), i % 2, true) != 0;
    versions_forget_db(&v, 1, false);
    for (uint32_t i = 0; i < n; i++) {
        bool kept = i >= VERSIONS_GENERATION_KEYS && i % 2 == 0;

        n_wrong += versions_unchanged(&v, slice_of(&i, 4), i % 2, i + 1) != kept;
        n_wrong += versions_unchanged(&v, slice_of(&i, 4), i % 2, i);
    }
    cr_assert_eq(n_wrong, 0);
    versions_clear(&v);
}
