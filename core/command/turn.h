/* turn.h - commands yield to the blocked clients of their keys (store/waiter.h), as in Redis, where
 * a push serves those before anything else runs.
 *
 * This is decided at the client's node, before a command is run or proposed: applying never waits.
 * With a log, what may supply a key (a push, a transaction, a script) is announced on its way.  It
 * does not yield to announcements, and a push not at all, so that they still share their entries.
 * Thread: the session's.
 */
#ifndef CORE_COMMAND_TURN_H
#define CORE_COMMAND_TURN_H

#include "core/command/execute.h"

/* turn_yields - of a checked call; key: made already, or NULL.  true: hooks.yield has taken it.  No
 * lock is held.
 * turn_yields_locked - again, with its keys' locks held: another thread may have pushed since. */
bool turn_yields(struct call *call, const struct store_key *key);
bool turn_yields_locked(struct call *call);

/* turn_each_supplied - the keys that this call may supply, with their partition's lock held; those
 * of partitions without waiters are left out. */
void turn_each_supplied(const struct call *call, const struct store_key *key,
                        void (*each)(void *arg, const struct store_key *key), void *arg);

#endif
