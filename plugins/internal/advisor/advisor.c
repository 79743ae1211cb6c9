/* This file runs the simulation of one store and computes its estimates (see advisor.h).
 *
 * The miniatures see the same keys, so most of their sampling error is common to all of them. The
 * real miss ratio is known exactly. An estimate is therefore the real ratio, plus the amount by
 * which its miniature has missed more than a baseline. The baseline is the mean of two counts for
 * the sampled keys: the misses of the miniature of the policy in use, and the real misses. The
 * first varies with the luck of an adaptive policy, and the second with the size of the sample. */
#include "plugins/internal/advisor/advisor.h"

#include <stdio.h>

#include "core/base/clock.h"
#include "core/base/log.h"
#include "core/base/mem.h"
#include "core/store/logged.h"
#include "plugins/internal/advisor/evidence.h"
#include "plugins/internal/advisor/simulation.h"

/* The rate is chosen so that a miniature with the present limit holds `target` entries. The target
 * is lowered while the CPU budget is short or the ghost table is full. */
#define TARGET_MAX 2048.0
#define TARGET_MIN 64.0
#define TARGET_RAISE_MS                                                                            \
    60000u                  /* The target doubles after this long without a reason to lower it. */
#define RATE_TOLERANCE 1.5  /* The rate changes only if it is wrong by this factor. */
#define SHARE_TOLERANCE 1.1 /* This is the same for the share of the limits that the node leads. */

/* Unused CPU time is saved for this long. A part of the budget is kept for the costs outside
 * advisor_step(), and for these savings, so that the budget holds over any ten seconds. */
#define SAVINGS_MS 2000.0
#define RESUME_MS 1000.0 /* A pause lasts until the time of this period has been saved. */
#define BUDGET_USED 0.8
#define QUEUEING_NS 50u /* The CPU time that an I/O thread spends on one event. */

#define LISTING_MS 10000u /* The keys without a TTL are read from the store at this interval. */

/* A miniature resembles the real cache if their numbers of keys agree within this factor. */
#define KEYS_TOLERANCE 1.25
#define MISMATCH_ERROR 0.1 /* The figures stay provisional above this estimates_error(). */

LOOM_STATIC_ASSERT(CANDIDATES_MAX + CURVE_POINTS - 1 <= MINIATURES_MAX, "too many miniatures");

struct advisor {
    const struct candidates *candidates;
    bool only_expiring;
    struct feed *feed;
    struct simulation *simulation; /* It has the candidates, and then the points of the curve. */
    int current;                   /* The candidate in use, or -1 if that policy is not one. */
    struct advisor_scope scope;    /* The scope for which the simulation was last sized. */
    double rate, target, n_entries, listed_rate;
    uint64_t stepped_ms, strained_ms, listed_ms;
    double credit_ns;
    bool is_paused;
    struct advisor_evidence evidence;
};

/* ---- miniatures ------------------------------------------------------------------------------ */

static uint32_t miniature_of_point(const struct advisor *a, uint32_t point)
{
    if (point == CURVE_CURRENT) return (uint32_t)a->current;
    return a->candidates->n + point - (point > CURVE_CURRENT);
}

static bool is_running(const struct advisor *a, uint32_t i)
{
    return i < a->simulation->n_miniatures && a->simulation->miniatures[i].instance != NULL;
}

static bool simulates_current(const struct advisor *a)
{
    return a->current >= 0 && is_running(a, (uint32_t)a->current);
}

static void start_miniature(struct advisor *a, uint32_t i, double scale, uint32_t candidate)
{
    struct store_policy policy = a->candidates->of[candidate];
    struct error error;

    policy.only_expiring = a->only_expiring;
    if (simulation_set_policy(a->simulation, i, scale, &policy, &error) != 0)
        LOG_WARN("advisor", "simulation stopped: %s", error.text);
}

static void follow_policy(struct advisor *a, const char *name)
{
    int current = candidates_find(a->candidates, name);

    if (current == a->current) return;
    a->current = current;
    advisor_reset(a);
    for (uint32_t point = 0; current >= 0 && point < CURVE_POINTS; point++)
        if (point != CURVE_CURRENT)
            start_miniature(a, miniature_of_point(a, point), curve_scales[point],
                            (uint32_t)current);
}

/* A volatile- policy cannot evict a key without a TTL, so that key takes up space even if it causes
 * no event. A miniature would also keep it forever after missing its deletion during a pause. */
static void copy_persistent_keys(struct advisor *a, uint64_t now_ms)
{
    struct feed_batch keys;
    bool needs_listing = a->only_expiring && !a->is_paused && a->rate != 0;
    bool is_current = a->rate <= a->listed_rate && now_ms - a->listed_ms < LISTING_MS;

    if (!needs_listing || is_current) return;
    a->listed_rate = a->rate;
    a->listed_ms = now_ms;
    if (feed_list_persistent(a->feed, &keys))
        simulation_set_persistent(a->simulation, keys.events, keys.n_events);
}

