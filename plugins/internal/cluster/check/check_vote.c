/* This file determines which members differ. Each member receives the checksums of all other voters
 * and decides only its own state. No member, not even the leader, has to be trusted with the
 * decision for others. */
#include "plugins/internal/cluster/check/check_private.h"
#include "plugins/internal/wal/state/apply.h"

#include <inttypes.h>
#include <stdio.h>

/* Time to wait for a silent voter before concluding that no majority exists. */
#define VOTES_WAIT_MS 5000u
#define DESCRIPTION_BYTES 240u

enum vote_result { VOTE_OPEN, VOTE_AGREED, VOTE_OUTVOTED, VOTE_SPLIT };

static void vote_cast(struct checksum_vote *vote, uint64_t id, uint64_t value)
{
    for (uint32_t i = 0; i < vote->n; i++)
        if (vote->votes[i].id == id) return;
    if (vote->n < RAFT_MEMBERS_MAX) vote->votes[vote->n++] = (struct voter_checksum){id, value};
}

static uint32_t votes_for(const struct checksum_vote *vote, uint64_t value)
{
    uint32_t n = 0;

    for (uint32_t i = 0; i < vote->n; i++) n += vote->votes[i].value == value;
    return n;
}

/* vote_rival() returns a vote for the most frequent value that differs from ours, or NULL if all
 * votes agree. */
static const struct voter_checksum *vote_rival(const struct checksum_vote *vote)
{
    const struct voter_checksum *rival = NULL;

    for (const struct voter_checksum *v = vote->votes; v < vote->votes + vote->n; v++)
        if (v->value != vote->votes[0].value &&
            (rival == NULL || votes_for(vote, v->value) > votes_for(vote, rival->value)))
            rival = v;
    return rival;
}

static enum vote_result tally_votes(const struct check *check, struct checksum_vote *vote,
                                    uint64_t now_ms)
{
    const struct voter_checksum *rival = vote_rival(vote);
    uint32_t majority = check_majority(check);
    bool votes = check->group->member->voters.self;

    if (votes_for(vote, vote->votes[0].value) >= majority + !votes) return VOTE_AGREED;
    if (rival == NULL) return VOTE_OPEN;
    if (votes_for(vote, rival->value) >= majority) return VOTE_OUTVOTED;
    /* The dispute has already been reported, or it is one among the voters. */
    if (check->state == CHECK_DISPUTED || !votes) return VOTE_OPEN;
    if (vote->since_ms == 0) vote->since_ms = now_ms;
    bool all = vote->n > check->group->member->voters.n_others;

    return all || now_ms > vote->since_ms + VOTES_WAIT_MS ? VOTE_SPLIT : VOTE_OPEN;
}

/* vote_lost() quarantines the group or marks it as disputed. The evidence consists of the
 * description and the value from each voter. */
static void vote_lost(struct check *check, const struct checksum_vote *vote,
                      enum vote_result result, const char *description)
{
    char why[CHECK_EVIDENCE_BYTES];
    size_t n = (size_t)snprintf(why, sizeof why, "%s: %" PRIx64 " on this node", description,
                                vote->votes[0].value);

    for (uint32_t i = 1; i < vote->n && n < sizeof why; i++) {
        const struct peer *peer = peer_of_id(check->all->c, vote->votes[i].id);

        n += (size_t)snprintf(why + n, sizeof why - n, ", %" PRIx64 " on %.40s",
                              vote->votes[i].value, peer != NULL ? peer->name : "?");
    }
    __atomic_fetch_add(&check->all->n_divergences, 1, __ATOMIC_RELAXED);
    quarantine_set_state(check, result == VOTE_OUTVOTED ? CHECK_QUARANTINED : CHECK_DISPUTED,
                         vote->index, why);
}

/* ---- entries --------------------------------------------------------------------------------- */

/* first_difference() compares the checksums that both members have and that were not compared
 * before. It returns the first index at which they differ, or 0. */
