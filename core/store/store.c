/* This file implements the store as a whole: opening and closing, totals, databases and locks (see
 * store.h). */
#include "core/store/store.h"

#include <stdlib.h>
#include <string.h>
#include <sys/param.h>

#include "core/base/clock.h"
#include "core/base/mem.h"
#include "core/base/mutex.h"
#include "core/base/pause_point.h"
#include "core/store/effects_private.h"
#include "core/store/element_expiry.h"
#include "core/store/object.h"
#include "core/store/store_private.h"

LOOM_STATIC_ASSERT(sizeof(loom_entry) + 8 + STORE_KEY_MAX + STORE_INLINE_MAX <= ARENA_BLOCK_MAX,
                   "the largest entry must fit in an arena block");
LOOM_STATIC_ASSERT(offsetof(struct store, ext) == 0, "store_extensions() casts the store");

/* ---- callbacks for the index ----------------------------------------------------------------- */

static struct bucket *link_new(void *p)
{
    return mem_refuse(MEM_INDEX)
               ? NULL
               : arena_alloc(&((struct partition *)p)->arena, sizeof(struct bucket));
}

static void link_free(void *p, struct bucket *link)
{
    arena_free(&((struct partition *)p)->arena, link, sizeof *link);
}

static uint64_t hash_for_index(void *p, const loom_entry *e) { return entry_hash(p, e); }

/* The index's memory counts against the memory limit, like entries. */
static void charge(void *p, int64_t bytes) { quota_account_common(p, bytes); }

/* ---- opening and closing --------------------------------------------------------------------- */

static int partition_open(struct partition *p, struct store *store, uint16_t index,
                          const struct store_settings *settings, struct error *error)
{
    uint64_t seed, n_ranges = 1, address_bytes = settings->address_bytes;

    p->store = store;
    p->index = index;
    p->shared = (struct pool_part){.partition = p, .pool = &store->pools[POOL_SHARED]};
    p->parts[POOL_SHARED] = &p->shared;
    for (uint32_t db = 0; db < STORE_DBS; db++) p->part_of[db] = &p->shared;
    random_entropy(&seed, sizeof seed);
    random_seed(&p->random, seed);
    random_seed(&p->sampling.random, ~seed);
    mutex_init_adaptive(&p->lock);
    if (address_bytes == 0) address_bytes = MIN(mem_address_bytes() / 4, ARENA_RANGE_MAX);
    while (n_ranges * ARENA_RANGE_MAX < address_bytes && n_ranges < store->n_partitions)
        n_ranges *= 2;
    if (arena_open(&p->arena, index < n_ranges ? NULL : &store->partitions[index % n_ranges].arena,
                   MIN(address_bytes / n_ranges, ARENA_RANGE_MAX), error) != 0)
        return LOOM_E_NOMEM;
    p->space.base = p->arena.base;
    const struct key_index_env env = {p->space, link_new, link_free, hash_for_index, charge, p};

    key_index_open(&p->keys, &env);
    return 0;
}

static void scan_whole(struct partition *p, uint64_t tables, void (*each)(void *arg, loom_entry *e),
                       void *arg)
{
    for (uint64_t at = 0; (at = key_index_scan_tables(&p->keys, tables, at, each, arg)) != 0;)
        continue;
}

static void free_each(void *p, loom_entry *e) { entry_release(p, e); }

static void partition_close(struct partition *p)
{
    proxies_sweep(p, UINT64_MAX);
    POOLS_EACH (i, POOLS_ALL) policy_close(p->parts[i]);
    scan_whole(p, p->keys.live | p->keys.flushed, free_each, p);
    TABLES_EACH (i, p->keys.flushed) mem_free(MEM_INDEX, p->flushed[i]);
    element_expiry_clear(p);
    key_index_close(&p->keys);
    ASSERT(p->watches.n == 0);
    arena_close(&p->arena);
    for (uint32_t i = POOL_SHARED + 1; i < STORE_POOLS; i++) mem_free(MEM_OTHER, p->parts[i]);
    pthread_mutex_destroy(&p->lock);
}

