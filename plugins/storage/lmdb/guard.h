/* The guard turns crashes inside LMDB into errors. LMDB reads through a memory mapping and does not
 * validate the data. So a failing disk causes SIGBUS, and a corrupt page causes SIGSEGV or a failed
 * assertion. Inside guard_run() these become an error code. Anywhere else the signal is passed to
 * the previous handler. */
#ifndef PLUGINS_STORAGE_LMDB_GUARD_H
#define PLUGINS_STORAGE_LMDB_GUARD_H

#include <lmdb.h>

#define GUARD_FAULT (-40000) /* This value is lower than all of LMDB's error codes. */

/* guard_install() installs the signal handlers unless they are already installed. They are never
 * removed, which is safe because plugins are never unloaded.
 * Thread: the main thread during startup, or the writer thread. */
void guard_install(void);
/* guard_run() calls work(arg) and returns its result. It returns GUARD_FAULT if a fault aborted
 * work(), which then had no opportunity to clean up.
 * Thread: any. */
int guard_run(int (*work)(void *arg), void *arg);
/* guard_assertion() is the callback for mdb_env_set_assert(). It aborts the current guard_run(). */
void guard_assertion(MDB_env *env, const char *text);

#endif
