/* This plugin implements W-TinyLFU (Einziger, Friedman, Manes, ACM ToS 2017) for entries of
 * different sizes (Einziger, Eytan, Friedman, Manes, ACM ToS 2022).
 *
 *   new -> window -> hit in the window, or more requests per byte than the victim on probation?
 *                       no: evicted       yes: probation <-> protected
 *
 * Frequencies come from a sketch (sketch.h), which also counts evicted keys. The size of the window
 * adapts to the workload (window.h).
 *
 * The plugin differs from the papers in three ways:
 * - The lists are FIFO queues, and a hit only increments a counter in the entry. The sketch is
 *   updated and the entry is moved when an eviction finds the entry at the end of its queue.
 * - The victim is the entry with the fewest requests per byte among the oldest few on probation.
 * - A value that was just written should stay long enough to be read. So the window has a minimum
 *   size, and only a key that was written after a miss is judged by its frequency. Any other key
 *   has not been requested yet. It is always admitted, and is evicted in FIFO order. */
#include <sys/param.h>

#include "../common/queues.h"
#include "sketch.h"
#include "window.h"

/* One call moves this many entries out of the window at most, so a new size is reached
 * gradually. */
#define MOVES_MAX 16
#define SCAN_MAX 1024 /* Most entries examined per victim. This bounds the time under the lock. */
/* Smaller scan limit during a change of policy, which requests many victims under one lock. */
#define SWAP_SCAN_MAX 64
#define RIVALS 2       /* The oldest entry on probation is compared with this many newer entries. */
#define SHORT_QUEUE 8u /* A queue with up to this many entries offers no choice of rivals. */
/* A larger difference in size does not count. Otherwise no frequency could displace small entries
 * that are no longer used. */
#define SIZE_RATIO_MAX 8u
#define STAMPS 8u             /* The age of this many of the newest entries is known. */
#define SMALL_ENTRIES_KEPT 4u /* A small entry among this many newest ones waits for a hit. */
/* A key of more than this many times the mean size moves the window's boundary further. A window
 * among tiny entries could otherwise never grow to hold large ones. */
#define STEP_SIZE_RATIO 3
/* A value is large or huge above these parts of the partition's fair share. */
#define LARGE_PART 8
#define HUGE_PART 2
/* A new large value stays until later ones have filled the window and this share of the cache. */
#define AGE_SLACK 0.1
/* A protected entry is idle if it has had no hit while this share of the cache was written. */
#define IDLE_SHARE 0.5
/* The window may exceed its size by a sixteenth, plus 16 entries or a quarter of the cache. */
#define SLACK_PART 16
#define SLACK_ENTRIES 16.0
#define SLACK_MAX 0.25
/* A candidate with a frequency of at least WARM is admitted once in JITTER times, regardless of the
 * victim. */
#define WARM 6u
/* This keeps an attacker from blocking admission by inflating the victim's count with hash
 * collisions. */
#define JITTER 128u
/* Number of recent misses that are remembered. A key is admitted without the frequency test if its
 * miss was forgotten. */
#define MISSES_KEPT 512u

/* An entry's history is stored in its touch byte, next to its queue number. */
#define HISTORY_MASK 0xc0u
enum history {
    COUNTED = 0x00,    /* The sketch has all its requests, except for the hits in the touch byte. */
    MISSED = 0x40,     /* It was written after a miss, which the sketch has not counted yet. */
    UNREAD = 0x80,     /* It was written without a miss, and no hit has been seen yet. */
    USED_EARLY = 0xc0, /* It is COUNTED, and is on probation with hits only in the window. */
};

enum { WINDOW, PROBATION, PROTECTED, N_QUEUES };

struct wtinylfu {
    struct queues queues;
    /* The memory usage of each queue. Claimed entries count as part of the window, in place of the
     * new entries that will replace them. */
    int64_t bytes[N_QUEUES];
    struct sketch sketch;
    uint32_t n_ties;
    /* A stamp is the value of env->written_bytes at an insertion, and so measures an entry's age.
     * This ring has the stamps of the last insertions, at the index n_inserts % STAMPS. */
    uint64_t stamps[STAMPS];
    /* The stamp of the last entry that was large enough to count toward env->written_bytes. */
    uint64_t counted_stamp;
    uint64_t promoted_stamp; /* The stamp of the last promotion by oldest_unused(). */
    uint32_t n_inserts;
    /* True after a write that followed a miss. The next eviction may then grow the sketch by one
     * block. */
    bool may_grow;
    struct window window;
    /* Fingerprints of recently missed keys. 0 marks an empty slot. */
    uint16_t misses[MISSES_KEPT];
};

