/* This file selects, validates and loads the bundled plugins (see bundled.h). */
#include "core/plugin/bundled.h"

#include <dlfcn.h>
#include <limits.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "core/base/bytes.h"
#include "core/plugin/elf.h"

#define CANNOT_LOAD "cannot load plugin %s: %.370s. Reinstall or rebuild LoomCache"

static struct bundled_state {
    bool is_left_out;
    struct plugin plugin; /* plugin.ops is NULL until the plugin is loaded. */
    const struct loom_plugin *about;
    char path[PATH_MAX];
} states[BUNDLED_MAX];

static struct bundled_state *state_of(const struct bundled_entry *entry)
{
    ASSERT(entry - bundled_manifest < BUNDLED_MAX);
    return &states[entry - bundled_manifest];
}

const struct bundled_entry *bundled_find(const char *name)
{
    size_t n = strlen(name);

    BUNDLED_EACH (entry)
        if (strcmp(entry->name, name) == 0 ||
            (strncmp(entry->file, name, n) == 0 && strcmp(entry->file + n, ".so") == 0))
            return entry;
    return NULL;
}

const struct bundled_entry *bundled_owner(const void *address)
{
    Dl_info object, file;

    BUNDLED_EACH (entry)
        if (dladdr(address, &object) != 0 && dladdr(state_of(entry)->about, &file) != 0 &&
            object.dli_fbase == file.dli_fbase)
            return entry;
    return NULL;
}

const struct plugin *bundled_plugin(const struct bundled_entry *entry)
{
    return state_of(entry)->plugin.ops != NULL ? &state_of(entry)->plugin : NULL;
}

bool bundled_is_left_out(const struct bundled_entry *entry) { return state_of(entry)->is_left_out; }

bool bundled_is_internal_file(const char *path)
{
    struct elf_stamp stamp;

    BUNDLED_EACH (entry)
        if (!(entry->flags & BUNDLED_COMMANDS) && strcmp(basename(path), entry->file) == 0)
            return elf_read_stamp(path, &stamp, NULL) == 0 && *stamp.build_id != '\0';
    return false;
}

bool bundled_has_loaded(const struct loom_plugin *about)
{
    BUNDLED_EACH (entry)
        if (state_of(entry)->about == about) return true;
    return false;
}

/* ---- choosing -------------------------------------------------------------------------------- */

static int refuse_unknown_name(const char *name, struct error *error)
{
    char near[OPTION_KEY_MAX] = "", names[BUNDLED_MAX * OPTION_KEY_MAX] = "";
    size_t n = 0;

    BUNDLED_EACH (entry) {
        if (entry->flags & BUNDLED_REQUIRED) continue;
        bytes_suggest(name, entry->name, near, sizeof near);
        n += (size_t)snprintf(names + n, sizeof names - n, "%s%s", n > 0 ? ", " : "", entry->name);
    }
    return error_set(error, LOOM_E_CONFIG, "unknown bundled plugin \"%s\"; %s %s%s",
                     PRINTABLE(OPTION_KEY_MAX, name), *near ? "did you mean" : "expected any of",
                     *near ? near : names, *near ? "?" : "");
}

static int check_dependencies(const struct bundled_entry *entry, struct error *error)
{
    char name[OPTION_KEY_MAX];

    for (const char *rest = entry->needs; option_next_word(&rest, name, sizeof name);) {
        const struct bundled_entry *needed = bundled_find(name);

        if (bundled_is_left_out(needed))
            return error_set(error, LOOM_E_CONFIG,
                             "invalid list of disabled plugins: plugin %s (%s) needs plugin %s "
                             "(%s), which is disabled. Disable %s too, or remove %s from the list",
                             entry->name, entry->file, name, needed->file, entry->name, name);
    }
    return 0;
}

int bundled_select(const char *disabled, const char *third_party, struct error *error)
{
    const struct bundled_entry *found;
    char name[2 * OPTION_KEY_MAX];

    BUNDLED_EACH (entry) state_of(entry)->is_left_out = false;
    while (option_next_word(&disabled, name, sizeof name)) {
        if ((found = bundled_find(name)) == NULL) return refuse_unknown_name(name, error);
        if (found->flags & BUNDLED_REQUIRED)
            return error_set(error, LOOM_E_CONFIG,
                             "cannot disable plugin %s (%s): it is required by every node. Remove "
                             "it from the list",
                             found->name, found->file);
        state_of(found)->is_left_out = true;
    }
    while (option_next_word(&third_party, name, sizeof name))
        if ((found = bundled_find(name)) != NULL && (found->flags & BUNDLED_COMMANDS))
            state_of(found)->is_left_out = true;
    BUNDLED_EACH (entry)
        if (!bundled_is_left_out(entry) && check_dependencies(entry, error) != 0)
            return LOOM_E_CONFIG;
    return 0;
}

