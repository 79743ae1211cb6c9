/* This file tests the versions of watched keys: their limit and their round trip through a snapshot. */
#include <criterion/criterion.h>

#include "core/base/mem.h"
#include "core/store/versions.h"

Test(versions, the_oldest_generation_goes_and_a_snapshot_holds_the_rest)
{
    const uint32_t n = 2 * VERSIONS_GENERATION_KEYS + 10;
    struct versions v = {0}, loaded = {0};
    struct error error;
    uint32_t n_wrong = 0;
    size_t bytes;
    char *saved;

    for (uint32_t i = 0; i < n; i++) n_wrong += versions_note(&v, slice_of(&i, 4), i % 2, true) != 0;
    versions_forget_db(&v, 1, false);
    cr_assert_eq(versions_save(&v, &saved, &bytes), 0);
    cr_assert_eq(versions_load(&loaded, slice_of(saved, bytes - 1), &error), LOOM_E_CORRUPT);
    cr_assert_eq(versions_load(&loaded, slice_of(saved, bytes), &error), 0);
    cr_assert_eq(versions_digest(&loaded), versions_digest(&v));
    for (uint32_t i = 0; i < n; i++) {
        bool kept = i >= VERSIONS_GENERATION_KEYS && i % 2 == 0;

        n_wrong += versions_unchanged(&loaded, slice_of(&i, 4), i % 2, i + 1) != kept;
        n_wrong += versions_unchanged(&loaded, slice_of(&i, 4), i % 2, i);
    }
    cr_assert_eq(n_wrong, 0);
    mem_free(MEM_BUFFER, saved);
    versions_clear(&v);
    versions_clear(&loaded);
}
