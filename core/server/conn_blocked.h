/* This header manages clients that wait in a blocking command such as BLPOP. A blocking command
 * that finds no data replies with a would-block marker (command/blocking.h), and the client is then
 * parked.
 *
 *   marker -> PARKED --a key changes on this node--> RUNNING --any other reply--> unblocked
 *               | ^---------another marker, or a transient error--'
 *               '--timeout, CLIENT UNBLOCK or disconnection--> unblocked
 *
 * Every member of a Raft group applies the group's writes, so a member sees changes of the keys
 * without extra messages. A node that is not a member reruns the command every BLOCKED_POLL_MS.
 * Clients are served in their order of arrival across all members (store/waiter.h). Further
 * commands of a blocked client are held (conn_requests.h). A lack of memory for the reply also ends
 * the block. The command then waits like a new one (conn_memory.h), and may block again.
 *
 * Thread: the connection's loop. */
#ifndef CORE_SERVER_CONN_BLOCKED_H
#define CORE_SERVER_CONN_BLOCKED_H

#include "core/server/conn.h"

#define BLOCKED_POLL_MS 100

/* blocked_park() blocks the client, as described by the would-block marker at this offset of the
 * reply. silent suppresses the final reply (CLIENT REPLY). It returns false if memory ran out, and
 * the client is then not blocked. */
bool blocked_park(struct conn *conn, const struct reply *reply, size_t offset, bool silent,
                  uint64_t wait_id);
/* blocked_wait_id() returns the wait id for the attempt that is about to be proposed. The id
 * identifies this client in the wait queues of all members. It is 0 if the other nodes do not track
 * the client. */
uint64_t blocked_wait_id(struct conn *conn);
/* blocked_unwait() notifies the other members that the client of this command has stopped waiting.
 * If the notification fails, they drop the client when it does not respond to a wake-up. */
void blocked_unwait(struct loop *loop, uint64_t wait_id, uint8_t db, uint32_t argc,
                    const struct loom_slice *argv);
/* blocked_keeps_waiting() examines the start of the reply to a rerun of the command. It returns
 * true, and parks the client again, if the reply is a transient error. */
bool blocked_keeps_waiting(struct conn *conn, struct loom_slice reply);
/* blocked_step() reruns the command or ends the wait, if either is due. The connection must have no
 * pending requests. Replies go into loop->reply. It returns true if the client is no longer
 * blocked. */
bool blocked_step(struct conn *conn);
bool blocked_is_parked(const struct conn *conn);
/* blocked_end() ends the wait without a reply. It does nothing if the client is not blocked. */
void blocked_end(struct conn *conn);

/* blocked_unblock() implements CLIENT UNBLOCK, and may be called from any thread. It returns false
 * if no client with this id is blocked. */
bool blocked_unblock(struct server *server, uint64_t client_id, bool with_error);

/* blocked_bytes() returns the memory of the client's wait, or 0 if it is not blocked. */
size_t blocked_bytes(const struct conn *conn);

#endif
