/* checkpoint_record.h - the records of a checkpoint, their bytes, and what holds them until they
 * are fetched.  Private to this room. */
#ifndef CORE_STORE_CHECKPOINT_RECORD_H
#define CORE_STORE_CHECKPOINT_RECORD_H

#include "core/base/pack.h"
#include "core/store/checkpoint.h"
#include "core/store/types.h"

#define CHECKPOINT_RECORD_EXPIRES 1u /* flags; no other may be set */
#define CHECKPOINT_RECORD_HEAD_MAX (3 + 3 + 5 + 8 + 2 + TYPES_NAME_MAX + 24)
/* Kinds beside LOOM_TYPE_STRING and LOOM_TYPE_STRING_LZ4. */
enum { CHECKPOINT_PACKED = 2, CHECKPOINT_OBJECT, CHECKPOINT_PIECE };

/* A larger value is not copied under the partition's lock: its blob is held instead. */
#define CHECKPOINT_COPY_MAX (64u << 10)

struct checkpoint_record {
    uint8_t kind, db;    /* db is logical */
    uint64_t expires_ms; /* 0: never */
    struct slice key, value;
    const struct loom_type *type;                 /* NULL: a string */
    uint64_t generation, ends_ms, key_expires_ms; /* of CHECKPOINT_OBJECT */
};
/* checkpoint_record_bytes - how long it is, packed. */
size_t checkpoint_record_bytes(const struct checkpoint_record *record);
/* checkpoint_record_parse - take the next one; key and value are borrowed.  NULL, or what is wrong:
 * the rest of a sentence. */
const char *checkpoint_record_parse(struct unpack *u, struct checkpoint_record *ret);
/* checkpoint_other_parse - the same for one that is not of an entry: it begins with this byte. */
#define CHECKPOINT_OTHER 0xeeu
#define CHECKPOINT_OTHER_MAX (16u << 20)
const char *checkpoint_other_parse(struct unpack *u, struct slice *ret);

/* checkpoint_records_reserve - room for so many more bytes.  LOOM_E_NOMEM: records are as they
 * were. */
int checkpoint_records_reserve(struct checkpoint_records *records, size_t bytes);
void checkpoint_records_add(struct checkpoint_records *records,
                            const struct checkpoint_record *record); /* has room */

/* Records that were packed under a lock, to be fetched later; the last one's value may lie in a
 * blob that is held.  The order of records means nothing, so their lists are stacks. */
struct checkpoint_chunk {
    struct checkpoint_chunk *next;
    struct loom_blob *blob;
    size_t bytes, room;
    uint64_t n;
    char at[];
};
void checkpoint_chunks_free(struct checkpoint_chunk *list);
/* checkpoint_chunks_add - to the first of a list, or to a new first.  With a blob the value is
 * held, not copied, and that chunk is full.  LOOM_E_NOMEM. */
int checkpoint_chunks_add(struct checkpoint_chunk **list, const struct checkpoint_record *record,
                          struct loom_blob *blob);
uint64_t
checkpoint_chunk_charge(const struct checkpoint_chunk *chunk); /* what it keeps from being freed */
size_t checkpoint_chunk_bytes(const struct checkpoint_chunk *chunk); /* as records */
/* checkpoint_chunk_fetch - append its records.  Errors as value_read(). */
int checkpoint_chunk_fetch(const struct checkpoint_chunk *chunk,
                           struct checkpoint_records *records);

/* checkpoint_record_of - what e holds, which is no object; borrowed under the lock.  *ret_blob is
 * the caller's hold where the value is not to be copied now: it is large, or offloaded. */
int checkpoint_record_of(struct partition *p, loom_entry *e, struct checkpoint_record *ret,
                         struct loom_blob **ret_blob);

/* checkpoint_object_hold - add e's object to p->checkpoint.objects.  LOOM_E_NOMEM. */
int checkpoint_object_hold(struct partition *p, loom_entry *e);
/* checkpoint_objects_write - without the lock: pieces, until records are so long or the list is
 * empty.  LOOM_E_NOMEM. */
int checkpoint_objects_write(struct checkpoint_object **list, struct checkpoint_records *records,
                             size_t until_bytes);
void checkpoint_objects_free(struct checkpoint_object *list);

/* checkpoint_take_waiting - a chunk of pre-images; there is one. */
struct checkpoint_chunk *checkpoint_take_waiting(struct partition *p);

#endif
