/* This header declares counters and histograms that one thread writes and any thread may read.
 *
 * Each block of counters has one writer, such as an event loop or the holder of a partition's lock.
 * An increment is therefore a plain addition followed by a relaxed store. The control thread sums
 * the blocks. Histograms have 8 log-linear buckets per power of two, so the error of a quantile is
 * at most 12.5 %. */
#ifndef CORE_BASE_METRIC_H
#define CORE_BASE_METRIC_H

#include <stddef.h>
#include <stdint.h>

/* These accesses are atomic. If a reader relies on earlier writes, use ACQUIRE and RELEASE. */
#define LOAD_RELAXED(variable) __atomic_load_n(&(variable), __ATOMIC_RELAXED)
#define STORE_RELAXED(variable, value) __atomic_store_n(&(variable), (value), __ATOMIC_RELAXED)
#define LOAD_ACQUIRE(variable) __atomic_load_n(&(variable), __ATOMIC_ACQUIRE)
#define STORE_RELEASE(variable, value) __atomic_store_n(&(variable), (value), __ATOMIC_RELEASE)
/* This is an exchange because qemu-user 7.2 lets a later load overtake arm64's sequentially
 * consistent store. On x86-64, both are the same instruction. */
#define STORE_SEQ_CST(variable, value)                                                             \
    ((void)__atomic_exchange_n(&(variable), (value), __ATOMIC_SEQ_CST))
#define METRIC_ADD(counter, n) STORE_RELAXED(counter, LOAD_RELAXED(counter) + (n))

/* The buckets cover 0 to 2^34 - 1 (17 s in nanoseconds). The last bucket also counts all larger
 * values. */
#define HISTOGRAM_BUCKETS 256
struct histogram {
    uint64_t count, sum, max;
    uint64_t buckets[HISTOGRAM_BUCKETS];
};
void histogram_add(struct histogram *histogram, uint64_t value, uint64_t n_times);
void histogram_merge(struct histogram *into, const struct histogram *from);
/* histogram_quantile() returns the upper bound of the bucket that holds quantile q (0 to 1), or 0
 * if the histogram is empty. */
uint64_t histogram_quantile(const struct histogram *histogram, double q);
/* histogram_up_to() returns the number of observations that were at most `bound`, to the precision
 * of a bucket. */
uint64_t histogram_up_to(const struct histogram *histogram, uint64_t bound);

#endif
