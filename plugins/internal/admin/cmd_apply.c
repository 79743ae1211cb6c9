/* This file implements LOOM.APPLY, for `loomctl reload` and `loomctl config set` (see apply.h).
 *
 * As with CONFIG SET of a cluster-wide setting, only this node checks the client's permissions.
 * Each member applies its own server.admin_socket_only and server.enable_protected_configs, and
 * writes its own audit log. */
#include "core/base/random.h"
#include "core/command/broadcast.h"
#include "core/config/config_table.h"
#include "core/server/audit.h"
#include "core/server/cmd_defs.h"
#include "core/server/login.h"
#include "core/server/survey.h"
#include "plugins/common/pack.h"
#include "plugins/internal/acl/permissions.h"
#include "plugins/internal/admin/admin.h"
#include "plugins/internal/common/reply_helpers.h"
#include "plugins/internal/common/reply_texts.h"

static const char *const apply_results[APPLY_RESULTS] = {
    "applied", "waiting",  "needs a restart", "refused",          "running",
    "unknown", "harmless", "evicts here",     "evicts everywhere"};

thread_local enum client_route apply_asking_route;

/* ---- questions and replies ------------------------------------------------------------------- */

bool apply_question_parse(struct loom_slice bytes, struct apply_question *ret)
{
    if (!slice_take(&bytes, APPLY_FORMAT)) return false;
    struct unpack u = unpack_of(bytes);
    struct loom_slice *const texts[] = {&ret->sender, &ret->address, &ret->user, &ret->name};

    ret->action = unpack_u8(&u);
    ret->id = unpack_u64(&u);
    ret->is_socket_only = unpack_u8(&u);
    if (u.bad || ret->action >= APPLY_ACTIONS) return false;
    ret->value = unpack_rest(&u);
    for (size_t i = 0; i < sizeof texts / sizeof *texts; i++) {
        if (ret->value.len == 0 || memchr(ret->value.data, '\0', ret->value.len) == NULL)
            return false;
        *texts[i] = slice_cut(&ret->value, '\0');
    }
    return true;
}

static void reply_member(struct reply *reply, const char *node, const char *result,
                         struct loom_slice messages)
{
    reply_map(reply, 3);
    reply_pair_text(reply, "node", node);
    reply_pair_text(reply, "result", result);
    reply_text(reply, "messages");
    size_t header_at = reply_later(reply), n = 0;

    for (; messages.len > 0; n++) {
        struct loom_slice message = slice_cut(&messages, '\0');

        reply_bulk(reply, message.data, message.len);
    }
    reply_array_at(reply, header_at, n);
}

static void reply_members(struct call *call, const struct survey *survey)
{
    struct server *server = server_of(call);
    struct apply_question question = {0};

    apply_question_parse(survey->question, &question);
    /* Such a node cannot know whether it has asked every member. */
    bool lacks_members = question.action != APPLY_LIMITS && server->cluster != NULL &&
                         !server->broadcast->is_formed(server->cluster);

    reply_map(call->reply, 2);
    reply_pair_int(call->reply, "id", (int64_t)question.id);
    reply_text(call->reply, "members");
    reply_array(call->reply, survey->n_answers + lacks_members);
    for (const struct survey_answer *a = survey->answers; a < survey->answers + survey->n_answers;
         a++) {
        struct loom_slice rest = a->bytes;
        const char *node = *a->node != '\0' ? a->node : server->config->node.id;

        if (a->failure == NULL && slice_take(&rest, APPLY_FORMAT) && rest.len > 0 &&
            (uint8_t)*rest.data < APPLY_RESULTS)
            reply_member(call->reply, node, apply_results[(uint8_t)*rest.data],
                         slice_of(rest.data + 1, rest.len - 1));
        else
            reply_member(call->reply, node, "unreachable",
                         slice_of_text(a->failure != NULL ? a->failure : "unsupported"));
    }
    if (lacks_members)
        reply_member(call->reply, "(other members)", "unreachable",
                     slice_of_text("this node has not joined a cluster yet"));
}

/* ask_members() sends the question. `pair` may be NULL. */
static void ask_members(struct call *call, enum apply_action action, uint64_t id,
                        const struct config_pair *pair, bool is_local)
{
    struct config *config = server_of(call)->config;
    struct conn *conn = conn_of(call->session);
    struct text question = {0};
    char head[10], from[64];

    le_put(le_put(le_put(head, action, 1), id, 8), admin_socket_is_exclusive(config), 1);
    conn_peer(conn, from, sizeof from);
    text_add(&question, APPLY_FORMAT);
    text_add_bytes(&question, head, sizeof head);
    text_add(&question, "%s%c%s%c%.200s%c", config->node.id, '\0', from, '\0', login_name(conn),
             '\0');
    if (pair != NULL) text_add_bytes(&question, pair->name.data, pair->name.len);
    text_add_bytes(&question, "", 1);
    if (pair != NULL && pair->value.len > 0)
        text_add_bytes(&question, pair->value.data, pair->value.len);
    apply_asking_route = protection_route_of(call);
    if (question.failed) call_failed(call, LOOM_E_NOMEM);
    else survey_run(call, &admin_module, text_bytes(&question), is_local, reply_members);
    apply_asking_route = ROUTE_REMOTE;
    text_free(&question);
}

