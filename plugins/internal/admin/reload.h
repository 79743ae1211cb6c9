/* A reload reads the configuration again. SIGHUP and LOOM.APPLY RELOAD both cause one.
 *
 * Thread: [control] */
#ifndef PLUGINS_INTERNAL_ADMIN_RELOAD_H
#define PLUGINS_INTERNAL_ADMIN_RELOAD_H

#include "plugins/internal/admin/control.h"
#include "plugins/internal/doctor/api.h"

struct reload_listener {
    /* report() receives each message, which has also been logged. The level is LOOM_LOG_INFO unless
     * something that the file asks for has not happened. */
    void (*report)(void *arg, enum loom_log_level level, const char *message);
    void *arg;
};

/* reload_run() is one attempt of `job`, which it records in the audit log. `cause` begins the
 * record, and `client` has its user and address. `client` and `listener` may be NULL. */
struct audit_event;
void reload_run(struct server *server, const struct control_job *job, const char *cause,
                const struct audit_event *client, struct reload_listener *listener);

/* reload_diagnose() is the doctor's check of the last reload. [any-thread] */
void reload_diagnose(struct diagnosis *d);

/* These hooks of the module start and stop the handling of SIGHUP. */
int reload_watch_signal(struct server *server, struct error *error);
void reload_close_signal(struct server *server);

#endif