struct store *store_open(const struct store_settings *settings, const struct store_policy *policy,
                         struct error *error)
{
    struct store *store = mem_zalloc(MEM_OTHER, sizeof *store);
    uint32_t n = settings->n_partitions;

    ASSERT(n > 0 && n <= STORE_PARTITIONS_MAX && (n & (n - 1)) == 0);
    ASSERT(settings->inline_max <= STORE_INLINE_MAX);
    if (store == NULL) goto no_memory;
    store->partitions = aligned_alloc(64, n * sizeof *store->partitions);
    if (store->partitions == NULL) goto no_memory;
    memset(store->partitions, 0, n * sizeof *store->partitions);
    store->slot_shift = 14 - (uint32_t)__builtin_ctz(n);
    store->hash_seed = settings->hash_seed;
    if (store->hash_seed == 0) random_entropy(&store->hash_seed, sizeof store->hash_seed);
    store->inline_max = settings->inline_max;
    store->compress = settings->compress;
    store->compact = (uint8_t)settings->compact;
    store->compress_min = settings->compress_min;
    store->max_memory = (int64_t)settings->max_memory;
    store->max_items = (int64_t)settings->max_items;
    for (uint8_t i = 0; i < STORE_DBS; i++) store->db_map[i] = i, store->pool_of[i] = store->pools;
    POOLS_EACH (i, POOLS_ALL)
        store->pools[i] = (struct pool){.store = store, .index = i, .bit = 1u << i};
    store->n_partitions = n;
    for (uint32_t i = 0; i < n; i++) {
        store->partitions[i].tracks_access = settings->track_access;
        if (partition_open(&store->partitions[i], store, (uint16_t)i, settings, error) == 0)
            continue;
        store->n_partitions = i + 1;
        store_close(store);
        return NULL;
    }
    pools_reset(store);
    if (store_swap_policy(store, policy, error) != 0) {
        store_close(store);
        return NULL;
    }
    return store;
no_memory:
    error_set(error, LOOM_E_NOMEM, "cannot create %u partitions: out of memory", n);
    mem_free(MEM_OTHER, store);
    return NULL;
}

void store_close(struct store *store)
{
    if (store == NULL) return;
    if (store_has_tier(store)) store_tier(store)->halt(store);
    for (enum mark_slot slot = 0; slot < MARK_SLOTS; slot++)
        if (store->ext.marks[slot] != NULL) store->ext.marks[slot]->close(store);
    if (store_has_tier(store)) store_tier(store)->close(store);
    for (uint32_t i = 0; i < store->n_partitions; i++) partition_close(&store->partitions[i]);
    while (objects_reclaim(UINT32_MAX)) continue;
    free(store->partitions);
    mem_free(MEM_OTHER, store);
}

/* ---- keys and databases ---------------------------------------------------------------------- */

uint32_t store_n_partitions(const struct store *store) { return store->n_partitions; }
uint32_t store_inline_max(const struct store *store, uint8_t kind)
{
    /* The arena has finer size classes than the heap. Strings prefer to be sent without a copy. */
    return kind < ENTRY_TYPE_PACKED ? store->inline_max : STORE_INLINE_MAX;
}

struct partition *store_partition(const struct store *store, uint32_t i)
{
    return &store->partitions[i];
}

struct partition *store_partition_of_slot(const struct store *store, uint16_t slot)
{
    return &store->partitions[slot >> store->slot_shift];
}

void store_set_unsharded(struct store *store, uint32_t dbs) { store->unsharded = dbs; }
void store_set_mismatched(struct store *store, uint32_t dbs)
{
    STORE_RELAXED(store->mismatched, dbs);
}
uint32_t store_unsharded(const struct store *store) { return store->unsharded; }
uint32_t store_mismatched(const struct store *store) { return LOAD_RELAXED(store->mismatched); }

/* An unsharded database is never swapped, so db may be a logical or a physical number. */
uint16_t store_slot(const struct store *store, struct loom_slice name, uint8_t db)
{
    if (__builtin_expect(store->unsharded >> db & 1, 0)) return STORE_UNSHARDED_SLOT(db);
    return hash_slot(name.data, name.len);
}

