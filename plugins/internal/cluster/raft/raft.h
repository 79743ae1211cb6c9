/* This header is the only interface to the Raft engine. A struct raft is one member of one Raft
 * group.
 *
 * The engine is a pure function of events. It uses no clock, disk or socket. The caller passes in
 * an event: a proposal, a received message, newly durable entries, or the passage of time. The
 * engine returns the actions to take in a struct raft_update.
 *
 * The files that engine.h lists implement this interface.
 *
 * The engine stores the terms of entries but not their payloads. Configuration entries are the
 * exception.
 *
 * Thread: The caller must hold the group's mutex. Times are milliseconds of a monotonic clock and
 * must be read for each call. A time that was read before the leader wrote its message would
 * shorten the election timer on which leases rely.
 *
 * Errors: After the following errors nothing has changed. Any other error means that the engine is
 * broken, and the caller must stop the node.
 * - LOOM_E_BUSY: Try again later. A leadership transfer or a membership change is in progress, or
 *   too many entries are in flight.
 * - LOOM_E_STATE: This node is not the leader, or a precondition of the request does not hold.
 * - LOOM_E_INVALID: The message or member is invalid. */
#ifndef PLUGINS_INTERNAL_CLUSTER_RAFT_RAFT_H
#define PLUGINS_INTERNAL_CLUSTER_RAFT_RAFT_H

#include "plugins/internal/common/peer_messages.h"
#include "plugins/internal/wal/records/raft_config.h"

#define RAFT_ENTRIES_MAX 4096u /* Maximum number of entries in one call or message. */

enum raft_state { RAFT_FOLLOWER, RAFT_CANDIDATE, RAFT_LEADER };

struct raft_entry {
    uint64_t index, term;
    enum raft_entry_type type;
    struct loom_slice payload;
};

struct raft_settings {
    uint16_t group;
    uint64_t self; /* Id of this node. */
    char address[RAFT_ADDRESS_BYTES];
    /* Election timeout and heartbeat interval. They must be equal on all nodes. */
    uint32_t election_ms, heartbeat_ms;
    uint32_t seed;
    /* A removal that would leave fewer voters than this is refused. 0 selects the default of 3. */
    uint32_t voters_min;
    /* True if this node has never dropped a log of the group. It may then vote before it has
     * received a configuration that lists it. */
    bool has_never_left;
};

/* raft_boot is the persistent state that was recovered from the WAL and the snapshot. */
struct raft_boot {
    uint64_t current_term, vote;
    /* Last entry included in the snapshot, or 0 without a snapshot. */
    uint64_t snapshot_index, snapshot_term;
    struct loom_slice config; /* The snapshot's configuration, encoded as in the log. */
    uint64_t config_index;
    uint64_t n_entries; /* Number of entries after the snapshot. They are contiguous. */
    const struct raft_entry *entries; /* Only RAFT_CONFIG entries need their payloads. */
    /* Highest index that is known to be committed and that recovery has applied, or 0 if
     * unknown. */
    uint64_t commit;
};

/* These are the kinds of Raft messages. Links deliver them in order for each peer and group.
 * Messages that were still queued on an earlier connection to the peer are dropped.
 *
 * raft_message.peer is the receiver of an outgoing message or the sender of an incoming message.
 * The sender is the authenticated peer of the link and is never taken from the message bytes. Flags
 * are 0 or 1. */
struct raft_message {
    enum raft_message_kind kind;
    uint64_t peer, term;
    union {
        struct raft_append {
            uint64_t prev_index, prev_term, commit;
            uint32_t n;
            /* In an outgoing message this is NULL. The caller takes entries prev_index + 1 to
             * prev_index + n from the log, and the last of them may be in the same update. The
             * caller may split the message into several and must send them in order. In an incoming
             * message these are the entries as sent. Their payloads must remain valid as long as
             * the update. */
            const struct raft_entry *entries;
        } append;
        struct raft_append_result {
            /* rejected is the prev_index of a rejected AppendEntries, or 0 on success. last_index
             * is the last index that matches the leader's log or, after a rejection, that may match
             * it. */
            uint64_t rejected, last_index;
        } append_result;
        struct raft_vote {
            uint64_t last_index, last_term;
            /* disrupt is set during a leadership transfer. The receiver then votes even if it has a
             * live leader. */
            uint8_t disrupt, pre_vote;
        } vote;
        struct raft_vote_result {
            uint8_t granted, pre_vote;
        } vote_result;
        struct raft_snapshot {
            uint64_t last_index, last_term, config_index;
            struct loom_slice config;
        } install;
        struct raft_timeout_now {
            uint64_t last_index, last_term;
        } timeout_now;
    };
};

