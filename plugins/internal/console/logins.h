/* This header declares the console's sessions. A session is a random token that stands for a past
 * login. It holds no password and no permissions: every request looks the user up again.
 *
 * Thread: [control]. */
#ifndef PLUGINS_INTERNAL_CONSOLE_LOGINS_H
#define PLUGINS_INTERNAL_CONSOLE_LOGINS_H

#include "plugins/internal/acl/user_table.h"

#define LOGINS_MAX 256
/* At either limit, a login ends the session that has been unused for the longest time. */
#define LOGINS_PER_USER_MAX 32
#define LOGINS_TOKEN_BYTES 64 /* The number of hexadecimal digits. */

struct console_login {
    struct user_watch watch; /* watch.user is NULL if the slot is free. */
    uint64_t used_ns;
    char token[LOGINS_TOKEN_BYTES];
};

struct console_logins {
    struct user_table *users;
    struct console_login *all; /* LOGINS_MAX slots, which the first login allocates. */
};

/* logins_add() starts a session and returns it, or NULL if memory ran out. */
struct console_login *logins_add(struct console_logins *logins, struct user *user,
                                 uint64_t fingerprint);
/* logins_find() returns the session with this token and marks it as used. It returns NULL if there
 * is none, if the session has been unused for timeout_ms, or if its watch was revoked. */
struct console_login *logins_find(struct console_logins *logins, struct loom_slice token,
                                  uint32_t timeout_ms);
void logins_end(struct console_logins *logins, struct console_login *login);
void logins_free(struct console_logins *logins);

/* logins_current_user() returns a new reference to the current definition of a user. It returns
 * NULL if the user has been deleted since, or no longer admits the login with this fingerprint. */
struct user *logins_current_user(struct server *server, const struct user *earlier,
                                 uint64_t fingerprint);

#endif
