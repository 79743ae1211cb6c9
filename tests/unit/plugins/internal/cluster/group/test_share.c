/* These tests fill clusters that have more nodes than replicas. No node may exceed its limit, and no group may be
 * emptied for another. */
#include "core/store/pool.h"
#include "core/store/store_private.h"
#include "plugins/internal/wal/write/share.h"
#include "tests/kit/scratch.h"
#include "tests/kit/store_kit.h"
#include "tests/unit/plugins/internal/cluster/cluster_client.h"

#define LIMIT (512 << 10)
#define VALUE_BYTES 400
/* This many writes are in flight at a time. They amount to 1/32 of LIMIT. */
#define BATCH 32

TestSuite(share, .init = scratch_open, .fini = scratch_close);

static struct kit kit;
static uint8_t filled_db; /* The database that fill() writes to. */

static void open_nodes(uint32_t n, struct kit_setup setup)
{
    setup.expect = setup.replicas = 3;
    setup.housekeeping = setup.lazy = true;
    if (setup.n_groups == 0) setup.n_groups = 16;
    kit_open(&kit, n, setup);
    command_register(keyspace_key_commands);
}

static void start_nodes(void)
{
    kit_start_all(&kit);
    kit_until(&kit, kit_settled, 120000);
    for (uint32_t i = 0; i < kit.n; i++)
        if (kit.nodes[i].up) kit.nodes[i].queue->hooks.done = on_done;
}

static void start_five(struct kit_setup setup)
{
    open_nodes(5, setup);
    start_nodes();
}

static uint64_t items_of(const struct kit_node *node, uint32_t first, uint32_t n)
{
    uint64_t items = 0;

    for (uint32_t i = first; i < first + n; i++) items += store_partition(node->store, i)->stats.n_items;
    return items;
}

/* fullest() returns the highest usage of any node, in percent of its limit. */
static uint64_t fullest(void)
{
    uint64_t most = 0;

    for (const struct kit_node *node = kit.nodes; node < kit.nodes + kit.n; node++) {
        if (!node->up) continue;
        uint64_t max_bytes = store_max_memory(node->store), max_items = store_max_items(node->store);
        uint64_t bytes = max_bytes != 0 ? store_used_bytes(node->store) * 100 / max_bytes : 0;
        uint64_t items = max_items != 0 ? items_of(node, 0, 16) * 100 / max_items : 0;

        if (bytes > most) most = bytes;
        if (items > most) most = items;
    }
    return most;
}

static struct group *leading(uint32_t index)
{
    for (uint32_t i = 0; i < kit.n; i++)
        if (kit.nodes[i].up && member_leads(cluster_group_at(kit.nodes[i].cluster, index)))
            return cluster_group_at(kit.nodes[i].cluster, index);
    return NULL;
}

static uint64_t items_in_group(uint32_t index)
{
    const struct group *group = leading(index);
    uint64_t items = 0;

    for (uint32_t i = 0; i < group->n_partitions; i++)
        items += store_partition(group->wal_node->store, group->first_partition + i)->stats.n_items;
    return items;
}

static uint32_t group_of_key(const char *name)
{
    return group_of_slot(kit.nodes[0].wal_node, hash_slot(name, strlen(name)))->index;
}

struct outcome {
    uint32_t n_refused;
    uint64_t peak; /* The highest result of fullest(). */
};

/* fill() sets n keys through the first node. It skips the keys of groups without a leader. */
static struct outcome fill(const char *prefix, uint32_t n, const char *options)
{
    static struct asked clients[BATCH];
    struct outcome outcome = {0};

    for (uint32_t done = 0, n_sent; done < n;) {
        for (n_sent = 0; n_sent < BATCH && done < n; done++) {
            char key[32], line[500];

            snprintf(key, sizeof key, "%s%u", prefix, done);
            if (leading(group_of_key(key)) == NULL) continue;
            snprintf(line, sizeof line, "SET %s %0*d %s", key, VALUE_BYTES, 0, options);
            begin(&kit.nodes[0], &clients[n_sent]);
            clients[n_sent].session.db = filled_db;
            say(&clients[n_sent++], line);
        }
        for (uint32_t i = 0; i < n_sent; i++) {
            KIT_WHILE(&kit, clients[i].n == 0);
            if (strncmp(clients[i].output, "-OOM", 4) == 0) outcome.n_refused++;
            else if (strcmp(clients[i].output, "+OK\r\n") != 0) cr_assert_fail("%s", clients[i].output);
        }
        if (fullest() > outcome.peak) outcome.peak = fullest();
    }
    kit_run(&kit, 500);
    return outcome;
}

