/* engine_election.c - who leads (3.4).
 *
 * A voter that hears no leader first asks whether it would be elected (Pre-Vote, 9.6), and raises
 * its term only if so.  A member that has heard a leader within the shortest election timeout helps
 * to elect no other (4.2.3): leases rest on that.  Only the leader itself lifts it (3.10).
 */
#include "plugins/wal/replica/raft/engine.h"

/* An entry of its own term comes first.  Once that is committed, so is all before it (6.4), and no
 * change of members by an earlier leader can still take effect. */
void engine_lead(struct raft_adapter *raft)
{
    static const struct adapter_entry barrier = {.type = ADAPTER_BARRIER};

    engine_become(raft, LEADER);
    engine_server(raft, raft->settings.self)->match_index = raft->log.persisted;
    if (engine_log_term(&raft->log, raft->log.last) != raft->current_term)
        engine_propose(raft, &barrier, 1);
    raft->lead.first_index = raft->log.last;
    engine_heartbeat(raft);
}

/* Not with a disk that lags: it would be a leader that cannot write. */
static bool may_stand(const struct raft_adapter *raft)
{
    const struct progress *self = engine_server(raft, raft->settings.self);

    return self != NULL && self->voter && raft->log.persisted == raft->log.last;
}

static void count_votes(struct raft_adapter *raft);

static void stand(struct raft_adapter *raft, enum engine_state state, bool disrupt)
{
    const struct adapter_vote vote = {raft->log.last, engine_log_term(&raft->log, raft->log.last),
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
        struct adapter_message *request = engine_send(raft, ADAPTER_VOTE, server->id);

        request->term += vote.pre_vote; /* the one it would stand for */
        request->vote = vote;
    }
    count_votes(raft);
}

static void count_votes(struct raft_adapter *raft)
{
    if (!engine_majority_answered(raft)) return;
    if (raft->state == PRE_CANDIDATE) stand(raft, CANDIDATE, false);
    else engine_lead(raft);
}

/* A leader that has not heard a majority for an election timeout steps down (6.2). */
static void check_quorum(struct raft_adapter *raft)
{
    if (engine_majority_answered(raft)) {
        raft->timer_ms = raft->now_ms;
        EACH_SERVER (server, raft) server->answered = false;
    } else if (raft->now_ms >= raft->timer_ms + raft->settings.election_ms) {
        engine_become(raft, FOLLOWER);
    }
}

void engine_election_tick(struct raft_adapter *raft)
{
    if (raft->state == LEADER) check_quorum(raft);
    else if (raft->now_ms < raft->timer_ms + raft->timeout_ms) return;
    else if (may_stand(raft)) stand(raft, PRE_CANDIDATE, false);
    else engine_become(raft, FOLLOWER);
}

void adapter_postpone(struct raft_adapter *raft, uint64_t now_ms)
{
    if (raft->leader != 0) raft->timer_ms = greater(raft->timer_ms, now_ms);
}

static bool has_leader(const struct raft_adapter *raft)
{
    return raft->state == LEADER ||
           (raft->leader != 0 && raft->now_ms < raft->timer_ms + raft->settings.election_ms);
}

/* The election restriction (3.6.1): a leader has every committed entry. */
static bool is_up_to_date(const struct raft_adapter *raft, const struct adapter_vote *vote)
{
    uint64_t last_term = engine_log_term(&raft->log, raft->log.last);

    return vote->last_term != last_term ? vote->last_term > last_term
                                        : vote->last_index >= raft->log.last;
}

/* A standby votes: it may be a voter in a configuration that has not reached it (4.1).  A server
 * that is no member by its own log does not, unlike in 4.1: it may have dropped the log with which
 * it once was one, and would elect a candidate that lacks what it had acknowledged. */
static bool would_elect(const struct raft_adapter *raft, const struct adapter_message *message)
{
    if (message->term < raft->current_term || raft->installing) return false;
    if (engine_server(raft, raft->settings.self) == NULL) return false;
    return is_up_to_date(raft, &message->vote) &&
           (message->vote.pre_vote || raft->voted_for == 0 || raft->voted_for == message->peer);
}

void engine_on_vote(struct raft_adapter *raft, const struct adapter_message *message)
{
    bool pre_vote = message->vote.pre_vote, is_free = message->vote.disrupt || !has_leader(raft);

    if (is_free && !pre_vote && message->term > raft->current_term)
        engine_enter_term(raft, message->term);
    bool granted = is_free && raft->state != LEADER && would_elect(raft, message);
    struct adapter_message *result = engine_send(raft, ADAPTER_VOTE_RESULT, message->peer);

    result->vote_result = (struct adapter_vote_result){granted, pre_vote};
    if (pre_vote) result->term = greater(result->term, message->term);
    if (!granted || pre_vote) return;
    raft->voted_for = message->peer;
    raft->update.meta = true;
    if (raft->leader == 0) engine_become(raft, FOLLOWER); /* the candidate gets its time */
}

/* The answer to a pre-vote names the term that was asked for, unless its sender is beyond it. */
void engine_on_vote_result(struct raft_adapter *raft, const struct adapter_message *message)
{
    const struct adapter_vote_result *result = &message->vote_result;
    uint64_t asked = raft->current_term + result->pre_vote;
    struct progress *from = engine_server(raft, message->peer);

    if (raft->state != PRE_CANDIDATE && raft->state != CANDIDATE) return;
    if (message->term > asked) engine_enter_term(raft, message->term);
    else if (message->term == asked && result->granted && from != NULL &&
             result->pre_vote == (raft->state == PRE_CANDIDATE)) {
        from->answered = true;
        count_votes(raft);
    }
}

/* The leader gives way: this one election needs no pre-vote, and may disturb it (3.10). */
void engine_on_timeout_now(struct raft_adapter *raft, const struct adapter_message *message)
{
    if (message->term == raft->current_term && message->peer == raft->leader && may_stand(raft) &&
        message->timeout_now.last_index == raft->log.last)
        stand(raft, CANDIDATE, true);
}
