/* This file tests the hash ring: the placement of groups, its balance, and how few groups move after a change. */
#include <criterion/criterion.h>
#include <stdio.h>
#include <string.h>

#include "core/base/mem.h"
#include "plugins/internal/cluster/placement/ring.h"

/* Asserted very often: what Criterion tells its parent about each would take most of the time. */
#define MUST(condition, ...)                                                                                           \
    do {                                                                                                               \
        if (!(condition)) cr_assert(false, "" __VA_ARGS__);                                                            \
    } while (0)

TestSuite(ring);

#define SETS 24

static const uint32_t group_counts[] = {16, 64, 256};
static char names[RING_NODES_MAX + 1][64];
static struct ring_node nodes[RING_NODES_MAX + 1];
static struct ring before, after;

/* Names as people give them; the ids are anything. */
static void name_nodes(uint32_t n, uint32_t set)
{
    static const char *const formats[] = {"loomcache-%u",    "node-%u", "n%u", "%u", "cache%u.example.internal",
                                          "loomcache-node%u"};
    for (uint32_t i = 0; i < n; i++) {
        snprintf(names[i], sizeof names[i], formats[set % 6], i + set / 6 * 17);
        nodes[i] = (struct ring_node){.id = (i * 7919 + 13) % 100003, .name = names[i]};
    }
}

static void place(uint32_t n, uint32_t n_groups, uint32_t replicas, struct ring *ret)
{
    struct ring_settings settings = {.n_groups = n_groups, .replicas = replicas};
    struct error error;

    memset(ret, 0xff, sizeof *ret);
    cr_assert_eq(ring_place(nodes, n, &settings, ret, &error), 0, "%s", error.text);
}

static bool has(const struct ring *ring, uint32_t group, uint64_t id)
{
    for (uint32_t i = 0; i < ring->n_members; i++)
        if (ring->members[group][i] == id) return true;
    return false;
}

/* Memberships that are new, and how many of them are not of the node called id. */
static uint32_t moved(const struct ring *old, const struct ring *new, uint64_t id, uint32_t *ret_others)
{
    uint32_t n = 0;

    *ret_others = 0;
    for (uint32_t g = 0; g < new->n_groups; g++)
        for (uint32_t i = 0; i < new->n_members; i++) {
            if (has(old, g, new->members[g][i])) continue;
            n++;
            *ret_others += new->members[g][i] != id;
        }
    return n;
}

Test(ring, members_are_different_nodes)
{
    for (uint32_t n = 1; n <= 12; n++)
        for (uint32_t replicas = 1; replicas <= RING_REPLICAS_MAX; replicas++) {
            name_nodes(n, n);
            place(n, 32, replicas, &before);
            MUST(before.n_members == (replicas < n ? replicas : n));
            for (uint32_t g = 0; g < 32; g++)
                for (uint32_t i = 0; i < before.n_members; i++) {
                    uint32_t known = 0;
                    for (uint32_t k = 0; k < n; k++) known += nodes[k].id == before.members[g][i];
                    MUST(known == 1);
                    for (uint32_t k = 0; k < i; k++) MUST(before.members[g][i] != before.members[g][k]);
                }
        }
}

/* With one point each, some nodes are near to all groups and soon full: groups that these refused
 * must still find their last member. */
Test(ring, finds_space_where_only_full_nodes_are_left)
{
    for (uint32_t set = 0; set < 300; set++)
        for (uint32_t n = 3; n <= 6; n++)
            for (uint32_t replicas = 2; replicas < n; replicas++) {
                struct ring_settings settings = {.n_groups = 16, .replicas = replicas, .vnodes = 1};

                name_nodes(n, set);
                MUST(ring_place(nodes, n, &settings, &before, NULL) == 0);
                for (uint32_t g = 0; g < 16; g++)
                    for (uint32_t i = 0; i < replicas; i++)
                        for (uint32_t k = 0; k < i; k++) MUST(before.members[g][i] != before.members[g][k]);
                for (uint32_t i = 0; i < n; i++) {
                    uint32_t load = 0;
                    for (uint32_t g = 0; g < 16; g++) load += has(&before, g, nodes[i].id);
                    MUST(load * 4 * n <= 5 * replicas * 16 + 4 * n - 1);
                }
            }
}

Test(ring, leaders_are_spread)
{
    for (uint32_t set = 0; set < SETS; set++)
        for (uint32_t n = 3; n <= 10; n++)
            for (uint32_t k = 0; k < 3; k++) {
                uint32_t n_groups = group_counts[k];

                name_nodes(n, set);
                place(n, n_groups, 3, &before);
                for (uint32_t i = 0; i < n; i++) {
                    uint32_t leads = 0, least = 0;
                    for (uint32_t g = 0; g < n_groups; g++) {
                        leads += before.members[g][0] == nodes[i].id;
                        least += has(&before, g, nodes[i].id);
                    }
                    if (least > n_groups / n) least = n_groups / n;
                    MUST(leads >= least && leads <= (n_groups + n - 1) / n, "%u nodes, %u groups, set %u: %s leads %u",
                         n, n_groups, set, names[i], leads);
                }
            }
}