struct cross_slot_use *store_cross_slot(struct store *store, uint8_t db)
{
    return &store->cross_slot[db];
}

uint8_t store_db(const struct store *store, uint8_t logical)
{
    return __atomic_load_n(&store->db_map[logical], __ATOMIC_RELAXED);
}

uint8_t store_db_logical(const struct store *store, uint8_t physical)
{
    uint8_t logical = 0;

    while (logical < STORE_DBS - 1 && store_db(store, logical) != physical) logical++;
    return logical;
}

/* forget_versions() invalidates the WATCH versions of a database in partitions [first, first +
 * n). */
static void forget_versions(struct store *store, uint32_t first, uint32_t n, int db,
                            bool absent_too)
{
    for (struct partition *p = &store->partitions[first]; n > 0; n--, p++)
        if (p->watch_table != NULL && (n == 1 || p[1].watch_table != p->watch_table))
            p->watch_table->forget_db(p->watch_table, db, absent_too);
}

static bool pools_assign(struct store *store);

static int undo_swap(void *store, struct loom_slice dbs)
{
    store_swap_dbs(store, (uint8_t)dbs.data[0], (uint8_t)dbs.data[1]);
    return 0;
}

void store_swap_dbs(struct store *store, uint8_t a, uint8_t b)
{
    uint8_t was = store->db_map[a];

    if (a == b) return;
    if (effects_are_recorded()) {
        effects_on_undo(undo_swap, store, slice_of((const uint8_t[]){a, b}, 2));
        effects_add(effects_current,
                    &(struct effect_record){.kind = EFFECT_SWAP, .db = a, .number = b});
        hazard_mark_all(effects_current);
    }
    __atomic_store_n(&store->db_map[a], store->db_map[b], __ATOMIC_RELAXED);
    __atomic_store_n(&store->db_map[b], was, __ATOMIC_RELAXED);
    if (store->pool_of[a] != store->pool_of[b] && pools_assign(store)) pools_reset(store);
    for (uint32_t i = 0; i < store->n_partitions; i++)
        watch_swap_dbs(&store->partitions[i], store->db_map[a], store->db_map[b]);
    forget_versions(store, 0, store->n_partitions, a, true);
    forget_versions(store, 0, store->n_partitions, b, true);
    observer_changed_all(store->partitions);
}

void store_flush(struct store *store, uint32_t first, uint32_t n, int db, bool is_sync)
{
    int physical = db < 0 ? db : store_db(store, (uint8_t)db);
    uint64_t n_keys = 0;

    for (struct partition *p = &store->partitions[first]; p < &store->partitions[first + n]; p++) {
        n_keys += db < 0 ? p->stats.n_items : p->db_items[physical];
        partition_flush(p, physical, is_sync);
    }
    if (effects_are_recorded() && n_keys > 0) {
        uint64_t slots = ((uint64_t)first << 16 | n) << store->slot_shift;

        effects_add(effects_current,
                    &(struct effect_record){.kind = EFFECT_FLUSH,
                                            .db = db < 0 ? EFFECT_ALL_DBS : (uint8_t)db,
                                            .number = slots});
        hazard_mark_all(effects_current);
    }
    forget_versions(store, first, n, db, false);
    observer_changed_all(&store->partitions[first]);
}

void store_key_make(const struct store *store, struct loom_slice name, uint8_t db,
                    struct store_key *ret)
{
    store_key_make_physical(store, name, store_db(store, db), ret);
}

void store_key_make_physical(const struct store *store, struct loom_slice name, uint8_t physical,
                             struct store_key *ret)
{
    ret->slot = store_slot(store, name, physical);
    ret->partition = store_partition_of_slot(store, ret->slot);
    ret->key = (struct index_key){.at = name.data,
                                  .hash = hash_key(name.data, name.len, physical, store->hash_seed),
                                  .bytes = (uint16_t)name.len,
                                  .db = physical};
}

/* ---- moving databases between pools ---------------------------------------------------------- */

struct move {
    struct partition *p;
    uint32_t dbs; /* The mask of the physical databases that change their pool. */
};

