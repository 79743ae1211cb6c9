/* This file tests that the Raft engine stays correct when messages are late, repeated or forged. Each test covers a
 * mistake that we found in another implementation of Raft. The numbers in the names come from that study. */
#include "tests/unit/plugins/internal/cluster/raft/single_engine.h"

static const struct loom_slice nothing = {NULL, 0};

/* Leaves something on the stack where the engine will look for what nobody wrote. */
static void __attribute__((noinline)) dirty_stack(void)
{
    volatile unsigned char junk[8192];

    for (size_t i = 0; i < sizeof junk; i++) junk[i] = 0x5a;
}

static struct raft_message snapshot_of(uint64_t term, uint64_t index, uint64_t last_term)
{
    struct raft_message message = {.kind = RAFT_INSTALL, .peer = 1, .term = term};

    message.install = (struct raft_snapshot){index, last_term, 1, one_config(3, 0)};
    return message;
}

static int install(struct one *one, struct raft_message message)
{
    return one->rc = raft_install(one->raft, &message, one->now, &one->update, &one->error);
}

Test(raft_guards, g01_replies_to_an_old_term_carry_no_index)
{
    const struct raft_message *reply;
    struct one one;

    one_of_three(&one, 2, 5);
    dirty_stack();
    cr_assert_eq(one_append(&one, 3, 0, 0, 0, 0, 0, nothing), 0);
    reply = one_sent(&one, RAFT_APPEND_RESULT, 1);
    cr_assert_not_null(reply);
    cr_assert_eq(reply->term, 5);
    cr_assert_eq(reply->append_result.last_index, 0);
    dirty_stack();
    cr_assert_eq(install(&one, snapshot_of(3, 9, 3)), 0);
    cr_assert(one.update.discarded);
    reply = one_sent(&one, RAFT_APPEND_RESULT, 1);
    cr_assert_not_null(reply);
    cr_assert_eq(reply->append_result.last_index, 0);
    raft_close(one.raft);
}

Test(raft_guards, g02_an_append_from_before_the_snapshot_changes_nothing)
{
    const struct raft_message *reply;
    struct one one;

    one_of_three(&one, 2, 1);
    one_append(&one, 1, 1, 1, 41, 40, 0, nothing);
    one_persist(&one);
    cr_assert_eq(raft_snapshot_taken(one.raft, 40, 1, 5, one_config(3, 0), 1, one.now, &one.update, &one.error), 0);
    cr_assert_not(one.update.discarded);
    cr_assert_eq(raft_first_index(one.raft), 36);
    struct loom_slice config = one_config(3, 0);

    cr_assert_eq(one_append(&one, 1, 0, 0, 0, 3, 1, config), 0);
    cr_assert_eq(one.update.n_entries, 0);
    cr_assert_eq(raft_last_index(one.raft), 41);
    reply = one_sent(&one, RAFT_APPEND_RESULT, 1);
    cr_assert_not_null(reply);
    cr_assert_eq(reply->append_result.rejected, 0);
    cr_assert_geq(reply->append_result.last_index, 40, "the leader learns what is here");
    /* And one that reaches over the snapshot and beyond our end. */
    cr_assert_eq(one_append(&one, 1, 30, 1, 41, 14, 0, nothing), 0);
    cr_assert_eq(one.update.n_entries, 3);
    cr_assert_eq(raft_last_index(one.raft), 44);
    raft_close(one.raft);
}

Test(raft_guards, g03_the_commit_index_never_goes_back)
{
    struct one one;

    one_of_three(&one, 2, 1);
    one_append(&one, 1, 1, 1, 15, 20, 0, nothing);
    cr_assert_eq(one.update.commit, 15);
    one_persist(&one);
    one_append(&one, 1, 5, 1, 18, 0, 0, nothing); /* late: it knew nothing after 5 */
    cr_assert_eq(one.update.commit, 15);
    one_append(&one, 1, 21, 1, 18, 0, 0, nothing);
    cr_assert_eq(one.update.commit, 18);
    raft_close(one.raft);
}

