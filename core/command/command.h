/* This header defines commands and calls. A command definition consists of a name, the layout of
 * the arguments, and a function that executes a call. This component does no network I/O.
 *
 * Each component registers the definitions of its own commands. Transactions are defined here,
 * while DEL, INFO and CLIENT are defined in plugins. The COMMAND command, the generated
 * documentation and the executor all read the same definitions.
 *
 * When a command's run() function is called, its keys (see first_key) are already hashed and their
 * partitions are locked. It must write exactly one reply and must not block.
 *
 * Ownership (see base/buffer_poison.h): the arguments and keys of a call are valid until run()
 * returns. A decoded log record is valid as long as its payload. A transaction owns copies of all
 * its arguments (arguments.h). */
#ifndef CORE_COMMAND_COMMAND_H
#define CORE_COMMAND_COMMAND_H

#include <loomcache/command.h>

#include "core/command/epoch.h"
#include "core/protocol/reply.h"
#include "core/store/observer.h"
#include "core/store/store.h"

enum command_flag {
    COMMAND_READ = 1 << 0,
    COMMAND_WRITE = 1 << 1,
    /* The command is O(1) or close to it. It is timed with its batch instead of individually. */
    COMMAND_FAST = 1 << 2,
    /* The command may need more memory, and is refused with -OOM if none is available. */
    COMMAND_GROWS = 1 << 3,
    COMMAND_ADMIN = 1 << 4,
    COMMAND_NO_AUTH = 1 << 5,  /* The command is allowed before AUTH. */
    COMMAND_NO_MULTI = 1 << 6, /* The command is refused inside MULTI. */
    /* Inside MULTI, the command runs immediately instead of being queued: EXEC, DISCARD, MULTI,
     * WATCH, QUIT and RESET. */
    COMMAND_IN_MULTI = 1 << 7,
    /* The command runs with all partitions locked (FLUSHALL, SWAPDB). */
    COMMAND_ALL_KEYS = 1 << 8,
    /* The command locks partitions itself, with call_lock() (SCAN) or call_lock_all() (KEYS),
     * because all locks are already held inside EXEC. A command that locks through a store function
     * such as store_set_limits() must have COMMAND_NO_MULTI. */
    COMMAND_OWN_LOCKS = 1 << 9,
    COMMAND_LOADING = 1 << 10,     /* The command is allowed while data are being loaded. */
    COMMAND_SUBCOMMANDS = 1 << 11, /* argv[1] selects one of the definitions in `children`. */
    /* The command is WATCH. It changes no data, but a cluster logs it. */
    COMMAND_WATCHES = 1 << 12,
    /* The command is omitted from the slow log, because it contains secrets (AUTH) or because its
     * parts are logged individually (EXEC). */
    COMMAND_NO_SLOWLOG = 1 << 13,
    /* The command has COMMAND_GROWS, and may store far more bytes than its arguments contain. */
    COMMAND_EXPANDS = 1 << 20,
    COMMAND_NORMALIZED = 1 << 21, /* An argument may be rewritten on arrival (normalize.h). */
    /* The command must not run while EXEC holds its locks, so it runs after the rest of the
     * transaction. */
    COMMAND_UNLOCKED = 1 << 25,
    COMMAND_REPORTS = 1 << 17,  /* The command only reports on the node, as INFO does. */
    COMMAND_MODIFIER = 1 << 19, /* Inside EXEC, it affects only the rest of the transaction. */
    COMMAND_BLOCKS = 1 << 14,   /* The command may reply with a would-block marker (blocking.h). */
    /* The command is allowed for a RESP2 client that has subscriptions. */
    COMMAND_SUBSCRIBED = 1 << 27,
    /* The command publishes a message. In a transaction, it runs where the writes run, and the
     * message is held until they are committed. */
    COMMAND_PUBLISHES = 1 << 28,
    /* The command is routed like a script. With COMMAND_ALL_KEYS in a cluster, it may use all
     * partitions of the Raft group of its keys. A real script locks those that it does use. */
    COMMAND_SCRIPT = 1 << 29,
    /* The command reports on the data of the node that runs it, as DEBUG DIGEST does. */
    COMMAND_INSPECTS = 1 << 16,
    COMMAND_NO_SCRIPT = 1 << 15, /* A script cannot call the command. */
    /* Only nodes send the command, and its keys only select where it runs (LOOM.UNWAIT). */
    COMMAND_INTERNAL = 1 << 18
};
#define COMMAND_TOO_NEW "TRYAGAIN this command needs all nodes of the cluster to be upgraded"
/* A log entry may contain only commands with one of the COMMAND_LOGGED flags. Commands with one of
 * the COMMAND_ROUTED flags run on a node that has their data, so nodes forward them to each other.
 * All other commands run on the client's own node. */
