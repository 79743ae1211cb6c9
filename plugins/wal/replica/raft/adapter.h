/* adapter.h - the one door to the consensus engine: Raft, for one member of one group.
 *
 * The engine is a pure function of events: it reads no clock, no disk and no socket.  What happened
 * goes in (an entry is proposed, a message came, something is durable now, time has passed), what
 * is to be done comes out (struct adapter_update).
 *
 * The files that engine.h lists implement this interface.
 *
 * Entry payloads never enter the engine: it stores terms only, apart from configurations.
 *
 * Thread: [owner], the group's mutex.  Times are milliseconds of a clock that never jumps, read for
 * each call: one read before the leader wrote its message is a promise broken.
 * Errors: LOOM_E_BUSY: not now (leadership is being handed over, too much is in flight, one change
 * at a time); LOOM_E_STATE: this node does not lead, or what was asked has a condition that does
 * not hold; LOOM_E_INVALID: a message or a member that cannot be.  After these nothing has changed.
 * Anything else means the engine is broken: the caller stops the node.
 */
#ifndef PLUGINS_WAL_REPLICA_RAFT_ADAPTER_H
#define PLUGINS_WAL_REPLICA_RAFT_ADAPTER_H

#include "core/base/bytes.h"
#include "core/base/error.h"

#define ADAPTER_ADDRESS_BYTES 128
#define ADAPTER_MEMBERS_MAX 32
#define ADAPTER_ENTRIES_MAX 4096u /* of one call or message */

enum adapter_role { ADAPTER_STANDBY, ADAPTER_VOTER };
enum adapter_state { ADAPTER_FOLLOWER, ADAPTER_CANDIDATE, ADAPTER_LEADER };
enum adapter_type {
    ADAPTER_COMMAND = 1,
    ADAPTER_BARRIER = 2,
    ADAPTER_CONFIG = 3
}; /* as the log keeps them */

struct adapter_member {
    uint64_t id; /* not 0 */
    enum adapter_role role;
    char address[ADAPTER_ADDRESS_BYTES]; /* a stable name, never an IP address */
};
struct adapter_config {
    uint32_t n;
    struct adapter_member members[ADAPTER_MEMBERS_MAX];
};
/* adapter_config_encode - the payload of a ADAPTER_CONFIG entry; bytes needed, or 0: more than
 * room. */
size_t adapter_config_encode(const struct adapter_config *config, void *at, size_t room);
/* adapter_config_decode - with every bound checked.  LOOM_E_CORRUPT with a sentence. */
int adapter_config_decode(struct slice payload, struct adapter_config *ret, struct error *error);

struct adapter_entry {
    uint64_t index, term;
    enum adapter_type type;
    struct slice payload;
};

struct adapter_settings {
    uint16_t group;
    uint64_t self; /* this node's id */
    char address[ADAPTER_ADDRESS_BYTES];
    uint32_t election_ms, heartbeat_ms; /* the same on every node */
    uint32_t seed;
    uint32_t voters_min; /* no removal leaves fewer voters than that; 0: 3 */
};

/* What the log and the snapshot say at boot. */
struct adapter_boot {
    uint64_t current_term, vote;
    uint64_t snapshot_index, snapshot_term; /* 0: none */
    struct slice config;                    /* of the snapshot, as in the log */
    uint64_t config_index;
    uint64_t n_entries;                  /* after the snapshot, contiguous */
    const struct adapter_entry *entries; /* payloads needed for ADAPTER_CONFIG only */
    uint64_t commit; /* known to be committed, and applied by the recovery; 0: nothing is known */
};

/* What members say to each other.  Links carry them in order, per peer and group; what an earlier
 * connection of a peer still held is dropped.  peer: whom it goes to, or whom it came from - as
 * authenticated, never as the bytes say.  Flags are 0 or 1. */
