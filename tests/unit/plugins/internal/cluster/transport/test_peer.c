/* This file tests peer management: handshakes, the shared secret, gossip and the choice of peers to connect to. */
#include <stdio.h>

#include "plugins/internal/cluster/node/dispatch.h"
#include "plugins/internal/cluster/node/node_layer.h"
#include "tests/kit/scratch.h"
#include "tests/unit/plugins/internal/cluster/cluster_kit.h"

TestSuite(peer, .init = scratch_open, .fini = scratch_close);

static const struct kit_setup two = {.n_groups = 2, .expect = 2, .replicas = 2};

static size_t hello_of(struct kit *kit, uint32_t i, uint8_t nonce, char *at, size_t capacity)
{
    const uint8_t bytes[16] = {nonce, (uint8_t)i, 7};

    return cluster_hello(kit->nodes[i].cluster, bytes, at, capacity);
}

/* meet - i reads the hello of k, that came over a connection dialled by i or by k. */
static enum cluster_hello_result meet(struct kit *kit, uint32_t i, uint32_t k, bool dialled, uint32_t *ret_peer)
{
    struct error error = {0};
    char at[4096];
    size_t bytes = hello_of(kit, k, 9, at, sizeof at);
    enum cluster_hello_result met =
        cluster_accept_hello(kit->nodes[i].cluster, slice_of(at, bytes), dialled, kit->now_us / 1000, ret_peer, &error);

    snprintf(kit->refused, sizeof kit->refused, "%s", error.text);
    return met;
}

/* The kit cuts them, so that nobody dials but the test. */
static void open_apart(struct kit *kit)
{
    kit_open(kit, 2, two);
    kit_cut(kit, 0, 1, true);
    kit_start_all(kit);
    kit_run(kit, 100);
}

static uint64_t ms_of(const struct kit *kit) { return kit->now_us / 1000; }

Test(peer, of_two_connections_both_sides_keep_the_same)
{
    for (int order = 0; order < 4; order++) {
        struct kit kit;
        uint32_t peers[2] = {0, 0}, small;
        enum cluster_hello_result met[2][2]; /* [node][connection: dialled by 0, by 1] */

        open_apart(&kit);
        small = kit.nodes[0].wal_node->self < kit.nodes[1].wal_node->self ? 0 : 1;
        for (uint32_t i = 0; i < 2; i++)
            for (uint32_t turn = 0; turn < 2; turn++) {
                uint32_t by = (order >> i & 1) ? 1 - turn : turn;

                met[i][by] = meet(&kit, i, 1 - i, by == i, &peers[i]);
                if (met[i][by] == CLUSTER_HELLO_ACCEPTED) cluster_link_up(kit.nodes[i].cluster, peers[i], ms_of(&kit));
            }
        for (uint32_t i = 0; i < 2; i++) {
            const struct peer *peer = &kit.nodes[i].cluster->transport->peers[peers[i]];

            cr_assert_eq(met[i][small], CLUSTER_HELLO_ACCEPTED, "order %d, node %u", order, i);
            cr_assert_eq(peer->outbound, small == i, "order %d, node %u", order, i);
            cluster_link_down(kit.nodes[i].cluster, peers[i], ms_of(&kit));
        }
        kit_close(&kit);
    }
}

Test(peer, a_connection_that_the_other_side_has_lost_is_replaced)
{
    struct kit kit;
    uint32_t peer, other, small;

    open_apart(&kit);
    small = kit.nodes[0].wal_node->self < kit.nodes[1].wal_node->self ? 0 : 1;
    other = 1 - small;
    cr_assert_eq(meet(&kit, small, other, true, &peer), CLUSTER_HELLO_ACCEPTED);
    cluster_link_up(kit.nodes[small].cluster, peer, ms_of(&kit));
    cr_assert_eq(meet(&kit, small, other, false, &peer), CLUSTER_HELLO_DUPLICATE, "begun at the same time");
    kit_run(&kit, 5000);
    cr_assert_eq(meet(&kit, small, other, true, &peer), CLUSTER_HELLO_DUPLICATE, "we have one ourselves");
    cr_assert_eq(meet(&kit, small, other, false, &peer), CLUSTER_HELLO_ACCEPTED, "it knows of none");
    cluster_link_down(kit.nodes[small].cluster, peer, ms_of(&kit));
    kit_close(&kit);
}

