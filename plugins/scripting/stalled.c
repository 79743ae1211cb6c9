/* stalled.c - what other clients are answered while a script keeps their thread. */
#include "core/command/transaction.h"
#include "plugins/scripting/conn_stalled.h"
#include "plugins/scripting/scripting.h"

/* stalled_answer - what changes a connection (SELECT, WATCH) waits: the commands behind it must not
 * run without it.  A transaction that has been refused a command runs none. */
static bool stalled_answer(struct call *call)
{
    const struct command *row = call->command;
    bool is_function;

    if (!busy_is_overdue(&is_function)) return false;
    if (session_in_multi(call->session) && strcmp(row->name, "exec") == 0) {
        reply_error(call->reply, "EXECABORT Transaction discarded because of: " BUSY_ERROR,
                    is_function ? "FUNCTION" : "SCRIPT");
        transaction_free(call->session); /* it has no watches, which would lock partitions */
    } else if (row->run == busy_kill || strcmp(row->name, "function|stats") == 0 ||
               strcmp(row->name, "multi") == 0) {
        if (session_in_multi(call->session)) return false;
        row->run(call);
    } else if ((row->flags & (COMMAND_READ | COMMAND_WRITE)) || strcmp(row->name, "ping") == 0) {
        busy_reply(call->reply, is_function);
        transaction_spoil(call->session);
    } else {
        return false;
    }
    return true;
}

void scripting_stalled(struct loop *loop)
{
    if (busy_is_overdue(&(bool){false})) stalled_serve(loop, stalled_answer);
}
