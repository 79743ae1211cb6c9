/* This file applies redo records to the store (see redo.h). */
#include "plugins/internal/wal/records/redo.h"

#include <inttypes.h>

#include "core/base/mem.h"
#include "core/command/call.h"
#include "core/command/command_api.h"
#include "core/store/compact.h"
#include "core/store/extension.h"
#include "core/store/logged.h"
#include "core/store/object.h"
#include "core/store/types.h"
#include "core/store/waiter.h"
#include "plugins/common/pack.h"
#include "plugins/internal/common/metadata.h"
#include "plugins/internal/common/packed_value.h"
#include "plugins/internal/wal/files/load_memory.h"
#include "plugins/internal/wal/records/checkpoint_load.h"
#include "plugins/internal/wal/records/load_eviction.h"
#include "plugins/internal/wal/records/missing_type.h"

/* ---- locks ----------------------------------------------------------------------------------- */

static bool spans(const struct redo *redo) { return redo->entry->flags & LOG_ENTRY_SPANS; }

static bool covers(const struct redo *redo, const struct partition *p)
{
    return p->index - redo->first_partition < redo->n_partitions;
}

static bool is_locked(const struct redo *redo, const struct partition *p)
{
    return spans(redo) ? covers(redo, p) : p == redo->locked;
}

static void finish_object(struct redo *redo)
{
    if (redo->object != NULL) partition_settle(&redo->key, redo->object);
    redo->object = NULL;
}

void redo_begin(struct redo *redo)
{
    for (uint32_t i = 0; spans(redo) && i < redo->n_partitions; i++)
        partition_apply(store_partition(redo->store, redo->first_partition + i),
                        redo->entry->timestamp_ms);
}

void redo_end(struct redo *redo)
{
    finish_object(redo);
    if (redo->locked != NULL) partition_unlock(redo->locked);
    for (uint32_t i = 0; spans(redo) && i < redo->n_partitions; i++)
        partition_unlock(store_partition(redo->store, redo->first_partition + i));
    store_finish_write(redo->store, redo->entry->timestamp_ms);
}

/* lock_key() makes redo->key the record's key, and locks its partition. */
static bool lock_key(struct redo *redo, const struct effect_record *record)
{
    store_key_make(redo->store, record->key, record->db, &redo->key);
    if (is_locked(redo, redo->key.partition)) return true;
    if (!covers(redo, redo->key.partition)) return false;
    if (redo->locked != NULL) partition_unlock(redo->locked);
    partition_apply(redo->locked = redo->key.partition, redo->entry->timestamp_ms);
    return true;
}

static int misplaced(struct redo *redo, uint8_t db)
{
    redo->misplaced_db = db;
    return LOOM_E_CONFIG;
}

/* check_same_slots() fails for a record that needs a key to have one slot in two databases. */
static int check_same_slots(struct redo *redo, uint8_t a, uint8_t b)
{
    uint32_t dbs = store_unsharded(redo->store) & (1u << a | 1u << b);

    return a == b || dbs == 0 ? 0 : misplaced(redo, (uint8_t)__builtin_ctz(dbs));
}

/* redo_mismatch() notes that the store does not have the state that a record expects. It returns
 * 0. */
static int redo_mismatch(struct redo *redo, const struct effect_record *record)
{
    redo->mismatches += effect_check(record->key);
    redo->mismatches += redo->mismatches == 0;
    return 0;
}

/* ---- whole values ---------------------------------------------------------------------------- */

static loom_entry *stored_entry(const struct store_key *key)
{
    return key_index_find(&key->partition->keys, &key->key);
}

static int put(struct redo *redo, const struct effect_record *record, struct store_put value)
{
    value.old = stored_entry(&redo->key);
    value.expires_ms = record->number;
    return value.value.len <= STORE_VALUE_MAX ? partition_put(&redo->key, &value, NULL)
                                              : LOOM_E_CORRUPT;
}

/* lose_value() handles a record that needs the value of e, which the storage tier cannot read. The
 * result is unreadable too, and is right in every other respect. Commands that need it fail, and so
 * do snapshots. The WAL therefore keeps the record until the value is replaced or recovered. */
static int lose_value(struct redo *redo, loom_entry *e, uint64_t bytes, uint64_t expires_ms)
{
    const struct stored_value lost = {.bytes = bytes,
                                      .type = call_is_string(e) ? ENTRY_TYPE_STRING
                                                                : entry_type_number(e),
                                      .expires_ms = expires_ms};

    return store_tier(redo->store)->lose(&redo->key, &lost);
}

