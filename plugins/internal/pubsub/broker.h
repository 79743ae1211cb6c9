/* The broker stores this node's pub/sub subscriptions and delivers messages to them.
 *
 *   prefix --< pattern --+
 *              channel --+--< subscription >-- subscriber -- connection
 *        shard channel --+                         outbox
 *
 * A topic is any of the four items on the left. It exists while it has a subscription on any node
 * or, for a prefix, while it has a pattern. A subscriber exists from its connection's first
 * subscription until RESET or disconnection.
 *
 * Thread: any, with broker->lock held, unless a comment states otherwise. The lock may be taken
 * while partitions are locked. Only a loop's post_lock, the backlog's lock and the lock of a peer
 * link are taken while it is held. A zeroed broker is empty. */
#ifndef PLUGINS_INTERNAL_PUBSUB_BROKER_H
#define PLUGINS_INTERNAL_PUBSUB_BROKER_H

#include <sys/queue.h>

#include "core/base/index.h"
#include "core/server/client_ops.h"
#include "plugins/internal/common/client_data.h"

#define BROKER_NAME_MAX 65535u
#define BROKER_PREFIX_MAX 128u
#define SUBSCRIBER_BYTES_MAX (256u << 20) /* Memory limit for the subscriptions of one client. */

/* The first three values match enum session_subscription. */
enum topic_kind { TOPIC_CHANNEL, TOPIC_PATTERN, TOPIC_SHARD, TOPIC_PREFIX, TOPIC_KINDS };

/* A pattern is delivered if it has a receiver on this node. Otherwise it only counts for the reply
 * of PUBLISH. */
enum pattern_list { PATTERNS_DELIVERED, PATTERNS_COUNTED, PATTERN_LISTS };

LIST_HEAD(subscription_list, subscription);
LIST_HEAD(topic_list, topic);
LIST_HEAD(subscriber_list, subscriber);

struct topic {
    struct index_node node; /* Must be the first member. */
    LIST_ENTRY(topic) of_kind, of_prefix, of_unsent;
    struct subscription_list subscriptions;
    struct topic_list patterns[PATTERN_LISTS]; /* For a prefix, the patterns that begin with it. */
    struct topic *prefix;                      /* For a pattern, its literal prefix. */
    struct glob *glob;                         /* For a pattern, its compiled form. */
    uint64_t n_remote; /* Number of subscriptions on other nodes; see subscriber_counts.h. */
    uint32_t n_subscriptions, bytes;
    uint32_t n_receivers; /* For a pattern, its subscribers without is_too_costly. */
    enum topic_kind kind;
    /* True once an ioredis Cluster has subscribed on this node, or on another node. */
    bool has_ioredis_cluster, has_remote_ioredis_cluster;
    bool is_unsent; /* True while it is in subscriber_counts.unsent. */
    char name[];
};

struct subscription {
    struct index_node node; /* Must be the first member. */
    LIST_ENTRY(subscription) of_topic, of_subscriber;
    struct topic *topic;
    struct subscriber *subscriber;
};

/* Write access to a subscriber's socket. OWNED: only its own I/O thread may write. BORROWABLE:
 * another thread may borrow the socket. BORROWED: another thread is writing to it. See outbox.h. */
enum socket_access { SOCKET_OWNED, SOCKET_BORROWABLE, SOCKET_BORROWED };

struct subscriber {
    struct conn *conn;
    struct subscription_list subscriptions[SESSION_SUBSCRIPTIONS];
    size_t bytes; /* Memory used by the subscriptions, limited by SUBSCRIBER_BYTES_MAX. */
    /* Complete push messages that wait to be sent. If this buffer fails, the client is closed. */
    struct reply outbox;
    size_t outbox_charge; /* The part of the outbox that the client is charged for. */
    /* Entry in the mailbox of its I/O thread while is_ready is true. */
    LIST_ENTRY(subscriber) ready;
    /* Entry in broker->monitors while session.monitors is true. */
    LIST_ENTRY(subscriber) of_monitors;
    /* Output that a borrowing thread could not write, or NULL. It is sent before any other
     * output. */
    struct reply *unsent;
    uint8_t socket_access; /* An enum socket_access. */
    bool is_ready;
    bool is_too_costly; /* True if it is being disconnected for its patterns (patterns.h). */
    /* patterns_limit() uses these members. cost_ns is 0 at other times. */
    uint64_t cost_ns;
    struct subscriber *next_charged;
};

