/* These checks test an eviction policy. They apply random operations to a store, of the kinds that
 * clients and operators cause. The last check measures the policy's CPU cost and miss
 * ratio. */
#include <inttypes.h>
#include <math.h>
#include <stdio.h>

#include "core/base/clock.h"
#include "core/base/mem.h"
#include "core/store/observer.h"
#include "core/store/policy.h"
#include "core/store/store_private.h"
#include "tools/check/conformance.h"

#define KEYS 3000u
#define VERIFY_EVERY 2048u
#define CLAIMS_MAX 8u

struct model {
    const struct subject *subject;
    struct store *store;
    struct partition *p;
    struct random random;
    uint64_t now_ms;
    bool fails, swaps, weighs;
    const char *fault;
};

static struct store_key key_of(struct store *store, const uint32_t *number)
{
    struct store_key key;

    store_key_make(store, slice_of(number, sizeof *number), 0, &key);
    return key;
}

/* ---- the sum of the sizes -------------------------------------------------------------------- */

/* These functions intercept the callbacks of one policy instance, and sum env->memory_usage() as a
 * size-aware policy would. */
static struct {
    const struct policy *policy;
    struct loom_eviction_ops ops; /* The plugin's own callbacks. */
    uint64_t bytes;
} size_sum;

static uint64_t size_sum_charged(const loom_entry *e)
{
    return size_sum.policy->env.memory_usage(&size_sum.policy->instance->host, e);
}

static void size_sum_inserted(void *self, loom_entry *e, uint64_t hash)
{
    size_sum.bytes += size_sum_charged(e);
    size_sum.ops.inserted(self, e, hash);
}

static void size_sum_changed(void *self, loom_entry *e, uint64_t before)
{
    size_sum.bytes += size_sum_charged(e) - before;
    if (size_sum.ops.size_changed != NULL) size_sum.ops.size_changed(self, e, before);
}

static void size_sum_removed(void *self, loom_entry *e, uint64_t hash, enum loom_removal why)
{
    size_sum.bytes -= size_sum_charged(e);
    size_sum.ops.removed(self, e, hash, why);
}

/* Without cleared(), the host reports the removal of every entry. */
static void size_sum_begin(struct policy *policy)
{
    size_sum.policy = policy;
    size_sum.ops = policy->ops;
    size_sum.bytes = 0;
    policy->ops.inserted = size_sum_inserted;
    policy->ops.size_changed = size_sum_changed;
    policy->ops.removed = size_sum_removed;
    policy->ops.cleared = NULL;
}

static void size_sum_end(struct model *m)
{
    partition_lock(m->p, m->now_ms);
    partition_clear(m->p, -1);
    partition_unlock(m->p);
    if (size_sum.bytes != 0)
        m->fault = "the sum of memory_usage() over inserted(), size_changed() and removed() is "
                   "not 0 after the last entry was removed";
}

/* ---- random operations ----------------------------------------------------------------------- */

static uint64_t draw(struct model *m, uint64_t n) { return random_below(&m->random, n); }

static uint64_t draw_expiry(struct model *m)
{
    return draw(m, 2) ? m->now_ms + 1 + draw(m, 9000) : 0;
}

static void step_read(struct model *m, const struct store_key *key)
{
    loom_entry *e = partition_find(key, STORE_PEEK);
    uint64_t n_allocations = mem_count();

    partition_find(key, STORE_READ);
    if (e != NULL && mem_count() != n_allocations) m->fault = "a cache hit allocated memory";
}

static void step_client(struct model *m)
{
    static const char zeros[2048];
    const uint32_t number = (uint32_t)draw(m, draw(m, 2) ? KEYS / 16 : KEYS);
    const struct store_key key = key_of(m->store, &number);
    uint64_t percent = draw(m, 100);

    partition_lock(m->p, m->now_ms);
    loom_entry *e = partition_find(&key, STORE_PEEK);
    const struct store_put put = {.value = {zeros, draw(m, draw(m, 50) ? 200 : sizeof zeros)},
                                  .expires_ms = draw_expiry(m),
                                  .old = e};

    if (percent < 52) step_read(m, &key);
    else if (percent < 55) partition_record_read(&key, draw(m, 2));
    else if (percent < 88) partition_put(&key, &put, NULL);
    else if (e != NULL && percent < 94) partition_expire(&key, e, put.expires_ms, NULL);
    else if (e != NULL) partition_remove(&key, e);
    else if (draw(m, 1000) == 0) partition_clear(m->p, -1);
    partition_unlock(m->p);
    store_rebalance(m->store, m->now_ms);
}

