/* This file implements leader election (3.4).
 *
 * A voter that receives nothing from a leader first checks whether it could win an election
 * (Pre-Vote, 9.6). It increments its term only if it could. A member that has had a message from a
 * leader within the minimum election timeout does not vote for another candidate (4.2.3). Leases
 * depend on this rule. Only a leadership transfer started by the leader itself overrides it
 * (3.10). */
#include "plugins/internal/cluster/raft/engine.h"

/* engine_become_leader() starts the term with a no-op entry. Once that entry is committed, all
 * earlier entries are committed too (6.4), and no membership change by an earlier leader can still
 * take effect. */
void engine_become_leader(struct raft *raft)
{
    static const struct raft_entry barrier = {.type = RAFT_BARRIER};

    ASSERT(!raft->installing);
    engine_become(raft, LEADER);
    engine_server(raft, raft->settings.self)->match_index = raft->log.persisted;
    if (engine_log_term(&raft->log, raft->log.last) != raft->current_term)
        engine_propose(raft, &barrier, 1);
    raft->lead.first_index = raft->log.last;
    engine_heartbeat(raft);
}

/* may_campaign() returns true if this node may start an election. A node with entries that are not
 * yet durable may not, because it could become a leader that cannot write. */
static bool may_campaign(const struct raft *raft)
{
    const struct progress *self = engine_server(raft, raft->settings.self);

    return self != NULL && self->voter && raft->log.persisted == raft->log.last;
}

static void count_votes(struct raft *raft);

static void campaign(struct raft *raft, enum engine_state state, bool disrupt)
{
    const struct raft_vote vote = {raft->log.last, engine_log_term(&raft->log, raft->log.last),
                                   disrupt, .pre_vote = state == PRE_CANDIDATE};

    engine_become(raft, state);
    if (state == CANDIDATE) {
        raft->current_term++;
        raft->voted_for = raft->settings.self;
        raft->agreed_index = 0;
        raft->update.meta = true;
    }
    EACH_SERVER (server, raft) {
        if (!server->voter || server->id == raft->settings.self) continue;
        struct raft_message *request = engine_send(raft, RAFT_VOTE, server->id);

        /* A pre-vote carries the term in which the node would be a candidate. */
        request->term += vote.pre_vote;
        request->vote = vote;
    }
    count_votes(raft);
}

static void count_votes(struct raft *raft)
{
    if (!engine_majority_answered(raft)) return;
    if (raft->state == PRE_CANDIDATE) campaign(raft, CANDIDATE, false);
    else engine_become_leader(raft);
}

/* check_quorum() makes the leader step down if no majority has responded for an election timeout
 * (6.2). */
static void check_quorum(struct raft *raft)
{
    if (engine_majority_answered(raft)) {
        raft->timer_ms = raft->now_ms;
        EACH_SERVER (server, raft) server->answered = false;
    } else if (raft->now_ms >= raft->timer_ms + raft->settings.election_ms) {
        engine_become(raft, FOLLOWER);
    }
}

void engine_election_tick(struct raft *raft)
{
    if (raft->state == LEADER) check_quorum(raft);
    else if (raft->now_ms < raft->timer_ms + raft->timeout_ms) return;
    else if (may_campaign(raft)) campaign(raft, PRE_CANDIDATE, false);
    else engine_become(raft, FOLLOWER);
}

int raft_hurry(struct raft *raft, uint64_t now_ms, struct raft_update *ret, struct error *error)
{
    if (!engine_begin(raft, now_ms)) return engine_finish(raft, ret, error);
    if (raft->state == LEADER) engine_heartbeat(raft);
    else if (raft->leader == 0 && raft->state != CANDIDATE && may_campaign(raft))
        campaign(raft, PRE_CANDIDATE, false);
    return engine_finish(raft, ret, error);
}

static bool has_leader(const struct raft *raft)
{
    return raft->state == LEADER ||
           (raft->leader != 0 && raft->now_ms < raft->timer_ms + raft->settings.election_ms);
}

/* is_up_to_date() implements the election restriction (3.6.1), which ensures that a leader has
 * every committed entry. */
static bool is_up_to_date(const struct raft *raft, const struct raft_vote *vote)
{
    uint64_t last_term = engine_log_term(&raft->log, raft->log.last);

    return vote->last_term != last_term ? vote->last_term > last_term
                                        : vote->last_index >= raft->log.last;
}

/* would_elect() returns true if this node can vote for the sender. A learner votes too, because it
 * may be a voter in a configuration that it has not received yet (4.1). Unlike in 4.1, a server
 * that is not a member according to its own log does not vote. It may have dropped the log that it
 * had as a member, and could then elect a candidate that lacks entries that it had acknowledged.
 * A server that has never dropped a log follows 4.1. */
static bool would_elect(const struct raft *raft, const struct raft_message *message)
{
    if (message->term < raft->current_term || raft->installing) return false;
    if (engine_server(raft, raft->settings.self) == NULL && !raft->settings.has_never_left)
        return false;
    return is_up_to_date(raft, &message->vote) &&
           (message->vote.pre_vote || raft->voted_for == 0 || raft->voted_for == message->peer);
}

void engine_on_vote(struct raft *raft, const struct raft_message *message)
{
    bool pre_vote = message->vote.pre_vote, may_vote = message->vote.disrupt || !has_leader(raft);

    if (may_vote && !pre_vote && message->term > raft->current_term)
        engine_enter_term(raft, message->term);
    bool granted = may_vote && raft->state != LEADER && would_elect(raft, message);
    struct raft_message *result = engine_send(raft, RAFT_VOTE_RESULT, message->peer);

    result->vote_result = (struct raft_vote_result){granted, pre_vote};
    if (pre_vote) result->term = greater(result->term, message->term);
    if (!granted || pre_vote) return;
    raft->voted_for = message->peer;
    raft->update.meta = true;
    /* Restart the election timer, so that the candidate has time to win. */
    if (raft->leader == 0) engine_become(raft, FOLLOWER);
}

/* A response to a pre-vote carries the requested term, unless its sender is already in a later
 * term. */
void engine_on_vote_result(struct raft *raft, const struct raft_message *message)
{
    const struct raft_vote_result *result = &message->vote_result;
    uint64_t asked = raft->current_term + result->pre_vote;
    struct progress *from = engine_server(raft, message->peer);

    if (raft->state != PRE_CANDIDATE && raft->state != CANDIDATE) return;
    bool answers_campaign =
        message->term == asked && result->pre_vote == (raft->state == PRE_CANDIDATE);

    if (message->term > asked) engine_enter_term(raft, message->term);
    else if (answers_campaign && result->granted && from != NULL) {
        from->answered = true;
        count_votes(raft);
    }
}

/* TimeoutNow is the last step of a leadership transfer (3.10). The election that it starts skips
 * the pre-vote and may depose the current leader. */
void engine_on_timeout_now(struct raft *raft, const struct raft_message *message)
{
    bool is_from_leader = message->term == raft->current_term && message->peer == raft->leader;

    if (is_from_leader && may_campaign(raft) && message->timeout_now.last_index == raft->log.last)
        campaign(raft, CANDIDATE, true);
}
