/* This file tests the advisor on a real store, with a fixed hash seed and a simulated clock. */
#include <criterion/criterion.h>

#include "core/store/observer.h"
#include "plugins/internal/advisor/advisor.h"
#include "tests/kit/scratch.h"
#include "tests/kit/store_kit.h"

#define START_MS 1700000000000ull

struct workload {
    uint32_t n_requests, n_keys, ttl_ms;
    bool has_sizes;
    bool reports_late; /* True if a follower serves the reads, and reports a miss after its write. */
};

static struct candidates candidates;

static void load_candidates(void)
{
    static const char *const names[] = {"lru", "fifo", "s3fifo", "gdsf"};
    struct error error;

    cr_assert_eq(candidates_open(&candidates, plugins_path(), &error), 0);
    for (size_t i = 0; i < sizeof names / sizeof *names; i++)
        cr_assert_eq(candidates_add(&candidates, names[i], NULL, 0, &error), 0, "%s", error.text);
}

static void close_candidates(void) { candidates_close(&candidates); }

TestSuite(advisor, .init = load_candidates, .fini = close_candidates);

static struct store *open_cache(const char *policy, uint64_t max_bytes, uint64_t max_items)
{
    const struct store_settings settings = {
        .n_partitions = 1, .inline_max = 16384, .max_memory = max_bytes, .max_items = max_items, .hash_seed = 7};

    return store_kit_open(policy, &settings, NULL);
}

static bool look_aside(struct store *store, const struct workload *w, uint32_t number, uint8_t db, uint64_t now_ms)
{
    static char value[2000];
    const struct store_put put = {.value = slice_of(value, w->has_sizes ? number * 2654435761u % sizeof value : 1),
                                  .expires_ms = w->ttl_ms != 0 ? now_ms + w->ttl_ms : 0};
    struct store_key key;

    store_key_make(store, slice_of(&number, sizeof number), db, &key);
    partition_lock(key.partition, now_ms);
    bool is_miss = partition_find(&key, w->reports_late ? STORE_PEEK : STORE_READ) == NULL;

    if (is_miss) cr_assert_eq(partition_put(&key, &put, NULL), 0);
    if (w->reports_late) partition_record_read(&key, is_miss);
    partition_unlock(key.partition);
    return is_miss;
}

/* One second passes between steps, so that the CPU budget never runs out. */
static void step(struct advisor *advisor, struct store *store, uint32_t excluded_dbs)
{
    static uint64_t now_ms;
    struct advisor_input input = {advisor_scope_of(store), "lru", 100, now_ms += 1000};

    input.scope.excluded_dbs = excluded_dbs;
    cr_assert_leq(advisor_step(advisor, &input).memory_bytes, 16u << 20);
}

/* replay_skewed() returns the miss ratio of the last n_counted reads, and closes the store. If ret is not NULL, it runs
 * an advisor. */
static double replay_skewed(struct store *store, const struct workload *w, double n_counted, struct estimates *ret)
{
    struct advisor *advisor = ret != NULL ? advisor_new(store, &candidates, false, NULL, NULL) : NULL;
    struct random random;
    uint32_t n_misses = 0;

    random_seed(&random, 1);
    for (uint32_t i = 1; i <= w->n_requests; i++) {
        uint64_t number = random_below(&random, 1 + random_below(&random, 1 + random_below(&random, w->n_keys)));

        n_misses += look_aside(store, w, (uint32_t)number, 0, START_MS + i / 10) && i > w->n_requests - n_counted;
        if (i % 500 != 0) continue;
        store_tick(store, 0, START_MS + i / 10, 10000000);
        if (advisor != NULL) step(advisor, store, 0);
    }
    if (advisor != NULL) advisor_estimate(advisor, ret);
    advisor_free(advisor);
    store_close(store);
    return (double)n_misses / n_counted;
}

