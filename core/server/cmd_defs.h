/* This header has helpers that modules use to define and implement their commands. */
#ifndef CORE_SERVER_CMD_DEFS_H
#define CORE_SERVER_CMD_DEFS_H

#include "core/base/text.h"
#include "core/command/command.h"

/* CMD_CONTAINER defines a command that has subcommands, such as CONFIG. The first argument of the
 * command selects one of its children. */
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

#endif