struct advisor *advisor_new(struct store *store, const struct candidates *candidates,
                            bool only_expiring, void (*on_backlog)(void *arg), void *arg)
{
    struct advisor *a = mem_alloc(MEM_BACKGROUND, sizeof *a);

    if (a == NULL) return NULL;
    *a = (struct advisor){.candidates = candidates,
                          .only_expiring = only_expiring,
                          .feed = feed_new(store, on_backlog, arg),
                          .simulation = simulation_new(!store_logged(store)),
                          .current = -1,
                          .target = TARGET_MAX};
    if (a->feed == NULL || a->simulation == NULL) {
        advisor_free(a);
        return NULL;
    }
    for (uint32_t i = 0; i < candidates->n; i++) start_miniature(a, i, 1, i);
    return a;
}

void advisor_free(struct advisor *a)
{
    if (a == NULL) return;
    feed_free(a->feed);
    simulation_free(a->simulation);
    mem_free(MEM_BACKGROUND, a);
}

/* ---- the rate and the budget ----------------------------------------------------------------- */

static bool differs(double a, double b, double factor) { return a > b * factor || b > a * factor; }

/* entries_at_limit() estimates how many entries this node leads when the cache is full. */
static double entries_at_limit(const struct advisor_scope *scope)
{
    double fill = advisor_scope_fill(scope);

    return fill > 0 ? (double)scope->n_items * scope->led_share / fill : 0;
}

static void fit_simulation(struct advisor *a, const struct advisor_scope *scope)
{
    double n_entries = entries_at_limit(scope);
    double rate = n_entries > a->target ? a->target / n_entries : 1, share = a->scope.led_share;
    bool has_scope_changed = scope->max_bytes != a->scope.max_bytes ||
                             scope->max_items != a->scope.max_items ||
                             scope->excluded_dbs != a->scope.excluded_dbs;

    /* A cache that has just been emptied says little about the size of its future entries. */
    if (a->rate == 0 || advisor_scope_fill(scope) >= ADVISOR_START_FILL) {
        if (differs(rate, a->rate, RATE_TOLERANCE)) a->rate = rate;
        if (differs(scope->led_share, share, SHARE_TOLERANCE) || scope->led_share == 1)
            share = scope->led_share;
        a->n_entries = n_entries * a->rate;
    }
    if (has_scope_changed || share != a->scope.led_share) advisor_reset(a);
    a->scope = *scope;
    a->scope.led_share = share;
    simulation_resize(a->simulation, feed_threshold(a->rate), a->rate,
                      (double)scope->max_bytes * share, (double)scope->max_items * share);
    feed_select(a->feed, a->is_paused ? 0 : feed_threshold(a->rate), scope->excluded_dbs);
}

/* halve_rate() changes the rate at once, because fit_simulation() tolerates a deviation. */
static void halve_rate(struct advisor *a, double least_entries)
{
    if (a->n_entries / 2 < least_entries * 0.75) return;
    a->rate /= 2;
    a->target = a->n_entries /= 2;
}

/* affordable_entries() returns the target for a given remaining part of the savings. */
static double affordable_entries(double savings_left)
{
    return TARGET_MAX / (savings_left > 0.6   ? 1
                         : savings_left > 0.3 ? 2
                         : savings_left > 0   ? 4
                                              : 8);
}

/* When the savings run low, the advisor samples fewer keys. When they are used up, it pauses. */
static void keep_budget(struct advisor *a, const struct advisor_input *input, uint64_t spent_ns)
{
    double ns_per_ms = input->cpu_percent * 1e4 * BUDGET_USED;
    double savings_ns = SAVINGS_MS * ns_per_ms;
    double earned_ns =
        a->stepped_ms == 0 ? savings_ns : (double)(input->now_ms - a->stepped_ms) * ns_per_ms;

    a->stepped_ms = input->now_ms;
    a->credit_ns += earned_ns - (double)spent_ns;
    if (a->credit_ns > savings_ns) a->credit_ns = savings_ns;
    a->is_paused = a->credit_ns < (a->is_paused ? RESUME_MS * ns_per_ms : 0);
    if ((double)spent_ns > earned_ns) halve_rate(a, affordable_entries(a->credit_ns / savings_ns));
    if (a->simulation->shared.table.is_crowded) halve_rate(a, TARGET_MIN);
    if (a->simulation->shared.table.is_crowded || (double)spent_ns > earned_ns / 2)
        a->strained_ms = input->now_ms;
    a->simulation->shared.table.is_crowded = false;
    if (input->now_ms - a->strained_ms < TARGET_RAISE_MS) return;
    a->strained_ms = input->now_ms;
    a->target = a->target * 2 < TARGET_MAX ? a->target * 2 : TARGET_MAX;
}

/* ---- counting -------------------------------------------------------------------------------- */

