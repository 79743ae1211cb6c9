/* adapter_private.h - adapter.h by libraft 0.22.1.  No file outside this folder includes raft.h.
 *
 * The packaged engine is built without its assertions, and legal but late messages can crash or
 * corrupt it.  The adapter checks everything before the engine sees it, and corrects what the
 * engine says; each guard is described where it stands.
 *
 *   adapter.c           open, start, submit, persisted, tick, and what can be asked
 *   adapter_change.c    members join, are promoted and leave; leadership is handed over
 *   adapter_history.c   configurations: which one held at which index
 *   adapter_receive.c   messages: what is believed, and how it reaches the engine
 *   adapter_snapshot.c  snapshots taken here, snapshots that come from the leader
 *   adapter_step.c      one event through the engine, and what comes out of it
 *
 * A call of adapter.h is adapter_begin(), any number of adapter_step(), adapter_finish(): the
 * engine says what is to be done per step, and forgets it at the next; the adapter gathers all of
 * it into one update.
 */
#ifndef CORE_REPLICA_RAFT_LIBRAFT_ADAPTER_PRIVATE_H
#define CORE_REPLICA_RAFT_LIBRAFT_ADAPTER_PRIVATE_H

#include <raft.h>

#define ENGINE(name) libraft_##name
#include "core/replica/raft/libraft/names.h"
#include "core/replica/raft/valid.h"

#if RAFT_VERSION_NUMBER != 2201
#error                                                                                             \
    "this folder is written for libraft 0.22.1 and no other: each guard rests on how that version \
behaves and on who frees what in it. Install libraft-dev 0.22.1, or go through each guard again."
#endif
#define ADAPTER_RAFT_VERSION 2201

#define ADAPTER_INSTALL_MS 5000u   /* then the engine says again who needs a snapshot */
#define ADAPTER_CATCH_UP_MS 60000u /* one round of a standby that is to become a voter */

/* Every configuration in the log after the one of the last snapshot, and that one: what the engine
 * is told when a configuration is committed, and what a snapshot needs at its index.  A truncated
 * log takes its configurations with it. */
struct adapter_history {
    struct adapter_history_item {
        uint64_t index;
        size_t bytes;
        char *payload;
    } *items;
    size_t n, room;
    size_t n_committed; /* so many of them, from the oldest: the engine knows */
};

/* The most a configuration can need. */
#define ADAPTER_CONFIG_BYTES                                                                       \
    ((9u + ADAPTER_MEMBERS_MAX * (8u + ADAPTER_ADDRESS_BYTES + 1u) + 7u) & ~7u)

struct raft_adapter {
    struct raft raft;
    struct adapter_settings settings;
    struct adapter_history history;

    uint64_t now_ms;      /* the latest we were told */
    uint64_t commit;      /* never goes back, unlike the engine's */
    uint64_t ready_index; /* an entry of ready_term, our own: committed, it makes us ready */
    uint64_t ready_term;
    bool started, led;   /* led: became leader since adapter_begin() */
    struct error broken; /* code 0: it is not */
    struct adapter_counts counts;

    uint64_t disrupt_term;   /* a TimeoutNow allowed us to disturb the leader of the term before */
    uint64_t transfer_to;    /* 0: no handing over.  Else proposals are refused */
    uint64_t transfer_until; /* when to give up, until the engine has begun */
    bool transfer_begun;     /* the engine has, and watches the time itself */
    uint64_t caught_up;      /* a standby that had nothing left to catch up with, in ready_term */
    struct raft_snapshot_metadata installing; /* given back by adapter_installed() */
    char config_bytes[ADAPTER_CONFIG_BYTES];  /* the configuration that is being proposed */

    /* The update under way.  The arrays are kept from call to call. */
    unsigned flags; /* RAFT_UPDATE_* of the last step; 0: the engine failed */
    bool meta, state, config, install, discarded;
    bool stale;    /* what is being received is of an old term */
    bool rejected; /* the engine did not take what was received */
    struct adapter_message *messages;
    size_t n_messages, messages_room;
    struct adapter_entry *entries;
    size_t n_entries, entries_room;
    struct raft_entry *raw; /* what goes to the engine */
    size_t raw_room;
};

/* adapter_begin - a call begins: the last update is over.  Time never goes back. */
int adapter_begin(struct raft_adapter *adapter, uint64_t now_ms, struct error *error);
/* adapter_step - one event through the engine; what it says is gathered.  An error breaks the
 * adapter. */
int adapter_step(struct raft_adapter *adapter, struct raft_event *event, struct error *error);
/* adapter_propose - step n entries of the current term into our own log, we lead. */
int adapter_propose(struct raft_adapter *adapter, const struct adapter_entry *entries, size_t n,
                    struct error *error);
/* adapter_tell - we lead, and have just proposed what comes after entry before. */
void adapter_tell(struct raft_adapter *adapter, uint64_t before);
/* adapter_follow - the commit index, and the configurations that are committed with it. */
int adapter_follow(struct raft_adapter *adapter, struct error *error);
/* adapter_finish - what follows from what was stepped; then hand out the update. */
int adapter_finish(struct raft_adapter *adapter, struct adapter_update *ret, struct error *error);
/* adapter_advance_transfer - hand over as soon as the other one has everything. */
int adapter_advance_transfer(struct raft_adapter *adapter, struct error *error);
/* adapter_break - the engine cannot be trusted from here on. */
int adapter_break(struct raft_adapter *adapter, int code, struct error *error, const char *what);
/* adapter_reserve - room for n more entries in the update, and for n to the engine. */
int adapter_reserve(struct raft_adapter *adapter, size_t n);

/* adapter_term_at - of the entry at index, or of the snapshot that ends there; 0: not known
 * here. */
uint64_t adapter_term_at(const struct raft_adapter *adapter, uint64_t index);
/* adapter_server - a member of the configuration in force, committed or not; NULL: it is none. */
const struct raft_server *adapter_server(const struct raft_adapter *adapter, uint64_t id);
/* adapter_last - raft_last_index() of an adapter that is only read. */
static inline uint64_t adapter_last(const struct raft_adapter *adapter)
{
    return raft_last_index((struct raft *)&adapter->raft);
}
static inline struct receiver adapter_receiver(const struct raft_adapter *adapter)
{
    return (struct receiver){adapter->settings.self, adapter->raft.current_term,
                             adapter->raft.trail.snapshot.index, adapter->raft.trail.snapshot.term};
}
/* adapter_second_leader - we lead in this very term: it is forged, or two nodes have one id. */
bool adapter_second_leader(const struct raft_adapter *adapter,
                           const struct adapter_message *message);

int adapter_history_add(struct raft_adapter *adapter, uint64_t index, struct slice payload);
/* From index on, all of it: the log was truncated there. */
void adapter_history_truncate(struct raft_adapter *adapter, uint64_t index);
/* Before the one that holds at index: a snapshot was taken there. */
void adapter_history_forget(struct raft_adapter *adapter, uint64_t index);
void adapter_history_clear(struct raft_adapter *adapter);
/* The newest at or before index; NULL: none. */
const struct adapter_history_item *adapter_history_at(const struct raft_adapter *adapter,
                                                      uint64_t index);
/* adapter_config_raft - the same for the engine, which will own it. */
int adapter_config_raft(struct slice payload, struct raft_configuration *ret, struct error *error);

#endif
