/* This file registers SORT and SORT_RO with the server. */
#include "core/server/module.h"

#include "plugins/internal/sort/sort.h"

const struct module sort_module = {
    .name = "sort",
    .commands = (const struct command *const[]){sort_commands, NULL},
};
