/* This header is the API for plugins that add commands, and the data types that these commands work
 * on. The bundled data types use the same API. Third-party command plugins are listed in the
 * setting [plugins] commands. args.h has the parsers for arguments.
 *
 * A command is defined by a struct loom_command: a name, the positions of its keys, the kind of
 * access to each key, and a function. The host parses the request, locks the partitions of the
 * keys, calls the function and sends the reply. The definition is all that the host needs for
 * COMMAND, MULTI, scripts, statistics, the write-ahead log (WAL) and forwarding to other nodes.
 *
 * A command runs once, on the leader, and the host logs its effects. Replicas and recovery apply
 * these effects, so a command need not be deterministic.
 *
 * Thread: run() is a [locked] function (see plugin.h). It runs on any thread, with the partitions
 * of its keys locked. The functions of struct loom_call_host may be called only from within that
 * call, on the same thread.
 * Errors: a host function that returns int returns 0 on success. On failure, it writes an error
 * reply and returns a negative LOOM_E_* code, and run() should then return. The error reply
 * replaces everything that the command has replied so far. The host takes the command's earlier
 * writes back if the error is -OOM, and keeps them after any other error. */
#ifndef LOOMCACHE_COMMAND_H
#define LOOMCACHE_COMMAND_H

#include <stdarg.h>
#include <stdio.h>

#include <loomcache/type.h>

/* LOOM_KIND_COMMAND is the kind id of command plugins. */
#define LOOM_KIND_COMMAND "loom.command/1"

/* ---- command definitions -------------------------------------------------------------------- */

/* This enum specifies how a command accesses a key: it only reads the value (READ), reads and
 * modifies it (UPDATE), or replaces it without reading it (OVERWRITE). */
enum loom_access { LOOM_KEY_READ = 1, LOOM_KEY_UPDATE, LOOM_KEY_OVERWRITE };

/* This struct specifies which arguments form one group of keys. Argument 0 is the command's name.
 *
 * A plain range (first to last) must lie within the arguments that the arity requires. If a keyword
 * or a count would place the keys beyond the last argument, or if the count is malformed, the group
 * is empty. run() is still called then, and must reply with an error.
 *
 * A group other than the first may be empty if it extends from the first optional
 * argument to the last argument, as in "destination [source ...]". */
struct loom_key_spec {
    uint8_t access; /* A value of enum loom_access. 0 marks an unused group. */

    /* The indexes of the first and the last key argument. A negative `last` counts from the end: -1
     * is the last argument, and -2 is the one before it. */
    int8_t first, last;
    /* If not 0, the argument with this index holds the number of keys, and `last` is ignored. */
    int8_t numkeys_index;
    /* If true, only the first half of the range is keys. In XREAD, the other half is ids. */
    bool first_half;

    /* If `step` is above 1, each key is followed by step - 1 other arguments, as in "key value [key
     * value ...]". The group must then be the only one, and the command cannot have
     * LOOM_CMD_SCRIPT. The keys are either counted, or a plain range up to the last argument. The
     * host refuses a call in which the last key of such a range lacks one of its arguments. */
    int8_t step;

    /* `keyword` is NULL, or a word such as "store" or "streams". The host searches for
     * it from the argument search_from onward, ignoring case. Then first, numkeys_index and last
     * (unless it is negative) are relative to the position of the keyword. */
    int8_t search_from;
    const char *keyword;
};

/* LOOM_KEY_SPECS_MAX is the maximum number of key groups of one command. */
#define LOOM_KEY_SPECS_MAX 3

/* These macros initialize a struct loom_key_spec. LOOM_KEYS() declares a range of arguments as
 * keys, and LOOM_KEY() declares the single argument index_. With LOOM_KEYS_COUNTED(), the argument
 * numkeys_index_ holds the number of keys, and the keys follow it. LOOM_KEYS_EVERY() declares the
 * arguments first_, first_ + step_ and so on. */
#define LOOM_KEYS(access_, first_, last_) {.access = access_, .first = first_, .last = last_}
#define LOOM_KEY(access_, index_) LOOM_KEYS(access_, index_, index_)
#define LOOM_KEYS_COUNTED(access_, numkeys_index_)                                                 \
    {.access = access_, .first = (numkeys_index_) + 1, .numkeys_index = numkeys_index_}
#define LOOM_KEYS_EVERY(access_, first_, step_)                                                    \
    {.access = access_, .first = first_, .last = -1, .step = step_}

enum loom_command_flag {
    LOOM_CMD_FAST = 1,     /* The command takes O(1) or O(log n) time. */
    LOOM_CMD_BLOCKING = 2, /* The command may call loom_block(). */

    /* The next two flags declare an argument that is an absolute Unix time. Clients compute such a
     * time from the system clock, which may have been stepped. The node that receives the command
     * converts the argument to the clock of call->now_ms. The key must be argument 1. */
    LOOM_CMD_UNIXTIME_S = 4,  /* Argument 2 is a Unix time in seconds. */
    LOOM_CMD_UNIXTIME_MS = 8, /* Argument 2 is a Unix time in milliseconds. */

    /* The blocking command has the arguments "key [key ...] timeout", and uses only the first key
     * that is ready, like BLPOP. A cluster may then try keys of different Raft groups one after
     * another. */
    LOOM_CMD_POPS_IN_ORDER = 16,

    /* The command calls other commands (script.h). It cannot be a subcommand, have
     * subcommands, or have LOOM_CMD_BLOCKING. */
    LOOM_CMD_SCRIPT = 32,

    /* The command works on strings. It cannot use objects, LOOM_CMD_BLOCKING or
     * LOOM_CMD_SCRIPT.
     *
     * The host does not reserve an estimated amount of memory before such a command. Instead, each
     * write frees the memory that it needs, and may evict any key to do so. A write therefore
     * invalidates all values that the command has read, and must not use one as its source.
     *
     * In a dry run (see enum loom_growth), writes are measured but not applied, and
     * loom_string_edit() and loom_string_setrange_arg() fail. */
    LOOM_CMD_STRINGS = 64,

    /* The command does not read the values of its keys, so the host does not prefetch values that
     * are in a storage backend (storage.h). If the command reads one anyway, it waits for the disk
     * while it holds its locks. */
    LOOM_CMD_NO_VALUE_READ = 128,