/* step_claims() claims several victims, as a node does while a large write protects its keys. It
 * then evicts some of them, and restores the others. */
static void step_claims(struct model *m)
{
    struct loom_evict_request request = {.struct_size = sizeof request};
    uint64_t n = 0, n_wanted = 1 + draw(m, CLAIMS_MAX);
    loom_entry *claims[CLAIMS_MAX];

    partition_lock(m->p, m->now_ms);
    while (n < n_wanted && n < m->p->stats.n_items &&
           (claims[n] = partition_claim(&m->p->shared, &request)) != NULL)
        n++;
    while (n > 0) {
        uint64_t i = draw(m, n);
        loom_entry *e = claims[i];

        claims[i] = claims[--n];
        if (draw(m, 4) == 0) partition_evict(m->p, e, entry_hash(m->p, e));
        else partition_unclaim(m->p, e);
    }
    partition_unlock(m->p);
}

/* step_swap() swaps to or away from the policy under test, for all keys or only for keys with a
 * TTL. */
static void step_swap(struct model *m)
{
    const struct subject *s = m->subject;
    struct store_policy choice = {s->plugin, s->settings, s->n_settings, draw(m, 3) == 0};
    struct error error;

    if (s->plugin->kind != PLUGIN_EVICTION || draw(m, 3) == 0) {
        choice.n_settings = 0;
        if (registry_find(s->plugin->registry, PLUGIN_EVICTION, "lru", &choice.plugin, &error) != 0)
            m->fault = "cannot find the lru policy to swap with; give its directory with --path";
    }
    if (m->fault == NULL && store_swap_policy(m->store, &choice, &error) != 0)
        m->fault = "init() failed during a policy swap";
}

static void verify_model(struct model *m)
{
    const struct partition *p = m->p;
    const struct policy *policy = p->shared.policy;

    if (policy->instance->n_faults > 0 ||
        (p->shared.former != NULL && p->shared.former->instance->n_faults > 0))
        m->fault =
            "evict() returned an entry that the policy does not hold, or that is already claimed";
    else if (p->shared.former == NULL && policy->ops.verify != NULL &&
             !policy->ops.verify(policy->self, policy->n_items))
        m->fault = "verify() returned false";
}

static int run_model(struct model *m, bool claims, struct error *error)
{
    uint64_t before = mem_used(MEM_PLUGIN), i;

    if ((m->store = conformance_store_open(m->subject, NULL, KEYS / 3, 1, error)) == NULL)
        return error->code;
    m->p = store_partition(m->store, 0);
    m->now_ms = CONFORMANCE_NOW_MS;
    random_seed(&m->random, 1);
    if (m->weighs) size_sum_begin(m->p->shared.policy);
    for (i = 0; i < m->subject->n_steps / (m->weighs ? 4 : 1) && m->fault == NULL;
         i++, m->now_ms++) {
        if (m->fails && draw(m, 64) == 0) mem_fail_at(1 + draw(m, 3));
        conformance_progress();
        conformance_compact(m->store, m->now_ms);
        if (claims && draw(m, 16) == 0) step_claims(m);
        else step_client(m);
        if (draw(m, 4096) == 0)
            store_set_limits(m->store, 0, 1 + draw(m, draw(m, 8) ? KEYS / 2 : 20));
        if (m->swaps && draw(m, 4096) == 0) step_swap(m);
        if (draw(m, 64) == 0) store_swap_step(m->store, 0, m->now_ms);
        if (i % VERIFY_EVERY == 0 || m->p->shared.policy->n_faults > 0) verify_model(m);
    }
    mem_fail_at(0);
    if (m->weighs && m->fault == NULL) size_sum_end(m);
    if (m->fault != NULL)
        return error_set(error, LOOM_E_STATE, "step %" PRIu64 ": %s", i, m->fault);
    store_close(m->store);
    if (mem_used(MEM_PLUGIN) == before) return 0;
    return error_set(error, LOOM_E_STATE,
                     "memory leak: %" PRIu64 " bytes are still allocated after fini()",
                     mem_used(MEM_PLUGIN) - before);
}

