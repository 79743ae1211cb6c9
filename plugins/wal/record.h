/* This header defines the encoding of a Raft log entry's payload: a sequence of records, each of
 * which is a command, a transaction or the removal of a key.
 *
 *   payload  u8 version | u64 timestamp_ms | epochs | record ...
 *   epochs   u8 n | n x (varint bytes | plugin name | u8 epoch)      (version 3 and later)
 *   argv     varint argc | argc x (varint bytes | bytes)
 *   key      varint bytes | bytes
 *
 * A record is a u8 kind followed by:
 *
 *   COMMAND      u8 db | argv
 *   EVICT        u8 db | key
 *   EXPIRE       u8 db | key
 *   EXEC         varint n_watched | n_watched x (u8 db | key | u64 fingerprint)
 *                varint n_commands | n_commands x (u8 db | argv)
 *   PART         u16 group
 *   CHUNK        varint bytes | bytes
 *   UPLOAD       varint id
 *   WAIT_ID      varint id
 *   QUOTA        varint bytes                                        (version 4 and later)
 *   PERMISSIONS  varint bytes | text
 *   SESSION      u64 id | varint acknowledged                        (version 5 and later)
 *   NUMBER       varint 2 x (number - previous number in this SESSION, or 0) + (1 for RESP3)
 *
 * - EVICT removes a key because of the memory limit. From version 3 on, RECORD_IF_EXPIRING in db
 *   means that the key is kept if it no longer has a TTL. Before version 6, the end time of an
 *   object (core/store/object.h) counts as a TTL.
 * - EXPIRE removes the key if it has expired at the entry's timestamp. From version 6 on, it
 *   otherwise removes up to ELEMENT_EXPIRY_STEP expired elements from the key's object.
 * - EXEC is a transaction. RECORD_BY_VERSION in a watched key's db means that the u64 is a version
 *   number and not a fingerprint (transaction_log.h).
 * - PART marks this entry as part of a command that spans several Raft groups. The command itself
 *   is in the named group's entry of the same atomic batch.
 * - CHUNK carries part of a large value ahead of its command (plugins/wal/replica/state/stage.h).
 *   UPLOAD attaches these values to the next record.
 * - WAIT_ID identifies the next record, which is a command that may block (blocking.h).
 * - QUOTA is the memory quota of the commands that follow (build_quota.h).
 * - PERMISSIONS holds the ACL rules for the scripts that the next record runs.
 * - SESSION names the forwarding session of the NUMBER records that follow.
 * - NUMBER is the sequence number of the next record. That record's reply is kept until the
 *   client's node has received it (plugins/wal/replica/state/replies.h). A numbered EXEC includes
 *   all its commands, and a numbered COMMAND may be read-only.
 *
 * Integers are little-endian, and varints are LEB128. db is the logical database number. A record's
 * effect depends only on the record, the timestamp and the stored data, so it is the same on every
 * node.
 *
 * The version is the epoch of the bundled commands (epoch.h) plus one. In a cluster, entries of
 * version 1 refuse MOVE, SWAPDB and COPY to another database. */
#ifndef PLUGINS_WAL_RECORD_H
#define PLUGINS_WAL_RECORD_H

#include "core/base/bytes.h"
#include "core/base/error.h"
#include "core/command/epoch.h"

#define RECORD_VERSION 1
#define RECORD_VERSION_DBS 2
#define RECORD_VERSION_EPOCHS 3
#define RECORD_VERSION_ELEMENTS 6
#define RECORD_BY_VERSION 0x80u
#define RECORD_IF_EXPIRING 0x80u
#define RECORD_HEAD_BYTES 9
#define RECORD_ARGS_MAX (1u << 24) /* Upper limit of the setting server.args_max. */

enum record_kind {
    RECORD_COMMAND = 1,
    RECORD_EVICT = 2,
    RECORD_EXPIRE = 3,
    RECORD_EXEC = 4,
    RECORD_PART = 5,
    RECORD_CHUNK = 16,
    RECORD_UPLOAD = 17
};
/* The following kinds are prefixes. record_read() never returns them as records: it stores their
 * values in the record that follows or, for the quota, in the reader. */
#define RECORD_WAIT_ID 24
#define RECORD_PERMISSIONS 26
#define RECORD_SESSION 27
#define RECORD_NUMBER 28
#define RECORD_QUOTA 25

/* This struct identifies a command by its sequence number in a forwarding session, which carries
 * the commands that one node sends to one Raft group. */
struct record_number {
    uint64_t session_id;   /* Id of the forwarding session, or 0 if the command has no number. */
    uint64_t acknowledged; /* The forwarding node has received the replies up to this number. */
    uint64_t number;
    bool proto3;
};

/* ---- writing --------------------------------------------------------------------------------- */