    /* A cluster may split a call among the Raft groups or nodes of its keys, and merge the replies.
     * Each part has some of the keys with their steps, and all arguments before and after the keys.
     * Without this flag, all keys must be in one group.
     *
     * A read replies with an error, or with an array that has one element for each key, like MGET.
     * An element must not depend on the other keys.
     *
     * A write replies with an error or OK, like MSET, and is then atomic only within each part.
     * Before it splits a write, the host calls run() with all arguments and an n_keys of 0. The
     * command must then only check the arguments, so that invalid ones change nothing.
     *
     * The keys must be one plain range with a negative `last`, and only a write may have a step.
     * The command cannot have LOOM_CMD_BLOCKING or LOOM_CMD_SCRIPT. */
    LOOM_CMD_SPLITS = 256,

    /* The remaining flags tell a source (source.h) what the command does with its keys. Without
     * them, the host loads each missing key first, and stores each new string in the database. If
     * the source writes, the host refuses a command that removes a key or sets an expiry time.
     * A blocking command, and a plugin with a data type, cannot use the keys of a source. */

    /* The result does not depend on the row, so a missing key is not loaded, as for SET or DEL.
     * Such a write must not read or test its keys, unless it has LOOM_CMD_EXPIRY_ONLY or an option
     * declares that. The host refuses the attempt. */
    LOOM_CMD_NO_LOAD = 512,
    /* The write stores nothing, and its purpose is to delete keys, like GETDEL. A source with
     * delete_rows deletes their rows too. With LOOM_CMD_NO_LOAD, the command must delete its keys
     * unconditionally or reply with an error, because the row of a missing key is deleted too. */
    LOOM_CMD_DELETES = 1024,
    /* The write changes only the expiry time, like GETEX, so the row stays as it is. If argument 2
     * is an integer, it is the new time. */
    LOOM_CMD_EXPIRY_ONLY = 2048,
    /* The write always stores its values with an expiry time, like SETEX. A source that writes
     * refuses it without loading anything. */
    LOOM_CMD_SETS_EXPIRY = 4096,
    /* The read replies with nothing but the string of its only key, or null, like GET. The host may
     * then reply with a row that it has loaded but not cached, without calling run(). */
    LOOM_CMD_LIKE_GET = 8192,

    /* loom_value_get() counts no lookup for this command, which chooses with loom_key_stat() how
     * each call is counted. This flag does not concern sources. */
    LOOM_CMD_COUNTS_LOOKUPS = 16384,

    /* If the host refuses the write for memory before it has run, it calls run() with only the name
     * and the key, so that the command can delete the old value. The client still gets the host's
     * error. The only key must be the first argument. This flag does not concern sources. */
    LOOM_CMD_SEES_REFUSAL = 32768
};

/* These flags describe how an option changes a call. */
enum loom_arg_flag {
    /* The call depends on the old value, despite LOOM_CMD_NO_VALUE_READ and LOOM_CMD_NO_LOAD,
     * like SET with IFEQ. */
    LOOM_ARG_READS_VALUE = 1,
    /* The call depends on whether the key exists, despite LOOM_CMD_NO_LOAD, like SET with NX. */
    LOOM_ARG_TESTS_KEY = 2,
    /* Every key needs both the read and the write permission of ACL, as in SET with GET. */
    LOOM_ARG_NEEDS_READ_WRITE = 4,
    LOOM_ARG_SETS_EXPIRY = 8, /* The call has LOOM_CMD_SETS_EXPIRY, like SET with EX. */
    /* The option's first value is a Unix time, which the host converts as for LOOM_CMD_UNIXTIME_S.
     * If a call has several such options, only the last one is converted. */
    LOOM_ARG_UNIXTIME_S = 16,
    LOOM_ARG_UNIXTIME_MS = 32
};

/* This struct describes an optional keyword of a command, such as "PXAT time". The host only looks
 * for options, and run() must still parse and validate them.
 *
 * A command needs a table of options only if one of them has a flag. List the others too, so that
 * the host can tell an option from a value. After a word that is not in the table, the host takes
 * every argument with the name of an option for that option. */
struct loom_command_option {
    const char *name; /* The keyword in lowercase. Its case in a call is ignored. */
    /* The number of arguments that follow the keyword, or LOOM_ANY_ARGC for all remaining ones. */
    uint32_t n_values;
    uint32_t flags; /* Bits of enum loom_arg_flag. */
};

/* This enum specifies how the host finds the amount of memory that a command needs. With any value
 * but the first, the command must write a key, and is refused with -OOM if no memory is available.
 * The host may first call run() as a dry run, which has no effect and discards the reply. */
enum loom_growth {
    LOOM_GROWTH_NONE, /* The command needs no more memory, like GET or LPOP. */

    /* The command stores about as many bytes as its arguments contain, like SET or HSET. If it
     * reads some keys and overwrites all others, the host treats it as LOOM_GROWTH_MEASURED. */
    LOOM_GROWTH_BY_ARGS,

    /* The command may store far more bytes than its arguments contain, so the host measures it in a
     * dry run before anything is evicted. It must either have LOOM_CMD_STRINGS, like SETRANGE, or
     * read some keys and overwrite all others, like SUNIONSTORE. Allocations fail when they exceed
     * the memory limit. */
    LOOM_GROWTH_MEASURED,

    /* The command calls loom_key_reserve() before it creates or enlarges a value, like BF.RESERVE.
     * In a dry run, that function and loom_object_modify() fail. The command cannot have
     * LOOM_CMD_STRINGS, LOOM_CMD_BLOCKING or LOOM_CMD_SCRIPT. */
    LOOM_GROWTH_DECLARED
};

/* LOOM_CMD_SINCE() is combined with the flags of a command. It declares that the command exists
 * from the given epoch of the plugin onward (see struct loom_command_ops). */
#define LOOM_CMD_SINCE(epoch) ((uint32_t)(epoch) << 24)

/* These are the ACL categories, as used in rules such as "+@dangerous". */
enum loom_category {
    LOOM_CATEGORY_KEYSPACE = 1 << 0,
    LOOM_CATEGORY_READ = 1 << 1,
    LOOM_CATEGORY_WRITE = 1 << 2,
    LOOM_CATEGORY_SET = 1 << 3,
    LOOM_CATEGORY_SORTEDSET = 1 << 4,
    LOOM_CATEGORY_LIST = 1 << 5,
    LOOM_CATEGORY_HASH = 1 << 6,
    LOOM_CATEGORY_STRING = 1 << 7,
    LOOM_CATEGORY_BITMAP = 1 << 8,
    LOOM_CATEGORY_HYPERLOGLOG = 1 << 9,
    LOOM_CATEGORY_GEO = 1 << 10,
    LOOM_CATEGORY_STREAM = 1 << 11,
    LOOM_CATEGORY_PUBSUB = 1 << 12,
    LOOM_CATEGORY_ADMIN = 1 << 13,
    LOOM_CATEGORY_FAST = 1 << 14,
    LOOM_CATEGORY_SLOW = 1 << 15,
    LOOM_CATEGORY_BLOCKING = 1 << 16,
    LOOM_CATEGORY_DANGEROUS = 1 << 17,
    LOOM_CATEGORY_CONNECTION = 1 << 18,
    LOOM_CATEGORY_TRANSACTION = 1 << 19,
    LOOM_CATEGORY_SCRIPTING = 1 << 20
};

