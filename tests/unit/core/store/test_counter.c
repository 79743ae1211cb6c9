/* This file tests which accesses the countdowns of the access counter include. */
#include <criterion/criterion.h>

#include "core/store/counter.h"
#include "core/store/observer.h"
#include "tests/kit/store_kit.h"

static void on_counted(void *arg, struct partition *p, const struct index_key *key, enum access_kind kind)
{
    ((uint64_t *)arg)[kind]++;
    p->counted[kind][counter_bucket(key->hash)] = (struct access_bucket){counter_tag(key->hash), {10, 7}};
}

static void expect_countdowns(const struct store_key *key, enum access_kind kind, uint8_t owner, uint8_t others)
{
    const uint8_t *found = key->partition->counted[kind][counter_bucket(key->key.hash)].countdowns;

    cr_expect(found[COUNTDOWN_OWNER] == owner && found[COUNTDOWN_OTHERS] == others, "kind %d has %u and %u", kind,
              found[COUNTDOWN_OWNER], found[COUNTDOWN_OTHERS]);
}

Test(counter, countdowns_account_for_every_access_of_this_node)
{
    const struct store_settings settings = STORE_KIT_SETTINGS;
    struct store *store = store_kit_open("lru", &settings, NULL);
    struct store_put put = {.value = slice_of_text("value")};
    uint64_t n_calls[ACCESS_KINDS] = {0};
    const struct access_counter counter = {on_counted, n_calls};
    struct store_key key;

    store_set_counter(store, &counter);
    store_key_make(store, slice_of_text("key"), 0, &key);
    partition_lock(key.partition, 1000);
    partition_find(&key, STORE_READ);
    cr_assert_eq(partition_put(&key, &put, &put.old), 0);
    for (int i = 0; i < 25; i++) partition_find(&key, STORE_READ);
    for (int i = 0; i < 25; i++) partition_record_read(&key, false);
    key.partition->applies = true;
    cr_assert_eq(partition_put(&key, &put, &put.old), 0);
    key.partition->applies = false;
    partition_remove(&key, put.old);
    key.partition->counted[ACCESS_MISS][counter_bucket(key.key.hash)].owner++;
    partition_find(&key, STORE_READ);
    partition_unlock(key.partition);
    cr_expect_arr_eq(n_calls, ((uint64_t[]){3, 1, 1}), sizeof n_calls);
    expect_countdowns(&key, ACCESS_HIT, 6, 7);
    expect_countdowns(&key, ACCESS_MISS, 10, 6);
    expect_countdowns(&key, ACCESS_WRITE, 9, 7);

    store_set_counter(store, NULL);
    partition_lock(key.partition, 1000);
    for (int i = 0; i < 1000; i++) partition_find(&key, STORE_READ);
    partition_unlock(key.partition);
    cr_expect_eq(n_calls[ACCESS_MISS], 1);
    store_close(store);
}
