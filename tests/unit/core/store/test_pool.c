/* This file runs random operations on databases that have limits and policies of their own. It recounts each pool from
 * its entries, and checks that no operation evicts from, or is refused because of, another database's pool. */
#include <criterion/criterion.h>
#include <sched.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "core/plugin/registry.h"
#include "core/store/compact.h"
#include "core/store/effects.h"
#include "core/store/flush.h"
#include "core/store/store_private.h"
#include "plugins/internal/tiering/tier.h"
#include "tests/kit/store_kit.h"

#define DBS 5
#define KEYS 700
#define STEPS 25000
#define AUDIT_STEPS 101
#define PARTITIONS 4
#define NODE_BYTES (2 << 20)
#define VALUE_BYTES_MAX 40000

static const char *const policies[] = {"none", "none",   "wtinylfu", "s3fifo", "lru",          "lru_sampled",
                                       "arc",  "random", "gdsf",     "lirs",   "volatile-lru", "volatile-ttl"};

struct model {
    struct store *store;
    struct random random;
    uint64_t now_ms;
    uint64_t limits[STORE_DBS];
    /* For each logical database and key, 0 if it is absent, or else 1 plus the length of its value. */
    uint32_t lengths[DBS][KEYS];
    /* True if the key was in a pool that may evict since it was last found. Any other key must still exist. */
    bool is_exposed[DBS][KEYS];
    uint64_t n_refused, n_swaps, n_rollbacks, n_large;
};

static char value[VALUE_BYTES_MAX];

static uint64_t draw(struct model *m, uint64_t n) { return random_below(&m->random, n); }

static struct pool_usage usage_of(const struct pool *pool) { return pool_usage(pool, 0, PARTITIONS); }

static void make_key(const struct model *m, uint8_t db, uint32_t i, char name[16], struct store_key *ret)
{
    store_key_make(m->store, slice_of(name, (size_t)snprintf(name, 16, "%u", i)), db, ret);
}

/* ---- the audit ------------------------------------------------------------------------------- */

struct recount {
    struct partition *p;
    int64_t bytes[STORE_POOLS], items[STORE_POOLS], n_expiring[STORE_POOLS];
};

static void recount_entry(void *arg, loom_entry *e)
{
    struct recount *r = arg;
    uint32_t pool = store_pool(r->p->store, store_db_logical(r->p->store, loom_entry_db(e)))->index;

    r->bytes[pool] += (int64_t)entry_charge(e) + (pool != POOL_SHARED ? POOL_KEY_BYTES : 0);
    r->items[pool]++;
    r->n_expiring[pool] += (e->size_flags & ENTRY_EXPIRES) != 0;
    if (pool != POOL_SHARED && entry_is_cold(e)) cr_assert_fail("an entry of pool %u is cold", pool);
}

/* audit_partition() returns the memory that no pool counts. */
static int64_t audit_partition(struct partition *p, int64_t granted[STORE_POOLS])
{
    struct recount r = {.p = p};
    int64_t used = 0, prepaid = 0;
    uint64_t cursor = 0;

    do cursor = key_index_scan(&p->keys, cursor, recount_entry, &r);
    while (cursor != 0);
    POOLS_EACH (i, store_pools(p->store)) {
        const struct pool_part *part = p->parts[i];

        cr_assert(part->bytes.used - part->fixed_bytes == r.bytes[i] && part->items.used == r.items[i] &&
                      (int64_t)part->n_expiring == r.n_expiring[i] && part->fixed_bytes >= 0,
                  "pool %u counts %ld bytes in %ld entries, but has %ld in %ld", i,
                  part->bytes.used - part->fixed_bytes, part->items.used, r.bytes[i], r.items[i]);
        used += part->bytes.used;
        granted[i] += part->bytes.granted;
    }
    /* The pools count more than the partition uses only if the own pools pay more than the index costs. */
    if (p->common_bytes < 0) prepaid = -p->common_bytes;
    return (int64_t)p->stats.used_bytes + prepaid - used;
}

