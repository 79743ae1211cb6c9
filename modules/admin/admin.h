/* admin.h - the rows of this module's commands and subcommands, file by file. */
#ifndef MODULES_ADMIN_ADMIN_H
#define MODULES_ADMIN_ADMIN_H

#include "core/server/module.h"

extern const struct command command_rows_connection[], command_rows_server[];
extern const struct command cmd_rows_acl[], cmd_rows_client[], cmd_rows_config[], cmd_rows_debug[],
    cmd_rows_module[], cmd_rows_plugin[];

#endif
