/* This header defines the state of client-side caching (CLIENT TRACKING) and declares the functions
 * that the plugin's files share. README.md describes the guarantees. A "reader" is a client that
 * has tracking enabled. Its "receiver" is the connection that gets its invalidations: the reader
 * itself or the target of REDIRECT.
 *
 *   table.c          records which reader tracks which key or prefix
 *   invalidations.c  passes invalidations from the writing thread to the receiver's socket
 *   nodes.c          passes invalidations between nodes, and maintains this node's lease
 *
 * The store's fence (core/store/observer.h) holds back the reply to a write until its invalidations
 * are sent. Each set of pending invalidations has a fence sequence number.
 *
 * Thread: any, with tracking->lock held, unless a comment states otherwise. The lock may be taken
 * while a partition, a Raft group or a loop's conns_lock is locked. Only leaf locks are taken while
 * it is held. */
#ifndef PLUGINS_INTERNAL_TRACKING_TRACKING_H
#define PLUGINS_INTERNAL_TRACKING_TRACKING_H

#include <sys/queue.h>

#include "core/base/index.h"
#include "core/server/client_ops.h"
#include "plugins/internal/common/client_data.h"

#define PREFIX_BYTES_MAX 1024u
#define PREFIXES_MAX 1024u /* Maximum number of prefixes of one reader. */

enum tracker_mode {
    MODE_ON = 1,
    MODE_BCAST = 2,
    MODE_OPTIN = 4,
    MODE_OPTOUT = 8,
    MODE_NOLOOP = 16
};

LIST_HEAD(interest_list, interest);
LIST_HEAD(tracker_list, tracker);
TAILQ_HEAD(subject_queue, subject);

/* A subject is a tracked key or prefix. It exists while at least one reader tracks it. */
struct subject {
    struct index_node node;      /* Must be the first member. */
    TAILQ_ENTRY(subject) by_age; /* Entry in tracking->keys. Prefixes do not use it. */
    struct interest_list interests;
    uint32_t n_flushes; /* A key is obsolete if this differs from tracking->n_flushes. */
    uint16_t bytes;
    bool is_prefix;
    char name[];
};

/* An interest records that one reader tracks one subject. */
struct interest {
    struct index_node node; /* Must be the first member. */
    LIST_ENTRY(interest) of_subject, of_reader;
    struct subject *subject;
    struct tracker *reader;
};

/* The tracking state of a connection that is a reader, the target of a REDIRECT, or both. It exists
 * until the connection closes. */
struct tracker {
    struct index_node node; /* Must be the first member. */
    struct conn *conn;
    uint64_t id;
    /* Reader state that only the connection's own thread modifies. */
    uint32_t mode; /* Mask of enum tracker_mode, or 0 if tracking is off. */
    /* Client id of the receiver, or 0 if the reader receives its own invalidations. */
    uint64_t redirect;
    LIST_ENTRY(tracker) of_readers;
    /* Reader state that any thread may modify. */
    struct interest_list interests;
    /* True once the reader has sent a script whose reads must be tracked (relaxed atomic). */
    bool tracks_scripts;
    bool is_broken; /* True if the target of REDIRECT has disconnected. */
    /* Receiver state; see invalidations.c. */
    struct reply before_replies; /* Invalidations that are sent before any further reply. */
    struct reply after_replies;  /* Invalidations that must follow the replies in progress. */
    size_t last_at[2];           /* Offset of the newest record in each of the two buffers. */
    LIST_ENTRY(tracker) of_mailbox;
    bool is_ready;
    /* Only the connection's own thread uses the following members, without the lock. */
    /* True if CLIENT CACHING applies to the current command, and to the next command. */
    bool caching, caching_next;
    bool has_pending_opt_in; /* True if it applies to a command that may not have finished. */
    uint64_t opted_in; /* With sources: the hash of the last command after CLIENT CACHING YES. */
    bool in_exec;
    bool has_reads; /* True if the replies to tracked reads may not have been written yet. */
};

/* The receivers of one I/O thread that have pending invalidations. */
struct tracker_mailbox {
    struct tracker_list ready, sending;
    /* The lowest fence sequence number in each list, or 0 if it has none. */
    uint64_t ready_seq, sending_seq;
    bool posted;
};

/* The state of the invalidations that this node sends to a peer. While the peer has readers, this
 * node must notify it of every write. */
