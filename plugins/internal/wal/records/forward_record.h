/* This header defines how a node encodes the commands that it forwards to a leader: as a sequence
 * of records (cluster/transport/forward_frame.h). A record is a u8 kind followed by:
 *
 *   COMMAND      u8 db | argv
 *   EXEC         varint n_watched | n_watched x (u8 db | key | u64 fingerprint)
 *                varint n_commands | n_commands x (u8 db | argv)
 *   CHUNK        varint bytes | bytes
 *   UPLOAD       varint id
 *   WAIT_ID      varint id
 *   ATTEMPT      u64 seed | u64 time | u32 commands | u32 lines | u8 is a guess
 *   PERMISSIONS  varint bytes | text
 *   SESSION      u64 id | varint acknowledged
 *   NUMBER       varint 2 x (number - previous number in this SESSION, or 0) + (1 for RESP3)
 *
 *   argv         varint argc | argc x (varint bytes | bytes)
 *   key          varint bytes | bytes
 *
 * - EXEC is a transaction. RECORD_BY_VERSION in a watched key's db means that the u64 is a version
 *   number and not a fingerprint (transaction_log.h).
 * - CHUNK carries part of a large value ahead of its command (plugins/internal/wal/state/stage.h).
 *   UPLOAD attaches these values to the next record.
 * - WAIT_ID identifies the next record, which is a command that may block (blocking.h).
 * - ATTEMPT makes the next record an attempt of a script, with this struct script_history.
 * - PERMISSIONS holds the ACL rules for the scripts that the next record runs.
 * - SESSION names the forwarding session of the NUMBER records that follow.
 * - NUMBER is the sequence number of the next record. That record's reply is kept until the
 *   client's node has received it (plugins/internal/wal/state/replies.h). A numbered EXEC includes
 *   all its commands, and a numbered COMMAND may be read-only.
 *
 * Integers are little-endian, and varints are LEB128. db is the logical database number. Records
 * are never stored. A new kind needs a new version of the peer protocol. */
#ifndef PLUGINS_INTERNAL_WAL_RECORDS_FORWARD_RECORD_H
#define PLUGINS_INTERNAL_WAL_RECORDS_FORWARD_RECORD_H

#include "core/base/bytes.h"
#include "core/base/error.h"
#include "plugins/internal/common/script_scope.h"

#define RECORD_BY_VERSION 0x80u
#define RECORD_ARGS_MAX (1u << 24) /* Upper limit of the setting server.args_max. */

enum record_kind { RECORD_COMMAND = 1, RECORD_EXEC = 4, RECORD_CHUNK = 16, RECORD_UPLOAD = 17 };
/* The following kinds are prefixes. record_read() never returns them as records: it stores their
 * values in the record that follows. */
#define RECORD_WAIT_ID 24
#define RECORD_PERMISSIONS 26
#define RECORD_SESSION 27
#define RECORD_NUMBER 28
#define RECORD_ATTEMPT 29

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
/* record_reset() empties b. It keeps the allocation unless it is large. */
void record_reset(struct record_buffer *b);
void record_free(struct record_buffer *b);
void record_command(struct record_buffer *b, uint8_t db, uint32_t argc,
                    const struct loom_slice *argv);
/* To write a transaction, call record_exec(), record_watched() for each watched key,
 * record_commands(), and record_inner() for each command. */
void record_exec(struct record_buffer *b, uint32_t n_watched);
void record_watched(struct record_buffer *b, uint8_t db, struct loom_slice key,
                    uint64_t fingerprint);
void record_commands(struct record_buffer *b, uint32_t n_commands);
void record_inner(struct record_buffer *b, uint8_t db, uint32_t argc,
                  const struct loom_slice *argv);
void record_chunk(struct record_buffer *b, struct loom_slice chunk);
void record_upload(struct record_buffer *b, uint64_t upload);
void record_wait_id(struct record_buffer *b, uint64_t wait_id);
void record_permissions(struct record_buffer *b, struct loom_slice text);
/* record_attempt() must precede record_permissions(). */
void record_attempt(struct record_buffer *b, const struct script_history *history);
/* record_number() must precede the other prefixes. */
void record_number(struct record_buffer *b, const struct record_number *n);

/* ---- reading ------------------------------------------------------------------------------ */

struct record {
    enum record_kind kind;
    uint8_t db;
    struct loom_slice chunk;       /* For CHUNK: the bytes. */
    uint64_t upload;               /* For UPLOAD: the id. */
    uint64_t wait_id;              /* For COMMAND: the value of the WAIT_ID prefix, or 0. */
    struct loom_slice permissions; /* For COMMAND and EXEC: the PERMISSIONS prefix, or empty. */
    struct record_number numbered; /* For COMMAND, EXEC and CHUNK: the NUMBER prefix, or zeros. */
    struct script_history history; /* For COMMAND and EXEC: the ATTEMPT prefix, or zeros. */
    uint32_t argc;                 /* For COMMAND: the number of arguments. */
    /* The reader owns this array. It is valid until the next read. */
    const struct loom_slice *argv;
    /* For EXEC: the number of watched keys. Read the rest with record_read_watched(),
     * record_read_count() and record_read_inner(). */
    uint32_t n_watched;
};
struct record_reader {
    const char *at, *end, *begin;
    struct record_number numbered; /* The last NUMBER prefix that was read. */
    struct loom_slice *argv;
    uint32_t argv_capacity;
};
/* record_read_begin() starts reading a payload, which must outlive the records read from it. */
void record_read_begin(struct record_reader *r, struct loom_slice payload);
/* record_read() reads the next record. It returns 1, or 0 at the end of the payload.
 * Errors: LOOM_E_CORRUPT, with the offset in error; LOOM_E_NOMEM. */
int record_read(struct record_reader *r, struct record *ret, struct error *error);
int record_read_watched(struct record_reader *r, uint8_t *ret_db, struct loom_slice *ret_key,
                        uint64_t *ret_fingerprint, struct error *error);
int record_read_count(struct record_reader *r, uint32_t *ret, struct error *error);
int record_read_inner(struct record_reader *r, struct record *ret, struct error *error);
void record_reader_free(struct record_reader *r);

#endif