/* lose_key() handles a record that needs a value which the load has evicted. The result is evicted
 * too. If its policy forbids that, the data do not fit. */
static int lose_key(struct redo *redo, const struct effect_record *record, bool expires)
{
    loom_entry *e = stored_entry(&redo->key);

    if (load_lose_key(record->db, record->key, expires) != 0) return LOOM_E_NOMEM;
    if (e != NULL) partition_remove(&redo->key, e);
    return 0;
}

/* A newer build of a third-party plugin writes the format of the entry's epoch, which this build
 * supports. Its version is therefore accepted, so that the plugin can be upgraded node by node. */
static int take_type(struct unpack *u, const struct loom_type **ret)
{
    struct loom_slice name = unpack_slice(u, unpack_u8(u));
    uint8_t version = unpack_u8(u);

    if (u->bad) return LOOM_E_CORRUPT;
    *ret = types_find_id(name);
    if (*ret == NULL) return LOOM_E_UNSUPPORTED;
    return version <= (*ret)->version || command_api_set_of_type(*ret) != EPOCH_OWN_SET
               ? 0
               : LOOM_E_UNSUPPORTED;
}

/* Epoch 0 means that the plugin was not active yet, so the host has only copied an existing value.
 * A bundled type has an epoch in the log if it was loaded as a third-party plugin. */
static bool supports_epoch(const struct loom_type *type, uint64_t epoch)
{
    uint8_t set = command_api_set_of_type(type);

    return epoch == 0 || set == EPOCH_OWN_SET ||
           (epoch >= epoch_set_at(set)->oldest && epoch <= epoch_set_at(set)->newest);
}

static int redo_epoch(struct redo *redo, const struct effect_record *record)
{
    struct unpack u = unpack_of(record->body);
    const struct loom_type *type;
    int rc = take_type(&u, &type);

    if (rc != 0) return rc;
    if (!supports_epoch(type, record->number)) return LOOM_E_UNSUPPORTED;
    uint8_t set = command_api_set_of_type(type);

    if (redo->epochs != NULL && set != EPOCH_OWN_SET)
        epochs_raise(redo->epochs, set, (uint8_t)record->number);
    return 0;
}

static int redo_packed(struct redo *redo, const struct effect_record *record)
{
    struct unpack u = unpack_of(record->body);
    const struct loom_type *type;
    int rc = take_type(&u, &type);

    if (rc != 0) return rc;
    if (!types_accept_packed(type, unpack_rest(&u))) return LOOM_E_CORRUPT;
    return put(redo, record,
               (struct store_put){.value = unpack_rest(&u), .kind = types_kind(type)});
}

static int redo_object(struct redo *redo, const struct effect_record *record)
{
    struct unpack u = unpack_of(record->body);
    const struct loom_type *type;
    int rc = take_type(&u, &type);

    if (rc != 0 || type->decode == NULL) return rc != 0 ? rc : LOOM_E_CORRUPT;
    struct object *object = object_new(type, redo->entry->timestamp_ms);

    if (object == NULL) return LOOM_E_NOMEM;
    object->ends_ms = unpack_u64(&u);
    object->key_expires_ms = object->ends_ms != 0 ? record->number : 0;
    load_note_object(object->ends_ms, record->number);
    do {
        struct loom_slice chunk = unpack_slice(&u, unpack_u32(&u));

        rc = u.bad ? LOOM_E_CORRUPT : object_load(redo->store, object, type->decode, chunk);
    } while (rc == 0 && unpack_left(&u) > 0);
    object->charge = object->heap_bytes;
    if (rc == 0)
        rc = put(
            redo, record,
            (struct store_put){.value = {"", 0}, .blob = &object->blob, .kind = ENTRY_TYPE_OBJECT});
    blob_drop(&object->blob);
    return rc;
}

