/* engine.h - Raft, as in Ongaro's dissertation "Consensus: Bridging Theory and Practice" (2014),
 * whose section numbers the comments give.  From the bottom up:
 *
 *   engine_log.c          the terms and configurations of the log
 *   engine_state.c        the states, the update of a call, what can be asked
 *   engine_replication.c  AppendEntries, commitment, InstallSnapshot     3.5, 3.6, 5.1, 10.2
 *   engine_election.c     Pre-Vote, RequestVote, stepping down           3.4, 4.2.3, 6.2, 9.6
 *   engine_membership.c   one change at a time; leadership transfer      4.1, 4.2.1, 3.10
 *   engine.c              start; messages and time go to the above
 *
 * A call of adapter.h is engine_begin(), the rules that apply, engine_finish().  Memory is taken
 * for a new term, for a configuration, and for more entries in one call than ever before.
 */
#ifndef PLUGINS_WAL_REPLICA_RAFT_ENGINE_H
#define PLUGINS_WAL_REPLICA_RAFT_ENGINE_H

#include "core/base/random.h"
#include "plugins/wal/replica/raft/adapter.h"
#include "plugins/wal/replica/raft/valid.h"

/* Some entries of a log, by rising index; each stands for those up to the next. */
struct marks {
    struct adapter_entry *at;
    size_t n, room;
};

/* The caller holds the entries.  first - 1 <= snapshot <= persisted <= last. */
struct engine_log {
    uint64_t first, last;
    uint64_t snapshot;    /* the last index in it; 0: none */
    uint64_t persisted;   /* 0 while a snapshot is installed */
    struct marks terms;   /* where each begins, from first - 1 on */
    struct marks configs; /* with copies of their payloads, from the snapshot's on */
};

/* A member of the log's newest configuration, which is in force at once (4.1); this one too. */
struct progress {
    uint64_t id;
    bool voter;
    bool answered; /* candidate: it grants its vote.  Leader: it was heard since timer_ms */
    /* The leader's: */
    bool probing; /* where the logs agree is not known: it gets no entries */
    enum adapter_catch_up catch_up;
    uint64_t next_index, match_index;
};

enum engine_state { FOLLOWER, PRE_CANDIDATE, CANDIDATE, LEADER };

struct raft_adapter {
    enum engine_state state;
    uint64_t current_term, voted_for, commit_index;
    struct engine_log log;
    uint64_t leader;               /* of the current term; 0: not known, or silent */
    uint64_t now_ms;               /* never goes back */
    uint64_t timer_ms, timeout_ms; /* the election timer: when it was started, how long it runs */

    /* The follower's: */
    uint64_t agreed_index; /* up to here the log is known to be that of this term's leader */
    bool installing;

    struct leadership {
        uint64_t first_index;  /* of its own term */
        uint64_t heartbeat_ms; /* the next */
        uint64_t transfer_to, transfer_until_ms;
        struct round {
            uint64_t id, number, index, since_ms; /* id 0: no standby is catching up */
        } round;
    } lead;

    struct error broken; /* code 0: it is not */
    struct adapter_settings settings;
    struct random random;
    uint32_t n_servers;
    struct progress servers[ADAPTER_MEMBERS_MAX];

    struct adapter_update update; /* of the call under way */
    struct adapter_entry *entries;
    size_t entries_room;
    struct adapter_message messages[ADAPTER_MEMBERS_MAX + 1];
};

#define EACH_SERVER(server, raft)                                                                  \
    for (__typeof__(&(raft)->servers[0]) server = (raft)->servers;                                 \
         server < (raft)->servers + (raft)->n_servers; server++)

static inline uint64_t lesser(uint64_t a, uint64_t b) { return a < b ? a : b; }
static inline uint64_t greater(uint64_t a, uint64_t b) { return a > b ? a : b; }

/* engine_log.c.  false: no memory. */
const struct adapter_entry *marks_at(const struct marks *marks, uint64_t index);
uint64_t engine_log_term(const struct engine_log *log, uint64_t index);
bool engine_log_append(struct engine_log *log, const struct adapter_entry *entry);
void engine_log_truncate(struct engine_log *log, uint64_t index);
void engine_log_compact(struct engine_log *log, uint64_t index, uint64_t trailing);
bool engine_log_restore(struct engine_log *log, const struct adapter_snapshot *snapshot);

/* engine_state.c */
bool engine_begin(struct raft_adapter *raft, uint64_t now_ms);
int engine_finish(struct raft_adapter *raft, struct adapter_update *ret, struct error *error);
int engine_refuse(const struct raft_adapter *raft, int code, struct error *error, const char *why);
void engine_break(struct raft_adapter *raft, int code, const char *why);
struct adapter_message *engine_send(struct raft_adapter *raft, enum adapter_kind kind, uint64_t to);
void engine_become(struct raft_adapter *raft, enum engine_state state);
void engine_enter_term(struct raft_adapter *raft, uint64_t term);
void engine_commit(struct raft_adapter *raft, uint64_t index);
void engine_load_config(struct raft_adapter *raft);
struct progress *engine_server(const struct raft_adapter *raft, uint64_t id);
bool engine_majority_answered(const struct raft_adapter *raft);

/* engine_replication.c */
void engine_propose(struct raft_adapter *raft, const struct adapter_entry *entries, size_t n);
void engine_send_append(struct raft_adapter *raft, struct progress *to);
void engine_heartbeat(struct raft_adapter *raft);
void engine_on_append(struct raft_adapter *raft, const struct adapter_message *message);
void engine_on_append_result(struct raft_adapter *raft, const struct adapter_message *message);
void engine_on_install(struct raft_adapter *raft, const struct adapter_message *message);

/* engine_election.c */
void engine_lead(struct raft_adapter *raft);
void engine_election_tick(struct raft_adapter *raft);
void engine_on_vote(struct raft_adapter *raft, const struct adapter_message *message);
void engine_on_vote_result(struct raft_adapter *raft, const struct adapter_message *message);
void engine_on_timeout_now(struct raft_adapter *raft, const struct adapter_message *message);

/* engine_membership.c */
void engine_membership_tick(struct raft_adapter *raft);
void engine_membership_heard(struct raft_adapter *raft, uint64_t id);

#endif
