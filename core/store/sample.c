/* This file selects the operations that each sampler receives (see sample.h). */
#include "core/store/sample.h"

#include "core/store/store_private.h"

/* draw_gap() returns the number of operations until the next random sample. The gaps vary, so that
 * a periodic workload is sampled evenly. */
static uint32_t draw_gap(struct partition_sampling *sampling, uint32_t one_in)
{
    return 1 + (uint32_t)random_below(&sampling->random, 2ull * one_in - 1);
}

/* start_countdown() makes the partition's countdown end at the next random sample of any sampler.
 * That many operations are subtracted from each sampler's gap in advance. */
static void start_countdown(struct partition *p)
{
    struct sampler_slot *slots = p->sampling.slots;
    uint32_t least = UINT32_MAX;

    for (uint32_t i = 0; i < STORE_SAMPLERS_MAX; i++)
        if (slots[i].one_in != 0 && slots[i].gap < least) least = slots[i].gap;
    for (uint32_t i = 0; i < STORE_SAMPLERS_MAX; i++)
        if (slots[i].one_in != 0) slots[i].gap -= least;
    p->sample_countdown = least;
}

static void set_in_partition(struct partition *p, struct sampler_slot wanted)
{
    struct sampler_slot *slots = p->sampling.slots, *slot = NULL;

    for (uint32_t i = 0; i < STORE_SAMPLERS_MAX; i++) {
        if (slots[i].one_in != 0) slots[i].gap += p->sample_countdown;
        if (slots[i].sampler == wanted.sampler || (slot == NULL && slots[i].sampler == NULL))
            slot = &slots[i];
    }
    ASSERT(slot != NULL);
    if (wanted.hash_below == 0 && wanted.one_in == 0) wanted.sampler = NULL;
    if (wanted.one_in == slot->one_in) wanted.gap = slot->gap;
    else if (wanted.one_in != 0) wanted.gap = draw_gap(&p->sampling, wanted.one_in);
    *slot = wanted;
    p->sample_below = 0;
    for (uint32_t i = 0; i < STORE_SAMPLERS_MAX; i++)
        if (slots[i].hash_below > p->sample_below) p->sample_below = slots[i].hash_below;
    p->sample_gate = p->sample_below;
    for (uint32_t i = 0; i < STORE_SAMPLERS_MAX; i++)
        if (slots[i].one_in != 0) p->sample_gate = UINT64_MAX;
    start_countdown(p);
}

void store_set_sampler(struct store *store, const struct sampler *sampler, uint64_t hash_below,
                       uint32_t one_in)
{
    ASSERT(one_in <= SAMPLE_ONE_IN_MAX);
    for (uint32_t i = 0; i < store->n_partitions; i++) {
        struct partition *p = &store->partitions[i];

        stall_lock(&p->lock);
        set_in_partition(p, (struct sampler_slot){sampler, hash_below, one_in, 0});
        pthread_mutex_unlock(&p->lock);
    }
}

void sample_dispatch(struct partition *p, const struct sample *sample)
{
    bool has_ended = sample->kind <= SAMPLE_DELETE && p->sample_countdown == 0;

    for (uint32_t i = 0; i < STORE_SAMPLERS_MAX; i++) {
        struct sampler_slot *slot = &p->sampling.slots[i];

        if (sample->hash < slot->hash_below)
            slot->sampler->sampled(slot->sampler->arg, sample, false);
        if (!has_ended || slot->one_in == 0 || slot->gap != 0) continue;
        slot->gap = draw_gap(&p->sampling, slot->one_in);
        slot->sampler->sampled(slot->sampler->arg, sample, true);
    }
    if (has_ended) start_countdown(p);
}