static enum history history_of(const loom_entry *e) { return e->touch & HISTORY_MASK; }
static uint32_t hits_of(const loom_entry *e) { return e->touch & LOOM_TOUCH_COUNT_MASK; }
static bool is_unread(const loom_entry *e) { return history_of(e) == UNREAD && hits_of(e) == 0; }

/* ---- sizes ----------------------------------------------------------------------------------- */

static int64_t bytes_of(const struct wtinylfu *w, const loom_entry *e)
{
    return (int64_t)w->queues.env->memory_usage(w->sketch.host, e);
}

/* Sizes are in bytes. With a limit on the number of items, every entry has the size 1. */
static bool counts_items(const struct wtinylfu *w) { return w->queues.env->capacity_items != 0; }

static int64_t size_of(const struct wtinylfu *w, const loom_entry *e)
{
    return counts_items(w) ? 1 : bytes_of(w, e);
}

static int64_t total_size(const struct wtinylfu *w)
{
    if (counts_items(w)) return (int64_t)*w->queues.env->n_items;
    return w->bytes[WINDOW] + w->bytes[PROBATION] + w->bytes[PROTECTED];
}

static int64_t main_queue_size(const struct wtinylfu *w, uint32_t queue)
{
    return counts_items(w) ? w->queues.lists[queue].n : w->bytes[queue];
}

/* reassign() books an entry to another queue, and returns it unlinked. */
static loom_entry *reassign(struct wtinylfu *w, uint32_t to, loom_entry *e)
{
    if (queues_of(e) != to) {
        int64_t bytes = bytes_of(w, e);

        w->bytes[queues_of(e)] -= bytes;
        w->bytes[to] += bytes;
    }
    queues_take(&w->queues, e);
    e->touch = (uint8_t)((e->touch & ~QUEUES_MASK) | to << 4);
    return e;
}

static void move(struct wtinylfu *w, uint32_t to, loom_entry *e)
{
    queues_push(&w->queues, to, reassign(w, to, e));
}

/* is_large() returns true if e takes more than this part of the partition's fair share. */
static bool is_large(const struct wtinylfu *w, const loom_entry *e, uint32_t part)
{
    return (uint64_t)bytes_of(w, e) > w->queues.env->capacity_bytes / part;
}

/* window_excess() returns the size by which the window exceeds `share` of the partition. */
static int64_t window_excess(const struct wtinylfu *w, double share)
{
    int64_t total = total_size(w);

    return total - main_queue_size(w, PROBATION) - main_queue_size(w, PROTECTED) -
           (int64_t)(share * (double)total);
}

static uint64_t stamp_now(const struct wtinylfu *w)
{
    return __atomic_load_n(w->queues.env->written_bytes, __ATOMIC_RELAXED);
}

/* is_older() returns true if the writes since a stamp would fill `share` of the whole cache. */
static bool is_older(const struct wtinylfu *w, uint64_t stamp, double share)
{
    return (double)(stamp_now(w) - stamp) >= share * (double)w->queues.env->capacity_bytes;
}

/* is_still_new() judges e, the oldest entry of a window with up to STAMPS entries. One large value
 * can fill a window, so e stays until window_min of the whole cache has been written. */
static __attribute__((cold)) bool is_still_new(const struct wtinylfu *w, const loom_entry *e)
{
    uint32_t n = w->queues.lists[WINDOW].n;

    if (counts_items(w)) return false;
    if (n <= SMALL_ENTRIES_KEPT && hits_of(e) == 0 && !is_large(w, e, LOOM_EVICTION_COUNTED_PART))
        return true;
    return !is_older(w, w->stamps[(w->n_inserts - n) % STAMPS], w->window.min);
}

/* window_overflow() returns the oldest entry of the window if the newer entries fill `share` of the
 * partition, and otherwise NULL. */
static inline loom_entry *window_overflow(const struct wtinylfu *w, double share)
{
    uint32_t n = w->queues.lists[WINDOW].n;
    int64_t excess = window_excess(w, share);

    if (excess <= 0 || n == 0) return NULL;
    loom_entry *e = queues_oldest(&w->queues, WINDOW);

    return size_of(w, e) > excess || (n <= STAMPS && is_still_new(w, e)) ? NULL : e;
}

