/* This file implements the ACL command. Subcommands that modify users or the ACL file are passed to
 * the update queue (update_queue.c). */

#include "core/base/random.h"
#include "core/command/call.h"
#include "core/server/cmd_defs.h"
#include "plugins/internal/acl/acl.h"
#include "plugins/internal/acl/renames.h"

#define GENPASS_BITS 256
#define GENPASS_BITS_MAX 4096

static struct user_table *user_table_of(const struct call *call)
{
    return &acl_of(server_of(call))->user_table;
}

/* ---- subcommands that modify users ----------------------------------------------------------- */

static void submit_update(struct call *call, enum acl_update_kind kind)
{
    size_t bytes = 0;

    for (uint32_t i = 0; i < call->argc; i++) bytes += call->argv[i].len + 1;
    if (bytes > 2 * USER_LINE_MAX)
        call_error(call, "ACL command too long: the limit is %u bytes", 2 * USER_LINE_MAX);
    else if (kind >= ACL_UPDATE_LOAD && *user_table_of(call)->path == '\0')
        call_error(call, "This instance is not configured to use an ACL file. Set acl.file in the "
                         "configuration.");
    else update_queue_submit(call, kind);
}

static void run_setuser(struct call *call) { submit_update(call, ACL_UPDATE_SETUSER); }
static void run_deluser(struct call *call) { submit_update(call, ACL_UPDATE_DELUSER); }
static void run_load(struct call *call) { submit_update(call, ACL_UPDATE_LOAD); }
static void run_save(struct call *call) { submit_update(call, ACL_UPDATE_SAVE); }

/* ---- read-only subcommands ------------------------------------------------------------------- */

static void run_whoami(struct call *call)
{
    reply_text(call->reply, login_name(conn_of(call->session)));
}

static void reply_users(struct call *call, bool with_rules)
{
    struct users users = {0};
    int rc = user_table_list(user_table_of(call), &users);

    if (rc != 0) call_failed(call, rc);
    else reply_array(call->reply, users.n);
    for (uint32_t i = 0; rc == 0 && i < users.n; i++) {
        struct loom_slice line = users.all[i]->line;

        if (!with_rules) {
            reply_text(call->reply, users.all[i]->name);
            continue;
        }
        reply_head_only(call->reply, '$', 5 + line.len);
        reply_raw(call->reply, "user ", 5);
        reply_raw(call->reply, line.data, line.len);
        reply_raw(call->reply, "\r\n", 2);
    }
    users_free(&users);
}

static void run_users(struct call *call) { reply_users(call, false); }
static void run_list(struct call *call) { reply_users(call, true); }

/* reply_part() writes one name and value of a map reply. write() formats the value, using `text` as
 * a scratch buffer. */
static void reply_part(struct reply *reply, const char *name, const struct selector *selector,
                       void (*write)(const struct selector *selector, struct text *to),
                       struct text *text)
{
    text->used = 0;
    write(selector, text);
    reply_text(reply, name);
    reply_bulk(reply, text->at, text->used);
}

static void reply_selector(struct reply *reply, const struct selector *selector, struct text *text)
{
    reply_part(reply, "commands", selector, selector_write_commands, text);
    reply_part(reply, "keys", selector, selector_write_keys, text);
    reply_part(reply, "channels", selector, selector_write_channels, text);
}