Test(raft_guards, g03_nothing_commits_while_a_snapshot_is_installed)
{
    const struct raft_message *reply;
    struct loom_slice config;
    struct one one;

    one_of_three(&one, 2, 1);
    cr_assert_eq(install(&one, snapshot_of(1, 100, 1)), 0);
    cr_assert(one.update.install);
    cr_assert_not(one.update.discarded);
    cr_assert_eq(one.update.commit, 1);
    one_append(&one, 1, 100, 1, 120, 0, 0, nothing);
    cr_assert_eq(one.update.commit, 1);
    one.rc = raft_installed(one.raft, one.now, &one.update, &one.error);
    cr_assert_eq(one.rc, 0);
    cr_assert_eq(one.update.commit, 100);
    cr_assert(one.update.config);
    cr_assert_eq(raft_config_committed(one.raft, UINT64_MAX, &config), 1);
    cr_assert_eq(raft_first_index(one.raft), 101);
    reply = one_sent(&one, RAFT_APPEND_RESULT, 1);
    cr_assert_not_null(reply);
    cr_assert_eq(reply->append_result.last_index, 100);
    one_append(&one, 1, 100, 1, 120, 2, 0, nothing);
    cr_assert_eq(one.update.n_entries, 2);
    cr_assert_eq(one.update.commit, 102);
    raft_close(one.raft);
}

Test(raft_guards, g03_a_second_snapshot_meanwhile_is_discarded_and_nothing_leaks)
{
    struct one one;

    one_of_three(&one, 2, 1);
    install(&one, snapshot_of(1, 100, 1));
    cr_assert_eq(install(&one, snapshot_of(1, 200, 1)), 0);
    cr_assert(one.update.discarded);
    cr_assert_not(one.update.install);
    cr_assert_eq(raft_persisted(one.raft, 100, one.now, &one.update, &one.error), 0, "not believed now");
    cr_assert_eq(raft_snapshot_taken(one.raft, 100, 1, 0, one_config(3, 0), 1, one.now, &one.update, &one.error), 0);
    cr_assert(one.update.discarded);
    raft_close(one.raft); /* in the middle of it */
}

/* A configuration in the middle of an append; committed; then this node leads and changes it again. */
Test(raft_guards, g04_a_configuration_in_the_middle_is_committed_where_it_stands)
{
    struct loom_slice config;
    struct one one;

    one_of_three(&one, 1, 1);
    struct raft_entry entries[5];
    struct raft_message message = {.kind = RAFT_APPEND, .peer = 2, .term = 1};

    for (uint64_t i = 0; i < 5; i++) entries[i] = (struct raft_entry){2 + i, 1, RAFT_COMMAND, slice_of("x", 1)};
    entries[3] = (struct raft_entry){5, 1, RAFT_CONFIG, one_config(3, 1)};
    message.append = (struct raft_append){1, 1, 1, 5, entries};
    cr_assert_eq(one_receive(&one, message), 0);
    cr_assert_eq(one.update.n_entries, 5, "in pieces for the engine, in one for the log");
    for (uint64_t i = 0; i < 5; i++) cr_assert_eq(one.update.entries[i].index, 2 + i);
    cr_assert_eq(raft_config_committed(one.raft, UINT64_MAX, &config), 1, "not yet");
    one_persist(&one);
    message.append = (struct raft_append){6, 1, 6, 0, NULL};
    one_receive(&one, message);
    cr_assert(one.update.config);
    cr_assert_eq(raft_config_committed(one.raft, UINT64_MAX, &config), 5);
    cr_assert_eq(raft_config_committed(one.raft, 4, &config), 1, "what a snapshot up to 4 needs");
    one_elect(&one);
    one_commit_all(&one);
    cr_assert_eq(one_change(&one, RAFT_ADD, 9), 0, "%s", one.error.text);
    raft_close(one.raft);
}

Test(raft_guards, g04_two_configurations_in_one_append_roll_back_to_the_right_one)
{
    struct raft_config config;
    struct raft_entry entries[2];
    struct raft_message message = {.kind = RAFT_APPEND, .peer = 1, .term = 1};
    struct loom_slice payload;
    struct one one;

    one_of_three(&one, 2, 1);
    entries[0] = (struct raft_entry){2, 1, RAFT_CONFIG, one_config(3, 1)};
    entries[1] = (struct raft_entry){3, 1, RAFT_CONFIG, one_config(3, 2)};
    message.append = (struct raft_append){1, 1, 2, 2, entries};
    cr_assert_eq(one_receive(&one, message), 0);
    raft_config_latest(one.raft, &config);
    cr_assert_eq(config.n, 5);
    /* A new leader has something else at 3. */
    message.peer = 3, message.term = 2;
    entries[1] = (struct raft_entry){3, 2, RAFT_COMMAND, nothing};
    message.append = (struct raft_append){2, 1, 2, 1, entries + 1};
    cr_assert_eq(one_receive(&one, message), 0);
    cr_assert_eq(one.update.entries[0].index, 3);
    raft_config_latest(one.raft, &config);
    cr_assert_eq(config.n, 4);
    message.append = (struct raft_append){3, 2, 3, 0, NULL};
    cr_assert_eq(one_receive(&one, message), 0);
    cr_assert_eq(one.update.commit, 3);
    cr_assert_eq(raft_config_committed(one.raft, UINT64_MAX, &payload), 2, "the one at 3 is gone");
    raft_close(one.raft);
}