static void audit(struct model *m)
{
    int64_t granted[STORE_POOLS] = {0}, limits = 0, flushed = 0;
    struct partition_set all = {{0}};

    partition_set_all(&all, m->store);
    partition_set_lock(&all, m->store, m->now_ms);
    for (uint32_t i = 0; i < PARTITIONS; i++) flushed += audit_partition(store_partition(m->store, i), granted);
    cr_assert_eq(flushed, store_extensions(m->store)->flushed_bytes);
    POOLS_EACH (i, store_pools(m->store)) {
        const struct pool *pool = store_pool_at(m->store, i);

        cr_assert_eq(granted[i] + pool->free_bytes, pool->max_bytes, "the quotas of pool %u do not add up", i);
        limits += pool->max_bytes;
    }
    cr_assert_eq(limits, NODE_BYTES);
    partition_set_unlock(&all, m->store);
    if (!store_has_tier(m->store)) cr_assert(store_kit_verify(m->store));
}

/* ---- operations on keys ---------------------------------------------------------------------- */

/* may_evict() goes by the chosen policy, which a partition may begin to use at any later step of a swap. */
static bool may_evict(const struct model *m, uint8_t db)
{
    return strcmp(store_pool(m->store, db)->plugin->name, "none") != 0;
}

static void expose_keys(struct model *m)
{
    for (uint8_t db = 0; db < DBS; db++)
        if (may_evict(m, db)) memset(m->is_exposed[db], true, sizeof m->is_exposed[db]);
}

/* find_checked() looks a key up and compares it with the model. */
static loom_entry *find_checked(struct model *m, uint8_t db, uint32_t i, const struct store_key *key)
{
    loom_entry *e = partition_find(key, STORE_READ);

    if (e == NULL && m->is_exposed[db][i]) m->lengths[db][i] = 0;
    if ((e != NULL ? 1 + value_bytes(e) : 0) != m->lengths[db][i])
        cr_assert_fail("key %u of database %u is %s", i, db, e != NULL ? "wrong" : "lost");
    m->is_exposed[db][i] = may_evict(m, db);
    return e;
}

/* admit() measures a write and makes space for it if it is large, as the executor does. */
static int admit(struct model *m, const struct store_key *key, uint64_t bytes)
{
    struct dry_run dry;

    dry_run_init(&dry);
    partition_lock(key->partition, m->now_ms);
    key->partition->dry_run = &dry;
    partition_put(key, &(struct store_put){.value = {value, bytes}, .old = partition_find(key, STORE_PEEK)}, NULL);
    key->partition->dry_run = NULL;
    partition_unlock(key->partition);
    m->n_large++;
    return dry_run_admit(m->store, &dry, m->now_ms);
}

static void use_key(struct model *m, uint8_t db, uint32_t i)
{
    uint64_t dice = draw(m, 100), bytes = draw(m, 40) == 0 ? draw(m, VALUE_BYTES_MAX) : draw(m, 1500);
    uint64_t expires_ms = draw(m, 2) ? 0 : UINT32_MAX + draw(m, 1000);
    struct store_key key;
    char name[16], *at;

    make_key(m, db, i, name, &key);
    int rc = dice < 55 && bytes > 1500 ? admit(m, &key, bytes) : 0;

    partition_lock(key.partition, m->now_ms);
    loom_entry *e = find_checked(m, db, i, &key);

    if (dice < 55 && rc == 0)
        rc =
            partition_put(&key, &(struct store_put){.value = {value, bytes}, .expires_ms = expires_ms, .old = e}, NULL);
    else if (dice >= 55 && dice < 65) rc = partition_edit(&key, e, ++bytes, &at);
    else if (dice >= 65 && dice < 72 && e != NULL) rc = partition_expire(&key, e, expires_ms, NULL);
    else if (dice >= 72 && dice < 80 && e != NULL) partition_remove(&key, e), m->lengths[db][i] = 0;
    if (dice < 65 && rc == 0) m->lengths[db][i] = 1 + (uint32_t)bytes;
    partition_unlock(key.partition);
    if (rc == 0) return;
    const struct pool *pool = store_pool(m->store, db);

    /* Partitions keep a small reserve, so a write may be refused slightly below the limit. */
    if (rc != LOOM_E_NOSPACE || usage_of(pool).bytes + (int64_t)bytes < pool->max_bytes - pool->max_bytes / 8 ||
        pool_part_at(pool, 0)->evicts == EVICTS_ALL)
        cr_assert_fail("database %u refused %lu bytes with error %d", db, bytes, rc);
    m->n_refused++;
}

