/* A node can give up its data and identity, to start again as a new node. Its files move to the
 * subdirectory set-aside, which keeps them until the next such request.
 *
 * A running node only writes the file set-aside-requested. The next start moves the files and
 * deletes that file last, so a crash at any point is harmless. */
#ifndef PLUGINS_INTERNAL_WAL_RECOVERY_SET_ASIDE_H
#define PLUGINS_INTERNAL_WAL_RECOVERY_SET_ASIDE_H

#include "plugins/internal/wal/state/node.h"

#define SET_ASIDE_DIR "set-aside"

/* set_aside_request() deletes the files of an earlier request, and records the new request. The
 * caller must then end the process. It returns 0 or LOOM_E_IO. [any-thread] */
int set_aside_request(const struct wal_node *w, struct error *error);
/* set_aside_if_requested() moves the files if that was requested. The caller has locked the data
 * directory, and has not read it yet. Only an intact request gives up the data. It returns 0,
 * LOOM_E_IO or an error of state_file_read(). [init] */
int set_aside_if_requested(const struct wal_node *w, struct error *error);

#endif
