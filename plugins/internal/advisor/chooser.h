/* A chooser decides when eviction.policy = auto changes the policy. It compares the recent misses
 * of the candidates' miniatures, and measures time in sampled reads.
 *
 * Three rules prevent flapping. Older misses fade out slowly, so that a burst has little weight.
 * Another policy must be better by a margin, which grows with each swap. It
 * must also be better at several consecutive comparisons. The caller adds a minimum
 * interval between swaps.
 *
 * Thread: one at a time. */
#ifndef PLUGINS_INTERNAL_ADVISOR_CHOOSER_H
#define PLUGINS_INTERNAL_ADVISOR_CHOOSER_H

#include "plugins/internal/advisor/candidates.h"

/* This index stands for the real cache, if its policy is not simulated. */
#define CHOOSER_REAL CANDIDATES_MAX

struct chooser { /* A zeroed struct has seen nothing. */
    double n_reads, n_misses[CHOOSER_REAL + 1];
    double caution;      /* The extra margin after recent swaps, as a multiple of the usual one. */
    double n_uncompared; /* The reads since the last comparison. */
    uint32_t n_losses;   /* The consecutive comparisons that the current policy has lost. */
};

struct chooser_input {
    uint64_t n_reads, n_real_misses;
    const uint64_t *n_misses; /* One count for each candidate. */
    uint32_t running_mask;    /* The candidates whose miniature runs. */
    uint32_t current;         /* The candidate that the real cache uses, or CHOOSER_REAL. */
};

/* chooser_add() records new reads. */
void chooser_add(struct chooser *chooser, const struct chooser_input *input);
/* chooser_note_swap() records that the real cache has changed its policy, for any reason. */
void chooser_note_swap(struct chooser *chooser);
/* chooser_choice() returns the candidate that the cache should use. */
uint32_t chooser_choice(const struct chooser *chooser, uint32_t running_mask, uint32_t current);

#endif