static void move_charge(struct partition *p, const loom_entry *e, int sign)
{
    struct pool_part *part = part_of_entry(p, e);

    if (e->size_flags & ENTRY_EXPIRES) METRIC_ADD(part->n_expiring, (uint64_t)(int64_t)sign);
    quota_account(part, sign * (int64_t)entry_charge(e), sign);
}

static void detach_each(void *arg, loom_entry *e)
{
    const struct move *move = arg;

    if (!(move->dbs >> loom_entry_db(e) & 1) || (e->size_flags & ENTRY_CLAIMED)) return;
    if (flush_detach(move->p, e, LOOM_REMOVAL_CLEARED)) return;
    if (e == move->p->refused) STORE_RELAXED(move->p->refused, NULL);
    if (entry_is_cold(e)) store_tier(move->p->store)->remove_cold(move->p, e);
    else policy_remove(move->p, e, entry_hash(move->p, e), LOOM_REMOVAL_CLEARED);
    e->size_flags |= ENTRY_DETACHED;
    move_charge(move->p, e, -1);
}

static void attach_each(void *arg, loom_entry *e)
{
    const struct move *move = arg;

    if (!(e->size_flags & ENTRY_CLAIMED)) return;
    e->size_flags &= ~ENTRY_DETACHED;
    policy_insert(move->p, e, entry_hash(move->p, e));
    move_charge(move->p, e, 1);
}

/* pools_assign() moves the keys of each database into the pool of its logical number, and returns
 * true if it moved any. The caller holds all locks. */
static bool pools_assign(struct store *store)
{
    bool has_moved = false;

    for (uint32_t i = 0; i < store->n_partitions; i++) {
        struct partition *p = &store->partitions[i];
        struct pool_part *wanted[STORE_DBS];
        struct move move = {p, 0};

        for (uint32_t logical = 0; logical < STORE_DBS; logical++) {
            uint8_t db = store->db_map[logical];

            wanted[db] = p->parts[store->pool_of[logical]->index];
            if (wanted[db] != p->part_of[db] && (p->db_items[db] > 0 || p->keys.flushed != 0))
                move.dbs |= 1u << db;
        }
        if (move.dbs != 0) scan_whole(p, p->keys.live | p->keys.flushed, detach_each, &move);
        if (move.dbs != 0) quota_account_timers(p, -1);
        memcpy(p->part_of, wanted, sizeof wanted);
        if (move.dbs != 0) quota_account_timers(p, 1);
        if (move.dbs != 0) scan_whole(p, p->keys.live, attach_each, &move);
        has_moved |= move.dbs != 0;
    }
    return has_moved;
}

void store_set_db_map(struct store *store, const uint8_t physical[STORE_DBS])
{
    struct partition_set all = {{0}};

    partition_set_all(&all, store);
    partition_set_lock(&all, store, clock_unix_ms());
    for (uint32_t i = 0; i < STORE_DBS; i++) STORE_RELAXED(store->db_map[i], physical[i]);
    pools_assign(store);
    pools_reset(store);
    partition_set_unlock(&all, store);
}

void store_set_pools(struct store *store, uint64_t max_memory, const uint64_t max_bytes[STORE_DBS])
{
    struct partition_set all = {{0}};
    uint32_t own_pools = 0;

    partition_set_all(&all, store);
    partition_set_lock(&all, store, clock_unix_ms());
    STORE_RELAXED(store->max_memory, (int64_t)max_memory);
    for (uint32_t db = 0; db < STORE_DBS; db++) {
        struct pool *pool = &store->pools[max_bytes[db] != 0 ? db + 1 : POOL_SHARED];

        if (max_bytes[db] != 0) own_pools |= pool->bit;
        if (max_bytes[db] != 0) STORE_RELAXED(pool->max_bytes, (int64_t)max_bytes[db]);
        __atomic_store_n(&store->pool_of[db], pool, __ATOMIC_RELEASE);
    }
    __atomic_store_n(&store->own_pools, own_pools, __ATOMIC_RELEASE);
    pools_assign(store);
    for (uint32_t i = 0; i < store->n_partitions; i++) {
        POOLS_EACH (unused, POOLS_ALL & ~store_pools(store))
            policy_close(store->partitions[i].parts[unused]);
        partition_quiet(&store->partitions[i], false);
    }
    pools_reset(store);
    partition_set_unlock(&all, store);
}