Test(raft_guards, g06_a_leader_of_a_committed_log_first_writes_an_entry_of_its_own)
{
    struct one one;

    one_of_three(&one, 1, 1);
    one_elect(&one);
    cr_assert_eq(one.update.n_entries, 1);
    cr_assert_eq(one.update.entries[0].type, RAFT_BARRIER);
    cr_assert_eq(one.update.entries[0].term, 2);
    cr_assert_not(raft_ready(one.raft));
    cr_assert_eq(one_change(&one, RAFT_ADD, 4), LOOM_E_BUSY);
    cr_assert_not_null(strstr(one.error.text, "only just been elected"));
    one_persist(&one);
    cr_assert_not(raft_ready(one.raft), "durable is not committed");
    one_ack(&one, 3, 2);
    cr_assert(raft_ready(one.raft));
    cr_assert_eq(one_change(&one, RAFT_ADD, 4), 0);
    raft_close(one.raft);
}

Test(raft_guards, g06_a_leader_of_an_uncommitted_log_gets_the_barrier_of_the_engine)
{
    struct one one;

    one_of_three(&one, 2, 1);
    one_append(&one, 1, 1, 1, 1, 3, 0, nothing);
    one_persist(&one);
    one_elect(&one);
    cr_assert_eq(one.update.n_entries, 1, "one barrier, not two");
    cr_assert_eq(one.update.entries[0].index, 5);
    cr_assert_eq(one.update.entries[0].type, RAFT_BARRIER);
    cr_assert_eq(one.update.entries[0].payload.len, 0);
    one_ack(&one, 3, 4);
    cr_assert_eq(one.update.commit, 1, "entries of an older term do not commit by themselves");
    one_commit_all(&one);
    cr_assert(raft_ready(one.raft));
    raft_close(one.raft);
}

Test(raft_guards, g08_a_late_vote_result_does_not_raise_the_term_of_a_follower)
{
    struct raft_message message = {.kind = RAFT_VOTE_RESULT, .peer = 3, .term = 6};
    struct one one;

    one_of_three(&one, 2, 5);
    one_append(&one, 5, 1, 1, 1, 0, 0, nothing);
    message.vote_result.pre_vote = 1;
    cr_assert_eq(one_receive(&one, message), 0);
    cr_assert_eq(raft_term(one.raft), 5);
    cr_assert_not(one.update.meta);
    raft_close(one.raft);
}

Test(raft_guards, g08_a_replayed_pre_vote_is_no_vote)
{
    struct one one;

    one_of_three(&one, 1, 1);
    one.now += 3 * ONE_ELECTION_MS;
    one_tick(&one);
    cr_assert_eq(one_sent(&one, RAFT_VOTE, 3)->vote.pre_vote, 1);
    cr_assert_eq(raft_term(one.raft), 1, "a pre-vote does not raise the term");
    one_grant(&one, 3, 2, 1);
    cr_assert_eq(raft_term(one.raft), 2);
    cr_assert(one.update.meta);
    cr_assert_eq(one.update.vote, 1);
    cr_assert_eq(one_sent(&one, RAFT_VOTE, 3)->vote.pre_vote, 0);
    one_grant(&one, 3, 2, 1);
    cr_assert_eq(raft_state(one.raft), RAFT_CANDIDATE);
    one_grant(&one, 3, 2, 0);
    cr_assert_eq(raft_state(one.raft), RAFT_LEADER);
    raft_close(one.raft);
}

