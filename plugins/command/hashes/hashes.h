/* A hash is stored as a collection (see plugins/command/common/collection.h). A packed hash uses
 * only the sequence HASH_VALUES, in insertion order. Setting an expiry time on a field converts the
 * hash to a tree.
 *
 * A field has expired if its expiry time is not after call->now_ms. It then counts as missing,
 * although it may still be stored: reads skip it, the host removes it in the background, and each
 * write removes a few expired fields.
 *
 * Functions that return int return 0, or a negative LOOM_E_* code after an error reply, in which
 * case the field is unchanged. A field name that is passed in must not point into the
 * collection. */
#ifndef PLUGINS_COMMAND_HASHES_HASHES_H
#define PLUGINS_COMMAND_HASHES_HASHES_H

#include "plugins/command/common/argument.h"
#include "plugins/command/common/collection.h"

extern const struct loom_type hashes_type;
extern const struct loom_command hashes_read_defs[], hashes_write_defs[], hashes_expire_defs[];

enum hash_sequence {
    HASH_VALUES, /* Every field, as (collection_hash(field), field, value). */
    HASH_QUEUE,  /* The fields that have an expiry time, as (expiry time, field). */
    HASH_TIMES   /* The same fields, as (collection_hash(field), field, expiry time in 8 bytes). */
};

struct hash {
    struct collection all;
    bool has_times; /* True if any field has had an expiry time since the hash was opened. */
    bool changed;   /* True if field_set() or field_remove() has modified the hash. */
    bool is_new;    /* True if the key's stored value stays untouched until hashes_commit(). */
};

/* hashes_open() opens the hash under the command's first key. hashes_open_to_write() also removes
 * some expired fields. */
int hashes_open(struct hash *hash, struct loom_call *call);
int hashes_open_to_write(struct hash *hash, struct loom_call *call);
/* hashes_commit() must end every write, even one that has failed with the error rc. It stores the
 * hash, and makes the key expire with its last field if all fields have an expiry time. It returns
 * rc if that is not 0, and otherwise its own result. */
int hashes_commit(struct hash *hash, int rc);
/* hashes_commit_as() works like hashes_commit(). If the hash was modified, it also publishes the
 * given keyspace event. */
int hashes_commit_as(struct hash *hash, int rc, const char *event);
/* hashes_expired() returns the number of expired fields that are still stored. They are the first
 * elements of HASH_QUEUE. It takes O(log n) time. */
uint64_t hashes_expired(struct hash *hash);
/* hashes_count() returns the number of fields that have not expired. */
uint64_t hashes_count(struct hash *hash);
/* hashes_time_of() returns the expiry time of an element of HASH_VALUES in Unix milliseconds, or 0
 * if it has none. */
uint64_t hashes_time_of(struct collection *all, const struct element *element);
/* hashes_is_expired() returns true if an element of HASH_VALUES has expired. */
bool hashes_is_expired(struct collection *all, const struct element *element);

/* These functions implement next_expiry_ms(), count_expired() and remove_expired() of struct
 * loom_type. They send no error reply. */
uint64_t hashes_next_expiry_ms(const void *object);
uint64_t hashes_count_expired(const void *object, uint64_t now_ms);
int hashes_remove_expired(void *object, struct loom_heap *heap, uint64_t now_ms, uint32_t limit);

/* The result of a field lookup, which is valid for one modification. The cursor `at` is at the
 * field, or at the position where it would be inserted. */
struct field {
    struct element wanted;
    bool exists, is_stored; /* An expired field has is_stored set but not exists. */
    uint64_t expires_ms;    /* Expiry time in Unix milliseconds, or 0 for none. */
    struct cursor at;
    struct cursor time_at; /* The position in HASH_TIMES, if expires_ms is not 0. */
};

/* field_find() looks up a field by name, and returns ret->exists. */
bool field_find(struct hash *hash, struct loom_slice name, struct field *ret);
/* field_set() sets the value and the expiry time of a field. If value is NULL, the field must exist
 * and keeps its value. expires_ms is a time in the future, 0 for no expiry, or LOOM_KEEP_TTL. */
int field_set(struct hash *hash, struct field *field, const struct loom_slice *value,
              uint64_t expires_ms);
/* field_remove() removes a stored field. */
int field_remove(struct hash *hash, struct field *field);
/* field_reply() replies with the field's value, or with null if the field does not exist. */
void field_reply(struct loom_call *call, const struct field *field);

/* fields_take() replies with the values of the fields that are named from argument `first` on. It
 * then removes these fields and commits the hash with the given keyspace event. It returns the
 * number of fields that it has removed. */
uint64_t fields_take(struct hash *hash, uint32_t first, const char *event);
#define FIELDS_MISCOUNTED                                                                          \
    "ERR numfields should be greater than 0 and match the provided number of fields"

#endif