/* ---- frequencies ----------------------------------------------------------------------------- */

static uint64_t hash_of(const struct wtinylfu *w, const loom_entry *e)
{
    return w->queues.env->hash(w->sketch.host, e);
}

/* count_requests() moves the requests that the entry has recorded into the sketch. */
static void count_requests(struct wtinylfu *w, loom_entry *e, uint64_t hash)
{
    uint32_t n_requests = hits_of(e) + (history_of(e) == MISSED);

    if (n_requests == 0) return;
    e->touch &= (uint8_t)~(LOOM_TOUCH_COUNT_MASK | HISTORY_MASK);
    sketch_count(&w->sketch, hash, n_requests);
}

/* move_hit() moves an entry that has had hits, and counts them. */
static void move_hit(struct wtinylfu *w, uint32_t to, loom_entry *e)
{
    if (w->sketch.n_blocks > 0) count_requests(w, e, hash_of(w, e));
    e->touch &= (uint8_t)~(LOOM_TOUCH_COUNT_MASK | HISTORY_MASK);
    move(w, to, e);
}

struct rating {
    loom_entry *e;
    uint64_t hash, size;
    uint32_t frequency;
};

static struct rating rate(struct wtinylfu *w, loom_entry *e)
{
    uint64_t hash = hash_of(w, e);

    count_requests(w, e, hash);
    uint32_t frequency = sketch_estimate(&w->sketch, hash);

    /* The hits may be older than the sketch. */
    if (frequency == 0 && history_of(e) == USED_EARLY) frequency = 1;
    return (struct rating){e, hash, (uint64_t)size_of(w, e), frequency};
}

/* is_better() returns true if a has more requests per byte than b. */
static bool is_better(const struct rating *a, const struct rating *b)
{
    uint64_t a_size = MIN(a->size, SIZE_RATIO_MAX * b->size);
    uint64_t b_size = MIN(b->size, SIZE_RATIO_MAX * a->size);

    return a->frequency * b_size > b->frequency * a_size;
}

/* ---- eviction -------------------------------------------------------------------------------- */

/* Hits in the window are weak evidence, but they outrank a candidate that nobody has read. */
static bool deserves_protection(const struct wtinylfu *w, const loom_entry *e)
{
    if (hits_of(e) > 0) return true;
    const loom_entry *candidate = queues_oldest(&w->queues, WINDOW);

    return history_of(e) == USED_EARLY && candidate != NULL && is_unread(candidate);
}

/* A large value that has returned is in use, even if it never stayed long enough for a hit. */
static bool has_returned(struct wtinylfu *w, loom_entry *e)
{
    return w->sketch.n_blocks > 0 && !is_unread(e) && rate(w, e).frequency > 1;
}

static bool outranks_large_write(struct wtinylfu *w, loom_entry *e)
{
    return history_of(e) == USED_EARLY || (is_large(w, e, LARGE_PART) && has_returned(w, e));
}

/* window_spare() returns an entry that should leave the window before a key in use is evicted, or
 * NULL. One large value fills a window, so it also leaves once the other partitions have received
 * enough newer ones. A huge value in use stays, because the protected queue could not hold it. */
static __attribute__((cold)) loom_entry *window_spare(struct wtinylfu *w, bool may_decline)
{
    loom_entry *e = queues_oldest(&w->queues, WINDOW);
    double share = w->window.share;

    if (e != NULL && may_decline && is_older(w, w->counted_stamp, share + AGE_SLACK) &&
        window_excess(w, share) > 0 &&
        !(is_large(w, e, HUGE_PART) && (hits_of(e) > 0 || has_returned(w, e))))
        return e;
    return window_overflow(w, share);
}

/* protected_size_max() returns the size above which the protected queue demotes. A partition that
 * has just evicted a large value is smaller than its share, which must not cost it keys in use. */
static int64_t protected_size_max(const struct wtinylfu *w, const struct loom_evict_request *r)
{
    const struct loom_eviction_env *env = w->queues.env;
    int64_t size = total_size(w);

    if (r->may_decline && !counts_items(w)) {
        if (r->for_large_write) size = (int64_t)env->capacity_bytes;
        else if (r->bytes > 0) size += MAX((int64_t)(env->capacity_bytes - *env->used_bytes), 0);
    }
    return (int64_t)((WINDOW_SHARE_MAX - w->window.share) * (double)size);
}

