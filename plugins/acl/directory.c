/* This file implements the table of users that are active on this node. */
#include "plugins/acl/directory.h"

#include <string.h>

#include "core/server/audit.h"

/* user_table_lookup() returns a borrowed user, or NULL. The caller must hold `lock` or
 * edit_lock. */
static struct user *directory_look(struct directory *d, struct slice name, bool *ret_is_own)
{
    struct user *user = users_find(&d->own, name);

    if (ret_is_own != NULL) *ret_is_own = user != NULL;
    if (user == NULL) user = users_find(directory_common(d), name);
    if (!slice_equal(name, USER_DEFAULT)) return user;
    /* The replicated default user may have been made passwordless on a node, or at a time, where
     * that was safe. An exposed node uses its built-in default user instead. */
    return user == NULL || (d->is_exposed && user_is_open(user)) ? d->builtin : user;
}

/* user_table_publish() announces that users were replaced, by incrementing the generation. It
 * releases `lock`, which the caller must hold. */
static void directory_publish(struct directory *d)
{
    __atomic_store_n(&d->server->password_wanted,
                     !user_is_open(directory_look(d, USER_DEFAULT, NULL)), __ATOMIC_RELEASE);
    __atomic_fetch_add(&d->generation, 1, __ATOMIC_RELEASE);
    pthread_mutex_unlock(&d->lock);
}

static void users_swap(struct users *a, struct users *b)
{
    struct users was = *a;

    *a = *b;
    *b = was;
}

struct user *directory_find(struct directory *d, struct slice name, bool *ret_is_own)
{
    pthread_mutex_lock(&d->lock);
    struct user *user = user_hold(directory_look(d, name, ret_is_own));

    pthread_mutex_unlock(&d->lock);
    return user;
}

int directory_list(struct directory *d, struct users *ret)
{
    pthread_mutex_lock(&d->lock);
    int rc = users_put(ret, d->builtin);

    if (rc == 0) rc = users_put_all(ret, directory_common(d));
    if (rc == 0) rc = users_put_all(ret, &d->own);
    pthread_mutex_unlock(&d->lock);
    return rc;
}

bool directory_keeps_closed(struct directory *d)
{
    pthread_mutex_lock(&d->lock);
    const struct user *user = users_find(&d->kept, USER_DEFAULT);
    bool is_closed = user != NULL && !user_is_open(user);

    pthread_mutex_unlock(&d->lock);
    return is_closed;
}

unsigned directory_options(const struct directory *d)
{
    return METRIC_READ(d->all_channels) ? RIGHTS_ALL_CHANNELS : 0;
}

int directory_check_open(const struct directory *d, const struct user *user, struct error *error)
{
    if (!d->is_exposed || user == NULL || !user_is_open(user)) return 0;
    return error_set(error, LOOM_E_CONFIG,
                     "the default user would let other machines in without a password: give it "
                     "one, switch it off, or set server.allow_open = true");
}

int directory_keep(struct directory *d, const struct slice *text)
{
    struct users kept = {0};
    int rc = text != NULL ? users_read(*text, directory_common(d), &kept) : 0;

    if (rc == 0) {
        pthread_mutex_lock(&d->lock);
        users_swap(&d->kept, &kept);
        d->has_kept = text != NULL;
        directory_publish(d);
    }
    users_free(&kept);
    return rc;
}

/* ---- server.requirepass ---------------------------------------------------------------------- */

/* with_password() creates a copy of `old` that has server.requirepass as its only password. If old
 * is NULL, it creates a default user with all permissions. */
static int with_password(const struct directory *d, const struct user *old, struct user **ret,
                         struct error *error)
{
    const char *password = d->server->config->server.requirepass;
    const size_t prefix_bytes = strlen(LOGIN_HASH_PREFIX);
    char word[OPTION_TEXT_MAX + 1] = "nopass";

    if (strncmp(password, LOGIN_HASH_PREFIX, prefix_bytes) == 0 &&
        strlen(password) == prefix_bytes + LOGIN_HASH_BYTES)
        snprintf(word, sizeof word, "#%s", password + prefix_bytes);
    else if (*password != '\0') snprintf(word, sizeof word, ">%s", password);
    const struct slice words[] = {slice_of_text("resetpass"),
                                  slice_of_text(word),
                                  slice_of_text(*password == '\0' && d->is_exposed ? "off" : "on"),
                                  slice_of_text("~*"),
                                  slice_of_text("&*"),
                                  slice_of_text("+@all")};
    const struct user_rules rules = {USER_DEFAULT, words, old != NULL ? 2 : 6, .is_quiet = true};
    int rc = user_change(old, &rules, ret, error);

    explicit_bzero(word, sizeof word);
    return rc;
}

