/* loomcache/command.h - commands, and the types they work on.  The project's own data types stand
 * on it, linked in; a plugin's are named in [plugins] commands.
 *
 * A command is a row: a name, which arguments are keys and what is done to them, and a function.
 * The core parses, locks the keys' partitions, runs the function and sends the reply.  COMMAND,
 * MULTI, scripts, statistics, the log and forwarding all follow from the row.
 *
 * A command that changes a key goes through the log where there is one, and run() is called when
 * it is applied: on every replica, and again after a restart.  So what it does may depend on the
 * data, the arguments, call->now_ms and loom_random() alone: no clock, address, thread or locale.
 *
 * Functions below that return int return 0, or a negative LOOM_E_* after they have written an error
 * reply: then run() returns.  An error takes the place of all that was answered before it.
 */
#ifndef LOOMCACHE_COMMAND_H
#define LOOMCACHE_COMMAND_H

#include <loomcache/type.h>

#define LOOM_KIND_COMMAND "loom.command/1"

/* ---- rows ----------------------------------------------------------------------------------- */

enum loom_access { LOOM_KEY_READ = 1, LOOM_KEY_UPDATE, LOOM_KEY_OVERWRITE };

/* Which arguments are keys.  Argument 0 is the command's name.  A plain range must lie within the
 * arguments that the arity demands.  Keys that a word or a count would put beyond the arguments, or
 * that a malformed count names, are none: run() is called, and says what is wrong.  Since 1.3, a
 * group other than the first may be empty if it runs from the first optional argument to the last
 * one, as in "destination [source ...]". */
struct loom_keys {
    uint8_t access;     /* enum loom_access; 0: unused */
    int8_t first, last; /* last -1: the last argument, -2: the one before it */
    int8_t count_at;    /* not 0: in place of last, that argument says how many keys there are */
    bool half;          /* only the first half of them (XREAD: keys, then ids) */
    /* Not NULL: first, and last unless it is negative, count from this word ("store", "streams"),
     * which is looked for from argument search_from on. */
    int8_t search_from;
    const char *after;
};
#define LOOM_KEY_GROUPS 3
#define LOOM_KEYS(access_, first_, last_) {.access = access_, .first = first_, .last = last_}
#define LOOM_KEY(access_, at_) LOOM_KEYS(access_, at_, at_)
#define LOOM_KEYS_COUNTED(access_, count_at_)                                                      \
    {.access = access_, .first = (count_at_) + 1, .count_at = count_at_}

enum loom_command_flag {
    LOOM_CMD_FAST = 1,   /* O(1) or O(log n) */
    LOOM_CMD_GROWS = 2,  /* may need memory: refused with -OOM when there is none */
    LOOM_CMD_BLOCKS = 4, /* may call loom_block() */
    /* A client's unix time is by the system's clock, which may have been set; where the command
     * arrives it is made one by the clock of now_ms.  The key must be argument 1. */
    LOOM_CMD_AT_S = 8,       /* argument 2 is one, in seconds */
    LOOM_CMD_AT_MS = 16,     /* in milliseconds */
    LOOM_CMD_AT_OPTION = 32, /* one may follow EXAT or PXAT, before the word FIELDS */
    LOOM_CMD_CALLS = 64, /* 1.1: it calls other commands (script.h); no subcommand, never BLOCKS */
    /* 1.2.  It works on strings: no objects, never BLOCKS or CALLS.  No room is made beforehand by
     * an estimate; each write makes its own, and so may evict any key: what was read is gone then,
     * and must not be what is written.  Once a write has been made, those that replace a value go
     * over the limit where they have to.  If it GROWS, run() may first be called dry, to learn what
     * it needs: it is not heard, its writes only pretend, and an edit ends it with an error. */
    LOOM_CMD_STRINGS = 128,
    LOOM_CMD_EXPANDS = 256, /* with STRINGS and GROWS: it may store far more than its arguments */
    /* Each key is followed by its value; they begin at argument 1, or that counts them.  The first
     * write_argument() is refused if one of the values could never be kept.  With AT_OPTION the
     * time is looked for behind the last value. */
    LOOM_CMD_PAIRS = 512,
    /* It does not read its keys' values, so those on a disk (storage.h) are not fetched for it.  If
     * it does after all, it waits for the disk with its locks held. */
    LOOM_CMD_BLIND = 1024
};
/* Among the flags: the command exists since this epoch (see struct loom_command_ops). */
#define LOOM_CMD_SINCE(epoch) ((uint32_t)(epoch) << 24)

