/* This file tests that checkpoint_load() validates every byte and leaves a valid store for any input. */
#include <criterion/criterion.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "checkpoint_kit.h"
#include "core/base/mem.h"
#include "core/base/mem_limit.h"
#include "plugins/internal/wal/records/checkpoint_load.h"
#include "plugins/internal/wal/records/checkpoint_record.h"

static struct store *empty(void)
{
    struct store_settings settings = {.n_partitions = 2, .inline_max = 4096};
    struct store *store = store_kit_open("s3fifo", &settings, NULL);

    cr_assert_not_null(store);
    return store;
}

/* load - into an empty store, from a block of exactly that size, so that ASan sees an over-read. */
static int load(const void *at, size_t bytes, uint64_t n, struct error *ret_error)
{
    struct store *store = empty();
    char *exact = malloc(bytes ? bytes : 1);

    memcpy(exact, at, bytes);
    *ret_error = (struct error){0};
    int rc = checkpoint_load(store, slice_of(exact, bytes), n, NULL, NULL, ret_error);

    free(exact);
    cr_assert(store_kit_verify(store));
    store_close(store);
    return rc;
}

static void refused(const void *at, size_t bytes, uint64_t n, const char *why)
{
    struct error error;

    cr_assert_eq(load(at, bytes, n, &error), LOOM_E_CORRUPT, "accepted, should be: %s", why);
    cr_assert_not_null(strstr(error.text, why), "\"%s\" does not say: %s", error.text, why);
    cr_assert_eq(strncmp(error.text, "invalid snapshot record ", 24), 0, "%s", error.text);
}

#define REFUSED(bytes, n, why) refused(bytes, sizeof(bytes) - 1, n, why)
#define GOOD "\0\0\0\1\1kv"

Test(checkpoint_load, refuses_what_is_no_record)
{
    struct error error;

    cr_assert_eq(load(GOOD, 7, 1, &error), 0, "%s", error.text);
    cr_assert_eq(load("", 0, 0, &error), 0);
    REFUSED("", 1, "record 1 of 1, at byte 0 of 0: the record is truncated");
    REFUSED(GOOD, 0, "unexpected data after the last record");
    REFUSED(GOOD, 2, "record 2 of 2, at byte 7 of 7: the record is truncated");
    REFUSED(GOOD "x", 1, "record 2 of 1, at byte 7 of 8: unexpected data after the last record");
    REFUSED("\5\0\0\1\1kv", 1, "kind");
    REFUSED("\0\2\0\1\1kv", 1, "flags");
    REFUSED("\0\0\x10\1\1kv", 1, "database");
    REFUSED("\0\0\0\x81\0\1kv", 1, "key length is invalid");                 /* longer than it need be */
    REFUSED("\0\0\0\x80\x80\x04\1kv", 1, "key length is invalid");           /* 65536 */
    REFUSED("\0\0\0\x81\x80\x80\x80\x80\x01kv", 1, "key length is invalid"); /* six bytes */
    REFUSED("\0\0\0\1\x81\x80\x80\x80\x02kv", 1, "value length is invalid"); /* 512 MiB and 1 */
    REFUSED("\0\0\0\1\xff\xff\xff\xff\xff", 1, "value length is invalid");
    REFUSED("\0\0\0\1\x80\x80\x80\x80\x02kv", 1, "truncated"); /* 512 MiB would be a length */
    REFUSED("\0\1\0\1\1\0\0\0\0\0\0\0\0kv", 1, "never");
    REFUSED("\0\1\0\1\1\1\0\0\0\0\0\0\0k", 1, "truncated");
    REFUSED("\1\0\0\1\4k\5\0\0\0", 1, "shorter than its header");
    REFUSED("\1\0\0\1\5k\5\0\0\0v", 1, "invalid uncompressed length");
    REFUSED("\1\0\0\1\5k\0\0\0\x30v", 1, "invalid uncompressed length");
    REFUSED(GOOD "\0\0\0\2\0kk" GOOD, 3, "record 3 of 3, at byte 14 of 21: duplicate key");
}

static struct checkpoint_records of_some_keys(uint32_t n_keys)
{
    struct store_settings settings = {
        .n_partitions = 1, .inline_max = 4096, .compress = STORE_COMPRESS_LZ4, .compress_min = 200};
    struct store *store = store_kit_open("lru", &settings, NULL);
    struct checkpoint_records records = {0};
    struct workload w;
    char name[32];

