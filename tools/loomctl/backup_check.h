/* backup_check.h - is a backup whole, and would a node take it? */
#ifndef TOOLS_LOOMCTL_BACKUP_CHECK_H
#define TOOLS_LOOMCTL_BACKUP_CHECK_H

#include "core/base/error.h"
#include "plugins/wal/journal/snapshot.h"

/* backup_check - every checksum of the archive in fd (a regular file), then that it holds one
 * snapshot, then every block of that.  Shows its progress.  *ret: what it holds, for
 * snapshot_forget().  name: of the file, for sentences.  LOOM_E_CORRUPT, LOOM_E_IO, LOOM_E_NOMEM,
 * LOOM_E_CANCELLED (interrupt.h). */
int backup_check(int fd, const char *name, struct snapshot_found *ret, struct error *error);
/* backup_get - archive_fd_get(), unless control-C has come. */
ssize_t backup_get(void *from, void *to, size_t bytes, struct error *error);

#endif
