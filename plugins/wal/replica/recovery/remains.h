/* remains.h - snapshot files that no start can use: what they say of a folder, where they go.
 *
 * A folder without a usable snapshot is not an empty one: these files say that there were data.
 *
 * Thread: the one that opens or recovers the node; no other writes the folder meanwhile.
 */
#ifndef PLUGINS_WAL_REPLICA_RECOVERY_REMAINS_H
#define PLUGINS_WAL_REPLICA_RECOVERY_REMAINS_H

#include "core/base/disk.h"
#include "core/base/error.h"

/* remains_pass_over - log why a snapshot cannot be used; why, a struct error, keeps the first. */
void remains_pass_over(void *why, const char *sentence);
/* remains_check - no snapshot of this folder can be used: may it be started all the same?  0: yes,
 * it has no file of a snapshot, or the log begins with its very first entry and says it all.
 * LOOM_E_CORRUPT, with a sentence: no, it would start without its data.  LOOM_E_IO, LOOM_E_NOMEM.
 *   why  what is wrong with the newest snapshot; its text is "" when that is not known.
 * Changes nothing. */
int remains_check(struct disk *disk, const char *dir, const struct error *why, struct error *error);

/* remains_set_aside - move what belongs to snapshots newer than this one (0: all) to quarantine/;
 * names that are taken there get ".1", ".2" ...  Each manifest before its files: interrupted, this
 * leaves files that no manifest names.  *ret_n: how many files; *ret_sequence, raised to the newest
 * of theirs.  LOOM_E_IO, LOOM_E_NOMEM: some may be left. */
int remains_set_aside(struct disk *disk, const char *dir, uint64_t newer_than, uint32_t *ret_n,
                      uint64_t *ret_sequence, struct error *error);

#endif
