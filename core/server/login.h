/* login.h - as which user a connection works, and whether that user may run a command.
 *
 * The users are a module's (plugins/acl), which puts its functions into server->logins.  Whether a
 * new connection must log in at all says server_password_wanted() (server.h).
 *
 * Thread: the connection's loop, but for what is marked.
 */
#ifndef CORE_SERVER_LOGIN_H
#define CORE_SERVER_LOGIN_H

#include "core/server/conn.h"

struct login_ops {
    /* Without a password, for one who has proved the name otherwise, as by a certificate.
     * false: there is no such user, or it is off; the connection stays what it was. */
    bool (*as)(struct conn *conn, struct slice name);
    /* false: the reply has been written, or the command will run again later. */
    bool (*by_password)(struct call *call, struct slice name, struct slice password);
    enum execute_way (*judge)(struct call *call); /* the executor's hook */
    /* The same question for a call that passes by the executor; false may also mean "not now", and
     * nothing is replied or counted. */
    bool (*permits)(const struct call *call);
    void (*script_refused)(const struct call *script, const struct refusal *refusal);
    void (*end)(struct conn *conn);
    bool (*exists)(struct server *server, struct slice name); /* [any-thread] */
    int (*set_password)(struct server *server,
                        struct error *error); /* server.requirepass' setter */
};

/* A password is stored as its SHA-256 in hexadecimal: see hash_password in module.h. */
#define LOGIN_HASH_BYTES 64u
#define LOGIN_HASH_PREFIX "sha256:" /* of server.requirepass, where that is one */

/* login_begin - a connection is new, or reset: it is the default user's, if that needs no password.
 * login_end - before it is reset or closed. */
void login_begin(struct conn *conn);
void login_end(struct conn *conn);
/* login_name - "default" until it has logged in as another.  Good until its next command; from any
 * thread while the loop's conns_lock is held. */
const char *login_name(const struct conn *conn);

/* login_judge - execute_hooks.judge. */
enum execute_way login_judge(void *loop, struct call *call);
/* login_script_refused - a command of this script was, on a thread that answers for it. */
void login_script_refused(const struct call *script, const struct refusal *refusal);

#endif
