/* adapter_change.c - members join, are promoted and leave; leadership is handed over.
 *
 * One member and one step per change, built here from the configuration in force: the order of the
 * members stays, none takes another's place.  (The engine gives a new member the progress of the
 * one that had its place in a configuration of the same length.)
 */
#include <string.h>

#include "core/replica/raft/libraft/adapter_private.h"

#define VOTERS_MIN 3u
#define PROMOTE_LAG 256u /* entries that a standby may lack when it becomes a voter */

static int refuse_change(const struct raft_adapter *adapter, int code, struct error *error,
                         const char *why)
{
    return error_set(error, code, "group %u: %s", adapter->settings.group, why);
}

/* Without it: two changes overlap, or one begins before it is known which one is in force. */
static int may_change(const struct raft_adapter *adapter, struct error *error)
{
    if (adapter->raft.state != RAFT_LEADER)
        return refuse_change(adapter, LOOM_E_STATE, error,
                             "only its leader can change its members");
    if (!adapter_ready(adapter))
        return refuse_change(adapter, LOOM_E_BUSY, error, "its leader has only just been elected");
    if (adapter_transferring(adapter))
        return refuse_change(adapter, LOOM_E_BUSY, error, "it is being handed over");
    if (adapter->raft.configuration_uncommitted_index != 0)
        return refuse_change(adapter, LOOM_E_BUSY, error,
                             "the last change of its members is not committed");
    if (adapter->raft.leader_state.promotee_id != 0)
        return refuse_change(adapter, LOOM_E_BUSY, error, "a member is catching up");
    return 0;
}

static struct adapter_member *member_of(struct adapter_config *config, uint64_t id)
{
    for (uint32_t i = 0; i < config->n; i++)
        if (config->members[i].id == id) return &config->members[i];
    return NULL;
}

static int add_standby(const struct raft_adapter *adapter, const struct adapter_member *member,
                       struct adapter_config *config, struct error *error)
{
    size_t length = strnlen(member->address, sizeof member->address);

    if (member->id == 0 || length == 0 || length == sizeof member->address)
        return refuse_change(adapter, LOOM_E_INVALID, error, "a member needs an id and an address");
    if (config->n == ADAPTER_MEMBERS_MAX)
        return refuse_change(adapter, LOOM_E_LIMIT, error,
                             "it has as many members as there can be");
    for (uint32_t i = 0; i < config->n; i++)
        if (config->members[i].id == member->id ||
            !strcmp(config->members[i].address, member->address))
            return refuse_change(adapter, LOOM_E_INVALID, error,
                                 "it has a member of this id or address");
    config->members[config->n] = *member;
    config->members[config->n++].role = ADAPTER_STANDBY; /* a spare would spin the engine's timer */
    return 0;
}

/* Without it: a group without a leader for good, with every node up.  The engine refuses its vote
 * as long as its own log does not say that it is a voter (Ongaro's dissertation, 4.2.2, tells
 * servers not to look), so voters that have not heard of their promotion are as good as dead.
 * Before the next change, those who have heard of the last one must be a majority of what it leads
 * to. */
static int may_elect(const struct raft_adapter *adapter, const struct adapter_config *config,
                     struct error *error)
{
    uint64_t index = adapter->raft.configuration_committed_index;
    uint32_t voters = 0, informed = 0;

    for (uint32_t i = 0; i < config->n; i++) {
        uint64_t id = config->members[i].id;

        if (config->members[i].role != ADAPTER_VOTER) continue;
        voters++;
        informed += adapter_match(adapter, id) >= index; /* of ourselves, it is what is durable */
    }
    if (2 * informed > voters) return 0;
    return refuse_change(adapter, LOOM_E_BUSY, error,
                         "too few voters have the last change of its members");
}

/* Without it, the same: that a standby caught up once does not say that it still follows. */
static bool standby_follows(const struct raft_adapter *adapter, uint64_t id)
{
    return adapter_last(adapter) - adapter_match(adapter, id) <= PROMOTE_LAG;
}

static int promote_standby(const struct raft_adapter *adapter, const struct adapter_member *member,
                           struct adapter_config *config, struct error *error)
{
    struct adapter_member *at = member_of(config, member->id);