/* idle_protected() returns the oldest protected entry if it has had no hit. A partition that gets
 * no writes would otherwise keep its dead keys, while large values in use evict each other
 * elsewhere. One hit ends the search, so a queue with frequent hits loses almost nothing. */
static __attribute__((cold)) loom_entry *idle_protected(struct wtinylfu *w)
{
    loom_entry *e = queues_oldest(&w->queues, PROTECTED);

    /* A promotion clears the hits, so the entry needs time to get new ones. */
    if (e == NULL || !is_older(w, w->promoted_stamp, IDLE_SHARE)) return NULL;
    if (hits_of(e) == 0) return e;
    move_hit(w, PROTECTED, e);
    return NULL;
}

/* oldest_unused() returns the oldest entry outside the window that has had no hit lately, or NULL
 * if all entries are in the window. If it may decline, it also leaves the protected queue alone
 * while that is within its size. Each step of the scan corresponds to an earlier hit or miss, so
 * the amortized cost is O(1). */
static loom_entry *oldest_unused(struct wtinylfu *w, const struct loom_evict_request *request,
                                 uint32_t scan_max, bool may_decline)
{
    struct queues *q = &w->queues;
    int64_t protected_max = protected_size_max(w, request);
    bool for_large_write = may_decline && request->for_large_write;

    /* Large values in use move between the queues for ever, and show nothing new after a while. */
    if (for_large_write) scan_max = (uint32_t)MIN(scan_max, 4 * *q->env->n_items);
    for (uint32_t n = 0; n < scan_max; n++) {
        loom_entry *e;

        if (q->lists[PROBATION].n == 0 && (e = window_spare(w, may_decline)) != NULL)
            move(w, PROBATION, e);
        bool demotes = main_queue_size(w, PROTECTED) > protected_max ||
                       (q->lists[PROBATION].n == 0 && !may_decline);

        e = queues_oldest(q, demotes ? PROTECTED : PROBATION);
        if (e == NULL) return for_large_write && request->was_declined ? idle_protected(w) : NULL;
        if (deserves_protection(w, e) ||
            (for_large_write && !demotes && outranks_large_write(w, e))) {
            move_hit(w, PROTECTED, e);
            w->promoted_stamp = stamp_now(w);
        } else if (demotes) {
            move(w, PROBATION, e);
        } else {
            return e;
        }
    }
    if (for_large_write && !request->was_declined) return NULL;
    return queues_oldest(q, q->lists[PROBATION].n > 0 ? PROBATION : PROTECTED);
}

/* compare_rivals() replaces the victim by a worse entry among those that follow it. The better
 * entries go to the newest end, so a victim that is spared meets other rivals next time. */
static void compare_rivals(struct wtinylfu *w, struct rating *victim, bool for_large_write)
{
    for (int n = 0; n < RIVALS && victim->e->policy.link.newer != 0; n++) {
        loom_entry *e = loom_entry_at(&w->queues.env->space, victim->e->policy.link.newer);

        if (is_unread(e)) return;
        if (deserves_protection(w, e)) {
            move_hit(w, PROTECTED, e);
            continue;
        }
        struct rating rival = rate(w, e);

        /* In a short queue, a dead small key meets only large rivals, and would outlive all. */
        if (for_large_write && w->queues.lists[PROBATION].n <= SHORT_QUEUE &&
            rival.frequency > MAX(victim->frequency, 1u) && is_large(w, e, LARGE_PART))
            return;
        if (is_better(victim, &rival)) {
            move(w, PROBATION, victim->e);
            *victim = rival;
        } else if (is_better(&rival, victim)) {
            move(w, PROBATION, e);
        } else {
            return;
        }
    }
}

/* admit() moves a candidate out of the window, and returns true. If the candidate is worse than the
 * victim, it stays in place. */
