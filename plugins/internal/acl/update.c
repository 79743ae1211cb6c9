/* This file computes the effect of ACL SETUSER, DELUSER, LOAD and SAVE on the shared users
 * (user_table.h), and sends their replies. */
#include <stdio.h>
#include <string.h>

#include "core/base/mem.h"
#include "core/base/mem_limit.h"
#include "core/server/audit.h"
#include "core/server/conn_requests.h"
#include "plugins/internal/acl/acl.h"

#define FIRST_ARG 2u
#define PARSED_PER_TEXT_BYTE 16u /* Short rules take this much more memory once they are parsed. */

struct acl_update *acl_update_new(const struct call *call, enum acl_update_kind kind)
{
    struct conn *conn = conn_of(call->session);
    uint32_t n = call->argc - FIRST_ARG;
    size_t bytes = sizeof(struct acl_update) + n * sizeof(struct loom_slice);

    for (uint32_t i = 0; i < n; i++) bytes += call->argv[FIRST_ARG + i].len;
    struct acl_update *update = mem_zalloc(MEM_CONN, bytes);

    if (update == NULL) return NULL;
    update->kind = kind;
    update->loop = conn->loop;
    update->bytes = bytes;
    snprintf(update->user, sizeof update->user, "%s", login_name(conn));
    conn_peer(conn, update->from, sizeof update->from);
    for (char *at = (char *)(update->args + n); update->n_args < n; update->n_args++) {
        struct loom_slice word = call->argv[FIRST_ARG + update->n_args];

        if (word.len > 0) memcpy(at, word.data, word.len);
        update->args[update->n_args] = slice_of(at, word.len);
        at += word.len;
    }
    return update;
}

void acl_update_free(struct acl_update *update)
{
    if (update != NULL) explicit_bzero(update, update->bytes);
    mem_free(MEM_CONN, update);
}

/* ---- computing the new users ----------------------------------------------------------------- */

static int check_not_local(const struct user_table *table, struct loom_slice name,
                           struct error *error)
{
    if (slice_equal(name, USER_DEFAULT) && user_table_has_local_password(table))
        return error_set(
            error, LOOM_E_INVALID,
            "User 'default' is defined by server.requirepass of this member and cannot "
            "be changed by a command: edit the configuration of every node");
    if (users_find(&table->local, name) == NULL) return 0;
    return error_set(error, LOOM_E_INVALID,
                     "User '%.*s' is defined in [users] of this node's configuration and cannot be "
                     "changed by a command: edit the configuration file",
                     CMD_SHOWN(name, USER_NAME_MAX));
}

static int make_setuser(struct acl_update *update, const struct user_table *table,
                        uint64_t created_version, struct users *users)
{
    const struct user_rules rules = {update->args[0], update->args + 1, update->n_args - 1,
                                     user_table_options(table), .created_version = created_version};
    const struct user *old = users_find(users, rules.name);
    struct user *user = NULL;
    int rc = check_not_local(table, rules.name, &update->error);

    if (old == NULL && slice_equal(rules.name, USER_DEFAULT)) old = table->builtin;
    if (rc == 0) rc = user_apply_rules(old, &rules, &user, &update->error);
    if (rc == 0) rc = users_put(users, user);
    user_drop(user);
    return rc;
}

static int make_deluser(struct acl_update *update, const struct user_table *table,
                        struct users *users)
{
    update->n_deleted = 0;
    for (uint32_t i = 0; i < update->n_args; i++) {
        if (slice_equal(update->args[i], USER_DEFAULT))
            return error_set(&update->error, LOOM_E_INVALID,
                             "The 'default' user cannot be removed");
        if (check_not_local(table, update->args[i], &update->error) != 0) return LOOM_E_INVALID;
        update->n_deleted += users_remove(users, update->args[i]);
    }
    return 0;
}

/* make_save() writes the ACL file. It omits users that a user in [users] overrides, because the
 * next start would reject a file with such duplicates. */
static int make_save(struct acl_update *update, const struct user_table *table,
                     const struct users *users)
{
    struct users saved = {0};
    /* As in Redis, the file preserves a password from CONFIG SET, because CONFIG REWRITE may be
     * unavailable. The configured password is left out, so that it can still be replaced. */
    bool saves_builtin = table->is_stored_in_config && LOAD_RELAXED(table->has_client_password);
    int rc = saves_builtin ? users_put(&saved, table->builtin) : 0;

    if (rc == 0) rc = users_put_all(&saved, users);
    for (uint32_t i = 0; i < table->local.n; i++)
        users_remove(&saved, user_name(table->local.all[i]));
    if (rc == 0) rc = users_save(&saved, table->path, &update->error);
    users_free(&saved);
    return rc;
}

