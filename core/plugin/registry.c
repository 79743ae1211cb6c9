/* This file implements the plugin registry. plugin_file.c opens the files, and descriptor.c
 * validates their descriptors. */
#include "core/plugin/registry.h"

#include <dirent.h>
#include <errno.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>

#include "core/base/bytes.h"
#include "core/base/mem.h"
#include "core/plugin/attribution.h"
#include "core/plugin/builds.h"
#include "core/plugin/bundled.h"
#include "core/plugin/descriptor.h"
#include "core/plugin/options.h"

#define ABSENT_REMEDY "add its directory to plugins.path, or its file to plugins.load, and restart"
#define FILES_MAX REGISTRY_PLUGINS_MAX
/* This is the size of struct loom_descriptor in ABI 1.0. It is not sizeof, because the struct may
 * grow and old plugins must still load. */
#define DESCRIPTOR_BYTES_1_0 40u

struct build {
    struct plugin *plugin;
    const struct loom_plugin *about;
    const struct loom_descriptor *descriptor;
};

struct registry {
    char *path;                    /* The search path as it was given. */
    char *dirs[REGISTRY_DIRS_MAX]; /* Pointers into `split`. */
    char *split;                   /* A copy of `path` with each ':' replaced by NUL. */
    size_t n_dirs;
    char *files[FILES_MAX];
    size_t n_files;
    const struct plugin *plugins[REGISTRY_PLUGINS_MAX]; /* The current build of each plugin. */
    struct build builds[REGISTRY_PLUGINS_MAX + BUILDS_MAX];
    size_t n_plugins, n_builds;
    struct registry_instances instances;
    bool is_unattributed;
};

static int no_memory(struct error *error)
{
    return error_set(error, LOOM_E_NOMEM, "out of memory loading plugins");
}

/* --- creation and destruction ---------------------------------------------------------------- */

int registry_create(const char *path, struct registry **ret, struct error *error)
{
    struct registry *registry = mem_zalloc(MEM_CONFIG, sizeof *registry);
    char *rest, *dir;
    int rc = 0;

    if (registry == NULL) return no_memory(error);
    pthread_mutex_init(&registry->instances.lock, NULL);
    registry->path = mem_strdup(MEM_CONFIG, path);
    registry->split = mem_strdup(MEM_CONFIG, path);
    if (registry->path == NULL || registry->split == NULL) rc = no_memory(error);
    for (rest = registry->split; rc == 0 && (dir = strsep(&rest, ":")) != NULL;) {
        if (*dir == '\0') continue;
        if (registry->n_dirs < REGISTRY_DIRS_MAX) registry->dirs[registry->n_dirs++] = dir;
        else
            rc = error_set(error, LOOM_E_CONFIG,
                           "invalid plugin search path: it has more than %d directories",
                           REGISTRY_DIRS_MAX);
    }
    if (rc != 0) registry_destroy(registry);
    else *ret = registry;
    return rc;
}

void registry_destroy(struct registry *registry)
{
    if (registry == NULL) return;
    ASSERT(LIST_EMPTY(&registry->instances.list));
    for (size_t i = 0; i < registry->n_builds; i++) {
        attribution_remove(registry->builds[i].plugin);
        mem_free(MEM_CONFIG, registry->builds[i].plugin);
    }
    for (size_t i = 0; i < registry->n_files; i++) mem_free(MEM_CONFIG, registry->files[i]);
    pthread_mutex_destroy(&registry->instances.lock);
    mem_free(MEM_CONFIG, registry->split);
    mem_free(MEM_CONFIG, registry->path);
    mem_free(MEM_CONFIG, registry);
}

void registry_skip_attribution(struct registry *registry) { registry->is_unattributed = true; }

const char *registry_path(const struct registry *registry) { return registry->path; }
size_t registry_count(const struct registry *registry) { return registry->n_plugins; }

const struct plugin *registry_at(const struct registry *registry, size_t i)
{
    ASSERT(i < registry->n_plugins);
    return registry->plugins[i];
}

struct registry_instances *registry_instances(struct registry *registry)
{
    return &registry->instances;
}

static const struct plugin *find_loaded(const struct registry *registry, enum plugin_kind kind,
                                        const char *name)
{
    for (size_t i = 0; i < registry->n_plugins; i++)
        if (registry->plugins[i]->kind == kind && strcmp(registry->plugins[i]->name, name) == 0)
            return registry->plugins[i];
    return NULL;
}

/* --- one file --------------------------------------------------------------------------------- */

static int check_can_add(const struct registry *registry, const struct plugin *offered,
                         struct error *error)
{
    const struct plugin *before = find_loaded(registry, offered->kind, offered->name);

