/* This header is the API for commands that call other commands, and for scripting languages that
 * EVAL and FUNCTION use. It is part of loom.command/1. The bundled Lua plugin uses it.
 *
 * Here, a "script" is either the function of a command with LOOM_CMD_SCRIPT, or code that a
 * language executes. A script accesses data only through call->script, and call->n_keys is 0. The
 * declared keys of the command select the Raft group, and determine whether the script is a write.
 * The script is atomic, and may use any key in that group. Each command that it calls is checked
 * against the ACL permissions of the client's user.
 *
 * A script runs on the node that executes the client's command, and only its effects are logged. It
 * need not be deterministic. Scripts on different keys may run concurrently. One that uses
 * undeclared keys may be cancelled and run again, so it must have no effects outside the store. A
 * script that may run for long must call poll() about every 10 to 20 ms.
 *
 * Errors: any function here that returns int may return LOOM_E_CANCELLED. It means that the script
 * has exceeded a limit, was killed, ran out of memory, or must run again. The host writes the error
 * reply and rolls back the script's writes, and the script must return. */
#ifndef LOOMCACHE_SCRIPT_H
#define LOOMCACHE_SCRIPT_H

#include <loomcache/command.h>

/* LOOM_SCRIPT_ARGS is the maximum number of arguments of a command that a script calls. */
#define LOOM_SCRIPT_ARGS 16384

/* This struct holds one value of a reply, as parsed by next_item(). The elements of an array, a set
 * or a map are the values that follow it. */
struct loom_reply_item {
    enum loom_reply kind;

    /* The value of an integer, 0 or 1 for a boolean, the number of elements of an array or set, the
     * number of pairs of a map, or -1 for a RESP2 null. */
    int64_t n;
    /* The text, for the kinds that have one. It points into the reply, and is followed by a CR. */
    struct loom_slice text;
};

/* This struct is the host's interface for a running script.
 * Ownership: the host owns it, and it is valid until the command's function returns.
 * Thread: use it only on the thread that runs that function. The partition locks are held. */
struct loom_script {
    uint32_t struct_size;
    /* True if ACL rules may deny some commands or keys to the script's user. */
    bool is_restricted;

    /* [any-thread] This heap is for data that are kept between calls, such as compiled code. It
     * stays valid until the process exits. Its unaccount() is NULL. */
    struct loom_heap *heap;

    /* call() executes the command argv[0] with argc arguments, including the name. `resp3` selects
     * the protocol version of the reply. A blocking command does not wait, but times out
     * immediately.
     * Returns:
     * - 0 if the command ran. *ret is its reply in RESP, which may be an error reply.
     * - LOOM_E_INVALID if a script cannot run this command, or LOOM_E_DENIED if the user lacks a
     *   permission. *ret is then a NUL-terminated error message, and the script may continue.
     * - LOOM_E_CANCELLED if the script must return.
     * Ownership: *ret is borrowed until the next call() has returned, so it may supply arguments
     * for that call. */
    int (*call)(struct loom_script *, uint32_t argc, const struct loom_slice *argv, bool resp3,
                struct loom_slice *ret);

    /* next_item() parses the next value of a reply from call() into *ret, and advances *reply past
     * it. For an aggregate, it consumes only the header. *reply must contain another value. */
    void (*next_item)(struct loom_slice *reply, struct loom_reply_item *ret);

    /* forward_reply() consumes the next value of *reply, including all nested elements, and writes
     * it to the client's reply in the client's protocol version. */
    void (*forward_reply)(struct loom_script *, struct loom_slice *reply);

    /* command_exists() returns true if a command with this name exists. The comparison ignores
     * case. */
    bool (*command_exists)(struct loom_script *, struct loom_slice command);

    /* acl_check() checks the command in argv against the user's ACL permissions, without running
     * it. It returns 1 if the command is permitted, and 0 if it is denied or is not a valid
     * command. */
    int (*acl_check)(struct loom_script *, uint32_t argc, const struct loom_slice *argv);

    /* poll() lets the host check for SCRIPT KILL and the timeout. The host may also send -BUSY
     * replies to other clients.
     * Returns: 0, or LOOM_E_CANCELLED if the script must return.
     * Cost: about as much as reading the clock. */
    int (*poll)(struct loom_script *);

    /* seed() restarts the sequence of loom_random() from the given seed. */
    void (*seed)(struct loom_script *, uint64_t seed);

    /* log() writes the NUL-terminated `line` to the diagnostic log of the node that runs the
     * script. */
    void (*log)(struct loom_script *, enum loom_log_level level, const char *line);

    /* account_memory() counts memory that the language obtains without `heap`, such as from mmap().
     * Call it before the memory is used, and with a negative size after it is freed. It returns
     * LOOM_E_NOMEM, and counts nothing, if the node has no such amount available. With a size of 0,
     * that error asks the language to drop its caches. The function stays valid after the run, and
     * any thread may call it. Cost: an atomic addition. */
    int (*account_memory)(int64_t bytes);

