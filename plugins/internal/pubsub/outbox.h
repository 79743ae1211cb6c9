/* An outbox carries messages from a publisher's thread to a subscriber's socket.
 *
 * Publishers write complete push messages into the subscriber's outbox. Only the subscriber's own
 * I/O thread moves them to the connection, and only between two replies. It does so when it is
 * woken and before it serves the client. A message published before the client sent PING therefore
 * arrives before the PONG.
 *
 * Waking a thread costs as much as the write itself. A thread that has sent everything to an idle
 * subscriber therefore lets other threads borrow the socket. A publisher's thread that has messages
 * for only a few such subscribers writes them directly. The owning thread takes the socket back
 * before it writes to it or closes it.
 *
 * Thread: any, with the broker's lock held, unless a comment states otherwise. */
#ifndef PLUGINS_INTERNAL_PUBSUB_OUTBOX_H
#define PLUGINS_INTERNAL_PUBSUB_OUTBOX_H

#include "plugins/internal/pubsub/broker.h"

/* outbox_open() returns the buffer for the subscriber's next messages and schedules their delivery.
 * If the client is over its limit, the buffer is in the failed state and discards all writes. */
struct reply *outbox_open(struct broker *b, struct subscriber *s);
/* outbox_fail() makes the subscriber's thread close the connection. */
void outbox_fail(struct broker *b, struct subscriber *s);
/* outbox_charge() charges the subscriber for what has been written there. n_sharing subscribers pay
 * for each large message together. It returns true if it may have freed any subscriber's outbox. */
bool outbox_charge(struct broker *b, struct subscriber *s, uint32_t n_sharing);
/* outbox_move() appends the waiting messages to `to`. It does nothing if the outbox has failed,
 * because that client is about to be closed. */
void outbox_move(struct subscriber *s, struct reply *to);
void outbox_discard(struct subscriber *s);
/* outbox_reclaim_socket() takes back exclusive access to the subscriber's socket, waiting for a
 * borrowing thread if necessary. Output that the borrower could not write is appended to `to`, or
 * dropped if `to` is NULL. outbox_reclaim() does the same with the loop's reply buffer.
 * Thread: the subscriber's I/O thread. Both functions take the lock themselves. */
void outbox_reclaim_socket(struct broker *b, struct subscriber *s, struct reply *to);
void outbox_reclaim(struct conn *conn);
/* outbox_dispatch() delivers the messages that this thread's clients have published, either
 * directly or by waking the subscribers' threads. It takes the lock itself. */
void outbox_dispatch(struct loop *loop);
/* outbox_tick() retries wakeups that failed because memory was exhausted. It takes the lock
 * itself. */
void outbox_tick(struct server *server);

#endif
