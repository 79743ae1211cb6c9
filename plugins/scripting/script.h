/* The script host implements the server's side of loomcache/script.h. A "run" is one execution of a
 * script, or of a plugin command that calls other commands. Its work is measured in deterministic
 * steps.
 *
 *   script.c       starts and ends a run, counts its steps and seeds its random numbers
 *   script_call.c  checks and executes the commands that a script calls
 *   budget.h       computes the cost of these commands
 *   busy.h         tracks long-running scripts
 *   language.h     registers the languages that run EVAL and FCALL
 *
 * Thread: the executor's thread, with all partitions of the call locked. */
#ifndef PLUGINS_SCRIPTING_SCRIPT_H
#define PLUGINS_SCRIPTING_SCRIPT_H

#include <loomcache/script.h>

#include "core/command/command_api.h"
#include "core/store/metadata.h"
#include "plugins/acl/permissions.h"
#include "plugins/scripting/busy.h"

/* The conditions under which a script runs. */
struct script_options {
    bool read_only, allows_oom;
    bool is_full; /* True if memory is full and nothing may be evicted. */
    /* True for a log entry from before command budgets (budget.h) existed. Only the step limit
     * applies to it. */
    bool is_old;
    bool is_function, only_compiles;
};

/* The buffers that an executor reuses for all scripts. They are allocated for its first script. */
struct script_buffers {
    /* Consecutive commands alternate between the two entries, because one command's reply may be an
     * argument of the next. */
    struct script_reply {
        struct reply result, text; /* The command's reply, and a contiguous or sorted copy of it. */
    } replies[2];
    /* Number of runs, and the steps of short runs since the last call of stall_report_progress(). */
    uint64_t n_runs, n_steps;
};

struct script_run {
    struct loom_script public; /* Must be the first member. */
    struct command_api_call api_call;
    struct script_options options;
    struct script_buffers *buffers;
    /* True if other nodes, or a recovery, run this script too and must produce the same data. */
    bool is_replayed;
    bool has_written, has_ended;
    /* True if the last nested command failed and its error is already in the statistics. */
    bool has_counted_error;
    /* Number of bytes that the script may still add to the dataset. */
    int64_t bytes_left;
    uint32_t n_commands, n_recounts;
    struct session session;
    struct busy busy;
    /* Must be the last member, because script_begin() does not zero it. */
    char refusal[REFUSAL_TEXT_BYTES];
};

/* script_host_install() registers this script host with the core (core/command/script_host.h). Call
 * it during startup, before commands are registered. It needs no server, and a second call has no
 * effect. */
void script_host_install(void);

/* script_begin() starts a run and prepares the plugin API call in `run` for the language's
 * function. `set` is the command set (epoch.h) of the plugin that provides that function.
 * Returns: false, after writing an error reply, if the script may not run. Otherwise the caller
 * must call script_end(). */
bool script_begin(struct script_run *run, struct call *call, uint8_t set,
                  struct script_options options);
void script_end(struct script_run *run);

/* script_is_full() returns true if this node's memory is full and the call does not come from a log
 * entry. For a logged script, the leader makes that decision. */
static inline bool script_is_full(const struct call *call)
{
    return !call->applying && store_is_full(call->store);
}

/* metadata_of() returns the replicated metadata, which includes the script cache, of the first
 * partition that the call has locked. */
static inline struct metadata *metadata_of(const struct call *call)
{
    return store_partition(call->store, call_first(call))->metadata;
}

/* ---- shared by the files of the script host -------------------------------------------------- */

enum script_stop { SCRIPT_OUT_OF_STEPS, SCRIPT_OUT_OF_BYTES, SCRIPT_KILLED, SCRIPT_NOMEM };

static inline struct script_run *script_run_of(struct loom_script *script)
{
    return (struct script_run *)(void *)script;
}
static inline struct script_reply *script_reply_of(const struct script_run *run)
{
    return &run->buffers->replies[run->n_commands % 2];
}
/* script_stop() ends the run with the error reply for `reason`, unless it has already ended. It
 * returns LOOM_E_CANCELLED. */
int script_stop(struct script_run *run, enum script_stop reason);

/* These functions implement the members `run` and `may_run` of struct loom_script. */
int script_call(struct loom_script *script, uint32_t argc, const struct loom_span *argv, bool resp3,
                struct loom_span *ret);
int script_may_call(struct loom_script *script, uint32_t argc, const struct loom_span *argv);

#endif