/* This enum specifies the ACL permission that a user needs on a key: read (%R), write (%W) or both.
 * It affects only authorization. Locking and logging depend on enum loom_access. */
enum loom_permission {
    /* LOOM_KEY_READ needs %R, LOOM_KEY_OVERWRITE %W, and LOOM_KEY_UPDATE both. */
    LOOM_PERM_DEFAULT,
    LOOM_PERM_READ,  /* Needs %R: the command returns or copies the key's data. */
    LOOM_PERM_WRITE, /* Needs %W: the command modifies the key without revealing its data. */
    LOOM_PERM_READ_WRITE,
    LOOM_PERM_METADATA /* Needs %R or %W: only the key's existence, type or size is revealed. */
};

/* This struct describes a command for ACL rules. Zeros select the defaults. All nodes of a
 * cluster must authorize a command in the same way, so the values must never change after the
 * command is released. */
struct loom_acl {
    /* Bits of enum loom_category. They are added to the categories that the host derives from the
     * command's group, flags and keys. @slow replaces @fast, and @fast replaces @slow. A command in
     * @admin is also in @dangerous, and never in @read, @write or @keyspace. */
    uint32_t categories;
    uint8_t first_key, other_keys; /* The enum loom_permission of key 0, and of all later keys. */

    /* The Redis commands whose work this command does, in lowercase and separated by spaces, such
     * as "flushall config|set". A rule that denies one of them, by name or by category, also denies
     * this command and its subcommands. A rule that allows one of them does not allow it. The empty
     * text states that Redis has no such command, and NULL has the same effect. */
    const char *redis_commands;
};

/* These macros are used inside the initializer of a struct loom_command. LOOM_PERMS() sets the enum
 * loom_permission of all keys. LOOM_PERMS_BY_KEY() sets it separately for the first key and for the
 * other keys. */
#define LOOM_PERMS(use) LOOM_PERMS_BY_KEY(use, use)
#define LOOM_PERMS_BY_KEY(first, others) .acl.first_key = (first), .acl.other_keys = (others)

/* These two constants belong to no_undo_argc. The first is its value for a command that is a single
 * change with any number of arguments. */
#define LOOM_ANY_ARGC UINT32_MAX
#define LOOM_LATE_REPLY_BYTES 512u

/* This struct defines one command or subcommand. The struct and its strings must be static.
 *
 * A command is a write if any of its keys has an access other than LOOM_KEY_READ.
 *
 * The host generates the reply of a subcommand "help" that has arity 2, no keys and
 * no function. */
struct loom_command {
    /* The name: 1 to 31 characters of [a-z0-9._-]. A subcommand is named "command|subcommand", for
     * example "xinfo|stream". */
    const char *name;

    /* [locked] run() executes the command and must write exactly one reply. The host has already
     * checked the arity and the user's permissions. `call` is valid until run() returns. */
    void (*run)(struct loom_call *call);
    int32_t arity;   /* The number of arguments, including the name. -n means at least n. */
    uint32_t flags;  /* Bits of enum loom_command_flag, and optionally LOOM_CMD_SINCE(). */
    uint32_t growth; /* A value of enum loom_growth. */

    /* The host records how to undo a write, and rolls it back if it runs out of memory. A call with
     * at most this many arguments, including the name, saves that cost. It must then be a single
     * change: nothing may fail after it has changed data. It may write up to LOOM_LATE_REPLY_BYTES
     * of its reply after the change. It must write a longer reply first, and return without a
     * change if loom_reply_is_full(). The default of 0 is always safe. */
    uint32_t no_undo_argc;

    /* The index of the first argument that may be an option. The default of 0 means the first one
     * that the arity does not require. They always follow a counted or open range of keys. */
    uint32_t first_option;
    /* NULL, or the options, followed by a zeroed element. The command must have a key. */
    const struct loom_command_option *options;

    /* The groups of key arguments. Unused groups are zeroed and come last. */
    struct loom_key_spec keys[LOOM_KEY_SPECS_MAX];
    /* For COMMAND DOCS: the Redis version that introduced the command, or NULL. */
    const char *since;
    /* The arguments after the name, such as "key increment [MAX limit]", or NULL. */
    const char *syntax;
    const char *summary; /* A one-sentence description. It must not be NULL. */

    /* The subcommands, followed by a zeroed element. Argument 1 selects one of them. Set exactly
     * one of `run` and `subcommands`. */
    const struct loom_command *subcommands;
    struct loom_acl acl; /* Subcommands do not inherit this field. */
    /* --- 1.0 --- */
};

/* This is the function table of a command plugin. A node has one instance of the plugin. Commands
 * run on many threads concurrently, so they must treat the instance as read-only.
 *
 * An epoch is a version number for the behavior of the plugin's commands, from 1 to 255. The value
 * 0 means 1. Increase `epoch` when you add a command (and mark it with LOOM_CMD_SINCE), or when a
 * command may give a different result for the same data. Keep the old behavior for calls with an
 * older call->epoch, down to min_epoch. This is necessary because the nodes of a cluster are
 * upgraded one at a time. One build supports at most eight epochs.
 *
 * Never change `group` or a command's LOOM_CMD_FAST flag. They determine ACL categories, and
 * thereby which commands a user's script may call. */
struct loom_command_ops {
    LOOM_OPS_HEAD;
    /* The newest and the oldest epoch that this build supports. */
    uint32_t epoch, min_epoch;

    /* sizeof(struct loom_command). LOOM_COMMANDS() sets this field and the next. */
    uint64_t command_size;
    /* An array of command tables that ends with NULL. Each table ends with a zeroed element. */
    const struct loom_command *const *commands;
    /* The remaining fields are optional. `type` is the data type that the plugin adds (type.h). */
    const struct loom_type *type;
    const char *group; /* The group in COMMAND DOCS, such as "hash". NULL means "module". */

    /* [init] init() is called once when the node starts, before any command runs. `host` is valid
     * until fini() returns. It returns 0, or a negative LOOM_E_* code (see host->set_error()),
     * which stops the node from starting. fini() is not called after a failed init(). */
    int (*init)(void *self, const struct loom_host *host);

