/* archive_disk.h - an archive in a file, seen as a folder: a struct disk whose files are the
 * members, so that what checks the files of a folder can check those of a backup where they lie.
 *
 * Only heads are looked at here, and bounded; that every byte is as it was written is
 * archive_read()'s to say, before.  Nothing can be changed: all that would is -EROFS.  Memory: 24
 * bytes per piece, so about 100 per MiB.  Thread: one.
 */
#ifndef TOOLS_LOOMCTL_ARCHIVE_DISK_H
#define TOOLS_LOOMCTL_ARCHIVE_DISK_H

#include "core/base/disk.h"
#include "core/base/error.h"

struct archive_disk;
/* archive_disk_open - fd: of a regular file, read with pread(), kept by the caller; name: for
 * sentences.  LOOM_E_CORRUPT with the offset, LOOM_E_IO, LOOM_E_NOMEM. */
int archive_disk_open(int fd, const char *name, struct archive_disk **ret, struct error *error);
/* archive_disk_of - for paths in any folder: only what is behind the last slash counts. */
struct disk *archive_disk_of(struct archive_disk *archive);
void archive_disk_close(struct archive_disk *archive); /* NULL is fine */

#endif
