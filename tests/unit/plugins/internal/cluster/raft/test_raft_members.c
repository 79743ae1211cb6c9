/* This file tests Raft configurations: their encoding, corrupt encodings, and joining, promotion and removal. */
#include <stdlib.h>

#include "core/base/random.h"
#include "tests/unit/plugins/internal/cluster/raft/single_engine.h"

/* In a block of exactly its size: the sanitizer sees a read beyond it. */
static int decode(const void *at, size_t bytes, struct raft_config *ret)
{
    char *copy = malloc(bytes ? bytes : 1);
    int rc;

    memcpy(copy, at, bytes);
    rc = raft_config_decode(slice_of(copy, bytes), ret, NULL);
    free(copy);
    return rc;
}

/* What is taken must be a configuration that encodes to the same bytes. */
static void taken_only_if_sound(const char *bytes, size_t n)
{
    struct raft_config config;
    char again[8192];

    if (decode(bytes, n, &config) != 0) return;
    cr_assert_eq(raft_config_encode(&config, again, sizeof again), n);
    cr_assert_arr_eq(again, bytes, n);
}

static struct raft_config sample(uint32_t n)
{
    struct raft_config config = {.n = n};

    for (uint32_t i = 0; i < n; i++) {
        config.members[i].id = UINT64_MAX - i;
        config.members[i].role = i % 2 ? RAFT_LEARNER : RAFT_VOTER;
        snprintf(config.members[i].address, RAFT_ADDRESS_BYTES, "member-%0*u", (int)(i * 3 + 1), i);
    }
    return config;
}

Test(raft_config, comes_back_as_it_went)
{
    char bytes[8192];

    for (uint32_t n = 1; n <= RAFT_MEMBERS_MAX; n++) {
        struct raft_config config = sample(n), back;
        size_t size = raft_config_encode(&config, bytes, sizeof bytes);

        cr_assert_eq(size % 8, 0);
        cr_assert_eq(raft_config_encode(&config, bytes, size - 1), 0, "too little room");
        cr_assert_eq(raft_config_encode(&config, bytes, size), size);
        cr_assert_eq(decode(bytes, size, &back), 0);
        cr_assert_eq(memcmp(&back, &config, sizeof config), 0);
    }
}

/* Logs and snapshots hold these bytes, so the layout must never change. */
Test(raft_config, has_the_documented_layout)
{
    static const char expected[] = "\1"                        /* the format */
                                   "\2\0\0\0\0\0\0\0"          /* the number of members */
                                   "\1\0\0\0\0\0\0\0a:1\0\1"   /* a voter */
                                   "\10\7\6\5\4\3\2\1bc:2\0\0" /* a learner */
                                   "\0\0\0\0";                 /* padding */
    const struct raft_config config = {2, {{1, RAFT_VOTER, "a:1"}, {0x0102030405060708, RAFT_LEARNER, "bc:2"}}};
    char bytes[1024];

    cr_assert_eq(raft_config_encode(&config, bytes, sizeof bytes), sizeof expected - 1);
    cr_assert_arr_eq(bytes, expected, sizeof expected - 1);
}

Test(raft_config, every_truncation_and_every_changed_byte_is_sound_or_refused)
{
    struct raft_config config = sample(4), back;
    char bytes[1024], bad[1024];
    size_t size = raft_config_encode(&config, bytes, sizeof bytes);

    for (size_t n = 0; n < size; n++) cr_assert_eq(decode(bytes, n, &back), LOOM_E_CORRUPT, "%zu bytes", n);
    memcpy(bad, bytes, size);
    memset(bad + size, 0, 8);
    cr_assert_eq(decode(bad, size + 8, &back), LOOM_E_CORRUPT, "8 bytes too many");
    for (size_t at = 0; at < size; at++)
        for (int value = 0; value < 256; value++) {
            memcpy(bad, bytes, size);
            bad[at] = (char)value;
            taken_only_if_sound(bad, size);
        }
}