static const char *reply_to(const char *line)
{
    static struct asked client;

    begin(&kit.nodes[0], &client);
    return answer_of(&client, line);
}

/* expect_full() checks that the fullest node is at its limit, after it exceeded it by at most two batches: one
 * in flight, and one that the followers have not reported yet. The excess remains if no key can be evicted. */
static void expect_full(struct outcome outcome)
{
    cr_expect_leq(outcome.peak, 107, "a node reached %lu %% of its limit", outcome.peak);
    cr_expect(fullest() >= 95 && fullest() <= (outcome.n_refused > 0 ? 107 : 102), "the fullest node is at %lu %%",
              fullest());
}

static void expect_no_group_below(uint64_t items)
{
    DATA_GROUPS_EACH (i, kit.nodes[0].wal_node)
        cr_expect_geq(items_in_group(i), items, "group %u has %lu keys", i, items_in_group(i));
}

static void expect_new_keys_to_stay(const char *options)
{
    cr_expect_eq(fill("new", 100, options).n_refused, 0);
    for (int i = 0; i < 100; i++) {
        char line[32];

        snprintf(line, sizeof line, "EXISTS new%d", i);
        cr_assert_str_eq(reply_to(line), ":1\r\n", "%s", line);
    }
}

static void finish(void)
{
    for (uint32_t i = 0; i < kit.n; i++)
        for (uint32_t k = 0; kit.nodes[i].up && k < wal_node_n_groups(kit.nodes[i].wal_node); k++) {
            cr_expect_eq(cluster_group_at(kit.nodes[i].cluster, k)->unresolved_bytes, 0);
        }
    kit_close(&kit);
}

Test(share, the_memory_limit_holds_and_can_be_lowered)
{
    start_five((struct kit_setup){.max_memory = LIMIT});
    expect_full(fill("k", 4000, ""));
    expect_no_group_below(60);
    expect_new_keys_to_stay("");
    for (uint32_t i = 0; i < 5; i++) store_set_limits(kit.nodes[i].store, LIMIT / 2, 0);
    kit_run(&kit, 500);
    expect_full((struct outcome){0});
    expect_no_group_below(28);
    finish();
}

Test(share, the_item_limit_holds_on_a_node_that_leads_nothing)
{
    start_five((struct kit_setup){.n_groups = 4, .max_items = 1000});
    expect_full(fill("k", 3000, ""));
    expect_no_group_below(250);
    expect_new_keys_to_stay("");
    finish();
}

Test(share, one_group_can_use_a_whole_node_and_gives_way_to_the_others)
{
    start_five((struct kit_setup){.max_items = 1000});
    expect_full(fill("{hot}", 1500, ""));
    cr_expect_eq(items_in_group(group_of_key("hot")), 1000);
    expect_full(fill("k", 3000, ""));
    expect_full(fill("{hot}again", 1000, ""));
    expect_no_group_below(1000 / 16);
    finish();
}

Test(share, without_eviction_a_full_member_refuses_writes_to_small_groups_too)
{
    start_five((struct kit_setup){.policy = "none", .max_memory = LIMIT});
    cr_expect_eq(fill("{hot}", 800, "").n_refused, 0);
    struct outcome outcome = fill("k", 3000, "");

    expect_full(outcome);
    cr_expect_gt(outcome.n_refused, 0);
    cr_expect_geq(items_in_group(group_of_key("hot")), 800);
    cr_expect_eq(fill("{hot}", 100, "").n_refused, 0, "an overwrite of the same size was refused");
    cr_expect_str_eq(reply_to("DEL {hot}0"), ":1\r\n");
    cr_assert_str_eq(reply_to("FLUSHALL"), "+OK\r\n");
    kit_run(&kit, 20);
    expect_new_keys_to_stay("");
    finish();
}

Test(share, keys_with_a_ttl_make_space_until_none_are_left)
{
    start_five((struct kit_setup){.only_expiring = true, .max_memory = LIMIT});
    cr_expect_eq(fill("{hot}", 500, "").n_refused, 0);
    expect_full(fill("k", 2000, "EX 1000"));
    cr_expect_geq(items_in_group(group_of_key("hot")), 500);
    expect_no_group_below(25);
    struct outcome outcome = fill("lasting", 3000, "");

    expect_full(outcome);
    cr_expect_gt(outcome.n_refused, 0);
    finish();
}

