/* This file tests a single-member Raft group after bootstrap and after restart, with and without a snapshot. Entries
 * are proposed, persisted and committed in that order, and never return to an earlier stage. */
#include <criterion/criterion.h>
#include <string.h>

#include "core/base/clock.h"
#include "plugins/internal/cluster/raft/raft.h"

static struct raft_settings settings = {
    .group = 3, .self = 7, .address = "node-7", .election_ms = 300, .heartbeat_ms = 100, .seed = 1};
static char config_bytes[512];
static struct error error;

static struct loom_slice alone(void)
{
    struct raft_config config = {.n = 1, .members = {{7, RAFT_VOTER, "node-7"}}};

    return slice_of(config_bytes, raft_config_encode(&config, config_bytes, sizeof config_bytes));
}

static struct raft *open_raft(void)
{
    struct raft *raft = NULL;

    cr_assert_eq(raft_open(&settings, &raft, &error), 0, "%s", error.text);
    return raft;
}

static struct raft *start_raft(const struct raft_boot *boot, struct raft_update *ret)
{
    struct raft *raft = open_raft();

    cr_assert_eq(raft_start(raft, boot, 1000, ret, &error), 0, "%s", error.text);
    return raft;
}

static struct raft *bootstrap(struct raft_update *ret)
{
    struct raft_entry first = {1, 1, RAFT_CONFIG, alone()};

    return start_raft(&(struct raft_boot){.current_term = 1, .n_entries = 1, .entries = &first}, ret);
}

static void submit(struct raft *raft, size_t n, struct raft_update *ret)
{
    struct raft_entry entries[16] = {{0}};

    for (size_t i = 0; i < n; i++) {
        entries[i].type = RAFT_COMMAND;
        entries[i].payload = slice_of("payload", 7);
    }
    cr_assert_eq(raft_submit(raft, entries, n, 1010, ret, &error), 0, "%s", error.text);
}

static void refused(const struct raft_boot *boot, const char *word)
{
    struct raft_update update = {.commit = 4711};
    struct raft *raft = open_raft();

    cr_assert_eq(raft_start(raft, boot, 1000, &update, &error), LOOM_E_CORRUPT, "%s", word);
    cr_assert_not_null(strstr(error.text, word), "'%s' says nothing of '%s'", error.text, word);
    cr_assert_eq(update.commit, 4711, "untouched on failure");
    raft_close(raft);
}

Test(raft, a_sole_voter_leads_at_once_and_is_ready_when_bootstrapped)
{
    struct raft_update update;
    struct raft *raft = bootstrap(&update);

    cr_assert_eq(raft_state(raft), RAFT_LEADER);
    cr_assert(update.state);
    cr_assert_eq(update.term, 1);
    cr_assert_eq(update.commit, 1);
    cr_assert_eq(update.n_entries, 0);
    cr_assert_eq(update.deadline_ms, UINT64_MAX, "nothing to wait for");
    cr_assert(raft_ready(raft));
    raft_close(raft);
}

Test(raft, entries_are_numbered_and_committed_when_durable)
{
    struct raft_update update;
    struct raft *raft = bootstrap(&update);

    submit(raft, 3, &update);
    cr_assert_eq(update.n_entries, 3);
    for (size_t i = 0; i < 3; i++) {
        cr_assert_eq(update.entries[i].index, 2 + i);
        cr_assert_eq(update.entries[i].term, 1);
        cr_assert_eq(update.entries[i].type, RAFT_COMMAND);
        cr_assert(slice_equal(update.entries[i].payload, slice_of("payload", 7)));
    }
    cr_assert_eq(update.commit, 1, "not yet durable");
    submit(raft, 2, &update);
    cr_assert_eq(update.entries[0].index, 5);
    cr_assert_eq(raft_last_index(raft), 6);
    cr_assert_eq(raft_persisted(raft, 3, 1011, &update, &error), 0);
    cr_assert_eq(update.commit, 3);
    cr_assert_eq(update.n_entries, 0);
    cr_assert_eq(raft_persisted(raft, 6, 1011, &update, &error), 0);
    cr_assert_eq(update.commit, 6);
    cr_assert_eq(raft_commit_index(raft), 6);
    raft_close(raft);
}

