/* conn_blocked.h - a client whose command has said "not yet" (command/blocking.h).
 *
 *   notice -> PARKED --a key changes on this node--> RUNNING --any other reply--> the end
 *               | ^------------another notice, or a passing error--------'
 *               '--the time is over, CLIENT UNBLOCK, the client leaves--> the end
 *
 * Every member of a group applies its changes, so the client's node learns of them by itself; a
 * node that is no member runs the command again every BLOCKED_POLL_MS.  Clients are served in the
 * order of their arrival, over all members (store/waiter.h).  What the client
 * sends meanwhile is held (conn_requests.h).  Thread: the connection's loop.
 */
#ifndef CORE_SERVER_CONN_BLOCKED_H
#define CORE_SERVER_CONN_BLOCKED_H

#include "core/server/conn.h"

#define BLOCKED_POLL_MS 100

/* blocked_park - on the notice at this offset of a reply.  false: no memory; the wait has ended. */
bool blocked_park(struct conn *conn, const struct reply *reply, size_t offset, bool silent,
                  uint64_t ticket);
/* blocked_ticket - for the attempt that is about to be proposed; 0: none. */
uint64_t blocked_ticket(struct conn *conn);
/* blocked_unwait - tell the other members that the client of this command has left.  If that fails
 * they find out when it misses its turn. */
void blocked_unwait(struct loop *loop, uint64_t ticket, uint8_t db, uint32_t argc,
                    const struct slice *argv);
/* blocked_goes_on - the command has run again, and its reply begins so.  true: that is an error
 * which does not end the wait. */
bool blocked_goes_on(struct conn *conn, struct slice said);
/* blocked_step - nothing is under way: run it again, or end the wait, if either is due.  Replies go
 * into the loop's.  true: the client is not blocked any more. */
bool blocked_step(struct conn *conn);
bool blocked_is_parked(const struct conn *conn);
void blocked_end(struct conn *conn); /* without a reply; it need not be blocked */
/* blocked_run_woken - after the loop has been woken. */
void blocked_run_woken(struct loop *loop);

/* blocked_unblock - CLIENT UNBLOCK, from any thread.  false: no such client is blocked. */
bool blocked_unblock(struct server *server, uint64_t client_id, bool with_error);

#endif