/* settle() enforces the limits, and checks that each pool that can evict any key is within its limit. */
static void settle(struct model *m)
{
    store_finish_write(m->store, m->now_ms);
    while (tier_is_behind(m->store)) sched_yield(), store_rebalance(m->store, m->now_ms);
    POOLS_EACH (i, store_pools(m->store)) {
        const struct pool *pool = store_pool_at(m->store, i);

        if (pool_part_at(pool, 0)->evicts == EVICTS_ALL && (i != POOL_SHARED || !store_has_tier(m->store)) &&
            store_swap_left(m->store) == 0 && LOAD_RELAXED(pool->free_bytes) < 0)
            cr_assert_fail("pool %u is %ld bytes over its limit", i, -pool->free_bytes);
    }
}

/* use_key_alone() checks that an operation leaves the own pools of all other databases as they were. */
static void use_key_alone(struct model *m)
{
    uint8_t db = (uint8_t)draw(m, DBS);
    struct pool_usage before[DBS];
    bool is_settled[DBS], has_flushed = store_extensions(m->store)->flushed_bytes > 0;

    for (uint8_t k = 0; k < DBS; k++) {
        before[k] = usage_of(store_pool(m->store, k));
        is_settled[k] = k != db && m->limits[k] != 0 && pool_has_space(store_pool(m->store, k), 0);
    }
    use_key(m, db, (uint32_t)draw(m, KEYS));
    settle(m);
    for (uint8_t k = 0; k < DBS; k++) {
        struct pool_usage after = usage_of(store_pool(m->store, k));

        /* Any write may free flushed entries, and the arrays of their policy then shrink. */
        if (has_flushed && after.bytes < before[k].bytes) after.bytes = before[k].bytes;
        if (is_settled[k] && memcmp(&before[k], &after, sizeof after) != 0)
            cr_assert_fail("an operation in database %u changed the pool of database %u", db, k);
    }
}

/* ---- operations on databases ----------------------------------------------------------------- */

static void swap_in_model(struct model *m, uint8_t a, uint8_t b)
{
    for (uint32_t i = 0; i < KEYS; i++) {
        uint32_t length = m->lengths[a][i];
        bool is_exposed = m->is_exposed[a][i];

        m->lengths[a][i] = m->lengths[b][i], m->is_exposed[a][i] = m->is_exposed[b][i];
        m->lengths[b][i] = length, m->is_exposed[b][i] = is_exposed;
    }
    m->n_swaps += store_pool(m->store, a) != store_pool(m->store, b);
}

/* roll_back_some() writes to several databases, flushes and swaps them, and then takes all of that back. */
static void roll_back_some(struct model *m)
{
    struct effects own = {0};
    struct effects_savepoint savepoint;

    effects_begin(&savepoint, &own, m->store);
    for (int n = 0; n < 40; n++) {
        struct store_key key;
        char name[16];

        if (draw(m, 40) == 0) store_flush(m->store, 0, PARTITIONS, (int)draw(m, DBS + 1) - 1, false);
        if (n == 20) store_swap_dbs(m->store, (uint8_t)draw(m, DBS), (uint8_t)draw(m, DBS));
        make_key(m, (uint8_t)draw(m, DBS), (uint32_t)draw(m, KEYS), name, &key);
        struct store_put put = {.value = {value, draw(m, 3000)}, .old = partition_find(&key, STORE_PEEK)};

        if (put.old != NULL && draw(m, 4) == 0) partition_remove(&key, put.old);
        else partition_put(&key, &put, NULL);
    }
    cr_assert(effects_roll_back(&savepoint));
    effects_end(&savepoint);
    effects_free(&own);
    m->n_rollbacks++;
}

