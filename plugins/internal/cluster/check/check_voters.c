/* This file stores the checksums that each voter of a group has computed. */
#include "core/base/mem.h"
#include "plugins/internal/cluster/check/check_private.h"

bool check_sums_open(const struct checks *all, struct check_sums *sums)
{
    sums->ring = mem_alloc(MEM_BACKGROUND, all->ring_entries * sizeof *sums->ring);
    sums->ranges = mem_zalloc(MEM_BACKGROUND, all->n_ranges * sizeof *sums->ranges);
    return sums->ring != NULL && sums->ranges != NULL;
}

void check_sums_close(struct check_sums *sums)
{
    mem_free(MEM_BACKGROUND, sums->ring);
    mem_free(MEM_BACKGROUND, sums->ranges);
}

void check_sum_add(const struct checks *all, struct check_sums *sums, uint64_t index, uint32_t sum)
{
    if (index != sums->end) sums->first = index;
    sums->ring[index & (all->ring_entries - 1)] = sum;
    sums->end = index + 1;
    if (sums->end - sums->first > all->ring_entries) sums->first++;
}

void check_voter_drop(struct check_voter **at)
{
    if (*at != NULL) check_sums_close(&(*at)->sums);
    mem_free(MEM_BACKGROUND, *at);
    *at = NULL;
}

/* exchanges_sums() returns true if both nodes vote, or if one votes and the other is a read
 * replica. A read replica compares itself with the voters, but its own checksums never count. */
static bool exchanges_sums(const struct check *check, const struct peer *peer)
{
    const struct member *m = check->group->member;

    for (uint32_t i = 0; m != NULL && i < m->voters.n_others + m->voters.n_learners; i++) {
        if (m->voters.others[i] != peer->id) continue;
        if (i < m->voters.n_others) return check_takes_part(check);
        return m->voters.self && LOAD_RELAXED(peer->is_reader);
    }
    return false;
}

struct check_voter *check_voter_of(struct check *check, uint64_t id)
{
    const struct peer *peer = peer_of_id(check->all->c, id);

    if (peer == NULL) return NULL;
    bool votes = exchanges_sums(check, peer);
    struct check_voter **at = &check->voters[peer->index];

    if (*at != NULL && (!votes || (*at)->id != id)) check_voter_drop(at);
    if (*at != NULL || !votes) return *at;
    *at = mem_zalloc(MEM_BACKGROUND, sizeof **at);
    if (*at != NULL) **at = (struct check_voter){id, .first_commit = check->group->commit};
    if (*at != NULL && !check_sums_open(check->all, &(*at)->sums)) check_voter_drop(at);
    return *at;
}

uint32_t check_voters(struct check *check, bool reachable,
                      struct check_voter *ret[RAFT_MEMBERS_MAX])
{
    const struct member *m = check->group->member;
    uint32_t n = 0;

    for (uint32_t i = 0; i < m->voters.n_others; i++) {
        struct check_voter *voter = check_voter_of(check, m->voters.others[i]);

        if (voter == NULL || voter->state == CHECK_QUARANTINED) continue;
        if (!reachable || peer_reachable(peer_of_id(check->all->c, voter->id))) ret[n++] = voter;
    }
    return n;
}

bool check_is_behind(struct check *check)
{
    const struct voters *voters = &check->group->member->voters;

    for (uint32_t i = 0; i < voters->n_others; i++) {
        const struct check_voter *voter = check_voter_of(check, voters->others[i]);

        if (voter != NULL && voter->applied > check->group->applied) return true;
    }
    return false;
}
