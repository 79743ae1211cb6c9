/* command.h - a command is a row in a table: a name, its shape, and a function of a call.
 *
 * No sockets here.  A room registers the rows of what it owns (transactions in this room,
 * DEL, INFO and CLIENT in plugins); COMMAND, the documentation and the executor read the same rows.
 *
 * A run function sees its keys already hashed and their partitions locked (row.first_key and so
 * on), writes exactly one reply, and must not block.  Its result depends on the store, the
 * arguments and call->now_ms alone, so that a log of commands can be applied again elsewhere.
 *
 * Loans (base/loan.h).  A call's arguments and keys are good until its run function returns, a
 * decoded record as long as its payload.  A transaction owns all that it names (arguments.h
 * copies).
 */
#ifndef CORE_COMMAND_COMMAND_H
#define CORE_COMMAND_COMMAND_H

#include <loomcache/command.h>

#include "core/base/bytes.h"
#include "core/command/epoch.h"
#include "core/protocol/reply.h"
#include "core/store/observer.h"
#include "core/store/store.h"

enum command_flag {
    COMMAND_READ = 1 << 0,
    COMMAND_WRITE = 1 << 1,
    COMMAND_FAST = 1 << 2,  /* O(1) or nearly: timed by the batch, not one by one */
    COMMAND_GROWS = 1 << 3, /* may need memory: refused with -OOM when there is none */
    COMMAND_ADMIN = 1 << 4,
    COMMAND_NO_AUTH = 1 << 5,   /* allowed before AUTH */
    COMMAND_NO_MULTI = 1 << 6,  /* refused inside MULTI */
    COMMAND_IN_MULTI = 1 << 7,  /* runs at once inside MULTI: EXEC DISCARD MULTI WATCH QUIT RESET */
    COMMAND_ALL_KEYS = 1 << 8,  /* touches every partition: all are locked (FLUSHALL, SWAPDB) */
    COMMAND_OWN_LOCKS = 1 << 9, /* locks by itself, one partition at a time (SCAN, KEYS), by
                                 * call_lock() only: inside EXEC every lock is held already.  What
                                 * locks inside the store (store_set_limits) must be NO_MULTI. */
    COMMAND_LOADING = 1 << 10,  /* allowed while data is being loaded */
    COMMAND_SUBCOMMANDS = 1 << 11, /* argv[1] chooses: children rows */
    COMMAND_WATCHES = 1 << 12,     /* WATCH: changes no data, but in a cluster it is logged */
    COMMAND_NO_SLOWLOG = 1 << 13,  /* carries secrets (AUTH), or its parts are logged (EXEC) */
    COMMAND_EXPANDS = 1 << 20,     /* GROWS, perhaps by far more than its arguments hold */
    COMMAND_NORMALIZED = 1 << 21,  /* an argument may be rewritten on arrival: normalize.h */
    COMMAND_UNLOCKED = 1 << 25,    /* must not run under EXEC's locks: it runs before the others */
    COMMAND_BLOCKS = 1 << 14,      /* its reply may be a notice: blocking.h */
    COMMAND_SUBSCRIBED = 1 << 27,  /* allowed to a client of RESP2 that has subscriptions */
    COMMAND_PUBLISHES = 1 << 28,   /* in a transaction it runs at apply, where that is answered */
    COMMAND_SCRIPT = 1 << 29,      /* with ALL_KEYS: in a cluster, all of the group of its keys */
    COMMAND_NO_SCRIPT = 1 << 15,   /* refused in a script */
    COMMAND_BLIND = 1 << 18,       /* it does not look at its keys' values: fetch.h */
    COMMAND_PROTOCOL_2 = 1 << 16,  /* a cluster refuses it while a member may not know it */
    COMMAND_PROTOCOL_3 = 1 << 17   /* the same; it is of epoch 2 */
};
#define COMMAND_TOO_NEW "TRYAGAIN this command needs all nodes of the cluster to be upgraded"
/* What a log entry may hold; and what runs where its data are, so that nodes forward it and take it
 * from each other.  Everything else runs at the client's own node. */
#define COMMAND_LOGGED (COMMAND_WRITE | COMMAND_WATCHES)
#define COMMAND_ROUTED (COMMAND_READ | COMMAND_LOGGED)

/* Arguments that need a permission and that the key positions of a command do not describe. */
enum command_shape {
    SHAPE_PLAIN,
    SHAPE_KEY_PATTERNS,     /* A key is read; the options BY and GET name patterns, STORE a key. */
    SHAPE_KEYS_OPTION,      /* Argument 3 is the key; if it is empty, the keys follow KEYS. */
    SHAPE_CHANNEL,          /* Argument 1 is a channel. */
    SHAPE_CHANNELS,         /* All arguments are channels. */
    SHAPE_CHANNEL_PATTERNS, /* All arguments are patterns of channels. */
    SHAPE_CHOOSES_DB,       /* Argument 1 is the database that later commands use. */
    SHAPE_TWO_DBS,          /* Arguments 1 and 2 are databases. */
    SHAPE_TARGET_DB,        /* Argument 2 is a second database. */
    SHAPE_DB_OPTION,        /* The option DB names a second database. */
    SHAPE_ALL_DBS,          /* The command affects every database. */
    SHAPE_WRAPPER           /* The arguments from 2 on are another command. */
};

