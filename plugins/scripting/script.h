/* script.h - the host's side of loomcache/script.h: one run of a command that calls commands.
 *
 *   script.c       its beginning and end, its steps, its chance
 *   script_call.c  a command that it calls: what may run, and with which keys
 *   budget.h       what those cost          busy.h      runs that take long
 *   language.h     who runs EVAL and FCALL
 *
 * Thread: the executor's, with all partitions of the call locked.
 */
#ifndef PLUGINS_SCRIPTING_SCRIPT_H
#define PLUGINS_SCRIPTING_SCRIPT_H

#include <loomcache/script.h>

#include "core/command/door.h"
#include "core/store/catalog.h"
#include "plugins/acl/rights.h"
#include "plugins/scripting/busy.h"

struct script_terms {
    bool read_only, allows_oom;
    bool is_full; /* there is no room, and nothing may be evicted */
    bool is_old;  /* of an entry from before there was a budget (budget.h): it has steps alone */
    bool is_function, only_compiles;
};

/* An executor's, from its first script on. */
struct script_buffers {
    /* Of two commands in turn, as one's reply may be the next one's argument. */
    struct script_reply {
        struct reply said, text; /* the latter: the same in one piece, or sorted */
    } replies[2];
    uint64_t n_runs, n_steps; /* the latter: of short runs, since it last gave a sign of life */
};

struct script_run {
    struct loom_script public; /* first */
    struct door_call door;
    struct script_terms terms;
    struct script_buffers *buffers;
    bool is_replayed; /* other nodes, or a recovery, must come to the same data */
    bool has_written, has_ended;
    bool has_counted_error; /* of its last command */
    int64_t bytes_left;
    uint32_t n_commands, n_recounts;
    struct session session;
    struct busy busy;
    char refusal[REFUSAL_TEXT_BYTES]; /* last: it is not zeroed */
};

/* script_host_install - makes this host known to the core (core/command/script_host.h).  Call it
 * before commands are registered.  A second call changes nothing.  It needs no server.  [init] */
void script_host_install(void);

/* script_begin - run->door is the call for its function, of this set (epoch.h).  false: the
 * reply says why it may not begin; else script_end() follows. */
bool script_begin(struct script_run *run, struct call *call, uint8_t set,
                  struct script_terms terms);
void script_end(struct script_run *run);

/* script_is_full - as a volatile node finds it; with a log that is for the leader to say. */
static inline bool script_is_full(const struct call *call)
{
    return !call->applying && store_is_full(call->store);
}

/* catalog_of - the one that a locked call reads. */
static inline struct catalog *catalog_of(const struct call *call)
{
    return store_partition(call->store, call_first(call))->catalog;
}

/* ---- between the files of this room ---------------------------------------------------------- */

enum script_stop { SCRIPT_OUT_OF_STEPS, SCRIPT_OUT_OF_BYTES, SCRIPT_KILLED, SCRIPT_NOMEM };

static inline struct script_run *script_run_of(struct loom_script *script)
{
    return (struct script_run *)(void *)script;
}
static inline struct script_reply *script_reply_of(const struct script_run *run)
{
    return &run->buffers->replies[run->n_commands % 2];
}
/* script_stop - the first reason is the reply.  Returns LOOM_E_CANCELLED. */
int script_stop(struct script_run *run, enum script_stop why);

/* Of struct loom_script. */
int script_call(struct loom_script *script, uint32_t argc, const struct loom_span *argv, bool resp3,
                struct loom_span *ret);
int script_may_call(struct loom_script *script, uint32_t argc, const struct loom_span *argv);

#endif