/* raft_has_first_entry() returns true for an AppendEntries message that begins the log. */
static inline bool raft_has_first_entry(const struct raft_message *message)
{
    return message->kind == RAFT_APPEND && message->append.prev_index == 0 && message->append.n > 0;
}

/* raft_update lists the actions that the caller must take, in the order of its members. It is valid
 * until the next call to the same engine. */
struct raft_update {
    /* If true, write term and vote to the WAL (WAL_META) before sending any message of this or a
     * later update. */
    bool meta;
    uint64_t term, vote;
    /* Entries to append to the log. If entries[0].index is not beyond the last index, they
     * overwrite the log from that index on. */
    size_t n_entries;
    const struct raft_entry *entries;
    /* Messages to send in order once the last term and vote are durable. The entries need not be
     * durable yet. */
    size_t n_messages;
    const struct raft_message *messages;
    /* True if raft_install() accepted the snapshot. The caller must discard the whole log,
     * including entries that are being written, replace it with the snapshot, load the snapshot,
     * and call raft_installed(). */
    bool install;
    /* True if raft_install() or raft_snapshot_taken() does not need the snapshot. The caller
     * deletes the file. */
    bool discarded;
    bool state;  /* True if the result of raft_state() has changed. */
    bool config; /* True if a new configuration is committed. See raft_config_committed(). */
    /* The commit index. It never decreases, and it does not change while a snapshot is being
     * installed. */
    uint64_t commit;
    /* Time at which to call raft_tick(), possibly in the past. UINT64_MAX means that no tick is
     * needed. */
    uint64_t deadline_ms;
};

struct raft;
int raft_open(const struct raft_settings *settings, struct raft **ret, struct error *error);
void raft_close(struct raft *raft);

/* raft_boot_config() finds the newest configuration in the recovered state. It sets ret->n to 0 if
 * there is none. raft_is_sole_voter() returns true if self is the only voter in config. */
int raft_boot_config(const struct raft_boot *boot, struct raft_config *ret, struct error *error);
bool raft_is_sole_voter(const struct raft_config *config, uint64_t self);

/* raft_start() starts the engine from the recovered state. It returns LOOM_E_CORRUPT if that state
 * is not a valid Raft log.
 *
 * A node that is the only voter becomes leader immediately. The caller must first have incremented
 * its term and made it durable, and boot->current_term is that new term. The exception is a newly
 * bootstrapped log, which holds only a configuration at index 1 and term 1. After an increment, the
 * update contains a barrier, the no-op entry of the new term that makes the leader ready. The
 * caller writes it like any other entry. */
int raft_start(struct raft *raft, const struct raft_boot *boot, uint64_t now_ms,
               struct raft_update *ret, struct error *error);
/* raft_submit() proposes n entries, of which the caller sets type and payload. ret->entries returns
 * them with their index and term. */
int raft_submit(struct raft *raft, const struct raft_entry *entries, size_t n, uint64_t now_ms,
                struct raft_update *ret, struct error *error);
/* raft_persisted() reports that all entries up to index are durable and have not been overwritten
 * since. To ensure this, the caller queues the entries that are being written and truncates that
 * queue when an update overwrites entries. */
int raft_persisted(struct raft *raft, uint64_t index, uint64_t now_ms, struct raft_update *ret,
                   struct error *error);
/* raft_tick() runs the election and heartbeat timers. */
int raft_tick(struct raft *raft, uint64_t now_ms, struct raft_update *ret, struct error *error);
/* raft_hurry() makes a leader send its heartbeats now. A voter that knows no leader starts a
 * pre-vote now, unless it is already a candidate. */
int raft_hurry(struct raft *raft, uint64_t now_ms, struct raft_update *ret, struct error *error);
/* raft_learn_commit() reports that the entry (index, term) is committed. It changes nothing on a
 * leader, or if the log lacks that entry. */
int raft_learn_commit(struct raft *raft, uint64_t index, uint64_t term, uint64_t now_ms,
                      struct raft_update *ret, struct error *error);
/* raft_receive() processes a message of any kind except RAFT_INSTALL. Late and duplicate messages
 * are harmless. LOOM_E_INVALID means that no correct member could have sent the message, and the
 * caller must close the link. */
int raft_receive(struct raft *raft, const struct raft_message *message, uint64_t now_ms,
                 struct raft_update *ret, struct error *error);
/* raft_snapshot_taken() reports that a snapshot up to the applied and durable entry (index, term)
 * is safely on disk. The engine then discards all but the last `trailing` entries up to index (see
 * raft_first_index()).
 *
 * If the snapshot is not newer than the previous snapshot, or the log lacks that entry, the call
 * returns 0 and sets ret->discarded. If the previous snapshot is reported again, the new value of
 * trailing still takes effect. */
