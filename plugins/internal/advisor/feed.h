/* A feed samples the store by hash, and queues the events for one consumer. It also counts all
 * reads. It covers only the partitions that this node leads, because their policy chooses the
 * victims and receives the reads of the followers.
 *
 * The queue is bounded, and drops events when it is full.
 *
 * Thread: one consumer at a time, with no partition locked, unless a function is marked. */
#ifndef PLUGINS_INTERNAL_ADVISOR_FEED_H
#define PLUGINS_INTERNAL_ADVISOR_FEED_H

#include "core/store/sample.h"
#include "plugins/internal/advisor/event.h"

#define FEED_EVENTS_MAX 16384u

/* A scope is the part of a store that shares the node's limits. */
struct advisor_scope {
    uint64_t max_bytes, max_items; /* The limits, or 0 for none. */
    uint64_t used_bytes, n_items;
    uint64_t reserved_bytes; /* The sum of the limits of the excluded databases. */
    uint32_t excluded_dbs;   /* A bit for each logical database that is not in the scope. */
    double led_share;        /* The part of the items that is in partitions that this node leads. */
};
/* advisor_scope_of() returns the scope that covers every database without a limit of its own.
 * [any-thread] */
struct advisor_scope advisor_scope_of(const struct store *store);
/* advisor_scope_fill() returns the used part of the nearer limit, or 0 if there is no limit. */
double advisor_scope_fill(const struct advisor_scope *scope);

struct feed_batch {
    const struct advisor_event *events; /* They are valid until the next feed_take(). */
    uint32_t n_events;
    uint64_t n_dropped;
    uint64_t n_hits, n_misses; /* All reads, whether they were sampled or not. */
};

struct feed;
/* feed_new() returns a feed that samples nothing yet, or NULL if memory is exhausted. on_backlog()
 * may be NULL. It is called with a partition locked when a quarter of the queue is filled. */
struct feed *feed_new(struct store *store, void (*on_backlog)(void *arg), void *arg);
void feed_free(struct feed *feed);
/* feed_select() samples the keys whose hash is below hash_below, except in the excluded databases.
 * With excluded databases, the counts of all reads are estimates from a random sample. */
void feed_select(struct feed *feed, uint64_t hash_below, uint32_t excluded_dbs);
/* feed_take() returns everything since its previous call. The first call counts the reads since
 * the store was opened. */
struct feed_batch feed_take(struct feed *feed);

/* feed_list_persistent() returns a write for each selected key that has no TTL, and invalidates the
 * last batch. It returns false if that would take too long. */
bool feed_list_persistent(struct feed *feed, struct feed_batch *ret);

#define FEED_BYTES (2 * FEED_EVENTS_MAX * sizeof(struct advisor_event))

/* feed_threshold() returns the hash below which the share `rate` of all keys lies. */
static inline uint64_t feed_threshold(double rate)
{
    return rate >= 1 ? UINT64_MAX : (uint64_t)(rate * 0x1p64);
}

#endif
