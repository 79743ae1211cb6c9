/* This file tests the replicated metadata: its limits, its order and its round trip through a snapshot. */
#include <criterion/criterion.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "core/base/hash.h"
#include "plugins/internal/common/metadata.h"

static struct metadata one, other;

static struct loom_slice word(const char *text) { return slice_of(text, strlen(text)); }

Test(catalog, scripts_make_space_and_libraries_are_refused)
{
    const size_t bytes = METADATA_BYTES_MAX / 3 - 1000;
    char *text = calloc(1, METADATA_BYTES_MAX);
    const struct loom_slice third = slice_of(text, bytes);

    cr_assert_eq(metadata_add(&one, METADATA_LOAD, word("a"), third), 0);
    cr_assert_eq(metadata_add(&one, METADATA_EVAL, word("b"), third), 0);
    cr_assert_eq(metadata_add(&one, METADATA_LOAD, word("c"), third), 0);
    cr_assert_eq(metadata_add(&one, METADATA_LOAD, word("d"), third), 0);
    cr_expect_null(metadata_find(&one, METADATA_LOAD, word("b")));
    cr_expect_eq(metadata_add(&one, METADATA_EVAL, word("e"), third), LOOM_E_LIMIT);
    metadata_touch(&one, metadata_find(&one, METADATA_EVAL, word("a")));
    cr_assert_eq(metadata_add(&one, METADATA_LOAD, word("e"), third), 0);
    cr_expect(metadata_find(&one, METADATA_LOAD, word("a")) && !metadata_find(&one, METADATA_LOAD, word("c")));
    cr_expect_eq(metadata_add(&one, METADATA_LOAD, word("f"), slice_of(text, METADATA_BYTES_MAX)), LOOM_E_LIMIT);
    cr_expect_eq(metadata_add(&one, METADATA_LIBRARY, word("a"), slice_of(text, 2 * bytes)), 0);
    cr_expect_eq(metadata_add(&one, METADATA_LIBRARY, word("b"), slice_of(text, 2 * bytes)), LOOM_E_LIMIT);
    metadata_clear(&one);
    cr_expect_eq(metadata_digest(&one) + one.script_bytes + one.library_bytes, 0);
    free(text);
}

Test(catalog, a_copy_outlives_changes_and_is_loaded_in_order)
{
    static const char *const damaged[] = {"C", "C\7\1\0a", "C\1\2\0a", "C\3\1\0a", "C\1\0\0a"};
    struct metadata_copy copy;
    struct error error;

    for (size_t i = 0; i < sizeof damaged / sizeof *damaged; i++)
        cr_expect_eq(metadata_load_section(&other, slice_of(damaged[i], i == 0 ? 1 : 5), &error), LOOM_E_CORRUPT);
    metadata_add(&one, METADATA_EVAL, word("a"), word("1"));
    metadata_add(&one, METADATA_EVAL, word("b"), word("2"));
    metadata_add(&one, METADATA_EVAL, word("a"), word("1"));
    metadata_add(&one, METADATA_LIBRARY, word("a"), word("3"));
    metadata_add(&one, METADATA_FUNCTION, word("f"), word("4"));
    uint64_t digest = metadata_digest(&one);

    cr_assert_eq(metadata_copy(&one, &copy), 0);
    metadata_clear(&one);
    for (size_t i = 0; i < copy.n_items; i++)
        cr_expect_eq(metadata_load_section(&other, metadata_copy_section(&copy, i), &error), 0);
    cr_expect_eq(metadata_load_section(&other, metadata_copy_section(&copy, 0), &error), LOOM_E_CORRUPT);
    metadata_copy_drop(&copy);
    cr_expect_eq(metadata_digest(&other), digest);
    cr_expect(slice_is(other.queues[METADATA_EVAL].oldest->name, "b"));
    cr_expect(slice_is(metadata_find(&other, METADATA_FUNCTION, word("f"))->library->body, "3"));
    metadata_clear(&other);
}

Test(catalog, names_that_collide_without_a_seed_are_spread)
{
    unsigned n_used = 0;
    char name[16];

    cr_assert_eq(metadata_add(&one, METADATA_LIBRARY, word("l"), word("")), 0);
    for (unsigned i = 0; one.n[METADATA_FUNCTION] < 200; i++)
        if (hash_key(name, (size_t)sprintf(name, "f%u", i), 0, 0) % METADATA_CHAINS == 0)
            cr_assert_eq(metadata_add(&one, METADATA_FUNCTION, word(name), word("")), 0);
    for (unsigned i = 0; i < METADATA_CHAINS; i++) n_used += one.chains[i] != NULL;
    cr_expect_gt(n_used, 100);
    metadata_clear(&one);
}