static uint64_t first_difference(struct check *check, struct check_voter *voter)
{
    const struct check_sums *local = &check->sums, *remote = &voter->sums;
    uint64_t end = local->end < remote->end ? local->end : remote->end;
    uint64_t from = local->first > remote->first ? local->first : remote->first, i;

    if (from < voter->compared_end) from = voter->compared_end;
    if (from >= end) return 0;
    for (i = from; i < end; i++)
        if (check_sum_at(check->all, local, i) != check_sum_at(check->all, remote, i)) break;
    __atomic_fetch_add(&check->all->n_compared, i - from, __ATOMIC_RELAXED);
    voter->compared_end = i;
    return i < end ? i : 0;
}

static void vote_open_entry(struct check *check, struct check_voter **voters, uint32_t n)
{
    uint64_t first = 0;

    for (uint32_t i = 0; i < n; i++) {
        uint64_t index = first_difference(check, voters[i]);

        if (index != 0 && (first == 0 || index < first)) first = index;
    }
    if (first == 0) return;
    check->entry_vote = (struct checksum_vote){.index = first};
    vote_cast(&check->entry_vote, check->group->wal_node->self,
              check_sum_at(check->all, &check->sums, first));
}

static void describe_entry(struct group *group, uint64_t index, char ret[DESCRIPTION_BYTES])
{
    struct member *m = group->member;
    char commands[DESCRIPTION_BYTES - 60] = "no longer in the log";
    struct loom_slice payload;
    struct error error;

    if (entry_cache_has(&m->cache, index) &&
        entry_cache_payload(&m->cache, group->wal_node->log, group->index, index, &payload,
                            &error) == 0)
        apply_describe(payload, commands, sizeof commands);
    snprintf(ret, DESCRIPTION_BYTES, "the checksum of entry %" PRIu64 " (%s) differs", index,
             commands);
}

/* count_entry() opens and counts a vote on the first entry with differing checksums. It returns
 * true if this node is in the majority, in which case more entries may need comparing. */
static bool count_entry(struct check *check, struct check_voter **voters, uint32_t n,
                        uint64_t now_ms)
{
    struct checksum_vote *vote = &check->entry_vote;
    char description[DESCRIPTION_BYTES];

    if (vote->index == 0 && check->state == CHECK_CONSISTENT) vote_open_entry(check, voters, n);
    if (vote->index == 0) return false;
    for (uint32_t i = 0; i < n; i++)
        if (vote->index >= voters[i]->sums.first && vote->index < voters[i]->sums.end)
            vote_cast(vote, voters[i]->id, check_sum_at(check->all, &voters[i]->sums, vote->index));
    enum vote_result result = tally_votes(check, vote, now_ms);

    if (result == VOTE_OPEN) return false;
    if (result != VOTE_AGREED) {
        describe_entry(check->group, vote->index, description);
        vote_lost(check, vote, result, description);
        return false;
    }
    for (uint32_t i = 0; i < n; i++)
        if (voters[i]->compared_end == vote->index) voters[i]->compared_end++;
    if (check->state == CHECK_DISPUTED && check->differs_index == vote->index)
        quarantine_set_state(check, CHECK_CONSISTENT, 0,
                             "a majority now has the same checksum as this node");
    vote->index = 0;
    return true;
}

/* ---- scrubs ---------------------------------------------------------------------------------- */

static uint64_t whole_digest(const struct check *check, const struct check_sums *sums)
{
    uint64_t sum = 0;

    for (uint32_t i = 0; i < check->all->n_ranges; i++) sum += sums->ranges[i].sum;
    return sum;
}

void check_vote_open_scrub(struct check *check)
{
    struct checksum_vote *vote = &check->scrub_vote;
    /* The waiting time carries over, because a new scrub may finish before the wait for votes has
     * expired. */
    uint64_t since_ms = vote->index != 0 ? vote->since_ms : 0;

    *vote = (struct checksum_vote){.index = check->sums.scrub_index, .since_ms = since_ms};
    vote_cast(vote, check->group->wal_node->self, whole_digest(check, &check->sums));
}