Test(raft, durability_reports_that_say_nothing_new_change_nothing)
{
    struct raft_update update;
    struct raft *raft = bootstrap(&update);

    submit(raft, 2, &update);
    cr_assert_eq(raft_persisted(raft, 2, 1011, &update, &error), 0);
    cr_assert_eq(raft_persisted(raft, 2, 1011, &update, &error), 0);
    cr_assert_eq(raft_persisted(raft, 1, 1011, &update, &error), 0);
    cr_assert_eq(update.commit, 2);
    cr_assert_eq(raft_persisted_index(raft), 2, "and takes nothing back");
    cr_assert_eq(raft_persisted(raft, 50, 1011, &update, &error), 0);
    cr_assert_eq(update.commit, 2, "beyond the log: not believed");
    cr_assert_eq(raft_persisted(raft, 3, 1011, &update, &error), 0);
    cr_assert_eq(update.commit, 3);
    raft_close(raft);
}

Test(raft, a_restart_leads_in_the_raised_term_and_is_ready_after_its_barrier)
{
    struct raft_entry log[3] = {
        {1, 1, RAFT_CONFIG, alone()}, {2, 1, RAFT_COMMAND, {NULL, 0}}, {3, 1, RAFT_COMMAND, {NULL, 0}}};
    struct raft_update update;
    struct raft *raft = start_raft(&(struct raft_boot){.current_term = 2, .n_entries = 3, .entries = log}, &update);

    cr_assert_eq(raft_state(raft), RAFT_LEADER);
    cr_assert_eq(update.commit, 3, "what a sole voter has on disk is committed");
    cr_assert_eq(update.n_entries, 1);
    cr_assert_eq(update.entries[0].index, 4);
    cr_assert_eq(update.entries[0].term, 2);
    cr_assert_eq(update.entries[0].type, RAFT_BARRIER);
    cr_assert_not(raft_ready(raft));
    submit(raft, 1, &update);
    cr_assert_eq(update.entries[0].index, 5);
    cr_assert_eq(raft_persisted(raft, 4, 1011, &update, &error), 0);
    cr_assert(raft_ready(raft));
    raft_close(raft);
}

Test(raft, starts_from_a_snapshot_without_a_log)
{
    struct raft_update update;
    struct raft *raft = start_raft(
        &(struct raft_boot){
            .current_term = 6, .snapshot_index = 100, .snapshot_term = 5, .config = alone(), .config_index = 1},
        &update);

    cr_assert_eq(raft_state(raft), RAFT_LEADER);
    cr_assert_eq(update.commit, 100);
    cr_assert_eq(update.entries[0].index, 101);
    cr_assert_eq(update.entries[0].type, RAFT_BARRIER);
    submit(raft, 1, &update);
    cr_assert_eq(raft_persisted(raft, 102, 1011, &update, &error), 0);
    cr_assert_eq(update.commit, 102);
    cr_assert(raft_ready(raft));
    raft_close(raft);
}

Test(raft, starts_from_a_snapshot_and_the_log_after_it)
{
    struct raft_entry log[2] = {{101, 5, RAFT_COMMAND, {NULL, 0}}, {102, 6, RAFT_COMMAND, {NULL, 0}}};
    struct raft_boot boot = {.current_term = 7,
                             .snapshot_index = 100,
                             .snapshot_term = 5,
                             .config = alone(),
                             .config_index = 1,
                             .n_entries = 2,
                             .entries = log};
    struct raft_update update;
    struct raft *raft = start_raft(&boot, &update);

    cr_assert_eq(update.commit, 102);
    cr_assert_eq(update.entries[0].index, 103);
    raft_close(raft);
}

Test(raft, g07_the_sole_voter_must_have_raised_its_term)
{
    struct raft_entry log[2] = {{1, 1, RAFT_CONFIG, alone()}, {2, 4, RAFT_COMMAND, {NULL, 0}}};

    refused(&(struct raft_boot){.current_term = 4, .n_entries = 2, .entries = log}, "raise its term");
    refused(
        &(struct raft_boot){
            .current_term = 5, .snapshot_index = 9, .snapshot_term = 5, .config = alone(), .config_index = 1},
        "raise its term");
}

