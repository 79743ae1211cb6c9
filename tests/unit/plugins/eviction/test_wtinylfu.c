/* This file tests properties of W-TinyLFU that the traces do not cover: newly written keys stay readable, keys in
 * use survive, sizes count, the window adapts, and memory usage. */
#include "policies.h"

#define CAPACITY 10000u
#define CAPACITY_BYTES (4u << 20)
#define FAR 1000000u /* Ranges of keys begin at its multiples. */

static struct policy_kit *open_with(const char *options)
{
    return open_policy(policy_load("wtinylfu"),
                       &(struct policy_kit_setup){.capacity_items = CAPACITY, .options = options});
}

static struct policy_kit *open_with_byte_limit(void)
{
    return open_policy(policy_load("wtinylfu"), &(struct policy_kit_setup){.capacity_bytes = CAPACITY_BYTES});
}

/* As an application that looks aside: a write follows a miss. It returns the number of misses. */
static uint64_t ask_for_sized(struct policy_kit *kit, uint64_t first, uint64_t n, uint32_t value_bytes)
{
    uint64_t n_misses = 0;

    for (uint64_t key = first; key < first + n; key++) {
        if (policy_kit_get(kit, key)) continue;
        policy_kit_set(kit, key, value_bytes);
        n_misses++;
    }
    return n_misses;
}

static uint64_t ask_for(struct policy_kit *kit, uint64_t first, uint64_t n) { return ask_for_sized(kit, first, n, 8); }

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

Test(eviction_wtinylfu, keys_that_were_read_in_the_window_outlive_a_flood_of_writes)
{
    for (int i = 0; i < 12; i++) {
        bool has_sketch = i & 1, follows_miss = i & 2;
        struct policy_kit *kit = open_with(NULL);

        if (has_sketch) ask_for(kit, 0, 2 * CAPACITY);
        else write_unasked(kit, 0, 2 * CAPACITY);
        if (follows_miss) ask_for(kit, FAR, 300);
        else write_unasked(kit, FAR, 300);
        for (int n_reads = 1 + i / 4; n_reads > 0; n_reads--) ask_for(kit, FAR, 300);
        write_unasked(kit, 2 * FAR, 5 * CAPACITY);
        cr_expect_eq(n_there(kit, FAR, 300), 300, "case %d", i);
        close_policy(kit);
    }
}

Test(eviction_wtinylfu, keys_that_were_read_in_the_window_outlive_a_scan)
{
    for (int has_sketch = 0; has_sketch < 2; has_sketch++) {
        struct policy_kit *kit = open_with(NULL);

        if (has_sketch) ask_for(kit, 0, 2 * CAPACITY);
        else write_unasked(kit, 0, 2 * CAPACITY);
        write_unasked(kit, FAR, 300);
        for (int i = 0; i < 3; i++) ask_for(kit, FAR, 300);
        write_unasked(kit, 2 * FAR, CAPACITY / 5);
        ask_for(kit, 3 * FAR, 2 * CAPACITY);
        cr_expect_geq(n_there(kit, FAR, 300), 270, "case %d: %lu", has_sketch, n_there(kit, FAR, 300));
        close_policy(kit);
    }
}

/* A window of a tenth of the entries would have space for all large values. */
Test(eviction_wtinylfu, many_small_keys_in_use_outlive_large_values)
{
    for (int follows_miss = 0; follows_miss < 2; follows_miss++) {
        struct policy_kit *kit = open_with_byte_limit();

        for (int i = 0; i < 3; i++) ask_for_sized(kit, 0, 5000, 300);
        for (uint64_t key = FAR; key < FAR + 500; key++) {
            if (follows_miss) policy_kit_get(kit, key);
            policy_kit_set(kit, key, 50000);
        }
        cr_expect_geq(n_there(kit, 0, 5000), 4995); /* An eviction gives up after 1,024 keys in use. */
        policy_kit_verify(kit);
        close_policy(kit);
    }
}

/* Keys are equally popular, and the odd ones are four times as large. It returns their share of the cached keys. */
static double share_of_large_keys(struct policy_kit *kit, uint64_t n_keys)
{
    uint64_t random = 1, n_large = 0;

    for (uint64_t i = 0; i < 10 * n_keys; i++) {
        uint64_t key = next_random(&random) % n_keys;

        ask_for_sized(kit, key, 1, key % 2 ? 1000 : 250);
    }
    for (uint64_t key = 1; key < n_keys; key += 2) n_large += n_there(kit, key, 1);
    double share = (double)n_large / (double)policy_kit_items(kit);

    close_policy(kit);
    return share;
}

Test(eviction_wtinylfu, sizes_count_unless_the_limit_is_in_items)
{
    cr_expect_lt(share_of_large_keys(open_with_byte_limit(), 4 * CAPACITY), 0.25);
    cr_expect_float_eq(share_of_large_keys(open_with(NULL), 4 * CAPACITY), 0.5, 0.03);
}

