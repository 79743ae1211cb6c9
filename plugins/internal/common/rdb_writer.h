/* An rdb_writer writes an RDB file in one pass, with a buffer of 1 MiB:
 *
 *   | "REDIS0009" or "VALKEY080" | record ... | 0xff | CRC-64, little-endian |
 *
 * The header has the oldest version that can hold the records, so it is written last.
 * The first failure is kept in rc, and makes all later calls do nothing.
 * Thread: one at a time. */
#ifndef PLUGINS_INTERNAL_COMMON_RDB_WRITER_H
#define PLUGINS_INTERNAL_COMMON_RDB_WRITER_H

#include "core/base/text.h"
#include "plugins/common/rdb.h"

#define RDB_WRITER_BUFFER_BYTES (1u << 20)

struct rdb_writer {
    /* After rdb_writer_key(), this receives the value as DUMP encodes it, without the trailer. */
    struct loom_writer value;
    int fd;
    int rc;              /* 0 or a negative errno. */
    unsigned version;    /* rdb_writer_require() raises it. */
    uint64_t offset;     /* The number of bytes that are in the file already. */
    uint64_t key_offset; /* The offset of the last key, which begins with its length. */
    uint8_t type;        /* The RDB type of the last value. */
    /* may_write() is optional, and runs before each write to the file. It returns a value for
     * rc. */
    int (*may_write)(struct rdb_writer *writer, size_t bytes);
    /* The remaining members are private. */
    struct text buffer;
    struct loom_slice key; /* The key that follows the next byte, unless its data is NULL. */
    uint64_t crc;
    int db;
};

/* rdb_writer_open() borrows the descriptor of an empty file. rdb_writer_close() only frees memory.
 */
void rdb_writer_open(struct rdb_writer *writer, int fd);
void rdb_writer_close(struct rdb_writer *writer);

void rdb_writer_require(struct rdb_writer *writer, unsigned version);
void rdb_writer_aux(struct rdb_writer *writer, const char *name, const char *value);
void rdb_writer_library(struct rdb_writer *writer, struct loom_slice code);
/* rdb_writer_key() begins the record of a key, whose name must stay valid until its value has been
 * written. expires_ms is a Unix time, or 0. rdb_writer_string() writes the value of a string. */
void rdb_writer_key(struct rdb_writer *writer, uint8_t db, struct loom_slice name,
                    uint64_t expires_ms);
void rdb_writer_string(struct rdb_writer *writer, struct loom_slice value);

/* rdb_writer_flush() writes the buffer. rdb_writer_finish() completes the file, but does not sync
 * it. Both return rc. */
int rdb_writer_flush(struct rdb_writer *writer);
int rdb_writer_finish(struct rdb_writer *writer);

#endif