Test(raft_guards, g09_no_deadline_lies_in_the_past)
{
    struct one one;

    one_of_three(&one, 1, 1);
    one_elect(&one);
    one.now += 10 * ONE_HEARTBEAT_MS; /* nobody ticked */
    one_ack(&one, 3, 2);
    one_tick(&one); /* The engine asks for the tick that is overdue, and then for none. */
    cr_assert_gt(one.update.deadline_ms, one.now + ONE_HEARTBEAT_MS / 4);
    cr_assert_leq(one.update.deadline_ms, one.now + ONE_HEARTBEAT_MS);
    raft_close(one.raft);
}

/* Member 3 is gone: what is sent to it has times of its own, and there are more ticks than heartbeats. */
Test(raft_guards, a_member_that_had_nothing_to_answer_gets_the_next_entry_at_once)
{
    const struct raft_message *sent;
    struct one one;

    one_of_three(&one, 1, 1);
    one_elect(&one);
    one_ack(&one, 2, raft_last_index(one.raft));
    for (int i = 0; i < 40; i++) {
        one.now = i % 3 == 2 ? one.now + ONE_HEARTBEAT_MS / 3 : one.update.deadline_ms;
        cr_assert_eq(one_tick(&one), 0);
        cr_assert_eq(raft_state(one.raft), RAFT_LEADER);
        if (one_sent(&one, RAFT_APPEND, 2) != NULL) one_ack(&one, 2, raft_last_index(one.raft));
        if (i % 4 != 3) continue;
        cr_assert_eq(one_submit(&one, 1), 0);
        sent = one_sent(&one, RAFT_APPEND, 2);
        cr_assert(sent != NULL && sent->append.n > 0, "tick %d", i);
        one_ack(&one, 2, raft_last_index(one.raft));
    }
    raft_close(one.raft);
}

Test(raft_guards, g10_a_stale_rejection_does_not_wedge_a_follower)
{
    struct raft_message stale = {.kind = RAFT_APPEND_RESULT, .peer = 3, .term = 2};
    struct one one;

    one_of_three(&one, 1, 1);
    one_elect(&one);
    one_submit(&one, 10);
    one_ack(&one, 3, 12);
    for (int i = 0; i < 14; i++) { /* 3 falls silent, 2 does not: back to probing */
        one.now += ONE_HEARTBEAT_MS;
        one_ack(&one, 2, 12);
        one_tick(&one);
    }
    stale.append_result.rejected = 12;
    stale.append_result.last_index = 3;
    cr_assert_eq(one_receive(&one, stale), 0);
    one_submit(&one, 1);
    const struct raft_message *at_once = one_sent(&one, RAFT_APPEND, 3);
    uint32_t n_entries = at_once != NULL ? at_once->append.n : 0;

    for (int i = 0; i < 5; i++) { /* it answers again */
        one.now += ONE_HEARTBEAT_MS;
        one_tick(&one);
        const struct raft_message *to = one_sent(&one, RAFT_APPEND, 3);

        if (to == NULL) continue;
        n_entries += to->append.n;
        one_ack(&one, 3, to->append.prev_index + to->append.n);
    }
    cr_assert_gt(n_entries, 0, "nothing but empty heartbeats");
    cr_assert_eq(raft_match_index(one.raft, 3), 13);
    raft_close(one.raft);
}

Test(raft_guards, g10_not_even_one_that_contradicts_itself)
{
    struct raft_message stale = {.kind = RAFT_APPEND_RESULT, .peer = 3, .term = 2};
    struct one one;

    one_of_three(&one, 1, 1);
    one_elect(&one);
    one_commit_all(&one);
    stale.append_result.rejected = stale.append_result.last_index = 2;
    cr_assert_eq(one_receive(&one, stale), 0);
    one_submit(&one, 1);
    cr_assert_eq(one_sent(&one, RAFT_APPEND, 3)->append.n, 1);
    raft_close(one.raft);
}

Test(raft_guards, g11_the_permission_to_disturb_lasts_one_round)
{
    struct raft_message message = {.kind = RAFT_TIMEOUT_NOW, .peer = 1, .term = 1};
    struct one one;

    one_of_three(&one, 2, 1);
    one_append(&one, 1, 1, 1, 1, 0, 0, nothing);
    message.timeout_now = (struct raft_timeout_now){1, 1};
    cr_assert_eq(one_receive(&one, message), 0);
    cr_assert_eq(raft_state(one.raft), RAFT_CANDIDATE);
    cr_assert_eq(one_sent(&one, RAFT_VOTE, 3)->vote.disrupt, 1);
    for (int i = 0; i < 3; i++) {
        one.now += 3 * ONE_ELECTION_MS;
        one_tick(&one);
        cr_assert_not_null(one_sent(&one, RAFT_VOTE, 3));
        cr_assert_eq(one_sent(&one, RAFT_VOTE, 3)->vote.disrupt, 0);
    }
    raft_close(one.raft);
}

