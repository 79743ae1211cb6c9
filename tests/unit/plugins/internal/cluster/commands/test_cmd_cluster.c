/* This file tests the Redis-compatible replies of CLUSTER for handmade topologies and for a standalone node. */
#include <criterion/criterion.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "plugins/internal/cluster/commands/topology.h"
#include "tests/unit/core/server/cmd_kit.h"

#define NO_CLUSTER "-ERR This instance has cluster support disabled\r\n"

#define A "aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaa"
#define B "bbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbb"
#define C "cccccccccccccccccccccccccccccccccccccccc"

/* Nodes 1, 2, 3 are a, b, c; a is this one, c has no name but an address.  Four groups, all of them
 * on all three. */
static void make(struct topology *t, const uint64_t leaders[4])
{
    static const char *const hosts[] = {"node-a", "node-b", "10.0.0.3"};

    memset(t, 0, sizeof *t);
    t->view = (struct cluster_view){.formed = true, .quorum = true};
    t->n_nodes = 3;
    for (uint32_t i = 0; i < 3; i++) {
        struct cluster_node *node = &t->nodes[i];

        *node = (struct cluster_node){.id = i + 1,
                                      .client_port = (uint16_t)(6379 + i),
                                      .peer_port = (uint16_t)(16379 + i),
                                      .self = i == 0,
                                      .linked = i != 0};
        memset(node->id_text, 'a' + (int)i, 40);
        snprintf(node->name, sizeof node->name, "%c", 'a' + (int)i);
        snprintf(node->host, sizeof node->host, "%s", hosts[i]);
    }
    t->n_groups = 4;
    for (uint32_t i = 0; i < 4; i++)
        t->groups[i] = (struct cluster_group){.group = i,
                                              .term = 5 + i,
                                              .commit = 10,
                                              .leader = leaders[i],
                                              .n_members = 3,
                                              .n_voters = 3,
                                              .members = {1, 2, 3},
                                              .slot_first = (uint16_t)(i * 4096),
                                              .slot_last = (uint16_t)(i * 4096 + 4095)};
    topology_choose(t);
}

static const uint64_t spread[4] = {1, 1, 2, 3}; /* each leads something */
static const uint64_t pair[4] = {1, 2, 1, 1};   /* c follows */
static const uint64_t orphan[4] = {1, 1, 0, 1}; /* group 2 has no leader */

static const char *replied(const struct topology *t, int proto,
                           void (*write)(const struct topology *t, struct reply *reply))
{
    static char text[8192];
    struct reply reply = {0};

    reply_begin(&reply, proto, 0);
    write(t, &reply);
    snprintf(text, sizeof text, "%.*s", (int)reply_waiting(&reply), reply.at + reply.start);
    reply_free(&reply);
    return text;
}

static const char *written(const struct topology *t, void (*write)(const struct topology *t, struct text *out))
{
    static char copy[8192];
    struct text text = {0};

    write(t, &text);
    cr_assert(!text.failed);
    snprintf(copy, sizeof copy, "%.*s", (int)text.used, text.at);
    text_free(&text);
    return copy;
}

/* ---- SLOTS --------------------------------------------------------------------------------- */

#define NODE_A "*4\r\n$6\r\nnode-a\r\n:6379\r\n$40\r\n" A "\r\n*0\r\n"
#define NODE_B "*4\r\n$6\r\nnode-b\r\n:6380\r\n$40\r\n" B "\r\n*0\r\n"
#define NODE_C "*4\r\n$8\r\n10.0.0.3\r\n:6381\r\n$40\r\n" C "\r\n*0\r\n"

