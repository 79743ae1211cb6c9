/* scatter.h - commands over several groups of a cluster.
 *
 *   MGET a b c d            MGET a c -> group 3   values of a, c --+
 *     one request, that --< MGET b   -> group 7   value of b     --+-> values of a, b, c, d:
 *     the owner has         MGET d   -> group 9   value of d     --+   it is done
 *
 * Each part goes the way of any command: gathered for its group, proposed or read there, forwarded.
 * Within a group it is one step; between groups there is none: others may see one part done and
 * another not, and where a part fails, others may have been applied.  The answer then is the error
 * of the first part that failed.
 *
 * What is split: MGET, MSET, DEL, UNLINK, EXISTS, TOUCH by their keys; DBSIZE, KEYS, RANDOMKEY,
 * FLUSHALL, FLUSHDB, SCRIPT EXISTS and what changes scripts or functions into one part for each
 * group.  SCAN is one part, to the group that its cursor
 * is in, then one to the next group while its page is not full.
 * Of everything else all keys lie in one group, or it is refused: -CROSSSLOT, as Redis says
 * it.
 *
 * Clients that know which node has what (strict) ask each node for its own: their keys lie in one
 * group, and what has no keys is about the groups that this node leads.  A node that leads none is
 * a replica to them, and answers for the whole cluster.
 */
#ifndef PLUGINS_WAL_REPLICA_STREAM_SCATTER_H
#define PLUGINS_WAL_REPLICA_STREAM_SCATTER_H

#include "plugins/wal/replica/state/node.h"

enum scatter_where {
    SCATTER_NOWHERE, /* it touches no data, or is ill-formed: run it here, it answers so */
    SCATTER_ONE,     /* *ret_group: all that it touches is there */
    SCATTER_SEVERAL, /* scatter_propose() */
    SCATTER_REFUSED  /* *ret_error */
};
/* scatter_look - which groups a command is for.  EXEC too, before its transaction is taken. */
enum scatter_where scatter_look(struct replica *r, const struct call *call, bool strict,
                                uint32_t *ret_group, const char **ret_error);
/* scatter_propose - SCATTER_SEVERAL: its parts are gathered.  EXECUTE_TAKEN; *ret: the request that
 * is done when they are, or done already; NULL: the reply has been written. */
enum execute_way scatter_propose(struct submit_queue *queue, struct call *call, bool strict,
                                 struct request **ret);
/* scatter_done - a part is done, and not the caller's any more: the whole request if it was the
 * last, with its reply; else NULL.  On the submit queue's thread. */
struct request *scatter_done(struct submit_queue *queue, struct request *request);
/* scatter_forget - a part is freed without having been done: its submit queue is closed. */
void scatter_forget(struct request *request);

#endif