    if (before != NULL)
        return error_set(error, LOOM_E_CONFIG,
                         "duplicate %s %s: it is already provided by %.160s. To replace a "
                         "plugin, list only the new file in [plugins] load, and restart the node",
                         plugin_kind_noun(offered->kind), offered->name,
                         before->file == offered->file ? "this file" : before->file);
    if (registry->n_plugins == REGISTRY_PLUGINS_MAX)
        return error_set(error, LOOM_E_CONFIG, "too many plugins: the limit is %d",
                         REGISTRY_PLUGINS_MAX);
    return 0;
}

static const struct build *build_of(const struct plugin *plugin)
{
    const struct build *build = plugin->registry->builds;

    while (build->plugin != plugin) build++;
    return build;
}

/* take_descriptor() validates build->descriptor, and allocates build->plugin. */
static int take_descriptor(struct registry *registry, struct build *build, const char *path,
                           struct error *error)
{
    const struct loom_plugin *about = build->about;
    uint64_t bytes = build->descriptor->struct_size;

    if (bytes < DESCRIPTOR_BYTES_1_0 || bytes > UINT16_MAX || bytes % 8 != 0)
        return error_set(error, LOOM_E_CONFIG,
                         "invalid descriptor: define it with LOOM_PROVIDES()");
    int rc = descriptor_take(build->descriptor, &build->plugin, error);

    if (rc != 0) return rc;
    build->plugin->registry = registry;
    build->plugin->vendor = about->vendor ? about->vendor : "";
    build->plugin->version = about->version ? about->version : "";
    build->plugin->license = about->license ? about->license : "";
    build->plugin->file = path;
    build->plugin->content_hash = plugin_file_hash(about);
    return 0;
}

/* add_descriptor() lists a new plugin. If the file `is_known`, it skips a plugin that came from
 * it. */
static int add_descriptor(struct registry *registry, struct build build, const char *path,
                          bool is_known, struct error *error)
{
    int rc = take_descriptor(registry, &build, path, error);

    if (rc != 0) return rc;
    const struct plugin *before = find_loaded(registry, build.plugin->kind, build.plugin->name);

    if ((is_known && before != NULL && before->file == path) ||
        (rc = check_can_add(registry, build.plugin, error)) != 0) {
        mem_free(MEM_CONFIG, build.plugin);
        return rc;
    }
    registry->plugins[registry->n_plugins++] = build.plugin;
    registry->builds[registry->n_builds++] = build;
    return 0;
}

/* find_file() returns the path under which a file was loaded, or NULL. It compares the present
 * inodes, because a rebuilt file has a new one, and another file may have received the old one. */
static char *find_file(const struct registry *registry, const char *path)
{
    struct stat st, other;

    for (size_t i = 0; i < registry->n_files && stat(path, &st) == 0; i++)
        if (stat(registry->files[i], &other) == 0 && other.st_dev == st.st_dev &&
            other.st_ino == st.st_ino)
            return registry->files[i];
    return NULL;
}

/* take_file() registers either all new descriptors of a file or, after an error, none of them. */
static int take_file(struct registry *registry, const char *path, struct error *error)
{
    const struct loom_plugin *about = NULL;
    size_t n_before = registry->n_plugins, n = 0;
    char *known = find_file(registry, path), *copy;
    int rc;

    if (known == NULL && registry->n_files == FILES_MAX)
        return error_set(error, LOOM_E_CONFIG, "too many plugin files: the limit is %d", FILES_MAX);
    if (bundled_is_internal_file(path))
        return error_set(error, LOOM_E_CONFIG,
                         "the file is an internal plugin, which can be loaded only at startup. It "
                         "is loaded by default, unless [plugins] disable lists it");
    rc = plugin_file_open(path, &about, error);
    if (rc != 0 || bundled_has_loaded(about)) return rc;
    copy = known != NULL ? known : mem_strdup(MEM_CONFIG, path);
    if (copy == NULL) return no_memory(error);
    for (const struct loom_descriptor *o = about->descriptors; o->struct_size != 0;
         o = LOOM_NEXT(o)) {
        const struct build b = {.about = about, .descriptor = o};

        rc = ++n <= REGISTRY_DESCRIPTORS_MAX
                 ? add_descriptor(registry, b, copy, known != NULL, error)
                 : error_set(error, LOOM_E_CONFIG,
                             "too many descriptors in one file: the limit is %d",
                             REGISTRY_DESCRIPTORS_MAX);
        if (rc != 0) break;
    }
    if (rc == 0) {
        if (known == NULL) registry->files[registry->n_files++] = copy;
        for (size_t i = n_before; !registry->is_unattributed && i < registry->n_plugins; i++)
            attribution_add(registry->plugins[i], about);
        return 0;
    }
    for (; registry->n_plugins > n_before; registry->n_plugins--)
        mem_free(MEM_CONFIG, registry->builds[--registry->n_builds].plugin);
    if (known == NULL) mem_free(MEM_CONFIG, copy);
    return rc;
}

