/* plugins.h - the node's plugins while it runs: commands, swaps, options that change.
 *
 * A swap is a change of a setting (eviction.policy, discovery.plugin, exporter.plugins), so CONFIG
 * SET, PLUGIN SWAP and SIGHUP all come here.  The setter loads the plugin and asks its check(), and
 * tries it in a process of its own (trial.h); a policy is started before the setter returns.
 * The rest is the control thread's: it moves the entries over in steps (store/policy.h), and lets
 * the modules bring their node-wide plugins into line with the settings.
 */
#ifndef CORE_SERVER_PLUGINS_H
#define CORE_SERVER_PLUGINS_H

#include "core/config/config_table.h"
#include "core/server/server.h"

/* plugins_open - start the command plugins and the timer; before the I/O threads.  [control] */
int plugins_open(struct server *server, struct error *error);
/* plugins_stop - end the timer.  plugins_close - the commands; after the store.  [control] */
void plugins_stop(struct server *server);
void plugins_close(struct server *server);

/* plugins_policy - the configuration's choice, as the store wants it.  With its lock held. */
struct store_policy plugins_policy(const struct config *config);

/* plugins_take_back - a node-wide plugin did not start: the key names again what runs.
 * [control] */
void plugins_take_back(struct server *server, const char *key, const char *running,
                       const struct error *why);

/* Setters: config_table.h. */
int plugins_apply_policy(struct server *server, struct error *error);
int plugins_apply_node_wide(struct server *server, struct error *error);
int plugins_apply_option(struct server *server, const struct config_key *key, struct error *error);

#endif