    workload_open(&w, store, n_keys, 5);
    for (uint32_t i = 0; i < n_keys; i++) {
        memset(w.buffer, 'v', 300);
        snprintf(name, sizeof name, "key:%u", i);
        cr_assert_eq(workload_put(&w, name, slice_of(w.buffer, i % 5 * 60), i % 2 ? 1234567 : 0), 0);
    }
    cr_assert_eq(checkpoint_begin(store), 0);
    while (checkpoint_step(store, 0, &records, 100000, 10000, 1) == 1) continue;
    cr_assert_eq(records.n, n_keys);
    workload_close(&w);
    store_close(store);
    return records;
}

Test(checkpoint_load, every_truncation_is_refused)
{
    struct checkpoint_records records = of_some_keys(40);
    struct error error;

    cr_assert_eq(load(records.at, records.bytes, 40, &error), 0, "%s", error.text);
    for (size_t bytes = 0; bytes < records.bytes; bytes++) refused(records.at, bytes, 40, "the record is truncated");
    for (uint64_t n = 0; n < 40; n++) refused(records.at, records.bytes, n, "unexpected data after the last record");
    checkpoint_records_free(&records);
}

/* A flipped bit of a key or value is another key or value; anywhere else there is a sentence, or
 * lengths that still add up.  Never anything worse. */
Test(checkpoint_load, SLOW_every_flipped_bit_is_survived)
{
    struct checkpoint_records records = of_some_keys(12);
    struct error error;
    int n_refused = 0;

    for (size_t bit = 0; bit < records.bytes * 8; bit++) {
        records.at[bit / 8] ^= (char)(1 << bit % 8);
        int rc = load(records.at, records.bytes, 12, &error);

        cr_assert(rc == 0 || rc == LOOM_E_CORRUPT || strstr(error.text, "missing data type") != NULL, "%d", rc);
        cr_assert_eq(rc != 0, error.text[0] != '\0');
        n_refused += rc != 0;
        records.at[bit / 8] ^= (char)(1 << bit % 8);
    }
    cr_assert_gt(n_refused, 12 * 4 * 8 / 2); /* most bits of the heads */
    checkpoint_records_free(&records);
}

Test(checkpoint_load, every_allocation_fails_once)
{
    struct checkpoint_records records = of_some_keys(40);
    static const char head[] = "\0\0\0\1\xa0\x9c\1k"; /* a value of 20000 bytes: a blob */
    size_t bytes = records.bytes + sizeof head - 1 + 20000;
    char *all = calloc(1, bytes);

    memcpy(all, records.at, records.bytes);
    memcpy(all + records.bytes, head, sizeof head - 1);
    for (uint64_t k = 1;; k++) {
        struct store *store = empty();
        struct error error = {0};

        mem_fail_at(k);
        int rc = checkpoint_load(store, slice_of(all, bytes), 41, NULL, NULL, &error);
        bool done = mem_count() < k;

        mem_fail_at(0);
        cr_assert_eq(rc, done ? 0 : LOOM_E_NOMEM, "allocation %lu: %d %s", k, rc, error.text);
        cr_assert(done || strstr(error.text, "cannot load snapshot record ") != NULL, "%s", error.text);
        cr_assert(store_kit_verify(store));
        store_close(store);
        cr_assert_eq(mem_used(MEM_BLOB), 0);
        cr_assert(!done || k > 40);
        if (done) break;
    }
    free(all);
    checkpoint_records_free(&records);
}

/* What is loaded is there for commands, sums, limits and the next checkpoint. */
Test(checkpoint_load, loaded_as_if_put)
{
    struct checkpoint_records records = of_some_keys(1000), again = {0};
    struct store_settings settings = {.n_partitions = 1, .inline_max = 4096, .max_items = 600};
    struct store *store = store_kit_open("s3fifo", &settings, NULL);
    struct partition_stats sum;
    struct error error;
    struct store_image loaded, second;

    cr_assert_eq(checkpoint_load(store, slice_of(records.at, records.bytes), 1000, NULL, NULL, &error), 0);
    store_stats(store, &sum);
    cr_assert_eq(sum.n_items, 1000); /* the limit is left to whoever settles */
    cr_assert_eq(sum.n_expiring, 500);
    cr_assert_gt(sum.packed_bytes, 0);
    cr_assert_gt(sum.raw_bytes, sum.packed_bytes);
    store_image_take(store, &loaded);
    cr_assert_eq(loaded.n, 1000);
    cr_assert_eq(checkpoint_begin(store), 0);
    store_rebalance(store, 1000); /* evicts, under the checkpoint */
    store_stats(store, &sum);
    cr_assert_eq(sum.n_items, 600);
    while (checkpoint_step(store, 0, &again, 100, 10000, 1) == 1) continue;
    cr_assert_eq(again.n, 1000);
    checkpoint_end(store);
    struct store *other = empty();

    cr_assert_eq(checkpoint_load(other, slice_of(again.at, again.bytes), 1000, NULL, NULL, &error), 0);
    store_image_take(other, &second);
    cr_assert(store_image_equal(&loaded, &second));
    cr_assert(store_kit_verify(store));
    store_image_free(&loaded);
    store_image_free(&second);
    checkpoint_records_free(&records);
    checkpoint_records_free(&again);
    store_close(other);
    store_close(store);
}

