/* This file implements the topics, the subscriptions and the local delivery of pub/sub messages. */
#include "plugins/internal/pubsub/broker.h"

#include "core/base/blob.h"
#include "core/base/mem.h"
#include "core/base/mem_limit.h"
#include "core/server/conn_memory.h"
#include "plugins/common/glob.h"
#include "plugins/internal/common/reply_helpers.h"
#include "plugins/internal/pubsub/outbox.h"
#include "plugins/internal/pubsub/patterns.h"

/* An ioredis Cluster gives its subscriber connections a name with this prefix. */
#define IOREDIS_CLUSTER "ioredis-cluster("

/* Messages of at least this size are shared by the outboxes instead of being copied. */
#define SHARED_BYTES_MIN 4096u
/* Memory that a compiled pattern uses per byte of its text; see glob.h. */
#define GLOB_TOKEN_BYTES 35u

/* ---- topics ---------------------------------------------------------------------------------- */

static uint64_t topic_hash(const struct broker *b, enum topic_kind kind, struct loom_slice name)
{
    return hash_key(name.data, name.len, (uint8_t)kind, b->seed);
}

struct topic *broker_find(const struct broker *b, enum topic_kind kind, struct loom_slice name)
{
    if (b->n_topics[kind] == 0) return NULL;
    uint64_t hash = topic_hash(b, kind, name);

    for (struct index_node *node = index_chain(&b->topics, hash); node != NULL; node = node->next) {
        struct topic *topic = (struct topic *)node;

        if (node->hash == hash && topic->kind == kind && slice_equal(topic_name(topic), name))
            return topic;
    }
    return NULL;
}

void broker_trim(struct broker *b, struct topic *topic)
{
    while (topic != NULL && topic->n_subscriptions + topic->n_remote == 0 &&
           LIST_EMPTY(&topic->patterns[PATTERNS_DELIVERED]) &&
           LIST_EMPTY(&topic->patterns[PATTERNS_COUNTED])) {
        struct topic *prefix = topic->prefix;

        if (prefix != NULL) LIST_REMOVE(topic, of_prefix);
        if (topic->kind == TOPIC_PREFIX) b->n_prefixes[topic->bytes]--;
        if (b->cursor == topic) b->cursor = LIST_NEXT(topic, of_kind);
        LIST_REMOVE(topic, of_kind);
        index_remove(&b->topics, &topic->node);
        STORE_RELAXED(b->n_topics[topic->kind], b->n_topics[topic->kind] - 1);
        glob_free(topic->glob);
        mem_free(MEM_CONN, topic);
        topic = prefix;
    }
}

/* topic_get() finds or creates a topic. It returns NULL if memory is exhausted. */
static struct topic *topic_get(struct broker *b, enum topic_kind kind, struct loom_slice name)
{
    struct topic *topic = broker_find(b, kind, name);

    if (topic != NULL) return topic;
    topic = mem_zalloc(MEM_CONN, sizeof *topic + name.len);
    if (topic == NULL) return NULL;
    topic->node.hash = topic_hash(b, kind, name);
    topic->kind = kind;
    topic->bytes = (uint32_t)name.len;
    memcpy(topic->name, name.data, name.len);
    if (index_add(&b->topics, &topic->node) != 0) {
        mem_free(MEM_CONN, topic);
        return NULL;
    }
    LIST_INSERT_HEAD(&b->all[kind], topic, of_kind);
    METRIC_ADD(b->n_topics[kind], 1);
    if (kind == TOPIC_PREFIX) b->n_prefixes[name.len]++;
    return topic;
}

struct topic *broker_topic(struct broker *b, enum topic_kind kind, struct loom_slice name)
{
    struct topic *topic = topic_get(b, kind, name);

    if (topic == NULL || kind != TOPIC_PATTERN || topic->prefix != NULL ||
        patterns_add(b, topic) == 0)
        return topic;
    broker_trim(b, topic);
    return NULL;
}

/* ---- subscriptions --------------------------------------------------------------------------- */

static uint64_t subscription_hash(const struct topic *topic, const struct subscriber *s)
{
    return hash_key(&s->conn->session.id, sizeof(uint64_t), 0, topic->node.hash);
}

static struct subscription *subscription_find(const struct broker *b, const struct topic *topic,
                                              const struct subscriber *s)
{
    if (topic == NULL) return NULL;
    for (struct index_node *node = index_chain(&b->subscriptions, subscription_hash(topic, s));
         node != NULL; node = node->next) {
        struct subscription *subscription = (struct subscription *)node;

        if (subscription->topic == topic && subscription->subscriber == s) return subscription;
    }
    return NULL;
}