Test(share, the_smallest_member_counts_while_it_is_alive)
{
    open_nodes(3, (struct kit_setup){.n_groups = 1});
    start_nodes();
    uint32_t small = leading(0)->wal_node == kit.nodes[1].wal_node ? 2 : 1;

    store_set_limits(kit.nodes[small].store, LIMIT, 0);
    kit_run(&kit, 200);
    expect_full(fill("k", 2000, ""));
    uint64_t items = items_in_group(0);

    kit_stop(&kit, small);
    kit_run(&kit, 200);
    fill("more", 200, "");
    cr_expect_eq(items_in_group(0), items + 200);
    finish();
}

/* charge_followed() makes a node's copy of each group that it follows larger, as a larger index would. */
static void charge_followed(const struct kit_node *node, int64_t bytes)
{
    DATA_GROUPS_EACH (i, node->wal_node) {
        const struct group *group = cluster_group_at(node->cluster, i);

        if (group->member->voters.belongs && !member_leads(group))
            quota_account_common(store_partition(node->store, group->first_partition), bytes);
    }
}

static void expect_larger_copies_to_fit(int64_t extra_bytes)
{
    for (uint32_t i = 0; i < kit.n; i++) charge_followed(&kit.nodes[i], extra_bytes);
    cr_expect_eq(fill("k", 4000, "").n_refused, 0);
    kit_run(&kit, 2000);
    for (uint32_t i = 0; i < kit.n; i++) {
        uint64_t bytes = store_used_bytes(kit.nodes[i].store);

        cr_expect_leq(bytes, LIMIT, "%s is %lu bytes over its limit", kit.nodes[i].name, bytes - LIMIT);
    }
    cr_expect_geq(fullest(), 98, "too many keys were evicted");
    expect_new_keys_to_stay("");
    for (uint32_t i = 0; i < kit.n; i++) charge_followed(&kit.nodes[i], -extra_bytes);
    finish();
}

Test(share, the_limit_holds_on_followers_whose_copies_are_larger)
{
    start_five((struct kit_setup){.max_memory = LIMIT});
    expect_larger_copies_to_fit(LIMIT / 100);
}

Test(share, the_limit_holds_on_followers_with_a_lower_limit_and_larger_copies)
{
    open_nodes(3, (struct kit_setup){.n_groups = 1, .max_memory = LIMIT});
    start_nodes();
    store_set_limits(leading(0)->wal_node->store, 2 * LIMIT, 0);
    kit_run(&kit, 200);
    expect_larger_copies_to_fit(LIMIT / 10);
}

Test(share, the_limit_holds_on_followers_with_the_same_limit_and_larger_copies)
{
    open_nodes(3, (struct kit_setup){.n_groups = 1, .max_memory = LIMIT});
    start_nodes();
    expect_larger_copies_to_fit(LIMIT / 10);
}

Test(share, copies_are_compared_while_the_group_is_never_idle)
{
    open_nodes(3, (struct kit_setup){.n_groups = 1, .max_memory = LIMIT});
    start_nodes();
    fill("k", 2000, "");
    for (uint32_t i = 0; i < 700; i++) {
        char line[500];

        for (uint32_t k = 0; i == 200 && k < kit.n; k++) charge_followed(&kit.nodes[k], LIMIT / 10);
        snprintf(line, sizeof line, "SET busy%u %0*d", i, VALUE_BYTES, 0);
        cr_assert_str_eq(reply_to(line), "+OK\r\n");
    }
    cr_expect(fullest() >= 98 && fullest() <= 100, "the fullest node is at %lu %%", fullest());
    for (uint32_t i = 0; i < kit.n; i++) charge_followed(&kit.nodes[i], -(LIMIT / 10));
    finish();
}

/* A follower that lags still holds the deleted keys of one group, which lowers its levels for the others. */
static void expect_no_eviction_for_lag(uint64_t follower_limit)
{
    open_nodes(3, (struct kit_setup){.n_groups = 2, .max_memory = LIMIT});
    start_nodes();
    struct kit_node *follower = kit.nodes;

    while (follower->wal_node == leading(0)->wal_node || follower->wal_node == leading(1)->wal_node) follower++;
    for (struct kit_node *node = kit.nodes; node < kit.nodes + kit.n; node++)
        store_set_limits(node->store, node == follower ? follower_limit : LIMIT, 0);
    cr_assert_neq(group_of_key("a"), group_of_key("b"));
    fill("{a}", 800, "");
    struct group *stale = cluster_group_at(follower->cluster, group_of_key("a"));

    stale->worker.is_active = true;
    cr_assert_str_eq(reply_to("FLUSHALL"), "+OK\r\n");
    kit_run(&kit, 200);
    fill("{b}", 800, "");
    cr_expect_eq(items_of(follower, 0, 16), 1600);
    cr_expect_eq(items_in_group(group_of_key("b")), 800);
    stale->worker.is_active = false;
    finish();
}

