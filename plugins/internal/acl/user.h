/* This header defines one ACL user: a name, an enabled flag, the SHA-256 of each password, and
 * permissions.
 *
 * A user is fully described by its line in ACL LIST, without the leading word "user". A user is
 * immutable, so applying rules creates a new one. Plaintext passwords are never stored and never
 * appear in error messages.
 *
 * Thread: any. */
#ifndef PLUGINS_INTERNAL_ACL_USER_H
#define PLUGINS_INTERNAL_ACL_USER_H

#include "core/base/text.h"
#include "core/server/login.h"
#include "plugins/internal/acl/permissions.h"

#define USER_NAME_MAX 128u
#define USER_LINE_MAX (64u << 10)
#define USER_DEFAULT ((struct loom_slice){"default", 7})

struct user {
    uint32_t refs; /* Atomic reference count. */
    /* Version of the ACL state that created the user. It distinguishes the user from a deleted user
     * of the same name, so that the connections of the deleted user are closed. */
    uint64_t created_version;
    bool is_on, needs_no_password, skips_sanitizing;
    uint32_t n_hashes;
    const char *hashes; /* The first password hash inside `line`. Use user_hash_at(). */
    struct permissions *permissions;
    struct permissions *limits; /* The same as `permissions`, or NULL if they allow everything. */
    struct loom_slice line;
    char name[];
};

static inline struct loom_slice user_name(const struct user *user)
{
    return user->permissions->name;
}
static inline struct loom_slice user_hash_at(const struct user *user, uint32_t i)
{
    return slice_of(user->hashes + i * (LOGIN_HASH_BYTES + 2), LOGIN_HASH_BYTES);
}
/* user_is_open() returns true if a connection can log in as this user without a password. */
static inline bool user_is_open(const struct user *user)
{
    return user->is_on && user->needs_no_password;
}

struct user_rules {
    struct loom_slice name;
    const struct loom_slice *words; /* The rules, split like the arguments of ACL SETUSER. */
    uint32_t n_words;
    unsigned options;         /* Mask of enum permissions_option. */
    uint64_t created_version; /* The created_version to assign if the user is new. */
    /* True if errors may be logged. They then identify an invalid rule by its number and do not
     * quote it. */
    bool is_quiet;
};
/* user_apply_rules() applies the rules to a copy of `old` and returns a new reference in *ret. If
 * old is NULL, it starts from a disabled user without permissions.
 * Errors: LOOM_E_INVALID with Valkey's error text, or LOOM_E_NOMEM. */
int user_apply_rules(const struct user *old, const struct user_rules *rules, struct user **ret,
                     struct error *error);
/* user_declare() creates a new user like user_apply_rules(). It takes the rules from the
 * whitespace-separated `text` instead of rules->words. */
int user_declare(const struct user_rules *rules, struct loom_slice text, struct user **ret,
                 struct error *error);
/* user_parse() recreates a user from the `line` member of an earlier user, and returns a new
 * reference in *ret.
 * Errors: LOOM_E_INVALID or LOOM_E_NOMEM. */
int user_parse(struct loom_slice line, uint64_t created_version, struct user **ret);
/* user_hold() adds a reference and user_drop() releases one. Both accept NULL. */
struct user *user_hold(struct user *user);
void user_drop(struct user *user);

/* user_accepts_password() returns true if the user is enabled and accepts the password. Hashes are
 * compared in constant time. For a NULL user it returns false. */
bool user_accepts_password(const struct user *user, struct loom_slice password);

/* user_login_fingerprint() returns a non-zero hash of the properties that decide a login: the
 * enabled flag, the nopass flag and the password hashes. */
uint64_t user_login_fingerprint(const struct user *user);

/* user_password_fingerprint() returns the fingerprint of a login with a password that the user
 * accepts. It is the user's own fingerprint if the user needs no password. */
uint64_t user_password_fingerprint(const struct user *user, struct loom_slice password);
/* user_admits() returns true if a login with this fingerprint is valid for the user. A login with
 * a password remains valid while other passwords are added and removed. */
bool user_admits(const struct user *user, uint64_t fingerprint);

/* These functions append one part of a selector to `to`, in the format of ACL GETUSER. */
void selector_write_commands(const struct selector *selector, struct text *to);
void selector_write_keys(const struct selector *selector, struct text *to);
void selector_write_channels(const struct selector *selector, struct text *to);
void selector_write_dbs(const struct selector *selector, struct text *to);

#endif