static int name_file_in_error(const char *path, int rc, struct error *error)
{
    if (rc != 0 && error != NULL) {
        char message[sizeof error->text];
        memcpy(message, error->text, sizeof message);
        error_set(error, rc, "cannot load plugin %.190s: %.295s", path, message);
    }
    return rc;
}

static int load_path(struct registry *registry, const char *path, struct error *error)
{
    struct stat st;
    int rc = stat(path, &st) != 0
                 ? error_set(error, LOOM_E_CONFIG, "the file cannot be opened: %s", strerror(errno))
                 : take_file(registry, path, error);

    return name_file_in_error(path, rc, error);
}

/* --- the search path -------------------------------------------------------------------------- */

static bool in_search_path(const struct registry *registry, const char *file, char *ret,
                           size_t bytes)
{
    for (size_t i = 0; i < registry->n_dirs; i++) {
        int n = snprintf(ret, bytes, "%s/%s", registry->dirs[i], file);
        struct stat st;

        if (n > 0 && (size_t)n < bytes && stat(ret, &st) == 0) return true;
    }
    return false;
}

int registry_load(struct registry *registry, const char *file, struct error *error)
{
    char path[PATH_MAX];

    if (strchr(file, '/') != NULL) return load_path(registry, file, error);
    if (*file != '\0' && in_search_path(registry, file, path, sizeof path))
        return load_path(registry, path, error);
    return error_set(error, LOOM_E_CONFIG, "cannot find plugin file \"%.100s\" in %.300s", file,
                     registry->n_dirs ? registry->path : "any directory ([plugins] path is empty)");
}

/* parse_file_name() extracts the kind and the name from a file name such as eviction_sieve.so. */
static bool parse_file_name(const char *file, enum plugin_kind *ret_kind, char ret[OPTION_KEY_MAX])
{
    const char *name = strchr(file, '_'), *suffix = strrchr(file, '.');
    char kind[16];

    if (name == NULL || suffix == NULL || strcmp(suffix, ".so") != 0 || suffix - name < 2 ||
        suffix - name > OPTION_KEY_MAX)
        return false;
    snprintf(kind, sizeof kind, "%.*s", (int)(name - file), file);
    snprintf(ret, OPTION_KEY_MAX, "%.*s", (int)(suffix - name - 1), name + 1);
    return plugin_kind_of(kind, ret_kind);
}

/* This struct collects the best suggestion for a misspelled plugin name. The candidates are the
 * loaded plugins and the files of the same kind. */
struct guess {
    enum plugin_kind kind;
    const char *name;
    char near[OPTION_KEY_MAX]; /* The most similar name, or "" if there is none. */
};

/* scan_search_path() visits each file that is named like a plugin. It improves the guess with the
 * name, or without a guess loads the file, unless an earlier directory has provided that plugin. */
static int scan_search_path(struct registry *registry, struct guess *guess, struct error *error)
{
    char path[PATH_MAX], name[OPTION_KEY_MAX];
    enum plugin_kind kind;
    int rc = 0;

    for (size_t d = 0; d < registry->n_dirs; d++) {
        struct dirent **entries = NULL;
        int n = scandir(registry->dirs[d], &entries, NULL, alphasort);

        for (int i = 0; i < n; free(entries[i++])) {
            if (rc != 0 || !parse_file_name(entries[i]->d_name, &kind, name)) continue;
            snprintf(path, sizeof path, "%s/%s", registry->dirs[d], entries[i]->d_name);
            if (guess != NULL && kind == guess->kind)
                bytes_suggest(guess->name, name, guess->near, sizeof guess->near);
            if (guess == NULL && find_loaded(registry, kind, name) == NULL)
                rc = load_path(registry, path, error);
        }
        free(entries);
    }
    return rc;
}

bool registry_has(const struct registry *registry, enum plugin_kind kind, const char *name)
{
    char file[OPTION_KEY_MAX * 2], path[PATH_MAX];

    if (find_loaded(registry, kind, name) != NULL) return true;
    if (*name == '\0' || strlen(name) >= OPTION_KEY_MAX || strchr(name, '/') != NULL) return false;
    snprintf(file, sizeof file, "%s_%s.so", plugin_kind_name(kind), name);
    return in_search_path(registry, file, path, sizeof path);
}

