/* The user table holds the users that are active on this node. A name is looked up in this order:
 *
 *   local    Users in [users] of this node's configuration. Commands cannot modify them.
 *   shared   Users in the ACL file or, once a command has modified users, the replicated users.
 *   default  The built-in user with all permissions and server.requirepass as its password.
 *
 * On a member of a cluster, a built-in user that has a password is a local user. Under the
 * launcher, [users] holds shared users unless there is an ACL file.
 *
 * Thread: any. The locks are taken in the order: configuration lock, edit_lock, lock. No other lock
 * is taken while they are held. */
#ifndef PLUGINS_INTERNAL_ACL_USER_TABLE_H
#define PLUGINS_INTERNAL_ACL_USER_TABLE_H

#include <sys/queue.h>

#include "core/config/config_table.h"
#include "core/server/server.h"
#include "plugins/internal/acl/users.h"

/* The created_version of all users in [users]. No other user has this value. */
#define LOCAL_USER_VERSION 1u

/* A watch detects any change that ends a login, even if a later change restores the user. */
struct user_watch {
    LIST_ENTRY(user_watch) link;
    struct user *user;    /* The user as it was at the login. */
    uint64_t fingerprint; /* The fingerprint of the login (user.h). */
    bool is_revoked;      /* Atomic. */
};

struct user_table {
    struct server *server;
    const char *path;  /* Path of the ACL file, or "" if none is configured. */
    bool is_exposed;   /* True if other machines can connect and server.allow_open is not set. */
    bool all_channels; /* Atomic. True if acl.pubsub_default is allchannels. */
    bool is_stored_in_config; /* True if acl.storage is config. */
    /* Held for a whole read-modify-write of the users below. It is taken before `lock`. */
    pthread_mutex_t edit_lock;
    /* Held while users are replaced, and while they are read without edit_lock. */
    pthread_mutex_t lock;
    struct users local, from_file, replicated;
    /* True if `replicated` supersedes `from_file`. */
    bool has_replicated;
    struct user *builtin;
    /* True if a reload has changed a password that is not active yet. The configuration lock
     * protects it. */
    bool has_new_password;
    bool has_client_password; /* Atomic. True if CONFIG SET has changed requirepass. */
    /* The shared default user as it was before the last change of requirepass, kept for
     * rollback. */
    struct user *replaced;
    LIST_HEAD(user_watches, user_watch) watches; /* Protected by `lock`. */
    uint32_t generation; /* Atomic. Incremented whenever the users change. */
};

/* user_table_open() loads the users from the configuration and the ACL file. Call
 * user_table_close() even if it fails. */
int user_table_open(struct user_table *table, struct server *server, struct error *error);
void user_table_close(struct user_table *table);

/* user_table_is_logged() returns true if changed users are stored in the log. */
static inline bool user_table_is_logged(const struct user_table *table)
{
    return table->server->request_ops != NULL && !table->is_stored_in_config;
}

/* user_table_find() returns a new reference to the user, or NULL if the user does not exist. If
 * ret_is_local is not NULL, it receives true for a user from [users]. */
struct user *user_table_find(struct user_table *table, struct loom_slice name, bool *ret_is_local);
/* user_table_list() adds all users to *ret, which the caller must free. It returns 0 or
 * LOOM_E_NOMEM. */
int user_table_list(struct user_table *table, struct users *ret);
/* user_table_default_is_restricted() returns true if the replicated users contain a default user
 * that is disabled or needs a password. */
bool user_table_default_is_restricted(struct user_table *table);

/* user_table_open_default() returns a new reference to the default user if neither the node's
 * configuration nor the shared users require a password for it. Otherwise it returns NULL. */
struct user *user_table_open_default(struct user_table *table);

/* user_table_watch() starts a watch, which holds a reference to `user`. The table sets is_revoked
 * as soon as user_continues_login() is false for the active user of that name. Every watch must be
 * ended with user_table_unwatch() before the table is closed. */
void user_table_watch(struct user_table *table, struct user_watch *watch, struct user *user,
                      uint64_t fingerprint);
void user_table_unwatch(struct user_table *table, struct user_watch *watch);
/* user_continues_login() returns true if a login as `earlier` with this fingerprint is also valid
 * for `user`, which may be NULL. */
static inline bool user_continues_login(const struct user *user, const struct user *earlier,
                                        uint64_t fingerprint)
{
    return user != NULL && user->created_version == earlier->created_version &&
           user_admits(user, fingerprint);
}

/* The next five functions require edit_lock to be held. */
static inline struct users *user_table_shared(struct user_table *table)
{
    return table->has_replicated ? &table->replicated : &table->from_file;
}
/* user_table_has_local_password() returns true if the built-in user is a local user. `lock` may be
 * held instead. */
static inline bool user_table_has_local_password(const struct user_table *table)
{
    return config_is_clustered(table->server->config) && table->builtin->n_hashes > 0;
}
/* user_table_options() returns the enum permissions_option bits for new users. */
unsigned user_table_options(const struct user_table *table);
/* user_table_check_open() returns LOOM_E_CONFIG if `user`, as the default user, would let other
 * machines connect without a password. */
int user_table_check_open(const struct user_table *table, const struct user *user,
                          struct error *error);
/* user_table_set_replicated() replaces the shared users with the users serialized in `text`. If
 * text is NULL, the users of the ACL file become active again.
 * Errors: LOOM_E_INVALID or LOOM_E_NOMEM, in which case the table is unchanged. */
int user_table_set_replicated(struct user_table *table, const struct loom_slice *text);

/* user_table_set_password() is the setter of the password setting `name`. If `error` is NULL, it
 * rolls back its previous call. user_table_reload() applies the passwords and the [users] section
 * after a reload. The caller of both must hold the configuration lock. */
int user_table_set_password(struct user_table *table, const char *name, struct error *error);
int user_table_reload(struct user_table *table, const struct ini *sources, struct error *error);
/* user_table_check_entry() validates one entry of [users]. It accepts unknown commands and
 * categories, because it runs before plugins have registered their commands. */
int user_table_check_entry(const struct ini_entry *entry, struct error *error);
/* user_table_check_config() validates [users] and acl.file once all commands are registered. */
int user_table_check_config(const struct config *config, struct error *error);

#endif
