/* This header manages the plugins of a running node: it starts command plugins, swaps plugins and
 * changes their options.
 *
 * A swap is a change of eviction.policy, discovery.plugin or exporter.plugins, so CONFIG SET,
 * PLUGIN SWAP and SIGHUP all use these functions. The setter loads the plugin, calls its
 * validate_options(), and runs a pre-flight check in a separate process (safety.h). The new
 * plugin is started before the setter returns, so a failure rolls the whole change back. The
 * control thread then moves the entries to a new eviction policy in steps (store/policy.h). Only
 * that thread can change the settings of discovery plugins and exporters, which live on it. */
#ifndef CORE_SERVER_PLUGINS_H
#define CORE_SERVER_PLUGINS_H

#include "core/config/config_table.h"
#include "core/server/server.h"

/* plugins_open() starts the command plugins and the timer that performs swaps. Call it before the
 * I/O threads start. [control] */
int plugins_open(struct server *server, struct error *error);
/* plugins_stop() stops that timer. [control] */
void plugins_stop(struct server *server);
/* plugins_close() stops the command plugins. Call it after the store has been closed. [control] */
void plugins_close(struct server *server);

/* plugins_policy() returns the configured eviction policy in the form that the store takes. The
 * configuration's lock must be held. */
struct store_policy plugins_policy(const struct config *config);

/* plugins_settle() makes the node-wide plugins match the settings, and logs a failure. After a
 * change, it restarts a plugin that was stopped for a replacement that then failed. [control] */
int plugins_settle(struct server *server, struct error *error);

/* plugins_apply_eviction() applies eviction.policy and the node's limits as one change (see
 * store_hold_swaps()). set_pools() adds those of the databases to it, and may be NULL. */
int plugins_apply_eviction(struct server *server,
                           int (*set_pools)(struct server *server, struct error *error),
                           struct error *error);

/* These functions are setters of configuration keys (see config_table.h). */
int plugins_can_apply_policy(struct server *server, struct error *error);
int plugins_apply_node_wide(struct server *server, struct error *error);
int plugins_apply_option(struct server *server, const struct config_key *key, struct error *error);

#endif