Test(raft_guards, g12_handing_over_waits_until_the_other_one_has_everything)
{
    const struct raft_message *now;
    struct one one;

    one_of_three(&one, 1, 1);
    one_elect(&one);
    one_commit_all(&one);
    one_submit(&one, 3);
    one.rc = raft_transfer(one.raft, 3, one.now, &one.update, &one.error);
    cr_assert_eq(one.rc, 0, "%s", one.error.text);
    cr_assert_null(one_sent(&one, RAFT_TIMEOUT_NOW, 0));
    cr_assert_eq(one_submit(&one, 1), LOOM_E_BUSY);
    cr_assert_eq(one_change(&one, RAFT_ADD, 4), LOOM_E_BUSY);
    cr_assert_not_null(strstr(one.error.text, "leadership transfer is in progress"));
    one_ack(&one, 3, 3);
    cr_assert_null(one_sent(&one, RAFT_TIMEOUT_NOW, 0), "it lacks two entries");
    one_ack(&one, 3, 5);
    now = one_sent(&one, RAFT_TIMEOUT_NOW, 3);
    cr_assert_not_null(now);
    cr_assert_eq(now->timeout_now.last_index, 5);
    cr_assert_eq(one_submit(&one, 1), LOOM_E_BUSY);
    raft_close(one.raft);
}

Test(raft_guards, g12_handing_over_is_given_up_in_time)
{
    struct one one;

    for (int begun = 0; begun < 2; begun++) {
        one_of_three(&one, 1, 1);
        one_elect(&one);
        one_ack(&one, 3, begun ? 2 : 1);
        cr_assert_eq(raft_transfer(one.raft, 3, one.now, &one.update, &one.error), 0);
        cr_assert_eq(one_sent(&one, RAFT_TIMEOUT_NOW, 3) != NULL, begun);
        cr_assert_eq(raft_transfer(one.raft, 3, one.now, &one.update, &one.error), LOOM_E_BUSY);
        for (int i = 0; i < 12; i++) {
            one.now += ONE_HEARTBEAT_MS;
            one_ack(&one, 2, 1);
            one_tick(&one);
        }
        cr_assert_not(raft_transferring(one.raft));
        cr_assert_eq(one_submit(&one, 1), 0);
        raft_close(one.raft);
    }
}

Test(raft_guards, g12_handing_over_ends_with_leading)
{
    struct raft_message message = {.kind = RAFT_APPEND, .peer = 2, .term = 9};
    struct one one;

    one_of_three(&one, 1, 1);
    one_elect(&one);
    cr_assert_eq(raft_transfer(one.raft, 3, one.now, &one.update, &one.error), 0);
    cr_assert(raft_transferring(one.raft));
    message.append = (struct raft_append){1, 1, 1, 0, NULL};
    one_receive(&one, message);
    cr_assert_not(raft_transferring(one.raft));
    raft_close(one.raft);
}

static bool snapshot_taken(struct one *one, uint64_t index)
{
    one->rc = raft_snapshot_taken(one->raft, index, 1, 0, one_config(3, 0), 1, one->now, &one->update, &one->error);
    cr_assert_eq(one->rc, 0, "%s", one->error.text);
    return !one->update.discarded;
}

Test(raft_guards, g14_a_snapshot_is_of_what_is_durable_and_committed)
{
    struct one one;

    one_of_three(&one, 2, 1);
    one_append(&one, 1, 1, 1, 11, 10, 0, nothing);
    cr_assert_eq(one.update.commit, 11, "ahead of the disk");
    cr_assert_not(snapshot_taken(&one, 5));
    one_append(&one, 1, 11, 1, 11, 10, 0, nothing);
    one_persist(&one);
    cr_assert_not(snapshot_taken(&one, 12));
    cr_assert(snapshot_taken(&one, 11));
    raft_close(one.raft);
}

