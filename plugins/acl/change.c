/* This file computes the effect of ACL SETUSER, DELUSER, LOAD and SAVE on the shared users
 * (user_table.h), and sends their replies. */
#include <stdio.h>
#include <string.h>

#include "core/base/mem.h"
#include "core/server/audit.h"
#include "core/server/cmd_rows.h"
#include "core/server/conn_requests.h"
#include "plugins/acl/acl.h"

#define FIRST_WORD 2u

struct change *change_new(const struct call *call, enum change_kind kind)
{
    struct conn *conn = conn_of(call->session);
    uint32_t n = call->argc - FIRST_WORD;
    size_t bytes = sizeof(struct change) + n * sizeof(struct slice);

    for (uint32_t i = 0; i < n; i++) bytes += call->argv[FIRST_WORD + i].bytes;
    struct change *change = mem_zalloc(MEM_CONN, bytes);

    if (change == NULL) return NULL;
    change->kind = kind;
    change->loop = conn->loop;
    change->bytes = bytes;
    snprintf(change->user, sizeof change->user, "%s", login_name(conn));
    conn_peer(conn, change->from, sizeof change->from);
    for (char *at = (char *)(change->words + n); change->n_words < n; change->n_words++) {
        struct slice word = call->argv[FIRST_WORD + change->n_words];

        if (word.bytes > 0) memcpy(at, word.at, word.bytes);
        change->words[change->n_words] = slice_of(at, word.bytes);
        at += word.bytes;
    }
    return change;
}

void change_free(struct change *change)
{
    if (change != NULL) explicit_bzero(change, change->bytes);
    mem_free(MEM_CONN, change);
}

/* ---- computing the new users ----------------------------------------------------------------- */

static int check_not_own(const struct directory *d, struct slice name, struct error *error)
{
    if (users_find(&d->own, name) == NULL) return 0;
    return error_set(
        error, LOOM_E_INVALID,
        "User '%.*s' is defined in [users] of this node's configuration: change it there",
        CMD_SHOWN(name, USER_NAME_MAX));
}

static int make_setuser(struct change *change, const struct directory *d, uint64_t born,
                        struct users *users)
{
    const struct user_rules rules = {change->words[0], change->words + 1, change->n_words - 1,
                                     directory_options(d), .born = born};
    const struct user *old = users_find(users, rules.name);
    struct user *user = NULL;
    int rc = check_not_own(d, rules.name, &change->error);

    if (old == NULL && slice_equal(rules.name, USER_DEFAULT)) old = d->builtin;
    if (rc == 0) rc = user_change(old, &rules, &user, &change->error);
    if (rc == 0) rc = users_put(users, user);
    user_drop(user);
    return rc;
}

static int make_deluser(struct change *change, const struct directory *d, struct users *users)
{
    change->n_deleted = 0;
    for (uint32_t i = 0; i < change->n_words; i++) {
        if (slice_equal(change->words[i], USER_DEFAULT))
            return error_set(&change->error, LOOM_E_INVALID,
                             "The 'default' user cannot be removed");
        if (check_not_own(d, change->words[i], &change->error) != 0) return LOOM_E_INVALID;
        change->n_deleted += users_remove(users, change->words[i]);
    }
    return 0;
}

/* make_save() writes the ACL file. It omits users that a user in [users] overrides, because the
 * next start would reject a file with such duplicates. */
static int make_save(struct change *change, const struct directory *d, const struct users *users)
{
    struct users saved = {0};
    int rc = users_put_all(&saved, users);

    for (uint32_t i = 0; i < d->own.n; i++) users_remove(&saved, user_name(d->own.all[i]));
    if (rc == 0) rc = users_save(&saved, d->path, &change->error);
    users_free(&saved);
    return rc;
}

static int make_users(struct change *change, struct directory *d, uint64_t born, struct users *ret)
{
    const struct users *common = directory_common(d);

    if (change->kind == CHANGE_LOAD)
        return users_load(
            &(struct users_file){d->path, directory_options(d), common, &d->own, born}, ret,
            &change->error);
    if (users_put_all(ret, common) != 0) return LOOM_E_NOMEM;
    if (change->kind == CHANGE_SETUSER) return make_setuser(change, d, born, ret);
    if (change->kind == CHANGE_DELUSER) return make_deluser(change, d, ret);
    return make_save(change, d, ret);
}

bool change_make(struct change *change, struct directory *d, uint64_t born, struct text *ret,
                 bool *ret_differs)
{
    const struct user *was = users_find(directory_common(d), USER_DEFAULT);
    struct error *error = &change->error;
    struct users users = {0};
    struct text old = {0};
    int rc = make_users(change, d, born, &users);
    const struct user *is = users_find(&users, USER_DEFAULT);

    if (rc == 0 && is != was) rc = directory_check_open(d, is, error);
    users_write(&users, ret);
    users_write(directory_common(d), &old);
    *ret_differs = !slice_equal(text_bytes(&old), text_bytes(ret));
    if (rc == 0 && (ret->failed || old.failed)) rc = LOOM_E_NOMEM;
    if (rc == 0 && ret->used > USERS_TEXT_MAX && ret->used > old.used)
        rc = error_set(error, LOOM_E_LIMIT, "the rules of all users are at most %u bytes",
                       USERS_TEXT_MAX);
    users_free(&users);
    text_free(&old);
    if (rc == LOOM_E_NOMEM) {
        error_set(error, rc, REQUEST_NO_MEMORY);
    } else if (rc != 0) {
        const struct error why = *error;

        error_set(error, rc, "ERR %.440s%s", why.text,
                  change->kind == CHANGE_LOAD ? "; no user was changed" : "");
    }
    return rc == 0;
}

/* ---- replying -------------------------------------------------------------------------------- */

/* acl_update_audit() records the update in the audit log. It logs user names but never rules. It
 * logs no names for a failed update, because an invalid name may be a misplaced password. */
static void change_report(const struct change *change, struct server *server)
{
    static const char *const names[] = {"SETUSER", "DELUSER", "LOAD", "SAVE"};
    const struct audit_event event = {AUDIT_USER,
                                      change->error.code == 0 ? AUDIT_DONE : AUDIT_FAILED,
                                      .user = slice_of_text(change->user), .from = change->from};
    uint32_t n = change->error.code != 0 ? 0 : change->kind == CHANGE_SETUSER ? 1 : change->n_words;
    char whom[AUDIT_WHAT_BYTES] = "";
    size_t used = 0;

    for (uint32_t i = 0; i < n && used < sizeof whom; i++)
        used += (size_t)snprintf(whom + used, sizeof whom - used, " %.*s",
                                 CMD_SHOWN(change->words[i], USER_NAME_MAX));
    audit_report(server, &event, "ACL %s%s", names[change->kind], whom);
}

static void change_answer(struct loop *loop, void *arg)
{
    struct change *change = arg;
    struct reply reply = {0};

    reply_begin(&reply, 2, 0);
    if (change->error.code != 0) reply_error(&reply, "%s", change->error.text);
    else if (change->kind == CHANGE_DELUSER) reply_int(&reply, change->n_deleted);
    else reply_ok(&reply);
    change_report(change, loop->server);
    requests_answer(change->request, loop, &reply);
    change_free(change);
}

bool change_end(struct change *change)
{
    return loop_post(change->loop, change_answer, change) == 0;
}
