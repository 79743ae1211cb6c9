/* A follower can serve linearizable reads itself (Ongaro's dissertation, 6.4).
 *
 *   tickets wait -> ASK -> the leader confirms its leadership (reads.c) -> INDEX
 *     -> the follower applies up to that index -> the tickets are granted, with the leader's time
 *
 *   LINK_READ  u8 ASK   | u16 group | u64 number | u64 term | key ...
 *              u8 INDEX | u16 group | u64 number | u64 index | u64 its term | u64 unix ms |
 *                u64 safe ms
 *   key:       u8 db | u16 bytes | name
 *
 * Each group has at most one read-index request (ASK) in flight. Tickets that arrive meanwhile
 * share the next request. The request lists the keys being read, because the leader's eviction
 * policy chooses the victims and needs to count these hits and misses. An ASK with the term 0 only
 * lists keys (read_report.h).
 *
 * Writes that the leader has executed since the safe time may be uncommitted. One of them could
 * extend the life of a key that seems to have expired, so a read of such a key is forwarded.
 *
 * Follower reads are an optimization, and forwarding to the leader is the fallback in every other
 * case. A ticket is denied after one heartbeat interval, or when the leader changes.
 *
 * Thread: The caller holds the group's lock unless stated otherwise. Payloads are borrowed. */
#ifndef PLUGINS_INTERNAL_CLUSTER_GROUP_FOLLOWER_H
#define PLUGINS_INTERNAL_CLUSTER_GROUP_FOLLOWER_H

#include "plugins/common/pack.h"
#include "plugins/internal/cluster/group/read_ticket.h"

struct cluster;
struct group;
struct peer;

/* The tickets that wait at a follower. A zeroed struct is empty. */
struct follower {
    struct request *first, *last;
    uint32_t n; /* Number of waiting tickets. Other threads read it atomically. */
    /* Number of tickets at the front of the list that the request in flight covers. */
    uint32_t n_asked;
    uint64_t term;             /* Term of the leader on which the tickets rely. */
    uint64_t number, asked_ms; /* Sequence number and send time of the read-index request. */
    uint64_t index, index_term, unix_ms,
        safe_ms; /* The leader's response. index is 0 until it arrives. */
    /* After a request has timed out, all reads are forwarded until this time (relaxed atomic). */
    uint64_t pause_until_ms;
    /* The newest commit index, and its term, that the leader has announced without a request. */
    uint64_t announced_index, announced_term;
    /* A leader assumes until this time that followers serve READONLY reads (relaxed atomic). */
    uint64_t readonly_until_ms;
};

/* The next three functions need no lock. follower_takes_tickets() returns false if this node
 * forwards all reads of the group at the moment. follower_may_serve() returns true if a follower
 * may run this read. follower_pack_keys() appends the keys that such a read accesses, and returns
 * false, with *p unchanged, if they do not fit. They need at most request->bytes. */
bool follower_takes_tickets(const struct group *group);
bool follower_may_serve(const struct request *request);
bool follower_pack_keys(struct pack *p, const struct request *request);

/* follower_add_ticket() queues a ticket. It returns false if this node follows no reachable
 * leader. */
bool follower_add_ticket(struct group *group, struct read_ticket *ticket);
/* follower_commit() advances the commit index to the index that the leader has reported. */
void follower_commit(struct group *group);
/* follower_grant_tickets() grants the tickets whose read index is applied. queue may be NULL. */
void follower_grant_tickets(struct submit_queue *queue, struct group *group);
void follower_deny_tickets(struct follower *f);

/* The next two functions run on the cluster thread with no lock held. follower_poll() sends a
 * read-index request for the waiting tickets, or denies them. */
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
