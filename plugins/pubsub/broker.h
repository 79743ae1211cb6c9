/* broker.h - who listens to what, on this node.
 *
 *   prefix --< pattern --+
 *              channel --+--< subscription >-- subscriber -- connection
 *        shard channel --+                         outbox
 *
 * A topic (any of the four on the left) exists while it has a subscription, at any node, or a
 * pattern.  A subscriber exists from its connection's first subscription until RESET or its end.
 *
 * Thread: any, with broker->lock held, but for what is marked.  It may be taken while partitions
 * are locked; only a loop's post_lock and a link's are taken under it.  A zeroed broker is empty.
 */
#ifndef PLUGINS_PUBSUB_BROKER_H
#define PLUGINS_PUBSUB_BROKER_H

#include <sys/queue.h>

#include "core/base/index.h"
#include "core/server/conn.h"

#define BROKER_NAME_MAX 65535u
#define BROKER_PREFIX_MAX 128u
#define SUBSCRIBER_BYTES_MAX (256u << 20) /* that one client's subscriptions may take */

/* The first three are those of enum session_subscription. */
enum topic_kind { TOPIC_CHANNEL, TOPIC_PATTERN, TOPIC_SHARD, TOPIC_PREFIX, TOPIC_KINDS };

LIST_HEAD(subscription_list, subscription);
LIST_HEAD(topic_list, topic);
LIST_HEAD(subscriber_list, subscriber);

struct topic {
    struct index_node node; /* first */
    LIST_ENTRY(topic) of_kind, of_prefix;
    struct subscription_list subscriptions;
    struct topic_list patterns; /* of a prefix */
    struct topic *prefix;       /* of a pattern */
    struct glob *glob;          /* likewise */
    uint64_t n_elsewhere;       /* subscriptions at other nodes: census.h */
    uint32_t n_subscriptions, bytes;
    enum topic_kind kind;
    char name[];
};

struct subscription {
    struct index_node node; /* first */
    LIST_ENTRY(subscription) of_topic, of_subscriber;
    struct topic *topic;
    struct subscriber *subscriber;
};

/* Who may write to a subscriber's socket: its own thread; any that borrows it; one that has. */
enum socket_loan { SOCKET_OWNED, SOCKET_LENT, SOCKET_BORROWED };

struct subscriber {
    struct conn *conn;
    struct subscription_list subscriptions[SESSION_SUBSCRIPTIONS];
    size_t bytes;                       /* against SUBSCRIBER_BYTES_MAX */
    struct reply outbox;                /* whole pushes; once it has failed the client is closed */
    LIST_ENTRY(subscriber) ready;       /* in its loop's mailbox, while is_ready */
    LIST_ENTRY(subscriber) of_monitors; /* while session.monitors */
    struct reply *unsent; /* what a borrower could not write: before all else; NULL: nothing */
    uint8_t loan;         /* enum socket_loan */
    bool is_ready;
};

/* The subscribers of one I/O thread whose outboxes hold something. */
struct mailbox {
    struct subscriber_list ready, sending;
    bool posted; /* the thread has been asked to send */
};

struct broker {
    pthread_mutex_t lock;
    struct index topics, subscriptions;
    struct topic_list all[TOPIC_KINDS];
    uint32_t n_prefixes[BROKER_PREFIX_MAX + 1]; /* by their length */
    struct subscriber_list monitors;
    bool wakes_later; /* during a publication: its thread will call outbox_dispatch() */
    uint64_t seed;
    struct topic *cursor; /* of a walk over one of all[]: it moves on when its topic goes */
    void (*counted)(void *arg, const struct topic *topic, int by); /* n_subscriptions has changed */
    void *counted_arg;
    struct mailbox mailboxes[SERVER_LOOPS_MAX];
    /* METRIC_READ() without the lock */
    uint64_t buffer_max_bytes;
    uint64_t n_topics[TOPIC_KINDS], n_clients, n_monitors, n_delivered, n_cut_off;
    uint64_t n_dropped; /* atomic: copies for other nodes */
};

struct broker *broker_of(const struct server *server); /* [any-thread] */

static inline struct slice topic_name(const struct topic *topic)
{
    return slice_of(topic->name, topic->bytes);
}
struct topic *broker_find(const struct broker *b, enum topic_kind kind, struct slice name);
/* broker_topic - found or made; NULL: no memory.  broker_trim - free it, if nothing needs it. */
struct topic *broker_topic(struct broker *b, enum topic_kind kind, struct slice name);
void broker_trim(struct broker *b, struct topic *topic);

/* broker_subscribe - once is as good as twice.  LOOM_E_NOMEM, LOOM_E_LIMIT: nothing has changed.
 * It and broker_unsubscribe() keep the counts of the session.  [the subscriber's thread] */
int broker_subscribe(struct broker *b, struct subscriber *s, enum topic_kind kind,
                     struct slice name);
void broker_unsubscribe(struct broker *b, struct subscriber *s, enum topic_kind kind,
                        struct slice name);

/* broker_publish - into the outboxes of this node; returns the receivers at all nodes.  kind:
 * TOPIC_CHANNEL or TOPIC_SHARD.  own: the I/O thread that this runs on, if it may send them before
 * it sleeps; else NULL.  Takes the lock itself. */
uint64_t broker_publish(struct broker *b, struct loop *own, enum topic_kind kind,
                        struct slice channel, struct slice text);

#endif
