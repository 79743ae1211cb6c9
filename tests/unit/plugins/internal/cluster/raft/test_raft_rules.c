/* This file tests individual Raft rules that the other tests reach only by chance. */
#include "core/base/mem.h"
#include "tests/unit/plugins/internal/cluster/raft/single_engine.h"

static const struct loom_slice nothing = {NULL, 0};

static void lead_three(struct one *one)
{
    one_of_three(one, 1, 1);
    one_elect(one);
    one_commit_all(one);
    one_ack(one, 2, 2);
}

static bool grants(struct one *one, uint64_t peer, uint64_t term, struct raft_vote vote)
{
    one_receive(one, (struct raft_message){.kind = RAFT_VOTE, .peer = peer, .term = term, .vote = vote});
    return one_sent(one, RAFT_VOTE_RESULT, peer)->vote_result.granted;
}

Test(raft_rules, a_leader_that_hears_no_majority_steps_down)
{
    struct one one;

    lead_three(&one);
    for (int i = 0; i < 12; i++) {
        cr_assert_eq(raft_state(one.raft) == RAFT_LEADER, i <= 10, "tick %d", i);
        one.now += ONE_HEARTBEAT_MS;
        one_tick(&one);
    }
    raft_close(one.raft);
}

Test(raft_rules, a_vote_is_kept_over_a_restart)
{
    struct raft_entry first = {1, 1, RAFT_CONFIG, one_config(3, 0)};
    struct one one;

    one_start(&one, 1, &(struct raft_boot){.current_term = 4, .vote = 2, .n_entries = 1, .entries = &first});
    cr_assert_not(grants(&one, 3, 4, (struct raft_vote){1, 1, 0, 0}));
    cr_assert(grants(&one, 2, 4, (struct raft_vote){1, 1, 0, 0}));
    grants(&one, 3, 5, (struct raft_vote){0, 0, 0, 0});
    cr_assert(grants(&one, 2, 5, (struct raft_vote){1, 1, 0, 0}));
    cr_assert(one.update.meta && one.update.vote == 2, "written down, though the term is not new");
    raft_close(one.raft);
}

Test(raft_rules, the_last_term_counts_before_the_length_of_a_log)
{
    struct raft_entry entries[] = {{1, 1, RAFT_CONFIG, one_config(3, 0)},
                                   {2, 2, RAFT_COMMAND, slice_of("x", 1)},
                                   {3, 2, RAFT_COMMAND, slice_of("x", 1)}};
    struct one one;

    one_start(&one, 1, &(struct raft_boot){.current_term = 3, .n_entries = 3, .entries = entries});
    cr_assert_not(grants(&one, 2, 4, (struct raft_vote){.last_index = 9, .last_term = 1}));
    cr_assert(grants(&one, 3, 5, (struct raft_vote){.last_index = 2, .last_term = 3}));
    raft_close(one.raft);
}

/* It may have dropped a log that others count on. */
Test(raft_rules, who_is_no_member_by_its_own_log_does_not_vote)
{
    struct one one;

    one_start(&one, 3, &(struct raft_boot){.current_term = 4});
    cr_assert_not(grants(&one, 2, 5, (struct raft_vote){9, 4, 0, 0}));
    raft_close(one.raft);
}

Test(raft_rules, who_lags_with_its_disk_does_not_stand)
{
    struct one one;

    one_of_three(&one, 2, 1);
    one_append(&one, 1, 1, 1, 1, 1, 0, nothing);
    one.now += 3 * ONE_ELECTION_MS;
    one_tick(&one);
    cr_assert_eq(raft_state(one.raft), RAFT_FOLLOWER);
    one_persist(&one);
    one_elect(&one);
    raft_close(one.raft);
}

/* Entries 2 to 6 are of the leader before; of the new one's log only entry 1 is known. */
Test(raft_rules, only_what_is_known_to_be_the_leaders_is_acknowledged_or_committed)
{
    struct one one;

    one_of_three(&one, 2, 1);
    one_append(&one, 1, 1, 1, 1, 5, 0, nothing);
    one_append(&one, 2, 1, 1, 4, 0, 0, nothing);
    cr_assert_eq(one.update.commit, 1);
    one_persist(&one);
    cr_assert_eq(one_sent(&one, RAFT_APPEND_RESULT, 1)->append_result.last_index, 1);
    raft_close(one.raft);
}

Test(raft_rules, a_pre_vote_for_the_next_term_is_no_vote_in_this_one)
{
    struct one one;

    one_of_three(&one, 1, 1);
    one.now += 3 * ONE_ELECTION_MS;
    one_tick(&one);
    one_grant(&one, 3, 1, 0);
    cr_assert_eq(raft_term(one.raft), 1, "nor the other way round");
    one_grant(&one, 3, 2, 1);
    one_grant(&one, 3, 3, 1);
    cr_assert_eq(raft_state(one.raft), RAFT_CANDIDATE);
    raft_close(one.raft);
}

Test(raft_rules, an_answer_of_an_earlier_term_counts_for_nothing)
{
    struct one one;

    one_of_three(&one, 1, 1);
    one_elect(&one);
    one_persist(&one);
    one_receive(&one, (struct raft_message){.kind = RAFT_APPEND_RESULT, .peer = 2, .term = 1, .append_result = {0, 2}});
    cr_assert_eq(one.update.commit, 1);
    raft_close(one.raft);
}