    /* [init] fini() releases the resources of the instance after the last command has run. */
    void (*fini)(void *self);

    /* The scripting language that the plugin adds (script.h). A plugin with a language needs no
     * commands. */
    const struct loom_language *language;
    /* The group of each table in `commands`, in the same order. A NULL element means `group`. */
    const char *const *table_groups;

    /* An ACL category for all commands of the plugin, such as "bloom". It takes the place of the
     * default @keyspace, and must never change. Plugins may share a category. The name has 1 to 31
     * characters of [a-z0-9._-]. */
    const char *category;
    /* The name and the version in MODULE LIST, by which clients detect a feature. The defaults are
     * the plugin's name and its epoch. The name has 1 to 31 characters of [A-Za-z0-9._-]. */
    const char *module_name;
    uint64_t module_version;
    /* --- 1.0 --- */
};

/* LOOM_COMMANDS() initializes command_size and commands in a struct loom_command_ops. */
#define LOOM_COMMANDS(tables) .command_size = sizeof(struct loom_command), .commands = (tables)

/* LOOM_PROVIDES_COMMANDS() is an argument of LOOM_PLUGIN(). `ops` points to a static struct
 * loom_command_ops. */
#define LOOM_PROVIDES_COMMANDS(name, description, ops)                                             \
    LOOM_PROVIDES(LOOM_KIND_COMMAND, name, description, ops)

/* ---- a running command ---------------------------------------------------------------------- */

/* This struct describes one execution of a command. The host owns it, and it is valid until run()
 * returns. */
struct loom_call {
    uint32_t struct_size;

    /* True if the client uses RESP3. Only the format of the reply should depend on this field. */
    bool resp3;
    /* The host's functions. The inline functions at the end of this file call them. */
    const struct loom_call_host *host;
    const char *name; /* The name in the command's definition. */

    /* The number of arguments, including the command's name, and the number of keys. Keys are
     * numbered from 0, in the order of the key groups in the definition. */
    uint32_t argc, n_keys;
    const struct loom_slice *argv; /* The arguments. They are valid until run() returns. */

    /* The Unix time of the call in milliseconds. */
    uint64_t now_ms;
    const void *self; /* The plugin's instance. */
    uint32_t epoch;   /* The epoch of the plugin that determines how this call must behave. */

    /* The script interface (script.h) for a command with LOOM_CMD_SCRIPT and for a language. It is
     * NULL for other calls. */
    struct loom_script *script;
    int64_t work_left_bytes; /* Only loom_charge() and the host use this field. */
    /* --- 1.0 --- */
};

/* This struct receives the value that loom_value_get() finds: packed bytes or an object (see
 * type.h). If the key does not exist, packed.data and object are both NULL. The value is valid
 * until the key is modified or run() returns. No key is evicted while a command runs, except by the
 * writes of a command with LOOM_CMD_STRINGS. */
struct loom_value {
    struct loom_slice packed;
    const void *object;
};

/* This struct refers to an object that the command may modify until run() returns. `data` points to
 * the object_size bytes of the type. The object must allocate all further memory from `heap`. */
struct loom_object {
    void *data;
    struct loom_heap *heap;
};

/* This struct is the argument of loom_block(). It describes how a blocked client waits for a write
 * to one of the command's keys. */
struct loom_wait {
    uint64_t timeout_ms; /* The maximum time to wait in milliseconds. 0 means no limit. */

    /* The id of a wait queue, chosen by the command. Clients that compete for the same data use the
     * same id, and only the first client of a queue is woken. Use 0 if serving this client takes
     * nothing away from other clients. */
    uint64_t queue_id;

    /* The client waits only on the first n_keys keys; BLMOVE waits only on its source. 0 means all
     * keys. */
    uint32_t n_keys;
    bool wake_on_delete; /* If true, the deletion of a key also wakes the client. */

    /* If argc is not 0, the host retries the command with these arguments instead of the original
     * arguments. They must name the same keys. XREAD uses this to replace "$" with an id. */
    uint32_t argc;
    const struct loom_slice *argv;
};

/* This enum specifies how a key lookup is counted. A command should count exactly one of its
 * lookups of each key as an access. */
enum loom_lookup {
    LOOM_LOOKUP_READ,   /* Counts as a hit or a miss, and as an access for the eviction policy. */
    LOOM_LOOKUP_WRITE,  /* Counts only as an access for the eviction policy. */
    LOOM_LOOKUP_NOTOUCH /* Is not counted. Replacing a string counts as an access anyway. */
};

/* This enum is the result of loom_key_stat(): the key is absent, holds a string, or holds another
 * type. */
enum loom_keytype { LOOM_KEYTYPE_NONE, LOOM_KEYTYPE_STRING, LOOM_KEYTYPE_OTHER };

/* This struct receives the metadata that loom_key_stat() returns without reading the value. All
 * fields are 0 if the key does not exist. */
struct loom_key_info {
    uint64_t len;        /* The length of a string in bytes; 0 for other types. */
    uint64_t expires_ms; /* The expiry as a Unix time in milliseconds; 0 if there is none. */
    /* The last two fields are local to this node, and include the access of this lookup. */
    uint32_t n_hits; /* The number of accesses, up to 15. The eviction policy may lower it. */
    uint32_t idle_s; /* The time since the last access, or UINT32_MAX if that is not tracked. */
};

/* LOOM_STRING_MAX_BYTES is the maximum length of a string or of a packed value. */
#define LOOM_STRING_MAX_BYTES (512ull << 20)

/* LOOM_WRONGTYPE is the text of the Redis error for a key of the wrong type, for
 * loom_reply_error(). */
#define LOOM_WRONGTYPE "WRONGTYPE Operation against a key holding the wrong kind of value"

/* These are the kinds of reply values. Each enumerator equals its type byte in RESP3. */
enum loom_reply {
    LOOM_REPLY_BULK = '$',
    LOOM_REPLY_STATUS = '+', /* A simple string such as "OK". It must not contain CR or LF. */
    LOOM_REPLY_DOUBLE = ',', /* A double that is already formatted as text: "1.5", "inf". */
    LOOM_REPLY_ARRAY = '*',
    LOOM_REPLY_MAP = '%', /* A map of n pairs. For RESP2, the host sends maps and sets as arrays. */
    LOOM_REPLY_SET = '~',

    /* A one-line error as one value of the reply. Unlike loom_reply_error(), it does not replace
     * the rest of the reply. */
    LOOM_REPLY_SIMPLE_ERROR = '-',
    LOOM_REPLY_BIG_NUMBER = '(', /* An integer of any size, as decimal digits. */
    /* A three-letter format and a colon, such as "txt:", and then the text. */
    LOOM_REPLY_VERBATIM = '=',
    /* The next three kinds occur only in replies that a script parses (script.h). */
    LOOM_REPLY_INT = ':',
    LOOM_REPLY_BOOL = '#',
    LOOM_REPLY_NULL = '_'
};