Test(peer, damaged_and_foreign_hellos_are_refused)
{
    struct kit kit;
    char at[4096];
    size_t bytes;
    uint32_t peer;
    struct error error;

    open_apart(&kit);
    bytes = hello_of(&kit, 1, 1, at, sizeof at);
    for (size_t n = 0; n < bytes; n++)
        cr_assert_eq(cluster_accept_hello(kit.nodes[0].cluster, slice_of(at, n), true, 1, &peer, &error),
                     CLUSTER_HELLO_REFUSED, "%zu bytes", n);
    at[4] = at[6] = 99; /* the versions */
    cr_assert_eq(cluster_accept_hello(kit.nodes[0].cluster, slice_of(at, bytes), true, 1, &peer, &error),
                 CLUSTER_HELLO_REFUSED);
    cr_assert(strstr(error.text, "versions 99 to 99") != NULL, "%s", error.text);
    at[4] = at[6] = 0;
    cr_assert_eq(cluster_accept_hello(kit.nodes[0].cluster, slice_of(at, bytes), true, 1, &peer, &error),
                 CLUSTER_HELLO_REFUSED);
    cr_assert_eq(meet(&kit, 0, 0, true, &peer), CLUSTER_HELLO_REFUSED);
    cr_assert_str_eq(kit.refused, "peer refused: the connection leads back to this node");
    kit_close(&kit);
}

/* As a cluster is updated node by node: one of the next release speaks ours as well. */
Test(peer, the_newest_version_that_both_speak)
{
    struct kit kit;
    char at[4096];
    size_t bytes;
    uint32_t peer;
    struct error error;

    open_apart(&kit);
    bytes = hello_of(&kit, 1, 1, at, sizeof at);
    at[4]++;                       /* the newest that it speaks, not the oldest */
    memcpy(at + bytes, "news", 4); /* behind what we know */
    cr_assert_eq(cluster_accept_hello(kit.nodes[0].cluster, slice_of(at, bytes + 4), true, 1, &peer, &error),
                 CLUSTER_HELLO_ACCEPTED, "%s", error.text);
    cr_assert_eq(kit.nodes[0].cluster->transport->peers[peer].version, at[4] - 1);
    at[6] = at[4]; /* of the release after that */
    cr_assert_eq(cluster_accept_hello(kit.nodes[0].cluster, slice_of(at, bytes), true, 1, &peer, &error),
                 CLUSTER_HELLO_REFUSED);
    cr_assert(strstr(error.text, "one release at a time") != NULL, "%s", error.text);
    at[4] = at[6] = PROTOCOL_OLDEST - 1;
    cr_assert_eq(cluster_accept_hello(kit.nodes[0].cluster, slice_of(at, bytes), true, 1, &peer, &error),
                 CLUSTER_HELLO_REFUSED);
    cr_assert(strstr(error.text, "unsupported version") != NULL, "%s", error.text);
    kit_close(&kit);
}

/* It remembers that it led everything, and must not take that for a leader. */
Test(peer, who_led_everything_and_is_cut_off_has_no_quorum)
{
    struct cluster_view view;
    struct error error;
    struct kit kit;

    kit_open(&kit, 3, (struct kit_setup){.n_groups = 2, .expect = 3, .replicas = 3});
    kit_start_all(&kit);
    kit_until(&kit, kit_settled, 10000);
    cr_assert_eq(cluster_drain(kit.nodes[0].cluster, "node-b", true, &error), 0, "%s", error.text);
    cr_assert_eq(cluster_drain(kit.nodes[0].cluster, "node-c", true, &error), 0, "%s", error.text);
    kit_run(&kit, 3000);
    for (uint32_t i = 0; i < 3; i++) cr_assert(member_leads(cluster_group_at(kit.nodes[0].cluster, i)));
    kit_isolate(&kit, 0, true);
    kit_run(&kit, 2000);
    cluster_view(kit.nodes[0].cluster, &view);
    cr_assert_not(view.quorum);
    kit_close(&kit);
}

Test(peer, two_nodes_of_one_name_are_refused)
{
    struct kit kit;

    kit_open(&kit, 2, two);
    snprintf(kit.nodes[1].name, sizeof kit.nodes[1].name, "%s", kit.nodes[0].name);
    kit_start_all(&kit);
    kit_run(&kit, 1000);
    cr_assert(strstr(kit.refused, "duplicate node name 'node-a'") != NULL, "%s", kit.refused);
    kit_close(&kit);
}

static bool all_linked(struct kit *kit)
{
    for (uint32_t i = 0; i < kit->n; i++) {
        const struct cluster *c = kit->nodes[i].cluster;
        uint32_t n = 0;

        for (uint32_t k = 0; k < c->transport->n_peers; k++) n += peer_is_linked(&c->transport->peers[k]);
        if (n + 1 < kit->n) return false;
    }
    return true;
}

