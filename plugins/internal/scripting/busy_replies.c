/* This file answers other clients while a unit has exceeded server.script_busy_after. */
#include "core/command/transaction.h"
#include "plugins/internal/scripting/busy_conns.h"
#include "plugins/internal/scripting/scripting.h"

/* busy_error_for() returns the error for a command, or NULL if no slow unit is in its way. */
static const char *busy_error_for(const struct call *call)
{
    uint32_t first;

    if (command_keys(call->command, call->argc, call->argv, &first, 1) < 1)
        return unit_busy_error(NULL);
    uint16_t slot = store_slot(call->store, call->argv[first], call->session->db);

    return unit_busy_error(store_partition_of_slot(call->store, slot));
}

/* refuse_if_busy() replies -BUSY to a command that needs data, and returns true if it did. If a
 * command in MULTI gets that reply, the whole transaction is aborted. */
static bool refuse_if_busy(struct call *call)
{
    const struct command *def = call->command;
    bool needs_data =
        (def->flags & (COMMAND_READ | COMMAND_WRITE)) && !(def->flags & COMMAND_LOADING);
    const char *error = needs_data || strcmp(def->name, "ping") == 0 ? busy_error_for(call) : NULL;

    if (error == NULL) return false;
    reply_error(call->reply, "%s", error);
    transaction_mark_aborted(call->session);
    return true;
}

/* is_greeting() returns true for the commands with which a client begins a connection. In a
 * cluster, HELLO must wait, because it locks the Raft groups to find the node's role. */
static bool is_greeting(const struct call *call)
{
    const char *name = call->command->name;

    if (strcmp(name, "hello") == 0) return server_of(call)->cluster == NULL;
    return strcmp(name, "auth") == 0 || strcmp(name, "client|setinfo") == 0 ||
           strcmp(name, "client|setname") == 0;
}

/* answer_while_busy() is for a thread that is kept from its event loop. It replies to one command
 * and returns true, or returns false to leave it for later. Commands that change the connection's
 * state, such as SELECT and WATCH, must wait, because the commands that follow depend on them. */
static bool answer_while_busy(struct call *call)
{
    const struct command *def = call->command;
    const char *error = unit_busy_error(NULL);

    if (error == NULL) return false;
    if (session_in_multi(call->session) && strcmp(def->name, "exec") == 0) {
        reply_error(call->reply, "EXECABORT Transaction discarded because of: %s", error);
        /* This is safe, because the client watches no keys. Removing watches would lock
         * partitions. */
        transaction_free(call->session);
    } else if (strcmp(def->name, "function|stats") == 0) {
        if (session_in_multi(call->session)) return false;
        function_stats_local(call);
    } else if (def->run == busy_kill || strcmp(def->name, "multi") == 0 || is_greeting(call)) {
        if (session_in_multi(call->session)) return false;
        def->run(call);
    } else {
        return refuse_if_busy(call);
    }
    return true;
}

void scripting_on_busy(struct loop *loop)
{
    script_announce(loop->server);
    if (unit_busy_error(NULL) == NULL) return;
    server_enable_filter(loop->server, &busy_filter, true);
    busy_conns_serve(loop, answer_while_busy);
}

static bool scripting_on_command(struct call *call, bool is_retry)
{
    (void)is_retry;
    if (!filter_is_enabled(call, &busy_filter)) return true;
    if (unit_busy_error(NULL) == NULL) server_enable_filter(server_of(call), &busy_filter, false);
    return call->session->waiting != SESSION_CLEAR || !refuse_if_busy(call);
}

const struct command_filter busy_filter = {.before = scripting_on_command};
