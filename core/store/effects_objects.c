/* This file records the changes to objects (see effects_private.h).
 *
 * A type with apply_edit() describes each change as an edit and its inverse. For any other type,
 * the undo record references the old object, which makes the store copy it before the change. The
 * new object is then logged as a whole when the command ends. */
#include "core/store/effects_private.h"

#include <string.h>

#include "core/base/log.h"
#include "core/store/logged.h"
#include "core/store/object.h"
#include "core/store/store_private.h"
#include "core/store/types.h"

/* An object up to this size is cheap enough to copy and to log as a whole at every change. */
#define SMALL_OBJECT_BYTES 8192u

/* This struct describes one object that the running command is changing. */
struct changing {
    const struct store_key *key;
    struct object *object;
    uint64_t old_bytes; /* The object's heap_bytes before the change. */
    /* The value of object_disowned_bytes when heap_keep() made a copy for undo. The counter's
     * increase since then is the size of the large allocations that the object has given up, and
     * that only the copy keeps alive. */
    uint64_t disowned_bytes;
    /* The position of the object's UNDO_OBJECT, or UNDO_NOWHERE if no inverse edits are needed. */
    size_t undo_at;
    bool is_described, is_new, is_kept;
};

static struct changing *changing_end(const struct effects *fx)
{
    return (struct changing *)(void *)(fx->changing.at + fx->changing.bytes);
}

static bool changing_add(struct effects *fx, const struct changing *changing)
{
    char *at = effects_buffer_reserve(fx, &fx->changing, sizeof *changing);

    if (at == NULL) return false;
    memcpy(at, changing, sizeof *changing);
    fx->changing.bytes += sizeof *changing;
    return true;
}

static struct changing *changing_of(const struct effects *fx, const struct loom_heap *heap)
{
    struct changing *changing = changing_end(fx) - 1;

    while (&changing->object->heap != heap) changing--;
    return changing;
}

/* ---- edits that the type describes ----------------------------------------------------------- */

static char *add_patch(struct effects *fx, const struct store_key *key, enum effect_kind kind,
                       uint64_t number, size_t bytes)
{
    const struct effect_record same = {kind, EFFECT_SAME_KEY, number, .body = {NULL, bytes}};
    char *body = fx->last_key == key ? effects_add(fx, &same)
                                     : effects_add_for(key, kind, number, same.body);

    if (kind == EFFECT_PATCH) fx->last_key = key;
    return body;
}

static char *heap_describe(struct loom_heap *heap, enum loom_edit direction, size_t bytes)
{
    struct effects *fx = effects_current;
    const struct changing *changing = changing_of(fx, heap);

    if (direction == LOOM_EDIT_REDO)
        return fx->log != NULL ? add_patch(fx, changing->key, EFFECT_PATCH, 0, bytes) : NULL;
    if (changing->undo_at == UNDO_NOWHERE) return NULL;
    size_t position = undo_add(
        fx, NULL, (struct undo){.kind = UNDO_EDIT, .bytes = bytes, .offset = changing->undo_at});

    return position != UNDO_NOWHERE ? undo_payload(undo_at(fx, position)) : NULL;
}

static void heap_keep(struct loom_heap *heap)
{
    struct effects *fx = effects_current;
    struct changing *changing = changing_of(fx, heap);
    const struct store_key *key = changing->key;
    const loom_entry *e = key_index_find(&key->partition->keys, &key->key);
    struct undo undo = {.kind = UNDO_VALUE, .type = ENTRY_TYPE_OBJECT};
    struct object *copy;

    if (changing->undo_at == UNDO_NOWHERE || object_copy(changing->object, &copy) != 0) return;
    undo.number = loom_entry_expires_ms(e);
    undo.blob = &copy->blob;
    changing->undo_at = UNDO_NOWHERE;
    changing->disowned_bytes = object_disowned_bytes;
    changing->is_kept = true;
    /* The copy shares its memory with the object, except for the part that is being removed. */
    if (undo_add(fx, &key->key, undo) != UNDO_NOWHERE) effects_retain(fx, 1);
    else blob_drop(undo.blob);
}

/* ---- changing and storing objects ------------------------------------------------------------ */

static bool is_described(const struct effects *fx, const struct loom_type *type)
{
    return type->apply_edit != NULL &&
           (fx->undescribed_kinds == 0 || !(fx->undescribed_kinds >> types_kind(type) & 1));
}

static size_t undo_add_object(struct effects *fx, const struct store_key *key, loom_entry *e)
{
    const struct object *object = object_of(e);
    uint64_t retained_bytes = fx->retained_bytes;

    if (is_described(fx, object->type) && undo_may_share(fx, &object->blob))
        effects_retain(fx, object->type->shallow_copy != NULL ? SMALL_OBJECT_BYTES
                                                              : (int64_t)object->charge);
    if (is_described(fx, object->type))
        return undo_add(fx, &key->key,
                        (struct undo){.kind = UNDO_OBJECT, .number = object->ends_ms});
    size_t position = undo_add_value(fx, key->partition, &key->key, e);

    /* A shared copy keeps only the part of the old object that the command replaces. */
    if (object->type->shallow_copy != NULL &&
        fx->retained_bytes > retained_bytes + SMALL_OBJECT_BYTES)
        effects_retain(fx, (int64_t)(retained_bytes + SMALL_OBJECT_BYTES - fx->retained_bytes));
    return position;
}