struct tracking_outbound {
    /* Time when this node stops sending to the peer, and the period by which an ASK extends it. */
    uint64_t until_ms, wait_ms;
    uint64_t session; /* Random id of the current unbroken series of messages, or 0 if none. */
    uint64_t n_sent;  /* Number of CHANGE messages sent in that series. */
    /* The newest fence sequence numbers sent to the peer and acknowledged by it. */
    uint64_t sent_seq, acked_seq;
};

/* An ACK that this node must send once it has written its own invalidations up to local_seq. */
struct pending_ack {
    uint64_t peer_seq; /* The peer's fence sequence number to acknowledge, or 0 if none. */
    uint64_t local_seq;
};

/* The state of the invalidations that this node receives from a peer. */
struct tracking_inbound {
    /* This node has the invalidations for every write that the peer acknowledges to a client before
     * this time. */
    uint64_t until_ms;
    uint64_t session, n_received;
    struct pending_ack ack, next_ack;
    bool leads; /* True if the peer leads at least one Raft group. */
};

/* The tracking state for one other node. All times come from clock_boot_ms(). */
struct tracking_node {
    uint64_t id; /* The node's id, or 0 if this slot is free. */
    uint64_t received_ms;
    struct tracking_outbound outbound;
    struct tracking_inbound inbound;
};

struct tracking {
    pthread_mutex_t lock;
    struct server *server;
    struct fence *fence;
    uint64_t seed;
    uint64_t max_keys, max_bytes, lease_ms;
    bool is_observing;
    /* The following members belong to table.c. */
    struct index trackers, subjects, interests;
    struct tracker_list readers;
    struct subject_queue keys; /* All tracked keys, oldest first. */
    /* Number of tracked prefixes of each length. */
    uint32_t n_of_length[PREFIX_BYTES_MAX + 1];
    /* Not 0 while an invalidation of all keys is owed: its fence sequence number. */
    uint64_t owed_seq;
    /* The following members belong to invalidations.c. */
    struct tracker_mailbox mailboxes[SERVER_LOOPS_MAX];
    /* The fence is cleared up to timed_out_seq regardless of acknowledgments. marked_seq was the
     * newest sequence number at marked_ms, and is the next one to time out. */
    uint64_t timed_out_seq, marked_seq, marked_ms;
    /* The following members belong to nodes.c. */
    struct tracking_node nodes[CLUSTER_NODES_MAX];
    uint32_t n_nodes, n_outbound;
    /* True while this node is guaranteed to receive every invalidation in time. */
    bool has_lease;
    uint64_t lease_expiry_ms, leaders_fingerprint;
    uint64_t leaders_version; /* The lease is valid only while the cluster reports this version. */
    /* Time of the last ASK, and time since which a first reader has been waiting for answers. */
    uint64_t asked_ms, waiting_since_ms;
    uint32_t n_flushes; /* The number of times that all keys were invalidated. */
    uv_timer_t timer;   /* Only the control thread uses the timer. */
    /* The following members may be read with LOAD_RELAXED() without the lock. */
    uint64_t n_readers, n_keys, n_items, n_prefixes, used_bytes;
    uint64_t n_invalidations, n_drops, n_timeouts;
};

/* tracking_of() returns the plugin's state. It does not need the lock. */
struct tracking *tracking_of(const struct server *server);
/* tracking_observe() enables the store's write notifications while this node or another node has
 * readers, and disables them otherwise. */
void tracking_observe(struct tracking *t);

/* ---- table.c --------------------------------------------------------------------------------- */

#define TRIM_PER_KEY 2u /* The argument of table_trim() after one key has been added. */
/* Number of keys that are trimmed before the lock is released for other threads. */
#define TRIM_BATCH 1024u

static inline struct loom_slice subject_name(const struct subject *subject)
{
    return slice_of(subject->name, subject->bytes);
}
struct tracker *tracker_find(const struct tracking *t, uint64_t id);
/* tracker_get() finds or creates the connection's tracker, and returns NULL if memory is exhausted.
 * The caller must also hold the conns_lock of the connection's loop. */
struct tracker *tracker_get(struct tracking *t, struct conn *conn);
/* table_add() makes a reader track a key or prefix, unless it already does.
 * Errors: LOOM_E_NOMEM, or LOOM_E_LIMIT if prefixes alone exceed tracking.max_memory. */
int table_add(struct tracking *t, struct tracker *reader, struct loom_slice name, bool is_prefix);
void table_remove(struct tracking *t, struct interest *interest);
/* table_trim() invalidates up to n of the oldest keys while they are obsolete or the table exceeds
 * its limits. It returns true if more keys must be removed. */