Test(raft_config, noise_is_sound_or_refused)
{
    struct random random;
    char bytes[256];

    random_seed(&random, 1);
    for (int round = 0; round < 200000; round++) {
        size_t n = random_below(&random, sizeof bytes);

        for (size_t i = 0; i < n; i++) bytes[i] = random_below(&random, 3) ? 0 : (char)random_next(&random);
        if (n > 9) {
            bytes[0] = 1;
            memset(bytes + 1, 0, 8);
            bytes[1] = (char)random_below(&random, 4);
        }
        taken_only_if_sound(bytes, n);
    }
}

Test(raft_config, what_cannot_be_is_refused_with_a_sentence)
{
    struct raft_config config = sample(3), back = {.n = 77};
    struct error error;
    char bytes[1024];
    size_t size;

    config.members[2].id = config.members[0].id;
    size = raft_config_encode(&config, bytes, sizeof bytes);
    cr_assert_eq(raft_config_decode(slice_of(bytes, size), &back, &error), LOOM_E_CORRUPT);
    cr_assert_not_null(strstr(error.text, "id twice"));
    config = sample(3), strcpy(config.members[2].address, config.members[0].address);
    size = raft_config_encode(&config, bytes, sizeof bytes);
    cr_assert_eq(raft_config_decode(slice_of(bytes, size), &back, &error), LOOM_E_CORRUPT);
    cr_assert_not_null(strstr(error.text, "address twice"));
    config = sample(1), config.members[0].role = RAFT_LEARNER;
    size = raft_config_encode(&config, bytes, sizeof bytes);
    cr_assert_eq(raft_config_decode(slice_of(bytes, size), &back, &error), LOOM_E_CORRUPT);
    cr_assert_not_null(strstr(error.text, "no voter"));
    config.members[0].role = (enum raft_role)2; /* a spare: would spin the engine's timer */
    size = raft_config_encode(&config, bytes, sizeof bytes);
    cr_assert_eq(raft_config_decode(slice_of(bytes, size), &back, &error), LOOM_E_CORRUPT);
    cr_assert_not_null(strstr(error.text, "role"));
    cr_assert_eq(back.n, 77, "untouched on failure");
}

/* ---- changes -------------------------------------------------------------------------------- */

static void leader_of_three(struct one *one)
{
    one_of_three(one, 1, 1);
    one_elect(one);
    one_commit_all(one);
}

Test(raft_members, one_joins_catches_up_and_becomes_a_voter)
{
    struct raft_config config;
    struct one one;

    leader_of_three(&one);
    cr_assert_eq(one_change(&one, RAFT_ADD, 4), 0, "%s", one.error.text);
    cr_assert_eq(one.update.entries[0].type, RAFT_CONFIG);
    cr_assert_eq(raft_config_decode(one.update.entries[0].payload, &config, NULL), 0);
    cr_assert_eq(config.n, 4);
    for (uint32_t i = 0; i < 4; i++) cr_assert_eq(config.members[i].id, i + 1, "the order stays");
    cr_assert_eq(config.members[3].role, RAFT_LEARNER);
    cr_assert_eq(raft_match_index(one.raft, 4), 0, "nobody's progress is inherited");
    cr_assert_eq(one_change(&one, RAFT_ADD, 5), LOOM_E_BUSY, "one at a time");
    one_commit_all(&one);
    cr_assert(one.update.config);
    cr_assert_eq(one_change(&one, RAFT_PROMOTE, 4), LOOM_E_STATE, "not caught up");
    one_submit(&one, 5);
    one_commit_all(&one);
    cr_assert_eq(one_change(&one, RAFT_CATCH_UP, 4), 0);
    cr_assert_eq(raft_catch_up(one.raft, 4), RAFT_CATCH_UP_RUNNING);
    cr_assert_eq(one_change(&one, RAFT_CATCH_UP, 4), LOOM_E_BUSY);
    cr_assert_eq(one_change(&one, RAFT_REMOVE, 3), LOOM_E_BUSY);
    one_ack(&one, 4, raft_last_index(one.raft));
    cr_assert_eq(raft_catch_up(one.raft, 4), RAFT_CATCH_UP_FINISHED);
    cr_assert_eq(one_change(&one, RAFT_PROMOTE, 4), 0, "%s", one.error.text);
    one_persist(&one);
    one_ack(&one, 3, raft_last_index(one.raft));
    cr_assert_lt(raft_commit_index(one.raft), raft_last_index(one.raft), "two of four are no majority");
    one_ack(&one, 4, raft_last_index(one.raft));
    cr_assert_eq(raft_commit_index(one.raft), raft_last_index(one.raft));
    cr_assert_eq(one_change(&one, RAFT_REMOVE, 2), 0, "%s", one.error.text);
    raft_config_latest(one.raft, &config);
    cr_assert_eq(config.n, 3);
    cr_assert_eq(config.members[1].id, 3);
    raft_close(one.raft);
}