Test(share, nothing_is_evicted_for_a_lagging_follower_with_the_same_limit) { expect_no_eviction_for_lag(LIMIT); }
Test(share, nothing_is_evicted_for_a_lagging_follower_with_a_lower_limit) { expect_no_eviction_for_lag(LIMIT - 1000); }

Test(share, a_joining_node_with_a_lower_limit_shrinks_only_its_own_groups)
{
    open_nodes(5, (struct kit_setup){.max_items = 2000});
    kit.nodes[4].kept_back = true;
    kit.nodes[4].setup.max_items = 500;
    start_nodes();
    fill("k", 3000, "");
    kit.nodes[4].kept_back = false;
    start_nodes();
    kit_run(&kit, 3000);
    expect_full((struct outcome){0});
    expect_no_group_below(500 / 16);
    for (uint32_t i = 0; i < 16; i++)
        if (!cluster_group_at(kit.nodes[4].cluster, i)->member->voters.belongs) cr_expect_geq(items_in_group(i), 125);
    finish();
}

Test(share, a_large_value_is_kept_or_refused)
{
    start_five((struct kit_setup){.max_memory = LIMIT});
    cr_expect_str_eq(reply_to("SETRANGE large 299999 x"), ":300000\r\n");
    cr_expect_str_eq(reply_to("DEL large"), ":1\r\n");
    fill("k", 3000, "");
    cr_expect_eq(strncmp(reply_to("SETRANGE large 299999 x"), "-OOM", 4), 0);
    cr_expect_str_eq(reply_to("SETRANGE large 15999 x"), ":16000\r\n");
    kit_run(&kit, 6000);
    cr_expect_str_eq(reply_to("STRLEN large"), ":16000\r\n");
    expect_full((struct outcome){0});
    expect_no_group_below(25);
    finish();
}

Test(share, the_loss_of_one_group_leaves_the_nodes_ready_and_within_their_limit)
{
    struct cluster_view view;
    char hot[16];
    uint32_t tag = 0;

    start_five((struct kit_setup){.max_items = 1000});
    do snprintf(hot, sizeof hot, "{%u}", tag++);
    while (!cluster_group_at(kit.nodes[0].cluster, group_of_key(hot))->member->voters.belongs);
    fill(hot, 800, "");
    for (uint32_t i = 1; i < 5; i++)
        if (cluster_group_at(kit.nodes[i].cluster, group_of_key(hot))->member->voters.belongs) kit_stop(&kit, i);
    kit_run(&kit, 3000);
    expect_full(fill("k", 3000, ""));
    cluster_view(kit.nodes[0].cluster, &view);
    cr_expect(view.ready && !view.quorum && view.n_leaderless > 0);
    for (uint32_t i = 1; i < 5; i++)
        if (kit.nodes[i].up) kit_stop(&kit, i);
    kit_run(&kit, 3000);
    cluster_view(kit.nodes[0].cluster, &view);
    cr_expect(!view.ready && view.n_leaderless == 17);
    finish();
}

Test(share, no_node_is_ready_when_the_only_data_group_has_lost_its_majority)
{
    struct cluster_view view;

    start_five((struct kit_setup){.n_groups = 1});
    const struct group *leader = leading(0);

    for (uint32_t i = 0; i < 5; i++) {
        const struct group *group = cluster_group_at(kit.nodes[i].cluster, 0);

        for (uint32_t k = 0; k < 2; k++)
            if (kit.nodes[i].up && leader->member->voters.others[k] == group->wal_node->self) kit_stop(&kit, i);
    }
    kit_run(&kit, 6000);
    for (uint32_t i = 0; i < 5; i++) {
        if (!kit.nodes[i].up) continue;
        cluster_view(kit.nodes[i].cluster, &view);
        cr_expect(!view.ready, "%s is ready", kit.nodes[i].name);
    }
    finish();
}

/* ---- databases with their own limits --------------------------------------------------------- */

