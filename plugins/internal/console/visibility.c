/* This file decides which keys a user of the console may see (see console.h). */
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

/* limits_allow() treats NULL as the permissions that allow everything. */
static bool limits_allow(const struct permissions *limits, uint8_t db, uint32_t argc,
                         const struct loom_slice *argv)
{
    const struct command *def = command_resolve(argc, argv);

    return def != NULL &&
           (limits == NULL || permissions_allow(limits, def, argc, argv, db, &(struct refusal){0}));
}

bool console_may_run(const struct console_request *request, uint32_t argc,
                     const struct loom_slice *argv)
{
    const struct command *def = command_resolve(argc, argv);

    if (def == NULL ||
        ((def->flags & COMMAND_ADMIN) && admin_socket_is_exclusive(request->server->config)))
        return false;
    return limits_allow(request->user->limits, request->browser.db, argc, argv);
}

static bool selector_allows_reading(struct selector *selector, uint8_t db, struct loom_slice key)
{
    static const struct {
        const char *name;
        uint32_t argc;
    } readers[] = {{"get", 2},    {"getrange", 4}, {"hget", 3},  {"hgetall", 2},
                   {"hscan", 3},  {"lrange", 4},   {"sscan", 3}, {"smembers", 2},
                   {"zrange", 4}, {"xrange", 4},   {"dump", 2}};

    const struct permissions one = {.n_selectors = 1, .selectors = selector};

    for (size_t i = 0; i < sizeof readers / sizeof *readers; i++) {
        const struct loom_slice argv[] = {WORD(readers[i].name), key, WORD("0"), WORD("0")};
        const struct command *def = command_resolve(readers[i].argc, argv);
        struct refusal refusal = {0};

        if (def == NULL) continue;
        if (permissions_allow(&one, def, readers[i].argc, argv, db, &refusal)) return true;
        /* All readers need the same permission for the key, so the patterns are matched once. */
        if (refusal.kind == REFUSED_KEY) break;
    }
    return false;
}

bool console_may_read(const struct console_request *request, struct loom_slice key)
{
    const struct permissions *limits = request->user->limits;

    for (uint32_t i = 0; limits != NULL && i < limits->n_selectors; i++)
        if (selector_allows_reading(&limits->selectors[i], request->browser.db, key)) return true;
    return limits == NULL;
}

static bool selector_covers_all_keys(const struct selector *selector)
{
    bool has_all = selector->all_keys;

    for (uint32_t i = 0; i < selector->keys.n; i++)
        has_all |= (selector->keys.all[i].needs & KEY_READ) &&
                   slice_equal_text(selector->keys.all[i].text, "*");
    return has_all && selector->dbs == PERMISSIONS_ALL_DBS;
}

bool console_may_read_all(const struct console_request *request)
{
    const struct permissions *limits = request->user->limits;

    for (uint32_t i = 0; limits != NULL && i < limits->n_selectors; i++) {
        struct selector *selector = &limits->selectors[i];

        /* A rule such as +get|NAME allows one key, and no rule can name a key with a space. */
        if (selector_covers_all_keys(selector) &&
            selector_allows_reading(selector, 0, WORD("any key")))
            return true;
    }
    return limits == NULL;
}