/* The record_*() writers append to this growing buffer. If an allocation fails, they set failed,
 * which the caller must check before it uses the contents. */
struct record_buffer {
    char *at;
    size_t bytes, capacity;
    uint64_t session_id, number; /* Session and number of the last record_number() call. */
    bool failed;
};
/* record_begin() empties b and writes the entry's header. It keeps the allocation unless it is
 * large. */
void record_begin(struct record_buffer *b, uint64_t timestamp_ms);
/* record_epochs() writes the epochs and sets the entry's version. Call it before the first record.
 * Without it the version is 1. */
void record_epochs(struct record_buffer *b, const struct epochs *epochs);
void record_free(struct record_buffer *b);
void record_command(struct record_buffer *b, uint8_t db, uint32_t argc, const struct slice *argv);
void record_key(struct record_buffer *b, enum record_kind kind, uint8_t db, struct slice key);
/* record_expiring_victim() writes an EVICT with RECORD_IF_EXPIRING, or a plain EVICT if the entry's
 * version is too old for that flag. */
void record_expiring_victim(struct record_buffer *b, uint8_t db, struct slice key);
/* To write a transaction, call record_exec(), record_watched() for each watched key,
 * record_commands(), and record_inner() for each command. */
void record_exec(struct record_buffer *b, uint32_t n_watched);
void record_watched(struct record_buffer *b, uint8_t db, struct slice key, uint64_t fingerprint);
void record_commands(struct record_buffer *b, uint32_t n_commands);
void record_inner(struct record_buffer *b, uint8_t db, uint32_t argc, const struct slice *argv);
void record_part(struct record_buffer *b, uint16_t group);
void record_chunk(struct record_buffer *b, struct slice chunk);
void record_upload(struct record_buffer *b, uint64_t upload);
void record_wait_id(struct record_buffer *b, uint64_t wait_id);
void record_permissions(struct record_buffer *b, struct slice text);
/* record_number() must precede record_wait_id() and record_permissions(). */
void record_number(struct record_buffer *b, const struct record_number *n);
/* record_quota() writes nothing if bytes is 0. */
void record_quota(struct record_buffer *b, uint64_t bytes);

/* ---- reading ------------------------------------------------------------------------------ */

struct record {
    enum record_kind kind;
    uint8_t db;
    bool if_expiring;              /* For EVICT: true if RECORD_IF_EXPIRING is set. */
    uint16_t group;                /* For PART: the group that has the command. */
    struct slice key;              /* For EVICT and EXPIRE: the key. */
    struct slice chunk;            /* For CHUNK: the bytes. */
    uint64_t upload;               /* For UPLOAD: the id. */
    uint64_t wait_id;              /* For COMMAND: the value of the WAIT_ID prefix, or 0. */
    struct slice permissions;      /* For COMMAND and EXEC: the PERMISSIONS prefix, or empty. */
    struct record_number numbered; /* For COMMAND, EXEC and CHUNK: the NUMBER prefix, or zeros. */
    uint32_t argc;                 /* For COMMAND: the number of arguments. */
    const struct slice *argv; /* The reader owns this array. It is valid until the next read. */
    /* For EXEC: the number of watched keys. Read the rest with record_read_watched(),
     * record_read_count() and record_read_inner(). */
    uint32_t n_watched;
};
struct record_reader {
    const char *at, *end, *begin;
    uint64_t timestamp_ms;
    uint64_t quota_bytes;          /* Memory quota of the last record read, or 0 if it has none. */
    struct record_number numbered; /* The last NUMBER prefix that was read. */
    struct slice *argv;
    uint32_t argv_capacity;
    uint8_t version;
    struct slice epochs;
};
/* record_read_begin() parses the header of an entry's payload, which must outlive the records read
 * from it. It returns LOOM_E_CORRUPT if the version is unknown or the payload is too short. */
int record_read_begin(struct record_reader *r, struct slice payload, struct error *error);
/* record_read_epochs() returns the entry's epochs in *ret. It returns LOOM_E_CORRUPT if a listed
 * plugin is not loaded or does not support its epoch. */
int record_read_epochs(const struct record_reader *r, struct epochs *ret, struct error *error);
/* record_read() reads the next record. It returns 1, or 0 at the end of the entry.
 * Errors: LOOM_E_CORRUPT, with the offset in error; LOOM_E_NOMEM. */
int record_read(struct record_reader *r, struct record *ret, struct error *error);
int record_read_watched(struct record_reader *r, uint8_t *ret_db, struct slice *ret_key,
                        uint64_t *ret_fingerprint, struct error *error);
int record_read_count(struct record_reader *r, uint32_t *ret, struct error *error);
int record_read_inner(struct record_reader *r, struct record *ret, struct error *error);
void record_reader_free(struct record_reader *r);

#endif
