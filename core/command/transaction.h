/* A transaction holds the commands that MULTI has queued and the keys that WATCH monitors.
 *
 *   session -> transaction -> queue    commands in order; arguments are copied, blobs are shared
 *                          -> watched  the version of each key at the time of WATCH
 *
 * The struct exists from the first MULTI or WATCH until neither is active.
 * Thread: the session's thread. */
#ifndef CORE_COMMAND_TRANSACTION_H
#define CORE_COMMAND_TRANSACTION_H

#include "core/command/session.h"
#include "core/protocol/scratch.h"

/* These limits bound the memory that the transaction of one client can use. */
#define TRANSACTION_COMMANDS_MAX 1000000u
#define TRANSACTION_BYTES_MAX (64u << 20)          /* Copied arguments and their metadata. */
#define TRANSACTION_BLOB_BYTES_MAX STORE_VALUE_MAX /* Large arguments, kept in their blobs. */
#define TRANSACTION_WATCHED_MAX 65536u
#define TRANSACTION_WATCHED_BYTES_MAX (16u << 20) /* The total length of the watched keys. */

/* This struct is the header of one queued command. It is followed by the copy of the arguments that
 * arguments.h describes. */
struct queued {
    struct queued *next;
    const struct command *command;
    struct blob **blobs; /* NULL if no argument has a blob. */
    uint32_t argc;
    /* The command's database, for use after the transaction is detached from its session. */
    uint8_t db;
    bool has_reply;  /* True if the command has already run. argv[0] then holds its reply. */
    size_t reply_at; /* For a deferred command, the reply_waiting() at which its reply belongs. */
    struct loom_slice argv[];
};

/* This enum specifies where the version of a watched key comes from. WATCHED_LOCAL never changes.
 * WATCHED_PENDING becomes WATCHED_LOGGED when the WATCH completes. */
enum watched_kind {
    WATCHED_LOCAL, /* The version is that of this node's struct watch. */
    /* There is no version yet, because the WATCH is still going through the Raft log. */
    WATCHED_PENDING,
    WATCHED_LOGGED /* The version comes from the leader's watch table (store/extension.h). */
};
#define VERSIONS_NEVER 0u /* No key ever has this version. */

struct watched {
    struct watch *watch; /* NULL marks a free slot. */
    struct partition *partition;
    uint64_t version;
    /* The key's expiry at the time of WATCH. Changing the expiry would also change the version. */
    uint64_t expires_ms;
    uint8_t kind; /* A value of enum watched_kind. */
    uint8_t db;   /* The logical database number. It is not used for WATCHED_LOCAL. */
};

/* This hash table holds the watched keys, with open addressing by the key's hash. A key that is
 * watched twice has only one slot. */
struct watched_set {
    struct watched *slots;
    /* The number of keys and of slots. The capacity is 0 or a power of two, and at most half of it
     * is used. */
    uint32_t n, capacity;
    uint64_t name_bytes;
};

/* This struct is a watched key of a transaction that has been submitted. A 64-bit fingerprint
 * represents the key's state at the time of WATCH. */
struct watched_fingerprint {
    struct loom_slice key;
    uint64_t fingerprint;
    uint8_t db;      /* The logical database number. */
    bool by_version; /* True if the fingerprint is a version that the leader keeps. */
};

struct transaction {
    bool in_multi;
    bool aborted;   /* True after an error during queuing. EXEC then replies -EXECABORT. */
    bool locks_all; /* True if some command needs the locks of all partitions. */
    /* True if such a command also accesses data, like FLUSHALL and unlike UNWATCH. */
    bool accesses_all;
    bool has_unknown_size; /* True if it may copy its own writes, which a dry run cannot see. */
    bool runs_once;        /* True if it has no rollback, because it uses no data or a modifier. */
    bool defers;     /* True if transaction_run() skips the commands that a rollback cannot undo. */
    bool is_counted; /* True once it was counted as cross-slot. A retry must not count again. */
    /* For ACL checks: the database of the last queued SELECT plus 1, or 0 if there was none. */
    uint8_t selected;
    uint32_t flags; /* The union of the flags of all queued commands. */
    uint32_t n_commands;
    struct queued *first, *last;
    struct scratch scratch; /* The memory of the queued commands. */
    uint64_t blob_bytes;
    struct partition_set partitions; /* The partitions of all keys of all queued commands. */
    /* This array has space for the keys of the command with the most keys, so that EXEC allocates
     * no memory. */
    struct store_key *keys;
    uint32_t keys_capacity;
    struct watched_set watched;
    /* These decide while the transaction is submitted. `watched` stays for another attempt. */
    struct watched_fingerprint *fingerprints;
    uint32_t n_fingerprints;
};