static int make_users(struct acl_update *update, struct user_table *table, uint64_t created_version,
                      struct users *ret)
{
    const struct users *shared = user_table_shared(table);

    if (update->kind == ACL_UPDATE_LOAD)
        return users_load(&(struct users_file){table->path, user_table_options(table), shared,
                                               &table->local, created_version},
                          ret, &update->error);
    if (users_put_all(ret, shared) != 0) return LOOM_E_NOMEM;
    if (update->kind == ACL_UPDATE_SETUSER)
        return make_setuser(update, table, created_version, ret);
    if (update->kind == ACL_UPDATE_DELUSER) return make_deluser(update, table, ret);
    return make_save(update, table, ret);
}

bool acl_update_compute(struct acl_update *update, struct user_table *table,
                        uint64_t created_version, struct text *ret, bool *ret_differs)
{
    const struct user *old_default = users_find(user_table_shared(table), USER_DEFAULT);
    struct error *error = &update->error;
    struct users users = {0};
    struct text old = {0};
    int rc = make_users(update, table, created_version, &users);
    const struct user *new_default = users_find(&users, USER_DEFAULT);

    if (rc == 0 && new_default != NULL && new_default != old_default)
        rc = check_not_local(table, USER_DEFAULT, error);
    if (rc == 0 && new_default != old_default)
        rc = user_table_check_open(table, new_default, error);
    users_write(&users, ret);
    users_write(user_table_shared(table), &old);
    *ret_differs = !slice_equal(text_bytes(&old), text_bytes(ret));
    if (rc == 0 && (ret->failed || old.failed)) rc = LOOM_E_NOMEM;
    /* The allocator never refuses the memory of users, because every node must apply them. */
    if (rc == 0 && ret->used > USER_LINE_MAX && ret->used > old.used &&
        !mem_is_available(PARSED_PER_TEXT_BYTE * ret->used))
        rc = LOOM_E_NOMEM;
    if (rc == 0 && ret->used > USERS_TEXT_MAX && ret->used > old.used)
        rc = error_set(
            error, LOOM_E_LIMIT,
            "ACL size limit exceeded: the rules of all users together can be at most %u bytes",
            USERS_TEXT_MAX);
    users_free(&users);
    text_free(&old);
    if (rc == LOOM_E_NOMEM) {
        error_set(error, rc, REQUEST_NO_MEMORY);
    } else if (rc != 0) {
        const struct error cause = *error;

        error_set(error, rc, "ERR %.440s%s", cause.text,
                  update->kind == ACL_UPDATE_LOAD ? "; no user was changed" : "");
    }
    return rc == 0;
}

/* ---- replying -------------------------------------------------------------------------------- */

/* acl_update_audit() records the update in the audit log. It logs user names but never rules. It
 * logs no names for a failed update, because an invalid name may be a misplaced password. */
static void acl_update_audit(const struct acl_update *update, struct server *server)
{
    static const char *const names[] = {"SETUSER", "DELUSER", "LOAD", "SAVE"};
    const struct audit_event event = {AUDIT_USER,
                                      update->error.code == 0 ? AUDIT_DONE : AUDIT_FAILED,
                                      .user = slice_of_text(update->user), .from = update->from};
    uint32_t n = update->error.code != 0              ? 0
                 : update->kind == ACL_UPDATE_SETUSER ? 1
                                                      : update->n_args;
    char user_names[AUDIT_MESSAGE_BYTES] = "";
    size_t used = 0;

    for (uint32_t i = 0; i < n && used < sizeof user_names; i++)
        used += (size_t)snprintf(user_names + used, sizeof user_names - used, " %.*s",
                                 CMD_SHOWN(update->args[i], USER_NAME_MAX));
    audit_report(server, &event, "ACL %s%s", names[update->kind], user_names);
}

static void acl_update_reply(struct loop *loop, void *arg)
{
    struct acl_update *update = arg;
    struct reply reply = {0};

    reply_begin(&reply, 2, 0);
    if (update->error.code != 0) reply_error(&reply, "%s", update->error.text);
    else if (update->kind == ACL_UPDATE_DELUSER) reply_int(&reply, update->n_deleted);
    else reply_ok(&reply);
    acl_update_audit(update, loop->server);
    requests_answer(update->request, loop, &reply);
    acl_update_free(update);
}

bool acl_update_finish(struct acl_update *update)
{
    return loop_post(update->loop, acl_update_reply, update) == 0;
}
