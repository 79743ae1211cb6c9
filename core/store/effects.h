/* The store can record the effects of the commands that one thread executes. A struct effects
 * collects four things:
 *
 *   redo    records that repeat the changes in another store (effect_record.h); only with a log
 *   notes   records that accompany the changes, such as keyspace events; only with a log
 *   undo    records that take the changes back
 *   held    messages that must not be sent unless the changes last
 *
 * Recording is active while effects_current is set. In a logged store (logged.h) that is the case
 * for every write, and one struct effects holds a whole batch of commands. An in-memory store
 * records only within a savepoint, so that a script or a command can be rolled back.
 *
 * The store's own functions call the recorder, so a command needs no code for it. A value is logged
 * as a whole or as its difference from the old value. A large object is logged as the edits that
 * its type describes (loomcache/type.h), or else as a whole.
 *
 * The limit of the process never refuses an undo record. If the system cannot allocate one, the
 * change fails before it is made. Only a removal, or an edit that a type has begun, cannot fail,
 * and then has no undo.
 *
 * The records belong to the account of writes (mem.h). If a command's records need more memory than
 * is available, has_failed is set, and the owner rolls the command back. Undo records are still
 * added until then, so a loop over many keys must test effects_have_failed().
 *
 * Thread: one thread at a time uses a struct effects. */
#ifndef CORE_STORE_EFFECTS_H
#define CORE_STORE_EFFECTS_H

#include "core/store/effect_record.h"
#include "core/store/types.h"

/* The redo records and notes of one batch may not exceed this size, which fits in one WAL frame. */
#define EFFECTS_BYTES_MAX (896u << 20)
/* A command may always record this much, so that keys can be deleted on a full node. */
#define EFFECTS_ALWAYS_BYTES (256u << 10)

struct effects_buffer {
    char *at;
    size_t bytes, capacity;
};

/* A position in a struct effects. A zeroed position is the beginning. */
struct effects_position {
    size_t redo, notes, undo, held;
    uint64_t n_losses, added_bytes, retained_bytes, removed_bytes;
    size_t watches;
};

/* This struct describes a string that a command is editing through a pointer. */
struct effects_edit {
    const struct store_key *key; /* NULL if no string is being edited. */
    uint64_t from, n;            /* The range that the command may write. */
    size_t undo_at;
};

/* A zeroed struct is empty. The owner sets the members up to `command`. */
struct effects {
    struct store *store;
    struct store_log *log; /* NULL if only undo records and held messages are needed. */
    uint64_t number;       /* The batch number in that log. */
    /* The partitions that the batch may change, and in which it may evict. */
    uint32_t first_partition, n_partitions;
    bool logs_events;       /* True if other nodes need the keyspace events. */
    uint32_t ignores_limit; /* The mask of the pools whose limits the owner enforces itself. */
    /* Bit types_kind(type) is set if some replica may not have the type's apply_edit() yet. */
    uint32_t undescribed_kinds;
    /* Bit types_kind(type) is set for a third-party type, and `epochs` has its active epoch. */
    uint32_t third_party_kinds;
    uint8_t epochs[TYPES_NUMBERS];
    /* Values that the replicas already have. EFFECT_NAMED refers to them by their index. */
    struct blob *const *named;
    uint32_t n_named;
    /* The start of the running command. While it is NULL, the records may draw on the reserve. */
    const struct effects_position *command;

    /* True if a redo record, a note or a held message was lost. The command must be rolled back. */
    bool has_failed;
    bool lacks_memory;     /* True if it has failed for lack of memory. The owner clears it. */
    bool has_moved_blob;   /* True if an undo record references a blob that another key now has. */
    uint32_t logged_kinds; /* The types that are known to have an EFFECT_EPOCH in `redo`. */
    struct effects_buffer redo, notes, undo, held;
    uint64_t n_losses;    /* The number of changes that have no undo. */
    uint64_t added_bytes; /* The bytes that were added to the store. Removals do not count. */
    uint32_t grown_dbs; /* The mask of the physical databases that got them. The owner clears it. */
    uint64_t retained_bytes; /* The size of the old values that the undo records reference. */
    uint64_t charged_bytes;  /* The part of it that has been moved to the account of writes. */
    const loom_entry *moved; /* The source of a RENAME or MOVE, which is about to be removed. */
    uint64_t removed_bytes;  /* The part of effects_bytes() that is due to removed keys. */
    struct flushed *flushed; /* The flushed tables that the undo records keep, newest first. */
    uint64_t flushed_bytes;
    uint64_t edited_bytes; /* The size of the largest edited string. The owner clears it. */
    struct effects_edit edit;
    struct effects_buffer changing;   /* The objects that the running command is changing. */
    struct effects_buffer watches;    /* An array of struct effects_watch. */
    const struct store_key *last_key; /* The key of the last redo record if it is a patch. */
};

extern thread_local struct effects *effects_current;

static inline bool effects_are_recorded(void)
{
    return __builtin_expect(effects_current != NULL, 0);
}

static inline bool effects_are_logged(void)
{
    return effects_are_recorded() && effects_current->log != NULL;
}

static inline bool effects_have_failed(void)
{
    return effects_are_recorded() && effects_current->command != NULL &&
           effects_current->has_failed;
}

