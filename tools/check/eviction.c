/* These checks test an eviction policy. They apply random operations to a store, of the kinds that
 * clients and operators cause, first with few entries and then with a million. The last check
 * measures the policy's CPU cost and miss ratio. */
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

static int close_model(struct model *m, uint64_t bytes_before, struct error *error)
{
    store_close(m->store);
    if (mem_used(MEM_PLUGIN) == bytes_before) return 0;
    return error_set(error, LOOM_E_STATE,
                     "memory leak: %" PRIu64 " bytes are still allocated after fini()",
                     mem_used(MEM_PLUGIN) - bytes_before);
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
    return close_model(m, before, error);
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

/* ---- a million entries ----------------------------------------------------------------------- */

#define FULL_ENTRIES 1100000u /* This number overflows an index of 20 bits. */
#define BASE_ENTRIES 2000u
/* An operation is a request, an eviction, or the move of an entry in a swap. A policy is too slow
 * if WINDOW_OPERATIONS of them take more than a second, and also SLOWDOWN_MAX times as long as with
 * BASE_ENTRIES. Cache misses alone stay below that factor, and it excuses a slow machine. */
#define WINDOW_OPERATIONS 50000u
#define WINDOW_NS 1000000000u
#define SLOWDOWN_MAX 50u
#define CLOCK_OPERATIONS 256u

struct filling {
    struct model m;
    uint32_t n_entries, next_key;
    uint64_t n_requests;
    uint64_t window_max_ns; /* The limit for WINDOW_OPERATIONS. */
    uint64_t operation_ns;  /* The mean cost of an operation in the slowest phase. */
    bool has_swapped;       /* True once the entries are moving to the second instance. */
};

/* The host may find no sample, and a policy that relies on one then has no victim. */
static typeof(((struct loom_eviction_env *)NULL)->sample) hosts_sample;
static uint64_t n_empty_samples;

static size_t counted_sample(const struct loom_host *host, loom_entry **ret, size_t n)
{
    size_t n_found = hosts_sample(host, ret, n);

    n_empty_samples += n_found == 0;
    return n_found;
}

static void count_empty_samples(struct policy *policy)
{
    hosts_sample = policy->env.sample;
    policy->env.sample = counted_sample;
}

/* request_key() reads a key, and writes it after a miss. It sometimes changes a key after a hit. */
static void request_key(struct filling *f, uint32_t number)
{
    static const char zeros[64];
    struct model *m = &f->m;
    const struct store_key key = key_of(m->store, &number);
    const uint64_t percent = draw(m, 100);

    partition_lock(m->p, m->now_ms);
    loom_entry *e = partition_find(&key, STORE_READ);
    const struct store_put put = {.value = {zeros, draw(m, sizeof zeros)},
                                  .expires_ms = draw(m, 2) ? m->now_ms + 1 + draw(m, 1u << 30) : 0,
                                  .old = e};

    if (e == NULL || percent < 10) partition_put(&key, &put, NULL);
    else if (percent < 15) partition_expire(&key, e, put.expires_ms, NULL);
    else if (percent < 20) partition_remove(&key, e);
    partition_unlock(m->p);
    store_rebalance(m->store, m->now_ms);
    f->n_requests++;
}

/* Each of the phase_*() functions does step i of a phase, and returns false after the last. */
static bool phase_fill(struct filling *f, uint32_t i)
{
    request_key(f, f->next_key++);
    return i + 1 < f->n_entries;
}

/* Half of the requests are for new keys. The others prefer recent keys, and some have been evicted,
 * so that the policy's history is used too. */
static bool phase_use(struct filling *f, uint32_t i)
{
    struct model *m = &f->m;

    if (i % 2 == 0) request_key(f, f->next_key++);
    else request_key(f, f->next_key - 1 - (uint32_t)draw(m, 1 + draw(m, f->next_key)));
    if (i % 64 == 0 && m->p->shared.policy->ops.evict != NULL) step_claims(m);
    return i < f->n_entries * 3 / 2;
}

static bool phase_shrink(struct filling *f, uint32_t i)
{
    if (i == 0) store_set_limits(f->m.store, store_used_bytes(f->m.store) / 4 * 3, 0);
    return phase_use(f, i) && i < f->n_entries / 8;
}

/* The swap is to a new instance of the same policy, so that it tests both directions. */
static bool phase_swap(struct filling *f, uint32_t i)
{
    const struct subject *s = f->m.subject;
    const struct store_policy choice = {s->plugin, s->settings, s->n_settings, false};

    if (i > 0) return store_swap_step(f->m.store, 0, f->m.now_ms);
    f->has_swapped = true;
    if (store_swap_policy(f->m.store, &choice, &(struct error){0}) != 0)
        f->m.fault = "init() failed during a policy swap";
    else count_empty_samples(f->m.p->shared.policy);
    return true;
}

/* A policy that has lost track of an entry runs out of victims here. */
static bool phase_drain(struct filling *f, uint32_t i)
{
    struct loom_evict_request request = {.struct_size = sizeof request, .items = 1};
    struct partition *p = f->m.p;

    (void)i;
    partition_lock(p, f->m.now_ms);
    loom_entry *e = partition_claim(&p->shared, &request);

    if (e != NULL) partition_evict(p, e, entry_hash(p, e));
    partition_unlock(p);
    return e != NULL;
}

static uint64_t count_operations(const struct filling *f)
{
    const struct pool_part *part = &f->m.p->shared;

    return f->n_requests + part->evictions + (f->has_swapped ? part->policy->n_items : 0);
}

static void verify_victims(struct model *m)
{
    const struct pool_part *part = &m->p->shared;

    if (part->policy->n_faults > 0 || (part->former != NULL && part->former->n_faults > 0))
        verify_model(m);
    else if (m->p->stats.evict_fallbacks > n_empty_samples)
        m->fault = "evict() returned no victim although the policy has entries, so a node would "
                   "evict random keys";
}

static void run_phase(struct filling *f, bool (*step)(struct filling *f, uint32_t i))
{
    const uint64_t began_ns = clock_thread_ns();
    uint64_t window_began_ns = began_ns, n = 0, n_at_window = 0, n_at_clock = 0;
    bool continues = true;

    for (uint32_t i = 0; continues && f->m.fault == NULL; i++) {
        const uint64_t before = count_operations(f);

        continues = step(f, i);
        n += MAX(count_operations(f), before + 1) - before;
        verify_victims(&f->m);
        conformance_progress();
        if (continues && n - n_at_clock < CLOCK_OPERATIONS) continue;
        const uint64_t now_ns = clock_thread_ns();

        if (now_ns - window_began_ns > f->window_max_ns && f->m.fault == NULL)
            f->m.fault = "the policy becomes too slow as it grows: the cost of a callback must not "
                         "be proportional to the number of entries";
        n_at_clock = n;
        if (n - n_at_window >= WINDOW_OPERATIONS) window_began_ns = now_ns, n_at_window = n;
    }
    f->operation_ns = MAX(f->operation_ns, (clock_thread_ns() - began_ns) / MAX(n, 1));
    if (f->m.fault == NULL) verify_model(&f->m);
}

static int run_filling(struct filling *f, struct error *error)
{
    static const struct {
        const char *activity;
        bool (*step)(struct filling *f, uint32_t i);
    } phases[] = {{"while the cache was filled", phase_fill},
                  {"while the full cache was used", phase_use},
                  {"after the memory limit was lowered", phase_shrink},
                  {"during a policy swap", phase_swap},
                  {"while all entries were evicted", phase_drain}};
    const uint64_t before = mem_used(MEM_PLUGIN);
    struct model *m = &f->m;

    if ((m->store = conformance_store_open(m->subject, NULL, f->n_entries, 1, error)) == NULL)
        return error->code;
    m->p = store_partition(m->store, 0);
    m->now_ms = CONFORMANCE_NOW_MS;
    random_seed(&m->random, 1);
    n_empty_samples = 0;
    count_empty_samples(m->p->shared.policy);
    for (size_t i = 0; i < sizeof phases / sizeof *phases; i++) {
        conformance_activity(phases[i].activity);
        run_phase(f, phases[i].step);
        if (m->fault != NULL)
            return error_set(error, LOOM_E_STATE, "with %" PRIu64 " entries, %s: %s",
                             m->p->stats.n_items, phases[i].activity, m->fault);
    }
    conformance_activity(NULL);
    return close_model(m, before, error);
}

/* A node's limit, keys and values may be far larger than those of the other checks. */
static int try_extremes(const struct subject *s, struct error *error)
{
    static char text[1u << 20];
    const uint64_t before = mem_used(MEM_PLUGIN);
    struct model m = {.subject = s};

    conformance_activity("with a large limit, long keys and large values");
    for (uint64_t limit = 64u << 20; limit <= UINT64_C(4) << 30; limit *= 8) {
        const struct store_settings settings = {
            .n_partitions = 1, .max_memory = limit, .inline_max = 1024, .hash_seed = 1};
        const struct store_policy choice = {s->plugin, s->settings, s->n_settings, false};

        if ((m.store = store_open(&settings, &choice, error)) == NULL) return error->code;
        for (size_t bytes = 1; bytes <= sizeof text; bytes *= 4) {
            struct store_key key;

            store_key_make(m.store, slice_of(text, MIN(bytes, 4096)), 0, &key);
            partition_lock(key.partition, CONFORMANCE_NOW_MS);
            loom_entry *old = partition_find(&key, STORE_READ);

            partition_put(&key, &(struct store_put){.value = {text, bytes}, .old = old}, NULL);
            partition_unlock(key.partition);
        }
        store_set_limits(m.store, 0, 1);
        store_rebalance(m.store, CONFORMANCE_NOW_MS);
        if (close_model(&m, before, error) != 0) return error->code;
    }
    return 0;
}

static int try_million(const struct subject *s, struct error *error)
{
    const uint64_t n = MIN(s->n_steps, CONFORMANCE_STEPS) * FULL_ENTRIES / CONFORMANCE_STEPS;
    struct filling base = {.m.subject = s, .n_entries = BASE_ENTRIES, .window_max_ns = UINT64_MAX};
    struct filling full = {.m.subject = s, .n_entries = (uint32_t)MAX(n, BASE_ENTRIES)};

    if (try_extremes(s, error) != 0 || run_filling(&base, error) != 0) return error->code;
    full.window_max_ns = MAX(WINDOW_NS, base.operation_ns * SLOWDOWN_MAX * WINDOW_OPERATIONS);
    if (run_filling(&full, error) != 0) return error->code;
    if (n == FULL_ENTRIES) return 0;
    return error_set(error, 0, CONFORMANCE_SKIP "--steps allowed only %u entries", full.n_entries);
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
    {"handles a million entries", try_million, false},
    {"performance", try_measures, false},
    {0},
};