enum adapter_kind {
    ADAPTER_APPEND = 1, /* leader: entries after (prev_index, prev_term), or a heartbeat */
    ADAPTER_APPEND_RESULT,
    ADAPTER_VOTE,
    ADAPTER_VOTE_RESULT,
    ADAPTER_INSTALL, /* leader: you need my snapshot.  Comes again and again while that is so: the
                      * file itself travels outside, once; see adapter_install() */
    ADAPTER_TIMEOUT_NOW /* leader: take over */
};
struct adapter_message {
    enum adapter_kind kind;
    uint64_t peer, term;
    union {
        struct adapter_append {
            uint64_t prev_index, prev_term, commit;
            uint32_t n;
            /* Going out: NULL, to be filled from the log: prev_index + 1 to prev_index + n, of
             * which the last may be in the same update.  May be cut into several messages, in
             * order.  Coming in: as sent, payloads good as long as the update. */
            const struct adapter_entry *entries;
        } append;
        struct adapter_append_result {
            uint64_t rejected, last_index;
        } append_result;
        struct adapter_vote {
            uint64_t last_index, last_term;
            uint8_t disrupt, pre_vote;
        } vote;
        struct adapter_vote_result {
            uint8_t granted, pre_vote;
        } vote_result;
        struct adapter_snapshot {
            uint64_t last_index, last_term, config_index;
            struct slice config;
        } install;
        struct adapter_timeout_now {
            uint64_t last_index, last_term;
        } timeout_now;
    };
};

/* What is to be done, in this order; valid until the next call of this adapter. */
struct adapter_update {
    bool meta; /* write LOG_META (term, vote) before a message of this or a later update is sent */
    uint64_t term, vote;
    size_t n_entries; /* append to the log; entries[0].index <= our last one voids from there on */
    const struct adapter_entry *entries;
    size_t n_messages; /* send, in order, once the last meta is durable; entries need not be */
    const struct adapter_message *messages;
    /* adapter_install(): accepted.  Forget the whole log and what is on its way to the disk, put
     * the snapshot in its place, load it, then adapter_installed(). */
    bool install;
    bool discarded;  /* adapter_install(), adapter_snapshot_taken(): not wanted, delete the file */
    bool state;      /* adapter_state() changed */
    bool config;     /* another configuration is committed: adapter_config_committed() */
    uint64_t commit; /* commit index: never goes back, never moves while a snapshot is installed */
    uint64_t deadline_ms; /* adapter_tick() then, or at once if it is past; UINT64_MAX: never */
};

struct raft_adapter;
int adapter_open(const struct adapter_settings *settings, struct raft_adapter **ret,
                 struct error *error);
void adapter_close(struct raft_adapter *adapter);

/* adapter_boot_config - the newest configuration of what was recovered; n is 0: there is none.
 * adapter_is_sole_voter - is self the only voter of it? */
int adapter_boot_config(const struct adapter_boot *boot, struct adapter_config *ret,
                        struct error *error);
bool adapter_is_sole_voter(const struct adapter_config *config, uint64_t self);

/* adapter_start - hand over what was recovered.  A node that is the only voter becomes leader at
 * once: its term must have been raised by one and made durable before (boot->current_term is that),
 * except when it is bootstrapped: one entry, a configuration of index 1 and term 1.  The update
 * then holds a barrier, the entry of its own term that makes it ready; write it like any other.
 * LOOM_E_CORRUPT: what was recovered cannot be the log of a group. */
int adapter_start(struct raft_adapter *adapter, const struct adapter_boot *boot, uint64_t now_ms,
                  struct adapter_update *ret, struct error *error);
/* adapter_submit - propose n entries (type, payload; index and term are filled in in
 * ret->entries). */
int adapter_submit(struct raft_adapter *adapter, const struct adapter_entry *entries, size_t n,
                   uint64_t now_ms, struct adapter_update *ret, struct error *error);
/* adapter_persisted - every entry up to index is durable and is still the one it was: the caller
 * keeps what is on its way to the disk in a queue, and cuts it where an update voids entries. */
int adapter_persisted(struct raft_adapter *adapter, uint64_t index, uint64_t now_ms,
                      struct adapter_update *ret, struct error *error);
/* adapter_tick - time has passed. */
int adapter_tick(struct raft_adapter *adapter, uint64_t now_ms, struct adapter_update *ret,
                 struct error *error);
/* adapter_postpone - right before a tick with the same time: a follower waits for its leader, and a
 * leader for its majority, for another election timeout.  Safety never rests on these timers
 * running out. */
void adapter_postpone(struct raft_adapter *adapter, uint64_t now_ms);
/* adapter_receive - a message came; not ADAPTER_INSTALL.  LOOM_E_INVALID: no member says such a
 * thing, close the link.  Late and repeated messages are welcome. */
int adapter_receive(struct raft_adapter *adapter, const struct adapter_message *message,
                    uint64_t now_ms, struct adapter_update *ret, struct error *error);
