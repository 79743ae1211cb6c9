/* This file finds the replaced libraries of a plugin (see libraries.h). */
#include "plugins/internal/plugin_safety/libraries.h"

#include <dlfcn.h>
#include <inttypes.h>
#include <limits.h>
#include <link.h>

#include "plugins/internal/plugin_safety/plugin_safety.h"

#define LIBRARIES_MAX 64

/* is_unlinked() returns true if the file that is mapped at this address has lost its name. */
static bool is_unlinked(const void *address)
{
    FILE *maps = fopen("/proc/self/maps", "re");
    char line[PATH_MAX + 128];
    uintptr_t begin, end;
    bool is_found = false;

    if (maps == NULL) return false;
    while (!is_found && fgets(line, sizeof line, maps) != NULL)
        is_found = sscanf(line, "%" SCNxPTR "-%" SCNxPTR, &begin, &end) == 2 &&
                   (uintptr_t)address >= begin && (uintptr_t)address < end;
    fclose(maps);
    return is_found && strstr(line, " (deleted)\n") != NULL;
}

/* add_needed() appends the libraries that `object` names, and returns the new number of all. */
static size_t add_needed(const struct link_map *object, struct link_map **all, size_t n)
{
    const char *names = NULL;

    for (const ElfW(Dyn) *d = object->l_ld; d->d_tag != DT_NULL; d++)
        if (d->d_tag == DT_STRTAB) names = (const char *)d->d_un.d_ptr;
    for (const ElfW(Dyn) *d = object->l_ld; d->d_tag != DT_NULL && n < LIBRARIES_MAX; d++) {
        void *library = NULL;
        size_t i = 0;

        if (d->d_tag == DT_NEEDED) library = dlopen(names + d->d_un.d_val, RTLD_LAZY | RTLD_NOLOAD);
        if (library == NULL) continue;
        dlinfo(library, RTLD_DI_LINKMAP, &all[n]);
        dlclose(library);
        while (all[i] != all[n]) i++;
        n += i == n && strncmp(all[n]->l_name, "/lib", strlen("/lib")) != 0 &&
             strncmp(all[n]->l_name, "/usr/lib", strlen("/usr/lib")) != 0;
    }
    return n;
}

int libraries_check(const struct plugin *plugin, struct error *error)
{
    struct link_map *all[LIBRARIES_MAX];
    Dl_info info;

    if (!plugin_is_third_party(plugin) ||
        dladdr1(plugin->name, &info, (void **)&all[0], RTLD_DL_LINKMAP) == 0)
        return 0;
    for (size_t i = 0, n = 1; i < n; i++) {
        if (i > 0 && is_unlinked(all[i]->l_ld))
            return error_set(error, LOOM_E_CONFIG,
                             "restart needed: %s %s would use the previous build of its library "
                             "%.300s, which cannot be replaced at run time",
                             plugin_kind_noun(plugin->kind), plugin->name, all[i]->l_name);
        n = add_needed(all[i], all, n);
    }
    return 0;
}