Test(cmd_cluster, slots)
{
    struct topology *t = malloc(sizeof *t);

    make(t, spread);
    cr_expect_str_eq(replied(t, 2, topology_reply_slots),
                     "*3\r\n"
                     "*3\r\n:0\r\n:8191\r\n" NODE_A "*3\r\n:8192\r\n:12287\r\n" NODE_B
                     "*3\r\n:12288\r\n:16383\r\n" NODE_C);
    make(t, pair);
    cr_expect_str_eq(replied(t, 2, topology_reply_slots),
                     "*3\r\n"
                     "*4\r\n:0\r\n:4095\r\n" NODE_A NODE_C "*4\r\n:4096\r\n:8191\r\n" NODE_B NODE_C
                     "*4\r\n:8192\r\n:16383\r\n" NODE_A NODE_C);
    t->nodes[2].linked = false; /* out of reach: not for clients */
    cr_expect_str_eq(replied(t, 2, topology_reply_slots),
                     "*3\r\n"
                     "*3\r\n:0\r\n:4095\r\n" NODE_A "*3\r\n:4096\r\n:8191\r\n" NODE_B
                     "*3\r\n:8192\r\n:16383\r\n" NODE_A);
    make(t, orphan);
    cr_expect_str_eq(replied(t, 2, topology_reply_slots),
                     "*1\r\n" /* a stands in for whoever will lead group 2: there is no hole */
                     "*5\r\n:0\r\n:16383\r\n" NODE_A NODE_B NODE_C);
    make(t, spread);
    t->nodes[1].linked = t->nodes[2].linked = false;                           /* they led groups 2 and 3 */
    for (int i = 0; i < 3; i++) t->groups[3].members[i] = 2 + (uint64_t)i % 2; /* a is not in it */
    topology_choose(t);
    cr_expect_str_eq(replied(t, 2, topology_reply_slots),
                     "*2\r\n"
                     "*3\r\n:0\r\n:12287\r\n" NODE_A "*3\r\n:12288\r\n:16383\r\n" NODE_C);
    t->nodes[1].linked = true;
    topology_choose(t);
    cr_expect_str_eq(replied(t, 2, topology_reply_slots),
                     "*2\r\n"
                     "*3\r\n:0\r\n:8191\r\n" NODE_A "*3\r\n:8192\r\n:16383\r\n" NODE_B);
    t->n_groups = t->n_nodes = 0;
    cr_expect_str_eq(replied(t, 2, topology_reply_slots), "*0\r\n");
    free(t);
}

Test(cmd_cluster, slots_in_resp3)
{
    struct topology *t = malloc(sizeof *t);
    static const uint64_t one[4] = {1, 1, 1, 1};

    make(t, one);
    t->n_nodes = 1;
    cr_expect_str_eq(replied(t, 3, topology_reply_slots),
                     "*1\r\n*3\r\n:0\r\n:16383\r\n*4\r\n$6\r\nnode-a\r\n:6379\r\n$40\r\n" A "\r\n%0\r\n");
    free(t);
}

/* Adjacent slots of one leader are one range only where the same replicas follow. */
Test(cmd_cluster, ranges_end_where_replicas_change)
{
    struct topology *t = malloc(sizeof *t);
    static const uint64_t one[4] = {1, 1, 1, 1};

    make(t, one);
    t->groups[1].n_members = t->groups[1].n_voters = 2; /* a, b */
    t->groups[3].members[1] = 3;                        /* the same two, in another order */
    t->groups[3].members[2] = 2;
    cr_expect_str_eq(replied(t, 2, topology_reply_slots),
                     "*3\r\n"
                     "*5\r\n:0\r\n:4095\r\n" NODE_A NODE_B NODE_C "*4\r\n:4096\r\n:8191\r\n" NODE_A NODE_B
                     "*5\r\n:8192\r\n:16383\r\n" NODE_A NODE_B NODE_C);
    t->groups[1].n_members = 3; /* c is there, but learns yet */
    cr_expect_eq(strncmp(replied(t, 2, topology_reply_slots), "*3\r\n", 4), 0);
    free(t);
}

/* ---- NODES --------------------------------------------------------------------------------- */

Test(cmd_cluster, nodes)
{
    struct topology *t = malloc(sizeof *t);

    make(t, spread);
    cr_expect_str_eq(written(t, topology_write_nodes),
                     A " node-a:6379@16379,node-a myself,master - 0 0 6 connected 0-8191\n" B
                       " node-b:6380@16380,node-b master - 0 0 7 connected 8192-12287\n" C
                       " 10.0.0.3:6381@16381, master - 0 0 8 connected 12288-16383\n");
    make(t, pair);
    t->nodes[1].linked = false;
    topology_choose(t);
    cr_expect_str_eq(written(t, topology_write_nodes),
                     A " node-a:6379@16379,node-a myself,master - 0 0 8 connected 0-16383\n" B
                       " node-b:6380@16380,node-b slave,fail? " A " 0 0 8 disconnected\n" C
                       " 10.0.0.3:6381@16381, slave " A " 0 0 8 connected\n");
    t->nodes[1].phi = 9;
    cr_expect_not_null(strstr(written(t, topology_write_nodes), " slave,fail " A));
    for (int i = 0; i < 4; i++) t->groups[i].n_members = t->groups[i].n_voters = 2; /* c has nothing */
    cr_expect_not_null(strstr(written(t, topology_write_nodes), C " 10.0.0.3:6381@16381, master - 0 0 0 connected\n"));
    free(t);
}

