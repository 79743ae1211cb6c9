/* A script's budget limits the commands that it calls. In addition to the cost of its arguments and
 * reply, a command costs steps for the elements that it may iterate over, and bytes for the data
 * that it adds.
 *
 * Costs depend only on the arguments and on the lengths and encoded sizes of values. They never
 * depend on how a command is implemented or how a node stores a value. All replicas must compute
 * the same costs, so changing one changes how existing log entries are applied.
 *
 * The memory limit cannot predict how much a script will add, and many scripts may be in the log at
 * the same time. A Raft group with a log therefore also has a rate limit, based on the timestamps
 * of its entries. Scripts may add a burst of BUDGET_BYTES_MAX, and then BUDGET_BYTES_PER_US. A
 * script that arrives while the rate is exceeded is refused.
 *
 * Thread: the thread that runs the script.
 * Cost: one branch for a fast command, and otherwise about as much as the command itself. */
#ifndef PLUGINS_SCRIPTING_BUDGET_H
#define PLUGINS_SCRIPTING_BUDGET_H

#include "plugins/scripting/script.h"

/* Maximum data that one run may add, in addition to the size of its own arguments. */
#define BUDGET_BYTES_MAX (64u << 20)
#define BUDGET_BYTES_PER_US 256u

/* The cost of one command. It is charged after the partitions' flags have been restored; see
 * nested_prepare(). */
struct command_cost {
    uint64_t n_steps, bytes;
    /* If not NULL, `bytes` is measured as the growth of this key. */
    const struct store_key *target;
    uint64_t target_bytes;  /* Size of the target before the command. */
    struct store_key named; /* Storage for a target that is not among the call's keys. */
};

/* budget_admits() checks the Raft group's rate limit. If it is exceeded, the function replies with
 * an error and returns false. */
bool budget_admits(struct call *call, const struct script_options *options);
/* budget_estimate() computes the cost of a command before it runs. call->keys must already be set.
 * It returns false if the cost exceeds the remaining budget. */
bool budget_estimate(struct script_run *run, const struct call *call, struct command_cost *ret);
/* budget_measure() updates the cost with the actual growth of the target after the command has
 * run. */
void budget_measure(const struct call *call, struct command_cost *cost);
/* budget_charge() deducts the cost, and stops the script if its budget is exceeded. Bytes are
 * deducted only if has_run is true. */
void budget_charge(struct script_run *run, const struct command_cost *cost, bool has_run);
/* budget_open() initializes a run's byte budget. budget_close() adds the data written by the run to
 * the group's rate limit, and must be called however the run ends. */
void budget_open(struct script_run *run);
void budget_close(const struct script_run *run);

#endif
