/* The guard wraps the data commands where they execute, with their partitions locked. A command
 * that needs a missing key is refused with CALL_RETRY. A write cancels the key's load and leaves a
 * pending write, or is rolled back.
 *
 * Thread: the one that executes the command. */
#ifndef PLUGINS_INTERNAL_SOURCES_GUARD_H
#define PLUGINS_INTERNAL_SOURCES_GUARD_H

#include "core/store/effects.h"
#include "plugins/internal/sources/state.h"

/* This reply means that another write of the key is in flight, or has waited for longer. */
#define GUARD_BUSY CALL_RETRY " to finish an earlier write"
/* The reply of a write-through is this error, with the name of the source and that of the key that
 * will hold the outcome. The client's node replaces it with that outcome. */
#define GUARD_UNCONFIRMED "UNCERTAIN source %s has not confirmed the write %.*s"
#define GUARD_ONE_ROW                                                                              \
    "ERR source %s has write = through, so a command, transaction or script that writes a row "    \
    "must use no other key and change nothing else. Send separate commands"
#define GUARD_WRONGTYPE "WRONGTYPE the keys of source %s have the type %s"
#define GUARD_TYPE_OF(source)                                                                      \
    (source)->name, source_layout(source)->type == SOURCE_HASH ? "hash" : "string"
#define GUARD_NO_EXPIRY                                                                            \
    "ERR source %s writes this key to its database, where it would not expire. Keep locks and "    \
    "other keys with an expiry outside its prefix"

/* ---- guard.c --------------------------------------------------------------------------------- */

/* guard_wrap_commands() wraps the commands that are registered so far. A node without a source
 * wraps only those that name a database. [init] */
void guard_wrap_commands(void);
/* guard_set_refusing() lets a node without a source refuse keys. All partitions must be
 * locked. [any-thread] */
void guard_set_refusing(bool is_refusing);

/* ---- guard_write.c --------------------------------------------------------------------------- */

/* guard_write() runs a command that may change a key of a source. */
void guard_write(struct call *call, uint32_t uses);

/* ---- guard_unit.c ---------------------------------------------------------------------------- */

/* On a node with a log, a command, transaction or script is one unit. If a source that writes
 * refuses a part of it, all of it is rolled back. A write-through is rolled back too, and only its
 * pending write stays, so that no client sees a value that the database may still reject. It takes
 * effect later than it has run, so it must not depend on any other key. */
struct guarded_unit {
    struct call *call;
    struct effects_savepoint savepoint;
    size_t reply_bytes, reply_offset;
    uint64_t key_hash;     /* This identifies the first key that the unit has used, or is 0. */
    bool uses_more;        /* True if it has used a second key or all keys, or has published. */
    struct source *source; /* The source of the write-through, or NULL. */
    struct state_key pending;
    char refusal[320];
};
extern thread_local struct guarded_unit *guarded_unit; /* The open unit, or NULL. */

/* guarded_unit_begin() returns false if a unit is open already, or if there is no log. Otherwise
 * guarded_unit_end() must follow, which returns false if it has replaced the reply. */
bool guarded_unit_begin(struct guarded_unit *unit, struct call *call);
bool guarded_unit_end(struct guarded_unit *unit);
/* These two functions note the keys that the open unit uses, if there is one. */
void guarded_unit_note_key(struct loom_slice name, uint8_t db);
void guarded_unit_note_call(const struct call *call);
/* guarded_unit_note_row() notes the pending write of a write-through, which has PENDING_OPEN. It
 * returns false if the unit has written another row. */
bool guarded_unit_note_row(struct source *source, const struct store_key *pending);
static inline bool guarded_unit_has_opened(struct loom_slice pending)
{
    return guarded_unit != NULL && guarded_unit->source != NULL &&
           slice_equal(name_of_key(&guarded_unit->pending.key), pending);
}
/* guard_refuse() writes an error reply, and fails the open unit if the source writes. */
void guard_refuse(struct call *call, const struct source *source, const char *format, ...)
    LOOM_PRINTF(3, 4);

/* guard_next_effect() reads the redo record at *offset and advances that, or returns false at
 * `end`. The key of the record moves when more records are added. */
bool guard_next_effect(size_t *offset, size_t end, struct effect_record *ret);

#endif