struct call;
struct normalized; /* normalize.h */
struct command {
    const char *name; /* lower case; a subcommand's is "config|get" */
    void (*run)(struct call *call);
    int16_t arity; /* name included; -n: at least n */
    uint32_t flags;
    int8_t first_key, last_key, key_step; /* as in Redis: 0 0 0 none; last -1: to the end */
    const char *group;   /* "string", "generic", "connection", "server", "bitmap", "transactions" */
    const char *since;   /* the Redis version it follows */
    const char *syntax;  /* after the name: "key value [NX | XX] [EX seconds]" */
    const char *summary; /* one sentence */
    const struct command *children; /* COMMAND_SUBCOMMANDS: ends with name == NULL */
    /* Not NULL: where its keys are depends on the arguments, and it may have none.  LOOM_KEY_GROUPS
     * of them; first_key, last_key and key_step are 1, -1, 1 then. */
    const struct loom_keys *key_groups;
    struct loom_acl acl;          /* ACL categories and key usage, as in loomcache/command.h */
    const char *authorized_as;    /* If not NULL, the permissions of this command apply instead. */
    uint32_t excluded_categories; /* These are removed from the derived ACL categories. */
    enum command_shape shape;
    const struct loom_command *door; /* not NULL: the row that it was made of (door.h) ... */
    const struct loom_type *type;    /* ... and the type that came with that */
    /* COMMAND_NORMALIZED: rewrites its arguments; NULL: those of normalize.c.  LOOM_E_NOMEM.
     * If the first argument is always a key, another command may wrap this one and is then the
     * call's command.  The function must therefore count from call->command->first_key. */
    int (*normalize)(struct call *call, struct normalized *n);
    uint8_t set, epoch;  /* it exists since this epoch of this set (epoch.h); 0: always */
    bool always_touches; /* It counts as an access to its keys even in a no-touch session. */
    bool swaps_dbs;      /* It changes which physical database a database number refers to. */
    /* If not NULL, the log records the command under this name while memory is full.  The command
     * of that name may read and delete, but not add data. */
    const char *name_when_full;
};
/* After the syntax the summary, then other members by name, such as CMD_KEYS(). */
#define CMD_ROW(name_, run_, arity_, flags_, group_, since_, syntax_, ...)                         \
    {.name = name_,                                                                                \
     .run = run_,                                                                                  \
     .arity = arity_,                                                                              \
     .flags = flags_,                                                                              \
     .group = group_,                                                                              \
     .since = since_,                                                                              \
     .syntax = syntax_,                                                                            \
     .summary = __VA_ARGS__}
#define CMD_KEYS(first, last, step) .first_key = first, .last_key = last, .key_step = step

/* command_in_force - does it exist in these epochs?  They may be shared. */
static inline bool command_in_force(const struct command *command, const struct epochs *epochs)
{
    uint8_t epoch = __atomic_load_n(&epochs->of[command->set], __ATOMIC_RELAXED);

    return epoch >= (command->flags & COMMAND_PROTOCOL_3 ? 2 : command->epoch);
}

/* command_is_of_type - is it a data type's?  Those get room by an estimate, and may supply or wait
 * for a key.  The door's rows of LOOM_CMD_STRINGS do neither, like the core's own. */
static inline bool command_is_of_type(const struct command *command)
{
    return command->door != NULL && !(command->door->flags & LOOM_CMD_STRINGS);
}

/* Which arguments of one call are keys. */
struct key_places {
    uint32_t n, step;
    struct {
        uint32_t first, n;
    } runs[LOOM_KEY_GROUPS];
};
static inline uint32_t key_places_at(const struct key_places *places, uint32_t i)
{
    size_t run = 0;

    while (i >= places->runs[run].n) i -= places->runs[run++].n;
    return places->runs[run].first + i * places->step;
}

struct session;  /* core/command/session.h */
struct executor; /* core/command/execute.h */

struct call {
    const struct command *command;
    struct executor *executor; /* whose thread this is */
    struct store *store;
    struct session *session;
    struct reply *reply;
    uint32_t argc;
    const struct slice *argv;
    struct loom_blob *const *blobs; /* NULL, or per argument the blob it was received in, or NULL */
    uint64_t now_ms;
    uint32_t n_keys;
    const struct store_key *keys; /* in argument order; partitions are locked */
    /* In a cluster: the partitions of one group, which a command without keys is about.  n 0: all.
     */
    uint32_t first_partition, n_partitions;
    uint32_t ordinal; /* in a script: which of its commands, so that each draws other numbers */
    uint64_t ticket;  /* of a blocking command in a cluster's log: blocking.h; 0: it has none */
    bool may_yield, yielded; /* turn.h */
    bool locked; /* by EXEC, for every command of its transaction: call_lock() has nothing to do */
    bool applying;    /* from the log: now_ms is the entry's stamp, locks are taken to apply */
    bool silent;      /* the client has switched this reply off */
    bool detached;    /* its session is not a connection's: run for the log */
    bool admitted;    /* by hooks.admit of execute.h */
    bool unannounced; /* a step of another command, which tells the keyspace event itself */
};

