/* adapter_receive.c - messages from other members: what is believed, and how it reaches the engine.
 *
 * Two kinds of refusal.  What no member with working code says is LOOM_E_INVALID, the link is to be
 * closed.  What is merely late, repeated or out of order is dropped and counted, or put right: the
 * network does that, and the engine does not expect it.
 *
 * Members are trusted to follow the protocol: Raft does not survive those who lie.
 */
#include "core/replica/raft/adapter_private.h"

#define TERM_MAX (UINT64_C(1) << 56)
#define TERM_JUMP (UINT64_C(1) << 32) /* at once; more is no election, it is a broken number */

/* Without it: a replayed grant of a pre-vote counts as a real vote, and a node leads without a
 * majority.  The engine asks for the version to tell old members' results, which do not say. */
#define VOTE_VERSION 2

/* ---- what no member says: why not, or NULL ------------------------------------------------ */

const char *adapter_no_sender(const struct raft_adapter *adapter,
                              const struct adapter_message *message)
{
    if (message->peer == 0) return "has no sender";
    if (message->peer == adapter->settings.self) return "comes from this node's own id";
    return NULL;
}

const char *adapter_bad_term(const struct raft_adapter *adapter, uint64_t term)
{
    if (term == 0) return "has term 0";
    if (term > TERM_MAX || term > adapter->raft.current_term + TERM_JUMP)
        return "has a term that no election reaches";
    return NULL;
}

/* Without it: the engine takes entries of term 0, and terms that fall. */
static const char *bad_entry(const struct adapter_entry *entry, uint64_t index, uint64_t before,
                             uint64_t term)
{
    struct adapter_config config;

    if (entry->index != index) return "has an entry of another index";
    if (entry->term == 0 || entry->term < before || entry->term > term)
        return "has entries with terms out of order";
    if (entry->type < ADAPTER_COMMAND || entry->type > ADAPTER_CONFIG)
        return "has an entry of no type";
    /* The engine's own decoder reads beyond the end, and fails half-way: fatal for the group. */
    if (entry->type == ADAPTER_CONFIG && adapter_config_decode(entry->payload, &config, NULL) != 0)
        return "has a configuration that is unusable";
    return NULL;
}

static const char *bad_append(const struct adapter_append *append, uint64_t term)
{
    uint64_t before = append->prev_term;

    if ((append->prev_index == 0) != (append->prev_term == 0))
        return "follows an index without a term, or a term without an index";
    if (append->prev_term > term) return "follows an entry of a later term";
    if (append->n > ADAPTER_ENTRIES_MAX) return "has too many entries";
    if (append->prev_index > UINT64_MAX / 2) return "follows an index that no log reaches";
    for (uint32_t i = 0; i < append->n; i++) {
        const char *why = bad_entry(&append->entries[i], append->prev_index + 1 + i, before, term);

        if (why != NULL) return why;
        before = append->entries[i].term;
    }
    if (append->prev_index == 0 && append->n > 0 && append->entries[0].type != ADAPTER_CONFIG)
        return "begins a log without a configuration";
    return NULL;
}

/* Without it: trim_compacted() would put these entries behind the snapshot, and terms would fall.
 * A leader that is not stale has all that is committed. */
static const char *bad_sequel(const struct raft_adapter *adapter,
                              const struct adapter_message *message)
{
    const struct adapter_append *append = &message->append;
    uint64_t snapshot = adapter->raft.trail.snapshot.index;

    if (message->term < adapter->raft.current_term || append->prev_index >= snapshot ||
        snapshot - append->prev_index >= append->n ||
        append->entries[snapshot - append->prev_index].term >= adapter->raft.trail.snapshot.term)
        return NULL;
    return "has entries of a term before that of the snapshot which they follow";
}

static const char *bad_vote(const struct adapter_vote *vote, uint64_t term)
{
    if (vote->disrupt > 1 || vote->pre_vote > 1) return "has a flag that is neither 0 nor 1";
    if ((vote->last_index == 0) != (vote->last_term == 0) || vote->last_term > term)
        return "has a last entry that cannot be";
    return NULL;
}

static const char *bad_vote_result(const struct raft_adapter *adapter,
                                   const struct adapter_vote_result *result, uint64_t term)
{
    if (result->granted > 1 || result->pre_vote > 1) return "has a flag that is neither 0 nor 1";
    /* We ask for the term we are in, durably, or, before a vote, for the next. */
    if (result->granted && term > adapter->raft.current_term + 1) return "grants what nobody asked";
    return NULL;
}

static const char *no_member_says(const struct raft_adapter *adapter,
                                  const struct adapter_message *message)
{
    const char *why = adapter_no_sender(adapter, message);

    if (why == NULL) why = adapter_bad_term(adapter, message->term);
    if (why != NULL) return why;
    switch (message->kind) {
    case ADAPTER_APPEND:
        why = bad_append(&message->append, message->term);
        return why != NULL ? why : bad_sequel(adapter, message);
    case ADAPTER_VOTE: return bad_vote(&message->vote, message->term);
    case ADAPTER_VOTE_RESULT: return bad_vote_result(adapter, &message->vote_result, message->term);
    case ADAPTER_APPEND_RESULT:
    case ADAPTER_TIMEOUT_NOW: return NULL;
    default: return "is of a kind that is not received here";
    }
}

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
    const char *why = no_member_says(adapter, message);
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
