/* A follower can serve linearizable reads itself (Ongaro's dissertation, 6.4).
 *
 *   reads wait -> ASK -> the leader confirms its leadership (reads.c) -> INDEX
 *     -> the follower applies up to that index -> the reads run, at the leader's time
 *
 *   LINK_READ  u8 ASK   | u16 group | u64 number | u64 term | key ...
 *              u8 INDEX | u16 group | u64 number | u64 index | u64 its term | u64 unix ms |
 *                u64 safe ms
 *   key:       u8 db | u16 bytes | name
 *
 * Each group has at most one read-index request (ASK) in flight. Reads that arrive meanwhile share
 * the next request. The request lists the keys being read, because the leader's eviction policy
 * chooses the victims and needs to count these hits and misses. An ASK with the term 0 only lists
 * keys (read_report.h).
 *
 * Writes that the leader has executed since the safe time may be uncommitted. One of them could
 * extend the life of a key that seems to have expired, so a read of such a key is forwarded.
 *
 * Follower reads are an optimization, and forwarding to the leader is the fallback in every other
 * case. A waiting read is forwarded after one heartbeat interval, when the leader changes, or when
 * its connection sends a later command that must go to the leader.
 *
 * Thread: The caller holds the group's lock unless stated otherwise. Payloads are borrowed. */
#ifndef PLUGINS_INTERNAL_CLUSTER_GROUP_FOLLOWER_H
#define PLUGINS_INTERNAL_CLUSTER_GROUP_FOLLOWER_H

#include "plugins/internal/wal/state/request.h"

#define FOLLOWER_CLIENTS 256u

/* The first byte of a LINK_READ frame. */
enum { READ_ASK = 1, READ_INDEX = 2, READ_COMMIT = 3 };

struct cluster;
struct group;
struct peer;

/* The reads that wait at a follower. A zeroed struct is empty. */
struct follower {
    struct request *first, *last;
    uint32_t n; /* Number of waiting reads. Other threads read it atomically. */
    /* Number of reads at the front of the list that the request in flight covers. */
    uint32_t n_asked;
    /* Number of waiting reads for each client. Clients with the same hash share a count. */
    uint16_t n_of_client[FOLLOWER_CLIENTS];
    uint64_t term;             /* Term of the leader on which the reads rely. */
    uint64_t number, asked_ms; /* Sequence number and send time of the read-index request. */
    uint64_t index, index_term, unix_ms,
        safe_ms;     /* The leader's response. index is 0 until it arrives. */
    bool is_running; /* True while the worker executes reads that it has taken from the list. */
    /* After a request has timed out, all reads are forwarded until this time. */
    uint64_t pause_until_ms;
    /* The newest commit index, and its term, that the leader has announced without a request. */
    uint64_t announced_index, announced_term;
    /* A leader assumes until this time that followers serve READONLY reads (relaxed atomic). */
    uint64_t readonly_until_ms;
};

/* follower_keep_reads() filters requests that are about to be forwarded to the leader of term. It
 * queues the reads that this follower can serve. It returns the remaining requests, in order, for
 * forwarding. */
struct request *follower_keep_reads(struct group *group, uint64_t term, struct request *requests);
/* follower_commit() advances the commit index to the index that the leader has reported.
 * follower_is_ready() returns true once the read index of the waiting reads is applied.
 * follower_run() then executes them. Its caller is the group's worker, and the lock is released
 * meanwhile. */
void follower_commit(struct group *group);
bool follower_is_ready(const struct group *group);
void follower_run(struct submit_queue *queue, struct group *group);
/* follower_take() removes and returns all waiting reads. */
struct request *follower_take(struct follower *f);

/* The next two functions run on the cluster thread with no lock held. follower_poll() sends a
 * read-index request for the waiting reads, or hands them back for forwarding. */
void follower_poll(struct cluster *c, struct group *group, uint64_t now_ms);
/* follower_receive() processes a LINK_READ frame. */
int follower_receive(struct cluster *c, struct peer *peer, struct loom_slice payload,
                     struct error *error);

/* follower_answer() sends the read index to a follower. The leader calls it once its leadership is
 * confirmed. */
void follower_answer(const struct group *group, struct peer *peer, uint64_t number,
                     uint64_t unix_ms, uint64_t safe_ms);

/* follower_announce_commit() sends the commit index to the other voters once the leader has applied
 * its whole log. They would otherwise get it only with the next heartbeat, which would delay their
 * blocked clients and their memory levels (share.h), and make READONLY reads miss the newest keys.
 * The voters get nothing if none of these is affected. Read replicas always get it. */
void follower_announce_commit(struct group *group);

/* follower_is_fresh() returns true if this member's copy is complete, and is not older than
 * cluster.max_staleness. Any thread may call it, without the group's lock. */
bool follower_is_fresh(const struct group *group, uint64_t now_ms);

#endif
