/* This header declares the encoding of checkpoint records and the buffers that hold records until
 * they are collected. */
#ifndef PLUGINS_INTERNAL_WAL_RECORDS_CHECKPOINT_RECORD_H
#define PLUGINS_INTERNAL_WAL_RECORDS_CHECKPOINT_RECORD_H

#include "core/store/types.h"
#include "plugins/common/pack.h"
#include "plugins/internal/wal/records/checkpoint.h"

#define CHECKPOINT_RECORD_EXPIRES 1u /* This is the only valid bit in a record's flags. */
#define CHECKPOINT_RECORD_HEAD_MAX (3 + 3 + 5 + 8 + 2 + TYPES_ID_MAX + 24)
/* These record kinds follow ENTRY_TYPE_STRING and ENTRY_TYPE_STRING_LZ4. */
enum { CHECKPOINT_PACKED = 2, CHECKPOINT_OBJECT, CHECKPOINT_OBJECT_CHUNK };

/* A larger value is not copied under the partition's lock. A reference to its blob is taken
 * instead. */
#define CHECKPOINT_COPY_MAX (64u << 10)

struct checkpoint_record {
    uint8_t kind, db;    /* db is the logical database number. */
    uint64_t expires_ms; /* Expiry time, or 0 for none. */
    struct loom_slice key, value;
    const struct loom_type *type;                 /* NULL for a string. */
    uint64_t generation, ends_ms, key_expires_ms; /* Used only for CHECKPOINT_OBJECT. */
    /* If parsing fails because no loaded type reads the value, these are the id and the version of
     * its type. After any other result, missing_type is empty. */
    struct loom_slice missing_type;
    uint8_t missing_version;
};
/* checkpoint_record_bytes() returns the serialized size of a record. */
size_t checkpoint_record_bytes(const struct checkpoint_record *record);
/* checkpoint_record_parse() parses the next record from u. The key and the value are borrowed from
 * the input. It returns NULL on success, or a description of the defect to append to an error
 * message. */
const char *checkpoint_record_parse(struct unpack *u, struct checkpoint_record *ret);
/* A record that does not describe an entry begins with the byte CHECKPOINT_OTHER.
 * checkpoint_other_parse() parses such a record and returns the same results as
 * checkpoint_record_parse(). */
#define CHECKPOINT_OTHER 0xeeu
#define CHECKPOINT_OTHER_MAX (16u << 20)
const char *checkpoint_other_parse(struct unpack *u, struct loom_slice *ret);

/* checkpoint_records_reserve() makes space for this many more bytes. On LOOM_E_NOMEM the buffer is
 * unchanged. */
int checkpoint_records_reserve(struct checkpoint_records *records, size_t bytes);
/* checkpoint_records_add() appends a record. The caller has reserved the space. */
void checkpoint_records_add(struct checkpoint_records *records,
                            const struct checkpoint_record *record);

/* checkpoint_records_encode() appends a record whose value is the chunk of an object at *cursor,
 * and advances the cursor. It returns 0 or LOOM_E_NOMEM. */
int checkpoint_records_encode(struct checkpoint_records *records, struct checkpoint_record *record,
                              const void *object, uint64_t *cursor);

/* A chunk holds records that were serialized under a lock and are collected later. The value of its
 * last record may be in a referenced blob. The order of records does not matter, so lists of chunks
 * are stacks. */
struct checkpoint_chunk {
    struct checkpoint_chunk *next;
    struct blob *blob;
    size_t bytes, capacity;
    uint64_t n;
    struct checkpoint_chunk_tail {
        uint32_t head_bytes, key_bytes;
        uint8_t kind, db;
        uint64_t expires_ms;
        const struct loom_type *type;
    } last; /* This describes the record whose value is in the blob. */
    char at[];
};
void checkpoint_chunks_free(struct checkpoint_chunk *list);
/* checkpoint_chunks_add() appends a record to the first chunk of the list, or pushes a new chunk.
 * If blob is not NULL, the chunk references the value instead of copying it and accepts no further
 * records. It returns 0 or LOOM_E_NOMEM. */
int checkpoint_chunks_add(struct checkpoint_chunk **list, const struct checkpoint_record *record,
                          struct blob *blob);
/* checkpoint_chunk_last() returns the record whose value is in the chunk's blob. That value must be
 * in memory. The record borrows from the chunk. */
struct checkpoint_record checkpoint_chunk_last(const struct checkpoint_chunk *chunk);
/* checkpoint_chunk_charge() returns the memory that the chunk keeps allocated, including its
 * blob. */
uint64_t checkpoint_chunk_charge(const struct checkpoint_chunk *chunk);
/* checkpoint_chunk_bytes() returns the serialized size of the chunk's records. */
size_t checkpoint_chunk_bytes(const struct checkpoint_chunk *chunk);
/* checkpoint_chunk_fetch() appends the chunk's records to records. It returns the errors of
 * value_read(). If the last value is unreadable, it still appends the other records. */
int checkpoint_chunk_fetch(const struct store *store, const struct checkpoint_chunk *chunk,
                           struct checkpoint_records *records);

/* A reference to an object is taken under the partition's lock in O(1). The object is then encoded
 * without the lock, one chunk per record. A command that changes the object in the meantime works
 * on a copy (store/object.h). */
struct checkpoint_object {
    struct checkpoint_object *next;
    struct object *object;
    uint64_t cursor;
    /* All members are set except the value, which is filled in per chunk. */
    struct checkpoint_record record;
    char key[];
};
void checkpoint_object_pop(struct checkpoint_object **list); /* It frees the first object. */
void checkpoint_objects_free(struct checkpoint_object *list);

/* checkpoint_record_of() describes entry e of the logical database db. e must not be an object. The
 * record borrows from e while the lock is held. If the value is large or offloaded and must not be
 * copied now, *ret_blob is a reference that the caller must drop. Otherwise it is NULL. */
int checkpoint_record_of(struct partition *p, loom_entry *e, uint8_t db,
                         struct checkpoint_record *ret, struct blob **ret_blob);

#endif
