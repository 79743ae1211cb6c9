/* An archive disk presents an archive file as a read-only directory. It is a struct disk whose
 * files are the archive's members, so the code that verifies a data directory can verify a backup
 * in place.
 *
 * This code only parses and bounds-checks the headers. Call archive_read() first to verify the
 * CRCs. Every operation that would write returns -EROFS.
 * Cost: 24 bytes of memory per chunk, or about 100 bytes per MiB.
 * Thread: one thread at a time. */
#ifndef TOOLS_LOOMCTL_BACKUP_ARCHIVE_DISK_H
#define TOOLS_LOOMCTL_BACKUP_ARCHIVE_DISK_H

#include "core/base/error.h"
#include "plugins/internal/common/disk.h"

struct archive_disk;
/* archive_disk_open() indexes the archive in fd, a regular file that the caller keeps open. name
 * appears in error messages.
 * Errors: LOOM_E_CORRUPT with the offset, LOOM_E_IO, LOOM_E_NOMEM. */
int archive_disk_open(int fd, const char *name, struct archive_disk **ret, struct error *error);
/* archive_disk_of() returns the disk. Its operations use only the last component of a path. */
struct disk *archive_disk_of(struct archive_disk *archive);
void archive_disk_close(struct archive_disk *archive); /* archive may be NULL. */

#endif