#define COMMAND_LOGGED (COMMAND_WRITE | COMMAND_WATCHES)
#define COMMAND_ROUTED (COMMAND_READ | COMMAND_LOGGED)

/* This enum describes arguments that need an ACL permission but are not covered by the key
 * positions of the command. */
enum command_shape {
    SHAPE_PLAIN,
    SHAPE_KEY_PATTERNS,     /* A key is read, and options name patterns or a key to write. */
    SHAPE_KEYS_OPTION,      /* Argument 3 is the key; if it is empty, an option has the keys. */
    SHAPE_CHANNEL,          /* Argument 1 is a channel. */
    SHAPE_CHANNELS,         /* All arguments are channels. */
    SHAPE_CHANNEL_PATTERNS, /* All arguments are patterns of channels. */
    SHAPE_CHOOSES_DB,       /* Argument 1 is the database that later commands use. */
    SHAPE_TWO_DBS,          /* Arguments 1 and 2 are databases. */
    SHAPE_TARGET_DB,        /* Argument 2 is a second database. */
    SHAPE_DB_OPTION,        /* An option names a second database. */
    SHAPE_ALL_DBS,          /* It affects every database. If it has a key, that stands for any. */
    SHAPE_WRAPPER           /* The arguments from 2 on are another command. */
};

struct call;
struct normalized; /* Defined in normalize.h. */
/* This struct is the definition of one command or subcommand. */
struct command {
    const char *name; /* The name in lowercase. A subcommand is named like "config|get". */
    void (*run)(struct call *call);
    int16_t arity; /* The number of arguments, including the name. -n means at least n. */
    uint32_t flags;
    /* The key positions, as in Redis. All three are 0 if the command has no keys. A last_key of -1
     * means the last argument. */
    int8_t first_key, last_key, key_step;
    /* The group in COMMAND DOCS, such as "string", "generic", "connection" or "server". */
    const char *group;
    const char *since;   /* The Redis version that introduced the command. */
    const char *syntax;  /* The arguments after the name: "key value [NX | XX] [EX seconds]". */
    const char *summary; /* A one-sentence description. */
    /* For COMMAND_SUBCOMMANDS: the subcommands, followed by an element with a NULL name. */
    const struct command *children;
    /* If not NULL, the key positions depend on the arguments, and a call may have no keys. The
     * array has LOOM_KEY_SPECS_MAX elements. first_key, last_key and key_step are then 1, -1 and
     * 1. */
    const struct loom_key_spec *key_groups;
    struct loom_acl acl;          /* The ACL categories and key usage, as in loomcache/command.h. */
    uint32_t excluded_categories; /* These are removed from the derived ACL categories. */
    enum command_shape shape;
    /* The use of its keys: bits of enum loom_command_flag, and of enum command_property in
     * plugins/internal/common/command_properties.h, which also defines the values of `split`. */
    uint32_t properties;
    struct command_split {
        uint8_t by, gather;
    } split;
    uint32_t first_option; /* This member and the next are as in struct loom_command. */
    const struct loom_command_option *options;
    void (*own_run)(struct call *call); /* The original of run(), after command_wrap_all(). */
    /* For a command that uses the plugin API (command_api.h): the definition that this struct was
     * translated from. It is NULL for other commands. */
    const struct loom_command *api_def;
    const struct loom_command_ops *api_ops; /* The table of api_def's plugin. */
    /* The data type of the plugin that defines the command, or NULL. */
    const struct loom_type *type;
    /* For COMMAND_NORMALIZED: the function that rewrites the arguments, or NULL for the standard
     * rules in normalize.c. It returns 0 or LOOM_E_NOMEM.
     *
     * If the first argument is always a key, another command may wrap this command, and
     * call->command is then the wrapper. The function must therefore locate its arguments relative
     * to call->command->first_key. */
    int (*normalize)(struct call *call, struct normalized *n);
    /* The command's set, and the first epoch of that set that has the command (epoch.h). Epoch 0
     * means that the command has always existed. */
    uint8_t set, epoch;
    bool always_touches;   /* It counts as an access to its keys even in a no-touch session. */
    uint32_t no_undo_argc; /* For a write: as in struct loom_command (loomcache/command.h). */
};
/* CMD_DEF() initializes a struct command. The argument after syntax_ is the summary. Designated
 * initializers for other members, such as CMD_KEYS(), may follow it. */
