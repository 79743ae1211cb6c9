/* These functions write and read the building blocks of a value in Redis' RDB format. Data types
 * use them in their dump() and restore() callbacks.
 *
 * The input comes from a client, so the readers check all bounds. The first failure is kept in the
 * reader's rc and makes all later reads fail, so a caller may do several reads and check once.
 * Returned spans are valid until the command returns. */
#ifndef PLUGINS_COMMAND_COMMON_RDB_VALUE_H
#define PLUGINS_COMMAND_COMMON_RDB_VALUE_H

#include "plugins/command/common/argument.h"

void rdb_write_byte(struct loom_writer *to, uint8_t byte);
/* rdb_write_little() writes number in little-endian byte order. */
void rdb_write_little(struct loom_writer *to, uint64_t number, size_t bytes);
void rdb_write_length(struct loom_writer *to, uint64_t length);
void rdb_write_string(struct loom_writer *to, struct loom_slice text);

struct rdb_reader {
    struct loom_call *call;
    struct loom_slice rest;
    int rc; /* 0, LOOM_E_CORRUPT, or LOOM_E_NOMEM (an error reply has then been sent). */
};
/* rdb_read_bytes() returns a span with a NULL pointer on failure. */
struct loom_slice rdb_read_bytes(struct rdb_reader *r, size_t bytes);
uint8_t rdb_read_byte(struct rdb_reader *r);
/* rdb_read_little() reads a little-endian number. */
uint64_t rdb_read_little(struct rdb_reader *r, size_t bytes);
uint64_t rdb_read_length(struct rdb_reader *r);
/* rdb_read_string() decodes a plain, integer-encoded or LZF-compressed string. */
struct loom_slice rdb_read_string(struct rdb_reader *r);
/* rdb_read_end() returns r->rc. Unread bytes count as LOOM_E_CORRUPT. */
int rdb_read_end(struct rdb_reader *r);

/* The container encodings that struct rdb_items can iterate over. Most of them are stored inside
 * one RDB string. Integer items are returned as decimal text. */
enum rdb_container {
    RDB_LISTPACK,
    RDB_ZIPLIST,
    RDB_INTSET,
    RDB_ZIPMAP,
    RDB_STRINGS, /* A count followed by that many RDB strings. */
    RDB_PAIRS    /* A count followed by twice that many RDB strings. */
};
struct rdb_items {
    struct rdb_reader *reader; /* The outer reader, which records any failure in its rc. */
    /* The remaining members are private. */
    enum rdb_container kind;
    struct rdb_reader inside; /* Reader for the remaining items of the container. */
    /* Number of items that the header declares (UINT64_MAX if unknown), and number read so far. */
    uint64_t declared, count;
    /* Size in bytes of each number of an intset, or of the previous item of a ziplist. */
    uint32_t width;
    int64_t last; /* Previous number of an intset. */
};
/* rdb_items_begin() starts iterating over the container that comes next in r. */
void rdb_items_begin(struct rdb_items *items, struct rdb_reader *r, enum rdb_container kind);
/* rdb_items_next() stores the next item in *ret. It returns false at the end or on failure. The
 * text of an integer item is written to digits. */
bool rdb_items_next(struct rdb_items *items, char digits[INT_TEXT_BYTES], struct loom_slice *ret);

#endif
