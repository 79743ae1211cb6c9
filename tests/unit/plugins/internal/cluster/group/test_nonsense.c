/* This file tests malformed and unexpected messages from an authenticated peer. The node must close the link with an
 * error message and keep running. tests/fuzz/fuzz_peer.c searches for more cases. */
#include "plugins/internal/wal/records/log_entry.h"
#include "tests/kit/scratch.h"
#include "tests/unit/plugins/internal/cluster/cluster_kit.h"
#include "tests/unit/plugins/internal/wal/wal_node_kit.h"

TestSuite(nonsense, .init = scratch_open, .fini = scratch_close);

static void open_three(struct kit *kit)
{
    kit_open(kit, 3, (struct kit_setup){.n_groups = 4, .expect = 3, .replicas = 3});
    kit_start_all(kit);
    kit_until(kit, kit_settled, 10000);
}

/* hear - what node 0 says to a message of node 1. */
static int hear(struct kit *kit, uint8_t kind, uint16_t stream, struct loom_slice payload, struct error *error)
{
    return cluster_frame(kit->nodes[0].cluster, kit->links[0][1].peer[0], kind, stream, payload, kit->now_us / 1000,
                         error);
}

Test(nonsense, a_falsely_accused_node_does_not_stop)
{
    struct error error = {0};
    struct kit kit;
    char at[16];

    open_three(&kit);
    for (uint32_t group = 0; group <= 5; group += 5) { /* the last of 0 to 4 is the membership group's */
        struct pack p = pack_into(at, sizeof at);

        pack_u8(&p, BOOTSTRAP_MSG_LOG_LOST);
        pack_u16(&p, (uint16_t)group);
        pack_u64(&p, group == 0 ? 0 : 1000000);
        cr_assert_eq(hear(&kit, LINK_BOOTSTRAP, LINK_CHANNEL_CONTROL, packed(&p), &error), LOOM_E_INVALID);
        cr_assert_not_null(strstr(error.text, "contradicts the log state that this node sent"), "%s", error.text);
        cr_assert_not(kit.nodes[0].dead, "%s", kit.nodes[0].fatal);
    }
    kit_close(&kit);
}

/* led_elsewhere - a group that node 0 follows in. */
static uint32_t led_elsewhere(struct kit *kit)
{
    uint32_t i = 0;

    while (i < 4 && raft_state(kit->nodes[0].wal_node->groups[i].raft) == RAFT_LEADER) i++;
    cr_assert_lt(i, 4, "node 0 leads everything");
    return i;
}

static void entry_is_refused(struct kit *kit, uint32_t index, const char *payload, size_t bytes, const char *word)
{
    struct group *group = &kit->nodes[0].wal_node->groups[index];
    struct raft_message message = {.kind = RAFT_APPEND, .term = raft_term(group->raft)};
    struct error error = {0};
    uint64_t last = raft_last_index(group->raft);
    char at[200];
    size_t n;

    message.append = (struct raft_append){.prev_index = last, .prev_term = message.term, .commit = last + 1, .n = 1};
    n = message_head(&message, 1, 0, 0, at);
    message_entry_head(message.term, RAFT_COMMAND, bytes, at + n);
    memcpy(at + n + MESSAGE_ENTRY_HEAD, payload, bytes);
    cr_assert_eq(hear(kit, LINK_RAFT, (uint16_t)(LINK_CHANNEL_GROUP + index),
                      slice_of(at, n + MESSAGE_ENTRY_HEAD + bytes), &error),
                 LOOM_E_INVALID);
    cr_assert_not_null(strstr(error.text, "which no node can apply"), "%s", error.text);
    cr_assert_not_null(strstr(error.text, word), "%s", error.text);
    cr_assert_eq(raft_last_index(group->raft), last, "it is not in the log");
    cr_assert_not(kit->nodes[0].dead, "%s", kit->nodes[0].fatal);
}

Test(nonsense, an_entry_that_nobody_can_apply_does_not_get_into_the_log)
{
    struct effects fx = {.log = &(struct store_log){0}};
    struct kit kit;
    uint32_t group;

    open_three(&kit);
    group = led_elsewhere(&kit);
    log_entry_begin(&fx, &kit.nodes[0].wal_node->epochs);
    size_t kind_at = fx.redo.bytes;

    effects_add(&fx, &(struct effect_record){.kind = EFFECT_STRING, .key = {"k", 1}, .body = {"value", 5}});
    log_entry_finish(&fx, 1, 0);
    entry_is_refused(&kit, group, fx.redo.at, fx.redo.bytes - 1, "log entry");
    entry_is_refused(&kit, group, fx.redo.at, 3, "log entry");
    fx.redo.at[kind_at] = 63;
    entry_is_refused(&kit, group, fx.redo.at, fx.redo.bytes, "invalid record");
    effects_free(&fx);
    entry_is_refused(&kit, 4, "\1\77", 2, "corrupt membership command");
    cr_assert(kit_set(&kit, "key", "value"));
    kit_close(&kit);
}

/* ask_for_vote - of node 1, in a group, three terms ahead, as node 2; the term it is in then. */
static uint64_t ask_for_vote(struct kit *kit, uint32_t index)
{
    struct group *group = &kit->nodes[1].wal_node->groups[index];
    struct raft_message message = {.kind = RAFT_VOTE, .term = raft_term(group->raft) + 3};
    struct error error = {0};
    char at[MESSAGE_HEAD_MAX];

    message.vote = (struct raft_vote){1000000, message.term - 1, 0, 0};
    cr_assert_eq(cluster_frame(kit->nodes[1].cluster, kit->links[1][2].peer[0], LINK_RAFT,
                               (uint16_t)(LINK_CHANNEL_GROUP + index),
                               slice_of(at, message_head(&message, 0, 0, 0, at)), kit->now_us / 1000, &error),
                 0, "%s", error.text);
    return raft_term(group->raft);
}

/* The study's 6c: it has forgotten to whom it promised, before it went, to elect nobody else. */
Test(nonsense, who_has_just_started_elects_nobody_while_a_lease_may_run)
{
    struct kit kit;
    uint32_t group = 0;
    uint64_t term;

    kit_open(&kit, 3, (struct kit_setup){.n_groups = 4, .expect = 3, .replicas = 3, .lease = true});
    kit_start_all(&kit);
    kit_until(&kit, kit_settled, 10000);
    while (raft_state(kit.nodes[0].wal_node->groups[group].raft) != RAFT_LEADER) group++;
    cr_assert_lt(group, 4);
    kit_crash(&kit, 1);
    kit_cut(&kit, 0, 1, true); /* the leader: it does not hear from it */
    kit_start(&kit, 1);
    KIT_WHILE(&kit, !kit.links[1][2].open);
    term = raft_term(kit.nodes[1].wal_node->groups[group].raft);
    cr_assert_eq(ask_for_vote(&kit, group), term, "not heard");
    kit_run(&kit, 320); /* 1.05 election timeouts */
    cr_assert_gt(ask_for_vote(&kit, group), term);
    kit_close(&kit);
}
