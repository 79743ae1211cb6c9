/* This file delivers samples of the operations on keys (see sample.h). */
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
    LOOM_ASSERT(slot != NULL);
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
    LOOM_ASSERT(one_in <= SAMPLE_ONE_IN_MAX);
    for (uint32_t i = 0; i < store->n_partitions; i++) {
        struct partition *p = &store->partitions[i];

        stall_lock(&p->lock);
        set_in_partition(p, (struct sampler_slot){sampler, hash_below, one_in, 0});
        partition_unlock(p);
    }
}

void sample_deliver(struct partition *p, const struct loom_key *key, const loom_entry *e,
                    enum sample_kind kind, bool is_reported)
{
    const struct sample sample = {.partition = p,
                                  .key = slice_of(key->at, key->bytes),
                                  .hash = key->hash,
                                  .entry = e,
                                  .charged_bytes = e != NULL ? entry_charge(e) : 0,
                                  .expires_ms = e != NULL ? loom_entry_expires_ms(e) : 0,
                                  .kind = kind,
                                  .db = store_db_logical(p->store, key->db),
                                  .is_reported = is_reported,
                                  .is_applied = p->applies && kind > SAMPLE_MISS};
    bool has_ended = kind <= SAMPLE_DELETE && p->sample_countdown == 0;

    for (uint32_t i = 0; i < STORE_SAMPLERS_MAX; i++) {
        struct sampler_slot *slot = &p->sampling.slots[i];

        if (key->hash < slot->hash_below)
            slot->sampler->sampled(slot->sampler->arg, &sample, false);
        if (!has_ended || slot->one_in == 0 || slot->gap != 0) continue;
        slot->gap = draw_gap(&p->sampling, slot->one_in);
        slot->sampler->sampled(slot->sampler->arg, &sample, true);
    }
    if (has_ended) start_countdown(p);
}

void sample_removal(struct partition *p, const loom_entry *e, uint64_t hash, enum sample_kind kind)
{
    if (kind == SAMPLE_DELETE ? !sample_is_due(p, hash) : hash >= p->sample_below) return;
    const struct loom_key key = {loom_entry_key(e), hash, e->key_bytes, loom_entry_db(e)};

    sample_deliver(p, &key, e, kind, false);
}

void sample_clear(struct partition *p, int db)
{
    const struct sample sample = {.partition = p,
                                  .kind = SAMPLE_CLEAR,
                                  .db = db < 0 ? SAMPLE_ALL_DBS
                                               : store_db_logical(p->store, (uint8_t)db),
                                  .is_applied = p->applies};

    for (uint32_t i = 0; i < STORE_SAMPLERS_MAX; i++) {
        const struct sampler_slot *slot = &p->sampling.slots[i];

        if (slot->hash_below != 0) slot->sampler->sampled(slot->sampler->arg, &sample, false);
    }
}
