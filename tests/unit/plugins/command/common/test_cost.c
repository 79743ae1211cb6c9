/* This file tests the memory usage of collections and the work done by one step of freeing them. */
#include <criterion/criterion.h>
#include <stdio.h>
#include <stdlib.h>

#include "plugins/command/common/argument.h"
#include "tests/kit/collection_kit.h"

#define N 300000 /* three levels of inner nodes */

static struct fake_call fake;
static struct collection c;

static void begin(void)
{
    fake_call_init(&fake);
    collection_open(&c, &fake.call, 0, &fake_type);
}

static void end(void) { fake_call_free(&fake); }

TestSuite(cost, .init = begin, .fini = end);

/* Of each of n elements, beyond its payload. */
static void expect_bytes(unsigned n, double payload_bytes, double most_bytes)
{
    cr_assert_eq(collection_commit(&c), 0);
    cr_assert_eq(collection_count(&c, 0), n);
    if (fake.object != NULL) fake_object_audit(fake.object);
    double bytes = (fake.object ? (double)fake.object->charged_bytes : (double)fake.packed_bytes) / n - payload_bytes;
    cr_expect_leq(bytes, most_bytes, "%u elements: %.2f bytes each", n, bytes);
}

static bool find_field(unsigned i, char name[16], struct cursor *at)
{
    struct loom_slice span = loom_slice_of(name, (size_t)snprintf(name, 16, "f%09u", i));

    return collection_find(&c, 0, collection_hash(span), span, at);
}

Test(cost, small_hash)
{
    for (int i = 0; i < 10; i++) collection_append(&c, 0, &(struct element){0, {"field", 5}, {"value", 5}});
    expect_bytes(10, 10, 2.41);
}

Test(cost, large_hash_that_shrinks)
{
    struct cursor at;
    char name[16];

    for (unsigned i = 0; i < N; i++) {
        if (find_field(i, name, &at)) cr_assert_fail();
        cursor_insert(&at, &(struct element){collection_hash(loom_slice_of(name, 10)), {name, 10}, {name, 10}});
    }
    expect_bytes(N, 20, 10);
    for (unsigned i = N / 50; i < N; i++) {
        if (!find_field(i, name, &at)) cr_assert_fail();
        cursor_remove(&at, 1);
    }
    expect_bytes(N / 50, 20, 18);
    cr_assert_leq(fake.object->root.trees[0].root->height, 2);
}

Test(cost, list_that_grows_at_both_ends)
{
    struct cursor at;

    for (unsigned i = 0; i < 4 * N; i++) {
        collection_seek(&c, 0, i % 3 ? 0 : i, &at);
        cursor_insert(&at, &(struct element){.value = {"0123456789", 10}});
    }
    expect_bytes(4 * N, 10, 1.3);

    struct fake_object *copy = fake_object_share(fake.object);
    cr_assert_eq(fake.object->root.trees[0].root->height, 3);
    collection_seek(&c, 0, 5, &at);
    fake.object->n_frees = 0;
    cursor_remove(&at, 4 * N - 10);
    cr_assert_leq(fake.object->n_frees, 300, "the rest is freed later");
    expect_bytes(10, 10, 600);
    fake_object_audit(copy);
    cr_assert_leq(fake_object_free(copy, 64), 64 + TREE_DEPTH);
}

Test(cost, long_ranges_leave_the_right_elements)
{
    static char large[2000];
    struct cursor at;

    for (uint64_t i = 0; i < N; i++)
        collection_append(&c, 0, &(struct element){.order = i, .value = {large, i % 1000 ? 30 : sizeof large}});
    cr_assert_eq(collection_commit(&c), 0);
    static const struct {
        uint64_t rank, n, next_order;
    } cuts[] = {{100001, 50000, 150001}, {0, 70007, 70007}, {150000, UINT64_MAX, 0}, {0, UINT64_MAX, 0}};

    for (size_t i = 0; i < sizeof cuts / sizeof *cuts; i++) {
        uint64_t before = collection_count(&c, 0);

        fake.object->n_frees = 0;
        collection_seek(&c, 0, cuts[i].rank, &at);
        cr_assert_eq(cursor_remove(&at, cuts[i].n), 0);
        cr_assert_leq(fake.object->n_frees, 300);
        cr_assert_eq(at.valid ? at.element.order : 0, cuts[i].next_order);
        cr_assert_eq(collection_count(&c, 0), at.valid ? before - cuts[i].n : cuts[i].rank);
        fake_object_audit(fake.object);
        fake_call_return(&fake);
    }
}

Test(cost, a_list_knows_what_its_leaves_weigh_until_they_change)
{
    static char value[100];
    struct cursor at;

    for (uint64_t i = 0; i < N; i++) collection_append(&c, 0, &(struct element){.value = {value, 14}});
    collection_seek(&c, 0, N / 2, &at);
    cr_assert_neq(at.path[at.depth - 1]->leaves_bytes, 0);
    for (uint64_t i = 1; i < 30; i++) {
        collection_seek(&c, 0, i * N / 30, &at);
        cr_assert_eq(i % 2 ? cursor_set_value(&at, loom_slice_of(value, sizeof value)) : cursor_remove(&at, 400), 0);
    }
    cr_assert_eq(collection_commit(&c), 0);
    fake_object_audit(fake.object);
}

Test(cost, reading_changes_nothing)
{
    struct cursor at;

    collection_append(&c, 0, &(struct element){.order = 1});
    collection_unpack(&c);
    collection_commit(&c);
    uint64_t before = fake.n_changes;
    collection_open(&c, &fake.call, 0, &fake_type);
    cr_assert(collection_search(&c, 0, loom_slice_of("", 0), &at));
    cursor_remove(&at, 0);
    cursor_next(&at);
    cursor_remove(&at, 1);
    collection_commit(&c);
    cr_assert_eq(fake.n_changes, before);
}

Test(cost, the_hash_is_for_ever) { cr_assert_eq(collection_hash(loom_slice_of("abc", 3)), 0x78af5f94); }

Test(cost, plain_decimals_are_read_as_by_strtod)
{
    unsigned seed = 1, n_wrong = 0;

    for (int i = 0; i < 100000; i++) {
        char text[20];
        int n = 1 + rand_r(&seed) % 17;
        double ours, theirs;

        for (int k = 0; k < n; k++) text[k] = (char)('0' + rand_r(&seed) % 10);
        if (n > 2) text[1 + rand_r(&seed) % (n - 1)] = '.';
        if (n > 3 && i % 2) text[0] = '-';
        text[n] = '\0';
        theirs = strtod(text, NULL);
        n_wrong +=
            !loom_slice_to_double(loom_slice_of(text, (size_t)n), &ours) || memcmp(&ours, &theirs, sizeof ours) != 0;
    }
    cr_assert_eq(n_wrong, 0);
}
