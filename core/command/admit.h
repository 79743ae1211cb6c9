/* admit.h - a write against the memory limit, before it runs (store/dry_run.h).
 *
 * On a volatile node a small write makes its room as it goes; only a large one is admitted here.
 * With a log every write is admitted when it is proposed: replica/group/admission.h.  No lock is
 * held.
 */
#ifndef CORE_COMMAND_ADMIT_H
#define CORE_COMMAND_ADMIT_H

#include "core/command/execute.h"
#include "core/store/dry_run.h"

/* admit_argument_bytes - of all its arguments: the most that a command stores unless it EXPANDS. */
static inline int64_t admit_argument_bytes(const struct call *call)
{
    size_t bytes = 0;

    for (uint32_t i = 1; i < call->argc; i++) bytes += call->argv[i].bytes;
    return (int64_t)bytes;
}

/* admit_call, admit_transaction - make room if it is large.  LOOM_E_NOSPACE: refuse it. */
int admit_call(const struct call *call);
int admit_transaction(const struct call *exec, const struct transaction *t);

/* admit_each_write - the commands of a transaction that change data, as calls for a dry run. */
void admit_each_write(const struct call *exec, const struct transaction *t,
                      void (*each)(void *arg, const struct call *call), void *arg);

#endif
