/* This file tests the versions of watched keys and their limit. */
#include <criterion/criterion.h>

#include "core/base/mem.h"
#include "core/base/mem_limit.h"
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

Test(versions, the_tables_of_all_groups_share_a_part_of_the_limit)
{
    enum { GROUPS = 16, KEYS = 70000, RECENT = 500 };
    static struct versions all[GROUPS];
    uint32_t n_wrong = 0;

    mem_limit_set(64 << 20, 0);
    for (struct versions *v = all; v < all + GROUPS; v++) {
        versions_init(v);
        for (uint32_t i = 0; i < KEYS; i++) n_wrong += v->table.add(&v->table, slice_of(&i, 4), 0, true) != 0;
        for (uint32_t i = KEYS - RECENT; i < KEYS; i++) n_wrong += !versions_unchanged(v, slice_of(&i, 4), 0, i + 1);
    }
    cr_expect_eq(n_wrong, 0);
    cr_expect_lt(mem_used(MEM_LOG), 12 << 20);
    for (struct versions *v = all; v < all + GROUPS; v++) versions_clear(v);
    mem_limit_set(0, 0);
}
