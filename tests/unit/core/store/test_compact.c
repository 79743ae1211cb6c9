/* These tests check that compaction returns memory, and that it changes nothing but addresses. */
#include <sys/mman.h>
#include <sys/param.h>
#include <unistd.h>

#include "core/store/access.h"
#include "core/store/compact.h"
#include "tests/unit/core/store/logged_kit.h"
#include "tests/unit/plugins/eviction/policies.h"

#define MIB (1u << 20)

static char pattern[70000];

static void set_key(struct store *store, uint32_t i, size_t bytes, uint64_t expires_ms)
{
    struct named_key named;
    struct store_key *key = make(store, i, 0, &named);

    partition_lock(key->partition, NOW_MS);
    struct store_put what = {
        .value = slice_of(pattern + i % 251, bytes), .expires_ms = expires_ms, .old = partition_find(key, STORE_WRITE)};
    int rc = partition_put(key, &what, NULL);

    ASSERT(rc == 0 || rc == LOOM_E_NOSPACE);
    partition_unlock(key->partition);
    store_finish_write(store, NOW_MS);
}

/* use_key() reads or deletes a key. It returns a number that describes the state of the key. */
static uint64_t use_key(struct store *store, uint32_t i, bool deletes)
{
    struct named_key named;
    struct store_key *key = make(store, i, 0, &named);
    uint64_t state = 0;

    partition_lock(key->partition, NOW_MS);
    loom_entry *e = partition_find(key, STORE_READ);

    if (e != NULL) {
        const struct stored_value v = entry_value(e);

        ASSERT(memcmp(v.at, pattern + i % 251, v.bytes) == 0);
        state = (v.bytes + 1) << 16 | (uint64_t)e->touch << 8;
        if (key->partition->tracks_access) state |= access_get(key->partition, e).count;
        if (deletes) partition_remove(key, e);
    }
    partition_unlock(key->partition);
    return state;
}

static struct store *open_store(const char *policy, struct store_settings settings)
{
    settings.inline_max = 16384;
    settings.hash_seed = 1;
    struct store *store = store_kit_open(policy, &settings, NULL);

    cr_assert_not_null(store);
    for (uint32_t i = 0; i < store->n_partitions; i++) random_seed(&store->partitions[i].random, i);
    for (size_t i = 0; i < sizeof pattern; i++) pattern[i] = (char)(i * 7 + i / 256);
    return store;
}

static struct compact_stats stats_of(const struct store *store)
{
    struct compact_stats stats;

    store_compact_stats(store, &stats);
    return stats;
}

/* ---- the model ------------------------------------------------------------------------------- */

#define MODEL_KEYS 2500
#define MODEL_STEPS 16000

/* Small entries share the size class of the index's overflow buckets in every other phase. */
static size_t drifting_bytes(struct random *random, uint32_t step)
{
    static const size_t sizes[] = {36, 300, 36, 1500, 36, 5000, 36, 100};

    if (random_below(random, 100) == 0) return 17000;
    return sizes[step / 2000 % 8] + random_below(random, 4);
}

ParameterizedTestParameters(compact, changes_neither_data_nor_eviction_order)
{
    static struct policy_name names[] = POLICY_NAMES;

    return cr_make_param_array(struct policy_name, names, N_POLICIES);
}

