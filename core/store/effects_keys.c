/* This file records the changes to keys, strings and packed values (see effects_private.h). */
#include "core/store/effects_private.h"

#include <string.h>

#include "core/base/mem_limit.h"
#include "core/store/logged.h"
#include "core/store/object.h"
#include "core/store/store_private.h"
#include "core/store/types.h"

/* A smaller value is logged whole, and not as a delta or a reference to another key. */
#define DELTA_MIN_BYTES 128u
/* Beyond this size of the undo records, saving memory is worth computing a second delta. */
#define UNDO_SHRINK_BYTES (1u << 20)
#define SIZED_BYTES 5u /* The width of the padded varint that holds an unknown body size. */

/* ---- records of unknown size ----------------------------------------------------------------- */

char *effects_add_sized(const struct store_key *key, enum effect_kind kind, uint64_t number,
                        size_t bytes)
{
    struct effects *fx = effects_current;

    if (effects_add_for(key, kind, number, slice_of(NULL, 0)) == NULL) return NULL;
    if (effects_buffer_reserve(fx, &fx->redo, SIZED_BYTES + bytes) == NULL) {
        fx->has_failed = true;
        return NULL;
    }
    fx->redo.bytes += SIZED_BYTES - 1;
    return fx->redo.at + fx->redo.bytes;
}

void effects_end_sized(struct effects *fx, size_t offset)
{
    uint64_t bytes = fx->redo.bytes - offset;

    for (uint32_t i = 0; i < SIZED_BYTES; i++, bytes >>= 7)
        fx->redo.at[offset - SIZED_BYTES + i] = (char)((bytes & 0x7f) | (i + 1 < SIZED_BYTES) << 7);
    fx->has_failed |= fx->redo.bytes + fx->notes.bytes > EFFECTS_BYTES_MAX;
}

static void end_sized_at(struct effects *fx, const char *end)
{
    size_t offset = fx->redo.bytes;

    fx->redo.bytes = (size_t)(end - fx->redo.at);
    effects_end_sized(fx, offset);
}

char *effects_put_type(char *to, const struct loom_type *type)
{
    const struct loom_slice id = types_id(type);

    return le_put(mempcpy(le_put(to, id.len, 1), id.data, id.len), type->version, 1);
}

void effects_add_epoch(struct effects *fx, loom_entry *e)
{
    const struct loom_type *type = value_type(e);
    uint8_t kind = types_kind(type);
    char body[EFFECTS_TYPE_BYTES_MAX];

    if (!((fx->third_party_kinds & ~fx->logged_kinds) >> kind & 1)) return;
    size_t bytes = (size_t)(effects_put_type(body, type) - body);

    fx->logged_kinds |= 1u << kind;
    effects_add(fx, &(struct effect_record){EFFECT_EPOCH, .number = fx->epochs[kind],
                                            .body = {body, bytes}});
}

/* ---- values ---------------------------------------------------------------------------------- */

static void log_value(const struct store_key *key, loom_entry *e, struct loom_slice value)
{
    const struct loom_type *type = entry_type(e) > ENTRY_TYPE_STRING_LZ4 ? value_type(e) : NULL;
    uint64_t expires_ms = loom_entry_expires_ms(e);

    if (type == NULL) {
        effects_add_for(key, EFFECT_STRING, expires_ms, value);
        return;
    }
    char *body = effects_add_for(key, EFFECT_PACKED, expires_ms,
                                 slice_of(NULL, types_id(type).len + 2 + value.len));

    if (body != NULL) memcpy(effects_put_type(body, type), value.data, value.len);
}

/* log_delta() returns false if the whole value must be logged instead. */
static bool log_delta(struct effects *fx, const struct store_key *key, loom_entry *e,
                      const struct store_put *put, size_t undo_position)
{
    const struct loom_slice stored = undo_old_value(fx, undo_position), next = put->value;
    struct value_view old = {.at = stored.data, .bytes = stored.len};
    uint8_t type = undo_at(fx, undo_position)->type;
    size_t redo_bytes = fx->redo.bytes;

    if (put->kind != (type == ENTRY_TYPE_STRING_LZ4 ? ENTRY_TYPE_STRING : type)) return false;
    if (old.at == NULL || value_unpack(type, &old) != 0) return false;
    char *body = effects_add_sized(key, EFFECT_DELTA, loom_entry_expires_ms(e), next.len);
    char *end = body != NULL ? effect_delta_write(body, slice_of(old.at, old.bytes), next) : NULL;

    value_release(&old);
    if (end != NULL) end_sized_at(fx, end);
    else fx->redo.bytes = redo_bytes;
    return end != NULL;
}

/* log_reference() logs a large value that the replicas already have, under another key or from an
 * upload. It returns false if they do not have it. */