static bool admit(struct wtinylfu *w, loom_entry *e, const struct rating *victim)
{
    if (hits_of(e) > 0) {
        /* Hits soon after a write often belong to one burst, and say little about later ones. */
        move_hit(w, PROBATION, e);
        e->touch |= USED_EARLY;
        return true;
    }
    if (!is_unread(e) && w->sketch.n_blocks > 0) {
        struct rating candidate = rate(w, e);
        /* An unread victim has no rating. Its write counts as one request. */
        struct rating unread = {.size = (uint64_t)size_of(w, victim->e), .frequency = 1};

        /* A full counter may stand for any number of requests, so its size is no argument. */
        if (candidate.frequency == SKETCH_COUNT_MAX)
            candidate.size = MIN(candidate.size, unread.size);
        if (!is_better(&candidate, victim->size != 0 ? victim : &unread) &&
            (candidate.frequency < WARM || ++w->n_ties % JITTER != 0)) {
            window_remember(&w->window, WINDOW_REJECTED, candidate.hash);
            return false;
        }
    }
    move(w, PROBATION, e);
    return true;
}

/* prefetch_queue() prepares the next eviction. The oldest entry is usually in the CPU's cache,
 * because the previous call has prefetched it. */
static void prefetch_queue(struct wtinylfu *w, uint32_t queue)
{
    const struct loom_eviction_env *env = w->queues.env;
    const loom_entry *e = queues_oldest(&w->queues, queue);

    if (e == NULL || e->policy.link.newer == 0) return;
    const loom_entry *next = loom_entry_at(&env->space, e->policy.link.newer);

    __builtin_prefetch(next);
    __builtin_prefetch(next + 2); /* The key may reach into the next cache line. */
    /* Without a sketch, no entry is evicted from the window. */
    if (queue == PROBATION || w->sketch.n_blocks > 0)
        sketch_prefetch(&w->sketch, env->prefetch(w->sketch.host, e));
}

static loom_entry *claim(struct wtinylfu *w, loom_entry *e)
{
    if (e != NULL) reassign(w, WINDOW, e);
    prefetch_queue(w, PROBATION);
    prefetch_queue(w, WINDOW);
    return e;
}

static loom_entry *evict(void *self, struct loom_evict_request *request)
{
    struct wtinylfu *w = self;
    bool is_swap = request->bytes == 0 && request->items == 0;
    bool may_decline = request->may_decline && !counts_items(w);
    loom_entry *e;

    if (w->may_grow && !is_swap) sketch_fit(&w->sketch, *w->queues.env->n_items);
    w->may_grow = false;
    w->window.horizon = w->sketch.n_lines;
    struct rating victim = {
        .e = oldest_unused(w, request, is_swap ? SWAP_SCAN_MAX : SCAN_MAX, may_decline)};

    if ((request->declined = victim.e == NULL && may_decline)) return NULL;
    if (victim.e == NULL) return claim(w, queues_oldest(&w->queues, WINDOW));
    if (w->sketch.n_blocks > 0 && !is_unread(victim.e)) {
        victim = rate(w, victim.e);
        if (queues_of(victim.e) == PROBATION) compare_rivals(w, &victim, request->for_large_write);
    }
    for (int n = 0; n < MOVES_MAX; n++) {
        if ((e = window_overflow(w, w->window.share)) == NULL) break;
        if (!admit(w, e, &victim)) return claim(w, e);
    }
    if (victim.size != 0) window_remember(&w->window, WINDOW_DISPLACED, victim.hash);
    return claim(w, victim.e);
}

/* ---- the other callbacks --------------------------------------------------------------------- */

static void option_changed(void *self, const struct loom_option *option)
{
    struct window *window = &((struct wtinylfu *)self)->window;

    (void)option;
    if (window->share < window->min) window->share = window->min;
}

static int init(void *self, const struct loom_host *host, const struct loom_eviction_env *env)
{
    ((struct wtinylfu *)self)->sketch.host = host;
    option_changed(self, NULL);
    return queues_init(self, host, env);
}

static void missed(void *self, uint64_t hash)
{
    ((struct wtinylfu *)self)->misses[hash % MISSES_KEPT] = window_fingerprint(hash);
}

static void missed_late(void *self, loom_entry *e, uint64_t hash)
{
    struct wtinylfu *w = self;

    if (history_of(e) != UNREAD) return;
    e->touch ^= UNREAD ^ MISSED;
    w->may_grow = true;
    uint64_t n_entries = *w->queues.env->n_items;
    uint64_t n_fitting = (uint64_t)(STEP_SIZE_RATIO * total_size(w) / size_of(w, e)) + 1;

    window_note_miss(&w->window, &w->sketch, hash, MIN(n_fitting, n_entries));
}

