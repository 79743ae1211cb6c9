/* This file implements the server states (3.3), builds the update that each call returns, and
 * provides the query functions. */
#include <string.h>

#include "plugins/internal/cluster/raft/engine.h"
#include "plugins/internal/common/sm.h"

/* engine_become() enters a state. It restarts the election timer with a new random timeout (3.4)
 * and resets the progress of all members. */
void engine_become(struct raft *raft, enum engine_state state)
{
    static const struct sm_state states[] = {
        /* A follower becomes a candidate directly on TimeoutNow. It becomes leader directly at
         * startup if it is the only voter. */
        [FOLLOWER] = {"follower",
                      SM_TO(FOLLOWER) | SM_TO(PRE_CANDIDATE) | SM_TO(CANDIDATE) | SM_TO(LEADER)},
        [PRE_CANDIDATE] = {"pre-candidate",
                           SM_TO(FOLLOWER) | SM_TO(PRE_CANDIDATE) | SM_TO(CANDIDATE)},
        [CANDIDATE] = {"candidate", SM_TO(FOLLOWER) | SM_TO(PRE_CANDIDATE) | SM_TO(LEADER)},
        [LEADER] = {"leader", SM_TO(FOLLOWER)},
    };
    enum raft_state before = raft_state(raft);
    uint32_t election_ms = raft->settings.election_ms;

    SM_MOVE(states, raft->state, state);
    raft->update.state |= raft_state(raft) != before;
    raft->leader = state == LEADER ? raft->settings.self : 0;
    raft->lead = (struct leadership){0};
    raft->timer_ms = raft->now_ms;
    raft->timeout_ms = election_ms + random_below(&raft->random, election_ms);
    EACH_SERVER (server, raft)
        *server = (struct progress){server->id, server->voter, .probing = true,
                                    .next_index = raft->log.last + 1};
}

/* engine_enter_term() moves to a newer term, which turns any server into a follower (3.3). A
 * follower's election timer keeps running, so that candidates that cannot win do not prevent it
 * from starting its own election. */
void engine_enter_term(struct raft *raft, uint64_t term)
{
    ASSERT(term > raft->current_term);
    raft->current_term = term;
    raft->voted_for = raft->leader = raft->agreed_index = 0;
    raft->update.meta = true;
    if (raft->state != FOLLOWER) engine_become(raft, FOLLOWER);
}

void engine_commit(struct raft *raft, uint64_t index)
{
    if (index <= raft->commit_index) return;
    raft->update.config |= marks_at(&raft->log.configs, index)->index > raft->commit_index;
    raft->commit_index = index;
}

/* ---- the configuration ----------------------------------------------------------------------- */

/* engine_server() returns the progress of member id, or NULL if id is not a member. */
struct progress *engine_server(const struct raft *raft, uint64_t id)
{
    EACH_SERVER (server, raft)
        if (server->id == id) return (struct progress *)(uintptr_t)server;
    return NULL;
}

/* engine_load_config() rebuilds the list of servers after the newest configuration in the log has
 * changed. Members that remain keep their progress. */
void engine_load_config(struct raft *raft)
{
    struct progress servers[RAFT_MEMBERS_MAX] = {{0}};
    struct raft_config config;

    raft_config_latest(raft, &config);
    for (uint32_t i = 0; i < config.n; i++) {
        const struct progress *known = engine_server(raft, config.members[i].id),
                              new = {config.members[i].id, .probing = true,
                                     .next_index = raft->log.last + 1};

        servers[i] = known != NULL ? *known : new;
        servers[i].voter = config.members[i].role == RAFT_VOTER;
    }
    memcpy(raft->servers, servers, config.n * sizeof *servers);
    raft->n_servers = config.n;
}

/* engine_majority_answered() returns true if a majority of the voters, counting this node, has
 * responded. */
bool engine_majority_answered(const struct raft *raft)
{
    int margin = 0;

    EACH_SERVER (server, raft)
        if (server->voter) margin += server->answered || server->id == raft->settings.self ? 1 : -1;
    return margin > 0;
}

/* ---- the beginning and end of a call --------------------------------------------------------- */

/* engine_begin() resets the update for a new call. It returns false if the engine has failed, and
 * engine_finish() then returns the error. */
bool engine_begin(struct raft *raft, uint64_t now_ms)
{
    raft->now_ms = greater(raft->now_ms, now_ms);
    raft->update = (struct raft_update){.messages = raft->messages};
    return raft->broken.code == 0;
}

/* engine_send() adds a message with the current term to the update. The caller fills in the
 * remaining members. */
