/* transaction.h - what MULTI has gathered and WATCH remembers.
 *
 *   session -> transaction -> queue   commands in order, arguments copied (large ones held)
 *                          -> watched key versions, as they were at WATCH
 *
 * It exists from the first MULTI or WATCH until neither is left.  Thread: its session's.
 */
#ifndef CORE_COMMAND_TRANSACTION_H
#define CORE_COMMAND_TRANSACTION_H

#include "core/command/session.h"
#include "core/protocol/scratch.h"

/* What one client may make the node remember. */
#define TRANSACTION_COMMANDS_MAX 1000000u
#define TRANSACTION_BYTES_MAX (64u << 20)          /* copied arguments and what goes with them */
#define TRANSACTION_BLOB_BYTES_MAX STORE_VALUE_MAX /* large arguments, held as received */
#define TRANSACTION_WATCHED_MAX 65536u
#define TRANSACTION_WATCHED_BYTES_MAX (16u << 20) /* of their names */

/* One queued command: this head, argc slices, argc blobs if it has any, the copied bytes. */
struct queued {
    struct queued *next;
    const struct command *command;
    struct loom_blob **blobs; /* NULL: none */
    uint32_t argc;
    uint8_t db; /* that it runs in, once the transaction is off its session */
    bool said;  /* it has been run already: argv[0] is its reply */
    struct slice argv[];
};

/* Whose version a watched key has.  LOCAL stays so; ASKED becomes LOGGED when the WATCH ends. */
enum watched_kind {
    WATCHED_LOCAL, /* of this node's watch */
    WATCHED_ASKED, /* none yet: the WATCH is on its way through a cluster's log */
    WATCHED_LOGGED /* of that log (store/versions.h) */
};

struct watched {
    struct watch *watch; /* NULL: a free place */
    struct partition *partition;
    uint64_t version;
    uint64_t expires_ms; /* as it was; a change of it would be a new version */
    uint8_t kind;        /* enum watched_kind */
    uint8_t db;          /* logical; not of WATCHED_LOCAL */
};

/* Open addressing by the key's hash: a key that is watched twice is found again. */
struct watched_set {
    struct watched *places;
    uint32_t n, room; /* room is 0 or a power of two, at most half used */
    uint64_t name_bytes;
};

/* A watched key as the log carries it: what it was, in 64 bits. */
struct watched_print {
    struct slice key;
    uint64_t print;
    uint8_t db;      /* logical */
    bool by_version; /* print is a version of the log */
};

struct transaction {
    bool in_multi;
    bool spoiled;     /* an error while queueing: EXEC refuses */
    bool wide;        /* some command wants every partition */
    bool wide_data;   /* and is one that reads or writes them: FLUSHALL, not UNWATCH */
    uint8_t selected; /* for the judge: the database that a queued SELECT has chosen, and one */
    uint32_t flags;   /* of all its commands together */
    uint32_t n_commands;
    struct queued *first, *last;
    struct scratch scratch; /* where they lie */
    uint64_t blob_bytes;
    struct partition_set partitions; /* of all keys of all commands */
    /* Room for the keys of the widest command, so that EXEC allocates nothing. */
    struct store_key *keys;
    uint32_t keys_room;
    struct watched_set watched;
    /* Once it is on its way through the log: in place of watched. */
    struct watched_print *prints;
    uint32_t n_prints;
};

/* ---- transaction.c -------------------------------------------------------------------------- */

/* transaction_get - the session's, made when there is none; NULL: no memory. */
struct transaction *transaction_get(struct session *session);
/* transaction_flags - of all commands that the session has queued, together. */
uint32_t transaction_flags(const struct session *session);
/* transaction_refuse - this command may not stand in MULTI: EXEC will answer EXECABORT. */
void transaction_refuse(struct call *call);
/* transaction_trim - let it go when it holds nothing. */
void transaction_trim(struct session *session);
/* transaction_add - copy a command into the queue.  LOOM_E_NOMEM, LOOM_E_INVALID.  The limits of a
 * client are looked at before: what the log holds was within them once. */
int transaction_add(struct transaction *t, const struct call *call);
/* transaction_run - the queue, one after the other; every lock it needs is held.  A reply each. */
void transaction_run(struct call *exec, struct transaction *t);
/* transaction_run_side - one of them now, with no lock held; its reply is kept for its place.
 * LOOM_E_NOMEM. */
int transaction_run_side(struct call *exec, struct transaction *t, struct queued *q);
/* transaction_answer - one of them is not run: this error, with its code, is its reply.
 * LOOM_E_NOMEM. */
int transaction_answer(struct transaction *t, struct queued *q, const char *error);
/* transaction_forget - queue, prints and memory; the watches have been let go. */
void transaction_forget(struct transaction *t);
/* transaction_free - forget queue and watches.  No partition may be locked by this thread. */
void transaction_free(struct session *session);

/* ---- transaction_watch.c -------------------------------------------------------------------- */

/* watched_changed - has any changed, gone, come or expired, as far as this node can tell before
 * the log does?  Their partitions are locked. */
bool watched_changed(const struct watched_set *set, uint64_t now_ms);
void watched_partitions(const struct watched_set *set, struct partition_set *ret);
/* watched_changed_now - the same as watched_changed(), but it locks their partitions itself. */
bool watched_changed_now(const struct watched_set *set, struct store *store, uint64_t now_ms);
/* watched_clear - forget all; locked: the partitions are, else they are locked one by one. */
void watched_clear(struct watched_set *set, uint64_t now_ms, bool locked);

/* transaction_watch_ask - a WATCH is about to go into a cluster's log: its session watches the keys
 * from now on.  false: the reply says why not.  Locks partitions for moments.
 * transaction_watch_answer - it has ended, with their version; VERSIONS_NEVER: it has failed, and
 * the next EXEC refuses, since a client that pipelines has sent that already. */
bool transaction_watch_ask(struct call *call);
void transaction_watch_answer(struct session *session, uint64_t version);

/* transaction_run_watch, transaction_run_unwatch - WATCH, UNWATCH. */
void transaction_run_watch(struct call *call);
void transaction_run_unwatch(struct call *call);

#endif
