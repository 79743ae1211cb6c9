/* This header is internal to the Raft engine. The engine follows Ongaro's dissertation "Consensus:
 * Bridging Theory and Practice" (2014), and section numbers in the comments refer to it. The files
 * are, from the lowest layer up:
 *
 *   engine_log.c          terms and configurations of the log
 *   engine_state.c        server states, the update that a call returns, queries
 *   engine_replication.c  AppendEntries, commitment, InstallSnapshot     3.5, 3.6, 5.1, 10.2
 *   engine_election.c     Pre-Vote, RequestVote, stepping down           3.4, 4.2.3, 6.2, 9.6
 *   engine_membership.c   single-server changes, leadership transfer     4.1, 4.2.1, 3.10
 *   engine.c              startup, dispatch of messages and ticks
 *
 * Each event function of raft.h calls engine_begin(), applies the relevant rules and calls
 * engine_finish(). The engine allocates memory only for a new term, for a configuration, and when a
 * call has more entries than any earlier call. */
#ifndef PLUGINS_INTERNAL_CLUSTER_RAFT_ENGINE_H
#define PLUGINS_INTERNAL_CLUSTER_RAFT_ENGINE_H

#include "core/base/random.h"
#include "plugins/internal/cluster/raft/raft.h"
#include "plugins/internal/cluster/raft/valid.h"

/* A struct marks is a sparse list of log entries in ascending order of index. Each mark applies to
 * all entries up to the next mark. */
struct marks {
    struct raft_entry *at;
    size_t n, capacity;
};

/* engine_log describes the Raft log, but the caller stores the entries. The invariant is first - 1
 * <= snapshot <= persisted <= last. */
struct engine_log {
    uint64_t first, last;
    uint64_t snapshot;  /* Last index included in the snapshot, or 0 without a snapshot. */
    uint64_t persisted; /* Last durable index. It is 0 while a snapshot is being installed. */
    struct marks terms; /* First entry of each term, from index first - 1 on. */
    /* Configuration entries with copies of their payloads, starting with the snapshot's
     * configuration. */
    struct marks configs;
};

/* A struct progress exists for each member of the log's newest configuration, including this node.
 * That configuration takes effect as soon as it is appended (4.1). */
struct progress {
    uint64_t id;
    bool voter;
    /* On a candidate: true if the member granted its vote. On a leader: true if the member has
     * responded since timer_ms. */
    bool answered;
    /* Only the leader uses the following members. */
    /* True while the last matching index is unknown. The member receives no entries meanwhile. */
    bool probing;
    enum raft_catch_up catch_up;
    uint64_t next_index, match_index;
};

enum engine_state { FOLLOWER, PRE_CANDIDATE, CANDIDATE, LEADER };

struct raft {
    enum engine_state state;
    uint64_t current_term, voted_for, commit_index;
    struct engine_log log;
    uint64_t leader; /* Leader of the current term, or 0 if it is unknown or has timed out. */
    uint64_t now_ms; /* Current time. It never decreases. */
    uint64_t timer_ms, timeout_ms; /* Start time and duration of the election timer. */

    /* Only a follower uses the following two members. */
    /* Highest index up to which the log is known to match the log of this term's leader. */
    uint64_t agreed_index;
    bool installing;

    struct leadership {
        uint64_t first_index;  /* Index of the leader's first entry in its own term. */
        uint64_t heartbeat_ms; /* Time of the next heartbeat. */
        uint64_t transfer_to, transfer_until_ms;
        struct round {
            /* The learner that is catching up (0 if none), and the number, target index and start
             * time of its current round. */
            uint64_t id, number, index, since_ms;
        } round;
    } lead;

    /* The fatal error that stopped the engine. Its code is 0 while the engine works. */
    struct error broken;
    struct raft_settings settings;
    struct random random;
    uint32_t n_servers;
    struct progress servers[RAFT_MEMBERS_MAX];

    struct raft_update update; /* Result of the call in progress. */
    struct raft_entry *entries;
    size_t entries_capacity;
    struct raft_message messages[RAFT_MEMBERS_MAX + 1];
};

#define EACH_SERVER(server, raft)                                                                  \
    for (typeof(&(raft)->servers[0]) server = (raft)->servers;                                     \
         server < (raft)->servers + (raft)->n_servers; server++)

static inline uint64_t lesser(uint64_t a, uint64_t b) { return a < b ? a : b; }
static inline uint64_t greater(uint64_t a, uint64_t b) { return a > b ? a : b; }

/* These functions are in engine_log.c. A result of false means that memory is exhausted. */
const struct raft_entry *marks_at(const struct marks *marks, uint64_t index);
uint64_t engine_log_term(const struct engine_log *log, uint64_t index);
bool engine_log_append(struct engine_log *log, const struct raft_entry *entry);
void engine_log_truncate(struct engine_log *log, uint64_t index);
void engine_log_compact(struct engine_log *log, uint64_t index, uint64_t trailing);
bool engine_log_restore(struct engine_log *log, const struct raft_snapshot *snapshot);

/* These functions are in engine_state.c. */
bool engine_begin(struct raft *raft, uint64_t now_ms);
int engine_finish(struct raft *raft, struct raft_update *ret, struct error *error);
int engine_refuse(const struct raft *raft, int code, struct error *error, const char *why);
void engine_fail(struct raft *raft, int code, const char *why);
struct raft_message *engine_send(struct raft *raft, enum raft_message_kind kind, uint64_t to);
void engine_become(struct raft *raft, enum engine_state state);
void engine_enter_term(struct raft *raft, uint64_t term);
void engine_commit(struct raft *raft, uint64_t index);
void engine_load_config(struct raft *raft);
struct progress *engine_server(const struct raft *raft, uint64_t id);
bool engine_majority_answered(const struct raft *raft);

/* These functions are in engine_replication.c. */
void engine_propose(struct raft *raft, const struct raft_entry *entries, size_t n);
void engine_send_append(struct raft *raft, struct progress *to);
void engine_heartbeat(struct raft *raft);
void engine_on_append(struct raft *raft, const struct raft_message *message);
void engine_on_append_result(struct raft *raft, const struct raft_message *message);
void engine_on_install(struct raft *raft, const struct raft_message *message);

/* These functions are in engine_election.c. */
void engine_become_leader(struct raft *raft);
void engine_election_tick(struct raft *raft);
void engine_on_vote(struct raft *raft, const struct raft_message *message);
void engine_on_vote_result(struct raft *raft, const struct raft_message *message);
void engine_on_timeout_now(struct raft *raft, const struct raft_message *message);

/* These functions are in engine_membership.c. */
void engine_membership_tick(struct raft *raft);
void engine_membership_on_response(struct raft *raft, uint64_t id);

#endif