/* run_models() runs one model with policy swaps, and a shorter one with the sum of the sizes. */
static int run_models(const struct subject *s, bool claims, struct error *error)
{
    int rc = run_model(&(struct model){.subject = s, .swaps = true}, claims, error);

    return rc != 0 ? rc : run_model(&(struct model){.subject = s, .weighs = true}, claims, error);
}

static int try_operations(const struct subject *s, struct error *error)
{
    return run_models(s, false, error);
}

static int try_claims(const struct subject *s, struct error *error)
{
    return run_models(s, true, error);
}

static int try_failing(const struct subject *s, struct error *error)
{
    return run_model(&(struct model){.subject = s, .fails = true}, false, error);
}

/* ---- cost and miss ratio --------------------------------------------------------------------- */

#define OBJECTS 100000u
#define CAPACITY 5000u

/* replay() returns the miss ratio on a Zipf workload in which one of every ten blocks of 1,000
 * requests is a scan. It returns a negative number if the store cannot be opened. */
static double replay(const struct subject *s, const char *policy, double *ret_hit_ns,
                     struct error *error)
{
    struct store *store = conformance_store_open(s, policy, CAPACITY, 1, error);
    uint32_t number, scanned = OBJECTS, resident[CAPACITY / 2], n_resident = 0;
    uint64_t n_misses = 0, n = s->n_steps / 2 + 1;
    struct random random;

    if (store == NULL) return -1;
    random_seed(&random, 1);
    for (uint64_t i = 0; i < n; i++) {
        double u = (double)random_below(&random, 1u << 30) / (1u << 30);

        number = i / 1000 % 10 == 9 ? scanned++ : (uint32_t)pow(OBJECTS, u);
        const struct store_key key = key_of(store, &number);

        partition_lock(key.partition, CONFORMANCE_NOW_MS);
        if (partition_find(&key, STORE_READ) == NULL) {
            n_misses++;
            partition_put(&key, &(struct store_put){.value = {"value", 5}}, NULL);
        }
        partition_unlock(key.partition);
        store_rebalance(store, CONFORMANCE_NOW_MS);
        if (i % 1024 == 0) conformance_progress();
    }
    for (number = 0; number < scanned && n_resident < CAPACITY / 2; number++) {
        const struct store_key key = key_of(store, &number);

        if (partition_find(&key, STORE_PEEK) != NULL) resident[n_resident++] = number;
    }
    uint64_t start_ns = clock_thread_ns();

    for (uint64_t i = 0; i < n && n_resident > 0; i++) {
        const struct store_key key = key_of(store, &resident[random_below(&random, n_resident)]);

        partition_find(&key, STORE_READ);
        if (i % 1024 == 0) conformance_progress();
    }
    *ret_hit_ns = (double)(clock_thread_ns() - start_ns) / (double)n;
    store_close(store);
    return (double)n_misses / (double)n;
}

static int try_measures(const struct subject *s, struct error *error)
{
    const char *const names[] = {NULL, "lru", "fifo"};
    double ratios[3], hit_ns[3];

    for (size_t i = 0; i < 3; i++)
        if ((ratios[i] = replay(s, names[i], &hit_ns[i], error)) < 0) return error->code;
    snprintf(error->text, sizeof error->text,
             "%.0f ns per hit, including the hash and the index lookup (lru %.0f, fifo %.0f); miss "
             "ratio %.4f (lru %.4f, fifo %.4f)",
             hit_ns[0], hit_ns[1], hit_ns[2], ratios[0], ratios[1], ratios[2]);
    return 0;
}

const struct conformance_check eviction_checks[] = {
    {"handles random operations, limit changes and policy swaps", try_operations, true},
    {"handles victims that are evicted late or restored", try_claims, true},
    {"keeps working when allocations fail", try_failing, false},
    {"performance", try_measures, false},
    {0},
};
