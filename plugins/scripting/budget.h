/* budget.h - what the commands that a script calls cost it beyond their arguments and replies:
 * steps for the elements that they may walk, and bytes for what they add to the data.
 *
 * Prices follow from the arguments, and from the lengths and encoded sizes of values, never from
 * how a command does its work or how a node keeps a value.  They are part of what a log means.
 *
 * The memory limit cannot see what a script adds before it has run, and many may be in the log at
 * once.  So a group with a log also keeps an account, by its stamps: beyond BUDGET_BYTES_MAX it
 * takes BUDGET_BYTES_PER_US, and a script that comes earlier is not begun.
 *
 * Thread: that of the run.  Cost: one branch for a short command; else as the command's own.
 */
#ifndef PLUGINS_SCRIPTING_BUDGET_H
#define PLUGINS_SCRIPTING_BUDGET_H

#include "plugins/scripting/script.h"

#define BUDGET_BYTES_MAX (64u << 20) /* of one run, beyond the bytes of its own arguments */
#define BUDGET_BYTES_PER_US 256u

/* One command's; it is paid once the partitions are as they were before it. */
struct bill {
    uint64_t n_steps, bytes;
    const struct store_key *target; /* not NULL: bytes is what this key grows by ... */
    uint64_t target_bytes;          /* ... from so many */
    struct store_key named;         /* a target that is not among the call's keys */
};

/* budget_admits - false: the reply says that the group's account is overdrawn. */
bool budget_admits(struct call *call, const struct script_terms *terms);
/* budget_quote - before a command, its keys made.  false: the run cannot afford it. */
bool budget_quote(struct script_run *run, const struct call *call, struct bill *ret);
/* budget_measure - after the command. */
void budget_measure(const struct call *call, struct bill *bill);
/* budget_pay - stops the run if it cannot. */
void budget_pay(struct script_run *run, const struct bill *bill, bool has_run);
/* budget_open, budget_close - around a run, however it ends. */
void budget_open(struct script_run *run);
void budget_close(const struct script_run *run);

#endif
