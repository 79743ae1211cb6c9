/* This file implements dry runs and the admission of large writes (see dry_run.h). */
#include "core/store/dry_run.h"

#include "core/base/mem.h"
#include "core/store/store_private.h"

/* 1/64 of the limit is kept as a margin, because a policy's ghost list grows while it evicts. */
#define MARGIN_PARTS 64
/* Keys stay protected long enough to apply the write and to evict any excess over the limit. */
#define PROTECTED_MS 5000
/* This limit keeps the sum over the commands of a transaction from overflowing. */
#define RESERVE_BYTES_MAX (1ull << 40)

thread_local uint32_t dry_run_owed_pools;

/* ---- counting -------------------------------------------------------------------------------- */

static int64_t dry_run_charge(const loom_entry *e)
{
    return e != NULL ? (int64_t)entry_charge(e) : 0;
}

/* dry_run_add() records growth in the pool of a key, and the size that the key already had. */
static void dry_run_add(const struct store_key *key, int64_t grown, int64_t existing)
{
    struct dry_run *dry = key->partition->dry_run;
    const struct pool *pool = pool_of_key(key);
    struct dry_run_size *size = &dry->sizes[pool->index];

    if (!(dry->pools & pool->bit)) *size = (struct dry_run_size){0};
    dry->pools |= pool->bit;
    size->bytes += grown;
    size->whole_bytes += grown + existing;
}

/* dry_run_key() finds or adds the record for a key. It returns NULL if the table is full. */
static struct dry_run_key *dry_run_key(const struct store_key *key, const loom_entry *e)
{
    struct dry_run *dry = key->partition->dry_run;

    for (uint32_t i = 0; i < dry->n_keys; i++)
        if (dry->keys[i].hash == key->key.hash) return &dry->keys[i];
    if (dry->n_keys == DRY_RUN_KEYS) return NULL;
    struct dry_run_key *added = &dry->keys[dry->n_keys++];

    *added = (struct dry_run_key){key->key.hash, dry_run_charge(e), pool_of_key(key)->index};
    dry_run_add(key, 0, added->charge);
    return added;
}

loom_entry *dry_run_found(const struct store_key *key, loom_entry *e)
{
    if (e == NULL || entry_expired(e, key->partition->now_ms)) return NULL;
    dry_run_key(key, e);
    return e;
}

/* dry_run_charge_of() returns the memory charged for an entry of this size, before compression. */
static int64_t dry_run_charge_of(const struct store *s, size_t head, uint64_t bytes, uint8_t kind)
{
    size_t used = sizeof(struct blob) + bytes, blob = mem_charge_of(used);

    if (bytes <= store_inline_max(s, kind)) return (int64_t)arena_charge(head + bytes);
    if (kind >= ENTRY_TYPE_PACKED) blob -= blob_trimmable_bytes(bytes, blob - used);
    return (int64_t)(arena_charge(head + sizeof(struct blob *)) + blob);
}

void dry_run_put(const struct store_key *key, const loom_entry *old, uint64_t bytes, uint8_t kind,
                 bool expires)
{
    struct partition *p = key->partition;
    struct dry_run *dry = p->dry_run;
    struct dry_run_key *known = dry_run_key(key, old);
    int64_t was = known != NULL ? known->charge : dry_run_charge(old);
    size_t head = sizeof(loom_entry) + key->key.bytes + (expires ? sizeof(uint64_t) : 0);
    int64_t charge = dry_run_charge_of(p->store, head, bytes, kind);

    dry->n_changes++;
    dry_run_add(key, charge - was, 0);
    if (known != NULL) known->charge = charge;
}

void dry_run_grow(const struct store_key *key, const loom_entry *e, uint64_t bytes)
{
    struct dry_run *dry = key->partition->dry_run;
    struct dry_run_key *known = dry_run_key(key, e);

    if (known != NULL ? known->charge == 0 : e == NULL) {
        dry_run_put(key, e, bytes, ENTRY_TYPE_STRING, false);
        return;
    }
    dry->n_changes++;
    dry_run_add(key, (int64_t)bytes, 0);
    if (known != NULL) known->charge += (int64_t)bytes;
}

void dry_run_attach_all(struct store *store, const struct partition_set *set, struct dry_run *dry)
{
    for (uint32_t word = 0; word < STORE_PARTITIONS_MAX / 64; word++)
        for (uint64_t bits = set->bits[word]; bits != 0; bits &= bits - 1)
            store->partitions[word * 64 + (uint32_t)__builtin_ctzll(bits)].dry_run = dry;
}

/* ---- large writes ---------------------------------------------------------------------------- */

bool protected_keys_has(const struct pool *pool, uint64_t hash)
{
    for (uint32_t i = LOAD_RELAXED(pool->protected_keys.n); i > 0; i--)
        if (LOAD_RELAXED(pool->protected_keys.hashes[i - 1]) == hash) return true;
    return false;
}

struct victim_search {
    struct pool_part *part;
    int64_t lacking_bytes;
};

static void count_victim(void *arg, loom_entry *e)
{
    struct victim_search *search = arg;
    struct partition *p = search->part->partition;

    if (part_of_entry(p, e) == search->part && !entry_is_kept(p->store, e) &&
        (search->part->evicts == EVICTS_ALL || (e->size_flags & ENTRY_EXPIRES)))
        search->lacking_bytes -= (int64_t)entry_charge(e);
}

/* has_victims() returns false if only some keys may be evicted, and they hold less than `bytes`. It
 * scans the keys until it has found enough, so it lets a small excess pass. */
