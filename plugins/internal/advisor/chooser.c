/* This file decides which policy auto uses (see chooser.h). */
#include "plugins/internal/advisor/chooser.h"

/* These lengths are in sampled reads. The memory is about 25 reads for each entry of a miniature,
 * and longer for a smaller sample, which is noisier. */
#define MEMORY_READS 50000.0
#define COMPARISON_READS 1024.0
#define LOSSES_MIN 3u
/* A swap discards what the old policy has learned. The new policy must therefore have saved this
 * many misses within the memory. The lower number applies if that is a large share of them. */
#define GAIN_MISSES 200.0
#define LOWER_GAIN_MISSES 50.0
#define LARGE_SHARE 0.2
/* Each recent swap adds this multiple of the required gain, which fades over CAUTION_READS. */
#define CAUTION_PER_SWAP 0.5
#define CAUTION_MAX 4.0
#define CAUTION_READS 1e6

/* clear_winner() returns the best candidate if its gain is large enough, or else `current`. */
static uint32_t clear_winner(const struct chooser *chooser, uint32_t running_mask, uint32_t current)
{
    const double *n_misses = chooser->n_misses;
    uint32_t best = current;

    for (uint32_t i = 0; i < CANDIDATES_MAX; i++)
        if ((running_mask >> i & 1) && n_misses[i] < n_misses[best]) best = i;
    double gain = n_misses[current] - n_misses[best];
    double needed = gain > LARGE_SHARE * n_misses[current] ? LOWER_GAIN_MISSES : GAIN_MISSES;

    return gain > needed * (1 + chooser->caution) ? best : current;
}

void chooser_add(struct chooser *chooser, const struct chooser_input *input)
{
    double n_reads = (double)input->n_reads, kept = MEMORY_READS / (MEMORY_READS + n_reads);

    chooser->caution *= CAUTION_READS / (CAUTION_READS + n_reads);
    chooser->n_reads = chooser->n_reads * kept + n_reads;
    chooser->n_misses[CHOOSER_REAL] =
        chooser->n_misses[CHOOSER_REAL] * kept + (double)input->n_real_misses;
    for (uint32_t i = 0; i < CANDIDATES_MAX; i++)
        if (input->running_mask >> i & 1)
            chooser->n_misses[i] = chooser->n_misses[i] * kept + (double)input->n_misses[i];
    if ((chooser->n_uncompared += n_reads) < COMPARISON_READS) return;
    chooser->n_uncompared = 0;
    if (clear_winner(chooser, input->running_mask, input->current) == input->current)
        chooser->n_losses = 0;
    else if (chooser->n_losses < LOSSES_MIN) chooser->n_losses++;
}

void chooser_note_swap(struct chooser *chooser)
{
    chooser->n_losses = 0;
    if ((chooser->caution += CAUTION_PER_SWAP) > CAUTION_MAX) chooser->caution = CAUTION_MAX;
}

uint32_t chooser_choice(const struct chooser *chooser, uint32_t running_mask, uint32_t current)
{
    return chooser->n_losses >= LOSSES_MIN ? clear_winner(chooser, running_mask, current) : current;
}
