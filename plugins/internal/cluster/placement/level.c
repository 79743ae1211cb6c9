/* This file computes the levels of a node's groups (see level.h).
 *
 * A group that is cut down to x keeps max(fixed, min(used, x)), which equals
 * fixed + min(used, x) - min(fixed, x). The sum over all groups therefore follows from two sorted
 * arrays with prefix sums, and each level is found by binary search. */
#include "plugins/internal/cluster/placement/level.h"

#include "core/base/error.h"
#include "plugins/common/array_sort.h"

struct sorted_sizes {
    uint32_t n;
    int64_t sizes[LEVEL_GROUPS_MAX];
    int64_t sums[LEVEL_GROUPS_MAX + 1]; /* sums[i] is the sum of the i smallest sizes. */
};

struct node_load {
    struct sorted_sizes used, fixed;
};

static int by_size(const void *a, const void *b)
{
    int64_t x = *(const int64_t *)a, y = *(const int64_t *)b;

    return (x > y) - (x < y);
}

static void sort_sizes(struct sorted_sizes *s, uint32_t n)
{
    s->n = n;
    array_sort(s->sizes, n, sizeof s->sizes[0], by_size);
    s->sums[0] = 0;
    for (uint32_t i = 0; i < n; i++) s->sums[i + 1] = s->sums[i] + s->sizes[i];
}

/* capped_sum() returns the sum of min(size, cap) over all sizes. */
static int64_t capped_sum(const struct sorted_sizes *s, int64_t cap)
{
    uint32_t low = 0, high = s->n;

    while (low < high) {
        uint32_t middle = (low + high) / 2;

        if (s->sizes[middle] < cap) low = middle + 1;
        else high = middle;
    }
    return s->sums[low] + (s->n - low) * cap;
}

static int64_t size_after_cut(const struct level_load *load, int64_t level)
{
    return level > load->used ? load->used : level > load->fixed ? level : load->fixed;
}

static int64_t level_of_group(const struct node_load *node, const struct level_load *own,
                              int64_t limit)
{
    int64_t low = 0, high = limit;

    while (low < high) {
        int64_t level = high - (high - low) / 2;
        int64_t others = node->fixed.sums[node->fixed.n] + capped_sum(&node->used, level) -
                         capped_sum(&node->fixed, level) - size_after_cut(own, level);

        if (others <= limit - level) low = level;
        else high = level - 1;
    }
    return low;
}

/* Levels are rounded down. return_remainder() gives the space that this leaves unused to the groups
 * that are cut, one unit each. A limit below the number of groups would otherwise empty them
 * all. */
static void return_remainder(const struct level_load *loads, uint32_t n, int64_t limit,
                             int64_t *levels)
{
    for (uint32_t i = 0; i < n; i++) limit -= size_after_cut(&loads[i], levels[i]);
    for (uint32_t i = 0; i < n && limit > 0; i++) {
        if (levels[i] >= loads[i].used || levels[i] < loads[i].fixed) continue;
        levels[i]++;
        limit--;
    }
}

void level_compute(const struct level_load *loads, uint32_t n, int64_t limit, int64_t *ret)
{
    struct node_load node;

    ASSERT(n <= LEVEL_GROUPS_MAX);
    for (uint32_t i = 0; i < n; i++) {
        node.used.sizes[i] = loads[i].used;
        node.fixed.sizes[i] = loads[i].fixed;
        ret[i] = LEVEL_NONE;
    }
    if (limit <= 0) return;
    sort_sizes(&node.used, n);
    sort_sizes(&node.fixed, n);
    for (uint32_t i = 0; i < n; i++) ret[i] = level_of_group(&node, &loads[i], limit);
    return_remainder(loads, n, limit, ret);
}
