/* This file implements the test helpers that checkpoint_kit.h declares. */
#include "checkpoint_kit.h"

#include <criterion/criterion.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "core/base/hash.h"
#include "core/store/compact.h"
#include "plugins/internal/wal/records/checkpoint_load.h"

#define BUFFER_BYTES (400u << 10)

/* ---- captures -------------------------------------------------------------------------------- */

struct taking {
    struct store_image *capture;
    struct partition *p;
    struct store *store;
};

static uint8_t logical(const struct store *store, uint8_t physical)
{
    uint8_t db = 0;

    while (store_db(store, db) != physical) db++;
    return db;
}

static void take_each(void *arg, loom_entry *e)
{
    struct taking *t = arg;
    struct value_view view;
    uint64_t parts[4];

    cr_assert_eq(value_read(t->p, e, &view), 0);
    parts[0] = hash_key(loom_entry_key(e), e->key_bytes, logical(t->store, loom_entry_db(e)), 1);
    parts[1] = hash_key(view.at, view.bytes, entry_type(e), 2);
    parts[2] = loom_entry_expires_ms(e);
    parts[3] = view.bytes;
    value_release(&view);
    if (t->capture->n == t->capture->capacity) {
        t->capture->capacity = t->capture->capacity * 2 + 1024;
        t->capture->digests = realloc(t->capture->digests, t->capture->capacity * sizeof(uint64_t));
        cr_assert_not_null(t->capture->digests);
    }
    t->capture->digests[t->capture->n++] = hash_key(parts, sizeof parts, 0, 3);
}

static int by_value(const void *a, const void *b)
{
    uint64_t x = *(const uint64_t *)a, y = *(const uint64_t *)b;

    return x < y ? -1 : x > y;
}

void store_image_take(struct store *store, struct store_image *ret)
{
    size_t kept = 0;

    *ret = (struct store_image){0};
    for (uint32_t i = 0; i < store_n_partitions(store); i++) {
        struct taking t = {ret, store_partition(store, i), store};
        uint64_t cursor = 0;

        partition_lock(t.p, 0); /* at a time when nothing has expired */
        do cursor = partition_scan(t.p, -1, cursor, take_each, &t);
        while (cursor != 0);
        partition_unlock(t.p);
    }
    if (ret->n == 0) return;
    qsort(ret->digests, ret->n, sizeof(uint64_t), by_value);
    for (size_t i = 0; i < ret->n; i++) /* a scan may visit an entry twice */
        if (kept == 0 || ret->digests[kept - 1] != ret->digests[i]) ret->digests[kept++] = ret->digests[i];
    ret->n = kept;
}

bool store_image_equal(const struct store_image *a, const struct store_image *b)
{
    size_t missing = 0, extra = 0, i = 0, k = 0;

    while (i < a->n || k < b->n) {
        if (k == b->n || (i < a->n && a->digests[i] < b->digests[k])) missing++, i++;
        else if (i == a->n || b->digests[k] < a->digests[i]) extra++, k++;
        else i++, k++;
    }
    if (missing + extra > 0)
        fprintf(stderr, "of %zu: %zu are missing or other, %zu should not be there\n", a->n, missing, extra);
    return missing + extra == 0;
}

void store_image_free(struct store_image *capture)
{
    free(capture->digests);
    *capture = (struct store_image){0};
}

/* ---- workload -------------------------------------------------------------------------------- */

void workload_open(struct workload *w, struct store *store, uint32_t n_keys, uint64_t seed)
{
    *w = (struct workload){.store = store, .n_keys = n_keys, .now_ms = 1000000, .large = 400};
    random_seed(&w->random, seed);
    w->buffer = malloc(BUFFER_BYTES);
    cr_assert_not_null(w->buffer);
}

void workload_close(struct workload *w) { free(w->buffer); }

static struct loom_slice some_value(struct workload *w)
{
    uint64_t dice = random_below(&w->random, 1000), bytes = random_below(&w->random, 120);
    uint32_t seed = (uint32_t)random_next(&w->random);

