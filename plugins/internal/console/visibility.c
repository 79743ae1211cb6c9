/* This file decides which keys a user of the console may see (see console.h). */
#include "plugins/internal/acl/renames.h"
#include "plugins/internal/admin/socket.h"
#include "plugins/internal/console/console.h"

bool console_refresh_user(struct console_request *request)
{
    struct user *user = logins_current_user(request->server, request->user, request->fingerprint);

    if (user == NULL) {
        console_fail(request, 401, "login_required",
                     "login required: the user was deleted or changed during the request");
        return false;
    }
    user_drop(request->user);
    request->user = user;
    return true;
}

bool console_may_run(const struct console_request *request, uint32_t argc,
                     const struct loom_slice *argv)
{
    const struct command *def = command_resolve(argc, argv);
    const struct permissions *limits = request->user->limits;

    /* The console knows only the original names. */
    if (def == NULL || renames_find(argv[0]) != command_find(argv[0]) ||
        ((def->flags & COMMAND_ADMIN) && admin_socket_is_exclusive(request->server->config)))
        return false;
    return limits == NULL ||
           permissions_allow(limits, def, argc, argv, request->browser.db, &(struct refusal){0});
}

bool console_may_read(const struct console_request *request, struct loom_slice key)
{
    const struct permissions *limits = request->user->limits;

    return limits == NULL || permissions_allow_reading(limits, request->browser.db, key, false);
}

bool console_may_read_all(const struct console_request *request)
{
    const struct permissions *limits = request->user->limits;

    for (uint8_t db = 0; limits != NULL && db < STORE_DBS; db++)
        if (!permissions_allow_reading(limits, db, WORD(""), true)) return false;
    return true;
}
