/* These functions give blocked clients (store/waiter.h) priority over other commands on the same
 * key. This matches Redis, where a push serves the blocked clients before any other command runs.
 *
 * The client's node decides whether a command must yield, before the command is run or submitted.
 * A group's worker never yields. On a node with a WAL, a command that may supply data to a
 * blocked client (a push, a transaction or a script) is announced on its keys while it goes through
 * the log. Such a command does not yield to other announcements, and a push never yields, so that
 * these commands can still be batched into one log entry.
 *
 * Thread: the session's thread. */
#ifndef CORE_COMMAND_BLOCKED_PRIORITY_H
#define CORE_COMMAND_BLOCKED_PRIORITY_H

#include "core/command/execute.h"

/* priority_yields() returns true if a validated call must wait for blocked clients, and hooks.yield
 * has accepted it. `key` is the already hashed key of a single-key command, or NULL. The caller
 * must not hold a partition lock. */
bool priority_yields(struct call *call, const struct store_key *key);
/* priority_yields_locked() repeats that check with the locks of the keys held, because another
 * thread may have pushed to a key in the meantime. */
bool priority_yields_locked(struct call *call);

/* priority_each_supplied_key() calls each() for every key to which this call may add data, with the
 * key's partition locked. It skips partitions that have no blocked clients. */
void priority_each_supplied_key(const struct call *call, const struct store_key *key,
                                void (*each)(void *arg, const struct store_key *key), void *arg);

#endif
