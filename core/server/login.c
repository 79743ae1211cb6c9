/* This file forwards authentication and authorization to the ACL module (see login.h). */
#include "core/server/login.h"

void login_begin(struct conn *conn)
{
    conn->session.authenticated = !server_password_required(conn->loop->server);
    conn->session.authorize_from_ns = 0;
}

void login_end(struct conn *conn)
{
    if (conn->login.user != NULL) conn->loop->server->logins->end(conn);
}

const char *login_name(const struct conn *conn)
{
    return conn->login.name != NULL ? conn->login.name : "default";
}

enum execute_action login_authorize(void *loop, struct call *call)
{
    (void)loop;
    return server_of(call)->logins->authorize(call);
}

void login_script_refused(const struct call *script, const struct refusal *refusal)
{
    server_of(script)->logins->script_refused(script, refusal);
}
