/* This file implements the table of users that are active on this node. */
#include "plugins/internal/acl/user_table.h"

#include <string.h>

#include "core/base/log.h"
#include "core/server/audit.h"

/* user_table_lookup() returns a borrowed user, or NULL. The caller must hold `lock` or
 * edit_lock. */
static struct user *user_table_lookup(struct user_table *table, struct loom_slice name,
                                      bool *ret_is_local)
{
    struct user *user = users_find(&table->local, name);

    if (user == NULL && slice_equal(name, USER_DEFAULT) && user_table_has_local_password(table))
        user = table->builtin;
    if (ret_is_local != NULL) *ret_is_local = user != NULL;
    if (user == NULL) user = users_find(user_table_shared(table), name);
    if (!slice_equal(name, USER_DEFAULT)) return user;
    /* The replicated default user may have been made passwordless on a node, or at a time, where
     * that was safe. An exposed node uses its built-in default user instead. */
    return user == NULL || (table->is_exposed && user_is_open(user)) ? table->builtin : user;
}

/* check_watch() requires `lock` to be held. */
static void check_watch(struct user_table *table, struct user_watch *watch)
{
    if (!user_continues_login(user_table_lookup(table, user_name(watch->user), NULL), watch->user,
                              watch->fingerprint))
        STORE_RELAXED(watch->is_revoked, true);
}

void user_table_watch(struct user_table *table, struct user_watch *watch, struct user *user,
                      uint64_t fingerprint)
{
    *watch = (struct user_watch){.user = user_hold(user), .fingerprint = fingerprint};
    pthread_mutex_lock(&table->lock);
    LIST_INSERT_HEAD(&table->watches, watch, link);
    check_watch(table, watch);
    pthread_mutex_unlock(&table->lock);
}

void user_table_unwatch(struct user_table *table, struct user_watch *watch)
{
    pthread_mutex_lock(&table->lock);
    LIST_REMOVE(watch, link);
    pthread_mutex_unlock(&table->lock);
    user_drop(watch->user);
    watch->user = NULL;
}

/* directory_publish() announces that users were replaced, by incrementing the generation. It
 * releases `lock`, which the caller must hold. */
static void directory_publish(struct user_table *table)
{
    for (struct user_watch *at = LIST_FIRST(&table->watches); at != NULL; at = LIST_NEXT(at, link))
        check_watch(table, at);
    __atomic_store_n(&table->server->password_required,
                     !user_is_open(user_table_lookup(table, USER_DEFAULT, NULL)), __ATOMIC_RELEASE);
    __atomic_fetch_add(&table->generation, 1, __ATOMIC_RELEASE);
    pthread_mutex_unlock(&table->lock);
}

static void users_swap(struct users *a, struct users *b)
{
    struct users previous = *a;

    *a = *b;
    *b = previous;
}

struct user *user_table_find(struct user_table *table, struct loom_slice name, bool *ret_is_local)
{
    pthread_mutex_lock(&table->lock);
    struct user *user = user_hold(user_table_lookup(table, name, ret_is_local));

    pthread_mutex_unlock(&table->lock);
    return user;
}

int user_table_list(struct user_table *table, struct users *ret)
{
    pthread_mutex_lock(&table->lock);
    int rc = users_put(ret, table->builtin);

    if (rc == 0) rc = users_put_all(ret, user_table_shared(table));
    if (rc == 0 && user_table_has_local_password(table)) rc = users_put(ret, table->builtin);
    if (rc == 0) rc = users_put_all(ret, &table->local);
    pthread_mutex_unlock(&table->lock);
    return rc;
}

bool user_table_default_is_restricted(struct user_table *table)
{
    pthread_mutex_lock(&table->lock);
    const struct user *user = users_find(&table->replicated, USER_DEFAULT);
    bool is_closed = user != NULL && !user_is_open(user);

    pthread_mutex_unlock(&table->lock);
    return is_closed;
}

struct user *user_table_open_default(struct user_table *table)
{
    pthread_mutex_lock(&table->lock);
    struct user *user = user_table_lookup(table, USER_DEFAULT, NULL);

    user = user_is_open(table->builtin) && user_is_open(user) ? user_hold(user) : NULL;
    pthread_mutex_unlock(&table->lock);
    return user;
}