/* ---- records that are not of entries ----------------------------------------------------------- */

struct others {
    size_t n;
    char text[200];
};

static int on_other(void *arg, struct loom_slice bytes, struct error *error)
{
    struct others *others = arg;

    if (bytes.len == 3 && memcmp(bytes.data, "bad", 3) == 0) return error_set(error, LOOM_E_CORRUPT, "bad");
    others->n++;
    strncat(others->text, bytes.data, bytes.len);
    strcat(others->text, ";");
    return 0;
}

static int load_others(const struct checkpoint_records *all, struct others *others)
{
    const struct store_settings settings = {.n_partitions = 1, .inline_max = 512, .hash_seed = 1};
    struct error error = {0};
    struct store *store = store_kit_open("fifo", &settings, &error);
    int rc;

    memset(others, 0, sizeof *others);
    cr_assert_not_null(store, "%s", error.text);
    rc = checkpoint_load(store, slice_of(all->at, all->bytes), all->n, on_other, others, &error);
    cr_expect_eq(rc != 0, error.text[0] != 0);
    store_close(store);
    return rc;
}

static void add_entry(struct checkpoint_records *all, uint32_t i)
{
    char key[16];
    struct checkpoint_record record = {.kind = ENTRY_TYPE_STRING, .value = slice_of("v", 1)};

    snprintf(key, sizeof key, "k%u", i);
    record.key = slice_of(key, strlen(key));
    cr_assert_eq(checkpoint_records_reserve(all, checkpoint_record_bytes(&record)), 0);
    checkpoint_records_add(all, &record);
}

Test(checkpoint_load, what_is_not_of_an_entry_is_handed_on)
{
    struct checkpoint_records all = {0}, long_one = {0};
    struct others others;
    static char large[300000];

    checkpoint_records_other(&all, slice_of("a", 1), slice_of("bc", 2));
    for (uint32_t i = 0; i < 100; i++) {
        add_entry(&all, i);
        if (i % 31 == 0) checkpoint_records_other(&all, slice_of("", 0), slice_of("x", 1));
    }
    checkpoint_records_other(&all, slice_of("end", 3), slice_of("", 0));
    cr_expect_eq(load_others(&all, &others), 0);
    cr_expect_str_eq(others.text, "abc;x;x;x;x;end;");
    for (size_t n = 1; n < 4; n++) { /* the last one is cut off */
        all.bytes--;
        cr_expect_eq(load_others(&all, &others), LOOM_E_CORRUPT);
    }
    all.bytes += 3;
    checkpoint_records_other(&all, slice_of("bad", 3), slice_of("", 0));
    cr_expect_eq(load_others(&all, &others), LOOM_E_CORRUPT);
    checkpoint_records_free(&all);
    cr_assert_eq(checkpoint_records_other(&long_one, slice_of("h", 1), slice_of(large, sizeof large)), 0);
    cr_expect_eq(load_others(&long_one, &others), 0);
    cr_expect_eq(others.n, 1);
    checkpoint_records_free(&long_one);
}

Test(checkpoint_load, a_passing_shortage_does_not_stop_a_full_node)
{
    struct store *store = empty();

    store_set_limits(store, 700 << 20, 0);
    mem_limit_set(1000 << 20, 50 << 20);
    mem_charge(MEM_LOG, 1000 << 20);
    cr_expect(store_can_load(store, 700 << 20) && !store_can_load(store, 800 << 20));
    mem_charge(MEM_LOG, -(1000 << 20));
    store_close(store);
}