/* ---- settings while running ------------------------------------------------------------------ */

void store_set_compress(struct store *store, enum store_compress compress, uint64_t min_bytes)
{
    __atomic_store_n(&store->compress, compress, __ATOMIC_RELAXED);
    __atomic_store_n(&store->compress_min, min_bytes, __ATOMIC_RELAXED);
}

uint64_t store_max_memory(const struct store *store)
{
    return (uint64_t)__atomic_load_n(&store->max_memory, __ATOMIC_RELAXED);
}

uint64_t store_max_items(const struct store *store)
{
    return (uint64_t)__atomic_load_n(&store->max_items, __ATOMIC_RELAXED);
}

/* ---- totals ---------------------------------------------------------------------------------- */

void store_stats(const struct store *store, struct partition_stats *ret)
{
    uint64_t *sum = (uint64_t *)(void *)ret, most_ns = 0;

    memset(ret, 0, sizeof *ret);
    for (uint32_t i = 0; i < store->n_partitions; i++) {
        const uint64_t *one = (const uint64_t *)(const void *)&store->partitions[i].stats;
        uint64_t ns = LOAD_RELAXED(store->partitions[i].stats.lock_max_ns);

        for (size_t k = 0; k < sizeof *ret / sizeof *sum; k++) sum[k] += LOAD_RELAXED(one[k]);
        if (ns > most_ns) most_ns = ns;
    }
    ret->lock_max_ns = most_ns;
}

uint64_t store_used_bytes(const struct store *store)
{
    uint64_t sum = 0;

    for (uint32_t i = 0; i < store->n_partitions; i++)
        sum += LOAD_RELAXED(store->partitions[i].stats.used_bytes);
    return sum;
}

uint64_t store_db_items(const struct store *store, uint8_t logical, uint64_t *ret_expiring)
{
    uint8_t db = store_db(store, logical);
    uint64_t n = 0, expiring = 0;

    for (uint32_t i = 0; i < store->n_partitions; i++) {
        n += LOAD_RELAXED(store->partitions[i].db_items[db]);
        expiring += LOAD_RELAXED(store->partitions[i].db_expiring[db]);
    }
    if (ret_expiring != NULL) *ret_expiring = expiring;
    return n;
}

/* ---- locks ----------------------------------------------------------------------------------- */

thread_local bool store_has_waited;

void store_lock(pthread_mutex_t *lock)
{
    if (__builtin_expect(pthread_mutex_trylock(lock) == 0, 1)) return;
    PAUSE_POINT("pause-before-lock-wait");
    stall_lock(lock);
    store_has_waited = true;
}

void partition_lock(struct partition *p, uint64_t now_ms)
{
    store_lock(&p->lock);
    p->now_ms = now_ms;
    if (__builtin_expect(p->log != NULL, 0)) logged_locked(p);
}

void partition_unlock(struct partition *p) { pthread_mutex_unlock(&p->lock); }

void partition_set_all(struct partition_set *set, const struct store *store)
{
    for (uint32_t i = 0; i < store->n_partitions; i++) partition_set_add(set, i);
}

void partition_set_lock(const struct partition_set *set, struct store *store, uint64_t now_ms)
{
    for (uint32_t w = 0; w < STORE_PARTITIONS_MAX / 64; w++)
        for (uint64_t bits = set->bits[w]; bits != 0; bits &= bits - 1)
            partition_lock(&store->partitions[w * 64 + (uint32_t)__builtin_ctzll(bits)], now_ms);
}

void partition_set_unlock(const struct partition_set *set, struct store *store)
{
    for (uint32_t w = 0; w < STORE_PARTITIONS_MAX / 64; w++)
        for (uint64_t bits = set->bits[w]; bits != 0; bits &= bits - 1)
            partition_unlock(&store->partitions[w * 64 + (uint32_t)__builtin_ctzll(bits)]);
}