int effects_change(const struct store_key *key, loom_entry **e, struct object **ret)
{
    struct effects *fx = effects_current;
    struct changing changing = {.key = key, .is_described = is_described(fx, object_of(*e)->type)};

    effects_finish_edit(fx);
    if (effects_buffer_reserve(fx, &fx->changing, sizeof changing) == NULL) return LOOM_E_NOMEM;
    size_t position = undo_add_object(fx, key, *e);

    if (position == UNDO_NOWHERE) return undo_refuse(fx);
    changing.undo_at = changing.is_described ? position : UNDO_NOWHERE;
    int rc = partition_change_plain(key, e, ret);

    if (rc != 0) return rc;
    changing.object = *ret;
    changing.old_bytes = (*ret)->heap_bytes;
    changing_add(fx, &changing);
    blob_hold(&(*ret)->blob);
    hazard_mark(fx, key->key.hash);
    if (fx->third_party_kinds != 0) effects_add_epoch(fx, *e);
    if (!changing.is_described) return 0;
    (*ret)->heap.record_edit = heap_describe;
    (*ret)->heap.save_for_undo = heap_keep;
    return 0;
}

struct redo_writer {
    struct loom_writer writer;
    struct effects *fx;
};

static void redo_write(struct loom_writer *to, const void *at, size_t bytes)
{
    struct effects *fx = ((struct redo_writer *)(void *)to)->fx;

    if (!fx->has_failed && fx->redo.bytes < EFFECTS_BYTES_MAX)
        effects_append(fx, slice_of(at, bytes));
    else fx->has_failed = true;
}

static void log_object(struct effects *fx, const struct store_key *key, loom_entry *e)
{
    const struct object *object = object_of(e);
    struct redo_writer to = {{sizeof to.writer, redo_write}, fx};
    char *body =
        effects_add_sized(key, EFFECT_OBJECT, loom_entry_expires_ms(e), EFFECTS_TYPE_BYTES_MAX + 8);
    size_t offset = fx->redo.bytes;
    uint64_t cursor = 0;

    if (body == NULL) return;
    fx->redo.bytes +=
        (size_t)(le_put(effects_put_type(body, object->type), object->ends_ms, 8) - body);
    do {
        size_t chunk = fx->redo.bytes;

        redo_write(&to.writer, "size", 4);
        object->type->encode(object->data, &cursor, &to.writer);
        if (!fx->has_failed) le_put(fx->redo.at + chunk, fx->redo.bytes - chunk - 4, 4);
    } while (cursor != 0 && !fx->has_failed);
    effects_end_sized(fx, offset);
}

void effects_object_stored(const struct store_key *key, loom_entry *e, bool is_changing)
{
    struct effects *fx = effects_current;
    struct object *object = object_of(e);

    if (!is_changing) log_object(fx, key, e);
    else if (changing_add(fx, &(struct changing){key, object, object->heap_bytes, 0, UNDO_NOWHERE,
                                                 .is_new = true}))
        blob_hold(&object->blob);
    else fx->has_failed = true;
}

/* ---- the end of a command -------------------------------------------------------------------- */

static void add_check(struct effects *fx, const struct store_key *key, const struct object *object)
{
    char *body = add_patch(fx, key, EFFECT_PATCH_END, object->ends_ms, EFFECT_CHECK_BYTES);

    if (body != NULL) le_put(body, object_check(object), EFFECT_CHECK_BYTES);
}

/* warn_of_whole_object() logs one warning for each type. */
static void warn_of_whole_object(const struct loom_type *type)
{
    static bool has_warned[TYPES_NUMBERS];

    if (type->apply_edit != NULL ||
        __atomic_exchange_n(&has_warned[types_kind(type)], true, __ATOMIC_RELAXED))
        return;
    LOG_WARN("plugin",
             "large object logged as a whole: type %s does not record its edits, so every change "
             "writes the entire value to the WAL. Keep such values small, or see \"Logging changes "
             "to objects\" in the plugin documentation",
             type->name);
}

static void finish_object(struct effects *fx, const struct changing *changing)
{
    const struct store_key *key = changing->key;
    struct object *object = changing->object;
    loom_entry *e = fx->log != NULL ? key_index_find(&key->partition->keys, &key->key) : NULL;

    object->heap.record_edit = NULL;
    if (object->heap_bytes > changing->old_bytes)
        effects_count_growth(fx, key, object->heap_bytes - changing->old_bytes);
    if (changing->is_kept) {
        /* The copy has the removed elements, large overwritten values, and a few pages. */
        uint64_t shrunk =
            changing->old_bytes > object->heap_bytes ? changing->old_bytes - object->heap_bytes : 0;
        uint64_t disowned = object_disowned_bytes - changing->disowned_bytes;

        effects_retain(fx, (int64_t)(disowned > shrunk ? disowned : shrunk) + SMALL_OBJECT_BYTES);
        fx->removed_bytes += shrunk;
    }
    if (e == NULL || entry_type(e) != ENTRY_TYPE_OBJECT) return;
    if (changing->is_described) {
        /* A new object under the same key has a record of its own. */
        if (object_of(e) == object) add_check(fx, key, object);
    } else {
        if (!changing->is_new && object->heap_bytes > SMALL_OBJECT_BYTES)
            warn_of_whole_object(object->type);
        log_object(fx, key, e);
    }
}

void effects_finish_command(void)
{
    struct effects *fx = effects_current;

    effects_finish_edit(fx);
    for (size_t i = 0; i < fx->changing.bytes; i += sizeof(struct changing)) {
        const struct changing *changing = (const struct changing *)(void *)(fx->changing.at + i);

        finish_object(fx, changing);
        blob_drop(&changing->object->blob);
    }
    fx->changing.bytes = 0;
    fx->last_key = NULL;
}
