/* loomcache/script.h - commands that call commands, and languages for EVAL and FUNCTION.  Part of
 * loom.command/1 since ABI 1.1; the project's Lua stands on it.
 *
 * A script is the function of a row with LOOM_CMD_CALLS, or a language at work.  It finds a struct
 * loom_script in call->script, and reaches data through that alone: call->n_keys is 0.  The keys of
 * its row choose the Raft group and say whether it writes; all of that group is locked, and any key
 * in it may be used.  Each command is held against the rights of the client's user.
 *
 * One that writes runs on every replica (command.h), and must end at the same place on each.  So it
 * is bounded by counting, never by a clock: LOOM_SCRIPT_STEPS, and 64 MiB of new data.  Commands
 * are counted by the host, the script's own work by loom_spend().  Replicas do not know the client:
 * call->resp3 is false, and loom_reply_full() may decide nothing before the last command.
 *
 * LOOM_E_CANCELLED, from any function here: the script is over a bound, killed, or without memory.
 * The error has been answered: return.  What it has written until then stays.
 */
#ifndef LOOMCACHE_SCRIPT_H
#define LOOMCACHE_SCRIPT_H

#include <loomcache/command.h>

#define LOOM_SCRIPT_STEPS 100000000 /* a step is an instruction of an interpreter, about 5 ns */
#define LOOM_SCRIPT_STEP_BYTES 4    /* that are parsed, encoded or copied in one */
#define LOOM_SCRIPT_ARGS 16384      /* of one command, at most */

/* One value of a reply.  Those of an array, a set or a map follow it. */
struct loom_element {
    enum loom_reply kind;
    int64_t n; /* an integer; 0 or 1; how many follow, of a map pairs; RESP2's null -1 */
    struct loom_span text; /* of the kinds that have one; a CR follows it */
};

/* Borrowed until the command's function returns.  Thread: that function's. */
struct loom_script {
    uint32_t struct_size;
    bool is_restricted;            /* its user may not run everything */
    int64_t steps_left, steps_due; /* for loom_spend(); the former may be read */
    /* [any-thread] For what is kept between calls, such as compiled code; good for ever. */
    struct loom_heap *heap;

    /* Run a command.  0: *ret is its reply in RESP, perhaps an error, good until the next run() has
     * returned.  LOOM_E_INVALID: a script cannot run this; LOOM_E_DENIED: its user may not.  Then
     * *ret is a sentence with a zero behind it, and the script may go on.  Nothing blocks.  Cost:
     * 100 steps, and what the command may walk, store and answer. */
    int (*run)(struct loom_script *, uint32_t argc, const struct loom_span *argv, bool resp3,
               struct loom_span *ret);
    /* Take the next value off such a reply; there must be one. */
    void (*take)(struct loom_span *reply, struct loom_element *ret);
    /* Take it with all that it holds, and answer it in the client's protocol. */
    void (*pass)(struct loom_script *, struct loom_span *reply);

    bool (*knows)(struct loom_script *, struct loom_span command);
    /* By its user's rights: 1 or 0, which is also for words that are no command. */
    int (*may_run)(struct loom_script *, uint32_t argc, const struct loom_span *argv);

    int (*go_on)(struct loom_script *); /* loom_spend()'s */
    /* Count anew, from at most LOOM_SCRIPT_STEPS; without effect after the first run(), or the
     * eighth time.  Work that a node may have cached, such as compiling, must not count for what
     * follows it. */
    void (*count_from)(struct loom_script *, int64_t n_steps);
    void (*seed)(struct loom_script *, uint64_t seed); /* of loom_random(), from now on */
    /* One line in the log of the node that answers; other replicas and a recovery are silent. */
    void (*log)(struct loom_script *, enum loom_log_level level, const char *line);
    /* --- 1.1 --- */
};

/* Count the script's own work.  It is also how the node learns that a long one is alive. */
static inline int loom_spend(struct loom_script *script, uint64_t n_steps)
{
    script->steps_left -= n_steps <= LOOM_SCRIPT_STEPS ? (int64_t)n_steps : LOOM_SCRIPT_STEPS + 1;
    return script->steps_left < script->steps_due ? script->go_on(script) : 0;
}

/* ---- languages ------------------------------------------------------------------------------- */

/* no-writes, allow-oom, allow-stale, no-cluster and the one that allows keys of several slots. */
enum loom_function_flag {
    LOOM_FUNCTION_NO_WRITES = 1,
    LOOM_FUNCTION_ALLOW_OOM = 2,
    LOOM_FUNCTION_ALLOW_STALE = 4,
    LOOM_FUNCTION_NO_CLUSTER = 8,
    LOOM_FUNCTION_ALLOW_MULTI_SLOT = 16
};
#define LOOM_FUNCTION_NAME_BYTES 1024u /* at most, of letters, digits and _ */

/* What a client has sent, its first line ("#!name flags=...") understood.  All borrowed. */
struct loom_source {
    uint32_t struct_size;
    bool is_library;           /* of FUNCTION LOAD and FCALL */
    struct loom_span text;     /* all of it */
    struct loom_span code;     /* from the end of that line on, so that lines keep their numbers */
    uint64_t hash;             /* of text, to find what was compiled before */
    struct loom_span function; /* the library's that run() is to call, in lower case */
    uint32_t n_keys, n_args;
    const struct loom_span *keys, *args;
    /* For compile() of a library: it has this function.  description.at may be NULL. */
    int (*add_function)(struct loom_call *call, const struct loom_source *source,
                        struct loom_span name, struct loom_span description, uint32_t flags);
    /* --- 1.1 --- */
};

/* The host keeps the texts, in the log and in snapshots, and has the commands; call->argv is the
 * client's.  Nothing that a script does in its language may show in a later one. */
struct loom_language {
    uint32_t struct_size;
    const char *name; /* after "#!": 1 to 31 of [a-z0-9_] */
    /* One reply.  false: it is the error that the code does not compile. */
    bool (*run)(struct loom_call *call, const struct loom_source *source);
    /* No command may be run, and nothing is answered; false: but an error. */
    bool (*compile)(struct loom_call *call, const struct loom_source *source);
    /* Optional, [any-thread].  How much compiled code it keeps; free what no script is using. */
    uint64_t (*cached_bytes)(const void *self);
    void (*drop_cache)(const void *self);
    /* --- 1.1 --- */
};

#endif
