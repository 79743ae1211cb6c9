/* This header defines a set of users sorted by name, and converts it to and from two text formats
 * with one user per line:
 *
 *   ACL file              user NAME RULE ...     The format that Redis reads and writes.
 *   replicated ACL state  CREATED_VERSION LINE   Both fields are members of struct user.
 *
 * Thread: a set may be used by one thread at a time. A zeroed struct users is an empty set. */
#ifndef PLUGINS_INTERNAL_ACL_USERS_H
#define PLUGINS_INTERNAL_ACL_USERS_H

#include <sys/types.h>

#include "plugins/internal/acl/user.h"

/* Maximum size in bytes of all users in the replicated format. */
#define USERS_TEXT_MAX (4u << 20)

struct users {
    struct user **all; /* The set holds a reference to each user. */
    uint32_t n, capacity;
};

/* users_find() returns a borrowed pointer to the user, or NULL if the name is unknown. */
struct user *users_find(const struct users *users, struct loom_slice name);
/* users_put() adds a reference to the user and replaces any user of the same name. users_put_all()
 * does so for each user in `from`. Both return 0 or LOOM_E_NOMEM. */
int users_put(struct users *users, struct user *user);
int users_put_all(struct users *users, const struct users *from);
bool users_remove(struct users *users, struct loom_slice name);
void users_free(struct users *users);

/* users_write() appends the users to `to` in the format of the replicated ACL state. */
void users_write(const struct users *users, struct text *to);
/* users_read() parses the output of users_write() into the empty set *ret, which the caller must
 * free even on failure. Unchanged users are shared with `known` instead of being parsed again.
 * Errors: LOOM_E_INVALID or LOOM_E_NOMEM. */
int users_read(struct loom_slice text, const struct users *known, struct users *ret);

struct users_file {
    const char *path;
    unsigned options; /* Mask of enum permissions_option. */
    /* Existing users, which keep their created_version. New users get the created_version below. */
    const struct users *known;
    const struct users *local; /* The users in [users]. The file must not define any of them. */
    uint64_t created_version;
};
/* users_load() reads an ACL file into the empty set *ret, which the caller must free even on
 * failure. An error message includes the line number. */
int users_load(const struct users_file *file, struct users *ret, struct error *error);
/* users_save() replaces the ACL file with a new file that has the same mode. It returns 0 or
 * LOOM_E_IO. */
int users_save(const struct users *users, const char *path, struct error *error);

#endif
