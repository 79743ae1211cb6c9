/* This file has a valid example of each message that the fuzzer's nodes send seldom or never. A sample is
 * tried in both modes. The fuzzer does not start if a row of a mode's table has no valid message.
 * The inputs of the corpus select samples by their position, so add new ones at the end. */
#include <stdlib.h>

#include "plugins/internal/advisor/estimates.h"
#include "plugins/internal/cluster/group/member.h"
#include "plugins/internal/cluster/node/node_layer.h"
#include "tests/fuzz/peer/peer_fuzz.h"

#define NO_SUBTYPE (-1)
#define UNKNOWN 99 /* No release uses this subtype or topic. */
#define CONTROL(kind, subtype) kind, LINK_CHANNEL_CONTROL, subtype
#define TOPIC(topic, subtype) LINK_BROADCAST, LINK_CHANNEL_BROADCAST + topic, subtype
#define RAFT(subtype) LINK_RAFT, LINK_CHANNEL_GROUP, subtype
#define SNAPSHOT(subtype) LINK_SNAPSHOT, LINK_CHANNEL_BULK, subtype

/* The fields follow the subtype, and are separated by spaces:
 *
 *   u8:N u16:N u32:N u64:N   a number
 *   raw:TEXT, text:TEXT      the bytes, without and with their length in front
 *   sender, receiver         the id of that node, as a u64
 *   any other name           see pack_field_named() */