/* adapter_snapshot_taken - a snapshot up to (index, term), applied and durable, is safe on disk;
 * the engine forgets what is more than trailing entries before it, see adapter_first_index().
 * Discarded (0) when it is not newer than the last one or our log does not hold that entry; of
 * the last one said again, the engine still heeds trailing. */
int adapter_snapshot_taken(struct raft_adapter *adapter, uint64_t index, uint64_t term,
                           uint64_t trailing, struct slice config, uint64_t config_index,
                           uint64_t now_ms, struct adapter_update *ret, struct error *error);

/* adapter_install - the snapshot that message, a ADAPTER_INSTALL, spoke of is here, whole, verified
 * and durable.  Accepted or discarded, see the update; accepted, nothing commits, votes or
 * campaigns until adapter_installed(): load it quickly. */
int adapter_install(struct raft_adapter *adapter, const struct adapter_message *message,
                    uint64_t now_ms, struct adapter_update *ret, struct error *error);
int adapter_installed(struct raft_adapter *adapter, uint64_t now_ms, struct adapter_update *ret,
                      struct error *error);
bool adapter_installing(const struct raft_adapter *adapter); /* between those two */

/* adapter_change - the leader changes who belongs to the group: one member and one step at a time.
 *   ADAPTER_ADD       (id, address) becomes a standby: it gets the log, and has no vote
 *   ADAPTER_CATCH_UP  see how fast a standby follows; adapter_catch_up() tells
 *   ADAPTER_PROMOTE   a standby that has caught up becomes a voter
 *   ADAPTER_REMOVE    not ourselves: adapter_transfer() first.  It is never told; tell it
 * LOOM_E_STATE, LOOM_E_BUSY, LOOM_E_INVALID, LOOM_E_LIMIT, each with a sentence. */
enum adapter_change { ADAPTER_ADD, ADAPTER_CATCH_UP, ADAPTER_PROMOTE, ADAPTER_REMOVE };
int adapter_change(struct raft_adapter *adapter, enum adapter_change change,
                   const struct adapter_member *member, uint64_t now_ms, struct adapter_update *ret,
                   struct error *error);
enum adapter_catch_up {
    ADAPTER_CATCH_NONE,
    ADAPTER_CATCH_RUNNING,
    ADAPTER_CATCH_ABORTED,
    ADAPTER_CATCH_FINISHED
};
enum adapter_catch_up adapter_catch_up(const struct raft_adapter *adapter, uint64_t id);

/* adapter_transfer - hand leadership to a voter (0: the most up to date).  Proposals are refused
 * until it leads, or the attempt is given up after an election timeout or two;
 * adapter_transferring() tells.  LOOM_E_STATE: there is no such voter. */
int adapter_transfer(struct raft_adapter *adapter, uint64_t id, uint64_t now_ms,
                     struct adapter_update *ret, struct error *error);
bool adapter_transferring(const struct raft_adapter *adapter);

enum adapter_state adapter_state(const struct raft_adapter *adapter);
uint64_t adapter_term(const struct raft_adapter *adapter);
uint64_t adapter_commit(const struct raft_adapter *adapter);
uint64_t adapter_last_index(const struct raft_adapter *adapter);
/* adapter_first_index - the engine may ask for any entry from this one on: keep them. */
uint64_t adapter_first_index(const struct raft_adapter *adapter);
/* adapter_persisted_index - what has been reported; its distance to the last one shows a slow
 * disk. */
uint64_t adapter_persisted_index(const struct raft_adapter *adapter);
uint64_t
adapter_leader(const struct raft_adapter *adapter); /* a hint: may be out of date; 0: unknown */
/* adapter_match - what a member is known to have, on disk; 0: nothing known, or we do not lead. */
uint64_t adapter_match(const struct raft_adapter *adapter, uint64_t id);
/* adapter_config_now - the one in force, committed or not. */
void adapter_config_now(const struct raft_adapter *adapter, struct adapter_config *ret);
/* adapter_config_committed - the newest that was committed at or before index: what a snapshot up
 * to there needs.  Returns its own index, 0: none.  ret is good until the next call of this
 * adapter. */
uint64_t adapter_config_committed(const struct raft_adapter *adapter, uint64_t index,
                                  struct slice *ret);
/* adapter_ready - it leads, and has committed an entry of its own term: reads, changes may go
 * on. */
bool adapter_ready(const struct raft_adapter *adapter);

#endif
