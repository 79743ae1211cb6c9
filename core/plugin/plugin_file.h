/* plugin_file.h - find and open the shared object of a plugin.  Thread: one at a time. */
#ifndef CORE_PLUGIN_PLUGIN_FILE_H
#define CORE_PLUGIN_PLUGIN_FILE_H

#include "core/base/error.h"

/* plugin_file_default_path - plugins/ beside the program, else where the plugins were installed. */
void plugin_file_default_path(char *ret, size_t bytes);
/* plugin_file_open - check a file (elf.h, trust.h), load it for good and call its entry function.
 * path has a '/' in it.  LOOM_E_CONFIG, with a message that continues after the file's name. */
int plugin_file_open(const char *path, const struct loom_plugin **ret, struct error *error);

#endif
