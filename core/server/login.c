/* login.c - see login.h. */
#include "core/server/login.h"

bool login_as(struct conn *conn, struct slice name)
{
    if (!slice_equal(name, slice_of("default", 7))) return false;
    conn->session.authenticated = true;
    return true;
}

const char *login_name(const struct conn *conn)
{
    (void)conn;
    return "default";
}
