/* This file implements COMMAND, with which clients discover the commands, their arguments and their
 * key positions. */
#include "plugins/admin/introspect.h"

#include <string.h>

#include "core/base/glob.h"
#include "plugins/acl/category.h"

static void run_command(struct call *call)
{
    reply_array(call->reply, command_count());
    for (size_t i = 0; i < command_count(); i++) introspect_reply_row(call->reply, command_at(i));
}

static void run_count(struct call *call) { reply_int(call->reply, (int64_t)command_count()); }

/* find_by_name() finds a command, or a subcommand if the name has the form "config|get". */
static const struct command *row_of(struct slice name)
{
    const char *bar = name.bytes != 0 ? memchr(name.at, '|', name.bytes) : NULL;
    const struct command *row;
    size_t bytes;

    if (bar == NULL) return command_find(name);
    bytes = (size_t)(bar - name.at);
    row = command_find(slice_of(name.at, bytes));
    return row ? command_child(row, slice_of(bar + 1, name.bytes - bytes - 1)) : NULL;
}

static void run_command_info(struct call *call)
{
    if (call->argc == 2) {
        run_command(call);
        return;
    }
    reply_array(call->reply, call->argc - 2);
    for (uint32_t i = 2; i < call->argc; i++) {
        const struct command *row = row_of(call->argv[i]);
        if (row != NULL) introspect_reply_row(call->reply, row);
        else reply_null(call->reply);
    }
}

static void run_docs(struct call *call)
{
    size_t place = reply_later(call->reply), n = 0;

    for (; call->argc == 2 && n < command_count(); n++)
        introspect_reply_docs(call->reply, command_at(n));
    for (uint32_t i = 2; i < call->argc; i++) {
        const struct command *row = row_of(call->argv[i]);
        if (row != NULL) introspect_reply_docs(call->reply, row);
        n += row != NULL;
    }
    reply_map_at(call->reply, place, n);
}

/* ---- LIST ------------------------------------------------------------------------------------ */

#define ROW_NAME_MAX_BYTES 128

/* list_names() writes the names of a command and its subcommands that pass the call's filter, and
 * returns their number. */
static uint64_t list_row(struct call *call, struct glob *glob, const struct command *row)
{
    uint64_t n = 1;

    if (glob != NULL) n = glob_match(glob, slice_of(row->name, strlen(row->name)));
    else if (call->argc > 2) /* No command belongs to a Redis module. */
        n = slice_is(call->argv[3], "aclcat") &&
            (category_bits(row) >> category_find(call->argv[4]) & 1);
    if (n > 0) reply_text(call->reply, row->name);
    for (size_t i = 0; i < introspect_n_children(row); i++)
        n += list_row(call, glob, &row->children[i]);
    return n;
}

static void run_command_list(struct call *call)
{
    bool filtered = call->argc == 5 && slice_is(call->argv[2], "filterby");
    struct slice by = filtered ? call->argv[3] : slice_of("", 0);
    struct glob *glob = NULL;
    size_t place;
    uint64_t n = 0;

    if (slice_is(by, "pattern")) {
        glob = glob_compile(call->argv[4], ROW_NAME_MAX_BYTES, true);
        if (glob == NULL) {
            call_failed(call, LOOM_E_NOMEM);
            return;
        }
    } else if (call->argc != 2 && !slice_is(by, "module") && !slice_is(by, "aclcat")) {
        call_syntax_error(call);
        return;
    }
    place = reply_later(call->reply);
    for (size_t i = 0; i < command_count(); i++) n += list_row(call, glob, command_at(i));
    glob_free(glob);
    reply_array_at(call->reply, place, n);
}

/* ---- GETKEYS --------------------------------------------------------------------------------- */

/* keys_of() finds the command that begins at argument 2, and its keys. It returns NULL after it
 * replies with an error. */
static const struct command *keys_of(struct call *call, struct key_places *ret)
{
    const struct command *row = command_find(call->argv[2]);
    uint32_t argc = call->argc - 2;

    if (row != NULL && row->children != NULL && argc > 1) row = command_child(row, call->argv[3]);
    if (row == NULL) {
        call_error(call, "Invalid command specified");
    } else if (row->first_key <= 0) {
        call_error(call, "The command has no key arguments");
    } else if (!command_takes(row, argc)) {
        call_error(call, "Invalid number of arguments specified for command");
    } else if (!command_key_places(row, argc, call->argv + 2, ret) ||
               (ret->n == 0 && command_is_of_type(row))) {
        call_error(call, "Invalid arguments specified for command");
    } else {
        return row;
    }
    return NULL;
}

static void reply_keys(struct call *call, bool with_flags)
{
    struct key_places places;
    const struct command *row = keys_of(call, &places);

    if (row == NULL) return;
    reply_array(call->reply, places.n);
    for (uint32_t i = 0; i < places.n; i++) {
        uint32_t at = 2 + key_places_at(&places, i);

        if (with_flags) reply_array(call->reply, 2);
        reply_bulk(call->reply, call->argv[at].at, call->argv[at].bytes);
        if (with_flags) introspect_reply_access(call->reply, row);
    }
}

static void run_getkeys(struct call *call) { reply_keys(call, false); }
static void run_getkeysandflags(struct call *call) { reply_keys(call, true); }

#define ROW(name_, run_, arity_, since_, syntax_, summary_)                                        \
    CMD_ROW("command|" name_, run_, arity_, COMMAND_LOADING, "server", since_, syntax_, summary_,  \
            .acl.categories = LOOM_CATEGORY_CONNECTION)

static const struct command children[] = {
    ROW("count", run_count, 2, "2.8.13", "", "Returns how many commands there are."),
    ROW("docs", run_docs, -2, "7.0.0", "[command-name [command-name ...]]",
        "Returns what is documented about commands."),
    ROW("getkeys", run_getkeys, -4, "2.8.13", "command [arg [arg ...]]",
        "Returns the keys in a command."),
    ROW("getkeysandflags", run_getkeysandflags, -4, "7.0.0", "command [arg [arg ...]]",
        "Returns the keys in a command and what they are used for."),
    ROW("help", cmd_help, 2, "5.0.0", "", "Returns a text about the subcommands."),
    ROW("info", run_command_info, -2, "2.8.13", "[command-name [command-name ...]]",
        "Returns the details of some or all commands."),
    ROW("list", run_command_list, -2, "7.0.0",
        "[FILTERBY <MODULE module-name | ACLCAT category | PATTERN pattern>]",
        "Returns the names of commands."),
    {0},
};

const struct command command_rows_introspect[] = {
    CMD_ROW("command", run_command, -1, COMMAND_LOADING | COMMAND_SUBCOMMANDS, "server", "2.8.13",
            "", "Returns the details of all commands.", .children = children,
            .acl.categories = LOOM_CATEGORY_CONNECTION),
    {0},
};
