/* This file tests the mark slots, with owners that only count their calls. */
#include "core/store/extension.h"
#include "plugins/internal/common/mark_scan.h"
#include "tests/unit/core/store/logged_kit.h"

static uint64_t n_seen[MARK_SLOTS], seen_bytes[MARK_SLOTS], n_cleared, n_closed;

static void see(enum mark_slot slot, loom_entry *e)
{
    n_seen[slot]++;
    seen_bytes[slot] = value_bytes(e);
}

static void see_first(struct partition *p, loom_entry *e) { (void)p, see(0, e); }
static void see_second(struct partition *p, loom_entry *e) { (void)p, see(1, e); }
static void count_cleared(struct partition *p) { n_cleared += p->stats.n_items; }
static void count_closed(struct store *store) { (void)store, n_closed++; }

Test(marks, each_owner_sees_an_unmarked_entry_once_before_it_changes)
{
    static const struct mark_ops ops[] = {{see_first, count_cleared, NULL, count_closed},
                                          {see_second, count_cleared, NULL, count_closed}};
    const struct store_policy policy = store_kit_policy("fifo");
    struct store *store = store_open(&(struct store_settings){.n_partitions = 1, .inline_max = 16384}, &policy, NULL);
    struct partition *p = store_partition(store, 0);

    store_set_logged(store);
    for (int slot = 0; slot < MARK_SLOTS; slot++) store_extensions(store)->marks[slot] = &ops[slot];
    put(store, 1, 10);
    put(store, 2, 20);
    partition_unmark_all(p, 0);
    put(store, 1, 100);
    put(store, 1, 200);
    put(store, 3, 30);
    put(store, 3, 300);
    cr_assert(n_seen[0] == 1 && seen_bytes[0] == 10 && n_seen[1] == 0);

    partition_unmark_all(p, 1);
    put(store, 1, 200);
    cr_assert(n_seen[0] == 1 && n_seen[1] == 1 && seen_bytes[1] == 200);
    put(store, 2, 21);
    cr_assert(n_seen[0] == 2 && n_seen[1] == 2 && seen_bytes[0] == 20 && seen_bytes[1] == 20);
    entry_mark(p, peek(store, 3, 0), 1);
    put(store, 3, 30);
    cr_assert(n_seen[0] == 2 && n_seen[1] == 2);

    partition_apply(p, NOW_MS);
    partition_clear(p, -1);
    partition_unlock(p);
    cr_assert_eq(n_cleared, 3 * MARK_SLOTS);
    store_close(store);
    cr_assert_eq(n_closed, MARK_SLOTS);
}