static int refuse_absent(struct registry *registry, enum plugin_kind kind, const char *name,
                         const char *file, struct error *error)
{
    const char *shown = PRINTABLE(OPTION_KEY_MAX + 4, name);
    struct guess guess = {kind, name, ""};

    if (registry->n_dirs == 0)
        return error_set(error, LOOM_E_CONFIG, "cannot find %s \"%s\": [plugins] path is empty",
                         plugin_kind_noun(kind), shown);
    for (size_t i = 0; i < registry->n_plugins; i++)
        if (registry->plugins[i]->kind == kind)
            bytes_suggest(name, registry->plugins[i]->name, guess.near, sizeof guess.near);
    scan_search_path(registry, &guess, NULL);
    return error_set(error, LOOM_E_CONFIG, "cannot find %s \"%s\" (%s) in %.250s%s%s%s%s",
                     plugin_kind_noun(kind), shown, file, registry->path, DID_YOU_MEAN(guess.near),
                     *guess.near ? " If not, " ABSENT_REMEDY : ". To use it, " ABSENT_REMEDY);
}

int registry_find(struct registry *registry, enum plugin_kind kind, const char *name,
                  const struct plugin **ret, struct error *error)
{
    const struct plugin *plugin = find_loaded(registry, kind, name);
    char file[OPTION_KEY_MAX * 2], path[PATH_MAX];
    int rc;

    if (plugin == NULL) {
        snprintf(file, sizeof file, "%s_%s.so", plugin_kind_name(kind),
                 PRINTABLE(OPTION_KEY_MAX + 4, name));
        if (!registry_has(registry, kind, name) ||
            !in_search_path(registry, file, path, sizeof path))
            return refuse_absent(registry, kind, name, file, error);
        rc = load_path(registry, path, error);
        if (rc != 0) return rc;
        plugin = find_loaded(registry, kind, name);
    }
    if (plugin == NULL)
        return error_set(error, LOOM_E_CONFIG,
                         "invalid plugin file %.250s: it does not provide %s %s", path,
                         plugin_kind_noun(kind), name);
    *ret = plugin;
    return 0;
}

int registry_load_all(struct registry *registry, struct error *error)
{
    return scan_search_path(registry, NULL, error);
}

/* --- later builds (builds.h) ------------------------------------------------------------------ */

bool registry_is_outdated(const struct plugin *plugin)
{
    return plugin->registry != NULL && plugin_file_differs(plugin->file, build_of(plugin)->about);
}

bool registry_is_from(const struct plugin *plugin, const char *file)
{
    char path[PATH_MAX];

    if (strchr(file, '/') != NULL) return find_file(plugin->registry, file) == plugin->file;
    return in_search_path(plugin->registry, file, path, sizeof path) &&
           find_file(plugin->registry, path) == plugin->file;
}

void registry_set_build(size_t i, const struct plugin *build)
{
    build->registry->plugins[i] = build;
}

int registry_share(struct registry *registry, const struct plugin *plugin, struct error *error)
{
    return add_descriptor(registry, *build_of(plugin), plugin->file, true, error);
}

static int take_build(const struct plugin *old, const struct plugin **ret, struct error *error)
{
    struct registry *registry = old->registry;
    struct build b = {0};
    int rc = plugin_file_open(old->file, &b.about, error);

    if (rc != 0) return rc;
    for (size_t i = 0; i < registry->n_builds; i++) {
        *ret = registry->builds[i].plugin;
        if (registry->builds[i].about == b.about && strcmp((*ret)->section, old->section) == 0)
            return 0;
    }
    if (registry->n_builds - registry->n_plugins >= BUILDS_MAX)
        return error_set(error, LOOM_E_CONFIG,
                         "too many new builds: the limit is %d, because old code stays in memory. "
                         "Restart the node",
                         BUILDS_MAX);
    b.descriptor = b.about->descriptors;
    for (size_t n = 0; n < REGISTRY_DESCRIPTORS_MAX && b.descriptor->struct_size != 0; n++) {
        if ((rc = take_descriptor(registry, &b, old->file, error)) != 0) return rc;
        if (strcmp(b.plugin->section, old->section) == 0) {
            registry->builds[registry->n_builds++] = b;
            attribution_add(b.plugin, b.about);
            *ret = b.plugin;
            return 0;
        }
        mem_free(MEM_CONFIG, b.plugin);
        b.descriptor = LOOM_NEXT(b.descriptor);
    }
    return error_set(error, LOOM_E_CONFIG, "the file no longer provides %s %s",
                     plugin_kind_noun(old->kind), old->name);
}

int registry_load_build(const struct plugin *old, const struct plugin **ret, struct error *error)
{
    return name_file_in_error(old->file, take_build(old, ret, error), error);
}
