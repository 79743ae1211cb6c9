/* folder.h - the folder of a storage backend: its option `dir`, judged, made and locked. */
#ifndef PLUGINS_COMMON_FOLDER_H
#define PLUGINS_COMMON_FOLDER_H

#include <loomcache/plugin.h>

#define FOLDER_OPTION(type, field)                                                                 \
    LOOM_OPTION_FLAGS(LOOM_REQUIRED, STR, "dir", type, field, "loomcache-values", 0, 0,            \
                      "The folder of the values, on a local disk; it is made if it is missing.")

/* folder_check - for check(): could it be made, or written to?  Changes nothing. */
int folder_check(const struct loom_host *host, const char *dir);

/* folder_open - for init(): makes it with its parents (0700), and locks it until the descriptor
 * that is returned is closed.  Negative: fail() has been called. */
int folder_open(const struct loom_host *host, const char *dir);
/* folder_open_file - as openat(); a new file is 0600. */
int folder_open_file(int dir_fd, const char *name, int flags);

/* folder_code - errno as the result of a loom_io. */
int folder_code(int number);

#endif