    if (at == NULL || at->role == ADAPTER_VOTER)
        return refuse_change(adapter, LOOM_E_INVALID, error, "no standby has this id");
    if (adapter_catch_up(adapter, member->id) != ADAPTER_CATCH_FINISHED)
        return refuse_change(adapter, LOOM_E_STATE, error, "the standby has not caught up");
    if (!standby_follows(adapter, member->id))
        return refuse_change(adapter, LOOM_E_STATE, error, "the standby has fallen behind again");
    at->role = ADAPTER_VOTER;
    return 0;
}

/* Without it: a leader that leaves keeps its group without one for an election timeout; and groups
 * shrink to where one failure stops them. */
static int may_leave(const struct raft_adapter *adapter, const struct adapter_member *at,
                     const struct adapter_config *config, struct error *error)
{
    uint32_t min = adapter->settings.voters_min ? adapter->settings.voters_min : VOTERS_MIN,
             voters = 0;

    if (at->id == adapter->settings.self)
        return refuse_change(adapter, LOOM_E_STATE, error,
                             "its leader cannot leave, hand leadership over first");
    for (uint32_t i = 0; i < config->n; i++) voters += config->members[i].role == ADAPTER_VOTER;
    if (at->role == ADAPTER_VOTER && voters <= min)
        return refuse_change(adapter, LOOM_E_STATE, error,
                             "too few voters would be left, add one first");
    return 0;
}

static int remove_member(const struct raft_adapter *adapter, const struct adapter_member *member,
                         struct adapter_config *config, struct error *error)
{
    struct adapter_member *at = member_of(config, member->id);
    int rc;

    if (at == NULL) return refuse_change(adapter, LOOM_E_INVALID, error, "no member has this id");
    rc = may_leave(adapter, at, config, error);
    if (rc != 0) return rc;
    config->n--;
    memmove(at, at + 1, (size_t)(config->members + config->n - at) * sizeof *at);
    return 0;
}

static int propose_config(struct raft_adapter *adapter, const struct adapter_config *config,
                          struct error *error)
{
    struct adapter_entry entry = {.type = ADAPTER_CONFIG};
    size_t bytes =
        adapter_config_encode(config, adapter->config_bytes, sizeof adapter->config_bytes);

    LOOM_ASSERT(bytes > 0);
    entry.payload = slice_of(adapter->config_bytes, bytes);
    return adapter_propose(adapter, &entry, 1, error);
}

/* Without it: the engine looks up the member without checking that there is one, and on a follower
 * in memory that holds something else.  And it sees progress only: a standby that already has
 * everything would catch up for ever in a group without writes. */
static int catch_up(struct raft_adapter *adapter, uint64_t id, struct error *error)
{
    const struct raft_server *server = adapter_server(adapter, id);
    struct raft_event event = {.type = RAFT_CATCH_UP};

    if (server == NULL || server->role == RAFT_VOTER)
        return refuse_change(adapter, LOOM_E_INVALID, error, "no standby has this id");
    adapter->caught_up = 0;
    if (adapter_match(adapter, id) == adapter_last(adapter)) {
        adapter->caught_up = id;
        return 0;
    }
    event.catch_up.server_id = id;
    return adapter_step(adapter, &event, error);
}

/* Without it: a standby that will never answer (its disk is lost) cannot be removed, nor any node
 * else be added, until the engine gives it up after ADAPTER_CATCH_UP_MS. */
static void give_up_catching(struct raft_adapter *adapter, uint64_t id)
{
    if (adapter->raft.state != RAFT_LEADER || adapter->raft.leader_state.promotee_id != id) return;
    adapter->raft.leader_state.promotee_id = 0; /* as the engine itself does it */
    adapter->raft.leader_state.round_number = 0;
    adapter->raft.leader_state.round_index = 0;
    adapter->raft.leader_state.round_start = 0;
}

int adapter_change(struct raft_adapter *adapter, enum adapter_change change,
                   const struct adapter_member *member, uint64_t now_ms, struct adapter_update *ret,
                   struct error *error)
{
    struct adapter_config config;
    int rc = adapter_begin(adapter, now_ms, error);

