/* gate.h - the one door to the consensus engine: libraft 0.22.1, driven through raft_step().
 *
 * The engine is a pure function of events: it reads no clock, no disk and no socket.  What happened
 * goes in (an entry is proposed, a message came, something is durable now, time has passed), what
 * is to be done comes out (struct gate_update).  Nothing else includes raft.h.
 *
 * The packaged engine is built without its assertions, and legal but late messages can crash or
 * corrupt it.  The gate checks everything before the engine sees it, and corrects what the engine
 * says; each guard is described where it stands, in gate_*.c.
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
#ifndef CORE_REPLICA_GATE_H
#define CORE_REPLICA_GATE_H

#include "core/base/bytes.h"
#include "core/base/error.h"

#define GATE_ADDRESS_BYTES 128
#define GATE_MEMBERS_MAX 32
#define GATE_ENTRIES_MAX 4096u /* of one call or message */

enum gate_role { GATE_STANDBY, GATE_VOTER };
enum gate_state { GATE_FOLLOWER, GATE_CANDIDATE, GATE_LEADER };
enum gate_type { GATE_COMMAND = 1, GATE_BARRIER = 2, GATE_CONFIG = 3 }; /* as the log keeps them */

struct gate_member {
    uint64_t id; /* not 0 */
    enum gate_role role;
    char address[GATE_ADDRESS_BYTES]; /* a stable name, never an IP address */
};
struct gate_config {
    uint32_t n;
    struct gate_member members[GATE_MEMBERS_MAX];
};
/* gate_config_encode - the payload of a GATE_CONFIG entry; bytes needed, or 0: more than room. */
size_t gate_config_encode(const struct gate_config *config, void *at, size_t room);
/* gate_config_decode - with every bound checked.  LOOM_E_CORRUPT with a sentence. */
int gate_config_decode(struct slice payload, struct gate_config *ret, struct error *error);

struct gate_entry {
    uint64_t index, term;
    enum gate_type type;
    struct slice payload;
};

struct gate_settings {
    uint16_t group;
    uint64_t self; /* this node's id */
    char address[GATE_ADDRESS_BYTES];
    uint32_t election_ms, heartbeat_ms; /* the same on every node */
    uint32_t seed;
    uint32_t voters_min; /* no removal leaves fewer voters than that; 0: 3 */
};

/* What the log and the snapshot say at boot. */
struct gate_boot {
    uint64_t current_term, vote;
    uint64_t snapshot_index, snapshot_term; /* 0: none */
    struct slice config;                    /* of the snapshot, as in the log */
    uint64_t config_index;
    uint64_t n_entries;               /* after the snapshot, contiguous */
    const struct gate_entry *entries; /* payloads needed for GATE_CONFIG only */
};

/* What members say to each other.  Links carry them in order, per peer and group; what an earlier
 * connection of a peer still held is dropped.  peer: whom it goes to, or whom it came from - as
 * authenticated, never as the bytes say.  Flags are 0 or 1. */
enum gate_kind {
    GATE_APPEND = 1, /* leader: entries after (prev_index, prev_term), or a heartbeat */
    GATE_APPEND_RESULT,
    GATE_VOTE,
    GATE_VOTE_RESULT,
    GATE_INSTALL, /* leader: you need my snapshot.  Comes again and again while that is so: the file
                   * itself travels outside, once; see gate_install() */
    GATE_TIMEOUT_NOW /* leader: take over */
};
struct gate_message {
    enum gate_kind kind;
    uint64_t peer, term;
    union {
        struct gate_append {
            uint64_t prev_index, prev_term, commit;
            uint32_t n;
            /* Going out: NULL, to be filled from the log: prev_index + 1 to prev_index + n, of
             * which the last may be in the same update.  May be cut into several messages, in
             * order.  Coming in: as sent, payloads good as long as the update. */
            const struct gate_entry *entries;
        } append;
        struct gate_append_result {
            uint64_t rejected, last_index;
        } append_result;
        struct gate_vote {
            uint64_t last_index, last_term;
            uint8_t disrupt, pre_vote;
        } vote;
        struct gate_vote_result {
            uint8_t granted, pre_vote;
        } vote_result;
        struct gate_snapshot {
            uint64_t last_index, last_term, config_index;
            struct slice config;
        } install;
        struct gate_timeout_now {
            uint64_t last_index, last_term;
        } timeout_now;
    };
};