/* LOOM_KEEP_TTL, passed as expires_ms, keeps the key's current expiry. */
#define LOOM_KEEP_TTL UINT64_MAX

/* These are the classes of keyspace events. Each comment gives the letter of the class in the
 * setting notify-keyspace-events. */
enum loom_event {
    LOOM_EVENT_GENERIC = 1,     /* g */
    LOOM_EVENT_STRING = 2,      /* $ */
    LOOM_EVENT_LIST = 4,        /* l */
    LOOM_EVENT_SET = 8,         /* s */
    LOOM_EVENT_HASH = 16,       /* h */
    LOOM_EVENT_SORTED_SET = 32, /* z */
    LOOM_EVENT_STREAM = 64,     /* t */
    LOOM_EVENT_MODULE = 128     /* d: events of all other types. */
};

/* These are the host functions that a running command may call. The inline function loom_NAME(),
 * below or in args.h, calls and documents the member NAME. The first argument is the call that was
 * passed to run(). The top of this file describes the thread and the error handling.
 *
 * The following parameters have the same meaning in all functions:
 *   key         The number of a declared key, from 0 to call->n_keys - 1. It is not an index
 *               into call->argv.
 *   arg         An index into call->argv.
 *   type        The data type of the value. NULL means a string.
 *   expires_ms  The key's expiry as a Unix time in milliseconds, on the clock of call->now_ms.
 *               0 means no expiry, and LOOM_KEEP_TTL keeps the current expiry.
 *
 * The host checks each call from a third-party plugin. If the plugin breaks a rule, for example by
 * writing a key in a read-only command, the host refuses the operation and logs an error. The
 * client then receives an error that names the plugin. */
struct loom_call_host {
    uint32_t struct_size;

    void (*reply_bytes)(struct loom_call *, enum loom_reply kind, const void *data, size_t len);
    void (*reply_int)(struct loom_call *, int64_t value);
    void (*reply_bool)(struct loom_call *, bool value);
    void (*reply_double)(struct loom_call *, double value);
    void (*reply_null)(struct loom_call *, enum loom_reply kind);
    void (*reply_begin)(struct loom_call *, enum loom_reply kind, uint64_t n);
    size_t (*reply_defer_len)(struct loom_call *);
    void (*reply_set_len)(struct loom_call *, size_t position, enum loom_reply kind, uint64_t n);
    bool (*reply_value)(struct loom_call *, uint32_t key, enum loom_lookup mode);
    bool (*reply_value_range)(struct loom_call *, uint32_t key, uint64_t offset, uint64_t len);
    bool (*reply_is_full)(struct loom_call *);
    void (*reply_error)(struct loom_call *, const char *text);
    int (*reply_nomem)(struct loom_call *);

    enum loom_keytype (*key_stat)(struct loom_call *, uint32_t key, enum loom_lookup mode,
                                  struct loom_key_info *ret);
    bool (*key_has_type)(struct loom_call *, uint32_t key, const struct loom_type *type);
    bool (*key_delete)(struct loom_call *, uint32_t key);
    int (*key_set_expiry)(struct loom_call *, uint32_t key, uint64_t expires_ms);
    void (*key_notify)(struct loom_call *, uint32_t key, enum loom_event event_class,
                       const char *name);
    int (*key_reserve)(struct loom_call *, uint32_t key, uint64_t size);
    int (*value_get)(struct loom_call *, uint32_t key, const struct loom_type *type,
                     struct loom_value *ret);
    int (*value_set)(struct loom_call *, uint32_t key, const struct loom_type *type,
                     struct loom_slice packed, uint64_t expires_ms);

    int (*string_get)(struct loom_call *, uint32_t key, enum loom_lookup mode,
                      struct loom_slice *ret);
    int (*string_set_arg)(struct loom_call *, uint32_t key, uint32_t arg, uint64_t expires_ms);
    int (*string_build)(struct loom_call *, uint32_t key, uint64_t len, uint64_t expires_ms,
                        int (*fill)(struct loom_call *, char *data, uint64_t len, void *ctx),
                        void *ctx);
    int (*string_edit)(struct loom_call *, uint32_t key, uint64_t len, uint64_t offset, uint64_t n,
                       char **ret_data);
    int (*string_setrange_arg)(struct loom_call *, uint32_t key, uint64_t offset, uint32_t arg);

    int (*object_new)(struct loom_call *, const struct loom_type *type, struct loom_object *ret);
    int (*object_store)(struct loom_call *, uint32_t key, struct loom_object object,
                        uint64_t expires_ms);
    int (*object_modify)(struct loom_call *, uint32_t key, struct loom_object *ret);
    int (*object_set_last_expiry)(struct loom_call *, uint32_t key, uint64_t ends_ms);
    void (*object_report_expired)(struct loom_call *, uint32_t key, uint64_t n);

    int (*parse_int)(struct loom_call *, struct loom_slice text, int64_t *ret);
    const struct loom_type *(*find_type)(struct loom_call *, const char *name);
    void *(*temp_alloc)(struct loom_call *, size_t size);
    uint64_t (*random)(struct loom_call *);
    bool (*block)(struct loom_call *, const struct loom_wait *wait);
    bool (*interrupted)(struct loom_call *);
    int64_t (*clock_skew_ms)(struct loom_call *);
    int (*value_set_parts)(struct loom_call *, uint32_t key, const struct loom_type *type,
                           const struct loom_slice *parts, uint32_t n_parts, uint64_t expires_ms);
    /* --- 1.0 --- */
};

/* ---- replies --------------------------------------------------------------------------------- */

/* A command writes exactly one reply: a single value, or an aggregate followed by its elements. The
 * reply functions return no errors, because the host records a failure itself. */

/* loom_reply_bytes() copies `len` bytes from `data` into the reply as one value. `kind` is
 * LOOM_REPLY_BULK, LOOM_REPLY_STATUS, LOOM_REPLY_DOUBLE, LOOM_REPLY_SIMPLE_ERROR,
 * LOOM_REPLY_BIG_NUMBER or LOOM_REPLY_VERBATIM. Only LOOM_REPLY_BULK and LOOM_REPLY_VERBATIM may
 * contain CR or LF. */
static inline void loom_reply_bytes(struct loom_call *call, enum loom_reply kind, const void *data,
                                    size_t len)
{
    call->host->reply_bytes(call, kind, data, len);
}

