/* This file tests that a member with corrupt memory is detected, identified, quarantined and reinstalled, and the cases
 * in which no action is taken. */
#include <stdio.h>

#include "plugins/internal/cluster/check/check.h"
#include "tests/kit/scratch.h"
#include "tests/unit/plugins/internal/cluster/cluster_client.h"

TestSuite(check, .init = scratch_open, .fini = scratch_close);

static struct kit kit;
static uint32_t leader, follower, third;

#define UNTIL(condition)                                                                                               \
    for (uint32_t ms = 0; !(condition); ms += 10) {                                                                    \
        cr_assert_lt(ms, 30000, "%s", #condition);                                                                     \
        kit_run(&kit, 10);                                                                                             \
    }

static struct group *group_on(uint32_t i) { return cluster_group_at(kit.nodes[i].cluster, 0); }

static struct check_view view_on(uint32_t i)
{
    struct check_view view;

    check_view(kit.nodes[i].cluster, &view);
    return view;
}

static char *value_on(uint32_t i, const char *name)
{
    struct store_key key;

    store_key_make(kit.nodes[i].store, slice_of(name, strlen(name)), 0, &key);
    partition_lock(key.partition, 0);
    loom_entry *e = partition_find(&key, STORE_PEEK);

    partition_unlock(key.partition);
    cr_assert_not_null(e, "%s on node %u", name, i);
    return entry_value_part(e);
}

static bool has_evidence(uint32_t i, const char *words)
{
    char line[CHECK_EVIDENCE_BYTES];

    for (uint32_t k = 0; check_evidence(kit.nodes[i].cluster, k, line); k++)
        if (strstr(line, words) != NULL) return true;
    return false;
}

static void open_checked(uint32_t scrub_interval_ms)
{
    kit_open(&kit, 3,
             (struct kit_setup){.n_groups = 1, .expect = 3, .replicas = 3, .scrub_interval_ms = scrub_interval_ms});
    kit_start_all(&kit);
    kit_until(&kit, kit_settled, 10000);
    cr_assert(kit_set(&kit, "a", "1") && kit_set(&kit, "b", "1"));
    kit_run(&kit, 500);
    for (leader = 0; !member_leads(group_on(leader));) leader++;
    follower = (leader + 1) % 3;
    third = (leader + 2) % 3;
}

/* change() executes a command at the leader. */
static void change(const char *line)
{
    struct asked asked;

    kit.nodes[leader].queue->hooks.done = on_done;
    begin(&kit.nodes[leader], &asked);
    cr_assert_neq(answer_of(&asked, line)[0], '-');
}

static void restart_from_snapshot(uint32_t i)
{
    struct error error;

    cr_assert_eq(wal_node_snapshot_start(kit.nodes[i].wal_node, &error), 0);
    kit_run(&kit, 50);
    kit_crash(&kit, i);
    kit_start(&kit, i);
}

Test(check, a_change_that_differs_names_its_entry_and_key)
{
    char words[80];

    open_checked(0);
    *value_on(follower, "a") = '5';
    change("APPEND a x");
    snprintf(words, sizeof words, "quarantined: the checksum of entry %u (change to a)",
             (unsigned)group_on(leader)->applied);
    UNTIL(view_on(follower).n_reinstalls == 1)
    cr_assert(has_evidence(follower, words));
    cr_assert_eq(*value_on(follower, "a"), '1');
    cr_assert_eq(view_on(leader).n_divergences + view_on(third).n_divergences, 0);
    kit_close(&kit);
}

Test(check, a_leader_steps_down_before_it_is_reinstalled)
{
    open_checked(1000);
    *value_on(leader, "a") = '5';
    UNTIL(view_on(leader).n_quarantined == 1)
    cr_assert_not(member_leads(group_on(leader)));
    UNTIL(member_leads(group_on(follower)) || member_leads(group_on(third)))
    cr_assert_eq(*value_on(leader, "a"), '5');
    UNTIL(view_on(leader).n_reinstalls == 1)
    cr_assert(has_evidence(leader, "the key that differs is 'a'"));
    kit_crash(&kit, leader);
    kit_start(&kit, leader);
    UNTIL(view_on(leader).n_scrubs >= 2)
    cr_assert(*value_on(leader, "a") == '1' && view_on(leader).n_divergences == 0);
    kit_close(&kit);
}

/* With the third member gone no scrub confirms a source, so the quarantine lasts. */
Test(check, a_quarantine_outlasts_a_restart_and_the_member_still_votes)
{
    open_checked(0);
    *value_on(follower, "a") = '5';
    change("APPEND a x");
    UNTIL(view_on(follower).n_quarantined == 1)
    kit_crash(&kit, third);
    restart_from_snapshot(follower);
    kit_run(&kit, 5000);
    cr_assert(view_on(follower).n_quarantined == 1 && has_evidence(follower, "(change to a)"));
    cr_assert_eq(cluster_barrier_index(kit.nodes[follower].cluster, 0), 0, "a backup must not get the group");
    cr_assert(kit_set(&kit, "c", "3"));
    /* Now it alone has that write: it is elected, passes the log on, and hands over. */
    kit_crash(&kit, leader);
    kit_start(&kit, third);
    UNTIL(member_leads(group_on(third)) || member_leads(group_on(follower)))
    cr_assert(member_leads(group_on(third)) && kit_has(&kit, third, "c"));
    kit_start(&kit, leader);
    UNTIL(view_on(follower).n_reinstalls == 1)
    cr_assert(*value_on(follower, "a") == '1' && kit_has(&kit, follower, "c"));
    kit_close(&kit);
}

Test(check, a_source_with_damage_of_its_own_is_not_copied)
{
    open_checked(0);
    *value_on(follower, "a") = '5';
    *value_on(leader, "b") = '7';
    change("APPEND a x");
    UNTIL(view_on(leader).n_disputed == 1 && view_on(third).n_disputed == 1)
    kit_run(&kit, 5000);
    cr_assert(view_on(follower).n_quarantined == 1 && *value_on(follower, "b") == '1' && *value_on(third, "b") == '1');
    kit_close(&kit);
}

Test(check, two_that_differ_wait_for_the_third)
{
    open_checked(1000);
    kit_stop(&kit, third);
    *value_on(leader, "a") = '5';
    UNTIL(view_on(leader).n_disputed == 1 && view_on(follower).n_disputed == 1)
    kit_run(&kit, 5000);
    cr_assert(*value_on(leader, "a") == '5' && *value_on(follower, "a") == '1');
    kit_start(&kit, third);
    UNTIL(view_on(leader).n_reinstalls == 1 && view_on(follower).n_disputed == 0)
    cr_assert_eq(*value_on(leader, "a"), '1');
    kit_close(&kit);
}

Test(check, a_restart_that_repairs_a_copy_ends_the_dispute)
{
    open_checked(0);
    *value_on(leader, "a") = '5';
    *value_on(follower, "a") = '7';
    check_request_scrub(kit.nodes[leader].cluster);
    UNTIL(view_on(leader).n_disputed == 1 && view_on(follower).n_disputed == 1 && view_on(third).n_disputed == 1)
    *value_on(follower, "a") = '1';
    restart_from_snapshot(follower);
    UNTIL(view_on(leader).n_reinstalls == 1 && view_on(follower).n_disputed == 0)
    cr_assert_eq(*value_on(leader, "a"), '1');
    kit_close(&kit);
}

/* The third member would get either copy as a snapshot, and then vote for it. */
Test(check, a_disputed_copy_is_not_handed_out)
{
    struct error error;

    open_checked(1000);
    kit_stop(&kit, third);
    cr_assert(kit_set(&kit, "c", "3"));
    *value_on(leader, "a") = '5';
    UNTIL(view_on(leader).n_disputed == 1 && view_on(follower).n_disputed == 1)
    restart_from_snapshot(leader);
    restart_from_snapshot(follower);
    kit_start(&kit, third);
    for (uint32_t i = 0; i < 2; i++) /* A request that is only checked must leave the dispute as it is. */
        cr_assert_eq(check_request_reinstall(kit.nodes[leader].cluster, 0,
                                             kit.nodes[i == 0 ? leader : follower].wal_node->self, true, &error),
                     0, "%s", error.text);
    kit_run(&kit, 10000);
    cr_assert(view_on(leader).n_disputed == 1 && !kit_has(&kit, third, "c"));
    cr_assert_eq(
        check_request_reinstall(kit.nodes[leader].cluster, 0, kit.nodes[follower].wal_node->self, false, &error), 0);
    UNTIL(kit_has(&kit, third, "c") && view_on(follower).n_disputed == 0)
    cr_assert(*value_on(leader, "a") == '1' && *value_on(third, "a") == '1');
    kit_close(&kit);
}

Test(check, a_report_that_is_cut_short_is_refused)
{
    open_checked(0);
    struct cluster *from = kit.nodes[leader].cluster, *to = kit.nodes[follower].cluster;
    struct loom_slice report = check_report(from, peer_of_id(from, to->wal_node->self), 0);
    struct error error;

    for (size_t bytes = 0; bytes <= report.len; bytes++) {
        struct unpack u = unpack_of(slice_of(report.data, bytes));
        int rc = check_report_receive(to, peer_of_id(to, from->wal_node->self), &u, &error);

        cr_assert_eq(rc, bytes <= 1 || bytes == report.len ? 0 : LOOM_E_INVALID, "%zu bytes", bytes);
    }
    kit_close(&kit);
}

/* open_with_reader() makes node 3 a read replica of three voters. */
static void open_with_reader(uint32_t scrub_interval_ms)
{
    kit_open(&kit, 4,
             (struct kit_setup){.n_groups = 1, .expect = 3, .replicas = 3, .scrub_interval_ms = scrub_interval_ms});
    kit.nodes[3].setup.labels.is_reader = true;
    kit_start_all(&kit);
    kit_until(&kit, kit_settled, 10000);
    cr_assert(kit_set(&kit, "a", "1"));
    kit_run(&kit, 500);
    for (leader = 0; !member_leads(group_on(leader));) leader++;
}

Test(check, a_reader_that_differs_is_reinstalled)
{
    open_with_reader(0);
    *value_on(3, "a") = '5';
    change("APPEND a x");
    UNTIL(view_on(3).n_reinstalls == 1)
    cr_assert_eq(*value_on(3, "a"), '1');
    for (uint32_t i = 0; i < 3; i++) cr_assert_eq(view_on(i).n_divergences, 0);
    kit_close(&kit);
}

Test(check, a_reader_gives_no_voter_a_majority)
{
    open_with_reader(1000);
    follower = (leader + 1) % 3;
    *value_on(3, "a") = *value_on(follower, "a") = '5';
    UNTIL(view_on(3).n_reinstalls == 1 && view_on(follower).n_reinstalls == 1)
    cr_assert(*value_on(3, "a") == '1' && *value_on(follower, "a") == '1');
    kit_close(&kit);
}

/* The writes fall on every phase of the heartbeat. */
Test(check, a_reader_applies_a_write_within_5_ms)
{
    char key[16];

    open_with_reader(0);
    for (int i = 0; i < 10; i++) {
        kit_run(&kit, 230);
        snprintf(key, sizeof key, "key%d", i);
        cr_assert(kit_set(&kit, key, "1"));
        kit_run(&kit, 5);
        cr_assert(kit_has(&kit, 3, key), "%s", key);
    }
    kit_close(&kit);
}
