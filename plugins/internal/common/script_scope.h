/* In a cluster, a node cannot always know where a script must run. The script may declare no keys,
 * and after READONLY it may or may not write. The node then sends it as an attempt
 * (cluster/forwarding/script_route.h), and the executing thread gives it a scope. The script host
 * stops an attempt that is in the wrong place before it has an effect, and notes the right place in
 * the scope.
 *
 * Thread: the variable script_scope is set while its thread executes one request. */
#ifndef PLUGINS_INTERNAL_COMMON_SCRIPT_SCOPE_H
#define PLUGINS_INTERNAL_COMMON_SCRIPT_SCOPE_H

#include "core/command/script_host.h"

/* An attempt inherits these values from earlier attempts, so that it takes the same steps and does
 * not report them again. */
struct script_history {
    uint64_t seed;    /* The seed of the random numbers. It is never 0 for an attempt. */
    uint64_t time_us; /* The reply to TIME, or 0 if the attempt reads the clock. */
    /* The commands that are in the statistics, in MONITOR and in the ACL log already, and the lines
     * that are in the diagnostic log already. */
    uint32_t n_commands, n_lines;
    bool is_guess; /* True if the script may move, and no attempt has found a key yet. */
};

enum script_need {
    SCRIPT_NEEDS_NOTHING,
    SCRIPT_NEEDS_SLOT,    /* The first key is in another group. */
    SCRIPT_NEEDS_LEADER,  /* The follower lacks the script, or its copy cannot be read now. */
    SCRIPT_NEEDS_TO_WRITE /* The script has tried to write on a follower, or declares writes. */
};

/* The creator of a zeroed scope may set the first four members. */
struct script_scope {
    /* In cache mode, a cluster client's script locks all partitions, but covers only those that the
     * node owns. One of them supplies the script cache. `owned` is NULL for any other script. */
    const struct partition_set *owned;
    uint32_t metadata_partition;
    /* On a follower, this function returns true if the locked partitions may be read. It is NULL
     * elsewhere. */
    bool (*is_readable)(const void *arg);
    const void *arg;

    struct script_history history;
    uint32_t n_commands, n_lines, n_seeds; /* These count within the present attempt. */
    bool has_group;                        /* True once a key has tied the attempt to its group. */
    bool is_preview; /* True while the host previews a function (scripting/cmd_eval.c). */
    enum script_need need;
    uint16_t slot; /* For SCRIPT_NEEDS_SLOT. */
};

static inline bool script_is_on_follower(void)
{
    return script_scope != NULL && script_scope->is_readable != NULL;
}

static inline bool script_is_preview(void)
{
    return script_scope != NULL && script_scope->is_preview;
}

static inline bool script_covers_node(void)
{
    return script_scope != NULL && script_scope->owned != NULL;
}

/* call_covers() returns true if a call that has locked a range of partitions may use one. */
static inline bool call_covers(const struct call *call, const struct partition *p)
{
    if (call->is_from_script && script_covers_node())
        return partition_set_has(script_scope->owned, p->index);
    return p->index >= call_first(call) && p->index < call_end(call);
}

#endif
