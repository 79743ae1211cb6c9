/* This file tests the versions of watched keys and their limit. */
#include <criterion/criterion.h>

#include "core/store/effects.h"
#include "plugins/internal/wal/records/versions.h"

Test(versions, the_oldest_generation_goes)
{
    const uint32_t n = 2 * VERSIONS_GENERATION_KEYS + 10;
    struct versions v;
    uint32_t n_wrong = 0;

    versions_init(&v);
    for (uint32_t i = 0; i < n; i++) n_wrong += v.table.add(&v.table, slice_of(&i, 4), i % 2, true) != 0;
    v.table.forget_db(&v.table, 1, false);
    for (uint32_t i = 0; i < n; i++) {
        bool kept = i >= VERSIONS_GENERATION_KEYS && i % 2 == 0;

        n_wrong += versions_unchanged(&v, slice_of(&i, 4), i % 2, i + 1) != kept;
        n_wrong += versions_unchanged(&v, slice_of(&i, 4), i % 2, i);
    }
    cr_assert_eq(n_wrong, 0);
    cr_assert_eq(v.table.n_keys, (n - VERSIONS_GENERATION_KEYS) / 2);
    versions_clear(&v);
}

/* The store skips a table that counts no keys, so a rollback must restore the count too. */
Test(versions, a_restored_key_is_counted)
{
    const struct loom_slice name = slice_of_text("k");
    struct effects fx = {0};
    struct versions v;

    versions_init(&v);
    cr_assert_eq(v.table.add(&v.table, name, 0, true), 0);
    effects_current = &fx;
    v.table.forget(&v.table, name, 0);
    effects_current = NULL;
    cr_assert_eq(v.table.n_keys, 0);
    const struct effects_watch *saved = (const void *)fx.watches.at;

    saved->restore(saved);
    cr_assert_eq(v.table.n_keys, 1);
    cr_assert(versions_unchanged(&v, name, 0, v.table.clock));
    effects_free(&fx);
    versions_clear(&v);
}