Test(eviction_wtinylfu, large_values_in_use_displace_small_ones_that_are_not)
{
    struct policy_kit *kit = open_with_byte_limit();

    ask_for_sized(kit, 0, 5 * CAPACITY, 100);
    for (int i = 0; i < 12; i++) ask_for_sized(kit, FAR, 100, 30000);
    cr_expect_eq(ask_for_sized(kit, FAR, 100, 30000), 0);
    close_policy(kit);
}

/* No frequency could make up for the difference in size, so the window must grow. */
Test(eviction_wtinylfu, large_values_soon_displace_small_ones_that_were_popular)
{
    struct policy_kit *kit = open_with_byte_limit();

    for (int i = 0; i < 3; i++) ask_for_sized(kit, 0, 2 * CAPACITY, 200);
    for (int i = 0; i < 4; i++) ask_for_sized(kit, FAR, 500, 4000);
    cr_expect_lt(ask_for_sized(kit, FAR, 500, 4000), 50);
    close_policy(kit);
}

Test(eviction_wtinylfu, a_new_key_of_any_size_stays_until_a_tenth_of_the_memory_is_newer)
{
    struct policy_kit *kit = open_with_byte_limit();
    static uint32_t sizes[3 * CAPACITY];
    uint64_t random = 1, newer_bytes = 0, oldest = 0;

    for (uint64_t key = 0; key < 3 * CAPACITY; key++) {
        sizes[key] = 100u << next_random(&random) % 10;
        ask_for_sized(kit, next_random(&random) % 3000 + FAR, 1, 200);
        ask_for_sized(kit, key, 1, sizes[key]);
        /* The margin covers the heads of the entries, the other keys, and the space that a large victim leaves. */
        for (newer_bytes += sizes[key] + 300; newer_bytes > CAPACITY_BYTES / 11;) newer_bytes -= sizes[oldest++] + 300;
        cr_assert_eq(n_there(kit, oldest, key + 1 - oldest), key + 1 - oldest);
    }
    close_policy(kit);
}

Test(eviction_wtinylfu, one_huge_value_does_not_end_the_protection_of_the_newest_keys)
{
    struct policy_kit *kit = open_policy(policy_load("wtinylfu"), &(struct policy_kit_setup){.capacity_bytes = 250000});

    for (int i = 0; i < 4; i++) ask_for_sized(kit, 0, 1200, 200);
    ask_for_sized(kit, FAR, 2, 200);
    ask_for_sized(kit, 2 * FAR, 2, 60000);
    cr_expect_eq(n_there(kit, FAR, 2), 2);
    close_policy(kit);
}

/* Each new key is followed by a request for one of the last `span` keys. It returns the miss ratio of the latter. */
static double second_requests_missed(struct policy_kit *kit, uint64_t first, uint64_t n, uint64_t span)
{
    uint64_t random = 1, n_misses = 0;

    for (uint64_t key = first + span; key < first + span + n; key++) {
        ask_for(kit, key, 1);
        n_misses += ask_for(kit, key - next_random(&random) % span, 1);
    }
    return (double)n_misses / (double)n;
}

Test(eviction_wtinylfu, the_window_grows_for_recent_keys_within_a_few_requests_per_entry)
{
    struct policy_kit *kit = full_of_favourites(NULL);

    second_requests_missed(kit, FAR, 3 * CAPACITY, CAPACITY * 3 / 10);
    cr_expect_lt(second_requests_missed(kit, FAR + 3 * CAPACITY, CAPACITY, CAPACITY * 3 / 10), 0.02);
    close_policy(kit);
}

/* The keys of such a loop return soon after the window has rejected them. A policy can keep CAPACITY of them. */
Test(eviction_wtinylfu, the_window_stays_small_for_a_loop_that_almost_fits)
{
    static const uint32_t percents[] = {103, 110, 125, 150, 200};

    for (size_t i = 0; i < sizeof percents / sizeof *percents; i++) {
        struct policy_kit *kit = open_with(NULL);
        uint64_t n_keys = CAPACITY * percents[i] / 100;

        for (int round = 0; round < 30; round++) ask_for(kit, 0, n_keys);
        cr_expect_gt(n_keys - ask_for(kit, 0, n_keys), CAPACITY * 7 / 10, "a loop of %u %%", percents[i]);
        close_policy(kit);
    }
}

Test(eviction_wtinylfu, a_large_window_shrinks_during_a_flood_of_writes)
{
    struct policy_kit *kit = open_with(NULL);

    second_requests_missed(kit, 3 * FAR, 10 * CAPACITY, CAPACITY * 7 / 10);
    for (int i = 0; i < 3; i++) ask_for(kit, FAR, CAPACITY / 2);
    write_unasked(kit, 2 * FAR, 5 * CAPACITY);
    cr_expect_geq(n_there(kit, FAR, CAPACITY / 2), CAPACITY / 2 - 5);
    close_policy(kit);
}
