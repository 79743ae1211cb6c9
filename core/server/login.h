/* login.h - as which user a connection works.
 *
 * Whether a new connection must log in at all says server_password_wanted() (server.h).
 *
 * Thread: the connection's loop, but for what is marked.
 */
#ifndef CORE_SERVER_LOGIN_H
#define CORE_SERVER_LOGIN_H

#include "core/server/conn.h"

/* login_as - without a password, for one who has proved the name otherwise, as by a certificate.
 * false: there is no such user, or it is off; the connection stays what it was. */
bool login_as(struct conn *conn, struct slice name);
/* login_name - "default" until it has logged in as another.  Good until its next command; from any
 * thread while the loop's conns_lock is held. */
const char *login_name(const struct conn *conn);

#endif
