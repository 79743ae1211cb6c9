/* unknown.c - see unknown.h. */
#include "core/command/unknown.h"

#include <stdio.h>

void unknown_reply_command(struct call *call)
{
    char with[160];
    size_t n = 0;

    with[0] = '\0';
    for (uint32_t i = 1; i < call->argc && n < 128; i++) {
        int room = (int)(128 - n), bytes = (int)call->argv[i].bytes;

        n += (size_t)snprintf(with + n, sizeof with - n, "'%.*s' ", bytes < room ? bytes : room,
                              call->argv[i].at);
    }
    call_error(call, "unknown command '%.*s', with args beginning with: %s",
               (int)(call->argv[0].bytes < 128 ? call->argv[0].bytes : 128), call->argv[0].at,
               with);
}

void unknown_reply_child(struct call *call)
{
    const char *name = call->command->name;
    char upper[32];
    size_t n = 0;

    for (; n < sizeof upper - 1 && name[n] != '\0'; n++)
        upper[n] = (char)(name[n] >= 'a' && name[n] <= 'z' ? name[n] - 32 : name[n]);
    upper[n] = '\0';
    call_error(call, "unknown subcommand '%.*s'. Try %s HELP.",
               (int)(call->argv[1].bytes < 128 ? call->argv[1].bytes : 128), call->argv[1].at,
               upper);
}
