/* cut_record.h - the records of a cut, their bytes, and what holds them until they are fetched.
 * Private to this room. */
#ifndef CORE_STORE_CUT_RECORD_H
#define CORE_STORE_CUT_RECORD_H

#include "core/store/cut.h"

#define CUT_RECORD_EXPIRES 1u /* flags; no other may be set */
#define CUT_RECORD_HEAD_MAX (3 + 3 + 5 + 8)

/* A larger value is not copied under the partition's lock: its blob is held instead. */
#define CUT_COPY_MAX (64u << 10)

struct cut_record {
    uint8_t kind, db;    /* LOOM_TYPE_*; logical */
    uint64_t expires_ms; /* 0: never */
    struct slice key, value;
};
/* cut_record_bytes - how long it is, packed. */
size_t cut_record_bytes(const struct cut_record *record);
/* cut_record_pack - all of it but the value, into at; how many bytes that took. */
size_t cut_record_pack(const struct cut_record *record, char *at);
/* cut_record_parse - the record that in begins with; key and value point into it.  *ret_bytes is
 * its length.  NULL, or what is wrong: the rest of a sentence. */
const char *cut_record_parse(struct slice in, struct cut_record *ret, size_t *ret_bytes);

/* cut_other_parse - is it one that is not of an entry?  Then ret is its bytes, *ret_bytes its
 * length, and *ret_why what is wrong with it, or NULL. */
#define CUT_OTHER 0xeeu
#define CUT_OTHER_MAX (16u << 20)
bool cut_other_parse(struct slice in, struct slice *ret, size_t *ret_bytes, const char **ret_why);

/* cut_records_reserve - room for so many more bytes.  LOOM_E_NOMEM: records are as they were. */
int cut_records_reserve(struct cut_records *records, size_t bytes);
void cut_records_add(struct cut_records *records, const struct cut_record *record); /* has room */

/* Records that were packed under a lock, to be fetched later; the last one's value may lie in a
 * blob that is held.  A queue takes them in order. */
struct cut_chunk {
    struct cut_chunk *next;
    struct loom_blob *blob;
    size_t bytes, room;
    uint64_t n;
    char at[];
};
struct cut_queue {
    struct cut_chunk *first, *last;
    size_t bytes; /* as records */
};
struct cut_chunk *cut_chunk_new(size_t room);
void cut_chunk_free(struct cut_chunk *chunk);
/* cut_chunk_add - false: there is no room.  With a blob the value is held, not copied, and the
 * chunk is full. */
bool cut_chunk_add(struct cut_chunk *chunk, const struct cut_record *record,
                   struct loom_blob *blob);
uint64_t cut_chunk_charge(const struct cut_chunk *chunk); /* what it keeps from being freed */
size_t cut_chunk_bytes(const struct cut_chunk *chunk);    /* as records */
/* cut_chunk_fetch - append its records.  LOOM_E_NOMEM. */
int cut_chunk_fetch(const struct cut_chunk *chunk, struct cut_records *records);

/* cut_record_of - what e holds, borrowed under the lock.  *ret_blob is set when the value is better
 * held than copied. */
int cut_record_of(struct partition *p, loom_entry *e, struct cut_record *ret,
                  struct loom_blob **ret_blob);

/* cut_fail - the cut is cancelled or lost; the first reason stays. */
int cut_fail(struct store *store, int code);
/* cut_take_waiting - the oldest chunk of pre-images, NULL: none. */
struct cut_chunk *cut_take_waiting(struct partition *p);

#endif
