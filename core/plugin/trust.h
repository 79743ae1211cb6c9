/* This check permits a plugin file to be loaded only if no other user could have created or
 * modified it.
 *
 * The file and its directory must belong to root or to the user of this process. They may be
 * group-writable only if the group is root's or this process's. They must not be world-writable,
 * except for a directory with the sticky bit, such as /tmp. For a symbolic link, the same rules
 * also apply to the directory that contains the link. Directories further up are not checked. */
#ifndef CORE_PLUGIN_TRUST_H
#define CORE_PLUGIN_TRUST_H

#include <limits.h>

#include "core/base/error.h"

/* trust_check() applies these rules to `path`, which must contain a '/'. It writes the path without
 * symbolic links to ret[], and the caller must open that path. It may be called on any thread.
 * Errors: LOOM_E_CONFIG, with a message that the caller prefixes with the plugin's path. */
int trust_check(const char *path, char ret[PATH_MAX], struct error *error);

#endif
