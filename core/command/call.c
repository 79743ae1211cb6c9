/* call.c - what run functions have in common: arguments read, errors written.
 *
 * The words of an error are part of the protocol: clients and their test suites match them, so
 * they are Redis', to the letter. */
#include "core/command/call.h"

#include <stdarg.h>
#include <stdio.h>

#include "core/command/execute.h"

void call_error(struct call *call, const char *format, ...)
{
    char text[512];
    va_list args;

    va_start(args, format);
    vsnprintf(text, sizeof text, format, args);
    va_end(args);
    reply_error(call->reply, "ERR %s", text);
}

void call_wrong_args(struct call *call)
{
    call_error(call, "wrong number of arguments for '%s' command", call->command->name);
}

void call_bad_subcommand(struct call *call, const char *command)
{
    struct slice name = call->argv[1];

    call_error(call, "unknown subcommand or wrong number of arguments for '%.*s'. Try %s HELP.",
               (int)(name.bytes < 128 ? name.bytes : 128), name.at, command);
}

void call_syntax_error(struct call *call) { call_error(call, "syntax error"); }

void call_failed(struct call *call, int code)
{
    switch (code) {
    case LOOM_E_NOSPACE:
        reply_error(call->reply, "OOM command not allowed when used memory > 'maxmemory'.");
        return;
    case LOOM_E_NOMEM:
        if (call->executor != NULL) call->executor->n_nomem++;
        reply_error(call->reply, "OOM the machine has no memory left for this command");
        return;
    case LOOM_E_IO: reply_error(call->reply, CALL_IOERR); return;
    case LOOM_E_LIMIT:
        call_error(call, "string exceeds maximum allowed size (proto-max-bulk-len)");
        return;
    default: call_error(call, "%s", error_name(code)); return;
    }
}

bool call_i64(struct call *call, uint32_t arg, int64_t *ret)
{
    if (bytes_to_i64(call->argv[arg], ret)) return true;
    call_error(call, "value is not an integer or out of range");
    return false;
}

bool call_timeout(struct call *call, uint32_t arg, int64_t *ret)
{
    const char *error = NULL;

    if (!bytes_to_i64(call->argv[arg], ret)) error = "not an integer or out of range";
    else if (*ret < 0) error = "negative";
    else if (*ret > INT64_MAX - (int64_t)call->now_ms) error = "out of range";
    if (error != NULL) call_error(call, "timeout is %s", error);
    return error == NULL;
}

#define SPARE_MIN_BYTES (1u << 20)

struct loom_blob *call_spare_blob(const struct call *call, uint32_t arg)
{
    struct loom_blob *blob = call->blobs != NULL && call->applying ? call->blobs[arg] : NULL;

    if (blob == NULL || blob->bytes < SPARE_MIN_BYTES || call->keys[0].partition->dry_run != NULL)
        return NULL;
    return __atomic_load_n(&blob->refs, __ATOMIC_ACQUIRE) == 1 ? blob : NULL;
}