/* Whoever starts from it, or is sent it, knows the log's last entry by that term. */
Test(raft_guards, g15_a_snapshot_has_the_term_of_its_last_entry_not_the_current_one)
{
    const struct raft_message *reply;
    struct one one;

    one_of_three(&one, 2, 1);
    one_append(&one, 1, 1, 1, 11, 10, 0, nothing);
    one_persist(&one);
    cr_assert_eq(one_append(&one, 4, 11, 1, 11, 0, 0, nothing), 0);
    one.rc = raft_snapshot_taken(one.raft, 11, raft_term(one.raft), 0, one_config(3, 0), 1, one.now, &one.update,
                                 &one.error);
    cr_assert_eq(one.rc, 0, "%s", one.error.text);
    cr_assert(one.update.discarded, "the entry is of term 1");
    cr_assert(snapshot_taken(&one, 11));
    cr_assert_eq(one_append(&one, 4, 11, 1, 11, 1, 0, nothing), 0, "%s", one.error.text);
    cr_assert_eq(one.update.n_entries, 1);
    one_persist(&one);
    reply = one_sent(&one, RAFT_APPEND_RESULT, 1);
    cr_assert_not_null(reply);
    cr_assert_eq(reply->append_result.rejected, 0);
    cr_assert_eq(reply->append_result.last_index, 12);
    raft_close(one.raft);
}

Test(raft_guards, g17_what_is_in_flight_is_bounded)
{
    struct one one;

    one_of_three(&one, 1, 1);
    one_elect(&one);
    cr_assert_eq(one_submit(&one, RAFT_ENTRIES_MAX - 1), 0);
    cr_assert_eq(one_submit(&one, 1), LOOM_E_BUSY);
    one_commit_all(&one);
    cr_assert_eq(one_submit(&one, RAFT_ENTRIES_MAX), 0);
    raft_close(one.raft);
}

Test(raft_guards, g18_a_slow_disk_shows)
{
    struct one one;

    one_of_three(&one, 2, 1);
    one_append(&one, 1, 1, 1, 1, 5, 0, nothing);
    cr_assert_eq(raft_last_index(one.raft) - raft_persisted_index(one.raft), 5);
    one_persist(&one);
    cr_assert_eq(raft_last_index(one.raft), raft_persisted_index(one.raft));
    raft_close(one.raft);
}

/* The one with the longer log is two terms behind. */
Test(raft_guards, who_is_refused_a_pre_vote_learns_of_a_newer_term)
{
    struct raft_message vote = {.kind = RAFT_VOTE, .peer = 3, .term = 2, .vote = {9, 1, 0, 1}};
    const struct raft_message *result;
    struct one one;

    one_of_three(&one, 1, 3);
    one.now += 3 * ONE_ELECTION_MS;
    one_tick(&one);
    cr_assert_eq(one_receive(&one, vote), 0);
    result = one_sent(&one, RAFT_VOTE_RESULT, 3);
    cr_assert(result != NULL && !result->vote_result.granted && result->term == 3);
    raft_close(one.raft);

    one_of_three(&one, 3, 1);
    one.now += 3 * ONE_ELECTION_MS;
    one_tick(&one);
    cr_assert_eq(one_sent(&one, RAFT_VOTE, 1)->term, 2);
    cr_assert_eq(
        one_receive(&one, (struct raft_message){.kind = RAFT_VOTE_RESULT, .peer = 1, .term = 3, .vote_result = {0, 1}}),
        0);
    cr_assert_eq(raft_term(one.raft), 3);
    raft_close(one.raft);
}

Test(raft_guards, a_clock_that_went_back_does_not_unseat_a_leader)
{
    struct one one;

    one_of_three(&one, 1, 1);
    one_elect(&one);
    one.now -= 2 * ONE_HEARTBEAT_MS;
    one_tick(&one);
    cr_assert_eq(raft_state(one.raft), RAFT_LEADER);
    raft_close(one.raft);
}

Test(raft_guards, a_second_leader_of_the_term_is_not_heard)
{
    struct raft_message message = {.kind = RAFT_APPEND, .peer = 2, .term = 2};
    struct one one;

    one_of_three(&one, 1, 1);
    one_elect(&one);
    message.append = (struct raft_append){1, 1, 1, 0, NULL};
    cr_assert_eq(one_receive(&one, message), 0);
    cr_assert_eq(install(&one, snapshot_of(2, 50, 2)), LOOM_E_INVALID, "from our own id");
    struct raft_message snapshot = snapshot_of(2, 50, 2);

    snapshot.peer = 2;
    cr_assert_eq(install(&one, snapshot), 0);
    cr_assert(one.update.discarded);
    cr_assert_eq(raft_state(one.raft), RAFT_LEADER);
    one_commit_all(&one);
    raft_close(one.raft);
}

