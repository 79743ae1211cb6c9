/* users.h - users in the order of their names, and the two texts that they are kept in:
 *
 *   an ACL file   user NAME RULE ...      as Redis reads and writes it
 *   the log's     BORN LINE               user.h
 *
 * Thread: one at a time.  Zeroed is empty.
 */
#ifndef PLUGINS_ACL_USERS_H
#define PLUGINS_ACL_USERS_H

#include "plugins/acl/user.h"

#define USERS_TEXT_MAX (4u << 20)

struct users {
    struct user **all; /* each is held */
    uint32_t n, room;
};

struct user *users_find(const struct users *users, struct slice name); /* borrowed; NULL: none */
/* users_put - held, in the place of one of its name.  users_put_all - each.  LOOM_E_NOMEM. */
int users_put(struct users *users, struct user *user);
int users_put_all(struct users *users, const struct users *from);
bool users_remove(struct users *users, struct slice name);
void users_free(struct users *users);

void users_write(const struct users *users, struct text *to);
/* users_read - into empty ones, to be freed in any case; what is known is not parsed again.
 * LOOM_E_INVALID, LOOM_E_NOMEM. */
int users_read(struct slice text, const struct users *known, struct users *ret);

struct users_file {
    const char *path;
    unsigned options;          /* enum rights_option */
    const struct users *known; /* those stay who they are; the others are born now */
    const struct users *own;   /* of the configuration: it must name none of them */
    uint64_t born;
};
/* users_load - into empty ones, to be freed in any case.  The error names the line. */
int users_load(const struct users_file *file, struct users *ret, struct error *error);
/* users_save - a new file takes the place of the old one, with its mode.  LOOM_E_IO, LOOM_E_NOMEM.
 */
int users_save(const struct users *users, const char *path, struct error *error);

#endif
