/* This plugin implements W-TinyLFU (Einziger, Friedman, Manes, ACM ToS 2017), with a window size
 * that adapts by hill climbing (Einziger, Eytan, Friedman, Manes, Middleware 2018).
 *
 *   new -> window -> hit in the window, or more frequent than the oldest entry on probation?
 *                       no: evicted       yes: probation <-> protected
 *
 * Frequencies come from a sketch (sketch.h), which also counts evicted keys. A large window suits
 * workloads in which recency matters. After every ten accesses per entry the window size changes by
 * one step: in the same direction if the hit ratio has risen, and otherwise in the opposite
 * direction.
 *
 * The plugin differs from the papers in two ways:
 * - The lists are FIFO queues, and a hit only increments a counter in the entry. The sketch is
 *   updated and the entry is moved when an eviction finds the entry at the end of its queue.
 * - A value that was just written should stay long enough to be read. So the window has a minimum
 *   size, and only a key that was written after a miss must pass the frequency test. Any other key
 *   has not been requested yet and is always admitted. */
#include "../common/queues.h"
#include "sketch.h"

/* One insert moves this many entries at most, so a new window size is reached gradually. */
#define MOVES_MAX 2
#define SCAN_MAX 1024 /* Most entries examined per victim. This bounds the time under the lock. */
/* Smaller scan limit during a change of policy, which requests many victims under one lock. */
#define SWAP_SCAN_MAX 64
#define FAVORED_SHARE 0.8 /* Combined share of the window and the protected queue. */
#define SLACK_PART 16u
#define SAMPLE_PER_ENTRY 10u
#define FIRST_STEP 0.0625
#define STEP_DECAY 0.98
#define RESTART_CHANGE 0.05
/* A candidate with a frequency of at least WARM is admitted once in JITTER times, regardless of the
 * victim. */
#define WARM 6u
/* This keeps an attacker from blocking admission by inflating the victim's count with hash
 * collisions. */
#define JITTER 128u
/* Number of recent misses that are remembered. A key is admitted without the frequency test if its
 * miss was forgotten. */
#define MISSES_KEPT 512u

/* These flags are stored in the entry's touch byte, next to its queue number. */
/* The entry was inserted before the sketch existed, so the insert is not counted yet. */
#define INSERT_UNCOUNTED 0x40u
#define NO_PRIOR_MISS 0x80u /* The entry was inserted without a preceding miss. */

enum { WINDOW, PROBATION, PROTECTED };

struct wtinylfu {
    struct queues queues;
    double window_min;
    struct sketch sketch;
    /* The window's share of the entries, its next change, and the hit ratio of the last sampling
     * period. */
    double window, step, last_ratio;
    uint64_t n_hits, n_accesses; /* Counts for the current sampling period. */
    uint32_t clock;              /* The partition's access count at the last insert. */
    uint32_t n_ties;
    /* True after a write that followed a miss. The next eviction may then grow the sketch by one
     * block. */
    bool may_grow;
    /* Fingerprints of recently missed keys. 0 marks an empty slot. */
    uint16_t misses[MISSES_KEPT];
};

static void option_changed(void *self, const struct loom_option *option)
{
    struct wtinylfu *w = self;

    (void)option;
    if (w->window < w->window_min) w->window = w->window_min;
}

static int init(void *self, const struct loom_host *host, const struct loom_eviction_env *env)
{
    struct wtinylfu *w = self;

    w->sketch.host = host;
    w->window = w->window_min;
    w->step = FIRST_STEP;
    return queues_init(self, host, env);
}

/* A cache line of the sketch serves eight entries. A large sketch is freed when three of four
 * entries are gone, and grows again when evictions resume. */
static void removed(void *self, loom_entry *e, uint64_t hash, enum loom_removal why)
{
    struct wtinylfu *w = self;

    queues_removed(self, e, hash, why);
    if (w->sketch.n_lines > 64 && w->sketch.n_lines > *w->queues.env->n_items / 2)
        sketch_clear(&w->sketch);
}

static void cleared(void *self)
{
    sketch_clear(&((struct wtinylfu *)self)->sketch);
    queues_cleared(self);
}

/* share() returns ratio times the current number of entries, and at least 1. Sizing the queues this
 * way works for a limit in bytes too. */
static uint32_t share(const struct wtinylfu *w, double ratio)
{
    uint32_t n = (uint32_t)(ratio * (double)(uint32_t)*w->queues.env->n_items);

    return n > 0 ? n : 1;
}

static void climb(struct wtinylfu *w)
{
    double ratio = (double)w->n_hits / (double)w->n_accesses, change = ratio - w->last_ratio;
    double step = change >= 0 ? w->step : -w->step;

    w->window += step;
    if (w->window < w->window_min) w->window = w->window_min;
    if (w->window > FAVORED_SHARE) w->window = FAVORED_SHARE;
    if (change < RESTART_CHANGE && change > -RESTART_CHANGE) w->step = step * STEP_DECAY;
    else w->step = step > 0 ? FIRST_STEP : -FIRST_STEP;
    w->last_ratio = ratio;
    w->n_hits = w->n_accesses = 0;
}

static uint16_t fingerprint_of(uint64_t hash) { return (uint16_t)(hash >> 48) | 1; }

static void missed(void *self, uint64_t hash)
{
    ((struct wtinylfu *)self)->misses[hash % MISSES_KEPT] = fingerprint_of(hash);
}

static void missed_late(void *self, loom_entry *e, uint64_t hash)
{
    (void)hash;
    ((struct wtinylfu *)self)->may_grow = true;
    e->touch &= (uint8_t)~NO_PRIOR_MISS;
}

