/* This file implements the test helpers that wal_node_kit.h declares. */
#include "tests/unit/plugins/internal/wal/wal_node_kit.h"

#include <criterion/criterion.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "core/base/clock.h"
#include "core/base/hash.h"
#include "core/protocol/inline.h"
#include "plugins/internal/keyspace/keyspace.h"
#include "plugins/internal/wal/state/dedup.h"
#include "plugins/internal/wal/state/delivery.h"
#include "tests/kit/commands_kit.h"
#include "tests/kit/scratch.h"
#include "tests/kit/store_kit.h"

/* ---- life ---------------------------------------------------------------------------------------- */

static void register_commands(void)
{
    static const struct command *const tables[] = {
        keyspace_key_commands,    keyspace_expire_commands, keyspace_scan_commands,
        command_defs_transaction, dedup_command_defs,
    };

    if (command_count() != 0) return;
    commands_kit_register_strings();
    for (size_t i = 0; i < sizeof tables / sizeof tables[0]; i++) cr_assert_eq(command_register(tables[i]), 0);
}

static void on_fatal(void *arg, const struct error *error)
{
    (void)arg;
    cr_assert_fail("%s", error->text);
}

static void on_wake(void *arg) { (void)arg; }

static void on_done(void *arg, struct request *request)
{
    struct node *node = arg;

    cr_assert_null(node->done);
    node->done = request;
}

static enum execute_action on_propose(void *arg, struct call *call, const struct store_key *key)
{
    struct node *node = arg;
    struct request *request = NULL;
    enum execute_action way = submit_queue_propose(node->queue, call, key, &request);

    cr_assert_neq(way, EXECUTE_HOLD);
    if (request != NULL && request->done) on_done(node, request);
    return way;
}

static int recover(struct node *node, struct disk_sim *sim, struct error *error)
{
    struct wal_node_settings settings = {.dir = scratch_dir(),
                                         .disk = disk_sim_disk(sim),
                                         .node_id = "unit",
                                         .n_groups = NODE_PARTITIONS,
                                         .sync = WAL_SYNC_INTERVAL,
                                         .interval_ms = 10,
                                         .segment_bytes = NODE_SEGMENT_BYTES,
                                         .snapshot_memory_bytes = 1 << 20,
                                         .fatal = on_fatal};
    int rc = wal_node_open(&settings, node->store, &node->wal_node, error);

    return rc == 0 ? wal_node_recover(node->wal_node, error) : rc;
}

int node_start(struct node *node, struct disk_sim *sim, struct error *error)
{
    const struct store_settings settings = {.n_partitions = NODE_PARTITIONS, .inline_max = 1024, .hash_seed = 1};
    int rc;

    register_commands();
    memset(node, 0, sizeof *node);
    node->store = store_kit_open("s3fifo", &settings, NULL);
    cr_assert_not_null(node->store);
    rc = recover(node, sim, error);
    if (rc != 0) {
        wal_node_close(node->wal_node);
        store_close(node->store);
        return rc;
    }
    const struct submit_queue_hooks hooks = {.wake = on_wake, .done = on_done, .arg = node};

    cr_assert_eq(executor_open(&node->executor, node->store, error), 0);
    node->queue = submit_queue_open(node->wal_node, &node->executor, &hooks, error);
    cr_assert_not_null(node->queue);
    node->executor.hooks = (struct execute_hooks){.propose = on_propose, .arg = node};
    session_init(&node->session, 1);
    node->session.authenticated = true;
    return 0;
}

void node_stop(struct node *node)
{
    wal_node_stop(node->wal_node);
    session_close(&node->session);
    submit_queue_close(node->queue);
    executor_close(&node->executor);
    wal_node_close(node->wal_node);
    store_close(node->store);
    reply_free(&node->reply);
}

/* ---- commands ------------------------------------------------------------------------------------ */

const char *node_say(struct node *node, const char *line)
{
    char text[1024];
    struct loom_slice argv[64];
    size_t n = strlen(line);
    uint64_t now_ms = clock_unix_ms();

    cr_assert_lt(n, sizeof text);
    memcpy(text, line, n);
    int argc = inline_split(text, n, argv);

    cr_assert(argc > 0 && argc <= 64, "%s", line);
    const struct execute_item item = {(uint32_t)argc, argv, NULL};

    reply_begin(&node->reply, 2, 0);
    execute_batch(&node->executor, &node->session, &node->reply, &item, 1, now_ms);
    /* The WAL's writer thread completes a write, and SCAN needs one round for each group. */
    while (node->queue->n_in_flight > 0) {
        submit_queue_flush_all(node->queue, now_ms);
        submit_queue_run(node->queue);
        if (node->queue->n_in_flight > 0) usleep(50);
    }
    if (node->done != NULL) {
        request_reply(node->done, &node->reply);
        request_free(node->done);
        node->done = NULL;
    }
    size_t bytes = reply_waiting(&node->reply);

    cr_assert(bytes > 0 && bytes < sizeof node->text, "%s: %zu bytes", line, bytes);
    memcpy(node->text, node->reply.at + node->reply.start, bytes);
    node->text[bytes] = '\0';
    return node->text;
}

void node_save(struct node *node)
{
    struct error error = {0};

    cr_assert_eq(wal_node_snapshot_start(node->wal_node, &error), 0, "%s", error.text);
    cr_assert_eq(wal_node_snapshot_wait(node->wal_node, 30000, &error), 0, "%s", error.text);
}

struct capture {
    struct node *node;
    struct partition *partition;
    uint64_t sum;
};

static void add_entry(void *arg, loom_entry *e)
{
    struct capture *capture = arg;
    struct value_view view;
    uint64_t more[4] = {store_db_logical(capture->node->store, loom_entry_db(e)), loom_entry_expires_ms(e)};

    if (entry_expired(e, clock_unix_ms())) return;
    cr_assert_eq(value_read(capture->partition, e, &view), 0);
    more[2] = hash_key(loom_entry_key(e), e->key_bytes, 0, 1);
    more[3] = hash_key(view.at, view.bytes, 0, 2);
    value_release(&view);
    capture->sum += hash_key((const char *)more, sizeof more, 0, 3);
}

uint64_t describe_node(struct node *node)
{
    struct capture capture = {.node = node};

    for (uint32_t i = 0; i < NODE_PARTITIONS; i++) {
        struct partition *p = store_partition(node->store, i);
        uint64_t cursor = 0;

        capture.partition = p;
        partition_lock(p, clock_unix_ms());
        do cursor = partition_scan(p, -1, cursor, add_entry, &capture);
        while (cursor != 0);
        partition_unlock(p);
    }
    cr_assert(store_kit_verify(node->store));
    return capture.sum;
}