int directory_set_password(struct directory *d, struct error *error)
{
    struct user *builtin = NULL, *changed = NULL, *was;
    int rc = 0;

    pthread_mutex_lock(&d->edit_lock);
    struct user *common = users_find(directory_common(d), USER_DEFAULT);

    if (users_find(&d->own, USER_DEFAULT) != NULL)
        rc = error_set(error, LOOM_E_CONFIG,
                       "the default user is defined in [users]: change it there");
    else if (common != NULL && d->has_kept && d->server->log != NULL)
        rc = error_set(error, LOOM_E_CONFIG,
                       "the default user is kept in the log: use ACL SETUSER default");
    if (rc == 0) rc = with_password(d, NULL, &builtin, error);
    /* A NULL error means that CONFIG SET is being rolled back, so restore the previous
     * passwords. */
    if (error == NULL) changed = user_hold(d->replaced);
    else if (rc == 0 && common != NULL) rc = with_password(d, common, &changed, error);
    if (rc == 0) rc = directory_check_open(d, changed, error);
    user_drop(d->replaced);
    d->replaced = rc == 0 ? user_hold(common) : NULL;
    if (rc == 0) {
        pthread_mutex_lock(&d->lock);
        if (changed != NULL && users_put(directory_common(d), changed) != 0)
            rc = error_set(error, LOOM_E_NOMEM, "no memory for a password");
        was = d->builtin;
        d->builtin = builtin;
        builtin = was;
        directory_publish(d);
    }
    pthread_mutex_unlock(&d->edit_lock);
    user_drop(builtin);
    user_drop(changed);
    return rc;
}

/* ---- [users] --------------------------------------------------------------------------------- */

static int declare_entry(const struct ini_entry *entry, unsigned options, struct user **ret,
                         struct error *error)
{
    const struct user_rules rules = {slice_of_text(entry->key), .options = options,
                                     .born = DIRECTORY_OWN_BORN, .is_quiet = true};

    return user_declare(&rules, slice_of_text(entry->value), ret, error);
}

int directory_check_entry(const struct ini_entry *entry, struct error *error)
{
    struct user *user = NULL;
    int rc = declare_entry(entry, RIGHTS_ANY_NAME, &user, error);

    user_drop(user);
    return rc;
}

static int read_own(const struct directory *d, const struct ini *sources, struct users *ret,
                    struct error *error)
{
    int rc = 0;

    for (const struct ini_entry *at = sources->entries;
         rc == 0 && at < sources->entries + sources->n; at++) {
        struct user *user = NULL;

        if (strcmp(at->section, "users") != 0 || ini_find(sources, "users", at->key) != at)
            continue;
        rc = declare_entry(at, directory_options(d), &user, error);
        if (rc == 0 && users_put(ret, user) != 0) rc = error_set(error, LOOM_E_NOMEM, "no memory");
        if (rc != 0) option_wrap(error, at->place, at->section, at->key, "***");
        user_drop(user);
    }
    return rc;
}

static bool is_the_same(const struct user *a, const struct user *b)
{
    return a->born == b->born && slice_equal(a->line, b->line);
}

/* audit_local_changes() records in the audit log how a reload (SIGHUP) has changed [users]. */
static void report_own(const struct directory *d, const struct users *were)
{
    const struct audit_event event = {AUDIT_USER, .outcome = AUDIT_DONE};

    for (uint32_t i = 0; i < d->own.n; i++) {
        struct slice name = user_name(d->own.all[i]);
        struct user *was = users_find(were, name);

        if (was == NULL || !is_the_same(was, d->own.all[i]))
            audit_report(d->server, &event, "[users] %.*s is %s", (int)name.bytes, name.at,
                         was == NULL ? "new" : "changed");
    }
    for (uint32_t i = 0; i < were->n; i++) {
        struct slice name = user_name(were->all[i]);

        if (users_find(&d->own, name) == NULL)
            audit_report(d->server, &event, "[users] %.*s is gone", (int)name.bytes, name.at);
    }
}

int directory_set_own(struct directory *d, const struct ini *sources, struct error *error)
{
    struct users own = {0};
    int rc = sources->n > 0 ? read_own(d, sources, &own, error) : 0;

    pthread_mutex_lock(&d->edit_lock);
    const struct user *user = users_find(&own, USER_DEFAULT);

    /* Removing the local default user makes the shared default user active. */
    if (user == NULL && users_find(&d->own, USER_DEFAULT) != NULL)
        user = users_find(directory_common(d), USER_DEFAULT);
    if (rc == 0) rc = directory_check_open(d, user, error);
    if (rc == 0) {
        pthread_mutex_lock(&d->lock);
        users_swap(&d->own, &own);
        directory_publish(d);
        /* Only reloads are audited, not the initial load. */
        if (sources != config_sources(d->server->config)) report_own(d, &own);
    }
    pthread_mutex_unlock(&d->edit_lock);
    users_free(&own);
    return rc;
}

/* ---- startup and shutdown -------------------------------------------------------------------- */

int directory_open(struct directory *d, struct server *server, struct error *error)
{
    const struct config *config = server->config;

    d->server = server;
    d->is_exposed = config_is_remote(config->server.bind) && !config->server.allow_open;
    int rc = with_password(d, NULL, &d->builtin, error);

    if (rc == 0) rc = directory_set_own(d, config_sources(config), error);
    if (rc != 0 || *d->path == '\0') return rc;
    rc = users_load(&(struct users_file){d->path, directory_options(d), &d->kept, .own = &d->own},
                    &d->filed, error);
    if (rc == 0) rc = directory_check_open(d, users_find(&d->filed, USER_DEFAULT), error);
    pthread_mutex_lock(&d->lock);
    directory_publish(d);
    return rc;
}

void directory_close(struct directory *d)
{
    users_free(&d->own);
    users_free(&d->filed);
    users_free(&d->kept);
    user_drop(d->builtin);
    user_drop(d->replaced);
    d->builtin = d->replaced = NULL;
}