static void check_estimates(const struct workload *w, uint64_t max_bytes, uint64_t max_items)
{
    struct estimates e = {0};

    replay_skewed(open_cache("lru", max_bytes, max_items), w, 1, &e);
    cr_assert(e.state == ADVISOR_READY && e.n_policies == candidates.n && e.has_curve);
    for (uint32_t i = 0; i < e.n_policies; i++) {
        double truth = replay_skewed(open_cache(e.policies[i].name, max_bytes, max_items), w, e.n_reads, NULL);

        cr_assert_float_eq(e.policies[i].miss_ratio, truth, 0.02, "%s: %f for %f", e.policies[i].name,
                           e.policies[i].miss_ratio, truth);
    }
    for (uint32_t i = 0; i < CURVE_POINTS; i += 2) {
        double scale = curve_scales[i];
        double truth = replay_skewed(
            open_cache("lru", (uint64_t)((double)max_bytes * scale), (uint64_t)((double)max_items * scale)), w,
            e.n_reads, NULL);

        cr_assert_float_eq(e.curve[i], truth, 0.02, "scale %g: %f for %f", scale, e.curve[i], truth);
    }
}

Test(advisor, estimates_from_a_sample_of_the_keys)
{
    check_estimates(&(struct workload){.n_requests = 80000, .n_keys = 40000}, 0, 5000);
}

Test(advisor, estimates_with_sizes_and_ttls)
{
    check_estimates(&(struct workload){.n_requests = 40000, .n_keys = 8000, .ttl_ms = 800, .has_sizes = true}, 1 << 20,
                    0);
}

Test(advisor, estimates_from_misses_that_are_reported_after_their_write)
{
    check_estimates(&(struct workload){.n_requests = 40000, .n_keys = 8000, .reports_late = true}, 0, 1000);
}

Test(advisor, ignores_excluded_databases)
{
    const struct workload w = {0};
    struct store *store = open_cache("lru", 0, 1000);
    struct advisor *advisor = advisor_new(store, &candidates, false, NULL, NULL);
    struct estimates e = {0};

    step(advisor, store, 1 << 5);
    for (uint32_t i = 1; i <= 20000; i++) {
        look_aside(store, &w, i % 100, 0, START_MS);
        look_aside(store, &w, i, 5, START_MS);
        if (i % 1000 == 0) step(advisor, store, 1 << 5);
    }
    advisor_estimate(advisor, &e);
    cr_assert(e.state == ADVISOR_READY && e.n_sampled_reads <= 20000 && e.miss_ratio < 0.1 && e.curve[0] < 0.1);
    advisor_free(advisor);
    store_close(store);
}

Test(advisor, pauses_when_its_cpu_time_is_used_up_and_resumes_later)
{
    const struct workload w = {0};
    struct store *store = open_cache("lru", 0, 100);
    struct advisor *advisor = advisor_new(store, &candidates, false, NULL, NULL);
    struct advisor_input input = {advisor_scope_of(store), "lru", 1, 1};
    uint64_t n_events = 1;
    uint32_t number = 0;

    advisor_step(advisor, &input);
    /* The clock stands still. Queueing alone uses up the savings within 3 million events. */
    while (n_events > 0 && number < 2000000) {
        for (uint32_t i = 0; i < 1000; i++) look_aside(store, &w, number++, 0, START_MS);
        input.scope = advisor_scope_of(store);
        n_events = advisor_step(advisor, &input).n_events;
    }
    cr_assert_eq(n_events, 0);
    input.now_ms += 3600000;
    advisor_step(advisor, &input);
    look_aside(store, &w, number, 0, START_MS);
    cr_assert_eq(advisor_step(advisor, &input).n_events, 2);
    advisor_free(advisor);
    store_close(store);
}

/* A cache of large values has so few keys that all of them are sampled at first. */
Test(advisor, keeps_its_budget_in_the_first_ten_seconds)
{
    const struct workload w = {0};
    struct store *store = open_cache("lru", 0, 100);
    struct advisor *advisor = advisor_new(store, &candidates, false, NULL, NULL);
    struct advisor_input input = {advisor_scope_of(store), "lru", 1, 1};
    uint64_t spent_ns = 0, step_max_ns = 0;

    for (uint32_t number = 0; input.now_ms <= 10000; input.now_ms += 10) {
        input.scope = advisor_scope_of(store);
        const struct advisor_costs costs = advisor_step(advisor, &input);
        uint64_t step_ns = costs.n_events > 0 ? costs.cpu_ns : 0;

        spent_ns += step_ns;
        if (step_ns > step_max_ns) step_max_ns = step_ns;
        for (uint32_t i = 0; i < 400; i++) look_aside(store, &w, number++, 0, START_MS);
    }
    /* The cost of a step is known only afterward. */
    cr_assert_leq(spent_ns, 100000000 + step_max_ns);
    advisor_free(advisor);
    store_close(store);
}
