/* This file installs and calls the access counter (see counter.h). */
#include "core/store/counter.h"

#include "core/store/store_private.h"

void store_set_counter(struct store *store, const struct access_counter *counter)
{
    for (uint32_t i = 0; i < store->n_partitions; i++) {
        struct partition *p = &store->partitions[i];

        stall_lock(&p->lock);
        p->counter = counter;
        for (uint32_t kind = 0; kind < ACCESS_KINDS; kind++)
            for (uint32_t k = 0; k < COUNTER_BUCKETS; k++)
                p->counted[kind][k] = ACCESS_BUCKET_FRESH;
        pthread_mutex_unlock(&p->lock);
    }
}

void counter_call(const struct store_key *key, enum access_kind kind)
{
    const struct access_counter *counter = key->partition->counter;

    if (counter != NULL) counter->counted(counter->arg, key->partition, &key->key, kind);
}
