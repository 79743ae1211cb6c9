/* This file combines the estimates of the nodes and chooses the recommendation (see advice.h). */
#include "plugins/internal/advisor/advice.h"

#include <inttypes.h>
#include <stdio.h>

#include "plugins/internal/advisor/advisor.h"

/* A change must save this share of all reads and this share of the misses. */
#define POLICY_GAIN_OF_READS 0.005
#define POLICY_GAIN_OF_MISSES 0.02
#define MEMORY_GAIN_OF_READS 0.02
#define MEMORY_GAIN_OF_MISSES 0.1 /* This share applies to each doubling. */
/* Half of the memory is recommended if the cache is this full and would lose at most this much. */
#define HALVING_FILL 0.9
#define HALVING_LOSS_OF_READS 0.002
#define HALVING_LOSS_OF_MISSES 0.05

#define MESSAGE(advice, ...) snprintf((advice)->message, sizeof(advice)->message, __VA_ARGS__)

const char *advice_state_name(enum advisor_state state)
{
    switch (state) {
    case ADVISOR_FILLING:
    case ADVISOR_COLLECTING: return "collecting";
    case ADVISOR_READY: return "ready";
    case ADVISOR_FOLLOWING: return "following";
    case ADVISOR_NO_LIMIT: return "no_limit";
    default: return "disabled";
    }
}

uint64_t advice_limit(uint64_t limit, uint32_t point)
{
    double scaled = (double)limit * curve_scales[point];

    return limit == 0 ? 0 : scaled < 1 ? 1 : scaled < 0x1p62 ? (uint64_t)scaled : 1ull << 62;
}

/* ---- combining ------------------------------------------------------------------------------- */

/* weight_of() is positive for a node whose estimates are ready. */
static double weight_of(const struct estimates *node)
{
    return node->state == ADVISOR_READY ? node->n_reads + 1 : 0;
}

/* combine_policy() returns false if a node with estimates lacks the policy. */
static bool combine_policy(const struct advice *advice, double weight, struct policy_estimate *ret)
{
    ret->miss_ratio = 0;
    for (const struct estimates *node = advice->nodes; node < advice->nodes + advice->n_nodes;
         node++) {
        uint32_t i = 0;

        if (weight_of(node) == 0) continue;
        while (i < node->n_policies && strcmp(node->policies[i].name, ret->name) != 0) i++;
        if (i == node->n_policies) return false;
        ret->miss_ratio += node->policies[i].miss_ratio * weight_of(node) / weight;
    }
    return true;
}

static void combine_ratios(struct advice *advice, const struct estimates *busiest, double weight)
{
    struct estimates *total = &advice->total;

    total->miss_ratio = total->current_ratio = 0;
    memset(total->curve, 0, sizeof total->curve);
    for (const struct estimates *node = advice->nodes; node < advice->nodes + advice->n_nodes;
         node++) {
        double share = weight_of(node) / weight;

        total->miss_ratio += share * node->miss_ratio;
        total->current_ratio += share * node->current_ratio;
        total->has_curve &= share == 0 || node->has_curve;
        for (uint32_t i = 0; i < CURVE_POINTS; i++) total->curve[i] += share * node->curve[i];
    }
    total->n_policies = 0;
    for (uint32_t i = 0; i < busiest->n_policies; i++) {
        struct policy_estimate policy = busiest->policies[i];
        uint32_t at = total->n_policies;

        if (!combine_policy(advice, weight, &policy)) continue;
        for (; at > 0 && total->policies[at - 1].miss_ratio > policy.miss_ratio; at--)
            total->policies[at] = total->policies[at - 1];
        total->policies[at] = policy;
        total->n_policies++;
    }
}

static bool is_simulating(const struct estimates *node)
{
    return node->state == ADVISOR_COLLECTING || node->state == ADVISOR_READY;
}

/* The result is ready once the nodes with estimates have most of the reads. */
static void combine_nodes(struct advice *advice)
{
    const struct estimates *busiest = advice->nodes;
    double weight = 0, n_reads = 0, n_sampled_reads = 0, progress = 0;

    for (const struct estimates *node = advice->nodes; node < advice->nodes + advice->n_nodes;
         node++) {
        if (!is_simulating(node)) continue;
        if (!is_simulating(busiest) || weight_of(node) > weight_of(busiest)) busiest = node;
        weight += weight_of(node);
        n_reads += node->n_reads;
        n_sampled_reads += node->n_sampled_reads;
        progress += node->progress * node->n_reads;
    }
    advice->total = *busiest;
    advice->total.n_reads = n_reads;
    advice->total.n_sampled_reads = n_sampled_reads;
    advice->total.progress = weight > n_reads / 2 ? 1 : n_reads > 0 ? progress / n_reads : 0;
    if (weight > n_reads / 2) {
        combine_ratios(advice, busiest, weight);
        return;
    }
    advice->total.n_policies = 0;
    advice->total.has_curve = false;
    if (busiest->state == ADVISOR_READY) advice->total.state = ADVISOR_COLLECTING;
    if (busiest->state == ADVISOR_FOLLOWING)
        advice->total.state =
            busiest->fill < ADVISOR_START_FILL ? ADVISOR_FILLING : ADVISOR_COLLECTING;
}

/* ---- the recommendation ---------------------------------------------------------------------- */

