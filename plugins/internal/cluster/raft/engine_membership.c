/* This file implements membership changes and leadership transfer. Members are added, promoted and
 * removed one at a time, so that a majority of the old configuration always overlaps a majority of
 * the new configuration (4.1). */
#include <string.h>

#include "plugins/internal/cluster/raft/engine.h"

#define VOTERS_MIN 3u
#define ROUNDS_MAX 10u
#define ROUND_MAX_MS 60000u
/* Maximum number of entries by which a learner may lag when it becomes a voter. */
#define PROMOTE_LAG 256u
#define CONFIG_BYTES (16u + RAFT_MEMBERS_MAX * (RAFT_ADDRESS_BYTES + 9u))

/* ---- catching up (4.2.1) --------------------------------------------------------------------- */

static void end_rounds(struct raft *raft, enum raft_catch_up outcome)
{
    engine_server(raft, raft->lead.round.id)->catch_up = outcome;
    raft->lead.round = (struct round){0};
}

/* advance_rounds() tracks a learner that is catching up. A round ends when the learner has all
 * entries that the log held when the round began. If a round takes less than an election timeout,
 * the learner is fast enough not to delay commits as a voter. */
static void advance_rounds(struct raft *raft, const struct progress *learner)
{
    struct round *round = &raft->lead.round;

    if (learner->match_index < round->index) return;
    if (learner->match_index == raft->log.last ||
        raft->now_ms - round->since_ms < raft->settings.election_ms)
        end_rounds(raft, RAFT_CATCH_UP_FINISHED);
    else if (round->number == ROUNDS_MAX) end_rounds(raft, RAFT_CATCH_UP_ABORTED);
    else *round = (struct round){round->id, round->number + 1, raft->log.last, raft->now_ms};
}

/* ---- changes --------------------------------------------------------------------------------- */

static const char *why_busy(const struct raft *raft, enum raft_change change, uint64_t id)
{
    uint64_t catching = raft->lead.round.id;

    if (!raft_ready(raft)) return "the leader has only just been elected";
    if (raft_transferring(raft)) return "a leadership transfer is in progress";
    if (marks_at(&raft->log.configs, UINT64_MAX)->index > raft->commit_index)
        return "the previous membership change is not committed yet";
    if (catching != 0 && (change != RAFT_REMOVE || id != catching))
        return "a learner is still catching up";
    return NULL;
}

static int add_member(const struct raft *raft, const struct raft_member *member,
                      struct raft_config *config, struct error *error)
{
    size_t length = strnlen(member->address, sizeof member->address);

    if (member->id == 0 || length == 0 || length == sizeof member->address)
        return engine_refuse(raft, LOOM_E_INVALID, error,
                             "a new member needs an id and an address");
    if (config->n == RAFT_MEMBERS_MAX)
        return engine_refuse(raft, LOOM_E_LIMIT, error,
                             "the group already has the maximum number of members");
    for (const struct raft_member *at = config->members; at < config->members + config->n; at++)
        if (at->id == member->id || !strcmp(at->address, member->address))
            return engine_refuse(raft, LOOM_E_INVALID, error,
                                 "a member with this id or address already exists");
    config->members[config->n] = *member;
    config->members[config->n++].role = RAFT_LEARNER;
    return 0;
}

static int promote_member(const struct raft *raft, const struct progress *learner,
                          struct raft_config *config, struct error *error)
{
    if (learner->catch_up != RAFT_CATCH_UP_FINISHED)
        return engine_refuse(raft, LOOM_E_STATE, error, "the learner has not caught up");
    if (raft->log.last - learner->match_index > PROMOTE_LAG)
        return engine_refuse(raft, LOOM_E_STATE, error, "the learner has fallen behind again");
    config->members[learner - raft->servers].role = RAFT_VOTER;
    return 0;
}

/* drop_member() refuses to remove the leader, which must transfer leadership first (4.2.2). A
 * leader is therefore always a voter in its own configuration. */
static int drop_member(const struct raft *raft, const struct progress *leaving,
                       struct raft_config *config, struct error *error)
{
    uint32_t i = (uint32_t)(leaving - raft->servers), n_voters = 0;

    if (leaving->id == raft->settings.self)
        return engine_refuse(raft, LOOM_E_STATE, error,
                             "the leader cannot be removed; transfer leadership first");
    EACH_SERVER (server, raft) n_voters += server->voter;
    if (leaving->voter &&
        n_voters <= (raft->settings.voters_min ? raft->settings.voters_min : VOTERS_MIN))
        return engine_refuse(raft, LOOM_E_STATE, error,
                             "too few voters would remain; add a voter first");
    memmove(config->members + i, config->members + i + 1,
            (--config->n - i) * sizeof *config->members);
    return 0;
}

/* could_elect() returns true if a majority of the voters in the proposed configuration has the
 * previous configuration entry. This is required because a member starts an election only if its
 * own log lists it as a voter. */
