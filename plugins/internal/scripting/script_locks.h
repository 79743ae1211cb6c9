/* A script locks the partitions of its KEYS before it starts, and any other partition when it first
 * uses it. It keeps all locks until it ends, which makes it atomic (two-phase locking).
 *
 * Waiting is safe only for a partition above all that the script holds. For any other partition the
 * script tries the lock briefly. If that fails, the script has a conflict: it is rolled back, and
 * runs again with all partitions of its call locked. Its messages are held until it ends, so none
 * is sent twice. The time stands still for a script but not for a partition that it locks late, so
 * it is also a conflict if the script could notice the difference.
 *
 * On a standalone node with a log, a read-only script runs on its client's thread. If the second
 * run finds uncommitted writes, it moves to the group's worker like any other read.
 *
 * Inside EXEC, all partitions are locked already, and these functions do nothing.
 *
 * Thread: the executor's thread. */
#ifndef PLUGINS_INTERNAL_SCRIPTING_SCRIPT_LOCKS_H
#define PLUGINS_INTERNAL_SCRIPTING_SCRIPT_LOCKS_H

#include "core/command/command.h"

struct script_run;

/* These are the locks of a script that does not hold all partitions of its call. */
struct script_locks {
    struct partition_set held;
    struct partition_set late; /* The partitions that were locked after the start. */
    /* One lock keeps out the commands that change the script cache or the databases. A script
     * without KEYS therefore holds this arbitrary partition until it uses a key. */
    struct partition *provisional;
    uint32_t highest; /* The index of the highest partition in `held`. */
    uint64_t late_ms; /* The latest time at which a late partition may have been used. */
    bool has_conflict;
    uint64_t run_ms; /* For a conflict: how long the script has run. */
};

/* After a conflict, a thread locks all partitions for the next runs of the same script. */
#define SCRIPT_CONFLICTS_MAX 64u
struct script_conflict {
    uint64_t script_hash;
    uint32_t n_runs_left;
};

extern uint64_t script_locks_n_conflicts; /* A relaxed atomic for the statistics. */

/* These functions implement script_host.execute() and script_host.history_of(). */
void script_locks_execute(struct call *call);
const struct script_history *script_locks_history_of(const struct call *call);

/* script_locks_extend() locks the partitions that the script's next command needs. The command's
 * keys must be hashed. script_locks_check_growth() is for the time after a command. Both return
 * false if they have stopped the script. */
bool script_locks_extend(struct script_run *run, const struct call *call);
bool script_locks_check_growth(struct script_run *run);

/* script_locks_note_time() must be called with each new reply to a script's TIME. */
void script_locks_note_time(uint64_t time_us);

#endif