static bool has_victims(const struct pool *pool, int64_t bytes)
{
    struct victim_search search = {pool_part_at(pool, 0), bytes};

    if (bytes <= LOAD_RELAXED(pool->large_bytes) ||
        (LOAD_RELAXED(search.part->evicts) == EVICTS_ALL &&
         LOAD_RELAXED(pool->store->kept_dbs) == 0))
        return true;
    for (uint32_t i = 0; i < pool->store->n_partitions && search.lacking_bytes > 0; i++) {
        struct partition *p = (search.part = pool_part_at(pool, i))->partition;
        uint64_t cursor = 0;

        do {
            store_lock(&p->lock);
            cursor = key_index_scan(&p->keys, cursor, count_victim, &search);
            pthread_mutex_unlock(&p->lock);
        } while (cursor != 0 && search.lacking_bytes > 0);
    }
    return search.lacking_bytes <= 0;
}

/* dry_run_fits() returns true if the write would fit after all possible evictions. */
static bool dry_run_fits(const struct pool *pool, const struct dry_run_size *size)
{
    int64_t max = LOAD_RELAXED(pool->max_bytes), used = 0, fixed = 0;

    for (uint32_t i = 0; i < pool->store->n_partitions; i++) {
        struct pool_part *part = pool_part_at(pool, i);

        used += LOAD_RELAXED(part->bytes.used);
        fixed += LOAD_RELAXED(part->fixed_bytes);
        if (!stall_lock_or_skip(&part->partition->lock)) continue;
        quota_release_all(part);
        pthread_mutex_unlock(&part->partition->lock);
    }
    if (max == 0 || used + size->bytes <= max + LOAD_RELAXED(pool->grace_bytes)) return true;
    int64_t lacking_bytes = used < max ? used + size->bytes - max : size->bytes;

    return fixed + size->whole_bytes <= max - max / MARGIN_PARTS &&
           (pool_uses_tier(pool) || (pool_evicts(pool) && has_victims(pool, lacking_bytes)));
}

static void protect_keys(struct pool *pool, const struct dry_run *dry, uint64_t now_ms)
{
    uint32_t n = 0;

    for (uint32_t i = 0; i < dry->n_keys; i++) {
        if (dry->keys[i].pool != pool->index) continue;
        STORE_RELAXED(pool->protected_keys.hashes[n], dry->keys[i].hash);
        n++;
    }
    STORE_RELAXED(pool->protected_keys.n, n);
    STORE_RELAXED(pool->protected_keys.until_ms, now_ms + PROTECTED_MS);
}

void dry_run_protect(const struct store_key *key)
{
    struct pool *pool = pool_of_key(key);

    protect_keys(pool, &(struct dry_run){.n_keys = 1, .keys = {{key->key.hash, 0, pool->index}}},
                 key->partition->now_ms);
}

uint64_t dry_run_value_max(const struct store_key *key)
{
    const struct pool_part *part = key->partition->part_of[key->key.db];
    int64_t max = LOAD_RELAXED(part->pool->max_bytes);
    /* The other partitions are not locked, so this one stands for all. */
    int64_t left = max - max / MARGIN_PARTS - part->fixed_bytes * part->pool->store->n_partitions;

    if (max == 0) return UINT64_MAX;
    return (uint64_t)(left > max / 2 ? left : max / 2);
}

int dry_run_reserve(const struct store_key *key, const loom_entry *e, uint64_t bytes,
                    bool may_evict)
{
    struct partition *p = key->partition;
    struct pool_part *part = p->part_of[key->key.db];
    const struct pool *pool = part->pool;
    bool fits = bytes <= dry_run_value_max(key) && bytes <= RESERVE_BYTES_MAX;
    int64_t grown = fits ? (int64_t)bytes - dry_run_charge(e) : 0;

    if (p->dry_run != NULL) {
        /* The key is added first, because its value is not rounded up like one allocation. */
        if (grown > 0 && e == NULL) dry_run_put(key, e, 0, ENTRY_TYPE_STRING, false);
        if (grown > 0) dry_run_grow(key, e, (uint64_t)grown);
        return LOOM_E_CANCELLED;
    }
    if (!fits) return quota_refuse(part);
    if (grown <= 0) return 0;
    bool is_large = (int64_t)bytes > LOAD_RELAXED(pool->large_bytes);

    if (is_large) dry_run_protect(key);
    if (may_evict && !is_large) return partition_reserve(key, (uint64_t)grown);
    if (pool_evicts(pool) || pool_uses_tier(pool)) return 0;
    struct pool_usage used = pool_usage(pool, 0, pool->store->n_partitions);
    int64_t max_bytes = LOAD_RELAXED(pool->max_bytes), max_items = LOAD_RELAXED(pool->max_items);

    if (max_bytes != 0 && used.bytes + grown > max_bytes + LOAD_RELAXED(pool->grace_bytes))
        return quota_refuse(part);
    return e == NULL && max_items != 0 && used.items >= max_items ? quota_refuse(part) : 0;
}

int dry_run_admit(struct store *store, const struct dry_run *dry, uint64_t now_ms)
{
    uint32_t large = 0;

    POOLS_EACH (i, dry->n_changes != 0 ? dry->pools : 0) {
        const struct pool *pool = &store->pools[i];

        if (dry->sizes[i].bytes <= 0 ||
            dry->sizes[i].whole_bytes <= LOAD_RELAXED(pool->large_bytes))
            continue;
        if (!dry_run_fits(pool, &dry->sizes[i])) return pool_refuse_write(pool);
        large |= pool->bit;
    }
    POOLS_EACH (i, large) {
        protect_keys(&store->pools[i], dry, now_ms);
        flush_make_space(store, dry->sizes[i].bytes);
        if (!pool_has_space(&store->pools[i], dry->sizes[i].bytes)) dry_run_owed_pools |= 1u << i;
    }
    return 0;
}
