/* This header declares the disk through which a node changes its data directory.
 *
 * Files are named by paths. If the directory is moved or deleted while the node runs, its path may
 * lead to the directory of another node, which must stay untouched. This disk then behaves as if
 * the path led nowhere: every call that would create, write, rename or delete a file below it
 * returns -ENOENT. Reads, open files and other paths are not affected.
 *
 * Thread: any.
 * Cost: one stat() and one fstat() for each such call. */
#ifndef PLUGINS_INTERNAL_DISK_DISK_OWNED_H
#define PLUGINS_INTERNAL_DISK_DISK_OWNED_H

#include "plugins/internal/common/disk.h"

struct disk *disk_owned(void);

/* disk_owned_claim() makes the directory that is now at `dir` the node's own, until the process
 * ends. Call it at most once. The result is 0 or a negative errno. */
int disk_owned_claim(const char *dir);

/* disk_owned_is_foreign() returns true if the path, however it is spelled, leads into such a
 * directory. Code that changes files without a struct disk must ask it first. It takes no lock, so
 * the handler of a crash may call it. */
bool disk_owned_is_foreign(const char *path);

#endif
