/* This file tests array_sort() against qsort(), against an adversary and with a faulty comparator. */
#include <criterion/criterion.h>
#include <stdint.h>
#include <stdlib.h>

#include "core/base/bytes.h"
#include "plugins/common/array_sort.h"

#define N 4096 /* 2^12 */

/* It is larger than the buffer of array_swap(), and not a multiple of it. */
struct wide_item {
    uint64_t key, padding[8], copy;
};

Test(array_sort, agrees_with_qsort)
{
    static struct wide_item items[N], expected[N];

    for (size_t n = 0; n <= N; n += 1 + n / 8)
        for (size_t shape = 0; shape < 6; shape++) {
            for (size_t i = 0; i < n; i++) {
                const uint64_t keys[] = {(uint64_t)rand(),     (uint64_t)rand() % 3, i, n - i, i % 7,
                                         i < n / 2 ? i : n - i};

                expected[i] = items[i] = (struct wide_item){.key = keys[shape], .copy = keys[shape]};
            }
            array_sort(items, n, sizeof *items, array_compare_u64);
            qsort(expected, n, sizeof *expected, array_compare_u64);
            cr_assert(memcmp(items, expected, n * sizeof *items) == 0, "%zu items of shape %zu", n, shape);
        }
}

/* This is the adversary of McIlroy, "A Killer Adversary for Quicksort". It decides the value of an item as late as it
 * can, so that every pivot is among the smallest. N is the value of an undecided item. */
struct adversary {
    uint64_t values[N], n_decided, candidate, n_comparisons;
};

static int compare_adversely(const void *left, const void *right, void *arg)
{
    struct adversary *adversary = arg;
    uint64_t a = *(const uint64_t *)left, b = *(const uint64_t *)right, *values = adversary->values;

    adversary->n_comparisons++;
    if (values[a] == N && values[b] == N) values[a == adversary->candidate ? a : b] = adversary->n_decided++;
    if (values[a] == N) adversary->candidate = a;
    else if (values[b] == N) adversary->candidate = b;
    return array_compare_u64(&values[a], &values[b]);
}

Test(array_sort, no_input_takes_quadratic_time)
{
    static struct adversary adversary;
    static uint64_t items[N];

    /* Every other item is decided, and these descend. Otherwise the adversary would make the array a sorted one. */
    for (uint64_t i = 0; i < N; i++) items[i] = i, adversary.values[i] = i % 2 ? N : 2 * N - i;
    array_sort_with(items, N, sizeof *items, compare_adversely, &adversary);
    for (size_t i = 1; i < N; i++) cr_assert_leq(adversary.values[items[i - 1]], adversary.values[items[i]]);
    cr_assert_lt(adversary.n_comparisons, 5 * 12 * N);
}

static int compare_at_random(const void *a, const void *b, void *percent_less)
{
    (void)a, (void)b;
    return rand() % 100 < *(int *)percent_less ? -1 : 1;
}

Test(array_sort, an_inconsistent_comparator_loses_no_item)
{
    static uint64_t items[N];

    for (int percent_less = 0; percent_less <= 100; percent_less += 10) {
        for (uint64_t i = 0; i < N; i++) items[i] = i;
        array_sort_with(items + 1, N - 2, sizeof *items, compare_at_random, &percent_less);
        qsort(items + 1, N - 2, sizeof *items, array_compare_u64);
        for (uint64_t i = 0; i < N; i++) cr_assert_eq(items[i], i);
    }
}
