/* This header declares how the store reports its changes to the recorder (effects.h), and the
 * format of undo records. Every function requires that effects are being recorded. */
#ifndef CORE_STORE_EFFECTS_PRIVATE_H
#define CORE_STORE_EFFECTS_PRIVATE_H

#include "core/store/effects.h"
#include "core/store/types.h"

/* The total size of the large allocations that objects have given up on this thread (object.c). */
extern thread_local uint64_t object_disowned_bytes;

/* ---- effects.c ------------------------------------------------------------------------------- */

char *effects_buffer_grow(struct effects *fx, struct effects_buffer *b, size_t bytes);

/* effects_buffer_reserve() returns space for `bytes` at the end of b, or NULL if there is none. */
static inline char *effects_buffer_reserve(struct effects *fx, struct effects_buffer *b,
                                           size_t bytes)
{
    return b->capacity - b->bytes > bytes ? b->at + b->bytes : effects_buffer_grow(fx, b, bytes);
}

/* effects_retain() adds `bytes`, which may be negative, to fx->retained_bytes. */
void effects_retain(struct effects *fx, int64_t bytes);

static inline size_t effects_aligned(size_t bytes) { return (bytes + 7) & ~(size_t)7; }

/* ---- effects_undo.c -------------------------------------------------------------------------- */

/* The comments give the meaning of `number` and of the payload. */
enum undo_kind {
    UNDO_ABSENT,  /* The key did not exist. */
    UNDO_VALUE,   /* expiry time; the value in its stored form, unless it is in `blob` */
    UNDO_DELTA,   /* expiry time; a delta from the new value to the old value */
    UNDO_EXPIRY,  /* expiry time */
    UNDO_RANGE,   /* the string's length; its bytes at `offset` */
    UNDO_OBJECT,  /* the object's ends_ms */
    UNDO_EDIT,    /* an edit of the object that the UNDO_OBJECT at `offset` names */
    UNDO_CALLBACK /* the argument of the callback */
};

/* An undo record consists of its payload, its key, padding and this struct, in that order, because
 * the records are read backward. The position of a record is the offset of the struct. */
struct undo {
    uint8_t kind, db, type; /* db is physical, and type is a ENTRY_TYPE_* value. */
    uint8_t reason;         /* The enum effect_reason of a removal. */
    uint16_t key_bytes;
    bool has_new_blob; /* True if the edit of an UNDO_RANGE copies the string to a larger blob. */
    uint64_t bytes;    /* The size of the payload. */
    union {
        uint64_t number;
        int (*callback)(void *arg, struct loom_slice payload);
    };
    union {
        uint64_t offset;
        struct blob *blob; /* Only UNDO_VALUE has one, and holds a reference. */
        void *arg;
    };
};

#define UNDO_NOWHERE SIZE_MAX

static inline struct undo *undo_at(const struct effects *fx, size_t position)
{
    return (struct undo *)(void *)(fx->undo.at + position);
}

static inline char *undo_payload(struct undo *undo)
{
    return (char *)undo - effects_aligned(undo->bytes + undo->key_bytes);
}

/* undo_may_share() returns true if changing a stored blob leaves the old one to an undo record. */
static inline bool undo_may_share(const struct effects *fx, const struct blob *blob)
{
    return fx->has_moved_blob && blob != NULL && LOAD_RELAXED(blob->refs) > 1;
}

/* undo_add() appends a record for a key, which may be NULL, and returns its position. The caller
 * fills in the payload. If memory is exhausted, it counts a loss and returns UNDO_NOWHERE. */
size_t undo_add(struct effects *fx, const struct index_key *key, struct undo undo);

/* undo_refuse() is for a change that is not made, because its record could not be added. */
static inline int undo_refuse(struct effects *fx)
{
    fx->n_losses--;
    return LOOM_E_NOMEM;
}

/* undo_add_value() appends a record that restores entry e, or removes the key if e is NULL. */
size_t undo_add_value(struct effects *fx, struct partition *p, const struct index_key *key,
                      loom_entry *e);

/* undo_old_value() returns the stored form of the string or packed value in an UNDO_VALUE. It
 * returns {NULL, 0} for another kind of record, an object, and a value in the storage tier. */
struct loom_slice undo_old_value(const struct effects *fx, size_t position);

/* undo_shrink() replaces an UNDO_VALUE, if it is the last record, with a delta from the put. */
void undo_shrink(struct effects *fx, const struct index_key *key, const struct store_put *put,
                 size_t position);

/* undo_discard() frees the records after a position. */
void undo_discard(struct effects *fx, const struct effects_position *from);

/* ---- effects_keys.c -------------------------------------------------------------------------- */

/* These functions wrap the operations of store.h. Each calls the unrecorded operation, which has
 * the suffix _plain (store_private.h). */
int effects_put(const struct store_key *key, const struct store_put *put, loom_entry **ret);
int effects_expire(const struct store_key *key, loom_entry *e, uint64_t expires_ms,
                   loom_entry **ret);
int effects_edit(const struct store_key *key, loom_entry *e, uint64_t bytes, uint64_t from,
                 uint64_t n, char **ret_at);

/* effects_removing() is called before e is removed. */
void effects_removing(struct partition *p, loom_entry *e, uint64_t hash, enum effect_reason reason);

/* effects_finish_edit() logs the string that is being edited, if there is one. */
void effects_finish_edit(struct effects *fx);

/* effects_add_sized() appends a redo record with a body of unknown size, of which up to `bytes` may
 * be written at the result. effects_end_sized() completes the record that begins its body at
 * `offset` in the redo buffer, and ends with that buffer. */
char *effects_add_sized(const struct store_key *key, enum effect_kind kind, uint64_t number,
                        size_t bytes);
void effects_end_sized(struct effects *fx, size_t offset);

/* effects_put_type() writes a type's id and version, and returns their end. */
char *effects_put_type(char *to, const struct loom_type *type);
#define EFFECTS_TYPE_BYTES_MAX (TYPES_ID_MAX + 2)

/* effects_add_epoch() appends an EFFECT_EPOCH if the value of e has a third-party type for which
 * the entry has none yet. */
void effects_add_epoch(struct effects *fx, loom_entry *e);

/* ---- effects_objects.c ----------------------------------------------------------------------- */

struct object;

int effects_change(const struct store_key *key, loom_entry **e, struct object **ret);

/* effects_object_stored() is called after partition_put() has stored an object. If is_changing is
 * true, the object is logged at the end of the command. */
void effects_object_stored(const struct store_key *key, loom_entry *e, bool is_changing);

static inline void effects_count_growth(struct effects *fx, const struct store_key *key,
                                        uint64_t bytes)
{
    fx->added_bytes += bytes;
    fx->grown_dbs |= 1u << key->key.db;
}

#endif
