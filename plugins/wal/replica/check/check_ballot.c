/* This file determines which members differ. Each member receives the checksums of all other voters
 * and decides only its own state. No member, not even the leader, has to be trusted with the
 * decision for others. */
#include "plugins/wal/replica/check/check_private.h"

#include <inttypes.h>
#include <stdio.h>

/* Time to wait for a silent voter before concluding that no majority exists. */
#define VOTES_WAIT_MS 5000u
#define WHAT_BYTES 240u

enum verdict { VERDICT_OPEN, VERDICT_AGREED, VERDICT_OUTVOTED, VERDICT_SPLIT };

static void ballot_cast(struct ballot *ballot, uint64_t id, uint64_t value)
{
    for (uint32_t i = 0; i < ballot->n; i++)
        if (ballot->votes[i].id == id) return;
    if (ballot->n < ADAPTER_MEMBERS_MAX)
        ballot->votes[ballot->n++] = (struct ballot_vote){id, value};
}

static uint32_t ballot_votes_for(const struct ballot *ballot, uint64_t value)
{
    uint32_t n = 0;

    for (uint32_t i = 0; i < ballot->n; i++) n += ballot->votes[i].value == value;
    return n;
}

/* vote_rival() returns a vote for the most frequent value that differs from ours, or NULL if all
 * votes agree. */
static const struct ballot_vote *ballot_rival(const struct ballot *ballot)
{
    const struct ballot_vote *rival = NULL;

    for (const struct ballot_vote *v = ballot->votes; v < ballot->votes + ballot->n; v++)
        if (v->value != ballot->votes[0].value &&
            (rival == NULL ||
             ballot_votes_for(ballot, v->value) > ballot_votes_for(ballot, rival->value)))
            rival = v;
    return rival;
}

static enum verdict ballot_verdict(const struct check *check, struct ballot *ballot,
                                   uint64_t now_ms)
{
    const struct ballot_vote *rival = ballot_rival(ballot);
    uint32_t majority = check_majority(check);

    if (ballot_votes_for(ballot, ballot->votes[0].value) >= majority) return VERDICT_AGREED;
    if (rival == NULL) return VERDICT_OPEN;
    if (ballot_votes_for(ballot, rival->value) >= majority) return VERDICT_OUTVOTED;
    /* The dispute has already been reported. */
    if (check->state == CHECK_DISPUTED) return VERDICT_OPEN;
    if (ballot->since_ms == 0) ballot->since_ms = now_ms;
    bool all = ballot->n > check->group->member->voters.n_others;

    return all || now_ms > ballot->since_ms + VOTES_WAIT_MS ? VERDICT_SPLIT : VERDICT_OPEN;
}

/* vote_lost() quarantines the group or marks it as disputed. The evidence consists of the
 * description and the value from each voter. */
static void ballot_lost(struct check *check, const struct ballot *ballot, enum verdict verdict,
                        const char *what)
{
    char why[CHECK_EVIDENCE_BYTES];
    size_t n =
        (size_t)snprintf(why, sizeof why, "%s: %" PRIx64 " here", what, ballot->votes[0].value);

    for (uint32_t i = 1; i < ballot->n && n < sizeof why; i++) {
        const struct peer *peer = peer_of_id(check->all->c, ballot->votes[i].id);

        n += (size_t)snprintf(why + n, sizeof why - n, ", %" PRIx64 " on %.40s",
                              ballot->votes[i].value, peer != NULL ? peer->name : "?");
    }
    __atomic_fetch_add(&check->all->n_divergences, 1, __ATOMIC_RELAXED);
    quarantine_set_state(check, verdict == VERDICT_OUTVOTED ? CHECK_QUARANTINED : CHECK_DISPUTED,
                         ballot->index, why);
}

/* ---- entries --------------------------------------------------------------------------------- */

/* first_difference() compares the checksums that both members have and that were not compared
 * before. It returns the first index at which they differ, or 0. */
