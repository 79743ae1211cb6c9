/* This file implements the test helpers that effects_kit.h declares. */
#include "tests/kit/effects_kit.h"

#include <string.h>

#include "core/store/object.h"
#include "core/store/store_private.h"
#include "plugins/internal/cluster/check/digest.h"
#include "plugins/internal/keyspace/keyspace.h"
#include "plugins/internal/scripting/script.h"
#include "plugins/internal/scripting/scripting.h"
#include "plugins/internal/sort/sort.h"
#include "plugins/internal/wal/records/redo.h"
#include "tests/kit/commands_kit.h"
#include "tests/kit/store_kit.h"

void effects_kit_register(void)
{
    static const struct command *const tables[] = {
        keyspace_key_commands,  keyspace_expire_commands, keyspace_scan_commands,
        keyspace_dump_commands, keyspace_object_commands, sort_commands,
        command_defs_eval,      command_defs_script,      command_defs_function};

    script_host = &scripting_host;
    for (size_t i = 0; i < sizeof tables / sizeof *tables; i++) ASSERT(command_register(tables[i]) == 0);
    commands_kit_register_all();
}

void effects_node_open(struct effects_node *node, struct store *store, uint64_t now_ms)
{
    ASSERT(store != NULL);
    *node = (struct effects_node){.store = store, .log.is_writable = true, .now_ms = now_ms};
    node->fx = (struct effects){.store = store, .log = &node->log, .n_partitions = store_n_partitions(store)};
    metadata_install(&node->metadata, node->store);
    store_set_logged(store);
    ASSERT(store_log_attach(&node->log, store, 0, store_n_partitions(store)) == 0);
    ASSERT(executor_open(&node->executor, store, &(struct error){0}) == 0);
    session_init(&node->session, 1);
    node->session.authenticated = true;
}

void effects_node_close(struct effects_node *node)
{
    effects_free(&node->fx);
    reply_free(&node->reply);
    session_close(&node->session);
    executor_close(&node->executor);
    store_log_detach(&node->log, node->store);
    metadata_clear(&node->metadata);
    store_close(node->store);
}

void effects_node_begin(struct effects_node *node)
{
    effects_reset(&node->fx);
    node->log.resolved = node->fx.number++;
    log_entry_begin(&node->fx, &(struct epochs){{EPOCH_OWN}});
}

struct loom_slice effects_node_seal(struct effects_node *node)
{
    log_entry_finish(&node->fx, node->now_ms, LOG_ENTRY_SPANS);
    ASSERT(!node->fx.has_failed);
    effects_drop_undo(&node->fx);
    return slice_of(node->fx.redo.at, node->fx.redo.bytes);
}

void effects_node_run(struct effects_node *node, uint32_t argc, const struct loom_slice *argv)
{
    struct call call = {.command = command_resolve(argc, argv),
                        .executor = &node->executor,
                        .store = node->store,
                        .session = &node->session,
                        .reply = &node->reply,
                        .argc = argc,
                        .argv = argv,
                        .now_ms = node->now_ms,
                        .n_partitions = store_n_partitions(node->store),
                        .detached = true};

    ASSERT(call.command != NULL);
    reply_begin(&node->reply, 2, 64u << 20);
    effects_current = &node->fx;
    execute_detached(&node->executor, &call, NULL);
    effects_current = NULL;
}

void effects_node_say(struct effects_node *node, const char *line)
{
    struct loom_slice argv[16];
    uint32_t argc = 0;

    for (size_t bytes; *line != '\0'; line += bytes + (line[bytes] == ' '))
        argv[argc++] = slice_of(line, bytes = strcspn(line, " "));
    effects_node_run(node, argc, argv);
}

int effects_node_roll_back(struct effects_node *node, const struct effects_position *to)
{
    struct partition_set all = {{0}};

    partition_set_all(&all, node->store);
    for (uint32_t i = 0; i < store_n_partitions(node->store); i++)
        partition_apply(store_partition(node->store, i), node->now_ms);
    int rc = effects_undo(&node->fx, to);

    partition_set_unlock(&all, node->store);
    if (rc != 0) return rc;
    effects_truncate(&node->fx, to);
    node->fx.has_failed = false;
    return 0;
}

int effects_node_apply(struct effects_node *node, struct loom_slice payload, uint32_t *ret_mismatches)
{
    struct log_entry entry;
    struct effect_record record = {0};
    struct redo redo = {node->store, &entry, .n_partitions = store_n_partitions(node->store)};
    bool is_same_key;
    int rc = log_entry_parse(payload, &entry, &(struct error){0});

    *ret_mismatches = 0;
    if (rc != 0) return rc;
    redo_begin(&redo);
    while (rc == 0 && (rc = log_entry_next(&entry.records, &record, &is_same_key)) == 1)
        rc = redo_apply(&redo, &record, is_same_key);
    redo_end(&redo);
    *ret_mismatches = redo.mismatches;
    return rc;
}

static void add_charge(void *sum, loom_entry *e)
{
    *(int64_t *)sum += (int64_t)entry_charge(e);
    if (entry_type(e) != ENTRY_TYPE_OBJECT) return;
    const struct object *object = object_of(e);

    ASSERT(object->charge == object->heap_bytes && object->heap.record_edit == NULL && object->key == NULL);
}

static void check_accounts(struct partition *p)
{
    uint64_t cursor = 0;
    int64_t sum = 0;

    do cursor = key_index_scan_tables(&p->keys, p->keys.live | p->keys.flushed, cursor, add_charge, &sum);
    while (cursor != 0);
    ASSERT(sum == p->entry_bytes);
}

uint64_t effects_kit_digest(struct store *store)
{
    struct digest_range ranges[DIGEST_RANGES] = {{0}};
    uint64_t sum = 0;

    ASSERT(store_kit_verify(store));
    for (uint32_t i = 0; i < store_n_partitions(store); i++) {
        struct partition *p = store_partition(store, i);

        check_accounts(p);
        ASSERT(digest_attach(p->store) == 0);
        digest_begin(p, 1);
        while (!digest_step(p, &(int64_t){INT32_MAX})) continue;
        ASSERT(digest_end(p, ranges));
    }
    for (uint32_t i = 0; i < DIGEST_RANGES; i++) sum += ranges[i].sum;
    return sum;
}

uint64_t effects_node_digest(struct effects_node *node) { return effects_kit_digest(node->store); }