#define CMD_DEF(name_, run_, arity_, flags_, group_, since_, syntax_, ...)                         \
    {.name = name_,                                                                                \
     .run = run_,                                                                                  \
     .arity = arity_,                                                                              \
     .flags = flags_,                                                                              \
     .group = group_,                                                                              \
     .since = since_,                                                                              \
     .syntax = syntax_,                                                                            \
     .summary = __VA_ARGS__}
#define CMD_KEYS(first, last, step) .first_key = first, .last_key = last, .key_step = step

/* command_is_active() returns true if the command exists in the given epochs. Other threads may
 * update *epochs concurrently. */
static inline bool command_is_active(const struct command *command, const struct epochs *epochs)
{
    return __atomic_load_n(&epochs->of[command->set], __ATOMIC_RELAXED) >= command->epoch;
}

/* command_is_of_type() returns true if the command belongs to a data type other than strings.
 * Memory for such a command is reserved from an estimate, and the command may block on a key or
 * wake blocked clients. Neither applies to commands with LOOM_CMD_STRINGS or to internal
 * commands. */
static inline bool command_is_of_type(const struct command *command)
{
    return command->api_def != NULL && !(command->api_def->flags & LOOM_CMD_STRINGS);
}

/* command_runs_script() returns true for EVAL, FCALL, their variants, and a plugin's command with
 * LOOM_CMD_SCRIPT. SORT and SCRIPT LOAD are only routed like a script. */
static inline bool command_runs_script(const struct command *command)
{
    const uint32_t flags = COMMAND_SCRIPT | COMMAND_NO_SCRIPT;

    return (command->flags & flags) == flags && command->first_key != 0;
}

/* This struct lists the arguments of one call that are keys. n is the total number of keys. Each
 * run is a range of keys that starts at the argument `first`, with a distance of `step` between
 * keys. */
struct key_positions {
    uint32_t n, step;
    struct {
        uint32_t first, n;
    } runs[LOOM_KEY_SPECS_MAX];
};
/* key_positions_at() returns the argument index of key i, which must be less than positions->n. */
static inline uint32_t key_positions_at(const struct key_positions *positions, uint32_t i)
{
    size_t run = 0;

    while (i >= positions->runs[run].n) i -= positions->runs[run++].n;
    return positions->runs[run].first + i * positions->step;
}

struct session;  /* Defined in core/command/session.h. */
struct executor; /* Defined in core/command/execute.h. */

