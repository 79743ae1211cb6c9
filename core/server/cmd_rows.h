/* cmd_rows.h - how the modules write the rows of their commands. */
#ifndef CORE_SERVER_CMD_ROWS_H
#define CORE_SERVER_CMD_ROWS_H

#include "core/base/text.h"
#include "core/command/command.h"

/* A command whose first argument chooses one of its children. */
#define CMD_CONTAINER(name_, children_, group_, since_, ...)                                       \
    {.name = name_,                                                                                \
     .run = cmd_help,                                                                              \
     .arity = -2,                                                                                  \
     .flags = COMMAND_SUBCOMMANDS,                                                                 \
     .group = group_,                                                                              \
     .since = since_,                                                                              \
     .syntax = "",                                                                                 \
     .summary = __VA_ARGS__,                                                                       \
     .children = children_}
#define CMD_END {.name = NULL}

/* text_reply - as a verbatim string, or an error when memory ran out; frees the text. */
static inline void text_reply(struct call *call, struct text *text)
{
    if (text->failed) call_failed(call, LOOM_E_NOMEM);
    else reply_verbatim(call->reply, "txt", text_bytes(text));
    text_free(text);
}

#endif