bool table_trim(struct tracking *t, uint32_t n);
/* table_invalidate() queues an invalidation for every reader that tracks `key`, and stops tracking
 * that key. A NULL key invalidates all keys of all readers. `writer` is the id of the local client
 * that made the write, or 0. With NOLOOP, that client is skipped and keeps tracking the key.
 *
 * Many keys times many BCAST readers cannot be interrupted, and may delay heartbeats. Beyond the
 * thread's time budget, the function only notes that an invalidation of all keys is owed, and holds
 * the fence. table_settle() queues that at the next tick. */
void table_invalidate(struct tracking *t, const struct loom_slice *key, uint64_t writer);
void table_settle(struct tracking *t);

/* ---- invalidations.c ------------------------------------------------------------------------- */

/* invalidation_add() queues an invalidation of `key`, or of all keys if it is NULL, for the
 * reader's receiver. Consecutive keys with the same non-zero `series` are sent as one message.
 * after_replies is true if the reader's own command caused the invalidation, which must then follow
 * that command's reply. */
void invalidation_add(struct tracking *t, struct tracker *reader, const struct loom_slice *key,
                      uint32_t series, bool after_replies);
/* invalidations_wake() wakes the I/O threads that have pending invalidations. */
void invalidations_wake(struct tracking *t);
/* invalidations_discard() drops the pending invalidations of a receiver that is closing. If it had
 * any, the readers that redirect to it are marked as broken. */
void invalidations_discard(struct tracking *t, struct tracker *receiver);
/* invalidations_send() sends all pending invalidations of a connection, and is called before its
 * replies are written. invalidations_append() appends to the loop's reply the invalidations that
 * must follow the replies in it.
 * Thread: the connection's I/O thread. Both functions take the lock themselves. */
void invalidations_send(struct conn *conn);
void invalidations_append(struct conn *conn);
/* fence_raise() returns a new fence sequence number. fence_advance() clears the fence up to the
 * point where all invalidations have been sent and acknowledged. fence_tick() also clears sequence
 * numbers that have timed out. */
uint64_t fence_raise(struct tracking *t);
void fence_advance(struct tracking *t);
void fence_tick(struct tracking *t, uint64_t now_ms);

/* ---- nodes.c --------------------------------------------------------------------------------- */

/* nodes_send_invalidation() sends an invalidation of `key`, or of all keys if it is NULL, to every
 * node that has readers. */
void nodes_send_invalidation(struct tracking *t, const struct loom_slice *key);
/* nodes_send_read() reports a key that a script has read to the node of store_writer's client. */
void nodes_send_read(struct tracking *t, struct loom_slice key);
/* nodes_acknowledge() sends the ACK messages that are due now that the local invalidations up to
 * sent_seq have been written. It returns the sequence number up to which all other nodes have
 * acknowledged. */
uint64_t nodes_acknowledge(struct tracking *t, uint64_t sent_seq);
/* nodes_wait_ms() returns the longest time for which any reader may trust its cache without a
 * message from this node. */
uint64_t nodes_wait_ms(const struct tracking *t);
/* nodes_check_lease() returns true if this node is guaranteed to receive every invalidation in
 * time. When it finds that the lease has ended, it invalidates the caches of all readers. */
bool nodes_check_lease(struct tracking *t);
/* nodes_track_read() tracks a key that a script of a local client has read, on any node. The caller
 * holds the lock. */
void nodes_track_read(struct tracking *t, uint64_t client, struct loom_slice key);
/* nodes_request_lease() requests a lease from the other nodes before a reader enables tracking. It
 * returns false if the caller should postpone the command. requests_wake() is called when the lease
 * is granted. */
bool nodes_request_lease(struct tracking *t);
/* nodes_tick() renews the lease and expires unresponsive nodes. nodes_receive() handles
 * BROADCAST_TRACKING messages. Both take the lock themselves. */
void nodes_tick(struct tracking *t);
int nodes_receive(void *arg, struct loom_slice payload);

/* The remaining declarations are the module's commands and hooks, from cmd_tracking.c and reads.c.
 * They run on the connection's I/O thread and take the lock themselves. */

extern const struct command command_defs_tracking[];
extern struct client_ops tracker_ops;
/* tracker_of() returns the connection's tracker, or NULL. It needs no lock. */
static inline struct tracker *tracker_of(const struct conn *conn)
{
    return client_data(conn, &tracker_ops);
}
/* tracker_end() disables tracking, and frees the tracker of an unlinked connection. */
void tracker_end(struct conn *conn, bool is_unlinked);
/* This filter tracks the keys that a client's command or a nested command reads. */
extern const struct command_filter reads_filter;

#endif
