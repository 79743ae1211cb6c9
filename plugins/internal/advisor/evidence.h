/* The evidence is the counts behind the estimates, and the assessment whether they support advice.
 *
 * Miniatures do not always represent the real cache. They start empty beside a cache that may be
 * full, and they miss events during a pause. The counts are therefore collected in periods of a few
 * reads for each entry, and each period is checked for the symptoms in enum advisor_doubt. The
 * symptoms cover causes that the advisor cannot see, such as a restore or an import.
 *
 * The first period only warms the miniatures up. That period and any doubtful one replace the
 * earlier counts, and are dropped when the next period ends. Estimates are provisional until they
 * consist of two or more periods, none of which is in doubt.
 *
 * Thread: one at a time. */
#ifndef PLUGINS_INTERNAL_ADVISOR_EVIDENCE_H
#define PLUGINS_INTERNAL_ADVISOR_EVIDENCE_H

#include "plugins/internal/advisor/estimates.h"

/* A period is in doubt if the used part of the limit changes by more than this. */
#define EVIDENCE_FILL_TOLERANCE 0.05

/* Misses of miniatures are divided by the rate, so that periods with different rates add up. */
struct tally {
    double n_reads, n_misses; /* All real reads, including those during a pause. */
    double n_seen_reads;      /* The real reads that the miniatures had a chance to see. */
    /* The actual size of the sample, and its size if all keys were equally popular. */
    double n_sampled_reads, n_expected_reads;
    double n_sampled_misses;
    double n_unknown_hits, n_new_keys; /* These are described in simulation.h. */
    double of_used;                    /* The misses of the baseline (see advisor.c). */
    double of_candidate[CANDIDATES_MAX], of_scale[CURVE_POINTS];
};

/* This struct describes the cache at one step. */
struct evidence_input {
    double n_entries; /* The entries of a full miniature with the present limit. */
    double fill;      /* The used part of the real limit. */
    uint64_t now_ms;  /* A monotonic time above 0. */
};

struct advisor_evidence { /* A zeroed struct has seen nothing. */
    struct evidence_input latest;
    /* The completed periods, the last of them, and the one in progress. */
    struct tally total, previous, period;
    enum advisor_doubt previous_doubt, doubt;
    double start_fill;  /* The fill at the start of the period. */
    bool is_warm;       /* True once the first period has ended. */
    uint32_t n_trusted; /* The consecutive periods without a doubt. */
    double turnover;    /* Their new keys, as a multiple of the entries of the cache. */
    uint64_t began_ms, period_began_ms, halved_ms;
    uint64_t needed_ms; /* The last time at which half of the limit missed clearly more, or 0. */
};

/* advisor_evidence_add() records the counts of one step. */
void advisor_evidence_add(struct advisor_evidence *e, const struct tally *step,
                          const struct evidence_input *input);
/* advisor_evidence_assess() sets the state, the doubt, the progress, observed_s and
 * supports_halving in *ret. It returns the counts from which the caller computes the ratios. */
struct tally advisor_evidence_assess(const struct advisor_evidence *e, struct estimates *ret);

#endif
