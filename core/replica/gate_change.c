/* gate_change.c - members join, are promoted and leave; leadership is handed over.
 *
 * One member and one step per change, built here from the configuration in force: the order of the
 * members stays, nobody takes another's place.  (The engine gives a new member the progress of the
 * one that had its place in a configuration of the same length.)
 */
#include <string.h>

#include "core/replica/gate_private.h"

#define VOTERS_MIN 3u
#define PROMOTE_LAG 256u /* entries that a standby may lack when it becomes a voter */

static int refuse(const struct gate *gate, int code, struct error *error, const char *why)
{
    return error_set(error, code, "group %u: %s", gate->settings.group, why);
}

/* Without it: two changes overlap, or one begins before it is known which one is in force. */
static int may_change(const struct gate *gate, struct error *error)
{
    if (gate->raft.state != RAFT_LEADER)
        return refuse(gate, LOOM_E_STATE, error, "only its leader can change its members");
    if (!gate_ready(gate))
        return refuse(gate, LOOM_E_BUSY, error, "its leader has only just been elected");
    if (gate_transferring(gate)) return refuse(gate, LOOM_E_BUSY, error, "it is being handed over");
    if (gate->raft.configuration_uncommitted_index != 0)
        return refuse(gate, LOOM_E_BUSY, error, "the last change of its members is not committed");
    if (gate->raft.leader_state.promotee_id != 0)
        return refuse(gate, LOOM_E_BUSY, error, "a member is catching up");
    return 0;
}

static struct gate_member *member_of(struct gate_config *config, uint64_t id)
{
    for (uint32_t i = 0; i < config->n; i++)
        if (config->members[i].id == id) return &config->members[i];
    return NULL;
}

static int add(const struct gate *gate, const struct gate_member *member,
               struct gate_config *config, struct error *error)
{
    size_t length = strnlen(member->address, sizeof member->address);

    if (member->id == 0 || length == 0 || length == sizeof member->address)
        return refuse(gate, LOOM_E_INVALID, error, "a member needs an id and an address");
    if (config->n == GATE_MEMBERS_MAX)
        return refuse(gate, LOOM_E_LIMIT, error, "it has as many members as there can be");
    for (uint32_t i = 0; i < config->n; i++)
        if (config->members[i].id == member->id ||
            !strcmp(config->members[i].address, member->address))
            return refuse(gate, LOOM_E_INVALID, error, "it has a member of this id or address");
    config->members[config->n] = *member;
    config->members[config->n++].role = GATE_STANDBY; /* a spare would spin the engine's timer */
    return 0;
}

/* Without it: a group without a leader for good, with every node up.  The engine refuses its vote
 * as long as its own log does not say that it is a voter (Ongaro's dissertation, 4.2.2, tells
 * servers not to look), so voters that have not heard of their promotion are as good as dead.
 * Before the next change, those who have heard of the last one must be a majority of what it leads
 * to. */
static int may_elect(const struct gate *gate, const struct gate_config *config, struct error *error)
{
    uint64_t index = gate->raft.configuration_committed_index;
    uint32_t voters = 0, informed = 0;

    for (uint32_t i = 0; i < config->n; i++) {
        uint64_t id = config->members[i].id;

        if (config->members[i].role != GATE_VOTER) continue;
        voters++;
        informed += gate_match(gate, id) >= index; /* of ourselves, it is what is durable */
    }
    if (2 * informed > voters) return 0;
    return refuse(gate, LOOM_E_BUSY, error, "too few voters have the last change of its members");
}

/* Without it, the same: that a standby caught up once does not say that it still follows. */
static bool follows(const struct gate *gate, uint64_t id)
{
    return gate_last(gate) - gate_match(gate, id) <= PROMOTE_LAG;
}

static int promote(const struct gate *gate, const struct gate_member *member,
                   struct gate_config *config, struct error *error)
{
    struct gate_member *at = member_of(config, member->id);