    LOOM_ASSERT(adapter->started);
    if (rc == 0 && change == ADAPTER_REMOVE) give_up_catching(adapter, member->id);
    if (rc == 0) rc = may_change(adapter, error);
    if (rc != 0) return rc;
    adapter_config_now(adapter, &config);
    switch (change) {
    case ADAPTER_ADD: rc = add_standby(adapter, member, &config, error); break;
    case ADAPTER_PROMOTE: rc = promote_standby(adapter, member, &config, error); break;
    case ADAPTER_REMOVE: rc = remove_member(adapter, member, &config, error); break;
    case ADAPTER_CATCH_UP: rc = catch_up(adapter, member->id, error); break;
    }
    if (rc == 0 && change != ADAPTER_CATCH_UP) rc = may_elect(adapter, &config, error);
    if (rc == 0 && change != ADAPTER_CATCH_UP) rc = propose_config(adapter, &config, error);
    return rc != 0 ? rc : adapter_finish(adapter, ret, error);
}

enum adapter_catch_up adapter_catch_up(const struct raft_adapter *adapter, uint64_t id)
{
    int status = RAFT_CATCH_UP_NONE;

    if (adapter->caught_up == id && id != 0 && adapter->raft.state == RAFT_LEADER)
        return ADAPTER_CATCH_FINISHED;
    if (raft_catch_up(&adapter->raft, id, &status) != 0) return ADAPTER_CATCH_NONE;
    switch (status) {
    case RAFT_CATCH_UP_RUNNING: return ADAPTER_CATCH_RUNNING;
    case RAFT_CATCH_UP_ABORTED: return ADAPTER_CATCH_ABORTED;
    case RAFT_CATCH_UP_FINISHED: return ADAPTER_CATCH_FINISHED;
    default: return ADAPTER_CATCH_NONE;
    }
}

/* ---- handing over ------------------------------------------------------------------------- */

/* The voter that is closest to having everything. */
static uint64_t closest_voter(const struct raft_adapter *adapter)
{
    const struct raft_configuration *config = &adapter->raft.configuration;
    uint64_t best = 0;

    for (unsigned i = 0; i < config->n; i++) {
        uint64_t id = config->servers[i].id;

        if (id == adapter->settings.self || config->servers[i].role != RAFT_VOTER) continue;
        if (best == 0 || adapter_match(adapter, id) > adapter_match(adapter, best)) best = id;
    }
    return best;
}

int adapter_transfer(struct raft_adapter *adapter, uint64_t id, uint64_t now_ms,
                     struct adapter_update *ret, struct error *error)
{
    const struct raft_server *server;
    int rc = adapter_begin(adapter, now_ms, error);

    LOOM_ASSERT(adapter->started);
    if (rc != 0) return rc;
    if (adapter->raft.state != RAFT_LEADER)
        return refuse_change(adapter, LOOM_E_STATE, error, "only its leader can hand it over");
    if (adapter_transferring(adapter))
        return refuse_change(adapter, LOOM_E_BUSY, error, "it is being handed over already");
    if (id == 0) id = closest_voter(adapter);
    server = adapter_server(adapter, id);
    if (server == NULL || server->role != RAFT_VOTER || id == adapter->settings.self)
        return refuse_change(adapter, LOOM_E_STATE, error, "there is no voter to hand it over to");
    adapter->transfer_to = id;
    adapter->transfer_until = adapter->now_ms + adapter->settings.election_ms;
    adapter->transfer_begun = false;
    return adapter_finish(adapter, ret, error);
}

/* Without it: with writes in flight the engine tells the other one to take over at the first
 * acknowledgement, while it still lacks entries and must refuse; it is never told again, and writes
 * are refused for nothing until the attempt times out.  So: stop writes first, let it get
 * everything, and only then begin. */
int adapter_advance_transfer(struct raft_adapter *adapter, struct error *error)
{
    struct raft_event event = {.type = RAFT_TRANSFER};

    if (adapter->transfer_to == 0) return 0;
    if (adapter->raft.state != RAFT_LEADER ||
        (adapter->transfer_begun ? raft_transferee(&adapter->raft) == 0
                                 : adapter->now_ms >= adapter->transfer_until)) {
        adapter->transfer_to = 0;
        return 0;
    }
    if (adapter->transfer_begun ||
        adapter_match(adapter, adapter->transfer_to) != adapter_last(adapter))
        return 0;
    adapter->transfer_begun = true;
    event.transfer.server_id = adapter->transfer_to;
    return adapter_step(adapter, &event, error);
}

bool adapter_transferring(const struct raft_adapter *adapter) { return adapter->transfer_to != 0; }
