/* This fuzz target tests checkpoint_load() on a store with the real plugins. The first byte is the expected number of
 * records. Any input must load or produce an error message. A loaded store must have correct totals, and its checkpoint
 * must have the length of the input and load again. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "core/plugin/registry.h"
#include "core/store/policy.h"
#include "plugins/internal/wal/records/checkpoint.h"
#include "plugins/internal/wal/records/checkpoint_load.h"
#include "tests/kit/index_kit.h"

#define INPUT_MAX (64u << 10)

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

/* The plugins lie beside the programs of the tests. */
static void find_policy(struct store_policy *ret)
{
    struct registry *registry;
    struct error error;
    char path[4096 + 16];
    ssize_t n = readlink("/proc/self/exe", path, 4096);

    ASSERT(n > 0);
    path[n] = '\0';
    *strrchr(path, '/') = '\0';
    strcpy(strrchr(path, '/'), "/plugins");
    if (registry_create(path, &registry, &error) != 0 ||
        registry_find(registry, PLUGIN_EVICTION, "s3fifo", &ret->plugin, &error) != 0) {
        fprintf(stderr, "fuzz_checkpoint: %s\n", error.text);
        exit(1);
    }
}

static struct store *open_store(void)
{
    static struct store_policy choice;
    const struct store_settings settings = {.n_partitions = 1, .inline_max = 1024, .hash_seed = 1};
    struct error error;

    if (choice.plugin == NULL) find_policy(&choice);
    struct store *store = store_open(&settings, &choice, &error);

    ASSERT(store != NULL);
    return store;
}

static void cut_all(struct store *store, struct checkpoint_records *ret)
{
    int rc = checkpoint_attach(store);

    if (rc == 0) rc = checkpoint_begin(store);
    ASSERT(rc == 0);
    do rc = checkpoint_step(store, 0, ret, 1000, 1000000, 1);
    while (rc == 1);
    ASSERT(rc == 0);
    checkpoint_end(store);
}

static void check_round(struct store *store, uint64_t n, size_t bytes)
{
    struct checkpoint_records first = {0}, second = {0};
    struct error error = {0};
    struct store *other = open_store();

    cut_all(store, &first);
    ASSERT(first.n == n && first.bytes == bytes);
    ASSERT(checkpoint_load(other, slice_of(first.at, first.bytes), first.n, NULL, NULL, &error) == 0);
    cut_all(other, &second);
    ASSERT(second.n == n && second.bytes == bytes);
    checkpoint_records_free(&first);
    checkpoint_records_free(&second);
    store_close(other);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct error error = {0};

    if (size < 1 || size > INPUT_MAX) return 0;
    struct store *store = open_store();
    struct partition *p = store_partition(store, 0);
    int rc = checkpoint_load(store, slice_of(data + 1, size - 1), data[0], NULL, NULL, &error);

    ASSERT(rc == 0 || rc == LOOM_E_CORRUPT || rc == LOOM_E_CONFIG);
    ASSERT((rc != 0) == (error.text[0] != '\0'));
    if (rc == 0) ASSERT(p->stats.n_items == data[0]);
    for (uint32_t db = 0; db < STORE_DBS; db++) ASSERT(key_table_verify(p->keys.of[db], p->db_items[db]));
    ASSERT(p->shared.policy->ops.verify(p->shared.policy->self, p->stats.n_items));
    if (rc == 0) check_round(store, data[0], size - 1);
    store_close(store);
    return 0;
}
