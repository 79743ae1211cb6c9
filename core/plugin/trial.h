/* trial.h - before a plugin takes over a running node, it runs for a moment in a process of its
 * own: `loomcache-check --quick`.  One that crashes, hangs or gives nonsense there costs no data.
 */
#ifndef CORE_PLUGIN_TRIAL_H
#define CORE_PLUGIN_TRIAL_H

#include "core/plugin/options.h"
#include "core/plugin/registry.h"

/* trial_run - waits for it: about 20 ms, and for one that hangs 2 s of its processor time.
 * LOOM_E_CONFIG with what it found.  Without that program beside this one: a warning, and 0. */
int trial_run(const struct plugin *plugin, const struct option_setting *settings, size_t n_settings,
              struct error *error);

#endif
