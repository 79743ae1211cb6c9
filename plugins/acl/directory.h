/* directory.h - the users that are in force at this node.  A name is looked for in this order:
 *
 *   own      [users] of this node's configuration; no command changes them
 *   common   those of the ACL file; from the first change by a command on, those that were kept
 *   default  may do everything, with server.requirepass as its password
 *
 * Thread: [any-thread].  Its locks are leaves, but for the configuration's, which comes before.
 */
#ifndef PLUGINS_ACL_DIRECTORY_H
#define PLUGINS_ACL_DIRECTORY_H

#include "core/config/config_table.h"
#include "core/server/server.h"
#include "plugins/acl/users.h"

#define DIRECTORY_OWN_BORN 1u /* that of no other user */

struct directory {
    struct server *server;
    const char *path;          /* of the ACL file; "": none */
    bool is_exposed;           /* other machines reach the node, and server.allow_open is not set */
    bool all_channels;         /* atomic: acl.pubsub_default */
    pthread_mutex_t edit_lock; /* from reading what is below to replacing it; before the next */
    pthread_mutex_t lock;      /* for replacing, and for looking without the other */
    struct users own, filed, kept;
    bool has_kept;
    struct user *builtin;
    struct user *replaced; /* the common default user before the last change of requirepass */
    uint32_t generation;   /* atomic: grows with each change */
};

/* directory_open - reads the configuration and the ACL file.  directory_close - in any case. */
int directory_open(struct directory *d, struct server *server, struct error *error);
void directory_close(struct directory *d);

/* directory_find - held; NULL: there is none.  ret_is_own may be NULL. */
struct user *directory_find(struct directory *d, struct slice name, bool *ret_is_own);
int directory_list(struct directory *d, struct users *ret); /* all, to be freed; LOOM_E_NOMEM */
/* directory_keeps_closed - has a command said that the default user is not open to all? */
bool directory_keeps_closed(struct directory *d);

/* With edit_lock held: */
static inline struct users *directory_common(struct directory *d)
{
    return d->has_kept ? &d->kept : &d->filed;
}
unsigned directory_options(const struct directory *d); /* enum rights_option */
/* directory_check_open - LOOM_E_CONFIG: with this default user any machine would get in. */
int directory_check_open(const struct directory *d, const struct user *user, struct error *error);
/* directory_keep - the common users are those of this text from now on; NULL: the file's again.
 * LOOM_E_INVALID, LOOM_E_NOMEM: nothing has changed. */
int directory_keep(struct directory *d, const struct slice *text);

/* With the configuration's lock held: server.requirepass, or [users], may have changed. */
int directory_set_password(struct directory *d, struct error *error);
int directory_set_own(struct directory *d, const struct ini *sources, struct error *error);
/* directory_check_entry - one of [users], before the commands of plugins are known. */
int directory_check_entry(const struct ini_entry *entry, struct error *error);

#endif
