/* gate_private.h - what the files of the gate share.  Nobody else includes it, or raft.h.
 *
 *   gate.c           open, start, submit, persisted, tick, and what can be asked
 *   gate_change.c    members join, are promoted and leave; leadership is handed over
 *   gate_config.c    configurations: their bytes, and which one held at which index
 *   gate_receive.c   messages: what is believed, and how it reaches the engine
 *   gate_snapshot.c  snapshots taken here, snapshots that come from the leader
 *   gate_step.c      one event through the engine, and what comes out of it
 *
 * A call of gate.h is gate_begin(), any number of gate_step(), gate_finish(): the engine says what
 * is to be done per step, and forgets it at the next; the gate gathers all of it into one update.
 */
#ifndef CORE_REPLICA_GATE_PRIVATE_H
#define CORE_REPLICA_GATE_PRIVATE_H

#include <raft.h>

#include "core/replica/gate.h"

#if RAFT_VERSION_NUMBER != 2201
#error                                                                                             \
    "gate*.c is written for libraft 0.22.1 and no other: every guard depends on how that version \
behaves and on who frees what in it. Install libraft-dev 0.22.1, or go through each guard again."
#endif
#define GATE_RAFT_VERSION 2201

#define GATE_INSTALL_MS 5000u   /* then the engine says again who needs a snapshot */
#define GATE_CATCH_UP_MS 60000u /* one round of a standby that is to become a voter */

/* Every configuration in the log after the one of the last snapshot, and that one: what the engine
 * is told when a configuration is committed, and what a snapshot needs at its index.  A truncated
 * log takes its configurations with it. */
struct gate_history {
    struct gate_history_item {
        uint64_t index;
        size_t bytes;
        char *payload;
    } *items;
    size_t n, room;
    size_t n_committed; /* so many of them, from the oldest: the engine knows */
};

/* The most a configuration can need. */
#define GATE_CONFIG_BYTES ((9u + GATE_MEMBERS_MAX * (8u + GATE_ADDRESS_BYTES + 1u) + 7u) & ~7u)

struct gate {
    struct raft raft;
    struct gate_settings settings;
    struct gate_history history;

    uint64_t now_ms;      /* the latest we were told */
    uint64_t commit;      /* never goes back, unlike the engine's */
    uint64_t ready_index; /* an entry of ready_term, our own: committed, it makes us ready */
    uint64_t ready_term;
    bool started, led;   /* led: became leader since gate_begin() */
    struct error broken; /* code 0: it is not */
    struct gate_counts counts;

    uint64_t disrupt_term;   /* a TimeoutNow allowed us to disturb the leader of the term before */
    uint64_t transfer_to;    /* 0: no handing over.  Else proposals are refused */
    uint64_t transfer_until; /* when to give up, until the engine has begun */
    bool transfer_begun;     /* the engine has, and watches the time itself */
    uint64_t caught_up;      /* a standby that had nothing left to catch up with, in ready_term */
    struct raft_snapshot_metadata installing; /* what the engine wants back from gate_installed() */
    char config_bytes[GATE_CONFIG_BYTES];     /* the configuration that is being proposed */

    /* The update under way.  The arrays are kept from call to call. */
    unsigned flags; /* RAFT_UPDATE_* of the last step; 0: the engine failed */
    bool meta, state, config, install, discarded;
    bool stale;    /* what is being received is of an old term */
    bool rejected; /* the engine did not take what was received */
    struct gate_message *messages;
    size_t n_messages, messages_room;
    struct gate_entry *entries;
    size_t n_entries, entries_room;
    struct raft_entry *raw; /* what goes to the engine */
    size_t raw_room;
};

/* gate_begin - a call begins: the last update is over.  Time never goes back. */
int gate_begin(struct gate *gate, uint64_t now_ms, struct error *error);
/* gate_step - one event through the engine; what it says is gathered.  An error breaks the gate. */
int gate_step(struct gate *gate, struct raft_event *event, struct error *error);
/* gate_propose - step n entries of the current term into our own log, we lead. */
int gate_propose(struct gate *gate, const struct gate_entry *entries, size_t n,
                 struct error *error);
/* gate_tell - we lead, and have just proposed what comes after entry before. */
void gate_tell(struct gate *gate, uint64_t before);
/* gate_follow - the commit index, and the configurations that are committed with it. */
int gate_follow(struct gate *gate, struct error *error);
/* gate_finish - what follows from what was stepped; then hand out the update. */
int gate_finish(struct gate *gate, struct gate_update *ret, struct error *error);
/* gate_advance_transfer - hand over as soon as the other one has everything. */
int gate_advance_transfer(struct gate *gate, struct error *error);
/* gate_break - the engine cannot be trusted from here on. */
int gate_break(struct gate *gate, int code, struct error *error, const char *what);
/* gate_reserve - room for n more entries in the update, and for n to the engine. */
int gate_reserve(struct gate *gate, size_t n);

/* gate_term_at - of the entry at index, or of the snapshot that ends there; 0: not known here. */
uint64_t gate_term_at(const struct gate *gate, uint64_t index);
/* gate_server - a member of the configuration in force, committed or not; NULL: it is none. */
const struct raft_server *gate_server(const struct gate *gate, uint64_t id);
/* gate_last - raft_last_index() of a gate that is only read. */
static inline uint64_t gate_last(const struct gate *gate)
{
    return raft_last_index((struct raft *)&gate->raft);
}
/* gate_no_sender, gate_bad_term - why nobody says so, or NULL; gate_second_leader - we lead in this
 * very term: it is forged, or two nodes have one id. */
const char *gate_no_sender(const struct gate *gate, const struct gate_message *message);
const char *gate_bad_term(const struct gate *gate, uint64_t term);
bool gate_second_leader(const struct gate *gate, const struct gate_message *message);

int gate_history_add(struct gate *gate, uint64_t index, struct slice payload);
/* From index on, all of it: the log was truncated there. */
void gate_history_truncate(struct gate *gate, uint64_t index);
/* Before the one that holds at index: a snapshot was taken there. */
void gate_history_forget(struct gate *gate, uint64_t index);
void gate_history_clear(struct gate *gate);
/* The newest at or before index; NULL: none. */
const struct gate_history_item *gate_history_at(const struct gate *gate, uint64_t index);
/* gate_config_raft - the same for the engine, which will own it. */
int gate_config_raft(struct slice payload, struct raft_configuration *ret, struct error *error);

#endif
