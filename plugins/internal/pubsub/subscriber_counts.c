/* This file exchanges pub/sub subscriber counts between the nodes of a cluster. */
#include "plugins/internal/pubsub/subscriber_counts.h"

#include "core/base/clock.h"
#include "core/base/mem.h"
#include "core/base/mem_limit.h"
#include "plugins/common/pack.h"
#include "plugins/internal/pubsub/backlog.h"

#define DIGEST_INTERVAL_MS 1000u
#define COMPILE_BYTE_NS 64u /* This is charged for each byte of a new pattern. */
#define STEP_TOPICS 4096u   /* Maximum number of counts that are resent or removed in one tick. */
#define STEP_BYTES (256u << 10)
#define HEAD_BYTES_MAX 17u

/* The number of subscriptions that one other node has to one topic. */
struct remote_count {
    struct index_node node; /* Must be the first member. */
    TAILQ_ENTRY(remote_count) of_node;
    struct topic *topic;
    struct counts_node *at;
    uint32_t n, round;
};

/* topic_fingerprint() returns a hash of the topic that is the same on every node. A digest is the
 * sum of these hashes over all subscriptions. */
static uint64_t topic_fingerprint(const struct topic *topic)
{
    return hash_key(topic->name, topic->bytes, (uint8_t)topic->kind, 0);
}

/* ---- sending counts -------------------------------------------------------------------------- */

static struct pack frame_begin(const struct subscriber_counts *c, char at[HEAD_BYTES_MAX],
                               enum counts_frame type)
{
    struct pack p = pack_into(at, HEAD_BYTES_MAX);

    pack_u8(&p, (uint8_t)type);
    pack_u64(&p, c->broadcast->self(c->cluster));
    return p;
}

static void broadcast_count(const struct subscriber_counts *c, const struct topic *topic)
{
    char head[HEAD_BYTES_MAX];
    struct pack p = frame_begin(c, head, COUNTS_FRAME_COUNT);

    pack_u8(&p, (uint8_t)topic->kind);
    pack_u32(&p, topic->n_subscriptions);
    c->broadcast->to_all(c->cluster, BROADCAST_SUBSCRIBER_COUNTS,
                         (struct loom_slice[]){packed(&p), topic_name(topic)}, 2);
    if (!topic->has_ioredis_cluster) return;
    p = frame_begin(c, head, COUNTS_FRAME_IOREDIS_CLUSTER);
    pack_u8(&p, (uint8_t)topic->kind);
    c->broadcast->to_all(c->cluster, BROADCAST_SUBSCRIBER_COUNTS,
                         (struct loom_slice[]){packed(&p), topic_name(topic)}, 2);
}

static void on_counted(void *arg, struct topic *topic, int by)
{
    struct subscriber_counts *c = arg;

    c->digest += (uint64_t)by * topic_fingerprint(topic);
    if (topic->is_unsent) LIST_REMOVE(topic, of_unsent);
    topic->is_unsent = c->n_changes++ >= COUNTS_FLOOD_CHANGES && topic->n_subscriptions > 1;
    if (topic->is_unsent) LIST_INSERT_HEAD(&c->unsent, topic, of_unsent);
    else broadcast_count(c, topic);
}

static void broadcast_unsent(struct subscriber_counts *c)
{
    struct topic *topic;

    LIST_FOREACH (topic, &c->unsent, of_unsent) {
        topic->is_unsent = false;
        broadcast_count(c, topic);
    }
    LIST_INIT(&c->unsent);
    c->n_changes = 0;
}

static void broadcast_digest(struct subscriber_counts *c, uint64_t now_ms)
{
    char head[HEAD_BYTES_MAX];
    struct pack p = frame_begin(c, head, COUNTS_FRAME_DIGEST);

    pack_u64(&p, c->digest);
    c->broadcast->to_all(c->cluster, BROADCAST_SUBSCRIBER_COUNTS, (struct loom_slice[]){packed(&p)},
                         1);
    c->sent_ms = now_ms;
}

static void round_begin(struct subscriber_counts *c)
{
    char head[HEAD_BYTES_MAX];
    struct pack p = frame_begin(c, head, COUNTS_FRAME_ROUND);

    c->broadcast->to_all(c->cluster, BROADCAST_SUBSCRIBER_COUNTS, (struct loom_slice[]){packed(&p)},
                         1);
    c->in_round = true;
    c->round_kind = TOPIC_CHANNEL;
    c->broker->cursor = LIST_FIRST(&c->broker->all[TOPIC_CHANNEL]);
}

/* round_step() resends the next batch of counts. It skips topics that were created during the
 * round, because their counts were sent on creation. */