/* subscription_bytes() estimates the memory of one subscription, as if no other client shared its
 * topic. */
static size_t subscription_bytes(enum topic_kind kind, size_t name_bytes)
{
    size_t bytes = sizeof(struct subscription) + sizeof(struct topic) + name_bytes;

    return kind == TOPIC_PATTERN ? 2 * bytes + GLOB_TOKEN_BYTES * name_bytes : bytes;
}

static void subscription_count(struct broker *b, struct subscriber *s, struct topic *topic, int by)
{
    struct session *session = &s->conn->session;
    bool was_subscribed = session_is_subscribed(session);
    size_t old_bytes = s->bytes;

    topic->n_subscriptions += (uint32_t)by;
    if (topic->kind == TOPIC_PATTERN && !s->is_too_costly) patterns_count_receiver(topic, by);
    if (by > 0 && session->name != NULL &&
        strncmp(session->name, IOREDIS_CLUSTER, strlen(IOREDIS_CLUSTER)) == 0)
        topic->has_ioredis_cluster = true;
    s->bytes += (size_t)by * subscription_bytes(topic->kind, topic->bytes);
    conn_memory_add(s->conn, old_bytes, s->bytes);
    METRIC_ADD(session->n_subscriptions[topic->kind], (uint32_t)by);
    if (was_subscribed != session_is_subscribed(session)) METRIC_ADD(b->n_clients, (uint64_t)by);
    if (b->counted != NULL) b->counted(b->counted_arg, topic, by);
}

int broker_subscribe(struct broker *b, struct subscriber *s, enum topic_kind kind,
                     struct loom_slice name)
{
    if (subscription_find(b, broker_find(b, kind, name), s) != NULL) return 0;
    if (s->bytes + subscription_bytes(kind, name.len) > SUBSCRIBER_BYTES_MAX) return LOOM_E_LIMIT;
    struct topic *topic = broker_topic(b, kind, name);
    struct subscription *subscription = NULL;

    if (topic != NULL) subscription = mem_alloc(MEM_CONN, sizeof *subscription);
    if (subscription != NULL)
        *subscription = (struct subscription){
            .node.hash = subscription_hash(topic, s), .topic = topic, .subscriber = s};
    if (subscription == NULL || index_add(&b->subscriptions, &subscription->node) != 0) {
        mem_free(MEM_CONN, subscription);
        broker_trim(b, topic);
        return LOOM_E_NOMEM;
    }
    LIST_INSERT_HEAD(&topic->subscriptions, subscription, of_topic);
    LIST_INSERT_HEAD(&s->subscriptions[kind], subscription, of_subscriber);
    subscription_count(b, s, topic, 1);
    return 0;
}

void broker_unsubscribe(struct broker *b, struct subscriber *s, enum topic_kind kind,
                        struct loom_slice name)
{
    struct topic *topic = broker_find(b, kind, name);
    struct subscription *subscription = subscription_find(b, topic, s);

    if (subscription == NULL) return;
    LIST_REMOVE(subscription, of_topic);
    LIST_REMOVE(subscription, of_subscriber);
    index_remove(&b->subscriptions, &subscription->node);
    mem_free(MEM_CONN, subscription);
    subscription_count(b, s, topic, -1);
    broker_trim(b, topic);
}

/* ---- messages -------------------------------------------------------------------------------- */

struct publication {
    bool only_counts; /* True if the receivers are counted, but get no message. */
    struct loom_slice channel, text;
    /* A shared copy of a large message, created for its first subscriber. */
    struct blob *shared;
    uint64_t n_receivers, n_remote;
};

/* push_write() writes one message to an outbox. It returns the encoded bytes if they can be copied
 * to other outboxes, and an empty slice otherwise. */
static struct loom_slice push_write(struct reply *out, const struct topic *topic,
                                    const struct publication *p)
{
    static const struct loom_slice words[] = {{"message", 7}, {"pmessage", 8}, {"smessage", 8}};
    size_t before = out->bytes;

    reply_push(out, topic->kind == TOPIC_PATTERN ? 4 : 3);
    reply_bulk(out, words[topic->kind].data, words[topic->kind].len);
    if (topic->kind == TOPIC_PATTERN) reply_bulk(out, topic->name, topic->bytes);
    reply_bulk(out, p->channel.data, p->channel.len);
    if (p->shared != NULL) reply_blob(out, p->shared, blob_data(p->shared), p->text.len);
    else reply_bulk(out, p->text.data, p->text.len);
    if (p->shared != NULL || out->failed != REPLY_NO_FAILURE) return slice_of(NULL, 0);
    return slice_of(out->at + before, out->bytes - before);
}