    if (at == NULL || at->role == GATE_VOTER)
        return refuse(gate, LOOM_E_INVALID, error, "no standby has this id");
    if (gate_catch_up(gate, member->id) != GATE_CATCH_FINISHED)
        return refuse(gate, LOOM_E_STATE, error, "the standby has not caught up");
    if (!follows(gate, member->id))
        return refuse(gate, LOOM_E_STATE, error, "the standby has fallen behind again");
    at->role = GATE_VOTER;
    return 0;
}

/* Without it: a leader that leaves keeps its group without one for an election timeout; and groups
 * shrink to where one failure stops them. */
static int may_leave(const struct gate *gate, const struct gate_member *at,
                     const struct gate_config *config, struct error *error)
{
    uint32_t min = gate->settings.voters_min ? gate->settings.voters_min : VOTERS_MIN, voters = 0;

    if (at->id == gate->settings.self)
        return refuse(gate, LOOM_E_STATE, error,
                      "its leader cannot leave, hand leadership over first");
    for (uint32_t i = 0; i < config->n; i++) voters += config->members[i].role == GATE_VOTER;
    if (at->role == GATE_VOTER && voters <= min)
        return refuse(gate, LOOM_E_STATE, error, "too few voters would be left, add one first");
    return 0;
}

static int leave(const struct gate *gate, const struct gate_member *member,
                 struct gate_config *config, struct error *error)
{
    struct gate_member *at = member_of(config, member->id);
    int rc;

    if (at == NULL) return refuse(gate, LOOM_E_INVALID, error, "no member has this id");
    rc = may_leave(gate, at, config, error);
    if (rc != 0) return rc;
    config->n--;
    memmove(at, at + 1, (size_t)(config->members + config->n - at) * sizeof *at);
    return 0;
}

static int propose(struct gate *gate, const struct gate_config *config, struct error *error)
{
    struct gate_entry entry = {.type = GATE_CONFIG};
    size_t bytes = gate_config_encode(config, gate->config_bytes, sizeof gate->config_bytes);

    LOOM_ASSERT(bytes > 0);
    entry.payload = slice_of(gate->config_bytes, bytes);
    return gate_propose(gate, &entry, 1, error);
}

/* Without it: the engine looks up the member without checking that there is one, and on a follower
 * in memory that holds something else.  And it sees progress only: a standby that already has
 * everything would catch up for ever in a group that nobody writes to. */
static int catch_up(struct gate *gate, uint64_t id, struct error *error)
{
    const struct raft_server *server = gate_server(gate, id);
    struct raft_event event = {.type = RAFT_CATCH_UP};

    if (server == NULL || server->role == RAFT_VOTER)
        return refuse(gate, LOOM_E_INVALID, error, "no standby has this id");
    gate->caught_up = 0;
    if (gate_match(gate, id) == gate_last(gate)) {
        gate->caught_up = id;
        return 0;
    }
    event.catch_up.server_id = id;
    return gate_step(gate, &event, error);
}

/* Without it: a standby that will never answer (its disk is lost) cannot be removed, nor anybody
 * else be added, until the engine gives it up after GATE_CATCH_UP_MS. */
static void give_up_catching(struct gate *gate, uint64_t id)
{
    if (gate->raft.state != RAFT_LEADER || gate->raft.leader_state.promotee_id != id) return;
    gate->raft.leader_state.promotee_id = 0; /* as the engine itself does it */
    gate->raft.leader_state.round_number = 0;
    gate->raft.leader_state.round_index = 0;
    gate->raft.leader_state.round_start = 0;
}