static void run_getuser(struct call *call)
{
    struct user *user = user_table_find(user_table_of(call), call->argv[2], NULL);
    struct reply *reply = call->reply;
    size_t before = reply->bytes;
    struct text text = {0};

    if (user == NULL) {
        reply_null(reply);
        return;
    }
    reply_map(reply, 7);
    reply_text(reply, "flags");
    reply_set(reply, 2u + user->needs_no_password);
    reply_text(reply, user->is_on ? "on" : "off");
    if (user->needs_no_password) reply_text(reply, "nopass");
    reply_text(reply, user->skips_sanitizing ? "skip-sanitize-payload" : "sanitize-payload");
    reply_text(reply, "passwords");
    reply_array(reply, user->n_hashes);
    for (uint32_t i = 0; i < user->n_hashes; i++)
        reply_bulk(reply, user_hash_at(user, i).data, LOGIN_HASH_BYTES);
    reply_selector(reply, user->permissions->selectors, &text);
    reply_text(reply, "selectors");
    reply_array(reply, user->permissions->n_selectors - 1);
    for (uint32_t i = 1; i < user->permissions->n_selectors; i++) {
        reply_map(reply, 4);
        reply_selector(reply, &user->permissions->selectors[i], &text);
        reply_part(reply, "databases", &user->permissions->selectors[i], selector_write_dbs, &text);
    }
    /* Unlike in Valkey 9.1, "databases" comes last, because node-redis finds "selectors" by its
     * position in the reply. */
    reply_part(reply, "databases", user->permissions->selectors, selector_write_dbs, &text);
    if (text.failed) {
        reply_rewind(reply, before);
        call_failed(call, LOOM_E_NOMEM);
    }
    text_free(&text);
    user_drop(user);
}

static void run_dryrun(struct call *call)
{
    struct user *user = user_table_find(user_table_of(call), call->argv[2], NULL);
    const struct loom_slice *argv = call->argv + 3;
    const struct command *def = renames_find(argv[0]);
    uint32_t argc = call->argc - 3;
    char text[REFUSAL_TEXT_BYTES];
    struct refusal refusal;

    if (def != NULL && def->children != NULL && argc > 1) def = command_child(def, argv[1]);
    if (user == NULL) call_error(call, "User '%.*s' not found", CMD_SHOWN(call->argv[2], 128));
    else if (def == NULL) call_error(call, "Command '%.*s' not found", CMD_SHOWN(argv[0], 128));
    else if (!command_takes(def, argc))
        call_error(call, "wrong number of arguments for '%s' command", def->name);
    else if (permissions_allow(user->permissions, def, argc, argv, call->session->db, &refusal))
        reply_ok(call->reply);
    else if (refusal.kind == REFUSED_TIMEOUT)
        call_error(call, "%s", refusal_text(&refusal, user->permissions, true, text));
    else reply_text(call->reply, refusal_text(&refusal, user->permissions, true, text));
    user_drop(user);
}

static uint64_t reply_category_commands(struct reply *reply, const struct command *def,
                                        enum category category)
{
    uint64_t n = category_bits(def) >> category & 1;

    if (n > 0) reply_text(reply, def->name);
    for (const struct command *child = def->children; child != NULL && child->name != NULL; child++)
        n += reply_category_commands(reply, child, category);
    return n;
}

static void run_cat(struct call *call)
{
    enum category category = call->argc == 3 ? category_find(call->argv[2]) : 0;

    if (call->argc > 3) {
        call_bad_subcommand(call, "ACL");
    } else if (call->argc == 2) {
        size_t header_offset = reply_later(call->reply);

        for (; category_name(category) != NULL; category++)
            reply_text(call->reply, category_name(category));
        reply_array_at(call->reply, header_offset, category);
    } else if (category == CATEGORIES) {
        call_error(call, "Unknown category '%.*s'", CMD_SHOWN(call->argv[2], 128));
    } else {
        size_t header_offset = reply_later(call->reply);
        uint64_t n = 0;

        for (size_t i = 0; i < command_count(); i++)
            n += reply_category_commands(call->reply, command_at(i), category);
        reply_array_at(call->reply, header_offset, n);
    }
}

static void run_log(struct call *call)
{
    struct denials *denials = &acl_of(server_of(call))->denials;
    int64_t n = 10;

    if (call->argc > 3) {
        call_bad_subcommand(call, "ACL");
    } else if (call->argc == 3 && slice_is(call->argv[2], "reset")) {
        denials_clear(denials);
        reply_ok(call->reply);
    } else if (call->argc == 2 || call_i64(call, 2, &n)) {
        denials_reply(denials, n, call->reply);
    }
}

