/* The plugin registry keeps the loaded shared objects and the plugins that each of them provides.
 *
 * A plugin is requested by kind and name, and is searched for as <kind>_<name>.so in the
 * directories of the search path. A file can also be loaded by its file name, and may then provide
 * any plugins. Each file is validated before the dynamic linker maps it, because accessing a page
 * beyond the end of a truncated file raises SIGBUS. The static tables of every descriptor are
 * validated next. A loaded object stays loaded until the process exits.
 *
 * A file that is refused results in LOOM_E_CONFIG, with a message that names the file.
 *
 * Thread: only one at a time. A node's registry is protected by the lock of its configuration. A
 * struct plugin never changes and is not freed before registry_destroy(), so any thread may keep a
 * pointer to it. */
#ifndef CORE_PLUGIN_REGISTRY_H
#define CORE_PLUGIN_REGISTRY_H

#include <pthread.h>
#include <sys/queue.h>

#include <loomcache/plugin.h>

#include "core/base/error.h"
#include "core/plugin/options.h"
#include "core/plugin/plugin_file.h"

enum plugin_kind {
    PLUGIN_EVICTION = 0,
    PLUGIN_STORAGE,
    PLUGIN_DISCOVERY,
    PLUGIN_EXPORTER,
    PLUGIN_COMMAND,
    PLUGIN_SOURCE,
    PLUGIN_PROTOCOL,
    PLUGIN_KINDS, /* The kinds above are public. */
    /* A bundled internal plugin (bundled.h). A registry never contains one. */
    PLUGIN_INTERNAL = PLUGIN_KINDS
};

/* plugin_kind_has_sections() returns true if the operator names the sections of a kind, as in
 * [source.NAME]. Each section has its own instance, and an internal plugin validates its
 * options. */
static inline bool plugin_kind_has_sections(enum plugin_kind kind)
{
    return kind == PLUGIN_SOURCE || kind == PLUGIN_PROTOCOL;
}

/* These limits protect against corrupt or oversized plugin tables. */
#define REGISTRY_PLUGINS_MAX 256
#define REGISTRY_DESCRIPTORS_MAX 64       /* The maximum number of descriptors in one file. */
#define REGISTRY_INSTANCE_MAX (16u << 20) /* The maximum size of one instance in bytes. */
#define REGISTRY_DIRS_MAX 16

struct registry;

/* The function table of every kind begins with these members. */
struct __attribute__((may_alias)) plugin_head {
    LOOM_OPS_HEAD;
};

/* This struct describes one descriptor of a plugin file after it has passed validation. */
struct plugin {
    struct registry *registry;
    enum plugin_kind kind;
    const char *name, *about; /* The name and the description from the descriptor. */
    /* The plugin's INI section, such as "eviction.sieve". It is also the component name in log
     * lines. */
    char section[2 * OPTION_KEY_MAX];
    /* The next two tables are copies with the struct sizes of this build. Fields that an older
     * plugin lacks are 0. */
    const void *ops;                   /* A struct loom_<kind>_ops. */
    const struct loom_option *options; /* NULL if the plugin has no options. */
    /* A copy of ops->fini, which has a different offset for each kind. */
    void (*fini)(void *self);
    uint32_t instance_bytes;
    const char *vendor, *version, *license; /* These strings are never NULL. */
    const char *file;                       /* The path that the plugin was loaded from. */
    uint64_t content_hash; /* It identifies the build, and is 0 for a plugin of this release. */
};

static inline const struct plugin_head *plugin_head(const struct plugin *plugin)
{
    return plugin->ops;
}

/* registry_create() creates an empty registry. `path` is the search path, a list of directories
 * separated by ':', and is copied. The function returns LOOM_E_NOMEM, or LOOM_E_CONFIG if there are
 * too many directories. */
int registry_create(const char *path, struct registry **ret, struct error *error);
/* registry_destroy() frees the registry and its struct plugin objects. All instances must already
 * be destroyed. `registry` may be NULL. */
void registry_destroy(struct registry *registry);
/* registry_skip_attribution() hides the plugins of an empty registry from attribution.h. Only such
 * a registry may be destroyed while other threads run. */
void registry_skip_attribution(struct registry *registry);
const char *registry_path(const struct registry *registry);

/* registry_load() loads all descriptors of a file. `file` is a path if it contains a '/', and is
 * otherwise looked up in the search path. Loading the same file again does nothing. */
int registry_load(struct registry *registry, const char *file, struct error *error);
/* registry_find() stores the plugin with this kind and name in *ret, and loads it from the search
 * path if necessary. If the plugin does not exist, the error message suggests a similar name. */
int registry_find(struct registry *registry, enum plugin_kind kind, const char *name,
                  const struct plugin **ret, struct error *error);
/* registry_has() returns true if the plugin is loaded, or if the search path contains a file with
 * its name. It does not validate that file. */
bool registry_has(const struct registry *registry, enum plugin_kind kind, const char *name);
/* registry_load_all() loads every <kind>_<name>.so in the search path, for --describe. */
int registry_load_all(struct registry *registry, struct error *error);

size_t registry_count(const struct registry *registry);
/* registry_at() returns plugin i in the order of loading. */
const struct plugin *registry_at(const struct registry *registry, size_t i);

/* plugin_kind_noun() returns the name of a kind for messages, such as "eviction policy". */
const char *plugin_kind_noun(enum plugin_kind kind);
/* plugin_kind_name() returns the prefix of sections and file names, such as "eviction". */
const char *plugin_kind_name(enum plugin_kind kind);
/* plugin_kind_id() returns the kind id, such as LOOM_KIND_EVICTION. */
const char *plugin_kind_id(enum plugin_kind kind);
/* plugin_kind_of() is the inverse of plugin_kind_name(). It returns false for an unknown name. */
bool plugin_kind_of(const char *name, enum plugin_kind *ret);

/* This list contains all existing instances of a registry's plugins. host.c maintains it. */
struct registry_instances {
    pthread_mutex_t lock;
    LIST_HEAD(plugin_instances, plugin_instance) list;
};
struct registry_instances *registry_instances(struct registry *registry);

#endif
