/* stats.h - what the clients of a thread have done: calls, their times, errors by code.
 *
 * A command counts once, where its client is.  One that runs for the log or for another node
 * (call->detached) does not count where it runs: its reply comes back with the time that it took
 * there, for stats_count_reply().  Waiting for disks and peers is not part of that time.
 *
 * Thread: the executor's; others read with METRIC_READ().
 */
#ifndef CORE_COMMAND_STATS_H
#define CORE_COMMAND_STATS_H

#include "core/command/execute.h"

void stats_count_calls(struct executor *x, const struct command *row, uint64_t ns, uint64_t n);
/* stats_count_error - text: an error without its '-'.  row: the command that failed; NULL: none
 * was run. */
void stats_count_error(struct executor *x, const struct command *row, struct slice text);
/* stats_count_nested - a command that a script has called; its time is the script's.  row NULL:
 * unknown.  error.at NULL: it had none. */
void stats_count_nested(struct executor *x, const struct command *row, struct slice error,
                        bool has_run);
/* stats_count_run - a call, its error if said (its reply's beginning) is one, and hooks.slow(). */
void stats_count_run(const struct call *call, struct slice said, uint64_t ns);
/* stats_count_reply - of a call that was taken (EXECUTE_TAKEN).  t: of an EXEC, which has been
 * counted itself: now its commands are, with their shares of the time. */
void stats_count_reply(const struct call *call, const struct transaction *t,
                       const struct reply *reply, uint64_t ns);
/* stats_count_refusal - of a call that was taken, and answered without being run anywhere. */
void stats_count_refusal(const struct call *call, const struct reply *reply);

/* error_stats_add - n more of a code; beyond ERROR_STATS_MAX codes new ones are not counted. */
void error_stats_add(struct error_stats *stats, struct slice code, uint64_t n);

/* stats_count_if_error - the reply that was written since it had so many bytes. */
static inline void stats_count_if_error(struct executor *x, const struct command *row,
                                        const struct reply *reply, size_t before)
{
    if (reply->bytes == before || __builtin_expect(reply->at[before] != '-', 1)) return;
    stats_count_error(x, row, slice_of(reply->at + before + 1, reply->bytes - before - 1));
}

#endif
