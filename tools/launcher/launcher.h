/* The launcher starts loomcache under the name and with the configuration of another server.
 *
 * This header declares the parts that do not depend on that server. A front end, such as
 * redis_main(), turns its arguments into settings, and calls node_check() and node_execute().
 *
 * The launcher has one thread, and ends by executing loomcache. So no function frees memory or
 * returns an error: a failure prints its message and exits with code 1. */
#ifndef TOOLS_LAUNCHER_LAUNCHER_H
#define TOOLS_LAUNCHER_LAUNCHER_H

#include <stdio.h>
#include <sys/types.h>

#include "core/base/text.h"

/* ---- messages (main.c) ----------------------------------------------------------------------- */

extern const char *launcher_name; /* The server that it stands in for, such as "valkey-server". */

/* These functions write one line to standard error. They must never be given a secret. */
void launcher_log(const char *format, ...) LOOM_PRINTF(1, 2);
void launcher_fail(const char *format, ...) LOOM_PRINTF(1, 2) __attribute__((noreturn));
/* launcher_finish() flushes standard output and exits, with code 0 unless that fails. */
[[noreturn]] void launcher_finish(void);
char *launcher_format(const char *format, ...) LOOM_PRINTF(1, 2) __attribute__((returns_nonnull));
/* launcher_string() returns the buffer's content as a C string, and empties the buffer. */
char *launcher_string(struct text *text) __attribute__((returns_nonnull));
/* launcher_read() reads and closes a descriptor. It fails on a NUL byte, or above 16 MiB. */
char *launcher_read(int fd, const char *name);

/* ---- the settings of the node (settings.c) --------------------------------------------------- */

/* settings_put() sets "section.key", and replaces an earlier value. `origin` names the place that
 * the operator must change if the node refuses the value. The strings must remain valid. */
void settings_put(const char *name, const char *value, const char *origin);
/* settings_get() returns the value, or NULL. */
const char *settings_get(const char *name);
/* settings_drop() removes the settings that have names beginning with `prefix`. */
void settings_drop(const char *prefix);
/* settings_can_hold() returns true if an INI file can represent the value. */
bool settings_can_hold(const char *value);
/* settings_render() returns the settings as an INI file. */
char *settings_render(void);
/* settings_origin() returns the origin of a line of the file that was rendered last, or NULL. */
const char *settings_origin(unsigned long line);

/* ---- this machine (machine.c) ---------------------------------------------------------------- */

/* machine_resolve() returns the numeric form of a host name or an address. It returns NULL if this
 * machine lacks the address family, or lacks an address that begins with "-". */
const char *machine_resolve(const char *word, const char *origin);

/* ---- processes (node.c) ---------------------------------------------------------------------- */

/* node_spawn() starts the program argv[0] from the launcher's directory. Its output goes to
 * output_fd, and it is killed when the launcher ends. */
pid_t node_spawn(const char *const *argv, char *const *environment, int output_fd);
/* node_succeeds() waits for a process, and returns true if its exit code is 0. It logs a fatal
 * signal, which the process cannot report itself. */
bool node_succeeds(pid_t pid);
/* node_check() lets loomcache validate the settings, and reports each error at its origin. It
 * returns the path of the INI file. That file exists only in memory, so that a password appears
 * neither on a disk nor among the arguments or the environment variables of a process. */
const char *node_check(void);
/* node_execute() replaces the launcher with loomcache. If launcher.daemonize is set, the node runs
 * in the background, and the launcher exits when the node serves clients or has failed. */
[[noreturn]] void node_execute(const char *ini_path);

/* ---- the front ends -------------------------------------------------------------------------- */

/* A front end receives the arguments after the program's name, and does not return. */
void redis_main(int argc, char **argv);
void memcached_main(int argc, char **argv);

#endif