/* What is to be done, in this order; valid until the next call of this gate. */
struct gate_update {
    bool meta; /* write LOG_META (term, vote) before a message of this or a later update is sent */
    uint64_t term, vote;
    size_t n_entries; /* append to the log; entries[0].index <= our last one voids from there on */
    const struct gate_entry *entries;
    size_t n_messages; /* send, in order, once the last meta is durable; entries need not be */
    const struct gate_message *messages;
    bool install;   /* gate_install(): accepted.  Forget the whole log and what is on its way to the
                     * disk, put the snapshot in its place, load it, then gate_installed() */
    bool discarded; /* gate_install(), gate_snapshot_taken(): not wanted, delete the file */
    bool state;     /* gate_state() changed */
    bool config;    /* another configuration is committed: gate_config_committed() */
    uint64_t commit; /* commit index: never goes back, never moves while a snapshot is installed */
    uint64_t deadline_ms; /* call gate_tick() then; UINT64_MAX: nothing to wait for */
};

/* How often a guard stepped in. */
struct gate_counts {
    uint64_t dropped; /* messages that came too late, or from a second leader */
    uint64_t trimmed; /* appends that began before the snapshot */
    uint64_t split;   /* appends with a configuration in the middle */
    uint64_t patched; /* replies to an old term, in which the engine had left garbage */
    uint64_t clamped; /* rejections of what had been accepted */
    uint64_t soothed; /* votes asked for with a permission that was used up */
};

struct gate;
int gate_open(const struct gate_settings *settings, struct gate **ret, struct error *error);
void gate_close(struct gate *gate);

/* gate_boot_config - the newest configuration of what was recovered; n is 0: there is none.
 * gate_config_alone - is self the only voter of it? */
int gate_boot_config(const struct gate_boot *boot, struct gate_config *ret, struct error *error);
bool gate_config_alone(const struct gate_config *config, uint64_t self);

/* gate_start - hand over what was recovered.  A node that is the only voter becomes leader at once:
 * its term must have been raised by one and made durable before (boot->current_term is that),
 * except when it is bootstrapped: one entry, a configuration of index 1 and term 1.  The update
 * then holds a barrier, the entry of its own term that makes it ready; write it like any other.
 * LOOM_E_CORRUPT: what was recovered cannot be the log of a group. */
int gate_start(struct gate *gate, const struct gate_boot *boot, uint64_t now_ms,
               struct gate_update *ret, struct error *error);
/* gate_submit - propose n entries (type, payload; index and term are filled in in ret->entries). */
int gate_submit(struct gate *gate, const struct gate_entry *entries, size_t n, uint64_t now_ms,
                struct gate_update *ret, struct error *error);
/* gate_persisted - every entry up to index is durable and is still the one it was: the caller keeps
 * what is on its way to the disk in a queue, and cuts it where an update voids entries. */
int gate_persisted(struct gate *gate, uint64_t index, uint64_t now_ms, struct gate_update *ret,
                   struct error *error);
/* gate_tick - time has passed. */
int gate_tick(struct gate *gate, uint64_t now_ms, struct gate_update *ret, struct error *error);
/* gate_receive - a message came; not GATE_INSTALL.  LOOM_E_INVALID: no member says such a thing,
 * close the link.  Late and repeated messages are welcome. */
int gate_receive(struct gate *gate, const struct gate_message *message, uint64_t now_ms,
                 struct gate_update *ret, struct error *error);
