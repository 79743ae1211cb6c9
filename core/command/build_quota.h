/* The memory quota limits how much data the commands of one log entry may build from other keys.
 *
 * Applying a log entry must never fail because of a node's memory limit, so the leader frees memory
 * before it proposes the entry. However, the leader cannot predict the result of a SUNIONSTORE if
 * an earlier command of the same entry fills its source key. A transaction of a thousand such
 * unions would exhaust the memory of every replica, and would do so again at each restart.
 *
 * Each log entry therefore contains a quota (record.h). A value that is built counts against the
 * quota with its size in a snapshot, which is the same on every replica. Once the quota is used up,
 * further commands that build values fail with -OOM and change nothing. Commands that a script
 * calls count against the script's budget instead.
 *
 * Thread: the executor's thread, with the command's partitions locked. */
#ifndef CORE_COMMAND_BUILD_QUOTA_H
#define CORE_COMMAND_BUILD_QUOTA_H

#include "core/command/command.h"

struct build_quota {
    uint64_t max_bytes; /* The quota in bytes; 0 means unlimited. */
    uint64_t spent_bytes;
};

#define BUILD_QUOTA_EXCEEDED_ERROR                                                                 \
    "OOM memory quota exceeded: earlier commands in the same batch stored half of the memory "     \
    "limit; send this command again outside the transaction"
/* build_quota_is_spent() returns true if a quota applies to the call and is used up. */
bool build_quota_is_spent(const struct call *call);
/* build_quota_check() is called before a command builds a value. If the quota is used up, it writes
 * the -OOM reply and returns false. */
bool build_quota_check(struct call *call);
/* build_quota_spend() counts `bytes` against the quota after a command has built a value.
 * build_quota_spend_key() counts the size of the key's value. */
void build_quota_spend(const struct call *call, uint64_t bytes);
void build_quota_spend_key(const struct call *call, const struct store_key *key);

/* build_quota_value_bytes() returns the size of the key's value in a snapshot, or 0 if the key does
 * not exist. It takes time proportional to that size, but stops counting after max_bytes. */
uint64_t build_quota_value_bytes(const struct store_key *key, uint64_t max_bytes);

#endif
