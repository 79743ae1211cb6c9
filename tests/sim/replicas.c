/* This file checks after every simulation event that the members of a group hold the same data at the same applied
 * index. It shares no code with the cluster's own consistency checks. */
#include <stdlib.h>

#include "core/store/object.h"
#include "core/store/types.h"
#include "plugins/wal/replica/group/member.h"
#include "tests/sim/sim_private.h"

#define REMEMBERED 4096u /* indexes of each group */

struct sim_state {
    uint64_t index, digest;
    const char *node;
};

struct summing {
    struct partition *p;
    uint64_t sum;
};

static void sum_entry(void *arg, loom_entry *e)
{
    struct summing *s = arg;
    uint8_t db = store_db_logical(s->p->store, loom_entry_db(e));
    uint64_t hash = hash_key(loom_entry_key(e), e->key_bytes, db, entry_deadline_ms(e));

    if (value_hash(s->p, e, hash, &hash) == 0) s->sum += hash;
    if (loom_entry_type(e) == LOOM_TYPE_OBJECT) s->sum += object_of(e)->generation;
}

/* digest_of_dedup - what is remembered of LOOM.ONCE, however it lies in its chunks. */
static uint64_t digest_of_dedup(const struct request_dedup *dedup)
{
    struct dedup_copy copy;
    char head[DEDUP_HEAD_BYTES];
    uint64_t sum = dedup->clock_ms * 31 + dedup->n;
    struct slice body;

    dedup_copy(dedup, &copy);
    while (dedup_copy_next(&copy, head, &body))
        for (size_t i = 0; i < body.bytes; i++) sum = (sum ^ (uint8_t)body.at[i]) * UINT64_C(0x100000001b3);
    return sum;
}

/* digest_of_state - keys that have expired count until the log removes them; of tokens, their number and size. */
static uint64_t digest_of_state(const struct group *g)
{
    struct summing s = {.sum = versions_digest(&g->versions) + (g->dedup.n << 32) + g->dedup.bytes};

    s.sum += metadata_digest(&g->metadata);
    for (const struct metadata_item *at = g->metadata.queues[METADATA_EVAL].oldest; at != NULL; at = at->newer)
        s.sum = s.sum * 31 + at->hash;
    for (uint32_t i = 0; i < g->n_partitions; i++) {
        uint64_t cursor = 0;

        s.p = store_partition(g->replica->store, g->first_partition + i);
        if (s.p->stats.n_items == 0) continue;
        do cursor = key_index_scan(&s.p->keys, cursor, sum_entry, &s);
        while (cursor != 0);
    }
    return s.sum;
}

uint64_t replicas_digest(const struct sim_node *node, uint32_t group)
{
    return digest_of_state(&node->replica->groups[group]) ^ digest_of_dedup(&node->replica->groups[group].dedup);
}

void replicas_compare(struct sim_node *node)
{
    struct sim *sim = node->sim;

    if (sim->states == NULL) sim->states = calloc((size_t)sim->setup.n_groups * REMEMBERED, sizeof *sim->states);
    for (uint32_t i = 0; i < sim->setup.n_groups; i++) {
        const struct group *g = &node->replica->groups[i];

        if (g->applied == node->compared[i] || g->applied == 0 || g->member->data == DATA_LOADING) continue;
        struct sim_state *first = &sim->states[i * REMEMBERED + g->applied % REMEMBERED];
        const struct sim_state now = {g->applied, digest_of_state(g), node->name};

        node->compared[i] = g->applied;
        if (first->index < now.index) *first = now;
        if (first->index == now.index && first->digest != now.digest)
            sim_wrong(sim, "group %u: %s differs from %s at entry %llu", i, now.node, first->node,
                      (unsigned long long)now.index);
    }
}
