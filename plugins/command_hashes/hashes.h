/* hashes.h - a hash is a collection.  While it is packed it has HASH_VALUES alone, in the order of
 * insertion; a field that gets a time makes it a tree.
 *
 * A field whose time is not after call->now_ms is absent, though it may still be stored: reads pass
 * over it, and each write removes a few such.  Functions that return int return 0, or LOOM_E_*
 * after an error reply; the field is then as it was.  A name must not lie in the collection.
 */
#ifndef PLUGINS_COMMAND_HASHES_HASHES_H
#define PLUGINS_COMMAND_HASHES_HASHES_H

#include "plugins/common/collection/argument.h"
#include "plugins/common/collection/collection.h"

extern const struct loom_type hashes_type;
extern const struct loom_command hashes_read_rows[], hashes_write_rows[], hashes_expire_rows[];

enum hash_sequence {
    HASH_VALUES, /* (collection_hash(field), field, value) */
    HASH_QUEUE,  /* (time, field), of the fields that have one */
    HASH_TIMES   /* (collection_hash(field), field, time in 8 bytes), of the same */
};

struct hash {
    struct collection all;
    bool has_times; /* or had, since it was opened */
    bool changed;   /* by field_set() or field_remove() */
    bool is_new;    /* what the key holds is not touched before hashes_commit() */
};

/* hashes_open - key 0.  hashes_open_to_write - the same, and some expired fields are removed. */
int hashes_open(struct hash *hash, struct loom_call *call);
int hashes_open_to_write(struct hash *hash, struct loom_call *call);
/* hashes_commit - ends every write, also one that has failed with rc: the key ends when its last
 * field does.  Returns rc, or its own failure. */
int hashes_commit(struct hash *hash, int rc);
/* hashes_commit_as - the same, and a change is told as this keyspace event. */
int hashes_commit_as(struct hash *hash, int rc, const char *event);
/* hashes_expired - how many stored fields are: the first so many of HASH_QUEUE.  O(log n). */
uint64_t hashes_expired(struct hash *hash);
/* hashes_count - of the others. */
uint64_t hashes_count(struct hash *hash);
/* hashes_time_of - of an element of HASH_VALUES; 0: it has none. */
uint64_t hashes_time_of(struct collection *all, const struct element *element);
/* hashes_hides - has that time come? */
bool hashes_hides(struct collection *all, const struct element *element);

/* A field that was looked for: at is at it, or at where it would be added.  Good for one change. */
struct field {
    struct element wanted;
    bool exists, is_stored; /* the second alone: it has expired */
    uint64_t expires_ms;    /* 0: never */
    struct cursor at;
};

/* field_find - returns ret->exists. */
bool field_find(struct hash *hash, struct loom_span name, struct field *ret);
/* field_set - value NULL: it exists, and keeps its own.  expires_ms: later than now; 0: never;
 * LOOM_KEEP_TTL. */
int field_set(struct hash *hash, struct field *field, const struct loom_span *value,
              uint64_t expires_ms);
/* field_remove - one that is stored.  After field_prepare_removal() it cannot fail in a tree. */
int field_remove(struct hash *hash, struct field *field);
int field_prepare_removal(struct hash *hash, struct field *field);
/* field_reply - its value, or null. */
void field_reply(struct loom_call *call, const struct field *field);

/* fields_take - reply the values of the fields from this argument on, remove them, and commit. */
void fields_take(struct hash *hash, uint32_t first, const char *event);
#define FIELDS_MISCOUNTED                                                                          \
    "ERR numfields should be greater than 0 and match the provided number of fields"

#endif
