/* subcommand.c - see subcommand.h. */
#include "modules/streams/subcommand.h"

#include <stdarg.h>
#include <stdio.h>
#include <string.h>

int stream_group_of_subcommand(struct stream *s, struct group *ret)
{
    const struct loom_span *argv = s->call->argv;
    if (stream_group_find(s, argv[3], ret)) return 0;
    return loom_reply_error(s->call, "NOGROUP No such consumer group '%.*s' for key name '%.*s'",
                            QUOTED(argv[3]), QUOTED(argv[2]));
}

int stream_subcommand_error(struct loom_call *call, const char *command)
{
    return loom_reply_error(
        call, "ERR unknown subcommand or wrong number of arguments for '%.*s'. Try %s HELP.",
        QUOTED(call->argv[1]), command);
}

static void LOOM_PRINTF(2, 3) reply_line(struct loom_call *call, const char *format, ...)
{
    char line[160];
    va_list arguments;
    va_start(arguments, format);
    vsnprintf(line, sizeof line, format, arguments);
    va_end(arguments);
    loom_reply_status(call, line, strlen(line));
}

void stream_subcommand_help(struct loom_call *call, const char *command,
                            const struct loom_command *rows)
{
    size_t place = loom_reply_later(call), n = 1;
    reply_line(call, "%s <subcommand> [<arg> [value] [opt] ...]. Subcommands are:", command);
    for (; rows->name; rows++, n += 2) {
        char name[32] = "";
        const char *lower = strchr(rows->name, '|') + 1;
        for (size_t i = 0; lower[i] && i + 1 < sizeof name; i++) name[i] = lower[i] - 'a' + 'A';
        reply_line(call, "%s%s%s", name, *rows->syntax ? " " : "", rows->syntax);
        reply_line(call, "    %s", rows->summary);
    }
    loom_reply_end(call, place, LOOM_ARRAY, n);
}
