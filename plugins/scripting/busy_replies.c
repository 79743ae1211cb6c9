/* This file decides how other clients are answered while a long-running script blocks their I/O
 * thread. */
#include "core/command/transaction.h"
#include "plugins/scripting/busy_conns.h"
#include "plugins/scripting/scripting.h"

/* answer_while_busy() replies to one command and returns true, or returns false to leave it for
 * later. Commands that change the connection's state, such as SELECT and WATCH, must wait, because
 * the commands that follow depend on them. If a command in MULTI gets -BUSY, the whole transaction
 * is aborted. */
static bool answer_while_busy(struct call *call)
{
    const struct command *def = call->command;
    bool is_function;

    if (!busy_is_overdue(&is_function)) return false;
    if (session_in_multi(call->session) && strcmp(def->name, "exec") == 0) {
        reply_error(call->reply, "EXECABORT Transaction discarded because of: " BUSY_ERROR,
                    is_function ? "FUNCTION" : "SCRIPT");
        /* This is safe, because the client watches no keys. Removing watches would lock
         * partitions. */
        transaction_free(call->session);
    } else if (strcmp(def->name, "function|stats") == 0) {
        if (session_in_multi(call->session)) return false;
        function_stats_local(call);
    } else if (def->run == busy_kill || strcmp(def->name, "multi") == 0) {
        if (session_in_multi(call->session)) return false;
        def->run(call);
    } else if ((def->flags & (COMMAND_READ | COMMAND_WRITE)) || strcmp(def->name, "ping") == 0) {
        busy_reply(call->reply, is_function);
        transaction_mark_aborted(call->session);
    } else {
        return false;
    }
    return true;
}

void scripting_on_busy(struct loop *loop)
{
    if (busy_is_overdue(&(bool){false})) busy_conns_serve(loop, answer_while_busy);
}
