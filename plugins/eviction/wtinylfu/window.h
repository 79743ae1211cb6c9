/* This component chooses the size of W-TinyLFU's window. A large window suits workloads in which
 * recency matters, and a small one those in which frequency matters.
 *
 * Two shadow queues remember the keys that were evicted last, one for each reason. A miss of such a
 * key shows which side would have gained from more memory, and moves the boundary a little. See
 * Cidon, Eisenman, Alizadeh and Katti, "Cliffhanger", NSDI 2016. The queues are tables in which a
 * new key overwrites a random older one. A large cache keeps only a sample of its keys in them.
 *
 * Cost: O(1), and 1 KiB for any number of entries.
 * Thread: only the thread that owns the window. */
#ifndef EVICTION_WTINYLFU_WINDOW_H
#define EVICTION_WTINYLFU_WINDOW_H

#include "sketch.h"

/* The window and the protected queue together take this share of the cache. */
#define WINDOW_SHARE_MAX 0.8
#define WINDOW_SLOTS 256u
#define WINDOW_STEP_ENTRIES 2.0
/* A rejected key with more requests belongs to a loop that is longer than the cache. A larger
 * window would not help it, and would take the hits of the other keys of the loop. */
#define WINDOW_FREQUENCY_MAX 2u
/* After this many new keys without a miss, each further one shrinks the window, so that the
 * protected queue has space for the keys in use. */
#define WINDOW_FLOOD_WRITES 64u
#define WINDOW_FLOOD_STEP_ENTRIES 4.0

enum window_reason {
    WINDOW_REJECTED,  /* The key was evicted from the window. */
    WINDOW_DISPLACED, /* The key was evicted from probation. */
};

struct window {
    double share, min; /* The window's fraction of the cache, and its lower bound. */
    /* The number of evictions for which a shadow queue remembers a key, on average. */
    uint32_t horizon;
    uint32_t n_unread; /* The number of new keys since the last one that followed a miss. */
    uint16_t shadows[2][WINDOW_SLOTS]; /* Fingerprints of keys. 0 marks an empty slot. */
};

static inline uint16_t window_fingerprint(uint64_t hash) { return (uint16_t)(hash >> 48) | 1; }

/* window_slot() returns WINDOW_SLOTS or more for a key outside the sample. */
static inline uint64_t window_slot(const struct window *w, uint64_t hash)
{
    return (hash & UINT32_MAX) * w->horizon >> 32;
}

static inline void window_remember(struct window *w, enum window_reason why, uint64_t hash)
{
    uint64_t slot = window_slot(w, hash);

    if (slot < WINDOW_SLOTS) w->shadows[why][slot] = window_fingerprint(hash);
}

static inline bool window_forget(struct window *w, enum window_reason why, uint64_t hash)
{
    uint64_t slot = window_slot(w, hash);

    if (slot >= WINDOW_SLOTS || w->shadows[why][slot] != window_fingerprint(hash)) return false;
    w->shadows[why][slot] = 0;
    return true;
}

static inline void window_resize(struct window *w, double by_entries, uint64_t n_entries)
{
    w->share += by_entries / (double)n_entries;
    if (w->share > WINDOW_SHARE_MAX) w->share = WINDOW_SHARE_MAX;
    if (w->share < w->min) w->share = w->min;
}

/* These two functions report a new key in a cache that now has n_entries. It was written after a
 * miss, or without one. */
static inline void window_note_miss(struct window *w, const struct sketch *sketch, uint64_t hash,
                                    uint64_t n_entries)
{
    int direction = window_forget(w, WINDOW_REJECTED, hash) &&
                    sketch_estimate(sketch, hash) <= WINDOW_FREQUENCY_MAX;
    double keys_per_sample = w->horizon > WINDOW_SLOTS ? (double)w->horizon / WINDOW_SLOTS : 1;

    w->n_unread = 0;
    direction -= window_forget(w, WINDOW_DISPLACED, hash);
    if (direction != 0)
        window_resize(w, direction * WINDOW_STEP_ENTRIES * keys_per_sample, n_entries);
}

static inline void window_note_write(struct window *w, uint64_t n_entries)
{
    if (w->n_unread < WINDOW_FLOOD_WRITES) w->n_unread++;
    else if (w->share > w->min) window_resize(w, -WINDOW_FLOOD_STEP_ENTRIES, n_entries);
}

#endif
