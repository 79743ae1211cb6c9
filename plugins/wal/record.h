/* record.h - what a log entry says: commands, and keys that leave, as bytes.
 *
 *   payload:  u8 version | u64 stamp_ms | epochs | record ...
 *   epochs:   from version 3 on: u8 n | n x (varint bytes | name of a plugin | u8 epoch)
 *   record:   u8 kind, then
 *     COMMAND  u8 db | argv
 *     EVICT    u8 db | key              a victim of the memory limit; from version 3 on with
 *                                       RECORD_IF_EXPIRING in db: unless it has no expiry by then
 *     EXPIRE   u8 db | key              to be removed if it has expired by the stamp
 *     EXEC     varint n_watched | n_watched x (u8 db | key | u64 print)
 *                                       with RECORD_BY_VERSION in db: a version, not a print
 *              varint n_commands | n_commands x (u8 db | argv)
 *     PART     u16 group                this entry belongs to a command over several groups; the
 *                                       record itself stands in that group's entry of the bundle
 *     CHUNK    varint bytes | bytes     of large values that go ahead:
 * plugins/wal/replica/state/stage.h
 *     UPLOAD   varint id                the next record gets those values
 *     TICKET   varint ticket            of the next record, a command that may block: blocking.h
 *     ALLOWANCE varint bytes            of the commands that follow, from version 4 on: allowance.h
 *     RIGHTS   varint bytes | text      of the user whose scripts the next record runs
 *     STREAM   u64 id | varint acknowledged     of the NUMBERs that follow, from version 5 on
 *     NUMBER   varint 2 x (number - the one before in this STREAM, or 0) + (1 for RESP3)
 *                                       the reply to the next record is kept until its client's
 *                                       node has it: plugins/wal/replica/state/replies.h.  Such an
 * EXEC is
 *                                       whole, and such a COMMAND may be one that only reads
 *   argv:     varint argc | argc x (varint bytes | bytes)
 *   key:      varint bytes | bytes
 *
 * Integers are little-endian, varints as in LEB128; db is logical.  What a record does depends on
 * it, on the stamp and on the state alone, so every node that applies it ends up with the same
 * data.
 *
 * The version is one more than the epoch of the project's own commands (epoch.h).  In a cluster's
 * entries of version 1, MOVE, SWAPDB and COPY to another database are refused.
 */
#ifndef PLUGINS_WAL_RECORD_H
#define PLUGINS_WAL_RECORD_H

#include "core/base/bytes.h"
#include "core/base/error.h"
#include "core/command/epoch.h"

#define RECORD_VERSION 1
#define RECORD_VERSION_DBS 2
#define RECORD_VERSION_EPOCHS 3
#define RECORD_BY_VERSION 0x80u
#define RECORD_IF_EXPIRING 0x80u
#define RECORD_HEAD_BYTES 9
#define RECORD_ARGS_MAX (1u << 24) /* the most that server.args_max may be */

enum record_kind {
    RECORD_COMMAND = 1,
    RECORD_EVICT = 2,
    RECORD_EXPIRE = 3,
    RECORD_EXEC = 4,
    RECORD_PART = 5,
    RECORD_CHUNK = 16,
    RECORD_UPLOAD = 17
};
#define RECORD_TICKET 24    /* not a kind that a reader meets: it is read with its command */
#define RECORD_RIGHTS 26    /* likewise */
#define RECORD_STREAM 27    /* likewise */
#define RECORD_NUMBER 28    /* likewise */
#define RECORD_ALLOWANCE 25 /* nor this one: the reader keeps it */

/* A command's place among those that one node has sent to one group. */
struct record_number {
    uint64_t stream;       /* 0: the command has no number */
    uint64_t acknowledged; /* that node has the replies up to this number */
    uint64_t number;
    bool proto3;
};

/* ---- writing: into a buffer that grows; failed once memory is short ----------------------- */

struct record_buffer {
    char *at;
    size_t bytes, room;
    uint64_t stream, number; /* the last record_number() */
    bool failed;
};
void record_begin(struct record_buffer *b, uint64_t stamp_ms); /* keeps a modest buffer */
/* record_epochs - before the first record; without it the version is 1. */
void record_epochs(struct record_buffer *b, const struct epochs *epochs);
void record_free(struct record_buffer *b);
void record_command(struct record_buffer *b, uint8_t db, uint32_t argc, const struct slice *argv);
void record_key(struct record_buffer *b, enum record_kind kind, uint8_t db, struct slice key);
/* record_expiring_victim - a plain EVICT where the entry's version has no other. */
void record_expiring_victim(struct record_buffer *b, uint8_t db, struct slice key);
void record_exec(struct record_buffer *b, uint32_t n_watched);
void record_watched(struct record_buffer *b, uint8_t db, struct slice key, uint64_t print);
void record_commands(struct record_buffer *b, uint32_t n_commands);
void record_inner(struct record_buffer *b, uint8_t db, uint32_t argc, const struct slice *argv);
void record_part(struct record_buffer *b, uint16_t group);
void record_chunk(struct record_buffer *b, struct slice chunk);
void record_upload(struct record_buffer *b, uint64_t upload);
void record_ticket(struct record_buffer *b, uint64_t ticket);
void record_rights(struct record_buffer *b, struct slice text);
void record_number(struct record_buffer *b, const struct record_number *n); /* before those two */
void record_allowance(struct record_buffer *b, uint64_t bytes);             /* nothing for 0 */

/* ---- reading ------------------------------------------------------------------------------ */

struct record {
    enum record_kind kind;
    uint8_t db;
    bool if_expiring;              /* EVICT */
    uint16_t group;                /* PART */
    struct slice key;              /* EVICT, EXPIRE */
    struct slice chunk;            /* CHUNK */
    uint64_t upload;               /* UPLOAD */
    uint64_t ticket;               /* COMMAND: of the TICKET that was read with it, or 0 */
    struct slice rights;           /* COMMAND, EXEC: likewise of RIGHTS, or empty */
    struct record_number numbered; /* COMMAND, EXEC, CHUNK: likewise of NUMBER, or zeros */
    uint32_t argc;                 /* COMMAND */
    const struct slice *argv;      /* in the reader; good until the next record is read */
    uint32_t n_watched; /* EXEC: read on with record_read_watched(), _count(), _inner() */
};
struct record_reader {
    const char *at, *end, *begin;
    uint64_t stamp_ms;
    uint64_t allowance_bytes;      /* of the record that was read last; 0: none */
    struct record_number numbered; /* the last one that was read */
    struct slice *argv;
    uint32_t argv_room;
    uint8_t version;
    struct slice epochs;
};
/* record_read_begin - LOOM_E_CORRUPT: not a version we know, too short. */
int record_read_begin(struct record_reader *r, struct slice payload, struct error *error);
/* record_read_epochs - LOOM_E_CORRUPT: a plugin is not loaded, or does not know its epoch. */
int record_read_epochs(const struct record_reader *r, struct epochs *ret, struct error *error);
/* record_read - the next one: 1; 0: the end; LOOM_E_CORRUPT with offset; LOOM_E_NOMEM. */
int record_read(struct record_reader *r, struct record *ret, struct error *error);
int record_read_watched(struct record_reader *r, uint8_t *ret_db, struct slice *ret_key,
                        uint64_t *ret_print, struct error *error);
int record_read_count(struct record_reader *r, uint32_t *ret, struct error *error);
int record_read_inner(struct record_reader *r, struct record *ret, struct error *error);
void record_reader_free(struct record_reader *r);

#endif
