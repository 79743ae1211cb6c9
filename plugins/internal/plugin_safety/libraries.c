/* This file finds the replaced libraries of a plugin (see libraries.h). */
#include "plugins/internal/plugin_safety/libraries.h"

#include <dlfcn.h>
#include <inttypes.h>
#include <limits.h>
#include <link.h>
#include <stdlib.h>
#include <unistd.h>

#include "plugins/internal/plugin_safety/plugin_safety.h"

#define LIBRARIES_MAX 64

struct libraries {
    struct link_map *all[LIBRARIES_MAX];
    size_t n;
    const char *replaced; /* The path under which a replaced library was loaded, or NULL. */
};

static bool is_of_system(const char *path)
{
    return strncmp(path, "/lib", strlen("/lib")) == 0 ||
           strncmp(path, "/usr/lib", strlen("/usr/lib")) == 0;
}

/* is_mapped_from() returns true if the file at `path` is the one that is mapped at this address.
 * The kernel shows the real path, followed by " (deleted)" once the file has lost that name. */
static bool is_mapped_from(const void *address, const char *path)
{
    FILE *maps = fopen("/proc/self/maps", "re");
    char line[PATH_MAX + 128], real[PATH_MAX];
    uintptr_t begin, end;
    bool is_found = false;

    if (maps == NULL) return true;
    while (!is_found && fgets(line, sizeof line, maps) != NULL)
        is_found = sscanf(line, "%" SCNxPTR "-%" SCNxPTR, &begin, &end) == 2 &&
                   (uintptr_t)address >= begin && (uintptr_t)address < end;
    fclose(maps);
    if (!is_found || strchr(line, '/') == NULL) return true;
    line[strcspn(line, "\n")] = '\0';
    return realpath(path, real) != NULL && strcmp(strchr(line, '/'), real) == 0;
}

/* search_library() finds the file that a new process would load for `object`, unless that is one of
 * the system's. */
static bool search_library(struct link_map *object, const char *name, char ret[PATH_MAX])
{
    union {
        Dl_serinfo list;
        char bytes[16384];
    } found;

    if (dlinfo(object, RTLD_DI_SERINFOSIZE, &found) != 0 || found.list.dls_size > sizeof found ||
        dlinfo(object, RTLD_DI_SERINFO, &found) != 0)
        return false;
    for (const Dl_serpath *dir = found.list.dls_serpath; found.list.dls_cnt-- > 0; dir++) {
        snprintf(ret, PATH_MAX, "%s/%s", dir->dls_name, name);
        if (access(ret, F_OK) == 0) return !is_of_system(ret);
    }
    return false;
}

/* add_needed() checks the libraries that `object` names, and appends the new ones. */
static void add_needed(struct link_map *object, struct libraries *l)
{
    const char *names = NULL;
    char path[PATH_MAX];

    for (const ElfW(Dyn) *d = object->l_ld; d->d_tag != DT_NULL; d++)
        if (d->d_tag == DT_STRTAB) names = (const char *)d->d_un.d_ptr;
    for (const ElfW(Dyn) *d = object->l_ld; d->d_tag != DT_NULL && l->n < LIBRARIES_MAX; d++) {
        if (d->d_tag != DT_NEEDED) continue;
        const char *name = names + d->d_un.d_val;
        void *handle = dlopen(name, RTLD_LAZY | RTLD_NOLOAD);
        struct link_map *library;
        size_t i = 0;

        if (handle == NULL) continue;
        dlinfo(handle, RTLD_DI_LINKMAP, &library);
        dlclose(handle);
        if (is_of_system(library->l_name)) continue;
        if (!is_mapped_from(library->l_ld,
                            search_library(object, name, path) ? path : library->l_name))
            l->replaced = library->l_name;
        while (i < l->n && l->all[i] != library) i++;
        if (i == l->n) l->all[l->n++] = library;
    }
}

int libraries_check(const struct plugin *plugin, struct error *error)
{
    struct libraries l = {.n = 1};
    Dl_info info;

    if (!plugin_is_third_party(plugin) ||
        dladdr1(plugin->name, &info, (void **)&l.all[0], RTLD_DL_LINKMAP) == 0)
        return 0;
    for (size_t i = 0; i < l.n && l.replaced == NULL; i++) add_needed(l.all[i], &l);
    if (l.replaced == NULL) return 0;
    return error_set(error, LOOM_E_CONFIG,
                     "restart needed: %s %s would use the previous build of its library %.300s, "
                     "which cannot be replaced at run time",
                     plugin_kind_noun(plugin->kind), plugin->name, l.replaced);
}
