/* This file tests the pub/sub broker with one client that publishes to itself, on an idle event loop. */
#include <criterion/criterion.h>
#include <stdio.h>

#include "core/base/mem.h"
#include "plugins/common/glob.h"
#include "plugins/internal/pubsub/pubsub.h"
#include "tests/unit/core/server/cmd_kit.h"

static struct cmd_kit kit;
static struct broker *b;

static void open_kit(void)
{
    cmd_kit_open(&kit, NULL);
    b = broker_of(&kit.server);
    b->buffer_max_bytes = 1 << 20;
    b->mailboxes[0].posted = true; /* there is no thread to wake */
}

static void close_kit(void)
{
    if (kit.conn.session.is_subscriber) subscriber_ops.ended(&kit.conn, false);
    cr_expect(b->topics.chains == NULL && b->subscriptions.chains == NULL && b->n_clients == 0, "something is left");
    reply_free(&kit.loop.reply);
    cmd_kit_close(&kit);
}

static const char *pushes(void)
{
    static char text[1024];
    struct reply *reply = &kit.loop.reply;

    reply_begin(reply, 2, 0);
    subscriber_ops.before_commands(&kit.conn);
    snprintf(text, sizeof text, "%.*s", (int)reply->bytes, reply->bytes != 0 ? reply->at : "");
    return text;
}

static struct loom_slice text_of(const char *text) { return slice_of(text, strlen(text)); }

TestSuite(broker, .init = open_kit, .fini = close_kit);

Test(broker, a_subscriber_of_resp2_only_listens)
{
    CMD_STEPS(&kit, {"UNSUBSCRIBE", "*3\r\n$11\r\nunsubscribe\r\n$-1\r\n:0\r\n"},
              {"SUBSCRIBE a a", "*3\r\n$9\r\nsubscribe\r\n$1\r\na\r\n:1\r\n*3\r\n$9\r\nsubscribe\r\n$1\r\na\r\n:1\r\n"},
              {"PSUBSCRIBE a", "*3\r\n$10\r\npsubscribe\r\n$1\r\na\r\n:2\r\n"},
              {"SSUBSCRIBE a", "*3\r\n$10\r\nssubscribe\r\n$1\r\na\r\n:1\r\n"},
              {"PING", "*2\r\n$4\r\npong\r\n$0\r\n\r\n"}, {"PING x", "*2\r\n$4\r\npong\r\n$1\r\nx\r\n"},
              {"GET a", "-ERR Can't execute 'get': only (P|S)SUBSCRIBE / (P|S)UNSUBSCRIBE / PING / QUIT / RESET are "
                        "allowed in this context\r\n"},
              {"PUNSUBSCRIBE", "*3\r\n$12\r\npunsubscribe\r\n$1\r\na\r\n:1\r\n"}, {"RESET", "+RESET\r\n"},
              {"PING", "+PONG\r\n"}, {"PUBLISH a b", ":0\r\n"}, {"SPUBLISH a b", ":0\r\n"});
}

Test(broker, channels_patterns_and_shard_channels_are_apart)
{
    cmd_say(&kit, "HELLO 3");
    cmd_say(&kit, "SUBSCRIBE ab");
    cmd_say(&kit, "PSUBSCRIBE a*");
    cmd_say(&kit, "SSUBSCRIBE ac");
    CMD_STEPS(&kit, {"PUBLISH ab 1", ":2\r\n"}, {"SPUBLISH ab 2", ":0\r\n"}, {"SPUBLISH ac 3", ":1\r\n"},
              {"PUBSUB CHANNELS", "*1\r\n$2\r\nab\r\n"}, {"PUBSUB CHANNELS b*", "*0\r\n"}, {"PUBSUB NUMPAT", ":1\r\n"},
              {"PUBSUB SHARDCHANNELS a?", "*1\r\n$2\r\nac\r\n"},
              {"PUBSUB NUMSUB ab ac", "*4\r\n$2\r\nab\r\n:1\r\n$2\r\nac\r\n:0\r\n"},
              {"PUBSUB SHARDNUMSUB ac", "*2\r\n$2\r\nac\r\n:1\r\n"}, {"CLIENT LIST TYPE normal", "=4\r\ntxt:\r\n"});
    cr_expect_str_eq(pushes(), ">3\r\n$7\r\nmessage\r\n$2\r\nab\r\n$1\r\n1\r\n"
                               ">4\r\n$8\r\npmessage\r\n$2\r\na*\r\n$2\r\nab\r\n$1\r\n1\r\n"
                               ">3\r\n$8\r\nsmessage\r\n$2\r\nac\r\n$1\r\n3\r\n");
    cr_expect_not_null(strstr(cmd_say(&kit, "CLIENT LIST TYPE pubsub"), " flags=P db=0 sub=1 psub=1 ssub=1 "));
}