static void round_step(struct subscriber_counts *c, uint64_t now_ms)
{
    struct broker *b = c->broker;

    for (size_t n = 0, bytes = 0; c->in_round && n < STEP_TOPICS && bytes < STEP_BYTES;) {
        const struct topic *topic = b->cursor;

        if (topic != NULL) {
            b->cursor = LIST_NEXT(topic, of_kind);
            if (topic->n_subscriptions == 0) continue;
            broadcast_count(c, topic);
            n++;
            bytes += topic->bytes;
        } else if (c->round_kind != TOPIC_SHARD) {
            b->cursor = LIST_FIRST(&b->all[++c->round_kind]);
        } else {
            c->in_round = false;
            broadcast_digest(c, now_ms);
        }
    }
}

/* ---- the other nodes' counts ----------------------------------------------------------------- */

static struct remote_count *remote_count_find(const struct subscriber_counts *c,
                                              const struct counts_node *at,
                                              const struct topic *topic)
{
    for (struct index_node *node = index_chain(&c->remote_counts, topic->node.hash ^ at->id);
         node != NULL; node = node->next) {
        struct remote_count *count = (struct remote_count *)node;

        if (count->topic == topic && count->at == at) return count;
    }
    return NULL;
}

static struct remote_count *remote_count_create(struct subscriber_counts *c, struct counts_node *at,
                                                struct topic *topic)
{
    struct remote_count *count = mem_alloc(MEM_CONN, sizeof *count);

    if (count == NULL) return NULL;
    *count =
        (struct remote_count){.node.hash = topic->node.hash ^ at->id, .topic = topic, .at = at};
    if (index_add(&c->remote_counts, &count->node) != 0) {
        mem_free(MEM_CONN, count);
        return NULL;
    }
    TAILQ_INSERT_TAIL(&at->counts, count, of_node);
    return count;
}

/* remote_count_set() updates a count. If n is 0, it frees the count, and also the topic if that is
 * now unused. */
static void remote_count_set(struct subscriber_counts *c, struct remote_count *count, uint32_t n)
{
    struct counts_node *at = count->at;
    struct topic *topic = count->topic;
    uint64_t by = (uint64_t)n - count->n;

    at->digest += by * topic_fingerprint(topic);
    topic->n_remote += by;
    TAILQ_REMOVE(&at->counts, count, of_node);
    if (n == 0) {
        index_remove(&c->remote_counts, &count->node);
        mem_free(MEM_CONN, count);
        broker_trim(c->broker, topic);
        return;
    }
    count->n = n;
    count->round = at->round;
    TAILQ_INSERT_TAIL(&at->counts, count, of_node);
}

/* receive_count() stores a count from another node. If memory is exhausted it drops the count, and
 * the next digest reveals the difference. */
static int receive_count(struct subscriber_counts *c, struct counts_node *at, struct unpack *u)
{
    uint8_t kind = unpack_u8(u);
    uint32_t n = unpack_u32(u);
    const struct loom_slice name = unpack_rest(u);

    if (u->bad || kind > TOPIC_SHARD || name.len > BROKER_NAME_MAX) return LOOM_E_INVALID;
    struct topic *topic = n > 0 && mem_is_available(0) ? broker_topic(c->broker, kind, name)
                                                       : broker_find(c->broker, kind, name);
    struct remote_count *count = topic != NULL ? remote_count_find(c, at, topic) : NULL;

    if (count == NULL && kind == TOPIC_PATTERN) backlog_charge(name.len * COMPILE_BYTE_NS);
    if (count == NULL && topic != NULL) count = remote_count_create(c, at, topic);
    if (count != NULL) remote_count_set(c, count, n);
    else broker_trim(c->broker, topic);
    return 0;
}

static int receive_ioredis_cluster(struct subscriber_counts *c, struct unpack *u)
{
    uint8_t kind = unpack_u8(u);

    if (u->bad || kind > TOPIC_SHARD) return LOOM_E_INVALID;
    struct topic *topic = broker_find(c->broker, kind, unpack_rest(u));

    if (topic != NULL) topic->has_remote_ioredis_cluster = true;
    return 0;
}

static void node_sweep(struct subscriber_counts *c, struct counts_node *at, size_t n_max)
{
    for (size_t n = 0; at->sweeps && n < n_max; n++) {
        struct remote_count *oldest = TAILQ_FIRST(&at->counts);

        at->sweeps = oldest != NULL && oldest->round != at->round;
        if (at->sweeps) remote_count_set(c, oldest, 0);
    }
}

static void node_expire(struct subscriber_counts *c, struct counts_node *at, size_t n_max)
{
    at->round++;
    at->sweeps = true;
    node_sweep(c, at, n_max);
    if (TAILQ_EMPTY(&at->counts)) at->id = 0;
}