/* loom_reply_bulk() writes a string that may contain any bytes. */
static inline void loom_reply_bulk(struct loom_call *call, const void *data, size_t len)
{
    loom_reply_bytes(call, LOOM_REPLY_BULK, data, len);
}

/* loom_reply_status() writes a simple string, which must not contain CR or LF. */
static inline void loom_reply_status(struct loom_call *call, const char *data, size_t len)
{
    loom_reply_bytes(call, LOOM_REPLY_STATUS, data, len);
}

/* loom_reply_ok() writes the simple string "OK". */
static inline void loom_reply_ok(struct loom_call *call) { loom_reply_status(call, "OK", 2); }

/* loom_reply_int() writes an integer. */
static inline void loom_reply_int(struct loom_call *call, int64_t value)
{
    call->host->reply_int(call, value);
}

/* loom_reply_bool() writes a boolean. A RESP2 client receives it as the integer 1 or 0. */
static inline void loom_reply_bool(struct loom_call *call, bool value)
{
    call->host->reply_bool(call, value);
}

/* loom_reply_double() writes a double. A RESP2 client receives it as a bulk string. */
static inline void loom_reply_double(struct loom_call *call, double value)
{
    call->host->reply_double(call, value);
}

/* loom_reply_double_text() writes a double that is already formatted, such as "1.5" or "inf". */
static inline void loom_reply_double_text(struct loom_call *call, const char *data, size_t len)
{
    loom_reply_bytes(call, LOOM_REPLY_DOUBLE, data, len);
}

/* loom_reply_null() writes a null. A RESP2 client receives the null bulk string. */
static inline void loom_reply_null(struct loom_call *call)
{
    call->host->reply_null(call, LOOM_REPLY_BULK);
}

/* loom_reply_null_array() writes a null. A RESP2 client receives the null array. */
static inline void loom_reply_null_array(struct loom_call *call)
{
    call->host->reply_null(call, LOOM_REPLY_ARRAY);
}

/* loom_reply_begin() starts an aggregate. `kind` is LOOM_REPLY_ARRAY, LOOM_REPLY_SET or
 * LOOM_REPLY_MAP. The command must then write n values, or n pairs of values for a map. */
static inline void loom_reply_begin(struct loom_call *call, enum loom_reply kind, uint64_t n)
{
    call->host->reply_begin(call, kind, n);
}

/* loom_reply_array() starts an array of n values. */
static inline void loom_reply_array(struct loom_call *call, uint64_t n)
{
    loom_reply_begin(call, LOOM_REPLY_ARRAY, n);
}

/* loom_reply_set() starts a set of n values. */
static inline void loom_reply_set(struct loom_call *call, uint64_t n)
{
    loom_reply_begin(call, LOOM_REPLY_SET, n);
}

/* loom_reply_map() starts a map of n pairs of values. */
static inline void loom_reply_map(struct loom_call *call, uint64_t n)
{
    loom_reply_begin(call, LOOM_REPLY_MAP, n);
}

/* loom_reply_defer_len() starts an aggregate with a length that is not known yet. It returns a
 * position that the command must pass to loom_reply_set_len() after writing the elements. */
static inline size_t loom_reply_defer_len(struct loom_call *call)
{
    return call->host->reply_defer_len(call);
}

/* loom_reply_set_len() completes the aggregate that loom_reply_defer_len() started at `position`.
 * `kind` and n are as for loom_reply_begin(). End nested aggregates from the innermost outward. */
static inline void loom_reply_set_len(struct loom_call *call, size_t position, enum loom_reply kind,
                                      uint64_t n)
{
    call->host->reply_set_len(call, position, kind, n);
}

/* loom_reply_value() writes the key's string as one value of the reply, or a null if the key does
 * not exist. A large string is sent without being copied, and a later write to the key does not
 * affect the reply.
 * Returns: false if the key holds another type. An error is then written as this one value, and the
 * rest of the reply is kept. It also returns false if memory is lacking or the value cannot be
 * read. That error replaces the whole reply, and loom_reply_is_full() returns true. */
static inline bool loom_reply_value(struct loom_call *call, uint32_t key, enum loom_lookup mode)
{
    return call->host->reply_value(call, key, mode);
}

/* loom_reply_value_range() is like loom_reply_value(), but writes at most `len` bytes, starting at
 * the byte offset `offset`. The range is clipped to the string. The call does not count as an
 * access. */
static inline bool loom_reply_value_range(struct loom_call *call, uint32_t key, uint64_t offset,
                                          uint64_t len)
{
    return call->host->reply_value_range(call, key, offset, len);
}

/* loom_reply_is_full() returns true if further output would be discarded, because the reply exceeds
 * its size limit, is an error, or has no client. The command may then return at once. If it has
 * written keys and its reply did not fit, the host rolls it back. */
static inline bool loom_reply_is_full(struct loom_call *call)
{
    return call->host->reply_is_full(call);
}

/* loom_reply_error() replaces the whole reply with an error, formatted as by printf() and truncated
 * to 511 bytes. The text begins with the error code and has no leading '-', as in "ERR syntax
 * error".
 * Returns: always LOOM_E_INVALID. */
static inline int LOOM_PRINTF(2, 3)
    loom_reply_error(struct loom_call *call, const char *format, ...)
{
    char text[512];
    va_list args;

    va_start(args, format);
    vsnprintf(text, sizeof text, format, args);
    va_end(args);
    call->host->reply_error(call, text);
    return LOOM_E_INVALID;
}

/* loom_reply_nomem() replaces the whole reply with an -OOM error. Call it when an allocation has
 * failed.
 * Returns: always LOOM_E_NOMEM. */
static inline int loom_reply_nomem(struct loom_call *call) { return call->host->reply_nomem(call); }

/* ---- keys and values of any type ------------------------------------------------------------- */

/* loom_key_stat() looks up a key of any type without reading its value, and returns whether the key
 * is absent, a string or another type. It stores the length and the expiry in *ret, unless ret is
 * NULL. It never fails and never waits for a storage backend. */
static inline enum loom_keytype loom_key_stat(struct loom_call *call, uint32_t key,
                                              enum loom_lookup mode, struct loom_key_info *ret)
{
    return call->host->key_stat(call, key, mode, ret);
}

/* loom_key_has_type() returns true if the key exists and holds the given type. It never writes an
 * error, and does not count as an access for the eviction policy. */
static inline bool loom_key_has_type(struct loom_call *call, uint32_t key,
                                     const struct loom_type *type)
{
    return call->host->key_has_type(call, key, type);
}

