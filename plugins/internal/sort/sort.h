/* This header declares the commands SORT and SORT_RO. */
#ifndef PLUGINS_INTERNAL_SORT_SORT_H
#define PLUGINS_INTERNAL_SORT_SORT_H

#include "core/command/command.h"

extern const struct command sort_commands[];

#endif