int raft_snapshot_taken(struct raft *raft, uint64_t index, uint64_t term, uint64_t trailing,
                        struct loom_slice config, uint64_t config_index, uint64_t now_ms,
                        struct raft_update *ret, struct error *error);

/* raft_install() reports that the snapshot announced by a RAFT_INSTALL message has arrived and is
 * complete, verified and durable. The update shows whether the engine accepts or discards it. After
 * accepting it, the engine does not commit, vote or start an election until raft_installed() is
 * called, so the caller should load the snapshot quickly. */
int raft_install(struct raft *raft, const struct raft_message *message, uint64_t now_ms,
                 struct raft_update *ret, struct error *error);
int raft_installed(struct raft *raft, uint64_t now_ms, struct raft_update *ret,
                   struct error *error);
/* raft_installing() returns true between an accepted raft_install() and raft_installed(). */
bool raft_installing(const struct raft *raft);

/* raft_change() performs one step of a membership change for one member. Only the leader may call
 * it.
 * - RAFT_ADD adds (id, address) as a learner, which receives the log but has no vote.
 * - RAFT_CATCH_UP starts to measure how fast a learner catches up. raft_catch_up() returns the
 *   result.
 * - RAFT_PROMOTE makes a learner that has caught up a voter.
 * - RAFT_REMOVE removes another member. A leader must call raft_transfer() before it can be
 *   removed. The engine does not notify the removed member, so the caller must.
 * Errors: LOOM_E_STATE, LOOM_E_BUSY, LOOM_E_INVALID or LOOM_E_LIMIT, each with a message. */
enum raft_change { RAFT_ADD, RAFT_CATCH_UP, RAFT_PROMOTE, RAFT_REMOVE };
int raft_change(struct raft *raft, enum raft_change change, const struct raft_member *member,
                uint64_t now_ms, struct raft_update *ret, struct error *error);
enum raft_catch_up {
    RAFT_CATCH_UP_NONE,
    RAFT_CATCH_UP_RUNNING,
    RAFT_CATCH_UP_ABORTED,
    RAFT_CATCH_UP_FINISHED
};
enum raft_catch_up raft_catch_up(const struct raft *raft, uint64_t id);

/* raft_transfer() starts a leadership transfer to the voter id. An id of 0 selects the most
 * up-to-date voter. Proposals are refused until the target is leader, or until the transfer times
 * out after one or two election timeouts. raft_transferring() returns true meanwhile. LOOM_E_STATE
 * means that no such voter exists. */
int raft_transfer(struct raft *raft, uint64_t id, uint64_t now_ms, struct raft_update *ret,
                  struct error *error);
bool raft_transferring(const struct raft *raft);

enum raft_state raft_state(const struct raft *raft);
uint64_t raft_term(const struct raft *raft);
uint64_t raft_commit_index(const struct raft *raft);
uint64_t raft_last_index(const struct raft *raft);
/* raft_first_index() returns the oldest index that the engine may still need to send. The caller
 * must keep all entries from that index on. */
uint64_t raft_first_index(const struct raft *raft);
/* raft_persisted_index() returns the last index reported as durable. A large distance to the last
 * index of the log indicates a slow disk. */
uint64_t raft_persisted_index(const struct raft *raft);
/* raft_leader() returns the leader's node id, or 0 if it is unknown. The result is a hint and may
 * be out of date. */
uint64_t raft_leader(const struct raft *raft);
/* raft_match_index() returns the highest index that a member is known to have on disk. It returns 0
 * if that is unknown or this node is not the leader. */
uint64_t raft_match_index(const struct raft *raft, uint64_t id);
/* raft_config_latest() returns the newest configuration in the log, which is in effect even before
 * it is committed. */
void raft_config_latest(const struct raft *raft, struct raft_config *ret);
/* raft_config_committed() finds the newest committed configuration at or before index, which a
 * snapshot up to that index must contain. It returns the index of that configuration, or 0 if there
 * is none. *ret is valid until the next call to the same engine. */
uint64_t raft_config_committed(const struct raft *raft, uint64_t index, struct loom_slice *ret);
/* raft_ready() returns true if this node is the leader and has committed an entry of its own term.
 * Only then may it serve reads and change the membership. */
bool raft_ready(const struct raft *raft);

/* raft_next_beat_ms() returns the first time after after_ms at which a timer of node `self` with
 * this interval expires. The heartbeats of all groups of a node thus share packets. Each node has
 * its own phase, as it would have on a machine of its own. */
static inline uint64_t raft_next_beat_ms(uint64_t self, uint64_t after_ms, uint64_t interval_ms)
{
    return after_ms + interval_ms - (after_ms + (uint32_t)self) % interval_ms;
}

#endif