/* loom_key_delete() deletes a key of any type. It returns false if the key did not exist. */
static inline bool loom_key_delete(struct loom_call *call, uint32_t key)
{
    return call->host->key_delete(call, key);
}

/* loom_key_set_expiry() sets the expiry of a key of any type. expires_ms 0 removes the expiry. The
 * function does nothing if the key does not exist.
 * Errors: LOOM_E_NOMEM, or LOOM_E_NOSPACE. */
static inline int loom_key_set_expiry(struct loom_call *call, uint32_t key, uint64_t expires_ms)
{
    return call->host->key_set_expiry(call, key, expires_ms);
}

/* loom_key_notify() publishes the keyspace event `name`, such as "lpush", for the key. Call it
 * after the write. No event is published if the reply is already an error. The host itself
 * publishes "new" for a created key and "del" for a removed key. It publishes "del" after the
 * command's next event for that key, or when run() returns. */
static inline void loom_key_notify(struct loom_call *call, uint32_t key,
                                   enum loom_event event_class, const char *name)
{
    call->host->key_notify(call, key, event_class, name);
}

/* loom_key_reserve() declares that the key's whole value is about to use `size` bytes of memory.
 * Call it once for each key, before the first write and the first large allocation. It requires
 * LOOM_GROWTH_DECLARED. If the value fits, the host evicts other keys for it. Values that the
 * command has read stay valid. A command with several keys must go on to the next key after
 * LOOM_E_CANCELLED, so that a dry run sees them all. The host rolls such a command back if memory
 * runs out between its writes.
 * Errors: LOOM_E_NOSPACE (-OOM) if the value cannot fit within the memory limit, in which case
 * nothing has been evicted; LOOM_E_CANCELLED in a dry run. */
static inline int loom_key_reserve(struct loom_call *call, uint32_t key, uint64_t size)
{
    return call->host->key_reserve(call, key, size);
}

/* loom_value_get() finds the value of a key that should have the given type, and stores it in *ret.
 * A string is returned as packed bytes. A missing key is not an error. The lookup counts as
 * LOOM_LOOKUP_READ in a read-only command, and as LOOM_LOOKUP_WRITE in a write command, unless the
 * command has LOOM_CMD_COUNTS_LOOKUPS.
 * Ownership: the value is borrowed and read-only. See struct loom_value for its lifetime.
 * Errors: LOOM_E_INVALID (-WRONGTYPE) if the key holds another type; LOOM_E_NOMEM; LOOM_E_IO if the
 * storage backend cannot return the value.
 * Cost: O(1), except that a compressed value is decompressed and copied. */
static inline int loom_value_get(struct loom_call *call, uint32_t key, const struct loom_type *type,
                                 struct loom_value *ret)
{
    return call->host->value_get(call, key, type, ret);
}

/* loom_value_set() creates the key, or replaces its value of any type, with a copy of `packed`. The
 * bytes must not lie inside the key's current value. `type` is NULL or the plugin's own type.
 * Errors: LOOM_E_LIMIT if the value exceeds LOOM_STRING_MAX_BYTES; LOOM_E_NOMEM; with
 * LOOM_CMD_STRINGS, LOOM_E_NOSPACE if the value does not fit within the memory limit. */
static inline int loom_value_set(struct loom_call *call, uint32_t key, const struct loom_type *type,
                                 struct loom_slice packed, uint64_t expires_ms)
{
    return call->host->value_set(call, key, type, packed, expires_ms);
}

/* loom_value_set_parts() is like loom_value_set() for the concatenation of n_parts parts, which may
 * lie inside the key's current value.
 * Cost: one allocation, and a large value is copied only once. If the parts are a short header and
 * a large argument from a protocol plugin, a node without a WAL usually stores the receive
 * buffer instead. */
static inline int loom_value_set_parts(struct loom_call *call, uint32_t key,
                                       const struct loom_type *type, const struct loom_slice *parts,
                                       uint32_t n_parts, uint64_t expires_ms)
{
    return call->host->value_set_parts(call, key, type, parts, n_parts, expires_ms);
}

/* ---- strings --------------------------------------------------------------------------------- */

/* loom_string_stat() is like loom_key_stat(), but it also writes the -WRONGTYPE error reply when it
 * returns LOOM_KEYTYPE_OTHER. */
static inline enum loom_keytype loom_string_stat(struct loom_call *call, uint32_t key,
                                                 enum loom_lookup mode, struct loom_key_info *ret)
{
    enum loom_keytype type = loom_key_stat(call, key, mode, ret);

    if (type == LOOM_KEYTYPE_OTHER) loom_reply_error(call, LOOM_WRONGTYPE);
    return type;
}

/* loom_string_get() stores the key's string in *ret. ret->data is NULL if the key does not exist.
 * Unlike loom_value_get(), it makes no second copy of a compressed string after decompressing it.
 * Ownership: the bytes are borrowed until the next loom_string_get(), the next write to any key, or
 * the end of run().
 * Errors: LOOM_E_INVALID (-WRONGTYPE); LOOM_E_NOMEM; LOOM_E_IO from a storage backend. */
static inline int loom_string_get(struct loom_call *call, uint32_t key, enum loom_lookup mode,
                                  struct loom_slice *ret)
{
    return call->host->string_get(call, key, mode, ret);
}

/* loom_string_set_arg() is like loom_value_set() for a string with the contents of call->argv[arg].
 * A large argument is not copied: its receive buffer becomes the value. The errors are the same as
 * for loom_value_set(). */
static inline int loom_string_set_arg(struct loom_call *call, uint32_t key, uint32_t arg,
                                      uint64_t expires_ms)
{
    return call->host->string_set_arg(call, key, arg, expires_ms);
}

/* loom_string_build() is like loom_value_set() for a string of `len` bytes that the callback fill()
 * generates directly in its final buffer. The host calls fill() before loom_string_build() returns,
 * with that buffer as `data` and with `ctx` unchanged. fill() may read any declared key, including
 * the destination, but must not write to any. It returns 0, or the error code of a host function
 * that failed. A dry run does not call fill().
 * Errors: the same as for loom_value_set(), or the result of fill(). The key is unchanged if fill()
 * fails. */
static inline int
loom_string_build(struct loom_call *call, uint32_t key, uint64_t len, uint64_t expires_ms,
                  int (*fill)(struct loom_call *, char *data, uint64_t len, void *ctx), void *ctx)
{
    return call->host->string_build(call, key, len, expires_ms, fill, ctx);
}

