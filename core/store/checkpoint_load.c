/* checkpoint_load.c - the records of a checkpoint into an empty store, in bulk.  Not: commands,
 * victims, the log.
 *
 * Records are taken in batches: parsed, hashed and prefetched together, so that their cache misses
 * overlap, then inserted under one hold of the lock per run of records of the same partition. */
#include <string.h>

#include "core/base/blob.h"
#include "core/base/clock.h"
#include "core/store/checkpoint_record.h"
#include "core/store/store_private.h"

#define BATCH 32

struct loaded {
    struct store_key key;
    struct loom_value value;
    size_t offset; /* of its record */
};

struct load {
    struct store *store;
    struct slice records;
    size_t offset;      /* of the next record to be parsed */
    uint64_t n, n_done; /* records there should be; that are inserted */
    uint64_t now_ms;
    int (*other)(void *arg, struct slice bytes, struct error *error);
    void *arg;
    struct error *error;
    uint32_t n_batch;
    struct loaded batch[BATCH];
};

static int load_corrupt(const struct load *l, uint64_t i, size_t offset, const char *why)
{
    return error_set(l->error, LOOM_E_CORRUPT, "record %llu of %llu, at byte %zu of %zu: %s",
                     (unsigned long long)i + 1, (unsigned long long)l->n, offset, l->records.bytes,
                     why);
}

static int no_memory(const struct load *l, const struct loaded *one, uint64_t i)
{
    return error_set(l->error, LOOM_E_NOMEM,
                     "no memory for record %llu of %llu (a key of %u bytes, a value of %llu)",
                     (unsigned long long)i + 1, (unsigned long long)l->n, one->key.key.bytes,
                     (unsigned long long)one->value.bytes);
}

/* load_prepare - how this store keeps such a value. */
static int load_prepare(struct load *l, const struct checkpoint_record *record, struct loaded *one)
{
    one->value = (struct loom_value){.at = record->value.at,
                                     .bytes = record->value.bytes,
                                     .type = record->kind,
                                     .expires_ms = record->expires_ms};
    store_key_make(l->store, record->key, record->db, &one->key);
    store_prefetch(&one->key, 0);
    if (record->value.bytes <= l->store->inline_max) return 0;
    struct loom_blob *blob = blob_new(record->value.bytes);

    if (blob == NULL) return LOOM_E_NOMEM;
    memcpy(loom_blob_at(blob), record->value.at, record->value.bytes);
    one->value.at = loom_blob_at(blob);
    one->value.blob = blob;
    return 0;
}

/* take_others - those that come next and are not of entries; only between batches. */
static int take_others(struct load *l)
{
    const char *why = NULL;
    struct slice other;
    size_t bytes;
    int rc = 0;

    while (l->n_done < l->n && rc == 0 &&
           checkpoint_other_parse(slice_of(l->records.at + l->offset, l->records.bytes - l->offset),
                                  &other, &bytes, &why)) {
        if (why == NULL && l->other == NULL) why = "its kind is not known here";
        if (why != NULL) return load_corrupt(l, l->n_done, l->offset, why);
        rc = l->other(l->arg, other, l->error);
        l->offset += bytes;
        l->n_done++;
    }
    return rc;
}

static int parse_batch(struct load *l)
{
    while (l->n_batch < BATCH && l->n_done + l->n_batch < l->n) {
        struct loaded *one = &l->batch[l->n_batch];
        uint64_t i = l->n_done + l->n_batch;
        struct slice in = slice_of(l->records.at + l->offset, l->records.bytes - l->offset);
        struct checkpoint_record record;
        size_t bytes;
        const char *why;

        if (in.bytes > 0 && (uint8_t)in.at[0] == CHECKPOINT_OTHER) return 0;
        why = checkpoint_record_parse(in, &record, &bytes);
        if (why != NULL) return load_corrupt(l, i, l->offset, why);
        if (load_prepare(l, &record, one) != 0) return no_memory(l, one, i);
        one->offset = l->offset;
        l->offset += bytes;
        l->n_batch++;
    }
    return 0;
}

static int insert_one(struct load *l, const struct loaded *one, uint64_t i)
{
    struct partition *p = one->key.partition;
    loom_entry *e;

    if (p->storage_ops->find(p->storage, &one->key.key) != NULL)
        return load_corrupt(l, i, one->offset, "its key was there before");
    if (partition_install(&one->key, NULL, &one->value, ROOM_BORROW, &e) != 0)
        return no_memory(l, one, i);
    value_account(p, e, 1);
    return 0;
}

static int insert_batch(struct load *l)
{
    struct partition *held = NULL;
    int rc = 0;

    for (uint32_t k = 0; k < l->n_batch && rc == 0; k++) {
        struct partition *p = l->batch[k].key.partition;

        if (p != held) {
            if (held != NULL) partition_unlock(held);
            partition_lock(p, l->now_ms);
            held = p;
        }
        rc = insert_one(l, &l->batch[k], l->n_done + k);
    }
    if (held != NULL) partition_unlock(held);
    return rc;
}

static void drop_batch(struct load *l)
{
    for (uint32_t k = 0; k < l->n_batch; k++) loom_blob_drop(l->batch[k].value.blob);
    l->n_done += l->n_batch;
    l->n_batch = 0;
}

int checkpoint_load(struct store *store, struct slice records, uint64_t n,
                    int (*other)(void *arg, struct slice bytes, struct error *error), void *arg,
                    struct error *error)
{
    struct load l = {.store = store,
                     .records = records,
                     .n = n,
                     .now_ms = clock_unix_ms(),
                     .other = other,
                     .arg = arg,
                     .error = error};
    int rc = 0;

    while (rc == 0 && l.n_done < n) {
        rc = take_others(&l);
        if (rc == 0) rc = parse_batch(&l);
        if (rc == 0) rc = insert_batch(&l);
        drop_batch(&l);
    }
    if (rc == 0 && l.offset < records.bytes)
        rc = load_corrupt(&l, n, l.offset, "it should not be there");
    return rc;
}
