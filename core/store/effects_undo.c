/* This file writes and applies undo records (see effects_private.h). */
#include "core/store/effects_private.h"

#include <string.h>
#include <sys/mman.h>

#include "core/base/blob.h"
#include "core/base/log.h"
#include "core/base/mem.h"
#include "core/base/mem_limit.h"
#include "core/store/object.h"
#include "core/store/store_private.h"

#define RELEASE_BYTES (1u << 20) /* A rollback frees its records in pieces of this size. */

/* ---- writing --------------------------------------------------------------------------------- */

size_t undo_add(struct effects *fx, const struct index_key *key, struct undo undo)
{
    undo.db = key != NULL ? key->db : 0;
    undo.key_bytes = key != NULL ? key->bytes : 0;
    size_t bytes = effects_aligned(undo.bytes + undo.key_bytes);
    char *at = effects_buffer_reserve(fx, &fx->undo, bytes + sizeof undo);

    if (at == NULL) {
        fx->n_losses++;
        return UNDO_NOWHERE;
    }
    if (undo.key_bytes != 0) memcpy(at + undo.bytes, key->at, undo.key_bytes);
    memcpy(at + bytes, &undo, sizeof undo);
    fx->undo.bytes += bytes + sizeof undo;
    return fx->undo.bytes - sizeof undo;
}

size_t undo_add_value(struct effects *fx, struct partition *p, const struct index_key *key,
                      loom_entry *e)
{
    if (e == NULL) return undo_add(fx, key, (struct undo){.kind = UNDO_ABSENT});
    const struct stored_value v = entry_value(e);
    struct undo undo = {.kind = UNDO_VALUE, .type = v.type, .number = loom_entry_expires_ms(e)};

    if (v.blob != NULL) undo.blob = blob_hold(v.blob);
    else if (v.at != NULL) undo.bytes = v.bytes;
    else if ((undo.blob = store_tier(p->store)->keep(p, e)) == NULL)
        return fx->n_losses++, UNDO_NOWHERE;
    size_t position = undo_add(fx, key, undo);

    if (position == UNDO_NOWHERE) blob_drop(undo.blob);
    else if (undo.blob != NULL) effects_retain(fx, (int64_t)value_blob_charge(undo.blob));
    else memcpy(undo_payload(undo_at(fx, position)), v.at, undo.bytes);
    return position;
}

struct loom_slice undo_old_value(const struct effects *fx, size_t position)
{
    struct undo *undo = undo_at(fx, position);

    if (undo->kind != UNDO_VALUE || undo->type == ENTRY_TYPE_OBJECT ||
        blob_is_tier_hold(fx->store, undo->blob))
        return slice_of(NULL, 0);
    return undo->blob != NULL ? slice_of(blob_data(undo->blob), undo->blob->bytes)
                              : slice_of(undo_payload(undo), undo->bytes);
}

void undo_shrink(struct effects *fx, const struct index_key *key, const struct store_put *put,
                 size_t position)
{
    const struct undo was = *undo_at(fx, position);
    size_t bound = undo_old_value(fx, position).len;

    if (was.type != put->kind || position + sizeof was != fx->undo.bytes || bound < 16) return;
    char *delta = mem_is_available(bound) ? effects_buffer_reserve(fx, &fx->undo, bound) : NULL;
    char *end = delta ? effect_delta_write(delta, put->value, undo_old_value(fx, position)) : NULL;

    if (end == NULL) return;
    size_t bytes = (size_t)(end - delta);
    char *payload = undo_payload(undo_at(fx, position));

    /* The new record fits in the reserved space, so undo_add() moves nothing and cannot fail. */
    if (effects_aligned(bytes + key->bytes) + sizeof was >=
        fx->undo.capacity - (size_t)(payload - fx->undo.at))
        return;
    if (was.blob != NULL) effects_retain(fx, -(int64_t)value_blob_charge(was.blob));
    blob_drop(was.blob);
    memmove(payload, delta, bytes);
    fx->undo.bytes = (size_t)(payload - fx->undo.at);
    undo_add(
        fx, key,
        (struct undo){.kind = UNDO_DELTA, .type = was.type, .bytes = bytes, .number = was.number});
}

void effects_on_undo(int (*callback)(void *arg, struct loom_slice payload), void *arg,
                     struct loom_slice payload)
{
    struct effects *fx = effects_current;
    size_t position = undo_add(
        fx, NULL,
        (struct undo){
            .kind = UNDO_CALLBACK, .bytes = payload.len, .callback = callback, .arg = arg});

    if (position != UNDO_NOWHERE)
        memcpy(undo_payload(undo_at(fx, position)), payload.data, payload.len);
}