/* 1.3: the ACL categories, as in "+@dangerous". */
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

/* 1.3: which permission a user needs on a key.  This affects authorization only: locking and
 * logging follow from enum loom_access. */
enum loom_key_use {
    LOOM_USE_DEFAULT, /* LOOM_KEY_READ needs %R, LOOM_KEY_OVERWRITE %W, and LOOM_KEY_UPDATE both. */
    LOOM_USE_READ,    /* %R: the reply reveals the key's data, or the data are copied. */
    LOOM_USE_WRITE,   /* %W: the key is changed, but its data are not revealed. */
    LOOM_USE_READ_WRITE,
    LOOM_USE_METADATA /* Either permission: only existence, type or size is revealed. */
};

/* 1.3: what ACL rules need to know about a command.  Zeros select the defaults.  Every replica
 * authorizes the commands of a script by these values, so they must never change once a command
 * is released.  An older host ignores them. */
struct loom_acl {
    /* These bits of enum loom_category are added to those that follow from the command's group,
     * flags and keys.  @slow replaces @fast, and the reverse. */
    uint32_t categories;
    uint8_t first_key, other_keys; /* enum loom_key_use of key 0, and of all later keys */
    /* NULL, or lower-case words separated by spaces.  If one of them is among the arguments beyond
     * those that the arity demands, every key needs both permissions: "get" for SET. */
    const char *read_write_options;
};
/* Initializers of struct loom_command.  The first one ends a positional initializer. */
#define LOOM_ACL_DEFAULT .acl = {0}
#define LOOM_USES(use) LOOM_USES_KEYS(use, use)
#define LOOM_USES_KEYS(first, others) .acl.first_key = (first), .acl.other_keys = (others)

/* A command is a write if any of its keys is not just read.  One that GROWS, reads some keys and
 * overwrites the others is stopped when it builds more than the memory limit: its allocations fail.
 * To find that out before the log has it, run() may be called once more, without any effect.
 * Since 1.3, the host answers a subcommand "help" that has arity 2, no keys and no function. */
struct loom_command {
    const char *name; /* lower case, up to 31 bytes; a subcommand's is "xinfo|stream" */
    void (*run)(struct loom_call *call);
    int32_t arity;  /* name included; -n: at least n */
    uint32_t flags; /* enum loom_command_flag */
    struct loom_keys keys[LOOM_KEY_GROUPS];
    const char *since;                   /* the Redis version it follows */
    const char *syntax;                  /* after the name: "key increment [MAX limit]" */
    const char *summary;                 /* one sentence */
    const struct loom_command *children; /* argument 1 chooses; then run is NULL */
    /* --- 1.0 --- */
    struct loom_acl acl; /* Each subcommand has its own. */
    /* --- 1.3 --- */
};

/* One instance per node.  Commands run on many threads at once: self is theirs to read only.
 *
 * Epochs, from 1 to 255; 0 means 1.  Raise `epoch` when you add a command (LOOM_CMD_SINCE), or when
 * the same command on the same data may come out differently, and keep the old way for calls of an
 * older epoch, down to epoch_least: nodes of a cluster are upgraded one by one, and a log is read
 * again long after it was written.  One build knows at most eight.  `group` and a row's
 * LOOM_CMD_FAST must stay as they are: they decide what a user's script may call. */
