/* replies.h - what a group has applied of each node's stream of commands, and the replies that
 * this node has not acknowledged yet (client sessions: Ongaro's dissertation, 2014, 6.3).
 *
 *      acknowledged            applied
 *   ... 16 17 18 | 19  21  22  25 |  26 ...        20, 23, 24: reads, or refused before the log
 *      forgotten |  kept, whole   |  not applied
 *
 * Every member evaluates every entry, so every member has these, and any that comes to lead can
 * answer a command that is sent again.  Only a leader looks here, before it proposes: applying
 * never does.  So members may forget replies at different times, and none of this is compared.
 *
 * Thread: the one that holds the group's lock, or recovers it; a copy is its owner's.
 * Memory: the replies, of which large values are held and not copied, and 16 bytes for each.
 */
#ifndef PLUGINS_WAL_REPLICA_STATE_REPLIES_H
#define PLUGINS_WAL_REPLICA_STATE_REPLIES_H

#include "core/protocol/reply.h"
#include "plugins/wal/record.h"

/* Twice the nodes that a cluster may have: a node has a new stream after each start.  The one that
 * was used least recently makes room. */
#define REPLIES_STREAMS_MAX 128u

struct kept_stream {
    uint64_t id;
    uint64_t applied;   /* the highest number */
    uint64_t forgotten; /* no reply up to this number is here */
    uint64_t used;      /* by the clock of struct replies */
    struct reply bytes; /* of all, one behind the other */
    struct kept_reply {
        uint64_t number, end; /* end: in all bytes that the stream ever had */
    } *all;
    size_t first, end, room; /* of all */
    uint64_t cut_bytes;      /* where bytes begin */
};
struct replies { /* zeroed is empty */
    struct kept_stream streams[REPLIES_STREAMS_MAX];
    uint32_t n;
    uint64_t clock, swept; /* counts replies_add(); at the last replies_sweep() */
};

void replies_clear(struct replies *replies);
/* replies_of - NULL: nothing of this stream has been applied.  O(streams). */
struct kept_stream *replies_of(struct replies *replies, uint64_t stream);
/* replies_add - a command has been applied; what its number acknowledges is forgotten.  reply NULL:
 * its node has it already.  Never fails: without memory the stream's replies are forgotten. */
void replies_add(struct replies *replies, const struct record_number *numbered,
                 const struct reply *reply);
/* replies_forget - those up to this number; kept may be NULL. */
void replies_forget(struct kept_stream *kept, uint64_t number);
/* replies_find - append the reply to a command.  false: there is none. */
bool replies_find(const struct kept_stream *kept, uint64_t number, struct reply *to);
/* replies_sweep - forget the replies of streams that have been idle since the last call. */
void replies_sweep(struct replies *replies);

/* ---- for snapshots ----------------------------------------------------------------------------
 *
 *   section:  u8 REPLIES_TAG | u64 stream | u64 applied | u64 forgotten | piece ...
 *   piece:    u64 number | u32 bytes | bytes         a long reply is several, of the same number
 */
#define REPLIES_TAG 'R'
#define REPLIES_SECTION_BYTES (256u << 10)
/* replies_copy - NULL in *ret: there is nothing.  LOOM_E_NOMEM. */
int replies_copy(const struct replies *replies, struct replies **ret);
void replies_copy_drop(struct replies *copy); /* may be NULL */
/* replies_save - take the next section out of a copy.  Its bytes; 0: that was all. */
size_t replies_save(struct replies *copy, char section[REPLIES_SECTION_BYTES]);
/* replies_load - sections in their order.  LOOM_E_CORRUPT. */
int replies_load(struct replies *replies, struct slice section, struct error *error);

#endif
