/* guard.h - LMDB reads through a mapping and trusts what it finds: a failing disk is a SIGBUS, a
 * damaged page a SIGSEGV or an assertion.  Inside guard_run() they are an error instead; anywhere
 * else the signal goes to the handler of before. */
#ifndef PLUGINS_STORAGE_LMDB_GUARD_H
#define PLUGINS_STORAGE_LMDB_GUARD_H

#include <lmdb.h>

#define GUARD_FAULT (-40000) /* below LMDB's codes */

/* guard_install - [init] [writer] unless it is installed.  It stays: objects are never unloaded. */
void guard_install(void);
/* guard_run - [any-thread] what work() returns, or GUARD_FAULT: it was left where it stood. */
int guard_run(int (*work)(void *arg), void *arg);
/* guard_assertion - for mdb_env_set_assert(). */
void guard_assertion(MDB_env *env, const char *text);

#endif