static const struct sample {
    uint8_t kind;
    uint16_t channel;
    int subtype;
    const char *fields;
} samples[] = {
    {RAFT(RAFT_APPEND_RESULT), "u64:1 u64:0 u64:1 u64:1 u64:1"},
    {RAFT(RAFT_VOTE), "u64:99 u64:9999 u64:98 u8:1 u8:0"},
    {RAFT(RAFT_VOTE_RESULT), "u64:1 u8:1 u8:0"},
    {RAFT(RAFT_INSTALL), "u64:1 u64:1 u64:1 u64:1 config_bytes config"},
    {RAFT(RAFT_TIMEOUT_NOW), "u64:1 u64:1 u64:1 u64:0"},
    {LINK_FORWARD, LINK_CHANNEL_FORWARD, NO_SUBTYPE, "u64:1 u64:1 u32:0"},
    {LINK_REPLY, LINK_CHANNEL_REPLY, NO_SUBTYPE, "u64:1 u32:1 u8:1 u32:0"},
    {CONTROL(LINK_ECHO, ECHO_PING), "u64:1 group u64:1"},
    {CONTROL(LINK_ECHO, ECHO_PONG), "u64:1 group"},
    {CONTROL(LINK_READ, READ_ASK), "group u64:1 u64:1 u8:0 u16:2 raw:k1"},
    {CONTROL(LINK_READ, READ_INDEX), "group u64:1 u64:1 u64:1 u64:1 u64:1"},
    {CONTROL(LINK_READ, READ_COMMIT), "group u64:1000 u64:1"},
    {CONTROL(LINK_TIME, NO_SUBTYPE), "u64:1700000000000"},
    {SNAPSHOT(INSTALL_BEGIN), "u64:1 u8:3 group u64:99 u64:9999 u64:99 u64:1 u64:1 u64:1 cluster u64:1 u64:9 u64:9 "
                              "u32:0 config_bytes u8:0 config"},
    {SNAPSHOT(INSTALL_CHUNK), "u64:1 u64:0 u32:3808858755 raw:123456789"}, /* That is the CRC of the data. */
    {SNAPSHOT(INSTALL_END), "u64:1"},
    {SNAPSHOT(INSTALL_RESUME), "u64:1 u64:0"},
    {SNAPSHOT(INSTALL_ACK), "u64:1 u64:100"},
    {SNAPSHOT(INSTALL_REFUSE), "u64:1 u8:1"},
    {SNAPSHOT(INSTALL_VERIFIED), "u64:1"},
    {SNAPSHOT(INSTALL_INSTALLED), "u64:1"},

    {CONTROL(LINK_JOIN, NO_SUBTYPE), "u8:0"},
    {CONTROL(LINK_MEMBERS, NO_SUBTYPE), "members"},
    {CONTROL(LINK_BOOTSTRAP, BOOTSTRAP_MSG_PROOF), "u64:1 u64:2 u64:3 u64:4"},
    {CONTROL(LINK_BOOTSTRAP, BOOTSTRAP_MSG_JOIN_REFUSED), "raw:reason"},
    {CONTROL(LINK_BOOTSTRAP, BOOTSTRAP_MSG_LOG_LOST), "group u64:999999"},
    {CONTROL(LINK_BOOTSTRAP, BOOTSTRAP_MSG_RELEASE_VOTE), "cluster"},
    {CONTROL(LINK_BOOTSTRAP, BOOTSTRAP_MSG_ASK_ADDRESS), "text:n2"},
    {CONTROL(LINK_BOOTSTRAP, BOOTSTRAP_MSG_ADDRESS), "text:n2 text:192.0.2.1 u16:17654"},
    {CONTROL(LINK_BOOTSTRAP, UNKNOWN), ""},

    {CONTROL(LINK_RECONCILE, RECONCILE_PROPOSE), "command"},
    {CONTROL(LINK_RECONCILE, RECONCILE_QUERY_MEMBER), "group u64:1"},
    {CONTROL(LINK_RECONCILE, RECONCILE_NOT_MEMBER), "group u64:1 u8:0"},
    {CONTROL(LINK_RECONCILE, RECONCILE_TRANSFER), "group sender"},
    {CONTROL(LINK_RECONCILE, RECONCILE_HOLD), "group"},
    {CONTROL(LINK_RECONCILE, RECONCILE_DRAIN), "u8:1"},
    {CONTROL(LINK_RECONCILE, RECONCILE_REBALANCE), ""},
    {CONTROL(LINK_RECONCILE, RECONCILE_LOG_ENDS), "u16:5 u64:1 u64:9 u64:1 u64:9 u64:1 u64:9 u64:1 u64:9 u64:1 u64:9"},
    {CONTROL(LINK_RECONCILE, RECONCILE_BARRIER), "group u64:1"},
    {CONTROL(LINK_RECONCILE, RECONCILE_BARRIER_REPLY), "group u64:1 u64:1 u64:1"},
    {CONTROL(LINK_RECONCILE, UNKNOWN), ""},

    {CONTROL(LINK_GOSSIP, CACHE_GET_TABLE), ""},
    {CONTROL(LINK_GOSSIP, CACHE_GET_METADATA), ""},
    {CONTROL(LINK_GOSSIP, UNKNOWN), ""},

    {TOPIC(BROADCAST_MESSAGE, NO_SUBTYPE), "u8:0 u16:4 raw:news raw:hello"},
    {TOPIC(BROADCAST_SCRIPT, SCRIPT_MESSAGE_FLUSH), ""},
    {TOPIC(BROADCAST_SCRIPT, SCRIPT_MESSAGE_KILL), "u64:1 u8:1"},
    {TOPIC(BROADCAST_SCRIPT, SCRIPT_MESSAGE_RUNNING), "sender u64:1 u8:1 u8:1"},
    {TOPIC(BROADCAST_EVENTS, KEYSPACE_APPLIED), "u8:0 text:set raw:k1"},
    {TOPIC(BROADCAST_EVENTS, KEYSPACE_MISSED), "u8:0 text:keymiss raw:k1"},
    {TOPIC(BROADCAST_TRACKING, NODES_ASK), "sender u64:1 u32:1000"},
    {TOPIC(BROADCAST_TRACKING, NODES_ANSWER), "sender u64:1 u64:0 u64:0 u64:1"},
    {TOPIC(BROADCAST_TRACKING, NODES_CHANGE), "sender u64:1 u64:1 u64:1 u64:7 u8:0 raw:k1"},
    {TOPIC(BROADCAST_TRACKING, NODES_ACK), "sender u64:1 u64:1"},
    {TOPIC(BROADCAST_WAIT, COPIES_QUERY), "sender u64:1 u64:1"},
    {TOPIC(BROADCAST_WAIT, COPIES_REPLY), "sender u64:0 u64:1 u64:1"},
    {TOPIC(BROADCAST_SUBSCRIBER_COUNTS, COUNTS_FRAME_COUNT), "sender u8:0 u32:2 raw:news"},
    {TOPIC(BROADCAST_SUBSCRIBER_COUNTS, COUNTS_FRAME_DIGEST), "sender u64:1"},
    {TOPIC(BROADCAST_SUBSCRIBER_COUNTS, COUNTS_FRAME_RESYNC), "sender"},
    {TOPIC(BROADCAST_SUBSCRIBER_COUNTS, COUNTS_FRAME_ROUND), "sender"},
    {TOPIC(BROADCAST_SUBSCRIBER_COUNTS, COUNTS_FRAME_IOREDIS_CLUSTER), "sender u8:0 raw:news"},
    {TOPIC(BROADCAST_USERS, NO_SUBTYPE), "sender u64:1"},
    {TOPIC(BROADCAST_SLOW, NO_SUBTYPE), "sender group receiver u64:1"},
    {TOPIC(BROADCAST_MONITOR, NO_SUBTYPE), "raw:+line\r\n"},
    {TOPIC(BROADCAST_ESTIMATES, NO_SUBTYPE), "estimates"},
    {TOPIC(BROADCAST_SURVEY, SURVEY_QUESTION), "sender u64:1 text:cluster u64:0"},
    {TOPIC(BROADCAST_SURVEY, SURVEY_QUESTION), "sender u64:1 text:pubsub u64:0"},
    {TOPIC(BROADCAST_SURVEY, SURVEY_ANSWER), "sender u64:1 u8:0 raw:answer"},
    {TOPIC(BROADCAST_SETTINGS, SETTINGS_MSG_FORMAT), "u8:0 sender raw:client u8:0 record"},
    {TOPIC(BROADCAST_SETTINGS, SETTINGS_MSG_FORMAT), "u8:1 sender u64:1 u64:1 u64:1 u64:1 u64:0 raw:refusal"},
    {TOPIC(BROADCAST_SETTINGS, SETTINGS_MSG_FORMAT), "u8:2 sender record"},
    {TOPIC(UNKNOWN, NO_SUBTYPE), ""},
};

