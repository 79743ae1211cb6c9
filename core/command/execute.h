/* The executor turns parsed arguments into a reply. It looks up the command, validates the call,
 * locks the partitions, runs the command and unlocks them.
 *
 * A thread parses all commands from one read and then executes them as a batch. All keys are hashed
 * and prefetched first, and then the commands run in order.
 *
 * Thread: any, but each executor belongs to one thread. */
#ifndef CORE_COMMAND_EXECUTE_H
#define CORE_COMMAND_EXECUTE_H

#include "core/command/command.h"
#include "core/command/filter.h"
#include "core/command/session.h"
#include "core/store/effects.h"

#define EXECUTE_BATCH 64
/* If the slow-log threshold is below this value, every command is timed individually, including
 * commands with COMMAND_FAST. */
#define EXECUTE_TIME_ALL_NS 1000000u
#define EXECUTE_FAST_ARGC_MAX 256u /* A command with more arguments is always timed. */

/* This struct holds the call counts and the total run time of one command. Each thread has its own
 * copy, and INFO and the metrics add them up. */
struct command_stats {
    uint64_t calls, rejected, failed, ns;
    /* The times from request to reply, in nanoseconds. It is NULL until the first call. */
    struct histogram *latency;
};

/* struct error_stats counts error replies by their code, such as ERR or OOM. n is the number of
 * codes and is updated atomically. A code never changes once n includes it, so other threads may
 * read it. */
#define ERROR_STATS_MAX 64u
struct error_stats {
    uint32_t n;
    struct {
        char code[24];
        uint64_t count;
    } all[ERROR_STATS_MAX];
};

/* This enum is the result of a hook that determines how a command proceeds. */
enum execute_action {
    EXECUTE_NOW,   /* The executor runs the command now. */
    EXECUTE_TAKEN, /* The hook has taken over the command and its reply. */
    EXECUTE_HOLD   /* The command must wait, as hooks.hold() describes. */
};

struct refusal;        /* Defined by the ACL plugin. */
struct script_buffers; /* Defined by the scripting plugin; see script_host.h. */

/* The executor reaches the connections and the log through these callbacks. A hook may be NULL if
 * its feature is not in use. */
struct execute_hooks {
    /* propose() receives a validated command that may have to go through the log. That is a write,
     * an EXEC that contains a write, or a read while the session has pending requests or
     * executor.propose_reads is set. `key` is the key of a single-key command, and NULL
     * otherwise. */
    enum execute_action (*propose)(void *arg, struct call *call, const struct store_key *key);
    void (*inspect)(void *arg, struct call *call); /* See request_ops.inspect(). */
    /* hold() saves the command, which may not be validated yet, and executes it after the session's
     * pending requests have finished. With call->postponed, it also waits for requests_wake(). */
    void (*hold)(void *arg, struct call *call);
    /* wait() is called if a command that may run again has lacked memory for itself or its reply.
     * If it returns true, the reply is discarded and the command is passed to hold(). */
    bool (*wait)(void *arg, struct call *call);
    /* block() suspends the client after a command on this node has written a would-block marker
     * (blocking.h) at `offset` in its reply. It returns false if memory is exhausted. */
    bool (*block)(void *arg, struct call *call, size_t offset);
    /* authorize() checks the ACL permissions for a validated command. It is called once the time
     * session.authorize_from_ns has been reached. EXECUTE_TAKEN means that the command was denied
     * and the error reply is written. EXECUTE_HOLD means that the command was passed to hold(). */
    enum execute_action (*authorize)(void *arg, struct call *call);
    /* yield() is called when blocked clients have priority on a key of this command
     * (blocked_priority.h). The key's partition is locked. If it returns true, the command is
     * passed to hold() and waits until the priority ends. */
    bool (*yield)(void *arg, struct call *call, struct partition *p, struct watch *watch);
    /* refused() reports that a script called a command that its user is not permitted to run. */
    void (*refused)(const struct call *script, const struct refusal *refusal);
    /* clock_skew_s() returns how far call->now_ms is currently ahead of the system clock, in whole
     * seconds. */
    int64_t (*clock_skew_s)(const struct executor *x);
    uint64_t (*read_clock_ms)(struct executor *x); /* It returns the node's present time. */
    void *arg;
};

