/* This file exchanges pub/sub subscriber counts between the nodes of a cluster. */
#include "plugins/pubsub/census.h"

#include "core/base/clock.h"
#include "core/base/mem.h"
#include "core/base/pack.h"

#define TELL_EVERY_MS 1000u
#define STEP_TOPICS 4096u /* Maximum number of counts that are resent or removed in one tick. */
#define STEP_BYTES (256u << 10)
#define HEAD_BYTES_MAX 17u

/* The number of subscriptions that one other node has to one topic. */
struct tally {
    struct index_node node; /* Must be the first member. */
    TAILQ_ENTRY(tally) of_node;
    struct topic *topic;
    struct census_node *at;
    uint32_t n, round;
};

/* topic_fingerprint() returns a hash of the topic that is the same on every node. A digest is the
 * sum of these hashes over all subscriptions. */
static uint64_t topic_print(const struct topic *topic)
{
    return hash_key(topic->name, topic->bytes, (uint8_t)topic->kind, 0);
}

/* ---- sending counts -------------------------------------------------------------------------- */

static struct pack frame_begin(const struct census *c, char at[HEAD_BYTES_MAX],
                               enum census_frame what)
{
    struct pack p = pack_into(at, HEAD_BYTES_MAX);

    pack_u8(&p, (uint8_t)what);
    pack_u64(&p, c->broadcast->self(c->cluster));
    return p;
}

static void count_tell(const struct census *c, const struct topic *topic)
{
    char head[HEAD_BYTES_MAX];
    struct pack p = frame_begin(c, head, CENSUS_COUNT);

    pack_u8(&p, (uint8_t)topic->kind);
    pack_u32(&p, topic->n_subscriptions);
    c->broadcast->to_all(c->cluster, BROADCAST_CENSUS,
                         (struct slice[]){packed(&p), topic_name(topic)}, 2);
}

static void on_counted(void *arg, const struct topic *topic, int by)
{
    struct census *c = arg;

    c->digest += (uint64_t)by * topic_print(topic);
    count_tell(c, topic);
}

static void digest_tell(struct census *c, uint64_t now_ms)
{
    char head[HEAD_BYTES_MAX];
    struct pack p = frame_begin(c, head, CENSUS_DIGEST);

    pack_u64(&p, c->digest);
    c->broadcast->to_all(c->cluster, BROADCAST_CENSUS, (struct slice[]){packed(&p)}, 1);
    c->told_ms = now_ms;
}

static void round_begin(struct census *c)
{
    char head[HEAD_BYTES_MAX];
    struct pack p = frame_begin(c, head, CENSUS_ROUND);

    c->broadcast->to_all(c->cluster, BROADCAST_CENSUS, (struct slice[]){packed(&p)}, 1);
    c->in_round = true;
    c->round_kind = TOPIC_CHANNEL;
    c->broker->cursor = LIST_FIRST(&c->broker->all[TOPIC_CHANNEL]);
}

/* round_step() resends the next batch of counts. It skips topics that were created during the
 * round, because their counts were sent on creation. */
static void round_step(struct census *c, uint64_t now_ms)
{
    struct broker *b = c->broker;

    for (size_t n = 0, bytes = 0; c->in_round && n < STEP_TOPICS && bytes < STEP_BYTES;) {
        const struct topic *topic = b->cursor;

        if (topic != NULL) {
            b->cursor = LIST_NEXT(topic, of_kind);
            if (topic->n_subscriptions == 0) continue;
            count_tell(c, topic);
            n++;
            bytes += topic->bytes;
        } else if (c->round_kind != TOPIC_SHARD) {
            b->cursor = LIST_FIRST(&b->all[++c->round_kind]);
        } else {
            c->in_round = false;
            digest_tell(c, now_ms);
        }
    }
}

/* ---- the other nodes' counts ----------------------------------------------------------------- */

static struct tally *tally_find(const struct census *c, const struct census_node *at,
                                const struct topic *topic)
{
    for (struct index_node *node = index_chain(&c->tallies, topic->node.hash ^ at->id);
         node != NULL; node = node->next) {
        struct tally *tally = (struct tally *)node;

        if (tally->topic == topic && tally->at == at) return tally;
    }
    return NULL;
}

static struct tally *tally_create(struct census *c, struct census_node *at, struct topic *topic)
{
    struct tally *tally = mem_alloc(MEM_CONN, sizeof *tally);

    if (tally == NULL) return NULL;
    *tally = (struct tally){.node.hash = topic->node.hash ^ at->id, .topic = topic, .at = at};
    if (index_add(&c->tallies, &tally->node) != 0) {
        mem_free(MEM_CONN, tally);
        return NULL;
    }
    TAILQ_INSERT_TAIL(&at->tallies, tally, of_node);
    return tally;
}

/* remote_count_set() updates a count. If n is 0, it frees the count, and also the topic if that is
 * now unused. */
static void tally_set(struct census *c, struct tally *tally, uint32_t n)
{
    struct census_node *at = tally->at;
    struct topic *topic = tally->topic;
    uint64_t by = (uint64_t)n - tally->n;

    at->digest += by * topic_print(topic);
    topic->n_elsewhere += by;
    TAILQ_REMOVE(&at->tallies, tally, of_node);
    if (n == 0) {
        index_remove(&c->tallies, &tally->node);
        mem_free(MEM_CONN, tally);
        broker_trim(c->broker, topic);
        return;
    }
    tally->n = n;
    tally->round = at->round;
    TAILQ_INSERT_TAIL(&at->tallies, tally, of_node);
}

/* receive_count() stores a count from another node. If memory is exhausted it drops the count, and
 * the next digest reveals the difference. */