    if (dice < 100) bytes = random_below(&w->random, 3000);
    if (dice < 10) bytes = 15000 + random_below(&w->random, 30000);
    if (w->large != 0 && random_below(&w->random, w->large) == 0) bytes = 65000 + random_below(&w->random, 240000);
    for (uint64_t i = 0; i < bytes; i++) w->buffer[i] = (char)(seed + (i >> 3) * (seed | 1));
    return slice_of(w->buffer, bytes);
}

static void some_key(struct workload *w, char *name, struct store_key *ret)
{
    uint32_t i = (uint32_t)random_below(&w->random, w->n_keys);
    int n = snprintf(name, 32, "key:%u", i);

    store_key_make(w->store, slice_of(name, (size_t)n), (uint8_t)(i % 3), ret);
}

static void check(const struct workload *w, int rc)
{
    cr_assert(rc == 0 || rc == LOOM_E_NOSPACE || (w->may_fail && rc == LOOM_E_NOMEM), "%d", rc);
}

static uint64_t some_expiry(struct workload *w)
{
    return random_below(&w->random, 3) ? 0 : w->now_ms + random_below(&w->random, 2000);
}

static void put(struct workload *w, const struct store_key *key)
{
    struct store_put what = {.value = some_value(w), .expires_ms = some_expiry(w)};

    what.old = partition_find(key, STORE_WRITE);
    what.keep_expiry = random_below(&w->random, 2);
    check(w, partition_put(key, &what, NULL));
}

static void edit(struct workload *w, const struct store_key *key)
{
    loom_entry *e = partition_find(key, STORE_WRITE);
    uint64_t was = e != NULL ? value_bytes(e) : 0;
    uint64_t bytes = random_below(&w->random, 3) ? was + random_below(&w->random, 40) : was / 2;
    char *at;

    if (bytes == 0) bytes = 1;
    int rc = partition_edit(key, e, bytes, &at);

    check(w, rc);
    if (rc != 0) return;
    at[0] ^= (char)random_next(&w->random);
    at[bytes / 2] ^= (char)random_next(&w->random);
    at[bytes - 1] ^= (char)random_next(&w->random);
}

/* move_value - as RENAME does it: the value (its blob, if it is one) under the other name. */
static void move_value(struct workload *w, const struct store_key *from, const struct store_key *to)
{
    loom_entry *e = partition_find(from, STORE_PEEK);
    struct value_view view;

    if (e == NULL || value_read(from->partition, e, &view) != 0) return;
    struct blob *blob = view.blob != NULL ? blob_hold(view.blob) : NULL;
    char *copy = blob == NULL ? malloc(view.bytes + 1) : NULL;
    struct store_put what = {.value = {blob != NULL ? view.at : copy, view.bytes},
                             .blob = blob,
                             .expires_ms = loom_entry_expires_ms(e),
                             .borrow = true};

    if (copy != NULL) memcpy(copy, view.at, view.bytes);
    value_release(&view);
    partition_remove(from, e);
    what.old = partition_find(to, STORE_PEEK);
    check(w, partition_put(to, &what, NULL));
    free(copy);
    blob_drop(blob);
}

static void rename_some(struct workload *w)
{
    char a[32], b[32];
    struct store_key from, to;
    struct partition_set both = {{0}};

    some_key(w, a, &from);
    some_key(w, b, &to);
    partition_set_add(&both, from.partition->index);
    partition_set_add(&both, to.partition->index);
    partition_set_lock(&both, w->store, w->now_ms);
    move_value(w, &from, &to);
    partition_set_unlock(&both, w->store);
}

static void swap_some(struct workload *w)
{
    struct partition_set all = {{0}};

    partition_set_all(&all, w->store);
    partition_set_lock(&all, w->store, w->now_ms);
    store_swap_dbs(w->store, 1, (uint8_t)(4 + random_below(&w->random, 3)));
    partition_set_unlock(&all, w->store);
}