static int receive_digest(struct subscriber_counts *c, struct counts_node *at, struct unpack *u)
{
    uint64_t digest = unpack_u64(u);
    char head[HEAD_BYTES_MAX];

    if (u->bad) return LOOM_E_INVALID;
    at->sweeps = true;
    node_sweep(c, at, STEP_TOPICS);
    if (at->sweeps || digest == at->digest || c->cluster == NULL) return 0;
    struct pack p = frame_begin(c, head, COUNTS_FRAME_RESYNC);

    c->broadcast->to_one(c->cluster, at->id, BROADCAST_SUBSCRIBER_COUNTS,
                         (struct loom_slice[]){packed(&p)}, 1);
    return 0;
}

/* node_get() finds or allocates the slot for a node. It returns NULL if all slots are in use, which
 * lasts until departed nodes expire. */
static struct counts_node *node_get(struct subscriber_counts *c, uint64_t id)
{
    struct counts_node *vacant = NULL;

    for (struct counts_node *at = c->nodes; at < c->nodes + CLUSTER_NODES_MAX; at++) {
        if (at->id == id) return at;
        if (at->id == 0 && vacant == NULL) vacant = at;
    }
    if (vacant == NULL) return NULL;
    *vacant = (struct counts_node){.id = id};
    TAILQ_INIT(&vacant->counts);
    return vacant;
}

int subscriber_counts_receive(struct subscriber_counts *c, struct loom_slice payload,
                              uint64_t now_ms)
{
    struct unpack u = unpack_of(payload);
    uint8_t type = unpack_u8(&u);
    uint64_t id = unpack_u64(&u);
    int rc = 0;

    if (u.bad || id == 0) return LOOM_E_INVALID;
    if (!backlog_try_lock(c->broker)) return 0; /* A later digest reveals the lost frame. */
    struct counts_node *at = type != COUNTS_FRAME_RESYNC ? node_get(c, id) : NULL;

    if (type == COUNTS_FRAME_RESYNC && !c->in_round && c->cluster != NULL) round_begin(c);
    if (at != NULL) {
        at->received_ms = now_ms;
        if (type == COUNTS_FRAME_COUNT) rc = receive_count(c, at, &u);
        if (type == COUNTS_FRAME_DIGEST) rc = receive_digest(c, at, &u);
        if (type == COUNTS_FRAME_IOREDIS_CLUSTER) rc = receive_ioredis_cluster(c, &u);
        if (type == COUNTS_FRAME_ROUND) {
            at->round++;
            at->sweeps = false;
        }
    }
    pthread_mutex_unlock(&c->broker->lock);
    return rc;
}

/* ---- entry points ---------------------------------------------------------------------------- */

void subscriber_counts_tick(struct subscriber_counts *c, uint64_t now_ms)
{
    if (__atomic_load_n(&c->broker, __ATOMIC_ACQUIRE) == NULL) return;
    pthread_mutex_lock(&c->broker->lock);
    if (c->cluster != NULL) broadcast_unsent(c);
    if (c->cluster != NULL && c->in_round) round_step(c, now_ms);
    else if (c->cluster != NULL && c->digest != 0 && now_ms >= c->sent_ms + DIGEST_INTERVAL_MS)
        broadcast_digest(c, now_ms);
    for (struct counts_node *at = c->nodes; at < c->nodes + CLUSTER_NODES_MAX; at++) {
        if (at->id == 0) continue;
        if (now_ms >= at->received_ms + COUNTS_EXPIRY_MS) node_expire(c, at, STEP_TOPICS);
        else node_sweep(c, at, STEP_TOPICS);
    }
    pthread_mutex_unlock(&c->broker->lock);
}

static int on_frame(void *counts, struct loom_slice payload)
{
    return subscriber_counts_receive(counts, payload, clock_boot_ms());
}

void subscriber_counts_attach(struct subscriber_counts *c, struct broker *b,
                              const struct broadcast_ops *broadcast, struct cluster *cluster)
{
    if (cluster == NULL) return;
    pthread_mutex_lock(&b->lock);
    c->broadcast = broadcast;
    c->cluster = cluster;
    b->counted = on_counted;
    b->counted_arg = c;
    __atomic_store_n(&c->broker, b, __ATOMIC_RELEASE);
    pthread_mutex_unlock(&b->lock);
    c->broadcast->listen(cluster, BROADCAST_SUBSCRIBER_COUNTS, on_frame, c);
}

void subscriber_counts_detach(struct subscriber_counts *c)
{
    if (c->broker == NULL) return;
    pthread_mutex_lock(&c->broker->lock);
    c->cluster = NULL;
    c->broker->counted = NULL;
    pthread_mutex_unlock(&c->broker->lock);
}

void subscriber_counts_free(struct subscriber_counts *c)
{
    for (struct counts_node *at = c->nodes; at < c->nodes + CLUSTER_NODES_MAX; at++)
        if (at->id != 0) node_expire(c, at, SIZE_MAX);
}
