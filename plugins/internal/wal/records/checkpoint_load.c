/* This file loads the records of a checkpoint into an empty store in bulk. Loading bypasses
 * commands and the WAL.
 *
 * Records are processed in batches. A batch is parsed, hashed and prefetched together, so that its
 * cache misses overlap. Consecutive records of the same partition are then inserted under one
 * acquisition of its lock. */
#include "plugins/internal/wal/records/checkpoint_load.h"

#include <string.h>

#include "core/base/blob.h"
#include "core/base/clock.h"
#include "core/store/extension.h"
#include "core/store/object.h"
#include "core/store/prefetch.h"
#include "plugins/internal/common/mem_limit_part.h"
#include "plugins/internal/wal/files/load_memory.h"
#include "plugins/internal/wal/records/checkpoint_record.h"
#include "plugins/internal/wal/records/load_eviction.h"
#include "plugins/internal/wal/records/missing_type.h"

#define BATCH 32
#define RECLAIM_ALLOCATIONS 1024u

struct loaded {
    struct store_key key;
    struct stored_value value;
    /* If chunk.data is not NULL, the record continues the key's existing object of this type. */
    struct loom_slice chunk;
    const struct loom_type *type;
    size_t offset; /* Offset of the record in the input. */
};

struct load {
    struct store *store;
    uint32_t first, n_partitions;
    struct loom_slice records;
    struct unpack rest; /* The records that have not been parsed yet. */
    uint64_t n, n_done; /* Number of records expected, and number processed so far. */
    uint64_t now_ms;
    int (*other)(void *arg, struct loom_slice bytes, struct error *error);
    void *arg;
    struct error *error;
    uint32_t n_batch;
    struct loaded batch[BATCH];
};

static size_t load_offset(const struct load *l) { return (size_t)(l->rest.at - l->records.data); }

static int load_corrupt(const struct load *l, uint64_t i, size_t offset, const char *why)
{
    return error_set(
        l->error, LOOM_E_CORRUPT, "invalid snapshot record %llu of %llu, at byte %zu of %zu: %s",
        (unsigned long long)i + 1, (unsigned long long)l->n, offset, l->records.len, why);
}

/* load_failed() sets the error for record i. rc is LOOM_E_NOMEM or the error of the data type's
 * decoder. */
static int load_failed(const struct load *l, const struct loaded *one, uint64_t i, int rc)
{
    if (rc != LOOM_E_NOMEM)
        return load_corrupt(l, i, one->offset, "the value is not valid for its data type");
    return error_set(l->error, rc,
                     "cannot load snapshot record %llu of %llu: out of memory (key of %u bytes, "
                     "value of %llu bytes)",
                     (unsigned long long)i + 1, (unsigned long long)l->n, one->key.key.bytes,
                     (unsigned long long)one->value.bytes);
}

/* The callers of object_load() have checked the memory for a record of ordinary density. */
#define ORDINARY_GROWTH 8u

static thread_local struct load_guard {
    const struct store *store;
    void *(*alloc)(struct loom_heap *heap, size_t bytes);
    uint64_t bytes, unchecked_bytes;
} load_guard;

static void *guarded_alloc(struct loom_heap *heap, size_t bytes)
{
    struct load_guard *g = &load_guard;

    g->bytes += bytes;
    bool fits = g->bytes <= g->unchecked_bytes || load_has_memory(bytes) ||
                store_can_load(g->store, g->bytes);

    return fits ? g->alloc(heap, bytes) : NULL;
}

int object_load(const struct store *store, struct object *object,
                int (*load)(void *object, struct loom_heap *heap, struct loom_slice record),
                struct loom_slice record)
{
    load_guard = (struct load_guard){store, object->heap.alloc, 0, ORDINARY_GROWTH * record.len};
    object->heap.alloc = guarded_alloc;
    int rc = load(object->data, &object->heap, record);

    object->heap.alloc = load_guard.alloc;
    return rc;
}

static int load_object(const struct store *store, const struct checkpoint_record *record,
                       struct stored_value *ret)
{
    struct object *object = object_new(record->type, 0);
    int rc = object != NULL ? object_load(store, object, record->type->decode, record->value)
                            : LOOM_E_NOMEM;