struct raft_message *engine_send(struct raft *raft, enum raft_message_kind kind, uint64_t to)
{
    struct raft_message *message = &raft->messages[raft->update.n_messages++];

    ASSERT(raft->update.n_messages <= sizeof raft->messages / sizeof *message);
    *message = (struct raft_message){.kind = kind, .peer = to, .term = raft->current_term};
    return message;
}

int engine_refuse(const struct raft *raft, int code, struct error *error, const char *why)
{
    return error_set(error, code, "Raft request refused in group %u: %s", raft->settings.group,
                     why);
}

void engine_fail(struct raft *raft, int code, const char *why)
{
    error_set(&raft->broken, code,
              "Raft failed in group %u: %s. The node must stop and restart from its disk",
              raft->settings.group, why);
}

static void assert_invariants(const struct raft *raft)
{
    const struct engine_log *log = &raft->log;
    uint64_t last_term = engine_log_term(log, log->last);

    ASSERT(log->first - 1 <= log->snapshot && log->persisted <= log->last);
    ASSERT(raft->commit_index <= log->last && raft->agreed_index <= log->last);
    ASSERT(raft->installing ? raft->state == FOLLOWER
                            : log->snapshot <= lesser(log->persisted, raft->commit_index));
    ASSERT((raft->state == LEADER) == (raft->leader == raft->settings.self));
    ASSERT(raft->state != CANDIDATE || raft->voted_for == raft->settings.self);
    ASSERT(last_term <= raft->current_term);
    /* A leader's log ends with an entry of its own term. */
    ASSERT(raft->state != LEADER || last_term == raft->current_term);
    ASSERT(raft->lead.first_index <= log->last);
}

int engine_finish(struct raft *raft, struct raft_update *ret, struct error *error)
{
    if (raft->broken.code != 0) return error_set(error, raft->broken.code, "%s", raft->broken.text);
    assert_invariants(raft);
    *ret = raft->update;
    ret->term = raft->current_term;
    ret->vote = raft->voted_for;
    ret->commit = raft->commit_index;
    if (raft->state != LEADER) ret->deadline_ms = raft->timer_ms + raft->timeout_ms;
    else ret->deadline_ms = raft->n_servers > 1 ? raft->lead.heartbeat_ms : UINT64_MAX;
    return 0;
}

/* ---- queries --------------------------------------------------------------------------------- */

uint64_t raft_term(const struct raft *raft) { return raft->current_term; }
uint64_t raft_commit_index(const struct raft *raft) { return raft->commit_index; }
uint64_t raft_leader(const struct raft *raft) { return raft->leader; }
uint64_t raft_first_index(const struct raft *raft) { return raft->log.first; }
uint64_t raft_last_index(const struct raft *raft) { return raft->log.last; }
uint64_t raft_persisted_index(const struct raft *raft) { return raft->log.persisted; }
bool raft_installing(const struct raft *raft) { return raft->installing; }
bool raft_transferring(const struct raft *raft) { return raft->lead.transfer_to != 0; }

enum raft_state raft_state(const struct raft *raft)
{
    if (raft->state == FOLLOWER) return RAFT_FOLLOWER;
    return raft->state == LEADER ? RAFT_LEADER : RAFT_CANDIDATE;
}

bool raft_ready(const struct raft *raft)
{
    return raft->state == LEADER && raft->commit_index >= raft->lead.first_index;
}

uint64_t raft_match_index(const struct raft *raft, uint64_t id)
{
    const struct progress *server = engine_server(raft, id);

    return server != NULL ? server->match_index : 0;
}

enum raft_catch_up raft_catch_up(const struct raft *raft, uint64_t id)
{
    const struct progress *server = engine_server(raft, id);

    return server != NULL ? server->catch_up : RAFT_CATCH_UP_NONE;
}

void raft_config_latest(const struct raft *raft, struct raft_config *ret)
{
    const struct raft_entry *newest = marks_at(&raft->log.configs, UINT64_MAX);
    int rc = newest != NULL ? raft_config_decode(newest->payload, ret, NULL) : 0;

    ASSERT(rc == 0); /* The configuration was validated before it entered the log. */
    if (newest == NULL) *ret = (struct raft_config){0};
}

uint64_t raft_config_committed(const struct raft *raft, uint64_t index, struct loom_slice *ret)
{
    uint64_t committed = greater(raft->commit_index, raft->log.snapshot);
    const struct raft_entry *config = marks_at(&raft->log.configs, lesser(index, committed));

    if (config == NULL) return 0;
    *ret = config->payload;
    return config->index;
}
