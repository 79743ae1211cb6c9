/* adapter_receive.c - messages from other members: what is believed, and how it reaches the engine.
 *
 * Two kinds of refusal.  What no member with working code says is LOOM_E_INVALID, the link is to be
 * closed.  What is merely late, repeated or out of order is dropped and counted, or put right: the
 * network does that, and the engine does not expect it.
 *
 * Members are trusted to follow the protocol: Raft does not survive those who lie.
 */
#include "core/replica/raft/libraft/adapter_private.h"

/* Without it: a replayed grant of a pre-vote counts as a real vote, and a node leads without a
 * majority.  The engine asks for the version to tell old members' results, which do not say. */
#define VOTE_VERSION 2

/* ---- what is late: dropped, or put right -------------------------------------------------- */

/* Without it: the engine treats itself as a follower, and writes over the state of the leader that
 * it is (they share memory). */
bool adapter_second_leader(const struct raft_adapter *adapter,
                           const struct adapter_message *message)
{
    return adapter->raft.state == RAFT_LEADER && message->term == adapter->raft.current_term;
}

/* Without it: the engine looks up its own candidacy in the memory of a follower or leader, and a
 * late answer to a pre-vote raises the term of a healthy follower. */
static bool vote_result_is_late(const struct raft_adapter *adapter)
{
    return adapter->raft.state != RAFT_CANDIDATE;
}

/* Without it: a stale rejection that overtook the acceptance moves the next entry to be sent before
 * what is known to be there; the follower then gets empty heartbeats until the leader changes.
 * true: drop it. */
static bool clamp_rejection(struct raft_adapter *adapter, const struct adapter_message *message,
                            struct adapter_append_result *result)
{
    raft_index match = 0;

    if (result->rejected == 0 || message->term != adapter->raft.current_term) return false;
    if (raft_match_index(&adapter->raft, message->peer, &match) != 0) return false;
    if (result->rejected > match && result->last_index >= match) return false;
    adapter->counts.clamped++;
    result->last_index = match;
    return result->rejected <= match;
}

/* Without it: to an append that begins before the log does (a late copy is enough) the engine finds
 * the first entry missing, and appends what it has long had; it reads beyond the message, too.
 * What lies before the snapshot is committed, hence the same in the log of every leader. */
static void trim_compacted(struct raft_adapter *adapter, struct adapter_append *append)
{
    uint64_t snapshot = adapter->raft.trail.snapshot.index;

    if (append->prev_index >= snapshot) return;
    uint64_t before = snapshot - append->prev_index;
    uint32_t n = before < append->n ? (uint32_t)before : append->n;

    append->entries += n;
    append->n -= n;
    append->prev_index = snapshot;
    append->prev_term = adapter->raft.trail.snapshot.term;
    adapter->counts.trimmed++;
}

/* Without it: a new member that is told of no commit yet, and then of another first entry, rolls
 * back to a configuration that there never was.  All first members began with the same one: it
 * is committed wherever it is. */
static void commit_first(struct adapter_append *append)
{
    if (append->prev_index == 0 && append->n > 0 && append->commit == 0) append->commit = 1;
}

/* Without it: of a configuration in the middle of a message the engine records the index of the
 * first entry; it then never learns that it was committed, and as leader refuses every change.  And
 * two in one message would leave the wrong one to roll back to.
 * How many entries make the next piece: each configuration begins one. */
static uint32_t piece_of(const struct adapter_append *append)
{
    uint32_t n = append->n > 0;

    while (n < append->n && append->entries[n].type != ADAPTER_CONFIG) n++;
    return n;
}

/* ---- delivery ----------------------------------------------------------------------------- */

static struct raft_message addressed_message(const struct adapter_message *message,
                                             enum raft_message_type type)
{
    /* The engine wants the sender's address, and only ever gives it back. */
    return (struct raft_message){
        .type = type, .server_id = message->peer, .server_address = "member"};
}

static int deliver_message(struct raft_adapter *adapter, struct raft_message *raw,
                           struct error *error)
{
    struct raft_event event = {.type = RAFT_RECEIVE};