    if (rc != 0) {
        if (object != NULL) blob_drop(&object->blob);
        return rc;
    }
    object->generation = record->generation;
    object->ends_ms = record->ends_ms;
    object->key_expires_ms = record->key_expires_ms;
    object->charge = object->heap_bytes;
    load_note_object(record->ends_ms, record->key_expires_ms);
    /* If the object has an end time, record->expires_ms is the earlier of the two times. */
    uint64_t expires_ms = record->ends_ms != 0 ? record->key_expires_ms : record->expires_ms;

    *ret = (struct stored_value){
        .blob = &object->blob, .type = ENTRY_TYPE_OBJECT, .expires_ms = expires_ms};
    return 0;
}

/* load_prepare() converts a parsed record to the store's representation of its key and value, and
 * prefetches the key's index entry. */
static int load_prepare(struct load *l, const struct checkpoint_record *record, struct loaded *one)
{
    one->value = (struct stored_value){.at = record->value.data,
                                       .bytes = record->value.len,
                                       .type = record->kind,
                                       .expires_ms = record->expires_ms};
    store_key_make(l->store, record->key, record->db, &one->key);
    prefetch_bucket(&one->key);
    one->type = record->type;
    one->chunk = record->kind == CHECKPOINT_OBJECT_CHUNK ? record->value : slice_of(NULL, 0);
    if (record->kind == CHECKPOINT_OBJECT_CHUNK) return 0;
    if (record->kind == CHECKPOINT_OBJECT) return load_object(l->store, record, &one->value);
    if (record->kind == CHECKPOINT_PACKED) one->value.type = types_kind(record->type);
    if (record->value.len <= store_inline_max(l->store, one->value.type)) return 0;
    struct blob *blob = blob_new(record->value.len);

    if (blob == NULL) return LOOM_E_NOMEM;
    if (record->kind == CHECKPOINT_PACKED) blob_trim(blob);
    memcpy(blob_data(blob), record->value.data, record->value.len);
    one->value.at = blob_data(blob);
    one->value.blob = blob;
    return 0;
}

static int take_other(struct load *l)
{
    size_t offset = load_offset(l);
    struct loom_slice other;
    const char *why = checkpoint_other_parse(&l->rest, &other);

    if (why == NULL && l->other == NULL) why = "unknown record kind";
    if (why != NULL) return load_corrupt(l, l->n_done, offset, why);
    l->n_done++;
    return l->other(l->arg, other, l->error);
}

/* parse_batch() parses up to BATCH records into l->batch. A record that is not a key ends the
 * batch, and is passed to other() by the next call. */
static int parse_batch(struct load *l)
{
    for (; l->n_batch < BATCH && l->n_done + l->n_batch < l->n; l->n_batch++) {
        struct loaded *one = &l->batch[l->n_batch];
        uint64_t i = l->n_done + l->n_batch;
        struct checkpoint_record record;

        if (unpack_left(&l->rest) > 0 && (uint8_t)*l->rest.at == CHECKPOINT_OTHER)
            return l->n_batch == 0 ? take_other(l) : 0;
        one->offset = load_offset(l);
        const char *why = checkpoint_record_parse(&l->rest, &record);
        if (record.missing_type.len != 0)
            return missing_type_error(record.missing_type, record.missing_version, l->error);
        if (why != NULL) return load_corrupt(l, i, one->offset, why);
        int rc = load_prepare(l, &record, one);
        if (rc != 0) return load_failed(l, one, i, rc);
    }
    return 0;
}

static int insert_chunk(struct load *l, const struct loaded *one, uint64_t i, loom_entry *e)
{
    struct object *object;

    if (e == NULL && load_has_evicted()) return 0;
    if (e == NULL || entry_type(e) != ENTRY_TYPE_OBJECT || value_type(e) != one->type)
        return load_corrupt(l, i, one->offset, "the record continues a value that does not exist");
    if (object_own(&one->key, &e, &object) != 0) return load_failed(l, one, i, LOOM_E_NOMEM);
    int rc = object_load(l->store, object, object->type->decode, one->chunk);

    partition_settle(&one->key, object);
    if (rc == 0) object_schedule(one->key.partition, e, one->key.key.hash);
    return rc == 0 ? 0 : load_failed(l, one, i, rc);
}

