/* allowance.h - how much the commands of one log entry may make out of other keys.
 *
 * Applying never fails for a node's memory limit, so the leader makes room before it proposes.  But
 * it cannot know what SUNIONSTORE makes of a key that an earlier command of the same entry fills: a
 * transaction of a thousand such unions would end every replica, and again at each start.  So the
 * entry itself names an allowance (record.h).  What is built counts against it by its bytes in a
 * snapshot, which are the same on every replica; once it is spent, further commands that build are
 * answered -OOM and change nothing.  What a script calls has the script's budget instead.
 *
 * Thread: the executor's, with the command's partitions locked.
 */
#ifndef CORE_COMMAND_ALLOWANCE_H
#define CORE_COMMAND_ALLOWANCE_H

#include "core/command/command.h"

struct allowance {
    uint64_t max_bytes; /* 0: there is no bound */
    uint64_t spent_bytes;
};

#define ALLOWANCE_SPENT                                                                            \
    "OOM the commands before this one have stored half of the memory limit at once: send it "      \
    "again, outside of their transaction"
bool allowance_is_spent(const struct call *call);
/* allowance_admits - before a command builds.  false: its reply says that it is spent. */
bool allowance_admits(struct call *call);
/* allowance_spend, allowance_spend_on - after it has: so many bytes, or the value under a key. */
void allowance_spend(const struct call *call, uint64_t bytes);
void allowance_spend_on(const struct call *call, const struct store_key *key);

/* allowance_weigh - a key's value as a snapshot has it; 0: none.  O(its size), but it stops
 * counting once it is beyond most_bytes. */
uint64_t allowance_weigh(const struct store_key *key, uint64_t most_bytes);

#endif
