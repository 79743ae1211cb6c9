/* This header connects the cluster-wide settings (README.md) to the cluster module. Its functions
 * do nothing on a standalone node.
 *
 * Thread: [control]. */
#ifndef PLUGINS_INTERNAL_CLUSTER_SETTINGS_SETTINGS_H
#define PLUGINS_INTERNAL_CLUSTER_SETTINGS_SETTINGS_H

#include "plugins/internal/cluster/settings/api.h"
#include "plugins/internal/doctor/api.h"

extern const struct settings_service settings_service;
extern const struct doctor_check settings_checks[];

/* settings_await_proposal() answers a command that has proposed a change to the membership table. A
 * leader that fails can lose the proposal, so the reply is OK only once is_committed() returns true
 * for the call's third word. After 3 s, it is -UNCERTAIN. [I/O thread] */
void settings_await_proposal(struct call *call,
                             bool (*is_committed)(struct cluster *, const char *word));

/* settings_open() reads this node's own values, before clients are accepted. settings_restore()
 * applies the record of the data directory, once the setters of the configuration run. */
int settings_open(struct server *server, struct error *error);
int settings_restore(struct server *server, struct error *error);
/* settings_start() starts the thread. Call it before the cluster bus starts. */
int settings_start(struct server *server, struct error *error);
/* settings_stop() ends the thread and the waiting commands, while the I/O threads still run. */
void settings_stop(struct server *server);
/* settings_close() frees the state, after the cluster bus has ended. */
void settings_close(struct server *server);
/* settings_reloaded() is the hook reloaded() of the cluster's settings. [any-thread] */
int settings_reloaded(struct server *server, const struct ini *sources, struct error *error);

#endif