enum { QUEUE_DB = 1, CACHE_DB = 2 };

/* divide() gives a node a queue database that never evicts, and a cache database. */
static void divide(const struct kit_node *node, uint64_t queue_bytes)
{
    const struct store_policy none = store_kit_policy("none"), lru = store_kit_policy("lru");

    cr_assert_eq(pool_set_policy(store_pool_at(node->store, QUEUE_DB + 1), &none, NULL), 0);
    cr_assert_eq(pool_set_policy(store_pool_at(node->store, CACHE_DB + 1), &lru, NULL), 0);
    store_set_pools(node->store, 4 * LIMIT, (uint64_t[STORE_DBS]){[QUEUE_DB] = queue_bytes, [CACHE_DB] = LIMIT});
}

static struct outcome fill_db(uint8_t db, const char *prefix, uint32_t n)
{
    filled_db = db;
    return fill(prefix, n, "");
}

/* fullest_in() returns the highest usage of a database's pool on any node, in percent of its limit. */
static int64_t fullest_in(uint8_t db)
{
    int64_t most = 0;

    for (const struct kit_node *node = kit.nodes; node < kit.nodes + kit.n; node++) {
        const struct pool *pool = store_pool(node->store, db);
        int64_t percent = pool_usage(pool, 0, 16).bytes * 100 / pool->max_bytes;

        if (percent > most) most = percent;
    }
    return most;
}

/* copies_in() counts the keys of a database on all nodes. */
static uint64_t copies_in(uint8_t db)
{
    uint64_t n = 0;

    for (uint32_t i = 0; i < kit.n; i++) n += store_db_items(kit.nodes[i].store, db, NULL);
    return n;
}

Test(share, each_database_stays_within_its_own_limit_on_every_node)
{
    start_five((struct kit_setup){.max_memory = 4 * LIMIT});
    for (uint32_t i = 0; i < kit.n; i++) divide(&kit.nodes[i], LIMIT);
    kit_run(&kit, 500);

    /* The keys of one group may fill the whole limit of their database. */
    uint32_t n_queued = 1300 - fill_db(QUEUE_DB, "{queue}", 1300).n_refused;

    cr_assert(n_queued > 1000 && n_queued < 1300, "%u keys were accepted", n_queued);
    cr_assert_eq(fill_db(CACHE_DB, "cached", 3000).n_refused, 0);
    cr_assert_eq(fill_db(0, "other", 5000).n_refused, 0);
    cr_assert_eq(copies_in(QUEUE_DB), 3 * n_queued);
    for (uint8_t db = 0; db <= CACHE_DB; db++)
        cr_assert(fullest_in(db) >= 90 && fullest_in(db) <= 100, "database %u: %ld %%", db, fullest_in(db));

    /* A database that is over its limit refuses only its own writes. */
    uint64_t n_cached = copies_in(CACHE_DB);

    for (uint32_t i = 1; i < kit.n; i++) divide(&kit.nodes[i], LIMIT / 2);
    kit_run(&kit, 500);
    cr_assert_eq(fill_db(QUEUE_DB, "{queue}more", 50).n_refused, 50);
    cr_assert_eq(copies_in(CACHE_DB), n_cached);
    cr_assert_eq(fill_db(CACHE_DB, "{queue}cached", 50).n_refused, 0);
    cr_assert_eq(copies_in(QUEUE_DB), 3 * n_queued);
    kit_close(&kit);
}

Test(share, a_leader_without_the_sections_does_not_evict_for_a_member_that_has_them)
{

    open_nodes(3, (struct kit_setup){.max_memory = 4 * LIMIT});
    start_nodes();
    divide(&kit.nodes[2], 3 * LIMIT - LIMIT / 16);
    kit_run(&kit, 500);
    cr_assert_eq(fill_db(QUEUE_DB, "job", 2800).n_refused, 0);
    cr_assert_eq(copies_in(QUEUE_DB), 3 * 2800);
    kit_close(&kit);
}

Test(share, the_end_of_a_restore_evicts_nothing_for_the_old_levels)
{
    start_five((struct kit_setup){.max_memory = LIMIT});
    fill("k", 256, "");
    struct group *group = leading(0);

    group->share.of[POOL_SHARED].levels.bytes = 1;
    cr_assert(share_needs_trim(group));
    store_set_restore(group->wal_node->store, RESTORE_LOADED, 1);
    cr_expect_not(share_needs_trim(group));
    kit_close(&kit);
}