struct executor {
    struct store *store;
    struct execute_hooks hooks;
    /* The time of the next command, and the monotonic time at which that becomes outdated. */
    uint64_t now_ms, now_ends_ns;
    const struct call *running; /* The command that execute_batch() is running, or NULL. */
    /* The epochs of the present batch, or else the active epochs. */
    const struct epochs *epochs;
    /* An array of command_stats_count() elements, indexed by command_stats_index(). */
    struct command_stats *stats;
    /* The slow-log threshold. UINT64_MAX disables FILTER_SLOW. Any thread may change it with
     * STORE_RELAXED(). */
    uint64_t slow_ns;
    uint64_t n_errors; /* The number of error replies sent. */
    /* A recent measurement of the time that a group's worker takes for one short command. */
    uint64_t apply_ns;
    /* The number of calls that failed because memory was exhausted. A script must stop if it
     * increases. */
    uint64_t n_nomem;
    bool propose_reads; /* True in a cluster, where reads also go to hooks.propose. */
    /* NULL, or for each partition the clock_boot_ms() time until which a command with one key need
     * not go to hooks.propose (atomic). batch_ms is that clock at the start of the batch. */
    const uint64_t *leases_ms;
    uint64_t batch_ms;
    /* Not 0 while data are being loaded. Commands without COMMAND_LOADING are then refused. Any
     * thread may change it with STORE_RELAXED(). */
    uint32_t loading;
    struct filter_list filters;
    struct store_key *keys; /* A reusable array that executor_keys() grows. */
    uint32_t keys_capacity;
    uint32_t n_in_plugin; /* Not 0 while a third-party command runs. Any thread may read it. */
    uint32_t n_untimed;   /* The number of commands executed since apply_ns was measured. */
    struct script_buffers *script;
    struct error_stats errors;
    /* This text lists the commands with COMMAND_SUBSCRIBED, for the error that a subscribed client
     * receives for other commands. It must be static. A plugin sets it before it creates a
     * subscriber for a session of this executor. */
    const char *subscriber_commands;
    /* A context pointer of the executor's creator, for use by the commands that it registers. */
    void *owner;
    struct effects effects; /* The savepoints of an in-memory store record here (unit.h). */
    /* While held commands run or a late reply is counted: the time that they have waited. */
    uint64_t waited_ns;
};

/* executor_open() initializes a zeroed executor. All commands must already be registered. It
 * returns 0 or LOOM_E_NOMEM. */
int executor_open(struct executor *x, struct store *store, struct error *error);
void executor_close(struct executor *x);
/* executor_keys() makes x->keys hold at least n keys. The contents are valid until the next call.
 * The array is used by a command with several keys, and by a command that a script calls (the
 * script itself does not use it). The function returns false if memory is exhausted. */
bool executor_keys(struct executor *x, uint32_t n);
/* executor_trim() frees large buffers and caches. Call it periodically, between commands. */
void executor_trim(struct executor *x);

static inline bool executor_has_lease(const struct executor *x, const struct store_key *key)
{
    return x->leases_ms != NULL &&
           x->batch_ms < __atomic_load_n(&x->leases_ms[key->partition->index], __ATOMIC_ACQUIRE);
}

/* executor_read_clock() sets and returns x->now_ms. Without a clock, the time is now_ms. */
uint64_t executor_read_clock(struct executor *x, uint64_t now_ms);
/* executor_follow_clock() keeps x->now_ms current, for a caller that has read the monotonic clock
 * anyway. It reads the node's clock at most once per millisecond. */
static inline void executor_follow_clock(struct executor *x, uint64_t monotonic_ns)
{
    if (__builtin_expect(monotonic_ns < x->now_ends_ns, 1)) return;
    x->now_ends_ns = (monotonic_ns / 1000000 + 1) * 1000000;
    executor_read_clock(x, x->now_ms);
}

static inline int64_t executor_clock_skew_s(const struct executor *x)
{
    return x != NULL && x->hooks.clock_skew_s != NULL ? x->hooks.clock_skew_s(x) : 0;
}

/* This struct holds the arguments of one parsed command. The members are as in struct call. */
struct execute_item {
    uint32_t argc;
    const struct loom_slice *argv;
    struct blob *const *blobs;
};
/* execute_batch() runs n commands of one session in order. Each writes exactly one reply, unless
 * the client has turned replies off. The function stops early if session->close_after_reply is set,
 * and returns the number of commands that it processed. */
size_t execute_batch(struct executor *x, struct session *session, struct reply *reply,
                     const struct execute_item *items, size_t n, uint64_t now_ms);
/* execute_hold() passes a command that the filters have already seen to hooks.hold(). */
void execute_hold(struct call *call);
/* execute_waits_for_memory() returns true if the running command has lacked memory and is held to
 * run again. Its reply, which begins at the offset `before`, is then discarded. */
bool execute_waits_for_memory(struct call *call, size_t before);
/* execute_call() locks the partitions of one validated call, runs it, and unlocks them. */
void execute_call(struct executor *x, struct call *call);
/* execute_detached() checks the memory limit for a call that no connection waits for on this
 * thread, and runs it. It does not count the call in the statistics (stats.h). `key` is the already
 * hashed key of a single-key command. If it is NULL, the function hashes the keys itself. */
void execute_detached(struct executor *x, struct call *call, struct store_key *key);

/* execute_lock() locks partitions for a call, and then sets call->now_ms to the time after any
 * wait. In a logged store, it advances the log's clock to the same time. */
void execute_lock(struct call *call, const struct partition_set *set);
/* execute_with_locks() runs a call that has COMMAND_ALL_KEYS with these partitions locked, unless
 * it meets a hazard. It unlocks the partitions that *set has afterward, so a script may change
 * it. */
void execute_with_locks(struct call *call, const struct partition_set *set);
/* execute_hash_keys() hashes all keys of the call into x->keys. On failure, it writes an error
 * reply and returns false. */
bool execute_hash_keys(struct executor *x, struct call *call);
/* execute_locked() runs one call that already has its keys hashed and its partitions locked. The
 * call is timed and counted in the statistics unless it is detached. EXEC runs its queued commands
 * with this function. */
void execute_locked(struct executor *x, struct call *call);

#endif