static bool take_miss(struct wtinylfu *w, uint64_t hash)
{
    if (w->misses[hash % MISSES_KEPT] != fingerprint_of(hash)) return false;
    w->misses[hash % MISSES_KEPT] = 0;
    return true;
}

static void inserted(void *self, loom_entry *e, uint64_t hash)
{
    struct wtinylfu *w = self;
    struct queues *q = self;
    uint32_t window = share(w, w->window), n_accesses = *q->env->clock - w->clock;

    if (take_miss(w, hash)) w->may_grow = true;
    else e->touch |= NO_PRIOR_MISS;
    if (w->sketch.n_blocks == 0) e->touch |= INSERT_UNCOUNTED;
    queues_push(q, WINDOW, e);
    /* The window may exceed its size by some slack. When values differ in size, many inserts evict
     * nothing, and without slack they would move entries to probation without the frequency
     * test. */
    for (int n = 0; n < MOVES_MAX && q->lists[WINDOW].n > window + window / SLACK_PART; n++)
        queues_move(q, PROBATION, queues_oldest(q, WINDOW));
    w->clock = *q->env->clock;
    if (w->sketch.n_blocks == 0 || n_accesses == 0) return;
    sketch_count(&w->sketch, hash, 1);
    w->n_hits += n_accesses - 1;
    if ((w->n_accesses += n_accesses) >= SAMPLE_PER_ENTRY * *q->env->n_items) climb(w);
}

static uint64_t hash_of(const struct wtinylfu *w, const loom_entry *e)
{
    return w->queues.env->hash(w->sketch.host, e);
}

/* take_hits() moves the entry's hit count into the sketch. It returns true if the entry had any
 * hits. */
static bool take_hits(struct wtinylfu *w, loom_entry *e)
{
    if (e == NULL || (e->touch & (LOOM_TOUCH_COUNT_MASK | INSERT_UNCOUNTED)) == 0) return false;
    uint32_t n_hits = e->touch & LOOM_TOUCH_COUNT_MASK;

    if (w->sketch.n_blocks > 0)
        sketch_count(&w->sketch, hash_of(w, e), n_hits + ((e->touch & INSERT_UNCOUNTED) != 0));
    e->touch &= (uint8_t)~(LOOM_TOUCH_COUNT_MASK | INSERT_UNCOUNTED);
    return n_hits > 0;
}

/* coldest() returns the best victim outside the window, or NULL if all entries are in the window.
 * Each step of the scan corresponds to an earlier hit, so the amortized cost is O(1). */
static loom_entry *coldest(struct wtinylfu *w, uint32_t scan_max)
{
    struct queues *q = &w->queues;
    uint32_t protected_max = share(w, FAVORED_SHARE - w->window);

    for (uint32_t n = 0; n < scan_max; n++) {
        bool demotes = q->lists[PROTECTED].n > protected_max || q->lists[PROBATION].n == 0;
        loom_entry *e = queues_oldest(q, demotes ? PROTECTED : PROBATION);
        bool was_used = take_hits(w, e);

        if (e == NULL || (!was_used && !demotes)) return e;
        queues_move(q, was_used ? PROTECTED : PROBATION, e);
    }
    return queues_oldest(q, q->lists[PROBATION].n > 0 ? PROBATION : PROTECTED);
}

static bool admits(struct wtinylfu *w, loom_entry *candidate, const loom_entry *victim)
{
    if (take_hits(w, candidate) || (candidate->touch & NO_PRIOR_MISS)) return true;
    uint32_t frequency = sketch_estimate(&w->sketch, hash_of(w, candidate));
    /* This is non-zero only if coldest() reached its scan limit. */
    uint32_t n_hits = victim->touch & LOOM_TOUCH_COUNT_MASK;

    return frequency > sketch_estimate(&w->sketch, hash_of(w, victim)) + n_hits ||
           (frequency >= WARM && ++w->n_ties % JITTER == 0);
}

static loom_entry *evict(void *self, struct loom_evict_request *request)
{
    struct wtinylfu *w = self;
    struct queues *q = self;
    uint64_t n_items = *q->env->n_items;
    bool is_swap = request->bytes == 0 && request->items == 0;

    if (w->may_grow && !is_swap) sketch_fit(&w->sketch, n_items);
    w->may_grow = false;
    loom_entry *candidate = queues_oldest(q, WINDOW);
    loom_entry *victim = coldest(w, is_swap ? SWAP_SCAN_MAX : SCAN_MAX);
    /* Victims that were already chosen but not yet removed count as part of the window, in place of
     * the new entries that will replace them. */
    uint64_t n_window = n_items - q->lists[PROBATION].n - q->lists[PROTECTED].n;

    if (victim == NULL) return queues_take(q, candidate);
    if (candidate == NULL || n_window < share(w, w->window)) return queues_take(q, victim);
    if (!admits(w, candidate, victim)) return queues_take(q, candidate);
    queues_move(q, PROBATION, candidate);
    return queues_take(q, victim);
}

static const struct loom_option options[] = {
    LOOM_OPTION_FLAGS(LOOM_OPTION_LIVE, FLOAT, "window_min", struct wtinylfu, window_min, "0.10", 0,
                      FAVORED_SHARE,
                      "Minimum size of the admission window, as a fraction of all entries. The "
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
    .verify = queues_verify,
    .missed_late = missed_late,
};

LOOM_PLUGIN("LoomCache", LOOM_VERSION, "Apache-2.0",
            LOOM_PROVIDES_EVICTION("wtinylfu",
                                   "admits entries by frequency, after an adaptive window", &ops))
