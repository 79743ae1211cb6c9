/* This reader parses an RDB file key by key. It knows the records of Redis' version 14 (Redis 8.8)
 * and of Valkey's version 80 (Valkey 9), and reads any later version that has only such records.
 *
 *   | "REDIS0011" or "VALKEY080" | record ... | 0xff | CRC-64, little-endian; 0 if unused |
 *
 * A record is either an opcode with its operands (such as the database, or the next key's expiry),
 * or a type, a key and a value.
 *
 * The reader does not interpret values, and only finds their ends. It turns each type and value
 * into a payload for RESTORE (plugins/common/rdb.h), which validates the rest. Arbitrary input is
 * safe.
 * Cost: memory for the largest record, at most STORE_VALUE_MAX. */
#ifndef TOOLS_LOOMCTL_TRANSFER_RDB_FILE_H
#define TOOLS_LOOMCTL_TRANSFER_RDB_FILE_H

#include "plugins/common/rdb.h"
#include "tools/loomctl/transfer/input.h"

#define RDB_FILE_DATABASES 16u

/* A record is valid until the next call of rdb_file_next(). */
struct rdb_record {
    /* RDB_RECORD_EMPTY is a collection without elements, which old Redis versions could write. */
    enum {
        RDB_RECORD_KEY,
        RDB_RECORD_EMPTY,
        RDB_RECORD_LIBRARY,
        RDB_RECORD_UNSUPPORTED,
        RDB_RECORD_END
    } kind;
    uint64_t offset; /* Offset of the record in the file. */
    uint64_t db;
    /* key.data is NULL for a record that has no key. An overlong key is truncated. */
    struct loom_slice key;
    /* The argument for RESTORE (of a key) or FUNCTION RESTORE (of a library). */
    struct loom_slice payload;
    int64_t expires_ms; /* The key's expiry as a Unix time, or 0 for none. */
    /* The description of an unsupported record. Reading can continue after such a record. */
    const char *unsupported;
};

struct rdb_file {
    uint64_t crc; /* After the last record, the checksum computed from the file. */
    /* The database of the commands that follow the file, if the source is itself a replica. */
    uint64_t stream_db;
    bool is_aof_base; /* True if Redis 7 or later has written the file as the base of an AOF. */
    /* The remaining members are private. */
    struct input *input;
    struct error *error;
    int rc;
    unsigned version;
    uint64_t origin, db;
    int64_t expires_ms;
    struct text raw, text; /* raw is the record as stored in the file, and text is its key. */
    bool oversized, text_cut;
    bool is_empty; /* True while the current value may be a collection without elements. */
    /* The string that holds no elements in this value's encoding. */
    struct loom_slice empty_string;
};

/* rdb_file_open() reads the header. Call rdb_file_close() even if it fails. rdb_file_next() returns
 * the next key, library or unsupported record, or the end once the checksum is verified.
 * Errors: the input's errors, LOOM_E_CORRUPT, or LOOM_E_UNSUPPORTED for an unknown version or type.
 * Every error is final. Its message has the offset, and the key if that is known. */
int rdb_file_open(struct rdb_file *file, struct input *input, struct error *error);
int rdb_file_next(struct rdb_file *file, struct rdb_record *ret);
void rdb_file_close(struct rdb_file *file);

/* rdb_record_describe() writes a text such as 'offset 93, database 0, key "k"' into at, as a C
 * string, and returns at. */
#define RDB_DESCRIPTION_BYTES 160
char *rdb_record_describe(const struct rdb_record *record, char at[RDB_DESCRIPTION_BYTES]);

#endif
