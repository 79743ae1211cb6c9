/* This header declares authentication and authorization: which user a connection is logged in as,
 * and whether that user may run a command.
 *
 * The users belong to a module (plugins/internal/acl), whose service the server keeps in
 * server->logins. server_password_required() in server.h decides whether a new connection must log
 * in.
 *
 * Thread: the connection's loop, unless marked otherwise. */
#ifndef CORE_SERVER_LOGIN_H
#define CORE_SERVER_LOGIN_H

#include "core/server/conn.h"

#define SERVICE_LOGIN "login"
struct login_ops {
    /* as() logs the connection in without a password. It is for a client that has proved its name
     * in another way, which `method` names for the audit log, such as "certificate". It returns
     * false, and leaves the connection's user unchanged, if the user does not exist or is
     * disabled. */
    bool (*as)(struct conn *conn, struct loom_slice name, const char *method);
    /* by_password() logs the caller's connection in. If it returns false, either an error reply has
     * been written or the command will run again later. */
    bool (*by_password)(struct call *call, struct loom_slice name, struct loom_slice password);
    /* This is the executor's hook that authorizes a command. */
    enum execute_action (*authorize)(struct call *call);
    /* permits() authorizes a call that bypasses the executor. It writes no reply and updates no
     * counter. It also returns false if it cannot decide yet. */
    bool (*permits)(const struct call *call);
    void (*script_refused)(const struct call *script, const struct refusal *refusal);
    void (*end)(struct conn *conn);
    /* Any thread may call exists(). */
    bool (*exists)(struct server *server, struct loom_slice name);
    /* set_password() is the setter of server.requirepass. */
    int (*set_password)(struct server *server, struct error *error);
    /* hash_password() writes LOGIN_HASH_BYTES hexadecimal digits. It returns false if memory ran
     * out. [any-thread] */
    bool (*hash_password)(struct loom_slice password, char *ret);
};

/* A password is stored as its SHA-256 hash in hexadecimal. */
#define LOGIN_HASH_BYTES 64u
/* This prefix marks a value of server.requirepass that is a hash. */
#define LOGIN_HASH_PREFIX "sha256:"

/* login_begin() initializes a new or reset connection. The connection is authenticated as the
 * default user if that user needs no password. */
void login_begin(struct conn *conn);
/* login_end() releases the connection's user. Call it before the connection is reset or closed. */
void login_end(struct conn *conn);
/* login_name() returns the name of the connection's user, which is "default" until it logs in as
 * another user. The string is valid until the connection's next command. Another thread may use it
 * while holding the loop's conns_lock. */
const char *login_name(const struct conn *conn);

/* login_authorize() is the executor's hook that checks a command against the user's permissions. */
enum execute_action login_authorize(void *loop, struct call *call);
/* login_script_refused() reports that a command of this script was denied by the ACL. It is called
 * on the thread that replies to the script's client. */
void login_script_refused(const struct call *script, const struct refusal *refusal);

#endif
