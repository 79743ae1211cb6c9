/* busy.h - the scripts that have been running for a while: -BUSY, KILL and FUNCTION STATS.
 *
 * A run enters when it has taken about a millisecond, so a short one costs nothing here.  It can be
 * killed if nothing of it is in a log, until its first write.
 * Thread: any; one lock, which is a leaf.  It belongs to the process: a log is also applied without
 * a server.
 */
#ifndef PLUGINS_SCRIPTING_BUSY_H
#define PLUGINS_SCRIPTING_BUSY_H

#include "core/command/command.h"

#define BUSY_ERROR                                                                                 \
    "BUSY LoomCache is busy running a script. You can only call %s KILL or FUNCTION STATS."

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
/* busy_is_overdue - one has run for longer than that; *ret_is_function: its kind. */
bool busy_is_overdue(bool *ret_is_function);
void busy_reply(struct reply *reply, bool is_function);
void busy_kill(struct call *call);       /* SCRIPT KILL, FUNCTION KILL */
void busy_describe(struct reply *reply); /* running_script of FUNCTION STATS */

#endif