/* ---- SHARDS, LINKS, ROLE ------------------------------------------------------------------- */

#define SHARD_NODE(n, id, port, host, name, role, health)                                                              \
    "*" n "\r\n$2\r\nid\r\n$40\r\n" id "\r\n$4\r\nport\r\n:" port "\r\n$2\r\nip\r\n" host                              \
    "$8\r\nendpoint\r\n" host name "$4\r\nrole\r\n" role "$18\r\nreplication-offset\r\n:40\r\n"                        \
    "$6\r\nhealth\r\n" health
#define HOST_A "$6\r\nnode-a\r\n"
#define HOST_B "$6\r\nnode-b\r\n"
#define HOST_C "$8\r\n10.0.0.3\r\n"
#define MASTER "$6\r\nmaster\r\n"
#define REPLICA "$7\r\nreplica\r\n"
#define ONLINE "$6\r\nonline\r\n"

Test(cmd_cluster, shards)
{
    struct topology *t = malloc(sizeof *t);

    make(t, pair);
    /* clang-format off */
    cr_expect_str_eq(
        replied(t, 2, topology_reply_shards),
        "*2\r\n"
        "*4\r\n$5\r\nslots\r\n*4\r\n:0\r\n:4095\r\n:8192\r\n:16383\r\n$5\r\nnodes\r\n*2\r\n"
        SHARD_NODE("16", A, "6379", HOST_A, "$8\r\nhostname\r\n" HOST_A, MASTER, ONLINE)
        SHARD_NODE("14", C, "6381", HOST_C, "", REPLICA, ONLINE)
        "*4\r\n$5\r\nslots\r\n*2\r\n:4096\r\n:8191\r\n$5\r\nnodes\r\n*2\r\n"
        SHARD_NODE("16", B, "6380", HOST_B, "$8\r\nhostname\r\n" HOST_B, MASTER, ONLINE)
        SHARD_NODE("14", C, "6381", HOST_C, "", REPLICA, ONLINE));
    /* clang-format on */
    free(t);
}

Test(cmd_cluster, links)
{
    struct topology *t = malloc(sizeof *t);

    make(t, spread);
    t->nodes[1].linked = false;
    cr_expect_str_eq(replied(t, 2, topology_reply_links),
                     "*1\r\n*12\r\n$9\r\ndirection\r\n$2\r\nto\r\n$4\r\nnode\r\n$40\r\n" C "\r\n"
                     "$11\r\ncreate-time\r\n:0\r\n$6\r\nevents\r\n$2\r\nrw\r\n"
                     "$21\r\nsend-buffer-allocated\r\n:0\r\n$16\r\nsend-buffer-used\r\n:0\r\n");
    free(t);
}

static void write_raft_role(const struct topology *t, struct text *out) { topology_write_replication(t, true, out); }
static void write_as_master(const struct topology *t, struct text *out) { topology_write_replication(t, false, out); }

Test(cmd_cluster, role_and_replication)
{
    struct topology *t = malloc(sizeof *t);
    static const uint64_t others[4] = {2, 3, 3, 3};

    make(t, spread);
    cr_expect_str_eq(replied(t, 2, topology_reply_role), "*3\r\n$6\r\nmaster\r\n:40\r\n*0\r\n");
    cr_expect_eq(strncmp(written(t, write_raft_role), "role:master\r\nconnected_slaves:0\r\n", 33), 0);
    make(t, pair);
    cr_expect_str_eq(replied(t, 2, topology_reply_role),
                     "*3\r\n$6\r\nmaster\r\n:40\r\n*1\r\n*3\r\n$8\r\n10.0.0.3\r\n$4\r\n6381\r\n"
                     "$2\r\n40\r\n");
    cr_expect_not_null(
        strstr(written(t, write_raft_role), "slave0:ip=10.0.0.3,port=6381,state=online,offset=40,lag=0\r\n"));
    make(t, others);
    cr_expect_str_eq(replied(t, 2, topology_reply_role),
                     "*5\r\n$5\r\nslave\r\n$8\r\n10.0.0.3\r\n:6381\r\n$9\r\nconnected\r\n:40\r\n");
    cr_expect_not_null(strstr(written(t, write_raft_role), "role:slave\r\nmaster_host:10.0.0.3\r\nmaster_port:6381\r\n"
                                                           "master_link_status:up\r\n"));
    cr_expect_str_eq(written(t, write_as_master),
                     "role:master\r\nconnected_slaves:0\r\nmaster_failover_state:no-failover\r\n");
    free(t);
}