Test(raft_members, a_learner_that_has_everything_has_caught_up) /* nobody writes */
{
    struct one one;

    leader_of_three(&one);
    one_change(&one, RAFT_ADD, 4);
    one_commit_all(&one);
    one_ack(&one, 4, raft_last_index(one.raft));
    cr_assert_eq(raft_catch_up(one.raft, 4), RAFT_CATCH_UP_NONE);
    cr_assert_eq(one_change(&one, RAFT_CATCH_UP, 4), 0);
    cr_assert_eq(raft_catch_up(one.raft, 4), RAFT_CATCH_UP_FINISHED);
    cr_assert_eq(one_change(&one, RAFT_PROMOTE, 4), 0);
    raft_close(one.raft);
}

Test(raft_members, who_is_removed_does_not_catch_up_any_more) /* its disk is gone, it never answers */
{
    struct one one;

    leader_of_three(&one);
    one_change(&one, RAFT_ADD, 4);
    one_commit_all(&one);
    cr_assert_eq(one_change(&one, RAFT_CATCH_UP, 4), 0);
    cr_assert_eq(one_change(&one, RAFT_ADD, 5), LOOM_E_BUSY);
    cr_assert_eq(one_change(&one, RAFT_REMOVE, 4), 0, "%s", one.error.text);
    one_commit_all(&one);
    cr_assert_eq(one_change(&one, RAFT_ADD, 5), 0, "%s", one.error.text);
    raft_close(one.raft);
}

/* To the engine, a configuration of the same length has the same members: whoever has the place of
 * another has what that one has acknowledged, too. */
Test(raft_members, g05_nobody_takes_the_place_and_the_progress_of_another)
{
    struct raft_config config;
    struct one one;

    leader_of_three(&one);
    for (uint64_t id = 4; id <= 5; id++) {
        cr_assert_eq(one_change(&one, RAFT_ADD, id), 0, "%s", one.error.text);
        one_commit_all(&one);
        cr_assert_eq(raft_match_index(one.raft, id), 0, "%d has acknowledged nothing yet", (int)id);
        one_ack(&one, id, raft_last_index(one.raft));
    }
    raft_config_latest(one.raft, &config);
    cr_assert_eq(config.n, 5);
    cr_assert_eq(one_change(&one, RAFT_REMOVE, 4), 0, "%s", one.error.text);
    one_commit_all(&one);
    cr_assert_eq(raft_match_index(one.raft, 4), 0, "it has left");
    cr_assert_gt(raft_match_index(one.raft, 5), 0, "and took nothing of others with it");
    cr_assert_eq(one_change(&one, RAFT_ADD, 6), 0, "%s", one.error.text);
    cr_assert_eq(raft_match_index(one.raft, 6), 0);
    raft_close(one.raft);
}