struct loom_command_ops {
    LOOM_OPS_HEAD;
    uint32_t epoch, epoch_least;
    uint64_t row_size;                          /* these two: LOOM_COMMANDS() */
    const struct loom_command *const *commands; /* tables up to NULL, each up to a zeroed row */
    /* Optional from here on. */
    const struct loom_type *type;
    const char *group; /* for COMMAND DOCS: "hash"; NULL: "module" */
    int (*init)(void *self, const struct loom_host *host);
    void (*fini)(void *self);
    /* --- 1.0 --- */
    const struct loom_language *language; /* script.h; a plugin that has one needs no commands */
    /* --- 1.1 --- */
    /* One group for each table of `commands`, in the same order.  A NULL element means `group`. */
    const char *const *table_groups;
    /* --- 1.3 --- */
};
#define LOOM_COMMANDS(tables) .row_size = sizeof(struct loom_command), .commands = (tables)
#define LOOM_OFFER_COMMANDS(name, about, ops) LOOM_OFFER(LOOM_KIND_COMMAND, name, about, ops)

/* ---- a command being run -------------------------------------------------------------------- */

struct loom_call {
    uint32_t struct_size;
    bool resp3; /* for the shape of replies alone: replicas do not know the client's protocol */
    const struct loom_call_host *host;
    const char *name;             /* the row's */
    uint32_t argc, n_keys;        /* keys are numbered from 0, in the order of the row's groups */
    const struct loom_span *argv; /* borrowed until run() returns */
    uint64_t now_ms;              /* unix; from the log: its entry's, the same everywhere */
    const void *self;             /* the plugin's instance */
    uint32_t epoch;               /* of the plugin, that this call is to follow */
    /* --- 1.0 --- */
    struct loom_script *script; /* with LOOM_CMD_CALLS, and for a language: script.h */
    /* --- 1.1 --- */
};

/* What a key holds; both NULL: it is absent.  Good until that key is changed, or run() returns: no
 * key is evicted while a command runs. */
struct loom_held {
    struct loom_span packed;
    const void *object;
};

/* An object that may be changed, with the heap that it takes its memory from. */
struct loom_object {
    void *at;
    struct loom_heap *heap;
};

/* What a blocked client waits for: a change of one of the command's keys. */
struct loom_wait {
    uint64_t timeout_ms; /* 0: for ever */
    /* Clients that compete for the same thing stand in one line, by a number of the command's
     * choice; only the first of a line is run again.  0: what it gets, others get too. */
    uint64_t line;
    uint32_t n_keys; /* only the first so many (BLMOVE: its source); 0: all */
    bool on_removal; /* the removal of a key is of interest, too */
    uint32_t argc;   /* not 0: run this from now on, with the same keys (XREAD: an id for $) */
    const struct loom_span *argv;
};

/* 1.2: what a look at a key counts as.  One of a command's looks at it should be an access. */
enum loom_as {
    LOOM_AS_READ,  /* a hit or a miss, and an access for the eviction policy */
    LOOM_AS_WRITE, /* only an access */
    LOOM_AS_PEEK   /* neither.  Replacing a string is an access by itself */
};
enum loom_holds { LOOM_HOLDS_NOTHING, LOOM_HOLDS_STRING, LOOM_HOLDS_OTHER };
/* What is known of a key without reading its value; zeros where it is absent. */
struct loom_found {
    uint64_t bytes;      /* of a string */
    uint64_t expires_ms; /* 0: never */
};
#define LOOM_STRING_MAX_BYTES (512ull << 20)
#define LOOM_WRONGTYPE "WRONGTYPE Operation against a key holding the wrong kind of value"

enum loom_reply {
    LOOM_BULK = '$',
    LOOM_STATUS = '+', /* "OK": no CR, no LF */
    LOOM_DIGITS = ',', /* a double that is text already: "1.5", "inf" */
    LOOM_ARRAY = '*',
    LOOM_MAP = '%', /* n pairs.  In RESP2 the core makes arrays of maps and sets */
    LOOM_SET = '~',
    /* 1.1, for reply_bytes(): */
    LOOM_SIMPLE_ERROR = '-', /* a line, as one value among others: it takes no other's place */
    LOOM_BIG_NUMBER = '(',   /* digits */
    LOOM_VERBATIM = '=',     /* "txt:" or another three letters, then the text */
    /* 1.1, only as what a command has answered (script.h): */
    LOOM_INT = ':',
    LOOM_BOOL = '#',
    LOOM_NULL = '_'
};
#define LOOM_KEEP_TTL UINT64_MAX