    event.receive.message = raw;
    return adapter_step(adapter, &event, error);
}

/* The payloads stay ours: what the engine frees, or leaves to us if it took entries, is a token. */
static int deliver_piece(struct raft_adapter *adapter, const struct adapter_message *message,
                         const struct adapter_append *append, uint32_t n, struct error *error)
{
    struct raft_message raw = addressed_message(message, RAFT_APPEND_ENTRIES);
    void *token = n > 0 ? raft_malloc(8) : NULL;
    int rc;

    if (n > 0 && token == NULL)
        return adapter_break(adapter, LOOM_E_NOMEM, error, "no memory to receive");
    for (uint32_t i = 0; i < n; i++) {
        const struct adapter_entry *from = &append->entries[i];

        adapter->raw[i] = (struct raft_entry){
            .term = from->term,
            .type = (enum raft_entry_type)from->type,
            .buf = {(void *)(uintptr_t)from->payload.at, from->payload.bytes},
            .batch = token,
        };
    }
    raw.append_entries.term = message->term;
    raw.append_entries.prev_log_index = append->prev_index;
    raw.append_entries.prev_log_term = append->prev_term;
    raw.append_entries.leader_commit = append->commit;
    raw.append_entries.entries = adapter->raw;
    raw.append_entries.n_entries = n;
    rc = deliver_message(adapter, &raw, error);
    if (adapter->flags & (RAFT_UPDATE_ENTRIES)) raft_free(token);
    return rc;
}

static int receive_append(struct raft_adapter *adapter, const struct adapter_message *message,
                          struct error *error)
{
    struct adapter_append rest = message->append;
    uint32_t n;
    int rc = 0;

    if (adapter_reserve(adapter, rest.n) != 0)
        return adapter_break(adapter, LOOM_E_NOMEM, error, "no memory to receive");
    adapter->stale = message->term < adapter->raft.current_term;
    if (!adapter->stale) trim_compacted(adapter, &rest);
    commit_first(&rest);
    do {
        n = piece_of(&rest);
        if (n < rest.n) adapter->counts.split++;
        rc = deliver_piece(adapter, message, &rest, n, error);
        if (rc == 0) rc = adapter_follow(adapter, error);
        if (rc != 0 || n == rest.n) break;
        rest.prev_index += n;
        rest.prev_term = rest.entries[n - 1].term;
        rest.entries += n;
        rest.n -= n;
    } while (!adapter->stale && !adapter->rejected);
    return rc;
}

static int receive_append_result(struct raft_adapter *adapter,
                                 const struct adapter_message *message, struct error *error)
{
    struct raft_message raw = addressed_message(message, RAFT_APPEND_ENTRIES_RESULT);
    struct adapter_append_result result = message->append_result;

    if (clamp_rejection(adapter, message, &result)) {
        adapter->counts.dropped++;
        return 0;
    }
    raw.append_entries_result.version = VOTE_VERSION;
    raw.append_entries_result.term = message->term;
    raw.append_entries_result.rejected = result.rejected;
    raw.append_entries_result.last_log_index = result.last_index;
    return deliver_message(adapter, &raw, error);
}

/* Without it: a standby has no vote.  But the candidate counts on it: in a newer configuration,
 * which has not come here yet, this node is a voter; and if its vote is needed there, no leader is
 * ever elected who might send it.  NULL: nothing was lent. */
static struct raft_server *lend_a_vote(struct raft_adapter *adapter)
{
    struct raft_configuration *now = &adapter->raft.configuration;

    for (unsigned i = 0; adapter->raft.state == RAFT_FOLLOWER && i < now->n; i++)
        if (now->servers[i].id == adapter->raft.id && now->servers[i].role == RAFT_STANDBY) {
            now->servers[i].role = RAFT_VOTER;
            return &now->servers[i];
        }
    return NULL;
}

/* Without it: a member refuses its vote in favour of a leader that is gone, until its own time to
 * campaign has come: of three that have lost one, both must wait, and not the first only; and for a
 * standby that time never comes.  Here it is when no leader has been heard for an election timeout,
 * the least that any voter waits, and longer than a lease is good for. */