/* loom_string_edit() gives the key's string a length of `len`, and stores a pointer to its
 * beginning in *ret_data. The command may then modify the n bytes at `offset` in place. The host
 * saves and logs only that range, which it clips to the string. Added bytes are zero, the expiry is
 * kept, and a missing key is created. The call counts as a write to the key, but not as an access.
 * It requires LOOM_CMD_STRINGS.
 * Ownership: the pointer is valid until the next call of a host function that takes a key.
 * Errors: LOOM_E_INVALID (-WRONGTYPE), and the errors of loom_value_set(). It always fails in a dry
 * run. */
static inline int loom_string_edit(struct loom_call *call, uint32_t key, uint64_t len,
                                   uint64_t offset, uint64_t n, char **ret_data)
{
    return call->host->string_edit(call, key, len, offset, n, ret_data);
}

/* loom_string_setrange_arg() copies call->argv[arg] to the byte offset `offset` of the string, and
 * extends the string if necessary. The buffer of a large argument may be reused for the value, so
 * do not read that argument afterward. The requirements and errors are the same as for
 * loom_string_edit(). */
static inline int loom_string_setrange_arg(struct loom_call *call, uint32_t key, uint64_t offset,
                                           uint32_t arg)
{
    return call->host->string_setrange_arg(call, key, offset, arg);
}

/* ---- objects --------------------------------------------------------------------------------- */

/* loom_object_new() stores in *ret a new zeroed object that belongs to no key. `type` must be the
 * plugin's own type, and its object_size must not be 0.
 * Ownership: the host releases the object when run() returns, unless it was passed to
 * loom_object_store().
 * Errors: LOOM_E_NOMEM. */
static inline int loom_object_new(struct loom_call *call, const struct loom_type *type,
                                  struct loom_object *ret)
{
    return call->host->object_new(call, type, ret);
}

/* loom_object_store() creates the key, or replaces its value of any type, with an object from
 * loom_object_new(). An object can be stored only once. The command may continue to modify it until
 * run() returns.
 * Errors: LOOM_E_NOMEM. */
static inline int loom_object_store(struct loom_call *call, uint32_t key, struct loom_object object,
                                    uint64_t expires_ms)
{
    return call->host->object_store(call, key, object, expires_ms);
}

/* loom_object_modify() stores in *ret a modifiable reference to the key's object, valid until run()
 * returns. The key must hold an object, which loom_value_get() can confirm. If the object is
 * shared, for example with a checkpoint, the result is a copy of it, so do not keep using the
 * pointer from loom_value_get(). The call counts as a write to the key. Make it only if the object
 * will really be modified.
 * Errors: LOOM_E_NOMEM; LOOM_E_CANCELLED in a dry run. */
static inline int loom_object_modify(struct loom_call *call, uint32_t key, struct loom_object *ret)
{
    return call->host->object_modify(call, key, ret);
}

/* loom_object_set_last_expiry() declares the Unix time in milliseconds at which the key's object
 * becomes empty because its last element expires. The host deletes the key at that time, even if
 * the key's own expiry is later. That time is not the key's TTL. ends_ms 0 cancels the deletion.
 * The command must already have called loom_object_modify() or loom_object_store() for the key.
 * Errors: LOOM_E_NOMEM. */
static inline int loom_object_set_last_expiry(struct loom_call *call, uint32_t key,
                                              uint64_t ends_ms)
{
    return call->host->object_set_last_expiry(call, key, ends_ms);
}

/* loom_object_report_expired() adds n to the statistic expired_fields. Call it when the command
 * itself has removed n expired elements from the key's value. */
static inline void loom_object_report_expired(struct loom_call *call, uint32_t key, uint64_t n)
{
    call->host->object_report_expired(call, key, n);
}

/* ---- other services -------------------------------------------------------------------------- */

/* loom_find_type() returns the data type with the given name, or NULL if no loaded plugin defines
 * it. The result is static. A type of another plugin may be passed only to loom_key_has_type() and
 * loom_value_get(). Before you interpret its values, check its version, and ask for it as
 * "name@vendor". */
static inline const struct loom_type *loom_find_type(struct loom_call *call, const char *name)
{
    return call->host->find_type(call, name);
}

/* loom_temp_alloc() allocates `size` bytes of uninitialized temporary memory, aligned to 16 bytes.
 * Ownership: the host frees the memory when run() returns.
 * Returns: NULL if memory is exhausted. The error reply has then been written. */
static inline void *loom_temp_alloc(struct loom_call *call, size_t size)
{
    return call->host->temp_alloc(call, size);
}

/* loom_random() returns 64 pseudorandom bits, which are not suitable for cryptography. */
static inline uint64_t loom_random(struct loom_call *call) { return call->host->random(call); }

/* loom_block() makes the client wait, and runs the command again from the start when one of its
 * keys is written. The command must have LOOM_CMD_BLOCKING, and must not have written a key or a
 * reply yet. After loom_block(), it must write the reply that the client receives on timeout. The
 * host copies *wait and its arguments.
 * Returns: true if the client waits. In a transaction or a script, the timeout expires immediately,
 * and the result is false. */
static inline bool loom_block(struct loom_call *call, const struct loom_wait *wait)
{
    return call->host->block(call, wait);
}

/* loom_interrupted() returns true if the command must return now, because it has exceeded
 * server.command_timeout or its script was killed. The error reply has then been written, and the
 * host rolls the command back. A single change (no_undo_argc) is never interrupted after its write.
 *
 * The host makes this check by itself when a command uses a key, writes a reply, or calls
 * loom_reply_is_full(), loom_temp_alloc(), loom_parse_int() or loom_random(). After an
 * interruption, every function that uses a key fails. Only a loop that calls none of these
 * functions needs this one, or loom_charge().
 *
 * If an interrupted command still calls the API 250 ms later, the host leaves it with longjmp(). A
 * command that holds a lock or its own memory must therefore return when a function fails, or when
 * loom_reply_is_full().
 * Cost: about as much as reading the clock. */
static inline bool loom_interrupted(struct loom_call *call)
{
    return call->host->interrupted(call);
}

/* loom_charge() is loom_interrupted() for an inner loop. It counts work that takes about as long as
 * comparing `bytes` bytes, and makes the check once for each MiB. Cost: a subtraction. */
static inline bool loom_charge(struct loom_call *call, uint64_t bytes)
{
    return (call->work_left_bytes -= (int64_t)bytes) < 0 && loom_interrupted(call);
}

/* loom_clock_skew_ms() returns the clock of call->now_ms minus the system clock, in milliseconds
 * and rounded to whole seconds. Subtract it from a stored Unix time before putting that time into a
 * reply. The result differs between nodes, so store times without this correction. */
static inline int64_t loom_clock_skew_ms(struct loom_call *call)
{
    return call->host->clock_skew_ms(call);
}

#endif