/* Two stores receive the same operations, and only the second compacts. The item limit keeps the index nearly full. */
ParameterizedTest(struct policy_name *policy, compact, changes_neither_data_nor_eviction_order)
{
    struct store_settings settings = {.n_partitions = 1, .max_items = 610, .track_access = true};
    struct store *stores[2] = {open_store(policy->text, settings), open_store(policy->text, settings)};
    struct random random;

    random_seed(&random, 5);
    store_set_compact(stores[1], STORE_COMPACT_EAGER);
    for (uint32_t step = 0; step < MODEL_STEPS; step++) {
        uint32_t i = (uint32_t)random_below(&random, 1 + random_below(&random, MODEL_KEYS));
        uint64_t dice = random_below(&random, 100), states[2] = {0};
        size_t bytes = drifting_bytes(&random, step);

        for (int k = 0; k < 2; k++) {
            if (dice < 50) set_key(stores[k], i, bytes, i % 3 ? 0 : 2 * NOW_MS + step);
            else states[k] = use_key(stores[k], i, dice >= 85);
        }
        if (states[0] != states[1]) cr_assert_fail("%s: key %u differs in step %u", policy->text, i, step);
        if (random_below(&random, 20) == 0) store_compact(stores[1], 0, 1, NOW_MS + step * 10);
        if (step % 1000 == 999) cr_assert(store_kit_verify(stores[1]));
    }
    cr_assert_eq(store_used_bytes(stores[0]), store_used_bytes(stores[1]));
    cr_assert_gt(stats_of(stores[1]).n_moved, 500);
    store_close(stores[0]);
    store_close(stores[1]);
}

/* ---- resident memory ------------------------------------------------------------------------- */

/* resident_bytes() asks the kernel, so that the test does not rely on the arena's own count. */
static uint64_t resident_bytes(const struct store *store)
{
    size_t page = (size_t)getpagesize();
    uint64_t bytes = 0;
    size_t n = 0;

    for (uint32_t i = 0; i < store->n_partitions; i++) {
        cr_assert_eq(store->partitions[i].arena.base, store->partitions[0].arena.base);
        n = MAX(n, (size_t)store->partitions[i].arena.end_slot * (128 << 10) / page);
    }
    unsigned char *pages = malloc(n + 1);

    cr_assert_eq(mincore(store->partitions[0].arena.base, n * page, pages), 0);
    for (size_t k = 0; k < n; k++) bytes += (pages[k] & 1) * page;
    free(pages);
    return bytes;
}

Test(compact, writers_keep_up_without_a_timer)
{
    struct store *store = open_store(
        "random", (struct store_settings){.n_partitions = 16, .max_memory = 16 * MIB, .compact = STORE_COMPACT_ON});
    static const size_t sizes[] = {200, 900, 3000, 0};
    uint32_t key = 0;

    for (int phase = 0; phase < 4; phase++) {
        for (size_t written = 0, bytes; written < 32 * MIB; written += bytes + 24) {
            bytes = sizes[phase] != 0 ? sizes[phase] : key * 7919u % 16000;
            set_key(store, key++, bytes, 0);
            if (key % 512 == 0) cr_assert_lt(resident_bytes(store), 26 * MIB, "in phase %d", phase);
        }
    }
    cr_assert(store_kit_verify(store));
    store_close(store);
}

Test(compact, a_steady_workload_moves_nothing)
{
    struct store *store = open_store(
        "random", (struct store_settings){.n_partitions = 16, .max_memory = 8 * MIB, .compact = STORE_COMPACT_ON});

    for (uint32_t i = 0; i < 80000; i++) set_key(store, i, 100 + i * 7919u % 400, 0);
    cr_assert_not(store_compact(store, 0, 1, NOW_MS));
    cr_assert_eq(stats_of(store).cpu_ns, 0);
    store_close(store);
}

Test(compact, a_mass_deletion_returns_the_arena_and_the_index)
{
    struct store *store = open_store("lru", (struct store_settings){.n_partitions = 1});

    for (uint32_t i = 0; i < 120000; i++) set_key(store, i, 200, 0);
    for (uint32_t i = 0; i < 120000; i++) use_key(store, i, i % 50 != 0);
    cr_assert_not(store_compact(store, 0, 1, NOW_MS), "compaction is off");
    cr_assert_gt(resident_bytes(store), 24 * MIB);
    store_set_compact(store, STORE_COMPACT_ON);
    store_tick(store, 0, NOW_MS, 0);
    while (store_compact(store, 0, 1, NOW_MS)) continue;
    cr_assert_lt(resident_bytes(store), 8 * MIB);
    cr_assert_leq(store->partitions[0].keys.of[0]->bits, 11);
    for (uint32_t i = 0; i < 120000; i += 50) cr_assert_neq(use_key(store, i, false), 0);
    cr_assert(store_kit_verify(store));
    store_close(store);
}