static int insert_one(struct load *l, const struct loaded *one, uint64_t i)
{
    struct partition *p = one->key.partition;
    loom_entry *e = key_index_find(&p->keys, &one->key.key);

    if (one->chunk.data != NULL) return insert_chunk(l, one, i, e);
    if (e != NULL) return load_corrupt(l, i, one->offset, "duplicate key");
    if (partition_install(&one->key, NULL, &one->value, QUOTA_BORROW, &e) != 0)
        return load_failed(l, one, i, LOOM_E_NOMEM);
    value_account(p, e, 1);
    /* A client may be waiting for this key. */
    if (p->watches.n > 0) watch_bump(p, e, one->key.key.hash, false);
    return 0;
}

static int insert_batch(struct load *l)
{
    struct partition *held = NULL;
    int rc = 0;

    for (uint32_t k = 0; k < l->n_batch && rc == 0; k++) {
        struct partition *p = l->batch[k].key.partition;

        if (p->index - l->first >= l->n_partitions) {
            rc = misplaced_error(l->store, store_db_logical(l->store, l->batch[k].key.key.db),
                                 l->error);
            break;
        }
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
    for (uint32_t k = 0; k < l->n_batch; k++) blob_drop(l->batch[k].value.blob);
    l->n_done += l->n_batch;
    l->n_batch = 0;
}

int misplaced_error(const struct store *store, uint8_t db, struct error *error)
{
    bool is_sharded = !(store_unsharded(store) >> db & 1);

    return error_set(
        error, LOOM_E_CONFIG,
        "database sharding mismatch: the data of database %u were not written with "
        "[database.%u] sharded = %s. Set it to %s. To change it, first empty the database "
        "and run SAVE on every node",
        db, db, is_sharded ? "true" : "false", is_sharded ? "false" : "true");
}

bool load_find_memory(uint64_t bytes)
{
    while (!load_has_memory(bytes))
        if (!objects_reclaim(RECLAIM_ALLOCATIONS)) return false;
    return true;
}

bool store_can_load(const struct store *store, uint64_t bytes)
{
    if (load_has_memory(bytes)) return true;
    uint64_t max = store_max_memory(store), used = store_used_bytes(store) + bytes;
    /* Data that is about within its limit has its part of the process (core/server/sizing.h). */
    bool fits = used <= mem_limit_part(8) * 7 && used <= max + max / 8;

    return fits || load_find_memory(bytes);
}

int checkpoint_load(struct store *store, struct loom_slice records, uint64_t n,
                    int (*other)(void *arg, struct loom_slice bytes, struct error *error),
                    void *arg, struct error *error)
{
    return checkpoint_load_group(store, 0, store_n_partitions(store), records, n, other, arg,
                                 error);
}

int checkpoint_load_group(struct store *store, uint32_t first, uint32_t n_partitions,
                          struct loom_slice records, uint64_t n,
                          int (*other)(void *arg, struct loom_slice bytes, struct error *error),
                          void *arg, struct error *error)
{
    struct load l = {.store = store,
                     .first = first,
                     .n_partitions = n_partitions,
                     .records = records,
                     .rest = unpack_of(records),
                     .n = n,
                     .now_ms = clock_unix_ms(),
                     .other = other,
                     .arg = arg,
                     .error = error};
    int rc = 0;

    if (load_must_evict(records.len)) load_evict(l.now_ms);
    if (!store_can_load(store, records.len))
        return error_set(error, LOOM_E_NOMEM, "cannot load snapshot records: out of memory");
    while (rc == 0 && l.n_done < n) {
        rc = parse_batch(&l);
        if (rc == 0) rc = insert_batch(&l);
        drop_batch(&l);
        if (store_has_tier(store)) store_tier(store)->rebalance(store, l.now_ms);
        if (load_must_evict(0)) load_evict(l.now_ms);
    }
    if (rc == 0 && unpack_left(&l.rest) > 0)
        rc = load_corrupt(&l, n, load_offset(&l), "unexpected data after the last record");
    return rc;
}
