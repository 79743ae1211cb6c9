/* Bundled plugins are built together with the executable and are loaded by default. They are the
 * data types and the internal plugins, such as wal and cluster.
 * docs/development/internal-plugins.md describes them.
 *
 * The core does not list them in its source. The build generates the manifest below from the
 * CMakeLists.txt files of the plugins. The file of a bundled plugin must contain this executable's
 * build id and a valid checksum (elf.h). Because the plugin is then trusted, its calls are not
 * validated, and the watchdog does not time them.
 *
 * All bundled plugins are loaded at startup and are never unloaded or reopened, so a package
 * upgrade may replace their files while a node is running. They belong to the process, not to one
 * node.
 *
 * Thread: call bundled_select(), bundled_open() and bundled_load() only during startup. The other
 * functions may be called on any thread. */
#ifndef CORE_PLUGIN_BUNDLED_H
#define CORE_PLUGIN_BUNDLED_H

#include "core/plugin/registry.h"

#define BUNDLED_MAX 48u
/* The `ops` of a descriptor of this kind is a struct module. */
#define BUNDLED_KIND_INTERNAL "loom.internal/1"

enum bundled_flag {
    BUNDLED_COMMANDS = 1, /* It uses the public command ABI.  All others are internal plugins. */
    BUNDLED_REQUIRED = 2, /* It cannot be disabled. */
    BUNDLED_CLUSTER_REQUIRED = 4 /* It cannot be disabled in a cluster. */
};

/* This struct describes one bundled plugin. `needs` and `settings` are comma-separated lists, which
 * cmake/LoomBundled.cmake describes. */
struct bundled_entry {
    const char *name; /* For example "wal" or "hashes". */
    const char *file; /* For example "wal.so" or "command_hashes.so". */
    uint32_t flags;   /* Bits of enum bundled_flag. */
    const char *needs, *settings;
    const char *type; /* The name of the data type that the plugin defines, or NULL. */
    /* In unit tests, the plugin's statically linked table. It is NULL otherwise. */
    const void *linked;
};
/* The manifest lists the bundled plugins in the order in which they are loaded and started. It ends
 * with an entry that has no name. */
extern const struct bundled_entry bundled_manifest[];
#define BUNDLED_EACH(e) for (const struct bundled_entry *e = bundled_manifest; e->name != NULL; e++)

/* The build id is a hash of the core's sources, the shared headers and the compiler options. */
extern const char bundled_build_id[];

/* bundled_select() chooses the plugins that bundled_load() skips. `disabled` is a comma-separated
 * list of plugin names. third_party lists the command plugins that the registry loads. Each of them
 * replaces the bundled command plugin of the same name.
 * Errors: LOOM_E_CONFIG if a disabled plugin is unknown, is required, or is needed by another
 * plugin. */
int bundled_select(const char *disabled, const char *third_party, struct error *error);
/* bundled_load() calls bundled_open() for every plugin that bundled_select() has not excluded. It
 * reads about 3 MB. */
int bundled_load(const char *path, struct error *error);
/* bundled_open() validates and loads one plugin, unless it is already loaded. It looks for the file
 * in `path` (directories separated by ':'), and then in plugin_file_default_path().
 * Errors: LOOM_E_CONFIG, with a message that names the plugin, the file and the remedy. */
int bundled_open(const struct bundled_entry *entry, const char *path, struct error *error);

/* bundled_find() looks up a manifest entry by its name, or by its file name without ".so". It
 * returns NULL if there is none. */
const struct bundled_entry *bundled_find(const char *name);
/* bundled_owner() returns the loaded plugin whose file contains a static object, or NULL. */
const struct bundled_entry *bundled_owner(const void *address);
/* bundled_plugin() returns the loaded plugin of an entry, or NULL if it is not loaded. The plugin
 * has no registry and no options. */
const struct plugin *bundled_plugin(const struct bundled_entry *entry);
/* bundled_is_left_out() returns true if the plugin is disabled, or is replaced by a third-party
 * plugin. */
bool bundled_is_left_out(const struct bundled_entry *entry);
/* bundled_is_internal_file() returns true if `path` is the file of an internal plugin from any
 * build. */
bool bundled_is_internal_file(const char *path);
/* bundled_has_loaded() returns true if `about` is the result of loom_plugin_entry() of a loaded
 * bundled plugin. */
bool bundled_has_loaded(const struct loom_plugin *about);

#endif
