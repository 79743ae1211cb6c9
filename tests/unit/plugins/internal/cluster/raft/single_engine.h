/* This header provides one Raft instance. The test sends the messages of the other members by hand. */
#ifndef TESTS_UNIT_PLUGINS_INTERNAL_CLUSTER_RAFT_SINGLE_ENGINE_H
#define TESTS_UNIT_PLUGINS_INTERNAL_CLUSTER_RAFT_SINGLE_ENGINE_H

#include <criterion/criterion.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "plugins/internal/cluster/raft/raft.h"

#define ONE_ELECTION_MS 1000
#define ONE_HEARTBEAT_MS 100

struct one {
    struct raft *raft;
    uint64_t now;
    struct raft_update update; /* of the last call */
    struct error error;
    int rc;
};

/* Voters 1 to n_voters, then learners; the bytes last until the next three calls. */
static inline struct loom_slice one_config(uint32_t n_voters, uint32_t n_learners)
{
    static char bytes[4][1024];
    static unsigned turn;
    struct raft_config config = {.n = n_voters + n_learners};

    for (uint32_t i = 0; i < config.n; i++) {
        config.members[i].id = i + 1;
        config.members[i].role = i < n_voters ? RAFT_VOTER : RAFT_LEARNER;
        snprintf(config.members[i].address, RAFT_ADDRESS_BYTES, "node-%u", i + 1);
    }
    turn = (turn + 1) % 4;
    return slice_of(bytes[turn], raft_config_encode(&config, bytes[turn], sizeof bytes[turn]));
}

static inline void one_start(struct one *one, uint64_t id, const struct raft_boot *boot)
{
    struct raft_settings settings = {
        .group = 1, .self = id, .election_ms = ONE_ELECTION_MS, .heartbeat_ms = ONE_HEARTBEAT_MS, .seed = 1};

    *one = (struct one){.now = 10000};
    snprintf(settings.address, sizeof settings.address, "node-%u", (unsigned)id);
    cr_assert_eq(raft_open(&settings, &one->raft, &one->error), 0);
    one->rc = raft_start(one->raft, boot, one->now, &one->update, &one->error);
    cr_assert_eq(one->rc, 0, "%s", one->error.text);
}

/* A member of three, in the given term, of which the log holds the first configuration. */
static inline void one_of_three(struct one *one, uint64_t id, uint64_t term)
{
    struct raft_entry first = {1, 1, RAFT_CONFIG, one_config(3, 0)};

    one_start(one, id, &(struct raft_boot){.current_term = term, .n_entries = 1, .entries = &first});
}

static inline int one_receive(struct one *one, struct raft_message message)
{
    one->rc = raft_receive(one->raft, &message, one->now, &one->update, &one->error);
    return one->rc;
}

/* n commands of the term after (prev, prev_term); entry n_config (1 to n; 0: none) is a configuration. */
static inline int one_append(struct one *one, uint64_t term, uint64_t prev, uint64_t prev_term, uint64_t commit,
                             uint32_t n, uint32_t n_config, struct loom_slice config)
{
    struct raft_entry entries[64] = {{0}};
    struct raft_message message = {.kind = RAFT_APPEND, .peer = 1, .term = term};

    for (uint32_t i = 0; i < n; i++) {
        entries[i] = (struct raft_entry){prev + 1 + i, term, RAFT_COMMAND, slice_of("x", 1)};
        if (i + 1 == n_config) entries[i].type = RAFT_CONFIG, entries[i].payload = config;
    }
    message.append = (struct raft_append){prev, prev_term, commit, n, entries};
    one_receive(one, message);
    one->update.entries = NULL; /* they pointed to this frame */
    return one->rc;
}

static inline int one_persist(struct one *one)
{
    return one->rc = raft_persisted(one->raft, raft_last_index(one->raft), one->now, &one->update, &one->error);
}

static inline int one_tick(struct one *one)
{
    return one->rc = raft_tick(one->raft, one->now, &one->update, &one->error);
}

static inline int one_submit(struct one *one, size_t n)
{
    static struct raft_entry entries[RAFT_ENTRIES_MAX];

    for (size_t i = 0; i < n; i++) entries[i] = (struct raft_entry){.type = RAFT_COMMAND, .payload = slice_of("x", 1)};
    return one->rc = raft_submit(one->raft, entries, n, one->now, &one->update, &one->error);
}

static inline int one_ack(struct one *one, uint64_t peer, uint64_t index)
{
    struct raft_message message = {.kind = RAFT_APPEND_RESULT, .peer = peer, .term = raft_term(one->raft)};

    message.append_result.last_index = index;
    return one_receive(one, message);
}

static inline int one_change(struct one *one, enum raft_change change, uint64_t id)
{
    struct raft_member member = {.id = id};

    snprintf(member.address, sizeof member.address, "node-%u", (unsigned)id);
    return one->rc = raft_change(one->raft, change, &member, one->now, &one->update, &one->error);
}

/* The first message of a kind to a peer (0: any) in the last update. */
static inline const struct raft_message *one_sent(const struct one *one, enum raft_message_kind kind, uint64_t peer)
{
    for (size_t i = 0; i < one->update.n_messages; i++)
        if (one->update.messages[i].kind == kind && (peer == 0 || one->update.messages[i].peer == peer))
            return &one->update.messages[i];
    return NULL;
}

static inline int one_grant(struct one *one, uint64_t peer, uint64_t term, uint8_t pre_vote)
{
    struct raft_message message = {.kind = RAFT_VOTE_RESULT, .peer = peer, .term = term};

    message.vote_result = (struct raft_vote_result){1, pre_vote};
    return one_receive(one, message);
}

/* Elected by the vote of 3. */
static inline void one_elect(struct one *one)
{
    one->now += 3 * ONE_ELECTION_MS;
    one_tick(one);
    cr_assert_eq(raft_state(one->raft), RAFT_CANDIDATE);
    one_grant(one, 3, raft_term(one->raft) + 1, 1);
    one_grant(one, 3, raft_term(one->raft), 0);
    cr_assert_eq(raft_state(one->raft), RAFT_LEADER);
}

/* Everything is durable here and at 3, hence committed. */
static inline void one_commit_all(struct one *one)
{
    one_persist(one);
    one_ack(one, 3, raft_last_index(one->raft));
    cr_assert_eq(raft_commit_index(one->raft), raft_last_index(one->raft));
}

#endif
