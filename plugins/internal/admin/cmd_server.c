/* This file implements TIME, LOLWUT, SHUTDOWN and MODULE, and defines the server commands. */

#include "core/base/clock.h"
#include "core/base/text.h"
#include "core/server/cmd_defs.h"
#include "plugins/internal/admin/admin.h"
#include "plugins/internal/admin/introspect.h"
#include "plugins/internal/common/command_helpers.h"
#include "plugins/internal/common/reply_helpers.h"
#include "plugins/internal/wal/dump_api.h"

static void run_time(struct call *call)
{
    uint64_t us = clock_unix_us();

    reply_array(call->reply, 2);
    reply_bulk_int(call->reply, (int64_t)(us / 1000000));
    reply_bulk_int(call->reply, (int64_t)(us % 1000000));
}

static void run_lolwut(struct call *call)
{
    struct text text = {0};

    text_add(&text, "LoomCache ver. %s, as Redis ver. %s\n", LOOM_VERSION, SERVER_REDIS_VERSION);
    text_reply(call, &text);
}

/* ---- SHUTDOWN -------------------------------------------------------------------------------- */

/* On success there is no reply. The connection closes, as Redis clients expect. */
static void run_shutdown(struct call *call)
{
    bool save = false, no_save = false, cancel = false, force = false, unknown = false;
    const struct dump_service *dumps = dump_service_of(server_of(call));

    for (uint32_t i = 1; i < call->argc; i++) {
        if (slice_is(call->argv[i], "save")) save = true;
        else if (slice_is(call->argv[i], "nosave")) no_save = true;
        else if (slice_is(call->argv[i], "abort")) cancel = true;
        else if (slice_is(call->argv[i], "force")) force = true;
        else unknown |= !slice_is(call->argv[i], "now");
    }
    if (unknown || (save && no_save) || (cancel && call->argc > 2)) {
        call_syntax_error(call);
        return;
    }
    if (cancel) {
        call_error(call, "No shutdown in progress.");
        return;
    }
    if (dumps != NULL && dumps->shut_down(call, save - no_save, force)) return;
    if (save && dumps == NULL && server_of(call)->wal_node == NULL) {
        call_error(call, "SHUTDOWN SAVE failed: persistence is off (server.persistence_enabled)");
        return;
    }
    STORE_RELAXED(server_of(call)->stop_save, save - no_save);
    server_stop(server_of(call), "SHUTDOWN command");
    call->session->close_after_reply = true;
}

/* ---- MODULE ---------------------------------------------------------------------------------- */

/* module_at() returns the name of the module that begins at the command i, or NULL. The commands of
 * one plugin are adjacent in the command table. */
static const char *module_at(size_t i, int64_t *ret_version)
{
    const struct command *command = command_at(i);
    const struct loom_command_ops *ops = command->api_ops;
    const char *name = introspect_module(command);

    if (name == NULL || (i > 0 && command_at(i - 1)->api_ops == ops)) return NULL;
    *ret_version = ops->module_version != 0 ? (int64_t)ops->module_version
                                            : epoch_set_at(command->set)->newest;
    return name;
}

static void run_modules(struct call *call)
{
    struct reply *reply = call->reply;
    size_t header_at = reply_later(reply), n = 0;
    int64_t version;

    for (size_t i = 0; i < command_count(); i++) {
        const char *name = module_at(i, &version);

        if (name == NULL) continue;
        reply_map(reply, 4);
        reply_pair_text(reply, "name", name);
        reply_pair_int(reply, "ver", version);
        reply_pair_text(reply, "path", "");
        reply_text(reply, "args");
        reply_array(reply, 0);
        n++;
    }
    reply_array_at(reply, header_at, n);
}

void admin_report_modules(struct statistics_reader *reader)
{
    int64_t version;

    for (size_t i = 0; reader->info != NULL && i < command_count(); i++) {
        const char *name = module_at(i, &version);

        if (name != NULL)
            statistics_line(reader,
                            "module:name=%s,ver=%lld,api=1,filters=0,usedby=[],using=[],options=[]",
                            name, (long long)version);
    }
}

static const struct command module_subcommands[] = {
    CMD_DEF("module|help", cmd_help, 2, COMMAND_LOADING, "server", "5.0.0", "",
            "Lists the subcommands."),
    CMD_DEF("module|list", run_modules, 2, COMMAND_ADMIN, "server", "4.0.0", "",
            "Lists the command plugins that clients see as modules. See also PLUGIN LIST."),
    CMD_END,
};

/* ---- the table ------------------------------------------------------------------------------- */

#define DEFINE(name, run, arity, flags, since, syntax, ...)                                        \
    CMD_DEF(name, run, arity, flags, "server", since, syntax, __VA_ARGS__)
#define ADMIN COMMAND_ADMIN
#define LOADING COMMAND_LOADING
#define FAST (COMMAND_FAST | COMMAND_LOADING)

const struct command server_commands[] = {
    DEFINE("time", run_time, 1, FAST | COMMAND_REPORTS, "2.6.0", "",
           "Returns the Unix time as seconds and microseconds."),
    DEFINE("lolwut", run_lolwut, -1, COMMAND_FAST, "5.0.0", "[VERSION version]",
           "Returns the version.", .acl.categories = LOOM_CATEGORY_READ),
    DEFINE("shutdown", run_shutdown, -1, ADMIN | LOADING | COMMAND_NO_MULTI, "1.0.0",
           "[NOSAVE | SAVE] [NOW] [FORCE] [ABORT]",
           "Shuts the node down gracefully. SAVE takes a snapshot or writes a dump first."),
    CMD_CONTAINER("config", config_subcommands, "server", "2.0.0",
                  "A container for commands that read and change settings."),
    DEFINE("loom.config", origins_run, -1, ADMIN | LOADING | COMMAND_NO_MULTI, "1.0.0", "[LOCAL]",
           "Returns the settings of every node, or of this node, with their scope, their origin "
           "and any pending change.",
           .acl.redis_commands = "config|get"),
    CMD_CONTAINER("loom.apply", apply_subcommands, "server", "1.0.0",
                  "A container for commands that change the configuration of every member."),
    CMD_CONTAINER("debug", debug_subcommands, "server", "1.0.0",
                  "A container for commands that test suites use.",
                  .acl.categories = LOOM_CATEGORY_ADMIN | LOOM_CATEGORY_DANGEROUS),
    CMD_CONTAINER("module", module_subcommands, "server", "4.0.0",
                  "A container for compatibility. Redis modules are not supported; see PLUGIN."),
    CMD_CONTAINER("plugin", plugin_subcommands, "server", "1.0.0",
                  "A container for commands that inspect, load and swap plugins."),
    CMD_END,
};

#undef DEFINE