static void change_databases(struct model *m)
{
    uint8_t a = (uint8_t)draw(m, DBS), b = (uint8_t)draw(m, DBS);
    struct partition_set all = {{0}};
    uint64_t dice = draw(m, 100);

    partition_set_all(&all, m->store);
    partition_set_lock(&all, m->store, m->now_ms);
    if (dice < 40) {
        store_swap_dbs(m->store, a, b);
        swap_in_model(m, a, b);
    } else if (dice < 90) {
        roll_back_some(m);
    } else {
        store_flush(m->store, 0, PARTITIONS, dice < 98 ? a : -1, false);
        if (dice < 98) memset(m->lengths[a], 0, sizeof m->lengths[a]);
        else memset(m->lengths, 0, sizeof m->lengths);
    }
    partition_set_unlock(&all, m->store);
}

/* change_settings() gives a database another policy, and perhaps another limit or none. */
static void change_settings(struct model *m, uint8_t db)
{
    const struct store_policy choice = store_kit_policy(policies[draw(m, sizeof policies / sizeof *policies)]);

    if (draw(m, 5) == 0) {
        cr_assert_eq(store_swap_policy(m->store, &choice, NULL), 0);
        return;
    }
    cr_assert_eq(pool_set_policy(store_pool_at(m->store, db + 1u), &choice, NULL), 0);
    if (m->limits[db] != 0 && draw(m, 2) == 0) return;
    m->limits[db] = draw(m, 3) == 0 ? 0 : NODE_BYTES / 10 + draw(m, NODE_BYTES / 16);
    store_set_pools(m->store, NODE_BYTES, m->limits);
}

static void run_model(struct store *store, uint64_t seed)
{
    static struct model model;
    struct model *m = &model;
    struct partition_stats stats;

    *m = (struct model){.store = store, .now_ms = 1000};
    random_seed(&m->random, seed);
    for (uint8_t db = 0; db < DBS; db++) change_settings(m, db), expose_keys(m);
    for (uint32_t step = 0; step < STEPS; step++) {
        uint64_t dice = draw(m, 1000);

        m->now_ms += draw(m, 4);
        if (dice < 3) change_settings(m, (uint8_t)draw(m, DBS));
        else if (dice < 7) change_databases(m);
        else if (dice < 20) store_swap_step(store, (uint32_t)draw(m, PARTITIONS), m->now_ms);
        else if (dice < 25) store_compact(store, 0, 1, m->now_ms);
        else if (dice < 30) store_tick(store, (uint32_t)draw(m, PARTITIONS), m->now_ms, 0);
        else if (dice < 32) flush_reclaim(store, (uint32_t)draw(m, PARTITIONS), PARTITIONS);
        else use_key_alone(m);
        if (dice < 7) expose_keys(m);
        if (dice < 7 || step % AUDIT_STEPS == 0) audit(m);
    }
    store_stats(store, &stats);
    cr_assert(stats.evictions > 0 && m->n_refused > 0 && m->n_swaps > 0 && m->n_rollbacks > 0 && m->n_large > 0,
              "the run missed a case: %lu evictions, %lu refusals", stats.evictions, m->n_refused);
    store_close(store);
}

static struct store *open_store(void)
{
    const struct store_settings settings = {.n_partitions = PARTITIONS,
                                            .max_memory = NODE_BYTES,
                                            .inline_max = 16384,
                                            .compact = STORE_COMPACT_EAGER,
                                            .hash_seed = 1};

    return store_kit_open("sieve", &settings, NULL);
}

Test(pool, random_operations_keep_the_accounts_and_the_isolation)
{
    for (uint64_t seed = 1; seed <= 3; seed++) run_model(open_store(), seed);
}

static void ignore_wakeup(void *arg) { (void)arg; }