/* undo_pop() removes the last record. It stays readable until the next record is added. */
static struct undo *undo_pop(struct effects *fx)
{
    struct undo *undo = undo_at(fx, fx->undo.bytes - sizeof *undo);

    fx->undo.bytes = (size_t)(undo_payload(undo) - fx->undo.at);
    return undo;
}

void undo_discard(struct effects *fx, const struct effects_position *from)
{
    if (fx->flushed != NULL) flush_release(fx, from->undo);
    /* Every referenced blob counts for at least one retained byte. */
    if (fx->retained_bytes == 0 && fx->undo.bytes > from->undo) fx->undo.bytes = from->undo;
    if (fx->retained_bytes != 0)
        effects_retain(fx, (int64_t)(from->retained_bytes - fx->retained_bytes));
    while (fx->undo.bytes > from->undo) {
        const struct undo *undo = undo_pop(fx);

        if (undo->kind == UNDO_VALUE) blob_drop(undo->blob);
    }
}

static bool has_same_key(struct undo *a, struct undo *b)
{
    return a->db == b->db && a->key_bytes == b->key_bytes && a->kind < UNDO_EDIT &&
           memcmp(undo_payload(a) + a->bytes, undo_payload(b) + b->bytes, a->key_bytes) == 0;
}

void effects_merge_undo(const struct effects_savepoint *inner,
                        const struct effects_savepoint *outer)
{
    struct effects *fx = effects_current;
    size_t end = inner->position.undo;

    if (fx->log != NULL || fx->undo.bytes == end) return;
    struct undo *last = undo_at(fx, fx->undo.bytes - sizeof *last), *undo;

    if (last->kind != UNDO_VALUE || last->type != ENTRY_TYPE_OBJECT ||
        undo_payload(last) != fx->undo.at + end)
        return;
    /* The search costs no more than the copy of the object did. */
    for (uint64_t n = (fx->retained_bytes - inner->position.retained_bytes) / 64;
         n > 0 && end > outer->position.undo;
         n--, end = (size_t)(undo_payload(undo) - fx->undo.at)) {
        if (!has_same_key(undo = undo_at(fx, end - sizeof *undo), last)) continue;
        if (undo->kind > UNDO_VALUE) return;
        undo_discard(fx, &inner->position);
        fx->removed_bytes = inner->position.removed_bytes;
        return;
    }
}

/* ---- applying -------------------------------------------------------------------------------- */

static int restore_offloaded(const struct store_key *key, loom_entry *e, struct undo *undo)
{
    int rc = store_tier(key->partition->store)->restore(key, undo->blob, &e);

    if (rc == 0 && e != NULL) watch_changed(key->partition, e, key->key.hash, false);
    blob_drop(undo->blob);
    return rc;
}

static int restore_value(const struct store_key *key, loom_entry *e, struct undo *undo)
{
    struct value_view view = {.at = undo_payload(undo), .bytes = undo->bytes, .blob = undo->blob};

    if (blob_is_tier_hold(key->partition->store, undo->blob))
        return restore_offloaded(key, e, undo);
    if (undo->blob != NULL) view.at = blob_data(undo->blob), view.bytes = undo->blob->bytes;
    int rc = value_unpack(undo->type, &view);
    const struct store_put put = {.value = {view.at, view.bytes},
                                  .blob = view.blob,
                                  .expires_ms = undo->number,
                                  .old = e,
                                  .kind = undo->type == ENTRY_TYPE_STRING_LZ4 ? ENTRY_TYPE_STRING
                                                                              : undo->type};

    if (rc == 0) rc = partition_put(key, &put, NULL);
    value_release(&view);
    blob_drop(undo->blob);
    return rc;
}

static int restore_range(const struct store_key *key, loom_entry *e, struct undo *undo)
{
    char *at;
    int rc = partition_edit(key, e, undo->number, &at);

    if (rc == 0 && undo->bytes != 0) memcpy(at + undo->offset, undo_payload(undo), undo->bytes);
    if (rc == 0 && undo->has_new_blob) value_trim(key);
    return rc;
}

static int restore_object(const struct store_key *key, loom_entry *e, struct undo *undo)
{
    struct object *object;
    int rc =
        entry_type(e) == ENTRY_TYPE_OBJECT ? partition_change(key, &e, &object) : LOOM_E_CORRUPT;

    if (rc != 0) return rc;
    if (undo->kind == UNDO_EDIT)
        rc = object->type->apply_edit(object->data, &object->heap,
                                      (struct loom_slice){undo_payload(undo), undo->bytes});
    else partition_end_at(e, undo->number);
    partition_settle(key, object);
    if (undo->kind == UNDO_OBJECT) object_schedule(key->partition, e, key->key.hash);
    return rc;
}

