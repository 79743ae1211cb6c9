/* wtinylfu - W-TinyLFU (Einziger, Friedman, Manes, ACM ToS 2017), with a window that adapts by hill
 * climbing (Einziger, Eytan, Friedman, Manes, Middleware 2018).
 *
 *   new -> window, LRU -> more frequent than the oldest on probation? -> probation <-> protected
 *                                      no: it leaves
 *
 * Frequencies are a sketch's, which also counts keys that have left.  A large window suits
 * workloads where recency counts: every ten accesses per entry its size takes a step, the same way
 * if the hit ratio has risen, back if not. */
#include "../common/queues.h"
#include "sketch.h"

#define MOVES_MAX 2 /* for one access: a new size is reached by and by */
#define FIRST_WINDOW 0.01
#define PROTECTED_SHARE 0.8
#define SAMPLE_PER_ENTRY 10u
#define FIRST_STEP 0.0625
#define STEP_DECAY 0.98
#define RESTART_CHANGE 0.05
#define WARM 6u     /* a candidate so frequent is admitted now and then, whatever the victim: */
#define JITTER 128u /* who raises a victim's count by collisions must not shut the cache */

enum { WINDOW, PROBATION, PROTECTED };

struct wtinylfu {
    struct queues queues;
    struct sketch sketch;
    double window, step, last_ratio; /* shares of the capacity; the hit ratio of the last sample */
    uint32_t capacity, window_max, protected_max;
    uint64_t n_hits, n_accesses; /* of this sample */
    uint32_t n_ties;
};

static int init(void *self, const struct loom_host *host, const struct loom_eviction_env *env)
{
    struct wtinylfu *w = self;

    w->sketch.host = host;
    w->window = FIRST_WINDOW;
    w->step = FIRST_STEP;
    return queues_init(self, host, env);
}

static void cleared(void *self)
{
    sketch_clear(&((struct wtinylfu *)self)->sketch);
    queues_cleared(self);
}

/* The window grows out of what is protected. */
static void share_out(struct wtinylfu *w)
{
    double protect = (1 - FIRST_WINDOW) * PROTECTED_SHARE - (w->window - FIRST_WINDOW);

    w->window_max = (uint32_t)(w->window * w->capacity);
    if (w->window_max == 0) w->window_max = 1;
    w->protected_max = protect > 0 ? (uint32_t)(protect * w->capacity) : 0;
}

static void climb(struct wtinylfu *w)
{
    const double most = FIRST_WINDOW + (1 - FIRST_WINDOW) * PROTECTED_SHARE;
    double ratio = (double)w->n_hits / (double)w->n_accesses, change = ratio - w->last_ratio;
    double step = change >= 0 ? w->step : -w->step;

    w->window += step;
    w->window = w->window < 0 ? 0 : w->window > most ? most : w->window;
    if (change < RESTART_CHANGE && change > -RESTART_CHANGE) w->step = step * STEP_DECAY;
    else w->step = step > 0 ? FIRST_STEP : -FIRST_STEP;
    w->last_ratio = ratio;
    w->n_hits = w->n_accesses = 0;
    share_out(w);
}

static void count_access(struct wtinylfu *w, uint64_t hash, bool is_hit)
{
    struct queues *q = &w->queues;

    for (int n = 0; n < MOVES_MAX && q->lists[WINDOW].n > w->window_max; n++)
        queues_move(q, PROBATION, queues_oldest(q, WINDOW));
    for (int n = 0; n < MOVES_MAX && q->lists[PROTECTED].n > w->protected_max; n++)
        queues_move(q, PROBATION, queues_oldest(q, PROTECTED));
    if (w->sketch.words == NULL) return;
    sketch_count(&w->sketch, hash);
    w->n_hits += is_hit;
    if (++w->n_accesses >= (uint64_t)SAMPLE_PER_ENTRY * w->capacity) climb(w);
}

static void inserted(void *self, loom_entry *e, uint64_t hash)
{
    struct wtinylfu *w = self;
    const struct loom_eviction_env *env = w->queues.env;

    w->capacity = queues_capacity(self);
    share_out(w);
    /* A limit in bytes says little of how many there will be: then from the first eviction on. */
    if (env->capacity_bytes == 0 && env->capacity_items != 0 && *env->n_items == 1)
        sketch_fit(&w->sketch, w->capacity);
    queues_push(self, WINDOW, e);
    count_access(w, hash, false);
}

static void accessed(void *self, loom_entry *e, uint64_t hash)
{
    queues_move(self, queues_of(e) == WINDOW ? WINDOW : PROTECTED, e);
    count_access(self, hash, true);
}

static bool admits(struct wtinylfu *w, const loom_entry *candidate, const loom_entry *victim)
{
    const struct loom_eviction_env *env = w->queues.env;
    uint32_t frequency = sketch_estimate(&w->sketch, env->hash(w->sketch.host, candidate));

    return frequency > sketch_estimate(&w->sketch, env->hash(w->sketch.host, victim)) ||
           (frequency >= WARM && ++w->n_ties % JITTER == 0);
}

static loom_entry *evict(void *self, struct loom_room *room)
{
    struct wtinylfu *w = self;
    loom_entry *candidate = queues_oldest(self, WINDOW), *victim = queues_oldest(self, PROBATION);

    if (room->bytes != 0 || room->items != 0) sketch_fit(&w->sketch, *w->queues.env->n_items);
    if (victim == NULL) victim = queues_oldest(self, PROTECTED);
    if (victim == NULL) return queues_take(self, candidate);
    if (candidate == NULL || w->queues.lists[WINDOW].n < w->window_max)
        return queues_take(self, victim);
    if (!admits(w, candidate, victim)) return queues_take(self, candidate);
    queues_move(self, PROBATION, candidate);
    return queues_take(self, victim);
}

static const struct loom_eviction_ops ops = {
    .struct_size = sizeof ops,
    .instance_size = sizeof(struct wtinylfu),
    .touch = {.kind = LOOM_TOUCH_CALL},
    .init = init,
    .fini = cleared,
    .inserted = inserted,
    .removed = queues_removed,
    .evict = evict,
    .restored = queues_restored,
    .accessed = accessed,
    .moved = queues_moved,
    .cleared = cleared,
    .verify = queues_verify,
};

LOOM_PLUGIN("LoomCache", "1.0.0", "Apache-2.0",
            LOOM_OFFER_EVICTION("wtinylfu", "admits by frequency, behind a window that adapts",
                                &ops))
