/* With cluster.exec_by_group, a blocking pop may name keys of several Raft groups. Job queues use
 * such a command to wait on one list for each priority.
 *
 *   BRPOP a b 5 --> BRPOP a 5 -> group 3 --(would block)--> BRPOP b 5 -> group 7 --> reply
 *
 * The keys are tried one at a time and in order, so at most one element is popped. If all are
 * empty, the reply is a would-block marker for the whole command (core/command/blocking.h), and the
 * client waits on its own node as usual. The attempt is not atomic: an element can arrive in an
 * earlier key while a later one is being tried. Other nodes do not add the client to their wait
 * queues.
 *
 * Thread: the submit queue's thread. Cost: One request for each key that is tried. */
#ifndef PLUGINS_INTERNAL_CLUSTER_FORWARDING_POP_IN_ORDER_H
#define PLUGINS_INTERNAL_CLUSTER_FORWARDING_POP_IN_ORDER_H

#include "plugins/internal/wal/state/delivery.h"

/* pop_is_divisible() returns true for BLPOP, BRPOP, BZPOPMIN and BZPOPMAX. */
bool pop_is_divisible(const struct command *command);
/* pop_may_divide() also checks the setting. */
bool pop_may_divide(const struct wal_node *w, const struct command *command);
/* pop_propose() is scatter_propose() for such a command. */
enum execute_action pop_propose(struct submit_queue *queue, struct call *call,
                                struct request **ret);
/* pop_begin() makes the request of such a command the parent of its first part, and submits that
 * part. It returns false if memory is exhausted. */
bool pop_begin(struct submit_queue *queue, struct request *whole);
/* pop_done() takes ownership of a finished part. It returns the parent with its reply, or NULL if
 * the next key is being tried. */
struct request *pop_done(struct submit_queue *queue, struct request *part);

#endif