/* command_db_after() returns the database that is selected after a command has run in `db`. */
static inline uint8_t command_db_after(const struct command *command, const struct loom_slice *argv,
                                       uint8_t db)
{
    uint64_t n;

    if (command->shape != SHAPE_CHOOSES_DB || !bytes_to_u64(argv[1], &n)) return db;
    return n < STORE_DBS ? (uint8_t)n : db;
}

/* A cursor visits the queued commands in order, and follows each SELECT that has yet to run. */
struct transaction_cursor {
    struct queued *q; /* The current command, or NULL before the first. */
    uint8_t db;       /* The database in which q runs. */
    bool has_changed_db;
};

/* transaction_next() advances a cursor, which starts zeroed. It returns false at the end. */
static inline bool transaction_next(const struct transaction *t, struct transaction_cursor *at)
{
    const struct queued *q = at->q;
    uint8_t db = q == NULL || q->has_reply ? at->db : command_db_after(q->command, q->argv, at->db);

    at->has_changed_db |= db != at->db;
    at->q = q != NULL ? q->next : t->first;
    if (at->q != NULL) at->db = at->has_changed_db ? db : at->q->db;
    return at->q != NULL;
}

/* ---- transaction.c -------------------------------------------------------------------------- */

/* transaction_flags() returns the union of the flags of all commands that the session has
 * queued. */
uint32_t transaction_flags(const struct session *session);
/* transaction_add() copies a command into the queue. It does not check the per-client limits. The
 * caller does that for a client, and a transaction from the log has already passed them.
 * Errors: LOOM_E_NOMEM, or LOOM_E_INVALID if a key is too long. */
int transaction_add(struct transaction *t, const struct call *call);
/* transaction_run() runs the queued commands in order, and writes an array with one reply for each.
 * The caller holds all locks that they need. It returns false if it wrote an error instead, or if
 * the reply has failed. Call it through command_wrapper.transaction. */
bool transaction_run(struct call *exec, struct transaction *t);
/* transaction_destroy() frees a transaction, and unwatches its keys. If it has any, the calling
 * thread must not hold a partition lock. */
void transaction_destroy(struct transaction *t);
/* transaction_free() discards the session's queue and unwatches its keys. The calling thread must
 * not hold a partition lock. */
void transaction_free(struct session *session);

/* ---- watched keys ---------------------------------------------------------------------------- */

/* watched_changed() returns true if a watched key was modified, deleted, created or has expired. It
 * detects only changes that this node can see without consulting the log. The caller holds the
 * locks of the keys' partitions. */
bool watched_changed(const struct watched_set *set, uint64_t now_ms);
/* watched_partitions() adds the partitions of the watched keys to *ret. */
void watched_partitions(const struct watched_set *set, struct partition_set *ret);
/* watched_changed_now() is like watched_changed(), but locks the partitions itself. */
bool watched_changed_now(const struct watched_set *set, struct store *store, uint64_t now_ms);
/* watched_clear() unwatches all keys and frees the table. `locked` is true if the caller holds the
 * locks of their partitions. Otherwise, the function locks each partition in turn. */
void watched_clear(struct watched_set *set, uint64_t now_ms, bool locked);

/* transaction_watch_begin() is called before a WATCH is submitted to a cluster's Raft log. The
 * session watches the keys from then on. The function briefly locks partitions. On failure, it
 * writes an error reply and returns false. */
bool transaction_watch_begin(struct call *call);
/* transaction_watch_complete() records the version of the keys when that WATCH completes.
 * VERSIONS_NEVER means that it failed. The next EXEC is then aborted, because a pipelining client
 * may already have sent it. */
void transaction_watch_complete(struct session *session, uint64_t version);

#endif