Test(cmd_cluster, info)
{
    struct topology *t = malloc(sizeof *t);

    make(t, spread);
    cr_expect_str_eq(written(t, topology_write_info),
                     "cluster_state:ok\r\ncluster_slots_assigned:16384\r\ncluster_slots_ok:16384\r\n"
                     "cluster_slots_pfail:0\r\ncluster_slots_fail:0\r\ncluster_known_nodes:3\r\n"
                     "cluster_size:3\r\ncluster_current_epoch:8\r\ncluster_my_epoch:6\r\n"
                     "cluster_stats_messages_sent:0\r\ncluster_stats_messages_received:0\r\n"
                     "total_cluster_links_buffer_limit_exceeded:0\r\n");
    make(t, orphan);
    t->view.quorum = false;
    const char *text = written(t, topology_write_info);

    cr_expect_not_null(strstr(text, "cluster_state:fail\r\n"));
    cr_expect_not_null(strstr(text, "cluster_slots_ok:12288\r\ncluster_slots_pfail:4096\r\n"));
    cr_expect_not_null(strstr(text, "cluster_size:1\r\n"));
    free(t);
}

/* ---- a node of its own --------------------------------------------------------------------- */

Test(cmd_cluster, without_a_cluster)
{
    struct cmd_kit kit;
    static const char *const lines[] = {"CLUSTER INFO",
                                        "CLUSTER MYID",
                                        "CLUSTER MYSHARDID",
                                        "CLUSTER NODES",
                                        "CLUSTER SLOTS",
                                        "CLUSTER SHARDS",
                                        "CLUSTER LINKS",
                                        "CLUSTER REPLICAS x",
                                        "CLUSTER SLAVES x",
                                        "CLUSTER COUNTKEYSINSLOT 1",
                                        "CLUSTER GETKEYSINSLOT 1 1",
                                        "CLUSTER COUNT-FAILURE-REPORTS x",
                                        "CLUSTER MEET host 1",
                                        "CLUSTER RESET HARD",
                                        "CLUSTER SETSLOT 1 STABLE",
                                        "READONLY",
                                        "READWRITE",
                                        "ASKING"};

    cmd_kit_open(&kit, NULL);
    for (size_t i = 0; i < sizeof lines / sizeof lines[0]; i++)
        cr_expect_str_eq(cmd_say(&kit, lines[i]), NO_CLUSTER, "%s: %s", lines[i], kit.text);
    cr_expect(!kit.conn.session.cluster_client && !kit.conn.session.readonly);
    CMD_STEPS(&kit, {"CLUSTER KEYSLOT foo", ":12182\r\n"}, {"CLUSTER KEYSLOT {foo}bar", ":12182\r\n"},
              {"CLUSTER KEYSLOT", "-ERR wrong number of arguments for 'cluster|keyslot' command\r\n"},
              {"CLUSTER NOSUCH", "-ERR unknown subcommand 'NOSUCH'. Try CLUSTER HELP.\r\n"},
              {"CLUSTER INFO x", "-ERR wrong number of arguments for 'cluster|info' command\r\n"},
              {"LOOM.CLUSTER STATUS", "-ERR cluster mode is disabled on this node (cluster.enabled = no)\r\n"},
              {"LOOM.CLUSTER REMOVE x", "-ERR cluster mode is disabled on this node (cluster.enabled = no)\r\n"});
    cr_expect_not_null(strstr(cmd_body(&kit, "INFO cluster"), "cluster_enabled:0"));
    cr_expect_not_null(strstr(cmd_say(&kit, "HELLO"), "$10\r\nstandalone\r\n"));
    cmd_kit_close(&kit);
}