Test(pool, random_operations_with_a_storage_tier)
{
    static const uint64_t now_ms = 1;
    struct tier_settings settings = {
        .now_ms = &now_ms, .max_stored_bytes = 64 << 20, .n_readers = 1, .timeout_ms = 600000, .woken = ignore_wakeup};
    struct store *store = open_store();
    struct registry *registry;
    struct error error;
    char path[4096];

    snprintf(path, sizeof path, "%s/tests/fixtures", getenv("LOOM_BUILD_DIR"));
    cr_assert(registry_create(path, &registry, &error) == 0 && registry_load(registry, "moody.so", &error) == 0 &&
                  registry_find(registry, PLUGIN_STORAGE, "moody", &settings.backend, &error) == 0 &&
                  tier_open(store, &settings, &error) == 0 && tier_start(store, &error) == 0,
              "%s", error.text);
    run_model(store, 4);
    registry_destroy(registry);
}

/* The sampling policies draw from the index of the whole partition, in which a small pool's keys are rare. */
Test(pool, a_small_pool_finds_its_victims_among_many_other_keys)
{
    struct model *m = &(struct model){.now_ms = 1000, .limits = {[1] = 64 << 10}};
    const struct store_policy sampled = store_kit_policy("random");

    m->store = store_kit_open("none", &(struct store_settings){.n_partitions = 1, .inline_max = 16384}, NULL);
    cr_assert_eq(pool_set_policy(store_pool_at(m->store, 2), &sampled, NULL), 0);
    store_set_pools(m->store, 0, m->limits);
    for (uint32_t i = 0; i < 200030; i++) {
        uint8_t db = i >= 200000;
        struct store_key key;
        char name[16];

        make_key(m, db, i, name, &key);
        partition_lock(key.partition, m->now_ms);
        int rc = partition_put(&key, &(struct store_put){.value = {value, db ? 30000 : 1}}, NULL);

        partition_unlock(key.partition);
        if (rc != 0 || !pool_has_space(store_pool(m->store, 1), 0)) cr_assert_fail("key %u: error %d", i, rc);
    }
    cr_assert_eq(store_db_items(m->store, 0, NULL), 200000);
    store_close(m->store);
}

static int put_small(struct model *m, uint8_t db, uint32_t i)
{
    struct store_key key;
    char name[16];

    make_key(m, db, i, name, &key);
    partition_lock(key.partition, m->now_ms);
    int rc = partition_put(&key, &(struct store_put){.value = {value, 1}}, NULL);

    partition_unlock(key.partition);
    store_rebalance(m->store, m->now_ms);
    return rc;
}

Test(pool, kept_databases_displace_the_others_and_then_refuse_writes)
{
    struct model *m = &(struct model){.now_ms = 1000};
    uint32_t n = 100;

    m->store = store_kit_open("lru", &(struct store_settings){.n_partitions = PARTITIONS, .max_items = 1000}, NULL);
    store_keep_dbs(m->store, 1u << 1);
    for (uint32_t i = 0; i < 3000; i++) cr_assert_eq(put_small(m, i < n, i), 0);
    cr_assert_eq(store_db_items(m->store, 1, NULL), n);
    while (n < 2000 && put_small(m, 1, n) == 0) n++;
    cr_assert(n <= 1000 && store_db_items(m->store, 1, NULL) == n && store_db_items(m->store, 0, NULL) == 0);
    store_keep_dbs(m->store, 0);
    cr_assert(put_small(m, 0, 0) == 0 && store_kit_verify(m->store));
    store_close(m->store);
}

/* A swap step lasts half a millisecond, which is far too short to move all these keys. */
Test(pool, none_takes_effect_during_an_earlier_swap)
{
    struct model *m = &(struct model){.now_ms = 1000};
    const struct store_policy sieve = store_kit_policy("sieve"), none = store_kit_policy("none");
    const uint32_t n = 200000;

    m->store = store_kit_open("lru", &(struct store_settings){.n_partitions = 1, .max_items = n}, NULL);
    for (uint32_t i = 0; i < n; i++)
        if (put_small(m, 0, i) != 0) cr_assert_fail("key %u was refused", i);
    cr_assert(store_swap_policy(m->store, &sieve, NULL) == 0 && store_swap_policy(m->store, &none, NULL) == 0);
    cr_assert_eq(put_small(m, 0, n), LOOM_E_NOSPACE);
    store_close(m->store);
}
