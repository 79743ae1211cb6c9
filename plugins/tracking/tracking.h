/* tracking.h - the module's state, and what its files ask of each other.  README.md says what is
 * guaranteed, and why.
 *
 *   table.c     which reader has an interest in which key or prefix
 *   notices.c   from the thread that changes a key to the reader's socket; the fence
 *   nodes.c     the same between nodes, and whether this one can be sure to hear every change
 *
 * Thread: any, with tracking->lock held, but for what is marked.  The lock may be taken while
 * partitions, a group or a loop's conns_lock are; under it only leaves are taken.
 */
#ifndef PLUGINS_TRACKING_TRACKING_H
#define PLUGINS_TRACKING_TRACKING_H

#include <sys/queue.h>

#include "core/base/index.h"
#include "core/server/conn.h"

#define PREFIX_BYTES_MAX 1024u
#define PREFIXES_MAX 1024u /* of one reader */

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

/* A key or a prefix; it exists while a reader has an interest in it. */
struct subject {
    struct index_node node;      /* first */
    TAILQ_ENTRY(subject) by_age; /* of a key */
    struct interest_list interests;
    uint16_t bytes;
    bool is_prefix;
    char name[];
};

struct interest {
    struct index_node node; /* first */
    LIST_ENTRY(interest) of_subject, of_reader;
    struct subject *subject;
    struct tracker *reader;
};

/* A connection that tracks (a reader), or is redirected to, or both.  It lasts until that closes.
 * */
struct tracker {
    struct index_node node; /* first */
    struct conn *conn;
    uint64_t id;
    /* as a reader; changed by its own thread only */
    uint32_t mode;     /* enum tracker_mode; 0: it is none */
    uint64_t redirect; /* the id of its receiver; 0: itself */
    LIST_ENTRY(tracker) of_readers;
    /* as a reader */
    struct interest_list interests;
    bool is_broken; /* its receiver has gone */
    /* as a receiver: notices.c */
    struct reply ahead;  /* notices that go before any reply */
    struct reply behind; /* and those that must follow the replies under way */
    size_t last_at[2];   /* where the newest begins, in each */
    LIST_ENTRY(tracker) of_mailbox;
    bool is_ready;
    /* its own thread's, without the lock */
    bool chosen, chosen_next; /* CLIENT CACHING came before this command; before the next one */
    bool in_exec;
    bool has_reads; /* whose replies may not have been written yet */
};

/* The receivers of one I/O thread that have notices. */
struct tracker_mailbox {
    struct tracker_list ready, sending;
    uint64_t ready_ticket, sending_ticket; /* the lowest in each; 0: none */
    bool posted;
};

/* Another node.  Times are clock_boot_ms(). */
struct tracking_node {
    uint64_t id; /* 0: the place is free */
    uint64_t heard_ms;
    struct audience { /* it has readers, and is told this node's changes */
        uint64_t until_ms, wait_ms;
        uint64_t session, n_told; /* a random number for each unbroken series; 0: there is none */
        uint64_t told_ticket, acked_ticket;
    } audience;
    struct feed {          /* it tells this node its changes */
        uint64_t until_ms; /* all that it has answered before this time has been heard */
        uint64_t session, n_heard;
        struct owed {
            uint64_t ticket, own_ticket; /* its, to be acknowledged once ours is sent; 0: none */
        } owed, owed_next;
        bool leads;
    } feed;
};

struct tracking {
    pthread_mutex_t lock;
    struct server *server;
    struct fence *fence;
    uint64_t seed;
    uint64_t max_keys, max_bytes, lease_ms;
    bool is_observing;
    /* table.c */
    struct index trackers, subjects, interests;
    struct tracker_list readers;
    struct subject_queue keys; /* the oldest first */
    uint32_t n_of_length[PREFIX_BYTES_MAX + 1];
    /* notices.c */
    struct tracker_mailbox mailboxes[SERVER_LOOPS_MAX];
    uint64_t given_up_ticket, marked_ticket, marked_ms;
    /* nodes.c */
    struct tracking_node nodes[CLUSTER_NODES_MAX];
    uint32_t n_nodes, n_audiences;
    bool is_sure;
    uint64_t sure_until_ms, leaders_print;
    uint64_t asked_ms, wanted_ms; /* the last ASK; since when a first reader waits for answers */
    uv_timer_t timer;             /* [control] */
    /* METRIC_READ() without the lock */
    uint64_t n_readers, n_keys, n_items, n_prefixes, used_bytes;
    uint64_t n_notices, n_drops, n_given_up;
};

