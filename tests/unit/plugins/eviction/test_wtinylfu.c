/* This file tests properties of W-TinyLFU that the traces do not cover: newly written keys stay readable, and memory
 * usage. */
#include "policies.h"

#define CAPACITY 10000u

static struct policy_kit *open_with(const char *options)
{
    return open_policy(policy_load("wtinylfu"),
                       &(struct policy_kit_setup){.capacity_items = CAPACITY, .options = options});
}

/* As an application that looks aside: a write follows a miss. */
static void ask_for(struct policy_kit *kit, uint64_t first, uint64_t n)
{
    for (uint64_t key = first; key < first + n; key++)
        if (!policy_kit_get(kit, key)) policy_kit_set(kit, key, 8);
}

static void write_unasked(struct policy_kit *kit, uint64_t first, uint64_t n)
{
    for (uint64_t key = first; key < first + n; key++) policy_kit_set(kit, key, 8);
}

static uint64_t n_there(struct policy_kit *kit, uint64_t first, uint64_t n)
{
    uint64_t found = 0;

    for (uint64_t key = first; key < first + n; key++) found += policy_kit_find(kit, key) != NULL;
    return found;
}

static struct policy_kit *full_of_favourites(const char *options)
{
    struct policy_kit *kit = open_with(options);

    for (int i = 0; i < 4; i++) ask_for(kit, 0, CAPACITY + 100);
    return kit;
}

Test(eviction_wtinylfu, of_keys_that_are_only_written_the_oldest_leave)
{
    struct policy_kit *kit = open_with(NULL);

    write_unasked(kit, 0, 5 * CAPACITY);
    cr_assert_eq(n_there(kit, 4 * CAPACITY, CAPACITY), CAPACITY);
    cr_assert_eq(policy_kit_allocs(kit), 0);
    close_policy(kit);
}

Test(eviction_wtinylfu, a_load_is_there_to_be_read_and_spares_the_favourites)
{
    struct policy_kit *kit = full_of_favourites(NULL);

    write_unasked(kit, 2 * CAPACITY, 3 * CAPACITY);
    cr_assert_eq(n_there(kit, 5 * CAPACITY - CAPACITY / 4, CAPACITY / 4), CAPACITY / 4);
    cr_assert_geq(n_there(kit, 0, 2 * CAPACITY), CAPACITY * 6 / 10);
    close_policy(kit);
}

Test(eviction_wtinylfu, a_scan_has_the_window_and_little_more)
{
    for (uint32_t tenths = 1; tenths <= 3; tenths += 2) {
        struct policy_kit *kit = full_of_favourites(tenths == 1 ? NULL : "window_min=0.3");
        uint64_t window = CAPACITY * tenths / 10;

        ask_for(kit, 2 * CAPACITY, CAPACITY);
        cr_assert_eq(n_there(kit, 3 * CAPACITY - window, window), window);
        cr_assert_lt(n_there(kit, 2 * CAPACITY, CAPACITY), window + CAPACITY / 10);
        close_policy(kit);
    }
}

/* A node with a log claims the victims of a whole pipeline before it inserts. */
Test(eviction_wtinylfu, victims_that_are_claimed_together_are_judged_one_by_one)
{
    struct policy_kit *kit = full_of_favourites(NULL);
    uint32_t n_scanned = 0;

    ask_for(kit, 2 * CAPACITY, CAPACITY / 2);
    for (int i = 0; i < 500; i++) n_scanned += policy_kit_key(policy_kit_claim(kit)) >= 2 * CAPACITY;
    cr_assert_gt(n_scanned, 450);
    close_policy(kit);
}

Test(eviction_wtinylfu, the_sketch_comes_block_by_block_once_it_evicts)
{
    struct policy_kit *kit = open_with(NULL);

    ask_for(kit, 0, CAPACITY);
    cr_assert_eq(policy_kit_allocs(kit), 0);
    ask_for(kit, CAPACITY, 1);
    cr_assert_lt(policy_kit_held_bytes(kit), 8192u);
    ask_for(kit, 2 * CAPACITY, CAPACITY);
    cr_assert_eq(policy_kit_held_bytes(kit) / CAPACITY, 8);
    close_policy(kit);
}
