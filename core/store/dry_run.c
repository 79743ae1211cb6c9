/* This file implements dry runs and the admission of large writes (see dry_run.h). */
#include "core/store/dry_run.h"

#include "core/base/mem.h"
#include "core/store/logged.h"
#include "core/store/tier_private.h"

/* A write is large if it exceeds 1/8 of a partition's fair share of the memory limit. */
#define LARGE_PARTS 8
/* 1/64 of the limit is kept as a margin, because a policy's ghost list grows while it evicts. */
#define MARGIN_PARTS 64
/* Keys stay protected long enough to apply the write and to evict any excess over the limit. */
#define PROTECTED_MS 5000

/* ---- counting -------------------------------------------------------------------------------- */

static int64_t dry_run_charge(const loom_entry *e)
{
    return e != NULL ? (int64_t)entry_charge(e) : 0;
}

/* dry_run_key() finds or adds the record for a key. It returns NULL if the table is full. */
static struct dry_run_key *dry_run_key(const struct store_key *key, const loom_entry *e)
{
    struct dry_run *dry = key->partition->dry_run;

    for (uint32_t i = 0; i < dry->n_keys; i++)
        if (dry->keys[i].hash == key->key.hash) return &dry->keys[i];
    if (dry->n_keys == DRY_RUN_KEYS) return NULL;
    struct dry_run_key *added = &dry->keys[dry->n_keys++];

    *added = (struct dry_run_key){key->key.hash, dry_run_charge(e)};
    dry->whole_bytes += added->charge;
    return added;
}

loom_entry *dry_run_found(const struct store_key *key, loom_entry *e)
{
    if (e == NULL || entry_expired(e, key->partition->now_ms)) return NULL;
    dry_run_key(key, e);
    return e;
}

/* dry_run_charge_of() returns the memory charged for an entry of this size, before compression. */
static int64_t dry_run_charge_of(const struct store *store, size_t key_bytes, uint64_t value_bytes)
{
    size_t head = sizeof(loom_entry) + key_bytes;

    if (value_bytes <= store->inline_max) return (int64_t)arena_charge(head + value_bytes);
    return (int64_t)(arena_charge(head + sizeof(struct loom_blob *)) +
                     mem_charge_of(sizeof(struct loom_blob) + value_bytes));
}

void dry_run_put(const struct store_key *key, const loom_entry *old, uint64_t bytes, bool expires)
{
    struct partition *p = key->partition;
    struct dry_run *dry = p->dry_run;
    struct dry_run_key *known = dry_run_key(key, old);
    int64_t was = known != NULL ? known->charge : dry_run_charge(old);
    int64_t charge =
        dry_run_charge_of(p->store, key->key.bytes + (expires ? sizeof(uint64_t) : 0), bytes);

    dry->n_changes++;
    dry->items += was == 0;
    dry->bytes += charge - was;
    dry->whole_bytes += charge - was;
    if (known != NULL) known->charge = charge;
}

void dry_run_grow(const struct store_key *key, const loom_entry *e, uint64_t bytes)
{
    struct dry_run *dry = key->partition->dry_run;
    struct dry_run_key *known = dry_run_key(key, e);

    if (known != NULL ? known->charge == 0 : e == NULL) {
        dry_run_put(key, e, bytes, false);
        return;
    }
    dry->n_changes++;
    dry->bytes += (int64_t)bytes;
    dry->whole_bytes += (int64_t)bytes;
    if (known != NULL) known->charge += (int64_t)bytes;
}

void dry_run_attach_all(struct store *store, const struct partition_set *set, struct dry_run *dry)
{
    for (uint32_t word = 0; word < STORE_PARTITIONS_MAX / 64; word++)
        for (uint64_t bits = set->bits[word]; bits != 0; bits &= bits - 1)
            store->partitions[word * 64 + (uint32_t)__builtin_ctzll(bits)].dry_run = dry;
}

/* ---- large writes ---------------------------------------------------------------------------- */

int64_t dry_run_large_bytes(const struct store *store)
{
    int64_t max = METRIC_READ(store->max_memory);

    return max == 0 ? INT64_MAX : (max >> __builtin_ctz(store->n_partitions)) / LARGE_PARTS;
}

bool protected_keys_has(const struct store *store, uint64_t hash)
{
    for (uint32_t i = METRIC_READ(store->protected_keys.n); i > 0; i--)
        if (METRIC_READ(store->protected_keys.hashes[i - 1]) == hash) return true;
    return false;
}

/* dry_run_fits() returns true if the write would fit after every evictable entry had been
 * evicted. */
static bool dry_run_fits(const struct store *store, const struct dry_run *dry)
{
    int64_t max = METRIC_READ(store->max_memory), used = 0, evictable = 0;

    if (max == 0 || dry->bytes <= 0) return true;
    for (uint32_t i = 0; i < store->n_partitions; i++) {
        struct partition *p = &store->partitions[i];

        stall_lock(&p->lock);
        used += p->bytes.used;
        evictable += p->entry_bytes;
        quota_release_all(p);
        pthread_mutex_unlock(&p->lock);
    }
    if (used + dry->bytes <= max) return true;
    return (store_evicts(store) || tier_handles_limit(store)) &&
           used - evictable + dry->whole_bytes <= max - max / MARGIN_PARTS;
}

int dry_run_admit(struct store *store, const struct dry_run *dry, uint64_t now_ms)
{
    if (dry->n_changes == 0 || dry->bytes <= 0) return 0;
    if (!dry_run_fits(store, dry)) return quota_refuse_write(store->partitions);
    for (uint32_t i = 0; i < dry->n_keys; i++)
        METRIC_SET(store->protected_keys.hashes[i], dry->keys[i].hash);
    METRIC_SET(store->protected_keys.n, dry->n_keys);
    METRIC_SET(store->protected_keys.until_ms, now_ms + PROTECTED_MS);
    quota_make_space(store, dry->bytes, now_ms);
    return 0;
}