struct tracking *tracking_of(const struct server *server); /* [any-thread] */
/* tracking_observe - ask the store for its changes while a reader, here or elsewhere, needs them.
 * */
void tracking_observe(struct tracking *t);

/* ---- table.c --------------------------------------------------------------------------------- */

static inline struct slice subject_name(const struct subject *subject)
{
    return slice_of(subject->name, subject->bytes);
}
struct tracker *tracker_find(const struct tracking *t, uint64_t id);
/* tracker_get - found or made; the connection's conns_lock is held too.  NULL: no memory. */
struct tracker *tracker_get(struct tracking *t, struct conn *conn);
/* table_add - once is as good as twice.  LOOM_E_NOMEM; LOOM_E_LIMIT: prefixes fill the table. */
int table_add(struct tracking *t, struct tracker *reader, struct slice name, bool is_prefix);
void table_remove(struct tracking *t, struct interest *interest);
/* table_trim - the oldest keys beyond the limits are invalidated, at most n.  true: there are more.
 * */
bool table_trim(struct tracking *t, uint32_t n);
/* table_invalidate - tell the readers of a key, or (NULL) all readers of everything, and forget
 * their interest.  writer: the client of this node that has changed it, or 0. */
void table_invalidate(struct tracking *t, const struct slice *key, uint64_t writer);

/* ---- notices.c ------------------------------------------------------------------------------- */

/* notice_add - for a reader's receiver.  key NULL: everything.  Neighbours of the same series (not
 * 0) leave as one message.  behind: it is about the reader's own command, and follows its reply. */
void notice_add(struct tracking *t, struct tracker *reader, const struct slice *key,
                uint32_t series, bool behind);
/* notices_wake - the threads whose mailboxes hold something. */
void notices_wake(struct tracking *t);
/* notices_discard - the receiver closes. */
void notices_discard(struct tracking *t, struct tracker *receiver);
/* notices_send, notices_append - all that waits for a connection, before its replies; what is to
 * follow those in the loop's reply.  Take the lock.  [the connection's thread] */
void notices_send(struct conn *conn);
void notices_append(struct conn *conn);
/* fence_raise - a new ticket.  fence_advance - clear what has been sent and acknowledged.
 * fence_tick - and what has been waited for long enough. */
uint64_t fence_raise(struct tracking *t);
void fence_advance(struct tracking *t);
void fence_tick(struct tracking *t, uint64_t now_ms);

/* ---- nodes.c --------------------------------------------------------------------------------- */

/* nodes_tell - a change, to the nodes that have readers. */
void nodes_tell(struct tracking *t, const struct slice *key);
/* nodes_acknowledge - this node's notices have been sent up to a ticket.  Returns up to which one
 * the other nodes have acknowledged. */
uint64_t nodes_acknowledge(struct tracking *t, uint64_t sent_ticket);
/* nodes_wait_ms - the longest that any reader goes on without hearing from this node. */
uint64_t nodes_wait_ms(const struct tracking *t);
/* nodes_are_heard - is every change heard here in time?  When that ends all readers are told to
 * drop their caches. */
bool nodes_are_heard(struct tracking *t);
/* nodes_greet - before a reader begins.  false: better wait; requests_wake() will follow. */
bool nodes_greet(struct tracking *t);
/* nodes_tick, nodes_heard - take the lock.  The second is the listener of BROADCAST_TRACKING. */
void nodes_tick(struct tracking *t);
int nodes_heard(void *arg, struct slice payload);

/* ---- cmd_tracking.c, reads.c: the module's table.  Take the lock.  [the connection's thread] --
 * */

extern const struct command command_rows_tracking[];
void tracker_end(struct conn *conn);
bool reads_arrived(struct call *call, bool again);
void reads_nested(const struct call *call);
void reads_served(struct conn *conn);

#endif