static void inserted(void *self, loom_entry *e, uint64_t hash)
{
    struct wtinylfu *w = self;
    double share = w->window.share;
    int64_t bytes = bytes_of(w, e);

    e->touch |= UNREAD;
    w->stamps[w->n_inserts++ % STAMPS] = stamp_now(w);
    if ((uint64_t)bytes > w->queues.env->capacity_bytes / LOOM_EVICTION_COUNTED_PART)
        w->counted_stamp = stamp_now(w);
    if (w->misses[hash % MISSES_KEPT] == window_fingerprint(hash)) {
        w->misses[hash % MISSES_KEPT] = 0;
        missed_late(w, e, hash);
    } else {
        window_note_write(&w->window, *w->queues.env->n_items);
    }
    w->bytes[WINDOW] += bytes;
    queues_push(&w->queues, WINDOW, e);
    /* Many inserts evict nothing, because values differ in size or because another partition has
     * evicted. Without slack they would move entries to probation without the frequency test. */
    if (w->sketch.n_blocks > 0) {
        double slack = SLACK_ENTRIES / (double)*w->queues.env->n_items;

        share += share / SLACK_PART + (slack < SLACK_MAX ? slack : SLACK_MAX);
    }
    for (int n = 0; n < MOVES_MAX && (e = window_overflow(w, share)) != NULL; n++)
        move(w, PROBATION, e);
}

/* A cache line of the sketch serves eight entries. A large sketch is freed when three of four
 * entries are gone, and grows again when evictions resume. */
static void removed(void *self, loom_entry *e, uint64_t hash, enum loom_removal why)
{
    struct wtinylfu *w = self;

    w->bytes[queues_of(e)] -= bytes_of(w, e);
    queues_removed(self, e, hash, why);
    if (w->sketch.n_lines > 64 && w->sketch.n_lines > *w->queues.env->n_items / 2)
        sketch_clear(&w->sketch);
}

static void size_changed(void *self, loom_entry *e, uint64_t before)
{
    struct wtinylfu *w = self;

    w->bytes[queues_of(e)] += bytes_of(w, e) - (int64_t)before;
}

static void cleared(void *self)
{
    struct wtinylfu *w = self;

    for (uint32_t i = 0; i < N_QUEUES; i++) w->bytes[i] = 0;
    sketch_clear(&w->sketch);
    queues_cleared(self);
}

static bool verify(void *self, size_t n_resident)
{
    const struct wtinylfu *w = self;
    const struct loom_space *space = &w->queues.env->space;

    if (!queues_verify(self, n_resident)) return false;
    for (uint32_t i = 0; i < N_QUEUES; i++) {
        int64_t rest = w->bytes[i];

        for (loom_ref at = w->queues.lists[i].oldest; at != 0;
             at = loom_entry_at(space, at)->policy.link.newer)
            rest -= bytes_of(w, loom_entry_at(space, at));
        if (i == WINDOW && n_resident < *w->queues.env->n_items ? rest <= 0 : rest != 0)
            return false;
    }
    return true;
}

static const struct loom_option options[] = {
    LOOM_OPTION_FLAGS(LOOM_OPTION_LIVE, FLOAT, "window_min", struct wtinylfu, window.min, "0.10", 0,
                      WINDOW_SHARE_MAX,
                      "Minimum size of the admission window, as a fraction of the cache. The "
                      "window keeps the newest entries even if they are not used."),
    LOOM_OPTION_END,
};

static const struct loom_eviction_ops ops = {
    .struct_size = sizeof ops,
    .instance_size = sizeof(struct wtinylfu),
    .touch = {.kind = LOOM_TOUCH_COUNT, .max = LOOM_TOUCH_COUNT_MASK},
    .options = options,
    .option_changed = option_changed,
    .init = init,
    .fini = cleared,
    .inserted = inserted,
    .removed = removed,
    .evict = evict,
    .restored = queues_restored,
    .missed = missed,
    .moved = queues_moved,
    .cleared = cleared,
    .verify = verify,
    .size_changed = size_changed,
    .missed_late = missed_late,
};

LOOM_PLUGIN("LoomCache", LOOM_VERSION, "Apache-2.0",
            LOOM_PROVIDES_EVICTION("wtinylfu",
                                   "admits entries by frequency, after an adaptive window", &ops))