Test(peer, the_same_secret_opens)
{
    struct kit kit;

    kit_open(&kit, 3, (struct kit_setup){.n_groups = 2, .expect = 3, .replicas = 3});
    for (uint32_t i = 0; i < 3; i++) kit.nodes[i].secret = "correct horse";
    kit_start_all(&kit);
    kit_until(&kit, all_linked, 1000);
    kit_until(&kit, kit_settled, 10000);
    kit_close(&kit);
}

Test(peer, another_secret_does_not)
{
    struct kit kit;

    kit_open(&kit, 2, two);
    kit.nodes[0].secret = "correct horse";
    kit.nodes[1].secret = "battery staple";
    kit_start_all(&kit);
    cr_assert_not(kit_becomes(&kit, all_linked, 2000));
    cr_assert(strstr(kit.refused, "has a different cluster.secret") != NULL, "%s", kit.refused);
    kit_stop(&kit, 1);
    kit.nodes[1].secret = NULL;
    kit_start(&kit, 1);
    cr_assert_not(kit_becomes(&kit, all_linked, 2000));
    cr_assert(strstr(kit.refused, "cluster.secret") != NULL, "%s", kit.refused);
    kit_close(&kit);
}

/* A proof that was overheard, said again on another connection. */
Test(peer, a_proof_is_good_once)
{
    struct kit kit;
    struct link_in *in;
    struct error error = {0};
    static char at[LINK_CHUNK_BYTES + 64];
    char hello[4096];
    uint32_t peer;
    size_t n, bytes;

    kit_open(&kit, 2, two);
    for (uint32_t i = 0; i < 2; i++) kit.nodes[i].secret = "correct horse";
    kit_cut(&kit, 0, 1, true);
    kit_start_all(&kit);
    /* 0 says hello; 1 hears it and proves; what 1 says is kept. */
    bytes = hello_of(&kit, 0, 1, hello, sizeof hello);
    cr_assert_eq(cluster_accept_hello(kit.nodes[1].cluster, slice_of(hello, bytes), true, 1000, &peer, &error),
                 CLUSTER_HELLO_ACCEPTED);
    cluster_link_up(kit.nodes[1].cluster, peer, 1000);
    n = link_take(cluster_out(kit.nodes[1].cluster, peer), at, sizeof at);
    cr_assert_gt(n, 32);
    cluster_link_down(kit.nodes[1].cluster, peer, 1000);

    cr_assert_eq(meet(&kit, 0, 1, false, &peer), CLUSTER_HELLO_ACCEPTED);
    cluster_link_up(kit.nodes[0].cluster, peer, ms_of(&kit));
    struct cluster *c = kit.nodes[0].cluster;
    const struct loom_slice proof = slice_of(at + 12, 1 + 32); /* behind the frame's head */

    cr_assert_eq(cluster_frame(c, peer, LINK_GOSSIP, 0, slice_of(at, 40), 1000, &error), LOOM_E_INVALID);
    for (const struct peer_row *row = replicated_messages; row->handle != NULL; row++) {
        if (row->handle == dispatch_proof) continue;
        cr_assert_eq(cluster_frame(c, peer, row->kind, (uint16_t)(LINK_CHANNEL_BROADCAST + row->subtype),
                                   slice_of(&(char){(char)row->subtype}, 1), 1000, &error),
                     LOOM_E_INVALID);
        cr_assert_not_null(strstr(error.text, "peer not authenticated"), "%s: %s", row->name, error.text);
    }
    cr_assert_not(peer_is_linked(&c->transport->peers[peer]));
    cr_assert_eq(hello_receive_proof(c, &c->transport->peers[peer], proof, 1000, &error), 0, "%s", error.text);
    cr_assert(peer_is_linked(&c->transport->peers[peer]));
    cluster_link_down(c, peer, 2000);
    cluster_link_up(c, peer, 2000);
    cr_assert_eq(hello_receive_proof(c, &c->transport->peers[peer], proof, 2000, &error), LOOM_E_INVALID);
    cr_assert_not(peer_is_linked(&c->transport->peers[peer]));
    cluster_link_down(c, peer, 2000);
    in = link_in_new();
    link_in_free(in);
    kit_close(&kit);
}

