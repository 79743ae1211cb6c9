/* idle.h - a host where nothing happens: it listens on nothing, no timer fires, there are no
 * entries.  A plugin of any kind starts on it, to name its counters or to be checked.
 */
#ifndef CORE_PLUGIN_IDLE_H
#define CORE_PLUGIN_IDLE_H

#include "core/plugin/host.h"

/* idle_open - as plugin_instance_create().  idle_start - its init(). */
int idle_open(const struct plugin *plugin, const struct option_setting *settings, size_t n_settings,
              struct plugin_instance **ret, struct error *error);
int idle_start(const struct plugin_instance *instance);

#endif