Test(raft_members, g13_catching_up_is_for_learners_of_the_one_who_leads)
{
    struct one one;

    one_of_three(&one, 2, 1);
    cr_assert_eq(one_change(&one, RAFT_CATCH_UP, 3), LOOM_E_STATE);
    raft_close(one.raft);
    leader_of_three(&one);
    cr_assert_eq(one_change(&one, RAFT_CATCH_UP, 77), LOOM_E_INVALID);
    cr_assert_eq(one_change(&one, RAFT_CATCH_UP, 3), LOOM_E_INVALID);
    cr_assert_eq(raft_catch_up(one.raft, 77), RAFT_CATCH_UP_NONE);
    raft_close(one.raft);
}

Test(raft_members, g16_a_leader_does_not_leave_and_a_group_does_not_shrink_below_three)
{
    struct one one;

    leader_of_three(&one);
    cr_assert_eq(one_change(&one, RAFT_REMOVE, 1), LOOM_E_STATE);
    cr_assert_not_null(strstr(one.error.text, "transfer leadership first"));
    cr_assert_eq(one_change(&one, RAFT_REMOVE, 3), LOOM_E_STATE);
    cr_assert_not_null(strstr(one.error.text, "too few voters"));
    cr_assert_eq(one_change(&one, RAFT_REMOVE, 9), LOOM_E_INVALID);
    cr_assert_eq(one_change(&one, RAFT_ADD, 3), LOOM_E_INVALID);
    cr_assert_eq(one_change(&one, RAFT_PROMOTE, 3), LOOM_E_INVALID);
    raft_close(one.raft);
}

Test(raft_members, one_grows_to_three)
{
    struct raft_entry first = {1, 1, RAFT_CONFIG, one_config(1, 0)};
    struct one one;

    one_start(&one, 1, &(struct raft_boot){.current_term = 1, .n_entries = 1, .entries = &first});
    for (uint64_t id = 2; id <= 3; id++) {
        cr_assert_eq(one_change(&one, RAFT_ADD, id), 0, "%s", one.error.text);
        cr_assert_neq(one.update.deadline_ms, UINT64_MAX, "there is somebody to talk to");
        one_persist(&one);
        for (uint64_t peer = 2; peer <= id; peer++) one_ack(&one, peer, raft_last_index(one.raft));
        cr_assert_eq(one_change(&one, RAFT_CATCH_UP, id), 0, "%s", one.error.text);
        cr_assert_eq(one_change(&one, RAFT_PROMOTE, id), 0, "%s", one.error.text);
        one_persist(&one);
        for (uint64_t peer = 2; peer <= id; peer++) one_ack(&one, peer, raft_last_index(one.raft));
        cr_assert_eq(raft_commit_index(one.raft), raft_last_index(one.raft));
    }
    cr_assert_eq(raft_transfer(one.raft, 0, one.now, &one.update, &one.error), 0);
    cr_assert_not_null(one_sent(&one, RAFT_TIMEOUT_NOW, 0));
    raft_close(one.raft);
}

Test(raft_members, a_learner_that_has_fallen_behind_is_not_promoted)
{
    struct one one;

    leader_of_three(&one);
    one_change(&one, RAFT_ADD, 4);
    one_commit_all(&one);
    one_ack(&one, 4, raft_last_index(one.raft));
    cr_assert_eq(one_change(&one, RAFT_CATCH_UP, 4), 0);
    one_submit(&one, 300);
    one_commit_all(&one);
    cr_assert_eq(raft_catch_up(one.raft, 4), RAFT_CATCH_UP_FINISHED);
    cr_assert_eq(one_change(&one, RAFT_PROMOTE, 4), LOOM_E_STATE);
    cr_assert_not_null(strstr(one.error.text, "fallen behind"));
    one_ack(&one, 4, raft_last_index(one.raft) - 10);
    cr_assert_eq(one_change(&one, RAFT_PROMOTE, 4), 0);
    raft_close(one.raft);
}

