/* This file keeps the console's sessions (see logins.h). */
#include "plugins/internal/console/logins.h"

#include "core/base/mem.h"
#include "core/base/random.h"
#include "plugins/internal/acl/acl.h"

void logins_end(struct console_logins *logins, struct console_login *login)
{
    if (login->watch.user != NULL) user_table_unwatch(logins->users, &login->watch);
    *login = (struct console_login){0};
}

struct console_login *logins_add(struct console_logins *logins, struct user *user,
                                 uint64_t fingerprint)
{
    uint8_t entropy[LOGINS_TOKEN_BYTES / 2];

    if (logins->all == NULL) logins->all = mem_zalloc(MEM_OTHER, LOGINS_MAX * sizeof *logins->all);
    if (logins->all == NULL) return NULL;
    /* A free slot was last used at time 0, so it is the oldest. */
    struct console_login *oldest = logins->all, *oldest_own = NULL;
    uint32_t n_own = 0;

    for (struct console_login *at = logins->all; at < logins->all + LOGINS_MAX; at++) {
        if (at->used_ns < oldest->used_ns) oldest = at;
        if (at->watch.user == NULL || !slice_equal(user_name(at->watch.user), user_name(user)))
            continue;
        if (oldest_own == NULL || at->used_ns < oldest_own->used_ns) oldest_own = at;
        n_own++;
    }
    struct console_login *login = n_own >= LOGINS_PER_USER_MAX ? oldest_own : oldest;

    logins_end(logins, login);
    user_table_watch(logins->users, &login->watch, user, fingerprint);
    login->used_ns = clock_monotonic_ns();
    random_entropy(entropy, sizeof entropy);
    bytes_to_hex(login->token, entropy, sizeof entropy);
    return login;
}

struct console_login *logins_find(struct console_logins *logins, struct loom_slice token,
                                  uint32_t timeout_ms)
{
    uint64_t now_ns = clock_monotonic_ns();

    for (size_t i = 0; logins->all != NULL && i < LOGINS_MAX; i++) {
        struct console_login *login = &logins->all[i];

        if (LOAD_RELAXED(login->watch.is_revoked) ||
            (now_ns - login->used_ns) / 1000000 >= timeout_ms)
            logins_end(logins, login);
        if (login->watch.user == NULL ||
            !bytes_equal_secret(token, slice_of(login->token, sizeof login->token)))
            continue;
        login->used_ns = now_ns;
        return login;
    }
    return NULL;
}

void logins_free(struct console_logins *logins)
{
    for (size_t i = 0; logins->all != NULL && i < LOGINS_MAX; i++)
        logins_end(logins, &logins->all[i]);
    mem_free(MEM_OTHER, logins->all);
    logins->all = NULL;
}

struct user *logins_current_user(struct server *server, const struct user *earlier,
                                 uint64_t fingerprint)
{
    struct user *user = user_table_find(&acl_of(server)->user_table, user_name(earlier), NULL);

    if (user_continues_login(user, earlier, fingerprint)) return user;
    user_drop(user);
    return NULL;
}
