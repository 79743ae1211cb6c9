/* This file combines the estimates of the nodes and chooses the recommendation (see advice.h). */
#include "plugins/internal/advisor/advice.h"

#include <inttypes.h>
#include <math.h>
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
#define HALVING_ERROR_MAX 0.02 /* See estimates_error(). */
#define HALVING_COVERAGE 0.9   /* The nodes with evidence must lead this part of the keys. */
/* Advice does not wait for a node that leads less than this part of its keys. */
#define NEGLIGIBLE_SHARE 0.05

#define MESSAGE(advice, ...) snprintf((advice)->message, sizeof(advice)->message, __VA_ARGS__)
#define APPEND(advice, ...)                                                                        \
    snprintf((advice)->message + strlen((advice)->message),                                        \
             sizeof(advice)->message - strlen((advice)->message), __VA_ARGS__)

const char *advice_state_name(enum advisor_state state)
{
    switch (state) {
    case ADVISOR_FILLING:
    case ADVISOR_COLLECTING: return "collecting";
    case ADVISOR_PROVISIONAL: return "provisional";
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

/* weight_of() is positive for a node that has figures. */
static double weight_of(const struct estimates *node)
{
    return estimates_have_figures(node) ? node->n_reads + 1 : 0;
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
    return node->state == ADVISOR_COLLECTING || estimates_have_figures(node);
}

/* assess_nodes() limits the result to the weakest evidence of any node. A new leader has few reads
 * so far, so its share of the reads cannot show how much it matters. */
static void assess_nodes(struct advice *advice)
{
    const struct estimates *own = advice->nodes;
    struct estimates *total = &advice->total;
    double coverage = 0;

    for (const struct estimates *node = own; node < own + advice->n_nodes; node++) {
        /* The estimates of another node can be older than a change of the settings. */
        bool is_outdated =
            strcmp(node->policy, own->policy) != 0 || node->only_expiring != own->only_expiring;

        total->supports_halving &= node->max_bytes == own->max_bytes &&
                                   node->max_items == own->max_items && node->fill >= HALVING_FILL;
        if (!is_simulating(node)) continue;
        total->supports_halving &= node->supports_halving;
        coverage += node->led_share;
        if (node->led_share < NEGLIGIBLE_SHARE) continue;
        total->progress = fmin(total->progress, is_outdated ? 0 : node->progress);
        if (node->observed_s < total->observed_s) total->observed_s = node->observed_s;
        if (total->doubt == DOUBT_NONE) total->doubt = node->doubt;
        if (total->state == ADVISOR_READY && (is_outdated || node->state != ADVISOR_READY))
            total->state = ADVISOR_PROVISIONAL;
    }
    total->supports_halving &= coverage >= HALVING_COVERAGE;
}

/* The result has figures once the nodes with figures have most of the reads. */
static void combine_nodes(struct advice *advice)
{
    const struct estimates *busiest = advice->nodes;
    double weight = 0, n_reads = 0, n_sampled_reads = 0;

    advice->total = advice->nodes[0];
    if (advice->total.state == ADVISOR_NO_EVICTION) return;
    for (const struct estimates *node = advice->nodes; node < advice->nodes + advice->n_nodes;
         node++) {
        if (!is_simulating(node)) continue;
        if (!is_simulating(busiest) || weight_of(node) > weight_of(busiest)) busiest = node;
        weight += weight_of(node);
        n_reads += node->n_reads;
        n_sampled_reads += node->n_sampled_reads;
    }
    advice->total = *busiest;
    advice->total.n_reads = n_reads;
    advice->total.n_sampled_reads = n_sampled_reads;
    assess_nodes(advice);
    if (weight > n_reads / 2) {
        combine_ratios(advice, busiest, weight);
        return;
    }
    advice->total.n_policies = 0;
    advice->total.has_curve = false;
    if (estimates_have_figures(busiest)) advice->total.state = ADVISOR_COLLECTING;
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
    static const char *const doubts[ADVISOR_DOUBTS] = {
        [DOUBT_NONE] = "",
        [DOUBT_UNKNOWN_KEYS] =
            (" The cache has keys that the simulations have not seen, as after "
             "a restart or a failover. If this lasts, raise advisor.cpu_percent."),
        [DOUBT_CHANGING] = " The cache is filling up, or has recently been emptied or loaded.",
        [DOUBT_MISMATCH] =
            " The simulation of the policy in use does not match the measured miss ratio."};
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
    else if (total->state == ADVISOR_PROVISIONAL)
        MESSAGE(advice,
                "The figures are provisional, so there is no advice yet. The advisor has sampled "
                "%d %% of the reads that it needs.%s",
                (int)(100 * total->progress), doubts[total->doubt]);
    else MESSAGE(advice, "%s", reasons[total->state]);
}

/* A gain counts only as far as it exceeds the error. */
static bool saves_enough(const struct estimates *total, double to, double of_reads,
                         double of_misses)
{
    double gain = total->current_ratio - to - estimates_error(total);

    return gain >= of_reads && gain >= of_misses * total->current_ratio;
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
    if (point < CURVE_CURRENT)
        APPEND(advice,
               " This evicts half of the data, and holds only if the traffic of the last %" PRIu64
               " min is typical.",
               total->observed_s / 60 + 1);
    snprintf(advice->command, sizeof advice->command, "CONFIG SET storage.%s %" PRIu64,
             by_items ? "max_items" : "max_memory",
             by_items && limit > UINT32_MAX ? UINT32_MAX : limit);
}

static bool gains_from_memory(const struct estimates *total, uint32_t point)
{
    return total->has_curve && saves_enough(total, total->curve[point], MEMORY_GAIN_OF_READS,
                                            MEMORY_GAIN_OF_MISSES * (point - CURVE_CURRENT));
}

static void recommend(struct advice *advice)
{
    const struct estimates *total = &advice->total;
    double halving_loss = total->curve[CURVE_CURRENT - 1] - total->current_ratio;
    bool has_better_policy =
        total->n_policies > 0 && saves_enough(total, total->policies[0].miss_ratio,
                                              POLICY_GAIN_OF_READS, POLICY_GAIN_OF_MISSES);
    /* With a volatile- policy, a lower limit can make the node refuse writes. */
    bool may_halve = total->supports_halving && !total->only_expiring &&
                     estimates_error(total) <= HALVING_ERROR_MAX;
    bool is_loss_small = total->has_curve && halving_loss <= HALVING_LOSS_OF_READS &&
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
    if (is_loss_small && total->fill >= HALVING_FILL)
        APPEND(advice, " A lower limit would have missed little more, but the traffic so far does "
                       "not show that the application can do without the evicted keys.");
}

void advice_make(const struct estimates *nodes, size_t n_nodes, struct advice *ret)
{
    *ret = (struct advice){.nodes = nodes, .n_nodes = n_nodes};
    combine_nodes(ret);
    if (ret->total.state == ADVISOR_READY) recommend(ret);
    else explain_absence(ret);
    if (ret->total.reserved_bytes != 0)
        APPEND(ret, " This report leaves out the databases that have their own limit.");
}
