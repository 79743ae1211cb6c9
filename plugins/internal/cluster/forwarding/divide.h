/* These functions find the Raft groups of a transaction, and divide one that spans several.
 *
 *   MULTI                      MULTI; SET a; EXPIRE a; MSET c; EXEC -> group 3 --+
 *   SET a; EXPIRE a        --<                                                   +-> one array
 *   MSET b c; EXEC             MULTI; MSET b; EXEC                  -> group 7 --+
 *
 * Each part is an ordinary transaction, so it is atomic, but the whole is not. A transaction is
 * therefore divided only if cluster.exec_by_group allows it, or if it has no keys at all. The
 * commands that scatter.h lists are split among the parts. If any other command spans groups, the
 * whole transaction is refused with -CROSSSLOT before anything runs.
 *
 * Watched keys must be in one group too. That group's part runs first, and decides whether the
 * others run.
 *
 * A part that can wake another client is sent only after the other parts have succeeded. Such a
 * part publishes a message, or writes a list, a sorted set or a stream. Job queues depend on this
 * order, because they store a job and push its id in one transaction.
 *
 * If a part fails, each of its commands gets the error as its element of the reply. The reply is a
 * single error only if no part has succeeded.
 *
 * Thread: the submit queue's thread.
 * Cost: Dividing copies the arguments once, and shares their blobs. */
#ifndef PLUGINS_INTERNAL_CLUSTER_FORWARDING_DIVIDE_H
#define PLUGINS_INTERNAL_CLUSTER_FORWARDING_DIVIDE_H

#include "plugins/internal/cluster/forwarding/scatter.h"

/* These functions are scatter_classify(), scatter_propose() and scatter_done() for EXEC.
 * divide_classify() also counts a transaction that spans slots (struct cross_slot_use). */
enum scatter_where divide_classify(const struct submit_queue *queue, const struct call *exec,
                                   uint32_t *ret_group, const char **ret_error);
enum execute_action divide_propose(struct submit_queue *queue, struct call *exec, bool strict,
                                   struct request **ret);
struct request *divide_done(struct submit_queue *queue, struct request *request);
/* divide_again() is scatter_again() for an EXEC request. Later commands of the client may be
 * waiting behind it, so all parts are sent at once. */
void divide_again(struct submit_queue *queue, struct request *exec);

#endif
