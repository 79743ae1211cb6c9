/* This header tracks long-running scripts, for -BUSY replies, SCRIPT KILL, FUNCTION KILL and
 * FUNCTION STATS.
 *
 * A script is registered here only after it has run for about a millisecond, so short scripts cost
 * nothing. A script can be killed until its first write, unless it is a write that runs from a log
 * entry.
 *
 * Thread: any. One leaf lock protects the list. The list is global to the process, because a log
 * can also be applied without a server. */
#ifndef PLUGINS_SCRIPTING_BUSY_H
#define PLUGINS_SCRIPTING_BUSY_H

#include "core/command/command.h"

#define BUSY_ERROR                                                                                 \
    "BUSY LoomCache is busy running a script. You can only call %s KILL or FUNCTION STATS."

struct busy { /* The busy state of one script run. A zeroed struct is not registered. */
    struct busy *next;
    const struct call *call; /* The script's call, or NULL while the script is not registered. */
    uint64_t since_ms;
    bool is_function;
    /* True if the script cannot be killed, and true if it has been killed. The lock protects
     * both. */
    bool has_effects, is_killed;
};

/* The next three functions run on the script's thread. busy_check() registers the script if
 * necessary. It returns false if the script has been killed. */
bool busy_check(struct busy *b, const struct call *call, bool is_function, bool has_effects);
/* busy_begin_write() marks a registered script as unkillable before a write. It returns false if
 * the script has already been killed. */
bool busy_begin_write(struct busy *b);
void busy_leave(struct busy *b);

/* busy_set_threshold() sets server.script_busy_after. The value 0 disables -BUSY replies. */
void busy_set_threshold(uint32_t ms);
/* busy_is_running() returns true if any script is registered. */
bool busy_is_running(void);
/* busy_is_overdue() returns true if the oldest running script has exceeded the threshold.
 * *ret_is_function is then true if it was started by FCALL. */
bool busy_is_overdue(bool *ret_is_function);
void busy_reply(struct reply *reply, bool is_function);
void busy_kill(struct call *call); /* busy_kill() implements SCRIPT KILL and FUNCTION KILL. */
/* busy_describe() writes the field running_script of FUNCTION STATS. */
void busy_describe(struct reply *reply);

#endif