unsigned user_table_options(const struct user_table *table)
{
    return LOAD_RELAXED(table->all_channels) ? PERMISSIONS_ALL_CHANNELS : 0;
}

int user_table_check_open(const struct user_table *table, const struct user *user,
                          struct error *error)
{
    if (!table->is_exposed || user == NULL || !user_is_open(user)) return 0;
    return error_set(
        error, LOOM_E_CONFIG,
        "insecure default user refused: other machines could connect without a password. Give the "
        "default user a password, disable it, or set server.allow_open = true");
}

int user_table_set_replicated(struct user_table *table, const struct loom_slice *text)
{
    struct users replicated = {0};
    int rc = text != NULL ? users_read(*text, user_table_shared(table), &replicated) : 0;

    if (rc == 0) {
        pthread_mutex_lock(&table->lock);
        users_swap(&table->replicated, &replicated);
        table->has_replicated = text != NULL;
        directory_publish(table);
    }
    users_free(&replicated);
    return rc;
}

/* ---- server.requirepass ---------------------------------------------------------------------- */

/* password_rule() writes the rule that adds a configured password, and returns it. */
static struct loom_slice password_rule(const char *password, char ret[OPTION_TEXT_MAX + 1])
{
    const size_t prefix_bytes = strlen(LOGIN_HASH_PREFIX);
    bool is_hashed = strncmp(password, LOGIN_HASH_PREFIX, prefix_bytes) == 0 &&
                     strlen(password) == prefix_bytes + LOGIN_HASH_BYTES;

    snprintf(ret, OPTION_TEXT_MAX + 1, "%c%s", is_hashed ? '#' : '>',
             is_hashed ? password + prefix_bytes : password);
    return slice_of_text(ret);
}

/* with_password() creates a copy of `old` that has only the configured passwords. If old is NULL,
 * it creates a default user with all permissions. */
static int with_password(const struct user_table *table, const struct user *old, struct user **ret,
                         struct error *error)
{
    const struct config *config = table->server->config;
    const char *first = config->server.requirepass;
    const char *second = config_find(config, "server.second_password")->text;
    bool is_off = *first == '\0' && *second == '\0' && table->is_exposed;
    char texts[2][OPTION_TEXT_MAX + 1];
    struct loom_slice words[7] = {slice_of_text(is_off ? "off" : "on"), slice_of_text("~*"),
                                  slice_of_text("&*"), slice_of_text("+@all")};
    struct user_rules rules = {USER_DEFAULT, words, old != NULL ? 0 : 4, .is_quiet = true};

    words[rules.n_words++] = slice_of_text("nopass"); /* The first password ends nopass. */
    if (*first != '\0') words[rules.n_words++] = password_rule(first, texts[0]);
    if (*second != '\0') words[rules.n_words++] = password_rule(second, texts[1]);
    int rc = user_apply_rules(old, &rules, ret, error);

    explicit_bzero(texts, sizeof texts);
    return rc;
}

/* check_password_applies() refuses a new password that would have no effect. */
static int check_password_applies(struct user_table *table, struct error *error)
{
    int rc = 0;

    pthread_mutex_lock(&table->edit_lock);
    if (users_find(&table->local, USER_DEFAULT) != NULL)
        rc = error_set(error, LOOM_E_CONFIG,
                       "cannot set the password: the default user is defined in [users]. Change "
                       "its password there");
    else if (!config_is_clustered(table->server->config) && user_table_is_logged(table) &&
             users_find(&table->replicated, USER_DEFAULT) != NULL)
        rc = error_set(error, LOOM_E_CONFIG,
                       "cannot set the password: the default user is managed by ACL commands. Use "
                       "ACL SETUSER default");
    pthread_mutex_unlock(&table->edit_lock);
    return rc;
}

/* passwords_are_active() returns true if the built-in user has the configured passwords. */
static bool passwords_are_active(const struct user_table *table)
{
    struct user *user = NULL;
    bool is_equal = with_password(table, NULL, &user, &(struct error){0}) == 0 &&
                    slice_equal(user->line, table->builtin->line);

    user_drop(user);
    return is_equal;
}

