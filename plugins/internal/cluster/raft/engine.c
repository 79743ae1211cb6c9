/* This file starts the Raft engine from its persistent state and dispatches messages and ticks. */
#include "plugins/internal/cluster/raft/engine.h"

#include <inttypes.h>

#include "core/base/mem.h"
#include "plugins/internal/cluster/raft/raft.h"

int raft_open(const struct raft_settings *settings, struct raft **ret, struct error *error)
{
    struct raft *raft = mem_alloc(MEM_LOG, sizeof *raft);

    ASSERT(settings->self != 0 && settings->address[0] != 0);
    ASSERT(settings->heartbeat_ms > 0 && settings->election_ms > settings->heartbeat_ms);
    if (raft == NULL)
        return error_set(error, LOOM_E_NOMEM, "cannot open Raft group %u: out of memory",
                         settings->group);
    *raft = (struct raft){.state = FOLLOWER, .log.first = 1, .settings = *settings};
    random_seed(&raft->random,
                ((uint64_t)settings->seed << 32 | settings->group << 8) ^ settings->self);
    *ret = raft;
    return 0;
}

void raft_close(struct raft *raft)
{
    if (raft == NULL) return;
    engine_log_truncate(&raft->log, 1);
    mem_free(MEM_LOG, raft->log.terms.at);
    mem_free(MEM_LOG, raft->log.configs.at);
    mem_free(MEM_LOG, raft->entries);
    mem_free(MEM_LOG, raft);
}

static bool load_log(struct engine_log *log, const struct raft_boot *boot)
{
    const struct raft_snapshot snapshot = {boot->snapshot_index, boot->snapshot_term,
                                           boot->config_index, boot->config};
    bool ok = snapshot.last_index == 0 || engine_log_restore(log, &snapshot);

    for (uint64_t i = 0; ok && i < boot->n_entries; i++)
        if (boot->entries[i].index > log->snapshot) ok = engine_log_append(log, &boot->entries[i]);
    log->persisted = log->last;
    return ok;
}

/* The term, the vote and the log are the only state that a server keeps across a restart (3.8). */
int raft_start(struct raft *raft, const struct raft_boot *boot, uint64_t now_ms,
               struct raft_update *ret, struct error *error)
{
    const char *why = valid_boot(boot, raft->settings.self);

    ASSERT(raft->timeout_ms == 0); /* The engine may be started only once. */
    if (why != NULL)
        return error_set(error, LOOM_E_CORRUPT, "cannot start Raft group %u: the state on disk %s",
                         raft->settings.group, why);
    engine_begin(raft, now_ms);
    if (!load_log(&raft->log, boot)) {
        engine_fail(raft, LOOM_E_NOMEM, "out of memory while loading the Raft log");
        return engine_finish(raft, ret, error);
    }
    raft->current_term = boot->current_term;
    raft->voted_for = boot->vote;
    engine_commit(raft,
                  greater(raft->log.snapshot, lesser(raft->log.last, greater(boot->commit, 1))));
    engine_load_config(raft);
    engine_become(raft, FOLLOWER);
    /* This node is the only voter, so no other log can conflict with its log. */
    if (engine_majority_answered(raft)) {
        engine_commit(raft, raft->log.last);
        engine_become_leader(raft);
    }
    return engine_finish(raft, ret, error);
}

int raft_tick(struct raft *raft, uint64_t now_ms, struct raft_update *ret, struct error *error)
{
    if (!engine_begin(raft, now_ms)) return engine_finish(raft, ret, error);
    engine_election_tick(raft);
    engine_membership_tick(raft);
    if (raft->state == LEADER && raft->now_ms >= raft->lead.heartbeat_ms) engine_heartbeat(raft);
    return engine_finish(raft, ret, error);
}

static int receive(struct raft *raft, const struct raft_message *message,
                   typeof(valid_message) *validate, uint64_t now_ms, struct raft_update *ret,
                   struct error *error)
{
    const struct engine_log *log = &raft->log;
    const char *why =
        validate(message, (struct receiver){raft->settings.self, raft->current_term, log->snapshot,
                                            engine_log_term(log, log->snapshot)});

    if (!engine_begin(raft, now_ms)) return engine_finish(raft, ret, error);
    if (why != NULL)
        return error_set(error, LOOM_E_INVALID,
                         "invalid Raft message in group %u: the message from node %" PRIu64 " %s",
                         raft->settings.group, message->peer, why);
    switch (message->kind) {
    case RAFT_APPEND: engine_on_append(raft, message); break;
    case RAFT_APPEND_RESULT:
        engine_on_append_result(raft, message);
        engine_membership_on_response(raft, message->peer);
        break;
    case RAFT_VOTE: engine_on_vote(raft, message); break;
    case RAFT_VOTE_RESULT: engine_on_vote_result(raft, message); break;
    case RAFT_INSTALL: engine_on_install(raft, message); break;
    case RAFT_TIMEOUT_NOW: engine_on_timeout_now(raft, message); break;
    }
    return engine_finish(raft, ret, error);
}

int raft_receive(struct raft *raft, const struct raft_message *message, uint64_t now_ms,
                 struct raft_update *ret, struct error *error)
{
    return receive(raft, message, valid_message, now_ms, ret, error);
}

int raft_install(struct raft *raft, const struct raft_message *message, uint64_t now_ms,
                 struct raft_update *ret, struct error *error)
{
    return receive(raft, message, valid_snapshot, now_ms, ret, error);
}