/* gate_snapshot_taken - a snapshot up to (index, term), applied and durable, is safe on disk; the
 * engine forgets what is more than trailing entries before it, see gate_first_index().  Discarded
 * (0) when it is not newer than the last one or our log does not hold that entry. */
int gate_snapshot_taken(struct gate *gate, uint64_t index, uint64_t term, uint64_t trailing,
                        struct slice config, uint64_t config_index, uint64_t now_ms,
                        struct gate_update *ret, struct error *error);

/* gate_install - the snapshot that message, a GATE_INSTALL, spoke of is here, whole, verified and
 * durable.  Accepted or discarded, see the update; accepted, nothing commits, votes or campaigns
 * until gate_installed(): load it quickly. */
int gate_install(struct gate *gate, const struct gate_message *message, uint64_t now_ms,
                 struct gate_update *ret, struct error *error);
int gate_installed(struct gate *gate, uint64_t now_ms, struct gate_update *ret,
                   struct error *error);
bool gate_installing(const struct gate *gate); /* between those two */

/* gate_change - the leader changes who belongs to the group: one member and one step at a time.
 *   GATE_ADD       (id, address) becomes a standby: it gets the log, and has no vote
 *   GATE_CATCH_UP  see how fast a standby follows; gate_catch_up() tells
 *   GATE_PROMOTE   a standby that has caught up becomes a voter
 *   GATE_REMOVE    not ourselves: gate_transfer() first.  It is never told; tell it
 * LOOM_E_STATE, LOOM_E_BUSY, LOOM_E_INVALID, LOOM_E_LIMIT, each with a sentence. */
enum gate_change { GATE_ADD, GATE_CATCH_UP, GATE_PROMOTE, GATE_REMOVE };
int gate_change(struct gate *gate, enum gate_change change, const struct gate_member *member,
                uint64_t now_ms, struct gate_update *ret, struct error *error);
enum gate_catch_up { GATE_CATCH_NONE, GATE_CATCH_RUNNING, GATE_CATCH_ABORTED, GATE_CATCH_FINISHED };
enum gate_catch_up gate_catch_up(const struct gate *gate, uint64_t id);

/* gate_transfer - hand leadership to a voter (0: whoever is closest).  Proposals are refused until
 * it leads, or the attempt is given up after an election timeout or two; gate_transferring() tells.
 * LOOM_E_STATE: there is no such voter. */
int gate_transfer(struct gate *gate, uint64_t id, uint64_t now_ms, struct gate_update *ret,
                  struct error *error);
bool gate_transferring(const struct gate *gate);

enum gate_state gate_state(const struct gate *gate);
uint64_t gate_term(const struct gate *gate);
uint64_t gate_commit(const struct gate *gate);
uint64_t gate_last_index(const struct gate *gate);
/* gate_first_index - the engine may ask for any entry from this one on: keep them. */
uint64_t gate_first_index(const struct gate *gate);
/* gate_persisted_index - what has been reported; its distance to the last one shows a slow disk. */
uint64_t gate_persisted_index(const struct gate *gate);
uint64_t gate_leader(const struct gate *gate); /* a hint: may be out of date; 0: unknown */
/* gate_match - what a member is known to have, on disk; 0: nothing known, or we do not lead. */
uint64_t gate_match(const struct gate *gate, uint64_t id);
/* gate_config_now - the one in force, committed or not. */
void gate_config_now(const struct gate *gate, struct gate_config *ret);
/* gate_config_committed - the newest that was committed at or before index: what a snapshot up to
 * there needs.  Returns its own index, 0: none.  ret is good until the next call of this gate. */
uint64_t gate_config_committed(const struct gate *gate, uint64_t index, struct slice *ret);
const struct gate_counts *gate_counts(const struct gate *gate);
/* gate_ready - it leads, and has committed an entry of its own term: reads, changes may go on. */
bool gate_ready(const struct gate *gate);

#endif
