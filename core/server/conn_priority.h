/* This header gives blocked clients priority over other connections (see
 * command/blocked_priority.h). After a push, a command on the same key yields: it is held
 * (conn_requests.h) until the blocked clients have been served, or for at most
 * server.blocked_priority_max. A connection also announces its pending writes that may wake a
 * blocked client, so that other commands yield in time. If memory runs out, a command does not
 * yield.
 *
 * Thread: the connection's loop. */
#ifndef CORE_SERVER_CONN_PRIORITY_H
#define CORE_SERVER_CONN_PRIORITY_H

#include "core/server/conn.h"

struct pending_reply;

/* priority_client_yield() makes the connection wait for the blocked clients of a key. The
 * partition's lock must be held. It returns true if the command must be held. It is used by
 * hooks.yield. */
bool priority_client_yield(struct conn *conn, struct partition *p, struct watch *watch);
/* priority_client_resume() ends the yielding of a connection that has been woken. */
void priority_client_resume(struct conn *conn);

/* priority_client_announce() announces the keys on which the call may wake a blocked client. Call
 * it before the call is proposed. */
void priority_client_announce(struct conn *conn, const struct call *call,
                              const struct store_key *key);
/* priority_client_proposed() attaches these announcements to the resulting request. If request is
 * NULL, it withdraws them. */
void priority_client_proposed(struct conn *conn, const struct pending_reply *request);
/* priority_client_answered() withdraws the announcements of a request. Call it for each request, in
 * order. */
void priority_client_answered(struct conn *conn, const struct pending_reply *request);

/* priority_client_end() withdraws all announcements of a closing connection, and frees its
 * state. */
void priority_client_end(struct conn *conn);

#endif