/* Classes of keyspace events, with their letters in notify-keyspace-events. */
enum loom_event {
    LOOM_EVENT_GENERIC = 1,     /* g */
    LOOM_EVENT_STRING = 2,      /* $ */
    LOOM_EVENT_LIST = 4,        /* l */
    LOOM_EVENT_SET = 8,         /* s */
    LOOM_EVENT_HASH = 16,       /* h */
    LOOM_EVENT_SORTED_SET = 32, /* z */
    LOOM_EVENT_STREAM = 64,     /* t */
    LOOM_EVENT_MODULE = 128     /* d: any other type */
};

/* What a running command may ask.  Keys are named by number; type NULL is a string. */
struct loom_call_host {
    uint32_t struct_size;

    /* Exactly one reply.  reply_begin() opens an array, map or set of n; its elements follow.
     * Where n is not known yet: reply_later() keeps a place, reply_end() fills it, inner first. */
    void (*reply_bytes)(struct loom_call *, enum loom_reply kind, const void *at, size_t bytes);
    void (*reply_int)(struct loom_call *, int64_t value);
    void (*reply_double)(struct loom_call *, double value);
    void (*reply_null)(struct loom_call *, enum loom_reply kind); /* LOOM_BULK or LOOM_ARRAY */
    void (*reply_begin)(struct loom_call *, enum loom_reply kind, uint64_t n);
    size_t (*reply_later)(struct loom_call *);
    void (*reply_end)(struct loom_call *, size_t place, enum loom_reply kind, uint64_t n);
    /* The reply is over its limit, or is read by no client: a loop that only answers may end. */
    bool (*reply_full)(struct loom_call *);
    /* "ERR what happened": the code first.  Returns LOOM_E_INVALID. */
    int (*reply_error)(struct loom_call *, const char *format, ...) LOOM_PRINTF(2, 3);
    /* -OOM.  A replica that must say so stops, as it would differ.  Returns LOOM_E_NOMEM. */
    int (*reply_nomem)(struct loom_call *);

    /* -WRONGTYPE for a key of another type.  A string comes as packed bytes. */
    int (*look)(struct loom_call *, uint32_t key, const struct loom_type *, struct loom_held *ret);
    /* Does the key hold this type?  No error, and no access for the eviction policy. */
    bool (*has)(struct loom_call *, uint32_t key, const struct loom_type *type);
    /* Copy packed bytes in the place of whatever the key holds; they must not lie in that.
     * expires_ms 0: never; LOOM_KEEP_TTL. */
    int (*write)(struct loom_call *, uint32_t key, const struct loom_type *type,
                 struct loom_span packed, uint64_t expires_ms);
    /* The object that look() found, to be changed until run() returns; perhaps a copy of it.  This
     * counts as a change of the key: call it only when there will be one. */
    int (*change)(struct loom_call *, uint32_t key, struct loom_object *ret);
    /* An empty object under no key; released when run() returns, unless it was adopted. */
    int (*create)(struct loom_call *, const struct loom_type *type, struct loom_object *ret);
    /* A created object in the place of whatever the key holds.  It may still be changed. */
    int (*adopt)(struct loom_call *, uint32_t key, struct loom_object object, uint64_t expires_ms);
    /* The object of this key, which the command has changed or adopted, is empty from this time on
     * (its last element expires): the key goes then, whatever its TTL says.  0: not any more. */
    int (*end_at)(struct loom_call *, uint32_t key, uint64_t ends_ms);
    bool (*remove)(struct loom_call *, uint32_t key); /* of any type; false: it was absent */