static int activate_password(struct user_table *table, struct error *error)
{
    struct user *builtin = NULL, *changed = NULL, *previous;

    pthread_mutex_lock(&table->edit_lock);
    /* A member's password takes precedence over the shared users, and does not change them. */
    struct user *shared = config_is_clustered(table->server->config)
                              ? NULL
                              : users_find(user_table_shared(table), USER_DEFAULT);
    int rc = with_password(table, NULL, &builtin, error);

    /* A NULL error means that CONFIG SET is being rolled back, so restore the previous
     * passwords. */
    if (error == NULL) changed = user_hold(table->replaced);
    else if (rc == 0 && shared != NULL) rc = with_password(table, shared, &changed, error);
    if (rc == 0) rc = user_table_check_open(table, changed, error);
    user_drop(table->replaced);
    table->replaced = rc == 0 ? user_hold(shared) : NULL;
    if (rc == 0) {
        pthread_mutex_lock(&table->lock);
        if (changed != NULL && users_put(user_table_shared(table), changed) != 0)
            rc = error_set(error, LOOM_E_NOMEM, "cannot set the password: out of memory");
        previous = table->builtin;
        table->builtin = builtin;
        builtin = previous;
        directory_publish(table);
    }
    pthread_mutex_unlock(&table->edit_lock);
    user_drop(builtin);
    user_drop(changed);
    return rc;
}

int user_table_set_password(struct user_table *table, const char *name, struct error *error)
{
    const struct config *config = table->server->config;
    bool is_from_client = config_find(config, name)->origin == CONFIG_FROM_CLIENT;

    /* No reply could promise more: a member that restarts or joins later reads its own file. */
    if (is_from_client && config_is_clustered(config))
        return error_set(error, LOOM_E_CONFIG,
                         "the password would change on this member only. Set it in the "
                         "configuration of every node, and send SIGHUP. If no node has a password "
                         "there, ACL SETUSER default also reaches all members");
    if (passwords_are_active(table)) return 0;
    int rc = check_password_applies(table, error);

    if (rc != 0) return rc;
    if (is_from_client) STORE_RELAXED(table->has_client_password, true);
    if (is_from_client || error == NULL) return activate_password(table, error);
    /* A reload sets the two passwords one after the other. A password that moves from one setting
     * to the other must not be refused in between. */
    table->has_new_password = true;
    return 0;
}

/* ---- [users] --------------------------------------------------------------------------------- */

static int declare_entry(const struct ini_entry *entry, unsigned options, struct user **ret,
                         struct error *error)
{
    const struct user_rules rules = {slice_of_text(entry->key), .options = options,
                                     .created_version = LOCAL_USER_VERSION, .is_quiet = true};

    return user_declare(&rules, slice_of_text(entry->value), ret, error);
}

int user_table_check_entry(const struct ini_entry *entry, struct error *error)
{
    struct user *user = NULL;
    int rc = declare_entry(entry, PERMISSIONS_ANY_NAME, &user, error);

    user_drop(user);
    return rc;
}

static int read_local_users(unsigned options, const struct ini *sources, struct users *ret,
                            struct error *error)
{
    int rc = 0;

    for (const struct ini_entry *at = sources->entries;
         rc == 0 && at < sources->entries + sources->n; at++) {
        struct user *user = NULL;

        if (strcmp(at->section, "users") != 0 || ini_find(sources, "users", at->key) != at)
            continue;
        rc = declare_entry(at, options, &user, error);
        if (rc == 0 && users_put(ret, user) != 0)
            rc = error_set(error, LOOM_E_NOMEM, "cannot add the user: out of memory");
        if (rc != 0) option_wrap(error, at->location, at->section, at->key, "***");
        user_drop(user);
    }
    return rc;
}

int user_table_check_config(const struct config *config, struct error *error)
{
    struct users local = {0}, from_file = {0};
    const struct users_file file = {config_find(config, "acl.file")->text,
                                    .known = &(struct users){0}, .local = &local};
    int rc = read_local_users(0, config_sources(config), &local, error);

    if (rc == 0 && *file.path != '\0') rc = users_load(&file, &from_file, error);
    users_free(&from_file);
    if (*config->server.requirepass != '\0' && users_find(&local, USER_DEFAULT) != NULL)
        LOG_WARN("acl", "server.requirepass is ignored: the default user is defined in [users]. "
                        "Set the password there");
    users_free(&local);
    return rc;
}

