/* These functions update the per-thread command statistics: calls, run times, and errors by code.
 *
 * Each command is counted once, on the node and thread of its client. A command that runs for the
 * log or for another node (call->detached) is not counted where it runs. Its reply returns together
 * with its run time, and stats_count_reply() counts it then. The run time excludes waiting for
 * disks and peers. The latency histogram includes that wait, which is in executor.waited_ns.
 *
 * Thread: the executor's thread. Other threads read the counters with LOAD_RELAXED(). */
#ifndef CORE_COMMAND_STATS_H
#define CORE_COMMAND_STATS_H

#include "core/command/execute.h"

/* stats_count_calls() counts n calls of a command that each took ns nanoseconds. */
void stats_count_calls(struct executor *x, const struct command *def, uint64_t ns, uint64_t n);
/* stats_count_error() counts an error reply. `text` is the error without its leading '-'. `def` is
 * the command that failed, or NULL if no command ran. */
void stats_count_error(struct executor *x, const struct command *def, struct loom_slice text);
/* stats_count_run() counts one call that took ns nanoseconds, and reports it if it was slow.
 * It also counts an error if reply_start, the beginning of the reply, is one. */
void stats_count_run(const struct call *call, struct loom_slice reply_start, uint64_t ns);
/* stats_count_reply() counts a call that hooks.propose took over (EXECUTE_TAKEN), when its reply
 * arrives. For EXEC, t is the transaction. EXEC itself has already been counted, so the function
 * counts the queued commands and divides the time among them. t is NULL for other commands. */
void stats_count_reply(const struct call *call, const struct transaction *t,
                       const struct reply *reply, uint64_t ns);
/* stats_count_refusal() counts a call that hooks.propose took over and that was answered without
 * being run on any node. */
void stats_count_refusal(const struct call *call, const struct reply *reply);

/* stats_are_measured() returns true if each command must be passed to a filter's after(). */
static inline bool stats_are_measured(const struct executor *x)
{
    return __builtin_expect(filters_enabled(&x->filters) & x->filters.measuring, 0);
}

/* stats_measure_begin() and stats_measure_end() enclose a command that runs on this thread, and
 * pass it to a filter's after() if that is due. */
struct measured_start {
    uint64_t ns; /* 0 if the command is not measured. */
    size_t reply_bytes;
};
struct measured_start stats_measure_begin(const struct call *call);
void stats_measure_end(const struct call *call, struct measured_start start);

/* error_stats_add() adds n to the count of an error code. It ignores a new code if ERROR_STATS_MAX
 * codes are already present. */
void error_stats_add(struct error_stats *stats, struct loom_slice code, uint64_t n);

/* stats_count_if_error() counts an error if the reply that starts at the byte offset `before` is
 * one. */
static inline void stats_count_if_error(struct executor *x, const struct command *def,
                                        const struct reply *reply, size_t before)
{
    if (reply->bytes == before || __builtin_expect(reply->at[before] != '-', 1)) return;
    stats_count_error(x, def, slice_of(reply->at + before + 1, reply->bytes - before - 1));
}

#endif
