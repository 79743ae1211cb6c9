/* This file verifies that a backup is complete and that a node can load it. */
#ifndef TOOLS_LOOMCTL_BACKUP_BACKUP_CHECK_H
#define TOOLS_LOOMCTL_BACKUP_BACKUP_CHECK_H

#include "core/base/error.h"
#include "plugins/internal/wal/files/snapshot.h"

/* backup_check() verifies the archive in the regular file fd, and shows its progress. It checks the
 * archive's CRCs, that the archive holds exactly one snapshot, and every block of that snapshot. On
 * success *ret describes the snapshot, and the caller passes it to snapshot_found_free(). name
 * appears in error messages.
 * Errors: LOOM_E_CORRUPT, LOOM_E_IO, LOOM_E_NOMEM, LOOM_E_CANCELLED (see interrupt.h). */
int backup_check(int fd, const char *name, struct snapshot_found *ret, struct error *error);
/* backup_check_snapshot() verifies every block of the only snapshot in the directory `name`. */
int backup_check_snapshot(struct disk *disk, const char *name, struct snapshot_found *ret,
                          struct error *error);

#endif
