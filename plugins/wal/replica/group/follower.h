/* follower.h - reads that a follower answers itself (Ongaro's dissertation, 6.4).
 *
 *   reads wait -> ASK -> the leader confirms that it leads (reads.c) -> INDEX -> that much is
 *   applied here -> they run, at the leader's time
 *
 *   LINK_READ  u8 ASK   | u16 group | u64 number | u64 term | hit ...
 *              u8 INDEX | u16 group | u64 number | u64 index | u64 its term | u64 unix ms
 *   hit:       u8 db | u16 bytes | key
 *
 * One question is under way for a group; reads that come meanwhile share the next.  It names their
 * keys, because the leader's eviction policy chooses the victims and must know what is in use.
 *
 * This is a short cut beside forwarding, which stays the way out of every difficulty: reads are
 * forwarded after all when they have waited for a heartbeat's time, when the leader changes, and
 * when their connection sends something behind them that goes to the leader.
 *
 * Thread: under the group's lock, unless said.  Payloads are borrowed.
 */
#ifndef PLUGINS_WAL_REPLICA_GROUP_FOLLOWER_H
#define PLUGINS_WAL_REPLICA_GROUP_FOLLOWER_H

#include "plugins/wal/replica/state/request.h"

#define FOLLOWER_CLIENTS 256u

struct cluster;
struct group;
struct peer;

struct follower { /* zeroed is empty */
    struct request *first, *last;
    uint32_t n;       /* atomic reads */
    uint32_t n_asked; /* the first so many are those of the question under way */
    uint16_t n_of_client[FOLLOWER_CLIENTS]; /* several clients share a count */
    uint64_t term;                          /* whose leader they rely on */
    uint64_t number, asked_ms;              /* of the question */
    uint64_t index, index_term, unix_ms;    /* its answer; index 0: none yet */
    uint64_t pause_until_ms;                /* one took too long: all reads are forwarded */
    uint64_t told_index, told_term; /* the newest commit that the leader has told, unasked */
};

/* follower_sort - these requests are about to be forwarded to the leader of a term.  Reads that can
 * be answered here stay; returns what is to be forwarded, in its order. */
struct request *follower_sort(struct group *group, uint64_t term, struct request *requests);
/* follower_commit - what the leader has said is committed.  follower_run - the reads for which
 * that is applied. */
void follower_commit(struct group *group);
void follower_run(struct submit_queue *queue, struct group *group);
/* follower_take - all of them. */
struct request *follower_take(struct follower *f);

/* The cluster's thread, no lock is held.  follower_turn - ask, or give up waiting. */
void follower_turn(struct cluster *c, struct group *group, uint64_t now_ms);
int follower_heard(struct cluster *c, struct peer *peer, struct slice payload,
                   struct error *error); /* LINK_READ */

/* follower_answer - at the leader: a question has been confirmed. */
void follower_answer(const struct group *group, struct peer *peer, uint64_t number,
                     uint64_t unix_ms);

/* follower_tell_commit - at the leader, when it has applied all that it has: members would learn of
 * that with the next heartbeat, and their blocked clients wait for it. */
void follower_tell_commit(struct group *group);

#endif