static int count_heard(struct census *c, struct census_node *at, struct unpack *u)
{
    uint8_t kind = unpack_u8(u);
    uint32_t n = unpack_u32(u);
    const struct slice name = unpack_rest(u);

    if (u->bad || kind > TOPIC_SHARD || name.bytes > BROKER_NAME_MAX) return LOOM_E_INVALID;
    struct topic *topic = broker_topic(c->broker, kind, name);
    struct tally *tally = topic != NULL ? tally_find(c, at, topic) : NULL;

    if (tally == NULL && topic != NULL) tally = tally_create(c, at, topic);
    if (tally != NULL) tally_set(c, tally, n);
    else broker_trim(c->broker, topic);
    return 0;
}

static void node_sweep(struct census *c, struct census_node *at, size_t n_most)
{
    for (size_t n = 0; at->sweeps && n < n_most; n++) {
        struct tally *oldest = TAILQ_FIRST(&at->tallies);

        at->sweeps = oldest != NULL && oldest->round != at->round;
        if (at->sweeps) tally_set(c, oldest, 0);
    }
}

static void node_forget(struct census *c, struct census_node *at, size_t n_most)
{
    at->round++;
    at->sweeps = true;
    node_sweep(c, at, n_most);
    if (TAILQ_EMPTY(&at->tallies)) at->id = 0;
}

static int digest_heard(struct census *c, struct census_node *at, struct unpack *u)
{
    uint64_t digest = unpack_u64(u);
    char head[HEAD_BYTES_MAX];

    if (u->bad) return LOOM_E_INVALID;
    at->sweeps = true;
    node_sweep(c, at, STEP_TOPICS);
    if (at->sweeps || digest == at->digest || c->cluster == NULL) return 0;
    struct pack p = frame_begin(c, head, CENSUS_ASK);

    c->broadcast->to_one(c->cluster, at->id, BROADCAST_CENSUS, (struct slice[]){packed(&p)}, 1);
    return 0;
}

/* node_get() finds or allocates the slot for a node. It returns NULL if all slots are in use, which
 * lasts until departed nodes expire. */
static struct census_node *node_get(struct census *c, uint64_t id)
{
    struct census_node *vacant = NULL;

    for (struct census_node *at = c->nodes; at < c->nodes + CLUSTER_NODES_MAX; at++) {
        if (at->id == id) return at;
        if (at->id == 0 && vacant == NULL) vacant = at;
    }
    if (vacant == NULL) return NULL;
    *vacant = (struct census_node){.id = id};
    TAILQ_INIT(&vacant->tallies);
    return vacant;
}

int census_heard(struct census *c, struct slice payload, uint64_t now_ms)
{
    struct unpack u = unpack_of(payload);
    uint8_t what = unpack_u8(&u);
    uint64_t id = unpack_u64(&u);
    int rc = 0;

    if (u.bad || id == 0) return LOOM_E_INVALID;
    pthread_mutex_lock(&c->broker->lock);
    struct census_node *at = what != CENSUS_ASK ? node_get(c, id) : NULL;

    if (what == CENSUS_ASK && !c->in_round && c->cluster != NULL) round_begin(c);
    if (at != NULL) {
        at->heard_ms = now_ms;
        if (what == CENSUS_COUNT) rc = count_heard(c, at, &u);
        if (what == CENSUS_DIGEST) rc = digest_heard(c, at, &u);
        if (what == CENSUS_ROUND) {
            at->round++;
            at->sweeps = false;
        }
    }
    pthread_mutex_unlock(&c->broker->lock);
    return rc;
}

/* ---- entry points ---------------------------------------------------------------------------- */

void census_tick(struct census *c, uint64_t now_ms)
{
    if (__atomic_load_n(&c->broker, __ATOMIC_ACQUIRE) == NULL) return;
    pthread_mutex_lock(&c->broker->lock);
    if (c->cluster != NULL && c->in_round) round_step(c, now_ms);
    else if (c->cluster != NULL && c->digest != 0 && now_ms >= c->told_ms + TELL_EVERY_MS)
        digest_tell(c, now_ms);
    for (struct census_node *at = c->nodes; at < c->nodes + CLUSTER_NODES_MAX; at++) {
        if (at->id == 0) continue;
        if (now_ms >= at->heard_ms + CENSUS_FORGET_MS) node_forget(c, at, STEP_TOPICS);
        else node_sweep(c, at, STEP_TOPICS);
    }
    pthread_mutex_unlock(&c->broker->lock);
}

static int on_frame(void *census, struct slice payload)
{
    return census_heard(census, payload, clock_boot_ms());
}

void census_attach(struct census *c, struct broker *b, const struct broadcast_ops *broadcast,
                   struct cluster *cluster)
{
    if (cluster == NULL) return;
    pthread_mutex_lock(&b->lock);
    c->broadcast = broadcast;
    c->cluster = cluster;
    b->counted = on_counted;
    b->counted_arg = c;
    __atomic_store_n(&c->broker, b, __ATOMIC_RELEASE);
    pthread_mutex_unlock(&b->lock);
    c->broadcast->listen(cluster, BROADCAST_CENSUS, on_frame, c);
}

void census_detach(struct census *c)
{
    if (c->broker == NULL) return;
    pthread_mutex_lock(&c->broker->lock);
    c->cluster = NULL;
    c->broker->counted = NULL;
    pthread_mutex_unlock(&c->broker->lock);
}

void census_free(struct census *c)
{
    for (struct census_node *at = c->nodes; at < c->nodes + CLUSTER_NODES_MAX; at++)
        if (at->id != 0) node_forget(c, at, SIZE_MAX);
}