static int redo_link(struct redo *redo, const struct effect_record *record)
{
    struct loom_slice body = record->body;
    struct store_key from;
    struct value_view view;

    if (body.len == 0 || body.len > 1 + STORE_KEY_MAX || (uint8_t)body.data[0] >= STORE_DBS)
        return LOOM_E_CORRUPT;
    store_key_make(redo->store, slice_of(body.data + 1, body.len - 1), (uint8_t)body.data[0],
                   &from);
    if (check_same_slots(redo, record->db, (uint8_t)body.data[0]) != 0) return LOOM_E_CONFIG;
    if (!covers(redo, from.partition)) return misplaced(redo, (uint8_t)body.data[0]);
    if (!is_locked(redo, from.partition)) return LOOM_E_CORRUPT;
    loom_entry *e = stored_entry(&from);

    if (e == NULL && load_has_evicted()) return lose_key(redo, record, record->number != 0);
    if (e == NULL || e == stored_entry(&redo->key)) return redo_mismatch(redo, record);
    int rc = value_read(from.partition, e, &view);

    if (rc == LOOM_E_IO) return lose_value(redo, e, value_bytes(e), record->number);
    if (rc != 0) return rc;
    /* The write may move e, or send its value to the storage tier. */
    if (view.blob == NULL && view.unpacked == NULL) {
        if ((view.unpacked = mem_alloc(MEM_BUFFER, view.bytes + 1)) == NULL) return LOOM_E_NOMEM;
        view.at = memcpy(view.unpacked, view.at, view.bytes);
    }
    rc = put(
        redo, record,
        (struct store_put){.value = {view.at, view.bytes},
                           .blob = view.blob != NULL ? blob_hold(view.blob) : NULL,
                           .kind = call_is_string(e) ? ENTRY_TYPE_STRING : entry_type_number(e)});
    blob_drop(view.blob);
    value_release(&view);
    return rc;
}

static int redo_named(struct redo *redo, const struct effect_record *record)
{
    const char *at = record->body.data;
    uint64_t i;

    if (!varint_take(&at, at + record->body.len, &i)) return LOOM_E_CORRUPT;
    if (i >= redo->n_named) return redo_mismatch(redo, record);
    struct blob *blob = redo->named[i];

    return put(redo, record,
               (struct store_put){.value = {blob_data(blob), blob->bytes}, .blob = blob});
}

static int redo_delete(struct redo *redo, const struct effect_record *record)
{
    struct partition *p = redo->key.partition;
    loom_entry *e = stored_entry(&redo->key);

    if (record->number == EFFECT_ABSENT) redo->creates_key = true;
    if (e == NULL) return 0;
    if (record->number == EFFECT_EVICTED) partition_evict(p, e, redo->key.key.hash);
    else if (record->number == EFFECT_EXPIRED) partition_remove_expired(p, e);
    else partition_remove(&redo->key, e);
    return 0;
}

/* ---- changes to values ----------------------------------------------------------------------- */

static int redo_delta(struct redo *redo, const struct effect_record *record)
{
    loom_entry *e = stored_entry(&redo->key);
    int rc = e != NULL ? partition_put_delta(&redo->key, e, record->body, record->number)
                       : LOOM_E_CORRUPT;

    if (rc == LOOM_E_IO) {
        struct unpack u = unpack_of(record->body);
        uint64_t bytes;

        unpack_slice(&u, EFFECT_CHECK_BYTES);
        if (u.bad || !varint_take(&u.at, u.end, &bytes) || bytes > STORE_VALUE_MAX)
            return LOOM_E_CORRUPT;
        return lose_value(redo, e, bytes, record->number);
    }
    return rc == LOOM_E_CORRUPT ? redo_mismatch(redo, record) : rc;
}

bool redo_runs(struct loom_slice runs, char *at, size_t bytes)
{
    const char *from = runs.data, *end = runs.data + runs.len;

    for (uint64_t i = 0, skip, n; from < end; from += n, i += n) {
        if (!varint_take(&from, end, &skip) || !varint_take(&from, end, &n) ||
            n > (size_t)(end - from) || skip > bytes - i || n > bytes - i - skip)
            return false;
        i += skip;
        if (at != NULL) memcpy(at + i, from, n);
    }
    return true;
}

static int redo_splice(struct redo *redo, const struct effect_record *record)
{
    struct unpack u = unpack_of(record->body);
    uint32_t check = unpack_u32(&u);
    uint64_t bytes = record->number;
    loom_entry *e = stored_entry(&redo->key);
    char *at;

    if (u.bad || bytes > STORE_VALUE_MAX || !redo_runs(unpack_rest(&u), NULL, bytes))
        return LOOM_E_CORRUPT;
    if (e != NULL && !call_is_string(e)) return redo_mismatch(redo, record);
    /* A record of a few bytes can create a large string. */
    if (redo->is_recovery && (e == NULL || bytes > 2 * entry_value(e).bytes) &&
        !load_has_memory(bytes))
        return LOOM_E_NOMEM;
    int rc = partition_edit(&redo->key, e, bytes, &at);

    if (rc == LOOM_E_IO) return lose_value(redo, e, bytes, loom_entry_expires_ms(e));
    if (rc != 0) return rc;
    redo_runs(unpack_rest(&u), at, bytes);
    if (bytes > EFFECT_SPLICE_CHECKED_BYTES) bytes = EFFECT_SPLICE_CHECKED_BYTES;
    return effect_check(slice_of(at, bytes)) == check ? 0 : redo_mismatch(redo, record);
}

