/* This header declares the disk through which a node changes its data directory.
 *
 * Files are named by paths. If the directory is moved or deleted while the node runs, its path may
 * lead to the directory of another node, which must stay untouched. This disk then behaves as if
 * the path led nowhere: every call that would create, write, rename or delete a file below it
 * returns -ENOENT. Reads, open files and other paths are not affected.
 *
 * Thread: any.
 * Cost: one stat() for each such call. */
#ifndef PLUGINS_INTERNAL_DISK_DISK_OWNED_H
#define PLUGINS_INTERNAL_DISK_DISK_OWNED_H

#include "plugins/internal/common/disk.h"

struct disk *disk_owned(void);

/* disk_owned_claim() makes the directory that is now at `dir` the node's own. The caller must keep
 * it open, so that its inode is not reused, and must spell later paths as `dir` and a slash. NULL
 * ends the claim. The result is 0 or a negative errno. */
int disk_owned_claim(const char *dir);

#endif
