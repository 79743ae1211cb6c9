/* A crash marker is a file in the data directory that names the build of an eviction policy which
 * has crashed the node. The node does not run that build again while the file exists. */
#ifndef PLUGINS_INTERNAL_PLUGIN_SAFETY_CRASH_MARKER_H
#define PLUGINS_INTERNAL_PLUGIN_SAFETY_CRASH_MARKER_H

#include <string.h>

#include "core/plugin/registry.h"

/* crash_marker_check() returns LOOM_E_CONFIG if the build has a marker, and otherwise 0. `error`
 * may be NULL. It asks the disk only for a third-party policy. It needs the lock of the
 * configuration. */
int crash_marker_check(const struct plugin *plugin, struct error *error);

/* substitute_policy() returns a bundled policy that protects the same keys as `policy`. */
static inline const char *substitute_policy(const char *policy, bool never_evicts)
{
    if (never_evicts) return "none";
    return strncmp(policy, "volatile-", strlen("volatile-")) == 0 ? "volatile-lru" : "lru";
}

#endif