size_t samples_count(void) { return sizeof samples / sizeof *samples; }

/* own_group() returns a group of which the node is a member, or 0 in cache mode. */
static uint16_t own_group(const struct cluster *c)
{
    for (uint16_t i = 0; !cluster_is_cache(c) && i < wal_node_n_ids(c->wal_node); i++)
        if (cluster_group_at(c, i)->member->voters.belongs) return i;
    return 0;
}

/* pack_field_named() writes a field that depends on the state of the node, or that has an encoder of its own. */
static void pack_field_named(struct pack *p, struct loom_slice name, const struct cluster *c, uint64_t sender)
{
    static char at[MEMBERS_BYTES_MAX];
    const struct settings_fields present = settings_record_parse(settings_record_bytes(&c->members->record));

    if (slice_is(name, "sender")) {
        pack_u64(p, sender);
    } else if (slice_is(name, "receiver")) {
        pack_u64(p, c->wal_node->self);
    } else if (slice_is(name, "group")) {
        pack_u16(p, own_group(c));
    } else if (slice_is(name, "cluster")) {
        pack_bytes(p, c->id, sizeof c->id);
    } else if (slice_is(name, "record")) { /* It is the successor of the node's settings record. */
        pack_u64(p, present.version + 1);
        pack_u64(p, present.id + 1);
        pack_u64(p, present.id);
        pack_u8(p, 3);
        pack_bytes(p, present.list.data, present.list.len);
    } else if (slice_is(name, "config") || slice_is(name, "config_bytes")) {
        const struct raft_config config = {
            2, {{sender, RAFT_VOTER, "sender"}, {c->wal_node->self, RAFT_VOTER, "receiver"}}};
        size_t bytes = raft_config_encode(&config, at, sizeof at);

        if (slice_is(name, "config")) pack_bytes(p, at, bytes);
        else pack_u32(p, (uint32_t)bytes);
    } else if (slice_is(name, "members")) {
        pack_bytes(p, at, members_encode(c->members, at, sizeof at));
    } else if (slice_is(name, "estimates")) {
        estimates_pack(p, &(struct estimates){.node = "n1", .policy = "lru", .has_curve = true});
    } else {
        must(slice_is(name, "command"), "a sample has only known fields", name.data);
        int bytes = members_command_encode(&(struct members_command){.kind = MEMBERS_LEAVE, .id = sender}, at, NULL);

        must(bytes > 0, "the sample of a membership command is valid", "");
        pack_bytes(p, at, (size_t)bytes);
    }
}

struct message sample_message(size_t i, const struct cluster *c, uint32_t peer, char at[SAMPLE_BYTES])
{
    const struct sample *sample = &samples[i];
    struct pack p = pack_into(at, SAMPLE_BYTES);

    if (sample->subtype != NO_SUBTYPE) pack_u8(&p, (uint8_t)sample->subtype);
    for (struct loom_slice rest = slice_of_text(sample->fields); rest.len > 0;) {
        struct loom_slice value = slice_cut(&rest, ' '), name = slice_cut(&value, ':');
        char number[8];

        if (slice_is(name, "text")) pack_u8(&p, (uint8_t)value.len);
        if (slice_is(name, "text") || slice_is(name, "raw")) {
            pack_bytes(&p, value.data, value.len);
        } else if (*name.data == 'u') {
            le_put(number, strtoull(value.data, NULL, 10), 8);
            pack_bytes(&p, number, strtoull(name.data + 1, NULL, 10) / 8);
        } else {
            pack_field_named(&p, name, c, c->transport->peers[peer].id);
        }
    }
    uint16_t channel = sample->channel + (sample->kind == LINK_RAFT ? own_group(c) : 0);

    return (struct message){.kind = sample->kind, .stream = channel, .bytes = packed(&p).len, .at = at};
}
