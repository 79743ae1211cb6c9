/* This file implements the locking modes, the clock and the hazards of a logged store (see
 * logged.h). */
#include "core/store/logged.h"

#include "core/base/mem.h"
#include "core/base/mutex.h"
#include "core/base/stall.h"
#include "core/store/lock_rule.h"
#include "core/store/object.h"
#include "core/store/store_private.h"

/* The number of hazard slots for a whole store, and the minimum for one log. With 800 uncommitted
 * keys in the full table, fewer than 1 in 10,000 other keys appear to have a hazard. */
#define HAZARDS 16384u
#define HAZARDS_MIN 1024u
#define HAZARD_WAYS 4u /* A key may use any of this many adjacent slots. */
#define TAG_BITS 16
#define TAG_ANY 0u /* The slot stands for several keys, and matches every key. */

/* A split changes the log while other threads use the partition. */
static void set_log(struct partition *p, struct store_log *log)
{
    pthread_mutex_lock(&p->lock);
    STORE_RELEASE(p->log, log);
    pthread_mutex_unlock(&p->lock);
}

void store_set_logged(struct store *store)
{
    store->logged = true;
    for (uint32_t i = 0; i < store->n_partitions; i++) {
        ASSERT(store->partitions[i].stats.n_items == 0);
        set_log(&store->partitions[i], &store->log);
    }
}

bool store_logged(const struct store *store) { return store->logged; }

int store_log_attach(struct store_log *log, struct store *store, uint32_t first, uint32_t n)
{
    uint32_t share = HAZARDS / store->n_partitions * n;

    log->n_hazards = share > HAZARDS_MIN ? share : HAZARDS_MIN;
    log->hazards = mem_zalloc(MEM_OTHER, log->n_hazards * sizeof *log->hazards);
    if (log->hazards == NULL) return LOOM_E_NOMEM;
    for (uint32_t i = first; i < first + n; i++) set_log(&store->partitions[i], log);
    return 0;
}

void store_log_detach(struct store_log *log, struct store *store)
{
    for (uint32_t i = 0; i < store->n_partitions; i++)
        if (store->partitions[i].log == log) set_log(&store->partitions[i], &store->log);
    mem_free(MEM_OTHER, log->hazards);
    log->hazards = NULL;
}

/* ---- locks and time -------------------------------------------------------------------------- */

uint64_t store_log_advance(struct store_log *log, uint64_t now_ms)
{
    uint64_t clock_ms = __atomic_load_n(&log->clock_ms, __ATOMIC_SEQ_CST);

    while (clock_ms < now_ms)
        if (__atomic_compare_exchange_n(&log->clock_ms, &clock_ms, now_ms, false, __ATOMIC_SEQ_CST,
                                        __ATOMIC_SEQ_CST))
            return now_ms;
    return clock_ms;
}

static inline void set_mode(struct partition *p)
{
    const struct effects *fx = effects_current;
    uint64_t clock_ms = LOAD_RELAXED(p->log->clock_ms);

    p->frozen = fx == NULL || fx->log != p->log;
    p->applies = false;
    p->ignores_limit = p->frozen ? POOLS_ALL : fx->ignores_limit;
    if (p->now_ms < clock_ms) p->now_ms = clock_ms;
}

void logged_locked(struct partition *p)
{
    set_mode(p);
    lock_rule_assert();
}

bool partition_lock_within(struct partition *p, uint64_t now_ms, uint32_t *wait_ms)
{
    if (pthread_mutex_trylock(&p->lock) != 0) {
        if (*wait_ms == 0) return false;
        const struct timespec until = deadline_after_ms(CLOCK_REALTIME, *wait_ms);

        if (pthread_mutex_timedlock(&p->lock, &until) != 0) return *wait_ms = 0, false;
    }
    p->now_ms = now_ms;
    if (p->log != NULL) set_mode(p);
    return true;
}

bool partition_try_lock(struct partition *p, uint64_t now_ms)
{
    return partition_lock_within(p, now_ms, &(uint32_t){0});
}

bool partition_lock_or_skip(struct partition *p, uint64_t now_ms)
{
    if (!stall_lock_or_skip(&p->lock)) return false;
    p->now_ms = now_ms;
    if (p->log != NULL) logged_locked(p);
    return true;
}

void partition_apply(struct partition *p, uint64_t now_ms)
{
    ASSERT(p->log != NULL);
    lock_rule_assert();
    stall_lock(&p->lock);
    p->frozen = false;
    p->applies = true;
    p->ignores_limit = POOLS_ALL;
    p->now_ms = now_ms;
}

bool partition_expires_within(const struct store_key *key, uint64_t after_ms, uint64_t until_ms)
{
    loom_entry *e = key_index_find(&key->partition->keys, &key->key);
    uint64_t deadline_ms = e != NULL ? entry_deadline_ms(e) : 0;
    uint64_t due_ms =
        e != NULL && entry_type(e) == ENTRY_TYPE_OBJECT ? object_due_ms(object_of(e)) : 0;

    if (deadline_ms != 0 && deadline_ms <= until_ms) return deadline_ms > after_ms;
    return due_ms != 0 && due_ms <= until_ms;
}

/* ---- hazards --------------------------------------------------------------------------------- */

static uint16_t hazard_tag(uint64_t hash) { return (uint16_t)(hash >> 48) | 1; }

static uint64_t *ways_of(const struct store_log *log, uint64_t hash)
{
    return &log->hazards[(hash >> 24) & (log->n_hazards - HAZARD_WAYS)];
}

void hazard_mark_other(const struct effects *fx)
{
    if (fx->log != NULL && LOAD_RELAXED(fx->log->marked) != fx->number)
        STORE_SEQ_CST(fx->log->marked, fx->number);
}

void hazard_mark_all(const struct effects *fx)
{
    hazard_mark_other(fx);
    if (fx->log != NULL) STORE_RELAXED(fx->log->wide, fx->number);
}

void hazard_mark(const struct effects *fx, uint64_t hash)
{
    if (fx->log == NULL || fx->log->hazards == NULL) {
        hazard_mark_all(fx);
        return;
    }
    uint64_t *ways = ways_of(fx->log, hash), resolved = LOAD_RELAXED(fx->log->resolved);
    uint16_t tag = hazard_tag(hash);
    uint32_t i = 0;

    hazard_mark_other(fx);
    while (i < HAZARD_WAYS && (uint16_t)ways[i] != tag && ways[i] >> TAG_BITS > resolved) i++;
    if (i == HAZARD_WAYS) i = 0, tag = TAG_ANY;
    STORE_RELAXED(ways[i], fx->number << TAG_BITS | tag);
}

uint64_t hazard_of(const struct store_key *key)
{
    const struct store_log *log = key->partition->log;

    if (store_log_is_quiet(log)) return 0;
    const uint64_t *ways = log->hazards != NULL ? ways_of(log, key->key.hash) : NULL;
    uint64_t newest = LOAD_RELAXED(log->wide);

    for (uint32_t i = 0; ways != NULL && i < HAZARD_WAYS; i++) {
        uint64_t way = LOAD_RELAXED(ways[i]);

        if (((uint16_t)way == TAG_ANY || (uint16_t)way == hazard_tag(key->key.hash)) &&
            way >> TAG_BITS > newest)
            newest = way >> TAG_BITS;
    }
    return newest > __atomic_load_n(&log->resolved, __ATOMIC_ACQUIRE) ? newest : 0;
}