Test(raft, a_log_that_cannot_be_is_refused)
{
    struct loom_slice config = alone(), bad = slice_of("\1\3\0\0\0\0\0\0\0\0\0\0", 12);
    struct raft_entry log[3] = {
        {1, 1, RAFT_CONFIG, config}, {2, 1, RAFT_COMMAND, {NULL, 0}}, {3, 1, RAFT_COMMAND, {NULL, 0}}};
    struct raft_boot boot = {.current_term = 2, .n_entries = 3, .entries = log}, other = boot;

    log[2].index = 4;
    refused(&boot, "gap");
    log[2].index = 3;
    log[2].term = 3;
    refused(&boot, "terms");
    log[1].term = 2, log[2].term = 1;
    refused(&boot, "terms");
    log[1].term = log[2].term = 1;
    log[0].type = RAFT_COMMAND;
    refused(&boot, "first entry");
    log[0].type = RAFT_CONFIG;
    log[0].payload = bad;
    refused(&boot, "configuration");
    log[0].payload = config;
    other.entries = log + 1, other.n_entries = 2;
    refused(&other, "beginning");
    other.current_term = 0;
    refused(&other, "no term");
    other = (struct raft_boot){.current_term = 2,
                               .snapshot_index = 5,
                               .snapshot_term = 1,
                               .config = config,
                               .config_index = 1,
                               .n_entries = 3,
                               .entries = log};
    refused(&other, "ends before");
    other.snapshot_index = 2, other.snapshot_term = 2;
    refused(&other, "disagree");
    other.snapshot_term = 0;
    refused(&other, "invalid last index or last term");
    other.snapshot_term = 1, other.config_index = 3;
    refused(&other, "index outside the snapshot");
    other.config_index = 1, log[1] = (struct raft_entry){2, 1, RAFT_CONFIG, config};
    refused(&other, "lacks");
    other.config = bad;
    refused(&other, "snapshot with an invalid configuration");
}

Test(raft, an_empty_node_waits_to_be_asked)
{
    struct raft_update update;
    struct raft *raft = start_raft(&(struct raft_boot){.current_term = 0}, &update);
    struct raft_entry entry = {.type = RAFT_COMMAND};

    cr_assert_eq(raft_state(raft), RAFT_FOLLOWER);
    cr_assert_eq(raft_submit(raft, &entry, 1, 1000, &update, &error), LOOM_E_STATE);
    for (uint64_t now = 1000; now < 10000; now = update.deadline_ms)
        cr_assert_eq(raft_tick(raft, now, &update, &error), 0);
    cr_assert_eq(raft_state(raft), RAFT_FOLLOWER);
    cr_assert_eq(raft_term(raft), 0);
    raft_close(raft);
}

static void take(struct raft *raft, uint64_t index, uint64_t term, bool discarded, const char *why)
{
    struct raft_update update;

    cr_assert_eq(raft_snapshot_taken(raft, index, term, 2, alone(), 1, 1012, &update, &error), 0, "%s", error.text);
    cr_assert_eq(update.discarded, discarded, "%s", why);
}

Test(raft, g14_snapshots_let_the_log_go_and_late_ones_are_discarded)
{
    struct raft_update update;
    struct raft *raft = bootstrap(&update);

    submit(raft, 10, &update);
    cr_assert_eq(raft_persisted(raft, 9, 1011, &update, &error), 0);
    take(raft, 8, 1, false, "the first");
    cr_assert_eq(raft_first_index(raft), 7);
    take(raft, 8, 1, true, "again");
    take(raft, 7, 1, true, "older");
    take(raft, 9, 2, true, "of another entry");
    take(raft, 10, 1, true, "of what is not durable");
    take(raft, 99, 1, true, "of what is not there");
    cr_assert_eq(raft_snapshot_taken(raft, 9, 1, 2, alone(), 2, 1012, &update, &error), LOOM_E_INVALID);
    take(raft, 9, 1, false, "the next");
    cr_assert_eq(raft_last_index(raft), 11);
    submit(raft, 2, &update);
    cr_assert_eq(update.entries[0].index, 12);
    cr_assert_eq(raft_persisted(raft, 13, 1011, &update, &error), 0);
    cr_assert_eq(update.commit, 13);
    raft_close(raft);
}

Test(raft, proposing_costs_well_under_a_microsecond)
{
    if (getenv("LOOM_EMULATED") != NULL) cr_skip_test("qemu-user cannot show the speed of a processor");
    enum { N = 16, CALLS = 20000 };
    struct raft_update update;
    struct raft *raft = bootstrap(&update);
    struct raft_entry entries[N];

    for (size_t i = 0; i < N; i++) entries[i] = (struct raft_entry){.type = RAFT_COMMAND, .payload = slice_of("x", 1)};
    uint64_t best = UINT64_MAX;

    for (int round = 0; round < 5; round++) { /* the best of some: other processes run, too */
        uint64_t before = clock_thread_ns();

        for (int i = 0; i < CALLS; i++) {
            cr_assert_eq(raft_submit(raft, entries, N, 1010, &update, &error), 0);
            cr_assert_eq(raft_persisted(raft, raft_last_index(raft), 1010, &update, &error), 0);
        }
        uint64_t took = (clock_thread_ns() - before) / (N * CALLS);

        if (took < best) best = took;
    }
    cr_log_info("submit and persist: %llu ns an entry", (unsigned long long)best);
    cr_assert_lt(best, 1000);
    raft_close(raft);
}