static int restore_key(const struct store_key *key, struct undo *undo)
{
    loom_entry *e = key_index_find(&key->partition->keys, &key->key);

    if (undo->kind == UNDO_VALUE) return restore_value(key, e, undo);
    if (e == NULL) return undo->kind == UNDO_ABSENT ? 0 : LOOM_E_CORRUPT;
    switch (undo->kind) {
    case UNDO_ABSENT:
        partition_remove(key, e);
        /* An index that stayed large would take the place of other keys. */
        key_table_undo_growth(key->partition->keys.of[key->key.db]);
        key_index_step(&key->partition->keys, 4);
        return 0;
    case UNDO_DELTA:
        return partition_put_delta(key, e, slice_of(undo_payload(undo), undo->bytes), undo->number);
    case UNDO_EXPIRY: return partition_expire(key, e, undo->number, NULL);
    case UNDO_RANGE: return restore_range(key, e, undo);
    default: return restore_object(key, e, undo);
    }
}

/* give_up_key() confines the error rc of restore_key() to the key. It returns rc if it cannot,
 * because a logged store may remove a key only through its log. */
static int give_up_key(const struct store_key *key, int rc)
{
    loom_entry *e = key_index_find(&key->partition->keys, &key->key);
    bool is_unreadable = rc == LOOM_E_IO && e != NULL && entry_is_offloaded(e);

    if (key->partition->log != NULL && !is_unreadable) return rc;
    if (e == NULL && rc == LOOM_E_CORRUPT) return 0; /* The key has been given up already. */
    LOG_ERROR("store", "cannot roll back a key: %s. Its value is lost", error_name(rc));
    /* The value has the change, so it must stay unreadable even if the backend recovers. */
    if (is_unreadable) entry_locator(e)->crc++;
    else if (e != NULL) partition_remove(key, e);
    return 0;
}

static int undo_apply(struct effects *fx, struct undo *undo)
{
    struct undo *named = undo->kind == UNDO_EDIT ? undo_at(fx, undo->offset) : undo;
    struct store_key key;

    if (undo->kind == UNDO_CALLBACK)
        return undo->callback(undo->arg, slice_of(undo_payload(undo), undo->bytes));
    store_key_make_physical(
        fx->store, slice_of(undo_payload(named) + named->bytes, named->key_bytes), named->db, &key);
    struct pool_part *part = key.partition->part_of[key.key.db];
    uint32_t borrowed = key.partition->borrows;

    key.partition->borrows = POOLS_ALL;
    int rc = restore_key(&key, undo);

    if (rc != 0) rc = give_up_key(&key, rc);
    /* The statistics may have been reset since the eviction. */
    if (undo->reason == EFFECT_EVICTED && part->evictions > 0 &&
        key.partition->stats.evictions > 0) {
        METRIC_ADD(part->evictions, UINT64_MAX);
        METRIC_ADD(key.partition->stats.evictions, UINT64_MAX);
    }
    quota_release_all(part);
    key.partition->borrows = borrowed;
    return rc;
}

/* undo_release() returns the pages of applied records to the kernel, because the values that they
 * held are in the store again. It returns the new end of the resident records. */
static size_t undo_release(const struct effects *fx, size_t end)
{
    if (end - fx->undo.bytes < 2 * RELEASE_BYTES) return end;
    size_t from = fx->undo.bytes + -(uintptr_t)(fx->undo.at + fx->undo.bytes) % RELEASE_BYTES;

    madvise(fx->undo.at + from, (end - from) / RELEASE_BYTES * RELEASE_BYTES, MADV_DONTNEED);
    return from;
}

int effects_undo(struct effects *fx, const struct effects_position *from)
{
    struct effects *current = effects_current;
    bool was_muted = store_writer.is_muted;
    int rc = 0;

    if (fx->n_losses != from->n_losses) return LOOM_E_STATE;
    if (fx->log != NULL) __atomic_fetch_add(&fx->log->n_rollbacks, 1, __ATOMIC_SEQ_CST);
    effects_current = NULL;
    store_writer.is_muted = true;
    bool was_refusable = mem_set_refusable(false);

    for (size_t end = fx->undo.bytes; rc == 0 && fx->undo.bytes > from->undo;
         end = undo_release(fx, end))
        rc = undo_apply(fx, undo_pop(fx));
    mem_set_refusable(was_refusable);
    store_writer.is_muted = was_muted;
    effects_current = current;
    return rc;
}