static bool is_orphan(const struct raft_adapter *adapter)
{
    return adapter->raft.state == RAFT_FOLLOWER &&
           adapter->now_ms >= adapter->raft.election_timer_start + adapter->raft.election_timeout;
}

static int receive_vote(struct raft_adapter *adapter, const struct adapter_message *message,
                        struct error *error)
{
    struct raft_server *standby = lend_a_vote(adapter);
    struct raft_message raw = addressed_message(message, RAFT_REQUEST_VOTE);
    int rc;

    raw.request_vote.version = VOTE_VERSION;
    raw.request_vote.term = message->term;
    raw.request_vote.candidate_id = message->peer; /* no candidate asks for another's votes */
    raw.request_vote.last_log_index = message->vote.last_index;
    raw.request_vote.last_log_term = message->vote.last_term;
    raw.request_vote.disrupt_leader = message->vote.disrupt || is_orphan(adapter);
    raw.request_vote.pre_vote = message->vote.pre_vote;
    rc = deliver_message(adapter, &raw, error);
    if (standby != NULL) standby->role = RAFT_STANDBY;
    return rc;
}

static int receive_vote_result(struct raft_adapter *adapter, const struct adapter_message *message,
                               struct error *error)
{
    struct raft_message raw = addressed_message(message, RAFT_REQUEST_VOTE_RESULT);

    if (vote_result_is_late(adapter)) {
        adapter->counts.dropped++;
        return 0;
    }
    raw.request_vote_result.version = VOTE_VERSION;
    raw.request_vote_result.term = message->term;
    raw.request_vote_result.vote_granted = message->vote_result.granted;
    raw.request_vote_result.pre_vote = message->vote_result.pre_vote;
    return deliver_message(adapter, &raw, error);
}

static int receive_timeout_now(struct raft_adapter *adapter, const struct adapter_message *message,
                               struct error *error)
{
    struct raft_message raw = addressed_message(message, RAFT_TIMEOUT_NOW);
    uint64_t before = adapter->disrupt_term;
    int rc;

    if (adapter->raft.state != RAFT_FOLLOWER) {
        adapter->counts.dropped++;
        return 0;
    }
    raw.timeout_now.term = message->term;
    raw.timeout_now.last_log_index = message->timeout_now.last_index;
    raw.timeout_now.last_log_term = message->timeout_now.last_term;
    /* If it is obeyed, the votes for the next term are asked for in this very step. */
    adapter->disrupt_term = message->term + 1;
    rc = deliver_message(adapter, &raw, error);
    if (adapter->raft.state != RAFT_CANDIDATE) adapter->disrupt_term = before;
    return rc;
}

int adapter_receive(struct raft_adapter *adapter, const struct adapter_message *message,
                    uint64_t now_ms, struct adapter_update *ret, struct error *error)
{
    const char *why = valid_message(message, adapter_receiver(adapter));
    int rc = adapter_begin(adapter, now_ms, error);

    LOOM_ASSERT(adapter->started);
    if (rc != 0) return rc;
    if (why != NULL)
        return error_set(error, LOOM_E_INVALID, "group %u: a message from node %llu %s",
                         adapter->settings.group, (unsigned long long)message->peer, why);
    switch (message->kind) {
    case ADAPTER_APPEND:
        if (adapter_second_leader(adapter, message)) adapter->counts.dropped++;
        else rc = receive_append(adapter, message, error);
        break;
    case ADAPTER_APPEND_RESULT: rc = receive_append_result(adapter, message, error); break;
    case ADAPTER_VOTE: rc = receive_vote(adapter, message, error); break;
    case ADAPTER_VOTE_RESULT: rc = receive_vote_result(adapter, message, error); break;
    case ADAPTER_TIMEOUT_NOW: rc = receive_timeout_now(adapter, message, error); break;
    case ADAPTER_INSTALL: break; /* refused above */
    }
    return rc != 0 ? rc : adapter_finish(adapter, ret, error);
}
