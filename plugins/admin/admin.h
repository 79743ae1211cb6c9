/* admin.h - what the files of this module share: first the rows of their commands. */
#ifndef PLUGINS_ADMIN_ADMIN_H
#define PLUGINS_ADMIN_ADMIN_H

#include "core/server/conn.h"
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

/* ---- what CLIENT's files and HELLO share ----------------------------------------------------- */

#define CLIENT_TEXT_MAX 1024u /* bytes of a client's name, or of its library's */
#define CLIENT_LINE_BYTES (3 * CLIENT_TEXT_MAX + 1024) /* of CLIENT LIST */

/* client_text_check - may this be shown in a line of CLIENT LIST?  Writes the error when not, about
 * "Client names" or such. */
bool client_text_check(struct call *call, const char *what, struct slice text);
/* client_text_set - a checked text into session->name or one of the others; empty: unset.  Takes
 * the lock under which CLIENT LIST reads.  false: no memory, said so. */
bool client_text_set(struct call *call, char **field, struct slice text);

void client_list(struct call *call);
void client_kill(struct call *call);

#endif
