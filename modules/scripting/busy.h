/* busy.h - the scripts that have been running for a while: -BUSY, KILL and FUNCTION STATS.
 *
 * A run enters when it has taken about a millisecond, so a short one costs nothing here.  It can be
 * killed if nothing of it is in a log, until its first write.
 * Thread: any; one lock, which is a leaf.  It belongs to the process, as engines do.
 */
#ifndef MODULES_SCRIPTING_BUSY_H
#define MODULES_SCRIPTING_BUSY_H

#include "core/command/command.h"

struct loop;

struct busy { /* part of a run; zeroed has not entered */
    struct busy *next;
    const struct call *call; /* NULL: it has not entered */
    uint64_t since_ms;
    bool is_function;
    bool has_effects, is_killed; /* under the lock */
};

/* By the run's thread.  busy_goes_on - enters if need be.  Both false: it has been killed. */
bool busy_goes_on(struct busy *b, const struct call *call, bool is_function, bool has_effects);
bool busy_writes(struct busy *b); /* of one that has entered: before each write */
void busy_leave(struct busy *b);

void busy_set_threshold(uint32_t ms);
/* busy_attend - an I/O thread is stalled: beyond the threshold its idle clients are answered. */
void busy_attend(struct loop *loop);
void busy_kill(struct call *call);       /* SCRIPT KILL, FUNCTION KILL */
void busy_describe(struct reply *reply); /* running_script of FUNCTION STATS */

#endif