static uint64_t first_difference(struct check *check, struct check_voter *voter)
{
    const struct check_sums *ours = &check->sums, *theirs = &voter->sums;
    uint64_t end = ours->end < theirs->end ? ours->end : theirs->end;
    uint64_t from = ours->first > theirs->first ? ours->first : theirs->first, i;

    if (from < voter->compared_end) from = voter->compared_end;
    if (from >= end) return 0;
    for (i = from; i < end; i++)
        if (check_sum_at(check->all, ours, i) != check_sum_at(check->all, theirs, i)) break;
    __atomic_fetch_add(&check->all->n_compared, i - from, __ATOMIC_RELAXED);
    voter->compared_end = i;
    return i < end ? i : 0;
}

static void ballot_open_entry(struct check *check, struct check_voter **voters, uint32_t n)
{
    uint64_t first = 0;

    for (uint32_t i = 0; i < n; i++) {
        uint64_t index = first_difference(check, voters[i]);

        if (index != 0 && (first == 0 || index < first)) first = index;
    }
    if (first == 0) return;
    check->entry_ballot = (struct ballot){.index = first};
    ballot_cast(&check->entry_ballot, check->group->replica->self,
                check_sum_at(check->all, &check->sums, first));
}

static void describe_entry(struct group *group, uint64_t index, char ret[WHAT_BYTES])
{
    struct member *m = group->member;
    char commands[WHAT_BYTES - 60] = "no longer in the log";
    struct slice payload;
    struct error error;

    if (cache_has(&m->cache, index) &&
        cache_payload(&m->cache, group->replica->log, group->index, index, &payload, &error) == 0)
        applier_describe(m->applier, payload, commands, sizeof commands);
    snprintf(ret, WHAT_BYTES, "the checksum of entry %" PRIu64 " (%s) differs", index, commands);
}

/* count_entry() opens and counts a vote on the first entry with differing checksums. It returns
 * true if this node is in the majority, in which case more entries may need comparing. */
static bool count_entry(struct check *check, struct check_voter **voters, uint32_t n,
                        uint64_t now_ms)
{
    struct ballot *ballot = &check->entry_ballot;
    char what[WHAT_BYTES];

    if (ballot->index == 0 && check->state == CHECK_SOUND) ballot_open_entry(check, voters, n);
    if (ballot->index == 0) return false;
    for (uint32_t i = 0; i < n; i++)
        if (ballot->index >= voters[i]->sums.first && ballot->index < voters[i]->sums.end)
            ballot_cast(ballot, voters[i]->id,
                        check_sum_at(check->all, &voters[i]->sums, ballot->index));
    enum verdict verdict = ballot_verdict(check, ballot, now_ms);

    if (verdict == VERDICT_OPEN) return false;
    if (verdict != VERDICT_AGREED) {
        describe_entry(check->group, ballot->index, what);
        ballot_lost(check, ballot, verdict, what);
        return false;
    }
    for (uint32_t i = 0; i < n; i++)
        if (voters[i]->compared_end == ballot->index) voters[i]->compared_end++;
    if (check->state == CHECK_DISPUTED && check->differs_index == ballot->index)
        quarantine_set_state(check, CHECK_SOUND, 0, "a majority has the same checksum after all");
    ballot->index = 0;
    return true;
}

/* ---- scrubs ---------------------------------------------------------------------------------- */

static uint64_t whole_digest(const struct check *check, const struct check_sums *sums)
{
    uint64_t sum = 0;

    for (uint32_t i = 0; i < check->all->n_ranges; i++) sum += sums->ranges[i].sum;
    return sum;
}

void ballot_open_scrub(struct check *check)
{
    struct ballot *ballot = &check->scrub_ballot;
    /* The waiting time carries over, because a new scrub may finish before the wait for votes has
     * expired. */
    uint64_t since_ms = ballot->index != 0 ? ballot->since_ms : 0;

    *ballot = (struct ballot){.index = check->sums.scrub_index, .since_ms = since_ms};
    ballot_cast(ballot, check->group->replica->self, whole_digest(check, &check->sums));
}

