/* This benchmark measures the cost of taking and loading a checkpoint. It uses only the store, on one thread, without a
 * server or a disk.
 *
 *   checkpoint PLUGINS_DIR ITEMS KEY_BYTES VALUE_BYTES POLICY
 *
 * It fills a store and overwrites the values in place, first without a checkpoint and then with a checkpoint that must
 * keep every pre-image. It then serializes the store and loads the records into a second store.
 */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "core/base/clock.h"
#include "core/plugin/registry.h"
#include "plugins/internal/wal/records/checkpoint.h"
#include "plugins/internal/wal/records/checkpoint_load.h"

static void die(const char *what)
{
    fprintf(stderr, "checkpoint: %s\n", what);
    exit(1);
}

static struct store *open_store(const char *path, const char *policy)
{
    static struct registry *registry;
    struct store_settings settings = {.n_partitions = 16, .inline_max = 16384};
    struct store_policy choice = {0};
    struct error error;
    struct store *store;

    if (registry == NULL && registry_create(path, &registry, &error) != 0) die(error.text);
    if (registry_find(registry, PLUGIN_EVICTION, policy, &choice.plugin, &error) != 0) die(error.text);
    store = store_open(&settings, &choice, &error);
    if (store == NULL) die(error.text);
    return store;
}

/* put_all - nanoseconds for one, in an order that is not that of memory. */
static double put_all(struct store *store, uint64_t items, int key_bytes, int value_bytes)
{
    char key[256], *value = malloc((size_t)value_bytes + 1);
    struct store_key k;

    memset(value, 'v', (size_t)value_bytes);
    memset(key, '0', sizeof key);
    uint64_t start_ns = clock_monotonic_ns();

    for (uint64_t i = 0; i < items; i++) {
        int n = snprintf(key, 24, "%020lu", i * 7919 % items);

        key[n] = '0';
        store_key_make(store, slice_of(key, (size_t)key_bytes), 0, &k);
        partition_lock(k.partition, 1);
        struct store_put put = {.value = slice_of(value, (size_t)value_bytes), .old = partition_find(&k, STORE_WRITE)};

        if (partition_put(&k, &put, NULL) != 0) die("out of memory");
        partition_unlock(k.partition);
    }
    free(value);
    return (double)(clock_monotonic_ns() - start_ns) / (double)items;
}

int main(int argc, char **argv)
{
    if (argc != 6) die("usage: checkpoint PLUGINS_FOLDER ITEMS KEY_BYTES (20 or more) VALUE_BYTES POLICY");
    uint64_t items = strtoull(argv[2], NULL, 10), bytes = 0, n = 0, load_ns = 0;
    int key_bytes = atoi(argv[3]), value_bytes = atoi(argv[4]);
    struct store *store = open_store(argv[1], argv[5]), *other = open_store(argv[1], argv[5]);
    struct checkpoint_records records = {0};
    struct checkpoint_stats stats;
    struct error error;

    if (key_bytes < 20 || key_bytes > 200) die("KEY_BYTES: 20 to 200");
    printf("insert %.0f ns\n", put_all(store, items, key_bytes, value_bytes));
    printf("overwrite %.0f ns, no checkpoint\n", put_all(store, items, key_bytes, value_bytes));
    if (checkpoint_attach(store) != 0 || checkpoint_begin(store) != 0) die("cut_begin");
    printf("overwrite %.0f ns, keeping each\n", put_all(store, items, key_bytes, value_bytes));
    checkpoint_end(store);
    while (!checkpoint_tidy(store, 1000, 1)) continue;
    if (checkpoint_begin(store) != 0) die("cut_begin");
    uint64_t start_ns = clock_monotonic_ns();

    for (uint32_t i = 0; i < store_n_partitions(store); i++) {
        for (int more = 1; more == 1;) {
            records.bytes = records.n = 0;
            more = checkpoint_step(store, i, &records, 256 << 10, 500, 1);
            if (more < 0) die("cut_step");
            bytes += records.bytes;
            n += records.n;
            uint64_t at_ns = clock_monotonic_ns();

            if (checkpoint_load(other, slice_of(records.at, records.bytes), records.n, NULL, NULL, &error) != 0)
                die(error.text);
            load_ns += clock_monotonic_ns() - at_ns;
        }
    }
    uint64_t cut_ns = clock_monotonic_ns() - start_ns - load_ns;

    if (n != items) die("records are missing");
    checkpoint_stats(store, &stats);
    printf("checkpoint %.2f M records/s, %.0f MB/s, longest hold %lu us\n", (double)n * 1e3 / (double)cut_ns,
           (double)bytes * 1e3 / (double)cut_ns, stats.lock_max_ns / 1000);
    printf("load %.2f M records/s, %.0f MB/s\n", (double)n * 1e3 / (double)load_ns,
           (double)bytes * 1e3 / (double)load_ns);
    checkpoint_records_free(&records);
    return 0;
}