/* effects_fail_for_memory() makes the running command fail, if fx->command is set. */
static inline void effects_fail_for_memory(struct effects *fx)
{
    if (fx->command != NULL) fx->has_failed = fx->lacks_memory = true;
}

/* effects_bytes() returns the memory that the records use or keep allocated. */
static inline uint64_t effects_bytes(const struct effects *fx)
{
    return fx->redo.bytes + fx->notes.bytes + fx->undo.bytes + fx->held.bytes + fx->retained_bytes;
}

static inline struct effects_position effects_position(const struct effects *fx)
{
    return (struct effects_position){fx->redo.bytes,     fx->notes.bytes,   fx->undo.bytes,
                                     fx->held.bytes,     fx->n_losses,      fx->added_bytes,
                                     fx->retained_bytes, fx->removed_bytes, fx->watches.bytes};
}

/* effects_size_since() returns the amount that server.transaction_max limits: the bytes recorded or
 * the bytes added to the store, whichever is larger. Deleting keys is free. */
uint64_t effects_size_since(const struct effects *fx, const struct effects_position *from);

/* effects_undo() takes back the changes after a position, newest first. It keeps the redo records,
 * the notes and the held messages. It wakes blocked clients and updates the eviction policy, but
 * evicts nothing and notifies no observer. The caller holds the lock of every changed partition.
 * Values in the storage tier stay there. Without a log, a key that cannot be restored is removed.
 * Errors: LOOM_E_STATE if some change has no undo, and nothing has changed then. After any other
 * error, the data differ from the log and must not be used. */
int effects_undo(struct effects *fx, const struct effects_position *from);

/* effects_truncate() discards everything that was recorded after a position. */
void effects_truncate(struct effects *fx, const struct effects_position *from);

/* effects_drop_undo() frees the undo records once no rollback is possible. It needs no lock. */
void effects_drop_undo(struct effects *fx);

/* effects_send_held() sends the held messages in order, with recording suspended. */
void effects_send_held(struct effects *fx);

/* effects_reset() empties fx but keeps small buffers. effects_free() frees all memory. */
void effects_reset(struct effects *fx);
void effects_free(struct effects *fx);

/* ---- savepoints, with the locks of all partitions that may be changed ------------------------ */

struct effects_savepoint {
    struct effects_position position;
    bool is_outermost; /* True if nothing was being recorded before. */
};

/* effects_begin() starts a savepoint. If nothing is being recorded, as in an in-memory store, it
 * records into `own`, which must be empty. effects_end() ends the savepoint. For the outermost one
 * it sends the held messages and resets `own`. Other threads evict for the changes only then. */
void effects_begin(struct effects_savepoint *ret, struct effects *own, struct store *store);
void effects_end(const struct effects_savepoint *savepoint);

static inline bool effects_can_roll_back(const struct effects_savepoint *savepoint)
{
    return effects_current->n_losses == savepoint->position.n_losses;
}

/* effects_roll_back() calls effects_undo() and effects_truncate() for the savepoint, which stays
 * open. It returns false, and changes nothing, if a change has no undo. With a log, it ends the
 * process if malloc() or a type's apply_edit() fails, because only a restart recovers the data. */
bool effects_roll_back(const struct effects_savepoint *savepoint);
/* effects_merge_undo() drops the copy of an object that a finished command has kept, if an older
 * copy serves the rollback to `outer`. A loop would otherwise keep one copy for each command. */
void effects_merge_undo(const struct effects_savepoint *inner,
                        const struct effects_savepoint *outer);

/* ---- for other components, while effects are recorded ---------------------------------------- */

/* The payload is valid only during the call, and is aligned to 8 bytes. */
typedef void effects_callback(void *arg, struct loom_slice payload);

/* effects_hold() calls send() with the concatenation of the parts when the changes so far are
 * committed, and never if they are rolled back. That may happen on any thread, with the present
 * value of store_writer, and with partition locks or a Raft group's lock held. The function returns
 * false if nothing is being recorded, and the caller then sends the message itself. */
bool effects_hold(effects_callback *send, void *arg, const struct loom_slice *parts,
                  size_t n_parts);

/* effects_on_undo() registers a callback that takes back a change outside the keys. It returns 0
 * or a LOOM_E_* code. */
void effects_on_undo(int (*undo)(void *arg, struct loom_slice payload), void *arg,
                     struct loom_slice payload);

/* effects_keep_watch() saves the state of a WATCH that a change is about to invalidate. Only
 * effects_roll_back() restores it, because no client can have seen the change in that case. */
struct effects_watch {
    void (*restore)(const struct effects_watch *saved);
    void *owner;
    uint64_t key, version;
};
void effects_keep_watch(struct effects_watch saved);

/* effects_add() appends a redo record, or a note if its kind is one. If record->body.data is NULL,
 * the caller fills in the body. The function returns the body, or NULL if the batch has no log or
 * the record does not fit. */
char *effects_add(struct effects *fx, const struct effect_record *record);

/* effects_append() appends bytes that are not a record to the redo buffer. */
void effects_append(struct effects *fx, struct loom_slice bytes);

/* effects_add_for() appends a redo record for a key. */
char *effects_add_for(const struct store_key *key, enum effect_kind kind, uint64_t number,
                      struct loom_slice body);

/* effects_finish_command() logs the strings and objects that the running command has changed
 * through pointers. Call it at the end of the command, before its keys are unlocked. */
void effects_finish_command(void);

#endif
