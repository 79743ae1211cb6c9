/* execute.h - from parsed arguments to a reply: look up, check, lock, run, let go.
 *
 * A thread parses the commands of one read, then executes them as a batch: all keys are hashed and
 * prefetched first, then each command runs in order.  Thread: any; an executor belongs to one.
 */
#ifndef CORE_COMMAND_EXECUTE_H
#define CORE_COMMAND_EXECUTE_H

#include "core/command/allowance.h"
#include "core/command/command.h"
#include "core/command/session.h"

#define EXECUTE_BATCH 64
/* Who wants to see commands that took less than this wants each timed, short ones too. */
#define EXECUTE_TIME_ALL_NS 1000000u

/* What a command costs and how often it ran; one block per thread, summed for INFO and metrics. */
struct command_stats {
    uint64_t calls, rejected, failed, ns;
    struct histogram *latency; /* ns; NULL until the first call */
};

/* Error replies by their code: ERR, OOM, ...  A code stays as it is once n, atomic, counts it. */
#define ERROR_STATS_MAX 64u
struct error_stats {
    uint32_t n;
    struct {
        char code[24];
        uint64_t count;
    } all[ERROR_STATS_MAX];
};

/* What becomes of a command on a node whose changes go through a log. */
enum execute_way {
    EXECUTE_NOW,   /* run it here */
    EXECUTE_TAKEN, /* copied, its reply comes later */
    EXECUTE_HOLD   /* it must wait for what this session has under way */
};

struct refusal;        /* defined by the ACL plugin */
struct script_buffers; /* script_host.h */

struct execute_hooks { /* what the room above wants to know; any may be NULL */
    /* A command took this long (only for those at or over slow_ns). */
    void (*slow)(void *arg, const struct call *call, uint64_t ns);
    /* A command that has been checked and changes something, or reads while the session has
     * requests under way.  key: of a command with one key, else NULL.  EXEC with a change comes
     * here too. */
    enum execute_way (*propose)(void *arg, struct call *call, const struct store_key *key);
    /* Keep this command, unchecked; execute it when the session's requests are done. */
    void (*hold)(void *arg, struct call *call);
    /* A command that ran here has left a notice at this offset of its reply (blocking.h): let its
     * client wait.  false: no memory. */
    bool (*block)(void *arg, struct call *call, size_t offset);
    /* A command that has been checked, after its session's unjudged_until_ns: may its user run it?
     * EXECUTE_TAKEN: no, and the reply says so; EXECUTE_HOLD: hold() has been given it. */
    enum execute_way (*judge)(void *arg, struct call *call);
    /* While executor.attention is not 0: a command that has been checked, before it is queued, run
     * or proposed.  false: it is held, or has been answered with an error.  nested: one that EXEC
     * or a script runs, before it does. */
    bool (*attend)(void *arg, struct call *call);
    void (*nested)(void *arg, const struct call *call);
    /* A key of this command has a turn (turn.h), and its partition is locked.  true: hold() is to
     * keep the command until that goes on. */
    bool (*yield)(void *arg, struct call *call, struct partition *p, struct watch *watch);
    /* A command that may be administrative, before it is queued, run or proposed.  false: refused,
     * with a reply.  again: it has been admitted before, and was held.  failed: it was answered at
     * once, with this error. */
    bool (*admit)(void *arg, struct call *call, bool again);
    void (*failed)(void *arg, const struct call *call, struct slice error);
    /* A command of this script was beyond its user's rights. */
    void (*refused)(const struct call *script, const struct refusal *refusal);
    /* How far call->now_ms is ahead of the system's clock at this moment, in whole seconds. */
    int64_t (*clock_skew_s)(const struct executor *x);
    void *arg;
};

struct executor {
    struct store *store;
    struct execute_hooks hooks;
    const struct epochs *epochs; /* of the log entry that it applies; else those in force */
    struct command_stats *stats; /* by command_index(); command_count() of them */
    uint64_t slow_ns;            /* METRIC_SET() by any thread; UINT64_MAX: never call slow() */
    uint64_t n_errors;           /* error replies */
    uint64_t apply_ns;           /* what a short command out of the log takes, as of lately */
    uint64_t n_nomem;     /* calls that failed for want of memory: a replay must not go on then */
    bool has_script_lock; /* until the end of its batch: see execute.c */
    bool propose_reads;   /* reads go to hooks.propose, too: in a cluster */
    uint32_t
        loading; /* METRIC_SET() by any thread: data are being loaded, refuse what needs them */
    uint32_t attention;     /* atomic: bits of the room above; see hooks.attend */
    struct store_key *keys; /* executor_keys() */
    uint32_t keys_room;
    uint32_t n_untimed;         /* since apply_ns was measured */
    struct allowance allowance; /* of the log entry that it applies */
    struct script_buffers *script;
    bool error_is_counted; /* The next error reply repeats that of a nested command. */
    struct error_stats errors;
    /* The commands with COMMAND_SUBSCRIBED, as the error for other commands lists them.  A plugin
     * sets this static text before it gives a session of this executor its subscriber. */
    const char *subscriber_commands;
    void *owner; /* of the room above, for the commands that it has registered */
};

int executor_open(struct executor *x, struct store *store, struct error *error);
void executor_close(struct executor *x);
/* executor_keys - room for n in x->keys, until the next call: for a command with several, or for
 * one that a script calls, which has none made itself.  false: no memory. */
bool executor_keys(struct executor *x, uint32_t n);

static inline int64_t executor_clock_skew_s(const struct executor *x)
{
    return x != NULL && x->hooks.clock_skew_s != NULL ? x->hooks.clock_skew_s(x) : 0;
}

struct execute_item {
    uint32_t argc;
    const struct slice *argv;
    struct loom_blob *const *blobs;
};
/* execute_batch - run n commands of one session in order; exactly one reply each (unless the client
 * switched replies off).  Stops early when session->close_after_reply is set; returns how many ran.
 */
size_t execute_batch(struct executor *x, struct session *session, struct reply *reply,
                     const struct execute_item *items, size_t n, uint64_t now_ms);
/* execute_call - lock and run one call that has been checked. */
void execute_call(struct executor *x, struct call *call);
/* execute_apply - run one call that comes out of the log; it is not counted (stats.h).
 *   key       of a command with one key, made already; NULL: keys are made here */
void execute_apply(struct executor *x, struct call *call, struct store_key *key);
/* execute_dry_run - add what a call that GROWS would store now to *dry.  Takes its keys' locks;
 * changes, counts and replies nothing.  A script is not run. */
void execute_dry_run(const struct call *call, struct dry_run *dry);
/* execute_locked - run one call whose keys are made and whose locks are held; it is timed and
 * counted like any other, unless it is detached.  EXEC runs its queue so. */
void execute_locked(struct executor *x, struct call *call);

#endif
