/* This file delivers samples of the operations on keys (see sample.h). */
#include "core/store/sample.h"

#include <string.h>

#include "core/store/store_private.h"

static void set_in_partition(struct partition *p, struct sampler_slot wanted)
{
    struct sampler_slot *slots = p->sampling.slots, *slot = NULL;

    for (uint32_t i = 0; i < STORE_SAMPLERS_MAX; i++)
        if (slots[i].sampler == wanted.sampler || (slot == NULL && slots[i].sampler == NULL))
            slot = &slots[i];
    LOOM_ASSERT(slot != NULL);
    if (wanted.hash_below == 0) wanted.sampler = NULL;
    *slot = wanted;
    p->sample_below = 0;
    for (uint32_t i = 0; i < STORE_SAMPLERS_MAX; i++)
        if (slots[i].hash_below > p->sample_below) p->sample_below = slots[i].hash_below;
}

void store_set_sampler(struct store *store, const struct sampler *sampler, uint64_t hash_below)
{
    for (uint32_t i = 0; i < store->n_partitions; i++) {
        struct partition *p = &store->partitions[i];

        stall_lock(&p->lock);
        set_in_partition(p, (struct sampler_slot){sampler, hash_below});
        partition_unlock(p);
    }
}

void store_set_counter(struct store *store, const struct access_counter *counter)
{
    for (uint32_t i = 0; i < store->n_partitions; i++) {
        struct partition *p = &store->partitions[i];

        stall_lock(&p->lock);
        p->sampling.counter = counter;
        memset(p->sampling.countdowns, 0, sizeof p->sampling.countdowns);
        partition_unlock(p);
    }
}

void sample_access(struct partition *p, const struct loom_key *key, const loom_entry *e,
                   enum sample_kind kind)
{
    const struct access_counter *counter = p->sampling.counter;
    enum sample_kind counted = kind == SAMPLE_DELETE ? SAMPLE_WRITE : kind;
    uint8_t *countdown = &p->sampling.countdowns[counted][sample_bucket(key->hash)];

    if (*countdown == UINT8_MAX)
        *countdown =
            counter != NULL ? counter->counted(counter->arg, p, key, counted) : SAMPLE_SKIP_MAX;
    if (key->hash < p->sample_below) sample_deliver(p, key, e, kind, false);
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

    for (uint32_t i = 0; i < STORE_SAMPLERS_MAX; i++) {
        const struct sampler_slot *slot = &p->sampling.slots[i];

        if (key->hash < slot->hash_below) slot->sampler->sampled(slot->sampler->arg, &sample);
    }
}

void sample_removal(struct partition *p, const loom_entry *e, uint64_t hash, enum sample_kind kind)
{
    if (kind == SAMPLE_DELETE ? !sample_is_due(p, hash, SAMPLE_WRITE) : hash >= p->sample_below)
        return;
    const struct loom_key key = {loom_entry_key(e), hash, e->key_bytes, loom_entry_db(e)};

    if (kind == SAMPLE_DELETE) sample_access(p, &key, e, kind);
    else sample_deliver(p, &key, e, kind, false);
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

        if (slot->hash_below != 0) slot->sampler->sampled(slot->sampler->arg, &sample);
    }
}