static void explain_absence(struct advice *advice)
{
    static const char *const reasons[ADVISOR_STATES] = {
        [ADVISOR_NO_LIMIT] = "The node has no memory limit, so it never evicts. Set "
                             "storage.max_memory to get advice.",
        [ADVISOR_NO_EVICTION] = "The eviction policy never evicts, so there is nothing to compare. "
                                "Choose another eviction.policy to get advice.",
        [ADVISOR_TIERED] = "The advisor does not run with a storage backend, because the memory "
                           "limit does not determine the misses there.",
        [ADVISOR_DISABLED] = "The advisor is disabled. Set advisor.enabled to true to get advice."};
    const struct estimates *total = &advice->total;

    if (total->state == ADVISOR_FILLING)
        MESSAGE(advice,
                "There is not enough traffic yet. The cache is %.0f %% full, and the simulations "
                "start at %.1f %%.",
                100 * total->fill, 100 * ADVISOR_START_FILL);
    else if (total->state == ADVISOR_COLLECTING)
        MESSAGE(advice,
                "There is not enough traffic yet. The advisor has sampled %d %% of the reads that "
                "it needs.",
                (int)(100 * total->progress));
    else MESSAGE(advice, "%s", reasons[total->state]);
}

static bool saves_enough(double from, double to, double of_reads, double of_misses)
{
    return from - to >= of_reads && from - to >= of_misses * from;
}

static void recommend_policy(struct advice *advice)
{
    const struct estimates *total = &advice->total;
    const struct policy_estimate *best = &total->policies[0];
    const char *prefix = total->only_expiring ? "volatile-" : "";

    advice->action = ADVICE_POLICY;
    MESSAGE(advice, "Switch to %s%s. It would miss %.1f %% of the reads instead of %.1f %%.",
            prefix, best->name, 100 * best->miss_ratio, 100 * total->current_ratio);
    snprintf(advice->command, sizeof advice->command, "CONFIG SET eviction.policy %s%s", prefix,
             best->name);
}

static void recommend_memory(struct advice *advice, uint32_t point)
{
    const struct estimates *total = &advice->total;
    bool by_items = total->is_bound_by_items;
    uint64_t limit = advice_limit(by_items ? total->max_items : total->max_bytes, point);

    if (!by_items) limit += total->reserved_bytes;
    advice->action = ADVICE_MEMORY;
    advice->point = point;
    MESSAGE(advice, "%s The cache would then miss %.1f %% of the reads instead of %.1f %%.",
            point < CURVE_CURRENT       ? "Halve the limit to save memory."
            : point > CURVE_CURRENT + 1 ? "Quadruple the limit, if the machine has the memory."
                                        : "Double the limit, if the machine has the memory.",
            100 * total->curve[point], 100 * total->current_ratio);
    snprintf(advice->command, sizeof advice->command, "CONFIG SET storage.%s %" PRIu64,
             by_items ? "max_items" : "max_memory",
             by_items && limit > UINT32_MAX ? UINT32_MAX : limit);
}

static bool gains_from_memory(const struct estimates *total, uint32_t point)
{
    return total->has_curve &&
           saves_enough(total->current_ratio, total->curve[point], MEMORY_GAIN_OF_READS,
                        MEMORY_GAIN_OF_MISSES * (point - CURVE_CURRENT));
}

static void recommend(struct advice *advice)
{
    const struct estimates *total = &advice->total;
    double halving_loss = total->curve[CURVE_CURRENT - 1] - total->current_ratio;
    bool has_better_policy =
        total->n_policies > 0 && saves_enough(total->current_ratio, total->policies[0].miss_ratio,
                                              POLICY_GAIN_OF_READS, POLICY_GAIN_OF_MISSES);
    /* With a volatile- policy, a lower limit can make the node refuse writes. */
    bool may_halve = total->has_curve && !total->only_expiring && total->fill >= HALVING_FILL;
    bool is_loss_small = halving_loss <= HALVING_LOSS_OF_READS &&
                         halving_loss <= HALVING_LOSS_OF_MISSES * total->current_ratio;

    if (has_better_policy) recommend_policy(advice);
    else if (gains_from_memory(total, CURVE_CURRENT + 1))
        recommend_memory(advice, CURVE_CURRENT + 1);
    else if (gains_from_memory(total, CURVE_CURRENT + 2))
        recommend_memory(advice, CURVE_CURRENT + 2);
    else if (may_halve && is_loss_small) recommend_memory(advice, CURVE_CURRENT - 1);
    else advice->action = ADVICE_KEEP;
    if (advice->action != ADVICE_KEEP) return;
    MESSAGE(advice, "Keep the settings. No other policy would miss clearly less%s.",
            total->has_curve ? ", and more memory would gain little" : "");
}

void advice_make(const struct estimates *nodes, size_t n_nodes, struct advice *ret)
{
    *ret = (struct advice){.nodes = nodes, .n_nodes = n_nodes};
    combine_nodes(ret);
    if (ret->total.state == ADVISOR_READY) recommend(ret);
    else explain_absence(ret);
    size_t used = strlen(ret->message);

    if (ret->total.reserved_bytes != 0)
        snprintf(ret->message + used, sizeof ret->message - used,
                 " This report leaves out the databases that have their own limit.");
}
