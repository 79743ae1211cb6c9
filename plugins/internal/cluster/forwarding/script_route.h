/* These functions route a script whose place is known only when it runs.
 *
 *   EVAL ... 0  --> group 0: the first key is in slot 9842 --> group 9: the reply
 *   READONLY, EVAL --> this follower: the reply, or: the script writes --> -MOVED
 *
 * Each step is an attempt (common/script_scope.h), and an ordinary request. An attempt that is in
 * the wrong place has no effect, and replies with a marker that the client never sees. The same
 * request is then submitted again, so the script takes effect once, in one group. A transaction
 * without keys moves as a whole.
 *
 * No command of the client may be in flight beside a script that moves. If the move is likely, the
 * script therefore waits for earlier commands, and later commands wait for it. With one group and
 * in an unsharded database, only a split or SELECT can cause a move. Pipelines stay fast there, and
 * a script that has to move in the middle of one fails without an effect.
 *
 * Thread: the submit queue's thread.
 * Cost: A script whose first key is not in group 0 is executed up to that key twice. It takes two
 * round trips and, with Raft, two log entries. */
#ifndef PLUGINS_INTERNAL_CLUSTER_FORWARDING_SCRIPT_ROUTE_H
#define PLUGINS_INTERNAL_CLUSTER_FORWARDING_SCRIPT_ROUTE_H

#include "plugins/internal/wal/state/delivery.h"

/* script_is_keyless() returns true for a script without keys, and for an EXEC that has such a
 * script and can run in any group. The call must have been classified as SCATTER_ONE. */
bool script_is_keyless(const struct submit_queue *queue, const struct call *call);
/* script_may_move() returns true if the script's group is only a guess. */
bool script_may_move(const struct submit_queue *queue, const struct call *call);

/* script_request() creates the request of such a call. If `waits` is true, the client must have no
 * request in flight, and its later commands are held. The result and *ret are the request, or else
 * as for submit_queue_request(). */
struct request *script_request(struct submit_queue *queue, struct call *call, bool waits,
                               struct request **ret);
/* script_submit() makes the next attempt of a request that is not counted as in flight. */
void script_submit(struct submit_queue *queue, struct request *request, uint32_t group);
/* script_propose() does both. It returns EXECUTE_HOLD if the call must wait for earlier ones. */
enum execute_action script_propose(struct submit_queue *queue, struct call *call, uint32_t group,
                                   bool waits, struct request **ret);
/* script_done() takes a finished attempt. It returns the request if that has its final reply. */
struct request *script_done(struct submit_queue *queue, struct request *request);

#endif