/* A call is one execution of a command. */
struct call {
    const struct command *command;
    /* The executor of the current thread. It may be NULL in a dry run. */
    struct executor *executor;
    struct store *store;
    struct session *session;
    struct reply *reply;
    uint32_t argc;
    const struct loom_slice *argv;
    /* For each argument, the blob in which it was received, or NULL. The array itself may be
     * NULL. */
    struct blob *const *blobs;
    uint64_t now_ms;
    uint32_t n_keys;
    const struct store_key *keys; /* The keys in argument order. Their partitions are locked. */
    /* In a cluster, a command without keys applies to this range of partitions, which is one Raft
     * group. If n_partitions is 0, it applies to all partitions. */
    uint32_t first_partition, n_partitions;
    uint64_t seed; /* The seed of loom_random(), or 0 until one is chosen. */
    /* The id of the blocked client, for a blocking command in a cluster's Raft log (blocking.h). It
     * is 0 for other calls. */
    uint64_t wait_id;
    /* may_yield is true if the command can still be postponed so that blocked clients are served
     * first. `yielded` is true if it was postponed (blocked_priority.h). */
    bool may_yield, yielded;
    /* True if EXEC already holds the partition locks, so call_lock() does nothing. */
    bool locked;
    /* True if a read was not run, because it would have seen an uncommitted write. */
    bool met_hazard;
    bool is_from_script; /* True if a script has called the command. */
    bool is_queued;      /* True if EXEC runs the command. */
    bool silent;         /* True if the client has suppressed this reply with CLIENT REPLY. */
    /* True if the session belongs to no connection, because the call runs for the log or for
     * another node. */
    bool detached;
    bool admin_filtered; /* True if FILTER_ADMINISTRATIVE has selected the call (filter.h). */
    bool postponed;      /* True if the call is held until requests_wake() or the next tick. */
    /* True if the call is one step of another command, which publishes the keyspace event itself.
     * For a script's command, it means that an earlier run has shown the command to MONITOR. */
    bool suppress_events;
    bool keeps_expired; /* A filter sets this if a read must not remove the keys that it hides. */
    bool may_run_again; /* EXEC sets this while a lack of memory would leave nothing of it. */
    bool is_rewritten;  /* True if normalization has changed an argument (normalize.h). */
    uint8_t review;     /* Bits of enum call_review, which a filter's before() may set. */
};

/* command_only_reads() returns true if the command's only effect is its reply. */
static inline bool command_only_reads(const struct command *command)
{
    return (command->flags & (COMMAND_ROUTED | COMMAND_REPORTS)) != 0 &&
           !(command->flags & (COMMAND_LOGGED | COMMAND_PUBLISHES | COMMAND_BLOCKS));
}
/* command_may_run_again() returns true if nothing is left of it after a lack of memory. */
static inline bool command_may_run_again(const struct command *command)
{
    return (command->flags & (COMMAND_WRITE | COMMAND_BLOCKS)) || command_only_reads(command);
}

/* A filter can ask to review the reply of a client's command (wal/clients/review.c). With
 * REVIEW_MAY_RETRY, the reply may be an error that begins with CALL_RETRY, which means that the
 * command has changed nothing and can run again. */
enum call_review { REVIEW_MAY_RETRY = 1, REVIEW_MAY_DELAY = 2 };
#define CALL_RETRY "TRYAGAIN the command was not run, because a key must wait for its source"

/* ---- the command table ---------------------------------------------------------------------- */

#define COMMANDS_MAX 448u

/* command_register() adds copies of the definitions in `defs`, which ends with a NULL name. All
 * data that they point to must be static. A definition named like "client|tracking" is added to the
 * subcommands of an already registered command. Call the function only during startup.
 * Errors: LOOM_E_LIMIT if the table is full or a name is empty. LOOM_E_INVALID if a name is already
 * registered or a parent command is missing. */
int command_register(const struct command *defs);
/* One plugin may set command_wrapper during startup, to wrap the commands of all others where they
 * execute, with their partitions locked. A command that is not wrapped pays nothing for that. */
struct transaction;
extern struct command_wrapper {
    /* select() sets *run to the wrapper of a command, which calls own_run(), or leaves it. */
    void (*select)(const struct command *command, void (**run)(struct call *call));
    /* This is transaction_run(), or a function that wraps it. */
    bool (*transaction)(struct call *exec, struct transaction *t);
    void (*nested)(const struct call *call); /* If set, it sees each call of execute_locked(). */
} command_wrapper;
/* command_wrap_all() calls select() for each wrappable command. Call it during startup, or with all
 * partitions locked. The subcommands of internal plugins are constant, and cannot be wrapped. */
void command_wrap_all(void);
static inline bool command_is_wrappable(const struct command *command)
{
    return command->api_def != NULL || strchr(command->name, '|') == NULL;
}
/* command_find() looks up a command by name, ignoring case, and returns NULL if it is unknown. It
 * takes a few nanoseconds and may be called on any thread. */
