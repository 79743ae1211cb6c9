/* This file implements COMMAND, with which clients discover the commands, their arguments and their
 * key positions. */
#include "plugins/internal/admin/introspect.h"

#include <string.h>

#include "core/command/unit.h"
#include "plugins/common/glob.h"
#include "plugins/internal/acl/category.h"
#include "plugins/internal/acl/renames.h"

#define COMMAND_WORK_BYTES 65536u /* This is charged for describing one command. */

/* As in Redis, a renamed command is listed under its original name, and a disabled one is not. */
static size_t count_listed(void)
{
    size_t n = 0;

    for (size_t i = 0; i < command_count(); i++) n += !renames_disable(command_at(i));
    return n;
}

static void run_command(struct call *call)
{
    reply_array(call->reply, count_listed());
    for (size_t i = 0; i < command_count(); i++)
        if (!renames_disable(command_at(i))) introspect_reply_command(call->reply, command_at(i));
}

static void run_count(struct call *call) { reply_int(call->reply, (int64_t)count_listed()); }

/* find_by_name() finds a command, or a subcommand if the name has the form "config|get". */
static const struct command *find_by_name(struct loom_slice name)
{
    struct loom_slice child = name, parent = slice_cut(&child, '|');
    const struct command *command = renames_find(parent);

    return command != NULL && parent.len < name.len ? command_child(command, child) : command;
}

static void run_command_info(struct call *call)
{
    if (call->argc == 2) {
        run_command(call);
        return;
    }
    reply_array(call->reply, call->argc - 2);
    for (uint32_t i = 2; i < call->argc && !unit_charge(COMMAND_WORK_BYTES); i++) {
        const struct command *command = find_by_name(call->argv[i]);
        if (command != NULL) introspect_reply_command(call->reply, command);
        else reply_null(call->reply);
    }
}

static void run_docs(struct call *call)
{
    size_t header_at = reply_later(call->reply), n = call->argc == 2 ? count_listed() : 0;

    for (size_t i = 0; call->argc == 2 && i < command_count(); i++)
        if (!renames_disable(command_at(i))) introspect_reply_docs(call->reply, command_at(i));
    for (uint32_t i = 2; i < call->argc && !unit_charge(COMMAND_WORK_BYTES); i++) {
        const struct command *command = find_by_name(call->argv[i]);
        if (command != NULL) introspect_reply_docs(call->reply, command);
        n += command != NULL;
    }
    reply_map_at(call->reply, header_at, n);
}

/* ---- LIST ------------------------------------------------------------------------------------ */

#define COMMAND_NAME_MAX_BYTES 128

const char *introspect_module(const struct command *command)
{
    const struct loom_command_ops *ops = command->api_ops;

    if (ops != NULL && ops->module_name != NULL) return ops->module_name;
    return command->set != EPOCH_OWN_SET ? epoch_set_at(command->set)->name : NULL;
}

/* list_names() writes the names of a command and its subcommands that pass the call's filter, and
 * returns their number. */
static uint64_t list_names(struct call *call, struct glob *glob, const struct command *command)
{
    const char *module = introspect_module(command);
    uint64_t n = 1;

    if (glob != NULL) n = glob_match(glob, slice_of(command->name, strlen(command->name)));
    else if (call->argc > 2 && slice_is(call->argv[3], "aclcat"))
        n = category_bits(command) >> category_find(call->argv[4]) & 1;
    else if (call->argc > 2) n = module != NULL && slice_is(call->argv[4], module);
    if (n > 0) reply_text(call->reply, command->name);
    for (size_t i = 0; i < introspect_n_children(command); i++)
        n += list_names(call, glob, &command->children[i]);
    return n;
}

static void run_command_list(struct call *call)
{
    bool filtered = call->argc == 5 && slice_is(call->argv[2], "filterby");
    struct loom_slice by = filtered ? call->argv[3] : slice_of("", 0);
    struct glob *glob = NULL;
    size_t header_at;
    uint64_t n = 0;

    if (slice_is(by, "pattern")) {
        glob = glob_compile(call->argv[4], COMMAND_NAME_MAX_BYTES, true);
        if (glob == NULL) {
            call_failed(call, LOOM_E_NOMEM);
            return;
        }
    } else if (call->argc != 2 && !slice_is(by, "module") && !slice_is(by, "aclcat")) {
        call_syntax_error(call);
        return;
    }
    header_at = reply_later(call->reply);
    for (size_t i = 0; i < command_count(); i++)
        if (!renames_disable(command_at(i))) n += list_names(call, glob, command_at(i));
    glob_free(glob);
    reply_array_at(call->reply, header_at, n);
}

/* ---- GETKEYS --------------------------------------------------------------------------------- */

static void run_getkeys(struct call *call) { introspect_reply_keys(call, false); }
static void run_getkeysandflags(struct call *call) { introspect_reply_keys(call, true); }

#define SUBCOMMAND(name_, run_, arity_, since_, syntax_, summary_)                                 \
    CMD_DEF("command|" name_, run_, arity_, COMMAND_LOADING, "server", since_, syntax_, summary_,  \
            .acl.categories = LOOM_CATEGORY_CONNECTION)

static const struct command children[] = {
    SUBCOMMAND("count", run_count, 2, "2.8.13", "", "Returns the number of commands."),
    SUBCOMMAND("docs", run_docs, -2, "7.0.0", "[command-name [command-name ...]]",
               "Returns the documentation of commands."),
    SUBCOMMAND("getkeys", run_getkeys, -3, "2.8.13", "command [arg [arg ...]]",
               "Returns the keys in the given command line."),
    SUBCOMMAND("getkeysandflags", run_getkeysandflags, -3, "7.0.0", "command [arg [arg ...]]",
               "Returns the keys in the given command line, with their access flags."),
    SUBCOMMAND("help", cmd_help, 2, "5.0.0", "", "Lists the subcommands."),
    SUBCOMMAND("info", run_command_info, -2, "2.8.13", "[command-name [command-name ...]]",
               "Returns the details of some or all commands."),
    SUBCOMMAND("list", run_command_list, -2, "7.0.0",
               "[FILTERBY <MODULE module-name | ACLCAT category | PATTERN pattern>]",
               "Returns the names of commands."),
    {0},
};

const struct command introspect_commands[] = {
    CMD_DEF("command", run_command, -1, COMMAND_LOADING | COMMAND_SUBCOMMANDS, "server", "2.8.13",
            "", "Returns the details of all commands.", .children = children,
            .acl.categories = LOOM_CATEGORY_CONNECTION),
    {0},
};

#undef SUBCOMMAND