Test(raft_guards, a_committed_entry_that_differs_stops_the_group_permanently)
{
    struct one one;

    one_of_three(&one, 2, 1);
    one_append(&one, 1, 1, 1, 5, 4, 0, nothing);
    cr_assert_eq(one_append(&one, 2, 3, 2, 5, 1, 0, nothing), LOOM_E_CORRUPT);
    cr_assert_not_null(strstr(one.error.text, "committed entry differs"));
    cr_assert_eq(one_tick(&one), LOOM_E_CORRUPT);
    cr_assert_not_null(strstr(one.error.text, "committed entry differs"));
    raft_close(one.raft);
}

Test(raft_guards, g03_what_is_committed_is_not_voided_though_the_engine_forgot)
{
    struct one one;

    one_of_three(&one, 2, 1);
    one_append(&one, 1, 1, 1, 15, 20, 0, nothing);
    one_persist(&one);
    one_append(&one, 1, 5, 1, 18, 0, 0, nothing); /* the engine's commit index is 5 now */
    cr_assert_eq(one_append(&one, 2, 9, 1, 15, 1, 0, nothing), LOOM_E_CORRUPT);
    cr_assert_not_null(strstr(one.error.text, "lacks committed entries"));
    raft_close(one.raft);
}

/* The engine, with its assertions: "configuration_committed_index > 0", when it is to be rolled back. */
Test(raft_guards, the_first_entry_of_a_log_is_committed_wherever_it_is)
{
    struct loom_slice config;
    struct one one;

    one_start(&one, 4, &(struct raft_boot){0});
    cr_assert_eq(one_append(&one, 1, 0, 0, 0, 1, 1, one_config(3, 1)), 0);
    cr_assert_eq(one.update.commit, 1);
    cr_assert_eq(raft_config_committed(one.raft, UINT64_MAX, &config), 1);
    cr_assert_eq(one_append(&one, 2, 0, 0, 0, 1, 1, one_config(3, 0)), LOOM_E_CORRUPT, "another group's");
    raft_close(one.raft);
}

/* ---- what no member says -------------------------------------------------------------------- */

static void never(struct one *one, struct raft_message message, const char *word)
{
    uint64_t last = raft_last_index(one->raft), term = raft_term(one->raft);

    if (message.kind == RAFT_INSTALL) install(one, message);
    else one_receive(one, message);
    cr_assert_eq(one->rc, LOOM_E_INVALID, "%s", word);
    cr_assert_not_null(strstr(one->error.text, word), "'%s' says nothing of '%s'", one->error.text, word);
    cr_assert_eq(raft_last_index(one->raft), last);
    cr_assert_eq(raft_term(one->raft), term);
}

static struct raft_message append_of(uint64_t prev, uint64_t prev_term, struct raft_entry *entries, uint32_t n)
{
    struct raft_message message = {.kind = RAFT_APPEND, .peer = 1, .term = 5};

    message.append = (struct raft_append){prev, prev_term, 0, n, entries};
    return message;
}

