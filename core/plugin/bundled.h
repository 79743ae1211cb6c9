/* bundled.h - the plugins that are built together with the executable and load by default: the data
 * types, and the internal plugins such as wal and cluster.  plugins/README.md is the guide.
 *
 * The core has no list of them.  The build generates the manifest below from the plugins'
 * CMakeLists.txt files.  A bundled plugin's file must carry this executable's build id and a valid
 * checksum (elf.h).  In return its calls are not checked, and the watchdog does not time them.
 *
 * All bundled plugins are loaded at the start and are never unloaded or opened again, so a package
 * upgrade may replace their files under a running node.  They belong to the process, not to a node.
 *
 * Thread: [init] for bundled_select(), bundled_open() and bundled_load(); the rest is [any-thread].
 */
#ifndef CORE_PLUGIN_BUNDLED_H
#define CORE_PLUGIN_BUNDLED_H

#include "core/plugin/registry.h"

#define BUNDLED_MAX 48u
#define BUNDLED_KIND_INTERNAL "loom.internal/1" /* the offer's ops is a struct module */

enum bundled_flag {
    BUNDLED_COMMANDS = 1, /* It uses the public command ABI.  All others are internal plugins. */
    BUNDLED_REQUIRED = 2, /* It cannot be disabled. */
    BUNDLED_LOGGED = 4    /* The write-ahead log may hold its commands. */
};

/* The lists are separated by commas.  cmake/LoomBundled.cmake describes their contents. */
struct bundled_entry {
    const char *name; /* "wal", "hashes" */
    const char *file; /* "wal.so", "command_hashes.so" */
    uint32_t flags;   /* enum bundled_flag */
    const char *needs, *settings;
    const void *linked; /* NULL, except in unit tests: the plugin's table, linked statically */
};
/* In the order of loading and starting.  The last entry has no name. */
extern const struct bundled_entry bundled_manifest[];
#define BUNDLED_EACH(e) for (const struct bundled_entry *e = bundled_manifest; e->name != NULL; e++)

/* The build id: a hash of the core's sources, the shared headers and the compiler's options. */
extern const char bundled_build_id[];

/* bundled_select - choose the plugins that bundled_load() leaves out.
 *   disabled     names, separated by commas
 *   third_party  command plugins that the registry loads; each replaces a bundled one of its name
 * LOOM_E_CONFIG: a name is unknown, or names a required plugin, or one that another needs. */
int bundled_select(const char *disabled, const char *third_party, struct error *error);
/* bundled_load - bundled_open() for every plugin that is not left out.  Reads about 3 MB. */
int bundled_load(const char *path, struct error *error);
/* bundled_open - check and load one plugin, unless it is loaded.  Its file is searched for in path
 * (directories, separated by ':'), then in plugin_file_default_path().
 * LOOM_E_CONFIG, with a message that names the plugin, the file and the remedy. */
int bundled_open(const struct bundled_entry *entry, const char *path, struct error *error);

/* bundled_find - by its name, or by its file's name without ".so".  NULL: unknown. */
const struct bundled_entry *bundled_find(const char *name);
/* bundled_plugin - NULL: it is not loaded.  The plugin has no registry and no options. */
const struct plugin *bundled_plugin(const struct bundled_entry *entry);
/* bundled_is_left_out - is it disabled, or replaced by a third-party plugin? */
bool bundled_is_left_out(const struct bundled_entry *entry);
/* bundled_is_internal_file - is this the file of an internal plugin, of whatever build? */
bool bundled_is_internal_file(const char *path);
/* bundled_has_loaded - is this the result of a loaded bundled plugin's loom_plugin_entry()? */
bool bundled_has_loaded(const struct loom_plugin *about);

#endif