    int (*to_int)(struct loom_call *, struct loom_span text, int64_t *ret); /* as Redis reads one */
    uint64_t (*random)(struct loom_call *); /* of a write: the same on every replica */
    /* 16-byte aligned, gone when run() returns.  NULL: the error has been written. */
    void *(*scratch)(struct loom_call *, size_t bytes);
    /* Nothing has been changed or answered, and there is nothing to give: let the client wait, and
     * run the command again when one of its keys changes.  The reply that is written after this is
     * for when the time is over, which in MULTI and in scripts is at once: then false. */
    bool (*block)(struct loom_call *, const struct loom_wait *wait);
    /* The clock of now_ms less the system's: for a unix time in a reply.  It is a node's own. */
    int64_t (*clock_skew_ms)(struct loom_call *);
    /* Tell subscribers of keyspace events what has been done to the key ("lpush"), after doing it.
     * Nothing is told once the reply is an error.  The core tells "new" by itself, and "del" for a
     * key that was removed: behind that key's next event, or when run() returns. */
    void (*notify)(struct loom_call *, uint32_t key, enum loom_event event_class, const char *name);
    /* --- 1.0 --- */
    void (*reply_bool)(struct loom_call *, bool value);
    /* --- 1.1 --- */

    /* Of any type, and never an error.  The value is not read.  ret may be NULL. */
    enum loom_holds (*find)(struct loom_call *, uint32_t key, enum loom_as, struct loom_found *ret);
    /* From this time on the key is gone; 0: never.  Of any type; an absent key stays so. */
    int (*expire)(struct loom_call *, uint32_t key, uint64_t expires_ms);
    /* A string, without look()'s copy of one that is compressed; at NULL: absent.  -WRONGTYPE.
     * Good until the next read(), or until any key is changed. */
    int (*read)(struct loom_call *, uint32_t key, enum loom_as, struct loom_span *ret);
    /* One value of the reply: the string, or null.  A large one is sent from where it lies, also if
     * the key is changed afterwards.  false: that value is an error (-WRONGTYPE; it could not be
     * read), which takes no other's place. */
    bool (*reply_string)(struct loom_call *, uint32_t key, enum loom_as);
    /* The same for as much of this part as the string has; no access. */
    bool (*reply_part)(struct loom_call *, uint32_t key, uint64_t from, uint64_t bytes);
    /* write() of a string that is this argument: a large one is kept where it was received. */
    int (*write_argument)(struct loom_call *, uint32_t key, uint32_t arg, uint64_t expires_ms);
    /* write() of a string that fill() makes where it will be kept.  That may read any key, this one
     * too, and change none; it returns 0, or what a function here has.  A dry run leaves it out. */
    int (*build)(struct loom_call *, uint32_t key, uint64_t bytes, uint64_t expires_ms,
                 int (*fill)(struct loom_call *, char *at, uint64_t bytes, void *arg), void *arg);
    /* Before making a string out of other keys.  The commands of one log entry may together build
     * half of the memory limit: -OOM if those before have, else these bytes (or 0) are counted. */
    int (*allow)(struct loom_call *, uint64_t bytes);
    /* These two only with LOOM_CMD_STRINGS.  The string, given this length, to be changed in place
     * until the next call that names a key.  New bytes are zero, its TTL stays, an absent key is
     * created.  -WRONGTYPE.  No access, but a change of the key. */
    int (*edit)(struct loom_call *, uint32_t key, uint64_t bytes, char **ret_at);
    /* An edit that puts this argument at an offset, and lengthens the string where it must.  A
     * large argument may become the value: its bytes are not to be read again. */
    int (*edit_argument)(struct loom_call *, uint32_t key, uint64_t offset, uint32_t arg);
    /* --- 1.2 --- */

    /* Returns the type with this name, or NULL if no loaded plugin has one.  Another plugin's type
     * may be passed to has() and look() only.  Check its version before you read its values. */
    const struct loom_type *(*find_type)(struct loom_call *, const char *name);
    /* --- 1.3 --- */
};

