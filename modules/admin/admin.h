/* admin.h - the rows of this module's commands and subcommands, file by file. */
#ifndef MODULES_ADMIN_ADMIN_H
#define MODULES_ADMIN_ADMIN_H

#include "core/server/module.h"

extern const struct command command_rows_connection[], command_rows_server[];
extern const struct command cmd_rows_client[], cmd_rows_config[], cmd_rows_debug[],
    cmd_rows_plugin[];

extern const struct module admin_module;

struct pause { /* the module's state; the time is server->paused_until_ms */
    pthread_mutex_t lock;
    bool all; /* METRIC_READ() without the lock */
};
void client_pause(struct call *call);
void client_unpause(struct call *call);
/* The module's events. */
bool pause_lets_through(struct call *call, bool again);
void pause_tick(struct server *server, uint64_t every_ms);

#endif
