/* These functions locate and open the shared object of a plugin.
 * Thread: only one at a time. */
#ifndef CORE_PLUGIN_PLUGIN_FILE_H
#define CORE_PLUGIN_PLUGIN_FILE_H

#include "core/base/error.h"

/* plugin_file_default_path() writes the default plugin directory to ret[]. That is plugins/ next to
 * the executable if it exists, and the installed plugin directory otherwise. */
void plugin_file_default_path(char *ret, size_t bytes);
/* plugin_file_open() validates a file (elf.h) and its permissions, loads it permanently, and stores
 * the result of its entry function in *ret. `path` must contain a '/'. On failure, it returns a
 * negative code, with a message that does not include the file's name. */
int plugin_file_open(const char *path, const struct loom_plugin **ret, struct error *error);

#endif
