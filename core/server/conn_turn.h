/* conn_turn.h - a client whose command yields to blocked ones (command/turn.h), and what it has
 * announced to them.  The command is held (conn_requests.h) until the turn goes on, or has lasted
 * for server.turn_max.  Without memory a command does not yield.  Thread: the connection's loop.
 */
#ifndef CORE_SERVER_CONN_TURN_H
#define CORE_SERVER_CONN_TURN_H

#include "core/server/conn.h"

struct promise;

/* turn_client_yield - for hooks.yield: the partition's lock is held. */
bool turn_client_yield(struct conn *conn, struct partition *p, struct watch *watch);
/* turn_clients_run - after the loop has been woken.  true: some are to be looked at again. */
bool turn_clients_run(struct loop *loop);

/* turn_client_announce - before the call is proposed; turn_client_proposed - after that, with its
 * request or NULL; turn_client_answered - for each request, in their order. */
void turn_client_announce(struct conn *conn, const struct call *call, const struct store_key *key);
void turn_client_proposed(struct conn *conn, const struct promise *request);
void turn_client_answered(struct conn *conn, const struct promise *request);

void turn_client_end(struct conn *conn);

#endif