const struct command *command_find(struct loom_slice name);
/* command_child() returns the subcommand of `parent` with the given name, ignoring case, or
 * NULL. */
const struct command *command_child(const struct command *parent, struct loom_slice name);
/* command_resolve() returns the definition of the command or subcommand that these arguments
 * select. It returns NULL if there is none, or if argc does not match its arity. */
const struct command *command_resolve(uint32_t argc, const struct loom_slice *argv);
size_t command_count(void);
/* command_at() returns command i in order of registration. */
const struct command *command_at(size_t i);
/* command_index() is the inverse of command_at(). For a subcommand, it returns the index of the
 * parent. */
size_t command_index(const struct command *command);
/* Each subcommand has statistics of its own. These functions are like the previous three, but
 * number the subcommands too, after all commands. */
size_t command_stats_count(void);
const struct command *command_stats_at(size_t i);
size_t command_stats_index(const struct command *command);
/* command_key_positions() computes which arguments are keys. It returns false, with no keys in
 * *ret, if the arguments do not match the key positions of the definition. */
bool command_key_positions(const struct command *command, uint32_t argc,
                           const struct loom_slice *argv, struct key_positions *ret);

/* A zeroed cursor is before the first option of a call. */
struct option_cursor {
    const struct loom_command_option *option;
    uint32_t value, next; /* `value` is the index after the keyword, and may equal argc. */
    bool has_unknown;     /* True if an earlier word was not in the table of options. */
};
/* command_next_option() moves to the next option in the arguments, or returns false at their end.
 * It is the only code that looks for the options of another plugin's command. */
bool command_next_option(const struct command *command, uint32_t argc,
                         const struct loom_slice *argv, struct option_cursor *cursor);

/* command_takes() returns true if argc, which includes the command's name, matches the arity. */
static inline bool command_takes(const struct command *command, uint32_t argc)
{
    return command->arity > 0 ? argc == (uint32_t)command->arity
                              : argc >= (uint32_t)-command->arity;
}
/* These are the command tables of this directory. */
extern const struct command command_defs_transaction[];
extern const struct command command_defs_blocking[];

/* cmd_help() implements the HELP subcommand of any command. It generates the text from the
 * definitions of the subcommands. */
void cmd_help(struct call *call);

/* ---- helpers for run functions ------------------------------------------------------------- */

/* call_first() and call_end() return the half-open range of partitions that a command without keys
 * applies to. */
static inline uint32_t call_first(const struct call *call) { return call->first_partition; }
static inline uint32_t call_end(const struct call *call)
{
    return call->n_partitions != 0 ? call->first_partition + call->n_partitions
                                   : store_n_partitions(call->store);
}

/* call_notify() publishes the keyspace event `name` for key i of the call. */
static inline void call_notify(const struct call *call, uint32_t i, enum loom_event event_class,
                               const char *name)
{
    observer_event(&call->keys[i], event_class, name);
}

/* call_error() writes the reply "-ERR " followed by the formatted text. Use reply_error() for other
 * error codes. This function and the next two always return false, so that a caller can report an
 * error and return in one statement. */
bool call_error(const struct call *call, const char *format, ...) LOOM_PRINTF(2, 3);
bool call_syntax_error(struct call *call);
/* call_failed() writes the error reply for a negative LOOM_E_* code. LOOM_E_NOSPACE and
 * LOOM_E_NOMEM become -OOM. */
bool call_failed(const struct call *call, int code);
/* call_over_limit_text() returns the error for a write that exceeds the limit of a database. */
const char *call_over_limit_text(const struct store *store, uint8_t db);
/* call_wrong_args() writes the reply "ERR wrong number of arguments for 'x' command". */
void call_wrong_args(struct call *call);
/* CMD_SHOWN() expands to the two arguments of "%.*s". It limits text from a client to `max` bytes
 * in an error message. */
#define CMD_SHOWN(slice, max) (int)((slice).len < (max) ? (slice).len : (max)), (slice).data
/* call_i64() parses the argument `arg` as an integer. On failure, it writes an error reply and
 * returns false. */
bool call_i64(struct call *call, uint32_t arg, int64_t *ret);

#endif
