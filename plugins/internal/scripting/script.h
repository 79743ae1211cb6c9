/* The script host implements the server's side of loomcache/script.h. A "run" is one execution of a
 * script, or of a plugin command that calls other commands. Each run is a unit, which can be
 * interrupted and rolled back (core/command/unit.h).
 *
 *   script.c       starts and ends a run, and seeds its random numbers
 *   script_call.c  checks and executes the commands that a script calls
 *   script_keys.c  checks that they stay within the keys that the script covers
 *   script_locks.h locks the partitions that they use
 *   busy.h         kills slow scripts
 *   language.h     registers the languages that run EVAL and FCALL
 *
 * Thread: the executor's thread, with at least one partition of the call locked. */
#ifndef PLUGINS_INTERNAL_SCRIPTING_SCRIPT_H
#define PLUGINS_INTERNAL_SCRIPTING_SCRIPT_H

#include <loomcache/script.h>

#include "core/command/command_api.h"
#include "core/command/script_host.h"
#include "core/command/unit.h"
#include "plugins/internal/acl/permissions.h"
#include "plugins/internal/common/metadata.h"
#include "plugins/internal/common/script_scope.h"
#include "plugins/internal/scripting/busy.h"
#include "plugins/internal/scripting/script_locks.h"

#define SCRIPT_RECENT_MAX 32u

/* The conditions under which a script runs. */
struct script_options {
    bool read_only, allows_oom;
    bool declares_writes; /* True if the script has flags, and no-writes is not among them. */
    bool is_function, only_compiles;
};

/* The buffers that an executor reuses for all scripts. They are allocated for its first script. */
struct script_buffers {
    /* Consecutive commands alternate between the two entries, because one command's reply may be an
     * argument of the next. */
    struct script_reply {
        struct reply result, text; /* The command's reply, and a contiguous copy of it. */
    } replies[2];
    struct reply renamed_argv; /* The array of arguments of a command that was renamed. */
    uint64_t n_runs;
    struct script_locks *locks; /* NULL unless a script that holds only some locks is running. */
    struct script_history reported; /* See script_locks_history_of(). */
    struct script_conflict conflicts[SCRIPT_CONFLICTS_MAX];
    /* References to items of the script cache, which spare a thread the cache's lock. */
    struct recent_item {
        const struct metadata *metadata;
        uint64_t version;
        struct metadata_item *item; /* NULL in an empty slot. */
    } recent[SCRIPT_RECENT_MAX];
};

struct script_run {
    struct loom_script public; /* Must be the first member. */
    struct command_api_call api_call;
    struct script_options options;
    struct script_buffers *buffers;
    struct script_locks *locks; /* NULL if all partitions are locked. */
    struct unit unit;
    uint32_t written_pools; /* The mask of the pools (pool.h) that the script has written to. */
    bool has_ended;
    bool is_repeating;   /* True if an earlier attempt has reported the present command. */
    bool has_left_slots; /* True once the script has used a slot that it did not declare. */
    uint16_t known_slot; /* 1 plus a slot that the script has declared, or 0. */
    /* The start of the last nested command's error, or empty. It is not in the statistics yet,
     * because it counts only once if the script returns it. */
    char last_error[32];
    const struct command *flush; /* The widest flush that is in the audit log, or NULL. */
    bool may_not_flush;          /* True if the audit log has refused a flush. */
    uint32_t n_commands;
    uint64_t time_us; /* The reply to TIME, or 0 until the script has asked. */
    uint64_t n_nomem; /* The value of executor.n_nomem when the run began. */
    struct session session;
    /* Must be the last member, because script_begin() does not zero it. */
    char refusal[REFUSAL_TEXT_BYTES];
};

/* A program without a server assigns this table to script_host before it registers commands. */
extern const struct script_host scripting_host;

/* script_buffers_of() returns NULL if memory is exhausted. */
struct script_buffers *script_buffers_of(struct executor *x);

/* script_begin() starts a run and prepares the plugin API call in `run` for the language's
 * function. `set` is the command set (epoch.h) of the plugin that provides that function.
 * Returns: false, after writing an error reply, if the script may not run. Otherwise the caller
 * must call script_end(). */
bool script_begin(struct script_run *run, struct call *call, uint8_t set,
                  struct script_options options);
void script_end(struct script_run *run);

/* script_announce() tells the other nodes about the script that this thread is running, if there is
 * one and if that is due. */
void script_announce(struct server *server);

/* script_memory_is_scarce() returns true if the languages should drop their caches. [any-thread] */
bool script_memory_is_scarce(void);

/* metadata_of() returns the replicated metadata, which includes the script cache, of the first
 * partition that the call covers. */
static inline struct metadata *metadata_of(const struct call *call)
{
    uint32_t i = script_covers_node() ? script_scope->metadata_partition : call_first(call);

    return store_partition(call->store, i)->metadata;
}

/* ---- shared by the files of the script host -------------------------------------------------- */

static inline struct script_run *script_run_of(struct loom_script *script)
{
    return (struct script_run *)(void *)script;
}
static inline struct script_reply *script_reply_of(const struct script_run *run)
{
    return &run->buffers->replies[run->n_commands % 2];
}
/* script_stop() ends the run for `reason`, unless it has already ended. script_end() then rolls it
 * back. UNIT_RUNS ends a preview without an error. The function returns LOOM_E_CANCELLED. */
int script_stop(struct script_run *run, enum unit_stop reason);
/* script_move() ends an attempt that must run elsewhere (script_scope.h), and returns true. It does
 * nothing, and returns false, if the script is no attempt or cannot be rolled back. */
bool script_move(struct script_run *run, enum script_need need, uint16_t slot);
/* script_check_keys() sets the keys of a command that the script calls. They need not be declared,
 * but the script must cover them. A command for a whole database needs all of its keys. The result
 * is NULL, or an error message. The run may have ended in either case. */
const char *script_check_keys(struct script_run *run, struct call *call);
/* script_count_error() adds run->last_error to the statistics, and clears it. */
void script_count_error(struct script_run *run);
/* The server sets script_audit_flush at its start. It returns false to refuse the flush. */
extern bool (*script_audit_flush)(const struct call *call);

/* These functions implement the members `call` and `acl_check` of struct loom_script. */
int script_call(struct loom_script *script, uint32_t argc, const struct loom_slice *argv,
                bool resp3, struct loom_slice *ret);
int script_may_call(struct loom_script *script, uint32_t argc, const struct loom_slice *argv);

#endif
