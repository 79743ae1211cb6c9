/* user.h - one user: a name, a switch, the SHA-256 of each password, and rights.
 *
 * A user is its line, as ACL LIST shows it behind the word "user", and never changes: rules make a
 * new one.  No password is kept, and none is put into an error.
 *
 * Thread: [any-thread].
 */
#ifndef PLUGINS_ACL_USER_H
#define PLUGINS_ACL_USER_H

#include "core/base/text.h"
#include "core/server/login.h"
#include "plugins/acl/rights.h"

#define USER_NAME_MAX 128u
#define USER_LINE_MAX (64u << 10)
#define USER_DEFAULT ((struct slice){"default", 7})

struct user {
    uint32_t refs; /* atomic */
    /* Which of all users that ever had the name: connections of an earlier one are closed. */
    uint64_t born;
    bool is_on, needs_no_password, skips_sanitizing;
    uint32_t n_hashes;
    const char *hashes; /* in the line: user_hash_at() */
    struct rights *rights;
    struct rights *limits; /* the same; NULL if they allow everything */
    struct slice line;
    char name[];
};

static inline struct slice user_name(const struct user *user) { return user->rights->name; }
static inline struct slice user_hash_at(const struct user *user, uint32_t i)
{
    return slice_of(user->hashes + i * (LOGIN_HASH_BYTES + 2), LOGIN_HASH_BYTES);
}
/* user_is_open - does it let in a connection that gives no password? */
static inline bool user_is_open(const struct user *user)
{
    return user->is_on && user->needs_no_password;
}

struct user_rules {
    struct slice name;
    const struct slice *words; /* as the arguments of ACL SETUSER */
    uint32_t n_words;
    unsigned options; /* enum rights_option */
    uint64_t born;    /* of a new one */
    bool is_quiet; /* the error is for a log: it says which word is wrong, and does not show it */
};
/* user_change - what the rules make of old; NULL: of a user that is off and may do nothing.
 * LOOM_E_INVALID, with Valkey's sentence; LOOM_E_NOMEM. */
int user_change(const struct user *old, const struct user_rules *rules, struct user **ret,
                struct error *error);
/* user_declare - a new one, by words with blanks between them in place of rules->words. */
int user_declare(const struct user_rules *rules, struct slice text, struct user **ret,
                 struct error *error);
/* user_parse - from a line that was a user's.  LOOM_E_INVALID, LOOM_E_NOMEM. */
int user_parse(struct slice line, uint64_t born, struct user **ret);
struct user *user_hold(struct user *user); /* NULL is fine, here and below */
void user_drop(struct user *user);

/* user_takes - is it on, and the password one of its own?  No sooner said of a near miss. */
bool user_takes(const struct user *user, struct slice password);

/* user_login_print - of all that decides a login; not 0. */
uint64_t user_login_print(const struct user *user);

/* The parts of a selector, as ACL GETUSER shows them; appended. */
void selector_write_commands(const struct selector *selector, struct text *to);
void selector_write_keys(const struct selector *selector, struct text *to);
void selector_write_channels(const struct selector *selector, struct text *to);
void selector_write_dbs(const struct selector *selector, struct text *to);

#endif
