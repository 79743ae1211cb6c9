/* These functions check a write against the memory limit before it runs, by measuring it in a dry
 * run (store/dry_run.h).
 *
 * A small write evicts keys while it runs, so only large writes are checked here.
 * Thread: any. The caller must not hold a partition lock. */
#ifndef CORE_COMMAND_ADMIT_H
#define CORE_COMMAND_ADMIT_H

#include "core/command/execute.h"
#include "core/store/dry_run.h"

/* admit_argument_bytes() returns the total size of the arguments after the command's name. A
 * command without COMMAND_EXPANDS stores at most this many bytes. */
static inline int64_t admit_argument_bytes(const struct call *call)
{
    size_t bytes = 0;

    for (uint32_t i = 1; i < call->argc; i++) bytes += call->argv[i].len;
    return (int64_t)bytes;
}

/* admit_call() and admit_transaction() call dry_run_admit() if the command or transaction may be a
 * large write. They return false after an error reply, also if the dry run has timed out. */
bool admit_call(const struct call *call);
bool admit_transaction(struct call *exec, const struct transaction *t);

/* admit_despite_shortage() is for a write that may add data while mem_is_short(). It makes space,
 * and returns false after an error reply if that has not helped. */
bool admit_despite_shortage(struct call *call);

#endif
