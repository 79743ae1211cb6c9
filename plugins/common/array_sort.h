/* array_sort() replaces qsort(), which allocates a copy of the array outside the node's accounts.
 *
 * It is an introsort: it works in place, cannot fail, and takes O(n log n) time for every input and
 * O(n) for a sorted one. It is not stable, so a comparator must break every tie that matters. An
 * inconsistent comparator gives some permutation of the array.
 *
 * Each caller gets its own copy, in which the item size and the comparator are constants. That
 * makes up for the comparisons that a merge sort would save. Thread: any. */
#ifndef PLUGINS_COMMON_ARRAY_SORT_H
#define PLUGINS_COMMON_ARRAY_SORT_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <string.h>

#define ARRAY_INLINE static inline __attribute__((always_inline))
#define ARRAY_INSERTION_MAX 8u
#define ARRAY_NINTHER_MIN 64u
#define ARRAY_ITEM_WORK_BYTES 256u

/* One of the two comparators is NULL. */
struct array_order {
    size_t item_bytes;
    int (*compare)(const void *a, const void *b);
    int (*compare_with)(const void *a, const void *b, void *arg);
    void *arg;
    /* If not NULL, this function is charged before each pass, as loom_charge() is. If it returns
     * true, the sort ends with some permutation of the array. */
    bool (*charge)(void *arg, uint64_t bytes);
    void *charge_arg;
};

struct array_range {
    char *first;
    size_t n;
    unsigned n_splits_left;
};

ARRAY_INLINE bool array_precedes(struct array_order o, const char *a, const char *b)
{
    return (o.compare != NULL ? o.compare(a, b) : o.compare_with(a, b, o.arg)) < 0;
}

ARRAY_INLINE bool array_is_interrupted(struct array_order o, size_t n_items)
{
    return o.charge != NULL && o.charge(o.charge_arg, n_items * ARRAY_ITEM_WORK_BYTES);
}

ARRAY_INLINE void array_swap(struct array_order o, char *a, char *b)
{
    char saved[64];

    for (size_t at = 0; at < o.item_bytes; at += sizeof saved) {
        size_t bytes = o.item_bytes - at < sizeof saved ? o.item_bytes - at : sizeof saved;

        memcpy(saved, a + at, bytes);
        memcpy(a + at, b + at, bytes);
        memcpy(b + at, saved, bytes);
    }
}

ARRAY_INLINE void array_insertion_sort(struct array_order o, char *first, size_t n)
{
    const size_t size = o.item_bytes;

    for (size_t i = 1; i < n; i++)
        for (size_t k = i; k > 0 && array_precedes(o, first + k * size, first + (k - 1) * size);
             k--)
            array_swap(o, first + k * size, first + (k - 1) * size);
}

ARRAY_INLINE void array_heap_sort(struct array_order o, char *first, size_t n)
{
    const size_t size = o.item_bytes;

    /* The first n / 2 rounds build the heap, and each later round removes its largest item. */
    for (size_t root = n / 2; (root > 0 || n > 1) && !array_is_interrupted(o, 32);) {
        if (root > 0) root--;
        else array_swap(o, first, first + --n * size);
        for (size_t i = root, child; (child = 2 * i + 1) < n; i = child) {
            if (child + 1 < n &&
                array_precedes(o, first + child * size, first + (child + 1) * size))
                child++;
            if (!array_precedes(o, first + i * size, first + child * size)) break;
            array_swap(o, first + i * size, first + child * size);
        }
    }
}

ARRAY_INLINE char *array_median(struct array_order o, char *a, char *b, char *c)
{
    bool rises = array_precedes(o, a, b);

    if (rises == array_precedes(o, b, c)) return b;
    return rises == array_precedes(o, a, c) ? c : a;
}

/* array_pivot() returns the median of three items, or of three such medians in a large range. */
ARRAY_INLINE char *array_pivot(struct array_order o, char *first, size_t n)
{
    const size_t size = o.item_bytes, step = n / 16 * size;
    char *samples[] = {first + n / 4 * size, first + n / 2 * size, first + (n - n / 4) * size};

    for (size_t i = 0; n >= ARRAY_NINTHER_MIN && i < 3; i++)
        samples[i] = array_median(o, samples[i] - step, samples[i], samples[i] + step);
    return array_median(o, samples[0], samples[1], samples[2]);
}

/* array_partition() moves a pivot to its final index, and returns that index. Both scans stop at
 * items that equal the pivot, so that many equal items are divided evenly. */
ARRAY_INLINE size_t array_partition(struct array_order o, char *first, size_t n)
{
    const size_t size = o.item_bytes;
    char *low = first + size, *high = first + (n - 1) * size;

    array_swap(o, first, array_pivot(o, first, n));
    for (;; low += size, high -= size) {
        while (low <= high && array_precedes(o, low, first)) low += size;
        while (low < high && array_precedes(o, first, high)) high -= size;
        if (low >= high) break;
        array_swap(o, low, high);
    }
    low -= size;
    if (low != first) array_swap(o, first, low);
    return (size_t)(low - first) / size;
}

ARRAY_INLINE bool array_is_sorted(struct array_order o, const char *first, size_t n)
{
    for (; n > 1; n--, first += o.item_bytes)
        if (array_precedes(o, first + o.item_bytes, first)) return false;
    return true;
}

ARRAY_INLINE void array_introsort(struct array_order o, char *first, size_t n)
{
    /* The larger side of each partition waits here, so there are at most log2(n) ranges. */
    struct array_range waiting[64];
    size_t n_waiting = 0;

    if (n < 2) return;
    waiting[n_waiting++] = (struct array_range){first, n, 2 * (64u - (unsigned)__builtin_clzll(n))};
    while (n_waiting > 0) {
        struct array_range r = waiting[--n_waiting];

        if (r.n <= ARRAY_INSERTION_MAX) {
            array_insertion_sort(o, r.first, r.n);
        } else if (array_is_interrupted(o, r.n)) {
            return;
        } else if (r.n_splits_left == 0) {
            array_heap_sort(o, r.first, r.n); /* A client can choose items that defeat any pivot. */
        } else if (!array_is_sorted(o, r.first, r.n)) {
            size_t i = array_partition(o, r.first, r.n);
            const struct array_range left = {r.first, i, r.n_splits_left - 1};
            const struct array_range right = {r.first + (i + 1) * o.item_bytes, r.n - i - 1,
                                              r.n_splits_left - 1};

            waiting[n_waiting++] = left.n > right.n ? left : right;
            waiting[n_waiting++] = left.n > right.n ? right : left;
        }
    }
}

/* array_compare_u64() orders uint64_t values for sorting and bsearch(). */
static inline int array_compare_u64(const void *a, const void *b)
{
    uint64_t x = *(const uint64_t *)a, y = *(const uint64_t *)b;

    return (x > y) - (x < y);
}

/* array_sort() has the parameters of qsort(), and array_sort_with() has those of qsort_r(). `items`
 * may be NULL if n is 0. */
ARRAY_INLINE void array_sort(void *items, size_t n, size_t item_bytes,
                             int (*compare)(const void *a, const void *b))
{
    array_introsort((struct array_order){item_bytes, .compare = compare}, items, n);
}

ARRAY_INLINE void array_sort_with(void *items, size_t n, size_t item_bytes,
                                  int (*compare)(const void *a, const void *b, void *arg),
                                  void *arg)
{
    array_introsort((struct array_order){item_bytes, .compare_with = compare, .arg = arg}, items,
                    n);
}

#endif
