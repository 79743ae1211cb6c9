/* This file evicts keys during recovery (see load_eviction.h). */
#include "plugins/internal/wal/records/load_eviction.h"

#include <sys/param.h>

#include "core/base/mem_limit.h"
#include "core/store/compact.h"
#include "core/store/extension.h"
#include "core/store/observer.h"

/* A node that was full is near its limit, and must get through a restart without evictions. */
#define TOLERATED_PARTS 16
#define SPARE_PARTS 32  /* This part of the process is kept free for the next records. */
#define AHEAD_PARTS 512 /* Each round evicts this part of the limit more than it must. */

thread_local struct load_eviction *load_eviction_current;

struct load_excess {
    int64_t bytes, items;
};

static struct pool_usage load_usage(const struct pool *pool)
{
    return pool_usage(pool, 0, store_n_partitions(pool->store));
}

/* load_excess_of() returns the amount by which a pool exceeds its limit plus extra_bytes. A storage
 * tier frees the values by itself, but not the keys. */
static struct load_excess load_excess_of(const struct pool *pool, int64_t extra_bytes)
{
    int64_t max = LOAD_RELAXED(pool->max_bytes);

    if (pool_uses_tier(pool))
        return (struct load_excess){.items = store_tier(pool->store)->surplus_items(pool->store)};
    return (struct load_excess){.bytes = max != 0 ? load_usage(pool).bytes - max - extra_bytes : 0};
}

static bool load_exceeds(const struct pool *pool, bool is_tolerant)
{
    struct load_excess excess =
        load_excess_of(pool, is_tolerant ? LOAD_RELAXED(pool->max_bytes) / TOLERATED_PARTS : 0);

    return excess.bytes > 0 || excess.items > 0;
}

bool load_exceeds_limit(const struct store *store)
{
    POOLS_EACH (i, store_pools(store))
        if (load_exceeds(store_pool_at(store, i), true)) return true;
    return false;
}

bool load_is_tight(uint64_t bytes)
{
    return !mem_is_available(bytes + mem_limit_get().limit_bytes / SPARE_PARTS);
}

static bool load_has_victims(const struct store *store, bool is_tolerant)
{
    POOLS_EACH (i, store_pools(store)) {
        const struct pool *pool = store_pool_at(store, i);

        if (load_exceeds(pool, is_tolerant) && pool_evicts(pool)) return true;
    }
    return false;
}

bool load_could_evict(const struct store *store) { return load_has_victims(store, true); }

bool load_must_evict(uint64_t bytes)
{
    if (load_eviction_current == NULL) return false;
    bool has_begun = load_has_evicted();

    return (has_begun || load_is_tight(bytes)) &&
           load_has_victims(load_eviction_current->store, !has_begun);
}

/* A mask of kinds has two bits for each logical database: for keys without an expiry time, and for
 * those with one. */
static uint32_t kind_bit(uint32_t db, bool expires) { return 1u << (2 * db + expires); }

static uint32_t evictable_kinds(const struct store *store)
{
    uint32_t kinds = 0;

    for (uint32_t i = 0; i < 2 * STORE_DBS; i++)
        if (store_evicts_from(store, (uint8_t)(i / 2), i % 2)) kinds |= kind_bit(i / 2, i % 2);
    return kinds;
}

static void note_missing(uint8_t physical_db, struct loom_slice name, bool expires)
{
    struct load_eviction *eviction = load_eviction_current;
    uint32_t kind = kind_bit(store_db_logical(eviction->store, physical_db), expires);

    __atomic_fetch_or(&eviction->kinds, kind, __ATOMIC_RELAXED);
    if (eviction->missing.dir != NULL && !missing_keys_add(&eviction->missing, physical_db, name))
        STORE_RELAXED(eviction->is_unusable, true);
}

static void note_evicted(const loom_entry *e)
{
    note_missing(loom_entry_db(e), slice_of(loom_entry_key(e), e->key_bytes),
                 (e->size_flags & ENTRY_EXPIRES) != 0);
}

void load_evict(uint64_t now_ms)
{
    struct load_eviction *eviction = load_eviction_current;
    struct store *store = eviction->store;
    bool was_replaying = store_writer.replays;
    static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER; /* Or each thread evicts the excess. */

    pthread_mutex_lock(&lock);
    STORE_RELAXED(eviction->has_begun, true);
    store_writer.replays = true;
    store_writer.before_eviction = note_evicted;
    POOLS_EACH (i, store_pools(store)) {
        struct pool *pool = store_pool_at(store, i);
        uint64_t n_before = load_usage(pool).evictions;

        if (!load_exceeds(pool, false) || !pool_evicts(pool)) continue;
        struct load_excess excess =
            load_excess_of(pool, -LOAD_RELAXED(pool->max_bytes) / AHEAD_PARTS);

        pool_evict_from(pool, 0, store_n_partitions(store), excess.bytes, excess.items, UINT64_MAX,
                        now_ms);
        METRIC_ADD(eviction->n_keys, load_usage(pool).evictions - n_before);
        METRIC_ADD(eviction->bytes,
                   (uint64_t)MAX(excess.bytes - MAX(load_excess_of(pool, 0).bytes, 0), 0));
    }
    store_writer.before_eviction = NULL;
    store_writer.replays = was_replaying;
    store_finish_write(store, now_ms);
    if (load_is_tight(0)) store_make_space(store, now_ms);
    pthread_mutex_unlock(&lock);
}

/* lose_protected() lets a member go on, because another member may have the key. */
static int lose_protected(void)
{
    STORE_RELAXED(load_eviction_current->is_unusable, true);
    return load_eviction_current->missing.dir != NULL ? 0 : LOOM_E_NOMEM;
}

int load_lose_key(uint8_t db, struct loom_slice name, bool expires)
{
    const struct store *store = load_eviction_current->store;

    note_missing(store_db(store, db), name, expires);
    return store_evicts_from(store, db, expires) ? 0 : lose_protected();
}

int load_swap_dbs(uint8_t a, uint8_t b)
{
    struct load_eviction *eviction = load_eviction_current;

    if (!load_has_evicted()) return 0;
    uint32_t kinds = LOAD_RELAXED(eviction->kinds);
    uint32_t moved = (kinds >> 2 * a & 3) << 2 * b | (kinds >> 2 * b & 3) << 2 * a;

    __atomic_fetch_or(&eviction->kinds, moved, __ATOMIC_RELAXED);
    return (moved & ~evictable_kinds(eviction->store)) == 0 ? 0 : lose_protected();
}

bool load_is_usable(const struct load_eviction *eviction)
{
    return !LOAD_RELAXED(eviction->is_unusable) &&
           (LOAD_RELAXED(eviction->kinds) & ~evictable_kinds(eviction->store)) == 0;
}

void load_note_object(uint64_t ends_ms, uint64_t key_expires_ms)
{
    if (load_eviction_current != NULL && ends_ms != 0 && key_expires_ms == 0)
        STORE_RELAXED(load_eviction_current->has_ending_objects, true);
}