static uint64_t new_job_id(void)
{
    uint64_t id;

    random_entropy(&id, sizeof id);
    return id >> 1 | 1; /* It is a positive number in the reply. */
}

/* ---- the subcommands ------------------------------------------------------------------------- */

static void run_apply_reload(struct call *call)
{
    ask_members(call, APPLY_RELOAD, new_job_id(), NULL, false);
}

static void run_apply_result(struct call *call)
{
    uint64_t id;

    if (!bytes_to_u64(call->argv[2], &id) || id > INT64_MAX) call_syntax_error(call);
    else ask_members(call, APPLY_RESULT, id, NULL, false);
}

/* The permission to reload the members, which +loom.apply gives, must not allow any change. */
static bool may_config_set(struct call *call)
{
    const struct loom_slice argv[] = {{"config", 6}, {"set", 3}, call->argv[2], call->argv[3]};

    if (call->session->permissions == NULL ||
        permissions_allow(call->session->permissions, command_resolve(4, argv), 4, argv,
                          call->session->db, &(struct refusal){0}))
        return true;
    audit_report(server_of(call),
                 &(struct audit_event){AUDIT_ACCESS, AUDIT_DENIED, .session = call->session},
                 "%s: needs the permission for config|set", call->command->name);
    reply_error(call->reply, "NOPERM '%s' needs the permission to run 'config|set' too",
                call->command->name);
    return false;
}

/* A name that this node lacks is refused, because it cannot tell whether the value is a secret. */
static void run_apply_set(struct call *call)
{
    struct config *config = server_of(call)->config;
    struct config_pair pair = {call->argv[2], call->argv[3], false};
    struct own_setting own[2];

    if (!may_config_set(call)) return;
    config_pair_translate(call, &pair, own);
    config_lock(config);
    const struct config_key *key = apply_find_setting(config, pair.name);
    bool is_agreed = key != NULL && config_needs_agreement(config, key);
    bool is_secret = key != NULL && key->def.secret && config_is_clustered(config);

    config_unlock(config);
    if (key == NULL) call_error(call, "Unknown option '%.*s'", CMD_SHOWN(pair.name, 128));
    else if (is_agreed) call_error(call, REPLY_CLUSTER_WIDE "change it with CONFIG SET");
    else if (is_secret)
        call_error(call,
                   "a secret is not sent to other members. Edit their files, and reload them");
    else if (pair.value.len >= OPTION_TEXT_MAX)
        call_error(call, "the value is longer than %d bytes", OPTION_TEXT_MAX - 1);
    else ask_members(call, APPLY_SET, new_job_id(), &pair, false);
}

static void run_apply_limits(struct call *call)
{
    struct config *config = server_of(call)->config;
    bool is_local = slice_is(call->argv[2], "local");
    struct own_setting own[2];

    if ((call->argc != 3 && call->argc != 5) || (!is_local && !slice_is(call->argv[2], "all"))) {
        call_syntax_error(call);
        return;
    }
    if (call->argc == 3) {
        ask_members(call, APPLY_LIMITS, 0, NULL, is_local);
        return;
    }
    struct config_pair pair = {call->argv[3], call->argv[4], false};

    config_pair_translate(call, &pair, own);
    config_lock(config);
    const struct config_key *key = apply_find_setting(config, pair.name);
    bool is_limit = key != NULL && apply_is_limit(key) && pair.value.len < OPTION_TEXT_MAX;

    config_unlock(config);
    /* The value of any other setting may be a secret, and stays on this node. */
    if (!is_limit) pair = (struct config_pair){slice_of_text("-"), slice_of("", 0), false};
    ask_members(call, APPLY_LIMITS, 0, &pair, is_local || !is_limit);
}

#define SUBCOMMAND(name, run, arity, syntax, ...)                                                  \
    CMD_DEF("loom.apply|" name, run, arity,                                                        \
            COMMAND_ADMIN | COMMAND_LOADING | COMMAND_NO_MULTI | COMMAND_NO_SCRIPT |               \
                COMMAND_NO_SLOWLOG,                                                                \
            "server", "1.0.0", syntax, __VA_ARGS__)

const struct command apply_subcommands[] = {
    CMD_DEF("loom.apply|help", cmd_help, 2, COMMAND_LOADING, "server", "1.0.0", "",
            "Lists the subcommands."),
    SUBCOMMAND("limits", run_apply_limits, -3, "<ALL | LOCAL> [parameter value]",
               "Returns the limits that a value, or else a reload, would lower on each member.",
               .acl.redis_commands = "config|get"),
    SUBCOMMAND("reload", run_apply_reload, 2, "",
               "Makes every member reload its configuration, and returns the ID of the change.",
               .acl.redis_commands = "config|set acl|load"),
    SUBCOMMAND("result", run_apply_result, 3, "id", "Returns each member's result of a change.",
               .acl.redis_commands = "config|get"),
    SUBCOMMAND("set", run_apply_set, 4, "parameter value",
               "Makes every member change a local setting, and returns the ID of the change.",
               .acl.redis_commands = "config|set"),
    CMD_END,
};

#undef SUBCOMMAND