#define loom_reply_bulk(c, at, n) ((c)->host->reply_bytes(c, LOOM_BULK, at, n))
#define loom_reply_status(c, at, n) ((c)->host->reply_bytes(c, LOOM_STATUS, at, n))
#define loom_reply_digits(c, at, n) ((c)->host->reply_bytes(c, LOOM_DIGITS, at, n))
#define loom_reply_ok(c) loom_reply_status(c, "OK", 2)
#define loom_reply_int(c, n) ((c)->host->reply_int(c, n))
#define loom_reply_bool(c, is) ((c)->host->reply_bool(c, is))
#define loom_reply_double(c, x) ((c)->host->reply_double(c, x))
#define loom_reply_null(c) ((c)->host->reply_null(c, LOOM_BULK))
#define loom_reply_null_array(c) ((c)->host->reply_null(c, LOOM_ARRAY))
#define loom_reply_array(c, n) ((c)->host->reply_begin(c, LOOM_ARRAY, n))
#define loom_reply_map(c, n) ((c)->host->reply_begin(c, LOOM_MAP, n))
#define loom_reply_set(c, n) ((c)->host->reply_begin(c, LOOM_SET, n))
#define loom_reply_later(c) ((c)->host->reply_later(c))
#define loom_reply_end(c, place, kind, n) ((c)->host->reply_end(c, place, kind, n))
#define loom_reply_full(c) ((c)->host->reply_full(c))
#define loom_reply_error(c, ...) ((c)->host->reply_error(c, __VA_ARGS__))
#define loom_reply_nomem(c) ((c)->host->reply_nomem(c))
#define loom_look(c, key, type, ret) ((c)->host->look(c, key, type, ret))
#define loom_has(c, key, type) ((c)->host->has(c, key, type))
#define loom_write(c, key, type, packed, ms) ((c)->host->write(c, key, type, packed, ms))
#define loom_change(c, key, ret) ((c)->host->change(c, key, ret))
#define loom_create(c, type, ret) ((c)->host->create(c, type, ret))
#define loom_adopt(c, key, object, ms) ((c)->host->adopt(c, key, object, ms))
#define loom_end_at(c, key, ms) ((c)->host->end_at(c, key, ms))
#define loom_remove(c, key) ((c)->host->remove(c, key))
#define loom_random(c) ((c)->host->random(c))
#define loom_scratch(c, bytes) ((c)->host->scratch(c, bytes))
#define loom_block(c, wait) ((c)->host->block(c, wait))
#define loom_clock_skew_ms(c) ((c)->host->clock_skew_ms(c))
#define loom_notify(c, key, event_class, name) ((c)->host->notify(c, key, event_class, name))

#define loom_to_int(c, text, ret) ((c)->host->to_int(c, text, ret))

/* 1.2: an older host refuses a row with LOOM_CMD_STRINGS; others ask LOOM_HAS(c->host, find). */
#define loom_find(c, key, as, ret) ((c)->host->find(c, key, as, ret))
#define loom_expire(c, key, ms) ((c)->host->expire(c, key, ms))
#define loom_read(c, key, as, ret) ((c)->host->read(c, key, as, ret))
#define loom_reply_string(c, key, as) ((c)->host->reply_string(c, key, as))
#define loom_reply_part(c, key, from, n) ((c)->host->reply_part(c, key, from, n))
#define loom_write_argument(c, key, arg, ms) ((c)->host->write_argument(c, key, arg, ms))
#define loom_build(c, key, n, ms, fill, arg) ((c)->host->build(c, key, n, ms, fill, arg))
#define loom_allow(c, n) ((c)->host->allow(c, n))
#define loom_edit(c, key, n, ret) ((c)->host->edit(c, key, n, ret))
#define loom_edit_argument(c, key, offset, arg) ((c)->host->edit_argument(c, key, offset, arg))

/* 1.3: a plugin that must also run on an older host checks LOOM_HAS(c->host, find_type) first. */
#define loom_find_type(c, name) ((c)->host->find_type(c, name))

/* loom_find_string - as loom_find(); with LOOM_HOLDS_OTHER the reply is -WRONGTYPE. */
static inline enum loom_holds loom_find_string(struct loom_call *c, uint32_t key, enum loom_as as,
                                               struct loom_found *ret)
{
    enum loom_holds holds = loom_find(c, key, as, ret);

    if (holds == LOOM_HOLDS_OTHER) loom_reply_error(c, LOOM_WRONGTYPE);
    return holds;
}

#endif
