/* The dynamic linker loads a library only once, so a new build of a plugin gets the old build of
 * its library. A swap must not report success then. */
#ifndef PLUGINS_INTERNAL_PLUGIN_SAFETY_LIBRARIES_H
#define PLUGINS_INTERNAL_PLUGIN_SAFETY_LIBRARIES_H

#include "core/plugin/registry.h"

/* libraries_check() returns LOOM_E_CONFIG if a library that a third-party plugin needs, directly or
 * not, has been replaced since the node loaded it. It ignores those in /lib and /usr/lib, because
 * updates of the system replace them under every running program. It reads /proc. [any-thread] */
int libraries_check(const struct plugin *plugin, struct error *error);

#endif