/* ---- loading --------------------------------------------------------------------------------- */

static bool search_directories(const char *directories, const char *file, char ret[PATH_MAX])
{
    for (size_t n; *directories != '\0'; directories += n + (directories[n] == ':')) {
        n = strcspn(directories, ":");
        if (n > 0 && snprintf(ret, PATH_MAX, "%.*s/%s", (int)n, directories, file) < PATH_MAX &&
            access(ret, F_OK) == 0)
            return true;
    }
    return false;
}

static int locate_file(const char *file, const char *path, char ret[PATH_MAX], struct error *error)
{
    char installed[PATH_MAX];

    plugin_file_default_path(installed, sizeof installed);
    if (search_directories(path, file, ret) || search_directories(installed, file, ret)) return 0;
    if (*path == '\0' || strcmp(path, installed) == 0)
        return error_set(error, LOOM_E_CONFIG, "the file %.200s/%s is missing", installed, file);
    return error_set(error, LOOM_E_CONFIG, "the file %s is missing from %.140s and from %.140s",
                     file, path, installed);
}

/* open_stamped_file() checks the build id before it loads the file. dlopen() runs code from the
 * file, and a file from another build may fail there with a misleading message about a symbol. */
static int open_stamped_file(struct bundled_state *state, struct error *error)
{
    struct elf_stamp stamp;
    int rc = elf_check(state->path, &stamp, error);

    if (rc != 0) return rc;
    if (*stamp.build_id == '\0')
        return error_set(
            error, LOOM_E_CONFIG,
            "the file has no build id: it is damaged, or was not built with this program. A "
            "third-party command plugin must be listed in [plugins] commands");
    if (strcmp(stamp.build_id, bundled_build_id) != 0)
        return error_set(error, LOOM_E_CONFIG,
                         "the file has build id %s, but this program has build id %s",
                         PRINTABLE(sizeof stamp.build_id + 4, stamp.build_id), bundled_build_id);
    return plugin_file_open(state->path, &state->about, error);
}

static int load_bundled_file(const struct bundled_entry *entry, const char *path,
                             struct error *error)
{
    struct bundled_state *state = state_of(entry);
    struct plugin *plugin = &state->plugin;
    struct error why = {0};

    if (locate_file(entry->file, path, state->path, error) != 0) return LOOM_E_CONFIG;
    if (open_stamped_file(state, &why) != 0)
        return error_set(error, LOOM_E_CONFIG, "%.200s: %.300s", state->path, why.text);
    const struct loom_descriptor *descriptor = state->about->descriptors;

    if (strcmp(descriptor->name, entry->name) != 0)
        return error_set(error, LOOM_E_CONFIG, "the file %.200s contains a different plugin, %s",
                         state->path, descriptor->name);
    plugin->about = descriptor->description;
    plugin->vendor = state->about->vendor;
    plugin->version = state->about->version;
    plugin->license = state->about->license;
    plugin->file = state->path;
    plugin->ops = descriptor->ops;
    return 0;
}

int bundled_open(const struct bundled_entry *entry, const char *path, struct error *error)
{
    enum plugin_kind kind = entry->flags & BUNDLED_COMMANDS ? PLUGIN_COMMAND : PLUGIN_INTERNAL;
    struct plugin *plugin = &state_of(entry)->plugin;
    struct error why = {0};

    if (plugin->ops != NULL) return 0;
    *plugin = (struct plugin){.kind = kind, .name = entry->name, .ops = entry->linked};
    plugin->about = plugin->vendor = plugin->version = plugin->license = plugin->file = "";
    snprintf(plugin->section, sizeof plugin->section, "%s.%s", plugin_kind_name(kind), entry->name);
    if (entry->linked != NULL || load_bundled_file(entry, path, &why) == 0) return 0;
    if (entry->flags & BUNDLED_REQUIRED)
        return error_set(error, LOOM_E_CONFIG, CANNOT_LOAD, entry->name, why.text);
    const char *dependent = "";

    BUNDLED_EACH (other)
        if (option_lists_word(other->needs, entry->name)) dependent = other->name;
    return error_set(error, LOOM_E_CONFIG, CANNOT_LOAD ", or add %s%s%s to [plugins] disable",
                     entry->name, why.text, entry->name, *dependent ? ", " : "", dependent);
}

int bundled_load(const char *path, struct error *error)
{
    BUNDLED_EACH (entry)
        if (!bundled_is_left_out(entry) && bundled_open(entry, path, error) != 0)
            return LOOM_E_CONFIG;
    return 0;
}