Test(ring, order_and_ids_do_not_matter)
{
    name_nodes(9, 1);
    place(9, 64, 3, &before);
    for (uint32_t i = 0; i < 4; i++) {
        struct ring_node node = nodes[i];
        nodes[i] = nodes[8 - i];
        nodes[8 - i] = node;
    }
    place(9, 64, 3, &after);
    cr_assert_arr_eq(&before, &after, sizeof before);
    for (uint32_t i = 0; i < 9; i++) nodes[i].id += 1000000;
    place(9, 64, 3, &after);
    for (uint32_t g = 0; g < 64; g++)
        for (uint32_t i = 0; i < 3; i++) cr_assert_eq(before.members[g][i] + 1000000, after.members[g][i]);
}

/* These must never change: a node that placed otherwise would look for data where none are. */
Test(ring, is_the_same_in_every_version)
{
    static const uint8_t expected[17][3] = {{5, 2, 3}, {2, 1, 3}, {3, 1, 2}, {2, 1, 3}, {5, 1, 4}, {5, 4, 1},
                                            {5, 4, 1}, {3, 5, 1}, {1, 4, 5}, {4, 3, 2}, {1, 5, 2}, {2, 5, 4},
                                            {3, 2, 4}, {4, 2, 5}, {1, 3, 4}, {4, 5, 3}, {3, 2, 1}};
    struct ring_node five[] = {{.id = 1, .name = "loomcache-0"},
                               {.id = 2, .name = "loomcache-1"},
                               {.id = 3, .name = "loomcache-2"},
                               {.id = 4, .name = "loomcache-3"},
                               {.id = 5, .name = "loomcache-4"}};
    struct ring_settings settings = {16, 3, 0};

    cr_assert_eq(ring_place(five, 5, &settings, &before, NULL), 0);
    for (uint32_t g = 0; g <= 16; g++)
        for (uint32_t i = 0; i < 3; i++)
            cr_assert_eq(before.members[g][i], expected[g][i], "group %u: %lu %lu %lu", g, before.members[g][0],
                         before.members[g][1], before.members[g][2]);
}

Test(ring, says_what_it_cannot_place)
{
    struct ring_settings settings = {16, 3, 0};
    struct ring_node two[] = {{.id = 1, .name = "a"}, {.id = 2, .name = "a"}};
    struct error error = {0};

    cr_assert_eq(ring_place(two, 2, &settings, &before, &error), LOOM_E_INVALID);
    cr_assert_str_eq(error.text, "invalid hash ring: two nodes are named 'a'");
    two[1] = (struct ring_node){.id = 1, .name = "b"};
    cr_assert_eq(ring_place(two, 2, &settings, &before, &error), LOOM_E_INVALID);
    cr_assert_str_eq(error.text, "invalid hash ring: nodes 'a' and 'b' have the same id");
    two[1] = (struct ring_node){.id = 2, .name = ""};
    cr_assert_eq(ring_place(two, 2, &settings, &before, &error), LOOM_E_INVALID);
    two[1] = (struct ring_node){.id = 0, .name = "b"};
    cr_assert_eq(ring_place(two, 2, &settings, &before, &error), LOOM_E_INVALID);
    two[1] = (struct ring_node){.id = 2, .name = "b"};
    for (uint32_t i = 0; i < 5; i++) {
        struct ring_settings wrong[] = {{0, 3, 0}, {257, 3, 0}, {16, 0, 0}, {16, 8, 0}, {16, 3, 1025}};
        cr_assert_eq(ring_place(two, 2, &wrong[i], &before, &error), LOOM_E_INVALID);
    }
    name_nodes(RING_NODES_MAX + 1, 0);
    cr_assert_eq(ring_place(nodes, RING_NODES_MAX + 1, &settings, &before, &error), LOOM_E_INVALID);
    cr_assert_eq(ring_place(nodes, RING_NODES_MAX, &settings, &before, &error), 0);
    cr_assert_eq(ring_place(nodes, 0, &settings, &before, &error), 0);
    cr_assert_eq(before.n_members, 0);
}

