/* These tests check the levels that divide a node's limit between its groups. */
#include <criterion/criterion.h>

#include "core/base/random.h"
#include "plugins/internal/cluster/placement/level.h"

TestSuite(level);

static void expect_levels(int64_t limit, const struct level_load loads[4], const int64_t expected[4])
{
    int64_t levels[4];

    level_compute(loads, 4, limit, levels);
    for (int i = 0; i < 4; i++)
        cr_expect_eq(levels[i], expected[i], "group %d: %ld, not %ld", i, (long)levels[i], (long)expected[i]);
}

#define LOADS(...) ((const struct level_load[4]){__VA_ARGS__})
#define LEVELS(...) ((const int64_t[4]){__VA_ARGS__})

Test(level, without_a_limit_there_is_none)
{
    expect_levels(0, LOADS({5, 0}), LEVELS(LEVEL_NONE, LEVEL_NONE, LEVEL_NONE, LEVEL_NONE));
}

Test(level, the_largest_group_may_take_all_free_space)
{
    expect_levels(100, LOADS({0, 0}), LEVELS(100, 100, 100, 100));
    expect_levels(100, LOADS({30, 0}, {10, 0}, {10, 0}), LEVELS(80, 60, 60, 50));
    expect_levels(INT64_MAX, LOADS({7, 0}), LEVELS(INT64_MAX, INT64_MAX - 7, INT64_MAX - 7, INT64_MAX - 7));
}

Test(level, on_a_full_node_small_groups_grow_at_the_expense_of_large_ones)
{
    expect_levels(100, LOADS({80, 0}, {10, 0}, {10, 0}), LEVELS(80, 45, 45, 40));
}

Test(level, over_the_limit_only_the_largest_groups_are_cut)
{
    expect_levels(100, LOADS({90, 0}, {60, 0}, {10, 0}, {10, 0}), LEVELS(40, 40, 30, 30));
}

Test(level, without_eviction_each_group_may_take_only_the_free_space)
{
    expect_levels(100, LOADS({80, 80}, {15, 15}), LEVELS(85, 20, 5, 5));
    expect_levels(100, LOADS({90, 90}, {15, 15}), LEVELS(85, 10, 0, 0));
}

Test(level, other_groups_make_up_for_keys_that_cannot_be_evicted)
{
    expect_levels(100, LOADS({70, 60}, {30, 0}, {30, 0}), LEVELS(40, 20, 20, 13));
}

Test(level, a_limit_below_the_number_of_groups_does_not_empty_them_all)
{
    expect_levels(2, LOADS({1, 0}, {1, 0}, {1, 0}, {1, 0}), LEVELS(1, 1, 0, 0));
}

Test(level, cutting_every_group_to_its_level_fills_the_node_exactly)
{
    struct level_load loads[LEVEL_GROUPS_MAX];
    int64_t levels[LEVEL_GROUPS_MAX];
    struct random random;

    random_seed(&random, 1);
    for (int round = 0; round < 300; round++) {
        uint32_t n = 1 + (uint32_t)random_below(&random, LEVEL_GROUPS_MAX);
        int64_t used = 0, fixed = 0, left = 0;

        for (uint32_t i = 0; i < n; i++) {
            used += loads[i].used = (int64_t)random_below(&random, UINT64_C(1) << (round % 40));
            fixed += loads[i].fixed = round % 2 ? (int64_t)random_below(&random, (uint64_t)loads[i].used + 1) : 0;
        }
        int64_t limit = 1 + fixed + (int64_t)random_below(&random, (uint64_t)(used - fixed + 1) * 2);

        level_compute(loads, n, limit, levels);
        for (uint32_t i = 0; i < n; i++)
            left += levels[i] > loads[i].used ? loads[i].used : levels[i] > loads[i].fixed ? levels[i] : loads[i].fixed;
        cr_assert_eq(left, used < limit ? used : limit, "round %d", round);
    }
}