static bool is_same_user(const struct user *a, const struct user *b)
{
    return a->created_version == b->created_version && slice_equal(a->line, b->line);
}

/* audit_local_changes() records in the audit log how a reload (SIGHUP) has changed [users]. */
static void audit_local_changes(const struct user_table *table, const struct users *old_users)
{
    const struct audit_event event = {AUDIT_USER, .outcome = AUDIT_DONE};

    for (uint32_t i = 0; i < table->local.n; i++) {
        struct loom_slice name = user_name(table->local.all[i]);
        struct user *previous = users_find(old_users, name);

        if (previous == NULL || !is_same_user(previous, table->local.all[i]))
            audit_report(table->server, &event, "[users] %.*s is %s", (int)name.len, name.data,
                         previous == NULL ? "new" : "changed");
    }
    for (uint32_t i = 0; i < old_users->n; i++) {
        struct loom_slice name = user_name(old_users->all[i]);

        if (users_find(&table->local, name) == NULL)
            audit_report(table->server, &event, "[users] %.*s was removed", (int)name.len,
                         name.data);
    }
}

static int user_table_set_local(struct user_table *table, const struct ini *sources,
                                struct error *error)
{
    struct users local = {0};
    int rc =
        sources->n > 0 ? read_local_users(user_table_options(table), sources, &local, error) : 0;

    pthread_mutex_lock(&table->edit_lock);
    const struct user *user = users_find(&local, USER_DEFAULT);

    /* Removing the local default user makes the shared default user active. */
    if (user == NULL && users_find(&table->local, USER_DEFAULT) != NULL &&
        !user_table_has_local_password(table))
        user = users_find(user_table_shared(table), USER_DEFAULT);
    if (rc == 0) rc = user_table_check_open(table, user, error);
    if (rc == 0) {
        pthread_mutex_lock(&table->lock);
        users_swap(&table->local, &local);
        directory_publish(table);
        /* Only reloads are audited, not the initial load. */
        if (sources != config_sources(table->server->config)) audit_local_changes(table, &local);
    }
    pthread_mutex_unlock(&table->edit_lock);
    users_free(&local);
    return rc;
}

/* Redis lets commands change the users of its directive user, so they take the place of an ACL
 * file. If both exist, which Redis refuses, [users] stays local. */
static bool shares_configured_users(const struct user_table *table)
{
    return table->is_stored_in_config && *table->path == '\0';
}

int user_table_reload(struct user_table *table, const struct ini *sources, struct error *error)
{
    if (table->has_new_password && activate_password(table, error) != 0)
        return error_wrap(error, "cannot activate the new password");
    table->has_new_password = false;
    if (shares_configured_users(table)) return 0; /* It would undo the changes by commands. */
    int rc = user_table_set_local(table, sources, error);

    return rc != 0 ? error_wrap(error, "cannot reload [users]") : 0;
}

/* ---- startup and shutdown -------------------------------------------------------------------- */

int user_table_open(struct user_table *table, struct server *server, struct error *error)
{
    const struct config *config = server->config;

    table->server = server;
    table->is_exposed = config_is_remote(config->server.bind) && !config->server.allow_open;
    int rc = with_password(table, NULL, &table->builtin, error);

    if (rc == 0) rc = user_table_set_local(table, config_sources(config), error);
    if (shares_configured_users(table)) users_swap(&table->local, &table->from_file);
    if (rc != 0 || *table->path == '\0') return rc;
    rc = users_load(&(struct users_file){table->path, user_table_options(table), &table->replicated,
                                         .local = &table->local},
                    &table->from_file, error);
    if (rc == 0)
        rc = user_table_check_open(table, users_find(&table->from_file, USER_DEFAULT), error);
    pthread_mutex_lock(&table->lock);
    directory_publish(table);
    return rc;
}

void user_table_close(struct user_table *table)
{
    users_free(&table->local);
    users_free(&table->from_file);
    users_free(&table->replicated);
    user_drop(table->builtin);
    user_drop(table->replaced);
    table->builtin = table->replaced = NULL;
}