static bool log_reference(struct effects *fx, const struct store_key *key,
                          const struct store_put *put, loom_entry *e)
{
    const struct store_key *from = put->from;
    uint64_t expires_ms = loom_entry_expires_ms(e);

    if (from != NULL && key_index_find(&from->partition->keys, &from->key) != NULL) {
        char *body =
            effects_add_for(key, EFFECT_LINK, expires_ms, slice_of(NULL, 1u + from->key.bytes));

        if (body != NULL)
            memcpy(le_put(body, store_db_logical(fx->store, from->key.db), 1), from->key.at,
                   from->key.bytes);
        return true;
    }
    for (uint32_t i = 0; i < fx->n_named; i++) {
        char index[VARINT_BYTES];

        if (fx->named[i] != put->blob || put->kind != ENTRY_TYPE_STRING ||
            put->value.len != put->blob->bytes)
            continue;
        effects_add_for(key, EFFECT_NAMED, expires_ms,
                        slice_of(index, (size_t)(varint_put(index, i) - index)));
        return true;
    }
    return false;
}

/* record_stored() completes the records of a value that has been stored. undo_position is that of
 * the old value's record. */
static void record_stored(struct effects *fx, const struct store_key *key,
                          const struct store_put *put, loom_entry *e, size_t undo_position)
{
    bool is_long = put->value.len >= DELTA_MIN_BYTES;
    bool may_diff = is_long && put->is_update && undo_position != UNDO_NOWHERE;

    if (fx->log != NULL && !((is_long || put->blob != NULL) && log_reference(fx, key, put, e))) {
        if (fx->third_party_kinds != 0) effects_add_epoch(fx, e);
        if (put->kind == ENTRY_TYPE_OBJECT) effects_object_stored(key, e, put->is_changing);
        else if (!may_diff || !log_delta(fx, key, e, put, undo_position))
            log_value(key, e, put->value);
    }
    if (may_diff && fx->undo.bytes > UNDO_SHRINK_BYTES)
        undo_shrink(fx, &key->key, put, undo_position);
}

/* described_heap() returns the heap of an object whose edits are being described, or else NULL. The
 * description must end when the object leaves its key. */
static struct loom_heap *described_heap(loom_entry *e)
{
    bool is_described =
        entry_type(e) == ENTRY_TYPE_OBJECT && object_of(e)->heap.record_edit != NULL;

    return is_described ? &object_of(e)->heap : NULL;
}

/* note_move() prepares for the removal of the key from which e has its value. */
static void note_move(struct effects *fx, const struct store_key *from, const loom_entry *e)
{
    fx->moved = key_index_find(&from->partition->keys, &from->key);
    if (fx->moved != NULL && entry_is_offloaded(fx->moved))
        effects_retain(fx, (int64_t)entry_charge(e));
}

int effects_put(const struct store_key *key, const struct store_put *put, loom_entry **ret)
{
    struct effects *fx = effects_current;
    uint64_t old_bytes = put->old != NULL ? entry_charge(put->old) : 0;
    loom_entry *e;

    if (fx->edit.key != NULL) effects_finish_edit(fx);
    size_t undo_position = undo_add_value(fx, key->partition, &key->key, put->old);

    if (undo_position == UNDO_NOWHERE) return undo_refuse(fx);
    struct loom_heap *described = put->old != NULL ? described_heap(put->old) : NULL;
    uint64_t n_inserts = key->partition->stats.inserts;
    int rc = partition_put_plain(key, put, &e);

    if (rc != 0) return rc;
    if (described != NULL) described->record_edit = NULL;
    /* The key is new, or the write has evicted the old value. */
    if (key->partition->stats.inserts != n_inserts) undo_position = UNDO_NOWHERE;
    /* RENAME and MOVE borrow the memory until they remove the source. COPY does not. */
    if (put->from != NULL && put->borrow) note_move(fx, put->from, e);
    else if (entry_charge(e) > old_bytes)
        effects_count_growth(fx, key, entry_charge(e) - old_bytes);
    hazard_mark(fx, key->key.hash);
    record_stored(fx, key, put, e, undo_position);
    if (ret != NULL) *ret = e;
    return 0;
}

int effects_expire(const struct store_key *key, loom_entry *e, uint64_t expires_ms,
                   loom_entry **ret)
{
    struct effects *fx = effects_current;
    const struct undo undo = {.kind = UNDO_EXPIRY, .number = loom_entry_expires_ms(e)};

    effects_finish_edit(fx);
    if (undo_add(fx, &key->key, undo) == UNDO_NOWHERE) return undo_refuse(fx);
    int rc = partition_expire_plain(key, e, expires_ms, ret);

    if (rc != 0) return rc;
    hazard_mark(fx, key->key.hash);
    effects_add_for(key, EFFECT_EXPIRY, expires_ms, slice_of("", 0));
    return 0;
}

void effects_removing(struct partition *p, loom_entry *e, uint64_t hash, enum effect_reason reason)
{
    struct effects *fx = effects_current;
    const struct store_key key = {{loom_entry_key(e), hash, e->key_bytes, loom_entry_db(e)}, p, 0};

    effects_finish_edit(fx);
    uint64_t before = effects_bytes(fx);

    if (described_heap(e) != NULL) described_heap(e)->record_edit = NULL;
    size_t position = undo_add_value(fx, p, &key.key, e);

    if (position != UNDO_NOWHERE) undo_at(fx, position)->reason = (uint8_t)reason;
    hazard_mark(fx, hash);
    effects_add_for(&key, EFFECT_DELETE, reason, slice_of("", 0));
    if (e != fx->moved) {
        fx->removed_bytes += effects_bytes(fx) - before;
        return;
    }
    const struct blob *blob = entry_value(e).blob;

    fx->moved = NULL;
    /* The blob costs nothing until its new key changes. A compressed value has been copied. */
    if (position == UNDO_NOWHERE || blob == NULL || LOAD_RELAXED(blob->refs) <= 2) return;
    effects_retain(fx, 1 - (int64_t)value_blob_charge(blob));
    fx->has_moved_blob = true;
}