static bool could_elect(const struct raft *raft, const struct raft_config *config)
{
    uint64_t index = marks_at(&raft->log.configs, UINT64_MAX)->index;
    int margin = 0;

    for (const struct raft_member *at = config->members; at < config->members + config->n; at++)
        if (at->role == RAFT_VOTER) margin += raft_match_index(raft, at->id) >= index ? 1 : -1;
    return margin > 0;
}

static int reconfigure(struct raft *raft, enum raft_change change, const struct raft_member *member,
                       struct error *error)
{
    const struct progress *server = engine_server(raft, member->id);
    struct raft_entry entry = {.type = RAFT_CONFIG};
    struct raft_config config;
    char bytes[CONFIG_BYTES];
    int rc;

    raft_config_latest(raft, &config);
    if (change == RAFT_ADD) rc = add_member(raft, member, &config, error);
    else if (change == RAFT_PROMOTE) rc = promote_member(raft, server, &config, error);
    else rc = drop_member(raft, server, &config, error);
    if (rc != 0) return rc;
    if (!could_elect(raft, &config))
        return engine_refuse(raft, LOOM_E_BUSY, error,
                             "too few voters have replicated the previous membership change");
    if (server != NULL) engine_server(raft, member->id)->catch_up = RAFT_CATCH_UP_NONE;
    raft->lead.round = (struct round){0};
    entry.payload = slice_of(bytes, raft_config_encode(&config, bytes, sizeof bytes));
    engine_propose(raft, &entry, 1);
    if (change == RAFT_ADD && raft->broken.code == 0)
        engine_send_append(raft, engine_server(raft, member->id));
    return 0;
}

int raft_change(struct raft *raft, enum raft_change change, const struct raft_member *member,
                uint64_t now_ms, struct raft_update *ret, struct error *error)
{
    struct progress *server = engine_server(raft, member->id);
    const char *why = why_busy(raft, change, member->id);
    int rc = 0;

    if (!engine_begin(raft, now_ms)) return engine_finish(raft, ret, error);
    if (raft->state != LEADER)
        return engine_refuse(raft, LOOM_E_STATE, error,
                             "only the leader can change the membership");
    if (why != NULL) return engine_refuse(raft, LOOM_E_BUSY, error, why);
    if (change != RAFT_ADD && server == NULL)
        return engine_refuse(raft, LOOM_E_INVALID, error, "no member has this id");
    if ((change == RAFT_CATCH_UP || change == RAFT_PROMOTE) && server->voter)
        return engine_refuse(raft, LOOM_E_INVALID, error, "no learner has this id");
    if (change == RAFT_CATCH_UP) {
        server->catch_up = RAFT_CATCH_UP_RUNNING;
        raft->lead.round = (struct round){server->id, 1, raft->log.last, raft->now_ms};
        advance_rounds(raft, server);
    } else rc = reconfigure(raft, change, member, error);
    return rc != 0 ? rc : engine_finish(raft, ret, error);
}

/* ---- leadership transfer (3.10) -------------------------------------------------------------- */

/* During a leadership transfer the leader refuses proposals. It sends TimeoutNow whenever the
 * target reports that it has the whole log. */
int raft_transfer(struct raft *raft, uint64_t id, uint64_t now_ms, struct raft_update *ret,
                  struct error *error)
{
    const struct progress *target = NULL;

    if (!engine_begin(raft, now_ms)) return engine_finish(raft, ret, error);
    if (raft->state != LEADER)
        return engine_refuse(raft, LOOM_E_STATE, error, "only the leader can transfer leadership");
    if (raft_transferring(raft))
        return engine_refuse(raft, LOOM_E_BUSY, error,
                             "a leadership transfer is already in progress");
    EACH_SERVER (server, raft) {
        bool is_eligible =
            server->voter && server->id != raft->settings.self && (id == 0 || id == server->id);

        if (is_eligible && (target == NULL || server->match_index > target->match_index))
            target = server;
    }
    if (target == NULL)
        return engine_refuse(raft, LOOM_E_STATE, error,
                             "no voter is available as the target of the leadership transfer");
    raft->lead.transfer_to = target->id;
    raft->lead.transfer_until_ms = raft->now_ms + raft->settings.election_ms;
    engine_membership_on_response(raft, target->id);
    return engine_finish(raft, ret, error);
}

/* engine_membership_on_response() advances a catch-up round or a leadership transfer after member
 * id has responded to AppendEntries. */
void engine_membership_on_response(struct raft *raft, uint64_t id)
{
    if (id == raft->lead.round.id) advance_rounds(raft, engine_server(raft, id));
    if (id == raft->lead.transfer_to && raft_match_index(raft, id) == raft->log.last)
        engine_send(raft, RAFT_TIMEOUT_NOW, id)->timeout_now =
            (struct raft_timeout_now){raft->log.last, raft->current_term};
}

void engine_membership_tick(struct raft *raft)
{
    if (raft->now_ms >= raft->lead.transfer_until_ms) raft->lead.transfer_to = 0;
    if (raft->lead.round.id != 0 && raft->now_ms - raft->lead.round.since_ms > ROUND_MAX_MS)
        end_rounds(raft, RAFT_CATCH_UP_ABORTED);
}
