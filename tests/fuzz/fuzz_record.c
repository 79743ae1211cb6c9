/* This fuzz target tests applier_run() on logged stores with the real plugins. Any input must apply as a log entry or
 * produce an error message. The store must stay valid. A store with a different number of partitions must end up with
 * the same keys, as another node would. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "core/plugin/registry.h"
#include "core/store/logged.h"
#include "core/store/policy.h"
#include "plugins/admin/introspect.h"
#include "plugins/keyspace/keyspace.h"
#include "plugins/wal/replica/state/apply.h"
#include "plugins/wal/replica/state/node.h"
#include "tests/kit/commands_kit.h"

#define INPUT_MAX (16u << 10)
#define STAMP_MS 1700000000000ull

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static struct store_policy choice;

/* The plugins lie beside the programs of the tests. */
static void prepare(void)
{
    static const struct command *const tables[] = {
        keyspace_key_commands,    keyspace_expire_commands, keyspace_scan_commands,   keyspace_dump_commands,
        keyspace_object_commands, command_defs_blocking,    command_defs_transaction, introspect_commands,
    };
    struct registry *registry;
    struct error error;
    char path[4096 + 16];
    ssize_t n = readlink("/proc/self/exe", path, 4096);

    LOOM_ASSERT(n > 0);
    path[n] = '\0';
    *strrchr(path, '/') = '\0';
    strcpy(strrchr(path, '/'), "/plugins");
    if (registry_create(path, &registry, &error) != 0 ||
        registry_find(registry, PLUGIN_EVICTION, "s3fifo", &choice.plugin, &error) != 0) {
        fprintf(stderr, "fuzz_record: %s\n", error.text);
        exit(1);
    }
    commands_kit_register_strings();
    for (size_t i = 0; i < sizeof tables / sizeof tables[0]; i++) LOOM_ASSERT(command_register(tables[i]) == 0);
}

/* write_first - an entry of keys that the input may name: numbers, text, one that expires. */
static void write_first(struct record_buffer *b)
{
    for (uint8_t i = 0; i < 24; i++) {
        char name[2] = {(char)('a' + i % 8), 0}, value[24];
        const struct slice argv[] = {slice_of("SET", 3), slice_of(name, 1),
                                     slice_of(value, (size_t)snprintf(value, sizeof value, "%d", i)),
                                     slice_of("PXAT", 4), slice_of("1700000000001", 13)};

        record_command(b, i / 8, i % 8 == 7 ? 5 : 3, argv);
    }
}

struct node {
    struct store *store;
    struct applier *applier;
};

static void node_open(struct node *node, uint32_t n_partitions)
{
    const struct store_settings settings = {
        .n_partitions = n_partitions, .inline_max = 1024, .hash_seed = n_partitions};
    struct record_buffer first = {0};
    struct error error;
    uint64_t stamp_ms, n = 0;

    node->store = store_open(&settings, &choice, &error);
    LOOM_ASSERT(node->store != NULL);
    store_set_logged(node->store);
    node->applier = applier_open(node->store, &error);
    LOOM_ASSERT(node->applier != NULL);
    record_begin(&first, STAMP_MS);
    write_first(&first);
    LOOM_ASSERT(applier_run(node->applier, slice_of(first.at, first.bytes), &stamp_ms, &n, &error) == 0);
    LOOM_ASSERT(n == 24 && stamp_ms == STAMP_MS);
    record_free(&first);
}

/* node_items - how many keys, after a look at everything that holds them. */
static uint64_t node_items(struct node *node)
{
    uint64_t n = 0;

    for (uint32_t i = 0; i < store_n_partitions(node->store); i++) {
        struct partition *p = store_partition(node->store, i);

        LOOM_ASSERT(key_index_verify(&p->keys, p->stats.n_items));
        LOOM_ASSERT(p->policy->ops.verify(p->policy->self, p->stats.n_items));
        LOOM_ASSERT(arena_verify(&p->arena));
        n += p->stats.n_items;
    }
    return n;
}

static void node_close(struct node *node)
{
    applier_close(node->applier);
    store_close(node->store);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    static const uint32_t n_partitions[2] = {1, 8};
    struct node nodes[2];
    struct error errors[2] = {0};
    uint64_t items[2], n[2] = {0};
    int rc[2];

    if (size > INPUT_MAX) return 0;
    if (choice.plugin == NULL) prepare();
    for (int i = 0; i < 2; i++) {
        uint64_t stamp_ms;

        node_open(&nodes[i], n_partitions[i]);
        rc[i] = applier_run(nodes[i].applier, slice_of(data, size), &stamp_ms, &n[i], &errors[i]);
        items[i] = node_items(&nodes[i]);
        LOOM_ASSERT(rc[i] == 0 || rc[i] == LOOM_E_CORRUPT);
        LOOM_ASSERT((rc[i] != 0) == (errors[i].text[0] != '\0'));
        node_close(&nodes[i]);
    }
    LOOM_ASSERT(rc[0] == rc[1] && n[0] == n[1] && items[0] == items[1]);
    LOOM_ASSERT(strcmp(errors[0].text, errors[1].text) == 0);
    return 0;
}
