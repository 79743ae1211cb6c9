/* outbox.h - from a publisher's thread to a subscriber's socket.
 *
 * Publishers write whole pushes into the subscriber's outbox.  Only its own I/O thread moves them
 * to the connection, and only between two replies: when it is woken, and before it serves the
 * client, so that what was published before a PING was sent comes before the PONG.
 *
 * Waking a thread costs as much as the write itself.  So a thread that has sent all it had to an
 * idle subscriber lends out its socket, and a publisher's thread that has only a few messages for
 * that thread writes them itself.  The loan ends before the own thread writes or closes.
 *
 * Thread: any, with the broker's lock held, but for what is marked.
 */
#ifndef PLUGINS_PUBSUB_OUTBOX_H
#define PLUGINS_PUBSUB_OUTBOX_H

#include "plugins/pubsub/broker.h"

/* outbox_open - where to write the next pushes; they will be sent.  A client that is over its limit
 * gets an outbox that has failed, which takes nothing. */
struct reply *outbox_open(struct broker *b, struct subscriber *s);
/* outbox_move - what waits goes to the end of a reply, unless the client is to be cut off. */
void outbox_move(struct subscriber *s, struct reply *to);
void outbox_discard(struct subscriber *s);
/* outbox_end_loan - waits for a borrower; what that could not write goes to the reply, if any.
 * outbox_reclaim - the same into the loop's.  Take the lock.  [the subscriber's thread] */
void outbox_end_loan(struct broker *b, struct subscriber *s, struct reply *to);
void outbox_reclaim(struct conn *conn);
/* outbox_dispatch - send what this thread's clients have published, or have it sent.  Takes the
 * lock. */
void outbox_dispatch(struct loop *loop);
/* outbox_tick - wake the threads that could not be woken for want of memory.  Takes the lock. */
void outbox_tick(struct server *server, uint64_t every_ms);

#endif