Test(raft_guards, messages_that_cannot_be_are_refused_and_change_nothing)
{
    struct raft_entry e[2] = {{2, 5, RAFT_COMMAND, {NULL, 0}}, {3, 5, RAFT_COMMAND, {NULL, 0}}};
    struct raft_message good = append_of(1, 1, e, 2), m = good;
    struct one one;

    one_of_three(&one, 2, 5);
    m.peer = 0, never(&one, m, "no sender");
    m.peer = 2, never(&one, m, "own id");
    m = good, m.term = 0, never(&one, m, "term 0");
    m.term = 5 + (UINT64_C(1) << 32) + 1, never(&one, m, "implausibly high term");
    m.term = UINT64_MAX, never(&one, m, "implausibly high term");
    m = good, m.kind = (enum raft_message_kind)0, never(&one, m, "kind");
    m.kind = (enum raft_message_kind)7, never(&one, m, "kind");
    never(&one, append_of(0, 1, e, 0), "without an index");
    e[0].index = 1, never(&one, append_of(0, 0, e, 1), "not a configuration"), e[0].index = 2;
    never(&one, append_of(1, 0, e, 0), "without a term");
    never(&one, append_of(1, 6, e, 0), "later term");
    never(&one, append_of(UINT64_MAX - 1, 5, e, 0), "implausibly high previous index");
    never(&one, append_of(1, 1, e, RAFT_ENTRIES_MAX + 1), "too many");
    e[1].index = 4, never(&one, good, "gap in its entry indexes"), e[1].index = 3;
    e[1].term = 0, never(&one, good, "out of order");
    e[1].term = 4, never(&one, good, "out of order");
    e[1].term = 6, never(&one, good, "out of order"), e[1].term = 5;
    never(&one, append_of(1, 5, (struct raft_entry[]){{2, 1, RAFT_COMMAND, {NULL, 0}}}, 1), "out of order");
    e[1].type = (enum raft_entry_type)0, never(&one, good, "unknown type");
    e[1].type = (enum raft_entry_type)5, never(&one, good, "unknown type");
    e[1].type = RAFT_CONFIG;
    never(&one, good, "configuration");
    e[1].payload = slice_of("\1\3\0\0\0\0\0\0\0\0\0\0", 12), never(&one, good, "configuration");
    m = (struct raft_message){.kind = RAFT_VOTE, .peer = 1, .term = 6, .vote = {1, 1, 2, 0}}, never(&one, m, "flag");
    m.vote = (struct raft_vote){1, 1, 0, 255}, never(&one, m, "flag");
    m.vote = (struct raft_vote){1, 0, 0, 0}, never(&one, m, "invalid last log index");
    m.vote = (struct raft_vote){0, 1, 0, 0}, never(&one, m, "invalid last log index");
    m.vote = (struct raft_vote){1, 7, 0, 0}, never(&one, m, "invalid last log index");
    m = (struct raft_message){.kind = RAFT_VOTE_RESULT, .peer = 1, .term = 6, .vote_result = {2, 0}};
    never(&one, m, "flag");
    m.vote_result = (struct raft_vote_result){0, 3}, never(&one, m, "flag");
    m.term = 7, m.vote_result = (struct raft_vote_result){1, 1}, never(&one, m, "not requested");
    raft_close(one.raft);
}

Test(raft_guards, snapshots_that_cannot_be_are_refused_and_change_nothing)
{
    struct raft_message good = snapshot_of(5, 9, 4), m = good;
    struct one one;

    one_of_three(&one, 2, 5);
    m.peer = 0, never(&one, m, "no sender");
    m = good, m.term = 0, never(&one, m, "term 0");
    m = good, m.install.last_index = 0, never(&one, m, "invalid last index or last term");
    m = good, m.install.last_term = 0, never(&one, m, "invalid last index or last term");
    m.install.last_term = 6, never(&one, m, "invalid last index or last term");
    m = good, m.install.config_index = 0, never(&one, m, "outside the snapshot");
    m.install.config_index = 10, never(&one, m, "outside the snapshot");
    m = good, m.install.config.len--, never(&one, m, "invalid configuration");
    m = good, m.kind = RAFT_INSTALL;
    one_receive(&one, m);
    cr_assert_eq(one.rc, LOOM_E_INVALID, "only with its file, by raft_install()");
    cr_assert_eq(install(&one, good), 0);
    cr_assert(one.update.install);
    raft_close(one.raft);
}

Test(raft_guards, terms_do_not_fall_behind_a_snapshot)
{
    struct raft_entry entries[2] = {{50, 1, RAFT_COMMAND, {NULL, 0}}, {51, 1, RAFT_COMMAND, {NULL, 0}}};
    struct raft_message message = append_of(49, 1, entries, 2);
    struct one one;

    one_of_three(&one, 2, 1);
    cr_assert_eq(install(&one, snapshot_of(5, 50, 2)), 0);
    cr_assert_eq(raft_installed(one.raft, one.now, &one.update, &one.error), 0);
    cr_assert_eq(raft_receive(one.raft, &message, one.now, &one.update, &one.error), LOOM_E_INVALID);
    cr_assert_eq(raft_last_index(one.raft), 50);
    entries[0].term = entries[1].term = 2;
    cr_assert_eq(raft_receive(one.raft, &message, one.now, &one.update, &one.error), 0);
    cr_assert_eq(raft_last_index(one.raft), 51);
    raft_close(one.raft);
}
