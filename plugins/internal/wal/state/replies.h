/* For each forwarding session (the numbered commands of one node, see group/forward_sessions.h), a
 * group records the highest applied sequence number. It also keeps the replies that the sending
 * node has not acknowledged yet. These are the client sessions of Ongaro's dissertation (2014),
 * section 6.3.
 *
 *      acknowledged            applied
 *   ... 16 17 18 | 19  21  22  25 |  26 ...        20, 23, 24: reads, or refused before logging
 *      discarded |  replies kept  |  not applied
 *
 * The log holds the replies to forwarded commands, so any member that becomes leader can reply to a
 * resent command. For the leader's own clients, it holds only the mark REPLIES_AT_ORIGIN. Only a
 * leader consults this state, before it executes a command. Applying never depends on it. Members
 * may therefore discard replies at different times, and the consistency check does not compare
 * them.
 *
 * Thread: The caller holds the group's lock or is recovering the group. A copy belongs to the
 * thread that owns it.
 * Cost: Each reply uses its own size plus 16 bytes. Large values are referenced, not copied. */
#ifndef PLUGINS_INTERNAL_WAL_STATE_REPLIES_H
#define PLUGINS_INTERNAL_WAL_STATE_REPLIES_H

#include "core/protocol/reply.h"
#include "plugins/internal/wal/records/forward_record.h"

/* The limit is twice the maximum number of nodes, because a node has a new session after each
 * restart. When the table is full, the least recently used session is removed. */
#define REPLIES_SESSIONS_MAX 256u

/* A reply of this single byte stands for all commands since the previous kept reply. Their own node
 * executed them, and has their replies. */
#define REPLIES_AT_ORIGIN '#'

struct kept_session {
    uint64_t id;
    uint64_t applied;   /* Highest sequence number that has been applied. */
    uint64_t forgotten; /* The replies up to this sequence number have been discarded. */
    uint64_t used;      /* Value of replies.clock when the session was last used. */
    struct reply bytes; /* All kept replies, concatenated. */
    struct kept_reply {
        /* Sequence number, and the reply's end offset among all bytes that the session has ever
         * kept. */
        uint64_t number, end;
    } *all;
    size_t first, end, capacity; /* Used range and capacity of the array `all`. */
    uint64_t cut_bytes;          /* Offset, counted like kept_reply.end, at which `bytes` begins. */
};
/* The kept replies of one group. A zeroed struct is empty. */
struct replies {
    struct kept_session sessions[REPLIES_SESSIONS_MAX];
    uint32_t n;
    /* clock counts the calls of replies_add(). swept is its value at the last replies_sweep(). */
    uint64_t clock, swept;
};

void replies_clear(struct replies *replies);
/* replies_of() returns the state of a session, or NULL if none of its commands has been applied.
 * The cost is linear in the number of sessions. */
struct kept_session *replies_of(struct replies *replies, uint64_t session_id);
/* replies_add() records that a command has been applied and keeps its reply. It discards the
 * replies that the command acknowledges.
 * An error is kept instead of an empty or failed reply.
 * The function never fails: if memory is exhausted, it discards the session's replies. */
void replies_add(struct replies *replies, const struct record_number *numbered,
                 const struct reply *reply);
/* replies_forget() discards the replies up to a sequence number. kept may be NULL. */
void replies_forget(struct kept_session *kept, uint64_t number);
/* replies_find() appends the kept reply of a command to `to`. It returns false if that reply is not
 * kept. */
bool replies_find(const struct kept_session *kept, uint64_t number, struct reply *to);
/* replies_sweep() discards the replies of the sessions that have been idle since the previous
 * call. */
void replies_sweep(struct replies *replies);

/* ---- snapshots ----------------------------------------------------------------------------------
 *
 *   section:  u8 REPLIES_TAG | u64 session | u64 applied | u64 forgotten | chunk ...
 *   chunk:    u64 number | u32 bytes | bytes
 *
 * A long reply is split into several chunks with the same number. */
#define REPLIES_TAG 'R'
#define REPLIES_SECTION_BYTES (256u << 10)
/* replies_copy() copies the replies for a snapshot. It sets *ret to NULL if no session exists, and
 * it can fail with LOOM_E_NOMEM. */
int replies_copy(const struct replies *replies, struct replies **ret);
/* replies_copy_drop() frees a copy, which may be NULL. */
void replies_copy_drop(struct replies *copy);
/* replies_save() moves the next section out of a copy. It returns the section's size in bytes, or 0
 * at the end. */
size_t replies_save(struct replies *copy, char section[REPLIES_SECTION_BYTES]);
/* replies_load() loads one section. The sections must be loaded in order. It returns LOOM_E_CORRUPT
 * for an invalid section. */
int replies_load(struct replies *replies, struct loom_slice section, struct error *error);

#endif