void workload_step(struct workload *w)
{
    uint64_t dice = random_below(&w->random, 1000);
    char name[32];
    struct store_key key;
    loom_entry *e;

    if (dice < 15) w->now_ms += random_below(&w->random, 100);
    if (dice < 3) swap_some(w);
    if (dice >= 3 && dice < 10) store_tick(w->store, (uint32_t)(dice % store_n_partitions(w->store)), w->now_ms, 200);
    if (dice >= 10 && dice < 60) rename_some(w);
    if (dice < 60) return;
    some_key(w, name, &key);
    partition_lock(key.partition, w->now_ms);
    if (dice < 150) partition_find(&key, STORE_READ);
    else if (dice < 550) put(w, &key);
    else if (dice < 700) edit(w, &key);
    else if ((e = partition_find(&key, STORE_PEEK)) == NULL) put(w, &key);
    else if (dice < 850) check(w, partition_expire(&key, e, some_expiry(w), NULL));
    else partition_remove(&key, e);
    partition_unlock(key.partition);
    store_finish_write(w->store, w->now_ms);
}

void workload_clear(struct workload *w, int db)
{
    struct partition_set all = {{0}};

    partition_set_all(&all, w->store);
    partition_set_lock(&all, w->store, w->now_ms);
    for (uint32_t i = 0; i < store_n_partitions(w->store); i++) partition_clear(store_partition(w->store, i), db);
    partition_set_unlock(&all, w->store);
}

int workload_put(struct workload *w, const char *name, struct loom_slice value, uint64_t expires_ms)
{
    struct store_key key;

    store_key_make(w->store, slice_of(name, strlen(name)), 0, &key);
    partition_lock(key.partition, w->now_ms);
    struct store_put what = {.value = value, .expires_ms = expires_ms, .old = partition_find(&key, STORE_PEEK)};
    int rc = partition_put(&key, &what, NULL);

    partition_unlock(key.partition);
    store_finish_write(w->store, w->now_ms);
    return rc;
}

/* ---- cuts ------------------------------------------------------------------------------------ */

void checkpoint_run_begin(struct checkpoint_run *run, struct store *store)
{
    *run = (struct checkpoint_run){.store = store};
    cr_assert_leq(store_n_partitions(store), CHECKPOINT_KIT_PARTITIONS);
    cr_assert_eq(checkpoint_begin(store), 0);
}

int checkpoint_run_step(struct checkpoint_run *run, struct random *random, size_t max_bytes, uint32_t budget_us)
{
    uint32_t n = store_n_partitions(run->store), i = (uint32_t)random_below(random, n);

    if (run->n_done == n) return 0;
    while (run->done[i]) i = (i + 1) % n;
    int rc = checkpoint_step(run->store, i, &run->of[i], max_bytes, budget_us, 1000000);

    if (rc == 0) {
        run->done[i] = true;
        run->n_done++;
    }
    return rc < 0 ? rc : run->n_done < n;
}

static void load_and_compare(struct checkpoint_run *run, const struct store_image *before)
{
    struct store_settings settings = {.n_partitions = 2, .inline_max = 4096};
    struct store *other = store_kit_open("sieve", &settings, NULL);
    struct error error = {0};
    struct store_image after;
    uint64_t n = 0;

    for (uint32_t i = 0; i < store_n_partitions(run->store); i++) {
        struct loom_slice records = {run->of[i].at, run->of[i].bytes};

        cr_assert_eq(checkpoint_load(other, records, run->of[i].n, NULL, NULL, &error), 0, "%s", error.text);
        n += run->of[i].n;
    }
    store_image_take(other, &after);
    cr_assert(store_image_equal(before, &after));
    cr_assert_eq(n, before->n);
    cr_assert(store_kit_verify(other));
    store_image_free(&after);
    store_close(other);
}

void checkpoint_run_end(struct checkpoint_run *run, const struct store_image *before)
{
    if (before != NULL) load_and_compare(run, before);
    checkpoint_end(run->store);
    for (uint32_t i = 0; i < CHECKPOINT_KIT_PARTITIONS; i++) checkpoint_records_free(&run->of[i]);
}
