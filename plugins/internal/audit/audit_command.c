/* This file reports administrative commands to the audit log before they run.
 *
 * The table below lists how many arguments of each command are recorded. An unlisted command with
 * the flag COMMAND_ADMIN is recorded by its name alone, because an argument may be a secret. */
#include "plugins/internal/audit/audit_command.h"

#include <stdio.h>
#include <string.h>

#include "core/server/audit.h"
#include "core/server/conn.h"
#include "plugins/internal/common/command_properties.h"

/* Maximum number of bytes that are recorded of one argument. */
#define ARG_BYTES_MAX 100u
#define ALL UINT8_MAX
/* Marks commands that are not recorded, mostly read-only commands that monitoring tools call
 * constantly. */
#define UNRECORDED AUDIT_KINDS

static const struct audit_policy {
    /* A name that ends in '|' matches all subcommands. The first matching entry applies. */
    const char *name;
    enum audit_kind kind;
    uint8_t n_shown; /* Number of arguments after the command name that are recorded. */
} policies[] = {
    {"acl|getuser", UNRECORDED, 0},
    {"acl|list", UNRECORDED, 0},
    {"acl|users", UNRECORDED, 0},
    {"acl|dryrun", UNRECORDED, 0},
    {"acl|log", AUDIT_COMMAND, 1},
    {"acl|setuser", AUDIT_USER, 1},
    {"acl|deluser", AUDIT_USER, ALL},
    {"acl|", AUDIT_USER, 0},
    {"client|list", UNRECORDED, 0},
    {"client|no-evict", UNRECORDED, 0},
    {"client|", AUDIT_COMMAND, ALL},
    {"config|get", UNRECORDED, 0},
    {"config|", AUDIT_CONFIG, 0}, /* server.c reports each changed setting as a separate event. */
    {"function|delete", AUDIT_COMMAND, 1},
    {"function|flush", AUDIT_COMMAND, 0},
    {"function|load", AUDIT_COMMAND, 0},
    {"function|restore", AUDIT_COMMAND, 0},
    {"script|flush", AUDIT_COMMAND, 0},
    {"hotkeys|get", UNRECORDED, 0},
    {"latency|reset", AUDIT_COMMAND, 0},
    {"latency|", UNRECORDED, 0},
    {"slowlog|reset", AUDIT_COMMAND, 0},
    {"slowlog|", UNRECORDED, 0},
    {"module|list", UNRECORDED, 0},
    {"plugin|load", AUDIT_PLUGIN, 1},
    {"plugin|swap", AUDIT_PLUGIN, 2},
    {"plugin|info", UNRECORDED, 0},
    {"plugin|list", UNRECORDED, 0},
    {"loom.backup|begin", UNRECORDED, 0}, /* This command reports its own audit event. */
    {"loom.backup|read", UNRECORDED, 0},
    {"loom.backup|", AUDIT_BACKUP, ALL},
    {"save", AUDIT_BACKUP, 0},
    {"bgsave", AUDIT_BACKUP, 0},
    {"bgrewriteaof", AUDIT_BACKUP, 0},
    {"migrate", AUDIT_COMMAND, 2},
    {"loom.advisor|report", UNRECORDED, 0},
    {"loom.advisor|show", UNRECORDED, 0},
    {"loom.advisor|traceread", UNRECORDED, 0},
    {"loom.apply|limits", UNRECORDED, 0},
    {"loom.apply|result", UNRECORDED, 0},
    {"loom.apply|", AUDIT_CONFIG, 0},
    {"loom.history", UNRECORDED, 0},
    {"loom.cluster|status", UNRECORDED, 0},
    {"loom.cluster|members", UNRECORDED, 0},
    {"loom.cluster|check", UNRECORDED, 0},
    {"loom.cluster|", AUDIT_MEMBER, ALL},
    {"shutdown", AUDIT_NODE, ALL},
};

static struct audit_policy policy_of(const struct command *command)
{
    const char *child = strchr(command->name, '|');

    if (child != NULL && strcmp(child, "|help") == 0)
        return (struct audit_policy){.kind = UNRECORDED};
    if (command_is_flush(command)) return (struct audit_policy){.kind = AUDIT_COMMAND};
    if (command->shape == SHAPE_TWO_DBS)
        return (struct audit_policy){.kind = AUDIT_COMMAND, .n_shown = ALL};
    for (size_t i = 0; i < sizeof policies / sizeof *policies; i++) {
        size_t n = strlen(policies[i].name);

        if (strncmp(command->name, policies[i].name, n) == 0 &&
            (command->name[n] == '\0' || command->name[n - 1] == '|'))
            return policies[i];
    }
    return (struct audit_policy){.kind =
                                     command->flags & COMMAND_ADMIN ? AUDIT_COMMAND : UNRECORDED};
}

/* is_ordinary() returns true for commands that applications routinely use, such as SCRIPT FLUSH. */
static bool is_ordinary(const struct command *command)
{
    return !(command->flags & COMMAND_ADMIN) && strcmp(command->group, "scripting") == 0;
}

static void describe_call(const struct call *call, uint32_t n_shown, char ret[AUDIT_MESSAGE_BYTES])
{
    uint32_t first = strchr(call->command->name, '|') != NULL ? 2 : 1;
    int n = snprintf(ret, AUDIT_MESSAGE_BYTES, "%s%s",
                     session_in_multi(call->session) ? "in MULTI: " : "", call->command->name);

    for (uint32_t i = first; i < call->argc && i - first < n_shown && n < AUDIT_MESSAGE_BYTES;
         i++) {
        size_t bytes = call->argv[i].len < ARG_BYTES_MAX ? call->argv[i].len : ARG_BYTES_MAX;

        n += snprintf(ret + n, AUDIT_MESSAGE_BYTES - (size_t)n, " %.*s", (int)bytes,
                      call->argv[i].data);
    }
    if (command_is_flush(call->command) && call->command->shape != SHAPE_ALL_DBS)
        snprintf(ret + n, AUDIT_MESSAGE_BYTES - (size_t)n, " of database %u", call->session->db);
}

static bool audit_command_admit(struct call *call, bool is_retry)
{
    struct server *server = server_of(call);
    struct audit_policy policy = policy_of(call->command);
    struct audit_event event = {policy.kind, AUDIT_ACCEPTED, .session = call->session,
                                .is_ordinary = is_ordinary(call->command)};
    char description[AUDIT_MESSAGE_BYTES];

    if (is_retry || policy.kind == UNRECORDED) return true;
    describe_call(call, policy.n_shown, description);
    if (audit_report(server, &event, "%s", description)) return true;
    reply_error(call->reply, AUDIT_REFUSAL);
    return false;
}

/* Only the error code is recorded, because the rest of the message may repeat a secret argument. */
static void audit_command_failed(const struct call *call, const struct command_outcome *outcome)
{
    const struct loom_slice error = outcome->error;
    struct audit_event event = {policy_of(call->command).kind, AUDIT_FAILED,
                                .session = call->session,
                                .is_ordinary = is_ordinary(call->command)};
    int n = 0;

    while ((size_t)n < error.len && n < 24 && error.data[n] >= 'A' && error.data[n] <= 'Z') n++;
    if (!call->session->authenticated)
        event = (struct audit_event){AUDIT_ACCESS, AUDIT_DENIED, .session = call->session};
    if (event.kind != UNRECORDED)
        audit_report(server_of(call), &event, "%s: %.*s", call->command->name, n, error.data);
}

const struct command_filter audit_filter = {
    .selects = FILTER_ADMINISTRATIVE, .before = audit_command_admit, .after = audit_command_failed};
