/* The pre-flight check tests a plugin before it is swapped into a running node. It runs the plugin
 * briefly in a separate process, `loomcache-check --quick`. If the plugin crashes, hangs or returns
 * invalid results there, the node loses no data. */
#ifndef CORE_PLUGIN_PREFLIGHT_H
#define CORE_PLUGIN_PREFLIGHT_H

#include "core/plugin/options.h"
#include "core/plugin/registry.h"

/* preflight_run() runs the check with the given settings and waits for it. This takes about 20 ms,
 * or 2 s of CPU time if the plugin hangs. If loomcache-check is not in the directory of this
 * executable, the function logs a warning and returns 0. A policy that has just passed with the
 * same settings is not checked again. The caller holds the lock of the configuration.
 * Errors: LOOM_E_CONFIG with the first failure that the check reported; LOOM_E_IO if the program
 * cannot be started; LOOM_E_NOMEM. */
int preflight_run(const struct plugin *plugin, const struct option_setting *settings,
                  size_t n_settings, struct error *error);

#endif
