/* This header checks a client's command before it is authorized. The check is inline, because every
 * command passes it.
 * Thread: the connection's loop. */
#ifndef CORE_COMMAND_VALIDATE_H
#define CORE_COMMAND_VALIDATE_H

#include "core/command/call.h"
#include "core/command/execute.h"

/* validate_call() resolves a subcommand, and returns true if the call may run or be queued.
 * Otherwise, it writes an error reply and returns false. */
static inline bool validate_call(struct call *call)
{
    const struct command *command = call->command;

    if (command == NULL) return call_unknown(call);
    if (command->flags & COMMAND_SUBCOMMANDS && call->argc > 1) {
        const struct command *child = command_child(command, call->argv[1]);

        if (child == NULL) return call_unknown(call);
        call->command = command = child;
    }
    if (!command_takes(command, call->argc)) {
        call_wrong_args(call);
        return false;
    }
    if (!call->session->authenticated && !(command->flags & COMMAND_NO_AUTH)) {
        reply_error(call->reply, "NOAUTH Authentication required.");
        filters_report_error(call, slice_of("NOAUTH", 6));
        return false;
    }
    if (__builtin_expect(session_is_resp2_subscriber(call->session), 0) &&
        !(command->flags & COMMAND_SUBSCRIBED))
        return call_error(call, "Can't execute '%s': only %s are allowed in this context",
                          command->name, call->executor->subscriber_commands);
    if (__builtin_expect(LOAD_RELAXED(call->executor->loading), 0) &&
        !(command->flags & COMMAND_LOADING)) {
        reply_error(call->reply, "LOADING LoomCache is loading the dataset in memory");
        return false;
    }
    return true;
}

/* key_fits() returns false, after writing an error reply, if the name is too long for a key. */
static inline bool key_fits(struct call *call, struct loom_slice name)
{
    if (__builtin_expect(name.len <= STORE_KEY_MAX, 1)) return true;
    return call_error(call, "key is too long: %zu bytes, the limit is %u", name.len, STORE_KEY_MAX);
}

#endif