static int redo_patch_end(struct redo *redo, const struct effect_record *record)
{
    loom_entry *e = stored_entry(&redo->key);

    if (record->body.len != EFFECT_CHECK_BYTES) return LOOM_E_CORRUPT;
    partition_end_at(e, record->number);
    load_note_object(record->number, redo->object->key_expires_ms);
    if (object_due_ms(redo->object) != 0)
        object_schedule(redo->key.partition, e, redo->key.key.hash);
    if (object_check(redo->object) == le_get(record->body.data, EFFECT_CHECK_BYTES)) return 0;
    return redo_mismatch(redo, record);
}

static int redo_patch(struct redo *redo, const struct effect_record *record)
{
    loom_entry *e = redo->object == NULL ? stored_entry(&redo->key) : NULL;
    struct object *object = redo->object;

    if (e != NULL && entry_type(e) == ENTRY_TYPE_OBJECT &&
        partition_change(&redo->key, &e, &object) != 0)
        return LOOM_E_NOMEM;
    if ((redo->object = object) == NULL) return redo_mismatch(redo, record);
    if (record->kind == EFFECT_PATCH_END) return redo_patch_end(redo, record);
    if (object->type->apply_edit == NULL) return redo_mismatch(redo, record);
    int rc = object_load(redo->store, object, object->type->apply_edit, record->body);

    return rc == 0 || rc == LOOM_E_NOMEM ? rc : redo_mismatch(redo, record);
}

static int redo_waiter(struct redo *redo, const struct effect_record *record)
{
    struct unpack u = unpack_of(record->body);
    struct waiter waiter = {.wait_id = record->number, .queue_id = unpack_u64(&u)};
    uint64_t timeout_ms = unpack_u64(&u);

    waiter.on_removal = unpack_u8(&u) != 0;
    if (u.bad || waiter.queue_id == 0 || waiter.wait_id == 0) return LOOM_E_CORRUPT;
    waiter.type = types_find(unpack_rest(&u));
    waiters_expect(redo->store);
    proxy_add(&waiter, &redo->key, timeout_ms);
    return 0;
}

/* changes_evicted() returns true if the record changes a value that the load has evicted. */
static bool changes_evicted(struct redo *redo, const struct effect_record *record)
{
    const uint32_t changes = 1u << EFFECT_DELTA | 1u << EFFECT_SPLICE | 1u << EFFECT_PATCH |
                             1u << EFFECT_PATCH_END | 1u << EFFECT_EXPIRY;
    bool creates_key = redo->creates_key;

    redo->creates_key = false;
    return load_has_evicted() && !creates_key && record->kind < 32 &&
           (changes >> record->kind & 1) && stored_entry(&redo->key) == NULL;
}

/* keeps_expiry() returns true if the key of such a record is as evictable afterward as before. */
static bool keeps_expiry(const struct effect_record *record)
{
    if (record->kind == EFFECT_SPLICE || record->kind == EFFECT_PATCH) return true;
    return record->number != 0 || (record->kind == EFFECT_PATCH_END &&
                                   !LOAD_RELAXED(load_eviction_current->has_ending_objects));
}

static int redo_keyed(struct redo *redo, const struct effect_record *record)
{
    loom_entry *e;

    if (changes_evicted(redo, record))
        return keeps_expiry(record) ? 0 : lose_key(redo, record, false);
    switch (record->kind) {
    case EFFECT_STRING: return put(redo, record, (struct store_put){.value = record->body});
    case EFFECT_PACKED: return redo_packed(redo, record);
    case EFFECT_OBJECT: return redo_object(redo, record);
    case EFFECT_DELTA: return redo_delta(redo, record);
    case EFFECT_SPLICE: return redo_splice(redo, record);
    case EFFECT_PATCH:
    case EFFECT_PATCH_END: return redo_patch(redo, record);
    case EFFECT_DELETE: return redo_delete(redo, record);
    /* The key is missing if it holds a new object that a later record stores. */
    case EFFECT_EXPIRY:
        return (e = stored_entry(&redo->key)) != NULL
                   ? partition_expire(&redo->key, e, record->number, NULL)
                   : 0;
    case EFFECT_LINK: return redo_link(redo, record);
    case EFFECT_NAMED: return redo_named(redo, record);
    case EFFECT_ELEMENTS_EXPIRED:
        METRIC_ADD(redo->key.partition->stats.expired_elements, record->number);
        return 0;
    case EFFECT_WAITER_ADD: return redo_waiter(redo, record);
    case EFFECT_WAITER_RETRY: proxy_clear_signal(&redo->key, record->number); return 0;
    case EFFECT_WAITER_REMOVE: proxy_remove(&redo->key, record->number); return 0;
    default: return LOOM_E_CORRUPT;
    }
}

