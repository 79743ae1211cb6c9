/* This file implements the endpoints that start and end a session. */
#include "plugins/internal/acl/acl.h"
#include "plugins/internal/console/console.h"

static struct loom_slice login_user_name(const struct console_request *request)
{
    struct loom_slice name = form_get(&request->form, "user", "");

    return name.len > 0 ? name : USER_DEFAULT;
}

/* refuse_open_user() returns true after calling console_fail(). */
static bool refuse_open_user(struct console_request *request, const struct user *user)
{
    if (user == NULL || !user_is_open(user) || request->may_be_open) return false;
    console_fail(request, 403, "figures_only",
                 "login refused: the user has no password, and the request did not come from "
                 "loopback. Give the user a password, or set console.allow_open");
    return true;
}

static struct user *find_login_user(const struct console_request *request)
{
    return user_table_find(&acl_of(request->server)->user_table, login_user_name(request), NULL);
}

static void start_session(struct console_request *request, struct user *user)
{
    struct loom_slice password = form_get(&request->form, "password", "");

    /* The user may have changed since AUTH, and the session must record the definition that accepts
     * the password. */
    if (!user_accepts_password(user, password)) {
        console_fail(request, 401, "wrong_password", "login failed: the user has just changed");
        return;
    }
    if (refuse_open_user(request, user)) return;
    const struct console_login *login =
        logins_add(&request->console->logins, user, user_password_fingerprint(user, password));

    if (login == NULL) {
        console_fail(request, 503, "unavailable", "cannot start a session: out of memory");
        return;
    }
    request->body = JSON_OF({"token", json_of_text(slice_of(login->token, sizeof login->token))},
                            {"user", json_of_text(user_name(user))});
}

static void on_authenticated(struct console_request *request)
{
    if (!console_check_reply(request)) return;
    struct user *user = find_login_user(request);

    start_session(request, user);
    user_drop(user);
}

void console_post_login(struct console_request *request)
{
    struct user *user = find_login_user(request);
    /* AUTH would succeed, and the audit log would record a login that the console then refuses. */
    bool is_refused = refuse_open_user(request, user);

    user_drop(user);
    if (is_refused) return;
    request->is_login = true;
    ASK(request, WORD("AUTH"), login_user_name(request), form_get(&request->form, "password", ""));
    console_then(request, on_authenticated);
}

void console_post_logout(struct console_request *request)
{
    struct console *console = request->console;
    struct console_login *login =
        logins_find(&console->logins, request->token, console->config->session_timeout_ms);

    if (login != NULL) logins_end(&console->logins, login);
    request->body = JSON_OF({"ok", json_true()});
}