Test(raft_rules, a_snapshot_of_what_is_here_takes_no_entries_away)
{
    struct raft_message install = {.kind = RAFT_INSTALL, .peer = 1, .term = 1};
    struct one one;

    one_of_three(&one, 2, 1);
    one_append(&one, 1, 1, 1, 1, 9, 0, nothing);
    one_persist(&one);
    install.install = (struct raft_snapshot){5, 1, 1, one_config(3, 0)};
    cr_assert_eq(raft_install(one.raft, &install, one.now, &one.update, &one.error), 0);
    cr_assert(one.update.discarded);
    cr_assert_eq(raft_last_index(one.raft), 10);
    raft_close(one.raft);
}

Test(raft_rules, a_voided_configuration_counts_no_more)
{
    struct one one;

    one_of_three(&one, 2, 1);
    one_append(&one, 1, 1, 1, 1, 1, 1, one_config(4, 0));
    one_append(&one, 2, 1, 1, 1, 1, 0, nothing);
    one_persist(&one);
    one_elect(&one); /* by two of three */
    raft_close(one.raft);
}

/* 1 and 2 have it: half of the four voters that it names, and a majority of what would follow. */
Test(raft_rules, a_change_waits_until_the_last_one_is_committed)
{
    struct one one;

    lead_three(&one);
    one_change(&one, RAFT_ADD, 4);
    one_commit_all(&one);
    one_ack(&one, 4, 3);
    one_change(&one, RAFT_CATCH_UP, 4);
    cr_assert_eq(one_change(&one, RAFT_PROMOTE, 4), 0);
    one_persist(&one);
    one_ack(&one, 2, 4);
    cr_assert_eq(one_change(&one, RAFT_REMOVE, 3), LOOM_E_BUSY);
    raft_close(one.raft);
}

Test(raft_rules, appends_do_not_wait_for_answers_but_for_space_in_the_window)
{
    uint64_t n_sent = 0;
    struct one one;

    lead_three(&one);
    for (int i = 0; i < 6; i++) { /* 2 is silent */
        cr_assert_eq(one_submit(&one, 1000), 0);
        const struct raft_message *sent = one_sent(&one, RAFT_APPEND, 2);

        if (sent != NULL && sent->append.prev_index == 2 + n_sent) n_sent += sent->append.n;
        one_commit_all(&one);
    }
    cr_assert_eq(n_sent, RAFT_ENTRIES_MAX);
    one_ack(&one, 2, 102);
    cr_assert_eq(one_sent(&one, RAFT_APPEND, 2)->append.n, 100);
    raft_close(one.raft);
}

/* 4 is silent; or it answers, but each round takes longer than an election timeout. */
Test(raft_rules, a_learner_that_does_not_catch_up_is_given_up)
{
    struct one one;

    for (int answers = 0; answers < 2; answers++) {
        lead_three(&one);
        one_change(&one, RAFT_ADD, 4);
        one_commit_all(&one);
        cr_assert_eq(one_change(&one, RAFT_CATCH_UP, 4), 0);
        for (int i = 0; i < (answers ? 12 : 32); i++) {
            uint64_t last = raft_last_index(one.raft);

            one.now += 2 * ONE_ELECTION_MS;
            one_submit(&one, 1);
            one_commit_all(&one);
            one_tick(&one);
            if (answers) one_ack(&one, 4, last);
        }
        cr_assert_eq(raft_catch_up(one.raft, 4), RAFT_CATCH_UP_ABORTED);
        cr_assert_eq(one_change(&one, RAFT_ADD, 5), 0, "%s", one.error.text);
        raft_close(one.raft);
    }
}

Test(raft_rules, replication_takes_no_memory)
{
    struct one leader, follower;

    lead_three(&leader);
    one_of_three(&follower, 2, 1);
    for (uint64_t i = 0; i < 1000; i++) {
        if (i == 1) mem_fail_at(UINT32_MAX); /* counts from here */
        one_submit(&leader, 4);
        one_commit_all(&leader);
        one_append(&follower, 1, 1 + 4 * i, 1, 4 * i, 4, 0, nothing);
        one_persist(&follower);
    }
    cr_assert_eq(mem_count(), 0);
    raft_close(leader.raft);
    raft_close(follower.raft);
}

Test(raft_rules, want_of_memory_stops_the_group_permanently_and_nothing_leaks)
{
    uint64_t used = mem_used(MEM_LOG), k = 1;
    struct one one;

    for (int rc = LOOM_E_NOMEM; rc != 0; k++) {
        one_of_three(&one, 2, 1);
        mem_fail_at(k);
        rc = 0;
        for (uint64_t term = 2; term < 8 && rc == 0; term++)
            rc = one_append(&one, term, 2 * term - 3, term - 1, 1, 2, 2, one_config(3, term % 2));
        mem_fail_at(0);
        cr_assert(rc == 0 || rc == LOOM_E_NOMEM, "%s", one.error.text);
        cr_assert_eq(one_tick(&one), rc);
        raft_close(one.raft);
        cr_assert_eq(mem_used(MEM_LOG), used);
    }
    cr_assert_gt(k, 8);
}
