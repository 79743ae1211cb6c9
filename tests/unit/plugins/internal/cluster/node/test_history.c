/* This file tests the recovery of Raft groups that the node left and later rejoined. */
#include <stdio.h>

#include "core/base/mem.h"
#include "tests/kit/scratch.h"
#include "tests/unit/plugins/internal/cluster/cluster_kit.h"

TestSuite(history, .init = scratch_open, .fini = scratch_close);

#define ENTRIES_MAX 64

static struct wal_frame entries[ENTRIES_MAX]; /* of group 0, with payloads of their own */
static size_t n_entries;

static int keep(void *arg, const struct wal_frame *frame, uint64_t position, bool last, struct error *error)
{
    char *payload;

    (void)arg, (void)position, (void)last, (void)error;
    if (frame->kind != WAL_ENTRY || frame->group != 0) return 0;
    cr_assert_lt(n_entries, ENTRIES_MAX);
    payload = mem_alloc(MEM_OTHER, frame->payload.len + 1);
    if (frame->payload.len > 0) memcpy(payload, frame->payload.data, frame->payload.len);
    entries[n_entries] = *frame;
    entries[n_entries++].payload = slice_of(payload, frame->payload.len);
    return 0;
}

static void on_durable(void *arg, uint64_t position) { (void)arg, (void)position; }
static void on_fatal(void *arg, const struct error *error)
{
    (void)arg;
    cr_assert_fail("%s", error->text);
}

static struct wal *open_log(struct kit_node *node, const uint8_t uuid[16])
{
    struct wal_settings settings = {.disk = disk_sim_disk(node->disk),
                                    .dir = node->dir,
                                    .inline_only = true,
                                    .segment_bytes = 256u << 10,
                                    .durable = on_durable,
                                    .fatal = on_fatal};
    const struct wal_recovery all = {.each = keep};
    struct wal_report report;
    struct error error;
    struct wal *log;

    memcpy(settings.node_uuid, uuid, 16);
    n_entries = 0;
    cr_assert_eq(wal_open(&settings, &all, &log, &report, &error), 0, "%s", error.text);
    return log;
}

/* come_back - as the log has it when the node leaves group 0, returns, is sent a snapshot up to the entry
 * from, and then what follows. */
static void come_back(struct kit_node *node, const uint8_t uuid[16], uint64_t from)
{
    struct wal_frame resets[2] = {{.kind = WAL_RESET}, {.kind = WAL_RESET, .index = from, .term = 1}};
    struct wal *log = open_log(node, uuid);

    resets[0].term = entries[n_entries - 1].index;
    cr_assert_gt(resets[0].term, from, "there must be something after the snapshot");
    cr_assert(wal_append(log, &resets[0], 1) && wal_append(log, &resets[1], 1));
    for (size_t i = 0; i < n_entries; i++) {
        if (entries[i].index > from) cr_assert(wal_append(log, &entries[i], 1));
        mem_free(MEM_OTHER, (void *)(uintptr_t)entries[i].payload.data);
    }
    cr_assert_eq(wal_flush(log, 1000), 0);
    wal_close(log);
}

/* open_with_20 - keys, and a snapshot after the first ten, whose last entry is *ret_at.  It is stopped. */
static void open_with_20(struct kit *kit, uint8_t uuid[16], uint64_t *ret_at)
{
    struct error error;
    char key[8];

    kit_open(kit, 1, (struct kit_setup){.n_groups = 1, .expect = 1, .replicas = 3});
    kit_start_all(kit);
    kit_until(kit, kit_settled, 10000);
    for (int i = 0; i < 20; i++) {
        snprintf(key, sizeof key, "%d", i);
        cr_assert(kit_set(kit, key, "value"));
        if (i != 9) continue;
        *ret_at = kit->nodes[0].wal_node->groups[0].applied;
        cr_assert_eq(wal_node_snapshot_start(kit->nodes[0].wal_node, &error), 0, "%s", error.text);
        kit_run(kit, 500);
    }
    memcpy(uuid, kit->nodes[0].wal_node->uuid, 16);
    kit_stop(kit, 0);
}

/* close_with - after another start it has the first n of them, and no others. */
static void close_with(struct kit *kit, int n)
{
    char key[8];

    kit_start(kit, 0);
    kit_until(kit, kit_settled, 10000);
    for (int i = 0; i < 20; i++) {
        snprintf(key, sizeof key, "%d", i);
        cr_assert_eq(kit_has(kit, 0, key), i < n, "%s", key);
    }
    kit_close(kit);
}

/* Its log had been longer when it left than the snapshot that it was sent when it came back. */
Test(history, a_group_that_was_left_and_joined_again)
{
    struct kit kit;
    uint8_t uuid[16];
    uint64_t at = 0;

    open_with_20(&kit, uuid, &at);
    come_back(&kit.nodes[0], uuid, at);
    close_with(&kit, 20);
}

/* Another leader's entries took the place of some that had only just come here; the snapshot holds the new
 * ones.  The log after its cut still has the end of the old ones, and then the new ones: nothing is missing,
 * and what was lost stays lost. */
Test(history, what_was_replaced_before_the_snapshot)
{
    struct wal_frame late = {.kind = WAL_ENTRY, .type = RAFT_BARRIER, .term = 1}, again = late;
    struct kit kit;
    struct wal *log;
    uint8_t uuid[16];
    uint64_t at = 0;

    open_with_20(&kit, uuid, &at);
    log = open_log(&kit.nodes[0], uuid);
    late.index = at + 30;
    again.index = at;
    cr_assert(wal_append(log, &late, 1) && wal_append(log, &again, 1));
    cr_assert_eq(wal_flush(log, 1000), 0);
    wal_close(log);
    for (size_t i = 0; i < n_entries; i++) mem_free(MEM_OTHER, (void *)(uintptr_t)entries[i].payload.data);
    close_with(&kit, 10);
}