static void topic_deliver(struct broker *b, const struct topic *topic, struct publication *p)
{
    const struct subscription *subscription = NULL;
    struct loom_slice written[2] = {{0}}; /* The encoded message in RESP2 and in RESP3. */

    if (topic == NULL) return;
    p->n_remote += topic->n_remote;
    p->n_receivers += topic->kind == TOPIC_PATTERN ? topic->n_receivers : topic->n_subscriptions;
    if (topic->n_subscriptions == 0 || p->only_counts) return;
    /* Only a large message may be refused, because a refusal closes the subscriber. */
    bool was_refusable = mem_set_refusable(p->text.len > MEM_STEP_BYTES);

    if (p->shared == NULL && p->text.len >= SHARED_BYTES_MIN) {
        /* If this allocation fails, each subscriber gets its own copy. */
        p->shared = blob_new(p->text.len);
        if (p->shared != NULL) memcpy(blob_data(p->shared), p->text.data, p->text.len);
    }
    LIST_FOREACH (subscription, &topic->subscriptions, of_topic) {
        struct reply *out = outbox_open(b, subscription->subscriber);
        struct loom_slice *same = &written[out->proto == 3];

        if (same->len > 0) reply_raw(out, same->data, same->len);
        else *same = push_write(out, topic, p);
        if (outbox_charge(b, subscription->subscriber, topic->n_subscriptions))
            written[0].len = written[1].len = 0;
    }
    mem_set_refusable(was_refusable);
}

static void deliver_locally(struct broker *b, enum topic_kind kind, struct publication *p)
{
    topic_deliver(b, broker_find(b, kind, p->channel), p);
    if (kind == TOPIC_CHANNEL && b->n_topics[TOPIC_PATTERN] > 0)
        for (struct pattern_cursor at = {0}; patterns_next(b, p->channel, PATTERNS_DELIVERED, &at);)
            if (glob_match(at.pattern->glob, p->channel)) topic_deliver(b, at.pattern, p);
    if (!p->only_counts) METRIC_ADD(b->n_delivered, p->n_receivers);
    blob_drop(p->shared);
}

/* deliver_and_count() returns the number of receivers on all nodes. The patterns of other nodes get
 * the time that is left, because they affect only that number. */
static uint64_t deliver_and_count(struct broker *b, enum topic_kind kind, struct publication *p)
{
    bool has_patterns = kind == TOPIC_CHANNEL && b->n_topics[TOPIC_PATTERN] > 0;
    const uint64_t max_ns = patterns_cost_max_ns();
    uint64_t ns = has_patterns ? patterns_limit(b, p->channel, max_ns) : 0;

    deliver_locally(b, kind, p);
    for (struct pattern_cursor at = {0};
         has_patterns && patterns_next(b, p->channel, PATTERNS_COUNTED, &at) &&
         (ns += glob_cost(at.pattern->glob, p->channel.len)) <= max_ns;)
        if (at.pattern->n_remote > 0 && glob_match(at.pattern->glob, p->channel))
            p->n_remote += at.pattern->n_remote;
    return p->n_receivers + p->n_remote;
}

uint64_t broker_deliver(struct broker *b, enum topic_kind kind, struct loom_slice channel,
                        struct loom_slice text)
{
    struct publication p = {.channel = channel, .text = text};

    deliver_locally(b, kind, &p);
    return p.n_receivers;
}

uint64_t broker_count_receivers(struct broker *b, enum topic_kind kind, struct loom_slice channel)
{
    pthread_mutex_lock(&b->lock);
    uint64_t n =
        deliver_and_count(b, kind, &(struct publication){.only_counts = true, .channel = channel});

    pthread_mutex_unlock(&b->lock);
    return n;
}

uint64_t broker_publish(struct broker *b, struct loop *current_loop, enum topic_kind kind,
                        struct loom_slice channel, struct loom_slice text)
{
    struct publication p = {.channel = channel, .text = text};

    pthread_mutex_lock(&b->lock);
    b->wakes_later = current_loop != NULL;
    uint64_t n = deliver_and_count(b, kind, &p);

    b->wakes_later = false;
    pthread_mutex_unlock(&b->lock);
    if (current_loop != NULL && p.n_receivers > 0) loop_before_sleep(current_loop);
    return n;
}
