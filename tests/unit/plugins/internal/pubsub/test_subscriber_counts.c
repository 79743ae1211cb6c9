/* This file tests the subscriber counts of other nodes with handmade frames. Nothing is sent over a network. */
#include <criterion/criterion.h>

#include "plugins/common/pack.h"
#include "plugins/internal/pubsub/subscriber_counts.h"

static struct broker broker;
static struct subscriber_counts counts = {.broker = &broker};

static void close_counts(void)
{
    subscriber_counts_free(&counts);
    cr_expect(broker.topics.chains == NULL && counts.remote_counts.chains == NULL, "something is left");
}

TestSuite(counts, .fini = close_counts);

static struct pack frame_of(char at[64], enum counts_frame what, uint64_t id)
{
    struct pack p = pack_into(at, 64);

    pack_u8(&p, (uint8_t)what);
    pack_u64(&p, id);
    return p;
}

static int tell(uint64_t id, enum topic_kind kind, const char *name, uint32_t n, uint64_t now_ms)
{
    char at[64];
    struct pack p = frame_of(at, COUNTS_FRAME_COUNT, id);

    pack_u8(&p, (uint8_t)kind);
    pack_u32(&p, n);
    pack_bytes(&p, name, strlen(name));
    return subscriber_counts_receive(&counts, packed(&p), now_ms);
}

static void mark(uint64_t id, enum counts_frame what)
{
    char at[64];
    struct pack p = frame_of(at, what, id);

    pack_u64(&p, 0);
    cr_assert_eq(subscriber_counts_receive(&counts, packed(&p), 0), 0);
}

static uint64_t receivers(const char *channel)
{
    return broker_publish(&broker, NULL, TOPIC_CHANNEL, slice_of(channel, strlen(channel)), slice_of("", 0));
}

Test(counts, a_count_replaces_that_nodes_last)
{
    tell(1, TOPIC_CHANNEL, "news", 2, 0);
    tell(2, TOPIC_CHANNEL, "news", 3, 0);
    tell(2, TOPIC_PATTERN, "n*", 10, 0);
    cr_expect_eq(receivers("news"), 15);
    tell(1, TOPIC_CHANNEL, "news", 1, 0);
    tell(2, TOPIC_CHANNEL, "news", 0, 0);
    cr_expect_eq(receivers("news"), 11);
    cr_expect_eq(broker.n_delivered, 0);
}

Test(counts, what_a_round_does_not_repeat_goes_at_its_end)
{
    tell(1, TOPIC_CHANNEL, "kept", 1, 0);
    tell(1, TOPIC_CHANNEL, "gone", 1, 0);
    mark(1, COUNTS_FRAME_ROUND);
    tell(1, TOPIC_CHANNEL, "kept", 1, 0);
    subscriber_counts_tick(&counts, 1);
    cr_expect_eq(receivers("gone"), 1);
    mark(1, COUNTS_FRAME_DIGEST);
    cr_expect(receivers("gone") == 0 && receivers("kept") == 1);
}

Test(counts, a_silent_node_is_forgotten)
{
    tell(1, TOPIC_CHANNEL, "news", 1, 0);
    tell(2, TOPIC_CHANNEL, "news", 2, 1);
    subscriber_counts_tick(&counts, COUNTS_EXPIRY_MS);
    cr_expect_eq(receivers("news"), 2);
}

static size_t n_sent;

static uint32_t count_frame(struct cluster *cluster, uint32_t topic, const struct loom_slice *parts, size_t n_parts)
{
    (void)cluster, (void)topic, (void)parts, (void)n_parts;
    n_sent++;
    return 0;
}

static uint64_t own_id(const struct cluster *cluster) { return cluster != NULL; }

static void ignore_listener(struct cluster *cluster, uint32_t topic,
                            int (*on_message)(void *arg, struct loom_slice payload), void *arg)
{
    (void)cluster, (void)topic, (void)on_message, (void)arg;
}

static void change(struct topic *topic, int by, uint32_t n_times)
{
    while (n_times-- > 0) {
        topic->n_subscriptions += (uint32_t)by;
        broker.counted(broker.counted_arg, topic, by);
    }
}

Test(counts, a_flood_of_changes_is_sent_once_per_tick)
{
    const struct broadcast_ops ops = {.listen = ignore_listener, .to_all = count_frame, .self = own_id};
    struct topic *topic = broker_topic(&broker, TOPIC_CHANNEL, slice_of("news", 4));

    subscriber_counts_attach(&counts, &broker, &ops, (struct cluster *)(void *)&n_sent);
    change(topic, 1, 10 * COUNTS_FLOOD_CHANGES);
    cr_expect_eq(n_sent, COUNTS_FLOOD_CHANGES);
    subscriber_counts_tick(&counts, 1);
    cr_expect_eq(n_sent, COUNTS_FLOOD_CHANGES + 1);

    /* The counts 1 and 0 do not wait, so the tick never sees a topic that has been freed. */
    n_sent = 0;
    change(topic, -1, 10 * COUNTS_FLOOD_CHANGES);
    broker_trim(&broker, topic);
    subscriber_counts_tick(&counts, 2);
    cr_expect_eq(n_sent, COUNTS_FLOOD_CHANGES + 2);
}

Test(counts, damaged_frames_are_refused)
{
    char at[64] = {0};

    cr_expect_eq(tell(1, TOPIC_PREFIX, "n", 1, 0), LOOM_E_INVALID);
    cr_expect_eq(tell(0, TOPIC_CHANNEL, "n", 1, 0), LOOM_E_INVALID);
    frame_of(at, COUNTS_FRAME_COUNT, 1);
    for (size_t n = 0; n < 14; n++)
        cr_expect_eq(subscriber_counts_receive(&counts, slice_of(at, n), 0), LOOM_E_INVALID);
}
