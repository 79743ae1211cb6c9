/* The stub host runs a plugin without any effect: it opens no ports, fires no timers and has no
 * entries. A plugin of any kind can be started on it, either to collect its metric names or to test
 * that it starts. */
#ifndef PLUGINS_INTERNAL_COMMON_STUB_HOST_H
#define PLUGINS_INTERNAL_COMMON_STUB_HOST_H

#include <loomcache/discovery.h>

#include "core/plugin/host.h"

/* This is the extension LOOM_EXT_NODE of a trial. */
extern const struct loom_node stub_host_node;

/* stub_host_open() creates an instance on the stub host. Its parameters and errors are the same as
 * for plugin_instance_create(). */
int stub_host_open(const struct plugin *plugin, const struct option_setting *settings,
                   size_t n_settings, struct plugin_instance **ret, struct error *error);
/* stub_host_start() calls the instance's init() and returns the result. */
int stub_host_start(const struct plugin_instance *instance);

#endif
