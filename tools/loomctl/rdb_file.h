/* rdb_file.h - an RDB file of Redis (to version 14, of 8.8) or Valkey (80, of 9), key by key.
 *
 *   | "REDIS0011" or "VALKEY080" | record ... | 0xff | CRC-64 of all before it, LE; 0: none |
 *   record: an opcode with its operands (database, expiry of the next key), or type, key, value
 *
 * Values are not understood, only their end is found: type and value, sealed, are a payload for
 * RESTORE (plugins/common/rdb.h), which checks the rest.  Memory: the largest record, at most
 * STORE_VALUE_MAX.  Any bytes are safe.
 */
#ifndef TOOLS_LOOMCTL_RDB_FILE_H
#define TOOLS_LOOMCTL_RDB_FILE_H

#include "tools/loomctl/input.h"

#define RDB_FILE_HEAD_BYTES 9
#define RDB_FILE_VALKEY 80 /* versions from this one on are Valkey's, with its name in the head */
#define RDB_FILE_DATABASES 16u

enum rdb_opcode {
    RDB_OPCODE_KEY_META = 243, /* in Valkey's files: slots that are being imported */
    RDB_OPCODE_SLOT_INFO,
    RDB_OPCODE_FUNCTION,
    RDB_OPCODE_FUNCTION_DRAFT,
    RDB_OPCODE_MODULE_AUX,
    RDB_OPCODE_IDLE,
    RDB_OPCODE_FREQUENCY,
    RDB_OPCODE_AUX,
    RDB_OPCODE_RESIZE,
    RDB_OPCODE_EXPIRES_MS,
    RDB_OPCODE_EXPIRES_S,
    RDB_OPCODE_SELECT,
    RDB_OPCODE_END
};

/* Good until the next rdb_file_next(). */
struct rdb_record {
    enum { RDB_RECORD_KEY, RDB_RECORD_LIBRARY, RDB_RECORD_FOREIGN, RDB_RECORD_END } kind;
    uint64_t offset; /* in the file */
    uint64_t db;
    struct slice key;     /* at NULL: what is foreign is no key; one that is too long is cut */
    struct slice payload; /* KEY: for RESTORE; LIBRARY: for FUNCTION RESTORE */
    int64_t expires_ms;   /* KEY: unix time; 0: never */
    const char *what;     /* FOREIGN: why LoomCache cannot hold it; the file goes on behind it */
};

struct rdb_file {
    uint64_t crc;       /* at the end: what the checksum should be */
    uint64_t stream_db; /* of the commands that follow, where a replica is the source */
    /* the rest is private */
    struct input *input;
    struct error *error;
    int rc;
    unsigned version;
    uint64_t origin, db;
    int64_t expires_ms;
    struct text raw, text; /* the record as it is in the file; its key */
    bool oversized, text_cut;
};

/* rdb_file_open - reads the head.  rdb_file_close() follows also after a failure.
 * rdb_file_next - the next key, or what is foreign, or the end, with the checksum verified.
 * Failures are final, and their sentence has the offset, and the key if it is known: those of the
 * input, LOOM_E_CORRUPT, LOOM_E_UNSUPPORTED (a version or type whose end cannot be found). */
int rdb_file_open(struct rdb_file *file, struct input *input, struct error *error);
int rdb_file_next(struct rdb_file *file, struct rdb_record *ret);
void rdb_file_close(struct rdb_file *file);

/* rdb_record_place - 'offset 93, database 0, key "k"' into at; terminated.  Returns at. */
#define RDB_PLACE_BYTES 160
char *rdb_record_place(const struct rdb_record *record, char at[RDB_PLACE_BYTES]);

#endif