/* ---- databases and metadata ------------------------------------------------------------------ */

static int redo_swap(struct redo *redo, const struct effect_record *record)
{
    if (!spans(redo) || redo->n_partitions != store_n_partitions(redo->store) ||
        record->number >= STORE_DBS)
        return LOOM_E_CORRUPT;
    if (check_same_slots(redo, record->db, (uint8_t)record->number) != 0) return LOOM_E_CONFIG;
    if (load_swap_dbs(record->db, (uint8_t)record->number) != 0) return LOOM_E_NOMEM;
    store_swap_dbs(redo->store, record->db, (uint8_t)record->number);
    return 0;
}

static int redo_flush(struct redo *redo, const struct effect_record *record)
{
    uint64_t width = HASH_SLOTS / store_n_partitions(redo->store);
    uint64_t first = (record->number >> 16) / width, n = (record->number & 0xffff) / width;
    bool is_outside_group =
        first < redo->first_partition || first + n > redo->first_partition + redo->n_partitions;

    if (!spans(redo) || n == 0 || is_outside_group) return LOOM_E_CORRUPT;
    store_flush(redo->store, (uint32_t)first, (uint32_t)n,
                record->db == EFFECT_ALL_DBS ? -1 : record->db, false);
    return 0;
}

static int redo_metadata(struct redo *redo, const struct effect_record *record)
{
    const struct partition *p =
        store_partition_of_slot(redo->store, (uint16_t)(record->number % HASH_SLOTS));

    if (!spans(redo) || !covers(redo, p) || p->metadata == NULL) return LOOM_E_CORRUPT;
    int rc = metadata_apply(p->metadata, record->body, record->kind == EFFECT_METADATA_ADD);

    return rc == 0 || rc == LOOM_E_NOMEM ? rc : redo_mismatch(redo, record);
}

/* ---- any record ------------------------------------------------------------------------------ */

static int redo_same_key(struct redo *redo, const struct effect_record *record)
{
    if (record->kind != EFFECT_PATCH && record->kind != EFFECT_PATCH_END) return LOOM_E_CORRUPT;
    if (redo->skips_keys) return 0;
    return redo->key.partition != NULL ? redo_keyed(redo, record) : redo_mismatch(redo, record);
}

int redo_apply(struct redo *redo, const struct effect_record *record, bool is_same_key)
{
    if (is_same_key) return redo_same_key(redo, record);
    finish_object(redo);
    /* No client reads during recovery, so the locks may be released within an entry. */
    if (redo->is_recovery && load_must_evict(record->body.len)) {
        redo_end(redo);
        redo->locked = NULL;
        load_evict(redo->entry->timestamp_ms);
        redo_begin(redo);
    }
    switch (record->kind) {
    case EFFECT_EPOCH: return redo_epoch(redo, record);
    case EFFECT_SWAP: return redo_swap(redo, record);
    case EFFECT_FLUSH: return redo_flush(redo, record);
    case EFFECT_METADATA_ADD:
    case EFFECT_METADATA_REMOVE: return redo_metadata(redo, record);
    default:
        if (redo->skips_keys) return 0;
        return lock_key(redo, record) ? redo_keyed(redo, record) : misplaced(redo, record->db);
    }
}

int redo_check_type(const struct effect_record *record, struct error *error)
{
    if (record->kind != EFFECT_PACKED && record->kind != EFFECT_OBJECT &&
        record->kind != EFFECT_EPOCH)
        return 0;
    struct unpack u = unpack_of(record->body);
    const struct loom_type *type;
    int rc = take_type(&u, &type);

    if (rc == LOOM_E_UNSUPPORTED)
        return missing_type_error(slice_of(record->body.data + 1, (uint8_t)record->body.data[0]),
                                  (uint8_t)u.at[-1], error);
    if (rc != 0 || record->kind != EFFECT_EPOCH || supports_epoch(type, record->number)) return 0;
    return error_set(error, LOOM_E_CONFIG,
                     "unsupported plugin epoch: a value of type %s was written in epoch %" PRIu64
                     ". Load a build of plugin %s that supports this epoch",
                     type->name, record->number, epoch_set_at(command_api_set_of_type(type))->name);
}
