/* This header provides a logged store and applies writes to it as the log would. */
#ifndef TESTS_UNIT_CORE_STORE_LOGGED_KIT_H
#define TESTS_UNIT_CORE_STORE_LOGGED_KIT_H

#include <criterion/criterion.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "core/base/blob.h"
#include "core/store/logged.h"
#include "core/store/store_private.h"
#include "tests/kit/store_kit.h"

#define NOW_MS UINT64_C(1000000)
#define SIZE 900 /* of a value */

static inline struct store *open_logged(const char *policy, uint32_t n_partitions, uint64_t max_memory,
                                        uint64_t max_items)
{
    struct store_settings settings = {
        .n_partitions = n_partitions, .inline_max = 16384, .max_memory = max_memory, .max_items = max_items};
    struct store *store = store_kit_open(policy, &settings, NULL);

    cr_assert_not_null(store);
    cr_assert_not(store_logged(store));
    store_set_logged(store);
    cr_assert(store_logged(store));
    return store;
}

struct named_key {
    struct store_key key;
    char text[32];
};

static inline struct store_key *make(struct store *store, uint32_t i, uint8_t db, struct named_key *ret)
{
    int n = snprintf(ret->text, sizeof ret->text, "key:%u", i);

    store_key_make(store, slice_of(ret->text, (size_t)n), db, &ret->key);
    return &ret->key;
}

/* put - as the log says it. */
static inline void put_at(struct store *store, uint32_t i, uint8_t db, uint64_t bytes, uint64_t expires_ms,
                          uint64_t stamp_ms)
{
    static char zeros[70000];
    struct named_key named;
    struct store_key *key = make(store, i, db, &named);

    partition_apply(key->partition, stamp_ms);
    struct store_put put = {
        .value = slice_of(zeros, bytes), .expires_ms = expires_ms, .old = partition_find(key, STORE_WRITE)};

    cr_assert_eq(partition_put(key, &put, NULL), 0);
    partition_unlock(key->partition);
}

static inline void put(struct store *store, uint32_t i, uint64_t bytes) { put_at(store, i, 0, bytes, 0, NOW_MS); }

static inline loom_entry *peek(struct store *store, uint32_t i, uint8_t db)
{
    struct named_key named;
    struct store_key *key = make(store, i, db, &named);

    return key_index_find(&key->partition->keys, &key->key);
}

static inline struct partition_stats stats(const struct store *store)
{
    struct partition_stats sum;

    store_stats(store, &sum);
    return sum;
}

/* writer_begin() makes this thread the writer of the store's log. writer_end() commits its batch. */
static inline void writer_begin(struct store *store, struct effects *fx)
{
    *fx = (struct effects){
        .store = store, .log = &store->log, .number = store->log.resolved + 1, .n_partitions = store->n_partitions};
    effects_current = fx;
}

static inline void writer_end(struct effects *fx)
{
    effects_current = NULL;
    fx->log->resolved = fx->number;
    effects_free(fx);
}

#endif
