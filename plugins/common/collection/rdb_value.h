/* rdb_value.h - the pieces of which Redis' RDB makes a value: for a type's dump() and restore().
 *
 * Readers check every bound, as their bytes are a client's.  The first failure stays in rc, and
 * every later read fails: a caller may read on and look once.  Spans are good until the call ends.
 */
#ifndef PLUGINS_COMMON_COLLECTION_RDB_VALUE_H
#define PLUGINS_COMMON_COLLECTION_RDB_VALUE_H

#include "plugins/common/collection/argument.h"

void rdb_write_byte(struct loom_writer *to, uint8_t byte);
void rdb_write_little(struct loom_writer *to, uint64_t number, size_t bytes); /* little-endian */
void rdb_write_length(struct loom_writer *to, uint64_t length);
void rdb_write_string(struct loom_writer *to, struct loom_span text);

struct rdb_reader {
    struct loom_call *call;
    struct loom_span rest;
    int rc; /* 0, LOOM_E_CORRUPT, or LOOM_E_NOMEM after an error reply */
};
struct loom_span rdb_read_bytes(struct rdb_reader *r, size_t bytes); /* at NULL: failed */
uint8_t rdb_read_byte(struct rdb_reader *r);
uint64_t rdb_read_little(struct rdb_reader *r, size_t bytes); /* a number, little-endian */
uint64_t rdb_read_length(struct rdb_reader *r);
struct loom_span rdb_read_string(struct rdb_reader *r); /* plain, an integer, or LZF */
int rdb_read_end(struct rdb_reader *r);                 /* rc; bytes that are left are corrupt */

/* The items of a string that is a container.  An integer comes as its digits. */
enum rdb_container {
    RDB_LISTPACK,
    RDB_ZIPLIST,
    RDB_INTSET,
    RDB_ZIPMAP,
    RDB_STRINGS, /* not a string, but a length and so many strings */
    RDB_PAIRS    /* the same, with twice as many */
};
struct rdb_items {
    struct rdb_reader *reader; /* is told of a failure */
    /* the rest is private */
    enum rdb_container kind;
    struct rdb_reader inside; /* the items that are left */
    uint64_t promised, count; /* by the head (UINT64_MAX: it does not say), and read so far */
    uint32_t width;           /* intset: of a number; ziplist: of the item before */
    int64_t last;             /* intset */
};
/* rdb_items_begin - reads the next string of r. */
void rdb_items_begin(struct rdb_items *items, struct rdb_reader *r, enum rdb_container kind);
/* rdb_items_next - false: the end, or a failure.  An integer's text lies in digits. */
bool rdb_items_next(struct rdb_items *items, char digits[SPAN_DIGITS_BYTES], struct loom_span *ret);

#endif
