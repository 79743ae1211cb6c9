/* module.h - all that the server knows of a module: one table.  modules/README.md is the guide. */
#ifndef CORE_SERVER_MODULE_H
#define CORE_SERVER_MODULE_H

#include "core/command/command.h"

struct config_table;

struct module {
    const char *name;

    const struct config_table *options;    /* its settings: config_table.h; NULL: none */
    const struct command *const *commands; /* tables of rows, up to NULL */
};

/* The modules of this program, up to NULL: modules/modules.c. */
extern const struct module *const modules[];

#define MODULES_EACH(m) for (const struct module *const *at_ = modules, *m; (m = *at_); at_++)

#endif
