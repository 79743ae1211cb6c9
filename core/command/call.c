/* This file implements the helpers that command functions use to parse arguments and write error
 * replies.
 *
 * Clients and their test suites match on error texts, so these texts are exactly the same as in
 * Redis. */
#include "core/command/call.h"

#include <stdarg.h>
#include <stdio.h>

#include "core/base/mem_limit.h"
#include "core/command/pending_reply.h"
#include "core/store/pool.h"

#define OVER_LIMIT "OOM command not allowed when used memory > "

bool call_error(const struct call *call, const char *format, ...)
{
    char text[512];
    va_list args;

    va_start(args, format);
    vsnprintf(text, sizeof text, format, args);
    va_end(args);
    reply_error(call->reply, "ERR %s", text);
    return false;
}

void call_wrong_args(struct call *call)
{
    call_error(call, "wrong number of arguments for '%s' command", call->command->name);
}

void call_bad_subcommand(struct call *call, const char *command)
{
    call_error(call, "unknown subcommand or wrong number of arguments for '%.*s'. Try %s HELP.",
               CMD_SHOWN(call->argv[1], 128), command);
}

bool call_syntax_error(struct call *call) { return call_error(call, "syntax error"); }

static void call_failed_for_memory(const struct call *call)
{
    bool was_refusable = mem_set_refusable(false);

    reply_error(call->reply, REQUEST_NO_MEMORY);
    mem_set_refusable(was_refusable);
    if (call->executor == NULL) return;
    call->executor->n_nomem++;
    if (effects_are_recorded()) effects_fail_for_memory(effects_current);
}

const char *call_over_limit_text(const struct store *store, uint8_t db)
{
    if (!pool_evicts(store_pool(store, db))) return OVER_LIMIT "'maxmemory'.";
    return OVER_LIMIT "'maxmemory'. The write is larger than what can be evicted. Split it, or "
                      "raise the limit, which must fit in the container";
}

bool call_failed(const struct call *call, int code)
{
    if (code == LOOM_E_NOMEM) call_failed_for_memory(call);
    else if (code == LOOM_E_NOSPACE && mem_is_full())
        reply_error(call->reply, OVER_LIMIT "'server.process_memory_max'.");
    else if (code == LOOM_E_NOSPACE)
        reply_error(call->reply, "%s", call_over_limit_text(call->store, call->session->db));
    else if (code == LOOM_E_IO) reply_error(call->reply, CALL_IOERR);
    else if (code == LOOM_E_LIMIT)
        call_error(call, "string exceeds maximum allowed size (proto-max-bulk-len)");
    else call_error(call, "%s", error_name(code));
    return false;
}

bool call_i64(struct call *call, uint32_t arg, int64_t *ret)
{
    return bytes_to_i64(call->argv[arg], ret) ||
           call_error(call, "value is not an integer or out of range");
}

bool call_may_run_again(const struct call *call)
{
    return call->may_run_again || (call->command != NULL && !session_in_multi(call->session) &&
                                   command_may_run_again(call->command));
}