Test(ring, no_memory)
{
    struct ring_settings settings = {16, 3, 0};
    uint64_t used = mem_used(MEM_OTHER);

    name_nodes(5, 0);
    for (uint64_t k = 1; k <= 2; k++) {
        mem_fail_at(k);
        cr_assert_eq(ring_place(nodes, 5, &settings, &before, NULL), LOOM_E_NOMEM);
    }
    mem_fail_at(0);
    cr_assert_eq(ring_place(nodes, 5, &settings, &before, NULL), 0);
    cr_assert_eq(mem_used(MEM_OTHER), used);
}

/* ---- failure domains ----------------------------------------------------------------------------------------- */

static const char *const labels[] = {"a", "b", "c", "d", "e"};

static uint32_t load_of(const struct ring *ring, uint64_t id)
{
    uint32_t load = 0;

    for (uint32_t g = 0; g < ring->n_groups; g++) load += has(ring, g, id);
    return load;
}

/* check_spread() expects node i in domain i % n_domains. */
static void check_spread(const struct ring *ring, uint32_t n, uint32_t n_domains)
{
    for (uint32_t g = 0; g <= ring->n_groups; g++) {
        uint32_t in_domain[5] = {0}, n_members = 0;

        for (uint32_t i = 0; i < n; i++)
            for (uint32_t k = 0; k < ring_size(ring, g); k++)
                in_domain[i % n_domains] += ring->members[g][k] == nodes[i].id;
        for (uint32_t d = 0; d < n_domains; d++) {
            MUST(2 * in_domain[d] < ring_size(ring, g), "%u nodes in %u domains, group %u", n, n_domains, g);
            n_members += in_domain[d];
        }
        MUST(n_members == ring_size(ring, g));
    }
}

Test(ring, even_loads_differ_by_at_most_one)
{
    for (uint32_t n = 3; n <= RING_NODES_MAX; n += n < 20 ? 1 : 27)
        for (uint32_t k = 0; k < 3; k++) {
            name_nodes(n, n + k);
            place(n, group_counts[k], 3, &before);
            for (uint32_t i = 0; i < n; i++) {
                uint32_t load = load_of(&before, nodes[i].id), least = 3 * group_counts[k] / n;

                MUST(load == least || load == least + 1, "%u nodes, %u groups: one has %u", n, group_counts[k], load);
            }
        }
}

Test(ring, no_zone_holds_a_majority_and_each_zone_is_even)
{
    for (uint32_t n_zones = 3; n_zones <= 5; n_zones++)
        for (uint32_t replicas = 3; replicas <= 7; replicas += 2)
            for (uint32_t n = replicas < n_zones ? n_zones : replicas; n <= 20; n++) {
                name_nodes(n, n);
                for (uint32_t i = 0; i < n; i++) nodes[i].zone = labels[i % n_zones];
                place(n, 64, replicas, &before);
                check_spread(&before, n, n_zones);
                for (uint32_t i = 0; i < n; i++)
                    for (uint32_t k = i % n_zones; k < n; k += n_zones)
                        MUST(load_of(&before, nodes[i].id) <= load_of(&before, nodes[k].id) + 1);
            }
}

Test(ring, two_zones_change_nothing_but_machines_do)
{
    name_nodes(9, 0);
    place(9, 64, 3, &before);
    for (uint32_t i = 0; i < 9; i++) nodes[i].zone = labels[i % 2];
    place(9, 64, 3, &after);
    cr_assert_arr_eq(before.members, after.members, sizeof before.members);
    for (uint32_t i = 0; i < 9; i++) nodes[i].machine = labels[i % 3];
    place(9, 64, 3, &after);
    check_spread(&after, 9, 3);
}

Test(ring, the_membership_group_has_three_voters_with_one_replica)
{
    for (uint32_t n = 1; n <= 5; n++) {
        name_nodes(n, 0);
        place(n, 16, 1, &before);
        cr_assert_eq(ring_size(&before, 0), 1);
        cr_assert_eq(ring_size(&before, 16), n < 3 ? n : 3);
    }
}

Test(ring, added_nodes_take_neither_the_membership_group_nor_a_sole_data_group)
{
    name_nodes(12, 0);
    place(3, 1, 3, &before);
    for (uint32_t n = 4; n <= 12; n++) {
        place(n, 1, 3, &after);
        cr_assert_arr_eq(before.members, after.members, sizeof before.members, "%u nodes", n);
    }
}

Test(ring, an_even_ring_moves_little_more_than_a_new_node_receives)
{
    uint32_t n_moved = 0, n_needed = 0, n_others;

    for (uint32_t n = 4; n < 24; n++) {
        name_nodes(n + 1, n);
        place(n, 64, 3, &before);
        place(n + 1, 64, 3, &after);
        n_moved += moved(&before, &after, nodes[n].id, &n_others);
        n_needed += load_of(&after, nodes[n].id);
    }
    cr_assert_leq(n_moved, 2 * n_needed, "%u copies moved, %u had to", n_moved, n_needed);
}
