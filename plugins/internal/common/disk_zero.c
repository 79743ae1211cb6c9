/* This file writes zeros to files (see disk.h). It is separate from disk.c, so that only the
 * plugins that need the large block of zeros contain it. */
#include "plugins/internal/common/disk.h"

int disk_zero(struct disk *disk, int fd, uint64_t from, uint64_t to)
{
    static const char zeros[256 << 10];
    int rc = 0;

    while (from < to && rc == 0) {
        size_t bytes = to - from < sizeof zeros ? (size_t)(to - from) : sizeof zeros;
        rc = disk_write_all(disk, fd, from, zeros, bytes);
        from += bytes;
    }
    return rc;
}

int disk_fill(struct disk *disk, int fd, uint64_t from, uint64_t to)
{
    int rc = disk_zero(disk, fd, from, to);

    return rc != 0 ? rc : disk->ops->sync(disk, fd);
}