static void run_genpass(struct call *call)
{
    unsigned char digits[GENPASS_BITS_MAX / 4];
    int64_t bits = GENPASS_BITS;

    if (call->argc > 3) {
        call_bad_subcommand(call, "ACL");
        return;
    }
    if (call->argc == 3 && !call_i64(call, 2, &bits)) return;
    if (bits <= 0 || bits > GENPASS_BITS_MAX) {
        call_error(call,
                   "ACL GENPASS argument must be the number of bits for the output password, a "
                   "positive number up to %d",
                   GENPASS_BITS_MAX);
        return;
    }
    size_t n = (size_t)(bits + 3) / 4;

    random_entropy(digits, n);
    for (size_t i = 0; i < n; i++) digits[i] = (unsigned char)"0123456789abcdef"[digits[i] & 15];
    reply_bulk(call->reply, digits, n);
}

/* ---- command table --------------------------------------------------------------------------- */

#define SUBCOMMAND(name_, run_, arity_, flags_, syntax_, summary_)                                 \
    CMD_DEF("acl|" name_, run_, arity_, COMMAND_NO_SCRIPT | (flags_), "server", "6.0.0", syntax_,  \
            summary_)
#define INSPECT_FLAGS (COMMAND_ADMIN | COMMAND_LOADING)
#define UPDATE_FLAGS (COMMAND_ADMIN | COMMAND_NO_MULTI)

static const struct command acl_subcommands[] = {
    SUBCOMMAND("cat", run_cat, -2, COMMAND_LOADING, "[category]",
               "Lists the ACL categories, or the commands in one category."),
    SUBCOMMAND("deluser", run_deluser, -3, UPDATE_FLAGS, "username [username ...]",
               "Deletes users and closes their connections on every node."),
    SUBCOMMAND("dryrun", run_dryrun, -4, INSPECT_FLAGS | COMMAND_NO_SLOWLOG,
               "username command [arg [arg ...]]",
               "Checks whether a user may run a command, without running it."),
    SUBCOMMAND("genpass", run_genpass, -2, COMMAND_LOADING, "[bits]", "Returns a random password."),
    SUBCOMMAND("getuser", run_getuser, 3, INSPECT_FLAGS, "username",
               "Returns the ACL rules of a user."),
    SUBCOMMAND("help", cmd_help, 2, COMMAND_LOADING, "", "Lists the subcommands."),
    SUBCOMMAND("list", run_list, 2, INSPECT_FLAGS, "",
               "Lists all users and their rules in the format of an ACL file."),
    SUBCOMMAND("load", run_load, 2, UPDATE_FLAGS, "",
               "Replaces the users on every node with the users in this node's ACL file."),
    SUBCOMMAND("log", run_log, -2, INSPECT_FLAGS, "[count | RESET]",
               "Lists the commands and logins that this node recently denied."),
    SUBCOMMAND("save", run_save, 2, UPDATE_FLAGS, "", "Saves the users to this node's ACL file."),
    SUBCOMMAND("setuser", run_setuser, -3, UPDATE_FLAGS | COMMAND_NO_SLOWLOG,
               "username [rule [rule ...]]",
               "Creates or modifies a user, and replies when the update is active on every node."),
    SUBCOMMAND("users", run_users, 2, INSPECT_FLAGS, "", "Lists the names of all users."),
    SUBCOMMAND("whoami", run_whoami, 2, COMMAND_LOADING, "",
               "Returns the user name of the current connection."),
    CMD_END,
};

const struct command command_defs_acl[] = {
    CMD_CONTAINER("acl", acl_subcommands, "server", "6.0.0",
                  "Manages users and their permissions."),
    CMD_END,
};

#undef SUBCOMMAND