int gate_change(struct gate *gate, enum gate_change change, const struct gate_member *member,
                uint64_t now_ms, struct gate_update *ret, struct error *error)
{
    struct gate_config config;
    int rc = gate_begin(gate, now_ms, error);

    LOOM_ASSERT(gate->started);
    if (rc == 0 && change == GATE_REMOVE) give_up_catching(gate, member->id);
    if (rc == 0) rc = may_change(gate, error);
    if (rc != 0) return rc;
    gate_config_now(gate, &config);
    switch (change) {
    case GATE_ADD: rc = add(gate, member, &config, error); break;
    case GATE_PROMOTE: rc = promote(gate, member, &config, error); break;
    case GATE_REMOVE: rc = leave(gate, member, &config, error); break;
    case GATE_CATCH_UP: rc = catch_up(gate, member->id, error); break;
    }
    if (rc == 0 && change != GATE_CATCH_UP) rc = may_elect(gate, &config, error);
    if (rc == 0 && change != GATE_CATCH_UP) rc = propose(gate, &config, error);
    return rc != 0 ? rc : gate_finish(gate, ret, error);
}

enum gate_catch_up gate_catch_up(const struct gate *gate, uint64_t id)
{
    int status = RAFT_CATCH_UP_NONE;

    if (gate->caught_up == id && id != 0 && gate->raft.state == RAFT_LEADER)
        return GATE_CATCH_FINISHED;
    if (raft_catch_up(&gate->raft, id, &status) != 0) return GATE_CATCH_NONE;
    switch (status) {
    case RAFT_CATCH_UP_RUNNING: return GATE_CATCH_RUNNING;
    case RAFT_CATCH_UP_ABORTED: return GATE_CATCH_ABORTED;
    case RAFT_CATCH_UP_FINISHED: return GATE_CATCH_FINISHED;
    default: return GATE_CATCH_NONE;
    }
}

/* ---- handing over ------------------------------------------------------------------------- */

/* The voter that is closest to having everything. */
static uint64_t closest_voter(const struct gate *gate)
{
    const struct raft_configuration *config = &gate->raft.configuration;
    uint64_t best = 0;

    for (unsigned i = 0; i < config->n; i++) {
        uint64_t id = config->servers[i].id;

        if (id == gate->settings.self || config->servers[i].role != RAFT_VOTER) continue;
        if (best == 0 || gate_match(gate, id) > gate_match(gate, best)) best = id;
    }
    return best;
}

int gate_transfer(struct gate *gate, uint64_t id, uint64_t now_ms, struct gate_update *ret,
                  struct error *error)
{
    const struct raft_server *server;
    int rc = gate_begin(gate, now_ms, error);

    LOOM_ASSERT(gate->started);
    if (rc != 0) return rc;
    if (gate->raft.state != RAFT_LEADER)
        return refuse(gate, LOOM_E_STATE, error, "only its leader can hand it over");
    if (gate_transferring(gate))
        return refuse(gate, LOOM_E_BUSY, error, "it is being handed over already");
    if (id == 0) id = closest_voter(gate);
    server = gate_server(gate, id);
    if (server == NULL || server->role != RAFT_VOTER || id == gate->settings.self)
        return refuse(gate, LOOM_E_STATE, error, "there is no voter to hand it over to");
    gate->transfer_to = id;
    gate->transfer_until = gate->now_ms + gate->settings.election_ms;
    gate->transfer_begun = false;
    return gate_finish(gate, ret, error);
}

/* Without it: with writes in flight the engine tells the other one to take over at the first
 * acknowledgement, while it still lacks entries and must refuse; it is never told again, and writes
 * are refused for nothing until the attempt times out.  So: stop writes first, let it get
 * everything, and only then begin. */
int gate_advance_transfer(struct gate *gate, struct error *error)
{
    struct raft_event event = {.type = RAFT_TRANSFER};

    if (gate->transfer_to == 0) return 0;
    if (gate->raft.state != RAFT_LEADER ||
        (gate->transfer_begun ? raft_transferee(&gate->raft) == 0
                              : gate->now_ms >= gate->transfer_until)) {
        gate->transfer_to = 0;
        return 0;
    }
    if (gate->transfer_begun || gate_match(gate, gate->transfer_to) != gate_last(gate)) return 0;
    gate->transfer_begun = true;
    event.transfer.server_id = gate->transfer_to;
    return gate_step(gate, &event, error);
}

bool gate_transferring(const struct gate *gate) { return gate->transfer_to != 0; }