/* describe_ranges() describes the slot ranges in which the digests differ. It also starts the
 * search for the differing key in the first of these ranges. */
static void describe_ranges(struct check *check, char ret[WHAT_BYTES])
{
    const struct ballot *ballot = &check->scrub_ballot;
    const struct check_voter *rival = check_voter_of(check, ballot_rival(ballot)->id);
    int bytes = snprintf(ret, WHAT_BYTES, "the digest at entry %" PRIu64 " differs", ballot->index);
    uint32_t n = 0, slot = 0;

    if (rival == NULL || rival->sums.scrub_index != ballot->index) return;
    for (uint32_t i = 0; i < check->all->n_ranges; i++) {
        const struct digest_range *ours = &check->sums.ranges[i], *theirs = &rival->sums.ranges[i];

        if (ours->sum == theirs->sum || n++ > 0) continue;
        slot = (check->group->index * check->all->n_ranges + i) * DIGEST_RANGE_SLOTS;
        check->searched = store_partition_of_slot(check->group->replica->store, (uint16_t)slot);
        check->search = (struct digest_search){
            .difference = {ours->sum - theirs->sum, ours->weighted - theirs->weighted}};
    }
    snprintf(ret + bytes, WHAT_BYTES - (size_t)bytes,
             " in %u of %u ranges, first in slots %u to %u", n, check->all->n_ranges, slot,
             slot + DIGEST_RANGE_SLOTS - 1);
}

/* scrub_confirms() records that a majority has this node's digest. This resolves any difference
 * that was found before the scrub. */
static void scrub_confirms(struct check *check, struct check_voter **voters, uint32_t n)
{
    uint64_t index = check->scrub_ballot.index;

    __atomic_fetch_add(&check->all->n_scrubs, 1, __ATOMIC_RELAXED);
    check->confirmed_index = index;
    check->scrub_ballot.index = 0;
    if (check->state != CHECK_DISPUTED || index < check->differs_index) return;
    check->entry_ballot.index = 0;
    for (uint32_t i = 0; i < n; i++) voters[i]->compared_end = index;
    quarantine_set_state(check, CHECK_SOUND, 0, "a majority has the same digest");
}

static void count_scrub(struct check *check, struct check_voter **voters, uint32_t n,
                        uint64_t now_ms)
{
    struct ballot *ballot = &check->scrub_ballot;
    char what[WHAT_BYTES];

    if (ballot->index == 0) return;
    for (uint32_t i = 0; i < n; i++) {
        if (voters[i]->sums.scrub_index == ballot->index)
            ballot_cast(ballot, voters[i]->id, whole_digest(check, &voters[i]->sums));
        else if (ballot_rival(ballot) != NULL && voters[i]->scrubbing &&
                 peer_reachable(peer_of_id(check->all->c, voters[i]->id)))
            /* A voter that is still scrubbing is slow, not silent, so the wait restarts. */
            ballot->since_ms = 0;
    }
    enum verdict verdict = ballot_verdict(check, ballot, now_ms);

    if (verdict == VERDICT_AGREED) {
        scrub_confirms(check, voters, n);
    } else if (verdict != VERDICT_OPEN) {
        describe_ranges(check, what);
        ballot_lost(check, ballot, verdict, what);
    }
}

void ballots_count(struct check *check, uint64_t now_ms)
{
    struct check_voter *voters[ADAPTER_MEMBERS_MAX];
    uint32_t n = check_voters(check, false, voters);

    if (!check->group->member->voters.self || member_installing(check->group->member)) return;
    while (count_entry(check, voters, n, now_ms)) continue;
    count_scrub(check, voters, n, now_ms);
}
