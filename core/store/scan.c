/* This file visits the unexpired entries of a partition, in the order of the index or at random
 * (see store.h). */
#include "core/store/store.h"

struct visit {
    struct partition *p;
    void (*each)(void *arg, loom_entry *e);
    void *arg;
};

static void visit_live(void *arg, loom_entry *e)
{
    const struct visit *visit = arg;

    if (!entry_expired(e, visit->p->now_ms)) visit->each(visit->arg, e);
}

uint64_t partition_scan(struct partition *p, uint64_t cursor,
                        void (*each)(void *arg, loom_entry *e), void *arg)
{
    struct visit visit = {p, each, arg};

    return key_index_scan(&p->keys, cursor, visit_live, &visit);
}

loom_entry *partition_random(struct partition *p, uint8_t db)
{
    for (int tries = 0; tries < 128; tries++) {
        loom_entry *e;

        if (key_index_sample(&p->keys, random_next(&p->random), &e, 1) == 0) return NULL;
        if (loom_entry_db(e) == db && !entry_expired(e, p->now_ms)) return e;
    }
    return NULL;
}