    /* roll_back() undoes the script's writes so far and drops its messages. A language calls it
     * when it aborts a script for a limit of its own. */
    void (*roll_back)(struct loom_script *);

    /* must_stop() is the part of poll() that is async-signal-safe, for a language that cannot poll
     * during a long library call. It serves no other client. The handler must not have interrupted
     * the host. If the result is true, the script must leave the handler, call poll() and
     * return. */
    bool (*must_stop)(struct loom_script *);
    /* --- 1.0 --- */
};

/* ---- languages ------------------------------------------------------------------------------- */

/* These are the flags of a function in a library. They correspond to the Redis flags no-writes,
 * allow-oom, allow-stale, no-cluster and allow-cross-slot-keys. */
enum loom_function_flag {
    LOOM_FUNCTION_NO_WRITES = 1,
    LOOM_FUNCTION_ALLOW_OOM = 2,
    LOOM_FUNCTION_ALLOW_STALE = 4,
    LOOM_FUNCTION_NO_CLUSTER = 8,
    LOOM_FUNCTION_ALLOW_MULTI_SLOT = 16
};

/* LOOM_FUNCTION_NAME_BYTES is the maximum length of a function name. A name consists of letters,
 * digits and underscores. */
#define LOOM_FUNCTION_NAME_BYTES 1024u

/* This struct holds the script or library that a client has sent. The host has already parsed its
 * first line ("#!name flags=...").
 * Ownership: the struct and all data that it points to are valid until run() or compile()
 * returns. */
struct loom_script_code {
    uint32_t struct_size;
    bool is_library; /* True for a library (FUNCTION LOAD, FCALL), false for an EVAL script. */
    struct loom_slice text; /* The complete source text, including the first line. */
    /* The source text from the end of the first line onward, so that line numbers are unchanged. */
    struct loom_slice code;
    uint64_t hash; /* A hash of `text`, for looking up code that was compiled before. */

    /* For a library: the name of the function that run() must call, in lowercase. */
    struct loom_slice function;
    /* The key names and the other arguments that the client passed (KEYS and ARGV in Lua). */
    uint32_t n_keys, n_args;
    const struct loom_slice *keys, *args;

    /* add_function() registers one function of a library. Only compile() may call it, with the
     * `call` and `source` that it received. description.data may be NULL, and `flags` are bits of
     * enum loom_function_flag. The host copies the name and the description.
     * Returns: 0, or a negative LOOM_E_* code after writing an error reply. It fails if the name is
     * invalid or already used, a flag is unknown, or there is not enough memory. */
    int (*add_function)(struct loom_call *call, const struct loom_script_code *source,
                        struct loom_slice name, struct loom_slice description, uint32_t flags);

    /* For a library in run(): a number that identifies it in this process until it is replaced or
     * deleted. No number is used twice, so a language can find the loaded library without reading
     * its text. */
    uint64_t library_id;
    /* This number changes whenever a library is replaced or deleted. While it stays the same, all
     * libraries with one text are the same library, which has an id in each Raft group. */
    uint64_t library_generation;
    /* True if the host only wants to see the function's first key, and discards the run. The run
     * must not change the variables that other runs see. It may use a second copy of the library,
     * which need not be loaded again after a cancelled run. */
    bool is_preview;
    /* --- 1.0 --- */
};

/* This is the function table of a scripting language. It must be static. The host implements EVAL,
 * FUNCTION and the related commands, and stores the source texts in the write-ahead log and in
 * snapshots. call->argv holds the client's original command. A script must not leave any state in
 * the language that a later script can observe. Only a library may keep state, for later calls of
 * its own functions.
 * Thread: run() and compile() may be called on several threads concurrently, and must not block. */
struct loom_language {
    uint32_t struct_size;
    const char *name; /* The name that follows "#!": 1 to 31 characters of [a-z0-9_]. */

    /* run() executes the script, or the function source->function of a library, and writes exactly
     * one reply.
     * Returns: false if the code does not compile, in which case the reply is that error. It
     * returns true otherwise, even if the script fails at run time. */
    bool (*run)(struct loom_call *call, const struct loom_script_code *source);

    /* compile() checks the source, and calls source->add_function() for each function of a library.
     * It must not run commands.
     * Returns: true on success, without writing a reply. It returns false after writing an error
     * reply. */
    bool (*compile)(struct loom_call *call, const struct loom_script_code *source);

    /* [any-thread] cached_bytes() is optional. It returns the size of the language's cache of
     * compiled code in bytes. `self` is the plugin's instance. */
    uint64_t (*cached_bytes)(const void *self);

    /* [any-thread] drop_cache() is optional. It frees all cached code that no running script
     * uses. */
    void (*drop_cache)(const void *self);
    /* --- 1.0 --- */
};

#endif
