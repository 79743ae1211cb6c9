/* These functions make rebuilt plugins (core/plugin/builds.h) part of a configuration change.
 *
 * Before the change, a config_renew function makes the new builds current and gives them the keys
 * of the old builds. The setters then see a plugin that is not in use, and check and swap it like
 * any other. config_settle_builds() ends the change.
 *
 * Thread: any, with the lock held from the first call to the last. */
#ifndef CORE_CONFIG_CONFIG_BUILDS_H
#define CORE_CONFIG_CONFIG_BUILDS_H

#include "core/config/config_table.h"

/* config_renew_named() renews the plugins that a pair of CONFIG SET selects, if there are any. */
int config_renew_named(struct config *config, const struct config_pair *pair, struct error *error);
/* config_renew_file() renews the plugins of one file, or of all files if `file` is NULL. */
int config_renew_file(struct config *config, const char *file, struct error *error);
/* config_foresee() precedes the setters, and changes nothing. It returns LOOM_E_BUSY if a plugin
 * needs a pre-flight check first, which the caller runs without the lock (core/plugin/safety.h). */
struct config_change;
int config_foresee(struct config *config, struct config_change *changes, size_t n,
                   struct error *error);
/* config_kind_selected() returns PLUGIN_KINDS for a key that selects no plugin at run time. */
enum plugin_kind config_kind_selected(const struct config_key *key);
/* config_settle_builds() puts the new builds into use if rc, the result of the change, is 0. After
 * a failure it restores the old builds. It returns rc, or the error of a setter. */
int config_settle_builds(struct config *config, int rc, struct error *error);
/* config_restore_build() makes an earlier build current again, after its successor has failed. */
void config_restore_build(struct config *config, const struct plugin *build);

/* config_set_loaded() is a config_set() that renews no plugin itself. */
int config_set_loaded(struct config *config, const struct config_pair *pairs, size_t n_pairs,
                      size_t *ret_at, struct error *error);

#endif
