/* trust.h - may this file's code run in the node?  Only if no other user could have put it there.
 *
 * The file and its folder belong to root or to this process' user, and no other may write them:
 * no other group than root's or the process' own, and all only a sticky folder, as /tmp is.  Of a
 * symbolic link that is asked of its folder as well.  Folders further up are not looked at.
 */
#ifndef CORE_PLUGIN_TRUST_H
#define CORE_PLUGIN_TRUST_H

#include <limits.h>

#include "core/base/error.h"

/* trust_check - path has a '/' in it; ret is the file without links, which is what to open.
 * LOOM_E_CONFIG, with a sentence that goes on after the file's name.  [any-thread] */
int trust_check(const char *path, char ret[PATH_MAX], struct error *error);

#endif