/* Voters that do not know that they are voters do not vote. */
Test(raft_members, the_next_change_waits_until_a_majority_has_the_last_one)
{
    struct raft_entry first = {1, 1, RAFT_CONFIG, one_config(5, 0)};
    struct one one;

    one_start(&one, 1, &(struct raft_boot){.current_term = 1, .n_entries = 1, .entries = &first});
    one.now += 3 * ONE_ELECTION_MS;
    one_tick(&one);
    for (uint8_t pre_vote = 1; pre_vote < 2; pre_vote--)
        for (uint64_t peer = 2; peer <= 3; peer++) one_grant(&one, peer, 2, pre_vote);
    cr_assert_eq(raft_state(one.raft), RAFT_LEADER);
    for (int i = 0; i < 2; i++) {
        one_persist(&one);
        for (uint64_t peer = 2; peer <= 3; peer++) one_ack(&one, peer, raft_last_index(one.raft));
        cr_assert_eq(raft_commit_index(one.raft), raft_last_index(one.raft));
        if (i == 0) cr_assert_eq(one_change(&one, RAFT_ADD, 6), 0, "%s", one.error.text);
    }
    cr_assert_eq(one_change(&one, RAFT_REMOVE, 2), LOOM_E_BUSY, "1 and 3 of 1, 3, 4, 5");
    cr_assert_not_null(strstr(one.error.text, "too few voters have"));
    one_ack(&one, 4, raft_last_index(one.raft));
    cr_assert_eq(one_change(&one, RAFT_REMOVE, 2), 0, "%s", one.error.text);
    raft_close(one.raft);
}

/* Of four voters one is lost, and the entry that made the fourth one has not come to it: without its vote
 * the two others would be candidates for ever. */
Test(raft_members, a_learner_votes_for_who_counts_on_it)
{
    struct raft_entry first = {1, 1, RAFT_CONFIG, one_config(3, 1)};
    struct raft_message ask = {.kind = RAFT_VOTE, .peer = 2, .term = 2};
    const struct raft_message *output;
    struct raft_config config;
    struct one one;

    one_start(&one, 4, &(struct raft_boot){.current_term = 1, .n_entries = 1, .entries = &first});
    ask.vote = (struct raft_vote){.last_index = 0, .last_term = 0};
    cr_assert_eq(one_receive(&one, ask), 0, "%s", one.error.text);
    output = one_sent(&one, RAFT_VOTE_RESULT, 2);
    cr_assert(output != NULL && !output->vote_result.granted, "not to one that has less");
    ask.term = 3;
    ask.vote = (struct raft_vote){.last_index = 2, .last_term = 1};
    cr_assert_eq(one_receive(&one, ask), 0, "%s", one.error.text);
    output = one_sent(&one, RAFT_VOTE_RESULT, 2);
    cr_assert(output != NULL && output->vote_result.granted);
    cr_assert_eq(one.update.vote, 2);
    ask.peer = 3;
    cr_assert_eq(one_receive(&one, ask), 0, "%s", one.error.text);
    output = one_sent(&one, RAFT_VOTE_RESULT, 3);
    cr_assert(output != NULL && !output->vote_result.granted, "once in a term");
    raft_config_latest(one.raft, &config);
    cr_assert_eq(config.members[3].role, RAFT_LEARNER);
    one_append(&one, 3, 1, 1, 1, 1, 0, (struct loom_slice){0}); /* there is a leader */
    ask.term = 4;
    ask.vote = (struct raft_vote){.last_index = 9, .last_term = 3, .pre_vote = 1};
    one.now += ONE_ELECTION_MS - 1;
    cr_assert_eq(one_receive(&one, ask), 0, "%s", one.error.text);
    cr_assert_not(one_sent(&one, RAFT_VOTE_RESULT, 3)->vote_result.granted, "it was heard a moment ago");
    one.now++;
    cr_assert_eq(one_receive(&one, ask), 0, "%s", one.error.text);
    cr_assert(one_sent(&one, RAFT_VOTE_RESULT, 3)->vote_result.granted);
    raft_close(one.raft);
}

