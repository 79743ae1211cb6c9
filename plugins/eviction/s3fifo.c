/* This plugin implements S3-FIFO (Yang, Zhang, Qiu, Yue, Rashmi, SOSP 2023), which has three FIFO
 * queues:
 *
 * - small receives new entries. An entry that reaches its end with at least move_threshold hits
 *   moves to main. Other entries are evicted.
 * - ghost holds only the fingerprints of the keys that were evicted from small. A new entry with a
 *   key in ghost goes directly to main.
 * - main reinserts an entry that reaches its end with a non-zero hit count, and decrements that
 *   count. Other entries are evicted.
 *
 * In a skewed workload most new entries are never used again. They are evicted from small and never
 * displace the entries in main. A hit only increments a counter in the entry, up to three.
 *
 * The queue sizes are fractions of the number of entries at the time of an eviction. With a limit
 * on the number of entries, that number is the limit. With a limit in bytes, or when the
 * partition's share of the limit changes, it is the partition's current size. small may exceed its
 * share until main has filled its own, so a cold cache behaves like FIFO. */
#include <loomcache/eviction.h>

#include "common/ghost.h"

/* This bit of the touch byte's high half is set in main and clear in small. */
#define IN_MAIN 0x10u
#define SCAN_MAX 4096 /* Most entries examined per victim. This bounds the time under the lock. */
/* Between two inserts, the ghost queue may exceed its limit by this many keys. */
#define GHOST_SLACK 1024

struct s3fifo {
    double small_ratio, ghost_ratio;
    uint32_t move_threshold;
    const struct loom_eviction_env *env;
    struct loom_list small, main;
    struct ghost ghost;
    uint32_t ghost_limit; /* Size limit of the ghost queue, computed at the last eviction. */
    uint64_t *n_promoted, *n_ghost_hits;
};

static int init(void *self, const struct loom_host *host, const struct loom_eviction_env *env)
{
    struct s3fifo *s = self;
    s->env = env;
    s->ghost.host = host;
    s->n_promoted =
        host->counter(host, "promoted", "Entries promoted from the small queue to the main queue.");
    s->n_ghost_hits = host->counter(
        host, "ghost_hits",
        "Recently evicted keys that were inserted again, directly into the main queue.");
    return 0;
}

static void fini(void *self)
{
    struct s3fifo *s = self;
    ghost_clear(&s->ghost);
}

static struct loom_list *queue_of(struct s3fifo *s, const loom_entry *e)
{
    return (e->touch & IN_MAIN) ? &s->main : &s->small;
}

/* The evictions that made space for e may have left the ghost queue above its limit. It is trimmed
 * only after the lookup, because e's key may be the oldest in it. */
static void inserted(void *self, loom_entry *e, uint64_t hash)
{
    struct s3fifo *s = self;
    if (ghost_take(&s->ghost, hash)) {
        e->touch = IN_MAIN;
        loom_counter_add(s->n_ghost_hits, 1);
    }
    ghost_trim(&s->ghost, s->ghost_limit);
    loom_list_push(&s->env->space, queue_of(s, e), e);
}

static void removed(void *self, loom_entry *e, uint64_t hash, enum loom_removal why)
{
    struct s3fifo *s = self;
    ghost_shrink(&s->ghost, *s->env->n_items);
    if (why != LOOM_REMOVAL_EVICTED) {
        loom_list_remove(&s->env->space, queue_of(s, e), e);
    } else if (!(e->touch & IN_MAIN)) {
        ghost_remember(&s->ghost, hash);
        ghost_trim(&s->ghost, s->ghost_limit + GHOST_SLACK);
    }
}

/* pop() removes and returns the oldest entry of a non-empty queue. */
static loom_entry *pop(struct s3fifo *s, struct loom_list *queue)
{
    loom_entry *e = loom_entry_at(&s->env->space, queue->oldest);
    loom_list_remove(&s->env->space, queue, e);
    return e;
}

static void push_main(struct s3fifo *s, loom_entry *e, uint32_t count)
{
    e->touch = (uint8_t)(IN_MAIN | count);
    loom_list_push(&s->env->space, &s->main, e);
}

/* evict_small() returns the oldest entry of small that has too few hits, and promotes the entries
 * before it to main. It returns NULL if all entries were promoted. */
static loom_entry *evict_small(struct s3fifo *s, uint32_t *scan_left)
{
    while (s->small.n > 0) {
        loom_entry *e = pop(s, &s->small);
        if ((e->touch & LOOM_TOUCH_COUNT_MASK) < s->move_threshold || --*scan_left == 0) return e;
        push_main(s, e, 0);
        loom_counter_add(s->n_promoted, 1);
    }
    return NULL;
}