/* describe_ranges() describes the slot ranges in which the digests differ. It also starts the
 * search for the differing key in the first of these ranges. */
static void describe_ranges(struct check *check, char ret[DESCRIPTION_BYTES])
{
    const struct checksum_vote *vote = &check->scrub_vote;
    const struct check_voter *rival = check_voter_of(check, vote_rival(vote)->id);
    int bytes =
        snprintf(ret, DESCRIPTION_BYTES, "the digest at entry %" PRIu64 " differs", vote->index);
    uint32_t n = 0, slot = 0;

    if (rival == NULL || rival->sums.scrub_index != vote->index) return;
    for (uint32_t i = 0; i < check->all->n_ranges; i++) {
        const struct digest_range *local = &check->sums.ranges[i], *remote = &rival->sums.ranges[i];

        if (local->sum == remote->sum || n++ > 0) continue;
        slot = (check_first_range(check->group) + i) * DIGEST_RANGE_SLOTS;
        check->searched = store_partition_of_slot(check->group->wal_node->store, (uint16_t)slot);
        check->search = (struct digest_search){
            .difference = {local->sum - remote->sum, local->weighted - remote->weighted}};
    }
    snprintf(ret + bytes, DESCRIPTION_BYTES - (size_t)bytes,
             " in %u of %u ranges, first in slots %u to %u", n, check->all->n_ranges, slot,
             slot + DIGEST_RANGE_SLOTS - 1);
}

/* scrub_confirms() records that a majority has this node's digest. This resolves any difference
 * that was found before the scrub. */
static void scrub_confirms(struct check *check, struct check_voter **voters, uint32_t n)
{
    uint64_t index = check->scrub_vote.index;

    __atomic_fetch_add(&check->all->n_scrubs, 1, __ATOMIC_RELAXED);
    check->confirmed_index = index;
    check->scrub_vote.index = 0;
    if (check->state != CHECK_DISPUTED || index < check->differs_index) return;
    check->entry_vote.index = 0;
    for (uint32_t i = 0; i < n; i++) voters[i]->compared_end = index;
    quarantine_set_state(check, CHECK_CONSISTENT, 0, "a majority has the same digest as this node");
    /* The others may have counted a vote that this member cast before a restart repaired it. */
    check->scrub.asked = true;
}

static void count_scrub(struct check *check, struct check_voter **voters, uint32_t n,
                        uint64_t now_ms)
{
    struct checksum_vote *vote = &check->scrub_vote;
    char description[DESCRIPTION_BYTES];

    if (vote->index == 0) return;
    for (uint32_t i = 0; i < n; i++) {
        if (voters[i]->sums.scrub_index == vote->index)
            vote_cast(vote, voters[i]->id, whole_digest(check, &voters[i]->sums));
        else if (vote_rival(vote) != NULL && voters[i]->scrubbing &&
                 peer_reachable(peer_of_id(check->all->c, voters[i]->id)))
            /* A voter that is still scrubbing is slow, not silent, so the wait restarts. */
            vote->since_ms = 0;
    }
    enum vote_result result = tally_votes(check, vote, now_ms);

    if (result == VOTE_AGREED) {
        scrub_confirms(check, voters, n);
    } else if (result != VOTE_OPEN) {
        describe_ranges(check, description);
        vote_lost(check, vote, result, description);
    }
}

void check_votes_count(struct check *check, uint64_t now_ms)
{
    struct check_voter *voters[RAFT_MEMBERS_MAX];
    uint32_t n = check_voters(check, false, voters);

    if (!check_takes_part(check) || member_installing(check->group->member)) return;
    while (count_entry(check, voters, n, now_ms)) continue;
    count_scrub(check, voters, n, now_ms);
}