/* The subscribers of one I/O thread that have messages in their outbox. */
struct mailbox {
    struct subscriber_list ready, sending;
    bool posted; /* True if a callback that sends the messages is posted to the thread. */
};

/* See backlog.h. The lock comes after that of the broker, and only a loop's post_lock is taken
 * while it is held. `n`, `bytes` and `server` may be read with LOAD_RELAXED() without it. */
struct backlog {
    pthread_mutex_t lock;
    struct late_message *first, *last;
    size_t n, bytes;
    size_t excess_bytes; /* The growth that must be made up for before clients are served. */
    struct server *server;
    bool is_posted[SERVER_LOOPS_MAX]; /* True if a delivery is posted to that I/O thread. */
};

struct broker {
    pthread_mutex_t lock;
    struct backlog backlog;
    struct index topics, subscriptions;
    struct topic_list all[TOPIC_KINDS];
    uint32_t n_prefixes[BROKER_PREFIX_MAX + 1]; /* Number of prefixes of each length. */
    struct subscriber_list monitors;
    /* True during a publish by a thread that will call outbox_dispatch() later, so that no thread
     * needs to be woken now. */
    bool wakes_later;
    bool counts_locally; /* True if all clients are cluster-aware (cluster.routing = redirect). */
    uint64_t seed;
    /* Position of an incremental iteration over one of all[]. It advances if its topic is freed. */
    struct topic *cursor;
    /* Called after a topic's n_subscriptions has changed by `by`. */
    void (*counted)(void *arg, struct topic *topic, int by);
    void *counted_arg;
    struct mailbox mailboxes[SERVER_LOOPS_MAX];
    /* The following members may be read with LOAD_RELAXED() without the lock. */
    uint64_t buffer_max_bytes;
    uint64_t n_topics[TOPIC_KINDS], n_clients, n_monitors, n_delivered, n_disconnected;
    /* Atomic. Number of messages dropped because a peer link was congested, the backlog was
     * full or memory was exhausted. */
    uint64_t n_dropped;
};

/* broker_of() returns the server's broker. It does not need the lock. */
struct broker *broker_of(const struct server *server);

static inline struct loom_slice topic_name(const struct topic *topic)
{
    return slice_of(topic->name, topic->bytes);
}
struct topic *broker_find(const struct broker *b, enum topic_kind kind, struct loom_slice name);
/* broker_topic() finds or creates a topic, and returns NULL if memory is exhausted. broker_trim()
 * frees a topic if it is unused, and accepts NULL. */
struct topic *broker_topic(struct broker *b, enum topic_kind kind, struct loom_slice name);
void broker_trim(struct broker *b, struct topic *topic);

/* broker_subscribe() adds a subscription unless it already exists. It and broker_unsubscribe()
 * update the session's subscription counts.
 * Errors: LOOM_E_NOMEM or LOOM_E_LIMIT, in which case nothing has changed.
 * Thread: the subscriber's I/O thread. */
int broker_subscribe(struct broker *b, struct subscriber *s, enum topic_kind kind,
                     struct loom_slice name);
void broker_unsubscribe(struct broker *b, struct subscriber *s, enum topic_kind kind,
                        struct loom_slice name);

/* broker_publish() writes a message to the outboxes of the matching subscribers on this node.
 * `kind` is TOPIC_CHANNEL or TOPIC_SHARD. `current_loop` is the calling I/O thread if that thread
 * can send the messages before it sleeps, and NULL otherwise. The function takes the lock itself.
 * It is for a client's command, and may take patterns_cost_max_ns(). Others use backlog_publish().
 * Returns: the number of receivers on all nodes. */
uint64_t broker_publish(struct broker *b, struct loop *current_loop, enum topic_kind kind,
                        struct loom_slice channel, struct loom_slice text);
/* broker_deliver() is the part of broker_publish() that the backlog needs. The caller has bounded
 * the cost of the patterns. It returns the number of local receivers. */
uint64_t broker_deliver(struct broker *b, enum topic_kind kind, struct loom_slice channel,
                        struct loom_slice text);
/* broker_count_receivers() returns what broker_publish() would return, but sends nothing. */
uint64_t broker_count_receivers(struct broker *b, enum topic_kind kind, struct loom_slice channel);

extern struct client_ops subscriber_ops;
/* subscriber_of() returns the connection's subscriber, or NULL if it has never subscribed. */
static inline struct subscriber *subscriber_of(const struct conn *conn)
{
    return client_data(conn, &subscriber_ops);
}

#endif
