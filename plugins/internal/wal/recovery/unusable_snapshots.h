/* These functions handle snapshot files that recovery cannot use.
 *
 * A data directory without a usable snapshot is not necessarily empty. Such files prove that it
 * once held data.
 *
 * Thread: The thread that opens or recovers the node. No other thread writes to the data directory
 * meanwhile. */
#ifndef PLUGINS_INTERNAL_WAL_RECOVERY_UNUSABLE_SNAPSHOTS_H
#define PLUGINS_INTERNAL_WAL_RECOVERY_UNUSABLE_SNAPSHOTS_H

#include "core/base/error.h"
#include "plugins/internal/common/disk.h"

/* unusable_snapshots_skip() logs the reason why a snapshot cannot be used. `why` is a struct error,
 * which keeps the first reason. */
void unusable_snapshots_skip(void *why, const char *reason);
/* unusable_snapshots_check() decides whether the node may start although no snapshot is usable. It
 * changes nothing on disk. `why` describes the problem with the newest snapshot, and its text is
 * empty if that is unknown.
 * Returns: 0 if the directory has no snapshot files, or if the WAL is complete from its first
 * entry.
 * Errors: LOOM_E_CORRUPT if the node would start without its data. LOOM_E_IO or LOOM_E_NOMEM. */
int unusable_snapshots_check(struct disk *disk, const char *dir, const struct error *why,
                             struct error *error);

/* unusable_snapshots_quarantine() moves the files of all snapshots with a sequence number above
 * `newer_than` to quarantine/. If a name is taken there, ".1", ".2" and so on is appended.
 * Manifests are moved first, so an interruption leaves only files that no manifest refers to.
 * *ret_n receives the number of files, and *ret_sequence is raised to their highest sequence
 * number.
 * Errors: LOOM_E_IO or LOOM_E_NOMEM. Some files may then remain. */
int unusable_snapshots_quarantine(struct disk *disk, const char *dir, uint64_t newer_than,
                                  uint32_t *ret_n, uint64_t *ret_sequence, struct error *error);

#endif
