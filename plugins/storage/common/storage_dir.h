/* These functions check, create and lock the directory that the `dir` option of a storage backend
 * names. */
#ifndef PLUGINS_STORAGE_COMMON_STORAGE_DIR_H
#define PLUGINS_STORAGE_COMMON_STORAGE_DIR_H

#include <loomcache/plugin.h>

#define STORAGE_DIR_OPTION(type, field)                                                            \
    LOOM_OPTION_FLAGS(LOOM_OPTION_REQUIRED, STR, "dir", type, field, "loomcache-values", 0, 0,     \
                      "The directory that holds the values. It must be on a local disk, and is "   \
                      "created if it does not exist.")

/* storage_dir_check() tests whether dir is a writable directory or could be created. It changes
 * nothing, and is meant for the plugin's validate_options() callback. It returns 0, or a negative
 * LOOM_E_* code after calling host->set_error(). */
int storage_dir_check(const struct loom_host *host, const char *dir);

/* storage_dir_open() creates dir and its parents with mode 0700, and locks dir. It is meant for the
 * plugin's init() callback. It returns a descriptor that holds the lock until it is closed, or a
 * negative LOOM_E_* code after calling host->set_error(). */
int storage_dir_open(const struct loom_host *host, const char *dir);

/* storage_dir_check_version() protects the values that another release has saved for a warm start.
 * `name` is the file that marks saved values, and ends with a dash and the format version. If dir
 * has that file for another version, the function returns LOOM_E_CONFIG after reporting the
 * error to the host. It changes nothing, and is meant for the plugin's init() callback. */
int storage_dir_check_version(const struct loom_host *host, const char *dir, const char *name);

/* storage_errno_to_code() converts an errno value to the LOOM_E_* result of a struct
 * loom_storage_io. */
int storage_errno_to_code(int number);

#endif
