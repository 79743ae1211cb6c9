/* This file locates and loads the shared objects of plugins (see plugin_file.h). */
#include "core/plugin/plugin_file.h"

#include <dlfcn.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "core/plugin/elf.h"
#include "core/plugin/trust.h"

/* The build defines this relative path from the executable's directory to the installed plugins. */
#ifndef LOOM_PLUGINS_FROM_BIN
#define LOOM_PLUGINS_FROM_BIN "../lib/loomcache/plugins"
#endif

/* This is the size of struct loom_plugin in ABI 1.0. It is not sizeof, because the struct may grow
 * and old plugins must still load. */
#define ABOUT_BYTES_1_0 40u

/* find_entry() loads a shared object and looks up its entry function. `path` must contain a '/'.
 * The object is never unloaded, even on failure, because its constructors may have started threads
 * or registered addresses. */
static int find_entry(const char *path, const struct loom_plugin *(**ret)(void),
                      struct error *error)
{
    void *handle = dlopen(path, RTLD_NOW | RTLD_LOCAL);
    int rc = 0;

    if (handle == NULL)
        return error_set(error, LOOM_E_CONFIG, "dlopen() failed: %.300s", dlerror());
    *(void **)(void *)ret = dlsym(handle, LOOM_PLUGIN_ENTRY);
    if (*ret == NULL)
        rc = error_set(error, LOOM_E_CONFIG,
                       "the file does not export %s(): it is not a LoomCache plugin, or was built "
                       "without LOOM_PLUGIN()",
                       LOOM_PLUGIN_ENTRY);
    /* cppcheck-suppress resourceLeak */
    return rc;
}

int plugin_file_open(const char *path, const struct loom_plugin **ret, struct error *error)
{
    const struct loom_plugin *(*entry)(void) = NULL;
    const struct loom_plugin *about;
    char real[PATH_MAX];
    struct error why;
    int rc = elf_check(path, &(struct elf_stamp){0}, &why);

    if (rc != 0)
        return error_set(error, rc, "%.200s. Reinstall the plugin, or choose another one",
                         why.text);
    rc = trust_check(path, real, error);
    if (rc == 0) rc = find_entry(real, &entry, error);
    if (rc != 0) return rc;
    about = entry();
    if (about == NULL)
        return error_set(error, LOOM_E_CONFIG, "%s() returned NULL", LOOM_PLUGIN_ENTRY);
    if (about->struct_size < ABOUT_BYTES_1_0 || about->struct_size > UINT16_MAX)
        return error_set(error, LOOM_E_CONFIG,
                         "invalid struct loom_plugin: its struct_size is %u bytes, expected at "
                         "least %u; define it with LOOM_PLUGIN()",
                         about->struct_size, ABOUT_BYTES_1_0);
    if (about->abi / 100 != LOOM_ABI / 100)
        return error_set(error, LOOM_E_CONFIG,
                         "the plugin was not built for ABI version %u: rebuild it with the headers "
                         "of this release",
                         LOOM_ABI / 100);
    if (about->offers == NULL || about->offers->struct_size == 0)
        return error_set(error, LOOM_E_CONFIG,
                         "the file contains no plugin: its list of offers is empty");
    *ret = about;
    return 0;
}

void plugin_file_default_path(char *ret, size_t bytes)
{
    char program[PATH_MAX - 64] = "", installed[PATH_MAX], real[PATH_MAX], *slash;
    struct stat st;

    if (readlink("/proc/self/exe", program, sizeof program - 1) > 0 &&
        (slash = strrchr(program, '/')) != NULL)
        *slash = '\0';
    snprintf(ret, bytes, "%s/plugins", program);
    if (stat(ret, &st) == 0 && S_ISDIR(st.st_mode)) return;
    snprintf(installed, sizeof installed, "%s/" LOOM_PLUGINS_FROM_BIN, program);
    if (realpath(installed, real) != NULL) snprintf(ret, bytes, "%s", real);
}