/* evict_main() returns the oldest entry of main with a hit count of 0. It reinserts the entries
 * before it with their counts decremented. */
static loom_entry *evict_main(struct s3fifo *s, uint32_t *scan_left)
{
    while (s->main.n > 0) {
        loom_entry *e = pop(s, &s->main);
        uint32_t count = e->touch & LOOM_TOUCH_COUNT_MASK;
        if (count == 0 || --*scan_left == 0) return e;
        push_main(s, e, count - 1);
    }
    return NULL;
}

static uint64_t share(double ratio, uint64_t of)
{
    uint64_t n = (uint64_t)(ratio * (double)of);
    return n > 0 ? n : 1;
}

/* Each step of a scan corresponds to an earlier hit, so the amortized cost is O(1) per request.
 * SCAN_MAX bounds the rare long scan. The paper has no such bound. On the test traces it is reached
 * at most once in 90,000 evictions, and changes no miss ratio by more than 0.0001. */
static loom_entry *evict(void *self, struct loom_evict_request *request)
{
    struct s3fifo *s = self;
    (void)request;
    uint32_t scan_left = SCAN_MAX;
    uint64_t capacity = *s->env->n_items;
    uint64_t small_limit = share(s->small_ratio, capacity);
    s->ghost_limit = (uint32_t)share(s->ghost_ratio, capacity);

    loom_entry *e = NULL;
    if (s->main.n + small_limit <= capacity) e = evict_small(s, &scan_left);
    return e != NULL ? e : evict_main(s, &scan_left);
}

/* restored() puts a victim that was not evicted back at the newest end of its queue, so that the
 * next evict() returns a different entry. */
static void restored(void *self, loom_entry *e)
{
    struct s3fifo *s = self;
    loom_list_push(&s->env->space, queue_of(s, e), e);
}

static void moved(void *self, loom_ref from, loom_entry *to)
{
    struct s3fifo *s = self;
    loom_list_moved(&s->env->space, queue_of(s, to), from, to);
}

static void cleared(void *self)
{
    struct s3fifo *s = self;
    s->small = s->main = (struct loom_list){0};
    ghost_clear(&s->ghost);
}

static bool verify_queue(struct s3fifo *s, const struct loom_list *queue)
{
    for (loom_ref at = queue->oldest; at != 0;
         at = loom_entry_at(&s->env->space, at)->policy.link.newer)
        if (queue_of(s, loom_entry_at(&s->env->space, at)) != queue) return false;
    return loom_list_verify(&s->env->space, queue);
}

static bool verify(void *self, size_t n_resident)
{
    struct s3fifo *s = self;
    return (size_t)s->small.n + s->main.n == n_resident && verify_queue(s, &s->small) &&
           verify_queue(s, &s->main) && ghost_verify(&s->ghost);
}

static const struct loom_option options[] = {
    LOOM_OPTION_FLAGS(
        LOOM_OPTION_LIVE, FLOAT, "small_ratio", struct s3fifo, small_ratio, "0.10", 0.01, 0.90,
        "Fraction of the entries that the small queue holds once the main queue is full."),
    LOOM_OPTION_FLAGS(LOOM_OPTION_LIVE, FLOAT, "ghost_ratio", struct s3fifo, ghost_ratio, "0.90",
                      0.01, 1.00,
                      "Number of evicted keys that the ghost queue remembers, as a fraction of the "
                      "cached entries."),
    LOOM_OPTION_FLAGS(
        LOOM_OPTION_LIVE, U32, "move_threshold", struct s3fifo, move_threshold, "2", 1, 3,
        "Number of hits that an entry needs in the small queue to be promoted to the main queue."),
    LOOM_OPTION_END,
};

static const struct loom_eviction_ops ops = {
    .struct_size = sizeof ops,
    .instance_size = sizeof(struct s3fifo),
    .touch = {.kind = LOOM_TOUCH_COUNT, .max = 3},
    .options = options,
    .init = init,
    .fini = fini,
    .inserted = inserted,
    .removed = removed,
    .evict = evict,
    .restored = restored,
    .moved = moved,
    .cleared = cleared,
    .verify = verify,
};

LOOM_PLUGIN("LoomCache", LOOM_VERSION, "Apache-2.0",
            LOOM_PROVIDES_EVICTION("s3fifo", "three FIFO queues; keeps repeatedly used entries",
                                   &ops))