static struct loom_slice draw_text(struct random *random, const char *letters, char at[8])
{
    size_t n = random_below(random, 6);

    for (size_t i = 0; i < n; i++) at[i] = letters[random_below(random, strlen(letters))];
    return slice_of(at, n);
}

Test(broker, the_prefixes_find_what_trying_every_pattern_finds)
{
    struct random random;
    char at[8];

    random_seed(&random, 1);
    cmd_say(&kit, "UNSUBSCRIBE");
    for (int round = 0; round < 3000; round++) {
        struct subscriber *s = subscriber_of(&kit.conn);
        struct loom_slice pattern = draw_text(&random, "aaabbb*?[]\\", at);
        const struct topic *topic;
        uint64_t n = 0;

        if (round % 3 == 0) broker_unsubscribe(b, s, TOPIC_PATTERN, pattern);
        else cr_assert_eq(broker_subscribe(b, s, TOPIC_PATTERN, pattern), 0);
        struct loom_slice channel = draw_text(&random, "aaabbb*\\", at);

        LIST_FOREACH (topic, &b->all[TOPIC_PATTERN], of_kind) n += glob_match(topic->glob, channel);
        if (broker_publish(b, NULL, TOPIC_CHANNEL, channel, text_of("")) != n) cr_assert_fail("round %d", round);
        pushes();
    }
}

Test(broker, an_outbox_stops_growing_at_the_limit)
{
    static char text[3000];

    cmd_say(&kit, "SUBSCRIBE a");
    for (int i = 0; i < 1000; i++) broker_publish(b, NULL, TOPIC_CHANNEL, text_of("a"), slice_of(text, sizeof text));
    cr_expect_eq(subscriber_of(&kit.conn)->outbox.failed, REPLY_OVER_LIMIT);
    cr_expect_leq(subscriber_of(&kit.conn)->outbox.capacity, b->buffer_max_bytes);
    cr_expect_str_eq(pushes(), "", "half a message was let out");
}

Test(broker, a_failed_allocation_leaves_nothing_behind)
{
    cmd_say(&kit, "UNSUBSCRIBE");
    int rc = LOOM_E_NOMEM, k = 0;

    while (rc != 0) {
        cr_assert_eq(b->topics.n + b->subscriptions.n + b->n_prefixes[2], 0);
        mem_fail_at((uint64_t)++k);
        rc = broker_subscribe(b, subscriber_of(&kit.conn), TOPIC_PATTERN, text_of("ab*"));
        mem_fail_at(0);
    }
    cr_expect_gt(k, 5);
    cr_expect_eq(broker_publish(b, NULL, TOPIC_CHANNEL, text_of("abc"), text_of("")), 1);
}

Test(broker, a_frame_of_another_node_is_checked)
{
    cmd_say(&kit, "SUBSCRIBE a");
    cr_expect_eq(publish_receive(b, slice_of("\0\1", 2)), LOOM_E_INVALID);
    cr_expect_eq(publish_receive(b, slice_of("\0\2\0a", 4)), LOOM_E_INVALID);
    cr_expect_eq(publish_receive(b, slice_of("\1\1\0a", 4)), LOOM_E_INVALID);
    cr_expect_eq(publish_receive(b, slice_of("\0\1\0ahi", 6)), 0);
    cr_expect_str_eq(pushes(), "*3\r\n$7\r\nmessage\r\n$1\r\na\r\n$2\r\nhi\r\n");
}