static void count_misses(const struct advisor *a, struct tally *ret)
{
    const struct simulation_counts *counts = &a->simulation->counts;

    for (uint32_t i = 0; i < a->candidates->n; i++)
        ret->of_candidate[i] = (double)counts->n_misses[i] / a->rate;
    ret->of_used = (double)counts->n_real_misses / a->rate;
    if (!simulates_current(a)) return;
    ret->of_used = (ret->of_used + ret->of_candidate[a->current]) / 2;
    for (uint32_t i = 0; i < CURVE_POINTS; i++)
        ret->of_scale[i] = (double)counts->n_misses[miniature_of_point(a, i)] / a->rate;
}

static void count_batch(struct advisor *a, const struct feed_batch *batch,
                        const struct advisor_input *input)
{
    const struct simulation_counts *counts = &a->simulation->counts;
    double n_reads = (double)(batch->n_hits + batch->n_misses), n_events = batch->n_events + 1.0;
    double n_seen = a->is_paused ? 0 : n_reads * n_events / (n_events + (double)batch->n_dropped);
    struct tally step = {.n_reads = n_reads,
                         .n_misses = (double)batch->n_misses,
                         .n_seen_reads = n_seen,
                         .n_sampled_reads = (double)counts->n_reads,
                         .n_expected_reads = n_seen * a->rate,
                         .n_sampled_misses = (double)counts->n_real_misses,
                         .n_unknown_hits = (double)counts->n_unknown_hits,
                         .n_new_keys = (double)counts->n_new_keys};

    count_misses(a, &step);
    advisor_evidence_add(
        &a->evidence, &step,
        &(struct evidence_input){a->n_entries, advisor_scope_fill(&input->scope), input->now_ms});
}

struct advisor_costs advisor_step(struct advisor *a, const struct advisor_input *input)
{
    uint64_t began_ns = clock_thread_ns();

    copy_persistent_keys(a, input->now_ms);
    const struct feed_batch batch = feed_take(a->feed);

    for (uint32_t i = 0; i < batch.n_events; i++) simulation_apply(a->simulation, &batch.events[i]);
    /* The first batch has the reads before the simulation began. */
    if (a->rate != 0) count_batch(a, &batch, input);
    a->simulation->counts = (struct simulation_counts){0};
    follow_policy(a, input->policy);
    struct advisor_costs costs = {.n_events = batch.n_events,
                                  .n_dropped = batch.n_dropped,
                                  .memory_bytes =
                                      FEED_BYTES + simulation_check_memory(a->simulation)};

    costs.cpu_ns = clock_thread_ns() - began_ns + (batch.n_events + batch.n_dropped) * QUEUEING_NS;
    keep_budget(a, input, costs.cpu_ns);
    fit_simulation(a, &input->scope);
    return costs;
}

void advisor_reset(struct advisor *a) { a->evidence = (struct advisor_evidence){0}; }

/* ---- results --------------------------------------------------------------------------------- */

static double shifted_ratio(double ratio, double n_more_misses, double n_reads)
{
    ratio += n_more_misses / (n_reads > 1 ? n_reads : 1);
    return ratio < 0 ? 0 : ratio < 1 ? ratio : 1;
}

/* The numbers of keys differ if the real cache has keys that the miniatures have never seen, or if
 * large values that are not in the sample take up much of its memory. */
static bool resembles_cache(const struct advisor *a)
{
    double n_keys = (double)a->scope.n_items * a->scope.led_share * a->rate;

    return !differs((double)a->simulation->miniatures[a->current].n_entries, n_keys,
                    KEYS_TOLERANCE);
}

void advisor_estimate(const struct advisor *a, struct estimates *ret)
{
    const struct tally all = advisor_evidence_assess(&a->evidence, ret), *t = &all;

    ret->rate = a->rate;
    ret->n_reads = t->n_reads;
    ret->n_sampled_reads = t->n_sampled_reads;
    ret->n_policies = 0;
    ret->has_curve = false;
    if (!estimates_have_figures(ret)) return;
    ret->current_ratio = ret->miss_ratio = t->n_misses / t->n_reads;
    for (uint32_t i = 0; i < a->candidates->n; i++) {
        if (!is_running(a, i)) continue;
        struct policy_estimate *policy = &ret->policies[ret->n_policies++];

        snprintf(policy->name, sizeof policy->name, "%s", a->candidates->of[i].plugin->name);
        policy->miss_ratio =
            shifted_ratio(ret->miss_ratio, t->of_candidate[i] - t->of_used, t->n_seen_reads);
        if ((int)i == a->current) ret->current_ratio = policy->miss_ratio;
    }
    ret->has_curve = simulates_current(a);
    for (uint32_t i = 0; ret->has_curve && i < CURVE_POINTS; i++) {
        ret->has_curve = is_running(a, miniature_of_point(a, i));
        ret->curve[i] = shifted_ratio(ret->current_ratio,
                                      t->of_scale[i] - t->of_scale[CURVE_CURRENT], t->n_seen_reads);
    }
    if (ret->state == ADVISOR_READY && estimates_error(ret) > MISMATCH_ERROR) {
        ret->state = ADVISOR_PROVISIONAL;
        ret->doubt = DOUBT_MISMATCH;
    }
    ret->supports_halving &= ret->state == ADVISOR_READY && ret->has_curve && resembles_cache(a);
}
