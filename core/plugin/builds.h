/* These functions load a plugin again after its file has been rebuilt. A build is identified by
 * the contents of its file. Each build has its own struct plugin, which stays valid until the
 * registry is destroyed, but the registry lists only the current build of each plugin.
 *
 * Thread: only one at a time, as for registry.h. */
#ifndef CORE_PLUGIN_BUILDS_H
#define CORE_PLUGIN_BUILDS_H

#include "core/plugin/registry.h"

/* plugin_is_node_wide() returns true for the kinds whose instance runs on the control thread. */
static inline bool plugin_is_node_wide(const struct plugin *plugin)
{
    return plugin->kind == PLUGIN_DISCOVERY || plugin->kind == PLUGIN_EXPORTER;
}

/* Code is never unloaded, so a registry accepts only this many builds beyond the first ones. */
#define BUILDS_MAX 100

static inline bool plugin_can_swap(const struct plugin *plugin)
{
    return plugin->kind == PLUGIN_EVICTION || plugin_is_node_wide(plugin);
}

/* plugin_file_use_copies() makes the process run third-party plugins from copies. Overwriting a
 * mapped file, as cp does, would otherwise crash the code that is running. */
void plugin_file_use_copies(void);
/* plugin_file_differs() returns true if the file exists and is not the build `about`. It reads the
 * whole file. */
bool plugin_file_differs(const char *path, const struct loom_plugin *about);
/* plugin_file_hash() returns the content_hash of struct plugin for the build `about`. */
uint64_t plugin_file_hash(const struct loom_plugin *about);

/* registry_is_outdated() returns true if the plugin's file now contains another build. */
bool registry_is_outdated(const struct plugin *plugin);
/* registry_is_from() returns true if the plugin is from `file`, as given to registry_load(). */
bool registry_is_from(const struct plugin *plugin, const char *file);
/* registry_load_build() loads the build that the file of `old` contains now, without making it
 * current. Its errors are those of registry_load(). */
int registry_load_build(const struct plugin *old, const struct plugin **ret, struct error *error);
/* registry_set_build() makes `build` the result of registry_at() for the index i. */
void registry_set_build(size_t i, const struct plugin *build);
/* registry_share() adds a plugin of a longer-lived registry, without reading its file again. */
int registry_share(struct registry *registry, const struct plugin *plugin, struct error *error);

#endif
