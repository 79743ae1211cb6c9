/* This file checks that the data of a group's member depend only on a position in the log, which is an index and a
 * term. That position is the member's newest batch that is not undone, or else its last applied entry. So a leader
 * after executing, a follower after applying and a former leader after a rollback must all agree.
 *
 * The file shares no code with the cluster's own consistency checks. */
#include <stdlib.h>

#include "core/store/object.h"
#include "core/store/types.h"
#include "plugins/internal/cluster/group/member.h"
#include "plugins/internal/wal/write/group.h"
#include "tests/sim/sim_private.h"

#define REMEMBERED 4096u /* Number of positions that are remembered for each group. */
/* Members drop old tokens at different times, so tokens are compared only until the first can be that old. */
#define TOKENS_UNTIL_US (SIM_START_US + (DEDUP_WINDOW_MS - 1000) * UINT64_C(1000))

struct sim_state {
    uint64_t index, term, digest, tokens;
    const char *node;
};

struct summing {
    struct partition *p;
    uint64_t sum, n_left;
};

static void sum_entry(void *arg, loom_entry *e)
{
    struct summing *s = arg;
    uint8_t db = store_db_logical(s->p->store, loom_entry_db(e));
    uint64_t hash = hash_key(loom_entry_key(e), e->key_bytes, db, entry_deadline_ms(e));

    s->n_left--;
    if (value_hash(s->p, e, hash, &hash) == 0) s->sum += hash;
}

/* digest_of_state() includes expired keys until the log removes them. */
static uint64_t digest_of_state(const struct group *g)
{
    struct summing s = {0};

    s.sum += metadata_digest(&g->metadata);
    for (uint32_t i = 0; i < g->n_partitions; i++) {
        uint64_t cursor = 0;

        s.p = store_partition(g->wal_node->store, g->first_partition + i);
        if ((s.n_left = s.p->stats.n_items) == 0) continue;
        do cursor = key_index_scan(&s.p->keys, cursor, sum_entry, &s);
        while (cursor != 0 && s.n_left > 0);
    }
    return s.sum;
}

uint64_t replicas_digest(const struct sim_node *node, uint32_t group)
{
    return digest_of_state(&node->wal_node->groups[group]);
}

/* position_of() returns false if the newest batch is not in the log yet. It also checks the order of the batches. */
static bool position_of(struct sim_node *node, const struct group *g, struct sim_state *ret)
{
    uint64_t previous = 0;

    *ret = (struct sim_state){g->applied, g->applied_term, .node = node->name};
    for (const struct write_batch *batch = g->head; batch != NULL; batch = batch->next) {
        if (!batch->is_undone) ret->index = batch->index, ret->term = batch->term;
        if (!batch->is_undone && batch->term < g->applied_term)
            sim_wrong(node->sim, "group %u: %s keeps the changes of a lost batch", g->index, node->name);
        if (batch->is_abandoned) continue;
        if (batch->term != raft_term(g->raft) || (batch->first_index != 0 && batch->first_index <= previous))
            sim_wrong(node->sim, "group %u: %s has a batch of another term or out of order", g->index, node->name);
        previous = batch->index != 0 ? batch->index : UINT64_MAX;
    }
    return ret->index != 0;
}

void replicas_compare_group(struct sim_node *node, const struct group *g)
{
    struct sim *sim = node->sim;
    struct sim_member *seen = &node->members[g->index];
    struct sim_state now;

    if (member_leads(g) && raft_term(g->raft) > sim->terms[g->index]) sim->terms[g->index] = raft_term(g->raft);
    if (!position_of(node, g, &now) || g->member->data == DATA_LOADING ||
        (now.index == seen->index && now.term == seen->term && g->wal_node->n_undone == seen->n_undone))
        return;
    seen->index = now.index, seen->term = now.term, seen->n_undone = g->wal_node->n_undone;
    if (sim->states == NULL) sim->states = calloc((sim_max_groups(sim) + 1) * (size_t)REMEMBERED, sizeof *sim->states);
    struct sim_state *first = &sim->states[g->index * REMEMBERED + now.index % REMEMBERED];

    now.digest = digest_of_state(g);
    now.tokens = g->dedup.n << 32 | g->dedup.bytes;
    if (first->index < now.index || (first->index == now.index && first->term < now.term)) *first = now;
    if (first->index != now.index || first->term != now.term) return;
    if (first->digest != now.digest || (first->tokens != now.tokens && sim->now_us < TOKENS_UNTIL_US))
        sim_wrong(sim, "group %u: the %s of %s differ from those of %s at entry %llu", g->index,
                  first->digest != now.digest ? "data" : "tokens", now.node, first->node,
                  (unsigned long long)now.index);
}

void replicas_compare(struct sim_node *node)
{
    SIM_GROUPS_EACH (i, node->sim) {
        const struct group *g = &node->wal_node->groups[i];

        if (!g->worker.is_active && (g->head != NULL || g->applied != node->members[g->index].index ||
                                     g->applied_term != node->members[g->index].term))
            replicas_compare_group(node, g);
    }
}

void replicas_check_time(struct sim_node *node, const struct group *g, uint64_t from_ms, uint64_t until_ms)
{
    struct sim_member *seen = &node->members[g->index];

    /* A member that was removed and added again may apply old entries. */
    if (until_ms < from_ms || (g->applied >= seen->timed_index && from_ms < seen->time_ms))
        sim_wrong(node->sim, "group %u: the time goes back at %s, near entry %llu", g->index, node->name,
                  (unsigned long long)g->applied);
    seen->timed_index = g->applied;
    seen->time_ms = until_ms;
}