Test(peer, a_message_of_a_later_version_has_no_row)
{
    static const struct peer_row table[] = {
        {ROW(LINK_ECHO, ECHO_PING), FROM_LINKED, PROTOCOL_NEWEST + 1, dispatch_ignore, 0}, {0}};
    static struct peer peer = {.version = PROTOCOL_NEWEST};
    const struct peer_message ping = {.peer = &peer, .kind = LINK_ECHO, .payload = slice_of(&(char){ECHO_PING}, 1)};

    cr_assert_null(dispatch_find(table, &ping));
    peer.version++;
    cr_assert_eq(dispatch_find(table, &ping), table);
}

Test(peer, leaders_and_targets_are_known_everywhere)
{
    struct cluster_target targets[16];
    struct kit kit;
    size_t n;

    kit_open(&kit, 4, (struct kit_setup){.n_groups = 4, .expect = 4, .replicas = 3});
    kit_start_all(&kit);
    kit_until(&kit, kit_settled, 20000);
    for (uint32_t g = 0; g <= 4; g++)
        for (uint32_t i = 1; i < 4; i++)
            cr_assert_eq(leader_of(kit.nodes[i].cluster, g), leader_of(kit.nodes[0].cluster, g));
    for (uint32_t i = 0; i < 4; i++) {
        n = cluster_targets(kit.nodes[i].cluster, targets, 16);
        cr_assert_eq(n, 3);
        for (size_t k = 0; k < n; k++) {
            const struct kit_node *to = &kit.nodes[targets[k].name[5] - 'a'];

            cr_assert(targets[k].linked && targets[k].wanted);
            cr_assert_eq(targets[k].dials, to->wal_node->self < kit.nodes[i].wal_node->self);
        }
    }
    kit_stop(&kit, 3);
    n = cluster_targets(kit.nodes[0].cluster, targets, 16);
    cr_assert_eq(n, 3);
    for (size_t k = 0; k < n; k++) cr_assert_eq(targets[k].linked, strcmp(targets[k].name, "node-d") != 0);
    kit_isolate(&kit, 3, true);
    kit_start(&kit, 3); /* it remembers whom to look for */
    cr_assert_eq(cluster_targets(kit.nodes[3].cluster, targets, 16), 3);
    kit_close(&kit);
}

Test(peer, addresses)
{
    char text[300], host[128];
    uint16_t port = 0;

    peer_address("node-1.example", 7654, text, sizeof text);
    cr_assert_str_eq(text, "node-1.example:7654");
    cr_assert(peer_address_split(text, host, sizeof host, &port));
    cr_assert_str_eq(host, "node-1.example");
    cr_assert_eq(port, 7654);
    peer_address("fd00::1", 17654, text, sizeof text);
    cr_assert_str_eq(text, "[fd00::1]:17654");
    cr_assert(peer_address_split(text, host, sizeof host, &port));
    cr_assert_str_eq(host, "fd00::1");
    static const char *const bad[] = {"", ":", "host", "host:", "host:0", "host:65536", "host:x", ":1", "[]:1"};

    for (size_t i = 0; i < sizeof bad / sizeof bad[0]; i++)
        cr_assert_not(peer_address_split(bad[i], host, sizeof host, &port), "%s", bad[i]);
}

Test(peer, gossip_that_cannot_be_closes_the_link)
{
    struct kit kit;
    struct error error = {0};
    char bytes[64] = {0};
    struct cluster *c;

    kit_open(&kit, 2, two);
    kit_start_all(&kit);
    kit_until(&kit, all_linked, 1000);
    c = kit.nodes[0].cluster;
    for (size_t n = 0; n < 28; n++)
        cr_assert_eq(gossip_receive(c, &c->transport->peers[0], slice_of(bytes, n), 1000, &error), LOOM_E_INVALID);
    bytes[26] = 3; /* three groups, and then nothing */
    cr_assert_eq(gossip_receive(c, &c->transport->peers[0], slice_of(bytes, 28), 1000, &error), LOOM_E_INVALID);
    kit_close(&kit);
}

Test(peer, monitor_lines_leave_space_for_other_messages)
{
    static const char zeros[16384];
    const struct loom_slice line = {zeros, sizeof zeros};
    struct kit kit;

    kit_open(&kit, 2, two);
    kit_start_all(&kit);
    kit_until(&kit, kit_all_led, 60000);
    struct cluster *c = kit.nodes[0].cluster;
    uint64_t to = kit.nodes[1].wal_node->self;

    cr_assert(cluster_send(c, to, BROADCAST_MONITOR, &line, 1));
    while (cluster_send(c, to, BROADCAST_MONITOR, &line, 1)) continue;
    cr_assert_null(cluster_broadcast_refusal(c, 1));
    cr_assert(cluster_send(c, to, BROADCAST_MESSAGE, &line, 1));
    kit_close(&kit);
}