/* ---- the table -------------------------------------------------------------------------- */

#define COMMANDS_MAX 384u

/* command_register - add copies of rows (ends with name == NULL; what they point to is static).
 * A row called "client|tracking" joins the subcommands of one that is there already.
 * [init]  LOOM_E_LIMIT: too many, or an empty name; LOOM_E_INVALID: there is one already. */
int command_register(const struct command *rows);
/* command_find - by name, any case; NULL: unknown.  A few nanoseconds.  [any-thread] */
const struct command *command_find(struct slice name);
/* command_find_in - for what is applied: a command that is not in force is unknown, as it is to a
 * replica that lacks it. */
static inline const struct command *command_find_in(struct slice name, const struct epochs *epochs)
{
    const struct command *command = command_find(name);

    return command != NULL && command_in_force(command, epochs) ? command : NULL;
}
const struct command *command_child(const struct command *parent, struct slice name);
/* command_resolve - the row that these arguments run, a subcommand's where there are such.  NULL:
 * there is none, or their number does not fit it. */
const struct command *command_resolve(uint32_t argc, const struct slice *argv);
size_t command_count(void);
const struct command *command_at(size_t i); /* in order of registration; i is also its stats id */
size_t command_index(const struct command *command); /* a subcommand's is its parent's */
/* command_key_places - false: the arguments do not fit the row, and there are no keys. */
bool command_key_places(const struct command *command, uint32_t argc, const struct slice *argv,
                        struct key_places *ret);
/* command_keys - the same as a list of at most room indexes; how many keys there are, or -1. */
int command_keys(const struct command *command, uint32_t argc, const struct slice *argv,
                 uint32_t *ret, uint32_t room);

/* command_takes - do so many arguments, its name included, fit the row? */
static inline bool command_takes(const struct command *command, uint32_t argc)
{
    return command->arity > 0 ? argc == (uint32_t)command->arity
                              : argc >= (uint32_t)-command->arity;
}
/* command_logged - is it one that a log entry may hold?  What reads a log asks: its bytes are not
 * a client's, and the executor has not checked them. */
static inline bool command_logged(const struct command *command, uint32_t argc)
{
    return (command->flags & COMMAND_LOGGED) && !(command->flags & COMMAND_SUBCOMMANDS) &&
           command_takes(command, argc);
}

/* The tables of this room. */
extern const struct command command_rows_transaction[];
extern const struct command command_rows_blocking[];

/* cmd_help - HELP of any container, from its rows. */
void cmd_help(struct call *call);

/* ---- helpers for run functions ------------------------------------------------------------- */

/* call_lock, call_unlock - one partition, for COMMAND_OWN_LOCKS. */
static inline void call_lock(const struct call *call, struct partition *p)
{
    if (!call->locked) partition_lock(p, call->now_ms);
}
static inline void call_unlock(const struct call *call, struct partition *p)
{
    if (!call->locked) partition_unlock(p);
}

/* call_first, call_end - the partitions that a command without keys is about: [first, end). */
static inline uint32_t call_first(const struct call *call) { return call->first_partition; }
static inline uint32_t call_end(const struct call *call)
{
    return call->n_partitions != 0 ? call->first_partition + call->n_partitions
                                   : store_n_partitions(call->store);
}

/* call_notify - a keyspace event: this has been done to key i. */
static inline void call_notify(const struct call *call, uint32_t i, enum loom_event event_class,
                               const char *name)
{
    observer_event(&call->keys[i], event_class, name);
}

/* call_error - "-ERR " and the text; reply_error() is for errors with another code.  It returns
 * false, as the next two do: what a function returns that has had to write an error. */
bool call_error(struct call *call, const char *format, ...) LOOM_PRINTF(2, 3);
bool call_syntax_error(struct call *call);
/* call_failed - reply for a negative LOOM_E_*: -OOM ... for NOSPACE and NOMEM. */
bool call_failed(struct call *call, int code);
void call_wrong_args(struct call *call); /* ERR wrong number of arguments for 'x' command */
/* For "%.*s" in an error: at most so many bytes of what a client has sent. */
#define CMD_SHOWN(slice, max) (int)((slice).bytes < (max) ? (slice).bytes : (max)), (slice).at
/* call_i64 - parse an argument; on failure the reply has been written and false is returned. */
bool call_i64(struct call *call, uint32_t arg, int64_t *ret);
/* call_timeout - milliseconds, not negative. */
bool call_timeout(struct call *call, uint32_t arg, int64_t *ret);

#endif