Test(raft_members, leadership_goes_to_voters_only)
{
    struct one one;

    leader_of_three(&one);
    one_change(&one, RAFT_ADD, 4);
    one_commit_all(&one);
    cr_assert_eq(raft_transfer(one.raft, 4, one.now, &one.update, &one.error), LOOM_E_STATE);
    cr_assert_eq(raft_transfer(one.raft, 1, one.now, &one.update, &one.error), LOOM_E_STATE);
    cr_assert_eq(raft_transfer(one.raft, 99, one.now, &one.update, &one.error), LOOM_E_STATE);
    cr_assert_not(raft_transferring(one.raft));
    cr_assert_eq(raft_transfer(one.raft, 0, one.now, &one.update, &one.error), 0);
    raft_close(one.raft);
}

/* needs_install - 2 has nothing after 1, and says so to each heartbeat.  NULL: it is not told within ms that
 * it needs a snapshot. */
static const struct raft_message *needs_install(struct one *one, uint64_t snapshot, uint64_t ms)
{
    struct raft_message far = {.kind = RAFT_APPEND_RESULT, .peer = 2, .term = 2};

    far.append_result.rejected = snapshot, far.append_result.last_index = 1;
    for (uint64_t end = one->now + ms; one->now < end;) {
        one->now += ONE_HEARTBEAT_MS;
        one_ack(one, 3, raft_last_index(one->raft));
        one_tick(one);
        if (one_sent(one, RAFT_INSTALL, 2) == NULL) one_receive(one, far);
        if (one_sent(one, RAFT_INSTALL, 2) != NULL) break;
    }
    return one_sent(one, RAFT_INSTALL, 2);
}

/* The leader takes another one while the first is on its way: who needs it must not be forgotten. */
Test(raft_members, a_snapshot_is_wanted_as_long_as_it_is_needed)
{
    const struct raft_message *install;
    struct loom_slice config = one_config(3, 0);
    struct one one;

    leader_of_three(&one);
    for (uint64_t index = 9; index < 12; index++) {
        one_submit(&one, index == 9 ? 7 : 1);
        one_commit_all(&one);
        cr_assert_eq(raft_last_index(one.raft), index);
        cr_assert_eq(raft_snapshot_taken(one.raft, index, 2, 0, config, 1, one.now, &one.update, &one.error), 0);
        install = needs_install(&one, index, 10000); /* install_send.c gives up after 30 s */
        cr_assert_not_null(install, "snapshot %lu", index);
        cr_assert_eq(install->install.last_index, index);
    }
    raft_close(one.raft);
}

Test(raft_members, a_snapshot_keeps_the_configuration_of_its_index)
{
    struct loom_slice config;
    struct one one;

    leader_of_three(&one);
    one_submit(&one, 5);           /* 3 to 7 */
    one_change(&one, RAFT_ADD, 4); /* 8 */
    one_commit_all(&one);
    cr_assert_eq(raft_config_committed(one.raft, 7, &config), 1);
    cr_assert_eq(raft_snapshot_taken(one.raft, 7, 2, 0, config, 1, one.now, &one.update, &one.error), 0);
    cr_assert_not(one.update.discarded);
    cr_assert_eq(raft_config_committed(one.raft, 8, &config), 8);
    one_submit(&one, 1);
    one_commit_all(&one);
    cr_assert_eq(raft_snapshot_taken(one.raft, 9, 2, 0, config, 8, one.now, &one.update, &one.error), 0);
    cr_assert_eq(raft_config_committed(one.raft, 7, &config), 0, "forgotten");
    const struct raft_message *install = needs_install(&one, 9, 1500);

    cr_assert_not_null(install);
    cr_assert_eq(install->install.last_index, 9);
    cr_assert_eq(install->install.config_index, 8);
    raft_config_committed(one.raft, 9, &config);
    cr_assert(slice_equal(install->install.config, config));
    raft_close(one.raft);
}
