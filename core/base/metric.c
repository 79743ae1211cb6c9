/* This file implements log-linear histograms (see metric.h). */
#include "core/base/metric.h"

/* Each value below 8 has its own bucket. For larger values, the highest set bit and the next three
 * bits select the bucket. */
static unsigned bucket_of(uint64_t value)
{
    unsigned power, bucket;

    if (value < 8) return (unsigned)value;
    power = 63 - (unsigned)__builtin_clzll(value);
    bucket = (power - 2) * 8 + (unsigned)((value >> (power - 3)) & 7);
    return bucket < HISTOGRAM_BUCKETS ? bucket : HISTOGRAM_BUCKETS - 1;
}

/* upper_edge() returns the largest value of a bucket. It ignores that the last bucket also counts
 * all larger values. */
static uint64_t upper_edge(unsigned bucket)
{
    unsigned shift;

    if (bucket < 8) return bucket;
    shift = bucket / 8 - 1;
    return (((uint64_t)(bucket % 8) + 9) << shift) - 1;
}

void histogram_add(struct histogram *histogram, uint64_t value, uint64_t n_times)
{
    if (n_times == 0) return;
    METRIC_ADD(histogram->buckets[bucket_of(value)], n_times);
    METRIC_ADD(histogram->sum, value * n_times);
    METRIC_ADD(histogram->count, n_times);
    if (value > LOAD_RELAXED(histogram->max)) STORE_RELAXED(histogram->max, value);
}

void histogram_merge(struct histogram *into, const struct histogram *from)
{
    uint64_t max = LOAD_RELAXED(from->max);

    for (unsigned i = 0; i < HISTOGRAM_BUCKETS; i++)
        METRIC_ADD(into->buckets[i], LOAD_RELAXED(from->buckets[i]));
    METRIC_ADD(into->sum, LOAD_RELAXED(from->sum));
    METRIC_ADD(into->count, LOAD_RELAXED(from->count));
    if (max > LOAD_RELAXED(into->max)) STORE_RELAXED(into->max, max);
}

uint64_t histogram_quantile(const struct histogram *histogram, double q)
{
    /* The total is summed from the buckets, because a concurrent writer may have updated a bucket
     * but not yet `count`. */
    uint64_t n = histogram_up_to(histogram, UINT64_MAX), seen = 0;
    double want = (q < 0 ? 0 : q > 1 ? 1 : q) * (double)n;

    if (n == 0) return 0;
    for (unsigned i = 0; i < HISTOGRAM_BUCKETS - 1; i++) {
        seen += LOAD_RELAXED(histogram->buckets[i]);
        if (seen > 0 && (double)seen >= want) return upper_edge(i);
    }
    return LOAD_RELAXED(histogram->max); /* The last bucket has no upper bound. */
}

uint64_t histogram_up_to(const struct histogram *histogram, uint64_t bound)
{
    unsigned last = bucket_of(bound);
    uint64_t n = 0;

    for (unsigned i = 0; i <= last; i++) {
        if (i == HISTOGRAM_BUCKETS - 1 && bound < LOAD_RELAXED(histogram->max)) break;
        n += LOAD_RELAXED(histogram->buckets[i]);
    }
    return n;
}