/* ---- edited strings -------------------------------------------------------------------------- */

/* undo_add_range() saves the bytes of e that an edit may overwrite or cut off. */
static size_t undo_add_range(struct effects *fx, const struct store_key *key, loom_entry *e,
                             uint64_t bytes, uint64_t from, uint64_t n)
{
    const struct stored_value old = e != NULL ? entry_value(e) : (struct stored_value){0};

    if (e != NULL && old.at == NULL)
        effects_retain(fx, (int64_t)old.bytes); /* The edit loads it. */
    if (old.at == NULL || old.type != ENTRY_TYPE_STRING || bytes < old.bytes)
        return undo_add_value(fx, key->partition, &key->key, e);
    uint64_t n_old = from >= old.bytes ? 0 : old.bytes - from < n ? old.bytes - from : n;

    /* The edit then copies the blob, which the allocator may refuse, unlike an undo record. */
    if (undo_may_share(fx, old.blob) || (n_old > UNDO_SHRINK_BYTES && !mem_is_available(n_old)))
        return undo_add_value(fx, key->partition, &key->key, e);
    struct undo undo = {.kind = UNDO_RANGE, .bytes = n_old, .number = old.bytes, .offset = from};

    undo.has_new_blob =
        old.blob != NULL && (bytes > blob_capacity(old.blob) || LOAD_RELAXED(old.blob->refs) > 1 ||
                             entry_locator(e) != NULL);
    size_t position = undo_add(fx, &key->key, undo);

    if (position != UNDO_NOWHERE && n_old != 0)
        memcpy(undo_payload(undo_at(fx, position)), (const char *)old.at + from, n_old);
    return position;
}

int effects_edit(const struct store_key *key, loom_entry *e, uint64_t bytes, uint64_t from,
                 uint64_t n, char **ret_at)
{
    struct effects *fx = effects_current;
    uint64_t old_bytes = e != NULL ? value_bytes(e) : 0;

    effects_finish_edit(fx);
    size_t undo_position = undo_add_range(fx, key, e, bytes, from, n);

    if (undo_position == UNDO_NOWHERE) return undo_refuse(fx);
    uint64_t n_inserts = key->partition->stats.inserts;
    uint64_t expires_ms = e != NULL ? loom_entry_expires_ms(e) : 0;
    int rc = partition_edit_plain(key, e, bytes, ret_at);

    if (rc != 0) return rc;
    if (bytes > old_bytes) effects_count_growth(fx, key, bytes - old_bytes);
    hazard_mark(fx, key->key.hash);
    if (fx->log == NULL) return 0;
    if (bytes > fx->edited_bytes) fx->edited_bytes = bytes;
    if (e == NULL) effects_add_for(key, EFFECT_DELETE, EFFECT_ABSENT, slice_of("", 0));
    /* The edit has evicted its own key, and has then stored the value again. */
    if (e != NULL && key->partition->stats.inserts != n_inserts)
        effects_add_for(key, EFFECT_STRING, expires_ms, slice_of(*ret_at, bytes));
    fx->edit = (struct effects_edit){key, from, n, undo_position};
    return 0;
}

/* put_changes() writes the runs for the edited range of a string. */
static char *put_changes(char *to, const struct effects *fx, const struct effects_edit *edit,
                         const char *at)
{
    struct undo *undo = undo_at(fx, edit->undo_at);
    const struct loom_slice next = slice_of(at + edit->from, edit->n);

    if (undo->kind == UNDO_RANGE || undo->kind == UNDO_ABSENT)
        return effect_runs_write(to, edit->from, slice_of(undo_payload(undo), undo->bytes), next);
    return mempcpy(varint_put(varint_put(to, edit->from), next.len), next.data, next.len);
}

void effects_finish_edit(struct effects *fx)
{
    const struct effects_edit edit = fx->edit;

    if (edit.key == NULL) return;
    fx->edit.key = NULL;
    const struct stored_value v =
        entry_value(key_index_find(&edit.key->partition->keys, &edit.key->key));
    size_t n_checked =
        v.bytes < EFFECT_SPLICE_CHECKED_BYTES ? v.bytes : EFFECT_SPLICE_CHECKED_BYTES;
    char *body = effects_add_sized(edit.key, EFFECT_SPLICE, v.bytes, effect_runs_bound(edit.n));

    if (body == NULL) return;
    body = le_put(body, effect_check(slice_of(v.at, n_checked)), EFFECT_CHECK_BYTES);
    end_sized_at(fx, put_changes(body, fx, &edit, v.at));
}
